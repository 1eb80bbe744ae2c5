/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_shared.h -- the keys for which two snapshots of a collection share their pages.
 *
 * A page of a pinned snapshot is neither changed nor reused.  So if both snapshots lead a key to
 * the same page, nobody has written that key in between.  Layers are paired by their position.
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

/*
 * Find the stretch that begins at `start`.  It reads no leaf, and no page below a shared one.
 *
 * `reader` has the older snapshot.  `newer` belongs to a transaction of the same kiln_db that has
 * changed nothing.  The collection is not an index.  errors: those of reading.
 */
ftk_status tree_stretch_find(kiln_txn *reader, const struct tree *older, const struct tree *newer,
                             kiln_slice start, struct tree_stretch *stretch_out);

#endif
