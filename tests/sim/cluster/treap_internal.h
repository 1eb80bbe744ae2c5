/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/treap_internal.h -- an ordered map of byte strings whose versions share their
 * nodes: a treap (Seidel and Aragon, Randomized Search Trees, 1996) with path copying.
 *
 * A version is a counted reference to a root; NULL is the empty one.  A change copies the nodes on
 * its way that others refer to as well, and changes the rest in place.  So each version belongs to
 * one thread at a time, and different versions need no lock between them.
 */
#ifndef REPLICATION_TREAP_INTERNAL_H
#define REPLICATION_TREAP_INTERNAL_H

#include "replication/store/store.h"

struct treap;

struct treap *treap__retain(struct treap *root);
void treap__release(struct treap *root);

/* bytes is NULL for an absent key.  Borrowed until the version is changed or released. */
struct ftk_span treap__get(const struct treap *root, struct ftk_span key);
/* false: `each` has stopped it. */
bool treap__scan(const struct treap *root, const struct store_range *range, store_each each,
                 void *context);

/* `priority` is a random number.  errors: FTK_NOMEM (the items are as they were). */
ftk_status treap__put(struct treap **root, struct ftk_span key, struct ftk_span value,
                      uint32_t priority, bool *added_out);
/* The key must be there.  errors: FTK_NOMEM (the items are as they were). */
ftk_status treap__remove(struct treap **root, struct ftk_span key);

#endif
