/* SPDX-License-Identifier: Apache-2.0 */
/* engine/text/text_unicode.h -- characters of UTF-8 texts, for the files of this folder. */
#ifndef ENGINE_TEXT_UNICODE_H
#define ENGINE_TEXT_UNICODE_H

#include <stddef.h>
#include <stdint.h>
#include <utf8proc.h>

/* The size of the character at `at`.  A malformed byte is a character with code point -1. */
static inline size_t
character_read(const uint8_t *at, const uint8_t *end, int32_t *point_out)
{
    utf8proc_ssize_t size = utf8proc_iterate(at, end - at, point_out);

    if (size > 0)
        return (size_t)size;
    *point_out = -1;
    return 1;
}

static inline bool
is_between(int32_t point, int32_t first, int32_t last)
{
    return point >= first && point <= last;
}

static inline bool
is_mark(int32_t point)
{
    utf8proc_category_t category = utf8proc_category(point);

    return category >= UTF8PROC_CATEGORY_MN && category <= UTF8PROC_CATEGORY_ME;
}

/* Soft hyphens, zero-width spaces and joiners, direction marks, variation selectors and so on. */
static inline bool
is_invisible(int32_t point)
{
    const utf8proc_property_t *property = utf8proc_get_property(point);

    return property->ignorable || property->category == UTF8PROC_CATEGORY_CF;
}

/* The double quotes of any language.  Single ones are left out, because they are apostrophes. */
static inline bool
is_quote(int32_t point)
{
    return point == '"' || point == 0xab || point == 0xbb || is_between(point, 0x201c, 0x201f) ||
           point == 0x2039 || point == 0x203a || is_between(point, 0x300c, 0x300f) ||
           is_between(point, 0x301d, 0x301f) || point == 0xff02 || point == 0xff62 ||
           point == 0xff63;
}

#define EACH_BYTE UINT64_C(0x0101010101010101)

/* For eight bytes at once: 0x80 in each byte that is from `first` to `last`, which are ASCII. */
static inline uint64_t
bytes_between(uint64_t bytes, unsigned first, unsigned last)
{
    uint64_t low = bytes & EACH_BYTE * 0x7f;

    return (low + EACH_BYTE * (0x80 - first)) & ~(low + EACH_BYTE * (0x7f - last)) & ~bytes &
           EACH_BYTE * 0x80;
}

#endif
