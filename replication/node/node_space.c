/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_space.c -- keeps a node from filling its disk.
 *
 * The *reserve* is the space that the data leaves to the log and to deletes.  A replica is
 * *cramped* when less than the reserve remains for it.  That space is the sum of:
 *
 *   - the free space of the disk;
 *   - the log;
 *   - the free pages of the replica's own file, which no other replica can use.
 *
 * The entries that the group cannot release yet are subtracted.  Those that are not written yet
 * count too, because a writer can be faster than the log.
 *
 * Three limits follow from the disk:
 *
 * 1. The log's budget is at most half of the space that the log could take.
 * 2. Data is added only while a quorum is not cramped.  The server enforces that for its clients,
 *    and an embedded node for the program's transactions.
 * 3. A transaction's entries stay in the log until it ends, and even its abort needs an entry.  So
 *    a large transaction fails while the reserve is still there.
 */
#include "replication/node/cluster_node_internal.h"

enum {
    CHECK_MS = 20, /* between two checks of the disk */
    BUDGET_BYTES_MIN = 8 << 20,
    TRANSACTION_SHARE = 8, /* of the reserve, for the entries of one transaction */
};

static bool
disk_is_short(const struct node_disk *disk)
{
    return disk->free_bytes + disk->log_bytes < disk->reserve_bytes;
}

uint64_t
node__free_bytes(const struct node *node)
{
    const struct node_disk *disk = &node->disk;

    if (disk->total_bytes == 0)
        return UINT64_MAX;
    return disk_is_short(disk) ? 0 : disk->free_bytes + disk->log_bytes - disk->reserve_bytes;
}

static void
disk_check(struct node *node)
{
    const struct node_host *host = &node->options.host;
    const struct node_disk *disk = &node->disk;

    if (host->is_cramped != NULL)
        node->cramped = host->is_cramped(host->context);
    if (host->disk != NULL)
        host->disk(host->context, &node->disk);
    if (disk->total_bytes != 0)
        node->log_budget =
            min_u64(node->options.log_bytes_max,
                    max_u64((disk->free_bytes + disk->log_bytes) / 2, BUDGET_BYTES_MIN));
}

void
room_turn(struct node *node)
{
    bool was_cramped = node->cramped, was_short = disk_is_short(&node->disk);

    if (node->now_ms < node->cramped_ms)
        return;
    node->cramped_ms = node->now_ms + CHECK_MS;
    disk_check(node);
    if (node->cramped)
        node__complain(node, "the disk is nearly full: delete keys, or enlarge the disk");
    if (node->cramped == was_cramped && disk_is_short(&node->disk) == was_short)
        return;
    EACH_DATABASE (node, group)
        group_stir(group);
}

bool
group_is_cramped(const struct group *group)
{
    const struct node_disk *disk = &group->node->disk;
    const struct node_machine *machine = &group->machine;
    uint64_t held, free_bytes;

    if (!group_is_database(group) || disk->total_bytes == 0)
        return group->node->cramped;
    if (group->consensus == NULL || group->applied.index == 0)
        return disk_is_short(disk);
    held = group_log_weight(&group->log, group->applied.index - group->applied.unfinished,
                            group->log.last);
    free_bytes = disk->free_bytes + disk->log_bytes;
    free_bytes -= min_u64(held, free_bytes);
    return free_bytes < disk->reserve_bytes &&
           free_bytes + machine->ops->spare_bytes(machine->state) < disk->reserve_bytes;
}

static bool
quorum_is_cramped(const struct group *group, bool cramped)
{
    uint32_t roomy = !cramped;
    bool any = cramped;

    for (uint32_t i = 0; i < group->feed_count; i++)
        any |= group->feeds[i].cramped;
    if (!any || !group_is_current(group))
        return false;
    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++)
        roomy += !feed->cramped && feed_is_alive(group, feed) &&
                 members_is_voter(group_members(group), feed->id);
    return roomy <= members_voters(group_members(group)) / 2;
}

bool
node_is_full(const struct node *node, uint32_t id)
{
    const struct group *group = group_find(node, id);

    FTK_ASSERT(group != NULL);
    return quorum_is_cramped(group, group_is_cramped(group));
}

void
room_database_turn(struct group *group)
{
    struct group_database *database = &group->database;
    const struct node *node = group->node;
    bool cramped = group_is_cramped(group), full;

    /* The leader of a quiet group learns of a change only from the replies to its heartbeats. */
    if (cramped != database->cramped)
        group_wake(group);
    if (cramped && !database->cramped && !node->cramped)
        node__complain(group->node,
                       "the disk is nearly full for %s: delete data, or enlarge the disk",
                       group_name(group).text);
    database->cramped = cramped;
    if (database->writer_term == 0 || node->disk.total_bytes == 0)
        return;
    full = quorum_is_cramped(group, cramped);
    group->machine.ops->limit(group->machine.state,
                              cramped || full ? node->disk.reserve_bytes / TRANSACTION_SHARE : 0,
                              full && node->options.embedded);
}
