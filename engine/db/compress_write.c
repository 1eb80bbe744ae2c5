/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_write.c -- puts into a compressed collection. */
#include "engine/db/compress_internal.h"
#include "ftk/mem.h"

enum {
    SLICE_BYTES = 1 << 20, /* of a batch that are compressed at a time */
    SLICE_KEYS = 65536,
    STREAMED_BYTES_MAX = 16 << 20, /* a longer stream is compressed by the task */
};

ftk_status
compress_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value, uint32_t flags)
{
    struct pack_target target = {.tree = tree, .key = key, .flags = flags};
    struct compressed *open;
    ftk_status rc;

    FTK_TRY(compressed_open(txn, tree, &open));
    target.form = form_of(&open->state, key);
    FTK_TRY(pack_store(open, &(struct plain){.size = value.size, .bytes = value}, &target));
    train_note(open, tree, 1, value.size);
out:
    return rc;
}

ftk_status
compress_bulk_add(kiln_bulk *bulk, kiln_slice key, kiln_slice value)
{
    struct pack_target target = {.tree = bulk_tree(bulk), .key = key, .bulk = bulk};
    struct compressed *open;
    ftk_status rc;

    FTK_TRY(compressed_open(bulk_txn(bulk), target.tree, &open));
    target.form = form_of(&open->state, key);
    FTK_TRY(pack_store(open, &(struct plain){.size = value.size, .bytes = value}, &target));
    train_note_bulk(open, key, value);
out:
    return rc;
}

/* ---- batches --------------------------------------------------------------------------------- */

/* How many first values go together, and their bytes.  0: the first has several pieces. */
static size_t
slice_count(const struct logged_batch *batch, size_t *bytes_out)
{
    size_t count = 0;

    *bytes_out = 0;
    while (count < batch->count && count < SLICE_KEYS && *bytes_out < SLICE_BYTES &&
           batch->values[count].size <= PIECE_BYTES)
        *bytes_out += batch->values[count++].size;
    return count;
}

static ftk_status
slice_put(kiln_txn *txn, struct tree *tree, struct logged_batch slice, size_t bytes,
          size_t *done_out)
{
    kiln_slice *values = NULL;
    struct compressed *open;
    ftk_status rc;

    FTK_TRY(compressed_open(txn, tree, &open));
    FTK_TRY(ftk_alloc(slice.count * (sizeof(*values) + 1) + bytes, (void **)&values));
    FTK_TRY(pack_many(open, &slice, bytes, (uint8_t *)(values + slice.count), values));
    slice.values = values;
    FTK_TRY(logged_put_many(txn, tree, &slice, done_out));
    train_note(open, tree, slice.count, bytes);
out:
    ftk_free(values);
    return rc;
}

/* A batch of several slices is sorted first, because its puts are defined to be in key order. */
ftk_status
compress_put_many(kiln_txn *txn, struct tree *tree, const struct logged_batch *batch,
                  size_t *done_out)
{
    struct logged_batch rest = *batch;
    kiln_slice *ordered = NULL;
    size_t bytes;
    ftk_status rc = FTK_OK;

    *done_out = 0;
    if (slice_count(batch, &bytes) < batch->count) {
        FTK_TRY(tree_batch_order(batch->keys, batch->values, batch->count, &ordered));
        rest.keys = ordered;
        rest.values = ordered + batch->count;
    }
    while (rc == FTK_OK && rest.count > 0) {
        struct logged_batch slice = rest;
        size_t done = 0;

        slice.count = slice_count(&rest, &bytes);
        if (slice.count > 0) {
            rc = slice_put(txn, tree, slice, bytes, &done);
        } else {
            rc = compress_put(txn, tree, rest.keys[0], rest.values[0], rest.flags);
            done = rc == FTK_OK;
        }
        *done_out += done;
        rest.keys += done;
        rest.values += done;
        rest.count -= done;
    }
out:
    ftk_free(ordered);
    return rc;
}

/* ---- streams --------------------------------------------------------------------------------- */

struct streamed {
    kiln_coll coll;
    kiln_slice key;
    struct plain plain;
};

/* Store the value plain, and let the task's pass cover its key. */
static ftk_status
long_stream_put(kiln_txn *txn, void *context)
{
    const struct streamed *streamed = context;
    struct pack_target target = {.key = streamed->key};
    struct compress_state state;
    struct compressed *open;
    struct bound after;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, streamed->coll, &target.tree));
    FTK_TRY(compressed_open(txn, target.tree, &open));
    state = open->state;
    target.form = state_is_bare(&state, target.key) ? FORM_BARE : FORM_PLAIN;
    FTK_TRY(pack_store(open, &streamed->plain, &target));
    if (!state.on)
        goto out;
    bound_set_after(&after, target.key);
    state_pass_widen(&state, target.key, &after);
    FTK_TRY(state_write(txn, &state));
    rc = compress_worker.tasks_wake(txn);
out:
    return rc;
}

ftk_status
compress_put_streamed(kiln_txn *txn, struct tree *tree, kiln_slice key, uint64_t size,
                      const struct value_source *source)
{
    struct streamed streamed = {tree->id, key, {.size = size, .stream = source}};
    uint8_t *whole = NULL;
    ftk_status rc;

    if (size > STREAMED_BYTES_MAX)
        return txn_statement(txn, long_stream_put, &streamed);
    FTK_TRY(ftk_alloc((size_t)size + 1, (void **)&whole));
    for (size_t at = 0; at < size; at += VALUE_PART_BYTES)
        FTK_TRY(value_source_read(txn, source, whole + at,
                                  size - at < VALUE_PART_BYTES ? size - at : VALUE_PART_BYTES));
    rc = compress_put(txn, tree, key, (kiln_slice){whole, (size_t)size}, KILN_PUT_REPLACE);
out:
    ftk_free(whole);
    return rc;
}
