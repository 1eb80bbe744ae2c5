/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_widened.h -- makes each value of a widened column compare as in a column of its type.
 *
 * A *widened* column is an inferred one of the type any.  It has no affinity, so it converts
 * nothing.  A comparison with it becomes a choice between copies, one for each *class* of values
 * that may convert the other operand:
 *
 *     n < ?    CASE WHEN n is a number   THEN CAST(n AS NUMERIC) < ?1
 *                   WHEN n is an instant THEN (note)n < ?1
 *                   WHEN n is a text     THEN CAST(n AS TEXT) < ?1
 *                   ELSE n < ?1 END
 *
 * Where SQL has one value for two types that the column may have, the test also asks for the value's
 * tag (sql/catalog/sql_tags.h).
 *
 * A CAST brings an affinity.  A note (sql_type_note) gives the value one of kiln's own types, so
 * sql_compare.c must correct the tree afterwards.  A row evaluates only one copy.
 *
 * In `x IN (SELECT n ...)`, each copy has the rows of one class, and OR joins the copies.
 * An equality also gets a condition that an index or a hash join can serve (sql/read/sql_forms.h).
 * USING, NATURAL and compound queries have no comparison to copy.  If a conversion could change
 * their result, they become an ON (sql_using.h) or fail.
 */
#ifndef SQL_WIDENED_H
#define SQL_WIDENED_H

#include "sql/resolve/sql_origin.h"

/* With `keeps_where`, the WHERE of the outermost query stays.
 * errors: KILN_UNSUPPORTED, and those of sql_origin_find and sql_edits_apply. */
kiln_status sql_widened_correct(struct sql_tracer *tracer, bool keeps_where);

/* Is `own` widened, and may it convert the values of the other column? */
bool sql_widened_converts(const struct sql_origin *own, const struct sql_origin *other);

/* Fails with KILN_UNSUPPORTED if `own` is widened, and may convert the other column's values. */
kiln_status sql_widened_join_check(kiln_sql *sql, const struct sql_origin *own,
                                   const struct sql_origin *other);
/* The tags of those values of `own` that may convert a result of the same compound query.
 * `other_value` is that result, or NULL. */
uint8_t sql_widened_compound_tags(const struct sql_origin *own, const struct sql_origin *other,
                                  const struct sql_node *other_value);

/* Two values that a text compares, the first of which is widened and may convert the other. */
struct sql_widened_pair {
    const struct sql_node *comparison; /* or a USING, or the SOURCE after NATURAL */
    const struct sql_origin *own, *other;
    const struct sql_node *own_value, *other_value; /* NULL: it is a column of a query or a join */
    uint32_t classes; /* the types that may convert; KILN_INT stands for all numbers */
};
typedef kiln_status sql_widened_visitor(void *context, const struct sql_widened_pair *pair);

/* Visits the pairs of a text that is not corrected.  errors: those of `visit` and sql_origin_find. */
kiln_status sql_widened_pairs_each(struct sql_tracer *tracer, sql_widened_visitor *visit,
                                   void *context);

#endif
