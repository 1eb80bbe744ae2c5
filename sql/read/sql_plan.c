/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_plan.c -- decides what is pushed down to kiln_query, and compiles it.
 *
 * xBestIndex makes a choice, asks kiln's planner for its cost, and passes it to xFilter as text.
 * kiln chooses the index only when the values are bound.
 */
#include <stdlib.h>

#include "sql/parse/sql_index_use.h"
#include "sql/parse/sql_outlines.h"
#include "sql/parse/sql_unseen.h"
#include "sql/parse/sql_varying.h"
#include "sql/read/sql_null_tests.h"
#include "sql/read/sql_seek.h"

enum { IDLE_PLANS_MAX = 32, LAST_USED_BIT = 63, FOLDED_ROWS = 10, PATTERNS_MAX = 4 };
enum { OUTGROWN_FACTOR = 8 };
enum { COST_BY_ID = 8 }; /* in the unit of kiln_plan.cost; no index is searched */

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
    return sql_kiln(table->sql, kiln_query_new(table->sql->txn, &options, query_out));
}

kiln_status
sql_plan_query(struct sql_plan *plan, enum sql_purpose purpose, kiln_query **query_out)
{
    struct sql_compiled *compiled = &plan->compiled[plan->in_ties ? SQL_FOR_TIES : purpose];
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

static void
plan_clear(struct sql_plan *plan)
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
        plan_clear(plan);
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
    const bool is_outlined =
        column != SQL_ROWID && column < LAST_USED_BIT && (plan->choice.outlined >> column & 1) != 0;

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
            condition->column < LAST_USED_BIT)
            searched |= UINT64_C(1) << condition->column;
    }
    return (choice->used & ~searched) == 0;
}

/* The keys of a grouping come first.  A JSON column is read from its record on demand. */
static kiln_status
columns_select(struct sql_plan *plan)
{
    const struct sql_table *table = plan->table;
    const struct sql_choice *choice = &plan->choice;

    plan->slots = sql_alloc(table->column_count * sizeof(*plan->slots));
    plan->columns = sql_alloc((table->column_count + SQL_ORDER_MAX) * sizeof(*plan->columns));
    if (plan->slots == NULL || plan->columns == NULL)
        return sql_no_memory(table->sql);
    memset(plan->slots, 0xff, table->column_count * sizeof(*plan->slots));
    sql_digits_bind(plan->values);
    for (uint32_t i = 0; i < choice->order_count && (choice->flags & SQL_PLAN_GROUPS) != 0; i++) {
        column_select(plan, choice->order[i]);
        if (sql_type_of(table, choice->order[i]) == SQL_UNTYPED) /* a group may have 1 and 1.0 */
            plan->slots[choice->order[i]] = -1;
    }
    if (uses_only_searched(choice))
        return KILN_OK;
    for (uint32_t i = 0; i < table->column_count; i++)
        if ((choice->used >> (i < LAST_USED_BIT ? i : LAST_USED_BIT) & 1) != 0 &&
            plan->slots[i] < 0 && !sql_column_is_json(&table->columns[i]))
            column_select(plan, (int)i);
    return KILN_OK;
}

static uint32_t
kind_of(const struct sql_condition *condition)
{
    return (condition->exact ? 1u : 0) | (condition->folded ? 2u : 0) |
           (condition->literal ? 4u : 0) | (condition->guarded ? 8u : 0) |
           (condition->casts ? 16u : 0) | condition->collation;
}

static void
choice_write(const struct sql_choice *choice, sqlite3_str *text)
{
    sqlite3_str_appendf(text, "[%llx %x %x %x %x", (unsigned long long)choice->used, choice->flags,
                        choice->condition_count, choice->order_count, choice->descending);
    sqlite3_str_appendf(text, " %x %x %x", choice->null_high, choice->limit, choice->notes);
    for (uint32_t i = 0; i < choice->condition_count; i++)
        sqlite3_str_appendf(text, " %x.%x.%x", choice->conditions[i].column + 1,
                            choice->conditions[i].relation, kind_of(&choice->conditions[i]));
    for (uint32_t i = 0; i < choice->order_count; i++)
        sqlite3_str_appendf(text, " %x", choice->order[i] + 1);
    if (choice->outlined != 0)
        sqlite3_str_appendf(text, " %llx", (unsigned long long)choice->outlined);
    sqlite3_str_appendall(text, "]");
}

static uint64_t
number_read(char **at)
{
    return strtoull(*at + 1, at, 16);
}

static void
choice_read(char *at, struct sql_choice *choice)
{
    choice->used = number_read(&at);
    choice->flags = (uint32_t)number_read(&at);
    choice->condition_count = (uint32_t)number_read(&at);
    choice->order_count = (uint32_t)number_read(&at);
    choice->descending = (uint32_t)number_read(&at);
    choice->null_high = (uint32_t)number_read(&at);
    choice->limit = (uint32_t)number_read(&at);
    choice->notes = (uint32_t)number_read(&at);
    SQL_ASSERT(choice->condition_count <= SQL_CONDITIONS_MAX &&
               choice->order_count <= SQL_ORDER_MAX);
    for (uint32_t i = 0; i < choice->condition_count; i++) {
        choice->conditions[i].column = (int)number_read(&at) - 1;
        choice->conditions[i].relation = (int)number_read(&at);
        uint64_t kind = number_read(&at);
        choice->conditions[i].exact = (kind & 1) != 0;
        choice->conditions[i].collation = (uint32_t)kind & KILN_TRANSFORM_MASK;
        choice->conditions[i].folded = (kind & 2) != 0;
        choice->conditions[i].literal = (kind & 4) != 0;
        choice->conditions[i].guarded = (kind & 8) != 0;
        choice->conditions[i].casts = (kind & 16) != 0;
    }
    for (uint32_t i = 0; i < choice->order_count; i++)
        choice->order[i] = (int)number_read(&at) - 1;
    choice->outlined = *at == ' ' ? number_read(&at) : 0;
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
    choice_read(plan->code, &plan->choice);
    for (uint32_t i = 0; i < plan->choice.condition_count; i++) /* invariant 3 */
        SQL_ASSERT(plan->choice.conditions[i].column < (int)table->column_count);
    SQL_TRY(columns_select(plan));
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

    if (rc == KILN_OK && table->planned_rows != 0 &&
        rows / OUTGROWN_FACTOR >= table->planned_rows) {
        table->sql->has_outgrown_plans = true;
        table->planned_rows = 0;
    }
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(table->sql, rc);
}

/* A session over partitions holds only the rows that it has fetched. */
static void
planned_rows_note(struct sql_table *table)
{
    uint64_t rows;

    if (table->sql->remote == NULL &&
        kiln_container_count(table->sql->txn, table->container, &rows) == KILN_OK &&
        (table->planned_rows == 0 || rows < table->planned_rows))
        table->planned_rows = rows + 1;
}

/* ---- xBestIndex ------------------------------------------------------------------------------ */

struct offer {
    struct sql_table *table;
    sqlite3_index_info *info;
    struct sql_tree *tree; /* of the statement, if it has an order; NULL: unknown */
    struct sql_choice choice;
    sqlite3_value *literals[SQL_CONDITIONS_MAX]; /* NULL: the value is not known yet */
    int constraints[SQL_CONDITIONS_MAX];
    double share; /* of the rows that pass the constraints that only SQLite evaluates */
    struct {
        int column;
        kiln_datum text;
    } patterns[PATTERNS_MAX]; /* of such constraints: the column contains the text */
    uint32_t pattern_count;
    double rows, cost;
    bool sorts;
    bool is_plain_order; /* no hashing may provide it */
    char *text;
};

static bool
column_is_comparable(const struct sql_table *table, int column)
{
    return column == SQL_ROWID ||
           (!sql_column_is_json(&table->columns[column]) &&
            table->columns[column].collation == NULL && sql_type_of(table, column) != SQL_INFERRED);
}

static bool
op_compares(int op)
{
    return op == SQLITE_INDEX_CONSTRAINT_EQ || op == SQLITE_INDEX_CONSTRAINT_IS ||
           op == SQLITE_INDEX_CONSTRAINT_LT || op == SQLITE_INDEX_CONSTRAINT_LE ||
           op == SQLITE_INDEX_CONSTRAINT_GT || op == SQLITE_INDEX_CONSTRAINT_GE;
}

static bool
collation_folds(const char *collation)
{
    return sqlite3_stricmp(collation, "NOCASE") == 0 || sqlite3_stricmp(collation, "RTRIM") == 0;
}

/*
 * A constraint on a column with texts.  SQLite presents each part of `(a, b) IN (...)` as an
 * equality, with the collation of `a`.  So an equality whose value is unknown may have either the
 * reported collation or that of its column.
 */
static bool
texts_constraint_fits(const struct offer *offer, int number, struct sql_condition *condition)
{
    const struct sql_column *column = &offer->table->columns[condition->column];
    kiln_type type = sql_type_of(offer->table, condition->column);
    const char *given = sqlite3_vtab_collation(offer->info, number);
    const char *collation = strncmp(given, "kiln$", 5) == 0 ? "BINARY" : given, *own = collation;
    bool binary = sqlite3_stricmp(collation, "BINARY") == 0, may_fold = type == KILN_TEXT;

    /* Texts that differ by any collation have different bytes.  A partial index may need this. */
    if (condition->relation == SQLITE_INDEX_CONSTRAINT_NE)
        return condition->literal;
    if (condition->relation == SQLITE_INDEX_CONSTRAINT_EQ && !condition->literal) {
        const char *text = sql_text_compiled(offer->table->sql);
        bool in_row = text != NULL && sql_may_be_in_row(offer->table->sql, text, column->name);
        if (type != SQL_NUMERIC && in_row)
            return false;
        may_fold |= type != SQL_INFERRED && text != NULL && !in_row;
        own = column->collation != NULL ? column->collation : collation;
    }
    bool agreed = sqlite3_stricmp(own, collation) == 0;
    if (agreed && sql_text_constraint(offer->table, offer->info, number, &condition->collation))
        return true;
    if (agreed && binary)
        return op_compares(offer->info->aConstraint[number].op);
    condition->folded = may_fold && sql_condition_is_key(condition) && collation_folds(own) &&
                        (binary || collation_folds(collation));
    return condition->folded;
}

/* A date-time column compares as instants, whichever operand it is. */
static bool
constraint_fits(struct offer *offer, int number, struct sql_condition *condition)
{
    const struct sqlite3_index_constraint *constraint = &offer->info->aConstraint[number];
    kiln_type type = sql_type_of(offer->table, condition->column);

    if (condition->column != SQL_ROWID &&
        sql_column_is_json(&offer->table->columns[condition->column]))
        return false;
    if (!constraint->usable) {
        if (type == KILN_DATETIME && op_compares(constraint->op) &&
            sqlite3_stricmp(sqlite3_vtab_collation(offer->info, number), SQL_TIME_COLLATION) != 0)
            offer->choice.flags |= SQL_PLAN_REFUSED;
        return false;
    }
    uint32_t hazards = sql_condition_hazards(type, condition);
    const char *text = hazards != 0 ? sql_text_compiled(offer->table->sql) : NULL;
    if (text != NULL && sql_statement_hazards(offer->table->sql, text, hazards) != 0)
        return false;
    if (constraint->op == SQLITE_INDEX_CONSTRAINT_ISNULL ||
        constraint->op == SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
        return condition->column != SQL_ROWID;
    if (type == SQL_INFERRED && constraint->op != SQLITE_INDEX_CONSTRAINT_EQ)
        return false;
    if (sql_type_has_texts(type))
        return texts_constraint_fits(offer, number, condition);
    if (constraint->op ==
        SQLITE_INDEX_CONSTRAINT_NE) /* SQLite 3.40 does not report its collation */
        return type != KILN_DATETIME;
    return op_compares(constraint->op) &&
           (type != KILN_DATETIME || !(condition->literal || condition->relation == SQL_IN) ||
            sqlite3_stricmp(sqlite3_vtab_collation(offer->info, number), SQL_TIME_COLLATION) == 0);
}

/* A guess at the share of the rows that pass a constraint. */
static double
constraint_share(int op)
{
    if (op == SQLITE_INDEX_CONSTRAINT_EQ || op == SQLITE_INDEX_CONSTRAINT_IS ||
        (op >= SQLITE_INDEX_CONSTRAINT_MATCH && op <= SQLITE_INDEX_CONSTRAINT_REGEXP))
        return 0.05;
    return op_compares(op) ? 0.3 : 1;
}

static bool
relation_has_value(int relation)
{
    return relation != SQLITE_INDEX_CONSTRAINT_ISNULL &&
           relation != SQLITE_INDEX_CONSTRAINT_ISNOTNULL;
}

/* A sample can show about how many rows pass a LIKE or GLOB that only SQLite evaluates. */
static bool
pattern_note(struct offer *offer, const struct sql_condition *condition, sqlite3_value *literal)
{
    uint8_t op = SQL_ALWAYS;

    if ((condition->relation != SQLITE_INDEX_CONSTRAINT_LIKE &&
         condition->relation != SQLITE_INDEX_CONSTRAINT_GLOB) ||
        literal == NULL || offer->pattern_count == PATTERNS_MAX ||
        !sql_type_has_texts(sql_type_of(offer->table, condition->column)) ||
        sql_column_is_json(&offer->table->columns[condition->column]) ||
        sql_search_bind(offer->table->sql, condition->relation, literal, &op,
                        &offer->patterns[offer->pattern_count].text) != KILN_OK ||
        op != KILN_OP_CONTAINS)
        return false;
    offer->patterns[offer->pattern_count++].column = condition->column;
    return true;
}

static const char *
name_of(const struct sql_table *table, int column)
{
    return column == SQL_ROWID ? "rowid" : table->columns[column].name;
}

/* Does the condition have a random operand?  sql_random.c has the rules for those. */
static bool
is_drawn(const struct offer *offer, const struct sql_condition *condition)
{
    const struct sql_table *table = offer->table;
    const char *text = sql_text_compiled(table->sql);

    return text != NULL && !condition->literal && relation_has_value(condition->relation) &&
           sql_statement_draws_for(table->sql, text, name_of(table, condition->column),
                                   condition->relation == SQL_IN);
}

static bool
has_index(const struct sql_table *table, int column)
{
    return column == SQL_ROWID || column == table->key_column || table->columns[column].alias ||
           table->columns[column].in_index;
}

/* Refuses a random operand that the text shows, and has xFilter look for any other. */
static kiln_status
draws_check(struct offer *offer)
{
    kiln_sql *sql = offer->table->sql;
    const char *text = sql_text_compiled(sql);
    bool doubts = false;

    for (uint32_t i = 0; i < offer->choice.condition_count; i++) {
        const struct sql_condition *condition = &offer->choice.conditions[i];
        if (!condition->exact && is_drawn(offer, condition))
            return sql_fail(sql, KILN_UNSUPPORTED, SQL_DRAW_REFUSAL,
                            name_of(offer->table, condition->column));
        doubts |= !condition->literal && relation_has_value(condition->relation) &&
                  !(condition->exact && has_index(offer->table, condition->column));
    }
    if (doubts && text == NULL)
        offer->choice.flags |= SQL_PLAN_MAY_DRAW;
    else if (doubts && (sql->has_temp_names || sql->has_attached ||
                        sql_statement_hazards(sql, text, SQL_HAZARD_RANDOM) != 0))
        offer->choice.flags |= SQL_PLAN_DRAWS;
    return KILN_OK;
}

static void
conditions_choose(struct offer *offer)
{
    sqlite3_index_info *info = offer->info;
    struct sql_choice *choice = &offer->choice;

    for (int i = 0; i < info->nConstraint && choice->condition_count < SQL_CONDITIONS_MAX; i++) {
        const struct sqlite3_index_constraint *constraint = &info->aConstraint[i];
        struct sql_condition *condition = &choice->conditions[choice->condition_count];
        sqlite3_value **literal = &offer->literals[choice->condition_count];
        if (constraint->op == SQLITE_INDEX_CONSTRAINT_LIMIT ||
            constraint->op == SQLITE_INDEX_CONSTRAINT_OFFSET || sql_seek_has_code(constraint->op) ||
            constraint->iColumn >= (int)offer->table->column_count)
            continue;
        *condition = (struct sql_condition){
            .column = constraint->iColumn < 0 ? SQL_ROWID : constraint->iColumn,
            .relation = sqlite3_vtab_in(info, i, -1) ? SQL_IN : constraint->op};
        if (!constraint->usable || condition->relation == SQL_IN ||
            sqlite3_vtab_rhs_value(info, i, literal) != SQLITE_OK)
            *literal = NULL;
        condition->literal = *literal != NULL;
        const enum sql_drawing drawing =
            constraint_fits(offer, i, condition)
                ? sql_varying_drawing(offer->table, condition, sqlite3_vtab_collation(info, i))
                : SQL_DRAWS_EACH_ROW;
        if (drawing == SQL_DRAWS_EACH_ROW ||
            (!has_index(offer->table, condition->column) && is_drawn(offer, condition))) {
            if (constraint->usable && !pattern_note(offer, condition, *literal))
                offer->share *= constraint_share(constraint->op);
            continue;
        }
        offer->constraints[choice->condition_count++] = i;
        (void)sqlite3_vtab_in(info, i, 1);
        kiln_type type = sql_type_of(offer->table, condition->column);
        condition->exact = (type != KILN_TEXT && type < SQL_UNTYPED) ||
                           !relation_has_value(condition->relation) ||
                           (*literal != NULL && sqlite3_value_type(*literal) == SQLITE_TEXT);
        condition->exact &=
            !condition->folded &&
            !(condition->relation == SQLITE_INDEX_CONSTRAINT_NE && sql_type_has_texts(type)) &&
            (type != SQL_INFERRED || !relation_has_value(condition->relation));
        condition->exact |= drawing == SQL_DRAWS_ONCE;
        if (condition->collation != 0)
            condition->exact = condition->relation == SQLITE_INDEX_CONSTRAINT_MATCH;
        kiln_sql *sql = offer->table->sql;
        const char *text = sql_text_compiled(sql);
        condition->guarded =
            !condition->exact && !condition->literal &&
            (condition->relation == SQLITE_INDEX_CONSTRAINT_LT ||
             condition->relation == SQLITE_INDEX_CONSTRAINT_LE) &&
            sql_may_meet_numeric_text(sql, text, &offer->table->columns[condition->column]);
        if (type == KILN_DATETIME) {
            condition->casts = relation_has_value(condition->relation) && text != NULL &&
                               sql_may_compare_cast(sql, text);
            condition->exact &= !condition->casts;
        } else {
            condition->casts =
                !condition->exact && sql_type_has_texts(type) &&
                sql_parameter_may_convert(sql, text, &offer->table->columns[condition->column]);
        }
        if (sql_condition_is_key(condition))
            choice->flags |= SQL_PLAN_JOINS;
        if (text == NULL && sql_condition_hazards(type, condition) != 0) {
            choice->flags |= SQL_PLAN_DOUBTS; /* so a run may ignore it, except for a search */
            condition->exact &= condition->relation == SQLITE_INDEX_CONSTRAINT_MATCH;
        }
    }
    for (uint32_t i = 0; i < choice->condition_count; i++) {
        struct sql_condition *condition = &choice->conditions[i];
        /* SQLite checks IN again, so that a run is free to ignore a list that is too long.
         * A hash join leaves text searches to SQLite. */
        condition->exact &= condition->relation != SQL_IN &&
                            (condition->collation == 0 || (choice->flags & SQL_PLAN_JOINS) == 0);
        SQL_ASSERT(!condition->exact || !(condition->folded || condition->guarded ||
                                          condition->casts)); /* invariant 5 */
        info->aConstraintUsage[offer->constraints[i]].argvIndex = (int)i + 1;
        info->aConstraintUsage[offer->constraints[i]].omit = sql_probe_omits(
            offer->table->sql->probe, condition->exact, has_index(offer->table, condition->column));
        if (condition->relation == SQLITE_INDEX_CONSTRAINT_EQ && condition->exact &&
            (condition->column == SQL_ROWID || offer->table->columns[condition->column].unique))
            info->idxFlags |= SQLITE_INDEX_SCAN_UNIQUE;
    }
}

/* SQLite applies both itself.  They are only hints, because it may offer them although it filters
 * the rows further. */
static void
limit_choose(struct offer *offer)
{
    sqlite3_index_info *info = offer->info;
    int argument = (int)offer->choice.condition_count;

    for (uint32_t flag = SQL_PLAN_LIMIT; flag <= SQL_PLAN_OFFSET; flag *= 2) {
        int op =
            flag == SQL_PLAN_LIMIT ? SQLITE_INDEX_CONSTRAINT_LIMIT : SQLITE_INDEX_CONSTRAINT_OFFSET;
        for (int i = 0; i < info->nConstraint && (offer->choice.flags & flag) == 0; i++) {
            if (info->aConstraint[i].usable && info->aConstraint[i].op == op) {
                info->aConstraintUsage[i].argvIndex = ++argument;
                offer->choice.flags |= flag;
            }
        }
    }
}

/* Does a LIMIT take the first groups in the order of this column, which an index may give? */
static bool
takes_first_groups(const struct offer *offer, int column)
{
    if (offer->tree == NULL || column < 0 || column >= (int)offer->table->column_count ||
        !has_index(offer->table, column) || offer->table->sql->remote != NULL)
        return false;
    SQL_EACH_NODE (group, offer->tree->root, TREE_BIT(TREE_GROUP)) {
        const struct sql_node *query = group->parent->parent;
        const struct sql_node *order = sql_node_child(query, TREE_ORDER);

        if (sql_node_child(query, TREE_LIMIT) == NULL ||
            (order != NULL && !sql_spans_equal(order->first->first->span, group->first->span)))
            return false;
    }
    return sql_node_has(offer->tree->root, TREE_GROUP);
}

static void
order_choose(struct offer *offer)
{
    const sqlite3_index_info *info = offer->info;
    struct sql_choice *choice = &offer->choice;
    uint32_t i = 0;

    if (info->nOrderBy == 0 || info->nOrderBy > SQL_ORDER_MAX)
        return;
    offer->is_plain_order = sqlite3_vtab_distinct(offer->info) == 0 ||
                            (sqlite3_vtab_distinct(offer->info) == 1 &&
                             takes_first_groups(offer, info->aOrderBy[0].iColumn));
    for (const struct sqlite3_index_orderby *key = info->aOrderBy, *end = key + info->nOrderBy;
         key < end; key++, i++) {
        const int tested = sql_null_tested(offer->table, key->iColumn);

        if (tested >= 0 && (++key == end || key->iColumn != tested || key->desc != key[-1].desc ||
                            sqlite3_vtab_distinct(offer->info) != 0))
            return;
        choice->null_high |= (uint32_t)(tested >= 0) << i;
        choice->order[i] = key->iColumn < 0 ? SQL_ROWID : key->iColumn;
        choice->descending |= (uint32_t)(key->desc != 0) << i;
        /* Groups are hashed by their bytes, so a collation serves only a plain order. */
        if (!column_is_comparable(offer->table, choice->order[i]) &&
            (offer->table->columns[choice->order[i]].transform == 0 ||
             offer->table->columns[choice->order[i]].repeated || !offer->is_plain_order))
            return;
    }
    choice->order_count = i;
}

/* SQLite offers no LIMIT in a join, or with a condition that it does not offer. */
static void
limit_guess(struct offer *offer)
{
    const struct sql_node *query = offer->tree != NULL ? offer->tree->root->first : NULL;
    const struct sql_node *limit = sql_node_child(query, TREE_LIMIT);
    int64_t rows;

    if (limit != NULL && limit->count == 1 && sql_query_select(query) != NULL &&
        !sql_node_has(sql_query_select(query), TREE_ORDER) && offer->table->sql->remote == NULL &&
        sql_node_integer(limit->first, &rows) && rows < SQL_ORDERED_ROWS)
        offer->choice.limit = (uint32_t)rows;
}

/* Sets the conditions of a plan for an estimate.  KILN_ANY stands for a value that is unknown. */
static void
literals_bind(const struct offer *offer, struct sql_plan *plan)
{
    struct sql_binding binding = {.sql = offer->table->sql};

    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        plan->ops[i] = SQL_ALWAYS;
        if (condition->folded ||
            ((plan->choice.flags & SQL_PLAN_SEEKS) != 0 && i + 1 == plan->choice.condition_count))
            continue;
        if ((offer->literals[i] != NULL || !relation_has_value(condition->relation)) &&
            sql_condition_bind(&binding, sql_type_of(offer->table, condition->column),
                               condition->relation, offer->literals[i], &plan->ops[i],
                               &plan->values[i]) == KILN_OK)
            continue;
        plan->ops[i] = sql_op_of(condition->relation);
        plan->values[i] = (kiln_datum){.type = KILN_ANY};
    }
    for (uint32_t i = 0; i < offer->pattern_count; i++) {
        uint32_t at = plan->choice.condition_count;
        if (at == SQL_CONDITIONS_MAX)
            break;
        plan->choice.conditions[plan->choice.condition_count++] =
            (struct sql_condition){.column = offer->patterns[i].column, .collation = KILN_FOLD};
        plan->ops[at] = KILN_OP_CONTAINS;
        plan->values[at] = offer->patterns[i].text;
    }
}

static kiln_status
estimate(struct offer *offer)
{
    kiln_sql *sql = offer->table->sql;
    struct sql_plan plan = {.table = offer->table, .choice = offer->choice};
    kiln_query_args args = sql_plan_args(&plan);
    kiln_plan found = {.size = sizeof(found)};
    kiln_query *query;
    kiln_status rc;

    literals_bind(offer, &plan);
    args.limit = (plan.choice.flags & SQL_PLAN_SORTS) != 0 ? sql_rows_expected(&plan.choice, 0) : 0;
    SQL_TRY(columns_select(&plan));
    SQL_TRY(sql_plan_query(&plan, SQL_FOR_ROWS, &query));
    kiln_query_expect(query, sql_rows_expected(&plan.choice, 0));
    SQL_KILN(sql, kiln_query_plan(query, sql->txn, &args, &found));
    offer->rows = found.rows > 1 ? found.rows : 1;
    offer->cost = found.cost + offer->rows;
    for (uint32_t i = 0; i < plan.choice.condition_count; i++)
        if (plan.choice.conditions[i].folded && offer->rows > FOLDED_ROWS)
            offer->rows = FOLDED_ROWS;
    offer->sorts = (found.flags & KILN_PLAN_SORTS) != 0;
    sqlite3_free(offer->text);
    rc = sql_copy(sql, found.text, &offer->text);
out:
    plan_clear(&plan);
    return rc;
}

/* After an equality, an index usually has the order of the INTEGER PRIMARY KEY.  Estimates do not
 * show that, and the average value may have few rows although some have many. */
static bool
may_take_first_keys(const struct offer *offer)
{
    static const char *const extremes[] = {"min", "max", NULL};

    if (offer->choice.order[0] != offer->table->key_column || offer->tree == NULL ||
        (offer->choice.flags & SQL_PLAN_JOINS) == 0 ||
        (offer->info->idxFlags & SQLITE_INDEX_SCAN_UNIQUE) != 0)
        return false;
    SQL_EACH_NODE (call, offer->tree->root, TREE_BIT(TREE_CALL))
        if (sql_node_calls(call, extremes))
            return true;
    return sql_node_has(offer->tree->root, TREE_LIMIT);
}

/* Keeps an order that needs a sort only if its first rows cost much less than all rows unsorted.
 * The rows of a range are a guess, so with a LIMIT an index for the first key is enough. */
static kiln_status
portions_try(struct offer *offer)
{
    struct offer sorted = *offer;
    bool is_led = may_take_first_keys(offer);
    kiln_status rc;

    sorted.text = NULL;
    sorted.choice.flags |= SQL_PLAN_SORTS;
    if (!is_led && offer->choice.order_count > 1 && offer->tree != NULL &&
        sql_node_has(offer->tree->root, TREE_LIMIT)) {
        offer->choice.order_count = 1;
        SQL_TRY(estimate(offer));
        is_led = !offer->sorts;
    }
    offer->choice.order_count = 0;
    SQL_TRY(estimate(offer));
    if (!is_led && offer->rows <= 2 * SQL_ORDERED_ROWS)
        goto out;
    SQL_TRY(estimate(&sorted));
    if (is_led || sorted.cost - sorted.rows < (offer->cost - offer->rows) / 2) {
        char *unsorted = offer->text;
        offer->choice = sorted.choice;
        offer->text = sorted.text;
        sorted.text = unsorted;
    }
out:
    sqlite3_free(sorted.text);
    return rc;
}

/* Does a GROUP BY begin with this column, or with the number of a result? */
static bool
groups_by(const struct sql_node *root, const char *column)
{
    SQL_EACH_NODE (group, root, TREE_BIT(TREE_GROUP))
        if (group->first->kind == TREE_NUMBER ||
            (group->first->kind == TREE_COLUMN && sql_token_names(group->first->name, column)))
            return true;
    return false;
}

/* SQLite presents a GROUP BY as a plain order if the ORDER BY has the same keys.  Hashing serves
 * both, because the groups are sorted. */
static bool
order_is_grouping(const struct offer *offer)
{
    const struct sql_choice *choice = &offer->choice;
    int distinct = sqlite3_vtab_distinct(offer->info);

    if (distinct != 0 || choice->order_count == 0 || offer->tree == NULL ||
        choice->order[0] == SQL_ROWID)
        return distinct == 1 && !offer->is_plain_order;
    if (choice->null_high != 0)
        return false;
    for (uint32_t i = 0; i < choice->order_count; i++)
        if (!column_is_comparable(offer->table, choice->order[i]))
            return false;
    return !sql_node_has(offer->tree->root, TREE_LIMIT) &&
           groups_by(offer->tree->root, offer->table->columns[choice->order[0]].name);
}

/* In a join, hashing the groups is wasted in an inner loop.  In the outer loop, it makes SQLite
 * prefer that table early in its search, and lose the orders that begin with a better filter. */
static bool
may_be_joined(const struct offer *offer)
{
    for (int i = 0; i < offer->info->nConstraint; i++)
        if (!offer->info->aConstraint[i].usable &&
            offer->info->aConstraint[i].op == SQLITE_INDEX_CONSTRAINT_EQ)
            return true;
    return (offer->choice.flags & SQL_PLAN_JOINS) != 0 && offer->tree != NULL &&
           offer->tree->source_count > 1;
}

/* SQLite offers no LIMIT if it filters the rows further. */
static bool
may_stop_early(const struct offer *offer)
{
    return (offer->tree != NULL && sql_node_has(offer->tree->root, TREE_LIMIT)) ||
           (offer->choice.flags & SQL_PLAN_LIMIT) != 0;
}

/*
 * The order is consumed in these cases:
 * - An index gives it, or gives its leading keys, so that the first rows are cheap.
 * - It is that of a GROUP BY, outside of a join.
 * - There is a LIMIT.
 * SQLite does any other sort, because in a join it sorts only once.
 */
static kiln_status
order_decide(struct offer *offer)
{
    struct sql_choice *choice = &offer->choice;
    bool groups = order_is_grouping(offer);
    kiln_status rc;

    choice->flags |= groups ? SQL_PLAN_GROUP_BY : 0;
    SQL_TRY(estimate(offer));
    if (offer->table->sql->remote != NULL && choice->order_count > 0 && !groups &&
        may_stop_early(offer)) {
        choice->flags |= SQL_PLAN_SORTS; /* so the rows are fetched in portions */
        goto out;
    }
    if (choice->order_count == 0 || (!offer->sorts && !groups))
        goto out;
    if (groups && may_be_joined(offer)) {
        if (!offer->sorts)
            goto out;
        choice->order_count = 0;
    } else if (groups) {
        double ordered_cost = offer->sorts ? -1 : offer->cost;
        choice->flags |= SQL_PLAN_GROUPS;
        SQL_TRY(estimate(offer));
        if (ordered_cost < 0 || offer->cost + offer->rows < ordered_cost)
            goto out;
        choice->flags &= ~(uint32_t)SQL_PLAN_GROUPS;
    } else if ((choice->flags & SQL_PLAN_LIMIT) != 0) {
        choice->flags |= SQL_PLAN_SORTS;
        goto out;
    } else {
        rc = portions_try(offer);
        goto out;
    }
    rc = estimate(offer);
out:
    return rc;
}

static bool
finds_by_id(const struct offer *offer)
{
    for (uint32_t i = 0; i < offer->choice.condition_count; i++) {
        const struct sql_condition *condition = &offer->choice.conditions[i];
        if (condition->relation == SQLITE_INDEX_CONSTRAINT_EQ &&
            (condition->column == SQL_ROWID || condition->column == offer->table->key_column))
            return true;
    }
    return false;
}

uint32_t
sql_conversions_note(const struct sql_table *table, uint64_t used)
{
    uint32_t conversions = 0;

    for (uint32_t i = 0; i < table->column_count; i++)
        if ((used >> (i < LAST_USED_BIT ? i : LAST_USED_BIT) & 1) != 0)
            conversions |= 1u << sql_conversion_of(&table->columns[i]);
    conversions &= ~(1u << SQL_CONVERTS_NOTHING);
    table->sql->converting_plans += conversions != 0;
    return conversions;
}

/* Asks for the operands that xFilter may have to check (sql_unseen.c), after all other arguments.
 * The code ends with the place, column and relation of each. */
static void
watches_write(const struct offer *offer, sqlite3_str *text)
{
    sqlite3_index_info *info = offer->info;
    const struct sql_table *table = offer->table;
    sqlite3_value *literal;
    int count = 0;

    for (int i = 0; i < info->nConstraint; i++)
        count += info->aConstraintUsage[i].argvIndex > 0;
    for (int i = 0; i < info->nConstraint; i++) {
        const struct sqlite3_index_constraint *at = &info->aConstraint[i];

        if (!at->usable || info->aConstraintUsage[i].argvIndex > 0 || at->iColumn < 0 ||
            at->iColumn >= (int)table->column_count ||
            !(op_compares(at->op) || at->op == SQLITE_INDEX_CONSTRAINT_NE ||
              at->op == SQLITE_INDEX_CONSTRAINT_ISNOT) ||
            sql_conversion_of(&table->columns[at->iColumn]) == SQL_CONVERTS_NOTHING ||
            sqlite3_stricmp(sqlite3_vtab_collation(info, i), SQL_TIME_COLLATION) == 0 ||
            sqlite3_vtab_rhs_value(info, i, &literal) == SQLITE_OK ||
            !sql_unseen_has_trigger(table->sql))
            continue;
        sqlite3_str_appendf(text, " %x.%x.%x", count, at->iColumn,
                            sqlite3_vtab_in(info, i, 1) ? SQL_IN : at->op);
        info->aConstraintUsage[i].argvIndex = ++count;
    }
}

kiln_status
sql_watches_check(const struct sql_plan *plan, sqlite3_value **argv)
{
    kiln_status rc = KILN_OK;

    for (char *at = strchr(plan->code, ']') + 1; rc == KILN_OK && *at != '\0';) {
        sqlite3_value *operand = argv[number_read(&at)];
        const int column = (int)number_read(&at);

        rc = sql_unseen_operand_check(plan->table, column, (int)number_read(&at), operand);
    }
    return rc;
}

static int
best_index(sqlite3_vtab *vtab, sqlite3_index_info *info, uint64_t used)
{
    struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    struct offer offer = {.table = table, .info = info, .share = 1, .choice = {.used = used}};
    sqlite3_str *text;
    kiln_status rc;

    SQL_ASSERT(table->loaded && table->references > 0);
    table->sql->flexible_plans += table->flexible;
    uint32_t conversions = sql_conversions_note(table, info->colUsed);
    if (sql_text_compiled(table->sql) == NULL && conversions != 0)
        offer.choice.flags |= SQL_PLAN_CONVERTS;
    sql_outlines_choose(table, &offer.choice);
    if (sql_text_compiled(table->sql) == NULL && !table->sql->owns_sqlite &&
        table->sql->probe == SQL_PROBE_NONE && !table->sql->checks_rows) {
        offer.choice.flags |= SQL_PLAN_UNSEEN;
        offer.choice.notes = sql_varying_compile(table->sql);
    }
    conditions_choose(&offer);
    SQL_TRY(draws_check(&offer));
    sql_seek_choose(info, &offer.choice);
    for (uint32_t i = 0; (offer.choice.flags & SQL_PLAN_SEEKS) != 0 && i < 2; i++)
        offer.literals[offer.choice.condition_count - 1 - i] = NULL;
    limit_choose(&offer);
    if (info->nOrderBy > 0 && sql_text_compiled(table->sql) != NULL)
        offer.tree = sql_tree_try(table->sql, sql_text_compiled(table->sql));
    order_choose(&offer);
    limit_guess(&offer);
    SQL_TRY(sql_read(table->sql));
    planned_rows_note(table);
    rc = order_decide(&offer);
    /* The dictionary has changed, and xOpen will have the statement compiled again. */
    if ((rc == KILN_NOTFOUND || rc == KILN_CONSTRAINT) && offer.text == NULL) {
        offer.rows = offer.cost = 1e6;
        rc = KILN_OK;
    }
    SQL_TRY(rc);
    if (table->sql->remote != NULL)
        offer.rows = offer.cost = sql_remote_rows(table, &offer.choice);
    else if (finds_by_id(&offer))
        offer.cost = COST_BY_ID;
    offer.rows *= offer.share;
    if ((info->idxFlags & SQLITE_INDEX_SCAN_UNIQUE) != 0 || offer.rows < 1)
        offer.rows = 1;
    if ((offer.choice.flags & SQL_PLAN_REFUSED) != 0) /* any other order of the tables is better */
        offer.cost = 1e30;
    info->orderByConsumed = offer.choice.order_count > 0;
    info->estimatedRows = offer.rows < 1e18 ? (int64_t)offer.rows : INT64_MAX;
    /* A join on equality becomes a hash join at worst, so it must beat the plain scan. */
    info->estimatedCost =
        (offer.choice.flags & SQL_PLAN_JOINS) != 0 ? offer.cost * 0.75 : offer.cost;
    text = sqlite3_str_new(NULL);
    sqlite3_str_appendf(text, "%s%s%c", offer.text != NULL ? offer.text : "",
                        (offer.choice.flags & SQL_PLAN_GROUPS) != 0 ? ", hash groups" : "",
                        SQL_STATEMENT_UNSEEN);
    info->idxNum = sqlite3_str_length(text); /* where the code begins */
    choice_write(&offer.choice, text);
    if ((offer.choice.flags & SQL_PLAN_UNSEEN) != 0)
        watches_write(&offer, text);
    info->idxStr = sqlite3_str_finish(text);
    info->needToFreeIdxStr = 1;
    if (info->idxStr == NULL)
        rc = sql_no_memory(table->sql);
out:
    sql_tree_release(offer.tree);
    sqlite3_free(offer.text);
    sql_idle(table->sql);
    return sql_report(vtab, rc);
}

/* The choice is made on a copy of the constraints, in which hints are conditions on keys. */
int
sql_vtab_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    struct sqlite3_index_constraint *given = info->aConstraint, *copy = NULL;
    const size_t bytes = (size_t)info->nConstraint * sizeof(*given);
    uint64_t used = info->colUsed;

    sql_templates_note(table);
    for (int i = 0; i < info->nConstraint; i++) {
        if (given[i].op < SQLITE_INDEX_CONSTRAINT_FUNCTION || sql_seek_has_code(given[i].op) ||
            given[i].iColumn >= (int)table->column_count)
            continue;
        if (copy == NULL) {
            if ((copy = sqlite3_malloc64(bytes)) == NULL)
                return SQLITE_NOMEM;
            info->aConstraint = memcpy(copy, given, bytes);
        }
        if (sql_hint_resolve(table, &copy[i]))
            used |=
                UINT64_C(1) << (copy[i].iColumn < LAST_USED_BIT ? copy[i].iColumn : LAST_USED_BIT);
    }
    int code = best_index(vtab, info, used);
    info->aConstraint = given;
    sqlite3_free(copy);
    return code;
}
