/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/simulator.h -- a cluster in one thread, from one seed: its machines, network,
 * clients and operator, and the oracle that watches them.  Rules: tests/sim/README.md.
 *
 * Times are microseconds of the simulation unless their names say otherwise.  A chance is "one in
 * so many", where 0 is never.  A set of hosts is a mask with a bit for each.
 */
#ifndef TESTS_SIM_CLUSTER_SIMULATOR_H
#define TESTS_SIM_CLUSTER_SIMULATOR_H

#include "ftk/mem.h"
#include "ftk/random.h"
#include "replication/node/cluster_node.h"
#include "replication/store/store.h"
#include "tests/sim/cluster/linearizable.h"
#include "tests/support/simdisk.h"

#define SIM_MS UINT64_C(1000)
#define SIM_SECOND UINT64_C(1000000)
#define SIM_HOSTS 10      /* seven members and three spare machines */
#define SIM_HOSTS_MAX 256 /* of a run with an owner */
#define SIM_ALL ((1u << SIM_HOSTS) - 1)
#define SIM_GROUPS 3
#define SIM_CLIENTS 8
#define SIM_DATABASE CATALOG_ID_FIRST /* the group of the replicated database */

/* The keys of a group.  The Redis keys are integers, then one that expires, then one with large
 * values.  Behind them stand the items of one ordered collection after the other. */
enum { SIM_COLLECTIONS = 2, SIM_ITEMS = 3 /* of each */ };
enum {
    SIM_INTEGERS = 4,
    SIM_KEY_EXPIRING = SIM_INTEGERS,
    SIM_KEY_LARGE,
    SIM_KEY_ITEM,
    SIM_KEYS = SIM_KEY_ITEM + SIM_COLLECTIONS * SIM_ITEMS
};

/* What runs have reached.  A campaign fails if one of these stays 0. */
#define SIM_COUNTER_MAP(X)                                                                         \
    X(STEPS, "steps")                                                                              \
    X(FRAMES, "frames")                                                                            \
    X(ELECTIONS, "elections")                                                                      \
    X(COMMITS, "committed entries")                                                                \
    X(INHERITED, "entries committed in a later term")                                              \
    X(TRUNCATIONS, "truncations")                                                                  \
    X(ROLLBACKS, "configurations rolled back")                                                     \
    X(SNAPSHOTS, "snapshots installed")                                                            \
    X(RELEASES, "releases of log")                                                                 \
    X(LOADS, "reads of the log from disk")                                                         \
    X(JOINS, "joins")                                                                              \
    X(REMOVALS, "removals")                                                                        \
    X(REPLACEMENTS, "replacements")                                                                \
    X(TRANSFERS, "transfers")                                                                      \
    X(WIPES, "wiped disks")                                                                        \
    X(KILLS, "killed processes")                                                                   \
    X(POWER_CUTS, "power cuts")                                                                    \
    X(TORN, "crashes inside a job")                                                                \
    X(RESTS, "rests in the middle of a job")                                                       \
    X(OVERLAPS, "jobs that ran while another of their node rested")                                \
    X(BLACKOUTS, "power cuts of all")                                                              \
    X(STOPS, "graceful stops")                                                                     \
    X(DISK_FAILURES, "nodes stopped by their disks")                                               \
    X(STALLS, "stalls on a full disk")                                                             \
    X(SHORTAGES, "jobs that were refused memory")                                                  \
    X(PAUSES, "pauses")                                                                            \
    X(JUMPS, "jumps of a clock")                                                                   \
    X(PARTITIONS, "partitions")                                                                    \
    X(RESETS, "connections reset")                                                                 \
    X(HOLES, "black holes")                                                                        \
    X(MANGLED, "frames lost, doubled or late")                                                     \
    X(AIMED, "aimed faults")                                                                       \
    X(WRITES, "acknowledged writes")                                                               \
    X(READS, "linearizable reads")                                                                 \
    X(DECLINED, "reads that the loop gave up half way")                                            \
    X(LOCAL_READS, "local reads")                                                                  \
    X(UNKNOWN, "unknown outcomes")                                                                 \
    X(REPEATS, "requests answered from the reply table")                                           \
    X(STAGED, "staged values")                                                                     \
    X(EXPIRED, "reads of an expired key")                                                          \
    X(WATCHES, "transactions whose watched keys had not changed")                                  \
    X(CONFLICTS, "transactions that were void")                                                    \
    X(FAILOVERS, "transactions watched in an earlier term")                                        \
    X(ITEMS_CHANGED, "changes of items")                                                           \
    X(BATCHES, "batches")                                                                          \
    X(UNMET_CONDITIONS, "conditions that did not hold")                                            \
    X(LISTED, "items in ranges")                                                                   \
    X(NO_ROOM, "writes refused for want of room")                                                  \
    X(FULL_ENDS, "runs that end with a full cluster")                                              \
    X(STATES, "states compared with the model")                                                    \
    X(HISTORIES, "operations in linearizable histories")                                           \
    X(KILN_RUNS, "runs on kiln databases")                                                         \
    X(MINORITIES, "runs that end without a minority")

/* The same for campaigns with a replicated database. */
#define SIM_DATABASE_COUNTER_MAP(X)                                                                \
    X(DB_COMMITS, "acknowledged transactions")                                                     \
    X(DB_LARGE, "committed transactions of several entries")                                       \
    X(DB_INTERRUPTED, "such transactions that a new leader aborted")                               \
    X(DB_ROLLBACKS, "rollbacks to a savepoint")                                                    \
    X(DB_STEPS, "committed steps of index builds")                                                 \
    X(DB_REFUSED, "commits refused after a change of leader")                                      \
    X(DB_KEPT, "lookups of a commit in doubt that took effect")                                    \
    X(DB_LOST, "lookups of a commit in doubt that was lost")                                       \
    X(DB_LINEARIZABLE, "linearizable transactions")                                                \
    X(DB_TOKEN_READS, "reads after a token")                                                       \
    X(DB_NOSPACE, "calls that met a full disk")                                                    \
    X(DB_SNAPSHOTS, "snapshots of the database installed")                                         \
    X(DB_READ_REPLICAS, "members that became read replicas")                                       \
    X(DB_SEEDED, "imported databases")                                                             \
    X(DB_QUIET, "times that a replica became quiet")                                               \
    X(DB_STATES, "replicas compared with the model")

/* The same for campaigns in which followers write. */
#define SIM_SHARED_COUNTER_MAP(X)                                                                  \
    X(LOAN_COMMITS, "commits on followers")                                                        \
    X(LOAN_LARGE, "commits of several records on followers")                                       \
    X(LOAN_LOST, "commits on followers that were sent, and known to be lost")                      \
    X(LOAN_DOUBTS, "commits on followers that were in doubt")                                      \
    X(LOAN_VOIDS, "void commits")                                                                  \
    X(LOAN_READS, "linearizable reads on followers")

/* The same for campaigns with a partitioned database. */
#define SIM_PARTITIONED_COUNTER_MAP(X)                                                             \
    X(PART_WRITES, "acknowledged writes to partitions")                                            \
    X(PART_READS, "reads of partitions")                                                           \
    X(PART_RETRIES, "writes that were in doubt, and then acknowledged")                            \
    X(PART_DOUBTS, "writes that stayed in doubt")                                                  \
    X(PART_FENCES, "fences")                                                                       \
    X(PART_MISROUTED, "misrouted writes refused")                                                  \
    X(PART_STALE_MAPS, "requests refused for a stale map")                                         \
    X(PART_OLD_MAPS, "old maps ignored")                                                           \
    X(PART_NEW_GENERATIONS, "maps of a database that was created again")                           \
    X(PART_MOVES, "moves begun or cancelled")                                                      \
    X(PART_SNAPSHOTS, "partitions restored from a snapshot or checkpoint")                         \
    X(PART_DRAINS, "drains")                                                                       \
    X(PART_REMOVALS, "nodes removed")                                                              \
    X(PART_REPLACEMENTS, "nodes replaced")                                                         \
    X(PART_WIPES, "of those, after the loss of their disks")                                       \
    X(PART_ZONE_OUTAGES, "power cuts of a zone")                                                   \
    X(PART_ZONES_LOST, "runs that end without a zone")                                             \
    X(PART_LARGE_RUNS, "runs with more than 16 nodes")                                             \
    X(PART_RECORDS, "stored records compared with the ledger")

/* The same for campaigns with transactions across partitions. */
#define SIM_BANK_COUNTER_MAP(X)                                                                    \
    X(BANK_COMMITS, "acknowledged transactions that write")                                        \
    X(BANK_READS, "transactions that only read")                                                   \
    X(BANK_CONFLICTS, "transactions whose conditions did not hold")                                \
    X(BANK_KEPT, "transactions in doubt that took effect")                                         \
    X(BANK_LOST, "transactions in doubt that were lost")                                           \
    X(BANK_REPEATS, "repetitions of a request id that succeeded")                                  \
    X(BANK_SHARES, "snapshots adopted from another reader")                                        \
    X(BANK_SUBSETS, "freezes of only some partitions")                                             \
    X(BANK_SNAPSHOTS, "snapshots that balance")                                                    \
    X(BANK_PREPARES, "parts sent to be prepared")                                                  \
    X(BANK_DEATHS, "clients killed at a step of a protocol")                                       \
    X(BANK_STALLS, "clients or their messages delayed there")                                      \
    X(BANK_CLAIMS, "receipts that a global unique index refused to add again")                     \
    X(BANK_SPLITS, "splits completed")                                                             \
    X(BANK_CANCELS, "splits cancelled while they copied")                                          \
    X(BANK_UNSEALS, "splits cancelled in their last step")                                         \
    X(BANK_MOVES, "moves under transactions")                                                      \
    X(BANK_SQL_COMMITS, "transactions of SQL sessions")                                            \
    X(BANK_AUDITS, "those that read all accounts and rolled back")                                 \
    X(BANK_STAGED, "transactions that were uploaded in stages")                                    \
    X(HOLDS, "committed transactions with FOR UPDATE")

#define SIM_COUNTER_ENUM(name, text) SIM_##name,
enum sim_counter {
    SIM_COUNTER_MAP(SIM_COUNTER_ENUM) SIM_DATABASE_COUNTER_MAP(SIM_COUNTER_ENUM)
        SIM_SHARED_COUNTER_MAP(SIM_COUNTER_ENUM) SIM_PARTITIONED_COUNTER_MAP(SIM_COUNTER_ENUM)
            SIM_BANK_COUNTER_MAP(SIM_COUNTER_ENUM) SIM_COUNTERS
};
#undef SIM_COUNTER_ENUM

enum sim_fault {
    SIM_FAULT_CRASH,
    SIM_FAULT_TEAR,
    SIM_FAULT_BLACKOUT,
    SIM_FAULT_STOP,
    SIM_FAULT_PAUSE,
    SIM_FAULT_JUMP,
    SIM_FAULT_ISOLATE,
    SIM_FAULT_SPLIT,
    SIM_FAULT_ONE_WAY,
    SIM_FAULT_RESET,
    SIM_FAULT_HOLE,
    SIM_FAULT_SLOW_DISK,
    SIM_FAULT_FULL_DISK,
    SIM_FAULT_CRAMPED,
    SIM_FAULT_BAD_DISK,
    SIM_FAULT_NO_MEMORY,
    SIM_FAULT_TRANSFER,
    SIM_FAULT_MEMBERS,
    SIM_FAULT_WIPE,
    SIM_FAULTS
};

/* Moments at which faults are aimed. */
enum sim_moment {
    SIM_AT_CANDIDACY,
    SIM_AT_VOTE,
    SIM_AT_ELECTION,
    SIM_AT_CONFIGURATION,
    SIM_AT_COMMIT,
    SIM_AT_FETCH,
    SIM_AT_INSTALL,
    SIM_MOMENTS
};

struct sim;
struct sim_host;

/* What runs on top of the nodes and watches them, in place of the Redis clients and the oracle. */
struct sim_owner {
    void (*play)(struct sim *sim);
    void (*release)(struct sim *sim);          /* after all hosts have ended */
    ftk_status (*open)(struct sim_host *host); /* after node_open */
    void (*close)(struct sim_host *host);      /* after node_close */
    uint64_t (*turn)(struct sim_host *host);   /* in place of node_turn */
    bool (*pump)(void *host);
    void (*observe)(void *host, const struct node_event *event);
    void (*frame)(struct sim_host *host, struct sim_host *to, struct ftk_span frame);
    bool (*may_be_removed)(const struct sim_host *host);
};

/* All that distinguishes one run from another, besides its random numbers. */
struct sim_plan {
    uint64_t seed;
    const struct sim_owner *owner; /* or NULL */
    uint32_t hosts;                /* without an owner, SIM_HOSTS */
    uint32_t nodes, clients;
    bool kiln;       /* else the store in memory */
    bool encrypted;  /* the log and all databases of each host */
    bool compressed; /* programs turn compression on and off; the bank has it */
    struct node_options node;
    uint64_t duration, fault_gap, think;
    uint64_t net_delay, disk_delay, turn_delay; /* the longest usual ones */
    uint64_t net_distance;                      /* added to the way of every packet */
    uint64_t net_bytes_per_ms, socket_bytes;
    bool net_is_shared; /* that rate is for all connections of a host together */
    uint32_t skew_permille;
    uint32_t lose, repeat, delay; /* chances of a frame */
    bool cuts_drop;               /* a partition loses frames; else they wait, as with TCP */
    uint32_t large;               /* chance that a request is about a large value */
    uint32_t ordered, watches;    /* ... about the collections; begins with WATCH */
    uint32_t compare;             /* chance that a state is compared with the model */
    uint32_t rest;                /* chance that a job rests where it can */
    uint32_t faults;              /* a bit for each sim_fault */
    uint32_t aims[SIM_MOMENTS];   /* chances */
    bool early_faults;            /* while the cluster is formed */
    bool loses_minority;          /* at the end */
    struct {
        uint32_t programs; /* 0: the cluster has no replicated database */
        uint32_t large;    /* the number of large transactions, at most */
        uint32_t aim;      /* chance of a fault inside a transaction or an index build */
        uint64_t think;
        bool seeded;
        bool shared; /* the nodes have KILN_SHARED, and programs write on any of them */
    } database;
    struct {
        uint32_t zones, partitions, copies, keys;
        uint32_t plain_after; /* an unpartitioned database is created when this host has joined */
        uint32_t changes;     /* a bit for each sim_change */
        uint64_t change_gap;
        uint32_t aim;       /* chance of an outage after a configuration, catalog or snapshot */
        uint32_t resets;    /* ... that a client's connection is reset before the reply */
        uint32_t refreshes; /* ... that a client fetches the map without need */
        bool is_drawn;      /* from its seed, by sim_plan_partitioned */
    } partitioned;
    struct {
        uint32_t accounts, lists;
        uint32_t aim;       /* chance of a fault when a client sends a step of a protocol */
        bool unique;        /* the receipts in `note` have a global unique index */
        uint64_t split_gap; /* the mean time between requests for a split; 0: none */
        bool clerks;        /* the tellers also use SQL and stages */
        bool holders;       /* ... and FOR UPDATE */
    } bank;
};

/* ---- hosts ---- */

enum sim_end { SIM_KILL, SIM_POWER, SIM_EXIT };

struct sim_store { /* what the state machine is given: it stands before one of the two backends */
    struct store base;
    struct store_ops ops;
    struct store *backend;
    struct store_txn *nowait; /* the one that the loop has open; or NULL */
    struct sim_host *host;
};

struct sim_host {
    struct sim *sim;
    uint32_t number;
    char address[16];
    struct ftk_log log;
    struct ftk_buffer said; /* its log lines, if sim.keeps_lines */

    /* What outlives a process. */
    struct simdisk *disk;
    struct store *memory;
    uint32_t id; /* as it last said; 0: none */
    uint8_t uuid[MEMBERS_UUID_BYTES];
    bool founder, wanted; /* wanted: it is started again when it ends */
    bool stranger;        /* a script has made it no true member: the oracle looks away */
    bool lost;            /* it is of the minority that stays dead or ill at the end */
    bool powered, full;
    bool was_full; /* at some time in the life of its process */
    bool seeded;   /* its disk has a seed for the database */
    bool cramped;  /* the data have nearly filled its disk */
    bool stuck;    /* no write of its log ends */
    uint64_t slow_until, slow_delay;
    uint64_t lane_delay[NODE_LANES]; /* of a script: each job waits so much longer to be run */
    uint64_t net_busy_until;
    int64_t wall_offset_ms;
    struct ftk_error failure; /* of its last process */

    /* The process; `node` is NULL when there is none. */
    uint64_t life; /* counts its beginnings and ends: events of another life are void */
    struct kiln_db *db;
    struct sim_store store;
    struct machine *machine;
    struct rfl_streams *streams;
    struct node *node;
    struct server *server;
    struct databases *databases;
    struct kiln_db *replica;           /* a handle of the replicated database; or NULL */
    uint64_t writer_term;              /* in which that accepts writers; or 0 */
    uint64_t answered[SIM_GROUPS + 1]; /* the highest index of a write that it has acknowledged */
    uint64_t disk_faults;              /* that its disk had delivered before it began */
    uint64_t clock_base, clock_permille;
    uint64_t turn_at, timer_at, paused_until;
    uint32_t jobs[NODE_LANES];
    struct sim_thread *threads; /* of the jobs that rest in their middle */
    bool ever_short;            /* of memory, also in an earlier life */
    uint64_t short_until;       /* so long its jobs may be refused memory; 0: they never were */
    bool ending, retiring, stalled;
    uint64_t tear_in;     /* the power fails after so many more steps of its disk; 0: it does not */
    struct simdisk *torn; /* the disk as it was then */
};

/* ---- what clients ask ---- */

/* Of an item, the first three are KILN.GET, KILN.PUT and KILN.DEL.  The last three are about the
 * collection of an item. */
enum sim_verb { SIM_GET, SIM_SET, SIM_DEL, SIM_INCR, SIM_SET_NX, SIM_RANGE, SIM_COUNT, SIM_DROP };

struct sim_command {
    enum sim_verb verb;
    uint32_t key;
    int64_t value; /* of a large one: the number from which its bytes are made */
    uint32_t ttl_ms;
};

enum sim_condition { SIM_ALWAYS, SIM_IF_ABSENT, SIM_IF_PRESENT, SIM_IF_VERSION };

/* What a command on a collection has besides. */
struct sim_terms {
    enum sim_condition condition;
    uint32_t version;
    uint8_t low, high; /* 0: no bound; 2 n + 1: item n is the bound, and within; 2 n + 2: without */
    uint8_t limit;     /* 0: none */
    bool reverse;
};

#define SIM_COMMANDS (SIM_KEY_ITEM + 2 * SIM_COLLECTIONS)

/* A reply is a number for each command, its *result*.  Besides LINEARIZABLE_ABSENT there are: */
#define SIM_UNMET (INT64_MIN + 1)   /* a condition does not hold */
#define SIM_REFUSED (INT64_MIN + 2) /* only as the first: -TRYAGAIN */
#define SIM_VOID (INT64_MIN + 3)    /* only as the first: a watched key has changed */
/* An item is given as its version and its value in one number, and a range as a hash of those. */
#define SIM_ITEM(version, value) ((int64_t)(version) << 32 | (value))
#define SIM_ITEM_VERSION(item) ((item) == LINEARIZABLE_ABSENT ? 0 : (uint32_t)((item) >> 32))
#define SIM_ITEM_VALUE(item) ((item) == LINEARIZABLE_ABSENT ? (item) : (item)&UINT32_MAX)

struct sim_ask {
    uint32_t group, count; /* more than one command, or a watched key: a transaction */
    struct sim_command commands[SIM_COMMANDS];
    struct sim_terms terms[SIM_COMMANDS];
    bool batch;       /* the commands are the steps of one KILN.BATCH, which has one result */
    uint32_t watched; /* a bit for each key */
    uint64_t watch_index;
    uint32_t client;
    uint64_t sequence;      /* of its request id; 0: it has none */
    uint64_t stage;         /* of its large value; without commands it is a piece of that */
    uint32_t piece, pieces; /* which one it is; how many the value has */
};

/* ---- the simulation ---- */

struct sim_event {
    uint64_t at, order;
    void (*run)(struct sim *sim, void *subject, uint64_t tag);
    void *subject;
    uint64_t tag;
};

struct sim {
    struct sim_plan plan;
    struct ftk_random random;
    _Atomic uint64_t now; /* the background threads of a client's mirror read the clock too */
    uint64_t order, hash;
    struct ftk_buffer events; /* a heap */
    uint64_t counters[SIM_COUNTERS];
    uint64_t dictionaries; /* writes that have found one of compression */
    bool tracing, traces_frames, keeps_lines;
    bool calm;                 /* no fault begins, and no frame is mangled */
    bool cramps;               /* some host has been cramped */
    struct ftk_buffer failure; /* the first; the run ends with it */
    struct sim_host *hosts;
    struct kiln_secret *secret; /* of all hosts; NULL without plan.encrypted */
    struct ftk_cipher *log_key; /* likewise */

    struct sim_connection *connections;
    uint64_t *cut_until; /* by from * plan.hosts + to */
    /* A script sees each frame that is sent, may change it, and loses it by returning false. */
    bool (*filter)(struct sim *sim, uint32_t from, uint32_t to, uint8_t *frame, size_t size);

    struct sim_oracle *oracle;
    struct sim_model *model;
    struct sim_clients *clients;
    struct sim_database *database;
    struct sim_partitioned *partitioned;
    struct sim_bank *bank;
    struct sim_task *tasks;
    struct sim_thread *thread; /* which runs now; NULL: the queue of events */
};

/* ---- sim_events.c ---- */

struct sim *sim_open(const struct sim_plan *plan); /* one at a time: it owns ftk's clock */
void sim_close(struct sim *sim);
void sim_after(struct sim *sim, uint64_t delay, void (*run)(struct sim *, void *, uint64_t),
               void *subject, uint64_t tag);
void sim_run_for(struct sim *sim, uint64_t duration);
/* Whether the condition came to hold in that time.  It is looked at every `pace`; 0: every step. */
bool sim_run_until(struct sim *sim, bool (*holds)(struct sim *sim), uint64_t pace, uint64_t limit);
void sim_fail(struct sim *sim, const char *format, ...) __attribute__((format(printf, 2, 3)));
void sim_print(struct sim *sim, const struct sim_host *host, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
#define SIM_TRACE(sim, ...) ((sim)->tracing ? sim_print((sim), __VA_ARGS__) : (void)0)
void sim_mix(struct sim *sim, uint64_t number); /* into the hash of the run */
uint64_t sim_hash(struct ftk_span bytes);
void *sim_new(size_t size); /* zeroed; free with ftk_free */
/* Element n of a buffer that is an array of elements of that size; it grows with zeros. */
void *sim_element(struct ftk_buffer *array, size_t size, uint64_t n);

static inline bool
sim_failed(const struct sim *sim)
{
    return sim->failure.size > 0;
}

static inline uint32_t
sim_below(struct sim *sim, uint64_t bound)
{
    return (uint32_t)ftk_random_below(&sim->random, bound);
}

static inline bool
sim_chance(struct sim *sim, uint32_t one_in)
{
    return one_in > 0 && sim_below(sim, one_in) == 0;
}

/* From low to high, where each doubling is as likely as any other. */
uint64_t sim_spread(struct ftk_random *random, uint64_t low, uint64_t high);

/* ---- sim_hosts.c ---- */

void sim_host_init(struct sim *sim, uint32_t number);
uint64_t sim_host_now_ms(void *host);
void sim_host_release(struct sim_host *host);
void sim_host_start(struct sim_host *host); /* and again whenever it ends, while it is wanted */
/* The process ends, if there is one.  A host that is wanted starts again after `downtime`. */
void sim_host_end(struct sim_host *host, enum sim_end how, uint64_t downtime);
void sim_host_halt(struct sim_host *host, enum sim_end how); /* it ends, and is not wanted */
void sim_host_retire(struct sim_host *host);
void sim_host_wipe(struct sim_host *host); /* it is halted, and gets an empty disk */
void sim_host_fill(struct sim_host *host, bool full);
void sim_host_cramp(struct sim_host *host, bool cramped);
void sim_host_wake(struct sim_host *host);       /* after a call of its node: a turn is due */
bool sim_host_runs(const struct sim_host *host); /* it has a process that is not paused */
/* If it is paused, the event comes again when it goes on, in any order with others. */
bool sim_host_puts_off(struct sim_host *host, void (*run)(struct sim *, void *, uint64_t),
                       void *subject, uint64_t tag);
bool sim_host_disk_failed(struct sim_host *host);             /* under its present process */
bool sim_host_ends_torn(struct sim_host *host);               /* it ends if `torn` has been set */
struct sim_host *sim_leader(struct sim *sim, uint32_t group); /* of the highest term; or NULL */
struct sim_host *sim_host_of(struct sim *sim, uint32_t id);   /* NULL: its disk is gone */

/* ---- sim_jobs.c ---- */

void sim_job_submit(void *context, enum node_lane lane, struct node_job *job);
/* A job of one of those lanes (a bit for each) may stand still here, while all else goes on.  The
 * caller holds no lock.  On the loop nothing happens. */
void sim_job_may_rest(struct sim_host *host, uint32_t lanes);
/* Begin the job of a program now, on its own stack.  Its `done` is not called. */
void sim_job_run_now(struct sim_host *host, struct node_job *job);
bool sim_job_pause(struct sim_host *host, uint64_t delay); /* in it; false: the process has ended */
struct node_job *sim_job_current(struct sim *sim);
void sim_jobs_end(struct sim_host *host); /* those that rest run to their ends; all are forgotten */

/* ---- sim_store.c ---- */

ftk_status sim_store_open(struct sim_host *host); /* sim_store_close also after an error */
void sim_store_close(struct sim_host *host);
struct node_space sim_store_space(void *context);

/* ---- sim_network.c ---- */

void *sim_net_dial(void *context, const char *address, struct node_link *link);
void sim_net_send(void *context, void *socket, struct ftk_span bytes);
size_t sim_net_queued(void *context, void *socket);
void sim_net_close(void *context, void *socket);
void sim_net_abandon(struct sim_host *host, enum sim_end how); /* before its node is closed */
void sim_net_cut(struct sim *sim, uint32_t from, uint32_t to, uint64_t duration); /* one way */
void sim_net_split(struct sim *sim, uint32_t side, uint64_t duration); /* from all the others */
void sim_net_cut_pair(struct sim *sim, uint32_t from, uint32_t to, uint64_t duration); /* numbers */
bool sim_net_is_cut(const struct sim *sim, uint32_t from, uint32_t to);
void sim_net_heal(struct sim *sim);
void sim_net_break(struct sim *sim, bool silently); /* some connection */
void sim_net_release(struct sim *sim);

/* ---- sim_oracle.c ---- */

void sim_oracle_open(struct sim *sim);
void sim_oracle_close(struct sim *sim);
void sim_oracle_observe(void *context, const struct node_event *event);
void sim_oracle_starting(struct sim_host *host); /* its log is open, its node not yet */
void sim_oracle_written(struct sim_host *host);  /* a job of its log has run */
void sim_oracle_turned(struct sim_host *host);
void sim_oracle_forget(struct sim_host *host);
void sim_oracle_frame(struct sim_host *host, struct sim_host *to, struct ftk_span frame);
/* The shards, then the database once the catalog has it. */
uint32_t sim_group_next(struct sim *sim, uint32_t group);
#define SIM_EACH_GROUP(sim, group)                                                                 \
    for (uint32_t group = 1; (group) != 0; (group) = sim_group_next((sim), (group)))
uint64_t sim_committed(struct sim *sim, uint32_t group);
const struct members *sim_members(struct sim *sim, uint32_t group); /* the last committed ones */

/* ---- sim_asks.c ---- */

void sim_ask_encode(const struct sim_ask *ask, struct ftk_buffer *request);
/* false: it is no reply to that. */
bool sim_ask_decode(const struct sim_ask *ask, struct ftk_span reply, int64_t *results_out);
uint32_t sim_large_pieces(int64_t value); /* 0: it is not staged */
uint32_t sim_first_item(uint32_t key);    /* of the collection of that item */
int64_t sim_range_add(int64_t range, uint32_t key, int64_t item); /* an empty one is 0 */

/* ---- sim_model.c ---- */

void sim_model_open(struct sim *sim);
void sim_model_close(struct sim *sim);
void sim_model_offer(struct sim *sim, const struct sim_ask *ask, struct ftk_span request);
/* It has been answered with "no effect". */
void sim_model_withdraw(struct sim *sim, uint32_t group, struct ftk_span request);
void sim_model_commit(struct sim *sim, uint32_t group, uint64_t index, uint64_t term,
                      struct ftk_span requests);
void sim_model_check_write(struct sim *sim, uint32_t group, struct ftk_span request, uint64_t index,
                           const int64_t *results);
void sim_model_check_read(struct sim *sim, const struct sim_ask *ask, uint64_t index,
                          const int64_t *results);
void sim_model_compare(struct sim_host *host, uint32_t group, bool large); /* that key too */
uint64_t sim_digest(struct sim_host *host, uint32_t group);

/* ---- sim_clients.c ---- */

void sim_clients_open(struct sim *sim);
void sim_clients_close(struct sim *sim);
void sim_clients_start(struct sim *sim);
void sim_clients_stop(struct sim *sim); /* each ends what it has begun */
bool sim_clients_idle(struct sim *sim);
void sim_clients_cut_off(struct sim_host *host); /* its node has been closed */
/* An idle client does one command, on that host alone, or with NULL wherever it can be done. */
void sim_client_do(struct sim *sim, uint32_t client, struct sim_host *host, uint32_t group,
                   struct sim_command command);
/* Whether that has been answered with NODE_DONE, and with what. */
bool sim_client_result(struct sim *sim, uint32_t client, int64_t *result_out);
void sim_clients_check(struct sim *sim); /* all histories */

/* ---- sim_database.c, sim_versions.c ---- */

void sim_database_open(struct sim *sim);
void sim_database_close(struct sim *sim);
ftk_status sim_database_attach(struct sim_host *host, struct node_databases *table_out);
void sim_database_detach(struct sim_host *host);             /* after node_close */
struct kiln_db *sim_database_replica(struct sim_host *host); /* NULL: it has none yet */
void sim_database_wake(void *context);                       /* of a host: a turn is due */
void sim_database_start(struct sim *sim);                    /* create it, and start the programs */
bool sim_database_is_on_all_members(struct sim *sim);        /* each with its final role */
void sim_database_stop(struct sim *sim);
void sim_database_shrink(struct sim_host *host); /* before its disk is filled */
void sim_database_turned(struct sim_host *host);
void sim_database_compare(struct sim_host *host, bool digests);
void sim_database_serve(struct sim *sim); /* it must commit a transaction and finish its tasks */
void sim_database_verify(struct sim_host *host); /* all final checks of a replica */
void sim_versions_commit(struct sim *sim, uint64_t term, struct ftk_span entry);

/* ---- sim_operator.c ---- */

void sim_operator_open(struct sim *sim);
void sim_operator_close(struct sim *sim);
bool sim_operator_idle(struct sim *sim);
/* Two at a time at most; each is asked for again until all groups have committed its end. */
void sim_operator_join(struct sim *sim, struct sim_host *host, uint32_t replaces);
void sim_operator_remove(struct sim *sim, uint32_t id);
void sim_operator_form(struct sim *sim); /* host 0 founds the cluster, and the others join it */
void sim_operator_change(struct sim *sim);
void sim_operator_wipe(struct sim *sim);
void sim_operator_transfer(struct sim *sim, uint32_t group, uint32_t id);
uint32_t sim_member_hosts(struct sim *sim); /* those of group 1 */

/* ---- sim_faults.c ---- */

void sim_faults_start(struct sim *sim);
void sim_faults_heal(struct sim *sim);
void sim_aim(struct sim_host *host, enum sim_moment moment);
void sim_aim_now(struct sim_host *host); /* some fault follows soon, usually on this host */

/* ---- sim_runs.c ---- */

struct sim_plan sim_plan_quiet(uint64_t seed, uint32_t nodes); /* without any fault */
struct sim_plan sim_plan_draw(uint64_t seed);
struct sim_plan sim_plan_draw_database(uint64_t seed);
/* All is healed: fail the run with `what` unless the condition comes to hold. */
void sim_await(struct sim *sim, bool (*holds)(struct sim *sim), const char *what);
void sim_finish(struct sim *sim); /* heal, and check all that is checked at the end */

struct sim_totals {
    uint64_t runs, time, hash; /* hash: of the last run */
    uint64_t counters[SIM_COUNTERS];
    uint64_t dictionaries;
    double seconds; /* of this thread on a processor */
};
/* A whole run.  false: it has failed, and has printed why and how it is replayed. */
bool sim_run(const struct sim_plan *plan, struct sim_totals *totals);
void sim_totals_print(const struct sim_totals *totals);
/* The seeds first..last, up to one that fails.  false also if something was never reached. */
bool sim_campaign(uint64_t first, uint64_t last);
bool sim_database_campaign(uint64_t first, uint64_t last);
bool sim_shared_campaign(uint64_t first, uint64_t last);
bool sim_partitioned_campaign(struct sim_plan (*draw)(uint64_t seed), uint64_t first,
                              uint64_t last);
bool sim_clerks_campaign(struct sim_plan (*draw)(uint64_t seed), uint64_t first, uint64_t last);
bool sim_bank_campaign(struct sim_plan (*draw)(uint64_t seed), uint64_t first, uint64_t last);
double sim_thread_seconds(void);

#endif
