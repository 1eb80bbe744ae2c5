/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_flush.c -- applies gathered changes to an index: sorted, deletes
 * first, then puts.
 */
#include "engine/db/extension_prepared.h"
#include "engine/db/extension_unique.h"
#include "engine/records/codec/keycode.h"
#include "engine/records/store/task.h"
#include "ftk/bytes_short.h"

enum { APPENDED_COUNT_MIN = 16 }; /* changes that pay for a search of the last key */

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
keys_collect(const struct index_batch *batch, const struct ftk_sort_item *order, uint32_t count,
             uint32_t flags, kiln_slice *keys)
{
    const struct index_change *change;
    size_t collected = 0;

    for (uint32_t i = 0; i < count; i++) {
        change = &batch->changes[order[i].index];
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

static ftk_status
prepared_apply(struct records_txn *state, const struct index_batch *batch)
{
    bool linked;
    const ftk_status rc = prepared_puts_link(state->txn, batch->puts, &linked);

    FTK_ASSERT(linked || rc != FTK_OK); /* an index is never compressed */
    return rc;
}

/* Apply the changes in `order`. */
static ftk_status
sorted_apply(struct records_txn *state, const struct dict_index *index,
             const struct index_batch *batch, const struct ftk_sort_item *order, uint32_t count)
{
    struct extension_batch puts = {.flags = KILN_PUT_REPLACE};
    kiln_slice *keys, *values;
    size_t deletes;
    ftk_status rc;

    if (batch->puts != NULL)
        return prepared_apply(state, batch);
    FTK_TRY(records_slices(state, batch->count, &keys, &values));
    deletes = keys_collect(batch, order, count, INDEX_CHANGE_DELETE, keys);
    FTK_ASSERT(deletes <= count);
    if (FTK_UNLIKELY(index->state != DICT_INDEX_READY))
        build_note(state, index, keys, deletes);
    if (deletes > 0)
        FTK_TRY(extension_delete_many(state->txn, index->coll, keys, deletes));
    puts.keys = keys;
    puts.values = values;
    puts.count = keys_collect(batch, order, count, 0, keys);
    FTK_ASSERT(deletes + puts.count == count); /* each change is one or the other */
    if (puts.count > 0)
        rc = extension_put_many(state->txn, index->coll, &puts);
out:
    return rc;
}

/* The size of a key's values; 0: they conflict with no others. */
static size_t
values_size(const void *context, kiln_slice key)
{
    size_t size;
    unsigned flags;

    if (index_values_get(context, key.data, key.size, &size, &flags) != FTK_OK)
        return 0; /* the integrity check reports it */
    return (flags & INDEX_CHANGE_MISSING) != 0 ? 0 : size;
}

/* Announce the values of the puts, and mark those that need no search for a duplicate. */
static ftk_status
fresh_mark(struct records_txn *state, const struct dict_index *index, struct index_batch *batch,
           const struct ftk_sort_item *order, uint32_t count)
{
    struct index_change *changes[EXTENSION_PREFIXES_MAX];
    kiln_slice values[EXTENSION_PREFIXES_MAX];
    ftk_status rc = FTK_OK;

    for (uint32_t at = 0; at < count;) {
        uint64_t fresh;
        size_t taken = 0;

        for (; at < count && taken < EXTENSION_PREFIXES_MAX; at++) {
            struct index_change *change = &batch->changes[order[at].index];

            change->flags &= ~(uint32_t)INDEX_CHANGE_FRESH; /* of a flush that failed */
            changes[taken] = change;
            values[taken] = (kiln_slice){batch->keys + change->offset, change->values_bytes};
            taken += (change->flags & (INDEX_CHANGE_DELETE | INDEX_CHANGE_MISSING)) == 0;
        }
        FTK_TRY(extension_unique_announce(state->txn, index->coll, values, taken, &fresh));
        for (size_t i = 0; i < taken; i++)
            changes[i]->flags |= (fresh >> i & 1) != 0 ? INDEX_CHANGE_FRESH : 0;
    }
out:
    return rc;
}

/* Mark the puts whose values follow all keys of the index, as those of an ascending key do. */
static ftk_status
appended_mark(struct records_txn *state, const struct dict_index *index, struct index_batch *batch,
              const struct ftk_sort_item *order, uint32_t count)
{
    kiln_cursor *cursor = NULL;
    kiln_slice last = {"", 0};
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(state->txn, index->coll, 0, &cursor));
    rc = kiln_cursor_last(cursor);
    if (rc == FTK_OK)
        rc = kiln_cursor_item(cursor, &last, NULL);
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    for (uint32_t at = count; at-- > 0;) {
        struct index_change *change = &batch->changes[order[at].index];
        const struct index_change *before = &batch->changes[order[at > 0 ? at - 1 : 0].index];
        const uint8_t *values = batch->keys + change->offset;

        if (ftk_bytes_compare(values, change->values_bytes, last.data, last.size) <= 0)
            break;
        if (at == 0 || before->values_bytes != change->values_bytes ||
            memcmp(batch->keys + before->offset, values, change->values_bytes) != 0)
            change->flags |= INDEX_CHANGE_FRESH;
    }
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
unique_apply(struct records_txn *state, const struct dict_index *index, struct index_batch *batch,
             const struct ftk_sort_item *order, uint32_t count)
{
    const struct extension_unique unique = {index->coll, count, values_size, index};
    ftk_status rc;

    FTK_TRY(extension_unique_begin(state->txn, &unique));
    FTK_TRY(fresh_mark(state, index, batch, order, count));
    if (count >= APPENDED_COUNT_MIN)
        FTK_TRY(appended_mark(state, index, batch, order, count));
    FTK_TRY(sorted_apply(state, index, batch, order, count));
    rc = index_unique_note(state, index, batch, order, count);
out:
    extension_unique_end(state->txn);
    return rc;
}

ftk_status
index_flush(struct records_txn *state, const struct dict_index *index, struct index_batch *batch)
{
    const struct ftk_sort_item *order = batch->order;
    const bool is_unique = (index->flags & KILN_UNIQUE) != 0;
    kiln_slice *keys, *values;
    uint32_t count = batch->order_count;
    ftk_status rc = FTK_OK;

    if (batch->count == 0)
        goto out;
    FTK_ASSERT(state->write && index->coll != 0);
    if (!is_unique && batch->puts == NULL &&
        ((order == NULL && seems_sorted(batch)) ||
         extension_takes_unsorted(state->txn, index->coll))) {
        FTK_TRY(records_slices(state, batch->count, &keys, &values));
        if (puts_list(batch, keys)) {
            struct extension_batch puts = {.keys = keys, .values = values, .count = batch->count};
            FTK_TRY(extension_put_many(state->txn, index->coll, &puts));
            index_batch_clear(batch);
            goto out;
        }
    }
    if (order == NULL && (is_unique || batch->puts == NULL))
        FTK_TRY(index_sort(&state->sorter, batch, &order, &count));
    FTK_TRY(is_unique ? unique_apply(state, index, batch, order, count)
                      : sorted_apply(state, index, batch, order, count));
    index_batch_clear(batch);
out:
    return rc;
}
