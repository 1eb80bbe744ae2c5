/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_parser_heads.c -- parses the head of a statement, without creating nodes. */
#include "sql/syntax/sql_parser.h"

static enum sql_head_verb
verb_of(struct sql_token word)
{
    static const struct {
        const char *word;
        enum sql_head_verb verb;
    } verbs[] = {
        {"SELECT", HEAD_QUERY},      {"INSERT", HEAD_INSERT},   {"UPDATE", HEAD_UPDATE},
        {"DELETE", HEAD_DELETE},     {"REPLACE", HEAD_INSERT},  {"VALUES", HEAD_QUERY},
        {"BEGIN", HEAD_BEGIN},       {"COMMIT", HEAD_COMMIT},   {"END", HEAD_COMMIT},
        {"ROLLBACK", HEAD_ROLLBACK}, {"RELEASE", HEAD_RELEASE}, {"SAVEPOINT", HEAD_SAVEPOINT},
        {"CREATE", HEAD_CREATE},     {"DROP", HEAD_DROP},       {"ALTER", HEAD_ALTER},
        {"PRAGMA", HEAD_PRAGMA},     {"ATTACH", HEAD_ATTACH},   {"DETACH", HEAD_DETACH},
        {"VACUUM", HEAD_VACUUM},     {"REINDEX", HEAD_REINDEX}, {"ANALYZE", HEAD_ANALYZE},
        {"EXPLAIN", HEAD_EXPLAIN}};

    for (size_t i = 0; i < sizeof(verbs) / sizeof(*verbs); i++)
        if (sql_token_is(word, verbs[i].word))
            return verbs[i].verb;
    return word.kind == SQL_END ? HEAD_NONE : HEAD_OTHER;
}

/* Any keyword may be the value, such as ON or DELETE. */
static void
pragma_read(struct sql_parser *parser, struct sql_head *head)
{
    sql_parse_qualified(parser, &head->schema, &head->name);
    const bool is_enclosed = sql_parser_take(parser, "(");

    head->has_value = is_enclosed || sql_parser_take(parser, "=") || sql_parser_take(parser, "==");
    if (!head->has_value)
        return;
    if (sql_token_is(parser->at, "-") || sql_token_is(parser->at, "+"))
        head->sign = sql_parser_advance(parser);
    head->value = parser->at;
    if (parser->constant == TREE_NUMBER)
        head->value.kind = SQL_WORD;
    if (head->value.kind != SQL_WORD && head->value.kind != SQL_QUOTED)
        sql_parser_reject(parser, parser->at);
    (void)sql_parser_advance(parser);
    if (is_enclosed)
        sql_parser_expect(parser, ")");
}

/* What follows the verb of a statement that is no query, write or definition. */
static void
operands_read(struct sql_parser *parser, struct sql_head *head)
{
    switch (head->verb) {
    case HEAD_BEGIN:
        head->takes_lock =
            sql_token_is(parser->at, "IMMEDIATE") || sql_token_is(parser->at, "EXCLUSIVE");
        return;
    case HEAD_ROLLBACK:
        while (!sql_parser_at_end(parser) && !sql_token_is(parser->at, "TO"))
            (void)sql_parser_advance(parser);
        if (!sql_parser_take(parser, "TO"))
            return;
        head->verb = HEAD_ROLLBACK_TO;
        [[fallthrough]];
    case HEAD_RELEASE: (void)sql_parser_take(parser, "SAVEPOINT"); [[fallthrough]];
    case HEAD_SAVEPOINT: head->name = sql_parser_name(parser); break;
    case HEAD_PRAGMA: pragma_read(parser, head); break;
    case HEAD_VACUUM:
        if (sql_token_is_name(parser->at))
            head->schema = sql_parser_advance(parser);
        break;
    case HEAD_REINDEX:
    case HEAD_ANALYZE:
        if (!sql_parser_at_end(parser))
            sql_parse_qualified(parser, &head->schema, &head->name);
        break;
    default: return;
    }
    head->rest = parser->at;
    head->is_whole = parser->tree->is_whole && sql_parser_at_end(parser);
}

struct sql_head
sql_head_of(const char *text)
{
    const struct sql_token none = {SQL_END, "", 0};
    struct sql_head head = {
        .schema = none, .name = none, .table_schema = none, .sign = none, .value = none};
    struct sql_tree tree = {.is_whole = true};
    struct sql_parser parser = {.tree = &tree, .at = {SQL_OTHER, text, 0}, .text_end = ""};

    do
        (void)sql_parser_advance(&parser);
    while (sql_token_is(parser.at, ";"));
    head.first = parser.at;
    head.verb = verb_of(head.first);
    if (sql_token_is(head.first, "WITH")) {
        head.verb = verb_of(sql_token_verb(head.first.text));
        if (head.verb != HEAD_QUERY && !sql_head_writes(&head))
            head.verb = HEAD_OTHER;
    } else if (sql_head_defines(&head)) {
        sql_parse_definition_head(&parser, NULL, &head);
    } else {
        (void)sql_parser_advance(&parser);
        head.rest = parser.at;
        operands_read(&parser, &head);
    }
    sqlite3_free(parser.parameters.names);
    return head;
}
