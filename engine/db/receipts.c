/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/receipts.c -- see engine/db/receipts.h. */
#include "engine/db/receipts.h"

#include "engine/txn/db_sink.h"
#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"

enum {
    UNDECIDED_BYTES_MAX = 64 << 20,
    /* A program with so many uncollected receipts is streaming commits.  See round_gather. */
    STREAM_RECEIPTS = 32,
    GATHER_COMMITS = 128,
    GATHER_PAUSE_NS = 250000,
};

struct receipt {
    kiln_receipt public; /* first */
    struct receipts *queue;
    struct pending_commit commit; /* `db` is NULL if there is nothing to finish */
    uint64_t number, bytes;
    struct ftk_error error; /* the result, once it is decided */
    /* guarded by the mutex */
    struct receipt *next;
    bool watched, collected, freed;
};

/* The program has the other socket of the pair. */
struct listener {
    struct listener *next;
    int descriptor;
};

struct receipts {
    struct ftk_job job;
    unsigned forks;
    struct ftk_mutex mutex; /* guards the rest */
    struct ftk_cond decision, urgency;
    struct receipt *first, *last; /* the undecided ones */
    uint64_t started, decided;    /* numbers of receipts */
    uint64_t awaited;             /* the highest for which a thread has blocked */
    uint64_t wake_number;         /* the lowest for which one blocks now; UINT64_MAX: none */
    uint64_t bytes;               /* of the undecided ones */
    uint64_t uncollected;
    uint64_t holders; /* the database, and each receipt that the program has */
    bool deciding;
    struct listener *listeners;
};

/* ---- deciding; the mutex is held ---- */

static void
listener_remove(struct listener **link)
{
    struct listener *listener = *link;

    *link = listener->next;
    ftk_cancel_now(listener->descriptor); /* a forked child may have a copy */
    ftk_cancel_close(listener->descriptor);
    ftk_free(listener);
}

/* It also drops the sockets that the program has closed. */
static void
listeners_notify(struct receipts *queue)
{
    for (struct listener **link = &queue->listeners; *link != NULL;) {
        if (ftk_cancel_notify((*link)->descriptor))
            link = &(*link)->next;
        else
            listener_remove(link);
    }
}

static void
first_decide(struct receipts *queue)
{
    struct receipt *receipt = queue->first;

    ftk_mutex_unlock(&queue->mutex);
    const ftk_status rc = receipt->commit.db != NULL ? txn_commit_finish(&receipt->commit) : FTK_OK;

    if (rc != FTK_OK)
        ftk_error_copy(&receipt->error, rc);
    ftk_mutex_lock(&queue->mutex);
    FTK_ASSERT(receipt == queue->first && receipt->number == queue->decided + 1); /* 1 */
    FTK_ASSERT(queue->bytes >= receipt->bytes);
    queue->first = receipt->next;
    queue->decided++;
    queue->bytes -= receipt->bytes;
    if (queue->decided >= queue->wake_number) {
        queue->wake_number = UINT64_MAX;
        ftk_cond_broadcast(&queue->decision);
    }
    if (receipt->watched)
        listeners_notify(queue);
    if (receipt->freed)
        ftk_free(receipt);
}

/*
 * A fast device would sync for every few commits of a stream, which costs CPU time and wears the
 * device.  So a round waits for more, until one of these holds:
 * - it has GATHER_COMMITS;
 * - a thread blocks for one of them;
 * - the stream pauses.
 */
static void
round_gather(struct receipts *queue)
{
    uint64_t seen = 0;

    if (queue->uncollected < STREAM_RECEIPTS)
        return;
    while (seen < queue->started && queue->awaited <= queue->decided &&
           queue->started - queue->decided < GATHER_COMMITS) {
        seen = queue->started;
        (void)ftk_cond_wait_until(&queue->urgency, &queue->mutex, ftk_clock_ns() + GATHER_PAUSE_NS);
    }
}

static uint64_t
queue_run(void *context)
{
    struct receipts *queue = context;

    ftk_mutex_lock(&queue->mutex);
    FTK_ASSERT(queue->deciding); /* 2 */
    while (queue->first != NULL) {
        round_gather(queue);
        for (const uint64_t last = queue->started; queue->decided < last;)
            first_decide(queue);
    }
    FTK_ASSERT(queue->decided == queue->started && queue->bytes == 0);
    queue->deciding = false;
    ftk_mutex_unlock(&queue->mutex);
    return 0;
}

/* Returns false if the deadline has passed first. */
static bool
decision_await(struct receipts *queue, uint64_t number, uint64_t deadline_ns)
{
    FTK_ASSERT(number <= queue->decided || queue->deciding); /* 2 */
    if (number > queue->awaited) {
        queue->awaited = number;
        ftk_cond_signal(&queue->urgency);
    }
    while (queue->decided < number) {
        if (number < queue->wake_number)
            queue->wake_number = number;
        if (deadline_ns == UINT64_MAX)
            ftk_cond_wait(&queue->decision, &queue->mutex);
        else if (!ftk_cond_wait_until(&queue->decision, &queue->mutex, deadline_ns))
            break;
    }
    return queue->decided >= number;
}

/* ---- the queue's life ---- */

static void
queue_leave_and_unlock(struct receipts *queue)
{
    const bool is_last = --queue->holders == 0;

    ftk_mutex_unlock(&queue->mutex);
    if (!is_last)
        return;
    FTK_ASSERT(queue->first == NULL && queue->uncollected == 0); /* 5 */
    ftk_cond_release(&queue->decision);
    ftk_cond_release(&queue->urgency);
    ftk_mutex_release(&queue->mutex);
    ftk_free(queue);
}

static void
queue_close(struct receipts *queue)
{
    ftk_job_close(&queue->job);
    ftk_mutex_lock(&queue->mutex);
    while (queue->listeners != NULL)
        listener_remove(&queue->listeners);
    queue_leave_and_unlock(queue);
}

static ftk_status
queue_get(kiln_db *handle, struct receipts **queue_out)
{
    struct receipts *queue = NULL;
    ftk_status rc = FTK_OK;

    *queue_out = atomic_load(&handle->receipts);
    if (*queue_out != NULL)
        return FTK_OK;
    FTK_TRY(FTK_NEW(&queue));
    ftk_mutex_init(&queue->mutex);
    ftk_cond_init(&queue->decision);
    ftk_cond_init(&queue->urgency);
    queue->forks = ftk_forks();
    queue->holders = 1;
    queue->wake_number = UINT64_MAX;
    if (!handle->manual)
        (void)ftk_job_open(&queue->job, "kiln-commit", FTK_JOB_OPTIONAL, queue_run, queue);
    if (atomic_compare_exchange_strong(&handle->receipts, queue_out, queue))
        *queue_out = queue;
    else
        queue_close(queue);
out:
    return rc;
}

void
receipts_drain(kiln_db *handle)
{
    struct receipts *queue = atomic_load(&handle->receipts);

    if (queue == NULL)
        return;
    ftk_mutex_lock(&queue->mutex);
    (void)decision_await(queue, queue->started, UINT64_MAX);
    ftk_mutex_unlock(&queue->mutex);
}

void
receipts_close(kiln_db *handle)
{
    receipts_drain(handle);
    struct receipts *queue = atomic_exchange(&handle->receipts, NULL);

    if (queue != NULL)
        queue_close(queue);
}

/* ---- the program's calls ---- */

/* What a commit keeps until it is published.  The commit itself adds a page of the catalog. */
static uint64_t
commit_bytes(const kiln_txn *txn)
{
    uint64_t pages = 1;

    for (size_t i = 0; i < txn->writer.dead.count; i++)
        pages += space_extent_count(txn->writer.dead.items[i]);
    return pages * txn->db->page_bytes + txn->writer.ops_size;
}

static ftk_status
commit_start(kiln_txn *txn, struct receipt *receipt)
{
    const struct db_sink *sink = txn->db->sink;

    receipt->bytes = commit_bytes(txn);
    const ftk_status rc = txn_commit_start(txn, &receipt->commit);

    if (rc == FTK_OK && receipt->commit.awaits == AWAITS_SINK && sink->ops->token != NULL)
        sink->ops->token(receipt->commit.commit, &receipt->public.term, &receipt->public.sequence);
    return rc;
}

static void
queue_add(struct receipts *queue, struct receipt *receipt)
{
    ftk_mutex_lock(&queue->mutex);
    *(queue->first != NULL ? &queue->last->next : &queue->first) = receipt;
    queue->last = receipt;
    receipt->queue = queue;
    receipt->number = ++queue->started;
    queue->bytes += receipt->bytes;
    queue->uncollected++;
    queue->holders++;
    if (!queue->deciding) {
        queue->deciding = true;
        ftk_mutex_unlock(&queue->mutex);
        if (!ftk_job_wake(&queue->job))
            (void)queue_run(queue);
        return;
    }
    while (queue->bytes > UNDECIDED_BYTES_MAX && queue->decided + 1 < receipt->number) /* 3 */
        (void)decision_await(queue, queue->decided + 1, UINT64_MAX);
    ftk_mutex_unlock(&queue->mutex);
}

ftk_status
receipts_commit(kiln_db *handle, kiln_txn *txn, kiln_receipt **receipt_out)
{
    struct receipt *receipt = NULL;
    struct receipts *queue;
    ftk_status rc;

    FTK_TRY(queue_get(handle, &queue));
    FTK_TRY(FTK_NEW(&receipt));
    if (txn != NULL && txn->write) {
        kiln_txn *writer = txn;

        txn = NULL; /* it is gone after an error too */
        FTK_TRY(commit_start(writer, receipt));
    }
    queue_add(queue, receipt);
    *receipt_out = &receipt->public;
    receipt = NULL;
out:
    if (txn != NULL) { /* a reader, or a writer that has got no receipt */
        rc = db_answer(handle, rc);
        txn_abort(txn);
    }
    ftk_free(receipt);
    return rc;
}

/* The mutex is held. */
static void
receipt_collect(struct receipt *receipt)
{
    if (!receipt->collected)
        receipt->queue->uncollected--;
    receipt->collected = true;
}

ftk_status
receipt_wait(kiln_receipt *public, uint32_t timeout_ms)
{
    struct receipt *receipt = (struct receipt *)public;
    struct receipts *queue = receipt->queue;
    uint64_t deadline_ns = UINT64_MAX;

    if (queue->forks != ftk_forks())
        return FTK_FAIL(FTK_STATE, "a receipt cannot be used in the child of a fork");
    if (timeout_ms != 0 && timeout_ms != UINT32_MAX)
        deadline_ns = ftk_clock_ns() + timeout_ms * UINT64_C(1000000);
    ftk_mutex_lock(&queue->mutex);
    const bool is_decided = timeout_ms == 0 ? queue->decided >= receipt->number
                                            : decision_await(queue, receipt->number, deadline_ns);

    if (is_decided)
        receipt_collect(receipt);
    else
        receipt->watched = true;
    ftk_mutex_unlock(&queue->mutex);
    if (!is_decided)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the commit has no result yet");
    if (receipt->error.status != FTK_OK)
        ftk_error_set(&receipt->error);
    return receipt->error.status;
}

void
receipt_free(kiln_receipt *public)
{
    struct receipt *receipt = (struct receipt *)public;

    if (receipt == NULL || receipt->queue->forks != ftk_forks())
        return;
    struct receipts *queue = receipt->queue;

    ftk_mutex_lock(&queue->mutex);
    FTK_ASSERT(!receipt->freed);
    receipt_collect(receipt);
    receipt->freed = true;
    if (queue->decided >= receipt->number)
        ftk_free(receipt);
    queue_leave_and_unlock(queue);
}

ftk_status
receipts_descriptor(kiln_db *handle, int *descriptor_out)
{
    struct listener *listener = NULL;
    struct receipts *queue;
    ftk_status rc;

    FTK_TRY(db_check_caller(handle));
    FTK_TRY(queue_get(handle, &queue));
    FTK_TRY(FTK_NEW(&listener));
    if (ftk_cancel_open(&listener->descriptor, descriptor_out) != FTK_OK)
        FTK_TRY(FTK_FAIL_OS(FTK_NOMEM, ftk_error_last()->os_errno,
                            "cannot create a socket for receipts: out of descriptors"));
    ftk_mutex_lock(&queue->mutex);
    for (struct listener **link = &queue->listeners; *link != NULL;) {
        if (ftk_cancel_check((*link)->descriptor) == FTK_OK)
            link = &(*link)->next;
        else
            listener_remove(link);
    }
    listener->next = queue->listeners;
    queue->listeners = listener;
    listener = NULL;
    ftk_mutex_unlock(&queue->mutex);
out:
    ftk_free(listener);
    return db_answer(handle, rc);
}
