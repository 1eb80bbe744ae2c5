/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/options.c -- the defaults and the limits of kiln_options. */
#include <string.h>

#include "engine/open/keys.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open_internal.h"

enum {
    CHECKPOINT_MS_DEFAULT = 60000,
    FOLLOW_MS_DEFAULT = 250,
    LAZY_MS_DEFAULT = 100,
    IO_DEPTH_DEFAULT = 64,
    MEMORY_BYTES_MIN = 4 << 20, /* half of it is the reserve for deletes, with pages of 4 KiB */
};

void
db_options_resolve(kiln_db *db, const kiln_options *options)
{
    kiln_options *o = &db->options;

    *o = (kiln_options)KILN_OPTIONS_INIT;
    if (options != NULL)
        memcpy(o, options, options->size < sizeof(*o) ? options->size : sizeof(*o));
    o->size = sizeof(*o);
    if (o->secret == NULL)
        o->secret = keys_test_secret;
    if (o->page_bytes == 0)
        o->page_bytes = PAGE_BYTES_DEFAULT;
    if (o->durability == KILN_DURABILITY_DEFAULT)
        o->durability = KILN_FULL;
    if (o->lazy_ms == 0)
        o->lazy_ms = LAZY_MS_DEFAULT;
    if (o->flags & KILN_MEMORY) { /* nothing is recovered: pages are written to make room alone */
        o->flags |= KILN_CREATE | KILN_NO_WARM;
        o->checkpoint_ms = UINT32_MAX;
        o->recovery_ms = UINT64_MAX;
    }
    if (o->checkpoint_ms == 0)
        o->checkpoint_ms = o->flags & KILN_SECONDARY ? FOLLOW_MS_DEFAULT : CHECKPOINT_MS_DEFAULT;
    if (o->io_depth == 0)
        o->io_depth = IO_DEPTH_DEFAULT;
    if (o->txn_timeout_ms == 0)
        o->txn_timeout_ms = UINT32_MAX;
    db->log_to = (struct ftk_log){(void (*)(void *, enum ftk_log_level, const char *))o->log,
                                  o->log_context, (enum ftk_log_level)o->log_level};
    db->stalls.log = &db->log_to;
    /* The other callbacks run only on the caller's thread. */
    if (db_monitor.reports_to_program(o) || (o->archive != NULL && o->archive != db_archive_to_dir))
        ftk_thread_expect_callbacks();
    db->read_only = (o->flags & (KILN_OPEN_READONLY | KILN_SECONDARY)) != 0;
}

ftk_status
db_options_check(const kiln_options *o)
{
    if (o->page_bytes < PAGE_BYTES_MIN || o->page_bytes > PAGE_BYTES_MAX ||
        (o->page_bytes & (o->page_bytes - 1)) != 0)
        return FTK_FAIL(FTK_INVALID, "invalid page size %u: must be a power of two from %d to %d",
                        o->page_bytes, PAGE_BYTES_MIN, PAGE_BYTES_MAX);
    if (o->durability > KILN_LAZY)
        return FTK_FAIL(FTK_INVALID, "durability %d", (int)o->durability);
    if (o->flags & ~(uint32_t)(KILN_CREATE | KILN_EXCLUSIVE | KILN_OPEN_READONLY |
                               KILN_NO_DIRECT_IO | KILN_EXTERNAL_LOG | KILN_NO_ARCHIVE |
                               KILN_LOG_MOVED | KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS | KILN_NO_WARM |
                               KILN_NO_COMPACT | KILN_MANUAL_TASKS | KILN_REPLAY_FIRST |
                               KILN_MEMORY | KILN_SECONDARY | KILN_NO_MONITOR | KILN_SHARED))
        return FTK_FAIL(FTK_INVALID, "unknown flags %#x", o->flags);
    if ((o->flags & KILN_SHARED) && (o->flags & (KILN_SECONDARY | KILN_NO_MONITOR)))
        return FTK_FAIL(FTK_INVALID,
                        "KILN_SHARED cannot be combined with KILN_SECONDARY or KILN_NO_MONITOR");
    if ((o->flags & KILN_MEMORY) &&
        ((o->flags & (KILN_OPEN_READONLY | KILN_SECONDARY | KILN_WITHOUT_LOG)) != 0 ||
         o->rfl_dir != NULL || o->archive != NULL))
        return FTK_FAIL(FTK_INVALID, "an in-memory database is always new and has no log");
    if (o->memory_bytes_max != 0 && o->memory_bytes_max < MEMORY_BYTES_MIN)
        return FTK_FAIL(FTK_INVALID, "memory_bytes_max is %llu: the minimum is %d",
                        (unsigned long long)o->memory_bytes_max, MEMORY_BYTES_MIN);
    if ((o->flags & KILN_LOG_MOVED) && (o->rfl_dir == NULL || (o->flags & KILN_EXTERNAL_LOG)))
        return FTK_FAIL(FTK_INVALID, "KILN_LOG_MOVED needs rfl_dir, the log's new location");
    if ((o->flags & (KILN_OPEN_READONLY | KILN_SECONDARY)) && (o->flags & KILN_CREATE))
        return FTK_FAIL(FTK_INVALID, "a database cannot be created read-only");
    if (o->rfl_segment_bytes != 0 &&
        (o->rfl_segment_bytes < RFL_SEGMENT_BYTES_MIN || o->rfl_segment_bytes % 4096 != 0))
        return FTK_FAIL(FTK_INVALID,
                        "invalid log segment size %u: must be a multiple of 4096, at least %u",
                        o->rfl_segment_bytes, RFL_SEGMENT_BYTES_MIN);
    if (o->archive != NULL && (o->flags & KILN_NO_ARCHIVE))
        return FTK_FAIL(FTK_INVALID, "KILN_NO_ARCHIVE cannot be combined with an archive callback");
    if (o->io_depth > 4096)
        return FTK_FAIL(FTK_INVALID, "invalid I/O depth %u: the limit is 4096", o->io_depth);
    if (o->merge_threads > KILN_MERGE_THREADS_MAX)
        return FTK_FAIL(FTK_INVALID, "merge_threads is %llu: the limit is %d",
                        (unsigned long long)o->merge_threads, KILN_MERGE_THREADS_MAX);
    return FTK_OK;
}
