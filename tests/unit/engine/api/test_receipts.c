/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/api/test_receipts.c -- kiln_txn_commit_async on every kind of local handle. */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine/open/open.h"
#include "ftk/clock.h"
#include "tests/support/simdisk.h"
#include "tests/unit/engine/api/guest_testing.h"

enum { MANY = 10000, TASKS = 50000 };

static kiln_receipt *receipts[TASKS];

static kiln_db *
sim_open(struct simdisk *disk)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk)};
    kiln_options options = shared_options(KILN_CREATE);
    kiln_db *db = NULL;

    OK(db_open("/db", &options, &environment, &db));
    return db;
}

static kiln_txn *
writer_begin(kiln_db *db, kiln_durability durability)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_txn *txn;

    options.kind = KILN_WRITE;
    options.durability = durability;
    OK(kiln_txn_begin_with(db, &options, &txn));
    return txn;
}

static kiln_receipt *
increment_as(kiln_db *db, kiln_durability durability)
{
    kiln_txn *txn = writer_begin(db, durability);
    const uint64_t count = counter_get(txn) + 1;
    kiln_receipt *receipt;
    kiln_coll coll;

    OK(kiln_coll_open(txn, "counter", KILN_COLL_CREATE, &coll));
    OK(kiln_put(txn, coll, "n", 1, &count, sizeof(count), 0));
    OK(kiln_txn_commit_async(txn, &receipt));
    return receipt;
}

static kiln_receipt *
increment(kiln_db *db)
{
    return increment_as(db, KILN_FULL);
}

static kiln_status
collect(kiln_receipt *receipt)
{
    const kiln_status status = kiln_receipt_wait(receipt, PATIENCE_MS);

    kiln_receipt_free(receipt);
    return status;
}

static bool
is_readable(int descriptor, int timeout_ms)
{
    return poll(&(struct pollfd){.fd = descriptor, .events = POLLIN}, 1, timeout_ms) == 1;
}

/* ---- a disk that stands still for every thread but the test's ---- */

static _Atomic bool disk_stands;
static thread_local bool is_test_thread;

static void
disk_step(void *context, struct simdisk *disk, uint64_t step)
{
    char name[16] = "";

    (void)context;
    (void)disk;
    (void)step;
    (void)prctl(PR_GET_NAME, name);
    if (strcmp(name, "kiln-grower") == 0) /* a writer would wait for it */
        return;
    for (int ms = 0; ms < PATIENCE_MS && disk_stands && !is_test_thread; ms++)
        ftk_clock_sleep_ns(1000000);
}

static kiln_db *
standing_open(struct simdisk *disk)
{
    kiln_db *db = sim_open(disk);

    OK(collect(increment(db)));
    is_test_thread = true;
    disk_stands = true;
    simdisk_hook(disk, disk_step, NULL);
    return db;
}

/* ---- tests ---- */

static void
only_writers_see_a_commit_before_its_sync(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = standing_open(disk);
    kiln_receipt *full = increment(db), *lazy = increment_as(db, KILN_LAZY), *empty;
    kiln_txn *txn = writer_begin(db, KILN_LAZY);
    int descriptor;

    CHECK_EQ(counter_get(txn), 3);
    OK(kiln_txn_commit_async(txn, &empty));
    OK(kiln_receipt_descriptor(db, &descriptor));
    STATUS(kiln_receipt_wait(full, 0), KILN_WOULDBLOCK);
    STATUS(kiln_receipt_wait(lazy, 1), KILN_WOULDBLOCK);
    STATUS(kiln_receipt_wait(empty, 0), KILN_WOULDBLOCK);
    CHECK(!is_readable(descriptor, 0));
    CHECK_EQ(counter_of(db), 1);
    CHECK(full->term == 0 && full->sequence == 0);

    disk_stands = false;
    CHECK(is_readable(descriptor, PATIENCE_MS));
    CHECK_OK(kiln_receipt_wait(full, 0));
    CHECK_OK(collect(empty));
    CHECK_EQ(counter_of(db), 3);
    CHECK_OK(collect(lazy));
    CHECK_OK(collect(full));
    OK(kiln_close(db));
    CHECK_EQ(close(descriptor), 0);
    simdisk_free(disk);
}

static void
commits_finish_although_nobody_waits(void)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_CREATE);

    for (int i = 0; i < 50; i++) /* enough for a stream, and too few for a round */
        receipts[i] = increment(db);
    kiln_receipt_free(increment(db));
    for (uint64_t seen = newest_id(db); counter_of(db) < 51; seen = newest_id(db))
        OK(kiln_commit_wait(db, seen, PATIENCE_MS, NULL));
    for (int i = 0; i < 50; i++)
        CHECK_OK(collect(receipts[i]));
    OK(kiln_close(db));
}

/* The simulated disk syncs at once, so only the gathering saves syncs.  Each pause of this thread
 * costs one, so a busy machine gets further attempts. */
static void
ten_thousand_commits_take_at_most_200_syncs(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = sim_open(disk);
    uint64_t syncs = UINT64_MAX;
    const char *sanitizer = getenv("KILN_SANITIZE");
    const uint64_t syncs_max = sanitizer != NULL && *sanitizer != 0 ? 2 * MANY : 200;

    for (int attempt = 1; attempt <= 5 && syncs > syncs_max; attempt++) {
        const uint64_t before = simdisk_count(disk, SIMDISK_SYNC);

        for (int i = 0; i < MANY; i++)
            receipts[i] = increment(db);
        for (int i = 0; i < MANY; i++)
            OK(collect(receipts[i]));
        syncs = simdisk_count(disk, SIMDISK_SYNC) - before;
        CHECK_EQ(counter_of(db), (uint64_t)attempt * MANY);
    }
    printf("%llu syncs\n", (unsigned long long)syncs);
    CHECK(syncs <= syncs_max);
    OK(kiln_close(db));
    simdisk_free(disk);
}

/* Returns the number of receipts that have their result. */
static size_t
oldest_collect(size_t done, size_t count)
{
    for (; done < count && kiln_receipt_wait(receipts[done], 0) != KILN_WOULDBLOCK; done++)
        OK(collect(receipts[done]));
    return done;
}

static void
event_loop_run(kiln_db *db, size_t count)
{
    const uint64_t before = counter_of(db);
    int descriptor, closed;
    char bytes[64];

    OK(kiln_receipt_descriptor(db, &closed));
    OK(kiln_receipt_descriptor(db, &descriptor));
    CHECK_EQ(close(closed), 0);
    for (size_t i = 0; i < count; i++)
        receipts[i] = increment(db);
    for (size_t done = 0; (done = oldest_collect(done, count)) < count;) {
        CHECK(counter_of(db) >= before + done);
        REQUIRE(is_readable(descriptor, PATIENCE_MS));
        REQUIRE(read(descriptor, bytes, sizeof(bytes)) > 0);
    }
    CHECK_EQ(counter_of(db), before + count);
    CHECK_EQ(close(descriptor), 0);
}

static void
one_descriptor_serves_all_tasks_on_every_kind_of_handle(void)
{
    kiln_db *memory = db_open_with(NULL, KILN_CREATE | KILN_MEMORY);
    kiln_db *owner = db_open_with(test_path("db"), KILN_CREATE), *guest;

    event_loop_run(memory, 1000);
    event_loop_run(owner, TASKS);
    guest = guest_open_with(0);
    event_loop_run(guest, 1000);
    event_loop_run(owner, 1000);
    OK(kiln_close(owner));
    event_loop_run(guest, 1000); /* it is the owner now */
    OK(kiln_close(guest));
    OK(kiln_close(memory));
}

static void
power_cut_loses_no_commit_that_was_reported(void)
{
    enum { COMMITS = 600, CUT_EVERY = 40 };
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.device = true});
    kiln_db *db = sim_open(disk);
    size_t done = 0;

    for (size_t count = 1; count <= COMMITS; count++) {
        receipts[count - 1] = increment(db);
        if (count % CUT_EVERY != 0)
            continue;
        OK(kiln_receipt_wait(receipts[done], PATIENCE_MS));
        done = oldest_collect(done, count);
        struct simdisk *cut = simdisk_clone(disk, count);

        simdisk_crash_as(cut, SIMDISK_NONE, count);
        kiln_db *after = sim_open(cut);

        CHECK(counter_of(after) >= done);
        db_abandon(after);
        simdisk_free(cut);
    }
    OK(kiln_close(db));
    CHECK_EQ(oldest_collect(done, COMMITS), COMMITS);
    simdisk_free(disk);
}

static void
failed_sync_fails_every_receipt_that_needs_it(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = standing_open(disk);
    kiln_txn *txn;

    simdisk_fail(disk, SIMDISK_SYNC, 1, UINT64_MAX, EIO);
    for (int i = 0; i < 3; i++)
        receipts[i] = increment_as(db, i < 2 ? KILN_FULL : KILN_LAZY);
    disk_stands = false;
    STATUS(kiln_receipt_wait(receipts[2], PATIENCE_MS), KILN_FAILED);
    CHECK_EQ(counter_of(db), 1);
    STATUS(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_FAILED);
    STATUS(kiln_close(db), KILN_FAILED);
    for (int i = 0; i < 3; i++) {
        STATUS(kiln_receipt_wait(receipts[i], 0), KILN_FAILED);
        CHECK_HAS(kiln_error_last()->text, "outcome is unknown");
        kiln_receipt_free(receipts[i]);
    }
    simdisk_free(disk);
}

static void
full_disk_refuses_a_commit_and_keeps_the_earlier_ones(void)
{
    static const char value[900];
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.capacity = 12 << 20});
    kiln_db *db = sim_open(disk);
    kiln_status status = KILN_OK;
    uint64_t stored;
    uint32_t count;
    kiln_coll coll;
    kiln_txn *txn;

    for (count = 0; count < TASKS; count++) {
        txn = writer_begin(db, KILN_FULL);
        OK(kiln_coll_open(txn, "values", KILN_COLL_CREATE, &coll));
        status = kiln_put(txn, coll, &count, sizeof(count), value, sizeof(value), 0);
        if (status == KILN_OK)
            status = kiln_txn_commit_async(txn, &receipts[count]);
        else
            kiln_txn_abort(txn);
        if (status != KILN_OK)
            break;
    }
    STATUS(status, KILN_NOSPACE);
    for (uint32_t i = 0; i < count; i++)
        OK(collect(receipts[i]));
    txn = records_begin(db, KILN_READ);
    OK(kiln_coll_count(txn, coll, &stored));
    CHECK_EQ(stored, count);
    kiln_txn_abort(txn);
    db_abandon(db);
    simdisk_free(disk);
}

static void
close_finishes_the_commits_and_receipts_outlive_it(void)
{
    kiln_db *dbs[] = {db_open_with(test_path("db"), KILN_CREATE), NULL};
    int descriptor;
    char byte;

    dbs[1] = guest_open_with(0);
    for (int n = 1; n >= 0; n--) {
        OK(kiln_receipt_descriptor(dbs[n], &descriptor));
        for (int i = 0; i < 100; i++)
            receipts[i] = increment(dbs[n]);
        OK(kiln_close(dbs[n]));
        CHECK_EQ(oldest_collect(0, 100), 100);
        CHECK_EQ(read(descriptor, &byte, 1), 0);
        CHECK_EQ(close(descriptor), 0);
    }
    dbs[0] = db_open_with(test_path("db"), 0);
    CHECK_EQ(counter_of(dbs[0]), 200);
    OK(kiln_close(dbs[0]));
}

static void
guest_commits_survive_the_end_of_the_owner(void)
{
    kiln_db *owner = db_open_with(test_path("db"), KILN_SHARED | KILN_CREATE), *guest;

    counter_increment(owner);
    guest = guest_open_with(0);
    for (int i = 0; i < 400; i++) {
        receipts[i] = increment(guest);
        if (i == 200)
            OK(kiln_close(owner));
    }
    for (int i = 0; i < 400; i++)
        CHECK_OK(collect(receipts[i]));
    CHECK_EQ(counter_of(guest), 401);
    OK(kiln_close(guest));
}

static void
child_of_a_fork_is_refused(void)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_CREATE);
    kiln_receipt *receipt = increment(db), *none;
    kiln_txn *txn = writer_begin(db, KILN_FULL);
    int descriptor, status;
    const pid_t child = fork();

    if (child == 0) {
        int refusals = kiln_receipt_wait(receipt, UINT32_MAX) == KILN_STATE;

        refusals += kiln_txn_commit_async(txn, &none) == KILN_STATE;
        refusals += kiln_receipt_descriptor(db, &descriptor) == KILN_STATE;
        refusals += kiln_close(db) == KILN_STATE;
        kiln_receipt_free(receipt);
        _exit(refusals);
    }
    REQUIRE(waitpid(child, &status, 0) == child);
    CHECK(WIFEXITED(status) && WEXITSTATUS(status) == 4);
    kiln_txn_abort(txn);
    CHECK_OK(collect(receipt));
    OK(kiln_close(db));
}

static void
caller_finishes_the_commit_without_a_thread(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_options options = shared_options(KILN_CREATE);
    kiln_db *db;

    OK(db_open("/db", &options, &environment, &db));
    receipts[0] = increment(db);
    OK(kiln_txn_commit_async(records_begin(db, KILN_READ), &receipts[1]));
    CHECK_EQ(oldest_collect(0, 2), 2);
    OK(kiln_close(db));
    simdisk_free(disk);
}

static _Atomic size_t started;

static void
stream_run(void *db)
{
    is_test_thread = true;
    for (; started < MANY; started++)
        kiln_receipt_free(increment(db));
}

/* Each commit replaces a leaf and the catalog's root, so 64 MiB are about 8,200 commits. */
static void
unfinished_commits_are_limited(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = standing_open(disk);
    struct ftk_thread thread;

    OK(ftk_thread_start(&thread, "stream", stream_run, db));
    for (size_t seen = SIZE_MAX; seen != started; ftk_clock_sleep_ns(200000000))
        seen = started;
    CHECK(started < 8300);
    disk_stands = false;
    ftk_thread_join(&thread);
    OK(kiln_close(db));
    simdisk_free(disk);
}

TEST_MAIN("receipts", TEST(only_writers_see_a_commit_before_its_sync),
          TEST(commits_finish_although_nobody_waits),
          TEST(ten_thousand_commits_take_at_most_200_syncs),
          TEST(one_descriptor_serves_all_tasks_on_every_kind_of_handle),
          TEST(power_cut_loses_no_commit_that_was_reported),
          TEST(failed_sync_fails_every_receipt_that_needs_it),
          TEST(full_disk_refuses_a_commit_and_keeps_the_earlier_ones),
          TEST(close_finishes_the_commits_and_receipts_outlive_it),
          TEST(guest_commits_survive_the_end_of_the_owner), TEST(child_of_a_fork_is_refused),
          TEST(caller_finishes_the_commit_without_a_thread), TEST(unfinished_commits_are_limited))
