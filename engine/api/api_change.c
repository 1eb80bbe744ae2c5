/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_change.c -- kiln_collections.h: a new value that is made of the old one. */
#include <string.h>

#include "engine/api/api_internal.h"
#include "engine/compress/compress.h"
#include "engine/db/api_lent.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/tree/values/value.h"

/* What a call works with.  Its key is a copy: it may have been lent, and other values are read
 * before it is put. */
struct change {
    kiln_coll coll;
    struct tree *tree; /* not set in a concurrent transaction */
    kiln_slice key;
    struct api_lent lent;
    uint8_t key_bytes[KILN_KEY_MAX];
};

/* change_end follows, whatever the status. */
static ftk_status
change_begin(kiln_txn *txn, kiln_coll coll, kiln_slice key, struct change *change)
{
    ftk_status rc;

    change->lent = (struct api_lent){0};
    FTK_TRY(api_key_check(key.data, key.size));
    change->key = (kiln_slice){memcpy(change->key_bytes, key.data, key.size), key.size};
    change->coll = coll;
    if (!txn_is_concurrent(txn))
        rc = api_write_begin(txn, coll, &change->tree);
out:
    return rc;
}

/* Values of the call are checked; those that were lent are replaced by copies. */
static ftk_status
values_take(kiln_txn *txn, struct change *change, kiln_slice *values, size_t count)
{
    ftk_status rc;

    for (size_t i = 0; i < count; i++) {
        if (values[i].data == NULL && values[i].size > 0)
            return FTK_FAIL(FTK_INVALID, "a value of %zu bytes has a NULL data pointer",
                            values[i].size);
        if (values[i].size > KILN_VALUE_MAX)
            return FTK_FAIL(FTK_TOOBIG, "a value of %zu bytes exceeds KILN_VALUE_MAX",
                            values[i].size);
    }
    change->lent.values = values;
    rc = api_lent_copy(txn, &change->lent, count);
    if (change->lent.values != values)
        memcpy(values, change->lent.values, count * sizeof(*values));
    change->lent.values = NULL;
    return rc;
}

static kiln_status
change_end(kiln_txn *txn, struct change *change, ftk_status rc)
{
    api_lent_free(&change->lent);
    return api_write_answer(txn, rc);
}

/* ---- append, overwrite ----------------------------------------------------------------------- */

struct splicing {
    const struct value_splice *splice;
    uint64_t *size_out;
};

static ftk_status
splice_run(kiln_txn *txn, struct tree *tree, void *context)
{
    const struct splicing *splicing = context;

    return (tree_is_compressed(tree) ? compress_splice : value_splice)(txn, tree, *splicing->splice,
                                                                       splicing->size_out);
}

static kiln_status
splice_call(kiln_txn *txn, kiln_coll coll, struct value_splice splice, uint64_t *size_out)
{
    struct change change;
    uint64_t size = 0;
    ftk_status rc;

    FTK_TRY(change_begin(txn, coll, splice.key, &change));
    FTK_TRY(values_take(txn, &change, &splice.bytes, 1));
    splice.key = change.key;
    if (txn_is_concurrent(txn))
        rc = concurrent_hooks.splice(txn, coll, splice, &size);
    else
        rc =
            api_key_change(txn, change.tree, change.key,
                           (struct feed_operation){splice_run, &(struct splicing){&splice, &size}});
out:
    if (size_out != NULL)
        *size_out = size;
    return change_end(txn, &change, rc);
}

kiln_status
kiln_value_append(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                  const kiln_slice *bytes, uint64_t *size_out)
{
    struct value_splice splice = {.key = {key, key_size}, .appends = true};

    if (bytes != NULL)
        splice.bytes = *bytes;
    return splice_call(txn, coll, splice, size_out);
}

kiln_status
kiln_value_overwrite(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                     uint64_t offset, const kiln_slice *bytes)
{
    struct value_splice splice = {.key = {key, key_size}, .offset = offset};

    if (bytes != NULL)
        splice.bytes = *bytes;
    return splice_call(txn, coll, splice, NULL);
}

/* ---- compare and swap ------------------------------------------------------------------------ */

/* The context is the key, the expected value and the desired one. */
static ftk_status
swap_run(kiln_txn *txn, struct tree *tree, void *context)
{
    const kiln_slice *swap = context;

    return (tree_is_compressed(tree) ? compress_swap : value_swap)(txn, tree, swap[0], swap[1],
                                                                   swap[2]);
}

kiln_status
kiln_compare_swap(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                  const kiln_slice *expected, const kiln_slice *desired)
{
    const kiln_slice absent = {NULL, 0};
    kiln_slice values[2] = {expected != NULL ? *expected : absent,
                            desired != NULL ? *desired : absent};
    struct change change;
    ftk_status rc;

    FTK_TRY(change_begin(txn, coll, (kiln_slice){key, key_size}, &change));
    FTK_TRY(values_take(txn, &change, values, 2));
    if (txn_is_concurrent(txn))
        rc = concurrent_hooks.swap(txn, coll, change.key, values[0], values[1]);
    else
        rc = api_key_change(
            txn, change.tree, change.key,
            (struct feed_operation){swap_run, (kiln_slice[]){change.key, values[0], values[1]}});
out:
    return change_end(txn, &change, rc);
}

/* ---- merge ----------------------------------------------------------------------------------- */

struct merging {
    kiln_slice key;
    const struct value_merger *merger;
};

static ftk_status
merge_run(kiln_txn *txn, struct tree *tree, void *context)
{
    const struct merging *merging = context;

    return (tree_is_compressed(tree) ? compress_merge : value_merge)(txn, tree, merging->key,
                                                                     merging->merger);
}

static ftk_status
change_merge(kiln_txn *txn, const struct change *change, const struct value_merger *merger)
{
    struct merging merging = {change->key, merger};

    if (txn_is_concurrent(txn))
        return concurrent_hooks.merge(txn, change->coll, change->key, merger);
    return api_key_change(txn, change->tree, change->key,
                          (struct feed_operation){merge_run, &merging});
}

struct program_merge {
    kiln_txn *txn;
    struct change *change;
    int (*merge)(void *context, kiln_slice *value_inout);
    void *context;
};

static ftk_status
program_merge(void *context, kiln_slice *value)
{
    const struct program_merge *program = context;

    if (program->merge(program->context, value) != 0)
        return FTK_ANSWER(FTK_CANCELED, "merge: stopped by its callback");
    return values_take(program->txn, program->change, value, 1);
}

kiln_status
kiln_merge(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
           int (*merge)(void *context, kiln_slice *value_inout), void *context)
{
    struct change change;
    struct program_merge program = {txn, &change, merge, context};
    const struct value_merger merger = {program_merge, &program, KILN_LENT_VALUE_MAX, FTK_TOOBIG};
    ftk_status rc;

    FTK_TRY(change_begin(txn, coll, (kiln_slice){key, key_size}, &change));
    rc = merge != NULL ? change_merge(txn, &change, &merger)
                       : FTK_FAIL(FTK_INVALID, "merge: the callback is NULL");
out:
    return change_end(txn, &change, rc);
}

struct counter {
    int64_t delta, sum;
    uint8_t bytes[8];
};

static ftk_status
counter_merge(void *context, kiln_slice *value)
{
    struct counter *counter = context;
    int64_t old = 0;

    if (value->data != NULL && value->size != sizeof(counter->bytes))
        return FTK_FAIL(FTK_CONSTRAINT, "a value of %zu bytes is not an 8-byte counter",
                        value->size);
    if (value->data != NULL)
        old = (int64_t)ftk_get_le64(value->data);
    if (counter->delta > 0 ? old > INT64_MAX - counter->delta : old < INT64_MIN - counter->delta)
        return FTK_FAIL(FTK_TOOBIG, "the counter is %lld: the sum would overflow 64 bits",
                        (long long)old);
    counter->sum = old + counter->delta;
    ftk_put_le64(counter->bytes, (uint64_t)counter->sum);
    *value = (kiln_slice){counter->bytes, sizeof(counter->bytes)};
    return FTK_OK;
}

kiln_status
kiln_counter_add(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, int64_t delta,
                 int64_t *sum_out)
{
    struct counter counter = {.delta = delta};
    const struct value_merger merger = {counter_merge, &counter, sizeof(counter.bytes),
                                        FTK_CONSTRAINT};
    struct change change;
    ftk_status rc;

    FTK_TRY(change_begin(txn, coll, (kiln_slice){key, key_size}, &change));
    rc = change_merge(txn, &change, &merger);
out:
    if (sum_out != NULL)
        *sum_out = rc == FTK_OK ? counter.sum : 0;
    return change_end(txn, &change, rc);
}
