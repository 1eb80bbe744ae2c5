/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_expression.c -- see sql_expression.h.  From the loosest operators to the tightest:
 *
 *     expression   OR  AND
 *     equality     NOT  =  <>  IS  IN  BETWEEN  LIKE  ISNULL
 *     ordering     <  <=  >  >=
 *     value        all other operators, and COLLATE
 *     primary      a literal, a name, a call, a CASE, or parentheses
 */
#include "sql/parse/sql_expression.h"

struct parser {
    kiln_sql *sql;
    sql_comparison_visit *visit; /* NULL: parentheses are skipped */
    void *context;
    struct sql_token at;
    const char *end; /* of the token before `at` */
    uint32_t depth;
    kiln_status status;
    const char *chain; /* the start of the innermost expression */
};

static void
advance(struct parser *parser)
{
    parser->end = parser->at.text + parser->at.size;
    parser->at = sql_token_at(parser->end);
}

/* The rest of the text is not read. */
static void
stop(struct parser *parser, kiln_status status)
{
    parser->status = status;
    parser->at = sql_token_at(strchr(parser->at.text, '\0'));
}

static bool
take(struct parser *parser, const char *word)
{
    bool found = sql_token_is(parser->at, word);

    if (found)
        advance(parser);
    return found;
}

/* The lexer gives each character of an operator as a token. */
static bool
sign_take(struct parser *parser, const char *sign)
{
    size_t size = strlen(sign);
    bool found = parser->at.kind == SQL_OTHER && strncmp(parser->at.text, sign, size) == 0;

    while (found && size-- > 0)
        advance(parser);
    return found;
}

static void
report(struct parser *parser, struct sql_comparison comparison)
{
    if (parser->visit == NULL || parser->status != KILN_OK ||
        comparison.right.text >= comparison.right.end)
        return;
    comparison.chain = parser->chain;
    kiln_status rc = parser->visit(parser->context, &comparison);
    if (rc != KILN_OK)
        stop(parser, rc);
}

bool
sql_opens_query(struct sql_token at)
{
    static const char *const words[] = {"SELECT", "WITH", "VALUES", NULL};

    return at.text[0] == '(' && sql_token_among(sql_token_after(at), words);
}

static bool
begins_expression(struct sql_token at)
{
    static const char *const words[] = {"NULL", "NOT", "CASE", "EXISTS", NULL};

    if (at.kind == SQL_OTHER)
        return strchr("(?:@#+-~", at.text[0]) != NULL ||
               (at.text[0] == '.' && sql_is_digit(at.text[1]));
    return at.kind != SQL_END && (sql_token_is_name(at) || sql_is_digit(at.text[0]) ||
                                  at.text[0] == '$' || sql_token_among(at, words));
}

/* NOLINTBEGIN(misc-no-recursion): equality_read and group_read limit the depth */
static void sequence_read(struct parser *parser);
static struct sql_span expression_read(struct parser *parser);
static struct sql_span equality_read(struct parser *parser);

static void
group_read(struct parser *parser)
{
    if (parser->visit == NULL) {
        size_t depth = 0;
        do {
            depth += parser->at.text[0] == '(';
            depth -= parser->at.text[0] == ')';
            advance(parser);
        } while (depth > 0 && parser->at.kind != SQL_END);
        return;
    }
    advance(parser);
    if (++parser->depth > 2 * SQL_NESTING_MAX)
        stop(parser, KILN_TOOBIG);
    sequence_read(parser);
    parser->depth--;
    (void)sign_take(parser, ")");
}

static void
case_read(struct parser *parser)
{
    struct sql_span base =
        sql_token_is(parser->at, "WHEN") ? (struct sql_span){0} : expression_read(parser);

    while (take(parser, "WHEN")) {
        struct sql_span value = expression_read(parser);
        if (base.text != NULL)
            report(parser, (struct sql_comparison){SQL_COMPARES_SHARED, base, value, true, NULL});
        if (take(parser, "THEN"))
            (void)expression_read(parser);
    }
    if (take(parser, "ELSE"))
        (void)expression_read(parser);
    (void)take(parser, "END");
}

static void
call_read(struct parser *parser, struct sql_token name)
{
    struct sql_token open = parser->at;

    group_read(parser);
    if (parser->visit != NULL && sql_token_is(name, "nullif")) {
        struct sql_span first = sql_expression_at(sql_token_after(open));
        struct sql_span second = sql_expression_at(sql_token_after(sql_token_at(first.end)));
        report(parser, (struct sql_comparison){SQL_COMPARES_SHARED, first, second, false, NULL});
    }
    if (sql_token_after(parser->at).text[0] == '(' && take(parser, "FILTER"))
        group_read(parser);
    struct sql_token window = sql_token_after(parser->at);
    if ((window.text[0] != '(' && !sql_token_is_name(window)) || !take(parser, "OVER"))
        return;
    if (window.text[0] == '(')
        group_read(parser);
    else
        advance(parser);
}

/* The lexer also divides 1.5, ?1 and x'00'.  The sign of an exponent is read as an operator. */
static void
primary_read(struct parser *parser)
{
    struct sql_token first = parser->at;

    if (take(parser, "CASE")) {
        case_read(parser);
    } else if (first.text[0] == '(') {
        group_read(parser);
    } else if (sql_is_digit(first.text[0]) || first.text[0] == '.' || first.text[0] == '?' ||
               (sql_token_is(first, "x") && first.text[1] == '\'')) {
        do
            advance(parser);
        while (parser->at.text == parser->end &&
               (sql_is_digit(*parser->end) || *parser->end == '.' ||
                (*parser->end == '\'' && parser->end == first.text + 1 && first.kind == SQL_WORD &&
                 !sql_is_digit(first.text[0])) ||
                (parser->end[-1] == '.' && parser->at.kind == SQL_WORD)));
    } else {
        advance(parser);
        while (strchr("$:@#", first.text[0]) != NULL && *parser->end == ':') /* as in $a::b */
            advance(parser);
        while (first.kind != SQL_OTHER && sign_take(parser, "."))
            advance(parser);
        if (first.kind != SQL_OTHER && parser->at.text[0] == '(')
            call_read(parser, first);
    }
}

static bool
operator_take(struct parser *parser)
{
    static const char *const signs[] = {"->>", "->", "||", "<<", ">>", "+",
                                        "-",   "*",  "/",  "%",  "&",  "|"};

    for (size_t i = 0; parser->at.kind == SQL_OTHER && i < sizeof(signs) / sizeof(*signs); i++)
        if (parser->at.text[0] == signs[i][0] && sign_take(parser, signs[i]))
            return true;
    return false;
}

/* An operand that is missing gives an empty span. */
static struct sql_span
span_from(const struct parser *parser, const char *start)
{
    return (struct sql_span){start, parser->end > start ? parser->end : start};
}

static struct sql_span
value_read(struct parser *parser)
{
    const char *start = parser->at.text;

    do {
        while (sign_take(parser, "+") || sign_take(parser, "-") || sign_take(parser, "~"))
            continue;
        if (sql_token_is(parser->at, "NOT"))
            (void)equality_read(parser);
        else if (begins_expression(parser->at))
            primary_read(parser);
        while (take(parser, "COLLATE"))
            advance(parser);
    } while (operator_take(parser));
    return span_from(parser, start);
}

static struct sql_span
ordering_read(struct parser *parser)
{
    struct sql_span left = value_read(parser);

    while (strncmp(parser->at.text, "<>", 2) != 0 &&
           (sign_take(parser, "<=") || sign_take(parser, ">=") || sign_take(parser, "<") ||
            sign_take(parser, ">"))) {
        report(parser,
               (struct sql_comparison){SQL_COMPARES_PAIR, left, value_read(parser), false, NULL});
        left = span_from(parser, left.text);
    }
    return left;
}

/* Reads an operator that NOT may precede, and its right side.  False if there is none. */
static bool
negatable_read(struct parser *parser, struct sql_span left)
{
    static const char *const patterns[] = {"LIKE", "GLOB", "MATCH", "REGEXP", NULL};
    static const char *const words[] = {"IN", "BETWEEN", "NULL", NULL};
    struct sql_token next = sql_token_after(parser->at);
    bool negated =
        (sql_token_among(next, words) || sql_token_among(next, patterns)) && take(parser, "NOT");

    if (take(parser, "IN")) {
        const char *start = parser->at.text;
        primary_read(parser);
        report(parser, (struct sql_comparison){SQL_COMPARES_IN, left, span_from(parser, start),
                                               !negated, NULL});
    } else if (take(parser, "BETWEEN")) {
        report(parser, (struct sql_comparison){SQL_COMPARES_SHARED, left, equality_read(parser),
                                               false, NULL});
        (void)take(parser, "AND");
        report(parser, (struct sql_comparison){SQL_COMPARES_SHARED, left, ordering_read(parser),
                                               false, NULL});
    } else if (sql_token_among(parser->at, patterns)) {
        advance(parser);
        (void)ordering_read(parser);
        if (take(parser, "ESCAPE"))
            (void)ordering_read(parser);
    } else {
        return (negated && take(parser, "NULL")) || take(parser, "ISNULL") ||
               take(parser, "NOTNULL");
    }
    return true;
}

static struct sql_span
equality_read(struct parser *parser)
{
    const char *start = parser->at.text;

    if (++parser->depth > 2 * SQL_NESTING_MAX)
        stop(parser, KILN_TOOBIG);
    while (take(parser, "NOT"))
        continue;
    for (struct sql_span left = ordering_read(parser);; left = span_from(parser, left.text)) {
        bool finds = sign_take(parser, "==") || sign_take(parser, "=");
        if (!finds && take(parser, "IS")) {
            finds = true;
            (void)take(parser, "NOT");
            if (take(parser, "DISTINCT"))
                (void)take(parser, "FROM");
        }
        if (finds || sign_take(parser, "<>") || sign_take(parser, "!="))
            report(parser, (struct sql_comparison){SQL_COMPARES_PAIR, left, ordering_read(parser),
                                                   finds, NULL});
        else if (parser->at.kind != SQL_WORD || !negatable_read(parser, left))
            break;
    }
    parser->depth--;
    return span_from(parser, start);
}

static struct sql_span
expression_read(struct parser *parser)
{
    const char *start = parser->at.text, *outer = parser->chain;

    parser->chain = start;
    do
        (void)equality_read(parser);
    while (take(parser, "AND") || take(parser, "OR"));
    parser->chain = outer;
    return span_from(parser, start);
}

/* The = of an assignment is no comparison. */
static void
assignments_read(struct parser *parser)
{
    do {
        if (sql_token_skip(parser->at).text[0] != '=')
            return;
        parser->at = sql_token_skip(parser->at);
        advance(parser);
        (void)sign_take(parser, "=");
        (void)expression_read(parser);
    } while (sign_take(parser, ","));
}

/* Reads up to a closing parenthesis. */
static void
sequence_read(struct parser *parser)
{
    static const char *const lists[] = {"ORDER", "GROUP", "PARTITION", NULL};
    static const char *const joins[] = {"JOIN",  "LEFT",  "RIGHT", "FULL",
                                        "INNER", "OUTER", "CROSS", NULL};

    while (parser->at.kind != SQL_END && parser->at.text[0] != ')') {
        struct sql_token at = parser->at;

        if (take(parser, "SET")) {
            assignments_read(parser);
        } else if (take(parser, "USING") ||
                   (sql_token_is(at, "NATURAL") && sql_token_among(sql_token_after(at), joins) &&
                    take(parser, "NATURAL"))) {
            bool listed = sql_token_is(at, "USING");
            report(parser, (struct sql_comparison){
                               .kind = SQL_COMPARES_USING,
                               .right = {listed ? parser->at.text : at.text, parser->at.text + 1}});
        } else if (sql_token_among(at, lists) && sql_token_is(sql_token_after(at), "BY")) {
            advance(parser);
            advance(parser);
        } else if (begins_expression(at)) {
            (void)expression_read(parser);
        } else {
            advance(parser);
        }
    }
}
/* NOLINTEND(misc-no-recursion) */

kiln_status
sql_comparisons_visit(kiln_sql *sql, const char *text, sql_comparison_visit *visit, void *context)
{
    struct parser parser = {sql, visit, context, sql_token_at(text), text, 0, KILN_OK, text};

    while (parser.at.kind != SQL_END) {
        sequence_read(&parser);
        advance(&parser);
    }
    return parser.status == KILN_TOOBIG ? sql_nesting_fail(sql) : parser.status;
}

struct sql_span
sql_expression_at(struct sql_token at) /* NOLINT(misc-no-recursion): it visits nothing */
{
    struct parser parser = {.at = at, .end = at.text};

    return begins_expression(at) ? expression_read(&parser) : (struct sql_span){at.text, at.text};
}

static bool
tests_null(struct sql_span term, struct sql_span operand)
{
    size_t size = (size_t)(operand.end - operand.text);

    if ((size_t)(term.end - term.text) <= size ||
        sqlite3_strnicmp(term.text, operand.text, (int)size) != 0 ||
        sql_is_word_byte(term.text[size]))
        return false;
    struct sql_token at = sql_token_at(term.text + size);
    bool is = sql_token_is(at, "IS");
    at = is ? sql_token_after(at) : at;
    return sql_token_is(at, is ? "NULL" : "ISNULL") && at.text + at.size == term.end;
}

bool
sql_chain_accepts_null(const char *chain, struct sql_span operand)
{
    struct parser parser = {.at = sql_token_at(chain), .end = chain};

    for (bool starts = true;;) {
        struct sql_span term = equality_read(&parser);
        bool ends = !take(&parser, "AND");

        if (starts && ends && tests_null(term, operand))
            return true;
        if (ends && !take(&parser, "OR"))
            return false;
        starts = ends;
    }
}

struct sql_token
sql_result_read(struct sql_token at, struct sql_span *expression_out, struct sql_token *name_out)
{
    *expression_out = sql_expression_at(at);
    at = sql_token_at(expression_out->end);
    at = sql_token_is(at, "AS") ? sql_token_after(at) : at;
    *name_out = sql_token_is_name(at) ? at : (struct sql_token){SQL_END, "", 0};
    return name_out->size > 0 ? sql_token_after(at) : at;
}

struct sql_span
sql_expression_bare(struct sql_span span)
{
    for (struct sql_token at; (at = sql_token_at(span.text)).text[0] == '(';) {
        if (sql_opens_query(at))
            break;
        struct sql_span inner = sql_expression_at(sql_token_after(at));
        struct sql_token close = sql_token_at(inner.end);
        if (close.text[0] != ')' || close.text + 1 != span.end)
            break;
        span = inner;
    }
    return span;
}
