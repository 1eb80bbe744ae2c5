/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_mapped.h -- the mapped buffer, which lets an RFL_OS commit do without a system call.
 *
 * A store into a mapped file survives its process, as a write does.  So an append copies a short
 * record to the *mapped buffer*, at its LSN modulo RFL_MAPPED_SPAN, and the flusher writes the
 * segment later.  The file has no positions.  It is only a second place to find a record:
 *
 *     segment        | a | b | c |
 *     mapped buffer      | b | c | d | e |
 *                    lsn_written ^       ^ lsn_kept
 *
 * Invariants
 * 1. Each record between lsn_written and lsn_kept is intact in the file.  So a copy never reaches
 *    more than the span past lsn_written.
 * 2. A record there counts only if it continues the chain (README.md, invariant 1).  The file has
 *    no epoch record, so one that is stale, torn or from another history adds nothing wrong.
 * 3. A reader loads the file before it reads a segment.  A record that the writer has overwritten
 *    in the file by then is in its segment.
 * 4. The file is removed only when the segments have all of its records.  A failed log leaves it.
 * 5. It is created only for frequent RFL_OS commits, and where a store needs no space or network.
 * 6. A copy counts only if the lease is valid after it, so a successor in another mount finds it.
 *    A later copy does no harm, because it replaces only written records.
 */
#ifndef RFL_RFL_MAPPED_H
#define RFL_RFL_MAPPED_H

#include "rfl/rfl_internal.h"

/* ---- writing; with the mutex, which the last three may drop ---- */

/* The log now ends with these bytes.  `record` is NULL unless they are a record of the owner. */
void rfl__mapped_put(struct rfl_log *log, const uint8_t *record, uint64_t size);
/* Set lsn_kept, after lsn_written has risen. */
void rfl__mapped_kept_update(struct rfl_log *log);
/* An RFL_OS commit has written so many bytes.  If that is frequent, create the file if possible. */
void rfl__mapped_consider(struct rfl_log *log, uint64_t bytes);
/* For the flusher, at mapped.due_ns: write the segment, and remove the file if the log is idle. */
void rfl__mapped_tend(struct rfl_log *log);
/* Write the segment, and remove the file if any.  Appends stop copying even if this fails. */
ftk_status rfl__mapped_remove(struct rfl_log *log);

/* ---- reading ---- */

/* Read the file in `dir`.  The caller frees the *image*, which is NULL if there is no file.
 * errors: FTK_VERSION, FTK_NOMEM, FTK_IO.  An image then has what could be read. */
ftk_status rfl__mapped_load(const struct ftk_dir *dir, uint8_t **image_out);

/* Does this valid record continue a chain that has this salt? */
static inline bool
rfl__record_follows(const uint8_t *record, uint32_t salt)
{
    const bool is_epoch = record[RFL_RECORD_FLAGS] == RFL_FLAG_EPOCH;

    return ftk_get_le32(record + (is_epoch ? RFL_RECORD_HEADER + RFL_EPOCH_SALT_BEFORE
                                           : RFL_RECORD_SALT)) == salt;
}

struct rfl__mapped_wanted {
    uint64_t seed, lsn, lsn_segment_end;
    uint32_t salt; /* 0: any */
};
/* Returns that record in the image, or else NULL and leaves the header and the size alone. */
uint8_t *rfl__mapped_find(uint8_t *image, struct rfl__mapped_wanted wanted,
                          struct rfl__record_header *header_out, uint64_t *size_out);
/* The lowest LSN above `lsn` at which the image may have a record, or else UINT64_MAX. */
uint64_t rfl__mapped_next(const uint8_t *image, uint64_t lsn);
/* For an open for writing: copy these records (uint64_t LSNs, ascending) from the log's image to
 * their segments, sync those, and remove the file. */
ftk_status rfl__mapped_recover(struct rfl_log *log, const struct ftk_buffer *lsns);

#endif
