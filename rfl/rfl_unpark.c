/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_unpark.c -- see rfl/rfl_unpark.h. */
#include "rfl/rfl_unpark.h"

#include "ftk/park.h"
#include "rfl/rfl_internal.h"

ftk_status
rfl__unpark(struct rfl_log *log)
{
    const struct rfl__segment *active = log->buffers[log->active].segment;
    ftk_status rc = FTK_OK;

    if (!log->background || log->lsn_durable >= log->lsn_end)
        return rc;
    for (struct rfl__segment *s = log->oldest; s != NULL && rc == FTK_OK; s = s->next)
        if (s->dirty || s == active)
            rc = ftk_file_unpark(s->file);
    return rc;
}

ftk_status
rfl_unpark(struct rfl_log *log)
{
    ftk_status rc;

    ftk_mutex_lock(&log->mutex);
    rc = rfl__unpark(log);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}
