/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server.h -- the clients of a node: RESP2 and RESP3 as Redis 7.0 speaks them.
 * Rules: replication/server/README.md.
 *
 * Like the node it has no thread, socket or clock; all calls are made by the node's loop.  Each
 * round of the loop ends with server_turn, which makes the node's turns too.  Only server_turn and
 * server_close call the host's send, pause and close.
 */
#ifndef REPLICATION_SERVER_H
#define REPLICATION_SERVER_H

#include "ftk/buffer.h"
#include "ftk/log.h"

struct batch_sql_pool;
struct databases;
struct gateway_request;
struct kiln_db;
struct node;
struct node_job;
struct server_shell_ops;
struct server;  /* opaque: server_open to server_close */
struct session; /* opaque: one client's connection */

enum { SERVER_ROOM_MS = 20 }; /* between checks for a full disk while a thread adds data */

/* For whom a thread of the host works.  All zero: for the node itself. */
struct server_owner {
    uint64_t user;     /* a hash of the name; not 0 */
    uint32_t database; /* its id, which all its partitions share */
    bool writes;
};

static inline bool
server_owner_equals(struct server_owner a, struct server_owner b)
{
    return a.user == b.user && a.database == b.database && a.writes == b.writes;
}

/* Of a client that sends no more: it may have closed its socket, or only the sending side. */
enum server_presence { SERVER_PRESENT, SERVER_GONE, SERVER_UNKNOWABLE };

/* No function of the host calls the server.  `socket` is the host's own name for a connection. */
struct server_host {
    void *context;
    uint64_t (*now_ms)(void *context);
    uint64_t (*now_us)(void *context); /* for latencies; never goes back.  NULL: now_ms is used */
    uint64_t (*wall_us)(void *context);
    void (*send)(void *context, void *socket, struct ftk_span bytes); /* to be copied */
    size_t (*queued)(void *context, void *socket); /* bytes that the system has not taken yet */
    void (*pause)(void *context, void *socket, bool paused); /* nothing is received meanwhile */
    /* With `flush`, what is queued is sent first, for a bounded time.  The session is gone. */
    void (*close)(void *context, void *socket, bool flush);
    /* Has a client that sends no more gone altogether?  It is asked repeatedly, and may be NULL. */
    enum server_presence (*probe)(void *context, void *socket);
    /* Connect to another node's client port, to forward a session's commands.  The socket reports
     * to session_upstream_receive and session_upstream_ended.  NULL: nothing is forwarded. */
    void *(*dial)(void *context, const char *address, struct session *session);
    /* Add what only the host knows to a section of INFO, as lines "name:value\r\n".  Sections:
     * "server", "memory", "persistence", "cpu". */
    void (*info)(void *context, const char *section, struct ftk_buffer *text);
    /* The host's own settings for CONFIG GET, n = 0, 1, ...; false behind the last.  Borrowed. */
    bool (*setting)(void *context, size_t n, const char **name_out, const char **value_out);
    void (*reset_counts)(void *context); /* those of its lines of INFO, for CONFIG RESETSTAT */
    void (*shutdown)(void *context);     /* a client has asked for a graceful stop */
    /* Named databases; both are NULL if the host has none.  `database` returns a handle for
     * kiln_close.  `submit` runs a job on a thread that may wait for a quorum, and its `done` on
     * the loop, before a turn.  Every submitted job has run before server_close. */
    ftk_status (*database)(void *context, uint32_t id, struct kiln_db **db_out);
    ftk_status (*submit)(void *context, struct node_job *job);
    /* As `submit`, but the host shares its threads among the owners.  It may be NULL. */
    ftk_status (*submit_for)(void *context, struct node_job *job, struct server_owner owner);
    /* Run a batch on a whole partitioned database: see server_gateway.h.  It may be NULL.  Every
     * request has stopped running before server_close. */
    ftk_status (*gateway)(void *context, struct gateway_request *request);
    /* For jobs: wait until the replica has this commit, or the time is up.  It may be NULL. */
    void (*await)(struct kiln_db *db, uint64_t sequence, uint32_t timeout_ms);
    /* Read the TLS certificates again.  A submitted job calls it.  NULL without TLS. */
    ftk_status (*reload)(void *context);
    struct databases *databases; /* for KILN.BACKUP and KILN.RESTORE; NULL: they are refused */
    struct kiln_db *redis;       /* with `databases`: the store of the Redis data */
    const struct server_shell_ops *shells; /* for KILN.SHELL and KILN.SESSION; NULL: refused */
    struct batch_sql_pool *sql_pool;       /* for KILN.SQL; may be NULL */
};

/* A number that is 0 gets the default. */
struct server_options {
    struct server_host host;
    struct node *node;         /* stays the caller's */
    const struct ftk_log *log; /* may be NULL */
    uint64_t seed;
    const char *password;      /* of the default user, or NULL; copied */
    bool needs_users;          /* without `password`, admit only named users, even if none exists */
    bool cross_slot;           /* keys of one request need only be in one shard, not in one slot */
    uint32_t clients_max;      /* 10,000 */
    uint64_t client_bytes_max; /* of all sessions' input, requests and replies; 256 MiB */
    uint32_t stale_ms_max;     /* of reads behind READONLY; 5,000 */
    uint32_t stall_ms_max;     /* a client that takes none of its replies for so long is cut off;
                                  30,000 */
};

ftk_status server_open(const struct server_options *options, struct server **server_out);
/* After node_close.  Sessions are closed through the host. */
void server_close(struct server *server); /* NULL is fine */

/* `address` is the client's, "host:port", and is copied.  NULL: no memory; close the socket. */
struct session *server_accept(struct server *server, void *socket, const char *address);
void session_receive(struct session *session, struct ftk_span bytes); /* cut anywhere */
void session_drained(struct session *session); /* what the host had queued is all taken */
/* The client sends no more (`failed`: nor receives).  The server answers with the host's close. */
void session_ended(struct session *session, bool failed);
void session_wake(struct session *session); /* its shell has a reply, or has finished */
void session_upstream_receive(struct session *session, struct ftk_span bytes);
void session_upstream_ended(struct session *session);

/* Add the text of INFO. */
void server_info(struct server *server, struct ftk_buffer *text);

/* Cancel all batches, so that the host's threads end soon.  NULL is fine. */
void server_interrupt(struct server *server);

/* The node is a member with server_options.needs_users, and its cluster has no user. */
bool server_admits_nobody(const struct server *server);

/* Some call awaits its reply.  The node may be idle all the same, if the call was forwarded. */
bool server_is_busy(const struct server *server);

/* Returns the time (now_ms) at which it is to be called again, if nothing happens before. */
uint64_t server_turn(struct server *server);

#endif
