/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_partitions.h -- a node's partitioned databases.  All calls are made on the
 * loop.  A node has a partition's group (layout_group, node_has_group) only while it hosts a copy.
 */
#ifndef REPLICATION_NODE_PARTITIONS_H
#define REPLICATION_NODE_PARTITIONS_H

#include "protocol/partitions/layout.h"
#include "replication/node/cluster_node.h"

/* The decoded layout of node_catalog, and borrowed like it.  It includes each database's schema. */
const struct layout *node_layout(const struct node *node);

/*
 * The calls below propose a change of the catalog, on the leader of group 1.  A proposal may be
 * lost, so repeat the call until node_layout shows the result.  errors of all: FTK_INUSE (not
 * proposed: this node does not lead, or another change is in flight), FTK_TOOBIG (the catalog is
 * full), FTK_NOMEM.
 */

/* Of `wish`, the name, nonce, two counts and schema are used.  node_database_drop drops it.
 * errors: FTK_EXISTS, FTK_INVALID, FTK_STATE (too few zones). */
ftk_status node_partitions_create(struct node *node, const struct layout_database *wish);

/* Replace the schema of the database `id`, if its schema_version is still `version`.  The new
 * schema gets `version + 1`.  Any other node asks the leader to, and gets no answer.
 * errors: FTK_NOTFOUND, FTK_STATE (it has another version). */
ftk_status node_schema_swap(struct node *node, uint32_t id, uint64_t version,
                            struct ftk_span schema);

/* A message between the leaders of two partitions, about a prepared part (batch/README.md).  It
 * may be lost or repeated, and other copies of the partition may get it too. */
struct node_note {
    enum node_note_kind {
        NODE_NOTE_ASK,    /* to the home */
        NODE_NOTE_COMMIT, /* its answers */
        NODE_NOTE_ABORT,
    } kind;
    uint32_t to, from; /* groups */
    uint64_t serial;
};

enum { NODE_NOTES_MAX = 256 }; /* that a node keeps until they are taken */

void node_note_send(struct node *node, struct node_note note);
bool node_note_take(struct node *node, struct node_note *note_out);

enum node_split_stage { /* SPLIT frames carry these numbers */
                        NODE_SPLIT_COPIES,
                        NODE_SPLIT_FOLLOWS,  /* it lacks only the source's latest changes */
                        NODE_SPLIT_COMPLETE, /* it has all that the sealed source has */
                        NODE_SPLIT_FAILED,
};

/* Tell the cluster's leader how far a successor is.  The report may be lost. */
void node_split_report(struct node *node, uint32_t group, enum node_split_stage stage,
                       const char *problem);

enum node_plan_kind {
    NODE_PLAN_REBALANCE, /* give every node its fair share */
    NODE_PLAN_NODE,      /* change a node's zone, weight or draining state */
    NODE_PLAN_REPLACE,   /* only as a dry run: the next node that joins replaces `node` */
    NODE_PLAN_PIN,       /* choose the nodes of one partition */
    NODE_PLAN_REVIVE,    /* make the copy on `node` the only voter of one partition */
    NODE_PLAN_CANCEL,    /* forget planned moves, undo those in flight, and end unfinished drains */
    NODE_PLAN_SPLIT,     /* split the partition `name`, or each one of that database */
    NODE_PLAN_SPLIT_ABOVE,  /* set the database's size for automatic splits */
    NODE_PLAN_SPLIT_CANCEL, /* forget its planned splits, and undo the one in flight */
};

struct node_plan_change {
    enum node_plan_kind kind;
    bool dry_run; /* compute the result, and propose nothing */

    uint32_t node;      /* NODE_PLAN_NODE; in a dry run, 0 stands for the next nodes that join */
    uint32_t newcomers; /* how many those are */
    uint32_t weight;    /* 0: unchanged */
    bool sets_zone, sets_draining, draining;
    bool balances; /* also rebalance; otherwise only the copies that must move do */
    char zone[LAYOUT_ZONE_MAX + 1];

    struct partition_name name;           /* NODE_PLAN_PIN, and the splits */
    uint64_t split_above;                 /* bytes; 0: never */
    uint32_t node_count;                  /* 0: rebalancing may move the partition again */
    uint32_t nodes[PARTITION_COPIES_MAX]; /* the preferred leader first */
    uint32_t revivals; /* NODE_PLAN_REVIVE, with `name`: how many the survivor knows of */
};

/* Change the plan.  The cluster then makes the moves by itself, whichever node leads.
 * owner: release the result, which is the proposed layout, or empty after an error.
 * errors: FTK_NOTFOUND, FTK_INVALID, FTK_STATE (refused, with the reason), FTK_VERSION. */
ftk_status node_plan_change(struct node *node, const struct node_plan_change *change,
                            struct layout *result_out);

#endif
