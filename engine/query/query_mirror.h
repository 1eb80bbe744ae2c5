/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_mirror.h -- a field whose value is the record's id, in every record.
 *
 * The INTEGER PRIMARY KEY of a SQL table is usually such a *mirror*.  Every index then has its
 * values, and every index and the container have its order.  But any program may store another
 * value, and nothing stored says whether one has.  So a run needs a proof
 * (engine/db/extension_proof.h) from the field's unique index:
 * - Each entry has its id as its value.
 * - There are as many entries as records.
 *
 * A query pays for the proof with the reads that it needs without one.  So a proof costs a bounded
 * share of what it can save, and a short run is never delayed by a long proof.
 */
#ifndef ENGINE_QUERY_MIRROR_H
#define ENGINE_QUERY_MIRROR_H

#include "engine/query/query_internal.h"

/* Before a run is planned.  Set query->mirror if it is a key of the order, which is then total, or
 * if it helps a count, a minimum or a maximum. */
ftk_status query_mirror_order(struct kiln_query *query);
/* After any other run is planned.  Set query->mirror if the plan then needs no records. */
ftk_status query_mirror_cover(struct kiln_query *query);
/* In a later call of the run.  If the data has changed too much, the plan reads the records. */
ftk_status query_mirror_revisit(struct kiln_query *query);

#endif
