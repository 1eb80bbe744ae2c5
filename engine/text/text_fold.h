/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/text/text_fold.h -- folding of case and accents, and the split into words and trigrams.
 *
 * Index keys are made by these functions.  Any change of a result needs a new TEXT_RULES_REVISION,
 * which makes databases rebuild their indexes.  A byte that is not UTF-8 stands for itself.
 */
#ifndef ENGINE_TEXT_FOLD_H
#define ENGINE_TEXT_FOLD_H

#include "ftk/buffer.h"

enum { TEXT_RULES_REVISION = 1 };

/* Append the folded text.  `transform` is a built-in one; words and trigrams use KILN_FOLD. */
void text_fold(uint32_t transform, struct ftk_span text, struct ftk_buffer *folded);

/* Take the next word or trigram off a folded text.  False: there is none. */
bool text_word_next(struct ftk_span *text_inout, struct ftk_span *word_out);
bool text_trigram_next(struct ftk_span *text_inout, struct ftk_span *trigram_out);

#endif
