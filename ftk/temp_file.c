/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/temp_file.c -- see ftk/temp_file.h.
 *
 * An encrypted file is stored as *blocks* of BLOCK_BYTES.  Each is one message (ftk/cipher.h) with
 * the block's number as its context.
 *
 * 1. One block is cached in plain, because callers also read and write a few bytes at a time.
 * 2. The bytes of a block past the file's size are zeros.
 * 3. Every block below the size is stored, or is the cached one.  There are no holes, so every
 *    block that is read from the disk must be authentic.
 * 4. A long read or append bypasses the cached block, and moves a *batch* of blocks in each system
 *    call.
 */
#include "ftk/temp_file.h"

#include <errno.h>
#include <ftw.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/cipher.h"
#include "ftk/disk_internal.h"
#include "ftk/mem.h"
#include "ftk/temp_space.h"
#include "ftk/thread.h"

#define NO_BLOCK UINT64_MAX
enum {
    BLOCK_BYTES = FTK_TEMP_BLOCK_BYTES,
    STORED_BYTES = BLOCK_BYTES + FTK_CIPHER_TRAILER_BYTES,
    BATCH_BLOCKS_MIN = 2,
    BATCH_BLOCKS_MAX = 64,
    CONTEXT_BYTES = 1 + sizeof(uint64_t),
    WALK_DESCRIPTORS = 8,
};

struct ftk_temp {
    struct ftk_file *file;
    char *dir;
    struct ftk_temp_claim claim;
    uint64_t size;

    struct ftk_cipher *cipher; /* NULL: the file is plain, and what follows is unused */
    struct ftk_mutex mutex;    /* guards the cached block and `batch` among readers */
    uint64_t cached;           /* the number of the block in `plain`, or NO_BLOCK */
    bool is_dirty;
    uint8_t plain[BLOCK_BYTES];
    uint8_t *batch; /* of BATCH_BLOCKS_MAX stored blocks; NULL until it is needed */
};

static _Atomic bool must_encrypt;

void
ftk_temp_encrypt_from_now(void)
{
    atomic_store(&must_encrypt, true);
}

bool
ftk_temp_must_encrypt(void)
{
    return atomic_load(&must_encrypt);
}

/* ---- directories ----------------------------------------------------------------------------- */

/* access(2) does not know the rules of a sandbox, so this creates a file. */
static bool
takes_files(const char *dir)
{
    const int descriptor = ftk__open_nameless(NULL, dir);

    if (descriptor < 0)
        return errno == EMFILE || errno == ENFILE; /* another directory would not help */
    close(descriptor);
    return true;
}

/* /tmp comes last, because it is often in memory. */
const char *
ftk_temp_dir(void)
{
    const char *const dirs[] = {secure_getenv("TMPDIR"), "/var/tmp", "/tmp"};
    const size_t first = dirs[0] == NULL || *dirs[0] == '\0';
    const int errno_before = errno; /* a caller may be reporting it */
    const char *found = NULL;

    for (size_t i = first; found == NULL && i < sizeof(dirs) / sizeof(dirs[0]); i++)
        if (takes_files(dirs[i]))
            found = dirs[i];
    errno = errno_before;
    return found != NULL ? found : dirs[first];
}

static bool
is_given(const char *dir)
{
    return dir != NULL && *dir != '\0';
}

static ftk_status
creation_fail(const char *kind, const char *dir, bool was_given, int os_errno)
{
    return FTK_FAIL_OS(FTK_IO, os_errno, "cannot create a temporary %s in %.120s: %s%s", kind, dir,
                       strerror(os_errno), was_given ? "" : "; set TMPDIR to a writable directory");
}

ftk_status
ftk_temp_dir_create(const char *dir, const char *purpose, char path_out[PATH_MAX])
{
    const char *parent = is_given(dir) ? dir : ftk_temp_dir();

    if (snprintf(path_out, PATH_MAX, "%s/kiln-%s-XXXXXX", parent, purpose) >= PATH_MAX)
        errno = ENAMETOOLONG;
    else if (mkdtemp(path_out) != NULL)
        return FTK_OK;
    path_out[0] = '\0';
    return creation_fail("directory", parent, is_given(dir), errno);
}

static int
entry_remove(const char *path, const struct stat *about, int type, struct FTW *walk)
{
    (void)about, (void)type, (void)walk;
    return remove(path);
}

ftk_status
ftk_tree_remove(const char *path)
{
    if (nftw(path, entry_remove, WALK_DESCRIPTORS, FTW_DEPTH | FTW_PHYS) != 0)
        return FTK_FAIL_OS(FTK_IO, errno, "cannot remove %s: %s", path, strerror(errno));
    return FTK_OK;
}

/* ---- opening and closing --------------------------------------------------------------------- */

ftk_status
ftk_temp_file_open(const struct ftk_dir *parent, const char *path, struct ftk_file **file_out)
{
    struct ftk_disk *disk = ftk_disk_native();
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    FTK_TRY(disk->ops->dir_open(disk, parent, path, &dir));
    rc = ftk_file_open_in(dir, "kiln-spill", FTK_OPEN_CREATE | FTK_OPEN_PRIVATE | FTK_OPEN_NAMELESS,
                          file_out);
out:
    ftk_dir_close(dir);
    return rc;
}

ftk_status
ftk_temp_open(const char *dir, bool encrypts, struct ftk_temp **temp_out)
{
    struct ftk_temp *temp = NULL;
    ftk_status rc;

    *temp_out = NULL;
    FTK_TRY(FTK_NEW(&temp));
    ftk_mutex_init(&temp->mutex);
    temp->cached = NO_BLOCK;
    FTK_TRY(ftk_strdup(is_given(dir) ? dir : ftk_temp_dir(), &temp->dir));
    if (encrypts || ftk_temp_must_encrypt())
        FTK_TRY(ftk_cipher_open(NULL, &temp->cipher));
    rc = ftk_temp_file_open(NULL, temp->dir, &temp->file);
    if (rc != FTK_OK && rc != FTK_NOMEM && rc != FTK_NOSPACE)
        rc = creation_fail("file", temp->dir, is_given(dir), ftk_error_last()->os_errno);
out:
    if (rc == FTK_OK)
        *temp_out = temp;
    else
        ftk_temp_close(temp);
    return rc;
}

void
ftk_temp_close(struct ftk_temp *temp)
{
    if (temp == NULL)
        return;
    ftk_file_close(temp->file);
    ftk_cipher_close(temp->cipher);
    ftk_free(temp->batch);
    ftk_temp_release(&temp->claim);
    ftk_mutex_release(&temp->mutex);
    ftk_free(temp->dir);
    ftk_free(temp);
}

uint64_t
ftk_temp_size(const struct ftk_temp *temp)
{
    return temp->size;
}

int
ftk_temp_descriptor(struct ftk_temp *temp)
{
    return temp->cipher == NULL ? ftk__native_file(temp->file)->fd : -1;
}

/* ---- the blocks of an encrypted file --------------------------------------------------------- */

static struct ftk_span
block_context(uint64_t number, uint8_t context_out[CONTEXT_BYTES])
{
    context_out[0] = FTK_CIPHER_FOR_TEMP;
    ftk_put_le64(context_out + 1, number);
    return (struct ftk_span){context_out, CONTEXT_BYTES};
}

static void
block_encrypt(struct ftk_temp *temp, struct ftk_nonces *nonces, uint64_t number,
              const uint8_t *plain, uint8_t *stored_out)
{
    uint8_t context[CONTEXT_BYTES];

    ftk_cipher_encrypt(temp->cipher, nonces, block_context(number, context),
                       (struct ftk_span){plain, BLOCK_BYTES}, stored_out);
}

static ftk_status
block_decrypt(struct ftk_temp *temp, uint64_t number, const uint8_t *stored, uint8_t *plain_out)
{
    uint8_t context[CONTEXT_BYTES];

    if (ftk_cipher_decrypt(temp->cipher, block_context(number, context),
                           (struct ftk_span){stored, STORED_BYTES}, plain_out))
        return FTK_OK;
    return FTK_FAIL(FTK_IO, "cannot read a temporary file in %.120s: it was altered", temp->dir);
}

/* After an error the block stays dirty. */
static ftk_status
block_flush(struct ftk_temp *temp)
{
    uint8_t stored[STORED_BYTES];
    ftk_status rc;

    if (!temp->is_dirty)
        return FTK_OK;
    FTK_ASSERT(temp->cached != NO_BLOCK && temp->cached * BLOCK_BYTES < temp->size);
    block_encrypt(temp, NULL, temp->cached, temp->plain, stored);
    rc = ftk_file_write(temp->file, stored, STORED_BYTES, temp->cached * STORED_BYTES);
    temp->is_dirty = rc != FTK_OK;
    return rc;
}

/* Cache a block.  With `replaces`, the caller overwrites all of it. */
static ftk_status
block_load(struct ftk_temp *temp, uint64_t number, bool replaces)
{
    uint8_t stored[STORED_BYTES];
    ftk_status rc;

    FTK_ASSERT(number * BLOCK_BYTES <= temp->size); /* rule 3 */
    if (temp->cached == number)
        return FTK_OK;
    FTK_TRY(block_flush(temp));
    temp->cached = NO_BLOCK;
    if (replaces || number * BLOCK_BYTES == temp->size) {
        memset(temp->plain, 0, BLOCK_BYTES);
    } else {
        FTK_TRY(ftk_file_read(temp->file, stored, STORED_BYTES, number * STORED_BYTES));
        FTK_TRY(block_decrypt(temp, number, stored, temp->plain));
    }
    temp->cached = number;
out:
    return rc;
}

/* How many of the bytes from `at` to `end` are in the block of `at`. */
static size_t
piece_size(uint64_t at, uint64_t end)
{
    const uint64_t rest = BLOCK_BYTES - at % BLOCK_BYTES;

    return (size_t)(end - at < rest ? end - at : rest);
}

/* Rule 4: the size of the batch that starts at `at` and does not pass `end`; 0: there is none. */
static size_t
batch_blocks(uint64_t at, uint64_t end)
{
    const uint64_t count = (end - at) / BLOCK_BYTES;

    if (at % BLOCK_BYTES != 0 || count < BATCH_BLOCKS_MIN)
        return 0;
    return count < BATCH_BLOCKS_MAX ? (size_t)count : BATCH_BLOCKS_MAX;
}

/* Afterwards the disk has every block. */
static ftk_status
batch_begin(struct ftk_temp *temp)
{
    ftk_status rc = FTK_OK;

    if (temp->batch == NULL)
        FTK_TRY(FTK_NEW_ARRAY(&temp->batch, BATCH_BLOCKS_MAX * STORED_BYTES));
    rc = block_flush(temp);
out:
    return rc;
}

static ftk_status
batch_read(struct ftk_temp *temp, uint8_t *bytes, uint64_t first, size_t count)
{
    ftk_status rc;

    FTK_TRY(batch_begin(temp));
    FTK_TRY(ftk_file_read(temp->file, temp->batch, count * STORED_BYTES, first * STORED_BYTES));
    for (size_t i = 0; i < count; i++)
        FTK_TRY(block_decrypt(temp, first + i, temp->batch + i * STORED_BYTES,
                              bytes + i * BLOCK_BYTES));
out:
    return rc;
}

/* A failure damages no block, because the batch lies past the file's size. */
static ftk_status
batch_append(struct ftk_temp *temp, const uint8_t *bytes, size_t count)
{
    const uint64_t first = temp->size / BLOCK_BYTES;
    struct ftk_nonces nonces = {0};
    ftk_status rc;

    FTK_ASSERT(temp->size % BLOCK_BYTES == 0);
    FTK_ASSERT(temp->cached == NO_BLOCK || temp->cached < first);
    FTK_TRY(batch_begin(temp));
    for (size_t i = 0; i < count; i++)
        block_encrypt(temp, &nonces, first + i, bytes + i * BLOCK_BYTES,
                      temp->batch + i * STORED_BYTES);
    rc = ftk_file_write(temp->file, temp->batch, count * STORED_BYTES, first * STORED_BYTES);
out:
    return rc;
}

static ftk_status
blocks_read(struct ftk_temp *temp, uint8_t *bytes, uint64_t offset, uint64_t end)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&temp->mutex);
    for (uint64_t at = offset; at < end;) {
        const size_t count = batch_blocks(at, end);

        if (count > 0) {
            FTK_TRY(batch_read(temp, bytes + (at - offset), at / BLOCK_BYTES, count));
            at += count * BLOCK_BYTES;
        } else {
            FTK_TRY(block_load(temp, at / BLOCK_BYTES, false));
            memcpy(bytes + (at - offset), temp->plain + at % BLOCK_BYTES, piece_size(at, end));
            at += piece_size(at, end);
        }
    }
out:
    ftk_mutex_unlock(&temp->mutex);
    return rc;
}

/* `bytes` NULL: append zeros, which the blocks have by rule 2. */
static ftk_status
blocks_write(struct ftk_temp *temp, const uint8_t *bytes, uint64_t offset, uint64_t end)
{
    ftk_status rc = FTK_OK;

    for (uint64_t at = offset; at < end;) {
        const size_t piece = piece_size(at, end), count = batch_blocks(at, end);

        if (count > 0 && bytes != NULL && at == temp->size) {
            FTK_TRY(batch_append(temp, bytes + (at - offset), count));
            at += count * BLOCK_BYTES;
        } else {
            FTK_TRY(block_load(temp, at / BLOCK_BYTES, piece == BLOCK_BYTES));
            if (bytes != NULL)
                memcpy(temp->plain + at % BLOCK_BYTES, bytes + (at - offset), piece);
            temp->is_dirty = true;
            at += piece;
        }
        if (at > temp->size)
            temp->size = at;
    }
out:
    return rc;
}

static ftk_status
blocks_remove(struct ftk_temp *temp, uint64_t size)
{
    const uint64_t block_count = (size + BLOCK_BYTES - 1) / BLOCK_BYTES;
    const size_t tail = (size_t)(size % BLOCK_BYTES);
    ftk_status rc;

    FTK_TRY(ftk_file_truncate(temp->file, block_count * STORED_BYTES));
    if (temp->cached >= block_count) { /* a full disk could not take it */
        temp->cached = NO_BLOCK;
        temp->is_dirty = false;
    }
    if (block_count * BLOCK_BYTES < temp->size)
        temp->size = block_count * BLOCK_BYTES;
    if (tail != 0) {
        FTK_TRY(block_load(temp, block_count - 1, false));
        memset(temp->plain + tail, 0, BLOCK_BYTES - tail);
        temp->is_dirty = true;
    }
out:
    return rc;
}

/* ---- reading and writing --------------------------------------------------------------------- */

ftk_status
ftk_temp_read(struct ftk_temp *temp, void *bytes, size_t size, uint64_t offset)
{
    if (size == 0)
        return FTK_OK;
    if (offset > temp->size || size > temp->size - offset)
        return FTK_FAIL(FTK_IO, "cannot read past the end of a temporary file");
    if (temp->cipher != NULL)
        return blocks_read(temp, bytes, offset, offset + size);
    return ftk_file_read(temp->file, bytes, size, offset);
}

ftk_status
ftk_temp_write(struct ftk_temp *temp, const void *bytes, size_t size, uint64_t offset)
{
    const uint64_t end = offset + size;
    ftk_status rc;

    if (size == 0)
        return FTK_OK;
    FTK_TRY(ftk_temp_claim(&temp->claim, temp->dir, end));
    if (offset > temp->size)
        FTK_TRY(ftk_temp_truncate(temp, offset));
    if (temp->cipher != NULL)
        FTK_TRY(blocks_write(temp, bytes, offset, end));
    else
        FTK_TRY(ftk_file_write(temp->file, bytes, size, offset));
    if (end > temp->size)
        temp->size = end;
out:
    return rc;
}

ftk_status
ftk_temp_truncate(struct ftk_temp *temp, uint64_t size)
{
    ftk_status rc;

    FTK_TRY(ftk_temp_claim(&temp->claim, temp->dir, size));
    if (temp->cipher == NULL)
        FTK_TRY(ftk_file_truncate(temp->file, size));
    else if (size > temp->size)
        FTK_TRY(blocks_write(temp, NULL, temp->size, size));
    else
        FTK_TRY(blocks_remove(temp, size));
    temp->size = size;
out:
    return rc;
}

/* ---- streams --------------------------------------------------------------------------------- */

struct stream {
    struct ftk_temp *temp;
    uint64_t offset;
    int os_errno; /* of the first failure.  Every later call fails too, so none can hide it */
};

/* Advance the stream after a transfer.  Returns false, and sets errno, once one has failed. */
static bool
stream_advance(struct stream *stream, ftk_status status, size_t size)
{
    if (status != FTK_OK && stream->os_errno == 0)
        stream->os_errno = status == FTK_NOSPACE ? ENOSPC : EIO;
    if (stream->os_errno != 0) {
        errno = stream->os_errno;
        return false;
    }
    stream->offset += size;
    return true;
}

static ssize_t
stream_write(void *cookie, const char *bytes, size_t size)
{
    struct stream *stream = cookie;
    const ftk_status status = ftk_temp_write(stream->temp, bytes, size, stream->offset);

    return stream_advance(stream, status, size) ? (ssize_t)size : 0;
}

static ssize_t
stream_read(void *cookie, char *bytes, size_t size)
{
    struct stream *stream = cookie;
    ftk_status status;

    if (stream->offset >= stream->temp->size)
        size = 0;
    else if (size > stream->temp->size - stream->offset)
        size = (size_t)(stream->temp->size - stream->offset);
    status = ftk_temp_read(stream->temp, bytes, size, stream->offset);
    return stream_advance(stream, status, size) ? (ssize_t)size : -1;
}

static int
stream_seek(void *cookie, off_t *offset_inout, int whence)
{
    struct stream *stream = cookie;
    off_t offset = *offset_inout;

    if (!stream_advance(stream, FTK_OK, 0))
        return -1;
    if (whence == SEEK_CUR)
        offset += (off_t)stream->offset;
    else if (whence == SEEK_END)
        offset += (off_t)stream->temp->size;
    if (offset < 0) {
        errno = EINVAL;
        return -1;
    }
    stream->offset = (uint64_t)offset;
    *offset_inout = offset;
    return 0;
}

static int
stream_close(void *cookie)
{
    struct stream *stream = cookie;

    ftk_temp_close(stream->temp);
    ftk_free(stream);
    return 0;
}

ftk_status
ftk_temp_stream_open(const char *dir, bool encrypts, FILE **stream_out)
{
    static const cookie_io_functions_t functions = {stream_read, stream_write, stream_seek,
                                                    stream_close};
    struct stream *stream = NULL;
    ftk_status rc;

    *stream_out = NULL;
    FTK_TRY(FTK_NEW(&stream));
    FTK_TRY(ftk_temp_open(dir, encrypts, &stream->temp));
    if ((*stream_out = fopencookie(stream, "w+", functions)) == NULL)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for a temporary file");
out:
    if (rc != FTK_OK && stream != NULL)
        (void)stream_close(stream);
    return rc;
}
