/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/lent_copy.h -- borrowed values that are not in the cache in one piece.
 *
 * A compressed value is unpacked, and an encrypted value of several pages is joined, into a *copy*
 * on the heap.  The copy is then borrowed with the guarantees of kiln_get.  A reader's large copy
 * takes the place of a run in engine/txn/lent.h.  All other results of kiln_get are in a ring.
 *
 * Invariants
 * 1. A copy has one reference for each ring slot, run, cursor and hold that has it.  Its bytes do
 *    not change while it has more than one.
 * 2. A reader's ring has its last LENT_COPIES_MAX small values, about 16 pages at most.
 *    A writer's has its last value, of any size.
 */
#ifndef ENGINE_LENT_COPY_H
#define ENGINE_LENT_COPY_H

#include <stddef.h>
#include <stdint.h>

#include "ftk/status.h"

enum { LENT_COPIES_MAX = 64 };

struct lent_copy {
    uint32_t references;
    size_t size, capacity;
    struct lent_copies *owner; /* of the transaction that made it, which it does not outlive */
    alignas(16) uint8_t bytes[];
};

struct lent_copies {
    bool used; /* the transaction has made a copy since it began or was renewed */
    uint32_t next, count;
    struct lent_copy *spare; /* unused memory for the next one; it outlives the transaction */
    struct lent_copy *ring[LENT_COPIES_MAX];
};

/* A copy of `size` undefined bytes, with one reference.  errors: FTK_NOMEM. */
ftk_status lent_copy_new(struct lent_copies *copies, size_t size, struct lent_copy **copy_out);
/* Drop one reference.  With `copies`, the memory may become their spare.  Both may be NULL. */
void lent_copy_drop(struct lent_copies *copies, struct lent_copy *copy);

static inline bool
lent_copy_has(const struct lent_copy *copy, const void *data)
{
    return copy != NULL && (uintptr_t)data - (uintptr_t)copy->bytes < copy->size;
}

/* Move a reference into a ring of `slots`, in the place of the oldest. */
void lent_copies_push(struct lent_copies *copies, uint32_t slots, struct lent_copy *copy);
/* The copy in the ring that contains `data`, or NULL. */
struct lent_copy *lent_copies_find(const struct lent_copies *copies, const void *data);
void lent_copies_end(struct lent_copies *copies);  /* empty the ring */
void lent_copies_free(struct lent_copies *copies); /* free the spare too */

#endif
