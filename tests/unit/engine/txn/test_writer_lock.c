/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/txn/test_writer_lock.c -- which waiters a running thread overtakes, and the
 * choice of the lock's mode.  The test owns the clock, so no result depends on real time.
 */
#include "ftk/clock.h"
#include "tests/unit/engine/engine_testing.h"

enum { US = 1000, WAITERS_MAX = 3, FOREVER = -1, BACKGROUND = -2 };

static _Atomic uint64_t time_ns;

static uint64_t
time_get(void *context)
{
    (void)context;
    return atomic_load(&time_ns);
}

static void
time_sleep(void *context, uint64_t ns)
{
    (void)context;
    (void)ns;
    ftk_thread_yield();
}

struct waiter {
    kiln_db *db;
    int timeout_ms;
    struct ftk_thread thread;
    struct writer_wait stand_in;
};

/* Only the fields of the writer lock are used. */
static kiln_db *
lock_new(void)
{
    static const struct ftk_clock_ops clock = {time_get, time_get, time_sleep};
    kiln_db *db;

    atomic_store(&time_ns, UINT64_C(1000000) * US);
    ftk_clock_use(&clock, NULL);
    REQUIRE_OK(FTK_NEW(&db));
    ftk_mutex_init(&db->queue_mutex);
    db->handle = db;
    return db;
}

static void
lock_free(kiln_db *db)
{
    CHECK(!db->queue_busy && db->queue_first == NULL && db->queue_last == NULL);
    ftk_mutex_release(&db->queue_mutex);
    ftk_free(db);
    ftk_clock_use(NULL, NULL);
}

static void
wait_once(void *context)
{
    static const _Atomic bool never;
    const struct waiter *waiter = context;

    if (waiter->timeout_ms == BACKGROUND)
        REQUIRE_OK(db_writer_lock_background(waiter->db, &never));
    else if (db_writer_lock(waiter->db, (uint32_t)waiter->timeout_ms) != FTK_OK)
        return;
    db_writer_unlock(waiter->db);
}

/*
 * Let a thread join the queue, and copy the queue as it is then.  A real waiter would take the free
 * lock at a time that the test does not control, so the copies stand in for threads that have yet
 * to wake.
 */
static void
waiter_start(struct waiter *waiters, size_t index, kiln_db *db, int timeout_ms)
{
    size_t count = 0;

    waiters[index] = (struct waiter){.db = db, .timeout_ms = timeout_ms};
    REQUIRE_OK(ftk_thread_start(&waiters[index].thread, "waiter", wait_once, &waiters[index]));
    while (count != index + 1) {
        ftk_thread_yield();
        ftk_mutex_lock(&db->queue_mutex);
        count = 0;
        for (const struct writer_wait *wait = db->queue_first; wait != NULL; wait = wait->next)
            waiters[count++].stand_in = (struct writer_wait){.due_ns = wait->due_ns};
        ftk_mutex_unlock(&db->queue_mutex);
    }
}

/* The caller holds the lock before and after. */
static void
waiters_replace(struct waiter *waiters, size_t count, kiln_db *db)
{
    db_writer_unlock(db);
    for (size_t i = 0; i < count; i++)
        ftk_thread_join(&waiters[i].thread);
    REQUIRE_OK(db_writer_lock(db, 0));
    for (size_t i = 0; i < count; i++) {
        ftk_cond_init(&waiters[i].stand_in.cond);
        waiters[i].stand_in.next = i + 1 < count ? &waiters[i + 1].stand_in : NULL;
    }
    db->queue_first = &waiters[0].stand_in;
    db->queue_last = &waiters[count - 1].stand_in;
}

/* Run transactions of txn_us each until the waiter has the lock.  Returns how many of them. */
static unsigned
transactions_before(kiln_db *db, struct waiter *waiter, unsigned txn_us)
{
    unsigned count = 0;

    do {
        atomic_fetch_add(&time_ns, (uint64_t)txn_us * US);
        db_writer_unlock(db);
        REQUIRE(++count < 100000);
    } while (!waiter->stand_in.granted && db_writer_lock(db, 0) == FTK_OK);
    CHECK(waiter->stand_in.granted);
    ftk_cond_release(&waiter->stand_in.cond);
    return count;
}

/* How many transactions each waiter waits for, after the one ahead of it got the lock. */
static void
overtaking_check(size_t count, const int *timeouts_ms, unsigned txn_us, const unsigned *expected)
{
    struct waiter waiters[WAITERS_MAX];
    kiln_db *db = lock_new();

    REQUIRE_OK(db_writer_lock(db, 0));
    for (size_t i = 0; i < count; i++)
        waiter_start(waiters, i, db, timeouts_ms[i]);
    waiters_replace(waiters, count, db);
    for (size_t i = 0; i < count; i++)
        CHECK_EQ(transactions_before(db, &waiters[i], txn_us), expected[i]);
    db_writer_unlock(db);
    lock_free(db);
}

static void
short_transactions_overtake_for_a_millisecond_and_half_of_one_for_each_waiter_ahead(void)
{
    overtaking_check(3, (int[]){FOREVER, FOREVER, FOREVER}, 10, (unsigned[]){100, 50, 50});
}

static void
no_thread_overtakes_after_a_long_transaction(void)
{
    overtaking_check(3, (int[]){FOREVER, FOREVER, FOREVER}, 200, (unsigned[]){1, 1, 1});
}

static void
no_thread_overtakes_a_background_thread_or_the_waiters_ahead_of_it(void)
{
    overtaking_check(3, (int[]){FOREVER, BACKGROUND, FOREVER}, 10, (unsigned[]){1, 1, 98});
}

static void
a_holder_that_finds_a_waiter_gives_way_to_it(void)
{
    struct waiter waiter;
    kiln_db *db = lock_new();

    REQUIRE_OK(db_writer_lock(db, 0));
    waiter_start(&waiter, 0, db, FOREVER);
    waiters_replace(&waiter, 1, db);
    CHECK(db_writer_is_awaited(db));
    CHECK_EQ(transactions_before(db, &waiter, 10), 1);
    db_writer_unlock(db);
    lock_free(db);
}

/* Its timeout does not apply, so it must not come to wait for another thread of the program. */
static void
no_thread_overtakes_a_waiter_for_a_background_thread(void)
{
    static const _Atomic bool never;
    struct waiter waiter;
    kiln_db *db = lock_new();

    REQUIRE_OK(db_writer_lock_background(db, &never));
    waiter_start(&waiter, 0, db, 1000);
    waiters_replace(&waiter, 1, db);
    CHECK_EQ(transactions_before(db, &waiter, 10), 1);
    db_writer_unlock(db);
    lock_free(db);
}

static void
a_waiter_that_becomes_due_while_the_lock_is_free_is_not_overtaken(void)
{
    struct waiter waiter;
    kiln_db *db = lock_new();

    REQUIRE_OK(db_writer_lock(db, 0));
    waiter_start(&waiter, 0, db, FOREVER);
    waiters_replace(&waiter, 1, db);
    db_writer_unlock(db);
    CHECK(!waiter.stand_in.granted);
    atomic_fetch_add(&time_ns, UINT64_C(1000) * US);
    CHECK_EQ(db_writer_lock(db, 0), FTK_TIMEOUT);
    REQUIRE(waiter.stand_in.granted);
    ftk_cond_release(&waiter.stand_in.cond);
    db_writer_unlock(db);
    lock_free(db);
}

/* ---- the mode -------------------------------------------------------------------------------- */

struct load {
    struct writer_mode mode;
    uint32_t grants;
    uint64_t now_ns;
};

/* Of 200 periods, those in which the lock stays.  The rates are in grants per period. */
static unsigned
periods_staying(struct load *load, uint32_t rate_staying, uint32_t rate_moving, uint64_t ns)
{
    unsigned count = 0;

    for (unsigned i = 0; i < 200; i++) {
        count += load->mode.stays;
        load->grants += load->mode.stays ? rate_staying : rate_moving;
        load->now_ns += ns;
        writer_mode_update(&load->mode, load->grants, load->now_ns);
    }
    return count;
}

static void
the_mode_follows_the_higher_rate(void)
{
    struct load load = {.grants = UINT32_MAX - 50000, .now_ns = UINT32_MAX};

    CHECK(periods_staying(&load, 800, 400, WRITER_PERIOD_NS) >= 185);
    CHECK(periods_staying(&load, 800, 1000, WRITER_PERIOD_NS) <= 45);
    CHECK(periods_staying(&load, 800, 1000, WRITER_PERIOD_NS) <= 7);
    CHECK(periods_staying(&load, 800, 400, WRITER_PERIOD_NS) >= 155);
    CHECK(periods_staying(&load, 800, 400, WRITER_PERIOD_NS) >= 193);
}

static void
rare_waits_do_not_change_the_mode(void)
{
    struct load load = {.now_ns = 1};

    CHECK_EQ(periods_staying(&load, 800, 400, UINT64_C(10) * WRITER_PERIOD_NS), 0);
}

TEST_MAIN("writer_lock",
          TEST(short_transactions_overtake_for_a_millisecond_and_half_of_one_for_each_waiter_ahead),
          TEST(no_thread_overtakes_after_a_long_transaction),
          TEST(no_thread_overtakes_a_background_thread_or_the_waiters_ahead_of_it),
          TEST(a_holder_that_finds_a_waiter_gives_way_to_it),
          TEST(no_thread_overtakes_a_waiter_for_a_background_thread),
          TEST(a_waiter_that_becomes_due_while_the_lock_is_free_is_not_overtaken),
          TEST(the_mode_follows_the_higher_rate), TEST(rare_waits_do_not_change_the_mode))
