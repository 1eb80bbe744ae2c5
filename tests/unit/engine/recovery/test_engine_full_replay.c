/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/recovery/test_engine_full_replay.c -- killed on a full disk, and opened on it:
 * the replay finds room where the transactions found it, whatever they met.
 */
#include <string.h>

#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { VALUE = 300, PER_TXN = 40, KEYS_MAX = 400000 };

static struct simdisk *disk;
static kiln_db *db;
static uint8_t value_bytes[128 << 20];

static void
scattered_key(uint64_t i, uint8_t key[8])
{
    uint64_t mixed = (i + 1) * UINT64_C(0x9e3779b97f4a7c15);

    ftk_put_be64(key, mixed ^ mixed >> 29);
}

/* Puts in no order until one is refused; their number. */
static uint64_t
put_until_full(kiln_txn *txn, kiln_coll coll, uint64_t from, uint64_t most)
{
    uint8_t key[8];

    for (uint64_t i = from; i < from + most; i++) {
        scattered_key(i, key);
        kiln_status rc = kiln_put(txn, coll, key, sizeof key, value_bytes, VALUE, 0);
        if (rc == KILN_OK)
            continue;
        CHECK_STATUS(rc, KILN_NOSPACE);
        return i - from;
    }
    return most;
}

/* Nothing is free on the disk any more but what its files have.  The leaves that it has then. */
static uint64_t
killed_and_opened(uint64_t keys, const char *how)
{
    kiln_options options = engine_options(0);
    struct simdisk *left = simdisk_clone(disk, test_seed());
    uint64_t found = 0;
    kiln_txn *txn;

    db_abandon(db);
    simdisk_free(disk);
    simdisk_kill(left, test_seed());
    simdisk_capacity(left, simdisk_used(left));
    kiln_status rc = engine_try_open(left, &options, &db);
    REQUIRE_MSG(rc == KILN_OK, "%s: %s", how, ftk_error_last()->text);
    txn = engine_begin(db, KILN_READ);
    OK(kiln_coll_count(txn, engine_coll(txn, "c"), &found));
    CHECK_EQ(found, keys);
    CHECK_MSG(db->recovered_txns > 0, "%s: nothing was replayed", how);
    kiln_txn_abort(txn);
    engine_check(db);
    simdisk_capacity(left, 0);
    found = engine_coll_stat(db, "c").leaf_pages;
    engine_end(left, db);
    return found;
}

static void
begin(void)
{
    disk = simdisk_new(
        &(struct simdisk_options){.seed = test_seed(), .capacity = 90u << 20, .logs_apart = true});
    db = engine_open(disk, KILN_CREATE);
}

static void
many_transactions_are_replayed(void)
{
    uint64_t keys = 0, more = PER_TXN;

    begin();
    while (more == PER_TXN) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        more = put_until_full(txn, engine_coll(txn, "c"), keys, PER_TXN);
        keys += more;
        OK(kiln_txn_commit(txn));
    }
    CHECK(keys > 5000);
    killed_and_opened(keys, "small transactions");
}

static void
one_that_filled_the_disk_is_replayed(void)
{
    kiln_txn *txn;

    begin();
    txn = engine_begin(db, KILN_WRITE);
    uint64_t keys = put_until_full(txn, engine_coll(txn, "c"), 0, KEYS_MAX);

    CHECK(keys > 5000 && keys < KEYS_MAX);
    OK(kiln_txn_commit(txn));
    killed_and_opened(keys, "one transaction");
}

/* The merges pause, and a third of the keys are deleted on the full disk. */
static void
layers_on_a_full_disk_lose_nothing(void)
{
    const uint64_t limit = cache_limit();
    uint64_t keys = 0, more = PER_TXN, deleted = 0;
    uint8_t key[8];

    OK(kiln_cache_limit(4 << 20));
    begin();
    simdisk_capacity(disk, simdisk_used(disk) + (24 << 20));
    while (more == PER_TXN) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_status rc;

        more = put_until_full(txn, engine_coll(txn, "c"), keys, PER_TXN);
        rc = kiln_txn_commit(txn);
        CHECK(rc == KILN_OK || rc == KILN_NOSPACE);
        more = rc == KILN_OK ? more : 0;
        keys += more;
    }
    CHECK(keys > 5000 && engine_stat(db).layers > 2);
    while (deleted < keys / 3) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        for (int i = 0; i < PER_TXN; i++) {
            scattered_key(deleted++, key);
            OK(kiln_delete(txn, engine_coll(txn, "c"), key, sizeof key));
        }
        OK(kiln_txn_commit(txn));
    }
    killed_and_opened(keys - deleted, "layers");
    OK(kiln_cache_limit(limit));
}

/* Batches leave fuller pages than single puts; the large values, each of which replaces the last,
 * leave the fast replay no room. */
static void
batches_are_replayed_as_batches(void)
{
    enum { BATCH = 200, NAMES = 5000 };
    uint8_t bytes[BATCH][16];
    kiln_slice keys[BATCH], values[BATCH];
    kiln_options options = engine_options(0);
    uint64_t count = 0;
    kiln_txn *txn;

    begin();
    OK(kiln_close(db));
    simdisk_capacity(disk, 0);
    options.rfl_bytes_max = options.recovery_ms = 1u << 30; /* all of it is replayed */
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    for (; count < 6 * NAMES; count += BATCH) {
        txn = engine_begin(db, KILN_WRITE);
        for (uint64_t i = 0; i < BATCH; i++) {
            engine_key((count + i) % NAMES + ftk_random_at(1, count + i) % 20, bytes[i]);
            engine_key(count + i, bytes[i] + 8);
            keys[i] = (kiln_slice){bytes[i], sizeof bytes[i]};
            values[i] = (kiln_slice){value_bytes, 100};
        }
        OK(kiln_put_many(txn, engine_coll(txn, "c"), keys, values, BATCH, 0, NULL));
        OK(kiln_put(txn, engine_coll(txn, "large"), "l", 1, value_bytes, 150000, 0));
        OK(kiln_txn_commit(txn));
    }
    uint64_t before = engine_coll_stat(db, "c").leaf_pages;
    uint64_t after = killed_and_opened(count, "batches");
    CHECK_MSG(after <= before + before / 100, "%u leaves, before %u", (unsigned)after,
              (unsigned)before);
}

/* A transaction with some keys, on an empty disk. */
static uint64_t
begin_with_some(kiln_txn **txn_out, kiln_coll *coll_out)
{
    kiln_options options = engine_options(0);

    begin();
    OK(kiln_close(db));
    options.rfl_bytes_max = options.recovery_ms = 1u << 30; /* no checkpoint follows the commit */
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    *txn_out = engine_begin(db, KILN_WRITE);
    *coll_out = engine_coll(*txn_out, "c");
    return put_until_full(*txn_out, *coll_out, 0, 100);
}

/* What was taken back may have been for want of room: it is not tried again. */
static void
a_large_value_that_did_not_fit_is_not_tried_again(void)
{
    kiln_txn *txn;
    kiln_coll coll;
    uint64_t keys = begin_with_some(&txn, &coll);

    CHECK_STATUS(kiln_put(txn, coll, "large", 5, value_bytes, sizeof value_bytes, 0), KILN_NOSPACE);
    OK(kiln_txn_commit(txn));
    killed_and_opened(keys, "a large value");
}

static void
what_was_rolled_back_is_not_tried_again(void)
{
    kiln_txn *txn;
    kiln_coll coll;
    uint64_t keys = begin_with_some(&txn, &coll);

    OK(kiln_savepoint(txn));
    CHECK(put_until_full(txn, coll, keys, KEYS_MAX) < KEYS_MAX);
    OK(kiln_savepoint_rollback(txn));
    keys += put_until_full(txn, coll, keys, 100);
    CHECK_EQ(keys, 200);
    OK(kiln_txn_commit(txn));
    killed_and_opened(keys, "rolled back");
}

TEST_MAIN("engine_full_replay", TEST(many_transactions_are_replayed),
          TEST(batches_are_replayed_as_batches), TEST(one_that_filled_the_disk_is_replayed),
          TEST(layers_on_a_full_disk_lose_nothing),
          TEST(a_large_value_that_did_not_fit_is_not_tried_again),
          TEST(what_was_rolled_back_is_not_tried_again))
