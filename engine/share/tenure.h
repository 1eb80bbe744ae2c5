/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/tenure.h -- the states of an owner, and the steps between them.
 *
 * A *tenure* is one open for writing that works for the handle.
 *
 *              a write, a job or a duty            idle, or another guest is the heir
 *     (none) ---------------------------> ACTIVE -------------------------------------> DORMANT
 *                                           ^      it has failed or has no ring, or       | |
 *                                           |      another process has opened the files   | |
 *                                           |   RETIRED <---------------------------------+ |
 *                                           +-- the same, a guest's write or a checkpoint --+
 *
 * 1. Only an active tenure admits a writer.  A writer counts itself in `begun` and then checks the
 *    state.  A tenure that leaves sets the state and then compares the counts.
 * 2. A dormant tenure is suspended (engine/open/suspend.h).  It serves the handle's readers while
 *    it has every published commit, so a process that is alone keeps its cache.
 * 3. A retired tenure is freed when its last reader has ended.  Its struct is used again, so a
 *    thread may count itself in without a lock.
 * 4. States change only under guest->takeover.  tenures_check asserts what holds between changes.
 */
#ifndef ENGINE_TENURE_H
#define ENGINE_TENURE_H

#include "engine/open/suspend.h"
#include "engine/share/guest.h"

enum tenure_state { TENURE_RETIRED, TENURE_ACTIVE, TENURE_DORMANT };

struct tenure {
    struct tenure *next;
    struct guest *guest;
    kiln_db *db; /* NULL: the struct is free */
    _Atomic enum tenure_state state;
    struct suspension suspension;

    /* What the last review has seen. */
    uint64_t begun_seen, head_seen, task_errors;
    uint64_t busy_ns;   /* it is not idle before this time; if dormant, it looks for space then */
    uint64_t serves_ns; /* until then a guest's commit wakes it */
    uint64_t woken_ns;  /* when that last happened while it was aged */
    bool is_new;        /* it has had no review */

    struct db_gap gap_writers;
    _Atomic uint64_t begun, ended; /* write transactions and jobs */
    struct db_gap gap_readers;
    _Atomic uint64_t users; /* readers that are about to begin, and calls that only read */
};

#define TENURE_IDLE_NS (500 * RING_MS)   /* it is busy for so long after a write of its process, */
#define TENURE_REVIEW_NS (100 * RING_MS) /* and until the next review after any other work */
#define TENURE_SERVE_NS (300000 * RING_MS) /* after a write of its process, it works for guests */
#define TENURE_AGED_NS (10000 * RING_MS)   /* after that write, their commits keep it active */

/* Stopping an active owner blocks all writers, so an aged one is active only for single commits. */
static inline bool
tenure_is_aged(const struct tenure *tenure, uint64_t now_ns)
{
    return now_ns + (TENURE_SERVE_NS - TENURE_AGED_NS) >= tenure->serves_ns;
}

static inline bool
tenure_is(const struct tenure *tenure, enum tenure_state state)
{
    return tenure != NULL && atomic_load(&tenure->state) == state;
}

/* Rule 1. */
static inline bool
tenure_writer_admit(struct tenure *tenure)
{
    atomic_fetch_add(&tenure->begun, 1);
    if (FTK_LIKELY(tenure_is(tenure, TENURE_ACTIVE)))
        return true;
    atomic_fetch_add(&tenure->ended, 1);
    return false;
}

bool tenure_has_writers(const struct tenure *tenure);
bool tenure_is_in_use(const struct tenure *tenure);
bool tenure_has_failed(const struct tenure *tenure);
bool tenure_is_displaced(const struct tenure *tenure); /* another process has opened the files */

/* ---- guest->takeover is held for the rest ---- */

void tenures_check(struct guest *guest);
/* Open the files for a handle that has no tenure.  errors: those of kiln_open. */
ftk_status tenure_begin(struct guest *guest);
/* Wait briefly until its writers, or else its log's keeper, have ended.  Returns false otherwise.
 * The log is awaited while the tenure is active, so a slow archive callback holds up no writer. */
bool tenure_quiet_await(const struct tenure *tenure, bool of_log);
/* Become dormant, or else retired.  Returns false if it stays active. */
bool tenure_leave(struct tenure *tenure);
/* errors: FTK_CONFLICT (it can only be retired), FTK_INUSE, FTK_NOMEM. */
ftk_status tenure_resume(struct tenure *tenure);
void tenure_retire(struct tenure *tenure); /* a dormant one */
void tenures_reap(struct guest *guest);    /* free the retired ones that are not in use */

#endif
