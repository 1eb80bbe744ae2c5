/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_splits.c -- the bank's splits, and the faults that are aimed at them. */
#include "protocol/partitions/partition_route.h"
#include "tests/sim/cluster/sim_bank.h"

#define WATCH (2 * SIM_MS)

enum { PARTITIONS_ENOUGH = 7 }; /* a seed with more is slow, and most of them are empty */

/* ---- the operator ---- */

/* Nothing depends on a command, so one that is lost is not repeated. */
static void
on_answered(void *context, struct sim_host *from, struct ftk_span reply, bool sent)
{
    struct sim_value head = reply.size > 0 ? sim_value_next(&reply) : (struct sim_value){0};
    struct ftk_span address;

    (void)context;
    (void)sent;
    if (head.type == '-' && route_classify(head.text, &address) == ROUTE_ERROR)
        sim_fail(from->sim, "h%u refuses to change a split: %.*s", from->number,
                 (int)head.text.size, (const char *)head.text.bytes);
}

void
sim_split_ask(struct sim *sim, uint32_t partition)
{
    struct sim_message message = {
        .place = SIM_OUTSIDE, .to = sim_cluster_leader(sim), .commands = 1, .done = on_answered};

    if (message.to == NULL)
        return;
    if (partition == PARTITION_NONE)
        sim_command_add(&message.bytes, "KILN.CLUSTER PLAN SPLIT shop CANCEL");
    else
        sim_command_add(&message.bytes, "KILN.CLUSTER PLAN SPLIT shop.%u", partition);
    SIM_TRACE(sim, message.to, "is asked to split partition %d", (int)partition);
    (void)sim_exchange_begin(sim, message);
}

static void
on_cancel(struct sim *sim, void *subject, uint64_t tag)
{
    (void)subject;
    (void)tag;
    if (!sim->calm)
        sim_split_ask(sim, PARTITION_NONE);
}

static void
on_split(struct sim *sim, void *subject, uint64_t tag)
{
    const struct layout_database *database = sim_partitioned_database(sim);

    if (sim->calm)
        return;
    if (database != NULL && database->partition_count < PARTITIONS_ENOUGH)
        sim_split_ask(sim, sim_below(sim, database->partition_count));
    sim_after(sim, 1 + sim_below(sim, 2 * sim->plan.bank.split_gap), on_split, subject, tag);
}

/* ---- faults ---- */

static void
on_strike(struct sim *sim, void *subject, uint64_t group)
{
    struct sim_host *leader = sim_cluster_leader(sim);

    (void)subject;
    SIM_EACH_HOST(sim, host)
    {
        if (sim_host_runs(host) && host->id != 0 && node_has_group(host->node, (uint32_t)group) &&
            node_leader(host->node, (uint32_t)group) == host->id)
            leader = host;
    }
    if (leader != NULL && !sim->calm)
        sim_outage_follow(leader);
}

/* A stage has begun.  Cancel the split, or strike the leader of one of the groups concerned. */
static void
stage_disturb(struct sim *sim, const struct layout_database *database)
{
    const struct layout_split *split = &database->split;
    const uint32_t groups[] = {1, layout_group(database, split->source), split->successors[0].group,
                               split->successors[1].group};
    const uint64_t delay = sim_spread(&sim->random, 100, (split->seals ? 30 : 300) * SIM_MS);

    if (sim_chance(sim, 6))
        sim_after(sim, delay, on_cancel, NULL, 0);
    if (sim_chance(sim, 4))
        sim_after(sim, delay, on_strike, NULL, groups[sim_below(sim, 4)]);
}

static void
on_watch(struct sim *sim, void *subject, uint64_t tag)
{
    const struct layout_database *database = sim_partitioned_database(sim);
    struct sim_split *last = &sim->bank->split, now = *last;

    if (database != NULL)
        now =
            (struct sim_split){.id = database->split.runs ? database->split.successors[0].group : 0,
                               .seals = database->split.runs && database->split.seals,
                               .partitions = database->partition_count};
    if (last->id != 0 && now.id != last->id && now.partitions == last->partitions)
        sim->counters[last->seals ? SIM_BANK_UNSEALS : SIM_BANK_CANCELS]++;
    if (now.id != last->id || now.seals != last->seals) {
        SIM_TRACE(sim, NULL, "the split is %u%s, with %u partitions", now.id,
                  now.seals ? " and seals" : "", now.partitions);
        if (now.id != 0 && database != NULL)
            stage_disturb(sim, database);
    }
    *last = now;
    if (!sim->calm)
        sim_after(sim, WATCH, on_watch, subject, tag);
    else
        last->id = 0;
}

void
sim_splits_start(struct sim *sim)
{
    if (sim->plan.bank.split_gap == 0)
        return;
    sim_after(sim, sim_below(sim, sim->plan.bank.split_gap), on_split, NULL, 0);
    sim_after(sim, WATCH, on_watch, NULL, 0);
}
