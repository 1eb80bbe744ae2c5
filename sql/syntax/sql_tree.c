/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_tree.c -- walks a syntax tree, and keeps the session's last one. */
#include "sql/syntax/sql_tree.h"

#include <stdlib.h>

#include "sql/base/sql_errors.h"

enum { INTEGER_DIGITS_MAX = 18 };

/* ---- the session's tree ---------------------------------------------------------------------- */

kiln_status
sql_tree_status(kiln_sql *sql, kiln_status status)
{
    if (status == KILN_TOOBIG)
        return sql_fail(sql, status, "the statement is nested more than %d levels deep",
                        SQL_NESTING_MAX);
    if (status == KILN_INTERNAL)
        return sql_fail(sql, status, "internal error in the parser; please report this bug");
    return status == KILN_OK ? KILN_OK : sql_no_memory(sql);
}

kiln_status
sql_syntax_fail(kiln_sql *sql, struct sql_token at)
{
    if (at.kind == SQL_END)
        return sql_fail(sql, KILN_INVALID, "incomplete input");
    return sql_fail(sql, KILN_INVALID, "near \"%.*s\": syntax error", (int)at.size, at.text);
}

void
sql_tree_forget(kiln_sql *sql)
{
    sql_tree_release(sql->tree);
    sql->tree = NULL;
}

static kiln_status
tree_share(kiln_sql *sql, const char *text, struct sql_tree **tree_out)
{
    kiln_status rc = KILN_OK;

    if (sql->tree == NULL || strcmp(sql->tree->text, text) != 0) {
        struct sql_tree *previous = sql->tree; /* `text` may be a part of it */

        rc = sql_tree_parse(sql_span_of(text), &sql->tree);
        sql_tree_release(previous);
    }
    *tree_out = sql->tree;
    if (rc == KILN_OK)
        sql->tree->references++;
    return rc;
}

kiln_status
sql_tree_take(kiln_sql *sql, const char *text, struct sql_tree **tree_out)
{
    return sql_tree_status(sql, tree_share(sql, text, tree_out));
}

struct sql_tree *
sql_tree_try(kiln_sql *sql, const char *text)
{
    struct sql_tree *tree;
    const kiln_status rc =
        sql != NULL ? tree_share(sql, text, &tree) : sql_tree_parse(sql_span_of(text), &tree);

    if (rc == KILN_OK && tree->is_whole)
        return tree;
    sql_tree_release(tree);
    return NULL;
}

struct sql_tree *
sql_value_try(struct sql_span text)
{
    struct sql_tree *tree;

    if (sql_tree_parse_value(text, &tree) == KILN_OK && tree->is_whole)
        return tree;
    sql_tree_release(tree);
    return NULL;
}

/* ---- walking --------------------------------------------------------------------------------- */

const struct sql_node *
sql_node_skip(const struct sql_node *top, const struct sql_node *at)
{
    while (at != top && at->next == NULL)
        at = at->parent;
    return at != top ? at->next : NULL;
}

const struct sql_node *
sql_node_find(const struct sql_node *top, const struct sql_node *at, uint64_t kinds)
{
    at = at == NULL ? top : at->first != NULL ? at->first : sql_node_skip(top, at);
    while (at != NULL && (TREE_BIT(at->kind) & kinds) == 0)
        at = (at->kinds & kinds) != 0 ? at->first : sql_node_skip(top, at);
    return at;
}

const struct sql_node *
sql_node_find_inner(const struct sql_node *top, const struct sql_node *at, uint64_t kinds)
{
    do {
        if (at == top)
            return NULL;
        if (at != NULL && at->next == NULL) {
            at = at->parent;
            continue;
        }
        for (at = at != NULL ? at->next : top; at->first != NULL && (at->kinds & kinds) != 0;)
            at = at->first;
    } while ((TREE_BIT(at->kind) & kinds) == 0);
    return at;
}

const struct sql_node *
sql_node_child(const struct sql_node *node, enum sql_kind kind)
{
    const struct sql_node *child = node != NULL && sql_node_has(node, kind) ? node->first : NULL;

    while (child != NULL && child->kind != kind)
        child = child->next;
    return child;
}

const struct sql_node *
sql_item_constraint(const struct sql_node *item, enum sql_constraint op)
{
    const struct sql_node *found = NULL;

    SQL_EACH_CHILD (constraint, item)
        if (constraint->op == op)
            found = constraint;
    return found;
}

const struct sql_node *
sql_node_bare(const struct sql_node *node)
{
    while (node->kind == TREE_PARENS)
        node = node->first;
    return node;
}

const struct sql_node *
sql_node_uncollated(const struct sql_node *node)
{
    while (node->kind == TREE_PARENS || node->kind == TREE_COLLATE)
        node = node->first;
    return node;
}

bool
sql_node_is_within(const struct sql_node *node, const struct sql_node *top)
{
    while (node != NULL && node != top)
        node = node->parent;
    return node != NULL;
}

uint32_t
sql_node_place(const struct sql_node *node)
{
    uint32_t place = 0;

    for (const struct sql_node *at = node->parent->first; at != node; at = at->next)
        place++;
    return place;
}

/* ---- questions ------------------------------------------------------------------------------- */

int
sql_conflict_of(struct sql_token token)
{
    static const char *const names[] = {[SQLITE_ROLLBACK] = "ROLLBACK",
                                        [SQLITE_IGNORE] = "IGNORE",
                                        [SQLITE_FAIL] = "FAIL",
                                        [SQLITE_ABORT] = "ABORT",
                                        [SQLITE_REPLACE] = "REPLACE"};

    for (int i = SQLITE_ROLLBACK; i <= SQLITE_REPLACE; i++)
        if (sql_token_is(token, names[i]))
            return i;
    return 0;
}

bool
sql_node_orders(const struct sql_node *node)
{
    return node->kind == TREE_BETWEEN ||
           (node->kind == TREE_COMPARE &&
            (node->op == SQLITE_INDEX_CONSTRAINT_LT || node->op == SQLITE_INDEX_CONSTRAINT_LE ||
             node->op == SQLITE_INDEX_CONSTRAINT_GT || node->op == SQLITE_INDEX_CONSTRAINT_GE));
}

bool
sql_node_calls(const struct sql_node *node, const char *const *names)
{
    if (node->kind != TREE_CALL || node->name.kind == SQL_WORD)
        return node->kind == TREE_CALL && sql_token_among(node->name, names);
    while (*names != NULL && !sql_token_names(node->name, *names))
        names++;
    return *names != NULL;
}

bool
sql_value_may_name(const char *text, const char *column)
{
    struct sql_tree *tree = sql_value_try(sql_span_of(text));
    bool names = false;

    if (tree == NULL)
        return true;
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_COLUMN))
        names |= sql_token_names(at->name, column);
    sql_tree_release(tree);
    return names;
}

bool
sql_value_may_have(const char *text, uint64_t kinds)
{
    struct sql_tree *tree = sql_value_try(sql_span_of(text));
    const bool may = tree == NULL || (tree->root->kinds & kinds) != 0;

    sql_tree_release(tree);
    return may;
}

const struct sql_node *
sql_node_clause(const struct sql_node *node)
{
    do
        node = node->parent;
    while (node->kind == TREE_AND || node->kind == TREE_OR || node->kind == TREE_PARENS);
    return node->kind == TREE_ON || (node->kind == TREE_WHERE && node->parent->kind != TREE_UPSERT)
               ? node
               : NULL;
}

const struct sql_node *
sql_conjunct_next(const struct sql_node *all, const struct sql_node *at)
{
    at = at != NULL ? sql_node_skip(all, at) : all;
    while (at != NULL && (at->kind == TREE_AND || at->kind == TREE_PARENS))
        at = at->first;
    return at;
}

const struct sql_node *
sql_query_select(const struct sql_node *query)
{
    const struct sql_node *first =
        query->first->kind == TREE_WITH ? query->first->next : query->first;
    const bool is_compound = first->next != NULL &&
                             (first->next->kind == TREE_SELECT || first->next->kind == TREE_VALUES);

    return first->kind == TREE_SELECT && !is_compound ? first : NULL;
}

const struct sql_node *
sql_result_named(const struct sql_node *select, struct sql_token name)
{
    const struct sql_node *result = select->kind == TREE_SELECT ? select->first->first : NULL;

    while (result != NULL && !sql_tokens_name_alike(result->name, name))
        result = result->next;
    return result;
}

bool
sql_result_repeats_name(const struct sql_node *result)
{
    SQL_EACH_NODE (at, result, TREE_BIT(TREE_COLUMN))
        if (sql_tokens_name_alike(at->name, result->name))
            return true;
    return false;
}

struct sql_token
sql_source_name(const struct sql_node *source)
{
    const struct sql_node *alias = sql_node_child(source, TREE_NAME);

    return (alias != NULL ? alias : source)->name;
}

bool
sql_node_names_source(const struct sql_node *top, struct sql_token name)
{
    SQL_EACH_NODE (at, top, TREE_BIT(TREE_SOURCE))
        if (at->parent->kind != TREE_INSERT && at->parent->kind != TREE_IN &&
            (sql_tokens_name_alike(at->name, name) ||
             sql_tokens_name_alike(sql_source_name(at), name)))
            return true;
    return false;
}

bool
sql_tree_has_common(const struct sql_tree *tree, struct sql_token name)
{
    SQL_EACH_NODE (common, tree->root, TREE_BIT(TREE_COMMON))
        if (sql_tokens_name_alike(common->name, name))
            return true;
    return false;
}

bool
sql_node_integer(const struct sql_node *node, int64_t *integer_out)
{
    const bool is_integer = node->kind == TREE_NUMBER && node->name.size <= INTEGER_DIGITS_MAX &&
                            strspn(node->name.text, "0123456789") == node->name.size;

    *integer_out = is_integer ? strtoll(node->name.text, NULL, 10) : 0;
    return is_integer;
}
