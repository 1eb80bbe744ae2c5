/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/store/store_kiln.c -- a store on a kiln database, through its public interface.
 *
 * The engine's statuses are ftk's, and so are the words of its errors.  Everything is the engine's
 * own call but for empty keys, which lie apart (rule 3).
 */
#include "ftk/mem.h"
#include "kiln.h"
#include "replication/store/store_internal.h"

#define BATCH_SMALL 32 /* keys of a batch that needs no memory from the heap */

struct db_store {
    struct store base;
    kiln_db *db;
};

struct db_txn {
    struct store_txn base;
    kiln_txn *txn;
    bool write;
};

/* Where the engine keeps the item of a key. */
struct place {
    kiln_coll coll;
    kiln_slice key;
    uint8_t number[STORE_EMPTY_KEY_BYTES];
};

static kiln_txn *
engine_txn(struct store_txn *txn)
{
    return ((struct db_txn *)txn)->txn;
}

static kiln_slice
slice_of(struct ftk_span span)
{
    return (kiln_slice){span.size > 0 ? span.bytes : store__empty().bytes, span.size};
}

static struct ftk_span
span_of(kiln_slice slice)
{
    return slice.size > 0 ? (struct ftk_span){slice.data, slice.size} : store__empty();
}

/* ---- transactions ---------------------------------------------------------------------------- */

static ftk_status
begin_as(struct store *store, uint32_t kind, struct store_txn **txn_out)
{
    struct db_txn *txn = NULL;
    ftk_status rc;

    *txn_out = NULL;
    FTK_TRY(FTK_NEW(&txn));
    FTK_TRY(kiln_txn_begin(((struct db_store *)store)->db, kind, &txn->txn));
    txn->base.ops = store->ops;
    txn->write = kind == KILN_WRITE;
    *txn_out = &txn->base;
    txn = NULL;
out:
    ftk_free(txn);
    return rc;
}

static ftk_status
db_begin(struct store *store, bool write, struct store_txn **txn_out)
{
    return begin_as(store, write ? KILN_WRITE : KILN_READ, txn_out);
}

static ftk_status
db_begin_nowait(struct store *store, struct store_txn **txn_out)
{
    return begin_as(store, KILN_READ_NOWAIT, txn_out);
}

static void
db_abort(struct store_txn *txn)
{
    kiln_txn_abort(engine_txn(txn));
    ftk_free(txn);
}

static ftk_status
db_commit(struct store_txn *txn, uint64_t applied)
{
    ftk_status rc;

    FTK_ASSERT(((struct db_txn *)txn)->write);
    rc = kiln_txn_set_applied(engine_txn(txn), applied);
    if (rc == FTK_OK)
        rc = kiln_txn_commit(engine_txn(txn));
    else
        kiln_txn_abort(engine_txn(txn));
    ftk_free(txn);
    return rc;
}

static uint64_t
db_applied(struct store_txn *txn)
{
    uint64_t applied;
    ftk_status rc = kiln_txn_applied(engine_txn(txn), &applied);

    FTK_ASSERT(rc == FTK_OK);
    return applied;
}

static ftk_status
db_savepoint(struct store_txn *txn)
{
    return kiln_savepoint(engine_txn(txn));
}

static ftk_status
db_savepoint_end(struct store_txn *txn, bool keep)
{
    return keep ? kiln_savepoint_release(engine_txn(txn))
                : kiln_savepoint_rollback(engine_txn(txn));
}

static ftk_status
db_checkpoint(struct store *store)
{
    return kiln_checkpoint(((struct db_store *)store)->db);
}

static void
db_close(struct store *store)
{
    ftk_free(store);
}

/* ---- single keys ----------------------------------------------------------------------------- */

/* errors: FTK_NOTFOUND (of an empty key: no such collection, or none has ever had one). */
static ftk_status
place_find(struct store_txn *txn, uint32_t coll, struct ftk_span key, bool create,
           struct place *place_out)
{
    uint64_t count;
    ftk_status rc = FTK_OK;

    place_out->coll = coll;
    place_out->key = slice_of(key);
    if (FTK_LIKELY(key.size > 0))
        return FTK_OK;
    if (create) /* so that no empty key outlives its collection */
        FTK_TRY(kiln_coll_count(engine_txn(txn), coll, &count));
    ftk_put_le32(place_out->number, coll);
    place_out->key = (kiln_slice){place_out->number, sizeof(place_out->number)};
    rc = kiln_coll_open(engine_txn(txn), STORE_EMPTY_KEYS, create ? KILN_COLL_CREATE : 0,
                        &place_out->coll);
out:
    return rc;
}

static ftk_status
db_get(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span *value_out)
{
    struct place place;
    kiln_slice value;
    ftk_status rc;

    *value_out = (struct ftk_span){NULL, 0};
    FTK_TRY(place_find(txn, coll, key, false, &place));
    FTK_TRY(kiln_get(engine_txn(txn), place.coll, place.key.data, place.key.size, &value));
    *value_out = span_of(value);
out:
    return rc;
}

static ftk_status
db_put(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span value)
{
    struct place place;
    ftk_status rc;

    FTK_TRY(store__check_items(&key, &value, 1));
    FTK_TRY(place_find(txn, coll, key, true, &place));
    rc = kiln_put(engine_txn(txn), place.coll, place.key.data, place.key.size, slice_of(value).data,
                  value.size, KILN_PUT_REPLACE);
out:
    return rc;
}

static ftk_status
db_remove(struct store_txn *txn, uint32_t coll, struct ftk_span key)
{
    struct place place;
    ftk_status rc;

    FTK_TRY(place_find(txn, coll, key, false, &place));
    rc = kiln_delete(engine_txn(txn), place.coll, place.key.data, place.key.size);
out:
    return rc;
}

/* value_out->bytes is NULL when the collection has no empty key. */
static ftk_status
empty_key_get(struct store_txn *txn, uint32_t coll, struct ftk_span *value_out)
{
    ftk_status rc = db_get(txn, coll, store__empty(), value_out);

    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The same, in a copy that stays while a function of the caller reads the transaction. */
static ftk_status
empty_key_copy(struct store_txn *txn, uint32_t coll, struct ftk_buffer *copy,
               struct ftk_span *value_out)
{
    ftk_status rc = empty_key_get(txn, coll, value_out);

    if (rc != FTK_OK || value_out->size == 0)
        return rc;
    ftk_buffer_add(copy, value_out->bytes, value_out->size);
    *value_out = ftk_buffer_span(copy);
    return ftk_buffer_status(copy);
}

static ftk_status
empty_key_remove(struct store_txn *txn, uint32_t coll)
{
    ftk_status rc = db_remove(txn, coll, store__empty());

    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- collections ----------------------------------------------------------------------------- */

static ftk_status
db_open(struct store_txn *txn, const char *name, bool create, uint32_t *coll_out)
{
    ftk_status rc;

    *coll_out = 0;
    FTK_TRY(store__check_name(name));
    FTK_TRY(kiln_coll_open(engine_txn(txn), name, create ? KILN_COLL_CREATE : 0, coll_out));
    FTK_ASSERT(*coll_out != 0);
out:
    return rc;
}

static ftk_status
db_drop(struct store_txn *txn, uint32_t coll)
{
    ftk_status rc = kiln_coll_drop(engine_txn(txn), coll);

    return rc == FTK_OK ? empty_key_remove(txn, coll) : rc;
}

static ftk_status
db_clear(struct store_txn *txn, uint32_t coll)
{
    ftk_status rc = kiln_coll_clear(engine_txn(txn), coll);

    return rc == FTK_OK ? empty_key_remove(txn, coll) : rc;
}

static ftk_status
db_count(struct store_txn *txn, uint32_t coll, uint64_t *count_out)
{
    struct ftk_span value;
    ftk_status rc;

    FTK_TRY(kiln_coll_count(engine_txn(txn), coll, count_out));
    FTK_TRY(empty_key_get(txn, coll, &value));
    *count_out += value.bytes != NULL;
out:
    return rc;
}

/* ---- scans ----------------------------------------------------------------------------------- */

struct scan {
    const struct store_range *range;
    store_each each;
    void *context;
    bool stopped;
};

static ftk_status
scan_empty_key(struct store_txn *txn, uint32_t coll, struct scan *scan)
{
    struct ftk_buffer copy = {0};
    struct ftk_span value;
    ftk_status rc;

    if (scan->stopped || scan->range->low.size > 0)
        return FTK_OK;
    rc = empty_key_copy(txn, coll, &copy, &value);
    if (rc == FTK_OK && value.bytes != NULL)
        scan->stopped = !scan->each(scan->context, store__empty(),
                                    scan->range->keys_only ? store__empty() : value);
    ftk_buffer_release(&copy);
    return rc;
}

static ftk_status
scan_cursor(kiln_cursor *cursor, struct scan *scan)
{
    const struct store_range *range = scan->range;
    kiln_slice low = {range->low.size > 0 ? range->low.bytes : NULL, range->low.size};
    kiln_slice key, value = {NULL, 0};
    ftk_status rc;

    FTK_TRY(kiln_cursor_bounds(cursor, low, (kiln_slice){range->high.bytes, range->high.size}));
    while (!scan->stopped) {
        FTK_TRY(range->descending ? kiln_cursor_prev(cursor) : kiln_cursor_next(cursor));
        FTK_TRY(kiln_cursor_item(cursor, &key, range->keys_only ? NULL : &value));
        scan->stopped = !scan->each(scan->context, span_of(key), span_of(value));
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
db_scan(struct store_txn *txn, uint32_t coll, const struct store_range *range, store_each each,
        void *context)
{
    struct scan scan = {range, each, context, range->high.bytes != NULL && range->high.size == 0};
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(store__check_range(range));
    FTK_TRY(
        kiln_cursor_open(engine_txn(txn), coll, range->long_scan ? KILN_CURSOR_SCAN : 0, &cursor));
    if (!range->descending)
        FTK_TRY(scan_empty_key(txn, coll, &scan));
    FTK_TRY(scan_cursor(cursor, &scan));
    if (range->descending)
        FTK_TRY(scan_empty_key(txn, coll, &scan));
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- batches --------------------------------------------------------------------------------- */

/* The items of a batch whose keys are not empty, in the engine's form. */
struct batch {
    kiln_slice *keys, *values;
    size_t *indexes; /* in the caller's arrays */
    size_t count;
    store_found each;
    void *context;
    kiln_slice small[2 * BATCH_SMALL];
    size_t small_indexes[BATCH_SMALL];
};

/* It is to be released whatever the status.  `values` may be NULL. */
static ftk_status
batch_init(struct batch *batch, const struct ftk_span *keys, const struct ftk_span *values,
           size_t count)
{
    ftk_status rc;

    batch->small[0] = (kiln_slice){NULL, 0}; /* gcc takes an empty batch for one that is not set */
    batch->keys = batch->small;
    batch->indexes = batch->small_indexes;
    batch->count = 0;
    FTK_TRY(store__check_items(keys, values, count));
    if (count > BATCH_SMALL) {
        FTK_TRY(FTK_NEW_ARRAY(&batch->keys, values != NULL ? 2 * count : count));
        FTK_TRY(FTK_NEW_ARRAY(&batch->indexes, count));
    }
    batch->values = batch->keys + count;
    for (size_t i = 0; i < count; i++) {
        if (keys[i].size == 0)
            continue;
        batch->keys[batch->count] = slice_of(keys[i]);
        if (values != NULL)
            batch->values[batch->count] = slice_of(values[i]);
        batch->indexes[batch->count++] = i;
    }
out:
    return rc;
}

static void
batch_release(struct batch *batch)
{
    if (batch->keys != batch->small)
        ftk_free(batch->keys);
    if (batch->indexes != batch->small_indexes)
        ftk_free(batch->indexes);
}

static int
batch_each(void *context, size_t index, kiln_slice value)
{
    struct batch *batch = context;

    FTK_ASSERT(index < batch->count);
    return !batch->each(batch->context, batch->indexes[index],
                        (struct ftk_span){value.data, value.size});
}

static ftk_status
db_get_many(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys, size_t count,
            store_found each, void *context)
{
    struct ftk_buffer copy = {0};
    struct ftk_span value;
    struct batch batch;
    ftk_status rc;

    FTK_TRY(batch_init(&batch, keys, NULL, count));
    batch.each = each;
    batch.context = context;
    FTK_TRY(kiln_get_many(engine_txn(txn), coll, batch.keys, batch.count, batch_each, &batch));
    if (batch.count < count) {
        FTK_TRY(empty_key_copy(txn, coll, &copy, &value));
        for (size_t i = 0; i < count; i++)
            if (keys[i].size == 0 && !each(context, i, value))
                break;
    }
out:
    ftk_buffer_release(&copy);
    batch_release(&batch);
    return rc == FTK_CANCELED ? FTK_OK : rc;
}

static ftk_status
db_put_many(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys,
            const struct ftk_span *values, size_t count)
{
    struct batch batch;
    ftk_status rc;

    FTK_TRY(batch_init(&batch, keys, values, count));
    FTK_TRY(kiln_put_many(engine_txn(txn), coll, batch.keys, batch.values, batch.count,
                          KILN_PUT_REPLACE, NULL));
    for (size_t i = 0; batch.count < count && i < count; i++)
        if (keys[i].size == 0)
            FTK_TRY(db_put(txn, coll, keys[i], values[i]));
out:
    batch_release(&batch);
    return rc;
}

static ftk_status
db_remove_many(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys, size_t count)
{
    struct batch batch;
    uint64_t removed;
    ftk_status rc;

    FTK_TRY(batch_init(&batch, keys, NULL, count));
    FTK_TRY(kiln_delete_many(engine_txn(txn), coll, batch.keys, batch.count, &removed));
    if (batch.count < count)
        rc = empty_key_remove(txn, coll);
out:
    batch_release(&batch);
    return rc;
}

static const struct store_ops db_ops = {
    .begin = db_begin,
    .begin_nowait = db_begin_nowait,
    .commit = db_commit,
    .abort = db_abort,
    .applied = db_applied,
    .checkpoint = db_checkpoint,
    .close = db_close,
    .savepoint = db_savepoint,
    .savepoint_end = db_savepoint_end,
    .open = db_open,
    .drop = db_drop,
    .clear = db_clear,
    .count = db_count,
    .get = db_get,
    .put = db_put,
    .remove = db_remove,
    .scan = db_scan,
    .get_many = db_get_many,
    .put_many = db_put_many,
    .remove_many = db_remove_many,
};

ftk_status
store_kiln_open(struct kiln_db *db, struct store **store_out)
{
    struct db_store *store;
    ftk_status rc;

    *store_out = NULL;
    if (kiln_rfl_dir(db) != NULL)
        return FTK_FAIL(FTK_INVALID, "the database keeps a log of its own");
    FTK_TRY(FTK_NEW(&store));
    store->base.ops = &db_ops;
    store->db = db;
    *store_out = &store->base;
out:
    return rc;
}
