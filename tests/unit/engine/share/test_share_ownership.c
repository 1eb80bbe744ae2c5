/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_ownership.c -- the ownership follows the writer. */
#include "ftk/clock.h"
#include "tests/unit/engine/share/share_testing.h"

enum { KEYS = 2000, VALUE_BYTES = 500 };

static bool
is_dormant(kiln_db *db)
{
    return has_left(db) && atomic_load(&db->guest->tenure) != NULL;
}

static void
dormancy_await(kiln_db *db)
{
    ownership_pace_set(OWNERSHIP_NORMAL);
    AWAIT(is_dormant(db) && atomic_load(&ring_of(db)->owner) == 0);
    ownership_pace_set(OWNERSHIP_STEADY);
}

static void
keys_store(kiln_db *db, uint64_t number)
{
    kiln_txn *txn = begin(db, KILN_WRITE);

    for (uint64_t key = 1; key <= KEYS; key++)
        MUST(put_try(txn, key, number, VALUE_BYTES));
    MUST(kiln_txn_commit(txn));
}

static void
keys_check(kiln_txn *txn, uint64_t number)
{
    for (uint64_t key = 1; key <= KEYS; key++)
        INSIST(get(txn, key) == number);
}

static void
closed_database_make(void)
{
    kiln_db *db = open_owner();

    keys_store(db, 1);
    MUST(kiln_close(db));
}

/* ---- who owns ---- */

static void
the_first_write_takes_the_ownership(void)
{
    kiln_db *first, *second;

    case_begin();
    closed_database_make();
    first = open_guest(KILN_CREATE);
    second = open_guest(0);
    INSIST(load(first, 1) == 1 && !file_exists(RING_FILE) && !is_owner(first));
    STORE(second, 1, 2);
    INSIST(is_owner(second) && load(first, 1) == 2 && !is_owner(first));
    MUST(kiln_close(second));
    MUST(kiln_close(first));
    INSIST(!file_exists(RING_FILE));
    files_check(1, 2);
}

static void
a_dormant_owner_keeps_its_cache_and_resumes(void)
{
    kiln_stat before = {.size = sizeof(before)}, after = {.size = sizeof(after)};
    kiln_db *db, *owner;
    kiln_txn *txn;

    case_begin();
    db = open_owner();
    keys_store(db, 1);
    owner = owner_db(db);
    MUST(kiln_stat_get(db, &before));
    for (uint64_t number = 2; number < 4; number++) {
        dormancy_await(db);
        txn = begin(db, KILN_READ);
        keys_check(txn, number - 1);
        kiln_txn_abort(txn);
        keys_store(db, number);
        INSIST(is_owner(db) && owner_db(db) == owner && atomic_load(&ring_of(db)->opens) == 0);
    }
    MUST(kiln_stat_get(db, &after));
    INSIST(after.cache_misses == before.cache_misses);
    dormancy_await(db);
    MUST(kiln_close(db));
    INSIST(!file_exists(RING_FILE));
    files_check(1, 3);
}

/* The first handle has neither noticed the second's tenure, nor can it see an owner. */
static void
a_displaced_owner_does_not_resume(void)
{
    kiln_db *first, *second;

    case_begin();
    first = open_owner();
    second = open_guest(0);
    STORE(first, 1, 1);
    dormancy_await(first);
    ftk_job_stop(&first->guest->keeper);
    displace(second);
    STORE(second, 1, 2);
    INSIST(tenure_is_displaced(atomic_load(&first->guest->tenure)));
    INSIST(is_owner(second) && load(first, 1) == 2);
    MUST(kiln_close(second));
    STORE(first, 2, 3);
    INSIST(is_owner(first) && load(first, 1) == 2);
    MUST(kiln_close(first));
    files_check(1, 2);
}

/* Their pages are not cached, so they are read after the next owner has rewritten every key. */
static void
readers_of_a_former_owner_keep_their_snapshots(void)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    kiln_txn *older, *newer;
    kiln_db *first, *second;

    case_begin();
    MUST(kiln_cache_limit(4 << 20));
    MUST(kiln_open(path, &options, &first));
    second = open_guest(0);
    keys_store(first, 1);
    older = begin(first, KILN_READ);
    keys_store(first, 2);
    newer = begin(first, KILN_READ);
    dormancy_await(first);
    displace(second);
    for (uint64_t number = 3; number < 12; number++) {
        keys_store(second, number);
        MUST(kiln_checkpoint(second));
    }
    keys_check(older, 1);
    kiln_txn_abort(older);
    for (uint64_t number = 12; number < 20; number++) {
        keys_store(second, number);
        MUST(kiln_checkpoint(second));
    }
    keys_check(newer, 2);
    GIVES(kiln_close(first), KILN_STATE);
    MUST(kiln_txn_renew(newer));
    keys_check(newer, 19);
    kiln_txn_abort(newer);
    MUST(kiln_close(first));
    MUST(kiln_close(second));
    files_check(1, 19);
    MUST(kiln_cache_limit(256 << 20));
}

/* The secondary marks the very snapshot that stands for the former owner's older readers. */
static void
a_secondary_does_not_hide_the_readers_of_a_former_owner(void)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    kiln_db *first, *second, *secondary;
    kiln_txn *older, *marked;

    case_begin();
    MUST(kiln_cache_limit(4 << 20));
    MUST(kiln_open(path, &options, &first));
    second = open_guest(0);
    keys_store(first, 1);
    older = begin(first, KILN_READ);
    keys_store(first, 2);
    MUST(kiln_checkpoint(first));
    secondary = open_with(KILN_SECONDARY);
    marked = begin(secondary, KILN_READ);
    STORE(first, 0, 3);
    dormancy_await(first);
    displace(second);
    for (uint64_t number = 4; number < 12; number++) {
        keys_store(second, number);
        MUST(kiln_checkpoint(second));
    }
    keys_check(older, 1);
    keys_check(marked, 2);
    kiln_txn_abort(older);
    kiln_txn_abort(marked);
    MUST(kiln_close(secondary));
    MUST(kiln_close(first));
    MUST(kiln_close(second));
    files_check(1, 11);
    MUST(kiln_cache_limit(256 << 20));
}

static void
an_open_writer_keeps_the_ownership(void)
{
    kiln_db *db;
    kiln_txn *txn;

    case_begin();
    db = open_owner();
    txn = begin(db, KILN_WRITE);
    ownership_pace_set(OWNERSHIP_RESTLESS);
    for (unsigned i = 0; i < 20; i++) {
        if (i == 10) /* a dirty page alone would keep the files */
            MUST(put_try(txn, 1, 1, 8));
        (void)ownership_review(db->guest);
        usleep(2000);
        INSIST(!is_dormant(db));
    }
    MUST(kiln_txn_commit(txn));
    AWAIT(is_dormant(db));
    MUST(kiln_close(db));
    files_check(1, 1);
}

/* The owner writes too, so it is not idle. */
static void
a_guest_that_writes_most_becomes_the_owner(void)
{
    kiln_db *owner, *guest;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    ownership_pace_set(OWNERSHIP_NORMAL);
    for (uint64_t number = 1; !is_owner(guest); number++) {
        INSIST(number < 100000);
        STORE(owner, 0, number);
        keys_store(guest, number);
    }
    both_write(owner, guest);
    MUST(kiln_close(owner));
    MUST(kiln_close(guest));
}

static void
equal_writers_ask_for_nothing(void)
{
    const uint64_t until_ns = ftk_clock_ns() + 400 * RING_MS;
    kiln_db *owner, *guest;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    ftk_job_stop(&owner->guest->keeper);
    ownership_pace_set(OWNERSHIP_NORMAL);
    for (uint64_t number = 1; number < 4 || ftk_clock_ns() < until_ns; number++) {
        keys_store(guest, number);
        keys_store(owner, number);
    }
    INSIST(atomic_load(&ring_of(guest)->heir) == 0);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
a_large_commit_counts_alike_for_the_owner_and_a_guest(void)
{
    uint64_t volumes[3];
    kiln_db *dbs[2];

    case_begin();
    dbs[0] = open_owner();
    dbs[1] = open_guest(0);
    volumes[0] = atomic_load(&ring_of(dbs[1])->volume);
    for (unsigned i = 0; i < 2; i++) {
        keys_store(dbs[i], 1);
        volumes[i + 1] = atomic_load(&ring_of(dbs[1])->volume);
        INSIST(volumes[i + 1] - volumes[i] >= (uint64_t)KEYS * VALUE_BYTES);
        INSIST(volumes[i + 1] - volumes[i] <= (uint64_t)KEYS * VALUE_BYTES / 10 * 11);
    }
    MUST(kiln_close(dbs[1]));
    MUST(kiln_close(dbs[0]));
}

/* ---- opens without KILN_SHARED ---- */

static void
the_first_handle_keeps_other_opens_out(void)
{
    kiln_db *db, *other;

    case_begin();
    closed_database_make();
    db = open_guest(0);
    for (unsigned round = 0; round < 2; round++) {
        GIVES(open_try(0, &other), KILN_INUSE);
        ERROR_HAS("already open in this process");
        GIVES(open_try(KILN_OPEN_READONLY, &other), KILN_INUSE);
        GIVES(kiln_remove(path, NULL), KILN_INUSE);
        STORE(db, 1, 2);
        dormancy_await(db);
    }
    MUST(kiln_close(db));
    files_check(1, 2);
}

static void
lazy_owner_body(void)
{
    kiln_options options = options_with(KILN_CREATE);
    kiln_db *db;

    options.lazy_ms = 10 * PATIENCE_MS;
    MUST(kiln_open(path, &options, &db));
    STORE(db, 1, 1);
    *stage = 1;
    AWAIT(*stage == 2);
    MUST(store_try(db, 1, 2, 8, KILN_LAZY));
    stay(3);
}

/* A reader recovers the database, and does not keep the application's restart out. */
static void
a_dead_owners_lazy_commit_is_made_durable(void)
{
    kiln_db *reader, *restarted;
    pid_t child;

    case_begin();
    child = child_start(lazy_owner_body);
    AWAIT(*stage == 1);
    reader = open_guest(0);
    *stage = 2;
    AWAIT(*stage == 3);
    child_kill(child);
    INSIST(load(reader, 1) == 2);
    AWAIT(is_owner(reader));
    restarted = open_with(0);
    INSIST(atomic_load(&ring_of(reader)->durable) == atomic_load(&ring_of(reader)->head));
    MUST(kiln_close(reader));
    INSIST(load(restarted, 1) == 2);
    MUST(kiln_close(restarted));
}

/* ---- stopped and failed owners ---- */

static void
dormant_owner_body(void)
{
    kiln_db *db = open_owner();

    STORE(db, 1, 1);
    dormancy_await(db);
    *stage = 1;
    AWAIT(*stage == 2);
    INSIST(load(db, 1) == 2);
    STORE(db, 1, 3);
    MUST(kiln_close(db));
}

static void
a_stopped_idle_process_blocks_nobody(void)
{
    kiln_db *db;
    pid_t child;

    case_begin();
    child = child_start(dormant_owner_body);
    AWAIT(*stage == 1);
    child_stop(child);
    db = open_guest(0);
    MUST(store_try(db, 1, 2, 8, KILN_FULL));
    *stage = 2;
    INSIST(kill(child, SIGCONT) == 0);
    child_join(child);
    INSIST(load(db, 1) == 3);
    MUST(kiln_close(db));
    files_check(1, 3);
}

static kiln_status
store_within(kiln_db *db, uint64_t number, size_t size, uint32_t timeout_ms)
{
    kiln_txn *txn;
    kiln_status status = write_try(db, KILN_FULL, timeout_ms, &txn);

    if (status != KILN_OK)
        return status;
    INSIST(get(txn, 2) == 0);
    MUST(put_try(txn, 2, number, size));
    return kiln_txn_commit(txn);
}

static void
withdrawal_check(size_t size, bool owner_dies)
{
    char named[32];
    kiln_db *db;
    pid_t child;

    case_begin();
    child = owner_start();
    db = open_guest(0);
    child_stop(child);
    (void)snprintf(named, sizeof(named), "process %d,", (int)child);
    GIVES(store_within(db, 7, size, 50), KILN_TIMEOUT);
    ERROR_HAS("nothing was committed");
    ERROR_HAS(named);
    INSIST(load(db, 2) == 0);
    if (!owner_dies) {
        GIVES(store_within(db, 8, size, 50), KILN_TIMEOUT); /* it does not see the first */
        INSIST(kill(child, SIGCONT) == 0);
    } else {
        child_kill(child);
    }
    STORE(db, 3, 3);
    INSIST(load(db, 2) == 0);
    if (!owner_dies)
        child_kill(child);
    MUST(kiln_close(db));
    files_check(2, 0);
}

static void
a_commit_that_times_out_never_appears(void)
{
    withdrawal_check(8, false);
}

static void
a_large_one_does_not_after_a_takeover(void)
{
    withdrawal_check(LARGE_BYTES, true);
}

static int
always(void *context)
{
    (void)context;
    return 1;
}

static void
an_interrupt_withdraws_a_commit(void)
{
    kiln_db *db;
    kiln_txn *txn;
    pid_t child;

    case_begin();
    child = owner_start();
    db = open_guest(0);
    child_stop(child);
    MUST(write_try(db, KILN_FULL, UINT32_MAX, &txn));
    MUST(put_try(txn, 1, 2, 8));
    kiln_interrupt_set(always, NULL);
    GIVES(kiln_txn_commit(txn), KILN_CANCELED);
    kiln_interrupt_set(NULL, NULL);
    child_kill(child);
    STORE(db, 3, 3);
    MUST(kiln_close(db));
    files_check(1, 1);
}

/* The thread takes the commit in the stopped owner's place. */
static void *
taker_run(void *context)
{
    kiln_db *db = context;
    struct ring_shared *shared = ring_of(db);

    AWAIT(atomic_load(&shared->head) > atomic_load(&shared->published));
    INSIST(ring_take(&db->guest->ring, atomic_load(&shared->head)));
    return NULL;
}

static void
a_commit_that_a_stopped_owner_has_taken_is_in_doubt(void)
{
    pthread_t taker;
    kiln_db *db;
    pid_t child;

    case_begin();
    child = owner_start();
    db = open_guest(0);
    child_stop(child);
    INSIST(pthread_create(&taker, NULL, taker_run, db) == 0);
    GIVES(store_within(db, 7, 8, 3000), KILN_IN_DOUBT);
    INSIST(pthread_join(taker, NULL) == 0);
    child_kill(child);
    AWAIT(load(db, 2) == 7);
    MUST(kiln_close(db));
}

static void
a_failed_owner_gives_way(void)
{
    kiln_db *owner, *guest;
    kiln_txn *reader;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    STORE(owner, 1, 1);
    reader = begin(owner, KILN_READ);
    (void)db_fail(owner_db(owner), FTK_FAIL(FTK_IO, "a write has failed"));
    STORE(guest, 1, 2);
    INSIST(is_owner(guest) && get(reader, 1) == 1);
    kiln_txn_abort(reader);
    both_write(owner, guest);
    (void)db_fail(owner_db(guest), FTK_FAIL(FTK_IO, "a write has failed"));
    STORE(guest, 1, 3);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(1, 3);
}

static void
a_commit_on_a_failed_owner_never_appears(void)
{
    kiln_db *db;
    kiln_txn *txn;

    case_begin();
    db = open_owner();
    STORE(db, 1, 1);
    txn = begin(db, KILN_WRITE);
    MUST(put_try(txn, 1, 2, 8));
    (void)db_fail(owner_db(db), FTK_FAIL(FTK_IO, "a write has failed"));
    GIVES(kiln_txn_commit(txn), KILN_FAILED);
    STORE(db, 2, 2);
    MUST(kiln_close(db));
    files_check(1, 1);
}

TEST_MAIN("share_ownership", TEST(the_first_write_takes_the_ownership),
          TEST(a_dormant_owner_keeps_its_cache_and_resumes),
          TEST(a_displaced_owner_does_not_resume),
          TEST(readers_of_a_former_owner_keep_their_snapshots),
          TEST(a_secondary_does_not_hide_the_readers_of_a_former_owner),
          TEST(an_open_writer_keeps_the_ownership),
          TEST(a_guest_that_writes_most_becomes_the_owner), TEST(equal_writers_ask_for_nothing),
          TEST(a_large_commit_counts_alike_for_the_owner_and_a_guest),
          TEST(the_first_handle_keeps_other_opens_out),
          TEST(a_dead_owners_lazy_commit_is_made_durable),
          TEST(a_stopped_idle_process_blocks_nobody), TEST(a_commit_that_times_out_never_appears),
          TEST(a_large_one_does_not_after_a_takeover), TEST(an_interrupt_withdraws_a_commit),
          TEST(a_commit_that_a_stopped_owner_has_taken_is_in_doubt), TEST(a_failed_owner_gives_way),
          TEST(a_commit_on_a_failed_owner_never_appears))
