/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/kiln_text.c -- bytes as text: escaped, hexadecimal. */
#include "load/base/kiln_text.h"

#include <stdint.h>
#include <string.h>

#include "ftk/text_decode.h"

static const char digits[] = "0123456789abcdef";

/* ---- write ---------------------------------------------------------------------------------- */

size_t
load_put_escaped(char *text, const void *data, size_t size)
{
    static const char letters[] = {
        ['\t'] = 't', ['\n'] = 'n', ['\r'] = 'r', ['\\'] = '\\', [0x7f] = 0};
    const uint8_t *bytes = data;
    char *to = text;

    for (size_t i = 0; i < size; i++) {
        uint8_t byte = bytes[i];

        if (byte >= 0x20 && byte != 0x7f && byte != '\\') {
            *to++ = (char)byte;
            continue;
        }
        *to++ = '\\';
        *to++ = letters[byte] != 0 ? letters[byte] : 'x';
        if (letters[byte] == 0)
            to += load_put_hex(to, &byte, 1);
    }
    return (size_t)(to - text);
}

size_t
load_put_hex(char *text, const void *data, size_t size)
{
    const uint8_t *bytes = data;

    for (size_t i = 0; i < size; i++) {
        text[2 * i] = digits[bytes[i] >> 4];
        text[2 * i + 1] = digits[bytes[i] & 15];
    }
    return 2 * size;
}

/* In pieces, for a call of stdio for each byte costs more than all else in a dump. */
static void
write_with(FILE *out, size_t (*put)(char *, const void *, size_t), const uint8_t *data, size_t size)
{
    enum { PIECE_BYTES = 1024 };
    char text[LOAD_ESCAPED_MAX * PIECE_BYTES];

    for (size_t done = 0; done < size; done += PIECE_BYTES)
        fwrite(text, 1,
               put(text, data + done, size - done < PIECE_BYTES ? size - done : PIECE_BYTES), out);
}

void
load_write_escaped(FILE *out, const void *data, size_t size)
{
    write_with(out, load_put_escaped, data, size);
}

void
load_write_hex(FILE *out, const void *data, size_t size)
{
    write_with(out, load_put_hex, data, size);
}

/* ---- read ----------------------------------------------------------------------------------- */

static int
digit_value(char c)
{
    const char *at;

    if (c >= 'A' && c <= 'F')
        c = (char)(c - 'A' + 'a');
    at = c == 0 ? NULL : strchr(digits, c);
    return at == NULL ? -1 : (int)(at - digits);
}

/* Two digits; -1: they are not. */
static int
byte_value(const char *from)
{
    int high = digit_value(from[0]), low = high < 0 ? -1 : digit_value(from[1]);

    return low < 0 ? -1 : high << 4 | low;
}

/* The byte behind a backslash; *used_out: characters of it. */
static int
escape_value(const char *from, size_t size, size_t *used_out)
{
    *used_out = 1;
    if (size == 0)
        return -1;
    switch (from[0]) {
    case '\\': return '\\';
    case 't': return '\t';
    case 'n': return '\n';
    case 'r': return '\r';
    case 'x': *used_out = 3; return size < 3 ? -1 : byte_value(from + 1);
    default: return -1;
    }
}

bool
load_read_escaped(char *text, size_t size, size_t *size_out)
{
    const char *first = size > 0 ? memchr(text, '\\', size) : NULL;
    size_t to = first != NULL ? (size_t)(first - text) : size, used;

    *size_out = 0;
    for (size_t i = to; i < size; i++) {
        int value = (uint8_t)text[i];
        if (value == '\\') {
            value = escape_value(text + i + 1, size - i - 1, &used);
            if (value < 0)
                return false;
            i += used;
        }
        text[to++] = (char)value;
    }
    *size_out = to;
    return true;
}

bool
load_read_hex(char *text, size_t size, size_t *size_out)
{
    *size_out = 0;
    if (size % 2 != 0)
        return false;
    for (size_t i = 0; i < size; i += 2) {
        int value = byte_value(text + i);
        if (value < 0)
            return false;
        text[i / 2] = (char)value;
    }
    *size_out = size / 2;
    return true;
}

const char *
input__show(char shown[INPUT_SHOWN_MAX], struct ftk_text value)
{
    size_t size = ftk_utf8_prefix(value.bytes, value.size < 32 ? value.size : 32);
    char *end = shown + load_put_escaped(shown, value.bytes, size);

    memcpy(end, "...", 4);
    if (size == value.size)
        *end = 0;
    return shown;
}
