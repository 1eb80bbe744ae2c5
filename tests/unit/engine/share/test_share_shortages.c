/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_shortages.c -- a full disk, and failing allocations. */
#include "tests/unit/engine/share/share_namespaces.h"

static void
full_disk_body(void)
{
    enum { VALUE_BYTES = 100000, VALUES_MAX = 1000 };
    kiln_status status = KILN_OK;
    kiln_db *owner, *guest;
    uint64_t count = 0;
    kiln_txn *txn;

    if (!namespaces_enter(0))
        return;
    INSIST(mount("tmpfs", test_dir(), "tmpfs", 0, "size=32m") == 0);
    owner = open_owner();
    guest = open_guest(0);
    while (status == KILN_OK && ++count < VALUES_MAX)
        status = store_try(guest, count, count, VALUE_BYTES, KILN_FULL);
    GIVES(status, KILN_NOSPACE);
    GIVES(store_try(guest, count, count, (size_t)8 * LARGE_BYTES, KILN_FULL), KILN_NOSPACE);
    INSIST(count > 20 && load(guest, count) == 0 && load(owner, count) == 0);
    INSIST(!file_exists(SPOOL_FILE));
    for (uint64_t i = 1; i < count; i++)
        INSIST(load(guest, i) == i && load(owner, i) == i);
    txn = begin(guest, KILN_WRITE);
    for (uint64_t i = 1; i < count - 1; i++) {
        uint8_t key[8];

        ftk_put_be64(key, i);
        MUST(kiln_delete(txn, pairs(txn), key, sizeof(key)));
    }
    MUST(kiln_txn_commit(txn));
    /* The guest's view pins the deleted pages until it moves to a newer checkpoint. */
    AWAIT((status = store_try(guest, count, count, VALUE_BYTES, KILN_FULL)) != KILN_NOSPACE);
    MUST(status);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(count - 1, count - 1);
}

static void
a_full_disk_rejects_commits_and_allows_deletes(void)
{
    case_begin();
    child_join(child_start(full_disk_body));
}

struct trial {
    kiln_db *db;
    uint64_t number;
    size_t size;
};

/* The owner is another process, so every fault hits the guest. */
static ftk_status
guest_trial(void *context)
{
    struct trial *trial = context;
    kiln_status status;
    kiln_db *db;

    status = open_try(KILN_SHARED, &db);
    if (status != KILN_OK)
        return status;
    status = store_try(db, 2, trial->number + 1, trial->size, KILN_OS);
    ftk_fault_disarm();
    trial->number += status == KILN_OK;
    CHECK_EQ(load(db, 2), trial->number);
    CHECK(ring_of(db)->holder == 0 && !file_exists(SPOOL_FILE));
    MUST(kiln_close(db));
    return status;
}

static void
a_guest_survives_each_shortage(void)
{
    static const enum ftk_fault kinds[] = {FTK_FAULT_ALLOC, FTK_FAULT_DESCRIPTOR, FTK_FAULT_THREAD};
    struct trial trial = {.size = 8};
    pid_t owner;

    case_begin();
    owner = owner_start();
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
        (void)test_each_fault(kinds[i], guest_trial, &trial);
    trial.size = LARGE_BYTES;
    (void)test_each_fault(FTK_FAULT_WRITE, guest_trial, &trial);
    child_kill(owner);
    files_check(2, trial.number);
}

/* A fault hits the writing guest, the owner, or the guest that catches up. */
static ftk_status
commit_trial(void *context)
{
    kiln_db **dbs = context;
    static uint64_t key;
    const kiln_status status = store_try(dbs[1], ++key, 1, 600 << 10, KILN_OS);
    kiln_txn *txn;

    if (kiln_txn_begin(dbs[2], KILN_READ, &txn) == KILN_OK)
        kiln_txn_abort(txn);
    ftk_fault_disarm();
    CHECK(status == KILN_OK || status == KILN_NOMEM);
    for (unsigned i = 0; i < 3; i++)
        CHECK_EQ(load(dbs[i], key), status == KILN_OK);
    both_write(dbs[1], dbs[2]);
    return status;
}

static void
a_commit_without_memory_has_a_definite_result(void)
{
    kiln_db *dbs[3];

    case_begin();
    for (unsigned i = 0; i < 3; i++)
        dbs[i] = i == 0 ? open_owner() : open_guest(0);
    (void)test_each_fault(FTK_FAULT_ALLOC, commit_trial, dbs);
    for (unsigned i = 0; i < 3; i++)
        MUST(kiln_close(dbs[i]));
}

static void
a_failed_takeover_can_be_repeated(void)
{
    kiln_db *owner, *guest;
    struct ftk_random random = test_random();
    uint64_t after = 0, hits = 1;

    case_begin();
    while (hits > 0) {
        kiln_status status;

        after += test_step(&random, 6);
        owner = open_owner();
        guest = open_guest(0);
        MUST(kiln_close(owner));
        ftk_fault_arm(FTK_FAULT_ALLOC, after, 1);
        status = store_try(guest, after, 1, 8, KILN_OS);
        hits = ftk_fault_hits(FTK_FAULT_ALLOC);
        ftk_fault_disarm();
        CHECK(status == KILN_OK || status == KILN_NOMEM);
        STORE(guest, 0, after);
        CHECK_EQ(load(guest, after), status == KILN_OK);
        MUST(kiln_close(guest));
    }
    CHECK(after > 10);
    files_check(0, after);
}

/* The other guest's dictionary gets the version that the failed commit had cached. */
static void
a_failed_commit_leaves_no_definition(void)
{
    kiln_container container;
    kiln_db *guest, *other;
    uint64_t after;
    pid_t owner;

    case_begin();
    owner = owner_start();
    guest = open_guest(0);
    other = open_guest(0);
    for (after = 1; after < 1000; after++) {
        kiln_txn *txn = begin(guest, KILN_WRITE);
        kiln_status status;
        char name[32];

        MUST(kiln_container_define(txn, "lost", &container));
        ftk_fault_arm(FTK_FAULT_ALLOC, after, 1);
        status = kiln_txn_commit(txn);
        ftk_fault_disarm();
        if (status == KILN_OK)
            break;
        snprintf(name, sizeof(name), "kept %u", (unsigned)after);
        txn = begin(other, KILN_WRITE);
        MUST(kiln_container_define(txn, name, &container));
        MUST(kiln_txn_commit(txn));
        txn = begin(guest, KILN_READ);
        CHECK_STATUS(kiln_container_find(txn, "lost", &container), KILN_NOTFOUND);
        CHECK_STATUS(kiln_container_find(txn, name, &container), KILN_OK);
        kiln_txn_abort(txn);
    }
    CHECK(after > 1 && after < 1000);
    MUST(kiln_close(other));
    MUST(kiln_close(guest));
    child_kill(owner);
}

TEST_MAIN("share_shortages", TEST(a_full_disk_rejects_commits_and_allows_deletes),
          TEST(a_guest_survives_each_shortage), TEST(a_commit_without_memory_has_a_definite_result),
          TEST(a_failed_takeover_can_be_repeated), TEST(a_failed_commit_leaves_no_definition))
