/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_schema.c -- kiln_schema, the counterpart of sqlite_schema.
 *
 * It cannot be changed.  It has xUpdate so that an empty DELETE joins SQLite's transaction
 * (sql_transaction.c).
 */
#include "sql/sql_internal.h"

enum { TYPE, NAME, TABLE_NAME, TEXT };

struct cursor {
    sqlite3_vtab_cursor base;
    kiln_sql *sql;
    size_t row; /* the tables come first, then the indexes */
    kiln_index *indexes;
    uint32_t index_count, index_capacity;
};

static int
schema_connect(sqlite3 *sqlite, void *sql, int argc, const char *const *argv,
               sqlite3_vtab **vtab_out, char **error_out)
{
    (void)sqlite;
    (void)argc;
    (void)argv;
    (void)error_out;
    return sql_vtab_new(sql, NULL, SQL_SCHEMA_DECLARATION, vtab_out);
}

static int
schema_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    info->estimatedRows = (int64_t)((struct sql_vtab *)vtab)->sql->table_count + 1;
    info->estimatedCost = (double)info->estimatedRows;
    return SQLITE_OK;
}

static int
schema_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    struct cursor *cursor = sql_alloc(sizeof(*cursor));
    int code = cursor != NULL ? sql_cursor_begin(vtab) : SQLITE_NOMEM;

    if (code != SQLITE_OK) {
        sqlite3_free(cursor);
        return code;
    }
    cursor->sql = ((struct sql_vtab *)vtab)->sql;
    *cursor_out = &cursor->base;
    return SQLITE_OK;
}

static int
schema_close(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;

    sql_cursor_end(cursor->sql);
    sqlite3_free(cursor->indexes);
    sqlite3_free(cursor);
    return SQLITE_OK;
}

static int
index_list(void *context, const kiln_index_info *info)
{
    struct cursor *cursor = context;

    if (sql_grow(cursor->sql, (void *)&cursor->indexes, sizeof(*cursor->indexes),
                 cursor->index_count, &cursor->index_capacity) != KILN_OK)
        return 1;
    cursor->indexes[cursor->index_count++] = info->index;
    return 0;
}

static int
schema_filter(sqlite3_vtab_cursor *base, int unused, const char *code, int argc,
              sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    kiln_status rc;

    (void)unused;
    (void)code;
    (void)argc;
    (void)argv;
    cursor->row = cursor->index_count = 0;
    SQL_TRY(sql_read(cursor->sql));
    rc = kiln_index_each(cursor->sql->txn, index_list, cursor);
    rc = rc == KILN_CANCELED ? KILN_NOMEM : sql_kiln(cursor->sql, rc);
out:
    return sql_report(base->pVtab, rc);
}

static int
schema_next(sqlite3_vtab_cursor *base)
{
    ((struct cursor *)base)->row++;
    return SQLITE_OK;
}

static int
schema_eof(sqlite3_vtab_cursor *base)
{
    const struct cursor *cursor = (struct cursor *)base;

    return cursor->row >= cursor->sql->table_count + cursor->index_count;
}

static kiln_status
table_column(struct sql_table *table, sqlite3_context *context, int column)
{
    kiln_status rc = column == TEXT ? sql_table_load(table) : KILN_OK;

    if (column != TEXT)
        sqlite3_result_text(context, column == TYPE ? "table" : table->name, -1, SQLITE_TRANSIENT);
    else if (rc == KILN_OK && table->declaration != NULL)
        sqlite3_result_text(context, table->declaration, -1, SQLITE_TRANSIENT);
    else if (rc == KILN_OK)
        sqlite3_result_text(context, sql_table_text(table, SQL_FORM_VISIBLE), -1, sqlite3_free);
    return rc;
}

static kiln_status
index_text(kiln_sql *sql, const kiln_index_info *index, const char *table, sqlite3_str *text)
{
    char name[KILN_NAME_MAX + 1];
    kiln_status rc = KILN_OK;

    sqlite3_str_appendf(text, "CREATE %sINDEX \"%w\" ON \"%w\"(",
                        (index->flags & KILN_UNIQUE) != 0 ? "UNIQUE " : "", index->name, table);
    for (uint32_t p = 0; p < index->part_count; p++) {
        const kiln_index_part *part = &index->parts[p];
        sqlite3_str_appendall(text, p > 0 ? ", \"" : "\"");
        for (uint32_t i = 0; i <= part->path_count; i++) {
            kiln_field field = i < part->path_count ? part->path[i] : part->field;
            SQL_KILN(sql, kiln_field_name(sql->txn, field, name, sizeof(name)));
            sqlite3_str_appendf(text, "%s%w", i > 0 ? "." : "", name);
        }
        if ((part->flags & KILN_TRANSFORM_MASK) != 0)
            sqlite3_str_appendf(text, "\" COLLATE \"%w",
                                kiln_transform_name(part->flags & KILN_TRANSFORM_MASK));
        sqlite3_str_appendall(text, (part->flags & KILN_DESCENDING) != 0 ? "\" DESC" : "\"");
    }
    sqlite3_str_appendall(text, ")");
out:
    return rc;
}

/* An index over all containers has no table and no SQL. */
static kiln_status
index_column(kiln_sql *sql, kiln_index number, sqlite3_context *context, int column)
{
    kiln_index_info index = {.size = sizeof(index)};
    char table[KILN_NAME_MAX + 1];
    kiln_status rc;

    SQL_KILN(sql, kiln_index_describe(sql->txn, number, &index));
    if (column == TYPE || column == NAME)
        sqlite3_result_text(context, column == TYPE ? "index" : index.name, -1, SQLITE_TRANSIENT);
    if (column == TYPE || column == NAME || index.container == 0)
        goto out;
    SQL_KILN(sql, kiln_container_name(sql->txn, index.container, table, sizeof(table)));
    if (column == TABLE_NAME) {
        sqlite3_result_text(context, table, -1, SQLITE_TRANSIENT);
    } else {
        sqlite3_str *text = sqlite3_str_new(NULL);
        rc = index_text(sql, &index, table, text);
        sqlite3_result_text(context, sqlite3_str_finish(text), -1, sqlite3_free);
    }
out:
    return rc;
}

static int
schema_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    const struct cursor *cursor = (struct cursor *)base;
    kiln_sql *sql = cursor->sql;
    kiln_status rc = sql_read(sql);

    if (rc == KILN_OK && cursor->row < sql->table_count)
        rc = table_column(sql->tables[cursor->row], context, column);
    else if (rc == KILN_OK && !schema_eof(base))
        rc = index_column(sql, cursor->indexes[cursor->row - sql->table_count], context, column);
    return sql_report(base->pVtab, rc);
}

static int
schema_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    *rowid_out = (int64_t)((struct cursor *)base)->row + 1;
    return SQLITE_OK;
}

static int
schema_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out)
{
    (void)argc;
    (void)argv;
    *rowid_out = 0;
    return sql_report(vtab, sql_fail(((struct sql_vtab *)vtab)->sql, KILN_INVALID,
                                     "table kiln_schema may not be modified"));
}

const sqlite3_module sql_schema_module = {
    SQL_TRANSACTION_METHODS,      .xConnect = schema_connect, .xBestIndex = schema_best_index,
    .xDisconnect = sql_vtab_free, .xOpen = schema_open,       .xClose = schema_close,
    .xFilter = schema_filter,     .xNext = schema_next,       .xEof = schema_eof,
    .xColumn = schema_column,     .xRowid = schema_rowid,     .xUpdate = schema_update,
};
