/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_phrases.h -- the phrases of a search pattern, for layers that rank matches, such as SQL.
 * kiln.h has the conventions, and does not include this header.
 */
#ifndef KILN_PHRASES_H
#define KILN_PHRASES_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* A phrase of a search pattern (kiln_text_match): one word, or several that follow each other. */
typedef struct kiln_phrase {
    kiln_slice pattern;   /* a pattern for this phrase alone, borrowed from the whole one */
    uint64_t occurrences; /* in the text */
    uint32_t alternative; /* from 0.  A text matches if it has all phrases of one alternative */
    uint32_t reserved;    /* zero */
} kiln_phrase;

/*
 * List the phrases of a search pattern, and count their occurrences and all words in a text.  These
 * are the inputs of a relevance score.  The pattern and the text may be empty.  phrases_out needs
 * KILN_QUERY_WORDS_MAX elements.  The call is thread-safe and needs no database.
 *
 * Returns KILN_TOOBIG for a pattern of more than KILN_QUERY_WORDS_MAX words, or KILN_NOMEM.
 */
KILN_API kiln_status kiln_text_phrases(kiln_slice pattern, kiln_slice text,
                                       kiln_phrase *phrases_out, uint32_t *phrase_count_out,
                                       uint64_t *word_count_out);

#ifdef __cplusplus
}
#endif

#endif
