/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/layers_sorted.c -- sorts the keys of an unsorted layer in memory, and caches them.
 *
 * A transaction keeps what it has used, so it sorts no layer twice.  The database keeps the most
 * recent results for later transactions, which matters where nothing merges, as in a secondary.
 */
#include "engine/tree/cursor.h"
#include "engine/tree/layers_unsorted.h"
#include "ftk/mem.h"

enum { CACHED_BYTES_MAX = 24 << 20 };

/* One reference, in the list of a transaction or of the database.  The newest is first. */
struct sorted_hold {
    struct sorted_hold *next;
    struct sorted_keys *sorted;
};

/* ---- sorting --------------------------------------------------------------------------------- */

static ftk_status
malformed(const struct layer *layer)
{
    return FTK_FAIL(FTK_CORRUPT, "collection %u: an unsorted layer is malformed",
                    layer->trees[LAYER_CHUNKS].id);
}

/* Copy the contents of one chunk to `to`, and list its keys.  False: it is malformed. */
static bool
chunk_take(kiln_slice chunk, uint8_t *to, kiln_slice **keys_inout, const kiln_slice *keys_end)
{
    const uint8_t *end = to + chunk.size - CHUNK_NUMBER_BYTES;
    kiln_slice *keys = *keys_inout;

    memcpy(to, (const uint8_t *)chunk.data + CHUNK_NUMBER_BYTES, (size_t)(end - to));
    for (; to < end; to += 1 + *to) {
        if (*to == 0 || *to >= end - to || keys == keys_end)
            return false;
        *keys++ = (kiln_slice){to + 1, *to};
    }
    *keys_inout = keys;
    return true;
}

/* Fill `size` bytes and layer->unsorted keys. */
static ftk_status
chunks_read(kiln_txn *txn, const struct layer *layer, uint8_t *bytes, size_t size, kiln_slice *keys)
{
    const kiln_slice *keys_end = keys + layer->unsorted;
    struct tree chunks = layer->trees[LAYER_CHUNKS];
    kiln_cursor *cursor = NULL;
    kiln_slice chunk;
    ftk_status rc;

    FTK_TRY(cursor_open_tree(txn, &chunks, KILN_CURSOR_SCAN, &cursor));
    for (rc = cursor_first(cursor); rc == FTK_OK; rc = cursor_next(cursor)) {
        FTK_TRY(cursor_item(cursor, &chunk, NULL));
        if (chunk.size <= CHUNK_NUMBER_BYTES || chunk.size - CHUNK_NUMBER_BYTES > size ||
            !chunk_take(chunk, bytes, &keys, keys_end))
            FTK_TRY(malformed(layer));
        bytes += chunk.size - CHUNK_NUMBER_BYTES;
        size -= chunk.size - CHUNK_NUMBER_BYTES;
    }
    if (rc == FTK_NOTFOUND)
        rc = keys == keys_end && size == 0 ? FTK_OK : malformed(layer);
out:
    cursor_close(cursor);
    return rc;
}

/* A flush that has failed is repeated, so a key may have been put twice. */
static void
offsets_fill(struct sorted_keys *sorted, const kiln_slice *keys, const struct batch_item *order,
             uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const kiln_slice key = keys[order[i].index];

        if (i > 0 && order[i].head == order[i - 1].head &&
            key.size == keys[order[i - 1].index].size &&
            memcmp(key.data, keys[order[i - 1].index].data, key.size) == 0)
            continue;
        sorted->offsets[sorted->count++] =
            (uint32_t)((const uint8_t *)key.data - 1 - sorted->bytes);
    }
}

ftk_status
sorted_build(kiln_txn *txn, const struct layer *layer, struct sorted_keys **sorted_out)
{
    const uint32_t count = layer->unsorted;
    const size_t size = layer->bytes, head = sizeof(**sorted_out) + count * sizeof(uint32_t);
    struct sorted_keys *sorted = NULL;
    struct batch_item *order = NULL;
    kiln_slice *keys = NULL;
    ftk_status rc;

    *sorted_out = NULL;
    FTK_TRY(in_place_end(txn)); /* before the tree is copied */
    FTK_TRY(ftk_alloc(head + size, (void **)&sorted));
    *sorted = (struct sorted_keys){.references = 1,
                                   .coll = layer->trees[LAYER_CHUNKS].id,
                                   .stamp = layer->stamp,
                                   .root = layer->trees[LAYER_CHUNKS].root.bits,
                                   .bytes = (uint8_t *)sorted + head,
                                   .memory = head + size};
    FTK_TRY(ftk_alloc((count + 1u) * sizeof(*keys), (void **)&keys));
    FTK_TRY(ftk_alloc((count + 1u) * sizeof(*order) * 2, (void **)&order));
    FTK_TRY(chunks_read(txn, layer, sorted->bytes, size, keys));
    batch_sort(keys, count, order, order + count);
    offsets_fill(sorted, keys, order, count);
    *sorted_out = sorted;
    sorted = NULL;
out:
    ftk_free(order);
    ftk_free(keys);
    ftk_free(sorted);
    return rc;
}

void
sorted_retain(struct sorted_keys *sorted)
{
    atomic_fetch_add(&sorted->references, 1);
}

void
sorted_release(struct sorted_keys *sorted)
{
    if (sorted != NULL && atomic_fetch_sub(&sorted->references, 1) == 1)
        ftk_free(sorted);
}

uint32_t
sorted_rank(const struct sorted_keys *sorted, kiln_slice key, bool *exact_out)
{
    uint32_t low = 0, high = sorted->count;

    *exact_out = false;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        const kiln_slice at = sorted_key(sorted, middle);
        const int order = ftk_bytes_compare(at.data, at.size, key.data, key.size);

        *exact_out |= order == 0;
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* ---- the cache ------------------------------------------------------------------------------- */

static bool
is_of(const struct sorted_keys *sorted, const struct layer *layer)
{
    return sorted->stamp == layer->stamp && sorted->coll == layer->trees[LAYER_CHUNKS].id &&
           sorted->root == layer->trees[LAYER_CHUNKS].root.bits;
}

static struct sorted_keys *
holds_find(const struct sorted_hold *hold, const struct layer *layer)
{
    while (hold != NULL && !is_of(hold->sorted, layer))
        hold = hold->next;
    return hold != NULL ? hold->sorted : NULL;
}

static ftk_status
holds_add(struct sorted_hold **list, struct sorted_keys *sorted)
{
    struct sorted_hold *hold;
    ftk_status rc = FTK_NEW(&hold);

    if (rc != FTK_OK)
        return rc;
    sorted_retain(sorted);
    *hold = (struct sorted_hold){*list, sorted};
    *list = hold;
    return FTK_OK;
}

static void
hold_remove(struct sorted_hold **link)
{
    struct sorted_hold *hold = *link;

    *link = hold->next;
    sorted_release(hold->sorted);
    ftk_free(hold);
}

/* Release what the transaction holds of former layers of this collection. */
static void
holds_prune(kiln_txn *txn, const struct layers *layers)
{
    for (struct sorted_hold **link = &txn->sorted; *link != NULL;) {
        bool needed = (*link)->sorted->coll != layers->items[0].trees[LAYER_PUTS].id;

        for (uint32_t i = 0; i < layers->count && !needed; i++)
            needed = is_of((*link)->sorted, &layers->items[i]);
        if (needed)
            link = &(*link)->next;
        else
            hold_remove(link);
    }
}

/* Returns a new reference, or NULL. */
static struct sorted_keys *
cached_find(struct db_merger *merger, const struct layer *layer)
{
    struct sorted_keys *sorted;

    ftk_mutex_lock(&merger->mutex);
    sorted = holds_find(merger->sorted, layer);
    if (sorted != NULL)
        sorted_retain(sorted);
    ftk_mutex_unlock(&merger->mutex);
    return sorted;
}

static ftk_status
cached_add(struct db_merger *merger, struct sorted_keys *sorted)
{
    struct sorted_hold **link = &merger->sorted;
    size_t memory = 0;
    ftk_status rc;

    ftk_mutex_lock(&merger->mutex);
    rc = holds_add(link, sorted);
    while (*link != NULL && (memory += (*link)->sorted->memory) <= CACHED_BYTES_MAX)
        link = &(*link)->next;
    while (*link != NULL)
        hold_remove(link);
    ftk_mutex_unlock(&merger->mutex);
    return rc;
}

ftk_status
sorted_borrow(kiln_txn *txn, const struct layers *layers, uint32_t position,
              struct sorted_keys **sorted_out)
{
    const struct layer *layer = &layers->items[position];
    struct sorted_keys *sorted = NULL;
    ftk_status rc;

    FTK_TRY(in_place_end(txn)); /* no other thread changes the root from here on */
    *sorted_out = holds_find(txn->sorted, layer);
    if (*sorted_out != NULL)
        goto out;
    layers_keep_sorted(txn, &layer->trees[LAYER_CHUNKS]);
    holds_prune(txn, layers);
    sorted = cached_find(&txn->db->merger, layer);
    if (sorted == NULL) {
        FTK_TRY(sorted_build(txn, layer, &sorted));
        FTK_TRY(cached_add(&txn->db->merger, sorted));
    }
    FTK_TRY(holds_add(&txn->sorted, sorted));
    *sorted_out = sorted;
out:
    sorted_release(sorted);
    return rc;
}

ftk_status
unsorted_contains(kiln_txn *txn, const struct layers *layers, uint32_t position, kiln_slice key,
                  bool *found_out)
{
    struct sorted_keys *sorted = NULL;
    ftk_status rc = sorted_borrow(txn, layers, position, &sorted);

    *found_out = false;
    if (rc == FTK_OK)
        (void)sorted_rank(sorted, key, found_out);
    return rc;
}

void
sorted_txn_end(kiln_txn *txn)
{
    while (txn->sorted != NULL)
        hold_remove(&txn->sorted);
}

void
sorted_forget(kiln_db *db, kiln_coll coll)
{
    ftk_mutex_lock(&db->merger.mutex);
    for (struct sorted_hold **link = &db->merger.sorted; *link != NULL;) {
        if (coll == 0 || (*link)->sorted->coll == coll)
            hold_remove(link);
        else
            link = &(*link)->next;
    }
    ftk_mutex_unlock(&db->merger.mutex);
}
