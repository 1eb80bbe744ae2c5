/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/api/test_commit_wait.c -- kiln_commit_wait on every kind of local handle. */
#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "kiln_runtime.h"
#include "tests/unit/engine/api/guest_testing.h"

struct waiter {
    kiln_db *db;
    uint64_t seen;
    int descriptor;
    struct ftk_thread thread;
    kiln_status status;
};

static bool
is_readable(int descriptor, int timeout_ms)
{
    return poll(&(struct pollfd){.fd = descriptor, .events = POLLIN}, 1, timeout_ms) == 1;
}

static void
waiter_run(void *context)
{
    struct waiter *waiter = context;

    waiter->status = kiln_commit_wait(waiter->db, waiter->seen, PATIENCE_MS, NULL);
}

/* Wait in both ways: with a descriptor, and on a thread. */
static void
waiter_start(struct waiter *waiter, kiln_db *db)
{
    *waiter = (struct waiter){.db = db, .seen = newest_id(db)};
    STATUS(kiln_commit_wait(db, waiter->seen, 0, NULL), KILN_TIMEOUT);
    OK(kiln_commit_wait(db, waiter->seen, 0, &waiter->descriptor));
    OK(ftk_thread_start(&waiter->thread, "waiter", waiter_run, waiter));
    STATUS(kiln_commit_wait(db, waiter->seen, 10, NULL), KILN_TIMEOUT);
    CHECK(!is_readable(waiter->descriptor, 0));
}

static void
waiter_finish(struct waiter *waiter, uint64_t count)
{
    int late;

    CHECK(is_readable(waiter->descriptor, PATIENCE_MS));
    CHECK_EQ(counter_of(waiter->db), count);
    ftk_thread_join(&waiter->thread);
    CHECK_OK(waiter->status);
    CHECK_OK(kiln_commit_wait(waiter->db, waiter->seen, 0, NULL));
    OK(kiln_commit_wait(waiter->db, waiter->seen, 0, &late));
    CHECK(is_readable(late, 0));
    CHECK(close(late) == 0 && close(waiter->descriptor) == 0);
}

static void
commit_wakes(kiln_db *writer, kiln_db *db)
{
    struct waiter waiter;

    waiter_start(&waiter, db);
    waiter_finish(&waiter, counter_increment(writer));
}

static void
commit_wakes_waiters_of_an_unshared_database(void)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_CREATE), *secondary;
    kiln_db *memory = db_open_with(NULL, KILN_CREATE | KILN_MEMORY);
    struct waiter waiter;

    commit_wakes(db, db);
    commit_wakes(memory, memory);
    secondary = db_open_with(test_path("db"), KILN_SECONDARY);
    waiter_start(&waiter, secondary);
    OK(kiln_checkpoint(db));
    OK(kiln_refresh(secondary));
    waiter_finish(&waiter, 1);
    OK(kiln_close(secondary));
    OK(kiln_close(memory));
    OK(kiln_close(db));
}

static void
commit_of_any_process_wakes_every_other(void)
{
    kiln_db *dbs[] = {db_open_with(test_path("db"), KILN_SHARED | KILN_CREATE), NULL, NULL, NULL};

    dbs[1] = guest_open_with(0);
    dbs[2] = guest_open_with(0);
    dbs[3] = guest_open_with(KILN_OPEN_READONLY);
    for (int first = 0; first < 2; first++) { /* then dbs[1] has taken over */
        for (int writer = first; writer < 3; writer++)
            for (int n = first; n < 4; n++)
                commit_wakes(dbs[writer], dbs[n]);
        OK(kiln_close(dbs[first]));
    }
    OK(kiln_close(dbs[3]));
    OK(kiln_close(dbs[2]));
}

static void
waiters_stay_while_sharing_begins_and_owners_change(void)
{
    kiln_db *owner, *guests[2], *reader;
    struct waiter waiters[3];
    uint64_t count;

    OK(kiln_close(db_open_with(test_path("db"), KILN_CREATE)));
    reader = guest_open_with(KILN_OPEN_READONLY);
    waiter_start(&waiters[0], reader);
    owner = db_open_with(test_path("db"), KILN_SHARED);
    count = counter_increment(owner);
    waiter_finish(&waiters[0], count);
    OK(kiln_close(reader));
    OK(kiln_close(owner));

    owner = db_open_with(test_path("db"), 0);
    waiter_start(&waiters[0], owner);
    guests[0] = guest_open_with(0);
    guests[1] = guest_open_with(0);
    CHECK(!is_readable(waiters[0].descriptor, 0));
    waiter_finish(&waiters[0], counter_increment(guests[0]));

    for (int i = 0; i < 2; i++)
        waiter_start(&waiters[i], guests[i]);
    OK(kiln_close(owner));
    count = counter_increment(guests[0]);
    for (int i = 0; i < 2; i++) {
        waiter_finish(&waiters[i], count);
        OK(kiln_close(guests[i]));
    }
}

static void
aborts_checkpoints_and_compactions_are_no_changes(void)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_CREATE);
    struct waiter waiter;

    garbage_make(db);
    waiter_start(&waiter, db);
    kiln_txn_abort(records_begin(db, KILN_WRITE));
    OK(kiln_compact(db, NULL, NULL));
    CHECK(newest_id(db) > waiter.seen);
    CHECK(!is_readable(waiter.descriptor, 0));
    STATUS(kiln_commit_wait(db, waiter.seen, 0, NULL), KILN_TIMEOUT);
    waiter_finish(&waiter, counter_increment(db));
    OK(kiln_close(db));
}

static int
interrupt_always(void *context)
{
    (void)context;
    return 1;
}

static void
ending_checks(kiln_db *db)
{
    kiln_txn *txn = records_begin(db, KILN_READ);
    struct stat about;
    int descriptor;

    kiln_interrupt_set(interrupt_always, NULL);
    STATUS(kiln_commit_wait(db, UINT64_MAX, UINT32_MAX, NULL), KILN_CANCELED);
    kiln_interrupt_set(NULL, NULL);
    for (int i = 0; i < 3000; i++) { /* abandoned descriptors must not pile up */
        OK(kiln_commit_wait(db, UINT64_MAX, 0, &descriptor));
        REQUIRE(descriptor < 200 && close(descriptor) == 0);
    }
    OK(kiln_commit_wait(db, UINT64_MAX, 0, &descriptor));
    CHECK(fstat(descriptor, &about) == 0 && S_ISSOCK(about.st_mode));
    CHECK(fcntl(descriptor, F_GETFD) & FD_CLOEXEC);
    STATUS(kiln_close(db), KILN_STATE);
    kiln_txn_abort(txn);
    CHECK(!is_readable(descriptor, 0));
    (void)counter_increment(db);
    CHECK(is_readable(descriptor, PATIENCE_MS) && close(descriptor) == 0);
    OK(kiln_commit_wait(db, UINT64_MAX, 0, &descriptor));
    OK(kiln_close(db));
    CHECK(is_readable(descriptor, 0) && close(descriptor) == 0);
}

static void
waits_end_by_an_interrupt_or_a_close(void)
{
    kiln_db *owner = db_open_with(test_path("db"), KILN_SHARED | KILN_CREATE);

    ending_checks(guest_open_with(0));
    ending_checks(owner);
}

static void
failure_ends_all_waits(void)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_CREATE);
    struct waiter waiter;

    waiter_start(&waiter, db);
    (void)db_fail(db, FTK_FAIL(FTK_IO, "the device is gone"));
    CHECK(is_readable(waiter.descriptor, 0) && close(waiter.descriptor) == 0);
    ftk_thread_join(&waiter.thread);
    STATUS(waiter.status, KILN_FAILED);
    STATUS(kiln_commit_wait(db, waiter.seen, 0, &waiter.descriptor), KILN_FAILED);
    CHECK_EQ(waiter.descriptor, -1);
    STATUS(kiln_close(db), KILN_FAILED);
}

TEST_MAIN("commit_wait", TEST(commit_wakes_waiters_of_an_unshared_database),
          TEST(commit_of_any_process_wakes_every_other),
          TEST(waiters_stay_while_sharing_begins_and_owners_change),
          TEST(aborts_checkpoints_and_compactions_are_no_changes),
          TEST(waits_end_by_an_interrupt_or_a_close), TEST(failure_ends_all_waits))
