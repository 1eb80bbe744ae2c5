/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_affinities.c -- finds the operands that may bring an affinity into a comparison.
 *
 * xFilter gets the value of an operand, but not its affinity.  Only a column, a subquery and a CAST
 * have one.  Where none of them can be the operand, a condition needs no widening.
 *
 * Given `a = b AND b = ?`, SQLite passes the parameter as the operand for `a`, with b's affinity.
 */
#include "sql/resolve/sql_sources.h"
#include "sql/sql_read_internal.h"

/* Has it the affinity of its first child? */
static bool
passes_affinity(const struct sql_node *node)
{
    static const char *const hints[] = {"likely", "unlikely", "likelihood", NULL};

    return node->kind == TREE_PARENS || node->kind == TREE_COLLATE ||
           (sql_node_calls(node, hints) && node->first != NULL);
}

/* The node that gets the value's affinity. */
static const struct sql_node *
user_of(const struct sql_node *value)
{
    do
        value = value->parent;
    while (passes_affinity(value));
    return value;
}

/* A result of the outermost query is an operand only through its alias. */
static bool
may_be_operand(const struct sql_node *value, const struct sql_node *root)
{
    const struct sql_node *up = user_of(value);

    if (up->kind != TREE_RESULT)
        return up->kind == TREE_COMPARE || up->kind == TREE_BETWEEN || up->kind == TREE_IN ||
               up->kind == TREE_ROW;
    if (up->parent->parent->kind == TREE_SELECT && up->parent->parent->parent->parent != root)
        return true;
    SQL_EACH_NODE (at, root, TREE_BIT(TREE_COLUMN))
        if (sql_tokens_name_alike(at->name, up->name))
            return true;
    return false;
}

bool
sql_may_compare_cast(kiln_sql *sql, const char *text)
{
    struct sql_tree *tree = sql_tree_try(sql, text);
    bool may = false;

    if (tree == NULL)
        return true;
    SQL_EACH_NODE (cast, tree->root, TREE_BIT(TREE_CAST))
        may = may || may_be_operand(cast, tree->root);
    sql_tree_release(tree);
    return may;
}

/* Can the session's statements read a text from a column with numeric affinity? */
static bool
has_numeric_texts(const kiln_sql *sql)
{
    for (size_t t = 0; t < sql->table_count; t++)
        for (uint32_t i = 0; i < sql->tables[t]->column_count; i++)
            if (sql_type_of(sql->tables[t], (int)i) == SQL_NUMERIC)
                return true;
    return sql_has_native_names(sql) || !sql->owns_sqlite;
}

const struct sql_node *
sql_affinity_source(const struct sql_node *value)
{
    while (passes_affinity(value))
        value = value->first;
    return value;
}

/* May `own` be the column, and `other` have numeric affinity?  With `is_text` it must be a text. */
static bool
pair_may_convert(const struct sql_sources *sources, const struct sql_column *column,
                 const struct sql_node *own, const struct sql_node *other, bool is_text)
{
    const struct sql_source *source;

    own = sql_affinity_source(own);
    other = sql_affinity_source(other);
    if (own->kind == TREE_ROW || other->kind == TREE_ROW)
        return true;
    const struct sql_column *found = sql_sources_resolve(sources, own, &source);

    if (own->kind != TREE_COLUMN || (found != NULL && found != column))
        return false;
    found = sql_sources_resolve(sources, other, &source);
    if (found != NULL && is_text)
        return sql_type_of(source->table, (int)(found - source->table->columns)) == SQL_NUMERIC;
    if (found != NULL)
        return !sql_column_is_textual(found);
    return other->kind == TREE_COLUMN || other->kind == TREE_QUERY;
}

static bool
may_meet(kiln_sql *sql, const char *text, const struct sql_column *column, bool is_text)
{
    const uint64_t kinds = TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_USING);
    struct sql_sources sources = {0};
    bool may = text == NULL || column->hidden || sql_names_view(sql, text) ||
               sql_sources_find(sql, text, &sources) != KILN_OK || !sources.tree->is_whole ||
               (!is_text && (sources.tree->joins & TREE_NATURAL) != 0);

    for (const struct sql_node *at = NULL;
         !may && (at = sql_node_find(sources.tree->root, at, kinds)) != NULL;) {
        may = at->kind == TREE_USING && !is_text;
        for (const struct sql_node *other = at->first->next; other != NULL; other = other->next)
            may |= (!is_text || sql_node_orders(at)) &&
                   (pair_may_convert(&sources, column, at->first, other, is_text) ||
                    pair_may_convert(&sources, column, other, at->first, is_text));
    }
    sql_sources_free(&sources);
    return may;
}

bool
sql_may_meet_numeric_text(kiln_sql *sql, const char *text, const struct sql_column *column)
{
    return has_numeric_texts(sql) && may_meet(sql, text, column, true);
}

bool
sql_parameter_may_convert(kiln_sql *sql, const char *text, const struct sql_column *column)
{
    return text == NULL || sql_may_compare_cast(sql, text) || may_meet(sql, text, column, false);
}
