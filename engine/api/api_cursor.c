/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_cursor.c -- kiln.h: cursors. */
#include <string.h>

#include "engine/api/api_internal.h"
#include "engine/compress/compress.h"
#include "engine/db/api_lent.h"
#include "engine/db/coll.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/tree/cursor_handle.h"
#include "engine/tree/cursor_step.h"
#include "ftk/mem.h"

kiln_status
kiln_cursor_open(kiln_txn *txn, kiln_coll coll, uint32_t flags, kiln_cursor **cursor_out)
{
    kiln_cursor *cursor;
    struct tree *tree;
    ftk_status rc;

    *cursor_out = NULL;
    txn_unhold(txn);
    if (flags & ~(uint32_t)KILN_CURSOR_SCAN) {
        rc = FTK_FAIL(FTK_INVALID, "unknown flags 0x%x", flags);
        goto out;
    }
    if (txn_is_concurrent(txn))
        return txn_answer(txn, concurrent_hooks.cursor_open(txn, coll, flags, cursor_out));
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(cursor_open_tree(txn, tree, flags, &cursor));
    FTK_ASSERT(cursor->txn == txn && cursor->tree == tree);
    rc = cursor_handle_open(cursor, cursor_out);
    if (rc != FTK_OK)
        cursor_close(cursor);
out:
    return txn_answer(txn, rc);
}

void
kiln_cursor_close(kiln_cursor *cursor)
{
    cursor_handle_close(cursor);
}

/* Before a move: a renewed transaction's cursor reads its tree again, an ended one's has none. */
static inline ftk_status
ready(kiln_cursor *cursor)
{
    return FTK_UNLIKELY(cursor->renewed) ? coll_cursor_ready(cursor) : FTK_OK;
}

/* The same before first, last and the seeks: one that fails leaves the cursor on no item. */
static inline ftk_status
ready_to_seek(kiln_cursor *cursor)
{
    ftk_status rc = ready(cursor);

    if (FTK_UNLIKELY(rc != FTK_OK) && cursor->txn != NULL)
        cursor_unposition(cursor);
    return rc;
}

static inline kiln_status
answer(kiln_cursor *cursor, ftk_status status)
{
    if (FTK_LIKELY(status == FTK_OK))
        return KILN_OK;
    return cursor->txn == NULL ? status : txn_answer(cursor->txn, status);
}

/* For calls that need no place in the tree. */
static ftk_status
alive(const kiln_cursor *cursor)
{
    if (FTK_LIKELY(cursor->txn != NULL))
        return FTK_OK;
    return FTK_ANSWER(FTK_STATE, "the cursor's transaction has ended");
}

FTK_NOINLINE kiln_status
concurrent_move(kiln_cursor *cursor, enum cursor_move move, const void *key, size_t key_size)
{
    return answer(cursor, concurrent_hooks.cursor_move(cursor, move, (kiln_slice){key, key_size}));
}

kiln_status
kiln_cursor_first(kiln_cursor *handle)
{
    kiln_cursor *cursor = cursor_resolve(handle);

    if (cursor_is_concurrent(cursor))
        return concurrent_move(cursor, MOVE_FIRST, NULL, 0);
    ftk_status rc = ready_to_seek(cursor);

    return answer(cursor, FTK_LIKELY(rc == FTK_OK) ? cursor_first(cursor) : rc);
}

kiln_status
kiln_cursor_last(kiln_cursor *handle)
{
    kiln_cursor *cursor = cursor_resolve(handle);

    if (cursor_is_concurrent(cursor))
        return concurrent_move(cursor, MOVE_LAST, NULL, 0);
    ftk_status rc = ready_to_seek(cursor);

    return answer(cursor, FTK_LIKELY(rc == FTK_OK) ? cursor_last(cursor) : rc);
}

/* Not inlined, so that the common step in kiln_cursor_next saves no registers. */
static __attribute__((noinline)) kiln_status
next_checked(kiln_cursor *cursor)
{
    if (cursor_is_concurrent(cursor))
        return concurrent_move(cursor, MOVE_NEXT, NULL, 0);
    ftk_status rc = ready(cursor);

    return answer(cursor, FTK_LIKELY(rc == FTK_OK) ? cursor_next(cursor) : rc);
}

kiln_status
kiln_cursor_next(kiln_cursor *handle)
{
    kiln_cursor *cursor = cursor_resolve(handle);

    if (FTK_LIKELY(!cursor->renewed && cursor_next_in_leaf(cursor)))
        return KILN_OK;
    return next_checked(cursor);
}

kiln_status
kiln_cursor_prev(kiln_cursor *handle)
{
    kiln_cursor *cursor = cursor_resolve(handle);

    if (cursor_is_concurrent(cursor))
        return concurrent_move(cursor, MOVE_PREV, NULL, 0);
    ftk_status rc = ready(cursor);

    return answer(cursor, FTK_LIKELY(rc == FTK_OK) ? cursor_prev(cursor) : rc);
}

static ftk_status
check_seek(kiln_cursor *cursor, const void *key, size_t size)
{
    if ((key == NULL && size > 0) || size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "seek: a key of %zu bytes is too long or NULL", size);
    return cursor_is_concurrent(cursor) ? FTK_OK : ready_to_seek(cursor);
}

kiln_status
kiln_cursor_seek(kiln_cursor *handle, const void *key, size_t key_size)
{
    kiln_cursor *cursor = cursor_resolve(handle);
    uint8_t lent[KILN_KEY_MAX];
    ftk_status rc = check_seek(cursor, key, key_size);

    if (rc == FTK_OK && cursor_is_concurrent(cursor))
        return concurrent_move(cursor, MOVE_SEEK, key, key_size);
    if (FTK_LIKELY(rc == FTK_OK)) {
        key = key_size > 0 ? api_lent_key(cursor->txn, key, key_size, lent) : "";
        rc = cursor_seek(cursor, key, key_size);
    }
    return answer(cursor, rc);
}

kiln_status
kiln_cursor_seek_before(kiln_cursor *handle, const void *key, size_t key_size)
{
    kiln_cursor *cursor = cursor_resolve(handle);
    uint8_t lent[KILN_KEY_MAX];
    ftk_status rc = check_seek(cursor, key, key_size);

    if (rc == FTK_OK && cursor_is_concurrent(cursor))
        return concurrent_move(cursor, MOVE_SEEK_BEFORE, key, key_size);
    if (FTK_LIKELY(rc == FTK_OK)) {
        key = key_size > 0 ? api_lent_key(cursor->txn, key, key_size, lent) : "";
        rc = cursor_seek_before(cursor, key, key_size);
    }
    return answer(cursor, rc);
}

kiln_status
kiln_cursor_bounds(kiln_cursor *handle, kiln_slice low, kiln_slice high)
{
    kiln_cursor *cursor = cursor_resolve(handle);
    ftk_status rc = alive(cursor);

    return answer(cursor, rc != FTK_OK ? rc : cursor_bounds(cursor, low, high));
}

kiln_status
kiln_cursor_prefix(kiln_cursor *handle, const void *prefix, size_t prefix_size)
{
    kiln_cursor *cursor = cursor_resolve(handle);
    uint8_t high[KILN_KEY_MAX];
    kiln_slice above = {NULL, 0};
    ftk_status rc = alive(cursor);

    if (rc != FTK_OK)
        return rc;
    if (prefix_size > KILN_KEY_MAX || (prefix == NULL && prefix_size > 0))
        return answer(cursor, FTK_FAIL(FTK_INVALID, "a prefix of %zu bytes is too long or NULL",
                                       prefix_size));
    above.size = ftk_bytes_prefix_end(prefix, prefix_size, high);
    if (above.size > 0)
        above.data = high;
    return txn_answer(
        cursor->txn,
        cursor_bounds(cursor, (kiln_slice){prefix_size > 0 ? prefix : "", prefix_size}, above));
}

static inline ftk_status
item_get(kiln_cursor *cursor, kiln_slice *key_out, kiln_slice *value_out)
{
    if (tree_is_compressed(cursor->tree) && value_out != NULL)
        return compress_cursor_item(cursor, key_out, value_out);
    return cursor_item(cursor, key_out, value_out);
}

/* Not inlined, so that kiln_cursor_item need not keep its arguments across a call. */
static __attribute__((noinline)) kiln_status
item_after_renewal(kiln_cursor *cursor, kiln_slice *key_out, kiln_slice *value_out)
{
    if (cursor_is_concurrent(cursor))
        return answer(cursor, concurrent_hooks.cursor_item(cursor, key_out, value_out));
    ftk_status rc = ready(cursor);

    if (rc == FTK_OK)
        return answer(cursor, item_get(cursor, key_out, value_out));
    if (key_out != NULL)
        *key_out = (kiln_slice){NULL, 0};
    if (value_out != NULL)
        *value_out = (kiln_slice){NULL, 0};
    return answer(cursor, rc);
}

kiln_status
kiln_cursor_item(kiln_cursor *handle, kiln_slice *key_out, kiln_slice *value_out)
{
    kiln_cursor *cursor = cursor_resolve(handle);

    if (FTK_UNLIKELY(cursor->renewed))
        return item_after_renewal(cursor, key_out, value_out);
    return answer(cursor, item_get(cursor, key_out, value_out));
}

ftk_status
api_entries_check(kiln_entries *entries)
{
    kiln_entries known = KILN_ENTRIES_INIT;
    ftk_status rc;

    if (entries->size < sizeof(known))
        return FTK_FAIL(FTK_INVALID, "kiln_entries: size is not set; call kiln_entries_init");
    entries->count = entries->bytes_needed = 0;
    FTK_TRY(struct_options_read(entries, "kiln_entries", &known, sizeof(known)));
    if (known.flags & ~(uint32_t)(KILN_ENTRIES_KEYS | KILN_ENTRIES_HERE))
        rc = FTK_FAIL(FTK_INVALID, "kiln_entries: unknown flags %#x", known.flags);
    else if (known.capacity == 0 || known.offsets == NULL)
        rc = FTK_FAIL(FTK_INVALID,
                      "kiln_entries: the offsets array is NULL or too small for one entry");
    else if (known.bytes == NULL && known.bytes_capacity > 0)
        rc = FTK_FAIL(FTK_INVALID, "kiln_entries: the buffer is NULL");
out:
    return rc;
}

static kiln_status
many(kiln_cursor *handle, bool forward, kiln_entries *entries)
{
    kiln_cursor *cursor = cursor_resolve(handle);
    bool unpacks;
    ftk_status rc;

    FTK_TRY(api_entries_check(entries));
    if (cursor_is_concurrent(cursor)) {
        rc = concurrent_hooks.cursor_many(cursor, forward, entries);
        goto out;
    }
    FTK_TRY(ready(cursor));
    unpacks = tree_is_compressed(cursor->tree) && (entries->flags & KILN_ENTRIES_KEYS) == 0;
    rc = cursor_many(cursor, forward, entries, unpacks ? compress_cursor_copy : NULL);
    FTK_ASSERT((rc == FTK_OK) == (entries->count > 0) && entries->count <= entries->capacity);
out:
    return answer(cursor, rc);
}

kiln_status
kiln_cursor_next_many(kiln_cursor *cursor, kiln_entries *entries_inout)
{
    return many(cursor, true, entries_inout);
}

kiln_status
kiln_cursor_prev_many(kiln_cursor *cursor, kiln_entries *entries_inout)
{
    return many(cursor, false, entries_inout);
}

kiln_status
kiln_cursor_delete(kiln_cursor *handle)
{
    kiln_cursor *cursor = cursor_resolve(handle);
    kiln_slice key;
    ftk_status rc = alive(cursor);

    if (rc == FTK_OK && !cursor_is_concurrent(cursor))
        rc = txn_check_write(cursor->txn);
    if (rc == FTK_OK)
        rc = kiln_cursor_item(handle, &key, NULL);
    FTK_ASSERT(rc != FTK_OK || (cursor->txn->write && key.size > 0));
    if (rc == FTK_OK)
        rc = kiln_delete(cursor->txn, cursor->tree->id, key.data, key.size);
    if (rc == FTK_OK)
        cursor->deleted = true;
    return answer(cursor, rc);
}
