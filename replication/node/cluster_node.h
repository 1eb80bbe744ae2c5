/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/cluster_node.h -- one node of a cluster: its groups, their logs and state
 * machines, and its links to the other nodes.  Rules: replication/README.md.
 *
 * A node has no thread, socket or clock.  Its *host* (kilnd, or the simulator) tells it what has
 * happened and then calls node_turn.  All calls are made by one thread, the loop.  Only node_turn
 * calls the host's submit, dial, send and close, or a request's done; what may wait for a device is
 * handed to the host as a job.
 */
#ifndef REPLICATION_NODE_H
#define REPLICATION_NODE_H

#include "ftk/log.h"
#include "replication/machine/machine.h"
#include "replication/members.h"
#include "replication/node/node_machine.h"

struct rfl_streams;
struct node;      /* opaque: node_open to node_close */
struct node_link; /* opaque: a connection with another node */

/* The groups of Redis shards are numbered from 1, and those of databases from CATALOG_ID_FIRST. */
#define NODE_GROUPS_MAX 64 /* of shards */

/* ---- the host ---- */

enum node_lane {
    NODE_LANE_LOG, /* these three get one job at a time */
    NODE_LANE_APPLY,
    NODE_LANE_CHECKPOINT,
    NODE_LANE_READ, /* any number, which may run side by side; all jobs of databases too */
    NODE_LANES
};

/* The host calls `run` on a thread of the lane, then `done` on the loop.  Before node_close each
 * job that has begun to run has ended; those whose `done` was not called are just forgotten. */
struct node_job {
    void (*run)(struct node_job *job);
    void (*done)(struct node_job *job);
    struct node_job *next; /* the host's, from submit to done */
    bool lazy;             /* `done` may wait until something else wakes the loop */
};

enum node_event_kind {
    NODE_ELECTED,   /* this node leads the group in `term` */
    NODE_APPENDED,  /* its log has this entry now, and none behind it; it need not be durable */
    NODE_COMMITTED, /* it has learnt that all up to `index`, of `term`, is committed */
    NODE_APPLIED,   /* its state machine has applied the entry `index` of `term` */
    NODE_RESTORED,  /* its state machine is at `index` of `term`, after a start or a snapshot */
};

struct node_event {
    enum node_event_kind kind;
    uint32_t group;
    uint64_t index, term;
    enum machine_entry_type type; /* NODE_APPENDED */
    struct ftk_span bytes;        /* NODE_APPENDED; borrowed */
};

struct node_space {
    uint64_t data_bytes; /* that the states of all groups take on the disk */
    uint64_t room_bytes; /* by which they can grow; UINT64_MAX: it is not known */
};

/* All zero: it is not known. */
struct node_disk {
    uint64_t total_bytes, free_bytes;
    uint64_t log_bytes;     /* of the log's files */
    uint64_t reserve_bytes; /* that databases leave to the log and to deletes */
};

/* No function of the host calls the node.  `socket` is the host's own name for a connection. */
struct node_host {
    void *context;
    uint64_t (*now_ms)(void *context);  /* never goes back */
    uint64_t (*wall_ms)(void *context); /* since 1970; it may jump */
    uint64_t (*wall_ns)(void *context); /* the same, for continuous backups; may be NULL */
    void (*submit)(void *context, enum node_lane lane, struct node_job *job);
    /* Begin to connect; never NULL.  Bytes that are sent meanwhile wait; a failure is told by
     * node_link_closed. */
    void *(*dial)(void *context, const char *address, struct node_link *link);
    /* Whole frames, to be copied.  Each begins with its whole size, 4 bytes little-endian. */
    void (*send)(void *context, void *socket, struct ftk_span bytes);
    size_t (*queued)(void *context, void *socket); /* bytes that the system has not taken yet */
    /* What was sent may still arrive.  The link is gone, and the node hears no more of it. */
    void (*close)(void *context, void *socket);
    void (*observe)(void *context, const struct node_event *event); /* may be NULL */
    bool (*is_cramped)(void *context); /* the Redis data have no space to grow; may be NULL */
    /* Update the figures.  NULL: is_cramped holds for the databases too. */
    void (*disk)(void *context, struct node_disk *disk_inout);
    struct node_space (*space)(void *context); /* may be NULL */
};

/* Somebody has connected to the peer address.  NULL: too many have, or no memory; close it. */
struct node_link *node_link_accept(struct node *node, void *socket);
void node_link_receive(struct node_link *link, struct ftk_span bytes); /* cut anywhere */
/* The connection has ended or failed.  The node answers with the close of its socket. */
void node_link_closed(struct node_link *link, const char *reason);

/* ---- life ---- */

#define NODE_SAMPLE_BYTES 96

/* How an encrypted node compares its secret with another node's (node_secret.c). */
struct node_secret {
    void *context;
    /* Any thread.  errors: FTK_BAD_SECRET, FTK_NOMEM; FTK_WOULDBLOCK, until a call with `may_block`
     * has returned for that sample. */
    ftk_status (*check)(void *context, const uint8_t sample[NODE_SAMPLE_BYTES], bool may_block);
    uint8_t sample[NODE_SAMPLE_BYTES];
};

/* A number that is 0 gets the default. */
struct node_options {
    struct node_host host;
    struct rfl_streams *streams; /* both stay the caller's, and outlive the node */
    struct machine *machine;
    struct node_databases databases; /* all zero: the node stops if the cluster gets a database */
    struct node_secret secret;       /* all zero: the node is not encrypted */
    const struct ftk_log *log;       /* may be NULL */
    uint64_t seed; /* of all its random numbers, ids too: another one at each start */
    /* Found a cluster whose only member is this node.  FTK_EXISTS when it is a member of one.
     * It starts with the directory's contents, if there are any (group_found.c).
     * Without it a new node waits until a cluster has it join (node_change). */
    bool found;
    bool embedded; /* it serves no clients, so it gets no copies of partitions */
    const char *peer_address, *client_address; /* as others reach it */
    uint32_t groups;                           /* the same in the whole cluster, for ever; 1 */
    uint64_t heartbeat_ms;                     /* 50 */
    uint64_t election_ms;                      /* 300; a follower waits once to twice as long */
    uint64_t log_bytes_max;        /* of entries kept for members that lag, all groups; 1 GiB */
    uint64_t log_cache_bytes;      /* of entries in memory that are on the disk too; 16 MiB */
    uint64_t snapshot_bytes_per_s; /* at which it serves snapshots; 64 MiB */
    uint64_t repair_ms; /* until the copies of a node that is down are re-created; never */
    /* Of the entries that are applied together; 4 MiB, and no more.  The pages that they touch
     * should fit into the store's cache, and are some fifty times as much. */
    uint64_t apply_bytes;
    uint32_t snapshot_chunk_bytes; /* 256 KiB */
};

/*
 * Waits for the device.  errors: FTK_EXISTS, FTK_INVALID; FTK_FOREIGN and FTK_CORRUPT (log and
 * state do not belong together); FTK_STATE (it was found to be an old copy); those of log and state
 * machine.
 */
ftk_status node_open(const struct node_options *options, struct node **node_out);
/* Links are closed through the host.  Requests are forgotten: their done is not called. */
void node_close(struct node *node); /* NULL is fine */

/* Do what is to be done.  Call it after any of the other calls or a job's done, before the loop
 * sleeps, and at the time (now_ms) that it returns. */
uint64_t node_turn(struct node *node);

/* NULL while it runs.  Else it has stopped for good, takes no part any more, and says why:
 * FTK_STATE (removed from the cluster, or refused as an old copy), or a failure of its own. */
const struct ftk_error *node_failure(const struct node *node);

/* A graceful stop begins: it hands over what it leads, and tries to lead no more.  It is idle when
 * that is done or cannot be, and its requests are answered; within a few election times. */
void node_retire(struct node *node);
bool node_is_idle(const struct node *node);

/* ---- requests ---- */

enum node_request_kind {
    NODE_WRITE,      /* through the log; they take effect in the order of node_submit */
    NODE_READ,       /* linearizable; of the leader */
    NODE_READ_LOCAL, /* of any member, on its own state: with index_min and all it has answered */
    NODE_READ_MORE,  /* machine_reply_next of `reply` */
};

enum node_outcome {
    NODE_DONE,
    NODE_NOT_LEADER, /* it has had no effect, and will have none */
    NODE_UNKNOWN,    /* a write that may have taken effect, or may still */
    NODE_STALE,      /* NODE_READ_LOCAL: this member is further behind than was allowed */
    NODE_FAILED,     /* a read: the device or memory */
};

/* It and its bytes are the node's from node_submit until done. */
struct node_request {
    enum node_request_kind kind;
    uint32_t group;
    struct ftk_span bytes; /* machine/request.h; of a write at most REQUEST_BYTES_MAX */
    uint64_t index_min;    /* NODE_READ_LOCAL: an `index` that the client has been told; or 0 */
    uint32_t stale_ms_max; /* NODE_READ_LOCAL: of node_group_status.stale_ms; 0: any */
    bool relays;           /* NODE_READ without bytes: a follower asks its leader for the index */
    void (*done)(struct node_request *request); /* may call node_submit */
    const void *client; /* of a read: it tells whose it is, and is only compared */
    uint64_t work;      /* of a write: its request_work_bound */

    enum node_outcome outcome;
    struct machine_reply reply; /* empty at first; the caller's to release */
    uint64_t index;             /* NODE_DONE: of the write's entry, or of the state that was read */

    struct node_request *next; /* the node's */
    uint64_t term, deadline_ms;
};

/*
 * false: too much is under way and it is not taken; try again after a later turn.  Else done is
 * called once, in a bounded time unless the device hangs under its job.  Of the reads of one
 * client, group and kind (and index_min) that are submitted in one go, none sees an older state
 * than one before it.  Nothing orders a read and a write that are under way together.
 */
bool node_submit(struct node *node, struct node_request *request);

/* It leads the group, and no majority has room for more data.  Only what deletes or reads should be
 * submitted then: once the disks are quite full, not even that can be applied. */
bool node_is_full(const struct node *node, uint32_t group);

/* Whether several transactions are queued for the writer lock of this database.  While they are,
 * its commits wait a few milliseconds to share one entry.  `true` lasts a second. */
void node_commits_expect(struct node *node, uint32_t group, bool expects);

/* The groups have equal ranges of the hash slots, in their order. */
uint32_t node_group_of_slot(const struct node *node, uint32_t slot);

/* ---- members ---- */

enum node_change_kind {
    NODE_JOIN,   /* member: uuid, addresses (a learner may get new ones), replaces, read_replica */
    NODE_REMOVE, /* member.id */
    NODE_TRANSFER, /* the lead of `group` to member.id; 0: to any voter */
    NODE_ROLE,     /* member.id becomes a read replica or a voter, as member.read_replica says */
    /* NODE_TRANSFER of group 1, and of the databases and partitions that this node leads.  If the
     * member is this node, it asks for the unpartitioned databases instead; and as a follower of
     * an embedded leader, for group 1. */
    NODE_TRANSFER_ALL,
};

struct node_change {
    enum node_change_kind kind;
    uint32_t group;
    struct member member;
};

/*
 * Begin a change, on the leader of group 1 (NODE_TRANSFER: of its group).  Once its first entry is
 * committed the cluster carries it through by itself, whoever leads; until node_group_status shows
 * that, ask again, which does no harm.  *id_out: the member that it is about.
 * errors: FTK_READONLY (not the leader), FTK_INUSE (another change is under way: ask again),
 * FTK_NOTFOUND (no such member), FTK_INVALID and FTK_STATE (refused, with the reason).
 */
ftk_status node_change(struct node *node, const struct node_change *change, uint32_t *id_out);

/* How far a member of the committed configuration is, over all groups, as this node knows it. */
struct node_member_status {
    bool read_replica, standby, embedded;
    uint32_t pending; /* groups in which it has not reached its role */
    bool outrun; /* in a group that this node leads, the log was compacted during its snapshot */
    /* The name of a group that this node leads and in which the member lags: "" for a shard, and
     * NULL if there is none.  Borrowed like node_catalog. */
    const char *lagging;
};
struct node_member_status node_member_status(const struct node *node, uint32_t id);

/*
 * On any member, with or without a leader: the member `id` is dialed at this address until it
 * greets with its own, or this node stops.  A wrong one harms nobody: a greeting says who answers.
 * errors: FTK_NOTFOUND (this node keeps no link to such a member).
 */
ftk_status node_locate(struct node *node, uint32_t id, const char *peer_address);

/* On a voter that does not lead the group: ask the leader to hand over to this node.  Nothing
 * answers, so ask again until node_group_status shows the result. */
void node_ask_lead(struct node *node, uint32_t group);

/*
 * Ask the node at a peer address, which waits to be joined, for the uuid and addresses that
 * NODE_JOIN needs.  Call it again until the answer has come; one address is asked at a time.
 * errors: FTK_WOULDBLOCK (no answer yet), FTK_BAD_SECRET (the two nodes have different keys),
 * FTK_VERSION (it is below FRAME_VERSION_MIN).
 */
ftk_status node_identify(struct node *node, const char *peer_address, struct member *member_out);

/* Is the node connected to a member of an earlier release, as during a rolling upgrade? */
bool node_has_older_member(const struct node *node);
uint32_t node_unreachable_members(struct node *node); /* those that it has no link to */

/* ---- databases ---- */

/*
 * The catalog that this node acts on; borrowed until the next call that is not const.  The id of a
 * database is that of its group.  In any group, a NODE_READ without bytes is a read barrier: when
 * it is done, the local replica has every commit that returned before it was submitted.
 */
struct ftk_span node_catalog(const struct node *node);
/* It has every change that this node has applied, and on a leader every one that it proposed. */
bool node_catalog_is_current(const struct node *node);
bool node_has_group(const struct node *node, uint32_t group);
/*
 * Propose a change of the catalog, or ask the leader of group 1 to.  Of `wish`, name, nonce and
 * seeded are used.  The proposal may be lost, so ask again until node_catalog shows it.
 * errors: FTK_INUSE (ask again), FTK_EXISTS, FTK_NOTFOUND,
 * FTK_INVALID, FTK_TOOBIG, FTK_NOMEM.
 */
ftk_status node_database_create(struct node *node, const struct catalog_database *wish);
ftk_status node_database_drop(struct node *node, uint32_t id);
/* On the leader of group 1: propose the catalog with this table of users (users.h).
 * errors: FTK_INUSE (not proposed; ask again), FTK_TOOBIG, FTK_NOMEM. */
ftk_status node_users_set(struct node *node, struct ftk_span users);
/* False while a greeting says that the cluster has users, and this node has yet to catch up. */
bool node_knows_users(const struct node *node);

/* ---- status ---- */

struct node_status {
    uint32_t id; /* 0: it waits to be joined, and `cluster` is zero */
    uint8_t uuid[MEMBERS_UUID_BYTES], cluster[MEMBERS_UUID_BYTES];
    const char *peer_address, *client_address; /* borrowed */
    uint32_t groups, version;                  /* the number of shards, and the cluster version */
    bool encrypted;
    uint64_t starts;
    uint64_t log_bytes, log_cache_bytes, log_disk_bytes, log_syncs, log_sync_ns;
    bool stalled; /* the log or the state cannot be written, and it tries again: a full disk */
    struct node_disk disk;
    uint64_t writes_at_commit; /* of the writes, those that were answered before apply */
    uint64_t writes, reads, reads_on_loop, entries, read_rounds, applies, checkpoints, elections;
    uint64_t quiet_starts; /* how often a group has become quiet */
    uint64_t snapshots_served, snapshots_installed, snapshot_bytes;
    uint64_t links, links_refused, frames_refused, received_bytes;
};
void node_status(const struct node *node, struct node_status *status_out);

enum node_role { NODE_FOLLOWER, NODE_CANDIDATE, NODE_LEADER };

/* Of this node's replica (group_health.c). */
enum node_replica_state {
    NODE_REPLICA_CURRENT,
    NODE_REPLICA_OPENING,
    NODE_REPLICA_LACKS_SPACE, /* for the snapshot that it needs */
    NODE_REPLICA_FETCHING,
    NODE_REPLICA_LEADERLESS,
    NODE_REPLICA_LAGGING,
};

struct node_group_status {
    enum node_replica_state state;
    bool yielding; /* this node leads it, and is to hand it over (NODE_TRANSFER_ALL) */
    enum node_role role;
    bool writable;   /* of a database: it accepts writers on this node */
    uint32_t leader; /* 0: none is known */
    uint32_t slot_first, slot_last;
    uint64_t term;
    uint64_t first, last, durable, commit, checkpointed; /* indexes of its log */
    uint64_t last_term;                                  /* of the entry `last` */
    struct machine_position applied;
    /* For so long, at most, has it lacked something that was committed, not counting the way of a
     * frame from the leader.  UINT64_MAX: it has never been up to date. */
    uint64_t stale_ms;
    bool fetching;        /* a snapshot */
    uint64_t lacks_bytes; /* not 0: it needs a snapshot, and waits for about so much more room */
    /* The newest configuration, which is the one in force, and the newest committed one.  Borrowed
     * until the next call that is not const; both have no members before the first snapshot. */
    const struct members *members, *members_committed;
    struct {
        bool connected;
        bool unneeded;  /* this node keeps no link to it, so `connected` says nothing */
        bool lags;      /* on the leader: the member is down, or not up to date */
        uint64_t match; /* on the leader: the member has all up to here on its disk */
    } progress[MEMBERS_CLUSTER_MAX]; /* of members->at; the rest is not set */
};
void node_group_status(const struct node *node, uint32_t group,
                       struct node_group_status *status_out);
/* Cheap: the id of the group's leader, 0 if none is known. */
uint32_t node_leader(const struct node *node, uint32_t group);

#endif
