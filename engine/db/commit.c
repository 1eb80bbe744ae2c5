/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/commit.c -- the commit of a transaction.
 *
 * Invariants
 * 1. Commit order = log order = visibility order: the record is appended and the snapshot becomes
 *    the newest under the writer lock; it is published after its bytes are as durable as promised,
 *    and those of all commits before as durable as they promised.
 * 2. A page dead in transaction T is looked at for reuse only when T is published.
 */
#include "engine/db/confirm.h"
#include "engine/db/feed_hooks.h"
#include "engine/db/recovery_time.h"
#include "engine/db/slab_clean.h"
#include "engine/db/trees.h"
#include "engine/db/txn_internal.h"
#include "engine/tree/values/slab.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "engine/txn/presence.h"
#include "ftk/clock.h"

enum {
    APPENDS_MANY = 16,
    SHORT_OPS = 32,
    BULK_BYTES = 4 << 20, /* of log from transactions with so many: a bulk load */
};

struct publish {
    kiln_db *db;
    const struct db_snapshot *snapshot;
    const struct txn_writer *writer; /* NULL: no transaction has made it */
};

static void
become_newest(void *context)
{
    struct publish *publish = context;

    publish->db->newest = *publish->snapshot;
    recovery_time_add(publish->db, publish->writer);
}

void
txn_log_pass(kiln_db *db, uint64_t lsn)
{
    struct db_snapshot snapshot = db->newest;
    struct publish publish = {db, &snapshot, NULL};
    struct space_extents none = {0}, dead = {0};

    FTK_ASSERT(db->coll_next >= snapshot.coll_next && lsn >= snapshot.lsn);
    snapshot.coll_next = db->coll_next;
    snapshot.lsn = lsn;
    space_commit(db->space, &none, &none, &dead, snapshot.id, become_newest, &publish);
    recovery_time_act(db); /* only a checkpoint makes the log shorter, whoever has made it long */
}

/* A commit that has logged nothing keeps the LSN, which may be one that txn_log_pass has set. */
static void
snapshot_lsn_set(struct db_snapshot *snapshot, uint64_t lsn_end)
{
    if (lsn_end != snapshot->lsn)
        snapshot->lsn = snapshot->lsn_link = lsn_end;
}

void
txn_sequence_pass(kiln_db *db, uint64_t sequence)
{
    struct db_snapshot snapshot = db->newest;
    struct publish publish = {db, &snapshot, NULL};
    struct space_extents none = {0}, dead = {0};

    FTK_ASSERT(sequence >= snapshot.sequence);
    snapshot.sequence = sequence;
    space_commit(db->space, &none, &none, &dead, snapshot.id, become_newest, &publish);
}

/* The pages of a bulk load are no more bytes than its log, and a checkpoint has them soon: the log
 * need not reach the device before. */
static void
appends_note(const kiln_txn *txn)
{
    kiln_db *db = txn->db;

    if (db->upkeep && !txn->writer.logs) /* a merge or a compaction does not end the load */
        return;
    db->appends_many = txn->writer.appends >= APPENDS_MANY;
    if (!db->appends_many || !txn->writer.logs || txn->writer.durability != KILN_OS) {
        db->appended_bytes = 0;
        return;
    }
    db->appended_bytes += txn->snapshot.lsn - db->newest.lsn;
    if (db->appended_bytes >= BULK_BYTES) {
        db->appended_bytes = 0;
        rfl_defer(db->log);
    }
}

static void
change_note(kiln_db *db, uint64_t id)
{
    if (FTK_UNLIKELY(db->expires) && db->expired_id != db->changed_id)
        db->before_expired_id = db->changed_id;
    db->expired_id = db->expires ? id : 0;
    atomic_store_explicit(&db->changed_id, id, memory_order_release);
}

/* Pages change hands and the snapshot becomes the newest; the log has the transaction. */
static void
commit_pages(kiln_txn *txn, uint64_t id)
{
    struct publish publish = {txn->db, &txn->snapshot, &txn->writer};

    FTK_ASSERT(id >= txn->writer.birth && id > txn->db->newest.id);
    FTK_ASSERT(txn->snapshot.lsn >= txn->db->newest.lsn);
    FTK_ASSERT(page_ref_is_none(txn->catalog.root) == (txn->catalog.height == 0));
    txn->snapshot.id = id;
    txn->snapshot.coll_next = txn->db->coll_next;
    txn->snapshot.catalog_root = txn->catalog.root;
    txn->snapshot.catalog_height = txn->catalog.height;
    txn->snapshot.catalog_keys = txn->catalog.keys;
    if (db_births(txn->db) <= id)
        db_births_raise(txn->db, id + 1);
    if (!txn->db->upkeep)
        change_note(txn->db, snapshot_number(&txn->snapshot));
    trees_commit(txn);
    if (txn->slabs.now.opened)
        slab_table_commit(txn);
    appends_note(txn);
    if (txn->writer.logs && txn->writer.op_count <= SHORT_OPS)
        cache_short_txn(txn->cache);
    txn->db->replay.records |= txn->extension != NULL;
    snapshots_note_deaths(txn->db, &txn->writer.dead);
    space_commit(txn->db->space, &txn->writer.born.list, &txn->writer.retired_own,
                 &txn->writer.dead, id, become_newest, &publish);
    txn_pages_give_back(txn, &txn->writer.retired_own, 0);
    cache_reserve_end(txn->cache);
    db_count_add(&txn->db->commits, 1);
    if (txn->writer.durability == KILN_FULL)
        db_count_add(&txn->db->commits_full, 1);
}

/*
 * Everything that can fail before the commit record.  With an open window its mutex is held from
 * here on; one that has returned leaves meanwhile has changed trees whose entries were written.
 */
static ftk_status
commit_prepare(kiln_txn *txn)
{
    bool decided;
    ftk_status rc;

    FTK_TRY(tree_gather_apply(txn));
    while (txn->writer.savepoint_count > 0)
        FTK_TRY(txn_savepoint_release(txn));
    if (txn->extension != NULL)
        FTK_TRY(db_extension_records.before_commit(txn));
    if (FTK_UNLIKELY(txn->writer.feed.now.open))
        FTK_TRY(feed_hooks.commit(txn));
    FTK_TRY(txn_check_ended(txn));
    if (atomic_load_explicit(&txn->db->slabs.used, memory_order_relaxed))
        FTK_TRY(slab_clean(txn));
    do {
        FTK_TRY(coll_write_entries(txn));
        FTK_TRY(window_commit_begin(txn, &decided));
    } while (!decided || coll_entries_due(txn));
    FTK_TRY(space_commit_prepare(txn->db->space));
    FTK_DEBUG_ASSERT_SOUND(txn_pages_check(txn));
    rc = txn_check_ended(txn);
out:
    FTK_ASSERT(rc != FTK_OK || txn->writer.savepoint_count == 0);
    return rc;
}

static enum rfl_durability
rfl_durability_of(kiln_durability durability)
{
    return durability == KILN_OS ? RFL_OS : durability == KILN_LAZY ? RFL_LAZY : RFL_FULL;
}

/* Under the writer's turn: what a commit that ends at lsn has to wait for, its own promise too. */
static struct db_promise
promise_add(kiln_db *db, uint64_t lsn, kiln_durability durability)
{
    if (durability == KILN_FULL)
        db->promise.lsn_full = lsn;
    else if (durability == KILN_OS)
        db->promise.lsn_os = lsn;
    return db->promise;
}

/*
 * Rule 6: the promises of all commits before hold, too, before readers see this one.  A full one is
 * waited for by joining its sync; where nothing is in flight these are two comparisons.
 */
static ftk_status
promises_wait(kiln_db *db, const struct db_promise *promise, kiln_durability durability)
{
    ftk_status rc = rfl_commit(db->log, promise->lsn_full, RFL_FULL);

    if (rc == FTK_OK && durability == KILN_LAZY)
        rc = rfl_commit(db->log, promise->lsn_os, RFL_OS);
    return rc;
}

/* A record is in the log and its promise does not hold: whether it is there shows when the database
 * is opened again.  No other error of a commit leaves that open. */
static ftk_status
promise_failed(kiln_db *db, ftk_status rc)
{
    struct ftk_error cause = *ftk_error_last();

    (void)db_fail(db, rc);
    return FTK_FAIL_OS(FTK_FAILED, cause.os_errno,
                       "the commit's outcome is unknown until the database is reopened: %.180s",
                       cause.text);
}

ftk_status
txn_newest_publish(kiln_db *db)
{
    ftk_status rc = rfl_commit(db->log, db->newest.lsn, RFL_OS);

    if (rc == FTK_OK)
        rc = promises_wait(db, &db->promise, KILN_OS);
    if (rc != FTK_OK)
        return db_fail(db, rc);
    db_publish(db, &db->newest);
    return FTK_OK;
}

/* Wait until the promise holds, and let readers see it.  The promise is about the log up to
 * `lsn_end`.  That is 0 for a lazy commit that has logged nothing. */
ftk_status
txn_receipt_publish(kiln_db *db, const struct txn_receipt *receipt)
{
    const kiln_durability durability = receipt->durability;

    if (db->log != NULL) {
        if (durability == KILN_FULL)
            cache_device_wanted(db->cache);
        ftk_status rc = rfl_commit(db->log, receipt->lsn_end, rfl_durability_of(durability));

        if (rc == FTK_OK && durability != KILN_FULL)
            rc = promises_wait(db, &receipt->promise, durability);
        if (rc != FTK_OK)
            return promise_failed(db, rc);
    }
    db_publish(db, &receipt->snapshot);
    return FTK_OK;
}

/* Publish the commit, unless a window has or another thread will.  Be slowed if pages pile up. */
static ftk_status
commit_wait(kiln_db *db, const struct txn_receipt *receipt, bool published)
{
    const ftk_status rc = published ? FTK_OK : txn_receipt_publish(db, receipt);

    if (rc != FTK_OK)
        return rc;
    if (db->log != NULL)
        recovery_time_act(db);
    /* This transaction is safe.  What is final of a checkpoint's errors has failed the database at
     * its end; what passes must not. */
    (void)checkpointer_throttle(db->checkpointer);
    if (FTK_UNLIKELY(receipt->indebted))
        db->merger.pace(db);
    return FTK_OK;
}

/*
 * A writer begins with the newest snapshot, which may not be durable or published yet.  This
 * receipt waits until all its commits have reached `durability` and their own levels.  It then
 * publishes that snapshot, so that no later read sees less.
 */
static struct txn_receipt
base_receipt(const kiln_db *db, kiln_durability durability)
{
    struct txn_receipt receipt = {db->newest, db->promise, .durability = KILN_LAZY};

    if (durability == KILN_FULL)
        receipt.promise.lsn_full = db->newest.lsn_link;
    else if (durability == KILN_OS)
        receipt.promise.lsn_os = db->newest.lsn_link;
    return receipt;
}

ftk_status
txn_log_confirm(kiln_txn *txn, bool drops)
{
    kiln_db *db = txn->db;
    const struct txn_receipt receipt = base_receipt(db, KILN_LAZY);

    if (drops)
        txn_drop(txn);
    return txn_receipt_publish(db, &receipt);
}

/* A commit without changes logs nothing, and gives the earlier commits its level. */
static ftk_status
commit_unchanged(kiln_txn *txn, struct pending_commit *pending)
{
    const bool logs = txn->writer.logs;
    const ftk_status rc = logs ? db_presence_check(txn->db, ftk_clock_wall_ns()) : FTK_OK;

    pending->awaits = AWAITS_BASE;
    pending->receipt = base_receipt(txn->db, logs ? txn->writer.durability : KILN_LAZY);
    txn_drop(txn);
    return rc;
}

/* The commit record into the log; with an open window as durable as it is to be. */
static ftk_status
commit_log(kiln_txn *txn, uint64_t *lsn_end_out)
{
    ftk_status rc = txn_log_commit(txn, lsn_end_out);

    if (!txn_holds_window(txn))
        return rc;
    if (rc == FTK_OK) {
        rc = rfl_commit(txn->db->log, *lsn_end_out, rfl_durability_of(txn->writer.durability));
        return rc == FTK_OK ? FTK_OK : promise_failed(txn->db, rc);
    }
    if (rc != FTK_NOSPACE)
        return rc;
    window_commit_cancel(txn); /* a checkpoint may give log space back: without a window */
    FTK_TRY(in_place_end(txn));
    FTK_TRY(commit_prepare(txn));
    rc = txn_log_commit(txn, lsn_end_out);
out:
    return rc;
}

static ftk_status
commit_log_shared(kiln_txn *txn, uint64_t *lsn_end_out)
{
    ftk_status rc = db_host.announce(txn);

    if (rc != FTK_OK)
        return rc;
    rc = commit_log(txn, lsn_end_out);
    db_host.logged(txn, rc, *lsn_end_out);
    return rc;
}

static bool
changes_snapshot(const kiln_txn *txn)
{
    const struct db_snapshot *newest = &txn->db->newest;

    return txn->catalog.dirty || txn->snapshot.applied != newest->applied ||
           txn->snapshot.sequence != newest->sequence;
}

/* Another process or replica may commit a different dictionary under the version that this
 * transaction has cached. */
static ftk_status
commit_failed(kiln_txn *txn, ftk_status rc)
{
    if (txn->extension != NULL)
        db_extension_records.db_forget(__atomic_load_n(&txn->db->extension, __ATOMIC_ACQUIRE));
    if (rc == FTK_EXISTS) { /* buffered index changes have a duplicate */
        const ftk_status confirmed = txn_base_confirm(txn, true);

        return confirmed != FTK_OK ? confirmed : rc;
    }
    txn_drop(txn);
    return rc;
}

/*
 * What was changed in place is what the snapshot before had: nobody may begin with that one now.
 * No promise is waited for here: a window opens only when the newest snapshot is published, so all
 * promises before hold, and the writer's turn has let nobody make another since.
 */
static void
commit_window(kiln_txn *txn)
{
    if (!txn_holds_window(txn))
        return;
    db_publish(txn->db, &txn->snapshot);
    window_commit_end(txn);
}

/*
 * Commit through the sink.  A transaction without changes has a commit record too, which proves
 * that it has read the latest state.  A lazy one, such as an idle step of a task, has none: it only
 * waits until the state that it has read is published.
 */
static ftk_status
commit_replicated(kiln_txn *txn, struct pending_commit *pending)
{
    kiln_db *db = txn->db;
    const struct db_sink_ops *sink = db->sink->ops;
    struct txn_writer *writer = &txn->writer;
    bool logged = writer->logs && (writer->ops_size > 0 || writer->fragments > 0 ||
                                   writer->durability != KILN_LAZY);
    struct db_commit *commit;
    ftk_status rc = sink->prepare(txn, logged, &commit);

    if (rc != FTK_OK)
        return commit_failed(txn, rc);
    if (changes_snapshot(txn) && !db->sink->forwards) {
        commit_pages(txn, writer->birth);
        sink->submit(db, commit, &writer->born.list);
        commit_window(txn);
        txn_end_common(txn);
        db_writer_unlock(db);
        txn_idle(txn);
    } else {
        sink->submit(db, commit, NULL);
        txn_drop(txn);
    }
    pending->awaits = AWAITS_SINK;
    pending->commit = commit;
    return FTK_OK;
}

/* Log a prepared transaction, make its snapshot the newest, and release the writer lock.
 * With an open window this also publishes it. */
static inline ftk_status
commit_submit(kiln_txn *txn, struct txn_receipt *receipt, bool *published_out)
{
    kiln_db *db = txn->db;
    uint64_t lsn_end = txn->snapshot.lsn;
    ftk_status rc = FTK_OK;

    if (txn->writer.logs)
        rc = db_has_host(db) ? commit_log_shared(txn, &lsn_end) : commit_log(txn, &lsn_end);
    if (rc != FTK_OK)
        return commit_failed(txn, rc);
    snapshot_lsn_set(&txn->snapshot, lsn_end);
    commit_pages(txn, txn->writer.birth);
    receipt->snapshot = txn->snapshot;
    receipt->durability = txn->writer.durability;
    receipt->promise = promise_add(db, lsn_end, receipt->durability);
    receipt->lsn_end = txn->writer.logs || receipt->durability != KILN_LAZY ? lsn_end : 0;
    *published_out = txn_holds_window(txn);
    commit_window(txn);
    txn_end_common(txn);
    receipt->indebted = db->merger.indebted;
    db_writer_unlock(db);
    txn_idle(txn);
    return FTK_OK;
}

ftk_status
txn_receipt_wait(kiln_db *db, const struct txn_receipt *receipt)
{
    return commit_wait(db, receipt, false);
}

/* Do all that needs the writer lock, and release it.  The transaction still counts as open. */
static ftk_status
commit(kiln_txn *txn, struct pending_commit *pending)
{
    kiln_db *db = txn->db;
    ftk_status rc;

    if (txn_is_deferred(txn)) {
        pending->awaits = AWAITS_OWNER;
        return db_guest.commit(txn, &pending->commit);
    }
    if (txn_is_early(txn)) { /* what an early one has read is durable */
        pending->awaits = AWAITS_NOTHING;
        txn_drop(txn);
        return FTK_OK;
    }
    rc = txn_check_ended(txn);
    if (rc == FTK_OK && txn->writer.bulks != NULL)
        rc = FTK_FAIL(FTK_STATE, "a bulk builder is still active: the transaction was aborted");
    if (rc == FTK_OK)
        rc = commit_prepare(txn);
    if (rc != FTK_OK)
        return commit_failed(txn, rc);
    if (FTK_UNLIKELY(db->sink != NULL))
        return commit_replicated(txn, pending);
    if (!changes_snapshot(txn) && txn->writer.ops_size == 0 && txn->writer.fragments == 0)
        return commit_unchanged(txn, pending);
    pending->awaits = AWAITS_LOG;
    pending->lsn_before = db->newest.lsn;
    pending->has_guests = db_has_host(db) && !db->upkeep;
    return commit_submit(txn, &pending->receipt, &pending->published);
}

static ftk_status
pending_await(const struct pending_commit *pending)
{
    kiln_db *db = pending->db;
    ftk_status rc = FTK_OK;

    switch (pending->awaits) {
    case AWAITS_NOTHING: break;
    case AWAITS_BASE: rc = txn_receipt_publish(db, &pending->receipt); break;
    case AWAITS_OWNER: rc = db->sink->ops->wait(db, pending->commit); break;
    case AWAITS_SINK:
        FTK_TRY(db->sink->ops->wait(db, pending->commit));
        (void)checkpointer_throttle(db->checkpointer);
        break;
    case AWAITS_LOG:
        FTK_TRY(commit_wait(db, &pending->receipt, pending->published));
        if (pending->has_guests)
            db_host.committed(db, pending->receipt.snapshot.lsn - pending->lsn_before);
        break;
    }
out:
    return rc;
}

static ftk_status
pending_end(struct pending_commit *pending, ftk_status rc)
{
    kiln_db *db = pending->db;

    rc = db_answer(db, rc); /* before the database may be closed */
    if (FTK_UNLIKELY(pending->timed))
        txn_timing_end(db, &pending->timing, rc);
    if (pending->ends != NULL)
        atomic_fetch_add(pending->ends, 1);
    txn_gone(db);
    return rc;
}

ftk_status
txn_commit_start(kiln_txn *txn, struct pending_commit *pending_out)
{
    FTK_ASSERT(txn->write);
    pending_out->db = txn->db;
    pending_out->timed = timing_take(txn, &pending_out->timing);
    pending_out->ends = txn->ends;
    const ftk_status rc = commit(txn, pending_out);

    return rc == FTK_OK ? FTK_OK : pending_end(pending_out, rc);
}

ftk_status
txn_commit_finish(struct pending_commit *pending)
{
    return pending_end(pending, pending_await(pending));
}

ftk_status
txn_commit_submit(kiln_txn *txn, struct txn_receipt *receipt_out)
{
    kiln_db *db = txn->db;
    bool published;
    ftk_status rc;

    FTK_ASSERT(txn->writer.logs && db->sink == NULL);
    rc = commit_prepare(txn);
    rc = rc == FTK_OK ? commit_submit(txn, receipt_out, &published) : commit_failed(txn, rc);
    txn_gone(db);
    return rc;
}

FTK_NOINLINE ftk_status
writer_commit(kiln_txn *txn)
{
    struct pending_commit pending;
    const ftk_status rc = txn_commit_start(txn, &pending);

    return rc == FTK_OK ? txn_commit_finish(&pending) : rc;
}

ftk_status
txn_commit(kiln_txn *txn)
{
    ftk_status rc = db_check_process(txn->db);

    if (rc != FTK_OK)
        return rc; /* nothing of the parent's, or of its memory, is touched */
    rc = txn_check_idle(txn);
    if (rc != FTK_OK)
        return txn_answer(txn, rc); /* it is still there */
    if (txn->write)
        return writer_commit(txn);
    txn_reader_end(txn);
    return FTK_OK;
}

ftk_status
txn_commit_unsynced(kiln_txn *txn, struct txn_receipt *receipt_out)
{
    kiln_db *db = txn->db;
    struct pending_commit pending;
    ftk_status rc;

    FTK_ASSERT(txn_check_idle(txn) == FTK_OK);
    receipt_out->lsn_end = 0;
    FTK_TRY(txn_commit_start(txn, &pending));
    const bool syncs =
        pending.awaits == AWAITS_LOG && db->log != NULL && pending.receipt.durability == KILN_FULL;

    /* An owner among several processes may close as soon as it has no transaction. */
    if (syncs && !pending.has_guests && db->handle == db) {
        *receipt_out = pending.receipt;
        pending.published = true;
    }
    rc = txn_commit_finish(&pending);
out:
    return rc;
}

ftk_status
txn_commit_replay(kiln_txn *txn, uint64_t id, uint64_t lsn)
{
    kiln_db *db = txn->db;
    struct db_snapshot snapshot;
    ftk_status rc = commit_prepare(txn);

    if (rc != FTK_OK) {
        txn_abort(txn);
        return rc;
    }
    snapshot_lsn_set(&txn->snapshot, lsn);
    commit_pages(txn, id > txn->writer.birth ? id : txn->writer.birth);
    snapshot = txn->snapshot;
    commit_window(txn);
    txn_end_common(txn);
    txn_idle(txn);
    db_publish(db, &snapshot);
    rc = db_writes_pages(db) ? checkpointer_throttle(db->checkpointer) : FTK_OK;
    txn_gone(db);
    return rc;
}
