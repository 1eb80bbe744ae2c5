/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/test_names.c -- an open syncs only the directories that need it. */
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tests/unit/engine/engine_testing.h"

static _Atomic unsigned directory_syncs;

/* It takes the place of the C library's. */
int
fsync(int fd)
{
    struct stat about;

    if (fstat(fd, &about) == 0 && S_ISDIR(about.st_mode))
        directory_syncs++;
    return (int)syscall(SYS_fsync, fd);
}

/* Returns the syncs of directories before the commit has returned. */
static unsigned
visit(const char *path, const kiln_options *options)
{
    const unsigned before = directory_syncs;
    kiln_db *db;

    OK(kiln_open(path, options, &db));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_put(txn, engine_coll(txn, "c"), "k", "v"));
    OK(kiln_txn_commit(txn));
    const unsigned syncs = directory_syncs - before;

    OK(kiln_close(db));
    return syncs;
}

/* The times of files may advance only with the kernel's tick. */
static void
shell(const char *command)
{
    usleep(20000);
    CHECK_EQ(system(command), 0); /* NOLINT(cert-env33-c) */
}

/* The first close shrinks the log, so the second visit still syncs. */
static void
settle(const kiln_options *options)
{
    shell("rm -rf db old log");
    CHECK(visit("db", options) > 0);
    CHECK(visit("db", options) > 0);
}

static void
only_a_change_of_the_files_costs_syncs(void)
{
    static const struct {
        const char *change, *path;
    } changes[] = {
        {"mv db old", "old"},
        {"mv db old && mv old db", "db"},
        {"cp -a db old", "old"},
        {"cp -a db old && rm -r db && cp -a old db", "db"},
        {"cp -a db/data.kdb db/new && mv db/new db/data.kdb", "db"},
        {"cp -a db/rfl db/new && rm -r db/rfl && mv db/new db/rfl", "db"},
        {"for f in db/rfl/*.rfl; do cp -a $f db/new && mv db/new $f; done", "db"},
        {"cp -a db/lock db/new && mv db/new db/lock", "db"},
        {"rm db/lock", "db"},
    };

    for (size_t i = 0; i < 2 * sizeof(changes) / sizeof(changes[0]); i++) {
        kiln_options options = KILN_OPTIONS_INIT;

        options.flags = KILN_CREATE | (i % 2 == 0 ? 0 : KILN_SHARED);
        settle(&options);
        CHECK_EQ(visit("db", &options), 0);
        shell(changes[i / 2].change);
        CHECK(visit(changes[i / 2].path, &options) >= 4);
        CHECK_EQ(visit(changes[i / 2].path, &options), 0);
    }
}

static void
an_open_after_a_crash_syncs(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_CREATE;
    settle(&options);
    OK(kiln_open("db", &options, &db));
    kiln_txn_abort(engine_begin(db, KILN_WRITE));
    db_abandon(db);
    CHECK(visit("db", &options) >= 4);
}

/* The stamp would describe the folder "rfl", which is not in use. */
static void
a_log_in_another_place_is_always_synced(void)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE;
    options.rfl_dir = "log";
    settle(&options);
    shell("mkdir db/rfl");
    for (unsigned i = 0; i < 2; i++)
        CHECK(visit("db", &options) >= 4);
}

TEST_MAIN("names", TEST(only_a_change_of_the_files_costs_syncs), TEST(an_open_after_a_crash_syncs),
          TEST(a_log_in_another_place_is_always_synced))
