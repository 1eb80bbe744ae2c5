/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_backup.c -- frames of a backup are compressed on several threads.
 *
 * The stream must be, byte for byte, the one that no thread has helped with.  At times it is
 * refused half way, and closed while its threads are at work.
 */
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "ftk/checksum.h"
#include "tests/schedules/schedule_world.h"

enum { FRAME_BYTES = 200, PUTS = 8 };

struct sink {
    uint64_t digest, writes, writes_max;
};

static ftk_status
sink_write(void *context, const void *bytes, size_t size)
{
    struct sink *sink = context;

    if (sink->writes++ == sink->writes_max)
        return FTK_FAIL(FTK_IO, "the sink is full");
    sink->digest = ftk_checksum(bytes, size, sink->digest);
    return FTK_OK;
}

static uint64_t
stream_digest(uint32_t threads, uint64_t seed)
{
    struct sink sink = {.writes_max = seed % 4 == 0 ? seed / 4 % 16 : UINT64_MAX};
    struct backup_out_options options = {.frame_bytes = FRAME_BYTES,
                                         .level = 1,
                                         .threads = threads,
                                         .write = sink_write,
                                         .context = &sink};
    uint8_t bytes[2 * FRAME_BYTES];
    struct backup_out *out;
    ftk_status rc = FTK_OK;

    MUST_OK(backup__out_open(&options, &out));
    for (unsigned i = 0; i < PUTS && rc == FTK_OK; i++) {
        memset(bytes, (int)i, sizeof(bytes));
        rc = backup__out_put(out, bytes, (size_t)(ftk_random_at(seed, i) % sizeof(bytes)));
    }
    if (rc == FTK_OK)
        rc = backup__out_flush(out);
    MUST((rc == FTK_OK) == (sink.writes <= sink.writes_max), "an error was lost or made up");
    backup__out_close(out);
    return sink.digest;
}

static void
prepare(struct simdisk *disk)
{
    (void)disk;
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    uint64_t seed = ftk_random_next(random), wanted = stream_digest(0, seed), got;

    (void)disk;
    ftk_schedule_explore(true);
    got = stream_digest(1 + (uint32_t)ftk_random_below(random, 3), seed);
    ftk_schedule_explore(false);
    MUST(got == wanted, "threads have made another stream");
}

SCHEDULE_WORLD(.name = "backup", .prepare = prepare, .scenario = scenario)
