/* SPDX-License-Identifier: Apache-2.0 */
/* replication/latency.c -- see latency.h. */
#include "replication/latency.h"

#include <string.h>

#include "ftk/status.h"

const uint32_t latency_bounds_us[LATENCY_BOUNDS] = {
    100,   250,    500,    1000,   2500,    5000,    10000,   25000,
    50000, 100000, 250000, 500000, 1000000, 2500000, 5000000, 10000000};

void
latency_count(struct latency_histogram *histogram, uint64_t took_us)
{
    unsigned bucket = 0;

    while (bucket < LATENCY_BOUNDS && took_us > latency_bounds_us[bucket])
        bucket++;
    histogram->counts[bucket]++;
    histogram->sum_us += took_us;
}

void
latency_end(struct latency *latency, struct latency_timer timer)
{
    if (timer.kind == LATENCY_NONE)
        return;
    FTK_ASSERT(timer.kind < LATENCY_KINDS && timer.begun_us <= latency->now_us);
    latency_count(&latency->of[timer.kind], latency->now_us - timer.begun_us);
}

enum latency_kind
latency_kind_of(const char *name)
{
    if (strcmp(name, "kiln.txn") == 0)
        return LATENCY_BATCH;
    return strcmp(name, "kiln.sql") == 0 ? LATENCY_SQL : LATENCY_NONE;
}

const char *
latency_kind_name(enum latency_kind kind)
{
    static const char *const names[LATENCY_KINDS] = {NULL, "read", "write", "batch", "sql"};

    FTK_ASSERT(kind > LATENCY_NONE && kind < LATENCY_KINDS);
    return names[kind];
}
