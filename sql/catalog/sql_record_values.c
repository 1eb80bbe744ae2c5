/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_record_values.c -- the value that a record has for a column. */
#include "sql/catalog/sql_shapes.h"
#include "sql/sql_write_internal.h"

static kiln_status
value_return(kiln_sql *sql, const struct sql_column *column, const kiln_datum *value, bool is_json,
             sqlite3_context *context)
{
    if (context != NULL)
        sql_result(context, value);
    return sql_value_tag(sql, column, value, is_json, context);
}

kiln_status
sql_record_result(const struct sql_table *table, const kiln_record *record, int number,
                  struct sql_arena *arena, sqlite3_context *context, kiln_datum *value_out)
{
    const struct sql_column *column = &table->columns[number];
    kiln_sql *sql = table->sql;
    char *json = NULL;
    kiln_item item;
    kiln_status rc = KILN_OK;

    *value_out = (kiln_datum){0};
    if (column->path_count == 0 || column->path[0] == 0)
        return KILN_OK;
    if (!table->inferred && sql_column_is_plain(column)) {
        if (kiln_record_find(record, column->path[0], 0, &item) != KILN_OK)
            return KILN_OK;
        if (item.type != KILN_GROUP) {
            *value_out = sql_datum_of_item(&item);
            return value_return(sql, column, value_out, false, context);
        }
    }
    rc = sql_value_of_column(sql, column, record, value_out, &json);
    sql_shape_note(sql, column, value_out, json != NULL);
    if (json != NULL && !sql_arena_keep(arena, value_out))
        rc = sql_no_memory(sql);
    if (rc == KILN_OK)
        rc = value_return(sql, column, value_out, json != NULL, context);
    sqlite3_free(json);
    return rc;
}

kiln_status
sql_record_value(const struct sql_table *table, const kiln_record *record, int number,
                 struct sql_arena *arena, kiln_datum *value_out)
{
    return sql_record_result(table, record, number, arena, NULL, value_out);
}
