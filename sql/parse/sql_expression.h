/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_expression.h -- finds the comparisons of a statement and their operands.
 *
 * It follows the precedence of SQLite's operators, and knows nothing else of a statement.  What is
 * no expression, such as the name of a table, is read as one without a comparison.  It validates
 * nothing, and ends on any text.
 */
#ifndef BINDINGS_SQL_EXPRESSION_H
#define BINDINGS_SQL_EXPRESSION_H

#include "sql/parse/sql_sources.h"

enum sql_comparison_kind {
    SQL_COMPARES_PAIR,   /* =, <, IS and their like */
    SQL_COMPARES_SHARED, /* BETWEEN, CASE or nullif, which use the left operand again */
    SQL_COMPARES_IN,     /* the right operand is a list or a query in parentheses, or a table */
    SQL_COMPARES_USING   /* the right operand is the list of USING, or the word NATURAL */
};

struct sql_comparison {
    enum sql_comparison_kind kind;
    struct sql_span left, right;
    bool finds; /* it is true for equal operands alone, or it is IS NOT */
    /* The start of the chain of AND and OR that it is in. */
    const char *chain;
};

typedef kiln_status sql_comparison_visit(void *context, const struct sql_comparison *comparison);

/* Visits inner comparisons before outer ones.  errors: KILN_TOOBIG, and those of `visit`. */
kiln_status sql_comparisons_visit(kiln_sql *sql, const char *text, sql_comparison_visit *visit,
                                  void *context);
/* The expression that begins at a token.  It is empty if none does. */
struct sql_span sql_expression_at(struct sql_token at);
/* Does the chain of a comparison have the alternative `operand IS NULL`, spelled the same? */
bool sql_chain_accepts_null(const char *chain, struct sql_span operand);
/* Reads a result column.  *name_out has size 0 if it has no alias.  Returns the next token. */
struct sql_token sql_result_read(struct sql_token at, struct sql_span *expression_out,
                                 struct sql_token *name_out);
/* The expression without the parentheses around it, except those of a subquery or a row value. */
struct sql_span sql_expression_bare(struct sql_span span);
/* Is it the "(" of a subquery? */
bool sql_opens_query(struct sql_token at);

static inline bool
sql_is_digit(char byte)
{
    return byte >= '0' && byte <= '9';
}

#endif
