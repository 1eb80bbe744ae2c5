/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/db/full_testing.h -- work on a disk that fills up. */
#ifndef TESTS_FULL_TESTING_H
#define TESTS_FULL_TESTING_H

#include "tests/support/world.h"
#include "tests/unit/engine/engine_testing.h"

enum { VALUE = 900, PER_TXN = 50 };

/* Transactions of PER_TXN keys until one is refused; returns the number of keys committed. */
static inline uint64_t
load_until_full(kiln_db *db, uint64_t from, kiln_status *why)
{
    for (;; from += PER_TXN) {
        kiln_txn *txn = NULL;
        kiln_coll coll;
        *why = kiln_txn_begin(db, KILN_WRITE, &txn);
        if (*why != KILN_OK)
            return from;
        *why = kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll);
        if (*why == KILN_OK)
            *why = engine_series(txn, coll, from, from + PER_TXN, VALUE);
        if (*why != KILN_OK) {
            kiln_txn_abort(txn);
            return from;
        }
        *why = kiln_txn_commit(txn);
        if (*why != KILN_OK)
            return from;
    }
}

static inline void
expect_keys(kiln_db *db, uint64_t from, uint64_t to)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_coll coll = 0;
    uint64_t count = 0;
    kiln_slice value;
    uint8_t key[8];

    OK(kiln_coll_open(txn, "c", 0, &coll));
    OK(kiln_coll_count(txn, coll, &count));
    CHECK_EQ(count, to - from);
    for (uint64_t i = from; i < to; i++) {
        engine_key(i, key);
        OK(kiln_get(txn, coll, key, 8, &value));
    }
    kiln_txn_abort(txn);
}

/* Delete [from, to), a few in each transaction; each must work on the full disk. */
static inline void
delete_keys(kiln_db *db, uint64_t from, uint64_t to)
{
    while (from < to) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = 0;
        OK(kiln_coll_open(txn, "c", 0, &coll));
        for (unsigned i = 0; i < 20 && from < to; i++, from++) {
            uint8_t key[8];
            engine_key(from, key);
            OK(kiln_delete(txn, coll, key, 8));
        }
        OK(kiln_txn_commit(txn));
    }
}

/* Create the world's database, work on it and close it.  Returns how often the disk was full. */
static inline unsigned
random_work(struct world *world)
{
    unsigned full = 0;

    world_open(world, KILN_CREATE);
    world->lenient = true;
    for (unsigned step = 0; step < 120; step++) {
        if (world->db == NULL) {
            ftk_status rc = world_try_open(world, 0);
            REQUIRE_MSG(rc == FTK_OK, "open on a full disk: %s: %s", ftk_status_text(rc),
                        ftk_error_last()->text);
            REQUIRE_OK(world_adopt(world, world->floor_os, "reopened"));
        }
        world_step(world);
        full += world->error == FTK_NOSPACE;
        REQUIRE_MSG(world->error == FTK_OK || world->error == FTK_NOSPACE ||
                        world->error == FTK_STATE,
                    "status %s", ftk_status_text(world->error));
        world->error = FTK_OK;
    }
    world->lenient = false;
    if (world->db == NULL)
        world_open(world, 0);
    world_verify(world, world->now, "at the end");
    world_check(world, "at the end");
    world_close(world);
    return full;
}

#endif
