/* SPDX-License-Identifier: Apache-2.0 */
/* replication/kilnd/kilnd_host.c -- what joins node and server to the net, the lanes and clocks. */
#include <inttypes.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "replication/kilnd/kilnd_internal.h"
#include "replication/kilnd/kilnd_system.h"
#include "rfl/streams.h"

/* Kept from the data: five segments of 64 MiB, which a log that is let go may still hold, and
 * 64 MiB for the writes under way and for the pages that deleting copies. */
#define ROOM_KEPT_BYTES (UINT64_C(384) << 20)

/* ---- from the net ---------------------------------------------------------------------------- */

static void *
client_accept(void *context, struct kilnd_socket *socket, const char *address)
{
    return server_accept(((struct kilnd *)context)->server, socket, address);
}

static void
client_receive(void *owner, struct ftk_span bytes)
{
    session_receive(owner, bytes);
}

static void
client_drained(void *owner)
{
    session_drained(owner);
}

static void
client_ended(void *owner, bool failed, const char *reason)
{
    (void)reason;
    session_ended(owner, failed);
}

static void *
peer_accept(void *context, struct kilnd_socket *socket, const char *address)
{
    struct kilnd *kilnd = context;

    ftk_log(&kilnd->log, FTK_LOG_DEBUG, "%s has connected to the peer address", address);
    return node_link_accept(kilnd->node, socket);
}

static void
peer_receive(void *owner, struct ftk_span bytes)
{
    node_link_receive(owner, bytes);
}

static void
peer_ended(void *owner, bool failed, const char *reason)
{
    FTK_ASSERT(failed);
    node_link_closed(owner, reason);
}

void
kilnd__services_init(struct kilnd *kilnd)
{
    kilnd->clients = (struct kilnd_service){.context = kilnd,
                                            .accept = client_accept,
                                            .receive = client_receive,
                                            .drained = client_drained,
                                            .ended = client_ended,
                                            .clients = true};
    kilnd->peers = (struct kilnd_service){
        .context = kilnd, .accept = peer_accept, .receive = peer_receive, .ended = peer_ended};
}

/* ---- for both -------------------------------------------------------------------------------- */

static uint64_t
host_now_ms(void *context)
{
    (void)context;
    return ftk_clock_ns() / 1000000;
}

static uint64_t
host_wall_us(void *context)
{
    (void)context;
    return ftk_clock_wall_ns() / 1000;
}

static void
host_send(void *context, void *socket, struct ftk_span bytes)
{
    (void)context;
    kilnd_socket_send(socket, bytes);
}

static size_t
host_queued(void *context, void *socket)
{
    (void)context;
    return kilnd_socket_queued(socket);
}

static void
host_close(void *context, void *socket, bool flush)
{
    (void)context;
    kilnd_socket_close(socket, flush);
}

/* ---- for the node ---------------------------------------------------------------------------- */

static uint64_t
host_wall_ms(void *context)
{
    return host_wall_us(context) / 1000;
}

static void
host_submit(void *context, enum node_lane lane, struct node_job *job)
{
    kilnd_lanes_submit(((struct kilnd *)context)->lanes, lane, job);
}

static void *
host_dial(void *context, const char *address, struct node_link *link)
{
    struct kilnd *kilnd = context;

    return kilnd_net_dial(kilnd->net, address, &kilnd->peers, link);
}

/* The last frame may say why the link is refused.  A peer that has not taken what was sent before
 * it is not waited for. */
static void
host_close_link(void *context, void *socket)
{
    host_close(context, socket, kilnd_socket_queued(socket) == 0);
}

/* The log and the dead pages of the database count as room: a node that lacks it frees them. */
static bool
host_is_cramped(void *context)
{
    struct kilnd *kilnd = context;
    struct rfl_streams_stats before = rfl_streams_stats(kilnd->streams), after;
    uint64_t room, total, kept;
    kiln_stat stat;

    if (!kilnd_system_space(kilnd->options.at[KILND_DIR].text, &room, &total))
        return false;
    kept = total / 2 < ROOM_KEPT_BYTES ? total / 2 : ROOM_KEPT_BYTES;
    kiln_stat_init(&stat);
    if (room >= kept || kiln_stat_get(kilnd->db, &stat) != KILN_OK)
        return kilnd->cramped = false;
    after = rfl_streams_stats(kilnd->streams);
    room += after.disk_bytes + (stat.file_pages_free + stat.pages_pending) * stat.page_bytes;
    /* A segment in the making has taken its room and is not counted yet: no alarm begins then. */
    if (room >= kept ||
        !(before.files_change || after.files_change || before.disk_bytes != after.disk_bytes))
        kilnd->cramped = room < kept;
    return kilnd->cramped;
}

static struct node_space
host_space(void *context)
{
    struct kilnd *kilnd = context;
    uint64_t room, total, dead;
    kiln_stat stat;

    kiln_stat_init(&stat);
    if (!kilnd_system_space(kilnd->options.at[KILND_DIR].text, &room, &total) ||
        kiln_stat_get(kilnd->db, &stat) != KILN_OK)
        return (struct node_space){0, UINT64_MAX};
    dead = (stat.file_pages_free + stat.pages_pending) * stat.page_bytes;
    return (struct node_space){stat.file_bytes > dead ? stat.file_bytes - dead : 0, room + dead};
}

struct node_host
kilnd__node_host(struct kilnd *kilnd)
{
    return (struct node_host){.context = kilnd,
                              .now_ms = host_now_ms,
                              .wall_ms = host_wall_ms,
                              .submit = host_submit,
                              .dial = host_dial,
                              .send = host_send,
                              .queued = host_queued,
                              .close = host_close_link,
                              .space = host_space,
                              .is_cramped = host_is_cramped};
}

/* ---- for the server -------------------------------------------------------------------------- */

static void
host_pause(void *context, void *socket, bool paused)
{
    (void)context;
    kilnd_socket_pause(socket, paused);
}

static void
line(struct ftk_buffer *text, const char *name, uint64_t number)
{
    ftk_buffer_printf(text, "%s:%" PRIu64 "\r\n", name, number);
}

static void
info_server(struct ftk_buffer *text)
{
    ftk_buffer_printf(text, "multiplexing_api:epoll\r\nlibuv_version:%s\r\n", uv_version_string());
    line(text, "process_id", (uint64_t)getpid());
}

static void
info_memory(const kiln_stat *stat, struct ftk_buffer *text)
{
    line(text, "used_memory", ftk_mem_bytes() + stat->cache_used_bytes);
    line(text, "used_memory_rss", kilnd_system_resident_bytes());
    line(text, "heap_bytes", ftk_mem_bytes());
    line(text, "cache_limit_bytes", stat->cache_limit_bytes);
    line(text, "cache_used_bytes", stat->cache_used_bytes);
    line(text, "cache_dirty_bytes", stat->cache_dirty_bytes);
    line(text, "cache_hits", stat->cache_hits);
    line(text, "cache_misses", stat->cache_misses);
    line(text, "cache_evictions", stat->cache_evictions);
}

static void
info_persistence(const kiln_stat *stat, struct ftk_buffer *text)
{
    line(text, "db_file_bytes", stat->file_bytes);
    line(text, "db_free_bytes", stat->file_pages_free * stat->page_bytes);
    line(text, "db_checkpoints", stat->checkpoints);
    line(text, "db_checkpoint_in_progress", stat->checkpoint_state != KILN_CHECKPOINT_IDLE);
    line(text, "db_checkpoint_last_bytes", stat->checkpoint_last_bytes);
    line(text, "db_checkpoint_last_usec", stat->checkpoint_last_total_ns / 1000);
    line(text, "db_throttle_usec", stat->throttle_ns / 1000);
}

static void
info_cpu(const struct kilnd *kilnd, struct ftk_buffer *text)
{
    struct rusage usage = {0};

    getrusage(RUSAGE_SELF, &usage);
    ftk_buffer_printf(text, "used_cpu_sys:%ld.%06ld\r\nused_cpu_user:%ld.%06ld\r\n",
                      (long)usage.ru_stime.tv_sec, (long)usage.ru_stime.tv_usec,
                      (long)usage.ru_utime.tv_sec, (long)usage.ru_utime.tv_usec);
    line(text, "loop_turns", kilnd->counts.turns);
    line(text, "loop_turn_usec", kilnd->counts.turn_ns / 1000);
    line(text, "loop_turn_usec_max", kilnd->counts.turn_ns_max / 1000);
    line(text, "loop_round_cpu_usec_max", kilnd->counts.round_cpu_ns_max / 1000);
}

static void
host_info(void *context, const char *section, struct ftk_buffer *text)
{
    struct kilnd *kilnd = context;
    kiln_stat stat;

    kiln_stat_init(&stat);
    if (strcmp(section, "server") == 0)
        info_server(text);
    else if (strcmp(section, "cpu") == 0)
        info_cpu(kilnd, text);
    else if (strcmp(section, "memory") == 0 && kiln_stat_get(kilnd->db, &stat) == KILN_OK)
        info_memory(&stat, text);
    else if (strcmp(section, "persistence") == 0 && kiln_stat_get(kilnd->db, &stat) == KILN_OK)
        info_persistence(&stat, text);
}

static bool
host_setting(void *context, size_t n, const char **name_out, const char **value_out)
{
    if (n >= KILND_SETTINGS)
        return false;
    *name_out = kilnd_option_name((enum kilnd_option)n);
    *value_out = ((struct kilnd *)context)->options.at[n].text;
    return true;
}

static void
host_reset_counts(void *context)
{
    ((struct kilnd *)context)->counts = (struct kilnd_counts){0};
}

static void
host_shutdown(void *context)
{
    ((struct kilnd *)context)->stop_asked = true;
}

struct server_host
kilnd__server_host(struct kilnd *kilnd)
{
    return (struct server_host){.context = kilnd,
                                .now_ms = host_now_ms,
                                .wall_us = host_wall_us,
                                .send = host_send,
                                .queued = host_queued,
                                .pause = host_pause,
                                .close = host_close,
                                .info = host_info,
                                .setting = host_setting,
                                .reset_counts = host_reset_counts,
                                .shutdown = host_shutdown};
}
