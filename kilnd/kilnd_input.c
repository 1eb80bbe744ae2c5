/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kilnd/kilnd_input.c -- see kilnd_input.h.
 *
 * An encrypted file is a series of pieces.  A piece is its plain size (4 bytes) and a message
 * (ftk/cipher.h), whose context has the piece's offset.
 */
#include "kilnd/kilnd_input.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "ftk/descriptor.h"
#include "ftk/temp_file.h"

enum {
    PLAIN_BYTES_MAX = 32 << 10,
    HEAD_BYTES = 4,
    OVERHEAD_BYTES = HEAD_BYTES + FTK_CIPHER_TRAILER_BYTES,
    CONTEXT_BYTES = 9,
};

static ftk_status
input_fail(void)
{
    return FTK_FAIL(errno == ENOSPC ? FTK_NOSPACE : FTK_IO, "the node cannot store the input: %s",
                    strerror(errno));
}

static struct ftk_span
context_make(uint64_t offset, uint8_t context_out[CONTEXT_BYTES])
{
    context_out[0] = FTK_CIPHER_FOR_TEMP;
    ftk_put_le64(context_out + 1, offset);
    return (struct ftk_span){context_out, CONTEXT_BYTES};
}

/* ---- writing ---- */

static ftk_status
file_append(struct kilnd_input *input, struct ftk_span bytes)
{
    ftk_status rc = ftk_temp_claim(&input->claim, input->dir, input->file_bytes + bytes.size);
    struct ftk_error cause;

    if (rc != FTK_OK) {
        ftk_error_copy(&cause, rc);
        return FTK_FAIL(rc, "the node cannot store the input: %.200s", cause.text);
    }
    errno = ENOSPC; /* also the cause of a short write */
    if (bytes.size > 0 && pwrite(input->file, bytes.bytes, bytes.size, (off_t)input->file_bytes) !=
                              (ssize_t)bytes.size)
        return input_fail();
    input->file_bytes += bytes.size;
    return FTK_OK;
}

static ftk_status
pieces_append(struct kilnd_input *input, struct ftk_span bytes)
{
    uint8_t piece[PLAIN_BYTES_MAX + OVERHEAD_BYTES], context[CONTEXT_BYTES];
    struct ftk_reader reader = {.left = bytes};
    ftk_status rc = input->key == NULL ? ftk_cipher_open(NULL, &input->key) : FTK_OK;

    while (rc == FTK_OK && reader.left.size > 0) {
        size_t size = reader.left.size < PLAIN_BYTES_MAX ? reader.left.size : PLAIN_BYTES_MAX;

        ftk_put_le32(piece, (uint32_t)size);
        ftk_cipher_encrypt(input->key, NULL, context_make(input->file_bytes, context),
                           ftk_reader_span(&reader, size), piece + HEAD_BYTES);
        rc = file_append(input, (struct ftk_span){piece, size + OVERHEAD_BYTES});
    }
    return rc;
}

ftk_status
kilnd_input_add(struct kilnd_input *input, struct ftk_span bytes)
{
    FTK_ASSERT(input->stream == NULL);
    if (!input->held) {
        if ((input->file = ftk_temp_descriptor_open(input->dir)) < 0)
            return input_fail();
        input->held = true;
    }
    input->bytes += bytes.size;
    return input->encrypts ? pieces_append(input, bytes) : file_append(input, bytes);
}

/* ---- reading ---- */

static ftk_status
pieces_decrypt(const struct kilnd_input *input, int to)
{
    uint8_t piece[PLAIN_BYTES_MAX + OVERHEAD_BYTES], context[CONTEXT_BYTES];
    uint8_t *message = piece + HEAD_BYTES;
    ftk_status rc = FTK_OK;

    for (uint64_t offset = 0; rc == FTK_OK && offset < input->file_bytes;) {
        ssize_t got = pread(input->file, piece, sizeof(piece), (off_t)offset);
        size_t size = got >= OVERHEAD_BYTES ? ftk_get_le32(piece) : 0;

        if (size == 0 || size + OVERHEAD_BYTES > (size_t)got ||
            !ftk_cipher_decrypt(input->key, context_make(offset, context),
                                (struct ftk_span){message, size + FTK_CIPHER_TRAILER_BYTES},
                                message))
            return FTK_ANSWER(FTK_IO, "the node cannot read the input that it has stored");
        rc = ftk_descriptor_write(to, message, size);
        offset += size + OVERHEAD_BYTES;
    }
    return rc;
}

/* If a socket is closed with an unread byte, its other end reads an error in place of the end.  So
 * a command never takes a part of its input for all of it. */
static void
feeder_run(void *context)
{
    struct kilnd_input *input = context;
    uint8_t byte;
    size_t size;

    if (pieces_decrypt(input, input->socket) == FTK_OK)
        (void)ftk_descriptor_read(input->socket, &byte, 1, &size);
    close(input->socket);
}

static ftk_status
feeder_start(struct kilnd_input *input, int *descriptor_out)
{
    int ends[2];
    ftk_status rc;

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return input_fail();
    *descriptor_out = ends[0];
    input->socket = ends[1];
    rc = ftk_descriptor_write(ends[0], "", 1);
    if (rc == FTK_OK)
        rc = ftk_thread_start(&input->feeder, "kiln-input", feeder_run, input);
    if (rc != FTK_OK)
        close(ends[1]);
    return rc;
}

/* The caller closes a descriptor that is not -1, also after an error. */
static ftk_status
descriptor_open(struct kilnd_input *input, int *descriptor_out)
{
    ftk_status rc;

    if (input->encrypts && input->bytes > KILND_INPUT_MEMORY_MAX)
        return feeder_start(input, descriptor_out);
    if (!input->held)
        *descriptor_out = open("/dev/null", O_RDONLY | O_CLOEXEC);
    else if (!input->encrypts)
        *descriptor_out = fcntl(input->file, F_DUPFD_CLOEXEC, 0);
    else
        *descriptor_out = memfd_create("kiln-input", MFD_CLOEXEC);
    if (*descriptor_out < 0)
        return input_fail();
    if (!input->held || !input->encrypts)
        return FTK_OK;
    rc = pieces_decrypt(input, *descriptor_out);
    return rc != FTK_OK || lseek(*descriptor_out, 0, SEEK_SET) == 0 ? rc : input_fail();
}

ftk_status
kilnd_input_read(struct kilnd_input *input, FILE **stream_out)
{
    int descriptor = -1;
    ftk_status rc = descriptor_open(input, &descriptor);

    FTK_ASSERT(input->stream == NULL);
    if (rc == FTK_OK && (input->stream = fdopen(descriptor, "r")) == NULL)
        rc = input_fail();
    if (rc != FTK_OK && descriptor >= 0)
        close(descriptor);
    *stream_out = input->stream;
    return rc;
}

void
kilnd_input_end(struct kilnd_input *input)
{
    if (input->stream != NULL)
        fclose(input->stream); /* which also ends the feeder */
    ftk_thread_join(&input->feeder);
    if (input->held)
        close(input->file);
    ftk_temp_release(&input->claim);
    ftk_cipher_close(input->key);
    *input = (struct kilnd_input){.dir = input->dir, .encrypts = input->encrypts};
}
