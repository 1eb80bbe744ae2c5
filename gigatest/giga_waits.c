/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_waits.c -- see giga_waits.h. */
#include "gigatest/giga_waits.h"

#include <stdio.h>
#include <string.h>

#include "ftk/number.h"

uint32_t
giga_waits_sum(const kiln_stat *stat, kiln_stall_stat *sum)
{
    uint32_t most = 0;

    memset(sum, 0, sizeof(*sum));
    for (uint32_t i = 0; kiln_stall_name(i) != NULL; i++) {
        const kiln_stall_stat *one = &stat->stalls[i];

        sum->waits += one->waits;
        sum->wait_ns += one->wait_ns;
        sum->stalls += one->stalls;
        sum->stall_ns += one->stall_ns;
        if (one->stall_max_ns > sum->stall_max_ns)
            sum->stall_max_ns = one->stall_max_ns;
        if (one->stall_ns > stat->stalls[most].stall_ns)
            most = i;
    }
    return most;
}

void
giga_waits_group(const kiln_stat *stat, struct giga_wait_groups *groups)
{
    kiln_stall_stat sum;

    giga_waits_sum(stat, &sum);
    groups->read_ns = stat->stalls[KILN_STALL_READ].wait_ns;
    groups->log_ns =
        stat->stalls[KILN_STALL_COMMIT].wait_ns + stat->stalls[KILN_STALL_LOG_ROOM].wait_ns;
    groups->other_ns = sum.wait_ns - groups->read_ns - groups->log_ns;
}

const char *
giga_stall_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stall_stat *stall)
{
    char count[FTK_NUMBER_TEXT_MAX];
    char all[FTK_NUMBER_TEXT_MAX];
    char longest[FTK_NUMBER_TEXT_MAX];

    snprintf(text, GIGA_WAITS_TEXT_MAX, "%s, %s, max %s", ftk_count_text(count, stall->stalls),
             ftk_seconds_text(all, (double)stall->stall_ns / 1e9),
             ftk_seconds_text(longest, (double)stall->stall_max_ns / 1e9));
    return text;
}

double
giga_reads_per_object(const kiln_stat *stat, uint64_t objects)
{
    return objects == 0 ? 0 : (double)(stat->cache_misses + stat->cache_ahead) / (double)objects;
}

const char *
giga_misses_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat, uint64_t objects)
{
    char count[FTK_NUMBER_TEXT_MAX];

    ftk_count_text(count, stat->cache_misses);
    if (objects == 0)
        snprintf(text, GIGA_WAITS_TEXT_MAX, "%s", count);
    else
        snprintf(text, GIGA_WAITS_TEXT_MAX, "%s, %.3g an object", count,
                 (double)stat->cache_misses / (double)objects);
    return text;
}

const char *
giga_ahead_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat)
{
    char count[FTK_NUMBER_TEXT_MAX];

    ftk_count_text(count, stat->cache_ahead);
    if (stat->cache_ahead == 0)
        snprintf(text, GIGA_WAITS_TEXT_MAX, "%s", count);
    else
        snprintf(text, GIGA_WAITS_TEXT_MAX, "%s, %.0f %% used", count,
                 100.0 * (double)stat->cache_ahead_used / (double)stat->cache_ahead);
    return text;
}

const char *
giga_hits_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat)
{
    uint64_t all = stat->cache_hits + stat->cache_misses;

    snprintf(text, GIGA_WAITS_TEXT_MAX, "%.2f %%",
             all == 0 ? 0 : 100.0 * (double)stat->cache_hits / (double)all);
    return text;
}

const char *
giga_layers_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat)
{
    char bytes[FTK_NUMBER_TEXT_MAX];

    snprintf(text, GIGA_WAITS_TEXT_MAX, "%u now, %u merges of %.24s", (unsigned)stat->layers,
             (unsigned)stat->merges, ftk_bytes_text(bytes, stat->merged_bytes));
    return text;
}

uint64_t
giga_used_bytes(const kiln_stat *stat)
{
    return stat->file_bytes - (stat->file_pages_free + stat->pages_pending) * stat->page_bytes;
}

double
giga_write_amplification(const kiln_stat *stat)
{
    uint64_t used = giga_used_bytes(stat);

    return used == 0 ? 0 : (double)stat->io_write_bytes / (double)used;
}
