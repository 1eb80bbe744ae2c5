/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/io_parts.h -- an I/O of several parts, for disks that know of one. */
#ifndef TESTS_SUPPORT_IO_PARTS_H
#define TESTS_SUPPORT_IO_PARTS_H

#include <stdlib.h>
#include <string.h>

#include "ftk/disk.h"

/* Memory of the I/O's size, of a write with its bytes as they are now; owned, free with free. */
static inline uint8_t *
io_parts_gather(const struct ftk_io *io)
{
    uint8_t *flat = aligned_alloc(4096, (io->size / 4096 + 1) * 4096), *to = flat;

    FTK_ASSERT(flat != NULL);
    for (uint32_t i = 0; io->op == FTK_IO_WRITE && i < io->part_count; to += io->parts[i++].iov_len)
        memcpy(to, io->parts[i].iov_base, io->parts[i].iov_len);
    return flat;
}

static inline void
io_parts_scatter(const struct ftk_io *io, const uint8_t *from)
{
    for (uint32_t i = 0; i < io->part_count; from += io->parts[i++].iov_len)
        memcpy(io->parts[i].iov_base, from, io->parts[i].iov_len);
}

/* As one read or write of its file. */
static inline ftk_status
io_parts_transfer(const struct ftk_io *io)
{
    uint8_t *flat = io->part_count > 1 ? io_parts_gather(io) : NULL;
    void *memory = flat != NULL ? flat : io->parts[0].iov_base;
    ftk_status rc = io->op == FTK_IO_READ ? ftk_file_read(io->file, memory, io->size, io->offset)
                                          : ftk_file_write(io->file, memory, io->size, io->offset);

    if (rc == FTK_OK && flat != NULL && io->op == FTK_IO_READ)
        io_parts_scatter(io, flat);
    free(flat);
    return rc;
}

#endif
