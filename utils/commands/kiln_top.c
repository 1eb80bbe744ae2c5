/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_top.c -- kiln top: what the owner of a database is doing, from two samples in
 * a row. A terminal gets a screen; anything else a line for each sample.
 */
#include <ncurses.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "utils/base/kiln_beside.h"

enum { INTERVAL_MS = 1000, HEADING_EVERY = 20, LABEL_COLUMNS = 13 };

struct top {
    const struct utils_call *call;
    struct utils_sample now, before;
    uint64_t taken;     /* samples */
    kiln_status status; /* of the last one; `now` is the last that succeeded */
    char why[160];
    SCREEN *screen; /* NULL: lines */
    int row;
};

/* Each use has a buffer of its own, until the end of its block. */
#define TEXT ((char[FTK_NUMBER_TEXT_MAX]){0})
#define COUNT(number) ftk_count_text(TEXT, (uint64_t)(number))
#define BYTES(number) ftk_bytes_text(TEXT, (uint64_t)(number))
#define RATE(field) per_second(top, top->now.stat.field, top->before.stat.field)

static double
per_second(const struct top *top, uint64_t now, uint64_t before)
{
    uint64_t now_ns = top->now.report.time_ns, before_ns = top->before.report.time_ns;

    if (now_ns <= before_ns || now < before)
        return 0;
    return (double)(now - before) * 1e9 / (double)(now_ns - before_ns);
}

static double
hit_percent(const struct top *top)
{
    double hits = RATE(cache_hits), all = hits + RATE(cache_misses);

    return all > 0 ? 100 * hits / all : 100;
}

static const char *
checkpoint_state(const kiln_stat *stat)
{
    static const char *const names[] = {"idle", "writing", "syncing", "header"};

    return stat->checkpoint_state <= KILN_CHECKPOINT_HEADER ? names[stat->checkpoint_state] : "?";
}

/* The first rates of an owner are those since it has opened the database. */
static void
sample_next(struct top *top)
{
    struct utils_sample next;

    top->status = utils_sample_take(top->call, &next);
    if (top->status != KILN_OK) {
        snprintf(top->why, sizeof(top->why), "%s",
                 top->status == KILN_NOTFOUND ? "no process publishes a status page there"
                                              : kiln_error_last()->text);
        return;
    }
    top->before = top->now;
    if (next.report.opened_ns != top->now.report.opened_ns)
        top->before = (struct utils_sample){.report.time_ns = next.report.opened_ns};
    top->now = next;
    if (!next.report.alive) {
        top->status = KILN_NOTFOUND;
        snprintf(top->why, sizeof(top->why), "process %u exited without closing the database",
                 next.report.pid);
    }
}

/* ---- lines ----------------------------------------------------------------------------------- */

static void
line_write(const struct top *top)
{
    static const char format[] = "%10s %11s %11s %11s %6s %10s %10s %-10s %7s %8s\n";
    const kiln_stat *stat = &top->now.stat;
    uint64_t since_ns = top->now.report.reader_since_ns;
    char hits[16];

    if (top->taken % HEADING_EVERY == 0)
        printf(format, "commits/s", "log", "read", "written", "hits", "dirty", "file", "checkpoint",
               "readers", "oldest");
    snprintf(hits, sizeof(hits), "%.1f%%", hit_percent(top));
    printf(format, COUNT(RATE(commits)), ftk_rate_text(TEXT, RATE(rfl_bytes)),
           ftk_rate_text(TEXT, RATE(io_read_bytes)), ftk_rate_text(TEXT, RATE(io_write_bytes)),
           hits, BYTES(stat->cache_dirty_bytes), BYTES(stat->file_bytes), checkpoint_state(stat),
           COUNT(stat->readers), since_ns != 0 ? utils_age_text(TEXT, since_ns) : "-");
}

/* ---- the screen ------------------------------------------------------------------------------ */

/* Names come from another process: only printable ASCII reaches the terminal. */
__attribute__((format(printf, 3, 4))) static void
row_draw(struct top *top, const char *label, const char *format, ...)
{
    char text[400];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    for (char *at = text; *at != 0; at++)
        if (*at < ' ' || *at > '~')
            *at = '?';
    attr_on(A_BOLD, NULL);
    mvaddnstr(top->row, 0, label, COLS);
    attr_off(A_BOLD, NULL);
    if (COLS > LABEL_COLUMNS)
        mvaddnstr(top->row, LABEL_COLUMNS, text, COLS - LABEL_COLUMNS);
    top->row++;
}

static void
owner_draw(struct top *top)
{
    const kiln_report *report = &top->now.report;

    row_draw(top, "kiln top", "%s (q ends)", top->call->arguments[0]);
    if (top->status != KILN_OK)
        row_draw(top, "NO OWNER", "%s; showing the last known state", top->why);
    else
        row_draw(top, "owner", "%s, process %u, kiln %s, open for %s", report->program, report->pid,
                 report->version, utils_age_text(TEXT, report->opened_ns));
    if (!top->now.fresh)
        row_draw(top, "", "from its status page, written %s ago",
                 utils_age_text(TEXT, report->time_ns));
    if (report->failure != KILN_OK)
        row_draw(top, "FAILED", "%s", report->failure_text);
    if (report->archive_failure_text[0] != 0)
        row_draw(top, "ARCHIVE", "%s", report->archive_failure_text);
    top->row++;
}

static void
work_draw(struct top *top)
{
    const kiln_stat *stat = &top->now.stat;

    row_draw(top, "commits", "%s/s, %s aborts/s; at transaction %llu", COUNT(RATE(commits)),
             COUNT(RATE(aborts)), (unsigned long long)stat->txn_id);
    row_draw(top, "log", "%s, %s syncs/s; %s on disk", ftk_rate_text(TEXT, RATE(rfl_bytes)),
             COUNT(RATE(rfl_syncs)), BYTES(stat->rfl_disk_bytes));
    row_draw(top, "", "%s since the checkpoint, about %s to replay",
             BYTES(stat->rfl_since_checkpoint_bytes),
             ftk_latency_text(TEXT, stat->recovery_estimate_ns));
    row_draw(top, "cache", "%s of %s, %s dirty", BYTES(stat->cache_used_bytes),
             BYTES(stat->cache_limit_bytes), BYTES(stat->cache_dirty_bytes));
    row_draw(top, "", "%.1f%% hits, %s misses/s, %s evictions/s", hit_percent(top),
             COUNT(RATE(cache_misses)), COUNT(RATE(cache_evictions)));
    row_draw(top, "device", "reads %s, writes %s, %u in flight",
             ftk_rate_text(TEXT, RATE(io_read_bytes)), ftk_rate_text(TEXT, RATE(io_write_bytes)),
             stat->io_pending);
    row_draw(top, "file", "%s, %s free, %s dead and not free yet", BYTES(stat->file_bytes),
             BYTES(stat->file_pages_free * stat->page_bytes),
             BYTES(stat->pages_pending * stat->page_bytes));
    row_draw(top, "checkpoint", "%s, %s left; the last %s ago: %s in %s", checkpoint_state(stat),
             BYTES(stat->checkpoint_left_bytes), utils_age_text(TEXT, stat->checkpoint_wall_ns),
             BYTES(stat->checkpoint_last_bytes),
             ftk_latency_text(TEXT, stat->checkpoint_last_total_ns));
}

static void
readers_draw(struct top *top)
{
    const kiln_report *report = &top->now.report;
    const kiln_stat *stat = &top->now.stat;

    row_draw(top, "readers", "%s; %s older checkpoints kept for other processes",
             COUNT(stat->readers), COUNT(stat->checkpoints_held));
    if (stat->oldest_reader_txn_id != 0)
        row_draw(top, "oldest", "thread %u (%s) %s: transaction %llu, for %s",
                 report->reader_thread, report->reader_thread_name, report->reader_label,
                 (unsigned long long)stat->oldest_reader_txn_id,
                 report->reader_since_ns != 0 ? utils_age_text(TEXT, report->reader_since_ns)
                                              : "?");
    top->row++;
}

static void
waits_draw(struct top *top)
{
    const char *cause;

    row_draw(top, "waiting", "%9s %9s %9s", "of a thread", "waits/s", "longest");
    for (uint32_t i = 0; (cause = kiln_stall_name(i)) != NULL; i++)
        if (top->now.stat.stalls[i].waits > 0)
            row_draw(top, cause, "%10.1f%% %9s %9s  %s", RATE(stalls[i].wait_ns) / 1e7,
                     COUNT(RATE(stalls[i].waits)),
                     ftk_latency_text(TEXT, top->now.stat.stalls[i].stall_max_ns),
                     kiln_stall_text(i));
}

static void
screen_draw(struct top *top)
{
    erase();
    top->row = 0;
    owner_draw(top);
    work_draw(top);
    readers_draw(top);
    waits_draw(top);
    refresh();
}

/* ncurses puts the terminal back by itself when a signal ends or stops the program. */
static void
screen_open(struct top *top)
{
    const char *kind = getenv("TERM");

    if (!isatty(STDOUT_FILENO) || !isatty(STDIN_FILENO) || kind == NULL ||
        strcmp(kind, "dumb") == 0 || (top->screen = newterm(NULL, stdout, stdin)) == NULL)
        return;
    cbreak();
    noecho();
    curs_set(0);
}

/* False: the user has had enough, or the terminal is gone. */
static bool
screen_wait(struct top *top, uint64_t until_ns)
{
    for (uint64_t now_ns; (now_ns = ftk_clock_ns()) < until_ns;) {
        timeout((int)((until_ns - now_ns) / 1000000 + 1));
        int key = getch();

        if (key == 'q' || key == 'Q' || !isatty(STDIN_FILENO))
            return false;
        if (key != ERR) /* also a change of the window's size */
            screen_draw(top);
    }
    return true;
}

/* ---- the command ----------------------------------------------------------------------------- */

/* With --wait an owner may still come, or follow the last one. */
static void
sample_await(struct top *top)
{
    enum { PAUSE_NS = 50000000 };
    uint64_t deadline_ns = ftk_clock_ns() + top->call->wait_ms * 1000000;

    for (sample_next(top); top->status == KILN_NOTFOUND && ftk_clock_ns() < deadline_ns;
         sample_next(top))
        ftk_clock_sleep_ns(PAUSE_NS);
}

static void
screen_run(struct top *top, uint64_t samples, uint64_t interval_ns)
{
    for (;; sample_next(top)) {
        screen_draw(top);
        if (!screen_wait(top, ftk_clock_ns() + interval_ns) || ++top->taken == samples)
            break;
    }
    endwin();
    delscreen(top->screen);
}

/* They end with the owner. */
static int
lines_run(struct top *top, uint64_t samples, uint64_t interval_ns)
{
    for (; top->status == KILN_OK; sample_await(top)) {
        if (!utils_given(top->call, UTILS_JSON))
            line_write(top);
        else if (utils_sample_write_json(top->call, &top->now) != UTILS_OK)
            return UTILS_FAILED;
        if (++top->taken == samples || fflush(stdout) != 0)
            return UTILS_OK;
        ftk_clock_sleep_ns(interval_ns);
    }
    return utils_complain(top->call, "%s: %s", top->call->arguments[0], top->why);
}

int
utils_top(const struct utils_call *call)
{
    static const struct ftk_number_rule interval = {FTK_NUMBER_TIME, 10, 3600000};
    static const struct ftk_number_rule count = {FTK_NUMBER_COUNT, 1, INT64_MAX};
    uint64_t interval_ms = INTERVAL_MS, samples = UINT64_MAX;
    struct top top = {.call = call};

    if (!utils_number(call, UTILS_INTERVAL, interval, &interval_ms) ||
        !utils_number(call, UTILS_SAMPLES, count, &samples))
        return UTILS_USAGE;
    sample_await(&top);
    if (top.status == KILN_OK && !utils_given(call, UTILS_JSON))
        screen_open(&top);
    if (top.screen == NULL)
        return lines_run(&top, samples, interval_ms * 1000000);
    screen_run(&top, samples, interval_ms * 1000000);
    return UTILS_OK;
}
