/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_first_rows.c -- see sql/parse/sql_first_rows.h.
 *
 * They apply if all keys of the order are columns of the first table, which is the *leader*.
 * - A key whose null is high gets a null test (sql/read/sql_null_tests.h).
 * - A condition that begins a page after a key gets a seek (sql/read/sql_seek.h).
 * - SQLite compares join orders by the cost of all their rows, whatever the LIMIT.  If each row of
 *   the leader needs one search of every other table, the joins become CROSS JOIN.  That keeps the
 *   leader in the outer loop.
 */
#include "sql/parse/sql_first_rows.h"

#include "sql/read/sql_null_tests.h"
#include "sql/read/sql_seek.h"

enum { TESTED_COLUMNS_MAX = 63 };

/* A star's columns count as aliases, so those of another table may hide the leader's. */
static bool
star_may_hide(const struct sql_node *select)
{
    const struct sql_token leader = sql_source_name(sql_node_child(select, TREE_FROM)->first);

    SQL_EACH_CHILD (result, select->first)
        if (result->first->kind == TREE_STAR)
            return result->first->qualifier.size > 0 &&
                   !sql_tokens_name_alike(result->first->qualifier, leader);
    return false;
}

/* The value that a KEY means, which may be a result by its number or alias; NULL: unknown. */
static const struct sql_node *
key_value(const struct sql_node *select, const struct sql_node *key)
{
    const struct sql_node *result = select->first->first;
    int64_t place;

    if (key->first->kind == TREE_COLUMN) {
        result =
            key->first->qualifier.size == 0 ? sql_result_named(select, key->first->name) : NULL;
        if (result == NULL)
            return key->first->qualifier.size == 0 && star_may_hide(select) ? NULL : key->first;
        return !sql_node_has(select->first, TREE_STAR) ? result->first : NULL;
    }
    if (!sql_node_integer(key->first, &place))
        return NULL;
    for (; result != NULL && result->first->kind != TREE_STAR; result = result->next)
        if (--place == 0)
            return result->first;
    return NULL;
}

/* The column of the source that a value is; NULL: it is anything else. */
static const struct sql_column *
column_of(const struct sql_sources *sources, const struct sql_node *value,
          const struct sql_source *source)
{
    const struct sql_source *found = NULL;
    const struct sql_column *column =
        value != NULL ? sql_sources_resolve(sources, value, &found) : NULL;

    return found == source ? column : NULL;
}

/* A null test that the table lacks comes with its next version, which compiles the query again. */
static void
null_test_add(const struct sql_source *leader, const struct sql_column *column,
              const struct sql_node *key, struct sql_edits *edits)
{
    struct sql_table *table = leader->table;
    const struct sql_token name = sql_source_name(leader->node);
    const char *direction = (key->op & TREE_DESCENDING) != 0 ? " DESC " : " ";
    const ptrdiff_t number = column - table->columns;

    if (number >= TESTED_COLUMNS_MAX ||
        table->column_count + TESTED_COLUMNS_MAX > SQL_COLUMNS_MAX || column->path_count == 0 ||
        sql_column_is_json(column) || table->imposed || (table->inferred && !table->is_listed))
        return;
    if ((table->null_tests >> number & 1) != 0) {
        sql_edit_replace(edits, (struct sql_span){key->span.text, key->span.text},
                         sqlite3_mprintf(" %.*s.\"" SQL_NULL_TEST_PREFIX "%w\"%s, ", (int)name.size,
                                         name.text, column->name, direction));
        sql_edit_replace(edits, (struct sql_span){key->first->span.end, key->span.end},
                         sqlite3_mprintf("%s", direction));
    } else if (table->sql->depth == 0) {
        table->null_tests_next |= UINT64_C(1) << number;
        sql_table_outdate(table);
        table->sql->stamp_known = false;
    }
}

/* Has the ON of this source an equality between an indexed column of it and an earlier table? */
static bool
is_lookup(const struct sql_sources *sources, const struct sql_node *node)
{
    const struct sql_source *source = &sources->items[node->number], *other = NULL;

    if (node->next == NULL || node->next->kind != TREE_ON)
        return false;
    const struct sql_node *on = sql_node_bare(node->next->first);

    if (on->kind != TREE_COMPARE || on->op != SQLITE_INDEX_CONSTRAINT_EQ)
        return false;
    const bool is_left = column_of(sources, on->first, source) != NULL;
    const struct sql_column *key = column_of(sources, is_left ? on->first : on->last, source);
    const struct sql_column *from =
        sql_sources_resolve(sources, is_left ? on->last : on->first, &other);

    return key != NULL && key->in_index && from != NULL && other < source &&
           from->type == key->type && from->collation == NULL && key->collation == NULL;
}

/* May a condition on another table leave so few rows that the join should begin there? */
static bool
filters_others(const struct sql_sources *sources, const struct sql_node *where,
               const struct sql_source *leader)
{
    const struct sql_source *source;

    SQL_EACH_NODE (at, where, TREE_BIT(TREE_COLUMN)) {
        const struct sql_column *column = sql_sources_resolve(sources, at, &source);

        if (column == NULL ||
            (source != leader && source->scope == leader->scope &&
             (column->in_index ||
              (at->parent->kind != TREE_ISNULL && sqlite3_strlike("bool%", column->declared, 0)))))
            return true;
    }
    return false;
}

static void
joins_fix(const struct sql_sources *sources, const struct sql_node *from, struct sql_edits *edits)
{
    const struct sql_node *where = sql_node_child(from->parent, TREE_WHERE);

    for (const struct sql_node *at = from->first->next; at != NULL; at = at->next->next)
        if (at->kind != TREE_SOURCE || (at->op & TREE_NATURAL) != 0 || at->next == NULL ||
            (at->op == 0 ? !is_lookup(sources, at) : at->next->kind != TREE_ON))
            return;
    if (where != NULL && filters_others(sources, where, &sources->items[from->first->number]))
        return;
    for (const struct sql_node *at = from->first; at->next != NULL; at = at->next)
        if (at->next->kind == TREE_SOURCE && at->next->op == 0)
            sql_edit_replace(edits, (struct sql_span){at->span.end, at->next->span.text},
                             sqlite3_mprintf(" CROSS JOIN "));
}

void
sql_first_rows_tune(const struct sql_sources *sources, const struct sql_node *select,
                    struct sql_edits *edits)
{
    const struct sql_node *query = select->parent, *from = sql_node_child(select, TREE_FROM);
    const struct sql_node *order = sql_node_child(query, TREE_ORDER);

    if (order == NULL || from == NULL || sql_node_child(query, TREE_LIMIT) == NULL ||
        sql_query_select(query) != select || select->is_distinct ||
        sql_node_child(select, TREE_GROUP) != NULL || (sources->tree->joins & TREE_RIGHT) != 0)
        return;
    const struct sql_source *leader = &sources->items[from->first->number];

    SQL_EACH_CHILD (key, order)
        if (column_of(sources, key_value(select, key), leader) == NULL)
            return;
    if (!column_of(sources, key_value(select, order->first), leader)->in_index)
        return;
    SQL_EACH_CHILD (key, order)
        if (key->op == TREE_NULLS_LAST || key->op == (TREE_DESCENDING | TREE_NULLS_FIRST))
            null_test_add(leader, column_of(sources, key_value(select, key), leader), key, edits);
    if (sql_node_child(select, TREE_WHERE) != NULL)
        sql_seek_hint(sources, leader, sql_node_child(select, TREE_WHERE), edits);
    joins_fix(sources, from, edits);
}
