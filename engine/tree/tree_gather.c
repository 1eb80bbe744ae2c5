/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_gather.c -- single puts whose leaves are not in the cache.
 *
 * Who puts keys here and there in a tree larger than the cache waits for the device with each.  A
 * put that replaces needs no answer from the leaf, so after some such waits the puts of a
 * transaction are gathered, and applied together as kiln_put_many does: sorted, with the reads of
 * many leaves under way at a time.
 *
 * 1. Of one tree, and of puts by programs alone.  txn_tree applies what is gathered before anything
 *    else is done, with whatever tree; so do a savepoint, a statement and the commit.  So what is
 *    gathered is the last that the transaction has done, and no operation is taken back, and no
 *    function of the program called, with some before it that are not applied.  While a savepoint
 *    or a cursor is open nothing is gathered.
 * 2. What cannot be applied stays gathered, and is the error of the call that tried; it is applied
 *    in whole the next time, which changes nothing: of two puts of one key the later counts.
 * 3. A full disk is an error of the put itself: near one nothing is gathered.
 */
#include <string.h>

#include "engine/tree/tree.h"
#include "ftk/mem.h"

enum {
    GATHER_KEYS = 1024,
    GATHER_BYTES = 192 << 10,
    GATHER_PART = 32, /* it goes on if a key in so many was missing */
};

struct tree_gather {
    uint32_t count, used;
    kiln_slice keys[GATHER_KEYS], values[GATHER_KEYS];
    uint8_t bytes[GATHER_BYTES];
};

bool
tree_gathers(const kiln_txn *txn, const struct tree *tree)
{
    const struct txn_writer *writer = &txn->writer;

    return txn_walk(txn, tree)->strays >= TREE_STRAYS_MANY && writer->savepoint_count == 0 &&
           writer->mark == NULL && writer->bulks == NULL && txn->cursors == NULL && writer->logs &&
           !txn->db->manual && !tree->reserved && tree->layers == NULL &&
           !space_is_full(txn->db->space);
}

FTK_NOINLINE ftk_status
gathered_apply(kiln_txn *txn)
{
    struct tree_gather *gather = txn->writer.gather;
    struct tree *tree = txn->writer.gathered;
    struct tree_walk *walk;
    uint32_t before;
    size_t done;
    ftk_status rc;

    FTK_ASSERT(txn->write && gather->count > 0 && gather->count <= GATHER_KEYS);
    txn->writer.gathered = NULL; /* a call inside of this one is no other use */
    walk = txn_walk(txn, tree);
    before = walk->missed;
    rc = tree_put_many(txn, tree, gather->keys, gather->values, gather->count, KILN_PUT_REPLACE,
                       &done);
    if (rc != FTK_OK) {
        txn->writer.gathered = tree;
        return rc;
    }
    if (walk->missed - before < gather->count / GATHER_PART)
        walk->strays = 0;
    gather->count = gather->used = 0;
    return FTK_OK;
}

ftk_status
tree_gather_apply(kiln_txn *txn)
{
    return txn->writer.gathered == NULL ? FTK_OK : gathered_apply(txn);
}

void
tree_gather_drop(kiln_txn *txn)
{
    if (txn->writer.gather != NULL)
        txn->writer.gather->count = txn->writer.gather->used = 0;
    txn->writer.gathered = NULL;
}

ftk_status
tree_gather_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value)
{
    struct tree_gather *gather = txn->writer.gather;
    uint8_t *to;
    ftk_status rc;

    FTK_ASSERT(txn->writer.gathered == NULL || txn->writer.gathered == tree);
    FTK_ASSERT(txn->refusal == TXN_FIT && txn->writer.mark == NULL);
    FTK_ASSERT(key.size + value.size <= GATHER_BYTES);
    if (gather == NULL) {
        rc = ftk_alloc(sizeof(*gather), (void **)&gather);
        if (rc != FTK_OK)
            return rc;
        gather->count = gather->used = 0;
        txn->writer.gather = gather;
    }
    if (gather->count == GATHER_KEYS || gather->used + key.size + value.size > GATHER_BYTES) {
        rc = tree_gather_apply(txn);
        if (rc != FTK_OK)
            return rc;
    }
    to = gather->bytes + gather->used;
    memcpy(to, key.data, key.size);
    if (value.size > 0)
        memcpy(to + key.size, value.data, value.size);
    gather->keys[gather->count] = (kiln_slice){to, key.size};
    gather->values[gather->count++] = (kiln_slice){to + key.size, value.size};
    gather->used += (uint32_t)(key.size + value.size);
    txn->writer.gathered = tree;
    return FTK_OK;
}
