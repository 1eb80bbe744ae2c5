/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_outlines.c -- see sql/resolve/sql_outlines.h. */
#include "sql/resolve/sql_outlines.h"

#include "sql/resolve/sql_functions.h"

enum { OUTLINED_COLUMNS_MAX = 63 };
enum use { USE_CONTENTS, USE_NULLNESS, USE_SIZE };

static const struct sql_node *
user_of(const struct sql_node *value)
{
    while (value->parent->kind == TREE_PARENS)
        value = value->parent;
    return value->parent;
}

/* What its user needs of a COLUMN, if the user's function is SQLite's own. */
static enum use
use_of(const struct sql_node *value)
{
    static const char *const counts[] = {"count", NULL};
    static const char *const sizes[] = {"length", "octet_length", "typeof", NULL};
    const struct sql_node *up = user_of(value);

    if (up->kind == TREE_ISNULL)
        return USE_NULLNESS;
    if (up->kind != TREE_CALL || up->is_distinct || up->count != 1)
        return USE_CONTENTS;
    return sql_node_calls(up, counts)  ? USE_NULLNESS
           : sql_node_calls(up, sizes) ? USE_SIZE
                                       : USE_CONTENTS;
}

/* The bit of the table's column with this name, whichever table the name means; else 0. */
static uint64_t
column_bit(const struct sql_table *table, const struct sql_node *value)
{
    char name[SQL_NAME_BYTES];
    const int number = sql_token_name(value->name, name) ? sql_column_find(table, name) : -1;

    return number >= 0 && number < OUTLINED_COLUMNS_MAX ? UINT64_C(1) << number : 0;
}

/* The length of a text is that of its characters, so it must be read. */
static bool
outline_suffices(const struct sql_table *table, uint64_t bit, const struct sql_node *value)
{
    const struct sql_column *column = &table->columns[__builtin_ctzll(bit)];
    const enum use use = use_of(value);

    return use != USE_CONTENTS && column->path_count == 1 && !sql_column_is_json(column) &&
           (column->type == KILN_BYTES || column->type == KILN_TEXT || column->type == KILN_ANY) &&
           (use != USE_SIZE || !sql_column_is_textual(column)) &&
           (user_of(value)->kind != TREE_CALL ||
            sql_function_traits(table->sql, user_of(value)) == 0);
}

/* Is it the only result of a plain subquery in FROM, on one table?  Its columns keep their names. */
static bool
star_only_passes(const struct sql_node *star)
{
    const struct sql_node *select = star->parent->parent->parent, *query = select->parent;
    const struct sql_node *from = sql_node_child(select, TREE_FROM);

    if (select->kind != TREE_SELECT) /* it is that of a RETURNING */
        return false;
    return from != NULL && from->count == 1 && !sql_node_has(from->first, TREE_FROM) &&
           select->first->count == 1 && !select->is_distinct &&
           sql_node_child(select, TREE_GROUP) == NULL && query->count == 1 &&
           query->parent->kind == TREE_SOURCE;
}

static bool
reads_unnamed(const struct sql_tree *tree)
{
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_STAR) | TREE_BIT(TREE_IN))
        if (at->kind == TREE_IN ? at->last->kind == TREE_SOURCE
                                : at->parent->kind == TREE_RESULT && !star_only_passes(at))
            return true;
    return (tree->joins & TREE_NATURAL) != 0 || sql_node_has(tree->root, TREE_USING);
}

static void
uses_collect(const struct sql_table *table, const struct sql_tree *tree, struct sql_choice *choice)
{
    uint64_t outlined = 0;

    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_ISNULL) | TREE_BIT(TREE_CALL))
        if (at->first != NULL && sql_node_bare(at->first)->kind == TREE_COLUMN &&
            use_of(at->first) != USE_CONTENTS)
            outlined |= column_bit(table, sql_node_bare(at->first));
    outlined &= choice->used;
    if (outlined == 0 || reads_unnamed(tree) || sql_tree_names_view(table->sql, tree))
        return;
    SQL_EACH_NODE (value, tree->root, TREE_BIT(TREE_COLUMN)) {
        const uint64_t bit = column_bit(table, value);

        if ((bit & outlined) == 0)
            continue;
        if (!outline_suffices(table, bit, value))
            outlined &= ~bit;
        else if (use_of(value) == USE_SIZE)
            choice->flags |= SQL_PLAN_MEASURES;
    }
    choice->outlined = outlined;
}

static uint64_t
unnamed_find(const struct sql_table *table, const struct sql_tree *tree)
{
    char name[SQL_NAME_BYTES];
    uint64_t named = table->key_column >= 0 ? UINT64_C(1) << table->key_column % 64 : 0;

    if (reads_unnamed(tree) || sql_tree_names_view(table->sql, tree))
        return 0;
    SQL_EACH_NODE (value, tree->root, TREE_BIT(TREE_COLUMN)) {
        const int number = sql_token_name(value->name, name) ? sql_column_find(table, name) : -1;

        if (number >= OUTLINED_COLUMNS_MAX)
            named |= UINT64_C(1) << number % 64;
    }
    return ~named;
}

/* A nested statement that SQLite compiles again would be taken for the outer one. */
void
sql_outlines_choose(const struct sql_table *table, struct sql_choice *choice)
{
    kiln_sql *sql = table->sql;
    const char *text = sql->depth == 0 ? sql_text_compiled(sql) : sql->compiling;
    struct sql_tree *tree =
        text != NULL && choice->used != UINT64_MAX ? sql_tree_try(sql, text) : NULL;

    if (tree != NULL)
        uses_collect(table, tree, choice);
    if (tree != NULL && choice->used >> OUTLINED_COLUMNS_MAX != 0)
        choice->unnamed = unnamed_find(table, tree);
    sql_tree_release(tree);
}
