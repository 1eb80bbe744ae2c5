/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/host_apply.c -- the owner applies guests' commits, and adds its own to the ring.
 *
 * A guest's operations reach the log only after they have been applied without an error.  So a
 * malformed commit cannot break a later recovery.
 */
#include "engine/maintain/worker.h"
#include "engine/recovery/recovery.h"
#include "engine/share/hosting.h"
#include "engine/share/spool.h"
#include "ftk/clock.h"

static ftk_status
writer_lock(kiln_db *db, const _Atomic bool *ending)
{
    return ending != NULL ? db_writer_lock_background(db, ending) : db_writer_lock_inside(db);
}

static void
sequence_raise(struct host *host, _Atomic uint64_t *word, uint64_t sequence)
{
    uint64_t before = atomic_load(word);

    while ((before < sequence || before > atomic_load(&host->applied)) && /* the latter is damage */
           !atomic_compare_exchange_weak(word, &before, sequence))
        continue;
}

void
host_levels_raise(struct host *host, const struct db_snapshot *published)
{
    struct ring_shared *shared = host->ring.shared;

    if (rfl_lsn_written(host->db->log) >= published->lsn)
        sequence_raise(host, &shared->written, published->sequence);
    if (rfl_lsn_durable(host->db->log) >= published->lsn)
        sequence_raise(host, &shared->durable, published->sequence);
}

/* The writer lock is held.  Afterwards the whole ring is free, up to the newest commit. */
static ftk_status
newest_publish(struct host *host)
{
    ftk_status rc = txn_newest_publish(host->db);

    if (rc == FTK_OK)
        atomic_store(&host->ring.shared->written, host->db->newest.sequence);
    return rc;
}

/* ---- guests' commits ---- */

static ftk_status
spool_apply(struct host *host, kiln_txn *txn, const struct ring_commit *commit)
{
    struct spool spool;
    ftk_status rc;

    FTK_TRY(spool_open(&spool, host->db, commit->ops, &host->relayed));
    while (spool.offset < spool.label.bytes) {
        FTK_TRY(spool_next(&spool, &host->ops));
        FTK_TRY(recovery_stream_apply(host->replay, txn, ftk_buffer_span(&host->ops),
                                      commit->sequence, spool.offset >= spool.label.bytes));
    }
    FTK_TRY(recovery_stream_flush(host->replay));
    txn->writer.grows = (commit->flags & RING_GROWS) != 0;
    for (spool.offset = 0; spool.offset < spool.label.bytes;) {
        FTK_TRY(spool_next(&spool, &host->ops));
        FTK_TRY(txn_log_adopt(txn, host->ops.bytes, host->ops.size));
    }
out:
    spool_remove(&spool, host->db);
    return rc;
}

static ftk_status
ops_apply(struct host *host, kiln_txn *txn, const struct ring_commit *commit)
{
    const bool grows = (commit->flags & RING_GROWS) != 0;
    ftk_status rc;

    txn->writer.logs = false;
    txn->writer.removes = !grows;
    if (commit->flags & RING_LARGE) {
        rc = spool_apply(host, txn, commit);
    } else {
        FTK_TRY(recovery_stream_apply(host->replay, txn, commit->ops, commit->sequence, true));
        FTK_TRY(recovery_stream_flush(host->replay));
        txn->writer.grows = grows;
        rc = txn_log_adopt(txn, commit->ops.bytes, commit->ops.size);
    }
out:
    if (rc != FTK_OK)
        recovery_stream_forget(host->replay);
    txn->writer.removes = false;
    return rc;
}

/* The writer lock is held, and this releases it. */
static ftk_status
commit_apply(struct host *host, const struct ring_commit *commit)
{
    const bool indebted = atomic_load(&host->unsettled) > 0 && host->receipt.indebted;
    kiln_durability durability = (kiln_durability)(commit->flags & RING_DURABILITY);
    kiln_db *db = host->db;
    kiln_txn *txn;
    ftk_status rc;

    if (durability == KILN_LAZY && (commit->flags & RING_LARGE)) /* others read it from the log */
        durability = KILN_OS;
    FTK_TRY(txn_begin_locked(db, durability, &txn));
    rc = ops_apply(host, txn, commit);
    if (rc != FTK_OK) {
        txn_abort(txn);
        goto out;
    }
    db->upkeep = (commit->flags & RING_UPKEEP) != 0;
    db->worker.job_stale = true; /* the job has not seen these changes */
    txn->snapshot.sequence = commit->sequence;
    FTK_TRY(txn_commit_submit(txn, &host->receipt));
    host->receipt.indebted |= indebted;
    host->syncs |= host->receipt.durability == KILN_FULL;
    atomic_fetch_add(&host->unsettled, 1);
    if (commit->flags & RING_TASKS)
        worker_wake(db);
out:
    return rc;
}

/* The writer lock is held.  A rejected commit keeps its sequence, and changes nothing. */
static ftk_status
commit_skip(struct host *host, uint64_t sequence)
{
    kiln_db *db = host->db;

    atomic_store(&host->ring.shared->generation, host->generation);
    ring_lsn_set(&host->ring, sequence, db->newest.lsn);
    (void)db_birth_take(db); /* sequences stay below births, so ids grow across a close */
    txn_sequence_pass(db, sequence);
    atomic_store(&host->applied, sequence);
    return newest_publish(host);
}

/* End the generation: every commit after the newest one was built on the one that has failed. */
static ftk_status
generation_end(struct host *host, ftk_status status)
{
    const struct ftk_error cause = *ftk_error_last();
    const uint64_t first = host->db->newest.sequence + 1;
    ftk_status rc;

    if (first <= host->inherited) /* it has been acknowledged, so the open fails instead */
        return status;
    FTK_TRY(db_check_failed(host->db));
    FTK_TRY(newest_publish(host));
    ftk_log(&host->db->log_to, FTK_LOG_WARNING, "%s: a commit of another process has failed: %s",
            host->db->path, cause.text);
    ftk_error_set(&cause);
    ring_reject(&host->ring, host->generation++, first, status);
out:
    return rc;
}

/* The writer lock is held, and the next commit has failed. */
static ftk_status
commit_reject(struct host *host, ftk_status status)
{
    const uint64_t sequence = host->db->newest.sequence + 1;
    ftk_status rc = generation_end(host, status);

    return rc != FTK_OK ? rc : commit_skip(host, sequence);
}

/* The writer lock is held.  *applies_out: the commit is still to be applied. */
static ftk_status
commit_examine(struct host *host, struct ring_commit *commit_out, bool *applies_out)
{
    struct ring_shared *shared = host->ring.shared;
    const uint64_t applied = host->db->newest.sequence, head = atomic_load(&shared->head);
    ftk_status rc;

    *applies_out = false;
    if (head == applied)
        return FTK_OK;
    if (head - applied >= RING_ENTRIES) {
        atomic_store(&shared->head, applied);
        return generation_end(host, FTK_ANSWER(FTK_CORRUPT, RING_FILE " is damaged"));
    }
    rc = ring_read(&host->ring, applied + 1, &host->ops, commit_out);
    if (rc == FTK_NOTFOUND)
        rc = FTK_ANSWER(FTK_CORRUPT, "a commit in " RING_FILE " fails its checksum");
    if (rc == FTK_OK && commit_out->generation < host->generation)
        return commit_skip(host, applied + 1);
    if (rc == FTK_OK && commit_out->generation > host->generation)
        rc = FTK_ANSWER(FTK_CORRUPT, RING_FILE " is damaged");
    if (rc == FTK_OK && !ring_take(&host->ring, applied + 1))
        rc = FTK_ANSWER(FTK_CONFLICT, "its process has withdrawn it");
    if (rc == FTK_OK && host->replay == NULL)
        rc = recovery_stream_open(host->db, &host->replay);
    *applies_out = rc == FTK_OK;
    return rc == FTK_OK ? rc : commit_reject(host, rc);
}

static ftk_status
commit_take(struct host *host, const _Atomic bool *ending)
{
    static const _Atomic bool never;
    kiln_db *db = host->db;
    struct ring_commit commit;
    struct ftk_error cause;
    bool applies;
    ftk_status rc;

    FTK_TRY(db_check_failed(db));
    FTK_TRY(writer_lock(db, ending));
    rc = commit_examine(host, &commit, &applies);
    if (applies) {
        rc = commit_apply(host, &commit);
        if (rc == FTK_OK)
            goto out;
        ftk_error_copy(&cause, rc);
        (void)db_writer_lock_background(db, &never); /* only a merge can be in the way */
        ftk_error_set(&cause);
        rc = commit_reject(host, rc);
    }
    db_writer_unlock(db);
out:
    return rc;
}

ftk_status
host_drain(struct host *host, const _Atomic bool *ending)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && atomic_load(&host->ring.shared->head) != atomic_load(&host->applied))
        rc = commit_take(host, ending);
    return rc;
}

ftk_status
host_settle(struct host *host)
{
    struct txn_receipt receipt;
    bool due;

    ftk_mutex_lock(&host->mutex);
    due = atomic_exchange(&host->unsettled, 0) > 0;
    receipt = host->receipt;
    host->syncs = false;
    ftk_mutex_unlock(&host->mutex);
    return due ? txn_receipt_wait(host->db, &receipt) : FTK_OK;
}

ftk_status
host_flush(struct host *host, enum rfl_durability durability)
{
    struct db_snapshot published;
    ftk_status rc;

    db_published_get(host->db, &published);
    rc = rfl_commit(host->db->log, published.lsn, durability);
    if (rc != FTK_OK)
        return db_fail(host->db, rc);
    host_levels_raise(host, &published);
    if (durability == RFL_FULL)
        ring_wake_all(&host->ring);
    return FTK_OK;
}

/* ---- the owner's commits ---- */

static void
ring_release(kiln_db *db)
{
    ring_unlock(&db->host->ring);
}

/* A large commit takes long, so kiln-host applies it while this thread can still give up. */
static ftk_status
large_commit_await(struct host *host, uint64_t since_ns, uint32_t timeout_ms)
{
    const uint64_t head = atomic_load(&host->ring.shared->head);
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && atomic_load(&host->applied) < head &&
           atomic_load(&host->ring.shared->head) == head && ring_is_large(&host->ring, head) &&
           !atomic_load(&host->ending)) {
        if (timeout_ms != UINT32_MAX && ftk_clock_ns() - since_ns >= timeout_ms * RING_MS)
            return FTK_FAIL(FTK_TIMEOUT, "timed out waiting for another process's commit");
        ring_call_owner(&host->ring);
        ring_await(&host->ring, head, RING_POLL_NS);
        rc = db_check_failed(host->db);
        if (rc == FTK_OK)
            rc = db_check_canceled(host->db);
    }
    return rc;
}

ftk_status
host_begin_write(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                 const _Atomic bool *ending, kiln_txn **txn_out)
{
    const uint64_t since_ns = timeout_ms != UINT32_MAX ? ftk_clock_ns() : 0;
    struct host *host = db->host;
    ftk_status rc = ring_lock(&host->ring, db, timeout_ms, ending, NULL);

    if (rc != FTK_OK)
        return rc;
    if (ending == NULL && (rc = large_commit_await(host, since_ns, timeout_ms)) != FTK_OK) {
        ring_unlock(&host->ring);
        return rc;
    }
    ftk_mutex_lock(&host->mutex);
    rc = host_drain(host, ending);
    if (rc == FTK_OK)
        rc = writer_lock(db, ending);
    ftk_mutex_unlock(&host->mutex);
    if (atomic_load(&host->unsettled) > 0) /* this transaction may stay open for long */
        ring_call_owner(&host->ring);
    if (rc != FTK_OK) {
        ring_unlock(&host->ring);
        return rc;
    }
    db->unlocked = ring_release;
    return txn_begin_locked(db, durability, txn_out);
}

/* A guest that lacks these commits finds that they fail their checksums, as if the ring had
 * overtaken it.  A new owner needs only those after `written`. */
ftk_status
host_erase(kiln_db *db)
{
    struct host *host = db->host;
    const ftk_status rc = newest_publish(host);

    FTK_ASSERT(db->unlocked == ring_release); /* no process can append */
    if (rc != FTK_OK)
        return rc;
    return ring_erase(&host->ring);
}

/* The commit enters the ring before the log, so the log has none that the guests lack. */
ftk_status
host_announce(kiln_txn *txn)
{
    struct txn_writer *writer = &txn->writer;
    kiln_db *db = txn->db;
    struct host *host = db->host;
    struct ring_commit commit = {.sequence = db->newest.sequence + 1,
                                 .generation = host->generation,
                                 .ops = {writer->ops, writer->ops_size}};
    ftk_status rc = FTK_OK;

    if (db->unlocked == NULL) { /* a guest's commit */
        FTK_ASSERT(txn->snapshot.sequence == commit.sequence);
        return FTK_OK;
    }
    if (writer->fragments > 0 || !ring_can_hold(&host->ring, commit.sequence, commit.ops.size)) {
        commit.ops.size = 0;
        commit.other_bytes = rfl_lsn_end(db->log) - db->newest.lsn + writer->ops_size;
        commit.flags = RING_LARGE;
        if (writer->durability == KILN_LAZY) /* others read it from the log */
            writer->durability = KILN_OS;
    }
    commit.flags |= (uint32_t)writer->durability | (writer->grows ? RING_GROWS : 0u) |
                    (db->upkeep ? RING_UPKEEP : 0u) | (writer->alters ? RING_ALTERS : 0u) |
                    (db->expires ? RING_EXPIRES : 0u);
    FTK_TRY(db_check_failed(db)); /* the next owner would commit it */
    FTK_TRY(ring_space_ensure(&host->ring, commit.sequence, commit.ops.size));
    if (!ring_has_room(&host->ring, commit.sequence, commit.ops.size))
        FTK_TRY(newest_publish(host));
    ring_append(&host->ring, &commit);
    txn->snapshot.sequence = commit.sequence;
out:
    return rc;
}

/* The owner takes back its own commit if the log has refused it, which leaves `lsn_end` 0.  Nobody
 * has read it, because the owner holds the lock. */
void
host_logged(kiln_txn *txn, ftk_status status, uint64_t lsn_end)
{
    struct host *host = txn->db->host;
    const uint64_t sequence = txn->snapshot.sequence;

    if (status == FTK_OK) {
        ring_lsn_set(&host->ring, sequence, lsn_end);
        /* A thread that reads an older value only looks for work, under the writer lock. */
        atomic_store_explicit(&host->applied, sequence, memory_order_release);
    } else if ((status != FTK_FAILED || lsn_end == 0) && txn->db->unlocked != NULL) {
        atomic_store(&host->ring.shared->head, sequence - 1);
    }
}
