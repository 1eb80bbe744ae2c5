/* SPDX-License-Identifier: Apache-2.0 */
/* engine/text/text_pattern.c -- see text_pattern.h. */
#include "engine/text/text_pattern.h"

#include <string.h>

#include "engine/text/text_unicode.h"
#include "internal/kiln_frontend.h"

/* ---- parsing --------------------------------------------------------------------------------- */

enum { WIDE_OFFSET = 0xff01 - '!' }; /* of the fullwidth forms of ASCII */

/* Take the next visible character off a pattern, as its syntax sees it: any space is ' ', any
 * double quote is '"', and a fullwidth form is ASCII.  At the end it returns ' '. */
static int32_t
syntax_take(struct ftk_span *left)
{
    utf8proc_category_t category;
    int32_t point;

    do {
        size_t size;

        if (left->size == 0)
            return ' ';
        size = character_read(left->bytes, left->bytes + left->size, &point);
        *left = (struct ftk_span){left->bytes + size, left->size - size};
    } while (point >= 0x80 && is_invisible(point));
    category = utf8proc_category(point);
    if (is_between(point, '\t', '\r') || point == 0x85 ||
        (category >= UTF8PROC_CATEGORY_ZS && category <= UTF8PROC_CATEGORY_ZP))
        return ' ';
    if (is_quote(point))
        return '"';
    return is_between(point, 0xff01, 0xff5e) ? point - WIDE_OFFSET : point;
}

/* Take a space, a quoted text with an optional star after it, or a run without spaces and quotes.
 * Quotes are not parts of words, so the term keeps them. */
static struct ftk_span
term_take(struct ftk_span *left)
{
    const uint8_t *first = left->bytes;
    int32_t point = syntax_take(left);
    struct ftk_span ahead = *left;

    if (point == '"') {
        while (left->size > 0 && syntax_take(left) != '"')
            continue;
        ahead = *left;
        if (syntax_take(&ahead) == '*')
            *left = ahead;
    } else if (point != ' ') {
        while ((point = syntax_take(&ahead)) != ' ' && point != '"')
            *left = ahead;
    }
    FTK_ASSERT(left->bytes > first);
    return (struct ftk_span){first, (size_t)(left->bytes - first)};
}

static bool
term_is_or(struct ftk_span term)
{
    int32_t first = syntax_take(&term), second = syntax_take(&term);

    return first == 'O' && second == 'R' && term.size == 0;
}

/* Append the words of a term.  They form a phrase, unless the pattern is plain. */
static ftk_status
term_add(struct ftk_span term, struct ftk_buffer *folded, struct text_word *words,
         struct text_pattern *pattern)
{
    size_t start = folded->size;
    uint32_t first = pattern->count;
    struct ftk_span left, word;
    enum text_token token;
    ftk_status rc;

    text_words_fold(term, folded);
    FTK_TRY(ftk_buffer_status(folded));
    left = (struct ftk_span){folded->bytes + start, folded->size - start};
    while ((token = text_token_next(&left, &word)) != TEXT_TOKEN_NONE) {
        size_t quote;

        while (token == TEXT_TOKEN_CLUSTER && text_cluster_join(&left, &word))
            continue;
        quote = left.size > 0 && left.bytes[0] == '"';
        if (pattern->count == KILN_QUERY_WORDS_MAX)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the search pattern exceeds the limit of %d words",
                             KILN_QUERY_WORDS_MAX));
        words[pattern->count] = (struct text_word){
            .offset = (size_t)(word.bytes - folded->bytes),
            .size = word.size,
            .prefix = !pattern->plain && left.size > quote && left.bytes[quote] == '*',
            .follows = !pattern->plain && pattern->count > first,
            .unspaced = token == TEXT_TOKEN_CLUSTER};
        pattern->count++;
    }
out:
    return rc;
}

ftk_status
text_pattern_parse(struct ftk_span text, bool plain, struct ftk_buffer *folded,
                   struct text_word words[KILN_QUERY_WORDS_MAX], struct text_pattern *pattern_out)
{
    const uint8_t *start = text.bytes;
    bool after_or = false;
    ftk_status rc = FTK_OK;

    *pattern_out = (struct text_pattern){.words = words, .plain = plain};
    ftk_buffer_clear(folded);
    while (text.size > 0) {
        struct ftk_span term = term_take(&text);
        uint32_t first = pattern_out->count;

        if (!plain && term_is_or(term))
            after_or = first > 0;
        else
            FTK_TRY(term_add(term, folded, words, pattern_out));
        if (pattern_out->count > first) {
            words[first].alternative = after_or;
            words[first].term_offset = (size_t)(term.bytes - start);
            words[first].term_size = term.size;
            after_or = false;
        }
    }
    pattern_out->folded = folded->bytes;
out:
    return rc;
}

/* ---- lookups in an index --------------------------------------------------------------------- */

/* A run of clusters is looked up by some of its pairs, spread evenly from the first to the last.  A
 * single cluster is a prefix of the keys that begin with it. */
uint32_t
text_pattern_probes(const struct text_pattern *pattern, uint32_t number,
                    struct text_probe probes_out[TEXT_PROBES_MAX])
{
    const struct text_word *word = &pattern->words[number];
    struct ftk_span left = text_pattern_word(pattern, number), key;
    size_t clusters = 0, pairs, wanted;
    uint32_t count = 0;

    probes_out[0] = (struct text_probe){left, word->prefix || word->unspaced};
    while (word->unspaced && text_token_next(&left, &key) != TEXT_TOKEN_NONE)
        clusters++;
    if (clusters < 2)
        return 1;
    pairs = clusters - 1;
    wanted = pairs < TEXT_PROBES_MAX ? pairs : TEXT_PROBES_MAX;
    left = text_pattern_word(pattern, number);
    for (size_t i = 0; i < pairs && text_word_key_next(&left, &key); i++)
        if (i * (wanted - 1) >= count * (pairs - 1))
            probes_out[count++] = (struct text_probe){key, word->prefix && i + 1 == pairs};
    FTK_ASSERT(count == wanted);
    return count;
}

/* ---- matching -------------------------------------------------------------------------------- */

/* Does the word begin at this token?  `rest` follows the token, and loses what else matches. */
static inline bool
word_matches(const struct text_pattern *pattern, uint32_t number, struct ftk_span token,
             struct ftk_span *rest_inout)
{
    const struct text_word *word = &pattern->words[number];

    if (word->size > token.size + rest_inout->size ||
        memcmp(token.bytes, pattern->folded + word->offset, word->size) != 0)
        return false;
    while (word->unspaced && token.size < word->size && text_cluster_join(rest_inout, &token))
        continue;
    return word->prefix ? token.size >= word->size : token.size == word->size;
}

/* The occurrences of the words from `first` to before `end`, up to `most`.  No token has a space,
 * so the tokens are read only from the last space before each copy of the first word. */
static uint64_t
phrase_count(const struct text_pattern *pattern, uint32_t first, uint32_t end, struct ftk_span text,
             uint64_t most)
{
    struct ftk_span word = text_pattern_word(pattern, first), token;
    const uint8_t *copy;
    uint64_t count = 0;

    while (count < most && (copy = memmem(text.bytes, text.size, word.bytes, word.size)) != NULL) {
        const uint8_t *space = memrchr(text.bytes, ' ', (size_t)(copy - text.bytes));

        if (space != NULL)
            text = (struct ftk_span){space, text.size - (size_t)(space - text.bytes)};
        while (text.bytes <= copy && text_token_next(&text, &token) != TEXT_TOKEN_NONE) {
            struct ftk_span rest = text;
            uint32_t at = first;

            while (word_matches(pattern, at, token, &rest) && ++at < end &&
                   text_token_next(&rest, &token) != TEXT_TOKEN_NONE)
                continue;
            count += at == end;
        }
        FTK_ASSERT(text.bytes > copy);
    }
    return count;
}

static uint32_t
phrase_end(const struct text_pattern *pattern, uint32_t first)
{
    uint32_t end = first + 1;

    while (end < pattern->count && pattern->words[end].follows)
        end++;
    return end;
}

bool
text_pattern_matches(const struct text_pattern *pattern, struct ftk_span text)
{
    bool all = pattern->plain || pattern->count > 0;

    for (uint32_t first = 0, end; first < pattern->count; first = end) {
        if (pattern->words[first].alternative && all)
            return true;
        end = phrase_end(pattern, first);
        all = (all || pattern->words[first].alternative) &&
              phrase_count(pattern, first, end, text, 1) > 0;
    }
    return all;
}

kiln_status
kiln_text_match(kiln_slice pattern, kiln_slice text, bool *matches_out)
{
    struct text_word words[KILN_QUERY_WORDS_MAX];
    struct ftk_buffer pattern_text = {0}, folded = {0};
    struct text_pattern parsed;
    ftk_status rc;

    if (matches_out == NULL || (pattern.data == NULL && pattern.size > 0) ||
        (text.data == NULL && text.size > 0))
        return FTK_FAIL(FTK_INVALID, "the pattern, the text or matches_out is NULL");
    *matches_out = false;
    FTK_TRY(text_pattern_parse((struct ftk_span){pattern.data, pattern.size}, false, &pattern_text,
                               words, &parsed));
    text_words_fold((struct ftk_span){text.data, text.size}, &folded);
    FTK_TRY(ftk_buffer_status(&folded));
    *matches_out = text_pattern_matches(&parsed, ftk_buffer_span(&folded));
out:
    ftk_buffer_release(&pattern_text);
    ftk_buffer_release(&folded);
    return rc;
}

kiln_status
kiln_text_phrases(kiln_slice pattern, kiln_slice text, kiln_phrase *phrases_out,
                  uint32_t *phrase_count_out, uint64_t *word_count_out)
{
    struct text_word words[KILN_QUERY_WORDS_MAX];
    struct ftk_buffer pattern_text = {0}, folded = {0};
    struct ftk_span body = {text.data, text.size};
    struct text_pattern parsed;
    uint32_t alternative = 0;
    ftk_status rc;

    if (phrases_out == NULL || phrase_count_out == NULL || word_count_out == NULL ||
        (pattern.data == NULL && pattern.size > 0) || (text.data == NULL && text.size > 0))
        return FTK_FAIL(FTK_INVALID, "the pattern, the text or an output is NULL");
    *word_count_out = *phrase_count_out = 0;
    FTK_TRY(text_pattern_parse((struct ftk_span){pattern.data, pattern.size}, false, &pattern_text,
                               words, &parsed));
    text_words_fold(body, &folded);
    FTK_TRY(ftk_buffer_status(&folded));
    body = ftk_buffer_span(&folded);
    *word_count_out = text_token_count(body);
    for (uint32_t first = 0, end; first < parsed.count; first = end) {
        end = phrase_end(&parsed, first);
        alternative += words[first].alternative;
        phrases_out[(*phrase_count_out)++] =
            (kiln_phrase){.pattern = {(const char *)pattern.data + words[first].term_offset,
                                      words[first].term_size},
                          .occurrences = phrase_count(&parsed, first, end, body, UINT64_MAX),
                          .alternative = alternative};
    }
out:
    ftk_buffer_release(&pattern_text);
    ftk_buffer_release(&folded);
    return rc;
}
