/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_sort.c -- the part of the external sort that works in memory.
 *
 * The `index` of a pair's entry is the pair's offset.
 */
#include "engine/query/query_sort.h"

#include "engine/query/query_internal.h"
#include "ftk/mem.h"

enum {
    PRUNE_COUNT_MIN = 64,  /* pairs beyond `keep` before the surplus is dropped */
    KEPT_BYTES = 64 << 10, /* of a buffer, from run to run */
    PREFETCH_AHEAD = 8,
    /* A pair needs its entry, and a second one while it is sorted. */
    ENTRY_BYTES = 2 * sizeof(struct ftk_sort_item),
};

static struct ftk_sort_item *
entries_of(const struct query_sorter *sorter)
{
    return (struct ftk_sort_item *)(void *)sorter->entries.bytes;
}

/* Returns the whole encoded pair. */
static inline struct ftk_span
pair_of(const struct query_sorter *sorter, const struct ftk_sort_item *entry,
        struct ftk_span *key_out, struct ftk_span *row_out)
{
    const uint8_t *at = sorter->pairs.bytes + entry->index;
    const uint8_t *end =
        query_pair_read(at, sorter->pairs.bytes + sorter->pairs.size, key_out, row_out);

    return (struct ftk_span){at, (size_t)(end - at)};
}

static void
heads_load(const void *context, struct ftk_sort_item *entries, size_t count, size_t skip)
{
    const struct query_sorter *sorter = context;

    for (size_t i = 0; i < count; i++) {
        struct ftk_span key, row;

        if (i + PREFETCH_AHEAD < count)
            FTK_PREFETCH(sorter->pairs.bytes + entries[i + PREFETCH_AHEAD].index);
        pair_of(sorter, &entries[i], &key, &row);
        entries[i].head = ftk_sort_head(key.bytes, key.size, skip);
    }
}

/* Sort the pairs in memory, and forget those beyond `keep`. */
static ftk_status
memory_sort(struct query_sorter *sorter)
{
    struct ftk_sort_item *spare = NULL;
    struct ftk_span key, row;
    ftk_status rc = FTK_OK;

    if (sorter->count > FTK_SORT_INSERTED_MAX)
        FTK_TRY(ftk_alloc(sorter->count * sizeof(*spare), (void **)&spare));
    ftk_key_sort(entries_of(sorter), spare, sorter->count, heads_load, sorter);
    ftk_free(spare);
    if (sorter->count >= sorter->keep) {
        sorter->count = (size_t)sorter->keep;
        pair_of(sorter, &entries_of(sorter)[sorter->count - 1], &key, &row);
        ftk_buffer_clear(&sorter->cutoff);
        ftk_buffer_add(&sorter->cutoff, key.bytes, key.size);
        FTK_TRY(ftk_buffer_status(&sorter->cutoff));
        sorter->has_cutoff = true;
    }
out:
    return rc;
}

/* Keep only the first `keep` pairs, and free the space of the others. */
static ftk_status
memory_prune(struct query_sorter *sorter)
{
    struct ftk_buffer kept = {0};
    ftk_status rc;

    FTK_TRY(memory_sort(sorter));
    for (size_t i = 0; i < sorter->count; i++) {
        struct ftk_sort_item *entry = &entries_of(sorter)[i];
        struct ftk_span key, row, pair = pair_of(sorter, entry, &key, &row);
        entry->index = kept.size;
        ftk_buffer_add(&kept, pair.bytes, pair.size);
    }
    ftk_buffer_release(&sorter->pairs);
    sorter->pairs = kept;
    sorter->entries.size = sorter->count * sizeof(struct ftk_sort_item);
    rc = ftk_buffer_status(&kept);
out:
    return rc;
}

static inline struct ftk_span
memory_next(struct query_sorter *sorter, struct ftk_span *key_out, struct ftk_span *row_out)
{
    const struct ftk_sort_item *entry = &entries_of(sorter)[sorter->next++];

    if (sorter->next + PREFETCH_AHEAD < sorter->count)
        FTK_PREFETCH(sorter->pairs.bytes + entry[PREFETCH_AHEAD].index);
    return pair_of(sorter, entry, key_out, row_out);
}

static ftk_status
memory_spill(struct query_sorter *sorter)
{
    struct ftk_span key, row;
    ftk_status rc;

    FTK_TRY(memory_sort(sorter));
    if (sorter->spill == NULL)
        FTK_TRY(query_spill_open(sorter->query, sorter->budget, &sorter->spill));
    while (sorter->next < sorter->count)
        FTK_TRY(query_spill_add(sorter->spill, memory_next(sorter, &key, &row)));
    FTK_TRY(query_spill_run_end(sorter->spill));
    sorter->pairs.size = sorter->entries.size = 0;
    sorter->count = sorter->next = 0;
out:
    return rc;
}

void
query_sorter_begin(struct query_sorter *sorter, struct kiln_query *query, size_t budget,
                   uint64_t keep)
{
    FTK_ASSERT(sorter->count == 0 && sorter->spill == NULL && keep > 0);
    sorter->query = query;
    sorter->budget = budget;
    sorter->keep = keep;
}

void
query_sorter_release(struct query_sorter *sorter)
{
    query_spill_close(sorter->spill);
    ftk_buffer_release(&sorter->pairs);
    ftk_buffer_release(&sorter->entries);
    ftk_buffer_release(&sorter->cutoff);
    *sorter = (struct query_sorter){0};
}

void
query_sorter_reset(struct query_sorter *sorter)
{
    if (sorter->spill != NULL || sorter->pairs.capacity > KEPT_BYTES ||
        sorter->entries.capacity > KEPT_BYTES)
        query_sorter_release(sorter);
    ftk_buffer_clear(&sorter->pairs);
    ftk_buffer_clear(&sorter->entries);
    sorter->count = sorter->next = 0;
    sorter->has_cutoff = false;
}

ftk_status
query_sorter_add(struct query_sorter *sorter, struct ftk_span key, struct ftk_span row)
{
    struct ftk_sort_item entry = {.index = sorter->pairs.size};
    uint8_t *to =
        ftk_buffer_reserve(&sorter->pairs, key.size + row.size + (size_t)2 * FTK_VARINT_MAX);

    if (FTK_UNLIKELY(to == NULL))
        return ftk_buffer_status(&sorter->pairs);
    if (FTK_UNLIKELY(ftk_buffer_reserve(&sorter->entries, sizeof(entry)) == NULL))
        return ftk_buffer_status(&sorter->entries);
    to = ftk_varint_put(ftk_varint_put(to, key.size), row.size);
    if (key.size > 0)
        memcpy(to, key.bytes, key.size);
    memcpy(to + key.size, row.bytes, row.size);
    sorter->pairs.size = (size_t)(to - sorter->pairs.bytes) + key.size + row.size;
    entries_of(sorter)[sorter->count++] = entry;
    sorter->entries.size += sizeof(entry);
    if (sorter->pairs.size + sorter->count * ENTRY_BYTES >= sorter->budget ||
        sorter->count == UINT32_MAX)
        return sorter->count / 2 >= sorter->keep ? memory_prune(sorter) : memory_spill(sorter);
    if (sorter->count / 2 >= sorter->keep && sorter->count - sorter->keep >= PRUNE_COUNT_MIN)
        return memory_prune(sorter);
    return FTK_OK;
}

ftk_status
query_sorter_finish(struct query_sorter *sorter)
{
    ftk_status rc;

    if (sorter->spill == NULL)
        return memory_sort(sorter);
    if (sorter->count > 0)
        FTK_TRY(memory_spill(sorter));
    ftk_buffer_release(&sorter->pairs);
    ftk_buffer_release(&sorter->entries);
    rc = query_spill_finish(sorter->spill);
out:
    return rc;
}

ftk_status
query_sorter_next(struct query_sorter *sorter, struct ftk_span *key_out, struct ftk_span *row_out)
{
    if (sorter->spill != NULL)
        return query_spill_next(sorter->spill, key_out, row_out);
    if (sorter->next == sorter->count)
        return FTK_ANSWER(FTK_NOTFOUND, "no further row");
    memory_next(sorter, key_out, row_out);
    return query_tick(sorter->query, 1);
}
