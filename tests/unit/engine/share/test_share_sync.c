/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_sync.c -- a commit without changes gives the earlier commits
 * its level. */
#include "tests/unit/engine/share/share_testing.h"

enum reading { READS_NOTHING, READS_A_KEY, FINDS_A_DUPLICATE, READINGS };

/* Nothing but a commit writes its log. */
static kiln_db *
open_patient(uint32_t flags)
{
    kiln_options options = options_with(flags | KILN_CREATE);
    kiln_db *db;

    options.lazy_ms = 10 * PATIENCE_MS;
    MUST(kiln_open(path, &options, &db));
    return db;
}

static void
commit_unchanged(kiln_db *db, kiln_durability durability, enum reading reading)
{
    uint8_t name[8];
    kiln_txn *txn;

    ftk_put_be64(name, 1);
    MUST(write_try(db, durability, PATIENCE_MS, &txn));
    if (reading == READS_A_KEY)
        INSIST(get(txn, 1) != 0);
    if (reading == FINDS_A_DUPLICATE)
        GIVES(kiln_put(txn, pairs(txn), name, sizeof(name), "", 0, KILN_PUT_INSERT), KILN_EXISTS);
    MUST(kiln_txn_commit(txn));
}

static uint64_t
syncs_of(struct rfl_log *log)
{
    struct rfl_stats stats;

    rfl_stats(log, &stats);
    return stats.syncs;
}

static void
levels_check(kiln_db *owner, kiln_db *writer, kiln_db *syncer)
{
    struct rfl_log *log = owner_db(owner)->log;

    for (enum reading reading = 0; reading < READINGS; reading++) {
        MUST(store_try(writer, 1, 1 + reading, 8, KILN_LAZY));
        const uint64_t lsn = rfl_lsn_end(log), syncs = syncs_of(log);

        commit_unchanged(syncer, KILN_LAZY, reading);
        commit_unchanged(syncer, KILN_OS, reading);
        INSIST(rfl_lsn_written(log) >= lsn && rfl_lsn_durable(log) < lsn);
        commit_unchanged(syncer, KILN_FULL, reading);
        INSIST(rfl_lsn_durable(log) >= lsn && syncs_of(log) == syncs + 1);
        commit_unchanged(syncer, KILN_FULL, reading);
        INSIST(rfl_lsn_end(log) == lsn && syncs_of(log) == syncs + 1);
    }
}

static void
an_owner_syncs_once(void)
{
    case_begin();
    kiln_db *db = open_patient(0);

    levels_check(db, db, db);
    MUST(kiln_close(db));
}

static void
any_process_syncs_the_commits_of_any(void)
{
    case_begin();
    kiln_db *owner = owner_become(open_patient(KILN_SHARED)), *guest = open_guest(0);

    levels_check(owner, owner, guest);
    levels_check(owner, guest, guest);
    levels_check(owner, guest, owner);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
the_mapped_buffer_is_synced(void)
{
    case_begin();
    kiln_db *db = open_patient(0);

    for (uint64_t number = 1; number <= 1000; number++)
        STORE(db, 1, number);
    const uint64_t lsn = rfl_lsn_end(db->log);

    commit_unchanged(db, KILN_FULL, READS_NOTHING);
    INSIST(rfl_lsn_durable(db->log) >= lsn);
    MUST(kiln_close(db));
}

static void
syncer_body(void)
{
    kiln_db *db = owner_become(open_patient(KILN_SHARED));

    MUST(store_try(db, 1, 7, 8, KILN_LAZY));
    commit_unchanged(db, KILN_FULL, FINDS_A_DUPLICATE);
    stay(1);
}

static void
a_lazy_commit_then_survives_a_kill(void)
{
    case_begin();
    const pid_t child = child_start(syncer_body);

    AWAIT(*stage >= 1);
    child_kill(child);
    files_check(1, 7);
}

static void
durable_commits_need_nothing_of_a_stopped_owner(void)
{
    case_begin();
    const pid_t owner = owner_start();
    kiln_db *guest = open_guest(0);

    MUST(store_try(guest, 1, 2, 8, KILN_FULL));
    child_stop(owner);
    commit_unchanged(guest, KILN_FULL, READS_A_KEY);
    child_kill(owner);
    MUST(kiln_close(guest));
}

TEST_MAIN("share_sync", TEST(an_owner_syncs_once), TEST(any_process_syncs_the_commits_of_any),
          TEST(the_mapped_buffer_is_synced), TEST(a_lazy_commit_then_survives_a_kill),
          TEST(durable_commits_need_nothing_of_a_stopped_owner))
