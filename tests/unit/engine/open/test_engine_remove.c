/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/test_engine_remove.c -- a database is removed: all of it or nothing that
 * one notices, whatever happens meanwhile; nobody else's files. */
#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 300 };
static const char *const places[] = {NULL, "/log", "/db/other"};

static kiln_options
options_of(const char *place, uint32_t flags)
{
    kiln_options options = engine_options(flags);

    options.rfl_dir = place;
    return options;
}

static void
load(kiln_db *db, uint64_t keys)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, "c"), 0, keys, 50));
    OK(kiln_txn_commit(txn));
}

/* Not checkpointed: a part is in the log alone. */
static struct simdisk *
made(const char *place)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = options_of(place, KILN_CREATE);
    kiln_db *db = NULL;

    REQUIRE_OK(engine_try_open(disk, &options, &db));
    load(db, KEYS);
    db_abandon(db);
    return disk;
}

static ftk_status
remove_it(struct simdisk *disk, const char *place, uint32_t flags)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = options_of(place, flags);

    return db_remove("/db", &options, &environment);
}

static uint64_t
keys_in(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint64_t count = 0;
    kiln_coll coll;

    if (kiln_coll_open(txn, "c", 0, &coll) == KILN_OK)
        OK(kiln_coll_count(txn, coll, &count));
    kiln_txn_abort(txn);
    return count;
}

/* It is all there, or nothing is; and then another can be made at the same place. */
static void
judge(struct simdisk *disk, const char *place, const char *how)
{
    kiln_options options = options_of(NULL, 0);
    kiln_db *db = NULL;
    ftk_status rc = engine_try_open(disk, &options, &db);

    CHECK_MSG(rc == FTK_OK || rc == FTK_NOTFOUND, "%s: %s: %s", how, ftk_status_text(rc),
              ftk_error_last()->text);
    if (rc == FTK_OK) {
        CHECK_EQ(keys_in(db), KEYS);
        OK(kiln_close(db));
        REQUIRE_OK(remove_it(disk, place, 0));
    }
    options = options_of(place, KILN_CREATE | KILN_EXCLUSIVE);
    rc = engine_try_open(disk, &options, &db);
    if (rc == FTK_EXISTS) { /* interrupted: it ends first */
        REQUIRE_OK(remove_it(disk, place, 0));
        rc = engine_try_open(disk, &options, &db);
    }
    REQUIRE_MSG(rc == FTK_OK, "%s: another cannot be made: %s", how, ftk_error_last()->text);
    CHECK_EQ(keys_in(db), 0);
    load(db, 10);
    db = engine_reopen(disk, db);
    CHECK_EQ(keys_in(db), 10);
    OK(kiln_close(db));
}

struct cut {
    const char *place;
    unsigned steps;
};

static void
cut_here(void *context, struct simdisk *disk, uint64_t step)
{
    struct cut *cut = context;

    for (unsigned power = 0; power < 12; power++) {
        struct simdisk *left = simdisk_clone(disk, step);
        char how[64];
        if (power != 0)
            simdisk_crash(left, step * 12 + power + test_seed());
        else
            simdisk_kill(left, step);
        snprintf(how, sizeof how, "%s at step %llu", power != 0 ? "power cut" : "kill",
                 (unsigned long long)step);
        judge(left, cut->place, how);
        simdisk_free(left);
    }
    cut->steps++;
}

static void
a_removal_can_end_anywhere(void)
{
    for (unsigned i = 0; i < sizeof places / sizeof *places; i++) {
        struct simdisk *disk = made(places[i]);
        struct cut cut = {.place = places[i]};
        simdisk_hook(disk, cut_here, &cut);
        REQUIRE_OK(remove_it(disk, places[i], 0));
        simdisk_hook(disk, NULL, NULL);
        CHECK(cut.steps > 5);
        CHECK_STATUS(remove_it(disk, NULL, 0), FTK_NOTFOUND);
        judge(disk, places[i], "the end");
        simdisk_free(disk);
    }
}

/* The process dies at the first steps; the next one ends it, or the power fails then. */
static void
a_removal_that_was_interrupted_can_end_anywhere(void)
{
    for (unsigned first = 1; first <= 4; first++) {
        struct simdisk *disk = made("/log");
        struct engine_cut died = {.steps_left = first};
        struct cut cut = {.place = "/log"};
        simdisk_hook(disk, engine_cut_hook, &died);
        REQUIRE_OK(remove_it(disk, "/log", 0));
        simdisk_hook(disk, NULL, NULL);
        REQUIRE(died.disk != NULL);
        simdisk_kill(died.disk, test_seed());
        simdisk_hook(died.disk, cut_here, &cut);
        REQUIRE_OK(remove_it(died.disk, "/log", 0));
        simdisk_free(died.disk);
        simdisk_free(disk);
    }
}

static void
a_removal_that_fails_is_ended_by_the_next(void)
{
    static const enum ftk_fault faults[] = {FTK_FAULT_ALLOC, FTK_FAULT_DESCRIPTOR, FTK_FAULT_READ,
                                            FTK_FAULT_WRITE, FTK_FAULT_SYNC};

    for (unsigned f = 0; f < sizeof faults / sizeof *faults; f++) {
        ftk_status rc = FTK_IO;
        for (uint64_t nth = 1; rc != FTK_OK; nth++) {
            const char *place = places[nth % 3];
            struct simdisk *disk = made(place);
            REQUIRE(nth < 200);
            ftk_fault_arm(faults[f], nth, 1);
            rc = remove_it(disk, place, 0);
            ftk_fault_disarm();
            if (rc != FTK_OK)
                simdisk_crash(disk, nth);
            judge(disk, place, "a fault");
            simdisk_free(disk);
        }
    }
}

/* A log that another database has begun in the same directory since; one that is open; a place that
 * is somebody's already. */
static void
nobody_elses_log_goes(void)
{
    struct db_environment environment = {.manual = true};
    kiln_options options = options_of(NULL, KILN_CREATE);
    struct simdisk *disk = made("/log");
    kiln_db *other = NULL, *db = NULL;

    environment.disk = simdisk_disk(disk);
    REQUIRE_OK(db_open("/other", &options, &environment, &other));
    load(other, 20);
    CHECK_STATUS(remove_it(disk, "/other/rfl", KILN_CREATE), FTK_FOREIGN); /* the next one's */
    options = options_of(NULL, 0);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    CHECK_STATUS(remove_it(disk, NULL, 0), FTK_INUSE);
    CHECK_STATUS(remove_it(disk, NULL, KILN_OPEN_READONLY), FTK_INUSE);
    CHECK_EQ(keys_in(db), KEYS);
    OK(kiln_close(db));
    REQUIRE_OK(remove_it(disk, NULL, KILN_OPEN_READONLY)); /* it could be, and is there */
    REQUIRE_OK(remove_it(disk, "/log", KILN_CREATE));
    CHECK_EQ(keys_in(other), 20);
    OK(kiln_close(other));
    simdisk_free(disk);
}

static ftk_status
file_remove(void *context, const char *name)
{
    return ftk_dir_remove(context, name);
}

/* The log was moved away or lost, and another database has its own in the same directory. */
static void
a_log_in_the_place_of_the_old_one_stays(void)
{
    struct simdisk *disk = made("/log");
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = options_of("/log", KILN_CREATE);
    struct ftk_dir *log = NULL, *own = NULL;
    kiln_db *other = NULL;

    REQUIRE_OK(ftk_dir_open(environment.disk, "/log", &log));
    REQUIRE_OK(ftk_dir_list(log, file_remove, log));
    ftk_dir_close(log);
    REQUIRE_OK(db_open("/other", &options, &environment, &other));
    load(other, 20);
    db_abandon(other); /* what it has is in its log alone */
    CHECK_STATUS(remove_it(disk, "/log", KILN_CREATE), FTK_FOREIGN); /* the next one's, too */
    REQUIRE_OK(ftk_dir_open(environment.disk, "/db", &own));
    REQUIRE_OK(ftk_dir_remove(own, "lock")); /* no fencing token is known: the identity tells */
    ftk_dir_close(own);
    REQUIRE_OK(ftk_dir_open(environment.disk, "/log", &log));
    REQUIRE_OK(ftk_dir_remove(log, "rfl.lock"));
    ftk_dir_close(log);
    REQUIRE_OK(remove_it(disk, "/log", 0));
    options.flags = 0;
    REQUIRE_OK(db_open("/other", &options, &environment, &other));
    CHECK_EQ(keys_in(other), 20);
    OK(kiln_close(other));
    simdisk_free(disk);
}

/* A file of /db in another directory, too. */
static void
copy_file(struct simdisk *disk, const char *from_name, const char *to_name)
{
    struct ftk_disk *base = simdisk_disk(disk);
    struct ftk_file *from = NULL, *to = NULL;
    static uint8_t bytes[1 << 20];
    uint64_t size = 0;

    REQUIRE_OK(ftk_file_open(base, from_name, FTK_OPEN_READ_ONLY, &from));
    REQUIRE_OK(ftk_file_open(base, to_name, FTK_OPEN_CREATE, &to));
    REQUIRE_OK(ftk_file_size(from, &size));
    for (uint64_t at = 0, n; at < size; at += n) {
        n = size - at < sizeof bytes ? size - at : sizeof bytes;
        REQUIRE_OK(ftk_file_read(from, bytes, n, at));
        REQUIRE_OK(ftk_file_write(to, bytes, n, at));
    }
    ftk_file_close(from);
    ftk_file_close(to);
}

static void
check_original(struct simdisk *disk)
{
    kiln_options options = options_of(NULL, 0);
    kiln_db *db = NULL;

    REQUIRE_OK(engine_try_open(disk, &options, &db));
    CHECK_EQ(keys_in(db), KEYS);
    OK(kiln_close(db));
}

/* Both names of the same log: a copy that was never used takes nothing from its original, neither
 * when it is removed, nor when that was interrupted and another one is made in its place. */
static void
a_copy_takes_nothing_from_its_original(void)
{
    static const char *const names[] = {"/copy/data.kdb", "/copy/data.kdb.removed"};

    for (unsigned i = 0; i < 2; i++) {
        struct simdisk *disk = made("/log");
        struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
        kiln_options options = options_of("/log", KILN_CREATE);
        kiln_db *db = NULL;

        REQUIRE_OK(environment.disk->ops->mkdir(environment.disk, NULL, "/copy"));
        copy_file(disk, "/db/data.kdb", names[i]);
        copy_file(disk, "/db/lock", "/copy/lock");
        if (i == 1)
            CHECK_STATUS(db_open("/copy", &options, &environment, &db), FTK_EXISTS);
        options = options_of(NULL, 0);
        REQUIRE_OK(db_remove("/copy", &options, &environment));
        check_original(disk);
        simdisk_free(disk);
    }
}

/* Its log is in the other's directory, and nothing remembers who used that last. */
static void
a_log_that_was_taken_over_stays(void)
{
    struct simdisk *disk = made(NULL);
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = options_of("/db/rfl", KILN_LOG_MOVED);
    struct ftk_dir *own = NULL;
    kiln_db *db = NULL;

    REQUIRE_OK(environment.disk->ops->mkdir(environment.disk, NULL, "/copy"));
    copy_file(disk, "/db/data.kdb", "/copy/data.kdb");
    REQUIRE_OK(db_open("/copy", &options, &environment, &db));
    load(db, KEYS + 10);
    db_abandon(db);
    REQUIRE_OK(ftk_dir_open(environment.disk, "/db", &own));
    REQUIRE_OK(ftk_dir_remove(own, "lock"));
    ftk_dir_close(own);
    REQUIRE_OK(remove_it(disk, NULL, 0));
    options = options_of(NULL, 0);
    REQUIRE_OK(db_open("/copy", &options, &environment, &db));
    CHECK_EQ(keys_in(db), KEYS + 10);
    OK(kiln_close(db));
    simdisk_free(disk);
}

/* Of the names that kiln gives files on the way: with a database in them, or anything else. */
static void
files_of_others_stay(void)
{
    struct simdisk *disk = made(NULL);
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = options_of(NULL, KILN_CREATE);
    struct ftk_file *file = NULL;
    kiln_db *db = NULL;
    uint8_t text[4] = "";

    REQUIRE_OK(environment.disk->ops->mkdir(environment.disk, NULL, "/next"));
    check_original(disk); /* what it has is in data.kdb now */
    copy_file(disk, "/db/data.kdb", "/next/data.kdb.new");
    CHECK_STATUS(db_open("/next", &options, &environment, &db), FTK_FOREIGN);
    options.flags |= KILN_EXTERNAL_LOG;
    CHECK_STATUS(db_open("/next", &options, &environment, &db), FTK_FOREIGN);
    options.flags = 0;
    REQUIRE_OK(environment.disk->ops->mkdir(environment.disk, NULL, "/db2"));
    copy_file(disk, "/next/data.kdb.new", "/db2/data.kdb");
    copy_file(disk, "/db/lock", "/db2/lock");
    options.flags = KILN_OPEN_READONLY | KILN_WITHOUT_LOG;
    REQUIRE_OK(db_open("/db2", &options, &environment, &db));
    CHECK_EQ(keys_in(db), KEYS);
    OK(kiln_close(db));

    REQUIRE_OK(ftk_file_open(environment.disk, "/db/data.kdb.removed", FTK_OPEN_CREATE, &file));
    REQUIRE_OK(ftk_file_write(file, "text", 4, 0));
    ftk_file_close(file);
    CHECK_STATUS(remove_it(disk, NULL, KILN_OPEN_READONLY), FTK_FOREIGN);
    CHECK_STATUS(remove_it(disk, NULL, 0), FTK_FOREIGN);
    check_original(disk);
    REQUIRE_OK(ftk_file_open(environment.disk, "/db/data.kdb.removed", 0, &file));
    REQUIRE_OK(ftk_file_read(file, text, 4, 0));
    CHECK(memcmp(text, "text", 4) == 0);
    ftk_file_close(file);
    simdisk_free(disk);
}

/* Once it is made, a file that lies there is no creation's any more; with a log or without. */
static void
a_creation_that_ended_has_left_nothing(void)
{
    static const uint32_t flags[] = {KILN_CREATE, KILN_CREATE | KILN_EXTERNAL_LOG};

    for (unsigned i = 0; i < 2; i++) {
        struct simdisk *disk = simdisk_new(NULL);
        struct ftk_disk *base = simdisk_disk(disk);
        kiln_options options = options_of(NULL, flags[i]);
        struct ftk_file *file = NULL;
        kiln_db *db = NULL;
        REQUIRE_OK(engine_try_open(disk, &options, &db));
        db_abandon(db);
        REQUIRE_OK(base->ops->rename(base, NULL, "/db/data.kdb", "/db/aside"));
        REQUIRE_OK(ftk_file_open(base, "/db/data.kdb.new", FTK_OPEN_CREATE, &file));
        REQUIRE_OK(ftk_file_write(file, "text", 4, 0));
        ftk_file_close(file);
        CHECK_STATUS(engine_try_open(disk, &options, &db), FTK_FOREIGN);
        simdisk_free(disk);
    }
}

/* ---- made, used and removed again and again, and interrupted anywhere ---- */

struct life {
    struct simdisk *disk;
    bool there;
    uint64_t keys;
};

/* Run one call on it; perhaps it ends at some step, with the process or with the power. */
static void
step(struct life *life, const char *place, bool makes, struct ftk_random *random)
{
    struct engine_cut cut = {.steps_left = 1 + ftk_random_below(random, 60)};
    kiln_options options = options_of(place, KILN_CREATE);
    bool interrupted = ftk_random_below(random, 4) != 0;
    kiln_db *db = NULL;
    ftk_status rc;

    options.page_bytes = ftk_random_below(random, 2) == 0 ? 4096 : 8192;
    if (interrupted)
        simdisk_hook(life->disk, engine_cut_hook, &cut);
    if (makes) {
        rc = engine_try_open(life->disk, &options, &db);
        db_abandon(db);
        CHECK_MSG(rc == FTK_OK || rc == FTK_EXISTS, "create: %s", ftk_error_last()->text);
    } else {
        rc = remove_it(life->disk, place, 0);
        CHECK_MSG(rc == FTK_OK || rc == FTK_NOTFOUND, "remove: %s", ftk_error_last()->text);
    }
    simdisk_hook(life->disk, NULL, NULL);
    if (cut.disk == NULL)
        return;
    simdisk_free(life->disk);
    life->disk = cut.disk;
    if (ftk_random_below(random, 2) == 0)
        simdisk_kill(life->disk, ftk_random_next(random));
    else
        simdisk_crash(life->disk, ftk_random_next(random));
}

/* All that it had is there, or nothing; the next one begins with nothing. */
static void
look(struct life *life, bool made)
{
    kiln_options options = options_of(NULL, 0);
    kiln_db *db = NULL;
    ftk_status rc = engine_try_open(life->disk, &options, &db);

    REQUIRE_MSG(rc == FTK_OK || rc == FTK_NOTFOUND, "%s: %s", ftk_status_text(rc),
                ftk_error_last()->text);
    if (rc == FTK_OK) {
        uint64_t keys = keys_in(db);
        CHECK_MSG(keys == life->keys && (life->there || made), "%llu keys, not %llu",
                  (unsigned long long)keys, (unsigned long long)life->keys);
        if (keys == 0)
            load(db, KEYS);
        db_abandon(db);
    }
    life->there = rc == FTK_OK;
    life->keys = life->there ? KEYS : 0;
}

static void
it_is_all_there_or_nothing_is(void)
{
    struct ftk_random random = test_random();
    uint64_t rounds = test_rounds(40);

    for (uint64_t round = 0; round < rounds; round++) {
        const char *place = places[round % 3];
        struct life life = {.disk = simdisk_new(NULL)};
        for (unsigned i = 0; i < 12; i++) {
            bool makes = ftk_random_below(&random, 2) == 0;
            step(&life, place, makes, &random);
            look(&life, makes);
        }
        judge(life.disk, place, "many lives");
        simdisk_free(life.disk);
    }
}

TEST_MAIN("engine_remove", TEST(a_removal_can_end_anywhere),
          TEST(a_removal_that_was_interrupted_can_end_anywhere),
          TEST(a_removal_that_fails_is_ended_by_the_next), TEST(nobody_elses_log_goes),
          TEST(a_log_in_the_place_of_the_old_one_stays),
          TEST(a_copy_takes_nothing_from_its_original), TEST(a_log_that_was_taken_over_stays),
          TEST(files_of_others_stay), TEST(a_creation_that_ended_has_left_nothing),
          TEST(it_is_all_there_or_nothing_is))
