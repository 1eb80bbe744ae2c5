/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_flush.c -- applies gathered changes to an index: sorted, deletes
 * first, then puts.
 */
#include "engine/records/codec/keycode.h"
#include "engine/records/store/task.h"
#include "ftk/bytes_short.h"

/* ---- what a key says ------------------------------------------------------------------------- */

ftk_status
index_suffix_get(const struct dict_index *index, const uint8_t *suffix, const uint8_t *end,
                 kiln_container *container_out, uint64_t *id_out)
{
    uint64_t container = index->container;

    if (index->container == 0)
        suffix = keycode_number_get(suffix, end, &container);
    if (suffix != NULL)
        suffix = keycode_number_get(suffix, end, id_out);
    if (suffix != end || container == 0 || container > UINT32_MAX || *id_out == 0)
        return FTK_FAIL(FTK_CORRUPT, "index '%s': malformed key", index->name);
    *container_out = (kiln_container)container;
    return FTK_OK;
}

/* ---- flush ----------------------------------------------------------------------------------- */

/* The keys of the deletes (flags INDEX_CHANGE_DELETE) or of the puts (0). */
static size_t
keys_collect(const struct index_batch *batch, const struct index_sort_entry *order, uint32_t count,
             uint32_t flags, kiln_slice *keys)
{
    const struct index_change *change;
    size_t collected = 0;

    for (uint32_t i = 0; i < count; i++) {
        change = &batch->changes[order[i].change];
        if ((change->flags & INDEX_CHANGE_DELETE) == flags)
            keys[collected++] = (kiln_slice){batch->keys + change->offset, change->key_bytes};
    }
    return collected;
}

/* If the batch has only puts, list their keys in arrival order. */
static bool
puts_list(const struct index_batch *batch, kiln_slice *keys)
{
    uint32_t flags = 0;

    for (uint32_t i = 0; i < batch->count; i++) {
        keys[i] = (kiln_slice){batch->keys + batch->changes[i].offset, batch->changes[i].key_bytes};
        flags |= batch->changes[i].flags;
    }
    return (flags & INDEX_CHANGE_DELETE) == 0;
}

/* A small batch whose samples ascend is probably sorted.  The tree verifies that anyway. */
static bool
seems_sorted(const struct index_batch *batch)
{
    enum { SAMPLES = 6, KEYS_MAX = 4096 };
    const struct index_change *last = batch->changes;

    if (batch->count < 2 * SAMPLES || batch->count > KEYS_MAX)
        return false;
    for (uint32_t i = 0; i < SAMPLES; i++) {
        const struct index_change *next =
            batch->changes + 1 + (batch->count - 2) * i / (SAMPLES - 1);

        if (!ftk_short_below(batch->keys + last->offset, last->key_bytes,
                             batch->keys + next->offset, next->key_bytes))
            return false;
        last = next;
    }
    return true;
}

ftk_status
index_flush(struct records_txn *state, const struct dict_index *index, struct index_batch *batch)
{
    const struct index_sort_entry *order;
    kiln_slice *keys, *values;
    uint32_t count;
    size_t part, deleted;
    ftk_status rc = FTK_OK;

    if (batch->count == 0)
        goto out;
    FTK_ASSERT(state->write && index->coll != 0);
    FTK_TRY(records_slices(state, batch->count, &keys, &values));
    if ((index->flags & KILN_UNIQUE) == 0 &&
        (seems_sorted(batch) || extension_takes_unsorted(state->txn, index->coll)) &&
        puts_list(batch, keys)) {
        struct extension_batch puts = {.keys = keys, .values = values, .count = batch->count};
        FTK_TRY(extension_put_many(state->txn, index->coll, &puts));
        index_batch_clear(batch);
        goto out;
    }
    FTK_TRY(index_sort(&state->sorter, batch, &order, &count));
    part = keys_collect(batch, order, count, INDEX_CHANGE_DELETE, keys);
    FTK_ASSERT(part <= count);
    if (FTK_UNLIKELY(index->state != DICT_INDEX_READY))
        build_note(state, index, keys, part);
    if (part > 0)
        FTK_TRY(extension_delete_many(state->txn, index->coll, keys, part));
    deleted = part;
    part = keys_collect(batch, order, count, 0, keys);
    FTK_ASSERT(deleted + part == count); /* each change is one or the other */
    if (part > 0) {
        struct extension_batch puts = {.keys = keys,
                                       .values = values,
                                       .count = part,
                                       .flags = KILN_PUT_REPLACE,
                                       .read_back = (index->flags & KILN_UNIQUE) != 0};
        FTK_TRY(extension_put_many(state->txn, index->coll, &puts));
    }
    if ((index->flags & KILN_UNIQUE) != 0 && part > 0)
        FTK_TRY(index_unique_note(state, index, batch, order, count));
    index_batch_clear(batch);
out:
    return rc;
}
