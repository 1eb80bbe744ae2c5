/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_unconverted.c -- see sql/read/sql_unconverted.h. */
#include "sql/read/sql_unconverted.h"

#include "sql/resolve/sql_widened.h"
#include "sql/sql_assert.h"

enum { ALL_COLUMNS = -1, ANY_ORDER = SQL_ALWAYS };
enum { CONVERTING = 1 << KILN_INT | 1 << KILN_TEXT };

struct sql_value_check {
    int column;
    uint32_t classes; /* KILN_INT: it concerns numbers.  KILN_TEXT: it concerns texts */
    uint8_t op;       /* with the column on the left */
    bool is_constant;
    kiln_datum operand, converted; /* of a constant; it is converted for the column's class */
};

struct finder {
    const struct sql_table *table;
    const struct sql_plan *plan; /* NULL: constants are not evaluated */
    uint32_t excused;            /* the plan's conditions that have stood for a comparison */
    struct sql_checks *checks;
};

/* ---- finding the checks ---------------------------------------------------------------------- */

static kiln_status
check_add(struct finder *finder, struct sql_value_check check)
{
    struct sql_checks *checks = finder->checks;
    const kiln_status rc = sql_grow(finder->table->sql, (void *)&checks->items, sizeof(check),
                                    checks->count, &checks->capacity);

    if (rc == KILN_OK)
        checks->items[checks->count++] = check;
    return rc;
}

static uint8_t
op_of(const struct sql_widened_pair *pair)
{
    const struct sql_node *node = pair->comparison;
    int relation = node->op;

    if (node->kind != TREE_BETWEEN && (node->kind != TREE_COMPARE || !sql_node_orders(node)))
        return KILN_OP_EQ;
    if (sql_node_bare(node->first)->kind == TREE_ROW || pair->own_value == NULL)
        return ANY_ORDER;
    if (node->kind == TREE_BETWEEN) {
        const bool is_upper = pair->own_value == node->last || pair->other_value == node->last;

        relation = is_upper ? SQLITE_INDEX_CONSTRAINT_LE : SQLITE_INDEX_CONSTRAINT_GE;
    }
    /* `<` and `>=` change their answers for the same values, as `>` and `<=` do. */
    const bool is_below =
        relation == SQLITE_INDEX_CONSTRAINT_LT || relation == SQLITE_INDEX_CONSTRAINT_GE;

    return is_below == (pair->own_value == node->first) ? KILN_OP_LT : KILN_OP_GT;
}

static bool
is_constant(const struct sql_widened_pair *pair)
{
    const uint64_t varying = TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_CALL) | TREE_BIT(TREE_SOURCE) |
                             TREE_BIT(TREE_PARAMETER) | TREE_BIT(TREE_NOW);

    if (pair->other_value == NULL || pair->own->collated || pair->other->collated)
        return false;
    return (pair->other_value->kinds & varying) == 0;
}

/* Sets the operands of a check.  It stays without them if SQLite cannot compute the value. */
static kiln_status
constant_evaluate(struct finder *finder, const struct sql_node *value,
                  struct sql_value_check *check)
{
    kiln_sql *sql = finder->table->sql;
    char *query = sqlite3_mprintf("SELECT x, CAST(x AS TEXT) FROM (SELECT %.*s\nAS x)",
                                  SQL_SPAN(value->span));
    sqlite3_stmt *row = NULL;
    bool has_memory = query != NULL;

    if (has_memory && sqlite3_prepare_v2(sql->sqlite, query, -1, &row, NULL) == SQLITE_OK)
        check->is_constant = sqlite3_step(row) == SQLITE_ROW;
    if (check->is_constant) {
        sqlite3_value *given = sqlite3_column_value(row, 0);
        const bool is_text = sqlite3_value_type(given) == SQLITE_TEXT;

        has_memory = sql_datum_of_value(given, &check->operand) &&
                     sql_arena_keep(&finder->checks->arena, &check->operand);
        if (is_text)
            has_memory &= sql_number_of_value(given, &check->converted);
        else
            has_memory &= sql_datum_of_value(sqlite3_column_value(row, 1), &check->converted);
        has_memory = has_memory && sql_arena_keep(&finder->checks->arena, &check->converted);
        if (is_text)
            check->classes &= 1 << KILN_INT;
        else
            check->classes &= sqlite3_value_type(given) <= SQLITE_FLOAT ? 1 << KILN_TEXT : 0;
    }
    sqlite3_finalize(row);
    sqlite3_free(query);
    return has_memory ? KILN_OK : sql_no_memory(sql);
}

/* Does the plan answer this comparison, so that SQLite does not evaluate it? */
static bool
is_answered(struct finder *finder, const struct sql_widened_pair *pair,
            const struct sql_value_check *check)
{
    const struct sql_plan *plan = finder->plan;
    const struct sql_node *node = pair->comparison;

    if (node->kind != TREE_COMPARE || node->op != SQLITE_INDEX_CONSTRAINT_EQ)
        return false;
    if (!pair->own->direct || !check->is_constant || sql_node_clause(node) == NULL)
        return false;
    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];

        if (condition->hint == 0 || !condition->exact || condition->column != check->column)
            continue;
        if ((finder->excused >> i & 1) == 0 &&
            sql_value_order(plan->values[i].list, &check->operand) == 0) {
            finder->excused |= 1U << i;
            return true;
        }
    }
    return false;
}

static kiln_status
pair_check(void *context, const struct sql_widened_pair *pair)
{
    struct finder *finder = context;
    const struct sql_origin *own = pair->own;
    struct sql_value_check check = {
        ALL_COLUMNS, pair->classes & CONVERTING, op_of(pair), false, {0}, {0}};
    kiln_status rc = KILN_OK;

    if (!own->widened.has_several && own->widened.table->container != finder->table->container)
        return rc;
    if (!own->widened.has_several)
        check.column = sql_column_find(finder->table, own->widened.column->name);
    /* Two widened columns differ only for a text that looks like a number.  Each checks its own. */
    if (pair->other->widened.column != NULL && pair->other->has_affinity) {
        check.classes = 1 << KILN_TEXT;
        check.op = KILN_OP_EQ;
    }
    if (finder->plan != NULL && check.classes != 0 && is_constant(pair))
        SQL_TRY(constant_evaluate(finder, pair->other_value, &check));
    if (check.classes != 0 && !is_answered(finder, pair, &check))
        rc = check_add(finder, check);
out:
    return rc;
}

/* A text that kiln cannot trace may have any comparison.  A stored view has been corrected. */
static kiln_status
texts_check(struct finder *finder, const struct sql_running *running)
{
    kiln_sql *sql = running->sql;
    bool is_known = !running->is_partial;

    for (uint32_t i = 0; i < running->count && is_known; i++) {
        struct sql_tracer tracer = {0};

        if (strstr(running->texts[i], SQL_WIDENED_MARK) != NULL)
            continue;
        is_known = sql_tracer_begin(sql, running->texts[i], &tracer) == KILN_OK &&
                   tracer.sources.tree->is_whole &&
                   sql_widened_pairs_each(&tracer, pair_check, finder) == KILN_OK;
        sql_tracer_end(&tracer);
    }
    if (is_known)
        return KILN_OK;
    sql->status = KILN_OK;
    return check_add(finder, (struct sql_value_check){ALL_COLUMNS, CONVERTING, .op = ANY_ORDER});
}

bool
sql_checks_may_exist(const struct sql_running *running, const struct sql_table *table)
{
    struct sql_checks checks = {0};
    struct finder finder = {.table = table, .checks = &checks};
    const bool may = texts_check(&finder, running) != KILN_OK || checks.count > 0;

    sql_checks_free(&checks);
    return may;
}

kiln_status
sql_checks_find(const struct sql_plan *plan, struct sql_checks *checks_out)
{
    struct finder finder = {.table = plan->table, .plan = plan, .checks = checks_out};
    struct sql_running running;

    SQL_ASSERT(checks_out->count == 0 && !plan->table->sql->owns_sqlite);
    sql_running_read(plan->table->sql, true, &running);
    const kiln_status rc = texts_check(&finder, &running);

    sql_running_free(&running);
    return rc;
}

void
sql_checks_free(struct sql_checks *checks)
{
    sqlite3_free(checks->items);
    sql_arena_free(&checks->arena);
    *checks = (struct sql_checks){0};
}

/* ---- applying them --------------------------------------------------------------------------- */

static int
sign_of(const kiln_datum *a, const kiln_datum *b)
{
    const int order = sql_value_order(a, b);

    return (order > 0) - (order < 0);
}

static bool
may_change(const struct sql_value_check *check, const kiln_datum *value)
{
    const bool is_text = value->type == KILN_TEXT;

    if ((check->classes & 1U << (is_text ? KILN_TEXT : KILN_INT)) == 0)
        return false;
    if (check->is_constant && check->op == ANY_ORDER)
        return sign_of(value, &check->operand) != sign_of(value, &check->converted);
    if (check->is_constant)
        return sql_condition_holds(check->op, value, &check->operand) !=
               sql_condition_holds(check->op, value, &check->converted);
    if (!is_text)
        return true;
    if (check->op == KILN_OP_EQ)
        return sql_text_is_number(value, &(double){0});
    return value->size == 0 || *(const uint8_t *)value->data <= '9'; /* as the text of a number */
}

kiln_status
sql_checks_apply(const struct sql_checks *checks, const struct sql_table *table, int column,
                 const kiln_datum *value)
{
    char time[SQL_TIME_BYTES];
    kiln_datum shown = *value;

    if (!sql_column_is_widened(&table->columns[column]))
        return KILN_OK;
    switch (value->type) {
    case KILN_DATETIME:
        shown =
            (kiln_datum){KILN_TEXT, (uint32_t)sql_time_format(value->integer, time), .data = time};
        break;
    case KILN_BOOL: shown.type = KILN_INT; break;
    case KILN_INT:
    case KILN_DOUBLE:
    case KILN_TEXT: break;
    default: return KILN_OK;
    }
    for (const struct sql_value_check *at = checks->items; at != SQL_ITEMS_END(checks); at++) {
        if ((at->column != column && at->column != ALL_COLUMNS) || !may_change(at, &shown))
            continue;
        return sql_fail(table->sql, KILN_UNSUPPORTED,
                        "the extension cannot compare a %s of column %s.%s with a %s, because the "
                        "column has had values of several types; CAST the column, or use a stored "
                        "view or libkiln-sql",
                        shown.type == KILN_TEXT ? "text" : "number", table->name,
                        table->columns[column].name, shown.type == KILN_TEXT ? "number" : "text");
    }
    return KILN_OK;
}
