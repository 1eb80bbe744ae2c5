/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_one_row.c -- a table with another's columns, and only the row being written.
 *
 * SQLite evaluates CHECK, generated columns, index keys, RETURNING and DO UPDATE on it, with the
 * columns' affinities and collations.  A query that is stepped again gets the next such row.
 */
#include "sql/resolve/sql_sources.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_write_internal.h"

enum { SQLITE_HAVING_ALONE = 3039000 }; /* without GROUP BY */

struct cursor {
    sqlite3_vtab_cursor base;
    const kiln_record *record; /* NULL: the end */
    uint64_t id;
    const struct sql_row *source; /* may be NULL */
    struct sql_arena arena;
};

static int
row_connect(sqlite3 *sqlite, void *registered, int argc, const char *const *argv,
            sqlite3_vtab **vtab_out, char **error_out)
{
    struct sql_table *table = registered;
    char *text = sql_table_text(table, SQL_FORM_VIRTUAL);

    if (text != NULL && table->column_count < SQL_COLUMNS_MAX)
        text = sqlite3_mprintf("%.*z, " SQL_ROW_COLUMN " HIDDEN%s", (int)strlen(text) - 1, text,
                               table->without_rowid ? " PRIMARY KEY) WITHOUT ROWID" : ")");
    int code = sql_vtab_new(table->sql, table, text, vtab_out);

    (void)sqlite;
    (void)argc;
    (void)argv;
    (void)error_out;
    sqlite3_free(text);
    return code;
}

static int
row_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    (void)sql_conversions_note(((struct sql_vtab *)vtab)->table, info->colUsed);
    info->estimatedRows = 1;
    info->estimatedCost = 1;
    info->idxFlags = SQLITE_INDEX_SCAN_UNIQUE;
    return SQLITE_OK;
}

static int
row_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    (void)vtab;
    *cursor_out = sql_alloc(sizeof(struct cursor));
    return *cursor_out != NULL ? SQLITE_OK : SQLITE_NOMEM;
}

static int
row_close(sqlite3_vtab_cursor *base)
{
    sql_arena_free(&((struct cursor *)base)->arena);
    sqlite3_free(base);
    return SQLITE_OK;
}

/* The cursor takes the record, so that it is shown once. */
static int
row_next(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;
    struct sql_writing *writing = ((struct sql_vtab *)base->pVtab)->sql->writing;

    sql_arena_reset(&cursor->arena);
    cursor->record = writing->shown;
    cursor->id = writing->shown_id;
    cursor->source = writing->shown_source;
    writing->shown = NULL;
    return SQLITE_OK;
}

static int
row_filter(sqlite3_vtab_cursor *base, int number, const char *text, int argc, sqlite3_value **argv)
{
    (void)number;
    (void)text;
    (void)argc;
    (void)argv;
    return row_next(base);
}

static int
row_eof(sqlite3_vtab_cursor *base)
{
    return ((struct cursor *)base)->record == NULL;
}

static int
row_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    struct cursor *cursor = (struct cursor *)base;
    struct sql_table *table = ((struct sql_vtab *)base->pVtab)->table;
    kiln_datum value;
    kiln_status rc;

    if ((uint32_t)column == table->column_count)
        return SQLITE_OK;
    if (table->columns[column].json_path != NULL)
        return sql_report(base->pVtab,
                          sql_path_result(table, column, cursor->record, context, &value));
    rc = sql_record_result(table, cursor->record, column, &cursor->arena, context, &value);
    if (cursor->source != NULL && value.type == KILN_TEXT &&
        sql_row_subtype(cursor->source, column) == SQL_JSON_SUBTYPE)
        sqlite3_result_subtype(context, SQL_JSON_SUBTYPE);
    return sql_report(base->pVtab, rc);
}

static int
row_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    *rowid_out = (int64_t)((struct cursor *)base)->id;
    return SQLITE_OK;
}

static const sqlite3_module module = {
    .xConnect = row_connect,
    .xBestIndex = row_best_index,
    .xDisconnect = sql_vtab_free,
    .xOpen = row_open,
    .xClose = row_close,
    .xFilter = row_filter,
    .xNext = row_next,
    .xEof = row_eof,
    .xColumn = row_column,
    .xRowid = row_rowid,
};

kiln_status
sql_one_row_register(struct sql_table *table)
{
    char name[SQL_ROW_NAME_BYTES];

    if (table->has_row_module)
        return KILN_OK;
    table->references++;
    if (sqlite3_create_module_v2(table->sql->sqlite, sql_row_name(table, name), &module, table,
                                 sql_table_release) != SQLITE_OK)
        return sql_no_memory(table->sql);
    table->has_row_module = true;
    return KILN_OK;
}

/* Does a query on the table of one row have an aggregate?  -1 if memory is short. */
static int
aggregates(kiln_sql *sql, const char *text)
{
    /* Only then SQLite accepts HAVING.  Older versions never do, but return a row for no input. */
    const bool compiles = sqlite3_libversion_number() >= SQLITE_HAVING_ALONE;
    char *query = sqlite3_mprintf(compiles ? "%s HAVING 1" : "SELECT EXISTS (%s)", text);
    sqlite3_stmt *probe = NULL;

    if (query == NULL)
        return -1;
    const bool does = compiles
                          ? sqlite3_prepare_v2(sql->sqlite, query, -1, &probe, NULL) == SQLITE_OK
                          : sql_ask(sql, query) > 0;

    sqlite3_finalize(probe);
    sqlite3_free(query);
    return does;
}

/* An aggregate or a window function would wait for further rows. */
kiln_status
sql_one_row_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    struct sql_tree *tree = NULL;
    bool has_call = false;
    kiln_status rc;

    SQL_TRY(sql_tree_take(sql, text, &tree));
    SQL_TRY(sql_prepare_tree(sql, tree, statement_out));
    const struct sql_node *select = sql_query_select(tree->root->first);
    int waits = 0;

    SQL_EACH_NODE (call, tree->root, TREE_BIT(TREE_CALL)) {
        has_call |= !sql_token_is(call->name, "kiln$excluded");
        waits |= sql_node_child(call, TREE_WINDOW) != NULL && sql_scope_of(call) == select;
    }
    if (has_call && waits == 0)
        waits = aggregates(sql, text);
    if (waits == 0)
        goto out;
    sqlite3_finalize(*statement_out);
    *statement_out = NULL;
    rc = waits < 0 ? sql_no_memory(sql)
                   : sql_fail(sql, KILN_INVALID, "misuse of an aggregate or window function");
out:
    sql_tree_release(tree);
    return rc;
}

kiln_status
sql_one_row_step(kiln_sql *sql, sqlite3_stmt *statement, const kiln_record *record, uint64_t id,
                 const struct sql_row *source)
{
    SQL_REQUIRE(sql, sql->depth > 0 && (source == NULL || source->record == record));
    sql->writing->shown_source = source;
    sql->writing->shown = record;
    sql->writing->shown_id = id;
    int code = sql_step(sql, statement);
    sql->writing->shown = NULL;
    if (code == SQLITE_DONE)
        return sql_fail(sql, KILN_INVALID, "an expression of the statement gave no value");
    return sql_sqlite(sql, sql->sqlite, code);
}
