/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/detached.h -- trees that have left their collection, and wait to be freed.
 *
 * A range delete, a clear or a drop frees only a few pages at once.  Otherwise it *detaches* them:
 * each run of subtrees gets a root of its own, and a row in the catalog.  The steps of
 * engine/maintain/detached_free.h then cut those trees from the left, until they are gone.
 *
 *           [a f k p u]                  [a u]            row 7: [f k p]
 *           /  | | |  \       -->        /   \                    | | |
 *          A   F K P   U                A'    U'                  F K P
 *
 * Invariants
 * 1. A detached tree is a valid tree, and its pages are live.  So checkpoints, backups, rollbacks
 *    and the integrity check treat it as any other tree that the catalog names.
 * 2. It owns its large values, and their pieces count in the slab table.
 * 3. Its number of keys is not known.  Its *owner* may still count them (tree_count.h).
 * 4. Rows are not logged.  A replay and each replica detach and free their own pages.
 * 5. No page of a detached tree has changed since its row's birth, except on its left edge.
 */
#ifndef ENGINE_DETACHED_H
#define ENGINE_DETACHED_H

#include "engine/tree/tree.h"

/* The number of a detached tree where a collection's is expected.  No collection gets it. */
#define DETACHED_COLL UINT32_MAX

struct detached {
    uint64_t number;   /* of its row; a later one has a higher number */
    uint64_t birth;    /* snapshots before this one may have its pages in a collection */
    kiln_coll owner;   /* 0: none */
    uint64_t estimate; /* in an owner's first row: of the keys in all its rows */
    struct tree tree;
};

/* A scope in which trees may be detached.  It covers the catalog, which gets their rows. */
struct detached_scope {
    struct txn_scope pages;
    struct tree catalog;
};

void detached_scope_begin(kiln_txn *txn, struct detached_scope *scope_out);
/* Keep the scope's changes if `status` is FTK_OK, and else take them back. */
void detached_scope_end(kiln_txn *txn, const struct detached_scope *scope, ftk_status status);

/* Give a row to the pages under `root`, which are leaving `from`.  Inside a scope.
 * errors: those of a put. */
ftk_status detached_add(kiln_txn *txn, const struct tree *from, kiln_coll owner,
                        struct page_ref root, uint32_t height);
/* The first row with a number above `after`.  errors: FTK_NOTFOUND, FTK_CORRUPT (the number is then
 * set if the row is malformed), and those of reading. */
ftk_status detached_next(kiln_txn *txn, uint64_t after, struct detached *row_out);
/* The same, among the rows of one owner. */
ftk_status detached_next_of(kiln_txn *txn, kiln_coll owner, uint64_t after,
                            struct detached *row_out);
/* No row keeps this owner; or all do, after an error.  errors: those of reading and of a put. */
ftk_status detached_disown(kiln_txn *txn, kiln_coll owner);
/* Write a row whose tree has been cut, or remove it if that is empty.  errors: those of a put. */
ftk_status detached_store(kiln_txn *txn, const struct detached *row);
/* The commit's snapshot has its id.  See that the trees which it has detached are freed. */
void detached_commit(kiln_txn *txn);

/* A snapshot may have rows that no step has seen, or a count waits to be stored.  Any thread. */
static inline bool
detached_is_due(const kiln_db *db)
{
    return atomic_load(&db->detached.newest) > atomic_load(&db->detached.freed) ||
           atomic_load(&db->detached.counted);
}

#endif
