/* SPDX-License-Identifier: Apache-2.0 */
/* replication/monitor/monitor_history.c -- the node's rates over the last ten minutes. */
#include "ftk/json.h"
#include "replication/monitor/monitor_http_internal.h"

/* Each is the sum of up to two fields of INFO. */
static const struct {
    const char *name, *fields[2];
} series[MONITOR_SERIES] = {
    {"commands", {"total_commands_processed"}},
    {"received_bytes", {"total_net_input_bytes"}},
    {"sent_bytes", {"total_net_output_bytes"}},
    {"log_syncs", {"log_syncs"}},
    {"cpu_seconds", {"used_cpu_sys", "used_cpu_user"}},
};

void
monitor__history_add(struct monitor_history *history, struct ftk_span info, uint64_t now_ms)
{
    struct monitor_sample *sample = &history->ring[history->count++ % MONITOR_SAMPLES];

    *sample = (struct monitor_sample){.ms = now_ms};
    for (size_t s = 0; s < MONITOR_SERIES; s++) {
        for (size_t f = 0; f < 2 && series[s].fields[f] != NULL; f++) {
            double number;

            if (monitor__info_number(info, series[s].fields[f], &number))
                sample->values[s] += number;
        }
    }
}

/* Pairs of an age in seconds and a rate.  CONFIG RESETSTAT lowers a counter; that counts as 0. */
static json_t *
rates_json(const struct monitor_history *history, size_t s)
{
    uint64_t first = history->count > MONITOR_SAMPLES ? history->count - MONITOR_SAMPLES : 0;
    json_t *points = json_array();

    for (uint64_t n = first + 1; n < history->count; n++) {
        const struct monitor_sample *before = &history->ring[(n - 1) % MONITOR_SAMPLES];
        const struct monitor_sample *sample = &history->ring[n % MONITOR_SAMPLES];
        uint64_t age_ms = history->ring[(history->count - 1) % MONITOR_SAMPLES].ms - sample->ms;
        double rise = sample->values[s] - before->values[s];
        double rate = rise > 0 ? 1000 * rise / (double)(sample->ms - before->ms) : 0;

        ftk_json_append(&points, json_pack("[ff]", (double)age_ms / 1000, rate));
    }
    return points;
}

json_t *
monitor__history_json(const struct monitor_history *history)
{
    json_t *rates = json_object();

    for (size_t s = 0; s < MONITOR_SERIES; s++)
        ftk_json_set(&rates, series[s].name, rates_json(history, s));
    return rates;
}
