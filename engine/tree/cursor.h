/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/cursor.h -- a position in a tree.
 *
 * Invariants
 * 1. A positioned cursor pins its leaf; key and value of its item stay readable until it moves.
 *    After a step that failed, a rollback or a renewal it is known by its key alone, and pins
 *    nothing.
 * 2. path[] is valid while the tree's `changes` is what it was; then the cursor finds its place
 *    again by its key.  That is in cursor->key while `keyed`, which a cursor of a write transaction
 *    always is; a snapshot's cursor reads it from its leaf when it is about to need it.
 * 3. An unpositioned cursor pins nothing.
 * 4. A cursor with a handle (engine/tree/cursor_handle.h) is freed when its transaction ends.  One
 *    without stays until it is closed: its txn is NULL, and nothing else of it may be used.
 */
#ifndef ENGINE_CURSOR_H
#define ENGINE_CURSOR_H

#include "engine/tree/tree.h"

/* What a scan has asked for of large values. */
struct cursor_values {
    uint64_t leaf; /* where the last one was */
    uint32_t pos;
    bool backward;
    uint32_t window;  /* so many the last batch could have, */
    uint32_t batched; /* so many it had, */
    uint64_t asked;   /* and so many were asked for since */
    uint32_t streak;  /* of consecutive entries, the last one included */
    bool missed;      /* one of the streak was not cached */
};

struct kiln_cursor {
    kiln_txn *txn; /* NULL: it has ended */
    struct tree *tree;
    kiln_cursor *next, *prev; /* of the transaction's cursors; the newest is first */
    kiln_cursor *handle;      /* NULL: only the engine uses it */
    void *owner;              /* a record or index cursor that shares the handle; may be NULL */
    void (*owner_free)(void *owner);
    uint32_t flags;
    bool positioned;
    bool keyed;    /* invariant 2 */
    bool plain;    /* positioned, in a reader, with a leaf below `high`: next checks nothing */
    bool sought;   /* by a seek, and not moved since */
    bool deleted;  /* the item was deleted: key is its key, next gives the following one */
    bool renewed;  /* its transaction was, or has ended: a look at both before it moves */
    bool scanning; /* it goes forward through a snapshot: items ahead are prefetched */
    uint64_t changes;
    struct tree_path path;
    uint64_t pinned;     /* leaf, 0: none */
    struct node leaf;    /* where that lies */
    uint32_t leaf_count; /* its items */
    uint32_t item_lines; /* cache lines that one of them touches, about */
    uint64_t next_leaf;  /* the one behind it, until its first items are prefetched; 0: none */
    uint64_t held_first; /* run of a large value, 0: none */
    uint64_t held_count;
    const void *held_data;
    struct lent_copy *held_copy; /* in place of the run's pins; may be NULL */
    /* The last compressed value that it has unpacked, and then its key: engine/compress. */
    struct lent_copy *unpacked;
    size_t unpacked_key_size;
    uint64_t unpacked_changes; /* of the tree at that time */
    struct layers_scan *scan;  /* for a collection with layers; may be NULL, or out of date */
    struct cursor_values values;
    uint64_t ahead_page; /* parent whose children are being read ahead, and how far */
    uint32_t ahead_pos;
    uint32_t scanned; /* leaves, one after the other */
    uint32_t scan_on; /* when it is so many, more are read ahead */
    /* engine/tree/cursor_ahead.h */
    uint32_t leaves_passed;   /* since the last seek */
    bool leaves_missed;       /* a leaf since then was not cached */
    uint32_t scale;           /* of a run: its collection has so many times its keys; otherwise 0 */
    const kiln_cursor *outer; /* of a run: the cursor that has the bounds; may be NULL */
    uint32_t key_size;
    uint64_t prefix_page; /* whose prefix key[] begins with, 0: unknown */
    uint8_t key[NODE_KEY_BUFFER];
    uint32_t low_size, high_size;
    bool has_low, has_high;
    uint8_t low[NODE_KEY_MAX], high[NODE_KEY_MAX + 1];
};

ftk_status cursor_open_tree(kiln_txn *txn, struct tree *tree, uint32_t flags,
                            kiln_cursor **cursor_out);
void cursor_close(kiln_cursor *cursor);
void cursor_detach(kiln_cursor *cursor); /* its transaction ends */
void cursor_unposition(kiln_cursor *cursor);
/* Its pages are about to go, by a rollback or a renewal: it keeps its place by its key. */
void cursor_let_go(kiln_cursor *cursor);
/* The cursor whose leaf and path have the item: this one, or one in a layer.  After cursor_item. */
const kiln_cursor *cursor_source(const kiln_cursor *cursor);
ftk_status cursor_first(kiln_cursor *cursor);
ftk_status cursor_last(kiln_cursor *cursor);
ftk_status cursor_next(kiln_cursor *cursor);
ftk_status cursor_prev(kiln_cursor *cursor);
/* From an item of a tree that has not changed since, to the first item of the next leaf. */
ftk_status cursor_next_leaf(kiln_cursor *cursor);
ftk_status cursor_seek(kiln_cursor *cursor, const void *key, size_t key_size);
ftk_status cursor_seek_before(kiln_cursor *cursor, const void *key, size_t key_size);
ftk_status cursor_item(kiln_cursor *cursor, kiln_slice *key_out, kiln_slice *value_out);
/* The entry of the item as it is stored, borrowed until the cursor moves.  After cursor_item. */
void cursor_entry(const kiln_cursor *cursor, struct node_entry *entry_out);
/* The value of this large entry is about to be read: a scan reads the next ones with it. */
void cursor_value_ahead(kiln_cursor *cursor, const uint8_t *ref);
/* Get the size of the item's value, and copy it if it has at most look->buffer_size bytes. */
typedef ftk_status cursor_value_copy(kiln_cursor *cursor, kiln_slice key, struct tree_look *look);
/* As kiln_cursor_next_many; the entries have been checked.  copy NULL: values are as stored. */
ftk_status cursor_many(kiln_cursor *cursor, bool forward, kiln_entries *entries,
                       cursor_value_copy *copy);
/* The copy (engine/txn/lent_copy.h) that contains `data`, if the transaction or one of its cursors
 * has one, or holds `data` with this size.  Otherwise NULL. */
struct lent_copy *txn_copy_find(const kiln_txn *txn, const void *data, size_t size);
/* The leaf or run with this page, if a cursor of the transaction pins it. */
bool cursors_lend(const kiln_txn *txn, uint64_t page, struct lent_run *run_out);
ftk_status cursor_bounds(kiln_cursor *cursor, kiln_slice low, kiln_slice high);

#endif
