/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_first_rows.c -- see sql/rewrite/sql_first_rows.h.
 *
 * They apply if all keys of the order are columns of the first table, which is the *leader*.
 * - A key whose null is high gets a null test (sql/catalog/sql_null_tests.h).
 * - A condition that begins a page after a key gets a seek (sql/read/sql_seek.h).
 * - SQLite compares join orders by the cost of all their rows, whatever the LIMIT.  If each row of
 *   the leader needs one search of every other table, the joins become CROSS JOIN.  That keeps the
 *   leader in the outer loop.
 *
 * SQLite offers a table only a whole order.  If just the first key is a column of the leader, it
 * would sort all rows.  So the query gets a *bound*: a copy with that key alone finds its last value
 * within the LIMIT, and a seek leaves out the leader's rows after it.  For ORDER BY a.x, b.y LIMIT 9:
 *
 *     ... AND kiln$key_seek_1(a.x, (SELECT k FROM (SELECT a.x k FROM ... ORDER BY 1 LIMIT 9)
 *                                   ORDER BY k IS NULL DESC, k DESC LIMIT 1))
 *
 * A seek would lose the rows with a null key.  If the copy finds one, there is no bound.
 */
#include "sql/rewrite/sql_first_rows.h"

#include "sql/catalog/sql_null_tests.h"
#include "sql/read/sql_seek.h"
#include "sql/resolve/sql_functions.h"

enum { TESTED_COLUMNS_MAX = 63, BOUNDED_ROWS_MAX = 1 << 20, HOLE_BYTES = 16 };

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
    const char *direction = (key->op & TREE_DESCENDING) != 0 ? " DESC" : "";
    const ptrdiff_t number = column - table->columns;

    if (number >= TESTED_COLUMNS_MAX ||
        table->column_count + TESTED_COLUMNS_MAX > SQL_COLUMNS_MAX || column->path_count == 0 ||
        sql_column_is_json(column) || table->imposed || (table->inferred && !table->is_listed))
        return;
    if ((table->null_tests >> number & 1) != 0) {
        sql_edit_replace(edits, key,
                         sqlite3_mprintf("%.*s.\"" SQL_NULL_TEST_PREFIX "%w\"%s, @%u%s",
                                         (int)name.size, name.text, column->name, direction,
                                         sql_hole(edits, key->first), direction));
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
           sql_sources_compare_alike(other, from, source, key);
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

/* False: the leader may not be the best table to begin with. */
static bool
joins_fix(const struct sql_sources *sources, const struct sql_node *from, struct sql_edits *edits)
{
    const struct sql_node *where = sql_node_child(from->parent, TREE_WHERE);

    for (const struct sql_node *at = from->first->next; at != NULL; at = at->next->next)
        if (at->kind != TREE_SOURCE || (at->op & TREE_NATURAL) != 0 || at->next == NULL ||
            (at->op == 0 ? !is_lookup(sources, at) : at->next->kind != TREE_ON))
            return false;
    if (where != NULL && filters_others(sources, where, &sources->items[from->first->number]))
        return false;
    for (const struct sql_node *at = from->first; at->next != NULL; at = at->next)
        if (at->next->kind == TREE_SOURCE && at->next->op == 0)
            sql_edit_join(edits, at->next, "CROSS JOIN");
    return true;
}

/* The column of the first key, if the leader has an index on it and there is a LIMIT; else NULL. */
static const struct sql_column *
first_key_find(const struct sql_sources *sources, const struct sql_node *select)
{
    const struct sql_node *query = select->parent, *from = sql_node_child(select, TREE_FROM);
    const struct sql_node *order = sql_node_child(query, TREE_ORDER);

    if (order == NULL || from == NULL || sql_node_child(query, TREE_LIMIT) == NULL ||
        sql_query_select(query) != select || select->is_distinct ||
        sql_node_child(select, TREE_GROUP) != NULL || (sources->tree->joins & TREE_RIGHT) != 0)
        return NULL;
    const struct sql_column *column =
        column_of(sources, key_value(select, order->first), &sources->items[from->first->number]);

    return column != NULL && column->in_index ? column : NULL;
}

static bool
has_all_keys(const struct sql_sources *sources, const struct sql_node *select,
             const struct sql_source *leader)
{
    SQL_EACH_CHILD (key, sql_node_child(select->parent, TREE_ORDER))
        if (column_of(sources, key_value(select, key), leader) == NULL)
            return false;
    return true;
}

void
sql_first_rows_tune(const struct sql_sources *sources, const struct sql_node *select,
                    struct sql_edits *edits)
{
    if (first_key_find(sources, select) == NULL)
        return;
    const struct sql_node *from = sql_node_child(select, TREE_FROM);
    struct sql_seek_order seek = {.source = &sources->items[from->first->number]};
    bool seeks = true;

    if (!has_all_keys(sources, select, seek.source))
        return;
    SQL_EACH_CHILD (key, sql_node_child(select->parent, TREE_ORDER)) {
        const struct sql_column *column = column_of(sources, key_value(select, key), seek.source);

        if (key->op == TREE_NULLS_LAST || key->op == (TREE_DESCENDING | TREE_NULLS_FIRST))
            null_test_add(seek.source, column, key, edits);
        seeks &= seek.count < SQL_SEEK_COLUMNS_MAX && sql_seek_takes(seek.source, column);
        if (seeks) {
            seek.descending |= (uint32_t)(key->op & TREE_DESCENDING) << seek.count;
            seek.columns[seek.count++] = column;
        }
    }
    if (sql_node_child(select, TREE_WHERE) != NULL)
        sql_seek_hint(sources, &seek, sql_node_child(select, TREE_WHERE), edits);
    (void)joins_fix(sources, from, edits);
}

/* ---- the bound ------------------------------------------------------------------------------- */

/* Would a copy of this FROM or WHERE give the same rows?  An alias of a result means nothing there. */
static bool
can_copy(const struct sql_sources *sources, const struct sql_node *clause)
{
    const struct sql_source *source;

    SQL_EACH_NODE (at, clause, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_SOURCE))
        if (at->kind == TREE_COLUMN ? sql_sources_resolve(sources, at, &source) == NULL
                                    : !sql_source_is_own(sources->sql, &sources->items[at->number]))
            return false;
    /* These operators may call a function of the program. */
    SQL_EACH_NODE (at, clause, TREE_BIT(TREE_PATTERN) | TREE_BIT(TREE_INFIX))
        if (sql_token_is(at->name, "REGEXP") || strncmp(at->name.text, "->", 2) == 0)
            return false;
    return !sql_node_has(clause, TREE_QUERY);
}

static bool
can_bound(const struct sql_sources *sources, const struct sql_node *select)
{
    const struct sql_node *query = select->parent, *where = sql_node_child(select, TREE_WHERE);

    if (select->last->kind > TREE_WHERE || sql_node_has(query, TREE_WINDOW))
        return false;
    SQL_EACH_CHILD (count, sql_node_child(query, TREE_LIMIT))
        if (count->kind != TREE_NUMBER && count->kind != TREE_PARAMETER)
            return false;
    SQL_EACH_NODE (call, query, TREE_BIT(TREE_CALL))
        if (!sql_call_is_plain(sources->sql, call))
            return false;
    return can_copy(sources, sql_node_child(select, TREE_FROM)) &&
           (where == NULL || can_copy(sources, where));
}

/* The number of rows up to the end of the page.  An unusual LIMIT or OFFSET gives 0: no bound. */
static void
rows_write(const struct sql_node *limit, struct sql_edits *edits, sqlite3_str *text)
{
    char first[HOLE_BYTES], second[HOLE_BYTES] = "0";

    sqlite3_snprintf(sizeof(first), first, "@%u", sql_hole(edits, limit->first));
    if (limit->count > 1)
        sqlite3_snprintf(sizeof(second), second, "@%u", sql_hole(edits, limit->last));
    sqlite3_str_appendf(text,
                        "CASE WHEN %s BETWEEN 0 AND %d AND %s BETWEEN 0 AND %d AND "
                        "typeof(%s + %s) = 'integer' THEN %s + %s ELSE 0 END",
                        first, BOUNDED_ROWS_MAX, second, BOUNDED_ROWS_MAX, first, second, first,
                        second);
}

static char *
bound_write(kiln_sql *sql, const struct sql_node *select, struct sql_edits *edits)
{
    const struct sql_node *key = sql_node_child(select->parent, TREE_ORDER)->first;
    const struct sql_node *where = sql_node_child(select, TREE_WHERE);
    const struct sql_span column = key_value(select, key)->span, direction = sql_node_tail(key);
    const bool descends = (key->op & TREE_DESCENDING) != 0;
    sqlite3_str *text = sqlite3_str_new(NULL);

    sql_seek_call_write(sql, 0, !descends, column, text);
    sqlite3_str_appendf(text, "(SELECT kiln$k FROM (SELECT %.*s kiln$k FROM ", SQL_SPAN(column));
    sql_from_write(edits, sql_node_child(select, TREE_FROM), text);
    if (where != NULL)
        sqlite3_str_appendf(text, " WHERE @%u", sql_hole(edits, where->first));
    sqlite3_str_appendf(text, " ORDER BY 1 %.*s LIMIT ", SQL_SPAN(direction));
    rows_write(sql_node_child(select->parent, TREE_LIMIT), edits, text);
    sqlite3_str_appendf(text, ") ORDER BY kiln$k IS NULL DESC, kiln$k %s LIMIT 1))",
                        descends ? "" : "DESC");
    return sqlite3_str_finish(text);
}

static void
bound_add(const struct sql_sources *sources, const struct sql_node *select, struct sql_edits *edits)
{
    const struct sql_column *column = first_key_find(sources, select);

    if (column == NULL)
        return;
    const struct sql_node *from = sql_node_child(select, TREE_FROM);
    const struct sql_source *leader = &sources->items[from->first->number];

    if (has_all_keys(sources, select, leader) || !sql_seek_takes(leader, column) ||
        !can_bound(sources, select) || !joins_fix(sources, from, edits))
        return;
    sql_edit_require(edits, select, bound_write(sources->sql, select, edits));
}

/* A statement that writes might change the rows after it has computed a bound. */
kiln_status
sql_first_rows_bound(struct sql_tracer *tracer)
{
    const struct sql_sources *sources = &tracer->sources;
    const struct sql_tree *tree = sources->tree;
    struct sql_edits edits = {0};

    if (sources->sql->remote != NULL || !tree->is_whole || !sql_tree_only_reads(tree))
        return KILN_OK;
    SQL_EACH_NODE (limit, tree->root, TREE_BIT(TREE_LIMIT))
        if (sql_query_select(limit->parent) != NULL)
            bound_add(sources, sql_query_select(limit->parent), &edits);
    return sql_tracer_edit(tracer, &edits, KILN_OK);
}
