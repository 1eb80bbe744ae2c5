/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/disk_cipher.c -- see ftk/disk_cipher.h. */
#include "ftk/disk_cipher.h"

#include <string.h>

#include "ftk/mem.h"

enum { CONTEXT_IDENTITY = 1, CONTEXT_PAGE = 17, CONTEXT_BYTES = 25, MEMORY_ALIGN = 4096 };

static struct ftk_span
page_context(const struct ftk_page_cipher *pages, uint64_t offset, uint8_t memory[CONTEXT_BYTES])
{
    FTK_ASSERT(offset >= pages->first_byte && offset % pages->page_bytes == 0);
    memory[0] = FTK_CIPHER_FOR_PAGE;
    memcpy(memory + CONTEXT_IDENTITY, pages->identity, sizeof(pages->identity));
    ftk_put_le64(memory + CONTEXT_PAGE, offset / pages->page_bytes);
    return (struct ftk_span){memory, CONTEXT_BYTES};
}

void
ftk_pages_encrypt(const struct ftk_page_cipher *pages, const struct iovec *parts, size_t count,
                  uint64_t offset, uint8_t *to)
{
    const size_t size = pages->page_bytes;
    struct ftk_nonces nonces = {0};
    uint8_t context[CONTEXT_BYTES];

    for (size_t i = 0; i < count; i++) {
        const uint8_t *from = parts[i].iov_base;

        FTK_ASSERT(parts[i].iov_len % size == 0);
        for (size_t at = 0; at < parts[i].iov_len; at += size, offset += size, to += size)
            ftk_cipher_encrypt(pages->cipher, &nonces, page_context(pages, offset, context),
                               (struct ftk_span){from + at, size - FTK_CIPHER_TRAILER_BYTES}, to);
    }
}

void
ftk_pages_decrypt(const struct ftk_file *file, const struct iovec *parts, size_t count,
                  uint64_t offset)
{
    const struct ftk_page_cipher *pages = file->pages;
    uint8_t context[CONTEXT_BYTES];

    for (size_t i = 0; pages != NULL && i < count; offset += parts[i++].iov_len) {
        const size_t size = pages->page_bytes;
        size_t at = offset < pages->first_byte ? (size_t)(pages->first_byte - offset) : 0;

        for (; at < parts[i].iov_len; at += size) {
            uint8_t *page = (uint8_t *)parts[i].iov_base + at;

            FTK_ASSERT(at + size <= parts[i].iov_len);
            (void)ftk_cipher_decrypt(pages->cipher, page_context(pages, offset + at, context),
                                     (struct ftk_span){page, size}, page);
            memset(page + size - FTK_CIPHER_TRAILER_BYTES, 0, FTK_CIPHER_TRAILER_BYTES);
        }
    }
}

ftk_status
ftk_file_read_encrypted(struct ftk_file *file, void *memory, size_t size, uint64_t offset)
{
    ftk_status rc = file->disk->ops->read(file, memory, size, offset);

    if (rc == FTK_OK)
        ftk_pages_decrypt(file, &(struct iovec){memory, size}, 1, offset);
    return rc;
}

ftk_status
ftk_file_write_encrypted(struct ftk_file *file, const void *memory, size_t size, uint64_t offset)
{
    const struct iovec part = {(void *)(uintptr_t)memory, size};
    uint8_t *encrypted = NULL;
    ftk_status rc;

    if (offset < file->pages->first_byte) {
        FTK_ASSERT(offset + size <= file->pages->first_byte);
        return file->disk->ops->write(file, memory, size, offset);
    }
    FTK_TRY(ftk_alloc_aligned(MEMORY_ALIGN, size, (void **)&encrypted));
    ftk_pages_encrypt(file->pages, &part, 1, offset, encrypted);
    rc = file->disk->ops->write(file, encrypted, size, offset);
out:
    ftk_free(encrypted);
    return rc;
}
