/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_expression.h -- finds the comparisons of a statement and their operands.
 *
 * It follows the precedence of SQLite's operators, and knows nothing else of a statement.  What is
 * no expression, such as the name of a table, is read as one without a comparison.  It validates
 * nothing, and ends on any text.
 */
#ifndef BINDINGS_SQL_EXPRESSION_H
#define BINDINGS_SQL_EXPRESSION_H

#include "sql/sql_sources.h"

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
};

typedef kiln_status sql_comparison_visit(void *context, const struct sql_comparison *comparison);

/* Visits inner comparisons before outer ones.  errors: KILN_TOOBIG, and those of `visit`. */
kiln_status sql_comparisons_visit(kiln_sql *sql, const char *text, sql_comparison_visit *visit,
                                  void *context);
/* The expression that begins at a token.  It is empty if none does. */
struct sql_span sql_expression_at(struct sql_token at);
/* Is it the "(" of a subquery? */
bool sql_opens_query(struct sql_token at);

#endif
