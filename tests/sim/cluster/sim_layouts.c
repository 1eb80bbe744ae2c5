/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_layouts.c -- the oracle of runs with a partitioned database: Raft's safety
 * in every group, and whether the nodes have what the catalog says.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "replication/database/databases.h"
#include "tests/sim/cluster/sim_partitioned.h"

struct history {
    struct ftk_buffer leaders; /* by term: the host's number + 1 */
    struct ftk_buffer terms;   /* by index: that of the committed entry, or 0 */
};

static struct history *
history_of(struct sim *sim, uint32_t group)
{
    return sim_element(&sim->partitioned->groups, sizeof(struct history), group);
}

/* ---- events ---- */

static void
on_elected(struct sim_host *host, const struct node_event *event)
{
    uint32_t *leader =
        sim_element(&history_of(host->sim, event->group)->leaders, sizeof(*leader), event->term);

    if (*leader != 0 && *leader != host->number + 1)
        sim_fail(host->sim, "h%u and h%u both lead group %u in term %" PRIu64, host->number,
                 *leader - 1, event->group, event->term);
    *leader = host->number + 1;
    host->sim->counters[SIM_ELECTIONS]++;
}

static void
on_committed(struct sim_host *host, const struct node_event *event)
{
    uint64_t *term =
        sim_element(&history_of(host->sim, event->group)->terms, sizeof(*term), event->index);

    if (*term != 0 && *term != event->term)
        sim_fail(host->sim,
                 "h%u has entry %" PRIu64 " of group %u with term %" PRIu64 ", not %" PRIu64,
                 host->number, event->index, event->group, event->term, *term);
    *term = event->term;
}

void
sim_layouts_observe(void *context, const struct node_event *event)
{
    static const char *const words[] = {"is elected", "appends", "commits", "applies", "restores"};
    struct sim_host *host = context;
    bool is_change = event->kind == NODE_APPENDED &&
                     (event->type == MACHINE_NOTE || event->type == MACHINE_CATALOG);
    bool is_snapshot = event->kind == NODE_RESTORED && event->index > 1 && host->node != NULL;

    if (host->torn != NULL) /* what a process does after the moment of its crash never happened */
        return;
    SIM_TRACE(host->sim, host, "group %u: %s index %" PRIu64 " term %" PRIu64 "%s", event->group,
              words[event->kind], event->index, event->term,
              !is_change                    ? ""
              : event->type == MACHINE_NOTE ? ", a configuration"
                                            : ", a catalog");
    sim_mix(host->sim, event->index << 12 | host->number << 4 | event->kind);
    if (event->kind == NODE_ELECTED)
        on_elected(host, event);
    else if (event->kind != NODE_APPENDED)
        on_committed(host, event);
    host->sim->counters[SIM_PART_SNAPSHOTS] += is_snapshot && event->group != 1;
    if (is_change || is_snapshot)
        sim_outage_aim(host);
}

void
sim_layouts_release(struct sim *sim)
{
    for (uint32_t id = 0; id < sim->partitioned->groups.size / sizeof(struct history); id++) {
        ftk_buffer_release(&history_of(sim, id)->leaders);
        ftk_buffer_release(&history_of(sim, id)->terms);
    }
    ftk_buffer_release(&sim->partitioned->groups);
}

uint32_t
sim_layouts_group_end(struct sim *sim)
{
    return (uint32_t)(sim->partitioned->groups.size / sizeof(struct history));
}

struct sim_host *
sim_cluster_leader(struct sim *sim)
{
    struct ftk_buffer *leaders = &history_of(sim, 1)->leaders;
    struct sim_host *host;
    uint32_t number;

    if (leaders->size == 0)
        return NULL;
    memcpy(&number, leaders->bytes + leaders->size - sizeof(number), sizeof(number));
    host = &sim->hosts[number - 1];
    return sim_host_runs(host) && host->id != 0 && node_leader(host->node, 1) == host->id &&
                   node_catalog_is_current(host->node)
               ? host
               : NULL;
}

struct sim_host *
sim_host_with_id(struct sim *sim, uint32_t id)
{
    SIM_EACH_HOST(sim, host)
    {
        if (host->id == id)
            return host;
    }
    return NULL;
}

/* ---- a cluster at rest ---- */

static char unrest[256];

#define UNREST(...) (snprintf(unrest, sizeof(unrest), __VA_ARGS__), unrest)

/* Whether the loss of any one zone leaves a quorum of these voters. */
static bool
survives_a_zone(struct sim *sim, const struct members *members)
{
    uint32_t counts[SIM_HOSTS_MAX] = {0}, voters = members_voters(members);

    for (const struct member *member = members->at; member < members->at + members->count;
         member++) {
        if (member->voter && 2 * ++counts[sim_zone(sim_host_with_id(sim, member->id))] >= voters)
            return false;
    }
    return true;
}

/* Three or five vote.  They are not drained, and survive a zone, if the other nodes allow that. */
static const char *
voters_unrest(struct sim *sim, const struct layout *layout, const struct members *members)
{
    uint32_t counts[SIM_HOSTS_MAX] = {0}, voters = members_voters(members);
    uint32_t usable = 0, zones = 0, spread = 0, drained_voters = 0;
    bool five;

    for (const struct member *member = members->at; member < members->at + members->count;
         member++) {
        uint32_t *count = &counts[sim_zone(sim_host_with_id(sim, member->id))];

        if (member->leaving || member->replaces != 0 || member->voter == member->standby)
            return UNREST("node %u does not reach its role in the first group", member->id);
        if (layout_node_get(layout, member->id).draining) {
            drained_voters += member->voter;
            continue;
        }
        usable++;
        zones += ++*count == 1;
        spread += *count <= 2;
    }
    five = zones >= 3 ? spread >= 5 : usable >= 5;
    if (voters != (five ? 5 : 3) || drained_voters != (usable < 3 ? 3 - usable : 0))
        return UNREST("the first group has %u voters, of which %u are drained", voters,
                      drained_voters);
    return zones >= 3 && !survives_a_zone(sim, members) ? "the voters do not survive a zone" : NULL;
}

static bool
has_caught_up(const struct node_group_status *status)
{
    return status->leader != 0 && !status->fetching && status->applied.index == status->last;
}

static const char *
partition_unrest(struct sim *sim, const struct layout *layout,
                 const struct layout_database *database, uint32_t n)
{
    const struct layout_partition *partition = &database->partitions[n];
    struct node_group_status status;

    if (partition->wants_split || layout_is_source(database, n))
        return UNREST("partition %u does not finish its split", n);
    if (layout_moves_left(database, partition) > 0 || partition->move.to != 0)
        return UNREST("partition %u does not finish its moves (now from node %u to node %u)", n,
                      partition->move.from, partition->move.to);
    for (uint32_t i = 0; i < database->copies; i++) {
        uint32_t id = partition->nodes[i];
        struct sim_host *host = sim_host_with_id(sim, id);

        if (host == NULL || host->node == NULL ||
            !node_has_group(host->node, layout_group(database, n)) ||
            layout_node_get(layout, id).draining)
            return UNREST("node %u lacks its copy of partition %u, or is draining", id, n);
        node_group_status(host->node, layout_group(database, n), &status);
        if (!has_caught_up(&status) || status.members->count != database->copies)
            return UNREST("node %u does not catch up with partition %u", id, n);
        for (uint32_t k = 0; k < database->copies; k++) {
            if (!members_is_voter(status.members, partition->nodes[k]))
                return UNREST("node %u does not vote in partition %u", partition->nodes[k], n);
            if (k < i && sim_zone(sim_host_with_id(sim, partition->nodes[k])) == sim_zone(host))
                return UNREST("partition %u has two copies in one zone", n);
        }
        if (status.leader != partition->leader)
            return UNREST("node %u leads partition %u instead of node %u", status.leader, n,
                          partition->leader);
    }
    return NULL;
}

static ftk_status
directory_count(void *context, const char *name)
{
    (void)name;
    ++*(uint32_t *)context;
    return FTK_OK;
}

/* An unpartitioned database is on every node, and has the voters of the first group. */
static bool
follows_first_group(struct sim_host *host, uint32_t group, const struct members *members)
{
    struct node_group_status status;

    node_group_status(host->node, group, &status);
    for (uint32_t i = 0; i < members->count; i++) {
        if (!members_is_settled(status.members, members->at[i].id, !members->at[i].voter))
            return false;
    }
    return has_caught_up(&status) && status.members->count == members->count;
}

static const char *
host_unrest(struct sim_host *host, const struct sim_host *leader, const struct members *members)
{
    struct ftk_span catalog = node_catalog(leader->node);
    uint32_t expected = layout_load(node_layout(leader->node), host->id).hosted, found = 0;
    struct catalog_database plain;
    struct ftk_dir *dir = NULL;

    if (host->node == NULL || sim_hash(node_catalog(host->node)) != sim_hash(catalog) ||
        node_leader(host->node, 1) != leader->id)
        return UNREST("h%u does not get the catalog", host->number);
    if (catalog_find(catalog, "plain", &plain)) {
        if (!follows_first_group(host, plain.id, members))
            return UNREST("the plain database on h%u does not follow", host->number);
        expected++;
    }
    if (ftk_dir_open(simdisk_disk(host->disk), "/databases", &dir) == FTK_OK)
        (void)ftk_dir_list(dir, directory_count, &found);
    ftk_dir_close(dir);
    if (found != expected)
        return UNREST("h%u stores %u databases instead of %u", host->number, found, expected);
    return NULL;
}

const char *
sim_layouts_unrest(struct sim *sim)
{
    const struct sim_host *leader = sim_cluster_leader(sim);
    const struct layout_database *database;
    struct node_group_status first;
    const struct layout *layout;
    const char *reason = NULL;

    if (leader == NULL)
        return "the cluster has no leader";
    node_group_status(leader->node, 1, &first);
    layout = node_layout(leader->node);
    database = layout_find(layout, "shop");
    for (uint32_t i = 0; i < first.members->count; i++) {
        if (sim_host_with_id(sim, first.members->at[i].id) == NULL)
            return UNREST("no host is node %u", first.members->at[i].id);
    }
    for (uint32_t n = 0; reason == NULL && n < database->partition_count; n++)
        reason = partition_unrest(sim, layout, database, n);
    for (uint32_t i = 0; reason == NULL && i < first.members->count; i++)
        reason = host_unrest(sim_host_with_id(sim, first.members->at[i].id), leader, first.members);
    if (reason == NULL && first.members != first.members_committed)
        reason = "the members keep changing";
    return reason != NULL ? reason : voters_unrest(sim, layout, first.members);
}

bool
sim_layouts_survive_a_zone(struct sim *sim)
{
    const struct sim_host *leader = sim_cluster_leader(sim);
    struct node_group_status first;

    node_group_status(leader->node, 1, &first);
    return layout_find(node_layout(leader->node), "shop")->copies >= 3 &&
           survives_a_zone(sim, first.members);
}
