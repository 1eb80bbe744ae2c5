/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_unpark.h -- opening the parked files of a log (ftk/park.h) before they are needed.
 *
 * A write or sync that fails is final for a log.  But a parked file may merely lack a descriptor or
 * a permission for a while.  So appends, syncs and the watermark first open their files again.  If
 * that fails, nothing has changed, and a later call may succeed.
 */
#ifndef RFL_UNPARK_H
#define RFL_UNPARK_H

#include "rfl/rfl.h"

/* Open the files that a sync needs.  errors: those of ftk_file_unpark. */
ftk_status rfl_unpark(struct rfl_log *log);
/* Internal: the same, with the mutex. */
ftk_status rfl__unpark(struct rfl_log *log);

#endif
