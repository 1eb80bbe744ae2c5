/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/buffer.h -- bytes that grow at their end, and a reader that cannot run past the end of bytes.
 *
 * Both remember their first failure, so that a caller makes a row of calls and asks once.
 */
#ifndef FTK_BUFFER_H
#define FTK_BUFFER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ftk/bytes.h"
#include "ftk/status.h"

/* Borrowed bytes. */
struct ftk_span {
    const uint8_t *bytes;
    size_t size;
};

/* All zero is an empty buffer.  Pointers into it are good until it grows. */
struct ftk_buffer {
    uint8_t *bytes;
    size_t size, capacity;
    bool failed; /* memory was refused: nothing has been added since */
};

void ftk_buffer_release(struct ftk_buffer *buffer); /* it is empty then, and can be used again */
void ftk_buffer_clear(struct ftk_buffer *buffer);   /* the same, but it keeps its memory */
/* Room for `size` more bytes, which the caller adds to buffer->size.  NULL: it has failed. */
uint8_t *ftk_buffer_reserve(struct ftk_buffer *buffer, size_t size);
void ftk_buffer_add(struct ftk_buffer *buffer, const void *bytes, size_t size);
/* Text without its terminating zero, though one follows in memory. */
void ftk_buffer_printf(struct ftk_buffer *buffer, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Little-endian. */
void ftk_buffer_u8(struct ftk_buffer *buffer, uint8_t number);
void ftk_buffer_u32(struct ftk_buffer *buffer, uint32_t number);
void ftk_buffer_u64(struct ftk_buffer *buffer, uint64_t number);
void ftk_buffer_varint(struct ftk_buffer *buffer, uint64_t number);
/* Remove the first `size` bytes. */
void ftk_buffer_consume(struct ftk_buffer *buffer, size_t size);
/* errors: FTK_NOMEM (it has failed). */
ftk_status ftk_buffer_status(const struct ftk_buffer *buffer);

static inline struct ftk_span
ftk_buffer_span(const struct ftk_buffer *buffer)
{
    return (struct ftk_span){buffer->bytes, buffer->size};
}

struct ftk_reader {
    struct ftk_span left;
    bool failed; /* more was asked for than there was: numbers are 0 since, and spans empty */
};

static inline struct ftk_span
ftk_reader_span(struct ftk_reader *reader, uint64_t size)
{
    struct ftk_span span = {reader->left.bytes, (size_t)size};

    if (reader->failed || size > reader->left.size) {
        reader->failed = true;
        span.size = 0;
    } else if (size > 0) {
        reader->left.bytes += size;
        reader->left.size -= (size_t)size;
    }
    return span;
}

static inline uint8_t
ftk_reader_u8(struct ftk_reader *reader)
{
    struct ftk_span span = ftk_reader_span(reader, 1);

    return span.size > 0 ? span.bytes[0] : 0;
}

static inline uint32_t
ftk_reader_u32(struct ftk_reader *reader)
{
    struct ftk_span span = ftk_reader_span(reader, 4);

    return span.size > 0 ? ftk_get_le32(span.bytes) : 0;
}

static inline uint64_t
ftk_reader_u64(struct ftk_reader *reader)
{
    struct ftk_span span = ftk_reader_span(reader, 8);

    return span.size > 0 ? ftk_get_le64(span.bytes) : 0;
}

uint64_t ftk_reader_varint(struct ftk_reader *reader);
/* Zeros when there are not so many. */
void ftk_reader_copy(struct ftk_reader *reader, void *bytes_out, size_t size);

/* All was there, and nothing more. */
static inline bool
ftk_reader_ended(const struct ftk_reader *reader)
{
    return !reader->failed && reader->left.size == 0;
}

#endif
