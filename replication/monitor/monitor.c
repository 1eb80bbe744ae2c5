/* SPDX-License-Identifier: Apache-2.0 */
/* replication/monitor/monitor.c -- samples and snapshots, from the loop to the HTTP thread. */
#include <sys/eventfd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "replication/monitor/monitor_http_internal.h"
#include "replication/server/activity.h"
#include "replication/server/server_status.h"

enum {
    SAMPLE_MS = 1000,
    REUSE_MS = 500,    /* for which a snapshot serves all requests */
    OVERVIEW_MS = 500, /* that the loop waits for the cluster's leader */
    POLL_MS = 10,
    LOOP_MS = 5000, /* that a request waits for the loop */
    NS_PER_MS = 1000000,
};

static void
snapshot_free(struct monitor_snapshot *snapshot)
{
    if (snapshot == NULL)
        return;
    ftk_buffer_release(&snapshot->info);
    json_decref(snapshot->status);
    ftk_free(snapshot);
}

/* NULL: out of memory. */
static struct monitor_snapshot *
snapshot_take(const struct monitor *monitor, struct server *server)
{
    struct monitor_snapshot *snapshot;

    if (FTK_NEW(&snapshot) != FTK_OK)
        return NULL;
    snapshot->ms = ftk_clock_ns() / NS_PER_MS;
    snapshot->history = monitor->history;
    snapshot->latency = *server_latency(server);
    activity_latency_add(&snapshot->latency.of[LATENCY_SQL]);
    snapshot->status = server_status(server);
    server_info(server, &snapshot->info);
    if (snapshot->status != NULL && !snapshot->info.failed)
        return snapshot;
    snapshot_free(snapshot);
    return NULL;
}

static void
sample_take(struct monitor *monitor, struct server *server, uint64_t now_ms)
{
    struct ftk_buffer info = {0};

    server_info(server, &info);
    if (!info.failed)
        monitor__history_add(&monitor->history, ftk_buffer_span(&info), now_ms);
    ftk_buffer_release(&info);
    monitor->sample_ms = now_ms + SAMPLE_MS;
}

uint64_t
monitor_turn(struct monitor *monitor, struct server *server, uint64_t now_ms)
{
    struct monitor_snapshot *snapshot;

    if (now_ms >= monitor->sample_ms)
        sample_take(monitor, server, now_ms);
    if (!atomic_load(&monitor->wanted))
        return monitor->sample_ms;
    if (monitor->wanted_ms == 0)
        monitor->wanted_ms = now_ms;
    if (!server_status_is_recent(server) && now_ms < monitor->wanted_ms + OVERVIEW_MS)
        return now_ms + POLL_MS;
    monitor->wanted_ms = 0;
    snapshot = snapshot_take(monitor, server);
    ftk_mutex_lock(&monitor->mutex);
    snapshot_free(monitor->newer);
    monitor->newer = snapshot;
    atomic_store(&monitor->wanted, false);
    ftk_cond_signal(&monitor->ready);
    ftk_mutex_unlock(&monitor->mutex);
    return monitor->sample_ms;
}

const struct monitor_snapshot *
monitor__snapshot(struct monitor *monitor)
{
    uint64_t now_ns = ftk_clock_ns();

    if (monitor->current != NULL && now_ns / NS_PER_MS < monitor->current->ms + REUSE_MS)
        return monitor->current;
    snapshot_free(monitor->current);
    ftk_mutex_lock(&monitor->mutex);
    atomic_store(&monitor->wanted, true);
    (void)eventfd_write(monitor->options.bell, 1);
    while (atomic_load(&monitor->wanted) && !monitor->closing &&
           ftk_cond_wait_until(&monitor->ready, &monitor->mutex,
                               now_ns + (uint64_t)LOOP_MS * NS_PER_MS))
        continue;
    monitor->current = NULL;
    if (!atomic_load(&monitor->wanted)) {
        monitor->current = monitor->newer;
        monitor->newer = NULL;
    }
    ftk_mutex_unlock(&monitor->mutex);
    return monitor->current;
}

ftk_status
monitor_open(const struct monitor_options *options, struct monitor **monitor_out)
{
    struct monitor *monitor = NULL;
    ftk_status rc;

    *monitor_out = NULL;
    FTK_TRY(FTK_NEW(&monitor));
    monitor->options = *options;
    ftk_mutex_init(&monitor->mutex);
    ftk_cond_init(&monitor->ready);
    FTK_TRY(monitor__http_start(monitor));
    *monitor_out = monitor;
    monitor = NULL;
out:
    monitor_close(monitor);
    return rc;
}

void
monitor_close(struct monitor *monitor)
{
    if (monitor == NULL)
        return;
    ftk_mutex_lock(&monitor->mutex);
    monitor->closing = true;
    ftk_cond_signal(&monitor->ready);
    ftk_mutex_unlock(&monitor->mutex);
    monitor__http_stop(monitor);
    snapshot_free(monitor->current);
    snapshot_free(monitor->newer);
    ftk_cond_release(&monitor->ready);
    ftk_mutex_release(&monitor->mutex);
    ftk_free(monitor);
}
