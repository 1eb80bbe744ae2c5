/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_partitioned.c -- plans and runs of clusters with a partitioned database. */
#include "tests/sim/cluster/sim_partitioned.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/node/frame_format.h"

#define PACE (50 * SIM_MS)
#define IDLE_SECONDS 3

/* ---- the parts of a run ---- */

static void
on_frame(struct sim_host *host, struct sim_host *to, struct ftk_span bytes)
{
    struct sim_traffic *traffic = &host->sim->partitioned->traffic[host->number];
    struct frame frame;

    traffic->frames++;
    traffic->bytes += bytes.size;
    if (bytes.bytes[5] != FRAME_REFUSE)
        return;
    FTK_ASSERT(frame_decode(bytes, &frame) == FTK_OK);
    if (frame.reason == FRAME_OLD_COPY || memmem(bytes.bytes, bytes.size, "consensus:", 10) ||
        memmem(bytes.bytes, bytes.size, "malformed", 9))
        sim_fail(host->sim, "h%u refuses h%u: %.*s", host->number, to->number,
                 (int)frame.bytes.size, (const char *)frame.bytes.bytes);
}

static void
release(struct sim *sim)
{
    sim_exchanges_release(sim);
    sim_routers_release(sim);
    sim_admin_release(sim);
    sim_layouts_release(sim);
    ftk_buffer_release(&sim->partitioned->ledger);
    ftk_free(sim->partitioned);
}

/* Larger clusters take longer to form and to move their copies. */
void
sim_partitioned_await(struct sim *sim, bool (*holds)(struct sim *sim), const char *what)
{
    uint64_t pace = sim->plan.nodes > 2 * MEMBERS_MAX ? 5 * PACE : PACE;

    if (!sim_run_until(sim, holds, pace, (60 + sim->plan.nodes) * SIM_SECOND) && !sim_failed(sim))
        sim_fail(sim, "all is healed, but %s", what != NULL ? what : sim_layouts_unrest(sim));
    if (pace > PACE)
        printf("[%.1f simulated seconds, %.0f s of CPU]\n", (double)sim->now / SIM_SECOND,
               sim_thread_seconds()); /* a test without output is ended as hung */
    fflush(stdout);
}

static bool
is_at_rest(struct sim *sim)
{
    return sim_layouts_unrest(sim) == NULL;
}

void
sim_partitioned_await_rest(struct sim *sim)
{
    sim_partitioned_await(sim, is_at_rest, NULL);
}

const struct layout_database *
sim_partitioned_database(struct sim *sim)
{
    const struct sim_host *leader = sim_cluster_leader(sim);

    return leader != NULL ? layout_find(node_layout(leader->node), "shop") : NULL;
}

static bool
copies_are_equal(struct sim *sim)
{
    return sim_partitioned_database(sim) != NULL &&
           sim_ledger_check_copies(sim, sim_partitioned_database(sim));
}

void
sim_partitioned_begin(struct sim *sim)
{
    sim->partitioned = sim_new(sizeof(*sim->partitioned));
    sim_admin_form(sim);
    sim_partitioned_await(sim, sim_admin_idle, "the cluster is not formed");
    sim_admin_create(sim);
    if (!sim->plan.early_faults)
        sim_partitioned_await(sim, sim_admin_idle, "the database is not created");
}

static void
heal(struct sim *sim)
{
    sim_faults_heal(sim);
    sim_partitioned_await(sim, sim_admin_idle, "a change does not end");
    sim->partitioned->routing = false;
    sim_partitioned_await(sim, sim_routers_idle, "an operation does not end");
    sim_partitioned_await_rest(sim);
}

static void
audit(struct sim *sim)
{
    const struct layout_database *database = sim_partitioned_database(sim);
    uint32_t zone = sim_zone(&sim->hosts[sim_below(sim, sim->plan.nodes)]);

    if (sim_failed(sim))
        return;
    for (uint32_t n = 0; n < database->partition_count; n++)
        sim->counters[SIM_PART_MOVES] += database->partitions[n].revision;
    sim_routers_audit(sim, database);
    if (sim->plan.loses_minority && sim_layouts_survive_a_zone(sim))
        sim_outage_lose_zone(sim, zone);
    sim_partitioned_await(sim, sim_routers_idle, "a partition does not serve");
    sim_partitioned_await(sim, copies_are_equal,
                          "the copies of a partition differ, or the cluster has no leader");
    sim_ledger_check_histories(sim);
}

static void
play(struct sim *sim)
{
    const struct sim_plan *plan = &sim->plan;

    SIM_TRACE(sim, NULL, "%u nodes, %u zones, %u partitions of %u copies, outages %#x, changes %#x",
              plan->nodes, plan->partitioned.zones, plan->partitioned.partitions,
              plan->partitioned.copies, plan->faults, plan->partitioned.changes);
    sim->counters[SIM_PART_LARGE_RUNS] += plan->nodes > MEMBERS_MAX;
    sim_partitioned_begin(sim);
    sim_routers_start(sim);
    sim_outages_start(sim);
    sim_run_for(sim, plan->duration);
    if (!sim_failed(sim))
        heal(sim);
    audit(sim);
}

/* ---- a large cluster ---- */

static void
spread_print(struct sim *sim, const char *what, uint64_t *values, uint64_t divisor)
{
    uint64_t leader = values[sim_cluster_leader(sim)->number];

    qsort(values, sim->plan.nodes, sizeof(*values), ftk_u64_order);
    printf("%-42s %9" PRIu64 " %9" PRIu64 " %9" PRIu64 "\n", what,
           values[sim->plan.nodes / 2] / divisor, values[sim->plan.nodes - 1] / divisor,
           leader / divisor);
}

static void
idle_report(struct sim *sim)
{
    static const char *const labels[] = {"frames sent per second",
                                         "bytes sent per second",
                                         "turns per second",
                                         "microseconds of turns per second",
                                         "links",
                                         "copies"};
    struct sim_traffic *traffic = sim->partitioned->traffic;
    uint64_t values[6][SIM_HOSTS_MAX];

    sim_run_for(sim, 22 * sim_election_time(sim)); /* links that are not needed close */
    memset(traffic, 0, sizeof(sim->partitioned->traffic));
    sim->partitioned->timing = true;
    sim_run_for(sim, IDLE_SECONDS * SIM_SECOND);
    sim->partitioned->timing = false;
    if (sim_failed(sim) || !is_at_rest(sim)) {
        sim_fail(sim, "the idle cluster is not at rest");
        return;
    }
    for (uint32_t i = 0; i < sim->plan.nodes; i++) {
        struct node_status status;

        node_status(sim->hosts[i].node, &status);
        values[0][i] = traffic[i].frames;
        values[1][i] = traffic[i].bytes;
        values[2][i] = traffic[i].turns;
        values[3][i] = traffic[i].turn_ns / 1000;
        values[4][i] = status.links;
        values[5][i] = layout_load(node_layout(sim->hosts[i].node), status.id).hosted;
    }
    printf("\n%u idle nodes, %u partitions of %u copies; the catalog has %zu bytes\n",
           sim->plan.nodes, sim->plan.partitioned.partitions, sim->plan.partitioned.copies,
           node_catalog(sim_cluster_leader(sim)->node).size);
    printf("%-42s %9s %9s %9s\n", "per node", "median", "maximum", "leader");
    for (int row = 0; row < 6; row++)
        spread_print(sim, labels[row], values[row], row < 4 ? IDLE_SECONDS : 1);
}

uint64_t
sim_partitioned_moves(struct sim *sim)
{
    const struct layout_database *database = sim_partitioned_database(sim);
    uint64_t count = 0;

    for (uint32_t n = 0; database != NULL && n < database->partition_count; n++)
        count += database->partitions[n].revision;
    return count;
}

/* One change at a time, under load. */
static void
change_report(struct sim *sim, enum sim_change change, const char *what)
{
    const struct sim_host *leader = sim_cluster_leader(sim);
    uint64_t began = sim->now, moves = sim_partitioned_moves(sim), bytes;

    if (sim_failed(sim))
        return;
    bytes = sim->partitioned->traffic[leader->number].bytes;
    sim_admin_begin(sim, change);
    sim_partitioned_await(sim, sim_admin_idle, "a change does not end");
    sim_run_for(sim, SIM_SECOND);
    sim_partitioned_await_rest(sim);
    printf("%s: %" PRIu64 " moves in %.1f s; the cluster's leader sends %" PRIu64 " KiB\n", what,
           sim_partitioned_moves(sim) - moves, (double)(sim->now - began) / SIM_SECOND,
           (sim->partitioned->traffic[leader->number].bytes - bytes) >> 10);
    fflush(stdout);
}

static void
play_large(struct sim *sim)
{
    sim_partitioned_begin(sim);
    sim_routers_start(sim);
    sim->partitioned->routing = false;
    sim_partitioned_await_rest(sim);
    idle_report(sim);
    change_report(sim, SIM_CHANGE_ADD, "adding a node");
    change_report(sim, SIM_CHANGE_DRAIN, "draining a node");
    change_report(sim, SIM_CHANGE_WIPE, "replacing a lost node");
    sim_routers_resume(sim);
    sim_outages_start(sim);
    sim_run_for(sim, sim->plan.duration);
    if (!sim_failed(sim))
        heal(sim);
    audit(sim);
}

/* ---- plans ---- */

#define OWNER(player)                                                                              \
    {                                                                                              \
        .play = (player), .release = release, .open = sim_server_open, .close = sim_server_close,  \
        .turn = sim_server_turn, .pump = sim_server_pump, .observe = sim_layouts_observe,          \
        .frame = on_frame, .may_be_removed = sim_admin_has_dismissed                               \
    }

static uint32_t
below(struct ftk_random *random, uint32_t bound)
{
    return (uint32_t)ftk_random_below(random, bound);
}

/* Each plan has about half of these kinds, and at least one. */
static uint32_t
some_kinds(struct ftk_random *random, uint32_t count)
{
    return below(random, 1u << count) | 1u << below(random, count);
}

static void
shape_draw(struct ftk_random *random, struct sim_plan *plan)
{
    static const uint32_t copies[] = {3, 3, 3, 3, 3, 3, 3, 3, 3, 1, 2, 5};

    plan->nodes = below(random, 16) == 0 ? MEMBERS_MAX + below(random, 4) : 3 + below(random, 5);
    plan->hosts = plan->nodes + 3;
    plan->partitioned.zones = below(random, 3) == 0 ? 0 : 3 + (below(random, 4) == 0);
    plan->partitioned.partitions = 1 + below(random, 5);
    plan->partitioned.copies = copies[below(random, sizeof(copies) / sizeof(copies[0]))];
    plan->partitioned.keys = 2 + below(random, 12);
    if (below(random, plan->nodes >= MEMBERS_MAX ? 2 : 8) == 0)
        plan->partitioned.plain_after = below(random, 2) == 0 ? plan->nodes - 1 : 2;
}

/* The speeds, budgets and frame faults are those of a run with a replicated database. */
struct sim_plan
sim_plan_partitioned(uint64_t seed)
{
    static const struct sim_owner owner = OWNER(play);
    struct sim_plan plan = sim_plan_draw_database(seed);
    struct ftk_random generator, *random = &generator;
    uint64_t election = plan.node.election_ms * SIM_MS;

    ftk_random_seed(random, seed ^ 0x9a97);
    plan.owner = &owner;
    plan.partitioned.is_drawn = true;
    plan.database.programs = 0;
    plan.rest = below(random, 4) == 0 ? plan.rest : 0;
    shape_draw(random, &plan);
    plan.clients = 2 + below(random, 5);
    plan.duration = sim_spread(random, 20, 50) * election;
    plan.think = plan.duration * plan.clients / sim_spread(random, 60, 400);
    plan.faults = some_kinds(random, SIM_OUTAGES);
    plan.partitioned.changes = some_kinds(random, SIM_CHANGES);
    plan.partitioned.change_gap = sim_spread(random, election, 8 * election);
    plan.partitioned.aim = below(random, 2) == 0 ? (uint32_t)sim_spread(random, 8, 60) : 0;
    plan.partitioned.resets = below(random, 2) == 0 ? (uint32_t)sim_spread(random, 5, 50) : 0;
    plan.partitioned.refreshes = below(random, 2) == 0 ? (uint32_t)sim_spread(random, 1, 20) : 0;
    return plan;
}

struct sim_plan
sim_plan_large(uint64_t seed, uint32_t nodes, uint32_t partitions)
{
    static const struct sim_owner owner = OWNER(play_large);
    struct sim_plan plan = sim_plan_quiet(seed, nodes);

    plan.owner = &owner;
    plan.hosts = nodes + 3;
    plan.turn_delay = SIM_MS / 2;
    plan.clients = 32;
    plan.duration = 12 * SIM_SECOND;
    plan.fault_gap = SIM_SECOND;
    plan.faults = ((1u << SIM_OUTAGES) - 1) & ~(1u << SIM_OUTAGE_BLACKOUT);
    plan.loses_minority = true;
    plan.partitioned.zones = 5;
    plan.partitioned.partitions = partitions;
    plan.partitioned.copies = 3;
    plan.partitioned.keys = SIM_PARTITIONED_KEYS_MAX;
    plan.partitioned.changes = ((1u << SIM_CHANGES) - 1) & ~(1u << SIM_CHANGE_RECREATE);
    plan.partitioned.change_gap = SIM_SECOND;
    plan.partitioned.resets = 200;
    return plan;
}
