/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/resp/resp_write.c -- replies in RESP2 and RESP3. */
#include "protocol/resp/resp_write.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { ERROR_MAX = 512 }; /* bytes of the text of an error; a longer one is cut */

/*
 * Add a mark, a decimal number and the end of the line: most replies, so no printf.  Returns the
 * `following` bytes after it, which the caller must fill, or NULL if the buffer has failed.  It
 * reserves no more than it adds, because some buffers cannot grow.
 */
static inline uint8_t *
number_line_add(struct resp_out out, char mark, bool negative, uint64_t magnitude, size_t following)
{
    size_t size = sizeof(":0\r\n") - 1 + negative;
    uint8_t *line, *at;

    for (uint64_t left = magnitude; left >= 10; left /= 10)
        size++;
    if ((line = ftk_buffer_reserve(out.buffer, size + following)) == NULL)
        return NULL;
    out.buffer->size += size + following;
    at = line + size;
    *--at = '\n';
    *--at = '\r';
    do
        *--at = (uint8_t)('0' + magnitude % 10);
    while ((magnitude /= 10) > 0);
    if (negative)
        *--at = '-';
    *--at = (uint8_t)mark;
    return line + size;
}

static void
number_line(struct resp_out out, char mark, bool negative, uint64_t magnitude)
{
    (void)number_line_add(out, mark, negative, magnitude, 0);
}

static void
text_line(struct resp_out out, char mark, const char *text)
{
    ftk_buffer_u8(out.buffer, (uint8_t)mark);
    ftk_buffer_add(out.buffer, text, strlen(text));
    ftk_buffer_add(out.buffer, "\r\n", 2);
}

void
resp_status(struct resp_out out, const char *text)
{
    text_line(out, '+', text);
}

void
resp_error(struct resp_out out, const char *format, ...)
{
    char text[ERROR_MAX];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    for (char *at = text; (at = strpbrk(at, "\r\n")) != NULL;)
        *at = ' ';
    text_line(out, '-', text);
}

void
resp_integer(struct resp_out out, int64_t number)
{
    number_line(out, ':', number < 0, number < 0 ? 0 - (uint64_t)number : (uint64_t)number);
}

void
resp_bulk_begin(struct resp_out out, uint64_t size)
{
    number_line(out, '$', false, size);
}

void
resp_bulk_end(struct resp_out out)
{
    ftk_buffer_add(out.buffer, "\r\n", 2);
}

void
resp_bulk(struct resp_out out, const void *bytes, size_t size)
{
    uint8_t *to = number_line_add(out, '$', false, size, size + 2);

    if (to == NULL)
        return;
    if (size > 0)
        memcpy(to, bytes, size);
    to[size] = '\r';
    to[size + 1] = '\n';
}

void
resp_text(struct resp_out out, const char *text)
{
    resp_bulk(out, text, strlen(text));
}

static void
verbatim_begin(struct resp_out out, const char *format, uint64_t size)
{
    if (out.resp3) {
        number_line(out, '=', false, size + 4);
        ftk_buffer_add(out.buffer, format, 4);
    } else {
        resp_bulk_begin(out, size);
    }
}

void
resp_verbatim_begin(struct resp_out out, uint64_t size)
{
    verbatim_begin(out, "txt:", size);
}

void
resp_blob(struct resp_out out, struct ftk_span bytes)
{
    verbatim_begin(out, "bin:", bytes.size);
    ftk_buffer_add(out.buffer, bytes.bytes, bytes.size);
    resp_bulk_end(out);
}

void
resp_verbatim(struct resp_out out, struct ftk_span text)
{
    resp_verbatim_begin(out, text.size);
    ftk_buffer_add(out.buffer, text.bytes, text.size);
    resp_bulk_end(out);
}

void
resp_null(struct resp_out out)
{
    text_line(out, out.resp3 ? '_' : '$', out.resp3 ? "" : "-1");
}

void
resp_null_array(struct resp_out out)
{
    text_line(out, out.resp3 ? '_' : '*', out.resp3 ? "" : "-1");
}

void
resp_array(struct resp_out out, uint64_t count)
{
    number_line(out, '*', false, count);
}

void
resp_map(struct resp_out out, uint64_t pairs)
{
    number_line(out, out.resp3 ? '%' : '*', false, out.resp3 ? pairs : 2 * pairs);
}

void
resp_set(struct resp_out out, uint64_t count)
{
    number_line(out, out.resp3 ? '~' : '*', false, count);
}
