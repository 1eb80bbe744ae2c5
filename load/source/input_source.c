/* SPDX-License-Identifier: Apache-2.0 */
/* load/source/input_source.c -- the list of sources, and the choice of one for a file. */
#include "load/source/input_source.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "load/source/input_members.h"

/* The first that recognizes a file reads it.  Any other file is text. */
static const struct input_source_ops *const sources[] = {&input_packed_source, &input_arrow_source};

/* Copy the first bytes of a pipe, and leave them in it.  It waits for the first write. */
static ssize_t
pipe_peek(int fd, uint8_t *head, size_t size)
{
    ssize_t got = -1;
    int copy[2];

    if (pipe2(copy, O_CLOEXEC) != 0)
        return -1;
    got = tee(fd, copy[1], size, 0);
    if (got > 0)
        got = read(copy[0], head, (size_t)got);
    const int err = got < 0 ? errno : 0;

    close(copy[0]);
    close(copy[1]);
    errno = err;
    return got;
}

struct ftk_span
input_source_peek(int fd, uint8_t *head, size_t capacity)
{
    const off_t start = lseek(fd, 0, SEEK_CUR);
    ssize_t size = start >= 0 ? pread(fd, head, capacity, start) : pipe_peek(fd, head, capacity);

    if (size < 0 && errno == EINVAL)
        size = recv(fd, head, capacity, MSG_PEEK);
    return (struct ftk_span){head, size > 0 ? (size_t)size : 0};
}

const struct input_source_ops *
input_source_find(int fd, const char *name)
{
    uint8_t bytes[INPUT_MAGIC_BYTES];
    const struct ftk_span head = input_source_peek(fd, bytes, sizeof(bytes));

    for (size_t i = 0; i < sizeof(sources) / sizeof(sources[0]); i++)
        if (sources[i]->recognizes(name, head))
            return sources[i];
    return &input_text_source;
}

const struct input_source_ops *
input_source_of_member(const struct load_input_options *options)
{
    struct ftk_unpacker *unpacker;

    if (input_members_seek(options->members, options->member_index, &unpacker) != FTK_OK)
        return &input_text_source; /* which reports the error */
    if (input_arrow_source.recognizes(unpacker->member.name, ftk_unpack_peek(unpacker)))
        return &input_arrow_source;
    return &input_text_source;
}
