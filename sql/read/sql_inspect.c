/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_inspect.c -- see sql/read/sql_inspect.h. */
#include "sql/read/sql_inspect.h"

#include "sql/read/sql_offer.h"
#include "sql/read/sql_unconverted.h"
#include "sql/resolve/sql_functions.h"
#include "sql/resolve/sql_running.h"

static_assert(SQL_CONDITIONS_MAX <= 16, "an inspection has 16 bits for the conditions");

/* ---- operands that are not deterministic ----------------------------------------------------- */

enum sql_probe
sql_column_probe(const kiln_sql *sql, const struct sql_table *table, int column)
{
    if (sql->owns_sqlite || (sql->probed.table == table && sql->probed.column == column))
        return sql->probe;
    return SQL_PROBE_NONE;
}

/* A probe that fails, as for an authorizer, proves nothing. */
bool
sql_column_may_draw(kiln_sql *sql, const struct sql_table *table, int column)
{
    bool draws = false;

    sql->probed.table = table;
    sql->probed.column = column;
    for (sqlite3_stmt *at = NULL; !draws && (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL;)
        if (sqlite3_stmt_busy(at) && sql_varying_probe(sql, at, &draws) != SQLITE_OK)
            draws = true;
    sql->status = KILN_OK;
    sql->reported = false;
    return draws;
}

/* SQLite evaluates its operand for the search, and again for each row. */
static bool
is_evaluated_again(const struct sql_condition *condition)
{
    return !condition->exact && !condition->literal && sql_relation_has_value(condition->relation);
}

/* ---- row values before IN -------------------------------------------------------------------- */

/* SQLite offers each part as an equality.  It checks that with the column's affinity and collation
 * alone, which matters only for texts. */
static bool
may_be_row_part(const struct sql_table *table, const struct sql_condition *condition)
{
    const kiln_type type = sql_type_of(table, condition->column);

    return condition->relation == SQLITE_INDEX_CONSTRAINT_EQ && !condition->literal &&
           (sql_type_has_texts(type) || type == KILN_DATETIME);
}

static bool
may_be_in_row(const struct sql_running *running, const char *column, uint32_t hazard)
{
    for (uint32_t i = 0; i < running->count; i++)
        if (sql_text_has_in_row(running->sql, running->texts[i], running->has_view ? NULL : column,
                                hazard))
            return true;
    return false;
}

kiln_status
sql_row_number_refuse(const struct sql_table *table, int column)
{
    return sql_fail(table->sql, KILN_UNSUPPORTED,
                    "cannot compare column %s with a number in a row value before IN; use EXISTS",
                    table->columns[column].name);
}

static kiln_status
row_part_inspect(const struct sql_running *running, const struct sql_plan *plan, uint32_t number,
                 struct sql_inspection *inspection)
{
    const int column = plan->choice.conditions[number].column;
    const char *name = plan->table->columns[column].name;

    if (may_be_in_row(running, name, SQL_HAZARD_COLLATED_ROW_IN))
        return sql_fail(
            running->sql, KILN_UNSUPPORTED,
            "cannot compare column %s in a row value before an IN with COLLATE; use EXISTS", name);
    if (sql_type_of(plan->table, column) != SQL_NUMERIC &&
        may_be_in_row(running, name, SQL_HAZARD_ROW_IN))
        inspection->in_row |= (uint16_t)(1u << number);
    return KILN_OK;
}

/* ---- widened columns ------------------------------------------------------------------------- */

bool
sql_plan_reads_widened(const struct sql_plan *plan)
{
    const struct sql_table *table = plan->table;

    for (uint32_t i = 0; i < table->column_count; i++)
        if (sql_column_is_widened(&table->columns[i]) &&
            (plan->choice.used >> (i < SQL_LAST_USED_BIT ? i : SQL_LAST_USED_BIT) & 1) != 0)
            return true;
    return false;
}

/* ---- the inspection -------------------------------------------------------------------------- */

static kiln_status
conditions_inspect(const struct sql_running *running, const struct sql_plan *plan,
                   struct sql_inspection *inspection)
{
    const struct sql_table *table = plan->table;
    const struct sql_choice *choice = &plan->choice;
    kiln_sql *sql = table->sql;
    uint32_t sought = (choice->flags & SQL_PLAN_DOUBTS) != 0 ? SQL_HAZARDS : 0;
    kiln_status rc = KILN_OK;

    if ((choice->flags & (SQL_PLAN_MAY_DRAW | SQL_PLAN_DRAWS)) != 0)
        sought |= SQL_HAZARD_RANDOM | (sql->owns_sqlite ? 0 : SQL_HAZARD_ROW_IN);
    const uint32_t found = sql_running_hazards(running, sought);
    const bool has_draws = (found & SQL_HAZARD_RANDOM) != 0;

    if (!sql->owns_sqlite)
        SQL_TRY(sql_running_schemas_check(running));
    if (!sql->owns_sqlite && sql_plan_reads_widened(plan))
        inspection->has_checks = sql_checks_may_exist(running, table);
    /* A session's own plans have left no such condition to SQLite. */
    if (has_draws && sql->owns_sqlite)
        SQL_TRY(sql_running_draws_check(sql, (choice->flags & SQL_PLAN_DRAWS) != 0));
    for (uint32_t i = 0; i < choice->condition_count - choice->seek_count; i++) {
        const struct sql_condition *condition = &choice->conditions[i];
        const kiln_type type = sql_type_of(table, condition->column);
        bool ignores = (sql_condition_hazards(type, condition) & found) != 0;

        if (ignores && condition->exact)
            SQL_TRY(sql_fail(sql, KILN_UNSUPPORTED,
                             "the extension cannot search with MATCH while the ON of an outer join "
                             "has <>, IS NOT, LIKE or MATCH on its outer table; use libkiln-sql"));
        if (!ignores && has_draws && !sql->owns_sqlite && is_evaluated_again(condition))
            ignores = sql_column_may_draw(sql, table, condition->column);
        if ((found & SQL_HAZARD_ROW_IN) != 0 && may_be_row_part(table, condition))
            SQL_TRY(row_part_inspect(running, plan, i, inspection));
        inspection->ignored |= (uint16_t)((uint32_t)ignores << i);
    }
    inspection->is_done = true;
out:
    return rc;
}

void
sql_inspection_reserve(sqlite3_str *text)
{
    sqlite3_str_appendchar(text, 1 + sizeof(struct sql_inspection), '\0');
}

kiln_status
sql_inspect(const struct sql_plan *plan, const char *code, struct sql_inspection *inspection_out)
{
    char *kept = strchr(code, '\0') + 1;
    struct sql_running running;

    memcpy(inspection_out, kept, sizeof(*inspection_out));
    if (inspection_out->is_done)
        return KILN_OK;
    sql_running_read(plan->table->sql, false, &running);
    const kiln_status rc = conditions_inspect(&running, plan, inspection_out);

    sql_running_free(&running);
    if (rc == KILN_OK)
        memcpy(kept, inspection_out, sizeof(*inspection_out));
    return rc;
}
