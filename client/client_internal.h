/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_internal.h -- what the files of the client share.  README.md has the rules. */
#ifndef CLIENT_INTERNAL_H
#define CLIENT_INTERNAL_H

#include <sys/types.h>

#include "client/client.h"
#include "ftk/job.h"
#include "ftk/random.h"
#include "ftk/spin_poll.h"
#include "ftk/thread.h"
#include "protocol/cluster_id.h"
#include "protocol/net/net_stream.h"
#include "protocol/operations.h"
#include "protocol/partitions/partition_route.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/request_id.h"
#include "protocol/resp/resp_code.h"
#include "protocol/resp/resp_scan.h"

enum {
    CLIENT_NODES_MAX = 4096,          /* addresses that a client learns in its life */
    CLIENT_NODE_CONNECTIONS_MAX = 64, /* for requests */
    CLIENT_HEAD_BYTES = 320,          /* of a command, before its operations */
    CLIENT_BATCH_BYTES_MAX = 2 << 20, /* a node's limit, with CLIENT_WORD_BYTES for each word */
    CLIENT_WORD_BYTES = 16,
    CLIENT_ID_BYTES = 16, /* random */
    CLIENT_CLUSTER_BYTES = 33,
    CLIENT_TABLES_MAX = 64,
    CLIENT_SCHEMA_AGE_MS = 1000, /* of the map with which a read of a range is planned */
    CLIENT_SPREAD_RUN = 16,      /* consecutive new records that go to one partition */
};

/* ---- the client: client_open.c, client_map.c ---- */

struct client_node {
    char address[NET_ADDRESS_MAX];
    struct net_endpoints endpoints;
    uint32_t failures;    /* of connections; it selects the endpoint */
    uint64_t resolve_ms;  /* the earliest time of the next lookup */
    bool resolved;        /* no connection has failed since the last lookup */
    uint32_t connections; /* idle or not */
    uint64_t refused_ms;  /* when it first answered a new connection with ERR; 0: it has not */

    /* client_paths.c */
    bool announced; /* a node announces this address */
    bool dialed, reached;
    bool balances; /* this seed has led to several nodes */
    bool has_alias;
    uint32_t alias; /* the seed that leads to this node */
    uint32_t paths_failed, misses;
    uint64_t relay_ms; /* when it was first relayed to; 0: it is not */
};

/* A map with its decoded schema.  It never changes, and is freed with its last reference. */
struct client_view {
    struct partition_map map; /* first */
    struct partition_schema schema;
    uint32_t references;
    uint64_t serial;  /* it changes when the database is another one */
    uint32_t *copies; /* node numbers: PARTITION_MAP_COPIES_MAX for each partition */
};

/* Of one partition, since its last outcome (client_stall.c). */
struct client_silence {
    uint64_t since_ms; /* when a job first waited for it; 0: none has */
    uint64_t trial_ms; /* the earliest time of the next trial */
    bool refuses;      /* it is not merely slow */
};

struct kiln_client {
    char database[PARTITION_DATABASE_MAX + 1];
    char id[2 * CLIENT_ID_BYTES + 1];
    char *user;
    char local[NET_ADDRESS_MAX]; /* see client_seed_redirect; or empty */
    uint32_t timeout_ms, hedge_ms, connections_max, seed_count;
    unsigned forks;     /* client__forks at the open */
    bool is_concurrent; /* the address has transactions=concurrent */
    bool takes_any_lag; /* see client_any_lag_take */
    atomic_bool interrupted;
    atomic_bool has_sought, knows_successor; /* see client_successor.c */
    atomic_uint switches;                    /* see client/sql/client_sql_switches.h */
    atomic_uint references;                  /* the program's, and one for each cursor */
    atomic_uint waits; /* requests that may be waiting on a node (client_feed.h) */
    /* A database in this process has one of these. */
    kiln_db *attached;
    char *path;          /* absolute */
    kiln_secret *secret; /* for `path`, from secret_hold; or NULL */
    struct client_spare *_Atomic spare;
    struct client_sql_local *_Atomic idle_sql; /* see client/sql/client_sql_local.c */
    struct client_snapshot *shared;            /* see client_snapshot_share; or NULL */

    struct ftk_mutex mutex;             /* guards the rest, and the references of views */
    struct client_directory *directory; /* of `path`; a change also needs the table's mutex */
    struct net_credentials credentials;
    char rejection[FTK_ERROR_TEXT_MAX];  /* the cause of the last route_group.rejected_ms */
    struct client_workspace *workspaces; /* idle ones, for SQL that writes to partitions */
    struct ftk_random random;
    uint32_t spread; /* the partition of the next records without a key or id */
    uint32_t node_count;
    struct client_node *nodes; /* by node number, the seeds first; it moves when it grows */
    uint64_t *suspect_ms;      /* likewise */
    uint32_t *members;         /* the nodes of `cluster`: the seeds and those of the map */
    bool reaches_nodes;        /* some announced address has worked */
    char cluster_name[CLIENT_CLUSTER_BYTES]; /* as an alias last reported it; or empty */
    uint8_t cluster_id[CLUSTER_ID_BYTES];    /* of the newest cluster that has greeted it */
    bool doubts_cluster;                     /* a node was not connected to all of its members */
    struct route_group cluster, *groups;
    struct client_view *view; /* NULL: there is no map yet, or no database */
    bool view_expired;        /* the next call fetches the map first */
    uint64_t serial;
    uint64_t view_ms, fetch_ms;     /* when a map last arrived; the earliest background fetch */
    struct client_connection *idle; /* the most recently used first */
    uint32_t connections, busy;
    uint64_t greeted_ms; /* the shortest time in which a connection was ready; 0: none was */
    uint64_t sequence;   /* of the last request id */
    uint64_t epoch_us;   /* added to ftk_clock_ns() / 1000, it gives the nodes' time */
    uint64_t slots[PARTITIONS_MAX + 1]; /* bit n: client name n is in use; the last is ALTER's */
    struct ftk_buffer tables[CLIENT_TABLES_MAX]; /* columns for SQL (client_sql_tables.c) */
    uint32_t tables_stored;
    struct client_silence silences[PARTITIONS_MAX][2]; /* the second is for stale reads */
};

static inline bool
client__is_local(const kiln_client *client)
{
    return client->attached != NULL || client->path != NULL;
}

uint64_t client__now_ms(void);
ftk_status client__process_check(const kiln_client *client); /* errors: FTK_STATE, after a fork */
/* With the mutex held.  Returns ROUTE_NO_NODE if the address is invalid or there is no space. */
uint32_t client__node(kiln_client *client, struct ftk_span address);
/* Copy options that begin with their size.  `given` may be NULL. */
ftk_status client__options_copy(const void *given, void *copy, size_t size);

static inline const struct client_view *
client__view(const struct client_call *call)
{
    return (const struct client_view *)(const void *)call->map;
}

/* Take the reply to KILN.DB MAP, or NULL if the database does not exist. */
ftk_status client__map_offer(kiln_client *client, const kiln_reply *reply);
/* Give the call the client's map.  It is fetched first if it is missing, or older than `age_ms`. */
ftk_status client__map_take(struct client_call *call, uint64_t age_ms);
void client__map_release(struct client_call *call);
/* Append a request to `requests` for each partition of the client's newest map that is in `share`.
 * Each is a copy of `model`.  `shares` gets their shares.  errors: FTK_NOTFOUND, FTK_NOMEM. */
ftk_status client__successors(const struct client_call *call, struct partition_share share,
                              struct client_request model, struct ftk_buffer *requests,
                              struct ftk_buffer *shares);
/* The next call fetches the map first. */
void client__map_expire(kiln_client *client);

/* ---- connections: client_pool.c ---- */

struct client_path {
    uint32_t dialed;   /* the node whose address was dialed: the connection's own, or a seed */
    uint32_t found;    /* the node that answered instead of the wanted one; or ROUTE_NO_NODE */
    uint32_t number;   /* the node's paths_failed when it was chosen */
    uint64_t until_ms; /* for the TCP connection; 0: there is no other path */
    bool asks;         /* the last greeting is KILN.NODE */
    bool relays;
};

struct client_connection {
    struct net_stream stream;
    struct client_connection *next; /* while it is idle */
    uint32_t node;
    struct client_path path;
    char address[NET_ADDRESS_MAX];        /* that was dialed */
    uint8_t cluster_id[CLUSTER_ID_BYTES]; /* by its greeting; all zero: not known */
    bool is_new;                          /* its greetings have not all been accepted yet */
    bool has_failed;                      /* in its last step */
    uint32_t greetings;                   /* replies that must arrive before the message is sent */
    uint32_t skips;                       /* replies before that of the message */
    bool read_only, is_probe;
    bool takes_any_lag; /* for this attempt, which is a stale read */
    bool is_eager;      /* the message is a small read, which need not wait for the greetings */
    uint64_t opened_ms;
    struct ftk_buffer output;
    struct ftk_span preamble, message; /* what is left to send; the preamble is in `output` */
    struct ftk_buffer input;
    struct resp_scanner scanner;
    size_t scanned, reply_bytes; /* of the input; of the last reply */
};

/* With the mutex held.  NULL: the limits allow no further attempt at this node now. */
struct client_connection *client__connection_take(kiln_client *client, uint32_t node,
                                                  bool is_probe);
/* Connect if necessary, and begin to send.  `message` is borrowed until the connection is returned.
 * `may_relay`: another node may forward it.  errors: as client__connection_step. */
ftk_status client__connection_begin(kiln_client *client, struct client_connection *connection,
                                    bool read_only, bool may_relay, struct ftk_span message);
/* Continue after poll.  *reply_out stays NULL until the reply is complete.
 * errors: FTK_IO, FTK_INVALID (the node rejects this client), FTK_NOMEM. */
ftk_status client__connection_step(kiln_client *client, struct client_connection *connection,
                                   kiln_reply **reply_out);
/* With the mutex held.  Only a connection whose reply has arrived can be kept. */
void client__connection_return(kiln_client *client, struct client_connection *connection,
                               bool keep);
void client__connections_close(kiln_client *client);
/* With the mutex held.  The caller now owns this working connection, outside the pool's limits. */
void client__connection_detach(kiln_client *client, struct client_connection *connection);
/* With the mutex held.  The pool takes such a connection back, or frees it. */
void client__connection_attach(kiln_client *client, struct client_connection *connection);
void client__connection_free(struct client_connection *connection); /* a detached one */

/* ---- paths to a node: client_paths.c ---- */

/* These three need the mutex.  Can an open connection carry this attempt? */
bool client__path_fits(const kiln_client *client, const struct client_connection *connection,
                       bool may_relay);
/* Set the path and the address of a connection that is about to be opened. */
void client__path_choose(kiln_client *client, struct client_connection *connection, bool may_relay);
void client__path_end(kiln_client *client, struct client_connection *connection, bool works);
/* Take the reply to KILN.NODE.  errors: FTK_IO (the path leads to another node). */
ftk_status client__path_check(kiln_client *client, struct client_connection *connection,
                              const kiln_reply *reply);
/* errors: FTK_IO (it takes too long to connect, and the next path is due). */
ftk_status client__path_watch(struct client_connection *connection);

/* ---- operations: client_operations.c ---- */

/* The operation that begins at words[0].  errors: FTK_INVALID (unknown, or too few arguments). */
static inline ftk_status
client__operation(const struct ftk_span *words, size_t count,
                  const struct batch_operation **operation_out)
{
    return batch_operation_take(words, count, false, operation_out);
}

#define CLIENT_ANY PARTITION_NONE
#define CLIENT_ALL (PARTITION_NONE - 1)

/* It finds the partitions of operations, and calls `piece` for each operation or binary record. */
struct client_divider {
    const struct client_view *view;
    uint32_t pinned; /* the partition of everything, or PARTITION_NONE */
    bool lenient;    /* a container that the map lacks has no partition key */
    struct ftk_buffer scratch;
    /* `partition` may be CLIENT_ANY or CLIENT_ALL. */
    ftk_status (*piece)(struct client_divider *divider, uint32_t partition,
                        const struct batch_operation *operation, const struct ftk_span *words);
    uint32_t spread, spread_left;
};

/* errors: FTK_NOTFOUND (the container), those of partition_record.h, and those of `piece`. */
ftk_status client__divide(struct client_divider *divider, const struct batch_operation *operation,
                          const struct ftk_span *words);
/* The partition for the next record that may go anywhere. */
uint32_t client__spread(struct client_divider *divider, kiln_client *client);

/* The arguments of one command, encoded as they arrive.  All zero is an empty part. */
struct client_part {
    struct ftk_buffer bytes; /* CLIENT_HEAD_BYTES for the head, and then the words */
    size_t words, operations;
    size_t cost;    /* as a node counts it */
    bool is_claims; /* it begins with CLAIM, so it may exceed CLIENT_BATCH_BYTES_MAX */
    bool writes;
    struct ftk_buffer load; /* the container, guard and records of a LOAD that can still grow */
    size_t load_name_size, load_guard_size, load_tag;
    const struct batch_operation *load_operation;
    bool loading;
};

void client__part_words(struct client_part *part, const struct ftk_span *words, size_t count);
/* Consecutive LOADs with the same container and tag become one.  Returns false for such a merge. */
bool client__part_add(struct client_part *part, const struct batch_operation *operation,
                      const struct ftk_span *words, size_t tag);
ftk_status client__cost_check(size_t cost); /* errors: FTK_TOOBIG */
/* errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status client__part_end(struct client_part *part);
void client__part_release(struct client_part *part);

/* ---- batches: client_batch.c ---- */

/* The batch's words, which are borrowed until it changes, or the error that it keeps. */
ftk_status client__batch_words(const kiln_client_batch *batch, const struct ftk_span **words_out,
                               size_t *count_out);

/* ---- jobs: client_job.c, client_exchange.c ---- */

/*
 * A *line* is a connection on which a node keeps state: a SQL session's transaction, or a stream.
 * If it has none, its job finds a node as any other, and leaves it the connection that has
 * replied.  Otherwise the job is *bound*: it has one attempt, on that connection, and fails with
 * NOT_LEADER if that is lost or refused, or if probes find another leader.
 *
 * A *plain* line is that of a channel (client_channel.h), whose command may be any.  Its job is
 * never relayed, and has one attempt at a time, because two addresses may lead to one node.  The
 * channel limits each attempt, and the job's deadline applies only between them.
 */
struct client_line {
    struct client_connection *connection; /* detached unless plain; close it after a failed job */
    struct ftk_spin_poll *spin;           /* if it is set, a wait spins first */
    uint64_t active_ms;                   /* when bytes of a request or its reply last moved */

    bool is_plain;
    bool needs_leader;        /* the command waits for a probe that finds the leader */
    bool has_connected;       /* some node has accepted a connection */
    enum route_reply failure; /* of the last attempt that has failed */
};

/* A request in progress.  The caller sets the first members, and the others are zero. */
struct client_job {
    enum client_command command;
    uint32_t partition;
    uint32_t generation; /* of the partition; 0: as in the call's map */
    struct client_part part;
    uint64_t deadline_ms;
    uint32_t patience_ms; /* as in struct client_request */
    bool any_node;        /* with CLIENT_CLUSTER: it is a read that every node serves */
    /* With CLIENT_SQL, or a plain one with CLIENT_CLUSTER; or NULL.  The caller sets `message`, and
     * the job is alone in its exchange.  It is not sent again once it is in doubt. */
    struct client_line *line;

    bool done;
    kiln_reply *reply; /* owned; NULL when done: out of memory */

    struct client_job *next;
    struct route_state route;
    struct route_group single; /* with call->node */
    uint32_t single_node;
    struct client_connection *connections[ROUTE_ATTEMPTS_MAX];
    struct ftk_span message; /* in part.bytes; empty until it has its request id */
    uint32_t slot;           /* of its request id, plus one; 0: none */
    uint64_t sequence;
    kiln_reply *fenced; /* the error that the fence in `part` is to confirm */
    bool met_split, is_bound;
    bool met_crash; /* another job of its exchange has crashed a node, so it is not sent again */
    struct client_part original; /* the request, once a fence has replaced it */
    bool is_trial;               /* of a silent partition */
    bool defining;               /* it waits for the exchange's `define` */
    uint64_t defining_ms;        /* but not beyond this time */
    uint64_t refused_ms;         /* for client_commit.c: when it first waited for that or a node */
    uint32_t definitions;        /* attempts that defined no missing field */
    uint64_t missing;            /* a hash of its last NOFIELD */
    uint32_t rejections;         /* by nodes that refuse the certificate or password */
    char cause[FTK_ERROR_TEXT_MAX]; /* why the last attempt failed */
};

/* The jobs of one thread, which drives them with poll.  Set `call`; the rest starts as zero. */
struct client_exchange {
    struct client_call *call;
    struct client_job *first, *last;
    bool canceled;                     /* by the thread's interrupt callback */
    size_t pending;                    /* of the caller's jobs */
    uint32_t connections;              /* with requests */
    struct ftk_buffer node_loads;      /* a byte for each node: its share of those */
    struct client_job *fetch, *define; /* KILN.DB MAP and ALTER, on behalf of the others */
    struct ftk_buffer polls, owners;
    size_t reply_bytes,
        reply_bytes_max; /* later reads fail once these exceed a limit that is set */
    char probe[CLIENT_HEAD_BYTES];
};

void client__exchange_add(struct client_exchange *exchange, struct client_job *job);
/* Send what is due, and take what has arrived.  With `waits` it blocks until something happens. */
void client__exchange_turn(struct client_exchange *exchange, bool waits);
/* End an attempt that has no reply, with the thread's last error as the cause. */
void client__attempt_fail(struct client_exchange *exchange, struct client_job *job,
                          struct client_connection *connection);
/* Run until all jobs are done, and release the exchange. */
void client__exchange_finish(struct client_exchange *exchange);
/* Abandon the jobs that are not done. */
void client__exchange_release(struct client_exchange *exchange);
/* Prepare a job that is done, and has had no effect, to be added to an exchange again. */
void client__job_rewind(struct client_job *job);
/* Run one job that reads or has a line.  Returns the status of its reply. */
ftk_status client__job_run(struct client_call *call, struct client_job *job);
void client__job_release(struct client_job *job);
/* Use up the call's request id in an unpartitioned database.  If a request with that id has
 * committed, *stored_out gets its reply, which must not be an array. */
ftk_status client__fence(struct client_call *call, kiln_reply **stored_out);

/* The name by which the nodes know a partition of the call's map, or its unpartitioned database. */
void client__partition_name(const struct client_call *call, uint32_t partition, uint32_t generation,
                            char name_out[PARTITION_NAME_BYTES]);

static inline bool
client__job_writes(const struct client_job *job)
{
    return job->route.kind == ROUTE_WRITE || job->route.kind == ROUTE_BARE_WRITE;
}

static inline bool
client__job_is_plain(const struct client_job *job)
{
    return job->line != NULL && job->line->is_plain;
}

/* The sequence of a new request id with a timed name (protocol/request_id.h).  The caller of the
 * second holds the mutex. */
uint64_t client__sequence_take(kiln_client *client);
uint64_t client__sequence_next(kiln_client *client);
/* Take the message of a TOOOLD, so that the next sequence is accepted. */
void client__sequence_raise(kiln_client *client, struct ftk_span message);

/* For client_exchange.c.  The first three need the mutex. */
void client__job_begin(struct client_exchange *exchange, struct client_job *job);
/* Give the job its request id and head.  Returns false while all ids are in use. */
bool client__job_prepare(struct client_exchange *exchange, struct client_job *job);
/* Close its connections.  It then has no attempts, and route.in_doubt is exact. */
void client__job_stop(struct client_exchange *exchange, struct client_job *job);
/* These take the mutex, and own `reply`.  `fail` reports a doubt instead, if there is one. */
void client__job_end(struct client_exchange *exchange, struct client_job *job, kiln_reply *reply);
void client__job_fail(struct client_exchange *exchange, struct client_job *job, kiln_reply *error);
void client__job_outcome(struct client_exchange *exchange, struct client_job *job,
                         enum route_verdict verdict, kiln_reply *reply);
/* End a job with CRASHED, unless a fence finds that it has committed. */
void client__job_withdraw(struct client_exchange *exchange, struct client_job *job);
/* The job's partition was split, and its first successor has this generation. */
void client__job_follow(struct client_exchange *exchange, struct client_job *job,
                        uint32_t generation);
/* Has the job ended without effect, because its partition was split? */
bool client__job_is_retired(const struct client_job *job);
/* With the mutex held. */
void client__attempt_end(struct client_exchange *exchange, struct client_job *job, uint32_t node,
                         bool keep);
/* Build KILN.DB MAP. */
void client__fetch_init(const kiln_client *client, struct client_job *job, uint64_t deadline_ms);

/* ---- a cluster and its successor: client_successor.c ---- */

/* With the mutex held.  Take the reply to any greeting. */
void client__cluster_meet(kiln_client *client, struct client_connection *connection,
                          const kiln_reply *greeting);
/* errors: FTK_IO (the client knows a successor of the connection's cluster). */
ftk_status client__cluster_check(kiln_client *client, const struct client_connection *connection);
/* Call it with a finished fetch of the map, whose reply it may replace with a successor's.
 * errors: FTK_NOMEM. */
ftk_status client__successor_seek(struct client_call *call, struct client_job *fetch);

/* ---- a database in this process: client_local.c, client_directory.c ---- */

/* These run on the calling thread, and return the outcome.  NULL: out of memory. */
kiln_reply *client__local_run(const struct client_call *call, const struct client_request *request,
                              uint64_t deadline_ms);
kiln_reply *client__local_job_run(const struct client_call *call, const struct client_job *job);
void client__spare_free(struct client_spare *spare);        /* NULL is fine */
void client_sql_local_free(struct client_sql_local *local); /* NULL is fine */

extern unsigned client__forks; /* how often this process is the child of a fork */

/* Open or create the database at client->path, or share it with the clients that have it open. */
ftk_status client__directory_open(kiln_client *client, bool creates, uint64_t deadline_ms);
ftk_status client__directory_drop(kiln_client *client, uint64_t deadline_ms);
void client__directory_close(kiln_client *client);
/* Open the database if necessary.  A drop waits until *entry_out is released; NULL is fine. */
ftk_status client__directory_use(kiln_client *client, uint64_t deadline_ms,
                                 struct client_directory **entry_out, kiln_db **db_out);
void client__directory_release(struct client_directory *entry);

/* A snapshot that outlives its call.  It keeps its directory open, but a drop ends it. */
struct client_hold {
    struct client_hold *next;
    struct client_directory *entry;        /* NULL: it is not in a directory */
    void (*end)(struct client_hold *hold); /* releases the snapshot; called once, on any thread */
    bool ended, has_expired;
    uint64_t due_ns; /* when it expires; 0: it is in use */
    struct ftk_job job;
    bool has_job;
};

extern uint64_t client__hold_idle_ms; /* CURSOR_IDLE_MS, unless a test has lowered it */

/* The caller is using hold->entry. */
void client__hold_add(struct client_hold *hold);
/* Start or restart its idle time, which lasts until its next use. */
void client__hold_pause(struct client_hold *hold);
/* As client__directory_use, for hold->entry.
 * errors: FTK_NOTFOUND (dropped), FTK_CONFLICT (expired), FTK_TIMEOUT. */
ftk_status client__hold_use(struct client_hold *hold, const char *path, uint64_t deadline_ms);
/* End the hold, unless a drop has. */
void client__hold_remove(struct client_hold *hold);

/* ---- the errors of public calls: client_error.c ---- */

const struct ftk_error *client__error_last(void);
/* From now on, public calls also leave their errors in ftk_error_last. */
void client__errors_share(void);

/* ---- calls that give up their thread: client_stall.c ---- */

/* With the mutex held, when the job's route has begun. */
void client__stall_begin(struct client_call *call, struct client_job *job);
/* Call it in every turn.  Returns true if the job must end now; it has had no effect. */
bool client__stall_defers(struct client_call *call, struct client_job *job);
/* The job's partition has given an outcome. */
void client__stall_end(struct client_call *call, const struct client_job *job);

/* ---- replies: client_reply.c ---- */

/* An error reply.  The text begins with its code.  NULL: out of memory. */
kiln_reply *client__reply_error(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* The error of replies that exceed `limit`. */
kiln_reply *client__reply_too_big(size_t limit);
/* Is it an error with this code? */
static inline bool
client__reply_is(const kiln_reply *reply, const char *code)
{
    return reply != NULL && reply->type == KILN_REPLY_ERROR &&
           resp_code_is(client_reply_span(reply), code);
}
/* Keep the worse of *worst and `reply`: a doubt, or else the first error. */
void client__reply_worst(const kiln_reply **worst, const kiln_reply *reply);

/* ---- calls: client_run.c ---- */

/* `pinned_out` gets the call's partition, or PARTITION_NONE.  The call has no map yet. */
ftk_status client__call_begin(kiln_client *client, const kiln_client_call *options,
                              struct client_call *call, uint32_t *pinned_out);

/* client_split.c: run checked operations of a partitioned database, divided by partition.  With an
 * error, *reply_out is NULL if nothing was sent.  *effect_out: something may have changed. */
ftk_status client__split(struct client_call *call, const struct ftk_span *words, size_t count,
                         bool lenient, kiln_reply **reply_out, bool *effect_out);
/* Run the operations of a retired job in the successors of its partition, each part atomically.
 * The job gets the reply of that split batch, or an error. */
ftk_status client__job_redo(const struct client_call *call, struct client_job *job);
/* Run such operations as one transaction.  They concern `home` and some other partition. */
ftk_status client__across(struct client_call *call, const struct ftk_span *words, size_t count,
                          bool lenient, uint32_t home, kiln_reply **reply_out);

/* client_commit.c: one attempt at that transaction.  The caller sets the first four members. */
struct client_commit {
    struct client_job **jobs; /* by partition, not sent yet; NULL: it has no part */
    uint32_t home;
    bool claims;            /* it commits with claims; an attempt sets this if the next one must */
    struct ftk_span unheld; /* with claims: the keys of those that must have no holder */

    struct client_job *failed; /* its reply is the error; NULL: committed, and all have replies */
    bool again;                /* that error has had no effect, and may not recur */
};

/* errors: FTK_TOOBIG and FTK_NOMEM, before anything is sent. */
ftk_status client__commit(struct client_call *call, struct client_commit *commit);
/* client_split.c: pause after such an attempt.  Returns false if there is no time for another. */
bool client__back_off(struct client_call *call, unsigned attempts);

/* Prefix the thread's last error with the operation.  `index` starts at 0. */
ftk_status client__operation_failed(ftk_status status, size_t index,
                                    const struct batch_operation *operation);

#endif
