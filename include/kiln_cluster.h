/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_cluster.h -- replicated databases: a node of a cluster inside a program.
 *
 * Link with -lkiln-cluster, which also provides kiln.h; adding -lkiln does no harm.  The
 * conventions are those of kiln.h, and the guide is docs/reference/replication.md.
 *
 * A *node* is one directory and one network address.  Every node of a cluster holds a *replica* of
 * each database.  Each database has its own *leader*, which orders its write transactions.  A
 * commit returns when a quorum (a majority of the voters) has synced it, whatever its
 * kiln_durability.
 *
 * A *database* here has no partitions.  For a partitioned one, see kiln_client.h.
 *
 * The handle of a replica is an ordinary kiln_db, with these differences:
 *   - Beginning a writer on a follower is KILN_NOT_LEADER, and the message names the leader.
 *   - If leadership is lost, a change or the commit is KILN_NOT_LEADER: nothing was committed.
 *     End that transaction soon, because the replica applies nothing while it is open.
 *   - A commit is KILN_IN_DOUBT if leadership is lost and no new leader is heard within four
 *     election times.  kiln_token_wait finds its outcome later.
 *   - A writer may read commits that a quorum has not confirmed yet.  Its successful commit or
 *     kiln_txn_rollback confirms that its reads were committed and current.  The exception is a
 *     KILN_LAZY commit that changes nothing.
 *   - A reader sees every commit that returned on any node before its begin or kiln_txn_renew.
 *     That costs one round trip to a quorum, and on a follower one more to the leader.  Concurrent
 *     readers share both.  The call is KILN_NOT_LEADER if no quorum confirms it within ten seconds,
 *     KILN_NOTFOUND if the database is dropped, and KILN_FAILED if the node has stopped.
 *   - A KILN_READ_STALE reader asks no other node.  It sees a snapshot of the local replica, which
 *     may be of any age.  KILN_READ_NOWAIT is always KILN_WOULDBLOCK.
 *   - kiln_txn_applied returns the sequence of the last commit that the transaction sees.
 *   - kiln_close releases the handle; the replica stays open until kiln_node_close.
 *
 * With KILN_SHARED in kiln_node_options.database->flags, this node writes as a follower or a read
 * replica too.  Its writers borrow the leader's writer lock, and run on the local replica:
 *   - A begin waits for a leader and for the lock.  Its timeout counts as at least 50 ms.
 *   - A commit returns when this replica's readers see it.
 *   - KILN_NOT_LEADER from a change or a commit means that an election or a broken connection has
 *     interrupted the transaction.  Nothing was committed, so run it again.
 *   - A commit is KILN_IN_DOUBT only if this node reaches no leader for 20 election times.
 *   - A begin is KILN_NOT_LEADER if the database is dropped.
 *
 * All calls may be made from any thread.  The library starts threads of its own, and changes no
 * signal disposition, resource limit or allocator setting.
 */
#ifndef KILN_CLUSTER_H
#define KILN_CLUSTER_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */
#ifdef __cplusplus
extern "C" {
#endif

#define KILN_ADDRESS_BYTES 128 /* of "host:port", with its terminating zero */
#define KILN_DB_NAME_MAX 63    /* letters, digits, '_' and '-' */
#define KILN_MEMBERS_MAX 16    /* in a kiln_group_info */
#define KILN_NODES_MAX 256     /* in a cluster */

typedef struct kiln_node kiln_node;

typedef enum kiln_role {
    KILN_FOLLOWER = 0, /* also while there is no leader */
    KILN_LEADER = 1    /* writers are accepted, even without KILN_SHARED */
} kiln_role;

/* ---- nodes ----------------------------------------------------------------------------------- */

enum { /* kiln_node_options.flags */
    KILN_NODE_FOUND = 1,   /* found a new cluster; KILN_EXISTS if the directory belongs to one */
    KILN_NODE_INSECURE = 2 /* allow any `listen` without TLS: all who reach it have every right */
};

typedef struct kiln_node_options {
    size_t size;
    uint32_t flags;
    uint32_t timeout_ms;        /* of calls that wait for the cluster; default 30000 */
    const char *listen;         /* "host:port" for the other nodes; required */
    const char *announce;       /* the address at which they reach it; default: listen */
    const char *client_address; /* of the program's own service, reported as the leader's address;
                                   unique in the cluster; default: announce */
    uint32_t heartbeat_ms;      /* default 50 */
    uint32_t election_ms;       /* default 300; at least two heartbeats */
    uint64_t log_bytes_max;     /* of log kept for each database's lagging members; default 1 GiB */
    uint64_t snapshot_bytes_per_second; /* sent to other nodes; default 64 MiB */
    /* For all databases; may be NULL.  Options about creation, the log and the timing of
     * checkpoints are ignored.  The flag KILN_SHARED lets this node write as a follower.
     * `secret` encrypts all files of the node, and is copied.  Each node needs the secret of every
     * other one, as its secret or a fallback.  A node changes its files to its first secret. */
    const kiln_options *database;
    /* The callbacks may be NULL.  They run on the node's threads, so they must return quickly and
     * must not call kiln.  `role` is called when the leader of a database changes; `leader` is its
     * client address, or NULL while there is none. */
    void (*role)(void *context, const char *database, kiln_role role, const char *leader);
    void (*log)(void *context, kiln_log_level level, const char *text);
    void *context;
    kiln_log_level log_level;
    /* Paths of PEM files; set all three or none.  With them, nodes use TLS 1.3 and accept only
     * certificates from this CA.  The certificate must name the host of `announce`.
     * They are required unless `listen` is a loopback address, or with KILN_NODE_INSECURE. */
    const char *tls_ca;
    const char *tls_cert;
    const char *tls_key;
} kiln_node_options;
#define KILN_NODE_OPTIONS_INIT {.size = sizeof(kiln_node_options)}
static inline void kiln_node_options_init(kiln_node_options *options) { KILN_SIZED(options); }

/*
 * Start the node in directory `path`, which is created if it is missing.  A new node without
 * KILN_NODE_FOUND waits until a cluster adds it.  The directory is the same as kilnd's.
 *
 * errors: KILN_INVALID, KILN_EXISTS, KILN_INUSE (the directory or the port), KILN_STATE (it is an
 * old copy; or the program has two engines), KILN_VERSION, KILN_CORRUPT, KILN_IO, KILN_NOMEM,
 * KILN_BAD_SECRET.
 */
KILN_API kiln_status kiln_node_open(const char *path, const kiln_node_options *options,
                                    kiln_node **node_out);

/*
 * Hand over leadership, write checkpoints and free the node.  NULL is fine.  No other call may be
 * in progress.
 *
 * errors: KILN_STATE if a database handle is not closed; the node keeps running.  After any other
 * error the node is freed, and no acknowledged commit is lost.
 */
KILN_API kiln_status kiln_node_close(kiln_node *node);

/*
 * Read the TLS files again.  New connections use them.  An open connection is closed if the new CA
 * does not accept its other end.
 *
 * errors: KILN_INVALID (a file is unusable, or the certificate is not valid; the old ones stay in
 * use), KILN_STATE (the node does not use TLS), KILN_NOMEM.
 */
KILN_API kiln_status kiln_node_reload(kiln_node *node);

/* The last failure of a call that waits for the cluster, in any thread: like kiln_db_error. */
KILN_API const kiln_error *kiln_node_error(kiln_node *node);

/*
 * Add the new node that listens at `address`, and wait until it votes in every database.  Call it
 * on the cluster's leader (kiln_node_lead).  `replaces` is the id of a member that leaves once the
 * new one votes, or 0.  id_out may be NULL.  From cluster version 4 on, which the 17th member
 * brings, only three or five members vote.  The others catch up and remain *standbys*.
 *
 * errors: KILN_NOT_LEADER, KILN_INVALID, KILN_NOTFOUND, KILN_STATE (too many members),
 * KILN_BAD_SECRET (the two nodes have different secrets, or only one has one);
 * KILN_TIMEOUT, after which the change may continue and the call may be repeated.  Like all calls
 * below: KILN_FAILED when the node has stopped, with the reason.
 */
KILN_API kiln_status kiln_node_add(kiln_node *node, const char *address, uint32_t replaces,
                                   uint32_t *id_out);

/* Remove another member, and wait until it has left.  errors: as kiln_node_add; KILN_STATE also
 * when it is this node, or when no quorum would remain. */
KILN_API kiln_status kiln_node_remove(kiln_node *node, uint32_t id);

/*
 * A *read replica* is a member that holds every database, but never votes or leads.  Commits do not
 * wait for it.  These calls add one, turn a read replica into a voter, and turn a voter into a read
 * replica.  They wait until the member has its role in every database.
 *
 * errors: as kiln_node_add; KILN_STATE also when no quorum would remain.
 */
KILN_API kiln_status kiln_node_add_read_replica(kiln_node *node, const char *address,
                                                uint32_t *id_out);
KILN_API kiln_status kiln_node_promote(kiln_node *node, uint32_t id);
KILN_API kiln_status kiln_node_demote(kiln_node *node, uint32_t id);

typedef struct kiln_member {
    uint32_t id;
    bool voter;     /* otherwise it is a read replica, a standby, or still catching up */
    bool connected; /* with this node */
    char address[KILN_ADDRESS_BYTES], client_address[KILN_ADDRESS_BYTES];
    bool read_replica;
} kiln_member;

typedef struct kiln_group_info {
    size_t size;
    uint32_t id;              /* of this node; 0 until it is added */
    uint32_t leader;          /* an id; 0: none is known */
    kiln_role role;           /* of this node */
    uint32_t cluster_version; /* 1 until the first database or read replica, then 2 */
    uint64_t term;
    uint64_t lag_ms;          /* at most so old is the replica; UINT64_MAX: unknown */
    uint64_t snapshots;       /* that this node has installed since its start, of all groups */
    uint32_t member_count;
    kiln_member members[KILN_MEMBERS_MAX];
} kiln_group_info;
static inline void kiln_group_info_init(kiln_group_info *info) { KILN_SIZED(info); }

/* The leader and members of a database, or with NULL of the cluster, as this node knows them.
 * Of more than KILN_MEMBERS_MAX members, only the voters are listed.
 * errors: KILN_NOTFOUND, KILN_INVALID. */
KILN_API kiln_status kiln_node_info(kiln_node *node, const char *database,
                                    kiln_group_info *info_inout);

/* List all members, by ascending id.  A capacity of KILN_NODES_MAX is always enough.
 * errors: as kiln_node_info; KILN_TRUNCATED (*count_out is the capacity that is needed). */
KILN_API kiln_status kiln_node_members(kiln_node *node, const char *database, kiln_member *members,
                                       uint32_t capacity, uint32_t *count_out);

enum { KILN_LEAD_ASK = 1 }; /* flag: ask the leader to hand over */

/* Wait until this node leads a database, or with NULL the cluster.  timeout_ms 0xffffffff: forever.
 * errors: KILN_TIMEOUT, KILN_NOTFOUND, KILN_INVALID, KILN_STATE (a non-voter asks). */
KILN_API kiln_status kiln_node_lead(kiln_node *node, const char *database, uint32_t flags,
                                    uint32_t timeout_ms);

/* ---- databases ------------------------------------------------------------------------------- */

/*
 * Get a handle of this node's replica, to be released with kiln_close.  It works on any member.
 * flags: KILN_CREATE, KILN_EXCLUSIVE.  The call waits for a new member's first snapshot, and for
 * the first leader of a database that it creates.
 *
 * errors: KILN_NOTFOUND, KILN_EXISTS, KILN_INVALID, KILN_TOOBIG (the catalog is full);
 * KILN_TIMEOUT, after which it may still be created.
 */
KILN_API kiln_status kiln_node_db(kiln_node *node, const char *name, uint32_t flags,
                                  kiln_db **db_out);

/*
 * Create a database with the contents of an open database, or of backups as kiln_restore reads
 * them.  The calls return when a quorum of the cluster has a replica.
 *
 * An encrypted node imports any database, and restores only encrypted backups; options->secret
 * defaults to the node's.  Any other node takes nothing that is encrypted (KILN_BAD_SECRET).
 *
 * errors: those of kiln_node_db, and of kiln_backup or kiln_restore; KILN_STATE on a read replica.
 * After KILN_TIMEOUT the database either is created whole, or leaves nothing on disk.
 */
KILN_API kiln_status kiln_node_db_import(kiln_node *node, const char *name, kiln_db *source,
                                         kiln_db **db_out);
KILN_API kiln_status kiln_node_db_restore(kiln_node *node, const char *name,
                                          const kiln_restore_options *options, kiln_db **db_out);

/* Drop a database on all members.  Open handles keep its files until they are closed, and allow
 * KILN_READ_STALE.  errors: KILN_NOTFOUND, KILN_INVALID; KILN_TIMEOUT (it may still be dropped). */
KILN_API kiln_status kiln_node_db_drop(kiln_node *node, const char *name);

/* The first database whose name sorts after `after` (NULL at first), in this node's catalog.
 * `after` may be the buffer.  errors: KILN_NOTFOUND (there are no more), KILN_TRUNCATED. */
KILN_API kiln_status kiln_node_db_next(kiln_node *node, const char *after, char *buffer,
                                       size_t buffer_size);

/* ---- transactions ---------------------------------------------------------------------------- */

/* Identifies a commit of one database, on every node. */
typedef struct kiln_token {
    uint64_t term, sequence;
} kiln_token;

/* As kiln_txn_commit.  The token is set with KILN_OK and KILN_IN_DOUBT.  It is zero after other
 * errors, for a reader, and for a database that is not replicated. */
KILN_API kiln_status kiln_txn_commit_token(kiln_txn *txn, kiln_token *token_out);

/*
 * Find the outcome of a commit, on any member.
 *
 * Returns:
 *   KILN_OK        it took effect, and new readers of this replica see it
 *   KILN_NOTFOUND  it did not take effect, and never will
 *   KILN_TIMEOUT   this replica does not know yet; ask again
 *   KILN_IN_DOUBT  its log entry was lost, or it is too old (docs/reference/limits.md)
 *   KILN_INVALID   the database is not replicated, or the token is zero
 */
KILN_API kiln_status kiln_token_wait(kiln_db *db, kiln_token token, uint32_t timeout_ms);

/*
 * Begin a KILN_READ_STALE reader that sees the commit of `token`, waiting for it if the replica
 * lags.  Only the sequence is used, so that of kiln_txn_applied gives monotonic reads across nodes.
 *
 * errors: KILN_TIMEOUT, KILN_INVALID (not replicated), and those of kiln_txn_begin.
 */
KILN_API kiln_status kiln_txn_begin_after(kiln_db *db, kiln_token token, uint32_t timeout_ms,
                                          kiln_txn **txn_out);

/* kiln_txn_begin with KILN_READ, but KILN_INVALID if the database is not replicated. */
KILN_API kiln_status kiln_txn_begin_linearizable(kiln_db *db, kiln_txn **txn_out);

#ifdef __cplusplus
}
#endif

#endif
