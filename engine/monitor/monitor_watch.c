/* SPDX-License-Identifier: Apache-2.0 */
/* engine/monitor/monitor_watch.c -- reports, and the events that come of looking at a database. */
#include <stdio.h>
#include <string.h>

#include "engine/monitor/monitor_internal.h"
#include "engine/open/log_place.h"
#include "engine/txn/db_share.h"
#include "engine/txn/events.h"
#include "ftk/number.h"

#define SECOND_NS UINT64_C(1000000000)
enum { PERIOD_MS_MAX = 1000, PERIOD_MS_MIN = 10, LOOKS_IN_AN_AGE = 4 };

/* ---- reports --------------------------------------------------------------------------------- */

/* Of the readers of the oldest snapshot the one that came first; NULL: there is none. */
static const struct cache_slot *
oldest_find(kiln_db *db, uint64_t *id_out, uint64_t *since_out)
{
    const struct cache_slot *oldest = NULL;

    *id_out = *since_out = 0;
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        uint64_t id = atomic_load(&slot->snapshot);
        uint64_t since_ns = atomic_load_explicit(&slot->since_ns, memory_order_relaxed);

        if (id == 0 ||
            (oldest != NULL && (id > *id_out || (id == *id_out && since_ns >= *since_out))))
            continue;
        oldest = slot;
        *id_out = id;
        *since_out = since_ns;
    }
    return oldest;
}

/* The difference of the clocks is taken anew only when the wall clock has been set: else the same
 * moment would be told differently each time, and an idle database would write its page. */
static uint64_t
wall_of(struct db_events *events, uint64_t monotonic_ns)
{
    uint64_t now = ftk_clock_wall_ns() - ftk_clock_ns();
    uint64_t known = atomic_load(&events->wall_offset_ns);

    if (now - known + SECOND_NS > 2 * SECOND_NS) {
        atomic_store(&events->wall_offset_ns, now);
        known = now;
    }
    return monotonic_ns + known;
}

static void
reader_describe(kiln_db *db, struct monitor_page *page, uint64_t *since_out)
{
    const struct cache_slot *slot = oldest_find(db, &page->stat.oldest_reader_txn_id, since_out);
    kiln_report *report = &page->report;

    if (slot == NULL)
        return;
    report->reader_thread = atomic_load_explicit(&slot->thread, memory_order_relaxed);
    holder_label_get(slot, report->reader_label);
    ftk_thread_name(report->reader_thread, report->reader_thread_name);
    if (*since_out != 0)
        report->reader_since_ns = wall_of(&db->events, *since_out);
}

void
monitor__page_make(kiln_db *db, struct monitor_page *page, uint64_t *reader_since_out)
{
    kiln_report *report = &page->report;
    const char *rfl_dir = kiln_rfl_dir(db);
    ftk_status rc;

    memset(page, 0, sizeof(*page));
    page->stat.size = sizeof(page->stat);
    rc = kiln_stat_get(db, &page->stat);
    FTK_ASSERT(rc == FTK_OK);
    report->time_ns = ftk_clock_wall_ns();
    report->alive = 1;
    report->pid = ftk_process_id();
    report->opened_ns = db->events.opened_wall_ns;
    if (report->opened_ns != 0)
        memcpy(report->program, db->events.program, sizeof(report->program));
    else
        ftk_thread_name(report->pid, report->program);
    snprintf(report->version, sizeof(report->version), "%s", kiln_version());
    snprintf(report->rfl_dir, sizeof(report->rfl_dir), "%s", rfl_dir != NULL ? rfl_dir : "");
    report->checkpoint_txn_id = atomic_load(&db->events.checkpoint_id);
    if (db->options.flags & KILN_SECONDARY) /* it has nothing else */
        report->checkpoint_txn_id = page->stat.txn_id;
    report->failure = (kiln_status)atomic_load(&db->failed);
    if (report->failure != KILN_OK) /* the words were there before, and do not change */
        snprintf(report->failure_text, sizeof(report->failure_text), "%s", db->error.text);
    ftk_mutex_lock(&db->error_mutex);
    snprintf(report->archive_failure_text, sizeof(report->archive_failure_text), "%s",
             db->archive_error.text);
    ftk_mutex_unlock(&db->error_mutex);
    reader_describe(db, page, reader_since_out);
}

kiln_status
kiln_report_get(kiln_db *db, kiln_report *report_inout, kiln_stat *stat_inout)
{
    struct monitor_page page;
    uint64_t since_ns;
    ftk_status rc;

    if (db_has_host(db) && (rc = db_check_process(db)) != FTK_OK)
        return rc;
    if (db->guest == NULL)
        monitor__page_make(db, &page, &since_ns);
    else if ((rc = db_guest_call.report(db, &page.report, &page.stat)) != FTK_OK)
        return rc;
    return db_answer(db, monitor__page_give(&page, report_inout, stat_inout));
}

/* ---- events ---------------------------------------------------------------------------------- */

static void
throttle_end(struct monitor_watch *watch, kiln_db *db)
{
    kiln_event event = {.kind = KILN_EVENT_THROTTLE_END,
                        .ns = watch->throttle_ns - watch->throttle_before_ns};
    char time[FTK_NUMBER_TEXT_MAX];

    watch->throttled_at_ns = 0;
    event_tell(db, &event, FTK_LOG_INFO, "%s: writers are no longer throttled; they slept %s",
               db->path, ftk_latency_text(time, event.ns));
}

static void
throttle_look(struct monitor_watch *watch, kiln_db *db, const kiln_stat *stat)
{
    kiln_event event = {.kind = KILN_EVENT_THROTTLE_BEGIN, .bytes = stat->cache_dirty_bytes};
    uint64_t now_ns = ftk_clock_ns() | 1;
    char bytes[FTK_NUMBER_TEXT_MAX];

    if (stat->throttle_ns == watch->throttle_ns) {
        if (watch->throttled_at_ns != 0 && now_ns - watch->throttled_at_ns >= SECOND_NS)
            throttle_end(watch, db);
        return;
    }
    if (watch->throttled_at_ns == 0) {
        watch->throttle_before_ns = watch->throttle_ns;
        event_tell(db, &event, FTK_LOG_WARNING,
                   "%s: writers are throttled so that checkpoints keep up; %s dirty", db->path,
                   ftk_bytes_text(bytes, event.bytes));
    }
    watch->throttle_ns = stat->throttle_ns;
    watch->throttled_at_ns = now_ns;
}

/* A reader's time is that of the look before its begin, so it is up to a period younger. */
static void
reader_look(struct monitor_watch *watch, kiln_db *db, const struct monitor_page *page,
            uint64_t since_ns)
{
    const kiln_report *report = &page->report;
    kiln_event event = {.kind = KILN_EVENT_READER_OLD,
                        .name = report->reader_label,
                        .txn_id = page->stat.oldest_reader_txn_id,
                        .bytes = page->stat.pages_pending * page->stat.page_bytes,
                        .ns = ftk_clock_ns() - since_ns,
                        .thread = report->reader_thread};
    char time[FTK_NUMBER_TEXT_MAX], bytes[FTK_NUMBER_TEXT_MAX];

    if (db->options.reader_age_ms == 0 || since_ns == 0 || event.ns < watch->period_ns ||
        (event.ns - watch->period_ns) / 1000000 < db->options.reader_age_ms)
        return;
    if (event.txn_id >= page->stat.txn_id || event.txn_id == watch->reader_told_id)
        return;
    watch->reader_told_id = event.txn_id;
    event_tell(db, &event, FTK_LOG_WARNING,
               "%s: a reader%s%s of thread %u (%s) has held transaction %llu for %s; %s of dead "
               "pages are not free yet",
               db->path, *event.name != 0 ? " " : "", event.name, report->reader_thread,
               report->reader_thread_name, (unsigned long long)event.txn_id,
               ftk_latency_text(time, event.ns), ftk_bytes_text(bytes, event.bytes));
}

static void
space_look(kiln_db *db, struct ftk_dir *dir, bool *low_inout)
{
    kiln_event event = {.kind = KILN_EVENT_SPACE_LOW, .name = dir->path};
    uint64_t mark = db->options.space_low_bytes, total;
    char bytes[FTK_NUMBER_TEXT_MAX];

    if (ftk_dir_space(dir, &event.bytes, &total) != FTK_OK)
        return;
    if (event.bytes >= mark) {
        *low_inout = *low_inout && event.bytes - mark < mark / 8;
    } else if (!*low_inout) {
        *low_inout = true;
        event_tell(db, &event, FTK_LOG_WARNING, "%s: the file system has only %s free", dir->path,
                   ftk_bytes_text(bytes, event.bytes));
    }
}

static void
spaces_look(struct monitor_watch *watch, kiln_db *db)
{
    struct ftk_identity place;
    struct ftk_dir *dir;

    if (db->options.space_low_bytes == 0)
        return;
    space_look(db, db->dir, &watch->data_space_low);
    if (db->log == NULL || log_place_identify(db, &place) != FTK_OK ||
        place.device == db->data->identity.device || log_place_open(db, &dir) != FTK_OK)
        return;
    space_look(db, dir, &watch->log_space_low);
    ftk_dir_close(dir);
}

void
monitor__watch_init(struct monitor_watch *watch, const kiln_db *db)
{
    uint64_t period_ms = db->options.reader_age_ms / LOOKS_IN_AN_AGE;

    if (db->options.reader_age_ms == 0 || period_ms > PERIOD_MS_MAX)
        period_ms = PERIOD_MS_MAX;
    if (period_ms < PERIOD_MS_MIN)
        period_ms = PERIOD_MS_MIN;
    *watch = (struct monitor_watch){.period_ns = period_ms * 1000000};
}

void
monitor__watch_look(struct monitor_watch *watch, kiln_db *db, const struct monitor_page *page,
                    uint64_t reader_since_ns)
{
    throttle_look(watch, db, &page->stat);
    reader_look(watch, db, page, reader_since_ns);
    spaces_look(watch, db);
}

void
monitor__watch_end(struct monitor_watch *watch, kiln_db *db)
{
    if (watch->throttled_at_ns != 0)
        throttle_end(watch, db);
}
