/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_shared.h -- the keys for which two snapshots of a collection share their pages.
 *
 * A page of a pinned snapshot is neither changed nor reused.  So if both snapshots lead a key to
 * the same page, nobody has written that key in between.  Layers are paired by their position.
 *
 * A layer above the base is sparse: one of its leaves may span the whole collection.  So where two
 * such leaves differ, their entries are compared, and only the keys that differ are not shared.
 */
#ifndef ENGINE_TREE_SHARED_H
#define ENGINE_TREE_SHARED_H

#include "engine/tree/tree.h"

/* The keys from some start up to `end`, exclusive. */
struct tree_stretch {
    bool is_shared;    /* false: they may differ */
    uint32_t end_size; /* 0: it has no end */
    uint8_t end[NODE_KEY_BUFFER];
};

struct tree_version {
    kiln_txn *txn;
    const struct tree *tree;
};

/*
 * Find the stretch that begins at `start`.  It reads no page below a shared one, and no leaf of the
 * base.
 *
 * `older` is a reader's.  `newer` belongs to a transaction of the same kiln_db that has changed
 * nothing.  The collection is not an index.  errors: those of reading.
 */
ftk_status tree_stretch_find(struct tree_version older, struct tree_version newer, kiln_slice start,
                             struct tree_stretch *stretch_out);

/* The least key above `key`, which may lie in `next`.  Returns its size; 0: there is none. */
static inline size_t
key_successor(kiln_slice key, uint8_t next[NODE_KEY_MAX])
{
    if (key.size == NODE_KEY_MAX)
        return ftk_bytes_prefix_end(key.data, key.size, next);
    memmove(next, key.data, key.size);
    next[key.size] = 0;
    return key.size + 1;
}

#endif
