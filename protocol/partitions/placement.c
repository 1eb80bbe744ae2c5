/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/placement.c -- weighted rendezvous hashing with bounded load.
 *
 * A *slot* is one copy of one partition.  A node's *share* is its part of all slots, by weight,
 * where no zone gets more than one slot of each partition.  Its *quota* is the share rounded up or
 * down.  Planning has three steps:
 *
 *   1. Keep every slot whose node is usable and has space, and whose zone is unique in its
 *      partition.
 *   2. Give each other slot to the node with the best hash, among those below their quota.
 *   3. While a node exceeds its quota, pass one slot along a shortest chain of nodes to one that is
 *      below its own.  Slots whose data has not been copied yet go first, because they are free.
 *
 * Free space goes before quotas, so a node with a small disk stays below its quota.  The space of a
 * copy that is to leave a node does not count as free.  No move therefore waits for another one.
 *
 * Preferred leaders are spread with the same chains.  There a slot is a partition's leadership.
 */
#include "protocol/partitions/placement.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"

#define NONE UINT32_MAX
#define EPSILON 1e-9

struct candidate {
    uint32_t id, weight;
    uint32_t zone; /* the index of the zone's first candidate */
    bool down;
    bool receiving;                /* a move to it is in flight */
    uint64_t free_bytes, incoming; /* see placement_incoming */
    uint32_t load, quota;
    uint32_t other_load, other_leads; /* in the other databases */
    double share;
    uint32_t zone_weight, zone_quota; /* these three: only in a zone's first candidate */
    bool zone_full;
    uint32_t via; /* in a search: the slot that this node would take */
    bool seen;
};

struct planner {
    struct layout_database *database;
    uint32_t count, copies, slots;
    struct candidate nodes[LAYOUT_NODES_MAX];
    uint32_t holders[PARTITIONS_MAX * PARTITION_COPIES_MAX]; /* of each slot; a candidate or NONE */
    uint32_t leaders[PARTITIONS_MAX];
    uint64_t sizes[PARTITIONS_MAX];
    enum { FREE_SLOTS, ALL_SLOTS, LEADERS } movable;
};

static uint32_t
candidate_find(const struct planner *planner, uint32_t id)
{
    uint32_t low = 0, high = planner->count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (planner->nodes[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low < planner->count && planner->nodes[low].id == id ? low : NONE;
}

bool
placement_same_zone(const struct layout *layout, uint32_t a, uint32_t b)
{
    struct layout_node first = layout_node_get(layout, a), second = layout_node_get(layout, b);

    return a == b || (first.zone[0] != '\0' && strcmp(first.zone, second.zone) == 0);
}

/* Returns the number of zones. */
static uint32_t
candidates_collect(struct planner *planner, const struct layout *layout,
                   const struct placement_nodes *members)
{
    const char *zones[LAYOUT_NODES_MAX];
    uint32_t zone_count = 0, at = 0;

    for (uint32_t i = 0; i < members->count; i++) {
        struct candidate *node = &planner->nodes[planner->count];
        const struct layout_node *listed;

        while (at < layout->node_count && layout->nodes[at].id < members->ids[i])
            at++;
        listed = at < layout->node_count && layout->nodes[at].id == members->ids[i]
                     ? &layout->nodes[at]
                     : &(struct layout_node){.weight = LAYOUT_WEIGHT_DEFAULT};
        if (!layout_node_takes_copies(*listed))
            continue;
        *node = (struct candidate){.id = members->ids[i],
                                   .weight = listed->weight,
                                   .down = members->down[i],
                                   .free_bytes = members->free_bytes[i]};
        zones[planner->count] = listed->zone[0] != '\0' ? listed->zone : NULL;
        while (node->zone < planner->count &&
               (zones[node->zone] == NULL || strcmp(zones[node->zone], listed->zone) != 0))
            node->zone++;
        zone_count += node->zone == planner->count++;
        planner->nodes[node->zone].zone_weight += node->weight;
    }
    return zone_count;
}

static void
others_count(struct planner *planner, const struct layout_database *other)
{
    for (uint32_t n = 0; n < other->partition_count; n++) {
        const struct layout_partition *partition = &other->partitions[n];

        for (uint32_t i = 0; i < other->copies; i++) {
            uint32_t at = candidate_find(planner, partition->planned[i]);

            if (at == NONE)
                continue;
            planner->nodes[at].other_load++;
            planner->nodes[at].other_leads += partition->planned[i] == partition->leader;
        }
    }
}

/* ---- space ---- */

uint32_t
placement_index(const struct placement_nodes *members, uint32_t id)
{
    uint32_t i = 0;

    while (i < members->count && members->ids[i] != id)
        i++;
    return i;
}

static uint64_t
copy_size(const struct placement_nodes *members, const struct layout_database *database, uint32_t n)
{
    return members->size_of != NULL ? members->size_of(members->context, layout_group(database, n))
                                    : 0;
}

static void
incoming_add(const struct layout_database *database, const struct placement_nodes *members,
             uint64_t *bytes)
{
    for (uint32_t n = 0; n < database->partition_count; n++) {
        const struct layout_partition *partition = &database->partitions[n];

        for (uint32_t i = 0; i < database->copies; i++) {
            uint32_t id = partition->planned[i], at;

            if (!layout_ids_have(partition->nodes, database->copies, id) &&
                (at = placement_index(members, id)) < members->count)
                bytes[at] += copy_size(members, database, n);
        }
    }
}

void
placement_incoming(const struct layout *layout, const struct placement_nodes *members,
                   uint64_t *bytes_out)
{
    memset(bytes_out, 0, members->count * sizeof(*bytes_out));
    for (uint32_t i = 0; i < layout->database_count; i++)
        incoming_add(&layout->databases[i], members, bytes_out);
}

/* The copies of the planner's own database are counted later, as their slots are given out. */
static void
space_collect(struct planner *planner, const struct layout *layout,
              const struct placement_nodes *members)
{
    uint64_t incoming[LAYOUT_NODES_MAX] = {0};

    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        if (database != planner->database)
            incoming_add(database, members, incoming);
        for (uint32_t n = 0; n < database->partition_count; n++) {
            uint32_t target = candidate_find(planner, database->partitions[n].move.to);

            if (target != NONE)
                planner->nodes[target].receiving = true;
        }
    }
    for (uint32_t i = 0; i < planner->count; i++)
        planner->nodes[i].incoming = incoming[placement_index(members, planner->nodes[i].id)];
    for (uint32_t n = 0; n < planner->database->partition_count; n++)
        planner->sizes[n] = copy_size(members, planner->database, n);
}

/* The free space that the node needs to take a slot of partition n. */
static uint64_t
space_needed(const struct planner *planner, uint32_t n, uint32_t node)
{
    if (planner->movable == LEADERS || layout_ids_have(planner->database->partitions[n].nodes,
                                                       planner->copies, planner->nodes[node].id))
        return 0;
    return planner->sizes[n];
}

static bool
has_space(const struct planner *planner, uint32_t n, uint32_t node)
{
    const struct candidate *candidate = &planner->nodes[node];

    return candidate->incoming + planner->sizes[n] <= candidate->free_bytes ||
           space_needed(planner, n, node) == 0;
}

/* ---- quotas ---- */

/* A zone whose weight asks for more than one copy of everything is full.  The other zones divide
 * what is left. */
static void
shares_compute(struct planner *planner)
{
    struct candidate *end = planner->nodes + planner->count;
    uint64_t weight = 0, copies = planner->copies;

    for (const struct candidate *node = planner->nodes; node < end; node++)
        weight += node->weight;
    for (struct candidate *zone = planner->nodes; zone < end;) {
        if (zone->zone_full || zone->zone_weight * copies <= weight) {
            zone++;
            continue;
        }
        FTK_ASSERT(copies > 1 && zone->zone_weight < weight);
        zone->zone_full = true;
        weight -= zone->zone_weight;
        copies--;
        zone = planner->nodes;
    }
    for (struct candidate *node = planner->nodes; node < end; node++) {
        const struct candidate *zone = &planner->nodes[node->zone];
        double part = zone->zone_full ? 1.0 / zone->zone_weight : (double)copies / (double)weight;

        node->share = part * node->weight * planner->database->partition_count;
    }
}

/* A share is rounded up first where that avoids a move, or makes up for other databases. */
static void
quotas_compute(struct planner *planner)
{
    struct candidate *end = planner->nodes + planner->count;
    double other_load = 0;
    uint32_t given = 0;

    for (struct candidate *node = planner->nodes; node < end; node++) {
        node->quota = (uint32_t)(node->share + EPSILON);
        planner->nodes[node->zone].zone_quota += node->quota;
        given += node->quota;
        other_load += node->other_load;
    }
    FTK_ASSERT(given <= planner->slots);
    for (; given < planner->slots; given++) {
        struct candidate *best = NULL;
        double best_need = 0;

        for (struct candidate *node = planner->nodes; node < end; node++) {
            double need = node->share * (1 + other_load / planner->slots) - node->quota -
                          node->other_load + (node->load > node->quota ? 1.001 : 0);

            if (node->quota < node->share - EPSILON && (best == NULL || need > best_need) &&
                planner->nodes[node->zone].zone_quota < planner->database->partition_count) {
                best = node;
                best_need = need;
            }
        }
        FTK_ASSERT(best != NULL);
        best->quota++;
        planner->nodes[best->zone].zone_quota++;
    }
}

/* ---- slots ---- */

static uint32_t
partition_of_slot(const struct planner *planner, uint32_t slot)
{
    return planner->movable == LEADERS ? slot : slot / planner->copies;
}

static uint32_t *
holder_of(struct planner *planner, uint32_t slot)
{
    return planner->movable == LEADERS ? &planner->leaders[slot] : &planner->holders[slot];
}

static bool
has_data(const struct planner *planner, uint32_t n, uint32_t node)
{
    return layout_hosts(planner->database, &planner->database->partitions[n],
                        planner->nodes[node].id, NULL);
}

/* The lowest cost wins.  A node wins in proportion to its weight. */
static double
cost_of(const struct planner *planner, uint32_t n, uint32_t node)
{
    uint8_t key[8];
    uint64_t hash;

    if (planner->movable != LEADERS && has_data(planner, n, node))
        return 0;
    ftk_put_le32(key, planner->database->id + n);
    ftk_put_le32(key + 4, planner->nodes[node].id);
    hash = ftk_checksum(key, sizeof(key), 0);
    return -log(((double)(hash >> 12) + 0.5) / 0x1p52) / planner->nodes[node].weight;
}

static bool
may_take(const struct planner *planner, uint32_t slot, uint32_t node)
{
    uint32_t first = partition_of_slot(planner, slot) * planner->copies;

    if (planner->movable == LEADERS)
        return layout_ids_have(planner->holders + first, planner->copies, node);
    for (uint32_t other = first; other < first + planner->copies; other++) {
        if (other != slot && planner->holders[other] != NONE &&
            planner->nodes[planner->holders[other]].zone == planner->nodes[node].zone)
            return false;
    }
    return true;
}

static void
slot_give(struct planner *planner, uint32_t slot, uint32_t node)
{
    uint32_t *holder = holder_of(planner, slot), n = partition_of_slot(planner, slot);

    FTK_ASSERT(node < planner->count && node != *holder);
    FTK_ASSERT(*holder == NONE || planner->nodes[*holder].load > 0);
    if (*holder != NONE) {
        planner->nodes[*holder].load--;
        planner->nodes[*holder].incoming -= space_needed(planner, n, *holder);
    }
    planner->nodes[node].load++;
    planner->nodes[node].incoming += space_needed(planner, n, node);
    *holder = node;
}

static void
slot_fill(struct planner *planner, uint32_t slot)
{
    uint32_t best = NONE, best_excess = 0;
    double best_cost = 0;

    for (uint32_t i = 0; i < planner->count; i++) {
        const struct candidate *node = &planner->nodes[i];
        uint32_t excess = node->load >= node->quota ? node->load - node->quota + 1 : 0;
        double cost;

        excess += node->down ? planner->slots : 0;
        excess += has_space(planner, slot / planner->copies, i) ? 0 : 3 * planner->slots;
        if ((best != NONE && excess > best_excess) || !may_take(planner, slot, i))
            continue;
        cost = cost_of(planner, slot / planner->copies, i);
        if (best == NONE || excess < best_excess || cost < best_cost) {
            best = i;
            best_excess = excess;
            best_cost = cost;
        }
    }
    FTK_ASSERT(best != NONE);
    slot_give(planner, slot, best);
}

/* ---- chains ---- */

/* A chain changes each partition once, so that the check of each step stays true. */
static bool
may_pass(struct planner *planner, uint32_t slot, uint32_t node)
{
    uint32_t n = partition_of_slot(planner, slot);

    if (*holder_of(planner, slot) != node || planner->database->partitions[n].pinned ||
        (planner->movable == FREE_SLOTS && has_data(planner, n, node)))
        return false;
    for (uint32_t via; (via = planner->nodes[node].via) != NONE; node = *holder_of(planner, via)) {
        if (partition_of_slot(planner, via) == n)
            return false;
    }
    return true;
}

/* Queue the nodes that could take a slot from `from`.  Returns the best that is below its quota,
 * or NONE. */
static uint32_t
chain_extend(struct planner *planner, uint32_t from, uint32_t *queue, uint32_t *queued)
{
    uint32_t slots = planner->slots / (planner->movable == LEADERS ? planner->copies : 1);
    uint32_t best = NONE;
    double best_cost = 0;

    for (uint32_t slot = 0; slot < slots; slot++) {
        uint32_t n = partition_of_slot(planner, slot);

        if (!may_pass(planner, slot, from))
            continue;
        for (uint32_t i = 0; i < planner->count; i++) {
            struct candidate *node = &planner->nodes[i];
            double cost;

            if (node->seen || (node->down && planner->movable != LEADERS) ||
                !may_take(planner, slot, i) || !has_space(planner, n, i))
                continue;
            if (node->load >= node->quota) {
                node->seen = true;
                node->via = slot;
                queue[(*queued)++] = i;
            } else if (cost = cost_of(planner, n, i), best == NONE || cost < best_cost) {
                node->via = slot;
                best = i;
                best_cost = cost;
            }
        }
    }
    return best;
}

/* Take one slot from a node that exceeds its quota.  Returns false if no chain allows that. */
static bool
chain_pass(struct planner *planner)
{
    uint32_t queue[LAYOUT_NODES_MAX], queued = 0, end = NONE;

    for (uint32_t i = 0; i < planner->count; i++) {
        struct candidate *node = &planner->nodes[i];

        node->via = NONE;
        node->seen = node->load > node->quota;
        if (node->seen)
            queue[queued++] = i;
    }
    for (uint32_t next = 0; end == NONE && next < queued; next++)
        end = chain_extend(planner, queue[next], queue, &queued);
    if (end == NONE)
        return false;
    FTK_ASSERT(planner->nodes[end].load < planner->nodes[end].quota);
    for (uint32_t slot; (slot = planner->nodes[end].via) != NONE;) {
        uint32_t before = *holder_of(planner, slot);

        FTK_ASSERT(has_space(planner, partition_of_slot(planner, slot), end));
        slot_give(planner, slot, end);
        end = before;
    }
    /* The chain began at a node above its quota, so each pass lowers the total excess. */
    FTK_ASSERT(planner->nodes[end].load >= planner->nodes[end].quota);
    return true;
}

static void
chains_pass(struct planner *planner)
{
    while (chain_pass(planner))
        continue;
}

/* ---- the plan ---- */

/* A move in flight has taken an unknown part of its target's free space.  So that node keeps its
 * planned copies, which are checked again when its moves have ended. */
static bool
may_keep(const struct planner *planner, uint32_t slot, uint32_t node)
{
    uint32_t n = partition_of_slot(planner, slot);

    return node != NONE && may_take(planner, slot, node) &&
           (has_space(planner, n, node) || planner->nodes[node].receiving ||
            planner->database->partitions[n].pinned);
}

static void
copies_plan(struct planner *planner, enum placement_goal goal)
{
    FTK_ASSERT(planner->copies > 0);
    memset(planner->holders, 0xff, planner->slots * sizeof(planner->holders[0]));
    for (uint32_t n = 0, slot = 0; n < planner->database->partition_count; n++) {
        const uint32_t *planned = planner->database->partitions[n].planned;

        for (uint32_t i = 0; i < planner->copies; i++, slot++) {
            uint32_t node = candidate_find(planner, planned[i]);

            if (may_keep(planner, slot, node))
                slot_give(planner, slot, node);
        }
    }
    shares_compute(planner);
    quotas_compute(planner);
    for (uint32_t slot = 0; slot < planner->slots; slot++) {
        if (planner->holders[slot] == NONE)
            slot_fill(planner, slot);
    }
    chains_pass(planner);
    planner->movable = ALL_SLOTS;
    if (goal == PLACEMENT_BALANCE)
        chains_pass(planner);
}

static uint32_t
leader_choose(const struct planner *planner, const uint32_t *holders)
{
    uint32_t best = holders[0];

    for (uint32_t i = 1; i < planner->copies; i++) {
        const struct candidate *node = &planner->nodes[holders[i]], *other = &planner->nodes[best];

        if (node->load + node->other_leads < other->load + other->other_leads)
            best = holders[i];
    }
    return best;
}

/* A node leads its share of the partitions that it has, rounded up or down. */
static void
leaders_plan(struct planner *planner)
{
    struct candidate *end = planner->nodes + planner->count;
    uint32_t count = planner->database->partition_count;

    planner->movable = LEADERS;
    memset(planner->leaders, 0xff, count * sizeof(planner->leaders[0]));
    for (struct candidate *node = planner->nodes; node < end; node++) {
        node->share = (double)node->load / planner->copies;
        node->load = 0;
    }
    for (uint32_t n = 0; n < count; n++) {
        uint32_t node = candidate_find(planner, planner->database->partitions[n].leader);

        if (node != NONE && may_take(planner, n, node))
            slot_give(planner, n, node);
    }
    for (uint32_t n = 0; n < count; n++) {
        if (planner->leaders[n] == NONE)
            slot_give(planner, n,
                      leader_choose(planner, planner->holders + (size_t)n * planner->copies));
    }
    for (struct candidate *node = planner->nodes; node < end; node++)
        node->quota = (uint32_t)(node->share + 1 - EPSILON);
    chains_pass(planner);
    for (struct candidate *node = planner->nodes; node < end; node++)
        node->quota = (uint32_t)(node->share + EPSILON);
    chains_pass(planner);
}

/* Every partition has its copies in different zones, and one of them leads. */
static void
plan_assert(const struct planner *planner)
{
    for (uint32_t n = 0; n < planner->database->partition_count; n++) {
        const uint32_t *holders = planner->holders + (size_t)n * planner->copies;

        for (uint32_t i = 0; i < planner->copies; i++) {
            FTK_ASSERT(holders[i] < planner->count);
            for (uint32_t k = 0; k < i; k++)
                FTK_ASSERT(planner->nodes[holders[k]].zone != planner->nodes[holders[i]].zone);
        }
        FTK_ASSERT(layout_ids_have(holders, planner->copies, planner->leaders[n]));
    }
}

ftk_status
placement_plan(const struct layout *layout, struct layout_database *database,
               const struct placement_nodes *members, enum placement_goal goal)
{
    struct planner *planner = NULL;
    uint32_t zones;
    ftk_status rc;

    FTK_ASSERT(members->count <= LAYOUT_NODES_MAX);
    FTK_ASSERT(database->partition_count <= PARTITIONS_MAX &&
               database->copies <= PARTITION_COPIES_MAX);
    FTK_TRY(FTK_NEW(&planner));
    planner->database = database;
    planner->copies = database->copies;
    planner->slots = database->partition_count * database->copies;
    zones = candidates_collect(planner, layout, members);
    if (zones < database->copies)
        FTK_TRY(FTK_FAIL(FTK_STATE,
                         "database %s needs %" PRIu32 " zones for its copies, but the cluster "
                         "would have %" PRIu32 " (a node without a zone counts as one)",
                         database->name, database->copies, zones));
    for (uint32_t i = 0; i < layout->database_count; i++) {
        if (&layout->databases[i] != database)
            others_count(planner, &layout->databases[i]);
    }
    space_collect(planner, layout, members);
    copies_plan(planner, goal);
    leaders_plan(planner);
    plan_assert(planner);
    for (uint32_t n = 0; n < database->partition_count; n++) {
        struct layout_partition *partition = &database->partitions[n];

        for (uint32_t i = 0; i < database->copies; i++)
            partition->planned[i] = planner->nodes[planner->holders[n * database->copies + i]].id;
        partition->leader = planner->nodes[planner->leaders[n]].id;
    }
out:
    ftk_free(planner);
    return rc;
}

ftk_status
placement_found(const struct layout *layout, struct layout_database *database,
                const struct placement_nodes *members)
{
    ftk_status rc = placement_plan(layout, database, members, PLACEMENT_BALANCE);

    for (uint32_t n = 0; rc == FTK_OK && n < database->partition_count; n++) {
        struct layout_partition *partition = &database->partitions[n];

        FTK_ASSERT(partition->nodes[0] == 0 && partition->revision == 0);
        memcpy(partition->nodes, partition->planned, sizeof(partition->nodes));
        memcpy(partition->founders, partition->planned, sizeof(partition->nodes));
    }
    return rc;
}

/* ---- moves ---- */

bool
placement_is_up(const struct placement_nodes *members, uint32_t id)
{
    uint32_t at = placement_index(members, id);

    return at < members->count && !members->down[at];
}

struct layout_move
placement_next_move(const struct layout *layout, const struct layout_database *database,
                    const struct layout_partition *partition, const struct placement_nodes *members)
{
    uint64_t size = members->size_of != NULL
                        ? copy_size(members, database, (uint32_t)(partition - database->partitions))
                        : 0;
    struct layout_move best = {0};
    int best_rank = -1;

    FTK_ASSERT(partition->move.to == 0);
    for (uint32_t i = 0; i < database->copies; i++) {
        uint32_t to = partition->planned[i];

        if (layout_ids_have(partition->nodes, database->copies, to) ||
            !placement_is_up(members, to) ||
            size > members->free_bytes[placement_index(members, to)])
            continue;
        for (uint32_t k = 0; k < database->copies; k++) {
            uint32_t from = partition->nodes[k];
            int rank = 0;

            if (layout_ids_have(partition->planned, database->copies, from))
                continue;
            /* A move that would put a second copy into a zone comes last. */
            for (uint32_t other = 0; other < database->copies; other++)
                rank += other == k || !placement_same_zone(layout, partition->nodes[other], to);
            rank = 2 * rank + !placement_is_up(members, from);
            if (rank > best_rank) {
                best = (struct layout_move){.from = from, .to = to};
                best_rank = rank;
            }
        }
    }
    return best;
}

void
placement_move_begin(struct layout_partition *partition, struct layout_move move)
{
    FTK_ASSERT(partition->move.to == 0 && move.to != 0);
    FTK_ASSERT(move.from != 0 && move.from != move.to && !move.cancelled);
    partition->move = move;
    partition->revision++;
}

bool
placement_move_review(const struct layout_database *database, struct layout_partition *partition)
{
    if (partition->move.to == 0 || partition->move.cancelled ||
        layout_ids_have(partition->planned, database->copies, partition->move.to))
        return false;
    partition->move.cancelled = true;
    partition->revision++;
    return true;
}

void
placement_move_end(const struct layout_database *database, struct layout_partition *partition,
                   bool moved, uint64_t term, uint64_t index)
{
    FTK_ASSERT(partition->move.to != 0);
    for (uint32_t i = 0; moved && i < database->copies; i++) {
        if (partition->nodes[i] != partition->move.from)
            continue;
        partition->nodes[i] = partition->move.to;
        partition->since[i] = partition->revision - partition->move.cancelled;
    }
    FTK_ASSERT(layout_ids_have(partition->nodes, database->copies, partition->move.to) == moved);
    FTK_ASSERT(layout_ids_have(partition->nodes, database->copies, partition->move.from) != moved);
    partition->move = (struct layout_move){0};
    partition->floor_term = term;
    partition->floor_index = index;
}
