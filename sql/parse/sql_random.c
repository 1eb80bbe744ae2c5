/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_random.c -- finds random calls, and the columns that they are compared with.
 *
 * A *random operand* gives another value each time.  SQLite *draws* it once for each search of an
 * index, and otherwise once for each row.  A virtual table that searches for one value, and lets
 * SQLite check the rows against another, would lose rows.  So a condition with such an operand is:
 *   - left to SQLite, if no index has its column;
 *   - evaluated by the table alone, if the table can do so exactly;
 *   - refused otherwise.
 *
 * xBestIndex does not see operands, so this file reads the statement's tokens.  sql_draws.c finds
 * the operands that they hide.
 */
#include "sql/sql_common.h"

enum { DEPTH_MAX = 64 };

bool
sql_token_calls_random(struct sql_token token)
{
    static const char *const names[] = {"random", "randomblob", "rand", "uuidv4", "uuidv7", NULL};

    for (const char *const *name = names; *name != NULL; name++)
        if (sql_token_names(token, *name))
            return sql_token_is(sql_token_after(token), "(");
    return false;
}

bool
sql_text_calls_random(const char *text)
{
    if (!sql_contains(text, "rand") && !sql_contains(text, "uuidv"))
        return false;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (sql_token_calls_random(at))
            return true;
    return false;
}

/* The text in a pair of parentheses, or between CASE and END.  Its *terms* are separated by
 * commas, AND, OR and the keywords of clauses. */
struct level {
    const char *text;
    bool is_condition; /* the current term is in a WHERE, ON or HAVING */
    bool is_query;
    bool is_call;
    bool has_draw;   /* in any term */
    bool in_between; /* the next AND belongs to a BETWEEN */
    struct term {
        bool names, compares, lists, draws; /* it has the column; a comparison; IN; a random call */
    } term;
};

/* Does the subquery qualify a name with a table that is not its own? */
static bool
is_correlated(struct sql_span query)
{
    char name[SQL_NAME_BYTES];

    for (struct sql_token at = sql_token_at(query.text); at.text < query.end;
         at = sql_token_after(at))
        if (sql_token_is_name(at) && sql_token_is(sql_token_after(at), ".") &&
            sql_token_name(at, name) && !sql_names_source(query, name))
            return true;
    return false;
}

/* Is the token the column, and no part of a larger operand?  `before` precedes its qualifiers. */
static bool
is_operand(struct sql_token before, struct sql_token at, const char *column)
{
    const struct sql_token next = sql_token_after(at);

    return (column != NULL ? sql_token_names(at, column) : sql_token_is_name(at)) &&
           at.text[0] != '\'' && !sql_token_binds(before) && next.text[0] != '(' &&
           (!sql_token_binds(next) || sql_token_is(next, "COLLATE"));
}

static void
term_continue(struct level *level, struct sql_token at)
{
    static const char *const searches[] = {"LIKE", "GLOB", "MATCH", NULL};
    static const char *const conditions[] = {"WHERE", "ON", "HAVING", NULL};
    static const char *const clauses[] = {"SELECT", "FROM", "JOIN",      "GROUP",  "ORDER",
                                          "LIMIT",  "SET",  "RETURNING", "VALUES", NULL};
    static const char *const separators[] = {",", "AND", "OR", "WHEN", "THEN", "ELSE", NULL};

    level->is_query |= sql_token_is(at, "SELECT");
    if (level->in_between && sql_token_is(at, "AND")) {
        level->in_between = false;
    } else if (sql_token_among(at, conditions) || sql_token_among(at, clauses)) {
        level->is_condition = sql_token_among(at, conditions);
        level->term = (struct term){0};
    } else if (sql_token_among(at, separators)) {
        level->term = (struct term){0};
    } else {
        level->in_between |= sql_token_is(at, "BETWEEN");
        level->term.compares |= sql_token_compares(at) || sql_token_among(at, searches);
        level->term.lists |= sql_token_is(at, "IN");
        level->term.draws |= sql_token_calls_random(at);
        level->has_draw |= level->term.draws;
    }
}

/* SQLite runs a subquery that is not correlated only once. */
static void
level_end(const struct level *inner, const char *end, struct level *outer)
{
    outer->term.draws |=
        inner->has_draw && (!inner->is_query || is_correlated((struct sql_span){inner->text, end}));
    outer->has_draw |= outer->term.draws;
    outer->term.names |=
        inner->term.names && !inner->term.compares && !inner->is_call && !inner->is_query;
}

bool
sql_text_draws_for(const char *text, const char *column, bool is_list)
{
    struct level levels[DEPTH_MAX], *level = levels;
    struct sql_token at = sql_token_at(text), previous = at, before = at;

    if (!sql_text_calls_random(text))
        return false;
    /* SQLite also makes a list from equalities with OR. */
    const bool needs_in = is_list && !sql_has_keyword(text, "OR");

    *level = (struct level){0};
    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        const bool is_case = sql_token_is(at, "CASE");

        before = previous.text[0] == '.' || at.text[0] == '.' ? before : previous;
        if (at.text[0] == '(' || is_case) {
            if (level == levels + DEPTH_MAX - 1)
                return true;
            level[1] = (struct level){.text = at.text + at.size,
                                      .is_condition = level->is_condition,
                                      .is_call = is_case || sql_token_is_name(previous)};
            level++;
        } else if (level > levels && (at.text[0] == ')' || sql_token_is(at, "END"))) {
            level--;
            level_end(level + 1, at.text, level);
        } else if (!sql_token_is(previous, "DISTINCT") || !sql_token_is(at, "FROM")) {
            term_continue(level, at);
            level->term.names |= is_operand(before, at, column);
        }
        if (level->is_condition && level->term.names && level->term.compares && level->term.draws &&
            (level->term.lists || !needs_in))
            return true;
    }
    return false;
}
