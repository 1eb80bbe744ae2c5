/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_runs.c -- a run from its seed to its verdict, and campaigns of many. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tests/sim/cluster/simulator.h"
#include "tests/support/forced_layers.h"

/* Once all is healed, each thing that is waited for comes within this. */
#define PATIENCE (60 * SIM_SECOND)
#define FOR_GOOD (100 * PATIENCE)
#define PACE (20 * SIM_MS)

/* ---- plans ---- */

struct sim_plan
sim_plan_quiet(uint64_t seed, uint32_t nodes)
{
    return (struct sim_plan){.seed = seed,
                             .hosts = SIM_HOSTS,
                             .nodes = nodes,
                             .clients = 3,
                             .node = {.groups = 1, .heartbeat_ms = 50, .election_ms = 300},
                             .think = 50 * SIM_MS,
                             .net_delay = SIM_MS,
                             .disk_delay = SIM_MS,
                             .net_bytes_per_ms = 100000,
                             .socket_bytes = 1u << 20,
                             .compare = 1};
}

static bool
one_in(struct ftk_random *random, uint32_t count)
{
    return ftk_random_below(random, count) == 0;
}

/* In one plan of `plans` a chance from low to high; else never. */
static uint32_t
some_chance(struct ftk_random *random, uint32_t plans, uint32_t low, uint32_t high)
{
    return one_in(random, plans) ? (uint32_t)sim_spread(random, low, high) : 0;
}

/* Each run has only some kinds of faults, so that none is always hidden behind another (Groce and
 * others, "Swarm testing", 2012). */
static void
draw_faults(struct ftk_random *random, struct sim_plan *plan)
{
    uint32_t rarity = 2 + (uint32_t)ftk_random_below(random, 3);

    for (uint32_t fault = 0; fault < SIM_FAULTS; fault++)
        plan->faults |= (uint32_t)one_in(random, fault == SIM_FAULT_MEMBERS ? 2 : rarity) << fault;
    plan->faults |= 1u << ftk_random_below(random, SIM_FAULT_ONE_WAY);
    for (uint32_t moment = 0; moment < SIM_MOMENTS; moment++)
        plan->aims[moment] = moment == SIM_AT_COMMIT ? some_chance(random, 3, 20, 200)
                                                     : some_chance(random, 3, 2, 6);
    plan->fault_gap =
        sim_spread(random, plan->node.election_ms / 2, 5 * plan->node.election_ms) * SIM_MS;
    plan->lose = some_chance(random, 5, 10, 300);
    plan->repeat = some_chance(random, 5, 10, 300);
    plan->delay = some_chance(random, 5, 10, 300);
    plan->cuts_drop = one_in(random, 3);
    plan->skew_permille = some_chance(random, 2, 1, 300);
    plan->early_faults = one_in(random, 4);
    plan->loses_minority = one_in(random, 2);
}

struct sim_plan
sim_plan_draw(uint64_t seed)
{
    static const uint32_t nodes[] = {3, 3, 3, 3, 3, 5, 5, 7}, groups[] = {1, 1, 1, 1, 2, 3};
    struct ftk_random generator, *random = &generator;
    struct sim_plan plan;

    ftk_random_seed(random, ~seed);
    plan = sim_plan_quiet(seed, nodes[ftk_random_below(random, 8)]);
    plan.kiln = one_in(random, 16);
    plan.clients = 2 + (uint32_t)ftk_random_below(random, SIM_CLIENTS - 1);
    plan.node.groups = groups[ftk_random_below(random, 6)];
    plan.node.election_ms = one_in(random, 3) ? 150 : 300;
    plan.node.heartbeat_ms = plan.node.election_ms / (one_in(random, 2) ? 3 : 6);
    plan.node.log_bytes_max = some_chance(random, 1, 2u << 10, 128u << 10) * !one_in(random, 4);
    plan.node.log_cache_bytes = some_chance(random, 2, 1, 16u << 10);
    plan.node.snapshot_chunk_bytes = some_chance(random, 1, 32, 1u << 10) * !one_in(random, 4);
    plan.node.snapshot_bytes_per_s = some_chance(random, 3, 8u << 10, 1u << 20);
    plan.duration = sim_spread(random, 25, 100) * plan.node.election_ms * SIM_MS;
    plan.think = plan.duration * plan.clients / sim_spread(random, 150, 1200);
    plan.net_delay = sim_spread(random, 100, plan.node.election_ms * SIM_MS / 12);
    plan.disk_delay = sim_spread(random, 100, plan.node.election_ms * SIM_MS / 24);
    plan.turn_delay = some_chance(random, 3, 10, SIM_MS);
    plan.net_bytes_per_ms = sim_spread(random, 200, 100000);
    plan.socket_bytes = sim_spread(random, 1u << 10, 1u << 20);
    plan.compare = plan.kiln ? 8 : 3;
    plan.large = some_chance(random, 10, 8, 40);
    if (plan.large > 0) { /* the same troubles, at the scale of these values */
        plan.node.log_bytes_max *= 32;
        plan.node.log_cache_bytes *= 64;
        plan.node.snapshot_chunk_bytes *= 256;
        plan.node.snapshot_bytes_per_s *= 128;
        plan.net_bytes_per_ms += 10000;
    }
    plan.ordered = some_chance(random, 3, 1, 4);
    plan.watches = some_chance(random, 2, 1, 4);
    plan.rest = some_chance(random, 2, 2, 8);
    draw_faults(random, &plan);
    return plan;
}

/* Redis requests are few, and the budgets fit the size of a database's entries and snapshots. */
struct sim_plan
sim_plan_draw_database(uint64_t seed)
{
    struct ftk_random generator, *random = &generator;
    struct sim_plan plan = sim_plan_draw(seed);

    ftk_random_seed(random, seed ^ 0xdb);
    plan.kiln = false;
    plan.nodes = plan.nodes > 5 ? 3 : plan.nodes;
    plan.node.groups = plan.clients = 1;
    plan.large = plan.ordered = plan.watches = 0;
    plan.duration = sim_spread(random, 20, 50) * plan.node.election_ms * SIM_MS;
    plan.think = plan.duration / 8;
    plan.compare = 12;
    plan.database.programs = 2 + (uint32_t)ftk_random_below(random, 5);
    plan.database.think = plan.duration * plan.database.programs / sim_spread(random, 100, 400);
    plan.database.large = some_chance(random, 4, 1, 3);
    plan.database.aim = some_chance(random, 1, 6, 60) * !one_in(random, 4);
    plan.database.seeded = one_in(random, 6);
    plan.early_faults &= !plan.database.seeded;
    plan.node.log_bytes_max = some_chance(random, 1, 16u << 10, 512u << 10) * !one_in(random, 4);
    plan.node.snapshot_chunk_bytes = some_chance(random, 1, 4u << 10, 128u << 10);
    plan.node.snapshot_bytes_per_s = some_chance(random, 3, 1u << 20, 16u << 20);
    plan.net_bytes_per_ms += plan.database.large > 0 ? 10000 : 1000;
    if (one_in(random, 3)) { /* the database is often quiet */
        plan.database.think = plan.database.programs * plan.node.election_ms * SIM_MS;
        plan.duration *= 2;
    }
    return plan;
}

static struct sim_plan
plan_draw_shared(uint64_t seed)
{
    struct sim_plan plan = sim_plan_draw_database(seed);

    plan.nodes = 3;
    plan.database.shared = true;
    return plan;
}

/* ---- the end of a run ---- */

static bool
members_agree(struct sim *sim)
{
    uint32_t hosts = sim_member_hosts(sim);

    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        if (!(hosts >> host->number & 1) || host->lost)
            continue;
        SIM_EACH_GROUP (sim, group) {
            struct node_group_status status;

            if (host->node == NULL || !node_has_group(host->node, group))
                return false;
            node_group_status(host->node, group, &status);
            if (status.applied.index != sim_committed(sim, group) ||
                status.last != status.applied.index || status.leader == 0 || status.fetching)
                return false;
        }
    }
    return true;
}

static void
describe_hosts(struct sim *sim)
{
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        SIM_EACH_GROUP (sim, group) {
            struct node_group_status at;

            if (host->node == NULL || !node_has_group(host->node, group))
                continue;
            node_group_status(host->node, group, &at);
            ftk_buffer_printf(
                &sim->failure,
                "\n  h%u/%u group %u: role %d leader %u term %" PRIu64 " log %" PRIu64 "..%" PRIu64
                " durable %" PRIu64 " commit %" PRIu64 " applied %" PRIu64 "%s, members",
                host->number, host->id, group, (int)at.role, at.leader, at.term, at.first, at.last,
                at.durable, at.commit, at.applied.index, at.fetching ? " fetching" : "");
            for (uint32_t i = 0; i < at.members->count; i++)
                ftk_buffer_printf(&sim->failure, " %u%s%s%s", at.members->at[i].id,
                                  at.members->at[i].voter ? "" : "(learner)",
                                  at.members->at[i].leaving ? "(leaving)" : "",
                                  at.progress[i].connected ? "" : "(no link)");
        }
    }
}

void
sim_await(struct sim *sim, bool (*holds)(struct sim *sim), const char *what)
{
    if (sim_failed(sim) || sim_run_until(sim, holds, PACE, PATIENCE) || sim_failed(sim))
        return;
    sim_fail(sim, "all is healed, but %s", what);
    describe_hosts(sim);
}

/* For good.  A node that half works is a harder test of the others than a dead one. */
static void
lose_host(struct sim *sim, struct sim_host *host)
{
    uint32_t self = 1u << host->number, way = sim_below(sim, 8);

    SIM_TRACE(sim, host, "is lost for good, in way %u", way);
    host->lost = true;
    if (way == 2)
        sim_database_shrink(host);
    if (way == 0)
        sim_net_cut(sim, self, SIM_ALL, FOR_GOOD);
    else if (way == 1)
        sim_net_cut(sim, SIM_ALL, self, FOR_GOOD);
    else if (way == 2)
        sim_host_fill(host, true);
    else if (way == 3)
        host->stuck = true;
    else
        sim_host_halt(host, SIM_POWER);
}

static void
lose_minority(struct sim *sim)
{
    uint32_t hosts = sim_member_hosts(sim);

    for (int left = (__builtin_popcount(hosts) - 1) / 2; left > 0;) {
        struct sim_host *host = sim_chance(sim, 3) ? sim_leader(sim, 1) : NULL;

        if (host == NULL)
            host = &sim->hosts[sim_below(sim, SIM_HOSTS)];
        if ((hosts >> host->number & 1) && !host->lost) {
            lose_host(sim, host);
            left--;
        }
    }
    sim->counters[SIM_MINORITIES]++;
}

static void
must_do(struct sim *sim, uint32_t group, struct sim_command command)
{
    uint64_t end = sim->now + PATIENCE;
    int64_t result = 0;

    while (!sim_failed(sim)) {
        sim_client_do(sim, 0, NULL, group, command);
        sim_await(sim, sim_clients_idle, "a request is never answered");
        if (sim_client_result(sim, 0, &result) || sim_failed(sim))
            break;
        if (sim->now > end) {
            sim_fail(sim, "all is healed, but group %u does not serve", group);
            describe_hosts(sim);
        }
    }
}

/* No majority of the members is alive and has room. */
static bool
ought_to_be_full(struct sim *sim)
{
    uint32_t hosts = sim_member_hosts(sim);
    int roomy = 0;

    for (const struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        roomy += (hosts >> host->number & 1) && !host->lost && !host->cramped;
    return roomy <= __builtin_popcount(hosts) / 2;
}

static bool
leaders_know_their_room(struct sim *sim)
{
    for (uint32_t group = 1; group <= sim->plan.node.groups; group++) {
        struct sim_host *leader = sim_leader(sim, group);

        if (leader == NULL || node_is_full(leader->node, group) != ought_to_be_full(sim))
            return false;
    }
    return true;
}

/* Some disks are nearly full.  Those of the lost are so too if they can still say it, and else they
 * are remembered with room.  A full cluster goes on deleting and reading. */
static void
try_room(struct sim *sim)
{
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        sim_host_cramp(host, host->lost || sim_chance(sim, 2));
    sim_run_for(sim, 4 * sim->plan.node.election_ms * SIM_MS);
    sim_await(sim, leaders_know_their_room, "a leader is wrong about the room of its members");
    sim->counters[SIM_FULL_ENDS] += ought_to_be_full(sim);
    for (uint32_t group = 1; group <= sim->plan.node.groups; group++) {
        must_do(sim, group, (struct sim_command){SIM_GET, 1, 0, 0});
        must_do(sim, group,
                (struct sim_command){ought_to_be_full(sim) ? SIM_DEL : SIM_INCR, 1, 1, 0});
    }
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        sim_host_cramp(host, host->lost);
}

static void
compare_replicas(struct sim *sim, uint32_t group)
{
    uint32_t hosts = sim_member_hosts(sim);
    uint64_t first = 0;

    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        uint64_t digest = 0;

        if (!(hosts >> host->number & 1) || host->lost || sim_failed(sim))
            continue;
        if (group == SIM_DATABASE) {
            sim_database_verify(host);
            continue;
        }
        sim_model_compare(host, group, true);
        digest = sim_digest(host, group);
        if (first != 0 && digest != first)
            sim_fail(sim, "the digest of group %u on h%u differs", group, host->number);
        sim_mix(sim, first = digest);
    }
}

static void
load_stop(struct sim *sim)
{
    sim_clients_stop(sim);
    sim_database_stop(sim);
}

void
sim_finish(struct sim *sim)
{
    if (sim_failed(sim))
        return;
    sim_faults_heal(sim);
    /* Under load a member never catches up whose snapshot takes longer than the log lasts. */
    if (!sim_run_until(sim, sim_operator_idle, PACE, PATIENCE / 10))
        load_stop(sim);
    sim_await(sim, sim_operator_idle, "a change of members does not end");
    if (sim->plan.database.programs > 0)
        sim_await(sim, sim_database_is_on_all_members, "the database does not reach all members");
    if (sim->plan.loses_minority && !sim_failed(sim))
        lose_minority(sim);
    load_stop(sim);
    sim_await(sim, sim_clients_idle, "a request is never answered");
    if (sim->plan.database.programs > 0)
        sim_database_serve(sim);
    if (sim->cramps)
        try_room(sim);
    for (uint32_t group = 1; group <= sim->plan.node.groups; group++) {
        must_do(sim, group, (struct sim_command){SIM_INCR, 0, 1, 0});
        for (uint32_t key = 0; key < (sim->plan.ordered > 0 ? SIM_KEYS : SIM_KEY_ITEM); key++)
            must_do(sim, group, (struct sim_command){SIM_GET, key, 0, 0});
    }
    sim_await(sim, members_agree, "a member does not catch up");
    SIM_EACH_GROUP (sim, group)
        compare_replicas(sim, group);
    sim_clients_check(sim);
}

/* ---- runs ---- */

static char replay[512]; /* what is printed if the run dies */

static void
on_fatal_signal(int number)
{
    if (write(STDOUT_FILENO, replay, strlen(replay)) < 0)
        _exit(1);
    signal(number, SIG_DFL);
    raise(number);
}

double
sim_thread_seconds(void)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void
play(struct sim *sim)
{
    const struct sim_plan *plan = &sim->plan;

    SIM_TRACE(sim, NULL, "%u nodes, %u groups, %s, faults %#x, lose %u, repeat %u, delay %u",
              plan->nodes, plan->node.groups, plan->kiln ? "kiln" : "memory", plan->faults,
              plan->lose, plan->repeat, plan->delay);
    sim->counters[SIM_KILN_RUNS] += plan->kiln;
    sim_operator_form(sim);
    if (!plan->early_faults)
        sim_await(sim, sim_operator_idle, "the cluster is not formed");
    sim_clients_start(sim);
    if (plan->database.programs > 0)
        sim_database_start(sim);
    sim_faults_start(sim);
    sim_run_for(sim, plan->duration);
    sim_finish(sim);
}

bool
sim_run(const struct sim_plan *plan, struct sim_totals *totals)
{
    struct sim_plan drawn = sim_plan_draw(plan->seed);
    uint64_t bytes = ftk_mem_bytes();
    double began = sim_thread_seconds();
    bool passed = false;
    struct sim *sim;

    (void)test_layers_choose(plan->seed + 2, 0);
    sim = sim_open(plan);
    if (drawn.duration == plan->duration || plan->database.programs > 0 ||
        (plan->owner != NULL && plan->partitioned.is_drawn))
        snprintf(replay, sizeof(replay),
                 "replay: KILN_SIM_SEEDS=%" PRIu64 " KILN_SIM_TRACE=1 %s seeds_\n", plan->seed,
                 program_invocation_name);
    else
        snprintf(replay, sizeof(replay), "replay: KILN_SIM_TRACE=1 %s\n", program_invocation_name);
    fflush(stdout);
    signal(SIGABRT, on_fatal_signal);
    (plan->owner != NULL ? plan->owner->play : play)(sim);
    passed = !sim_failed(sim);
    if (!passed)
        printf("\nseed %" PRIu64 " fails %s\n", plan->seed, (const char *)sim->failure.bytes);
    totals->runs++;
    totals->time += sim->now;
    totals->hash = sim->hash;
    totals->dictionaries += sim->dictionaries;
    for (int i = 0; i < SIM_COUNTERS; i++)
        totals->counters[i] += sim->counters[i];
    sim_close(sim);
    test_layers_reset();
    signal(SIGABRT, SIG_DFL);
    if (passed && ftk_mem_bytes() > bytes) {
        printf("\nseed %" PRIu64 " leaks %" PRIu64 " bytes\n", plan->seed, ftk_mem_bytes() - bytes);
        passed = false;
    }
    if (!passed)
        fputs(replay, stdout);
    totals->seconds += sim_thread_seconds() - began;
    return passed;
}

#define SIM_COUNTER_TEXT(name, text) text,
static const char *const counter_texts[] = {
    SIM_COUNTER_MAP(SIM_COUNTER_TEXT) SIM_DATABASE_COUNTER_MAP(SIM_COUNTER_TEXT)
        SIM_SHARED_COUNTER_MAP(SIM_COUNTER_TEXT) SIM_PARTITIONED_COUNTER_MAP(SIM_COUNTER_TEXT)
            SIM_BANK_COUNTER_MAP(SIM_COUNTER_TEXT)};

void
sim_totals_print(const struct sim_totals *totals)
{
    double minutes = (double)totals->time / (60.0 * SIM_SECOND);

    printf("\n%" PRIu64 " runs, %.1f simulated minutes in %.1f s: %.1f minutes a second\n",
           totals->runs, minutes, totals->seconds, minutes / totals->seconds);
    for (int i = 0; i < SIM_COUNTERS; i++) {
        if (totals->counters[i] > 0)
            printf("%12" PRIu64 " %s\n", totals->counters[i], counter_texts[i]);
    }
}

/* The counters from `counter` up to `counter_end` must not stay 0. */
static bool
campaign(uint64_t first, uint64_t last, struct sim_plan (*draw)(uint64_t seed), int counter,
         int counter_end)
{
    const char *chosen = getenv("KILN_SIM_SEEDS");
    struct sim_totals totals = {0};
    bool passed = true;

    if (chosen != NULL) {
        char *end = NULL;

        first = last = strtoull(chosen, &end, 10);
        if (*end == '-')
            last = strtoull(end + 1, NULL, 10);
    }
    for (uint64_t seed = first; seed <= last && passed; seed++) {
        struct sim_plan plan = draw(seed);

        passed = sim_run(&plan, &totals);
        if (totals.runs % 500 == 0)
            putchar('.'); /* a test without output is ended as hung */
    }
    if (passed)
        sim_totals_print(&totals);
    for (int i = counter; i < counter_end && passed && chosen == NULL; i++) {
        passed = totals.counters[i] > 0;
        if (!passed)
            printf("never reached: %s\n", counter_texts[i]);
    }
    return passed;
}

bool
sim_campaign(uint64_t first, uint64_t last)
{
    return campaign(first, last, sim_plan_draw, 0, SIM_DB_COMMITS);
}

bool
sim_database_campaign(uint64_t first, uint64_t last)
{
    return campaign(first, last, sim_plan_draw_database, SIM_DB_COMMITS, SIM_LOAN_COMMITS);
}

bool
sim_shared_campaign(uint64_t first, uint64_t last)
{
    return campaign(first, last, plan_draw_shared, SIM_LOAN_COMMITS, SIM_PART_WRITES);
}

bool
sim_partitioned_campaign(struct sim_plan (*draw)(uint64_t seed), uint64_t first, uint64_t last)
{
    return campaign(first, last, draw, SIM_PART_WRITES, SIM_BANK_COMMITS);
}

bool
sim_bank_campaign(struct sim_plan (*draw)(uint64_t seed), uint64_t first, uint64_t last)
{
    return campaign(first, last, draw, SIM_BANK_COMMITS, SIM_BANK_SQL_COMMITS);
}

bool
sim_clerks_campaign(struct sim_plan (*draw)(uint64_t seed), uint64_t first, uint64_t last)
{
    return campaign(first, last, draw, SIM_BANK_SQL_COMMITS, SIM_HOLDS);
}
