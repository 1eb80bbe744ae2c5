/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_write.c -- a guest's write transaction.
 *
 * Each step of its protocol follows from an invariant of README.md.
 *
 * 1. Transactions are serial (1).  So it has the ring's lock from its begin until it has appended,
 *    and runs on a view that has applied `head`.  It holds that view's writer lock only with the
 *    ring's, and releases both together.
 * 2. A deferred writer (engine/db/txn_deferred.c) reads the commits that its view lacks from the
 *    backlog, so it needs no view at `head`.  Any other call first takes it to step 1.
 * 3. A commit has the sequence after the last one that it has read (2), and their generation.  So
 *    it is rejected with any of them (5).
 * 4. The view applies its own commit at once, for the next writer, but readers see only published
 *    commits (4).  So the commit is *pending* there, in the order of the sequences.
 * 5. It waits for the verdict without a lock, so that commits share a sync, and any process can
 *    take over and decide it (3).
 *
 * Another process may damage the ring.  So only the state of this process is asserted.
 */
#include "engine/db/txn_deferred.h"
#include "engine/share/guest_get.h"
#include "engine/share/guest_wait.h"
#include "engine/share/ownership.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

/* Stands for a db_commit.  `pending` belongs to the view from the submit on. */
struct guest_commit {
    struct view_commit *pending;
    uint64_t generation, sequence;
    struct guest_wait wait; /* it begins with the append, also if another thread waits later */
    kiln_durability durability;
    bool waits, appended;
    bool deferred;
    bool depends; /* on the outcome of `sequence` */
};

/* ---- begin ---- */

void
guest_unlock(kiln_db *db)
{
    struct view *view = view_of(db);

    atomic_store(&view->writing, false);
    ring_unlock(&view->guest->ring);
}

/* The writer lock of the view is held, and is released with the ring's from now on. */
static void
locks_join(struct view *view)
{
    FTK_ASSERT(atomic_load(&view->db->queue_busy) && view->db->unlocked == NULL); /* step 1 */
    FTK_ASSERT(atomic_load(&view->applied) == view->db->newest.sequence);
    atomic_store(&view->writing, true);
    view->db->unlocked = guest_unlock;
}

/* The view must know the collections, and no later commit may make catching up wait. */
static bool
can_defer(struct ring *ring, struct view *view)
{
    return view != NULL && atomic_load(&view->db->failed) == FTK_OK &&
           atomic_load(&ring->shared->published) <= atomic_load(&ring->shared->head) &&
           atomic_load(&ring->shared->barrier) <= db_published_sequence(view->db);
}

/* The ring's lock is held.  On success the transaction has it. */
static ftk_status
begin_on_view(struct guest *guest, kiln_durability durability, uint64_t *awaited_out,
              kiln_txn **txn_out)
{
    const struct ring_shared *shared = guest->ring.shared;
    struct view *view;
    ftk_status rc;

    *awaited_out = atomic_load(&shared->withdrawn); /* a commit that builds on it would fail */
    if (*awaited_out > atomic_load(&shared->published) &&
        *awaited_out <= atomic_load(&shared->head))
        return ring_pending();
    ftk_mutex_lock(&guest->mutex);
    view = atomic_load(&guest->current);
    if (can_defer(&guest->ring, view)) {
        atomic_store_explicit(&guest->has_read, false, memory_order_relaxed);
        rc = txn_begin_deferred(view->db, durability, txn_out);
        goto out;
    }
    FTK_TRY(guest_advance(guest, atomic_load(&guest->ring.shared->head), true, awaited_out));
    view = atomic_load(&guest->current);
    FTK_TRY(db_writer_lock_inside(view->db));
    FTK_TRY(txn_begin_locked(view->db, durability, txn_out));
    locks_join(view);
out:
    ftk_mutex_unlock(&guest->mutex);
    return rc;
}

/* Without the ring's lock, a later commit could still be withdrawn: see host_logged. */
static ftk_status
catch_up_unlocked(struct guest *guest, uint64_t published)
{
    uint64_t awaited;
    ftk_status rc;

    ftk_mutex_lock(&guest->mutex);
    rc = guest_advance(guest, published, true, &awaited);
    ftk_mutex_unlock(&guest->mutex);
    return rc == FTK_WOULDBLOCK ? FTK_OK : rc;
}

/* Returns false if the view has to catch up instead. */
static bool
index_unlocked(struct guest *guest, uint64_t published)
{
    struct view *view;
    bool indexed;

    ftk_mutex_lock(&guest->mutex);
    view = atomic_load(&guest->current);
    indexed = view != NULL && ring_lock_is_own(&guest->ring); /* rule 3 of the backlog */
    if (view != NULL && !indexed)
        indexed = backlog_extend(&view->backlog, &guest->ring, db_published_sequence(view->db),
                                 published) &&
                  !backlog_is_full(&view->backlog);
    ftk_mutex_unlock(&guest->mutex);
    return indexed;
}

/* The guest's next writer probably resembles its last.  Returns true if that stayed deferred, and
 * the next one can too. */
static bool
deferred_prepare(struct guest *guest, uint64_t published)
{
    return atomic_load(&guest->blind) &&
           (!atomic_load(&guest->has_read) || index_unlocked(guest, published));
}

/* Other writers wait while the holder of the lock catches up. */
static ftk_status
catch_up_early(struct guest *guest)
{
    const uint64_t published = atomic_load(&guest->ring.shared->published);
    struct view *view = atomic_load(&guest->current);

    if (view != NULL && (deferred_prepare(guest, published) ||
                         !ring_is_much(&guest->ring, atomic_load(&view->applied), published)))
        return FTK_OK;
    return catch_up_unlocked(guest, published);
}

/* An error is ignored, because the transaction catches up again once it has the lock. */
static void
catch_up_in_queue(void *context)
{
    struct guest *guest = context;
    const uint64_t published = atomic_load(&guest->ring.shared->published);
    struct view *view = atomic_load(&guest->current);

    if (view != NULL && atomic_load(&view->applied) < published && !ownership_is_held(guest) &&
        !deferred_prepare(guest, published))
        (void)catch_up_unlocked(guest, published);
}

/* Catching up in the queue costs a wake-up and a transaction, which small commits do not repay. */
static ftk_status
lock_take(struct guest *guest, uint32_t timeout_ms)
{
    enum { RECENT_COMMITS = 4 };
    const struct ring_preparation preparation = {catch_up_in_queue, guest};
    const uint64_t head = atomic_load(&guest->ring.shared->head);
    const bool prepares = (!atomic_load(&guest->blind) || atomic_load(&guest->has_read)) &&
                          head >= RECENT_COMMITS &&
                          ring_is_much(&guest->ring, head - RECENT_COMMITS, head);

    return ring_lock(&guest->ring, guest->handle, timeout_ms, NULL, prepares ? &preparation : NULL);
}

/* A dormant owner that this wakes resumes while the transaction runs. */
static bool
is_served(const struct guest *guest)
{
    return atomic_load(&guest->ring.shared->owner) != 0 || heir_comes_first(guest);
}

/* errors: FTK_WOULDBLOCK (there is no owner, or this process has become it). */
static ftk_status
begin_as_guest(struct guest_wait *wait, kiln_durability durability, kiln_txn **txn_out)
{
    struct guest *guest = wait->guest;
    uint64_t awaited = 0;
    ftk_status rc;

    if (!atomic_load(&guest->attached)) /* its own tenure has just ended */
        return ring_pending();
    atomic_store_explicit(&guest->used, true, memory_order_relaxed);
    FTK_TRY(catch_up_early(guest));
    FTK_TRY(lock_take(guest, guest_wait_left_ms(wait)));
    guest->timeout_ms = wait->timeout_ms;
    rc = ring_pending();
    while (rc == FTK_WOULDBLOCK && is_served(guest) && !ownership_is_held(guest)) {
        rc = begin_on_view(guest, durability, &awaited, txn_out);
        if (rc == FTK_WOULDBLOCK && (rc = guest_wait_round(wait, awaited)) == FTK_OK)
            rc = ring_pending();
    }
    if (rc != FTK_OK)
        ring_unlock(&guest->ring);
out:
    return rc;
}

static ftk_status
begin_as_owner(struct tenure *tenure, kiln_durability durability, uint32_t timeout_ms,
               kiln_txn **txn_out)
{
    const ftk_status rc = txn_begin(tenure->db, KILN_WRITE, durability, timeout_ms, txn_out);

    if (rc != FTK_OK) {
        atomic_fetch_add(&tenure->ended, 1);
        return rc;
    }
    (*txn_out)->ends = &tenure->ended;
    /* Only a ring could pass a lazy commit on to the next tenure, if this one fails. */
    if (!atomic_load(&tenure->guest->attached) && (*txn_out)->writer.durability == KILN_LAZY)
        (*txn_out)->writer.durability = KILN_OS;
    return rc;
}

static bool
has_foreign_owner(const struct guest *guest)
{
    return atomic_load(&guest->attached) && atomic_load(&guest->tenure) == NULL &&
           atomic_load(&guest->ring.shared->failed) == 0 && is_served(guest);
}

/* A tenure that has failed is replaced once, as if the program had opened the database again. */
ftk_status
guest_begin_write(kiln_db *handle, kiln_durability durability, uint32_t timeout_ms,
                  kiln_txn **txn_out)
{
    struct tenure *tenure = ownership_write_begin(handle->guest);
    struct guest_wait wait;
    ftk_status rc;

    if (tenure != NULL &&
        (rc = begin_as_owner(tenure, durability, timeout_ms, txn_out)) != FTK_FAILED)
        return rc;
    wait = guest_wait_begin(handle->guest, timeout_ms);
    do {
        if (!has_foreign_owner(handle->guest))
            FTK_TRY(guest_owner_find(&wait));
        tenure = ownership_write_begin(handle->guest);
        if (tenure != NULL) {
            rc = begin_as_owner(tenure, durability, guest_wait_left_ms(&wait), txn_out);
            break;
        }
        rc = begin_as_guest(&wait, durability, txn_out);
    } while (rc == FTK_WOULDBLOCK);
out:
    return rc;
}

/* ---- a deferred writer ---- */

static bool
reading_begin(kiln_txn *txn)
{
    struct view *view = view_of(txn->db);
    struct guest *guest = view->guest;
    bool indexed;

    if (db_check_process(txn->db) != FTK_OK)
        return false;
    ftk_mutex_lock(&guest->mutex);
    indexed = backlog_extend(&view->backlog, &guest->ring, txn->early.catalog->snapshot.sequence,
                             atomic_load(&guest->ring.shared->head));
    guest->read_generation = view->backlog.generation;
    ftk_mutex_unlock(&guest->mutex);
    atomic_store_explicit(&guest->has_read, indexed, memory_order_relaxed);
    return indexed;
}

bool
guest_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out)
{
    const struct ftk_span own = {txn->writer.ops, txn->writer.ops_size};
    struct view *view = view_of(txn->db);
    struct guest *guest = view->guest;
    struct log_operation op;
    ftk_status rc;

    if (!txn_deferred_can_get(txn, coll, key))
        return false;
    if (!atomic_load(&guest->has_read) && !reading_begin(txn))
        return false;
    rc = backlog_find(&view->backlog, own, coll, key, &op);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND && txn_deferred_get(txn, coll, key, value_out);
    *value_out = (kiln_slice){NULL, 0};
    return log_op_deletes_key(op.op) ||
           txn_deferred_lend(txn, (kiln_slice){op.value, (size_t)op.value_size}, value_out);
}

static ftk_status
puts_apply(kiln_txn *txn, struct ftk_span ops)
{
    return view_replay(view_of(txn->db), txn, ops);
}

/* The transaction moves to the current view, which may be a new one. */
ftk_status
guest_catch_up(kiln_txn *txn)
{
    struct guest *guest = view_of(txn->db)->guest;
    struct view *view;
    uint64_t awaited;
    ftk_status rc = db_check_process(txn->db);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(txn_is_deferred(txn) && txn->writer.fragments == 0); /* step 2 */
    atomic_store(&guest->blind, false);
    txn_deferred_unpin(txn);
    ftk_mutex_lock(&guest->mutex);
    rc = guest_advance(guest, atomic_load(&guest->ring.shared->head), true, &awaited);
    if (rc == FTK_WOULDBLOCK) /* the owner will reject that commit, and all that build on it */
        rc = FTK_FAIL(FTK_CONFLICT, "an earlier commit of another process is malformed: abort "
                                    "this transaction, and run it again");
    FTK_TRY(rc);
    view = atomic_load(&guest->current);
    if (atomic_load(&guest->has_read) && guest->read_generation != atomic_load(&view->generation))
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "this transaction has read an earlier commit that has "
                                       "failed: abort it, and run it again"));
    if (view->db != txn->db)
        FTK_TRY(txn_move(txn, view->db));
    FTK_TRY(db_writer_lock_inside(view->db));
    rc = txn_deferred_resume(txn, puts_apply);
    if (rc == FTK_OK)
        locks_join(view);
    else
        db_writer_unlock(view->db);
out:
    ftk_mutex_unlock(&guest->mutex);
    return rc;
}

/* ---- the sink ---- */

static ftk_status
sink_admit(kiln_db *db, kiln_txn *txn)
{
    (void)db;
    (void)txn;
    return FTK_OK;
}

/* There is one spool file, and the owner may not have read that of another thread's commit yet. */
static ftk_status
spool_await(struct view *view)
{
    struct ring_shared *shared = view->guest->ring.shared;
    struct guest_wait wait = guest_wait_begin(view->guest, view->guest->timeout_ms);
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && atomic_load(&shared->published) < view->spooled &&
           view->spooled <= atomic_load(&shared->head))
        rc = guest_wait_round(&wait, view->spooled);
    return rc;
}

static ftk_status
sink_fragment(kiln_txn *txn)
{
    struct txn_writer *writer = &txn->writer;
    struct spool *spool = &view_of(txn->db)->spool;
    ftk_status rc = spool_await(view_of(txn->db));

    if (rc == FTK_OK)
        rc = spool_add(spool, txn->db, (struct ftk_span){writer->ops, writer->ops_size},
                       writer->grows);
    if (rc == FTK_OK)
        writer->ops_size = 0;
    else if (writer->fragments == 0)
        spool_remove(spool, txn->db);
    return rc;
}

static void
sink_abort(kiln_txn *txn)
{
    spool_remove(&view_of(txn->db)->spool, txn->db);
}

static uint32_t
commit_flags(kiln_txn *txn)
{
    struct db_worker *worker = &txn->db->worker;
    uint32_t flags = (uint32_t)txn->writer.durability | (txn->writer.grows ? RING_GROWS : 0u);

    if (txn_is_deferred(txn))
        return flags;
    flags |= (txn->db->upkeep ? RING_UPKEEP : 0u) | (txn->writer.alters ? RING_ALTERS : 0u);
    ftk_mutex_lock(&worker->mutex);
    flags |= worker->wanted ? RING_TASKS : 0u;
    worker->wanted = false;
    ftk_mutex_unlock(&worker->mutex);
    return flags;
}

static ftk_status
head_damaged(void)
{
    return FTK_ANSWER(FTK_CONFLICT, "nothing was committed: " RING_FILE " was damaged");
}

static ftk_status
room_await(struct guest *guest, const struct ring_commit *commit)
{
    struct ring_shared *shared = guest->ring.shared;
    struct guest_wait wait = {0};
    ftk_status rc = FTK_OK;

    while (atomic_load(&shared->head) + 1 == commit->sequence &&
           !ring_has_room(&guest->ring, commit->sequence, commit->ops.size)) {
        if (atomic_load(&shared->written) >= commit->sequence)
            return head_damaged();
        if (wait.guest == NULL)
            wait = guest_wait_begin(guest, guest->timeout_ms);
        ring_call_owner(&guest->ring);
        FTK_TRY(guest_owner_ensure(guest));
        FTK_TRY(guest_wait_check(&wait));
        ftk_clock_sleep_ns(RING_MS / 10);
    }
    if (atomic_load(&shared->head) + 1 != commit->sequence)
        rc = head_damaged();
out:
    return rc;
}

static ftk_status
spool_complete(kiln_txn *txn)
{
    struct view *view = view_of(txn->db);
    struct guest_wait wait = guest_wait_begin(view->guest, view->guest->timeout_ms);
    const ftk_status rc = sink_fragment(txn);

    return rc == FTK_OK && view->spool.in_memory ? spool_relay(&wait, &view->spool) : rc;
}

static ftk_status
commit_append(kiln_txn *txn, uint64_t generation)
{
    struct view *view = view_of(txn->db);
    struct guest *guest = view->guest;
    struct ring_commit commit = {.sequence = txn->snapshot.sequence + 1,
                                 .generation = generation,
                                 .ops = {txn->writer.ops, txn->writer.ops_size}};
    ftk_status rc = FTK_OK;

    FTK_ASSERT(txn_is_deferred(txn) || (txn->db->unlocked == guest_unlock && /* steps 1 and 3 */
                                        txn->snapshot.sequence == atomic_load(&view->applied)));
    if (txn->writer.fragments > 0 ||
        !ring_can_hold(&guest->ring, commit.sequence, commit.ops.size)) {
        FTK_TRY(spool_complete(txn));
        commit.flags = RING_LARGE;
        commit.other_bytes = view->spool.label.bytes;
        commit.ops = (struct ftk_span){(uint8_t *)&view->spool.label, sizeof(view->spool.label)};
    }
    FTK_TRY(ring_space_ensure(&guest->ring, commit.sequence, commit.ops.size));
    FTK_TRY(room_await(guest, &commit));
    commit.flags |= commit_flags(txn);
    ring_append(&guest->ring, &commit);
    ownership_volume_add(guest, commit.ops.size + commit.other_bytes);
    spool_close(&view->spool);
    if (commit.flags & RING_LARGE)
        view->spooled = commit.sequence;
    txn->snapshot.sequence = commit.sequence;
    if (txn->writer.durability != KILN_FULL)
        guest_unsynced_raise(guest, commit.sequence);
out:
    if (rc != FTK_OK)
        spool_remove(&view->spool, txn->db);
    return rc;
}

/* A commit without changes only waits until the commits that it has read have its level. */
static ftk_status
sink_prepare(kiln_txn *txn, bool logged, struct db_commit **commit_out)
{
    struct guest *guest = view_of(txn->db)->guest;
    struct guest_commit *commit = NULL;
    ftk_status rc;

    (void)logged;
    FTK_TRY(FTK_NEW(&commit));
    FTK_TRY(FTK_NEW(&commit->pending));
    commit->generation = atomic_load(&view_of(txn->db)->generation);
    commit->waits = commit->depends = txn->writer.logs;
    commit->durability = txn->writer.durability;
    commit->appended = txn->writer.logs && (txn->writer.ops_size > 0 || txn->writer.fragments > 0);
    if (commit->appended)
        FTK_TRY(commit_append(txn, commit->generation));
    if (commit->waits)
        commit->wait = guest_wait_begin(guest, guest->timeout_ms);
    commit->sequence = txn->snapshot.sequence;
    *commit_out = (struct db_commit *)commit;
    commit = NULL;
out:
    if (commit != NULL)
        ftk_free(commit->pending);
    ftk_free(commit);
    return rc;
}

static void
sink_submit(kiln_db *db, struct db_commit *opaque, const struct space_extents *born)
{
    struct guest_commit *commit = (struct guest_commit *)opaque;
    struct view *view = view_of(db);

    if (born == NULL)
        return;
    commit->pending->snapshot = db->newest;
    ftk_mutex_lock(&view->mutex);
    FTK_ASSERT(!commit->appended || commit->sequence == db->newest.sequence); /* step 4 */
    FTK_ASSERT(view->pending == NULL ||
               view->pending_last->snapshot.sequence <= db->newest.sequence);
    *(view->pending != NULL ? &view->pending_last->next : &view->pending) = commit->pending;
    view->pending_last = commit->pending;
    atomic_store(&view->applied, db->newest.sequence);
    ftk_mutex_unlock(&view->mutex);
    commit->pending = NULL;
}

static ftk_status
sink_wait(kiln_db *db, struct db_commit *opaque)
{
    struct guest_commit *commit = (struct guest_commit *)opaque;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(commit->waits || !commit->appended); /* step 5 */
    if (commit->depends)
        rc = guest_outcome_await(&commit->wait, commit->generation, commit->sequence,
                                 commit->appended);
    if (rc == FTK_OK && commit->waits && !commit->appended)
        rc = guest_level_await(&commit->wait, commit->sequence, commit->durability);
    if (commit->waits && !commit->deferred)
        view_publish(view_of(db));
    ftk_free(commit->pending);
    ftk_free(commit);
    return rc;
}

/* guest_outcome_await would drop the view after a timeout, which the lock order forbids here. */
static ftk_status
sink_confirm(kiln_txn *txn, bool drops)
{
    struct view *view = view_of(txn->db);
    struct guest *guest = view->guest;
    const bool deferred = txn_is_deferred(txn);
    const bool has_read = !deferred || atomic_load(&guest->has_read);
    const uint64_t generation = deferred ? guest->read_generation : atomic_load(&view->generation);
    const uint64_t sequence =
        deferred ? atomic_load(&guest->ring.shared->head) : txn->snapshot.sequence;
    struct guest_wait wait = guest_wait_begin(guest, guest->timeout_ms);
    ftk_status rc = FTK_OK;

    if (drops)
        txn_drop(txn);
    while (has_read && (rc = ring_outcome(&guest->ring, generation, sequence)) == FTK_WOULDBLOCK)
        FTK_TRY(guest_wait_round(&wait, sequence));
    view_publish(view);
out:
    return rc;
}

/* Unless it has read, it depends on no commit that the owner may still reject, so any generation
 * will do.  If it has only read, it waits for those commits. */
ftk_status
guest_commit_deferred(kiln_txn *txn, struct db_commit **commit_out)
{
    struct guest *guest = view_of(txn->db)->guest;
    const bool has_read = atomic_load(&guest->has_read);
    const uint64_t generation =
        has_read ? guest->read_generation : atomic_load(&guest->ring.shared->generation);
    const uint64_t head = atomic_load(&guest->ring.shared->head);
    const bool changes = txn->writer.ops_size > 0;
    struct guest_commit *commit = NULL;
    ftk_status rc;

    FTK_ASSERT(txn_is_deferred(txn) && txn->writer.fragments == 0); /* step 2 */
    FTK_TRY(FTK_NEW(&commit));
    *commit = (struct guest_commit){.generation = generation,
                                    .sequence = head + changes,
                                    .wait = guest_wait_begin(guest, guest->timeout_ms),
                                    .durability = txn->writer.durability,
                                    .waits = true,
                                    .appended = changes,
                                    .deferred = true,
                                    .depends = changes || has_read};
    txn->snapshot.sequence = head;
    if (changes)
        FTK_TRY(commit_append(txn, generation));
    *commit_out = (struct db_commit *)commit;
    commit = NULL;
out:
    ftk_free(commit);
    atomic_store(&guest->blind, changes || has_read);
    txn_drop(txn);
    return rc;
}

static ftk_status
sink_checkpoint(kiln_db *db, bool pinned)
{
    (void)db;
    (void)pinned;
    return FTK_OK;
}

/* A view that has failed is replaced by the next transaction, and no program has its handle. */
static void
sink_ignore(kiln_db *db)
{
    (void)db;
}

const struct db_sink_ops view_sink_ops = {.admit = sink_admit,
                                          .fragment = sink_fragment,
                                          .abort = sink_abort,
                                          .prepare = sink_prepare,
                                          .submit = sink_submit,
                                          .wait = sink_wait,
                                          .confirm = sink_confirm,
                                          .checkpoint = sink_checkpoint,
                                          .failed = sink_ignore,
                                          .release = sink_ignore};
