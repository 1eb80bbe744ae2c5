/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/open/test_engine_creation.c -- power cuts and deaths while a database is made.
 */
#include <errno.h>

#include "tests/unit/engine/engine_testing.h"

enum { SEEDS = 24 }; /* ways in which the power fails at each step */

struct maker {
    kiln_options options;
    struct ftk_random random;
    uint64_t states;
    bool dies;    /* first the process dies, another goes on, and then the power fails */
    bool changes; /* each attempt wants another page size than the one before */
};

static void
open_and_close(struct maker *maker, struct simdisk *disk, const char *how, uint64_t step)
{
    kiln_options options = maker->options;
    kiln_db *db = NULL;
    ftk_status rc;

    if (maker->changes && step > 0)
        options.page_bytes = maker->options.page_bytes = maker->options.page_bytes ^ 4096 ^ 8192;
    rc = engine_try_open(disk, &options, &db);
    REQUIRE_MSG(rc == FTK_OK, "%s at step %llu: %s: %s", how, (unsigned long long)step,
                ftk_status_name(rc), ftk_error_last()->text);
    OK(kiln_close(db));
    maker->states++;
}

static void
power_hook(void *context, struct simdisk *disk, uint64_t step)
{
    struct maker *maker = context;

    for (unsigned i = 0; i < test_rounds(maker->dies ? 2 : SEEDS); i++) {
        struct simdisk *after = simdisk_clone(disk, step);
        simdisk_crash(after, ftk_random_next(&maker->random));
        open_and_close(maker, after, "a power cut", step);
        simdisk_free(after);
    }
}

static void
death_hook(void *context, struct simdisk *disk, uint64_t step)
{
    struct maker *maker = context;
    struct simdisk *after = simdisk_clone(disk, step);

    simdisk_kill(after, ftk_random_next(&maker->random));
    simdisk_hook(after, power_hook, maker);
    open_and_close(maker, after, "a death", step);
    simdisk_hook(after, NULL, NULL);
    simdisk_free(after);
}

/* Whatever a crash leaves of a new database, it can be made again. */
static void
make_and_crash(const char *rfl_dir, uint32_t flags, bool dies, bool changes)
{
    struct maker maker = {.options = engine_options(KILN_CREATE | flags),
                          .random = test_random(),
                          .dies = dies,
                          .changes = changes};
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});

    maker.options.page_bytes = 4096;
    maker.options.rfl_dir = rfl_dir;
    REQUIRE_OK(simdisk_disk(disk)->ops->mkdir(simdisk_disk(disk), NULL, "/logs"));
    REQUIRE_OK(test_dir_sync(simdisk_disk(disk), "/"));
    simdisk_hook(disk, dies ? death_hook : power_hook, &maker);
    open_and_close(&maker, disk, "nothing", 0);
    simdisk_hook(disk, NULL, NULL);
    simdisk_free(disk);
    CHECK(maker.states > test_rounds(100));
}

static void
a_database_with_its_log_inside_can_be_made_again(void)
{
    make_and_crash(NULL, 0, false, false);
}

static void
a_database_with_its_log_beside_it_can_be_made_again(void)
{
    make_and_crash("/log", 0, false, false);
}

static void
a_database_with_its_log_far_away_can_be_made_again(void)
{
    make_and_crash("/logs/log", 0, false, false);
}

static void
a_database_with_a_log_of_the_owners_can_be_made_again(void)
{
    make_and_crash(NULL, KILN_EXTERNAL_LOG, false, false);
}

static void
what_a_death_left_and_another_went_on_with_can_be_made_again(void)
{
    make_and_crash(NULL, 0, true, false);
    make_and_crash("/log", 0, true, false);
    make_and_crash("/logs/log", 0, true, false);
}

static void
what_a_death_left_can_be_made_again_in_another_way(void)
{
    make_and_crash(NULL, 0, true, true);
    make_and_crash("/log", 0, true, true);
}

/* The last write or sync of an open fails: the database is made anew in another way, and the power
 * fails in that. */
static void
what_a_failed_open_gave_back_can_be_made_in_another_way(void)
{
    for (uint64_t n = 1;; n++) {
        struct maker maker = {
            .options = engine_options(KILN_CREATE), .random = test_random(), .dies = true};
        struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
        kiln_db *db = NULL;
        simdisk_fail(disk, SIMDISK_WRITE | SIMDISK_SYNC, n, 1, EIO);
        ftk_status rc = engine_try_open(disk, &maker.options, &db);
        bool met = simdisk_failed(disk) > 0;
        simdisk_fail_clear(disk);
        if (rc == FTK_OK) {
            db_abandon(db);
        } else {
            maker.options.page_bytes = 8192;
            simdisk_hook(disk, power_hook, &maker);
            open_and_close(&maker, disk, "another way", n);
            simdisk_hook(disk, NULL, NULL);
        }
        simdisk_free(disk);
        if (!met)
            break;
    }
}

static ftk_status
count_name(void *context, const char *name)
{
    (void)name;
    ++*(int *)context;
    return FTK_OK;
}

/* ---- three attempts ---- */

/* Make the database in a copy of the disk; what a power cut at this step leaves. */
static struct simdisk *
creation_cut(struct simdisk *base, uint32_t page_bytes, uint64_t step)
{
    struct simdisk *disk = simdisk_clone(base, step);
    kiln_options options = engine_options(KILN_CREATE);
    struct engine_cut cut = {.steps_left = step};
    kiln_db *db = NULL;

    options.page_bytes = page_bytes;
    simdisk_hook(disk, engine_cut_hook, &cut);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    simdisk_hook(disk, NULL, NULL);
    db_abandon(db);
    simdisk_free(disk);
    if (cut.disk != NULL)
        simdisk_crash(cut.disk, test_seed() + step);
    return cut.disk;
}

/* Each of the first reads fails once, and the next attempt has nothing against it. */
static uint64_t
creation_reads_fail(struct simdisk *base)
{
    kiln_options options = engine_options(KILN_CREATE);
    uint64_t failures = 0;

    for (uint64_t nth = 1; nth <= 8; nth++) {
        struct simdisk *disk = simdisk_clone(base, nth);
        kiln_db *db = NULL;

        simdisk_fail(disk, SIMDISK_READ, nth, 1, EIO);
        if (engine_try_open(disk, &options, &db) != FTK_OK) {
            failures++;
            simdisk_fail_clear(disk);
            REQUIRE_OK(engine_try_open(disk, &options, &db));
        }
        db_abandon(db);
        simdisk_free(disk);
    }
    return failures;
}

/* Two attempts were cut, in different ways; the log may have an identity that only a note keeps. */
static void
an_attempt_that_cannot_read_a_file_loses_no_identity(void)
{
    struct simdisk *empty = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    struct simdisk *first, *second;
    uint64_t failures = 0;

    for (uint64_t i = 1; (first = creation_cut(empty, 4096, i)) != NULL; i++) {
        for (uint64_t j = 1 + i % 4; (second = creation_cut(first, 8192, j)) != NULL; j += 4) {
            failures += creation_reads_fail(second);
            simdisk_free(second);
        }
        simdisk_free(first);
    }
    simdisk_free(empty);
    CHECK(failures > 100);
}

/* A database is restored where one is being made: it keeps its name. */
static void
restore_hook(void *context, struct simdisk *disk, uint64_t step)
{
    uint64_t *steps_left = context;
    struct ftk_file *file = NULL;

    (void)step;
    if (--*steps_left != 0)
        return;
    simdisk_hook(disk, NULL, NULL);
    if (ftk_file_open(simdisk_disk(disk), "/db/data.kdb", FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE,
                      &file) == FTK_OK)
        CHECK_OK(ftk_file_write(file, "restored", 8, 0));
    ftk_file_close(file);
}

static void
what_is_restored_amid_a_creation_is_not_replaced(void)
{
    uint64_t left = 0, kept = 0;

    for (uint64_t step = 2; left == 0; step++) { /* the first makes the directory */
        struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
        kiln_options options = engine_options(KILN_CREATE);
        kiln_db *db = NULL;
        char found[8];
        ftk_status rc;

        left = step;
        simdisk_hook(disk, restore_hook, &left);
        rc = engine_try_open(disk, &options, &db);
        simdisk_hook(disk, NULL, NULL);
        if (rc == FTK_OK) { /* it had its name before */
            OK(kiln_close(db));
        } else {
            REQUIRE(simdisk_peek(disk, "/db/data.kdb", 0, found, sizeof found));
            CHECK_MEM(found, "restored", sizeof found);
            kept++;
        }
        simdisk_free(disk);
    }
    CHECK(kept > 10);
}

/* ---- two at once ---- */

struct rival {
    uint32_t flags;
    uint64_t steps_left;
    ftk_status status; /* what he got */
};

static ftk_status
key_commit(kiln_db *db, const char *key)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_put(txn, engine_coll(txn, "c"), key, "v"));
    return (ftk_status)kiln_txn_commit(txn);
}

/* He takes the file "lock" for a stale one, removes it, and makes the database, too. */
static void
rival_hook(void *context, struct simdisk *disk, uint64_t step)
{
    struct rival *rival = context;
    kiln_options options = engine_options(KILN_CREATE | rival->flags);
    kiln_db *db = NULL;

    (void)step;
    if (--rival->steps_left != 0)
        return;
    simdisk_hook(disk, NULL, NULL);
    (void)simdisk_disk(disk)->ops->remove(simdisk_disk(disk), NULL, "/db/lock");
    rival->status = engine_try_open(disk, &options, &db);
    if (rival->status == FTK_OK) {
        CHECK_OK(key_commit(db, "his"));
        OK(kiln_close(db));
    }
}

/* False when there were fewer steps. */
static bool
creation_with_a_rival(uint32_t flags, uint64_t step)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    struct rival rival = {.flags = flags, .steps_left = step, .status = FTK_INUSE};
    kiln_options options = engine_options(KILN_CREATE | flags);
    kiln_db *db = NULL;
    kiln_txn *txn;
    kiln_coll coll;
    ftk_status mine;

    simdisk_hook(disk, rival_hook, &rival);
    mine = engine_try_open(disk, &options, &db);
    simdisk_hook(disk, NULL, NULL);
    if (mine == FTK_OK) {
        CHECK_OK(key_commit(db, "mine"));
        OK(kiln_close(db));
    }
    CHECK_MSG(mine == FTK_OK || rival.status == FTK_OK, "step %llu: %s and %s",
              (unsigned long long)step, ftk_status_name(mine), ftk_status_name(rival.status));
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    txn = engine_begin(db, KILN_READ);
    coll = engine_coll(txn, "c");
    CHECK_VALUE(txn, coll, "mine", mine == FTK_OK ? "v" : NULL);
    CHECK_VALUE(txn, coll, "his", rival.status == FTK_OK ? "v" : NULL);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    simdisk_free(disk);
    return rival.steps_left == 0;
}

static void
two_who_make_a_database_at_once_lose_nothing(void)
{
    static const uint32_t flags[] = {0, KILN_EXTERNAL_LOG};

    for (size_t i = 0; i < 2; i++) {
        uint64_t step = 1;
        while (creation_with_a_rival(flags[i], step))
            step++;
        CHECK(step > 10);
    }
}

static void
looking_for_a_database_makes_no_file(void)
{
    static const uint32_t flags[] = {0, KILN_OPEN_READONLY, KILN_EXCLUSIVE, KILN_EXTERNAL_LOG};
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    struct ftk_disk *base = simdisk_disk(disk);
    kiln_db *db = NULL;
    int count = 0;

    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db"));
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        kiln_options options = engine_options(flags[i]);
        STATUS((kiln_status)engine_try_open(disk, &options, &db), KILN_NOTFOUND);
    }
    REQUIRE_OK(test_dir_list(base, "/db", count_name, &count));
    CHECK_EQ(count, 0);
    simdisk_free(disk);
}

/* An open that makes a database and then fails for want of something has made none. */
static void
a_creation_that_was_refused_can_be_made_again(void)
{
    unsigned failed = 0;

    for (int kind = 0; kind <= FTK_FAULT_DESCRIPTOR; kind++) {
        bool refused = true;
        for (uint64_t n = 1; refused; n++) {
            struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
            kiln_options options = engine_options(KILN_CREATE | KILN_EXCLUSIVE);
            kiln_db *db = NULL;
            ftk_fault_arm((enum ftk_fault)kind, n, 1);
            ftk_status rc = engine_try_open(disk, &options, &db);
            refused = ftk_fault_hits((enum ftk_fault)kind) > 0;
            ftk_fault_disarm();
            if (rc != FTK_OK) {
                failed++;
                OK((kiln_status)engine_try_open(disk, &options, &db));
            }
            OK(kiln_close(db));
            simdisk_free(disk);
        }
    }
    CHECK(failed > 50);
}

/* Of an option that does not go with another, and of ones that only tell of an old log. */
static void
a_creation_with_options_that_do_not_fit_makes_nothing(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    uint64_t limit = cache_limit();
    kiln_db *db = NULL;

    options.flags = KILN_CREATE | KILN_EXCLUSIVE | KILN_NO_DIRECT_IO;
    options.page_bytes = 65536;
    options.cache_bytes = 4 << 20;
    STATUS(kiln_open(test_path("db"), &options, &db), KILN_INVALID);
    options.cache_bytes = 64 << 20;
    OK(kiln_open(test_path("db"), &options, &db));
    OK(kiln_close(db));
    options.flags = KILN_CREATE | KILN_EXCLUSIVE | KILN_NO_DIRECT_IO | KILN_WITHOUT_LOG;
    OK(kiln_open(test_path("new"), &options, &db));
    OK(kiln_close(db));
    OK(kiln_cache_limit(limit));
}

TEST_MAIN("engine_creation", TEST(a_creation_that_was_refused_can_be_made_again),
          TEST(a_creation_with_options_that_do_not_fit_makes_nothing),
          TEST(an_attempt_that_cannot_read_a_file_loses_no_identity),
          TEST(what_is_restored_amid_a_creation_is_not_replaced),
          TEST(two_who_make_a_database_at_once_lose_nothing),
          TEST(looking_for_a_database_makes_no_file),
          TEST(a_database_with_its_log_inside_can_be_made_again),
          TEST(a_database_with_its_log_beside_it_can_be_made_again),
          TEST(a_database_with_its_log_far_away_can_be_made_again),
          TEST(a_database_with_a_log_of_the_owners_can_be_made_again),
          TEST(what_a_death_left_can_be_made_again_in_another_way),
          TEST(what_a_failed_open_gave_back_can_be_made_in_another_way),
          TEST(what_a_death_left_and_another_went_on_with_can_be_made_again))
