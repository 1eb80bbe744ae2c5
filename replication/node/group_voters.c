/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_voters.c -- which members vote in the first group, from cluster version 4.
 *
 * The leader of the first group chooses three or five voters, and marks all other members as
 * *standbys* in its configuration.  The first group and the unpartitioned databases keep a standby
 * as a non-voter, like a read replica (group_members.c).  Partitions ignore the mark.
 *
 * The choice depends on the configuration, the catalog and which members respond, so any
 * leader continues it.  A new voter is promoted in all groups before the old one is marked.
 *
 * A voter that is lost (node_repair.c) gives way to a standby, unless that leaves fewer voters.
 *
 * A standby of a large group is *distant*.  It gets a heartbeat once per election time, and entries
 * at most once per heartbeat.
 */
#include "ftk/checksum.h"
#include "replication/node/cluster_node_internal.h"

enum { VOTERS_FEW = 3, VOTERS_MANY = 5, SLACK_ELECTIONS = 2 };

/* Lower is better.  Present voters come first, so that a choice lasts. */
enum rank { RANK_LEADER, RANK_VOTER, RANK_PROMOTED, RANK_SILENT_VOTER, RANK_STANDBY };

struct candidate {
    uint32_t id;
    uint64_t zone; /* a hash of its name; without one, the id */
    bool unplaced; /* a standby without a zone, among nodes that have one */
    bool embedded; /* preferred, because without KILN_SHARED it writes only while it leads */
    enum rank rank;
    bool retiring; /* drained or being replaced: it is chosen only if too few others are left */
    bool chosen;
};

struct choice {
    uint32_t count, chosen_count;
    struct candidate at[MEMBERS_CLUSTER_MAX];
    const struct candidate *chosen[VOTERS_MANY];
};

bool
voters_are_chosen(const struct node *node)
{
    return catalog_version(node_catalog(node)) >= CATALOG_VERSION_PARTITIONS;
}

bool
voters_exclude(const struct group *group, uint32_t id)
{
    const struct member *member = members_find(group_members_committed(group->node->groups), id);

    return member != NULL &&
           (member->read_replica || (member->standby && !group_is_partition(group)));
}

/* ---- distant members ---- */

bool
voters_is_distant(const struct group *group, const struct feed *feed)
{
    const struct member *member;

    if (feed->voter || !members_are_large(group_members(group)))
        return false;
    member = members_find(group_members_committed(group->node->groups), feed->id);
    return member != NULL && member->standby && !member->read_replica &&
           members_is_settled(group_members(group), feed->id, true);
}

uint64_t
voters_slack_ms(const struct group *group)
{
    const struct members *members = group_members(group);
    const struct node *node = group->node;

    if (!members_are_large(members) || members_is_voter(members, node->identity.id))
        return 0;
    return min_u64(node->now_ms, SLACK_ELECTIONS * node->options.election_ms);
}

/* ---- the choice ---- */

static bool
is_replaced(const struct members *members, uint32_t id)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->at[i].replaces == id)
            return true;
    }
    return false;
}

static bool
has_zones(const struct layout *layout)
{
    for (uint32_t i = 0; i < layout->node_count; i++) {
        if (layout->nodes[i].zone[0] != '\0')
            return true;
    }
    return false;
}

/* A voter remains a candidate while it is down.  Any other member must be ready to vote. */
static void
candidate_add(struct group *first, const struct member *member, struct choice *choice)
{
    const struct feed *feed = feed_find(first, member->id);
    bool alive = feed != NULL && feed_is_alive(first, feed);
    struct candidate candidate = {.id = member->id, .zone = member->id};
    struct layout_node place = layout_node_get(&first->node->layout, member->id);

    if (member->leaving || member->read_replica)
        return;
    if (member->voter && !member->standby)
        candidate.rank = feed == NULL ? RANK_LEADER : alive ? RANK_VOTER : RANK_SILENT_VOTER;
    else if (feed == NULL || (alive && (member->voter || member->caught_up)) ||
             members_has_caught_up(first, member->id))
        candidate.rank = member->standby ? RANK_STANDBY : RANK_PROMOTED;
    else
        return;
    if (place.zone[0] != '\0')
        candidate.zone = ftk_checksum(place.zone, strlen(place.zone), 0);
    else
        candidate.unplaced = member->standby && has_zones(&first->node->layout);
    candidate.embedded = place.embedded;
    candidate.retiring = place.draining || is_replaced(group_members(first), member->id);
    choice->at[choice->count++] = candidate;
}

static uint32_t
zone_count(const struct choice *choice, uint64_t zone)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < choice->chosen_count; i++)
        count += choice->chosen[i]->zone == zone;
    return count;
}

static bool
is_better(const struct candidate *a, const struct candidate *b)
{
    return a->embedded != b->embedded ? a->embedded : a->rank < b->rank;
}

/* Choose the best candidate of the zones that have the fewest voters.  Returns how many voters its
 * zone has now, or 0 if none is left.  A new node displaces no voter until it has a zone. */
static uint32_t
choose_next(struct choice *choice, bool retiring)
{
    struct candidate *best = NULL;
    uint32_t best_count = 0;

    for (struct candidate *at = choice->at; at < choice->at + choice->count; at++) {
        uint32_t count = zone_count(choice, at->zone) + at->unplaced;

        if (!at->chosen && at->retiring == retiring &&
            (best == NULL || count < best_count || (count == best_count && is_better(at, best)))) {
            best = at;
            best_count = count;
        }
    }
    if (best == NULL)
        return 0;
    best->chosen = true;
    choice->chosen[choice->chosen_count++] = best;
    return zone_count(choice, best->zone);
}

/* Five voters, unless there are too few candidates or only three survive the loss of any zone. */
static void
choose(struct choice *choice)
{
    uint64_t largest = 0, largest_of_few = 0; /* the most voters in one zone */

    choice->chosen_count = 0;
    for (uint32_t i = 0; i < choice->count; i++)
        choice->at[i].chosen = false;
    for (uint32_t i = 0; i < VOTERS_MANY; i++) {
        uint32_t count = choose_next(choice, false);

        if (count == 0 && i < VOTERS_FEW)
            count = choose_next(choice, true);
        largest = max_u64(largest, count);
        if (i < VOTERS_FEW)
            largest_of_few = largest;
    }
    if (choice->chosen_count < VOTERS_MANY || (largest > VOTERS_MANY / 2 && largest_of_few == 1))
        choice->chosen_count = (uint32_t)min_u64(choice->chosen_count, VOTERS_FEW);
}

/* Choose again without the lost voters, and keep the first choice if that had more voters. */
static void
lost_replace(const struct node *node, struct choice *choice)
{
    const struct candidate *first_choice[VOTERS_MANY];
    uint32_t first_count = choice->chosen_count;
    bool any = false;

    for (struct candidate *at = choice->at; at < choice->at + choice->count; at++) {
        if (at->rank == RANK_SILENT_VOTER && repair_is_lost(node, at->id))
            any = at->retiring = true;
    }
    if (!any)
        return;
    for (uint32_t i = 0; i < first_count; i++)
        first_choice[i] = choice->chosen[i];
    choose(choice);
    if (choice->chosen_count >= first_count)
        return;
    for (choice->chosen_count = 0; choice->chosen_count < first_count; choice->chosen_count++)
        choice->chosen[choice->chosen_count] = first_choice[choice->chosen_count];
}

static bool
is_chosen(const struct choice *choice, uint32_t id)
{
    for (uint32_t i = 0; i < choice->chosen_count; i++) {
        if (choice->chosen[i]->id == id)
            return true;
    }
    return false;
}

static bool
chosen_all_vote(const struct group *first, const struct choice *choice)
{
    for (uint32_t i = 0; i < choice->chosen_count; i++) {
        uint32_t id = choice->chosen[i]->id;

        if (!members_is_voter(group_members(first), id) ||
            !members_others_agree(first->node, id, true))
            return false;
    }
    return choice->chosen_count > 0;
}

const char *
voters_advance(struct group *first, struct members *members, uint32_t *id_out)
{
    struct member *end = members->at + members->count;
    struct choice choice;

    if (!voters_are_chosen(first->node))
        return NULL;
    choice.count = 0;
    for (const struct member *member = members->at; member < end; member++)
        candidate_add(first, member, &choice);
    choose(&choice);
    lost_replace(first->node, &choice);
    for (struct member *member = members->at; member < end; member++) {
        if (member->leaving || member->read_replica ||
            member->standby != is_chosen(&choice, member->id) ||
            (!member->standby && member->voter && !chosen_all_vote(first, &choice)))
            continue;
        member->standby = !member->standby;
        *id_out = member->id;
        return member->standby ? "is to become a standby" : "is chosen as a voter";
    }
    return NULL;
}
