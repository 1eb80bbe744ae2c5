/* SPDX-License-Identifier: Apache-2.0 */
/* engine/text/text_fold.c -- see text_fold.h.  Only characters beyond ASCII reach utf8proc. */
#include "engine/text/text_fold.h"

#include "engine/text/text_unicode.h"
#include "kiln.h"

enum {
    DECOMPOSED_MAX = 16, /* code points of one character; Unicode has at most 4 */
    PENDING_MAX = 64     /* code points that are reordered and composed together */
};

static inline uint8_t
ascii_lower(uint8_t byte)
{
    return (uint8_t)(byte | ((uint8_t)(byte - 'A') < 26) << 5);
}

/* ---- folding --------------------------------------------------------------------------------- */

bool
text_is_accent(int32_t point)
{
    return (point >= 0x300 && point <= 0x36f) || (point >= 0x1ab0 && point <= 0x1aff) ||
           (point >= 0x1dc0 && point <= 0x1dff) || (point >= 0xfe20 && point <= 0xfe2f) ||
           (point >= 0x591 && point <= 0x5c7 && is_mark(point)) ||
           (point >= 0x64b && point <= 0x652) || point == 0x670;
}

int32_t
text_without_stroke(int32_t point)
{
    switch (point) {
    case 0xd8: return 'O';
    case 0xf8: return 'o';
    case 0x110: return 'D';
    case 0x111: return 'd';
    case 0x126: return 'H';
    case 0x127: return 'h';
    case 0x131: return 'i'; /* dotless */
    case 0x141: return 'L';
    case 0x142: return 'l';
    default: return point;
    }
}

/* The code points since the last one that began a character, in canonical order. */
struct pending {
    int32_t points[PENDING_MAX + 1]; /* utf8proc_reencode adds a zero */
    size_t count;
};

static void
pending_flush(struct pending *pending, struct ftk_buffer *folded)
{
    utf8proc_ssize_t size = utf8proc_reencode(pending->points, (utf8proc_ssize_t)pending->count,
                                              UTF8PROC_COMPOSE | UTF8PROC_STABLE);

    FTK_ASSERT(size >= 0);
    ftk_buffer_add(folded, pending->points, (size_t)size);
    pending->count = 0;
}

static int
class_of(int32_t point)
{
    return utf8proc_get_property(point)->combining_class;
}

static void
pending_add(struct pending *pending, int32_t point, struct ftk_buffer *folded)
{
    bool continues = is_mark(point) || (point >= 0x1160 && point <= 0x11ff); /* Hangul jamo */
    int class = class_of(point);
    size_t at;

    if (pending->count == PENDING_MAX || (!continues && pending->count > 0))
        pending_flush(pending, folded);
    at = pending->count++;
    for (; at > 0 && class > 0 && class_of(pending->points[at - 1]) > class; at--)
        pending->points[at] = pending->points[at - 1];
    pending->points[at] = point;
}

/* KILN_CASEFOLD composes its result, so that "e" is no prefix of "é".  The others treat each
 * character alone, so that the key of a substring is a substring of the key. */
static void
character_fold(uint32_t transform, int32_t point, struct pending *pending,
               struct ftk_buffer *folded)
{
    int32_t points[DECOMPOSED_MAX];
    int options = UTF8PROC_DECOMPOSE | (transform != KILN_UNACCENT ? UTF8PROC_CASEFOLD : 0);
    utf8proc_ssize_t count =
        utf8proc_decompose_char(point, points, DECOMPOSED_MAX, (utf8proc_option_t)options, NULL);
    uint8_t bytes[4];

    FTK_ASSERT(count >= 0 && count <= DECOMPOSED_MAX);
    for (utf8proc_ssize_t i = 0; i < count; i++) {
        if (transform == KILN_CASEFOLD)
            pending_add(pending, points[i], folded);
        else if (!text_is_accent(points[i]))
            ftk_buffer_add(folded, bytes,
                           (size_t)utf8proc_encode_char(text_without_stroke(points[i]), bytes));
    }
}

size_t
text_ascii_count(const uint8_t *at, const uint8_t *end)
{
    size_t size = (size_t)(end - at), count = 0;

    while (size - count >= 8 && (ftk_get_le64(at + count) & UINT64_C(0x8080808080808080)) == 0)
        count += 8;
    while (count < size && at[count] < 0x80)
        count++;
    return count;
}

static void
ascii_lower_copy(uint8_t *to, const uint8_t *from, size_t size)
{
    size_t done = 0;

    for (; size - done >= 8; done += 8) {
        uint64_t bytes = ftk_get_le64(from + done);

        ftk_put_le64(to + done, bytes | bytes_between(bytes, 'A', 'Z') >> 2);
    }
    for (; done < size; done++)
        to[done] = ascii_lower(from[done]);
}

/* The bytes from `at` on that need no Unicode tables. */
static size_t
plain_count(uint32_t transform, const uint8_t *at, const uint8_t *end)
{
    size_t size = (size_t)(end - at);
    size_t count = transform == KILN_NOCASE ? size : text_ascii_count(at, end);

    /* The last letter may be composed with a mark. */
    return count - (transform == KILN_CASEFOLD && count > 0 && count < size);
}

void
text_fold(uint32_t transform, struct ftk_span text, struct ftk_buffer *folded)
{
    struct pending pending;

    pending.count = 0;
    ftk_buffer_reserve(folded, text.size + 1); /* so that an empty key has an address */
    for (size_t done = 0; done < text.size && !folded->failed;) {
        const uint8_t *at = text.bytes + done, *end = text.bytes + text.size;
        size_t size = plain_count(transform, at, end);
        int32_t point = -1;
        uint8_t *to;

        if (size == 0)
            size = character_read(at, end, &point);
        done += size;
        if (point >= 0) {
            character_fold(transform, point, &pending, folded);
            continue;
        }
        if (pending.count > 0)
            pending_flush(&pending, folded);
        to = ftk_buffer_reserve(folded, size);
        if (to != NULL && transform == KILN_UNACCENT)
            memcpy(to, at, size);
        else if (to != NULL)
            ascii_lower_copy(to, at, size);
        folded->size += to != NULL ? size : 0;
    }
    if (pending.count > 0)
        pending_flush(&pending, folded);
}

/* ---- trigrams -------------------------------------------------------------------------------- */

bool
text_trigram_next(struct ftk_span *text_inout, struct ftk_span *trigram_out)
{
    const uint8_t *bytes = text_inout->bytes;
    size_t size = 0, first = 0;

    for (int i = 0; i < 3; i++) {
        if (size == text_inout->size)
            return false;
        for (size++; size < text_inout->size && (bytes[size] & 0xc0) == 0x80;)
            size++;
        first = i == 0 ? size : first;
    }
    *trigram_out = (struct ftk_span){bytes, size};
    *text_inout = (struct ftk_span){bytes + first, text_inout->size - first};
    return true;
}
