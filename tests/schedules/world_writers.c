/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_writers.c -- the writer lock alone, in both of its modes.
 *
 * Threads of the program with and without timeouts, a guest and a background thread take the lock
 * many times.  One thread holds it at a time, no waiter is left asleep, none is overtaken once it
 * is due, and a timeout is neither early nor used up by overtaking.
 */
#include <string.h>

#include "engine/txn/db_state.h"
#include "ftk/clock.h"
#include "ftk/process.h"
#include "tests/schedules/schedule_world.h"

enum { ACTORS = 4, ROUNDS = 10, STAND_STEPS = 20, LONG_NS = 700000, MS = 1000000 };

enum role { PLAIN, TIMED, GUEST, BACKGROUND, ROLES };

static struct scene {
    kiln_db db;
    unsigned holders;
    struct actor {
        struct ftk_thread thread;
        struct ftk_random random;
        enum role role;
        uint32_t id, timeout_ms;
        uint64_t since_ns; /* of its call */
        uint64_t ticket;   /* of a wait in which it was seen to be due; 0: none */
        uint64_t due_seen_ns;
    } actors[ACTORS];
} scene;

/* The caller has just acquired the lock, and asked for it at since_ns. */
static void
queue_check(struct actor *self)
{
    kiln_db *db = &scene.db;

    ftk_mutex_lock(&db->queue_mutex);
    for (const struct writer_wait *wait = db->queue_first; wait != NULL; wait = wait->next) {
        for (size_t i = 0; i < ACTORS; i++) {
            struct actor *other = &scene.actors[i];

            if (other->id != wait->thread)
                continue;
            MUST(other->ticket != wait->ticket || other->due_seen_ns >= self->since_ns,
                 "a waiter that was due is overtaken");
            if (other->ticket != wait->ticket && wait->due_ns <= ftk_clock_ns()) {
                other->ticket = wait->ticket;
                other->due_seen_ns = ftk_clock_ns();
            }
            MUST(other->role != TIMED ||
                     wait->due_ns <= ftk_clock_ns() + (uint64_t)other->timeout_ms * MS / 16,
                 "a waiter can be overtaken for much of its timeout");
        }
    }
    ftk_mutex_unlock(&db->queue_mutex);
}

static bool
lock(struct actor *actor)
{
    static const _Atomic bool never;
    ftk_status rc;

    actor->timeout_ms = UINT32_MAX;
    if (actor->role == TIMED)
        actor->timeout_ms = (uint32_t)ftk_random_below(&actor->random, 3);
    actor->since_ns = ftk_clock_ns();
    rc = actor->role == BACKGROUND ? db_writer_lock_background(&scene.db, &never)
                                   : db_writer_lock(&scene.db, actor->timeout_ms);
    MUST(rc == FTK_OK || (rc == FTK_TIMEOUT && actor->role == TIMED), "status %d", (int)rc);
    MUST(rc == FTK_OK || ftk_clock_ns() - actor->since_ns >= (uint64_t)actor->timeout_ms * MS,
         "the timeout is early");
    return rc == FTK_OK;
}

static void
act(void *context)
{
    struct actor *actor = context;

    actor->id = ftk_thread_id();
    if (actor->role == GUEST)
        db_writer_guest(&scene.db, actor->id);
    for (unsigned round = 0; round < ROUNDS; round++) {
        schedule_stand(&actor->random, STAND_STEPS);
        if (!lock(actor))
            continue;
        MUST(++scene.holders == 1, "two threads hold the lock");
        queue_check(actor);
        if (ftk_random_below(&actor->random, 8) == 0)
            ftk_clock_sleep_ns(ftk_random_below(&actor->random, LONG_NS));
        scene.holders--;
        db_writer_unlock(&scene.db);
    }
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    kiln_db *db = &scene.db;

    (void)disk;
    memset(&scene, 0, sizeof(scene));
    ftk_mutex_init(&db->queue_mutex);
    db->handle = db;
    db->queue_mode.stays = ftk_random_below(random, 2) == 0;
    ftk_schedule_explore(true);
    for (size_t i = 0; i < ACTORS; i++) {
        struct actor *actor = &scene.actors[i];

        actor->role = (enum role)ftk_random_below(random, i == 0 ? ROLES : GUEST);
        ftk_random_seed(&actor->random, ftk_random_next(random));
        MUST_OK(ftk_thread_start(&actor->thread, "writer", act, actor));
    }
    for (size_t i = 0; i < ACTORS; i++)
        ftk_thread_join(&scene.actors[i].thread);
    ftk_schedule_explore(false);
    MUST(!db->queue_busy && db->queue_first == NULL && db->queue_last == NULL, "it is not free");
    ftk_mutex_release(&db->queue_mutex);
}

SCHEDULE_WORLD(.name = "writers", .scenario = scenario)
