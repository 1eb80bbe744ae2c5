/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_parser.h -- the state of the parser, which its files share.
 *
 * A reader returns a node in any case, with the children that its kind requires.  After an error
 * the text has ended, and the nodes are garbage that sql_tree_parse does not return.
 */
#ifndef SQL_PARSER_H
#define SQL_PARSER_H

#include "sql/syntax/sql_tree.h"

struct sql_parser {
    struct sql_tree *tree;
    struct sql_token at; /* unlike the lexer's, it is a whole number, blob, parameter or operator */
    enum sql_kind constant; /* NUMBER, BLOB or PARAMETER if `at` is one; else MISSING */
    size_t parameter;       /* its number */
    const char *end;        /* of the token before `at` */
    char *text;
    const char *text_end;
    bool reads_template;    /* see sql_template_parse */
    bool reads_definitions; /* see sql_tree_parse_definition */
    uint32_t depth;
    kiln_status status;
    struct sql_parameters parameters;
    struct sql_node spare;
};

/* ---- sql_parser.c ---------------------------------------------------------------------------- */

/* Moves past the current token, and returns it. */
struct sql_token sql_parser_advance(struct sql_parser *parser);
/* A node that begins at the current token. */
struct sql_node *sql_parser_begin(struct sql_parser *parser, enum sql_kind kind);
/* Appends a child that has ended. */
void sql_parser_add(struct sql_parser *parser, struct sql_node *parent, struct sql_node *child);
/* Ends the node at the previous token, and returns it. */
struct sql_node *sql_parser_end(struct sql_parser *parser, struct sql_node *node);
/* Around whatever may nest.  The second call returns its node. */
void sql_parser_enter(struct sql_parser *parser);
struct sql_node *sql_parser_leave(struct sql_parser *parser, struct sql_node *node);
/* Moves past the next ")" that closes no later "(".  With `skips`, other tokens may precede it. */
void sql_parser_close(struct sql_parser *parser, bool skips);
/* Notes that the text leaves the grammar at this token. */
void sql_parser_reject(struct sql_parser *parser, struct sql_token at);
/* Takes a name or a text in single quotes. */
struct sql_token sql_parser_name(struct sql_parser *parser);

static inline bool
sql_parser_take(struct sql_parser *parser, const char *word)
{
    const bool found = sql_token_is(parser->at, word);

    if (found)
        (void)sql_parser_advance(parser);
    return found;
}

static inline void
sql_parser_expect(struct sql_parser *parser, const char *word)
{
    if (!sql_parser_take(parser, word))
        sql_parser_reject(parser, parser->at);
}

static inline bool
sql_parser_at_hole(const struct sql_parser *parser)
{
    return parser->reads_template && parser->at.text[0] == '@';
}

static inline bool
sql_parser_at_end(const struct sql_parser *parser)
{
    return parser->at.kind == SQL_END || parser->at.text[0] == ';';
}

/* ---- sql_parser_values.c --------------------------------------------------------------------- */

struct sql_node *sql_parse_value(struct sql_parser *parser);
/* The current token alone. */
struct sql_node *sql_parse_leaf(struct sql_parser *parser, enum sql_kind kind);
/* Adds values that commas separate. */
void sql_parse_values(struct sql_parser *parser, struct sql_node *parent);
/* A list in parentheses, which may be empty. */
struct sql_node *sql_parse_row(struct sql_parser *parser);
/* Takes the current keyword and one value. */
struct sql_node *sql_parse_clause(struct sql_parser *parser, enum sql_kind kind);
/* Adds an ORDER, if one follows. */
void sql_parse_order(struct sql_parser *parser, struct sql_node *parent);
/* The keys of an ORDER. */
struct sql_node *sql_parse_keys(struct sql_parser *parser);
/* A name, or a definition in parentheses. */
struct sql_node *sql_parse_window(struct sql_parser *parser);

/* ---- sql_parser_statements.c ----------------------------------------------------------------- */

/* Is the current token the "(" of a subquery, or a hole? */
bool sql_parser_at_query(const struct sql_parser *parser);
struct sql_node *sql_parse_subquery(struct sql_parser *parser);
/* A SOURCE that has not ended, with the name and the arguments of a table. */
struct sql_node *sql_parse_table(struct sql_parser *parser, bool has_arguments);
/* Names that commas separate. */
struct sql_node *sql_parse_names(struct sql_parser *parser, enum sql_kind kind);
/* The word after OR or ON CONFLICT, as for sql_conflict_of. */
uint8_t sql_parse_conflict(struct sql_parser *parser);
struct sql_node *sql_parse_query_or_write(struct sql_parser *parser);
/* The statement should have ended.  It moves to that end. */
void sql_parser_statement_end(struct sql_parser *parser);
/* A parent of one or more nodes of this kind; see sql_edit_replace. */
struct sql_node *sql_parse_list(struct sql_parser *parser, enum sql_kind kind);
void sql_parse_script(struct sql_parser *parser, struct sql_node *script);

/* ---- sql_parser_definitions.c ---------------------------------------------------------------- */

/* The name of a type with its size, as one token.  It may be empty. */
struct sql_token sql_parse_type(struct sql_parser *parser);
/* [schema.]name.  *schema_out stays as it is if there is none. */
void sql_parse_qualified(struct sql_parser *parser, struct sql_token *schema_out,
                         struct sql_token *name_out);
/* The current token is CREATE, DROP or ALTER.  Only with reads_definitions is `statement` used. */
void sql_parse_definition_head(struct sql_parser *parser, struct sql_node *statement,
                               struct sql_head *head);
/* The same with all that follows.  False if it has left the rest unread. */
bool sql_parse_definition(struct sql_parser *parser, struct sql_node *statement);

#endif
