/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_concurrent.c -- concurrent transactions against each other, a locking
 * writer and a checkpoint.
 *
 * The durabilities are mixed.  So a check meets commits that are not published yet, and a snapshot
 * may begin while leaves are changed in place.
 * The rules of tests/support/serial_rules.h must hold.
 */
#include "tests/schedules/schedule_world.h"
#include "tests/support/serial_rules.h"

enum { WORKERS = 3, TRANSACTIONS = 5, STAND_STEPS = 200 };

struct worker {
    kiln_db *db;
    struct ftk_random random;
    struct ftk_thread thread;
    uint64_t index;
    int64_t commits;
};

static void
prepare(struct simdisk *disk)
{
    struct bank bank;

    bank_prepare(disk);
    bank_init(&bank, disk);
    MUST_OK(ledger_create(bank.db));
    bank_close(&bank);
}

static void
counter_check(const struct worker *worker)
{
    int64_t counter;

    MUST_OK(ledger_audit(worker->db, worker->index, &counter));
    MUST(counter == worker->commits, "%d commits have counted to %d", (int)worker->commits,
         (int)counter);
}

static void
work(void *context)
{
    struct worker *worker = context;
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;

    for (unsigned i = 0; i < TRANSACTIONS; i++) {
        const bool locks = worker->index == 0 && ftk_random_below(&worker->random, 2) == 0;

        options.kind = locks ? KILN_WRITE : KILN_CONCURRENT;
        options.durability = ftk_random_below(&worker->random, 2) == 0 ? KILN_FULL : KILN_LAZY;
        schedule_stand(&worker->random, STAND_STEPS);
        const ftk_status rc = ledger_work(worker->db, &options, worker->index, &worker->random);

        if (locks || rc != FTK_CONFLICT)
            MUST_OK(rc);
        worker->commits += rc == FTK_OK;
        if (ftk_random_below(&worker->random, 3) == 0)
            counter_check(worker);
    }
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    static struct bank bank;
    struct worker workers[WORKERS];
    const bool checkpoints = ftk_random_below(random, 3) == 0;

    bank_init(&bank, disk);
    for (size_t i = 0; i < WORKERS; i++) {
        workers[i] = (struct worker){.db = bank.db, .index = i};
        ftk_random_seed(&workers[i].random, ftk_random_next(random));
    }
    ftk_schedule_explore(true);
    for (size_t i = 0; i < WORKERS; i++)
        MUST_OK(ftk_thread_start(&workers[i].thread, "worker", work, &workers[i]));
    if (checkpoints)
        MUST_OK(kiln_checkpoint(bank.db));
    for (size_t i = 0; i < WORKERS; i++)
        ftk_thread_join(&workers[i].thread);
    ftk_schedule_explore(false);
    for (size_t i = 0; i < WORKERS; i++)
        counter_check(&workers[i]);
    bank_check(&bank);
    bank_abandon(&bank);
}

SCHEDULE_WORLD(.name = "concurrent", .prepare = prepare, .scenario = scenario)
