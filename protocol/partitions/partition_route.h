/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_route.h -- a client's routing decisions: which copy to ask, how
 * to react to each reply, and whether to take a map.  There is no I/O and no clock here, so the
 * simulator runs the same decisions as libkiln-client.
 *
 * A *route* is the state of one request to one partition.  An *attempt* is a message in flight to
 * one node.  It is either the request itself or a *probe*: an empty linearizable read, which only
 * the leader answers with a result.  Probes find a new leader while the old one is silent.
 *
 * The caller numbers the nodes, and repeats these steps until the verdict is not ROUTE_CONTINUE:
 *
 *     step = route_next(&route, &view);           until it returns ROUTE_WAIT
 *     route_take(&route, &view, step);            once it has sent or canceled the attempt
 *     verdict = route_reply(&route, &view, ...);  when an attempt ends
 *
 * It fetches the map whenever route.wants_map is set, and clears that flag.  At its deadline, the
 * outcome is unknown if route_is_in_doubt, and otherwise the request had no effect.
 */
#ifndef REPLICATION_PARTITION_ROUTE_H
#define REPLICATION_PARTITION_ROUTE_H

#include "protocol/partitions/partition_map.h"

#define ROUTE_NO_NODE UINT32_MAX

enum { ROUTE_ATTEMPTS_MAX = 4 }; /* the request, and probes of which two may be silent too */

/* What all of a client's requests know about one partition. */
struct route_group {
    const uint32_t *nodes; /* its copies, in the map's order */
    uint32_t count;        /* at least 1 */
    uint32_t leader;       /* presumed, at first nodes[0]; or ROUTE_NO_NODE */
    uint64_t confirmed_ms; /* when `leader` last answered as the leader; 0: never */
    uint64_t probe_ms;     /* the earliest time of the next probe */
    uint64_t rejected_ms;  /* for the caller: when a request last failed for its credentials */
};

struct route_view {
    struct route_group *group;
    uint64_t *suspect_ms; /* for each node, the time until which it is avoided */
    uint64_t now_ms;
    uint32_t hedge_ms; /* until a stale read also goes to another copy */
};

enum route_kind {
    ROUTE_READ,       /* linearizable; also any other request that is harmless to repeat */
    ROUTE_STALE_READ, /* any copy may serve it */
    ROUTE_WRITE,      /* with a request id */
    ROUTE_BARE_WRITE, /* without one: it is not sent again once it may have run */
};

struct route_attempt {
    uint32_t node;
    bool is_probe;
    uint64_t start_ms;
};

struct route_state {
    enum route_kind kind;
    bool wants_map;
    bool in_doubt;        /* an attempt that has ended may have taken effect, or may still do so */
    uint32_t patience_ms; /* for the caller to set: a node may delay its reply for so long */
    uint32_t failures;
    uint32_t cursor;             /* the index of the next copy to try */
    uint32_t hint;               /* a node that another has named as the leader, to be tried next */
    uint64_t start_ms, pause_ms; /* nothing is sent before pause_ms */
    uint32_t count;
    struct route_attempt attempts[ROUTE_ATTEMPTS_MAX]; /* on different nodes, the oldest first */
};

struct route_step {
    enum {
        ROUTE_WAIT,   /* for a reply, or until `until_ms` */
        ROUTE_SEND,   /* the request to `node` */
        ROUTE_PROBE,  /* a probe to `node` */
        ROUTE_CANCEL, /* the attempt at `node`; its reply must not be reported */
    } action;
    uint32_t node;
    uint64_t until_ms;
};

enum route_reply {
    ROUTE_RESULT,
    ROUTE_ERROR,     /* any error that is not listed here */
    ROUTE_NOTLEADER, /* with the node that it names, or ROUTE_NO_NODE */
    ROUTE_TRYAGAIN,
    ROUTE_CLUSTERDOWN,
    ROUTE_STALEMAP,
    ROUTE_UNKNOWN,
    ROUTE_UNSENT, /* the connection failed before the node had the whole message */
    ROUTE_LOST,   /* it failed later */
};

enum route_verdict {
    ROUTE_CONTINUE,
    ROUTE_DONE,     /* this reply is the outcome */
    ROUTE_IN_DOUBT, /* the outcome cannot be learned */
    /*
     * This reply is an error, but an earlier attempt may still arrive and succeed, because a failed
     * batch is not remembered.  To find the outcome, the caller continues the route with a *fence*:
     * a write that changes nothing and has the same request id.  If the fence runs, the error
     * stands.  If it gets the stored reply of the request, that is the outcome.
     */
    ROUTE_FENCE,
};

/* `random` selects the first copy of a stale read. */
void route_begin(struct route_state *route, enum route_kind kind, uint64_t now_ms, uint32_t random);
struct route_step route_next(const struct route_state *route, const struct route_view *view);
void route_take(struct route_state *route, const struct route_view *view, struct route_step step);
enum route_verdict route_reply(struct route_state *route, const struct route_view *view,
                               uint32_t node, enum route_reply reply, uint32_t named);
bool route_is_in_doubt(const struct route_state *route);

/* Classify an error line, without its '-' and line end.  address_out is set for NOTLEADER. */
enum route_reply route_classify(struct ftk_span error, struct ftk_span *address_out);

enum route_map {
    ROUTE_MAP_IGNORE,  /* it is older */
    ROUTE_MAP_UPDATE,  /* take it, and call route_group_update for each partition */
    ROUTE_MAP_REPLACE, /* it is of another database with this name: routes in progress must end */
};

/* `own` may be NULL. */
enum route_map route_map_check(const struct partition_map *own, const struct partition_map *offer);
/* Give a group its copies from a new map.  `nodes` is borrowed.  A group starts as all zero. */
void route_group_update(struct route_group *group, const uint32_t *nodes, uint32_t count);

#endif
