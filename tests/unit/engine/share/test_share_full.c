/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_full.c -- test_engine_full through a second handle.
 *
 * Processes cannot share a simulated disk, so each round mounts a small tmpfs.
 */
#include <fcntl.h>

#include "tests/unit/engine/db/full_testing.h"
#include "tests/unit/engine/share/share_namespaces.h"

static kiln_db *db, *peer;

/* Returns false if this process cannot mount. */
static bool
full_begin(void)
{
    static int entered = -1;

    case_begin();
    if (entered < 0)
        entered = namespaces_enter(0);
    return entered;
}

static void
disk_mount(uint64_t mib, unsigned long flags)
{
    char size[32];

    (void)snprintf(size, sizeof(size), "size=%llum", (unsigned long long)mib);
    INSIST(mount("tmpfs", test_dir(), "tmpfs", flags, size) == 0);
}

static void
disk_unmount(void)
{
    INSIST(umount2(test_dir(), MNT_DETACH) == 0);
}

/* Another program takes all the free space. */
static void
disk_fill(void)
{
    static const char zeros[4096];
    const int fd = open(test_path("filler"), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);

    INSIST(fd >= 0);
    while (write(fd, zeros, sizeof(zeros)) > 0)
        continue;
    INSIST(close(fd) == 0);
}

static void
handles_open(enum test_sharing sharing)
{
    MUST(test_sharing_open(sharing, path, engine_options(KILN_CREATE), &peer, &db));
}

static void
handles_close(void)
{
    MUST(kiln_check(db, NULL));
    MUST(kiln_close(db));
    MUST(kiln_close(peer));
    peer = NULL;
}

/* With handovers, the other handle continues after the owner has become dormant. */
static void
turn_pass(enum test_sharing sharing)
{
    kiln_db *last = db;

    if (sharing != TEST_HANDOVERS)
        return;
    AWAIT(has_left(db) && has_left(peer));
    db = peer;
    peer = last;
}

/* A view or a dormant owner pins the deleted pages until its keeper has noticed the checkpoint. */
static uint64_t
load_at_least(uint64_t from, uint64_t least)
{
    kiln_status why = KILN_NOSPACE;

    AWAIT(why != KILN_NOSPACE || (from = load_until_full(db, from, &why)) >= least);
    GIVES(why, KILN_NOSPACE);
    return from;
}

static void
half_delete(uint64_t full, bool as_range)
{
    uint8_t high[8];
    kiln_txn *txn;

    if (!as_range) {
        delete_keys(db, 0, full / 2);
        return;
    }
    engine_key(full / 2, high);
    txn = engine_begin(db, KILN_WRITE);
    MUST(kiln_delete_range(txn, engine_coll(txn, "c"), NULL, &(kiln_slice){high, 8}, NULL));
    MUST(kiln_txn_commit(txn));
}

static void
fill_empty_and_fill_again(enum test_sharing sharing, uint64_t mib, bool as_range)
{
    uint64_t full, again;
    kiln_txn *txn;

    disk_mount(mib, 0);
    handles_open(sharing);
    full = load_at_least(0, 2000);
    turn_pass(sharing);
    expect_keys(db, 0, full);
    half_delete(full, as_range);
    turn_pass(sharing);
    expect_keys(db, full / 2, full);
    again = load_at_least(full, full + full / 8);
    expect_keys(db, full / 2, again);
    handles_close();
    handles_open(sharing);
    expect_keys(db, full / 2, again);
    disk_mount(2 * mib, MS_REMOUNT);
    txn = engine_begin(db, KILN_WRITE);
    MUST(engine_series(txn, engine_coll(txn, "c"), again, again + 3000, VALUE));
    MUST(kiln_txn_commit(txn));
    turn_pass(sharing);
    expect_keys(db, full / 2, again + 3000);
    handles_close();
    disk_unmount();
}

static void
deletes_work_on_a_full_disk_and_make_room(void)
{
    struct ftk_random random = test_random();

    for (uint64_t i = 0; i < 4 * test_rounds(1) && full_begin(); i++)
        fill_empty_and_fill_again(i % 2 == 0 ? TEST_GUEST : TEST_HANDOVERS,
                                  24 + ftk_random_below(&random, 16), i % 4 >= 2);
}

/* There is no space for a ring, so the handles have the database in turn. */
static void
deletes_work_on_a_disk_that_was_full_before_the_open(void)
{
    enum { KEYS = 6000, PARTS = 4 };
    kiln_txn *txn;

    if (!full_begin())
        return;
    disk_mount(32, 0);
    handles_open(TEST_HANDOVERS);
    txn = engine_begin(db, KILN_WRITE);
    MUST(engine_series(txn, engine_coll(txn, "c"), 0, KEYS, VALUE));
    MUST(kiln_txn_commit(txn));
    for (uint64_t part = 0; part < PARTS; part++) {
        if (part % 2 == 0) {
            handles_close();
            disk_fill();
            handles_open(TEST_HANDOVERS);
        }
        delete_keys(db, part * KEYS / PARTS, (part + 1) * KEYS / PARTS);
        turn_pass(TEST_HANDOVERS);
        expect_keys(db, (part + 1) * KEYS / PARTS, KEYS);
    }
    handles_close();
    disk_unmount();
}

static void
random_work_meets_the_end_of_the_disk(void)
{
    struct ftk_random random = test_random();
    unsigned full = 0;

    if (!full_begin())
        return;
    for (uint64_t i = 0; i < 2 * test_rounds(2) || (full == 0 && i < 100); i++) {
        const struct world_options options = {.seed = ftk_random_next(&random),
                                              .keys = 4000,
                                              .shape = (enum world_keys)(i / 2 % WORLD_KEYS_SHAPES),
                                              .value_max = 900,
                                              .large_max = 300000,
                                              .large_one_in = 20,
                                              .ops_max = 40,
                                              .real_disk = true,
                                              .path = path,
                                              .sharing = i % 2 == 0 ? TEST_GUEST : TEST_HANDOVERS};
        struct world world;

        disk_mount(10 + ftk_random_below(&random, 20), 0);
        world_init(&world, &options);
        full += random_work(&world);
        world_peer_close(&world);
        world_release(&world);
        disk_unmount();
    }
    CHECK(full > 0);
}

TEST_MAIN("share_full", TEST(deletes_work_on_a_full_disk_and_make_room),
          TEST(deletes_work_on_a_disk_that_was_full_before_the_open),
          TEST(random_work_meets_the_end_of_the_disk))
