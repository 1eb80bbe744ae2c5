/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/test_first_write.c -- an open leaves its syncs to the first write. */
#include <errno.h>

#include "engine/open/log_place.h"
#include "tests/unit/engine/engine_testing.h"

static uint64_t
syncs_count(struct simdisk *disk)
{
    return simdisk_count(disk, SIMDISK_SYNC) + simdisk_count(disk, SIMDISK_SYNC_DIR);
}

static kiln_status
commit_try(kiln_db *db, const char *key)
{
    kiln_txn *txn;
    const kiln_status rc = kiln_txn_begin(db, KILN_WRITE, &txn);

    if (rc != KILN_OK)
        return rc;
    OK(engine_put(txn, engine_coll(txn, "c"), key, "v"));
    return kiln_txn_commit(txn);
}

static bool
has(kiln_db *db, const char *key)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const bool found = engine_value_is(txn, engine_coll(txn, "c"), key, "v");

    kiln_txn_abort(txn);
    return found;
}

static bool
has_close_note(kiln_db *db)
{
    bool closed = false;

    OK(log_was_closed(db, &closed));
    return closed;
}

static struct simdisk *
closed_disk(void)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    kiln_db *db = engine_open(disk, KILN_CREATE);

    OK(commit_try(db, "a"));
    OK(kiln_close(db));
    return disk;
}

/* Each visit that writes adds an ancestor, so this meets every state of the header's list. */
static void
a_visit_that_reads_changes_nothing(void)
{
    struct simdisk *disk = closed_disk();

    for (unsigned i = 0; i < 2 * HEADER_ANCESTORS_MAX; i++) {
        OK(kiln_close(engine_open(disk, 0))); /* it may move ancestors to their file */
        const uint64_t syncs = syncs_count(disk);
        kiln_db *db = engine_open(disk, 0); /* it rewrites a close record that spans two blocks */
        const uint64_t writes = simdisk_count(disk, SIMDISK_WRITE);

        CHECK(has(db, "a"));
        OK(kiln_checkpoint(db));
        engine_check(db);
        OK(kiln_close(db));
        CHECK_EQ(syncs_count(disk), syncs);
        CHECK_EQ(simdisk_count(disk, SIMDISK_WRITE), writes);
        db = engine_open(disk, 0);
        OK(commit_try(db, "b"));
        OK(kiln_close(db));
    }
    simdisk_free(disk);
}

static void
each_kind_of_first_write_strikes_out_the_note(void)
{
    static const _Atomic bool never;

    for (unsigned kind = 0; kind < 3; kind++) {
        struct simdisk *disk = closed_disk();
        kiln_db *db = engine_open(disk, 0);
        const uint64_t fence = rfl_fence(db->log), syncs = simdisk_count(disk, SIMDISK_SYNC_DIR);

        CHECK(has_close_note(db));
        if (kind == 0) {
            OK(commit_try(db, "b"));
        } else if (kind == 1) {
            OK(checkpointer_run(db->checkpointer, true));
        } else {
            OK(db_writer_lock_background(db, &never));
            db_writer_unlock(db);
        }
        CHECK(!has_close_note(db) && rfl_fence(db->log) != fence);
        CHECK_EQ(simdisk_count(disk, SIMDISK_SYNC_DIR), syncs + 4);
        engine_end(disk, db);
    }
}

/* The note never claims a log that has a commit, and the log stays this database's. */
static void
power_fails_at_every_step(void)
{
    for (uint64_t step = 1;; step++) {
        struct simdisk *disk = closed_disk();
        struct engine_cut cut = {.steps_left = step};
        kiln_db *db = engine_open(disk, 0);

        simdisk_hook(disk, engine_cut_hook, &cut);
        OK(commit_try(db, "b"));
        simdisk_hook(disk, NULL, NULL);
        engine_end(disk, db);
        if (cut.disk == NULL) {
            CHECK(step > 6);
            return;
        }
        simdisk_crash(cut.disk, test_seed() + step);
        db = engine_open(cut.disk, 0);
        CHECK(has(db, "a") && !(has(db, "b") && has_close_note(db)));
        OK(commit_try(db, "c"));
        engine_end(cut.disk, db);
    }
}

/* The commit survives a power cut, although the first attempt's sync has lost its write. */
static void
a_step_that_fails_is_repeated(void)
{
    static const struct {
        unsigned op, count;
        int error;
    } faults[] = {{SIMDISK_SYNC, 2, EIO},     {SIMDISK_SYNC_DIR, 4, EIO}, {SIMDISK_WRITE, 2, EIO},
                  {SIMDISK_WRITE, 2, ENOSPC}, {SIMDISK_OPEN, 1, EMFILE},  {SIMDISK_OPEN, 1, EIO}};

    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
        for (unsigned nth = 1; nth <= faults[i].count; nth++) {
            struct simdisk *disk = closed_disk();
            kiln_db *db = engine_open(disk, 0);

            simdisk_fail(disk, faults[i].op, nth, 1, faults[i].error);
            CHECK(commit_try(db, "b") != KILN_OK && has(db, "a"));
            simdisk_fail_clear(disk);
            OK(commit_try(db, "c"));
            simdisk_crash_as(disk, SIMDISK_NONE, test_seed());
            db_abandon(db);
            db = engine_open(disk, 0);
            CHECK(has(db, "c") && !has(db, "b") && !has_close_note(db));
            engine_end(disk, db);
        }
    }
}

/* As after a copy of the files at two instants. */
static void
commits_are_replayed_despite_a_close_note(void)
{
    struct simdisk *disk = closed_disk();
    kiln_db *db = engine_open(disk, 0);

    OK(commit_try(db, "b"));
    OK(close_note_put(db));
    db_abandon(db);
    db = engine_open(disk, 0);
    CHECK(has(db, "b") && !has_close_note(db));
    db = engine_reopen(disk, db);
    CHECK(has(db, "b"));
    engine_end(disk, db);
}

TEST_MAIN("first_write", TEST(a_visit_that_reads_changes_nothing),
          TEST(each_kind_of_first_write_strikes_out_the_note), TEST(power_fails_at_every_step),
          TEST(a_step_that_fails_is_repeated), TEST(commits_are_replayed_despite_a_close_note))
