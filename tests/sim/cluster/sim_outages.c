/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_outages.c -- the faults of runs with a partitioned database. */
#include "tests/sim/cluster/sim_partitioned.h"

/* From well below the time of an election to many of them. */
static uint64_t
a_while(struct sim *sim)
{
    return sim_spread(&sim->random, sim_election_time(sim) / 4, 12 * sim_election_time(sim));
}

/* Often the cluster's leader. */
static struct sim_host *
some_host(struct sim *sim)
{
    struct sim_host *host = sim_chance(sim, 4) ? sim_cluster_leader(sim) : NULL;

    while (host == NULL || host->disk == NULL)
        host = &sim->hosts[sim_below(sim, sim->plan.hosts)];
    return host;
}

/* Cut the hosts of `side` off from the others: in both directions, or in one. */
static void
split(struct sim *sim, const bool *side, bool one_way)
{
    uint64_t duration = a_while(sim);
    bool outward = sim_chance(sim, 2);

    sim->counters[SIM_PARTITIONS]++;
    for (uint32_t inner = 0; inner < sim->plan.hosts; inner++) {
        if (side[inner])
            SIM_TRACE(sim, &sim->hosts[inner], "is cut off for %u ms%s",
                      (unsigned)(duration / SIM_MS), one_way ? ", one way" : "");
        for (uint32_t outer = 0; side[inner] && outer < sim->plan.hosts; outer++) {
            if (!side[outer] && (!one_way || outward))
                sim_net_cut_pair(sim, inner, outer, duration);
            if (!side[outer] && (!one_way || !outward))
                sim_net_cut_pair(sim, outer, inner, duration);
        }
    }
}

static void
network_strike(struct sim *sim, const struct sim_host *victim, enum sim_outage outage)
{
    bool side[SIM_HOSTS_MAX] = {false};

    SIM_EACH_HOST(sim, host)
    {
        side[host->number] = host == victim || (outage == SIM_OUTAGE_SPLIT && sim_chance(sim, 2)) ||
                             (outage == SIM_OUTAGE_ZONE_CUT && sim_zone(host) == sim_zone(victim));
    }
    split(sim, side, sim_chance(sim, 4));
}

/* The victim keeps its partitions running, but its catalog grows old. */
static void
catalog_withhold(struct sim *sim, const struct sim_host *victim)
{
    const struct sim_host *leader = sim_cluster_leader(sim);

    if (leader == NULL || leader == victim)
        return;
    SIM_TRACE(sim, victim, "is cut off from the cluster's leader");
    sim_net_cut_pair(sim, leader->number, victim->number, 2 * a_while(sim));
}

static void
power_cut(struct sim *sim, const struct sim_host *victim, bool everywhere)
{
    uint64_t downtime = a_while(sim);

    sim->counters[everywhere ? SIM_BLACKOUTS : SIM_PART_ZONE_OUTAGES]++;
    SIM_EACH_HOST(sim, host)
    {
        if (everywhere || sim_zone(host) == sim_zone(victim))
            sim_host_end(host, SIM_POWER, downtime / 2 + sim_below(sim, downtime));
    }
}

static void
on_disk_freed(struct sim *sim, void *host, uint64_t tag)
{
    (void)tag;
    SIM_TRACE(sim, (struct sim_host *)host, "has free space again");
    sim_host_fill(host, false);
}

static void
disk_fill(struct sim *sim, struct sim_host *host)
{
    if (host->full || host->node == NULL)
        return;
    SIM_TRACE(sim, host, "has a full disk");
    sim_host_fill(host, true);
    sim_after(sim, 2 * a_while(sim), on_disk_freed, host, 0);
}

static void
strike(struct sim *sim, struct sim_host *host, enum sim_outage outage)
{
    switch (outage) {
    case SIM_OUTAGE_CRASH:
        sim_host_end(host, sim_chance(sim, 2) ? SIM_KILL : SIM_POWER,
                     sim_chance(sim, 3) ? 1 + sim_below(sim, 5 * SIM_MS) : a_while(sim));
        break;
    case SIM_OUTAGE_TEAR: host->tear_in = sim_spread(&sim->random, 1, 32); break;
    case SIM_OUTAGE_STOP: sim_host_retire(host); break;
    case SIM_OUTAGE_PAUSE:
        if (!sim_host_runs(host))
            break;
        SIM_TRACE(sim, host, "is paused");
        host->paused_until = sim->now + a_while(sim);
        sim->counters[SIM_PAUSES]++;
        break;
    case SIM_OUTAGE_SLOW_DISK:
        SIM_TRACE(sim, host, "has a slow disk");
        host->slow_delay = a_while(sim) / 8;
        host->slow_until = sim->now + a_while(sim);
        break;
    case SIM_OUTAGE_FULL_DISK: disk_fill(sim, host); break;
    case SIM_OUTAGE_CONNECTION: sim_net_break(sim, sim_chance(sim, 3)); break;
    case SIM_OUTAGE_OLD_CATALOG: catalog_withhold(sim, host); break;
    case SIM_OUTAGE_ZONE_POWER:
    case SIM_OUTAGE_BLACKOUT: power_cut(sim, host, outage == SIM_OUTAGE_BLACKOUT); break;
    default: network_strike(sim, host, outage); break;
    }
}

static enum sim_outage
some_outage(struct sim *sim)
{
    uint32_t outage;

    if ((sim->plan.faults >> SIM_OUTAGE_FULL_DISK & 1) && sim_chance(sim, 2))
        return SIM_OUTAGE_FULL_DISK;
    do
        outage = sim_below(sim, SIM_OUTAGES);
    while (!(sim->plan.faults >> outage & 1) ||
           (outage == SIM_OUTAGE_BLACKOUT && !sim_chance(sim, 4)));
    return (enum sim_outage)outage;
}

/* `subject` is the host that it is aimed at, or NULL for one of the series. */
static void
on_outage(struct sim *sim, void *subject, uint64_t tag)
{
    if (sim->calm)
        return;
    strike(sim, subject != NULL ? subject : some_host(sim), some_outage(sim));
    if (subject == NULL)
        sim_after(sim, 1 + sim_below(sim, 2 * sim->plan.fault_gap), on_outage, NULL, tag);
}

static void
on_change(struct sim *sim, void *subject, uint64_t tag)
{
    uint32_t change;

    if (sim->calm)
        return;
    do
        change = sim_below(sim, SIM_CHANGES);
    while (!(sim->plan.partitioned.changes >> change & 1));
    sim_admin_begin(sim, (enum sim_change)change);
    sim_after(sim, 1 + sim_below(sim, 2 * sim->plan.partitioned.change_gap), on_change, subject,
              tag);
}

void
sim_outage_aim(struct sim_host *host)
{
    if (!host->sim->calm && sim_chance(host->sim, host->sim->plan.partitioned.aim))
        sim_outage_follow(host);
}

void
sim_outage_follow(struct sim_host *host)
{
    struct sim *sim = host->sim;

    sim->counters[SIM_AIMED]++;
    sim_after(sim, sim_below(sim, 2 * (sim->plan.net_delay + sim->plan.disk_delay)), on_outage,
              host, 0);
}

void
sim_outage_lose_zone(struct sim *sim, uint32_t zone)
{
    sim->counters[SIM_PART_ZONES_LOST]++;
    SIM_EACH_HOST(sim, host)
    {
        if (sim_zone(host) == zone) {
            host->lost = true;
            sim_host_halt(host, SIM_POWER);
        }
    }
}

void
sim_outages_start(struct sim *sim)
{
    sim->calm = false;
    sim_after(sim, sim_below(sim, sim->plan.fault_gap), on_outage, NULL, 0);
    sim_after(sim, sim_below(sim, sim->plan.partitioned.change_gap), on_change, NULL, 0);
}
