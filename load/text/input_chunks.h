/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_chunks.h -- what the files that read, parse and consume chunks share. */
#ifndef LOAD_INPUT_CHUNKS_H
#define LOAD_INPUT_CHUNKS_H

#include "load/text/input_internal.h"

enum {
    CHUNK_BYTES = 512 << 10, /* about a millisecond of parsing */
    CHUNK_BYTES_MIN = 16 << 10,
    ROWS_MAX = 8192, /* records in memory for each chunk */
    PREFETCH_ROWS = 8
};

static inline struct input_row *
input__row_at(const struct input_chunk *chunk, size_t index)
{
    return (struct input_row *)(void *)chunk->rows.bytes + index;
}

static inline size_t
input__offset_of(const struct input_chunk *chunk, const char *at)
{
    return (size_t)(at - (const char *)chunk->text.bytes);
}

static inline bool
input__takes_blocks(const struct load_input *input)
{
    return input->target != NULL && input->target->takes_blocks;
}

/* Read at least one whole record.  *size_out is the size of the whole records, also after an
 * error, which comes after them. */
ftk_status input__records_read(struct load_input *input, size_t window, size_t *size_out,
                               bool *last_out);

/* Start on a chunk's new text. */
void input__chunk_parse(struct input_chunk *chunk);
/* Parse from chunk->at until the end of the text, an error, or ROWS_MAX converted records.  With
 * options.refuses a survey passes over bad rows.  A conversion stops at one, and sets
 * chunk->bad_end. */
void input__records_parse(struct input_chunk *chunk, bool surveys);

/* Finish with the current chunk and wait for the next one.  The first call starts the threads. */
struct input_chunk *input__chunk_next(struct load_input *input, bool surveys);
/* The error that follows the records of the current chunk, with its place. */
ftk_status input__chunk_status(struct load_input *input, const struct input_chunk *chunk);
void input__chunks_stop(struct load_input *input);

#endif
