/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/values/slab_value.c -- writes and reads the values in slabs: slab.h. */
#include <stdlib.h>

#include "engine/tree/values/slab.h"
#include "engine/txn/db_sink.h"

enum {
    WASTE_PART = 6, /* a run may waste this part of its value's size */
    /* A value that fits one slab is not divided to save less than this part of a page.  A get of
     * two pieces copies them, and may wait for two reads. */
    DIVIDE_PART = 10,
    PIECE_BYTES_MIN = 64,
    LABEL_PART = 16,       /* a label may take this part of its value's size */
    PREFETCH_BYTES = 1152, /* of a piece; the processor continues by itself after that many */
};

bool
slab_saves(const kiln_db *db, uint64_t size)
{
    if (size == 0 || size > (uint64_t)SLAB_VALUE_PAGES * slab_content_bytes(db->node_bytes) ||
        size > VALUE_PART_BYTES)
        return false;
    const uint64_t run_bytes = (uint64_t)value_run_make(db, 0, size, 0).pages * db->page_bytes;

    return (run_bytes - size) * WASTE_PART > size;
}

/* Whoever keeps an external log may send the pages to an earlier release. */
static bool
puts_may_begin_slabs(const kiln_db *db)
{
    return atomic_load(&db->slabs.tagged) &&
           (db->sink != NULL || (db->options.flags & KILN_EXTERNAL_LOG) == 0);
}

/* The two copies of a dictionary must lie apart, so they share no page. */
bool
slab_takes(const kiln_db *db, const struct tree *tree, uint64_t size)
{
    return (atomic_load_explicit(&db->slabs.used, memory_order_relaxed) ||
            puts_may_begin_slabs(db)) &&
           tree->side == 0 && slab_saves(db, size);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* A value that is being stored. */
struct appending {
    kiln_txn *txn;
    const uint8_t *from;
    uint32_t left;
    struct slab_label label; /* with key_size 0, the value is too short for one */
    bool is_key_complete;
    struct slab_value value;
};

static struct slab_label
label_make(const struct tree *tree, kiln_slice key, size_t value_size)
{
    struct slab_label label = {.coll = tree->id, .key = key.data};
    size_t most = value_size / LABEL_PART;

    if (most <= SLAB_LABEL_KEY)
        return label;
    most -= SLAB_LABEL_KEY;
    if (most > UINT8_MAX)
        most = UINT8_MAX;
    label.key_size = (uint32_t)(key.size < most ? key.size : most);
    return label;
}

static uint32_t
label_bytes(const struct appending *appending)
{
    return SLAB_LABEL_KEY + appending->label.key_size;
}

/* A label fails to fit only after a piece that nearly fills its slab, so it is not missed. */
static void
label_append(const struct appending *appending, struct node slab)
{
    const bool fits =
        slab_filled(slab.page) + label_bytes(appending) <= slab_content_bytes(slab.bytes);

    if (fits && appending->label.key_size > 0)
        slab_label_append(slab.page, &appending->label);
    if (!fits || !appending->is_key_complete)
        slab.page[PAGE_FLAGS] = 0;
}

static uint32_t
pages_for(const kiln_db *db, uint32_t bytes)
{
    const uint32_t content = slab_content_bytes(db->node_bytes);

    return (bytes + content - 1) / content;
}

/* Append as much as fits.  The slab is new, or is the tail and the caller holds its mutex. */
static void
piece_append(struct appending *appending, uint64_t page)
{
    kiln_txn *txn = appending->txn;
    const struct node slab = tree_node(txn, page);
    const uint32_t offset = slab_filled(slab.page), room = slab_content_bytes(slab.bytes) - offset;
    const struct slab_piece piece = {page_ref_make(page, node_birth(slab.page)), offset,
                                     appending->left < room ? appending->left : room};

    FTK_ASSERT(piece.bytes > 0 && appending->value.count < SLAB_PIECES_MAX);
    memcpy(slab.page + SLAB_HEADER_BYTES + offset, appending->from, piece.bytes);
    ftk_put_le16(slab.page + SLAB_FILLED, (uint16_t)(offset + piece.bytes));
    appending->from += piece.bytes;
    appending->left -= piece.bytes;
    appending->value.pieces[appending->value.count++] = piece;
    slab_change_add(txn, piece, node_birth(slab.page));
}

/* The free bytes of the tail.  Inside an epoch, with the mutex. */
static uint32_t
tail_room(const kiln_txn *txn)
{
    const struct db_slabs *slabs = &txn->db->slabs;

    if (slabs->tail == 0 || !cache_is_dirty(txn->fast, slabs->tail) ||
        !cache_use(txn->fast, slabs->tail))
        return 0;
    const struct node slab = tree_node(txn, slabs->tail);

    if (slab.page[PAGE_TYPE] != PAGE_SLAB || node_birth(slab.page) != slabs->tail_birth)
        return 0;
    return slab_content_bytes(slab.bytes) - slab_filled(slab.page);
}

/* Here the label comes first, because the piece may run to the end of the slab. */
static void
tail_append(struct appending *appending)
{
    kiln_txn *txn = appending->txn;
    struct db_slabs *slabs = &txn->db->slabs;
    const uint32_t content = slab_content_bytes(txn->db->node_bytes);
    const uint32_t least = appending->left <= content ? content / DIVIDE_PART : PIECE_BYTES_MIN;

    txn_enter(txn);
    ftk_mutex_lock(&slabs->mutex);
    if (tail_room(txn) >= least + label_bytes(appending)) {
        label_append(appending, tree_node(txn, slabs->tail));
        piece_append(appending, slabs->tail);
    }
    ftk_mutex_unlock(&slabs->mutex);
    txn_leave(txn);
}

/* Fill new pages with the rest of the value.  The last one becomes the tail. */
static void
rest_append(struct appending *appending, uint64_t first)
{
    kiln_txn *txn = appending->txn;
    struct db_slabs *slabs = &txn->db->slabs;
    uint64_t page = first;

    for (; appending->left > 0; page++) {
        uint8_t *slab = cache_address(txn->fast, page);

        ftk_put_le64(slab + PAGE_BIRTH, txn->writer.birth);
        cache_dirty_values(txn->cache, page); /* no other thread writes this birth yet */
        memset(slab + PAGE_TYPE, 0, SLAB_HEADER_BYTES - PAGE_TYPE);
        slab[PAGE_TYPE] = PAGE_SLAB;
        slab[PAGE_FLAGS] = SLAB_ALL_LABELED;
        piece_append(appending, page);
        label_append(appending, tree_node(txn, page));
    }
    /* No other thread seals this page yet.  One that closes the previous tail may close it too. */
    atomic_store_explicit(&slabs->tail, page - 1, memory_order_relaxed);
    slabs->tail_birth = txn->writer.birth;
}

/* As txn_pages_try, but it ends the window and may grow the file. */
static ftk_status
pages_new(kiln_txn *txn, uint32_t lane, uint32_t count, uint64_t *first_out)
{
    struct txn_writer *writer = &txn->writer;
    ftk_status rc;

    FTK_TRY(in_place_end(txn));
    FTK_TRY(txn_born_ensure(&writer->born, count));
    const size_t born = writer->born.list.count;

    FTK_TRY(txn_run_alloc(txn, lane, count, first_out));
    txn_born_cut(&writer->born, born);
    for (uint64_t page = *first_out; page < *first_out + count; page++) {
        txn_born_add(&writer->born, space_extent(page, 1, writer->birth));
        if (!cache_new(txn->cache, page)) /* the limit has fallen: look again */
            atomic_store_explicit(&writer->spill_due, 0, memory_order_relaxed);
    }
    atomic_fetch_add_explicit(&writer->spill_pages, count, memory_order_relaxed);
out:
    return rc;
}

ftk_status
slab_write(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value, uint8_t *ref)
{
    kiln_db *db = txn->db;
    const struct slab_label label = label_make(tree, key, value.size);
    struct appending appending = {.txn = txn,
                                  .from = value.data,
                                  .left = (uint32_t)value.size,
                                  .label = label,
                                  .is_key_complete = label.key_size == key.size};
    /* Slabs get a lane of the file, so that the pieces of a value tend to be neighbours. */
    const uint32_t lane = txn_lane(&(struct tree){.id = tree->id + SPACE_LANES / 2}, 0);
    uint64_t first;
    ftk_status rc;

    FTK_DEBUG_ASSERT(slab_saves(db, value.size));
    FTK_TRY(slab_changes_trim(txn));
    FTK_TRY(slab_changes_reserve(txn, (size_t)2 * SLAB_PIECES_MAX));
    FTK_TRY(txn_prepare(txn, pages_for(db, appending.left), txn->writer.removes));
    if (!atomic_load_explicit(&db->slabs.used, memory_order_relaxed))
        atomic_store(&db->slabs.used, true);
    tree->flags &= (uint8_t)~CATALOG_ALL_SMALL; /* the put of its reference makes the tree dirty */
    tail_append(&appending);
    if (appending.left > 0) { /* with prepared pages, the transaction keeps its window */
        txn_enter(txn);
        first = txn_pages_try(txn, lane, pages_for(db, appending.left));
        if (first != 0)
            rest_append(&appending, first);
        txn_leave(txn);
    }
    if (appending.left > 0) {
        rc = pages_new(txn, lane, pages_for(db, appending.left), &first);
        if (rc == FTK_OK)
            rest_append(&appending, first);
        else if (appending.value.count > 0)
            slab_change_add(txn, appending.value.pieces[0], 0);
        FTK_TRY(rc);
    }
    slab_ref_encode(&appending.value, ref);
out:
    return rc;
}

/* ---- reading --------------------------------------------------------------------------------- */

ftk_status
slab_locate(const kiln_db *db, const uint8_t *ref, struct slab_value *value_out)
{
    ftk_status rc = slab_ref_decode(ref, db->node_bytes, value_out);

    for (uint32_t i = 0; rc == FTK_OK && i < value_out->count; i++) {
        const uint64_t page = page_ref_id(value_out->pieces[i].slab);

        if (page >= db->fast->pages_max)
            rc = FTK_FAIL(FTK_CORRUPT, "invalid reference to a large value at page %llu",
                          (unsigned long long)page);
    }
    return rc;
}

static const uint8_t *
piece_bytes(const kiln_txn *txn, const struct slab_piece *piece)
{
    return cache_address(txn->fast, page_ref_id(piece->slab)) + SLAB_HEADER_BYTES + piece->offset;
}

/* Copy a piece, or with `to` NULL pin its slab.  The epoch protects the copy from a cached slab, so
 * its readers share no pin count. */
static ftk_status
piece_take(kiln_txn *txn, const struct slab_piece *piece, uint8_t *to)
{
    const struct page_ref slab = piece->slab;
    const uint64_t page = page_ref_id(slab);
    ftk_status rc = FTK_OK;

    txn_enter(txn);
    const bool resident = tree_is_resident(txn, page);

    if (resident) {
        cache_hit(txn->slot, 1);
    } else {
        txn_leave(txn);
        txn->misses++;
        txn->values_missed = true;
        FTK_TRY(txn_fetch(txn, page, 0, 0));
    }
    if (!slab_page_fits(cache_address(txn->fast, page), slab)) {
        rc = FTK_FAIL(FTK_CORRUPT,
                      "large value: page %llu is not the expected version: a write was lost",
                      (unsigned long long)page);
    } else if (to != NULL) {
        memcpy(to, piece_bytes(txn, piece), piece->bytes);
    } else if (resident) {
        cache_pin(txn->fast, page);
    }
    if (resident)
        txn_leave(txn);
    else if (rc != FTK_OK || to != NULL)
        cache_unpin(txn->fast, page);
out:
    return rc;
}

ftk_status
slab_pin(kiln_txn *txn, struct page_ref slab)
{
    return piece_take(txn, &(struct slab_piece){.slab = slab}, NULL);
}

/* Without this a read waits for the slab's header, and then for each piece in turn. */
static void
pieces_prefetch(const kiln_txn *txn, const struct slab_value *value)
{
    for (uint32_t i = 0; i < value->count; i++) {
        const struct slab_piece *piece = &value->pieces[i];
        const uint8_t *slab = cache_address_hint(txn->fast, page_ref_id(piece->slab));
        const uint32_t from = SLAB_HEADER_BYTES + piece->offset;
        const uint32_t to = from + (piece->bytes < PREFETCH_BYTES ? piece->bytes : PREFETCH_BYTES);

        FTK_PREFETCH(slab);
        for (uint32_t at = from - from % 64; at < to; at += 64)
            FTK_PREFETCH(slab + at);
    }
}

/* The slab_ref of a leaf's entry, or NULL. */
static const uint8_t *
ref_at(struct node leaf, uint32_t pos)
{
    struct node_entry entry;

    if (pos >= node_count(leaf.page))
        return NULL;
    node_entry(leaf, pos, &entry);
    return entry.large && slab_ref_is(entry.value) ? entry.value : NULL;
}

/* A slab's address is in the cache's table, so that entry is prefetched one step earlier. */
void
slab_prefetch_next(const kiln_txn *txn, struct node leaf, uint32_t pos)
{
    const uint8_t *next = ref_at(leaf, pos + 1), *later = ref_at(leaf, pos + 2);
    struct slab_value value;

    FTK_ASSERT(!txn->write);
    if (later != NULL)
        FTK_PREFETCH(
            cache_entry_checked(txn->fast, page_ref_id(page_ref_get(later + SLAB_REF_FIRST))));
    if (next != NULL && slab_locate(txn->db, next, &value) == FTK_OK)
        pieces_prefetch(txn, &value);
}

/* Reduce the value to its bytes [offset, offset + size). */
static void
pieces_narrow(struct slab_value *value, uint64_t offset, size_t size)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < value->count && size > 0; i++) {
        struct slab_piece piece = value->pieces[i];

        if (offset >= piece.bytes) {
            offset -= piece.bytes;
            continue;
        }
        piece.offset += (uint32_t)offset;
        piece.bytes -= (uint32_t)offset;
        if (piece.bytes > size)
            piece.bytes = (uint32_t)size;
        offset = 0;
        size -= piece.bytes;
        value->pieces[kept++] = piece;
    }
    FTK_ASSERT(size == 0);
    value->count = kept;
}

/* Several absent slabs are read concurrently. */
static ftk_status
pieces_fetch(kiln_txn *txn, const struct slab_value *value)
{
    uint64_t absent[SLAB_PIECES_MAX];
    uint32_t count = 0;

    for (uint32_t i = 0; i < value->count; i++)
        if (cache_is_absent(txn->fast, page_ref_id(value->pieces[i].slab)))
            absent[count++] = page_ref_id(value->pieces[i].slab);
    if (count < 2)
        return FTK_OK;
    txn->misses++;
    txn->values_missed = true;
    return txn_fetch_many(txn, absent, count, 0);
}

ftk_status
slab_read(kiln_txn *txn, const uint8_t *ref, uint64_t offset, void *buffer, size_t size)
{
    struct slab_value value;
    uint8_t *to = buffer;
    ftk_status rc;

    FTK_TRY(slab_locate(txn->db, ref, &value));
    pieces_narrow(&value, offset, size);
    if (buffer != NULL)
        pieces_prefetch(txn, &value);
    FTK_TRY(pieces_fetch(txn, &value));
    for (const struct slab_piece *piece = value.pieces; piece < value.pieces + value.count;
         piece++) {
        FTK_TRY(piece_take(txn, piece, to));
        if (to != NULL)
            to += piece->bytes;
        else
            cache_unpin(txn->fast, page_ref_id(piece->slab));
    }
out:
    return rc;
}

void
slab_batch_read(kiln_txn *txn, const struct value_batch *batch)
{
    uint64_t pages[CACHE_RUNS_MAX * SLAB_PIECES_MAX];
    size_t count = 0;

    for (uint32_t i = 0; i < batch->count; i++) {
        struct slab_value value;

        if (!slab_ref_is(batch->refs[i]) || slab_locate(txn->db, batch->refs[i], &value) != FTK_OK)
            continue;
        for (uint32_t piece = 0; piece < value.count; piece++)
            pages[count++] = page_ref_id(value.pieces[piece].slab);
    }
    if (count == 0)
        return;
    qsort(pages, count, sizeof(*pages), ftk_u64_order); /* neighbours become one read */
    (void)txn_fetch_many(txn, pages, count, 0);
}

ftk_status
slab_value_pin(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out, kiln_slice *value_out)
{
    struct slab_value value;
    ftk_status rc;

    FTK_TRY(slab_locate(txn->db, ref, &value));
    FTK_ASSERT(value.count == 1);
    pieces_prefetch(txn, &value);
    FTK_TRY(slab_pin(txn, value.pieces[0].slab));
    *run_out = (struct lent_run){page_ref_id(value.pieces[0].slab), 1, NULL};
    *value_out = (kiln_slice){piece_bytes(txn, &value.pieces[0]), value.pieces[0].bytes};
out:
    return rc;
}
