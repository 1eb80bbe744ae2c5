/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_tail.h -- copies the records of a log that another process writes, and rebuilds segments
 * from the copy.  Records stay as they are stored, so neither side needs the key.
 *
 * The copy is a sequence of runs.  A run is consecutive records of one segment:
 *
 *   OFFSET SIZE FIELD    MEANING
 *        0  128 header   of the segment (rfl_format.h)
 *      128    8 lsn      of the first record
 *      136    8 lsn_end  of the last; the end of the segment after a filler
 *      144    8 size     of the records, of which a filler has only its header
 *      152      records
 */
#ifndef RFL_RFL_TAIL_H
#define RFL_RFL_TAIL_H

#include "ftk/buffer.h"
#include "rfl/rfl.h"

struct rfl_tail {
    uint8_t identity[16];
    uint64_t lsn;
    uint32_t salt;     /* of the record that ends there; 0: not known */
    uint64_t lsn_last; /* where that record begins, which saves a search; 0: not known */
};

/*
 * Append the records from the tail's position on to `runs`, and advance the position.  Nothing is
 * locked.  With `runs` NULL, only advance to the end.
 *
 * lsn_known: the log reached this far before the call.  *more_out: it stopped after `size_max`.
 * errors: FTK_GAP (the position is no longer in the log, belongs to another history, or is followed
 * by damage), FTK_IO, FTK_NOMEM.  The position is then unchanged.
 */
ftk_status rfl_tail_read(struct rfl_tail *tail, struct ftk_dir *dir, uint64_t lsn_known,
                         size_t size_max, struct ftk_buffer *runs, bool *more_out);

/* Are these runs well-formed, and only of the log's internal records, such as that of a close? */
bool rfl_runs_are_internal(struct ftk_span runs);

/* Set the first three members; the others start as zero. */
struct rfl_rebuild {
    struct ftk_dir *dir; /* empty; it becomes the `log_dir` of a view that starts at `lsn` */
    uint64_t lsn;        /* earlier records are skipped; it advances */
    uint32_t salt;
    uint64_t number; /* of the newest segment; 0: there is no record yet */
};

/* Add whole runs.  No file is synced.  errors: FTK_CORRUPT, FTK_NOSPACE, FTK_IO, FTK_NOMEM. */
ftk_status rfl_rebuild_add(struct rfl_rebuild *rebuild, struct ftk_span runs);

#endif
