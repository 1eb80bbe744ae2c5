/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_placement.c -- the cluster's leader changes the layout.
 *
 * An operator changes only the plan.  Everything else follows from the catalog, the members of
 * group 1 and the reports, so a new leader continues where the old one stopped:
 *
 *   - A replacement inherits the zone, weight and planned copies of the node that it replaces.
 *   - The plan drops nodes that are draining, leaving, embedded or read replicas.
 *   - It drops nodes that are lost (node_repair.c), and planned copies that no longer fit a disk.
 *   - It fills the *vacant* places of a recovered database, whose nodes are no members.
 *   - A move begins where the plan differs from the copies, and is cancelled if the plan changes.
 *   - Splits advance (node_splits.c).  The source of a split does not move.
 *   - A move ends when the partition's leader reports its last configuration (group_partition.c).
 *
 * Every change works on a *draft*, a private copy of the layout, and proposes it as a whole.
 */
#include <inttypes.h>

#include "ftk/number.h"
#include "replication/node/cluster_node_internal.h"

enum {
    MOVES_PER_TARGET = 2,
    MOVES_MIN = 4, /* in flight in a cluster, plus one for every MOVES_NODES nodes */
    MOVES_NODES = 4,
    LEADERLESS_ELECTIONS = 15, /* after which a move without a leader no longer counts */
};

static_assert(2 * MEMBERS_CLUSTER_MAX <= LAYOUT_NODES_MAX, "a draft holds members and newcomers");

struct draft {
    struct node *node;
    struct layout layout;
    struct placement_nodes members;
};

bool
node__reaches(struct node *node, uint32_t id)
{
    const struct peer *peer = id != node->identity.id ? peer_find(node, id) : NULL;

    return id == node->identity.id || (peer != NULL && link_is_ready(peer->link));
}

const struct layout *
node_layout(const struct node *node)
{
    return &node->layout;
}

/* ---- drafts ---- */

/* The member `without` counts as leaving, so a node that it was to replace keeps its copies. */
static bool
may_hold_copies(const struct members *members, const struct member *member, uint32_t without)
{
    for (const struct member *heir = members->at; heir < members->at + members->count; heir++) {
        if (heir->replaces == member->id && !heir->leaving && heir->id != without)
            return false;
    }
    return !member->leaving && member->id != without && !member->read_replica;
}

static uint64_t
reported_size(const void *overview, uint32_t group)
{
    const struct overview_partition *report = overview_find(overview, group);

    return report != NULL ? report->bytes : 0;
}

static void
members_collect(struct draft *draft, uint32_t without)
{
    const struct members *members = group_members(draft->node->groups);
    const struct overview *overview = &draft->node->reports.overview;

    draft->members.count = 0;
    draft->members.size_of = reported_size;
    draft->members.context = overview;
    for (const struct member *member = members->at; member < members->at + members->count;
         member++) {
        const struct overview_node *entry = overview_node_find(overview, member->id);

        if (!may_hold_copies(members, member, without))
            continue;
        draft->members.free_bytes[draft->members.count] =
            entry != NULL ? entry->free_bytes : UINT64_MAX;
        draft->members.down[draft->members.count] = !node__reaches(draft->node, member->id);
        draft->members.ids[draft->members.count++] = member->id;
    }
}

static bool
has_entry(const struct layout *layout, uint32_t id)
{
    for (uint32_t i = 0; i < layout->node_count; i++) {
        if (layout->nodes[i].id == id)
            return true;
    }
    return false;
}

static ftk_status
inherit(struct layout *layout, uint32_t old, uint32_t heir)
{
    struct layout_node entry = layout_node_get(layout, old);

    FTK_ASSERT(old < heir);
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        for (uint32_t n = 0; n < database->partition_count; n++) {
            struct layout_partition *partition = &database->partitions[n];

            if (layout_ids_have(partition->planned, database->copies, heir))
                continue;
            for (uint32_t k = 0; k < database->copies; k++)
                partition->planned[k] = partition->planned[k] == old ? heir : partition->planned[k];
            partition->leader = partition->leader == old ? heir : partition->leader;
        }
    }
    entry.id = heir;
    entry.draining = entry.embedded = false;
    return has_entry(layout, old) && !has_entry(layout, heir) ? layout_node_set(layout, &entry)
                                                              : FTK_OK;
}

/* It is stored, because the next leader must know it even while that node is down. */
static ftk_status
embedded_note(struct draft *draft, uint32_t id)
{
    const struct peer *peer = id != draft->node->identity.id ? peer_find(draft->node, id) : NULL;
    struct layout_node entry = layout_node_get(&draft->layout, id);
    bool was_embedded = entry.embedded;

    if (id == draft->node->identity.id)
        entry.embedded = draft->node->options.embedded;
    else if (peer != NULL && (peer->embedded || peer->epoch != 0))
        entry.embedded = peer->embedded;
    return entry.embedded != was_embedded ? layout_node_set(&draft->layout, &entry) : FTK_OK;
}

static ftk_status
draft_open(struct node *node, struct draft *draft)
{
    const struct members *members = group_members(node->groups);
    ftk_status rc;

    draft->node = node;
    members_collect(draft, 0);
    FTK_TRY(catalog_layout(node_catalog(node), &draft->layout));
    for (uint32_t i = draft->layout.node_count; i-- > 0;) {
        if (members_has_removed(members, draft->layout.nodes[i].id))
            layout_node_remove(&draft->layout, draft->layout.nodes[i].id);
    }
    for (const struct member *member = members->at; member < members->at + members->count;
         member++) {
        if (member->replaces != 0 && may_hold_copies(members, member, 0))
            FTK_TRY(inherit(&draft->layout, member->replaces, member->id));
        FTK_TRY(embedded_note(draft, member->id));
    }
out:
    return rc;
}

/* A plan names only members whose entry is committed. */
static ftk_status
change_check(struct node *node)
{
    ftk_status rc = catalog_change_check(node);

    if (rc == FTK_OK && group_members(node->groups) != group_members_committed(node->groups))
        rc = FTK_ANSWER(FTK_INUSE, "a membership change is in progress");
    return rc;
}

static ftk_status
draft_begin(struct node *node, struct draft *draft)
{
    ftk_status rc;

    draft->layout = (struct layout){0};
    node__clock(node);
    FTK_TRY(change_check(node));
    (void)node_overview(node);
    rc = draft_open(node, draft);
out:
    return rc;
}

/* Each group of a node needs a stream of its log.  Returns how many are left for copies. */
uint32_t
placement_copies_max(const struct node *node)
{
    struct ftk_reader reader = catalog_begin(node_catalog(node));
    uint32_t limit = CATALOG_STREAM_END - CATALOG_STREAM_FIRST;
    struct catalog_database other;

    while (catalog_next(&reader, &other))
        limit--;
    return limit;
}

ftk_status
placement_stream_check(const struct node *node)
{
    const struct members *members = group_members(node->groups);
    uint32_t limit = placement_copies_max(node);

    for (uint32_t i = 0; node->layout.database_count > 0 && i < members->count; i++) {
        if (layout_load(&node->layout, members->at[i].id).planned >= limit)
            return FTK_FAIL(FTK_TOOBIG, "node %" PRIu32 " already hosts %u databases and copies",
                            members->at[i].id, CATALOG_STREAM_END - CATALOG_STREAM_FIRST);
    }
    return FTK_OK;
}

static ftk_status
streams_check(const struct draft *draft)
{
    uint32_t limit = placement_copies_max(draft->node);

    for (uint32_t i = 0; i < draft->members.count; i++) {
        uint32_t planned = layout_load(&draft->layout, draft->members.ids[i]).planned;

        if (planned > limit)
            return FTK_FAIL(FTK_TOOBIG,
                            "node %" PRIu32 " would have %" PRIu32 " copies, but can host %" PRIu32
                            "; add nodes, or use fewer partitions",
                            draft->members.ids[i], planned, limit);
    }
    return FTK_OK;
}

/* A change may not add to the planned copies of a node that lacks the space for them. */
static ftk_status
space_check(const struct draft *draft)
{
    uint64_t before[LAYOUT_NODES_MAX], after[LAYOUT_NODES_MAX];
    char texts[2][FTK_NUMBER_TEXT_MAX];

    placement_incoming(&draft->node->layout, &draft->members, before);
    placement_incoming(&draft->layout, &draft->members, after);
    for (uint32_t i = 0; i < draft->members.count; i++) {
        if (after[i] > before[i] && after[i] > draft->members.free_bytes[i])
            return FTK_FAIL(FTK_STATE,
                            "node %" PRIu32 " would get %s of copies, but has space for %s; "
                            "enlarge its disk, or add a node",
                            draft->members.ids[i], ftk_bytes_text(texts[0], after[i]),
                            ftk_bytes_text(texts[1], draft->members.free_bytes[i]));
    }
    return FTK_OK;
}

/* The plan of this database has a vacant place, and no other place that must change. */
static bool
awaits_nodes(const struct draft *draft, const struct layout_database *database)
{
    const struct members *members = group_members(draft->node->groups);
    bool is_vacant = false;

    for (uint32_t n = 0; n < database->partition_count; n++) {
        for (uint32_t i = 0; i < database->copies; i++) {
            const uint32_t id = database->partitions[n].planned[i];

            if (members_has_removed(members, id))
                is_vacant = true;
            else if (placement_index(&draft->members, id) == draft->members.count ||
                     layout_node_get(&draft->layout, id).draining)
                return false;
        }
    }
    return is_vacant;
}

static ftk_status
draft_plan(struct draft *draft, enum placement_goal goal)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; rc == FTK_OK && i < draft->layout.database_count; i++) {
        struct layout_database *database = &draft->layout.databases[i];

        rc = placement_plan(&draft->layout, database, &draft->members, goal);
        if (rc == FTK_STATE && awaits_nodes(draft, database)) /* there are too few zones yet */
            rc = FTK_OK;
    }
    return rc;
}

static ftk_status
draft_propose(struct draft *draft)
{
    struct ftk_buffer next = {0};
    ftk_status rc = catalog_set_layout(node_catalog(draft->node), &draft->layout, &next);

    FTK_ASSERT(draft->node->groups->lead_term != 0);
    if (rc == FTK_OK)
        catalog_propose(draft->node, &next);
    ftk_buffer_release(&next);
    return rc;
}

/* ---- databases ---- */

static ftk_status
schema_set(struct layout_database *database, struct ftk_span schema)
{
    if (schema.size > LAYOUT_SCHEMA_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the schema of a partitioned database has at most %u KiB",
                        LAYOUT_SCHEMA_MAX >> 10);
    database->schema_version++;
    ftk_buffer_clear(&database->schema);
    ftk_buffer_add(&database->schema, schema.bytes, schema.size);
    return ftk_buffer_status(&database->schema);
}

ftk_status
node_partitions_create(struct node *node, const struct layout_database *wish)
{
    struct layout_database numbered = *wish, *database;
    struct draft draft;
    ftk_status rc;

    numbered.id = catalog_id_next(node_catalog(node));
    FTK_TRY(draft_begin(node, &draft));
    FTK_TRY(catalog_absence_check(node, wish->name));
    FTK_TRY(layout_database_add(&draft.layout, &numbered, &database));
    if (wish->schema.size > 0)
        FTK_TRY(schema_set(database, ftk_buffer_span(&wish->schema)));
    FTK_TRY(placement_found(&draft.layout, database, &draft.members));
    FTK_TRY(streams_check(&draft));
    rc = draft_propose(&draft);
out:
    layout_release(&draft.layout);
    return rc;
}

static ftk_status
database_find(struct draft *draft, uint32_t id, struct layout_database **database_out)
{
    *database_out = layout_find_id(&draft->layout, id);
    if (*database_out == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no database %" PRIu32, id);
    return FTK_OK;
}

ftk_status
placement_drop(struct node *node, uint32_t id)
{
    struct layout_database *database;
    struct draft draft;
    ftk_status rc;

    FTK_TRY(draft_begin(node, &draft));
    FTK_TRY(database_find(&draft, id, &database));
    layout_database_remove(&draft.layout, database);
    rc = draft_propose(&draft);
out:
    layout_release(&draft.layout);
    return rc;
}

static ftk_status
schema_propose(struct node *node, uint32_t id, uint64_t version, struct ftk_span schema)
{
    struct layout_database *database;
    struct draft draft;
    ftk_status rc;

    FTK_TRY(draft_begin(node, &draft));
    FTK_TRY(database_find(&draft, id, &database));
    if (database->schema_version != version)
        FTK_TRY(FTK_FAIL(FTK_STATE, "the schema of %s has changed meanwhile", database->name));
    FTK_TRY(schema_set(database, schema));
    rc = draft_propose(&draft);
out:
    layout_release(&draft.layout);
    return rc;
}

ftk_status
node_schema_swap(struct node *node, uint32_t id, uint64_t version, struct ftk_span schema)
{
    if (node->groups->lead_term != 0 || schema.size > LAYOUT_SCHEMA_MAX ||
        layout_find_id(&node->layout, id) == NULL)
        return schema_propose(node, id, version, schema);
    node__clock(node);
    return catalog_leader_ask(
        node,
        (struct frame){.kind = FRAME_ASK_SCHEMA, .index = version, .number = id, .bytes = schema});
}

void
placement_schema_asked(struct node *node, const struct frame *frame)
{
    if (frame->number <= UINT32_MAX &&
        schema_propose(node, (uint32_t)frame->number, frame->index, frame->bytes) == FTK_TOOBIG)
        node__complain(node, "cannot store a schema: %s", ftk_error_last()->text);
}

/* ---- nodes that lose their copies ---- */

bool
node__reaches_quorum(struct node *node, const uint32_t *ids, uint32_t count)
{
    uint32_t up = 0;

    for (uint32_t i = 0; i < count; i++)
        up += node__reaches(node, ids[i]);
    return up > count / 2;
}

/* A copy can leave a node only if its partition has a quorum before and after the move.  A node's
 * replacement is not reachable before it joins, so only the first condition applies to it. */
static ftk_status
quorums_check(struct node *node, const struct layout *layout, uint32_t id, bool is_replaced)
{
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        for (uint32_t n = 0; n < database->partition_count; n++) {
            const struct layout_partition *partition = &database->partitions[n];

            if (!layout_ids_have(partition->nodes, database->copies, id) ||
                revival_lacks_voters(node, database, n))
                continue;
            if (!node__reaches_quorum(node, partition->nodes, database->copies))
                return FTK_FAIL(FTK_STATE,
                                "the copy on node %" PRIu32 " cannot move: partition %s.%" PRIu32
                                " has no quorum of reachable copies; see kiln cluster revive",
                                id, database->name, n);
            if (!is_replaced && !node__reaches_quorum(node, partition->planned, database->copies))
                return FTK_FAIL(FTK_STATE,
                                "without node %" PRIu32 ", partition %s.%" PRIu32
                                " would have no quorum of reachable copies",
                                id, database->name, n);
        }
    }
    return FTK_OK;
}

ftk_status
placement_may_lose(struct node *node, uint32_t id)
{
    struct draft draft;
    ftk_status rc;

    if (node->layout.database_count == 0 && node_catalog_is_current(node))
        return FTK_OK;
    FTK_TRY(draft_begin(node, &draft));
    members_collect(&draft, id);
    FTK_TRY(draft_plan(&draft, PLACEMENT_REPAIR));
    FTK_TRY(quorums_check(node, &draft.layout, id, false));
    FTK_TRY(space_check(&draft));
    rc = streams_check(&draft);
out:
    layout_release(&draft.layout);
    return rc;
}

ftk_status
placement_may_replace(struct node *node, uint32_t id)
{
    return quorums_check(node, &node->layout, id, true);
}

bool
placement_has_released(const struct node *node, uint32_t id)
{
    struct layout_load load = layout_load(&node->layout, id);

    return node_catalog_is_current(node) && load.hosted == 0 && load.planned == 0;
}

/* Only a node's first report says whether it is embedded. */
static bool
may_keep_copies(struct node *node, uint32_t id)
{
    const struct peer *peer = id != node->identity.id ? peer_find(node, id) : NULL;

    if (id == node->identity.id)
        return !node->options.embedded;
    return peer != NULL && peer->epoch != 0 && !peer->embedded;
}

bool
placement_refuses_heir(struct node *node, const struct member *heir)
{
    struct draft draft = {0};
    bool refuses;

    if (!layout_node_get(&node->layout, heir->id).embedded ||
        layout_load(&node->layout, heir->id).planned == 0)
        return false;
    refuses =
        draft_open(node, &draft) == FTK_OK && draft_plan(&draft, PLACEMENT_REPAIR) == FTK_STATE;
    if (refuses)
        ftk_log(node->options.log, FTK_LOG_WARNING,
                "node %" PRIu32 " cannot replace node %" PRIu32
                ", because an embedded node holds no copies: %s",
                heir->id, heir->replaces, ftk_error_last()->text);
    layout_release(&draft.layout);
    return refuses;
}

bool
placement_has_inherited(struct node *node, const struct member *heir)
{
    return node_catalog_is_current(node) &&
           (layout_load(&node->layout, heir->id).planned == 0 || may_keep_copies(node, heir->id)) &&
           layout_load(&node->layout, heir->replaces).planned == 0 &&
           (heir->read_replica || !has_entry(&node->layout, heir->replaces) ||
            has_entry(&node->layout, heir->id));
}

/* ---- an operator's changes ---- */

static ftk_status
member_check(const struct draft *draft, uint32_t id)
{
    if (members_find(group_members(draft->node->groups), id) == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no node %" PRIu32, id);
    return FTK_OK;
}

/* For a dry run: add the nth node that will join, and return its id. */
static uint32_t
newcomer_add(struct draft *draft, uint32_t n)
{
    uint32_t id = group_members(draft->node->groups)->id_next + n;

    FTK_ASSERT(draft->members.count < LAYOUT_NODES_MAX);
    draft->members.down[draft->members.count] = false;
    draft->members.free_bytes[draft->members.count] = UINT64_MAX;
    draft->members.ids[draft->members.count++] = id;
    return id;
}

static ftk_status
entry_edit(struct draft *draft, const struct node_plan_change *change, uint32_t id)
{
    struct layout_node entry = layout_node_get(&draft->layout, id);

    if (change->sets_zone)
        memcpy(entry.zone, change->zone, sizeof(entry.zone));
    entry.weight = change->weight != 0 ? change->weight : entry.weight;
    entry.draining = change->sets_draining ? change->draining : entry.draining;
    return layout_node_set(&draft->layout, &entry);
}

static ftk_status
node_edit(struct draft *draft, const struct node_plan_change *change)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(change->newcomers <= MEMBERS_CLUSTER_MAX);
    if (change->node == 0 && change->dry_run) {
        for (uint32_t n = 0; n < change->newcomers; n++)
            FTK_TRY(entry_edit(draft, change, newcomer_add(draft, n)));
    } else {
        FTK_TRY(member_check(draft, change->node));
        FTK_TRY(entry_edit(draft, change, change->node));
    }
    FTK_TRY(draft_plan(draft, change->balances ? PLACEMENT_BALANCE : PLACEMENT_REPAIR));
    if (change->sets_draining && change->draining)
        rc = quorums_check(draft->node, &draft->layout, change->node, false);
out:
    return rc;
}

static ftk_status
replace_edit(struct draft *draft, uint32_t id)
{
    ftk_status rc = member_check(draft, id);

    if (rc == FTK_OK)
        rc = placement_may_replace(draft->node, id);
    return rc == FTK_OK ? inherit(&draft->layout, id, newcomer_add(draft, 0)) : rc;
}

static ftk_status
pin_check(const struct draft *draft, const struct node_plan_change *change, uint32_t copies)
{
    if (change->node_count != copies)
        return FTK_FAIL(FTK_INVALID, "a partition of %s has %" PRIu32 " copies: name as many nodes",
                        change->name.database, copies);
    for (uint32_t i = 0; i < copies; i++) {
        uint32_t id = change->nodes[i];

        if (!layout_ids_have(draft->members.ids, draft->members.count, id) ||
            !layout_node_takes_copies(layout_node_get(&draft->layout, id)))
            return FTK_FAIL(FTK_STATE,
                            "node %" PRIu32 " cannot take a copy: it is no member, a read replica, "
                            "embedded, draining or leaving",
                            id);
        for (uint32_t k = 0; k < i; k++) {
            if (placement_same_zone(&draft->layout, change->nodes[k], id))
                return FTK_FAIL(FTK_STATE, "nodes %" PRIu32 " and %" PRIu32 " are in the same zone",
                                change->nodes[k], id);
        }
    }
    return FTK_OK;
}

static ftk_status
pin_edit(struct draft *draft, const struct node_plan_change *change)
{
    struct layout_database *database = layout_find(&draft->layout, change->name.database);
    struct layout_partition *partition;
    ftk_status rc = FTK_OK;

    if (database == NULL || change->name.partition >= database->partition_count)
        return FTK_FAIL(FTK_NOTFOUND, "there is no partition %s.%" PRIu32, change->name.database,
                        change->name.partition);
    partition = &database->partitions[change->name.partition];
    partition->pinned = change->node_count > 0;
    if (partition->pinned) {
        FTK_TRY(pin_check(draft, change, database->copies));
        memcpy(partition->planned, change->nodes, sizeof(partition->planned));
        partition->leader = change->nodes[0];
    }
out:
    return rc;
}

/* Copies on unusable nodes must still move, so the plan is repaired afterwards. */
static ftk_status
cancel_edit(struct draft *draft)
{
    for (uint32_t i = 0; i < draft->layout.database_count; i++) {
        const struct layout_database *database = &draft->layout.databases[i];

        for (uint32_t n = 0; n < database->partition_count; n++) {
            struct layout_partition *partition = &database->partitions[n];

            partition->pinned &= layout_moves_left(database, partition) == 0;
            memcpy(partition->planned, partition->nodes, sizeof(partition->planned));
        }
    }
    for (uint32_t i = 0; i < draft->layout.node_count; i++) {
        struct layout_node *entry = &draft->layout.nodes[i];

        entry->draining &= layout_load(&draft->layout, entry->id).planned == 0;
    }
    return draft_plan(draft, PLACEMENT_REPAIR);
}

ftk_status
node_plan_change(struct node *node, const struct node_plan_change *change,
                 struct layout *result_out)
{
    struct draft draft;
    ftk_status rc;

    FTK_ASSERT(change->dry_run || change->kind != NODE_PLAN_REPLACE);
    FTK_TRY(draft_begin(node, &draft));
    switch (change->kind) {
    case NODE_PLAN_REBALANCE: FTK_TRY(draft_plan(&draft, PLACEMENT_BALANCE)); break;
    case NODE_PLAN_NODE: FTK_TRY(node_edit(&draft, change)); break;
    case NODE_PLAN_REPLACE: FTK_TRY(replace_edit(&draft, change->node)); break;
    case NODE_PLAN_PIN: FTK_TRY(pin_edit(&draft, change)); break;
    case NODE_PLAN_REVIVE: FTK_TRY(revival_plan(node, &draft.layout, change)); break;
    case NODE_PLAN_CANCEL: FTK_TRY(cancel_edit(&draft)); break;
    default: FTK_TRY(splits_edit(node, &draft.layout, change));
    }
    if (change->kind != NODE_PLAN_CANCEL && change->kind != NODE_PLAN_REVIVE)
        FTK_TRY(space_check(&draft));
    FTK_TRY(streams_check(&draft));
    if (!change->dry_run)
        rc = draft_propose(&draft);
out:
    if (rc != FTK_OK)
        layout_release(&draft.layout);
    *result_out = draft.layout;
    return rc;
}

/* ---- the leader's own changes ---- */

static bool
needs_repair(const struct draft *draft)
{
    const struct members *members = group_members(draft->node->groups);
    uint64_t incoming[LAYOUT_NODES_MAX];

    for (uint32_t i = 0; i < draft->layout.database_count; i++) {
        if (awaits_nodes(draft, &draft->layout.databases[i]))
            return true;
    }
    placement_incoming(&draft->layout, &draft->members, incoming);
    for (uint32_t i = 0; i < draft->members.count; i++) {
        if (incoming[i] > draft->members.free_bytes[i])
            return true;
    }
    for (uint32_t i = 0, usable = 0; i < members->count; i++) {
        uint32_t id = members->at[i].id;
        bool listed = usable < draft->members.count && draft->members.ids[usable] == id;

        usable += listed;
        if ((!listed || !layout_node_takes_copies(layout_node_get(&draft->layout, id))) &&
            layout_load(&draft->layout, id).planned > 0)
            return true;
    }
    return false;
}

static void
move_log(const struct draft *draft, const struct layout_database *database,
         const struct layout_partition *partition, const char *what)
{
    ftk_log(draft->node->options.log, FTK_LOG_INFO,
            "the move of %s.%td from node %" PRIu32 " to node %" PRIu32 " %s", database->name,
            partition - database->partitions, partition->move.from, partition->move.to, what);
}

static void
move_advance(const struct draft *draft, const struct layout_database *database,
             struct layout_partition *partition, const struct overview_partition *report)
{
    bool moved = false;

    FTK_ASSERT(partition->move.to != 0);
    if (report == NULL || report->revision != partition->revision ||
        report->member_count != database->copies) {
        if (placement_move_review(database, partition))
            move_log(draft, database, partition, "is being cancelled");
        return;
    }
    for (uint32_t i = 0; i < report->member_count; i++)
        moved |= report->members[i].id == partition->move.to;
    move_log(draft, database, partition, moved ? "is complete" : "is cancelled");
    placement_move_end(database, partition, moved, report->term, report->commit);
}

/* The moves in flight that can make progress.  Others must not use up the limit. */
struct traffic {
    uint32_t count;
    uint32_t targets[MOVES_MIN + MEMBERS_CLUSTER_MAX / MOVES_NODES];
};

static void
traffic_add(struct traffic *traffic, struct placement_nodes *open, uint32_t target)
{
    uint32_t same = 0;

    if (traffic->count < sizeof(traffic->targets) / sizeof(traffic->targets[0]))
        traffic->targets[traffic->count++] = target;
    for (uint32_t i = 0; i < traffic->count; i++)
        same += traffic->targets[i] == target;
    for (uint32_t i = 0; same >= MOVES_PER_TARGET && i < open->count; i++)
        open->down[i] |= open->ids[i] == target;
}

/* Until a move ends, all of its copy counts against the target's free space. */
static void
space_take(struct placement_nodes *open, uint32_t target, uint64_t bytes)
{
    uint32_t at = placement_index(open, target);

    if (at < open->count)
        open->free_bytes[at] -= min_u64(bytes, open->free_bytes[at]);
}

/* Many moves change the leader, and must count meanwhile. */
static bool
is_led(const struct node *node, const struct overview_partition *report, bool right_now)
{
    uint64_t patience_ms = right_now ? 0 : LEADERLESS_ELECTIONS * node->options.election_ms;

    return report != NULL && (report->leader != 0 || node->now_ms < report->heard_ms + patience_ms);
}

static bool
is_full(const struct draft *draft, uint32_t id)
{
    return overview_is_full(&draft->node->reports.overview, id);
}

/* No move begins to a node that is full or embedded, that has not reported its free space, or that
 * lags (rule 3 of group_partition.c). */
static void
laggards_exclude(struct draft *draft)
{
    uint64_t epoch = catalog_epoch(node_catalog(draft->node));

    for (uint32_t i = 0; i < draft->members.count; i++) {
        uint32_t id = draft->members.ids[i];
        const struct overview_node *entry = overview_node_find(&draft->node->reports.overview, id);

        if (id != draft->node->identity.id && !draft->members.down[i])
            draft->members.down[i] = peer_find(draft->node, id)->epoch != epoch;
        draft->members.down[i] |= entry == NULL || !entry->reported || entry->full ||
                                  layout_node_get(&draft->layout, id).embedded;
    }
}

/* The first pass ends moves.  The second begins new ones, but not in a partition whose last move
 * ends in this draft: no node has adopted that yet. */
static void
moves_advance(struct draft *draft, const struct layout_database *database, bool begins,
              struct traffic *traffic)
{
    const struct overview *overview = &draft->node->reports.overview;
    const struct layout_database *adopted = layout_find_id(&draft->node->layout, database->id);
    uint32_t limit = MOVES_MIN + draft->members.count / MOVES_NODES;

    FTK_ASSERT(adopted != NULL && adopted->partition_count == database->partition_count);
    FTK_ASSERT(limit <= sizeof(traffic->targets) / sizeof(traffic->targets[0]));
    for (uint32_t n = 0; n < database->partition_count; n++) {
        struct layout_partition *partition = &database->partitions[n];
        const struct overview_partition *report;
        struct layout_move move;

        if (layout_moves_left(database, partition) == 0 || layout_is_source(database, n) ||
            begins != (adopted->partitions[n].move.to == 0))
            continue;
        draft->node->placement.moving = true;
        report = overview_find(overview, layout_group(database, n));
        if (!begins) {
            space_take(&draft->members, partition->move.to, report != NULL ? report->bytes : 0);
            move_advance(draft, database, partition, report);
        }
        if (!is_led(draft->node, report, begins) || (begins && traffic->count >= limit))
            continue;
        if (begins &&
            (move = placement_next_move(&draft->layout, database, partition, &draft->members)).to !=
                0) {
            /* Rule 3 of group_partition.c. */
            FTK_ASSERT(move.to == draft->node->identity.id ||
                       peer_find(draft->node, move.to)->epoch ==
                           catalog_epoch(node_catalog(draft->node)));
            FTK_ASSERT(layout_ids_have(partition->planned, database->copies, move.to));
            FTK_ASSERT(!layout_ids_have(partition->planned, database->copies, move.from));
            placement_move_begin(partition, move);
            space_take(&draft->members, move.to, report->bytes);
            move_log(draft, database, partition, "begins");
        }
        if (partition->move.to != 0 && node__reaches(draft->node, partition->move.to) &&
            !is_full(draft, partition->move.to))
            traffic_add(traffic, &draft->members, partition->move.to);
    }
}

static ftk_status
draft_advance(struct draft *draft)
{
    struct ftk_buffer before = {0}, after = {0};
    struct traffic traffic = {0};
    ftk_status rc = FTK_OK;

    if (splits_advance(draft->node, &draft->layout, &draft->members))
        return draft_propose(draft);
    if (needs_repair(draft) && draft_plan(draft, PLACEMENT_REPAIR) != FTK_OK)
        node__complain(draft->node, "cannot move copies: %s", ftk_error_last()->text);
    if (repair_plan(draft->node, &draft->layout, &draft->members) != FTK_OK)
        node__complain(draft->node, "cannot re-create copies: %s", ftk_error_last()->text);
    laggards_exclude(draft);
    draft->node->placement.moving = false;
    for (int pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < draft->layout.database_count; i++)
            moves_advance(draft, &draft->layout.databases[i], pass == 1, &traffic);
    }
    splits_begin(draft->node, &draft->layout);
    layout_encode(&draft->node->layout, &before);
    layout_encode(&draft->layout, &after);
    if (!before.failed && !after.failed &&
        (before.size != after.size || memcmp(before.bytes, after.bytes, after.size) != 0))
        rc = draft_propose(draft);
    ftk_buffer_release(&before);
    ftk_buffer_release(&after);
    return rc;
}

void
placement_hasten(struct node *node)
{
    if (node->placement.moving)
        node->placement.due_ms = min_u64(node->placement.due_ms, node->placement.next_ms);
    node__due(node, node->placement.due_ms);
}

void
placement_turn(struct node *node)
{
    struct node_placement *placement = &node->placement;
    struct draft draft;

    if (node->groups->lead_term == 0 || !voters_are_chosen(node) ||
        !node__due(node, placement->due_ms) || !node__due(node, placement->yield_ms) ||
        !node_catalog_is_current(node))
        return;
    placement->due_ms = node->now_ms + node->options.election_ms;
    placement->next_ms = node->now_ms + node->options.heartbeat_ms;
    if (change_check(node) != FTK_OK)
        return;
    (void)node_overview(node);
    if (draft_open(node, &draft) != FTK_OK || draft_advance(&draft) != FTK_OK)
        node__complain(node, "cannot move copies, will retry: %s", ftk_error_last()->text);
    layout_release(&draft.layout);
}
