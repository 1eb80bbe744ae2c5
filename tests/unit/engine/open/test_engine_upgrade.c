/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/open/test_engine_upgrade.c -- the conversion of databases of format 1, under
 * power cuts, kills, failing I/O, a full disk and damage.
 *
 * The databases were written by the first release (tests/released/stored.h).  With KILN_TEST_LONG
 * every step is tried; without it, a seeded sample of the copy and every step after it.
 */
#include <errno.h>
#include <glob.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/open/upgrade.h"
#include "ftk/checksum.h"
#include "tests/unit/engine/engine_testing.h"

#include "tests/released/stored.h"

enum { FILE_BYTES_MAX = 3 << 20 }; /* the rest of a data file is preallocated space */

static const char *const kinds[] = {"closed", "killed"};
static uint8_t file_bytes[FILE_BYTES_MAX];

static void
unpack(const char *kind)
{
    const char *source = getenv("KILN_SRC");
    char command[1400];

    (void)snprintf(command, sizeof(command),
                   "tar -xzf '%s/tests/golden/169082c/data.tar.gz' -C '%s' ./%s",
                   source != NULL ? source : ".", test_path("."), kind);
    REQUIRE(system(command) == 0); /* NOLINT(cert-env33-c) */
}

/* The database is /db, and its log is in `log_dir`. */
static struct simdisk *
simulated(const char *kind, const char *log_dir)
{
    struct simdisk *sim = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    struct ftk_disk *disk = simdisk_disk(sim);
    char path[700];
    glob_t found;

    unpack(kind);
    (void)snprintf(path, sizeof(path), "%s/data.kdb", test_path(kind));
    REQUIRE(glob(path, 0, NULL, &found) == 0);
    (void)snprintf(path, sizeof(path), "%s/rfl/*", test_path(kind));
    REQUIRE(glob(path, GLOB_APPEND, NULL, &found) == 0);
    OK(disk->ops->mkdir(disk, NULL, "/db"));
    OK(disk->ops->mkdir(disk, NULL, log_dir));
    for (size_t i = 0; i < found.gl_pathc; i++) {
        FILE *in = fopen(found.gl_pathv[i], "rb");
        struct ftk_file *file;
        size_t size;
        REQUIRE(in != NULL);
        size = fread(file_bytes, 1, sizeof(file_bytes), in);
        (void)fclose(in);
        (void)snprintf(path, sizeof(path), "%s%s", i == 0 ? "/db" : log_dir,
                       strrchr(found.gl_pathv[i], '/'));
        OK(ftk_file_open(disk, path, FTK_OPEN_CREATE, &file));
        OK(ftk_file_write(file, file_bytes, size, 0));
        ftk_file_close(file);
    }
    globfree(&found);
    simdisk_crash_as(sim, SIMDISK_ALL, 0);
    return sim;
}

static bool
exists(struct simdisk *disk, const char *path)
{
    uint64_t size;

    return simdisk_size(disk, path, &size);
}

/* Of the files that the first release needs; 0 if one is missing. */
static uint64_t
old_files_sum(struct simdisk *disk)
{
    static const char *const paths[] = {"/db/data.kdb", "/db/rfl/0000000000000001.rfl"};
    uint64_t sum = 1, size;

    for (size_t i = 0; i < 2; i++) {
        if (!simdisk_size(disk, paths[i], &size) || size > sizeof(file_bytes) ||
            !simdisk_peek(disk, paths[i], 0, file_bytes, size))
            return 0;
        sum = ftk_checksum(file_bytes, size, sum);
    }
    return sum;
}

/* Returns true if the commit that follows the conversion was acknowledged. */
static bool
convert_and_commit(struct simdisk *disk)
{
    kiln_options options = engine_options(KILN_NO_WARM);
    kiln_txn *txn = NULL;
    kiln_coll coll;
    kiln_status rc;
    kiln_db *db;

    if (engine_try_open(disk, &options, &db) != FTK_OK)
        return false;
    rc = kiln_txn_begin(db, KILN_WRITE, &txn);
    if (rc == KILN_OK)
        rc = kiln_coll_open(txn, "later", KILN_COLL_CREATE, &coll);
    if (rc == KILN_OK)
        rc = kiln_txn_commit(txn);
    else
        kiln_txn_abort(txn);
    db_abandon(db);
    return rc == KILN_OK;
}

/* KILN_CREATE must not take a half-converted database for a missing one.  Frees the disk. */
static void
everything_is_there(struct simdisk *disk, bool committed, bool create)
{
    kiln_db *db = engine_open(disk, KILN_NO_WARM | (create ? KILN_CREATE : 0));
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_coll coll;

    if (committed)
        OK(kiln_coll_open(txn, "later", 0, &coll));
    kiln_txn_abort(txn);
    stored_verify(db);
    db_abandon(db);
    CHECK(!exists(disk, "/db/" DATA_FILE_REPLACED) && !exists(disk, "/db/" DATA_FILE_NEW));
    CHECK(!exists(disk, "/db/rfl/0000000000000001.rfl"));
    simdisk_free(disk);
}

struct sweep {
    struct ftk_random random;
    uint64_t old_sum;
    unsigned before, after; /* crashes on each side of the commit point */
    bool nested;
};

static void
crash_here(void *context, struct simdisk *running, uint64_t step)
{
    struct sweep *sweep = context;
    bool swapping = exists(running, "/db/" DATA_FILE_REPLACED);
    uint64_t seed = ftk_random_next(&sweep->random);
    struct simdisk *disk;

    if (!swapping && getenv("KILN_TEST_LONG") == NULL && seed % 8 != 0)
        return;
    disk = simdisk_clone(running, step);
    if (seed / 8 % 4 == 0)
        simdisk_kill(disk, seed);
    else
        simdisk_crash(disk, seed);
    if (exists(disk, "/db/" DATA_FILE_REPLACED)) {
        sweep->after++;
    } else if (exists(disk, "/db/" DATA_FILE_NEW)) { /* the first release can still open it */
        CHECK_EQ(old_files_sum(disk), sweep->old_sum);
        sweep->before++;
    }
    if (swapping && !sweep->nested && getenv("KILN_TEST_LONG") != NULL) { /* a second crash */
        sweep->nested = true;
        simdisk_hook(disk, crash_here, sweep);
        CHECK(convert_and_commit(disk));
        simdisk_hook(disk, NULL, NULL);
        sweep->nested = false;
    }
    everything_is_there(disk, false, seed / 32 % 2 == 0);
}

static void
a_crash_at_any_point_loses_nothing(void)
{
    for (size_t i = 0; i < 2; i++) {
        struct simdisk *disk = simulated(kinds[i], "/db/rfl");
        struct sweep sweep = {.random = test_random(), .old_sum = old_files_sum(disk)};
        REQUIRE(sweep.old_sum != 0);
        simdisk_hook(disk, crash_here, &sweep);
        CHECK(convert_and_commit(disk));
        simdisk_hook(disk, NULL, NULL);
        CHECK(sweep.after >= 10 && sweep.before + sweep.after > 10);
        simdisk_crash_as(disk, SIMDISK_NONE, 0);
        everything_is_there(disk, true, false);
    }
}

static void
a_failure_of_any_operation_loses_nothing(void)
{
    struct ftk_random random = test_random();
    struct simdisk *old = simulated("killed", "/db/rfl");
    uint64_t stride = getenv("KILN_TEST_LONG") != NULL ? 1 : 12, hits = 1;
    unsigned refused = 0;

    for (uint64_t nth = 1; hits > 0 && nth < 10000; nth += 1 + ftk_random_below(&random, stride)) {
        struct simdisk *disk = simdisk_clone(old, nth);
        bool committed;
        simdisk_fail(disk, SIMDISK_ANY, nth, 1, ftk_random_below(&random, 2) ? EIO : ENOSPC);
        committed = convert_and_commit(disk);
        refused += !committed;
        hits = simdisk_failed(disk);
        simdisk_fail_clear(disk);
        if (ftk_random_below(&random, 2) == 0)
            simdisk_crash(disk, ftk_random_next(&random));
        everything_is_there(disk, committed, false);
    }
    CHECK(hits == 0 && refused > 10);
    simdisk_free(old);
}

static void
is_refused(struct simdisk *disk, const kiln_options *options, ftk_status status, const char *text)
{
    uint64_t sum = old_files_sum(disk);
    kiln_db *db;

    CHECK_STATUS(engine_try_open(disk, options, &db), status);
    REQUIRE_MSG(strstr(kiln_error_last()->text, text) != NULL, "%s", kiln_error_last()->text);
    CHECK_EQ(old_files_sum(disk), sum);
    CHECK(!exists(disk, "/db/" DATA_FILE_NEW));
}

static int
cancel(void *context, uint64_t done, uint64_t total)
{
    (void)context;
    return done == total;
}

static int
interrupt(void *context)
{
    (void)context;
    return 1;
}

static void
a_conversion_that_cannot_finish_changes_nothing(void)
{
    struct simdisk *disk = simulated("killed", "/db/rfl");
    kiln_options options = engine_options(KILN_CREATE | KILN_EXCLUSIVE);

    is_refused(disk, &options, FTK_EXISTS, "a database already exists");
    options.flags = KILN_EXTERNAL_LOG;
    is_refused(disk, &options, FTK_INVALID, "without an external log");
    options.flags = KILN_SECONDARY;
    is_refused(disk, &options, FTK_VERSION, "kiln recover");
    options.flags = 0;
    simdisk_capacity(disk, simdisk_used(disk) + 200000);
    is_refused(disk, &options, FTK_NOSPACE, "second copy");
    simdisk_capacity(disk, 0);
    options.progress = cancel;
    is_refused(disk, &options, FTK_CANCELED, "unchanged");
    options.progress = NULL;
    kiln_interrupt_set(interrupt, NULL);
    is_refused(disk, &options, FTK_CANCELED, "conversion was interrupted");
    kiln_interrupt_set(NULL, NULL);
    everything_is_there(disk, false, false);
}

/* Also with a right checksum, so that the reader's own checks are reached. */
static void
damage_is_refused_or_harmless(void)
{
    struct ftk_random random = test_random();
    struct simdisk *old = simulated("closed", "/db/rfl");
    kiln_options options = engine_options(KILN_NO_WARM);
    unsigned rounds = getenv("KILN_TEST_LONG") != NULL ? 2000 : 60, refused = 0;
    uint8_t page[4096];
    uint64_t salt;

    REQUIRE(simdisk_peek(old, "/db/data.kdb", 0, page, sizeof(page)));
    salt = ftk_checksum(page + HEADER_IDENTITY, 16, 0);
    for (unsigned round = 0; round < rounds; round++) {
        struct simdisk *disk = simdisk_clone(old, round);
        uint64_t id = 18 + ftk_random_below(&random, 250);
        bool forged = round % 2 == 0;
        kiln_db *db;
        REQUIRE(simdisk_peek(disk, "/db/data.kdb", id * sizeof(page), page, sizeof(page)));
        page[16 + ftk_random_below(&random, round % 4 == 0 ? 16 : 4080)] ^= 0x84;
        if (forged)
            ftk_put_le64(page, ftk_checksum(page + 8, sizeof(page) - 8, id ^ salt));
        REQUIRE(simdisk_poke(disk, "/db/data.kdb", id * sizeof(page), page, sizeof(page)));
        if (engine_try_open(disk, &options, &db) != FTK_OK) {
            is_refused(disk, &options, FTK_CORRUPT, "unchanged");
            refused++;
        } else if (!forged) {
            stored_verify(db);
        }
        db_abandon(db);
        simdisk_free(disk);
    }
    CHECK(refused > rounds / 10);
    simdisk_free(old);
}

static void
a_read_only_open_converts_in_memory(void)
{
    for (size_t i = 0; i < 2; i++) {
        struct simdisk *disk = simulated(kinds[i], "/db/rfl");
        uint64_t steps = simdisk_steps(disk);
        kiln_db *db = engine_open(disk, KILN_OPEN_READONLY);
        kiln_txn *txn;
        stored_verify(db);
        CHECK_EQ(db->recovered_txns, i); /* the second half of the killed one */
        STATUS(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_READONLY);
        OK(kiln_close(db));
        CHECK_EQ(simdisk_steps(disk), steps);
        simdisk_free(disk);
    }
}

static void
a_log_in_another_directory_must_be_named_once(void)
{
    struct simdisk *disk = simulated("killed", "/log"), *without = simdisk_clone(disk, 1);
    kiln_options options = engine_options(0);
    uint64_t count;
    kiln_coll pairs;
    kiln_txn *txn;
    kiln_db *db;

    is_refused(disk, &options, FTK_CORRUPT, "--rfl-dir");
    options.flags = KILN_ACCEPT_LOSS; /* alone, it gives up only the damaged end of a log */
    is_refused(disk, &options, FTK_CORRUPT, "--rfl-dir");
    options.flags = 0;
    options.rfl_dir = "/log";
    OK(engine_try_open(disk, &options, &db));
    OK(kiln_close(db));
    CHECK(!exists(disk, "/log/0000000000000001.rfl"));
    everything_is_there(disk, false, false);

    db = engine_open(without, KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS);
    txn = engine_begin(db, KILN_READ);
    OK(kiln_coll_open(txn, "pairs", 0, &pairs));
    OK(kiln_coll_count(txn, pairs, &count));
    CHECK_EQ(count, STORED_KEYS / 2);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    simdisk_free(without);
}

static void
the_new_file_keeps_the_permissions(void)
{
    struct stat file;
    kiln_db *db;

    unpack("closed");
    REQUIRE(chmod(test_path("closed/data.kdb"), 0660) == 0);
    OK(kiln_open(test_path("closed"), NULL, &db));
    OK(kiln_close(db));
    REQUIRE(stat(test_path("closed/data.kdb"), &file) == 0);
    CHECK_EQ(file.st_mode & 0777, 0660);
}

static void
verify_on_disk(const char *path, uint32_t flags)
{
    kiln_options options = {.size = sizeof(options), .flags = flags};
    kiln_db *db;

    OK(kiln_open(path, &options, &db));
    stored_verify(db);
    OK(kiln_close(db));
}

static void
a_linked_data_file_is_refused_with_a_remedy(void)
{
    char name[700], target[700];
    struct stat file;
    kiln_db *db;

    unpack("killed");
    (void)snprintf(name, sizeof(name), "%s", test_path("killed/data.kdb"));
    (void)snprintf(target, sizeof(target), "%s", test_path("elsewhere.kdb"));
    REQUIRE(rename(name, target) == 0 && symlink("../elsewhere.kdb", name) == 0);
    CHECK_STATUS(kiln_open(test_path("killed"), NULL, &db), KILN_UNSUPPORTED);
    CHECK(strstr(kiln_error_last()->text, "symbolic link") != NULL);
    CHECK(strstr(kiln_error_last()->text, "open it there") != NULL);
    CHECK(lstat(name, &file) == 0 && S_ISLNK(file.st_mode));
    CHECK(lstat(test_path("killed/" DATA_FILE_NEW), &file) != 0);
    verify_on_disk(test_path("killed"), KILN_OPEN_READONLY);

    REQUIRE(rename(target, name) == 0);
    verify_on_disk(test_path("killed"), 0);
    REQUIRE(rename(name, target) == 0 && symlink("../elsewhere.kdb", name) == 0);
    verify_on_disk(test_path("killed"), 0);
    CHECK(lstat(name, &file) == 0 && S_ISLNK(file.st_mode));
}

static void
it_can_be_removed_without_a_conversion(void)
{
    struct simdisk *disk = simulated("killed", "/log");
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = engine_options(0);

    options.rfl_dir = "/log";
    OK(db_remove("/db", &options, &environment));
    CHECK(!exists(disk, "/db/data.kdb") && !exists(disk, "/log/0000000000000001.rfl"));
    simdisk_free(disk);
}

static void
remove_here(void *removals, struct simdisk *running, uint64_t step)
{
    struct db_environment environment = {.manual = true};
    kiln_options options = engine_options(0);
    struct simdisk *disk;

    if (!exists(running, "/db/rfl/0000000000000001.rfl") ||
        (!exists(running, "/db/" DATA_FILE_REPLACED) && step % 8 != 0))
        return;
    disk = simdisk_clone(running, step);
    simdisk_kill(disk, step);
    environment.disk = simdisk_disk(disk);
    OK(db_remove("/db", &options, &environment));
    CHECK(!exists(disk, "/db/" DATA_FILE) && !exists(disk, "/db/" DATA_FILE_NEW));
    CHECK(!exists(disk, "/db/" DATA_FILE_REPLACED));
    CHECK(!exists(disk, "/db/rfl/0000000000000001.rfl"));
    simdisk_free(disk);
    ++*(unsigned *)removals;
}

static void
it_can_be_removed_after_an_interrupted_conversion(void)
{
    struct simdisk *disk = simulated("killed", "/db/rfl");
    unsigned removals = 0;

    simdisk_hook(disk, remove_here, &removals);
    CHECK(convert_and_commit(disk));
    CHECK(removals >= 4);
    simdisk_free(disk);
}

TEST_MAIN("engine_upgrade", TEST(it_can_be_removed_after_an_interrupted_conversion),
          TEST(it_can_be_removed_without_a_conversion), TEST(a_read_only_open_converts_in_memory),
          TEST(a_log_in_another_directory_must_be_named_once),
          TEST(the_new_file_keeps_the_permissions), TEST(damage_is_refused_or_harmless),
          TEST(a_crash_at_any_point_loses_nothing), TEST(a_failure_of_any_operation_loses_nothing),
          TEST(a_conversion_that_cannot_finish_changes_nothing),
          TEST(a_linked_data_file_is_refused_with_a_remedy))
