/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_size.h -- keeps the files of an open log in proportion: README.md, invariant 15. */
#ifndef RFL_RFL_SIZE_H
#define RFL_RFL_SIZE_H

#include "rfl/rfl.h"

/* A log that is shrunk to segments of this size or more keeps a spare. */
#define RFL_SEGMENT_BYTES_PAIRED (128u << 10)
/* On a disk with less free space, nothing is released that a delete may need later. */
#define RFL_SHRINK_FREE_BYTES (64u << 20)

/* The owner stores so many bytes.  With rfl_options.proportional, new segments follow that. */
void rfl_owner_bytes_set(struct rfl_log *log, uint64_t bytes);

/*
 * Shrink an open log to segments of about `bytes`, in three calls by one thread.  The owner may
 * stop after any of them.
 *
 * rfl_trim_prepare creates the small segment, concurrently with appends.  *lsn_out is where it
 * begins, or 0 if the log is small already, has an archive, or its disk is nearly full.
 *
 * rfl_trim_switch continues the log in that segment, unless appends have reached it.  It does not
 * sync.  The owner appends nothing meanwhile, and then releases the log up to rfl_lsn_end.
 *
 * rfl_trim_end waits until the released segments have left, and removes the surplus spares.
 *
 * errors: those of rfl_append.  The log remains usable unless rfl_has_failed.
 */
ftk_status rfl_trim_prepare(struct rfl_log *log, uint64_t bytes, uint64_t *lsn_out);
ftk_status rfl_trim_switch(struct rfl_log *log, uint64_t lsn);
ftk_status rfl_trim_end(struct rfl_log *log, uint64_t bytes, uint64_t lsn);

#endif
