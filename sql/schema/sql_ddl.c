/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_ddl.c -- CREATE and DROP.
 *
 * The head of a statement decides whether it concerns kiln or SQLite's own temporary and
 * attached tables.  A statement for kiln is interpreted (sql_definition.c) or runs on a shadow
 * (sql_shadow.c), and its effect is then repeated in the dictionary.
 */
#include "sql/schema/sql_ddl.h"
#include "internal/kiln_rules.h"
#include "sql/read/sql_foreign.h"
#include "sql/resolve/sql_allowed.h"
#include "sql/resolve/sql_origin.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/schema/sql_indexes.h"
#include "sql/schema/sql_statistics.h"
#include "sql/schema/sql_temp_objects.h"
#include "sql/sql_write_internal.h"

enum action {
    CREATE_TABLE,
    CREATE_INDEX,
    DROP_TABLE,
    DROP_INDEX,
    ALTER_TABLE,
    CREATE_OBJECT,
    DROP_OBJECT,
    OTHER
};

struct ddl {
    kiln_sql *sql;
    const char *text;
    const struct sql_tree *tree;
    const kiln_datum *arguments;
    uint32_t argument_count;
    enum action action;
    enum sql_object_type type;     /* of an object: a view or a trigger */
    bool foreign;                  /* it names TEMP, or a schema other than main */
    struct sql_index_build *build; /* of CREATE INDEX */
    char schema[SQL_NAME_BYTES], name[SQL_NAME_BYTES], table[SQL_NAME_BYTES];
};

static enum action
action_of(const struct sql_head *head)
{
    const bool creates = head->verb == HEAD_CREATE;

    if (head->verb == HEAD_ALTER)
        return head->object == SQL_DDL_TABLE ? ALTER_TABLE : OTHER;
    switch (head->object) {
    case SQL_DDL_TABLE: return creates ? CREATE_TABLE : DROP_TABLE;
    case SQL_DDL_INDEX: return creates ? CREATE_INDEX : DROP_INDEX;
    case SQL_DDL_VIEW:
    case SQL_DDL_TRIGGER: return creates ? CREATE_OBJECT : DROP_OBJECT;
    default: return OTHER;
    }
}

static void
head_adopt(struct ddl *ddl)
{
    const struct sql_head *head = &ddl->tree->head;

    ddl->action = action_of(head);
    ddl->type = head->object == SQL_DDL_TRIGGER ? SQL_TRIGGER : SQL_VIEW;
    (void)sql_token_name(head->schema, ddl->schema);
    (void)sql_token_name(head->name, ddl->name);
    (void)sql_token_name(head->table, ddl->table);
    ddl->foreign =
        head->is_temporary || (head->schema.size > 0 && !sql_token_names(head->schema, "main"));
}

kiln_status
sql_name_check(kiln_sql *sql, const char *name)
{
    kiln_index_info index;
    kiln_status rc;

    if (sql_table_find(sql, name) != NULL || sql_name_is_reserved(sql, name))
        return sql_fail(sql, KILN_INVALID, "table %s already exists", name);
    if (sql_object_find(sql, SQL_VIEW, name) != NULL)
        return sql_fail(sql, KILN_INVALID, "view %s already exists", name);
    SQL_TRY(sql_index_find(sql, name, &index));
    if (index.index != 0 && sql_object_find(sql, SQL_INDEX, name) != NULL)
        rc = sql_fail(sql, KILN_INVALID, "there is already an index named %s", name);
out:
    return rc;
}

/* ---- indexes, views and triggers ------------------------------------------------------------- */

static kiln_status
index_create(const struct ddl *ddl, struct sql_table *table)
{
    kiln_sql *sql = ddl->sql;
    const kiln_container container = table->container;
    kiln_index_info other;
    kiln_status rc;

    if (sql_table_find(sql, ddl->name) != NULL || sql_object_find(sql, SQL_VIEW, ddl->name) != NULL)
        return sql_fail(sql, KILN_INVALID, "there is already a table named %s", ddl->name);
    SQL_TRY(sql_index_name_free(sql, ddl->name));
    SQL_TRY(sql_index_find(sql, ddl->name, &other));
    if (other.index == 0) {
        SQL_TRY(sql_index_create(table, ddl->name, ddl->text, ddl->build));
        if (!ddl->build->begins)
            rc = sql_expiry_indexes_release(sql, container);
    } else if (!ddl->tree->head.is_conditional) {
        rc = sql_fail(sql, KILN_INVALID, "index %s already exists", ddl->name);
    }
out:
    return rc;
}

static kiln_status
index_drop(const struct ddl *ddl)
{
    kiln_index_info index;
    kiln_status rc = sql_index_resolve(ddl->sql, ddl->name, &index);

    if (rc != KILN_OK || (index.index == 0 && ddl->tree->head.is_conditional))
        return rc;
    if (index.index == 0 && sql_object_find(ddl->sql, SQL_INDEX, ddl->name) != NULL)
        return sql_object_delete(ddl->sql, SQL_INDEX, ddl->name); /* a misfit */
    if (index.index == 0)
        return sql_fail(ddl->sql, KILN_INVALID, "no such index: %s", ddl->name);
    return sql_index_drop(ddl->sql, &index);
}

static kiln_status
object_create(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    bool is_view = ddl->type == SQL_VIEW;
    sqlite3_stmt *row = NULL;
    sqlite3 *shadow = NULL;
    kiln_status rc;

    bool exists = sql_object_find(sql, ddl->type, ddl->name) != NULL ||
                  (is_view && sql_table_find(sql, ddl->name) != NULL);
    if (exists && ddl->tree->head.is_conditional)
        return KILN_OK;
    if (exists && !is_view)
        return sql_fail(sql, KILN_INVALID, "trigger %s already exists", ddl->name);
    if (is_view) {
        SQL_TRY(sql_queries_check(sql, ddl->text, true));
        SQL_TRY(sql_name_check(sql, ddl->name));
        SQL_TRY(sql_objects_purge(sql, ddl->name));
    }
    SQL_TRY(sql_shadow_open(sql, &shadow));
    SQL_TRY(sql_shadow_add(sql, shadow, ddl->table));
    SQL_TRY(sql_shadow_run(sql, shadow, ddl->text));
    SQL_TRY(sql_shadow_ask(sql, shadow, "SELECT sql FROM sqlite_master ORDER BY rowid DESC", NULL,
                           &row));
    SQL_TRY(sql_sqlite(sql, shadow, sqlite3_step(row)));
    const char *text = (const char *)sqlite3_column_text(row, 0);
    if (text == NULL || strlen(ddl->name) > KILN_NAME_MAX)
        SQL_TRY(sql_fail(sql, KILN_TOOBIG, "a name can have at most %d bytes", KILN_NAME_MAX));
    rc = sql_object_put(sql, (struct sql_object){.type = ddl->type,
                                                 .name = ddl->name,
                                                 .table = ddl->table,
                                                 .text = text,
                                                 .is_strict = !sql->settings.sqlite_defaults});
out:
    sqlite3_finalize(row);
    sqlite3_close(shadow);
    return rc;
}

static kiln_status
object_drop(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    bool is_view = ddl->type == SQL_VIEW;

    if (is_view && sql_view_is_hidden(sql, ddl->name))
        return sql_object_delete(sql, SQL_VIEW, ddl->name);
    if (is_view && sql_table_find(sql, ddl->name) != NULL)
        return sql_fail(sql, KILN_INVALID, "use DROP TABLE to delete table %s", ddl->name);
    if (sql_object_find(sql, ddl->type, ddl->name) != NULL)
        return is_view ? sql_objects_purge(sql, ddl->name)
                       : sql_object_delete(sql, SQL_TRIGGER, ddl->name);
    if (ddl->tree->head.is_conditional)
        return KILN_OK;
    return sql_fail(sql, KILN_INVALID, "no such %s: %s", is_view ? "view" : "trigger", ddl->name);
}

/* ---- tables ---------------------------------------------------------------------------------- */

static kiln_status
table_define(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    kiln_status rc;

    SQL_TRY(sql_remote_table_check(table));
    SQL_KILN(sql, kiln_container_define(sql->txn, table->name, &table->container));
    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        uint32_t flags = KILN_FIELD_LOCAL | (column->expression != NULL ? KILN_FIELD_COMPUTED : 0);
        sql_type_settle(table, column);
        column->path_count = 1;
        SQL_KILN(sql, kiln_container_field_define(sql->txn, table->container, column->name,
                                                  column->type, flags, column->path));
    }
    SQL_TRY(sql_columns_store(table, NULL));
    SQL_TRY(sql_constraints_define(table));
    SQL_TRY(sql_objects_purge(sql, table->name));
    SQL_TRY(sql_object_put(sql, (struct sql_object){.type = SQL_TABLE,
                                                    .name = table->name,
                                                    .table = table->name,
                                                    .text = "",
                                                    .is_strict = sql_foreign_may_mark(sql)}));
    rc = sql_declaration_put(sql, table->name, table->declaration, table->flexible);
out:
    return rc;
}

static kiln_status
table_create(kiln_sql *sql, const char *text, bool is_flexible)
{
    struct sql_table table = {.sql = sql, .flexible = is_flexible};
    struct sql_definition *definition;
    struct sql_tree *tree = NULL;
    char *shortened = NULL;
    kiln_status rc;

    SQL_TRY(sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(text), &tree)));
    SQL_TRY(sql_settings_take(sql, tree, &shortened));
    SQL_TRY(
        sql_definition_read(sql, shortened != NULL ? shortened : text, SQL_TEXT_NEW, &definition));
    SQL_TRY(sql_table_describe(&table, definition));
    SQL_TRY(table_define(&table));
    if (shortened != NULL)
        rc = sql_settings_apply(&table, tree);
out:
    sql_tree_release(tree);
    sqlite3_free(shortened);
    sql_table_unload(&table);
    sqlite3_free(table.name);
    return rc;
}

/* Only SQLite knows the affinity of an expression, so it creates an empty table of its own.
 * *types_out stays NULL if the query needs more than a shadow has. */
static kiln_status
affinities_ask(kiln_sql *sql, sqlite3 *shadow, const char *query, sqlite3_stmt **types_out)
{
    char *text = sqlite3_mprintf("CREATE TABLE kiln$as AS %s LIMIT 0", query);
    kiln_status rc = text != NULL ? sql_shadow_add_named(sql, shadow, query) : sql_no_memory(sql);

    if (rc == KILN_OK && sqlite3_exec(shadow, text, NULL, NULL, NULL) == SQLITE_OK)
        rc = sql_shadow_ask(sql, shadow, "SELECT * FROM kiln$as", NULL, types_out);
    sqlite3_free(text);
    return rc == KILN_INVALID ? KILN_OK : rc;
}

/*
 * A column keeps the type of its source, which may be one of kiln's own.  For a compound query,
 * SQLite reports `declared` from the last SELECT and `affinity` from the first.  Neither suits the
 * values of all unless those have one type.  `types` is their set, or NULL without a compound.
 */
static kiln_status
type_copy(kiln_sql *sql, const char *declared, const char *affinity, const uint32_t *types,
          struct sql_column *column)
{
    const uint32_t numeric = SQL_TYPES_NUMBER | SQL_TYPES_NUMERIC | 1 << KILN_BOOL;
    const uint32_t set = types != NULL ? *types & ~(uint32_t)SQL_TYPES_NULL : 0;

    if (sql->settings.sqlite_defaults &&
        affinity != NULL) /* as in SQLite, only the affinity is kept */
        declared = affinity;
    declared = declared != NULL ? declared : affinity != NULL ? affinity : "";
    const char *first = affinity != NULL && affinity[0] != '\0' ? affinity : declared;
    if (types != NULL && __builtin_popcount(set) != 1) {
        if (set == 0 || (set & ~numeric) != 0 || first[0] == '\0')
            declared = "";
        else if (strcmp(first, "REAL") == 0)
            declared = (set & SQL_TYPES_NUMERIC) == 0 ? "REAL" : "";
        else /* INT would refuse a fraction */
            declared = "NUM";
    }
    return sql_copy(sql, strcmp(declared, "DATETIME TEXT") == 0 ? "INSTANT" : declared,
                    &column->declared);
}

static kiln_status
arguments_bind(const struct ddl *ddl, sqlite3_stmt *statement)
{
    int count = sqlite3_bind_parameter_count(statement), code = SQLITE_OK;

    if ((uint32_t)count != ddl->argument_count)
        return sql_fail(ddl->sql, KILN_INVALID, "parameters are not allowed in this statement");
    for (int i = 0; i < count && code == SQLITE_OK; i++)
        code = sql_bind(statement, i + 1, &ddl->arguments[i], SQLITE_STATIC);
    return sql_sqlite(ddl->sql, ddl->sql->sqlite, code);
}

/* The rows of CREATE TABLE AS do not change last_insert_rowid(), so such a query runs first. */
static char *
copy_text(const char *table, const char *query)
{
    return sqlite3_mprintf(sql_mentions(query, "last_insert_rowid")
                               ? "INSERT INTO main.\"%w\" " SQL_COPY_BEGIN "(%s)" SQL_COPY_END
                               : "INSERT INTO main.\"%w\" %s",
                           table, query);
}

/* The copy of a widened column is widened too. */
static bool
is_widened(const struct sql_origin *source)
{
    return source->widened.column != NULL && source->has_affinity;
}

/* The query is compiled again when the table exists, and that would hide an attached one. */
static kiln_status
namesake_check(const struct ddl *ddl, const struct sql_sources *sources)
{
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
        if (at->query != NULL || at->schema.size > 0 || !sql_token_names(at->name, ddl->name))
            continue;
        if (!sql_schema_has(ddl->sql, "temp", ddl->name))
            return sql_fail(
                ddl->sql, KILN_INVALID,
                "the query reads an attached table that is also called %s; name it with "
                "its schema, as in other.%s",
                ddl->name, ddl->name);
    }
    return KILN_OK;
}

static kiln_status
table_create_as(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    struct sql_table table = {.sql = sql};
    struct sql_tracer tracer = {0};
    struct sql_origins origins;
    sqlite3_stmt *select = NULL, *types = NULL;
    sqlite3 *shadow = NULL;
    char *query = NULL, *text = NULL;
    kiln_status rc;

    SQL_TRY(sql_copy(sql, ddl->name, &table.name));
    query = sqlite3_mprintf("SELECT * FROM (%.*s)", SQL_SPAN(ddl->tree->root->first->first->span));
    if (query == NULL)
        SQL_TRY(sql_no_memory(sql));
    SQL_TRY(sql_paths_expect(sql, query));
    uint64_t flexible_plans = sql->flexible_plans;
    SQL_TRY(sql_prepare(sql, query, &select));
    SQL_TRY(arguments_bind(ddl, select));
    SQL_TRY(sql_shadow_open(sql, &shadow));
    SQL_TRY(affinities_ask(sql, shadow, query, &types));
    SQL_TRY(sql_tracer_begin(sql, query, &tracer));
    SQL_TRY(namesake_check(ddl, &tracer.sources));
    rc = sql_origins_of_source(&tracer, tracer.sources.items, &origins);
    bool is_traced = rc == KILN_OK && origins.count == (uint32_t)sqlite3_column_count(select);
    SQL_TRY(rc == KILN_TOOBIG ? KILN_OK : rc);
    for (int i = 0; i < sqlite3_column_count(select); i++) {
        const uint32_t set = is_traced ? origins.items[i].types : 0;
        struct sql_column *column;
        SQL_TRY(sql_column_add(&table, &column));
        SQL_TRY(sql_copy(sql, sqlite3_column_name(select, i), &column->name));
        const char *affinity = types != NULL ? sqlite3_column_decltype(types, i) : NULL;
        if (types != NULL && affinity == NULL)
            affinity = "";
        SQL_TRY(type_copy(sql, sqlite3_column_decltype(select, i), affinity,
                          sql_tracer_has_compound(&tracer) ? &set : NULL, column));
        column->type = KILN_ANY;
        if (is_traced && column->declared[0] == '\0')
            column->is_marked = is_widened(&origins.items[i]);
    }
    text = sql_table_text(&table, SQL_FORM_VISIBLE);
    if (text == NULL)
        SQL_TRY(sql_no_memory(sql));
    const bool reads_flexible = sql->flexible_plans != flexible_plans; /* it needs their types */
    SQL_TRY(table_create(sql, text, sql->settings.sqlite_defaults || reads_flexible));
    SQL_TRY(sql_sync(sql, NULL));
    int64_t last_id = sqlite3_last_insert_rowid(sql->sqlite);
    sqlite3_finalize(select);
    select = NULL;
    SQL_TRY(sql_prepare_owned(sql, copy_text(ddl->name, query), &select));
    SQL_TRY(arguments_bind(ddl, select));
    sql->copies.copier = SQL_COPIER_CREATE_TABLE;
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(select));
    sql_copies_free(&sql->copies);
    sqlite3_set_last_insert_rowid(sql->sqlite, last_id);
out:
    sql_tracer_end(&tracer);
    sqlite3_free(query);
    sqlite3_finalize(select);
    sqlite3_finalize(types);
    sqlite3_close(shadow);
    sql_table_unload(&table);
    sqlite3_free(table.name);
    sqlite3_free(text);
    return rc;
}

static kiln_status
table_drop(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    kiln_status rc;

    SQL_TRY(sql_references_release(table));
    SQL_TRY(sql_sequence_save(sql));
    SQL_TRY(sql_declaration_put(sql, table->name, NULL, false));
    if (!sql_view_is_hidden(sql, table->name))
        SQL_TRY(sql_objects_purge(sql, table->name));
    SQL_TRY(sql_statistics_forget(sql, SQL_STAT1_TABLE, table->name));
    rc = sql_kiln(sql, kiln_container_drop(sql->txn, table->container));
out:
    return rc;
}

/* ---- routing --------------------------------------------------------------------------------- */

static kiln_status
drops_statistics(const struct ddl *ddl, bool *drops_out)
{
    *drops_out = false;
    return ddl->action == DROP_TABLE && sqlite3_stricmp(ddl->name, SQL_STAT1) == 0
               ? sql_statistics_exist(ddl->sql, drops_out)
               : KILN_OK;
}

static bool
is_forget_definition(struct sql_token at)
{
    const struct sql_token next = sql_token_after(at);

    return sql_token_is(at, "FORGET") && sql_token_is(next, "DEFINITION") &&
           sql_token_after(next).kind == SQL_END;
}

static kiln_status
dictionary_change(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    struct sql_table *table = sql_table_find(sql, ddl->table);
    bool is_view = sql_object_find(sql, SQL_VIEW, ddl->table) != NULL;
    bool drops = ddl->tree->head.verb == HEAD_DROP;

    bool is_statistics;
    if (drops_statistics(ddl, &is_statistics) != KILN_OK)
        return sql->status;
    if (is_statistics)
        return sql_statistics_drop(sql);
    if (ddl->action == DROP_INDEX)
        return index_drop(ddl);
    if (ddl->action == CREATE_OBJECT || ddl->action == DROP_OBJECT)
        return drops ? object_drop(ddl) : object_create(ddl);
    if (ddl->action == CREATE_TABLE) {
        if (ddl->tree->head.is_conditional &&
            (table != NULL || is_view || sqlite3_stricmp(ddl->name, "sqlite_sequence") == 0))
            return KILN_OK;
        kiln_status rc = sql_name_check(sql, ddl->name);
        if (rc != KILN_OK)
            return rc;
        if (sql_token_is(ddl->tree->head.rest, "AS"))
            return table_create_as(ddl);
        return table_create(sql, ddl->text, sql->settings.sqlite_defaults);
    }
    if (is_view)
        return sql_fail(sql, KILN_INVALID, "%s is a view, not a table", ddl->table);
    if (ddl->action == ALTER_TABLE && is_forget_definition(ddl->tree->head.rest))
        return sql_definition_forget(sql, ddl->table);
    if (table == NULL && drops && ddl->tree->head.is_conditional)
        return KILN_OK;
    if (table == NULL)
        return sql_fail(sql, KILN_INVALID, "no such table: %s", ddl->table);
    if (ddl->action == CREATE_INDEX)
        return index_create(ddl, table);
    if (ddl->action == ALTER_TABLE && sql_token_is(ddl->tree->head.rest, "EXPIRE"))
        return sql_expiry_alter(table, ddl->tree->head.rest);
    if (ddl->action == ALTER_TABLE) {
        bool done;
        kiln_status rc = sql_settings_alter(table, ddl->tree, &done);
        return rc != KILN_OK || done ? rc : sql_alter(table, ddl->text, ddl->tree);
    }
    return table_drop(table);
}

/* The engine refuses to rename or drop what a stored statement names, unless SQL asks for it. */
/* The stored statement of an index that is being built would not follow a change of its table. */
static kiln_status
builds_cancel(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    const struct sql_table *table = sql_table_find(sql, ddl->table);
    bool has_dropped = false;
    kiln_status rc = KILN_OK;

    if (table != NULL && (ddl->action == ALTER_TABLE || ddl->action == DROP_TABLE))
        SQL_KILN(sql, kiln_provisional_keys_drop(sql->txn, table->container, &has_dropped));
    if (has_dropped)
        rc = sql_sync(sql, NULL);
out:
    return rc;
}

static kiln_status
exempt_change(const struct ddl *ddl)
{
    const bool was_exempt = kiln_txn_exempt(ddl->sql->txn, true);
    kiln_status rc = builds_cancel(ddl);

    if (rc == KILN_OK)
        rc = dictionary_change(ddl);
    (void)kiln_txn_exempt(ddl->sql->txn, was_exempt);
    return rc;
}

/* Other sessions reload their tables only when the dictionary changes, which a view or a
 * declaration is not part of.  So a container is defined and dropped. */
kiln_status
sql_dictionary_touch(kiln_sql *sql, uint64_t stamp_before)
{
    kiln_container container;
    uint64_t stamp;
    kiln_status rc;

    SQL_KILN(sql, kiln_dictionary_stamp(sql->txn, &stamp));
    if (stamp != stamp_before)
        goto out;
    if (kiln_container_find(sql->txn, "kiln$touch", &container) == KILN_OK)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "the container name kiln$touch is reserved"));
    SQL_KILN(sql, kiln_container_define(sql->txn, "kiln$touch", &container));
    SQL_KILN(sql, kiln_container_drop(sql->txn, container));
out:
    return rc;
}

static kiln_status
ddl_run(void *context)
{
    const struct ddl *ddl = context;
    kiln_sql *sql = ddl->sql;
    kiln_status rc;

    SQL_TRY(sql_refresh(sql));
    uint64_t stamp = sql->stamp;
    const uint64_t object_writes = sql->object_writes;

    sql_join_move(sql, SQL_JOIN_JOINED, SQL_JOIN_DEFINED);
    sql->defines = true;
    rc = exempt_change(ddl);
    if (rc == KILN_INVALID && (ddl->action == CREATE_INDEX || ddl->action == ALTER_TABLE) &&
        sql->stamp == stamp && sql_look_harder(sql, ddl->text, -1) &&
        sql_sync(sql, NULL) == KILN_OK)
        rc = exempt_change(ddl);
    if (rc == KILN_INVALID)
        sql_suggest(sql, ddl->text);
    SQL_TRY(rc);
    if (ddl->action == CREATE_TABLE || ddl->action == ALTER_TABLE || ddl->action == CREATE_OBJECT)
        SQL_TRY(sql_expiry_check(sql));
    if (ddl->action == ALTER_TABLE || sql->object_writes != object_writes)
        SQL_TRY(sql_dictionary_touch(sql, stamp));
    sql->stamp_known = false; /* a declaration may have changed after the last sync */
    rc = sql_refresh(sql);
out:
    sql->defines = false;
    return rc;
}

/* Does IF EXISTS or IF NOT EXISTS leave the statement nothing to do?  As in SQLite, it then needs no
 * writer lock.  Otherwise the condition is checked again under that lock. */
static kiln_status
done_check(const struct ddl *ddl, bool *done_out)
{
    kiln_sql *sql = ddl->sql;
    bool drops = ddl->tree->head.verb == HEAD_DROP, exists;
    kiln_status rc;

    *done_out = false;
    SQL_TRY(sql_refresh(sql));
    if (ddl->action == CREATE_INDEX || ddl->action == DROP_INDEX) {
        kiln_index_info index = {.size = sizeof(index)};
        SQL_TRY(sql_index_resolve(sql, ddl->name, &index));
        struct sql_table *table =
            index.index != 0 ? sql_table_of_container(sql, index.container) : NULL;
        if (table != NULL && !drops)
            SQL_TRY(sql_table_load(table));
        /* The index of a constraint makes way for a new one of its name. */
        exists = index.index != 0 &&
                 (drops || (sql_table_find(sql, ddl->table) != NULL &&
                            (table == NULL || sql_index_constraint(table, &index) == 0)));
    } else if (ddl->type == SQL_TRIGGER) {
        exists = sql_object_find(sql, SQL_TRIGGER, ddl->name) != NULL;
    } else {
        SQL_TRY(drops_statistics(ddl, &exists));
        exists |= sql_table_find(sql, ddl->name) != NULL ||
                  sql_object_find(sql, SQL_VIEW, ddl->name) != NULL;
    }
    *done_out = drops ? !exists : exists && ddl->action != ALTER_TABLE;
out:
    return rc;
}

/* A SQLite savepoint makes the statement atomic.  Outside BEGIN, its release is the commit. */
kiln_status
sql_atomically(kiln_sql *sql, kiln_status (*change)(void *context), void *context)
{
    bool outermost = sqlite3_get_autocommit(sql->sqlite);
    kiln_status rc = sql_run(sql, sql->sqlite, "SAVEPOINT kiln_ddl");

    if (rc != KILN_OK)
        return rc;
    if (outermost && !sql_is_external(sql))
        sql_join_move(sql, SQL_JOIN_APART, SQL_JOIN_BEGUN);
    SQL_TRY(sql_join(sql));
    SQL_TRY(sql_writer_begin(sql));
    SQL_TRY(sql_before_write(sql));
    rc = change(context);
    if (sqlite3_get_autocommit(sql->sqlite) &&
        (rc == KILN_OK || rc == KILN_INVALID || rc == KILN_STATE || rc == KILN_READONLY))
        rc = sql_no_memory(sql); /* a query whose errors are ignored has ended the transaction */
    SQL_TRY(rc);
    rc = sql_run(sql, sql->sqlite, "RELEASE kiln_ddl");
out:
    if (rc != KILN_OK) {
        bool running = sql->running;
        sql->running = false; /* nothing may interrupt this */
        int code = sqlite3_exec(sql->sqlite,
                                outermost ? "ROLLBACK" : "ROLLBACK TO kiln_ddl; RELEASE kiln_ddl",
                                NULL, NULL, NULL);
        sql->running = running;
        sql->doomed = code != SQLITE_OK && !sqlite3_get_autocommit(sql->sqlite);
        if (outermost)
            sql_join_move(sql, SQL_JOIN_BEGUN, SQL_JOIN_APART);
        sql->stamp_known = false;
    }
    return rc;
}

/* Does the statement name a table or index that SQLite itself stores? */
static bool
is_native(const struct ddl *ddl)
{
    static const char *const words[] = {
        [SQL_DDL_INDEX] = "INDEX", [SQL_DDL_VIEW] = "VIEW", [SQL_DDL_TRIGGER] = "TRIGGER"};
    sqlite3 *sqlite = ddl->sql->sqlite;
    sqlite3_stmt *statement = NULL;

    if (ddl->foreign || ddl->action == CREATE_TABLE)
        return ddl->foreign;
    if (ddl->action == OTHER)
        return ddl->tree->head.object != SQL_DDL_VIRTUAL_TABLE;
    if (ddl->action == CREATE_OBJECT && ddl->type == SQL_VIEW)
        return false;
    if (ddl->schema[0] != '\0')
        return false;
    if (ddl->action != DROP_INDEX && ddl->action != DROP_OBJECT)
        return sql_name_is_native(ddl->sql, ddl->table);
    if (!sql_has_native_names(ddl->sql))
        return false;
    if (ddl->tree->head.object == SQL_DDL_VIEW && sql_schema_has(ddl->sql, "temp", ddl->name))
        return true;
    kiln_index_info own;
    if (sql_has_seen(ddl->sql, SQL_SEEN_ATTACHED) && ddl->action == DROP_INDEX &&
        sql_index_find(ddl->sql, ddl->name, &own) == KILN_OK && own.index != 0)
        return false;
    const bool is_stored =
        ddl->action == DROP_OBJECT && sql_object_find(ddl->sql, ddl->type, ddl->name) != NULL;
    char *text = sqlite3_mprintf("DROP %s %s\"%w\"", words[ddl->tree->head.object],
                                 is_stored ? "temp." : "", ddl->name); /* which would hide it */
    bool found =
        text != NULL && sqlite3_prepare_v2(sqlite, text, -1, &statement, NULL) == SQLITE_OK;
    sqlite3_finalize(statement);
    sqlite3_free(text);
    return found;
}

/* Is it a temporary trigger on a table of kiln?  SQLite would take an attached one instead. */
static bool
triggers_own_table(const struct ddl *ddl)
{
    const bool is_temporary = ddl->schema[0] == '\0' || sqlite3_stricmp(ddl->schema, "temp") == 0;

    if (ddl->action != CREATE_OBJECT || ddl->type != SQL_TRIGGER)
        return false;
    if (!is_temporary || ddl->tree->head.table_schema.size > 0)
        return false;
    return sql_table_find(ddl->sql, ddl->table) != NULL &&
           !sql_name_is_native(ddl->sql, ddl->table);
}

/* Is it a DROP with IF EXISTS of a table or view that its schema lacks?  SQLite would find a kiln
 * table in any schema, and refuse to drop it. */
static bool
drops_nothing(const struct ddl *ddl)
{
    const bool drops_view = ddl->action == DROP_OBJECT && ddl->tree->head.object == SQL_DDL_VIEW;

    if (ddl->action != DROP_TABLE && !drops_view)
        return false;
    if (!ddl->tree->head.is_conditional || ddl->schema[0] == '\0')
        return false;
    return !sql_schema_has(ddl->sql, ddl->schema, ddl->name);
}

static kiln_status
native_run(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    sqlite3_stmt *statement = NULL;
    kiln_status rc;

    const struct sql_token name = ddl->tree->head.name;
    const size_t name_end = (size_t)(name.text - ddl->tree->text) + name.size;

    if (triggers_own_table(ddl))
        return sql_fail(sql, KILN_INVALID, "cannot create triggers on virtual tables");
    sql->seen |= SQL_SEEN_TEMP;
    /* A compiled write must find its table again if that gets hidden, or appears again. */
    if (ddl->action == ALTER_TABLE || sql_table_find(sql, ddl->name) != NULL)
        sql->stamp_known = false;
    sql->view_hazards |= ddl->action == CREATE_OBJECT
                             ? sql_text_hazards(ddl->text, ~(uint32_t)SQL_HAZARD_RANDOM)
                             : 0;
    if (drops_nothing(ddl))
        return KILN_OK;
    if (ddl->tree->head.object == SQL_DDL_VIRTUAL_TABLE)
        SQL_TRY(sql_allowed_module(sql, ddl->tree->head.rest));
    if (ddl->action == CREATE_OBJECT || ddl->action == DROP_OBJECT)
        sql_temp_objects_doubt(sql);
    if (ddl->action == DROP_TABLE &&
        sql_has_seen(sql, SQL_SEEN_VIEW)) /* a rollback may bring its triggers back */
        sql_temp_objects_doubt(sql);
    if (ddl->action == CREATE_OBJECT)
        return sql_temp_object_create(sql, ddl->text, ddl->text + name_end);
    if (ddl->action == ALTER_TABLE && sql_has_seen(sql, SQL_SEEN_VIEW))
        SQL_TRY(sql_temp_objects_restore(sql));
    if (ddl->action != CREATE_TABLE)
        return sql_run(sql, sql->sqlite, ddl->text);
    SQL_TRY(sql_prepare(sql, ddl->text, &statement));
    SQL_TRY(arguments_bind(ddl, statement));
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(statement));
out:
    sqlite3_finalize(statement);
    return rc;
}

static kiln_status
ddl_route(struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    struct sql_index_build build = {.name = ddl->name};
    bool is_done = false;
    kiln_status rc = KILN_OK;

    if (sql_has_seen(sql, SQL_SEEN_ATTACHED)) /* kiln's names come before attached ones */
        SQL_TRY(sql_refresh(sql));
    if (is_native(ddl))
        return native_run(ddl);
    if (ddl->action == OTHER)
        return sql_fail(sql, KILN_INVALID,
                        "kiln stores no virtual tables; create it in the schema temp, "
                        "where it lasts until the session ends");
    if (ddl->tree->head.is_conditional)
        SQL_TRY(done_check(ddl, &is_done));
    if (is_done)
        goto out;
    if (ddl->action != CREATE_INDEX)
        return sql_atomically(sql, ddl_run, ddl);
    ddl->build = &build;
    rc = sql_index_build_run(sql, ddl->table, &build, ddl_run, ddl);
    ddl->build = NULL;
out:
    return rc;
}

/* SQLite finds the other syntax errors, because it compiles the whole statement. */
static bool
has_syntax_error(const struct sql_tree *tree)
{
    const bool copies = tree->head.object == SQL_DDL_TABLE && sql_token_is(tree->head.rest, "AS");

    if (tree->head.verb == HEAD_DROP || copies)
        return !tree->is_whole;
    return !tree->head.is_whole;
}

kiln_status
sql_ddl(kiln_sql *sql, const char *text, const kiln_datum *arguments, uint32_t count)
{
    struct ddl ddl = {.sql = sql, .text = text, .arguments = arguments, .argument_count = count};
    struct sql_tree *tree = NULL;
    kiln_status rc;

    if (!sql->owns_sqlite)
        return sql_fail(sql, KILN_READONLY, SQL_ONLY_READS);
    if (sql->depth > 0)
        return sql_fail(sql, KILN_INVALID, "the schema cannot be changed during a write");
    SQL_TRY(sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(text), &tree)));
    SQL_TRY(SQL_CHECK(sql, tree->head.verb != HEAD_NONE));
    if (has_syntax_error(tree))
        SQL_TRY(sql_syntax_fail(sql, tree->stray));
    ddl.tree = tree;
    head_adopt(&ddl);
    sql_temp_triggers_forget(sql);
    rc = ddl_route(&ddl);
out:
    sql_tree_release(tree);
    return rc;
}
