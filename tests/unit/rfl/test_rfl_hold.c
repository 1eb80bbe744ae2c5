/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/test_rfl_hold.c -- a follower holds and copies the log: invariant 19. */
#include "rfl/rfl_hold.h"
#include "rfl/rfl_tail.h"
#include "rfl/rfl_view.h"
#include "tests/unit/rfl/rfl_testing.h"

enum { RECORD_BYTES = 300000, SEGMENT_RECORDS = 7 };

struct life {
    struct simdisk *disk;
    struct rfl_log *log;
    struct ftk_dir *dir;
    uint64_t lsn, number; /* of the next record */
    struct rfl_tail tail;
    struct ftk_buffer runs;
};

static void
life_begin(struct life *life)
{
    *life = (struct life){.disk = simdisk_new(NULL)};
    const struct rfl_options options = testing_options(simdisk_disk(life->disk), "/log");
    REQUIRE_OK(rfl_open(&options, true, 0, &life->log));
    REQUIRE_OK(ftk_dir_open(options.disk, "/log", &life->dir));
    memcpy(life->tail.identity, testing_identity, sizeof(testing_identity));
}

static void
life_end(struct life *life)
{
    ftk_buffer_release(&life->runs);
    ftk_dir_close(life->dir);
    CHECK_OK(rfl_close(life->log));
    simdisk_free(life->disk);
}

static void
append(struct life *life, uint64_t count, size_t bytes)
{
    while (count-- > 0)
        REQUIRE_OK(testing_append(life->log, life->number++, bytes, &life->lsn));
    REQUIRE_OK(rfl_commit(life->log, life->lsn, RFL_FULL));
}

static void
hold_set(struct life *life, uint64_t bytes_max)
{
    const struct rfl_hold hold = {.lsn = life->tail.lsn, .bytes_max = bytes_max};
    struct ftk_file *file;

    REQUIRE_OK(ftk_file_open_in(life->dir, RFL_HOLD_NAME, FTK_OPEN_CREATE, &file));
    REQUIRE_OK(rfl_hold_write(file, testing_identity, &hold));
    ftk_file_close(file);
}

static ftk_status
copy(struct life *life)
{
    ftk_status rc = FTK_OK;

    for (bool more = true; rc == FTK_OK && more;)
        rc = rfl_tail_read(&life->tail, life->dir, 0, RECORD_BYTES, &life->runs, &more);
    return rc;
}

static void
the_hold_keeps_log_up_to_its_limit(void)
{
    struct life life;

    life_begin(&life);
    append(&life, 1, 100);
    REQUIRE_OK(copy(&life));
    hold_set(&life, UINT64_C(5) * RFL_SEGMENT_BYTES_MIN);
    for (int segments = 4; segments <= 6; segments += 2) {
        append(&life, (uint64_t)segments * SEGMENT_RECORDS, RECORD_BYTES);
        REQUIRE_OK(rfl_release(life.log, life.lsn));
        CHECK_EQ(copy(&life), segments == 4 ? FTK_OK : FTK_GAP);
        hold_set(&life, UINT64_C(5) * RFL_SEGMENT_BYTES_MIN);
    }
    append(&life, UINT64_C(2) * SEGMENT_RECORDS,
           RECORD_BYTES); /* a position that is gone holds nothing */
    hold_set(&life, UINT64_MAX);
    REQUIRE_OK(rfl_release(life.log, life.lsn));
    CHECK(life.log->oldest->lsn_end > life.lsn);
    life_end(&life);
}

static void
a_full_disk_overrides_the_hold(void)
{
    struct life life;

    life_begin(&life);
    simdisk_capacity(life.disk, UINT64_C(8) * RFL_SEGMENT_BYTES_MIN);
    append(&life, 1, 100);
    REQUIRE_OK(copy(&life));
    hold_set(&life, UINT64_MAX);
    for (int i = 0; i < 20; i++) {
        append(&life, SEGMENT_RECORDS, RECORD_BYTES);
        REQUIRE_OK(rfl_release(life.log, life.lsn));
    }
    CHECK_EQ(copy(&life), FTK_GAP);
    life_end(&life);
}

/* The engine retries an allocation as soon as its checkpoint has returned. */
static void
a_release_on_a_full_disk_does_not_leave_the_work_to_the_keeper(void)
{
    struct life life;

    life_begin(&life);
    hold_set(&life, UINT64_MAX);
    append(&life, UINT64_C(6) * SEGMENT_RECORDS, RECORD_BYTES);
    REQUIRE_OK(rfl_close(life.log));
    struct rfl_options options = testing_options(simdisk_disk(life.disk), "/log");
    options.background = true;
    REQUIRE_OK(rfl_open(&options, false, 0, &life.log));
    append(&life, 1, 100);
    ftk_job_stop(&life.log->keeper);
    simdisk_capacity(life.disk, simdisk_used(life.disk));
    REQUIRE_OK(rfl_release(life.log, life.lsn));
    CHECK(life.log->oldest->lsn_end > life.lsn);
    life_end(&life);
}

static void
damage_and_another_history_are_gaps(void)
{
    struct ftk_file *file;
    struct life life;

    life_begin(&life);
    append(&life, 2, 100);
    REQUIRE_OK(copy(&life));
    life.tail.salt ^= 1;
    CHECK_EQ(copy(&life), FTK_GAP);
    life.tail.salt ^= 1;
    append(&life, 2, 100);
    REQUIRE_OK(ftk_file_open_in(life.dir, rfl__file_name(life.log->oldest->path), 0, &file));
    REQUIRE_OK(ftk_file_write(file, "damage", 6, RFL_BLOCK + life.tail.lsn + 50));
    ftk_file_close(file);
    CHECK_EQ(copy(&life), FTK_GAP);
    life_end(&life);
}

static ftk_status
record_count(void *context, const struct rfl_record *record)
{
    uint64_t *next = context, number;

    CHECK(testing_check(record, &number) && number == (*next)++);
    return FTK_OK;
}

/* The records from `number` on come back from a rebuilt log. */
static void
rebuild_check(struct life *life, const struct rfl_tail *start, uint64_t number)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct rfl_rebuild rebuild = {.lsn = start->lsn, .salt = start->salt};
    struct rfl_view_options options = {.disk = simdisk_disk(disk),
                                       .log_dir = "/",
                                       .lsn_start = start->lsn,
                                       .salt_start = start->salt};
    struct rfl_view *view;

    memcpy(options.identity, testing_identity, sizeof(testing_identity));
    REQUIRE_OK(ftk_dir_open(options.disk, "/", &rebuild.dir));
    REQUIRE_OK(rfl_rebuild_add(&rebuild, ftk_buffer_span(&life->runs)));
    if (rebuild.number != 0) {
        REQUIRE_OK(rfl_view_open(&options, &view));
        CHECK_OK(rfl_view_follow(view, record_count, &number));
        rfl_view_close(view);
    }
    CHECK_EQ(number, life->number);
    ftk_dir_close(rebuild.dir);
    simdisk_free(disk);
}

/* A segment ends with its last record, with bytes that fit no record, or with a filler. */
static void
a_copy_starts_and_ends_anywhere_near_a_segment_end(void)
{
    for (uint64_t left = 0; left <= 64; left += 8) {
        struct rfl_tail start;
        struct life life;
        uint64_t number, lsn;

        life_begin(&life);
        append(&life, SEGMENT_RECORDS - 1, RECORD_BYTES);
        append(&life, 1, life.log->oldest->lsn_end - life.lsn - left - RFL_RECORD_HEADER);
        REQUIRE_OK(copy(&life));
        CHECK_EQ(life.log->oldest->lsn_end - life.tail.lsn, left);
        start = life.tail;
        number = life.number;
        for (int step = 0; step < 3; step++) {
            rebuild_check(&life, &start, number);
            rebuild_check(&life, &(struct rfl_tail){0}, 0);
            append(&life, 1, 100);
            if (step == 1) {
                REQUIRE_OK(rfl_segment_end(life.log, &lsn));
                REQUIRE_OK(rfl_commit(life.log, lsn, RFL_FULL));
            }
            REQUIRE_OK(copy(&life));
        }
        life_end(&life);
    }
}

TEST_MAIN("rfl_hold", TEST(the_hold_keeps_log_up_to_its_limit),
          TEST(a_full_disk_overrides_the_hold),
          TEST(a_release_on_a_full_disk_does_not_leave_the_work_to_the_keeper),
          TEST(damage_and_another_history_are_gaps),
          TEST(a_copy_starts_and_ends_anywhere_near_a_segment_end))
