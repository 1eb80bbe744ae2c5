/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/text.h -- texts of any bytes (paths, names) written where UTF-8 is expected. */
#ifndef FTK_TEXT_H
#define FTK_TEXT_H

#include <stddef.h>

/* Borrowed text, which need not be terminated. */
struct ftk_text {
    const char *bytes;
    size_t size;
};

/* Bytes of the UTF-8 character at `at`, in a terminated text; 0: there is none. */
size_t ftk_utf8_bytes(const char *at);

#endif
