/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/hosting.c -- an owner starts to share, takes over a ring, and leaves. */
#include "engine/share/hosting.h"

#include "engine/db/extension.h"
#include "engine/maintain/timed.h"
#include "engine/maintain/worker.h"
#include "engine/open/log_place.h"
#include "engine/recovery/early.h"
#include "engine/recovery/recovery.h"
#include "engine/share/guest.h"
#include "engine/share/ownership.h"
#include "engine/share/ring_checkpoint.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/shared_map.h"

enum {
    INVITE_WAIT_MS = 200, /* the thread that closes the database may hold the writer lock */
    LOG_HOLDS_MAX = 4,    /* so that a stopped guest cannot fill the disk */
};

static ftk_status
host_new(kiln_db *db, struct host **host_out)
{
    ftk_status rc = FTK_NEW(host_out);

    if (rc == FTK_OK) {
        (*host_out)->db = db;
        ftk_mutex_init(&(*host_out)->mutex);
        rc = host_jobs_open(*host_out);
    }
    return rc;
}

static void
host_free(struct host *host)
{
    if (host == NULL)
        return;
    if (host->ring.shared != NULL) {
        uint64_t token = host->ring.token;

        host_jobs_stop(host);
        if (host->retires)
            ring_retire(&host->ring, host->db);
        (void)atomic_compare_exchange_strong(&host->ring.shared->owner, &token, 0);
        ring_wake_all(&host->ring);
    }
    host_jobs_close(host);
    ring_detach(&host->ring);
    recovery_stream_close(host->replay);
    ftk_buffer_release(&host->ops);
    spool_close(&host->relayed);
    ftk_mutex_release(&host->mutex);
    ftk_free(host);
}

static void
checkpoint_announce(struct host *host)
{
    kiln_db *db = host->db;
    const uint64_t id = atomic_load(&db->events.checkpoint_id);

    ring_checkpoint_announce(&host->ring, id, atomic_load(&db->durable_lsn),
                             id == db->newest.id ? atomic_load(&host->applied) : 0);
}

static void
owner_announce(struct host *host)
{
    struct ring_shared *shared = host->ring.shared;

    atomic_store(&shared->heir, 0);
    atomic_store(&shared->yields, host->db->tenure != NULL);
    atomic_store(&shared->archives, host->db->options.archive != NULL);
    atomic_store(&shared->owner_process, host->ring.process);
    atomic_store(&shared->owner, host->ring.token);
}

/* ---- a new ring ---- */

/* If the checkpoint has the newest commit, the log after it has nothing for a view to replay. */
static uint64_t
newest_lsn(kiln_db *db)
{
    const bool covered = atomic_load(&db->events.checkpoint_id) == db->newest.id;

    return covered ? atomic_load(&db->durable_lsn) : db->newest.lsn;
}

/* The writer lock is held, because a guest may commit as soon as the ring admits it. */
static ftk_status
host_create(kiln_db *db)
{
    const uint64_t sequence = db->newest.id > 0 ? db->newest.id : 1;
    struct host *host = NULL;
    ftk_status rc;

    FTK_TRY(db_check_failed(db));
    FTK_TRY(txn_newest_publish(db));
    FTK_TRY(host_new(db, &host));
    FTK_TRY(ring_create(&host->ring, db, sequence, newest_lsn(db)));
    host->retires = true;
    host->inherited = host->woken = sequence;
    atomic_store(&host->applied, sequence);
    checkpoint_announce(host);
    owner_announce(host);
    FTK_TRY(ring_admit(&host->ring));
    host->retires = false;
    txn_sequence_pass(db, sequence);
    db->host = host;
    db_publish(db, &db->newest);
    host_jobs_start(host);
    host = NULL;
out:
    host_free(host);
    return rc;
}

static ftk_status
host_invite(kiln_db *db)
{
    ftk_status rc = early_wait(db);

    if (rc != FTK_OK)
        return rc;
    if (db_has_host(db))
        return ring_is_named(&db->host->ring, db) ? host_wake(db->host)
                                                  : ring_broken(&db->host->ring);
    if (!db->may_share)
        return FTK_FAIL(FTK_INUSE, "%s has no log of its own, so processes cannot share it",
                        db->path);
    rc = db_writer_lock(db, INVITE_WAIT_MS);
    if (rc == FTK_TIMEOUT || rc == FTK_CANCELED)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the owner has a write transaction open");
    if (rc != FTK_OK)
        return rc;
    rc = db_has_host(db) ? FTK_OK : host_create(db);
    db_writer_unlock(db);
    return rc;
}

/* ---- the ring of an earlier owner ---- */

static bool
wants_ring(const kiln_db *db)
{
    return (db->options.flags & KILN_SHARED) ||
           ftk_file_is_marked(db->data, SHARE_MARK, SHARE_MARK);
}

static ftk_status
host_find(kiln_db *db)
{
    struct host *host = NULL;
    ftk_status rc;

    if (wants_ring(db))
        db->options.flags |= KILN_SHARED | KILN_REPLAY_FIRST;
    FTK_TRY(host_new(db, &host));
    FTK_TRY(ring_inherit(&host->ring, db));
    if (db->options.flags & (KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS | KILN_LOG_MOVED))
        FTK_TRY(
            FTK_FAIL(FTK_INUSE, "%s is open in other processes: close it there first", db->path));
    db->options.flags |= KILN_REPLAY_FIRST;
    atomic_store(&host->ring.shared->owner, 0); /* the positions that guests have noted expire */
    host->opens = atomic_fetch_add(&host->ring.shared->opens, 1) + 1;
    host->inherited = host->woken = atomic_load(&host->ring.shared->published);
    db->presence.waived = host->inherited;
    host->generation = atomic_load(&host->ring.shared->generation);
    host_pulse_start(host);
    db->host = host;
    host = NULL;
out:
    host_free(host);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The log has one more commit: it is the next in the ring that was not rejected. */
static ftk_status
commit_match(struct host *host, uint64_t lsn_before, uint64_t lsn_end)
{
    struct ring_commit commit;
    ftk_status rc;

    do {
        if (host->resume >= atomic_load(&host->ring.shared->head))
            return FTK_ANSWER(FTK_NOTFOUND, "the log has more commits than " RING_FILE);
        rc = ring_read(&host->ring, ++host->resume, &host->ops, &commit);
        if (rc != FTK_OK)
            return rc;
        ring_lsn_set(&host->ring, host->resume,
                     commit.generation == host->generation ? lsn_end : lsn_before);
    } while (commit.generation != host->generation);
    return FTK_OK;
}

/*
 * Find the last commit of the ring that the log has.  Those up to the checkpoint have their LSN in
 * the ring.  Later ones may lack it, or have one that the log has lost, so they are counted.
 */
static ftk_status
host_match(kiln_db *db)
{
    struct host *host = db->host;
    struct ring *ring = &host->ring;
    struct rfl_reader *reader = NULL;
    struct rfl_record record;
    uint64_t lsn = 0, head;
    ftk_status rc;

    host->resume = atomic_load(&ring->shared->written);
    head = atomic_load(&ring->shared->head);
    if (!ring_lsn(ring, host->resume, &lsn) || lsn > rfl_lsn_end(db->log) ||
        head - host->resume >= RING_ENTRIES || host->inherited - host->resume > head - host->resume)
        return ring_broken(ring);
    for (uint64_t next;
         host->resume < head && ring_lsn(ring, host->resume + 1, &next) && next <= db->newest.lsn;)
        host->resume++;
    lsn = lsn > db->newest.lsn ? lsn : db->newest.lsn;
    FTK_TRY(rfl_reader_open(db->log, lsn, &reader));
    while ((rc = rfl_reader_next(reader, &record)) == FTK_OK) {
        if (record.stream != 0 || record.kind != LOG_COMMIT)
            continue;
        rc = commit_match(host, lsn, record.lsn_end);
        FTK_TRY(rc == FTK_NOTFOUND ? ring_broken(ring) : rc);
        lsn = record.lsn_end;
    }
    if (rc != FTK_NOTFOUND)
        goto out;
    for (uint64_t sequence = host->resume + 1; sequence <= head; sequence++)
        ring_lsn_clear(ring, sequence);
    rc = FTK_OK;
out:
    rfl_reader_close(reader);
    return rc;
}

/* Commit what the earlier owner has left in the ring. */
static ftk_status
host_take_over(struct host *host)
{
    kiln_db *db = host->db;
    ftk_status rc;

    FTK_TRY(ring_admit(&host->ring));
    atomic_store(&host->ring.shared->failed, 0);
    txn_sequence_pass(db, host->resume);
    db->changed_id = db->expired_id = host->resume;
    db->before_expired_id = ring_last_foreground(&host->ring, host->resume);
    atomic_store(&host->applied, host->resume);
    db_publish(db, &db->newest);
    checkpoint_announce(host);
    ftk_mutex_lock(&host->mutex);
    rc = host_drain(host, NULL);
    ftk_mutex_unlock(&host->mutex);
    FTK_TRY(rc);
    FTK_TRY(host_settle(host));
    atomic_store(&host->ring.shared->doubted, 0);
    owner_announce(host);
    host_jobs_start(host);
out:
    return rc;
}

/* Without a ring the database still works, for example to delete from a full disk. */
static ftk_status
host_begin(kiln_db *db)
{
    ftk_status rc;

    if (db_has_host(db))
        return host_take_over(db->host);
    if (!(db->options.flags & KILN_SHARED))
        return FTK_OK;
    rc = db_writer_lock_inside(db);
    if (rc == FTK_OK) {
        rc = host_create(db);
        db_writer_unlock(db);
    }
    if (rc != FTK_OK)
        ftk_log(&db->log_to, FTK_LOG_INFO, "%s is not shared yet: %s", db->path,
                ftk_error_last()->text);
    return FTK_OK;
}

/* ---- events ---- */

/* Local readers wait meanwhile, so all processes see the commit from the same instant on. */
static void
host_publishing(kiln_db *db, const struct db_snapshot *snapshot)
{
    struct host *host = db->host;

    if (snapshot->sequence > host->inherited)
        atomic_store(&host->ring.shared->published, snapshot->sequence);
}

static void
host_published(kiln_db *db, const struct db_snapshot *snapshot)
{
    struct host *host = db->host;

    if (snapshot->sequence != 0)
        host_levels_raise(host, snapshot);
    if (snapshot->sequence > host->woken) {
        ring_wake(&host->ring, host->woken, snapshot->sequence);
        host->woken = snapshot->sequence;
    }
}

static void
host_failed(kiln_db *db)
{
    struct ring *ring = &db->host->ring;

    if (atomic_load(&ring->shared->opens) == db->host->opens) {
        ring_doubt(ring, atomic_load(&ring->shared->head));
        ring_fail(ring, &db->error);
    }
    ownership_review_soon(db);
}

static bool
log_has_room(kiln_db *db)
{
    const uint32_t asked = db->options.rfl_segment_bytes;
    uint64_t free_bytes = 0, total_bytes;
    struct ftk_dir *dir = NULL;

    if (log_place_open(db, &dir) == FTK_OK)
        (void)ftk_dir_space(dir, &free_bytes, &total_bytes);
    ftk_dir_close(dir);
    return free_bytes / LOG_HOLDS_MAX > (asked != 0 ? asked : RFL_SEGMENT_BYTES_DEFAULT);
}

static bool
host_checkpointed(kiln_db *db)
{
    struct host *host = db->host;

    host_checkpoint_announce(host);
    if (db->checkpoint_of.id >= db_published_id(db))
        atomic_fetch_and(&host->ring.shared->has_tasks, ~(uint32_t)RING_LEFT_LOG);
    if (!ftk_file_is_marked(host->ring.file, RING_MARK_READS_LOG, RING_MARK_READS_LOG) ||
        !log_has_room(db) || host->log_holds++ == LOG_HOLDS_MAX)
        host->log_holds = 0;
    return host->log_holds == 0;
}

/* ---- a dormant owner ---- */

static void
tasks_bequeath(struct host *host)
{
    kiln_db *db = host->db;
    bool some = worker_has_thread(db) && db->worker.wanted;
    const bool logged = atomic_load(&db->events.checkpoint_id) < db_published_id(db);
    bool timed = true;
    kiln_txn *txn;

    if (txn_begin_published(db, &txn) == FTK_OK) {
        some = some || db_extension_records.may_have_tasks(txn);
        timed = timed_may_exist(txn);
        txn_abort(txn);
    }
    atomic_store(&host->ring.shared->has_tasks, (some ? RING_LEFT_TASKS : 0u) |
                                                    (timed ? RING_LEFT_TIMED : 0u) |
                                                    (logged ? RING_LEFT_LOG : 0u));
}

/* The jobs and the tasks are stopped.  Commits that remain in the ring wait for the next owner. */
static void
commits_secure(struct host *host)
{
    if (db_check_failed(host->db) == FTK_OK && host_settle(host) == FTK_OK)
        (void)host_flush(host, RFL_FULL);
    tasks_bequeath(host);
}

void
host_quiesce(struct host *host)
{
    host_jobs_stop(host);
    commits_secure(host);
}

bool
host_is_last(const struct host *host)
{
    const struct ring_shared *shared = host->ring.shared;

    return atomic_load(&shared->opens) == host->opens &&
           atomic_load(&shared->published) != RING_RETIRED;
}

/* Invariant 14.  A later open changes `opens` before it changes the header or the log. */
static uint64_t
vacancy(uint64_t opens, uint64_t checkpoint)
{
    return opens << 32 | (uint32_t)checkpoint;
}

static uint64_t
host_vacated(kiln_db *db)
{
    const struct guest *guest = db->tenure->guest;
    const struct ring_shared *shared = atomic_load(&guest->attached) ? guest->ring.shared : NULL;

    if (shared == NULL || atomic_load(&shared->published) == RING_RETIRED ||
        atomic_load(&shared->vacated) != vacancy(atomic_load(&shared->opens), db->checkpoint))
        return 0;
    return atomic_load(&shared->vacated_lsn);
}

void
host_vacate(struct host *host)
{
    kiln_db *db = host->db;
    uint64_t token = host->ring.token;

    if (atomic_load(&db->failed) == FTK_OK && !rfl_has_failed(db->log)) {
        atomic_store(&host->ring.shared->vacated_lsn, rfl_lsn_end(db->log));
        atomic_store(&host->ring.shared->vacated, vacancy(host->opens, db->checkpoint));
    }
    host_pulse_stop(host);
    atomic_store(&host->ring.shared->vacant_ns, ftk_clock_ns());
    atomic_store(&host->dormant, true);
    atomic_store(&host->ending, false);
    ftk_job_resume(&host->job);
    heir_offer(host->db->tenure);
    (void)atomic_compare_exchange_strong(&host->ring.shared->owner, &token, 0);
    ring_wake_all(&host->ring);
}

void
host_reoccupy(struct host *host)
{
    atomic_store(&host->dormant, false);
    owner_announce(host);
    ftk_shared_wake(&host->ring.shared->work_bell, UINT32_MAX);
    host_jobs_start(host);
}

/* ---- the close ---- */

static void
host_pause(kiln_db *db)
{
    if (db_has_host(db))
        host_jobs_stop(db->host);
}

static void
host_resume(kiln_db *db)
{
    if (db_has_host(db))
        host_jobs_start(db->host);
}

static bool
host_leave(kiln_db *db)
{
    struct host *host = db->host;

    if (db->handle->guest != NULL) /* it has taken over, and must not count itself as a guest */
        guest_detach(db->handle->guest);
    if (host == NULL)
        return false;
    host->retires = !ring_has_others(&host->ring);
    if (!host->retires)
        commits_secure(host);
    return !host->retires;
}

static void
host_admit(kiln_db *db)
{
    if (db_has_host(db))
        atomic_store(&db->host->ring.shared->admits, 1);
}

static bool
host_has_guests(kiln_db *db)
{
    return ring_is_attached_elsewhere(&db->host->ring);
}

static void
host_end(kiln_db *db)
{
    host_free(db->host);
    db->host = NULL;
}

const struct db_host_ops db_host = {.vacated = host_vacated,
                                    .find = host_find,
                                    .match = host_match,
                                    .begin = host_begin,
                                    .invite = host_invite,
                                    .begin_write = host_begin_write,
                                    .announce = host_announce,
                                    .logged = host_logged,
                                    .committed = host_committed,
                                    .publishing = host_publishing,
                                    .published = host_published,
                                    .failed = host_failed,
                                    .checkpointed = host_checkpointed,
                                    .erase = host_erase,
                                    .discard = ring_files_remove,
                                    .request_begin = ownership_request_begin,
                                    .request_end = ownership_request_end,
                                    .pause = host_pause,
                                    .resume = host_resume,
                                    .leave = host_leave,
                                    .admit = host_admit,
                                    .has_guests = host_has_guests,
                                    .end = host_end};
