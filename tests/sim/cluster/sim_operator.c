/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_operator.c -- who forms the cluster and changes its members.
 *
 * It has up to two tasks at a time.  It asks any node that takes itself for the leader, again and
 * again, as an operator must whose request may be lost; only to see that a task is done does it
 * look at the oracle.  It destroys a disk only where the other members can do without it.
 */
#include <stdio.h>
#include <string.h>

#include "tests/sim/cluster/simulator.h"

enum { TASKS = 2 };

struct sim_task {
    bool busy;
    uint32_t to_form;        /* hosts that are still to join a new cluster */
    struct sim_host *joiner; /* or NULL */
    uint32_t leaver;         /* an id, or 0 */
    bool alone;              /* no other task begins beside it */
    bool regrets;            /* the joiner is removed again as soon as it is a member */
    uint32_t promoted;       /* the id of a read replica that is to vote; or 0 */
};

static void form(struct sim *sim, struct sim_host *host, uint32_t to_form);

static const struct member *
member_on(const struct members *members, const struct sim_host *host)
{
    for (uint32_t i = 0; i < members->count; i++)
        if (memcmp(members->at[i].uuid, host->uuid, sizeof(host->uuid)) == 0)
            return &members->at[i];
    return NULL;
}

uint32_t
sim_member_hosts(struct sim *sim)
{
    uint32_t hosts = 0;

    for (uint32_t i = 0; i < SIM_HOSTS; i++)
        hosts |= (uint32_t)(member_on(sim_members(sim, 1), &sim->hosts[i]) != NULL) << i;
    return hosts;
}

static bool
is_done(struct sim *sim, const struct sim_task *task)
{
    SIM_EACH_GROUP (sim, group) {
        const struct members *members = sim_members(sim, group);

        if (members->count == 0 || members_voters(members) != members->count ||
            (task->joiner != NULL && member_on(members, task->joiner) == NULL) ||
            (task->leaver != 0 && !members_has_removed(members, task->leaver)))
            return false;
    }
    return true;
}

static void
ask(struct sim *sim, const struct node_change *change)
{
    uint32_t first = sim_below(sim, SIM_HOSTS), id = 0;

    for (uint32_t i = 0; i < SIM_HOSTS; i++) {
        struct sim_host *host = &sim->hosts[(first + i) % SIM_HOSTS];
        ftk_status rc = FTK_OK;

        if (!sim_host_runs(host) || host->id == 0 || !node_has_group(host->node, change->group) ||
            node_leader(host->node, change->group) != host->id)
            continue;
        rc = node_change(host->node, change, &id);
        SIM_TRACE(sim, host, "is asked for change %d of member %u %s: %s", (int)change->kind,
                  change->member.id, change->member.peer_address,
                  rc == FTK_OK ? "begun" : ftk_error_last()->text);
        sim->counters[SIM_TRANSFERS] += rc == FTK_OK && change->kind == NODE_TRANSFER;
        sim_host_wake(host);
        return;
    }
}

static struct node_change
join_of(const struct sim_host *joiner, uint32_t replaces)
{
    struct node_change change = {.kind = NODE_JOIN, .group = 1, .member.replaces = replaces};

    memcpy(change.member.uuid, joiner->uuid, MEMBERS_UUID_BYTES);
    snprintf(change.member.peer_address, MEMBERS_ADDRESS_MAX, "%s", joiner->address);
    snprintf(change.member.client_address, MEMBERS_ADDRESS_MAX, "%s", joiner->address);
    return change;
}

static void
on_poll(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_task *task = subject;
    struct node_change change = {.kind = NODE_REMOVE, .group = 1, .member.id = task->leaver};
    const struct member *joined =
        task->joiner ? member_on(sim_members(sim, 1), task->joiner) : NULL;

    (void)tag;
    if (task->regrets && joined != NULL) {
        *task = (struct sim_task){.busy = true, .alone = true, .leaver = joined->id};
        change.member.id = task->leaver;
    }
    if (is_done(sim, task)) {
        SIM_TRACE(sim, NULL, "the change is done");
        sim->counters[SIM_JOINS] += task->joiner != NULL && task->leaver == 0;
        sim->counters[SIM_REPLACEMENTS] += task->joiner != NULL && task->leaver != 0;
        sim->counters[SIM_REMOVALS] += task->joiner == NULL && task->leaver != 0;
        task->busy = false;
        if (task->to_form > 0)
            form(sim, &sim->hosts[sim->plan.nodes - task->to_form], task->to_form - 1);
        return;
    }
    if (task->joiner != NULL)
        change = join_of(task->joiner, task->leaver);
    if (task->promoted != 0)
        change = (struct node_change){.kind = NODE_ROLE, .group = 1, .member.id = task->promoted};
    if (task->joiner != NULL ? task->joiner->node != NULL : change.member.id != 0)
        ask(sim, &change);
    sim_after(sim, sim_spread(&sim->random, 5 * SIM_MS, 200 * SIM_MS), on_poll, task, 0);
}

static struct sim_task *
begin(struct sim *sim, struct sim_host *joiner, uint32_t leaver)
{
    struct sim_task *task = &sim->tasks[sim->tasks[0].busy];

    FTK_ASSERT(!task->busy);
    if (joiner != NULL)
        sim_host_start(joiner);
    SIM_TRACE(sim, joiner, "a change begins: %s, member %u leaves",
              joiner != NULL ? "it joins" : "none joins", leaver);
    *task = (struct sim_task){.busy = true, .joiner = joiner, .leaver = leaver};
    sim_after(sim, 1, on_poll, task, 0);
    return task;
}

static void
form(struct sim *sim, struct sim_host *host, uint32_t to_form)
{
    struct sim_task *task = begin(sim, host, 0);

    task->to_form = to_form;
    task->alone = true;
}

void
sim_operator_join(struct sim *sim, struct sim_host *host, uint32_t replaces)
{
    begin(sim, host, replaces);
}

void
sim_operator_remove(struct sim *sim, uint32_t id)
{
    begin(sim, NULL, id);
}

void
sim_operator_form(struct sim *sim)
{
    sim->hosts[0].founder = true;
    sim_host_start(&sim->hosts[0]);
    form(sim, NULL, sim->plan.nodes - 1);
}

/* A machine that is no member, with an empty disk.  Until then one that was removed runs on. */
static struct sim_host *
spare_host(struct sim *sim)
{
    uint32_t members = sim_member_hosts(sim), number = sim_below(sim, SIM_HOSTS);

    for (const struct sim_task *task = sim->tasks; task < sim->tasks + TASKS; task++)
        if (task->busy && task->joiner != NULL)
            members |= 1u << task->joiner->number;
    FTK_ASSERT(members != SIM_ALL);
    while (members >> number & 1)
        number = (number + 1) % SIM_HOSTS;
    sim_host_wipe(&sim->hosts[number]);
    return &sim->hosts[number];
}

static uint32_t
some_member(struct sim *sim)
{
    const struct members *members = sim_members(sim, 1);
    struct sim_host *leader = sim_leader(sim, 1);

    if (leader != NULL && members_find(members, leader->id) != NULL && sim_chance(sim, 3))
        return leader->id;
    return members->at[sim_below(sim, members->count)].id;
}

/* A second task is about other members than the first, and leaves enough members and machines. */
static void
change_hastily(struct sim *sim, const struct sim_task *first)
{
    uint32_t count = sim_members(sim, 1)->count, id = some_member(sim);
    bool removes = count >= 4 && sim_chance(sim, 2);

    if (first->alone || id == first->leaver || sim_host_of(sim, id) == first->joiner)
        return;
    if (removes)
        begin(sim, NULL, id);
    else if (count <= sim->plan.nodes)
        begin(sim, spare_host(sim), sim_chance(sim, 2) ? id : 0);
}

/* The host joins as a read replica, or is demoted to one.  Later it is promoted or removed. */
static void
on_read_replica_poll(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_task *task = subject;
    const struct member *member = member_on(sim_members(sim, 1), task->joiner);
    struct node_change change = join_of(task->joiner, 0);
    bool settled = member != NULL;

    SIM_EACH_GROUP (sim, group)
        settled = settled && members_is_settled(sim_members(sim, group), member->id, true);
    if (settled) {
        sim->counters[SIM_DB_READ_REPLICAS]++;
        task->joiner = NULL;
        *(sim_chance(sim, 2) ? &task->promoted : &task->leaver) = member->id;
        sim_after(sim, sim_spread(&sim->random, SIM_MS, 3 * SIM_SECOND), on_poll, task, 0);
        return;
    }
    if (member != NULL)
        change = (struct node_change){.kind = NODE_ROLE, .group = 1, .member.id = member->id};
    change.member.read_replica = true;
    if (task->joiner->node != NULL)
        ask(sim, &change);
    sim_after(sim, sim_spread(&sim->random, 5 * SIM_MS, 200 * SIM_MS), on_read_replica_poll, task,
              tag);
}

static void
read_replica_begin(struct sim *sim, struct sim_host *host)
{
    sim_host_start(host);
    SIM_TRACE(sim, host, "is to become a read replica");
    sim->tasks[0] = (struct sim_task){.busy = true, .alone = true, .joiner = host};
    sim_after(sim, 1, on_read_replica_poll, &sim->tasks[0], 0);
}

void
sim_operator_change(struct sim *sim)
{
    uint32_t count = sim_members(sim, 1)->count, nodes = sim->plan.nodes;
    struct sim_task *task = NULL;

    if (!sim_operator_idle(sim)) {
        if (!sim->tasks[1].busy)
            change_hastily(sim, &sim->tasks[0]);
        return;
    }
    if (sim->plan.database.programs > 0 && count <= nodes + 1 && sim_chance(sim, 3)) {
        read_replica_begin(sim, count >= nodes && sim_chance(sim, 2)
                                    ? sim_host_of(sim, some_member(sim))
                                    : spare_host(sim));
        return;
    }
    if (count <= nodes + 1 && sim_chance(sim, 3)) {
        task = begin(sim, spare_host(sim), some_member(sim));
    } else if (count > nodes || (count + 1 >= nodes && sim_chance(sim, count == nodes ? 2 : 4))) {
        task = begin(sim, NULL, some_member(sim));
    } else {
        task = begin(sim, spare_host(sim), 0);
        task->alone = task->regrets = sim_chance(sim, 4);
    }
    if (sim_chance(sim, 4))
        change_hastily(sim, task);
}

void
sim_operator_wipe(struct sim *sim)
{
    struct sim_host *host = NULL;
    uint32_t id = 0;

    if (!sim_operator_idle(sim) || sim_members(sim, 1)->count < 3 ||
        (sim->plan.database.programs > 0 && !sim_database_is_on_all_members(sim)))
        return;
    id = some_member(sim);
    host = sim_host_of(sim, id);
    SIM_TRACE(sim, host, "loses its disk");
    sim->counters[SIM_WIPES]++;
    sim_host_wipe(host);
    if (sim_chance(sim, 2))
        sim_host_start(host);
    if (sim_chance(sim, 4))
        begin(sim, NULL, id)->alone = true;
    else
        begin(sim, sim_chance(sim, 2) ? host : spare_host(sim), id)->alone = true;
}

void
sim_operator_transfer(struct sim *sim, uint32_t group, uint32_t id)
{
    ask(sim, &(struct node_change){.kind = NODE_TRANSFER, .group = group, .member.id = id});
}

bool
sim_operator_idle(struct sim *sim)
{
    return !sim->tasks[0].busy && !sim->tasks[1].busy;
}

void
sim_operator_open(struct sim *sim)
{
    sim->tasks = sim_new(TASKS * sizeof(*sim->tasks));
}

void
sim_operator_close(struct sim *sim)
{
    ftk_free(sim->tasks);
}
