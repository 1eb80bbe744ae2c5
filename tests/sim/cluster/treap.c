/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/treap.c -- the tree of the memory backend.
 *
 * 1. A node is changed only by who reaches it over nodes with one reference each (`own`).
 * 2. Items never change, and copies of a node share theirs, so a large value is not copied.
 * 3. References are given up with release order and found to be the last with acquire order: what
 *    another thread has read of a node happens before the node is changed or freed.
 *
 * Recursion is as deep as the tree: about 3 log2(n), whatever the keys are.
 */
#include <stdatomic.h>
#include <string.h>

#include "ftk/mem.h"
#include "replication/store/store_internal.h"
#include "tests/sim/cluster/treap_internal.h"

struct item {
    _Atomic uint32_t references;
    uint32_t key_size, value_size;
    uint8_t bytes[]; /* the key, then the value */
};

struct treap {
    _Atomic uint32_t references;
    uint32_t priority;      /* no child's is higher */
    struct treap *child[2]; /* lower keys, higher keys */
    struct item *item;
};

static struct ftk_span
item_value(const struct item *item)
{
    return (struct ftk_span){item->bytes + item->key_size, item->value_size};
}

static void
item_release(struct item *item)
{
    if (item != NULL && atomic_fetch_sub_explicit(&item->references, 1, memory_order_acq_rel) == 1)
        ftk_free(item);
}

/* Below 0: the key lies before the node's. */
static int
compare(struct ftk_span key, const struct treap *node)
{
    return ftk_bytes_compare(key.bytes, key.size, node->item->bytes, node->item->key_size);
}

struct treap *
treap__retain(struct treap *root)
{
    if (root != NULL)
        atomic_fetch_add_explicit(&root->references, 1, memory_order_relaxed);
    return root;
}

void
treap__release(struct treap *root)
{
    while (root != NULL &&
           atomic_fetch_sub_explicit(&root->references, 1, memory_order_acq_rel) == 1) {
        struct treap *higher = root->child[1];

        treap__release(root->child[0]);
        item_release(root->item);
        ftk_free(root);
        root = higher;
    }
}

struct ftk_span
treap__get(const struct treap *root, struct ftk_span key)
{
    while (root != NULL) {
        int order = compare(key, root);

        if (order == 0)
            return item_value(root->item);
        root = root->child[order > 0];
    }
    return (struct ftk_span){NULL, 0};
}

bool
treap__scan(const struct treap *root, const struct store_range *range, store_each each,
            void *context)
{
    while (root != NULL) {
        const struct item *item = root->item;

        if (compare(range->low, root) > 0) {
            root = root->child[1];
        } else if (range->high.bytes != NULL && compare(range->high, root) <= 0) {
            root = root->child[0];
        } else {
            if (!treap__scan(root->child[range->descending], range, each, context) ||
                !each(context, (struct ftk_span){item->bytes, item->key_size},
                      range->keys_only ? store__empty() : item_value(item)))
                return false;
            root = root->child[!range->descending];
        }
    }
    return true;
}

/* Make *link, which is the caller's, the only reference to its node. */
static ftk_status
own(struct treap **link)
{
    struct treap *node = *link, *copy;
    ftk_status rc;

    if (atomic_load_explicit(&node->references, memory_order_acquire) == 1)
        return FTK_OK;
    FTK_TRY(ftk_alloc(sizeof(*copy), (void **)&copy));
    atomic_init(&copy->references, 1);
    copy->priority = node->priority;
    copy->child[0] = treap__retain(node->child[0]);
    copy->child[1] = treap__retain(node->child[1]);
    copy->item = node->item;
    atomic_fetch_add_explicit(&copy->item->references, 1, memory_order_relaxed);
    *link = copy;
    treap__release(node);
out:
    return rc;
}

/* The child on `side` takes the place of the node; both are owned. */
static void
rotate(struct treap **link, bool side)
{
    struct treap *node = *link, *child = node->child[side];

    node->child[side] = child->child[!side];
    child->child[!side] = node;
    *link = child;
}

/* The item is moved. */
static ftk_status
insert(struct treap **link, struct item *item, uint32_t priority, bool *added_out)
{
    ftk_status rc;
    int order;

    if (*link == NULL) {
        FTK_TRY(FTK_NEW(link));
        atomic_init(&(*link)->references, 1);
        (*link)->priority = priority;
        (*link)->item = item;
        *added_out = true;
        goto out;
    }
    FTK_TRY(own(link));
    order = compare((struct ftk_span){item->bytes, item->key_size}, *link);
    if (order == 0) {
        item_release((*link)->item);
        (*link)->item = item;
        goto out;
    }
    FTK_TRY(insert(&(*link)->child[order > 0], item, priority, added_out));
    if ((*link)->child[order > 0]->priority > (*link)->priority)
        rotate(link, order > 0);
out:
    return rc;
}

ftk_status
treap__put(struct treap **root, struct ftk_span key, struct ftk_span value, uint32_t priority,
           bool *added_out)
{
    struct item *item = NULL;
    ftk_status rc;

    FTK_ASSERT(key.size <= STORE_KEY_MAX && value.size <= STORE_VALUE_MAX);
    *added_out = false;
    FTK_TRY(ftk_alloc(sizeof(*item) + key.size + value.size, (void **)&item));
    atomic_init(&item->references, 1);
    item->key_size = (uint32_t)key.size;
    item->value_size = (uint32_t)value.size;
    if (key.size > 0)
        memcpy(item->bytes, key.bytes, key.size);
    if (value.size > 0)
        memcpy(item->bytes + key.size, value.bytes, value.size);
    FTK_TRY(insert(root, item, priority, added_out));
    item = NULL;
out:
    ftk_free(item);
    return rc;
}

ftk_status
treap__remove(struct treap **root, struct ftk_span key)
{
    struct treap **link = root, *node;
    ftk_status rc = FTK_OK;
    int order;

    for (;; link = &(*link)->child[order > 0]) {
        FTK_ASSERT(*link != NULL);
        order = compare(key, *link);
        FTK_TRY(own(link));
        if (order == 0)
            break;
    }
    node = *link;
    while (node->child[0] != NULL && node->child[1] != NULL) {
        bool side = node->child[1]->priority > node->child[0]->priority;

        FTK_TRY(own(&node->child[side]));
        rotate(link, side);
        link = &(*link)->child[!side];
    }
    *link = treap__retain(node->child[node->child[0] == NULL]);
    treap__release(node);
out:
    return rc;
}
