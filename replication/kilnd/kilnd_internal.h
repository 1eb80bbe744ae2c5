/* SPDX-License-Identifier: Apache-2.0 */
/* replication/kilnd/kilnd_internal.h -- a running kilnd.  Rules: replication/kilnd/README.md. */
#ifndef REPLICATION_KILND_INTERNAL_H
#define REPLICATION_KILND_INTERNAL_H

#include "ftk/mem.h"
#include "kiln.h"
#include "replication/kilnd/kilnd_lanes.h"
#include "replication/kilnd/kilnd_net.h"
#include "replication/kilnd/kilnd_options.h"
#include "replication/server/server.h"

/* Each follows the one before (rule 7). */
enum kilnd_phase {
    KILND_SERVING,
    KILND_RETIRING, /* the node hands over what it leads */
    KILND_DRAINING, /* clients are not read any more; what they have asked is answered */
    KILND_STOPPED,
};

struct kilnd_counts {
    uint64_t turns, turn_ns,
        turn_ns_max;           /* by the clock, so with the time that others had the core */
    uint64_t round_cpu_ns_max; /* the thread's own time for a whole round: events and turn */
};

struct kilnd {
    struct kilnd_options options;
    char password[KILND_VALUE_MAX];
    struct ftk_log log;
    int bell; /* rung by lanes and signals */

    uv_loop_t loop;
    bool looping; /* the loop and its three handles are open */
    bool cramped; /* as it last told the node */
    uv_prepare_t before_sleep;
    uv_timer_t alarm;
    uv_poll_t bell_poll;
    enum kilnd_phase phase;
    uint64_t phase_end_ms;
    bool stop_asked; /* by a client */
    uint64_t cpu_ns; /* that the loop's thread had used at the end of the last round */
    struct kilnd_counts counts;
    struct ftk_waste waste; /* of the loop's thread */

    struct kilnd_service clients, peers;
    struct kilnd_net *net;
    struct kilnd_lanes *lanes;
    kiln_db *db;
    struct store *store;
    struct machine *machine;
    struct rfl_streams *streams;
    struct node *node;
    struct server *server;
};

/* kilnd_loop.c */
ftk_status kilnd__loop_open(struct kilnd *kilnd);
void kilnd__loop_run(struct kilnd *kilnd); /* until KILND_STOPPED */
/* After node and server.  It closes the net too; false as for kilnd_net_close. */
bool kilnd__loop_close(struct kilnd *kilnd);

/* kilnd_host.c */
void kilnd__services_init(struct kilnd *kilnd);
struct node_host kilnd__node_host(struct kilnd *kilnd);
struct server_host kilnd__server_host(struct kilnd *kilnd);

#endif
