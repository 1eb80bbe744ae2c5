/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_clone.c -- a snapshot that passes from clone to clone.
 *
 * A writer reuses pages, and changes leaves in place, as soon as it finds no pin.  Each reader
 * clones its transaction and ends or renews the earlier one.  The snapshot stays what it was.
 */
#include "tests/schedules/schedule_world.h"

enum { READERS = 2, TRANSACTIONS = 12, HOPS = 24, STAND_STEPS = 60 };

static struct bank bank;

struct reader {
    kiln_txn *txn;
    uint32_t state;
    struct ftk_random random;
    struct ftk_thread thread;
};

static void
hop_some(void *context)
{
    struct reader *reader = context;

    for (unsigned i = 0; i < HOPS; i++) {
        kiln_txn *earlier = reader->txn;

        schedule_stand(&reader->random, STAND_STEPS);
        MUST_OK(kiln_txn_clone(earlier, &reader->txn));
        if (ftk_random_below(&reader->random, 8) == 0) {
            const uint32_t low = bank.returned;

            MUST_OK(kiln_txn_renew(earlier));
            bank_glance(&bank, earlier, low, &reader->random);
        }
        kiln_txn_abort(earlier);
    }
    MUST(bank_read(&bank, reader->txn, 0) == reader->state, "a clone has another snapshot");
    kiln_txn_abort(reader->txn);
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    const unsigned count = 1 + (unsigned)ftk_random_below(random, READERS);
    struct reader readers[READERS];

    bank_init(&bank, disk);
    bank_write(&bank, random, 8, KILN_OS, true);
    MUST_OK(kiln_txn_begin(bank.db, KILN_READ, &readers[0].txn));
    for (unsigned i = 0; i < count; i++) {
        if (i > 0)
            MUST_OK(kiln_txn_clone(readers[0].txn, &readers[i].txn));
        readers[i].state = bank.newest;
        ftk_random_seed(&readers[i].random, ftk_random_next(random));
    }
    ftk_schedule_explore(true);
    for (unsigned i = 0; i < count; i++)
        MUST_OK(ftk_thread_start(&readers[i].thread, "reader", hop_some, &readers[i]));
    for (unsigned i = 0; i < TRANSACTIONS; i++)
        bank_write(&bank, random, 3, KILN_OS, true);
    for (unsigned i = 0; i < count; i++)
        ftk_thread_join(&readers[i].thread);
    ftk_schedule_explore(false);
    bank_abandon(&bank);
}

SCHEDULE_WORLD(.name = "clone", .prepare = bank_prepare, .scenario = scenario)
