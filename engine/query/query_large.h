/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_large.h -- reads what a query needs of a large record. */
#ifndef ENGINE_QUERY_LARGE_H
#define ENGINE_QUERY_LARGE_H

#include "engine/query/query_internal.h"

/* Read the record with the current id into query->large.  It may lack the fields that the query
 * does not name.  `head` is the stored value of a split record, or empty.
 * errors: FTK_NOTFOUND, also for a record that fails the filter. */
ftk_status query_large_read(struct kiln_query *query, kiln_slice head);
/* Give the body of the record with the current id the fills that it lacks, if the query names one.
 * The result then lies in query->large.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status query_body_fill(struct kiln_query *query, const struct record_stored *marks,
                           kiln_slice *body_inout);
/* A stored value of more bytes is to be read by query_large_read, and not as a whole. */
uint64_t query_large_bytes(const struct kiln_query *query);

#endif
