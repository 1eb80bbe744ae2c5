/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/view.c -- a view applies the commits of all processes, from the ring or the log. */
#include "engine/open/open.h"
#include "engine/open/overlay.h"
#include "engine/recovery/recovery.h"
#include "engine/share/guest.h"
#include "engine/share/ring_checkpoint.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    REPLAY_BYTES_MAX = 4 << 20, /* of log, for VIEW_BOUNDED; the ring holds no more either */
    /* A new view is faster if its checkpoint saves so much log, and a part of the cached bytes. */
    SKIP_BYTES_MIN = 128 << 10,
    SKIP_BYTES_MAX = 1 << 20,
    SKIP_CACHE_PART = 8,
};

static ftk_status
stale(void)
{
    return FTK_ANSWER(FTK_CONFLICT, "the database changes faster than this process can follow it");
}

static ftk_status
too_much(void)
{
    return FTK_ANSWER(FTK_TOOBIG, "this process needs a newer checkpoint");
}

/* The writer lock is held.  As overlay_replay, within view->effort. */
static ftk_status
log_replay(struct view *view, uint64_t start, uint64_t end)
{
    ftk_status rc;

    if (view->effort == VIEW_BOUNDED && end > start + REPLAY_BYTES_MAX)
        return too_much();
    view->sink.confined = view->effort != VIEW_SPILLING;
    rc = overlay_replay(view->db, start, end);
    view->sink.confined = false;
    return view->sink.overflowed ? too_much() : rc;
}

/* The writer lock is held, and nothing is pending. */
static void
sequence_set(struct view *view, uint64_t sequence)
{
    kiln_db *db = view->db;

    txn_sequence_pass(db, sequence);
    db->changed_id = db->expired_id = db->before_expired_id = sequence;
    if (atomic_load(&view->guest->attached))
        db->before_expired_id = ring_last_foreground(&view->guest->ring, sequence);
    db_publish(db, &db->newest);
    atomic_store(&view->applied, sequence);
}

/* ---- open and close ---- */

static ftk_status
open_alone(struct view *view, struct overlay_options *options)
{
    kiln_db *db;
    ftk_status rc;

    options->alone = true;
    FTK_TRY(overlay_open(options, &view->db));
    db = view->db;
    sequence_set(view,
                 db->events.checkpoint_id + db->recovered_txns + (db->events.checkpoint_id == 0));
out:
    return rc;
}

/* For a checkpoint that the ring has not announced.  It may be ahead of `written`. */
static ftk_status
open_by_replay(struct view *view, uint64_t checkpoint)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t start = view->db->newest.lsn, written = atomic_load(&ring->shared->written);
    uint64_t sequence = written, lsn;
    ftk_status rc;

    while (ring_lsn(ring, sequence + 1, &lsn) && lsn <= start)
        sequence++;
    if (!ring_lsn(ring, written, &lsn))
        return stale();
    rc = log_replay(view, start, lsn);
    if (rc != FTK_OK && atomic_load(&ring->shared->checkpoint) != checkpoint)
        return stale();
    if (rc == FTK_OK)
        sequence_set(view, sequence);
    return rc;
}

static ftk_status
open_attached(struct view *view, struct overlay_options *options)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t checkpoint = atomic_load(options->announced = &ring->shared->checkpoint);
    const ftk_status rc = overlay_open(options, &view->db);
    uint64_t start, end, base;

    if (rc != FTK_OK)
        return rc;
    start = view->db->newest.lsn;
    atomic_store(&view->generation, atomic_load(&ring->shared->generation));
    if (ring_lsn(ring, atomic_load(&ring->shared->written), &end) && end > start)
        view->replayed_bytes = end - start;
    if (!ring_checkpoint_sequence(ring, start, &base))
        return open_by_replay(view, checkpoint);
    view->base = base;
    view->base_lsn = start;
    sequence_set(view, base);
    return FTK_OK;
}

ftk_status
view_open(struct view *view, uint64_t births)
{
    struct overlay_options options = {
        .handle = view->guest->handle, .sink = &view->sink, .births = births};
    ftk_status rc;

    view->base = view->replayed_bytes = 0;
    view->sink.overflowed = false;
    rc = atomic_load(&view->guest->attached) ? open_attached(view, &options)
                                             : open_alone(view, &options);
    view->built_ns = ftk_clock_ns();
    view->noted.sequence = 0;
    if (rc != FTK_OK)
        view_close(view);
    else if (atomic_load(&view->guest->attached))
        view_publish(view);
    return rc;
}

void
view_close(struct view *view)
{
    while (view->pending != NULL) {
        struct view_commit *commit = view->pending;

        view->pending = commit->next;
        ftk_free(commit);
    }
    FTK_ASSERT(view->spool.file == NULL && !view->spool.in_memory);
    recovery_stream_close(view->replay);
    view->replay = NULL;
    ftk_buffer_release(&view->ops);
    backlog_release(&view->backlog);
    db_free(view->db);
    view->db = NULL;
}

/* ---- publishing ---- */

/* A new owner may log a commit at another LSN, so a note is valid only under its owner. */
static void
position_note(struct view *view, uint64_t published)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t owner = atomic_load(&ring->shared->owner), applied = atomic_load(&view->applied);

    if (owner != 0 && applied <= published && ring_lsn(ring, applied, &view->noted.lsn)) {
        view->noted.sequence = applied;
        view->noted.owner = owner;
    }
}

void
view_publish(struct view *view)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t published = atomic_load(&ring->shared->published);

    if (published == RING_RETIRED ||
        atomic_load(&ring->shared->generation) != atomic_load(&view->generation))
        return;
    ftk_mutex_lock(&view->mutex);
    while (view->pending != NULL && view->pending->snapshot.sequence <= published) {
        struct view_commit *commit = view->pending;

        view->pending = commit->next;
        db_publish(view->db, &commit->snapshot);
        ftk_free(commit);
    }
    position_note(view, published);
    ftk_mutex_unlock(&view->mutex);
}

/* Move on to the ring's generation, unless the view may have applied a rejected commit. */
static ftk_status
generation_follow(struct view *view)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t generation = atomic_load(&ring->shared->generation);

    while (atomic_load(&view->generation) != generation) {
        /* A writer's own commit is in the ring before it counts in `applied`. */
        if (atomic_load(&view->writing) ||
            atomic_load(&view->applied) >=
                ring_first_rejected(ring, atomic_load(&view->generation)))
            return stale();
        atomic_fetch_add(&view->generation, 1);
    }
    return FTK_OK;
}

/* ---- the ring ---- */

static ftk_status
only_in_log(void)
{
    return FTK_ANSWER(FTK_NOTFOUND, "the commit is not in " RING_FILE);
}

/* errors: FTK_NOTFOUND (only the log can have it), FTK_CONFLICT, FTK_NOMEM. */
static ftk_status
commit_read(struct view *view, uint64_t sequence, struct ring_commit *commit_out)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t generation = atomic_load(&view->generation);
    ftk_status rc = ring_read(ring, sequence, &view->ops, commit_out);

    if (rc != FTK_OK)
        return rc;
    if (commit_out->generation > generation)
        return stale();
    if (commit_out->generation < generation) {
        const uint64_t first = ring_first_rejected(ring, commit_out->generation);

        if (first == 0)
            return only_in_log();
        if (sequence >= first)
            *commit_out = (struct ring_commit){.flags = RING_UPKEEP};
    }
    return commit_out->flags & RING_LARGE ? only_in_log() : FTK_OK;
}

/*
 * Apply the commits up to `end` in one transaction, as far as the ring has them.  The writer lock
 * is held, and this releases it.  If they are all published, leaves may change in place.
 */
static ftk_status
ring_apply(struct view *view, struct ring_commit commit, uint64_t end, bool published)
{
    kiln_db *db = view->db;
    uint64_t sequence = db->newest.sequence;
    bool upkeep = true, expires = true;
    kiln_txn *txn;
    ftk_status rc = txn_begin_unlogged_locked(db, &txn);

    if (rc != FTK_OK)
        return rc;
    if (published && db_published_id(db) == db->newest.id)
        window_begin(txn, true);
    if (view->replay == NULL)
        FTK_TRY(recovery_stream_open(db, &view->replay));
    do {
        FTK_TRY(recovery_stream_apply(view->replay, txn, commit.ops, ++sequence, true));
        upkeep = upkeep && (commit.flags & RING_UPKEEP);
        expires = expires && (commit.flags & (RING_UPKEEP | RING_EXPIRES));
    } while (sequence < end && commit_read(view, sequence + 1, &commit) == FTK_OK);
    FTK_TRY(recovery_stream_flush(view->replay));
    db->upkeep = upkeep;
    db->expires = expires;
    txn->snapshot.sequence = sequence;
out:
    if (rc == FTK_OK)
        return txn_commit(txn);
    if (view->replay != NULL)
        recovery_stream_forget(view->replay);
    txn_abort(txn);
    return rc;
}

ftk_status
view_replay(struct view *view, kiln_txn *txn, struct ftk_span ops)
{
    ftk_status rc = view->replay != NULL ? FTK_OK : recovery_stream_open(view->db, &view->replay);

    if (rc != FTK_OK)
        return rc;
    rc = recovery_stream_apply(view->replay, txn, ops, txn->snapshot.sequence + 1, true);
    if (rc == FTK_OK)
        rc = recovery_stream_flush(view->replay);
    if (rc != FTK_OK)
        recovery_stream_forget(view->replay);
    return rc;
}

/* ---- the log ---- */

static bool
position_find(struct view *view, uint64_t sequence, uint64_t *lsn_out)
{
    struct ring *ring = &view->guest->ring;
    bool noted;

    if (sequence == view->base) {
        *lsn_out = view->base_lsn;
        return true;
    }
    if (ring_lsn(ring, sequence, lsn_out))
        return true;
    ftk_mutex_lock(&view->mutex);
    noted =
        view->noted.sequence == sequence && view->noted.owner == atomic_load(&ring->shared->owner);
    *lsn_out = view->noted.lsn;
    ftk_mutex_unlock(&view->mutex);
    return noted;
}

/* The writer lock is held.  Apply all commits that the log file has. */
static ftk_status
log_apply(struct view *view)
{
    struct ring *ring = &view->guest->ring;
    const uint64_t applied = view->db->newest.sequence;
    uint64_t written = atomic_load(&ring->shared->written), start, end;
    ftk_status rc;

    /* A large commit is written before it is published, but `written` follows later. */
    if (written <= applied && atomic_load(&ring->shared->published) > applied &&
        ring_is_large(ring, applied + 1))
        written = applied + 1;
    if (written <= applied)
        return ring_pending();
    view_publish(view);
    if (atomic_load(&ring->shared->generation) != atomic_load(&view->generation) ||
        !ring_lsn(ring, written, &end) || !position_find(view, applied, &start) ||
        db_published_id(view->db) != view->db->newest.id)
        return stale();
    if (start < view->db->newest.lsn) /* a checkpoint may lie after the records of an abort */
        start = view->db->newest.lsn;
    rc = log_replay(view, start, end);
    if (rc != FTK_OK)
        return rc == FTK_TOOBIG ? rc : stale();
    sequence_set(view, written);
    return FTK_OK;
}

/* ---- catching up ---- */

static bool
is_superseded(struct view *view)
{
    const struct ring_shared *shared = view->guest->ring.shared;
    const uint64_t applied = atomic_load(&view->applied);
    struct cache_stats cache;
    uint64_t lsn, saved;

    if (FTK_LIKELY(atomic_load(&shared->checkpoint_sequence) <= applied) ||
        atomic_load(&shared->checkpoint) <= view->db->events.checkpoint_id)
        return false;
    if (!position_find(view, applied, &lsn))
        return true;
    saved = atomic_load(&shared->checkpoint_lsn);
    saved = saved > lsn ? saved - lsn : 0;
    cache_stats(view->db->cache, &cache);
    return saved >= SKIP_BYTES_MAX || saved >= SKIP_BYTES_MIN + cache.used_bytes / SKIP_CACHE_PART;
}

static ftk_status
step(struct view *view, uint64_t end, uint64_t published, uint64_t *awaited_out)
{
    kiln_db *db = view->db;
    struct ring_commit commit;
    ftk_status rc = db_writer_lock_inside(db);

    if (rc != FTK_OK)
        return rc;
    *awaited_out = db->newest.sequence + 1;
    if (db->newest.sequence < end)
        rc = commit_read(view, db->newest.sequence + 1, &commit);
    if (rc == FTK_OK && db->newest.sequence < end) {
        view->sink.confined = view->effort != VIEW_SPILLING;
        rc = ring_apply(view, commit, end, end <= published);
        view->sink.confined = false; /* no other writer begins without guest->mutex */
        if (view->sink.overflowed)
            return too_much();
        if (rc != FTK_CORRUPT)
            return rc;
        *awaited_out = end; /* the owner rejects a malformed commit */
        return end <= published ? stale() : ring_pending();
    }
    if (rc == FTK_NOTFOUND)
        rc = log_apply(view);
    db_writer_unlock(db);
    return rc;
}

ftk_status
view_advance(struct view *view, uint64_t target, bool writes, uint64_t *awaited_out)
{
    struct ring_shared *shared = view->guest->ring.shared;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(!view->sink.overflowed && atomic_load(&view->applied) >= view->base);
    while (rc == FTK_OK) {
        const uint64_t published = atomic_load(&shared->published);

        if (published > atomic_load(&shared->head) || target > atomic_load(&shared->head))
            return ring_broken(&view->guest->ring);
        if (atomic_load(&view->db->failed) != FTK_OK)
            return stale();
        FTK_TRY(generation_follow(view));
        view_publish(view);
        *awaited_out = atomic_load(&view->applied);
        if (db_published_sequence(view->db) >= target || (writes && *awaited_out >= target))
            break;
        if (*awaited_out >= target) { /* it has no snapshot between the target and `published` */
            view_publish(view);
            rc = db_published_sequence(view->db) >= target ? FTK_OK : ring_pending();
            break;
        }
        if (is_superseded(view))
            FTK_TRY(stale());
        /* A step that ends at a published commit can change leaves in place. */
        if (target > published && !ring_is_much(&view->guest->ring, *awaited_out, published))
            rc = step(view, target, published, awaited_out);
        else
            rc = step(view, published, published, awaited_out);
    }
out:
    return rc;
}
