/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_archive.c -- archiving while the ownership moves. */
#include <glob.h>

#include "engine/share/guest_archive.h"
#include "ftk/clock.h"
#include "tests/unit/engine/share/share_testing.h"

static const char *archive;

static void
archive_case_begin(enum ownership_pace pace)
{
    case_begin();
    ownership_pace_set(pace);
    archive = test_path("archive");
}

static kiln_db *
open_archiver(void)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    kiln_db *db;

    options.archive = kiln_archive_to_dir;
    options.archive_context = (void *)(uintptr_t)archive;
    MUST(kiln_open(path, &options, &db));
    return db;
}

static size_t
segments_in(const char *dir)
{
    char pattern[1100];
    glob_t found;
    size_t count;

    (void)snprintf(pattern, sizeof(pattern), "%.1000s/*.rfl", dir);
    if (glob(pattern, 0, NULL, &found) != 0)
        return 0;
    count = found.gl_pathc;
    globfree(&found);
    return count;
}

static void
backup_take(kiln_db *db)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    options.path = test_path("backup");
    MUST(kiln_backup(db, &options, NULL));
}

/* The number of key 1 after a restore from the backup and the archive.  until_ns 0: to its end. */
static uint64_t
restored_number(const char *name, uint64_t until_ns)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    const char *backup = test_path("backup");
    uint64_t number;
    kiln_db *db;

    options.paths = &backup;
    options.count = 1;
    options.archive_dir = archive;
    options.target = until_ns != 0 ? KILN_RESTORE_TIME : options.target;
    options.target_value = until_ns;
    MUST(kiln_restore(test_path(name), &options, NULL));
    MUST(kiln_open(test_path(name), NULL, &db));
    number = load(db, 1);
    MUST(kiln_check(db, NULL));
    MUST(kiln_close(db));
    return number;
}

static void
archive_now_succeeds_while_a_guest_holds_the_log(void)
{
    kiln_db *db, *reader;

    archive_case_begin(OWNERSHIP_STEADY);
    db = open_archiver();
    reader = open_guest(KILN_OPEN_READONLY);
    MUST(ftk_file_mark(reader->guest->ring.file, RING_MARK_READS_LOG, true));
    for (uint64_t i = 1; i <= 3; i++) {
        STORE(db, 1, i);
        MUST(kiln_archive_now(db));
        CHECK_EQ(segments_in(archive), i);
    }
    CHECK_EQ(load(reader, 1), 3);
    MUST(kiln_close(reader));
    MUST(kiln_close(db));
}

static void
an_archiver_that_arrives_later_loses_no_segment(void)
{
    kiln_db *db, *plain;

    archive_case_begin(OWNERSHIP_STEADY);
    plain = open_owner();
    STORE(plain, 1, 1);
    db = open_archiver();
    backup_take(db);
    for (uint64_t i = 2; i <= 6; i++) {
        MUST(store_try(plain, 1, i, LARGE_BYTES, KILN_OS));
        MUST(kiln_checkpoint(plain));
    }
    MUST(kiln_archive_now(db));
    CHECK_EQ(restored_number("restored", 0), 6);
    MUST(kiln_close(plain));
    MUST(kiln_close(db));
}

static void
an_idle_archiver_collects_what_a_visitor_has_left(void)
{
    kiln_db *db, *visitor;

    archive_case_begin(OWNERSHIP_NORMAL);
    MUST(kiln_close(open_archiver()));
    db = open_archiver();
    visitor = open_with(KILN_SHARED);
    for (uint64_t i = 1; i <= 4; i++)
        MUST(store_try(visitor, 1, i, LARGE_BYTES, KILN_OS));
    MUST(kiln_close(visitor));
    AWAIT(segments_in(archive) >= 2 && segments_in(file_path("rfl")) == 1);
    MUST(kiln_close(db));
}

static void
archive_now_works_from_a_process_without_the_callback(void)
{
    kiln_db *db, *plain;

    archive_case_begin(OWNERSHIP_STEADY);
    MUST(kiln_close(open_archiver()));
    plain = open_owner();
    backup_take(plain);
    GIVES(kiln_archive_now(plain), KILN_STATE);
    db = open_archiver();
    STORE(plain, 1, 5);
    CHECK(is_owner(plain));
    MUST(kiln_archive_now(plain));
    CHECK_EQ(restored_number("restored", 0), 5);
    MUST(kiln_close(db));
    MUST(kiln_close(plain));
}

/* Its callback is the only one, so the segments in the archive show who has erased. */
static void
an_erase_goes_to_the_process_with_the_callback(void)
{
    kiln_db *db, *plain;

    archive_case_begin(OWNERSHIP_STEADY);
    MUST(kiln_close(open_archiver()));
    plain = open_owner();
    backup_take(plain);
    STORE(plain, 1, 5);
    GIVES(kiln_erase(plain, NULL, NULL), KILN_STATE);
    ERROR_HAS("archive callback");
    db = open_archiver();
    for (uint64_t number = 6; number < 8; number++) {
        const size_t before = segments_in(archive);

        if (number == 7)
            ownership_ask(plain->guest);
        AWAIT(has_left(db));
        STORE(owner_become(plain), 1, number);
        MUST(kiln_erase(number == 6 ? plain : db, NULL, NULL));
        CHECK(is_owner(db) && segments_in(archive) > before);
        CHECK_EQ(restored_number(number == 6 ? "first" : "second", 0), number);
    }
    MUST(kiln_close(db));
    MUST(kiln_close(plain));
}

/* The keeper's checks are a second apart, so the test runs them itself. */
static void
an_archiver_displaces_an_owner_that_keeps_its_segments(void)
{
    kiln_db *db, *plain;

    archive_case_begin(OWNERSHIP_STEADY);
    MUST(kiln_close(open_archiver()));
    plain = open_owner();
    db = open_archiver();
    ftk_job_stop(&db->guest->keeper);
    for (uint64_t i = 1; i <= 4; i++)
        MUST(store_try(plain, 1, i, LARGE_BYTES, KILN_OS));
    for (unsigned checks = 0; db->guest->archive.offered[0] == 0; checks++) {
        INSIST(checks < 100 && is_owner(plain) && segments_in(archive) == 0);
        db->guest->archive.check_ns = 0;
        (void)guest_archive_review(db->guest);
    }
    guest_keeper_start(db->guest);
    AWAIT(segments_in(archive) >= 2);
    both_write(plain, db);
    MUST(kiln_close(db));
    MUST(kiln_close(plain));
}

static kiln_status
archive_never(void *context, const char *segment)
{
    (void)context;
    (void)segment;
    stay(2);
    return KILN_IO;
}

static void
dying_archiver_body(void)
{
    kiln_options options = options_with(KILN_SHARED);
    kiln_db *db;

    AWAIT(*stage == 1);
    options.archive = archive_never;
    MUST(kiln_open(path, &options, &db));
    for (uint64_t i = 1; i <= 4; i++)
        MUST(store_try(db, 1, i, LARGE_BYTES, KILN_OS));
    (void)kiln_archive_now(db);
}

static void
the_segments_of_a_killed_archiver_go_to_the_next(void)
{
    kiln_db *db;
    pid_t child;

    archive_case_begin(OWNERSHIP_STEADY);
    child = child_start(dying_archiver_body);
    db = open_archiver();
    backup_take(db);
    MUST(kiln_close(db));
    db = open_archiver();
    *stage = 1;
    AWAIT(*stage == 2 && load(db, 1) == 4);
    child_kill(child);
    ownership_pace_set(OWNERSHIP_NORMAL);
    AWAIT(segments_in(archive) >= 2);
    MUST(kiln_archive_now(db));
    CHECK_EQ(restored_number("restored", 0), 4);
    MUST(kiln_close(db));
}

static void
a_point_in_time_is_restored_across_handovers(void)
{
    enum { ROUNDS = 12, MIDDLE = 7 };
    uint64_t middle_ns = 0;
    kiln_db *dbs[2];

    archive_case_begin(OWNERSHIP_RESTLESS);
    dbs[0] = open_archiver();
    dbs[1] = open_with(KILN_SHARED);
    backup_take(dbs[1]);
    for (uint64_t i = 1; i <= ROUNDS; i++) {
        AWAIT(has_left(dbs[0]) && has_left(dbs[1]));
        MUST(store_try(dbs[i % 2], 1, i, LARGE_BYTES / 2, KILN_OS));
        usleep(20000); /* commits have the time of a coarse clock */
        middle_ns = i == MIDDLE ? ftk_clock_wall_ns() : middle_ns;
        usleep(20000);
    }
    MUST(kiln_archive_now(dbs[0]));
    CHECK_EQ(restored_number("middle", middle_ns), MIDDLE);
    CHECK_EQ(restored_number("end", 0), ROUNDS);
    MUST(kiln_close(dbs[0]));
    MUST(kiln_close(dbs[1]));
}

TEST_MAIN("share_archive", TEST(archive_now_succeeds_while_a_guest_holds_the_log),
          TEST(an_archiver_that_arrives_later_loses_no_segment),
          TEST(an_idle_archiver_collects_what_a_visitor_has_left),
          TEST(archive_now_works_from_a_process_without_the_callback),
          TEST(an_erase_goes_to_the_process_with_the_callback),
          TEST(an_archiver_displaces_an_owner_that_keeps_its_segments),
          TEST(the_segments_of_a_killed_archiver_go_to_the_next),
          TEST(a_point_in_time_is_restored_across_handovers))
