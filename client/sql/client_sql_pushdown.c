/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_pushdown.c -- decides which constraints and calls may move to partitions.
 *
 * SQLite tells a virtual table too little about some constraints, and nothing about calls.  So this
 * file reads the tokens of the statement and its views.  A doubt keeps the work in the client,
 * which costs time but never changes the result.
 */
#include <stdlib.h>

#include "client/sql/client_sql_internal.h"

enum { LISTS_REPORTED = 32 }; /* sqlite3_vtab_in knows only about so many constraints */

/* ---- the texts of a statement ---- */

static const char *
text_next(const struct ftk_buffer *texts, const char *previous)
{
    const char *first = (const char *)texts->bytes;
    const char *next = previous != NULL ? previous + strlen(previous) + 1 : first;

    return next != NULL && next < first + texts->size ? next : NULL;
}

bool
client_sql_mentions(const struct client_sql *sql, const char *name)
{
    const char *text = text_next(&sql->texts, NULL);

    while (text != NULL && !sql_mentions(text, name))
        text = text_next(&sql->texts, text);
    return text != NULL;
}

static bool
has_text(const struct client_sql *sql, const char *wanted)
{
    const char *text = text_next(&sql->texts, NULL);

    while (text != NULL && strcmp(text, wanted) != 0)
        text = text_next(&sql->texts, text);
    return text != NULL;
}

/* Add the views that the texts name.  Returns false if there is no further one. */
static bool
views_add(struct client_sql *sql)
{
    size_t size = sql->texts.size;
    char name[SQL_NAME_BYTES];

    for (const char *view = NULL; (view = text_next(&sql->views, view)) != NULL;) {
        struct sql_token token = sql_token_after(sql_token_after(sql_token_at(view)));

        if ((!sql_token_name(token, name) || client_sql_mentions(sql, name)) &&
            !has_text(sql, view))
            ftk_buffer_add(&sql->texts, view, strlen(view) + 1);
    }
    return sql->texts.size > size;
}

/* SQLite would find one of kiln's tables in any schema. */
static bool
names_other_schema(const struct sql_node *source)
{
    return source->qualifier.size > 0 && !sql_token_names(source->qualifier, "main");
}

/* The collations of the outermost ORDER BY compare nothing with a table. */
static void
facts_note(struct client_sql *sql, const struct sql_node *root)
{
    const struct sql_node *order =
        sql_node_child(sql_node_find(root, NULL, TREE_BIT(TREE_QUERY)), TREE_ORDER);

    sql->has_or |= sql_node_has(root, TREE_OR);
    SQL_EACH_NODE (at, root, UINT64_MAX) {
        sql->has_collate |= at->kind == TREE_COLLATE &&
                            (order == NULL || at->span.text < order->span.text ||
                             at->span.end > order->span.end || sql_node_has(order, TREE_QUERY));
        sql->needs_catalog |= (at->kind == TREE_INDEXED && !at->negated) ||
                              (at->kind == TREE_SOURCE && names_other_schema(at));
        if (at->kind != TREE_IN)
            continue;
        const bool is_row = sql_node_bare(at->first)->kind == TREE_ROW;

        sql->has_in_query |=
            is_row || at->last->kind != TREE_ROW || sql_node_has(at->last, TREE_QUERY);
        sql->has_row_in |= is_row && !at->negated;
    }
}

ftk_status
client_sql_texts_examine(struct client_sql *sql)
{
    ftk_buffer_add(&sql->texts, sql->text, strlen(sql->text) + 1);
    while (views_add(sql))
        continue;
    for (const char *text = NULL; (text = text_next(&sql->texts, text)) != NULL;) {
        struct sql_tree *tree = sql_tree_try(NULL, text);

        if (tree != NULL)
            facts_note(sql, tree->root);
        else
            sql->has_collate = sql->has_or = sql->has_in_query = sql->has_row_in = true;
        sql->hazards |= sql_tree_hazards(tree, SQL_HAZARD_COLLATION | SQL_HAZARD_OUTER_JOIN);
        sql->has_random |= sql_tree_hazards(tree, SQL_HAZARD_RANDOM) != 0;
        sql_tree_release(tree);
    }
    return ftk_buffer_status(&sql->texts);
}

/* ---- constraints ---- */

/* May a list compare with another collation than that of its column?  That of a subquery can, and
 * so can one that SQLite makes from equalities with OR. */
static bool
lists_may_collate(const struct client_sql *sql)
{
    if (sql->has_collate && (sql->has_in_query || sql->has_or))
        return true;
    /* A correction of the statement or a view gives an instant its collation. */
    bool is_corrected = sql->corrected != NULL || sql->texts.size > strlen(sql->text) + 1;

    for (const struct remote_table *table = sql->tables; table != NULL; table = table->next) {
        if (table->collated && sql->has_or)
            return true;
        for (uint32_t i = 0; i < table->column_count && is_corrected; i++)
            if (table->columns[i].type == KILN_DATETIME && (sql->has_in_query || sql->has_or))
                return true;
    }
    return false;
}

/* SQLite presents each part of `(a, b) IN (...)` as an equality with the collation of `a`.  If the
 * table takes that, SQLite also checks it with the wrong affinity. */
static bool
equality_is_plain(const struct client_sql *sql, sqlite3_index_info *info, int number)
{
    if (number >= LISTS_REPORTED)
        return false;
    return sqlite3_vtab_in(info, number, -1) ? !lists_may_collate(sql) : !sql->has_row_in;
}

bool
client_sql_constraint_is_plain(const struct client_sql *sql, sqlite3_index_info *info, int number,
                               bool has_texts)
{
    sqlite3_value *value;
    bool is_simple = !has_texts || sqlite3_vtab_rhs_value(info, number, &value) == SQLITE_OK;

    switch (info->aConstraint[number].op) {
    case SQLITE_INDEX_CONSTRAINT_EQ: return is_simple || equality_is_plain(sql, info, number);
    case SQLITE_INDEX_CONSTRAINT_LE: /* it may be the first part of a row value */
    case SQLITE_INDEX_CONSTRAINT_GE: return is_simple || (sql->hazards & SQL_HAZARD_COLLATION) == 0;
    case SQLITE_INDEX_CONSTRAINT_LT:
    case SQLITE_INDEX_CONSTRAINT_GT:
    case SQLITE_INDEX_CONSTRAINT_IS:
    case SQLITE_INDEX_CONSTRAINT_ISNULL: return true;
    default: return (sql->hazards & SQL_HAZARD_OUTER_JOIN) == 0;
    }
}

bool
client_sql_draws_for(const struct client_sql *sql, const char *column, bool is_list)
{
    bool draws = false;

    for (const char *text = NULL;
         sql->has_random && !draws && (text = text_next(&sql->texts, text)) != NULL;) {
        struct sql_tree *tree = sql_tree_try(NULL, text);

        draws = sql_tree_draws_for(tree, column, is_list);
        sql_tree_release(tree);
    }
    return draws;
}

/* ---- calls ---- */

/* The value of a literal text, or of a parameter that a split has numbered.  Otherwise, or if the
 * parameter is no text, it is empty.  Returns false for any other token. */
static bool
constant_read(const struct client_sql *sql, struct sql_token token, char text_out[SQL_NAME_BYTES])
{
    struct ftk_reader values = {.left = ftk_buffer_span(&sql->values)};
    kiln_datum value = {0};

    text_out[0] = 0;
    if (token.text[0] == '\'')
        (void)sql_token_name(token, text_out);
    if (token.text[0] != '?')
        return token.text[0] == '\'';
    for (long number = strtol(token.text + 1, NULL, 10); number > 0; number--)
        value = partition_datum_get(&values);
    if ((value.type == KILN_TEXT || value.type == KILN_BYTES) && value.size > 0)
        sqlite3_snprintf(SQL_NAME_BYTES, text_out, "%.*s", (int)value.size,
                         (const char *)value.data);
    return true;
}

/* A modifier is surely not 'localtime' or 'utc' if it is another constant, or is joined with || to
 * a text that is no part of those words, as in n || ' days'. */
static bool
ignores_time_zone(const struct client_sql *sql, struct sql_span modifier)
{
    struct sql_token first = sql_token_at(modifier.text), second = sql_token_after(first);
    char text[SQL_NAME_BYTES];
    bool joins = false, has_other = false;

    second = first.text[0] == '?' ? sql_token_after(second) : second;
    if (second.text == modifier.end && constant_read(sql, first, text))
        return sqlite3_stricmp(text, "localtime") != 0 && sqlite3_stricmp(text, "utc") != 0;
    for (struct sql_token at = first; at.text < modifier.end; at = sql_token_skip(at)) {
        if (sql_token_is(at, "CASE") || at.text[0] == '>')
            return false;
        joins |= strncmp(at.text, "||", 2) == 0;
        has_other |= constant_read(sql, at, text) && strcasestr("localtime utc", text) == NULL;
    }
    return joins && has_other;
}

/* The nodes may have another time zone than the client. */
static bool
date_call_can_move(struct client_sql *sql, struct sql_token name)
{
    const int time_last = sql_token_names(name, "strftime") || sql_token_names(name, "timediff");
    int number = 0;
    struct sql_token list = sql_token_after(name);
    struct sql_span argument;

    sql->split.has_dates = true;
    for (; sql_list_next(&list, &argument); number++) {
        if (number > time_last && !ignores_time_zone(sql, argument))
            return false;
    }
    return true;
}

/* `names` has a space before and after each. */
static bool
is_listed(struct sql_token token, const char *names)
{
    char name[SQL_NAME_BYTES], word[SQL_NAME_BYTES + 2];

    return sql_token_name(token, name) && strchr(name, ' ') == NULL &&
           strcasestr(names, sqlite3_snprintf(sizeof(word), word, " %s ", name)) != NULL;
}

/* The list has the random functions, and those that depend only on their arguments and on SQLite's
 * version. */
static bool
call_can_move(struct client_sql *sql, struct sql_token name)
{
    static const char functions[] =
        " abs acos acosh asin asinh atan atan2 atanh avg ceil ceiling char coalesce concat "
        "concat_ws cos cosh count degrees exp floor format glob hex if ifnull iif instr json "
        "json_array json_array_length json_error_position json_extract json_insert json_object "
        "json_patch json_pretty json_quote json_remove json_replace json_set json_type json_valid "
        "jsonb jsonb_array jsonb_extract jsonb_insert jsonb_object jsonb_patch jsonb_remove "
        "jsonb_replace jsonb_set kiln$stored length like likelihood likely ln log log10 log2 lower "
        "ltrim max min mod nullif octet_length pi pow power printf quote radians random randomblob "
        "replace round rtrim sign sin sinh soundex sqlite_version sqrt substr substring sum tan "
        "tanh total trim trunc typeof unhex unicode unistr unlikely upper zeroblob ";

    if (is_listed(name, " date time datetime julianday unixepoch strftime timediff "))
        return date_call_can_move(sql, name);
    return is_listed(name, functions) ||
           (name.kind == SQL_WORD && sqlite3_keyword_check(name.text, (int)name.size));
}

bool
client_sql_calls_can_move(struct client_sql *sql, const struct ftk_buffer *part)
{
    struct ftk_buffer text = {0};
    struct sql_token previous = {SQL_END, "", 0};

    client_sql_append(&text, part);
    ftk_buffer_u8(&text, 0);
    bool can_move = !text.failed;

    for (struct sql_token at = sql_token_at(can_move ? (const char *)text.bytes : "");
         at.kind != SQL_END && can_move; previous = at, at = sql_token_after(at)) {
        if (is_listed(at, " current_time current_date current_timestamp "))
            sql->split.has_dates = true;
        else if (at.kind != SQL_OTHER && sql_token_after(at).text[0] == '(' &&
                 !sql_token_is(previous, "AS")) /* a type, such as VARCHAR(9) */
            can_move = call_can_move(sql, at);
    }
    ftk_buffer_release(&text);
    return can_move;
}
