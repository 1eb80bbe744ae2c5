/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_snapshot.h -- KILN.SNAPSHOT: one state of several partitions (rule 22).
 *
 * A *hold* delays the writes to some partitions that this node leads.  A *pin* keeps the state of
 * one copy: a read transaction, or a checkpoint for a backup.  A client runs three rounds, and
 * begins each when all nodes have answered the previous one:
 *
 *            FREEZE        CUT          RELEASE
 *   node 1   [--drain--=====pin=========]barrier
 *   node 2     [-drain-=======pin========]barrier
 *                      ^ no transaction commits from here until the first RELEASE
 *
 * There are two kinds of hold:
 *
 *   - A *freeze* serves reads (server_freeze.c).  It delays what commits a transaction, and lets
 *     parts be prepared and finished.  Its pins may have undecided parts, which no read sees.
 *   - A *drain* serves backups, whose pins must have no part.  Its rounds are HOLD, PIN and
 *     RELEASE.  It refuses to prepare, and lets the prepared parts be decided and finished.
 */
#ifndef REPLICATION_SERVER_SNAPSHOT_H
#define REPLICATION_SERVER_SNAPSHOT_H

#include "engine/changes/changes_pin.h"
#include "replication/server/server_partitions.h"

enum { SERVER_HOLD_MS_MAX = 4000 };

/* ---- server_hold.c ---- */

enum hold_phase {
    HOLD_QUEUED, /* a freeze waits for its turn, or for the pins of another */
    HOLD_TURN,   /* it has its turn, and waits for FREEZE */
    HOLD_ACTIVE,
    HOLD_RESTS, /* the writes have resumed */
};

struct held {
    struct node_request barrier; /* first; it names the group */
    struct hold *hold;
    uint64_t term;
};

struct hold {
    struct hold *next;       /* an older one */
    struct session *session; /* NULL: it only rests, or waits for its barriers */
    enum hold_phase phase;
    bool freezes, refuses_parts, is_limited;
    bool deposed; /* a barrier has failed */
    uint32_t limit_ms;
    uint64_t until_ms;  /* when it expires; if it rests, when the rest ends */
    uint64_t rested_ms; /* if it rests, when a hold that is not limited may begin */

    /* The time that it has cost the writers is `stalled_ms`, as of `counted_ms`. */
    uint64_t stalled_ms, counted_ms;
    bool has_waiting, has_running; /* writes, since then */

    /* Of a freeze. */
    uint32_t database;
    uint64_t user, key;        /* freezes that agree in both can share pins */
    uint64_t id;               /* of its pins; while it is queued, of those that it waits for */
    uint32_t joiners;          /* that wait for its pins */
    struct ftk_buffer decided; /* as batch_decided_add writes them */

    uint32_t count;
    uint32_t drained;  /* so many of the first partitions have no write left to wait for */
    uint32_t barriers; /* in flight */
    struct held at[];  /* in the order of their groups */
};

void server__snapshot_hold(struct command *command);
void server__snapshot_release(struct command *command);
/* Add a hold of the partitions that the arguments from `first` on name.  The argument before them
 * is its time limit.  NULL: the error is written. */
struct hold *server__hold_add(struct command *command, size_t first, bool freezes);
struct hold *server__hold_of(const struct session *session); /* NULL: it has none */
void server__hold_activate(struct hold *hold);
/* Abandon the hold and write the error, if a split has sealed one of its partitions. */
bool server__hold_meets_seal(struct command *command, const struct hold *hold);
/* Must a new hold wait for the rest of this one? */
bool server__hold_is_resting(const struct hold *hold, bool is_limited, uint64_t now_ms);

/* What the holds of a group do to its batches. */
struct server_holding {
    bool delays;        /* those that are no step of two-phase commit */
    bool freezes;       /* also DECIDE */
    bool refuses_parts; /* PREPARE fails */
};

struct server_holding server__holding(const struct server *server, uint32_t group);
/* Report in each turn whether a held group has delayed writes, and writes in flight. */
void server__hold_observe(struct server *server, uint32_t group, bool waiting, bool running);
void server__hold_abandon(struct session *session);
/* Run the waiting commands of all holds again, without delay. */
void server__holds_wake(struct server *server);
/* End the holds that have expired.  Returns when the next hold or rest ends, or UINT64_MAX. */
uint64_t server__holds_turn(struct server *server);
void server__holds_close(struct server *server);
/* The group of the partition that argument n names, on whose database the session needs `right`.
 * With `takes_whole`, it may name an unpartitioned database instead.  0: the error is written. */
uint32_t server__snapshot_group(struct command *command, size_t n, enum users_right right,
                                bool takes_whole);
/* The command runs again in each turn if `waits`, and otherwise has ended. */
void server__snapshot_wait(struct command *command, bool waits);

/* ---- server_freeze.c ---- */

void server__snapshot_join(struct command *command);
void server__snapshot_freeze(struct command *command);
void server__snapshot_cut(struct command *command);
void server__snapshot_adopt(struct command *command);

/* ---- server_pins.c ---- */

void server__snapshot_pin(struct command *command);
void server__snapshot_lend(struct command *command);
void server__snapshot_unpin(struct command *command);
/* Pin the present state of a freeze's partitions for its session, and for `spares` other readers.
 * errors: FTK_INUSE (the session has pins, or the node has too many), FTK_NOMEM. */
ftk_status server__pins_cut(const struct hold *hold, uint32_t spares);
/* The freeze with this id was unbroken, so its spare pins may be adopted. */
void server__pins_confirm(struct server *server, uint64_t id);
/* Give the session a confirmed spare with this id.  Returns false if there is none. */
bool server__pins_adopt(struct session *session, uint64_t id);
/* Does argument n name a pin of the session, with its generation?  The node may have retired the
 * target's group since. */
bool server__pin_resolve(const struct command *command, size_t n, struct target *target_out);
/* If the session has pins, make a reading batch use that of this group, and borrow its handle.
 * Returns false after writing the error, if it has none of this group. */
bool server__pin_lend(struct command *command, uint32_t group, struct batch *batch,
                      kiln_db **db_out);
/* The checkpoint of this group in the set of pins `id`, of any session; or NULL. */
struct changes_pin *server__pinned_checkpoint(const struct server *server, uint64_t id,
                                              uint32_t group);
/* A backup has sent all of that checkpoint. */
void server__checkpoint_unpin(struct server *server, uint64_t id, uint32_t group);
void server__pins_close(struct session *session); /* it has no batch in flight */
void server__pins_turn(struct server *server);
void server__spares_close(struct server *server);

/* ---- server_databases.c ---- */

/* Is a run in flight?  With `commits`, runs that began during a freeze do not count. */
bool server__is_writing(const struct server *server, uint32_t group, bool commits);

#endif
