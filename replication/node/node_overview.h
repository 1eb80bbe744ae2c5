/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_overview.h -- the recent state of all nodes and partitions.
 *
 * Each partition's leader reports to the cluster's leader.  Any other node fetches the collected
 * reports from there while they are wanted.  Names, zones, plans and moves are in node_layout, and
 * addresses in the members of group 1.  All calls are made on the loop.
 */
#ifndef REPLICATION_NODE_OVERVIEW_H
#define REPLICATION_NODE_OVERVIEW_H

#include "replication/node/node_partitions.h"

#define OVERVIEW_MEMBERS_MAX (PARTITION_COPIES_MAX + 1)

struct overview_member {
    uint32_t id;
    bool voter, alive; /* alive: it responds to the partition's leader */
    uint64_t lag;      /* committed log entries that it lacks */
    bool lags;         /* it is down, or not up to date (group_health.c) */
};

struct overview_partition {
    uint32_t group;
    uint32_t leader;   /* 0: none has reported recently; the other fields are the last known */
    uint64_t heard_ms; /* on the cluster's leader: when the report arrived */
    uint64_t term, commit;
    uint64_t bytes;    /* of the leader's copy */
    uint32_t revision; /* of the layout, which the committed configuration follows */
    uint32_t member_count;
    struct overview_member members[OVERVIEW_MEMBERS_MAX]; /* of the committed configuration */
    uint64_t schema_version;                              /* see node_schema_report */
};

/* What the cluster's leader does about a node that is down (node_repair.c).  OVERVIEW frames carry
 * these numbers. */
enum overview_repair {
    REPAIR_NONE,    /* the node is up, or takes no copies */
    REPAIR_OFF,     /* automatic repair is turned off */
    REPAIR_OUTAGE,  /* too many nodes are down */
    REPAIR_WAITING, /* it has not been down for long enough */
    REPAIR_LOST,    /* the plan has its copies on other nodes */
    /* It is lost too, but some of its copies stay in the plan. */
    REPAIR_NO_SPACE,
    REPAIR_NO_ZONE,
    REPAIR_NO_QUORUM,
    REPAIR_STATES
};

struct overview_node {
    uint32_t id;
    bool reachable;      /* from the cluster's leader */
    bool full;           /* its disk is full, or too full for a copy that it awaits */
    uint64_t free_bytes; /* for further copies; UINT64_MAX: not known */
    enum overview_repair repair;
    uint64_t repair_in_ms; /* REPAIR_WAITING: the time that is left */
    /* Only on the cluster's leader, and only of its current term: */
    bool reported;
    uint64_t repair_ms; /* the node's own option; UINT64_MAX: it has not reported one */
    uint64_t down_ms;   /* since when its absence counts; UINT64_MAX: it does not */
};

struct overview {
    /* Since the cluster's leader sent it; 0 on that leader; UINT64_MAX: none has arrived yet. */
    uint64_t age_ms;
    uint32_t node_count, partition_count;
    struct overview_node *nodes;           /* the members of the cluster, by ascending id */
    struct overview_partition *partitions; /* those that have reported, by ascending group */
};

/*
 * The newest overview that this node has; borrowed until the next call that is not const.  If it is
 * older than OVERVIEW_FRESH_MS, the next turn asks the cluster's leader for another.  A caller that
 * needs a recent one therefore calls again after later turns, for a bounded time.
 */
#define OVERVIEW_FRESH_MS 250
const struct overview *node_overview(struct node *node);
/* NULL: it is not listed. */
struct overview_node *overview_node_find(const struct overview *overview, uint32_t id);
bool overview_is_full(const struct overview *overview, uint32_t id);
/* NULL: that partition has not reported. */
const struct overview_partition *overview_find(const struct overview *overview, uint32_t group);

/* The local copy of a partition has applied this version of its database's schema.  While this node
 * leads the group, its reports carry the version.  It is 0 after a restart.
 * errors: FTK_NOTFOUND (this node has no copy). */
ftk_status node_schema_report(struct node *node, uint32_t group, uint64_t version);

#endif
