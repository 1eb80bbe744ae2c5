/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_shell_words.c -- lines of kiln shell: any line is refused or becomes words, and a
 * word that is quoted in any of the three ways is read back as it was.  Input: the line.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "utils/kiln_words.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
round_trip(const char *word, char quote)
{
    struct ftk_buffer line = {0};
    struct utils_words again;

    ftk_buffer_add(&line, &quote, quote != 0);
    utils_word_quote(&line, word, strlen(word), quote);
    ftk_buffer_add(&line, &quote, quote != 0);
    if (utils_words_split((const char *)line.bytes, line.size, false, &again) != FTK_OK ||
        again.count != 1 || strcmp(again.words[0], word) != 0)
        abort();
    utils_words_release(&again);
    ftk_buffer_release(&line);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *line = size > 0 ? (const char *)data : "";
    struct utils_words words;

    for (int unfinished = 0; unfinished < 2; unfinished++) {
        bool good = utils_words_split(line, size, unfinished, &words) == FTK_OK;

        for (int i = 0; good && i < words.count; i++) {
            round_trip(words.words[i], '"');
            round_trip(words.words[i], '\'');
            if (words.words[i][0] != 0)
                round_trip(words.words[i], 0);
        }
        utils_words_release(&words);
    }
    return 0;
}
