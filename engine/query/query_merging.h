/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_merging.h -- for merging the results of several databases with one schema.
 *
 * A *sort key* is the part of a position that does not depend on the database.  Sort keys compare
 * bytewise in the order of their index or query.
 */
#ifndef ENGINE_QUERY_MERGING_H
#define ENGINE_QUERY_MERGING_H

#include "ftk/buffer.h"
#include "kiln.h"

/* Of the cursor's last entry.  It is borrowed until the cursor moves. */
ftk_status query_merging_entry_key(kiln_index_cursor *cursor, struct ftk_span *key_out);
/* Continue after this key.  errors: FTK_INVALID (it is too long). */
ftk_status query_merging_entry_resume(kiln_index_cursor *cursor, struct ftk_span key);

/* Of the last row of a query with KILN_QUERY_PAGED.  It is borrowed until the next row. */
struct ftk_span query_merging_row_key(const kiln_query *query);
/* Convert a key for kiln_query_args.after, where it is validated.  errors: FTK_NOMEM. */
ftk_status query_merging_position(const kiln_query *query, struct ftk_span key,
                                  struct ftk_buffer *position_out);

/* From now on, a sum of integers that exceeds 64 bits is no error.  It is returned as KILN_BYTES:
 * a uint64_t with the low half, then an int64_t with the high half. */
void query_merging_sums_widen(kiln_query *query);

#endif
