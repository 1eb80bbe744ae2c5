/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_tuning.c -- corrections that change no result, but let kiln's tables read less.
 *
 * - SQLite asks for all columns in EXISTS (SELECT * ...), though it reads none.  The * becomes 1.
 * - SQLite offers a virtual table no equality that only follows from others, so some join orders
 *   cannot use an index.  Those between numeric columns are added.
 * - SQLite offers no order for min().  So a query whose only aggregate is the minimum of an indexed
 *   column reads a subquery with the first row in that order.
 * - An ORDER BY with a LIMIT gets those of sql_first_rows.c.
 */
#include "sql/resolve/sql_functions.h"
#include "sql/rewrite/sql_first_rows.h"
#include "sql/rewrite/sql_rewrite.h"

enum { EQUAL_COLUMNS_MAX = 32, JOINED_TABLES_MIN = 3 };

kiln_status
sql_stars_drop(struct sql_tracer *tracer)
{
    const struct sql_tree *tree = tracer->sources.tree;
    struct sql_edits edits = {0};

    if (!tree->is_whole)
        return KILN_OK;
    SQL_EACH_NODE (exists, tree->root, TREE_BIT(TREE_EXISTS)) {
        const struct sql_node *select = sql_query_select(exists->first);
        const struct sql_node *star = select != NULL ? select->first->first->first : NULL;

        if (star != NULL && star->kind == TREE_STAR && star->qualifier.size == 0 &&
            !select->is_distinct && sql_node_child(select, TREE_FROM) != NULL &&
            sql_node_child(select, TREE_GROUP) == NULL &&
            sql_node_child(exists->first, TREE_ORDER) == NULL)
            sql_edit_replace(&edits, star, sqlite3_mprintf("1"));
    }
    return sql_tracer_edit(tracer, &edits, KILN_OK);
}

/* ---- equalities that follow from others ------------------------------------------------------ */

/* The numeric columns in the equalities of one WHERE. */
struct equals {
    struct equal {
        const struct sql_source *source;
        const struct sql_column *column;
        struct sql_span text;
        uint32_t stated, implied; /* a bit for each column that it equals */
    } items[EQUAL_COLUMNS_MAX];
    uint32_t count;
};

/* Returns the number of a value in `equals`, or -1. */
static int
equal_add(const struct sql_sources *sources, const struct sql_node *value, struct equals *equals)
{
    struct equal found = {.text = value->span};
    uint32_t number = 0;

    found.column = sql_sources_resolve(sources, value, &found.source);
    if (found.column == NULL || !sql_source_is_numeric(found.source, found.column))
        return -1;
    while (number < equals->count && (equals->items[number].source != found.source ||
                                      equals->items[number].column != found.column))
        number++;
    if (number == equals->count && number < EQUAL_COLUMNS_MAX)
        equals->items[equals->count++] = found;
    return number < equals->count ? (int)number : -1;
}

/* The new conditions repeat the names as they are written, so they mean the same columns. */
static void
equalities_add(const struct sql_sources *sources, const struct sql_node *all,
               struct sql_edits *edits)
{
    struct equals equals = {.count = 0};
    struct equal *items = equals.items;

    for (const struct sql_node *term = NULL; (term = sql_conjunct_next(all, term)) != NULL;) {
        if (term->kind != TREE_COMPARE || term->op != SQLITE_INDEX_CONSTRAINT_EQ)
            continue;
        const int left = equal_add(sources, term->first, &equals);
        const int right = left >= 0 ? equal_add(sources, term->last, &equals) : -1;

        if (right >= 0) {
            items[left].implied = items[left].stated |= UINT32_C(1) << right;
            items[right].implied = items[right].stated |= UINT32_C(1) << left;
        }
    }
    for (uint32_t middle = 0; middle < equals.count; middle++)
        for (uint32_t i = 0; i < equals.count; i++)
            items[i].implied |= (items[i].implied >> middle & 1) != 0 ? items[middle].implied : 0;
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (uint32_t i = 0; i < equals.count; i++)
        for (uint32_t k = 0; k < i; k++)
            if (((items[i].implied & ~items[i].stated) >> k & 1) != 0 &&
                items[i].source != items[k].source)
                sqlite3_str_appendf(text, "%.*s = %.*s AND ", SQL_SPAN(items[i].text),
                                    SQL_SPAN(items[k].text));
    char *added = sqlite3_str_finish(text);

    if (added != NULL)
        sql_edit_replace(edits, all, sqlite3_mprintf("%z@0", added));
}

/* ---- the minimum ----------------------------------------------------------------------------- */

/* The argument of the min() calls in the results.  NULL if they need more than its least value. */
static const struct sql_node *
minimum_find(kiln_sql *sql, const struct sql_node *results)
{
    static const char *const minimum[] = {"min", NULL};
    const struct sql_node *found = NULL;

    if ((results->kinds & (TREE_BIT(TREE_QUERY) | TREE_BIT(TREE_STAR) | TREE_BIT(TREE_WINDOW) |
                           TREE_BIT(TREE_SOURCE))) != 0)
        return NULL;
    SQL_EACH_NODE (at, results, TREE_BIT(TREE_CALL) | TREE_BIT(TREE_COLUMN)) {
        if (at->kind == TREE_CALL) {
            if (sql_node_calls(at, minimum) ? at->count != 1 || at->first->kind != TREE_COLUMN
                                            : !sql_call_is_plain(sql, at))
                return NULL;
            continue;
        }
        if (!sql_node_calls(at->parent, minimum) ||
            at->span.text != (at->qualifier.size > 0 ? at->qualifier : at->name).text ||
            (found != NULL && !sql_values_alike(found, at)))
            return NULL;
        found = at;
    }
    return found;
}

/* A correlated query is left alone, because a hash join may serve it. */
static bool
names_only(const struct sql_sources *sources, const struct sql_node *top,
           const struct sql_source *source)
{
    const struct sql_source *found;

    SQL_EACH_NODE (at, top, TREE_BIT(TREE_COLUMN))
        if (sql_sources_resolve(sources, at, &found) == NULL || found != source)
            return false;
    return true;
}

/* A program may have given one of the names to an aggregate of its own. */
static bool
calls_are_built_in(kiln_sql *sql, const struct sql_node *results)
{
    SQL_EACH_NODE (call, results, TREE_BIT(TREE_CALL))
        if ((sql_function_traits(sql, call) & SQL_FUNCTION_AGGREGATES) != 0)
            return false;
    return true;
}

/* A direct run needs no help for the min() that is the only result of a whole table. */
static void
minimum_order(const struct sql_sources *sources, const struct sql_node *select,
              struct sql_edits *edits)
{
    const struct sql_node *results = select->first, *from = results->next, *query = select->parent;
    const struct sql_source *source;

    if (from == NULL || from->kind != TREE_FROM || from->count != 1)
        return;
    if (query->last != select || sql_query_select(query) != select)
        return;
    if (from->next != NULL && (from->next->kind != TREE_WHERE || from->next->next != NULL))
        return; /* it has a clause other than WHERE */
    const struct sql_node *value = minimum_find(sources->sql, results), *where = from->next;
    const struct sql_column *column =
        value != NULL ? sql_sources_resolve(sources, value, &source) : NULL;

    if (column == NULL || source->node != from->first || !names_only(sources, select, source) ||
        !(column->in_index || column - source->table->columns == source->table->key_column) ||
        (query->parent->kind == TREE_SCRIPT && query->count == 1 && where == NULL &&
         results->count == 1 && results->first->first == value->parent))
        return;
    if (sql_token_names(value->name, "true") || sql_token_names(value->name, "false") ||
        !calls_are_built_in(sources->sql, results)) /* a subquery renames those two columns */
        return;
    const struct sql_token name = sql_source_name(source->node);

    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendf(text, "(SELECT %.*s FROM @0 WHERE ", SQL_SPAN(value->span));
    if (where != NULL)
        sqlite3_str_appendf(text, "@%u AND ", sql_hole(edits, where->first));
    sqlite3_str_appendf(text, "%.*s IS NOT NULL ORDER BY 1 LIMIT 1) AS %.*s", SQL_SPAN(value->span),
                        (int)name.size, name.text);
    sql_edit_replace(edits, from->first, sqlite3_str_finish(text));
    if (where != NULL)
        sql_edit_remove(edits, where);
}

kiln_status
sql_plans_tune(struct sql_tracer *tracer)
{
    const struct sql_sources *sources = &tracer->sources;
    const bool is_local = sources->sql->remote == NULL;
    struct sql_edits edits = {0};

    if (!sources->tree->is_whole)
        return KILN_OK;
    SQL_EACH_NODE (at, sources->tree->root, TREE_BIT(TREE_SELECT) | TREE_BIT(TREE_WHERE)) {
        if (at->kind == TREE_SELECT && is_local)
            sql_first_rows_tune(sources, at, &edits);
        if (at->kind == TREE_SELECT && is_local && sql_node_has(at->first, TREE_CALL))
            minimum_order(sources, at, &edits);
        else if (at->first->kind == TREE_AND && sources->count >= JOINED_TABLES_MIN)
            equalities_add(sources, at->first, &edits);
    }
    return sql_tracer_edit(tracer, &edits, KILN_OK);
}
