/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_shown_times.c -- see sql/read/sql_shown_times.h. */
#include "sql/read/sql_shown_times.h"

kiln_status
sql_shown_range_bind(const struct sql_table *table, const struct sql_condition *condition,
                     sqlite3_value *value, uint8_t *op_out, kiln_datum *datum_out)
{
    const int relation = condition->relation;
    const bool is_upper =
        relation == SQLITE_INDEX_CONSTRAINT_LT || relation == SQLITE_INDEX_CONSTRAINT_LE;
    kiln_datum bound;

    *datum_out = (kiln_datum){0};
    if (!sql_datum_of_value(value, &bound))
        return sql_no_memory(table->sql);
    *op_out = bound.type == KILN_DATUM_NULL ? SQL_NEVER : SQL_ALWAYS;
    /* Only a text that sorts after the '-' of the early instants is known to be above them. */
    if (bound.type != KILN_TEXT || *(const uint8_t *)bound.data <= '-')
        return KILN_OK;
    const int64_t by_text = sql_time_after(bound.data, bound.size);
    int64_t time;

    if (!sql_time_parse(bound.data, bound.size, &time) || (by_text > time) == is_upper)
        time = by_text;
    *op_out = is_upper ? KILN_OP_LE : KILN_OP_GE;
    if (is_upper && !table->columns[condition->column].lacks_far_times)
        *op_out |= SQL_OR_LATE;
    *datum_out = (kiln_datum){.type = KILN_DATETIME, .integer = time};
    return KILN_OK;
}

static bool
lacks_far_times(const struct sql_table *table, int column)
{
    const kiln_datum first = {.type = KILN_DATETIME, .integer = SQL_TIME_FIRST};
    const kiln_datum end = {.type = KILN_DATETIME, .integer = SQL_TIME_END};

    return sql_range_is_empty(table, column, KILN_OP_LT, first) &&
           sql_range_is_empty(table, column, KILN_OP_GE, end);
}

bool
sql_far_times_exclude(struct sql_table *table, int column)
{
    struct sql_column *own = &table->columns[column];
    kiln_sql *sql = table->sql;

    SQL_ASSERT(!sql->owns_sqlite && own->type == KILN_DATETIME);
    if (!own->lacks_far_times && own->in_index && sql_read(sql) == KILN_OK &&
        lacks_far_times(table, column)) {
        own->lacks_far_times = true;
        sql->seen |= SQL_SEEN_NEAR_TIMES;
        sql->near_times_id = 0;
    }
    return own->lacks_far_times;
}

bool
sql_far_times_notice(kiln_sql *sql)
{
    bool is_lost = false;

    /* The program's own transaction may have changed under one id. */
    if (!sql_has_seen(sql, SQL_SEEN_NEAR_TIMES) ||
        (!sql_is_external(sql) && sql->near_times_id == kiln_txn_id(sql->txn)))
        return false;
    for (size_t t = 0; t < sql->table_count; t++) {
        struct sql_table *table = sql->tables[t];

        for (uint32_t i = 0; i < table->column_count; i++) {
            if (table->columns[i].lacks_far_times && !lacks_far_times(table, (int)i)) {
                table->columns[i].lacks_far_times = false;
                is_lost = true;
            }
        }
    }
    sql->near_times_id = sql_is_external(sql) ? 0 : kiln_txn_id(sql->txn);
    if (is_lost)
        sql_statements_expire(sql);
    return is_lost;
}
