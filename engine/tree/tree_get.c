/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_get.c -- reads: one key, many keys, estimates; what is held of them. */
#include <string.h>

#include "engine/tree/cursor.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/tree_excerpt.h"
#include "engine/tree/values/value.h"

/* The entry with this key.  On FTK_OK inside an epoch.  *leaf_out 0: the entry is in the excerpt.
 * (A call of it is 20 instructions.) */
FTK_INLINE ftk_status
find(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_excerpt *excerpt,
     struct node_entry *entry, uint64_t *leaf_out)
{
    struct tree_path path;
    uint64_t leaf;
    ftk_status rc;

    excerpt->topic = TOPIC_KEY;
    if (FTK_LIKELY(tree->height > 0))
        rc = tree_lookup(txn, tree, key, excerpt, &path);
    else if (tree->layers != NULL)
        rc = layers_lookup(txn, tree, key, excerpt, &path);
    else
        return FTK_ANSWER(FTK_NOTFOUND, "no such key");
    if (rc != FTK_OK)
        return rc;
    if (!path.exact) {
        txn_leave(txn);
        return FTK_ANSWER(FTK_NOTFOUND, "no such key");
    }
    *leaf_out = leaf = path.page[path.depth - 1];
    if (FTK_UNLIKELY(leaf == 0)) {
        leaf_excerpt_entry(excerpt->bytes, excerpt->size, entry);
        return FTK_OK;
    }
    FTK_DEBUG_ASSERT(path.pos[path.depth - 1] < node_count(cache_address(txn->fast, leaf)));
    node_entry(tree_node(txn, leaf), path.pos[path.depth - 1], entry);
    return FTK_OK;
}

/* The entry is in an excerpt, and gets a borrowed copy of its value. */
static ftk_status
excerpt_lend(kiln_txn *txn, struct node_entry *entry)
{
    struct lent_copy *copy;
    ftk_status rc;

    FTK_TRY(excerpt_copy(txn, entry->value, entry->value_size, &copy));
    txn_lend_small_copy(txn, copy);
    entry->value = copy->bytes;
out:
    return rc;
}

ftk_status
tree_get(kiln_txn *txn, const struct tree *tree, const void *key, size_t key_size,
         uint8_t ref[LARGE_REF_BYTES], struct node_entry *entry)
{
    struct tree_excerpt excerpt;
    uint64_t leaf;
    ftk_status rc = find(txn, tree, (kiln_slice){key, key_size}, &excerpt, entry, &leaf);

    if (rc != FTK_OK)
        return rc;
    if (FTK_UNLIKELY(entry->large)) {
        entry->value = memcpy(ref, entry->value, LARGE_REF_BYTES);
        txn_leave(txn);
        return FTK_OK;
    }
    if (FTK_UNLIKELY(leaf == 0)) {
        txn_leave(txn);
        return excerpt_lend(txn, entry);
    }
    if (FTK_UNLIKELY(txn->window != NULL) && window_has(txn, leaf)) {
        memcpy(txn->window->value, entry->value, entry->value_size);
        entry->value = txn->window->value;
    }
    txn_lend_leaf(txn, leaf);
    txn_leave(txn);
    return FTK_OK;
}

ftk_status
tree_peek(kiln_txn *txn, const struct tree *tree, kiln_slice key, kiln_slice *value_out,
          struct lent_run *run_out)
{
    struct node_entry entry;
    struct tree_excerpt excerpt;
    uint64_t leaf;
    ftk_status rc = find(txn, tree, key, &excerpt, &entry, &leaf);

    *run_out = (struct lent_run){0};
    if (rc != FTK_OK)
        return rc;
    if (FTK_UNLIKELY(entry.large)) {
        rc = FTK_ANSWER(FTK_TOOBIG, "a large value");
    } else if (FTK_UNLIKELY(leaf == 0)) {
        txn_leave(txn);
        rc = excerpt_copy(txn, entry.value, entry.value_size, &run_out->copy);
        if (rc == FTK_OK)
            *value_out = (kiln_slice){run_out->copy->bytes, entry.value_size};
        return rc;
    } else if (FTK_UNLIKELY(txn->window != NULL) && window_has(txn, leaf)) {
        *value_out = (kiln_slice){memcpy(txn->window->value, entry.value, entry.value_size),
                                  entry.value_size};
    } else {
        cache_pin(txn->fast, leaf);
        *run_out = (struct lent_run){leaf, 1, NULL};
        *value_out = (kiln_slice){entry.value, entry.value_size};
    }
    txn_leave(txn);
    return rc;
}

/* Bytes of the value that the buffer gets. */
static size_t
look_bytes(const struct tree_look *look)
{
    uint64_t left = look->offset < look->size ? look->size - look->offset : 0;

    return left < look->buffer_size ? (size_t)left : look->buffer_size;
}

ftk_status
tree_look(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_look *look)
{
    struct node_entry entry;
    struct tree_excerpt excerpt;
    uint64_t leaf;
    ftk_status rc = find(txn, tree, key, &excerpt, &entry, &leaf);

    look->copied = 0;
    if (rc != FTK_OK)
        return rc;
    look->large = entry.large;
    look->size = entry.large ? value_ref_size(entry.value) : entry.value_size;
    if (entry.large) {
        memcpy(look->ref, entry.value, LARGE_REF_BYTES);
    } else if (look_bytes(look) > 0) {
        look->copied = look_bytes(look);
        if (FTK_UNLIKELY(leaf == 0)) {
            txn_leave(txn);
            memcpy(look->buffer, entry.value + look->offset, look->copied);
            return FTK_OK;
        }
        if (FTK_UNLIKELY(txn->window != NULL)) { /* the leaf may be returned when it is let */
            memcpy(look->buffer, entry.value + look->offset, look->copied);
        } else { /* the buffer may be paged out: no epoch while it comes in */
            cache_pin(txn->fast, leaf);
            txn_leave(txn);
            memcpy(look->buffer, entry.value + look->offset, look->copied);
            cache_unpin(txn->fast, leaf);
            return FTK_OK;
        }
    }
    txn_leave(txn);
    return FTK_OK;
}

ftk_status
tree_value_read(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_look *look)
{
    ftk_status rc = tree_look(txn, tree, key, look);
    size_t bytes;

    if (rc != FTK_OK || !look->large)
        return rc;
    bytes = look_bytes(look);
    rc = value_get_part(txn, look->ref, look->offset, look->buffer, bytes);
    if (rc == FTK_OK)
        look->copied = bytes;
    return rc;
}

/* A larger value is copied, so that one reader cannot fill the cache. */
static bool
may_pin(uint64_t size)
{
    return size <= LARGE_PIECE_BYTES && size <= cache_limit() / 8;
}

ftk_status
value_borrow(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out, kiln_slice *value_out)
{
    const uint64_t size = value_ref_size(ref);
    struct lent_copy *copy = NULL;
    ftk_status rc;

    if (FTK_LIKELY(value_is_contiguous(txn->db, ref) && may_pin(size))) {
        rc = value_pin(txn, ref, run_out, value_out);
        if (FTK_LIKELY(rc != FTK_NOMEM) || may_pin(size)) /* else the limit has just fallen */
            return rc;
    }
    FTK_TRY(txn_check_borrowable(size));
    FTK_TRY(lent_copy_new(&txn->copies, (size_t)size, &copy));
    FTK_TRY(value_read(txn, ref, 0, copy->bytes, copy->size));
    *run_out = lent_run_of_copy(txn->fast, copy);
    *value_out = (kiln_slice){copy->bytes, copy->size};
    copy = NULL;
out:
    lent_copy_drop(NULL, copy);
    return rc;
}

/* ---- many ------------------------------------------------------------------------------------ */

/*
 * Keys of a group walk down level by level together: while one waits for its line, the others use
 * theirs.  More keys than lines the core can fetch at once gain nothing (16 on the machines at
 * hand); reading from a device gains from more.
 */
enum {
    GROUP = 32,
    GROUP_ROUNDS = 4, /* of reads for the pages of one level */
    GROUP_PART = 32,  /* of the cache: so much is pinned while values are delivered */
};

struct get_group {
    kiln_txn *txn;
    const struct tree *tree;
    const kiln_slice *keys;
    uint32_t count;
    struct page_ref ref[GROUP];
    uint64_t page[GROUP];    /* its id */
    struct node node[GROUP]; /* valid from group_search until the epoch is left */
    uint32_t pos[GROUP];
    bool exact[GROUP];
    /* Sets of keys, a bit for each. */
    uint32_t spared;                 /* an excerpt has answered, so the leaf is not used */
    uint32_t offered, was_absent;    /* the leaf's answer becomes an excerpt; it is read for that */
    struct lent_copy *answer[GROUP]; /* of a spared key */
};

static_assert(GROUP <= 32, "a set of keys is one word");

static inline bool
is_spared(const struct get_group *group, uint32_t i)
{
    return FTK_UNLIKELY(group->spared >> i & 1);
}

/* Of a key that exists.  Its leaf is pinned. */
static inline void
group_entry(const struct get_group *group, uint32_t i, struct node_entry *entry_out)
{
    if (is_spared(group, i))
        leaf_excerpt_entry(group->answer[i]->bytes, group->answer[i]->size, entry_out);
    else
        node_entry(tree_node(group->txn, group->page[i]), group->pos[i], entry_out);
}

/* What keeps that entry's small value in memory. */
static inline struct lent_run
group_run(const struct get_group *group, uint32_t i)
{
    if (is_spared(group, i))
        return lent_run_of_copy(group->txn->fast, group->answer[i]);
    return (struct lent_run){group->page[i], 1, NULL};
}

/* The keys have reached their leaves: look for excerpts of those that are not warm.  Neighbours in
 * one leaf do without, because the leaf serves them better. */
FTK_NOINLINE void
group_spare(struct get_group *group)
{
    kiln_txn *txn = group->txn;
    struct tree_excerpt excerpt;

    excerpt.topic = TOPIC_KEY;
    for (uint32_t i = 0; i < group->count; i++) {
        const uint64_t page = group->page[i];

        if (i > 0 && page == group->page[i - 1])
            continue;
        if (cache_is_warm(cache_entry_checked(txn->fast, page)) ||
            !cache_excerpts_apply(txn->cache, page))
            continue;
        if (!leaf_excerpt_find(txn, group->ref[i], group->keys[i], &excerpt, &group->exact[i])) {
            group->offered |= UINT32_C(1) << i;
            group->was_absent |= (uint32_t)cache_is_absent(txn->fast, page) << i;
        } else if (excerpt_copy(txn, excerpt.bytes, excerpt.size, &group->answer[i]) == FTK_OK) {
            group->spared |= UINT32_C(1) << i;
        }
    }
}

FTK_NOINLINE void
group_offer(const struct get_group *group)
{
    struct tree_excerpt scratch;

    scratch.topic = TOPIC_KEY;
    for (uint32_t left = group->offered; left != 0; left &= left - 1) {
        const int i = __builtin_ctz(left);
        const struct leaf_search search = {group->ref[i], group->pos[i], group->exact[i]};

        leaf_excerpt_offer(group->txn, search, group->keys[i], &scratch,
                           group->was_absent >> i & 1);
    }
}

static void
group_answers_drop(struct get_group *group)
{
    for (; group->spared != 0; group->spared &= group->spared - 1)
        lent_copy_drop(&group->txn->copies, group->answer[__builtin_ctz(group->spared)]);
}

static inline void
group_enter(struct get_group *group, uint32_t i, struct page_ref ref)
{
    group->ref[i] = ref;
    group->page[i] = page_ref_id(ref);
}

/* See that all pages of this level are resident; inside an epoch before and after.  False in
 * *there_out: they push each other out, or are pushed out by others. */
static ftk_status
group_use(struct get_group *group, bool *there_out)
{
    kiln_txn *txn = group->txn;
    uint64_t absent[GROUP];
    ftk_status rc;

    *there_out = true;
    for (unsigned round = 0;; round++) {
        size_t n = 0;
        for (uint32_t i = 0; i < group->count; i++) {
            if (FTK_UNLIKELY(group->page[i] >= txn->fast->pages_max))
                return FTK_FAIL(FTK_CORRUPT, "invalid reference to page %llu",
                                (unsigned long long)group->page[i]);
            if (!is_spared(group, i) && FTK_UNLIKELY(!cache_use(txn->fast, group->page[i])))
                absent[n++] = group->page[i];
        }
        cache_hit(txn->slot, round == 0 ? group->count - n : 0);
        if (FTK_LIKELY(n == 0))
            return FTK_OK;
        if (round == GROUP_ROUNDS) {
            *there_out = false;
            return FTK_OK;
        }
        txn_leave(txn);
        rc = txn_fetch_many(txn, absent, n, 0);
        txn_enter(txn);
        if (rc != FTK_OK)
            return rc;
    }
}

/* Leaves that a writer has changed in place are as they were.  Inside an epoch before and after. */
static ftk_status
group_settle(struct get_group *group)
{
    kiln_txn *txn = group->txn;
    ftk_status rc = FTK_OK;

    txn_leave(txn);
    for (uint32_t i = 0; rc == FTK_OK && i < group->count && txn_is_beside(txn); i++)
        rc = window_settle(txn, group->page[i]);
    txn_enter(txn);
    return rc;
}

/* All pages of the level are resident: their level, and where each key goes or is likely to be. */
static ftk_status
group_search(struct get_group *group, uint32_t level)
{
    kiln_txn *txn = group->txn;

    for (uint32_t i = 0; i < group->count; i++) {
        if (is_spared(group, i))
            continue;
        const kiln_slice *key = &group->keys[i];
        struct node node = group->node[i] = tree_node(txn, group->page[i]);
        if (FTK_UNLIKELY(!tree_page_fits(node.page, group->ref[i], level)))
            return tree_misfit(txn, group->ref[i], level);
        if (level > 0) {
            group->pos[i] = node_child_pos(node, key->data, (uint32_t)key->size);
            FTK_PREFETCH(node_body(node.page, group->pos[i]));
        } else {
            node_prefetch(node, key->data, (uint32_t)key->size);
        }
    }
    return FTK_OK;
}

/* Walk the group to its leaves; inside an epoch before and after.  *there_out: as of group_use. */
static ftk_status
group_walk(struct get_group *group, bool *there_out)
{
    kiln_txn *txn = group->txn;
    uint32_t height = group->tree->height;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(height > 0 && group->count > 0 && group->count <= GROUP);
    group->offered = group->was_absent = 0;
    for (uint32_t i = 0; i < group->count; i++)
        group_enter(group, i, group->tree->root);
    for (uint32_t level = height; level-- > 0;) {
        if (FTK_UNLIKELY(level == 0 && txn_is_beside(txn)))
            rc = group_settle(group);
        if (rc == FTK_OK && level == 0 && cache_excerpts_are_active(txn->cache))
            group_spare(group);
        if (rc == FTK_OK)
            rc = group_use(group, there_out);
        if (rc != FTK_OK || !*there_out)
            return rc;
        rc = group_search(group, level);
        if (rc != FTK_OK)
            return rc;
        for (uint32_t i = 0; i < group->count; i++) {
            const kiln_slice *key = &group->keys[i];
            struct node node = group->node[i];
            if (level > 0) {
                group_enter(group, i, node_child(node.page, group->pos[i]));
                if (group->page[i] < txn->fast->pages_max)
                    tree_prefetch_frame(txn, group->page[i]);
            } else if (!is_spared(group, i)) {
                group->pos[i] =
                    node_lower_bound(node, key->data, (uint32_t)key->size, &group->exact[i]);
            }
        }
        for (uint32_t i = 0; level > 0 && i < group->count; i++)
            if (group->page[i] < txn->fast->pages_max)
                tree_prefetch(txn, group->page[i], level - 1);
    }
    if (FTK_UNLIKELY(group->offered != 0))
        group_offer(group);
    return FTK_OK;
}

static int
group_call(kiln_txn *txn, int (*each)(void *context, size_t index, kiln_slice value), void *context,
           size_t index, kiln_slice value)
{
    uint8_t before = txn_calls_begin(txn);
    int stop = each(context, index, value);

    txn_calls_end(txn, before);
    return stop;
}

static bool
is_skipped(const struct tree_gets *gets, const struct node_entry *entry)
{
    return entry->large && gets->value_bytes_max != 0 &&
           value_ref_size(entry->value) > gets->value_bytes_max;
}

/* The large value of key `at` is absent: read it together with those of the next keys. */
static void
group_values_read(const struct get_group *group, uint32_t at, const struct tree_gets *gets)
{
    kiln_txn *txn = group->txn;
    struct value_batch batch;

    value_batch_init(txn, &batch, UINT64_MAX);
    for (uint32_t i = at; i < group->count; i++) {
        struct node_entry entry;
        if (!group->exact[i])
            continue;
        group_entry(group, i, &entry);
        if (entry.large && !is_skipped(gets, &entry) && !value_batch_add(txn, &batch, entry.value))
            break;
    }
    if (batch.count > 1)
        value_batch_read(txn, &batch);
}

static ftk_status
group_deliver(struct get_group *group, size_t base, const struct tree_gets *gets)
{
    kiln_txn *txn = group->txn;
    struct txn_lent *lent = txn->write ? NULL : &txn->reader.lent;
    const struct lent_run outer = lent != NULL ? lent->shown : (struct lent_run){0};
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < group->count && rc == FTK_OK; i++) {
        struct lent_run run = {0};
        kiln_slice value = {NULL, 0};
        if (group->exact[i]) {
            struct node_entry entry;
            group_entry(group, i, &entry);
            value = (kiln_slice){entry.value, entry.value_size};
            if (entry.large && !is_skipped(gets, &entry) && value_is_absent(txn, entry.value))
                group_values_read(group, i, gets);
            if (FTK_UNLIKELY(is_skipped(gets, &entry)))
                value.size = SIZE_MAX;
            else if (FTK_UNLIKELY(gets->unpack != NULL))
                rc = gets->unpack(txn, group->tree, group->keys[i], &entry, &run, &value);
            else if (entry.large)
                rc = value_borrow(txn, entry.value, &run, &value);
        }
        if (lent != NULL && group->exact[i])
            lent->shown = run.pages > 0 ? run : group_run(group, i);
        if (rc == FTK_OK && group_call(txn, gets->each, gets->context, base + i, value) != 0)
            rc = FTK_FAIL(FTK_CANCELED, "get_many: stopped by its callback");
        if (lent != NULL)
            lent->shown = outer; /* of the call in whose callback this one was made */
        if (FTK_UNLIKELY(run.copy != NULL))
            lent_copy_drop(&txn->copies, run.copy);
        else if (run.pages > 0)
            lent_run_unpin(txn->cache, run);
    }
    return rc;
}

/* The first key alone, as a get finds it. */
static ftk_status
group_walk_first(struct get_group *group)
{
    const kiln_slice *key = &group->keys[0];
    struct tree_path path;
    ftk_status rc = tree_descend(group->txn, group->tree, key->data, key->size, 0, &path);

    group->count = 1;
    if (rc != FTK_OK)
        return rc;
    group->page[0] = path.page[path.depth - 1];
    group->pos[0] = path.pos[path.depth - 1];
    group->exact[0] = path.exact;
    return FTK_OK;
}

static void
group_unpin(struct get_group *group)
{
    for (uint32_t i = 0; i < group->count; i++)
        if (!is_spared(group, i) && (group->tree->height != 0 || group->exact[i]))
            cache_unpin(group->txn->fast, group->page[i]);
    group_answers_drop(group);
}

/* Key by key.  After the first miss, the pages of the other keys are read together.  Only the
 * leaves of the keys that exist are pinned. */
static ftk_status
group_find_in_layers(struct get_group *group)
{
    kiln_txn *txn = group->txn;
    const uint64_t misses = txn->misses;
    size_t fetched = SIZE_MAX;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < group->count; i++) {
        struct tree_path path;

        if (txn->misses != misses && fetched == SIZE_MAX)
            FTK_TRY(layers_fetch(txn, group->tree, group->keys + i, group->count - i, &fetched));
        rc = layers_descend(txn, group->tree, group->keys[i], &path);
        if (rc == FTK_NOTFOUND)
            continue;
        FTK_TRY(rc);
        group->page[i] = path.page[path.depth - 1];
        group->pos[i] = path.pos[path.depth - 1];
        group->exact[i] = true;
        cache_pin(txn->fast, group->page[i]);
        txn_leave(txn);
    }
    rc = FTK_OK;
out:
    if (rc != FTK_OK)
        group_unpin(group);
    return rc;
}

/* Find the keys of the group, or fewer of them where there is no room for all; their leaves are
 * pinned. Outside an epoch. */
static ftk_status
group_find(struct get_group *group)
{
    kiln_txn *txn = group->txn;
    bool there = true;
    ftk_status rc;

    memset(group->exact, 0, sizeof(group->exact));
    if (group->tree->height == 0)
        return group->tree->layers != NULL ? group_find_in_layers(group) : FTK_OK;
    txn_enter(txn);
    rc = group_walk(group, &there);
    if (rc != FTK_OK || !there) {
        txn_leave(txn);
        group_answers_drop(group);
    }
    if (FTK_UNLIKELY(!there))
        rc = group_walk_first(group);
    if (rc != FTK_OK)
        return rc;
    for (uint32_t i = 0; i < group->count; i++)
        if (!is_spared(group, i))
            cache_pin(txn->fast, group->page[i]);
    txn_leave(txn);
    return FTK_OK;
}

ftk_status
tree_get_many(kiln_txn *txn, const struct tree *tree, const kiln_slice *keys, size_t count,
              int (*each)(void *context, size_t index, kiln_slice value), void *context)
{
    return tree_get_many_with(txn, tree, &(struct tree_gets){keys, count, each, context, NULL, 0});
}

ftk_status
tree_get_many_with(kiln_txn *txn, const struct tree *tree, const struct tree_gets *gets)
{
    const size_t count = gets->count;
    struct get_group group = {.txn = txn, .tree = tree};
    uint64_t room = (cache_limit() >> txn->fast->page_shift) / GROUP_PART;
    uint32_t most = room == 0 ? 1 : room < GROUP ? (uint32_t)room : GROUP;
    ftk_status rc = in_place_end(txn);

    for (size_t base = 0; base < count && rc == FTK_OK; base += group.count) {
        group.keys = gets->keys + base;
        group.count = count - base < most ? (uint32_t)(count - base) : most;
        rc = group_find(&group);
        if (rc != FTK_OK)
            break;
        rc = group_deliver(&group, base, gets);
        group_unpin(&group);
    }
    return rc;
}

/* ---- holds ----------------------------------------------------------------------------------- */

ftk_status
tree_hold(kiln_txn *txn, kiln_slice value)
{
    uint64_t at = 0;
    const bool located = cache_locate(txn->cache, value.data, &at);
    const uint64_t page = at >> txn->fast->page_shift;
    struct lent_copy *copy = located ? NULL : txn_copy_find(txn, value.data, value.size);
    struct lent_run run;

    FTK_ASSERT(!txn->write && value.size > 0);
    if (copy != NULL &&
        value.size <= (size_t)(copy->bytes + copy->size - (const uint8_t *)value.data))
        return lent_hold(&txn->reader.lent, txn->cache, value.data, value.size,
                         lent_run_of_copy(txn->fast, copy));
    if (!located || value.size > KILN_VALUE_MAX ||
        (!lent_find(&txn->reader.lent, value.data, value.size, page, &run) &&
         !cursors_lend(txn, page, &run)) ||
        ((at + value.size - 1) >> txn->fast->page_shift) - run.first >= run.pages)
        return FTK_FAIL(FTK_INVALID, "hold: the value was not borrowed from this transaction");
    return lent_hold(&txn->reader.lent, txn->cache, value.data, value.size, run);
}
