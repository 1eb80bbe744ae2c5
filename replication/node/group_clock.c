/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_clock.c -- key expiry while a shard's time is ahead of the wall clocks.
 *
 * A shard's time is the highest time of any entry.  It never goes back, because expired keys would
 * reappear.  So one entry from a clock that was a year ahead would stop expiry for a year.
 *
 * A leader that finds the shard's time far ahead advances it by its monotonic clock instead.  It
 * does so only while keys have a time to live, and more slowly than real time.  Thus no key expires
 * before its time to live has passed, and the wall clocks eventually catch up.  The result is only
 * the time in the leader's entries, so members of every release apply it alike.
 */
#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

enum {
    AHEAD_MS = 10000, /* a smaller difference is waited out */
    SLOWDOWN = 16,    /* the shard's time loses one part in this many */
};

uint64_t
clock_floor_ms(const struct group *group)
{
    const struct group_clock *clock = &group->clock;
    uint64_t elapsed_ms = group->node->now_ms - clock->since_ms;

    if (clock->base_ms == 0 || clock->term != group->lead_term)
        return 0;
    return clock->base_ms + elapsed_ms - elapsed_ms / SLOWDOWN;
}

void
clock_beat(struct group *group)
{
    struct group_clock *clock = &group->clock;
    uint64_t floor_ms = clock_floor_ms(group);
    uint64_t time_ms = max_u64(floor_ms, group->applied.clock_ms);
    uint64_t wall_ms;

    if (group_is_database(group) || !group_is_current(group))
        return;
    wall_ms = feeds_quorum_wall_ms(group);
    if (time_ms <= wall_ms + AHEAD_MS) {
        clock->base_ms = 0;
        return;
    }
    if (clock->term != group->lead_term)
        ftk_log(group->node->options.log, FTK_LOG_WARNING,
                "the time of group %" PRIu32 " is %" PRIu64 " s ahead of the clock of this node "
                "or of a quorum: relative times to live still run out, but absolute ones count "
                "from the group's time; check the clocks",
                group->id, (time_ms - wall_ms) / 1000);
    clock->term = group->lead_term;
    if (group->applied.due_ms == 0) {
        clock->base_ms = 0;
    } else if (time_ms > floor_ms) {
        clock->base_ms = time_ms;
        clock->since_ms = group->node->now_ms;
    }
}
