/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/host_tables.c -- what joins the node to the net, the lanes, clocks and disk. */
#include <sys/statvfs.h>

#include "ftk/clock.h"
#include "replication/host/host_internal.h"
#include "replication/node/frame_format.h"
#include "rfl/streams.h"

/* Kept from the data: five segments of 64 MiB, which a log that is let go may still hold, and
 * 64 MiB for the writes under way and for the pages that deleting copies. */
#define ROOM_KEPT_BYTES (UINT64_C(384) << 20)
/* The file of the Redis data takes this much even when it is empty, and no database can use it. */
#define REDIS_FILE_BYTES_MIN (UINT64_C(32) << 20)

enum { SEGMENT_MIB_MIN = 2, SEGMENT_MIB_MAX = 64, DISK_SEGMENTS = 32 };

static void *
peer_accept(void *context, struct kilnd_socket *socket, const char *address)
{
    struct host *host = context;

    ftk_log(host->options.log, FTK_LOG_DEBUG, "%s has connected to the peer address", address);
    return node_link_accept(host->node, socket);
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

struct kilnd_service
host__peer_service(struct host *host)
{
    static const char reason[] = "TLS: this node requires TLS and a certificate";
    const struct frame refuse = {.kind = FRAME_REFUSE,
                                 .reason = FRAME_REFUSED,
                                 .bytes = {(const uint8_t *)reason, sizeof(reason) - 1}};

    frame_end(&host->tls_required, frame_begin(&refuse, &host->tls_required));
    return (struct kilnd_service){.context = host,
                                  .accept = peer_accept,
                                  .receive = peer_receive,
                                  .ended = peer_ended,
                                  .tls = host->options.tls.ca != NULL,
                                  .tls_accepts = NET_TLS_NODES,
                                  .tls_required = ftk_buffer_span(&host->tls_required)};
}

uint64_t
host_now_ms(void *context)
{
    (void)context;
    return ftk_clock_ns() / 1000000;
}

void
host_send(void *context, void *socket, struct ftk_span bytes)
{
    (void)context;
    kilnd_socket_send(socket, bytes);
}

size_t
host_queued(void *context, void *socket)
{
    (void)context;
    return kilnd_socket_queued(socket);
}

static uint64_t
host_wall_ms(void *context)
{
    (void)context;
    return ftk_clock_wall_ns() / 1000000;
}

static uint64_t
host_wall_ns(void *context)
{
    (void)context;
    return ftk_clock_wall_ns();
}

static void
host_submit(void *context, enum node_lane lane, struct node_job *job)
{
    kilnd_lanes_submit(((struct host *)context)->lanes, lane, job);
}

static void *
host_dial(void *context, const char *address, struct node_link *link)
{
    struct host *host = context;

    return kilnd_net_dial(host->net, address, &host->peers, link);
}

/* The last frame may say why the link is refused.  A peer that has not taken what was sent before
 * it is not waited for. */
static void
host_close_link(void *context, void *socket)
{
    (void)context;
    kilnd_socket_close(socket, kilnd_socket_queued(socket) == 0);
}

static bool
disk_space(const char *path, uint64_t *free_out, uint64_t *total_out)
{
    struct statvfs space;

    if (statvfs(path, &space) != 0 || space.f_blocks == 0)
        return false;
    *free_out = (uint64_t)space.f_bavail * space.f_frsize;
    *total_out = (uint64_t)space.f_blocks * space.f_frsize;
    return true;
}

static uint64_t
reserve_bytes(uint64_t total)
{
    return total / 2 < ROOM_KEPT_BYTES ? total / 2 : ROOM_KEPT_BYTES;
}

/* A compacted log keeps several segments, and they must fit into the reserve of a small disk. */
uint32_t
host__segment_bytes(const struct host *host)
{
    uint64_t room, total, mib = SEGMENT_MIB_MAX;

    if (disk_space(host->dir, &room, &total) && (total >> 20) / DISK_SEGMENTS < mib)
        mib = (total >> 20) / DISK_SEGMENTS;
    return (uint32_t)(mib < SEGMENT_MIB_MIN ? SEGMENT_MIB_MIN : mib) << 20;
}

/* A segment that is being created or removed may be missing from both the free space and the log.
 * Their sum does not fall then. */
static void
host_disk(void *context, struct node_disk *disk)
{
    struct host *host = context;
    struct rfl_streams_stats before = rfl_streams_stats(host->streams), after;
    uint64_t known = disk->free_bytes + disk->log_bytes;

    if (!disk_space(host->dir, &disk->free_bytes, &disk->total_bytes))
        return;
    after = rfl_streams_stats(host->streams);
    disk->reserve_bytes = reserve_bytes(
        disk->total_bytes > REDIS_FILE_BYTES_MIN ? disk->total_bytes - REDIS_FILE_BYTES_MIN : 0);
    disk->log_bytes = after.disk_bytes;
    if ((before.files_change || after.files_change || before.disk_bytes != after.disk_bytes) &&
        disk->free_bytes + disk->log_bytes < known)
        disk->log_bytes = known - disk->free_bytes;
}

/* The log and the dead pages of the database count as room: a node that lacks it frees them. */
static bool
host_is_cramped(void *context)
{
    struct host *host = context;
    struct rfl_streams_stats before = rfl_streams_stats(host->streams), after;
    uint64_t room, total, kept;
    kiln_stat stat;

    if (!disk_space(host->dir, &room, &total))
        return false;
    kept = reserve_bytes(total);
    kiln_stat_init(&stat);
    if (room >= kept || kiln_stat_get(host->db, &stat) != KILN_OK)
        return host->cramped = false;
    after = rfl_streams_stats(host->streams);
    room += after.disk_bytes + (stat.file_pages_free + stat.pages_pending) * stat.page_bytes;
    /* A segment in the making has taken its room and is not counted yet: no alarm begins then. */
    if (room >= kept ||
        !(before.files_change || after.files_change || before.disk_bytes != after.disk_bytes))
        host->cramped = room < kept;
    return host->cramped;
}

static struct node_space
host_space(void *context)
{
    struct host *host = context;
    uint64_t room, total, dead;
    kiln_stat stat;

    kiln_stat_init(&stat);
    if (!disk_space(host->dir, &room, &total) || kiln_stat_get(host->db, &stat) != KILN_OK)
        return (struct node_space){0, UINT64_MAX};
    dead = (stat.file_pages_free + stat.pages_pending) * stat.page_bytes;
    return (struct node_space){stat.file_bytes > dead ? stat.file_bytes - dead : 0, room + dead};
}

struct node_host
host__node_host(struct host *host)
{
    return (struct node_host){.context = host,
                              .now_ms = host_now_ms,
                              .wall_ms = host_wall_ms,
                              .wall_ns = host_wall_ns,
                              .submit = host_submit,
                              .dial = host_dial,
                              .send = host_send,
                              .queued = host_queued,
                              .close = host_close_link,
                              .space = host_space,
                              .disk = host_disk,
                              .is_cramped = host_is_cramped};
}
