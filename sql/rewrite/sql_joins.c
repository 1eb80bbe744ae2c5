/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_joins.c -- see sql/rewrite/sql_joins.h. */
#include "sql/rewrite/sql_joins.h"

enum { JOINED_MAX = 64 }; /* as in SQLite */
enum { FEW_ROWS = 1000 };

/* ---- LEFT JOIN ------------------------------------------------------------------------------- */

/* Is the term false or null whenever this operand is null? */
static bool
needs_operand(const struct sql_node *term, const struct sql_node *operand)
{
    if (term->kind == TREE_COMPARE)
        return term->op != SQLITE_INDEX_CONSTRAINT_IS && term->op != SQLITE_INDEX_CONSTRAINT_ISNOT;
    if (operand != term->first)
        return false;
    return term->kind == TREE_ISNULL
               ? term->negated
               : (term->kind == TREE_BETWEEN || term->kind == TREE_IN) && !term->negated;
}

/* Does a WHERE or ON drop the rows in which all columns of the source are null? */
static bool
needs_source(const struct sql_sources *sources, const struct sql_node *clause,
             const struct sql_source *source, bool by_index)
{
    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(clause->first, at)) != NULL;) {
        SQL_EACH_CHILD (operand, at) {
            const struct sql_source *found = NULL;
            const struct sql_column *column =
                needs_operand(at, operand)
                    ? sql_sources_resolve(sources, sql_node_bare(operand), &found)
                    : NULL;

            if (column != NULL && found == source && (column->in_index || !by_index))
                return true;
        }
    }
    return false;
}

/*
 * The ON of an inner join filters as the WHERE does, so one reduced join may allow an earlier one.
 * With ORDER BY and LIMIT, the written order of the tables can end early.  It is then given up only
 * for a column with an index.
 */
static void
from_reduce(const struct sql_sources *sources, const struct sql_node *from, struct sql_edits *edits)
{
    const struct sql_node *query = from->parent->parent, *joined[JOINED_MAX], *clauses[JOINED_MAX];
    const bool by_index =
        sql_node_child(query, TREE_ORDER) != NULL && sql_node_child(query, TREE_LIMIT) != NULL;
    uint32_t count = 0, clause_count = 0;

    if ((clauses[0] = sql_node_child(from->parent, TREE_WHERE)) != NULL)
        clause_count++;
    for (const struct sql_node *at = from->first->next; at != NULL; at = at->next)
        if (at->kind == TREE_SOURCE && count < JOINED_MAX - 1)
            joined[count++] = at;
    while (count-- > 0) {
        const struct sql_node *node = joined[count];
        bool is_inner = node->op == 0;

        if (node->next == NULL || node->next->kind != TREE_ON)
            continue;
        for (uint32_t i = 0; i < clause_count && !is_inner && node->op == TREE_LEFT; i++)
            is_inner = needs_source(sources, clauses[i], &sources->items[node->number], by_index);
        if (is_inner && node->op != 0)
            sql_edit_join(edits, node, "JOIN");
        if (is_inner)
            clauses[clause_count++] = node->next;
    }
}

/* ---- IN -------------------------------------------------------------------------------------- */

static bool
is_plain(const struct sql_column *column)
{
    return column != NULL && column->collation == NULL && column->declared != NULL &&
           !column->hidden && sql_conversion_of(column) == SQL_CONVERTS_NOTHING;
}

/* Does an equality with a constant, on an indexed column, leave few rows of the source? */
static bool
is_searched(const struct sql_sources *sources, const struct sql_node *where,
            const struct sql_source *source)
{
    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(where->first, at)) != NULL;) {
        const struct sql_source *found = NULL;
        const struct sql_column *column = at->kind == TREE_COMPARE &&
                                                  at->op == SQLITE_INDEX_CONSTRAINT_EQ &&
                                                  at->last->kind <= TREE_PARAMETER
                                              ? sql_sources_resolve(sources, at->first, &found)
                                              : NULL;

        if (column != NULL && found == source && column->in_index)
            return true;
    }
    return false;
}

/* Would a search for each outer row cost clearly more than one copy of the inner values? */
static bool
outnumbers(const struct sql_table *outer, const struct sql_table *inner)
{
    return outer->planned_rows > FEW_ROWS && outer->planned_rows / 2 > inner->planned_rows;
}

/*
 * Replaces a conjunct `x [NOT] IN (SELECT c FROM t)`.  A plain IN stays if its values may be the
 * best way to find the rows.  NOT IN is true for every x if `t` is empty, and for none if a c is null.
 */
static void
in_replace(const struct sql_sources *sources, const struct sql_node *where,
           const struct sql_node *in, struct sql_edits *edits)
{
    const struct sql_node *select = in->last->count == 1 ? sql_query_select(in->last) : NULL;
    const struct sql_node *from = sql_node_child(select, TREE_FROM);
    const struct sql_source *outer = NULL, *inner = NULL;

    if (select == NULL || from == NULL || select->count != 2 || select->first->count != 1 ||
        from->count != 1)
        return;
    const struct sql_column *x = sql_sources_resolve(sources, in->first, &outer);
    const struct sql_column *c = sql_sources_resolve(sources, select->first->first->first, &inner);

    if (!is_plain(x) || !is_plain(c) || inner->node != from->first || !c->in_index ||
        !sql_sources_compare_alike(outer, x, inner, c) ||
        !((in->negated && !outnumbers(outer->table, inner->table)) ||
          is_searched(sources, where, outer)))
        return;
    const struct sql_token name = sql_source_name(outer->node);

    if (outer->node->parent->parent->kind != TREE_SELECT || sql_token_names(name, "kiln$in"))
        return; /* another alias would hide that name */
    char *rows = sqlite3_mprintf("EXISTS (SELECT 1 FROM main.\"%w\" kiln$in", inner->table->name);
    char *value = sqlite3_mprintf("%.*s.\"%w\"", (int)name.size, name.text, x->name), *text = NULL;

    if (rows != NULL && value != NULL)
        text = sqlite3_mprintf("%s %s WHERE kiln$in.\"%w\" = %s)", in->negated ? "NOT" : "", rows,
                               c->name, value);
    if (text != NULL && in->negated)
        text = sqlite3_mprintf("%z AND NOT %s WHERE kiln$in.\"%w\" IS NULL) AND (%s IS NOT NULL OR "
                               "NOT %s))",
                               text, rows, c->name, value, rows);
    sql_edit_replace(edits, in, text);
    sqlite3_free(rows);
    sqlite3_free(value);
}

/* A statement that writes might see its own changes through a search, so it keeps its IN. */
kiln_status
sql_joins_tune(struct sql_tracer *tracer)
{
    const struct sql_sources *sources = &tracer->sources;
    const struct sql_tree *tree = sources->tree;
    struct sql_edits edits = {0};

    if (!tree->is_whole || sources->sql->remote != NULL)
        return KILN_OK;
    if (sources->count < 2 || (tree->joins & TREE_RIGHT) != 0)
        return KILN_OK;
    SQL_EACH_NODE (select, tree->root, TREE_BIT(TREE_SELECT)) {
        const struct sql_node *from = sql_node_child(select, TREE_FROM), *at = NULL;
        const struct sql_node *where = sql_node_child(select, TREE_WHERE);

        if (from != NULL && (tree->joins & TREE_LEFT) != 0)
            from_reduce(sources, from, &edits);
        while (where != NULL && sql_tree_only_reads(tree) &&
               (at = sql_conjunct_next(where->first, at)) != NULL)
            if (at->kind == TREE_IN && at->last->kind == TREE_QUERY)
                in_replace(sources, where, at, &edits);
    }
    return sql_tracer_edit(tracer, &edits, KILN_OK);
}
