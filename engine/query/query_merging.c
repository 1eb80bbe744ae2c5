/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_merging.c -- converts between positions and sort keys. */
#include "engine/query/query_merging.h"

#include "engine/query/query_internal.h"
#include "engine/records/search/index_cursor.h"

ftk_status
query_merging_entry_key(kiln_index_cursor *cursor, struct ftk_span *key_out)
{
    ftk_status rc;

    *key_out = (struct ftk_span){0};
    FTK_TRY(index_cursor_resolve(&cursor));
    *key_out = (struct ftk_span){cursor->place.key.data, cursor->place.key.size};
out:
    return rc;
}

ftk_status
query_merging_entry_resume(kiln_index_cursor *cursor, struct ftk_span key)
{
    ftk_status rc;

    if (key.size == 0 || key.size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "the position has an invalid size of %zu bytes", key.size);
    FTK_TRY(index_cursor_resolve(&cursor));
    index_cursor_place(cursor, PLACE_AT, key.bytes, key.size);
out:
    return rc;
}

struct ftk_span
query_merging_row_key(const kiln_query *query)
{
    FTK_ASSERT(query->position.size >= QUERY_POSITION_HEAD);
    return (struct ftk_span){query->position.bytes + QUERY_POSITION_HEAD,
                             query->position.size - QUERY_POSITION_HEAD};
}

ftk_status
query_merging_position(const kiln_query *query, struct ftk_span key,
                       struct ftk_buffer *position_out)
{
    return query_position_set(query, key, position_out);
}

void
query_merging_sums_widen(kiln_query *query)
{
    query->wide_sums = true;
}
