/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/feed/feed_keys.c -- writes to a collection that is a source.
 *
 * A put or a delete of a short value stages its change first.  Every other write is a statement,
 * which copies the old and the new value from the tree in pieces.
 */
#include "engine/compress/compress.h"
#include "engine/db/api_lent.h"
#include "engine/feed/feed_internal.h"
#include "ftk/bytes_short.h"
#include "ftk/mem.h"

enum { STAGED_BYTES_MAX = 256 << 10 }; /* of a value that is buffered whole */

static bool
keeps_old(const struct tree *tree)
{
    FTK_ASSERT(tree_is_source(tree) && !tree->reserved);
    return (tree->flags & CATALOG_FEED_OLD) != 0;
}

/* ---- values in the tree ---------------------------------------------------------------------- */

static ftk_status
value_look(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_look *look)
{
    return (tree_is_compressed(tree) ? compress_value_read : tree_value_read)(txn, tree, key, look);
}

/* The size of the key's value plus 1, or 0 if it has none. */
static ftk_status
value_measure(kiln_txn *txn, const struct tree *tree, kiln_slice key, uint64_t *measure_out)
{
    struct tree_look look = {0};
    ftk_status rc;

    *measure_out = 0;
    FTK_TRY(tree_gather_apply(txn));
    rc = (tree_is_compressed(tree) ? compress_value_read : tree_look)(txn, tree, key, &look);
    if (rc == FTK_OK)
        *measure_out = look.size + 1;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Append the key's value to the change that was kept last.  Inside a statement. */
static ftk_status
value_append(kiln_txn *txn, const struct tree *tree, kiln_slice key, uint64_t measure)
{
    struct feed_mark *now = &txn->writer.feed.now;
    uint8_t *room;
    ftk_status rc;

    FTK_TRY(feed_room(txn, FTK_VARINT_MAX, false, &room));
    now->size += (size_t)(ftk_varint_put(room, measure) - room);
    for (uint64_t offset = 0; offset + 1 < measure; offset += FEED_BLOCK_BYTES) {
        const uint64_t left = measure - 1 - offset;
        const size_t size = left < FEED_BLOCK_BYTES ? (size_t)left : FEED_BLOCK_BYTES;

        FTK_TRY(feed_room(txn, size, true, &room));
        struct tree_look look = {.offset = offset, .buffer = room, .buffer_size = size};

        FTK_TRY(value_look(txn, tree, key, &look));
        FTK_ASSERT(look.copied == size);
        now->size += size;
    }
out:
    return rc;
}

/* Record a change up to its new value.  Inside a statement. */
static ftk_status
change_begin(kiln_txn *txn, const struct tree *tree, kiln_slice key, uint64_t old_measure)
{
    const bool with_old = keeps_old(tree);
    uint8_t *end;
    ftk_status rc;

    FTK_TRY(feed_stage(txn, FEED_WRITE | (with_old ? FEED_WITH_OLD : 0),
                       (struct feed_source){tree->id, 0}, key, 0, &end));
    feed_staged(txn, end);
    feed_keep(txn);
    if (with_old)
        rc = value_append(txn, tree, key, old_measure);
out:
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

struct wrapping {
    kiln_coll coll;
    kiln_slice low, high; /* `low` is the key of a single change */
    struct feed_operation operation;
};

static ftk_status
key_statement(kiln_txn *txn, void *context)
{
    const struct wrapping *wrapping = context;
    const kiln_slice key = wrapping->low;
    uint64_t before, after;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, wrapping->coll, &tree));
    FTK_TRY(value_measure(txn, tree, key, &before));
    if (before != 0)
        FTK_TRY(change_begin(txn, tree, key, before));
    FTK_TRY(wrapping->operation.run(txn, tree, wrapping->operation.context));
    FTK_TRY(value_measure(txn, tree, key, &after));
    txn->writer.feed.now.adds |= after != 0;
    if (before == 0 && after != 0)
        FTK_TRY(change_begin(txn, tree, key, 0));
    if (before != 0 || after != 0)
        rc = value_append(txn, tree, key, after);
out:
    return rc;
}

ftk_status
feed_key_change(kiln_txn *txn, struct tree *tree, kiln_slice key, struct feed_operation operation)
{
    return txn_statement(txn, key_statement,
                         &(struct wrapping){.coll = tree->id, .low = key, .operation = operation});
}

/* With an operation, record a delete for each key of the range and run it.  Without, a put. */
static ftk_status
range_statement(kiln_txn *txn, void *context)
{
    const struct wrapping *wrapping = context;
    const bool deletes = wrapping->operation.run != NULL;
    kiln_cursor *cursor = NULL;
    struct tree *tree;
    ftk_status rc;

    txn->writer.feed.now.adds |= !deletes;
    FTK_TRY(txn_tree(txn, wrapping->coll, &tree));
    FTK_TRY(cursor_open_tree(txn, tree, KILN_CURSOR_SCAN, &cursor));
    FTK_TRY(cursor_bounds(cursor, wrapping->low, wrapping->high));
    for (rc = cursor_first(cursor); rc == FTK_OK; rc = cursor_next(cursor)) {
        uint64_t measure = 0;
        kiln_slice key;

        FTK_TRY(cursor_item(cursor, &key, NULL));
        if (!deletes || keeps_old(tree))
            FTK_TRY(value_measure(txn, tree, key, &measure));
        FTK_TRY(change_begin(txn, tree, key, deletes ? measure : 0));
        FTK_TRY(value_append(txn, tree, key, deletes ? 0 : measure));
    }
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    cursor_close(cursor);
    cursor = NULL;
    if (deletes)
        rc = wrapping->operation.run(txn, tree, wrapping->operation.context);
out:
    cursor_close(cursor);
    return rc;
}

ftk_status
feed_range_delete(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high,
                  struct feed_operation operation)
{
    if (low.size == 0)
        low.data = NULL;
    return txn_statement(txn, range_statement, &(struct wrapping){tree->id, low, high, operation});
}

ftk_status
feed_bulk_built(kiln_txn *txn, struct tree *tree)
{
    ftk_status rc = txn_statement(txn, range_statement, &(struct wrapping){.coll = tree->id});

    if (rc == FTK_OK)
        return rc;
    const struct ftk_error error = *ftk_error_last();

    if (txn_tree(txn, tree->id, &tree) != FTK_OK || logged_clear(txn, tree) != FTK_OK)
        txn_damage(txn); /* keys that the feed lacks must not be committed */
    ftk_error_set(&error);
    return rc;
}

/* ---- puts and deletes ------------------------------------------------------------------------ */

struct write {
    kiln_slice key, value;
    uint32_t flags;
    bool deletes;
};

static ftk_status
write_run(kiln_txn *txn, struct tree *tree, void *context)
{
    const struct write *write = context;

    tree->shrunk |= write->deletes;
    if (write->deletes)
        return logged_delete(txn, tree, write->key);
    return (tree_is_compressed(tree) ? compress_put : logged_put)(txn, tree, write->key,
                                                                  write->value, write->flags);
}

static ftk_status
write_stage(kiln_txn *txn, const struct tree *tree, const struct write *write, uint64_t old_measure)
{
    const bool with_old = keeps_old(tree);
    uint8_t *to;
    ftk_status rc;

    FTK_TRY(feed_stage(txn, FEED_WRITE | (with_old ? FEED_WITH_OLD : 0),
                       (struct feed_source){tree->id, 0}, write->key,
                       (size_t)2 * FTK_VARINT_MAX + old_measure + write->value.size, &to));
    if (with_old)
        to = ftk_varint_put(to, old_measure);
    if (old_measure > 1) {
        struct tree_look look = {.buffer = to, .buffer_size = old_measure - 1};

        FTK_TRY(value_look(txn, tree, write->key, &look));
        FTK_ASSERT(look.copied == look.buffer_size);
        to += look.copied;
    }
    to = ftk_varint_put(to, write->deletes ? 0 : write->value.size + 1);
    if (write->value.size > 0)
        to = ftk_short_copy(to, write->value.data, write->value.size);
    feed_staged(txn, to);
    txn->writer.feed.now.adds |= !write->deletes;
out:
    return rc;
}

static ftk_status
write_one(kiln_txn *txn, struct tree *tree, struct write *write)
{
    uint64_t old_measure = 0;
    ftk_status rc;

    if (keeps_old(tree))
        FTK_TRY(value_measure(txn, tree, write->key, &old_measure));
    if (old_measure > STAGED_BYTES_MAX || write->value.size > STAGED_BYTES_MAX) {
        rc = feed_key_change(txn, tree, write->key, (struct feed_operation){write_run, write});
        goto out;
    }
    FTK_TRY(write_stage(txn, tree, write, old_measure));
    FTK_TRY(write_run(txn, tree, write));
    feed_keep(txn);
out:
    return rc;
}

ftk_status
feed_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value, uint32_t flags)
{
    struct write write = {key, value, flags, false};
    struct api_lent lent = {.values = &value};
    ftk_status rc;

    if (FTK_LIKELY(!api_is_lent(txn, value.data)))
        return write_one(txn, tree, &write);
    FTK_TRY(api_lent_copy(txn, &lent, 1)); /* a large value, which a statement would release */
    write.value = *lent.values;
    rc = write_one(txn, tree, &write);
out:
    api_lent_free(&lent);
    return rc;
}

ftk_status
feed_delete_key(kiln_txn *txn, struct tree *tree, kiln_slice key)
{
    return write_one(txn, tree, &(struct write){.key = key, .deletes = true});
}

ftk_status
feed_delete_many(kiln_txn *txn, struct tree *tree, const kiln_slice *keys, size_t count,
                 uint64_t *deleted_out)
{
    size_t ahead = 0, fetched;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count; i++) {
        if (i == ahead) {
            ahead += count - i < tree_fetch_max(txn) ? count - i : tree_fetch_max(txn);
            FTK_TRY(tree_fetch_with_values(txn, tree, keys + i, ahead - i, &fetched));
        }
        rc = feed_delete_key(txn, tree, keys[i]);
        *deleted_out += rc == FTK_OK;
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
out:
    return rc;
}

/* ---- batches --------------------------------------------------------------------------------- */

/* How many of the first puts ascend strictly, and fit the block. */
static size_t
chunk_count(const struct logged_batch *batch, size_t room)
{
    const kiln_slice *keys = batch->keys;
    size_t count = 0;

    for (size_t bytes = 0; count < batch->count; count++) {
        bytes += 1 + (size_t)2 * FTK_VARINT_MAX + keys[count].size + batch->values[count].size;
        if (bytes > room ||
            (count > 0 && !ftk_short_below(keys[count - 1].data, keys[count - 1].size,
                                           keys[count].data, keys[count].size)))
            break;
    }
    return count;
}

/* Put some of the first keys.  If the tree stops early, it has applied a prefix of them.  So their
 * changes can be recorded afterwards, into room that was reserved before. */
static ftk_status
chunk_put(kiln_txn *txn, struct tree *tree, struct logged_batch chunk, size_t *done_out)
{
    struct txn_feed *feed = &txn->writer.feed;
    uint8_t *to;
    ftk_status rc;

    *done_out = 0;
    chunk.count = keeps_old(tree) ? 1 : chunk_count(&chunk, FEED_BLOCK_BYTES);
    if (chunk.count <= 1) {
        rc = write_one(txn, tree, &(struct write){*chunk.keys, *chunk.values, chunk.flags, false});
        *done_out = rc == FTK_OK;
        goto out;
    }
    FTK_TRY(feed_stage(txn, FEED_WRITE, (struct feed_source){tree->id, 0}, *chunk.keys,
                       FEED_BLOCK_BYTES, &to));
    FTK_TRY(tree_gather_apply(txn));
    rc = (tree_is_compressed(tree) ? compress_put_many : logged_put_many)(txn, tree, &chunk,
                                                                          done_out);
    for (size_t i = 0; i < *done_out; i++) {
        const kiln_slice key = chunk.keys[i], value = chunk.values[i];

        if (i > 0) {
            *to = FEED_WRITE;
            to = ftk_short_copy(ftk_varint_put(to + 1, key.size), key.data, key.size);
        }
        to = ftk_varint_put(to, value.size + 1);
        if (value.size > 0)
            to = ftk_short_copy(to, value.data, value.size);
    }
    if (*done_out > 0) {
        feed_staged(txn, to);
        feed_keep(txn);
        feed->now.count += *done_out - 1;
        feed->now.adds = true;
    }
out:
    return rc;
}

ftk_status
feed_put_many(kiln_txn *txn, struct tree *tree, const struct logged_batch *batch, size_t *done_out)
{
    struct logged_batch rest = *batch;
    kiln_slice *ordered = NULL;
    ftk_status rc = FTK_OK;

    *done_out = 0;
    if (chunk_count(batch, SIZE_MAX) < batch->count) {
        FTK_TRY(tree_batch_order(batch->keys, batch->values, batch->count, &ordered));
        rest.keys = ordered;
        rest.values = ordered + batch->count;
    }
    while (rest.count > 0 && rc == FTK_OK) {
        size_t done;

        rc = chunk_put(txn, tree, rest, &done);
        FTK_ASSERT(done <= rest.count && (done > 0 || rc != FTK_OK));
        *done_out += done;
        rest.keys += done;
        rest.values += done;
        rest.count -= done;
    }
out:
    ftk_free(ordered);
    return rc;
}
