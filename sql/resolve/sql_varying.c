/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_varying.c -- see sql/resolve/sql_varying.h. */
#include "sql/resolve/sql_varying.h"

#include "sql/resolve/sql_functions.h"

#define COMPARING                                                                                  \
    (TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_IN) | TREE_BIT(TREE_PATTERN))

/* sql_origin.draws */
enum {
    DRAWS = 1,
    DRAWS_BY_ROW = 2, /* it may depend on the columns of a row */
    DRAWS_WITH_AFFINITY = 4
};

enum form { AS_WRITTEN, IN_SUBQUERY, WITH_COLLATION, FOR_EACH_ROW };

/* ---- operands -------------------------------------------------------------------------------- */

/* Does it name a column of a table that it does not contain? */
static bool
is_correlated(const struct sql_sources *sources, const struct sql_node *query)
{
    const struct sql_source *source;

    SQL_EACH_NODE (at, query, TREE_BIT(TREE_COLUMN))
        if (sql_sources_resolve(sources, at, &source) != NULL &&
            !sql_node_is_within(source->node, query))
            return true;
    return sql_query_names_outer(query);
}

/* SQLite's most usual functions are not looked up, so that most sessions never list them. */
bool
sql_call_varies(kiln_sql *sql, const struct sql_node *node)
{
    static const char *const usual[] = {"lower",    "upper",     "count",     "coalesce", "date",
                                        "datetime", "julianday", "unixepoch", "strftime", "max",
                                        "min",      "substr",    "length",    NULL};

    return node->kind == TREE_CALL && !sql_node_calls(node, usual) &&
           !sql_node_calls_random(node) &&
           (sql_function_traits(sql, node) & SQL_FUNCTION_VARIES) != 0;
}

/* The next node below `top` that is evaluated whenever `top` is.  SQLite runs a subquery that is
 * not correlated only once. */
static const struct sql_node *
evaluated_next(const struct sql_sources *sources, const struct sql_node *top,
               const struct sql_node *at)
{
    const bool enters = at->first != NULL && (at->kind != TREE_QUERY || is_correlated(sources, at));

    return enters ? at->first : sql_node_skip(top, at);
}

static bool
may_have_affinity(const struct sql_node *value)
{
    value = sql_affinity_source(value);
    return value->kind == TREE_COLUMN || value->kind == TREE_QUERY || value->kind == TREE_CAST ||
           value->kind == TREE_ROW || value->kind == TREE_SOURCE;
}

/* A sql_tracer.draws_find.  SQLite may put the expression of an alias or a view in its place. */
static kiln_status
draws_find(struct sql_tracer *tracer, const struct sql_node *value, uint8_t *draws_out)
{
    struct sql_origin origin = {0};
    kiln_status rc = KILN_OK;

    *draws_out = 0;
    for (const struct sql_node *at = value; at != NULL;
         at = evaluated_next(&tracer->sources, value, at)) {
        if (at->kind == TREE_COLUMN)
            SQL_TRY(sql_origin_find(tracer, at, &origin));
        if (at->kind == TREE_COLUMN && origin.draws != 0)
            *draws_out |= DRAWS | DRAWS_BY_ROW;
        else if (sql_call_varies(tracer->sources.sql, at))
            *draws_out |= DRAWS | (sql_node_has(value, TREE_COLUMN) ? DRAWS_BY_ROW : 0);
    }
    if (*draws_out != 0 && sql_node_bare(value)->kind == TREE_COLUMN)
        *draws_out |= origin.draws;
    else if (*draws_out != 0 && (may_have_affinity(value) || sql_node_has(value, TREE_COLLATE)))
        *draws_out |= DRAWS_WITH_AFFINITY;
out:
    return rc;
}

/* The COLUMN that an operand is, or that its row value begins with; NULL: there is none. */
static const struct sql_node *
column_of(const struct sql_node *operand)
{
    while (operand != NULL && (operand->kind == TREE_PARENS || operand->kind == TREE_COLLATE ||
                               operand->kind == TREE_ROW))
        operand = operand->first;
    return operand != NULL && operand->kind == TREE_COLUMN ? operand : NULL;
}

/* ---- the form of a comparison ---------------------------------------------------------------- */

/* Must SQLite search again for each row of another table, whatever the order of the tables? */
static bool
is_repeated(const struct sql_sources *sources, const struct sql_node *comparison,
            const struct sql_node *searched)
{
    if (sql_node_clause(comparison)->kind == TREE_ON &&
        (sources->tree->joins & (TREE_LEFT | TREE_RIGHT)) != 0)
        return true;
    SQL_EACH_CHILD (operand, comparison)
        if (operand != searched && sql_node_has(operand, TREE_COLUMN))
            return true;
    for (const struct sql_node *up = comparison; up != NULL; up = up->parent)
        if (up->kind == TREE_QUERY && is_correlated(sources, up))
            return true;
    return false;
}

/* SQLite copies the parts of a row value, and makes an IN from an OR on one column.  Each copy of a
 * subquery would have its own value. */
static bool
may_be_copied(const struct sql_node *comparison, const struct sql_node *name)
{
    const struct sql_node *all = comparison;

    while (all->parent->kind == TREE_PARENS || all->parent->kind == TREE_OR)
        all = all->parent;
    SQL_EACH_NODE (at, all, TREE_BIT(TREE_COLUMN))
        if (at != name && sql_tokens_name_alike(at->name, name->name))
            return true;
    return sql_node_bare(comparison->first)->kind == TREE_ROW;
}

/* A comparison of the column `origin` with operands that draw. */
struct drawn {
    const struct sql_node *comparison, *searched;
    struct sql_origin origin;
    uint8_t draws;
};

static enum form
form_choose(const struct sql_sources *sources, const struct drawn *drawn)
{
    const struct sql_node *comparison = drawn->comparison;
    const struct sql_table *table = drawn->origin.table;
    const struct sql_column *column = drawn->origin.column;
    const kiln_type type =
        column != NULL ? sql_type_of(table, (int)(column - table->columns)) : KILN_INT;
    const bool has_index = column == NULL || column->alias || column->in_index ||
                           column - table->columns == table->key_column;
    const bool by_row = (drawn->draws & DRAWS_BY_ROW) != 0;
    const bool compares = comparison->kind == TREE_COMPARE;
    /* SQLite would make an automatic index for such a key. */
    const bool joins = by_row && compares &&
                       (comparison->op == SQLITE_INDEX_CONSTRAINT_EQ ||
                        comparison->op == SQLITE_INDEX_CONSTRAINT_IS);

    if (!(has_index || joins) || drawn->origin.of_each || comparison->negated ||
        comparison->op == SQLITE_INDEX_CONSTRAINT_NE ||
        comparison->op == SQLITE_INDEX_CONSTRAINT_ISNOT ||
        may_be_copied(comparison, column_of(drawn->searched)))
        return FOR_EACH_ROW;
    if (!sql_type_has_texts(type) && (compares || comparison->kind == TREE_BETWEEN) &&
        (type != KILN_DATETIME || !sql_node_has(sources->tree->root, TREE_CAST)))
        return AS_WRITTEN;
    if (!by_row && !is_repeated(sources, comparison, drawn->searched))
        return IN_SUBQUERY;
    return compares && sql_type_has_texts(type) && column->collation == NULL &&
                   !drawn->origin.collated && (drawn->draws & DRAWS_WITH_AFFINITY) == 0
               ? WITH_COLLATION
               : FOR_EACH_ROW;
}

/* Moves to the next comparison of a column with an operand that draws.  Zero *drawn to begin.
 * drawn->comparison is NULL after the last. */
static kiln_status
drawn_next(struct sql_tracer *tracer, struct drawn *drawn)
{
    const struct sql_node *root = tracer->sources.tree->root, *at = drawn->comparison;
    kiln_status rc = KILN_OK;

    tracer->draws_find = draws_find;
    while ((drawn->comparison = at = sql_node_find_inner(root, at, COMPARING)) != NULL) {
        for (const struct sql_node *side = sql_node_clause(at) != NULL ? at->first : NULL;
             side != NULL; side = at->kind == TREE_COMPARE ? side->next : NULL) {
            *drawn = (struct drawn){.comparison = at, .searched = side};
            if (column_of(side) == NULL)
                continue;
            SQL_EACH_CHILD (operand, at) {
                uint8_t draws = 0;

                SQL_TRY(operand != side ? draws_find(tracer, operand, &draws) : KILN_OK);
                drawn->draws |= draws;
            }
            if (drawn->draws != 0)
                SQL_TRY(sql_origin_find(tracer, column_of(side), &drawn->origin));
            if (drawn->origin.column != NULL || drawn->origin.of_each ||
                (drawn->draws != 0 && sql_token_names_rowid(column_of(side)->name)))
                goto out;
        }
    }
out:
    return rc;
}

/* Most statements have no such call, and need no tracing. */
static bool
may_draw(kiln_sql *sql, const struct sql_tree *tree)
{
    if (!tree->is_whole || (tree->root->kinds & (TREE_BIT(TREE_WHERE) | TREE_BIT(TREE_ON))) == 0)
        return false;
    SQL_EACH_NODE (call, tree->root, TREE_BIT(TREE_CALL)) {
        const struct sql_node *up = call;

        while (sql_node_is_value(up) && up->kind != TREE_QUERY)
            up = up->parent;
        /* No condition sees a result of the outermost query that has no alias. */
        const bool is_unseen =
            up->kind == TREE_RESULT && up->name.size == 0 && sql_node_begins(up->parent->parent);

        if (!is_unseen && sql_call_varies(sql, call))
            return true;
    }
    return sql_tree_names_view(sql, tree);
}

/* ---- correcting a tree ----------------------------------------------------------------------- */

/* SQLite copies the bounds of a BETWEEN too, so that becomes two comparisons. */
static void
between_split(const struct sql_node *between, struct sql_edits *edits)
{
    const uint32_t column = sql_hole(edits, between->first);
    const uint32_t low = sql_hole(edits, between->first->next);
    const uint32_t high = sql_hole(edits, between->last);

    sql_edit_replace(edits, between,
                     sqlite3_mprintf("@%u >= @%u AND @%u <= @%u", column, low, column, high));
}

static void
comparison_correct(const struct sql_sources *sources, const struct drawn *drawn,
                   struct sql_edits *edits)
{
    const struct sql_node *comparison = drawn->comparison;
    const struct sql_node *other =
        drawn->searched == comparison->first ? comparison->last : comparison->first;
    const enum form form = form_choose(sources, drawn);

    if (form == FOR_EACH_ROW)
        sql_edit_replace(edits, comparison, sqlite3_mprintf("+@0"));
    if (form == WITH_COLLATION)
        sql_edit_replace(edits, other, sqlite3_mprintf("@0 COLLATE " SQL_DRAWN_COLLATION));
    for (const struct sql_node *at = comparison; form == IN_SUBQUERY && at != NULL;) {
        const bool varies = sql_call_varies(sources->sql, at);

        if (varies)
            sql_edit_replace(edits, at, sqlite3_mprintf("(SELECT @0)"));
        at = varies ? sql_node_skip(comparison, at) : evaluated_next(sources, comparison, at);
    }
    if (form == IN_SUBQUERY && comparison->kind == TREE_BETWEEN)
        between_split(comparison, edits);
}

kiln_status
sql_varying_correct(struct sql_tracer *tracer)
{
    struct sql_edits edits = {0};
    struct drawn drawn = {0};
    kiln_status rc;

    if (!may_draw(tracer->sources.sql, tracer->sources.tree))
        return KILN_OK;
    SQL_TRY(sql_read(tracer->sources.sql));
    while ((rc = drawn_next(tracer, &drawn)) == KILN_OK && drawn.comparison != NULL)
        comparison_correct(&tracer->sources, &drawn, &edits);
out:
    return sql_tracer_edit(tracer, &edits, rc);
}

/* ---- a corrected condition ------------------------------------------------------------------- */

enum sql_drawing
sql_varying_drawing(const struct sql_table *table, const struct sql_condition *condition,
                    const char *collation)
{
    const kiln_type type = sql_type_of(table, condition->column);
    const bool is_seen = sql_text_compiled(table->sql) != NULL;

    if (strcmp(collation, SQL_DRAWN_COLLATION) != 0 || condition->literal ||
        condition->relation == SQLITE_INDEX_CONSTRAINT_ISNULL ||
        condition->relation == SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
        return SQL_DRAWS_NOTHING;
    return condition->relation == SQL_IN || condition->folded || condition->collation != 0 ||
                   type == SQL_INFERRED || (!is_seen && sql_condition_hazards(type, condition) != 0)
               ? SQL_DRAWS_EACH_ROW
               : SQL_DRAWS_ONCE;
}
