/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_partitions.c -- tables with imposed columns; sessions without a database. */
#include <assert.h>

#include "sql/api/sql_connection.h"
#include "sql/read/sql_forms.h"
#include "sql/resolve/sql_functions.h"
#include "sql/resolve/sql_origin.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/syntax/sql_tree.h"

static kiln_status
table_take(kiln_sql *sql, const char *name, struct sql_table **table_out)
{
    *table_out = sql_table_find(sql, name);
    if (*table_out != NULL)
        return KILN_OK;
    (void)sql_fail(sql, KILN_INVALID, "no such table: %s", name);
    sql_suggest(sql, "");
    return KILN_INVALID;
}

void
sql_partition_use(kiln_sql *sql, const char *collection)
{
    sql->partition = collection;
}

kiln_status
sql_table_container(kiln_sql *sql, const char *name, kiln_container *container_out)
{
    struct sql_table *table;
    kiln_status rc = table_take(sql, name, &table);

    *container_out = rc == KILN_OK ? table->container : 0;
    return rc;
}

kiln_status
sql_table_survey(kiln_sql *sql, const char *name, struct sql_survey *survey_out)
{
    struct sql_table *table;
    char *declaration = NULL;
    kiln_status rc;

    *survey_out = (struct sql_survey){0};
    SQL_TRY(table_take(sql, name, &table));
    if (sql->partition != NULL)
        SQL_TRY(sql_declaration_get(table, &declaration));
    if (declaration != NULL && strcasestr(declaration, "DOCUMENT") == NULL &&
        strcasestr(declaration, "JSON") == NULL) /* its records add no columns */
        goto out;
    sql->running = true; /* for the progress callback */
    rc = sql_infer_survey(table, survey_out);
    sql->running = false;
out:
    sqlite3_free(declaration);
    return rc;
}

kiln_status
sql_table_impose(kiln_sql *sql, const char *name, const struct sql_survey *survey)
{
    struct sql_table *table;
    kiln_status rc;

    SQL_TRY(table_take(sql, name, &table));
    if (!table->imposed) /* a view with instants may have loaded it, but no statement has */
        sql_table_unload(table);
    rc = sql_table_load_from(table, survey);
    table->imposed = true;
out:
    return rc;
}

kiln_status
sql_table_paths_add(kiln_sql *sql, const char *name, const char *text)
{
    struct sql_table *table = sql_table_find(sql, name);
    char path[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    if (sql->partition != NULL && table->declaration == NULL)
        return rc;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && rc == KILN_OK;
         at = sql_token_after(at))
        if (at.kind == SQL_QUOTED && at.text[0] != '\'' && sql_token_name(at, path))
            rc = sql_path_add(table, path, 0);
    return rc;
}

char *
sql_table_declaration(const kiln_sql *sql, const char *name)
{
    return sql_table_text(sql_table_find(sql, name), SQL_FORM_VIRTUAL);
}

bool
sql_table_column(const kiln_sql *sql, const char *name, uint32_t index,
                 struct sql_column_info *info_out)
{
    const struct sql_table *table = sql_table_find(sql, name);

    if (index >= table->column_count)
        return false;
    const struct sql_column *column = &table->columns[index];
    *info_out = (struct sql_column_info){column->name, column->type,
                                         column->path_count == 1 ? column->path[0] : 0,
                                         column->repeated, 0};
    if (sql_column_is_widened(column) && !column->is_marked)
        info_out->lacks = column->lacks;
    if (column->type != KILN_TEXT && column->type != KILN_ANY) /* those can hold an array's text */
        info_out->repeated |= column->may_repeat;
    return true;
}

kiln_status
sql_bare_connect(const char *path, sqlite3 **sqlite_out)
{
    sql_random_reseed();
    if (sql_sqlite_open(path, true, sqlite_out) != SQLITE_OK || !sql_clock_install(*sqlite_out) ||
        sqlite3_create_collation(*sqlite_out, SQL_TIME_COLLATION, SQLITE_UTF8, NULL,
                                 sql_time_collate) != SQLITE_OK)
        return KILN_NOMEM;
    sql_collations_offer(*sqlite_out, SQL_COLLATIONS_SESSION);
    return KILN_OK;
}

kiln_status
sql_bare_redirect(char *text)
{
    kiln_sql sql = {0}; /* without tables */
    const kiln_status rc = sql_master_redirect_in_place(&sql, text);

    sql_tree_forget(&sql);
    return rc;
}

kiln_status
sql_bare_guard(sqlite3 *sqlite, const kiln_sql_options *options, kiln_sql **sql_out)
{
    kiln_sql *sql = *sql_out = sql_alloc(sizeof(*sql));

    if (sql == NULL)
        return KILN_NOMEM;
    sql->upcalls = &sql_upcalls;
    sql->sqlite = sqlite;
    sql->options = *options;
    sql->options.flags = KILN_SQL_UNTRUSTED | KILN_SQL_READONLY;
    sql->running = sql->has_plain_parameters = true;
    if (sqlite3_create_function(sqlite, SQL_STORED_FUNCTION, 4, SQLITE_UTF8 | SQL_STORED_FLAGS, sql,
                                sql_stored_function, NULL, NULL) != SQLITE_OK ||
        sql_forms_register(sqlite) != SQLITE_OK || sql_tags_register_bare(sql) != SQLITE_OK)
        return KILN_NOMEM;
    return sql_guard(sql);
}

void
sql_bare_free(kiln_sql *sql)
{
    if (sql == NULL)
        return;
    sql_tree_forget(sql);
    sql_functions_forget(sql);
    sqlite3_free(sql);
}

void
sql_bare_asker_set(kiln_sql *sql, sql_stored_asker *ask, void *context)
{
    sql->stored_ask = ask;
    sql->stored_context = context;
}

void
sql_bare_parameter_note(kiln_sql *sql, const kiln_datum *value)
{
    int64_t number;

    sql->has_plain_parameters &=
        value->type != KILN_TEXT || !sql_boolean_parse(value->data, value->size, &number);
}

/* ---- comparisons in a session without a database ---- */

/* `item` is the column's part of the declaration, or NULL. */
static struct sql_column
bare_column(const struct sql_bare_column *given, const struct sql_node *item)
{
    struct sql_column column = {
        .name = (char *)(uintptr_t)given->name, .type = given->type, .lacks = given->lacks};
    char name[SQL_NAME_BYTES];

    if (item == NULL)
        return column;
    const struct sql_node *collation = sql_item_constraint(item, CONSTRAINT_COLLATE);
    const struct sql_token type = sql_token_at(item->qualifier.text);

    for (struct sql_token at = type; at.text < item->qualifier.text + item->qualifier.size;
         at = sql_token_after(at)) {
        column.repeated |= given->type == KILN_GROUP && sql_token_is(at, "ARRAY");
        column.may_repeat |= given->type == KILN_GROUP && sql_token_is(at, "MAYBE");
        column.hidden |= sql_token_is(at, "HIDDEN");
    }
    if (collation != NULL && sql_token_name(collation->name, name))
        column.collation = sqlite3_mprintf("%s", name);
    if (column.repeated && sql_token_name(type, name))
        column.type = sql_type_fixed(name);
    column.repeated &= !column.may_repeat;
    return column;
}

/* Describe the columns as the session's tables, sorted by name as sql_table_find needs them.
 * Each array has room for `count` elements, and the names are borrowed. */
static kiln_status
bare_tables_set(kiln_sql *sql, const struct sql_bare_column *given, size_t count,
                struct sql_table *table, struct sql_column *columns)
{
    for (size_t first = 0, end = 0; first < count; first = end, table++) {
        struct sql_tree *tree;
        const kiln_status rc =
            sql_tree_parse_definition(sql_span_of(given[first].declaration), &tree);

        if (rc != KILN_OK)
            return sql_tree_status(sql, rc);
        const struct sql_node *item = sql_node_child(tree->root->first, TREE_ITEM);
        size_t at = sql->table_count++;

        for (; end < count && given[end].table == given[first].table; end++) {
            columns[end] = bare_column(&given[end], item);
            item = item != NULL ? item->next : NULL;
        }
        sql_tree_release(tree);
        *table = (struct sql_table){.name = (char *)(uintptr_t)given[first].table,
                                    .loaded = true,
                                    .columns = columns + first,
                                    .column_count = (uint32_t)(end - first)};
        for (; at > 0 && sqlite3_stricmp(sql->tables[at - 1]->name, table->name) > 0; at--)
            sql->tables[at] = sql->tables[at - 1];
        sql->tables[at] = table;
    }
    for (size_t i = 0; i < sql->table_count; i++) /* for notes */
        sql->tables[i]->container = (kiln_container)i;
    return KILN_OK;
}

static kiln_status
bare_view_correct(kiln_sql *sql, const char *text)
{
    const struct sql_token name = sql_head_of(text).name;
    char *corrected = NULL, *drop = NULL;
    sqlite3_stmt *statement = NULL;
    kiln_status rc = sql_comparisons_correct_text(sql, text, false, &corrected);

    if (rc != KILN_OK || corrected == NULL)
        return rc;
    sql->internal = true;
    drop = sqlite3_mprintf("DROP VIEW %.*s", (int)name.size, name.text);
    SQL_TRY(drop != NULL ? sql_run(sql, sql->sqlite, drop) : sql_no_memory(sql));
    SQL_TRY(sql_sqlite(sql, sql->sqlite,
                       sqlite3_prepare_v2(sql->sqlite, corrected, -1, &statement, NULL)));
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(statement));
out:
    sql->internal = false;
    sqlite3_finalize(statement);
    sqlite3_free(drop);
    sqlite3_free(corrected);
    return rc;
}

kiln_status
sql_bare_comparisons_correct(kiln_sql *sql, const struct sql_bare_column *columns, size_t count,
                             kiln_slice views, const char *text, bool keeps_where, char **text_out)
{
    const char *view = views.data;
    struct sql_table *tables = sql_alloc(count * sizeof(*tables));
    struct sql_column *described = sql_alloc(count * sizeof(*described));
    kiln_status rc = KILN_OK;

    assert(sql->db == NULL && sql->table_count == 0 && count > 0);
    *text_out = NULL;
    sql->tables = sql_alloc(count * sizeof(void *));
    if (tables == NULL || described == NULL || sql->tables == NULL)
        SQL_TRY(sql_no_memory(sql));
    SQL_TRY(bare_tables_set(sql, columns, count, tables, described));
    for (size_t at = 0; at < views.size; at += strlen(view + at) + 1)
        SQL_TRY(bare_view_correct(sql, view + at));
    rc = sql_comparisons_correct_text(sql, text, keeps_where, text_out);
out:
    sqlite3_free((void *)sql->tables);
    sql->tables = NULL;
    sql->table_count = 0;
    for (size_t i = 0; described != NULL && i < count; i++)
        sqlite3_free(described[i].collation);
    sqlite3_free(described);
    sqlite3_free(tables);
    return rc;
}
