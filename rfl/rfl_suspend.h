/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_suspend.h -- an open log gives up its directory, and may take it again.
 *
 * A suspended log has no job and no lock, and touches no file, also at its close.  To another open
 * it looks like the log of a process that has died.  It must be on the native disk.
 */
#ifndef RFL_SUSPEND_H
#define RFL_SUSPEND_H

#include "rfl/rfl.h"

/* No segment is being prepared or archived, so rfl_suspend will not wait for one. */
bool rfl_is_quiet(struct rfl_log *log);
/* The caller has synced the log, unless it has failed.  No append may follow. */
void rfl_suspend(struct rfl_log *log);
/* The caller knows that no other open has written the log since.
 * errors: FTK_INUSE, FTK_CONFLICT (the open segment was removed or overwritten), and those of
 * ftk_file_unpark.  It then stays suspended. */
ftk_status rfl_resume(struct rfl_log *log);

#endif
