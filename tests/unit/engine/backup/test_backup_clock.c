/* SPDX-License-Identifier: Apache-2.0 */
/* A restore to a time never silently includes a later commit, even if the clock was set back. */
#include "ftk/clock.h"
#include "tests/support/backup_testing.h"

#define MINUTE_NS (UINT64_C(60) * 1000000000)
#define HOUR_NS (60 * MINUTE_NS)
#define YEAR_NS (HOUR_NS * 24 * 365)

enum { INCREMENTAL = 1, REOPENS = 2, CRASHES = 4, COMMITS_BEFORE = 8, COMMITS_AFTER = 16 };

static struct shop shop;
static uint64_t wall_ns, steady_ns;
static kiln_restore_report report;

static uint64_t
steady_tick(void *context)
{
    (void)context;
    return steady_ns += 1000;
}

static uint64_t
wall_tick(void *context)
{
    return wall_ns + steady_tick(context);
}

static void
clock_sleep(void *context, uint64_t ns)
{
    (void)context;
    steady_ns += ns;
}

static void
begin(const char *archive)
{
    static struct ftk_clock_ops ticking = {steady_tick, wall_tick, clock_sleep};

    wall_ns = UINT64_C(1700000000000000000);
    ftk_clock_use(&ticking, NULL);
    shop_begin(&shop, simdisk_new(&(struct simdisk_options){.seed = test_seed()}), "/db", archive,
               0);
    if (archive != NULL)
        (void)shop.environment.disk->ops->mkdir(shop.environment.disk, NULL, archive);
}

static void
end(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(shop.sim);
    ftk_clock_use(NULL, NULL);
}

/* Returns a time shortly before the commit. */
static uint64_t
commit_after(uint64_t pause_ns)
{
    uint64_t before_ns;

    steady_ns += pause_ns;
    before_ns = ftk_clock_wall_ns();
    steady_ns += MINUTE_NS;
    shop_commit(&shop, 5);
    return before_ns;
}

static void
reopen(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    shop_open(&shop);
}

/* Plan a restore from `count` of the backups /base and /last, beginning with `first`. */
static ftk_status
restore_to(size_t first, size_t count, uint64_t target_ns)
{
    static const char *const paths[] = {"/base", "/last"};
    kiln_restore_options options = shop_chain(paths + first, count);

    options.flags = KILN_RESTORE_DRY_RUN;
    options.archive_dir = shop.archive;
    options.lost_rfl_dir = "/db/rfl";
    options.target = KILN_RESTORE_TIME;
    options.target_value = target_ns;
    return backup_restore("/new", &options, &shop.environment, &report);
}

static void
set_back_and_restore(const char *archive, unsigned how)
{
    size_t first = how & INCREMENTAL ? 0 : 1;
    kiln_backup_info base, last;
    uint64_t target_ns, wanted_id;

    begin(archive);
    base = shop_backup(&shop, "/base", NULL, 0);
    (void)commit_after(0);
    wanted_id = shop_txn_id(&shop);
    target_ns = commit_after(0);
    wall_ns -= HOUR_NS;
    if (how & CRASHES) {
        db_abandon(shop.db);
        shop_open(&shop);
    }
    if (how & REOPENS)
        reopen();
    if (how & COMMITS_BEFORE)
        (void)commit_after(0);
    last = shop_backup(&shop, "/last", how & INCREMENTAL ? &base : NULL, 0);
    if (how & COMMITS_AFTER)
        (void)commit_after(0);
    CHECK_MSG(last.checkpoint_ns > target_ns, "variant %u", how);
    CHECK_MSG(restore_to(first, 2 - first, target_ns) == FTK_NOTFOUND, "variant %u", how);
    CHECK_HAS(ftk_error_last()->text, "clock was set back");
    if (archive != NULL) { /* the remedies work */
        const bool occurs_twice = (how & (COMMITS_BEFORE | COMMITS_AFTER)) != 0;

        CHECK_STATUS(restore_to(0, 1, target_ns), occurs_twice ? FTK_NOTFOUND : FTK_OK);
        CHECK_EQ(report.txn_id, wanted_id);
        (void)commit_after(2 * HOUR_NS);
        CHECK_OK(restore_to(first, 2 - first, ftk_clock_wall_ns()));
        CHECK_EQ(report.txn_id, shop_txn_id(&shop));
    }
    end();
}

static void
time_before_a_commit_of_the_backup_is_refused(void)
{
    for (unsigned how = 0; how < 2 * COMMITS_AFTER; how++)
        set_back_and_restore("/archive", how);
    set_back_and_restore(NULL, 0);
    set_back_and_restore(NULL, REOPENS | INCREMENTAL);
}

/* The new open knows nothing of the step, so only the backup's time shows it. */
static void
step_back_after_the_backup_is_reported(void)
{
    uint64_t target_ns;

    begin("/archive");
    target_ns = commit_after(0);
    shop_backup(&shop, "/last", NULL, 0);
    wall_ns -= HOUR_NS;
    reopen();
    (void)commit_after(0);
    CHECK_OK(restore_to(1, 1, target_ns));
    CHECK(report.clock_back_ns > HOUR_NS - 2 * MINUTE_NS);
    end();
}

static void
clock_that_was_far_ahead_does_not_prevent_restores(void)
{
    uint64_t target_ns, wanted_id;

    begin("/archive");
    wall_ns += YEAR_NS;
    (void)commit_after(0);
    wall_ns -= YEAR_NS;
    reopen();
    shop_backup(&shop, "/last", NULL, 0);
    (void)commit_after(0);
    wanted_id = shop_txn_id(&shop);
    target_ns = commit_after(0);
    CHECK_OK(restore_to(1, 1, target_ns));
    CHECK_EQ(report.txn_id, wanted_id);
    CHECK(report.clock_back_ns > YEAR_NS - HOUR_NS);
    end();
}

TEST_MAIN("backup_clock", TEST(time_before_a_commit_of_the_backup_is_refused),
          TEST(step_back_after_the_backup_is_reported),
          TEST(clock_that_was_far_ahead_does_not_prevent_restores))
