/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/text_file.c -- see text_file.h. */
#include "ftk/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "ftk/text_decode.h"

enum { READ_BYTES = 4096 };

static void
line_ends_unify(struct ftk_buffer *text)
{
    size_t size = 0;
    bool after_cr = false;

    for (size_t i = 0; i < text->size; i++) {
        uint8_t byte = text->bytes[i];

        if (byte != '\n' || !after_cr)
            text->bytes[size++] = byte == '\r' ? '\n' : byte;
        after_cr = byte == '\r';
    }
    text->size = size;
}

/* Stops after more than `size_max` bytes, or if `one_line` is set, after a line end. */
static ftk_status
text_read(const char *path, size_t size_max, bool one_line, struct ftk_buffer *text)
{
    struct ftk_decoder decoder = {0};
    struct ftk_error error;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ftk_status rc;

    if (fd < 0)
        return FTK_FAIL_OS(FTK_INVALID, errno, "cannot read %s: %s", path, strerror(errno));
    rc = ftk_decoder_open(&decoder, fd, NULL);
    while (rc == FTK_OK && !decoder.ended && text->size <= size_max) {
        rc = ftk_decoder_read(&decoder, text, READ_BYTES);
        if (one_line && text->size > 0 && memchr(text->bytes, '\n', text->size) != NULL)
            break;
    }
    ftk_decoder_release(&decoder);
    close(fd);
    if (rc == FTK_OK || rc == FTK_NOMEM)
        return rc;
    ftk_error_copy(&error, rc);
    return FTK_FAIL(FTK_INVALID, "cannot read %s: %s", path, error.text);
}

ftk_status
ftk_text_file_read(const char *path, size_t size_max, struct ftk_buffer *text_out)
{
    ftk_status rc = text_read(path, size_max, false, text_out);

    if (rc == FTK_OK && text_out->size > size_max)
        return FTK_FAIL(FTK_INVALID, "%s is longer than %zu bytes", path, size_max);
    line_ends_unify(text_out);
    return rc;
}

ftk_status
ftk_text_file_first_line(const char *path, char *line_out, size_t capacity)
{
    struct ftk_buffer text = {0};
    size_t size;
    ftk_status rc;

    line_out[0] = '\0';
    FTK_TRY(text_read(path, capacity, true, &text));
    ftk_buffer_add(&text, "\n", 2); /* with its zero byte */
    FTK_TRY(ftk_buffer_status(&text));
    size = strcspn((const char *)text.bytes, "\r\n");
    if (size == 0 || size >= capacity || text.bytes[size] == '\0')
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the first line of %s must have 1 to %zu bytes of text", path,
                         capacity - 1));
    memcpy(line_out, text.bytes, size);
    line_out[size] = '\0';
out:
    ftk_buffer_release(&text);
    return rc;
}
