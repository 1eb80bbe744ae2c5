/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_members.c -- changes of members, and of the lead.
 *
 * An operator's wish is one configuration entry of group 1: a new learner, perhaps with whom it
 * replaces, or a mark that a member is leaving.  The rest follows from the configuration, one entry
 * at a time, whoever leads, so nothing is lost with a leader or with the operator's command.  Each
 * entry changes at most one voter (the thesis, 4.1), and none is made before the leader has
 * committed one of its own term.  A leader never removes itself: it hands over first.
 *
 * A read replica is a member that is marked in group 1.  Every group keeps it as a non-voter, and
 * demotes it if it votes.  A leader that is marked hands over first.  A standby is treated in the
 * same way, but the leader of group 1 chooses it (group_voters.c).
 *
 * The other groups follow group 1, which lets a member go only when they have.  Partitions follow
 * the layout instead (group_partition.c), and a member is removed only when it has no copy left.
 */
#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

enum {
    TRANSFER_ELECTIONS = 2, /* the longest that writes are held up by a hand-over */
    AGAIN_ELECTIONS = 3,    /* until one that nobody has asked for is tried again */
    YIELD_ELECTIONS = 12,   /* for which a node tries to hand over its databases */
    RETURN_MS = 600000,     /* after that, until it takes its partitions back */
};

#define TOO_LONG "the list of members would exceed %u bytes; use shorter host names"

static bool
is_self(const struct group *group, uint32_t id)
{
    return id == group->node->identity.id;
}

static bool
is_alive(struct group *group, uint32_t id)
{
    const struct feed *feed = feed_find(group, id);

    return is_self(group, id) || (feed != NULL && feed_is_alive(group, feed));
}

static bool
is_leaving(const struct node *node, uint32_t id)
{
    const struct members *wished = group_members_committed(node->groups);
    const struct member *member = members_find(wished, id);

    return member != NULL ? member->leaving : members_has_removed(wished, id);
}

static bool
is_read_replica(const struct node *node, uint32_t id)
{
    const struct member *member = members_find(group_members_committed(node->groups), id);

    return member != NULL && member->read_replica;
}

/* ---- the lead ---- */

/* The voter that can take over soonest; 0: none can.  `must_stay`: it is to remain a voter. */
static uint32_t
successor_find(const struct group *group, bool must_stay)
{
    const struct feed *best = NULL;

    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        if (feed->voter && feed_is_alive(group, feed) && !feed->stalled && !feed->full &&
            !feed->lacks_base && !partition_is_departing(group, feed->id) &&
            !(must_stay &&
              (is_leaving(group->node, feed->id) || voters_exclude(group, feed->id))) &&
            (best == NULL || feed->match > best->match))
            best = feed;
    }
    return best != NULL ? best->id : 0;
}

/* A move ends only under another leader than its departing copy, even one that departs later. */
static uint32_t
successor(const struct group *group)
{
    uint32_t id = successor_find(group, true);

    if (id == 0 && partition_is_departing(group, group->node->identity.id))
        id = successor_find(group, false);
    return id;
}

/* A transfer blocks writes until the heir has caught up, so one that lags is not tried. */
uint32_t
members_heir(struct group *group)
{
    const struct node *node = group->node;
    const struct feed *feed = feed_find(group, node->yield.to);
    uint32_t id = node->yield.to;

    if (!group_is_database(group) || group->lead_term == 0 || node->now_ms >= node->yield.until_ms)
        return 0;
    if (feed == NULL || !feed->voter || partition_is_departing(group, id))
        id = group_is_partition(group) ? successor(group) : 0;
    feed = feed_find(group, id);
    return feed != NULL && !feed->stalled && !feed_lags(group, feed) ? id : 0;
}

static void
transfer_begin(struct group *group, uint32_t to, const char *reason)
{
    struct node *node = group->node;
    uint64_t until_ms = node->now_ms + TRANSFER_ELECTIONS * node->options.election_ms;

    group_wake(group);
    group->transfer = (struct transfer){
        .to = to,
        .until_ms = until_ms,
        .again_ms = until_ms + (node->retiring ? 0 : AGAIN_ELECTIONS * node->options.election_ms)};
    ftk_log(node->options.log, FTK_LOG_INFO,
            "transferring leadership of %s to node %" PRIu32 ": %s", group_name(group).text, to,
            reason);
}

/* The successor is asked when it has all entries and they are committed: no write is in doubt. */
static void
transfer_turn(struct group *group)
{
    struct node *node = group->node;
    struct transfer *transfer = &group->transfer;
    const struct feed *feed = feed_find(group, transfer->to);
    struct consensus_step step;

    if (feed == NULL || node__due(node, transfer->until_ms)) {
        ftk_log(node->options.log, FTK_LOG_WARNING, "node %" PRIu32 " has not taken over %s",
                transfer->to, group_name(group).text);
        transfer->to = 0;
        transfer->asked = false;
    } else if (!transfer->asked && feed->match == group->log.last &&
               group->commit == group->log.last && consensus_may_submit(group->consensus)) {
        transfer->asked = true;
        group_step(group, consensus_transfer(group->consensus, node->now_ms, transfer->to, &step),
                   &step);
    }
}

bool
group_takes_requests(struct group *group)
{
    /* After a hand-over they wait a moment, to be sent to the new leader and not to nobody. */
    return group->lead_term != 0 || (group->transfer.asked && group_leader(group) == 0 &&
                                     !node__due(group->node, group->transfer.until_ms));
}

bool
group_is_handing_over(const struct group *group)
{
    if (group->lead_term != 0)
        return group->transfer.to != 0 || successor(group) != 0;
    return group->transfer.asked && group_leader(group) == 0 &&
           group->node->now_ms < group->transfer.until_ms;
}

/* ---- configurations ---- */

static bool
may_change(const struct group *group)
{
    return group_is_current(group) && group->transfer.to == 0 && !group->node->log_full &&
           consensus_may_submit(group->consensus) &&
           group_members(group) == group_members_committed(group);
}

static void
change_propose(struct group *group, struct members *members, uint32_t id, const char *what)
{
    struct node *node = group->node;

    if (group->id != 1)
        members_abridge(members, group_members_committed(node->groups));
    ftk_buffer_clear(&node->scratch);
    members_encode(members, &node->scratch);
    ftk_log(node->options.log, FTK_LOG_INFO, "%s: node %" PRIu32 " %s", group_name(group).text, id,
            what);
    if (node__check(node, ftk_buffer_status(&node->scratch)))
        group_propose(group, MACHINE_NOTE, ftk_buffer_span(&node->scratch), members);
}

static struct member *
member_of(struct members *members, uint32_t id)
{
    const struct member *member = members_find(members, id);

    return member != NULL ? &members->at[member - members->at] : NULL;
}

static void
member_erase(struct members *members, struct member *member)
{
    members->count--;
    memmove(member, member + 1, (size_t)(members->at + members->count - member) * sizeof(*member));
}

/* Would a majority of the voters answer, without this one (and with `all`, without any that is
 * about to lose its vote)? */
bool
members_can_spare(struct group *group, uint32_t id, bool all)
{
    const struct members *members = group_members(group);
    uint32_t voters = 0, alive = 0;

    for (const struct member *member = members->at; member < members->at + members->count;
         member++) {
        if (member->voter && member->id != id &&
            !(all && (member->leaving || member->read_replica || member->standby))) {
            voters++;
            alive += is_alive(group, member->id);
        }
    }
    return alive > voters / 2;
}

bool
members_others_agree(const struct node *node, uint32_t id, bool stays)
{
    for (const struct group *other = node->groups->next; other != NULL; other = other->next) {
        const struct members *members = group_members_committed(other);

        if (!group_is_partition(other) &&
            !(stays ? members_is_settled(members, id, voters_exclude(other, id))
                    : members_has_removed(members, id)))
            return false;
    }
    return true;
}

/* It must have the configuration that names it: a node that is not in its own gives no vote, and
 * its vote may be needed before it hears of another entry. */
bool
members_has_caught_up(struct group *group, uint32_t id)
{
    const struct feed *feed = feed_find(group, id);
    uint64_t named = group_log_configuration(&group->log, group->log.last)->index;

    return feed != NULL && feed_is_alive(group, feed) && !feed->stalled && !feed->full &&
           feed->match >= named && feed->match >= max_u64(group->beat_commit, group->lead_index);
}

/* The addresses that a member has announced; false: the configuration has them, or they are not
 * known. */
static bool
addresses_renew(struct group *group, struct member *member)
{
    struct node *node = group->node;
    const struct peer *peer = peer_find(node, member->id);
    const char *peer_address = node->peer_address, *client_address = node->client_address;

    if (member_is_brief(member))
        return false;
    if (!is_self(group, member->id)) {
        if (peer == NULL || !link_is_ready(peer->link))
            return false;
        peer_address = peer->peer_address;
        client_address = peer->client_address;
    }
    if (strcmp(member->peer_address, peer_address) == 0 &&
        strcmp(member->client_address, client_address) == 0)
        return false;
    memcpy(member->peer_address, peer_address, MEMBERS_ADDRESS_MAX);
    memcpy(member->client_address, client_address, MEMBERS_ADDRESS_MAX);
    return true;
}

/* Bring the member nearer to its role, and describe the change; NULL: there is none to make now. */
static const char *
role_advance(struct group *group, struct member *member, bool nonvoter)
{
    if (!nonvoter && members_voters(group_members(group)) == MEMBERS_MAX)
        return NULL;
    if (member->voter) {
        if (is_self(group, member->id) || !members_can_spare(group, member->id, false))
            return NULL;
    } else if (!members_has_caught_up(group, member->id)) {
        return NULL;
    }
    member->voter = !nonvoter;
    member->caught_up = nonvoter;
    if (!nonvoter)
        return "has caught up, and becomes a voter";
    return is_read_replica(group->node, member->id) ? "is a read replica" : "is a standby";
}

/* Make the next change that concerns this one of `members`, and say what it is; NULL: none. */
static const char *
member_advance(struct group *group, struct members *members, struct member *member)
{
    struct node *node = group->node;
    bool nonvoter = voters_exclude(group, member->id);
    bool settled = members_is_settled(members, member->id, nonvoter);
    const char *what;

    if (member_is_brief(member) && member->id >= group_members_committed(node->groups)->id_next)
        return NULL; /* this node's first group lags, and does not know its role */
    if (group_is_partition(group))
        return addresses_renew(group, member) ? "has new addresses" : NULL;
    if (is_leaving(node, member->id)) {
        if (is_self(group, member->id) || !members_can_spare(group, member->id, false) ||
            (group->id == 1 && (!members_others_agree(node, member->id, false) ||
                                !placement_has_released(node, member->id))))
            return NULL;
        member_erase(members, member);
        return "is removed";
    }
    if (member->replaces != 0 && placement_refuses_heir(node, member)) {
        member->leaving = true;
        return "is refused as a replacement, and leaves";
    }
    if (!settled && (what = role_advance(group, member, nonvoter)) != NULL)
        return what;
    if (settled && member->replaces != 0 && members_others_agree(node, member->id, true) &&
        placement_has_inherited(node, member)) {
        if (member_of(members, member->replaces) != NULL)
            member_of(members, member->replaces)->leaving = true;
        member->replaces = 0;
        return "takes over from the member that it replaces";
    }
    if (!addresses_renew(group, member))
        return NULL;
    if (group->id != 1 || members_encoded_size(members) <= MEMBERS_CLUSTER_BYTES_MAX)
        return "has new addresses";
    node__complain(node, "cannot record the new addresses of node %" PRIu32 ": " TOO_LONG,
                   member->id, MEMBERS_CLUSTER_BYTES_MAX);
    *member = *members_find(group_members(group), member->id);
    return NULL;
}

static uint32_t
members_limit(const struct group *group)
{
    return voters_are_chosen(group->node) ? MEMBERS_CLUSTER_MAX : MEMBERS_MAX;
}

/* Each id that group 1 has given passes through the others once, in order. */
static void
newcomer_follow(struct group *group, struct members *members)
{
    const struct members *wished = group_members_committed(group->node->groups);
    const struct member *member = members_find(wished, members->id_next);
    bool joins = member != NULL && !member->leaving;

    if (members->id_next >= wished->id_next || (joins && members->count >= members_limit(group)))
        return;
    if (joins) {
        members->at[members->count] = *member;
        members->at[members->count].voter = members->at[members->count].standby = false;
        members->at[members->count].read_replica = members->at[members->count].caught_up = false;
        members->at[members->count++].replaces = 0;
    }
    members->id_next++;
    change_propose(group, members, members->id_next - 1, joins ? "joins" : "has come and gone");
}

/* This changes no voter, so a large group does it for many members in one entry. */
static void
nonvoters_settle(struct group *group, struct members *members)
{
    for (struct member *member = members->at; member < members->at + members->count; member++) {
        if (!member->voter && !member->caught_up && voters_exclude(group, member->id))
            member->caught_up = members_has_caught_up(group, member->id);
    }
}

static void
configuration_advance(struct group *group)
{
    struct members members;
    const char *what = NULL;
    uint32_t id = 0;

    members_copy(&members, group_members(group));
    if (group->id == 1)
        what = voters_advance(group, &members, &id);
    else if (group_is_partition(group))
        what = partition_advance(group, &members, &id);
    if (what == NULL && group_is_partition(group))
        what = revival_advance(group, &members, &id);
    for (uint32_t i = 0; what == NULL && i < members.count; i++) {
        id = members.at[i].id;
        what = member_advance(group, &members, &members.at[i]);
    }
    if (what != NULL && members_are_large(&members))
        nonvoters_settle(group, &members);
    if (what != NULL)
        change_propose(group, &members, id, what);
    else if (group->id != 1 && !group_is_partition(group))
        newcomer_follow(group, &members);
}

/* Why this node should not lead; NULL: it may. */
static const char *
transfer_reason(const struct group *group, bool slow)
{
    const struct node *node = group->node;

    if (node->retiring)
        return "this node is stopping";
    if (node__is_stalled(node))
        return "this node cannot write";
    if (is_leaving(node, node->identity.id))
        return "this node is leaving";
    if (partition_is_departing(group, node->identity.id))
        return "its copy is moving";
    if (is_read_replica(node, node->identity.id))
        return "this node becomes a read replica";
    if (voters_exclude(group, node->identity.id))
        return "this node becomes a standby";
    return slow ? "this node's disk is slow" : NULL;
}

void
members_turn(struct group *group, bool beat)
{
    struct node *node = group->node;
    bool slow = disk_turn(group);

    /* A slow disk is acted on between two writes, so that the transfer waits for neither. */
    if (group->transfer.to == 0 && (beat || slow || node->retiring) &&
        node->now_ms >= group->transfer.again_ms) {
        const char *reason = transfer_reason(group, slow);
        uint32_t preferred = partition_preferred(group);

        if (members_heir(group) != 0)
            transfer_begin(group, members_heir(group), "requested by an operator");
        else if (preferred != 0 && !is_leaving(node, preferred) &&
                 !is_read_replica(node, preferred))
            transfer_begin(group, preferred, reason != NULL ? reason : "it is the preferred node");
        else if (reason != NULL && successor(group) != 0)
            transfer_begin(group, successor(group), reason);
    }
    if (group->transfer.to != 0)
        transfer_turn(group);
    if (!beat || node->stopped)
        return;
    if (may_change(group))
        configuration_advance(group);
    group->beat_commit = group->commit;
}

/* ---- an operator's wishes ---- */

static ftk_status
change_wait(void)
{
    return FTK_ANSWER(FTK_INUSE, "another membership change or leadership transfer is in progress");
}

static ftk_status
join_judge(const struct members *members, const struct member *wish)
{
    if (memchr(wish->peer_address, 0, MEMBERS_ADDRESS_MAX) == NULL ||
        memchr(wish->client_address, 0, MEMBERS_ADDRESS_MAX) == NULL ||
        !members_address_is_sound(wish->peer_address) ||
        !members_address_is_sound(wish->client_address))
        return FTK_FAIL(FTK_INVALID, "an address is not HOST:PORT");
    if (wish->replaces != 0 && members_find(members, wish->replaces) == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no node %" PRIu32, wish->replaces);
    for (const struct member *member = members->at; member < members->at + members->count;
         member++) {
        if (member->id != wish->replaces && !member->leaving &&
            (strcmp(member->peer_address, wish->peer_address) == 0 ||
             strcmp(member->client_address, wish->client_address) == 0))
            return FTK_FAIL(FTK_INVALID,
                            "node %" PRIu32
                            " has this address; if its directory is lost, replace it",
                            member->id);
    }
    if (wish->read_replica && wish->replaces != 0 &&
        !members_find(members, wish->replaces)->read_replica)
        return FTK_FAIL(FTK_INVALID, "a read replica cannot replace a voter");
    if (members->count == MEMBERS_CLUSTER_MAX || members->id_next == UINT32_MAX)
        return FTK_FAIL(FTK_STATE, "a cluster has at most %d members", MEMBERS_CLUSTER_MAX);
    if (members_encoded_size(members) + sizeof(*wish) > MEMBERS_CLUSTER_BYTES_MAX)
        return FTK_FAIL(FTK_STATE, TOO_LONG, MEMBERS_CLUSTER_BYTES_MAX);
    return FTK_OK;
}

/* A node that has never been greeted cannot announce new addresses, so the wish brings them. */
static ftk_status
join_again(struct group *group, struct members *members, struct member *member,
           const struct member *wish)
{
    struct member moved = *wish;
    struct members others;
    ftk_status rc;

    if (member->leaving)
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " is being removed", member->id);
    if (member->voter || is_alive(group, member->id) ||
        strncmp(member->peer_address, wish->peer_address, MEMBERS_ADDRESS_MAX) == 0)
        return FTK_OK;
    members_copy(&others, members);
    member_erase(&others, member_of(&others, member->id));
    moved.replaces = members_find(&others, member->replaces) != NULL ? member->replaces : 0;
    rc = may_change(group) ? join_judge(&others, &moved) : change_wait();
    if (rc != FTK_OK)
        return rc;
    memcpy(member->peer_address, wish->peer_address, MEMBERS_ADDRESS_MAX);
    memcpy(member->client_address, wish->client_address, MEMBERS_ADDRESS_MAX);
    change_propose(group, members, member->id, "has new addresses");
    return FTK_OK;
}

/* A 17th member needs cluster version 4.  The join is asked for again once that is committed. */
static ftk_status
growth_allow(struct node *node)
{
    struct ftk_buffer next = {0};
    ftk_status rc;

    FTK_TRY(catalog_change_check(node));
    FTK_TRY(catalog_set_layout(node_catalog(node), &node->layout, &next));
    catalog_propose(node, &next);
    rc = FTK_ANSWER(FTK_INUSE, "the cluster version is being raised");
out:
    ftk_buffer_release(&next);
    return rc;
}

static ftk_status
join_begin(struct group *group, const struct member *wish, uint32_t *id_out)
{
    struct members members;
    struct member *member;
    ftk_status rc;

    members_copy(&members, group_members(group));
    for (member = members.at; member < members.at + members.count; member++) {
        if (memcmp(member->uuid, wish->uuid, MEMBERS_UUID_BYTES) != 0)
            continue;
        *id_out = member->id;
        return join_again(group, &members, member, wish);
    }
    rc = may_change(group) ? join_judge(&members, wish) : change_wait();
    if (rc == FTK_OK && wish->replaces != 0)
        rc = placement_may_replace(group->node, wish->replaces);
    if (rc == FTK_OK && members.count >= members_limit(group))
        rc = growth_allow(group->node);
    if (rc == FTK_OK && wish->read_replica)
        rc = catalog_version_require(group->node);
    if (rc != FTK_OK)
        return rc;
    *member = *wish;
    member->id = *id_out = members.id_next++;
    member->voter = member->leaving = member->caught_up = false;
    member->read_replica |= is_read_replica(group->node, wish->replaces);
    member->standby = voters_are_chosen(group->node);
    members.count++;
    change_propose(group, &members, member->id, "joins as a learner");
    return FTK_OK;
}

static ftk_status
remove_begin(struct group *group, uint32_t id)
{
    struct members members;
    struct member *member;
    ftk_status rc;

    members_copy(&members, group_members(group));
    member = member_of(&members, id);
    if (members_has_removed(&members, id) || (member != NULL && member->leaving))
        return FTK_OK;
    if (!may_change(group))
        return change_wait();
    if (member == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no node %" PRIu32, id);
    if (member->voter && members_voters(&members) == 1)
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " is the last voter", id);
    if (!members_can_spare(group, id, true))
        return FTK_FAIL(FTK_STATE,
                        "without node %" PRIu32 " no quorum of voters would be reachable", id);
    rc = placement_may_lose(group->node, id);
    if (rc != FTK_OK)
        return rc;
    member->leaving = true;
    change_propose(group, &members, id, "is marked for removal");
    return FTK_OK;
}

static ftk_status
role_begin(struct group *group, uint32_t id, bool read_replica)
{
    struct members members;
    struct member *member;
    ftk_status rc;
    bool busy;

    members_copy(&members, group_members(group));
    member = member_of(&members, id);
    busy = member != NULL && (member->leaving || member->replaces != 0);
    if (member != NULL && member->read_replica == read_replica)
        return FTK_OK;
    if (!may_change(group))
        return change_wait();
    if (member == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no node %" PRIu32, id);
    for (uint32_t i = 0; i < members.count; i++)
        busy |= members.at[i].replaces == id;
    if (busy)
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " is part of a removal or replacement", id);
    if (read_replica && !members_can_spare(group, id, true))
        return FTK_FAIL(FTK_STATE,
                        "without node %" PRIu32 " no quorum of voters would be reachable", id);
    rc = read_replica ? catalog_version_require(group->node) : FTK_OK;
    if (rc == FTK_OK && read_replica)
        rc = placement_may_lose(group->node, id);
    if (rc != FTK_OK)
        return rc;
    member->read_replica = read_replica;
    member->standby |= !read_replica && voters_are_chosen(group->node);
    change_propose(group, &members, id, read_replica ? "is to be demoted" : "is to be promoted");
    return FTK_OK;
}

static ftk_status
transfer_wish(struct group *group, uint32_t *id)
{
    const struct feed *feed;

    if (group->transfer.to != 0 && (*id == 0 || *id == group->transfer.to)) {
        *id = group->transfer.to;
        return FTK_OK;
    }
    if (group->transfer.to != 0 || !group_is_current(group))
        return change_wait();
    if (is_self(group, *id))
        return FTK_OK;
    if (*id == 0 && (*id = successor(group)) == 0)
        return FTK_FAIL(FTK_STATE, "no other voter can take over");
    feed = feed_find(group, *id);
    if (feed == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no node %" PRIu32, *id);
    if (is_read_replica(group->node, *id))
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " is a read replica; promote it first", *id);
    if (voters_exclude(group, *id))
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " is a standby; only a voter can lead", *id);
    if (!members_is_voter(group_members(group), *id) || is_leaving(group->node, *id))
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " is a learner, or is leaving", *id);
    if (!feed_is_alive(group, feed) || feed->stalled)
        return FTK_FAIL(FTK_STATE, "node %" PRIu32 " does not respond, or cannot write", *id);
    transfer_begin(group, *id, "requested by an operator");
    return FTK_OK;
}

void
members_lead_asked(struct group *group, uint32_t peer)
{
    if (group->lead_term != 0)
        (void)transfer_wish(group, &peer);
}

void
node_ask_lead(struct node *node, uint32_t id)
{
    struct group *group = group_find(node, id);

    FTK_ASSERT(group != NULL);
    node__clock(node);
    if (group->lead_term != 0 || group_leader(group) == 0)
        return;
    group_send(group, group_leader(group),
               (struct frame){.kind = FRAME_ASK_LEAD, .term = consensus_term(group->consensus)});
}

/* The databases follow the cluster's leader, which is becoming node `to`. */
static void
databases_transfer(struct node *node, uint32_t to)
{
    node->yield = (struct node_yield){0};
    if (to != node->identity.id)
        node->yield = (struct node_yield){.to = to,
                                          .until_ms = node->now_ms +
                                                      YIELD_ELECTIONS * node->options.election_ms,
                                          .return_ms = node->now_ms + RETURN_MS};
    EACH_DATABASE (node, group) {
        if (group->consensus == NULL)
            continue;
        if (to != node->identity.id)
            group_wake(group);
        else if (!group_is_partition(group) &&
                 group_replica_state(group, node->now_ms) == NODE_REPLICA_CURRENT)
            node_ask_lead(node, group->id);
    }
}

/* An embedded leader has no client port, so the operator asks the heir, which asks the leader. */
static bool
is_heir_of_embedded(struct group *group, const struct node_change *change)
{
    uint32_t leader = group_leader(group);
    const struct peer *peer = leader != 0 ? peer_find(group->node, leader) : NULL;

    return change->kind == NODE_TRANSFER_ALL && is_self(group, change->member.id) && peer != NULL &&
           peer->embedded && members_is_voter(group_members(group), change->member.id);
}

ftk_status
node_change(struct node *node, const struct node_change *change, uint32_t *id_out)
{
    uint32_t id = change->kind == NODE_TRANSFER ? change->group : 1;
    struct group *group = group_find(node, id);
    ftk_status rc;

    FTK_ASSERT(group != NULL);
    node__clock(node);
    *id_out = change->kind == NODE_JOIN ? 0 : change->member.id;
    if (group->lead_term == 0 && is_heir_of_embedded(group, change)) {
        node_ask_lead(node, id);
        return FTK_OK;
    }
    if (node->stopped || group->lead_term == 0)
        return FTK_ANSWER(FTK_READONLY, "this node is not the leader");
    if (change->kind == NODE_JOIN)
        return join_begin(group, &change->member, id_out);
    if (change->kind == NODE_REMOVE)
        return remove_begin(group, change->member.id);
    if (change->kind == NODE_ROLE)
        return role_begin(group, change->member.id, change->member.read_replica);
    rc = transfer_wish(group, id_out);
    if (rc == FTK_OK && change->kind == NODE_TRANSFER_ALL)
        databases_transfer(node, *id_out);
    return rc;
}

struct node_member_status
node_member_status(const struct node *node, uint32_t id)
{
    struct node_member_status status = {.read_replica = is_read_replica(node, id)};
    const struct peer *peer = peer_find(node->groups->node, id);

    status.embedded = id == node->identity.id ? node->options.embedded : peer && peer->embedded;
    status.standby = !status.read_replica && voters_exclude(node->groups, id);
    EACH_GROUP (node, group) {
        const struct feed *feed = feed_find(group, id);

        status.pending +=
            !group_is_partition(group) &&
            !members_is_settled(group_members_committed(group), id, voters_exclude(group, id));
        status.outrun |= feed != NULL && feed->outrun;
        if (status.lagging == NULL && feed != NULL && feed_lags(group, feed))
            status.lagging = group->database.entry.name;
    }
    if (status.read_replica)
        status.pending += layout_load(&node->layout, id).hosted;
    return status;
}
