/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_lock.c -- the writer lock of all processes. */
#include "ftk/clock.h"
#include "tests/unit/engine/share/share_testing.h"

enum { WAITERS = 4 };

static unsigned
waiters_count(kiln_db *guest)
{
    unsigned count = 0;

    /* Writers do not see a waiter before it has raised waiters_used. */
    for (unsigned i = 0; i < ring_of(guest)->waiters_used; i++)
        count += ring_of(guest)->waiters[i] != 0;
    return count;
}

static void
a_second_writer_times_out(void)
{
    kiln_db *dbs[3];

    case_begin();
    dbs[0] = open_owner();
    dbs[1] = open_guest(0);
    dbs[2] = open_guest(0);
    for (unsigned i = 0; i < 9; i++) {
        kiln_txn *txn = begin(dbs[i / 3], KILN_WRITE), *second;
        const uint64_t since_ns = ftk_clock_ns();

        MUST(put_try(txn, 1, i + 1, 8));
        GIVES(write_try(dbs[i % 3], KILN_OS, 0, &second), KILN_TIMEOUT);
        GIVES(write_try(dbs[i % 3], KILN_OS, 30, &second), KILN_TIMEOUT);
        CHECK(ftk_clock_ns() - since_ns >= 29 * RING_MS);
        CHECK_EQ(waiters_count(dbs[1]), 0);
        CHECK_EQ(load(dbs[i % 3], 1), i);
        MUST(kiln_txn_commit(txn));
    }
    for (unsigned i = 0; i < 3; i++)
        MUST(kiln_close(dbs[i]));
}

/* Takes the lock as the owner's thread does for a step of a task. */
static void *
task_step(void *context)
{
    static const _Atomic bool ending;
    struct job *job = context;
    struct ring *ring = &job->db->guest->ring;

    MUST(ring_lock(ring, job->db, UINT32_MAX, &ending, NULL));
    ring_unlock(ring);
    return NULL;
}

static void
a_writer_does_not_time_out_behind_a_waiting_task(void)
{
    kiln_db *dbs[2];

    case_begin();
    dbs[0] = open_owner();
    dbs[1] = open_guest(0);
    for (unsigned round = 0; round < 100; round++) {
        kiln_txn *txn = begin(dbs[round % 2], KILN_WRITE);
        struct job job = {.db = dbs[1]};

        INSIST(pthread_create(&job.thread, NULL, task_step, &job) == 0);
        AWAIT(waiters_count(dbs[1]) > 0);
        kiln_txn_abort(txn);
        MUST(write_try(dbs[round % 2], KILN_OS, 0, &txn));
        kiln_txn_abort(txn);
        MUST(job_join(&job));
    }
    MUST(kiln_close(dbs[1]));
    MUST(kiln_close(dbs[0]));
}

/* Key 1 gets the job's number as its last decimal digit. */
static void *
digit_append(void *context)
{
    struct job *job = context;
    kiln_txn *txn = begin(job->db, KILN_WRITE);

    MUST(put_try(txn, 1, 10 * get(txn, 1) + job->number, 8));
    MUST(kiln_txn_commit(txn));
    return NULL;
}

static uint64_t
order_of_service(kiln_db *dbs[WAITERS])
{
    struct job jobs[WAITERS], last = {.db = dbs[1], .number = WAITERS + 1};
    kiln_txn *txn;

    STORE(dbs[0], 1, 0);
    txn = begin(last.db, KILN_WRITE);
    for (unsigned i = 0; i < WAITERS; i++) {
        jobs[i] = (struct job){.db = dbs[WAITERS - 1 - i], .number = i + 1};
        INSIST(pthread_create(&jobs[i].thread, NULL, digit_append, &jobs[i]) == 0);
        AWAIT(waiters_count(dbs[1]) == i + 1);
    }
    kiln_txn_abort(txn);
    (void)digit_append(&last);
    for (unsigned i = 0; i < WAITERS; i++)
        MUST(job_join(&jobs[i]));
    return load(dbs[0], 1);
}

/* A waiter that gets no CPU for a while loses its place, so a round may be out of order. */
static void
writers_are_served_in_order_of_arrival(void)
{
    kiln_db *dbs[WAITERS];
    unsigned in_a_row = 0;

    case_begin();
    for (unsigned i = 0; i < WAITERS; i++)
        dbs[i] = i == 0 ? open_owner() : open_guest(0);
    for (unsigned round = 0; round < 200 && in_a_row < 6; round++)
        in_a_row = order_of_service(dbs) == 12345 ? in_a_row + 1 : 0;
    CHECK_EQ(in_a_row, 6);
    for (unsigned i = 0; i < WAITERS; i++)
        MUST(kiln_close(dbs[i]));
}

static void
holder_body(void)
{
    kiln_txn *txn = begin(open_guest(0), KILN_WRITE);

    MUST(put_try(txn, 1, 99, LARGE_BYTES));
    stay(2);
}

static void
only_the_death_of_the_holder_frees_the_lock(void)
{
    pid_t owner, holder;
    struct job job;
    kiln_db *guest;
    kiln_txn *txn;

    case_begin();
    owner = owner_start();
    holder = child_start(holder_body);
    AWAIT(*stage == 2);
    child_stop(holder);
    guest = open_guest(0);
    GIVES(write_try(guest, KILN_OS, 100, &txn), KILN_TIMEOUT);
    job_start(&job, guest, 2, 2, LARGE_BYTES);
    AWAIT(waiters_count(guest) == 1);
    child_kill(holder);
    MUST(job_join(&job));
    CHECK(load(guest, 1) == 1 && load(guest, 2) == 2);
    MUST(kiln_close(guest));
    child_kill(owner);
}

static void
the_spool_of_a_killed_guest_is_removed(void)
{
    pid_t owner, holder;

    case_begin();
    owner = owner_start();
    holder = child_start(holder_body);
    AWAIT(*stage == 2);
    CHECK(file_exists(SPOOL_FILE));
    child_kill(holder);
    AWAIT(!file_exists(SPOOL_FILE));
    child_kill(owner);
    files_check(1, 1);
}

/* The test holds the owner's own writer lock, so the owner cannot finish applying the commit. */
static void
the_owner_times_out_behind_a_large_commit(void)
{
    kiln_db *owner, *guest;
    struct job job;
    kiln_txn *txn;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    MUST(db_writer_lock(owner_db(owner), PATIENCE_MS));
    job_start(&job, guest, 1, 1, LARGE_BYTES);
    AWAIT(ring_of(guest)->head > ring_of(guest)->published && ring_of(guest)->holder == 0);
    GIVES(write_try(owner, KILN_OS, 30, &txn), KILN_TIMEOUT);
    db_writer_unlock(owner_db(owner));
    MUST(job_join(&job));
    CHECK_EQ(load(owner, 1), 1);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
waiter_body(void)
{
    AWAIT(*stage == 1);
    STORE(open_guest(0), 2, 2);
}

/* Returns a stopped process that is first in the queue, behind *txn_out. */
static pid_t
stopped_waiter_start(kiln_db **owner_out, kiln_db **guest_out, kiln_txn **txn_out)
{
    const pid_t waiter = child_start(waiter_body);

    *owner_out = open_owner();
    *guest_out = open_guest(0);
    *txn_out = begin(*owner_out, KILN_WRITE);
    *stage = 1;
    AWAIT(waiters_count(*guest_out) == 1);
    child_stop(waiter);
    usleep(2000); /* until it is due, writers overtake it and leave it its place */
    return waiter;
}

static void
a_stopped_waiter_is_passed_and_served_later(void)
{
    kiln_db *owner, *guest;
    kiln_txn *txn;
    pid_t waiter;

    case_begin();
    waiter = stopped_waiter_start(&owner, &guest, &txn);
    kiln_txn_abort(txn);
    both_write(guest, owner);
    AWAIT(waiters_count(guest) == 0); /* a task may be waiting too */
    INSIST(kill(waiter, SIGCONT) == 0);
    child_join(waiter);
    CHECK_EQ(load(guest, 2), 2);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
a_polling_writer_does_not_starve_the_queue(void)
{
    kiln_db *owner, *guest;
    struct job job;
    kiln_txn *txn;
    pid_t waiter;
    unsigned polls = 0;

    case_begin();
    waiter = stopped_waiter_start(&owner, &guest, &txn);
    job_start(&job, guest, 3, 3, 8);
    AWAIT(waiters_count(guest) == 2);
    child_kill(waiter);
    kiln_txn_abort(txn);
    for (; polls < 50000 && load(owner, 3) == 0; polls++) {
        if (write_try(owner, KILN_OS, 0, &txn) == KILN_OK)
            kiln_txn_abort(txn);
        usleep(100);
    }
    CHECK(polls < 50000);
    MUST(job_join(&job));
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void *
slow_writer_run(void *db)
{
    kiln_txn *txn = begin(db, KILN_WRITE);

    *stage = 1;
    AWAIT(*stage == 2);
    kiln_txn_abort(txn);
    return NULL;
}

/* The owner commits, and the guest waits behind one more writer.  Returns false if the guest has
 * passed that writer, which loses its place if it gets no CPU for a while. */
static bool
queue_round(kiln_db *owner, kiln_db *guest, uint64_t number)
{
    struct job job;
    pthread_t slow;
    kiln_txn *txn;
    uint64_t head;
    bool waits;

    *stage = 0;
    MUST(store_try(owner, 1, number, 20 << 10, KILN_OS));
    txn = begin(guest, KILN_WRITE); /* a guest whose writers only put does not catch up */
    CHECK_EQ(get(txn, 1), number);
    kiln_txn_abort(txn);

    txn = begin(owner, KILN_WRITE);
    MUST(put_try(txn, 2, number, 8));
    INSIST(pthread_create(&slow, NULL, slow_writer_run, owner) == 0);
    AWAIT(waiters_count(guest) == 1);
    job_start(&job, guest, 3, number, 8);
    AWAIT(waiters_count(guest) == 2);
    head = atomic_load(&ring_of(guest)->head) + 1;
    MUST(kiln_txn_commit(txn));
    AWAIT(*stage == 1);
    waits = atomic_load(&ring_of(guest)->head) == head;
    if (waits)
        AWAIT(atomic_load(&atomic_load(&guest->guest->current)->applied) == head);
    *stage = 2;
    INSIST(pthread_join(slow, NULL) == 0);
    MUST(job_join(&job));
    CHECK(load(owner, 3) == number && load(guest, 2) == number);
    return waits;
}

static void
a_guest_catches_up_while_it_waits(void)
{
    kiln_db *owner, *guest;
    unsigned rounds = 0;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    for (unsigned i = 0; i < 4; i++)
        both_write(owner, guest);
    for (uint64_t number = 1; number < 100 && rounds < 3; number++)
        rounds += queue_round(owner, guest, number);
    CHECK_EQ(rounds, 3);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

TEST_MAIN("share_lock", TEST(a_second_writer_times_out),
          TEST(a_writer_does_not_time_out_behind_a_waiting_task),
          TEST(writers_are_served_in_order_of_arrival),
          TEST(only_the_death_of_the_holder_frees_the_lock),
          TEST(the_spool_of_a_killed_guest_is_removed),
          TEST(the_owner_times_out_behind_a_large_commit),
          TEST(a_stopped_waiter_is_passed_and_served_later),
          TEST(a_polling_writer_does_not_starve_the_queue), TEST(a_guest_catches_up_while_it_waits))
