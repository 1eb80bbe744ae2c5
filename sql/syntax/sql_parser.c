/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_parser.c -- the parser's tokens, nodes and limits. */
#include "sql/syntax/sql_parser.h"

#include <stdlib.h>

#include "sql/sql_assert.h"
#include "sql/syntax/sql_nodes.h"

enum { TEXT_BYTES_PER_NODE = 4 };
static_assert(TREE_KINDS <= 64, "sql_node.kinds has a bit for each");

static const struct sql_token no_token = {SQL_END, "", 0};

static void
stop(struct sql_parser *parser, kiln_status status)
{
    parser->status = parser->status != KILN_OK ? parser->status : status;
    parser->at = sql_token_at(parser->text_end);
    parser->constant = TREE_MISSING;
}

/* ---- tokens ---------------------------------------------------------------------------------- */

static size_t
number_size(const char *start)
{
    const bool is_hexadecimal = start[0] == '0' && (start[1] | 0x20) == 'x';
    const char *at = start + 1;

    while (sql_is_word_byte(*at) || *at == '.' ||
           ((*at == '+' || *at == '-') && (at[-1] | 0x20) == 'e' && !is_hexadecimal))
        at++;
    return (size_t)(at - start);
}

static size_t
operator_size(const char *at)
{
    switch (at[0]) {
    case '-': return at[1] != '>' ? 1 : at[2] == '>' ? 3 : 2;
    case '<': return 1 + (at[1] == '=' || at[1] == '>' || at[1] == '<');
    case '>': return 1 + (at[1] == '=' || at[1] == '>');
    case '=':
    case '!': return 1 + (at[1] == '=');
    case '|': return 1 + (at[1] == '|');
    default: return 1;
    }
}

/* A template has only holes, and parameters with their numbers. */
static void
parameter_number(struct sql_parser *parser)
{
    if (parser->reads_template) {
        parser->parameter = strtoul(parser->at.text + 1, NULL, 10);
        return;
    }
    const kiln_status rc = sql_parameter_add(&parser->parameters, parser->at, &parser->parameter);
    uint32_t *count = &parser->tree->parameter_count;

    if (rc == KILN_NOMEM)
        stop(parser, KILN_NOMEM);
    else if (rc == KILN_TOOBIG)
        *count = SQL_PARAMETERS_MAX + 1;
    else if (parser->parameter > *count)
        *count = (uint32_t)parser->parameter;
}

struct sql_token
sql_parser_advance(struct sql_parser *parser)
{
    const struct sql_token previous = parser->at;
    struct sql_token *at = &parser->at;

    if (previous.size > 0)
        parser->end = previous.text + previous.size;
    *at = sql_token_after(previous);
    parser->constant = TREE_MISSING;
    if (sql_is_digit(at->text[0]) || (at->text[0] == '.' && sql_is_digit(at->text[1]))) {
        *at = (struct sql_token){SQL_OTHER, at->text, number_size(at->text)};
        parser->constant = TREE_NUMBER;
    } else if ((at->text[0] | 0x20) == 'x' && at->text[1] == '\'') {
        const char *quote = strchr(at->text + 2, '\'');

        at->kind = SQL_OTHER;
        at->size = quote != NULL ? (size_t)(quote + 1 - at->text) : strlen(at->text);
        parser->constant = quote != NULL ? TREE_BLOB : TREE_MISSING;
    } else if (sql_parameter_extend(at)) {
        parser->constant = TREE_PARAMETER;
        parameter_number(parser);
    } else if (at->kind == SQL_OTHER && at->size == 1) {
        at->size = operator_size(at->text);
    }
    return previous;
}

void
sql_parser_reject(struct sql_parser *parser, struct sql_token at)
{
    if (parser->tree->is_whole)
        parser->tree->stray = at;
    parser->tree->is_whole = false;
}

void
sql_parser_close(struct sql_parser *parser, bool skips)
{
    if (!skips && parser->at.text[0] != ')')
        sql_parser_reject(parser, parser->at);
    for (size_t depth = 0; !sql_parser_at_end(parser);) {
        const char first = sql_parser_advance(parser).text[0];

        if (first == ')' && depth-- == 0)
            return;
        depth += first == '(';
    }
    sql_parser_reject(parser, parser->at);
}

struct sql_token
sql_parser_name(struct sql_parser *parser)
{
    if (sql_token_is_name(parser->at))
        return sql_parser_advance(parser);
    sql_parser_reject(parser, parser->at);
    return no_token;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

struct sql_node *
sql_parser_begin(struct sql_parser *parser, enum sql_kind kind)
{
    const size_t expected = (size_t)(parser->text_end - parser->at.text) / TEXT_BYTES_PER_NODE;
    struct sql_node *node = parser->status == KILN_OK ? sql_node_new(parser->tree, expected) : NULL;

    if (node == NULL) {
        stop(parser, KILN_NOMEM);
        node = &parser->spare;
    }
    *node = (struct sql_node){.kind = (uint8_t)kind,
                              .kinds = TREE_BIT(kind),
                              .span = {parser->at.text, NULL},
                              .name = no_token,
                              .qualifier = no_token};
    return node;
}

void
sql_parser_add(struct sql_parser *parser, struct sql_node *parent, struct sql_node *child)
{
    if (parser->status == KILN_OK)
        parser->status = SQL_CHECK(NULL, child->span.end != NULL && child->parent == NULL);
    *(parent->last != NULL ? &parent->last->next : &parent->first) = child;
    parent->last = child;
    parent->count++;
    parent->kinds |= child->kinds;
    child->parent = parent;
    if (child->height >= parent->height && (parent->height = child->height + 1) > SQL_HEIGHT_MAX)
        stop(parser, KILN_TOOBIG);
}

/* A missing child at the end is empty, and follows the previous token after a space. */
struct sql_node *
sql_parser_end(struct sql_parser *parser, struct sql_node *node)
{
    const char *end = node->last != NULL ? node->last->span.end : NULL;

    end = end != NULL ? end : node->span.text;
    node->span.end = parser->end > end ? parser->end : end;
    return node;
}

void
sql_parser_enter(struct sql_parser *parser)
{
    if (++parser->depth > SQL_NESTING_MAX)
        stop(parser, KILN_TOOBIG);
}

struct sql_node *
sql_parser_leave(struct sql_parser *parser, struct sql_node *node)
{
    parser->depth--;
    return sql_parser_end(parser, node);
}

/* ---- trees ----------------------------------------------------------------------------------- */

enum goal { STATEMENTS, DEFINITION, VALUE };

static kiln_status
parse(struct sql_span text, enum goal goal, struct sql_tree **tree_out)
{
    const size_t size = (size_t)(text.end - text.text);
    struct sql_tree *tree = sqlite3_malloc64(sizeof(*tree) + size + 1);

    *tree_out = NULL;
    if (tree == NULL)
        return KILN_NOMEM;
    char *copy = memcpy(tree + 1, text.text, size);

    copy[size] = '\0';
    *tree = (struct sql_tree){.text = copy, .is_whole = true, .references = 1};
    struct sql_parser parser = {.tree = tree,
                                .at = {SQL_OTHER, tree->text, 0},
                                .end = tree->text,
                                .text = copy,
                                .text_end = tree->text + size,
                                .reads_definitions = goal == DEFINITION};

    (void)sql_parser_advance(&parser);
    tree->root = sql_parser_begin(&parser, TREE_SCRIPT);
    if (goal == VALUE)
        sql_parser_add(&parser, tree->root, sql_parse_value(&parser));
    else
        sql_parse_script(&parser, tree->root);
    (void)sql_parser_end(&parser, tree->root);
    if (SQL_CHECK(NULL, parser.depth == 0) != KILN_OK)
        parser.status = KILN_INTERNAL;
    if (parser.at.kind != SQL_END)
        sql_parser_reject(&parser, parser.at);
    sqlite3_free(parser.parameters.names);
    if (parser.status == KILN_OK)
        *tree_out = tree;
    else
        sql_tree_release(tree);
    return parser.status;
}

kiln_status
sql_tree_parse(struct sql_span text, struct sql_tree **tree_out)
{
    return parse(text, STATEMENTS, tree_out);
}

kiln_status
sql_tree_parse_definition(struct sql_span text, struct sql_tree **tree_out)
{
    return parse(text, DEFINITION, tree_out);
}

kiln_status
sql_tree_parse_value(struct sql_span text, struct sql_tree **tree_out)
{
    return parse(text, VALUE, tree_out);
}

kiln_status
sql_template_parse(struct sql_tree *tree, char *text, enum sql_kind kind,
                   struct sql_node **list_out)
{
    const bool was_whole = tree->is_whole;
    struct sql_parser parser = {.tree = tree,
                                .at = {SQL_OTHER, text, 0},
                                .end = text,
                                .text = text,
                                .text_end = text + strlen(text),
                                .reads_template = true};

    tree->is_whole = true;
    (void)sql_parser_advance(&parser);
    *list_out = sql_parse_list(&parser, kind);
    if (parser.status == KILN_OK)
        parser.status = SQL_CHECK(NULL, tree->is_whole && parser.at.kind == SQL_END);
    if (parser.status == KILN_OK)
        (void)sql_node_open(*list_out);
    tree->is_whole = was_whole;
    return parser.status;
}
