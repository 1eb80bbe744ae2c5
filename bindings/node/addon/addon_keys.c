/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_keys.c -- the calls on one key of a collection, and on lists of keys.
 *
 * Each takes a transaction, a collection, and a key or the place of a packed array.  JavaScript has checked the types.
 */
#include <assert.h>
#include <string.h>

#include "bindings/node/addon/addon_packed.h"

struct key_call {
    struct addon *addon;
    kiln_txn *txn;
    kiln_coll coll;
    const kiln_datum *key; /* the other arguments follow it */
};

static bool
call_read(napi_env env, napi_callback_info info, size_t value_count, struct key_call *call_out)
{
    napi_value argv[5];
    struct addon *addon = addon_enter(env, info, 2 + value_count, argv);
    bool ok = addon_values_read(addon, &addon->arguments, value_count, argv + 2, 0);

    *call_out = (struct key_call){addon, addon_pointer(env, argv[0]), addon_uint32(env, argv[1]),
                                  addon->arguments.datums};
    return ok;
}

/* A value that is too large to be borrowed. */
static napi_value
large_get(const struct key_call *call)
{
    const struct addon_library *lib = &call->addon->lib;
    const kiln_datum *key = call->key;
    napi_value buffer = NULL;
    void *bytes = NULL;
    uint64_t size = 0;
    size_t read = 0;
    kiln_status status = lib->kiln_value_size(call->txn, call->coll, key->data, key->size, &size);

    if (status == KILN_OK && napi_create_buffer(call->addon->env, size, &bytes, &buffer) != napi_ok)
        return addon_no_memory(call->addon);
    if (status == KILN_OK)
        status = lib->kiln_value_read(call->txn, call->coll, key->data, key->size, 0, bytes, size,
                                      &read);
    return status == KILN_OK ? buffer : addon_engine_result(call->addon, status, KILN_OK);
}

/* A Buffer from Node's pool is much cheaper than a new one, and only JavaScript can take it.  So a
 * small value goes to the outcome, and the result is its size. */
static napi_value
js_get(napi_env env, napi_callback_info info)
{
    struct key_call call;
    kiln_slice value;

    if (!call_read(env, info, 1, &call))
        return NULL;
    struct addon *addon = call.addon;
    kiln_status status =
        addon->lib.kiln_get(call.txn, call.coll, call.key->data, call.key->size, &value);
    if (status == KILN_TOOBIG)
        return large_get(&call);
    if (status != KILN_OK)
        return addon_engine_result(addon, status, KILN_NOTFOUND);
    if (value.size > ADDON_POOLED_BYTES_MAX)
        return addon_value(addon,
                           &(kiln_datum){KILN_BYTES, (uint32_t)value.size, .data = value.data}, 0);
    if (value.size > 0)
        memcpy(addon->outcome->bytes, value.data, value.size);
    return addon_number(env, (double)value.size);
}

static napi_value
js_has(napi_env env, napi_callback_info info)
{
    struct key_call call;
    uint64_t size;

    if (!call_read(env, info, 1, &call))
        return NULL;
    kiln_status status =
        call.addon->lib.kiln_value_size(call.txn, call.coll, call.key->data, call.key->size, &size);
    return addon_engine_result(call.addon, status, KILN_NOTFOUND);
}

static napi_value
js_put(napi_env env, napi_callback_info info)
{
    struct key_call call;

    if (!call_read(env, info, 3, &call))
        return NULL;
    const kiln_datum *key = call.key, *value = key + 1, *flags = key + 2;
    kiln_status status =
        call.addon->lib.kiln_put(call.txn, call.coll, key->data, key->size, value->data,
                                 value->size, (uint32_t)flags->integer);
    return addon_engine_result(call.addon, status, KILN_EXISTS);
}

static napi_value
js_delete(napi_env env, napi_callback_info info)
{
    struct key_call call;

    if (!call_read(env, info, 1, &call))
        return NULL;
    kiln_status status =
        call.addon->lib.kiln_delete(call.txn, call.coll, call.key->data, call.key->size);
    return addon_engine_result(call.addon, status, KILN_NOTFOUND);
}

/* The key is followed by the expected and the desired value.  Each may be null. */
static napi_value
js_compare_swap(napi_env env, napi_callback_info info)
{
    struct key_call call;

    if (!call_read(env, info, 3, &call))
        return NULL;
    const kiln_datum *key = call.key;
    const kiln_slice expected = {key[1].data, key[1].size}, desired = {key[2].data, key[2].size};
    kiln_status status = call.addon->lib.kiln_compare_swap(
        call.txn, call.coll, key->data, key->size, expected.data != NULL ? &expected : NULL,
        desired.data != NULL ? &desired : NULL);
    return addon_engine_result(call.addon, status, KILN_CONFLICT);
}

static napi_value
js_counter_add(napi_env env, napi_callback_info info)
{
    struct key_call call;
    kiln_datum sum = {.type = KILN_INT};

    if (!call_read(env, info, 2, &call))
        return NULL;
    const kiln_datum *key = call.key, *delta = key + 1;
    kiln_status status = call.addon->lib.kiln_counter_add(call.txn, call.coll, key->data, key->size,
                                                          delta->integer, &sum.integer);
    return addon_check(call.addon, status) ? addon_value(call.addon, &sum, 0) : NULL;
}

/* ---- lists ---- */

struct list_call {
    struct addon *addon;
    kiln_txn *txn;
    kiln_coll coll;
    kiln_slice *keys; /* with a width of 2, the values follow them */
    size_t count;
};

/* Each element of the array is `width` packed values. */
static bool
list_read(napi_env env, napi_callback_info info, size_t width, struct list_call *call_out)
{
    napi_value argv[3];
    struct addon *addon = addon_enter(env, info, 3, argv);
    const struct cell *list = addon_input(addon, argv[2]), *each = list + 1;
    const size_t count = list->size;
    kiln_slice *slices =
        addon_buffer_renew(addon, &addon->scratch, width * count * sizeof(*slices));

    assert(list->type == CELL_ARRAY);
    for (size_t i = 0; slices != NULL && i < count; i++)
        for (size_t column = 0; column < width; column++, each = cell_next(each))
            slices[column * count + i] = cell_slice(each);
    *call_out = (struct list_call){addon, addon_pointer(env, argv[0]), addon_uint32(env, argv[1]),
                                   slices, count};
    return slices != NULL;
}

static napi_value
js_put_many(napi_env env, napi_callback_info info)
{
    struct list_call call;

    if (!list_read(env, info, 2, &call))
        return NULL;
    kiln_status status = call.addon->lib.kiln_put_many(
        call.txn, call.coll, call.keys, call.keys + call.count, call.count, KILN_PUT_REPLACE, NULL);
    return addon_count_result(call.addon, status, call.count);
}

static int
value_pack(void *addon, size_t index, kiln_slice value)
{
    if (value.data == NULL)
        return 0;
    return !addon_output_count(addon, index) || !addon_output_bytes(addon, CELL_BYTES, value);
}

/* The output has the index and the value of each key that exists, in any order.  There is no result
 * if a value is too large to be borrowed. */
static napi_value
js_get_many(napi_env env, napi_callback_info info)
{
    struct list_call call;

    if (!list_read(env, info, 1, &call) || !addon_output_begin(call.addon))
        return NULL;
    kiln_status status = call.addon->lib.kiln_get_many(call.txn, call.coll, call.keys, call.count,
                                                       value_pack, call.addon);
    return addon_output_end(call.addon, status != KILN_TOOBIG && addon_check(call.addon, status));
}

static napi_value
js_delete_many(napi_env env, napi_callback_info info)
{
    struct list_call call;
    uint64_t count = 0;

    if (!list_read(env, info, 1, &call))
        return NULL;
    kiln_status status =
        call.addon->lib.kiln_delete_many(call.txn, call.coll, call.keys, call.count, &count);
    return addon_count_result(call.addon, status, count);
}

static napi_value
js_delete_blind(napi_env env, napi_callback_info info)
{
    struct list_call call;

    if (!list_read(env, info, 1, &call))
        return NULL;
    kiln_status status =
        call.addon->lib.kiln_delete_blind(call.txn, call.coll, call.keys, call.count);
    return addon_count_result(call.addon, status, call.count);
}

const struct addon_export addon_key_exports[] = {{"get", js_get},
                                                 {"has", js_has},
                                                 {"put", js_put},
                                                 {"delete", js_delete},
                                                 {"compareSwap", js_compare_swap},
                                                 {"counterAdd", js_counter_add},
                                                 {"putMany", js_put_many},
                                                 {"getMany", js_get_many},
                                                 {"deleteMany", js_delete_many},
                                                 {"deleteBlind", js_delete_blind},
                                                 {0}};
