/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_quiet.c -- idle databases send no heartbeats and take no turns.
 *
 * A group is *quiet* when its log has not changed for an election timeout and every reachable
 * member has all of it.  The leader says so with FRAME_QUIET in an APPEND.  From then on, one PULSE
 * per heartbeat between two nodes stands for the heartbeats of all their quiet groups.
 *
 * A PULSE carries a digest of the id, term and last index of each quiet group that the sender leads
 * and the receiver follows.  If the receiver computes the same digest, the PULSE says exactly what
 * those heartbeats would have said.  The receiver only notes the time, and credits it to a group
 * when that group next needs it.  If the digests differ or the pulses stop, all groups that the two
 * nodes share *wake*, and Raft's timers run from the last pulse.  So a lost frame costs a wake-up,
 * and no safety rule depends on any of this.
 *
 * A quiet group with nothing in flight also *rests*: it leaves the node's list of active groups.
 * A frame, request, job or writer *stirs* it back onto the list.  A sweep stirs all groups at long
 * intervals, for their checkpoints and log compaction.
 *
 * Writes that are spread over many partitions keep all of them from becoming quiet, although few
 * have work at any moment.  So a partition with nothing in flight *pauses*: it stays on the list,
 * but its next turn waits for a stir, for its own earliest timer, or for the next heartbeat.
 */
#include "ftk/checksum.h"
#include "replication/node/cluster_node_internal.h"

enum { SWEEP_ELECTIONS = 4 };

/* ---- the list of active groups ---- */

static void
list_add(struct group *group)
{
    group->quiet.pause_ms = 0;
    if (group->quiet.listed || group->database.dropped)
        return;
    group->quiet.listed = true;
    group->quiet.next = group->node->quiet.active;
    group->node->quiet.active = group;
}

void
group_stir(struct group *group)
{
    if (!group->quiet.listed)
        (void)node__due(group->node, group->node->now_ms + 1);
    list_add(group);
}

static bool
has_requests(const struct group *group)
{
    return group->reads.head != NULL || group->reads_asking.head != NULL ||
           group->reads_confirmed.head != NULL || group->reads_local.head != NULL ||
           group->relay.waiting.head != NULL || group->relay.asking.head != NULL ||
           group->database.loans.wake_ms != NEVER;
}

static bool
is_idle(const struct group *group)
{
    const struct node_machine *machine = &group->machine;

    return group->jobs == 0 && group->fetch.state == FETCH_NONE && !has_requests(group) &&
           group_may_send(group) && !group->database.full &&
           group->database.full_ms <= group->node->now_ms &&
           (group->lead_term == 0 || machine->ops->queued(machine->state) == 0);
}

static bool
may_rest(const struct group *group)
{
    return group->quiet.leader != 0 && group->applied.index == group->log.last && is_idle(group);
}

/* The end of a job or of a log write, and a link that drains, stir no group.  So a group that may
 * be waiting for one of those does not pause. */
static bool
may_pause(const struct group *group)
{
    if (!group_is_partition(group) || group->consensus == NULL || group->transfer.to != 0 ||
        group->durable != group->log.last || partition_has_work(group))
        return false;
    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        if (feed->sent != group->log.last)
            return false;
    }
    return is_idle(group);
}

/* ---- crediting pulses ---- */

/* When it was last known that the group has committed nothing past quiet.index; 0: never. */
static uint64_t
vouched_ms(const struct group *group)
{
    const struct peer *leader;

    if (group->quiet.leader == 0)
        return 0;
    if (group->quiet.leader == group->node->identity.id)
        return group->node->quiet.checked_ms;
    leader = peer_find(group->node, group->quiet.leader);
    return leader != NULL ? leader->pulse.vouched_ms : 0;
}

uint64_t
quiet_fresh_ms(const struct group *group, struct freshness mark)
{
    return mark.index == group->quiet.index ? max_u64(mark.at_ms, vouched_ms(group)) : mark.at_ms;
}

/* When all members that a leader counts on had last been heard. */
static uint64_t
feeds_credit(struct group *group)
{
    uint64_t all_ms = group->node->now_ms;

    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        const struct peer *peer = feed->quiet ? peer_find(group->node, feed->id) : NULL;

        if (peer != NULL)
            feed->heard_ms = max_u64(feed->heard_ms, peer->pulse.heard_ms);
        if (!feed->quiet)
            continue;
        all_ms = min_u64(all_ms, feed->heard_ms);
        lag_note(&feed->lag, feed->match, group->commit, group->node->now_ms);
    }
    return all_ms;
}

void
quiet_credit(struct group *group)
{
    if (group->quiet.leader == 0)
        return;
    group->fresh.at_ms = quiet_fresh_ms(group, group->fresh);
    group->fresh_next.at_ms = quiet_fresh_ms(group, group->fresh_next);
    group->fresh_newest.at_ms = quiet_fresh_ms(group, group->fresh_newest);
    consensus_heard(group->consensus, group->node->now_ms,
                    group->lead_term != 0 ? feeds_credit(group) : vouched_ms(group));
}

/* ---- entering and leaving the quiet state ---- */

static void
quiet_leave(struct group *group)
{
    group->quiet.since_ms = group->node->now_ms;
    if (group->quiet.leader == 0)
        return;
    group->quiet.leader = 0;
    group->node->quiet.changed = true;
    /* The followers must hear of it before the next pulse. */
    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        feed->beat |= feed->quiet;
        feed->quiet = false;
    }
}

void
group_wake(struct group *group)
{
    quiet_credit(group);
    quiet_leave(group);
    group_stir(group);
}

void
quiet_forget(struct group *group)
{
    struct group **place = &group->node->quiet.active;

    quiet_leave(group);
    while (*place != NULL && *place != group)
        place = &(*place)->quiet.next;
    if (*place != NULL)
        *place = group->quiet.next;
    group->quiet.listed = false;
}

void
quiet_stepped(struct group *group)
{
    struct group_quiet *quiet = &group->quiet;
    bool led = quiet->leader == group->node->identity.id;

    if (quiet->index != group->log.last || quiet->term != consensus_term(group->consensus) ||
        (quiet->leader != 0 &&
         consensus_role(group->consensus) != (led ? CONSENSUS_LEADER : CONSENSUS_FOLLOWER)))
        quiet_leave(group);
    quiet->index = group->log.last;
    quiet->term = consensus_term(group->consensus);
    group_stir(group);
}

/* Its groups need their heartbeats: they carry its state, or it cannot trust what it heard. */
static bool
node_is_restless(const struct node *node)
{
    return node->retiring || node->now_ms < node->dazed_ms || node__is_stalled(node);
}

static void
pulses_expect(struct node *node, struct peer *peer)
{
    if (!peer->pulse.expected)
        peer->pulse.heard_ms = node->now_ms;
    peer->pulse.expected = node->quiet.changed = true;
}

void
quiet_appended(struct group *group, const struct frame *append, uint32_t from)
{
    struct node *node = group->node;

    if (!(append->flags & FRAME_QUIET) || !group_is_database(group) || node_is_restless(node) ||
        append->index != group->log.last || append->commit != append->index ||
        group->commit != append->index) {
        quiet_leave(group);
    } else if (group->quiet.leader == 0) {
        group->quiet.leader = from;
        pulses_expect(node, peer_find(node, from));
        node->counts.quiet_starts++;
    }
}

static struct peer *
peer_linked(const struct group *group, const struct feed *feed)
{
    struct peer *peer = peer_find(group->node, feed->id);

    return peer != NULL && link_is_ready(peer->link) ? peer : NULL;
}

/* A member without a link is left out: the group wakes when that link comes up. */
static bool
feeds_are_idle(const struct group *group)
{
    const struct members *members = group_members(group);
    uint32_t voters = 1;

    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        const struct peer *peer = peer_linked(group, feed);

        if (peer == NULL)
            continue;
        if (!feed_is_alive(group, feed) || feed->probing || feed->match != group->log.last ||
            feed->stalled || feed->full || feed->behind || feed->distant)
            return false;
        voters += feed->voter;
    }
    return voters > members_voters(members) / 2;
}

void
quiet_beat(struct group *group)
{
    struct node *node = group->node;

    if (group->quiet.leader != 0 || !group_is_database(group) ||
        node->now_ms < group->quiet.since_ms + node->options.election_ms ||
        group->database.writer_term == 0 || group->commit != group->log.last ||
        group->transfer.to != 0 || partition_has_work(group) || node_is_restless(node) ||
        !feeds_are_idle(group))
        return;
    group->quiet.leader = node->identity.id;
    node->counts.quiet_starts++;
    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        struct peer *peer = peer_linked(group, feed);

        if (peer != NULL) {
            feed->quiet = feed->beat = true;
            pulses_expect(node, peer);
        }
    }
}

/* ---- pulses ---- */

static void
digest_add(const struct group *group, struct peer *peer, bool leads)
{
    uint8_t bytes[16];

    if (peer == NULL)
        return;
    ftk_put_le64(bytes, group->quiet.term);
    ftk_put_le64(bytes + 8, group->quiet.index);
    *(leads ? &peer->pulse.led : &peer->pulse.followed) ^=
        ftk_checksum(bytes, sizeof(bytes), group->id);
    peer->pulse.expected = true;
}

static void
digests_renew(struct node *node)
{
    if (!node->quiet.changed)
        return;
    node->quiet.changed = false;
    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        peer->pulse.led = peer->pulse.followed = 0;
        peer->pulse.expected = false;
    }
    EACH_DATABASE (node, group) {
        if (group->quiet.leader != 0 && group->lead_term == 0)
            digest_add(group, peer_find(node, group->quiet.leader), false);
        for (uint32_t i = 0; group->quiet.leader != 0 && i < group->feed_count; i++) {
            if (group->feeds[i].quiet)
                digest_add(group, peer_find(node, group->feeds[i].id), true);
        }
    }
}

static void
peer_wake(struct node *node, const struct peer *peer)
{
    EACH_DATABASE (node, group) {
        const struct feed *feed = feed_find(group, peer->id);

        if (group->quiet.leader == peer->id || (feed != NULL && feed->quiet))
            group_wake(group);
    }
}

void
pulse_receive(struct node *node, struct peer *peer, const struct frame *pulse)
{
    digests_renew(node);
    if (node_is_restless(node) || pulse->number != peer->pulse.followed) {
        peer->pulse.objects |= pulse->number != 0;
        peer_wake(node, peer);
    } else if (pulse->flags & FRAME_WAKE) {
        peer_wake(node, peer);
    } else {
        peer->pulse.heard_ms = peer->pulse.vouched_ms = node->now_ms;
    }
}

/* Before the groups' turns.  The wait is shorter than an election timeout, so that the groups are
 * awake when their timers run out. */
static void
pulses_check(struct node *node)
{
    uint64_t patience_ms = (node->options.election_ms + node->options.heartbeat_ms) / 2;

    digests_renew(node);
    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (peer->pulse.expected &&
            (!link_is_ready(peer->link) || node->now_ms > peer->pulse.heard_ms + patience_ms))
            peer_wake(node, peer);
    }
    if (!node_is_restless(node))
        node->quiet.checked_ms = node->now_ms;
}

static void
pulses_send(struct node *node)
{
    digests_renew(node);
    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (!peer->pulse.expected && !peer->pulse.objects)
            continue;
        if (link_is_ready(peer->link))
            link_send(peer->link, (struct frame){.kind = FRAME_PULSE,
                                                 .group = 1,
                                                 .flags = peer->pulse.objects ? FRAME_WAKE : 0,
                                                 .position = *identity_position(node),
                                                 .number = peer->pulse.led});
        peer->pulse.objects = false;
    }
}

/* ---- the turn ---- */

/* The beats of all nodes fall on the same wall-clock times, so that one wake-up serves many. */
static bool
beat_advance(struct node *node)
{
    const struct node_host *host = &node->options.host;
    uint64_t period_ms = node->options.heartbeat_ms, wait_ms;

    if (node->now_ms < node->quiet.beat_ms)
        return false;
    wait_ms = period_ms - host->wall_ms(host->context) % period_ms;
    node->quiet.beat_ms = node->now_ms + (wait_ms < period_ms / 4 ? period_ms : wait_ms);
    return true;
}

static void
writers_stir(struct node *node, bool *all_inout)
{
    const struct node_databases *databases = &node->options.databases;
    uint32_t ids[NODE_WOKEN_MAX];
    size_t count = databases->woken != NULL ? databases->woken(databases->context, ids) : 0;

    *all_inout |= count > NODE_WOKEN_MAX;
    for (size_t i = 0; i < count && i < NODE_WOKEN_MAX; i++) {
        struct group *group = group_find(node, ids[i]);

        if (group == NULL)
            continue;
        group->database.health_ms = 0;
        list_add(group);
    }
}

/* What the first group decides may require a change of members in any other. */
static void
groups_stir(struct node *node, bool beat)
{
    struct node_quiet *quiet = &node->quiet;
    uint64_t members = group_log_configuration(&node->groups->log, node->groups->commit)->index;
    bool restless = node_is_restless(node);
    bool wakes = (restless && !quiet->restless) || members != quiet->members_index;
    bool sweeps = beat && node->now_ms >= quiet->sweep_ms;

    quiet->restless = restless;
    quiet->members_index = members;
    writers_stir(node, &sweeps);
    if (!wakes && !sweeps)
        return;
    quiet->sweep_ms = node->now_ms + SWEEP_ELECTIONS * node->options.election_ms;
    EACH_DATABASE (node, group) {
        group->database.health_ms = 0;
        list_add(group);
        if (wakes)
            group_wake(group);
    }
}

/* The node's next wake-up is set aside meanwhile, to learn that of this group alone. */
static void
turn_take(struct group *group)
{
    struct node *node = group->node;
    uint64_t others_ms = node->wake_ms;

    node->wake_ms = group->quiet.pause_ms = NEVER;
    quiet_credit(group);
    if (!node->stopped)
        group_turn(group);
    if (group->quiet.pause_ms != 0) /* its own turn has not stirred it */
        group->quiet.pause_ms = !node->stopped && may_pause(group) ? node->wake_ms : 0;
    FTK_ASSERT(group->quiet.pause_ms == 0 || group->jobs == 0);
    node->wake_ms = min_u64(node->wake_ms, others_ms);
}

void
groups_turn(struct node *node)
{
    bool beat = beat_advance(node), visits_all = beat || node_is_restless(node);

    groups_stir(node, beat);
    if (beat)
        pulses_check(node);
    EACH_ACTIVE (node, group) {
        if (visits_all || node__due(node, group->quiet.pause_ms))
            turn_take(group);
    }
    if (node->stopped)
        return;
    if (beat)
        pulses_send(node);
    for (struct group **place = &node->quiet.active, *group; (group = *place) != NULL;) {
        if (may_rest(group)) {
            group->quiet.listed = false;
            *place = group->quiet.next;
        } else {
            place = &group->quiet.next;
        }
    }
    if (node__has_databases(node))
        (void)node__due(node, node->quiet.beat_ms);
}
