/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_peek.h -- reads part of a log that another process has open for writing. */
#ifndef RFL_RFL_PEEK_H
#define RFL_RFL_PEEK_H

#include "rfl/rfl.h"

/*
 * Open the records in [lsn_start, lsn_end), which the writer has handed to the operating system.
 * The result serves only rfl_reader_open and rfl_lsn_end, and borrows `dir`.  Nothing is locked, so
 * a reader gets FTK_CORRUPT if the writer releases a segment meanwhile.
 * errors: FTK_CORRUPT (a segment is missing), FTK_IO, FTK_NOMEM.
 */
ftk_status rfl_peek_open(struct ftk_dir *dir, const uint8_t identity[16], struct ftk_cipher *cipher,
                         uint64_t lsn_start, uint64_t lsn_end, struct rfl_log **log_out);
void rfl_peek_close(struct rfl_log *log); /* NULL is fine */

/*
 * For an owner that closed the log at lsn_start.  Returns true if a read-only rfl_open would
 * succeed, and find no record of the owner from there on.  If a close record and blank bytes end
 * the log, the rest of the segment is not read.  rfl_open.c defines it.
 */
bool rfl_peek_is_empty(const struct rfl_options *options, uint64_t lsn_start);

#endif
