/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/maintain/compact_testing.h -- what the tests of compaction share. */
#ifndef TESTS_UNIT_COMPACT_TESTING_H
#define TESTS_UNIT_COMPACT_TESTING_H

#include "tests/support/world.h"
#include "tests/unit/engine/engine_testing.h"

enum { MIB = 1 << 20, GROUP_PAGES = 4 * PAGE_BYTES_DEFAULT };

/* All free page ids up to `end` are taken, without anything being written: what is made next lies
 * behind them.  Nobody writes meanwhile. */
static inline struct space_extents
ballast_take(kiln_db *db, uint64_t end)
{
    struct space_extents ballast = {0};

    space_pack_begin(db->space);
    for (uint64_t page = 0; page < end;) {
        REQUIRE_OK(space_alloc_run(db->space, 1, false, &page));
        REQUIRE_OK(space_extents_ensure(&ballast, 1));
        space_extents_push(&ballast, space_extent(page, 1, 0));
    }
    space_pack_end(db->space);
    return ballast;
}

static inline void
ballast_give(kiln_db *db, struct space_extents *ballast)
{
    for (size_t i = 0; i < ballast->count; i++)
        space_unalloc(db->space, space_extent_page(ballast->items[i]), 1);
    space_extents_release(ballast);
}

static inline uint64_t
data_bytes(struct simdisk *disk)
{
    uint64_t bytes = 0;

    REQUIRE(simdisk_size(disk, "/db/data.kdb", &bytes));
    return bytes;
}

/* The file has what is live, an eighth more, and the reserve. */
static inline void
check_small(kiln_db *db)
{
    struct space_stats space;
    uint64_t bytes = 0;

    space_stats(db->space, &space);
    REQUIRE_OK(ftk_file_size(db->data, &bytes));
    CHECK_EQ(bytes, space.pages_file * db->page_bytes);
    CHECK_MSG(space.pages_file <= space.pages_live + space.pages_live / 8 + 700,
              "%llu pages for %llu", (unsigned long long)space.pages_file,
              (unsigned long long)space.pages_live);
}

/* So many commits of a world, whose pages lie behind `end`; no reader is left. */
static inline void
work_behind(struct world *world, uint64_t end, uint64_t commits)
{
    struct space_extents ballast = ballast_take(world->db, end);

    for (commits += world->commits; world->commits < commits;)
        world_transaction(world);
    world_readers_end(world);
    ballast_give(world->db, &ballast);
}

#endif
