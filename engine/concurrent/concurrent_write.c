/* SPDX-License-Identifier: Apache-2.0 */
/* engine/concurrent/concurrent_write.c -- puts, deletes and changes of a value. */
#include "engine/concurrent/concurrent_internal.h"
#include "ftk/mem.h"

/* An absent key has the size 0. */
static ftk_status
key_find(struct concurrent *self, struct position position, enum read_mark mark, uint64_t *size_out,
         bool *found_out)
{
    struct tree_look look = {0};
    const ftk_status rc = concurrent_look(self, position, mark, &look);

    *found_out = rc == FTK_OK;
    *size_out = look.size;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Read bytes that the key's value is known to have. */
static ftk_status
old_read(struct concurrent *self, struct position position, uint64_t offset, void *buffer,
         size_t size)
{
    struct tree_look look = {.offset = offset, .buffer = buffer, .buffer_size = size};

    return concurrent_look(self, position, READ_VALUE, &look);
}

static size_t
piece_size(uint64_t left)
{
    return left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
}

/* Put the newest value, if `filled` says that it is complete. */
static ftk_status
value_finish(struct concurrent *self, struct position position, const struct own_value *value,
             ftk_status filled)
{
    const ftk_status rc = filled != FTK_OK ? filled : writes_add(self, position, value);

    if (rc != FTK_OK)
        own_value_drop(self, value);
    return rc;
}

static ftk_status
value_put(struct concurrent *self, struct position position, kiln_slice bytes)
{
    struct own_value value;

    if (bytes.size > KILN_VALUE_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a value of %zu bytes exceeds KILN_VALUE_MAX", bytes.size);
    const ftk_status rc = own_value_new(self, bytes.size, bytes.size, &value);

    if (rc != FTK_OK)
        return rc;
    return value_finish(self, position, &value, own_value_write(self, &value, 0, bytes));
}

/* bytes.data NULL: the key is to be absent. */
static ftk_status
value_replace(struct concurrent *self, struct position position, bool found, kiln_slice bytes)
{
    if (bytes.data != NULL)
        return value_put(self, position, bytes);
    return found ? writes_add(self, position, NULL) : FTK_OK;
}

/* ---- puts and deletes ------------------------------------------------------------------------ */

static ftk_status
presence_check(struct concurrent *self, struct position position, uint32_t flags)
{
    const ftk_status rc = concurrent_look(self, position, READ_PRESENCE, &(struct tree_look){0});

    if (flags == KILN_PUT_UPDATE)
        return rc;
    if (rc == FTK_OK)
        return FTK_ANSWER(FTK_EXISTS, "the key already exists");
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
concurrent_put_many(kiln_txn *txn, kiln_coll coll, const struct logged_batch *batch,
                    size_t *done_out)
{
    struct concurrent *self = txn->concurrent;
    const kiln_slice *keys = batch->keys, *values = batch->values;
    kiln_slice *ordered = NULL;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(self, coll));
    if (batch->flags != KILN_PUT_REPLACE && batch->count > 1) {
        FTK_TRY(tree_batch_order(keys, values, batch->count, &ordered));
        keys = ordered;
        values = ordered + batch->count;
    }
    for (*done_out = 0; *done_out < batch->count; ++*done_out) {
        const struct position position = {coll, keys[*done_out]};

        if (batch->flags != KILN_PUT_REPLACE)
            FTK_TRY(presence_check(self, position, batch->flags));
        FTK_TRY(value_put(self, position, values[*done_out]));
    }
out:
    ftk_free(ordered);
    return rc;
}

static ftk_status
source_copy(struct concurrent *self, const struct value_source *source,
            const struct own_value *value)
{
    uint8_t *piece = NULL;
    ftk_status rc;

    FTK_TRY(ftk_alloc(piece_size(value->size) + 1, (void **)&piece));
    for (uint64_t at = 0; at < value->size; at += PIECE_BYTES) {
        const size_t size = piece_size(value->size - at);

        FTK_TRY(value_source_read(&self->handle, source, piece, size));
        FTK_TRY(own_value_write(self, value, at, (kiln_slice){piece, size}));
    }
out:
    ftk_free(piece);
    return rc;
}

ftk_status
concurrent_value_write(kiln_txn *txn, kiln_coll coll, kiln_slice key, uint64_t size,
                       const struct value_source *source)
{
    struct concurrent *self = txn->concurrent;
    struct own_value value;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(self, coll));
    FTK_TRY(own_value_new(self, size, size, &value));
    rc =
        value_finish(self, (struct position){coll, key}, &value, source_copy(self, source, &value));
out:
    return rc;
}

ftk_status
concurrent_delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
                       uint64_t *deleted_out)
{
    struct concurrent *self = txn->concurrent;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(self, coll));
    for (size_t i = 0; i < count; i++) {
        const struct position position = {coll, keys[i]};
        uint64_t size;
        bool found = true;

        if (deleted_out != NULL)
            FTK_TRY(key_find(self, position, READ_PRESENCE, &size, &found));
        if (found)
            FTK_TRY(writes_add(self, position, NULL));
        if (deleted_out != NULL)
            *deleted_out += found;
    }
out:
    return rc;
}

ftk_status
concurrent_delete_range(kiln_txn *txn, kiln_coll coll, kiln_slice low, kiln_slice high,
                        uint64_t *deleted_out)
{
    const struct position start = {coll, low};
    uint64_t count = 0;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(txn->concurrent, coll));
    if (position_compare(start, position_of_end(coll, high)) == 0)
        goto out;
    if (deleted_out != NULL)
        FTK_TRY(concurrent_count(txn, coll, low, high, &count));
    FTK_TRY(writes_delete_range(txn->concurrent, start, high));
    if (deleted_out != NULL)
        *deleted_out = count;
out:
    return rc;
}

/* ---- a new value that is made of the old one ------------------------------------------------- */

static ftk_status
old_copy(struct concurrent *self, struct position position, uint64_t old_size,
         const struct own_value *value)
{
    uint8_t *piece = NULL;
    ftk_status rc;

    FTK_TRY(ftk_alloc(piece_size(old_size) + 1, (void **)&piece));
    for (uint64_t at = 0; at < old_size; at += PIECE_BYTES) {
        const size_t size = piece_size(old_size - at);

        FTK_TRY(old_read(self, position, at, piece, size));
        FTK_TRY(own_value_write(self, value, at, (kiln_slice){piece, size}));
    }
out:
    ftk_free(piece);
    return rc;
}

/* A value that grows gets twice its size, so that repeated appends copy little. */
static ftk_status
splice_copy(struct concurrent *self, struct position position, const struct value_splice *splice,
            uint64_t old_size, uint64_t size)
{
    const bool grows_again =
        size > old_size && key_map_get(&self->writes, position).at == WRITE_PUT;
    const uint64_t capacity = grows_again && size <= KILN_VALUE_MAX / 2 ? 2 * size : size;
    struct own_value value;
    ftk_status rc = own_value_new(self, size, capacity, &value);

    if (rc != FTK_OK)
        return rc;
    rc = old_copy(self, position, old_size, &value);
    if (rc == FTK_OK)
        rc = own_value_write(self, &value, splice->offset, splice->bytes);
    return value_finish(self, position, &value, rc);
}

/* An append changes no byte that a rollback needs.  A failed overwrite leaves a mixed value. */
static ftk_status
splice_in_place(struct concurrent *self, struct position position,
                const struct value_splice *splice, struct own_value value, uint64_t size)
{
    const bool overwrites = splice->offset < value.size;
    struct own_value result = value;
    ftk_status rc;

    result.size = (uint32_t)size;
    if (overwrites)
        FTK_TRY(writes_add(self, position, &result));
    rc = own_value_write(self, &result, splice->offset, splice->bytes);
    if (overwrites)
        self->failure = rc;
    else if (rc == FTK_OK)
        rc = writes_add(self, position, &result);
out:
    return rc;
}

ftk_status
concurrent_splice(kiln_txn *txn, kiln_coll coll, struct value_splice splice, uint64_t *size_out)
{
    struct concurrent *self = txn->concurrent;
    const struct position position = {coll, splice.key};
    uint64_t old_size, size;
    bool found;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(self, coll));
    FTK_TRY(key_find(self, position, READ_VALUE, &old_size, &found));
    FTK_TRY(value_splice_check(&splice, found, old_size, &size));
    const struct key_marks own = key_map_get(&self->writes, position);
    const bool fits = own.at == WRITE_PUT && size <= own.value.capacity;
    const bool keeps_old_bytes = splice.offset < old_size && self->savepoints.size > 0;

    if (found && splice.bytes.size == 0)
        rc = FTK_OK;
    else if (fits && !keeps_old_bytes)
        rc = splice_in_place(self, position, &splice, own.value, size);
    else
        rc = splice_copy(self, position, &splice, old_size, size);
    if (rc == FTK_OK)
        *size_out = size;
out:
    return rc;
}

static ftk_status
old_equals(struct concurrent *self, struct position position, kiln_slice expected, bool *equal_out)
{
    uint8_t *piece = NULL;
    ftk_status rc;

    *equal_out = true;
    FTK_TRY(ftk_alloc(piece_size(expected.size) + 1, (void **)&piece));
    for (size_t at = 0; at < expected.size && *equal_out; at += PIECE_BYTES) {
        const size_t size = piece_size(expected.size - at);

        FTK_TRY(old_read(self, position, at, piece, size));
        *equal_out = memcmp(piece, (const uint8_t *)expected.data + at, size) == 0;
    }
out:
    ftk_free(piece);
    return rc;
}

ftk_status
concurrent_swap(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice expected,
                kiln_slice desired)
{
    struct concurrent *self = txn->concurrent;
    const struct position position = {coll, key};
    uint64_t size;
    bool found, equal;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(self, coll));
    FTK_TRY(key_find(self, position, READ_VALUE, &size, &found));
    equal = found == (expected.data != NULL) && size == expected.size;
    if (found && equal)
        FTK_TRY(old_equals(self, position, expected, &equal));
    if (!equal)
        rc = FTK_ANSWER(FTK_CONFLICT, "the key does not have the expected value");
    else
        rc = value_replace(self, position, found, desired);
out:
    return rc;
}

ftk_status
concurrent_merge(kiln_txn *txn, kiln_coll coll, kiln_slice key, const struct value_merger *merger)
{
    struct concurrent *self = txn->concurrent;
    const struct position position = {coll, key};
    uint8_t *whole = NULL;
    uint64_t size;
    bool found;
    ftk_status rc;

    FTK_TRY(concurrent_write_begin(self, coll));
    FTK_TRY(key_find(self, position, READ_VALUE, &size, &found));
    FTK_TRY(value_merger_check(merger, size));
    if (found) {
        FTK_TRY(ftk_alloc((size_t)size + 1, (void **)&whole));
        FTK_TRY(old_read(self, position, 0, whole, (size_t)size));
    }
    kiln_slice value = {whole, (size_t)size};
    const uint8_t refusal = txn_calls_begin(txn);

    rc = merger->merge(merger->context, &value);
    txn_calls_end(txn, refusal);
    if (rc == FTK_OK)
        rc = value_replace(self, position, found, value);
out:
    ftk_free(whole);
    return rc;
}
