/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_overlay.c -- what a call has read and changed, in memory, so that the
 * store is asked for many keys at once and is given many at once.
 *
 * 1. No command can tell when the overlay was filled, flushed or released (rule 1).
 * 2. Nothing in its memory is overwritten: a changed cell points to a new value.
 */
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "replication/machine/machine_internal.h"

enum {
    BLOCK_MIN = 2 << 10,
    BLOCK_MAX = 256 << 10,
    BUCKETS_MIN = 16,
    FETCH_MAX = 8 << 20, /* bytes up to which keys are noted; half as many more for their values */
    TRIM_AT = 16 << 20,
};

struct overlay_block {
    struct overlay_block *next;
    uint64_t memory[];
};

void *
overlay__alloc(struct overlay *overlay, size_t size)
{
    size = size / 8 * 8 + 8;
    if (overlay->view->rc != FTK_OK)
        return NULL;
    if (size > overlay->room) {
        size_t capacity = (size_t)machine__min(BLOCK_MIN + overlay->bytes, BLOCK_MAX) + size;
        struct overlay_block *block;

        view__fail(overlay->view, ftk_alloc(sizeof(*block) + capacity, (void **)&block));
        if (block == NULL)
            return NULL;
        block->next = overlay->blocks;
        overlay->blocks = block;
        overlay->free = (uint8_t *)block->memory;
        overlay->room = capacity;
        overlay->bytes += capacity;
    }
    overlay->room -= size;
    overlay->free += size;
    return overlay->free - size;
}

void
overlay__release(struct overlay *overlay)
{
    while (overlay->blocks != NULL) {
        struct overlay_block *block = overlay->blocks;

        overlay->blocks = block->next;
        ftk_free(block);
    }
    *overlay = (struct overlay){.view = overlay->view};
}

static bool
buckets_grow(struct overlay *overlay)
{
    size_t count = overlay->bucket_count > 0 ? 4 * overlay->bucket_count : BUCKETS_MIN;
    struct cell **buckets = overlay__alloc(overlay, count * sizeof(struct cell *));

    if (buckets == NULL)
        return false;
    memset(buckets, 0, count * sizeof(struct cell *));
    for (size_t n = 0; n < overlay->bucket_count; n++)
        for (struct cell *cell = overlay->buckets[n], *next; cell != NULL; cell = next) {
            next = cell->next;
            cell->next = buckets[cell->hash & (count - 1)];
            buckets[cell->hash & (count - 1)] = cell;
        }
    overlay->buckets = buckets;
    overlay->bucket_count = count;
    return true;
}

struct cell *
overlay__cell(struct overlay *overlay, enum table table, struct ftk_span key, bool create)
{
    /* A client does not know the address, so it cannot choose keys that share a bucket. */
    uint64_t hash = ftk_checksum(key.bytes, key.size, (uintptr_t)overlay + table);
    struct cell **bucket, *cell;

    if (overlay->view->rc != FTK_OK ||
        (overlay->cell_count == overlay->bucket_count && !buckets_grow(overlay)))
        return NULL;
    bucket = &overlay->buckets[hash & (overlay->bucket_count - 1)];
    for (cell = *bucket; cell != NULL; cell = cell->next)
        if (cell->hash == hash && cell->table == table && cell->key.size == key.size &&
            memcmp(cell->key.bytes, key.bytes, key.size) == 0)
            return cell;
    cell = create ? overlay__alloc(overlay, sizeof(*cell) + key.size) : NULL;
    if (cell == NULL)
        return NULL;
    *cell = (struct cell){.next = *bucket, .hash = hash, .table = table};
    cell->key = (struct ftk_span){memcpy(cell + 1, key.bytes, key.size), key.size};
    *bucket = cell;
    overlay->cell_count++;
    return cell;
}

static void
cell_fill(struct overlay *overlay, struct cell *cell, bool stored, struct ftk_span value)
{
    uint8_t *copy = stored ? overlay__alloc(overlay, value.size) : NULL;

    if (copy != NULL && value.size > 0)
        memcpy(copy, value.bytes, value.size);
    cell->value = (struct ftk_span){copy, copy != NULL ? value.size : 0};
    cell->stored = stored;
    cell->known = true;
}

struct cell *
overlay__get(struct overlay *overlay, enum table table, struct ftk_span key)
{
    struct cell *cell = overlay__cell(overlay, table, key, true);

    if (cell != NULL && !cell->known) {
        struct ftk_span value;
        bool stored = table__get(overlay->view, table, key, &value);

        cell_fill(overlay, cell, stored, value);
    }
    return overlay->view->rc == FTK_OK ? cell : NULL;
}

void
overlay__set(struct overlay *overlay, struct cell *cell, struct ftk_span value)
{
    FTK_ASSERT(cell->known || value.bytes != NULL);
    cell->stored |= !cell->known; /* it may be, and then a later removal must reach the store */
    cell->known = true;
    cell->value = value;
    if (!cell->changed) {
        cell->changed = true;
        cell->next_changed = overlay->changed;
        overlay->changed = cell;
        overlay->changed_count++;
    }
}

bool
overlay__is_full(const struct overlay *overlay)
{
    return overlay->bytes >= FETCH_MAX;
}

struct fetch {
    struct overlay *overlay;
    struct cell **cells;
};

static bool
fetch_each(void *context, size_t index, struct ftk_span value)
{
    struct fetch *fetch = context;

    cell_fill(fetch->overlay, fetch->cells[index], value.bytes != NULL, value);
    return fetch->overlay->bytes < FETCH_MAX + FETCH_MAX / 2;
}

void
overlay__fetch(struct overlay *overlay, enum table table, struct cell **cells, size_t count)
{
    struct fetch fetch = {.overlay = overlay};
    struct view *view = overlay->view;
    struct ftk_span *keys = overlay__alloc(overlay, count * sizeof(*keys));
    size_t taken = 0;
    uint32_t coll;

    fetch.cells = overlay__alloc(overlay, count * sizeof(struct cell *));
    for (size_t n = 0; n < count && view->rc == FTK_OK; n++)
        if (cells[n]->table == table && !cells[n]->known) {
            fetch.cells[taken] = cells[n];
            keys[taken++] = cells[n]->key;
        }
    coll = taken > 1 ? table__open(view, table, false) : 0;
    if (coll != 0 && view__spend(view, UINT64_MAX))
        view__fail(view,
                   view->txn->ops->get_many(view->txn, coll, keys, taken, fetch_each, &fetch));
}

/* Writes the changed cells of the first one's table, and leaves the others in the list. */
static void
flush_table(struct overlay *overlay, struct ftk_span *keys, struct ftk_span *values)
{
    struct view *view = overlay->view;
    enum table table = overlay->changed->table;
    struct ftk_span *gone = values; /* the keys to be removed fill their array from its end */
    size_t count = 0;

    for (struct cell **link = &overlay->changed, *cell; (cell = *link) != NULL;) {
        if (cell->table != table) {
            link = &cell->next_changed;
            continue;
        }
        *link = cell->next_changed;
        if (cell->value.bytes != NULL) {
            keys[count] = cell->key;
            values[count++] = cell->value;
        } else if (cell->stored) {
            *--gone = cell->key;
        }
        cell->stored = cell->value.bytes != NULL;
        cell->changed = false;
    }
    if (gone < values && table__open(view, table, false) != 0)
        view__fail(view, view->txn->ops->remove_many(view->txn, view->colls[table], gone,
                                                     (size_t)(values - gone)));
    if (count == 1)
        table__put(view, table, keys[0], values[0]);
    else if (count > 1 && table__open(view, table, true) != 0)
        view__fail(view,
                   view->txn->ops->put_many(view->txn, view->colls[table], keys, values, count));
}

void
overlay__flush(struct overlay *overlay)
{
    size_t count = overlay->changed_count;
    struct ftk_span *spans = count > 0 ? overlay__alloc(overlay, 2 * count * sizeof(*spans)) : NULL;

    if (spans == NULL)
        return;
    while (overlay->changed != NULL)
        flush_table(overlay, spans, spans + count);
    overlay->changed_count = 0;
}

void
overlay__make_room(struct overlay *overlay)
{
    if (overlay__is_full(overlay)) {
        overlay__flush(overlay);
        overlay__release(overlay);
    }
}

void
overlay__trim(struct overlay *overlay)
{
    if (overlay->bytes >= TRIM_AT)
        overlay__make_room(overlay);
}
