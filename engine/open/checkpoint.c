/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/checkpoint.c -- what a checkpoint consists of; the checkpointer (cache/) decides
 * when.
 *
 * Invariants
 * 1. The header of checkpoint C is written only after every page C reaches and its map pages are
 *    durable, and the log is anchored at C's LSN (rfl/README.md, invariant 14).
 * 2. Log bytes are released, and pages of the last checkpoint become free, only when C's header is
 *    durable.
 * 3. No checkpoint is numbered above a commit that it lacks.  A replay numbers its pages above the
 *    log's transactions (engine/txn/README.md, rule 3), so a checkpoint in the middle of a replay
 *    only flushes: it writes dirty pages to free the cache, and neither a map nor a header.
 */
#include "engine/db/recovery_time.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/log_trim.h"
#include "engine/maintain/warm.h"
#include "engine/open/keys.h"
#include "engine/open/log_place.h"
#include "engine/open/open.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "engine/txn/db_state.h"
#include "engine/txn/events.h"
#include "ftk/clock.h"
#include "ftk/number.h"
#include "rfl/rfl_unpark.h"

/* The newest snapshot has some of the log that the open found, but not all. */
static bool
is_mid_replay(kiln_db *db)
{
    struct rfl_stats log;

    if (db->log == NULL || db->newest.id == db->durable_id)
        return false;
    rfl_stats(db->log, &log);
    return log.appends == 0 && db->newest.lsn < log.lsn_end;
}

/* Rule 3: the running checkpoint has not become the starting point of the next replay. */
static bool
only_flushes(const kiln_db *db)
{
    return db->overlay || db->replay.snapshot != db->checkpoint_of.id;
}

static uint64_t
pin_newest(void *context)
{
    kiln_db *db = context;

    FTK_ASSERT(db->newest.id >= db->durable_id && db->newest.coll_next >= db->durable_coll_next);
    db->checkpoint_of = db->newest;
    if (is_mid_replay(db))
        recovery_time_postpone(db);
    else
        recovery_time_restart(db);
    atomic_store(&db->checkpoint_pin, db->newest.id);
    return db->newest.id;
}

static void
begun(kiln_db *db)
{
    kiln_event event = {.kind = KILN_EVENT_CHECKPOINT_BEGIN,
                        .txn_id = db->checkpoint_of.id,
                        .bytes = cache_dirty_bytes(db->cache)};
    char bytes[FTK_NUMBER_TEXT_MAX];

    event_tell(db, &event, FTK_LOG_DEBUG, "%s: checkpoint of transaction %llu begins, %s dirty",
               db->path, (unsigned long long)event.txn_id, ftk_bytes_text(bytes, event.bytes));
}

static void
ended(void *context, ftk_status status, uint64_t written_bytes, uint64_t ns)
{
    kiln_db *db = context;
    kiln_event event = {.kind = KILN_EVENT_CHECKPOINT_END,
                        .status = (kiln_status)status,
                        .txn_id = db->checkpoint_of.id,
                        .bytes = written_bytes,
                        .ns = ns};
    char bytes[FTK_NUMBER_TEXT_MAX], time[FTK_NUMBER_TEXT_MAX];

    if (only_flushes(db))
        return;
    if (status == FTK_OK)
        atomic_store(&db->events.checkpoint_id, event.txn_id);
    event_tell(db, &event, FTK_LOG_INFO, "%s: checkpoint of transaction %llu: %s in %s, %s",
               db->path, (unsigned long long)event.txn_id, ftk_bytes_text(bytes, event.bytes),
               ftk_latency_text(time, ns), ftk_status_text(status));
}

/* No commit in the pinned snapshot is later than this, even if the clock was set back. */
static uint64_t
snapshot_wall_ns(kiln_db *db)
{
    uint64_t now_ns = ftk_clock_wall_ns(), commit_ns = atomic_load(&db->commit_wall_ns);

    return now_ns > commit_ns ? now_ns : commit_ns;
}

static ftk_status
begin(void *context, bool forced, uint64_t *limit_out, bool *due_out)
{
    kiln_db *db = context;
    uint64_t pin_before = atomic_load(&db->checkpoint_pin);
    ftk_status rc;

    *due_out = false;
    if (!forced && db_is_unwritten(db))
        return FTK_OK;
    rc = db_check_failed(db);
    if (rc == FTK_OK)
        rc = db_write_prepare(db);
    if (rc == FTK_OK && db->sink != NULL)
        rc = db->sink->ops->checkpoint(db, false);
    if (rc == FTK_OK && db->log != NULL) /* after an error here, the checkpoint is tried again */
        rc = rfl_unpark(db->log);
    if (rc == FTK_OK)
        rc = space_marks_review(db->space);
    if (rc != FTK_OK)
        return rc;
    db->checkpoint_births = db_births(db);
    if (atomic_load(&db->queue_busy) || db_births(db) != db->checkpoint_births)
        db->checkpoint_births = 0;
    rc = window_pin_all(db);
    if (rc == FTK_OK)
        rc = space_checkpoint_begin(db->space, db->checkpoint + 1, pin_newest, db);
    if (rc != FTK_OK) {
        atomic_store(&db->checkpoint_pin, pin_before);
        return rc;
    }
    FTK_ASSERT(atomic_load(&db->checkpoint_pin) == db->checkpoint_of.id);
    if (!forced && db->checkpoint_of.id == db->durable_id && db->checkpoint_of.id != 0 &&
        db->checkpoint_of.lsn == atomic_load(&db->durable_lsn) &&
        db->checkpoint_of.coll_next == db->durable_coll_next) {
        space_checkpoint_end(db->space, false);
        return FTK_OK;
    }
    if (db->log != NULL)
        rfl_defer_hold(db->log, true);
    db->checkpoint_of_wall_ns = snapshot_wall_ns(db);
    *limit_out = db->checkpoint_of.id;
    *due_out = true;
    if (!only_flushes(db))
        begun(db);
    return FTK_OK;
}

static ftk_status
write_more(void *context)
{
    kiln_db *db = context;

    if (only_flushes(db))
        return FTK_OK;
    return space_checkpoint_write(db->space, db->bufs, &db->checkpoint_pages_end,
                                  &db->checkpoint_map_hash);
}

static ftk_status
sync_all(void *context)
{
    kiln_db *db = context;
    ftk_status rc = FTK_OK;

    if (only_flushes(db))
        return FTK_OK;
    if (db->sink != NULL) /* the header names only a snapshot that is committed */
        rc = db->sink->ops->checkpoint(db, true);
    if (db->log != NULL && db->checkpoint_of.lsn > 0)
        rc = rfl_anchor(db->log, db->checkpoint_of.lsn);
    if (rc == FTK_OK)
        rc = ftk_file_sync(db->data);
    /* A guest's new view begins at the header, and must show no more than the older views. */
    if (rc == FTK_OK && db_published_sequence(db) < db->checkpoint_of.sequence) {
        rc = rfl_commit(db->log, db->checkpoint_of.lsn, RFL_FULL);
        if (rc == FTK_OK)
            db_publish(db, &db->checkpoint_of);
    }
    return rc;
}

uint32_t
db_header_flags(const kiln_db *db)
{
    return (db->options.flags & KILN_EXTERNAL_LOG ? HEADER_EXTERNAL_LOG : 0u) |
           (db->archiving ? HEADER_ARCHIVING : 0u) |
           (atomic_load(&db->compression.used) ? HEADER_COMPRESSED : 0u) |
           (atomic_load(&db->slabs.used) ? HEADER_SLABS : 0u) |
           (atomic_load(&db->detached.used) ? HEADER_DETACHED : 0u) |
           (db->keys.data != NULL ? HEADER_ENCRYPTED : 0u);
}

static ftk_status
write_header(void *context)
{
    kiln_db *db = context;
    struct header header = {.page_bytes = db->page_bytes,
                            .checkpoint = db->checkpoint + 1,
                            .snapshot = db->checkpoint_of,
                            .pages_end = db->checkpoint_pages_end,
                            .map_hash = db->checkpoint_map_hash,
                            .wall_ns = db->checkpoint_of_wall_ns,
                            .flags = db_header_flags(db)};

    if (only_flushes(db))
        return FTK_OK;
    FTK_ASSERT(header.pages_end > 0 && header.snapshot.lsn >= atomic_load(&db->durable_lsn));
    for (unsigned i = 0; i < sizeof(header.identity); i++)
        header.identity[i] = db->identity[i];
    log_place_put(db, &header);
    db_keys_put(db, &header);
    if (db->log != NULL)
        db->history.log_salt = rfl_salt_at(db->log, header.snapshot.lsn);
    header.history = db->history;
    return header_write(db->data, &header);
}

/* Beside a writer a checkpoint also writes that writer's large values, which have no birth. */
static void
early_writes_note(kiln_db *db, bool completed)
{
    atomic_store(&db->wrote_early, !completed);
    if (db_births(db) != db->checkpoint_births || atomic_load(&db->queue_busy))
        atomic_store(&db->wrote_early, true);
}

static void
end(void *context, ftk_status status)
{
    kiln_db *db = context;

    early_writes_note(db, status == FTK_OK && !only_flushes(db));
    space_checkpoint_end(db->space, status == FTK_OK && !only_flushes(db));
    if (db->log != NULL) {
        rfl_defer_hold(db->log, false);
        log_follow(db);
    }
    if (status != FTK_OK) {
        (void)db_fail_if_final(db, status);
        return;
    }
    if (only_flushes(db))
        return;
    db->checkpoint++;
    atomic_store(&db->checkpoint_wall_ns, ftk_clock_wall_ns());
    recovery_time_covered(db);
    db->durable_id = db->checkpoint_of.id;
    db->durable_coll_next = db->checkpoint_of.coll_next;
    db->durable_root_mark = root_mark_of(&db->checkpoint_of);
    atomic_store(&db->durable_lsn, db->checkpoint_of.lsn);
    if (db->log != NULL && (!db_has_host(db) || db_host.checkpointed(db))) {
        ftk_status rc = rfl_release(db->log, db->checkpoint_of.lsn);
        if (rc != FTK_OK) /* segments stay; the next checkpoint tries again */
            ftk_log(&db->log_to, FTK_LOG_WARNING, "log not released: %s", ftk_error_last()->text);
    }
    compact_loose_store(db);
    warm_file_write_soon(db);
}

/* It pins no snapshot: a committed value never changes, and no header reaches a dirty page. */
static ftk_status
write_values(void *context, struct cache_write_stats *written_out)
{
    kiln_db *db = context;
    ftk_status rc = db_check_failed(db);

    if (rc != FTK_OK)
        return rc;
    atomic_store(&db->wrote_early, true);
    rc = cache_write_values(db->cache, db_published_id(db), written_out);
    if (rc != FTK_OK)
        (void)db_fail_if_final(db, rc);
    return rc;
}

void
checkpoint_hooks_init(kiln_db *db)
{
    db->hooks = (struct checkpointer_hooks){.begin = begin,
                                            .write_more = write_more,
                                            .sync = sync_all,
                                            .header = write_header,
                                            .end = end,
                                            .ended = ended,
                                            .write_values = write_values,
                                            .context = db};
}
