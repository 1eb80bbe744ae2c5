/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_gain.h -- what the loading commands share about compression: an estimate of its
 * gain, and the wait for its task.
 */
#ifndef UTILS_KILN_GAIN_H
#define UTILS_KILN_GAIN_H

#include "ftk/buffer.h"
#include "utils/base/kiln_command.h"

/* A sample of the records of a load.  Begin with all zeros. */
struct utils_gain {
    uint64_t met, sampled;  /* records */
    uint64_t other_bytes;   /* of the sample's numbers, which are taken not to shrink */
    struct ftk_buffer text; /* the sample's texts and bytes */
};

void utils_gain_add(struct utils_gain *gain, const kiln_record *record);
/* The factor by which compression would shrink the records, or 0 if they are too few to matter.
 * It uses zlib, so that a load without compression does not need libzstd. */
double utils_gain_estimate(const struct utils_gain *gain);
void utils_gain_release(struct utils_gain *gain);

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
