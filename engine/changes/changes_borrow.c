/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_borrow.c -- the borrower: a follower's write transactions.
 *
 * The program's writers queue here, and the first one uses the loan.  It takes the local writer
 * lock only after the replica has caught up, because applying needs that lock too.  The owner's
 * loop sends all messages.
 *
 *     NONE --a writer waits--> ASKED --GRANT--> GRANTED --begin--> OPEN --commit--> NONE
 *       ^                                          | unused          | abort, or a failure
 *       +------------- RELEASE is sent -------- RETURNED <-----------+
 *
 * A writer that begins as soon as its last commit has returned is likely to do so again.  Its next
 * loan is requested together with the commit, so that the round trip overlaps the quorum's sync.
 */
#include <inttypes.h>

#include "engine/changes/changes_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

#define MS UINT64_C(1000000)

enum {
    IDLE_MS = 2,         /* for which a loan that was requested in advance waits for a writer */
    SLICE_MS = 20,       /* a waiting writer checks for interrupts and refusals this often */
    TIMEOUT_MS_MIN = 50, /* of a begin, which needs a round trip even if no other writer is open */
    PATIENCE_DOUBTS = 5, /* times doubt_ms without a leader, after which a commit is in doubt */
};

struct borrow_wait {
    struct borrow_wait *next;
    uint64_t deadline_ns; /* 0: none */
    uint32_t timeout_ms;
    bool expired;
};

static void
loop_wake(struct changes *changes)
{
    changes->options.wake(changes->options.context);
}

/* ---- the loop's side; the mutex is held ---- */

static struct loan_message
message_of(const struct borrower *borrower, enum loan_step step)
{
    return (struct loan_message){.step = step,
                                 .peer = borrower->leader,
                                 .term = borrower->term,
                                 .loan = borrower->loan,
                                 .sequence = borrower->sequence,
                                 .count = borrower->sent};
}

/* The loan cannot be used any more.  An open transaction gets `error` from its next record. */
static void
loan_lose(struct borrower *borrower, ftk_status error)
{
    if (borrower->state == BORROW_OPEN)
        ftk_error_copy(&borrower->error, error);
    if (borrower->state != BORROW_NONE)
        borrower->state = BORROW_RETURNED;
    ftk_cond_broadcast(&borrower->changed);
}

static ftk_status
loan_ended(void)
{
    return FTK_ANSWER(FTK_NOT_LEADER, "the leader was lost during the transaction, and nothing was "
                                      "committed; begin a new transaction");
}

/* Only errors that leave this replica usable keep their status. */
static ftk_status
refusal_read(const struct loan_message *message)
{
    bool known = message->count == FTK_NOSPACE || message->count == FTK_NOMEM ||
                 message->count == FTK_NOT_LEADER;

    return FTK_FAIL(known ? (ftk_status)message->count : FTK_STATE,
                    "the leader refused the transaction: %.*s",
                    (int)(message->bytes.size < 200 ? message->bytes.size : 200),
                    message->bytes.size > 0 ? (const char *)message->bytes.bytes : "");
}

static void
commit_refuse(struct borrower *borrower, const struct loan_view *view,
              const struct loan_message *message)
{
    for (struct db_commit *commit = borrower->commits; commit != NULL; commit = commit->next) {
        if (commit->loan != message->loan || commit->term != message->term ||
            commit->snapshot.applied != message->sequence + 1)
            continue;
        ftk_error_copy(commit->refusal, refusal_read(message));
        (void)view->send(view->context, &(struct loan_message){.step = LOAN_RELEASE,
                                                               .peer = message->peer,
                                                               .term = message->term,
                                                               .loan = message->loan,
                                                               .sequence = message->sequence});
    }
}

void
borrower__receive(struct changes *changes, const struct loan_view *view,
                  const struct loan_message *message)
{
    struct borrower *borrower = &changes->borrower;

    if (message->step == LOAN_REFUSE)
        commit_refuse(borrower, view, message);
    if (borrower->state == BORROW_NONE || borrower->state == BORROW_RETURNED ||
        message->loan != borrower->loan || message->term != borrower->term ||
        message->peer != borrower->leader)
        return;
    if (message->step != LOAN_GRANT) {
        loan_lose(borrower, message->step == LOAN_REFUSE ? refusal_read(message) : loan_ended());
    } else if (borrower->state == BORROW_ASKED) {
        borrower->state = BORROW_GRANTED;
        borrower->sequence = message->sequence;
        borrower->granted_ms = view->now_ms;
        ftk_cond_broadcast(&borrower->changed);
    } else if (message->count > borrower->applied && message->count <= borrower->sent) {
        borrower->applied = message->count;
        ftk_cond_broadcast(&borrower->changed);
    }
}

/* Returns whether all records have left. */
static bool
records_send(struct borrower *borrower, const struct loan_view *view)
{
    while (borrower->outbox.first != NULL) {
        const struct loan_message *message = &borrower->outbox.first->message;
        bool current = message->loan == borrower->loan;
        bool obsolete =
            message->term != view->term || (current && borrower->state == BORROW_RETURNED);

        if (!obsolete && !view->send(view->context, message))
            return false;
        borrower->sent += current;
        ftk_free(loan_records_take(&borrower->outbox));
    }
    return true;
}

/* When an unused loan is returned.  It blocks the other nodes, so a replica that is slow to catch
 * up goes back to the end of the queue. */
static uint64_t
unused_until_ms(struct borrower *borrower, const struct loan_view *view)
{
    if (borrower->waiters != NULL || borrower->commits != NULL) {
        borrower->idle_ms = 0;
        return borrower->granted_ms + view->silence_ms;
    }
    if (borrower->idle_ms == 0)
        borrower->idle_ms = view->now_ms;
    return view->retiring ? 0 : borrower->idle_ms + IDLE_MS;
}

static void
loan_ask(struct borrower *borrower, const struct loan_view *view)
{
    borrower->state = BORROW_ASKED;
    borrower->loan = (borrower->loan > view->first_loan ? borrower->loan : view->first_loan) + 1;
    borrower->term = view->term;
    borrower->leader = view->leader;
    borrower->sequence = borrower->queued = borrower->sent = borrower->applied = 0;
    borrower->renew_ms = borrower->idle_ms = 0;
}

static void
view_note(struct borrower *borrower, const struct loan_view *view)
{
    borrower->has_leader = view->leader != 0;
    if (borrower->has_leader)
        borrower->doubt_ns = 0;
    if (borrower->state != BORROW_NONE &&
        (view->term != borrower->term || view->leader != borrower->leader))
        loan_lose(borrower, loan_ended());
}

void
borrower__turn(struct changes *changes, const struct loan_view *view, struct loan_report *report)
{
    struct borrower *borrower = &changes->borrower;
    struct loan_message message;

    view_note(borrower, view);
    report->waits = borrower->waiters != NULL || borrower->commits != NULL;
    report->writes = borrower->state == BORROW_OPEN;
    if (!records_send(borrower, view)) {
        loan_report_wake(report, view->now_ms + 1);
        return;
    }
    if (borrower->state == BORROW_GRANTED && view->now_ms >= unused_until_ms(borrower, view))
        borrower->state = BORROW_RETURNED;
    if (borrower->state == BORROW_RETURNED) {
        message = message_of(borrower, LOAN_RELEASE);
        (void)view->send(view->context, &message);
        borrower->state = BORROW_NONE;
    }
    if (borrower->state == BORROW_NONE && borrower->txn == NULL && view->leader != 0 &&
        (borrower->waiters != NULL || borrower->asks_ahead))
        loan_ask(borrower, view);
    borrower->asks_ahead = false;
    if (borrower->state != BORROW_NONE && view->now_ms >= borrower->renew_ms) {
        message = message_of(borrower, borrower->state == BORROW_ASKED ? LOAN_ASK : LOAN_RENEW);
        (void)view->send(view->context, &message);
        borrower->renew_ms = view->now_ms + view->renew_ms;
    }
    if (borrower->state != BORROW_NONE)
        loan_report_wake(report, borrower->renew_ms);
    if (borrower->state == BORROW_GRANTED)
        loan_report_wake(report, unused_until_ms(borrower, view));
    /* The return of a commit does not wake the loop, and leaves the next loan idle. */
    if (borrower->state == BORROW_GRANTED && borrower->commits != NULL)
        loan_report_wake(report, view->now_ms + IDLE_MS);
}

/* ---- begin ---- */

static uint32_t
wait_left_ms(const struct changes *changes, const struct borrow_wait *wait)
{
    uint64_t now_ns = wait->deadline_ns != 0 ? ftk_clock_ns() : 0;

    if (changes->options.place.manual || now_ns > wait->deadline_ns)
        return 0;
    if (wait->deadline_ns == 0)
        return UINT32_MAX;
    return (uint32_t)((wait->deadline_ns - now_ns + MS - 1) / MS);
}

static uint32_t
wait_slice_ms(const struct changes *changes, const struct borrow_wait *wait)
{
    uint32_t left_ms = wait_left_ms(changes, wait);

    return left_ms < SLICE_MS ? left_ms : SLICE_MS;
}

/* Without the mutex, after each slice of a wait.  errors: FTK_CANCELED. */
static ftk_status
wait_check(struct changes *changes, struct borrow_wait *wait)
{
    const struct changes_options *options = &changes->options;

    if (options->place.manual)
        wait->expired = options->pump == NULL || !options->pump(options->context);
    else
        wait->expired = wait_left_ms(changes, wait) == 0;
    return db_check_interrupted(changes->db);
}

static ftk_status
not_yet(void)
{
    return FTK_ANSWER(FTK_WOULDBLOCK, "the writer has no usable loan yet");
}

/* The mutex is held. */
static ftk_status
wait_timed_out(const struct changes *changes, const struct borrow_wait *wait)
{
    if (changes->lead_term == 0 && !changes->borrower.has_leader)
        return FTK_FAIL(FTK_TIMEOUT, "timed out after %u ms waiting for a leader: %.150s",
                        wait->timeout_ms, changes->refusal);
    return FTK_FAIL(FTK_TIMEOUT, "timed out after %u ms waiting for the leader's writer lock",
                    wait->timeout_ms);
}

/*
 * The mutex is held, and is released meanwhile.  Begin a local transaction at the state that the
 * loan names.  errors: FTK_WOULDBLOCK (the replica is not there yet, or the loan has ended).
 */
static ftk_status
loan_use(struct changes *changes, struct borrow_wait *wait, kiln_txn **txn_out)
{
    struct borrower *borrower = &changes->borrower;
    const uint64_t loan = borrower->loan, sequence = borrower->sequence;
    const uint32_t slice_ms = wait_slice_ms(changes, wait);
    kiln_txn *txn = NULL;
    ftk_status rc;

    ftk_mutex_unlock(&changes->mutex);
    rc = changes->options.outcome(changes->options.context, 0, sequence, slice_ms);
    if (rc == FTK_OK)
        rc = txn_begin_unlogged(changes->db, slice_ms, &txn);
    ftk_mutex_lock(&changes->mutex);
    if (rc != FTK_OK)
        return rc == FTK_TIMEOUT ? not_yet() : rc;
    if (borrower->state == BORROW_GRANTED && borrower->loan == loan) {
        /* A former leader may still have commits that are lost. */
        if (txn->snapshot.applied == sequence && changes->pending == NULL) {
            borrower->state = BORROW_OPEN;
            borrower->error.status = FTK_OK;
            borrower->txn = *txn_out = txn;
            changes->writer_term = borrower->term;
            changes->sink.forwards = txn->writer.logs = true;
            changes->sink.has_task = false;
            return FTK_OK;
        }
        borrower->state = BORROW_RETURNED;
    }
    ftk_mutex_unlock(&changes->mutex);
    txn_abort(txn);
    loop_wake(changes);
    ftk_mutex_lock(&changes->mutex);
    return not_yet();
}

/* The mutex is held, and is released meanwhile.  errors: FTK_WOULDBLOCK (call it again). */
static ftk_status
borrow_try(struct changes *changes, struct borrow_wait *wait, kiln_txn **txn_out)
{
    struct borrower *borrower = &changes->borrower;

    if (changes->stopped)
        return FTK_FAIL(FTK_NOT_LEADER, "%s", changes->refusal);
    if (wait->expired)
        return wait_timed_out(changes, wait);
    if (borrower->waiters == wait && borrower->state == BORROW_GRANTED)
        return loan_use(changes, wait, txn_out);
    if (!changes->options.place.manual)
        (void)ftk_cond_wait_until(&borrower->changed, &changes->mutex,
                                  ftk_clock_ns() + wait_slice_ms(changes, wait) * MS);
    return not_yet();
}

/* Wait in the queue.  It returns FTK_OK without a transaction if this replica is the leader. */
static ftk_status
borrow(struct changes *changes, struct borrow_wait *wait, kiln_txn **txn_out)
{
    struct borrower *borrower = &changes->borrower;
    struct borrow_wait **place = &borrower->waiters;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&changes->mutex);
    while (*place != NULL)
        place = &(*place)->next;
    wait->next = NULL;
    *place = wait;
    if (changes->lead_term == 0 && borrower->state != BORROW_GRANTED) {
        ftk_mutex_unlock(&changes->mutex);
        loop_wake(changes);
        ftk_mutex_lock(&changes->mutex);
    }
    while (rc == FTK_OK && changes->lead_term == 0 &&
           (rc = borrow_try(changes, wait, txn_out)) == FTK_WOULDBLOCK) {
        ftk_mutex_unlock(&changes->mutex);
        rc = wait_check(changes, wait);
        ftk_mutex_lock(&changes->mutex);
    }
    for (place = &borrower->waiters; *place != wait; place = &(*place)->next)
        continue;
    *place = wait->next;
    if (*txn_out == NULL)
        ftk_cond_broadcast(&borrower->changed);
    ftk_mutex_unlock(&changes->mutex);
    if (rc != FTK_OK)
        loop_wake(changes);
    return rc;
}

static void
borrowed_start(struct changes *changes, kiln_txn *txn, kiln_durability durability, uint64_t now_ns)
{
    if (durability == KILN_DURABILITY_DEFAULT)
        durability = changes->db->options.durability;
    txn->writer.durability = durability == KILN_LAZY ? KILN_LAZY : KILN_FULL;
    changes->borrower.is_eager =
        now_ns <= atomic_load(&changes->borrower.returned_ns) + IDLE_MS * MS;
}

ftk_status
borrower__begin(kiln_db *db, kiln_durability durability, uint32_t timeout_ms, kiln_txn **txn_out)
{
    struct changes *changes = (struct changes *)db->sink;
    const uint64_t now_ns = db->manual ? 0 : ftk_clock_ns();
    struct borrow_wait wait = {0};
    struct txn_timing timing = {0};
    ftk_status rc;

    *txn_out = NULL;
    if (timeout_ms == UINT32_MAX)
        timeout_ms = db->options.txn_timeout_ms;
    rc = txn_begin_here(db, durability, timeout_ms, txn_out);
    if (rc != FTK_NOT_LEADER)
        return rc;
    if (db->options.slow_txn_ms != 0)
        txn_timing_begin(&timing);
    wait.timeout_ms = timeout_ms > TIMEOUT_MS_MIN ? timeout_ms : TIMEOUT_MS_MIN;
    if (timeout_ms != UINT32_MAX && !db->manual)
        wait.deadline_ns = now_ns + wait.timeout_ms * MS;
    while (rc == FTK_NOT_LEADER) {
        rc = borrow(changes, &wait, txn_out);
        if (rc != FTK_OK || *txn_out != NULL)
            break;
        rc = txn_begin_here(db, durability, wait_left_ms(changes, &wait), txn_out);
    }
    if (rc == FTK_OK && changes->sink.forwards) {
        borrowed_start(changes, *txn_out, durability, now_ns);
        (*txn_out)->timing = timing;
    }
    return rc;
}

/* ---- records ---- */

/* The mutex is held. */
static ftk_status
open_check(const struct changes *changes)
{
    if (changes->stopped)
        return FTK_FAIL(FTK_NOT_LEADER, "%s", changes->refusal);
    if (changes->borrower.state == BORROW_OPEN)
        return FTK_OK;
    ftk_error_set(&changes->borrower.error);
    return changes->borrower.error.status;
}

/* Queue the buffered operations.  With `commit` they are the last, and the loan is used up. */
static ftk_status
record_queue(struct changes *changes, const kiln_txn *txn, struct db_commit *commit)
{
    struct borrower *borrower = &changes->borrower;
    struct loan_message message = {.step = commit != NULL ? LOAN_COMMIT : LOAN_RECORD,
                                   .grows = txn->writer.grows,
                                   .has_task = changes->sink.has_task,
                                   .bytes = {txn->writer.ops, txn->writer.ops_size}};
    struct loan_record *record;
    ftk_status rc = loan_record_new(&message, &record);

    if (rc != FTK_OK)
        return rc;
    ftk_mutex_lock(&changes->mutex);
    while ((rc = open_check(changes)) == FTK_OK &&
           borrower->queued - borrower->applied >= LOAN_WINDOW) {
        if (!changes__await(changes, &borrower->changed, 0))
            loan_lose(borrower, loan_ended());
    }
    if (rc == FTK_OK) {
        record->message.peer = borrower->leader;
        record->message.term = borrower->term;
        record->message.loan = borrower->loan;
        record->message.sequence = borrower->sequence;
        record->message.count = borrower->queued++;
        loan_records_add(&borrower->outbox, record);
        record = NULL;
    }
    if (rc == FTK_OK && commit != NULL) {
        commit->loan = borrower->loan;
        commit->next = borrower->commits;
        borrower->commits = commit;
        borrower->state = BORROW_NONE;
        borrower->asks_ahead = borrower->is_eager;
        borrower->txn = NULL;
    }
    ftk_mutex_unlock(&changes->mutex);
    ftk_free(record);
    loop_wake(changes);
    return rc;
}

ftk_status
borrower__fragment(struct changes *changes, kiln_txn *txn)
{
    return record_queue(changes, txn, NULL);
}

ftk_status
borrower__commit(struct changes *changes, kiln_txn *txn, struct db_commit *commit)
{
    ftk_status rc = FTK_NEW(&commit->refusal);

    commit->snapshot.applied = txn->snapshot.applied + 1;
    return rc != FTK_OK ? rc : record_queue(changes, txn, commit);
}

void
borrower__end(struct changes *changes)
{
    struct borrower *borrower = &changes->borrower;
    bool aborted;

    changes->sink.forwards = false;
    ftk_mutex_lock(&changes->mutex);
    aborted = borrower->txn != NULL;
    borrower->txn = NULL;
    if (aborted && borrower->state == BORROW_OPEN)
        borrower->state = BORROW_RETURNED;
    ftk_mutex_unlock(&changes->mutex);
    if (aborted)
        loop_wake(changes);
}

/* ---- the outcome ---- */

/* The mutex is held.  With a leader, the log is sure to decide the commit.  Without one, all
 * commits share one deadline, because one thread waits for all receipts in turn. */
static bool
outcome_may_come(struct changes *changes)
{
    const struct changes_options *options = &changes->options;
    struct borrower *borrower = &changes->borrower;

    if (changes->stopped)
        return false;
    if (options->place.manual)
        return changes__await(changes, NULL, 0);
    if (borrower->has_leader || changes->lead_term != 0)
        return true;
    if (borrower->doubt_ns == 0)
        borrower->doubt_ns = ftk_clock_ns() + PATIENCE_DOUBTS * (options->doubt_ms * MS);
    return ftk_clock_ns() < borrower->doubt_ns;
}

static bool
is_refused(const struct ftk_error *refusal)
{
    return refusal != NULL && refusal->status != FTK_OK;
}

ftk_status
borrower__outcome(struct changes *changes, uint64_t term, uint64_t sequence,
                  const struct ftk_error *refusal)
{
    uint32_t slice_ms = 0; /* the deadline may have passed already */
    ftk_status rc;

    do {
        ftk_mutex_unlock(&changes->mutex);
        rc = changes->options.outcome(changes->options.context, term, sequence, slice_ms);
        ftk_mutex_lock(&changes->mutex);
        slice_ms = SLICE_MS;
    } while (rc == FTK_TIMEOUT && !is_refused(refusal) && outcome_may_come(changes));
    if (is_refused(refusal)) {
        ftk_error_set(refusal); /* the sequence may belong to another commit by now */
        return refusal->status;
    }
    if (rc == FTK_NOTFOUND)
        return loan_ended();
    if (rc != FTK_OK)
        return FTK_FAIL(FTK_IN_DOUBT,
                        "no leader has confirmed commit %" PRIu64 " of term %" PRIu64
                        "; it may or may not take effect (see kiln_token_wait)",
                        sequence, term);
    return FTK_OK;
}

ftk_status
borrower__wait(struct changes *changes, struct db_commit *commit)
{
    struct borrower *borrower = &changes->borrower;
    struct db_commit **place = &borrower->commits;
    ftk_status rc;

    ftk_mutex_lock(&changes->mutex);
    rc = borrower__outcome(changes, commit->term, commit->snapshot.applied, commit->refusal);
    while (*place != commit)
        place = &(*place)->next;
    *place = commit->next;
    ftk_mutex_unlock(&changes->mutex);
    if (!changes->options.place.manual)
        atomic_store(&borrower->returned_ns, ftk_clock_ns());
    return rc;
}
