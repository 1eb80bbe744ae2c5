/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/concurrent_ops.h -- random calls on keys, for kiln and for a model of one transaction.
 *
 * Both return a digest of everything that the call tells the program.  The model knows nothing of
 * concurrency: it is an array of values, on which the calls run one after the other.
 */
#ifndef TESTS_SIM_CONCURRENT_OPS_H
#define TESTS_SIM_CONCURRENT_OPS_H

#include <stdlib.h>

#include "ftk/checksum.h"
#include "tests/unit/engine/engine_testing.h"

enum { COLLS = 2, KEYS = 600, DEPTH_MAX = 3, BATCH = 4, VALUE_BYTES_MAX = 4 << 20 };

struct blob {
    struct blob *older;
    uint64_t digest;
    size_t size;
    uint8_t bytes[];
};

struct state {
    const struct blob *values[COLLS][KEYS]; /* NULL: the key is absent */
};

enum seen { SEEN_NOTHING, SEEN_PRESENCE, SEEN_VALUE };

/* One transaction, with a cursor on each collection. */
struct model {
    struct state state;
    bool is_own[COLLS][KEYS]; /* it has written the key */
    struct saved {
        struct state state;
        bool is_own[COLLS][KEYS];
    } saved[DEPTH_MAX];
    unsigned depth;
    struct place {
        int low, high, at; /* at -1: on no item */
        bool has_deleted;
    } places[COLLS];
    uint8_t seen[COLLS][KEYS]; /* enum seen: the reads that may cause a conflict */
};

enum op_kind {
    DO_GET,
    DO_GET_MANY,
    DO_READ,
    DO_COUNT,
    DO_PUT,
    DO_PUT_MANY,
    DO_STREAM,
    DO_DELETE,
    DO_DELETE_BLIND,
    DO_DELETE_RANGE,
    DO_APPEND,
    DO_OVERWRITE,
    DO_SWAP,
    DO_COUNTER,
    DO_SAVEPOINT,
    DO_RELEASE,
    DO_ROLLBACK,
    DO_BOUNDS,
    DO_EDGE,
    DO_SEEK,
    DO_STEP,
    DO_STEP_MANY,
    DO_ITEM,
    DO_CURSOR_DELETE,
};

struct op {
    enum op_kind kind;
    int coll, key, end; /* a range is [key, end); 0 and KEYS are open bounds */
    bool flag;          /* backward; a range delete counts; a swap expects an absent key */
    uint32_t put_flags;
    const struct blob *value, *other;
    uint64_t digest; /* of the result in its transaction */
};

struct session {
    kiln_txn *txn;
    kiln_cursor *cursors[COLLS];
};

static kiln_coll colls[COLLS];
static uint8_t key_bytes[KEYS][KILN_KEY_MAX];
static kiln_slice keys[KEYS];
static struct blob *blobs;
static uint8_t read_bytes[BATCH * VALUE_BYTES_MAX];

/* Among them are direct successors, keys of the greatest length, and the greatest key. */
static void
keys_make(void)
{
    for (int i = 0; i < KEYS; i++) {
        static const size_t sizes[4] = {2, 3, 24, 5};

        memset(key_bytes[i], i % 4 == 3 ? 0xff : i % 4 == 2 ? 'm' : 0, KILN_KEY_MAX);
        if (i < KEYS - 1)
            ftk_put_be32(key_bytes[i],
                         (uint32_t)(i / 4) << 16 | (ftk_get_be32(key_bytes[i]) >> 16));
        keys[i] = (kiln_slice){key_bytes[i], i % 40 == 39 ? KILN_KEY_MAX : sizes[i % 4]};
    }
}

static uint64_t
mix(uint64_t digest, uint64_t number)
{
    return ftk_random_at(digest, number);
}

static uint64_t
bytes_digest(const void *bytes, size_t size)
{
    return mix(size > 0 ? ftk_checksum(bytes, size, 1) : 0, size);
}

static struct blob *
blob_new(size_t size)
{
    struct blob *blob = calloc(1, sizeof(*blob) + size);

    if (blob == NULL)
        abort();
    *blob = (struct blob){.older = blobs, .size = size};
    return blobs = blob;
}

static const struct blob *
blob_seal(struct blob *blob)
{
    blob->digest = bytes_digest(blob->bytes, blob->size);
    return blob;
}

static void
blobs_free(void)
{
    for (struct blob *older; blobs != NULL; blobs = older) {
        older = blobs->older;
        free(blobs);
    }
}

static kiln_slice
blob_slice(const struct blob *blob)
{
    return blob != NULL ? (kiln_slice){blob->bytes, blob->size} : (kiln_slice){NULL, 0};
}

static uint64_t
blob_digest(const struct blob *blob)
{
    return blob != NULL ? blob->digest : KILN_NOTFOUND;
}

static int
batch_key(const struct op *op, int i)
{
    return (op->key + i * (op->end % 7 + 1)) % KEYS;
}

/* ---- the model ---- */

static const struct blob *
model_get(struct model *model, int coll, int key, enum seen seen)
{
    if (!model->is_own[coll][key] && model->seen[coll][key] < seen)
        model->seen[coll][key] = (uint8_t)seen;
    return model->state.values[coll][key];
}

/* A scan or a count may read a key that the transaction has written. */
static bool
model_pass(struct model *model, int coll, int key, enum seen seen)
{
    if (model->seen[coll][key] < seen)
        model->seen[coll][key] = (uint8_t)seen;
    return model->state.values[coll][key] != NULL;
}

static uint64_t
model_set(struct model *model, int coll, int key, const struct blob *value)
{
    model->state.values[coll][key] = value;
    model->is_own[coll][key] = true;
    return KILN_OK;
}

static uint64_t
model_count(struct model *model, const struct op *op)
{
    uint64_t count = 0;

    for (int key = op->key; key < op->end; key++)
        count += model_pass(model, op->coll, key, SEEN_PRESENCE);
    return count;
}

static uint64_t
model_delete(struct model *model, int coll, int key)
{
    if (model_get(model, coll, key, SEEN_PRESENCE) == NULL)
        return KILN_NOTFOUND;
    return model_set(model, coll, key, NULL);
}

static uint64_t
model_splice(struct model *model, const struct op *op)
{
    const struct blob *old = model_get(model, op->coll, op->key, SEEN_VALUE);
    const size_t old_size = old != NULL ? old->size : 0;
    const size_t offset = op->kind == DO_APPEND ? old_size : (size_t)op->end % 9;
    const size_t end = offset + op->value->size;

    if (old == NULL && op->kind == DO_OVERWRITE)
        return KILN_NOTFOUND;
    if (offset > old_size)
        return KILN_INVALID;
    if (old != NULL && op->value->size == 0)
        return KILN_OK;
    struct blob *blob = blob_new(end > old_size ? end : old_size);

    if (old != NULL)
        memcpy(blob->bytes, old->bytes, old_size);
    memcpy(blob->bytes + offset, op->value->bytes, op->value->size);
    return model_set(model, op->coll, op->key, blob_seal(blob));
}

static uint64_t
model_counter(struct model *model, const struct op *op)
{
    const struct blob *old = model_get(model, op->coll, op->key, SEEN_VALUE);

    if (old != NULL && old->size != 8)
        return KILN_CONSTRAINT;
    struct blob *blob = blob_new(8);

    ftk_put_le64(blob->bytes, (old != NULL ? ftk_get_le64(old->bytes) : 0) + 1);
    (void)model_set(model, op->coll, op->key, blob_seal(blob));
    return mix(KILN_OK, ftk_get_le64(blob->bytes));
}

static uint64_t
model_put(struct model *model, const struct op *op)
{
    if (op->put_flags != KILN_PUT_REPLACE) {
        const bool found = model_get(model, op->coll, op->key, SEEN_PRESENCE) != NULL;

        if (found != (op->put_flags == KILN_PUT_UPDATE))
            return found ? KILN_EXISTS : KILN_NOTFOUND;
    }
    return model_set(model, op->coll, op->key, op->value);
}

static uint64_t
model_item(const struct model *model, int coll)
{
    const int at = model->places[coll].at;

    if (at < 0 || model->state.values[coll][at] == NULL)
        return KILN_STATE;
    return mix(bytes_digest(keys[at].data, keys[at].size), model->state.values[coll][at]->digest);
}

static uint64_t
model_seek(struct model *model, int coll, int key, bool backward)
{
    struct place *place = &model->places[coll];

    if (backward ? key >= place->high : key < place->low)
        key = backward ? place->high - 1 : place->low;
    place->has_deleted = false;
    for (place->at = key; place->at >= place->low && place->at < place->high;
         place->at += backward ? -1 : 1)
        if (model_pass(model, coll, place->at, SEEN_VALUE))
            return model_item(model, coll);
    place->at = -1;
    return KILN_NOTFOUND;
}

static uint64_t
model_step(struct model *model, int coll, bool backward)
{
    const int at = model->places[coll].at;

    if (at < 0)
        return model_seek(model, coll, backward ? KEYS : 0, backward);
    return model_seek(model, coll, backward ? at - 1 : at + 1, backward);
}

static uint64_t
model_steps(struct model *model, const struct op *op)
{
    struct place *place = &model->places[op->coll];
    uint64_t digest = KILN_NOTFOUND;

    for (int i = 0, last = -1; i < BATCH; i++, last = place->at) {
        const uint64_t item = model_step(model, op->coll, op->flag);

        if (item == KILN_NOTFOUND) {
            place->at = last;
            break;
        }
        digest = mix(digest, item);
    }
    return digest;
}

static uint64_t
model_savepoint(struct model *model, enum op_kind kind)
{
    if (kind != DO_SAVEPOINT && model->depth == 0)
        return KILN_STATE;
    struct saved *saved = &model->saved[kind == DO_SAVEPOINT ? model->depth++ : --model->depth];

    if (kind == DO_SAVEPOINT) {
        saved->state = model->state;
        memcpy(saved->is_own, model->is_own, sizeof(saved->is_own));
    } else if (kind == DO_ROLLBACK) {
        model->state = saved->state;
        memcpy(model->is_own, saved->is_own, sizeof(saved->is_own));
    }
    return KILN_OK;
}

static uint64_t
model_cursor_run(struct model *model, const struct op *op)
{
    struct place *place = &model->places[op->coll];

    switch (op->kind) {
    case DO_BOUNDS: *place = (struct place){op->key, op->end, -1, false}; return KILN_OK;
    case DO_EDGE: return model_seek(model, op->coll, op->flag ? KEYS : 0, op->flag);
    case DO_SEEK: return model_seek(model, op->coll, op->key, op->flag);
    case DO_STEP: return model_step(model, op->coll, op->flag);
    case DO_STEP_MANY: return model_steps(model, op);
    case DO_ITEM: return model_item(model, op->coll);
    default:
        if (model_item(model, op->coll) == KILN_STATE)
            return KILN_STATE;
        place->has_deleted = true;
        return model_delete(model, op->coll, place->at);
    }
}

static uint64_t
model_run(struct model *model, const struct op *op)
{
    const int coll = op->coll;
    uint64_t digest = KILN_OK;

    switch (op->kind) {
    case DO_GET:
    case DO_READ: return blob_digest(model_get(model, coll, op->key, SEEN_VALUE));
    case DO_GET_MANY:
        for (int i = 0; i < BATCH; i++)
            digest += mix(blob_digest(model_get(model, coll, batch_key(op, i), SEEN_VALUE)), i);
        return digest;
    case DO_COUNT: return mix(KILN_OK, model_count(model, op));
    case DO_PUT: return model_put(model, op);
    case DO_STREAM: return model_set(model, coll, op->key, op->value);
    case DO_PUT_MANY:
    case DO_DELETE_BLIND:
        for (int i = 0; i < BATCH; i++)
            (void)model_set(model, coll, batch_key(op, i),
                            op->kind == DO_PUT_MANY ? op->value : NULL);
        return KILN_OK;
    case DO_DELETE: return model_delete(model, coll, op->key);
    case DO_DELETE_RANGE:
        digest = op->flag ? model_count(model, op) : 0;
        for (int key = op->key; key < op->end; key++)
            (void)model_set(model, coll, key, NULL);
        return mix(KILN_OK, digest);
    case DO_APPEND:
    case DO_OVERWRITE: return model_splice(model, op);
    case DO_SWAP:
        digest = blob_digest(model_get(model, coll, op->key, SEEN_VALUE));
        if (digest != blob_digest(op->flag ? NULL : op->other))
            return KILN_CONFLICT;
        return model_set(model, coll, op->key, op->value);
    case DO_COUNTER: return model_counter(model, op);
    case DO_SAVEPOINT:
    case DO_RELEASE:
    case DO_ROLLBACK: return model_savepoint(model, op->kind);
    default: return model_cursor_run(model, op);
    }
}

static void
model_begin(struct model *model, const struct state *state)
{
    model->state = *state;
    model->depth = 0;
    memset(model->is_own, 0, sizeof(model->is_own));
    memset(model->seen, 0, sizeof(model->seen));
    for (int coll = 0; coll < COLLS; coll++)
        model->places[coll] = (struct place){0, KEYS, -1, false};
}

/* ---- kiln ---- */

static uint64_t
real_item(kiln_cursor *cursor, kiln_status moved)
{
    kiln_slice key, value;
    const kiln_status status = moved != KILN_OK ? moved : kiln_cursor_item(cursor, &key, &value);

    if (status != KILN_OK)
        return status;
    return mix(bytes_digest(key.data, key.size), bytes_digest(value.data, value.size));
}

static uint64_t
real_steps(kiln_cursor *cursor, bool backward)
{
    size_t offsets[2 * BATCH + 1];
    kiln_entries entries = {sizeof(entries), 0,     read_bytes, sizeof(read_bytes),
                            offsets,         BATCH, 0,          0};
    const kiln_status status =
        (backward ? kiln_cursor_prev_many : kiln_cursor_next_many)(cursor, &entries);
    uint64_t digest = status != KILN_OK ? status : KILN_NOTFOUND;

    for (const size_t *at = offsets; at < offsets + 2 * entries.count; at += 2)
        digest = mix(digest, mix(bytes_digest(read_bytes + at[0], at[1] - at[0]),
                                 bytes_digest(read_bytes + at[1], at[2] - at[1])));
    return digest;
}

static kiln_slice
bound_of(int key)
{
    return key == 0 || key == KEYS ? (kiln_slice){NULL, 0} : keys[key];
}

static uint64_t
real_cursor_run(struct session *session, const struct op *op)
{
    const kiln_slice key = keys[op->key];

    if (session->cursors[op->coll] == NULL)
        OK(kiln_cursor_open(session->txn, colls[op->coll], 0, &session->cursors[op->coll]));
    kiln_cursor *cursor = session->cursors[op->coll];

    switch (op->kind) {
    case DO_BOUNDS: return kiln_cursor_bounds(cursor, bound_of(op->key), bound_of(op->end));
    case DO_EDGE:
        return real_item(cursor, (op->flag ? kiln_cursor_last : kiln_cursor_first)(cursor));
    case DO_SEEK:
        return real_item(cursor, (op->flag ? kiln_cursor_seek_before
                                           : kiln_cursor_seek)(cursor, key.data, key.size));
    case DO_STEP:
        return real_item(cursor, (op->flag ? kiln_cursor_prev : kiln_cursor_next)(cursor));
    case DO_STEP_MANY: return real_steps(cursor, op->flag);
    case DO_ITEM: return real_item(cursor, KILN_OK);
    default: return kiln_cursor_delete(cursor);
    }
}

static int
value_digest_add(void *context, size_t index, kiln_slice value)
{
    *(uint64_t *)context +=
        mix(value.data != NULL ? bytes_digest(value.data, value.size) : KILN_NOTFOUND, index);
    return 0;
}

static int
slice_deliver(void *context, void *to, size_t size)
{
    kiln_slice *left = context;

    memcpy(to, left->data, size);
    *left = (kiln_slice){(const uint8_t *)left->data + size, left->size - size};
    return 0;
}

static uint64_t
real_batch_run(kiln_txn *txn, const struct op *op)
{
    kiln_slice batch[BATCH], values[BATCH];
    uint64_t digest = 0;

    for (int i = 0; i < BATCH; i++) {
        batch[i] = keys[batch_key(op, i)];
        values[i] = blob_slice(op->value);
    }
    if (op->kind == DO_PUT_MANY)
        return kiln_put_many(txn, colls[op->coll], batch, values, BATCH, KILN_PUT_REPLACE, NULL);
    if (op->kind == DO_DELETE_BLIND)
        return kiln_delete_blind(txn, colls[op->coll], batch, BATCH);
    OK(kiln_get_many(txn, colls[op->coll], batch, BATCH, value_digest_add, &digest));
    return digest;
}

static uint64_t
real_run(struct session *session, const struct op *op)
{
    kiln_txn *txn = session->txn;
    const kiln_coll coll = colls[op->coll];
    const kiln_slice key = keys[op->key], low = bound_of(op->key), high = bound_of(op->end);
    kiln_slice value = blob_slice(op->value), expected = blob_slice(op->flag ? NULL : op->other);
    kiln_status status;
    uint64_t count = 0;
    int64_t sum;

    switch (op->kind) {
    case DO_GET:
        status = kiln_get(txn, coll, key.data, key.size, &value);
        return status != KILN_OK ? status : bytes_digest(value.data, value.size);
    case DO_READ:
        status = kiln_value_read(txn, coll, key.data, key.size, 0, read_bytes, sizeof(read_bytes),
                                 &value.size);
        return status != KILN_OK ? status : bytes_digest(read_bytes, value.size);
    case DO_GET_MANY:
    case DO_PUT_MANY:
    case DO_DELETE_BLIND: return real_batch_run(txn, op);
    case DO_COUNT:
        status = kiln_range_count(txn, coll, &low, &high, &count);
        return mix(status, count);
    case DO_PUT:
        return kiln_put(txn, coll, key.data, key.size, value.data, value.size, op->put_flags);
    case DO_STREAM:
        return kiln_value_write(txn, coll, key.data, key.size, value.size, slice_deliver, &value);
    case DO_DELETE: return kiln_delete(txn, coll, key.data, key.size);
    case DO_DELETE_RANGE:
        status = kiln_delete_range(txn, coll, &low, &high, op->flag ? &count : NULL);
        return mix(status, count);
    case DO_APPEND: return kiln_value_append(txn, coll, key.data, key.size, &value, NULL);
    case DO_OVERWRITE:
        return kiln_value_overwrite(txn, coll, key.data, key.size, (uint64_t)op->end % 9, &value);
    case DO_SWAP: return kiln_compare_swap(txn, coll, key.data, key.size, &expected, &value);
    case DO_COUNTER:
        status = kiln_counter_add(txn, coll, key.data, key.size, 1, &sum);
        return status != KILN_OK ? status : mix(status, (uint64_t)sum);
    case DO_SAVEPOINT: return kiln_savepoint(txn);
    case DO_RELEASE: return kiln_savepoint_release(txn);
    case DO_ROLLBACK: return kiln_savepoint_rollback(txn);
    default: return real_cursor_run(session, op);
    }
}

#endif
