/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_schema_internal.h -- definitions of tables, and how a session follows their changes. */
#ifndef BINDINGS_SQL_SCHEMA_INTERNAL_H
#define BINDINGS_SQL_SCHEMA_INTERNAL_H

#include "sql/catalog/sql_definition.h"
#include "sql/catalog/sql_rows.h"

/* FNV-1a.  Names that differ only in case have the same hash. */
static inline uint64_t
sql_name_hash(const char *name)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);

    for (; *name != '\0'; name++)
        hash = (hash ^ ((uint8_t)*name | 0x20u)) * UINT64_C(0x100000001b3);
    return hash ^ hash >> 32;
}

/* ---- sql_table.c ----------------------------------------------------------------------------- */

static inline uint32_t
sql_check_count(const struct sql_table *table)
{
    return table->definition != NULL ? table->definition->check_count : 0;
}

/* NULL: the table has none. */
static inline const struct sql_check *
sql_first_check(const struct sql_table *table)
{
    return table->definition != NULL ? table->definition->checks : NULL;
}

/* Sets the name, declaration, columns (without fields) and constraints of a zeroed table.  The
 * definition is moved, also after an error. */
kiln_status sql_table_describe(struct sql_table *table, struct sql_definition *definition);
/* As sql_declaration_get, but the text is borrowed until the next change of the schema. */
kiln_status sql_declaration_peek(struct sql_table *table, const char **text_out);
/* Makes the table outdated if its stored declaration is no longer the one that it has read. */
kiln_status sql_declaration_compare(struct sql_table *table);
/* False if no foreign key of the table can refer to a table of this name. */
kiln_status sql_table_may_refer(struct sql_table *table, const char *parent, bool *may_out);

/* ---- sql_fit.c ------------------------------------------------------------------------------- */

/* Makes the table read-only.  `reason` is moved, and NULL means out of memory. */
kiln_status sql_misfit_set(struct sql_table *table, char *reason);
kiln_status sql_expression_lost(struct sql_table *table, const kiln_index_info *index);
/* The last step of loading a table: does it hide a view, or lack the index of a constraint? */
kiln_status sql_fit_check(struct sql_table *table);
/* errors: KILN_INVALID (a constraint of the loaded table needs this index). */
kiln_status sql_index_release_check(const struct sql_table *table, const kiln_index_info *index);
/* ALTER TABLE name FORGET DEFINITION.  The table need not exist. */
kiln_status sql_definition_forget(kiln_sql *sql, const char *name);

/* ---- sql_objects.c --------------------------------------------------------------------------- */

/* Makes the session's objects match the stored ones.  Nothing else changes them. */
kiln_status sql_objects_sync(kiln_sql *sql);
void sql_objects_free(kiln_sql *sql);
kiln_status sql_objects_visit(kiln_sql *sql,
                              kiln_status (*visit)(void *context, const struct sql_object *object),
                              void *context);
/* Do a stored view and a table both have this name?  sql_object_find then omits the view. */
bool sql_view_is_hidden(const kiln_sql *sql, const char *name);
/* Has any index had a WHERE? */
bool sql_objects_have_partial_index(const kiln_sql *sql);

/* ---- sql_views.c, sql_view_list.c ------------------------------------------------------------ */

/* A stored view, and its copy in the connection. */
struct sql_view {
    const struct sql_object *object; /* NULL: it is gone, and its copy is to be dropped */
    char *name;
    uint64_t name_hash, text_hash;
    uint64_t *names; /* the hashes of those in its text */
    uint32_t name_count;
    bool is_stale;         /* its corrections are to be found again */
    uint64_t corrections;  /* a hash of its corrected texts */
    uint64_t wanted, made; /* hashes of all that its copy needs, and has; 0: no copy */
};

enum { SQL_VIEW_CHANGES_MAX = 32, SQL_VIEW_NAME_BITS = 1 << 15 };
struct sql_views {
    struct sql_view *items;
    uint32_t count, capacity;
    int64_t made; /* the marker's signature while the copies are as listed; 0: they are unknown */
    uint64_t changes[SQL_VIEW_CHANGES_MAX]; /* the hashes of the names that have changed */
    uint32_t change_count;                  /* beyond the maximum: any name may have */
    uint8_t names[SQL_VIEW_NAME_BITS / 8]; /* a bit for the hash of each name that a view has had */
    bool is_current;                       /* no change since it was listed concerns a view */
    uint64_t corrections;                  /* of all */
    int64_t signature;                     /* of all that the copies need */
};

/* FNV-1a. */
static inline uint64_t
sql_hash_add(uint64_t hash, const char *text)
{
    for (; *text != '\0'; text++)
        hash = (hash ^ (uint8_t)*text) * UINT64_C(0x100000001b3);
    return hash;
}

/* Is a view with this error left out of the connection? */
static inline bool
sql_view_is_left_out(kiln_status status)
{
    return status == KILN_INVALID || status == KILN_UNSUPPORTED || status == KILN_TOOBIG;
}

/* Notes that the table or view of this name has changed.  NULL: any may have. */
void sql_views_note(kiln_sql *sql, const char *name);
/* The same for a stored view or trigger. */
void sql_views_note_object(kiln_sql *sql, const struct sql_object *object);
/* Makes sql->views list the stored views, with what their copies need. */
kiln_status sql_views_list(kiln_sql *sql);
void sql_views_free(kiln_sql *sql);
/* Where the connection has its copies of the stored views. */
static inline const char *
sql_views_schema(const kiln_sql *sql)
{
    return sql->owns_sqlite ? "main" : "temp";
}

/* Gives the connection the stored views.  It must not be called from a method of a table. */
kiln_status sql_views_install(kiln_sql *sql);
/* For a program's own connection: would sql_views_install change anything? */
bool sql_views_differ(kiln_sql *sql);

/* ---- sql_describe.c -------------------------------------------------------------------------- */

/* These add the rows of PRAGMA table_list, table_info or table_xinfo, and foreign_key_list. */
kiln_status sql_table_list(struct sql_table *table, struct sql_rows *rows);
kiln_status sql_columns_list(const struct sql_table *table, uint32_t width, struct sql_rows *rows);
kiln_status sql_foreign_keys_list(const struct sql_table *table, struct sql_rows *rows);
/* Likewise for index_list, and index_info or index_xinfo.  They add nothing if only a shadow can
 * tell, and then leave *is_done_out false. */
kiln_status sql_indexes_list(const struct sql_table *table, struct sql_rows *rows,
                             bool *is_done_out);
kiln_status sql_index_parts_list(const struct sql_table *table, const char *name, uint32_t width,
                                 struct sql_rows *rows, bool *is_done_out);

/* ---- sql_references.c ------------------------------------------------------------------------ */

/* The column that a part of a foreign key refers to; -1: none.  `name` NULL means that part of the
 * primary key.  `parent` may be NULL. */
int sql_parent_column(const struct sql_table *parent, const char *name, uint32_t part);

/* ---- sql_schema.c ---------------------------------------------------------------------------- */

/* Frees the table's rows of sqlite_master. */
void sql_entries_free(struct sql_table *table);

/* ---- sql_expiry.c ---------------------------------------------------------------------------- */

#define SQL_EXPIRY_INDEX "kiln$expiry" /* and a number: the name of an implicit index */

/* `verb` is the word EXPIRE of an ALTER TABLE. */
kiln_status sql_expiry_alter(struct sql_table *table, struct sql_token verb);
/* Is this the name of a constraint that stands for an expiry? */
bool sql_expiry_is_named(struct sql_token name);
/* Sets that expiry for a loaded table, with an implicit index if it needs one.  With `is_on` false
 * it turns the table's expiry off. */
kiln_status sql_expiry_set_named(const struct sql_table *table, struct sql_token name, bool is_on);
/* The quoted name of the table's constraint, from sqlite3_malloc; NULL if it has no expiry. */
kiln_status sql_expiry_name(const struct sql_table *table, char **name_out);
/* Drops the container's implicit indexes, unless its expiry needs them. */
kiln_status sql_expiry_indexes_release(kiln_sql *sql, kiln_container container);
/* After a definition: KILN_STATE if a table with expiry has got a DELETE trigger or a child. */
kiln_status sql_expiry_check(kiln_sql *sql);
kiln_status sql_expiry_register(kiln_sql *sql); /* the function kiln_expiry_count */

/* ---- sql_file_pragmas.c ---------------------------------------------------------------------- */

/* The query that answers a pragma about the files; NULL for any other name. */
const char *sql_file_pragma_query(const char *name);
kiln_status sql_pages_fill(struct sql_scan *scan);
kiln_status sql_findings_fill(struct sql_scan *scan);

/* The CREATE VIEW that a session compiles for a stored view, from sqlite3_malloc.  It means the
 * same in both dialects, and returns the stored keys of indexed expressions. */
kiln_status sql_view_text(kiln_sql *sql, const struct sql_object *view, char **text_out);

#endif
