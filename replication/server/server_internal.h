/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_internal.h -- what the files of the server share.  "Rule n" is one of
 * replication/server/README.md.
 */
#ifndef REPLICATION_SERVER_INTERNAL_H
#define REPLICATION_SERVER_INTERNAL_H

#include "ftk/random.h"
#include "protocol/resp/resp_parse.h"
#include "protocol/resp/resp_write.h"
#include "replication/latency.h"
#include "replication/machine/request.h"
#include "replication/node/cluster_node.h"
#include "replication/server/commit_driver.h"
#include "replication/server/schema_driver.h"
#include "replication/server/server.h"
#include "replication/server/server_access.h"
#include "replication/server/server_task.h"
#include "replication/server/split_driver.h"

#define SERVER_REDIS_VERSION "7.0.15" /* whose protocol and words these are */

enum {
    /* A session's requests and replies: at 64 KiB a piece, 32 pieces are under way, which fill
     * eight entries of the log. */
    SERVER_WINDOW_BYTES = 2 << 20,
    SERVER_SHARE_BYTES = 64 << 10,   /* the same, and its input, when memory is scarce */
    SERVER_STREAM_BYTES = 512 << 10, /* with less queued, more of a large reply is fetched */
    SERVER_STEP_BYTES = 64 << 10,    /* of a request that are put together at a time */
    SERVER_STEP_WORK = 256,          /* the same for a command of the server's own; see PASS_WORK */
    SERVER_BUSY_MS = 2000,           /* for so long a request is offered to a node that is busy */
    SERVER_TICK_MS = 100,
    SERVER_ONCE_ARGUMENTS = 3, /* KILN.ONCE CLIENT SEQUENCE */
    SERVER_NAME_MAX = 32,      /* bytes of a command's name, with the terminating zero */
    /* Of a command or a transaction in memory, with room for the head of its request. */
    SERVER_COMMAND_BYTES_MAX = REQUEST_STAGED_MAX - 1024,
    SERVER_ID_CHARACTERS = 40, /* of a node's name in the replies of CLUSTER */
};

/* A ring with its head; a link that is in none points to itself. */
struct link {
    struct link *previous, *next;
};

/* Where the keys of a request lie. */
struct route {
    uint32_t group; /* 0: it has named no key yet */
    uint32_t slot;  /* of the first key */
    bool crossed;   /* they cannot be in one request */
};

struct stage {
    uint64_t number;
    uint32_t group;
};

enum call_kind {
    CALL_REPLY, /* replies that the server has made itself */
    CALL_READ,
    CALL_WRITE,
    CALL_WATCH,
    CALL_PIECE, /* of a stage; it has no reply */
};

/* A request of a session on its way, and then its reply until the host has it. */
struct call {
    struct node_request request; /* first, so that `done` finds the call */
    struct call *next;
    struct session *session;
    enum call_kind kind;
    uint32_t slot;
    uint64_t stage; /* CALL_PIECE */
    bool resp3, silent;
    bool whole_shard; /* a read whose work and reply may be large (rules 4 and 5) */
    bool costly;      /* it has a command with REQUEST_COSTLY (rule 5) */
    bool alone;       /* nothing follows it until it is done (rule 6) */
    bool incomplete;  /* a stage that it needs has not been written */
    bool under_way;   /* it is the node's */
    bool unworded;    /* the node has not done it, and the error that says so is still to be made */
    bool last;        /* its outcome is unknown: the connection ends behind its reply */
    bool wants_index; /* CALL_WATCH: its reply is its index */
    bool reclaimed;   /* the node is not the leader, and the call may yet be forwarded */
    bool repeatable;  /* forwarded: it changes nothing */
    bool streaming;   /* forwarded: its reply is arriving, and can be sent in parts */
    uint32_t commands; /* forwarded: how many are in `bytes` */
    struct call *next_forwarded;
    struct latency_timer timer;
    struct ftk_buffer bytes;
    size_t charged; /* its part of session.call_bytes */
};

enum session_state {
    SESSION_OPEN,
    SESSION_ENDING, /* it takes no more commands, and is closed when its replies are out */
    SESSION_CUT,    /* it is closed in the next turn, without its replies */
    SESSION_CLOSED, /* the host has forgotten it; it is freed when the node has no call of it */
};

struct transaction {
    bool open, spoilt; /* by MULTI; by a command that was refused */
    bool writes, whole_shard, costly;
    uint32_t count, count_of_shard; /* commands; those of them that the state machine runs */
    struct route route, watched_route;
    struct ftk_buffer commands;
    struct ftk_buffer watched;
    size_t watched_size; /* of the part of `watched` whose indexes are known */
    /* EXEC makes the request of a large transaction in several steps. */
    size_t watched_added, commands_added; /* bytes of each that are in it */
    size_t reply_bytes;                   /* that the server's own commands have made */
};

/* How far the parser's command, one of the state machine, has been dealt with (rule 1). */
struct progress {
    uint32_t routed; /* arguments whose keys are in `route` */
    struct route route;
    bool accepted;
    bool confirmed; /* by the read barrier of KILN.SESSION */
    bool killed_itself;
    bool admitted;            /* its rights were checked, once for all its steps */
    bool slow_done, proposed; /* its slow job has ended; it has proposed a table of users */
    uint8_t mark;             /* of KILN.DB ALTER: see server_schema.c */
    union {                   /* by kind of command, to keep a session small */
        struct {
            size_t added, offset; /* arguments that are in the request, and bytes of the next */
        };
        int64_t killed; /* by CLIENT KILL, which takes steps too */
        struct {
            uint64_t database; /* the nonce of KILN.DB CREATE, or the id of DROP; 0: not begun */
            uint64_t ask_ms;   /* when that change is proposed again */
            uint64_t change, revision; /* of KILN.DB ALTER: its request; see server_schema.c */
            uint64_t losses;           /* likewise */
        };
    };
};

struct session_shell {
    struct server_shell *host; /* NULL: there is none */
    uint32_t group;
    bool running, in_txn;
    bool writes; /* it has had a request that needs the write right */
};

struct session {
    struct link turn; /* first; in one of the server's ready, retrying and ticking, or in none */
    struct link all;
    struct server *server;
    void *socket;
    enum session_state state;
    bool is_ready; /* it is in `ready`; one that is there may not know it yet */
    bool paused, input_ended;
    bool unreviewed;                      /* rule 20 */
    bool counted_paused, counted_waiting; /* in server.paused and server.waiting */
    uint32_t walkers;    /* sessions whose walk stands at this one, which is not freed meanwhile */
    uint64_t held_bytes; /* its part of server.held_bytes */

    /* What the client has said of itself. */
    uint64_t id, born_ms, active_ms;
    char address[56];                       /* "[IPv6]:port" */
    char *name, *library, *library_version; /* owned, or NULL */
    const char *command_last;
    struct session_access *access; /* owned, or NULL */
    bool gave_password;            /* that of the default user */
    bool resp3, read_only, no_evict;
    bool takes_any_lag;               /* with read_only: READONLY ANY */
    bool snapshots_on, snapshots_off; /* after KILN.SNAPSHOT ON; after OFF */
    enum { REPLIES_ON, REPLIES_OFF, REPLIES_SKIP } replies;

    /* Input. */
    struct ftk_buffer input;
    size_t input_offset;     /* of what is not parsed yet */
    uint64_t received_bytes; /* since it began */
    uint64_t refused_bytes;  /* writes that end within so many bytes are refused (rule 7) */
    struct resp_parser parser;
    bool too_large;   /* an argument of the command that is arriving was thrown away */
    bool incomplete;  /* pieces of one of the stages were thrown away */
    bool giving;      /* `gathered` is being sent */
    bool waiting;     /* in WAIT or INFO, */
    uint64_t wait_ms; /* since then */
    struct progress progress;
    struct transaction transaction;
    struct session_shell shell;
    struct server_cursor *cursor; /* owned, or NULL */
    struct server_task *task;     /* or NULL */
    uint8_t *doubted;             /* the element of server.doubted that counts it, or NULL */
    struct session *walk;         /* the last one that its CLIENT LIST or CLIENT KILL has seen */
    /* The rest of a reply that is made in steps; when its command has ended, it leaves in steps. */
    struct ftk_buffer gathered;
    size_t gathered_given;

    /* Stages of the request that is being put together, or is under way. */
    struct ftk_buffer stages; /* of struct stage */
    uint64_t staged_bytes;
    struct stage stage; /* the one that is being filled; number 0: its pieces are thrown away */
    uint64_t stage_offset;
    bool starved; /* pieces were thrown away for lack of room, which may have returned since */

    /* Calls. */
    struct call *first, *last; /* in the order of their replies */
    struct call *unfinished;   /* it is being made, in steps */
    struct call *next;         /* made, and not submitted yet */
    struct call *whole;        /* the same, while it goes into `stage` */
    uint64_t busy_ms;          /* since when the node refuses `next`; UINT64_MAX: it does not */
    uint32_t under_way, reads, writes;
    bool alone;
    bool direct;          /* its client supports clusters, so nothing is forwarded */
    bool reclaims;        /* some call is `reclaimed` */
    bool wrote_elsewhere; /* `after` may not cover its forwarded writes */
    uint64_t work;        /* the most that its writes under way can be (rule 3) */
    uint64_t run;         /* the pass in which the reads that are under way were submitted, */
    uint32_t run_group;   /* and their group */
    uint32_t forwarded;   /* calls, which count in under_way too */
    size_t call_bytes, reply_bytes_guess;

    struct forward *forward; /* rule 18; owned, or NULL */

    /* Output. */
    size_t queued;     /* by the host, when it was last asked */
    uint64_t taken_ms; /* when the client last took some of it, or there was none */

    struct {
        uint64_t written; /* the index of its last write */
        uint64_t after;   /* that, or what KILN.AFTER has asked for */
    } groups[];           /* group 1 first */
};

struct server_counts {
    uint64_t connections, connections_refused, commands, input_bytes, output_bytes;
    uint64_t evicted, stalled, protocol_errors, authentications_failed;
    uint64_t moved, cluster_down, try_again, unknown, forwarded;
};

struct server {
    struct server_options options; /* with the defaults, and its own copy of the password */
    struct ftk_random random;
    uint32_t id, groups; /* the node's */
    uint64_t now_ms, started_ms, tick_ms;
    uint64_t pass;  /* counts the passes over the ready sessions */
    int64_t work;   /* what is left for this pass */
    bool submitted; /* since the node's last turn */

    struct link all;
    struct link ready;    /* they have something to do */
    struct link retrying; /* they look again in each turn */
    struct link ticking;  /* they look again every SERVER_TICK_MS */
    uint32_t clients, upstreams, paused, waiting;
    uint64_t under_way; /* calls of all sessions */
    uint64_t reads;     /* calls of the kind CALL_READ that are under way */
    uint64_t id_last, held_bytes;
    uint64_t task_bytes[TASK_KINDS];
    uint8_t doubted[1021];          /* by a user's hash: sessions that may have gone (rule 19) */
    struct ftk_buffer batch_queues; /* of struct batch_queue */
    struct ftk_buffer waits;        /* of pointers to struct server_wait */
    struct server_access access;
    struct backup_stream *streams; /* backups and restores */
    struct hold *holds;            /* these two are of server_snapshot.h */
    struct pin_set *pin_sets;
    size_t suspensions;            /* pins that may suspend a query */
    struct server_cursor *cursors; /* these three are of server_cursors.h */
    size_t cursor_count;
    uint64_t cursors_watch_ms;
    struct schema_driver schemas;
    struct commit_driver commits;
    struct split_driver splits;
    struct server_counts counts;
    struct latency latency;

    struct call *spare; /* for use again */
    uint32_t spare_count;
    struct ftk_buffer drops; /* of struct stage: they are to be dropped, one after the other */
    struct call drop;
    struct ftk_buffer arguments, piece, reply, output; /* of the session that is being served */
};

/* A command that is being carried out. */
struct command {
    struct server *server;
    struct session *session;
    const struct request_argument *arguments; /* all of them only when a local command runs */
    size_t count;
    struct request_head head; /* with the request id of KILN.ONCE */
    struct resp_out out;
    bool silent;         /* the client wants no reply */
    bool in_transaction; /* EXEC runs it */
    bool again;          /* it is not finished, and is run again later */
    bool stepping;       /* ... and that at once: it waits for nothing */
};

enum { /* local_command.flags; the first are those that COMMAND tells, in its order */
       LOCAL_ADMIN = 1 << 0,
       LOCAL_NOSCRIPT = 1 << 1,
       LOCAL_LOADING = 1 << 2,
       LOCAL_STALE = 1 << 3,
       LOCAL_FAST = 1 << 4,
       LOCAL_NO_AUTH = 1 << 5,
       LOCAL_NO_MULTI = 1 << 6,
       LOCAL_AT_ONCE = 1 << 7,     /* MULTI does not queue it */
       LOCAL_CHANGES = 1 << 8,     /* it has an effect, which a void transaction must not have */
       LOCAL_PIPELINED = 1 << 9,   /* it need not wait for the requests before it */
       LOCAL_LARGE = 1 << 10,      /* its work grows no faster than its arguments */
       LOCAL_KEYS = 1 << 11,       /* all its arguments are keys */
       LOCAL_CONTAINER = 1 << 12,  /* its subcommands follow it in the table */
       LOCAL_PREFIX = 1 << 13,     /* another command follows its arguments */
       LOCAL_CONNECTION = 1 << 14, /* of the category @connection, though not of that group */
       LOCAL_ONCE = 1 << 15,       /* it takes a request id */
};

/* A command that the server carries out itself. */
struct local_command {
    const char *name; /* as in struct request_command */
    int arity;
    unsigned flags;
    void (*run)(struct command *command); /* NULL: it never runs by itself */
    const char *group, *summary;
    enum needs needs;
};

/* ---- server.c ---- */

void server__ready(struct session *session);
void server__account(struct session *session);                 /* what it holds may have changed */
void server__cut(struct session *session, const char *reason); /* reason: for the log, or NULL */
void server__end(struct session *session);
/* In the order of their ids; NULL stands before the first and after the last. */
struct session *server__session_after(struct server *server, struct session *session);
/* The next of all sessions, one step after the other; NULL ends the walk.  Those that come or go
 * meanwhile may be left out. */
struct session *server__walk(struct session *walker);

/* ---- server_input.c ---- */

/* Carry out what has arrived.  true: it has stopped only because its share of the pass is used. */
bool server__input(struct session *session);
void server__route_key(const struct server *server, struct route *route, struct ftk_span key);
void server__route_join(const struct server *server, struct route *route, struct route other);
/* Is n the position of a key, in a call with `count` arguments? */
bool server__is_key(const struct request_command *command, size_t n, size_t count);
/* session.next uses the session's stages. */
void server__use_stages(struct session *session);
bool server__arity_fits(int arity, size_t count);

/* ---- server_calls.c ---- */

/* It becomes session.next, with the head of a request in its bytes.  NULL: the session is cut. */
struct call *server__call(struct command *command, enum call_kind kind, struct route route);
/* A call that the caller runs itself, alone in its session, and whose reply it writes.  It takes
 * over `bytes`, unless it returns NULL: the session is cut. */
struct call *server__own_call_begin(struct command *command, struct ftk_buffer bytes);
void server__own_call_end(struct call *call);
struct call *server__call_enqueued(struct command *command); /* an empty one; NULL: as above */
void server__call_charge(struct call *call);                 /* its bytes or reply have changed */
/* The call is over, with the reply that it has now.  `refused`: it has had no effect. */
void server__call_conclude(struct call *call, bool refused);
void server__call_cancel(struct session *session); /* of session.next and session.unfinished */
void server__reply(struct session *session, const struct ftk_buffer *reply);
void server__gathered_give(struct session *session); /* a step; the last one ends session.giving */
bool server__has_room(struct session *session);
bool server__submit(struct session *session);           /* false: session.next has to wait */
bool server__deliver(struct session *session);          /* true: more could be delivered at once */
bool server__wants_more(const struct session *session); /* the node is busy; see server__deliver */
void server__calls_abandon(struct session *session);    /* free those that are not under way */
/* May this node take such a request?  If not, the error that says so is written. */
bool server__serves(struct command *command, struct route route, bool writes);
/* The parser's command is a write that is refused before it has a call (rule 7). */
void server__note_refusal(struct session *session);
void server__redirect(struct server *server, struct resp_out out, struct route route);
void server__stage_begin(struct session *session, uint32_t group);
void server__stage_piece(struct session *session, struct ftk_span piece);
void server__stages_drop(struct session *session);
void server__drops_submit(struct server *server);

/* ---- server_forward.c ---- */

bool server__forwards(const struct session *session); /* instead of naming the leader */
bool server__shows_cluster_support(const struct local_command *found);
bool server__is_refusal(struct ftk_span reply); /* an error that another attempt may not get */
/* The session has authenticated, or with an empty password signed out. */
struct ftk_span server__login(const struct session *session); /* its AUTH command, or empty */
void server__forward_login(struct session *session, struct ftk_span user, struct ftk_span password);
/* Forward `count` commands, which are moved, as this call of the session's list. */
void server__forward(struct call *call, struct ftk_buffer commands, uint32_t count);
bool server__forward_request(struct call *call); /* false: its request cannot be forwarded */
bool server__forward_local(struct command *command,
                           const struct local_command *found); /* did it? */
void server__reclaim(struct session *session); /* forward or refuse the `reclaimed` calls */
/* Does the session's `after` cover its forwarded writes?  If not, the command waits or fails. */
bool server__knows_writes(struct command *command);
bool server__forward_turn(struct session *session);        /* true: calls have finished */
bool server__forward_polls(const struct session *session); /* it needs a turn soon */
size_t server__forward_bytes(const struct session *session);

/* ---- server_transaction.c ---- */

/* false: the parser's command is not to be kept, and is answered. */
bool server__transaction_takes(struct command *command);
void server__transaction_queue_local(struct command *command);
/* A command of the state machine is queued as pieces of a request, and then counted. */
void server__transaction_add(struct session *session, const struct ftk_buffer *piece);
void server__transaction_queued(struct command *command, const struct request_command *of_shard,
                                struct route route);
void server__transaction_end(struct session *session); /* watched keys are forgotten too */
void server__watch_done(struct session *session, bool done, uint64_t index);

/* ---- server_table.c ---- */

const struct local_command *server__local_find(struct ftk_span name);
/* NULL: the container has no such subcommand. */
const struct local_command *server__local_find_sub(const struct local_command *container,
                                                   struct ftk_span name);
const char *server__capitals(const char *name, char capitals[SERVER_NAME_MAX]);
bool server__is(struct ftk_span text, const char *word); /* word: in small letters */
/* false: argument n is none, and the error is written. */
bool server__integer(struct command *command, size_t n, int64_t *number_out);
void server__syntax_error(struct command *command);
/* Are the arguments from n on, as patterns, short enough to be matched against names of `bytes`
 * bytes in all?  false: the error is written. */
bool server__patterns_fit(struct command *command, size_t n, size_t bytes);
/* Both add to the reply and release the buffer: a string, or elements that are in RESP already. */
void server__text(struct command *command, struct ftk_buffer *text, bool verbatim);
void server__elements(struct command *command, struct ftk_buffer *elements);

/* For "%.*s": at most 128 bytes of an argument. */
#define SERVER_QUOTE(span) (int)server__quoted(span).size, (const char *)server__quoted(span).bytes

static inline struct ftk_span
server__quoted(struct ftk_span argument)
{
    if (argument.bytes == NULL)
        return (struct ftk_span){(const uint8_t *)"", 0};
    return (struct ftk_span){argument.bytes, argument.size < 128 ? argument.size : 128};
}

/* ---- server_cluster.c ---- */

struct endpoint {
    char host[MEMBERS_ADDRESS_MAX]; /* without the brackets of an IPv6 address */
    int port;
};
struct endpoint server__endpoint(const char *address);
void server__hex(const uint8_t bytes[MEMBERS_UUID_BYTES], char text[SERVER_ID_CHARACTERS + 1]);
/* Returns the group's leader; NULL: none is known, or this node has failed. */
const struct member *server__group(const struct server *server, uint32_t group,
                                   struct node_group_status *status_out);
/* Of a group that this node leads: the connected members that have all up to `index`. */
uint32_t server__followers(const struct node_group_status *status, uint64_t index);
bool server__leads_any(const struct server *server);
const char *server__role_name(enum node_role role);

/* ---- the commands of the table, by file ---- */

/* server_connection.c */
void server__ping(struct command *command);
void server__echo(struct command *command);
void server__hello(struct command *command);
void server__auth(struct command *command);
void server__select(struct command *command);
void server__quit(struct command *command);
void server__reset(struct command *command);
void server__readonly(struct command *command);
void server__readwrite(struct command *command);
void server__ok(struct command *command);
void server__client_id(struct command *command);
void server__client_setname(struct command *command);
void server__client_getname(struct command *command);
void server__client_setinfo(struct command *command);
void server__client_info(struct command *command);
void server__client_list(struct command *command);
void server__client_kill(struct command *command);
void server__client_no_evict(struct command *command);
void server__client_reply(struct command *command);
void server__client_tracking(struct command *command);
void server__client_getredir(struct command *command);

/* server_transaction.c */
void server__multi(struct command *command);
void server__exec(struct command *command);
void server__discard(struct command *command);
void server__watch(struct command *command);
void server__kiln_watch(struct command *command);
void server__unwatch(struct command *command);

/* server_info.c */
void server__info(struct command *command);
void server__config_get(struct command *command);
void server__config_set(struct command *command);
void server__config_resetstat(struct command *command);
void server__time(struct command *command);
void server__shutdown(struct command *command);

/* server_cluster.c */
void server__cluster_slots(struct command *command);
void server__cluster_shards(struct command *command);
void server__cluster_nodes(struct command *command);
void server__cluster_replicas(struct command *command);
void server__cluster_info(struct command *command);
void server__cluster_myid(struct command *command);
void server__cluster_keyslot(struct command *command);
void server__cluster_countkeysinslot(struct command *command);
void server__cluster_getkeysinslot(struct command *command);
void server__role(struct command *command);
void server__wait(struct command *command);

/* server_databases.c */
void server__not_leader(struct server *server, struct resp_out out, uint32_t group);
void server__db_create(struct command *command);
void server__db_drop(struct command *command);
void server__db_list(struct command *command);
void server__db_status(struct command *command); /* server_status.c */
void server__batch(struct command *command);
/* Another node must run the batch: the leader of *group_out. */
bool server__batch_is_elsewhere(const struct command *command, uint32_t *group_out,
                                bool *reads_out);
/* These three write the error when they return false. */
bool server__hosts_databases(struct command *command);
bool server__database_name(struct command *command, size_t n, char name[CATALOG_NAME_MAX + 1]);
bool server__leads_catalog(struct command *command);
/* The group of the database or partition that argument n names.  0: the error is written. */
uint32_t server__database_group(struct command *command, size_t n);
/* May this node serve the session's request?  If not, the error is written. */
bool server__database_serves(struct command *command, uint32_t group, bool writes);
/* May the group get more data (rule 21)?  If not, the error is written. */
bool server__may_add(struct command *command, uint32_t group);
/* Start the runs that are due.  Returns when the next one is, or UINT64_MAX. */
uint64_t server__batches_start(struct server *server);

/* server_shell.c */
/* The name of the database that the session's shell uses.  false: it was dropped. */
bool server__shell_database(const struct session *session, char name_out[CATALOG_NAME_MAX + 1]);
void server__shell_input(struct command *command);
void server__shell_refuse(struct command *command); /* KILN.SHELL READ and WRITE */
void server__shell_sql(struct command *command);    /* KILN.SESSION */
void server__shell_more(struct command *command);
void server__shell_cancel(struct command *command);
void server__shell_close(struct session *session);

/* server_backup.c */
void server__backup_database(struct command *command);
void server__backup_redis(struct command *command);
void server__backup_next(struct command *command);
void server__backup_seal(struct command *command);
void server__restore_unseal(struct command *command);
void server__restore_begin(struct command *command);
void server__restore_data(struct command *command);
void server__restore_end(struct command *command);
struct ftk_span server__stream_scope(const struct session *session); /* empty: it has no stream */
void server__stream_abandon(struct session *session);
void server__streams_turn(struct server *server);
void server__streams_close(struct server *server);

/* server_kiln.c */
void server__kiln_node(struct command *command);
void server__kiln_status(struct command *command);
void server__kiln_join(struct command *command);
void server__kiln_remove(struct command *command);
void server__kiln_role(struct command *command);
void server__kiln_transfer(struct command *command);
void server__kiln_locate(struct command *command);
void server__kiln_token(struct command *command);
void server__kiln_after(struct command *command);

#endif
