/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_split.c -- divides a SELECT from one table between partitions and client.
 *
 *   SELECT city, avg(n) FROM t WHERE n > 5 GROUP BY city HAVING count(*) > 1
 *     partitions:  SELECT rowid, city, total(n), count(n), count(*) FROM t WHERE n > 5 GROUP BY city
 *     client:      SELECT city, total(p0) / sum(p1) FROM t GROUP BY city HAVING sum(p2) > 1
 *
 * SQLite has compiled the statement, so it is valid.  This file only finds its clauses and calls
 * among the tokens, and copies the expressions unchanged.  Whatever it does not recognize, or SQLite
 * does not compile after the division, leads to a simpler kind of split.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "client/sql/client_sql_internal.h"

enum { PARTIALS_MAX = 256, TOP_ROWS_MAX = 100000 };
enum clause { RESULTS, FROM, WHERE, GROUP, HAVING, ORDER, LIMIT, CLAUSES };

struct token {
    struct sql_token text;
    uint32_t close;     /* of "(": the index of its ")" */
    uint32_t parameter; /* its number, if it is one */
};

struct range {
    uint32_t begin, end;
};

struct select {
    struct client_sql *sql;
    struct split *split;
    struct remote_table *table;
    struct token *tokens;
    uint32_t count;
    struct range clauses[CLAUSES]; /* without their keywords */
    bool is_random;                /* an expression may give another value in the client */
    bool has_window;
    bool has_aggregate;
    bool refused;                      /* only WHERE can move to the partitions */
    struct ftk_buffer keys;            /* arguments of DISTINCT aggregates, each after a comma */
    size_t partials[PARTIALS_MAX + 1]; /* offsets in split->partials */
};

/* ---- tokens ---- */

static bool
is(const struct select *select, uint32_t at, const char *word)
{
    return at < select->count && sql_token_is(select->tokens[at].text, word);
}

/* Is it this name, with or without quotes? */
static bool
is_named(const struct select *select, uint32_t at, const char *wanted)
{
    char name[SQL_NAME_BYTES];

    return sql_token_name(select->tokens[at].text, name) && sqlite3_stricmp(name, wanted) == 0;
}

static bool
is_rowid(const struct select *select, uint32_t at)
{
    return is_named(select, at, "rowid") || is_named(select, at, "_rowid_") ||
           is_named(select, at, "oid");
}

static bool
is_integer(struct sql_token token)
{
    return token.size > 0 && strspn(token.text, "0123456789") >= token.size;
}

/* The next token at the same depth. */
static uint32_t
skip(const struct select *select, uint32_t at)
{
    return (select->tokens[at].close != 0 ? select->tokens[at].close : at) + 1;
}

/* The first of the items, separated by commas, that begin at `begin`. */
static struct range
item_at(const struct select *select, uint32_t begin, uint32_t end)
{
    struct range item = {begin, begin};

    while (item.end < end && !is(select, item.end, ","))
        item.end = skip(select, item.end);
    return item;
}

/* A parameter gets its number, because the divided statements have only some of them. */
static void
range_write(const struct select *select, struct range range, struct ftk_buffer *text)
{
    for (const struct token *at = select->tokens + range.begin; at < select->tokens + range.end;
         at++) {
        if (at > select->tokens + range.begin &&
            at->text.text != at[-1].text.text + at[-1].text.size)
            ftk_buffer_u8(text, ' ');
        if (at->parameter != 0)
            ftk_buffer_printf(text, "?%u%s", at->parameter, at[1].text.kind == SQL_WORD ? " " : "");
        else
            ftk_buffer_add(text, at->text.text, at->text.size);
    }
}

/* Join the pieces of a parameter, and number it.  Returns false for an unusual one. */
static bool
parameter_take(sqlite3_stmt *statement, struct token *token, uint32_t *highest_inout)
{
    struct sql_token next = sql_token_after(token->text);
    char name[SQL_NAME_BYTES];

    if (strchr("?:@$#", token->text.text[0]) == NULL)
        return true;
    if (next.kind == SQL_WORD && next.text == token->text.text + token->text.size)
        token->text.size += next.size;
    sqlite3_snprintf(sizeof(name), name, "%.*s", (int)token->text.size, token->text.text);
    if (strcmp(name, "?") == 0)
        token->parameter = *highest_inout + 1;
    else if (name[0] != '?')
        token->parameter = (uint32_t)sqlite3_bind_parameter_index(statement, name);
    else if (is_integer(next))
        token->parameter = (uint32_t)strtoul(name + 1, NULL, 10);
    if (token->parameter > *highest_inout)
        *highest_inout = token->parameter;
    return token->parameter != 0;
}

/* select->count stays 0 if the statement cannot be divided. */
static ftk_status
tokens_read(struct select *select, struct ftk_buffer *array)
{
    uint32_t highest = 0, count = 0, open = 0; /* the innermost "(", plus 1 */
    const struct client_sql *sql = select->sql;
    struct token token = {.text =
                              sql_token_at(sql->corrected != NULL ? sql->corrected : sql->text)};

    for (; token.text.kind != SQL_END;
         token = (struct token){.text = sql_token_after(token.text)}) {
        if (sql_token_is(token.text, ";"))
            continue;
        if (!parameter_take(select->sql->original, &token, &highest))
            return FTK_OK;
        if (sql_token_is(token.text, "(")) { /* until it is closed, it links to the enclosing one */
            token.close = open;
            open = count + 1;
        } else if (sql_token_is(token.text, ")") && open != 0 && !array->failed) {
            struct token *first = (struct token *)(void *)array->bytes + open - 1;

            open = first->close;
            first->close = count;
        }
        ftk_buffer_add(array, &token, sizeof(token));
        count++;
    }
    ftk_buffer_add(array, &token, sizeof(token));
    select->tokens = (void *)array->bytes;
    select->count = array->failed || open != 0 ? 0 : count;
    return ftk_buffer_status(array);
}

/* ---- clauses ---- */

/* Returns false if the statement has a subquery, or is compound. */
static bool
features_find(struct select *select, uint32_t first)
{
    for (uint32_t at = first + 1; at < select->count; at++) {
        if (is(select, at, "SELECT") || is(select, at, "VALUES") || is(select, at, "WINDOW") ||
            (is(select, at, "IN") && !is(select, at + 1, "(")))
            return false;
        select->has_window |= is(select, at, "OVER");
        select->is_random |= sql_token_calls_random(select->tokens[at].text);
        select->split->uses_rowid |= is_rowid(select, at);
    }
    return true;
}

static bool
clauses_find(struct select *select)
{
    static const char *const keywords[] = {"",       "FROM",  "WHERE", "GROUP",
                                           "HAVING", "ORDER", "LIMIT"};
    uint32_t at = !is(select, 0, "EXPLAIN") ? 0 : is(select, 1, "QUERY") ? 3 : 1;
    struct range *open = &select->clauses[RESULTS], from;

    if (!is(select, at, "SELECT") || !features_find(select, at))
        return false;
    at += 1 + (is(select, at + 1, "DISTINCT") || is(select, at + 1, "ALL"));
    for (open->begin = at; at < select->count; at = skip(select, at)) {
        for (int clause = FROM; clause < CLAUSES; clause++) {
            if (!is(select, at, keywords[clause]) || is(select, at - 1, "DISTINCT"))
                continue; /* as in IS DISTINCT FROM */
            open->end = at;
            open = &select->clauses[clause];
            open->begin = at + 1 + (clause == GROUP || clause == ORDER);
        }
    }
    open->end = select->count;
    from = select->clauses[FROM];
    return from.begin < from.end && is_named(select, from.begin, select->table->name) &&
           (from.end - from.begin <= 2 ||
            (from.end - from.begin == 3 && is(select, from.begin + 1, "AS")));
}

static bool
has(const struct select *select, enum clause clause)
{
    return select->clauses[clause].begin < select->clauses[clause].end;
}

/* The column that a token names; NULL if it is none. */
static const struct remote_column *
column_of(const struct select *select, uint32_t at)
{
    for (uint32_t i = 0; i < select->table->column_count; i++)
        if (is_named(select, at, select->table->columns[i].name))
            return &select->table->columns[i];
    return NULL;
}

/* ---- terms of GROUP BY and ORDER BY ---- */

/* Could SQLite take it for the number of a result? */
static bool
is_numeric(const struct select *select, struct range range)
{
    for (uint32_t at = range.begin; at < range.end; at += is(select, at, "COLLATE") ? 2 : 1)
        if (!is(select, at, "COLLATE") &&
            strchr("0123456789+-()", select->tokens[at].text.text[0]) == NULL)
            return false;
    return true;
}

static bool
is_star(const struct select *select, struct range item)
{
    return is(select, item.end - 1, "*");
}

/* How many results each * stands for. */
static int
star_width(const struct select *select)
{
    struct range all = select->clauses[RESULTS], item;
    int stars = 0, others = 0;

    for (uint32_t at = all.begin; at < all.end; at = item.end + 1) {
        item = item_at(select, at, all.end);
        *(is_star(select, item) ? &stars : &others) += 1;
    }
    return stars > 0 ? (sqlite3_column_count(select->sql->original) - others) / stars : 0;
}

/* Write the expression of the result that a token gives the number or the alias of.  Returns false
 * if there is none. */
static bool
result_write(struct select *select, uint32_t token, struct ftk_buffer *text)
{
    struct sql_token wanted = select->tokens[token].text;
    long number = is_integer(wanted) ? strtol(wanted.text, NULL, 10) - 1 : -1;
    struct range all = select->clauses[RESULTS], item;
    int index = 0, width = star_width(select);

    for (uint32_t at = all.begin; at < all.end; at = item.end + 1) {
        struct range expression = item = item_at(select, at, all.end);
        const char *name = sqlite3_column_name(select->sql->original, index);
        bool aliased = item.end - item.begin > 1 && !is(select, item.end - 2, ".") &&
                       is_named(select, item.end - 1, name);

        for (int i = 0; i < width && is_star(select, item); i++, index++) {
            name = sqlite3_column_name(select->sql->original, index);
            if (number >= 0 ? number == index : is_named(select, token, name)) {
                client_sql_name_write(text, name);
                return true;
            }
        }
        if (is_star(select, item))
            continue;
        index++;
        if (number >= 0 ? number != index - 1 : !aliased || !is_named(select, token, name))
            continue;
        expression.end -= aliased ? 1 + is(select, item.end - 2, "AS") : 0;
        select->refused |= is_numeric(select, expression);
        ftk_buffer_u8(text, '(');
        range_write(select, expression, text);
        ftk_buffer_u8(text, ')');
        return true;
    }
    return false;
}

/* The partitions' statement has other results, so their numbers and aliases are replaced.  An alias
 * hides a column in ORDER BY, and a column or the rowid hides an alias in GROUP BY. */
static void
term_write(struct select *select, struct range term, bool orders, struct ftk_buffer *text)
{
    struct range core = term;
    uint32_t collate = 0;

    for (;;) {
        if (select->tokens[core.begin].close == core.end - 1) {
            core = (struct range){core.begin + 1, core.end - 1};
        } else if (core.end - core.begin > 2 && is(select, core.end - 2, "COLLATE")) {
            core.end -= 2;
            collate = collate != 0 ? collate : core.end;
        } else {
            break;
        }
    }
    if (core.end - core.begin > 1 || select->tokens[core.begin].text.text[0] == '\'' ||
        select->tokens[core.begin].parameter != 0 ||
        (!orders && !is_integer(select->tokens[core.begin].text) &&
         (column_of(select, core.begin) != NULL || is_rowid(select, core.begin))) ||
        !result_write(select, core.begin, text)) {
        select->refused |= is_numeric(select, core);
        range_write(select, term, text);
    } else if (collate != 0) {
        ftk_buffer_u8(text, ' ');
        range_write(select, (struct range){collate, collate + 2}, text);
    }
}

/* Returns whether the last term is descending. */
static bool
terms_write(struct select *select, enum clause clause, struct ftk_buffer *text)
{
    struct range all = select->clauses[clause], item;
    bool descending = false;

    for (uint32_t at = all.begin; at < all.end; at = item.end + 1) {
        uint32_t end = (item = item_at(select, at, all.end)).end;

        if (clause == ORDER && end - at > 2 && is(select, end - 2, "NULLS"))
            end -= 2;
        descending = clause == ORDER && end - at > 1 && is(select, end - 1, "DESC");
        end -= descending || (clause == ORDER && end - at > 1 && is(select, end - 1, "ASC"));
        ftk_buffer_printf(text, at > all.begin    ? ", "
                                : clause == ORDER ? " ORDER BY "
                                                  : " GROUP BY ");
        term_write(select, (struct range){at, end}, clause == ORDER, text);
        if (end < item.end)
            ftk_buffer_u8(text, ' ');
        range_write(select, (struct range){end, item.end}, text);
    }
    return descending;
}

/* ---- aggregates ---- */

struct call {
    struct range arguments;
    uint32_t end; /* after its FILTER, if it has one */
};

/* Have the partitions compute function(arguments), and write the name of its hidden column. */
static void
partial_write(struct select *select, const char *function, struct call call,
              struct ftk_buffer *text)
{
    struct split *split = select->split;
    struct ftk_buffer *all = &split->partials;
    size_t begin = all->size;
    const struct remote_column *column = call.arguments.end - call.arguments.begin <= 3
                                             ? column_of(select, call.arguments.end - 1)
                                             : NULL;
    uint32_t n = 0;

    ftk_buffer_printf(all, ", %s", function);
    range_write(select, (struct range){call.arguments.begin - 1, call.end}, all);
    while (n < split->partial_count && !all->failed &&
           ftk_bytes_compare(all->bytes + begin, all->size - begin,
                             all->bytes + select->partials[n],
                             select->partials[n + 1] - select->partials[n]) != 0)
        n++;
    select->refused |= n == PARTIALS_MAX;
    if (n < split->partial_count || n == PARTIALS_MAX) {
        all->size = begin;
    } else {
        select->partials[++split->partial_count] = all->size;
        ftk_buffer_printf(
            &split->declarations, ", \"kiln:%u\" BLOB HIDDEN%s", n,
            column != NULL && column->type == KILN_DATETIME ? " COLLATE " SQL_TIME_COLLATION : "");
    }
    ftk_buffer_printf(text, "\"kiln:%u\"", n);
}

static void
extreme_write(struct select *select, const char *function, struct call call,
              struct ftk_buffer *text)
{
    uint32_t collations = 0;

    ftk_buffer_printf(text, " %s(", function);
    partial_write(select, function, call, text);
    for (uint32_t at = call.arguments.begin; at < call.arguments.end; at++) {
        if (!is(select, at, "COLLATE"))
            continue;
        select->refused |= ++collations > 1;
        ftk_buffer_u8(text, ' ');
        range_write(select, (struct range){at, at + 2}, text);
    }
    ftk_buffer_u8(text, ')');
}

/* Write what combines the partial results.  For DISTINCT, the partitions group by the argument as
 * well, and the call stays as it is. */
static void
aggregate_write(struct select *select, uint32_t name, struct call call, struct ftk_buffer *text)
{
    const char *function = is_named(select, name, "sum") ? "sum" : "total";

    if (is(select, call.arguments.begin, "DISTINCT")) {
        select->refused |= call.end != call.arguments.end + 1;
        ftk_buffer_printf(&select->keys, ", ");
        range_write(select, (struct range){call.arguments.begin + 1, call.arguments.end},
                    &select->keys);
        ftk_buffer_u8(text, ' ');
        range_write(select, (struct range){name, call.end}, text);
    } else if (is_named(select, name, "min") || is_named(select, name, "max")) {
        extreme_write(select, is_named(select, name, "min") ? "min" : "max", call, text);
    } else if (is_named(select, name, "count")) {
        ftk_buffer_printf(text, " coalesce(sum(");
        partial_write(select, "count", call, text);
        ftk_buffer_printf(text, "), 0)");
    } else {
        /* Opposite infinities make a partial sum null, and so must be the result. */
        ftk_buffer_printf(text, " CASE count(*) WHEN count(");
        partial_write(select, "total", call, text);
        ftk_buffer_printf(text, ") THEN %s(", function);
        partial_write(select, function, call, text);
        if (is_named(select, name, "avg")) {
            ftk_buffer_printf(text, ") / sum(");
            partial_write(select, "count", call, text);
        }
        ftk_buffer_printf(text, ") END");
    }
}

static bool
compiles(struct client_sql *sql, struct ftk_buffer *text)
{
    sqlite3_stmt *statement = client_sql_try(sql, text);

    sqlite3_finalize(statement);
    ftk_buffer_release(text);
    return statement != NULL;
}

/* SQLite allows no aggregate in WHERE. */
static bool
is_scalar(const struct select *select, uint32_t name, uint32_t arguments)
{
    struct sql_token token = select->tokens[name].text;
    struct ftk_buffer text = {0};

    if (token.kind == SQL_WORD && sqlite3_keyword_check(token.text, (int)token.size))
        return true;
    ftk_buffer_printf(&text, "SELECT 1 WHERE %.*s(", (int)token.size, token.text);
    for (uint32_t i = 0; i < arguments; i++)
        ftk_buffer_printf(&text, i > 0 ? ", NULL" : "NULL");
    ftk_buffer_u8(&text, ')');
    return compiles(select->sql, &text);
}

/* Does an aggregate that can be divided begin here? */
static bool
call_find(struct select *select, uint32_t at, struct call *call_out)
{
    static const char *const divisible[] = {"count", "sum", "total", "avg", "min", "max"};
    uint32_t close = select->tokens[at + 1].close, count = 0;

    if (close == 0 || select->tokens[at].text.kind == SQL_OTHER ||
        select->tokens[at].parameter != 0)
        return false;
    *call_out = (struct call){{at + 2, close}, close + 1};
    if (is(select, close + 1, "FILTER") && is(select, close + 2, "("))
        call_out->end = skip(select, close + 2);
    for (uint32_t i = at + 2; i < close; i = item_at(select, i, close).end + 1)
        count++;
    for (size_t i = 0; i < sizeof(divisible) / sizeof(divisible[0]) && count <= 1; i++)
        if (is_named(select, at, divisible[i]))
            return true;
    select->refused = select->refused || !is_scalar(select, at, count);
    return false;
}

/* Append a clause to the client's statement. */
static void
clause_write(struct select *select, const char *keyword, enum clause clause, bool combines)
{
    struct ftk_buffer *text = &select->split->final;
    struct range rest = select->clauses[clause];
    struct call call;

    if (has(select, clause))
        ftk_buffer_printf(text, "%s", keyword);
    for (uint32_t at = rest.begin; combines && at < rest.end && !select->refused; at++) {
        if (!call_find(select, at, &call))
            continue;
        select->has_aggregate = true;
        range_write(select, (struct range){rest.begin, at}, text);
        aggregate_write(select, at, call, text);
        ftk_buffer_u8(text, ' ');
        rest.begin = call.end;
        at = call.end - 1;
    }
    range_write(select, rest, text);
}

/* ---- the division ---- */

/* LIMIT plus OFFSET; 0 if there is no limit. */
static uint64_t
limit_find(const struct select *select)
{
    struct range all = select->clauses[LIMIT], first = {all.begin, all.begin};
    struct ftk_buffer text = {0};
    sqlite3_stmt *statement;
    int64_t limit = 0, offset = 0;
    int at;

    if (!has(select, LIMIT) || select->is_random)
        return 0;
    while (first.end < all.end && !is(select, first.end, ",") && !is(select, first.end, "OFFSET"))
        first.end = skip(select, first.end);
    at = is(select, first.end, ",");
    ftk_buffer_printf(&text, "SELECT ");
    range_write(select, first, &text);
    ftk_buffer_printf(&text, first.end < all.end ? ", " : ", 0");
    range_write(select, (struct range){first.end + 1, all.end}, &text);
    statement = client_sql_try(select->sql, &text);
    if (statement != NULL && client_sql_statement_step(select->sql, statement) == SQLITE_ROW &&
        sqlite3_column_type(statement, 0) == SQLITE_INTEGER &&
        sqlite3_column_type(statement, 1) == SQLITE_INTEGER) {
        limit = sqlite3_column_int64(statement, at);
        offset = sqlite3_column_int64(statement, 1 - at);
    }
    sqlite3_finalize(statement);
    ftk_buffer_release(&text);
    return limit > 0 ? (uint64_t)limit + (offset > 0 ? (uint64_t)offset : 0) : 0;
}

/* SQLite plans WHERE, and the scans note the partitions that they would ask.  Returns false if
 * WHERE depends on the rest of the statement, as on an alias. */
static bool
source_write(struct select *select)
{
    struct split *split = select->split;
    struct ftk_buffer text = {0};
    sqlite3_stmt *statement;
    bool valid;

    split->has_where = has(select, WHERE);
    ftk_buffer_printf(&split->source, " FROM ");
    range_write(select, select->clauses[FROM], &split->source);
    if (split->has_where) {
        ftk_buffer_printf(&split->source, " WHERE (");
        range_write(select, select->clauses[WHERE], &split->source);
        ftk_buffer_u8(&split->source, ')');
    }
    ftk_buffer_printf(&text, "SELECT 1");
    client_sql_append(&text, &split->source);
    select->sql->probe = &split->partitions;
    statement = client_sql_try(select->sql, &text);
    valid = statement != NULL && client_sql_statement_step(select->sql, statement) == SQLITE_DONE;
    select->sql->probe = NULL;
    if (select->is_random)
        memset(&split->partitions, UINT8_MAX, sizeof(split->partitions));
    sqlite3_finalize(statement);
    ftk_buffer_release(&text);
    return valid;
}

static void
nan_keys_mark(const struct select *select)
{
    const struct ftk_buffer *tail = &select->split->tail;

    for (uint32_t i = 0; i < select->table->column_count && !tail->failed; i++) {
        struct remote_column *column = &select->table->columns[i];

        column->may_sort_nan = (column->type == KILN_DOUBLE || column->type == 0) &&
                               sql_mentions((const char *)tail->bytes, column->name);
    }
}

/* The partitions take 1 and 1.0 in an untyped column for duplicates.  Has a result of DISTINCT an
 * expression of such a column, as in typeof(x)? */
static bool
may_tell_equals_apart(const struct select *select)
{
    struct range all = select->clauses[RESULTS], item;

    for (uint32_t begin = all.begin; begin < all.end; begin = item.end + 1) {
        bool is_untyped = false, is_computed = false;

        item = item_at(select, begin, all.end);
        for (uint32_t at = item.begin; at < item.end; at++) {
            const struct remote_column *column = column_of(select, at);

            is_untyped |= column != NULL && column->type == 0;
            is_computed |= select->tokens[at].text.kind == SQL_OTHER && !is(select, at, ".");
            is_computed |= is(select, at, "LIKE") || is(select, at, "GLOB");
        }
        if (is_untyped && is_computed)
            return true;
    }
    return false;
}

/* Returns the kind; it is valid unless select->refused is set. */
static enum split_kind
statements_write(struct select *select, uint64_t rows, bool fully)
{
    struct split *split = select->split;
    bool distinct = is(select, select->clauses[RESULTS].begin - 1, "DISTINCT");
    enum split_kind kind = SPLIT_FILTER;

    range_write(select, (struct range){0, select->clauses[RESULTS].begin}, &split->final);
    clause_write(select, " ", RESULTS, fully);
    clause_write(select, " FROM ", FROM, false);
    clause_write(select, " GROUP BY ", GROUP, false);
    clause_write(select, " HAVING ", HAVING, fully);
    clause_write(select, " ORDER BY ", ORDER, fully);
    if (fully && (select->has_aggregate || has(select, GROUP))) {
        kind = SPLIT_GROUPS;
        (void)terms_write(select, GROUP, &split->tail);
        if (!has(select, GROUP) && select->keys.size > 0)
            ftk_buffer_printf(&split->tail, " GROUP BY NULL");
        client_sql_append(&split->tail, &select->keys);
    } else if (fully && distinct) {
        kind = split->uses_rowid || may_tell_equals_apart(select) ? SPLIT_FILTER : SPLIT_DISTINCT;
    } else if (fully && has(select, ORDER) && rows > 0 && rows <= TOP_ROWS_MAX) {
        const char *direction = terms_write(select, ORDER, &split->tail) ? " DESC" : "";

        kind = SPLIT_TOP; /* both sides break ties alike; "+" rules out an alias */
        ftk_buffer_printf(&split->tail, ", %s%s LIMIT %" PRIu64, select->table->rowid, direction,
                          rows);
        nan_keys_mark(select);
        ftk_buffer_printf(&split->final, ", +%s%s", select->table->rowid, direction);
    } else if (!has(select, ORDER)) {
        split->rows_expected = rows;
    }
    clause_write(select, " LIMIT ", LIMIT, false);
    return kind;
}

static bool
partitions_can_run(const struct select *select)
{
    struct ftk_buffer text = {0};

    if (!client_sql_calls_can_move(select->sql, &select->split->partials) ||
        !client_sql_calls_can_move(select->sql, &select->split->tail))
        return false;
    ftk_buffer_printf(&text, "SELECT 0");
    client_sql_append(&text, &select->split->partials);
    client_sql_append(&text, &select->split->source);
    client_sql_append(&text, &select->split->tail);
    return compiles(select->sql, &text);
}

static void
statements_clear(struct split *split)
{
    ftk_buffer_release(&split->partials);
    ftk_buffer_release(&split->declarations);
    ftk_buffer_release(&split->tail);
    ftk_buffer_release(&split->final);
    split->partial_count = 0;
}

void
client_sql_split_clear(struct split *split)
{
    statements_clear(split);
    ftk_buffer_release(&split->source);
    *split = (struct split){0};
}

ftk_status
client_sql_split(struct client_sql *sql, bool fully)
{
    struct select select = {.sql = sql, .split = &sql->split, .table = sql->tables};
    struct ftk_buffer tokens = {0};
    enum split_kind kind = SPLIT_NONE;
    uint64_t rows;
    ftk_status rc;

    if (sql->tables == NULL || sql->tables->next != NULL || sql->tables->kind != REMOTE_RECORDS ||
        sql->tables->hides_id)
        return FTK_OK;
    if (client_sql_draws_for(sql, NULL, false)) /* each partition would seek another value */
        return FTK_OK;
    FTK_TRY(tokens_read(&select, &tokens));
    if (!clauses_find(&select) || !source_write(&select) ||
        !client_sql_calls_can_move(sql, &sql->split.source))
        goto out;
    rows = limit_find(&select);
    kind = statements_write(&select, rows, fully && !select.is_random && !select.has_window);
    if (select.refused || !partitions_can_run(&select)) {
        statements_clear(&sql->split);
        kind = statements_write(&select, rows, false);
    }
    sql->split.versioned = client_sql_depends_on_version(sql);
    kind = sql->split.versioned && sql->mixed ? SPLIT_NONE : kind;
out:
    if (kind == SPLIT_NONE)
        client_sql_split_clear(&sql->split);
    sql->split.kind = kind;
    ftk_buffer_release(&select.keys);
    ftk_buffer_release(&tokens);
    return rc;
}
