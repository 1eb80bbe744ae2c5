/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_table.c -- the columns of a table, from its declaration or its records. */
#include <stdlib.h>

#include "sql/catalog/sql_marks.h"
#include "sql/sql_schema_internal.h"

kiln_status
sql_column_add(struct sql_table *table, struct sql_column **column_out)
{
    kiln_status rc = sql_grow(table->sql, (void *)&table->columns, sizeof(*table->columns),
                              table->column_count, &table->column_capacity);

    if (rc == KILN_OK)
        *column_out = memset(&table->columns[table->column_count++], 0, sizeof(**column_out));
    return rc;
}

int
sql_column_find(const struct sql_table *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].name != NULL && sqlite3_stricmp(table->columns[i].name, name) == 0)
            return (int)i;
    return -1;
}

static void
declaration_forget(struct sql_table *table)
{
    sqlite3_free(table->stored.text);
    memset(&table->stored, 0, sizeof(table->stored));
}

void
sql_table_unload(struct sql_table *table)
{
    table->sql->upcalls->plans_free(table);
    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        sqlite3_free(column->name);
        sqlite3_free(column->declared);
        sqlite3_free(column->expression);
        sqlite3_free(column->json_path);
        sqlite3_free(column->collation);
        sqlite3_free(column->default_text);
        sqlite3_finalize(column->default_value);
    }
    sqlite3_free(table->columns);
    sqlite3_free(table->declaration);
    sql_definition_free(table->definition);
    table->sql->upcalls->entries_free(table);
    if (!table->registered)
        declaration_forget(table);
    sqlite3_free(table->refusal);
    sqlite3_close(table->shadow);
    *table = (struct sql_table){.sql = table->sql,
                                .references = table->references,
                                .container = table->container,
                                .name = table->name,
                                .registered = table->registered,
                                .outdated = table->outdated,
                                .stored = table->stored,
                                .paths = table->paths,
                                .needs_scan = table->needs_scan,
                                .null_tests = table->null_tests,
                                .key_column = -1};
}

void
sql_table_release(void *released)
{
    struct sql_table *table = released;

    SQL_ASSERT(table->references > 0); /* invariant 7 */
    if (--table->references > 0)
        return;
    sql_table_unload(table);
    declaration_forget(table);
    sql_release(table->sql);
    sqlite3_free(table->paths);
    sqlite3_free(table->name);
    sqlite3_free(table);
}

/* For the type any, the word BLOB keeps a suffix from giving the column numeric affinity. */
static const char *
type_name(const struct sql_column *column, bool is_hidden)
{
    if (column->type == KILN_ANY && column->may_repeat && !column->repeated)
        return "ANY BLOB";
    return column->type == KILN_ANY && is_hidden ? "BLOB" : sql_type_name(column->type);
}

static const char *
array_suffix(const struct sql_column *column)
{
    if (column->repeated)
        return " ARRAY";
    return column->may_repeat ? SQL_MAYBE_ARRAY : "";
}

static bool
is_unconverted(const struct sql_table *table, const struct sql_column *column)
{
    return !table->sql->owns_sqlite && sql_column_is_widened(column) && column->collation == NULL;
}

char *
sql_table_text(const struct sql_table *table, enum sql_form form)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    bool is_virtual = form == SQL_FORM_VIRTUAL;

    const char *ignored = table->without_rowid ? SQL_WITHOUT_ROWID_NAME : "x";

    sqlite3_str_appendf(text, "CREATE TABLE \"%w\"(", is_virtual ? ignored : table->name);
    for (uint32_t i = 0; i < table->column_count; i++) {
        const struct sql_column *column = &table->columns[i];
        bool time = is_virtual && sql_column_is_instant(column);
        if (column->hidden && form == SQL_FORM_VISIBLE)
            continue;
        sqlite3_str_appendf(text, "%s\"%w\"", i > 0 ? ", " : "", column->name);
        if (column->is_marked)
            sqlite3_str_appendall(text, SQL_MARK);
        else if (column->keeps_types)
            sqlite3_str_appendall(text, SQL_ANY_MARK);
        const char *hidden = is_virtual && column->hidden ? " HIDDEN" : "";
        if (column->declared != NULL && column->declared[0] != '\0')
            sqlite3_str_appendf(text, " \"%w%s\"", column->declared, hidden);
        else /* the word TEXT gives a date-time the affinity of a text */
            sqlite3_str_appendf(text, " %s%s%s%s", type_name(column, hidden[0] != '\0'),
                                time ? " TEXT" : "", array_suffix(column), hidden);
        /* In a program's own connection, an instant is the text that it shows. */
        const char *collation =
            time && table->sql->owns_sqlite ? SQL_TIME_COLLATION : column->collation;
        if (is_virtual && is_unconverted(table, column))
            collation = SQL_WIDENED_COLLATION;
        if (collation != NULL)
            sqlite3_str_appendf(text, " COLLATE \"%w\"", collation);
    }
    sqlite3_str_appendall(text, ")");
    return sqlite3_str_finish(text);
}

/* ---- declarations ---------------------------------------------------------------------------- */

kiln_status
sql_declaration_put(kiln_sql *sql, const char *name, const char *text, bool flexible)
{
    char *value =
        text != NULL ? sqlite3_mprintf("%s%s", text, flexible ? SQL_FLEXIBLE_MARK : "") : NULL;
    struct sql_table *table = sql_table_find(sql, name);
    kiln_coll coll;

    if (text != NULL && value == NULL)
        return sql_no_memory(sql);
    if (table != NULL) {
        sql_table_outdate(table);
        declaration_forget(table);
    }
    kiln_status rc =
        kiln_coll_open(sql->txn, SQL_DECLARATIONS, text != NULL ? KILN_COLL_CREATE : 0, &coll);
    if (rc == KILN_OK && text != NULL)
        rc = kiln_put(sql->txn, coll, name, strlen(name), value, strlen(value), KILN_PUT_REPLACE);
    else if (rc == KILN_OK)
        rc = kiln_delete(sql->txn, coll, name, strlen(name));
    sqlite3_free(value);
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

/* The text is borrowed from the transaction.  Its data is NULL if there is none. */
static kiln_status
declaration_find(const struct sql_table *table, kiln_slice *text_out, bool *flexible_out)
{
    kiln_sql *sql = table->sql;
    char prefixed[SQL_NAME_BYTES + sizeof(SQL_TEXT_PREFIX SQL_TEXT_DECLARATION)];
    const char *key = table->name;
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(
        sql->txn, sql->partition != NULL ? sql->partition : SQL_DECLARATIONS, 0, &coll);

    if (sql->partition != NULL)
        key = sqlite3_snprintf(sizeof(prefixed), prefixed,
                               SQL_TEXT_PREFIX SQL_TEXT_DECLARATION "%s", key);
    if (rc == KILN_OK)
        rc = kiln_get(sql->txn, coll, key, strlen(key), text_out);
    if (rc != KILN_OK || text_out->size == 0)
        *text_out = (kiln_slice){rc == KILN_OK ? "" : NULL, 0};
    *flexible_out = sql_declaration_is_flexible(text_out->data, text_out->size);
    text_out->size -= *flexible_out ? strlen(SQL_FLEXIBLE_MARK) : 0;
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

static uint64_t
name_bit(const char *name)
{
    return UINT64_C(1) << (sql_name_hash(name) & 63);
}

kiln_status
sql_declaration_peek(struct sql_table *table, const char **text_out)
{
    char name[SQL_NAME_BYTES];
    kiln_slice text;
    kiln_status rc = KILN_OK;

    if (table->stored.is_known)
        goto out;
    SQL_TRY(declaration_find(table, &text, &table->stored.is_flexible));
    if (text.data != NULL) {
        table->stored.text = sql_alloc(text.size + 1);
        if (table->stored.text == NULL)
            SQL_TRY(sql_no_memory(table->sql));
        for (struct sql_token at = sql_token_at(memcpy(table->stored.text, text.data, text.size));
             at.kind != SQL_END; at = sql_token_after(at))
            if (sql_token_is(at, "REFERENCES"))
                table->stored.parents |=
                    sql_token_name(sql_token_after(at), name) ? name_bit(name) : UINT64_MAX;
    }
    table->stored.is_known = true;
out:
    *text_out = table->stored.text;
    return rc;
}

kiln_status
sql_declaration_get(struct sql_table *table, char **text_out)
{
    const char *text;
    kiln_status rc = sql_declaration_peek(table, &text);

    *text_out = NULL;
    return rc == KILN_OK && text != NULL ? sql_copy(table->sql, text, text_out) : rc;
}

kiln_status
sql_declaration_compare(struct sql_table *table)
{
    const char *known = table->stored.text;
    kiln_slice text;
    bool flexible;
    kiln_status rc = declaration_find(table, &text, &flexible);

    SQL_REQUIRE(table->sql, table->stored.is_known);
    if (rc == KILN_OK &&
        (known == NULL || text.data == NULL
             ? known != text.data
             : flexible != table->stored.is_flexible || strlen(known) != text.size ||
                   memcmp(known, text.data, text.size) != 0))
        sql_table_outdate(table);
    return rc;
}

kiln_status
sql_table_may_refer(struct sql_table *table, const char *parent, bool *may_out)
{
    const char *text;
    kiln_status rc = sql_declaration_peek(table, &text);

    *may_out = false;
    if (table->stored.parents == 0 || (table->stored.parents & name_bit(parent)) == 0)
        return rc;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && !*may_out;
         at = sql_token_after(at))
        *may_out = sql_token_is(at, "REFERENCES") && sql_token_names(sql_token_after(at), parent);
    return rc;
}

static kiln_status
column_describe(struct sql_table *table, const struct sql_defined_column *defined)
{
    kiln_sql *sql = table->sql;
    struct sql_column *column;
    kiln_status rc;

    SQL_TRY(sql_column_add(table, &column));
    SQL_TRY(sql_copy(sql, defined->name, &column->name));
    SQL_TRY(sql_copy(sql, defined->type, &column->declared));
    if (sql_has_keyword(column->declared, "HIDDEN"))
        SQL_TRY(
            sql_fail(sql, KILN_INVALID, "the type of column %s cannot be HIDDEN", column->name));
    sql_type_choose(column, table->strict);
    if (defined->generated != 0) {
        if (sql_column_is_json(column))
            SQL_TRY(sql_fail(sql, KILN_INVALID, "column %s.%s cannot be generated", table->name,
                             column->name));
        SQL_TRY(sql_copy(sql, defined->expression, &column->expression));
    }
    if (column->type == KILN_ANY && column->affinity == SQL_AFFINITY_NONE)
        column->lacks = sql_mark_read(defined->written);
    column->is_marked = column->lacks != 0;
    column->keeps_types = column->type == KILN_ANY && sql_has_mark(defined->written, SQL_ANY_MARK);
    column->is_stored = defined->generated == SQL_GENERATED_STORED;
    column->primary = defined->primary;
    column->not_null = defined->not_null;
    column->null_action = defined->null_action;
    if (defined->default_text != NULL)
        SQL_TRY(sql_copy(sql, defined->default_text, &column->default_text));
    if (sqlite3_stricmp(defined->collation, "BINARY") != 0 &&
        (column->type == KILN_TEXT || column->type == KILN_ANY || table->flexible)) {
        SQL_TRY(sql_transform_find(sql, defined->collation, &column->transform));
        rc = sql_copy(sql, defined->collation, &column->collation);
    }
out:
    return rc;
}

kiln_status
sql_table_describe(struct sql_table *table, struct sql_definition *definition)
{
    kiln_sql *sql = table->sql;
    kiln_status rc;

    SQL_REQUIRE(sql, table->definition == NULL && table->column_count == 0);
    table->definition = definition;
    if (table->name == NULL)
        SQL_TRY(sql_copy(sql, definition->name, &table->name));
    if (sqlite3_stricmp(table->name, definition->name) != 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "the statement creates another table"));
    SQL_TRY(sql_copy(sql, definition->text, &table->declaration));
    table->key_column = definition->key_column;
    table->strict = definition->strict;
    table->flexible &= !table->strict;
    table->without_rowid = definition->without_rowid;
    table->autoincrement = definition->autoincrement;
    for (const struct sql_key *key = definition->keys; key != NULL; key = key->next) {
        const char *number = strrchr(key->name, '_');
        if (number != NULL && (!table->without_rowid || key->origin != 'p'))
            table->autoindexes |= UINT64_C(1) << (strtoul(number + 1, NULL, 10) & 63);
    }
    for (uint32_t i = 0; i < definition->column_count; i++)
        SQL_TRY(column_describe(table, &definition->columns[i]));
out:
    return rc;
}

static kiln_status
fields_find(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        kiln_type type;
        rc = kiln_container_field_find(sql->txn, table->container, column->name, &column->path[0],
                                       &type);
        if (rc == KILN_NOTFOUND)
            SQL_TRY(sql_fail(sql, rc, "column %s has no field; give a field its name, or",
                             column->name));
        SQL_KILN(sql, rc);
        if (!sql_type_adopt(table, column, type))
            SQL_TRY(sql_fail(sql, KILN_NOTFOUND, "the field of column %s has the type %s;",
                             column->name, type == KILN_ANY ? "ANY" : sql_type_name(type)));
        column->path_count = 1;
        if (type != KILN_ANY &&
            (!table->exact_rowid || type == KILN_DATETIME || sql_column_is_json(column))) {
            sqlite3_free(column->declared);
            column->declared = NULL;
        }
    }
out:
    return rc;
}

/* A declaration that does not fit the fields, or that this SQLite cannot compile, makes the table
 * read-only.  Its columns then come from its records. */
static kiln_status
declared_load(struct sql_table *table)
{
    struct sql_definition *definition;
    const char *text;
    kiln_status rc = sql_declaration_peek(table, &text);

    if (rc != KILN_OK || text == NULL)
        return rc;
    table->flexible = table->stored.is_flexible;
    rc = sql_definition_read(table->sql, text, SQL_TEXT_STORED, &definition);
    if (rc == KILN_OK)
        rc = sql_table_describe(table, definition);
    table->exact_rowid = sql_object_find(table->sql, SQL_TABLE, table->name) != NULL;
    if (rc == KILN_OK)
        rc = fields_find(table);
    if (rc != KILN_INVALID && rc != KILN_NOTFOUND)
        return rc;
    sql_table_unload(table);
    if (rc == KILN_NOTFOUND)
        return sql_misfit_set(table, sqlite3_mprintf("%s run ALTER TABLE \"%w\" FORGET DEFINITION",
                                                     table->sql->message, table->name));
    table->refusal =
        sqlite3_mprintf("this SQLite cannot compile its declaration: %s", table->sql->message);
    return table->refusal != NULL ? KILN_OK : sql_no_memory(table->sql);
}

/* A key of 0 or below is no record id, so these names must be columns.  A client that reads in
 * pages needs one name for the record id, and gets the last that is free. */
static kiln_status
aliases_add(struct sql_table *table, bool paged)
{
    static const char *const names[] = {"rowid", "_rowid_", "oid"};
    size_t count = sizeof(names) / sizeof(*names);
    struct sql_column *column;
    kiln_status rc = KILN_OK;

    while (count > 0 && sql_column_find(table, names[count - 1]) >= 0)
        count--;
    for (size_t i = 0; i + paged < count; i++) {
        if (sql_column_find(table, names[i]) >= 0 || table->column_count >= SQL_COLUMNS_MAX)
            continue;
        SQL_TRY(sql_column_add(table, &column));
        column->type = KILN_INT;
        column->hidden = column->alias = true;
        column->path[column->path_count++] = table->columns[table->key_column].path[0];
        SQL_TRY(sql_copy(table->sql, names[i], &column->name));
    }
out:
    return rc;
}

static void
part_note(struct sql_table *table, const kiln_index_part *part)
{
    uint32_t transform = part->flags & KILN_TRANSFORM_MASK;

    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        size_t at = 0;

        if (column->path_count != part->path_count + 1 ||
            column->path[part->path_count] != part->field ||
            memcmp(column->path, part->path, part->path_count * sizeof(*part->path)) != 0)
            continue;
        column->in_index = true;
        if (transform == 0)
            continue;
        while (at + 1 < SQL_TRANSFORMS_MAX && column->indexed[at] != 0 &&
               column->indexed[at] != transform)
            at++;
        column->indexed[at] = transform;
    }
}

static int
index_note(void *context, const kiln_index_info *index)
{
    struct sql_table *table = context;
    const kiln_index_part *part = &index->parts[0];

    if ((index->container != 0 && index->container != table->container) ||
        index->state != KILN_INDEX_READY)
        return 0;
    for (uint32_t p = 0; p < index->part_count; p++)
        part_note(table, &index->parts[p]);
    if ((index->flags & KILN_UNIQUE) == 0)
        return 0;
    table->has_unique = true;
    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        column->unique |= index->part_count == 1 && part->path_count == 0 &&
                          column->path_count == 1 && column->path[0] == part->field;
        for (const kiln_index_part *at = part; at < part + index->part_count; at++)
            column->in_unique |= column->path[0] == (at->path_count > 0 ? at->path[0] : at->field);
    }
    return 0;
}

kiln_status
sql_table_load(struct sql_table *table)
{
    return sql_table_load_from(table, NULL);
}

kiln_status
sql_table_load_from(struct sql_table *table, const struct sql_survey *survey)
{
    kiln_sql *sql = table->sql;
    uint64_t stamp;
    kiln_status rc;

    if (table->loaded)
        return KILN_OK;
    table->key_column = -1;
    SQL_TRY(sql_read(sql));
    SQL_TRY(sql_base_table_check(table));
    if (survey == NULL || survey->declared || sql->partition != NULL)
        SQL_TRY(declared_load(table));
    table->inferred = table->declaration == NULL;
    for (uint32_t i = 0; i < table->column_count; i++)
        table->inferred |= table->columns[i].type == KILN_GROUP;
    if (table->inferred)
        SQL_TRY(sql_infer(table, survey));
    if (table->inferred && table->declaration != NULL)
        SQL_TRY(sql_members_resolve(table));
    table->inferred &= survey == NULL;
    if (table->declaration != NULL) {
        SQL_TRY(sql_index_columns_add(table));
        SQL_TRY(sql_paths_add(table));
    }
    if (table->exact_rowid && table->key_column >= 0 && !sql_rowid_is_key(table))
        SQL_TRY(aliases_add(table, survey != NULL));
    SQL_KILN(sql, sql_indexes_each(table, index_note, table));
    SQL_TRY(sql_fit_check(table));
    SQL_TRY(
        SQL_CHECK(sql, table->column_count > 0 && table->key_column < (int)table->column_count));
    SQL_KILN(sql, kiln_dictionary_stamp(sql->txn, &stamp));
    if (stamp != sql->stamp) /* sql_sync knows only the differences from its own dictionary */
        sql_table_outdate(table);
    table->loaded = true;
out:
    if (rc != KILN_OK)
        sql_table_unload(table);
    return rc;
}
