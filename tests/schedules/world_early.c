/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_early.c -- transactions begin while the log is replayed behind the open.
 *
 * A process has ended with some commits in its log.  Two readers and two writers come at any time
 * of the replay.  Each reader sees one whole state, the recovered one or a later one, before and
 * after it catches up, while the writers use pages again; and a second crash loses nothing.
 */
#include "tests/schedules/schedule_world.h"

enum { ACTORS = 4, STAND_STEPS = 300 };

struct actor {
    struct bank *bank;
    struct ftk_random random;
    struct ftk_thread thread;
};

static void
write_some(void *context)
{
    struct actor *writer = context;

    schedule_stand(&writer->random, STAND_STEPS);
    if (ftk_random_below(&writer->random, 2) == 0)
        (void)bank_write_nothing(writer->bank);
    for (unsigned i = 0; i < 2; i++)
        bank_write(writer->bank, &writer->random, 4, KILN_OS, true);
}

static void
read_some(void *context)
{
    struct actor *reader = context;
    struct bank *bank = reader->bank;
    uint32_t state = bank->returned;
    kiln_txn *txn;

    MUST_OK(kiln_txn_begin(bank->db, KILN_READ, &txn));
    for (unsigned i = 0; i < 2; i++) {
        state = bank_glance(bank, txn, state, &reader->random);
        schedule_stand(&reader->random, 4 * STAND_STEPS);
        MUST(bank_read(bank, txn, state) == state, "a reader's state has changed");
        state = bank->returned;
        MUST_OK(kiln_txn_renew(txn));
    }
    kiln_txn_abort(txn);
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    static struct bank bank;
    struct bank_crash crash = {.disk = NULL};
    struct actor actors[ACTORS];

    bank_init(&bank, disk);
    for (unsigned i = 0; i < 3; i++)
        bank_write(&bank, random, 3, KILN_OS, true);
    bank_abandon(&bank);
    bank.shape.early = true;
    bank_crash_draw(&crash, &bank, disk, random);

    ftk_schedule_explore(true);
    bank_open(&bank, disk);
    for (unsigned i = 0; i < ACTORS; i++) {
        actors[i] = (struct actor){.bank = &bank};
        ftk_random_seed(&actors[i].random, ftk_random_next(random));
        MUST_OK(ftk_thread_start(&actors[i].thread, i % 2 ? "writer" : "reader",
                                 i % 2 ? write_some : read_some, &actors[i]));
    }
    schedule_stand(random, 4 * STAND_STEPS);
    bank_crash_now(&crash);
    for (unsigned i = 0; i < ACTORS; i++)
        ftk_thread_join(&actors[i].thread);
    ftk_schedule_explore(false);

    bank_check(&bank);
    bank_close(&bank);
    bank_crash_look(&bank, &crash);
}

SCHEDULE_WORLD(.name = "early", .prepare = bank_prepare, .scenario = scenario, .patient = true)
