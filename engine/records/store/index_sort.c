/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/index_sort.c -- sorts a batch of index changes.  Of equal keys it keeps the
 * last change. */
#include <string.h>

#include "engine/records/store/index_keys.h"
#include "ftk/bytes_short.h"
#include "ftk/mem.h"
#include "ftk/mem_limit.h"

size_t
index_sort_bytes_max(size_t wanted)
{
    enum { BYTES_MIN = 16 << 20 };
    const size_t bytes = kiln_buffer_limit(wanted);
    const size_t least = ftk_machine_buffer_bytes(wanted < BYTES_MIN ? wanted : BYTES_MIN, 0);

    return bytes > least ? bytes : least;
}

void
index_sorter_release(struct index_sorter *sorter)
{
    ftk_free(sorter->entries);
    memset(sorter, 0, sizeof(*sorter));
}

static ftk_status
sorter_room(struct index_sorter *sorter, uint32_t count)
{
    uint32_t capacity = sorter->capacity == 0 ? 256 : sorter->capacity;
    void *memory = NULL;
    ftk_status rc;

    if (count <= sorter->capacity)
        return FTK_OK;
    while (capacity < count)
        capacity *= 2;
    rc = ftk_alloc((size_t)capacity * 2 * sizeof(*sorter->entries), &memory);
    if (rc == FTK_OK) {
        ftk_free(sorter->entries);
        sorter->entries = memory;
        sorter->capacity = capacity;
    }
    return rc;
}

static void
heads_load(const void *context, struct ftk_sort_item *items, size_t count, size_t skip)
{
    const struct index_batch *batch = context;

    for (size_t i = 0; i < count; i++) {
        const struct index_change *change = &batch->changes[items[i].index];

        items[i].head = ftk_sort_head(batch->keys + change->offset, change->key_bytes, skip);
    }
}

static int
keys_compare(const struct index_batch *batch, size_t a, size_t b)
{
    const struct index_change *left = &batch->changes[a], *right = &batch->changes[b];

    return ftk_bytes_compare(batch->keys + left->offset, left->key_bytes,
                             batch->keys + right->offset, right->key_bytes);
}

/* Of equal keys keep the last. */
static uint32_t
drop_equal(const struct index_batch *batch, struct ftk_sort_item *entries, uint32_t count)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < count; i++) {
        if (i + 1 < count && entries[i].head == entries[i + 1].head &&
            keys_compare(batch, entries[i].index, entries[i + 1].index) == 0)
            continue;
        entries[kept++] = entries[i];
    }
    FTK_ASSERT(kept >= 1); /* the last one is never left out */
    return kept;
}

/* If the keys ascend strictly, `entries` lists them. */
static bool
is_ascending(const struct index_batch *batch, struct ftk_sort_item *entries)
{
    const struct index_change *changes = batch->changes;

    for (uint32_t i = 0; i < batch->count; i++) {
        if (i > 0 && !ftk_short_below(batch->keys + changes[i - 1].offset, changes[i - 1].key_bytes,
                                      batch->keys + changes[i].offset, changes[i].key_bytes))
            return false;
        entries[i] = (struct ftk_sort_item){.index = i};
    }
    return true;
}

ftk_status
index_sort(struct index_sorter *sorter, const struct index_batch *batch,
           const struct ftk_sort_item **order_out, uint32_t *count_out)
{
    struct ftk_sort_item *entries;
    ftk_status rc;

    *order_out = NULL;
    *count_out = 0;
    if (batch->count == 0)
        return FTK_OK;
    rc = sorter_room(sorter, batch->count);
    if (rc != FTK_OK)
        return rc;
    entries = sorter->entries;
    if (is_ascending(batch, entries)) {
        *order_out = entries;
        *count_out = batch->count;
        return FTK_OK;
    }
    for (uint32_t i = 0; i < batch->count; i++)
        entries[i].index = i;
    ftk_key_sort(entries, entries + sorter->capacity, batch->count, heads_load, batch);
    *count_out = drop_equal(batch, entries, batch->count);
    FTK_ASSERT(*count_out >= 1 && *count_out <= batch->count);
    for (uint32_t i = 1; i < *count_out; i++)
        FTK_DEBUG_ASSERT(keys_compare(batch, entries[i - 1].index, entries[i].index) < 0);
    *order_out = entries;
    return FTK_OK;
}
