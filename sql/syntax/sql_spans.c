/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_spans.c -- lists and literals in a text, and the comparison of expressions. */
#include "sql/base/sql_errors.h"
#include "sql/syntax/sql_tree.h"

void
sql_literal_append(sqlite3_str *text, struct sql_token name)
{
    size_t quotes = name.kind == SQL_QUOTED;

    sqlite3_str_appendchar(text, 1, '\'');
    for (size_t i = quotes; i < name.size - quotes; i++) {
        sqlite3_str_appendchar(text, name.text[i] == '\'' ? 2 : 1, name.text[i]);
        i += quotes > 0 && name.text[0] != '[' && name.text[i] == name.text[0];
    }
    sqlite3_str_appendchar(text, 1, '\'');
}

bool
sql_list_next(struct sql_token *at_inout, struct sql_span *item_out)
{
    struct sql_token at = *at_inout;

    if (at.text[0] != '(' && at.text[0] != ',')
        return false;
    at = sql_token_after(at);
    item_out->text = at.text;
    while (at.kind != SQL_END && at.text[0] != ',' && at.text[0] != ')')
        at = sql_token_skip(at);
    item_out->end = at.text;
    *at_inout = at;
    return true;
}

static bool
tokens_equal(struct sql_token a, struct sql_token b)
{
    char name[SQL_NAME_BYTES];

    if (a.text[0] != '\'' && b.text[0] != '\'' && sql_token_name(a, name))
        return sql_token_names(b, name);
    return a.size == b.size && memcmp(a.text, b.text, a.size) == 0;
}

/* For the parts that have no nodes: a constant, a type and the frame of a window. */
static bool
spans_equal(struct sql_span a, struct sql_span b)
{
    struct sql_token left = sql_token_at(a.text), right = sql_token_at(b.text);

    while (left.text < a.end && right.text < b.end) {
        if (!tokens_equal(left, right))
            return false;
        left = sql_token_after(left);
        right = sql_token_after(right);
    }
    return left.text >= a.end && right.text >= b.end;
}

static struct sql_span
type_of(const struct sql_node *cast)
{
    return (struct sql_span){cast->qualifier.text, cast->qualifier.text + cast->qualifier.size};
}

/* Compares two nodes of one kind, without their children. */
static bool
labels_alike(const struct sql_node *a, const struct sql_node *b)
{
    switch (a->kind) {
    case TREE_COLUMN: return sql_tokens_name_alike(a->name, b->name);
    case TREE_NUMBER:
    case TREE_BLOB: return spans_equal(a->span, b->span);
    case TREE_CAST: return spans_equal(type_of(a), type_of(b));
    case TREE_COMPARE: return true; /* `op` stands for all spellings of the name */
    case TREE_WINDOW:
        return tokens_equal(a->name, b->name) && tokens_equal(a->qualifier, b->qualifier) &&
               spans_equal(sql_node_tail(a), sql_node_tail(b));
    default: return tokens_equal(a->name, b->name) && a->is_distinct == b->is_distinct;
    }
}

bool
sql_values_alike(const struct sql_node *a, const struct sql_node *b)
{
    a = sql_node_bare(a);
    b = sql_node_bare(b);
    if (a->kind != b->kind || a->op != b->op || a->negated != b->negated)
        return false;
    if (a->kind == TREE_ISNULL)
        return sql_values_alike(a->first, b->first);
    if (a->count != b->count || !labels_alike(a, b))
        return false;
    for (a = a->first, b = b->first; a != NULL; a = a->next, b = b->next)
        if (!sql_values_alike(a, b))
            return false;
    return true;
}
