/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_coll.c -- kiln.h: collections, batches, bulk. */
#include <string.h>

#include "engine/api/api_internal.h"
#include "engine/compress/compress.h"
#include "engine/db/api_lent.h"
#include "engine/db/coll.h"
#include "engine/db/coll_write.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/db/extension.h"
#include "engine/db/feed_hooks.h"
#include "engine/db/txn.h"
#include "engine/recovery/early.h"
#include "engine/share/guest_get.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/tree_excerpt.h"
#include "engine/tree/values/value.h"
#include "ftk/mem.h"

kiln_status
kiln_coll_open(kiln_txn *txn, const char *name, uint32_t flags, kiln_coll *coll_out)
{
    *coll_out = 0;
    if (name == NULL || name[0] == COLL_RESERVED_NAME_BYTE)
        return txn_answer(txn, FTK_FAIL(FTK_INVALID, "invalid collection name"));
    if (flags & ~(uint32_t)(KILN_COLL_CREATE | KILN_COLL_EXCLUSIVE))
        return txn_answer(txn, FTK_FAIL(FTK_INVALID, "unknown flags %#x", flags));
    const ftk_status rc = coll_open_internal(txn, name, strlen(name), flags, coll_out);

    if (rc == FTK_NOTFOUND) /* a miss is a read */
        return txn_answer(txn, rc);
    return write_answer(txn, rc);
}

ftk_status
api_write_begin(kiln_txn *txn, kiln_coll coll, struct tree **tree_out)
{
    return write_begin(txn, coll, PROGRAM, tree_out);
}

kiln_status
api_write_answer(kiln_txn *txn, ftk_status rc)
{
    return write_answer(txn, rc);
}

ftk_status
api_key_change(kiln_txn *txn, struct tree *tree, kiln_slice key, struct feed_operation operation)
{
    return tree_is_source(tree) ? feed_hooks.key_change(txn, tree, key, operation)
                                : operation.run(txn, tree, operation.context);
}

ftk_status
api_key_check(const void *key, size_t size)
{
    return check_key(key, size);
}

static ftk_status
rename_run(kiln_txn *txn, struct tree *tree, void *context)
{
    const kiln_slice *name = context;

    return coll_rename(txn, tree->id, name->data, name->size);
}

kiln_status
kiln_coll_rename(kiln_txn *txn, kiln_coll coll, const char *name)
{
    size_t size = name == NULL ? 0 : strnlen(name, KILN_COLLECTION_NAME_MAX + 1);
    char copy[KILN_COLLECTION_NAME_MAX]; /* it may have been lent */
    kiln_slice wanted = {copy, size};
    kiln_coll owner = 0;
    struct tree *tree;
    ftk_status rc;

    if (size == 0 || size > sizeof(copy) || name[0] == COLL_RESERVED_NAME_BYTE)
        return write_answer(txn, FTK_FAIL(FTK_INVALID, "invalid collection name"));
    memcpy(copy, name, size);
    FTK_TRY(write_begin(txn, coll, PROGRAM, &tree));
    if (tree_is_source(tree))
        FTK_TRY(coll_find(txn, copy, size, &owner));
    rc = tree_is_source(tree) && owner == 0
             ? feed_hooks.coll_rename(txn, tree, (struct feed_operation){rename_run, &wanted})
             : rename_run(txn, tree, &wanted);
out:
    return write_answer(txn, rc);
}

static ftk_status
clear_run(kiln_txn *txn, struct tree *tree, void *context)
{
    (void)context;
    return logged_clear(txn, tree);
}

kiln_status
kiln_coll_clear(kiln_txn *txn, kiln_coll coll)
{
    struct tree *tree;
    ftk_status rc;

    if (txn_is_concurrent(txn))
        return kiln_delete_range(txn, coll, NULL, NULL, NULL);
    FTK_TRY(write_begin(txn, coll, PROGRAM, &tree));
    rc = tree_is_source(tree)
             ? feed_hooks.range_delete(txn, tree, (kiln_slice){NULL, 0}, (kiln_slice){NULL, 0},
                                       (struct feed_operation){clear_run, NULL})
             : logged_clear(txn, tree);
out:
    return write_answer(txn, rc);
}

static ftk_status
name_next(kiln_txn *txn, kiln_coll after, uint64_t skip, char *buffer, size_t buffer_size,
          kiln_coll *coll_out)
{
    const ftk_status rc = txn_is_concurrent(txn) ? concurrent_hooks.colls_read(txn) : FTK_OK;

    if (rc != FTK_OK)
        return rc;
    return coll_name_next(txn_for_hints(txn), after, skip, buffer, buffer_size, coll_out);
}

kiln_status
kiln_coll_next(kiln_txn *txn, kiln_coll after, char *buffer, size_t buffer_size,
               kiln_coll *coll_out)
{
    kiln_coll coll = 0;
    ftk_status rc;

    rc = name_next(txn, after, 0, buffer, buffer_size, &coll);
    FTK_ASSERT(rc != FTK_OK || coll > after); /* so that a walk ends */
    if (coll_out != NULL)
        *coll_out = coll;
    return txn_answer(txn, rc);
}

/* Who asks for one after the other goes on from the last answer. */
kiln_status
kiln_coll_name(kiln_txn *txn, uint64_t n, char *buffer, size_t buffer_size, kiln_coll *coll_out)
{
    struct txn_named *last = &txn->named;
    kiln_coll coll = 0;
    ftk_status rc;

    if (n < last->count || last->changes != txn->catalog.changes ||
        last->renewals != txn->reader.renewals)
        *last =
            (struct txn_named){.changes = txn->catalog.changes, .renewals = txn->reader.renewals};
    rc = name_next(txn, last->coll, n - last->count, buffer, buffer_size, &coll);
    if (rc == FTK_OK) {
        FTK_ASSERT(coll > last->coll && n >= last->count);
        last->coll = coll;
        last->count = n + 1;
    }
    if (coll_out != NULL)
        *coll_out = coll;
    return txn_answer(txn, rc);
}

/* ---- get ------------------------------------------------------------------------------------- */

/* Of an early lookup that had the answer. */
static kiln_status
early_answer(kiln_txn *txn, bool found)
{
    return found ? KILN_OK : txn_answer(txn, FTK_ANSWER(FTK_NOTFOUND, "no such key"));
}

kiln_status
kiln_get(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, kiln_slice *value_out)
{
    uint8_t ref[LARGE_REF_BYTES];
    struct node_entry entry;
    struct lent_run run;
    struct tree *tree;
    ftk_status rc;

    *value_out = (kiln_slice){NULL, 0};
    if (txn_is_early(txn) && txn_is_concurrent(txn))
        return txn_answer(txn,
                          concurrent_hooks.get(txn, coll, (kiln_slice){key, key_size}, value_out));
    if (txn_is_early(txn) && (txn_is_deferred(txn) ? guest_get : early_get)(
                                 txn, coll, (kiln_slice){key, key_size}, value_out))
        return early_answer(txn, value_out->data != NULL);
    rc = txn_tree(txn, coll, &tree);
    if (FTK_UNLIKELY(rc != FTK_OK))
        return txn_answer(txn, rc);
    rc = check_key(key, key_size);
    if (FTK_UNLIKELY(rc != FTK_OK))
        return txn_answer(txn, rc);
    if (tree_is_compressed(tree))
        return txn_answer(txn, compress_get(txn, tree, (kiln_slice){key, key_size}, value_out));
    rc = tree_get(txn, tree, key, key_size, ref, &entry);
    if (rc != FTK_OK)
        return txn_answer(txn, rc);
    if (FTK_LIKELY(!entry.large)) {
        *value_out = (kiln_slice){entry.value, entry.value_size};
        return KILN_OK;
    }
    txn_lend_run_next(txn);
    rc = value_get(txn, ref, &run, value_out);
    FTK_ASSERT(rc != FTK_OK || run.pages > 0);
    if (rc == FTK_OK)
        txn_lend_run(txn, run);
    return txn_answer(txn, rc);
}

/* The values of all keys, to be freed; NULL: the transaction has to catch up for one of them. */
static kiln_slice *
early_values(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count)
{
    enum { KEYS_MAX = 1024 }; /* more, one by one, may take longer than the replay */
    kiln_slice *values = NULL;

    if (keys == NULL || count == 0 || count > KEYS_MAX || FTK_NEW_ARRAY(&values, count) != FTK_OK)
        return NULL;
    for (size_t i = 0; i < count; i++)
        if (!early_get(txn, coll, keys[i], &values[i])) {
            ftk_free(values);
            return NULL;
        }
    return values;
}

typedef int value_each(void *context, size_t index, kiln_slice value);

static ftk_status
values_show(kiln_txn *txn, const kiln_slice *values, size_t count, value_each *each, void *context)
{
    uint8_t before = txn_calls_begin(txn);
    size_t i = 0;

    while (i < count && each(context, i, values[i]) == 0)
        i++;
    txn_calls_end(txn, before);
    return i == count ? FTK_OK : FTK_ANSWER(FTK_CANCELED, "get_many: stopped by its callback");
}

kiln_status
kiln_get_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
              int (*each)(void *context, size_t index, kiln_slice value), void *context)
{
    struct api_lent lent = {.keys = keys};
    struct tree *tree;
    ftk_status rc;

    if (txn_is_concurrent(txn))
        return txn_answer(txn,
                          concurrent_hooks.get_many(
                              txn, coll, &(struct tree_gets){keys, count, each, context, NULL, 0}));
    if (txn_is_early(txn) && each != NULL) {
        kiln_slice *values = early_values(txn, coll, keys, count);
        if (values != NULL) {
            rc = values_show(txn, values, count, each, context);
            ftk_free(values);
            return txn_answer(txn, rc);
        }
    }
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(check_keys(keys, count));
    if (each == NULL && count > 0) {
        rc = FTK_FAIL(FTK_INVALID, "get_many: the callback is NULL");
        goto out;
    }
    FTK_TRY(api_lent_copy(txn, &lent, count));
    if (tree_is_compressed(tree))
        rc = compress_get_many(txn, tree,
                               (struct tree_gets){lent.keys, count, each, context, NULL, 0});
    else
        rc = tree_get_many(txn, tree, lent.keys, count, each, context);
out:
    api_lent_free(&lent);
    return txn_answer(txn, rc);
}

kiln_status
kiln_value_size(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, uint64_t *size_out)
{
    struct tree_look look = {0};
    struct tree *tree;
    bool found;
    ftk_status rc;

    *size_out = 0;
    if (txn_is_concurrent(txn)) {
        rc = concurrent_hooks.value_read(txn, coll, (kiln_slice){key, key_size}, &look);
        *size_out = look.size;
        goto out;
    }
    if (txn_is_early(txn) && early_look(txn, coll, (kiln_slice){key, key_size}, &look, &found)) {
        *size_out = look.size;
        return early_answer(txn, found);
    }
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(check_key(key, key_size));
    FTK_TRY((tree_is_compressed(tree) ? compress_value_read
                                      : tree_look)(txn, tree, (kiln_slice){key, key_size}, &look));
    *size_out = look.size;
out:
    return txn_answer(txn, rc);
}

kiln_status
kiln_value_read(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, uint64_t offset,
                void *buffer, size_t buffer_size, size_t *read_out)
{
    struct tree_look look = {.offset = offset, .buffer = buffer, .buffer_size = buffer_size};
    struct tree *tree;
    bool found;
    ftk_status rc;

    *read_out = 0;
    if (txn_is_concurrent(txn)) {
        rc = concurrent_hooks.value_read(txn, coll, (kiln_slice){key, key_size}, &look);
        *read_out = look.copied;
        goto out;
    }
    if (txn_is_early(txn) && buffer != NULL &&
        early_look(txn, coll, (kiln_slice){key, key_size}, &look, &found)) {
        *read_out = look.copied;
        return early_answer(txn, found);
    }
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(check_key(key, key_size));
    if (buffer == NULL && buffer_size > 0) {
        rc = FTK_FAIL(FTK_INVALID, "value_read: the buffer is NULL");
        goto out;
    }
    FTK_TRY((tree_is_compressed(tree) ? compress_value_read : tree_value_read)(
        txn, tree, (kiln_slice){key, key_size}, &look));
    FTK_ASSERT(look.copied <= buffer_size);
    FTK_ASSERT(look.copied == 0 || look.copied <= look.size - offset);
    *read_out = look.copied;
out:
    return txn_answer(txn, rc);
}

kiln_status
kiln_hold(kiln_txn *txn, const void *value, size_t value_size)
{
    uint64_t *holds = value_size > 0 ? early_holds(txn, (kiln_slice){value, value_size}) : NULL;
    ftk_status rc = FTK_OK;

    if (txn->write)
        rc = FTK_FAIL(FTK_STATE, "hold: not allowed in a write transaction; copy the value");
    else if (holds != NULL)
        (*holds)++;
    else if (value_size > 0)
        rc = tree_hold(txn, (kiln_slice){value, value_size});
    return txn_answer(txn, rc);
}

kiln_status
kiln_release(kiln_txn *txn, const void *value, size_t value_size)
{
    uint64_t *holds = value_size > 0 ? early_holds(txn, (kiln_slice){value, value_size}) : NULL;
    ftk_status rc = FTK_OK;

    if (txn->write)
        rc = FTK_FAIL(FTK_STATE, "release: a write transaction holds no values");
    else if (holds != NULL && *holds > 0)
        (*holds)--;
    else if (value_size > 0)
        rc = lent_release(&txn->reader.lent, txn->cache, value, value_size);
    return txn_answer(txn, rc);
}

kiln_status
kiln_coll_count(kiln_txn *txn, kiln_coll coll, uint64_t *count_out)
{
    struct tree *tree;
    ftk_status rc;

    *count_out = 0;
    if (txn_is_concurrent(txn))
        return kiln_range_count(txn, coll, NULL, NULL, count_out);
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(tree_keys(txn, tree, count_out));
    if (!tree_is_counted(tree)) /* for the rest of this transaction */
        tree_count_set(tree, *count_out);
out:
    return txn_answer(txn, rc);
}

kiln_status
kiln_range_estimate(kiln_txn *txn, kiln_coll coll, kiln_slice low, kiln_slice high,
                    uint64_t *count_out)
{
    struct tree *tree;
    ftk_status rc;

    *count_out = 0;
    FTK_TRY(txn_tree(txn_for_hints(txn), coll, &tree));
    rc = tree_range_estimate(txn_for_hints(txn), tree, low, high, count_out);
    FTK_ASSERT(*count_out <= tree->keys || tree->layers != NULL);
out:
    return txn_answer(txn, rc);
}

/* A bound that the transaction may have lent is copied.  errors: FTK_INVALID. */
static ftk_status
bound_take(const kiln_slice *bound, uint8_t copy[KILN_KEY_MAX], kiln_slice *bound_out)
{
    *bound_out = (kiln_slice){NULL, 0};
    if (bound == NULL || bound->data == NULL)
        return FTK_OK;
    if (bound->size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "range bound too long: the limit is %d bytes", KILN_KEY_MAX);
    *bound_out = (kiln_slice){memcpy(copy, bound->data, bound->size), bound->size};
    return FTK_OK;
}

kiln_status
kiln_range_count(kiln_txn *txn, kiln_coll coll, const kiln_slice *low, const kiln_slice *high,
                 uint64_t *count_out)
{
    uint8_t low_copy[KILN_KEY_MAX], high_copy[KILN_KEY_MAX];
    kiln_slice from, to;
    struct tree *tree;
    ftk_status rc;

    *count_out = 0;
    FTK_TRY(bound_take(low, low_copy, &from));
    FTK_TRY(bound_take(high, high_copy, &to));
    if (txn_is_concurrent(txn)) {
        rc = concurrent_hooks.count(txn, coll, from, to, count_out);
        goto out;
    }
    txn_unhold(txn);
    FTK_TRY(txn_tree(txn, coll, &tree));
    if (from.size == 0 && to.data == NULL)
        rc = tree_keys(txn, tree, count_out);
    else
        rc = tree_range_count(txn, tree, from, to, count_out);
out:
    return txn_answer(txn, rc);
}

/* ---- values from a callback ------------------------------------------------------------------ */

struct streaming {
    kiln_slice key;
    uint64_t size;
    const struct value_source *source;
};

static ftk_status
stream_run(kiln_txn *txn, struct tree *tree, void *context)
{
    const struct streaming *put = context;

    if (tree_is_compressed(tree))
        return compress_put_streamed(txn, tree, put->key, put->size, put->source);
    return logged_put_large(txn, tree, put->key, put->size, put->source, KILN_PUT_REPLACE);
}

kiln_status
kiln_value_write(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, uint64_t size,
                 int (*read)(void *context, void *buffer, size_t buffer_size), void *context)
{
    struct value_source source = {.read = read, .context = context};
    uint8_t lent[KILN_KEY_MAX], *small = NULL;
    struct tree *tree = NULL;
    ftk_status rc;

    if (key != NULL && key_size <= sizeof(lent)) /* `read` may call what lends another value */
        key = memcpy(lent, key, key_size);
    if (!txn_is_concurrent(txn))
        FTK_TRY(write_begin(txn, coll, PROGRAM, &tree));
    FTK_TRY(check_key(key, key_size));
    if (size > KILN_VALUE_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "a value of %llu bytes exceeds KILN_VALUE_MAX",
                         (unsigned long long)size));
    if (read == NULL && size > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "value_write: the read callback is NULL"));
    if (tree == NULL) {
        rc = concurrent_hooks.value_write(txn, coll, (kiln_slice){key, key_size}, size, &source);
        goto out;
    }
    if (tree_is_compressed(tree) || value_is_large(txn->db, key_size, size)) {
        struct streaming put = {{key, key_size}, size, &source};

        rc = api_key_change(txn, tree, put.key, (struct feed_operation){stream_run, &put});
        goto out;
    }
    FTK_TRY(ftk_alloc(size + 1, (void **)&small));
    if (size > 0)
        FTK_TRY(value_source_read(txn, &source, small, size));
    rc = (ftk_status)kiln_put(txn, coll, key, key_size, small, size, KILN_PUT_REPLACE);
out:
    ftk_free(small);
    return write_answer(txn, rc);
}

/* ---- ranges ---------------------------------------------------------------------------------- */

kiln_status
kiln_range_split(kiln_txn *txn, kiln_coll coll, const kiln_slice *low, const kiln_slice *high,
                 kiln_entries *points_inout)
{
    struct range range;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(api_entries_check(points_inout));
    if (points_inout->capacity > KILN_POINTS_MAX)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "too many range points: the limit is %d", KILN_POINTS_MAX));
    FTK_TRY(range_read(low, high, &range));
    FTK_TRY(txn_tree(txn_for_hints(txn), coll, &tree));
    rc = tree_points(txn_for_hints(txn), tree, range.low, range.high, points_inout);
    FTK_ASSERT(points_inout->count <= points_inout->capacity);
out:
    return txn_answer(txn, rc);
}

/* ---- bulk ------------------------------------------------------------------------------------ */

kiln_status
kiln_bulk_begin(kiln_txn *txn, kiln_coll coll, kiln_bulk **bulk_out)
{
    struct tree *tree;
    ftk_status rc;

    *bulk_out = NULL;
    FTK_TRY(write_begin(txn, coll, PROGRAM, &tree));
    rc = bulk_begin(txn, tree, bulk_out);
    FTK_ASSERT((rc == FTK_OK) == (*bulk_out != NULL) && tree->building == (rc == FTK_OK));
out:
    return write_answer(txn, rc);
}

static kiln_status
builder_ended(void)
{
    return FTK_ANSWER(FTK_STATE, "the bulk builder's transaction has ended");
}

kiln_status
kiln_bulk_add(kiln_bulk *bulk, const void *key, size_t key_size, const void *value,
              size_t value_size)
{
    kiln_txn *txn = bulk_txn(bulk);
    ftk_status rc;

    if (FTK_UNLIKELY(txn == NULL))
        return builder_ended();
    FTK_ASSERT(txn->writer.bulks != NULL && bulk_tree(bulk)->building);
    FTK_TRY(txn_check_write(txn));
    FTK_TRY(check_key(key, key_size));
    FTK_TRY(bulk_check_order(bulk, key, key_size));
    if (value == NULL && value_size > 0) {
        rc = FTK_FAIL(FTK_INVALID, "bulk: the value is NULL");
        goto out;
    }
    rc = (tree_is_compressed(bulk_tree(bulk)) ? compress_bulk_add : logged_bulk_add)(
        bulk, (kiln_slice){key, key_size}, (kiln_slice){value, value_size});
out:
    return txn_answer(txn, rc);
}

kiln_status
kiln_bulk_end(kiln_bulk *bulk)
{
    kiln_txn *txn = bulk_txn(bulk);
    ftk_status rc;

    if (txn == NULL) {
        bulk_free(bulk);
        return builder_ended();
    }
    rc = txn_check_idle(txn);
    if (rc != FTK_OK)
        return txn_answer(txn, rc); /* it is still there */
    struct tree *tree = bulk_tree(bulk);

    rc = txn_check_write(txn);
    bulk_end(bulk);
    if (rc == FTK_OK && tree_is_source(tree))
        rc = feed_hooks.bulk_built(txn, tree);
    return txn_answer(txn, rc);
}

kiln_status
kiln_bulk_abort(kiln_bulk *bulk)
{
    kiln_txn *txn = bulk == NULL ? NULL : bulk_txn(bulk);
    ftk_status rc;

    if (txn != NULL) {
        rc = txn_check_idle(txn);
        return txn_answer(txn, rc != FTK_OK ? rc : bulk_abort(bulk));
    }
    if (bulk != NULL)
        bulk_free(bulk); /* its keys went with the transaction */
    return KILN_OK;
}
