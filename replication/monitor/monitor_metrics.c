/* SPDX-License-Identifier: Apache-2.0 */
/* replication/monitor/monitor_metrics.c -- a snapshot in the text format of Prometheus. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "replication/monitor/monitor_http_internal.h"

/* A metric whose name ends in "_total" is a counter, and any other a gauge. */
struct metric {
    const char *name, *source, *help;
    double divisor; /* 0: 1 */
};

/* clang-format off */
/* Their sources are fields of INFO. */
static const struct metric node_metrics[] = {
    {"uptime_seconds", "uptime_in_seconds", "Time since the node started.", 0},
    {"cpu_user_seconds_total", "used_cpu_user", "CPU time in user mode.", 0},
    {"cpu_system_seconds_total", "used_cpu_sys", "CPU time in the kernel.", 0},
    {"resident_memory_bytes", "used_memory_rss", "Resident memory of the process.", 0},
    {"heap_bytes", "heap_bytes", "Memory allocated outside the cache.", 0},
    {"cache_limit_bytes", "cache_limit_bytes", "Size limit of the page cache.", 0},
    {"clients", "connected_clients", "Open client connections.", 0},
    {"connections_total", "total_connections_received", "Client connections accepted.", 0},
    {"connections_rejected_total", "rejected_connections", "Client connections refused.", 0},
    {"authentication_failures_total", "failed_authentications", "Failed authentications.", 0},
    {"commands_total", "total_commands_processed", "Commands received from clients.", 0},
    {"commands_forwarded_total", "forwarded_requests", "Requests forwarded to a leader.", 0},
    {"client_received_bytes_total", "total_net_input_bytes", "Bytes received from clients.", 0},
    {"client_sent_bytes_total", "total_net_output_bytes", "Bytes sent to clients.", 0},
    {"transactions_open", "transactions_open", "Open transactions of clients.", 0},
    {"transactions_waiting", "transactions_waiting", "Those that wait for a writer lock.", 0},
    {"transaction_oldest_seconds", "transaction_oldest_usec", "Age of the oldest one.", 1e6},
    {"lock_waits_total", "lock_waits", "Finished waits for a writer lock.", 0},
    {"lock_wait_seconds_total", "lock_wait_usec", "Time spent in those waits.", 1e6},
    {"slow_statements_total", "slow_statements", "Statements slower than --slow-statement.", 0},
    {"loop_busy_seconds_total", "loop_turn_usec", "Time that the event loop spent in turns.", 1e6},
    {"raft_elections_total", "raft_elections", "Elections that this node has won.", 0},
    {"raft_links", "raft_links", "Open connections to other nodes.", 0},
    {"snapshots_served_total", "raft_snapshots_served", "Snapshots sent to other nodes.", 0},
    {"snapshots_installed_total", "raft_snapshots_installed", "Snapshots installed.", 0},
    {"snapshot_bytes_total", "raft_snapshot_bytes", "Bytes of snapshots sent.", 0},
    {"log_disk_bytes", "log_disk_bytes", "Size of the Raft log on disk.", 0},
    {"log_syncs_total", "log_syncs", "Syncs of the Raft log.", 0},
    {"log_sync_seconds_total", "log_sync_usec", "Time spent in syncs of the Raft log.", 1e6},
    {"stalled", "log_stalled", "1 while the node cannot write to its disk.", 0},
    {"tls_certificate_expiry_timestamp_seconds", "tls_certificate_expiry",
     "When the node's TLS certificate or its CA expires.", 0},
    {"tls_certificate_expired", "tls_certificate_expired", "1 once that time has passed.", 0},
};

/* The sources of the rest are members of the status. */
static const struct metric cluster_metrics[] = {
    {"node_id", "node", "This node's id; 0 until it has joined a cluster.", 0},
    {"cluster_leader", "leader", "The id of the cluster's leader; 0 if none is known.", 0},
    {"cluster_version", "version", "The cluster version.", 0},
    {"disk_free_bytes", "disk_free_bytes", "Free space on the node's disk.", 0},
    {"disk_total_bytes", "disk_total_bytes", "Size of the node's disk.", 0},
};

static const struct metric member_metrics[] = {
    {"member_reachable", "reachable", "1 if the cluster's leader can reach the node.", 0},
    {"member_draining", "draining", "1 if the node's copies are being moved away.", 0},
    {"member_copies", "copies", "Copies of partitions on the node.", 0},
    {"member_leaders", "leads", "Partitions that the node leads.", 0},
    {"member_stored_bytes", "bytes", "Estimated size of the node's copies of partitions.", 0},
};

static const struct metric database_metrics[] = {
    {"database_leaderless_partitions", "leaderless", "Partitions without a known leader.", 0},
    {"database_degraded_partitions", "degraded", "Partitions with a voter down or lagging.", 0},
    {"database_moves_left", "moves_left", "Copies that the plan has yet to move.", 0},
    {"backup_lag_seconds", "backup_lag_ms", "Age of the state in the continuous backup.", 1e3},
    {"backup_lag_bytes", "backup_lag_bytes", "Log that the continuous backup lacks.", 0},
    {"backup_failing", "backup_failing", "1 if its last attempt failed.", 0},
};

static const struct metric partition_metrics[] = {
    {"partition_term", "term", "The Raft term of a partition that this node leads.", 0},
    {"partition_commit_index", "commit", "The commit index of such a partition.", 0},
    {"partition_size_bytes", "bytes", "The size of such a partition on this node.", 0},
};

static const struct metric copy_metrics[] = {
    {"partition_copy_up", "alive", "1 if a copy of a partition that this node leads responds.", 0},
    {"partition_copy_lag_entries", "lag", "Committed log entries that such a copy lacks.", 0},
};
/* clang-format on */

#define EACH_METRIC(table)                                                                         \
    for (const struct metric *metric = (table);                                                    \
         metric < (table) + sizeof(table) / sizeof(*metric); metric++)

bool
monitor__info_number(struct ftk_span info, const char *name, double *number_out)
{
    const char *text = (const char *)info.bytes, *end = text + info.size;
    size_t size = strlen(name);

    for (const char *next; (next = memchr(text, '\n', (size_t)(end - text))); text = next + 1) {
        if ((size_t)(next - text) > size && text[size] == ':' && memcmp(text, name, size) == 0) {
            *number_out = strtod(text + size + 1, NULL);
            return true;
        }
    }
    return false;
}

static void
head_write(struct ftk_buffer *text, const struct metric *metric)
{
    size_t size = strlen(metric->name);
    bool counts = size > 6 && strcmp(metric->name + size - 6, "_total") == 0;

    ftk_buffer_printf(text, "# HELP kiln_%s %s\n# TYPE kiln_%s %s\n", metric->name, metric->help,
                      metric->name, counts ? "counter" : "gauge");
}

/* Add a label whose value is a member of `object`, an integer or a string. */
static void
label_add(struct ftk_buffer *labels, const char *name, const json_t *object, const char *member)
{
    const json_t *value = json_object_get(object, member);
    const char *at = json_string_value(value);

    ftk_buffer_printf(labels, "%s%s=\"", labels->size > 0 ? "," : "", name);
    if (json_is_integer(value))
        ftk_buffer_printf(labels, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    for (; at != NULL && *at != '\0'; at++) {
        if (*at == '"' || *at == '\\' || *at == '\n')
            ftk_buffer_u8(labels, '\\');
        ftk_buffer_u8(labels, *at == '\n' ? 'n' : (uint8_t)*at);
    }
    ftk_buffer_u8(labels, '"');
}

/* A value that the node does not know is left out. */
static void
sample_write(struct ftk_buffer *text, const struct metric *metric, const struct ftk_buffer *labels,
             const json_t *object)
{
    const json_t *value = json_object_get(object, metric->source);

    text->failed |= labels->failed;
    if (!json_is_integer(value) && !json_is_boolean(value))
        return;
    ftk_buffer_printf(text, "kiln_%s", metric->name);
    if (labels->size > 0)
        ftk_buffer_printf(text, "{%.*s}", (int)labels->size, (const char *)labels->bytes);
    if (metric->divisor > 0)
        ftk_buffer_printf(text, " %.15g\n", (double)json_integer_value(value) / metric->divisor);
    else
        ftk_buffer_printf(text, " %" JSON_INTEGER_FORMAT "\n",
                          json_is_true(value) ? 1 : json_integer_value(value));
}

static void
members_write(struct ftk_buffer *text, const struct metric *metric, const json_t *status,
              struct ftk_buffer *labels)
{
    const json_t *node;
    size_t n;

    head_write(text, metric);
    json_array_foreach (json_object_get(status, "nodes"), n, node) {
        labels->size = 0;
        label_add(labels, "node", node, "id");
        label_add(labels, "zone", node, "zone");
        sample_write(text, metric, labels, node);
    }
}

enum level { OF_DATABASE, OF_PARTITION, OF_COPY };

/* Only its leader reports a partition, so a scrape of all nodes has each partition once. */
static void
partitions_write(struct ftk_buffer *text, const struct metric *metric, const json_t *database,
                 const json_t *self, enum level level, struct ftk_buffer *labels)
{
    size_t of_database = labels->size, p, c;
    const json_t *partition, *copy;

    json_array_foreach (json_object_get(database, "partitions"), p, partition) {
        size_t of_partition;

        if (!json_equal(json_object_get(partition, "leader"), self))
            continue;
        labels->size = of_database;
        label_add(labels, "partition", partition, "number");
        of_partition = labels->size;
        if (level == OF_PARTITION) {
            sample_write(text, metric, labels, partition);
            continue;
        }
        json_array_foreach (json_object_get(partition, "copies"), c, copy) {
            labels->size = of_partition;
            label_add(labels, "node", copy, "node");
            sample_write(text, metric, labels, copy);
        }
    }
}

static void
databases_write(struct ftk_buffer *text, const struct metric *metric, const json_t *status,
                enum level level, struct ftk_buffer *labels)
{
    const json_t *database;
    size_t n;

    head_write(text, metric);
    json_array_foreach (json_object_get(status, "databases"), n, database) {
        labels->size = 0;
        label_add(labels, "database", database, "name");
        if (level == OF_DATABASE)
            sample_write(text, metric, labels, database);
        else
            partitions_write(text, metric, database, json_object_get(status, "node"), level,
                             labels);
    }
}

static void
behind_write(struct ftk_buffer *text, const json_t *status)
{
    static const struct metric metric = {"replicas_behind", NULL,
                                         "Replicas on this node that are not up to date.", 0};

    head_write(text, &metric);
    ftk_buffer_printf(text, "kiln_%s %zu\n", metric.name,
                      json_array_size(json_object_get(status, "behind")));
}

#define LATENCY "kiln_request_duration_seconds"

static void
latency_write(struct ftk_buffer *text, const struct latency *latency)
{
    ftk_buffer_printf(text, "# HELP " LATENCY " Time from a client's request to its reply.\n"
                            "# TYPE " LATENCY " histogram\n");
    for (enum latency_kind kind = LATENCY_READ; kind < LATENCY_KINDS; kind++) {
        const struct latency_histogram *histogram = &latency->of[kind];
        const char *name = latency_kind_name(kind);
        uint64_t count = 0;

        for (unsigned i = 0; i < LATENCY_BOUNDS; i++) {
            count += histogram->counts[i];
            ftk_buffer_printf(text, LATENCY "_bucket{kind=\"%s\",le=\"%g\"} %" PRIu64 "\n", name,
                              latency_bounds_us[i] / 1e6, count);
        }
        count += histogram->counts[LATENCY_BOUNDS];
        ftk_buffer_printf(text, LATENCY "_bucket{kind=\"%s\",le=\"+Inf\"} %" PRIu64 "\n", name,
                          count);
        ftk_buffer_printf(text, LATENCY "_sum{kind=\"%s\"} %.6f\n", name,
                          (double)histogram->sum_us / 1e6);
        ftk_buffer_printf(text, LATENCY "_count{kind=\"%s\"} %" PRIu64 "\n", name, count);
    }
}

void
monitor__metrics_write(const struct monitor_snapshot *snapshot, struct ftk_buffer *text)
{
    struct ftk_buffer labels = {0};
    double number;

    EACH_METRIC (node_metrics) {
        if (!monitor__info_number(ftk_buffer_span(&snapshot->info), metric->source, &number))
            continue;
        head_write(text, metric);
        ftk_buffer_printf(text, "kiln_%s %.15g\n", metric->name,
                          metric->divisor > 0 ? number / metric->divisor : number);
    }
    EACH_METRIC (cluster_metrics) {
        head_write(text, metric);
        sample_write(text, metric, &labels, snapshot->status);
    }
    behind_write(text, snapshot->status);
    latency_write(text, &snapshot->latency);
    EACH_METRIC (member_metrics)
        members_write(text, metric, snapshot->status, &labels);
    EACH_METRIC (database_metrics)
        databases_write(text, metric, snapshot->status, OF_DATABASE, &labels);
    EACH_METRIC (partition_metrics)
        databases_write(text, metric, snapshot->status, OF_PARTITION, &labels);
    EACH_METRIC (copy_metrics)
        databases_write(text, metric, snapshot->status, OF_COPY, &labels);
    ftk_buffer_release(&labels);
}
