/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_rows.c -- rows in memory. */
#include "sql/catalog/sql_rows.h"

kiln_status
sql_rows_add(kiln_sql *sql, struct sql_rows *rows, const kiln_datum *values, uint32_t count)
{
    kiln_status rc =
        sql_grow(sql, (void *)&rows->values, sizeof(*values), rows->count + count, &rows->capacity);

    for (uint32_t i = 0; i < count && rc == KILN_OK; i++) {
        kiln_datum value = values[i];
        if (!sql_arena_keep(&rows->arena, &value))
            return sql_no_memory(sql);
        rows->values[rows->count++] = value;
        rows->bytes += sizeof(value) + value.size;
    }
    return rc;
}

kiln_status
sql_rows_collect(kiln_sql *sql, struct sql_rows *rows, sqlite3_stmt *statement)
{
    kiln_status rc = KILN_OK;
    int code;

    while ((code = sql_step(sql, statement)) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(statement); i++) {
            kiln_datum value;
            SQL_TRY(sql_datum_of_value(sqlite3_column_value(statement, i), &value)
                        ? sql_rows_add(sql, rows, &value, 1)
                        : sql_no_memory(sql));
        }
    }
    rc = sql_sqlite(sql, sqlite3_db_handle(statement), code);
out:
    sqlite3_reset(statement);
    return rc;
}

void
sql_rows_clear(struct sql_rows *rows)
{
    if (rows->count > 0)
        sql_arena_reset(&rows->arena);
    rows->bytes = rows->count = 0;
}

void
sql_rows_free(struct sql_rows *rows)
{
    sql_arena_free(&rows->arena);
    sqlite3_free(rows->values);
    *rows = (struct sql_rows){0};
}
