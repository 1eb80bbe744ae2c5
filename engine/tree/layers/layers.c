/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/layers/layers.c -- the list of a collection's layers: its memory, and changes of
 * shape.
 */
#include "engine/tree/layers/layers.h"

#include "engine/tree/detached.h"
#include "engine/tree/layers/layers_unsorted.h"
#include "engine/tree/layers/layers_usage.h"
#include "engine/tree/layers/prefix_filter.h"
#include "ftk/mem.h"
#include "ftk/random.h"

enum { SPARE_LAYERS = 2 };

static void
list_add(struct layers **list, struct layers *layers)
{
    layers->prev = NULL;
    layers->next = *list;
    if (layers->next != NULL)
        layers->next->prev = layers;
    *list = layers;
}

static void
list_remove(struct layers **list, const struct layers *layers)
{
    *(layers->prev != NULL ? &layers->prev->next : list) = layers->next;
    if (layers->next != NULL)
        layers->next->prev = layers->prev;
}

static void
list_free(struct layers **list)
{
    while (*list != NULL) {
        struct layers *layers = *list;
        *list = layers->next;
        ftk_free(layers);
    }
}

ftk_status
layers_new(kiln_txn *txn, uint32_t capacity, struct layers **layers_out)
{
    struct layers *layers;
    ftk_status rc = ftk_alloc(sizeof(*layers) + capacity * sizeof(struct layer), (void **)&layers);

    *layers_out = NULL;
    if (rc != FTK_OK)
        return rc;
    *layers = (struct layers){.references = 1, .capacity = capacity, .shape = ++txn->shapes};
    list_add(&txn->layers, layers);
    *layers_out = layers;
    return FTK_OK;
}

void
layers_release(kiln_txn *txn, struct layers *layers)
{
    FTK_ASSERT(layers == NULL || layers->references > 0);
    if (layers == NULL || --layers->references > 0)
        return;
    list_remove(&txn->layers, layers);
    ftk_free(layers);
}

/* The next reader of the same snapshot need not read the rows of these layers again. */
static void
reader_keep(kiln_txn *txn)
{
    layers_forget(txn);
    for (size_t i = 0; i < txn->tree_count; i++) {
        struct tree *tree = txn->trees[i];

        /* After a renewal, a tree that was not used again describes an older snapshot. */
        if (tree->layers != NULL && tree->committed == txn->snapshot.id)
            layers_keep(txn, tree->layers);
    }
}

void
layers_end(kiln_txn *txn)
{
    usage_flush(txn);
    if (txn->db->read_only)
        layers_request(txn);
    sorted_txn_end(txn);
    if (!txn->write && txn->snapshot.id != 0)
        reader_keep(txn);
    list_free(&txn->layers);
}

void
layers_keep(kiln_txn *txn, struct layers *layers)
{
    FTK_ASSERT(layers->references > 0);
    list_remove(&txn->layers, layers);
    list_add(&txn->layers_kept, layers);
    txn->layers_kept_id = txn->snapshot.id;
}

struct layers *
layers_recall(kiln_txn *txn, kiln_coll coll)
{
    struct layers *layers = txn->layers_kept_id == txn->snapshot.id ? txn->layers_kept : NULL;

    while (layers != NULL && layers->items[0].trees[LAYER_PUTS].id != coll)
        layers = layers->next;
    if (layers == NULL)
        return NULL;
    list_remove(&txn->layers_kept, layers);
    list_add(&txn->layers, layers);
    layers->references = 1;
    layers->reshaped = layers->counted = false;
    layers->shape = ++txn->shapes;
    layers->front_bytes = 0;
    for (struct layer *layer = layers->items; layer < layers->items + layers->count; layer++)
        for (uint32_t kind = 0; kind < LAYER_TREES; kind++)
            layer->trees[kind].append_leaf = 0;
    return layers;
}

void
layers_forget(kiln_txn *txn)
{
    list_free(&txn->layers_kept);
}

void
layer_init(const struct tree *tree, struct layer *layer)
{
    const uint8_t flags[LAYER_TREES] = {
        [LAYER_PUTS] = tree->flags & (CATALOG_KEYS_ONLY | CATALOG_U64_KEYS | CATALOG_ALL_SMALL),
        [LAYER_DELETES] = CATALOG_KEYS_ONLY,
        [LAYER_FILTER] = 0,
    };

    *layer = (struct layer){0};
    for (uint32_t kind = 0; kind < LAYER_TREES; kind++) {
        layer->trees[kind].id = tree->id;
        layer->trees[kind].flags = flags[kind] | CATALOG_ALL_SMALL;
        layer->trees[kind].part = true;
    }
}

uint64_t
layers_stamp(kiln_txn *txn)
{
    FTK_ASSERT(txn->write);
    return ftk_random_at(ftk_random_at(0, txn->writer.birth), ++txn->db->merger.stamps) | 1;
}

/* The tree gets a list of its own.  There is no window, whose leaves would point into the old. */
static ftk_status
layers_copy(kiln_txn *txn, struct tree *tree)
{
    struct layers *old = tree->layers, *copy;
    ftk_status rc = layers_new(txn, old->count + SPARE_LAYERS, &copy);

    FTK_ASSERT(txn->window == NULL);
    if (rc != FTK_OK)
        return rc;
    copy->count = old->count;
    copy->reshaped = old->reshaped;
    copy->exact = old->exact;
    copy->counted = old->counted;
    copy->keys = old->keys;
    copy->unchecked = old->unchecked;
    copy->shape = old->shape;
    memcpy(copy->items, old->items, old->count * sizeof(old->items[0]));
    layers_release(txn, old);
    tree->layers = copy;
    return FTK_OK;
}

ftk_status
layers_own(kiln_txn *txn, struct tree *tree)
{
    ftk_status rc = FTK_LIKELY(tree->layers->references == 1) ? FTK_OK : layers_copy(txn, tree);

    FTK_DEBUG_ASSERT(txn->write && tree->height == 0 && tree->layers->count >= 2);
    if (rc == FTK_OK) {
        tree->dirty = true;
        tree->changes++;
    }
    return rc;
}

ftk_status
layers_own_all(kiln_txn *txn, struct tree *tree)
{
    ftk_status rc;

    FTK_TRY(in_place_end(txn));
    FTK_TRY(layers_own(txn, tree));
    tree->layers->shape = ++txn->shapes;
out:
    return rc;
}

ftk_status
layers_reshape(kiln_txn *txn, struct tree *tree)
{
    ftk_status rc;

    FTK_TRY(in_place_end(txn));
    if (tree->layers->count == tree->layers->capacity)
        FTK_TRY(layers_copy(txn, tree));
    FTK_TRY(layers_own_all(txn, tree));
    tree->layers->reshaped = true;
    tree->layers->front_bytes = 0;
out:
    return rc;
}

struct layer *
layers_insert(kiln_txn *txn, struct tree *tree, uint32_t position)
{
    struct layers *layers = tree->layers;
    struct layer *layer = &layers->items[position];

    FTK_ASSERT(position <= layers->count && layers->references == 1 && txn->window == NULL);
    FTK_ASSERT(layers->count < layers->capacity && layers->count < LAYERS_MAX);
    memmove(layer + 1, layer, (layers->count++ - position) * sizeof(*layer));
    layer_init(tree, layer);
    layer->stamp = layers_stamp(txn);
    return layer;
}

/* It is not the base, and a merge of it has no other input. */
static bool
unsorted_is_placed(const struct layer *layer, uint32_t position, uint32_t merge_end)
{
    return position > 0 && (position >= merge_end ||
                            (layer[-1].inputs == 1 && (layer[-1].flags & LAYER_ABSORBS) == 0));
}

/* Merges do not overlap, and none includes the front. */
uint32_t
layers_misplaced(const struct layers *layers)
{
    for (uint32_t i = 0, merge_end = 0; i < layers->count; i++) {
        const struct layer *layer = &layers->items[i];
        const bool filtered = (layer->flags & LAYER_FILTERED) != 0;

        if (layer->inputs > 0 && (i < merge_end || i + layer->inputs + 1 >= layers->count))
            return i;
        if ((layer->flags & LAYER_ABSORBS) != 0 && (i > 0 || layer->inputs == 0 || filtered))
            return i;
        if (layer_is_unsorted(layer) ? !unsorted_is_placed(layer, i, merge_end)
                                     : !filtered && layer->trees[LAYER_FILTER].height > 0)
            return i;
        if (i + 1 == layers->count && layer->flags != 0)
            return i;
        if (layer->inputs > 0)
            merge_end = i + 1 + layer->inputs;
    }
    return LAYERS_MAX;
}

/* Move the pages of one tree to another, which is empty. */
static void
pages_move(struct tree *to, struct tree *from)
{
    FTK_ASSERT(to->height == 0);
    to->root = from->root;
    to->height = from->height;
    to->keys = from->keys;
    to->flags &= from->flags | (uint8_t)~CATALOG_ALL_SMALL;
    to->flags |= from->flags & CATALOG_UNCOUNTED;
    from->root = (struct page_ref){0};
    from->height = 0;
    tree_count_set(from, 0);
    to->append_leaf = from->append_leaf = 0;
    to->dirty = from->dirty = true;
    to->changes++;
    from->changes++;
}

ftk_status
layers_start(kiln_txn *txn, struct tree *tree, uint64_t base_bytes)
{
    struct layers *layers;
    ftk_status rc;

    FTK_ASSERT(tree->layers == NULL && !tree->part && !tree->building);
    FTK_TRY(in_place_end(txn));
    FTK_TRY(tree_count_abandon(txn, tree));
    FTK_TRY(layers_new(txn, 2 + SPARE_LAYERS, &layers));
    layers->reshaped = true;
    layers->exact = tree_is_counted(tree);
    layers->keys = tree->keys;
    tree->layers = layers;
    layers_insert(txn, tree, 0)->bytes = base_bytes;
    (void)layers_insert(txn, tree, 1);
    pages_move(&layers->items[0].trees[LAYER_PUTS], tree);
    prefix_filters_drop(txn->db, tree->id);
out:
    return rc;
}

void
layers_stop(kiln_txn *txn, struct tree *tree)
{
    FTK_ASSERT(tree->layers->references == 1 && txn->window == NULL);
    for (uint32_t part = 1; tree_part(tree, part) != NULL; part++)
        FTK_ASSERT(tree_part(tree, part)->height == 0);
    pages_move(tree, &tree->layers->items[0].trees[LAYER_PUTS]);
    if (!tree_is_counted(tree) && tree->layers->exact)
        tree_count_set(tree, tree->layers->keys);
    if (!tree_is_counted(tree)) /* the collection takes over a layer's estimate */
        atomic_store(&txn->db->detached.estimated, txn->writer.birth);
    layers_release(txn, tree->layers);
    tree->layers = NULL;
    sorted_forget(txn->db, tree->id);
    prefix_filters_drop(txn->db, tree->id);
}

ftk_status
layers_change(kiln_txn *txn, struct tree *tree,
              ftk_status (*change)(kiln_txn *txn, struct tree *tree, void *context), void *context)
{
    struct layers *was = tree->layers;
    const bool was_dirty = tree->dirty;
    struct detached_scope scope;
    ftk_status rc;

    FTK_ASSERT(txn->write && !tree->part);
    was->references++; /* so that the change gets a copy */
    FTK_TRY(layers_reshape(txn, tree));
    detached_scope_begin(txn, &scope);
    rc = change(txn, tree, context);
    if (rc == FTK_OK)
        rc = txn_check_ended(txn);
    FTK_ASSERT(tree->layers != was && tree->layers->references == 1);
    FTK_ASSERT(rc != FTK_OK || layers_misplaced(tree->layers) == LAYERS_MAX);
    detached_scope_end(txn, &scope, rc);
out:
    layers_release(txn, rc == FTK_OK ? was : tree->layers);
    if (rc != FTK_OK) {
        tree->layers = was;
        tree->dirty = was_dirty;
    }
    return rc;
}

ftk_status
tree_part_own(kiln_txn *txn, struct tree *tree, uint32_t part, struct tree **part_out)
{
    struct layer *layer;
    ftk_status rc = FTK_OK;

    *part_out = tree;
    if (tree_part(tree, part) == NULL)
        return FTK_ANSWER(FTK_NOTFOUND, "the layer has been merged");
    if (tree->layers == NULL)
        goto out;
    FTK_TRY(layers_reshape(txn, tree));
    layer = &tree->layers->items[part / LAYER_TREES];
    layer->stamp = layers_stamp(txn); /* a piece may name its large values */
    *part_out = &layer->trees[part % LAYER_TREES];
out:
    return rc;
}
