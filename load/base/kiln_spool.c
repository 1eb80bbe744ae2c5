/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/base/kiln_spool.c -- see kiln_spool.h.  An encrypted spool is a series of pieces, each one
 * message of ftk/cipher.h with its number as the context.  Only the last piece is short.
 */
#include "load/base/kiln_spool.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/cipher.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"

enum { PIECE_BYTES = 64 << 10 };

struct spool {
    FILE *file;
    struct ftk_cipher *cipher;
    bool reading;
    uint64_t piece_index; /* of the next piece that is written or read */
    uint64_t offset;      /* of the stream */
    size_t size, taken;   /* plain bytes in `piece`; those of them that were read */
    uint8_t piece[PIECE_BYTES + FTK_CIPHER_TRAILER_BYTES];
};

enum { CONTEXT_BYTES = 1 + sizeof(uint64_t) };

static struct ftk_span
context_next(struct spool *spool, uint8_t context[CONTEXT_BYTES])
{
    context[0] = FTK_CIPHER_FOR_TEMP;
    memcpy(context + 1, &spool->piece_index, sizeof(spool->piece_index));
    spool->piece_index++;
    return (struct ftk_span){context, CONTEXT_BYTES};
}

static bool
piece_write(struct spool *spool)
{
    const size_t stored = spool->size + FTK_CIPHER_TRAILER_BYTES;
    uint8_t context[CONTEXT_BYTES];

    ftk_cipher_encrypt(spool->cipher, NULL, context_next(spool, context),
                       (struct ftk_span){spool->piece, spool->size}, spool->piece);
    spool->size = 0;
    return fwrite(spool->piece, 1, stored, spool->file) == stored;
}

/* At the end of the file, the piece is empty. */
static bool
piece_read(struct spool *spool)
{
    const size_t stored = fread(spool->piece, 1, sizeof(spool->piece), spool->file);
    const struct ftk_span message = {spool->piece, stored};
    uint8_t context[CONTEXT_BYTES];

    spool->size = spool->taken = 0;
    if (ferror(spool->file) || stored == 0)
        return !ferror(spool->file);
    if (stored < FTK_CIPHER_TRAILER_BYTES ||
        !ftk_cipher_decrypt(spool->cipher, context_next(spool, context), message, spool->piece)) {
        errno = EIO;
        return false;
    }
    spool->size = stored - FTK_CIPHER_TRAILER_BYTES;
    return true;
}

static ssize_t
spool_write(void *cookie, const char *bytes, size_t size)
{
    struct spool *spool = cookie;

    FTK_ASSERT(!spool->reading);
    for (size_t done = 0, part; done < size; done += part) {
        part = size - done < PIECE_BYTES - spool->size ? size - done : PIECE_BYTES - spool->size;
        memcpy(spool->piece + spool->size, bytes + done, part);
        spool->size += part;
        if (spool->size == PIECE_BYTES && !piece_write(spool))
            return 0;
    }
    spool->offset += size;
    return (ssize_t)size;
}

static ssize_t
spool_read(void *cookie, char *bytes, size_t size)
{
    struct spool *spool = cookie;

    FTK_ASSERT(spool->reading && spool->taken <= spool->size);
    if (spool->taken == spool->size && !piece_read(spool))
        return -1;
    if (size > spool->size - spool->taken)
        size = spool->size - spool->taken;
    memcpy(bytes, spool->piece + spool->taken, size);
    spool->taken += size;
    spool->offset += size;
    return (ssize_t)size;
}

static int
spool_seek(void *cookie, off_t *offset_inout, int whence)
{
    struct spool *spool = cookie;

    if (whence == SEEK_CUR && *offset_inout == 0) {
        *offset_inout = (off_t)spool->offset;
        return 0;
    }
    if (whence != SEEK_SET || *offset_inout != 0) {
        errno = ESPIPE;
        return -1;
    }
    if (!spool->reading && spool->size > 0 && !piece_write(spool))
        return -1;
    spool->reading = true;
    spool->piece_index = spool->offset = 0;
    spool->size = spool->taken = 0;
    return fseek(spool->file, 0, SEEK_SET);
}

static int
spool_close(void *cookie)
{
    struct spool *spool = cookie;
    int result = spool->file != NULL ? fclose(spool->file) : 0;

    ftk_cipher_close(spool->cipher);
    ftk_free(spool);
    return result;
}

static ftk_status
file_open(const char *dir, FILE **file_out)
{
    const int descriptor = ftk_temp_descriptor_open(dir);

    if (descriptor < 0)
        return FTK_FAIL(FTK_IO, "cannot create a temporary file in %s: %s; set TMPDIR", dir,
                        strerror(errno));
    if ((*file_out = fdopen(descriptor, "w+")) != NULL)
        return FTK_OK;
    close(descriptor);
    return FTK_FAIL(FTK_NOMEM, "out of memory for a temporary file");
}

ftk_status
utils_spool_open(const char *dir, bool encrypts, FILE **spool_out)
{
    static const cookie_io_functions_t functions = {spool_read, spool_write, spool_seek,
                                                    spool_close};
    struct spool *spool = NULL;
    ftk_status rc;

    *spool_out = NULL;
    if (!encrypts)
        return file_open(dir, spool_out);
    FTK_TRY(FTK_NEW(&spool));
    FTK_TRY(ftk_cipher_open(NULL, &spool->cipher));
    FTK_TRY(file_open(dir, &spool->file));
    if ((*spool_out = fopencookie(spool, "w+", functions)) == NULL)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for a temporary file");
out:
    if (rc != FTK_OK && spool != NULL)
        (void)spool_close(spool);
    return rc;
}
