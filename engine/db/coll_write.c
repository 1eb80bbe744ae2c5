/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/coll_write.c -- puts and deletes, for programs and for the extension. */
#include "engine/db/coll_write.h"

#include "engine/db/api_lent.h"
#include "engine/db/compress_hooks.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/db/extension.h"
#include "engine/db/feed_hooks.h"
#include "engine/tree/layers/layers_unsorted.h"
#include "engine/tree/values/value.h"

/* The records layer passes the changes of a container to the feed itself. */
static inline bool
feeds(const struct tree *tree)
{
    return tree_is_source(tree) && !tree->reserved;
}

static ftk_status
drop_run(kiln_txn *txn, struct tree *tree, void *context)
{
    (void)context;
    return (tree_is_compressed(tree) ? compress_hooks.drop : coll_drop)(txn, tree->id);
}

static kiln_status
drop(kiln_txn *txn, kiln_coll coll, enum writer writer)
{
    struct tree *tree;
    ftk_status rc = write_begin(txn, coll, writer, &tree);

    if (rc == FTK_OK)
        rc = feeds(tree) ? feed_hooks.coll_drop(txn, tree, (struct feed_operation){drop_run, NULL})
                         : drop_run(txn, tree, NULL);
    return write_answer(txn, rc);
}

kiln_status
kiln_coll_drop(kiln_txn *txn, kiln_coll coll)
{
    return drop(txn, coll, PROGRAM);
}

kiln_status
extension_coll_drop(kiln_txn *txn, kiln_coll coll)
{
    return drop(txn, coll, EXTENSION);
}

/* Puts wait to be applied, and here is another one.  What is not right about it is said where it is
 * not gathered. */
static bool
goes_with_gathered(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice value, uint32_t flags)
{
    return txn->writer.gathered->id == coll && flags == KILN_PUT_REPLACE &&
           txn_check_write(txn) == FTK_OK && check_key(key.data, key.size) == FTK_OK &&
           (value.data != NULL || value.size == 0) &&
           !value_is_large(txn->db, key.size, value.size) &&
           tree_gathers(txn, txn->writer.gathered);
}

/* A put whose value is compressed, or recorded, or both. */
static inline bool
is_special(const struct tree *tree)
{
    return FTK_UNLIKELY((tree->flags & (CATALOG_COMPRESSED | CATALOG_FEED)) != 0);
}

static ftk_status
special_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value, uint32_t flags)
{
    return (feeds(tree)                ? feed_hooks.put
            : tree_is_compressed(tree) ? compress_hooks.put
                                       : logged_put)(txn, tree, key, value, flags);
}

static inline kiln_status
put(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice value, uint32_t flags,
    enum writer writer)
{
    struct tree *tree = txn->writer.gathered;
    ftk_status rc;

    if (FTK_UNLIKELY(tree != NULL) && goes_with_gathered(txn, coll, key, value, flags))
        return write_answer(txn, is_special(tree) ? special_put(txn, tree, key, value, flags)
                                                  : tree_gather_put(txn, tree, key, value));
    if (txn_is_deferred(txn) && flags == KILN_PUT_REPLACE &&
        txn_deferred_put(txn, coll, (kiln_slice[]){key}, (kiln_slice[]){value}, 1))
        return KILN_OK;
    rc = write_begin(txn, coll, writer, &tree);
    if (rc == FTK_OK)
        rc = check_key(key.data, key.size);
    if (FTK_UNLIKELY(rc != FTK_OK))
        return write_answer(txn, rc);
    if (FTK_UNLIKELY(flags > KILN_PUT_UPDATE || (value.data == NULL && value.size > 0)))
        return write_answer(
            txn, FTK_FAIL(FTK_INVALID, "put: invalid flags %#x, or the value is NULL", flags));
    if (is_special(tree))
        return key_answer(txn, coll, key, special_put(txn, tree, key, value, flags));
    return key_answer(txn, coll, key, logged_put(txn, tree, key, value, flags));
}

/* A large value may stay where it is: nobody changes a run, and this one is pinned to the end. */
static kiln_status
put_lent(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice value, uint32_t flags,
         enum writer writer)
{
    bool large = key.size <= KILN_KEY_MAX && value_is_large(txn->db, key.size, value.size);
    struct api_lent lent = {.keys = &key, .values = large ? NULL : &value};
    kiln_status rc;

    if (key.size > KILN_KEY_MAX)
        return txn_answer(txn, check_key(key.data, key.size));
    rc = txn_answer(txn, api_lent_copy(txn, &lent, 1));
    FTK_ASSERT(rc != KILN_OK || !api_is_lent(txn, lent.keys->data));
    if (rc == KILN_OK)
        rc = put(txn, coll, *lent.keys, large ? value : *lent.values, flags, writer);
    api_lent_free(&lent);
    return rc;
}

static ftk_status
check_batch(const struct logged_batch *batch)
{
    if (batch->flags > KILN_PUT_UPDATE)
        return FTK_FAIL(FTK_INVALID, "put: invalid flags %#x", batch->flags);
    if (batch->values == NULL && batch->count > 0)
        return FTK_FAIL(FTK_INVALID, "put_many: values is NULL");
    for (size_t i = 0; i < batch->count; i++) {
        if (batch->values[i].data == NULL && batch->values[i].size > 0)
            return FTK_FAIL(FTK_INVALID, "put_many: key %zu has no value", i);
    }
    return check_keys(batch->keys, batch->count);
}

FTK_NOINLINE kiln_status
concurrent_puts(kiln_txn *txn, kiln_coll coll, const struct logged_batch *batch, size_t *done_out)
{
    size_t done = 0;
    ftk_status rc = check_batch(batch);

    if (rc == FTK_OK)
        rc = concurrent_hooks.put_many(txn, coll, batch, &done);
    if (done_out != NULL)
        *done_out = done;
    return txn_answer(txn, rc);
}

/* With a NULL count it is blind. */
FTK_NOINLINE kiln_status
concurrent_deletes(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
                   uint64_t *deleted_out)
{
    ftk_status rc = check_keys(keys, count);

    if (deleted_out != NULL)
        *deleted_out = 0;
    if (rc == FTK_OK)
        rc = concurrent_hooks.delete_many(txn, coll, keys, count, deleted_out);
    return txn_answer(txn, rc);
}

kiln_status
kiln_put(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, const void *value,
         size_t value_size, uint32_t flags)
{
    const kiln_slice key_slice = {key, key_size}, value_slice = {value, value_size};

    if (txn_is_concurrent(txn))
        return concurrent_puts(txn, coll,
                               &(struct logged_batch){&(kiln_slice){key, key_size},
                                                      &(kiln_slice){value, value_size}, 1, flags},
                               NULL);
    if (FTK_UNLIKELY(api_is_lent(txn, value) || api_is_lent(txn, key)))
        return put_lent(txn, coll, key_slice, value_slice, flags, PROGRAM);
    return put(txn, coll, key_slice, value_slice, flags, PROGRAM);
}

kiln_status
extension_put(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice value, uint32_t flags)
{
    if (FTK_UNLIKELY(api_is_lent(txn, value.data) || api_is_lent(txn, key.data)))
        return put_lent(txn, coll, key, value, flags, EXTENSION);
    return put(txn, coll, key, value, flags, EXTENSION);
}

static kiln_status
delete_key(kiln_txn *txn, kiln_coll coll, kiln_slice key, enum writer writer)
{
    uint8_t lent[KILN_KEY_MAX];
    struct tree *tree;
    ftk_status rc;

    key.data = api_lent_key(txn, key.data, key.size, lent);
    if ((rc = write_begin(txn, coll, writer, &tree)) != FTK_OK ||
        (rc = check_key(key.data, key.size)) != FTK_OK)
        return write_answer(txn, rc);
    tree->shrunk = true;
    rc = feeds(tree) ? feed_hooks.delete_key(txn, tree, key) : logged_delete(txn, tree, key);
    return key_answer(txn, coll, key, rc);
}

kiln_status
kiln_delete(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size)
{
    uint64_t deleted;

    if (!txn_is_concurrent(txn))
        return delete_key(txn, coll, (kiln_slice){key, key_size}, PROGRAM);
    const kiln_status rc = concurrent_deletes(txn, coll, &(kiln_slice){key, key_size}, 1, &deleted);

    if (rc == KILN_OK && deleted == 0)
        return txn_answer(txn, FTK_ANSWER(FTK_NOTFOUND, "no such key"));
    return rc;
}

kiln_status
extension_delete(kiln_txn *txn, kiln_coll coll, kiln_slice key)
{
    return delete_key(txn, coll, key, EXTENSION);
}

static kiln_status
put_many(kiln_txn *txn, kiln_coll coll, struct logged_batch *batch, enum writer writer,
         size_t *done_out)
{
    struct api_lent lent = {.keys = batch->keys, .values = batch->values};
    size_t done = 0;
    struct tree *tree;
    ftk_status rc;

    if (done_out != NULL)
        *done_out = 0;
    FTK_TRY(write_begin(txn, coll, writer, &tree));
    if (writer == PROGRAM) { /* the extension's are right, and its own */
        FTK_TRY(check_batch(batch));
        FTK_TRY(api_lent_copy(txn, &lent, batch->count));
    }
    FTK_DEBUG_ASSERT(check_batch(batch) == FTK_OK && !api_any_lent(txn, &lent, batch->count));
    batch->keys = lent.keys;
    batch->values = lent.values;
    rc = feeds(tree)                ? feed_hooks.put_many(txn, tree, batch, &done)
         : tree_is_compressed(tree) ? compress_hooks.put_many(txn, tree, batch, &done)
                                    : logged_put_many(txn, tree, batch, &done);
    FTK_ASSERT(rc == FTK_OK ? done == batch->count : done <= batch->count);
    if (done_out != NULL)
        *done_out = done;
out:
    api_lent_free(&lent);
    return write_answer(txn, rc);
}

kiln_status
kiln_put_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, const kiln_slice *values,
              size_t count, uint32_t flags, size_t *done_out)
{
    struct logged_batch batch = {keys, values, count, flags};

    if (txn_is_concurrent(txn))
        return concurrent_puts(txn, coll, &batch, done_out);
    if (txn_is_deferred(txn) && flags == KILN_PUT_REPLACE &&
        txn_deferred_put(txn, coll, keys, values, count)) {
        if (done_out != NULL)
            *done_out = count;
        return KILN_OK;
    }
    return put_many(txn, coll, &batch, PROGRAM, done_out);
}

kiln_status
extension_put_many(kiln_txn *txn, kiln_coll coll, struct extension_batch *batch)
{
    struct logged_batch logged = {batch->keys, batch->values, batch->count, batch->flags};

    return put_many(txn, coll, &logged, EXTENSION, &batch->done);
}

bool
extension_takes_unsorted(kiln_txn *txn, kiln_coll coll)
{
    struct tree *tree;

    return txn_tree(txn, coll, &tree) == FTK_OK && unsorted_is_wanted(txn, tree);
}

void
extension_settle(kiln_txn *txn, kiln_coll coll, uint64_t keys_max)
{
    struct tree *tree;

    if (txn->db->overlay || txn_tree(txn, coll, &tree) != FTK_OK || tree->layers == NULL ||
        tree->layers->keys > keys_max)
        return;
    if (write_begin(txn, coll, EXTENSION, &tree) == FTK_OK && tree->layers != NULL)
        layers_settle_now(txn, tree);
    (void)write_answer(txn, FTK_OK);
}

static kiln_status
delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count, enum writer writer,
            uint64_t *deleted_out)
{
    struct api_lent lent = {.keys = keys};
    uint64_t deleted = 0;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(write_begin(txn, coll, writer, &tree));
    if (writer == PROGRAM) { /* as put_many */
        FTK_TRY(check_keys(keys, count));
        FTK_TRY(api_lent_copy(txn, &lent, count));
    }
    FTK_DEBUG_ASSERT(check_keys(keys, count) == FTK_OK && !api_any_lent(txn, &lent, count));
    tree->shrunk = true;
    if (count > 0)
        rc = (feeds(tree) ? feed_hooks.delete_many : tree_delete_many)(txn, tree, lent.keys, count,
                                                                       &deleted);
    FTK_ASSERT(deleted <= count);
out:
    api_lent_free(&lent);
    if (deleted_out != NULL)
        *deleted_out = deleted;
    return write_answer(txn, rc);
}

kiln_status
kiln_delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
                 uint64_t *deleted_out)
{
    uint64_t deleted;

    if (txn_is_concurrent(txn))
        return concurrent_deletes(txn, coll, keys, count,
                                  deleted_out != NULL ? deleted_out : &deleted);
    return delete_many(txn, coll, keys, count, PROGRAM, deleted_out);
}

kiln_status
kiln_delete_blind(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count)
{
    struct api_lent lent = {.keys = keys};
    uint64_t deleted = 0;
    struct tree *tree;
    ftk_status rc;

    if (txn_is_concurrent(txn))
        return concurrent_deletes(txn, coll, keys, count, NULL);
    FTK_TRY(write_begin(txn, coll, PROGRAM, &tree));
    FTK_TRY(check_keys(keys, count));
    FTK_TRY(api_lent_copy(txn, &lent, count));
    rc = feeds(tree) ? feed_hooks.delete_many(txn, tree, lent.keys, count, &deleted)
                     : layers_delete_blind(txn, tree, lent.keys, count);
out:
    api_lent_free(&lent);
    return write_answer(txn, rc);
}

kiln_status
extension_delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count)
{
    return delete_many(txn, coll, keys, count, EXTENSION, NULL);
}

struct range_deletion {
    struct range range;
    bool counts;
    uint64_t deleted;
};

static ftk_status
range_run(kiln_txn *txn, struct tree *tree, void *context)
{
    struct range_deletion *deletion = context;

    return logged_delete_range(txn, tree, deletion->range.low, deletion->range.high,
                               deletion->counts ? &deletion->deleted : NULL);
}

static kiln_status
delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low, const kiln_slice *high,
             enum writer writer, uint64_t *deleted_out)
{
    struct range_deletion deletion;
    struct range *const range = &deletion.range;
    struct tree *tree;
    ftk_status rc;

    deletion.counts = deleted_out != NULL;
    deletion.deleted = 0;
    FTK_TRY(range_read(low, high, range));
    if (txn_is_concurrent(txn)) {
        rc = concurrent_hooks.delete_range(txn, coll, range->low, range->high,
                                           deletion.counts ? &deletion.deleted : NULL);
        goto out;
    }
    FTK_TRY(write_begin(txn, coll, writer, &tree));
    tree->shrunk = true;
    if (!range->empty)
        rc = feeds(tree) ? feed_hooks.range_delete(txn, tree, range->low, range->high,
                                                   (struct feed_operation){range_run, &deletion})
                         : range_run(txn, tree, &deletion);
    FTK_ASSERT(rc == FTK_OK || deletion.deleted == 0);
out:
    if (deleted_out != NULL)
        *deleted_out = deletion.deleted;
    return write_answer(txn, rc);
}

kiln_status
kiln_delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low, const kiln_slice *high,
                  uint64_t *deleted_out)
{
    return delete_range(txn, coll, low, high, PROGRAM, deleted_out);
}

kiln_status
extension_delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low, const kiln_slice *high,
                       uint64_t *deleted_out)
{
    return delete_range(txn, coll, low, high, EXTENSION, deleted_out);
}
