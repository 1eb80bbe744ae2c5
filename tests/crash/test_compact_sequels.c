/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_compact_sequels.c -- a compaction of several groups is stopped half way, and
 * what it leaves in memory meets everything that can come next, and every end of a session.
 */
#include <errno.h>

#include "tests/unit/engine/maintain/compact_testing.h"

enum stop { CANCEL, TURN, ALLOC, READ, WRITE, SYNC, TRUNCATE, STOPS };
enum sequel { NOTHING, ABORT, COMMIT, REGROW, REGROW_EMPTY, CHECKPOINT, COMPACT, SEQUELS };
enum ending { CLOSE, CLOSE_AND_CUT, CUT_IN_CLOSE, KILL, POWER_CUT, ENDINGS };

struct trial {
    struct world world;
    enum stop stop;
    uint64_t nth, calls, seed;
    kiln_txn *writer; /* has the turn that the compaction wants */
};

/* A closed database, whose data lie behind a gap. */
static void
hollow_make(struct world *world, uint64_t seed, uint64_t round)
{
    struct world_options options = {.seed = seed,
                                    .keys = 100,
                                    .shape = (enum world_keys)(seed % WORLD_KEYS_SHAPES),
                                    .value_max = 200,
                                    .large_max = 12000,
                                    .large_one_in = 25,
                                    .ops_max = 12,
                                    .external_log = round % 3 == 2};
    kiln_txn *txn;

    world_init(world, &options);
    world->disk = simdisk_new(&(struct simdisk_options){.seed = seed});
    world_open(world, KILN_CREATE | KILN_NO_COMPACT);
    work_behind(world, round % 2 == 0 ? 500 : GROUP_PAGES - 10, 8);
    space_pack_begin(world->db->space);
    txn = engine_begin(world->db, KILN_WRITE);
    (void)engine_coll(txn, "empty"); /* the first step finds nothing to move */
    OK(kiln_txn_commit(txn));
    work_behind(world, 2 * GROUP_PAGES, round % 4 == 3 ? 2 : 0);
    REQUIRE_OK(checkpointer_run(world->db->checkpointer, true));
    world_close(world);
}

static int
trial_step(void *context, uint64_t done, uint64_t total)
{
    struct trial *trial = context;

    (void)done;
    (void)total;
    if (trial->stop > TURN || ++trial->calls != trial->nth)
        return 0;
    if (trial->stop == TURN)
        trial->writer = engine_begin(trial->world.db, KILN_WRITE);
    return trial->stop == CANCEL;
}

/* False: there was no nth occasion. */
static bool
compact_stopped(struct trial *trial)
{
    static const unsigned ops[STOPS] = {[READ] = SIMDISK_READ,
                                        [WRITE] = SIMDISK_WRITE,
                                        [SYNC] = SIMDISK_SYNC,
                                        [TRUNCATE] = SIMDISK_TRUNCATE};
    struct world *world = &trial->world;
    kiln_txn *reader = trial->seed % 5 == 0 ? engine_begin(world->db, KILN_READ) : NULL;
    kiln_status rc;
    bool met;

    world->db->options.txn_timeout_ms = 1;
    ftk_fault_arm(FTK_FAULT_ALLOC, trial->stop == ALLOC ? trial->nth : UINT32_MAX, 1);
    if (ops[trial->stop] != 0)
        simdisk_fail(world->disk, ops[trial->stop], trial->nth, 1, EIO);
    rc = kiln_compact(world->db, trial_step, trial);
    met = trial->calls >= trial->nth ||
          ftk_fault_hits(FTK_FAULT_ALLOC) + simdisk_failed(world->disk) > 0;
    CHECK(met || rc == KILN_OK);
    ftk_fault_disarm();
    simdisk_fail_clear(world->disk);
    kiln_txn_abort(trial->writer);
    kiln_txn_abort(reader);
    return met;
}

static void
sequel_run(struct world *world, enum sequel sequel)
{
    if (sequel == ABORT) {
        kiln_txn *txn = engine_begin(world->db, KILN_WRITE);
        OK(engine_series(txn, engine_coll(txn, "aborted"), 0, 50, 990));
        kiln_txn_abort(txn);
    } else if (sequel == CHECKPOINT) {
        world_checkpoint(world);
    } else if (sequel == COMPACT) {
        OK(kiln_compact(world->db, NULL, NULL));
    } else if (sequel != NOTHING) {
        work_behind(world, sequel == COMMIT ? 0 : GROUP_PAGES, sequel != REGROW_EMPTY);
    }
}

static void
session_end(struct world *world, enum ending ending, uint64_t seed)
{
    struct engine_cut cut = {.steps_left = 1 + seed % 41};

    if (ending == KILL || ending == POWER_CUT) {
        simdisk_kill(world->disk, seed);
        world_abandon(world);
    } else {
        bool failed = db_check_failed(world->db) != FTK_OK;
        simdisk_hook(world->disk, ending == CUT_IN_CLOSE ? engine_cut_hook : NULL, &cut);
        CHECK_EQ(kiln_close(world->db) != KILN_OK, failed);
        simdisk_hook(world->disk, NULL, NULL);
        world->db = NULL;
        if (!failed && cut.disk == NULL)
            world->floor_full = world->now->commit;
    }
    if (cut.disk != NULL) {
        simdisk_free(world->disk);
        world->disk = cut.disk;
    }
    if (ending != CLOSE && ending != KILL)
        simdisk_crash(world->disk, seed);
}

/* Two sessions: the second meets what the first has left on the disk. */
static bool
trial_run(const struct world *closed, enum stop stop, uint64_t nth, enum sequel sequel,
          enum ending ending, uint64_t seed)
{
    struct trial trial = {.stop = stop, .nth = nth, .seed = seed};
    struct world *world = &trial.world;
    char how[64];
    bool met;

    snprintf(how, sizeof(how), "stop %d at %u, sequel %d", stop, (unsigned)nth, sequel);
    world_copy(world, closed, simdisk_clone(closed->disk, seed), seed);
    world_open(world, seed % 2 == 0 ? KILN_NO_COMPACT : 0);
    met = compact_stopped(&trial);
    for (unsigned session = 0; session < 2; session++) {
        seed >>= 16;
        if (db_check_failed(world->db) == FTK_OK)
            sequel_run(world, session == 0 ? sequel : (enum sequel)(seed % SEQUELS));
        session_end(world, session == 0 ? ending : (enum ending)(seed % ENDINGS), seed);
        world_open(world, 0);
        REQUIRE_OK(world_adopt(world, world->floor_full, how));
        world_verify(world, world->now, how);
        world_check(world, how);
    }
    world_abandon(world);
    simdisk_free(world->disk);
    world_release(world);
    return met;
}

/* A cancel meets each ending, the other stops one by chance. */
static unsigned
trials_run(struct world *closed, enum stop stop, enum sequel sequel)
{
    for (unsigned trials = 0;; trials++) {
        uint64_t seed = ftk_random_next(&closed->random);
        uint64_t nth = 1 + (stop == CANCEL ? trials / ENDINGS : trials);
        enum ending ending = (enum ending)((stop == CANCEL ? trials : seed >> 48) % ENDINGS);
        if (!trial_run(closed, stop, nth, sequel, ending, seed))
            return trials;
    }
}

static void
every_stop_meets_every_sequel(void)
{
    for (uint64_t round = 0; round < test_rounds(1); round++) {
        struct world world;
        unsigned trials = 0;
        hollow_make(&world, test_seed() + round, round);
        for (unsigned i = 0; i < STOPS * SEQUELS; i++)
            trials += trials_run(&world, (enum stop)(i / SEQUELS), (enum sequel)(i % SEQUELS));
        CHECK(trials > STOPS * SEQUELS);
        simdisk_free(world.disk);
        world_release(&world);
    }
}

TEST_MAIN("compact_sequels", TEST(every_stop_meets_every_sequel))
