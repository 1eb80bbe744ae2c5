/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_summary.c -- the short form of kiln stat, which a terminal gets.
 *
 * Its wording is not an interface.  Scripts read the forms of kiln_stat.c.
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/text.h"
#include "load/base/kiln_text.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_gain.h"

static void
line_begin(const char *label)
{
    printf("%-12s", label);
}

/* Names and messages come from another process, and may hold any bytes. */
static void
text_write(const char *before, const char *text, const char *after)
{
    fputs(before, stdout);
    load_write_escaped(stdout, text, strlen(text));
    fputs(after, stdout);
}

static void
files_write(const kiln_report *report, const kiln_stat *stat)
{
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX];

    line_begin("data file");
    printf("%s, of which %s is free", ftk_bytes_text(a, stat->file_bytes),
           ftk_bytes_text(b, stat->file_pages_free * stat->page_bytes));
    if (stat->pages_pending > 0)
        printf(" and %s holds old versions",
               ftk_bytes_text(a, stat->pages_pending * stat->page_bytes));
    puts(stat->encrypted ? "; encrypted" : "");
    if (report->rfl_dir[0] != 0) {
        line_begin("log");
        fputs(ftk_bytes_text(a, stat->rfl_disk_bytes), stdout);
        text_write(" in ", report->rfl_dir, "\n");
    }
    line_begin("checkpoint");
    if (stat->checkpoint_wall_ns != 0)
        printf("%s ago, ", utils_age_text(a, stat->checkpoint_wall_ns));
    printf("%s logged since\n", ftk_bytes_text(a, stat->rfl_since_checkpoint_bytes));
    line_begin("last commit");
    printf("transaction %" PRIu64 "\n", stat->txn_id);
    line_begin("layers");
    if (stat->layers == 0)
        puts("none to merge");
    else
        printf("%s to merge; reads are slower until then (see kiln help settle)\n",
               ftk_count_text(a, stat->layers));
}

static void
compression_write(const kiln_compression_info *info)
{
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX];

    if (!info->enabled && !info->pending)
        return;
    line_begin("compression");
    printf("%.1f times: about %s of pages in %s%s\n", utils_compression_ratio(info),
           ftk_bytes_text(a, info->plain_space_bytes), ftk_bytes_text(b, info->stored_space_bytes),
           info->pending ? "; the conversion is not finished" : "");
}

static void
feed_write(const kiln_feed_info *info)
{
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX], c[FTK_NUMBER_TEXT_MAX];

    if (info->sources == 0)
        return;
    line_begin("change feed");
    printf("%s changes in %s", ftk_count_text(a, info->changes), ftk_bytes_text(b, info->bytes));
    if (info->oldest_ns != 0)
        printf("; the oldest was %s ago", utils_age_text(c, info->oldest_ns));
    putchar('\n');
}

static void
readers_write(const kiln_report *report, const kiln_stat *stat)
{
    char text[FTK_NUMBER_TEXT_MAX];

    line_begin("readers");
    fputs(ftk_count_text(text, stat->readers), stdout);
    if (stat->oldest_reader_txn_id != 0) {
        printf("; the oldest is in thread %" PRIu32, report->reader_thread);
        if (report->reader_label[0] != 0)
            text_write(" (", report->reader_label, ")");
        if (report->reader_since_ns != 0)
            printf(", and began %s ago", utils_age_text(text, report->reader_since_ns));
    }
    if (stat->checkpoints_held > 0)
        printf("; old checkpoints held by other processes or backups: %" PRIu64,
               stat->checkpoints_held);
    putchar('\n');
}

/* Name the cause with the most waiting time. */
static void
waits_write(const kiln_stat *stat)
{
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX];
    uint64_t total_ns = 0;
    uint32_t most = 0;

    for (uint32_t i = 0; kiln_stall_name(i) != NULL; i++) {
        total_ns += stat->stalls[i].wait_ns;
        if (stat->stalls[i].wait_ns > stat->stalls[most].wait_ns)
            most = i;
    }
    line_begin("waits");
    if (total_ns == 0)
        puts("none");
    else
        printf("%s in all, of which %s for %s (%s)\n", ftk_latency_text(a, total_ns),
               ftk_latency_text(b, stat->stalls[most].wait_ns), kiln_stall_name(most),
               kiln_stall_text(most));
}

static void
owner_write(const struct utils_sample *sample)
{
    const kiln_report *report = &sample->report;
    const kiln_stat *stat = &sample->stat;
    const uint64_t lookups = stat->cache_hits + stat->cache_misses;
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX];

    line_begin("owner");
    printf("process %" PRIu32, report->pid);
    text_write(" (", report->program, ")");
    if (report->opened_ns != 0)
        printf(", open for %s", utils_age_text(a, report->opened_ns));
    if (!sample->fresh)
        printf("; from its status page, written %s ago", utils_age_text(a, report->time_ns));
    putchar('\n');
    line_begin("activity");
    printf("commits: %s, aborts: %s\n", ftk_count_text(a, stat->commits),
           ftk_count_text(b, stat->aborts));
    line_begin("cache");
    printf("%s of %s", ftk_bytes_text(a, stat->cache_used_bytes),
           ftk_bytes_text(b, stat->cache_limit_bytes));
    if (lookups > 0)
        printf(", %.1f %% hits", 100 * (double)stat->cache_hits / (double)lookups);
    putchar('\n');
    readers_write(report, stat);
    waits_write(stat);
}

/* These lines appear only while something needs attention. */
static void
troubles_write(const kiln_report *report, const kiln_stat *stat)
{
    if (stat->archive_waiting > 0 || report->archive_failure_text[0] != 0) {
        line_begin("archive");
        printf("segments waiting: %" PRIu64, stat->archive_waiting);
        if (report->archive_failure_text[0] != 0)
            text_write("; the last attempt failed: ", report->archive_failure_text, "");
        putchar('\n');
    }
    if (report->failure != KILN_OK) {
        line_begin("FAILED");
        text_write("writes are refused until the database is reopened: ", report->failure_text,
                   "\n");
    }
}

void
utils_summary_write(const struct utils_sample *sample, bool of_owner)
{
    files_write(&sample->report, &sample->stat);
    compression_write(&sample->compression);
    feed_write(&sample->feed);
    if (of_owner)
        owner_write(sample);
    if (sample->expiry.lag_seconds > 0) {
        line_begin("expiry");
        printf("%" PRIu64
               " s behind the system clock, which has jumped; if the clock is right, run "
               "kiln expire --accept-clock\n",
               sample->expiry.lag_seconds);
    }
    troubles_write(&sample->report, &sample->stat);
}
