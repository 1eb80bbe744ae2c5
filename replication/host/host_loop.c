/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/host_loop.c -- the rounds of the loop, and its stop (rules 1, 2 and 7). */
#include <sys/eventfd.h>
#include <time.h>

#include "ftk/clock.h"
#include "replication/host/host_internal.h"

#define RETIRE_ELECTIONS 4 /* election times that a hand-over may take */
#define DRAIN_MS 2000
#define FLUSH_MS 1000
/* A round frees so much of the waste, and a share of it besides, so that it stays small. */
#define WASTE_BYTES (2u << 20)
#define WASTE_SHARE 32
/* Reading the thread's CPU clock is a system call, so rounds share a reading for this long. */
#define CPU_SAMPLE_NS 1000000

static uint64_t
thread_cpu_ns(void)
{
    struct timespec used = {0};

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static void
phase_enter(struct host *host, enum host_phase phase, uint64_t end_ms)
{
    FTK_ASSERT(phase > host->phase);
    host->phase = phase;
    host->phase_end_ms = end_ms;
}

/* After a turn.  true: it has moved on, and another round is due at once. */
static bool
phase_advance(struct host *host, uint64_t now_ms)
{
    const struct host_owner *owner = &host->options.owner;
    enum host_phase before = host->phase;

    if (node_failure(host->node) != NULL) {
        phase_enter(host, HOST_STOPPED, 0);
    } else if (before == HOST_SERVING) {
        const char *reason = owner->stop_reason(owner->context);

        if (reason != NULL) {
            ftk_log(host->options.log, FTK_LOG_INFO, "stopping: %s", reason);

            node_retire(host->node);
            phase_enter(host, HOST_RETIRING,
                        now_ms + RETIRE_ELECTIONS * host->options.node.election_ms);
        }
    } else if (node_is_idle(host->node) && (owner->busy == NULL || !owner->busy(owner->context))) {
        phase_enter(host, HOST_STOPPED, 0);
    } else if (before == HOST_RETIRING &&
               (now_ms >= host->phase_end_ms || node_is_idle(host->node))) {
        kilnd_net_mute_clients(host->net);
        phase_enter(host, HOST_DRAINING, now_ms + DRAIN_MS);
    } else if (now_ms >= host->phase_end_ms) {
        ftk_log(host->options.log, FTK_LOG_WARNING, "stopping although the node is not idle");
        phase_enter(host, HOST_STOPPED, 0);
    }
    return host->phase != before;
}

/* It only ends the sleep. */
static void
on_alarm(uv_timer_t *alarm)
{
    (void)alarm;
}

static uint64_t
earlier(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms < b_ms ? a_ms : b_ms;
}

static void
round_count(struct host *host, uint64_t begin_ns, uint64_t end_ns)
{
    struct host_counts *counts = &host->counts;
    uint64_t turn_ns = end_ns - begin_ns, cpu_ns;

    counts->turns++;
    counts->turn_ns += turn_ns;
    if (turn_ns > counts->turn_ns_max)
        counts->turn_ns_max = turn_ns;
    if (end_ns - host->cpu_read_ns < CPU_SAMPLE_NS)
        return;
    host->cpu_read_ns = end_ns;
    cpu_ns = thread_cpu_ns();
    if (cpu_ns - host->cpu_ns > counts->round_cpu_ns_max)
        counts->round_cpu_ns_max = cpu_ns - host->cpu_ns;
    host->cpu_ns = cpu_ns;
}

static void
on_before_sleep(uv_prepare_t *before_sleep)
{
    struct host *host = before_sleep->data;
    uint64_t begin_ns = ftk_clock_ns(), end_ns, now_ms, deadline_ms;

    kilnd_lanes_finish(host->lanes); /* the lazy jobs */
    kilnd_net_round(host->net, begin_ns / 1000000);
    deadline_ms = host->options.owner.turn(host->options.owner.context);
    ftk_waste_free(&host->waste, WASTE_BYTES + host->waste.bytes / WASTE_SHARE);
    end_ns = ftk_clock_ns();
    now_ms = end_ns / 1000000;
    round_count(host, begin_ns, end_ns);

    if (phase_advance(host, now_ms) || host->waste.bytes > 0)
        deadline_ms = 0;
    if (host->phase == HOST_STOPPED) {
        /* libuv still polls once, without sleeping; no request may come of that. */
        uv_prepare_stop(before_sleep);
        uv_poll_stop(&host->bell_poll);
        kilnd_net_mute_clients(host->net);
        uv_stop(&host->loop);
        return;
    }
    deadline_ms = earlier(deadline_ms, kilnd_net_deadline_ms(host->net));
    deadline_ms = earlier(deadline_ms, host->phase_end_ms);
    uv_update_time(&host->loop);
    uv_timer_start(&host->alarm, on_alarm, deadline_ms > now_ms ? deadline_ms - now_ms : 0, 0);
}

static void
on_bell(uv_poll_t *poll, int status, int events)
{
    struct host *host = poll->data;
    eventfd_t rings;

    FTK_ASSERT(status == 0 && events == UV_READABLE);
    eventfd_read(host->options.bell, &rings);
    kilnd_lanes_finish(host->lanes);
}

ftk_status
host__loop_open(struct host *host)
{
    int error = uv_loop_init(&host->loop);

    if (error == 0) {
        error = uv_poll_init(&host->loop, &host->bell_poll, host->options.bell);
        if (error != 0)
            uv_loop_close(&host->loop);
    }
    if (error != 0)
        return FTK_FAIL(FTK_NOMEM, "cannot create the event loop: %s", uv_strerror(error));
    uv_prepare_init(&host->loop, &host->before_sleep);
    uv_timer_init(&host->loop, &host->alarm);
    host->before_sleep.data = host->bell_poll.data = host;
    host->phase_end_ms = UINT64_MAX;
    host->looping = true;
    return FTK_OK;
}

void
host_run(struct host *host)
{
    host->cpu_ns = thread_cpu_ns();
    uv_prepare_start(&host->before_sleep, on_before_sleep);
    uv_poll_start(&host->bell_poll, UV_READABLE, on_bell);
    ftk_waste_use(&host->waste);
    uv_run(&host->loop, UV_RUN_DEFAULT);
    ftk_waste_use(NULL);
    ftk_waste_free(&host->waste, SIZE_MAX);
    FTK_ASSERT(host->phase == HOST_STOPPED);
}

bool
host__loop_close(struct host *host)
{
    if (!host->looping)
        return true;
    uv_close((uv_handle_t *)&host->before_sleep, NULL);
    uv_close((uv_handle_t *)&host->alarm, NULL);
    uv_close((uv_handle_t *)&host->bell_poll, NULL);
    if (!kilnd_net_close(host->net, FLUSH_MS))
        return false;
    uv_run(&host->loop, UV_RUN_NOWAIT);
    return uv_loop_close(&host->loop) == 0;
}
