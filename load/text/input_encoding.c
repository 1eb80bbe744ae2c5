/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_encoding.c -- the likely encoding of text that is not UTF-8.
 *
 * Only Windows-1252, and UTF-8 with stray bytes, are clear enough to be used without asking.  Any
 * other result is the example in the error message.
 */
#include <string.h>

#include "load/text/input_internal.h"

/* Counts of the bytes outside of ASCII. */
struct census {
    size_t bytes, doubts; /* doubts: those that Western text would not have in their place */
    size_t low, high;     /* below 0xa0, and from 0xe0 on */
    size_t in_runs;       /* the third and later ones in a row */
    size_t valid, usual;  /* characters of UTF-8 that were passed over; Latin ones and symbols */
};

static bool
is_letter(uint8_t c)
{
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

/* Western text has few non-ASCII bytes in a row, and no symbol between two letters.  Cyrillic,
 * Greek and East Asian encodings fail the first test, and Mac Roman and most of ISO 8859-2 the
 * second. */
static bool
is_doubtful(uint8_t before, uint8_t c, uint8_t after, size_t run)
{
    bool symbol = c < 0xc0 && strchr("\x92\x96\x97\x9c\xa0\xb4", c) == NULL;

    if (run > 2 || (run == 2 && before >= 0xc2 && before <= 0xc5 && c < 0xc0))
        return true;
    if (strchr("\x81\x8d\x8f\x90\x9d", c) != NULL) /* undefined, so a stray byte or a letter */
        return run > 1 || after >= 0x80 || (is_letter(before) && is_letter(after));
    return symbol && is_letter(before) && after >= 'a' && after <= 'z';
}

/* With `mixed`, valid UTF-8 is passed over.  Padding follows the text. */
static struct census
census_take(struct ftk_text text, bool mixed)
{
    const uint8_t *bytes = (const uint8_t *)text.bytes;
    struct census census = {0};
    size_t run = 0, size;

    for (size_t i = 0; i < text.size; i++) {
        run = bytes[i] >= 0x80 ? run + 1 : 0;
        if (run == 0)
            continue;
        if (mixed && (size = ftk_utf8_bytes(text.bytes + i)) > 0) {
            census.valid++;
            census.usual += strchr("\xc2\xc3\xc4\xc5\xe2\xef\xf0", bytes[i]) != NULL;
            i += size - 1;
            continue;
        }
        census.bytes++;
        census.doubts += is_doubtful(i > 0 ? bytes[i - 1] : 0, bytes[i], bytes[i + 1], run);
        census.low += bytes[i] < 0xa0;
        census.high += bytes[i] >= 0xe0;
        census.in_runs += run > 2;
    }
    return census;
}

static bool
is_ascii(struct ftk_text text)
{
    const uint8_t *bytes = (const uint8_t *)text.bytes;
    uint64_t all = 0;
    size_t i = 0;

    for (; text.size - i >= 8; i += 8)
        all |= ftk_get_le64(bytes + i);
    for (; i < text.size; i++)
        all |= bytes[i];
    return (all & UINT64_C(0x8080808080808080)) == 0;
}

static const char *
example_choose(const struct census *all)
{
    if (8 * all->in_runs < all->bytes)
        return 2 * all->low > all->bytes ? "macintosh" : "windows-1250";
    if (4 * all->low > all->bytes)
        return "cp932";
    return 5 * all->high > 3 * all->bytes ? "windows-1251" : "gb18030";
}

ftk_status
input__not_utf8(struct utils_input *input, struct ftk_text text, size_t offset)
{
    enum { STRAYS_FEW = 8 };
    const struct census all = census_take(text, false), strays = census_take(text, true);
    bool earlier = input->non_ascii || input->decoder.marked;
    bool western = !earlier && is_ascii((struct ftk_text){text.bytes, offset}) && all.doubts == 0;
    bool mixed = strays.valid >= 4 * strays.bytes || (earlier && strays.bytes <= STRAYS_FEW) ||
                 ((earlier || strays.usual > 0) && 20 * strays.doubts <= strays.bytes);
    struct input_failure *failure = &input->failure;

    failure->cause = INPUT_CAUSE_NOT_UTF8;
    failure->encoding_is_clear = true;
    if (!western && mixed) {
        failure->encoding = FTK_ENCODING_MIXED;
    } else if (!earlier && 20 * all.doubts <= all.bytes) {
        failure->encoding = "Windows-1252";
    } else {
        failure->encoding =
            earlier || strays.usual > strays.bytes ? FTK_ENCODING_MIXED : example_choose(&all);
        failure->encoding_is_clear = false;
    }
    failure->encoding_is_clear &= memchr(text.bytes, 0, text.size) == NULL;
    return FTK_FAIL(FTK_INVALID,
                    "the text is not UTF-8 (byte 0x%02x); name its --encoding, such as %s",
                    (uint8_t)text.bytes[offset],
                    earlier || (mixed && !western) ? FTK_ENCODING_MIXED : "windows-1252");
}

void
input__encoding_observe(struct utils_input *input, struct ftk_text text)
{
    if (input->non_ascii || text.size == 0)
        return;
    if (input->options.encoding == input->source.given.encoding)
        input->non_ascii = !is_ascii(text);
    else /* Windows-1252 turns the UTF-8 of letters and of punctuation into these */
        input->non_ascii = memmem(text.bytes, text.size, "\u00c3\xc2", 3) != NULL ||
                           memmem(text.bytes, text.size, "\u00e2\u20ac", 5) != NULL;
}
