/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/writer_queue.c -- one writer at a time, first come, first served. */
#include "engine/txn/db_state.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/process.h"

ftk_status
db_check_canceled(kiln_db *db)
{
    int polled = atomic_load_explicit(&db->handle->cancel_socket, memory_order_relaxed);

    return polled != 0 ? ftk_cancel_check(polled) : FTK_OK;
}

ftk_status
db_check_interrupted(kiln_db *db)
{
    ftk_status rc = db_check_canceled(db);

    if (rc != FTK_OK)
        return rc;
    atomic_fetch_add(&db->open_txns, 1); /* the callback must not close the database */
    rc = ftk_interrupt_check();
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

static bool
is_interruptible(kiln_db *db)
{
    return ftk_interrupt_is_set() || atomic_load(&db->handle->cancel_socket) != 0;
}

static ftk_status
interrupt_poll(void *db)
{
    return db_check_interrupted(db);
}

ftk_status
db_checkpoint_interruptible(kiln_db *db, bool forced)
{
    return checkpointer_run_polling(db->checkpointer, forced,
                                    is_interruptible(db) ? interrupt_poll : NULL, db);
}

static void
queue_remove(kiln_db *db, struct writer_wait *wait)
{
    struct writer_wait **at = &db->queue_first;
    struct writer_wait *last = NULL;

    while (*at != wait) {
        FTK_ASSERT(*at != NULL); /* who was not granted the turn is in the queue */
        last = *at;
        at = &(*at)->next;
    }
    *at = wait->next;
    if (db->queue_last == wait)
        db->queue_last = last;
}

static void
queue_append(kiln_db *db, struct writer_wait *wait)
{
    ftk_cond_init(&wait->cond);
    wait->ticket = db->queue_asked;
    if (db->queue_last != NULL)
        db->queue_last->next = wait;
    else
        db->queue_first = wait;
    db->queue_last = wait;
}

/* Nobody of the program has the turn, or waits for it in front of this one (NULL: at all). */
static bool
is_first_of_program(const kiln_db *db, const struct writer_wait *wait)
{
    const struct writer_wait *other = db->queue_first;

    while (other != wait && (other->worker || other->guest))
        other = other->next;
    return db->queue_unbidden && other == wait;
}

/*
 * Poll for an interrupt.  The callback may begin a write transaction itself, so the waiter leaves
 * the queue meanwhile, and then returns to the place of its ticket.
 */
static ftk_status
queue_poll(kiln_db *db, struct writer_wait *wait)
{
    struct writer_wait **at = &db->queue_first;
    ftk_status rc;

    queue_remove(db, wait);
    ftk_mutex_unlock(&db->queue_mutex);
    rc = db_check_interrupted(db);
    ftk_mutex_lock(&db->queue_mutex);
    if (rc != FTK_OK)
        return rc;
    if (!db->queue_busy) {
        db->queue_busy = wait->granted = true;
        db->queue_unbidden = wait->guest;
        return FTK_OK;
    }
    while (*at != NULL && (*at)->ticket < wait->ticket)
        at = &(*at)->next;
    wait->next = *at;
    *at = wait;
    if (wait->next == NULL)
        db->queue_last = wait;
    return FTK_OK;
}

ftk_status
db_writer_lock(kiln_db *db, uint32_t timeout_ms)
{
    struct writer_wait wait = {0};
    uint64_t since_ns, deadline = 0;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&db->queue_mutex);
    db->queue_asked++;
    wait.guest = db->queue_guest != 0 && db->queue_guest == ftk_thread_id();
    if (!db->queue_busy) {
        db->queue_busy = true;
        db->queue_unbidden = wait.guest;
        ftk_mutex_unlock(&db->queue_mutex);
        return FTK_OK;
    }
    if (wait.guest || is_first_of_program(db, NULL))
        timeout_ms = UINT32_MAX;
    if (timeout_ms == 0) {
        ftk_mutex_unlock(&db->queue_mutex);
        return FTK_FAIL(FTK_TIMEOUT, "another write transaction is active");
    }
    since_ns = ftk_clock_ns();
    if (timeout_ms != UINT32_MAX)
        deadline = since_ns + (uint64_t)timeout_ms * 1000000;
    wait.thread = ftk_thread_id();
    queue_append(db, &wait);
    while (!wait.granted && rc == FTK_OK) {
        if (wait.thread == db->queue_dismissed) {
            queue_remove(db, &wait);
            rc = FTK_FAIL(FTK_CANCELED, "the database is being closed");
            break;
        }
        const bool forever = timeout_ms == UINT32_MAX || is_first_of_program(db, &wait);
        const bool polls = is_interruptible(db);
        const uint64_t poll_ns = polls ? ftk_clock_ns() + FTK_INTERRUPT_POLL_NS : 0;

        if (polls && (forever || poll_ns < deadline)) {
            if (!ftk_cond_wait_until(&wait.cond, &db->queue_mutex, poll_ns) && !wait.granted)
                rc = queue_poll(db, &wait);
        } else if (forever) {
            ftk_cond_wait(&wait.cond, &db->queue_mutex);
        } else if (!ftk_cond_wait_until(&wait.cond, &db->queue_mutex, deadline) && !wait.granted &&
                   !is_first_of_program(db, &wait)) {
            queue_remove(db, &wait);
            rc = FTK_FAIL(FTK_TIMEOUT, "timed out after %u ms waiting for the writer lock",
                          timeout_ms);
            break;
        }
    }
    ftk_mutex_unlock(&db->queue_mutex);
    ftk_stall_end(&db->stalls, FTK_STALL_WRITER, since_ns);
    ftk_cond_release(&wait.cond);
    return rc;
}

ftk_status
db_writer_lock_inside(kiln_db *db)
{
    const struct ftk_interrupt before = ftk_interrupt_set(NULL, NULL);
    ftk_status rc = db_writer_lock(db, UINT32_MAX);

    (void)ftk_interrupt_set(before.interrupted, before.context);
    return rc;
}

ftk_status
db_writer_lock_background(kiln_db *db, const _Atomic bool *ending)
{
    struct writer_wait wait = {.worker = true};

    ftk_mutex_lock(&db->queue_mutex);
    if (!db->queue_busy) {
        db->queue_busy = db->queue_unbidden = true;
        ftk_mutex_unlock(&db->queue_mutex);
        return FTK_OK;
    }
    queue_append(db, &wait);
    while (!wait.granted && !atomic_load(ending))
        ftk_cond_wait(&wait.cond, &db->queue_mutex);
    if (!wait.granted)
        queue_remove(db, &wait);
    ftk_mutex_unlock(&db->queue_mutex);
    ftk_cond_release(&wait.cond);
    return wait.granted ? FTK_OK : FTK_ANSWER(FTK_CANCELED, "the database is being closed");
}

void
db_writer_wake_worker(kiln_db *db)
{
    ftk_mutex_lock(&db->queue_mutex);
    for (struct writer_wait *wait = db->queue_first; wait != NULL; wait = wait->next)
        if (wait->worker)
            ftk_cond_signal(&wait->cond);
    ftk_mutex_unlock(&db->queue_mutex);
}

uint64_t
db_writer_asked(kiln_db *db)
{
    uint64_t asked;

    ftk_mutex_lock(&db->queue_mutex);
    asked = db->queue_asked;
    ftk_mutex_unlock(&db->queue_mutex);
    return asked;
}

void
db_writer_unlock(kiln_db *db)
{
    void (*unlocked)(kiln_db *db) = db->unlocked;

    db->unlocked = NULL;
    ftk_mutex_lock(&db->queue_mutex);
    struct writer_wait *first = db->queue_first;
    FTK_ASSERT(db->queue_busy && (first == NULL) == (db->queue_last == NULL));
    db->queue_unbidden = first != NULL && (first->worker || first->guest);
    if (first != NULL) { /* handed over: nobody can overtake */
        db->queue_first = first->next;
        if (db->queue_first == NULL)
            db->queue_last = NULL;
        FTK_ASSERT(!first->granted);
        first->granted = true;
        ftk_cond_signal(&first->cond);
    } else {
        db->queue_busy = false;
    }
    ftk_mutex_unlock(&db->queue_mutex);
    if (FTK_UNLIKELY(unlocked != NULL))
        unlocked(db);
}

bool
db_writer_is_awaited(kiln_db *db)
{
    bool awaited;

    ftk_mutex_lock(&db->queue_mutex);
    awaited = db->queue_first != NULL;
    ftk_mutex_unlock(&db->queue_mutex);
    return awaited;
}

void
db_writer_guest(kiln_db *db, uint32_t thread)
{
    ftk_mutex_lock(&db->queue_mutex);
    db->queue_guest = thread;
    ftk_mutex_unlock(&db->queue_mutex);
}

void
db_writer_dismiss(kiln_db *db, uint32_t thread)
{
    ftk_mutex_lock(&db->queue_mutex);
    db->queue_dismissed = thread;
    for (struct writer_wait *wait = db->queue_first; wait != NULL; wait = wait->next)
        if (wait->thread == thread)
            ftk_cond_signal(&wait->cond);
    ftk_mutex_unlock(&db->queue_mutex);
}
