/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/backup/test_backup_prune.c -- an archive is pruned, and no restore notices. */
#include "rfl/rfl_view.h"
#include "tests/support/backup_testing.h"

enum { ROUNDS = 4, TARGETS_MAX = 16, STATES_MAX = 16 };

static const char *const names[ROUNDS + 1] = {"/0", "/1", "/2", "/3", "/4"};
static struct shop shop, other;
static kiln_backup_info backups[ROUNDS + 1];
static uint64_t targets[TARGETS_MAX], target_count;
static kiln_prune_report pruned = {.size = sizeof(pruned)};

/* Each round fills one segment.  Its backup lies at the beginning or in the middle of that, and the
 * last one behind all that is archived.  Another database shares the archive. */
static void
begin(void)
{
    struct simdisk *sim = simdisk_new(&(struct simdisk_options){.seed = test_seed()});

    shop_begin(&other, sim, "/other", "/archive", 0);
    shop_backup(&other, "/others", NULL, 0);
    for (int i = 0; i < 2; i++) {
        shop_commit(&other, 5);
        REQUIRE_OK(kiln_archive_now(other.db));
    }
    REQUIRE_OK(kiln_close(other.db));
    shop_begin(&shop, sim, "/db", "/archive", 0);
    target_count = 0;
    for (int round = 0; round < ROUNDS; round++) {
        if (round % 2 == 1)
            shop_commit(&shop, 5);
        backups[round] = shop_backup(&shop, names[round], NULL, 0);
        shop_commit(&shop, 5);
        targets[target_count++] = shop_txn_id(&shop);
        REQUIRE_OK(kiln_archive_now(shop.db));
    }
    backups[ROUNDS] = shop_backup(&shop, names[ROUNDS], NULL, 0);
    targets[target_count++] = shop_txn_id(&shop) + 1; /* it is refused, before and after */
    targets[target_count++] = 0;                      /* the latest */
}

static void
end(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(shop.sim);
}

static ftk_status
prune(struct ftk_disk *disk, const char *dir, const kiln_backup_info *backup, uint32_t flags)
{
    kiln_prune_options options = {sizeof(options), flags, .backup = backup};

    return backup_prune(disk, dir, &options, &pruned);
}

/* Status, report and contents of a restore to each target from number `first` on, in one number. */
static uint64_t
outcomes(struct simdisk *sim, const char *backup, uint64_t first)
{
    uint64_t sum = 0;

    for (uint64_t i = first; i < target_count; i++) {
        kiln_restore_options options = shop_chain(&backup, 1);
        struct simdisk *clone = simdisk_clone(sim, i);
        struct db_environment environment = shop_environment(clone);
        kiln_restore_report report;
        options.archive_dir = "/archive";
        options.target = targets[i] != 0 ? KILN_RESTORE_TXN : KILN_RESTORE_LATEST;
        options.target_value = targets[i];
        ftk_status rc = backup_restore("/new", &options, &environment, &report);
        CHECK(rc == FTK_OK || targets[i] != 0);
        sum = ftk_checksum(&report, sizeof(report), sum + rc);
        sum += rc == FTK_OK ? shop_digest_at(&environment, "/new") : 0;
        simdisk_free(clone);
    }
    return sum;
}

static ftk_status
verify(struct simdisk *sim, const char *backup)
{
    struct db_environment environment = shop_environment(sim);
    kiln_restore_options options = shop_chain(&backup, 1);
    kiln_restore_report report;

    options.archive_dir = "/archive";
    return backup_restore(NULL, &options, &environment, &report);
}

static void
every_restore_is_the_same_before_and_after(void)
{
    uint64_t before[ROUNDS + 1], others;

    begin();
    for (int i = 0; i <= ROUNDS; i++)
        before[i] = outcomes(shop.sim, names[i], 0);
    others = outcomes(shop.sim, "/others", target_count - 1);
    for (int i = 0; i <= ROUNDS; i++) {
        uint64_t removed = i > 0 && i < ROUNDS, kept = i < ROUNDS ? ROUNDS - i : 1;
        for (int run = 0; run < 3; run++) { /* dry, wet, and once more */
            REQUIRE_OK(prune(shop.environment.disk, "/archive", &backups[i],
                             run == 0 ? KILN_PRUNE_DRY_RUN : 0));
            CHECK_EQ(pruned.removed, run < 2 ? removed : 0);
            CHECK_EQ(pruned.kept, kept);
        }
        CHECK_EQ(outcomes(shop.sim, names[i], 0), before[i]);
        if (removed > 0)
            CHECK_STATUS(verify(shop.sim, names[i - 1]), FTK_CORRUPT);
    }
    CHECK_EQ(outcomes(shop.sim, "/others", target_count - 1), others);
    end();
}

static struct simdisk *states[STATES_MAX];
static size_t state_count;

static void
state_keep(void *context, struct simdisk *disk, uint64_t step)
{
    (void)context;
    REQUIRE(state_count < STATES_MAX);
    states[state_count++] = simdisk_clone(disk, step);
}

static void
crash_half_way_costs_nothing(void)
{
    const int last = ROUNDS - 1;
    uint64_t before;

    begin();
    before = outcomes(shop.sim, names[last], target_count - 1);
    simdisk_hook(shop.sim, state_keep, NULL);
    REQUIRE_OK(prune(shop.environment.disk, "/archive", &backups[last], 0));
    simdisk_hook(shop.sim, NULL, NULL);
    REQUIRE(state_count > pruned.removed && pruned.removed == last);
    for (size_t i = 0; i < state_count; i++) {
        for (unsigned policy = 0; policy < SIMDISK_POLICIES; policy++) {
            struct simdisk *after = simdisk_clone(states[i], policy);
            simdisk_crash_as(after, policy, test_seed() + i);
            CHECK_EQ(outcomes(after, names[last], target_count - 1), before);
            REQUIRE_OK(prune(simdisk_disk(after), "/archive", &backups[last], 0));
            CHECK(pruned.kept == 1 && (pruned.removed == 0 || i + 1 < state_count));
            simdisk_free(after);
        }
        simdisk_free(states[i]);
    }
    end();
}

static void
prune_between(void *context, struct simdisk *disk, uint64_t step)
{
    static bool inside;

    (void)context, (void)step;
    if (inside)
        return;
    inside = true;
    REQUIRE_OK(prune(simdisk_disk(disk), "/archive", &backups[ROUNDS], 0));
    CHECK_OK(verify(disk, names[ROUNDS]));
    inside = false;
}

static void
it_may_run_behind_each_step_of_an_archiving_writer(void)
{
    kiln_restore_options options = shop_chain(&names[ROUNDS], 1);
    kiln_restore_report report;

    begin();
    simdisk_hook(shop.sim, prune_between, NULL);
    for (int i = 0; i < 2; i++) {
        shop_commit(&shop, 5);
        REQUIRE_OK(kiln_archive_now(shop.db));
    }
    simdisk_hook(shop.sim, NULL, NULL);
    CHECK_EQ(pruned.kept, 2);
    options.archive_dir = "/archive";
    REQUIRE_OK(backup_restore("/new", &options, &shop.environment, &report));
    CHECK_EQ(shop_digest_at(&shop.environment, "/new"), shop_digest(&shop));
    end();
}

static void
prune_in_a_read(void *context, const char *path)
{
    bool *done = context;

    if (*done || strncmp(path, "/archive/", 9) != 0)
        return;
    *done = true;
    REQUIRE_OK(prune(shop.environment.disk, "/archive", &backups[ROUNDS - 1], 0));
}

static void
it_may_run_while_a_restore_lists_the_archive(void)
{
    bool done = false;

    begin();
    simdisk_hook_reads(shop.sim, prune_in_a_read, &done);
    CHECK_OK(verify(shop.sim, names[ROUNDS - 1]));
    simdisk_hook_reads(shop.sim, NULL, NULL);
    CHECK(done && pruned.removed == ROUNDS - 1);
    end();
}

static int
cancel(void *context, const char *name)
{
    (void)context;
    return strstr(name, "-0000000000000002.rfl") != NULL;
}

static void
bad_input_removes_nothing(void)
{
    kiln_prune_options options = {sizeof(options), .backup = &backups[ROUNDS], .removed = cancel};
    kiln_backup_info external;
    struct ftk_file *first;
    char name[RFL_ARCHIVE_NAME_BYTES], path[100];
    struct ftk_disk *disk;

    begin();
    disk = shop.environment.disk;
    external = backups[ROUNDS];
    external.flags |= KILN_BACKUP_EXTERNAL_LOG;
    CHECK_STATUS(prune(disk, "/archive", &external, 0), FTK_INVALID);
    CHECK_STATUS(prune(disk, "/archive", NULL, 0), FTK_INVALID);
    CHECK_STATUS(prune(disk, "/archive", &(kiln_backup_info){0}, 0), FTK_INVALID);
    CHECK_STATUS(prune(disk, "/archive", &backups[ROUNDS], 2), FTK_INVALID);
    CHECK_STATUS(prune(disk, "/db/rfl", &backups[ROUNDS], 0), FTK_INVALID);
    CHECK_STATUS(prune(disk, "/nowhere", &backups[ROUNDS], 0), FTK_NOTFOUND);
    CHECK_STATUS(kiln_archive_prune(NULL, &options, NULL), KILN_INVALID);
    CHECK_OK(verify(shop.sim, names[0]));

    REQUIRE_OK(ftk_file_open(disk, "/db/rfl/0000000000000005.rfl", FTK_OPEN_READ_ONLY, &first));
    REQUIRE_OK(rfl_archive_name(first, name));
    ftk_file_close(first);
    snprintf(path, sizeof(path), "/archive/%.48s1.rfl", name);
    REQUIRE(simdisk_flip(shop.sim, path, 40, 1)); /* now it may be any segment */
    CHECK_STATUS(backup_prune(disk, "/archive", &options, &pruned), FTK_CANCELED);
    CHECK(pruned.removed == 1 && pruned.kept == 2 && shop_has_file(disk, path));
    end();
}

TEST_MAIN("backup_prune", TEST(every_restore_is_the_same_before_and_after),
          TEST(crash_half_way_costs_nothing),
          TEST(it_may_run_behind_each_step_of_an_archiving_writer),
          TEST(it_may_run_while_a_restore_lists_the_archive), TEST(bad_input_removes_nothing))
