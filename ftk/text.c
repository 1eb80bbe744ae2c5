/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/text.c -- see text.h. */
#include "ftk/text.h"

#include <stdint.h>

size_t
ftk_utf8_bytes(const char *text)
{
    const uint8_t *at = (const uint8_t *)text;
    uint32_t code = at[0];
    size_t bytes = code < 0x80 ? 1 : code < 0xc2 ? 0 : code < 0xe0 ? 2 : code < 0xf0 ? 3 : 4;

    if (bytes < 2 || code > 0xf4)
        return code > 0xf4 ? 0 : bytes;
    code &= 0x7fu >> bytes;
    for (size_t i = 1; i < bytes; i++) {
        if ((at[i] & 0xc0) != 0x80)
            return 0;
        code = code << 6 | (at[i] & 0x3f);
    }
    if ((bytes == 3 && (code < 0x800 || (code >= 0xd800 && code < 0xe000))) ||
        (bytes == 4 && (code < 0x10000 || code > 0x10ffff)))
        return 0;
    return bytes;
}
