/* SPDX-License-Identifier: Apache-2.0 */
/* replication/kilnd/kilnd_loop.c -- the rounds of the loop, and its stop (rules 1, 2 and 7). */
#include <sys/eventfd.h>

#include "ftk/clock.h"
#include "replication/kilnd/kilnd_internal.h"
#include "replication/kilnd/kilnd_system.h"

#define RETIRE_ELECTIONS 4 /* election times that a hand-over may take */
#define DRAIN_MS 2000
#define FLUSH_MS 1000
/* A round frees so much of the waste, and a share of it besides, so that it stays small. */
#define WASTE_BYTES (2u << 20)
#define WASTE_SHARE 32

static void
phase_enter(struct kilnd *kilnd, enum kilnd_phase phase, uint64_t end_ms)
{
    FTK_ASSERT(phase > kilnd->phase);
    kilnd->phase = phase;
    kilnd->phase_end_ms = end_ms;
}

/* After a turn.  true: it has moved on, and another round is due at once. */
static bool
phase_advance(struct kilnd *kilnd, uint64_t now_ms)
{
    enum kilnd_phase before = kilnd->phase;

    if (node_failure(kilnd->node) != NULL) {
        phase_enter(kilnd, KILND_STOPPED, 0);
    } else if (before == KILND_SERVING) {
        const char *reason = kilnd->stop_asked ? "asked by a client" : kilnd_system_stop_signal();

        if (reason != NULL) {
            ftk_log(&kilnd->log, FTK_LOG_INFO, "stopping: %s", reason);
            kilnd_system_notify("STOPPING=1");
            node_retire(kilnd->node);
            phase_enter(kilnd, KILND_RETIRING,
                        now_ms + RETIRE_ELECTIONS * kilnd->options.at[KILND_ELECTION].number);
        }
    } else if (node_is_idle(kilnd->node)) {
        phase_enter(kilnd, KILND_STOPPED, 0);
    } else if (now_ms >= kilnd->phase_end_ms && before == KILND_RETIRING) {
        kilnd_net_mute_clients(kilnd->net);
        phase_enter(kilnd, KILND_DRAINING, now_ms + DRAIN_MS);
    } else if (now_ms >= kilnd->phase_end_ms) {
        ftk_log(&kilnd->log, FTK_LOG_WARNING, "stopping though the node is not idle");
        phase_enter(kilnd, KILND_STOPPED, 0);
    }
    return kilnd->phase != before;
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
round_count(struct kilnd *kilnd, uint64_t turn_ns)
{
    struct kilnd_counts *counts = &kilnd->counts;
    uint64_t cpu_ns = kilnd_system_thread_cpu_ns();

    counts->turns++;
    counts->turn_ns += turn_ns;
    if (turn_ns > counts->turn_ns_max)
        counts->turn_ns_max = turn_ns;
    if (cpu_ns - kilnd->cpu_ns > counts->round_cpu_ns_max)
        counts->round_cpu_ns_max = cpu_ns - kilnd->cpu_ns;
    kilnd->cpu_ns = cpu_ns;
}

static void
on_before_sleep(uv_prepare_t *before_sleep)
{
    struct kilnd *kilnd = before_sleep->data;
    uint64_t begin_ns = ftk_clock_ns(), end_ns, now_ms, deadline_ms;

    kilnd_net_round(kilnd->net, begin_ns / 1000000);
    deadline_ms = server_turn(kilnd->server);
    ftk_waste_free(&kilnd->waste, WASTE_BYTES + kilnd->waste.bytes / WASTE_SHARE);
    end_ns = ftk_clock_ns();
    now_ms = end_ns / 1000000;
    round_count(kilnd, end_ns - begin_ns);

    if (phase_advance(kilnd, now_ms) || kilnd->waste.bytes > 0)
        deadline_ms = 0;
    if (kilnd->phase == KILND_STOPPED) {
        /* libuv still polls once, without sleeping; no request may come of that. */
        uv_prepare_stop(before_sleep);
        uv_poll_stop(&kilnd->bell_poll);
        kilnd_net_mute_clients(kilnd->net);
        uv_stop(&kilnd->loop);
        return;
    }
    deadline_ms = earlier(deadline_ms, kilnd_net_deadline_ms(kilnd->net));
    deadline_ms = earlier(deadline_ms, kilnd->phase_end_ms);
    uv_update_time(&kilnd->loop);
    uv_timer_start(&kilnd->alarm, on_alarm, deadline_ms > now_ms ? deadline_ms - now_ms : 0, 0);
}

static void
on_bell(uv_poll_t *poll, int status, int events)
{
    struct kilnd *kilnd = poll->data;
    eventfd_t rings;

    FTK_ASSERT(status == 0 && events == UV_READABLE);
    eventfd_read(kilnd->bell, &rings);
    kilnd_lanes_finish(kilnd->lanes);
}

ftk_status
kilnd__loop_open(struct kilnd *kilnd)
{
    int error = uv_loop_init(&kilnd->loop);

    if (error == 0) {
        error = uv_poll_init(&kilnd->loop, &kilnd->bell_poll, kilnd->bell);
        if (error != 0)
            uv_loop_close(&kilnd->loop);
    }
    if (error != 0)
        return FTK_FAIL(FTK_NOMEM, "cannot make the event loop: %s", uv_strerror(error));
    uv_prepare_init(&kilnd->loop, &kilnd->before_sleep);
    uv_timer_init(&kilnd->loop, &kilnd->alarm);
    kilnd->before_sleep.data = kilnd->bell_poll.data = kilnd;
    kilnd->phase_end_ms = UINT64_MAX;
    kilnd->looping = true;
    return FTK_OK;
}

void
kilnd__loop_run(struct kilnd *kilnd)
{
    kilnd->cpu_ns = kilnd_system_thread_cpu_ns();
    uv_prepare_start(&kilnd->before_sleep, on_before_sleep);
    uv_poll_start(&kilnd->bell_poll, UV_READABLE, on_bell);
    ftk_waste_use(&kilnd->waste);
    uv_run(&kilnd->loop, UV_RUN_DEFAULT);
    ftk_waste_use(NULL);
    ftk_waste_free(&kilnd->waste, SIZE_MAX);
    FTK_ASSERT(kilnd->phase == KILND_STOPPED);
}

bool
kilnd__loop_close(struct kilnd *kilnd)
{
    if (!kilnd->looping)
        return true;
    uv_close((uv_handle_t *)&kilnd->before_sleep, NULL);
    uv_close((uv_handle_t *)&kilnd->alarm, NULL);
    uv_close((uv_handle_t *)&kilnd->bell_poll, NULL);
    if (!kilnd_net_close(kilnd->net, FLUSH_MS))
        return false;
    uv_run(&kilnd->loop, UV_RUN_NOWAIT);
    return uv_loop_close(&kilnd->loop) == 0;
}
