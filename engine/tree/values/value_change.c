/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/values/value_change.c -- a new value that is made of the old one.
 *
 * 1. Nothing changes before the new value is known; then it is one put or one delete, which takes
 *    all or nothing.
 * 2. The log has the result, so a replay needs no function of the program.  The exception is a
 *    splice whose result is large: the log has the new bytes alone (engine/tree/logged.c).
 * 3. The put goes where the look has ended, if the tree is as it was (struct tree_place).
 */
#include <string.h>

#include "engine/tree/layers/layers.h"
#include "engine/tree/values/value.h"
#include "ftk/mem.h"

enum {
    NEAR_BYTES = 1024,       /* of a value that is copied without an allocation */
    PIECE_BYTES = 256 << 10, /* of a longer one that are compared at a time */
};

/* What a key has now. */
struct old {
    struct tree_place place;
    uint64_t size;
    bool is_near; /* all of it is in `near` */
    uint8_t near[NEAR_BYTES];
};

static ftk_status
old_find(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct old *old)
{
    const struct tree_path *path = &old->place.path;
    struct node_entry entry;
    ftk_status rc = FTK_LIKELY(tree->layers == NULL)
                        ? tree_descend(txn, tree, key.data, key.size, 0, &old->place.path)
                        : layers_descend(txn, tree, key, &old->place.path);

    if (rc == FTK_NOTFOUND) /* the collection's own tree is empty, and gives an empty path */
        rc = tree_descend(txn, tree, key.data, key.size, 0, &old->place.path);
    if (rc != FTK_OK)
        return rc;
    old->place.changes = tree->changes;
    old->size = 0;
    old->is_near = true;
    if (path->exact) {
        node_entry(tree_node(txn, path->page[path->depth - 1]), path->pos[path->depth - 1], &entry);
        old->size = entry.large ? value_ref_size(entry.value) : entry.value_size;
        old->is_near = !entry.large && old->size <= NEAR_BYTES;
        if (old->is_near && old->size > 0)
            memcpy(old->near, entry.value, old->size);
    }
    txn_leave(txn);
    if (old->size > KILN_VALUE_MAX)
        return FTK_FAIL(FTK_CORRUPT, "large value of %llu bytes", (unsigned long long)old->size);
    return FTK_OK;
}

/* Bytes that the key's value is known to have. */
static ftk_status
old_read(kiln_txn *txn, const struct tree *tree, kiln_slice key, uint64_t offset, void *buffer,
         size_t size)
{
    struct tree_look look = {.offset = offset, .buffer = buffer, .buffer_size = size};
    ftk_status rc = size > 0 ? tree_value_read(txn, tree, key, &look) : FTK_OK;

    if (rc == FTK_NOTFOUND || (rc == FTK_OK && look.copied != size))
        return FTK_FAIL(FTK_CORRUPT, "collection %u: a page changed between two reads", tree->id);
    return rc;
}

/* value.data NULL: the key is to be absent. */
static ftk_status
old_replace(kiln_txn *txn, struct tree *tree, kiln_slice key, const struct old *old,
            kiln_slice value)
{
    if (value.data != NULL)
        return logged_put_at(txn, tree, key, value, &old->place);
    return old->place.path.exact ? logged_delete(txn, tree, key) : FTK_OK;
}

/* ---- append, overwrite ----------------------------------------------------------------------- */

ftk_status
value_splice_read(kiln_txn *txn, const struct value_splice *splice, uint64_t offset,
                  uint8_t *buffer, size_t size)
{
    uint64_t end = offset + size, from = splice->offset, to = from + splice->bytes.size;
    ftk_status rc;

    from = from < offset ? offset : from > end ? end : from; /* the new bytes of this part */
    to = to < offset ? offset : to > end ? end : to;
    FTK_TRY(old_read(txn, splice->tree, splice->key, offset, buffer, from - offset));
    FTK_TRY(old_read(txn, splice->tree, splice->key, to, buffer + (to - offset), end - to));
    if (from < to)
        memcpy(buffer + (from - offset),
               (const uint8_t *)splice->bytes.data + (from - splice->offset), to - from);
out:
    return rc;
}

/* The result stays in its leaf. */
static ftk_status
splice_small(kiln_txn *txn, struct tree *tree, const struct value_splice *splice, struct old *old,
             size_t size)
{
    uint8_t *whole = NULL;
    ftk_status rc;

    if (old->is_near && size <= NEAR_BYTES) {
        if (splice->bytes.size > 0)
            memcpy(old->near + splice->offset, splice->bytes.data, splice->bytes.size);
        return old_replace(txn, tree, splice->key, old, (kiln_slice){old->near, size});
    }
    FTK_TRY(ftk_alloc(size + 1, (void **)&whole));
    FTK_TRY(value_splice_read(txn, splice, 0, whole, size));
    rc = old_replace(txn, tree, splice->key, old, (kiln_slice){whole, size});
out:
    ftk_free(whole);
    return rc;
}

ftk_status
value_splice_check(struct value_splice *splice, bool found, uint64_t old_size, uint64_t *size_out)
{
    *size_out = 0;
    if (splice->appends)
        splice->offset = old_size;
    else if (!found)
        return FTK_ANSWER(FTK_NOTFOUND, "no such key");
    if (splice->offset > old_size)
        return FTK_FAIL(FTK_INVALID, "offset %llu is past the end of a value of %llu bytes",
                        (unsigned long long)splice->offset, (unsigned long long)old_size);
    if (splice->bytes.size > KILN_VALUE_MAX - splice->offset)
        return FTK_FAIL(FTK_TOOBIG, "the value would exceed the limit of %u bytes", KILN_VALUE_MAX);
    const uint64_t end = splice->offset + splice->bytes.size;

    *size_out = end > old_size ? end : old_size;
    return FTK_OK;
}

ftk_status
value_splice(kiln_txn *txn, struct tree *tree, struct value_splice splice, uint64_t *size_out)
{
    const struct value_source source = {.splice = &splice};
    uint64_t size;
    struct old old;
    ftk_status rc;

    *size_out = 0;
    splice.tree = tree;
    FTK_TRY(old_find(txn, tree, splice.key, &old));
    FTK_TRY(value_splice_check(&splice, old.place.path.exact, old.size, &size));
    splice.logs_change = old.place.path.exact && splice.bytes.size <= VALUE_PART_BYTES;
    if (splice.bytes.size == 0 && old.place.path.exact)
        rc = FTK_OK;
    else if (value_is_large(txn->db, splice.key.size, size))
        rc = logged_put_large(txn, tree, splice.key, size, &source, KILN_PUT_REPLACE);
    else
        rc = splice_small(txn, tree, &splice, &old, size);
    if (rc == FTK_OK)
        *size_out = size;
out:
    return rc;
}

/* ---- compare and swap ------------------------------------------------------------------------ */

static ftk_status
old_equals(kiln_txn *txn, const struct tree *tree, kiln_slice key, const struct old *old,
           kiln_slice expected, bool *equal_out)
{
    uint8_t *piece = NULL;
    ftk_status rc;

    *equal_out = old->place.path.exact == (expected.data != NULL) && old->size == expected.size;
    if (!*equal_out || expected.size == 0)
        return FTK_OK;
    if (old->is_near) {
        *equal_out = memcmp(old->near, expected.data, expected.size) == 0;
        return FTK_OK;
    }
    FTK_TRY(ftk_alloc(expected.size < PIECE_BYTES ? expected.size : PIECE_BYTES, (void **)&piece));
    for (size_t at = 0; at < expected.size && *equal_out; at += PIECE_BYTES) {
        size_t size = expected.size - at < PIECE_BYTES ? expected.size - at : PIECE_BYTES;
        FTK_TRY(old_read(txn, tree, key, at, piece, size));
        *equal_out = memcmp(piece, (const uint8_t *)expected.data + at, size) == 0;
    }
out:
    ftk_free(piece);
    return rc;
}

ftk_status
value_swap(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice expected,
           kiln_slice desired)
{
    struct old old;
    bool equal;
    ftk_status rc;

    FTK_ASSERT(expected.data != NULL || expected.size == 0);
    FTK_TRY(old_find(txn, tree, key, &old));
    FTK_TRY(old_equals(txn, tree, key, &old, expected, &equal));
    rc = equal ? old_replace(txn, tree, key, &old, desired)
               : FTK_ANSWER(FTK_CONFLICT, "the key does not have the expected value");
out:
    return rc;
}

/* ---- merge ----------------------------------------------------------------------------------- */

ftk_status
value_merger_check(const struct value_merger *merger, uint64_t old_size)
{
    if (old_size <= merger->size_max)
        return FTK_OK;
    return FTK_FAIL(merger->too_long,
                    "the value has %llu bytes; the limit for this operation is %zu",
                    (unsigned long long)old_size, merger->size_max);
}

ftk_status
value_merge(kiln_txn *txn, struct tree *tree, kiln_slice key, const struct value_merger *merger)
{
    uint8_t *whole = NULL, before;
    kiln_slice value = {NULL, 0};
    struct old old;
    ftk_status rc;

    FTK_TRY(old_find(txn, tree, key, &old));
    FTK_TRY(value_merger_check(merger, old.size));
    if (!old.is_near) {
        FTK_TRY(ftk_alloc(old.size + 1, (void **)&whole));
        FTK_TRY(old_read(txn, tree, key, 0, whole, old.size));
    }
    if (old.place.path.exact)
        value = (kiln_slice){old.is_near ? old.near : whole, old.size};
    before = txn_calls_begin(txn);
    rc = merger->merge(merger->context, &value);
    txn_calls_end(txn, before);
    FTK_TRY(rc);
    rc = old_replace(txn, tree, key, &old, value);
out:
    ftk_free(whole);
    return rc;
}
