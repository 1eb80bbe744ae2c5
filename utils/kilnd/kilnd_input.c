/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_input.c -- see kilnd_input.h. */
#include "utils/kilnd/kilnd_input.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "ftk/descriptor.h"

enum { PIECE_BYTES = 32 << 10 };

static ftk_status
input_fail(void)
{
    return FTK_FAIL(errno == ENOSPC ? FTK_NOSPACE : FTK_IO, "the node cannot store the input: %s",
                    strerror(errno));
}

ftk_status
kilnd_input_add(struct kilnd_input *input, struct ftk_span bytes)
{
    ftk_status rc = FTK_OK;
    struct ftk_error cause;

    FTK_ASSERT(input->stream == NULL);
    if (input->held == NULL)
        rc = ftk_temp_open(input->dir, input->encrypts, &input->held);
    if (rc == FTK_OK)
        rc = ftk_temp_write(input->held, bytes.bytes, bytes.size, ftk_temp_size(input->held));
    if (rc == FTK_OK)
        return FTK_OK;
    ftk_error_copy(&cause, rc);
    return FTK_FAIL(rc, "the node cannot store the input: %.200s", cause.text);
}

static ftk_status
input_copy(const struct kilnd_input *input, int to)
{
    const uint64_t end = ftk_temp_size(input->held);
    uint8_t piece[PIECE_BYTES];
    ftk_status rc = FTK_OK;

    for (uint64_t offset = 0; offset < end; offset += PIECE_BYTES) {
        const size_t size = end - offset < PIECE_BYTES ? (size_t)(end - offset) : PIECE_BYTES;

        FTK_TRY(ftk_temp_read(input->held, piece, size, offset));
        FTK_TRY(ftk_descriptor_write(to, piece, size));
    }
out:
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

    if (input_copy(input, input->socket) == FTK_OK)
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

    if (input->held == NULL) {
        *descriptor_out = open("/dev/null", O_RDONLY | O_CLOEXEC);
        return *descriptor_out >= 0 ? FTK_OK : input_fail();
    }
    if (ftk_temp_descriptor(input->held) >= 0) {
        *descriptor_out = fcntl(ftk_temp_descriptor(input->held), F_DUPFD_CLOEXEC, 0);
        return *descriptor_out >= 0 ? FTK_OK : input_fail();
    }
    if (ftk_temp_size(input->held) > KILND_INPUT_MEMORY_MAX)
        return feeder_start(input, descriptor_out);
    if ((*descriptor_out = memfd_create("kiln-input", MFD_CLOEXEC)) < 0)
        return input_fail();
    rc = input_copy(input, *descriptor_out);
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
    ftk_temp_close(input->held);
    *input = (struct kilnd_input){.dir = input->dir, .encrypts = input->encrypts};
}
