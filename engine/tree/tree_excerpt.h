/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_excerpt.h -- gets that use excerpts (cache/cache_excerpts.h).
 *
 * A get still descends to the parent of its leaf, and in layers it searches the same trees in the
 * same order.  An excerpt replaces only the last step, so snapshots and merges need not know of it.
 *
 *     topic         page   question      answer
 *     TOPIC_KEY     leaf   a key         its small value, its large_ref, or that it is absent
 *     TOPIC_PREFIX  leaf   a prefix      the rest of each key that begins with it, if they are few
 *     TOPIC_VALUE   slab   a large_ref   the whole value, which begins in this slab
 */
#ifndef ENGINE_TREE_EXCERPT_H
#define ENGINE_TREE_EXCERPT_H

#include "cache/cache_excerpts.h"
#include "engine/tree/tree.h"

enum excerpt_topic { TOPIC_KEY, TOPIC_PREFIX, TOPIC_VALUE };

/* The answer of an excerpt.  A search that has one ends with page 0 in the place of its leaf. */
struct tree_excerpt {
    enum excerpt_topic topic; /* set by the caller */
    size_t size;
    uint8_t bytes[CACHE_EXCERPT_BYTES_MAX];
};

/* ---- tree_path.c, layers/layers_read.c ---- */

/* As tree_descend and layers_descend, but an excerpt may answer instead of the leaf, unless
 * `excerpt` is NULL. */
ftk_status tree_lookup(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                       struct tree_excerpt *excerpt, struct tree_path *path_out);
ftk_status layers_lookup(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                         struct tree_excerpt *excerpt, struct tree_path *path_out);

/* ---- tree_excerpt.c ---- */

/* Inside an epoch.  False: the leaf must answer.  *exact_out: the leaf has the key. */
bool leaf_excerpt_find(kiln_txn *txn, struct page_ref leaf, kiln_slice key,
                       struct tree_excerpt *excerpt, bool *exact_out);
/* Where the search of a leaf for a key has ended. */
struct leaf_search {
    struct page_ref leaf;
    uint32_t pos;
    bool exact;
};
static inline struct leaf_search
leaf_search_of(const struct tree_path *path)
{
    return (struct leaf_search){path->ref[path->depth - 1], path->pos[path->depth - 1],
                                path->exact};
}
/* Inside the epoch in which the leaf has answered instead. */
void leaf_excerpt_offer(kiln_txn *txn, struct leaf_search search, kiln_slice key,
                        struct tree_excerpt *scratch, bool was_read);
/* The value in the answer for a key that exists.  It points into the answer. */
void leaf_excerpt_entry(const uint8_t *answer, size_t size, struct node_entry *entry_out);

enum { TAILS_BYTES_MAX = 128 };

/*
 * A shortcut for a reader's lookup in an index.  A *tail* is what follows the prefix in a key.
 *
 * True: *tails_out has the tails of all keys with this prefix in ascending order, each after a byte
 * with its size.  They take at most TAILS_BYTES_MAX.
 * False: use a cursor, which also reports any error.  The tails are too many, or may continue in
 * the next leaf.  It is false at once while the data fits the cache.
 */
bool tree_tails(kiln_txn *txn, const struct tree *tree, kiln_slice prefix, uint8_t *tails_out,
                uint32_t *size_out);

/* A copy of these bytes, with one reference.  errors: FTK_NOMEM. */
ftk_status excerpt_copy(kiln_txn *txn, const void *bytes, size_t size, struct lent_copy **copy_out);

/* As value_borrow and value_read, for a get.  A scan should not fill the cache with excerpts. */
ftk_status value_get(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out,
                     kiln_slice *value_out);
ftk_status value_get_part(kiln_txn *txn, const uint8_t *ref, uint64_t offset, void *buffer,
                          size_t size);

#endif
