/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/backup/test_backup_pace.c -- a backup rests for durable commits, and for
 * nothing else.
 */
#include <unistd.h>

#include "engine/backup/backup_pace.h"
#include "ftk/clock.h"
#include "tests/support/backup_testing.h"

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)

/* ---- the arithmetic, in a time of its own ---------------------------------------------------- */

/* One writer that syncs again and again, beside a backup. */
struct world {
    uint64_t quiet_ns, busy_ns; /* of a sync while the backup rests, and while it reads */
    uint64_t think_ns;          /* between two syncs */
    uint64_t until_ns;          /* the writer ends then; 0: never */
    bool background;            /* no commit waits for the syncs */
    bool late;                  /* the counters are published once a second */

    struct backup_syncs now, page;
    double synced; /* the part of the sync under way that is done */
    uint64_t sync_from_ns, worked_ns;
};

static void
world_run(struct world *world, uint64_t ns, bool reading)
{
    enum { STEP_NS = 50000 };
    struct backup_syncs *now = &world->now;

    for (uint64_t end = now->time_ns + ns; now->time_ns < end;) {
        now->time_ns += STEP_NS;
        if (now->time_ns > world->sync_from_ns &&
            (world->until_ns == 0 || now->time_ns < world->until_ns))
            world->synced += STEP_NS / (double)(reading ? world->busy_ns : world->quiet_ns);
        if (world->synced >= 1) {
            now->count++;
            now->commits_full += !world->background;
            now->ns += now->time_ns - world->sync_from_ns;
            world->synced = 0;
            world->sync_from_ns = now->time_ns + world->think_ns;
        }
        if (!world->late ||
            (now->time_ns - world->page.time_ns >= SECOND && now->count > world->page.count))
            world->page = *now;
    }
    world->page.late = world->late;
    world->worked_ns += reading ? ns : 0;
}

struct shares {
    unsigned backup; /* per cent of the time that it has worked */
    unsigned writer; /* per cent of what it does alone */
};

static struct shares
minute_of(struct world world)
{
    struct backup_pace pace = {0};
    uint64_t alone;

    while (world.now.time_ns < 60 * SECOND) {
        world_run(&world, PACE_LOOK_NS, true);
        if (!backup__pace_worked(&pace, PACE_LOOK_NS, world.page))
            continue;
        world_run(&world, pace.owed_ns, false);
        backup__pace_rested(&pace, world.page);
    }
    alone = world.now.time_ns / (world.quiet_ns + world.think_ns);
    return (struct shares){(unsigned)(100 * world.worked_ns / world.now.time_ns),
                           (unsigned)(100 * world.now.count / alone)};
}

static void
busy_writer_keeps_its_rate_however_slow_syncs_become(void)
{
    for (uint64_t busy_ms = 1; busy_ms <= 300; busy_ms *= 3) {
        for (int late = 0; late < 2; late++) {
            struct shares shares = minute_of(
                (struct world){.quiet_ns = MS / 5, .busy_ns = busy_ms * MS, .late = late});
            CHECK(shares.writer >= 75);
            CHECK(shares.backup >= 100 / PACE_PARTS);
        }
    }
}

static void
device_that_serves_both_is_used(void)
{
    struct shares shares = minute_of((struct world){.quiet_ns = MS / 5, .busy_ns = MS / 5});

    CHECK(shares.backup >= 85);
}

static void
rare_commits_and_background_syncs_cost_no_rest(void)
{
    struct world rare = {.quiet_ns = MS / 5, .busy_ns = 10 * MS, .think_ns = 200 * MS};
    struct world background = {.quiet_ns = MS, .busy_ns = 50 * MS, .background = true};

    for (int late = 0; late < 2; late++) {
        rare.late = background.late = late;
        CHECK_EQ(minute_of(rare).backup, 100);
        CHECK_EQ(minute_of(background).backup, 100);
    }
}

static void
rests_end_with_the_writer(void)
{
    struct world world = {.quiet_ns = MS / 5, .busy_ns = 10 * MS, .until_ns = 3 * SECOND};

    CHECK(minute_of(world).backup >= 90);
    world.late = true;
    CHECK(minute_of(world).backup >= 90);
}

/* The counters of another process are input: they may start anew, or be anything. */
static void
any_counters_leave_it_its_part(void)
{
    struct ftk_random random = test_random();
    struct backup_pace pace = {0};
    uint64_t worked_ns = 0, rested_ns = 0;

    for (int i = 0; i < 200000; i++) {
        uint64_t words[4];
        for (int k = 0; k < 4; k++)
            words[k] = ftk_random_next(&random) >> ftk_random_below(&random, 64);
        struct backup_syncs now = {words[0], words[1], words[2], words[3], words[3] & 1};
        worked_ns += PACE_LOOK_NS;
        if (!backup__pace_worked(&pace, PACE_LOOK_NS, now))
            continue;
        REQUIRE(pace.owed_ns <= PACE_REST_NS_MAX);
        rested_ns += pace.owed_ns;
        backup__pace_rested(&pace, now);
    }
    CHECK(rested_ns <= (PACE_PARTS - 1) * worked_ns);
}

/* ---- with a database ------------------------------------------------------------------------- */

static struct shop shop;

static void
secondary_asks_the_owner_or_else_reads_its_page(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    struct backup_gauge own, other;
    struct backup_syncs told;
    kiln_db *secondary;

    shop = (struct shop){.random = test_random()};
    options.flags = KILN_CREATE;
    REQUIRE_OK(kiln_open(test_path("db"), &options, &shop.db));
    options.flags = KILN_SECONDARY;
    REQUIRE_OK(kiln_open(test_path("db"), &options, &secondary));
    backup__gauge_init(&own, shop.db);
    backup__gauge_init(&other, secondary);
    for (int i = 0; i < 3; i++)
        shop_commit(&shop, 10);
    told = backup__gauge_read(&other);
    CHECK(told.time_ns != 0 && !told.late && told.count >= 3 && told.ns > 0);
    CHECK_EQ(told.commits_full, backup__gauge_read(&own).commits_full);
    REQUIRE(unlink(test_path("db/data.kdb.socket")) == 0);
    told = backup__gauge_read(&other);
    CHECK(told.time_ns != 0 && told.late);
    backup__gauge_release(&own);
    REQUIRE_OK(kiln_close(shop.db));
    CHECK_EQ(backup__gauge_read(&other).time_ns, 0);
    backup__gauge_release(&other);
    REQUIRE_OK(kiln_close(secondary));
}

/* The backup's own thread commits, and each sync takes as long as a rest: so all of its time is
 * lost to a writer, on a machine of any speed. */
static struct {
    _Atomic bool slow;
    kiln_durability durability;
    uint64_t done, rests;
} beside;

static ftk_status
sync_slowly(struct ftk_file *file)
{
    if (beside.slow)
        ftk_clock_sleep_ns(PACE_REST_NS);
    return ftk_disk_native()->ops->sync(file);
}

static kiln_status
discard(void *context, const void *bytes, size_t size)
{
    (void)context, (void)bytes, (void)size;
    return KILN_OK;
}

/* Only a rest, and the end, report the same progress twice. */
static int
commit_or_see_a_rest(void *context, uint64_t done, uint64_t total)
{
    kiln_txn_options options = {sizeof(options), KILN_WRITE, beside.durability, UINT32_MAX};
    kiln_txn *txn;

    (void)context;
    if (done == beside.done && done < total)
        return (int)++beside.rests;
    beside.done = done;
    REQUIRE_OK(kiln_txn_begin_with(shop.db, &options, &txn));
    shop_set(&shop, txn, 0, 0, 10);
    beside.slow = true;
    REQUIRE_OK(kiln_txn_commit(txn));
    beside.slow = false;
    return 0;
}

static kiln_status
backup_beside(kiln_durability durability, uint32_t flags)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    beside.durability = durability;
    beside.done = UINT64_MAX;
    options.flags = flags;
    options.write = discard;
    options.progress = commit_or_see_a_rest;
    return kiln_backup(shop.db, &options, NULL);
}

static void
backup_rests_unless_urgent_and_is_canceled_in_a_rest(void)
{
    struct ftk_disk_ops ops = *ftk_disk_native()->ops;
    struct ftk_disk disk = {&ops};

    shop_begin(&shop, NULL, test_path("db"), NULL, 0);
    shop_commit(&shop, 6000);
    REQUIRE_OK(kiln_close(shop.db));
    ops.sync = sync_slowly;
    shop.environment.disk = &disk;
    shop_open(&shop);
    CHECK_STATUS(backup_beside(KILN_OS, 0), KILN_OK);
    CHECK_STATUS(backup_beside(KILN_FULL, KILN_BACKUP_URGENT), KILN_OK);
    CHECK_STATUS(backup_beside(KILN_FULL, 0), KILN_CANCELED);
    CHECK_EQ(beside.rests, 1);
    REQUIRE_OK(kiln_close(shop.db));
}

TEST_MAIN("backup_pace", TEST(busy_writer_keeps_its_rate_however_slow_syncs_become),
          TEST(device_that_serves_both_is_used),
          TEST(rare_commits_and_background_syncs_cost_no_rest), TEST(rests_end_with_the_writer),
          TEST(any_counters_leave_it_its_part),
          TEST(secondary_asks_the_owner_or_else_reads_its_page),
          TEST(backup_rests_unless_urgent_and_is_canceled_in_a_rest))
