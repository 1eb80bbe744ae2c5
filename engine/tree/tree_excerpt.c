/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_excerpt.c -- see tree_excerpt.h. */
#include "engine/tree/tree_excerpt.h"

#include "engine/tree/values/slab.h"
#include "ftk/bytes.h"

/* The first byte of a leaf's answer. */
enum form { FORM_ABSENT, FORM_SMALL, FORM_LARGE, FORM_TAILS };

static_assert(TAILS_BYTES_MAX <= UINT8_MAX, "the size of a tail fits a byte");

static struct cache_excerpt
question_make(struct page_ref page, enum excerpt_topic topic, kiln_slice key)
{
    return (struct cache_excerpt){.page_id = page_ref_id(page),
                                  .version = (uint32_t)(page.bits >> PAGE_REF_ID_BITS),
                                  .topic = (uint8_t)topic,
                                  .key = key.data,
                                  .key_size = key.size};
}

static bool
answer_find(kiln_txn *txn, struct cache_excerpt question, struct tree_excerpt *excerpt_out)
{
    if (!cache_excerpt_find(txn->cache, &question, excerpt_out->bytes))
        return false;
    excerpt_out->size = question.value_size;
    return true;
}

ftk_status
excerpt_copy(kiln_txn *txn, const void *bytes, size_t size, struct lent_copy **copy_out)
{
    const ftk_status rc = lent_copy_new(&txn->copies, size, copy_out);

    if (rc == FTK_OK)
        memcpy((*copy_out)->bytes, bytes, size);
    return rc;
}

/* ---- leaves ---------------------------------------------------------------------------------- */

bool
leaf_excerpt_find(kiln_txn *txn, struct page_ref leaf, kiln_slice key, struct tree_excerpt *excerpt,
                  bool *exact_out)
{
    if (!answer_find(txn, question_make(leaf, excerpt->topic, key), excerpt))
        return false;
    FTK_ASSERT(excerpt->size > 0 && excerpt->bytes[0] <= FORM_TAILS);
    *exact_out = excerpt->bytes[0] != FORM_ABSENT;
    return true;
}

/* False: the tails are too many, or the leaf ends with them. */
static bool
tails_make(struct node leaf, uint32_t pos, kiln_slice prefix, struct tree_excerpt *excerpt)
{
    uint8_t key[NODE_KEY_BUFFER];

    excerpt->bytes[0] = FORM_TAILS;
    for (; pos < node_count(leaf.page); pos++) {
        const uint32_t key_size = node_key(leaf, pos, key);

        if (key_size < prefix.size || memcmp(key, prefix.data, prefix.size) != 0)
            return true;
        const size_t size = key_size - prefix.size;

        if (excerpt->size + size > TAILS_BYTES_MAX)
            return false;
        excerpt->bytes[excerpt->size] = (uint8_t)size;
        memcpy(excerpt->bytes + excerpt->size + 1, key + prefix.size, size);
        excerpt->size += 1 + size;
    }
    return false;
}

/* Write what the leaf answers.  False: no excerpt can hold that. */
static bool
answer_make(const kiln_txn *txn, struct leaf_search search, kiln_slice key,
            struct tree_excerpt *excerpt)
{
    const struct node leaf = tree_node(txn, page_ref_id(search.leaf));
    const uint32_t pos = search.pos;
    uint8_t *const bytes = excerpt->bytes;
    struct node_entry entry;

    bytes[0] = FORM_ABSENT;
    excerpt->size = 1;
    if (excerpt->topic == TOPIC_PREFIX)
        return tails_make(leaf, pos, key, excerpt);
    if (search.exact) {
        node_entry(leaf, pos, &entry);
        if (entry.value_size >= sizeof(excerpt->bytes))
            return false;
        bytes[0] = entry.large ? FORM_LARGE : FORM_SMALL;
        memcpy(bytes + 1, entry.value, entry.value_size);
        excerpt->size += entry.value_size;
    }
    return true;
}

void
leaf_excerpt_offer(kiln_txn *txn, struct leaf_search search, kiln_slice key,
                   struct tree_excerpt *scratch, bool was_read)
{
    struct cache_excerpt excerpt = question_make(search.leaf, scratch->topic, key);

    if (!cache_excerpts_apply(txn->cache, excerpt.page_id) ||
        !answer_make(txn, search, key, scratch))
        return;
    excerpt.value = scratch->bytes;
    excerpt.value_size = scratch->size;
    cache_excerpt_offer(txn->cache, &excerpt, was_read);
}

void
leaf_excerpt_entry(const uint8_t *answer, size_t size, struct node_entry *entry_out)
{
    FTK_ASSERT(answer[0] == FORM_SMALL || answer[0] == FORM_LARGE);
    *entry_out = (struct node_entry){
        .value = answer + 1, .value_size = (uint32_t)size - 1, .large = answer[0] == FORM_LARGE};
}

bool
tree_tails(kiln_txn *txn, const struct tree *tree, kiln_slice prefix, uint8_t *tails_out,
           uint32_t *size_out)
{
    struct tree_excerpt excerpt;
    struct tree_path path;

    if (txn->write || tree->height == 0 || !cache_excerpts_are_active(txn->cache))
        return false;
    excerpt.topic = TOPIC_PREFIX;
    if (prefix.size > KILN_KEY_MAX || tree_lookup(txn, tree, prefix, &excerpt, &path) != FTK_OK)
        return false;
    const bool is_cached = path.page[path.depth - 1] == 0;
    const bool are_few = is_cached || answer_make(txn, leaf_search_of(&path), prefix, &excerpt);

    txn_leave(txn);
    if (!are_few)
        return false;
    FTK_ASSERT(excerpt.bytes[0] == FORM_TAILS && excerpt.size - 1 <= TAILS_BYTES_MAX);
    *size_out = (uint32_t)excerpt.size - 1;
    memcpy(tails_out, excerpt.bytes + 1, *size_out);
    return true;
}

/* ---- slabs ----------------------------------------------------------------------------------- */

static struct page_ref
slab_first(const uint8_t *ref)
{
    return page_ref_get(ref + SLAB_REF_FIRST);
}

static struct page_ref
slab_rest(const uint8_t *ref)
{
    return page_ref_get(ref + SLAB_REF_REST);
}

static bool
slab_is_warm(const kiln_txn *txn, struct page_ref slab)
{
    return cache_is_warm(cache_entry_checked(txn->fast, page_ref_id(slab)));
}

/* The value can have an excerpt, and some page of it is not warm. */
static bool
value_is_cold(const kiln_txn *txn, const uint8_t *ref)
{
    if (!slab_ref_is(ref))
        return false;
    const struct page_ref rest = slab_rest(ref);
    const bool is_rest_warm = page_ref_is_none(rest) || slab_is_warm(txn, rest);

    if (FTK_LIKELY(is_rest_warm && slab_is_warm(txn, slab_first(ref))))
        return false;
    return slab_ref_size(ref) <= CACHE_EXCERPT_BYTES_MAX - LARGE_REF_BYTES &&
           cache_excerpts_apply(txn->cache, page_ref_id(slab_first(ref)));
}

/* A slab's bytes are never reused, so while it lives no other value has this reference. */
static struct cache_excerpt
value_question(const uint8_t *ref)
{
    return question_make(slab_first(ref), TOPIC_VALUE, (kiln_slice){ref, LARGE_REF_BYTES});
}

/* The whole value, from its excerpt or else from its slabs. */
static ftk_status
cold_value_read(kiln_txn *txn, const uint8_t *ref, struct tree_excerpt *value_out)
{
    struct cache_excerpt excerpt = value_question(ref);
    const bool is_absent = value_is_absent(txn, ref);
    ftk_status rc;

    if (answer_find(txn, excerpt, value_out)) {
        FTK_ASSERT(value_out->size == slab_ref_size(ref));
        cache_hit(txn->slot, 1);
        return FTK_OK;
    }
    excerpt.value = value_out->bytes;
    excerpt.value_size = value_out->size = (size_t)slab_ref_size(ref);
    FTK_TRY(slab_read(txn, ref, 0, value_out->bytes, value_out->size));
    cache_excerpt_offer(txn->cache, &excerpt, is_absent);
    if (is_absent) {
        cache_cool(txn->cache, excerpt.page_id);
        cache_cool(txn->cache, page_ref_id(slab_rest(ref))); /* page 0 is never cached */
    }
out:
    return rc;
}

FTK_NOINLINE ftk_status
cold_value_get(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out, kiln_slice *value_out)
{
    struct tree_excerpt value;
    struct lent_copy *copy;
    ftk_status rc;

    FTK_TRY(cold_value_read(txn, ref, &value));
    FTK_TRY(excerpt_copy(txn, value.bytes, value.size, &copy));
    *run_out = lent_run_of_copy(txn->fast, copy);
    *value_out = (kiln_slice){copy->bytes, copy->size};
out:
    return rc;
}

ftk_status
value_get(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out, kiln_slice *value_out)
{
    if (cache_excerpts_are_active(txn->cache) && value_is_cold(txn, ref))
        return cold_value_get(txn, ref, run_out, value_out);
    return value_borrow(txn, ref, run_out, value_out);
}

ftk_status
value_get_part(kiln_txn *txn, const uint8_t *ref, uint64_t offset, void *buffer, size_t size)
{
    struct tree_excerpt value;
    ftk_status rc;

    if (size == 0 || !value_is_cold(txn, ref))
        return value_read(txn, ref, offset, buffer, size);
    FTK_TRY(cold_value_read(txn, ref, &value));
    FTK_ASSERT(offset + size <= value.size);
    memcpy(buffer, value.bytes + offset, size);
out:
    return rc;
}
