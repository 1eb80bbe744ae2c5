/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/text/text_pattern.h -- search patterns (kiln_text_match).
 *
 * A pattern is a list of *alternatives*, of which one must match.  An alternative is a list of
 * *phrases*, which must all occur.  A phrase is one or more consecutive words.  A *word* is a
 * token (text_words.h), or a whole run of clusters.
 */
#ifndef ENGINE_TEXT_PATTERN_H
#define ENGINE_TEXT_PATTERN_H

#include "engine/text/text_words.h"
#include "kiln.h"

struct text_word {
    size_t offset, size; /* in the pattern's folded text */
    /* Of the first word of a phrase: the phrase in the text that was parsed. */
    size_t term_offset, term_size;
    bool prefix;      /* it matches any word that begins with it */
    bool follows;     /* it continues the phrase of the word before it */
    bool alternative; /* it is the first word after an OR */
    bool unspaced;    /* it is a run of clusters, and may lie inside a longer run */
};

struct text_pattern {
    const uint8_t *folded;
    const struct text_word *words;
    uint32_t count;
    bool plain; /* it has no operators, and without words it matches every text */
};

/* The pattern borrows `folded`, which is cleared first, and `words`.
 * errors: FTK_TOOBIG (words), FTK_NOMEM. */
ftk_status text_pattern_parse(struct ftk_span text, bool plain, struct ftk_buffer *folded,
                              struct text_word words[KILN_QUERY_WORDS_MAX],
                              struct text_pattern *pattern_out);
/* `text` is folded by text_words_fold. */
bool text_pattern_matches(const struct text_pattern *pattern, struct ftk_span text);

/* A lookup in a word index. */
struct text_probe {
    struct ftk_span key; /* borrowed from the pattern */
    bool prefix;
};
enum { TEXT_PROBES_MAX = 4 };

/* Lookups that all find every text with this word; returns their number, at least 1.  For an
 * unspaced word they may find other texts too. */
uint32_t text_pattern_probes(const struct text_pattern *pattern, uint32_t number,
                             struct text_probe probes_out[TEXT_PROBES_MAX]);

static inline struct ftk_span
text_pattern_word(const struct text_pattern *pattern, uint32_t number)
{
    const struct text_word *word = &pattern->words[number];

    return (struct ftk_span){pattern->folded + word->offset, word->size};
}

#endif
