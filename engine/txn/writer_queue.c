/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/writer_queue.c -- the writer lock.
 *
 * Waking a thread takes longer than a small transaction.  So a running thread may take a free lock
 * ahead of the waiters in the queue (it overtakes them), until the first waiter is due.
 *
 * Invariants
 * 1. Waiters get the lock in order of arrival.
 * 2. No thread overtakes a waiter that is due.  A waiter is due after WAIT_NS, or SLICE_NS after
 *    the one ahead of it if that is later.  It is due earlier in these cases:
 *    - a part of its timeout has passed, so that overtaking does not use up the timeout;
 *    - it is a background thread or the guest, or waits only for those: at once;
 *    - it is the first, and one transaction has kept it waiting for LONG_NS.
 * 3. No waiter is due before one ahead of it, so only the first needs to be checked.
 * 4. While the lock is free, the first waiter is awake, has been signalled, or wakes in NAP_NS.
 *
 * Of the waiters only the first spins.  What it sees decides its next step:
 *
 *     the lock stays free                   it takes the lock
 *     one transaction keeps the lock        it sleeps until the release
 *     running threads keep the lock in use  it naps, so that their releases need no system call
 *
 * Its last nap ends shortly before it is due, so the lock usually passes to a running thread.
 * writer_mode.h decides whether one running thread keeps the lock in use, or several take turns.
 */
#include <string.h>

#include "engine/txn/db_state.h"
#include "engine/txn/writer_observer.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/process.h"
#include "ftk/spin.h"
#include "rfl/rfl_hold.h"

enum {
    WAIT_NS = 1000000,
    SLICE_NS = 500000, /* passing the lock to a sleeping thread costs about a tenth of this */
    LONG_NS = 200000,
    TIMEOUT_PART = 16,
    NAP_NS = 100000,
    WAKE_NS = 100000, /* a sleep may end so much too late */
    SPIN_NS = 20000,
    SPIN_TURNS = 4 * FTK_SPIN_BRIEF, /* ends a spin if the clock is simulated */
    PATIENCE_NS = 5000,              /* for the last holder to come back */
    OVERTAKES = 3,                   /* so many show that running threads keep the lock in use */
};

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
    if (db->log != NULL && !db->read_only) /* a new follower announces itself with a checkpoint */
        rfl_hold_refresh(db->log);
    return checkpointer_run_polling(db->checkpointer, forced,
                                    is_interruptible(db) ? interrupt_poll : NULL, db);
}

/* ---- the queue; all with queue_mutex --------------------------------------------------------- */

static bool
is_busy(const kiln_db *db)
{
    return atomic_load_explicit(&db->queue_busy, memory_order_relaxed);
}

static uint32_t
grants_get(const kiln_db *db)
{
    return atomic_load_explicit(&db->queue_grants, memory_order_relaxed);
}

static bool
is_granted(const struct writer_wait *wait)
{
    return atomic_load_explicit(&wait->granted, memory_order_relaxed);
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

/* Insert a waiter at the place of its ticket.  Those ahead of it become due no later than it. */
static void
queue_insert(kiln_db *db, struct writer_wait *wait)
{
    struct writer_wait **at = &db->queue_first, *last = db->queue_last;

    if (last != NULL && last->ticket <= wait->ticket && last->due_ns <= wait->due_ns)
        at = &last->next;
    for (; *at != NULL && (*at)->ticket <= wait->ticket; at = &(*at)->next)
        if ((*at)->due_ns > wait->due_ns)
            (*at)->due_ns = wait->due_ns;
    wait->next = *at;
    *at = wait;
    if (wait->next == NULL)
        db->queue_last = wait;
    else if (wait->due_ns > wait->next->due_ns)
        wait->due_ns = wait->next->due_ns;
}

static void
lock_take(kiln_db *db, uint32_t thread, int processor, bool unbidden)
{
    FTK_ASSERT(!is_busy(db));
    atomic_store_explicit(&db->queue_busy, true, memory_order_relaxed);
    atomic_store_explicit(&db->queue_grants, grants_get(db) + 1, memory_order_relaxed);
    db->queue_unbidden = unbidden;
    db->queue_processor = processor;
    if (thread == db->queue_holders[0]) {
        db->queue_returns[0]++;
        return;
    }
    db->queue_returns[1] += thread == db->queue_holders[1];
    db->queue_holders[1] = db->queue_holders[0];
    db->queue_holders[0] = thread;
}

static void
first_grant(kiln_db *db)
{
    struct writer_wait *first = db->queue_first;

    FTK_ASSERT(!is_granted(first));
    queue_remove(db, first);
    lock_take(db, first->thread, first->processor, first->worker || first->guest);
    atomic_store_explicit(&first->granted, true, memory_order_relaxed);
    ftk_cond_signal(&first->cond);
}

/* Invariants 2 and 4: grant a free lock to a first waiter that is due, or else wake it. */
FTK_INLINE void
queue_serve(kiln_db *db)
{
    struct writer_wait *first = db->queue_first;
    uint64_t now_ns;

    FTK_ASSERT((first == NULL) == (db->queue_last == NULL));
    if (FTK_LIKELY(first == NULL) || is_busy(db))
        return;
    FTK_ASSERT(first->next == NULL || first->due_ns <= first->next->due_ns);
    now_ns = ftk_clock_ns();
    if (first->due_ns <= now_ns || now_ns - db->queue_free_ns >= LONG_NS) {
        first_grant(db);
    } else if (first->wake_ns > now_ns + NAP_NS) {
        first->wake_ns = 0;
        ftk_cond_signal(&first->cond);
    }
    db->queue_free_ns = now_ns;
}

static void
queue_enter(kiln_db *db, struct writer_wait *wait)
{
    queue_insert(db, wait);
    queue_serve(db);
}

static void
queue_leave(kiln_db *db, struct writer_wait *wait)
{
    queue_remove(db, wait);
    queue_serve(db);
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

/* ---- waiting --------------------------------------------------------------------------------- */

static uint64_t
earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

/* Spinning can succeed only while the holder runs on another processor. */
static bool
may_spin(const kiln_db *db, int processor)
{
    return processor < 0 || processor != db->queue_processor;
}

/*
 * Release the mutex and spin until the waiter has the lock, the lock has been free for patience_ns,
 * others have acquired it OVERTAKES times, or it is held at end_ns.  True: it has stayed free.
 */
static bool
lock_watch(kiln_db *db, const struct writer_wait *wait, uint64_t patience_ns, uint64_t end_ns)
{
    const uint32_t grants_first = grants_get(db);
    uint32_t grants = grants_first;
    uint64_t now_ns, busy_ns;

    ftk_mutex_unlock(&db->queue_mutex);
    now_ns = busy_ns = ftk_clock_ns();
    for (unsigned turn = 0; turn < SPIN_TURNS && !is_granted(wait); turn++) {
        if (is_busy(db) || grants_get(db) != grants) {
            if (grants_get(db) - grants_first >= OVERTAKES)
                break;
            grants = grants_get(db);
            busy_ns = now_ns;
            if (now_ns >= end_ns)
                break;
        } else if (now_ns - busy_ns >= patience_ns) {
            break;
        }
        ftk_cpu_relax();
        now_ns = ftk_clock_ns();
    }
    ftk_spin_lock(&db->queue_mutex);
    return !is_busy(db) && grants_get(db) == grants;
}

/* While the lock moves between running threads, a thread spins before it enters the queue. */
static bool
spin_outside(kiln_db *db, const struct writer_wait *wait, uint64_t since_ns)
{
    if (db->queue_mode.stays || db->queue_unbidden || !may_spin(db, wait->processor) ||
        !lock_watch(db, wait, 0, since_ns + SPIN_NS))
        return false;
    queue_serve(db);
    if (is_busy(db))
        return false;
    lock_take(db, wait->thread, wait->processor, false);
    return true;
}

/* Since the waiter's last sleep began, running threads have kept the lock in use without it. */
static bool
is_spare(const kiln_db *db, const struct writer_wait *wait)
{
    const size_t holder = db->queue_mode.stays ? 0 : 1;

    return db->queue_returns[holder] - wait->returns[holder] >= OVERTAKES;
}

/* One step of the first waiter.  Returns when its sleep is to end: 0 for no sleep, and UINT64_MAX
 * for the release. */
static uint64_t
first_step(kiln_db *db, struct writer_wait *wait, uint64_t now_ns)
{
    const uint32_t grants = grants_get(db);
    bool is_free = !is_busy(db);

    FTK_ASSERT(wait == db->queue_first);
    if (wait->due_ns <= now_ns + WAKE_NS)
        wait->due_ns = 0;
    if (is_free || wait->due_ns == 0 || !is_spare(db, wait)) {
        const bool patient = wait->due_ns != 0 && (db->queue_mode.stays || is_spare(db, wait));

        if (may_spin(db, wait->processor) && (patient || !is_free))
            is_free = lock_watch(db, wait, patient ? PATIENCE_NS : 0, now_ns + SPIN_NS);
        if (is_granted(wait) || wait != db->queue_first) /* one ahead has returned from a poll */
            return 0;
        if (is_free) {
            first_grant(db);
            return 0;
        }
        if (grants_get(db) == grants)
            return UINT64_MAX;
        now_ns = ftk_clock_ns();
        if (wait->due_ns <= now_ns + WAKE_NS || !is_spare(db, wait))
            return 0;
    }
    return earlier(now_ns + NAP_NS, wait->due_ns - WAKE_NS);
}

static void
returns_note(const kiln_db *db, struct writer_wait *wait)
{
    memcpy(wait->returns, db->queue_returns, sizeof(wait->returns));
}

/* Wait until something may have changed.  False: limit_ns (UINT64_MAX: none) has been reached. */
static bool
wait_step(kiln_db *db, struct writer_wait *wait, uint64_t now_ns, uint64_t limit_ns)
{
    const bool first = wait == db->queue_first;
    uint64_t until_ns = now_ns < wait->first_ns ? wait->first_ns : UINT64_MAX;
    bool signalled = true;

    wait->processor = ftk_spin_processor();
    writer_mode_update(&db->queue_mode, grants_get(db), now_ns);
    if (first)
        until_ns = first_step(db, wait, now_ns);
    if (until_ns == 0 || wait->thread == db->queue_dismissed)
        return true;
    FTK_ASSERT(until_ns != UINT64_MAX || is_busy(db) || wait != db->queue_first);
    returns_note(db, wait);
    wait->wake_ns = until_ns;
    if (earlier(until_ns, limit_ns) == UINT64_MAX)
        ftk_cond_wait(&wait->cond, &db->queue_mutex);
    else
        signalled = ftk_cond_wait_until(&wait->cond, &db->queue_mutex, earlier(until_ns, limit_ns));
    wait->wake_ns = 0;
    if (!first)
        returns_note(db, wait);
    return signalled || until_ns < limit_ns;
}

/*
 * Poll for an interrupt.  The callback may begin a write transaction itself, so the waiter leaves
 * the queue meanwhile, and then returns to the place of its ticket.
 */
static ftk_status
queue_poll(kiln_db *db, struct writer_wait *wait)
{
    ftk_status rc;

    queue_leave(db, wait);
    ftk_mutex_unlock(&db->queue_mutex);
    rc = db_check_interrupted(db);
    ftk_mutex_lock(&db->queue_mutex);
    if (rc == FTK_OK)
        queue_enter(db, wait);
    return rc;
}

static uint64_t
due_time(const struct writer_wait *wait, uint32_t timeout_ms, uint64_t since_ns)
{
    const uint64_t alone_ns = since_ns + WAIT_NS, after_ns = wait->first_ns + SLICE_NS;

    return earlier(alone_ns > after_ns ? alone_ns : after_ns,
                   since_ns + (uint64_t)timeout_ms * 1000000 / TIMEOUT_PART);
}

/* The waiter is in the queue, and has left it when this returns. */
static ftk_status
queue_wait(kiln_db *db, struct writer_wait *wait, uint32_t timeout_ms, uint64_t since_ns)
{
    const uint64_t deadline_ns =
        timeout_ms == UINT32_MAX ? UINT64_MAX : since_ns + (uint64_t)timeout_ms * 1000000;
    uint64_t poll_ns = since_ns + FTK_INTERRUPT_POLL_NS, now_ns = since_ns;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && !is_granted(wait)) {
        uint64_t limit_ns = is_first_of_program(db, wait) ? UINT64_MAX : deadline_ns;
        const bool polls = is_interruptible(db);

        if (wait->thread == db->queue_dismissed) {
            queue_leave(db, wait);
            rc = FTK_FAIL(FTK_CANCELED, "the database is being closed");
        } else if (now_ns >= limit_ns && !is_busy(db)) {
            first_grant(db); /* invariant 3: it is due */
        } else if (now_ns >= limit_ns) {
            queue_leave(db, wait);
            rc = FTK_FAIL(FTK_TIMEOUT, "timed out after %u ms waiting for the writer lock",
                          timeout_ms);
        } else if (polls && now_ns >= poll_ns) {
            rc = queue_poll(db, wait);
            now_ns = ftk_clock_ns();
            poll_ns = now_ns + FTK_INTERRUPT_POLL_NS;
        } else {
            limit_ns = polls ? earlier(poll_ns, limit_ns) : limit_ns;
            now_ns = wait_step(db, wait, now_ns, limit_ns) ? ftk_clock_ns() : limit_ns;
        }
    }
    return rc;
}

/* The lock is held, or the caller is the guest and others wait. */
FTK_NOINLINE ftk_status
lock_wait(kiln_db *db, struct writer_wait *wait, uint32_t timeout_ms, uint64_t since_ns)
{
    const bool next = wait->guest || is_first_of_program(db, NULL);
    ftk_status rc;

    writer_mode_update(&db->queue_mode, grants_get(db), since_ns);
    if (!next && spin_outside(db, wait, since_ns))
        return FTK_OK;
    wait->ticket = ++db->queue_asked;
    if (db->queue_last != NULL)
        wait->first_ns = db->queue_last->due_ns;
    else
        db->queue_free_ns = since_ns;
    wait->due_ns = next ? 0 : due_time(wait, timeout_ms, since_ns);
    returns_note(db, wait);
    ftk_cond_init(&wait->cond);
    queue_enter(db, wait);
    rc = queue_wait(db, wait, next ? UINT32_MAX : timeout_ms, since_ns);
    ftk_cond_release(&wait->cond);
    return rc;
}

/* ---- the lock -------------------------------------------------------------------------------- */

static bool (*writer_observer)(enum writer_state state);

void
writer_observer_set(bool (*observer)(enum writer_state state))
{
    writer_observer = observer;
}

/* The workspace of a concurrent transaction has a writer lock too, for which no client waits. */
FTK_INLINE bool
state_report(const kiln_db *db, enum writer_state state)
{
    return FTK_LIKELY(writer_observer == NULL) || db->sink == NULL || writer_observer(state);
}

ftk_status
db_writer_lock(kiln_db *db, uint32_t timeout_ms)
{
    const uint32_t thread = ftk_thread_id();
    const ftk_status prepared = db_write_prepare(db);

    if (prepared != FTK_OK)
        return prepared;
    ftk_spin_lock(&db->queue_mutex);
    const bool guest = db->queue_guest == thread;
    db->queue_asked++;
    queue_serve(db);
    if (!is_busy(db) && (!guest || db->queue_first == NULL)) {
        lock_take(db, thread, ftk_spin_processor(), guest);
        ftk_mutex_unlock(&db->queue_mutex);
        state_report(db, WRITER_HOLDS);
        return FTK_OK;
    }
    if (timeout_ms == 0 && !guest && !is_first_of_program(db, NULL)) {
        ftk_mutex_unlock(&db->queue_mutex);
        return FTK_FAIL(FTK_TIMEOUT, "another write transaction is active");
    }
    state_report(db, WRITER_WAITS);

    struct writer_wait wait = {.thread = thread, .processor = ftk_spin_processor(), .guest = guest};
    const uint64_t since_ns = ftk_clock_ns();
    const ftk_status rc = lock_wait(db, &wait, timeout_ms, since_ns);

    ftk_mutex_unlock(&db->queue_mutex);
    ftk_stall_end(&db->stalls, FTK_STALL_WRITER, since_ns);
    if (state_report(db, rc == FTK_OK ? WRITER_HOLDS : WRITER_FREE) || rc != FTK_OK)
        return rc;
    db_writer_unlock(db);
    return FTK_FAIL(FTK_CANCELED, "the wait for the writer lock was canceled");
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
    struct writer_wait wait = {.worker = true, .processor = -1};
    const ftk_status prepared = db_write_prepare(db);

    if (prepared != FTK_OK)
        return prepared;
    ftk_cond_init(&wait.cond);
    ftk_mutex_lock(&db->queue_mutex);
    wait.ticket = db->queue_asked;
    queue_enter(db, &wait);
    while (!is_granted(&wait) && !atomic_load(ending))
        ftk_cond_wait(&wait.cond, &db->queue_mutex);
    if (!is_granted(&wait))
        queue_leave(db, &wait);
    ftk_mutex_unlock(&db->queue_mutex);
    ftk_cond_release(&wait.cond);
    return is_granted(&wait) ? FTK_OK : FTK_ANSWER(FTK_CANCELED, "the database is being closed");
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
    void (*unlocked)(kiln_db * db) = db->unlocked;

    db->unlocked = NULL;
    state_report(db, WRITER_FREE);
    ftk_spin_lock(&db->queue_mutex);
    FTK_ASSERT(is_busy(db));
    atomic_store_explicit(&db->queue_busy, false, memory_order_relaxed);
    db->queue_unbidden = false;
    queue_serve(db);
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
    if (awaited)
        db->queue_first->due_ns = 0;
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
