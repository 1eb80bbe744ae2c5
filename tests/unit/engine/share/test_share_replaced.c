/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_replaced.c -- no commit goes to files that were removed or
 * replaced. */
#include "engine/txn/presence.h"
#include "tests/unit/engine/share/share_testing.h"

/* Commands that run in the parent of "db".  "old" is a copy of it with the first commit only. */
static const char *const REPLACEMENTS[] = {
    "rm -r db",
    "rm -r db && cp -r old db",
    "mv db moved && cp -r old db",
    "rm -r db/* && cp -r old/* db",
    "cp old/data.kdb new && mv new db/data.kdb",
    "rm db/data.kdb",
    "rm db/rfl/*.rfl",
    "mv db/rfl moved && cp -r old/rfl db/rfl",
};
static const char *const OVERWRITES[] = {"cp old/data.kdb db && cp old/rfl/*.rfl db/rfl",
                                         "cp old/rfl/*.rfl db/rfl"};
enum { REPLACEMENT_COUNT = sizeof(REPLACEMENTS) / sizeof(REPLACEMENTS[0]) };

static void
shell(const char *commands)
{
    char line[1200];

    (void)snprintf(line, sizeof(line), "cd '%.900s' && %s", test_dir(), commands);
    INSIST(system(line) == 0); /* NOLINT(cert-env33-c) */
    usleep(PRESENCE_NS / 1000);
}

static void
database_make(void)
{
    case_begin();
    shell("rm -rf db old moved");
    kiln_db *db = open_with(KILN_CREATE);

    STORE(db, 1, 1);
    MUST(kiln_close(db));
    shell("cp -r db old");
}

static kiln_db *
open_writer(void)
{
    kiln_db *db = open_owner();

    STORE(db, 1, 2);
    return db;
}

static kiln_db *
open_dormant(void)
{
    kiln_db *db = open_writer();

    ftk_mutex_lock(&db->guest->takeover);
    AWAIT(tenure_leave(atomic_load(&db->guest->tenure)));
    ftk_mutex_unlock(&db->guest->takeover);
    return db;
}

static void
refusals_check(kiln_db *db)
{
    for (unsigned i = 0; i < 3; i++)
        INSIST(store_try(db, 2, 2, 8, KILN_OS + i % 2) != KILN_OK);
}

static void
an_active_owner_refuses(void)
{
    for (size_t i = 0; i < REPLACEMENT_COUNT; i++) {
        database_make();
        kiln_db *db = open_with(0);

        STORE(db, 1, 2);
        shell(REPLACEMENTS[i]);
        GIVES(store_try(db, 2, 2, 8, KILN_FULL), KILN_FOREIGN);
        ERROR_HAS("was removed or replaced");
        GIVES(kiln_txn_commit(begin(db, KILN_WRITE)), KILN_FOREIGN);
        INSIST(load(db, 1) == 2 && load(db, 2) == 0);
        (void)kiln_close(db);
    }
}

static void
a_dormant_owner_refuses(void)
{
    for (size_t i = 0; i < REPLACEMENT_COUNT; i++) {
        database_make();
        kiln_db *db = open_dormant();

        shell(REPLACEMENTS[i]);
        refusals_check(db);
        (void)kiln_close(db);
    }
}

static void
a_dormant_owner_notices_a_copy_onto_its_files(void)
{
    for (size_t i = 0; i < sizeof(OVERWRITES) / sizeof(OVERWRITES[0]); i++) {
        database_make();
        kiln_db *db = open_dormant();

        shell(OVERWRITES[i]);
        refusals_check(db);
        (void)kiln_close(db);
    }
}

static void
an_owner_rejects_the_commits_of_a_guest(void)
{
    for (size_t i = 0; i < REPLACEMENT_COUNT; i++) {
        database_make();
        kiln_db *owner = open_writer(), *guest = open_guest(0);

        STORE(guest, 1, 3);
        shell(REPLACEMENTS[i]);
        GIVES(store_try(guest, 2, 2, 8, KILN_FULL), KILN_FOREIGN);
        refusals_check(guest);
        (void)kiln_close(guest);
        (void)kiln_close(owner);
    }
}

/* All commits are durable, so the guest has nothing to ask of the owner. */
static void
a_guest_reports_no_sync_of_a_replaced_directory(void)
{
    database_make();
    kiln_db *owner = open_writer(), *guest = open_guest(0);
    kiln_txn *txn;

    MUST(store_try(guest, 1, 3, 8, KILN_FULL));
    shell("rm -r db && cp -r old db");
    MUST(write_try(guest, KILN_FULL, PATIENCE_MS, &txn));
    GIVES(kiln_txn_commit(txn), KILN_FOREIGN);
    (void)kiln_close(guest);
    (void)kiln_close(owner);
}

static void
a_guest_that_takes_over_refuses(void)
{
    for (size_t i = 0; i < REPLACEMENT_COUNT; i++) {
        database_make();
        kiln_db *owner = open_writer(), *guest = open_guest(0);

        MUST(kiln_close(owner));
        shell(REPLACEMENTS[i]);
        refusals_check(guest);
        (void)kiln_close(guest);
    }
}

static void
a_moved_directory_keeps_working(void)
{
    database_make();
    kiln_db *owner = open_dormant(), *guest = open_guest(0);

    shell("mv db moved");
    both_write(owner, guest);
    MUST(kiln_close(owner));
    STORE(guest, 1, 3);
    MUST(kiln_close(guest));
    shell("mv moved db");
    files_check(1, 3);
}

static void
lazy_body(void)
{
    kiln_options options = options_with(KILN_SHARED);
    kiln_db *db;

    options.lazy_ms = 10 * PATIENCE_MS;
    MUST(kiln_open(path, &options, &db));
    MUST(store_try(owner_become(db), 1, 2, 8, KILN_LAZY));
    stay(1);
}

/* Only the ring has that commit. */
static void
an_acknowledged_commit_reaches_the_displaced_files(void)
{
    database_make();
    const pid_t owner = child_start(lazy_body);

    AWAIT(*stage >= 1);
    kiln_db *guest = open_guest(0);

    child_stop(owner);
    shell("mv db moved && cp -r old db");
    child_kill(owner);
    GIVES(store_try(guest, 1, 3, 8, KILN_FULL), KILN_FOREIGN);
    MUST(kiln_close(guest));
    shell("rm -r db && mv moved db");
    files_check(1, 2);
}

TEST_MAIN("share_replaced", TEST(an_active_owner_refuses), TEST(a_dormant_owner_refuses),
          TEST(a_dormant_owner_notices_a_copy_onto_its_files),
          TEST(an_owner_rejects_the_commits_of_a_guest), TEST(a_guest_that_takes_over_refuses),
          TEST(a_guest_reports_no_sync_of_a_replaced_directory),
          TEST(a_moved_directory_keeps_working),
          TEST(an_acknowledged_commit_reaches_the_displaced_files))
