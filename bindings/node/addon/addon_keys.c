/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_keys.c -- the calls on one key of a collection.
 *
 * Each takes a transaction, a collection and a key.  JavaScript has checked the types.
 */
#include <string.h>

#include "bindings/node/addon/addon.h"

struct key_call {
    struct addon *addon;
    kiln_txn *txn;
    kiln_coll coll;
    const kiln_datum *key; /* a put's value and flags follow it */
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
    if (value.size > sizeof(addon->outcome->bytes))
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

const struct addon_export addon_key_exports[] = {
    {"get", js_get}, {"has", js_has}, {"put", js_put}, {"delete", js_delete}, {0}};
