/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_erase.h -- replaces every file of a log that has ever held a record: README.md, 18. */
#ifndef RFL_RFL_ERASE_H
#define RFL_RFL_ERASE_H

#include "rfl/rfl.h"

/*
 * Remove the spares, and continue in a new file that begins at rfl_lsn_end.  The earlier segments
 * will be removed, not recycled.  Nothing may be appended meanwhile.
 * errors: as rfl_append.  The end of the log may have advanced even then.
 */
ftk_status rfl_erase_begin(struct rfl_log *log);
/*
 * After that, and once the owner opens at `lsn`, the start of the new file, or later: release the
 * earlier segments, and return when their removal is durable.
 * errors: FTK_IO (one could not be archived or removed), FTK_STATE (a reader has one), and those of
 * rfl_commit.
 */
ftk_status rfl_erase_end(struct rfl_log *log, uint64_t lsn);

#endif
