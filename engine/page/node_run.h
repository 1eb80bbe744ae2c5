/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_run.h -- many entries of a leaf, decoded in one loop. */
#ifndef ENGINE_NODE_RUN_H
#define ENGINE_NODE_RUN_H

#include "engine/page/node.h"
#include "ftk/buffer.h"

/* Decode up to `most` entries from `pos` on, and return their number.  It stops before an entry
 * with a large value, or unless the key has 8 bytes of which 2 or more are the page's prefix.
 * The keys are read as big-endian numbers. */
uint32_t node_run(struct node node, uint32_t pos, uint32_t most, uint64_t *keys_out,
                  struct ftk_span *values_out);

/* The same for a leaf without values, and keys of `key_size` bytes, at least 4, that are below
 * `end`.  It gives the last 4 bytes of each key as a big-endian number. */
uint32_t node_run_tails(struct node node, uint32_t pos, uint32_t most, uint32_t key_size,
                        struct ftk_span end, uint32_t *tails_out);

#endif
