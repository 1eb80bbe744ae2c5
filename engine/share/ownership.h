/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ownership.h -- a handle with KILN_SHARED becomes the owner, and stops being it.
 *
 * A *tenure* is one open for writing that works for the handle.
 *
 *              a write, a job or a duty                 idle, or another guest is the heir
 *     (none) ---------------------------> ACTIVE --> LEAVING --------------------------> DORMANT
 *                                           ^           | it has failed, or has no ring    | |
 *                                           |           v                                  | |
 *                                           |        RETIRED <-- another process has ------+ |
 *                                           |                    opened the files            |
 *                                           +-------------------- a write, a job or a duty --+
 *
 * 1. Only an active tenure admits a writer.  A writer counts itself in `begun` and then checks the
 *    state.  A tenure that leaves sets the state and then compares the counts.
 * 2. A dormant tenure is suspended (engine/open/suspend.h).  It serves the handle's readers while
 *    it has every published commit, so a process that is alone keeps its cache.
 * 3. A retired tenure is freed when its last reader has ended.  Its struct is used again, so a
 *    thread may count itself in without a lock.
 * 4. States change only under guest->takeover.
 */
#ifndef ENGINE_OWNERSHIP_H
#define ENGINE_OWNERSHIP_H

#include "engine/open/suspend.h"
#include "engine/share/guest.h"

enum tenure_state { TENURE_RETIRED, TENURE_ACTIVE, TENURE_LEAVING, TENURE_DORMANT };

struct tenure {
    struct tenure *next;
    struct guest *guest;
    kiln_db *db; /* NULL: the struct is free */
    _Atomic enum tenure_state state;
    struct suspension suspension;

    /* What the last review has seen. */
    uint64_t begun_seen, head_seen, task_errors;
    uint64_t written_ns; /* when it last found a write of this process; if dormant, its last look */

    struct db_gap gap_writers;
    _Atomic uint64_t begun, ended; /* write transactions and jobs */
    struct db_gap gap_readers;
    _Atomic uint64_t users; /* readers that are about to begin, and calls that only read */
};

/* The database of a tenure that has every published commit, or NULL.  guest_leave ends the use. */
kiln_db *ownership_read_begin(struct guest *guest);
/* The active tenure, or NULL.  It stays active until the caller has incremented `ended`. */
struct tenure *ownership_write_begin(struct guest *guest);
bool ownership_is_held(const struct guest *guest); /* at this moment */

/* A process is the owner and lives. */
bool guest_has_owner(const struct guest *guest);
/*
 * Become the owner if there is none.  It returns at once if another process or thread is about to.
 * errors: FTK_FAILED (the owner refuses writes, and will not leave), and those of kiln_open.
 */
ftk_status guest_owner_ensure(struct guest *guest);
/* The same for a caller that holds no lock: it waits for the other threads of the handle, and
 * replaces a tenure that has failed.  errors: also FTK_INUSE. */
ftk_status ownership_acquire(struct guest *guest);
/* Ask the owner to give way to this guest. */
void ownership_ask(struct guest *guest);
/* By the holder of the ring's lock, after an append: ask if this guest writes most. */
void ownership_volume_add(struct guest *guest, uint64_t bytes);

/* By the keeper: leave or retire if that is due.  Returns the time until the next review. */
uint64_t ownership_review(struct guest *guest);
void ownership_review_soon(kiln_db *owner);

/* The transactions and calls that use its tenures. */
uint64_t ownership_users(struct guest *guest);
/* With no other user of the handle: resume a dormant tenure, or else free it. */
void ownership_settle(struct guest *guest);
/* Close an active tenure.  errors: those of kiln_close. */
ftk_status ownership_close(struct guest *guest);
void ownership_free(struct guest *guest);

enum ownership_pace {
    OWNERSHIP_NORMAL,
    OWNERSHIP_STEADY,   /* an owner stays when it is idle, and when a guest writes more */
    OWNERSHIP_RESTLESS, /* it leaves after a few idle milliseconds, and guests ask for it often */
};
/* Tests only: how readily the ownership moves, for all handles of this process. */
void ownership_pace_set(enum ownership_pace pace);

/* db_host_ops.request_begin and request_end. */
ftk_status ownership_request_begin(kiln_db *owner);
void ownership_request_end(kiln_db *owner);

#endif
