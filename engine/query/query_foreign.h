/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_foreign.h -- kiln_query_show: a foreign value counts as its twin.
 *
 * kiln_foreign_values.h defines *foreign*, *twin* and *marked*.  A slot of kiln_query_show is
 * *shown*.
 *
 * A record is easy: its cell is replaced.  But an index has the foreign values of a part after all
 * others, far from their twins:
 *
 *     missing   0   1   7   '2024-01-05 12:00:00'   'x'   false   true   instants   objects
 *
 * So before a range relies on a shown part, one seek in the run's own data looks for them.  A part
 * that has one gives no order, and serves no comparison that a twin may satisfy.  An equality whose
 * value is no twin needs no seek, and neither does a marked table.
 */
#ifndef ENGINE_QUERY_FOREIGN_H
#define ENGINE_QUERY_FOREIGN_H

#include "engine/query/query_internal.h"

/* Replace the foreign values in the shown cells.  An error goes to query->twin_status. */
void query_twins_make(struct kiln_query *query);
/* For a dictionary that the query has just adopted: set `foreign_parts` and `may_have_foreign`. */
ftk_status query_foreign_parts_mark(struct kiln_query *query);
/* May a twin satisfy the condition, which is one on a shown slot? */
bool query_cond_may_find_twin(const struct query_cond *cond);
/* The parts on which a range relies although they have a foreign value.  It sets `was_searched`.
 * Without spans, it assumes that a seek would find none. */
ftk_status query_foreign_range_search(struct kiln_query *query, struct query_range *range,
                                      bool has_bound, uint32_t *parts_out);

#endif
