/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_revival.c -- restarts a partition that has lost a majority of its copies.
 *
 * A *revival* makes one copy, the *survivor*, the only voter of its group.  It keeps its whole log.
 * The other copies become empty learners, which ordinary moves replace, or which vote again once
 * they have caught up.  The high half of a term counts the revivals (layout_revivals):
 *
 *     catalog:   floor_term = 1 << 32, and a new `since` for every copy but the survivor
 *     survivor:  ... [57, term 2] [58, term 1 << 32: only it votes] -> it is elected -> commits
 *     others:    delete their copies when they adopt the catalog, and fetch a snapshot
 *
 * The lost copies may return with commits that the survivor lacks.  These rules keep that old
 * history apart from the new one:
 *
 * 1. A copy takes only frames whose term has as many revivals as its layout.  A node that has the
 *    new layout has deleted its old copy, so no old copy ever talks to a new one.
 * 2. A snapshot is offered only if it has the revival's configuration.  With an earlier one, the
 *    empty copies would be voters, and could elect each other.
 * 3. An old copy that hears of a later revival takes no more frames, so it can commit nothing.
 * 4. A node wins no election in a partition until it has had the newest catalog, unless it finds no
 *    leader of the cluster.  So lost copies that restart together do not serve again.
 *
 * A majority of old copies that reach each other, but no other node, cannot know of the revival.
 * They serve as in any cluster without a leader, so the operator must keep them stopped.  Each logs
 * how far its history went when it learns of the revival.
 */
#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

enum { WARY_ELECTIONS = 10 }; /* for which rule 4 waits for a leader of the cluster */

#define NO_MEMBER UINT32_MAX

/* ---- on the cluster's leader ---- */

/* The report of a leader since the last revival; NULL: there is none. */
static const struct overview_partition *
revived_report(const struct node *node, const struct layout_database *database, uint32_t n)
{
    const struct overview_partition *report =
        overview_find(&node->reports.overview, layout_group(database, n));
    uint32_t revivals = layout_revivals(database->partitions[n].floor_term);

    return revivals > 0 && report != NULL && layout_revivals(report->term) == revivals ? report
                                                                                       : NULL;
}

static uint32_t
voters_list(const struct overview_partition *report, uint32_t ids_out[OVERVIEW_MEMBERS_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < report->member_count; i++)
        if (report->members[i].voter)
            ids_out[count++] = report->members[i].id;
    return count;
}

bool
revival_lacks_voters(const struct node *node, const struct layout_database *database, uint32_t n)
{
    const struct overview_partition *report = revived_report(node, database, n);
    uint32_t ids[OVERVIEW_MEMBERS_MAX];

    return report != NULL && report->leader != 0 && voters_list(report, ids) < database->copies;
}

/* A move or a revival changes the voters, so the last report knows them better than the layout. */
static bool
has_quorum(struct node *node, const struct layout_database *database, uint32_t n)
{
    const struct layout_partition *partition = &database->partitions[n];
    const struct overview_partition *report =
        overview_find(&node->reports.overview, layout_group(database, n));
    uint32_t ids[OVERVIEW_MEMBERS_MAX];

    if (report == NULL || layout_revivals(report->term) != layout_revivals(partition->floor_term))
        return node__reaches_quorum(node, partition->nodes, database->copies);
    return report->leader != 0 || node__reaches_quorum(node, ids, voters_list(report, ids));
}

static ftk_status
revival_check(struct node *node, const struct layout_database *database,
              const struct node_plan_change *change)
{
    uint32_t n = change->name.partition;
    const struct layout_partition *partition = &database->partitions[n];

    if (has_quorum(node, database, n))
        return FTK_FAIL(FTK_STATE,
                        "partition %s.%" PRIu32 " has a quorum of reachable copies, and needs no "
                        "revival",
                        database->name, n);
    if (change->revivals != layout_revivals(partition->floor_term) ||
        change->revivals >= layout_revivals(CONSENSUS_NUMBER_MAX) - 1)
        return FTK_FAIL(FTK_STATE, "partition %s.%" PRIu32 " has been revived meanwhile",
                        database->name, n);
    if (!layout_hosts(database, partition, change->node, NULL) ||
        !node__reaches(node, change->node))
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " has no reachable copy of %s.%" PRIu32,
                        change->node, database->name, n);
    return FTK_OK;
}

ftk_status
revival_plan(struct node *node, struct layout *layout, const struct node_plan_change *change)
{
    struct layout_database *database = layout_find(layout, change->name.database);
    uint32_t n = change->name.partition;
    struct layout_partition *partition;
    ftk_status rc;

    if (database == NULL || n >= database->partition_count)
        return FTK_FAIL(FTK_NOTFOUND, "there is no partition %s.%" PRIu32, change->name.database,
                        n);
    FTK_TRY(revival_check(node, database, change));
    if (layout_is_source(database, n))
        layout_split_cancel(database, "the partition has lost its quorum, and was revived");
    partition = &database->partitions[n];
    if (partition->move.to != 0)
        placement_move_end(database, partition, partition->move.to == change->node, 0, 0);
    FTK_ASSERT(layout_ids_have(partition->nodes, database->copies, change->node));
    partition->revision++;
    for (uint32_t i = 0; i < database->copies; i++)
        if (partition->nodes[i] != change->node)
            partition->since[i] = partition->revision;
    partition->floor_term = (uint64_t)(change->revivals + 1) << LAYOUT_TERM_BITS;
    partition->floor_index = 0;
out:
    return rc;
}

/* ---- on a copy ---- */

static uint32_t
revivals_of(const struct group *group)
{
    return layout_revivals(group->partition.layout->floor_term);
}

/* Rule 4. */
static bool
is_wary(struct group *group)
{
    struct node *node = group->node;

    if (node->catalog_is_recent)
        return false;
    if (group->partition.wary_ms == 0)
        group->partition.wary_ms = node->now_ms + WARY_ELECTIONS * node->options.election_ms;
    return group_leader(node->groups) != 0 || node->now_ms < group->partition.wary_ms;
}

bool
revival_ignores(struct group *group, const struct frame *frame)
{
    uint32_t sent = layout_revivals(frame->term);

    if (!group_is_partition(group) || frame->term == 0 || frame->term > CONSENSUS_NUMBER_MAX)
        return false;
    if (sent > group->partition.revivals_heard)
        group->partition.revivals_heard = sent;
    if (sent != revivals_of(group) || group->partition.revivals_heard > sent) /* rules 1 and 3 */
        return true;
    return frame->kind == FRAME_VOTED && (frame->flags & FRAME_PRE_VOTE) && is_wary(group);
}

bool
revival_needs_checkpoint(const struct group *group)
{
    return group_is_partition(group) && revivals_of(group) > 0 &&
           layout_revivals(group_log_term(&group->log, group->checkpointed)) < revivals_of(group);
}

bool
revival_is_due(const struct group *group)
{
    return group_is_partition(group) && revivals_of(group) > 0 && group->log.last != 0 &&
           layout_revivals(group_log_term(&group->log, group->log.last)) < revivals_of(group);
}

/* The configuration arrives as if from a leader, so Raft stores the term and the entry as usual. */
static ftk_status
configuration_force(struct group *group, const struct members *members)
{
    struct frame append = {
        .kind = FRAME_APPEND,
        .term = max_u64(group->partition.layout->floor_term, consensus_term(group->consensus) + 1),
        .index = group->log.last,
        .index_term = group_log_term(&group->log, group->log.last),
        .commit = group->commit};
    struct ftk_buffer entry = {0};
    ftk_status rc;

    ftk_buffer_u8(&entry, MACHINE_NOTE);
    ftk_buffer_u32(&entry, (uint32_t)members_encoded_size(members));
    members_encode(members, &entry);
    FTK_TRY(ftk_buffer_status(&entry));
    append.entries_term = append.term;
    append.bytes = ftk_buffer_span(&entry);
    FTK_TRY(group_receive(group, &(struct peer){.id = NO_MEMBER}, &append));
    if (!group->node->stopped)
        consensus_suspect(group->consensus, group->node->now_ms, 0);
out:
    ftk_buffer_release(&entry);
    return rc;
}

/* A fetch ends first, because its snapshot would replace the log. */
void
revival_turn(struct group *group)
{
    const struct layout_partition *layout = group->partition.layout;
    struct node *node = group->node;
    uint64_t last = group->log.last;
    struct members members;

    if (!revival_is_due(group) || group->fetch.state != FETCH_NONE || group->durable < last ||
        partition_members(group, layout->nodes, &members) != FTK_OK)
        return;
    for (struct member *member = members.at; member < members.at + members.count; member++)
        member->voter = member->id == node->identity.id;
    FTK_ASSERT(members_voters(&members) == 1);
    members.revision = layout->revision;
    if (configuration_force(group, &members) != FTK_OK)
        node__complain(node, "cannot revive %s, will retry: %s", group_name(group).text,
                       ftk_error_last()->text);
    else if (last > 1 || revivals_of(group) > 1) /* a recovery has reported its own losses */
        ftk_log(node->options.log, FTK_LOG_WARNING,
                "%s is revived from this copy; any commits after entry %" PRIu64 " are lost",
                group_name(group).text, last);
}

void
revival_discard_log(const struct group *group)
{
    const struct layout_database *database = layout_find_group(&group->node->layout, group->id);
    const struct layout_partition *layout =
        database != NULL ? layout_entry(database, layout_entry_of(database, group->id)) : NULL;

    if (layout != NULL && group->log.last != 0 &&
        layout_revivals(group_log_term(&group->log, group->log.last)) <
            layout_revivals(layout->floor_term))
        ftk_log(group->node->options.log, FTK_LOG_WARNING,
                "%s was revived from another copy; this one ended at entry %" PRIu64
                ", and any of its commits that the survivor lacked are lost",
                group_name(group).text, group->log.last);
}

const char *
revival_advance(struct group *group, struct members *members, uint32_t *id_out)
{
    const struct layout_partition *layout = group->partition.layout;

    if (revivals_of(group) == 0 || layout->revision < members->revision)
        return NULL; /* rule 1 of group_partition.c */
    for (struct member *member = members->at; member < members->at + members->count; member++) {
        if (member->voter || member->id == layout->move.from ||
            !layout_ids_have(layout->nodes, group->partition.database->copies, member->id) ||
            !members_has_caught_up(group, member->id))
            continue;
        member->voter = true;
        *id_out = member->id;
        return "has a copy again, and becomes a voter";
    }
    return NULL;
}
