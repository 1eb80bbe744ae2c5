/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_machine.h -- the state machine of a group, as a table of functions.
 *
 * There are two: the Redis machine (replication/machine), which all shards share, and one engine
 * database for each other group (replication/database).  Each function is as its namesake in
 * replication/machine/machine.h, unless a comment here says otherwise.
 */
#ifndef REPLICATION_NODE_MACHINE_H
#define REPLICATION_NODE_MACHINE_H

#include "engine/changes/changes_loan.h"
#include "replication/catalog.h"
#include "replication/machine/machine.h"

#define NODE_SNAPSHOT_WINDOW_MAX 48
#define NODE_WOKEN_MAX 64

/* What a node knows of a database's leader. */
struct node_leadership {
    uint64_t term;               /* in which this node accepts writers; 0: it does not */
    const struct member *leader; /* NULL: none is known; borrowed for the call */
    bool self;                   /* the leader is this node */
    bool dropped;                /* the database has left the catalog */
};

struct node_machine_ops {
    uint32_t snapshot_window; /* chunks in flight, up to NODE_SNAPSHOT_WINDOW_MAX */

    /* That of a database never waits. */
    ftk_status (*position)(void *state, uint32_t group, struct machine_position *position_out,
                           struct ftk_buffer *note_out);
    /* A database never waits for entries of the term in which it accepts writers.  After an error
     * its position may have gone back by its `unfinished` entries; FTK_WOULDBLOCK passes too. */
    ftk_status (*apply)(void *state, const struct machine_entry *entries, size_t count);
    ftk_status (*checkpoint)(void *state); /* FTK_IN_DOUBT passes too */

    ftk_status (*export_open)(void *state, uint32_t group, struct machine_position *position_out,
                              void **export_out);
    ftk_status (*export_next)(void *export, size_t bytes_aim, struct ftk_buffer *chunk,
                              bool *last_out);
    /* NULL if the machine cannot resume a snapshot; import_left is NULL then too. */
    ftk_status (*export_seek)(void *export, uint64_t number, struct ftk_span bookmark);
    void (*export_close)(void *export);
    ftk_status (*import_begin)(void *state, uint32_t group);
    ftk_status (*import_chunk)(void *state, uint32_t group, struct ftk_span chunk);
    ftk_status (*import_end)(void *state, uint32_t group);
    ftk_status (*import_left)(void *state, uint32_t group, struct machine_import *left_out,
                              struct ftk_buffer *bookmark_out);

    /* Only a database has these.  Those that the loop calls never wait. */
    void (*lead)(void *state, const struct node_leadership *leadership); /* after each change */
    size_t (*queued)(void *state);                       /* bytes that writers have produced */
    bool (*take)(void *state, struct ftk_buffer *entry); /* the next entry of them */
    uint64_t (*data_bytes)(void *state);
    uint64_t (*spare_bytes)(void *state);                              /* changes_spare_bytes */
    ftk_status (*health)(void *state);                                 /* changes_health */
    void (*limit)(void *state, uint64_t bytes_max, bool refuses_data); /* changes_limit */
    void (*upgraded)(void *state, bool all);                           /* changes_upgraded */
    /* changes_revert, in a job in place of apply.  The position goes back by `unfinished`. */
    ftk_status (*revert)(void *state);
    void (*trim)(void *state); /* changes_trim; a job calls it, in place of apply.  May be NULL */
    /* For the calls of changes_loan.h; it returns NULL while there is no state.  May be NULL. */
    struct changes *(*loans)(void *state);
};

struct node_machine {
    const struct node_machine_ops *ops;
    void *state;
};

extern const struct node_machine_ops node_redis_machine; /* its state is a struct machine */

/* Where a node gets the machines of databases.  All calls may wait for the device.  The machines
 * that are open at node_close stay their owner's. */
struct node_databases {
    void *context;
    /* With `founds`, a replica without any state starts at index 1 with the first configuration.
     * A seeded one whose seed was removed stays without a state. */
    ftk_status (*open)(void *context, const struct catalog_database *database, bool founds,
                       struct node_machine *machine_out);
    void (*drop)(void *context, struct node_machine machine); /* close it, and remove its files */
    /* At a start: remove the files of databases that have left this catalog. */
    void (*sweep)(void *context, struct ftk_span catalog);
    /* Before a cluster is founded: add the names of the directories that a recovery has left, each
     * with a terminating zero.  An unpartitioned database's is its name, and a partition's begins
     * with "DATABASE.".  errors: FTK_NOTFOUND (no recovery), FTK_INVALID (other directories). */
    ftk_status (*seeds)(void *context, struct ftk_buffer *names);
    /* The ids of the databases that have new entries or have failed since the last call, and their
     * number.  If that exceeds NODE_WOKEN_MAX, the others are left out.  It never waits. */
    size_t (*woken)(void *context, uint32_t ids_out[NODE_WOKEN_MAX]);
};

#endif
