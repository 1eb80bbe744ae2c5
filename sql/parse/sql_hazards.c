/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_hazards.c -- statements in which SQLite misdescribes a condition to a virtual
 * table.
 *
 * xBestIndex cannot tell such a condition from an ordinary one.  So the statement's text is searched
 * for a *hazard*, and then all conditions of that kind are left to SQLite.
 */
#include "sql/sql_read_internal.h"

/* This version is known to offer the conditions of an ON only to the tables that they may filter. */
enum { SQLITE_KEEPS_ON = 3053004 };

static bool
has_collating_query(const char *text)
{
    static const char *const queries[] = {"SELECT", "WITH", "VALUES", NULL};
    static const char *const operators[] = {"IN", "BETWEEN", "AND", NULL};
    struct sql_token at = sql_token_at(text), previous = at;
    size_t depth = 0, query_depth = 0; /* of the outermost such subquery; 0: none is open */

    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        if (at.text[0] == '(') {
            depth++;
            if (query_depth == 0 && sql_token_among(sql_token_after(at), queries) &&
                (sql_token_among(previous, operators) || strchr("<>=(", previous.text[0]) != NULL))
                query_depth = depth;
        } else if (at.text[0] == ')' && depth > 0) {
            query_depth = query_depth == depth-- ? 0 : query_depth;
        } else if (query_depth > 0 && sql_token_is(at, "COLLATE")) {
            return true;
        }
    }
    return false;
}

/* SQLite makes `a = x OR a = y` into an IN, whatever the COLLATE of x and y. */
static bool
has_collating_alternative(const char *text)
{
    struct sql_token at = sql_token_at(text), previous = at;
    bool collates = false, alternates = false, orders = false;

    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        if (at.kind != SQL_WORD && at.text[0] != ')')
            continue;
        orders = sql_token_is(at, "ORDER") ||
                 (orders && at.text[0] != ')' && !sql_token_is(at, "SELECT"));
        collates |= !orders && sql_token_is(at, "COLLATE");
        alternates |= sql_token_is(at, "OR") && !sql_token_is(previous, "INSERT") &&
                      !sql_token_is(previous, "UPDATE");
    }
    return collates && alternates;
}

/* SQLite reports one collation for all parts of a row value, as in (a, b) < (x, y COLLATE z). */
static bool
has_ordered_row(const char *text)
{
    uint64_t lists = 0, calls = 0; /* a bit for each open parenthesis; the innermost is bit 0 */
    struct sql_token at = sql_token_at(text), previous = at;

    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        lists |= at.text[0] == ',';
        if (at.text[0] == '(') {
            lists <<= 1;
            calls = calls << 1 | (sql_token_is_name(previous) && !sql_token_is(previous, "BY"));
        } else if (at.text[0] == ')') {
            struct sql_token next = sql_token_after(at);
            if ((lists & ~calls & 1) != 0 &&
                (next.text[0] == '<' || next.text[0] == '>' || sql_token_is(next, "BETWEEN")))
                return true;
            lists = lists >> 1 | (lists & ~calls & (next.text[0] == ')'));
            calls >>= 1;
        }
    }
    return false;
}

/* Does an operator begin here that SQLite offers only to virtual tables? */
static bool
is_special_operator(struct sql_token at)
{
    static const char *const words[] = {"LIKE", "GLOB", "MATCH", "REGEXP", "NOTNULL", NULL};

    return sql_token_among(at, words) || strncmp(at.text, "<>", 2) == 0 || at.text[0] == '!' ||
           (sql_token_is(at, "IS") && !sql_token_is(sql_token_after(at), "NULL")) ||
           (sql_token_is(at, "NOT") && sql_token_is(sql_token_after(at), "NULL"));
}

/* `at` is the ON.  An operator after a column of the table `joined` is harmless. */
static bool
on_has_special_operator(struct sql_token at, const char *joined)
{
    static const char *const ends[] = {"JOIN", "WHERE", "GROUP", "ORDER", "LIMIT", "SELECT", NULL};
    struct sql_token before[3] = {at, at, at};
    size_t depth = 0;

    for (at = sql_token_after(at); at.kind != SQL_END; at = sql_token_after(at)) {
        if (depth == 0 && (at.text[0] == ')' || sql_token_among(at, ends)))
            return false;
        depth += at.text[0] == '(';
        depth -= at.text[0] == ')';
        if (is_special_operator(at) && !sql_token_is(before[0], "IS") &&
            !(before[1].text[0] == '.' && sql_token_names(before[2], joined)))
            return true;
        memmove(before + 1, before, 2 * sizeof(*before));
        before[0] = at;
    }
    return false;
}

/* With a RIGHT or FULL JOIN, no table is certain to be the inner one. */
static bool
has_outer_condition(const char *text)
{
    bool reverses = sql_has_keyword(text, "RIGHT") || sql_has_keyword(text, "FULL");
    struct sql_token at = sql_token_at(text), previous = at;
    char joined[SQL_NAME_BYTES] = "";
    bool outer = reverses;

    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        outer |= sql_token_is(at, "LEFT");
        if (!outer || !sql_token_is(at, "ON"))
            continue;
        if (!reverses)
            (void)sql_token_name(previous, joined);
        if (on_has_special_operator(at, joined))
            return true;
    }
    return false;
}

uint32_t
sql_text_hazards(const char *text, uint32_t sought)
{
    uint32_t found = 0;

    if ((sought & SQL_HAZARD_COLLATION) != 0 && sql_contains(text, "COLLATE") &&
        (has_collating_query(text) || has_collating_alternative(text) || has_ordered_row(text)))
        found |= SQL_HAZARD_COLLATION;
    if ((sought & SQL_HAZARD_OUTER_JOIN) != 0 && sqlite3_libversion_number() < SQLITE_KEEPS_ON &&
        sql_contains(text, "JOIN") && has_outer_condition(text))
        found |= SQL_HAZARD_OUTER_JOIN;
    if ((sought & SQL_HAZARD_RANDOM) != 0 && sql_text_calls_random(text))
        found |= SQL_HAZARD_RANDOM;
    return found;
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

/* In a program's own connection, any of its views and triggers may be the one that runs. */
static uint32_t
running_hazards(kiln_sql *sql, uint32_t sought)
{
    static const char query[] =
        "SELECT sql FROM main.sqlite_master WHERE type IN ('view', "
        "'trigger') UNION ALL SELECT sql FROM sqlite_temp_master WHERE type "
        "IN ('view', 'trigger')";
    static const char attached[] = "SELECT 1 FROM pragma_database_list WHERE seq > 1";
    sqlite3_stmt *at = NULL;
    uint32_t found = 0;

    while ((at = sqlite3_next_stmt(sql->sqlite, at)) != NULL)
        if (sqlite3_stmt_busy(at) && sqlite3_sql(at) != NULL)
            found |= sql_text_hazards(sqlite3_sql(at), sought);
    int code = sqlite3_prepare_v2(sql->sqlite, query, -1, &at, NULL);
    while (code != SQLITE_DONE && at != NULL && (code = sqlite3_step(at)) == SQLITE_ROW) {
        const char *text = (const char *)sqlite3_column_text(at, 0);
        found |= text != NULL ? sql_text_hazards(text, sought) : sought;
    }
    sqlite3_finalize(at);
    /* So may a view of an attached database. */
    if ((sought & ~found & SQL_HAZARD_RANDOM) != 0 &&
        (sql->owns_sqlite ? sql->has_attached : sql_ask(sql, attached) != 0))
        found |= SQL_HAZARD_RANDOM;
    return code == SQLITE_DONE ? found : sought;
}

uint32_t
sql_statement_hazards(kiln_sql *sql, const char *text, uint32_t sought)
{
    if (text == NULL)
        return running_hazards(sql, sought);
    uint32_t of_views = sql->view_hazards & sought;
    return sql_text_hazards(text, sought) |
           (of_views != 0 && sql_names_view(sql, text) ? of_views : 0);
}

bool
sql_statement_draws_for(kiln_sql *sql, const char *text, const char *column, bool is_list)
{
    for (uint32_t i = 0; i < sql->object_count && (sql->view_hazards & SQL_HAZARD_RANDOM) != 0; i++)
        if (sql->objects[i]->type == SQL_VIEW &&
            sql_text_draws_for(sql->objects[i]->text, column, is_list) && sql_names_view(sql, text))
            return true;
    return sql_text_draws_for(text, column, is_list);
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
