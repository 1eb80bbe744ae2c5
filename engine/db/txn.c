/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/txn.c -- begin, renew and abort; engine/db/commit.c has the commit.
 *
 *     begin --> active --commit--> logged --(writer lock released)--> durable --> published
 *                 |                  +--(with an open window: durable, published, lock released)
 *                 |
 *                 +--abort / any error that leaves it `ended`--> gone
 */
#include "engine/db/txn.h"

#include <stdlib.h>
#include <string.h>

#include "engine/db/confirm.h"
#include "engine/db/early_hooks.h"
#include "engine/db/trees.h"
#include "engine/db/txn_internal.h"
#include "engine/tree/cursor_handle.h"
#include "engine/tree/layers/prefix_filter.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "ftk/mem.h"

enum {
    RECLAIM_EXTENTS = 128, /* of dead pages that a begin looks at, above its share */
    BATCH_KEPT = 2 << 20,  /* bytes of memory for batches that stay with an idle object */
};

/* ---- objects --------------------------------------------------------------------------------- */

/* What it has kept from being early.  Its own pin has gone before: it is the anchor's twin. */
static void
early_forget(kiln_txn *txn)
{
    early_values_free(txn);
    txn->early = (struct txn_early){0};
    early_leave(txn->db);
}

/* Give the object back for the next transaction.  This one counts as open until txn_gone: a commit
 * that waits for the device needs the database. */
void
txn_idle(kiln_txn *txn)
{
    FTK_ASSERT(txn->cursors == NULL && txn->writer.held_page == 0 && txn->extension == NULL);
    if (txn->writer.batch_bytes > BATCH_KEPT) {
        ftk_free(txn->writer.batch_memory);
        txn->writer.batch_memory = NULL;
        txn->writer.batch_bytes = 0;
    }
    if (FTK_UNLIKELY(txn->writer.feed.capacity > BATCH_KEPT)) {
        ftk_free(txn->writer.feed.bytes);
        txn->writer.feed = (struct txn_feed){0};
    }
    atomic_store_explicit(&txn->slot->snapshot, 0, memory_order_release);
    if (FTK_UNLIKELY(txn->early.counted))
        early_forget(txn);
    txn_object_give(txn);
}

static void
writer_start(struct txn_writer *writer, uint64_t birth)
{
    FTK_ASSERT(writer->bulks == NULL);
    writer->logs = writer->grows = writer->reserve = writer->alters = false;
    writer->birth = writer->birth_first = writer->birth_floor = birth;
    atomic_store_explicit(&writer->prepared, 0, memory_order_relaxed);
    atomic_store_explicit(&writer->spill_pages, 0, memory_order_relaxed);
    atomic_store_explicit(&writer->spill_due, 0, memory_order_relaxed);
    writer->spill_left = writer->spills_early = writer->spilled = false;
    writer->appends = 0;
    writer->walked = writer->excess_ns = 0;
    writer->reshaped = false;
    writer->layers_added = 0;
    txn_born_reset(&writer->born);
    writer->dead.count = writer->retired_own.count = 0;
    writer->ops_size = writer->ops_kept = 0;
    writer->mark = NULL;
    writer->fragments = writer->op_count = writer->spliced_bytes = 0;
    writer->savepoint_count = 0;
    writer->scope_born = 0;
    if (FTK_UNLIKELY(writer->feed.now.size != 0))
        writer->feed.now = (struct feed_mark){0};
}

static void
catalog_set(kiln_txn *txn)
{
    txn->catalog = (struct tree){.root = txn->snapshot.catalog_root,
                                 .keys = txn->snapshot.catalog_keys,
                                 .height = (uint8_t)txn->snapshot.catalog_height};
}

static void
txn_start(kiln_txn *txn)
{
    txn->inside = txn->reader.nowait = txn->reader.is_current = false;
    txn->refusal = TXN_FIT;
    txn->error.status = FTK_OK;
    txn->error.text[0] = 0;
    trees_start(txn);
    txn->named = (struct txn_named){0};
    FTK_ASSERT(txn->writer.held_page == 0 && txn->reader.lent.newest == 0);
    txn->cursors = NULL;
    txn->ends = NULL;
    FTK_ASSERT(txn->window == NULL);
    catalog_set(txn);
    if (!txn_counts_by_place(txn))
        atomic_fetch_add(&txn->db->open_txns, 1);
}

/* ---- begin ----------------------------------------------------------------------------------- */

ftk_status
txn_begin_published(kiln_db *db, kiln_txn **txn_out)
{
    kiln_txn *txn;
    ftk_status rc = txn_object_take(db, false, &txn);

    if (rc != FTK_OK)
        return rc;
    db_pin(db, txn->slot, &txn->snapshot, &txn->reader.beside);
    txn_start(txn);
    FTK_DEBUG_ASSERT((txn_check(txn), true));
    *txn_out = txn;
    return FTK_OK;
}

void
txn_unpin(kiln_txn *txn)
{
    FTK_ASSERT(!txn->write && txn->tree_count == 0);
    txn->snapshot = (struct db_snapshot){0};
    txn->reader.beside = NULL;
    catalog_set(txn);
    atomic_store(&txn->slot->snapshot, 0);
}

static void
pin_as(kiln_txn *txn, const kiln_txn *reader)
{
    FTK_ASSERT(!reader->write && atomic_load(&reader->slot->snapshot) == reader->snapshot.id);
    FTK_ASSERT(!txn_is_early(reader));
    txn->snapshot = reader->snapshot;
    txn->reader.beside = reader->reader.beside;
    atomic_store(&txn->slot->root_mark, root_mark_of(&txn->snapshot));
    atomic_store(&txn->slot->snapshot, txn->snapshot.id);
}

ftk_status
txn_begin_twin(const kiln_txn *reader, kiln_txn **txn_out)
{
    kiln_txn *txn;
    ftk_status rc = txn_object_take(reader->db, false, &txn);

    if (rc != FTK_OK)
        return rc;
    pin_as(txn, reader);
    txn_start(txn);
    FTK_DEBUG_ASSERT((txn_check(txn), true));
    *txn_out = txn;
    return FTK_OK;
}

/* A transaction without a snapshot, which counts as open. */
static inline ftk_status
begin_blank(kiln_db *db, bool write, kiln_txn **txn_out)
{
    kiln_txn *txn;
    ftk_status rc = txn_object_take(db, write, &txn);

    if (rc != FTK_OK)
        return rc;
    txn->writer.confirms = txn->writer.doubts = txn->writer.needs_quorum = false;
    txn->reader.beside = NULL;
    txn->snapshot = (struct db_snapshot){0};
    txn_start(txn);
    *txn_out = txn;
    return FTK_OK;
}

/* A writer gets the newest snapshot.  It has the turn, or is the replay's. */
static void
newest_take(kiln_txn *txn, bool replays)
{
    kiln_db *db = txn->db;

    if (db->reclaim_in == 0)
        snapshots_reclaim(db, RECLAIM_EXTENTS);
    FTK_ASSERT(db_births(db) > db->newest.id && db->coll_next >= db->newest.coll_next);
    txn->snapshot = db->newest;
    db->upkeep = db->expires = db->merger.indebted = false;
    writer_start(&txn->writer, db_birth_take(db));
    catalog_set(txn);
    FTK_DEBUG_ASSERT((txn_check(txn), true));
    txn->writer.reserve = replays;
    if (FTK_UNLIKELY(db->sink != NULL)) { /* no window: a commit is published after the lock */
        txn->writer.logs = !replays;
        return;
    }
    txn->writer.logs = !replays && db->log != NULL;
    window_begin(txn, txn->writer.logs ? txn->writer.durability != KILN_FULL : !db->read_only);
}

static ftk_status
catch_up(kiln_txn *txn)
{
    kiln_db *db = txn->db;
    ftk_status rc = early_wait(db);

    if (rc != FTK_OK)
        return rc;
    txn->early.catch_up = NULL;
    if (txn->write) {
        FTK_ASSERT(db->newest.id == db->early.anchor->snapshot.id); /* nobody came between */
        newest_take(txn, false);
    } else {
        pin_as(txn, db->early.anchor);
        catalog_set(txn);
    }
    return FTK_OK;
}

/* A writer has the turn. */
FTK_INLINE ftk_status
begin(kiln_db *db, bool write, kiln_durability durability, kiln_txn **txn_out)
{
    bool early = false;
    ftk_status rc;

    if (FTK_UNLIKELY(!early_is_done(db)) && (rc = early_enter(db, &early)) != FTK_OK)
        return rc;
    if (!write && !early)
        return txn_begin_published(db, txn_out);
    rc = begin_blank(db, write, txn_out);
    if (rc != FTK_OK) {
        if (early)
            early_leave(db);
        return rc;
    }
    (*txn_out)->writer.durability =
        durability == KILN_DURABILITY_DEFAULT ? db->options.durability : durability;
    if (early)
        (*txn_out)->early = (struct txn_early){.catch_up = catch_up, .counted = true};
    else
        newest_take(*txn_out, false);
    return FTK_OK;
}

ftk_status
txn_begin_blank_writer(kiln_db *db, kiln_txn **txn_out)
{
    ftk_status rc = begin_blank(db, true, txn_out);

    if (rc == FTK_OK)
        writer_start(&(*txn_out)->writer, 0);
    return rc;
}

void
txn_newest_take(kiln_txn *txn)
{
    newest_take(txn, false);
}

FTK_NOINLINE ftk_status
begin_nowait(kiln_db *db, kiln_txn **txn_out)
{
    kiln_txn *txn;
    ftk_status rc;

    if (!early_is_done(db))
        return txn_would_block();
    rc = begin_blank(db, false, &txn);
    if (rc != FTK_OK)
        return rc;
    if (!db_try_pin(db, txn->slot, &txn->snapshot, &txn->reader.beside)) {
        txn_abort(txn);
        return txn_would_block();
    }
    catalog_set(txn);
    txn->reader.nowait = true;
    FTK_DEBUG_ASSERT((txn_check(txn), true));
    *txn_out = txn;
    return FTK_OK;
}

ftk_status
txn_begin_locked(kiln_db *db, kiln_durability durability, kiln_txn **txn_out)
{
    ftk_status rc = begin(db, true, durability, txn_out);

    if (rc != FTK_OK) {
        db_writer_unlock(db);
    } else if (FTK_UNLIKELY(db->sink != NULL) &&
               (rc = db->sink->ops->admit(db, *txn_out)) != FTK_OK) {
        txn_abort(*txn_out);
        *txn_out = NULL;
    }
    return rc;
}

static ftk_status
check_leader(kiln_db *db)
{
    return FTK_LIKELY(db->sink == NULL) ? FTK_OK : db->sink->ops->admit(db, NULL);
}

/* `ending` is NULL for a thread of the program. */
static ftk_status
begin_logged(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
             const _Atomic bool *ending, kiln_txn **txn_out)
{
    if (FTK_UNLIKELY(db->guest != NULL))
        return db_guest.begin_write(db, durability, timeout_ms, txn_out);
    if (!db_has_host(db)) {
        ftk_status rc =
            ending != NULL ? db_writer_lock_background(db, ending) : db_writer_lock(db, timeout_ms);

        if (rc != FTK_OK)
            return rc;
        if (!db_has_host(db))
            return txn_begin_locked(db, durability, txn_out);
        db_writer_unlock(db); /* it was shared during the wait */
    }
    return db_host.begin_write(db, durability, timeout_ms, ending, txn_out);
}

static ftk_status
begin_write(kiln_db *db, kiln_durability durability, uint32_t timeout_ms, kiln_txn **txn_out)
{
    const bool timed = db->options.slow_txn_ms != 0;
    struct txn_timing timing;
    ftk_status rc;

    if (FTK_UNLIKELY(timed))
        txn_timing_begin(&timing);
    if (timeout_ms == UINT32_MAX)
        timeout_ms = db->options.txn_timeout_ms;
    rc = begin_logged(db, durability, timeout_ms, NULL, txn_out);
    if (rc == FTK_OK && FTK_UNLIKELY(timed))
        (*txn_out)->timing = timing;
    return rc;
}

static inline ftk_status
begin_read(kiln_db *db, uint32_t kind, kiln_txn **txn_out)
{
    return kind == KILN_READ ? begin(db, false, KILN_DURABILITY_DEFAULT, txn_out)
                             : begin_nowait(db, txn_out);
}

FTK_NOINLINE ftk_status
begin_read_as_guest(kiln_db *handle, uint32_t kind, kiln_txn **txn_out)
{
    kiln_db *db;
    ftk_status rc = db_guest.enter(handle, kind == KILN_READ_NOWAIT, &db);

    if (rc != FTK_OK)
        return rc;
    rc = db_check_caller(db);
    if (rc == FTK_OK)
        rc = begin_read(db, kind, txn_out);
    db_guest.leave(db);
    return rc;
}

/* The database whose archive function this thread is in. */
static _Thread_local const kiln_db *archives;

const kiln_db *
db_archiving_swap(const kiln_db *db)
{
    const kiln_db *outer = archives;

    archives = db;
    return outer;
}

ftk_status
db_check_caller(const kiln_db *db)
{
    ftk_status rc = db_check_process(db);

    if (rc == FTK_OK && FTK_UNLIKELY(db->options.archive != NULL) && archives != NULL &&
        archives->handle == db->handle)
        rc = FTK_FAIL(FTK_STATE, "%s: cannot use the database from its archive callback", db->path);
    return rc;
}

ftk_status
txn_begin_here(kiln_db *db, kiln_durability durability, uint32_t timeout_ms, kiln_txn **txn_out)
{
    ftk_status rc;

    if (db->read_only)
        return db_write_refusal(db);
    rc = early_is_done(db) ? db_check_failed(db) : FTK_OK; /* else the replay's error is told */
    if (rc == FTK_OK)
        rc = check_leader(db);
    return rc != FTK_OK ? rc : begin_write(db, durability, timeout_ms, txn_out);
}

ftk_status
txn_begin(kiln_db *db, uint32_t kind, kiln_durability durability, uint32_t timeout_ms,
          kiln_txn **txn_out)
{
    ftk_status rc = db_check_caller(db);

    if (rc != FTK_OK)
        return rc;
    if (kind == KILN_READ || kind == KILN_READ_NOWAIT)
        return FTK_LIKELY(db->guest == NULL) ? begin_read(db, kind, txn_out)
                                             : begin_read_as_guest(db, kind, txn_out);
    if (kind != KILN_WRITE)
        return FTK_FAIL(FTK_INVALID,
                        "the transaction kind must be KILN_READ, KILN_WRITE, "
                        "KILN_READ_NOWAIT, KILN_READ_STALE or KILN_CONCURRENT, not %u",
                        kind);
    if (FTK_UNLIKELY(db->sink != NULL) && db->sink->borrows)
        return db->sink->ops->begin(db, durability, timeout_ms, txn_out);
    return txn_begin_here(db, durability, timeout_ms, txn_out);
}

ftk_status
txn_begin_worker(kiln_db *db, kiln_durability durability, kiln_txn **txn_out)
{
    ftk_status rc = db_check_failed(db);

    if (rc == FTK_OK)
        rc = check_leader(db);
    return rc != FTK_OK ? rc
                        : begin_logged(db, durability, UINT32_MAX, &db->worker.ending, txn_out);
}

ftk_status
txn_begin_unlogged(kiln_db *db, uint32_t timeout_ms, kiln_txn **txn_out)
{
    ftk_status rc = db_check_failed(db);

    if (rc == FTK_OK)
        rc = db_writer_lock(db, timeout_ms);
    return rc != FTK_OK ? rc : txn_begin_unlogged_locked(db, txn_out);
}

ftk_status
txn_begin_unlogged_locked(kiln_db *db, kiln_txn **txn_out)
{
    ftk_status rc = begin(db, true, KILN_LAZY, txn_out);

    if (rc == FTK_OK)
        (*txn_out)->writer.logs = false;
    else
        db_writer_unlock(db);
    return rc;
}

ftk_status
txn_begin_replay(kiln_db *db, kiln_txn **txn_out)
{
    ftk_status rc = begin_blank(db, true, txn_out);

    if (rc == FTK_OK)
        newest_take(*txn_out, true);
    return rc;
}

/*
 * Only a guest or a replica can fail here: trees are read again when they are used.  While nothing
 * was published since, all stays: the pin was never given back, so it protects what it did, and
 * trees are as they were.
 */
ftk_status
txn_renew(kiln_txn *txn)
{
    ftk_status rc = txn_check_idle(txn);

    if (rc != FTK_OK)
        return rc;
    if (txn->write)
        return FTK_FAIL(FTK_STATE, "a write transaction cannot be renewed");
    if (txn->reader.nowait)
        return FTK_FAIL(FTK_STATE, "a KILN_READ_NOWAIT transaction cannot be renewed");
    if (FTK_UNLIKELY(txn->reader.is_current) && (rc = db_catch_up(txn->db)) != FTK_OK)
        return rc;
    lent_end(&txn->reader.lent, txn->cache, txn->fast);
    if (FTK_UNLIKELY(txn->copies.used))
        lent_copies_end(&txn->copies);
    holder_note(txn->db, txn->slot);
    for (kiln_cursor *cursor = txn->cursors; cursor != NULL; cursor = cursor->next) {
        cursor_let_go(cursor);
        cursor->renewed = true;
    }
    if (txn->extension != NULL)
        db_extension_records.txn_end(txn);
    if (FTK_UNLIKELY(txn->early.counted)) {
        early_values_free(txn);
        if (!early_is_done(txn->db))
            return FTK_OK;    /* there is nothing newer */
        txn_clones_leave(txn);
        txn->snapshot.id = 0; /* it pins anew, as nobody's twin */
        atomic_store(&txn->slot->snapshot, 0);
        early_forget(txn);
    }
    if (FTK_UNLIKELY(txn->db->handle != txn->db) && (rc = txn_follow_guest(txn)) != FTK_OK)
        return rc;
    uint64_t before = txn->snapshot.id;
    FTK_ASSERT(atomic_load_explicit(&txn->slot->snapshot, memory_order_relaxed) == before);
    if (db_published_id(txn->db) == before &&
        db_published_sequence(txn->db) == txn->snapshot.sequence)
        return FTK_OK;
    txn_clones_leave(txn);
    db_pin(txn->db, txn->slot, &txn->snapshot, &txn->reader.beside);
    FTK_ASSERT(txn->snapshot.id >= before);
    catalog_set(txn);
    txn->reader.renewals++;
    txn->tree_last = NULL;
    FTK_DEBUG_ASSERT((txn_check(txn), true));
    return FTK_OK;
}

/* ---- end ------------------------------------------------------------------------------------- */

void
txn_end_common(kiln_txn *txn)
{
    txn_unhold(txn);
    lent_end(&txn->reader.lent, txn->cache, txn->fast);
    while (txn->writer.bulks != NULL)
        bulk_detach(txn->writer.bulks);
    if (txn->cursors != NULL)
        cursors_end(txn);
    if (FTK_UNLIKELY(txn->copies.used))
        lent_copies_end(&txn->copies);
    tree_gather_drop(txn);
    if (txn->extension != NULL)
        db_extension_records.txn_end(txn);
    /* Until the window is shut, other threads may restore its leaves and so change the layers. */
    if (txn->window != NULL)
        window_abort(txn);
    if (FTK_UNLIKELY(txn->layers != NULL || txn->sorted != NULL))
        layers_end(txn);
    if (txn->write && !txn_is_early(txn) && FTK_UNLIKELY(txn->db->merger.filters != NULL))
        prefix_filters_txn_end(txn->db);
}

void
txn_reader_end(kiln_txn *txn)
{
    kiln_db *counted = txn_counts_by_place(txn) ? NULL : txn->db;

    FTK_DEBUG_ASSERT((txn_check(txn), true));
    txn_end_common(txn);
    txn_clones_leave(txn);
    txn_idle(txn);
    if (counted != NULL)
        txn_gone(counted);
}

/*
 * What outlives a transaction that is aborted: numbers that it took are not given again, and
 * fragments that it left in the log mean nothing.
 */
static void
abort_note(kiln_txn *txn)
{
    kiln_db *db = txn->db;

    if (db->sink != NULL && (txn->writer.fragments > 0 || db->sink->forwards))
        db->sink->ops->abort(txn);
    if (txn->writer.fragments > 0 && db->log != NULL)
        txn_log_pass(db, rfl_lsn_end(db->log));
    else if (db->coll_next != db->newest.coll_next)
        txn_log_pass(db, db->newest.lsn);
}

static inline void
undo(kiln_txn *txn)
{
    kiln_db *db = txn->db;

    FTK_DEBUG_ASSERT((txn_check(txn), true));
    txn_end_common(txn);
    if (!txn_is_early(txn)) {
        FTK_DEBUG_ASSERT_SOUND(txn_pages_check(txn));
        txn->writer.savepoint_count = 0;
        txn->writer.scope_born = 0;
        txn->writer.ops_kept = 0;
        cache_unreserve(txn->cache);
        txn_pages_give_back(txn, &txn->writer.born.list, 0);
        abort_note(txn);
        atomic_fetch_add(&db->aborts, 1);
    }
}

void
txn_undo(kiln_txn *txn)
{
    undo(txn);
    trees_start(txn);
    writer_start(&txn->writer, 0);
}

static inline void
drop(kiln_txn *txn, bool unlocks)
{
    undo(txn);
    if (txn_is_deferred(txn))
        txn_deferred_end(txn);
    else if (unlocks)
        db_writer_unlock(txn->db);
    txn_idle(txn);
}

/* All of it is dropped; it still counts as open.  A replay does not hold the writer lock. */
void
txn_drop(kiln_txn *txn)
{
    FTK_ASSERT(txn->write);
    drop(txn, txn_is_early(txn) || !txn->writer.reserve);
}

void
txn_abort_keeping_lock(kiln_txn *txn)
{
    kiln_db *db = txn->db;

    FTK_ASSERT(txn->write && txn->timing.begin_ns == 0);
    drop(txn, false);
    txn_gone(db);
}

FTK_INLINE ftk_status
abort_as(kiln_txn *txn, bool confirms)
{
    kiln_db *db = txn->db;
    struct txn_timing timing;
    ftk_status rc = db_check_process(db);

    if (rc != FTK_OK || (rc = txn_answer(txn, txn_check_idle(txn))) != FTK_OK)
        return rc;
    if (!txn->write) {
        txn_reader_end(txn);
        return FTK_OK;
    }
    bool timed = timing_take(txn, &timing);
    _Atomic uint64_t *const ends = txn->ends;
    if (confirms)
        rc = db_answer(db, txn_base_confirm(txn, true));
    else
        txn_drop(txn);
    if (FTK_UNLIKELY(timed))
        txn_timing_end(db, &timing, FTK_CANCELED);
    if (ends != NULL)
        atomic_fetch_add(ends, 1);
    txn_gone(db);
    return rc;
}

void
txn_abort(kiln_txn *txn)
{
    (void)abort_as(txn, false);
}

/* The handler of an error must be able to roll back, so the same error is not returned again. */
ftk_status
txn_rollback(kiln_txn *txn)
{
    return abort_as(txn, !txn->writer.doubts);
}
