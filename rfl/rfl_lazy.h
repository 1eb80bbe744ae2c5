/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_lazy.h -- lets a reader in another process wait until RFL_LAZY commits are in the files.
 *
 * A *period* is the time between the starts of two lazy flushes.  The periods use a range of
 * RFL_LAZY_MARKS marks (ftk/disk.h) in turn.
 *
 * 1. The mark of a period is set before the first lazy commit of that period returns.
 * 2. A mark is cleared only when all commits of its period are written.
 *
 * So once a reader has seen each mark clear, the files have every commit that returned before the
 * reader began.  A writer that is always busy does not starve it, because later commits have other
 * marks.
 */
#ifndef RFL_RFL_LAZY_H
#define RFL_RFL_LAZY_H

#include "rfl/rfl.h"

enum { RFL_LAZY_MARKS = 64 };

/* Show the marks on `file`, from the number `first` on.  The file must outlive the log. */
void rfl_lazy_show(struct rfl_log *log, struct ftk_file *file, uint64_t first);

/* For a reader, with its own open of that file.  errors: FTK_TIMEOUT. */
ftk_status rfl_lazy_await(struct ftk_file *file, uint64_t first, uint32_t timeout_ms);

/* ---- for the log, with its mutex ---- */

void rfl__lazy_commit_note(struct rfl_log *log);
void rfl__lazy_period_begin(struct rfl_log *log);
/* All commits before the current period are written. */
void rfl__lazy_written_note(struct rfl_log *log);

#endif
