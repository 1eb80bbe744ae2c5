/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/layers/layers_read.c -- lookups, counts and estimates in a collection with layers. */
#include "engine/tree/layers/layers_scan.h"
#include "engine/tree/layers/layers_unsorted.h"
#include "engine/tree/layers/layers_usage.h"
#include "engine/tree/tree_excerpt.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"

enum {
    COUNTED_KEYS_MAX = 1024, /* a smaller estimate is replaced by the count */
    POLLED_KEYS = 65536,     /* a count can be interrupted so often */
};

static kiln_coll
coll_of(const struct layers *layers)
{
    return layers->items[0].trees[LAYER_PUTS].id;
}

/* ---- one key --------------------------------------------------------------------------------- */

struct lookup {
    kiln_slice key;
    struct tree_excerpt *excerpt; /* NULL: the leaves themselves are needed */
};

/* Inside an epoch if *found_out. */
static ftk_status
run_descend(kiln_txn *txn, const struct tree *run, struct lookup lookup, struct tree_path *path,
            bool *found_out)
{
    ftk_status rc;

    *found_out = false;
    if (run->height == 0)
        return FTK_OK;
    rc = tree_lookup(txn, run, lookup.key, lookup.excerpt, path);
    *found_out = rc == FTK_OK && path->exact;
    if (rc == FTK_OK && !path->exact)
        txn_leave(txn);
    return rc;
}

/* The path of a key that is found leads to a chunk, which has the same empty value. */
static ftk_status
unsorted_descend(kiln_txn *txn, const struct layers *layers, uint32_t position, kiln_slice key,
                 struct tree_path *path, bool *found_out)
{
    ftk_status rc = unsorted_contains(txn, layers, position, key, found_out);

    FTK_ASSERT(layer_is_unsorted(&layers->items[position]) && position > 0);
    if (*found_out)
        rc = tree_descend_edge(txn, &layers->items[position].trees[LAYER_CHUNKS], false, 0, path);
    path->exact = *found_out = *found_out && rc == FTK_OK;
    return rc;
}

/* In the oldest `count` layers.  Inside an epoch if *found_out. */
static ftk_status
visible_descend(kiln_txn *txn, const struct layers *layers, uint32_t count, struct lookup lookup,
                struct tree_path *path, bool *found_out)
{
    const kiln_slice key = lookup.key;
    const bool samples = count < layers->count; /* for a merge */
    const uint64_t misses = txn->misses;
    uint64_t searches = 0;
    bool maybe, deleted = false;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(count <= layers->count);
    *found_out = false;
    while (count-- > 0 && !*found_out && !deleted) {
        const struct layer *layer = &layers->items[count];

        searches += count > 0 ? 1u + (layer->trees[LAYER_DELETES].height > 0) : 0;
        if (FTK_UNLIKELY(layer_is_unsorted(layer))) {
            FTK_TRY(unsorted_descend(txn, layers, count, key, path, found_out));
            continue;
        }
        FTK_TRY(filter_test(txn, layer, key, &maybe));
        if (!maybe)
            continue;
        FTK_TRY(run_descend(txn, &layer->trees[LAYER_PUTS], lookup, path, found_out));
        if (!*found_out)
            FTK_TRY(run_descend(txn, &layer->trees[LAYER_DELETES], lookup, path, &deleted));
    }
    if (deleted)
        txn_leave(txn);
    if (!samples) {
        usage_flag_set(&usage_of(txn, coll_of(layers))->searched);
        usage_note_waits(txn, coll_of(layers), misses);
        usage_charge(txn, coll_of(layers),
                     searches * COST_SEARCH_NS + usage_misses_ns(txn, misses));
    }
out:
    return rc;
}

ftk_status
layers_lookup(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_excerpt *excerpt,
              struct tree_path *path)
{
    const struct lookup lookup = {key, excerpt};
    bool found;
    ftk_status rc = visible_descend(txn, tree->layers, tree->layers->count, lookup, path, &found);

    return rc != FTK_OK || found ? rc : FTK_ANSWER(FTK_NOTFOUND, "no such key");
}

ftk_status
layers_descend(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_path *path)
{
    return layers_lookup(txn, tree, key, NULL, path);
}

ftk_status
layers_contain(kiln_txn *txn, const struct layers *layers, uint32_t count, kiln_slice key,
               bool *found_out)
{
    struct tree_path path;
    ftk_status rc =
        visible_descend(txn, layers, count, (struct lookup){key, NULL}, &path, found_out);

    if (*found_out)
        txn_leave(txn);
    return rc;
}

/* ---- reading the pages of many keys together ------------------------------------------------- */

struct fetch {
    struct batch_item order[2 * TREE_AHEAD_MAX];
    kiln_slice keys[TREE_AHEAD_MAX], passed[TREE_AHEAD_MAX];
    size_t count, fetched;
};

static ftk_status
layer_fetch(kiln_txn *txn, const struct layer *layer, struct fetch *fetch)
{
    size_t passed = 0, fetched;
    ftk_status rc;

    FTK_ASSERT(fetch->count <= TREE_AHEAD_MAX);
    FTK_TRY(tree_fetch(txn, &layer->trees[LAYER_FILTER], fetch->keys, fetch->count, &fetched));
    fetch->fetched += fetched;
    for (size_t i = 0; i < fetch->count; i++) {
        bool maybe;
        FTK_TRY(filter_test(txn, layer, fetch->keys[i], &maybe));
        if (maybe)
            fetch->passed[passed++] = fetch->keys[i];
    }
    for (uint32_t kind = LAYER_PUTS; kind <= LAYER_DELETES && passed > 0; kind++) {
        FTK_TRY(tree_fetch(txn, &layer->trees[kind], fetch->passed, passed, &fetched));
        fetch->fetched += fetched;
    }
out:
    return rc;
}

ftk_status
layers_fetch(kiln_txn *txn, const struct tree *tree, const kiln_slice *keys, size_t count,
             size_t *fetched_out)
{
    const size_t most = tree_fetch_max(txn);
    struct fetch *fetch = NULL;
    ftk_status rc;

    *fetched_out = 0;
    FTK_TRY(ftk_alloc(sizeof(*fetch), (void **)&fetch));
    fetch->fetched = 0;
    for (size_t at = 0; at < count && fetch->fetched < most; at += fetch->count) {
        fetch->count = count - at < TREE_AHEAD_MAX ? count - at : TREE_AHEAD_MAX;
        batch_sort(keys + at, fetch->count, fetch->order, fetch->order + TREE_AHEAD_MAX);
        for (size_t i = 0; i < fetch->count; i++)
            fetch->keys[i] = keys[at + fetch->order[i].index];
        for (uint32_t i = tree->layers->count; i-- > 0 && fetch->fetched < most;)
            FTK_TRY(layer_fetch(txn, &tree->layers->items[i], fetch));
    }
    *fetched_out = fetch->fetched;
out:
    ftk_free(fetch);
    return rc;
}

struct search {
    kiln_slice keys[TREE_AHEAD_MAX];
    uint32_t indexes[TREE_AHEAD_MAX]; /* of those in the caller's array */
    bool hidden[TREE_AHEAD_MAX];      /* a newer layer than that of its put deletes the key */
};

/* Search the layer's puts for the keys that are not found yet, or its deletes for the others. */
static ftk_status
run_search(kiln_txn *txn, const struct layer *layer, uint32_t kind, const struct logged_batch *all,
           struct search *search, bool *found)
{
    size_t count = 0, passed = 0, fetched;
    struct tree_path path;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(kind == LAYER_PUTS || kind == LAYER_DELETES);
    for (uint32_t i = 0; i < all->count && layer->trees[kind].height > 0; i++) {
        search->indexes[count] = i;
        search->keys[count] = all->keys[i];
        count += found[i] == (kind == LAYER_DELETES) && !search->hidden[i];
    }
    if (count == 0)
        goto out;
    FTK_TRY(tree_fetch(txn, &layer->trees[LAYER_FILTER], search->keys, count, &fetched));
    for (size_t i = 0; i < count; i++) {
        bool maybe;

        FTK_TRY(filter_test(txn, layer, search->keys[i], &maybe));
        search->indexes[passed] = search->indexes[i];
        search->keys[passed] = search->keys[i];
        passed += maybe;
    }
    for (size_t i = 0, ahead = 0; i < passed; i++) {
        const uint64_t misses = txn->misses;
        bool *hit =
            kind == LAYER_PUTS ? &found[search->indexes[i]] : &search->hidden[search->indexes[i]];

        FTK_TRY(run_descend(txn, &layer->trees[kind], (struct lookup){search->keys[i], NULL}, &path,
                            hit));
        if (*hit)
            txn_leave(txn);
        if (txn->misses == misses || i < ahead)
            continue;
        ahead = passed - i < tree_fetch_max(txn) ? passed : i + tree_fetch_max(txn);
        FTK_TRY(tree_fetch(txn, &layer->trees[kind], search->keys + i, ahead - i, &fetched));
    }
out:
    return rc;
}

/* A key with a put, and no delete in a newer layer, is visible.  So most keys are not looked up in
 * the puts of the newer layers, which are much larger than their deletes. */
ftk_status
layers_contain_many(kiln_txn *txn, const struct layers *layers, const kiln_slice *keys,
                    size_t count, bool *found_out)
{
    const struct logged_batch all = {.keys = keys, .count = count};
    struct search *search = NULL;
    ftk_status rc;

    FTK_ASSERT(count <= TREE_AHEAD_MAX);
    memset(found_out, 0, count * sizeof(*found_out));
    usage_flag_set(&usage_of(txn, coll_of(layers))->searched);
    usage_charge(txn, coll_of(layers), count * layers->count * COST_SEARCH_NS / 2);
    FTK_TRY(FTK_NEW(&search));
    for (uint32_t i = 0; i < layers->count; i++) {
        FTK_ASSERT(!layer_is_unsorted(&layers->items[i]));
        FTK_TRY(run_search(txn, &layers->items[i], LAYER_DELETES, &all, search, found_out));
        FTK_TRY(run_search(txn, &layers->items[i], LAYER_PUTS, &all, search, found_out));
    }
    for (size_t i = 0; i < count; i++)
        if (search->hidden[i])
            FTK_TRY(layers_contain(txn, layers, layers->count, keys[i], &found_out[i]));
out:
    ftk_free(search);
    return rc;
}

/* ---- counts ---------------------------------------------------------------------------------- */

static ftk_status
visible_count(kiln_txn *txn, const struct layers *layers, kiln_slice low, kiln_slice high,
              uint64_t *count_out)
{
    struct layers_scan *scan = NULL;
    uint64_t count = 0;
    ftk_status rc;

    FTK_TRY(layers_scan_open(txn, layers, 0, layers->count, KILN_CURSOR_SCAN, &scan));
    FTK_TRY(layers_scan_seek(scan, low, true));
    for (; (rc = layers_scan_visible(scan, high)) == FTK_OK; count++) {
        kiln_slice key = layers_run_key(layers_scan_top(scan));
        key.data = memcpy(scan->key, key.data, key.size);
        FTK_TRY(layers_scan_skip(scan, key));
        if (count % POLLED_KEYS == POLLED_KEYS - 1 && !txn->write)
            FTK_TRY(ftk_interrupt_check());
    }
    if (rc == FTK_NOTFOUND) {
        *count_out = count;
        rc = FTK_OK;
    }
out:
    if (scan != NULL)
        layers_scan_charge(scan);
    layers_scan_close(scan);
    return rc;
}

static bool
is_everything(kiln_slice low, kiln_slice high)
{
    return low.size == 0 && high.data == NULL;
}

static ftk_status
unsorted_range_count(kiln_txn *txn, const struct layers *layers, uint32_t position, kiln_slice low,
                     kiln_slice high, uint64_t *count_out)
{
    struct sorted_keys *sorted = NULL;
    uint32_t from, to;
    bool exact;
    ftk_status rc;

    FTK_TRY(sorted_borrow(txn, layers, position, &sorted));
    from = sorted_rank(sorted, low, &exact);
    to = high.data != NULL ? sorted_rank(sorted, high, &exact) : sorted->count;
    *count_out = to > from ? to - from : 0;
out:
    return rc;
}

/* Every put is visible. */
static bool
hides_nothing(const struct layers *layers)
{
    for (uint32_t i = 0; i < layers->count; i++)
        if (!tree_is_counted(&layers->items[i].trees[LAYER_PUTS]))
            return false;
    return layers->exact && layers_puts(layers) == layers->keys;
}

/* Add the counts of the layers, which read little more than the headers of leaves. */
static ftk_status
puts_count(kiln_txn *txn, const struct layers *layers, kiln_slice low, kiln_slice high,
           uint64_t *count_out)
{
    uint64_t count = 0, keys = 0;
    ftk_status rc;

    FTK_ASSERT(layers->exact);
    FTK_TRY(in_place_end(txn)); /* before the trees are copied */
    for (uint32_t i = 0; i < layers->count; i++) {
        struct tree run = layers->items[i].trees[LAYER_PUTS];

        if (layer_puts(&layers->items[i]) == 0)
            continue;
        FTK_TRY(layer_is_unsorted(&layers->items[i])
                    ? unsorted_range_count(txn, layers, i, low, high, &keys)
                    : tree_range_count(txn, &run, low, high, &keys));
        count += keys;
    }
    usage_charge(txn, coll_of(layers), (uint64_t)layers->count * (COST_RUN_NS + COST_SEARCH_NS));
    *count_out = count;
out:
    return rc;
}

/* A savepoint that shares the list has the same contents. */
ftk_status
layers_recount(kiln_txn *txn, struct layers *layers)
{
    const kiln_slice open = {NULL, 0};
    uint64_t count;
    ftk_status rc;

    FTK_TRY(visible_count(txn, layers, open, open, &count));
    layers->keys = count;
    layers->exact = true;
    layers->unchecked = 0;
out:
    return rc;
}

ftk_status
layers_count(kiln_txn *txn, const struct tree *tree, kiln_slice low, kiln_slice high,
             uint64_t *count_out)
{
    struct layers *layers = tree->layers;
    ftk_status rc = FTK_OK;

    *count_out = 0;
    if (!is_everything(low, high))
        return hides_nothing(layers) ? puts_count(txn, layers, low, high, count_out)
                                     : visible_count(txn, layers, low, high, count_out);
    layers_note_count(txn, tree);
    if (!layers->exact)
        FTK_TRY(layers_recount(txn, layers));
    layers->counted = true;
    *count_out = layers->keys;
out:
    return rc;
}

ftk_status
tree_keys(kiln_txn *txn, const struct tree *tree, uint64_t *count_out)
{
    const kiln_slice open = {NULL, 0};

    if (tree->layers != NULL)
        return layers_count(txn, tree, open, open, count_out);
    layers_note_count(txn, tree);
    if (!tree_is_counted(tree))
        return tree_count_all(txn, tree, count_out);
    *count_out = tree->keys;
    return FTK_OK;
}

/* Each deleted key hides a put nearby.  Replaced entries are assumed to be spread evenly. */
static uint64_t
visible_estimate(const struct layers *layers, const uint64_t inside[2], const uint64_t all[2])
{
    double part;

    if (inside[LAYER_PUTS] <= inside[LAYER_DELETES])
        return layers->keys > 0;
    if (all[LAYER_PUTS] <= all[LAYER_DELETES])
        return layers->keys;
    part = (double)(inside[LAYER_PUTS] - inside[LAYER_DELETES]) /
           (double)(all[LAYER_PUTS] - all[LAYER_DELETES]);
    return part < 1 ? (uint64_t)((double)layers->keys * part) : layers->keys;
}

ftk_status
layers_estimate(kiln_txn *txn, const struct tree *tree, kiln_slice low, kiln_slice high,
                uint64_t *count_out)
{
    const struct layers *layers = tree->layers;
    uint64_t all[2] = {0, 0}, inside[2] = {0, 0};
    ftk_status rc = FTK_OK;

    *count_out = 0;
    for (uint32_t i = 0; i < 2 * layers->count; i++) {
        const struct layer *layer = &layers->items[i / 2];
        uint64_t keys = i % 2 == LAYER_PUTS ? layer_puts(layer) : layer->trees[i % 2].keys;

        all[i % 2] += keys;
        if (keys > 0 && !is_everything(low, high))
            FTK_TRY(layer_is_unsorted(layer)
                        ? unsorted_range_count(txn, layers, i / 2, low, high, &keys)
                        : tree_range_estimate(txn, &layer->trees[i % 2], low, high, &keys));
        inside[i % 2] += keys;
    }
    if (inside[LAYER_PUTS] + inside[LAYER_DELETES] <= COUNTED_KEYS_MAX)
        rc = visible_count(txn, layers, low, high, count_out);
    else if (inside[LAYER_PUTS] >= all[LAYER_PUTS])
        *count_out = layers->keys;
    else
        *count_out = visible_estimate(layers, inside, all);
out:
    return rc;
}

const struct tree *
layers_largest(const struct layers *layers)
{
    const struct tree *largest = &layers->items[0].trees[LAYER_PUTS];

    for (uint32_t i = 1; i < layers->count; i++)
        if (layers->items[i].trees[LAYER_PUTS].keys > largest->keys)
            largest = &layers->items[i].trees[LAYER_PUTS];
    return largest;
}

/* ---- the integrity check --------------------------------------------------------------------- */

static ftk_status
filter_check(kiln_txn *txn, const struct tree *tree, uint32_t position)
{
    struct layers_scan *scan = NULL;
    bool maybe;
    ftk_status rc;

    FTK_TRY(layers_scan_open(txn, tree->layers, position, position + 1, KILN_CURSOR_SCAN, &scan));
    FTK_TRY(layers_scan_seek(scan, (kiln_slice){NULL, 0}, true));
    for (const struct layers_run *run; (run = layers_scan_top(scan)) != NULL;) {
        FTK_TRY(filter_test(txn, &tree->layers->items[position], layers_run_key(run), &maybe));
        if (!maybe)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u: the filter of layer %u lacks a key",
                             tree->id, position));
        FTK_TRY(layers_scan_pop(scan));
    }
out:
    layers_scan_close(scan);
    return rc;
}

ftk_status
layers_check(kiln_txn *txn, const struct tree *tree)
{
    const struct layers *layers = tree->layers;
    const kiln_slice open = {NULL, 0};
    uint64_t count = layers->keys;
    struct sorted_keys *sorted;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < layers->count; i++)
        if (layer_is_unsorted(&layers->items[i]))
            FTK_TRY(sorted_borrow(txn, layers, i, &sorted));
        else if (layers->items[i].trees[LAYER_FILTER].height > 0)
            FTK_TRY(filter_check(txn, tree, i));
    if (layers->exact)
        FTK_TRY(visible_count(txn, layers, open, open, &count));
    if (count != layers->keys)
        rc = FTK_FAIL(FTK_CORRUPT,
                      "collection %u: its layers have %llu keys, but the catalog says %llu",
                      tree->id, (unsigned long long)count, (unsigned long long)layers->keys);
out:
    return rc;
}
