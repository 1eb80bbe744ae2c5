/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/test_streams_threads.c -- those who look at streams, beside the one who writes. */
#include <inttypes.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "tests/support/gatedisk.h"
#include "tests/unit/rfl/streams_testing.h"

enum { READERS = 3, STREAMS = 2 };

struct reader {
    struct ftk_thread thread;
    struct rfl_streams *streams;
    const atomic_bool *stop;
    struct ftk_random random;
    uint64_t next;
    _Atomic uint64_t entries;
    struct ftk_error error;
};

static ftk_status
entry_check(void *context, const struct rfl_entry *entry)
{
    struct reader *reader = context;

    if (entry->index != reader->next++ || !entry_is_whole(entry))
        return FTK_FAIL(FTK_INVALID, "entry %" PRIu64 " is not as it was written", entry->index);
    reader->entries++;
    return FTK_OK;
}

static void
reader_run(void *context)
{
    struct reader *reader = context;
    uint64_t position = 0;
    ftk_status rc = FTK_OK;

    while (!atomic_load(reader->stop) && (rc == FTK_OK || rc == FTK_NOTFOUND)) {
        uint32_t stream = (uint32_t)ftk_random_below(&reader->random, STREAMS);
        struct rfl_stream_info info = rfl_stream_info(reader->streams, stream);
        uint64_t now = rfl_streams_stats(reader->streams).position;

        reader->next = info.first;
        if (ftk_random_below(&reader->random, 2) == 0)
            reader->next += ftk_random_below(&reader->random, info.last + 2 - info.first);
        rc = rfl_stream_read(reader->streams, stream, reader->next, info.last + 1, entry_check,
                             reader);
        if (now < position)
            rc = FTK_FAIL(FTK_INVALID, "the position has gone back");
        position = now;
        ftk_thread_yield();
    }
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        ftk_error_copy(&reader->error, rc);
}

/* Appends, which now and then begin with a cut; or a release; or a reset. */
static void
write_random(struct rfl_streams *streams, struct ftk_random *random, uint64_t term)
{
    uint32_t stream = (uint32_t)ftk_random_below(random, STREAMS);
    struct rfl_stream_info info = rfl_stream_info(streams, stream);
    uint64_t draw = ftk_random_below(random, 20);
    uint64_t within = info.first + ftk_random_below(random, info.last + 2 - info.first);
    struct rfl_change changes[60];
    size_t count = draw < 5 ? 1 : 1 + ftk_random_below(random, 60), done;

    for (size_t i = 0; i < count; i++)
        changes[i] = append_of(stream, (draw < 7 ? within : info.last + 1) + i, term,
                               ftk_random_below(random, i % 16 == 0 ? 100000 : 300));
    if (draw == 0)
        changes[0] = reset_of(stream, within, pattern(term, 30));
    else if (draw < 5)
        changes[0] = state_of(stream, within, pattern(term, 30));
    CHECK_OK(rfl_streams_write(streams, changes, count, &done));
}

static void
readers_run(struct ftk_disk *disk, const char *dir, uint64_t writes)
{
    struct rfl_streams_options options = {
        .disk = disk, .dir = dir, .segment_bytes = STREAMS_SEGMENT, .background = true};
    struct ftk_random random = test_random();
    struct reader readers[READERS];
    struct rfl_streams *streams;
    atomic_bool stop = false;

    (void)pattern(0, 0);
    REQUIRE_OK(rfl_streams_open(&options, &streams));
    for (unsigned i = 0; i < READERS; i++) {
        readers[i] = (struct reader){.streams = streams, .stop = &stop, .random = test_random()};
        REQUIRE_OK(ftk_thread_start(&readers[i].thread, "reader", reader_run, &readers[i]));
    }
    for (uint64_t i = 1; i <= writes || (readers[0].entries == 0 && i <= 100 * writes); i++)
        write_random(streams, &random, i);
    atomic_store(&stop, true);
    for (unsigned i = 0; i < READERS; i++) {
        ftk_thread_join(&readers[i].thread);
        CHECK_MSG(readers[i].error.status == FTK_OK, "%s", readers[i].error.text);
    }
    CHECK(readers[0].entries > 0);
    CHECK_OK(rfl_streams_close(streams));
    REQUIRE_OK(rfl_streams_open(&options, &streams));
    CHECK(rfl_streams_stats(streams).disk_bytes < rfl_streams_stats(streams).position);
    CHECK_OK(rfl_streams_close(streams));
}

static void
readers_see_whole_entries_on_the_simulated_disk(void)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});

    readers_run(simdisk_disk(disk), STREAMS_DIR, test_rounds(1500));
    simdisk_free(disk);
}

static void
readers_see_whole_entries_on_the_native_disk(void)
{
    readers_run(ftk_disk_native(), test_path(STREAMS_DIR), test_rounds(500));
}

static void
second_entry_write(void *context)
{
    (void)write_one(context, append_of(1, 2, 1, 100));
}

static void
nobody_waits_for_a_sync_or_sees_what_it_covers(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct reader reader = {.next = 1};
    struct rfl_streams *streams;
    struct ftk_thread writer;
    uint64_t position;

    gate_install(disk, 0);
    REQUIRE_OK(streams_open_on(disk, &streams));
    CHECK_OK(write_one(streams, append_of(1, 1, 1, 100)));
    position = rfl_streams_stats(streams).position;
    gate_hold(GATE_SYNC);
    REQUIRE_OK(ftk_thread_start(&writer, "writer", second_entry_write, streams));
    CHECK(gate_wait(GATE_SYNC));
    CHECK_EQ(rfl_streams_stats(streams).position, position);
    CHECK_EQ(rfl_stream_info(streams, 1).last, 1);
    CHECK_STATUS(rfl_stream_read(streams, 1, 1, 2, entry_check, &reader), FTK_NOTFOUND);
    CHECK_EQ(reader.entries, 1);
    CHECK(gate_is_inside(GATE_SYNC));
    gate_let(GATE_SYNC);
    ftk_thread_join(&writer);
    CHECK_EQ(rfl_stream_info(streams, 1).last, 2);
    CHECK_OK(rfl_streams_close(streams));
    simdisk_free(disk);
}

/* The writer's part is played by the reader's own function: no lock and no segment is held. */
static ftk_status
release_all(void *context, const struct rfl_entry *entry)
{
    CHECK(entry_is_whole(entry));
    CHECK_OK(write_one(context, state_of(1, 13, pattern(0, 1))));
    CHECK(rfl_streams_stats(context).disk_bytes <= 4 * STREAMS_SEGMENT + RFL_ANCHOR_BYTES);
    return FTK_OK;
}

static void
slow_reader_holds_nothing_back(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct rfl_streams *streams;

    REQUIRE_OK(streams_open_on(disk, &streams));
    for (uint64_t index = 1; index <= 12; index++)
        CHECK_OK(write_one(streams, append_of(1, index, 1, RFL_ENTRY_MAX)));
    CHECK_STATUS(rfl_stream_read(streams, 1, 1, 12, release_all, streams), FTK_NOTFOUND);
    CHECK_OK(rfl_streams_close(streams));
    simdisk_free(disk);
}

/* The log's own thread recycles the released segments: the entry is taken when it has. */
static void
full_log_with_threads_goes_on_after_each_release(void)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.capacity = 11u << 20});
    struct rfl_streams_options options = {.disk = simdisk_disk(disk),
                                          .dir = STREAMS_DIR,
                                          .segment_bytes = STREAMS_SEGMENT,
                                          .background = true};
    struct rfl_streams *streams;
    unsigned releases = 0;

    REQUIRE_OK(rfl_streams_open(&options, &streams));
    for (uint64_t index = 1; index <= 100; index++) {
        struct rfl_change change = append_of(1, index, 1, 500u << 10);
        ftk_status rc = write_one(streams, change);

        if (rc == FTK_NOSPACE) {
            CHECK_OK(write_one(streams, state_of(1, index, pattern(index, 100))));
            releases++;
        }
        for (int turn = 0; rc == FTK_NOSPACE && turn < 30000; turn++) {
            ftk_clock_sleep_ns(1000000);
            rc = write_one(streams, change);
        }
        if (!CHECK_OK(rc))
            break;
    }
    CHECK(releases >= 4);
    CHECK_OK(rfl_streams_close(streams));
    simdisk_free(disk);
}

TEST_MAIN("streams_threads", TEST(readers_see_whole_entries_on_the_simulated_disk),
          TEST(readers_see_whole_entries_on_the_native_disk),
          TEST(nobody_waits_for_a_sync_or_sees_what_it_covers),
          TEST(slow_reader_holds_nothing_back),
          TEST(full_log_with_threads_goes_on_after_each_release))
