/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_frames.h -- bytes written and read through the frames of kiln_export_format.h.
 *
 * A reader gives out no byte before the checksum of its frame has been found right, and takes
 * memory only for bytes that have come.  Both sides remember their first error in `status` and do
 * nothing after it (numbers that are read are 0), so a caller makes a row of calls and asks once.
 */
#ifndef UTILS_KILN_FRAMES_H
#define UTILS_KILN_FRAMES_H

#include <stdio.h>

#include "ftk/buffer.h"
#include "kiln.h"

struct utils_frames {
    FILE *file;
    ftk_status status;
    uint32_t version;         /* of the stream */
    uint8_t *payload;         /* of the frame in hand */
    size_t size, position;    /* the bytes that it has; of a reader, those that were taken */
    uint64_t checksum;        /* of the frame before */
    uint64_t offset;          /* of a reader: bytes of the stream that were read */
    struct ftk_buffer joined; /* of a reader: a string that lay in several frames */
};
void utils_frames_release(struct utils_frames *frames);

/* errors: FTK_NOMEM, FTK_IO, FTK_NOSPACE. */
void utils_frames_write_begin(struct utils_frames *frames_out, FILE *out, uint32_t version);
void utils_frames_write(struct utils_frames *frames, const void *bytes, size_t size);
void utils_frames_write_number(struct utils_frames *frames, uint64_t number);
void utils_frames_write_string(struct utils_frames *frames, const void *bytes, size_t size);
/* The last frame and the end mark; the file is flushed.  Returns the status. */
ftk_status utils_frames_write_end(struct utils_frames *frames);

/* errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT (cut, damaged, malformed), FTK_IO, FTK_NOMEM. */
void utils_frames_read_begin(struct utils_frames *frames_out, FILE *in);
void utils_frames_read(struct utils_frames *frames, void *bytes_out, size_t size);
void utils_frames_skip(struct utils_frames *frames, uint64_t size);
/* One above max is malformed. */
uint64_t utils_frames_read_number(struct utils_frames *frames, uint64_t max);
/* So many bytes in one piece, borrowed until the next call; after an error none. */
kiln_slice utils_frames_read_slice(struct utils_frames *frames, size_t size);
/* What was read is not as the format says, unless there was an error before.  Returns the
 * status. */
ftk_status utils_frames_malformed(struct utils_frames *frames, const char *what);
/* The end mark comes next, and nothing behind it.  Returns the status. */
ftk_status utils_frames_read_end(struct utils_frames *frames);

#endif
