/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_admin.c -- forms and changes a cluster that has a partitioned database.
 *
 * A change is a list of steps.  Each step is proposed to the cluster's leader until that leader
 * shows its result.  No step waits for the moves that it causes, so plans overlap.
 */
#include <stdio.h>
#include <string.h>

#include "protocol/partitions/partition_route.h"
#include "tests/sim/cluster/sim_partitioned.h"

enum step_kind { JOIN, REMOVE, ZONE, PLAN, CREATE, CREATE_PLAIN, DROP, ALTER };

struct step {
    enum step_kind kind;
    struct sim_host *host; /* JOIN, ZONE */
    uint32_t id;           /* REMOVE; JOIN: the member that it replaces, or 0 */
    struct node_plan_change plan;
    uint32_t partitions, copies; /* CREATE */
};

struct sim_admin {
    struct ftk_buffer steps, dismissed; /* struct step; bool by id */
    bool polling, altering, altered;
    uint64_t sequence;
};

static void on_poll(struct sim *sim, void *subject, uint64_t tag);

static void
step_add(struct sim *sim, struct step step)
{
    struct sim_admin *admin = sim->partitioned->admin;

    ftk_buffer_add(&admin->steps, &step, sizeof(step));
    if (!admin->polling)
        sim_after(sim, 1, on_poll, NULL, 0);
    admin->polling = true;
}

static const struct members *
members_of(const struct sim_host *leader)
{
    struct node_group_status status;

    node_group_status(leader->node, 1, &status);
    return status.members_committed;
}

static const struct member *
member_on(const struct members *members, const struct sim_host *host)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (memcmp(members->at[i].uuid, host->uuid, sizeof(host->uuid)) == 0)
            return &members->at[i];
    }
    return NULL;
}

static bool *
dismissal(struct sim *sim, uint32_t id)
{
    return sim_element(&sim->partitioned->admin->dismissed, sizeof(bool), id);
}

bool
sim_admin_has_dismissed(const struct sim_host *host)
{
    return *dismissal(host->sim, host->id);
}

/* ---- steps: each returns whether it is over ---- */

/* Returns whether the proposal was refused for a reason that faults or other changes explain. */
static bool
is_refused(struct sim_host *leader, ftk_status status, const char *what)
{
    SIM_TRACE(leader->sim, leader, "is asked to %s: %s", what,
              status == FTK_OK ? "begun" : ftk_error_last()->text);
    if (status != FTK_OK && status != FTK_INUSE && status != FTK_STATE)
        sim_fail(leader->sim, "h%u cannot %s: %s", leader->number, what, ftk_error_last()->text);
    return status == FTK_STATE;
}

/* The machine of a removed member becomes a spare. */
static bool
has_left(struct sim_host *leader, uint32_t id)
{
    struct sim_host *host = sim_host_with_id(leader->sim, id);

    if (!members_has_removed(members_of(leader), id))
        return false;
    if (host != NULL && host != leader)
        sim_host_wipe(host);
    return host != leader;
}

static bool
join_step(struct sim_host *leader, const struct step *step)
{
    struct node_change change = {.kind = NODE_JOIN, .group = 1, .member.replaces = step->id};
    struct sim *sim = leader->sim;
    uint32_t id;

    if (step->host->disk == NULL)
        sim_host_start(step->host);
    if (member_on(members_of(leader), step->host) != NULL) {
        if (step->id != 0 && !has_left(leader, step->id))
            return false;
        sim->counters[step->id != 0 ? SIM_PART_REPLACEMENTS : SIM_JOINS]++;
        return true;
    }
    if (step->host->node == NULL)
        return false;
    memcpy(change.member.uuid, step->host->uuid, MEMBERS_UUID_BYTES);
    snprintf(change.member.peer_address, MEMBERS_ADDRESS_MAX, "%s", step->host->address);
    snprintf(change.member.client_address, MEMBERS_ADDRESS_MAX, "%s", step->host->address);
    *dismissal(sim, step->id) = step->id != 0;
    (void)is_refused(leader, node_change(leader->node, &change, &id), "add a node");
    return false;
}

static bool
remove_step(struct sim_host *leader, const struct step *step)
{
    struct node_change change = {.kind = NODE_REMOVE, .group = 1, .member.id = step->id};
    ftk_status rc;
    uint32_t id;

    if (has_left(leader, step->id)) {
        leader->sim->counters[SIM_PART_REMOVALS]++;
        return true;
    }
    rc = node_change(leader->node, &change, &id);
    *dismissal(leader->sim, step->id) |= rc == FTK_OK;
    return is_refused(leader, rc, "remove a node");
}

static ftk_status
plan_propose(struct sim_host *leader, const struct node_plan_change *change)
{
    struct layout result;
    ftk_status rc = node_plan_change(leader->node, change, &result);

    layout_release(&result);
    return rc;
}

static bool
zone_step(struct sim_host *leader, const struct step *step)
{
    struct node_plan_change change = {.kind = NODE_PLAN_NODE, .sets_zone = true, .balances = true};

    change.node = member_on(members_of(leader), step->host)->id;
    snprintf(change.zone, sizeof(change.zone), "z%u", sim_zone(step->host));
    if (strcmp(layout_node_get(node_layout(leader->node), change.node).zone, change.zone) == 0)
        return true;
    if (node_member_status(leader->node, change.node).pending > 0)
        return false; /* a node that is not reachable yet would get no copies */
    (void)is_refused(leader, plan_propose(leader, &change), "set a zone");
    return false;
}

/* Nothing depends on these, so one that is lost is not repeated. */
static bool
plan_step(struct sim_host *leader, const struct step *step)
{
    ftk_status rc = plan_propose(leader, &step->plan);

    leader->sim->counters[SIM_PART_DRAINS] += rc == FTK_OK && step->plan.draining;
    return is_refused(leader, rc, "change the plan") || rc == FTK_OK;
}

static bool
create_step(struct sim_host *leader, struct step *step)
{
    struct layout_database wish = {.name = "shop",
                                   .nonce = 1 + sim_below(leader->sim, UINT32_MAX),
                                   .partition_count = step->partitions,
                                   .copies = step->copies};

    if (layout_find(node_layout(leader->node), "shop") != NULL)
        return true;
    if (is_refused(leader, node_partitions_create(leader->node, &wish), "create the database"))
        step->copies -= step->copies > 1;
    return false;
}

static bool
plain_step(struct sim_host *leader)
{
    struct catalog_database wish = {.name = "plain", .nonce = 1}, entry;

    if (catalog_find(node_catalog(leader->node), wish.name, &entry))
        return true;
    (void)is_refused(leader, node_database_create(leader->node, &wish), "create a plain database");
    return false;
}

static bool
drop_step(struct sim_host *leader)
{
    const struct layout_database *database = layout_find(node_layout(leader->node), "shop");

    if (database != NULL)
        (void)is_refused(leader, node_database_drop(leader->node, database->id), "drop it");
    return database == NULL;
}

static void
on_altered(void *context, struct sim_host *from, struct ftk_span reply, bool sent)
{
    struct sim_value head = reply.size > 0 ? sim_value_next(&reply) : (struct sim_value){0};
    struct sim_admin *admin = context;
    struct ftk_span address;

    (void)sent;
    SIM_TRACE(from->sim, from, "replies to ALTER: %.*s", (int)head.text.size,
              head.text.size > 0 ? (const char *)head.text.bytes : "");
    admin->altering = false;
    admin->altered = head.type == '*';
    if (head.type == '-' && route_classify(head.text, &address) == ROUTE_ERROR)
        sim_fail(from->sim, "h%u refuses the schema: %.*s", from->number, (int)head.text.size,
                 (const char *)head.text.bytes);
}

static bool
alter_step(struct sim_host *leader)
{
    struct sim_admin *admin = leader->sim->partitioned->admin;
    struct sim_message message = {
        .place = SIM_OUTSIDE, .to = leader, .commands = 1, .context = admin, .done = on_altered};

    leader->sim->partitioned->altered = admin->altered ? leader->sim->now : UINT64_MAX;
    if (admin->altered) {
        admin->altered = false;
        admin->sequence++;
        return true;
    }
    if (admin->altering)
        return false;
    sim_command_add(&message.bytes,
                    "KILN.ONCE admin %llu KILN.DB ALTER shop CONTAINER item CONTAINER note "
                    "FIELD owner int FIELD n int PARTITIONKEY item owner%s%s",
                    (unsigned long long)admin->sequence + 1,
                    leader->sim->plan.bank.unique ? " UNIQUE note one_receipt n" : "",
                    leader->sim->plan.compressed
                        ? " COMPRESS item ON COMPRESS note ON KEYCOMPRESS keys ON"
                        : "");
    admin->altering = true;
    (void)sim_exchange_begin(leader->sim, message);
    return false;
}

static bool
step_run(struct sim_host *leader, struct step *step)
{
    switch (step->kind) {
    case JOIN: return join_step(leader, step);
    case REMOVE: return remove_step(leader, step);
    case ZONE: return zone_step(leader, step);
    case PLAN: return plan_step(leader, step);
    case CREATE: return create_step(leader, step);
    case CREATE_PLAIN: return plain_step(leader);
    case DROP: return drop_step(leader);
    default: return alter_step(leader);
    }
}

static void
on_poll(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_admin *admin = sim->partitioned->admin;
    struct sim_host *leader = sim_cluster_leader(sim);
    bool is_over = leader != NULL && step_run(leader, (struct step *)(void *)admin->steps.bytes);

    if (is_over)
        ftk_buffer_consume(&admin->steps, sizeof(struct step));
    if (leader != NULL)
        sim_host_wake(leader);
    admin->polling = admin->steps.size > 0;
    if (admin->polling)
        sim_after(sim, is_over ? 1 : sim_spread(&sim->random, 2 * SIM_MS, 50 * SIM_MS), on_poll,
                  subject, tag);
}

/* ---- changes ---- */

static void
join_add(struct sim *sim, struct sim_host *host)
{
    step_add(sim, (struct step){.kind = JOIN, .host = host});
    if (sim->plan.partitioned.zones > 0)
        step_add(sim, (struct step){.kind = ZONE, .host = host});
    else
        step_add(sim, (struct step){.kind = PLAN, .plan.kind = NODE_PLAN_REBALANCE});
}

static void
create_add(struct sim *sim, uint32_t partitions)
{
    step_add(sim, (struct step){.kind = CREATE,
                                .partitions = partitions,
                                .copies = sim->plan.partitioned.copies});
    step_add(sim, (struct step){.kind = ALTER});
}

/* The zones are set last, so the first 16 nodes all vote, and a 17th raises the version. */
void
sim_admin_form(struct sim *sim)
{
    sim->partitioned->admin = sim_new(sizeof(struct sim_admin));
    sim->hosts[0].founder = true;
    sim_host_start(&sim->hosts[0]);
    for (uint32_t i = 1; i < sim->plan.nodes; i++) {
        step_add(sim, (struct step){.kind = JOIN, .host = &sim->hosts[i]});
        if (sim->plan.partitioned.plain_after == i)
            step_add(sim, (struct step){.kind = CREATE_PLAIN});
    }
    for (uint32_t i = 0; i < sim->plan.nodes && sim->plan.partitioned.zones > 0; i++)
        step_add(sim, (struct step){.kind = ZONE, .host = &sim->hosts[i]});
}

void
sim_admin_create(struct sim *sim)
{
    create_add(sim, sim->plan.partitioned.partitions);
}

/* `like` may be NULL; otherwise the spare is in its zone.  NULL: there is none. */
static struct sim_host *
spare_find(struct sim *sim, const struct sim_host *like)
{
    struct sim_host *spare = NULL;
    uint32_t seen = 0;

    SIM_EACH_HOST(sim, host)
    {
        if (host->disk == NULL &&
            (like == NULL || sim->plan.partitioned.zones == 0 ||
             sim_zone(host) == sim_zone(like)) &&
            sim_chance(sim, ++seen))
            spare = host;
    }
    return spare;
}

/* Every group must keep a quorum without the node. */
static bool
may_wipe(struct sim_host *leader, const struct layout_database *database)
{
    const struct members *members = members_of(leader);

    for (uint32_t i = 0; i < members->count; i++) {
        if (node_member_status(leader->node, members->at[i].id).pending > 0)
            return false;
    }
    return database->copies >= 3 && members_voters(members) >= 3;
}

static void
pin_choose(struct sim_host *leader, const struct layout_database *database,
           struct node_plan_change *plan)
{
    const struct members *members = members_of(leader);
    struct sim *sim = leader->sim;
    uint32_t first = sim_below(sim, members->count);

    plan->kind = NODE_PLAN_PIN;
    plan->name = (struct partition_name){"shop", sim_below(sim, database->partition_count), 0};
    plan->node_count = sim_chance(sim, 4) ? 0 : database->copies;
    for (uint32_t i = 0; i < plan->node_count; i++)
        plan->nodes[i] = members->at[(first + i) % members->count].id;
}

static void
plan_add(struct sim_host *leader, const struct layout_database *database, enum sim_change change,
         uint32_t id)
{
    struct node_plan_change plan = {.kind = NODE_PLAN_NODE, .node = id, .balances = true};
    const struct layout *layout = node_layout(leader->node);
    struct sim *sim = leader->sim;

    if (change == SIM_CHANGE_DRAIN) {
        for (uint32_t i = 0; i < layout->node_count; i++) {
            if (layout->nodes[i].draining && sim_chance(sim, 2) &&
                members_find(members_of(leader), layout->nodes[i].id) != NULL)
                plan.node = layout->nodes[i].id;
        }
        plan.sets_draining = true;
        plan.draining = !layout_node_get(layout, plan.node).draining;
    } else if (change == SIM_CHANGE_WEIGHT) {
        plan.weight = (uint32_t)sim_spread(&sim->random, 10, 1000);
    } else if (change == SIM_CHANGE_PIN) {
        pin_choose(leader, database, &plan);
    } else {
        plan.kind = sim_chance(sim, 2) ? NODE_PLAN_CANCEL : NODE_PLAN_REBALANCE;
    }
    step_add(sim, (struct step){.kind = PLAN, .plan = plan});
}

void
sim_admin_begin(struct sim *sim, enum sim_change change)
{
    struct sim_host *leader = sim_cluster_leader(sim), *host, *spare;
    const struct layout_database *database;
    const struct members *members;
    uint32_t id;

    if (leader == NULL || !sim_admin_idle(sim))
        return;
    database = layout_find(node_layout(leader->node), "shop");
    members = members_of(leader);
    id = members->at[sim_below(sim, members->count)].id;
    host = sim_host_with_id(sim, id);
    SIM_TRACE(sim, host, "is chosen for change %d", (int)change);
    if (change == SIM_CHANGE_ADD && (spare = spare_find(sim, NULL)) != NULL) {
        join_add(sim, spare);
    } else if (change == SIM_CHANGE_REMOVE && members->count > 3) {
        step_add(sim, (struct step){.kind = REMOVE, .id = id});
    } else if (change == SIM_CHANGE_REPLACE && host != NULL &&
               (spare = spare_find(sim, host)) != NULL) {
        step_add(sim, (struct step){.kind = JOIN, .host = spare, .id = id});
    } else if (change == SIM_CHANGE_WIPE && host != NULL && may_wipe(leader, database)) {
        sim->counters[SIM_PART_WIPES]++;
        sim_host_wipe(host);
        step_add(sim, (struct step){.kind = JOIN, .host = host, .id = id});
    } else if (change == SIM_CHANGE_RECREATE) {
        step_add(sim, (struct step){.kind = DROP});
        create_add(sim, 1 + sim_below(sim, sim->plan.partitioned.partitions));
    } else if (change >= SIM_CHANGE_DRAIN) {
        plan_add(leader, database, change, id);
    }
}

bool
sim_admin_idle(struct sim *sim)
{
    return !sim->partitioned->admin->polling;
}

void
sim_admin_release(struct sim *sim)
{
    ftk_buffer_release(&sim->partitioned->admin->steps);
    ftk_buffer_release(&sim->partitioned->admin->dismissed);
    ftk_free(sim->partitioned->admin);
}
