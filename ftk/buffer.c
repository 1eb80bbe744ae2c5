/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/buffer.c -- bytes that grow at their end, and their reader. */
#include "ftk/buffer.h"

#include <stdarg.h>
#include <stdio.h>

#include "ftk/mem.h"

enum { CAPACITY_MIN = 64 };

void
ftk_buffer_release(struct ftk_buffer *buffer)
{
    ftk_free(buffer->bytes);
    *buffer = (struct ftk_buffer){0};
}

void
ftk_buffer_clear(struct ftk_buffer *buffer)
{
    buffer->size = 0;
    buffer->failed = false;
}

uint8_t *
ftk_buffer_reserve(struct ftk_buffer *buffer, size_t size)
{
    if (size > SIZE_MAX / 4 - buffer->size)
        buffer->failed = true;
    if (!buffer->failed && (buffer->bytes == NULL || size > buffer->capacity - buffer->size)) {
        size_t capacity = buffer->capacity < CAPACITY_MIN ? CAPACITY_MIN : 2 * buffer->capacity;

        if (capacity < buffer->size + size)
            capacity = buffer->size + size;
        if (ftk_realloc((void **)&buffer->bytes, capacity) == FTK_OK)
            buffer->capacity = capacity;
        else
            buffer->failed = true;
    }
    return buffer->failed ? NULL : buffer->bytes + buffer->size;
}

void
ftk_buffer_add(struct ftk_buffer *buffer, const void *bytes, size_t size)
{
    uint8_t *place = size > 0 ? ftk_buffer_reserve(buffer, size) : NULL;

    if (place != NULL) {
        memcpy(place, bytes, size);
        buffer->size += size;
    }
}

void
ftk_buffer_printf(struct ftk_buffer *buffer, const char *format, ...)
{
    va_list arguments;
    uint8_t *place;
    int size;

    va_start(arguments, format);
    size = vsnprintf(NULL, 0, format, arguments);
    va_end(arguments);
    FTK_ASSERT(size >= 0);
    place = ftk_buffer_reserve(buffer, (size_t)size + 1);
    if (place == NULL)
        return;
    va_start(arguments, format);
    vsnprintf((char *)place, (size_t)size + 1, format, arguments);
    va_end(arguments);
    buffer->size += (size_t)size;
}

void
ftk_buffer_u8(struct ftk_buffer *buffer, uint8_t number)
{
    ftk_buffer_add(buffer, &number, 1);
}

void
ftk_buffer_u32(struct ftk_buffer *buffer, uint32_t number)
{
    uint32_t stored = ftk_swap_le32(number);

    ftk_buffer_add(buffer, &stored, sizeof(stored));
}

void
ftk_buffer_u64(struct ftk_buffer *buffer, uint64_t number)
{
    uint64_t stored = ftk_swap_le64(number);

    ftk_buffer_add(buffer, &stored, sizeof(stored));
}

void
ftk_buffer_varint(struct ftk_buffer *buffer, uint64_t number)
{
    uint8_t *place = ftk_buffer_reserve(buffer, FTK_VARINT_MAX);

    if (place != NULL)
        buffer->size += (size_t)(ftk_varint_put(place, number) - place);
}

void
ftk_buffer_consume(struct ftk_buffer *buffer, size_t size)
{
    FTK_ASSERT(size <= buffer->size);
    buffer->size -= size;
    if (size > 0 && buffer->size > 0)
        memmove(buffer->bytes, buffer->bytes + size, buffer->size);
}

ftk_status
ftk_buffer_status(const struct ftk_buffer *buffer)
{
    if (buffer->failed)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a buffer of more than %zu bytes",
                        buffer->size);
    return FTK_OK;
}

uint64_t
ftk_reader_varint(struct ftk_reader *reader)
{
    const uint8_t *end = NULL;
    uint64_t number = 0;

    if (!reader->failed && reader->left.size > 0)
        end = ftk_varint_get(reader->left.bytes, reader->left.bytes + reader->left.size, &number);
    if (end == NULL)
        reader->failed = true;
    else
        ftk_reader_span(reader, (uint64_t)(end - reader->left.bytes));
    return number;
}

void
ftk_reader_copy(struct ftk_reader *reader, void *bytes_out, size_t size)
{
    struct ftk_span span = ftk_reader_span(reader, size);

    if (span.size > 0)
        memcpy(bytes_out, span.bytes, size);
    else
        memset(bytes_out, 0, size);
}
