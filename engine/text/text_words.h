/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/text/text_words.h -- the rules of word search: folding, tokens and index keys.
 *
 * A folded text is a list of *tokens*, with or without separators between them.  A token is
 * - a run of letters and digits, in a script that has spaces;
 * - one Chinese or Japanese character; or
 * - a *cluster* of an *unspaced* script, such as Thai, Lao, Khmer or Burmese: a letter with the
 *   marks, vowels and stacked letters that no word boundary can separate from it.
 *
 * Each token gives one index key.  Single clusters are too common to narrow a search, so the key of
 * a cluster includes the cluster that directly follows it:
 *
 *      clusters  A B C D        keys  AB  BC  CD  D
 *
 * Any change of a result needs a new TEXT_WORDS_REVISION.
 */
#ifndef ENGINE_TEXT_WORDS_H
#define ENGINE_TEXT_WORDS_H

#include "ftk/buffer.h"

enum { TEXT_WORDS_REVISION = 2 };

/* Append the text without case, accents, invisible characters and variant forms. */
void text_words_fold(struct ftk_span text, struct ftk_buffer *folded);

enum text_token { TEXT_TOKEN_NONE, TEXT_TOKEN_WORD, TEXT_TOKEN_CLUSTER };

/* Take the next token off a folded text. */
enum text_token text_token_next(struct ftk_span *text_inout, struct ftk_span *token_out);
uint64_t text_token_count(struct ftk_span text);
/* If the text begins with a cluster, move that to the end of `run`, which it directly follows. */
bool text_cluster_join(struct ftk_span *text_inout, struct ftk_span *run_inout);

/* Take the next token off a folded text, and give its key.  False: there is none. */
bool text_word_key_next(struct ftk_span *text_inout, struct ftk_span *key_out);

#endif
