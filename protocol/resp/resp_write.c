/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/resp/resp_write.c -- replies in RESP2 and RESP3. */
#include "protocol/resp/resp_write.h"

#include <stdarg.h>
#include <stdio.h>

enum { ERROR_MAX = 512 }; /* bytes of the text of an error; a longer one is cut */

/* A mark, a decimal number and the end of the line: most replies, so no printf. */
static void
number_line(struct resp_out out, char mark, bool negative, uint64_t magnitude)
{
    char line[24];
    char *at = line + sizeof(line);

    *--at = '\n';
    *--at = '\r';
    do
        *--at = (char)('0' + magnitude % 10);
    while ((magnitude /= 10) > 0);
    if (negative)
        *--at = '-';
    *--at = mark;
    ftk_buffer_add(out.buffer, at, (size_t)(line + sizeof(line) - at));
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
    resp_bulk_begin(out, size);
    ftk_buffer_add(out.buffer, bytes, size);
    resp_bulk_end(out);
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
