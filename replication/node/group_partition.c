/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_partition.c -- the group of a partition, whose members follow the layout.
 *
 * A move from node A to node B takes these steps.  Each is stored, so any leader continues it.
 *
 *     catalog:  the move, revision r  .  .  .  .  .  .  .  .  .  .  .  .  .  B instead of A
 *     group:       B is a learner -> B votes -> A is removed -> report --^   A deletes its copy
 *
 * Nodes adopt catalogs at different times, and a node may skip some.  Three rules make that safe.
 *
 * 1. A configuration records the revision that it follows.  A leader whose layout is older changes
 *    nothing.  So once the report of a move is sent, no leader can add the removed node again.
 * 2. A node that gets a copy may have had one before, and has forgotten its votes.  An old leader
 *    or candidate may still count it as a voter.  So a new copy starts at the partition's *floor*,
 *    the term and index at which the last move ended: it rejects earlier terms and snapshots, and
 *    votes for nobody until it has a snapshot.  It then knows that its old copy was removed.
 * 3. A move begins only when its target has adopted the newest catalog (node_placement.c).  An old
 *    copy that still ran there could otherwise be promoted, and then be deleted as a voter.
 */
#include "replication/node/cluster_node_internal.h"

enum {
    RETURN_ELECTIONS = 3,     /* that a leader waits before it yields to the preferred node */
    RETURN_DOUBLINGS_MAX = 8, /* of that wait, while the preferred node keeps handing back */
    RETURN_FORGET_ELECTIONS = 200,
};

/* ---- a new copy ---- */

/* A founder may have left the cluster before another one opens its copy. */
static struct member *
member_add(struct members *members, const struct members *cluster, uint32_t id)
{
    const struct member *known = members_find(cluster, id);
    struct member *member;

    FTK_ASSERT(id != 0 && members_find(members, id) == NULL && members->count < MEMBERS_MAX);
    member = members->at + members->count++;
    for (; member > members->at && member[-1].id > id; member--)
        member[0] = member[-1];
    *member = (struct member){.id = id, .peer_address = "removed:1", .client_address = "removed:1"};
    if (known != NULL) {
        memcpy(member->uuid, known->uuid, MEMBERS_UUID_BYTES);
        memcpy(member->peer_address, known->peer_address, MEMBERS_ADDRESS_MAX);
        memcpy(member->client_address, known->client_address, MEMBERS_ADDRESS_MAX);
    }
    members->id_next = members->at[members->count - 1].id + 1;
    return member;
}

ftk_status
partition_members(const struct group *group, const uint32_t *ids, struct members *members_out)
{
    const struct members *cluster = group_members_committed(group->node->groups);

    members_init(members_out);
    memcpy(members_out->cluster, group->node->identity.cluster, MEMBERS_UUID_BYTES);
    for (uint32_t i = 0; i < group->partition.database->copies; i++) {
        if (ids[i] >= cluster->id_next)
            return FTK_ANSWER(FTK_WOULDBLOCK, "this node does not know all members yet");
        member_add(members_out, cluster, ids[i])->voter = true;
    }
    FTK_ASSERT(members_voters(members_out) == group->partition.database->copies);
    return FTK_OK;
}

ftk_status
partition_founders(const struct group *group, struct ftk_buffer *bytes)
{
    struct members members;
    ftk_status rc = partition_members(group, group->partition.layout->founders, &members);

    if (rc != FTK_OK)
        return rc;
    members_encode(&members, bytes);
    return ftk_buffer_status(bytes);
}

uint64_t
partition_first_term(const struct group *group)
{
    return group->database.entry.since != 0 ? group->partition.layout->floor_term : 0;
}

bool
partition_ignores(const struct group *group, const struct frame *frame)
{
    if (!group_is_partition(group) || group->log.last != 0)
        return false;
    return frame->kind == FRAME_VOTE || frame->kind == FRAME_TIMEOUT_NOW ||
           (frame->kind == FRAME_CHUNK && frame->index < group->partition.layout->floor_index);
}

bool
partition_needs_checkpoint(const struct group *group)
{
    const struct layout_partition *layout = group->partition.layout;

    return layout != NULL && layout->move.to != 0 && group->checkpointed < layout->floor_index;
}

/* ---- moves ---- */

static bool
may_follow_move(const struct group *group)
{
    const struct layout_partition *layout = group->partition.layout;

    return layout->move.to != 0 && layout->revision >= group_members(group)->revision;
}

/* The member that is to be removed next; 0: none. */
static uint32_t
departing(const struct group *group)
{
    const struct layout_move *move = &group->partition.layout->move;
    const struct members *members = group_members(group);

    if (!may_follow_move(group) || members_find(members, move->from) == NULL ||
        members_find(members, move->to) == NULL)
        return 0;
    if (move->cancelled)
        return move->to;
    return members_is_voter(members, move->to) ? move->from : 0;
}

const char *
partition_advance(struct group *group, struct members *members, uint32_t *id_out)
{
    const struct layout_partition *layout = group->partition.layout;
    const struct members *cluster = group_members_committed(group->node->groups);
    const struct member *target = members_find(members, layout->move.to);
    uint32_t gone = departing(group);
    struct member *member;

    *id_out = gone != 0 ? gone : layout->move.to;
    if (!may_follow_move(group))
        return NULL;
    FTK_ASSERT(members->revision <= layout->revision); /* rule 1 */
    if (gone != 0) {
        /* The source of a move leaves only after its target votes. */
        FTK_ASSERT(gone == layout->move.to || members_is_voter(members, layout->move.to));
        if (gone == group->node->identity.id || !members_can_spare(group, gone, false))
            return NULL;
        member = &members->at[members_find(members, gone) - members->at];
        memmove(member, member + 1,
                (size_t)(members->at + --members->count - member) * sizeof(*member));
        members->revision = layout->revision;
        return "no longer has a copy";
    }
    if (layout->move.cancelled) {
        if (members->revision == layout->revision)
            return NULL;
        members->revision = layout->revision;
        return target != NULL ? "keeps its new copy" : "gets no copy after all";
    }
    if (members->count + (target == NULL) > MEMBERS_MAX) { /* only a faulty peer sends so many */
        node__complain(group->node, "cannot move a copy of %s: it has too many members",
                       group_name(group).text);
        return NULL;
    }
    if (target == NULL) {
        if (partition_needs_checkpoint(group) || members_find(cluster, layout->move.to) == NULL)
            return NULL;
        FTK_ASSERT(group->checkpointed >= layout->floor_index);
        member_add(members, cluster, layout->move.to);
        members->revision = layout->revision;
        return "gets a copy";
    }
    if (target->voter || !members_has_caught_up(group, target->id))
        return NULL;
    members->at[target - members->at].voter = true;
    return "has caught up, and becomes a voter";
}

bool
partition_has_work(const struct group *group)
{
    return group_is_partition(group) &&
           (group->partition.layout->move.to != 0 || revival_is_due(group) ||
            (group->lead_term != 0 && group->partition.layout->leader != group->node->identity.id &&
             members_is_voter(group_members(group), group->partition.layout->leader) &&
             node__reaches(group->node, group->partition.layout->leader)));
}

/* ---- the leader ---- */

bool
partition_is_departing(const struct group *group, uint32_t id)
{
    return group_is_partition(group) && departing(group) == id;
}

uint32_t
partition_preferred(struct group *group)
{
    const struct node *node = group->node;
    const struct feed *feed;

    if (!group_is_partition(group) || !group_is_current(group))
        return 0;
    feed = feed_find(group, group->partition.layout->leader);
    if (feed == NULL || !members_is_voter(group_members(group), feed->id) || feed->behind ||
        feed->cramped || departing(group) == feed->id || !members_has_caught_up(group, feed->id) ||
        group->partition.layout->revision < group_members(group)->revision)
        return 0;
    return departing(group) == node->identity.id || node->now_ms >= group->partition.return_ms
               ? feed->id
               : 0;
}

/* A preferred node that keeps handing leadership back, as with a slow disk, gets it less often. */
static void
lead_began(struct group *group)
{
    struct group_partition *partition = &group->partition;
    const struct node *node = group->node;
    uint64_t election_ms = node->options.election_ms;

    FTK_ASSERT(partition->returns <= RETURN_DOUBLINGS_MAX);
    if (node->now_ms > partition->return_ms + RETURN_FORGET_ELECTIONS * election_ms)
        partition->returns = 0;
    partition->return_ms = node->now_ms + (RETURN_ELECTIONS * election_ms << partition->returns);
    partition->returns +=
        partition->returns < RETURN_DOUBLINGS_MAX && partition->layout->leader != node->identity.id;
}

void
partition_turn(struct group *group)
{
    struct group_partition *partition = &group->partition;
    uint64_t term = group->database.writer_term;
    uint64_t index = term != 0 ? group_log_configuration(&group->log, group->commit)->index : 0;

    if (group->lead_term != 0 && group->lead_term != partition->lead_term)
        lead_began(group);
    partition->lead_term = group->lead_term;
    if (term != partition->reported_term || index != partition->reported_index)
        reports_hasten(group->node);
    partition->reported_term = term;
    partition->reported_index = index;
    revival_turn(group);
}
