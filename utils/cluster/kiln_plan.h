/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_plan.h -- the reply of KILN.CLUSTER PLAN: nodes, databases, moves, splits. */
#ifndef UTILS_KILN_PLAN_H
#define UTILS_KILN_PLAN_H

#include "ftk/buffer.h"
#include "ftk/json.h"
#include "utils/cluster/kiln_remote.h"

#define UTILS_PLAN_NAME_BYTES 80

struct utils_plan_node {
    uint64_t id, weight, draining, embedded, copies, planned, repair_in_ms;
    char zone[UTILS_PLAN_NAME_BYTES];
    char repair[16]; /* empty unless the node is down; see docs/internals/wire.md */
};

struct utils_plan_database {
    uint64_t partitions, copies, led, pinned, bytes;
    uint64_t vacant; /* copies that it lacks since a recovery */
    char name[UTILS_PLAN_NAME_BYTES];
};

struct utils_plan_move {
    uint64_t from, to;
    char partition[UTILS_PLAN_NAME_BYTES], state[16];
    char stuck[16]; /* empty, "quorum", "target" or "disk" */
};

/* Of a database for which a split was ever requested. */
struct utils_plan_split {
    uint64_t above, left, source, copied, bytes;
    char database[UTILS_PLAN_NAME_BYTES];
    char state[16];    /* empty, "copying" or "sealed" */
    char problem[256]; /* why the last one was cancelled; or empty */
};

/* All zero is an empty plan. */
struct utils_plan {
    size_t node_count, database_count, move_count, split_count;
    struct utils_plan_node *nodes;
    struct utils_plan_database *databases;
    struct utils_plan_move *moves;
    struct utils_plan_split *splits;
};

/* Any other reply gives an empty plan.  The reply's text is modified.  errors: FTK_NOMEM. */
ftk_status utils_plan_parse(kiln_reply *reply, struct utils_plan *plan_out);
void utils_plan_release(struct utils_plan *plan);

bool utils_plan_is_used(const struct utils_plan *plan); /* there are partitions or zones */
/* Every partition has a leader, and a node for each of its copies. */
bool utils_plan_is_sound(const struct utils_plan *plan);
/* Why the move makes no progress; NULL: it does, or waits for its turn. */
const char *utils_plan_obstacle(const struct utils_plan_move *move);
/* Print the tables, with at most `moves_max` moves. */
void utils_plan_print(const struct utils_plan *plan, size_t moves_max);
json_t *utils_plan_json(const struct utils_plan *plan); /* NULL: out of memory */

#endif
