/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_idle.c -- an idle database has no thread, no kernel AIO
 * context and few descriptors, and still does all that it did.
 */
#include <sys/resource.h>

#include "engine/share/hosting.h"
#include "engine/tree/layers/layers.h"
#include "ftk/disk_internal.h"
#include "ftk/job.h"
#include "ftk/park.h"
#include "rfl/rfl_internal.h"
#include "tests/support/process_testing.h"
#include "tests/unit/engine/share/share_testing.h"

enum {
    SHARED_THREADS = 3,     /* the timer, kiln-poll, and the worker of a tick */
    SHARED_DESCRIPTORS = 2, /* of kiln-poll */
    IDLE_DESCRIPTORS = 4,   /* the directory, the owner's data.kdb and lock, and the socket */
    OPEN_DESCRIPTORS = 15,  /* with two for a ring in /dev/shm */
};

static unsigned descriptors;

static void
idle_begin(void)
{
    case_begin();
    ownership_pace_set(OWNERSHIP_NORMAL);
    ftk_job_linger_set(20000000);
    ftk_park_kept_set(0);
    descriptors = process_descriptors() + SHARED_DESCRIPTORS;
}

static void
idle_await(kiln_db *db, unsigned count)
{
    const bool parks = ftk__native_file(owner_db(db)->host->ring.file)->park != NULL;
    const unsigned each = parks ? IDLE_DESCRIPTORS : OPEN_DESCRIPTORS;

    EVENTUALLY(db->guest == NULL || !is_owner(db));
    EVENTUALLY(process_threads() <= SHARED_THREADS && process_aio_contexts() == 0 &&
               process_descriptors() <= descriptors + count * each);
}

/* Also the worker of the last tick has ended. */
static void
threads_refuse(void)
{
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    EVENTUALLY(process_threads() < SHARED_THREADS);
}

static void
many_databases_share_their_threads(void)
{
    enum { COUNT = 12 };
    kiln_db *dbs[COUNT];
    char name[16];

    idle_begin();
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(name, sizeof(name), "%u", i);
        path = test_path(name);
        dbs[i] = open_owner();
    }
    for (uint64_t round = 1; round <= 2; round++) {
        for (unsigned i = 0; i < COUNT; i++) {
            MUST(store_try(dbs[i], round, i, 8, i % 2 == 0 ? KILN_FULL : KILN_LAZY));
            if (i % 3 == 0)
                MUST(kiln_checkpoint(dbs[i]));
        }
        idle_await(dbs[0], COUNT);
    }
    for (unsigned i = 0; i < COUNT; i++)
        MUST(kiln_close(dbs[i]));
    CHECK_EQ(process_descriptors(), descriptors - SHARED_DESCRIPTORS);
    EVENTUALLY(process_threads() == 0);
    dbs[0] = open_owner();
    CHECK(load(dbs[0], 1) == COUNT - 1 && load(dbs[0], 2) == COUNT - 1);
    MUST(kiln_close(dbs[0]));
}

static void
other_processes_reach_an_idle_owner(void)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_db *owner, *guest;
    kiln_owner *client;

    idle_begin();
    owner = open_owner();
    STORE(owner, 1, 1);
    idle_await(owner, 1);
    MUST(kiln_report_read(path, &report, NULL));
    CHECK_EQ(report.alive, 1);
    GIVES(open_try(0, &guest), KILN_INUSE);
    MUST(kiln_owner_open(path, PATIENCE_MS, &client));
    MUST(kiln_owner_checkpoint(client));
    kiln_owner_close(client);

    MUST(kiln_close(owner));

    owner = open_with(0);
    MUST(kiln_close(open_guest(0)));
    ftk_job_stop(&owner->host->sentinel); /* so only a guest's request can wake the host */
    for (unsigned round = 0; round < 2; round++) {
        idle_await(owner, 1);
        guest = open_guest(0);
        both_write(guest, owner);
        MUST(kiln_close(guest));
    }
    idle_await(owner, 1);
    MUST(kiln_close(owner));
    CHECK(!file_exists(RING_FILE));
}

static void
a_guest_is_served_without_the_socket(void)
{
    kiln_db *owner, *guest;

    idle_begin();
    owner = open_with(KILN_CREATE);
    MUST(kiln_close(open_guest(0)));
    idle_await(owner, 1);
    EVENTUALLY(process_threads() < SHARED_THREADS); /* the worker could still be the host's */
    INSIST(unlink(file_path("data.kdb.socket")) == 0);
    guest = open_guest(0);
    both_write(guest, owner);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
no_duty_is_lost_while_no_thread_can_start(void)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_db *owner, *guest;
    kiln_owner *client;

    idle_begin();
    owner = open_owner();
    idle_await(owner, 1);
    threads_refuse();
    MUST(store_try(owner, 1, 1, 8, KILN_LAZY));
    EVENTUALLY(atomic_load(&owner_db(owner)->log->lsn_durable) >= owner_db(owner)->newest.lsn);
    for (uint64_t key = 2; key < 8; key++) /* several segments */
        MUST(store_try(owner, key, key, LARGE_BYTES, KILN_OS));
    MUST(kiln_checkpoint(owner));
    MUST(kiln_owner_open(path, PATIENCE_MS, &client));
    MUST(kiln_owner_report(client, &report, NULL));
    kiln_owner_close(client);
    CHECK(report.checkpoint_txn_id >= owner_db(owner)->newest.id);
    if (open_try(KILN_SHARED, &guest) == KILN_OK) /* the owner's reply came too late */
        MUST(kiln_close(guest));
    else
        ERROR_HAS("cannot start a thread");
    ftk_fault_disarm();
    guest = open_guest(0);
    both_write(guest, owner);
    MUST(kiln_close(guest));

    idle_await(owner, 1);
    threads_refuse();
    MUST(kiln_close(owner));
    ftk_fault_disarm();
    owner = open_owner();
    CHECK_EQ(load(owner, 7), 7);
    MUST(kiln_close(owner));
}

/* An owner with KILN_SHARED syncs when it becomes dormant, so one with an unsynced commit is opened
 * without the flag.  Returns NULL if this file system parks nothing. */
static kiln_db *
parked_owner(kiln_durability durability)
{
    kiln_db *owner;

    idle_begin();
    owner = durability == KILN_FULL ? open_owner() : open_with(KILN_CREATE);
    MUST(kiln_close(open_guest(0)));
    if (ftk__native_file(owner_db(owner)->host->ring.file)->park == NULL) {
        MUST(kiln_close(owner));
        return NULL;
    }
    MUST(store_try(owner, 1, 1, 8, durability));
    idle_await(owner, 1);
    return owner;
}

static void
owner_has_survived(kiln_db *owner)
{
    CHECK_EQ(load(owner, 1), 1);
    MUST(store_try(owner, 2, 2, 8, KILN_FULL));
    MUST(kiln_close(owner));
    owner = open_owner();
    CHECK(load(owner, 1) == 1 && load(owner, 2) == 2);
    MUST(kiln_close(owner));
}

static void
commit_without_descriptor_try(kiln_db *owner)
{
    struct rlimit before;
    kiln_status status;

    if (owner == NULL)
        return;
    INSIST(getrlimit(RLIMIT_NOFILE, &before) == 0);
    INSIST(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, before.rlim_max}) == 0);
    status = store_try(owner, 1, 9, 8, KILN_FULL);
    INSIST(setrlimit(RLIMIT_NOFILE, &before) == 0);
    GIVES(status, KILN_NOMEM);
    owner_has_survived(owner);
}

static void
a_commit_without_a_descriptor_for_the_log_fails_alone(void)
{
    commit_without_descriptor_try(parked_owner(KILN_FULL));
}

static void
an_append_without_a_descriptor_for_the_log_fails_alone(void)
{
    commit_without_descriptor_try(parked_owner(KILN_OS));
}

static void
commit_without_log_try(kiln_db *owner, kiln_status status, const char *message)
{
    if (owner == NULL)
        return;
    INSIST(rename(file_path("rfl"), test_path("elsewhere")) == 0);
    GIVES(store_try(owner, 1, 9, 8, KILN_FULL), status);
    ERROR_HAS(message);
    INSIST(rename(test_path("elsewhere"), file_path("rfl")) == 0);
    owner_has_survived(owner);
}

/* A dormant owner already fails when it resumes. */
static void
a_commit_that_cannot_reach_the_log_fails_alone(void)
{
    commit_without_log_try(parked_owner(KILN_FULL), KILN_IO, "cannot be opened again");
}

static void
an_append_that_cannot_reach_the_log_fails_alone(void)
{
    commit_without_log_try(parked_owner(KILN_OS), KILN_FOREIGN, "was removed or replaced");
}

static void
syncs_wait_until_the_log_can_be_reached(void)
{
    kiln_db *owner = parked_owner(KILN_OS);
    uint64_t lsn;

    if (owner == NULL)
        return;
    lsn = rfl_lsn_end(owner_db(owner)->log);
    INSIST(atomic_load(&owner_db(owner)->log->lsn_durable) < lsn);
    INSIST(rename(file_path("rfl"), test_path("elsewhere")) == 0);
    GIVES(kiln_checkpoint(owner), KILN_IO);
    REQUIRE_OK(rfl_commit(owner_db(owner)->log, lsn, RFL_LAZY));
    ftk_clock_sleep_ns(2 * owner_db(owner)->log->lazy_ns);
    CHECK(!rfl_has_failed(owner_db(owner)->log) && load(owner, 1) == 1);
    INSIST(rename(test_path("elsewhere"), file_path("rfl")) == 0);
    EVENTUALLY(atomic_load(&owner_db(owner)->log->lsn_durable) >= lsn);
    owner_has_survived(owner);
}

static void
keys_read(kiln_db *db, uint64_t count)
{
    kiln_txn *txn = begin(db, KILN_READ);

    for (uint64_t key = 0; key < count; key++)
        INSIST(get(txn, key) == key + 1);
    kiln_txn_abort(txn);
}

static void
settling_check(bool guest_reads)
{
    enum { COUNT = 500 };
    kiln_db *owner, *guest;
    struct tree *tree;

    idle_begin();
    owner = open_owner();
    guest = open_guest(0);
    MUST(store_try(owner, 0, 1, 8, KILN_LAZY));
    kiln_txn *txn = begin(owner, KILN_WRITE);

    MUST(put_try(txn, 0, 1, 8));
    INSIST(txn->db == owner_db(owner) && txn_tree(txn, pairs(txn), &tree) == FTK_OK);
    INSIST(layers_start(txn, tree, 1 << 20) == FTK_OK);
    for (uint64_t key = COUNT; key-- > 0;)
        MUST(put_try(txn, key, key + 1, 8));
    MUST(kiln_txn_commit(txn));
    MUST(kiln_checkpoint(owner));
    EVENTUALLY(!is_owner(owner));
    CHECK(atomic_load(&owner_db(owner)->merger.layers) > 0);
    EVENTUALLY((keys_read(guest_reads ? guest : owner, COUNT),
                atomic_load(&owner_db(owner)->merger.layers) == 0));
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

/* Each reader gets a new database, whose account has no credit from earlier reads. */
static void
an_owner_with_layers_is_idle_until_reads_pay_for_settling(void)
{
    settling_check(false);
    settling_check(true);
}

TEST_MAIN("share_idle", TEST(many_databases_share_their_threads),
          TEST(other_processes_reach_an_idle_owner), TEST(a_guest_is_served_without_the_socket),
          TEST(no_duty_is_lost_while_no_thread_can_start),
          TEST(a_commit_without_a_descriptor_for_the_log_fails_alone),
          TEST(an_append_without_a_descriptor_for_the_log_fails_alone),
          TEST(a_commit_that_cannot_reach_the_log_fails_alone),
          TEST(an_append_that_cannot_reach_the_log_fails_alone),
          TEST(syncs_wait_until_the_log_can_be_reached),
          TEST(an_owner_with_layers_is_idle_until_reads_pay_for_settling))
