/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/open/test_engine_log_place.c -- the log's place is remembered; a log that is
 * missing is said, and never replaced in silence.
 */
#include <errno.h>
#include <stdlib.h>

#include "ftk/mem.h"
#include "rfl/rfl.h"
#include "tests/unit/engine/engine_testing.h"

static kiln_status
try_open(struct simdisk *disk, const char *path, uint32_t flags, const char *logs, kiln_db **db_out)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = engine_options(flags);

    options.rfl_dir = logs;
    return (kiln_status)db_open(path, &options, &environment, db_out);
}

static void
commit(kiln_db *db, const char *key)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_put(txn, engine_coll(txn, "c"), key, "v"));
    OK(kiln_txn_commit(txn));
}

/* With a directory beside the database's. */
static struct simdisk *
disk_new(void)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});

    REQUIRE_OK(simdisk_disk(disk)->ops->mkdir(simdisk_disk(disk), NULL, "/dir"));
    return disk;
}

/* Opens, looks for the keys ("a b c"; one with a '!' before it must not be there), closes. */
static void
expect_at(struct simdisk *disk, const char *path, uint32_t flags, const char *logs,
          const char *keys)
{
    char words[64], *rest = words, *word;
    kiln_db *db = NULL;
    kiln_txn *txn;
    kiln_coll coll;

    OK(try_open(disk, path, flags, logs, &db));
    txn = engine_begin(db, KILN_READ);
    coll = engine_coll(txn, "c");
    snprintf(words, sizeof words, "%s", keys);
    while ((word = strsep(&rest, " ")) != NULL) {
        if (*word == '!')
            CHECK_VALUE(txn, coll, word + 1, NULL);
        else
            CHECK_VALUE(txn, coll, word, "v");
    }
    kiln_txn_abort(txn);
    engine_check(db);
    OK(kiln_close(db));
}

static void
expect(struct simdisk *disk, uint32_t flags, const char *keys)
{
    expect_at(disk, "/db", flags, NULL, keys);
}

/* /db with key "a" in data.kdb; "b" in the log alone when it is not closed. */
static struct simdisk *
disk_with(const char *logs, bool closed)
{
    struct simdisk *disk = disk_new();
    kiln_db *db = NULL;

    OK(try_open(disk, "/db", KILN_CREATE, logs, &db));
    commit(db, "a");
    OK(kiln_checkpoint(db));
    commit(db, "b");
    if (closed) {
        OK(kiln_close(db));
        return disk;
    }
    simdisk_kill(disk, test_seed());
    db_abandon(db);
    return disk;
}

static ftk_status
keep_name(void *context, const char *name)
{
    char(*names)[16][64] = context;

    for (int i = 0; i < 16; i++)
        if ((*names)[i][0] == 0) {
            snprintf((*names)[i], 64, "%s", name);
            return FTK_OK;
        }
    return FTK_TRUNCATED;
}

static void
directory_remove(struct simdisk *disk, const char *path)
{
    struct ftk_disk *base = simdisk_disk(disk);
    char names[16][64] = {{0}}, file[1200];

    REQUIRE_OK(test_dir_list(base, path, keep_name, &names));
    for (int i = 0; i < 16 && names[i][0] != 0; i++) {
        snprintf(file, sizeof file, "%s/%s", path, names[i]);
        REQUIRE_OK(base->ops->remove(base, NULL, file));
    }
    REQUIRE_OK(base->ops->remove(base, NULL, path));
}

struct numbers {
    uint64_t low, high; /* of the segments */
};

static ftk_status
number_keep(void *context, const char *name)
{
    struct numbers *numbers = context;
    char *end;
    uint64_t number = strtoull(name, &end, 16);

    if (strcmp(end, ".rfl") != 0)
        return FTK_OK;
    numbers->low = number < numbers->low ? number : numbers->low;
    numbers->high = number > numbers->high ? number : numbers->high;
    return FTK_OK;
}

static struct numbers
numbers_of(struct simdisk *disk)
{
    struct numbers numbers = {UINT64_MAX, 0};

    REQUIRE_OK(test_dir_list(simdisk_disk(disk), "/db/rfl", number_keep, &numbers));
    return numbers;
}

static void
rename_to(struct simdisk *disk, const char *from, const char *to)
{
    REQUIRE_OK(simdisk_disk(disk)->ops->rename(simdisk_disk(disk), NULL, from, to));
}

/* ---- a log that is missing ------------------------------------------------------------------- */

static void
missing_log_is_corrupt_whatever_the_flags(void)
{
    static const uint32_t flags[] = {0, KILN_CREATE, KILN_OPEN_READONLY};

    for (int closed = 0; closed < 2; closed++) {
        for (int empty = 0; empty < 2; empty++) {
            struct simdisk *disk = disk_with(NULL, closed != 0);
            kiln_db *db = NULL;

            directory_remove(disk, "/db/rfl");
            if (empty)
                REQUIRE_OK(simdisk_disk(disk)->ops->mkdir(simdisk_disk(disk), NULL, "/db/rfl"));
            for (size_t i = 0; i < 3; i++) {
                STATUS(try_open(disk, "/db", flags[i], NULL, &db), KILN_CORRUPT);
                CHECK_HAS(kiln_error_last()->text, "no log in /db/rfl");
                CHECK_HAS(kiln_error_last()->text, closed ? "nothing is lost" : "--accept-loss");
                CHECK_HAS(kiln_error_last()->text, "kiln recover --without-log");
            }
            simdisk_free(disk);
        }
    }
}

static void
after_a_clean_close_the_database_goes_on_without_it(void)
{
    struct simdisk *disk = disk_with(NULL, true);
    kiln_db *db = NULL;

    directory_remove(disk, "/db/rfl");
    expect(disk, KILN_WITHOUT_LOG | KILN_OPEN_READONLY, "a b");
    expect(disk, KILN_WITHOUT_LOG, "a b");
    OK(try_open(disk, "/db", 0, NULL, &db)); /* and from then on as ever */
    commit(db, "c");
    simdisk_crash_as(disk, SIMDISK_NONE, test_seed());
    db_abandon(db);
    expect(disk, 0, "a b c");
    simdisk_free(disk);
}

/* An archive has segments by their names: one that came again would be written over the old one. */
static void
segments_of_the_new_log_have_names_that_none_had_before(void)
{
    struct simdisk *disk = disk_with(NULL, true);

    for (int times = 0; times < 3; times++) {
        struct numbers before = numbers_of(disk), after;

        directory_remove(disk, "/db/rfl");
        expect(disk, KILN_WITHOUT_LOG, "a b");
        after = numbers_of(disk);
        CHECK(before.high > 0 && after.low != UINT64_MAX);
        CHECK(after.low > before.high);
        expect(disk, 0, "a b");
    }
    simdisk_free(disk);
}

static void
not_closed_cleanly_it_takes_a_stronger_word(void)
{
    struct simdisk *disk = disk_with(NULL, false);
    kiln_db *db = NULL;

    directory_remove(disk, "/db/rfl");
    STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db), KILN_CORRUPT);
    STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG | KILN_OPEN_READONLY, NULL, &db), KILN_CORRUPT);
    STATUS(try_open(disk, "/db", KILN_ACCEPT_LOSS, NULL, &db), KILN_CORRUPT);
    expect(disk, KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS, "a !b");
    expect(disk, 0, "a !b");
    simdisk_free(disk);
}

/* What passes: the next try may succeed, and so may the old log's return. */
static const struct {
    unsigned ops; /* enum simdisk_op; 0: memory */
    int os_errno;
} shortages[] = {
    {0, 0}, {SIMDISK_ALLOCATE, ENOSPC}, {SIMDISK_OPEN, EMFILE}, {SIMDISK_NAMES, EACCES}};

static bool
new_log_is_there(struct simdisk *disk)
{
    struct ftk_dir *home = NULL;
    bool there = false;

    if (ftk_dir_open(simdisk_disk(disk), "/db/rfl", &home) != FTK_OK)
        return false;
    REQUIRE_OK(rfl_is_in(home, &there));
    ftk_dir_close(home);
    return there;
}

/* The nth time; false when nothing was refused any more. */
static bool
replacement_fails(size_t shortage, uint64_t n, uint64_t times, bool closed)
{
    struct simdisk *disk = disk_with(NULL, closed);
    uint32_t flags = KILN_WITHOUT_LOG | (closed ? 0 : KILN_ACCEPT_LOSS);
    kiln_db *db = NULL;
    kiln_status status;

    rename_to(disk, "/db/rfl", "/old");
    if (shortages[shortage].ops == 0)
        ftk_fault_arm(FTK_FAULT_ALLOC, n, times);
    else
        simdisk_fail(disk, shortages[shortage].ops, n, times, shortages[shortage].os_errno);
    status = try_open(disk, "/db", flags, NULL, &db);
    ftk_fault_disarm();
    simdisk_fail_clear(disk);
    if (status == KILN_OK) {
        OK(kiln_close(db));
        simdisk_free(disk);
        return false;
    }
    if (new_log_is_there(disk)) { /* it was made, and what failed came after that */
        expect(disk, 0, closed ? "a b" : "a !b");
    } else {
        if (simdisk_disk(disk)->ops->rename(simdisk_disk(disk), NULL, "/db/rfl", "/begun") !=
            FTK_OK)
            CHECK_EQ(ftk_error_last()->status, FTK_NOTFOUND);
        rename_to(disk, "/old", "/db/rfl");
        expect(disk, 0, "a b");
    }
    simdisk_free(disk);
    return true;
}

static void
replacement_that_fails_leaves_the_old_log_its_place(void)
{
    for (size_t shortage = 0; shortage < sizeof shortages / sizeof *shortages; shortage++) {
        for (int way = 0; way < 4; way++) {
            uint64_t n = 1, times = way < 2 ? 1 : UINT64_MAX;
            if (times > 1 && shortages[shortage].ops == 0)
                continue; /* to take it back takes memory */
            while (n < 5000 && replacement_fails(shortage, n, times, way % 2 == 0))
                n++;
            CHECK(n > 1 && n < 5000);
        }
    }
}

struct settler {
    uint64_t steps_left;
    kiln_status status;
};

/* Another database begins its log in the directory. */
static void
settler_hook(void *context, struct simdisk *disk, uint64_t step)
{
    struct settler *settler = context;
    kiln_db *db = NULL;

    (void)step;
    if (--settler->steps_left != 0)
        return;
    simdisk_hook(disk, NULL, NULL);
    settler->status = try_open(disk, "/other", KILN_CREATE, "/logs", &db);
    if (settler->status == KILN_OK)
        OK(kiln_close(db));
}

/* The new log is to begin where somebody else comes first: the old one is still good. */
static bool
replacement_meets_another(uint64_t step)
{
    struct settler settler = {.steps_left = step, .status = KILN_OK};
    struct simdisk *disk = disk_with("/logs", false);
    kiln_db *db = NULL;
    kiln_status status;

    rename_to(disk, "/logs", "/old");
    simdisk_hook(disk, settler_hook, &settler);
    status = try_open(disk, "/db", KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS, NULL, &db);
    simdisk_hook(disk, NULL, NULL);
    if (status == KILN_OK) {
        OK(kiln_close(db));
        expect(disk, 0, "a !b");
    } else {
        CHECK_EQ(settler.status, KILN_OK);
        OK(try_open(disk, "/other", 0, NULL, &db));
        OK(kiln_close(db));
        rename_to(disk, "/logs", "/taken");
        rename_to(disk, "/old", "/logs");
        expect(disk, 0, "a b");
    }
    simdisk_free(disk);
    return settler.steps_left == 0;
}

static void
replacement_where_another_log_begins_changes_nothing(void)
{
    uint64_t step = 1;

    while (replacement_meets_another(step))
        step++;
    CHECK(step > 10);
}

static void
replacement_without_a_place_changes_nothing(void)
{
    struct simdisk *disk = disk_with("/dir/logs", false);
    kiln_db *db = NULL;

    rename_to(disk, "/dir", "/away");
    STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS, NULL, &db), KILN_NOTFOUND);
    rename_to(disk, "/away", "/dir");
    expect(disk, 0, "a b");
    simdisk_free(disk);
}

/* The nth sync of an open that begins a new log fails, and in the next one the power, at each step:
 * the database still knows its log.  False when no sync failed any more. */
static bool
new_log_is_known(struct simdisk *base, uint64_t nth, uint64_t seed)
{
    struct engine_cut cut;
    kiln_db *db = NULL;
    ftk_status rc;

    for (uint64_t step = 1;; step++) {
        struct simdisk *disk = simdisk_clone(base, seed + step);

        simdisk_fail(disk, SIMDISK_SYNC, nth, 1, EIO);
        if (try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db) == KILN_OK) {
            db_abandon(db);
            simdisk_free(disk);
            return false;
        }
        simdisk_fail_clear(disk);
        cut = (struct engine_cut){.steps_left = step};
        simdisk_hook(disk, engine_cut_hook, &cut);
        if (try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db) == KILN_OK)
            db_abandon(db);
        simdisk_hook(disk, NULL, NULL);
        simdisk_free(disk);
        if (cut.disk == NULL)
            return true;
        simdisk_crash_as(cut.disk, SIMDISK_NONE, step);
        rc = (ftk_status)try_open(cut.disk, "/db", KILN_WITHOUT_LOG, NULL, &db);
        if (rc == FTK_EXISTS)
            rc = (ftk_status)try_open(cut.disk, "/db", 0, NULL, &db);
        REQUIRE_MSG(rc == FTK_OK, "sync %llu, then a cut at step %llu: %s", (unsigned long long)nth,
                    (unsigned long long)step, ftk_error_last()->text);
        db_abandon(db);
        simdisk_free(cut.disk);
    }
}

static void
new_log_is_known_after_a_failed_sync_and_a_power_cut(void)
{
    struct simdisk *disk = disk_with(NULL, true);
    struct ftk_disk *base = simdisk_disk(disk);
    uint64_t nth = 1, seed = test_seed();

    REQUIRE_OK(base->ops->remove(base, NULL, "/db/rfl/0000000000000002.rfl")); /* rfl.lock stays */
    REQUIRE_OK(test_dir_sync(base, "/db/rfl"));
    while (new_log_is_known(disk, nth, seed)) /* a sync that fails loses some writes, or none */
        if (++seed % 8 == 0)
            nth++;
    CHECK(nth > 5);
    simdisk_free(disk);
}

/* The note of a close is struck out before anything can be in the log alone. */
static void
note_of_an_earlier_close_does_not_count(void)
{
    for (int committed = 1; committed < 3; committed++) {
        struct simdisk *disk = disk_with(NULL, true);
        kiln_db *db = NULL;

        OK(try_open(disk, "/db", 0, NULL, &db));
        commit(db, "c");
        if (committed == 2)
            OK(kiln_checkpoint(db));
        simdisk_crash_as(disk, SIMDISK_NONE, test_seed());
        db_abandon(db);
        directory_remove(disk, "/db/rfl");
        STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db), KILN_CORRUPT);
        expect(disk, KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS, committed == 2 ? "a b c" : "a b !c");
        simdisk_free(disk);
    }
}

static void
note_is_believed_only_when_it_is_whole_and_of_this_database(void)
{
    for (uint64_t offset = 0; offset < CLOSE_NOTE_BYTES; offset += 3) {
        struct simdisk *disk = disk_with(NULL, true);
        kiln_db *db = NULL;

        directory_remove(disk, "/db/rfl");
        REQUIRE(simdisk_flip(disk, "/db/lock", offset, 0x10));
        STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db), KILN_CORRUPT);
        if (offset == 0) { /* and without the file */
            REQUIRE_OK(simdisk_disk(disk)->ops->remove(simdisk_disk(disk), NULL, "/db/lock"));
            STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db), KILN_CORRUPT);
        }
        simdisk_free(disk);
    }
}

static void
log_that_is_there_is_not_thrown_away(void)
{
    for (int closed = 0; closed < 2; closed++) {
        struct simdisk *disk = disk_with(NULL, closed != 0);
        kiln_db *db = NULL;

        STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS, NULL, &db), KILN_EXISTS);
        expect(disk, 0, "a b");
        simdisk_free(disk);
    }
}

static void
old_log_that_turns_up_later_is_refused(void)
{
    struct simdisk *disk = disk_with(NULL, false);
    kiln_db *db = NULL;

    rename_to(disk, "/db/rfl", "/old");
    expect(disk, KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS, "a !b");
    OK(try_open(disk, "/db", 0, NULL, &db));
    commit(db, "c");
    OK(kiln_close(db));
    rename_to(disk, "/db/rfl", "/new");
    rename_to(disk, "/old", "/db/rfl");
    STATUS(try_open(disk, "/db", 0, NULL, &db), KILN_FOREIGN);
    STATUS(try_open(disk, "/db", KILN_CREATE, NULL, &db), KILN_FOREIGN);
    STATUS(try_open(disk, "/db", KILN_OPEN_READONLY, NULL, &db), KILN_FOREIGN);
    STATUS(try_open(disk, "/db", KILN_LOG_MOVED, "/db/rfl", &db), KILN_CORRUPT);
    rename_to(disk, "/db/rfl", "/old");
    rename_to(disk, "/new", "/db/rfl");
    expect(disk, 0, "a !b c");
    simdisk_free(disk);
}

struct replacing {
    struct simdisk **clones;
    size_t count;
};

static void
clone_after_step(void *context, struct simdisk *disk, uint64_t step)
{
    struct replacing *replacing = context;

    replacing->clones = realloc(replacing->clones, (replacing->count + 1) * sizeof(void *));
    replacing->clones[replacing->count++] = simdisk_clone(disk, test_seed() + step);
}

/* Cut the power at each step of the way on: it can be gone again, and nothing is lost. */
static void
power_cut_on_the_way_leaves_the_way(void)
{
    struct simdisk *disk = disk_with(NULL, true);
    struct replacing replacing = {NULL, 0};
    kiln_db *db = NULL;

    directory_remove(disk, "/db/rfl");
    simdisk_hook(disk, clone_after_step, &replacing);
    OK(try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db));
    simdisk_hook(disk, NULL, NULL);
    OK(kiln_close(db));
    CHECK(replacing.count > 5);
    for (size_t i = 0; i < replacing.count; i++) {
        struct simdisk *after = replacing.clones[i];
        simdisk_crash(after, test_seed() + i);
        kiln_status rc = try_open(after, "/db", 0, NULL, &db);
        if (rc == KILN_CORRUPT)
            rc = try_open(after, "/db", KILN_WITHOUT_LOG, NULL, &db);
        CHECK_MSG(rc == KILN_OK, "step %d: %s", (int)i, kiln_error_last()->text);
        if (rc == KILN_OK) {
            OK(kiln_close(db));
            expect(after, 0, "a b");
        }
        simdisk_free(after);
    }
    free(replacing.clones);
    simdisk_free(disk);
}

static void
close_that_cannot_leave_a_note_is_a_close(void)
{
    struct simdisk *disk = disk_new();
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t syncs;

    commit(db, "a");
    OK(kiln_checkpoint(db));
    OK(kiln_close(db));
    db = engine_open(disk, 0);
    commit(db, "b");
    syncs = simdisk_count(disk, SIMDISK_SYNC);
    OK(kiln_close(db));
    syncs = simdisk_count(disk, SIMDISK_SYNC) - syncs;
    CHECK(syncs > 0);
    db = engine_open(disk, 0);
    commit(db, "c");
    simdisk_fail(disk, SIMDISK_SYNC, syncs, 1, EIO); /* the note's is the last */
    CHECK_OK(kiln_close(db));
    simdisk_fail_clear(disk);
    db = engine_open(disk, 0);
    engine_end(disk, db);
}

/* ---- where it is ----------------------------------------------------------------------------- */

static void
place_is_remembered(void)
{
    static const char *const ways[] = {"/log", "log/", "./log/.", "/db/log", "/db/rfl", "/db"};

    for (size_t i = 0; i < sizeof ways / sizeof ways[0]; i++) {
        for (int closed = 0; closed < 2; closed++) {
            struct simdisk *disk = disk_with(ways[i], closed != 0);

            expect(disk, KILN_OPEN_READONLY, "a b");
            expect(disk, 0, "a b");
            expect_at(disk, "/db", 0, ways[i], "a b");
            simdisk_free(disk);
        }
    }
}

static void
place_is_told(void)
{
    static const char *const places[][2] = {
        {NULL, "/db/rfl"}, {"/log", "/log"}, {"/db/log", "/db/log"}, {"/db", "/db/."}};
    struct simdisk *disk;
    kiln_db *db = NULL;

    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        disk = disk_with(places[i][0], true);
        OK(try_open(disk, "/db", KILN_OPEN_READONLY, NULL, &db));
        CHECK_STR(kiln_rfl_dir(db), places[i][1]);
        OK(kiln_close(db));
        simdisk_free(disk);
    }
    disk = disk_new();
    OK(try_open(disk, "/db", KILN_CREATE | KILN_EXTERNAL_LOG, "/log", &db));
    CHECK(kiln_rfl_dir(db) == NULL);
    OK(kiln_close(db));
    simdisk_free(disk);
}

static void
wrong_place_is_an_error(void)
{
    struct simdisk *disk = disk_with("/log", false), *plain = disk_with(NULL, false);
    kiln_db *db = NULL;

    STATUS(try_open(disk, "/db", 0, "/none", &db), KILN_INVALID);
    CHECK_HAS(kiln_error_last()->text, "/log");
    CHECK_HAS(kiln_error_last()->text, "/none");
    STATUS(try_open(disk, "/db", KILN_CREATE, "/db", &db), KILN_INVALID);
    STATUS(try_open(disk, "/db", KILN_OPEN_READONLY, "/none", &db), KILN_INVALID);
    expect(disk, 0, "a b");
    STATUS(try_open(plain, "/db", 0, "/log", &db), KILN_INVALID);
    STATUS(try_open(plain, "/db", KILN_LOG_MOVED, "/log", &db), KILN_CORRUPT);
    STATUS(try_open(plain, "/db", KILN_LOG_MOVED, NULL, &db), KILN_INVALID);
    expect_at(plain, "/db", 0, "/db/rfl", "a b"); /* said although it is the usual one */
    simdisk_free(disk);
    simdisk_free(plain);
}

static void
moved_log_is_found_once_it_was_said(void)
{
    for (int from = 0; from < 2; from++) {
        struct simdisk *disk = disk_with(from == 0 ? "/log" : NULL, false);
        kiln_db *db = NULL;

        rename_to(disk, from == 0 ? "/log" : "/db/rfl", "/moved");
        STATUS(try_open(disk, "/db", 0, NULL, &db), KILN_CORRUPT);
        STATUS(try_open(disk, "/db", 0, "/moved", &db), KILN_INVALID);
        OK(try_open(disk, "/db", KILN_LOG_MOVED, "/moved", &db));
        commit(db, "c");
        simdisk_crash_as(disk, SIMDISK_NONE, test_seed()); /* at once it is for good */
        db_abandon(db);
        REQUIRE_OK(test_dir_sync(simdisk_disk(disk), "/"));
        expect(disk, 0, "a b c");
        simdisk_free(disk);
    }
}

static void
log_inside_the_database_moves_with_it(void)
{
    static const char *const ways[] = {"/db/wal", "/db/rfl", "/db", NULL};

    for (size_t i = 0; i < sizeof ways / sizeof ways[0]; i++) {
        struct simdisk *disk = disk_with(ways[i], false);

        rename_to(disk, "/db", "/elsewhere");
        expect_at(disk, "/elsewhere", 0, NULL, "a b");
        simdisk_free(disk);
    }
}

static void
place_too_long_to_be_remembered_is_refused(void)
{
    struct simdisk *disk = disk_new();
    struct ftk_disk *base = simdisk_disk(disk);
    char path[1200] = "", name[202];
    kiln_db *db = NULL;

    memset(name, 'n', sizeof name);
    name[0] = '/';
    name[201] = 0;
    for (int i = 0; i < 4; i++) {
        strcat(path, name);
        REQUIRE_OK(base->ops->mkdir(base, NULL, path));
    }
    strcat(path, name);
    OK(try_open(disk, "/db", KILN_CREATE, path, &db)); /* 1005 bytes */
    commit(db, "a");
    OK(kiln_close(db));
    expect(disk, 0, "a");
    name[20] = 0; /* 1025 */
    strcat(path, name);
    STATUS(try_open(disk, "/db2", KILN_CREATE, path, &db), KILN_TOOBIG);
    path[1024] = 0; /* and what just fits */
    OK(try_open(disk, "/db2", KILN_CREATE, path, &db));
    commit(db, "b");
    OK(kiln_close(db));
    expect_at(disk, "/db2", 0, NULL, "b");
    simdisk_free(disk);
}

/* A file of a backup, say: it is whole and of this database, and its checkpoint is not the last. */
static void
note_that_comes_back_from_an_earlier_close_does_not_count(void)
{
    struct simdisk *disk = disk_with(NULL, true);
    uint8_t note[CLOSE_NOTE_BYTES];
    kiln_db *db = NULL;

    REQUIRE(simdisk_peek(disk, "/db/lock", 0, note, sizeof note));
    OK(try_open(disk, "/db", 0, NULL, &db));
    commit(db, "c");
    OK(kiln_checkpoint(db));
    commit(db, "d");
    simdisk_crash_as(disk, SIMDISK_NONE, test_seed());
    db_abandon(db);
    directory_remove(disk, "/db/rfl");
    REQUIRE(simdisk_poke(disk, "/db/lock", 0, note, sizeof note));
    STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG, NULL, &db), KILN_CORRUPT);
    simdisk_free(disk);
}

static void
file_copy(struct simdisk *disk, const char *from, const char *to)
{
    struct ftk_disk *base = simdisk_disk(disk);
    struct ftk_file *in = NULL, *out = NULL;
    uint64_t size = 0;

    REQUIRE_OK(ftk_file_open(base, from, 0, &in));
    REQUIRE_OK(ftk_file_open(base, to, FTK_OPEN_CREATE, &out));
    REQUIRE_OK(ftk_file_size(in, &size));
    uint8_t *bytes = malloc(size + 1);
    REQUIRE_OK(ftk_file_read(in, bytes, size, 0));
    REQUIRE_OK(ftk_file_write(out, bytes, size, 0));
    free(bytes);
    ftk_file_close(in);
    ftk_file_close(out);
}

/* "a b" in /db, closed or killed, and its copy, which name one log. */
static struct simdisk *
disk_with_twins(bool closed)
{
    struct simdisk *disk = disk_with("/log", closed);

    REQUIRE_OK(simdisk_disk(disk)->ops->mkdir(simdisk_disk(disk), NULL, "/copy"));
    file_copy(disk, "/db/data.kdb", "/copy/data.kdb");
    file_copy(disk, "/db/lock", "/copy/lock");
    return disk;
}

/* The copy has "c" since, the log too unless it has gone further. */
static struct simdisk *
disk_with_copy(bool closed, bool released)
{
    struct simdisk *disk = disk_with_twins(closed);
    kiln_db *db = NULL;

    OK(try_open(disk, "/copy", 0, NULL, &db));
    commit(db, "c");
    for (int i = 0; released && i < 8; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        OK(engine_series(txn, engine_coll(txn, "more"), 0, 3000, 1000));
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
    }
    if (released)
        OK(kiln_close(db));
    else
        db_abandon(db); /* a close would let the log go */
    return disk;
}

/* Nobody's experiments with a copy appear in the original. */
static void
commits_of_a_copy_are_not_taken_in_silence(void)
{
    for (int released = 0; released < 2; released++) {
        struct simdisk *disk = disk_with_copy(true, released != 0);
        kiln_db *db = NULL;

        STATUS(try_open(disk, "/db", 0, NULL, &db), KILN_FOREIGN);
        STATUS(try_open(disk, "/db", KILN_OPEN_READONLY, "/log", &db), KILN_FOREIGN);
        CHECK_HAS(kiln_error_last()->text, "--log-moved");
        CHECK_HAS(kiln_error_last()->text, "--without-log");
        expect_at(disk, "/copy", 0, NULL, "a b c");
        STATUS(try_open(disk, "/db", KILN_WITHOUT_LOG | KILN_LOG_MOVED, "/log", &db),
               released ? KILN_CORRUPT : KILN_EXISTS);
        expect_at(disk, "/db", KILN_WITHOUT_LOG | KILN_LOG_MOVED, "/own", "a b !c");
        OK(try_open(disk, "/db", 0, "/own", &db));
        commit(db, "d");
        OK(kiln_close(db));
        expect_at(disk, "/copy", 0, "/log", "a b c !d");
        expect(disk, 0, "a b !c d");
        simdisk_free(disk);
    }
}

/* An older state of the directory beside the newest log: what that has is wanted. */
static void
commits_of_a_copy_are_taken_when_that_is_said(void)
{
    for (int closed = 0; closed < 2; closed++) {
        struct simdisk *disk = disk_with_copy(closed != 0, false);
        kiln_db *db = NULL;

        STATUS(try_open(disk, "/db", 0, NULL, &db), KILN_FOREIGN);
        expect_at(disk, "/db", KILN_LOG_MOVED, "/log", "a b c");
        expect(disk, 0, "a b c");
        STATUS(try_open(disk, "/copy", 0, NULL, &db), KILN_FOREIGN);
        simdisk_free(disk);
    }
}

/* A log that was copied into its database's own directory, with the token of another life. */
static void
a_log_that_was_taken_in_stays_its_owners(void)
{
    struct simdisk *disk = disk_with_copy(true, false);
    struct ftk_disk *base = simdisk_disk(disk);
    char names[16][64] = {{0}}, from[1200], to[1200];

    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db/rfl"));
    REQUIRE_OK(test_dir_list(base, "/log", keep_name, &names));
    for (int i = 0; i < 16 && names[i][0] != 0; i++) {
        snprintf(from, sizeof from, "/log/%s", names[i]);
        snprintf(to, sizeof to, "/db/rfl/%s", names[i]);
        file_copy(disk, from, to);
    }
    expect_at(disk, "/db", KILN_LOG_MOVED, "/db/rfl", "a b c");
    expect(disk, 0, "a b c");
    expect(disk, 0, "a b c");
    expect_at(disk, "/copy", 0, NULL, "a b c");
    simdisk_free(disk);
}

/* A creation dies, and its directory is copied; the first of the two that is made has the log. */
static bool
half_made_copy_is_refused(uint64_t step, bool closed)
{
    static const char *const files[] = {"data.kdb.new", "data.kdb", "lock"};
    struct engine_cut cut = {.steps_left = step};
    struct simdisk *disk = disk_new();
    char from[64], to[64];
    kiln_db *db = NULL;
    struct ftk_identity there;

    simdisk_hook(disk, engine_cut_hook, &cut);
    OK(try_open(disk, "/db", KILN_CREATE, "/log", &db));
    simdisk_hook(disk, NULL, NULL);
    db_abandon(db);
    simdisk_free(disk);
    if (cut.disk == NULL)
        return false;
    simdisk_kill(cut.disk, step);
    REQUIRE_OK(simdisk_disk(cut.disk)->ops->mkdir(simdisk_disk(cut.disk), NULL, "/copy"));
    for (size_t i = 0; i < 3; i++) {
        struct ftk_disk *base = simdisk_disk(cut.disk);
        snprintf(from, sizeof from, "/db/%s", files[i]);
        snprintf(to, sizeof to, "/copy/%s", files[i]);
        if (base->ops->identify(base, NULL, from, &there) == FTK_OK)
            file_copy(cut.disk, from, to);
    }
    OK(try_open(cut.disk, "/db", KILN_CREATE, "/log", &db));
    commit(db, "a");
    if (closed)
        OK(kiln_close(db));
    else
        db_abandon(db); /* the log keeps its start */
    STATUS(try_open(cut.disk, "/copy", KILN_CREATE, "/log", &db), KILN_FOREIGN);
    expect_at(cut.disk, "/db", 0, NULL, "a");
    simdisk_free(cut.disk);
    return true;
}

static void
of_two_copies_of_a_half_made_database_the_first_has_the_log(void)
{
    uint64_t step = 1;

    while (half_made_copy_is_refused(step, true) && half_made_copy_is_refused(step, false))
        step++;
    CHECK(step > 10);
}

/* The copy that writes first keeps the log.  The other one is refused, and harms nothing. */
static void
of_two_copies_the_first_has_the_log(void)
{
    static const char *const order[2][2] = {{"/db", "/copy"}, {"/copy", "/db"}};

    for (int closed = 0; closed < 2; closed++) {
        for (int i = 0; i < 2; i++) {
            struct simdisk *disk = disk_with_twins(closed != 0);
            kiln_db *db = NULL;
            expect_at(disk, order[i][0], KILN_OPEN_READONLY, NULL, "a b");
            expect_at(disk, order[i][1], KILN_OPEN_READONLY, NULL, "a b"); /* takes nothing */
            OK(try_open(disk, order[i][0], 0, NULL, &db));
            commit(db, "c");
            OK(kiln_close(db));
            STATUS(try_open(disk, order[i][1], 0, NULL, &db), KILN_FOREIGN);
            STATUS(try_open(disk, order[i][1], KILN_OPEN_READONLY, NULL, &db), KILN_FOREIGN);
            expect_at(disk, order[i][0], 0, NULL, "a b");
            simdisk_free(disk);
        }
    }
}

/* The log changes hands in steps: after a failure at any, and a power cut, its owner has it. */
static void
an_open_that_fails_keeps_its_log(void)
{
    bool met = true;
    unsigned failed = 0;

    for (uint64_t n = 1; met; n++) {
        struct simdisk *disk = disk_with("/log", n % 2 == 0);
        kiln_db *db = NULL;
        simdisk_fail(disk, SIMDISK_WRITE | SIMDISK_SYNC, n, 1, EIO);
        failed += try_open(disk, "/db", 0, NULL, &db) != KILN_OK || db_write_prepare(db) != FTK_OK;
        db_abandon(db);
        met = simdisk_failed(disk) > 0;
        simdisk_fail_clear(disk);
        if (n % 3 != 0) /* and once the device has what the next open found */
            simdisk_crash_as(disk, SIMDISK_NONE, test_seed());
        expect(disk, 0, "a b");
        simdisk_free(disk);
    }
    CHECK(failed > 3);
}

TEST_MAIN("engine_log_place", TEST(commits_of_a_copy_are_not_taken_in_silence),
          TEST(commits_of_a_copy_are_taken_when_that_is_said),
          TEST(a_log_that_was_taken_in_stays_its_owners), TEST(of_two_copies_the_first_has_the_log),
          TEST(an_open_that_fails_keeps_its_log), TEST(missing_log_is_corrupt_whatever_the_flags),
          TEST(after_a_clean_close_the_database_goes_on_without_it),
          TEST(segments_of_the_new_log_have_names_that_none_had_before),
          TEST(not_closed_cleanly_it_takes_a_stronger_word),
          TEST(new_log_is_known_after_a_failed_sync_and_a_power_cut),
          TEST(replacement_that_fails_leaves_the_old_log_its_place),
          TEST(replacement_without_a_place_changes_nothing),
          TEST(replacement_where_another_log_begins_changes_nothing),
          TEST(of_two_copies_of_a_half_made_database_the_first_has_the_log),
          TEST(note_of_an_earlier_close_does_not_count),
          TEST(note_is_believed_only_when_it_is_whole_and_of_this_database),
          TEST(log_that_is_there_is_not_thrown_away), TEST(old_log_that_turns_up_later_is_refused),
          TEST(power_cut_on_the_way_leaves_the_way),
          TEST(close_that_cannot_leave_a_note_is_a_close), TEST(place_is_remembered),
          TEST(place_is_told), TEST(wrong_place_is_an_error),
          TEST(moved_log_is_found_once_it_was_said), TEST(log_inside_the_database_moves_with_it),
          TEST(place_too_long_to_be_remembered_is_refused),
          TEST(note_that_comes_back_from_an_earlier_close_does_not_count))
