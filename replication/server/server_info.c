/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_info.c -- INFO, CONFIG, TIME and SHUTDOWN. */
#include <inttypes.h>
#include <stdio.h>

#include "kiln.h"
#include "replication/server/activity.h"
#include "replication/server/server_internal.h"

/* ---- INFO ---- */

struct report {
    struct server *server;
    struct node_status node;
    struct ftk_buffer text;
};

static void
number(struct report *report, const char *name, uint64_t value)
{
    ftk_buffer_printf(&report->text, "%s:%" PRIu64 "\r\n", name, value);
}

static void
words(struct report *report, const char *name, const char *value)
{
    ftk_buffer_printf(&report->text, "%s:%s\r\n", name, value);
}

static void
of_host(struct report *report, const char *section)
{
    const struct server_host *host = &report->server->options.host;

    host->info(host->context, section, &report->text);
}

static void
info_server(struct report *report)
{
    const struct server *server = report->server;
    uint64_t seconds = (server->now_ms - server->started_ms) / 1000;
    char cluster[SERVER_ID_CHARACTERS + 1];

    words(report, "redis_version", SERVER_REDIS_VERSION);
    ftk_buffer_printf(&report->text, "kiln_version:%d.%d.%d\r\n", KILN_VERSION_MAJOR,
                      KILN_VERSION_MINOR, KILN_VERSION_PATCH);
    words(report, "redis_mode", "cluster");
    number(report, "arch_bits", 8 * sizeof(void *));
    number(report, "tcp_port", (uint64_t)server__endpoint(report->node.client_address).port);
    number(report, "server_time_usec", server->options.host.wall_us(server->options.host.context));
    number(report, "uptime_in_seconds", seconds);
    number(report, "uptime_in_days", seconds / 86400);
    if (report->node.id != 0) {
        server__hex(report->node.cluster, cluster);
        words(report, "cluster_id", cluster);
        number(report, "unreachable_members", node_unreachable_members(server->options.node));
    }
    of_host(report, "server");
}

static void
info_clients(struct report *report)
{
    number(report, "connected_clients", report->server->clients);
    number(report, "maxclients", report->server->options.clients_max);
    number(report, "blocked_clients", report->server->waiting);
    number(report, "paused_clients", report->server->paused);
    activity_info(&report->text);
}

static void
info_memory(struct report *report)
{
    of_host(report, "memory");
    number(report, "maxmemory", 0);
    words(report, "maxmemory_policy", "noeviction");
    number(report, "mem_clients_normal", report->server->held_bytes);
    number(report, "maxmemory_clients", report->server->options.client_bytes_max);
}

static void
info_persistence(struct report *report)
{
    number(report, "loading", 0);
    number(report, "aof_enabled", 1);
    words(report, "aof_last_write_status", report->node.stalled ? "err" : "ok");
    number(report, "checkpoints", report->node.checkpoints);
    of_host(report, "persistence");
}

static void
info_stats(struct report *report)
{
    const struct server_counts *counts = &report->server->counts;

    number(report, "total_connections_received", counts->connections);
    number(report, "total_commands_processed", counts->commands);
    number(report, "total_net_input_bytes", counts->input_bytes);
    number(report, "total_net_output_bytes", counts->output_bytes);
    number(report, "rejected_connections", counts->connections_refused);
    number(report, "evicted_keys", 0);
    number(report, "evicted_clients", counts->evicted);
    number(report, "stalled_clients", counts->stalled);
    number(report, "protocol_errors", counts->protocol_errors);
    number(report, "failed_authentications", counts->authentications_failed);
    number(report, "forwarded_requests", counts->forwarded);
    number(report, "replies_moved", counts->moved);
    number(report, "replies_clusterdown", counts->cluster_down);
    number(report, "replies_tryagain", counts->try_again);
    number(report, "replies_unknown", counts->unknown);
}

static void
info_replication(struct report *report)
{
    struct node_group_status status;
    const struct member *leader = server__group(report->server, 1, &status);
    struct endpoint endpoint = server__endpoint(leader != NULL ? leader->client_address : "?:0");
    bool leads = leader != NULL && leader->id == report->node.id;
    uint32_t listed = 0;

    words(report, "role", leads ? "master" : "slave");
    if (!leads) {
        words(report, "master_host", endpoint.host);
        number(report, "master_port", (uint64_t)endpoint.port);
        words(report, "master_link_status", leader != NULL ? "up" : "down");
        number(report, "master_sync_in_progress", status.fetching);
        number(report, "slave_repl_offset", status.durable);
        number(report, "slave_read_only", 1);
    }
    number(report, "connected_slaves", leads ? server__followers(&status, 0) : 0);
    for (uint32_t n = 0; leads && n < status.members->count; n++) {
        const struct member *member = &status.members->at[n];

        if (member == leader || !status.progress[n].connected)
            continue;
        endpoint = server__endpoint(member->client_address);
        ftk_buffer_printf(&report->text, "slave%u:ip=%s,port=%d,state=%s,offset=%" PRIu64 "\r\n",
                          listed++, endpoint.host, endpoint.port,
                          member->voter || member->caught_up ? "online" : "send_bulk",
                          status.progress[n].match);
    }
    number(report, "master_repl_offset", status.last);
}

static void
info_cpu(struct report *report)
{
    of_host(report, "cpu");
}

static void
info_raft(struct report *report)
{
    const struct node_status *node = &report->node;
    const struct ftk_error *failure = node_failure(report->server->options.node);

    number(report, "raft_node_id", node->id);
    words(report, "raft_node_state",
          failure != NULL ? "failed"
          : node->id == 0 ? "waiting"
                          : "member");
    if (failure != NULL)
        ftk_buffer_printf(&report->text, "raft_node_failure:%.*s\r\n",
                          (int)strcspn(failure->text, "\r\n"), failure->text);
    number(report, "raft_starts", node->starts);
    number(report, "raft_elections", node->elections);
    number(report, "raft_writes", node->writes);
    number(report, "raft_writes_at_commit", node->writes_at_commit);
    number(report, "raft_entries", node->entries);
    number(report, "raft_applies", node->applies);
    number(report, "raft_reads", node->reads);
    number(report, "raft_reads_on_loop", node->reads_on_loop);
    number(report, "raft_read_rounds", node->read_rounds);
    number(report, "raft_snapshots_served", node->snapshots_served);
    number(report, "raft_snapshots_installed", node->snapshots_installed);
    number(report, "raft_snapshot_bytes", node->snapshot_bytes);
    number(report, "raft_received_bytes", node->received_bytes);
    number(report, "raft_quiet_starts", node->quiet_starts);
    number(report, "raft_links", node->links);
    number(report, "raft_links_refused", node->links_refused);
    number(report, "raft_frames_refused", node->frames_refused);
    for (uint32_t group = 1; group <= report->server->groups; group++) {
        struct node_group_status status;

        node_group_status(report->server->options.node, group, &status);
        ftk_buffer_printf(
            &report->text,
            "group%u:role=%s,leader=%u,term=%" PRIu64 ",first=%" PRIu64 ",last=%" PRIu64
            ",durable=%" PRIu64 ",commit=%" PRIu64 ",applied=%" PRIu64 ",checkpointed=%" PRIu64
            ",stale_ms=%" PRIu64 ",members=%u,voters=%u\r\n",
            group, server__role_name(status.role), status.leader, status.term, status.first,
            status.last, status.durable, status.commit, status.applied.index, status.checkpointed,
            status.stale_ms, status.members->count, members_voters(status.members));
    }
}

static void
info_log(struct report *report)
{
    number(report, "log_bytes", report->node.log_bytes);
    number(report, "log_cache_bytes", report->node.log_cache_bytes);
    number(report, "log_disk_bytes", report->node.log_disk_bytes);
    number(report, "log_syncs", report->node.log_syncs);
    number(report, "log_sync_usec", report->node.log_sync_ns / 1000);
    number(report, "log_stalled", report->node.stalled);
}

static void
info_cluster(struct report *report)
{
    number(report, "cluster_enabled", 1);
}

static void
info_keyspace(struct report *report)
{
    uint64_t keys = 0, expiring = 0;

    for (uint32_t group = 1; group <= report->server->groups; group++) {
        struct node_group_status status;

        node_group_status(report->server->options.node, group, &status);
        keys += status.applied.keys;
        expiring += status.applied.keys_expiring;
    }
    if (keys > 0)
        ftk_buffer_printf(&report->text, "db0:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=0\r\n",
                          keys, expiring);
}

static bool
asks_for(const struct command *command, const char *section)
{
    for (size_t n = 1; n < command->count; n++) {
        struct ftk_span word = command->arguments[n].bytes;

        if (server__is(word, section) || server__is(word, "all") || server__is(word, "default") ||
            server__is(word, "everything"))
            return true;
    }
    return command->count == 1;
}

enum { KEYSPACE_WAIT_MS = 100 }; /* INFO must also tell of a node whose apply hangs */

/* A blind write is answered before it is applied, and only then is its key counted. */
static bool
waits_for_keyspace(struct command *command)
{
    struct session *session = command->session;
    struct server *server = command->server;
    struct node_group_status status;
    bool behind = false;

    if (command->in_transaction || !asks_for(command, "keyspace"))
        return false;
    for (uint32_t group = 1; group <= server->groups; group++) {
        node_group_status(server->options.node, group, &status);
        behind |= status.applied.index < session->groups[group - 1].written;
    }
    if (!session->waiting)
        session->wait_ms = server->now_ms;
    command->again = session->waiting =
        behind && server->now_ms - session->wait_ms < KEYSPACE_WAIT_MS;
    server__account(session);
    return command->again;
}

/* Add the sections that the command asks for, or without a command all. */
static void
sections_add(struct server *server, const struct command *command, struct ftk_buffer *text)
{
    static const struct {
        const char *name, *title;
        void (*add)(struct report *report);
    } sections[] = {
        {"server", "Server", info_server},
        {"clients", "Clients", info_clients},
        {"memory", "Memory", info_memory},
        {"persistence", "Persistence", info_persistence},
        {"stats", "Stats", info_stats},
        {"replication", "Replication", info_replication},
        {"cpu", "CPU", info_cpu},
        {"raft", "Raft", info_raft},
        {"log", "Log", info_log},
        {"cluster", "Cluster", info_cluster},
        {"keyspace", "Keyspace", info_keyspace},
    };
    struct report report = {.server = server, .text = *text};

    node_status(server->options.node, &report.node);
    for (size_t i = 0; i < sizeof(sections) / sizeof(sections[0]); i++) {
        if (command != NULL && !asks_for(command, sections[i].name))
            continue;
        ftk_buffer_printf(&report.text, "%s# %s\r\n", report.text.size > 0 ? "\r\n" : "",
                          sections[i].title);
        sections[i].add(&report);
    }
    *text = report.text;
}

void
server_info(struct server *server, struct ftk_buffer *text)
{
    sections_add(server, NULL, text);
}

void
server__info(struct command *command)
{
    struct ftk_buffer text = {0};

    if (waits_for_keyspace(command))
        return;
    sections_add(command->server, command, &text);
    server__text(command, &text, true);
}

/* ---- CONFIG ---- */

enum { SETTING_NAMES_BYTES = 512 }; /* of all together, about */

struct setting {
    const char *name, *value;
    char digits[24];
};

/* What clients ask for, by the names of Redis, with the values that describe this server; then the
 * host's own.  false: n is behind the last. */
static bool
setting_at(const struct server *server, size_t n, struct setting *setting)
{
    const struct {
        const char *name, *value;
        uint64_t number;
    } own[] = {
        {"appendfsync", "always", 0},
        {"appendonly", "yes", 0},
        {"cluster-enabled", "yes", 0},
        {"cluster-require-full-coverage", "no", 0},
        {"databases", "1", 0},
        {"maxclients", NULL, server->options.clients_max},
        {"maxmemory", "0", 0},
        {"maxmemory-clients", NULL, server->options.client_bytes_max},
        {"maxmemory-policy", "noeviction", 0},
        {"notify-keyspace-events", "", 0},
        {"proto-max-bulk-len", NULL, RESP_BULK_MAX},
        {"replica-read-only", "yes", 0},
        {"save", "", 0},
        {"slave-read-only", "yes", 0},
        {"timeout", "0", 0},
    };
    const size_t count = sizeof(own) / sizeof(own[0]);

    if (n >= count)
        return server->options.host.setting(server->options.host.context, n - count, &setting->name,
                                            &setting->value);
    snprintf(setting->digits, sizeof(setting->digits), "%" PRIu64, own[n].number);
    setting->name = own[n].name;
    setting->value = own[n].value != NULL ? own[n].value : setting->digits;
    return true;
}

void
server__config_get(struct command *command)
{
    struct ftk_buffer pairs = {0};
    struct resp_out out = {&pairs, command->out.resp3};
    struct setting setting;
    uint64_t count = 0;

    if (!server__patterns_fit(command, 2, SETTING_NAMES_BYTES))
        return;
    for (size_t i = 0; setting_at(command->server, i, &setting); i++) {
        struct ftk_span name = {(const uint8_t *)setting.name, strlen(setting.name)};
        bool matches = false;

        for (size_t n = 2; n < command->count && !matches; n++)
            matches = request_glob(command->arguments[n].bytes, name, true);
        if (matches) {
            resp_text(out, setting.name);
            resp_text(out, setting.value);
            count++;
        }
    }
    resp_map(command->out, count);
    server__elements(command, &pairs);
}

/* No setting changes while the node runs, so only the value that one has is accepted. */
void
server__config_set(struct command *command)
{
    if (command->count % 2 != 0) {
        server__syntax_error(command);
        return;
    }
    for (size_t n = 2; n < command->count; n += 2) {
        struct ftk_span name = command->arguments[n].bytes, value = command->arguments[n + 1].bytes;
        struct setting setting;
        bool found = false;

        command->server->work -= 4;
        for (size_t i = 0; !found && setting_at(command->server, i, &setting); i++)
            found = server__is(name, setting.name);
        if (!found) {
            resp_error(command->out,
                       "ERR Unknown option or number of arguments for CONFIG SET - '%.*s'",
                       SERVER_QUOTE(name));
            return;
        }
        if (value.size != strlen(setting.value) ||
            memcmp(value.bytes, setting.value, value.size) != 0) {
            resp_error(command->out,
                       "ERR CONFIG SET failed (possibly related to argument '%.*s') - "
                       "can't set immutable config",
                       SERVER_QUOTE(name));
            return;
        }
    }
    resp_status(command->out, "OK");
}

void
server__config_resetstat(struct command *command)
{
    const struct server_host *host = &command->server->options.host;

    command->server->counts = (struct server_counts){0};
    host->reset_counts(host->context);
    resp_status(command->out, "OK");
}

/* ---- TIME and SHUTDOWN ---- */

void
server__time(struct command *command)
{
    const struct server_host *host = &command->server->options.host;
    uint64_t wall_us = host->wall_us(host->context);
    char digits[24];

    resp_array(command->out, 2);
    snprintf(digits, sizeof(digits), "%" PRIu64, wall_us / 1000000);
    resp_text(command->out, digits);
    snprintf(digits, sizeof(digits), "%" PRIu64, wall_us % 1000000);
    resp_text(command->out, digits);
}

/* All that was acknowledged is durable, so the options change nothing.  Success has no reply. */
void
server__shutdown(struct command *command)
{
    const struct server_host *host = &command->server->options.host;
    bool save = false, no_save = false, abort = false, sound = true;

    for (size_t n = 1; n < command->count; n++) {
        struct ftk_span word = command->arguments[n].bytes;

        if (server__is(word, "save"))
            save = true;
        else if (server__is(word, "nosave"))
            no_save = true;
        else if (server__is(word, "abort"))
            abort = true;
        else
            sound &= server__is(word, "now") || server__is(word, "force");
    }
    if (!sound || (save && no_save) || (abort && command->count > 2)) {
        server__syntax_error(command);
    } else if (abort) {
        resp_error(command->out, "ERR No shutdown in progress.");
    } else {
        ftk_log(command->server->options.log, FTK_LOG_INFO, "client %s requested a shutdown",
                command->session->address);
        host->shutdown(host->context);
        server__end(command->session);
    }
}
