/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/disk_cipher.h -- a file of encrypted pages.
 *
 * Once a file has `pages`, ftk_file_read, ftk_file_write, ftk_file_read_around and the buffer
 * manager encrypt and decrypt for it.  From `first_byte` on, they transfer whole pages only.
 *
 * 1. The last FTK_CIPHER_TRAILER_BYTES of a page are not the caller's.  A write ignores them, and a
 *    read sets them to zero.
 * 2. A write lies on one side of `first_byte`.  It leaves the caller's memory as it is.
 * 3. A page is authenticated with its offset and the file's identity.  One that fails reads as all
 *    zeros, like one that was never written.  So the caller's own check of a page finds both.
 */
#ifndef FTK_DISK_CIPHER_H
#define FTK_DISK_CIPHER_H

#include "ftk/cipher.h"
#include "ftk/disk.h"

struct ftk_page_cipher {
    struct ftk_cipher *cipher; /* borrowed */
    uint8_t identity[16];
    uint32_t page_bytes;
    uint32_t first_byte; /* earlier bytes are stored as they are */
};

/* The parts are consecutive pages of the file, from `offset` on.  `to` has their total size. */
void ftk_pages_encrypt(const struct ftk_page_cipher *pages, const struct iovec *parts, size_t count,
                       uint64_t offset, uint8_t *to);
/* In place, after a read from any file.  It skips what the file does not encrypt. */
void ftk_pages_decrypt(const struct ftk_file *file, const struct iovec *parts, size_t count,
                       uint64_t offset);

#endif
