/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_faults.c -- who breaks things: at random times, and right after the moments
 * at which a node has promised something.  Each fault ends by itself.
 */
#include <errno.h>

#include "tests/sim/cluster/simulator.h"

/* From well below the time of an election to many of them. */
static uint64_t
a_while(struct sim *sim)
{
    uint64_t election = sim->plan.node.election_ms * SIM_MS;

    return sim_spread(&sim->random, election / 4, 12 * election);
}

static uint32_t
some_group(struct sim *sim)
{
    if (sim->plan.database.programs > 0 && !sim_chance(sim, 4))
        return SIM_DATABASE;
    return 1 + sim_below(sim, sim->plan.node.groups);
}

/* Often a leader. */
static struct sim_host *
some_host(struct sim *sim)
{
    struct sim_host *host = sim_chance(sim, 2) ? sim_leader(sim, some_group(sim)) : NULL;
    uint32_t seen = 0;

    if (host != NULL)
        return host;
    for (uint32_t i = 0; i < SIM_HOSTS; i++)
        if (sim->hosts[i].wanted && sim_chance(sim, ++seen))
            host = &sim->hosts[i];
    return host != NULL ? host : &sim->hosts[0];
}

static void
crash(struct sim *sim, struct sim_host *host, bool briefly)
{
    sim_host_end(host, sim_chance(sim, 2) ? SIM_KILL : SIM_POWER,
                 briefly ? 1 + sim_below(sim, 5 * SIM_MS) : a_while(sim));
}

static void
blackout(struct sim *sim)
{
    sim->counters[SIM_BLACKOUTS]++;
    for (uint32_t i = 0; i < SIM_HOSTS; i++)
        sim_host_end(&sim->hosts[i], SIM_POWER, a_while(sim) / 4);
}

static void
pause_host(struct sim *sim, struct sim_host *host)
{
    if (!sim_host_runs(host))
        return;
    host->paused_until = sim->now + a_while(sim);
    sim->counters[SIM_PAUSES]++;
    SIM_TRACE(sim, host, "is paused for %u ms",
              (unsigned)((host->paused_until - sim->now) / SIM_MS));
}

static void
on_disk_freed(struct sim *sim, void *subject, uint64_t tag)
{
    (void)tag;
    if (sim->calm)
        return;
    SIM_TRACE(sim, subject, "has room on its disk");
    sim_host_fill(subject, false);
}

static void
on_room_made(struct sim *sim, void *subject, uint64_t tag)
{
    (void)tag;
    if (!sim->calm)
        sim_host_cramp(subject, false);
}

/* Replicas have the same data, so their disks fill at about the same time. */
static void
cramp(struct sim *sim, uint32_t hosts)
{
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        if (hosts >> host->number & 1) {
            sim_host_cramp(host, true);
            sim_after(sim, a_while(sim), on_room_made, host, 0);
        }
    }
}

static void
strike_disk(struct sim *sim, struct sim_host *host, enum sim_fault fault)
{
    static const unsigned ops[] = {SIMDISK_SYNC, SIMDISK_SYNC, SIMDISK_WRITE, SIMDISK_READ,
                                   SIMDISK_ANY};

    if (fault == SIM_FAULT_SLOW_DISK) {
        SIM_TRACE(sim, host, "has a slow disk");
        host->slow_delay = a_while(sim) / 8;
        host->slow_until = sim->now + a_while(sim);
    } else if (fault == SIM_FAULT_FULL_DISK && !host->full && host->node != NULL) {
        SIM_TRACE(sim, host, "has a full disk");
        sim_database_shrink(host);
        sim_host_fill(host, true);
        sim_after(sim, 2 * a_while(sim), on_disk_freed, host, 0);
    } else if (fault == SIM_FAULT_BAD_DISK && host->disk != NULL) {
        SIM_TRACE(sim, host, "has a disk that will fail");
        simdisk_fail_clear(host->disk);
        simdisk_fail(host->disk, ops[sim_below(sim, 5)], 1 + sim_below(sim, 4), 1, EIO);
    } else if (fault == SIM_FAULT_TEAR) {
        host->tear_in = sim_spread(&sim->random, 1, 16);
    }
}

static void
strike(struct sim *sim, struct sim_host *host, enum sim_fault fault)
{
    uint32_t self = 1u << host->number, some = sim_below(sim, SIM_ALL + 1);

    switch (fault) {
    case SIM_FAULT_CRASH: crash(sim, host, sim_chance(sim, 3)); break;
    case SIM_FAULT_BLACKOUT: blackout(sim); break;
    case SIM_FAULT_STOP: sim_host_retire(host); break;
    case SIM_FAULT_PAUSE: pause_host(sim, host); break;
    case SIM_FAULT_JUMP:
        sim->counters[SIM_JUMPS]++;
        host->wall_offset_ms = (int64_t)sim_spread(&sim->random, 10, 60000) * (some & 1 ? 1 : -1);
        break;
    case SIM_FAULT_ISOLATE: sim_net_split(sim, self, a_while(sim)); break;
    case SIM_FAULT_SPLIT: sim_net_split(sim, some, a_while(sim)); break;
    case SIM_FAULT_ONE_WAY:
        some = sim_chance(sim, 2) ? SIM_ALL : some;
        if (sim_chance(sim, 2))
            sim_net_cut(sim, self, some, a_while(sim));
        else
            sim_net_cut(sim, some, self, a_while(sim));
        break;
    case SIM_FAULT_RESET:
    case SIM_FAULT_HOLE: sim_net_break(sim, fault == SIM_FAULT_HOLE); break;
    case SIM_FAULT_CRAMPED: cramp(sim, self | some); break;
    case SIM_FAULT_NO_MEMORY:
        SIM_TRACE(sim, host, "is short of memory");
        host->short_until = sim->now + a_while(sim);
        host->ever_short = true;
        break;
    case SIM_FAULT_TRANSFER:
        sim_operator_transfer(sim, some_group(sim), some & 1 ? 0 : some_host(sim)->id);
        break;
    case SIM_FAULT_MEMBERS: sim_operator_change(sim); break;
    case SIM_FAULT_WIPE: sim_operator_wipe(sim); break;
    default: strike_disk(sim, host, fault); break;
    }
}

static void
on_fault_due(struct sim *sim, void *subject, uint64_t tag)
{
    uint32_t fault = sim_below(sim, SIM_FAULTS);

    if (sim->calm || sim->plan.faults == 0)
        return;
    while (!(sim->plan.faults >> fault & 1) || (fault == SIM_FAULT_BLACKOUT && sim_chance(sim, 2)))
        fault = sim_below(sim, SIM_FAULTS);
    strike(sim, some_host(sim), (enum sim_fault)fault);
    sim_after(sim, 1 + sim_below(sim, 2 * sim->plan.fault_gap), on_fault_due, subject, tag);
}

/* Those who have just voted start anew and hear no more of the winner, while a node that has missed
 * the election may still ask them for the same term. */
static void
strike_voters(struct sim *sim, struct sim_host *winner)
{
    sim_net_split(sim, 1u << winner->number, a_while(sim));
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        if (host != winner && host->node != NULL)
            crash(sim, host, true);
}

static void
on_aimed(struct sim *sim, void *subject, uint64_t moment)
{
    static const enum sim_fault faults[] = {
        SIM_FAULT_CRASH,     SIM_FAULT_CRASH,    SIM_FAULT_TEAR,  SIM_FAULT_ISOLATE,
        SIM_FAULT_ISOLATE,   SIM_FAULT_SPLIT,    SIM_FAULT_PAUSE, SIM_FAULT_ONE_WAY,
        SIM_FAULT_SLOW_DISK, SIM_FAULT_BLACKOUT, SIM_FAULT_RESET, SIM_FAULT_TRANSFER};
    struct sim_host *host = subject;

    if (sim->calm)
        return;
    sim->counters[SIM_AIMED]++;
    if (moment == SIM_AT_CANDIDACY)
        sim_net_cut(sim, 1u << host->number, sim_below(sim, SIM_ALL + 1), a_while(sim));
    else if (moment == SIM_AT_VOTE)
        crash(sim, host, true);
    else if (moment == SIM_AT_CONFIGURATION && sim_chance(sim, 2))
        sim_net_split(sim, 1u << host->number | 1u << some_host(sim)->number, a_while(sim));
    else if (moment == SIM_AT_ELECTION && sim_chance(sim, 3))
        strike_voters(sim, host);
    else
        strike(sim, sim_chance(sim, 4) ? some_host(sim) : host,
               faults[sim_below(sim, sizeof(faults) / sizeof(faults[0]))]);
}

/* The fault is an event of its own, for the caller is inside the node. */
static void
aim(struct sim_host *host, enum sim_moment moment)
{
    struct sim *sim = host->sim;
    uint64_t soon = 2 * (sim->plan.net_delay + sim->plan.disk_delay);

    sim_after(sim, moment == SIM_AT_CANDIDACY || sim_chance(sim, 2) ? 0 : sim_below(sim, soon),
              on_aimed, host, moment);
}

void
sim_aim(struct sim_host *host, enum sim_moment moment)
{
    if (!host->sim->calm && sim_chance(host->sim, host->sim->plan.aims[moment]))
        aim(host, moment);
}

void
sim_aim_now(struct sim_host *host)
{
    aim(host, SIM_AT_COMMIT);
}

void
sim_faults_start(struct sim *sim)
{
    sim->calm = false;
    sim_after(sim, sim_below(sim, sim->plan.fault_gap), on_fault_due, NULL, 0);
}

/* Pauses run out by themselves, and black holes stay: a node must find those out. */
void
sim_faults_heal(struct sim *sim)
{
    SIM_TRACE(sim, NULL, "all is healed");
    sim->calm = true;
    sim_net_heal(sim);
    for (struct sim_host *host = sim->hosts; host < sim->hosts + sim->plan.hosts; host++) {
        host->slow_until = host->tear_in = 0;
        sim_host_fill(host, false);
        sim_host_cramp(host, false);
        if (host->disk != NULL)
            simdisk_fail_clear(host->disk);
        if (host->wanted)
            sim_host_start(host);
    }
}
