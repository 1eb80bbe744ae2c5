/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/export/export_frames.h -- bytes written and read through the frames of export_format.h.
 *
 * A reader gives out no byte before the checksum of its frame has been found right, and takes
 * memory only for bytes that have come.  Both sides remember their first error in `status` and do
 * nothing after it (numbers that are read are 0), so a caller makes a row of calls and asks once.
 */
#ifndef EXPORT_FRAMES_H
#define EXPORT_FRAMES_H

#include <stdio.h>

#include "ftk/buffer.h"
#include "kiln.h"

struct export_frames {
    FILE *file;
    ftk_status status;
    uint32_t version;         /* of the stream */
    uint8_t *payload;         /* of the frame in hand */
    size_t size, position;    /* the bytes that it has; of a reader, those that were taken */
    uint64_t checksum;        /* of the frame before */
    uint64_t offset;          /* of a reader: bytes of the stream that were read */
    struct ftk_buffer joined; /* of a reader: a string that lay in several frames */
};
void export_frames_release(struct export_frames *frames);

/* errors: FTK_NOMEM, FTK_IO, FTK_NOSPACE. */
void export_frames_write_begin(struct export_frames *frames_out, FILE *out, uint32_t version);
void export_frames_write(struct export_frames *frames, const void *bytes, size_t size);
void export_frames_write_number(struct export_frames *frames, uint64_t number);
void export_frames_write_string(struct export_frames *frames, const void *bytes, size_t size);
/* The last frame and the end mark; the file is flushed.  Returns the status. */
ftk_status export_frames_write_end(struct export_frames *frames);

/* errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT (cut, damaged, malformed), FTK_IO, FTK_NOMEM. */
void export_frames_read_begin(struct export_frames *frames_out, FILE *in);
void export_frames_read(struct export_frames *frames, void *bytes_out, size_t size);
void export_frames_skip(struct export_frames *frames, uint64_t size);
/* One above max is malformed. */
uint64_t export_frames_read_number(struct export_frames *frames, uint64_t max);
/* So many bytes in one piece, borrowed until the next call; after an error none. */
kiln_slice export_frames_read_slice(struct export_frames *frames, size_t size);
/* What was read is not as the format says, unless there was an error before.  Returns the
 * status. */
ftk_status export_frames_malformed(struct export_frames *frames, const char *what);
/* The end mark comes next, and nothing behind it.  Returns the status. */
ftk_status export_frames_read_end(struct export_frames *frames);

#endif
