/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_seek.c -- see sql/read/sql_seek.h. */
#include "sql/read/sql_seek.h"

#define SEEK_PREFIX "kiln$key_seek_"

/* A hint's digit is twice the place of its column, plus SEEK_DOWN. */
enum { SEEK_DOWN = 1, SEEK_HINTS = 2 * SQL_SEEK_COLUMNS_MAX };
enum { VALUES_MAX = 8 }; /* for one column */

static bool
op_descends(int op)
{
    return op == SQLITE_INDEX_CONSTRAINT_LT || op == SQLITE_INDEX_CONSTRAINT_LE;
}

/* ---- writing the hints ----------------------------------------------------------------------- */

bool
sql_seek_takes(const struct sql_source *source, const struct sql_column *column)
{
    return column != NULL && column->collation == NULL && column->path_count > 0 &&
           !sql_column_is_json(column) && sql_conversion_of(column) == SQL_CONVERTS_NOTHING &&
           sql_type_of(source->table, (int)(column - source->table->columns)) != SQL_INFERRED;
}

void
sql_seek_call_write(kiln_sql *sql, uint32_t place, bool descends, struct sql_span column,
                    sqlite3_str *text)
{
    char name[sizeof(SEEK_PREFIX) + 1];

    SQL_ASSERT(place < SQL_SEEK_COLUMNS_MAX);
    sqlite3_snprintf(sizeof(name), name, SEEK_PREFIX "%u", 2 * place + descends);
    (void)sqlite3_overload_function(sql->sqlite, name, 2); /* it keeps a function that exists */
    sqlite3_str_appendf(text, "%s(%.*s, ", name, SQL_SPAN(column));
}

/* The comparisons that a proof relies on.  It holds if the values of each column are the same. */
struct proof {
    const struct sql_sources *sources;
    const struct sql_seek_order *order;
    struct {
        const struct sql_node *column, *values[VALUES_MAX];
        uint32_t count;
    } keys[SQL_SEEK_COLUMNS_MAX];
    bool orders; /* not all of them are equalities */
};

/* The columns, as bits, in which a row is known to be at or after the key, and after it. */
struct known {
    uint32_t reaches, passes;
};

/* Notes a comparison of the order's column at `place` with a value that has no affinity. */
static bool
comparison_note(struct proof *proof, uint32_t place, const struct sql_node *column, int op,
                const struct sql_node *value)
{
    const struct sql_seek_order *order = proof->order;
    const struct sql_source *found = NULL;

    if (place >= order->count || proof->keys[place].count == VALUES_MAX ||
        (value->kind == TREE_PARAMETER
             ? value->number == 0
             : value->kind != TREE_NUMBER && value->kind != TREE_STRING) ||
        sql_sources_resolve(proof->sources, column, &found) != order->columns[place] ||
        found != order->source ||
        (op != SQLITE_INDEX_CONSTRAINT_EQ && op_descends(op) != (order->descending >> place & 1)))
        return false;
    proof->orders |= op != SQLITE_INDEX_CONSTRAINT_EQ;
    proof->keys[place].column = column;
    proof->keys[place].values[proof->keys[place].count++] = value;
    return true;
}

/* Adds what a comparison shows.  A row value counts only from the first column that is not known. */
static void
comparison_learn(struct proof *proof, const struct sql_node *term, struct known *known)
{
    const bool is_strict =
        term->op == SQLITE_INDEX_CONSTRAINT_LT || term->op == SQLITE_INDEX_CONSTRAINT_GT;
    const struct sql_node *column = sql_node_bare(term->first), *value = sql_node_bare(term->last);

    if (column->kind == TREE_ROW && value->kind == TREE_ROW) {
        column = column->first;
        value = value->first;
        for (uint32_t place = (uint32_t)__builtin_ctz(~known->reaches);
             column != NULL && value != NULL &&
             comparison_note(proof, place, column, term->op, value);
             column = column->next, value = value->next)
            known->reaches |= 1u << place++;
        return;
    }
    for (uint32_t place = 0; place < proof->order->count; place++) {
        if (comparison_note(proof, place, column, term->op, value)) {
            known->reaches |= 1u << place;
            known->passes |= (uint32_t)is_strict << place;
        }
    }
}

/* NOLINTBEGIN(misc-no-recursion): the parser limits the depth */
/* The number of leading columns by which no row that satisfies `all` precedes the key. */
static uint32_t
columns_prove(struct proof *proof, const struct sql_node *all, struct known known)
{
    const struct sql_node *term = NULL;

    while ((term = sql_conjunct_next(all, term)) != NULL)
        if (term->kind == TREE_COMPARE &&
            (term->op == SQLITE_INDEX_CONSTRAINT_EQ || sql_node_orders(term)))
            comparison_learn(proof, term, &known);
    uint32_t proven = (uint32_t)__builtin_ctz(~known.reaches);

    if ((known.passes & ((1u << proven) - 1)) != 0)
        return proof->order->count;
    while ((term = sql_conjunct_next(all, term)) != NULL) {
        uint32_t least = term->kind == TREE_OR ? proof->order->count : 0;

        for (const struct sql_node *at = term->first; at != NULL && least > proven; at = at->next) {
            const uint32_t own = columns_prove(proof, at, known);

            least = own < least ? own : least;
        }
        proven = least > proven ? least : proven;
    }
    return proven;
}
/* NOLINTEND(misc-no-recursion) */

/* ORMs bind a value once for each comparison.  If those differ, the hint has a null. */
static void
value_write(const struct sql_node *const *values, uint32_t count, struct sql_edits *edits,
            sqlite3_str *text)
{
    const uint32_t first = sql_hole(edits, values[0]);

    sqlite3_str_appendall(text, "CASE WHEN 1");
    for (uint32_t i = 1; i < count; i++) {
        const uint32_t other = sql_hole(edits, values[i]);

        sqlite3_str_appendf(text, " AND @%u = @%u AND typeof(@%u) = typeof(@%u)", first, other,
                            first, other);
    }
    sqlite3_str_appendf(text, " THEN @%u END", first);
}

void
sql_seek_hint(const struct sql_sources *sources, const struct sql_seek_order *order,
              const struct sql_node *where, struct sql_edits *edits)
{
    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(where->first, at)) != NULL;) {
        if (at->kind != TREE_OR && (at->kind != TREE_COMPARE || at->first->kind != TREE_ROW))
            continue;
        struct proof proof = {.sources = sources, .order = order};
        const uint32_t proven = columns_prove(&proof, at, (struct known){0});

        if (proven == 0 || !proof.orders)
            continue;
        sqlite3_str *text = sqlite3_str_new(NULL);

        sqlite3_str_appendall(text, "@0");
        for (uint32_t i = 0; i < proven && proof.keys[i].count > 0; i++) {
            sqlite3_str_appendall(text, " AND ");
            sql_seek_call_write(sources->sql, i, (order->descending >> i & 1) != 0,
                                proof.keys[i].column->span, text);
            value_write(proof.keys[i].values, proof.keys[i].count, edits, text);
            sqlite3_str_appendall(text, ")");
        }
        sql_edit_replace(edits, at, sqlite3_str_finish(text));
        return;
    }
}

/* ---- using them ------------------------------------------------------------------------------ */

static void
hint_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_int(context, 1);
}

int
sql_seek_find(const char *name, void (**function_out)(sqlite3_context *, int, sqlite3_value **))
{
    const size_t size = strlen(SEEK_PREFIX);

    if (strncmp(name, SEEK_PREFIX, size) != 0 || name[size] < '0' || name[size] >= '0' + SEEK_HINTS)
        return 0;
    *function_out = hint_function;
    return SQL_SEEK_CODE + name[size] - '0';
}

bool
sql_seek_has_code(int op)
{
    return op >= SQL_SEEK_CODE;
}

/* Two seeks on one table could not be told apart, so they are ignored. */
void
sql_seek_choose(sqlite3_index_info *info, struct sql_choice *choice)
{
    int found[SQL_SEEK_COLUMNS_MAX];
    uint32_t seen = 0, usable = 0;

    for (int i = 0; i < info->nConstraint; i++) {
        if (!sql_seek_has_code(info->aConstraint[i].op))
            continue;
        const int place = (info->aConstraint[i].op - SQL_SEEK_CODE) / 2;

        if ((seen >> place & 1) != 0)
            return;
        seen |= 1u << place;
        usable |= (uint32_t)(info->aConstraint[i].usable && info->aConstraint[i].iColumn >= 0)
                  << place;
        found[place] = i;
    }
    for (uint32_t place = 0;
         (usable >> place & 1) != 0 && choice->condition_count < SQL_CONDITIONS_MAX; place++) {
        const struct sqlite3_index_constraint *hint = &info->aConstraint[found[place]];

        choice->conditions[choice->condition_count++] = (struct sql_condition){
            .column = hint->iColumn,
            .relation = (hint->op & SEEK_DOWN) != 0 ? SQLITE_INDEX_CONSTRAINT_LE
                                                    : SQLITE_INDEX_CONSTRAINT_GE};
        info->aConstraintUsage[found[place]].argvIndex = (int)choice->condition_count;
        info->aConstraintUsage[found[place]].omit = true;
        choice->seek_count++;
    }
}

/* Does the plan's order have the seek's column at this place, in the same direction? */
static bool
is_in_order(const struct sql_choice *choice, uint32_t place)
{
    const struct sql_condition *condition =
        &choice->conditions[choice->condition_count - choice->seek_count + place];

    return place < choice->order_count && choice->order[place] == condition->column &&
           (choice->descending >> place & 1) == op_descends(condition->relation);
}

kiln_status
sql_seek_bind(struct sql_plan *plan, sqlite3_value **argv, uint32_t *ties_out)
{
    const struct sql_choice *choice = &plan->choice;
    const struct sql_binding binding = {.sql = plan->table->sql};
    const uint32_t first = choice->condition_count - choice->seek_count;
    bool applies = true;
    kiln_status rc = KILN_OK;

    *ties_out = 0;
    for (uint32_t i = first; i < choice->condition_count; i++) {
        const struct sql_condition *condition = &choice->conditions[i];
        const kiln_type type = sql_type_of(plan->table, condition->column);
        /* A program may have stored a text such as '5', which must not become a number here. */
        const bool may_be_stored =
            type == SQL_NUMERIC && sqlite3_value_type(argv[i]) == SQLITE_TEXT;

        SQL_TRY(sql_condition_bind(&binding, type, condition->relation, argv[i], &plan->ops[i],
                                   &plan->values[i]));
        if (!sql_arena_keep(&plan->lists, &plan->values[i]))
            SQL_TRY(sql_no_memory(binding.sql));
        applies &= plan->ops[i] == sql_op_of(condition->relation) &&
                   (!may_be_stored || plan->values[i].type == KILN_TEXT) &&
                   (i == first || is_in_order(choice, i - first - 1));
        *ties_out += applies && i > first;
        if (i > first || !applies)
            plan->ops[i] = SQL_ALWAYS;
    }
out:
    return rc;
}

kiln_status
sql_seek_select(struct sql_plan *plan, uint32_t ties)
{
    const struct sql_choice *choice = &plan->choice;
    const uint32_t first = choice->condition_count - choice->seek_count;
    const int relation = choice->conditions[first + ties].relation;
    const uint8_t beyond = op_descends(relation) ? KILN_OP_LT : KILN_OP_GT;

    SQL_REQUIRE(plan->table->sql,
                ties < choice->seek_count && (plan->ties == 0 ? ties > 0 : ties == plan->ties - 1));
    for (uint32_t i = 0; i < choice->seek_count; i++)
        plan->ops[first + i] = i < ties ? KILN_OP_EQ : SQL_ALWAYS;
    plan->ops[first + ties] = plan->ties == 0 ? sql_op_of(relation) : beyond;
    plan->ties = ties;
    return KILN_OK;
}
