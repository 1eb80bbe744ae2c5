/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring_lock.c -- the writer lock of all processes.
 *
 * Only the compare-and-swap of `holder` excludes writers.  The tickets in `waiters` merely order
 * them, so a waiter that dies or is stopped does no harm: it loses its place when it leaves a free
 * lock untaken.  The lock of a dead holder is released by a waiter.  Nothing needs repair then,
 * because a commit enters the ring with a single store.
 *
 * Waking a process takes longer than a small transaction.  So a running writer that finds the lock
 * free takes it ahead of the waiters (it overtakes them), unless one of them is due.  A waiter is
 * due after WAIT_NS or a part of its timeout, and a task at once.  Waiters are served in order.
 *
 * A program's waiter does not time out behind short steps of background tasks, whether they hold
 * the lock or wait for it.  The first places of `waiters` are for those, so every process can tell
 * them apart.  A wrong place only lengthens or shortens such a wait.
 *
 * A waiter may have a preparation: work that it would otherwise do while it holds the lock.  It
 * then also listens for the offer to the waiter before it, and prepares during that one's turn.
 */
#include "engine/share/ring.h"
#include "ftk/clock.h"
#include "ftk/shared_map.h"

enum {
    NOWHERE = RING_WAITERS,
    SPIN_NS = 50000, /* a short transaction ends sooner than a sleeping waiter would wake */
    WATCHERS = 3,    /* so many waiters at the front look for dead processes often */
    TASK_PLACES = 4,
    WAIT_NS = 1000000, /* kiln_txn_begin states it */
    TIMEOUT_PART = 16,
    TICK_NS = 1 << 16,
    DUE_TICKS = 1 << 20, /* this leaves 44 bits of a ticket to its serial number */
};
#define REST_NS (100 * RING_MS)
#define TASK_STEP_NS (1000 * RING_MS) /* a waiter does not time out behind a step this short */

struct waiter {
    struct ring *ring;
    uint64_t name; /* for `holder`: twice the token, plus 1 for a step of a task */
    uint64_t ticket;
    uint32_t place;
    const struct ring_preparation *preparation; /* may be NULL */
};

struct front {
    uint32_t place; /* of the first waiter */
    uint32_t ahead; /* the waiters with a lower ticket than the one asked about */
    uint64_t ticket;
    uint32_t previous; /* the place of the last of those ahead */
    bool has_program;  /* one of those ahead is not a task */
};

static uint32_t
place_bit(uint32_t place)
{
    return UINT32_C(1) << place % 32;
}

static struct front
front_find(struct ring_shared *shared, uint64_t ticket)
{
    const uint32_t used = atomic_load(&shared->waiters_used);
    struct front front = {.place = NOWHERE, .previous = NOWHERE};
    uint64_t previous_ticket = 0;

    for (uint32_t i = 0; i < used && i < RING_WAITERS; i++) {
        const uint64_t other = atomic_load(&shared->waiters[i]);

        if (other == 0)
            continue;
        front.ahead += other < ticket;
        front.has_program |= other < ticket && i >= TASK_PLACES;
        if (other < ticket && other > previous_ticket) {
            front.previous = i;
            previous_ticket = other;
        }
        if (front.place == NOWHERE || other < front.ticket) {
            front.place = i;
            front.ticket = other;
        }
    }
    return front;
}

static void
front_wake(struct ring_shared *shared)
{
    const struct front front = front_find(shared, 0);

    if (front.place == NOWHERE)
        return;
    atomic_store(&shared->offered_ns, ftk_clock_ns());
    ftk_shared_wake(&shared->lock_bell, place_bit(front.place));
}

static bool
word_swap(_Atomic uint64_t *word, uint64_t from, uint64_t to)
{
    return atomic_load(word) == from && atomic_compare_exchange_strong(word, &from, to);
}

/* Also after the waiter has lost its place; it keeps its ticket. */
static void
queue_join(struct waiter *waiter)
{
    struct ring_shared *shared = waiter->ring->shared;
    uint32_t place = waiter->place, used;

    if (place != NOWHERE && atomic_load(&shared->waiters[place]) == waiter->ticket)
        return;
    for (place = waiter->name % 2 == 1 ? 0 : TASK_PLACES; place < RING_WAITERS; place++) {
        if (word_swap(&shared->waiters[place], 0, waiter->ticket))
            break;
    }
    waiter->place = place;
    if (place != NOWHERE)
        atomic_store(&shared->waiter_tokens[place], waiter->ring->token);
    used = atomic_load(&shared->waiters_used);
    while (place != NOWHERE && used <= place &&
           !atomic_compare_exchange_weak(&shared->waiters_used, &used, place + 1))
        continue;
}

static bool
lock_try(const struct waiter *waiter, uint64_t until_ns)
{
    _Atomic uint64_t *holder = &waiter->ring->shared->holder;

    while (!word_swap(holder, 0, waiter->name)) {
        if (until_ns == 0 || ftk_clock_ns() >= until_ns)
            return false;
        ftk_cpu_relax();
    }
    atomic_store_explicit(&waiter->ring->shared->holder_process, waiter->ring->process,
                          memory_order_relaxed);
    return true;
}

static void
dead_holder_release(struct ring *ring)
{
    const uint64_t holder = atomic_load(&ring->shared->holder);

    if (holder != 0 && !ring_is_alive(ring, holder / 2) &&
        word_swap(&ring->shared->holder, holder, 0))
        front_wake(ring->shared);
}

/* Remove a dead holder, and the waiters at the front that are dead or leave the lock untaken. */
static void
stall_review(const struct waiter *waiter)
{
    struct ring_shared *shared = waiter->ring->shared;
    struct front front;

    dead_holder_release(waiter->ring);
    while (atomic_load(&shared->holder) == 0 &&
           (front = front_find(shared, waiter->ticket)).ahead > 0) {
        const uint64_t offered_ns = atomic_load(&shared->offered_ns);

        if (ftk_clock_ns() - offered_ns < RING_POLL_NS &&
            ring_is_alive(waiter->ring, atomic_load(&shared->waiter_tokens[front.place])))
            break;
        if (word_swap(&shared->waiters[front.place], front.ticket, 0))
            front_wake(shared);
    }
}

static ftk_status
give_up(const struct waiter *waiter, uint32_t timeout_ms)
{
    const uint32_t process = atomic_load(&waiter->ring->shared->holder_process);

    stall_review(waiter);
    if (front_find(waiter->ring->shared, waiter->ticket).ahead == 0 && lock_try(waiter, 0))
        return FTK_OK;
    if (timeout_ms == 0)
        return FTK_FAIL(FTK_TIMEOUT, "another write transaction is active, in process %u", process);
    return FTK_FAIL(FTK_TIMEOUT,
                    "timed out after %u ms waiting for the writer lock, which process %u holds",
                    timeout_ms, process);
}

/* Sleep unless the bell has changed.  It may return early. */
static void
offer_await(const struct waiter *waiter, struct front front, uint32_t bell, uint64_t wait_ns)
{
    uint32_t bits = place_bit(waiter->place);

    if (waiter->preparation != NULL && front.ahead <= 1)
        waiter->preparation->run(waiter->preparation->context);
    if (waiter->preparation != NULL && front.ahead > 0)
        bits |= place_bit(front.previous);
    ftk_shared_wait(&waiter->ring->shared->lock_bell, bell, bits, wait_ns);
}

static bool
awaits_only_tasks(const struct ring_shared *shared, struct front front)
{
    const uint64_t holder = atomic_load(&shared->holder);

    return !front.has_program && (holder == 0 || holder % 2 == 1);
}

static ftk_status
queue_wait(struct waiter *waiter, kiln_db *db, uint32_t timeout_ms, const _Atomic bool *ending)
{
    struct ring_shared *shared = waiter->ring->shared;
    const uint64_t since_ns = ftk_clock_ns();
    ftk_status rc = FTK_OK;

    for (uint64_t now_ns = since_ns; rc == FTK_OK;) {
        uint64_t limit_ns = timeout_ms == UINT32_MAX ? UINT64_MAX : timeout_ms * RING_MS;
        uint64_t wait_ns, slept_ns;
        uint32_t bell, ahead;
        struct front front;

        queue_join(waiter);
        bell = atomic_load(&shared->lock_bell);
        front = front_find(shared, waiter->ticket);
        ahead = front.ahead;
        if (ahead == 0 && lock_try(waiter, now_ns == since_ns ? now_ns + SPIN_NS : 0))
            break;
        if (limit_ns < TASK_STEP_NS && awaits_only_tasks(shared, front))
            limit_ns = TASK_STEP_NS;
        if (now_ns - since_ns >= limit_ns)
            return give_up(waiter, timeout_ms);
        wait_ns = ahead < WATCHERS || atomic_load(&shared->holder) == 0 ? RING_POLL_NS : REST_NS;
        if (wait_ns > limit_ns - (now_ns - since_ns))
            wait_ns = limit_ns - (now_ns - since_ns);
        offer_await(waiter, front, bell, wait_ns);
        slept_ns = ftk_clock_ns() - now_ns;
        now_ns += slept_ns;
        if (slept_ns < RING_POLL_NS)
            continue;
        stall_review(waiter);
        if (ending == NULL)
            rc = db_check_interrupted(db);
        else if (*ending)
            rc = FTK_ANSWER(FTK_CANCELED, "the database is being closed");
        if (rc == FTK_OK) /* the holder may be waiting for a failed owner to leave */
            rc = db_check_failed(db);
    }
    return rc;
}

/* A ticket is a serial number, followed by the time at which its waiter is due.  The time wraps
 * after 69 s, which lets writers overtake a waiter of that age for another WAIT_NS. */
static uint64_t
ticket_take(struct ring_shared *shared, uint64_t since_ns, uint32_t timeout_ms)
{
    const uint64_t part_ns = timeout_ms * RING_MS / TIMEOUT_PART;
    const uint64_t due_ns = since_ns + (part_ns < WAIT_NS ? part_ns : WAIT_NS);

    return (atomic_fetch_add(&shared->tickets, 1) + 1) * DUE_TICKS + due_ns / TICK_NS % DUE_TICKS;
}

static bool
may_overtake(const struct ring_shared *shared, bool is_task)
{
    const uint32_t used = atomic_load(&shared->waiters_used);
    uint64_t now_ns = 0;

    for (uint32_t i = 0; i < used && i < RING_WAITERS; i++) {
        const uint64_t ticket = atomic_load(&shared->waiters[i]);
        uint64_t ticks_left;

        if (ticket == 0)
            continue;
        now_ns = now_ns != 0 ? now_ns : ftk_clock_ns();
        ticks_left = (ticket - now_ns / TICK_NS) % DUE_TICKS;
        if (is_task || ticks_left == 0 || ticks_left > WAIT_NS / TICK_NS + 1)
            return false;
    }
    return true;
}

ftk_status
ring_lock(struct ring *ring, kiln_db *db, uint32_t timeout_ms, const _Atomic bool *ending,
          const struct ring_preparation *preparation)
{
    struct waiter waiter = {ring, 2 * ring->token + (ending != NULL), 0, NOWHERE, preparation};
    struct ring_shared *shared = ring->shared;
    uint64_t since_ns;
    ftk_status rc;

    FTK_ASSERT(ring->writable);
    if (may_overtake(shared, ending != NULL) && lock_try(&waiter, 0))
        return FTK_OK;
    since_ns = ftk_clock_ns();
    waiter.ticket = ticket_take(shared, since_ns, ending != NULL ? 0 : timeout_ms);
    rc = queue_wait(&waiter, db, timeout_ms, ending);
    if (waiter.place != NOWHERE)
        (void)word_swap(&shared->waiters[waiter.place], waiter.ticket, 0);
    if (rc != FTK_OK && atomic_load(&shared->holder) == 0 &&
        front_find(shared, waiter.ticket).ahead == 0) /* the offer may have been for this waiter */
        front_wake(shared);
    ftk_stall_end(&db->stalls, FTK_STALL_WRITER, since_ns);
    return rc;
}

bool
ring_lock_try(struct ring *ring)
{
    dead_holder_release(ring);
    return word_swap(&ring->shared->holder, 0, 2 * ring->token + 1);
}

bool
ring_lock_is_own(const struct ring *ring)
{
    return atomic_load(&ring->shared->holder) / 2 == ring->token;
}

void
ring_unlock(struct ring *ring)
{
    atomic_store(&ring->shared->holder, 0);
    front_wake(ring->shared);
}
