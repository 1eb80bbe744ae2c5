/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/tree/test_engine_slabs_limits.c -- slabs with borrowed arguments, stamps, a
 * full disk, key order and concurrent checkpoints. */
#include "engine/db/extension_stamp.h"
#include "engine/maintain/repack.h"
#include "ftk/checksum.h"
#include "tests/unit/engine/tree/slab_testing.h"

enum { PROGRESS_CALLS_MAX = 20000 };

static struct simdisk *disk;
static kiln_db *db;
static struct shelf shelf;

static void
begin(void)
{
    kiln_options options = engine_options(KILN_CREATE);

    options.durability = KILN_OS;
    shelf = (struct shelf){0};
    OK(kiln_cache_limit(64 << 20));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .logs_apart = true});
    OK(engine_try_open(disk, &options, &db));
}

static void
end(void)
{
    shelf_check(&shelf, db);
    engine_end(disk, db);
}

/* ---- borrowed arguments and stamps ----------------------------------------------------------- */

/* The longer key makes the value large, and its put splits the leaf that the value is in. */
static void
a_value_borrowed_from_a_leaf_is_logged_as_it_was(void)
{
    enum { SIZE = 990, SMALL_KEYS = 4 };
    uint8_t key[200] = {0};
    kiln_slice value;

    for (uint32_t from = 0; from < SMALL_KEYS; from++) {
        begin();
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        for (uint32_t i = 0; i < SMALL_KEYS; i++)
            OK(shelf_try_put(&shelf, txn, i, SIZE));
        const kiln_coll coll = engine_coll(txn, "shelf");

        engine_key(from, key);
        OK(kiln_get(txn, coll, key, 8, &value));
        OK(kiln_put(txn, coll, key, sizeof(key), value.data, value.size, 0));
        OK(kiln_txn_commit(txn));
        db_abandon(db);
        db = engine_open(disk, 0);
        txn = engine_begin(db, KILN_READ);
        OK(kiln_get(txn, coll, key, sizeof(key), &value));
        CHECK_MEM(value.data, shelf_bytes(shelf.seeds[from], SIZE), SIZE);
        kiln_txn_abort(txn);
        end();
    }
}

/* After a rollback, the next value may get the same page, birth and offset. */
static void
a_stamp_does_not_cover_a_slab_of_its_own_transaction(void)
{
    uint64_t stamps[2] = {1, 1};
    uint8_t key[8];
    const kiln_slice bounds[2] = {{key, sizeof(key)}, {key, sizeof(key)}};

    begin();
    shelf_load(&shelf, db, 1, 10);
    engine_key(0, key);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_savepoint(txn));
    OK(shelf_try_put(&shelf, txn, 0, 20)); /* so the slab is the last page that is given back */
    for (unsigned i = 0; i < 2; i++) {
        OK(shelf_try_put(&shelf, txn, 0, 1500));
        OK(extension_range_stamp(txn, engine_coll(txn, "shelf"), bounds, true, &stamps[i]));
        if (i == 0)
            OK(kiln_savepoint_rollback(txn));
    }
    CHECK(stamps[0] == 0 || stamps[0] != stamps[1]);
    OK(kiln_txn_commit(txn));
    end();
}

/* A merge asks this about the size in a reference from disk. */
static void
a_forged_size_of_zero_saves_nothing(void)
{
    begin();
    CHECK(!slab_saves(db, 0));
    end();
}

/* ---- a full disk ----------------------------------------------------------------------------- */

/* Put values under ascending keys of a collection until the disk is full.  Returns their number. */
static uint32_t
disk_fill(const char *name, uint32_t size)
{
    uint8_t key[8];

    for (uint32_t i = 0;; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll;
        kiln_status rc = kiln_coll_open(txn, name, KILN_COLL_CREATE, &coll);

        engine_key(i, key);
        if (rc == KILN_OK)
            rc = kiln_put(txn, coll, key, sizeof(key), shelf_bytes(i, size), size, 0);
        if (rc == KILN_OK)
            rc = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
        if (rc != KILN_OK) {
            CHECK_EQ(rc, KILN_NOSPACE);
            return i;
        }
    }
}

/* Delete every `stride`-th key below `count`. */
static void
keys_delete(const char *name, uint32_t count, uint32_t stride)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    uint8_t key[8];

    for (uint32_t i = 0; i < count; i += stride) {
        engine_key(i, key);
        OK(kiln_delete(txn, engine_coll(txn, name), key, sizeof(key)));
    }
    OK(kiln_txn_commit(txn));
}

static int
progress_count(void *context, uint64_t done, uint64_t total)
{
    (void)done;
    (void)total;
    return ++*(uint32_t *)context > PROGRESS_CALLS_MAX;
}

/* Nearly every slab keeps a value, so the deletes alone free few pages. */
static void
a_compaction_frees_deleted_bytes_on_a_full_disk(void)
{
    static const uint32_t sizes[] = {1100, 2500, 4500};

    for (size_t i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
        uint32_t calls = 0;

        begin();
        simdisk_capacity(disk, 10 << 20);
        const uint32_t count = disk_fill("first", sizes[i]);

        keys_delete("first", count, 2);
        OK(kiln_compact(db, progress_count, &calls));
        const uint32_t again = disk_fill("second", sizes[i]);

        CHECK_MSG(again > count / 3, "%u of %u values fit", again, count);
        end();
    }
}

/* The reader keeps the emptied slabs, so a pass runs out of space in the middle of a step. */
static void
repacking_ends_when_it_frees_nothing(void)
{
    for (uint32_t spare = 0; spare < 160; spare += 40) {
        uint32_t calls = 0;

        begin();
        simdisk_capacity(disk, 8 << 20);
        shelf_load(&shelf, db, 1, 10 + spare * 1000);
        const uint32_t count = disk_fill("first", 1100);

        keys_delete("first", count, 2);
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        shelf_delete(&shelf, txn, 0);
        OK(kiln_txn_commit(txn));
        kiln_txn *reader = engine_begin(db, KILN_READ);
        const kiln_status rc = kiln_compact(db, progress_count, &calls);

        CHECK_MSG(rc == KILN_OK || rc == KILN_NOSPACE, "%s", kiln_status_name(rc));
        txn = engine_begin(db, KILN_WRITE); /* half of the reserve is left */
        OK(kiln_coll_drop(txn, engine_coll(txn, "first")));
        OK(kiln_txn_commit(txn));
        kiln_txn_abort(reader);
        end();
    }
}

/* A writer with a small cache frees its own dead slabs sooner than a replay with a large one. */
static void
a_replay_on_a_full_disk_reuses_its_slabs(void)
{
    begin();
    OK(kiln_cache_limit(4 << 20));
    simdisk_capacity(disk, 10 << 20);
    (void)disk_fill("first", 4000);
    keys_delete("first", 200, 1);
    OK(kiln_checkpoint(db));
    OK(kiln_checkpoint(db));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint32_t i = 0; i < 1200; i++)
        OK(shelf_try_put(&shelf, txn, 0, 3000));
    OK(kiln_txn_commit(txn));
    db_abandon(db);
    OK(kiln_cache_limit(512 << 20));
    db = engine_open(disk, 0);
    end();
}

/* ---- key order ------------------------------------------------------------------------------- */

/* The pages that a scan reads if it keeps only one slab. */
static uint32_t
scan_slabs(uint32_t count, uint64_t *hash_out)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint64_t before = 0;
    uint32_t reads = 0;
    struct tree *tree;

    *hash_out = 0;
    OK(txn_tree(txn, engine_coll(txn, "shelf"), &tree));
    for (uint32_t i = 0; i < count; i++) {
        struct tree_look look = {0};
        struct slab_value value;
        uint8_t key[8];

        engine_key(i, key);
        OK(tree_look(txn, tree, (kiln_slice){key, sizeof(key)}, &look));
        OK(slab_locate(db, look.ref, &value));
        *hash_out = ftk_checksum(look.ref, sizeof(look.ref), *hash_out);
        for (uint32_t piece = 0; piece < value.count; piece++) {
            reads += value.pieces[piece].slab.bits != before;
            before = value.pieces[piece].slab.bits;
        }
    }
    kiln_txn_abort(txn);
    return reads;
}

static void
a_compaction_puts_scattered_values_in_key_order_once(void)
{
    static const uint32_t sizes[] = {1100, 2000, 2800, 5000};
    uint64_t hashes[2];

    for (size_t i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
        const uint32_t pages = SHELF_KEYS * sizes[i] / PAGE_BYTES_DEFAULT;

        begin();
        shelf_load(&shelf, db, SHELF_KEYS, sizes[i]);
        CHECK(scan_slabs(SHELF_KEYS, &hashes[0]) > pages * 3 / 2);
        OK(kiln_compact(db, NULL, NULL));
        CHECK(scan_slabs(SHELF_KEYS, &hashes[0]) < pages * 9 / 8);
        CHECK(live_bytes(db) < shelf_data_bytes(&shelf) * 7 / 6);
        CHECK(engine_stat(db).file_bytes < live_bytes(db) + (3 << 20));
        OK(repack_run(db, &(struct repack_options){UINT64_MAX, .converts = true}, &(bool){0}));
        (void)scan_slabs(SHELF_KEYS, &hashes[1]);
        CHECK_EQ(hashes[1], hashes[0]);
        end();
    }
}

/* ---- the tail and checkpoints ---------------------------------------------------------------- */

static atomic_bool is_written;
static atomic_uint checkpoints;

static void
checkpoints_run(void *failures)
{
    while (!atomic_load(&is_written)) {
        *(uint32_t *)failures += kiln_checkpoint(db) != KILN_OK;
        atomic_fetch_add(&checkpoints, 1);
    }
}

/* An append to a slab that is being written would fail its checksum, or miss the file. */
static void
the_tail_is_appended_to_while_checkpoints_write_it(void)
{
    struct ftk_thread thread = {0};
    uint32_t failures = 0;

    begin();
    OK(ftk_thread_start(&thread, "checkpoints", checkpoints_run, &failures));
    for (uint32_t i = 0; i < SHELF_KEYS; i++) {
        const unsigned seen = atomic_load(&checkpoints);
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        OK(shelf_try_put(&shelf, txn, i, 1100 + i % 7));
        OK(kiln_txn_commit(txn));
        while (i % 50 == 0 && atomic_load(&checkpoints) == seen)
            ftk_thread_yield();
    }
    atomic_store(&is_written, true);
    ftk_thread_join(&thread);
    CHECK_EQ(failures, 0);
    db = engine_reopen(disk, db);
    end();
}

TEST_MAIN("engine_slabs_limits", TEST(a_value_borrowed_from_a_leaf_is_logged_as_it_was),
          TEST(a_stamp_does_not_cover_a_slab_of_its_own_transaction),
          TEST(a_forged_size_of_zero_saves_nothing),
          TEST(a_compaction_frees_deleted_bytes_on_a_full_disk),
          TEST(repacking_ends_when_it_frees_nothing),
          TEST(a_replay_on_a_full_disk_reuses_its_slabs),
          TEST(a_compaction_puts_scattered_values_in_key_order_once),
          TEST(the_tail_is_appended_to_while_checkpoints_write_it))
