/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/tree/test_engine_slabs_clean.c -- commits empty sparse slabs. */
#include <errno.h>

#include "engine/maintain/repack.h"
#include "engine/tree/values/slab_census.h"
#include "ftk/clock.h"
#include "tests/unit/engine/tree/slab_testing.h"

static struct simdisk *disk;
static kiln_db *db;
static struct shelf shelf;
static struct ftk_random draws;

static void
open_db(void)
{
    kiln_options options = engine_options(KILN_CREATE);

    options.durability = KILN_OS;
    options.rfl_bytes_max = 1 << 30;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
}

static void
begin_on(bool device)
{
    shelf = (struct shelf){0};
    draws = test_random();
    OK(kiln_cache_limit(256 << 20));
    disk = simdisk_new(
        &(struct simdisk_options){.seed = test_seed(), .logs_apart = true, .device = device});
    open_db();
}

static void
begin(void)
{
    begin_on(false);
}

static void
end(void)
{
    shelf_check(&shelf, db);
    engine_end(disk, db);
}

static uint32_t
draw(uint32_t end)
{
    return (uint32_t)ftk_random_below(&draws, end);
}

/* One commit replaces `count` values among the first `keys`. */
static void
update(uint32_t count, uint32_t keys, uint32_t size)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint32_t i = 0; i < count; i++)
        REQUIRE_OK(shelf_try_put(&shelf, txn, draw(keys), size));
    REQUIRE_OK(kiln_txn_commit(txn));
}

/* The peak of a run is about 160 %, and varies by a few points with the seed. */
static void
density_require(void)
{
    const uint64_t percent = live_bytes(db) * 100 / shelf_data_bytes(&shelf);

    REQUIRE_MSG(percent < 168, "%u %% with %u bytes", (unsigned)percent, shelf.sizes[0]);
}

static void
endless_updates_keep_the_pages_in_proportion(void)
{
    static const struct {
        uint32_t size, batch, keys;
    } cases[] = {{1024, 1, SHELF_KEYS},  {1222, 50, SHELF_KEYS},    {2100, 1, SHELF_KEYS},
                 {4096, 10, SHELF_KEYS}, {1100, 1, SHELF_KEYS / 2}, {1500, 2000, SHELF_KEYS}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        begin();
        shelf_load(&shelf, db, SHELF_KEYS, cases[i].size);
        for (uint32_t done = 0; done < 4 * SHELF_KEYS; done += cases[i].batch) {
            update(cases[i].batch, cases[i].keys, cases[i].size);
            density_require();
        }
        end();
    }
}

/* Half of the values are in leaves, which split when those grow.  The data exceeds the cache. */
static void
updates_of_mixed_sizes_keep_one_dense_tree(void)
{
    static const uint32_t sizes[] = {300, 500, 700, 950, 1200, 1800, 2600, 3300};
    enum { KEYS = 6000, UPDATES = 12 * KEYS, CACHE_BYTES = 8 << 20 };
    static uint32_t held[KEYS];
    uint64_t data = 0;
    uint8_t key[8];

    begin();
    OK(kiln_cache_limit(CACHE_BYTES));
    for (uint32_t i = 0; i < KEYS + UPDATES; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const uint32_t number = i < KEYS ? i : draw(KEYS), size = sizes[draw(8)];

        engine_key(number, key);
        REQUIRE_OK(kiln_put(txn, engine_coll(txn, "c"), key, 8, shelf_bytes(i, size), size, 0));
        REQUIRE_OK(kiln_txn_commit(txn));
        data = data + size - held[number];
        held[number] = size;
    }
    const kiln_stat stat = engine_stat(db);

    CHECK_MSG(live_bytes(db) < data * 8 / 5, "%u %%", (unsigned)(live_bytes(db) * 100 / data));
    CHECK_EQ(stat.layers + stat.merges, 0);
    engine_end(disk, db);
}

/* Blind updates scan nothing, so only the cleaning reads ahead. */
static void
small_commits_read_their_slabs_ahead(void)
{
    enum { SIZE = 3300, CACHE_BYTES = 8 << 20 };
    struct cache_stats before, after;

    begin_on(true);
    shelf_load(&shelf, db, SHELF_KEYS, SIZE);
    OK(kiln_checkpoint(db));
    OK(kiln_cache_limit(CACHE_BYTES));
    cache_stats(db->cache, &before);
    for (uint32_t done = 0; done < 3 * SHELF_KEYS; done++)
        update(1, SHELF_KEYS, SIZE);
    cache_stats(db->cache, &after);
    CHECK(after.prefetches > before.prefetches);
    density_require();
    end();
}

static void
a_half_full_database_in_memory_can_be_updated_for_ever(void)
{
    for (uint32_t size = 1100; size <= 3300; size += 1100) {
        kiln_options options = engine_options(KILN_MEMORY);
        const uint32_t count = 18000000 / size;
        uint8_t key[8];

        draws = test_random();
        options.memory_bytes_max = 32 << 20;
        REQUIRE_OK(kiln_open("memory", &options, &db));
        for (uint32_t first = 0; first < 3 * count; first += 100) {
            kiln_txn *txn = engine_begin(db, KILN_WRITE);
            const kiln_coll coll = engine_coll(txn, "c");

            for (uint32_t i = first; i < first + 100; i++) {
                engine_key(i < count ? i : draw(count), key);
                REQUIRE_OK(kiln_put(txn, coll, key, sizeof(key), shelf_bytes(i, size), size, 0));
            }
            REQUIRE_OK(kiln_txn_commit(txn));
        }
        engine_check(db);
        OK(kiln_close(db));
    }
}

/* Each checkpoint seals the tail, and each open starts with an empty census. */
static void
documents_that_arrive_one_by_one_share_pages(void)
{
    enum { COUNT = 400 };

    for (unsigned closes = 0; closes < 2; closes++) {
        begin();
        for (uint32_t i = 0; i < COUNT; i++) {
            kiln_txn *txn = engine_begin(db, KILN_WRITE);

            OK(shelf_try_put(&shelf, txn, i, 1100));
            OK(kiln_txn_commit(txn));
            OK(closes ? kiln_close(db) : kiln_checkpoint(db));
            if (closes)
                open_db();
        }
        CHECK_MSG(live_bytes(db) < 2 * shelf_data_bytes(&shelf), "%u", (unsigned)live_bytes(db));
        end();
    }
}

/* Returns the most pages that were in use or awaited a checkpoint. */
static uint64_t
small_commits(uint32_t count, uint32_t between_checkpoints)
{
    struct space_stats space;
    uint64_t most = 0;

    for (uint32_t i = 1; i <= count; i++) {
        update(1, 1, 10);
        space_stats(db->space, &space);
        if (space.pages_live + space.pages_pending > most)
            most = space.pages_live + space.pages_pending;
        if (i % between_checkpoints == 0)
            OK(kiln_checkpoint(db));
    }
    return most;
}

static void
small_commits_clean_up_after_deletes(void)
{
    begin();
    shelf_load(&shelf, db, SHELF_KEYS, 2500);
    OK(kiln_compact(db, NULL, NULL));
    const uint64_t pages = live_bytes(db) / db->page_bytes;

    shelf_thin(&shelf, db, 2);
    CHECK(live_bytes(db) > shelf_data_bytes(&shelf) * 7 / 4);
    CHECK(small_commits(300, 40) < pages * 5 / 4);
    density_require();
    end();
}

static void
moves_wait_for_a_long_reader(void)
{
    struct space_stats space;

    begin();
    shelf_load(&shelf, db, SHELF_KEYS, 2500);
    shelf_thin(&shelf, db, 2);
    kiln_txn *reader = engine_begin(db, KILN_READ);

    for (uint32_t i = 0; i < SHELF_KEYS; i++)
        update(1, 1, 2500);
    space_stats(db->space, &space);
    CHECK_MSG(space.pages_pending < space.pages_live / 3, "%u of %u", (unsigned)space.pages_pending,
              (unsigned)space.pages_live);
    kiln_txn_abort(reader);
    for (uint32_t i = 0; i < SHELF_KEYS; i++)
        update(1, 1, 2500);
    density_require();
    end();
}

/* A reader that begins during the commit's window, a cursor, a borrowed value and rollbacks. */
static void
moves_change_nothing_that_a_transaction_sees(void)
{
    static struct shelf old, dropped;

    begin();
    shelf_load(&shelf, db, SHELF_KEYS, 1500);
    old = shelf;
    kiln_txn *long_reader = engine_begin(db, KILN_READ);

    for (uint32_t i = 0; i < 3 * SHELF_KEYS; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE), *reader = NULL;
        const bool aborts = draw(20) == 0;
        kiln_cursor *cursor;

        OK(shelf_try_put(aborts ? &dropped : &shelf, txn, draw(SHELF_KEYS), 1030 + draw(1500)));
        if (draw(20) == 0) {
            OK(kiln_savepoint(txn));
            OK(shelf_try_put(&dropped, txn, draw(SHELF_KEYS), 9000));
            OK(kiln_savepoint_rollback(txn));
        }
        if (draw(20) == 0) {
            OK(kiln_cursor_open(txn, engine_coll(txn, "shelf"), 0, &cursor));
            OK(kiln_cursor_first(cursor));
        }
        if (draw(50) == 0)
            reader = engine_begin(db, KILN_READ);
        CHECK(aborts || shelf_has(&shelf, txn, draw(SHELF_KEYS)));
        OK(aborts ? kiln_txn_rollback(txn) : kiln_txn_commit(txn));
        if (reader != NULL)
            kiln_txn_abort(reader);
    }
    density_require();
    CHECK_EQ(shelf_differences(&old, long_reader), 0);
    kiln_txn_abort(long_reader);
    end();
}

static atomic_bool is_written;

static void
checks_run(void *failures)
{
    for (uint32_t i = 0; !atomic_load(&is_written); i++) {
        *(uint32_t *)failures +=
            (i % 16 == 15 ? kiln_checkpoint(db) : kiln_check(db, NULL)) != KILN_OK;
        ftk_clock_sleep_ns(200000);
    }
}

/* A check restores the leaves of an open window, and compares the table with the references. */
static void
readers_and_checkpoints_may_begin_during_a_step(void)
{
    struct ftk_thread thread = {0};
    uint32_t failures = 0;

    /* The writer may reuse a dead page that the checkpoint is still writing (cache_new). */
    begin_on(true);
    OK(ftk_thread_start(&thread, "checks", checks_run, &failures));
    for (uint32_t i = 0; i < 20000; i++)
        update(1, 500, 1100);
    atomic_store(&is_written, true);
    ftk_thread_join(&thread);
    CHECK_EQ(failures, 0);
    end();
}

static void
an_aborted_load_leaves_the_census(void)
{
    static struct shelf dropped;

    begin();
    OK(kiln_cache_limit(16 << 20));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint32_t i = 0; i < SHELF_KEYS; i++)
        OK(shelf_try_put(&dropped, txn, i, 1500));
    CHECK(db->slabs.census->pages > 100);
    kiln_txn_abort(txn);
    update(1, 1, 1500);
    CHECK_EQ(db->slabs.census->pages, 1);
    end();
}

/* The table's leaves have been changed in place by then. */
static void
an_abort_after_the_table_was_updated_restores_it(void)
{
    static struct shelf dropped;

    begin();
    shelf_load(&shelf, db, 100, 1500);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(shelf_try_put(&dropped, txn, 7, 1500));
    OK(slab_table_write(txn));
    kiln_txn_abort(txn);
    end();
}

static void
a_slab_that_cannot_be_read_fails_no_commit(void)
{
    begin();
    shelf_load(&shelf, db, SHELF_KEYS, 1500);
    OK(kiln_close(db));
    open_db();
    shelf_thin(&shelf, db, 3);
    simdisk_fail(disk, SIMDISK_READ, 1, 1000000, EIO);
    for (unsigned i = 0; i < 5; i++)
        update(1, 1, 1500);
    CHECK(simdisk_failed(disk) > 0);
    simdisk_fail_clear(disk);
    end();
}

/* Without cleaning, the replay would need half as many pages again as the writer had. */
static void
a_replay_fits_where_the_writer_did(void)
{
    enum { KEYS = 12000, SIZE = 1100 };
    uint8_t key[8];

    begin();
    for (uint32_t first = 0; first < 4 * KEYS; first += 20) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "c");

        for (uint32_t i = first; i < first + 20; i++) {
            engine_key(i < KEYS ? i : draw(KEYS), key);
            OK(kiln_put(txn, coll, key, sizeof(key), shelf_bytes(i, SIZE), SIZE, 0));
        }
        OK(kiln_txn_commit(txn));
    }
    simdisk_capacity(disk, engine_stat(db).file_bytes);
    db_abandon(db);
    open_db();
    CHECK(db->replay_spares);
    end();
}

/* The reader keeps every emptied slab, so the steps use up the disk.  One put needs 22 pages at
 * most, and a move more. */
static void
a_step_leaves_the_pages_that_its_commit_needs(void)
{
    for (uint32_t pages = 0; pages < 400; pages += 20) {
        begin();
        simdisk_capacity(disk, (11 << 19) + pages * 4096);
        shelf_load(&shelf, db, SHELF_KEYS, 1500);
        kiln_txn *reader = engine_begin(db, KILN_READ);

        shelf_thin(&shelf, db, 2);
        for (uint32_t i = 0; i < SHELF_KEYS && space_ensure(db->space, 22, false) == FTK_OK; i++)
            update(1, SHELF_KEYS, 1500);
        kiln_txn_abort(reader);
        end();
    }
}

/* ---- untouched data -------------------------------------------------------------------------- */

enum { DOCUMENTS = 1000, DOCUMENT_BYTES = 1100, LONG_KEY_BYTES = 200 };

static void
document_put(kiln_txn *txn, const char *coll, uint32_t i, uint32_t minor, size_t key_size,
             uint32_t size)
{
    uint8_t key[LONG_KEY_BYTES] = {0};

    ftk_put_be32(key, i);
    ftk_put_be32(key + 4, minor);
    REQUIRE_OK(kiln_put(txn, engine_coll(txn, coll), key, key_size, shelf_bytes(i, size), size, 0));
}

static uint64_t
bytes_read(void)
{
    const kiln_stat stat = engine_stat(db);

    return (stat.cache_misses + stat.cache_ahead) * stat.page_bytes;
}

/* Returns the bytes that the updates have read.  The idle keys are in ten stretches. */
static uint64_t
updates_beside(const char *idle_coll, uint32_t idle_keys, size_t key_size)
{
    begin();
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint32_t i = 0; i < idle_keys; i++)
        document_put(txn, idle_coll, i / (idle_keys / 10) * (DOCUMENTS / 10), i + 1, 8, 200);
    document_put(txn, idle_coll, DOCUMENTS, 0, 8, 1500);
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    open_db();
    const uint64_t live_before = live_bytes(db), read_before = bytes_read();

    for (uint32_t i = 0; i < 5 * DOCUMENTS; i++) {
        txn = engine_begin(db, KILN_WRITE);
        document_put(txn, "documents", draw(DOCUMENTS), 0, key_size, DOCUMENT_BYTES);
        OK(kiln_txn_commit(txn));
    }
    const uint64_t read = bytes_read() - read_before;
    const uint64_t percent =
        (live_bytes(db) - live_before) * 100 / (DOCUMENTS * (key_size + DOCUMENT_BYTES));

    /* While its reads are in flight, the cleaning may lag by the credit of 128 pieces. */
    CHECK_MSG(percent < 160 + 128 * 100 / DOCUMENTS, "%u %% beside %u keys", (unsigned)percent,
              idle_keys);
    engine_end(disk, db);
    return read;
}

static void
cleaning_reads_no_untouched_data(void)
{
    enum { IDLE_KEYS = 50000, IDLE_BYTES = IDLE_KEYS * 200 };

    CHECK(updates_beside("archive", IDLE_KEYS, 8) < IDLE_BYTES / 20);
    CHECK(updates_beside("documents", IDLE_KEYS, 8) < IDLE_BYTES / 20);
    CHECK(updates_beside("documents", IDLE_KEYS, LONG_KEY_BYTES) < IDLE_BYTES / 10);
}

/* The start of these keys is all that a label holds. */
static void
keys_with_a_long_common_start_are_found_by_the_sweep(void)
{
    uint8_t key[LONG_KEY_BYTES] = {0};

    begin();
    for (uint32_t i = 0; i < 8 * DOCUMENTS; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        engine_key(draw(DOCUMENTS), key + sizeof(key) - 8);
        OK(kiln_put(txn, engine_coll(txn, "documents"), key, sizeof(key),
                    shelf_bytes(i, DOCUMENT_BYTES), DOCUMENT_BYTES, 0));
        OK(kiln_txn_commit(txn));
    }
    CHECK_MSG(live_bytes(db) < DOCUMENTS * DOCUMENT_BYTES * 8 / 5, "%u", (unsigned)live_bytes(db));
    engine_end(disk, db);
}

static ftk_status
labels_strip(void *context, const struct slab_cell *cells)
{
    for (const struct slab_cell *cell = cells; cell < cells + SLAB_ROW_PAGES; cell++) {
        if (cell->live == 0)
            continue;
        uint8_t *slab = cache_address(db->fast, cell->page);

        REQUIRE(cache_is_dirty(db->fast, cell->page));
        slab[PAGE_FLAGS] = 0;
        ftk_put_le16(slab + SLAB_LAST_LABEL, 0);
    }
    (void)context;
    return FTK_OK;
}

/* Earlier releases write such slabs.  The updates here touch none of them. */
static void
slabs_without_labels_are_cleaned(void)
{
    begin();
    shelf_load(&shelf, db, SHELF_KEYS, 1100);
    kiln_txn *reader = engine_begin(db, KILN_READ);

    OK(slab_rows_each(reader, labels_strip, NULL));
    kiln_txn_abort(reader);
    OK(kiln_checkpoint(db));
    shelf_thin(&shelf, db, 3);
    CHECK(live_bytes(db) > 2 * shelf_data_bytes(&shelf));
    (void)small_commits(300, 20);
    density_require();
    end();
}

static void
an_erasure_takes_no_label_for_deleted_data(void)
{
    begin();
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint32_t i = 0; i < SHELF_KEYS; i++)
        OK(shelf_try_put(&shelf, txn, i, 1100));
    OK(kiln_txn_commit(txn));
    const uint64_t tail = db->slabs.tail;

    OK(repack_traces(db, NULL));
    CHECK(tail != 0 && db->slabs.tail == 0); /* it was closed, and nothing was appended */
    end();
}

static void
a_malformed_chain_of_labels_ends(void)
{
    static uint8_t page[PAGE_BYTES_MIN];
    const struct slab_label label = {.coll = 7, .key = (const uint8_t *)"key", .key_size = 3};

    draws = test_random();
    for (unsigned round = 0; round < 2000; round++) {
        memset(page, 0, sizeof(page));
        for (unsigned i = 0; i < 3; i++)
            slab_label_append(page, &label);
        const uint32_t filled = slab_filled(page);

        REQUIRE(slab_piece_bytes(page) == 0);
        page[SLAB_LAST_LABEL + draw(2 + filled)] = (uint8_t)draw(64);
        for (struct slab_label next = {0}; slab_label_next(page, &next);)
            REQUIRE(next.key + next.key_size <= page + SLAB_HEADER_BYTES + filled);
        REQUIRE(slab_piece_bytes(page) <= filled);
    }
}

TEST_MAIN(
    "engine_slabs_clean", TEST(endless_updates_keep_the_pages_in_proportion),
    TEST(updates_of_mixed_sizes_keep_one_dense_tree), TEST(small_commits_read_their_slabs_ahead),
    TEST(a_half_full_database_in_memory_can_be_updated_for_ever),
    TEST(documents_that_arrive_one_by_one_share_pages), TEST(small_commits_clean_up_after_deletes),
    TEST(moves_wait_for_a_long_reader), TEST(moves_change_nothing_that_a_transaction_sees),
    TEST(readers_and_checkpoints_may_begin_during_a_step), TEST(an_aborted_load_leaves_the_census),
    TEST(an_abort_after_the_table_was_updated_restores_it),
    TEST(a_slab_that_cannot_be_read_fails_no_commit), TEST(cleaning_reads_no_untouched_data),
    TEST(keys_with_a_long_common_start_are_found_by_the_sweep),
    TEST(slabs_without_labels_are_cleaned), TEST(a_malformed_chain_of_labels_ends),
    TEST(an_erasure_takes_no_label_for_deleted_data), TEST(a_replay_fits_where_the_writer_did),
    TEST(a_step_leaves_the_pages_that_its_commit_needs))
