/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/node_scrub.h -- the bytes of a node that belong to no entry.
 *
 *     | header | prefix .. | heads ..... | offsets ............. | heap, with garbage |
 *                       ^^         ^^^^^           ^^^^^^^^^^^^^ unused
 *
 * *Unused* bytes hold what the memory held before, which may be any page of any database of the
 * process.  They are cleared before each write.  *Garbage* is the bodies of removed entries, and
 * stays until the node is rebuilt.
 */
#ifndef ENGINE_NODE_SCRUB_H
#define ENGINE_NODE_SCRUB_H

#include "engine/page/node.h"

/* Other threads may read or copy the node meanwhile, because no result depends on these bytes. */
void node_unused_clear(struct node node);
bool node_unused_is_clear(struct node node);
/* It has garbage, or a prefix without a key. */
bool node_has_remains(struct node node);
/* Rebuild it without remains.  The entries keep their positions.  scratch: one page. */
void node_remains_drop(struct node node, uint8_t *scratch);

#endif
