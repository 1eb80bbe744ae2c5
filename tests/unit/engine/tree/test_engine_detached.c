/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_detached.c -- large deletes detach their pages, and steps free
 * them.  KILN_TEST_DETACH=1 makes every other test program detach too.
 */
#include <stdlib.h>
#include <zlib.h>

#include "engine/backup/backup.h"
#include "engine/maintain/detached_free.h"
#include "engine/rescue/rescue.h"
#include "engine/tree/detached.h"
#include "engine/tree/detached_testing.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/layers/layers_testing.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "tests/unit/engine/tree/slab_testing.h"

enum { KEYS = 20000, VALUE_BYTES = 400, KEPT_FLAGS = KILN_NO_WARM | KILN_NO_COMPACT };
enum way { RANGE, CLEAR, DROP, WAYS };

static struct simdisk *disk;
static kiln_db *db;

static kiln_txn *
writer(void)
{
    return engine_begin(db, KILN_WRITE);
}

static void
fill(uint64_t from, uint64_t to)
{
    kiln_txn *txn = writer();

    OK(engine_series(txn, engine_coll(txn, "c"), from, to, VALUE_BYTES));
    OK(kiln_txn_commit(txn));
}

/* The next transaction finds nothing in the cache. */
static void
cool(void)
{
    OK(kiln_close(db));
    db = engine_open(disk, KEPT_FLAGS);
}

/* With a `budget`, each commit is followed by one step of that size. */
static void
begin(uint32_t budget, uint64_t keys)
{
    detached_test_budget = budget;
    layers_test_seed = 0;
    OK(kiln_cache_limit(256 << 20));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .logs_apart = true});
    db = engine_open(disk, KILN_CREATE);
    fill(0, keys);
    cool();
}

static kiln_status
range_delete(kiln_txn *txn, uint64_t from, uint64_t to, uint64_t *deleted_out)
{
    uint8_t low[8], high[8];

    engine_key(from, low);
    engine_key(to, high);
    return kiln_delete_range(txn, engine_coll(txn, "c"), &(kiln_slice){low, 8},
                             &(kiln_slice){high, 8}, deleted_out);
}

static void
range_commit(uint64_t from, uint64_t to)
{
    kiln_txn *txn = writer();

    OK(range_delete(txn, from, to, NULL));
    OK(kiln_txn_commit(txn));
}

static kiln_status
remove_by(kiln_txn *txn, enum way way, uint64_t keys)
{
    if (way == RANGE)
        return range_delete(txn, keys / 4, keys / 4 * 3, NULL);
    return (way == CLEAR ? kiln_coll_clear : kiln_coll_drop)(txn, engine_coll(txn, "c"));
}

static uint64_t
count_in(kiln_txn *txn)
{
    uint64_t count;

    OK(kiln_coll_count(txn, engine_coll(txn, "c"), &count));
    return count;
}

static uint64_t
count_of(kiln_db *from)
{
    kiln_txn *txn = engine_begin(from, KILN_READ);
    const uint64_t count = count_in(txn);

    kiln_txn_abort(txn);
    return count;
}

/* The collection gets a front with these keys, and an exact count. */
static void
layers_begin(uint64_t from, uint64_t to, uint32_t size)
{
    kiln_txn *txn = writer();
    struct tree *tree;

    OK(txn_tree(txn, engine_coll(txn, "c"), &tree));
    OK(layers_start(txn, tree, live_bytes(db)));
    CHECK(count_in(txn) >= to);
    OK(engine_series(txn, tree->id, from, to, size));
    OK(kiln_txn_commit(txn));
}

/* The count of "c" becomes an estimate, as when its layers end after a large delete. */
static void
estimate_commit(uint64_t from, uint64_t to)
{
    kiln_txn *txn = writer();
    struct tree *tree;

    OK(range_delete(txn, from, to, NULL));
    OK(txn_tree(txn, engine_coll(txn, "c"), &tree));
    OK(tree_count_abandon(txn, tree));
    OK(kiln_txn_commit(txn));
}

static struct tree
tree_now(void)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    struct tree *tree, copy;

    OK(txn_tree(txn, engine_coll(txn, "c"), &tree));
    copy = *tree;
    kiln_txn_abort(txn);
    return copy;
}

/* *tallest_out may be NULL. */
static uint32_t
rows(struct tree *tallest_out)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    struct detached row = {0};
    struct tree tallest = {0};
    uint32_t count = 0;

    for (; detached_next(txn, row.number, &row) == FTK_OK; count++)
        if (row.tree.height > tallest.height)
            tallest = row.tree;
    kiln_txn_abort(txn);
    if (tallest_out != NULL)
        *tallest_out = tallest;
    return count;
}

static uint64_t
pages_read(void)
{
    const kiln_stat stat = engine_stat(db);

    return stat.cache_misses + stat.cache_ahead;
}

static struct db_environment
environment(void)
{
    return (struct db_environment){.disk = simdisk_disk(disk), .manual = true};
}

static void
crash(void)
{
    db_abandon(db);
    simdisk_crash(disk, test_seed());
    db = engine_open(disk, KEPT_FLAGS);
}

/* ---- the work under the lock ----------------------------------------------------------------- */

static void
the_writer_reads_no_more_of_ten_times_the_data(void)
{
    for (uint64_t keys = KEYS / 2; keys <= 5 * (uint64_t)KEYS; keys *= 10) {
        begin(0, keys);
        for (enum way way = 0; way < WAYS; way++) {
            kiln_txn *txn = writer();
            const uint64_t before = pages_read();

            OK(remove_by(txn, way, keys));
            CHECK_MSG(pages_read() - before <= 20, "way %u has read %llu pages", way,
                      (unsigned long long)(pages_read() - before));
            CHECK(txn->writer.dead.count <= 20);
            kiln_txn_abort(txn);
            cool();
        }
        CHECK_EQ(count_of(db), keys);
        engine_end(disk, db);
    }
}

static void
steps_read_no_leaf_of_small_values(void)
{
    begin(0, 5 * (uint64_t)KEYS);
    const uint64_t pages = live_bytes(db) / db->page_bytes, commits = atomic_load(&db->commits);
    kiln_txn *txn = writer();

    OK(remove_by(txn, DROP, 0));
    OK(kiln_txn_commit(txn));
    CHECK(pages_read() < pages / 50);
    CHECK(atomic_load(&db->commits) - commits > pages / 4096);
    CHECK(live_bytes(db) <= db->page_bytes);
    engine_end(disk, db);
}

static void
a_small_range_is_freed_at_once(void)
{
    begin(0, KEYS);
    range_commit(100, 1100);
    CHECK_EQ(tree_now().keys, KEYS - 1000);
    /* So is all that the transaction has made itself. */
    kiln_txn *txn = writer();

    OK(engine_series(txn, engine_coll(txn, "own"), 0, KEYS, VALUE_BYTES));
    OK(kiln_coll_clear(txn, engine_coll(txn, "own")));
    OK(kiln_txn_commit(txn));
    cool();
    CHECK(format_version(disk) < FILE_VERSION);
    range_commit(0, KEYS / 2);
    OK(kiln_checkpoint(db));
    CHECK_EQ(format_version(disk), 10);
    engine_end(disk, db);
}

static void
large_values_are_freed_in_steps(void)
{
    static const uint32_t sizes[] = {2100, 5000, 100000};
    static struct shelf shelf;

    begin(0, 1);
    for (unsigned i = 0; i < 3; i++) {
        const uint64_t before = live_bytes(db);
        const uint32_t count = sizes[i] < 100000 ? SHELF_KEYS : 400;
        kiln_txn *txn = writer();

        for (uint32_t key = 0; key < count; key++)
            OK(shelf_try_put(&shelf, txn, key, sizes[i]));
        OK(kiln_txn_commit(txn));
        const uint64_t commits = atomic_load(&db->commits);

        txn = writer();
        OK(kiln_coll_drop(txn, engine_coll(txn, "shelf")));
        CHECK(txn->writer.dead.count <= 20 && txn->slabs.now.count == 0);
        OK(kiln_txn_commit(txn));
        CHECK(atomic_load(&db->commits) - commits > 2);
        CHECK_EQ(live_bytes(db), before);
    }
    engine_end(disk, db);
}

static void
a_replay_detaches_too(void)
{
    begin(64, KEYS);
    range_commit(0, KEYS / 2);
    crash();
    CHECK(pages_read() < 40);
    CHECK(rows(NULL) > 0);
    CHECK_EQ(count_of(db), KEYS / 2);
    engine_end(disk, db);
}

/* ---- counts ---------------------------------------------------------------------------------- */

static bool
is_counted_as(uint64_t keys)
{
    const struct tree tree = tree_now();

    return tree_is_counted(&tree) && tree.keys == keys;
}

static void
the_steps_leave_the_count_exact(void)
{
    for (unsigned crashes = 0; crashes < 3; crashes++) {
        begin(16, KEYS);
        range_commit(10, KEYS / 4);
        fill(KEYS, KEYS + 7);
        if (crashes == 2) /* between two steps */
            OK(kiln_checkpoint(db));
        range_commit(KEYS / 2, KEYS / 2 + 3333);
        if (crashes > 0)
            crash();
        REQUIRE(rows(NULL) > 1);
        engine_check(db);
        OK(detached_free_all(db, NULL, NULL));
        CHECK(is_counted_as(KEYS - (KEYS / 4 - 10) + 7 - 3333));
        engine_end(disk, db);
    }
}

static void
a_pending_count_reads_the_smaller_side(void)
{
    for (uint64_t gone = KEYS / 20; gone < KEYS; gone += KEYS - KEYS / 10) {
        begin(16, KEYS);
        kiln_txn *txn = writer();
        uint64_t estimate;

        OK(range_delete(txn, 0, gone, NULL));
        OK(kiln_range_estimate(txn, engine_coll(txn, "c"), (kiln_slice){0}, (kiln_slice){0},
                               &estimate));
        CHECK(estimate > (KEYS - gone) / 2 && estimate < 2 * (KEYS - gone));
        CHECK_EQ(count_in(txn), KEYS - gone);
        CHECK_MSG(pages_read() < 300, "%llu pages", (unsigned long long)pages_read());
        OK(kiln_txn_commit(txn));
        engine_end(disk, db);
    }
}

/* The first delete's rows are still there when its keys have left the count. */
static void
no_key_is_subtracted_twice(void)
{
    for (unsigned how = 0; how < 3; how++) {
        begin(16, KEYS);
        range_commit(0, KEYS / 4);
        if (how == 0) {
            kiln_txn *txn = writer();

            CHECK_EQ(count_in(txn), KEYS / 4 * 3);
            atomic_store(&db->detached.counted, false); /* as if another offer had replaced it */
            OK(engine_series(txn, engine_coll(txn, "other"), 0, 1, 1));
            OK(kiln_txn_commit(txn));
            engine_check(db);
        } else if (how == 1) {
            kiln_txn *txn = writer();

            OK(kiln_coll_clear(txn, engine_coll(txn, "c")));
            OK(engine_series(txn, engine_coll(txn, "c"), KEYS / 4, KEYS, VALUE_BYTES));
            OK(kiln_txn_commit(txn));
        } else {
            layers_begin(KEYS / 4, KEYS / 4 + 5, VALUE_BYTES);
        }
        REQUIRE(rows(NULL) > 0);
        range_commit(0, KEYS / 2);
        engine_check(db);
        OK(kiln_settle(db, NULL, NULL));
        CHECK_EQ(count_of(db), KEYS / 2);
        engine_end(disk, db);
    }
}

static void
an_estimate_is_replaced_by_the_first_count(void)
{
    uint8_t low[8];
    uint64_t count;

    begin(0, KEYS);
    estimate_commit(10, KEYS / 2);
    CHECK((tree_now().flags & CATALOG_UNCOUNTED) != 0);
    CHECK(tree_now().keys > KEYS / 4 && tree_now().keys < KEYS - KEYS / 4);
    kiln_txn *txn = engine_begin(db, KILN_READ);

    engine_key(5, low);
    OK(kiln_range_count(txn, engine_coll(txn, "c"), &(kiln_slice){low, 8}, NULL, &count));
    CHECK_EQ(count, KEYS / 2 + 5);
    /* The offer of an old snapshot holds after later puts. */
    fill(KEYS, KEYS + 7);
    CHECK_EQ(count_in(txn), KEYS / 2 + 10);
    kiln_txn_abort(txn);
    cool();
    CHECK_EQ(count_of(db), KEYS / 2 + 17);
    CHECK(pages_read() < 5);
    engine_end(disk, db);
}

/* `kiln count` and a client's KEYCOUNT ask in this way. */
static void
the_count_of_an_open_range_is_stored_too(void)
{
    uint64_t count;

    begin(0, KEYS);
    estimate_commit(10, KEYS / 2);
    kiln_txn *txn = engine_begin(db, KILN_READ);

    OK(kiln_range_count(txn, engine_coll(txn, "c"), &(kiln_slice){"", 0}, NULL, &count));
    CHECK_EQ(count, KEYS / 2 + 10);
    kiln_txn_abort(txn);
    cool();
    CHECK_EQ(tree_now().keys, count);
    CHECK((tree_now().flags & CATALOG_UNCOUNTED) == 0);
    engine_end(disk, db);
}

/* No step stores it in a database that is only read, or in a guest's view. */
static void
a_count_that_is_not_stored_is_remembered(void)
{
    begin(0, KEYS);
    estimate_commit(10, KEYS / 2);
    OK(kiln_close(db));
    db = engine_open(disk, KEPT_FLAGS | KILN_OPEN_READONLY);
    kiln_txn *first = engine_begin(db, KILN_READ);

    CHECK_EQ(count_in(first), KEYS / 2 + 10);
    const uint64_t visits = engine_stat(db).cache_hits + pages_read();

    CHECK_EQ(count_of(db), KEYS / 2 + 10);
    CHECK(engine_stat(db).cache_hits + pages_read() - visits < 10);
    kiln_txn_abort(first);
    engine_end(disk, db);
}

static void
a_remembered_count_holds_only_between_two_large_deletes(void)
{
    begin(0, KEYS);
    estimate_commit(0, KEYS / 4);
    kiln_txn *old = engine_begin(db, KILN_READ), *txn = writer();

    CHECK_EQ(count_of(db), KEYS / 4 * 3);
    OK(range_delete(txn, 0, KEYS / 2 + 123, NULL));
    CHECK_EQ(count_in(txn), KEYS / 2 - 123);
    kiln_txn_abort(txn);
    CHECK_EQ(count_of(db), KEYS / 4 * 3);
    estimate_commit(0, KEYS / 2 + 77);
    CHECK_EQ(count_of(db), KEYS / 2 - 77);
    CHECK_EQ(count_in(old), KEYS / 4 * 3);
    kiln_txn_abort(old);
    engine_end(disk, db);
}

static void
an_offer_from_before_another_large_delete_is_dropped(void)
{
    begin(0, KEYS);
    estimate_commit(0, KEYS / 4);
    kiln_txn *txn = engine_begin(db, KILN_READ);

    estimate_commit(0, KEYS / 2 + 123);
    CHECK_EQ(count_in(txn), KEYS / 4 * 3);
    kiln_txn_abort(txn);
    cool();
    CHECK_EQ(count_of(db), KEYS / 2 - 123);
    engine_end(disk, db);
}

static void
a_count_that_is_asked_for_or_small_stays_known(void)
{
    uint64_t deleted;

    begin(0, KEYS);
    kiln_txn *txn = writer();

    OK(range_delete(txn, 3, KEYS / 3, &deleted));
    OK(kiln_txn_commit(txn));
    CHECK_EQ(deleted, KEYS / 3 - 3);
    CHECK(atomic_load(&db->detached.used) && (tree_now().flags & CATALOG_UNCOUNTED) == 0);
    range_commit(3, KEYS - 4);
    CHECK_EQ(tree_now().keys, 7);
    CHECK((tree_now().flags & CATALOG_UNCOUNTED) == 0);
    engine_end(disk, db);
}

static void
a_range_that_a_reader_has_counted_is_not_read_again(void)
{
    uint8_t high[8];

    engine_key(KEYS / 2 + 3, high);
    for (unsigned how = 0; how < 3; how++) {
        begin(0, KEYS);
        if (how == 1)
            layers_begin(5, 50, 10);
        if (how == 2) /* no count is known, so none can be kept */
            estimate_commit(KEYS - KEYS / 4, KEYS);
        cool();
        kiln_txn *txn = writer();

        OK(kiln_delete_counted(txn, engine_coll(txn, "c"), NULL, &(kiln_slice){high, 8},
                               KEYS / 2 + 3));
        OK(kiln_txn_commit(txn));
        CHECK_EQ(count_of(db), (how == 2 ? KEYS / 4 : KEYS / 2) - 3);
        CHECK(how == 2 || pages_read() < 60);
        engine_end(disk, db);
    }
}

/* An estimate that is too low must not reach zero, and one that is too high must. */
static void
single_deletes_empty_an_uncounted_tree(void)
{
    uint8_t key[8];
    struct tree *tree;

    for (uint64_t estimate = 5; estimate <= 50000; estimate *= 10000) {
        begin(0, KEYS);
        kiln_txn *txn = writer();

        OK(range_delete(txn, 2000, KEYS, NULL));
        OK(txn_tree(txn, engine_coll(txn, "c"), &tree));
        OK(tree_count_abandon(txn, tree));
        REQUIRE(!tree_is_counted(tree));
        tree->keys = estimate;
        for (uint64_t i = 0; i < 2000; i++) {
            REQUIRE(tree->keys > 0 && tree->keys <= estimate);
            engine_key(i, key);
            OK(kiln_delete(txn, tree->id, key, sizeof(key)));
        }
        CHECK(tree_is_counted(tree) && tree->keys == 0);
        OK(kiln_txn_commit(txn));
        engine_end(disk, db);
    }
}

static void
the_estimate_of_a_queue_does_not_drift(void)
{
    begin(0, KEYS);
    for (uint64_t from = 0; from < 10 * (uint64_t)KEYS; from += KEYS / 4) {
        fill(from + KEYS, from + KEYS + KEYS / 4);
        estimate_commit(0, from + KEYS / 4);
        CHECK_MSG(tree_now().keys > KEYS / 2 && tree_now().keys < 2 * (uint64_t)KEYS, "%llu keys",
                  (unsigned long long)tree_now().keys);
    }
    CHECK_EQ(count_of(db), KEYS);
    engine_end(disk, db);
}

static void
layers_are_detached_and_counted(void)
{
    struct tree *tree;

    for (enum way way = 0; way < WAYS; way++) {
        begin(0, 4 * (uint64_t)KEYS);
        layers_begin(KEYS - 50, KEYS + 50, 10);
        cool();
        kiln_txn *txn = writer();

        OK(txn_tree(txn, engine_coll(txn, "c"), &tree));
        REQUIRE(tree->layers != NULL);
        OK(remove_by(txn, way, 4 * (uint64_t)KEYS));
        CHECK(pages_read() < 60);
        OK(kiln_txn_commit(txn));
        engine_check(db);
        OK(kiln_settle(db, NULL, NULL));
        if (way != DROP)
            CHECK_EQ(count_of(db), way == RANGE ? 2 * KEYS : 0);
        engine_end(disk, db);
    }
}

/* ---- with the rest of the engine ------------------------------------------------------------- */

static void
a_rollback_takes_the_rows_back(void)
{
    begin(64, KEYS);
    for (enum way way = 0; way < WAYS; way++) {
        kiln_txn *txn = writer();

        OK(kiln_savepoint(txn));
        OK(remove_by(txn, way, KEYS));
        OK(kiln_savepoint_rollback(txn));
        OK(engine_put(txn, engine_coll(txn, "other"), "a", "b"));
        OK(kiln_txn_commit(txn));
        CHECK_EQ(rows(NULL), 0);
        CHECK_EQ(tree_now().keys, KEYS);
        engine_check(db);
    }
    engine_end(disk, db);
}

/* Each allocation fails in turn, also those for the front after the base has been detached. */
static void
a_failed_delete_leaves_no_row(void)
{
    kiln_status rc = KILN_NOMEM;
    uint32_t failures = 0;

    begin(64, KEYS / 4);
    layers_begin(2000, 2030, VALUE_BYTES);
    for (uint64_t nth = 1; nth < 1000 && rc != KILN_OK; nth++) {
        kiln_txn *txn = writer();

        OK(engine_put(txn, engine_coll(txn, "other"), "a", "b"));
        ftk_fault_arm(FTK_FAULT_ALLOC, nth, 1);
        rc = range_delete(txn, 1000, 4000, NULL);
        ftk_fault_disarm();
        failures += rc != KILN_OK;
        OK(kiln_txn_commit(txn));
        CHECK_EQ(rows(NULL) > 0, rc == KILN_OK);
        engine_check(db);
    }
    CHECK(failures > 0);
    CHECK_EQ(count_of(db), 2000);
    engine_end(disk, db);
}

/* It keeps the pages of its snapshot, and not those that came and went after it. */
static void
an_old_reader_keeps_only_its_pages(void)
{
    uint64_t pages_end = 0;

    begin(0, KEYS);
    kiln_txn *reader = engine_begin(db, KILN_READ);

    OK(kiln_cache_limit(4 << 20));
    for (uint64_t round = 1; round <= 6; round++) {
        fill(round * KEYS, (round + 1) * KEYS);
        range_commit(0, (round + 1) * KEYS - 1);
        OK(kiln_checkpoint(db));
        OK(kiln_checkpoint(db));
        pages_end = round == 2 ? space_pages_end(db->space) : pages_end;
    }
    CHECK(space_pages_end(db->space) < pages_end + pages_end / 4);
    for (uint64_t i = 0; i < KEYS; i += 7) {
        uint8_t key[8];
        kiln_slice value;

        engine_key(i, key);
        OK(kiln_get(reader, engine_coll(reader, "c"), key, sizeof(key), &value));
        REQUIRE(ftk_get_be64(value.data) == i);
    }
    kiln_txn_abort(reader);
    engine_end(disk, db);
}

static void
upkeep_on_request_frees_them(void)
{
    for (unsigned how = 0; how < 5; how++) {
        begin(64, KEYS / 4);
        range_commit(10, KEYS);
        REQUIRE(rows(NULL) > 0);
        if (how == 0)
            OK(kiln_compact(db, NULL, NULL));
        if (how == 1)
            OK(kiln_erase(db, NULL, NULL));
        if (how == 2)
            OK(kiln_settle(db, NULL, NULL));
        if (how == 3) {
            STATUS(kiln_tasks_wait(db, 0), KILN_TIMEOUT);
            OK(kiln_tasks_wait(db, UINT32_MAX));
            OK(kiln_tasks_wait(db, 0));
        }
        if (how == 4)
            cool();
        CHECK_EQ(rows(NULL), 0);
        CHECK(live_bytes(db) < 10 * (uint64_t)db->page_bytes);
        engine_end(disk, db);
    }
}

static void
a_backup_has_them_and_the_restored_database_frees_them(void)
{
    static const char *const paths[] = {"/backup"};
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_info info = {.size = sizeof(info)};
    kiln_restore_report report = {.size = sizeof(report)};
    const kiln_options opening = engine_options(0);

    begin(64, KEYS);
    const struct db_environment place = environment();

    range_commit(0, KEYS / 2);
    OK(kiln_checkpoint(db));
    options.path = paths[0];
    OK(kiln_backup(db, &options, &info));
    OK(kiln_close(db));
    restore.paths = paths;
    restore.count = 1;
    OK(backup_restore("/restored", &restore, &place, &report));
    OK(db_open("/restored", &opening, &place, &db));
    engine_check(db);
    CHECK(atomic_load(&db->detached.used));
    CHECK_EQ(count_of(db), KEYS / 2);
    OK(kiln_settle(db, NULL, NULL));
    CHECK(live_bytes(db) < (uint64_t)KEYS * VALUE_BYTES * 2 / 3);
    engine_end(disk, db);
}

static void
a_delete_gives_a_full_disk_space_at_once(void)
{
    for (enum way way = 0; way < WAYS; way++) {
        uint64_t keys = KEYS;
        kiln_txn *txn;

        begin(0, KEYS);
        simdisk_capacity(disk, simdisk_used(disk) + (8 << 20));
        for (kiln_status rc = KILN_OK; rc == KILN_OK; keys += rc == KILN_OK ? 100 : 0) {
            txn = writer();
            rc = engine_series(txn, engine_coll(txn, "c"), keys, keys + 100, VALUE_BYTES);
            if (rc == KILN_OK)
                rc = kiln_txn_commit(txn);
            else
                kiln_txn_abort(txn);
            REQUIRE(rc == KILN_OK || rc == KILN_NOSPACE);
        }
        txn = writer();
        OK(remove_by(txn, way, keys));
        OK(kiln_txn_commit(txn));
        for (uint64_t from = 0; from < KEYS / 4; from += 100)
            fill(keys + from, keys + from + 100);
        engine_end(disk, db);
    }
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void
page_damage(struct page_ref ref)
{
    OK(kiln_checkpoint(db));
    db_abandon(db);
    REQUIRE(simdisk_flip(disk, "/db/data.kdb", page_ref_id(ref) * PAGE_BYTES_DEFAULT + 100, 1));
}

static void
a_damaged_tree_stays_and_the_others_are_freed(void)
{
    const kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    struct tree tallest;

    begin(64, KEYS);
    range_commit(KEYS / 4, KEYS - KEYS / 4);
    REQUIRE(rows(&tallest) > 2);
    page_damage(tallest.root);
    db = engine_open(disk, KEPT_FLAGS);
    STATUS(kiln_check(db, &options), KILN_CORRUPT);
    STATUS(kiln_erase(db, NULL, NULL), KILN_CORRUPT);
    CHECK_EQ(rows(NULL), 1);
    fill(KEYS, KEYS + 10);
    CHECK_EQ(count_of(db), KEYS / 2 + 10);
    OK(kiln_close(db));
    simdisk_free(disk);
}

/* The lost root makes the rescue look for live pages that nothing reaches. */
static void
a_leaf_that_cannot_be_counted_is_still_freed(void)
{
    struct tree tallest;
    struct tree_path path;
    uint8_t key[8];

    begin(256, KEYS);
    range_commit(0, KEYS - KEYS / 4);
    REQUIRE(rows(&tallest) > 0);
    kiln_txn *txn = engine_begin(db, KILN_READ);

    engine_key(KEYS / 2 + 100, key);
    OK(tree_descend(txn, &tallest, key, sizeof(key), 0, &path));
    txn_leave(txn);
    kiln_txn_abort(txn);
    page_damage(path.ref[path.depth - 1]);
    db = engine_open(disk, KEPT_FLAGS);
    OK(detached_free_all(db, NULL, NULL));
    CHECK_EQ(rows(NULL), 0);
    CHECK_EQ(count_of(db), KEYS / 4);
    engine_end(disk, db);
}

static void
a_rescue_brings_no_detached_key_back(void)
{
    const kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    const kiln_options opening = engine_options(0);
    kiln_rescue_result result = {.size = sizeof(result)};

    begin(64, KEYS);
    const struct db_environment place = environment();

    range_commit(KEYS / 4, KEYS - KEYS / 4);
    REQUIRE(rows(NULL) > 0);
    page_damage(tree_now().root);
    OK(rescue_run("/db", "/rescued", &options, &place, &result));
    CHECK_EQ(result.keys_unplaced, 0);
    CHECK_EQ(result.collections, 1);
    OK(db_open("/rescued", &opening, &place, &db));
    CHECK_EQ(count_of(db), KEYS / 2);
    engine_end(disk, db);
}

/* With both roots lost, nothing tells the collection's leaves from the deleted ones. */
static void
a_rescue_places_no_page_that_may_be_detached(void)
{
    const kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result = {.size = sizeof(result)};
    struct tree tallest;

    begin(64, KEYS);
    const struct db_environment place = environment();

    range_commit(KEYS / 4, KEYS - KEYS / 4);
    REQUIRE(rows(&tallest) > 0);
    page_damage(tree_now().root);
    REQUIRE(simdisk_flip(disk, "/db/data.kdb", page_ref_id(tallest.root) * PAGE_BYTES_DEFAULT, 1));
    OK(rescue_run("/db", "/rescued", &options, &place, &result));
    CHECK(result.keys == 0 && result.keys_unplaced > KEYS / 2);
    simdisk_free(disk);
}

/* ---- threads --------------------------------------------------------------------------------- */

static void
thread_await(void)
{
    for (unsigned naps = 0; naps < 60000 && detached_is_due(db); naps++)
        ftk_clock_sleep_ns(1000000);
    CHECK_EQ(rows(NULL), 0);
}

static void
the_thread_frees_them_and_resumes_after_a_crash(void)
{
    const kiln_options options = engine_options(KEPT_FLAGS);

    begin(64, KEYS);
    const struct db_environment threaded = {.disk = simdisk_disk(disk)};

    range_commit(0, KEYS / 4);
    OK(kiln_checkpoint(db));
    db_abandon(db);
    OK(db_open("/db", &options, &threaded, &db));
    thread_await();
    range_commit(0, KEYS / 2);
    thread_await();
    CHECK(live_bytes(db) < (uint64_t)KEYS * VALUE_BYTES * 2 / 3);
    engine_end(disk, db);
}

static void
the_commit_frees_them_if_no_thread_starts(void)
{
    const kiln_options options = engine_options(KEPT_FLAGS);

    begin(0, KEYS);
    OK(kiln_close(db));
    OK(db_open("/db", &options, &(struct db_environment){.disk = simdisk_disk(disk)}, &db));
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT32_MAX);
    range_commit(0, KEYS / 2);
    ftk_fault_disarm();
    CHECK(atomic_load(&db->detached.used) && rows(NULL) == 0);
    engine_end(disk, db);
}

/* ---- the stored form ------------------------------------------------------------------------- */

static const char *const golden_paths[] = {"/db/data.kdb", "/db/rfl/0000000000000001.rfl"};
static uint8_t golden_bytes[16 << 20];

static gzFile
golden_open(const char *directory, const char *path, const char *mode)
{
    char name[1024];
    gzFile file;

    (void)snprintf(name, sizeof(name), "%s%s.gz", directory, strrchr(path, '/'));
    file = gzopen(name, mode);
    REQUIRE_MSG(file != NULL, "%s", name);
    return file;
}

/* "c" has lost keys 100 to 999, and its count is pending.  A dropped one had large values. */
static void
golden_make(const char *directory)
{
    static const uint8_t value[20000];

    detached_test_budget = 1;
    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    fill(0, 2000);
    kiln_txn *txn = writer();

    for (uint8_t key = 0; key < 8; key++)
        OK(kiln_put(txn, engine_coll(txn, "large"), &key, 1, value, 1500 + 2500 * (size_t)key, 0));
    OK(range_delete(txn, 100, 1000, NULL));
    OK(kiln_coll_drop(txn, engine_coll(txn, "large")));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    db_abandon(db);
    for (size_t i = 0; i < 2; i++) {
        gzFile out = golden_open(directory, golden_paths[i], "wb9");
        uint64_t size;

        REQUIRE(simdisk_size(disk, golden_paths[i], &size) && size <= sizeof(golden_bytes));
        REQUIRE(simdisk_peek(disk, golden_paths[i], 0, golden_bytes, size));
        REQUIRE(gzwrite(out, golden_bytes, (unsigned)size) == (int)size && gzclose(out) == Z_OK);
    }
    simdisk_free(disk);
}

static void
golden_load(const char *directory)
{
    disk = simdisk_new(NULL);
    struct ftk_disk *base = simdisk_disk(disk);

    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db"));
    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db/rfl"));
    for (size_t i = 0; i < 2; i++) {
        gzFile in = golden_open(directory, golden_paths[i], "rb");
        const int size = gzread(in, golden_bytes, sizeof(golden_bytes));
        struct ftk_file *file;

        REQUIRE(size > 0 && gzclose(in) == Z_OK);
        REQUIRE_OK(ftk_file_open(base, golden_paths[i], FTK_OPEN_CREATE, &file));
        REQUIRE_OK(ftk_file_write(file, golden_bytes, (size_t)size, 0));
        ftk_file_close(file);
    }
}

/* KILN_GOLDEN_MAKE=DIRECTORY writes the files; those of a release are never made again. */
static void
the_golden_database_is_counted_and_freed(void)
{
    const char *source = getenv("KILN_SRC");
    char directory[900];

    if (getenv("KILN_GOLDEN_MAKE") != NULL)
        golden_make(getenv("KILN_GOLDEN_MAKE"));
    detached_test_budget = 0;
    (void)snprintf(directory, sizeof(directory), "%s/tests/golden/detached1",
                   source != NULL ? source : ".");
    golden_load(directory);
    CHECK_EQ(format_version(disk), 10);
    db = engine_open(disk, 0);
    CHECK(rows(NULL) >= 2 && (tree_now().flags & CATALOG_UNCOUNTED) != 0);
    engine_check(db);
    db = engine_reopen(disk, db);
    CHECK(rows(NULL) == 0 && is_counted_as(1100));
    CHECK(live_bytes(db) < 140 * (uint64_t)db->page_bytes);
    engine_end(disk, db);
}

TEST_MAIN("engine_detached", TEST(the_writer_reads_no_more_of_ten_times_the_data),
          TEST(steps_read_no_leaf_of_small_values), TEST(a_small_range_is_freed_at_once),
          TEST(large_values_are_freed_in_steps), TEST(a_replay_detaches_too),
          TEST(the_steps_leave_the_count_exact), TEST(a_pending_count_reads_the_smaller_side),
          TEST(no_key_is_subtracted_twice), TEST(an_estimate_is_replaced_by_the_first_count),
          TEST(the_count_of_an_open_range_is_stored_too),
          TEST(a_count_that_is_not_stored_is_remembered),
          TEST(a_remembered_count_holds_only_between_two_large_deletes),
          TEST(an_offer_from_before_another_large_delete_is_dropped),
          TEST(a_count_that_is_asked_for_or_small_stays_known),
          TEST(a_range_that_a_reader_has_counted_is_not_read_again),
          TEST(single_deletes_empty_an_uncounted_tree),
          TEST(the_estimate_of_a_queue_does_not_drift), TEST(layers_are_detached_and_counted),
          TEST(a_rollback_takes_the_rows_back), TEST(a_failed_delete_leaves_no_row),
          TEST(an_old_reader_keeps_only_its_pages), TEST(upkeep_on_request_frees_them),
          TEST(a_backup_has_them_and_the_restored_database_frees_them),
          TEST(a_delete_gives_a_full_disk_space_at_once),
          TEST(a_damaged_tree_stays_and_the_others_are_freed),
          TEST(a_leaf_that_cannot_be_counted_is_still_freed),
          TEST(a_rescue_brings_no_detached_key_back),
          TEST(a_rescue_places_no_page_that_may_be_detached),
          TEST(the_thread_frees_them_and_resumes_after_a_crash),
          TEST(the_commit_frees_them_if_no_thread_starts),
          TEST(the_golden_database_is_counted_and_freed))
