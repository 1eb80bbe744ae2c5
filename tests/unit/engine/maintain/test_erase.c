/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/maintain/test_erase.c -- kiln_erase: what stops it, faults, and other users. */
#include <errno.h>

#include "engine/page/node.h"
#include "engine/page/page_checksum.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/engine/maintain/erase_testing.h"

enum { GROUPS = 60, PAGE = 4096 };

static kiln_db *
deleted_open(struct simdisk *disk)
{
    kiln_db *db = engine_open(disk, KILN_CREATE);

    plain_load(db, GROUPS);
    plain_delete(db, GROUPS);
    return db;
}

static void
erase_expect(kiln_db *db, uint32_t groups)
{
    OK(kiln_erase(db, NULL, NULL));
    CHECK_STR(db_search(db), "");
    plain_expect(db, groups);
}

static void
a_compaction_leaves_what_an_erasure_removes(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = deleted_open(disk);

    OK(kiln_compact(db, NULL, NULL));
    CHECK_HAS(db_search(db), "data.kdb");
    CHECK_HAS(db_search(db), ".rfl");
    erase_expect(db, GROUPS);
    const uint64_t commits = engine_stat(db).commits;
    erase_expect(db, GROUPS);
    CHECK_EQ(engine_stat(db).commits, commits); /* no page has traces */
    engine_end(disk, engine_reopen(disk, db));
}

/* As in a file of an earlier release. */
static void
unused_bytes_of_pages_on_disk_are_cleared(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    const uint64_t salt = db->salt;
    uint8_t page[PAGE];

    engine_without_slabs(db);
    plain_load(db, GROUPS);
    OK(kiln_erase(db, NULL, NULL));
    OK(kiln_close(db));
    const uint32_t mark = mark_new();
    mark_is_dead[mark] = true;
    for (uint64_t id = 18; simdisk_peek(disk, "/db/data.kdb", id * PAGE, page, PAGE); id++) {
        if (ftk_get_le64(page) != page_checksum(page, PAGE, id, salt))
            continue;
        const uint32_t from = node_arrays_end(page);
        mark_fill(mark, page + from, node_heap_at((struct node){page, PAGE}) - from);
        ftk_put_le64(page, page_checksum(page, PAGE, id, salt));
        REQUIRE(simdisk_poke(disk, "/db/data.kdb", id * PAGE, page, PAGE));
    }
    db = engine_open(disk, 0);
    CHECK_STR(db_search(db), "data.kdb ");
    erase_expect(db, GROUPS);
    engine_end(disk, db);
}

static void
recycled_segments_are_replaced_and_the_log_stays_small(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = engine_options(KILN_CREATE);
    struct rfl_stats log;
    kiln_db *db;

    options.rfl_segment_bytes = 4 << 20;
    OK(engine_try_open(disk, &options, &db));
    for (int i = 0; i < 40; i++)
        plain_load(db, GROUPS);
    plain_delete(db, GROUPS);
    CHECK_HAS(db_search(db), ".spare");
    erase_expect(db, GROUPS);
    OK(kiln_close(db));
    options.rfl_segment_bytes = 64 << 20;
    OK(engine_try_open(disk, &options, &db));
    for (int i = 0; i < 4; i++)
        erase_expect(db, GROUPS);
    rfl_stats(db->log, &log);
    CHECK(log.bytes_on_disk <= 12 << 20);
    engine_end(disk, db);
}

static void
an_old_reader_or_secondary_is_named(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);

    plain_load(db, GROUPS);
    kiln_db *secondary = engine_open(disk, KILN_SECONDARY);
    kiln_txn *reader = engine_begin(db, KILN_READ);
    const struct group first = plain_group(0);
    plain_delete(db, GROUPS);
    STATUS(kiln_erase(db, NULL, NULL), KILN_STATE);
    CHECK_HAS(kiln_error_last()->text, "a read transaction of thread");
    mark_is_dead[first.key_mark] = false;
    group_expect(reader, engine_coll(reader, "plain"), &first);
    mark_is_dead[first.key_mark] = true;
    kiln_txn_abort(reader);
    STATUS(kiln_erase(db, NULL, NULL), KILN_STATE);
    CHECK_HAS(kiln_error_last()->text, "a backup, a secondary");
    STATUS(kiln_erase(secondary, NULL, NULL), KILN_READONLY);
    OK(kiln_refresh(secondary));
    erase_expect(db, GROUPS);
    plain_expect(secondary, GROUPS);
    OK(kiln_close(secondary));
    engine_end(disk, db);
}

static kiln_status
archive_take(void *context, const char *path)
{
    (void)path;
    return *(bool *)context ? KILN_OK : KILN_IO;
}

static void
a_log_that_must_stay_is_named(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = engine_options(KILN_CREATE);
    bool accepts = false;
    kiln_db *db;

    options.archive = archive_take;
    options.archive_context = &accepts;
    OK(engine_try_open(disk, &options, &db));
    plain_load(db, GROUPS);
    plain_delete(db, GROUPS);
    STATUS(kiln_erase(db, NULL, NULL), KILN_IO);
    CHECK_HAS(kiln_error_last()->text, "could not be archived");
    accepts = true;
    erase_expect(db, GROUPS);
    db = engine_reopen(disk, db);
    STATUS(kiln_erase(db, NULL, NULL), KILN_STATE);
    CHECK_HAS(kiln_error_last()->text, "archive callback");
    engine_end(disk, db);

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE | KILN_EXTERNAL_LOG);
    STATUS(kiln_erase(db, NULL, NULL), KILN_UNSUPPORTED);
    engine_end(disk, db);
}

struct watch {
    kiln_db *db;
    uint64_t calls, cancel_at, done, total;
};

static int
watch_step(void *context, uint64_t done, uint64_t total)
{
    struct watch *watch = context;

    CHECK(done >= watch->done && done <= total);
    STATUS(kiln_compact(watch->db, NULL, NULL), KILN_STATE);
    STATUS(kiln_close(watch->db), KILN_STATE);
    watch->done = done;
    watch->total = total;
    return ++watch->calls == watch->cancel_at;
}

static void
it_can_be_canceled_at_each_report(void)
{
    kiln_status rc = KILN_CANCELED;

    for (uint64_t at = 1; rc == KILN_CANCELED; at++) {
        struct simdisk *disk = simdisk_new(NULL);
        struct watch watch = {.db = deleted_open(disk), .cancel_at = at};

        rc = kiln_erase(watch.db, watch_step, &watch);
        CHECK((rc == KILN_OK) == (watch.done == watch.total));
        if (rc == KILN_OK)
            CHECK_STR(db_search(watch.db), "");
        erase_expect(watch.db, GROUPS);
        engine_end(disk, watch.db);
    }
    CHECK_STATUS(rc, KILN_OK);
}

static void
a_crash_at_any_step_loses_nothing(void)
{
    struct ftk_random random = test_random();
    struct engine_cut cut = {0};

    for (uint64_t step = 1; step == 1 || cut.disk != NULL; step += test_step(&random, 1)) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = deleted_open(disk);

        cut = (struct engine_cut){.steps_left = step};
        simdisk_hook(disk, engine_cut_hook, &cut);
        OK(kiln_erase(db, NULL, NULL));
        simdisk_hook(disk, NULL, NULL);
        engine_end(disk, db);
        if (cut.disk == NULL)
            break;
        simdisk_crash(cut.disk, ftk_random_next(&random));
        db = engine_open(cut.disk, 0);
        plain_expect(db, GROUPS);
        erase_expect(db, GROUPS);
        engine_end(cut.disk, db);
    }
}

static void
no_fault_lets_it_succeed_with_deleted_data_left(void)
{
    struct ftk_random random = test_random();
    bool failed = true;

    for (uint64_t nth = 1; failed; nth += test_step(&random, 1)) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = deleted_open(disk);

        simdisk_fail(disk, SIMDISK_ANY, nth, 1, ftk_random_below(&random, 2) ? EIO : ENOSPC);
        const kiln_status rc = kiln_erase(db, NULL, NULL);
        failed = simdisk_failed(disk) > 0;
        simdisk_fail_clear(disk);
        if (rc == KILN_OK)
            CHECK_STR(db_search(db), "");
        (void)kiln_close(db);
        db = engine_open(disk, 0);
        erase_expect(db, GROUPS);
        engine_end(disk, db);
    }
}

static void
it_works_on_a_full_disk(void)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.capacity = 24 << 20});
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_status rc = KILN_OK;

    plain_load(db, GROUPS);
    for (uint64_t i = 0; rc == KILN_OK; i += 100) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        rc = engine_series(txn, engine_coll(txn, "ballast"), i, i + 100, 900);
        if (rc == KILN_OK)
            rc = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
    }
    CHECK_STATUS(rc, KILN_NOSPACE);
    plain_delete(db, GROUPS);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_drop(txn, engine_coll(txn, "ballast")));
    OK(kiln_txn_commit(txn));
    erase_expect(db, GROUPS);
    CHECK(engine_stat(db).file_bytes < 4 << 20);
    engine_end(disk, db);
}

/* ---- with threads and real files ---- */

static kiln_db *
native_open(uint32_t flags)
{
    kiln_options options = engine_options(flags);
    kiln_db *db;

    options.durability = KILN_LAZY;
    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static void
a_guest_erases_the_ring_too_and_other_guests_continue(void)
{
    kiln_db *owner = native_open(KILN_CREATE);
    kiln_db *guest = native_open(KILN_SHARED), *idle = native_open(KILN_SHARED);

    plain_load(guest, GROUPS);
    plain_expect(idle, GROUPS);
    plain_delete(guest, GROUPS);
    CHECK_HAS(db_search(owner), "data.kdb.ring");
    OK(kiln_erase(guest, NULL, NULL));
    CHECK_STR(db_search(owner), "");
    plain_expect(idle, GROUPS);
    OK(kiln_close(owner));
    OK(kiln_erase(guest, NULL, NULL)); /* it takes over */
    plain_load(idle, GROUPS);
    plain_expect(guest, GROUPS);
    OK(kiln_close(idle));
    OK(kiln_close(guest));
}

struct writer {
    kiln_db *db;
    _Atomic bool ends;
    _Atomic uint32_t commits;
    kiln_status status;
};

/* It puts and deletes live marks all over the collection. */
static void
writer_run(void *context)
{
    struct writer *writer = context;
    uint8_t key[KILN_KEY_MAX];

    for (uint32_t i = 0; !writer->ends && writer->status == KILN_OK; i++) {
        const struct group group = {MARKS_MAX - 1 - i % 499, MARKS_MAX - 1, 10, 40, 300};
        kiln_status rc;
        kiln_coll coll;
        kiln_txn *txn;

        if ((writer->status = kiln_txn_begin(writer->db, KILN_WRITE, &txn)) != KILN_OK)
            break;
        rc = kiln_coll_open(txn, "plain", 0, &coll);
        if (rc == KILN_OK)
            rc = group_put(txn, coll, &group);
        for (uint32_t k = 0; k < group.count && i % 2 == 0 && rc == KILN_OK; k++)
            rc = kiln_delete(txn, coll, key, group_key(&group, k, key));
        writer->status = kiln_txn_commit(txn);
        writer->status = rc != KILN_OK ? rc : writer->status;
        writer->commits++;
    }
}

static void
writer_round(uint32_t flags)
{
    enum { MANY_GROUPS = 1000 };
    struct writer writer = {.db = native_open(KILN_CREATE | flags)};
    struct ftk_thread thread = {0};

    plain_load(writer.db, MANY_GROUPS);
    plain_delete(writer.db, MANY_GROUPS);
    OK(ftk_thread_start(&thread, "writer", writer_run, &writer));
    const kiln_status rc = kiln_erase(writer.db, NULL, NULL);
    writer.ends = true;
    ftk_thread_join(&thread);
    OK(rc);
    OK(writer.status);
    CHECK(writer.commits > 0);
    plain_expect(writer.db, MANY_GROUPS);
    engine_check(writer.db);
    OK(kiln_close(writer.db));
    CHECK_STR(files_search(ftk_disk_native(), test_path("db"), NULL), "");
    OK(kiln_remove(test_path("db"), NULL));
}

static void
a_writer_continues_meanwhile(void)
{
    for (uint64_t round = 0; round < 2 * test_rounds(1); round++) {
        (void)test_layers_choose(round % 2, test_seed() + round);
        writer_round(round % 3 == 1 ? KILN_SHARED : 0);
    }
    test_layers_reset();
}

static void
a_database_in_memory_is_erased_too(void)
{
    kiln_db *db = native_open(KILN_CREATE | KILN_MEMORY);

    plain_load(db, GROUPS);
    plain_delete(db, GROUPS);
    OK(kiln_erase(db, NULL, NULL));
    plain_expect(db, GROUPS);
    engine_check(db);
    OK(kiln_close(db));
}

TEST_MAIN("erase", TEST(a_compaction_leaves_what_an_erasure_removes),
          TEST(unused_bytes_of_pages_on_disk_are_cleared),
          TEST(recycled_segments_are_replaced_and_the_log_stays_small),
          TEST(an_old_reader_or_secondary_is_named), TEST(a_log_that_must_stay_is_named),
          TEST(it_can_be_canceled_at_each_report), TEST(a_crash_at_any_step_loses_nothing),
          TEST(no_fault_lets_it_succeed_with_deleted_data_left), TEST(it_works_on_a_full_disk),
          TEST(a_guest_erases_the_ring_too_and_other_guests_continue),
          TEST(a_writer_continues_meanwhile), TEST(a_database_in_memory_is_erased_too))
