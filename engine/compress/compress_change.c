/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_change.c -- a compressed value that is made from the old one. */
#include <string.h>

#include "engine/compress/compress_internal.h"
#include "engine/tree/values/value.h"
#include "ftk/mem.h"

/* An absent key has the size 0. */
static ftk_status
old_find(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct stored *old_out,
         bool *found_out)
{
    const ftk_status rc = stored_find(txn, tree, key, old_out);

    *found_out = rc == FTK_OK;
    if (!*found_out)
        old_out->size = 0;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* value.data NULL: the key is to be absent. */
static ftk_status
old_replace(kiln_txn *txn, struct tree *tree, kiln_slice key, bool found, kiln_slice value)
{
    if (value.data != NULL)
        return compress_put(txn, tree, key, value, KILN_PUT_REPLACE);
    return found ? logged_delete(txn, tree, key) : FTK_OK;
}

ftk_status
compress_splice(kiln_txn *txn, struct tree *tree, struct value_splice splice, uint64_t *size_out)
{
    struct pack_target target = {.tree = tree, .key = splice.key};
    struct stored old;
    struct plain plain;
    struct ftk_span prefix = {NULL, 0};
    uint64_t size, stored_size;
    bool found, in_place;
    ftk_status rc;

    *size_out = 0;
    FTK_TRY(old_find(txn, tree, splice.key, &old, &found));
    FTK_TRY(value_splice_check(&splice, found, old.size, &size));
    plain = (struct plain){size, &old, splice.offset, splice.bytes, NULL};
    in_place = found && old.method == METHOD_PLAIN && old.size > PIECE_BYTES;
    if (found)
        target.form = form_of(&old.open->state, splice.key);
    if (in_place)
        FTK_TRY(plain_prefix(&plain, target.form, &prefix));
    if (!found) {
        rc = compress_put(txn, tree, splice.key, splice.bytes, KILN_PUT_REPLACE);
    } else if (in_place && prefix.size == old.tag_bytes) { /* it is long, or does not shrink */
        splice.offset += old.tag_bytes;
        rc = value_splice(txn, tree, splice, &stored_size);
    } else if (splice.bytes.size > 0) {
        FTK_TRY(pack_store(old.open, &plain, &target, &stored_size));
        train_note(old.open, tree, (struct written){1, plain.size, stored_size});
    }
    if (rc == FTK_OK)
        *size_out = plain.size;
out:
    return rc;
}

static ftk_status
old_equals(const struct stored *old, kiln_slice expected, bool *equal_out)
{
    struct ftk_buffer *piece = &old->open->txn->compress->value;
    ftk_status rc = FTK_OK;

    *equal_out = old->size == expected.size;
    for (uint64_t i = 0; *equal_out && i < pieces_of(old->size); i++) {
        const size_t size = piece_size(old->size, i);

        FTK_TRY(scratch_reserve(piece, size));
        FTK_TRY(stored_read(old, i * PIECE_BYTES, piece->bytes, size));
        *equal_out =
            memcmp(piece->bytes, (const uint8_t *)expected.data + i * PIECE_BYTES, size) == 0;
    }
out:
    return rc;
}

ftk_status
compress_swap(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice expected,
              kiln_slice desired)
{
    struct stored old;
    bool found, equal;
    ftk_status rc;

    FTK_TRY(old_find(txn, tree, key, &old, &found));
    equal = found == (expected.data != NULL);
    if (found && equal)
        FTK_TRY(old_equals(&old, expected, &equal));
    rc = equal ? old_replace(txn, tree, key, found, desired)
               : FTK_ANSWER(FTK_CONFLICT, "the key does not have the expected value");
out:
    return rc;
}

ftk_status
compress_merge(kiln_txn *txn, struct tree *tree, kiln_slice key, const struct value_merger *merger)
{
    uint8_t *whole = NULL, before;
    struct stored old;
    kiln_slice value;
    bool found;
    ftk_status rc;

    FTK_TRY(old_find(txn, tree, key, &old, &found));
    FTK_TRY(value_merger_check(merger, old.size));
    if (found) {
        FTK_TRY(ftk_alloc((size_t)old.size + 1, (void **)&whole));
        FTK_TRY(stored_read(&old, 0, whole, (size_t)old.size));
    }
    value = (kiln_slice){whole, (size_t)old.size};
    before = txn_calls_begin(txn);
    rc = merger->merge(merger->context, &value);
    txn_calls_end(txn, before);
    FTK_TRY(rc);
    rc = old_replace(txn, tree, key, found, value);
out:
    ftk_free(whole);
    return rc;
}
