/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_repair.c -- the cluster's leader re-creates the copies of lost nodes.
 *
 * A node is *down* while the leader has no link to it.  It is *lost* when it has been down for the
 * repair time, by the leader's monotonic clock.  The leader then plans its copies on other nodes,
 * and ordinary moves create them (node_placement.c).  The node remains a member.
 *
 * The marks are in the leader's memory, so a new leader counts from zero.  Only the plan is stored,
 * and its moves continue even if the node returns.  A false alarm therefore costs only copying.
 *
 * 1. An *outage* is a whole zone of several nodes, or over a third of all nodes, being down.  No
 *    node is lost during an outage.  The time counts from its end, because nodes return one by one.
 * 2. A partition's plan changes only if it names a lost node, and a quorum of its copies is up.
 * 3. A new copy is planned only on a node that is up and has the space for it.
 *
 * A partition that fails rule 2 or 3 keeps its plan, and does not delay the others.
 */
#include <inttypes.h>

#include "ftk/number.h"
#include "replication/node/cluster_node_internal.h"

enum { REPAIR_ELECTIONS_MIN = 5 }; /* a new leader needs time to connect and to get reports */

/* The repair of one lost node. */
struct repair {
    struct node *node;
    struct layout *layout;
    uint32_t lost;
    struct placement_nodes targets;      /* the other members; `down`: it can take nothing now */
    uint64_t incoming[LAYOUT_NODES_MAX]; /* of the targets */
    enum overview_repair state;          /* the worst obstacle so far */
};

bool
repair_is_lost(const struct node *node, uint32_t id)
{
    const struct overview_node *entry = overview_node_find(&node->reports.overview, id);

    return entry != NULL && node->reports.lead_term == node->groups->lead_term &&
           entry->repair >= REPAIR_LOST;
}

/* ---- when a node is lost ---- */

/* An embedded node has no such option, so it follows the most patient server.  0: never. */
static uint64_t
repair_time_ms(const struct node *node)
{
    const struct overview *overview = &node->reports.overview;
    uint64_t time_ms = node->options.embedded ? 0 : node->options.repair_ms;

    for (uint32_t i = 0; node->options.embedded && i < overview->node_count; i++) {
        if (overview->nodes[i].repair_ms == 0)
            return 0;
        if (overview->nodes[i].repair_ms != NEVER)
            time_ms = max_u64(time_ms, overview->nodes[i].repair_ms);
    }
    return time_ms == 0 ? 0 : max_u64(time_ms, REPAIR_ELECTIONS_MIN * node->options.election_ms);
}

static bool
zone_is_down(const struct overview *overview, const struct layout *layout, uint32_t id)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < overview->node_count; i++) {
        if (!placement_same_zone(layout, id, overview->nodes[i].id))
            continue;
        if (overview->nodes[i].reachable)
            return false;
        count++;
    }
    return count > 1;
}

static bool
is_outage(const struct overview *overview, const struct layout *layout)
{
    uint32_t down = 0;

    for (uint32_t i = 0; i < overview->node_count; i++) {
        if (overview->nodes[i].reachable)
            continue;
        if (3 * ++down > overview->node_count ||
            zone_is_down(overview, layout, overview->nodes[i].id))
            return true;
    }
    return false;
}

/* Advance the clock of a node that is down.  Returns its state. */
static enum overview_repair
absence_count(const struct node *node, struct overview_node *entry, uint64_t time_ms, bool outage)
{
    uint64_t passed_ms;

    FTK_ASSERT(!entry->reachable && entry->id != node->identity.id);
    if (time_ms == 0 || outage) {
        entry->down_ms = NEVER;
        return time_ms == 0 ? REPAIR_OFF : REPAIR_OUTAGE;
    }
    if (entry->down_ms == NEVER)
        entry->down_ms = node->now_ms;
    FTK_ASSERT(entry->down_ms <= node->now_ms);
    passed_ms = node->now_ms - entry->down_ms;
    if (passed_ms >= time_ms)
        return REPAIR_LOST;
    entry->repair_in_ms = time_ms - passed_ms;
    return REPAIR_WAITING;
}

/* ---- its copies ---- */

static void
targets_collect(struct repair *repair, const struct placement_nodes *members)
{
    struct placement_nodes *targets = &repair->targets;

    targets->count = 0;
    targets->size_of = members->size_of;
    targets->context = members->context;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct overview_node *entry =
            overview_node_find(&repair->node->reports.overview, members->ids[i]);
        bool is_known = entry != NULL && entry->reported;

        if (members->ids[i] == repair->lost)
            continue;
        targets->ids[targets->count] = members->ids[i];
        targets->down[targets->count] = members->down[i] || !is_known;
        targets->free_bytes[targets->count++] =
            is_known && entry->full ? 0 : members->free_bytes[i];
    }
    FTK_ASSERT(targets->count + 1 == members->count);
}

static bool
zone_is_taken(const struct repair *repair, const uint32_t *planned, uint32_t copies, uint32_t id)
{
    for (uint32_t i = 0; i < copies; i++) {
        if (planned[i] != repair->lost && placement_same_zone(repair->layout, planned[i], id))
            return true;
    }
    return false;
}

/* The node that a new plan has in place of the lost one.  The planner may have changed more, but
 * its plan has more zones than the copies that stay. */
static uint32_t
successor_find(const struct repair *repair, const struct layout_database *database,
               const struct layout_partition *partition, const struct layout_partition *proposed)
{
    uint32_t i = 0;

    while (zone_is_taken(repair, partition->planned, database->copies, proposed->planned[i])) {
        i++;
        FTK_ASSERT(i < database->copies);
    }
    return proposed->planned[i];
}

/* Replace the lost node in the plan of partition n, if the rules allow that. */
static enum overview_repair
partition_repair(struct repair *repair, struct layout_database *database, uint32_t n,
                 const struct layout_partition *proposed)
{
    const struct placement_nodes *targets = &repair->targets;
    struct layout_partition *partition = &database->partitions[n];
    uint32_t id = successor_find(repair, database, partition, proposed);
    uint32_t at = placement_index(targets, id);
    uint64_t size = targets->size_of(targets->context, layout_group(database, n));

    FTK_ASSERT(at < targets->count && !layout_ids_have(partition->planned, database->copies, id));
    if (!node__reaches_quorum(repair->node, partition->nodes, database->copies) &&
        !revival_lacks_voters(repair->node, database, n))
        return REPAIR_NO_QUORUM;
    if (targets->down[at])
        return REPAIR_NO_ZONE;
    if (!layout_ids_have(partition->nodes, database->copies, id)) {
        if (repair->incoming[at] + size > targets->free_bytes[at] ||
            layout_load(repair->layout, id).planned >= placement_copies_max(repair->node))
            return REPAIR_NO_SPACE;
        repair->incoming[at] += size;
    }
    for (uint32_t i = 0; i < database->copies; i++)
        partition->planned[i] = partition->planned[i] == repair->lost ? id : partition->planned[i];
    if (layout_ids_have(partition->planned, database->copies, proposed->leader))
        partition->leader = proposed->leader;
    else if (partition->leader == repair->lost)
        partition->leader = id;
    FTK_ASSERT(layout_ids_have(partition->planned, database->copies, partition->leader));
    return REPAIR_LOST;
}

static bool
is_planned(const struct layout_database *database, uint32_t n, uint32_t id)
{
    return layout_ids_have(database->partitions[n].planned, database->copies, id);
}

/* The planner works on a copy of the partitions, from which each one takes its successor. */
static ftk_status
database_repair(struct repair *repair, struct layout_database *database)
{
    struct layout_partition *current = database->partitions, *proposed = NULL;
    uint32_t first = 0;
    ftk_status rc;

    while (first < database->partition_count && !is_planned(database, first, repair->lost))
        first++;
    if (first == database->partition_count)
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&proposed, database->partition_count));
    database->partitions = memcpy(proposed, current, database->partition_count * sizeof(*current));
    rc = placement_plan(repair->layout, database, &repair->targets, PLACEMENT_REPAIR);
    database->partitions = current;
    if (rc != FTK_OK && rc != FTK_STATE)
        goto out;
    for (uint32_t n = first; n < database->partition_count; n++) {
        enum overview_repair state;

        if (!is_planned(database, n, repair->lost))
            continue;
        state = rc == FTK_OK ? partition_repair(repair, database, n, &proposed[n]) : REPAIR_NO_ZONE;
        repair->state = state > repair->state ? state : repair->state;
    }
    rc = FTK_OK;
out:
    ftk_free(proposed);
    return rc;
}

static ftk_status
copies_repair(struct node *node, struct layout *layout, const struct placement_nodes *members,
              uint32_t lost, enum overview_repair *state_out)
{
    struct repair *repair = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&repair));
    repair->node = node;
    repair->layout = layout;
    repair->lost = lost;
    repair->state = REPAIR_LOST;
    targets_collect(repair, members);
    placement_incoming(layout, &repair->targets, repair->incoming);
    for (uint32_t i = 0; i < layout->database_count; i++)
        FTK_TRY(database_repair(repair, &layout->databases[i]));
    FTK_ASSERT((repair->state == REPAIR_LOST) == (layout_load(layout, lost).planned == 0));
    *state_out = repair->state;
out:
    ftk_free(repair);
    return rc;
}

/* ---- the leader's turn ---- */

static void
state_set(const struct node *node, struct overview_node *entry, enum overview_repair state,
          uint64_t time_ms)
{
    static const char *const texts[REPAIR_STATES] = {
        [REPAIR_LOST] = "its copies are re-created on other nodes",
        [REPAIR_NO_SPACE] = "some of its copies cannot be re-created: no node has space for them",
        [REPAIR_NO_ZONE] = "some of its copies cannot be re-created: too few zones are up",
        [REPAIR_NO_QUORUM] =
            "some of its copies cannot be re-created: their partitions have no quorum"};
    const struct ftk_log *log = node->options.log;
    char time[FTK_NUMBER_TEXT_MAX];

    if (state == entry->repair)
        return;
    if (state >= REPAIR_LOST)
        ftk_log(log, FTK_LOG_WARNING, "node %" PRIu32 " is lost after being down for %s; %s",
                entry->id, ftk_seconds_text(time, (double)time_ms / 1000), texts[state]);
    else if (state == REPAIR_OUTAGE)
        ftk_log(log, FTK_LOG_WARNING,
                "node %" PRIu32 " is down; no repair begins while a zone or over a third of the "
                "nodes is down",
                entry->id);
    else if (entry->reachable && entry->repair >= REPAIR_LOST)
        ftk_log(log, FTK_LOG_INFO,
                "node %" PRIu32 " is no longer lost; kiln cluster rebalance gives it copies again",
                entry->id);
    entry->repair = state;
}

ftk_status
repair_plan(struct node *node, struct layout *layout, const struct placement_nodes *members)
{
    const struct overview *overview = &node->reports.overview;
    uint64_t time_ms = repair_time_ms(node);
    bool outage = is_outage(overview, layout);
    ftk_status rc = FTK_OK;

    FTK_ASSERT(node->groups->lead_term != 0 && node->reports.lead_term == node->groups->lead_term);
    for (uint32_t i = 0; i < overview->node_count; i++) {
        struct overview_node *entry = &overview->nodes[i];
        enum overview_repair state = REPAIR_NONE;

        entry->repair_in_ms = 0;
        if (entry->reachable || layout->database_count == 0 ||
            placement_index(members, entry->id) == members->count ||
            !layout_node_takes_copies(layout_node_get(layout, entry->id)))
            entry->down_ms = NEVER;
        else
            state = absence_count(node, entry, time_ms, outage);
        if (state == REPAIR_LOST)
            FTK_TRY(copies_repair(node, layout, members, entry->id, &state));
        state_set(node, entry, state, time_ms);
    }
out:
    return rc;
}
