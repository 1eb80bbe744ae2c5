/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/pipe_spool.h -- the bytes that were read from a pipe, so that they can be read again.
 *
 * The first FTK_PIPE_SPOOL_MEMORY_BYTES stay in memory, so a short pipe needs no temporary
 * directory.  The rest is in a temporary file.  That is always encrypted, because the bytes may be
 * meant for an encrypted database that is not open yet.  One thread at a time may use a spool.
 */
#ifndef FTK_PIPE_SPOOL_H
#define FTK_PIPE_SPOOL_H

#include "ftk/buffer.h"

enum { FTK_PIPE_SPOOL_MEMORY_BYTES = 16 << 20 };

/* All zero at first. */
struct ftk_pipe_spool {
    uint64_t size;
    bool is_complete; /* the pipe has ended */
    struct ftk_buffer head;
    struct ftk_temp *rest;
    struct ftk_error error; /* bytes are lost, so every later call returns it */
};

/* Append the result of a read.  Size 0 is the end of the pipe.
 * errors: FTK_NOSPACE, FTK_IO, FTK_NOMEM. */
ftk_status ftk_pipe_spool_add(struct ftk_pipe_spool *spool, const uint8_t *bytes, size_t size);
/* Copy up to `size` bytes.  *count_out is 0 only at spool->size.  errors: as above. */
ftk_status ftk_pipe_spool_read(struct ftk_pipe_spool *spool, uint64_t offset, uint8_t *to,
                               size_t size, size_t *count_out);
void ftk_pipe_spool_release(struct ftk_pipe_spool *spool);

#endif
