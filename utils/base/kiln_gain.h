/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_gain.h -- what the loading commands share about compression: an estimate of its
 * gain, and the wait for its task.
 */
#ifndef UTILS_KILN_GAIN_H
#define UTILS_KILN_GAIN_H

#include "utils/base/kiln_command.h"

static inline double
utils_compression_ratio(const kiln_compression_info *info)
{
    return info->stored_space_bytes > 0
               ? (double)info->plain_space_bytes / (double)info->stored_space_bytes
               : 1;
}

/* After a commit, run tasks until no value awaits its conversion.  In a transaction of the shell or
 * of kilnd, or on a mirror, it leaves that to the process that stays.  Errors are not reported. */
kiln_status utils_compression_finish(const struct utils_session *session);
/* The same after a load, which has succeeded even if this fails. */
void utils_compression_finish_or_warn(const struct utils_call *call,
                                      const struct utils_session *session);

#endif
