/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_prepared.h -- ascending puts whose log operations and leaves are built without
 * the writer lock.
 *
 * Invariants
 * 1. Linking has the effect of logged_put_many, and logs the same bytes.  So a replay, a replica
 *    and a backup see ordinary puts.
 * 2. The first key is always an ordinary put.  It shows whether the others follow the tree's keys.
 *    If they do not, they are ordinary puts too.
 * 3. The last leaf is rarely full.  So leaves are used only if there are LEAVES_MIN of them.
 */
#ifndef ENGINE_TREE_PREPARED_H
#define ENGINE_TREE_PREPARED_H

#include "engine/tree/tree.h"
#include "ftk/buffer.h"

/* What preparing needs to know of a collection.  None of it changes. */
struct tree_form {
    kiln_coll coll;
    uint32_t page_bytes, node_bytes, inline_max;
    uint8_t flags;
};

/* All zero is empty.  It keeps its memory for the next use. */
struct tree_prepared {
    kiln_coll coll;
    uint32_t count;
    uint64_t bytes; /* of the keys and values */
    bool large;     /* a value may not fit a leaf */
    struct ftk_buffer ops;
    struct ftk_buffer puts;   /* struct node_new, which point into `ops` */
    struct ftk_buffer leaves; /* empty, or with all puts but the first */
};

/* Any thread.  The keys ascend strictly, and are copied with their values, which may be NULL.
 * errors: FTK_NOMEM. */
ftk_status tree_prepare(const struct tree_form *form, const struct logged_batch *batch,
                        struct ftk_buffer *scratch, struct tree_prepared *prepared);
/* After an error the caller must undo the call, because the log may lack some of its changes. */
ftk_status tree_prepared_link(kiln_txn *txn, struct tree *tree,
                              const struct tree_prepared *prepared, uint32_t flags);

static inline const struct node_new *
tree_prepared_puts(const struct tree_prepared *prepared)
{
    return (const void *)prepared->puts.bytes;
}

#endif
