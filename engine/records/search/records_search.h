/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/records_search.h -- reads of many records, and read-ahead for index
 * cursors.
 */
#ifndef ENGINE_RECORDS_SEARCH_H
#define ENGINE_RECORDS_SEARCH_H

#include "engine/records/store/records_state.h"

/* records_read for many, together (records_get_many.c): as kiln_record_get_many, but that an error
 * leaves anything in the records. */
ftk_status records_read_many(struct records_txn *state, const struct dict_container *container,
                             const uint64_t *ids, size_t count, kiln_record *const *records,
                             bool *found_out);

/* records_ahead.c: records of the entries that a cursor of an index comes to next. */
enum { INDEX_AHEAD_JUDGED = 8 }; /* the last entries of a window tell whether another is wanted */
struct index_ahead {
    kiln_cursor *scout; /* with the bounds of the cursor; NULL: none was needed yet */
    uint32_t window; /* so many entries were looked at last; 0: their records are not read ahead */
    uint32_t left;   /* of these the cursor has yet to come to so many */
    uint32_t used;   /* records of the judged entries that were read; without a window: in a row */
    uint32_t doubt;  /* more than so many in a row begin a window: it grows with each one in vain */
    uint64_t given;  /* the id of the last entry, and the misses before its record was read */
    uint64_t misses;
};
/* The cursor goes on: are the records of its next entries to be looked at? */
static inline bool
index_ahead_due(struct index_ahead *ahead, const struct records_txn *state)
{
    if (state->read_id == ahead->given && ahead->given != 0)
        ahead->used += ahead->left < INDEX_AHEAD_JUDGED;
    else if (ahead->window == 0)
        ahead->used = 0;
    if (ahead->left > 0) {
        ahead->left--;
        return false;
    }
    return ahead->window > 0 ||
           (ahead->used > ahead->doubt && extension_misses(state->txn) != ahead->misses);
}
/* Look at those beyond the key, if enough of the last ones were read, and read what is missing. */
void index_ahead_look(struct index_ahead *ahead, struct records_txn *state,
                      const struct dict_index *index, kiln_slice key, bool backward);

#endif
