/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_using.h -- turns a USING or NATURAL on a widened column into an ON.
 *
 * That gives sql_widened.h a comparison to correct.  The two columns are then no longer one, so
 * their bare name gets the left table, and a `*` becomes a list:
 *
 *     SELECT *, n FROM a JOIN b USING (n)      SELECT a.*, b.x, a.n FROM a JOIN b ON a.n = b.n
 *
 * A FROM stays if it has a RIGHT or FULL JOIN or joins in parentheses, or belongs to an UPDATE.
 */
#ifndef SQL_USING_H
#define SQL_USING_H

#include "sql/resolve/sql_origin.h"

/* errors: those of sql_origin_find and sql_edits_apply. */
kiln_status sql_using_correct(struct sql_tracer *tracer);

typedef kiln_status sql_joined_visitor(void *context, const struct sql_node *join,
                                       const struct sql_origin *own,
                                       const struct sql_origin *other);

/* Visits the pairs of columns that a USING or a SOURCE may compare, each in both orders.
 * errors: those of `visit` and sql_origin_find. */
kiln_status sql_joined_pairs_each(struct sql_tracer *tracer, const struct sql_node *join,
                                  sql_joined_visitor *visit, void *context);

#endif
