/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_words.c -- the text matching of KILN_OP_WORDS and KILN_OP_CONTAINS.
 *
 * A word is a run of ASCII letters, digits and characters beyond ASCII.  Words are equal if they
 * differ only in the case of ASCII letters.
 */
#include <string.h>

#include "engine/query/query_internal.h"

static uint8_t
lower(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? byte | 0x20 : byte;
}

static bool
is_word_byte(uint8_t byte)
{
    return byte >= 0x80 || (byte >= '0' && byte <= '9') ||
           (lower(byte) >= 'a' && lower(byte) <= 'z');
}

bool
query_word_next(struct ftk_span *text_inout, struct ftk_span *word_out)
{
    size_t start = 0, end;

    while (start < text_inout->size && !is_word_byte(text_inout->bytes[start]))
        start++;
    for (end = start; end < text_inout->size && is_word_byte(text_inout->bytes[end]);)
        end++;
    *word_out = (struct ftk_span){text_inout->bytes + start, end - start};
    text_inout->bytes += end;
    text_inout->size -= end;
    return end > start;
}

static bool
words_equal(struct ftk_span a, struct ftk_span b)
{
    if (a.size != b.size)
        return false;
    for (size_t i = 0; i < a.size; i++)
        if (lower(a.bytes[i]) != lower(b.bytes[i]))
            return false;
    return true;
}

bool
query_words_match(struct ftk_span text, const struct ftk_span *words, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct ftk_span left = text, word;
        bool found = false;

        while (!found && query_word_next(&left, &word))
            found = words_equal(word, words[i]);
        if (!found)
            return false;
    }
    return true;
}

bool
query_contains(struct ftk_span text, struct ftk_span part)
{
    return memmem(text.bytes, text.size, part.bytes, part.size) != NULL;
}
