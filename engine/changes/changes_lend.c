/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_lend.c -- the lender: a leader runs the transactions of its followers.
 *
 * The owner's loop queues requests and records.  The lender's thread waits for the writer lock,
 * applies the records and commits.  It starts with the first request, and ends when it is idle.
 *
 * A borrower finds its outcome by the term and sequence of its commit.  So that sequence is
 * reserved while it may have sent a commit, and a loan ends in one of four ways:
 *   - its commit is accepted;
 *   - the borrower releases it;
 *   - after a silence, a *void commit* takes the sequence, and changes nothing;
 *   - the term ends.
 */
#include "engine/changes/changes_internal.h"
#include "engine/maintain/worker.h"
#include "engine/recovery/recovery.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"

static const uint64_t THREAD_IDLE_NS = UINT64_C(2000000000);

/* ---- the borrowers; the mutex is held ---- */

static struct lend_peer *
peer_find(struct lender *lender, uint32_t id)
{
    for (uint32_t i = 0; i < lender->peer_count; i++) {
        if (lender->peers[i].id == id)
            return &lender->peers[i];
    }
    return NULL;
}

/* NULL: out of memory, which loses the request. */
static struct lend_peer *
peer_add(struct lender *lender, uint32_t id)
{
    if (ftk_realloc((void **)&lender->peers, (lender->peer_count + 1) * sizeof(lender->peers[0])) !=
        FTK_OK)
        return NULL;
    lender->peers[lender->peer_count] = (struct lend_peer){.id = id};
    return &lender->peers[lender->peer_count++];
}

/* The one that has waited longest; NULL: none waits. */
static struct lend_peer *
peer_first(struct lender *lender)
{
    struct lend_peer *first = NULL;

    for (uint32_t i = 0; i < lender->peer_count; i++) {
        struct lend_peer *peer = &lender->peers[i];

        if (peer->ticket != 0 && (first == NULL || peer->ticket < first->ticket))
            first = peer;
    }
    return first;
}

static bool
loan_is_over(const struct changes *changes)
{
    const struct lend_loan *loan = &changes->lender.loan;

    return loan->released || loan->expired || loan->term != changes->lead_term;
}

static bool
is_due(struct changes *changes)
{
    struct lender *lender = &changes->lender;

    if (lender->loan.peer == 0)
        return changes->lead_term != 0 && peer_first(lender) != NULL;
    return loan_is_over(changes) || lender->inbox.first != NULL;
}

/* The loan never commits, but it keeps its sequence until it ends. */
static void
loan_refuse(struct lender *lender, ftk_status error)
{
    if (lender->loan.refusal.status == FTK_OK)
        ftk_error_copy(&lender->loan.refusal, error);
    lender->loan.answers = true;
    loan_records_release(&lender->inbox);
}

void
lender__follow(struct changes *changes)
{
    changes->lender.peer_count = 0;
    ftk_cond_broadcast(&changes->lender.changed);
}

/* ---- the thread's side ---- */

static int
lock_is_unwanted(void *context)
{
    struct changes *changes = context;
    bool wanted;

    ftk_mutex_lock(&changes->mutex);
    wanted = changes->lead_term != 0 && (changes->lender.reserved_term != 0 || is_due(changes));
    ftk_mutex_unlock(&changes->mutex);
    return !wanted;
}

/* errors: FTK_CANCELED (it is no longer needed), FTK_TIMEOUT (only with place.manual). */
static ftk_status
lock_await(struct changes *changes)
{
    ftk_status rc;

    if (changes->options.place.manual)
        return db_writer_lock(changes->db, 0);
    (void)ftk_interrupt_set(lock_is_unwanted, changes);
    rc = db_writer_lock(changes->db, UINT32_MAX);
    (void)ftk_interrupt_set(NULL, NULL);
    return rc;
}

static ftk_status
txn_await(struct changes *changes, kiln_txn **txn_out)
{
    ftk_status rc;

    FTK_TRY(db_check_failed(changes->db));
    if (changes->lender.replay == NULL)
        FTK_TRY(recovery_stream_open(changes->db, &changes->lender.replay));
    FTK_TRY(lock_await(changes));
    rc = txn_begin_unlogged_locked(changes->db, txn_out);
out:
    return rc;
}

/* After an error the requests are dropped, and their borrowers repeat them. */
static void
loan_grant(struct changes *changes)
{
    struct lender *lender = &changes->lender;
    kiln_txn *txn = NULL;
    ftk_status rc = txn_await(changes, &txn);
    struct lend_peer *peer;

    ftk_mutex_lock(&changes->mutex);
    peer = changes->lead_term != 0 ? peer_first(lender) : NULL;
    if (rc == FTK_OK && peer != NULL) {
        lender->loan = (struct lend_loan){.peer = peer->id,
                                          .number = peer->asked,
                                          .term = changes->lead_term,
                                          .sequence = txn->snapshot.applied,
                                          .heard_ms = peer->heard_ms,
                                          .answers = true};
        peer->granted = peer->asked;
        peer->ticket = 0;
        changes->writer_term = changes->lead_term;
        changes->writer_bytes = 0;
        lender->txn = txn;
        txn = NULL;
    }
    while (rc != FTK_OK && rc != FTK_TIMEOUT && rc != FTK_CANCELED &&
           (peer = peer_first(lender)) != NULL)
        peer->ticket = 0;
    ftk_mutex_unlock(&changes->mutex);
    if (txn != NULL)
        txn_abort(txn);
    else if (rc == FTK_OK)
        changes->options.wake(changes->options.context);
}

/* The mutex is held.  Others may use the sequence from now on. */
static void
loan_close(struct lender *lender)
{
    lender->loan.peer = 0;
    loan_records_release(&lender->inbox);
}

/* Commit with this last record.  It does not wait for the quorum. */
static ftk_status
txn_submit(struct changes *changes, kiln_txn *txn, struct ftk_span ops)
{
    txn->writer.durability = KILN_FULL;
    changes->lender.commit_ops = ops;
    changes->lender.commit_birth = txn->writer.birth_first;
    return txn_commit(txn);
}

const struct ftk_span *
lender__last_record(const struct changes *changes, const kiln_txn *txn)
{
    const struct lender *lender = &changes->lender;

    return txn->writer.birth_first == lender->commit_birth ? &lender->commit_ops : NULL;
}

/* The writer lock is held, and this releases it. */
static ftk_status
void_commit(struct changes *changes, uint64_t term)
{
    static const uint8_t ops[] = {CHANGES_VOID_OPS};
    kiln_txn *txn;
    ftk_status rc = txn_begin_unlogged_locked(changes->db, &txn);

    if (rc != FTK_OK)
        return rc;
    changes->writer_term = term;
    changes->writer_bytes = 0;
    return txn_submit(changes, txn, (struct ftk_span){ops, sizeof(ops)});
}

/* The lender has tried a void commit.  If it has failed, a new term makes the sequence unambiguous.
 * `reserved_term` has kept other writers from it meanwhile. */
static void
reservation_end(struct changes *changes, bool voided)
{
    struct lender *lender = &changes->lender;

    if (voided)
        return;
    ftk_mutex_lock(&changes->mutex);
    if (changes->lead_term == lender->reserved_term) {
        lender->spent_term = changes->lead_term;
        changes__follow(changes, "the leader is resigning, because it has lost a follower's write");
    }
    lender__submitted(changes);
    ftk_mutex_unlock(&changes->mutex);
    changes->options.wake(changes->options.context);
}

/* The mutex is held, and this releases it. */
static void
loan_abort(struct changes *changes)
{
    struct lender *lender = &changes->lender;
    const uint64_t term = lender->loan.term;
    const bool reserves = !lender->loan.released && term == changes->lead_term;
    kiln_txn *txn = lender->txn;

    if (reserves)
        lender->reserved_term = term;
    else
        loan_close(lender);
    ftk_mutex_unlock(&changes->mutex);
    lender->txn = NULL;
    recovery_stream_forget(lender->replay);
    if (reserves) {
        txn_abort_keeping_lock(txn);
        reservation_end(changes, void_commit(changes, term) == FTK_OK);
    } else {
        txn_abort(txn);
    }
}

/* A record enters the stream only after all its operations have taken effect here. */
static ftk_status
record_apply(struct changes *changes, const struct loan_message *record)
{
    struct lender *lender = &changes->lender;
    const bool commits = record->step == LOAN_COMMIT;
    kiln_txn *txn = lender->txn;
    ftk_status rc;

    txn->writer.removes = !record->grows;
    FTK_TRY(
        recovery_stream_apply(lender->replay, txn, record->bytes, record->sequence + 1, commits));
    FTK_TRY(recovery_stream_flush(lender->replay));
    txn->writer.removes = false;
    txn->writer.grows = record->grows;
    if (commits) {
        rc = changes__limits_check(changes, txn);
        goto out;
    }
    FTK_TRY(changes__fragment(changes, txn, record->bytes));
    txn->writer.fragments++;
out:
    if (rc != FTK_OK)
        recovery_stream_forget(lender->replay);
    txn->writer.removes = false;
    return rc;
}

/* A commit that fails here has released the writer lock, so other writers are refused until the
 * sequence is void. */
static void
loan_commit(struct changes *changes, const struct loan_message *record)
{
    struct lender *lender = &changes->lender;
    kiln_txn *txn = lender->txn;
    kiln_db *db = changes->db;
    bool voided;

    db->worker.job_stale = true;
    if (record->has_task)
        worker_wake(db);
    ftk_mutex_lock(&changes->mutex);
    lender->reserved_term = record->term;
    ftk_mutex_unlock(&changes->mutex);
    lender->txn = NULL;
    if (txn_submit(changes, txn, record->bytes) == FTK_OK)
        return;
    voided = lock_await(changes) == FTK_OK && void_commit(changes, record->term) == FTK_OK;
    reservation_end(changes, voided);
    worker_wake(db); /* it stops when it is refused */
}

void
lender__submitted(struct changes *changes)
{
    changes->lender.reserved_term = 0;
    loan_close(&changes->lender);
}

/* The mutex is held, and this releases it. */
static void
record_take(struct changes *changes)
{
    struct lender *lender = &changes->lender;
    struct loan_record *record = loan_records_take(&lender->inbox);
    ftk_status rc;

    lender->loan.applies = true;
    ftk_mutex_unlock(&changes->mutex);
    rc = record_apply(changes, &record->message);
    if (rc == FTK_OK && record->message.step == LOAN_COMMIT) {
        loan_commit(changes, &record->message);
    } else {
        ftk_mutex_lock(&changes->mutex);
        lender->loan.applies = false;
        lender->loan.answers = true;
        lender->loan.applied++;
        if (rc != FTK_OK)
            loan_refuse(lender, rc);
        ftk_mutex_unlock(&changes->mutex);
        changes->options.wake(changes->options.context);
    }
    ftk_free(record);
}

bool
changes_lender_is_due(struct changes *changes)
{
    bool due;

    ftk_mutex_lock(&changes->mutex);
    due = is_due(changes);
    ftk_mutex_unlock(&changes->mutex);
    return due;
}

void
changes_lender_step(struct changes *changes)
{
    struct lender *lender = &changes->lender;

    ftk_mutex_lock(&changes->mutex);
    if (lender->loan.peer != 0 && loan_is_over(changes)) {
        loan_abort(changes);
    } else if (lender->inbox.first != NULL) {
        record_take(changes);
    } else {
        bool grants = is_due(changes);

        ftk_mutex_unlock(&changes->mutex);
        if (grants)
            loan_grant(changes);
    }
}

static void
thread_run(void *context)
{
    struct changes *changes = context;
    struct lender *lender = &changes->lender;

    ftk_mutex_lock(&changes->mutex);
    for (bool waits = true; waits || is_due(changes) || lender->loan.peer != 0;) {
        if (is_due(changes)) {
            ftk_mutex_unlock(&changes->mutex);
            changes_lender_step(changes);
            ftk_mutex_lock(&changes->mutex);
            waits = true;
        } else {
            waits =
                changes->lead_term != 0 && ftk_cond_wait_until(&lender->changed, &changes->mutex,
                                                               ftk_clock_ns() + THREAD_IDLE_NS);
        }
    }
    recovery_stream_close(lender->replay);
    lender->replay = NULL;
    lender->running = false;
    ftk_mutex_unlock(&changes->mutex);
}

void
lender__stop(struct changes *changes)
{
    struct lender *lender = &changes->lender;

    ftk_thread_join(&lender->thread);
    if (lender->txn != NULL) /* with place.manual */
        changes_lender_step(changes);
    FTK_ASSERT(lender->txn == NULL && lender->inbox.first == NULL);
    recovery_stream_close(lender->replay);
    lender->replay = NULL;
}

/* ---- the loop's side; the mutex is held ---- */

/* If the thread cannot start, the next request tries again. */
static void
thread_wake(struct changes *changes)
{
    struct lender *lender = &changes->lender;

    if (lender->running || changes->options.place.manual) {
        ftk_cond_signal(&lender->changed);
        return;
    }
    ftk_thread_join(&lender->thread);
    lender->running =
        ftk_thread_start(&lender->thread, "kiln-lender", thread_run, changes) == FTK_OK;
}

static void
loan_answer(struct lend_loan *loan, const struct loan_view *view)
{
    struct loan_message answer = {.step = LOAN_GRANT,
                                  .peer = loan->peer,
                                  .term = loan->term,
                                  .loan = loan->number,
                                  .sequence = loan->sequence,
                                  .count = loan->applied};

    if (loan->refusal.status != FTK_OK) {
        answer.step = LOAN_REFUSE;
        answer.count = (uint64_t)loan->refusal.status;
        answer.bytes =
            (struct ftk_span){(const uint8_t *)loan->refusal.text, strlen(loan->refusal.text)};
    }
    loan->answers = false;
    (void)view->send(view->context, &answer);
}

static void
record_receive(struct lender *lender, const struct loan_message *message)
{
    struct lend_loan *loan = &lender->loan;
    struct loan_record *record;

    if (message->count >= loan->applied + LOAN_WINDOW || message->bytes.size > CHANGES_RECORD_MAX) {
        loan_refuse(lender,
                    FTK_ANSWER(FTK_CORRUPT, "its log records exceed the protocol's limits"));
    } else if (loan_record_new(message, &record) != FTK_OK) {
        loan_refuse(lender, FTK_NOMEM);
    } else {
        loan_records_add(&lender->inbox, record);
        loan->received++;
        loan->commits = message->step == LOAN_COMMIT;
    }
}

/* Records are not sent again, so a gap fails the transaction.  It is rare, because it needs a
 * broken connection. */
static void
loan_receive(struct lender *lender, const struct loan_message *message)
{
    struct lend_loan *loan = &lender->loan;
    bool is_record = message->step == LOAN_RECORD || message->step == LOAN_COMMIT;

    loan->released |= message->step == LOAN_RELEASE;
    loan->answers |= !is_record || loan->refusal.status != FTK_OK;
    if (message->step == LOAN_ASK || loan->released || loan->commits ||
        loan->refusal.status != FTK_OK)
        return;
    if (message->sequence != loan->sequence)
        loan_refuse(lender, FTK_ANSWER(FTK_NOT_LEADER, "it did not begin at the last commit"));
    else if (message->count > loan->received)
        loan_refuse(lender, FTK_ANSWER(FTK_NOT_LEADER, "some of its log records were lost; begin a "
                                                       "new transaction"));
    else if (is_record && message->count == loan->received)
        record_receive(lender, message);
}

void
lender__receive(struct changes *changes, const struct loan_view *view,
                const struct loan_message *message)
{
    struct lender *lender = &changes->lender;
    struct lend_peer *peer = peer_find(lender, message->peer);

    if (changes->lead_term == 0 || message->term != changes->lead_term ||
        (peer == NULL && (peer = peer_add(lender, message->peer)) == NULL))
        return;
    if (message->peer == lender->loan.peer && message->loan == lender->loan.number &&
        !loan_is_over(changes)) {
        lender->loan.heard_ms = view->now_ms;
        loan_receive(lender, message);
    } else if (message->loan <= peer->granted || message->loan < peer->asked) {
        if (message->step == LOAN_ASK || message->step == LOAN_RENEW)
            (void)view->send(view->context, &(struct loan_message){.step = LOAN_ENDED,
                                                                   .peer = message->peer,
                                                                   .term = message->term,
                                                                   .loan = message->loan});
    } else if (message->step == LOAN_ASK) {
        peer->asked = message->loan;
        peer->heard_ms = view->now_ms;
        peer->ticket = peer->ticket != 0 ? peer->ticket : ++lender->tickets;
    } else if (message->step == LOAN_RELEASE) {
        peer->granted = peer->asked = message->loan;
        peer->ticket = 0;
    }
    if (is_due(changes))
        thread_wake(changes);
}

void
lender__disconnect(struct changes *changes, uint32_t id)
{
    struct lender *lender = &changes->lender;
    struct lend_peer *peer = peer_find(lender, id);

    if (peer != NULL)
        peer->ticket = 0;
    lender->loan.disconnected |= lender->loan.peer == id;
}

void
lender__turn(struct changes *changes, const struct loan_view *view, struct loan_report *report)
{
    struct lender *lender = &changes->lender;
    struct lend_loan *loan = &lender->loan;

    report->spent_term = lender->spent_term;
    for (uint32_t i = 0; i < lender->peer_count; i++) {
        struct lend_peer *peer = &lender->peers[i];

        if (view->now_ms >= peer->heard_ms + view->silence_ms)
            peer->ticket = 0;
        if (peer->ticket != 0)
            loan_report_wake(report, peer->heard_ms + view->silence_ms);
    }
    if (loan->peer == 0 || loan_is_over(changes))
        return;
    if (loan->answers)
        loan_answer(loan, view);
    /* A borrower that has sent its commit is silent, and waits for this thread. */
    if (loan->applies || lender->inbox.first != NULL)
        loan->heard_ms = view->now_ms;
    else if (loan->disconnected || view->now_ms >= loan->heard_ms + view->silence_ms)
        loan->expired = true;
    if (loan->expired)
        thread_wake(changes);
    loan_report_wake(report, loan->heard_ms + view->silence_ms);
}
