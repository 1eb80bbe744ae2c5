/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_compact_crash.c -- a compaction takes groups out of the space map: the power
 * fails at every step, and every allocation and every I/O is refused.  (Files of one group are
 * compacted by all worlds, among their other steps.)
 */
#include <errno.h>

#include "engine/maintain/compact.h"
#include "tests/unit/engine/maintain/compact_testing.h"

static void
hollow_begin(struct world *world, uint64_t seed, bool external_log)
{
    struct world_options options = {.seed = seed,
                                    .keys = 150,
                                    .shape = (enum world_keys)(seed % WORLD_KEYS_SHAPES),
                                    .value_max = 200,
                                    .large_max = 12000,
                                    .large_one_in = 25,
                                    .ops_max = 12,
                                    .external_log = external_log};

    world_init(world, &options);
    world->disk = simdisk_new(&(struct simdisk_options){.seed = seed});
    world_open(world, KILN_CREATE | KILN_NO_COMPACT);
    work_behind(world, GROUP_PAGES, 8);
}

static void
hollow_end(struct world *world)
{
    simdisk_hook(world->disk, NULL, NULL);
    world_abandon(world);
    simdisk_free(world->disk);
    world_release(world);
}

static void
recover(struct world *world, const char *how)
{
    world_open(world, 0);
    REQUIRE_OK(world_adopt(world, world->floor_full, how));
    world_verify(world, world->now, how);
    world_check(world, how);
}

/* Some of those that come back begin the second group again, over what is left of its maps. */
static void
crash_hook(void *context, struct simdisk *disk, uint64_t step)
{
    for (unsigned i = 0; i < 3; i++) {
        uint64_t seed = test_seed() + 3 * step + i;
        struct world world;
        world_copy(&world, context, simdisk_clone(disk, seed), seed);
        simdisk_crash_as(world.disk, i == 0 ? SIMDISK_ALL : simdisk_policy_of(seed), seed);
        recover(&world, "power cut");
        if (seed % 16 == 0) {
            work_behind(&world, GROUP_PAGES, 1);
            world_checkpoint(&world);
            world_abandon(&world);
            recover(&world, "grown behind a power cut");
        }
        hollow_end(&world);
    }
}

static void
power_fails_at_every_step_of_shrinking_and_growing(void)
{
    for (uint64_t round = 0; round < test_rounds(4); round++) {
        struct world world;
        hollow_begin(&world, test_seed() + round, round % 4 == 3);
        simdisk_hook(world.disk, crash_hook, &world);
        OK(kiln_compact(world.db, NULL, NULL));
        check_small(world.db);
        work_behind(&world, GROUP_PAGES, 2);
        world_compact(&world);
        world_transaction(&world);
        hollow_end(&world);
    }
}

/* The second group has nothing but its maps, which so many checkpoints have written. */
static void
empty_group_begin(struct world *world, unsigned checkpoints)
{
    struct space_extents ballast;

    hollow_begin(world, test_seed(), false);
    OK(kiln_compact(world->db, NULL, NULL));
    for (unsigned i = 0; i < checkpoints; i++) {
        space_pack_begin(world->db->space);
        space_retreat(world->db->space);
        ballast = ballast_take(world->db, GROUP_PAGES);
        ballast_give(world->db, &ballast);
        simdisk_hook(world->disk, crash_hook, world);
        REQUIRE_OK(checkpointer_run(world->db->checkpointer, true));
    }
}

static void
group_that_comes_back_before_a_checkpoint_spares_the_durable_map(void)
{
    struct world world;

    empty_group_begin(&world, 3);
    hollow_end(&world);
}

/* Else a second copy whose header never came could get a twin of the same number. */
static void
group_that_comes_back_behind_a_checkpoint_begins_with_its_first_copy(void)
{
    for (unsigned checkpoints = 1; checkpoints <= 2; checkpoints++) { /* either was the newer */
        struct world world;
        uint8_t type = 0;
        empty_group_begin(&world, checkpoints);
        OK(kiln_compact(world.db, NULL, NULL));
        work_behind(&world, GROUP_PAGES, 1);
        world_checkpoint(&world);
        CHECK(simdisk_peek(world.disk, "/db/data.kdb", GROUP_PAGES * PAGE_BYTES_DEFAULT + PAGE_TYPE,
                           &type, 1));
        CHECK_EQ(type, PAGE_MAP);
        hollow_end(&world);
    }
}

/* ops 0: an allocation.  False: there was no nth one. */
static bool
refuse(const struct world *closed, unsigned ops, uint64_t nth, bool by_close)
{
    bool final = ops == SIMDISK_WRITE || ops == SIMDISK_SYNC, met;
    struct world world;
    kiln_status rc;

    world_copy(&world, closed, simdisk_clone(closed->disk, nth), nth);
    world_open(&world, 0);
    OK(db_write_prepare(world.db)); /* its failures are not final: test_first_write.c */
    ftk_fault_arm(FTK_FAULT_ALLOC, ops == 0 ? nth : UINT32_MAX, 1);
    if (ops != 0)
        simdisk_fail(world.disk, ops, nth, 1, EIO);
    rc = by_close ? (kiln_status)compact_after_checkpoint(world.db)
                  : kiln_compact(world.db, NULL, NULL);
    met = ftk_fault_hits(FTK_FAULT_ALLOC) + simdisk_failed(world.disk) > 0;
    ftk_fault_disarm();
    simdisk_fail_clear(world.disk);
    if (final && met)
        CHECK(rc == KILN_IO || rc == KILN_FAILED);
    else if (rc != KILN_OK && ops != SIMDISK_TRUNCATE)
        CHECK_MSG(met && !by_close && rc == (ops == 0 ? KILN_NOMEM : KILN_IO), "%s",
                  ftk_error_last()->text);
    world_check(&world, "refused");
    if (!final && !by_close) {
        OK(kiln_compact(world.db, NULL, NULL));
        check_small(world.db);
    }
    world_abandon(&world);
    simdisk_crash(world.disk, test_seed() + nth);
    recover(&world, "refused, then a power cut");
    hollow_end(&world);
    return met;
}

static void
each_allocation_and_each_io_is_refused(void)
{
    static const unsigned ops[] = {0, SIMDISK_READ, SIMDISK_WRITE, SIMDISK_SYNC, SIMDISK_TRUNCATE};
    struct world world;

    hollow_begin(&world, test_seed(), false);
    world_close(&world);
    for (size_t i = 0; i < 2 * sizeof(ops) / sizeof(ops[0]); i++) {
        uint64_t nth = 1;
        while (refuse(&world, ops[i / 2], nth, i % 2))
            nth++;
        CHECK_MSG(nth > 1, "nothing of kind %u was refused", ops[i / 2]);
    }
    hollow_end(&world);
}

TEST_MAIN("compact_crash", TEST(power_fails_at_every_step_of_shrinking_and_growing),
          TEST(group_that_comes_back_before_a_checkpoint_spares_the_durable_map),
          TEST(group_that_comes_back_behind_a_checkpoint_begins_with_its_first_copy),
          TEST(each_allocation_and_each_io_is_refused))
