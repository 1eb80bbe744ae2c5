/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/walk.h -- where the writers of a collection are.
 *
 * Who puts keys in order goes on where the transaction before him ended, so this belongs to the
 * database and not to a transaction.  It says how a full leaf is split, and which leaves are read
 * before they are asked for (engine/tree/tree_walk.c).  All of it is advice: a page that has become
 * another one, after an abort or for a collection that has the same place, costs time alone.
 *
 * Who holds the writer's turn looks at it and changes it, inside an epoch; beside an open window
 * whoever holds the window's mutex.
 */
#ifndef ENGINE_WALK_H
#define ENGINE_WALK_H

#include "kiln.h"

struct tree_walk {
    kiln_coll coll;
    bool down;          /* the last leaf was split in front of a descending run */
    bool repacked;      /* by the last batch, which ended between old keys */
    uint32_t pos;       /* of the last insert, or WALK_POS_FRONT, */
    uint64_t leaf;      /* in this leaf; 0: not known */
    uint64_t behind[2]; /* the leaf of the inserts before those, and the one before that */

    uint32_t seen;    /* operations on the tree, but for those in a leaf that a batch is in */
    uint32_t strays;  /* misses in a row, each some operations behind the last, that are no walk */
    uint32_t strayed; /* `seen` at the last one */
    uint32_t missed;  /* leaves that batches found missing */

    uint64_t mark;    /* who comes to this leaf has more read ahead; 0: nobody */
    uint64_t last;    /* the last leaf that was missing, or that was marked; or WALK_GONE */
    uint32_t window;  /* so many leaves beyond it have been asked for */
    uint32_t removed; /* entries, since the writer came to `last` */
};

enum { DB_WALKS = 64 };
#define WALK_GONE UINT64_MAX      /* deletes have emptied that leaf */
#define WALK_POS_FRONT UINT32_MAX /* in front of the first entry: pos + 1 is where a run goes on */

/* A collection shares its place with others: of those that are written in turns each begins anew.
 * The catalog has number 0. */
static inline struct tree_walk *
tree_walk_at(struct tree_walk walks[DB_WALKS], kiln_coll coll)
{
    struct tree_walk *walk = &walks[coll % DB_WALKS];

    if (walk->coll != coll)
        *walk = (struct tree_walk){.coll = coll};
    return walk;
}

/* A leaf has another number. */
static inline void
tree_walk_moved(struct tree_walk *walk, uint64_t from, uint64_t to)
{
    if (walk->leaf == from)
        walk->leaf = to;
    for (int i = 0; i < 2; i++)
        if (walk->behind[i] == from)
            walk->behind[i] = to;
    if (walk->last == from)
        walk->last = to;
}

/* A leaf has left the tree; heir: the one that has its entries now, or WALK_GONE. */
static inline void
tree_walk_gone(struct tree_walk *walk, uint64_t leaf, uint64_t heir)
{
    if (walk->last == leaf)
        walk->last = heir;
    if (walk->mark == leaf)
        walk->mark = heir;
}

/* An entry was put into a leaf. */
static inline void
tree_walk_put(struct tree_walk *walk, uint64_t leaf, uint32_t pos)
{
    if (walk->leaf != leaf) {
        walk->behind[1] = walk->behind[0];
        walk->behind[0] = walk->leaf;
        walk->leaf = leaf;
    }
    walk->pos = pos;
}

#endif
