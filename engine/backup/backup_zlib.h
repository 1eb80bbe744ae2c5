/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_zlib.h -- zlib takes its memory from ftk. */
#ifndef ENGINE_BACKUP_ZLIB_H
#define ENGINE_BACKUP_ZLIB_H

#include <zlib.h>

#include "ftk/mem.h"

enum { BACKUP_ZLIB_WINDOW = -15 }; /* 32 KiB, without zlib's own header and checksum */

static inline void *
backup__zlib_alloc(void *context, unsigned count, unsigned size)
{
    void *memory = NULL;

    (void)context;
    return ftk_alloc((size_t)count * size, &memory) == FTK_OK ? memory : NULL;
}

static inline void
backup__zlib_free(void *context, void *memory)
{
    (void)context;
    ftk_free(memory);
}

#define BACKUP_ZLIB_STREAM ((z_stream){.zalloc = backup__zlib_alloc, .zfree = backup__zlib_free})

#endif
