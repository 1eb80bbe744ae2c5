/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_mapped.c -- an owner whose last commits are only in the log's
 * mapped buffer. */
#include "ftk/lease.h"
#include "ftk/park.h"
#include "rfl/rfl_suspend.h"
#include "tests/support/mapped_testing.h"
#include "tests/unit/engine/share/share_testing.h"

#define BUFFER "rfl/" RFL_MAPPED_NAME

enum { COMMITS = 200, OTHERS = 64 };

static bool
mapped_begin(void)
{
    if (!mapped_dir_choose())
        return false;
    case_begin();
    return true;
}

static kiln_db *
buffer_fill(kiln_db *db)
{
    struct rfl_log *log = owner_db(db)->log;

    INSIST(mapped_force_alone(log));
    for (unsigned i = 1; i <= COMMITS; i++)
        STORE(db, i, i);
    INSIST(log->lsn_written < log->lsn_kept);
    return db;
}

static void
plain_body(void)
{
    (void)buffer_fill(open_with(KILN_CREATE));
    stay(1);
}

static void
shared_body(void)
{
    (void)buffer_fill(open_owner());
    stay(1);
}

static void
takeover_check(void (*body)(void))
{
    if (!mapped_begin())
        return;
    const pid_t owner = child_start(body);

    AWAIT(*stage == 1);
    kiln_db *guest = open_guest(0);

    CHECK_EQ(load(guest, COMMITS), COMMITS);
    STORE(guest, 1, 7);
    child_kill(owner);
    STORE(guest, 2, 8);
    CHECK(load(guest, 1) == 7 && load(guest, COMMITS) == COMMITS);
    MUST(kiln_close(guest));
    files_check(1, 7);
}

static void
a_guest_follows_and_replaces_a_plain_owner(void)
{
    takeover_check(plain_body);
}

static void
a_guest_follows_and_replaces_a_shared_owner(void)
{
    takeover_check(shared_body);
}

static void
every_open_finds_the_commits_of_a_killed_owner(void)
{
    static const uint32_t flags[] = {KILN_OPEN_READONLY, KILN_OPEN_READONLY | KILN_SHARED,
                                     KILN_SHARED, 0};

    if (!mapped_begin())
        return;
    const pid_t owner = child_start(shared_body);

    AWAIT(*stage == 1);
    child_kill(owner);
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
        kiln_db *db = open_with(flags[i]);

        CHECK_EQ(load(db, COMMITS), COMMITS);
        MUST(kiln_close(db));
        CHECK(file_exists(BUFFER) || !(flags[i] & KILN_OPEN_READONLY));
    }
    CHECK(!file_exists(BUFFER));
}

static void
the_buffer_has_the_rights_of_the_data_file(void)
{
    struct stat about;

    if (!mapped_begin())
        return;
    kiln_db *db = open_with(KILN_CREATE);

    REQUIRE(chmod(file_path("data.kdb"), 0660) == 0);
    (void)buffer_fill(db);
    CHECK(stat(file_path(BUFFER), &about) == 0 && (about.st_mode & 0777) == 0660);
    MUST(kiln_close(db));
}

static void
no_commit_is_confirmed_without_the_lease(void)
{
    if (!mapped_begin())
        return;
    kiln_db *db = buffer_fill(open_with(KILN_CREATE));

    ftk_lease_suspend(db->lock_file);
    CHECK_EQ(store_try(db, 0, 1, 8, KILN_OS), KILN_FAILED);
    (void)kiln_close(db);
    files_check(COMMITS, COMMITS);
}

/* Another process may remove the file next.  Commits into its old mapping would be lost. */
static void
a_suspension_without_descriptors_ends_the_mapping(void)
{
    struct ftk_file *others[OTHERS];

    if (!mapped_begin())
        return;
    ftk_park_kept_set(2);
    kiln_db *db = buffer_fill(open_with(KILN_CREATE));

    for (unsigned i = 0; i < OTHERS; i++) /* these park the segment */
        MUST(ftk_file_open_in(db->log->home, "other", FTK_OPEN_CREATE, &others[i]));
    ftk_fault_arm(FTK_FAULT_DESCRIPTOR, 1, UINT32_MAX);
    rfl_suspend(db->log);
    ftk_fault_disarm();
    CHECK(file_exists(BUFFER) && db->log->mapped.memory == NULL);
    for (unsigned i = 0; i < OTHERS; i++)
        ftk_file_close(others[i]);
    MUST(rfl_resume(db->log));
    AWAIT(!file_exists(BUFFER));
    MUST(kiln_close(db));
    ftk_park_kept_set(FTK_PARK_KEPT);
    files_check(COMMITS, COMMITS);
}

TEST_MAIN("share_mapped", TEST(a_guest_follows_and_replaces_a_plain_owner),
          TEST(a_guest_follows_and_replaces_a_shared_owner),
          TEST(every_open_finds_the_commits_of_a_killed_owner),
          TEST(the_buffer_has_the_rights_of_the_data_file),
          TEST(no_commit_is_confirmed_without_the_lease),
          TEST(a_suspension_without_descriptors_ends_the_mapping))
