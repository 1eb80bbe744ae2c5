/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_one_row.c -- a table with the columns of another, and only the row that is being written.
 *
 * SQLite evaluates CHECK, generated columns, index keys, RETURNING and DO UPDATE on it, with the
 * columns' affinities and collations.
 */
#include "sql/sql_write_internal.h"

struct cursor {
    sqlite3_vtab_cursor base;
    const kiln_record *record; /* NULL: the end */
    uint64_t id;
    struct sql_arena arena;
};

const char *
sql_row_name(const struct sql_table *table, char name_out[SQL_ROW_NAME_BYTES])
{
    return sqlite3_snprintf(SQL_ROW_NAME_BYTES, name_out, "kiln$%u", table->container);
}

static int
row_connect(sqlite3 *sqlite, void *registered, int argc, const char *const *argv,
            sqlite3_vtab **vtab_out, char **error_out)
{
    struct sql_table *table = registered;
    char *text = sql_table_text(table, SQL_FORM_VIRTUAL);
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
    (void)vtab;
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

static int
row_filter(sqlite3_vtab_cursor *base, int number, const char *text, int argc, sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    const struct sql_writing *writing = ((struct sql_vtab *)base->pVtab)->sql->writing;

    (void)number;
    (void)text;
    (void)argc;
    (void)argv;
    cursor->record = writing->shown;
    cursor->id = writing->shown_id;
    return SQLITE_OK;
}

static int
row_next(sqlite3_vtab_cursor *base)
{
    ((struct cursor *)base)->record = NULL;
    return SQLITE_OK;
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

    if (sqlite3_vtab_nochange(context))
        return SQLITE_OK;
    if (table->columns[column].json_path != NULL)
        return sql_report(base->pVtab, sql_path_result(table, column, cursor->record, context));
    rc = sql_record_value(table, cursor->record, column, &cursor->arena, &value);
    sql_result(context, &value);
    return sql_report(base->pVtab, rc);
}

static int
row_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    *rowid_out = (int64_t)((struct cursor *)base)->id;
    return SQLITE_OK;
}

static int
row_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out)
{
    struct sql_vtab *own = (struct sql_vtab *)vtab;
    struct sql_writing *writing = own->sql->writing;
    struct sql_row *row = writing->assigned;

    *rowid_out = 0;
    writing->assigned = NULL;
    writing->shown = NULL;
    if (row == NULL || row->table != own->table || argc == 1)
        return SQLITE_READONLY;
    row->skipped = false;
    return sql_report(vtab, sql_row_update(row, argv)) == SQLITE_OK ? SQLITE_OK : SQLITE_ERROR;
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
    .xUpdate = row_update,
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

kiln_status
sql_one_row_step(kiln_sql *sql, sqlite3_stmt *statement, const kiln_record *record, uint64_t id)
{
    sql->writing->shown = record;
    sql->writing->shown_id = id;
    int code = sqlite3_step(statement);
    sql->writing->shown = NULL;
    return sql_sqlite(sql, sql->sqlite, code);
}
