/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_complete.h -- what can stand at a place of a command, for the shell, bash and zsh. */
#ifndef UTILS_KILN_COMPLETE_H
#define UTILS_KILN_COMPLETE_H

#include "ftk/buffer.h"
#include "utils/base/kiln_command.h"

enum utils_choice { UTILS_CHOICE_WORDS, UTILS_CHOICE_FILES, UTILS_CHOICE_DIRECTORIES };

struct utils_choices {
    const char *begun; /* each begins with this */
    enum utils_choice kind;
    struct ftk_buffer words; /* with a zero byte behind each; the caller releases it */
    size_t count;
};

/* Add a word, unless it does not fit, or cannot be shown. */
void utils_choice_add(struct utils_choices *choices, const char *word, size_t size);
/*
 * Find what may follow these words; shell may be NULL.  Names in a database are those that the
 * shell sees, or else those of the last checkpoint.  It says nothing, waits for nobody and writes
 * no file; what cannot be found is left out.
 */
void utils_choices_find(const struct utils_shell *shell, int count, char *const *words,
                        struct utils_choices *choices);

#endif
