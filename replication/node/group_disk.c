/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_disk.c -- detects a leader whose disk is much slower than its followers'.
 *
 * Every write waits for the leader's log, so one slow disk there slows the whole group.  The leader
 * times each write of its log against its followers, which store the same entries.  A write is
 * *late* if followers that form a quorum by themselves had the entries long before the leader.
 * When all disks are slow no write is late, so leadership does not circle among them.
 */
#include "replication/node/cluster_node_internal.h"

enum {
    LATE_WRITES = 3, /* in a row make the disk slow */
    LATE_FACTOR = 4, /* a late write takes this many times as long as the followers took */
};

static bool
followers_have(const struct group *group, uint64_t index)
{
    const struct members *members = group_members(group);
    uint32_t count = 0;

    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++)
        count += feed->match >= index && members_is_voter(members, feed->id);
    return count > members_voters(members) / 2;
}

static bool
write_was_late(const struct group *group)
{
    const struct disk_watch *watch = &group->disk;
    const struct node *node = group->node;

    return watch->followers_ms != NEVER &&
           node->now_ms - watch->followers_ms > node->options.election_ms / 2 &&
           node->now_ms - watch->since_ms > LATE_FACTOR * (watch->followers_ms - watch->since_ms);
}

bool
disk_turn(struct group *group)
{
    struct disk_watch *watch = &group->disk;
    const struct node *node = group->node;
    bool slow = false;

    if (watch->term != group->lead_term)
        *watch = (struct disk_watch){.term = group->lead_term};
    if (watch->index != 0 && group->durable >= watch->index) {
        watch->late_writes = write_was_late(group) ? watch->late_writes + 1 : 0;
        watch->index = 0;
        slow = watch->late_writes >= LATE_WRITES;
    }
    if (watch->index == 0 && node->log_busy && group->writing_last > group->durable) {
        watch->index = group->writing_last;
        watch->since_ms = node->log_since_ms;
        watch->followers_ms = NEVER;
    }
    if (watch->index != 0 && watch->followers_ms == NEVER && followers_have(group, watch->index))
        watch->followers_ms = node->now_ms;
    return slow;
}
