/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/input_members.h -- the members of one input, by their index.
 *
 * An archive can only be read forwards, but a load reads each member of a regular file several
 * times.  So a few unpackers pass through the archive, one after the other, and the work does not
 * grow with the square of the number of members.
 *
 * A pipe is spooled, and then read as a regular file is.  Only a pipe that is loaded in batches is
 * a *stream*: it may never end, so it is read once, by one unpacker.
 */
#ifndef LOAD_INPUT_MEMBERS_H
#define LOAD_INPUT_MEMBERS_H

#include "ftk/unpack.h"

enum { INPUT_UNPACKERS_MAX = 4 };

struct input_members {
    struct ftk_unpack_options options; /* the offset is -1 for a stream */
    uint64_t bytes;                    /* of a regular file */
    struct ftk_pipe_spool spool;
    struct ftk_unpacker *unpackers[INPUT_UNPACKERS_MAX];
};

/* Start at the descriptor's position.  Without `several`, a second member is an error.
 * With `streams`, a pipe is a stream.  `content` is as in ftk_unpack_options. */
void input_members_init(struct input_members *members, int fd, bool several, bool streams,
                        struct ftk_content *content);
void input_members_release(struct input_members *members);

/*
 * An unpacker at the start of a member, borrowed until the next call.  For a stream the index must
 * not decrease, and a member that was begun is not started again.
 *
 * Returns the errors of ftk_unpack_next, with FTK_NOTFOUND and an unpacker after the last member.
 */
ftk_status input_members_seek(struct input_members *members, uint64_t index,
                              struct ftk_unpacker **unpacker_out);

/* Read the content of a regular file: all of it, or only a head of so many bytes unless that is 0.
 * What cannot be read stays 0, because the reader of the file reports the cause. */
struct ftk_content input_content_read(const char *path, uint64_t head_bytes);

#endif
