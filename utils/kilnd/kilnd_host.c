/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_host.c -- what joins the server to the net and to clocks. */
#include <inttypes.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "replication/host/kilnd_probe.h"
#include "utils/kilnd/kilnd_internal.h"
#include "utils/kilnd/kilnd_system.h"

enum { TRIM_MS = 250 }; /* a dropped database stays on the disk so long */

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

static void
leader_receive(void *owner, struct ftk_span bytes)
{
    session_upstream_receive(owner, bytes);
}

static void
leader_ended(void *owner, bool failed, const char *reason)
{
    (void)failed;
    (void)reason;
    session_upstream_ended(owner);
}

void
kilnd__services_init(struct kilnd *kilnd)
{
    static const char required[] = "-ERR this port requires TLS: see --tls-ca\r\n";
    uint64_t tls = kilnd->options.at[KILND_TLS_CLIENTS].number;

    kilnd->clients = (struct kilnd_service){
        .context = kilnd,
        .accept = client_accept,
        .receive = client_receive,
        .drained = client_drained,
        .ended = client_ended,
        .clients = true,
        .tls = tls != KILND_CLIENTS_PLAIN,
        .tls_accepts = tls == KILND_CLIENTS_MUTUAL ? NET_TLS_CLIENTS : NET_TLS_ANYONE,
        .tls_required = {(const uint8_t *)required, sizeof(required) - 1}};
    kilnd->leaders = (struct kilnd_service){.receive = leader_receive,
                                            .drained = client_drained,
                                            .ended = leader_ended,
                                            .resets = true, /* so the leader cancels the work */
                                            .announced = kilnd->options.at[KILND_ANNOUNCE].text,
                                            .listening = kilnd->options.at[KILND_LISTEN].text,
                                            .tls = kilnd->clients.tls};
}

static uint64_t
host_now_us(void *context)
{
    (void)context;
    return ftk_clock_ns() / 1000;
}

static uint64_t
host_wall_us(void *context)
{
    (void)context;
    return ftk_clock_wall_ns() / 1000;
}

static void
client_close(void *context, void *socket, bool flush)
{
    (void)context;
    kilnd_socket_close(socket, flush);
}

/* ---- for the server -------------------------------------------------------------------------- */

static void
host_pause(void *context, void *socket, bool paused)
{
    (void)context;
    kilnd_socket_pause(socket, paused);
}

static enum server_presence
host_probe(void *context, void *socket)
{
    enum kilnd_presence presence = kilnd_socket_probe(socket);

    (void)context;
    return presence == KILND_PRESENT ? SERVER_PRESENT
           : presence == KILND_GONE  ? SERVER_GONE
                                     : SERVER_UNKNOWABLE;
}

static void *
host_dial(void *context, const char *address, struct session *session)
{
    struct kilnd *kilnd = context;

    return kilnd_net_dial(kilnd->host.net, address, &kilnd->leaders, session);
}

static void
line(struct ftk_buffer *text, const char *name, uint64_t number)
{
    ftk_buffer_printf(text, "%s:%" PRIu64 "\r\n", name, number);
}

static void
info_server(const struct kilnd *kilnd, struct ftk_buffer *text)
{
    const int64_t end_s = kilnd_net_tls_end(kilnd->host.net);

    ftk_buffer_printf(text, "multiplexing_api:epoll\r\nlibuv_version:%s\r\n", uv_version_string());
    line(text, "process_id", (uint64_t)getpid());
    line(text, "admits_nobody", kilnd->admits_nobody);
    if (end_s == 0)
        return;
    line(text, "tls_certificate_expiry", (uint64_t)end_s);
    line(text, "tls_certificate_expired", time(NULL) >= end_s);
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
info_sql(const struct kilnd *kilnd, struct ftk_buffer *text)
{
    struct batch_sql_pool_stat stat = batch_sql_pool_stat(kilnd->sql_pool);

    line(text, "sql_connections_idle", stat.idle);
    line(text, "sql_connections_opened", stat.opened);
    line(text, "sql_statements_compiled", stat.compiled);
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
    line(text, "loop_turns", kilnd->host.counts.turns);
    line(text, "loop_turn_usec", kilnd->host.counts.turn_ns / 1000);
    line(text, "loop_turn_usec_max", kilnd->host.counts.turn_ns_max / 1000);
    line(text, "loop_round_cpu_usec_max", kilnd->host.counts.round_cpu_ns_max / 1000);
}

static void
host_info(void *context, const char *section, struct ftk_buffer *text)
{
    struct kilnd *kilnd = context;
    kiln_stat stat;

    kiln_stat_init(&stat);
    if (strcmp(section, "server") == 0)
        info_server(kilnd, text);
    else if (strcmp(section, "cpu") == 0)
        info_cpu(kilnd, text);
    else if (strcmp(section, "memory") == 0 && kiln_stat_get(kilnd->host.db, &stat) == KILN_OK)
        info_memory(&stat, text);
    else if (strcmp(section, "persistence") == 0 && kiln_stat_get(kilnd->host.db, &stat) == KILN_OK)
        info_persistence(&stat, text);
    if (strcmp(section, "memory") == 0)
        info_sql(kilnd, text);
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
    ((struct kilnd *)context)->host.counts = (struct host_counts){0};
}

static void
host_shutdown(void *context)
{
    ((struct kilnd *)context)->stop_asked = true;
}

static ftk_status
host_database(void *context, uint32_t id, kiln_db **db_out)
{
    return databases_acquire(((struct kilnd *)context)->host.databases, id, db_out);
}

static void
host_await(kiln_db *db, uint64_t sequence, uint32_t timeout_ms)
{
    (void)database_outcome(db, 0, sequence, timeout_ms); /* the batch checks what it sees */
}

static ftk_status
host_submit_for(void *context, struct node_job *job, struct server_owner owner)
{
    return kilnd_workers_submit(&((struct kilnd *)context)->workers, job, owner);
}

static ftk_status
host_submit(void *context, struct node_job *job)
{
    return host_submit_for(context, job, (struct server_owner){0});
}

static ftk_status
host_gateway(void *context, struct gateway_request *request)
{
    struct kilnd *kilnd = context;

    return kilnd_gateway_submit(&kilnd->gateway, request,
                                kilnd->clients.tls ? kilnd_net_tls(kilnd->host.net) : NULL);
}

static ftk_status
host_reload(void *context)
{
    return host_tls_reload(&((struct kilnd *)context)->host);
}

static struct kilnd *
kilnd_of_reload(struct node_job *job)
{
    return (struct kilnd *)(void *)((char *)job - offsetof(struct kilnd, reload));
}

static void
reload_run(struct node_job *job)
{
    (void)host_reload(kilnd_of_reload(job)); /* it logs the result */
}

static void
reload_done(struct node_job *job)
{
    kilnd_of_reload(job)->reloading = false;
}

void
kilnd__reload_turn(struct kilnd *kilnd)
{
    if (kilnd->reloading || !kilnd_system_take_hangup() || !kilnd->host.peers.tls)
        return;
    kilnd->reload = (struct node_job){.run = reload_run, .done = reload_done};
    kilnd->reloading = host_submit(kilnd, &kilnd->reload) == FTK_OK;
    if (!kilnd->reloading)
        ftk_log(&kilnd->log, FTK_LOG_ERROR, "cannot reload: %s", ftk_error_last()->text);
}

static bool
database_hold(void *context, kiln_db *db)
{
    kiln_db *held = NULL;
    uint32_t id;
    void *unused;

    if (database_identify(db, &id, &unused) == FTK_OK)
        (void)host_database(context, id, &held);
    if (held != db)
        (void)kiln_close(held);
    return held == db;
}

ftk_status
kilnd__sql_pool_open(struct kilnd *kilnd)
{
    ftk_status rc = batch_sql_pool_open(database_hold, kilnd, &kilnd->sql_pool);

    kilnd->shells.sql_pool = kilnd->sql_pool;
    return rc;
}

static struct kilnd *
kilnd_of_trim(struct node_job *job)
{
    return (struct kilnd *)(void *)((char *)job - offsetof(struct kilnd, trim));
}

static void
trim_run(struct node_job *job)
{
    batch_sql_pool_trim(kilnd_of_trim(job)->sql_pool, ftk_clock_ns() / 1000000);
}

static void
trim_done(struct node_job *job)
{
    kilnd_of_trim(job)->trimming = false;
}

/* A job does it, because the last connection of a dropped database removes its files. */
uint64_t
kilnd__sql_pool_turn(struct kilnd *kilnd)
{
    uint64_t now_ms;

    if (kilnd->trimming || batch_sql_pool_stat(kilnd->sql_pool).idle == 0)
        return UINT64_MAX;
    if ((now_ms = host_now_ms(NULL)) >= kilnd->trim_ms) {
        kilnd->trim = (struct node_job){.run = trim_run, .done = trim_done};
        kilnd->trimming = host_submit(kilnd, &kilnd->trim) == FTK_OK;
        kilnd->trim_ms = now_ms + TRIM_MS;
    }
    return kilnd->trim_ms;
}

struct server_host
kilnd__server_host(struct kilnd *kilnd)
{
    return (struct server_host){.context = kilnd,
                                .now_ms = host_now_ms,
                                .now_us = host_now_us,
                                .wall_us = host_wall_us,
                                .send = host_send,
                                .queued = host_queued,
                                .pause = host_pause,
                                .close = client_close,
                                .probe = host_probe,
                                .dial = kilnd->options.at[KILND_FORWARD].number ? host_dial : NULL,
                                .info = host_info,
                                .setting = host_setting,
                                .reset_counts = host_reset_counts,
                                .shutdown = host_shutdown,
                                .reload = kilnd->host.peers.tls ? host_reload : NULL,
                                .database = host_database,
                                .submit = host_submit,
                                .submit_for = host_submit_for,
                                .gateway =
                                    kilnd->options.at[KILND_FORWARD].number ? host_gateway : NULL,
                                .await = host_await,
                                .databases = kilnd->host.databases,
                                .redis = kilnd->host.db,
                                .shells = &kilnd_shell_ops,
                                .sql_pool = kilnd->sql_pool};
}
