/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_partial.h -- which partial indexes a run may use. */
#ifndef ENGINE_QUERY_PARTIAL_H
#define ENGINE_QUERY_PARTIAL_H

#include "engine/query/query_internal.h"

/* Before a run is planned.  A partial index is *excluded* unless the bound filter implies its
 * condition.  This moves the excluded ones past query->index_count, and the others before it.
 * Without values it assumes that they will imply it, because such a plan does not run. */
void query_partial_sift(struct kiln_query *query);
/* Lower an estimate of the matching records to the entries of each partial index that has them. */
ftk_status query_partial_bound(struct kiln_query *query, double *rows_inout);

#endif
