/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_leaves.h -- leaves that any thread packs in private memory, and that the writer
 * then links to the end of a tree.  Merges and prepared puts use them. */
#ifndef ENGINE_TREE_LEAVES_H
#define ENGINE_TREE_LEAVES_H

#include "engine/page/node_pack.h"
#include "engine/tree/tree.h"
#include "ftk/buffer.h"

/* An empty pack for a tree with these flags.  `memory` has the size of node_pack_memory. */
void leaves_pack_init(struct node_pack *pack, void *memory, uint8_t flags, uint32_t node_bytes);
/* Write the pack as leaves.  Unless `all` is set, the entries of the last leaf stay in it. */
ftk_status leaves_pack_drain(struct node_pack *pack, struct ftk_buffer *leaves, bool all);
/* Link copies of the leaves, without logging.  Their keys follow the tree's.  The transaction has
 * no window, and must undo the call after an error. */
ftk_status leaves_append(kiln_txn *txn, struct tree *tree, const struct ftk_buffer *leaves);
/* The last put went to the end of the tree, and this key follows it. */
bool tree_is_append(kiln_txn *txn, const struct tree *tree, kiln_slice key);

#endif
