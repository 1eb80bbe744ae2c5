/* SPDX-License-Identifier: Apache-2.0 */
/* bindings/node/addon/addon_txn.c -- begins and ends transactions, and looks up names in them. */
#include <assert.h>

#include "bindings/node/addon/addon.h"

enum lookup { /* kiln_addon.js has the same numbers */
              COLLECTION_FIND,
              COLLECTION_CREATE,
              CONTAINER_FIND,
              CONTAINER_CREATE,
              INDEX_FIND
};

/* begin(db, kind, durability, timeoutMs) */
static napi_value
js_begin(napi_env env, napi_callback_info info)
{
    napi_value argv[4];
    const struct addon *addon = addon_enter(env, info, 4, argv);
    const kiln_txn_options options = {.size = sizeof(options),
                                      .kind = addon_uint32(env, argv[1]),
                                      .durability = addon_uint32(env, argv[2]),
                                      .timeout_ms = addon_uint32(env, argv[3])};
    kiln_txn *txn = NULL;
    const kiln_status status =
        addon->lib.kiln_txn_begin_with(addon_pointer(env, argv[0]), &options, &txn);

    return addon_check(addon, status) ? addon_address(env, txn) : NULL;
}

static napi_value
js_commit(napi_env env, napi_callback_info info)
{
    napi_value txn;
    const struct addon *addon = addon_enter(env, info, 1, &txn);

    (void)addon_check(addon, addon->lib.kiln_txn_commit(addon_pointer(env, txn)));
    return NULL;
}

static napi_value
js_abort(napi_env env, napi_callback_info info)
{
    napi_value txn;
    const struct addon *addon = addon_enter(env, info, 1, &txn);

    addon->lib.kiln_txn_abort(addon_pointer(env, txn));
    return NULL;
}

/* lookUp(txn, lookup, name): the number of a collection, a container or an index */
static napi_value
js_look_up(napi_env env, napi_callback_info info)
{
    napi_value argv[3];
    struct addon *addon = addon_enter(env, info, 3, argv);
    const struct addon_library *lib = &addon->lib;
    kiln_txn *txn = addon_pointer(env, argv[0]);
    kiln_status status = KILN_INVALID;
    uint32_t number = 0;

    if (!addon_values_read(addon, &addon->arguments, 1, &argv[2], 0))
        return NULL;
    assert(addon->arguments.datums[0].type == KILN_TEXT);
    const char *name = addon->arguments.datums[0].data;
    switch ((enum lookup)addon_uint32(env, argv[1])) {
    case COLLECTION_FIND: status = lib->kiln_coll_open(txn, name, 0, &number); break;
    case COLLECTION_CREATE:
        status = lib->kiln_coll_open(txn, name, KILN_COLL_CREATE, &number);
        break;
    case CONTAINER_FIND: status = lib->kiln_container_find(txn, name, &number); break;
    case CONTAINER_CREATE: status = lib->kiln_container_define(txn, name, &number); break;
    case INDEX_FIND: status = lib->kiln_index_find(txn, name, &number); break;
    }
    return addon_count_result(addon, status, number);
}

const struct addon_export addon_txn_exports[] = {
    {"begin", js_begin}, {"commit", js_commit}, {"abort", js_abort}, {"lookUp", js_look_up}, {0}};
