/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_tally.c -- keeps the entry count of an index exact (invariant 20).
 *
 * An index with layers takes puts and deletes without a lookup, so the tree can only estimate its
 * count.  The records layer knows more: each put adds an entry, and each delete removes one.  That
 * fails only for an unfinished index, and for a record that gives the same key twice.
 */
#include "engine/records/store/records_state.h"

#include <stdckdint.h>

/* The entries after the batch is applied.  False: the batch does not fit the count before it. */
static bool
entries_after(const struct index_batch *batch, uint64_t *entries_out)
{
    uint32_t deletes = 0, present = 0;

    for (uint32_t i = 0; batch->puts == NULL && i < batch->count; i++) {
        deletes += (batch->changes[i].flags & INDEX_CHANGE_DELETE) != 0;
        present += (batch->changes[i].flags & INDEX_CHANGE_PRESENT) != 0;
    }
    FTK_ASSERT(deletes + present <= batch->count);
    *entries_out = batch->entries_before + (batch->count - deletes - present);
    return !ckd_sub(entries_out, *entries_out, deletes);
}

/* Might a record give the same key twice? */
static ftk_status
keys_may_repeat(struct records_txn *state, const struct dict_index *index, bool *repeat_out)
{
    struct index_traits traits;
    ftk_status rc = index_traits_read(state, index->number, &traits);

    *repeat_out = traits.repeated != 0;
    for (uint32_t p = 0; p < index->part_count; p++)
        *repeat_out |= text_has_many_keys(index->parts[p].transform);
    return rc;
}

ftk_status
index_flush_tallied(struct records_txn *state, const struct dict_index *index,
                    struct index_batch *batch)
{
    uint64_t entries = 0, estimate;
    bool known, exact, repeat;
    ftk_status rc = FTK_OK;

    if (batch->count == 0)
        goto out;
    /* A flush that fails may apply a part of the batch, so its retry uses the first count. */
    if (!batch->flush_begun)
        FTK_TRY(extension_count_estimate(state->txn, index->coll, &batch->entries_before,
                                         &batch->entries_exact));
    batch->flush_begun = true;
    known = batch->entries_exact && dict_index_is_usable(index) && entries_after(batch, &entries);
    FTK_TRY(index_flush(state, index, batch));
    FTK_ASSERT(batch->count == 0 && !batch->flush_begun);
    FTK_TRY(extension_count_estimate(state->txn, index->coll, &estimate, &exact));
    if (exact || !known)
        goto out;
    FTK_TRY(keys_may_repeat(state, index, &repeat));
    if (!repeat)
        rc = extension_count_set(state->txn, index->coll, entries);
out:
    return rc;
}
