/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_spans.c -- copies and compares parts of a text. */
#include "sql/sql_internal.h"

void
sql_span_append(sqlite3_str *text, struct sql_span span)
{
    const char *end = span.text;

    for (struct sql_token at = sql_token_at(end); at.text < span.end; at = sql_token_after(at))
        end = at.text + at.size;
    sqlite3_str_appendf(text, "%.*s ", (int)(end - span.text), span.text);
}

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

static struct sql_span
parentheses_strip(struct sql_span span)
{
    for (;;) {
        struct sql_token at = sql_token_at(span.text);
        struct sql_span inner;
        if (at.text[0] != '(' || !sql_list_next(&at, &inner) || at.text[0] != ')' ||
            sql_token_after(at).text < span.end)
            return span;
        span = inner;
    }
}

static struct sql_token
qualifier_skip(struct sql_token at)
{
    struct sql_token next = sql_token_after(at);
    bool number = at.text[0] >= '0' && at.text[0] <= '9';

    return next.text[0] == '.' && at.kind != SQL_OTHER && !number ? sql_token_after(next) : at;
}

static bool
tokens_equal(struct sql_token a, struct sql_token b)
{
    char name[SQL_NAME_BYTES];

    if (a.text[0] != '\'' && b.text[0] != '\'' && sql_token_name(a, name))
        return sql_token_names(b, name);
    return a.size == b.size && memcmp(a.text, b.text, a.size) == 0;
}

bool
sql_spans_equal(struct sql_span a, struct sql_span b)
{
    a = parentheses_strip(a);
    b = parentheses_strip(b);
    struct sql_token left = sql_token_at(a.text), right = sql_token_at(b.text);
    while (left.text < a.end && right.text < b.end) {
        left = qualifier_skip(left);
        right = qualifier_skip(right);
        if (!tokens_equal(left, right))
            return false;
        left = sql_token_after(left);
        right = sql_token_after(right);
    }
    return left.text >= a.end && right.text >= b.end;
}
