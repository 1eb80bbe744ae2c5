/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/pipe_spool.c -- see pipe_spool.h. */
#include "ftk/pipe_spool.h"

#include <string.h>

#include "ftk/temp_file.h"

/* Remember the first error, and return it for all later calls. */
static ftk_status
status_keep(struct ftk_pipe_spool *spool, ftk_status status)
{
    if (status != FTK_OK && spool->error.status == FTK_OK) {
        const struct ftk_error cause = *ftk_error_last();

        (void)FTK_FAIL_OS(status, cause.os_errno,
                          "cannot keep the pipe in a temporary file; set TMPDIR to a directory "
                          "with space for it, or add --batch: %.120s",
                          cause.text);
        ftk_error_copy(&spool->error, status);
    }
    if (spool->error.status != FTK_OK)
        ftk_error_set(&spool->error);
    return spool->error.status;
}

static ftk_status
rest_add(struct ftk_pipe_spool *spool, const uint8_t *bytes, size_t size)
{
    ftk_status rc = spool->rest == NULL ? ftk_temp_open(NULL, true, &spool->rest) : FTK_OK;

    if (rc == FTK_UNSUPPORTED) /* without OpenSSL, no database is encrypted either */
        rc = ftk_temp_open(NULL, false, &spool->rest);
    return rc == FTK_OK ? ftk_temp_write(spool->rest, bytes, size, ftk_temp_size(spool->rest)) : rc;
}

ftk_status
ftk_pipe_spool_add(struct ftk_pipe_spool *spool, const uint8_t *bytes, size_t size)
{
    const size_t free_bytes = FTK_PIPE_SPOOL_MEMORY_BYTES - spool->head.size;
    const size_t kept = size < free_bytes ? size : free_bytes;
    ftk_status rc = spool->error.status;

    FTK_ASSERT(!spool->is_complete);
    FTK_TRY(rc);
    if (kept > 0)
        ftk_buffer_add(&spool->head, bytes, kept);
    FTK_TRY(ftk_buffer_status(&spool->head));
    if (kept < size)
        FTK_TRY(rest_add(spool, bytes + kept, size - kept));
    spool->size += size;
    spool->is_complete = size == 0;
out:
    return status_keep(spool, rc);
}

ftk_status
ftk_pipe_spool_read(struct ftk_pipe_spool *spool, uint64_t offset, uint8_t *to, size_t size,
                    size_t *count_out)
{
    const bool is_in_head = offset < spool->head.size;
    const uint64_t left = (is_in_head ? spool->head.size : spool->size) - offset;
    ftk_status rc = spool->error.status;

    *count_out = 0;
    FTK_TRY(rc);
    FTK_ASSERT(offset <= spool->size);
    size = size < left ? size : (size_t)left;
    if (is_in_head)
        memcpy(to, spool->head.bytes + offset, size);
    else if (size > 0)
        FTK_TRY(ftk_temp_read(spool->rest, to, size, offset - spool->head.size));
    *count_out = size;
out:
    return status_keep(spool, rc);
}

void
ftk_pipe_spool_release(struct ftk_pipe_spool *spool)
{
    ftk_buffer_release(&spool->head);
    ftk_temp_close(spool->rest);
    *spool = (struct ftk_pipe_spool){0};
}
