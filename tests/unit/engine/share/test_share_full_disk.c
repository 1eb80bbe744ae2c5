/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_full_disk.c -- reads and deletes on a full disk. */
#include <fcntl.h>

#include "tests/support/forced_encryption.h"
#include "tests/unit/engine/share/share_namespaces.h"

enum { KEYS = 200, VALUE_BYTES = 100000, PART_KEYS = 40 };

static void (*scenario)(void);

static void
scenario_body(void)
{
    if (!namespaces_enter(0))
        return;
    INSIST(mount("tmpfs", test_dir(), "tmpfs", 0, "size=64m") == 0);
    INSIST(setenv("TMPDIR", test_dir(), 1) == 0); /* there is no other place for a spill */
    ownership_pace_set(OWNERSHIP_NORMAL);
    scenario();
}

static void
scenario_run(void (*run)(void))
{
    case_begin();
    scenario = run;
    child_join(child_start(scenario_body));
}

static void
ballast_fill(void)
{
    static const char zeros[4096];
    const int fd = open(test_path("ballast"), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);

    INSIST(fd >= 0);
    while (write(fd, zeros, sizeof(zeros)) > 0)
        continue;
    INSIST(close(fd) == 0);
}

static void
ballast_shrink(off_t bytes)
{
    struct stat about;

    INSIST(stat(test_path("ballast"), &about) == 0);
    INSIST(truncate(test_path("ballast"), about.st_size - bytes) == 0);
}

static void
keys_store(kiln_db *db)
{
    for (uint64_t key = 1; key <= KEYS; key++)
        MUST(store_try(db, key, key, VALUE_BYTES, KILN_OS));
}

static void
closed_database_make(void)
{
    kiln_db *db = open_with(KILN_CREATE | KILN_SHARED);

    keys_store(db);
    MUST(kiln_close(db));
}

/* The keys up to `deleted` are gone, and the others are there. */
static void
keys_check(kiln_db *db, uint64_t deleted)
{
    kiln_txn *txn = begin(db, KILN_READ);

    for (uint64_t key = 1; key <= KEYS; key++)
        INSIST(get(txn, key) == (key > deleted ? key : 0));
    kiln_txn_abort(txn);
}

/* Returns the last key that is deleted now. */
static uint64_t
part_delete(kiln_db *db, uint64_t deleted)
{
    kiln_txn *txn;

    MUST(write_try(db, KILN_FULL, PATIENCE_MS, &txn));
    for (uint64_t key = deleted + 1; key <= deleted + PART_KEYS; key++) {
        uint8_t name[8];

        ftk_put_be64(name, key);
        MUST(kiln_delete(txn, pairs(txn), name, sizeof(name)));
    }
    MUST(kiln_txn_commit(txn));
    return deleted + PART_KEYS;
}

/* Returns the next unused key. */
static uint64_t
database_fill(kiln_db *db)
{
    uint64_t key = KEYS + 1;
    kiln_status status;

    ballast_fill();
    while ((status = store_try(db, key, key, VALUE_BYTES, KILN_OS)) == KILN_OK)
        key++;
    GIVES(status, KILN_NOSPACE);
    ballast_fill();
    return key;
}

/* The attempts bound the time for which the views of idle handles may keep the pages. */
static void
space_await(kiln_db *db, uint64_t key)
{
    for (unsigned stored = 0, refusals = 0; stored < PART_KEYS / 2;) {
        const kiln_status status = store_try(db, key + stored, 1, VALUE_BYTES, KILN_OS);

        INSIST(status == KILN_OK || (status == KILN_NOSPACE && ++refusals < 100));
        stored += status == KILN_OK;
        if (status != KILN_OK)
            usleep(50000);
    }
}

/* Each handle deletes in turn, and all see it. */
static void
turns_take(kiln_db *const dbs[3], uint64_t unused_key)
{
    uint64_t deleted = 0;

    for (unsigned turn = 0; turn < 4; turn++) {
        deleted = part_delete(dbs[(turn + 1) % 2], deleted);
        for (unsigned i = 0; i < 3; i++)
            keys_check(dbs[i], deleted);
    }
    space_await(dbs[1], unused_key);
    for (unsigned i = 0; i < 3; i++) {
        keys_check(dbs[i], deleted);
        MUST(kiln_close(dbs[i]));
    }
    files_check(KEYS, KEYS);
}

static void
without_ring(void)
{
    kiln_db *dbs[3];

    closed_database_make();
    ballast_fill();
    for (unsigned i = 0; i < 3; i++) {
        dbs[i] = open_guest(i == 2 ? KILN_OPEN_READONLY : 0);
        keys_check(dbs[i], 0);
    }
    turns_take(dbs, KEYS + 1);
}

static void
processes_take_turns_without_space_for_a_ring(void)
{
    scenario_run(without_ring);
}

static void
lazy_without_ring(void)
{
    kiln_options options = options_with(KILN_SHARED);
    struct rfl_stats log;
    uint8_t name[8];
    kiln_txn *txn;
    kiln_db *db;

    closed_database_make();
    ballast_fill();
    options.lazy_ms = 10 * PATIENCE_MS;
    MUST(kiln_open(path, &options, &db));
    ownership_pace_set(OWNERSHIP_STEADY);
    MUST(write_try(db, KILN_LAZY, PATIENCE_MS, &txn));
    ftk_put_be64(name, 1);
    MUST(kiln_delete(txn, pairs(txn), name, sizeof(name)));
    MUST(kiln_txn_commit(txn));
    INSIST(!file_exists(RING_FILE));
    rfl_stats(owner_db(db)->log, &log);
    INSIST(log.lsn_written == log.lsn_end);
    MUST(kiln_close(db));
}

/* The handle stays usable after a failed write, and would lose a commit that is only in memory. */
static void
no_commit_stays_in_memory_without_a_ring(void)
{
    scenario_run(lazy_without_ring);
}

static void
arrival_without_ring(void)
{
    kiln_db *dbs[3];
    uint64_t key;

    closed_database_make();
    ballast_fill();
    dbs[0] = open_guest(0);
    key = database_fill(dbs[0]);
    INSIST(!file_exists(RING_FILE));
    for (unsigned i = 1; i < 3; i++) {
        dbs[i] = open_with(KILN_SHARED | (i == 2 ? KILN_OPEN_READONLY : 0));
        keys_check(dbs[i], 0);
    }
    turns_take(dbs, key);
}

static void
an_owner_without_a_ring_yields_to_arrivals(void)
{
    scenario_run(arrival_without_ring);
}

static void
idle_without_ring(void)
{
    kiln_db *db;

    closed_database_make();
    ballast_fill();
    db = open_guest(0);
    MUST(store_try(db, 0, 7, 8, KILN_OS));
    INSIST(!file_exists(RING_FILE));
    AWAIT(atomic_load(&db->guest->tenure) == NULL);
    INSIST(load(db, 0) == 7 && !is_owner(db));
    MUST(kiln_close(db));
}

static void
a_read_after_an_idle_owner_without_a_ring_recovers_nothing(void)
{
    scenario_run(idle_without_ring);
}

static void
rewriter_body(void)
{
    kiln_db *db;

    AWAIT(*stage >= 1);
    db = open_guest(0);
    for (uint64_t number = 1; *stage < 3; number++) {
        const kiln_status status = store_try(db, 0, number, 8, KILN_OS);

        INSIST(status == KILN_OK || status == KILN_NOSPACE);
        if (number == 1)
            *stage = 2;
        usleep(200);
    }
    MUST(kiln_close(db));
}

/* The open reader keeps the deleted pages, so there is never space for a ring. */
static void
busy_without_ring(void)
{
    const pid_t rewriter = child_start(rewriter_body);
    uint64_t deleted = 0;
    kiln_txn *old;
    kiln_db *db;

    closed_database_make();
    ballast_fill();
    db = open_guest(0);
    old = begin(db, KILN_READ);
    *stage = 1;
    AWAIT(*stage >= 2);
    for (unsigned turn = 0; turn < 3; turn++) {
        keys_check(db, deleted);
        deleted = part_delete(db, deleted);
        ballast_fill();
    }
    INSIST(get(old, 1) == 1 && !file_exists(RING_FILE));
    kiln_txn_abort(old);
    *stage = 3;
    child_join(rewriter);
    MUST(kiln_close(db));
    files_check(KEYS, KEYS);
}

static void
a_busy_writer_without_a_ring_leaves_turns_to_others(void)
{
    scenario_run(busy_without_ring);
}

/* A writer that never reads has no other reason to leave its checkpoint. */
static void
with_blind_writer(void)
{
    kiln_db *db;
    uint64_t key;
    pid_t rewriter;

    ownership_pace_set(OWNERSHIP_STEADY);
    rewriter = child_start(rewriter_body);
    db = open_owner();
    keys_store(db);
    key = database_fill(db);
    MUST(kiln_checkpoint(db));
    *stage = 1;
    AWAIT(*stage >= 2);
    (void)part_delete(db, 0);
    space_await(db, key);
    *stage = 3;
    child_join(rewriter);
    MUST(kiln_close(db));
}

static void
a_busy_writer_does_not_keep_the_freed_space(void)
{
    scenario_run(with_blind_writer);
}

static void
with_ring(void)
{
    kiln_db *dbs[3];
    uint64_t key;

    dbs[0] = open_owner();
    keys_store(dbs[0]);
    key = database_fill(dbs[0]);
    INSIST(file_exists(RING_FILE));
    for (unsigned i = 1; i < 3; i++) {
        dbs[i] = open_guest(i == 2 ? KILN_OPEN_READONLY : 0);
        keys_check(dbs[i], 0);
    }
    turns_take(dbs, key);
}

static void
a_later_process_reads_and_deletes(void)
{
    scenario_run(with_ring);
}

static void
after_dormancy(void)
{
    kiln_db *dbs[3];
    uint64_t key;

    dbs[0] = open_owner();
    dbs[1] = open_guest(0);
    dbs[2] = open_guest(KILN_OPEN_READONLY);
    keys_store(dbs[0]);
    keys_check(dbs[2], 0);
    key = database_fill(dbs[0]);
    AWAIT(has_left(dbs[0]));
    ballast_fill();
    turns_take(dbs, key);
}

static void
a_guest_takes_over_to_delete(void)
{
    scenario_run(after_dormancy);
}

/* ---- a reader with a small cache, and a writer in another process ---- */

static void
poller_body(void)
{
    kiln_db *db;

    AWAIT(*stage >= 1);
    MUST(kiln_cache_limit(4 << 20));
    db = open_guest(KILN_OPEN_READONLY);
    *stage = 2;
    while (*stage < 3) {
        INSIST(load(db, KEYS) == KEYS);
        usleep(5000);
    }
    keys_check(db, (uint64_t)2 * PART_KEYS);
    MUST(kiln_close(db));
}

static void
with_poller(void)
{
    const pid_t poller = child_start(poller_body);
    kiln_db *db = open_owner();
    uint64_t key;

    keys_store(db);
    *stage = 1;
    AWAIT(*stage >= 2);
    key = database_fill(db);
    for (uint64_t deleted = 0; deleted < (uint64_t)2 * PART_KEYS; key += PART_KEYS) {
        deleted = part_delete(db, deleted);
        space_await(db, key);
        ballast_fill();
    }
    *stage = 3;
    child_join(poller);
    MUST(kiln_close(db));
    files_check(KEYS, KEYS);
}

static void
a_busy_reader_neither_fails_nor_keeps_the_freed_space(void)
{
    scenario_run(with_poller);
}

/* ---- transactions that do not fit in the ring ---- */

enum { LONG_KEYS = 40000, LONG_KEY_BYTES = 60 };

static uint32_t owner_flags;

static void
long_keys_change(kiln_db *db, bool deletes, uint64_t first, uint64_t count)
{
    uint8_t key[LONG_KEY_BYTES] = {0};
    kiln_txn *txn;
    kiln_coll coll;

    MUST(write_try(db, KILN_FULL, PATIENCE_MS, &txn));
    MUST(kiln_coll_open(txn, "long", KILN_COLL_CREATE, &coll));
    for (uint64_t i = first; i < first + count; i++) {
        ftk_put_be64(key + LONG_KEY_BYTES - 8, i);
        MUST(deletes ? kiln_delete(txn, coll, key, sizeof(key))
                     : kiln_put(txn, coll, key, sizeof(key), key, sizeof(key), 0));
    }
    MUST(kiln_txn_commit(txn));
}

static uint64_t
long_keys_count(kiln_db *db)
{
    kiln_txn *txn = begin(db, KILN_READ);
    kiln_coll coll;
    uint64_t count;

    MUST(kiln_coll_open(txn, "long", 0, &coll));
    MUST(kiln_coll_count(txn, coll, &count));
    kiln_txn_abort(txn);
    return count;
}

/* 6,000 deletes are one log record, which exceeds the ring's first steps.  12,000 are several. */
static void
with_many_deletes(void)
{
    static const uint64_t counts[] = {6000, 6000, 12000, 12000};
    kiln_db *dbs[2] = {open_with(KILN_CREATE | owner_flags)};
    uint64_t deleted = 0;

    long_keys_change(dbs[0], false, 0, LONG_KEYS);
    STORE(dbs[0], 1, 1);
    MUST(kiln_checkpoint(dbs[0]));
    dbs[1] = open_guest(0);
    if (owner_flags & KILN_SHARED)
        AWAIT(has_left(dbs[0]));
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        ballast_fill();
        if (i == 2)
            ballast_shrink(600 << 10); /* the spool's first record fits */
        long_keys_change(dbs[i != 1], true, deleted, counts[i]);
        deleted += counts[i];
        INSIST(long_keys_count(dbs[0]) == LONG_KEYS - deleted);
        INSIST(long_keys_count(dbs[1]) == LONG_KEYS - deleted);
    }
    ballast_fill();
    GIVES(store_try(dbs[1], 1, 2, 20 << 20, KILN_OS), KILN_NOSPACE);
    MUST(kiln_close(dbs[1]));
    MUST(kiln_close(dbs[0]));
    files_check(1, 1);
}

static void
any_process_deletes_many_keys_at_once(void)
{
    owner_flags = KILN_SHARED;
    scenario_run(with_many_deletes);
    owner_flags = 0;
    scenario_run(with_many_deletes);
}

static void
deletes_are_relayed_in_an_encrypted_database(void)
{
    (void)test_encryption_set(true);
    owner_flags = KILN_SHARED;
    scenario_run(with_many_deletes);
    test_encryption_reset();
}

static void
long_keys_owner_body(void)
{
    kiln_db *db = open_owner();

    long_keys_change(db, false, 0, LONG_KEYS);
    STORE(db, 1, 1);
    MUST(kiln_checkpoint(db));
    stay(1);
}

static void *
deleter_run(void *db)
{
    long_keys_change(db, true, 0, LONG_KEYS / 2);
    return NULL;
}

/* The owner is stopped, so it dies while the guest waits for its answer to a piece. */
static void
with_dying_owner(void)
{
    pthread_t deleter;

    ownership_pace_set(OWNERSHIP_STEADY);
    const pid_t owner = child_start(long_keys_owner_body);

    AWAIT(*stage >= 1);
    kiln_db *guest = open_guest(0);

    ballast_fill();
    child_stop(owner);
    INSIST(pthread_create(&deleter, NULL, deleter_run, guest) == 0);
    AWAIT(atomic_load(&ring_of(guest)->relay.offered) > 0);
    child_kill(owner);
    INSIST(pthread_join(deleter, NULL) == 0);
    INSIST(long_keys_count(guest) == LONG_KEYS / 2);
    MUST(kiln_close(guest));
    files_check(1, 1);
}

static void
a_relay_continues_with_the_next_owner(void)
{
    scenario_run(with_dying_owner);
}

/* ---- concurrent transactions, whose spool is on the same disk ---- */

static void
concurrent_on_full_disk(void)
{
    enum { SPOOLED_BYTES = (2 << 20) + 100 };
    kiln_db *owner = open_with(KILN_CREATE);
    kiln_db *dbs[2] = {owner, open_guest(0)};
    uint8_t name[8];
    kiln_txn *txn;

    keys_store(owner);
    for (unsigned i = 0; i < 2; i++) { /* a value that overflows the disk keeps none of its space */
        txn = begin(dbs[i], KILN_CONCURRENT);
        MUST(put_try(txn, 0, 1 + i, SPOOLED_BYTES));
        GIVES(put_try(txn, 0, 9, 64 << 20), KILN_NOSPACE);
        INSIST(get(txn, 0) == 1 + i);
        MUST(store_try(owner, 1, 1, SPOOLED_BYTES, KILN_OS));
        MUST(kiln_txn_commit(txn));
        INSIST(load(dbs[1 - i], 0) == 1 + i);
    }
    txn = begin(owner, KILN_CONCURRENT); /* it fits the spool, but not the database */
    MUST(put_try(txn, 0, 9, 8));
    MUST(put_try(txn, 1, 9, 12 << 20));
    (void)database_fill(owner);
    GIVES(kiln_txn_commit(txn), KILN_NOSPACE);
    for (unsigned i = 0; i < 2; i++) { /* deletes still commit */
        ballast_fill();
        txn = begin(dbs[i], KILN_CONCURRENT);
        INSIST(get(txn, 0) == 2 && get(txn, 1) == 1);
        GIVES(put_try(txn, 0, 9, SPOOLED_BYTES), KILN_NOSPACE);
        ftk_put_be64(name, 2 + i);
        MUST(kiln_delete(txn, pairs(txn), name, sizeof(name)));
        MUST(kiln_txn_commit(txn));
        INSIST(load(dbs[1 - i], 2 + i) == 0);
    }
    MUST(kiln_close(dbs[1]));
    MUST(kiln_close(owner));
    files_check(0, 2);
}

static void
concurrent_transactions_store_all_or_nothing(void)
{
    for (int encrypts = 0; encrypts < 2; encrypts++) {
        (void)test_encryption_set(encrypts != 0);
        scenario_run(concurrent_on_full_disk);
    }
    test_encryption_reset();
}

TEST_MAIN("share_full_disk", TEST(concurrent_transactions_store_all_or_nothing),
          TEST(any_process_deletes_many_keys_at_once),
          TEST(deletes_are_relayed_in_an_encrypted_database),
          TEST(a_relay_continues_with_the_next_owner),
          TEST(processes_take_turns_without_space_for_a_ring),
          TEST(an_owner_without_a_ring_yields_to_arrivals), TEST(a_later_process_reads_and_deletes),
          TEST(no_commit_stays_in_memory_without_a_ring),
          TEST(a_read_after_an_idle_owner_without_a_ring_recovers_nothing),
          TEST(a_busy_writer_without_a_ring_leaves_turns_to_others),
          TEST(a_guest_takes_over_to_delete), TEST(a_busy_writer_does_not_keep_the_freed_space),
          TEST(a_busy_reader_neither_fails_nor_keeps_the_freed_space))
