/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_partitioned.h -- simulated clusters with a partitioned database.
 *
 * Each host also runs the real RESP server.  *Routers* are its clients: they route with the real
 * map and the decisions of partition_route.h.  The *ledger* records what they were told.  The
 * *administrator* forms and changes the cluster.  Rules: tests/sim/README.md.
 */
#ifndef TESTS_SIM_CLUSTER_SIM_PARTITIONED_H
#define TESTS_SIM_CLUSTER_SIM_PARTITIONED_H

#include "replication/node/node_partitions.h"
#include "tests/sim/cluster/simulator.h"

#define SIM_OUTSIDE UINT32_MAX /* the place of a client that no network partition affects */
#define SIM_PARTITIONED_KEYS_MAX 1024

/* plan.faults has a bit for each. */
enum sim_outage {
    SIM_OUTAGE_CRASH,
    SIM_OUTAGE_TEAR,
    SIM_OUTAGE_STOP,
    SIM_OUTAGE_PAUSE,
    SIM_OUTAGE_SLOW_DISK,
    SIM_OUTAGE_CONNECTION,
    SIM_OUTAGE_ISOLATE,
    SIM_OUTAGE_SPLIT,
    SIM_OUTAGE_OLD_CATALOG,
    SIM_OUTAGE_ZONE_CUT,
    SIM_OUTAGE_ZONE_POWER,
    SIM_OUTAGE_BLACKOUT,
    SIM_OUTAGES,
    SIM_OUTAGE_FULL_DISK /* only on request; it is then half of the outages */
};

/* plan.partitioned.changes has a bit for each. */
enum sim_change {
    SIM_CHANGE_ADD,
    SIM_CHANGE_REMOVE,
    SIM_CHANGE_REPLACE,
    SIM_CHANGE_WIPE, /* a disk is destroyed, and its node is replaced */
    SIM_CHANGE_RECREATE,
    SIM_CHANGE_DRAIN, /* or undo that; from here on, only the plan changes */
    SIM_CHANGE_WEIGHT,
    SIM_CHANGE_PIN,
    SIM_CHANGE_REBALANCE, /* or cancel the moves */
    SIM_CHANGES
};

/* What a host has sent and done, for the report of a large cluster. */
struct sim_traffic {
    uint64_t frames, bytes, turns, turn_ns;
};

struct sim_partitioned {
    struct sim_exchange *exchanges;
    struct sim_server_job *jobs; /* submitted by servers, and not begun */
    struct sim_router *routers;
    struct sim_admin *admin;
    struct ftk_buffer ledger; /* struct sim_operation; the index + 1 is the value that it writes */
    struct ftk_buffer groups; /* the oracle's, by id */
    uint64_t altered;         /* when the last ALTER was acknowledged; UINT64_MAX: one is pending */
    bool routing;             /* the routers begin new operations */
    bool timing;              /* turn_ns is measured */
    struct sim_traffic traffic[SIM_HOSTS_MAX];
};

#define SIM_EACH_HOST(sim, host)                                                                   \
    for (struct sim_host *host = (sim)->hosts; (host) < (sim)->hosts + (sim)->plan.hosts; (host)++)

static inline uint64_t
sim_election_time(const struct sim *sim)
{
    return sim->plan.node.election_ms * SIM_MS;
}

/* Without zones, each host is a zone of its own. */
static inline uint32_t
sim_zone(const struct sim_host *host)
{
    uint32_t zones = host->sim->plan.partitioned.zones;

    return zones > 0 ? host->number % zones : host->number;
}

/* ---- sim_servers.c ---- */

ftk_status sim_server_open(struct sim_host *host);
void sim_server_close(struct sim_host *host);
uint64_t sim_server_turn(struct sim_host *host);
bool sim_server_pump(void *host);

/* The first member of every socket that is given to server_accept. */
struct sim_caller {
    void (*receive)(struct sim_caller *caller, struct ftk_span bytes);
    void (*closed)(struct sim_caller *caller); /* by the server; its session is gone */
};

/* An *exchange* is one connection of a client, with one message and its replies. */
struct sim_message {
    uint32_t place; /* the host whose network the client shares, or SIM_OUTSIDE */
    struct sim_host *to;
    struct ftk_buffer bytes; /* moved */
    uint32_t commands;
    void *context;
    /* `reply` is that of the last command.  If it is empty the connection has failed, and `sent`
     * says whether the server got the message. */
    void (*done)(void *context, struct sim_host *from, struct ftk_span reply, bool sent);
};

/* The result is valid until `done` is called, or until it is canceled. */
struct sim_exchange *sim_exchange_begin(struct sim *sim, struct sim_message message);
void sim_exchange_cancel(struct sim_exchange *exchange); /* the message may still arrive */
void sim_exchanges_release(struct sim *sim);

/* Add a command, whose words are separated by single spaces. */
void sim_command_add(struct ftk_buffer *bytes, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* One RESP2 value.  The elements of an array follow it. */
struct sim_value {
    char type;
    int64_t number;       /* an integer, a length, or a string's decimal value; null is absent */
    struct ftk_span text; /* of a string, a status or an error */
};
struct sim_value sim_value_next(struct ftk_span *reply);
bool sim_text_begins(struct ftk_span text, const char *start);

/* ---- sim_ledger.c ---- */

enum sim_action {
    SIM_KEY_GET,
    SIM_KEY_STALE_GET,
    SIM_RECORD_GET,
    SIM_KEY_PUT, /* from here on they write */
    SIM_KEY_DELETE,
    SIM_KEY_SWAP,
    SIM_RECORD_ADD,
    SIM_MISROUTED_PUT, /* sent to another partition than the key's */
};

enum sim_outcome { SIM_IN_DOUBT, SIM_SUCCEEDED, SIM_NO_EFFECT };

struct sim_operation {
    enum sim_action action;
    enum sim_outcome outcome;
    uint32_t router, generation, partition;
    uint32_t key; /* of a record: its partition key, or 0 in the container that has none */
    uint64_t begin, end;
    int64_t expected; /* SIM_KEY_SWAP: a value.  SIM_RECORD_GET: the number of the addition */
    int64_t result;   /* SIM_RECORD_ADD: the id */
};

uint32_t sim_ledger_count(const struct sim *sim);
struct sim_operation *sim_ledger_at(struct sim *sim, uint64_t number); /* from 1; it may move */
const char *sim_ledger_container(uint32_t key);
int64_t sim_record_field(struct ftk_span json, const char *name); /* 0: it has none */
void sim_ledger_check_read(struct sim *sim, uint32_t number);     /* it has just succeeded */
void sim_ledger_check_histories(struct sim *sim);
/* Compare all copies with each other and with the ledger.  Returns false if one still lags. */
bool sim_ledger_check_copies(struct sim *sim, const struct layout_database *database);

/* ---- sim_routers.c ---- */

void sim_routers_start(struct sim *sim);
void sim_routers_resume(struct sim *sim); /* after `routing` was cleared */
bool sim_routers_idle(struct sim *sim);
/* From now on they write to every partition and read every key of this database, until all of that
 * has succeeded. */
void sim_routers_audit(struct sim *sim, const struct layout_database *database);
void sim_routers_release(struct sim *sim);

/* ---- sim_admin.c ---- */

void sim_admin_form(struct sim *sim);
void sim_admin_create(struct sim *sim);
void sim_admin_begin(struct sim *sim, enum sim_change change); /* if it is possible now */
bool sim_admin_idle(struct sim *sim);
bool sim_admin_has_dismissed(const struct sim_host *host); /* it has asked for its removal */
void sim_admin_release(struct sim *sim);

/* ---- sim_outages.c ---- */

void sim_outages_start(struct sim *sim);
void sim_outage_aim(struct sim_host *host);                /* an outage may follow soon */
void sim_outage_follow(struct sim_host *host);             /* one does */
void sim_outage_lose_zone(struct sim *sim, uint32_t zone); /* for good */

/* ---- sim_layouts.c ---- */

void sim_layouts_observe(void *host, const struct node_event *event);
void sim_layouts_release(struct sim *sim);
uint32_t sim_layouts_group_end(struct sim *sim); /* above the id of every group so far */
/* The first group's leader, if it is the latest and its catalog is current; else NULL. */
struct sim_host *sim_cluster_leader(struct sim *sim);
struct sim_host *sim_host_with_id(struct sim *sim, uint32_t id); /* NULL: none */
/* NULL if the cluster is at rest: no move is left, every group has exactly the members that the
 * catalog names, and no other node keeps a copy.  Otherwise what is missing, in a static buffer. */
const char *sim_layouts_unrest(struct sim *sim);
/* At rest: whether the loss of any zone leaves a quorum in every group. */
bool sim_layouts_survive_a_zone(struct sim *sim);

/* ---- sim_partitioned.c ---- */

/* Form the cluster and begin to create the database. */
void sim_partitioned_begin(struct sim *sim);
/* All is healed: fail the run with `what` unless the condition comes to hold. */
void sim_partitioned_await(struct sim *sim, bool (*holds)(struct sim *sim), const char *what);
void sim_partitioned_await_rest(struct sim *sim);
const struct layout_database *sim_partitioned_database(struct sim *sim); /* NULL: no leader */
uint64_t sim_partitioned_moves(struct sim *sim);                         /* begun so far */

struct sim_plan sim_plan_partitioned(uint64_t seed);
/* A long run with a few faults and changes, which prints what the cluster costs. */
struct sim_plan sim_plan_large(uint64_t seed, uint32_t nodes, uint32_t partitions);

#endif
