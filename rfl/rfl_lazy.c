/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_lazy.c -- see rfl/rfl_lazy.h. */
#include "rfl/rfl_lazy.h"

#include "ftk/clock.h"
#include "rfl/rfl_internal.h"

enum { PAUSE_NS = 2000000 };
static_assert(RFL_LAZY_MARKS <= 64, "each mark has a bit in lazy_marks.set");

void
rfl_lazy_show(struct rfl_log *log, struct ftk_file *file, uint64_t first)
{
    ftk_mutex_lock(&log->mutex);
    FTK_ASSERT(log->lazy_marks.set == 0);
    log->lazy_marks.file = file;
    log->lazy_marks.first = first;
    ftk_mutex_unlock(&log->mutex);
}

/* A file system without marks has no such readers, so a failure does not fail the commit. */
static void
mark_change(struct rfl_log *log, unsigned period, bool set)
{
    const uint64_t bit = UINT64_C(1) << period;
    const bool is_set = (log->lazy_marks.set & bit) != 0;

    if (log->lazy_marks.file == NULL || is_set == set)
        return;
    log->lazy_marks.set ^= bit;
    (void)ftk_file_mark(log->lazy_marks.file, log->lazy_marks.first + period, set);
}

void
rfl__lazy_commit_note(struct rfl_log *log)
{
    mark_change(log, log->lazy_marks.period, true);
}

void
rfl__lazy_period_begin(struct rfl_log *log)
{
    log->lazy_marks.period = (log->lazy_marks.period + 1) % RFL_LAZY_MARKS;
}

void
rfl__lazy_written_note(struct rfl_log *log)
{
    for (unsigned period = 0; period < RFL_LAZY_MARKS; period++)
        if (period != log->lazy_marks.period)
            mark_change(log, period, false);
}

/* The scan descends, so that it does not follow the writer from one period to the next. */
ftk_status
rfl_lazy_await(struct ftk_file *file, uint64_t first, uint32_t timeout_ms)
{
    const uint64_t deadline_ns = ftk_clock_ns() + timeout_ms * UINT64_C(1000000);

    for (uint64_t mark = first + RFL_LAZY_MARKS; mark-- > first;) {
        while (ftk_file_is_marked(file, mark, mark)) {
            if (ftk_clock_ns() >= deadline_ns)
                return FTK_FAIL(FTK_TIMEOUT,
                                "KILN_LAZY commits are still only in its memory after %u ms",
                                timeout_ms);
            ftk_clock_sleep_ns(PAUSE_NS);
        }
    }
    return FTK_OK;
}
