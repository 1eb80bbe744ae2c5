/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_salt.c -- the salt at an LSN, which names the history there (README.md, invariant 17). */
#include <inttypes.h>

#include "rfl/rfl_internal.h"

uint32_t
rfl_salt_at(struct rfl_log *log, uint64_t lsn)
{
    const struct rfl__salt_end *ends = (const void *)log->salt_ends.bytes;
    uint32_t salt;

    for (size_t i = 0; i < log->salt_ends.size / sizeof(*ends); i++)
        if (lsn <= ends[i].lsn)
            return ends[i].salt;
    ftk_mutex_lock(&log->mutex);
    salt = log->epoch_begun && lsn <= log->inherited.lsn ? log->inherited.salt : log->salt;
    ftk_mutex_unlock(&log->mutex);
    return salt;
}

ftk_status
rfl__salt_check(struct rfl_log *log, uint64_t lsn_start, uint32_t salt_start)
{
    uint32_t *found = log->salt_ends.size > 0
                          ? &((struct rfl__salt_end *)(void *)log->salt_ends.bytes)->salt
                          : &log->salt;

    if (log->salt_ends.failed)
        return ftk_buffer_status(&log->salt_ends);
    if (*found == 0)
        *found = salt_start;
    if (salt_start == 0 || *found == salt_start)
        return FTK_OK;
    return FTK_FAIL(FTK_FOREIGN,
                    "%.120s: the log belongs to another history at LSN %" PRIu64 ": it and the "
                    "data file come from different copies of the database",
                    log->dir, lsn_start);
}
