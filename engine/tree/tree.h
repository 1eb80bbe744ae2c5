/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree.h -- trees of a transaction. */
#ifndef ENGINE_TREE_H
#define ENGINE_TREE_H

#include "engine/tree/tree_count.h"
#include "engine/txn/txn_state.h"
#include "ftk/key_sort.h"

/* ---- engine/tree/tree.c ---- */

/*
 * Walk from the root to the leaf for a key.  On FTK_OK the transaction's slot is inside an epoch,
 * every page of the path is resident until cache_leave, and path->pos of the leaf is the lower
 * bound.  Otherwise the slot is outside.  An empty tree: depth 0.
 */
ftk_status tree_descend(kiln_txn *txn, const struct tree *tree, const void *key, size_t key_size,
                        unsigned fetch_flags, struct tree_path *path_out);
/* To the first (or last) leaf; pos of the leaf is its first (last) entry. */
ftk_status tree_descend_edge(kiln_txn *txn, const struct tree *tree, bool last,
                             unsigned fetch_flags, struct tree_path *path_out);
/* One step of a walk: inside an epoch see that page_id is resident.  When it must be fetched the
 * slot leaves and re-enters, *again_out: everything else used in the epoch may be gone.  What a
 * change of this tree needs stays prepared. */
ftk_status tree_use_slow(kiln_txn *txn, const struct tree *tree, uint64_t page_id,
                         unsigned fetch_flags, bool *again_out);
static inline bool
tree_is_resident(const kiln_txn *txn, uint64_t page_id)
{
    return FTK_LIKELY(page_id < txn->fast->pages_max) && cache_use(txn->fast, page_id);
}
static inline ftk_status
tree_use(kiln_txn *txn, const struct tree *tree, uint64_t page_id, unsigned fetch_flags,
         bool *again_out)
{
    *again_out = false;
    if (FTK_LIKELY(tree_is_resident(txn, page_id)))
        return FTK_OK;
    return tree_use_slow(txn, tree, page_id, fetch_flags, again_out);
}
/* A resident page is the one that the reference means: level and birth. */
static inline bool
tree_page_fits(const uint8_t *page, struct page_ref ref, uint32_t level)
{
    return node_level(page) == level && page[PAGE_TYPE] == (level == 0 ? PAGE_LEAF : PAGE_INNER) &&
           page_ref_means(ref, node_birth(page));
}
/* FTK_CORRUPT when it is not. */
ftk_status tree_misfit(const kiln_txn *txn, struct page_ref ref, uint32_t level);
static inline ftk_status
tree_check_page(const kiln_txn *txn, struct page_ref ref, uint32_t level)
{
    if (FTK_LIKELY(tree_page_fits(cache_address(txn->fast, page_ref_id(ref)), ref, level)))
        return FTK_OK;
    return tree_misfit(txn, ref, level);
}

static inline struct node
tree_node(const kiln_txn *txn, uint64_t page_id)
{
    return (struct node){cache_address(txn->fast, page_id), txn->db->node_bytes};
}

/* The reference to a page of this transaction, as its parent must have it. */
static inline struct page_ref
tree_ref(const kiln_txn *txn, uint64_t page_id)
{
    return page_ref_make(page_id, node_birth(cache_address(txn->fast, page_id)));
}

/* What holds of a tree and of a path in it; asserted with DEBUG=1.  Inside an epoch. */
bool tree_check(const kiln_txn *txn, const struct tree *tree);
bool tree_path_check(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path);

/* Have on the way what tree_prefetch would wait for: who knows many pages asks for all first. */
static inline void
tree_prefetch_frame(const kiln_txn *txn, uint64_t page_id)
{
    FTK_PREFETCH(cache_entry(txn->fast, page_id));
}

/* Have on the way what a search of the page begins with: the header, the first heads; of a page
 * just above the leaves, of which there are too many for the processor's cache, most slots. */
static inline void
tree_prefetch_at(const uint8_t *page, uint32_t level)
{
    for (uint32_t at = 0; at < 256; at += 64)
        FTK_PREFETCH(page + at);
    if (level == 1)
        for (uint32_t at = 256; at < 1024; at += 64)
            FTK_PREFETCH(page + at);
}
static inline void
tree_prefetch(const kiln_txn *txn, uint64_t page_id, uint32_t level)
{
    tree_prefetch_at(cache_address_hint(txn->fast, page_id), level);
}

/* Put and delete in an open tree; they log nothing.  flags: KILN_PUT_*.  value->large: a large_ref.
 * An old large value is retired. */
ftk_status tree_put(kiln_txn *txn, struct tree *tree, const void *key, size_t key_size,
                    const struct node_value *value, uint32_t flags);
/* Where a descent to a key has ended.  It is of use after its epoch as long as the tree's `changes`
 * are what they were inside it, and its pages are in the cache. */
struct tree_place {
    struct tree_path path;
    uint64_t changes;
};
/* A put that replaces, without another descent if it can be. */
ftk_status tree_put_at(kiln_txn *txn, struct tree *tree, kiln_slice key,
                       const struct node_value *value, const struct tree_place *place);
/* The first `size` bytes of a key's value, the rest stays.  FTK_NOTFOUND; FTK_CORRUPT: it has no
 * more than these, or is a large value. */
ftk_status tree_overwrite(kiln_txn *txn, struct tree *tree, const void *key, size_t key_size,
                          const void *head, uint32_t size);
ftk_status tree_delete(kiln_txn *txn, struct tree *tree, const void *key, size_t key_size);
/* Put behind the last key of the tree, where the last put went: false when it is not so simple. */
bool tree_append(kiln_txn *txn, struct tree *tree, const void *key, size_t key_size,
                 const struct node_value *value);
/* The same for keys that ascend strictly.  Returns how many went into the last leaf. */
uint32_t tree_append_many(kiln_txn *txn, struct tree *tree, const struct node_new *puts,
                          uint32_t count);
/* Put in the place of a large value, whose reference it was when the key was last looked for. */
ftk_status tree_put_over_large(kiln_txn *txn, struct tree *tree, kiln_slice key,
                               const struct node_value *value, const uint8_t *ref);
/* Walk to a key whose value is this large one, which is going to be retired: room for that, and
 * pages for a change at the end of the path (reserve: as txn_prepare).  As tree_descend; FTK_OK: it
 * is there. */
ftk_status tree_descend_to_large(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                                 const uint8_t *ref, bool reserve, struct tree_path *path_out);
/* The page at depth d of a path of mine is empty: it leaves the tree, and so do all parents that
 * become empty.  Inside an epoch, pages prepared. */
void tree_remove_empty(kiln_txn *txn, struct tree *tree, struct tree_path *path, uint32_t d);
/* Sparse pages of all levels on the way to a key are merged, as far as they can be now. */
void tree_rebalance_path(kiln_txn *txn, struct tree *tree, kiln_slice key);

/* Put an entry into a page of mine: as it is, or under a shorter prefix.  False: no room. */
bool tree_node_put(kiln_txn *txn, struct node node, uint32_t pos, const void *key,
                   uint32_t key_size, const struct node_value *value);

/* A put at the end of the path cannot make the tree higher than may be; FTK_TOOBIG: it could.
 * tree_limit: of a tree that is as high as may be. */
ftk_status tree_limit(const kiln_txn *txn, const struct tree *tree, uint64_t root_id);
static inline ftk_status
tree_check_growth(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path)
{
    return FTK_LIKELY(tree->height < TREE_HEIGHT_MAX) ? FTK_OK
                                                      : tree_limit(txn, tree, path->page[0]);
}

/* Does a new separator lie between entries low and high of a page?  It does not where the keys
 * below are not where their parent says, as a file may have it. */
bool tree_separator_fits(struct node parent, uint32_t low, uint32_t high, const uint8_t *separator,
                         uint32_t separator_size);

/* Put (separator, right) into the parents of the page at level d, a page of mine, as far up as they
 * split: positions in the path are stale then.  separator: NODE_KEY_MAX bytes, overwritten. */
void tree_parents_insert(kiln_txn *txn, struct tree *tree, struct tree_path *path, uint32_t d,
                         uint8_t *separator, uint32_t separator_size, struct page_ref right);

/* Pieces shared with the batch and bulk code (slot inside an epoch, pages prepared). */
void tree_own_path(kiln_txn *txn, struct tree *tree, struct tree_path *path);
/* The same by whoever returns a leaf of the window: the walks are the writer's alone. */
void tree_own_returned(kiln_txn *txn, struct tree *tree, struct tree_path *path);
/* The same, but for the leaf. */
void tree_own_parents(kiln_txn *txn, struct tree *tree, struct tree_path *path);
/* False: the leaf had no room and was split: positions in the path are stale. */
bool tree_insert_at(kiln_txn *txn, struct tree *tree, struct tree_path *path, const void *key,
                    size_t key_size, const struct node_value *value);
/* Likewise. */
bool tree_replace_at(kiln_txn *txn, struct tree *tree, struct tree_path *path, const void *key,
                     size_t key_size, const struct node_value *value);
/* The entry at the end of the path is about to be replaced or removed.  A value in slabs is
 * released.  False: its large value, copied to `ref`, needs value_retire_prepare instead. */
bool tree_value_drop(kiln_txn *txn, const struct tree_path *path, uint8_t *ref);
bool tree_large_at(kiln_txn *txn, const struct tree_path *path, uint8_t *ref);
uint32_t tree_pages_needed(const struct tree *tree);
/* The path leads to the last leaf. */
bool tree_path_is_rightmost(const kiln_txn *txn, const struct tree_path *path);
/* Who goes through everything under a page of that level, and is at child `at`: the pages are read
 * together, some at a time, while those before are looked at.  Outside an epoch. */
void tree_children_ahead(kiln_txn *txn, uint32_t level, const struct page_ref *children,
                         uint32_t count, uint32_t at);
/* Fetch the page that is meant; on success it is pinned.  Outside an epoch. */
ftk_status tree_page_pin(kiln_txn *txn, struct page_ref ref, uint32_t level, unsigned fetch_flags);
/* The children of a page above the leaves: owned, free with ftk_free.  Outside an epoch. */
ftk_status tree_children_take(kiln_txn *txn, struct page_ref ref, uint32_t level,
                              struct page_ref **children_out, uint32_t *count_out);
/* As tree_each_page for each of these children of a page of that level. */
ftk_status tree_each_below(kiln_txn *txn, uint32_t level, const struct page_ref *children,
                           uint32_t count,
                           ftk_status (*each)(void *context, struct page_ref ref, uint32_t level),
                           void *context);
/* Calls each for every page below and including the one meant, children first. */
ftk_status tree_each_page(kiln_txn *txn, struct page_ref ref, uint32_t level,
                          ftk_status (*each)(void *context, struct page_ref ref, uint32_t level),
                          void *context);
void tree_root_new(kiln_txn *txn, struct tree *tree, const void *key, size_t key_size,
                   const struct node_value *value);

/* ---- engine/tree/tree_cut.c: these log nothing ---- */
/* A scope has been taken back, so the tree is what it was before that.  Its cursors seek again. */
static inline void
tree_restore(struct tree *tree, const struct tree *was)
{
    const uint64_t changes = tree->changes + 1;

    *tree = *was;
    tree->changes = changes;
}
/* Remove every key; or none, when a page cannot be read, or for want of memory. */
ftk_status tree_clear(kiln_txn *txn, struct tree *tree);
/* Likewise all keys in [low, high), or none.  low is below high; it may be empty, but has data.
 * high.data NULL: an open end.  *deleted_out is 0 only if there was no key.  Otherwise it is an
 * estimate unless the caller `counts`, which reads the leaves of the range. */
ftk_status tree_delete_range(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high,
                             bool counts, uint64_t *deleted_out);
/* Free the keys of a detached tree below `high`.  Unless it `reads`, leaves that are not cached are
 * retired as if every snapshot had them, and *freed_out lacks their keys. */
ftk_status tree_free_below(kiln_txn *txn, struct tree *tree, kiln_slice high, bool reads,
                           uint64_t *freed_out);
/* Remove the keys below `high`, which a merge has moved.  Their large values are not retired, and
 * sparse pages are left for the next cut. */
ftk_status tree_cut_below(kiln_txn *txn, struct tree *tree, kiln_slice high, uint64_t *removed_out);
/* Read evicted leaves of a range that will be cut: up to 128, under the last parent of the range.
 * Any transaction.  errors: FTK_NOMEM, and those of reading. */
ftk_status tree_cut_ahead(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high);

/* ---- engine/tree/tree_get.c ---- */
/* Finds the entry, and lends its value if it is small; ref gets the reference to a large one. */
ftk_status tree_get(kiln_txn *txn, const struct tree *tree, const void *key, size_t key_size,
                    uint8_t ref[LARGE_REF_BYTES], struct node_entry *entry_out);
/* A small value where it stands, for the engine's own use: what is lent stays lent.  The caller
 * unpins the page of *run_out or drops its copy, if it has either.  FTK_TOOBIG: it is large. */
ftk_status tree_peek(kiln_txn *txn, const struct tree *tree, kiln_slice key, kiln_slice *value_out,
                     struct lent_run *run_out);
/* What is asked of an entry, and the answer: nothing is lent. */
struct tree_look {
    uint64_t offset; /* of a small value its bytes from here on are copied, */
    void *buffer;    /* here, */
    size_t buffer_size;
    size_t copied; /* so many */
    uint64_t size; /* of the value */
    bool large;
    uint8_t ref[LARGE_REF_BYTES]; /* of a large one */
};
ftk_status tree_look(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                     struct tree_look *look);
/* The same, and the bytes of a large value are copied, too. */
ftk_status tree_value_read(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                           struct tree_look *look);
/* As value_pin, but a value that is not contiguous in the cache is copied.  The caller ends it with
 * lent_run_unpin, or passes it to txn_lend_run. */
ftk_status value_borrow(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out,
                        kiln_slice *value_out);
/* A reader's value, not empty, stays until it is released.  FTK_INVALID: it is not lent. */
ftk_status tree_hold(kiln_txn *txn, kiln_slice value);
ftk_status tree_get_many(kiln_txn *txn, const struct tree *tree, const kiln_slice *keys,
                         size_t count, int (*each)(void *context, size_t index, kiln_slice value),
                         void *context);
/* The same, but `unpack` turns each entry into a borrowed value; run_out->pages 0: in its leaf. */
struct tree_gets {
    const kiln_slice *keys;
    size_t count;
    int (*each)(void *context, size_t index, kiln_slice value);
    void *context;
    ftk_status (*unpack)(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                         const struct node_entry *entry, struct lent_run *run_out,
                         kiln_slice *value_out);
    /* Not 0: a large value of more stored bytes is not read, and is shown with size SIZE_MAX. */
    uint64_t value_bytes_max;
};
ftk_status tree_get_many_with(kiln_txn *txn, const struct tree *tree, const struct tree_gets *gets);
ftk_status tree_range_estimate(kiln_txn *txn, const struct tree *tree, kiln_slice low,
                               kiln_slice high, uint64_t *count_out);

/* ---- engine/tree/tree_points.c ---- */
/* As kiln_range_split; bounds as for tree_delete_range, and the entries have been checked. */
ftk_status tree_points(kiln_txn *txn, const struct tree *tree, kiln_slice low, kiln_slice high,
                       kiln_entries *points);

/* ---- engine/tree/batch_sort.c ---- */
/* Indices of keys in ascending order, equal keys in order of index.  order: count elements;
 * scratch: as many. */
#define batch_item ftk_sort_item
/* Returns true if the keys already ascend strictly.  Each head is then the index. */
bool batch_sort(const kiln_slice *keys, size_t count, struct batch_item *items,
                struct batch_item *scratch);

static inline bool
tree_is_index(const struct tree *tree)
{
    return tree->reserved && (tree->flags & CATALOG_KEYS_ONLY) != 0;
}

/* Every batch visits most leaves of an index's front, so keeping them full would be wasted. */
static inline bool
tree_is_small_front(const struct tree *tree)
{
    return tree->part && tree->height <= 2 && (tree->flags & CATALOG_KEYS_ONLY) != 0;
}

/* ---- engine/tree/tree_ahead.c ---- */
enum { TREE_AHEAD_MAX = 512 };
struct tree_ahead {
    bool change;                     /* lines that a change of the leaf touches are wanted, too */
    uint64_t absent[TREE_AHEAD_MAX]; /* pages to be read */
    uint64_t items[2][TREE_AHEAD_MAX];
    const uint8_t *bodies[TREE_AHEAD_MAX];
    /* Hints for the descents that follow.  A change of the tree may outdate them. */
    size_t leaves;                   /* that the keys go to */
    uint16_t places[TREE_AHEAD_MAX]; /* of each key's leaf in its parent */
};
/*
 * Find the leaves of the next keys (in order, up to TREE_AHEAD_MAX) in a tree that is not empty,
 * and have their lines on the way.  Inside an epoch.  Returns the number of pages that are absent;
 * below those nothing is looked at.
 */
size_t tree_ahead(const kiln_txn *txn, const struct tree *tree, const kiln_slice *keys,
                  const struct batch_item *order, size_t count, struct tree_ahead *ahead);

/* ---- engine/tree/batch_read.c ---- */
struct tree_batch {
    const kiln_slice *keys;
    const struct batch_item *order; /* of them, ascending */
    size_t count;
    struct tree_ahead *ahead; /* room to work in */
};
/* Read the leaves of all these keys, no more than `most`.  Outside an epoch. */
size_t tree_read_leaves_most(const kiln_txn *txn);
ftk_status tree_read_leaves(kiln_txn *txn, const struct tree *tree, const struct tree_batch *batch);

/* ---- engine/tree/tree_walk.c ---- */
/* A writer has come to a leaf that may be marked: inside an epoch, the path is complete. */
void tree_walk_on(kiln_txn *txn, struct tree_walk *walk, const struct tree_path *path);
/* A long scan is at this leaf: `count` of those behind it are read ahead, or as many as can be told
 * and may be; their number.  Inside an epoch; of the path all but its leaf is looked at. */
uint32_t tree_scan_on(kiln_txn *txn, const struct tree_path *path, bool forward, uint64_t count);
/* The same outside an epoch, for scans that run side by side.  The caller starts the reads, because
 * the cache's thread keeps only the last request.  The path has a page above its leaf. */
uint32_t tree_scan_begin(kiln_txn *txn, const struct tree_path *path, bool forward, uint64_t count);
static inline void
tree_walk_look(kiln_txn *txn, const struct tree *tree, const struct tree_path *path)
{
    struct tree_walk *walk = txn_walk(txn, tree);

    walk->seen++;
    if (FTK_UNLIKELY((walk->marks & walk_bit(path->page[path->depth - 1])) != 0))
        tree_walk_on(txn, walk, path);
}

/* ---- engine/tree/tree_gather.c ---- */
enum { TREE_STRAYS_MANY = 16 };
/* Puts that replace are to be gathered, for they would wait. */
bool tree_gathers(const kiln_txn *txn, const struct tree *tree);
/* A small value.  errors: also those of puts before. */
ftk_status tree_gather_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value);
/* Apply what is gathered, if there is anything.  After an error it is still gathered. */
ftk_status tree_gather_apply(kiln_txn *txn);
void tree_gather_drop(kiln_txn *txn);

/* ---- engine/tree/tree_fill.c ---- */
/* The path's leaf has no room for what is put in (source): if the one behind it, on a walk, takes
 * some of its entries it has, and the entry is in.  Positions in the path are stale then. */
bool tree_fill_behind(kiln_txn *txn, struct tree *tree, const struct tree_path *path,
                      const struct node_source *source);
/* An entry is going to be put into the path's leaf, the first on a walk: the leaf that the walk has
 * left fills the one behind it. */
void tree_fill_left(kiln_txn *txn, struct tree *tree, struct tree_path *path);
static inline void
tree_walk_enter(kiln_txn *txn, struct tree *tree, struct tree_path *path)
{
    const struct tree_walk *walk = txn_walk(txn, tree);

    if (FTK_UNLIKELY(walk->leaf != path->page[path->depth - 1]) && walk->leaf != 0 && !path->exact)
        tree_fill_left(txn, tree, path);
}

/* The path to the leaf `back` places in front of the path's, under the same parent, if that is
 * `page` and there. */
bool tree_path_behind(const kiln_txn *txn, const struct tree_path *path, uint32_t back,
                      uint64_t page, struct tree_path *behind_out);
/* Can the parent have another separator at pos? */
bool tree_separator_goes(struct node parent, uint32_t pos, const uint8_t *separator,
                         uint32_t separator_size);
/* The one in front of the path's leaf is another one: it goes there. */
void tree_separator_change(kiln_txn *txn, const struct tree_path *path, const uint8_t *separator,
                           uint32_t separator_size);

/* ---- engine/tree/tree_weave.c ---- */
enum {
    TREE_WEAVE_MIN = 4,      /* fewer keys for a leaf are put one by one */
    TREE_WEAVE_MAX = 256,    /* at a time */
    TREE_REPACK_LEAVES = 12, /* that get keys, at a time */
};
/* Keys in ascending order, all of the path's leaf, are put as far as it has room and they are new:
 * so many, the first.  As for a put of one: inside an epoch, pages prepared. */
uint32_t tree_weave(kiln_txn *txn, struct tree *tree, struct tree_path *path, struct node_new *puts,
                    uint32_t count);

/* Keys in ascending order for the path's leaf and the next ones.  The caller sets the first three
 * fields; the calls below come in their order, within one epoch. */
struct tree_repack {
    const struct node_new *puts;
    void *memory;    /* of node_pack_memory */
    bool replace;    /* a key that is there gets the new value */
    bool crowded;    /* a leaf has no room for its keys */
    uint32_t behind; /* leaves in front of the path's that the walk has passed lately */
    uint32_t leaves; /* from the path's on; the keys of each end at puts_end */
    uint32_t puts_end[TREE_REPACK_LEAVES];
};
/* The first `count` keys go to the path's leaf.  False: it is not to be repacked. */
bool tree_repack_begin(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path,
                       struct tree_repack *repack, uint32_t count);
/* The further keys up to `count` go to the next leaf, which is taken along if it has no room for
 * them.  False: no more leaves are wanted. */
bool tree_repack_extend(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path,
                        struct tree_repack *repack, uint32_t count);
/* So many keys, the first, are put, and the path is stale.  0: nothing has changed. */
uint32_t tree_repack(kiln_txn *txn, struct tree *tree, struct tree_path *path,
                     const struct tree_repack *repack);

/* Neighbours under one parent, from the path's leaf on, become fewer leaves that are full. */
enum { TREE_REFILL_LEAVES = 15 };
struct tree_refill {
    void *memory;      /* of node_pack_memory */
    uint32_t leaves;   /* up to so many; out: so many are replaced */
    uint8_t *last_key; /* NODE_KEY_MAX bytes; out: the first key of the last new leaf */
    uint32_t last_key_size;
};
/* Bytes that a leaf has free for more entries like its own; 0: too few to be worth filling. */
uint32_t tree_leaf_room(struct node leaf);
uint32_t tree_refill_pages(const struct tree *tree); /* to be prepared */
/* Inside an epoch; the path is stale then.  False: no page would be spared, nothing has changed. */
bool tree_refill(kiln_txn *txn, struct tree *tree, struct tree_path *path,
                 struct tree_refill *refill);

/* ---- engine/tree/tree_batch.c: these do log; values are small ---- */
ftk_status tree_delete_many(kiln_txn *txn, struct tree *tree, const kiln_slice *keys, size_t count,
                            uint64_t *deleted_out);
/* The keys in their order, equal ones in that of the batch, and behind them their values: owned,
 * free with ftk_free; the bytes stay where they are. */
ftk_status tree_batch_order(const kiln_slice *keys, const kiln_slice *values, size_t count,
                            kiln_slice **ordered_out);
ftk_status tree_put_many(kiln_txn *txn, struct tree *tree, const kiln_slice *keys,
                         const kiln_slice *values, size_t count, uint32_t flags, size_t *done_out);

/* ---- engine/tree/bulk.c ---- */
ftk_status bulk_begin(kiln_txn *txn, struct tree *tree, struct kiln_bulk **bulk_out);
/* FTK_INVALID: not above the last key. */
ftk_status bulk_check_order(const struct kiln_bulk *bulk, const void *key, size_t key_size);
/* The order has been checked. */
ftk_status bulk_add(struct kiln_bulk *bulk, const void *key, uint32_t key_size,
                    const struct node_value *value);
void bulk_end(struct kiln_bulk *bulk);
void bulk_detach(struct kiln_bulk *bulk); /* its transaction ends: nothing but bulk_free is left */
void bulk_free(struct kiln_bulk *bulk);
/* An error: the builder is as it was. */
ftk_status bulk_abort(struct kiln_bulk *bulk);
kiln_txn *bulk_txn(struct kiln_bulk *bulk);
struct tree *bulk_tree(const struct kiln_bulk *bulk);

/*
 * Read together what is missing of the pages of these keys, in ascending order, that are going to
 * be read or changed one by one; no more than tree_fetch_max, about.  *fetched_out: so many pages
 * were missing.  Outside an epoch.
 */
size_t tree_fetch_max(const kiln_txn *txn);
ftk_status tree_fetch(kiln_txn *txn, const struct tree *tree, const kiln_slice *keys, size_t count,
                      size_t *fetched_out);
/* The same, and then as much again of their large values. */
ftk_status tree_fetch_with_values(kiln_txn *txn, const struct tree *tree, const kiln_slice *keys,
                                  size_t count, size_t *fetched_out);

/* ---- engine/tree/logged.c ---- */

struct value_splice;

/* Where the bytes of a large value come from: memory, the value before it, or calls. */
struct value_source {
    const uint8_t *data;
    const struct value_splice *splice;
    int (*read)(void *context, void *buffer, size_t buffer_size);
    void *context;
};
/* Have the program's function deliver bytes; what it calls cannot change the transaction meanwhile.
 * errors: FTK_CANCELED. */
ftk_status value_source_read(kiln_txn *txn, const struct value_source *source, void *buffer,
                             size_t size);
/* A change and its operation in the log; the key has been checked.  flags: KILN_PUT_*. */
ftk_status logged_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value,
                      uint32_t flags);
/* A put that replaces, where a look has ended; nothing is gathered. */
ftk_status logged_put_at(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value,
                         const struct tree_place *place);
ftk_status logged_put_large(kiln_txn *txn, struct tree *tree, kiln_slice key, uint64_t size,
                            const struct value_source *source, uint32_t flags);
ftk_status logged_delete(kiln_txn *txn, struct tree *tree, kiln_slice key);
ftk_status logged_clear(kiln_txn *txn, struct tree *tree);
/* deleted_out may be NULL, which spares reading the leaves of a large range. */
ftk_status logged_delete_range(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high,
                               uint64_t *deleted_out);
struct logged_batch {
    const kiln_slice *keys, *values;
    size_t count;
    uint32_t flags;
};
ftk_status logged_put_many(kiln_txn *txn, struct tree *tree, const struct logged_batch *batch,
                           size_t *done_out);
ftk_status logged_bulk_add(struct kiln_bulk *bulk, kiln_slice key, kiln_slice value);

/* ---- engine/tree/in_place.c ---- */

/*
 * Change the leaf at the end of the path where it is.  False: nothing happened, copy.  Inside an
 * epoch, pages prepared; put: the flags of the put have been checked.
 */
bool in_place_put(kiln_txn *txn, struct tree *tree, struct tree_path *path, const void *key,
                  uint32_t key_size, const struct node_value *value);
/* The same for new entries that have room.  Keys are not counted. */
bool in_place_weave(kiln_txn *txn, struct tree *tree, const struct tree_path *path,
                    struct node_woven *woven);
bool in_place_delete(kiln_txn *txn, struct tree *tree, struct tree_path *path);
/* A window's way to give its transaction a copy of a leaf: see window_copy. */
bool in_place_copy(kiln_txn *txn, const struct window_leaf *leaf, uint64_t *absent_out);

#endif
