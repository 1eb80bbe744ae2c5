/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/txn_objects.c -- the objects of transactions, which a database keeps for reuse.
 *
 * An object has a *place* in kiln_db.places, in use or not.  A thread returns to the place that it
 * had last, so concurrent readers write to no common cache line.
 *
 * Invariants
 * 1. A place's `turns` is odd while a thread holds the place.  Only that thread uses its object.
 * 2. `turns` only grows.  So two equal sums over the places show that none has changed.
 * 3. An open transaction counts once: by its place if txn_counts_by_place, else in `open_txns`.
 */
#include <string.h>

#include "engine/db/compress_hooks.h"
#include "engine/db/trees.h"
#include "engine/db/txn_internal.h"
#include "ftk/mem.h"

static inline bool
place_take(struct txn_place *place)
{
    uint64_t turns = atomic_load_explicit(&place->turns, memory_order_relaxed);

    return turns % 2 == 0 && atomic_compare_exchange_strong(&place->turns, &turns, turns + 1);
}

static inline void
place_leave(struct txn_place *place)
{
    const uint64_t turns = atomic_load_explicit(&place->turns, memory_order_relaxed);

    FTK_ASSERT(turns % 2 == 1); /* invariant 1 */
    atomic_store_explicit(&place->turns, turns + 1, memory_order_release);
}

/* NULL: all are held. */
static inline struct txn_place *
place_find(kiln_db *db, bool write)
{
    static thread_local uint8_t last[2];
    struct txn_place *const places = db->places + (write ? 0 : DB_WRITER_PLACES);
    const uint8_t hint = last[write];

    if (FTK_LIKELY(place_take(&places[hint])))
        return &places[hint];
    for (int i = 0; i < (write ? DB_WRITER_PLACES : DB_PLACES - DB_WRITER_PLACES); i++) {
        if (place_take(&places[i])) {
#ifndef FTK_SCHEDULE /* there no state may outlive a schedule */
            last[write] = (uint8_t)i;
#endif
            return &places[i];
        }
    }
    return NULL;
}

static void
object_free(kiln_txn *txn)
{
    if (txn == NULL)
        return;
    struct txn_writer *writer = &txn->writer;

    trees_release(txn);
    txn_born_release(&writer->born);
    space_extents_release(&writer->dead);
    space_extents_release(&writer->retired_own);
    space_extents_release(&writer->going);
    ftk_free(writer->savepoints);
    ftk_free(writer->page_scratch);
    ftk_free(writer->batch_memory);
    ftk_free(writer->gather);
    ftk_free(writer->ops);
    ftk_free(writer->feed.bytes);
    lent_free(&txn->reader.lent);
    lent_copies_free(&txn->copies);
    compress_hooks.txn_free(txn);
    if (txn->slot != NULL)
        cache_slot_give(txn->slot);
    ftk_free(txn);
}

/* `place` may be NULL.  A failure releases it. */
FTK_NOINLINE ftk_status
object_new(kiln_db *db, bool write, struct txn_place *place, kiln_txn **txn_out)
{
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_ASSERT(db != NULL && (place == NULL || place->txn == NULL));
    FTK_TRY(FTK_NEW(&txn));
    txn->db = db;
    txn->cache = db->cache;
    txn->fast = db->fast;
    txn->write = write;
    txn->place = place;
    FTK_TRY(cache_slot_take(db->cache, &txn->slot));
    lent_init(&txn->reader.lent, txn->slot);
    if (write) { /* its unused bytes reach the file, so they must not be the program's memory */
        FTK_TRY(ftk_alloc_aligned(64, db->page_bytes, (void **)&txn->writer.page_scratch));
        memset(txn->writer.page_scratch, 0, db->page_bytes);
    }
    holder_begin(db, txn->slot);
    if (place != NULL)
        place->txn = txn;
    *txn_out = txn;
    txn = NULL;
out:
    object_free(txn);
    if (rc != FTK_OK && place != NULL)
        place_leave(place);
    return rc;
}

ftk_status
txn_object_take(kiln_db *db, bool write, kiln_txn **txn_out)
{
    struct txn_place *place = place_find(db, write);
    kiln_txn *txn = place != NULL ? place->txn : atomic_exchange(&db->spare_txns[write], NULL);

    if (FTK_UNLIKELY(txn == NULL))
        return object_new(db, write, place, txn_out);
    FTK_ASSERT(txn->place == place && atomic_load(&txn->slot->snapshot) == 0);
    holder_begin(db, txn->slot);
    *txn_out = txn;
    return FTK_OK;
}

void
txn_object_give(kiln_txn *txn)
{
    if (FTK_LIKELY(txn->place != NULL))
        place_leave(txn->place);
    else
        object_free(atomic_exchange(&txn->db->spare_txns[txn->write], txn));
}

void
txn_object_detach(kiln_txn *txn)
{
    FTK_ASSERT(!txn_counts_by_place(txn));
    if (txn->place == NULL)
        return;
    txn->place->txn = NULL;
    place_leave(txn->place);
    txn->place = NULL;
}

void
txn_objects_free(kiln_db *db, size_t place_count)
{
    for (struct txn_place *place = db->places; place < db->places + place_count; place++) {
        if (place_take(place)) {
            object_free(place->txn);
            place->txn = NULL;
            place_leave(place);
        }
    }
    for (int write = 0; write < 2; write++)
        object_free(atomic_exchange(&db->spare_txns[write], NULL));
}

uint64_t
txn_open_count(kiln_db *db)
{
    uint64_t count, sum = UINT64_MAX, sum_before;

    do { /* invariant 2: a thread may begin one transaction and end another during a pass */
        sum_before = sum;
        sum = 0;
        count = atomic_load(&db->open_txns);
        for (size_t i = DB_WRITER_PLACES; i < DB_PLACES && db->handle == db; i++) {
            const uint64_t turns = atomic_load(&db->places[i].turns);

            sum += turns;
            count += turns % 2;
        }
    } while (count == 0 && sum != sum_before);
    return count;
}
