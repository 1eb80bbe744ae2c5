/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/test_streams.c -- streams on a simulated disk: what they keep, cost and refuse. */
#include <errno.h>
#include <inttypes.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "rfl/rfl_format.h"
#include "tests/unit/rfl/streams_testing.h"

#define ANCHOR STREAMS_DIR "/" RFL_ANCHOR_NAME
#define LARGE (500u << 10) /* four of them fill a segment */

static struct simdisk *disk;
static struct rfl_streams *streams;

static void
begin(void)
{
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    REQUIRE_OK(streams_open_on(disk, &streams));
}

static void
shut(void)
{
    CHECK_OK(rfl_streams_close(streams));
    streams = NULL;
}

static void
end(void)
{
    shut();
    simdisk_free(disk);
}

static void
crash_and_open(void)
{
    simdisk_crash_as(disk, SIMDISK_NONE, 1);
    (void)rfl_streams_close(streams);
    REQUIRE_OK(streams_open_on(disk, &streams));
}

static void
append_all(uint32_t stream, uint64_t first, uint64_t last, uint64_t term, size_t size)
{
    for (uint64_t index = first; index <= last; index++)
        REQUIRE_OK(write_one(streams, append_of(stream, index, term, size)));
}

static ftk_status
entry_count(void *context, const struct rfl_entry *entry)
{
    CHECK(entry_is_whole(entry));
    ++*(uint64_t *)context;
    return FTK_OK;
}

static void
range_check(uint32_t stream, uint64_t first, uint64_t last)
{
    struct rfl_stream_info info = rfl_stream_info(streams, stream);
    uint64_t count = 0;

    CHECK_EQ(info.first, first);
    CHECK_EQ(info.last, last);
    CHECK_OK(rfl_stream_read(streams, stream, first, last, entry_count, &count));
    CHECK_EQ(count, last + 1 - first);
    CHECK_STATUS(rfl_stream_read(streams, stream, first - 1, last, entry_count, &count),
                 FTK_NOTFOUND);
    CHECK_STATUS(rfl_stream_read(streams, stream, last + 1, last + 1, entry_count, &count),
                 FTK_NOTFOUND);
}

static const char *
segment_path(unsigned number)
{
    static char path[64];

    snprintf(path, sizeof(path), STREAMS_DIR "/%016x" RFL_SEGMENT_SUFFIX, number);
    return path;
}

static bool
segment_is_there(unsigned number)
{
    uint64_t size;

    return simdisk_size(disk, segment_path(number), &size);
}

static void
file_remove(const char *path)
{
    REQUIRE_OK(simdisk_disk(disk)->ops->remove(simdisk_disk(disk), NULL, path));
}

/* Twice: the first refusal has not made the directory one that opens. */
static void
refusal_check(ftk_status status, const char *words)
{
    for (int i = 0; i < 2; i++) {
        CHECK_STATUS(streams_open_on(disk, &streams), status);
        CHECK_HAS(ftk_error_last()->text, words);
        CHECK(streams == NULL);
    }
}

static void
changes_are_kept(void)
{
    begin();
    range_check(7, 1, 0);
    CHECK_EQ(rfl_stream_info(streams, 7).state.size, 0);
    append_all(7, 1, 10, 1, 100);
    append_all(RFL_STREAMS_MAX - 1, 1, 2, 1, RFL_ENTRY_MAX);
    append_all(7, 6, 8, 2, 0);
    CHECK_OK(write_one(streams, state_of(7, 3, pattern(1, RFL_STATE_MAX))));
    CHECK_OK(write_one(streams, reset_of(0, UINT64_MAX - 1, pattern(2, 9))));
    append_all(0, UINT64_MAX - 1, UINT64_MAX - 1, UINT64_MAX, 5);
    for (int round = 0; round < 2; round++) {
        range_check(7, 3, 8);
        range_check(RFL_STREAMS_MAX - 1, 1, 2);
        range_check(0, UINT64_MAX - 1, UINT64_MAX - 1);
        CHECK(span_is(rfl_stream_info(streams, 7).state, pattern(1, RFL_STATE_MAX)));
        CHECK_EQ(rfl_stream_describe(streams, 7, 5).term, 1);
        CHECK_EQ(rfl_stream_describe(streams, 7, 5).bytes.size, 100);
        CHECK_EQ(rfl_stream_describe(streams, 7, 6).term, 2);
        CHECK_EQ(rfl_stream_describe(streams, 7, 6).type, 8);
        crash_and_open();
    }
    end();
}

static void
change_that_cannot_follow_is_not_written(void)
{
    const struct rfl_change wrong[] = {
        append_of(1, 7, 1, 1),
        append_of(1, 2, 1, 1),
        append_of(1, 6, 1, RFL_ENTRY_MAX + 1),
        append_of(RFL_STREAMS_MAX, 1, 1, 1),
        state_of(1, 2, pattern(0, 1)),
        state_of(1, 7, pattern(0, 1)),
        state_of(1, 3, pattern(0, RFL_STATE_MAX + 1)),
        reset_of(1, 0, pattern(0, 1)),
    };

    begin();
    append_all(1, 1, 5, 1, 10);
    CHECK_OK(write_one(streams, state_of(1, 3, pattern(0, 1))));
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        CHECK_STATUS(write_one(streams, wrong[i]), FTK_INVALID);
        CHECK_STATUS(write_one(streams, append_of(1, 6, 1, 1)), FTK_FAILED);
        shut();
        REQUIRE_OK(streams_open_on(disk, &streams));
        range_check(1, 3, 5);
    }
    end();
}

static void
write_takes_one_sync(void)
{
    uint64_t syncs;

    begin();
    syncs = simdisk_count(disk, SIMDISK_SYNC) + simdisk_count(disk, SIMDISK_SYNC_DIR);
    for (uint64_t i = 1; i <= 1000; i++) {
        struct rfl_change changes[] = {append_of(1, i, 1, 128), append_of(2, i, 1, 128),
                                       state_of(1, i, pattern(i, 40))};
        size_t done;

        REQUIRE_OK(rfl_streams_write(streams, changes, 3, &done));
    }
    CHECK_EQ(simdisk_count(disk, SIMDISK_SYNC) + simdisk_count(disk, SIMDISK_SYNC_DIR),
             syncs + 1000);
    end();
}

static void
entry_takes_a_few_bytes_of_memory(void)
{
    enum { BATCH = 1000, ENTRIES = 300 * BATCH };
    static struct rfl_change changes[BATCH];
    uint64_t before;
    size_t done;

    begin();
    before = ftk_mem_bytes();
    for (uint64_t index = 1; index <= ENTRIES; index += BATCH) {
        for (uint64_t i = 0; i < BATCH; i++)
            changes[i] = append_of(1, index + i, 1 + index / 50000, 3);
        REQUIRE_OK(rfl_streams_write(streams, changes, BATCH, &done));
    }
    CHECK(ftk_mem_bytes() < before + 13 * ENTRIES);
    crash_and_open();
    CHECK(ftk_mem_bytes() < before + 13 * ENTRIES);
    range_check(1, 1, ENTRIES);
    CHECK_OK(write_one(streams, state_of(1, ENTRIES, pattern(0, 1))));
    append_all(1, ENTRIES + 1, ENTRIES + 1, 9, 3);
    CHECK(ftk_mem_bytes() < before + 100000);
    end();
}

static void
state_of_an_idle_stream_outlives_its_segment(void)
{
    begin();
    append_all(2, 1, 4, 1, 10);
    CHECK_OK(write_one(streams, state_of(2, 5, pattern(5, 300))));
    for (uint64_t i = 1; i <= 60; i++) {
        append_all(1, i, i, 1, LARGE);
        CHECK_OK(write_one(streams, state_of(1, i, pattern(i, 20))));
        CHECK(rfl_streams_stats(streams).disk_bytes <= 4 * STREAMS_SEGMENT + RFL_ANCHOR_BYTES);
    }
    CHECK(!segment_is_there(1));
    crash_and_open();
    range_check(1, 60, 60);
    range_check(2, 5, 4);
    CHECK(span_is(rfl_stream_info(streams, 2).state, pattern(5, 300)));
    end();
}

static void
entry_of_one_stream_keeps_its_segment(void)
{
    begin();
    append_all(2, 1, 1, 1, 10);
    append_all(1, 1, 12, 1, LARGE);
    CHECK_OK(write_one(streams, state_of(1, 13, pattern(0, 1))));
    CHECK(segment_is_there(1));
    range_check(2, 1, 1);
    CHECK_OK(write_one(streams, state_of(2, 2, pattern(0, 1))));
    CHECK(!segment_is_there(1) && !segment_is_there(2));
    end();
}

/* Replay begins with entry 9, then meets a state that has entries from 2 on, then a cut at 4. */
static void
replay_meets_cuts_below_its_start(void)
{
    begin();
    append_all(1, 1, 10, 1, LARGE);
    CHECK_OK(write_one(streams, state_of(1, 2, pattern(1, 8))));
    append_all(1, 4, 6, 2, 10);
    CHECK_OK(write_one(streams, state_of(1, 4, pattern(2, 8))));
    CHECK(!segment_is_there(2));
    crash_and_open();
    range_check(1, 4, 6);
    CHECK_EQ(rfl_stream_describe(streams, 1, 4).term, 2);
    end();
}

static void
full_log_is_released_and_goes_on(void)
{
    for (int reopen = 0; reopen < 2; reopen++) {
        struct rfl_change changes[40];
        size_t done;

        begin();
        simdisk_capacity(disk, 5 * STREAMS_SEGMENT + (64u << 10));
        for (uint64_t i = 0; i < 40; i++)
            changes[i] = append_of(1, i + 1, 1, LARGE);
        CHECK_STATUS(rfl_streams_write(streams, changes, 40, &done), FTK_NOSPACE);
        CHECK(done > 8 && done < 20);
        if (reopen)
            crash_and_open();
        simdisk_capacity(disk, simdisk_used(disk));
        range_check(1, 1, done);
        while (write_one(streams, append_of(1, done + 1, 1, 1000)) == FTK_OK)
            done++;
        CHECK_OK(write_one(streams, state_of(1, done, pattern(0, RFL_STATE_MAX))));
        append_all(1, done + 1, done + 4, 1, LARGE);
        crash_and_open();
        range_check(1, done, done + 4);
        end();
    }
}

static ftk_status
open_write_read(void *context)
{
    struct rfl_change changes[] = {
        append_of(1, 1, 1, LARGE),      append_of(1, 2, 1, RFL_ENTRY_MAX),
        state_of(2, 1, pattern(3, 50)), append_of(1, 3, 1, RFL_ENTRY_MAX),
        append_of(1, 4, 1, LARGE),      state_of(1, 4, pattern(4, 50))};
    size_t count = sizeof(changes) / sizeof(changes[0]), done = 0, more;
    uint64_t read = 0;
    ftk_status rc;

    (void)context;
    disk = simdisk_new(NULL);
    rc = streams_open_on(disk, &streams);
    if (rc == FTK_OK)
        rc = rfl_streams_write(streams, changes, count, &done);
    if (rc == FTK_OK)
        rc = rfl_stream_read(streams, 1, 4, 4, entry_count, &read);
    ftk_fault_disarm();
    CHECK(rc == FTK_OK || rc == FTK_NOMEM);
    if (streams == NULL)
        REQUIRE_OK(streams_open_on(disk, &streams));
    CHECK_OK(rfl_streams_write(streams, changes + done, count - done, &more));
    CHECK_OK(write_one(streams, changes[count - 1])); /* a segment that could not leave does now */
    CHECK(!segment_is_there(1));
    crash_and_open();
    range_check(1, 4, 4);
    CHECK(span_is(rfl_stream_info(streams, 2).state, pattern(3, 50)));
    end();
    return rc;
}

static void
shortages_pass(void)
{
    uint64_t before = ftk_mem_bytes();

    test_each_fault(FTK_FAULT_ALLOC, open_write_read, NULL);
    test_each_fault(FTK_FAULT_DESCRIPTOR, open_write_read, NULL);
    CHECK_EQ(ftk_mem_bytes(), before);
}

static void
second_open_is_refused(void)
{
    struct rfl_streams *second;

    begin();
    CHECK_STATUS(streams_open_on(disk, &second), FTK_INUSE);
    end();
}

/* A closed log that has the segments 2 to 4, and needs them. */
static void
begin_moved(void)
{
    begin();
    append_all(1, 1, 14, 1, LARGE);
    CHECK_OK(write_one(streams, state_of(1, 6, pattern(0, 8))));
    shut();
    REQUIRE(!segment_is_there(1) && segment_is_there(4) && !segment_is_there(5));
}

static void
one_damaged_slot_is_mended(void)
{
    begin_moved();
    for (uint64_t at = 0; at < 2 * RFL_ANCHOR_SLOT_USED; at++) {
        REQUIRE(simdisk_flip(disk, ANCHOR, at % 2 * RFL_ANCHOR_SLOT_BYTES + at / 2, 0x10));
        REQUIRE_OK(streams_open_on(disk, &streams));
        CHECK_EQ(rfl_stream_info(streams, 1).last, 14);
        shut();
    }
    end();
}

static void
lost_anchor_is_damage(void)
{
    begin_moved();
    REQUIRE(simdisk_flip(disk, ANCHOR, RFL_ANCHOR_LSN_START, 1));
    REQUIRE(simdisk_flip(disk, ANCHOR, RFL_ANCHOR_SLOT_BYTES + RFL_ANCHOR_IDENTITY, 1));
    refusal_check(FTK_CORRUPT, "both slots are damaged");
    file_remove(ANCHOR);
    refusal_check(FTK_CORRUPT, RFL_ANCHOR_NAME " is missing");
    for (unsigned number = 2; number <= 4; number++)
        file_remove(segment_path(number));
    refusal_check(FTK_CORRUPT, RFL_ANCHOR_NAME " is missing");
    end();
}

static void
anchor_of_a_newer_format_is_refused(void)
{
    uint8_t slot[RFL_ANCHOR_SLOT_USED];

    begin_moved();
    REQUIRE(simdisk_peek(disk, ANCHOR, 0, slot, sizeof(slot)));
    ftk_put_le32(slot + RFL_ANCHOR_VERSION, RFL_ANCHOR_FORMAT_VERSION + 1);
    ftk_put_le64(slot + RFL_ANCHOR_CHECKSUM, ftk_checksum(slot, RFL_ANCHOR_CHECKSUM, 0));
    REQUIRE(simdisk_poke(disk, ANCHOR, 0, slot, sizeof(slot)));
    refusal_check(FTK_VERSION, "the newest supported is");
    end();
}

static void
lost_segments_are_damage(void)
{
    for (unsigned lost = 1; lost < 8; lost++) {
        begin_moved();
        for (unsigned bit = 0; bit < 3; bit++)
            if (lost >> bit & 1)
                file_remove(segment_path(2 + bit));
        refusal_check(FTK_CORRUPT, STREAMS_DIR);
        end();
    }
}

/* However near to its end the records of the segment before have come. */
static void
lost_newest_segment_is_damage(void)
{
    for (size_t left = 0; left <= 48; left += 8) {
        uint64_t room;

        begin();
        append_all(1, 1, 4, 1, LARGE);
        room = STREAMS_SEGMENT - RFL_BLOCK - rfl_streams_stats(streams).position;
        append_all(1, 5, 5, 1, room - left - RFL_RECORD_HEADER - RFL_ENTRY_HEAD);
        append_all(1, 6, 6, 1, 100);
        shut();
        file_remove(segment_path(2));
        refusal_check(FTK_CORRUPT, "is missing");
        end();
    }
}

static void
rotten_entry_is_damage(void)
{
    uint64_t count = 0, position;

    begin();
    append_all(1, 1, 2, 1, 100);
    position = rfl_streams_stats(streams).position;
    append_all(1, 3, 4, 1, 10000);
    REQUIRE(simdisk_flip(disk, segment_path(1), RFL_BLOCK + position + 80, 4));
    CHECK_STATUS(rfl_stream_read(streams, 1, 1, 4, entry_count, &count), FTK_CORRUPT);
    CHECK_EQ(count, 2);
    shut();
    refusal_check(FTK_CORRUPT, "damaged log record");
    end();
}

/* Put a record at the end of the closed log, past the streams. */
static void
record_forge(const struct rfl_change *change, uint64_t last, uint8_t kind_instead)
{
    struct rfl_options options = {
        .disk = simdisk_disk(disk), .dir = STREAMS_DIR, .segment_bytes = STREAMS_SEGMENT};
    uint8_t bytes[RFL_ANCHOR_SLOT_USED], head[RFL_CHANGE_HEAD_MAX], kind;
    struct rfl_part parts[2];
    struct rfl__slot slot;
    struct rfl_log *log;
    uint64_t lsn, lsn_end;

    REQUIRE(simdisk_peek(disk, ANCHOR, 0, bytes, sizeof(bytes)));
    REQUIRE_OK(rfl__slot_decode(bytes, ANCHOR, &slot));
    memcpy(options.identity, slot.identity, sizeof(slot.identity));
    REQUIRE_OK(rfl_open(&options, false, slot.lsn_start, &log));
    kind = rfl__change_encode(change, last, head, parts);
    CHECK_OK(rfl_append(log, change->stream, kind_instead != 0 ? kind_instead : kind, parts, 2,
                        &lsn, &lsn_end));
    CHECK_OK(rfl_close(log));
}

static void
impossible_records_are_damage(void)
{
    const struct {
        struct rfl_change change;
        uint64_t last;
        uint8_t kind;
        const char *words;
    } forged[] = {
        {append_of(1, 16, 1, 1), 16, 0, "out of sequence"},
        {append_of(1, 5, 1, 1), 5, 0, "out of sequence"},
        {state_of(1, 5, pattern(0, 1)), 14, 0, "out of sequence"},
        {state_of(1, 6, pattern(0, 1)), 13, 0, "out of sequence"},
        {append_of(2, 3, 1, 1), 3, 0, "entries 1 to 2 of stream 2 are missing"},
        {state_of(2, 4, pattern(0, 1)), 8, 0, "entries 4 to 8 of stream 2 are missing"},
        {state_of(1, 6, pattern(0, 1)), 14, RFL_KIND_RESET, "not a stream record"},
        {append_of(1, 15, 1, 1), 15, 4, "not a stream record"},
    };

    for (size_t i = 0; i < sizeof(forged) / sizeof(forged[0]); i++) {
        begin_moved();
        record_forge(&forged[i].change, forged[i].last, forged[i].kind);
        refusal_check(FTK_CORRUPT, forged[i].words);
        end();
    }
}

/* The sync of either slot fails, and what it was to save can be read until the power fails. */
static void
anchor_that_was_only_read_releases_nothing(void)
{
    for (uint64_t round = 0; round < 40; round++) {
        begin();
        append_all(1, 1, 10, 1, LARGE);
        simdisk_fail(disk, SIMDISK_SYNC, 2 + round % 2, 1, EIO);
        CHECK_STATUS(write_one(streams, state_of(1, 10, pattern(0, 8))), FTK_IO);
        (void)rfl_streams_close(streams);
        REQUIRE_OK(streams_open_on(disk, &streams));
        CHECK(!segment_is_there(1));
        simdisk_crash_as(disk, SIMDISK_NONE, 1);
        (void)rfl_streams_close(streams);
        REQUIRE(simdisk_flip(disk, ANCHOR, round / 2 % 2 * RFL_ANCHOR_SLOT_BYTES, 1));
        REQUIRE_OK(streams_open_on(disk, &streams));
        range_check(1, 10, 10);
        end();
    }
}

static void
bytes_are_those_of_version_1(void)
{
    static const uint8_t entry[] = {2, 1, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 5};
    static const uint8_t state[] = {4, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0};
    static const uint8_t anchor[] = "KILNSTR\n\1\0\0\0\0\0\0\0identity of it..\7\0\0\0\0\0\0\0"
                                    "\0\x20\0\0\0\0\0\0";
    struct rfl__slot slot = {.sequence = 7, .lsn_start = 8192};
    struct rfl_change change = append_of(1, 0x102, 3, 0);
    uint8_t bytes[RFL_ANCHOR_SLOT_USED];
    struct rfl_part parts[2];

    CHECK_EQ(rfl__change_encode(&change, 0x102, bytes, parts), 1);
    CHECK(span_is((struct ftk_span){bytes, parts[0].size}, (struct ftk_span){entry, 17}));
    change = state_of(1, 4, pattern(0, 0));
    CHECK_EQ(rfl__change_encode(&change, 9, bytes, parts), 2);
    CHECK(span_is((struct ftk_span){bytes, parts[0].size}, (struct ftk_span){state, 16}));
    change = reset_of(1, 4, pattern(0, 0));
    CHECK_EQ(rfl__change_encode(&change, 3, bytes, parts), 3);
    memcpy(slot.identity, "identity of it..", sizeof(slot.identity));
    rfl__slot_encode(&slot, bytes);
    CHECK_MEM(bytes, anchor, 48);
    CHECK(ftk_get_le64(bytes + 48) == ftk_checksum(anchor, 48, 0));
}

static void
removed_log_accepts_nothing(void)
{
    const struct rfl_streams_options options = {
        .disk = ftk_disk_native(), .dir = test_path("log"), .segment_bytes = STREAMS_SEGMENT};

    REQUIRE_OK(rfl_streams_open(&options, &streams));
    append_all(1, 1, 3, 1, 100);
    REQUIRE_EQ(remove(test_path("log/" RFL_LOCK_NAME)), 0);
    for (const uint64_t tick_ns = ftk_clock_coarse_ns(); ftk_clock_coarse_ns() == tick_ns;)
        ftk_clock_sleep_ns(1000000);
    CHECK_EQ(write_one(streams, append_of(1, 4, 1, 100)), FTK_FOREIGN);
    CHECK_EQ(write_one(streams, append_of(1, 4, 1, 100)), FTK_FAILED);
    (void)rfl_streams_close(streams);
}

TEST_MAIN("streams", TEST(removed_log_accepts_nothing), TEST(changes_are_kept),
          TEST(change_that_cannot_follow_is_not_written),
          TEST(write_takes_one_sync), TEST(entry_takes_a_few_bytes_of_memory),
          TEST(state_of_an_idle_stream_outlives_its_segment),
          TEST(entry_of_one_stream_keeps_its_segment), TEST(replay_meets_cuts_below_its_start),
          TEST(full_log_is_released_and_goes_on), TEST(shortages_pass),
          TEST(second_open_is_refused), TEST(one_damaged_slot_is_mended),
          TEST(lost_anchor_is_damage), TEST(anchor_of_a_newer_format_is_refused),
          TEST(lost_segments_are_damage), TEST(lost_newest_segment_is_damage),
          TEST(rotten_entry_is_damage), TEST(impossible_records_are_damage),
          TEST(anchor_that_was_only_read_releases_nothing), TEST(bytes_are_those_of_version_1))
