/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest removes a database: not one that is open, and all of one whose removal failed half way
 * when the same is asked again. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "gigatest/giga_database.h"
#include "gigatest/giga_remove.h"
#include "tests/support/test.h"

static struct giga_options options;
static struct giga_run run;
static char path_db[4096], path_log[4200];

static void
run_begin(void)
{
    giga_run_init(&run, &options, "gigatest");
    run.names = giga_names_new();
    REQUIRE(run.names != NULL);
}

/* A database whose log is elsewhere. */
static void
begin(const char *name, bool with_count)
{
    char *argv[] = {(char[]){"gigatest"},
                    (char[]){"--db"},
                    path_db,
                    (char[]){"--rfl-dir"},
                    path_log,
                    with_count ? (char[]){"1000"} : (char[]){"--resume"}};
    char error[200];

    snprintf(path_db, sizeof(path_db), "%s", test_path(name));
    snprintf(path_log, sizeof(path_log), "%s.log", path_db);
    REQUIRE_MSG(giga_options_parse(&options, 6, argv, error, sizeof(error)), "%s", error);
    run_begin();
}

static void
make(const char *name)
{
    begin(name, true);
    REQUIRE(giga_database_open(&run, true));
}

static bool
is_there(const char *directory, const char *name)
{
    char path[GIGA_PATH_BYTES];

    snprintf(path, sizeof(path), "%s/%s", directory, name);
    return access(path, F_OK) == 0;
}

static void
a_database_that_is_open_is_not_removed(void)
{
    kiln_options read_only = KILN_OPTIONS_INIT;
    kiln_db *reader;

    make("open");
    CHECK(!giga_database_remove(&run));
    CHECK_HAS(run.fault.text, "in use");
    run.fault.set = false;
    REQUIRE(giga_database_finish(&run));
    read_only.flags = KILN_OPEN_READONLY;
    REQUIRE_EQ(kiln_open(path_db, &read_only, &reader), KILN_OK);
    CHECK(!giga_database_remove(&run));
    CHECK_HAS(run.fault.text, "in use");
    run.fault.set = false;
    CHECK(is_there(path_db, "data.kdb"));
    REQUIRE_EQ(kiln_close(reader), KILN_OK);
    CHECK_MSG(giga_database_remove(&run), "%s", run.fault.text);
    CHECK(!is_there(path_db, "") && !is_there(path_log, "rfl.lock"));
    giga_run_release(&run);
}

/* The log has an entry that cannot be removed, a directory with another; then it has gone. */
static void
a_removal_that_failed_half_way_can_be_ended(void)
{
    char stone[GIGA_PATH_BYTES], below[GIGA_PATH_BYTES + 8];

    make("half");
    REQUIRE(giga_database_finish(&run));
    snprintf(stone, sizeof(stone), "%s/ffffffffffffffff.spare", path_log);
    REQUIRE(mkdir(stone, 0700) == 0);
    snprintf(below, sizeof(below), "%s/below", stone);
    REQUIRE(mkdir(below, 0700) == 0);
    CHECK(!giga_database_remove(&run));
    CHECK_HAS(run.fault.text, stone);
    CHECK(!is_there(path_db, "data.kdb") && is_there(path_log, "rfl.lock"));
    giga_run_release(&run);
    REQUIRE(rmdir(below) == 0 && rmdir(stone) == 0);

    run_begin(); /* another process makes the next one */
    CHECK(giga_database_exists(&options));
    CHECK(!giga_database_open(&run, true));
    CHECK_HAS(run.fault.text, "--overwrite");
    giga_run_release(&run);

    run_begin();
    CHECK_MSG(giga_database_remove(&run), "%s", run.fault.text);
    CHECK(giga_database_may_make(&options));
    REQUIRE_MSG(giga_database_open(&run, true), "%s", run.fault.text);
    REQUIRE(giga_database_finish(&run));
    giga_run_release(&run);
}

/* A creation was killed before its first transaction: what the database was to hold is not known,
 * and no other plan takes its place unasked. */
static void
a_database_without_a_plan_is_given_one_only_if_it_is_said(void)
{
    kiln_options creation = KILN_OPTIONS_INIT;
    kiln_db *db;

    begin("empty", false);
    creation.flags = KILN_CREATE;
    creation.rfl_dir = path_log;
    REQUIRE_EQ(kiln_open(path_db, &creation, &db), KILN_OK);
    REQUIRE_EQ(kiln_close(db), KILN_OK);
    CHECK(!giga_database_open(&run, false));
    CHECK_HAS(run.fault.text, "give COUNT");
    giga_database_abandon(&run);
    giga_run_release(&run);

    begin("empty", true);
    CHECK_MSG(giga_database_open(&run, false), "%s", run.fault.text);
    REQUIRE(giga_database_finish(&run));
    giga_run_release(&run);
}

TEST_MAIN("gigatest_remove", TEST(a_database_that_is_open_is_not_removed),
          TEST(a_removal_that_failed_half_way_can_be_ended),
          TEST(a_database_without_a_plan_is_given_one_only_if_it_is_said))
