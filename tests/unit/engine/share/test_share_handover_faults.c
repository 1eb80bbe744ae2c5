/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_handover_faults.c -- each step of a handover fails in turn. */
#include "ftk/mem.h"
#include "tests/unit/engine/share/share_testing.h"

enum { COMMITS = 6, TIMEOUT_MS = 2000 };

struct round {
    uint64_t number; /* that its commits store */
    kiln_status statuses[COMMITS];
    unsigned count;
};

static void
commit_try(struct round *round, kiln_db *db, kiln_durability durability)
{
    kiln_txn *txn;
    kiln_status status = write_try(db, durability, TIMEOUT_MS, &txn);

    if (status == KILN_OK && (status = put_try(txn, round->count, round->number, 8)) != KILN_OK)
        kiln_txn_abort(txn);
    else if (status == KILN_OK)
        status = kiln_txn_commit(txn);
    round->statuses[round->count++] = status;
}

static void
leave_try(kiln_db *db)
{
    ftk_mutex_lock(&db->guest->takeover);
    if (is_owner(db))
        (void)tenure_leave(atomic_load(&db->guest->tenure));
    ftk_mutex_unlock(&db->guest->takeover);
}

/* The first leaves, resumes, is displaced, and closes while the second is the owner. */
static void
handovers_try(struct round *round, kiln_db *first, kiln_db *second)
{
    commit_try(round, first, KILN_LAZY);
    commit_try(round, second, KILN_LAZY);
    leave_try(first);
    commit_try(round, first, KILN_FULL);
    leave_try(first);
    commit_try(round, second, KILN_FULL);
    commit_try(round, first, KILN_FULL);
    commit_try(round, first, KILN_LAZY);
    INSIST(kiln_close(first) != KILN_STATE);
}

/* The first read decides each commit for good. */
static void
outcomes_check(const struct round *round, kiln_db *db)
{
    bool found[COMMITS];

    for (unsigned i = 0; i < COMMITS; i++) {
        const kiln_status status = round->statuses[i];

        found[i] = load(db, i) == round->number;
        INSIST(status == KILN_FAILED || status == KILN_IN_DOUBT || found[i] == (status == KILN_OK));
    }
    STORE(db, COMMITS, round->number);
    MUST(kiln_close(db));
    db = open_with(0);
    for (unsigned i = 0; i < COMMITS; i++)
        INSIST(found[i] == (load(db, i) == round->number));
    MUST(kiln_check(db, NULL));
    MUST(kiln_close(db));
}

/* From one step on, one call fails, or a few in a row. */
static void
faults_try(enum ftk_fault kind, uint64_t step_max)
{
    struct ftk_random random = test_random();
    uint64_t hits = 1, after = 0;

    case_begin();
    while (hits > 0) {
        kiln_db *first = open_owner(), *second = open_guest(0);
        struct round round = {.number = after += test_step(&random, step_max)};

        STORE(first, COMMITS, 0);
        ftk_fault_arm(kind, after, after % 2 == 0 ? 1 : 4);
        handovers_try(&round, first, second);
        hits = ftk_fault_hits(kind);
        ftk_fault_disarm();
        outcomes_check(&round, second);
    }
    CHECK(after > step_max);
}

static void
allocations_fail(void)
{
    faults_try(FTK_FAULT_ALLOC, 8);
}

static void
opens_fail(void)
{
    faults_try(FTK_FAULT_DESCRIPTOR, 3);
}

static void
reads_fail(void)
{
    faults_try(FTK_FAULT_READ, 3);
}

static void
writes_fail(void)
{
    faults_try(FTK_FAULT_WRITE, 1);
}

static void
syncs_fail(void)
{
    faults_try(FTK_FAULT_SYNC, 1);
}

TEST_MAIN("share_handover_faults", TEST(allocations_fail), TEST(opens_fail), TEST(reads_fail),
          TEST(writes_fail), TEST(syncs_fail))
