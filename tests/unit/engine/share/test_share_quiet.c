/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_quiet.c -- processes that write now and then. */
#include <fcntl.h>

#include "engine/maintain/compact.h"
#include "engine/share/hosting.h"
#include "ftk/disk_internal.h"
#include "tests/support/process_testing.h"
#include "tests/unit/engine/share/share_testing.h"

enum { KEYS = 4000, VALUE_BYTES = 500, SMALL_CACHE_BYTES = 4 << 20, CACHE_BYTES = 256 << 20 };

static void
quiet_begin(void)
{
    case_begin();
    MUST(kiln_cache_limit(CACHE_BYTES));
}

static void
dormancy_await(kiln_db *db)
{
    ownership_pace_set(OWNERSHIP_NORMAL);
    AWAIT(has_left(db));
    ownership_pace_set(OWNERSHIP_STEADY);
}

static void
keys_store(kiln_db *db, uint64_t number, uint64_t step)
{
    kiln_txn *txn = begin(db, KILN_WRITE);

    for (uint64_t key = step; key <= KEYS; key += step)
        MUST(put_try(txn, key, number, VALUE_BYTES));
    MUST(kiln_txn_commit(txn));
}

static uint64_t
checkpoint_of(kiln_db *db)
{
    return atomic_load(&owner_db(db)->events.checkpoint_id);
}

static uint64_t
data_bytes(void)
{
    struct stat about;

    INSIST(stat(file_path("data.kdb"), &about) == 0);
    return (uint64_t)about.st_size;
}

/* ---- a dormant owner serves ---- */

/* On a busy machine the owner may miss its turn, so some round has to show it. */
static void
a_guest_wakes_the_dormant_owner_without_a_checkpoint(void)
{
    kiln_db *dbs[2];
    unsigned served = 0;

    quiet_begin();
    dbs[0] = open_owner();
    dbs[1] = open_guest(0);
    for (uint64_t number = 1; served < 2; number++) {
        kiln_db *owner = dbs[is_owner(dbs[1])], *guest = dbs[!is_owner(dbs[1])];

        INSIST(number < 20);
        STORE(owner, 1, number);
        const uint64_t checkpoint = checkpoint_of(owner);

        dormancy_await(owner);
        INSIST(checkpoint_of(owner) == checkpoint && cache_dirty_bytes(owner_db(owner)->cache) > 0);
        STORE(guest, 2, number);
        served += is_owner(owner);
        INSIST(load(owner, 2) == number && load(guest, 1) == number);
    }
    MUST(kiln_close(dbs[0]));
    MUST(kiln_close(dbs[1]));
}

/* Returns the dormant owner, whose process seems to have written a minute ago. */
static kiln_db *
owner_age(kiln_db *dbs[2])
{
    kiln_db *owner;

    STORE(dbs[0], 1, 0);
    owner = dbs[is_owner(dbs[1])];
    STORE(owner, 1, 1);
    dormancy_await(owner);
    ftk_mutex_lock(&owner->guest->takeover);
    atomic_load(&owner->guest->tenure)->serves_ns -= 60000 * RING_MS;
    ftk_mutex_unlock(&owner->guest->takeover);
    return owner;
}

static void
a_former_writer_serves_quiet_guests_but_not_busy_ones(void)
{
    kiln_db *dbs[2], *owner, *guest;
    unsigned served = 0;

    quiet_begin();
    dbs[0] = open_owner();
    dbs[1] = open_guest(0);
    for (unsigned round = 0; served < 2; round++) {
        INSIST(round < 10);
        owner = owner_age(dbs);
        guest = dbs[owner == dbs[0]];
        for (served = 0; served < 2; served++) {
            STORE(guest, 2, served);
            if (!is_owner(owner))
                break;
            dormancy_await(owner);
            ftk_clock_sleep_ns(300 * RING_MS);
        }
    }
    ownership_pace_set(OWNERSHIP_NORMAL);
    for (uint64_t number = 0; !is_owner(guest); number++) {
        INSIST(number < 500); /* too few bytes to ask for the ownership */
        STORE(guest, 2, number);
        ftk_clock_sleep_ns(20 * RING_MS);
    }
    MUST(kiln_close(dbs[0]));
    MUST(kiln_close(dbs[1]));
}

static void
serving_owner_body(void)
{
    kiln_db *db = open_owner();

    *stage = 1;
    AWAIT(*stage == 2);
    STORE(db, 1, 1);
    dormancy_await(db);
    INSIST(atomic_load(&ring_of(db)->heir) == db->guest->ring.token);
    *stage = 3;
    AWAIT(*stage == 4);
    INSIST(load(db, 2) == 2);
    STORE(db, 3, 3);
    MUST(kiln_close(db));
}

static void
a_stopped_owner_that_would_serve_blocks_nobody(void)
{
    kiln_db *db;
    pid_t child;

    quiet_begin();
    child = child_start(serving_owner_body);
    AWAIT(*stage == 1);
    db = open_guest(0);
    *stage = 2;
    AWAIT(*stage == 3);
    child_stop(child);
    STORE(db, 2, 2);
    INSIST(is_owner(db) && load(db, 1) == 1);
    MUST(kiln_checkpoint(db));
    *stage = 4;
    INSIST(kill(child, SIGCONT) == 0);
    child_join(child);
    MUST(kiln_close(db));
    files_check(3, 3);
}

static void
a_process_that_has_not_written_does_not_serve(void)
{
    kiln_db *owner, *guest;

    quiet_begin();
    owner = open_owner();
    guest = open_guest(0);
    STORE(guest, 1, 1);
    dormancy_await(owner);
    STORE(guest, 1, 2);
    INSIST(is_owner(guest));
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

/* ---- checkpoints ---- */

static void
a_dormant_owner_resumes_for_a_checkpoint(void)
{
    kiln_db *db, *secondary;
    uint64_t checkpoint;

    quiet_begin();
    db = open_owner();
    STORE(db, 1, 1);
    dormancy_await(db);
    checkpoint = checkpoint_of(db);
    checkpointer_kick(owner_db(db)->checkpointer);
    AWAIT(checkpoint_of(db) > checkpoint);

    STORE(db, 1, 2);
    dormancy_await(db);
    secondary = open_with(KILN_SECONDARY);
    ownership_pace_set(OWNERSHIP_NORMAL);
    AWAIT(kiln_refresh(secondary) == KILN_OK && load(secondary, 1) == 2);
    MUST(kiln_close(secondary));
    MUST(kiln_close(db));
}

static void
dormant_owner_body(void)
{
    kiln_db *db = open_owner();

    *stage = 1;
    AWAIT(*stage == 2);
    STORE(db, 1, 1);
    dormancy_await(db);
    stay(3);
}

static void
a_guest_writes_the_checkpoint_of_a_dead_dormant_owner(void)
{
    for (unsigned follows = 0; follows < 2; follows++) {
        kiln_db *db, *secondary = NULL;
        uint64_t checkpoint;
        pid_t child;

        quiet_begin();
        child = child_start(dormant_owner_body);
        AWAIT(*stage == 1);
        db = open_guest(0);
        *stage = 2;
        AWAIT(*stage == 3);
        child_kill(child);
        checkpoint = atomic_load(&ring_of(db)->checkpoint);
        ownership_pace_set(OWNERSHIP_NORMAL);
        if (follows)
            secondary = open_with(KILN_SECONDARY);
        else
            atomic_store(&ring_of(db)->checkpoint_wanted, 1);
        AWAIT(atomic_load(&ring_of(db)->checkpoint) > checkpoint);
        if (follows) {
            AWAIT(kiln_refresh(secondary) == KILN_OK && load(secondary, 1) == 1);
            MUST(kiln_close(secondary));
        }
        MUST(kiln_close(db));
    }
}

/* The reader's snapshot is in no checkpoint.  Only pages that are dirty cannot be evicted. */
static void
reader_check(size_t value_bytes, bool writes_early)
{
    kiln_db *first, *second;
    kiln_txn *reader, *txn;

    quiet_begin();
    first = open_owner();
    second = open_guest(0);
    keys_store(first, 1, 1);
    MUST(kiln_checkpoint(first));
    txn = begin(first, KILN_WRITE);
    MUST(put_try(txn, 0, 2, value_bytes));
    if (writes_early)
        MUST(checkpointer_run(owner_db(first)->checkpointer, true));
    MUST(kiln_txn_commit(txn));
    reader = begin(first, KILN_READ);
    dormancy_await(first);
    INSIST((checkpoint_of(first) == db_published_id(owner_db(first))) == writes_early);
    displace(second);
    MUST(kiln_cache_limit(SMALL_CACHE_BYTES));
    for (uint64_t number = 3; number < 8; number++) {
        MUST(store_try(second, 0, number, value_bytes, KILN_OS));
        keys_store(second, number, 1);
        MUST(kiln_checkpoint(second));
    }
    for (uint64_t key = 0; key <= KEYS; key++)
        INSIST(get(reader, key) == (key == 0 ? 2 : 1));
    kiln_txn_abort(reader);
    MUST(kiln_close(first));
    MUST(kiln_close(second));
    files_check(0, 7);
}

static void
a_reader_keeps_the_dirty_pages_of_a_former_owner(void)
{
    reader_check(200 << 10, false);
}

static void
pages_that_were_written_early_need_a_checkpoint(void)
{
    reader_check(200 << 10, true);
}

/* ---- what the next owner must know ---- */

static void
an_old_reader_keeps_only_its_own_pages(void)
{
    kiln_db *first, *other;
    kiln_txn *reader;
    uint64_t bytes = 0;

    quiet_begin();
    first = open_owner();
    other = open_guest(0);
    keys_store(first, 1, 1);
    reader = begin(first, KILN_READ);
    STORE(first, 0, 1);
    dormancy_await(first);
    MUST(kiln_close(other));
    for (uint64_t number = 2; number < 12; number++) {
        other = open_guest(KILN_NO_COMPACT);
        displace(other);
        keys_store(other, number, 1);
        MUST(kiln_close(other));
        bytes = number == 4 ? data_bytes() : bytes;
    }
    INSIST(data_bytes() <= bytes + bytes / 4);
    MUST(kiln_cache_limit(SMALL_CACHE_BYTES));
    for (uint64_t key = 1; key <= KEYS; key++)
        INSIST(get(reader, key) == 1);
    kiln_txn_abort(reader);
    MUST(kiln_close(first));
}

/* Half of the count is in a checkpoint, and half in the log. */
static void
the_next_owner_knows_of_sparse_leaves(void)
{
    kiln_db *first, *second;
    uint64_t loose;

    quiet_begin();
    first = open_owner();
    second = open_guest(0);
    keys_store(first, 1, 1);
    keys_store(first, 2, 4);
    MUST(kiln_checkpoint(first));
    keys_store(first, 3, 4);
    loose = compact_loose_total(owner_db(first));
    INSIST(loose >= KEYS / 2);
    dormancy_await(first);
    displace(second);
    INSIST(compact_loose_total(owner_db(second)) == loose && compact_is_owed(owner_db(second)));
    MUST(kiln_close(first));
    MUST(kiln_close(second));
}

/* ---- costs ---- */

static bool
uses_kernel_cache(kiln_db *db)
{
    return atomic_load(&ftk__native_file(owner_db(db)->data)->cached);
}

static void
only_a_small_writer_with_company_uses_the_kernels_cache(void)
{
    kiln_db *owner, *guest;

    quiet_begin();
    owner = open_owner();
    if (owner_db(owner)->data->direct && ftk__native_file(owner_db(owner)->data)->is_local) {
        AWAIT(!uses_kernel_cache(owner));
        guest = open_guest(0);
        AWAIT(uses_kernel_cache(owner));
        MUST(kiln_cache_limit(12 << 20));
        keys_store(owner, 1, 1);
        AWAIT(!uses_kernel_cache(owner) || cache_dirty_bytes(owner_db(owner)->cache) == 0);
        MUST(kiln_checkpoint(owner));
        AWAIT(uses_kernel_cache(owner));
        MUST(kiln_close(guest));
        AWAIT(!uses_kernel_cache(owner));
    }
    MUST(kiln_close(owner));
}

/* A resumed owner may have written anything before it died. */
static void
resumed_owner_body(void)
{
    kiln_db *db = open_owner();

    *stage = 1;
    AWAIT(*stage == 2);
    STORE(db, 1, 1);
    dormancy_await(db);
    STORE(db, 1, 2);
    stay(3);
}

static void
a_takeover_trusts_only_an_owner_that_is_still_dormant(void)
{
    for (unsigned resumes = 0; resumes < 2; resumes++) {
        kiln_db *db;
        pid_t child;

        quiet_begin();
        child = child_start(resumes ? resumed_owner_body : dormant_owner_body);
        AWAIT(*stage == 1);
        db = open_guest(0);
        *stage = 2;
        AWAIT(*stage == 3);
        child_kill(child);
        displace(db);
        INSIST((owner_db(db)->lsn_vacated == 0) == resumes && load(db, 1) == 1 + resumes);
        MUST(kiln_close(db));
    }
}

static void
late_owner_body(void)
{
    kiln_db *db;

    AWAIT(*stage == 1);
    db = open_guest(0);
    displace(db);
    STORE(db, 1, 2);
    stay(2);
}

static void
a_takeover_trusts_no_owner_before_the_last(void)
{
    kiln_db *first, *third;
    pid_t second;

    quiet_begin();
    second = child_start(late_owner_body);
    first = open_owner();
    third = open_guest(0);
    STORE(first, 1, 1);
    dormancy_await(first);
    *stage = 1;
    AWAIT(*stage == 2);
    child_kill(second);
    displace(third);
    INSIST(owner_db(third)->lsn_vacated == 0 && load(third, 1) == 2);
    MUST(kiln_close(first));
    MUST(kiln_close(third));
}

/* The repaired copy can be read, but need not be on the device. */
static void
a_failed_repair_of_the_header_ends_the_trust(void)
{
    enum { OPEN_SYNCS_MAX = 20, SLOT_BYTES = 16384 };
    kiln_db *owner, *guest;
    uint8_t byte = 0;

    quiet_begin();
    owner = open_owner();
    guest = open_guest(0);
    STORE(owner, 1, 1);
    MUST(kiln_checkpoint(owner));
    dormancy_await(owner);
    const off_t at = (off_t)(2 + (owner_db(owner)->checkpoint + 1) % 2) * SLOT_BYTES;
    const int fd = open(file_path("data.kdb"), O_RDWR);

    INSIST(pwrite(fd, &byte, 1, at) == 1);
    for (uint64_t sync = 1; byte == 0; sync++) {
        INSIST(sync < OPEN_SYNCS_MAX);
        ftk_fault_arm(FTK_FAULT_SYNC, sync, UINT64_MAX);
        ownership_ask(guest->guest);
        INSIST(ownership_acquire(guest->guest) != FTK_OK);
        ftk_fault_disarm();
        INSIST(pread(fd, &byte, 1, at) == 1);
    }
    INSIST(close(fd) == 0);
    displace(guest);
    INSIST(owner_db(guest)->lsn_vacated == 0 && load(guest, 1) == 1);
    MUST(kiln_close(owner));
    MUST(kiln_close(guest));
}

static void
a_small_write_needs_no_aio_context(void)
{
    kiln_db *db, *other;

    quiet_begin();
    db = open_owner();
    STORE(db, 1, 1);
    MUST(kiln_close(db));
    db = open_guest(0);
    other = open_guest(0);
    STORE(db, 1, 2);
    MUST(kiln_checkpoint(db));
    INSIST(process_aio_contexts() == 0 || !uses_kernel_cache(db));
    MUST(kiln_close(other));
    MUST(kiln_close(db));
}

/* The host's loop has a worker, and no other can start. */
static void
the_log_is_released_at_the_thread_limit(void)
{
    struct rfl_stats log;
    kiln_db *db;

    quiet_begin();
    ftk_job_linger_set(20000000);
    db = open_owner();
    STORE(db, 1, 1);
    AWAIT(atomic_load(&ring_of(db)->wake_at) != 0);
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    for (uint64_t number = 2; number < 12; number++)
        MUST(store_try(db, 1, number, LARGE_BYTES, KILN_OS));
    MUST(kiln_checkpoint(db));
    AWAIT((rfl_stats(owner_db(db)->log, &log),
           log.lsn_end - log.lsn_oldest < UINT64_C(2) * LARGE_BYTES));
    dormancy_await(db); /* its keeper runs too */
    ftk_fault_disarm();
    ftk_job_linger_set(0);
    MUST(kiln_close(db));
}

TEST_MAIN("share_quiet", TEST(a_guest_wakes_the_dormant_owner_without_a_checkpoint),
          TEST(a_stopped_owner_that_would_serve_blocks_nobody),
          TEST(a_process_that_has_not_written_does_not_serve),
          TEST(a_former_writer_serves_quiet_guests_but_not_busy_ones),
          TEST(a_dormant_owner_resumes_for_a_checkpoint),
          TEST(a_reader_keeps_the_dirty_pages_of_a_former_owner),
          TEST(pages_that_were_written_early_need_a_checkpoint),
          TEST(an_old_reader_keeps_only_its_own_pages), TEST(the_next_owner_knows_of_sparse_leaves),
          TEST(only_a_small_writer_with_company_uses_the_kernels_cache),
          TEST(a_guest_writes_the_checkpoint_of_a_dead_dormant_owner),
          TEST(a_takeover_trusts_only_an_owner_that_is_still_dormant),
          TEST(a_takeover_trusts_no_owner_before_the_last),
          TEST(a_failed_repair_of_the_header_ends_the_trust),
          TEST(a_small_write_needs_no_aio_context), TEST(the_log_is_released_at_the_thread_limit))
