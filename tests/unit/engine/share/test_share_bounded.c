/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_bounded.c -- guests move to checkpoints, and do not spill. */
#include "engine/share/hosting.h"
#include "engine/share/ring_checkpoint.h"
#include "tests/unit/engine/share/share_testing.h"

enum {
    MIB = 1 << 20,
    SMALL_CACHE_BYTES = 4 * MIB,
    READERS = 4,
    VALUE_BYTES = 200,
    BATCH_KEYS = 2000,  /* its commit fits in the ring */
    LARGE_KEYS = 15000, /* its commit waits for a checkpoint */
    COUNTER = 0,        /* this key has the number of keys that are loaded */
};

/* Shared with children. */
static struct board {
    _Atomic uint64_t returned; /* the counter of the last commit that has returned */
    _Atomic unsigned ready;
} * board;

static bool scatters; /* the keys come in random order */
static uint32_t reader_flags;

static void
board_begin(void)
{
    case_begin();
    if (board == NULL)
        board = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    INSIST(board != MAP_FAILED);
    memset(board, 0, sizeof(*board));
    scatters = false;
    MUST(kiln_cache_limit((uint64_t)256 * MIB));
}

static uint64_t
key_of(uint64_t number)
{
    return scatters ? number * UINT64_C(0x9e3779b97f4a7c15) : number;
}

static void
batch_commit(kiln_db *db, uint64_t keys)
{
    kiln_txn *txn = begin(db, KILN_WRITE);
    const uint64_t before = get(txn, COUNTER);
    uint64_t returned = board->returned;

    for (uint64_t number = before + 1; number <= before + keys; number++)
        MUST(put_try(txn, key_of(number), number, VALUE_BYTES));
    MUST(put_try(txn, COUNTER, before + keys, 8));
    MUST(kiln_txn_commit(txn));
    while (returned < before + keys &&
           !atomic_compare_exchange_weak(&board->returned, &returned, before + keys))
        continue;
}

/* The reader sees every commit that has returned, and only whole commits. */
static void
snapshot_check(kiln_db *db)
{
    const uint64_t returned = board->returned;
    kiln_txn *txn = begin(db, KILN_READ);
    const uint64_t count = get(txn, COUNTER);

    INSIST(count >= returned && get(txn, key_of(count + 1)) == 0);
    INSIST(count == 0 || get(txn, key_of(count)) == count);
    INSIST(count < 2 || get(txn, key_of(count / 2)) == count / 2);
    kiln_txn_abort(txn);
}

static uint64_t
process_written_bytes(void)
{
    FILE *file = fopen("/proc/self/io", "re");
    char line[100] = "";

    INSIST(file != NULL);
    while (strncmp(line, "wchar: ", 7) != 0)
        INSIST(fgets(line, sizeof(line), file) != NULL);
    (void)fclose(file);
    return strtoull(line + 7, NULL, 10);
}

static kiln_stat
stat_of(kiln_db *db)
{
    kiln_stat stat = {.size = sizeof(stat)};

    MUST(kiln_stat_get(db, &stat));
    return stat;
}

static uint64_t
checkpoints_of(kiln_db *owner)
{
    struct checkpointer_stats stats;

    checkpointer_stats(owner_db(owner)->checkpointer, &stats);
    return stats.checkpoints;
}

static uint64_t
private_bytes(kiln_db *guest)
{
    kiln_txn *txn = begin(guest, KILN_READ);
    const uint64_t bytes = cache_dirty_bytes(txn->db->cache);

    kiln_txn_abort(txn);
    return bytes;
}

/* ---- readers during a load ---- */

static void
poller_body(void)
{
    const unsigned pause_ms = reader_flags != 0 ? 1 : 30;
    uint64_t written;
    kiln_db *db;

    AWAIT(*stage >= 1);
    MUST(kiln_cache_limit(SMALL_CACHE_BYTES));
    written = process_written_bytes();
    db = open_guest(reader_flags);
    board->ready++;
    do {
        snapshot_check(db);
        usleep(pause_ms * 1000);
    } while (*stage < 2);
    snapshot_check(db);
    INSIST(process_written_bytes() - written < 4096); /* a request on the socket, and the lease */
    MUST(kiln_close(db));
}

static void
polled_load_run(bool random, uint64_t cache_bytes, uint32_t flags, uint64_t batch_keys)
{
    pid_t readers[READERS];
    kiln_stat stat;
    kiln_db *db;

    board_begin();
    scatters = random;
    for (unsigned i = 0; i < READERS; i++) {
        reader_flags = i % 2 ? KILN_OPEN_READONLY : 0;
        readers[i] = child_start(poller_body);
    }
    MUST(kiln_cache_limit(cache_bytes));
    db = open_with(KILN_CREATE | flags);
    batch_commit(db, 1);
    *stage = 1;
    AWAIT(board->ready == READERS);
    while (board->returned < 150000)
        batch_commit(db, batch_keys);
    stat = stat_of(db);
    CHECK(!random || cache_bytes > (uint64_t)8 * MIB || stat.layers + stat.merges > 0);
    *stage = 2;
    for (unsigned i = 0; i < READERS; i++)
        child_join(readers[i]);
    MUST(kiln_close(db));
    files_check(COUNTER, board->returned);
}

static void
readers_write_nothing_during_an_ascending_load(void)
{
    polled_load_run(false, (uint64_t)8 * MIB, KILN_SHARED, BATCH_KEYS);
}

static void
readers_write_nothing_during_a_random_load_in_the_cache(void)
{
    polled_load_run(true, (uint64_t)256 * MIB, KILN_SHARED, BATCH_KEYS);
}

static void
readers_write_nothing_during_a_load_with_layers(void)
{
    polled_load_run(true, (uint64_t)8 * MIB, KILN_SHARED, LARGE_KEYS);
}

static void
readers_write_nothing_if_the_loader_has_not_asked_to_share(void)
{
    polled_load_run(true, (uint64_t)256 * MIB, 0, 100);
}

/* ---- several writers and threads ---- */

static void *
reader_thread_run(void *db)
{
    while (*stage < 2) {
        snapshot_check(db);
        usleep(2000);
    }
    return NULL;
}

static void
member_body(void)
{
    static const unsigned sizes[] = {1, 50, BATCH_KEYS, 5, 3 * BATCH_KEYS, 300, LARGE_KEYS};
    const unsigned member = board->ready++;
    pthread_t readers[2];
    kiln_db *db;

    AWAIT(*stage >= 1);
    MUST(kiln_cache_limit((uint64_t)(member == 0 ? 64 : 6) * MIB));
    db = open_with(KILN_SHARED);
    for (unsigned i = 0; i < 2; i++)
        INSIST(pthread_create(&readers[i], NULL, reader_thread_run, db) == 0);
    for (unsigned i = member; board->returned < 120000; i++)
        batch_commit(db, sizes[i % (sizeof(sizes) / sizeof(sizes[0]))]);
    *stage = 2;
    for (unsigned i = 0; i < 2; i++)
        INSIST(pthread_join(readers[i], NULL) == 0);
    MUST(kiln_close(db));
}

static void
views_stay_correct_while_the_ownership_moves(void)
{
    pid_t members[3];
    kiln_db *db;
    kiln_txn *txn;
    uint64_t count;

    board_begin();
    scatters = true;
    ownership_pace_set(OWNERSHIP_RESTLESS);
    for (unsigned i = 0; i < 3; i++)
        members[i] = child_start(member_body);
    db = open_with(KILN_SHARED | KILN_CREATE);
    batch_commit(db, 1);
    *stage = 1;
    for (unsigned i = 0; i < 3; i++)
        child_join(members[i]);
    txn = begin(db, KILN_READ);
    MUST(kiln_coll_count(txn, pairs(txn), &count));
    CHECK_EQ(count, board->returned + 1);
    kiln_txn_abort(txn);
    MUST(kiln_close(db));
    files_check(COUNTER, board->returned);
}

/* ---- an owner in another process ---- */

/* Its commits are too small to wait for a checkpoint. */
static void
loader_body(void)
{
    kiln_db *db = open_owner();

    batch_commit(db, 1);
    *stage = 1;
    AWAIT(*stage >= 2);
    while (board->returned < 50000)
        batch_commit(db, BATCH_KEYS);
    *stage = 3;
    AWAIT(*stage >= 4);
    while (board->returned < 100000)
        batch_commit(db, BATCH_KEYS);
    MUST(put_try(begin(db, KILN_WRITE), COUNTER, 0, 8)); /* it stays open */
    stay(5);
}

/* Returns after the load.  The guest has not read it, and it does not fit in the guest's cache. */
static pid_t
unread_load_make(uint32_t flags, kiln_db **guest_out)
{
    pid_t loader;

    board_begin();
    loader = child_start(loader_body);
    AWAIT(*stage >= 1);
    MUST(kiln_cache_limit(SMALL_CACHE_BYTES));
    *guest_out = open_guest(flags);
    *stage = 2;
    AWAIT(*stage >= 3);
    return loader;
}

static void
a_writer_moves_to_a_checkpoint_too(void)
{
    kiln_db *guest;
    const pid_t loader = unread_load_make(0, &guest);
    const uint64_t written = process_written_bytes();
    kiln_txn *txn = begin(guest, KILN_WRITE);
    uint64_t count;

    MUST(kiln_coll_count(txn, pairs(txn), &count));
    CHECK_EQ(count, board->returned + 1);
    kiln_txn_abort(txn);
    CHECK_EQ(process_written_bytes(), written);
    MUST(kiln_close(guest));
    child_kill(loader);
}

static uint64_t
check_written_bytes(kiln_db *guest)
{
    const uint64_t before = process_written_bytes();

    snapshot_check(guest);
    return process_written_bytes() - before;
}

/* The later checkpoint does not wait for the owner's open transaction. */
static void
a_reader_spills_only_while_the_owner_is_stopped(void)
{
    kiln_db *guest;
    const pid_t loader = unread_load_make(KILN_OPEN_READONLY, &guest);
    kiln_txn *txn;

    child_stop(loader);
    CHECK(check_written_bytes(guest) > MIB);
    txn = begin(guest, KILN_READ);
    MUST(checkpointer_run(txn->db->checkpointer, false)); /* its spill is complete */
    kiln_txn_abort(txn);
    INSIST(kill(loader, SIGCONT) == 0);
    *stage = 4;
    AWAIT(*stage >= 5);
    CHECK_EQ(check_written_bytes(guest), 0);
    MUST(kiln_close(guest));
    child_kill(loader);
}

static void
a_reader_spills_if_the_owner_is_dead(void)
{
    kiln_db *guest;

    child_kill(unread_load_make(KILN_OPEN_READONLY, &guest));
    CHECK(check_written_bytes(guest) > MIB);
    MUST(kiln_close(guest));
}

/* Its log is short, but each put changes another leaf. */
static void
a_scattered_commit_does_not_spill(void)
{
    kiln_db *owner, *guest;
    kiln_txn *txn;

    board_begin();
    owner = open_owner();
    while (board->returned < 50000)
        batch_commit(owner, BATCH_KEYS);
    MUST(kiln_checkpoint(owner));
    guest = open_guest(0);
    MUST(kiln_cache_limit((uint64_t)16 * MIB));
    txn = begin(owner, KILN_WRITE);
    for (uint64_t key = 1; key < board->returned; key += 25)
        MUST(put_try(txn, key, key, VALUE_BYTES));
    MUST(kiln_txn_commit(txn));
    CHECK_EQ(private_bytes(guest), 0);
    CHECK_EQ(guest->guest->current->base, ring_of(guest)->published);
    snapshot_check(guest);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

/* ---- the owner's side ---- */

static void
a_request_costs_one_checkpoint(void)
{
    kiln_db *owner, *guest;
    struct ring *ring;

    board_begin();
    owner = open_owner();
    guest = open_guest(KILN_OPEN_READONLY);
    ring = &owner_db(owner)->host->ring;
    batch_commit(owner, 10);
    CHECK(!ring_checkpoint_is_awaited(ring));
    MUST(ring_checkpoint_ask(&guest->guest->ring, ring->shared->published, false, 0, 0));
    AWAIT(ring->shared->checkpoint_sequence == ring->shared->published);
    batch_commit(owner, 10); /* the guest has not cleared its mark, as if it were stopped */
    CHECK(!ring_checkpoint_is_awaited(ring));
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
a_reader_replays_nothing_that_a_checkpoint_has(void)
{
    kiln_db *owner, *guest;

    board_begin();
    owner = open_owner();
    guest = open_guest(0);
    batch_commit(owner, 10);
    CHECK(private_bytes(guest) > 0);
    batch_commit(owner, BATCH_KEYS);
    MUST(kiln_checkpoint(owner));
    CHECK_EQ(private_bytes(guest), 0);
    snapshot_check(guest);
    batch_commit(owner, 10);
    snapshot_check(guest);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
a_large_commit_waits_for_a_checkpoint_only_if_others_are_there(void)
{
    struct host_checkpoints *pace;
    kiln_db *owner, *guest;
    uint64_t before;

    board_begin();
    owner = open_owner();
    pace = &owner_db(owner)->host->checkpoints;
    before = checkpoints_of(owner);
    batch_commit(owner, LARGE_KEYS);
    CHECK_EQ(checkpoints_of(owner), before);
    guest = open_guest(KILN_OPEN_READONLY);
    batch_commit(owner, BATCH_KEYS);
    CHECK_EQ(checkpoints_of(owner), before);
    batch_commit(owner, LARGE_KEYS);
    CHECK_EQ(checkpoints_of(owner), before + 1);
    CHECK(pace->cost_ns > 0 && pace->repaid_ns >= 10 * pace->cost_ns);
    CHECK_EQ(private_bytes(guest), 0);
    snapshot_check(guest);
    pace->repaid_ns = UINT64_MAX; /* the commits have used up their part of the time */
    batch_commit(owner, LARGE_KEYS);
    CHECK_EQ(checkpoints_of(owner), before + 1);
    snapshot_check(guest);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

TEST_MAIN("share_bounded", TEST(readers_write_nothing_during_an_ascending_load),
          TEST(readers_write_nothing_during_a_random_load_in_the_cache),
          TEST(readers_write_nothing_during_a_load_with_layers),
          TEST(readers_write_nothing_if_the_loader_has_not_asked_to_share),
          TEST(views_stay_correct_while_the_ownership_moves),
          TEST(a_writer_moves_to_a_checkpoint_too),
          TEST(a_reader_spills_only_while_the_owner_is_stopped),
          TEST(a_scattered_commit_does_not_spill), TEST(a_reader_spills_if_the_owner_is_dead),
          TEST(a_request_costs_one_checkpoint),
          TEST(a_reader_replays_nothing_that_a_checkpoint_has),
          TEST(a_large_commit_waits_for_a_checkpoint_only_if_others_are_there))
