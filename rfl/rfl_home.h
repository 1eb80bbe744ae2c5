/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_home.h -- whether the next open would find this log (ftk/origin.h). */
#ifndef RFL_RFL_HOME_H
#define RFL_RFL_HOME_H

#include "rfl/rfl.h"

/* Check that neither rfl.lock nor the open segment is lost.  It takes two system calls.
 * errors: FTK_FOREIGN. */
ftk_status rfl_presence_check(struct rfl_log *log);

#endif
