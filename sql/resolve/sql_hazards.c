/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_hazards.c -- statements in which SQLite misdescribes a condition to a virtual
 * table.
 *
 * xBestIndex cannot tell such a condition from an ordinary one.  So the statement's tree is searched
 * for a *hazard*, and then all conditions of that kind are left to SQLite.
 */
#include "sql/resolve/sql_running.h"
#include "sql/sql_read_internal.h"

/* This version is known to offer the conditions of an ON only to the tables that they may filter. */
enum { SQLITE_KEEPS_ON = 3053004 };

/* Is it an operand of a comparison, or a part of one? */
static bool
is_compared(const struct sql_node *node)
{
    do
        node = node->parent;
    while (node->kind == TREE_PARENS || node->kind == TREE_ROW || node->kind == TREE_COLLATE);
    return node->kind == TREE_COMPARE || node->kind == TREE_BETWEEN || node->kind == TREE_IN;
}

static bool
only_sorts(const struct sql_node *node)
{
    while (sql_node_is_value(node) && node->kind != TREE_QUERY)
        node = node->parent;
    return node->kind == TREE_KEY;
}

/*
 * SQLite reports the column's collation for an IN with a subquery, whatever its COLLATE.  It makes
 * `a = x OR a = y` into an IN, whatever the COLLATE of x and y.  And it reports one collation for
 * all parts of a row value, as in (a, b) < (x, y COLLATE z).
 */
static bool
may_hide_collation(const struct sql_node *root)
{
    SQL_EACH_NODE (at, root, TREE_BIT(TREE_QUERY) | TREE_BIT(TREE_COLLATE) | TREE_BIT(TREE_ROW)) {
        const struct sql_node *up = at->parent;

        while (up->kind == TREE_PARENS)
            up = up->parent;
        if (at->kind == TREE_QUERY && sql_node_has(at, TREE_COLLATE) && is_compared(at))
            return true;
        if (at->kind == TREE_COLLATE && sql_node_has(root, TREE_OR) && !only_sorts(at))
            return true;
        if (at->kind == TREE_ROW &&
            (sql_node_orders(up) || (up->kind == TREE_IN && sql_node_has(at, TREE_COLLATE))))
            return true;
    }
    return false;
}

/* Is it an operator that SQLite offers only to virtual tables? */
static bool
is_special_operator(const struct sql_node *node)
{
    static const char *const patterns[] = {"like", "glob", "match", "regexp", NULL};

    if (node->kind == TREE_COMPARE)
        return node->op != SQLITE_INDEX_CONSTRAINT_EQ && !sql_node_orders(node);
    return node->kind == TREE_PATTERN || (node->kind == TREE_ISNULL && node->negated) ||
           sql_node_calls(node, patterns);
}

/* An operator after a column of the table that is joined is harmless.  With a RIGHT or FULL JOIN,
 * no table is certain to be the inner one. */
static bool
has_outer_condition(const struct sql_tree *tree)
{
    const bool reverses = (tree->joins & TREE_RIGHT) != 0;
    bool outer = reverses;

    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE)) {
        outer |= (source->op & TREE_LEFT) != 0;
        if (!outer || source->next == NULL || source->next->kind != TREE_ON)
            continue;
        SQL_EACH_NODE (at, source->next, UINT64_MAX)
            if (is_special_operator(at) &&
                (reverses || at->kind == TREE_CALL ||
                 !sql_tokens_name_alike(at->first->qualifier, sql_source_name(source))))
                return true;
    }
    return false;
}

static bool
is_row_in(const struct sql_node *node)
{
    if (node->kind != TREE_IN || node->negated || sql_node_bare(node->first)->kind != TREE_ROW)
        return false;
    const struct sql_node *right = node->last;

    return right->kind == TREE_SOURCE || sql_node_has(right, TREE_SELECT);
}

uint32_t
sql_node_row_hazards(const struct sql_node *node)
{
    if (!is_row_in(node))
        return 0;
    return SQL_HAZARD_ROW_IN | (sql_node_has(node, TREE_COLLATE) ? SQL_HAZARD_COLLATED_ROW_IN : 0);
}

uint32_t
sql_tree_hazards(const struct sql_tree *tree, uint32_t sought)
{
    uint32_t found = 0;

    if (sqlite3_libversion_number() >= SQLITE_KEEPS_ON)
        sought &= ~(uint32_t)SQL_HAZARD_OUTER_JOIN;
    if (tree == NULL || !tree->is_whole)
        return sought;
    if ((sought & SQL_HAZARD_COLLATION) != 0 && sql_node_has(tree->root, TREE_COLLATE) &&
        may_hide_collation(tree->root))
        found |= SQL_HAZARD_COLLATION;
    if ((sought & SQL_HAZARD_OUTER_JOIN) != 0 && tree->joins != 0 && has_outer_condition(tree))
        found |= SQL_HAZARD_OUTER_JOIN;
    if ((sought & ~(uint32_t)SQL_HAZARDS) == 0)
        return found;
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_CALL) | TREE_BIT(TREE_IN))
        found |= sql_node_calls_random(at) ? SQL_HAZARD_RANDOM : sql_node_row_hazards(at);
    return found & sought;
}

static uint32_t
text_hazards(kiln_sql *sql, const char *text, uint32_t sought)
{
    struct sql_tree *tree = sql_tree_try(sql, text);
    uint32_t found = sql_tree_hazards(tree, sought);

    if (tree == NULL && !sql_mentions(text, "collate"))
        found &= ~(uint32_t)SQL_HAZARD_COLLATED_ROW_IN;
    sql_tree_release(tree);
    return found;
}

uint32_t
sql_text_hazards(const char *text, uint32_t sought)
{
    return text_hazards(NULL, text, sought);
}

uint32_t
sql_condition_hazards(kiln_type type, const struct sql_condition *condition)
{
    switch (condition->relation) {
    case SQL_IN:
    case SQLITE_INDEX_CONSTRAINT_LE: /* the first part of a row value before < or > */
    case SQLITE_INDEX_CONSTRAINT_GE:
        return (sql_type_has_texts(type) || type == KILN_DATETIME) && !condition->literal
                   ? SQL_HAZARD_COLLATION
                   : 0;
    case SQLITE_INDEX_CONSTRAINT_NE:
    case SQLITE_INDEX_CONSTRAINT_ISNOTNULL:
    case SQLITE_INDEX_CONSTRAINT_LIKE:
    case SQLITE_INDEX_CONSTRAINT_GLOB:
    case SQLITE_INDEX_CONSTRAINT_MATCH:
        return sqlite3_libversion_number() < SQLITE_KEEPS_ON ? SQL_HAZARD_OUTER_JOIN : 0;
    default: return 0;
    }
}

uint32_t
sql_statement_hazards(kiln_sql *sql, const char *text, uint32_t sought)
{
    if (text == NULL) {
        struct sql_running running;

        sql_running_read(sql, false, &running);
        const uint32_t found = sql_running_hazards(&running, sought);

        sql_running_free(&running);
        return found;
    }
    uint32_t of_views = sql->view_hazards & sought;
    return text_hazards(sql, text, sought) |
           (of_views != 0 && sql_names_view(sql, text) ? of_views : 0);
}

static bool
text_draws_for(kiln_sql *sql, const char *text, const char *column, bool is_list)
{
    struct sql_tree *tree = sql_tree_try(sql, text);
    const bool draws = sql_tree_draws_for(tree, column, is_list);

    sql_tree_release(tree);
    return draws;
}

bool
sql_statement_draws_for(kiln_sql *sql, const char *text, const char *column, bool is_list)
{
    for (uint32_t i = 0; i < sql->object_count && (sql->view_hazards & SQL_HAZARD_RANDOM) != 0; i++)
        if (sql->objects[i]->type == SQL_VIEW &&
            text_draws_for(NULL, sql->objects[i]->text, column, is_list) &&
            sql_names_view(sql, text))
            return true;
    return text_draws_for(sql, text, column, is_list);
}

kiln_status
sql_running_draws_check(kiln_sql *sql, bool is_seen)
{
    const char *outer = sql->compiling;
    sqlite3_stmt *at = NULL;
    bool found = false;

    while (!found && (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL) {
        if (!sqlite3_stmt_busy(at))
            continue;
        sql->compiling = is_seen ? sqlite3_sql(at) : NULL;
        int code = sql_draws_probe(at, &sql->probe, &found);
        sql->compiling = outer;
        /* Another statement may have been left open across a change of the schema. */
        if (code != SQLITE_OK && code != SQLITE_ERROR)
            return sql_sqlite(sql, sql->sqlite, code);
        sql->status = KILN_OK;
        sql->reported = false;
    }
    return found ? sql_fail(sql, KILN_UNSUPPORTED, SQL_PROBE_REFUSAL) : KILN_OK;
}
