/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_plan.c -- keeps the choices of xBestIndex as plans, and compiles their queries. */
#include <stdlib.h>

#include "sql/read/sql_foreign.h"
#include "sql/read/sql_offer.h"

enum { IDLE_PLANS_MAX = 32, OUTGROWN_FACTOR = 8 };

/* ---- compiling ------------------------------------------------------------------------------- */

static int
query_progress(void *sql, const kiln_query_stat *stat)
{
    uint64_t done = stat->entries_read + stat->records_read;

    return sql_poll(sql, done, done > stat->reads_expected ? done : stat->reads_expected) !=
           KILN_OK;
}

kiln_query_options
sql_query_options(kiln_sql *sql, kiln_container container)
{
    return (kiln_query_options){.size = sizeof(kiln_query_options),
                                .container = container,
                                .memory_bytes = sql->options.memory_bytes_max,
                                .progress = query_progress,
                                .progress_context = sql};
}

kiln_status
sql_query_status(kiln_sql *sql, kiln_status status)
{
    return status == KILN_CANCELED ? sql->status : sql_kiln(sql, status);
}

uint64_t
sql_rows_expected(const struct sql_choice *choice, uint64_t wanted)
{
    if (wanted != 0)
        return wanted;
    if (choice->order_count == 0 || (choice->flags & SQL_PLAN_GROUP_BY) != 0)
        return 0;
    return choice->limit != 0 ? choice->limit : SQL_ORDERED_ROWS;
}

/* That includes the conditions which this run omits, because a hash join compares their columns. */
static void
columns_show(const struct sql_plan *plan, kiln_query *query)
{
    const struct sql_choice *choice = &plan->choice;

    for (uint32_t i = 0; i < choice->condition_count; i++)
        if (choice->conditions[i].relation != SQLITE_INDEX_CONSTRAINT_MATCH)
            sql_foreign_show(plan->table, choice->conditions[i].column, query);
    for (uint32_t i = 0; i < choice->order_count; i++)
        sql_foreign_show(plan->table, choice->order[i], query);
}

static kiln_status
query_compile(const struct sql_plan *plan, enum sql_purpose purpose, kiln_query **query_out)
{
    const struct sql_table *table = plan->table;
    const struct sql_choice *choice = &plan->choice;
    kiln_query_options options = sql_query_options(table->sql, table->container);
    kiln_term terms[5 * SQL_CONDITIONS_MAX + 1];
    kiln_column order[SQL_ORDER_MAX + KILN_INDEX_PARTS_MAX], count = {.select = KILN_SELECT_COUNT};
    uint32_t operands = 0;

    for (uint32_t i = 0; i < choice->condition_count; i++) {
        kiln_path path = sql_path_of(table, choice->conditions[i].column);
        path.collation = choice->conditions[i].collation;
        uint32_t added = sql_condition_terms(plan->ops[i], path, i, terms + options.where_count);
        options.where_count += added;
        operands += added > 0;
    }
    if (operands > 1)
        terms[options.where_count++] = (kiln_term){.op = KILN_OP_AND, .operands = operands};
    for (uint32_t i = 0; i < choice->order_count; i++) {
        order[i] = (kiln_column){.flags = (choice->descending >> i & 1) != 0 ? KILN_DESCENDING : 0,
                                 .path = sql_path_of(table, choice->order[i])};
        order[i].flags |= (choice->null_high >> i & 1) != 0 ? KILN_ORDER_NULL_HIGH : 0;
        if (choice->order[i] != SQL_ROWID)
            order[i].path.collation = table->columns[choice->order[i]].transform;
    }
    options.flags = SQL_QUERY_FLAGS;
    if ((choice->flags & SQL_PLAN_NOT_INDEXED) != 0)
        options.flags |= KILN_QUERY_NO_INDEX;
    options.index = choice->index;
    options.where = terms;
    options.columns = purpose == SQL_FOR_COUNT ? &count : plan->columns;
    options.column_count = purpose == SQL_FOR_COUNT ? 1 : plan->width;
    options.order = order;
    if (purpose == SQL_FOR_ORDERED ||
        (purpose == SQL_FOR_ROWS && (choice->flags & SQL_PLAN_GROUPS) == 0))
        options.order_count = choice->order_count;
    if (choice->used == UINT64_MAX && choice->order_count == 0 && purpose == SQL_FOR_ROWS)
        options.order_count = sql_update_order(table, order);
    if ((choice->flags & SQL_PLAN_SORTS) != 0 && purpose == SQL_FOR_ROWS)
        options.flags |= KILN_QUERY_PAGED; /* the next portion begins at the position */
    const kiln_status rc = kiln_query_new(table->sql->txn, &options, query_out);

    if (rc == KILN_OK)
        columns_show(plan, *query_out);
    return sql_kiln(table->sql, rc);
}

kiln_status
sql_plan_query(struct sql_plan *plan, enum sql_purpose purpose, kiln_query **query_out)
{
    struct sql_compiled *compiled =
        &plan->compiled[plan->ties > 0 ? SQL_FOR_TIES + plan->ties - 1 : purpose];
    kiln_status rc = KILN_OK;

    if (compiled->query == NULL || memcmp(compiled->ops, plan->ops, sizeof(plan->ops)) != 0) {
        kiln_query_free(compiled->query);
        compiled->query = NULL;
        memcpy(compiled->ops, plan->ops, sizeof(plan->ops));
        rc = query_compile(plan, purpose, &compiled->query);
    }
    *query_out = compiled->query;
    return rc;
}

/* ---- plans ----------------------------------------------------------------------------------- */

void
sql_plan_clear(struct sql_plan *plan)
{
    sql_join_forget(plan);
    for (int purpose = 0; purpose < SQL_PURPOSES; purpose++)
        kiln_query_free(plan->compiled[purpose].query);
    sql_arena_free(&plan->lists);
    sql_arena_free(&plan->firsts);
    sqlite3_free(plan->code);
    sqlite3_free(plan->slots);
    sqlite3_free(plan->columns);
}

static void
plans_free(struct sql_plan *plan)
{
    while (plan != NULL) {
        struct sql_plan *next = plan->next;
        sql_plan_clear(plan);
        sqlite3_free(plan);
        plan = next;
    }
}

void
sql_plans_free(struct sql_table *table)
{
    plans_free(table->plans);
    table->plans = NULL;
}

static void
column_select(struct sql_plan *plan, int column)
{
    const bool is_outlined = column != SQL_ROWID && column < SQL_LAST_USED_BIT &&
                             (plan->choice.outlined >> column & 1) != 0;

    if (column != SQL_ROWID)
        plan->slots[column] = (int)plan->width;
    plan->columns[plan->width++] = (kiln_column){.flags = is_outlined ? KILN_SELECT_OUTLINE : 0,
                                                 .path = sql_path_of(plan->table, column)};
}

/* SQLite counts the column of a MATCH as used, although it may never read it.  If no other column
 * is used, the rows can come from the index alone, and that one is read on demand. */
static bool
uses_only_searched(const struct sql_choice *choice)
{
    uint64_t searched = 0;

    for (uint32_t i = 0; i < choice->condition_count; i++) {
        const struct sql_condition *condition = &choice->conditions[i];
        if (condition->relation == SQLITE_INDEX_CONSTRAINT_MATCH && condition->exact &&
            condition->column < SQL_LAST_USED_BIT)
            searched |= UINT64_C(1) << condition->column;
    }
    return (choice->used & ~searched) == 0;
}

/* A hash join needs the columns of its conditions, which a hint may have put there. */
static bool
is_used(const struct sql_choice *choice, int column)
{
    if (column < SQL_LAST_USED_BIT)
        return (choice->used >> column & 1) != 0;
    if (choice->used >> SQL_LAST_USED_BIT == 0)
        return false;
    for (uint32_t i = 0; i < choice->condition_count; i++)
        if (choice->conditions[i].column == column)
            return true;
    return (choice->unnamed >> column % 64 & 1) == 0;
}

/* The keys of a grouping come first.  A JSON column is read from its record on demand. */
kiln_status
sql_plan_columns_select(struct sql_plan *plan)
{
    const struct sql_table *table = plan->table;
    const struct sql_choice *choice = &plan->choice;

    plan->slots = sql_alloc(table->column_count * sizeof(*plan->slots));
    plan->columns = sql_alloc((table->column_count + SQL_ORDER_MAX) * sizeof(*plan->columns));
    if (plan->slots == NULL || plan->columns == NULL)
        return sql_no_memory(table->sql);
    memset(plan->slots, 0xff, table->column_count * sizeof(*plan->slots));
    sql_bounds_bind(plan->values);
    for (uint32_t i = 0; i < choice->order_count && (choice->flags & SQL_PLAN_GROUPS) != 0; i++) {
        column_select(plan, choice->order[i]);
        if (sql_type_of(table, choice->order[i]) == SQL_UNTYPED) /* a group may have 1 and 1.0 */
            plan->slots[choice->order[i]] = -1;
    }
    if (uses_only_searched(choice))
        return KILN_OK;
    for (uint32_t i = 0; i < table->column_count; i++)
        if (is_used(choice, (int)i) && plan->slots[i] < 0 &&
            !sql_column_is_json(&table->columns[i]))
            column_select(plan, (int)i);
    return KILN_OK;
}

static uint32_t
kind_of(const struct sql_condition *condition)
{
    return (condition->exact ? 1u : 0) | (condition->folded ? 2u : 0) |
           (condition->literal ? 4u : 0) | (condition->guarded ? 8u : 0) |
           (condition->casts ? 16u : 0) | (condition->misses_arrays ? 32u : 0) |
           (condition->passes_blobs ? 64u : 0) | condition->collation;
}

static int
relation_of(const struct sql_condition *condition)
{
    return condition->hint != 0 ? condition->hint : condition->relation;
}

void
sql_choice_write(const struct sql_choice *choice, sqlite3_str *text)
{
    sqlite3_str_appendf(text, "[%llx %x %x %x %x", (unsigned long long)choice->used, choice->flags,
                        choice->condition_count, choice->order_count, choice->descending);
    sqlite3_str_appendf(text, " %x %x %x", choice->null_high, choice->limit, choice->seek_count);
    for (uint32_t i = 0; i < choice->condition_count; i++)
        sqlite3_str_appendf(text, " %x.%x.%x", choice->conditions[i].column + 1,
                            relation_of(&choice->conditions[i]), kind_of(&choice->conditions[i]));
    for (uint32_t i = 0; i < choice->order_count; i++)
        sqlite3_str_appendf(text, " %x", choice->order[i] + 1);
    if (choice->outlined != 0 || choice->index != 0 || choice->unnamed != 0)
        sqlite3_str_appendf(text, " %llx %x", (unsigned long long)choice->outlined, choice->index);
    if (choice->unnamed != 0)
        sqlite3_str_appendf(text, " %llx", (unsigned long long)choice->unnamed);
    sqlite3_str_appendall(text, "]");
}

static uint64_t
number_read(char **at)
{
    return strtoull(*at + 1, at, 16);
}

static kiln_status
choice_read(kiln_sql *sql, char *at, struct sql_choice *choice)
{
    choice->used = number_read(&at);
    choice->flags = (uint32_t)number_read(&at);
    choice->condition_count = (uint32_t)number_read(&at);
    choice->order_count = (uint32_t)number_read(&at);
    choice->descending = (uint32_t)number_read(&at);
    choice->null_high = (uint32_t)number_read(&at);
    choice->limit = (uint32_t)number_read(&at);
    choice->seek_count = (uint32_t)number_read(&at);
    SQL_REQUIRE(sql, choice->condition_count <= SQL_CONDITIONS_MAX &&
                         choice->order_count <= SQL_ORDER_MAX);
    for (uint32_t i = 0; i < choice->condition_count; i++) {
        choice->conditions[i].column = (int)number_read(&at) - 1;
        choice->conditions[i].relation = (int)number_read(&at);
        choice->conditions[i].hint = 0;
        if (sql_is_forms_hint(choice->conditions[i].relation)) {
            choice->conditions[i].hint = (uint8_t)choice->conditions[i].relation;
            choice->conditions[i].relation = SQLITE_INDEX_CONSTRAINT_EQ;
        }
        uint64_t kind = number_read(&at);
        choice->conditions[i].exact = (kind & 1) != 0;
        choice->conditions[i].collation = (uint32_t)kind & KILN_TRANSFORM_MASK;
        choice->conditions[i].folded = (kind & 2) != 0;
        choice->conditions[i].literal = (kind & 4) != 0;
        choice->conditions[i].guarded = (kind & 8) != 0;
        choice->conditions[i].casts = (kind & 16) != 0;
        choice->conditions[i].misses_arrays = (kind & 32) != 0;
        choice->conditions[i].passes_blobs = (kind & 64) != 0;
    }
    for (uint32_t i = 0; i < choice->order_count; i++)
        choice->order[i] = (int)number_read(&at) - 1;
    choice->outlined = *at == ' ' ? number_read(&at) : 0;
    choice->index = *at == ' ' ? (kiln_index)number_read(&at) : 0;
    choice->unnamed = *at == ' ' ? number_read(&at) : 0;
    return KILN_OK;
}

kiln_status
sql_plan_take(struct sql_table *table, const char *code, struct sql_plan **plan_out)
{
    struct sql_plan **link = &table->plans, *plan;
    uint32_t passed = 0;
    kiln_status rc;

    for (; *link != NULL && strcmp((*link)->code, code) != 0; link = &(*link)->next)
        passed++;
    *plan_out = *link;
    if (*link != NULL) {
        *link = (*link)->next;
        return KILN_OK;
    }
    /* The oldest plan goes, unless a running join still needs its hash table. */
    for (link = &table->plans; passed >= IDLE_PLANS_MAX && *link != NULL; link = &(*link)->next) {
        if ((*link)->next == NULL && !(*link)->hashed) {
            plans_free(*link);
            *link = NULL;
            break;
        }
    }
    plan = sql_alloc(sizeof(*plan));
    if (plan == NULL)
        return sql_no_memory(table->sql);
    plan->table = table;
    SQL_TRY(sql_copy(table->sql, code, &plan->code));
    SQL_TRY(choice_read(table->sql, plan->code, &plan->choice));
    for (uint32_t i = 0; i < plan->choice.condition_count; i++) /* invariant 3 */
        SQL_TRY(
            SQL_CHECK(table->sql, plan->choice.conditions[i].column < (int)table->column_count));
    SQL_TRY(sql_plan_columns_select(plan));
    *plan_out = plan;
    plan = NULL;
out:
    plans_free(plan);
    return rc;
}

void
sql_plan_return(struct sql_plan *plan, bool stop)
{
    for (int purpose = 0; purpose < SQL_PURPOSES && stop; purpose++)
        if (plan->compiled[purpose].query != NULL)
            kiln_query_stop(plan->compiled[purpose].query);
    sql_arena_reset(&plan->lists);
    if (!plan->hashed && plan->buckets.key_count > 0)
        sql_buckets_free(&plan->buckets);
    plan->next = plan->table->plans;
    plan->table->plans = plan;
}

kiln_status
sql_growth_check(struct sql_table *table)
{
    uint64_t rows = 0;
    const kiln_status rc = kiln_container_count(table->sql->txn, table->container, &rows);

    table->needs_scan |= table->is_partial; /* long runs are faster if the arrays are known */
    if (rc == KILN_OK && table->planned_rows != 0 &&
        rows / OUTGROWN_FACTOR >= table->planned_rows) {
        table->sql->has_outgrown_plans = true;
        table->planned_rows = 0;
    }
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(table->sql, rc);
}
