/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_words.h -- a line of the shell as words.
 *
 * Blanks part words.  Between single quotes all stands for itself.  Elsewhere, also between double
 * quotes, a backslash begins \t, \n, \r or \xHH, or takes the meaning from a sign or a blank.  A
 * word that begins with a brace is JSON, and stands for itself up to the matching brace.  Where a
 * word could begin, # begins a comment, and <, > and >> say that the next word is a file.
 */
#ifndef UTILS_KILN_WORDS_H
#define UTILS_KILN_WORDS_H

#include <stdbool.h>

#include "ftk/buffer.h"

struct utils_words {
    char **words; /* [count], and NULL behind them */
    int count;
    const char *input, *output; /* the files behind < and >; NULL: there is none */
    bool appends;               /* it was >> */

    /* Of the line's end, for completion. */
    const char *last; /* the word that reaches it, or an empty one; it is not among `words` */
    bool last_is_file;
    char quote; /* the one that is open, or 0 */

    char *text; /* private */
};

/*
 * A line that is `unfinished` may end anywhere in a word, and gives `last`.  Release the words also
 * after an error.  errors: FTK_INVALID (the words name the column), FTK_NOMEM.
 */
ftk_status utils_words_split(const char *line, size_t size, bool unfinished,
                             struct utils_words *words_out);
void utils_words_release(struct utils_words *words);

/* Add text so that it is read back as itself where this quote, or with 0 none, is open. */
void utils_word_quote(struct ftk_buffer *out, const char *text, size_t size, char quote);

#endif
