/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_hosts.c -- machines: disks, clocks, and the node's process. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "rfl/streams.h"
#include "tests/sim/cluster/simulator.h"
#include "tests/sim/cluster/store_memory.h"

#define NEVER UINT64_MAX
#define WALL_START_MS UINT64_C(1800000000000)
#define LOG_DIR "/log"
#define SEGMENT_BYTES (2u << 20)

static void turn(struct sim_host *host);

/* ---- clocks ---- */

uint64_t
sim_host_now_ms(void *context)
{
    struct sim_host *host = context;

    return host->clock_base + host->sim->now * host->clock_permille / (1000 * SIM_MS);
}

static uint64_t
wall_ms(void *context)
{
    struct sim_host *host = context;

    return WALL_START_MS + (uint64_t)host->wall_offset_ms + sim_host_now_ms(host) -
           host->clock_base;
}

bool
sim_host_runs(const struct sim_host *host)
{
    return host->node != NULL && host->paused_until <= host->sim->now;
}

bool
sim_host_puts_off(struct sim_host *host, void (*run)(struct sim *, void *, uint64_t), void *subject,
                  uint64_t tag)
{
    struct sim *sim = host->sim;

    if (host->paused_until <= sim->now)
        return false;
    sim_after(sim, host->paused_until - sim->now + sim_below(sim, 2 * SIM_MS), run, subject, tag);
    return true;
}

/* ---- turns ---- */

static void
on_timer(struct sim *sim, void *subject, uint64_t at)
{
    struct sim_host *host = subject;

    if (host->node == NULL || host->timer_at != at || sim_host_puts_off(host, on_timer, host, at))
        return;
    host->timer_at = NEVER;
    if (host->turn_at <= sim->now) {
        turn(host);
    } else if (host->turn_at != NEVER) {
        host->timer_at = host->turn_at;
        sim_after(sim, host->turn_at - sim->now, on_timer, host, host->timer_at);
    }
}

static void
turn_at(struct sim_host *host, uint64_t at)
{
    host->turn_at = at;
    if (at < host->timer_at) {
        host->timer_at = at;
        sim_after(host->sim, at - host->sim->now, on_timer, host, at);
    }
}

static void
stop_for_failure(struct sim_host *host, const struct ftk_error *failure)
{
    struct sim *sim = host->sim;

    host->failure = *failure;
    SIM_TRACE(sim, host, "stops: %s", failure->text);
    if (failure->status == FTK_STATE) {
        if (sim->plan.owner != NULL
                ? !sim->plan.owner->may_be_removed(host)
                : !host->stranger && !members_has_removed(sim_members(sim, 1), host->id))
            sim_fail(sim, "h%u, a member, is turned away: %s", host->number, failure->text);
        host->wanted = false;
    } else if (sim_host_disk_failed(host) ||
               (host->node == NULL && host->full && failure->status == FTK_NOSPACE)) {
        sim->counters[SIM_DISK_FAILURES]++;
    } else if (host->short_until == 0 || failure->status != FTK_NOMEM) {
        sim_fail(sim, "h%u fails on a sound disk: %s (%s:%d)", host->number, failure->text,
                 failure->file, failure->line);
    }
    sim_host_end(host, sim_chance(sim, 2) ? SIM_EXIT : SIM_KILL,
                 sim_spread(&sim->random, 20 * SIM_MS, SIM_SECOND));
}

static void
turn(struct sim_host *host)
{
    struct sim *sim = host->sim;
    uint64_t next_ms =
        sim->plan.owner != NULL ? sim->plan.owner->turn(host) : node_turn(host->node);
    uint64_t at = NEVER;
    struct node_status status;

    if (node_failure(host->node) != NULL) {
        stop_for_failure(host, node_failure(host->node));
        return;
    }
    if (host->id == 0 || host->full) {
        node_status(host->node, &status);
        host->id = status.id;
        sim->counters[SIM_STALLS] += status.stalled && !host->stalled;
        host->stalled = status.stalled;
    }
    sim_oracle_turned(host);
    if (host->retiring && node_is_idle(host->node)) {
        sim->counters[SIM_STOPS]++;
        sim_host_end(host, SIM_EXIT, sim_spread(&sim->random, SIM_MS, 2 * SIM_SECOND));
        return;
    }
    if (next_ms <= sim_host_now_ms(host))
        at = sim->now + 20;
    else if (next_ms - sim_host_now_ms(host) < UINT32_MAX)
        at = (next_ms - host->clock_base) * 1000 * SIM_MS / host->clock_permille + 1;
    turn_at(host, at);
}

void
sim_host_wake(struct sim_host *host)
{
    struct sim *sim = host->sim;
    uint64_t at = 0;

    if (sim->plan.turn_delay == 0) {
        turn(host);
        return;
    }
    at = sim->now + sim_below(sim, sim->plan.turn_delay);
    if (at < host->turn_at)
        turn_at(host, at);
}

/* ---- disks ---- */

static void
after_disk_step(void *context, struct simdisk *disk, uint64_t step)
{
    struct sim_host *host = context;

    (void)step;
    if (host->tear_in > 0 && --host->tear_in == 0 && host->torn == NULL)
        host->torn = simdisk_clone(disk, ftk_random_next(&host->sim->random));
    sim_job_may_rest(host, 1u << NODE_LANE_LOG); /* the engine holds locks at its steps */
}

static void
before_disk_read(void *context, const char *path)
{
    struct sim_host *host = context;

    if (host->node == NULL || strncmp(path, LOG_DIR, strlen(LOG_DIR)) != 0)
        return;
    host->sim->counters[SIM_LOADS]++;
    sim_job_may_rest(host, 1u << NODE_LANE_READ | 1u << NODE_LANE_APPLY);
}

bool
sim_host_disk_failed(struct sim_host *host)
{
    return simdisk_failed(host->disk) > host->disk_faults;
}

bool
sim_host_ends_torn(struct sim_host *host)
{
    struct sim *sim = host->sim;

    if (host->torn == NULL)
        return false;
    sim->counters[SIM_TORN]++;
    sim_host_end(host, sim_chance(sim, 3) ? SIM_KILL : SIM_POWER,
                 sim_spread(&sim->random, SIM_MS, SIM_SECOND));
    return true;
}

void
sim_host_fill(struct sim_host *host, bool full)
{
    host->full = full;
    host->was_full |= full;
    host->stalled = false;
    if (host->disk != NULL)
        simdisk_capacity(host->disk, full ? simdisk_used(host->disk) + 1 : 0);
}

void
sim_host_cramp(struct sim_host *host, bool cramped)
{
    if (host->cramped != cramped)
        SIM_TRACE(host->sim, host, cramped ? "is cramped" : "is cramped no more");
    host->cramped = cramped;
    host->sim->cramps |= cramped;
}

static bool
is_cramped(void *context)
{
    return ((struct sim_host *)context)->cramped;
}

/* ---- a process ---- */

static void
write_line(void *context, enum ftk_log_level level, const char *text)
{
    struct sim_host *host = context;

    (void)level;
    SIM_TRACE(host->sim, host, "says: %s", text);
    if (host->sim->keeps_lines)
        ftk_buffer_printf(&host->said, "%s\n", text);
}

static ftk_status
open_process(struct sim_host *host)
{
    struct sim *sim = host->sim;
    struct rfl_streams_options log = {simdisk_disk(host->disk), &host->log, LOG_DIR,
                                      .segment_bytes = SEGMENT_BYTES, .cipher = sim->log_key};
    struct node_options options = sim->plan.node;
    ftk_status rc = FTK_OK;

    FTK_TRY(sim_store_open(host));
    FTK_TRY(machine_open(&host->store.base, &host->machine));
    FTK_TRY(rfl_streams_open(&log, &host->streams));
    if (host->torn == NULL)
        sim_oracle_starting(host);
    options.host = (struct node_host){.context = host,
                                      .now_ms = sim_host_now_ms,
                                      .wall_ms = wall_ms,
                                      .submit = sim_job_submit,
                                      .dial = sim_net_dial,
                                      .send = sim_net_send,
                                      .queued = sim_net_queued,
                                      .close = sim_net_close,
                                      .observe = sim_oracle_observe,
                                      .is_cramped = is_cramped,
                                      .space = sim_store_space};
    if (sim->plan.owner != NULL)
        options.host.observe = sim->plan.owner->observe;
    if (sim->plan.database.programs > 0 || sim->plan.owner != NULL)
        FTK_TRY(sim_database_attach(host, &options.databases));
    options.streams = host->streams;
    options.machine = host->machine;
    options.log = &host->log;
    options.seed = ftk_random_next(&sim->random);
    options.found = host->founder;
    options.peer_address = options.client_address = host->address;
    memset(host->answered, 0, sizeof(host->answered));
    FTK_TRY(node_open(&options, &host->node));
    if (sim->plan.owner != NULL)
        rc = sim->plan.owner->open(host);
out:
    return rc;
}

static void
close_process(struct sim_host *host)
{
    host->ending = true;
    sim_jobs_end(host);
    if (host->node != NULL) {
        struct node_status status;

        node_status(host->node, &status);
        host->sim->counters[SIM_DB_QUIET] += status.quiet_starts;
    }
    node_close(host->node);
    host->node = NULL;
    if (host->sim->plan.owner != NULL)
        host->sim->plan.owner->close(host);
    sim_clients_cut_off(host);
    sim_database_detach(host);
    machine_close(host->machine);
    (void)rfl_streams_close(host->streams);
    sim_store_close(host);
    host->machine = NULL;
    host->streams = NULL;
    host->ending = false;
}

void
sim_host_start(struct sim_host *host)
{
    struct sim *sim = host->sim;
    struct node_status status;
    struct ftk_error failure;
    ftk_status rc = FTK_OK;

    host->wanted = host->powered = true;
    if (host->node != NULL)
        return;
    SIM_TRACE(sim, host, "starts");
    if (host->disk == NULL)
        host->disk = simdisk_new(&(struct simdisk_options){.seed = ftk_random_next(&sim->random)});
    simdisk_hook(host->disk, after_disk_step, host);
    simdisk_hook_reads(host->disk, before_disk_read, host);
    host->was_full = false;
    sim_host_fill(host, host->full);
    host->life++;
    host->disk_faults = simdisk_failed(host->disk);
    host->log.level_max = sim->tracing ? FTK_LOG_DEBUG : FTK_LOG_INFO;
    host->log.write = sim->tracing || sim->keeps_lines ? write_line : NULL;
    host->clock_base = sim_chance(sim, 2) ? 1 : sim_below(sim, UINT32_MAX);
    host->clock_permille =
        1000 - sim->plan.skew_permille + sim_below(sim, 2 * sim->plan.skew_permille + 1);
    rc = open_process(host);
    if (sim_host_ends_torn(host))
        return;
    if (rc != FTK_OK) {
        ftk_error_copy(&failure, rc);
        stop_for_failure(host, &failure);
        return;
    }
    host->founder = false;
    node_status(host->node, &status);
    host->id = status.id;
    memcpy(host->uuid, status.uuid, sizeof(host->uuid));
    turn(host);
}

static void
on_restart(struct sim *sim, void *subject, uint64_t life)
{
    struct sim_host *host = subject;

    (void)sim;
    if (host->life == life && host->wanted)
        sim_host_start(host);
}

void
sim_host_end(struct sim_host *host, enum sim_end how, uint64_t downtime)
{
    static const char *const words[] = {"is killed", "loses power", "exits"};
    struct sim *sim = host->sim;
    struct simdisk *left = host->torn;

    if (host->disk == NULL)
        return;
    SIM_TRACE(sim, host, "%s%s", words[how], left != NULL ? " inside a job" : "");
    sim->counters[SIM_KILLS] += how == SIM_KILL && host->node != NULL;
    sim->counters[SIM_POWER_CUTS] += how == SIM_POWER;
    host->tear_in = 0;
    host->torn = NULL;
    if (left == NULL && how != SIM_EXIT)
        left = simdisk_clone(host->disk, ftk_random_next(&sim->random));
    if (left != NULL)
        simdisk_kill(host->disk, 0); /* so that closing writes nothing */
    sim_net_abandon(host, how);
    close_process(host);
    if (left != NULL) {
        simdisk_free(host->disk);
        host->disk = left;
    }
    if (how == SIM_POWER)
        simdisk_crash(host->disk, ftk_random_next(&sim->random));
    else
        simdisk_kill(host->disk, ftk_random_next(&sim->random));
    simdisk_fail_clear(host->disk);
    if (host->memory != NULL)
        store_memory_crash(host->memory, sim_chance(sim, 3));
    host->life++;
    host->powered = host->powered && how != SIM_POWER;
    host->retiring = false;
    host->turn_at = host->timer_at = NEVER;
    host->paused_until = host->short_until = 0;
    if (host->wanted)
        sim_after(sim, downtime, on_restart, host, host->life);
}

void
sim_host_halt(struct sim_host *host, enum sim_end how)
{
    host->wanted = false;
    sim_host_end(host, how, 0);
}

static void
on_retirement_overdue(struct sim *sim, void *subject, uint64_t life)
{
    struct sim_host *host = subject;

    if (host->life == life)
        sim_host_end(host, SIM_KILL, sim_below(sim, SIM_SECOND));
}

void
sim_host_retire(struct sim_host *host)
{
    if (!sim_host_runs(host) || host->retiring)
        return;
    SIM_TRACE(host->sim, host, "retires");
    host->retiring = true;
    sim_after(host->sim, 10 * SIM_SECOND, on_retirement_overdue, host, host->life);
    node_retire(host->node);
    sim_host_wake(host);
}

void
sim_host_wipe(struct sim_host *host)
{
    sim_host_halt(host, SIM_KILL);
    simdisk_free(host->disk);
    if (host->memory != NULL)
        host->memory->ops->close(host->memory);
    host->disk = NULL;
    host->memory = NULL;
    host->id = 0;
    host->full = host->cramped = host->stranger = host->seeded = false;
    memset(host->uuid, 0, sizeof(host->uuid));
    sim_oracle_forget(host);
}

void
sim_host_init(struct sim *sim, uint32_t number)
{
    struct sim_host *host = &sim->hosts[number];

    host->sim = sim;
    host->number = number;
    host->log.context = host;
    host->turn_at = host->timer_at = NEVER;
    snprintf(host->address, sizeof(host->address), "h%u:1", number);
}

void
sim_host_release(struct sim_host *host)
{
    host->sim->tracing = false;
    sim_host_wipe(host);
    ftk_buffer_release(&host->said);
}

struct sim_host *
sim_leader(struct sim *sim, uint32_t group)
{
    struct sim_host *leader = NULL;
    uint64_t term = 0;

    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        struct node_group_status status;

        if (host->node == NULL || host->id == 0 || !node_has_group(host->node, group) ||
            node_leader(host->node, group) != host->id)
            continue;
        node_group_status(host->node, group, &status);
        if (status.role == NODE_LEADER && status.term > term) {
            leader = host;
            term = status.term;
        }
    }
    return leader;
}

struct sim_host *
sim_host_of(struct sim *sim, uint32_t id)
{
    const struct member *member = members_find(sim_members(sim, 1), id);

    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        if (host->id == id ||
            (member != NULL && memcmp(member->uuid, host->uuid, sizeof(host->uuid)) == 0))
            return host;
    return NULL;
}
