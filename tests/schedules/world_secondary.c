/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_secondary.c -- a secondary follows a writer that uses pages again.
 *
 * The writer commits and writes checkpoints, compacts, closes or dies, and comes back.  One thread
 * refreshes the secondary; two readers keep its snapshots meanwhile, and look at them late, when
 * they may never have been in its cache.  A snapshot is a state that was committed, no older than
 * the last checkpoint before the last refresh, and stays what it was.
 */
#include <string.h>

#include "engine/open/open.h"
#include "tests/schedules/schedule_world.h"

enum { READERS = 2, ROUNDS = 5, STAND_STEPS = 1500 };

static struct {
    struct bank bank;
    struct simdisk *disk;
    kiln_db *secondary;
    uint32_t checkpointed; /* data.kdb has this state, or a later one */
    uint32_t refreshed;    /* and so has the secondary */
    bool ending;
} scene;

struct actor {
    struct ftk_random random;
    struct ftk_thread thread;
};

static void
write_some(struct ftk_random *random)
{
    struct bank *bank = &scene.bank;

    for (unsigned i = 0; i < ROUNDS; i++) {
        uint64_t choice = ftk_random_below(random, 16);

        bank_write(bank, random, 6, KILN_OS, true);
        if (choice == 0) {
            bank_abandon(bank);
            bank_open(bank, scene.disk);
            continue;
        }
        if (choice == 1)
            bank_close(bank);
        else
            MUST_OK(choice == 2 ? kiln_compact(bank->db, NULL, NULL) : kiln_checkpoint(bank->db));
        scene.checkpointed = bank->returned;
        if (choice == 1)
            bank_open(bank, scene.disk);
    }
    scene.ending = true;
}

static void
refresh_some(void *context)
{
    struct actor *actor = context;

    while (!scene.ending) {
        uint32_t checkpointed = scene.checkpointed;

        MUST_OK(kiln_refresh(scene.secondary));
        scene.refreshed = checkpointed;
        schedule_stand(&actor->random, STAND_STEPS);
        ftk_thread_yield();
    }
}

static void
read_some(void *context)
{
    struct actor *actor = context;

    while (!scene.ending) {
        uint32_t low = scene.refreshed;
        kiln_txn *txn;

        MUST_OK(kiln_txn_begin(scene.secondary, KILN_READ, &txn));
        schedule_stand(&actor->random, STAND_STEPS);
        if (ftk_random_below(&actor->random, 3) == 0) {
            low = scene.refreshed;
            MUST_OK(kiln_txn_renew(txn));
        }
        low = bank_glance(&scene.bank, txn, low, &actor->random);
        schedule_stand(&actor->random, STAND_STEPS);
        MUST(bank_read(&scene.bank, txn, low) == low, "a snapshot has changed");
        kiln_txn_abort(txn);
        ftk_thread_yield();
    }
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    struct db_environment environment = {.disk = simdisk_disk(disk)};
    kiln_options options = KILN_OPTIONS_INIT;
    struct actor actors[READERS + 1];

    memset(&scene, 0, sizeof scene);
    scene.disk = disk;
    bank_init(&scene.bank, disk);
    options.flags = KILN_SECONDARY;
    options.io_depth = 4;
    options.checkpoint_ms = UINT32_MAX;
    MUST_OK(db_open("/db", &options, &environment, &scene.secondary));

    ftk_schedule_explore(true);
    for (unsigned i = 0; i <= READERS; i++) {
        ftk_random_seed(&actors[i].random, ftk_random_next(random));
        MUST_OK(ftk_thread_start(&actors[i].thread, i < READERS ? "reader" : "refresher",
                                 i < READERS ? read_some : refresh_some, &actors[i]));
    }
    write_some(random);
    for (unsigned i = 0; i <= READERS; i++)
        ftk_thread_join(&actors[i].thread);
    ftk_schedule_explore(false);

    MUST_OK(kiln_check(scene.secondary, NULL));
    MUST_OK(kiln_close(scene.secondary));
    bank_check(&scene.bank);
    bank_abandon(&scene.bank);
}

SCHEDULE_WORLD(.name = "secondary", .prepare = bank_prepare, .scenario = scenario, .patient = true)
