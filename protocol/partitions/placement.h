/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/placement.h -- choosing the nodes of each partition, and the order of the
 * moves that get it there.  These functions only change a layout.  The cluster's leader calls them
 * and stores the result, so another build may choose differently.
 */
#ifndef REPLICATION_PLACEMENT_H
#define REPLICATION_PLACEMENT_H

#include "protocol/partitions/layout.h"

/* The members that may have copies, by ascending id. */
struct placement_nodes {
    uint32_t count;
    uint32_t ids[LAYOUT_NODES_MAX];
    bool down[LAYOUT_NODES_MAX]; /* it gets a further copy only if no other node can take that */
    uint64_t free_bytes[LAYOUT_NODES_MAX]; /* for further copies; UINT64_MAX: not known */
    /* The size of one copy of a partition.  NULL: copies need no space. */
    uint64_t (*size_of)(const void *context, uint32_t group);
    const void *context;
};

/* The place of a node in the arrays; `count` if it is not listed. */
uint32_t placement_index(const struct placement_nodes *members, uint32_t id);
/* For each of the members, the size of the copies that the plan has yet to create on it. */
void placement_incoming(const struct layout *layout, const struct placement_nodes *members,
                        uint64_t *bytes_out);

enum placement_goal {
    PLACEMENT_REPAIR,  /* change it only where a node is unusable or too small, or a zone repeats */
    PLACEMENT_BALANCE, /* also give every node its fair share */
};

/*
 * Update the plan and the preferred leaders of one database, with as few changes as it can.  Of
 * `members`, those that take copies are usable.  A pinned partition is only repaired.  A copy that
 * must move is planned on a node without space for it only if no node has any.
 * errors: FTK_STATE (there are fewer zones than copies), FTK_NOMEM; nothing has changed then.
 */
ftk_status placement_plan(const struct layout *layout, struct layout_database *database,
                          const struct placement_nodes *members, enum placement_goal goal);
/* Place a database that was just added.  errors: as above. */
ftk_status placement_found(const struct layout *layout, struct layout_database *database,
                           const struct placement_nodes *members);

bool placement_is_up(const struct placement_nodes *members, uint32_t id);
bool placement_same_zone(const struct layout *layout, uint32_t a, uint32_t b);

/* The next move of a partition that has none in flight; `to` is 0 if there is none.  No copy moves
 * to a node that is down or lacks the space.  A node that is down loses its copy first.
 * With `members->size_of`, the partition must be an element of the database's array. */
struct layout_move placement_next_move(const struct layout *layout,
                                       const struct layout_database *database,
                                       const struct layout_partition *partition,
                                       const struct placement_nodes *members);
void placement_move_begin(struct layout_partition *partition, struct layout_move move);
/* Cancel the move in flight if the plan no longer names its target.  Returns whether it did. */
bool placement_move_review(const struct layout_database *database,
                           struct layout_partition *partition);
/* The group has committed a configuration without the move's source (`moved`) or its target. */
void placement_move_end(const struct layout_database *database, struct layout_partition *partition,
                        bool moved, uint64_t term, uint64_t index);

#endif
