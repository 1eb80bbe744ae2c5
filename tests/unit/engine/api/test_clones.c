/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/api/test_clones.c -- kiln_txn_clone on every kind of local handle. */
#include "engine/open/open.h"
#include "tests/support/simdisk.h"
#include "tests/unit/engine/api/guest_testing.h"

enum { KEYS = 2000, THREADS = 4 };

/* Give every key this value, in a commit that changes leaves in place if no reader has them. */
static void
keys_write(kiln_db *db, uint64_t version)
{
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    kiln_coll coll;

    OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll));
    for (uint32_t key = 0; key < KEYS; key++)
        OK(kiln_put(txn, coll, &key, sizeof(key), &version, sizeof(version), 0));
    OK(kiln_txn_commit(txn));
}

/* Enough commits and checkpoints to reuse every page that no reader has. */
static void
churn(kiln_db *writer, kiln_db *db, uint64_t last_version)
{
    for (uint64_t version = last_version - 3; version <= last_version; version++) {
        keys_write(writer, version);
        OK(kiln_checkpoint(writer));
        OK(kiln_refresh(db));
        (void)newest_id(db);
    }
}

static void
keys_check(kiln_txn *txn, uint64_t version)
{
    kiln_cursor *cursor;
    kiln_slice key, value;
    kiln_coll coll;
    uint32_t count = 0;

    OK(kiln_coll_open(txn, "keys", 0, &coll));
    OK(kiln_cursor_open(txn, coll, 0, &cursor));
    for (kiln_status at = kiln_cursor_first(cursor); at == KILN_OK; at = kiln_cursor_next(cursor)) {
        OK(kiln_cursor_item(cursor, &key, &value));
        count += memcmp(value.data, &version, sizeof(version)) == 0;
    }
    kiln_cursor_close(cursor);
    CHECK_EQ(count, KEYS);
}

static kiln_txn *
clone_of(kiln_txn *txn)
{
    kiln_txn *clone;

    OK(kiln_txn_clone(txn, &clone));
    CHECK_EQ(kiln_txn_id(clone), kiln_txn_id(txn));
    return clone;
}

static void
lives_check(kiln_db *writer, kiln_db *db)
{
    churn(writer, db, 10);
    kiln_txn *origin = records_begin(db, KILN_READ);

    churn(writer, db, 20);
    kiln_txn *clone = clone_of(origin), *renewed = clone_of(origin);

    OK(kiln_txn_renew(origin));
    keys_check(origin, 20);
    kiln_txn *later = clone_of(origin);

    kiln_txn_abort(origin);
    churn(writer, db, 30);
    OK(kiln_txn_renew(renewed));
    keys_check(renewed, 30);
    kiln_txn_abort(renewed);
    kiln_txn *last = clone_of(clone);

    keys_check(clone, 10);
    kiln_txn_abort(clone);
    churn(writer, db, 40);
    keys_check(later, 20);
    kiln_txn_abort(later);
    STATUS(kiln_close(db), KILN_STATE);
    keys_check(last, 10);
    OK(kiln_txn_commit(last));
}

static void
clones_outlive_their_origin_on_every_kind_of_handle(void)
{
    kiln_db *owner = db_open_with(test_path("db"), KILN_CREATE), *db;
    const uint32_t flags[] = {KILN_SECONDARY, KILN_SHARED, KILN_SHARED | KILN_OPEN_READONLY};
    kiln_stat stat = {.size = sizeof(stat)};

    lives_check(owner, owner);
    OK(kiln_stat_get(owner, &stat));
    CHECK_EQ(stat.readers, 0);
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
        db = db_open_with(test_path("db"), flags[i]);
        lives_check(owner, db);
        OK(kiln_close(db));
    }
    OK(kiln_close(owner));
    db = db_open_with(test_path("db"), KILN_SHARED);
    lives_check(db, db);
    OK(kiln_close(db));
}

static void
scan_run(void *txn)
{
    for (int round = 0; round < 20; round++) {
        kiln_txn *next = clone_of(txn);

        kiln_txn_abort(txn);
        txn = next;
        keys_check(txn, 1);
    }
    kiln_txn_abort(txn);
}

static void
threads_scan_one_snapshot_while_it_is_replaced(void)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_CREATE);
    struct ftk_thread threads[THREADS];

    keys_write(db, 1);
    kiln_txn *origin = records_begin(db, KILN_READ);

    for (int i = 0; i < THREADS; i++)
        OK(ftk_thread_start(&threads[i], "scan", scan_run, clone_of(origin)));
    kiln_txn_abort(origin);
    for (uint64_t version = 2; version < 20; version++)
        keys_write(db, version);
    for (int i = 0; i < THREADS; i++)
        ftk_thread_join(&threads[i]);
    OK(kiln_close(db));
}

/* A writer reads the slots one after the other, so a pin that moves could escape it. */
static void
slot_of_the_origin_keeps_its_pin_until_the_last_clone_ends(void)
{
    kiln_db *db = db_open_with(NULL, KILN_CREATE | KILN_MEMORY);

    keys_write(db, 1);
    kiln_txn *origin = records_begin(db, KILN_READ), *clone = clone_of(origin);
    const struct cache_slot *slot = origin->slot;

    kiln_txn_abort(origin);
    CHECK_EQ(atomic_load(&slot->snapshot), kiln_txn_id(clone));
    kiln_txn_abort(clone);
    CHECK_EQ(atomic_load(&slot->snapshot), 0);
    OK(kiln_close(db));
}

static void
clone_has_the_kind_of_its_origin_and_a_writer_has_none(void)
{
    kiln_db *db = db_open_with(NULL, KILN_CREATE | KILN_MEMORY);
    kiln_txn *txn = records_begin(db, KILN_WRITE), *clone;

    STATUS(kiln_txn_clone(txn, &clone), KILN_STATE);
    CHECK(clone == NULL);
    CHECK_HAS(kiln_txn_error(txn)->text, "only a read transaction");
    OK(kiln_txn_commit(txn));
    txn = records_begin(db, KILN_READ_NOWAIT);
    clone = clone_of(txn);
    STATUS(kiln_txn_renew(clone), KILN_STATE);
    kiln_txn_abort(txn);
    kiln_txn_abort(clone);
    OK(kiln_close(db));
}

static void
reader_that_began_during_a_replay_is_cloned(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .early_bytes_min = 1};
    const kiln_options options = shared_options(KILN_CREATE);
    kiln_db *db;

    OK(db_open("/db", &options, &environment, &db));
    for (uint64_t version = 1; version <= 20; version++)
        keys_write(db, version);
    db_abandon(db);
    OK(db_open("/db", &options, &environment, &db));
    kiln_txn *origin = records_begin(db, KILN_READ), *clone;

    OK(kiln_txn_clone(origin, &clone));
    OK(kiln_txn_renew(origin));
    kiln_txn_abort(origin);
    churn(db, db, 30);
    keys_check(clone, 20);
    kiln_txn_abort(clone);
    OK(kiln_close(db));
    simdisk_free(disk);
}

TEST_MAIN("clones", TEST(clones_outlive_their_origin_on_every_kind_of_handle),
          TEST(threads_scan_one_snapshot_while_it_is_replaced),
          TEST(slot_of_the_origin_keeps_its_pin_until_the_last_clone_ends),
          TEST(clone_has_the_kind_of_its_origin_and_a_writer_has_none),
          TEST(reader_that_began_during_a_replay_is_cloned))
