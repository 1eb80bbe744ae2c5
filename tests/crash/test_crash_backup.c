/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_crash_backup.c -- the power fails behind each step of a backup, of archiving and
 * of a restore; and each allocation, read, write and sync of theirs is refused in turn.
 */
#include "tests/support/backup_testing.h"

enum { STATES_MAX = 2000 };

static const char *const paths[] = {"/full", "/more"};
static struct shop shop;
static struct simdisk *states[STATES_MAX];
static size_t state_count;
static kiln_backup_info full;
static kiln_restore_report report;

static void
state_keep(void *context, struct simdisk *disk, uint64_t step)
{
    (void)context;
    REQUIRE(state_count < STATES_MAX);
    states[state_count++] = simdisk_clone(disk, step);
}

/* Two backups, an archive behind them, and commits that the log has alone. */
static void
begin(void)
{
    shop_begin(&shop, simdisk_new(&(struct simdisk_options){.seed = test_seed()}), "/db",
               "/archive", 0);
    shop.db->options.durability = KILN_FULL;
    shop_commit(&shop, 150);
    full = shop_backup(&shop, paths[0], NULL, 1);
    shop_commit(&shop, 20);
    shop_backup(&shop, paths[1], &full, 0);
    shop_commit(&shop, 20);
    REQUIRE_OK(kiln_archive_now(shop.db));
    shop_commit(&shop, 20);
    state_count = 0;
}

static void
end(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(shop.sim);
}

static ftk_status
restore_all(const struct db_environment *environment)
{
    kiln_restore_options options = shop_chain(paths, 2);

    options.archive_dir = "/archive";
    options.lost_rfl_dir = "/db/rfl";
    return backup_restore("/new", &options, environment, &report);
}

/* The last state is behind the call's return. */
static void
states_judge(void (*judge)(const struct db_environment *environment, bool returned))
{
    simdisk_hook(shop.sim, NULL, NULL);
    state_keep(NULL, shop.sim, 0);
    for (size_t i = 0; i < state_count; i++) {
        bool last = i + 1 == state_count;
        for (uint64_t round = 0; round < test_rounds(last ? SIMDISK_POLICIES : 1); round++) {
            struct simdisk *after = simdisk_clone(states[i], round);
            struct db_environment environment = shop_environment(after);
            simdisk_crash_as(after, (test_seed() + i + round) % SIMDISK_POLICIES,
                             ftk_random_next(&shop.random));
            judge(&environment, last);
            simdisk_free(after);
        }
        simdisk_free(states[i]);
    }
    printf("%zu states\n", state_count);
}

static void
backup_judge(const struct db_environment *environment, bool returned)
{
    kiln_restore_options options = shop_chain((const char *[]){"/backup"}, 1);

    if (!shop_has_file(environment->disk, "/backup")) {
        struct shop again = shop;
        REQUIRE(!returned);
        again.environment = *environment;
        again.options.archive_context = &again;
        shop_open(&again);
        shop_backup(&again, "/backup", NULL, 0);
        REQUIRE_OK(kiln_close(again.db));
    }
    REQUIRE_OK(backup_restore("/new", &options, environment, &report));
    REQUIRE_EQ(shop_digest_at(environment, "/new"), shop_digest(&shop));
}

static void
backup_is_whole_or_has_no_name(void)
{
    begin();
    REQUIRE_OK(kiln_checkpoint(shop.db));
    simdisk_hook(shop.sim, state_keep, NULL);
    shop_backup(&shop, "/backup", NULL, 0);
    states_judge(backup_judge);
    end();
}

static void
restore_judge(const struct db_environment *environment, bool returned)
{
    if (!shop_has_file(environment->disk, "/new/data.kdb")) {
        REQUIRE(!returned);
        REQUIRE_OK(restore_all(environment));
    }
    REQUIRE_EQ(shop_digest_at(environment, "/new"), shop_digest(&shop));
}

static void
restore_is_whole_or_can_be_made_again(void)
{
    begin();
    simdisk_hook(shop.sim, state_keep, NULL);
    REQUIRE_OK(restore_all(&shop.environment));
    states_judge(restore_judge);
    end();
}

static void
archive_judge(const struct db_environment *environment, bool returned)
{
    kiln_restore_options options = shop_chain(paths, 2);

    options.archive_dir = "/archive";
    options.lost_rfl_dir = returned ? NULL : "/db/rfl";
    REQUIRE_OK(backup_restore("/new", &options, environment, &report));
    REQUIRE_EQ(shop_digest_at(environment, "/new"), shop_digest(&shop));
    REQUIRE_EQ(shop_digest_at(environment, "/db"), shop_digest(&shop));
}

static void
archiving_loses_no_segment(void)
{
    begin();
    simdisk_hook(shop.sim, state_keep, NULL);
    REQUIRE_OK(kiln_archive_now(shop.db));
    states_judge(archive_judge);
    end();
}

static ftk_status
backup_under_fault(void *context)
{
    kiln_restore_options chain = shop_chain((const char *[]){"/full", "/backup"}, 2);
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct ftk_disk *disk = shop.environment.disk;
    ftk_status rc;

    (void)context;
    options.path = "/backup";
    options.since = &full;
    options.compression = 1;
    rc = kiln_backup(shop.db, &options, NULL);
    ftk_fault_disarm();
    REQUIRE_EQ(shop_has_file(disk, "/backup"), rc == FTK_OK);
    if (rc == FTK_OK) {
        REQUIRE_OK(backup_restore(NULL, &chain, &shop.environment, &report));
        REQUIRE_OK(disk->ops->remove(disk, NULL, "/backup"));
    }
    return rc;
}

static ftk_status
restore_under_fault(void *context)
{
    struct simdisk *sim = simdisk_clone(shop.sim, 1);
    struct db_environment environment = shop_environment(sim);
    uint64_t bytes;
    ftk_status rc = restore_all(&environment);

    (void)context;
    ftk_fault_disarm();
    REQUIRE_EQ(shop_has_file(environment.disk, "/new/data.kdb"), rc == FTK_OK);
    REQUIRE(!simdisk_size(sim, "/new/data.kdb.new", &bytes) || bytes == 0);
    if (rc == FTK_OK || shop_below(&shop, 8) == 0)
        restore_judge(&environment, false);
    simdisk_free(sim);
    return rc;
}

static void
each_refusal_leaves_nothing(void)
{
    static const enum ftk_fault kinds[] = {FTK_FAULT_ALLOC, FTK_FAULT_READ, FTK_FAULT_WRITE,
                                           FTK_FAULT_SYNC};

    begin();
    REQUIRE_OK(kiln_checkpoint(shop.db));
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        uint64_t bytes = ftk_mem_bytes();
        test_each_fault(kinds[i], backup_under_fault, NULL);
        CHECK_EQ(ftk_mem_bytes(), bytes);
        test_each_fault(kinds[i], restore_under_fault, NULL);
    }
    end();
}

TEST_MAIN("crash_backup", TEST(backup_is_whole_or_has_no_name),
          TEST(restore_is_whole_or_can_be_made_again), TEST(archiving_loses_no_segment),
          TEST(each_refusal_leaves_nothing))
