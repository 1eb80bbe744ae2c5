/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_jobs.c -- the lanes of a host.
 *
 * A job begins at one event and is done at a later one.  Some get a stack of their own, a *thread*,
 * and can then *rest* in their middle until a further event, while the loop, the other lanes and
 * the other hosts go on.  The tag of these events is life, host and lane.
 */
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>

#include "sql/sql_common.h"
#include "tests/sim/cluster/sim_processes.h"

enum { STACK_BYTES = 1 << 20, GUARD_BYTES = 64 << 10, LANE_PROGRAM = NODE_LANES };

/* It lies above its stack. */
struct sim_thread {
    struct sim_thread *next;
    struct node_job *job; /* NULL: it has ended */
    uint64_t tag;
    ucontext_t inside, outside;
};

static struct sim_thread *spare_threads; /* they stay from one run to the next */
static struct sim_thread *entered;       /* the argument that makecontext cannot pass */

static enum node_lane
lane_of(uint64_t tag)
{
    return (enum node_lane)(tag & 0xff);
}

static struct sim_host *
host_of(struct sim *sim, uint64_t tag)
{
    struct sim_host *host = &sim->hosts[tag >> 8 & 0xff];

    return host->life == tag >> 16 ? host : NULL;
}

static uint64_t
job_delay(struct sim_host *host, enum node_lane lane)
{
    struct sim *sim = host->sim;
    uint64_t longest = host->slow_until > sim->now ? host->slow_delay : sim->plan.disk_delay;

    if (lane == NODE_LANE_CHECKPOINT || (!sim->calm && sim_chance(sim, 50)))
        longest *= host->slow_until > sim->now ? 2 : 10;
    return 1 + sim_below(sim, longest);
}

static void
on_done(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_host *host = host_of(sim, tag);
    struct node_job *job = subject;

    if (host == NULL || sim_host_puts_off(host, on_done, job, tag))
        return;
    host->jobs[lane_of(tag)]--;
    job->done(job);
    sim_host_wake(host);
}

static void
job_ended(struct sim_host *host, struct node_job *job, uint64_t tag)
{
    if (sim_host_ends_torn(host) || (tag & 0xff) == LANE_PROGRAM)
        return;
    if (lane_of(tag) == NODE_LANE_LOG)
        sim_oracle_written(host);
    sim_after(host->sim, job_delay(host, lane_of(tag)), on_done, job, tag);
}

/* ---- threads ---- */

static void
thread_main(void)
{
    struct sim_thread *thread = entered;

    for (;;) {
        thread->job->run(thread->job);
        thread->job = NULL;
        FTK_ASSERT(swapcontext(&thread->inside, &thread->outside) == 0);
    }
}

static void
spare_thread_add(void)
{
    uint8_t *memory = mmap(NULL, GUARD_BYTES + STACK_BYTES + sizeof(struct sim_thread),
                           PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);

    FTK_ASSERT(memory != MAP_FAILED && mprotect(memory, GUARD_BYTES, PROT_NONE) == 0);
    spare_threads = (void *)(memory + GUARD_BYTES + STACK_BYTES);
    FTK_ASSERT(getcontext(&spare_threads->inside) == 0);
    spare_threads->inside.uc_stack.ss_sp = (uint8_t *)spare_threads - STACK_BYTES;
    spare_threads->inside.uc_stack.ss_size = STACK_BYTES;
    makecontext(&spare_threads->inside, thread_main, 0);
}

static struct sim_thread *
thread_take(struct sim_host *host, struct node_job *job, uint64_t tag)
{
    struct sim_thread *thread = NULL;

    if (spare_threads == NULL)
        spare_thread_add();
    thread = spare_threads;
    spare_threads = thread->next;
    thread->job = job;
    thread->tag = tag;
    thread->next = host->threads;
    return host->threads = thread;
}

/* Up to its next rest, or to its end, and then it returns true. */
static bool
thread_go_on(struct sim_host *host, struct sim_thread *thread)
{
    struct sim_thread **place = &host->threads;

    FTK_ASSERT(host->sim->thread == NULL);
    host->sim->thread = entered = thread;
    FTK_ASSERT(swapcontext(&thread->outside, &thread->inside) == 0);
    host->sim->thread = NULL;
    if (thread->job != NULL)
        return false;
    while (*place != thread)
        place = &(*place)->next;
    *place = thread->next;
    thread->next = spare_threads;
    spare_threads = thread;
    return true;
}

static void
on_go_on(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_host *host = host_of(sim, tag);
    struct sim_thread *thread = subject;
    struct node_job *job = NULL;

    if (host == NULL || sim_host_puts_off(host, on_go_on, thread, tag))
        return;
    job = thread->job;
    if (thread_go_on(host, thread))
        job_ended(host, job, tag);
}

/* A job or a process may wait inside a SQL statement, whose clock belongs to the thread. */
struct sql_clock *
sim_sql_clock_exchange(struct sql_clock *innermost)
{
    struct sql_clock top = {0}, *before;

    sql_clock_enter(&top);
    before = top.outer;
    top.outer = innermost;
    sql_clock_leave(&top);
    return before;
}

static void
thread_rest(struct sim *sim, uint64_t delay)
{
    struct sim_thread *thread = sim->thread;
    struct ftk_error error = *ftk_error_last(); /* a true thread has its own */
    struct sql_clock *clock = sim_sql_clock_exchange(NULL);

    sim_after(sim, delay, on_go_on, thread, thread->tag);
    FTK_ASSERT(swapcontext(&thread->inside, &thread->outside) == 0);
    (void)sim_sql_clock_exchange(clock);
    ftk_error_set(&error);
}

void
sim_job_may_rest(struct sim_host *host, uint32_t lanes)
{
    struct sim *sim = host->sim;
    struct sim_thread *thread = sim->thread;

    if (thread == NULL || !(lanes >> lane_of(thread->tag) & 1) || host->ending ||
        host->torn != NULL || !sim_chance(sim, sim->plan.rest))
        return;
    sim->counters[SIM_RESTS]++;
    SIM_TRACE(sim, host, "a job of lane %d rests", (int)lane_of(thread->tag));
    thread_rest(sim, job_delay(host, lane_of(thread->tag)));
}

bool
sim_job_pause(struct sim_host *host, uint64_t delay)
{
    if (!host->ending && host->torn == NULL)
        thread_rest(host->sim, delay);
    return !host->ending && host->torn == NULL;
}

struct node_job *
sim_job_current(struct sim *sim)
{
    return sim->thread != NULL ? sim->thread->job : NULL;
}

void
sim_job_run_now(struct sim_host *host, struct node_job *job)
{
    uint64_t tag = host->life << 16 | host->number << 8 | LANE_PROGRAM;

    on_go_on(host->sim, thread_take(host, job, tag), tag);
}

void
sim_jobs_end(struct sim_host *host)
{
    FTK_ASSERT(host->ending);
    while (host->threads != NULL)
        thread_go_on(host, host->threads);
    memset(host->jobs, 0, sizeof(host->jobs));
}

/* ---- beginning ---- */

static void
on_begin(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_host *host = host_of(sim, tag);
    struct node_job *job = subject;

    if (host == NULL || sim_host_puts_off(host, on_begin, job, tag))
        return;
    if (host->stuck && lane_of(tag) == NODE_LANE_LOG)
        return;
    sim->counters[SIM_OVERLAPS] += host->threads != NULL;
    if (host->short_until > sim->now && !sim->calm && sim_chance(sim, 2)) {
        ftk_fault_arm(FTK_FAULT_ALLOC, sim_spread(&sim->random, 1, 64), 1 + sim_below(sim, 3));
        job->run(job);
        sim->counters[SIM_SHORTAGES] += ftk_fault_hits(FTK_FAULT_ALLOC) > 0;
        ftk_fault_disarm();
    } else if (sim->plan.rest > 0 && !sim->calm && sim_chance(sim, 3)) {
        on_go_on(sim, thread_take(host, job, tag), tag);
        return;
    } else {
        job->run(job);
    }
    job_ended(host, job, tag);
}

void
sim_job_submit(void *context, enum node_lane lane, struct node_job *job)
{
    struct sim_host *host = context;

    if (host->jobs[lane]++ > 0 && lane != NODE_LANE_READ)
        sim_fail(host->sim, "h%u has two jobs in lane %d", host->number, (int)lane);
    sim_after(host->sim, host->lane_delay[lane] + job_delay(host, lane), on_begin, job,
              host->life << 16 | host->number << 8 | lane);
}
