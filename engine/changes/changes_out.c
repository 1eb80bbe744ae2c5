/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_out.c -- the leader's side: log records become entries, and commits wait
 * until the owner reports their entries as committed.
 */
#include <inttypes.h>
#include <stdio.h>

#include "engine/changes/changes_internal.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/maintain/merger.h"
#include "engine/maintain/worker.h"
#include "engine/space/space_revert.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    QUEUE_BYTES_MAX = 4 << 20, /* a writer waits while the queue has more */
    ENTRY_BYTES_AIM = 256 << 10,
    PIECE_HEAD_MAX = 1 + 2 * FTK_VARINT_MAX,
};

static struct changes *
changes_of(const kiln_db *db)
{
    return (struct changes *)db->sink;
}

bool
changes__await(struct changes *changes, struct ftk_cond *cond, uint64_t deadline_ns)
{
    const struct changes_options *options = &changes->options;
    bool more = true;

    if (options->place.manual) {
        ftk_mutex_unlock(&changes->mutex);
        more = options->pump != NULL && options->pump(options->context);
        ftk_mutex_lock(&changes->mutex);
    } else if (deadline_ns != 0) {
        more = ftk_cond_wait_until(cond, &changes->mutex, deadline_ns);
    } else {
        ftk_cond_wait(cond, &changes->mutex);
    }
    return more;
}

static uint64_t
doubt_deadline_ns(const struct changes *changes)
{
    return ftk_clock_ns() + changes->options.doubt_ms * UINT64_C(1000000);
}

/* ---- pieces ---- */

static void
pieces_move(struct pieces *to, struct pieces *from)
{
    if (from->first == NULL)
        return;
    *(to->first != NULL ? &to->last->next : &to->first) = from->first;
    to->last = from->last;
    to->bytes += from->bytes;
    *from = (struct pieces){0};
}

static void
pieces_drop_first(struct pieces *pieces)
{
    struct piece *piece = pieces->first;

    pieces->first = piece->next;
    pieces->bytes -= piece->size;
    ftk_free(piece);
}

static void
pieces_release(struct pieces *pieces)
{
    while (pieces->first != NULL)
        pieces_drop_first(pieces);
}

static ftk_status
piece_add(struct pieces *pieces, uint8_t flags, uint64_t sequence, struct ftk_span bytes)
{
    struct piece *piece;
    ftk_status rc = ftk_alloc(sizeof(*piece) + PIECE_HEAD_MAX + bytes.size, (void **)&piece);
    uint8_t *to;

    if (rc != FTK_OK)
        return rc;
    piece->bytes[0] = flags;
    to = ftk_varint_put(ftk_varint_put(piece->bytes + 1, sequence), bytes.size);
    if (bytes.size > 0)
        memcpy(to, bytes.bytes, bytes.size);
    piece->next = NULL;
    piece->size = (size_t)(to - piece->bytes) + bytes.size;
    pieces_move(pieces, &(struct pieces){piece, piece, piece->size});
    return FTK_OK;
}

static struct ftk_span
ops_of(const kiln_txn *txn)
{
    return (struct ftk_span){txn->writer.ops, txn->writer.ops_size};
}

/* Cut a record into pieces.  `end` is the flags of the last piece. */
static ftk_status
record_cut(const kiln_txn *txn, struct ftk_span record, uint8_t end, struct pieces *pieces)
{
    struct ftk_reader ops = {.left = record};
    uint8_t flags = txn->writer.fragments == 0 ? PIECE_FIRST : 0;
    ftk_status rc;

    FTK_ASSERT(ops.left.size <= CHANGES_RECORD_MAX);
    do {
        bool last = ops.left.size <= PIECE_BYTES_MAX;

        rc = piece_add(pieces, last ? flags | end : flags, txn->snapshot.applied + 1,
                       ftk_reader_span(&ops, last ? ops.left.size : PIECE_BYTES_MAX));
        flags = 0;
    } while (rc == FTK_OK && ops.left.size > 0);
    if (rc != FTK_OK)
        pieces_release(pieces);
    return rc;
}

/* ---- the queue ---- */

/* The mutex is held. */
static ftk_status
refuse(const struct changes *changes)
{
    if (changes->lead_term != 0)
        return FTK_ANSWER(FTK_NOT_LEADER, "leadership changed during the transaction; this node "
                                          "is the leader again, so begin a new transaction");
    return FTK_FAIL(FTK_NOT_LEADER, "%s", changes->refusal);
}

/* Wait for free space in the queue, as long as the open transaction's term lasts. */
static ftk_status
queue_await(struct changes *changes)
{
    ftk_status rc;

    ftk_mutex_lock(&changes->mutex);
    while (changes->lead_term == changes->writer_term && changes->queue.bytes >= QUEUE_BYTES_MAX &&
           changes__await(changes, &changes->changed, 0))
        continue;
    rc = changes->lead_term == changes->writer_term ? FTK_OK : refuse(changes);
    ftk_mutex_unlock(&changes->mutex);
    return rc;
}

/* The mutex is held, and this releases it.  Pieces of a term that has ended are discarded. */
static void
queue_add_and_unlock(struct changes *changes, struct pieces *pieces)
{
    bool wakes = pieces->first != NULL && changes->queue.first == NULL;

    if (changes->lead_term == changes->writer_term)
        pieces_move(&changes->queue, pieces);
    ftk_mutex_unlock(&changes->mutex);
    pieces_release(pieces);
    if (wakes)
        changes->options.wake(changes->options.context);
}

size_t
changes_queued(struct changes *changes)
{
    size_t bytes;

    ftk_mutex_lock(&changes->mutex);
    bytes = changes->queue.bytes;
    ftk_mutex_unlock(&changes->mutex);
    return bytes;
}

static bool
piece_is_void(const struct piece *piece)
{
    return changes__piece_is_void((struct ftk_span){piece->bytes, piece->size});
}

/* A transaction of several pieces starts an entry, so that the owner can resume before it. */
static bool
piece_fits(const struct piece *piece, size_t bytes)
{
    return bytes == 0 || (bytes + piece->size <= ENTRY_BYTES_AIM && !piece_is_void(piece) &&
                          (piece->bytes[0] & (PIECE_FIRST | PIECE_COMMIT)) != PIECE_FIRST);
}

bool
changes_take(struct changes *changes, struct ftk_buffer *entry)
{
    struct pieces *queue = &changes->queue;
    size_t bytes = 0;

    if (ftk_buffer_reserve(entry, 1 + PIECE_HEAD_MAX + PIECE_BYTES_MAX) == NULL)
        return false;
    ftk_buffer_u8(entry, CHANGES_VERSION);
    ftk_mutex_lock(&changes->mutex);
    if (queue->bytes >= QUEUE_BYTES_MAX)
        ftk_cond_broadcast(&changes->changed);
    for (bool ends = false; !ends && queue->first != NULL && piece_fits(queue->first, bytes);) {
        ends = piece_is_void(queue->first);
        bytes += queue->first->size;
        ftk_buffer_add(entry, queue->first->bytes, queue->first->size);
        pieces_drop_first(queue);
    }
    ftk_mutex_unlock(&changes->mutex);
    return bytes > 0;
}

/* ---- roles ---- */

void
changes_lead(struct changes *changes, uint64_t term)
{
    FTK_ASSERT(term != 0 && changes->txn == NULL && changes->own_term == 0);
    changes->own_term = term;
    ftk_mutex_lock(&changes->mutex);
    changes->lead_term = term;
    ftk_cond_broadcast(&changes->borrower.changed);
    ftk_mutex_unlock(&changes->mutex);
    worker_wake(changes->db);
}

/* The sequence of the first transaction whose commit is still in the queue, or may yet enter it. */
static uint64_t
queue_first_sequence(const struct pieces *queue)
{
    struct ftk_reader reader;

    if (queue->first == NULL)
        return UINT64_MAX;
    reader = (struct ftk_reader){.left = {queue->first->bytes + 1, queue->first->size - 1}};
    return ftk_reader_varint(&reader);
}

void
changes__follow(struct changes *changes, const char *refusal)
{
    uint64_t unsent = queue_first_sequence(&changes->queue);

    changes->lead_term = 0;
    snprintf(changes->refusal, sizeof(changes->refusal), "%s", refusal);
    pieces_release(&changes->queue);
    for (struct db_commit *commit = changes->pending; commit != NULL; commit = commit->next) {
        commit->unsent |= commit->logged && commit->snapshot.applied >= unsent;
        ftk_cond_signal(&commit->changed);
    }
    ftk_cond_broadcast(&changes->changed);
    lender__follow(changes);
}

void
changes_follow(struct changes *changes, const char *refusal)
{
    ftk_mutex_lock(&changes->mutex);
    changes__follow(changes, refusal);
    ftk_mutex_unlock(&changes->mutex);
}

void
changes_stop(struct changes *changes, const char *refusal)
{
    ftk_mutex_lock(&changes->mutex);
    changes__follow(changes, refusal);
    changes->stopped = true;
    ftk_cond_broadcast(&changes->borrower.changed);
    ftk_mutex_unlock(&changes->mutex);
}

/* ---- transactions ---- */

void
changes_upgraded(struct changes *changes, bool all)
{
    atomic_store_explicit(&changes->sink.upgraded, all, memory_order_relaxed);
}

void
changes_limit(struct changes *changes, uint64_t transaction_bytes_max, bool refuses_data)
{
    atomic_store_explicit(&changes->transaction_bytes_max, transaction_bytes_max,
                          memory_order_relaxed);
    atomic_store_explicit(&changes->refuses_data, refuses_data, memory_order_relaxed);
    /* The node calls this in every turn, and the store is a full fence. */
    if (atomic_load(&changes->sink.cramped) != (transaction_bytes_max != 0))
        atomic_store(&changes->sink.cramped, transaction_bytes_max != 0);
}

ftk_status
changes__limits_check(struct changes *changes, const kiln_txn *txn)
{
    uint64_t bytes_max = atomic_load(&changes->transaction_bytes_max);

    if (txn->writer.grows && atomic_load(&changes->refuses_data))
        return FTK_ANSWER(FTK_NOSPACE, "cannot add data: the disks of a quorum are nearly full; "
                                       "delete data, or enlarge the disks");
    if (bytes_max == 0 || changes->writer_bytes <= bytes_max)
        return FTK_OK;
    atomic_store(&changes->limit_met, true);
    return FTK_FAIL(FTK_NOSPACE,
                    "the transaction is too large for the remaining disk space: it may log %" PRIu64
                    " bytes; use smaller transactions, or enlarge the disks",
                    bytes_max);
}

static ftk_status
sink_admit(kiln_db *db, kiln_txn *txn)
{
    struct changes *changes = changes_of(db);
    ftk_status rc;

    ftk_mutex_lock(&changes->mutex);
    rc = changes->lead_term != 0 ? FTK_OK : refuse(changes);
    if (rc == FTK_OK && txn != NULL && changes->lender.reserved_term == changes->lead_term)
        rc = FTK_ANSWER(FTK_NOT_LEADER, "the leader is undoing a follower's write; try again");
    if (rc == FTK_OK && txn != NULL) {
        changes->writer_term = changes->lead_term;
        changes->writer_bytes = 0;
        if (txn->writer.durability != KILN_LAZY)
            txn->writer.durability = KILN_FULL;
    }
    ftk_mutex_unlock(&changes->mutex);
    return rc;
}

ftk_status
changes__fragment(struct changes *changes, const kiln_txn *txn, struct ftk_span ops)
{
    struct pieces pieces = {0};
    ftk_status rc;

    FTK_TRY(queue_await(changes));
    FTK_TRY(changes__limits_check(changes, txn));
    FTK_TRY(record_cut(txn, ops, PIECE_RECORD, &pieces));
    if (txn->writer.fragments == 0)
        FTK_TRY(piece_add(&changes->abort, PIECE_ABORT, txn->snapshot.applied + 1,
                          (struct ftk_span){0}));
    changes->writer_bytes += pieces.bytes;
    ftk_mutex_lock(&changes->mutex);
    queue_add_and_unlock(changes, &pieces);
out:
    pieces_release(&pieces);
    return rc;
}

static ftk_status
sink_fragment(kiln_txn *txn)
{
    struct changes *changes = changes_of(txn->db);
    ftk_status rc = changes->sink.forwards ? borrower__fragment(changes, txn)
                                           : changes__fragment(changes, txn, ops_of(txn));

    if (rc == FTK_OK)
        txn->writer.ops_size = 0;
    return rc;
}

/* A follower that has applied fragments keeps its writer lock until it learns of the abort. */
static void
sink_abort(kiln_txn *txn)
{
    struct changes *changes = changes_of(txn->db);

    if (changes->sink.forwards) {
        borrower__end(changes);
        return;
    }
    ftk_mutex_lock(&changes->mutex);
    queue_add_and_unlock(changes, &changes->abort);
}

/* ---- commits ---- */

static void
commit_release(struct db_commit *commit)
{
    if (commit == NULL || atomic_fetch_sub(&commit->holders, 1) > 1)
        return;
    space_extents_release(&commit->born);
    ftk_cond_release(&commit->changed);
    ftk_free(commit->refusal);
    ftk_free(commit);
}

/* The mutex is held.  Resolve the pending commits up to `sequence`, and return them as a list for
 * resolved_wake. */
static struct db_commit *
pending_resolve(struct changes *changes, uint64_t sequence, enum commit_state state)
{
    struct db_commit *first = changes->pending, *last = NULL;

    while (changes->pending != NULL && changes->pending->snapshot.applied <= sequence) {
        last = changes->pending;
        changes->pending = last->next;
        FTK_ASSERT(last->state == COMMIT_PENDING);
        if (state == COMMIT_PUBLISHED)
            db_publish(changes->db, &last->snapshot);
        last->state = state;
    }
    if (last == NULL)
        return NULL;
    last->next = NULL;
    ftk_cond_broadcast(&changes->changed);
    return first;
}

/* Without the mutex, because a woken thread may take the caller's core and needs the mutex. */
static void
resolved_wake(struct db_commit *commit)
{
    for (struct db_commit *next; commit != NULL; commit = next) {
        next = commit->next;
        ftk_cond_signal(&commit->changed);
        commit_release(commit);
    }
}

void
changes__publish(struct changes *changes, uint64_t sequence)
{
    struct db_commit *resolved;

    ftk_mutex_lock(&changes->mutex);
    if (sequence > changes->committed)
        changes->committed = sequence;
    resolved = pending_resolve(changes, changes->committed, COMMIT_PUBLISHED);
    ftk_mutex_unlock(&changes->mutex);
    resolved_wake(resolved);
}

static ftk_status
sink_prepare(kiln_txn *txn, bool logged, struct db_commit **commit_out)
{
    struct changes *changes = changes_of(txn->db);
    const struct ftk_span *lent_ops = txn->writer.logs ? NULL : lender__last_record(changes, txn);
    struct db_commit *commit = NULL;
    ftk_status rc;

    *commit_out = NULL;
    FTK_TRY(FTK_NEW(&commit));
    ftk_cond_init(&commit->changed);
    atomic_init(&commit->holders, 1);
    commit->term = changes->writer_term;
    commit->lent = lent_ops != NULL;
    commit->logged = logged || commit->lent;
    if (!changes->sink.forwards)
        FTK_TRY(space_extents_ensure(&commit->born, txn->writer.born.list.count));
    if (changes->sink.forwards && logged) {
        FTK_TRY(borrower__commit(changes, txn, commit));
    } else if (commit->logged) {
        FTK_TRY(queue_await(changes));
        FTK_TRY(changes__limits_check(changes, txn));
        FTK_TRY(record_cut(txn, lent_ops != NULL ? *lent_ops : ops_of(txn),
                           PIECE_RECORD | PIECE_COMMIT, &commit->record));
        pieces_release(&changes->abort);
        txn->snapshot.applied++;
    }
    *commit_out = commit;
    commit = NULL;
out:
    commit_release(commit);
    return rc;
}

/* The commit record enters the queue together with the commit, so it cannot be committed first. */
static void
sink_submit(kiln_db *db, struct db_commit *commit, const struct space_extents *born)
{
    struct changes *changes = changes_of(db);
    struct db_commit *resolved;

    if (changes->sink.forwards) { /* without changes, it has read only what is published */
        commit->state = commit->logged ? COMMIT_PENDING : COMMIT_PUBLISHED;
        return;
    }
    commit->snapshot = db->newest;
    for (size_t i = 0; born != NULL && i < born->count; i++) {
        if (space_is_live(db->space, space_extent_page(born->items[i])))
            space_extents_push(&commit->born, born->items[i]);
    }
    ftk_mutex_lock(&changes->mutex);
    *(changes->pending != NULL ? &changes->pending_last->next : &changes->pending) = commit;
    changes->pending_last = commit;
    atomic_fetch_add(&commit->holders, 1);
    commit->unsent = commit->logged && changes->lead_term != commit->term;
    resolved = pending_resolve(changes, changes->committed, COMMIT_PUBLISHED);
    if (commit->lent)
        lender__submitted(changes);
    queue_add_and_unlock(changes, &commit->record);
    resolved_wake(resolved);
}

/* The mutex is held.  The later commits of the lost term get the same deadline, because one thread
 * waits for all receipts in turn. */
static void
deadlines_set(const struct changes *changes, struct db_commit *first)
{
    const uint64_t deadline_ns = doubt_deadline_ns(changes);

    for (struct db_commit *each = first; each != NULL; each = each->next)
        if (each->term == first->term && each->deadline_ns == 0)
            each->deadline_ns = deadline_ns;
}

/* The mutex is held. */
static ftk_status
pending_await(struct changes *changes, struct db_commit *commit)
{
    const kiln_db *db = changes->db;
    ftk_status rc = FTK_OK;

    do {
        if (commit->state != COMMIT_PENDING || changes->stopped)
            break;
        if (commit->deadline_ns == 0 && changes->lead_term != commit->term && !db->manual)
            deadlines_set(changes, commit);
    } while (changes__await(changes, &commit->changed, commit->deadline_ns));
    FTK_ASSERT(!commit->unsent || commit->state != COMMIT_PUBLISHED);
    if (commit->state == COMMIT_LOST || commit->unsent)
        rc = refuse(changes);
    else if (commit->state != COMMIT_PUBLISHED && commit->logged && changes->sink.borrows)
        rc = borrower__outcome(changes, commit->term, commit->snapshot.applied, NULL);
    else if (commit->state != COMMIT_PUBLISHED)
        rc = FTK_FAIL(FTK_IN_DOUBT,
                      "leadership was lost before commit %" PRIu64 " of term %" PRIu64
                      " was confirmed; it may or may not take effect (see kiln_token_wait)",
                      commit->snapshot.applied, commit->term);
    return rc;
}

static ftk_status
sink_wait(kiln_db *db, struct db_commit *commit)
{
    struct changes *changes = changes_of(db);
    ftk_status rc;

    if (commit->loan != 0) {
        rc = borrower__wait(changes, commit);
        commit_release(commit);
        return rc;
    }
    ftk_mutex_lock(&changes->mutex);
    rc = commit->lent ? FTK_OK : pending_await(changes, commit);
    ftk_mutex_unlock(&changes->mutex);
    commit_release(commit);
    return rc;
}

static void
sink_token(const struct db_commit *commit, uint64_t *term_out, uint64_t *sequence_out)
{
    *term_out = commit->logged ? commit->term : 0;
    *sequence_out = commit->logged ? commit->snapshot.applied : 0;
}

/* The wait ends with the term.  A fall-back needs the writer lock, and a later term gives the same
 * sequences to other commits. */
static ftk_status
base_await(struct changes *changes, uint64_t term, uint64_t sequence)
{
    bool confirmed;

    ftk_mutex_lock(&changes->mutex);
    while (changes->lead_term == term && changes_published(changes) < sequence &&
           changes__await(changes, &changes->changed, 0))
        continue;
    confirmed = changes->lead_term == term && changes_published(changes) >= sequence;
    ftk_mutex_unlock(&changes->mutex);
    return confirmed ? FTK_OK : FTK_ANSWER(FTK_NOT_LEADER, "leadership was lost");
}

static ftk_status
sink_confirm(kiln_txn *txn, bool drops)
{
    struct changes *changes = changes_of(txn->db);
    const uint64_t term = changes->writer_term, sequence = txn->snapshot.applied;
    const bool borrows = changes->sink.forwards, needs_quorum = txn->writer.needs_quorum;
    kiln_db *db = txn->db;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(!borrows || needs_quorum); /* a borrower begins with a published snapshot */
    if (drops)
        txn_drop(txn);
    if (!borrows)
        FTK_TRY(base_await(changes, term, sequence));
    if (needs_quorum)
        FTK_TRY(changes->sink.catch_up(db, term));
    if (!drops)
        txn->writer.needs_quorum = false;
out:
    return rc;
}

ftk_status
changes_commit(kiln_txn *txn, uint64_t *term_out, uint64_t *sequence_out)
{
    ftk_status rc = FTK_OK;

    *term_out = *sequence_out = 0;
    if (txn->db->sink == NULL || txn->db->overlay || !txn->write)
        return kiln_txn_commit(txn); /* the database may be bound to a thread */
    if (txn_is_concurrent(txn))
        rc = concurrent_hooks.apply(&txn);
    if (rc != FTK_OK || txn == NULL)
        return rc;
    const uint64_t term = changes_of(txn->db)->writer_term, sequence = txn->snapshot.applied + 1;

    txn->writer.durability = KILN_FULL; /* so that it has a commit record, even with no changes */
    rc = txn_commit(txn);
    if (rc == FTK_OK || rc == FTK_IN_DOUBT) {
        *term_out = term;
        *sequence_out = sequence;
    }
    return rc;
}

/* ---- the fall-back ---- */

void
changes__pending_end(struct changes *changes, enum commit_state outcome)
{
    struct db_commit *resolved;

    FTK_ASSERT(outcome != COMMIT_PENDING && outcome != COMMIT_PUBLISHED);
    ftk_mutex_lock(&changes->mutex);
    resolved = pending_resolve(changes, UINT64_MAX, outcome);
    ftk_cond_broadcast(&changes->changed);
    ftk_mutex_unlock(&changes->mutex);
    resolved_wake(resolved);
}

struct fall_back {
    struct changes *changes;
    uint64_t published_id;
    struct db_snapshot snapshot;
};

/* Runs under the space mutex, as does the pin of a checkpoint. */
static void
fall_back_install(void *context)
{
    struct fall_back *back = context;
    kiln_db *db = back->changes->db;

    if (db->checkpoint_of.id > back->published_id)
        atomic_store(&back->changes->lost_checkpoint, db->checkpoint_of.id);
    db->newest = back->snapshot;
}

/* Only the caller changes the list: it has the writer lock, and it is the thread that publishes. */
ftk_status
changes__fall_back(struct changes *changes, enum commit_state outcome)
{
    struct fall_back back = {.changes = changes};
    struct space_extents born = {0};
    kiln_db *db = changes->db;
    ftk_status rc = FTK_OK;

    if (changes->pending == NULL)
        return FTK_OK;
    for (struct db_commit *commit = changes->pending; commit != NULL; commit = commit->next) {
        FTK_TRY(space_extents_ensure(&born, commit->born.count));
        for (size_t i = 0; i < commit->born.count; i++)
            space_extents_push(&born, commit->born.items[i]);
    }
    FTK_TRY(space_commit_prepare(db->space));
    db_published_get(db, &back.snapshot);
    back.published_id = back.snapshot.id;
    back.snapshot.id = db_birth_take(db);
    back.snapshot.coll_next = db->coll_next;
    atomic_store(&db->detached.estimated, back.snapshot.id); /* earlier estimates come back */
    space_revert(db->space, back.published_id, &born, back.snapshot.id, fall_back_install, &back);
    slab_tail_close(&db->slabs, 0, UINT64_MAX);
    db_publish(db, &back.snapshot);
    changes__pending_end(changes, outcome);
    (void)merger_recount(db); /* the lost commits may have added or merged layers */
out:
    space_extents_release(&born);
    return rc;
}

/* ---- checkpoints and handles ---- */

/*
 * The mutex is held.  Wait until the leader publishes snapshot `id`, as long as it publishes
 * something every doubt_ms.  An unlimited wait could deadlock: the owner may need the waiting
 * thread to send entries or a snapshot to a member that the quorum depends on.
 */
static void
published_await(struct changes *changes, uint64_t id)
{
    uint64_t seen = UINT64_MAX, deadline_ns = 0, published;

    while (changes->lead_term != 0 && (published = db_published_id(changes->db)) < id) {
        if (published != seen)
            deadline_ns = doubt_deadline_ns(changes);
        seen = published;
        if (!ftk_cond_wait_until(&changes->changed, &changes->mutex, deadline_ns))
            break;
    }
}

static ftk_status
sink_checkpoint(kiln_db *db, bool pinned)
{
    struct changes *changes = changes_of(db);
    uint64_t id = db->checkpoint_of.id;
    bool allowed;

    ftk_mutex_lock(&changes->mutex);
    if (pinned && !db->manual)
        published_await(changes, id);
    if (pinned)
        allowed =
            db_published_id(db) >= id && (id == 0 || atomic_load(&changes->lost_checkpoint) != id);
    else
        allowed = changes->lead_term != 0 || changes->pending == NULL;
    ftk_mutex_unlock(&changes->mutex);
    if (allowed && pinned)
        changes__pins_keep(changes, id);
    if (allowed)
        return FTK_OK;
    return FTK_FAIL(FTK_IN_DOUBT, "%.150s: no checkpoint while the last commits are unconfirmed",
                    db->path);
}

static void
sink_release(kiln_db *db)
{
    const struct changes_options *options = &changes_of(db)->options;

    options->release(options->context);
}

static void
sink_failed(kiln_db *db)
{
    const struct changes_options *options = &changes_of(db)->options;

    options->wake(options->context);
}

const struct db_sink_ops changes__sink_ops = {.begin = borrower__begin,
                                              .admit = sink_admit,
                                              .fragment = sink_fragment,
                                              .abort = sink_abort,
                                              .prepare = sink_prepare,
                                              .submit = sink_submit,
                                              .wait = sink_wait,
                                              .token = sink_token,
                                              .confirm = sink_confirm,
                                              .checkpoint = sink_checkpoint,
                                              .failed = sink_failed,
                                              .release = sink_release};
