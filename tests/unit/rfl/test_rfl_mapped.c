/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/rfl/test_rfl_mapped.c -- the mapped buffer, through every reader of a log.
 *
 *   KILN_DAMAGES=n  the number of kills in seeded_kills_and_damages
 */
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "rfl/rfl_erase.h"
#include "rfl/rfl_peek.h"
#include "rfl/rfl_salvage.h"
#include "rfl/rfl_suspend.h"
#include "rfl/rfl_tail.h"
#include "rfl/rfl_view.h"
#include "tests/support/mapped_testing.h"
#include "tests/unit/rfl/rfl_testing.h"

#define BUFFER "log/" RFL_MAPPED_NAME
#define SEGMENT "log/0000000000000001.rfl"

enum { RECORDS_MAX = 20000, SMALL = 100, THREADS = 4, THREAD_RECORDS = 3000 };

static struct rfl_options options;
static struct rfl_log *writer;
static const char *buffer_path;
static uint64_t count, first;          /* of the records; the one where readers start */
static uint64_t ends[RECORDS_MAX + 1]; /* the LSN after so many */
static uint8_t saved[RFL_MAPPED_BYTES];
static bool is_stale; /* the buffer may be from an earlier open, which no guest outlives */

/* ---- writing ---- */

static bool
has_buffer(void)
{
    return access(buffer_path, F_OK) == 0;
}

static void
writer_open(void)
{
    REQUIRE_OK(rfl_open(&options, true, ends[first], &writer));
    REQUIRE(!has_buffer());
    REQUIRE(mapped_force_alone(writer));
    is_stale = false;
}

static bool
case_begin(void)
{
    if (!mapped_dir_choose())
        return false;
    options = testing_options(ftk_disk_native(), test_path("log"));
    options.background = options.mapped = true;
    buffer_path = test_path(BUFFER);
    count = first = 0;
    memset(saved, 0, sizeof(saved));
    writer_open();
    return true;
}

static void
commit(unsigned records, size_t size)
{
    for (; records > 0; records--, count++) {
        REQUIRE(count < RECORDS_MAX);
        REQUIRE_OK(testing_append(writer, count, size, &ends[count + 1]));
        REQUIRE_OK(rfl_commit(writer, ends[count + 1], RFL_OS));
    }
}

static void
checkpoint(void)
{
    REQUIRE_OK(rfl_commit(writer, ends[count], RFL_FULL));
    first = count;
    options.salt_start = rfl_salt_at(writer, ends[first]);
}

/* One turn of the flusher. */
static void
tend(bool is_idle)
{
    ftk_mutex_lock(&writer->mutex);
    writer->mapped.lsn_tended = is_idle ? writer->lsn_end : 0;
    writer->mapped.since_ns = ftk_clock_coarse_ns() - UINT64_C(2000000000);
    rfl__mapped_tend(writer);
    ftk_mutex_unlock(&writer->mutex);
}

/* Leave the files as SIGKILL does.  Returns the number of records that the segments have. */
static uint64_t
writer_kill(void)
{
    uint64_t written = count;

    ftk_job_stop(&writer->flusher);
    ftk_job_stop(&writer->keeper);
    while (ends[written] > writer->lsn_written)
        written--;
    rfl__log_free(writer);
    return written;
}

static void
file_put(const char *path, const void *bytes, size_t size, uint64_t offset)
{
    const int fd = open(path, O_WRONLY | O_CREAT, 0600);

    REQUIRE_EQ(pwrite(fd, bytes, size, (off_t)offset), size);
    close(fd);
}

static void
buffer_save(void)
{
    memcpy(saved, writer->mapped.memory, sizeof(saved));
}

/* ---- reading ---- */

static ftk_status
record_count(void *context, const struct rfl_record *record)
{
    uint64_t *next = context, number = 0;

    REQUIRE(testing_check(record, &number) && number == *next);
    REQUIRE_EQ(record->lsn_end, ends[++*next]);
    return FTK_OK;
}

static void
last_record_check(struct rfl_log *log)
{
    struct rfl_reader *reader;
    struct rfl_record record;

    REQUIRE_OK(rfl_reader_open(log, ends[count - 1], &reader));
    REQUIRE_OK(rfl_reader_next(reader, &record));
    (void)record_count(&(uint64_t){count - 1}, &record);
    rfl_reader_close(reader);
}

struct salvaged {
    uint64_t chained, later; /* records before the first break, and after it */
    bool damaged;
};

static struct salvaged
salvage(void)
{
    struct salvaged found = {.chained = first};
    struct rfl_salvage *log;
    struct rfl_record record;
    struct ftk_dir *dir;

    REQUIRE_OK(ftk_dir_open(options.disk, options.dir, &dir));
    REQUIRE_OK(rfl_salvage_open(dir, testing_identity, ends[first], &log));
    rfl_salvage_salt_set(log, options.salt_start);
    while (rfl_salvage_next(log, &record) == FTK_OK) {
        if (rfl_salvage_break(log)->count == 0)
            (void)record_count(&found.chained, &record);
        else
            found.later++;
    }
    found.damaged = rfl_salvage_break(log)->damaged;
    rfl_salvage_close(log);
    ftk_dir_close(dir);
    return found;
}

/* A restore, a continuous backup and a guest, none of which takes the log's lock. */
static void
unlocked_readers_check(void)
{
    struct rfl_view_options viewed = {.disk = options.disk,
                                      .log_dir = options.dir,
                                      .lsn_start = ends[first],
                                      .salt_start = options.salt_start};
    struct rfl_tail tail = {.lsn = ends[first], .salt = options.salt_start};
    uint64_t next = first;
    struct rfl_view *view;
    struct rfl_log *log;
    struct ftk_dir *dir;
    bool more;

    memcpy(viewed.identity, testing_identity, sizeof(viewed.identity));
    REQUIRE_OK(rfl_view_open(&viewed, &view));
    REQUIRE_OK(rfl_view_follow(view, record_count, &next));
    REQUIRE_EQ(next, count);
    rfl_view_close(view);

    memcpy(tail.identity, testing_identity, sizeof(tail.identity));
    REQUIRE_OK(ftk_dir_open(options.disk, options.dir, &dir));
    for (unsigned i = 0; i < 2; i++) /* the second must find its position again */
        REQUIRE_OK(rfl_tail_read(&tail, dir, 0, 0, NULL, &more));
    REQUIRE(tail.lsn >= ends[count] && tail.lsn_last <= ends[count]); /* a filler may follow */
    if (count > first && !is_stale) {
        REQUIRE_OK(rfl_peek_open(dir, testing_identity, NULL, ends[count - 1], ends[count], &log));
        last_record_check(log);
        rfl_peek_close(log);
    }
    ftk_dir_close(dir);
}

/* All readers find the same records, and at least so many.  The writer is then open again. */
static void
recover(uint64_t count_min)
{
    const uint64_t found = salvage().chained;
    struct rfl_options reading = options;
    struct rfl_log *log;

    REQUIRE(found >= count_min && found <= count);
    count = found;
    unlocked_readers_check();
    reading.read_only = true;
    REQUIRE_EQ(rfl_peek_is_empty(&reading, ends[first]), count == first);
    REQUIRE_OK(rfl_open(&reading, false, ends[first], &log));
    REQUIRE_EQ(testing_read(log, ends[first], first), count - first);
    if (count > first) /* as an early get does */
        last_record_check(log);
    REQUIRE_OK(rfl_close(log));
    writer_open();
    REQUIRE_EQ(testing_read(writer, ends[first], first), count - first);
}

static void
case_end(uint64_t wanted)
{
    recover(wanted);
    CHECK_EQ(count, wanted);
    CHECK_OK(rfl_close(writer));
    CHECK(!has_buffer());
}

/* ---- cases ---- */

static void
commits_after_a_checkpoint_need_no_write(void)
{
    if (!case_begin())
        return;
    commit(5, SMALL);
    checkpoint();
    commit(500, SMALL);
    unlocked_readers_check();
    CHECK_EQ(writer_kill(), 5);
    CHECK(!salvage().damaged && salvage().later == 0);
    case_end(505);
}

static void
the_buffer_wraps_around(void)
{
    if (!case_begin())
        return;
    commit(1, SMALL);
    commit(40, RFL_MAPPED_RECORD_MAX - RFL_RECORD_HEADER);
    CHECK(writer_kill() < count);
    case_end(41);
}

static void
a_commit_writes_the_large_record_before_it(void)
{
    if (!case_begin())
        return;
    commit(5, SMALL);
    REQUIRE_OK(testing_append(writer, count++, RFL_MAPPED_RECORD_MAX, &ends[6]));
    commit(5, SMALL);
    CHECK_EQ(writer_kill(), 7);
    case_end(11);
}

static void
a_segment_may_have_all_its_records_in_the_buffer(void)
{
    if (!case_begin())
        return;
    commit(1, SMALL);
    checkpoint();
    (void)writer_kill();
    recover(1); /* the salt now differs from that at the start */
    while (ends[count] < writer->oldest->lsn_end)
        commit(1, 20000);
    CHECK_EQ(writer_kill(), count - 1);
    case_end(count);
}

/* An epoch record and the shorter record take the place of record 1, so the LSNs repeat. */
static void
the_buffer_replaces_a_lost_tail(void)
{
    if (!case_begin())
        return;
    commit(300, SMALL);
    tend(true);
    (void)writer_kill();
    const uint64_t lsn_repeated = ends[200];

    file_put(test_path(SEGMENT), "torn", 4, RFL_BLOCK + ends[1]);
    recover(1);
    commit(1, SMALL - rfl__record_bytes(RFL_EPOCH_BODY));
    commit(198, SMALL);
    CHECK_EQ(ends[count], lsn_repeated);
    CHECK_EQ(writer_kill(), 2);
    case_end(200);
}

static void
the_buffer_of_another_history_adds_nothing(void)
{
    if (!case_begin())
        return;
    commit(50, SMALL);
    buffer_save();
    (void)writer_kill();
    REQUIRE_OK(rfl_remove(&options, &(struct rfl_removal){0}));
    CHECK(!has_buffer());
    count = 0;
    writer_open();
    commit(10, SMALL);
    checkpoint();
    (void)writer_kill();
    file_put(buffer_path, saved, sizeof(saved), 0);
    CHECK_EQ(salvage().later, 0);
    case_end(10);
}

static void
a_salvage_counts_the_records_after_damage(void)
{
    if (!case_begin())
        return;
    commit(500, SMALL);
    (void)writer_kill();
    file_put(buffer_path, "torn", 4, RFL_BLOCK + ends[100]);
    CHECK_EQ(salvage().later, 399);
    case_end(100);
}

static void
a_later_format_is_refused_and_a_salvage_reports_it(void)
{
    if (!case_begin())
        return;
    commit(5, SMALL);
    buffer_save();
    (void)writer_kill();
    ftk_put_le32(saved + RFL_SEGMENT_VERSION, RFL_MAPPED_VERSION + 1);
    ftk_put_le64(saved + RFL_SEGMENT_CHECKSUM, ftk_checksum(saved, RFL_SEGMENT_CHECKSUM, 0));
    file_put(buffer_path, saved, RFL_BLOCK, 0);
    CHECK_STATUS(rfl_open(&options, false, 0, &writer), FTK_VERSION);
    CHECK(salvage().damaged);
}

static void
a_salvage_reports_a_buffer_that_it_cannot_open(void)
{
    if (!case_begin())
        return;
    commit(5, SMALL);
    (void)writer_kill();
    REQUIRE(unlink(buffer_path) == 0 && symlink(RFL_MAPPED_NAME, buffer_path) == 0);
    CHECK(rfl_open(&options, false, 0, &writer) != FTK_OK);
    CHECK(salvage().damaged);
}

static void
the_flusher_writes_and_then_removes_an_idle_buffer(void)
{
    if (!case_begin())
        return;
    commit(5, SMALL);
    tend(false);
    CHECK(has_buffer() && writer->lsn_written == ends[5]);
    commit(5, SMALL);
    tend(true);
    CHECK(!has_buffer() && writer->lsn_written == ends[10] && writer->mapped.due_ns == 0);
    while (!has_buffer())
        commit(1, SMALL);
    ftk_job_resume(&writer->flusher);
    (void)ftk_job_wake(&writer->flusher);
    for (unsigned ms = 0; ms < 60000 && has_buffer(); ms += 10)
        ftk_clock_sleep_ns(10000000);
    CHECK(!has_buffer());
    CHECK_EQ(writer_kill(), count);
}

static void
a_failed_write_leaves_the_buffer(void)
{
    uint64_t lsn;

    if (!case_begin())
        return;
    for (unsigned is_idle = 0; is_idle < 2; is_idle++) {
        commit(50, SMALL);
        ftk_fault_arm(FTK_FAULT_WRITE, 1, 1);
        tend(is_idle);
        ftk_fault_disarm();
        CHECK_STATUS(testing_append(writer, count, SMALL, &lsn), FTK_FAILED);
        CHECK_STATUS(rfl_close(writer), FTK_FAILED);
        recover(count);
    }
    CHECK_OK(rfl_close(writer));
}

static ftk_status
open_try(void *context)
{
    (void)context;
    const ftk_status rc = rfl_open(&options, false, 0, &writer);

    ftk_fault_disarm();
    if (rc == FTK_OK)
        (void)writer_kill();
    recover(count);
    commit(3, SMALL);
    (void)writer_kill();
    return rc;
}

static void
a_failed_recovery_loses_nothing(void)
{
    if (!case_begin())
        return;
    commit(3, SMALL);
    (void)writer_kill();
    for (enum ftk_fault kind = FTK_FAULT_ALLOC; kind <= FTK_FAULT_DESCRIPTOR; kind++)
        (void)test_each_fault(kind, open_try, NULL);
}

static ftk_status
no_space(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out)
{
    (void)dir;
    *free_out = *total_out = RFL_SHRINK_FREE_BYTES - 1;
    return FTK_OK;
}

static ftk_status
no_allocation(struct ftk_file *file, uint64_t offset, uint64_t size)
{
    (void)offset;
    (void)size;
    CHECK(!has_buffer()); /* an unfinished file may not have its rights */
    return FTK_FAIL(FTK_NOSPACE, "%s: the disk is full", file->path);
}

static ftk_status
name_count(void *context, const char *name)
{
    (void)name;
    ++*(unsigned *)context;
    return FTK_OK;
}

static void
on_a_full_disk_commits_write(void)
{
    const struct ftk_disk_ops *native = ftk_disk_native()->ops;
    struct ftk_disk_ops full[2] = {*native, *native};

    if (!case_begin())
        return;
    tend(true);
    full[0].dir_space = no_space;
    full[1].allocate = no_allocation;
    for (unsigned i = 0; i < 2; i++) {
        unsigned names = 0;

        options.disk->ops = &full[i];
        CHECK(!mapped_force(writer));
        options.disk->ops = native;
        CHECK_OK(ftk_dir_list(writer->home, name_count, &names));
        CHECK_EQ(names, 2); /* the lock and the segment */
        commit(5, SMALL);
    }
    CHECK_EQ(writer_kill(), 10);
    case_end(10);
}

static void
erasing_and_suspending_remove_the_buffer(void)
{
    if (!case_begin())
        return;
    commit(5, SMALL);
    REQUIRE_OK(rfl_erase_begin(writer));
    CHECK(!has_buffer() && mapped_force(writer));
    commit(5, SMALL);
    rfl_suspend(writer);
    CHECK(!has_buffer() && !mapped_force(writer));
    REQUIRE_OK(rfl_resume(writer));
    CHECK(mapped_force_alone(writer));
    commit(5, SMALL);
    CHECK_EQ(writer_kill(), 10);
    case_end(15);
}

static void *
thread_commit(void *context)
{
    for (unsigned i = 0; i < THREAD_RECORDS; i++) {
        uint64_t lsn;

        if (testing_append(writer, i, i % 500 == 0 ? 40000 : 300, &lsn) != FTK_OK ||
            rfl_commit(writer, lsn, RFL_OS) != FTK_OK)
            return context;
        if (i % 700 == 0)
            tend(true);
    }
    return NULL;
}

/* Invariant 3: a follower finds every confirmed record, while the file comes and goes. */
static void
threads_commit_while_a_follower_reads(void)
{
    pthread_t threads[THREADS];
    struct rfl_tail tail = {0};
    void *failed;
    bool more;

    if (!case_begin())
        return;
    memcpy(tail.identity, testing_identity, sizeof(tail.identity));
    ftk_job_resume(&writer->flusher);
    for (unsigned i = 0; i < THREADS; i++)
        REQUIRE(pthread_create(&threads[i], NULL, thread_commit, &tail) == 0);
    for (unsigned i = 0; i < 200; i++) {
        const uint64_t kept = rfl_lsn_written(writer);

        CHECK_OK(rfl_tail_read(&tail, writer->home, kept, 0, NULL, &more));
        CHECK(!more);
    }
    for (unsigned i = 0; i < THREADS; i++)
        CHECK(pthread_join(threads[i], &failed) == 0 && failed == NULL);
    const uint64_t lsn_end = rfl_lsn_end(writer);

    (void)writer_kill();
    writer_open();
    CHECK_EQ(rfl_lsn_end(writer), lsn_end);
    CHECK_OK(rfl_close(writer));
}

enum damage { INTACT, MISSING, TRUNCATED, STALE, TORN, GARBLED, DAMAGES };

/* `saved` is from this open, from an earlier one, or from an earlier log with this identity. */
static void
buffer_damage(enum damage damage, uint64_t written, struct ftk_random *random)
{
    const uint64_t lsn = ends[written] + ftk_random_below(random, ends[count] - ends[written] + 1);
    const uint64_t at = ftk_random_below(random, 8) == 0 ? lsn % RFL_SEGMENT_HEADER_USED
                                                         : RFL_BLOCK + lsn % RFL_MAPPED_SPAN;
    const uint64_t noise = ftk_random_next(random), sector = RFL_ALIGN_DOWN(at, 512);

    is_stale = damage == STALE || damage == TORN;
    switch (damage) {
    case MISSING: REQUIRE(unlink(buffer_path) == 0); break;
    case TRUNCATED: REQUIRE(truncate(buffer_path, (off_t)at) == 0); break;
    case STALE: file_put(buffer_path, saved, sizeof(saved), 0); break;
    case TORN: file_put(buffer_path, saved + sector, 512, sector); break;
    case GARBLED: file_put(buffer_path, &noise, sizeof(noise), at); break;
    default: break;
    }
}

static void
seeded_kills_and_damages(void)
{
    const char *text = getenv("KILN_DAMAGES");
    const uint64_t kills = text != NULL ? strtoull(text, NULL, 10) : test_rounds(60);
    struct ftk_random random = test_random();
    unsigned long long found = 0;

    if (!case_begin())
        return;
    for (uint64_t kill = 1; kill <= kills; kill++) {
        const enum damage damage = (enum damage)ftk_random_below(&random, DAMAGES);

        for (uint64_t left = 1 + ftk_random_below(&random, 300); left > 0; left--) {
            const uint64_t choice = ftk_random_below(&random, 150);

            commit(1, choice < 120 ? SMALL : 8 + ftk_random_below(&random, 34000));
            if (choice == 0)
                checkpoint();
            if (choice == 1)
                buffer_save();
        }
        const uint64_t written = writer_kill();

        buffer_damage(damage, written, &random);
        recover(damage == INTACT ? count : written);
        found += count - written;
        if (kill % 10 != 0)
            continue;
        REQUIRE_OK(rfl_close(writer));
        REQUIRE_OK(rfl_remove(&options, &(struct rfl_removal){0}));
        count = first = options.salt_start = 0;
        writer_open();
    }
    printf("    %llu kills, %llu records from the buffer\n", (unsigned long long)kills, found);
    CHECK(found > 0 || kills < 20);
    CHECK_OK(rfl_close(writer));
}

TEST_MAIN("rfl_mapped", TEST(commits_after_a_checkpoint_need_no_write),
          TEST(the_buffer_wraps_around), TEST(a_commit_writes_the_large_record_before_it),
          TEST(a_segment_may_have_all_its_records_in_the_buffer),
          TEST(the_buffer_replaces_a_lost_tail), TEST(the_buffer_of_another_history_adds_nothing),
          TEST(a_salvage_counts_the_records_after_damage),
          TEST(a_later_format_is_refused_and_a_salvage_reports_it),
          TEST(a_salvage_reports_a_buffer_that_it_cannot_open),
          TEST(the_flusher_writes_and_then_removes_an_idle_buffer),
          TEST(a_failed_write_leaves_the_buffer), TEST(a_failed_recovery_loses_nothing),
          TEST(on_a_full_disk_commits_write), TEST(erasing_and_suspending_remove_the_buffer),
          TEST(threads_commit_while_a_follower_reads), TEST(seeded_kills_and_damages))
