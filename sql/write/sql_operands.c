/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_operands.c -- decides where OLD.x and NEW.x need a COLLATE when they become
 * parameters.
 *
 * A column has an *implicit* collation.  A parameter can only have an *explicit* one, which differs
 * in two ways:
 * - It wins against a column on the left of a comparison.  So it is added only where the implicit
 *   one would have decided.
 * - It *leaks*: it becomes the collation of each function, CASE and operator around it.  A subquery
 *   stops that, so the expression that holds the comparison is put into one.
 *
 * For example, if a has NOCASE and b is a column,
 *
 *     b = NEW.a OR iif('x' = NEW.a, b, '') = 'y'
 *
 * becomes
 *
 *     b = ?1 OR iif(((SELECT 'x' = (?1 COLLATE NOCASE))), b, '') = 'y'
 */
#include "sql/resolve/sql_functions.h"
#include "sql/resolve/sql_sources.h"
#include "sql/resolve/sql_varying.h"
#include "sql/sql_write_internal.h"

/* In the order in which they take precedence. */
enum operand { PLAIN, ROW_VALUE, COLUMN, EXPLICIT };

/* ---- operands -------------------------------------------------------------------------------- */

/* Does it have the collation of the column that is its operand? */
static bool
passes_collation(const struct sql_node *node)
{
    return node->kind == TREE_PARENS || node->kind == TREE_CAST ||
           (node->kind == TREE_PREFIX && node->name.text[0] == '+');
}

/* The COLLATE that leaks out of a value; NULL: none.  Of a row value, only the first part leaks. */
static const struct sql_node *
collate_find(const struct sql_node *value)
{
    const struct sql_node *at = value;

    while (at != NULL && at->kind != TREE_COLLATE) {
        if (at->kind != TREE_QUERY && sql_node_has(at, TREE_COLLATE)) {
            at = at->first;
            continue;
        }
        while (at != value && (at->next == NULL || (at->parent->kind == TREE_ROW &&
                                                    at->parent->parent->kind != TREE_IN)))
            at = at->parent;
        at = at != value ? at->next : NULL;
    }
    return at;
}

/* `value` may be NULL. */
static enum operand
operand_kind(const struct sql_node *value)
{
    if (value == NULL)
        return PLAIN;
    if (collate_find(value) != NULL)
        return EXPLICIT;
    while (passes_collation(value))
        value = value->first;
    if (value->kind != TREE_COLUMN)
        return value->kind == TREE_STAR ? COLUMN : PLAIN;
    if (value->qualifier.size == 0 &&
        (sql_token_is(value->name, "TRUE") || sql_token_is(value->name, "FALSE")))
        return PLAIN;
    return sql_token_names_row(value->qualifier) ? ROW_VALUE : COLUMN;
}

/* SQLite takes the collations of a compared query from its last row. */
static const struct sql_node *
last_row_of(const struct sql_node *query)
{
    const struct sql_node *last = query->first;

    SQL_EACH_CHILD (arm, query)
        if (arm->kind == TREE_SELECT || arm->kind == TREE_VALUES)
            last = arm;
    return last->kind == TREE_VALUES ? last->last : last->first;
}

/* A value of a row value or a query, or the star that may give it; NULL if there is none. */
static const struct sql_node *
item_of(const struct sql_node *list, uint32_t place)
{
    SQL_EACH_CHILD (item, list->kind == TREE_QUERY ? last_row_of(list) : list) {
        const struct sql_node *value = item->kind == TREE_RESULT ? item->first : item;

        if (place-- == 0 || value->kind == TREE_STAR)
            return value;
    }
    return NULL;
}

/* `part` is the place in a row value, or -1. */
static enum operand
part_kind(const struct sql_node *value, int part)
{
    const struct sql_node *list = sql_node_bare(value);
    const bool is_list = part >= 0 && (list->kind == TREE_ROW || list->kind == TREE_QUERY);

    return operand_kind(is_list ? item_of(list, (uint32_t)part) : value);
}

/* The strongest of the operands that the first one of a comparison is compared with. */
static enum operand
right_kind(const struct sql_node *comparison, int part)
{
    const struct sql_node *right = comparison->first->next;
    enum operand kind = PLAIN;

    if (comparison->kind == TREE_IN) {
        if (right->kind == TREE_SOURCE)
            return COLUMN;
        return right->kind == TREE_QUERY || right->count == 1
                   ? operand_kind(item_of(right, part > 0 ? (uint32_t)part : 0))
                   : PLAIN;
    }
    for (; right != NULL && right->kind != TREE_ELSE; right = right->next) {
        const enum operand own = part_kind(right->kind == TREE_WHEN ? right->first : right, part);

        kind = own > kind ? own : kind;
    }
    return kind;
}

/* ---- leaks ----------------------------------------------------------------------------------- */

/* The truth of a comparison has no use for a collation, unless something makes a text from it. */
static bool
leaks(const struct sql_node *comparison)
{
    const uint64_t makers = TREE_BIT(TREE_CASE) | TREE_BIT(TREE_CALL) | TREE_BIT(TREE_CAST) |
                            TREE_BIT(TREE_INFIX) | TREE_BIT(TREE_COLLATE);

    for (const struct sql_node *at = comparison; at != NULL && at->kind != TREE_QUERY;
         at = at->parent)
        if ((TREE_BIT(at->kind) & makers) != 0)
            return true;
    return false;
}

/* A subquery runs for each row only if it names a column of that.  This finds a table whose rowid
 * can serve, or NULL if there are no rows.  False: they have none. */
static bool
rows_find(const kiln_sql *sql, const struct sql_node *node, const struct sql_node **table_out)
{
    const struct sql_node *scope = sql_scope_of(node);
    bool has_rows = false;

    *table_out = NULL;
    for (const struct sql_node *at = NULL;
         scope != NULL && (at = sql_node_find(scope, at, TREE_BIT(TREE_SOURCE))) != NULL;) {
        if (at->parent != scope && at->parent->parent != scope)
            continue;
        has_rows = true;
        if (*table_out == NULL && at->name.size > 0 && sql_table_of_token(sql, at->name) != NULL)
            *table_out = at;
    }
    return *table_out != NULL || !has_rows;
}

/* Such an aggregate, as count(*), belongs to the innermost query around it. */
static bool
is_aggregate_without_column(kiln_sql *sql, const struct sql_node *call)
{
    if (!sql_call_aggregates(sql, call))
        return false;
    SQL_EACH_NODE (at, call, TREE_BIT(TREE_COLUMN))
        if (operand_kind(at) == COLUMN)
            return false;
    return true;
}

/* A subquery would take over such an aggregate or a window, and would call random() only once. */
static bool
changes_in_subquery(kiln_sql *sql, const struct sql_node *node)
{
    return node->kind == TREE_WINDOW || is_aggregate_without_column(sql, node) ||
           sql_node_calls_random(node);
}

/* A COLLATE of the trigger's own text must still leak, so it is repeated after the subquery. */
bool
sql_operand_enclose(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *node)
{
    const struct sql_node *own = collate_find(node);
    const struct sql_node *table = NULL;

    for (const struct sql_node *at = node; at != NULL;) {
        if (changes_in_subquery(sql, at))
            return false;
        if (sql_call_varies(sql, at) && !rows_find(sql, node, &table))
            return false;
        at = at->kind != TREE_QUERY && at->first != NULL ? at->first : sql_node_skip(node, at);
    }
    const struct sql_token name = table != NULL ? sql_source_name(table) : node->name;
    char *end = table != NULL
                    ? sqlite3_mprintf(" WHERE typeof(%.*s.rowid) <> '')", (int)name.size, name.text)
                    : sqlite3_mprintf(")");

    if (end != NULL)
        end = own != NULL
                  ? sqlite3_mprintf("%z COLLATE %.*s) ", end, (int)own->name.size, own->name.text)
                  : sqlite3_mprintf("%z) ", end);
    sql_edit_replace(edits, node, end != NULL ? sqlite3_mprintf("((SELECT @0%z", end) : NULL);
    return true;
}

/* ---- the decision ---------------------------------------------------------------------------- */

/* `item` is a RESULT, or a value in a row of VALUES. */
static bool
result_collates(const struct sql_node *item, bool binary)
{
    const struct sql_node *arm = item->parent->parent, *query = arm->parent;

    if (query->kind != TREE_QUERY || (arm->kind == TREE_VALUES && query->span.text[0] != '('))
        return false;
    const bool is_compared_row = query->parent->kind == TREE_COMPARE && item->parent->count > 1;

    if ((query->parent->kind != TREE_IN && !is_compared_row) || query == query->parent->first)
        return !binary || (arm->kind == TREE_SELECT ? sql_query_select(query) == NULL
                                                    : arm != query->first || arm->next != NULL);
    const struct sql_node *left = query->parent->first;
    const bool is_row = item->parent->count > 1;

    return !binary && part_kind(left, is_row ? (int)sql_node_place(item) : -1) == PLAIN;
}

/* The first argument that has a collation decides. */
static bool
argument_collates(const struct sql_node *argument, bool binary)
{
    bool collates = !binary;

    for (const struct sql_node *at = argument->next; sql_node_is_value(at); at = at->next)
        collates |= operand_kind(at) != PLAIN;
    return collates && sql_node_is_value(argument->parent->first->next);
}

bool
sql_operand_collates(const struct sql_node *use, bool binary, const struct sql_node **leaking_out)
{
    static const char *const choosing[] = {"min", "max", "nullif", NULL};
    const struct sql_node *operand = use;
    int part = -1;

    *leaking_out = NULL;
    while (passes_collation(operand->parent))
        operand = operand->parent;
    const struct sql_node *up = operand->parent;

    if (up->kind == TREE_RESULT || (up->kind == TREE_ROW && up->parent->kind == TREE_VALUES))
        return result_collates(up->kind == TREE_RESULT ? up : operand, binary);
    if (sql_node_calls(up, choosing)) {
        *leaking_out = argument_collates(operand, binary) ? up : NULL;
        return *leaking_out != NULL;
    }
    if (up->kind == TREE_ROW) {
        part = (int)sql_node_place(operand);
        for (operand = up; operand->parent->kind == TREE_PARENS;)
            operand = operand->parent;
        up = operand->parent;
    }
    if (up->kind == TREE_WHEN && operand == up->first && sql_node_is_value(up->parent->first))
        up = up->parent;
    if (up->kind != TREE_COMPARE && up->kind != TREE_BETWEEN && up->kind != TREE_CASE &&
        !(up->kind == TREE_IN && operand == up->first))
        return false;
    const enum operand other =
        operand == up->first ? right_kind(up, part) : part_kind(up->first, part);
    const bool collates = operand == up->first ? other != EXPLICIT && (!binary || other == COLUMN)
                                               : !binary && other == PLAIN;

    *leaking_out = collates && leaks(up) ? up : NULL;
    return collates;
}

/* ---- names ----------------------------------------------------------------------------------- */

enum presence { ABSENT, POSSIBLE, PRESENT };

/* Does a source of the SELECT have a column of this name? */
static enum presence
column_presence(kiln_sql *sql, const struct sql_node *select, struct sql_token token)
{
    const struct sql_node *from = sql_node_child(select, TREE_FROM);
    enum presence presence = ABSENT;
    char name[SQL_NAME_BYTES];

    if (from == NULL || !sql_token_name(token, name))
        return ABSENT;
    SQL_EACH_CHILD (source, from) {
        if (source->kind != TREE_SOURCE)
            continue;
        struct sql_table *table = sql_table_of_token(sql, source->name);

        if (table == NULL || sql_source_common(source) != NULL || sql_table_load(table) != KILN_OK)
            presence = POSSIBLE;
        else if (sql_column_find(table, name) >= 0 || sql_token_names_rowid(token))
            return PRESENT;
    }
    return presence;
}

const struct sql_node *
sql_operand_aliased(kiln_sql *sql, const struct sql_node *name, bool *is_certain_out)
{
    const uint64_t comparing = TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_IN);
    const struct sql_node *scope = sql_scope_of(name), *operand = name;
    const struct sql_node *result = scope != NULL ? sql_scope_alias(scope, name) : NULL;

    while (passes_collation(operand->parent))
        operand = operand->parent;
    if (result == NULL || (TREE_BIT(operand->parent->kind) & comparing) == 0)
        return NULL;
    const struct sql_node *value = sql_node_bare(result->first);

    if (value->kind != TREE_COLUMN || !sql_token_names_row(value->qualifier))
        return NULL;
    const enum presence presence = column_presence(sql, scope, name->name);

    *is_certain_out = presence == ABSENT;
    return presence == PRESENT ? NULL : value;
}

/* An alias comes before a column as a key of the ORDER BY, and before those of outer queries. */
static bool
alias_hides(kiln_sql *sql, const struct sql_node *select, const struct sql_node *name)
{
    const struct sql_node *key = name->parent, *query = select->parent;

    while (key->kind == TREE_COLLATE || key->kind == TREE_PARENS)
        key = key->parent;
    if (key->kind == TREE_KEY && key->parent->parent == query)
        return sql_query_select(query) != NULL;
    if (name->span.text < select->first->span.end || sql_scope_of(name) != select)
        return false;
    return sql_scope_of(select) != NULL && column_presence(sql, select, name->name) != PRESENT;
}

kiln_status
sql_operand_name_check(kiln_sql *sql, const struct sql_node *use)
{
    const struct sql_node *result = use->parent;

    while (result != NULL && (result->kind == TREE_COLLATE || result->kind == TREE_PARENS))
        result = result->parent;
    if (result == NULL || result->kind != TREE_RESULT || result->name.size > 0)
        return KILN_OK;
    const struct sql_node *select = result->parent->parent, *query = select->parent;

    if (select->kind != TREE_SELECT ||
        (query->parent->kind != TREE_SOURCE && query->parent->kind != TREE_COMMON))
        return KILN_OK;
    SQL_EACH_NODE (at, query, TREE_BIT(TREE_COLUMN))
        if (at->qualifier.size == 0 && sql_tokens_name_alike(at->name, use->name) &&
            alias_hides(sql, select, at))
            return sql_fail(sql, KILN_INVALID,
                            "a subquery returns %.*s, and also names another %.*s; give that "
                            "result an alias, or write the other's table before it",
                            SQL_SPAN(use->span), (int)at->name.size, at->name.text);
    return KILN_OK;
}
