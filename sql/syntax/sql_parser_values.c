/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_parser_values.c -- parses expressions, with the precedence of SQLite's operators.
 *
 * As in SQLite, a keyword that is not reserved is a name wherever a value begins, and a keyword
 * wherever an operator may follow.
 */
#include "sql/syntax/sql_parser.h"

/* From the loosest operators to the tightest. */
enum level { NONE, OR, AND, NOT, EQUAL, ORDER, BITS, SUM, PRODUCT, CONCATENATION, COLLATE, SIGN };

/* From this version on, `x IN ((SELECT ...))` has all rows of the subquery, not only its first. */
enum { SQLITE_IGNORES_PARENTHESES = 3041000 };

static const char *const patterns[] = {"LIKE", "GLOB", "MATCH", "REGEXP", NULL};

/* NOLINTBEGIN(misc-no-recursion): sql_parser_enter limits the depth */
static struct sql_node *value_read(struct sql_parser *parser, enum level loosest);

/* ---- lists and clauses ----------------------------------------------------------------------- */

struct sql_node *
sql_parse_value(struct sql_parser *parser)
{
    return value_read(parser, OR);
}

void
sql_parse_values(struct sql_parser *parser, struct sql_node *parent)
{
    do
        sql_parser_add(parser, parent, sql_parse_value(parser));
    while (sql_parser_take(parser, ","));
}

struct sql_node *
sql_parse_row(struct sql_parser *parser)
{
    struct sql_node *row = sql_parser_begin(parser, TREE_ROW);

    sql_parser_enter(parser);
    sql_parser_expect(parser, "(");
    if (parser->at.text[0] != ')')
        sql_parse_values(parser, row);
    sql_parser_close(parser, false);
    return sql_parser_leave(parser, row);
}

struct sql_node *
sql_parse_clause(struct sql_parser *parser, enum sql_kind kind)
{
    struct sql_node *clause = sql_parser_begin(parser, kind);

    (void)sql_parser_advance(parser);
    sql_parser_add(parser, clause, sql_parse_value(parser));
    return sql_parser_end(parser, clause);
}

struct sql_node *
sql_parse_keys(struct sql_parser *parser)
{
    struct sql_node *order = sql_parser_begin(parser, TREE_ORDER);

    do {
        struct sql_node *key = sql_parser_begin(parser, TREE_KEY);

        sql_parser_add(parser, key, sql_parse_value(parser));
        if (!sql_parser_take(parser, "ASC") && sql_parser_take(parser, "DESC"))
            key->op = TREE_DESCENDING;
        if (sql_parser_take(parser, "NULLS"))
            key->op |=
                sql_token_is(sql_parser_name(parser), "FIRST") ? TREE_NULLS_FIRST : TREE_NULLS_LAST;
        sql_parser_add(parser, order, sql_parser_end(parser, key));
    } while (sql_parser_take(parser, ","));
    return sql_parser_end(parser, order);
}

void
sql_parse_order(struct sql_parser *parser, struct sql_node *parent)
{
    if (!sql_parser_take(parser, "ORDER"))
        return;
    sql_parser_expect(parser, "BY");
    sql_parser_add(parser, parent, sql_parse_keys(parser));
}

/* A frame has only constants. */
struct sql_node *
sql_parse_window(struct sql_parser *parser)
{
    static const char *const starts[] = {"PARTITION", "RANGE", "ROWS", "GROUPS", NULL};
    struct sql_node *window = sql_parser_begin(parser, TREE_WINDOW);
    const bool is_defined = sql_parser_take(parser, "(");

    sql_parser_enter(parser);
    if (!is_defined || (sql_token_is_name(parser->at) && !sql_token_among(parser->at, starts)))
        window->name = sql_parser_name(parser);
    if (is_defined) {
        if (sql_parser_take(parser, "PARTITION")) {
            sql_parser_expect(parser, "BY");
            sql_parse_values(parser, window);
        }
        sql_parse_order(parser, window);
        sql_parser_close(parser, sql_token_among(parser->at, starts));
    }
    return sql_parser_leave(parser, window);
}

/* ---- operands -------------------------------------------------------------------------------- */

static void
kind_set(struct sql_node *node, enum sql_kind kind)
{
    node->kind = (uint8_t)kind;
    node->kinds = TREE_BIT(kind);
    SQL_EACH_CHILD (child, node)
        node->kinds |= child->kinds;
}

struct sql_node *
sql_parse_leaf(struct sql_parser *parser, enum sql_kind kind)
{
    struct sql_node *leaf = sql_parser_begin(parser, kind);

    leaf->number = kind == TREE_PARAMETER ? (uint32_t)parser->parameter : 0;
    leaf->name = sql_parser_advance(parser);
    return sql_parser_end(parser, leaf);
}

static struct sql_node *
case_read(struct sql_parser *parser)
{
    struct sql_node *node = sql_parser_begin(parser, TREE_CASE);

    (void)sql_parser_advance(parser);
    sql_parser_enter(parser);
    if (!sql_token_is(parser->at, "WHEN"))
        sql_parser_add(parser, node, sql_parse_value(parser));
    while (sql_token_is(parser->at, "WHEN")) {
        struct sql_node *when = sql_parse_clause(parser, TREE_WHEN);

        sql_parser_expect(parser, "THEN");
        sql_parser_add(parser, when, sql_parse_value(parser));
        sql_parser_add(parser, node, sql_parser_end(parser, when));
    }
    if (sql_token_is(parser->at, "ELSE"))
        sql_parser_add(parser, node, sql_parse_clause(parser, TREE_ELSE));
    sql_parser_expect(parser, "END");
    return sql_parser_leave(parser, node);
}

static struct sql_node *
cast_read(struct sql_parser *parser)
{
    struct sql_node *cast = sql_parser_begin(parser, TREE_CAST);

    (void)sql_parser_advance(parser);
    sql_parser_enter(parser);
    sql_parser_expect(parser, "(");
    sql_parser_add(parser, cast, sql_parse_value(parser));
    sql_parser_expect(parser, "AS");
    cast->qualifier = sql_parse_type(parser);
    sql_parser_close(parser, true);
    return sql_parser_leave(parser, cast);
}

/* The current token is the "(".  FILTER and OVER may also be the alias of the call. */
static struct sql_node *
call_read(struct sql_parser *parser, struct sql_node *call)
{
    kind_set(call, TREE_CALL);
    (void)sql_parser_advance(parser);
    sql_parser_enter(parser);
    call->is_distinct = !sql_parser_take(parser, "ALL") && sql_parser_take(parser, "DISTINCT");
    if (parser->at.text[0] != ')' && !sql_token_is(parser->at, "ORDER"))
        sql_parse_values(parser, call);
    sql_parse_order(parser, call);
    sql_parser_close(parser, false);
    if (sql_token_is(parser->at, "FILTER") && sql_token_after(parser->at).text[0] == '(') {
        (void)sql_parser_advance(parser);
        (void)sql_parser_advance(parser);
        sql_parser_add(parser, call, sql_parse_clause(parser, TREE_FILTER));
        sql_parser_close(parser, false);
    }
    if (sql_token_is(parser->at, "OVER")) {
        const struct sql_token next = sql_token_after(parser->at);

        if ((next.text[0] == '(' || sql_token_is_name(next)) && sql_parser_take(parser, "OVER"))
            sql_parser_add(parser, call, sql_parse_window(parser));
    }
    return sql_parser_leave(parser, call);
}

/* A column, a call, or a text.  Before a dot, a text in single quotes is a name. */
static struct sql_node *
named_read(struct sql_parser *parser)
{
    static const char *const times[] = {"CURRENT_TIME", "CURRENT_DATE", "CURRENT_TIMESTAMP", NULL};
    struct sql_node *node = sql_parse_leaf(parser, TREE_COLUMN);

    if (parser->at.text[0] == '(' && node->name.text[0] != '\'')
        return call_read(parser, node);
    while (node->kind == TREE_COLUMN && sql_parser_take(parser, ".")) {
        node->qualifier = node->name;
        if (sql_parser_take(parser, "*"))
            kind_set(node, TREE_STAR);
        else
            node->name = sql_parser_name(parser);
    }
    if (node->qualifier.size == 0 && node->name.text[0] == '\'')
        kind_set(node, TREE_STRING);
    else if (node->qualifier.size == 0 && sql_token_among(node->name, times))
        kind_set(node, TREE_NOW);
    return sql_parser_end(parser, node);
}

static struct sql_node *
prefix_read(struct sql_parser *parser, enum sql_kind kind)
{
    struct sql_node *node = sql_parse_leaf(parser, kind);

    sql_parser_enter(parser);
    sql_parser_add(parser, node,
                   kind == TREE_EXISTS ? sql_parse_subquery(parser)
                                       : value_read(parser, kind == TREE_NOT ? NOT : SIGN));
    return sql_parser_leave(parser, node);
}

static struct sql_node *
operand_read(struct sql_parser *parser)
{
    const struct sql_token at = parser->at;

    if (parser->constant != TREE_MISSING)
        return sql_parse_leaf(parser, parser->constant);
    if (sql_parser_at_query(parser))
        return sql_parse_subquery(parser);
    if (at.text[0] == '(') {
        struct sql_node *row = sql_parse_row(parser);

        if (row->count == 1 && parser->status == KILN_OK)
            kind_set(row, TREE_PARENS);
        return row;
    }
    if (at.size == 1 && (at.text[0] == '+' || at.text[0] == '-' || at.text[0] == '~'))
        return prefix_read(parser, TREE_PREFIX);
    if (at.text[0] == '*' || sql_token_is(at, "NULL"))
        return sql_parse_leaf(parser, at.text[0] == '*' ? TREE_STAR : TREE_NULL);
    if (sql_token_is(at, "NOT") || sql_token_is(at, "EXISTS"))
        return prefix_read(parser, sql_token_is(at, "NOT") ? TREE_NOT : TREE_EXISTS);
    if (sql_token_is(at, "CASE"))
        return case_read(parser);
    if (sql_token_is(at, "CAST") && sql_token_after(at).text[0] == '(')
        return cast_read(parser);
    if (sql_token_is_name(at))
        return named_read(parser);
    sql_parser_reject(parser, at);
    return sql_parser_end(parser, sql_parser_begin(parser, TREE_MISSING));
}

/* ---- operators ------------------------------------------------------------------------------- */

static enum level
word_level(struct sql_token at)
{
    static const char *const tests[] = {"IS", "ISNULL", "NOTNULL", "IN", "BETWEEN", NULL};
    static const char *const negated[] = {"NULL", "IN", "BETWEEN", NULL};

    if (sql_token_is(at, "AND") || sql_token_is(at, "OR"))
        return sql_token_is(at, "AND") ? AND : OR;
    if (sql_token_is(at, "COLLATE"))
        return COLLATE;
    const bool is_not = sql_token_is(at, "NOT");

    at = is_not ? sql_token_after(at) : at;
    return sql_token_among(at, is_not ? negated : tests) || sql_token_among(at, patterns) ? EQUAL
                                                                                          : NONE;
}

static enum level
operator_level(struct sql_token at)
{
    const int second = at.size > 1 ? at.text[1] : 0;

    if (at.kind == SQL_WORD)
        return word_level(at);
    switch (at.text[0]) {
    case '=':
    case '!': return EQUAL;
    case '<': return second == '>' ? EQUAL : second == '<' ? BITS : ORDER;
    case '>': return second == '>' ? BITS : ORDER;
    case '&': return BITS;
    case '|': return second == '|' ? CONCATENATION : BITS;
    case '+': return SUM;
    case '-': return second == '>' ? CONCATENATION : SUM;
    case '*':
    case '/':
    case '%': return PRODUCT;
    default: return NONE;
    }
}

static uint8_t
sign_op(struct sql_token sign, enum level level)
{
    if (level == EQUAL)
        return sign.text[0] == '=' ? SQLITE_INDEX_CONSTRAINT_EQ : SQLITE_INDEX_CONSTRAINT_NE;
    if (sign.text[0] == '<')
        return sign.size > 1 ? SQLITE_INDEX_CONSTRAINT_LE : SQLITE_INDEX_CONSTRAINT_LT;
    return sign.size > 1 ? SQLITE_INDEX_CONSTRAINT_GE : SQLITE_INDEX_CONSTRAINT_GT;
}

static enum sql_kind
is_read(struct sql_parser *parser, struct sql_node *node)
{
    bool differs = sql_parser_take(parser, "NOT");

    if (sql_parser_take(parser, "DISTINCT")) {
        sql_parser_expect(parser, "FROM");
        differs = !differs;
    }
    struct sql_node *right = value_read(parser, EQUAL + 1);

    sql_parser_add(parser, node, right);
    if (right->kind == TREE_NULL) {
        node->negated = differs;
        return TREE_ISNULL;
    }
    node->op = differs ? SQLITE_INDEX_CONSTRAINT_ISNOT : SQLITE_INDEX_CONSTRAINT_IS;
    return TREE_COMPARE;
}

/* What follows IN.  Parentheses that SQLite ignores become spaces in the tree's copy of the text,
 * so that no correction can give them a meaning. */
static struct sql_node *
set_read(struct sql_parser *parser)
{
    if (sql_parser_at_query(parser))
        return sql_parse_subquery(parser);
    if (parser->at.text[0] != '(')
        return sql_parser_end(parser, sql_parse_table(parser, true));
    struct sql_node *row = sql_parse_row(parser), *inner = row->first;

    if (row->count != 1 || parser->status != KILN_OK || !parser->tree->is_whole)
        return row;
    while (inner->kind == TREE_PARENS)
        inner = inner->first;
    if (inner->kind != TREE_QUERY || sqlite3_libversion_number() < SQLITE_IGNORES_PARENTHESES)
        return row;
    char *text = parser->text;

    memset(text + (row->span.text - text), ' ', (size_t)(inner->span.text - row->span.text));
    memset(text + (inner->span.end - text), ' ', (size_t)(row->span.end - inner->span.end));
    inner->parent = NULL;
    return inner;
}

/* The rest of an operator of the level EQUAL whose first word is node->name. */
static enum sql_kind
test_read(struct sql_parser *parser, struct sql_node *node)
{
    if (sql_token_is(node->name, "IS"))
        return is_read(parser, node);
    node->negated = sql_token_is(node->name, "NOT") || sql_token_is(node->name, "NOTNULL");
    if (sql_token_is(node->name, "NOT"))
        node->name = sql_parser_advance(parser);
    if (sql_token_is(node->name, "IN")) {
        sql_parser_add(parser, node, set_read(parser));
        return TREE_IN;
    }
    if (sql_token_is(node->name, "BETWEEN")) {
        sql_parser_enter(parser);
        sql_parser_add(parser, node, value_read(parser, NOT));
        parser->depth--;
        sql_parser_expect(parser, "AND");
        sql_parser_add(parser, node, value_read(parser, EQUAL + 1));
        return TREE_BETWEEN;
    }
    if (!sql_token_among(node->name, patterns))
        return TREE_ISNULL;
    do
        sql_parser_add(parser, node, value_read(parser, EQUAL + 1));
    while (node->count == 2 && sql_parser_take(parser, "ESCAPE"));
    return TREE_PATTERN;
}

/* What follows the first token of an operator. */
static enum sql_kind
operation_read(struct sql_parser *parser, struct sql_node *node, enum level level)
{
    const struct sql_token sign = node->name;

    if (level == COLLATE) {
        node->name = sql_parser_name(parser);
        return TREE_COLLATE;
    }
    if (level == EQUAL && sign.kind == SQL_WORD)
        return test_read(parser, node);
    do
        sql_parser_add(parser, node, value_read(parser, level + 1));
    while (level <= AND && sql_parser_take(parser, level == AND ? "AND" : "OR"));
    if (level <= AND)
        return level == AND ? TREE_AND : TREE_OR;
    if (level > ORDER)
        return TREE_INFIX;
    node->op = sign_op(sign, level);
    return TREE_COMPARE;
}

static struct sql_node *
value_read(struct sql_parser *parser, enum level loosest)
{
    struct sql_node *left = operand_read(parser);

    for (enum level level; (level = operator_level(parser->at)) >= loosest;) {
        struct sql_node *node = sql_parser_begin(parser, TREE_MISSING);

        node->span.text = left->span.text;
        node->name = sql_parser_advance(parser);
        sql_parser_add(parser, node, left);
        const enum sql_kind kind = operation_read(parser, node, level);
        if (parser->status == KILN_OK)
            kind_set(node, kind);
        left = sql_parser_end(parser, node);
    }
    return left;
}
/* NOLINTEND(misc-no-recursion) */
