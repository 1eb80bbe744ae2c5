/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_random.c -- finds random calls, and the columns that they are compared with.
 *
 * A *random operand* gives another value each time.  SQLite *draws* it once for each search of an
 * index, and otherwise once for each row.  A virtual table that searches for one value, and lets
 * SQLite check the rows against another, would lose rows.  So a condition with such an operand is:
 *   - left to SQLite, if no index has its column;
 *   - evaluated by the table alone, if the table can do so exactly;
 *   - refused otherwise.
 *
 * xBestIndex does not see operands, so this file reads the statement's tree.  sql_draws.c finds the
 * operands that an alias or a view hides.
 */
#include "sql/syntax/sql_tree.h"

const char *const sql_random_functions[] = {"random", "randomblob", "rand",
                                            "uuidv4", "uuidv7",     NULL};

bool
sql_node_calls_random(const struct sql_node *node)
{
    return sql_node_calls(node, sql_random_functions);
}

bool
sql_query_names_outer(const struct sql_node *query)
{
    SQL_EACH_NODE (at, query, TREE_BIT(TREE_COLUMN))
        if (at->qualifier.size > 0 && !sql_node_names_source(query, at->qualifier))
            return true;
    return false;
}

static bool
is_in_condition(const struct sql_node *node)
{
    while (node != NULL && node->kind != TREE_WHERE && node->kind != TREE_ON &&
           node->kind != TREE_HAVING && node->kind != TREE_SELECT)
        node = node->parent;
    return node != NULL && node->kind != TREE_SELECT;
}

/* Is the operand the column, or a row value that has it? */
static bool
operand_names(const struct sql_node *operand, const char *column)
{
    for (const struct sql_node *at = operand; at != NULL;) {
        if (at->kind == TREE_COLUMN && (column == NULL || sql_token_names(at->name, column)))
            return true;
        const bool passes =
            at->kind == TREE_PARENS || at->kind == TREE_COLLATE || at->kind == TREE_ROW;

        at = passes && at->first != NULL ? at->first : sql_node_skip(operand, at);
    }
    return false;
}

static bool
compares_column(const struct sql_node *node, const char *column, bool needs_in)
{
    if (node->kind != TREE_IN &&
        (needs_in ||
         (node->kind != TREE_COMPARE && node->kind != TREE_BETWEEN && node->kind != TREE_PATTERN)))
        return false;
    SQL_EACH_CHILD (operand, node)
        if (operand_names(operand, column))
            return is_in_condition(node);
    return false;
}

/* SQLite runs a subquery that is not correlated only once.  It also makes a list from equalities
 * with OR. */
bool
sql_tree_draws_for(const struct sql_tree *tree, const char *column, bool is_list)
{
    if (tree == NULL)
        return true;
    const bool needs_in = is_list && !sql_node_has(tree->root, TREE_OR);

    SQL_EACH_NODE (call, tree->root, TREE_BIT(TREE_CALL)) {
        if (!sql_node_calls_random(call))
            continue;
        for (const struct sql_node *up = call->parent;
             up != NULL && (up->kind != TREE_QUERY || sql_query_names_outer(up)); up = up->parent)
            if (compares_column(up, column, needs_in))
                return true;
    }
    return false;
}
