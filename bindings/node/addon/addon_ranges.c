/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_ranges.c -- counts, deletes and cursors over a range of a collection.
 *
 * A range is the arguments (txn, collection, start, end, prefix).  JavaScript has checked the types.
 */
#include <assert.h>
#include <string.h>

#include "bindings/node/addon/addon.h"

enum { COUNTED_KEYS = 10000 }; /* by a range delete */
enum { ENTRIES_MAX = 1024 };   /* as in kiln_scan.js */

/* A batch of entries in the outcome.  kiln_collections.js reads it. */
struct batch {
    size_t count;
    size_t offsets[2 * ENTRIES_MAX + 1];
    uint8_t bytes[];
};
static_assert(sizeof(struct batch) + ADDON_POOLED_BYTES_MAX <=
              sizeof((struct addon_outcome){}.bytes));

struct range_call {
    struct addon *addon;
    kiln_txn *txn;
    kiln_coll coll;
    kiln_slice low, high; /* NULL data: open */
    kiln_key prefix_end;
};

static int
slice_compare(kiln_slice one, kiln_slice other)
{
    const int order = memcmp(one.data, other.data, one.size < other.size ? one.size : other.size);

    return order != 0 ? order : (one.size > other.size) - (one.size < other.size);
}

static bool
prefix_apply(struct range_call *call, kiln_slice prefix)
{
    kiln_key *end = &call->prefix_end;

    if (prefix.size > KILN_KEY_MAX)
        return addon_fail(call->addon, KILN_INVALID, "a prefix has %zu bytes; the limit is %d",
                          prefix.size, KILN_KEY_MAX);
    if (call->low.data == NULL || slice_compare(call->low, prefix) < 0)
        call->low = prefix;
    end->size = prefix.size;
    memcpy(end->data, prefix.data, prefix.size);
    if (call->addon->lib.kiln_key_prefix_end(end, end) != KILN_OK)
        return true;
    const kiln_slice high = {end->data, end->size};
    if (call->high.data == NULL || slice_compare(call->high, high) > 0)
        call->high = high;
    return true;
}

/* The bounds are those of the keys that meet all three conditions. */
static bool
range_read(napi_env env, napi_callback_info info, struct range_call *call)
{
    napi_value argv[5];
    struct addon *addon = addon_enter(env, info, 5, argv);

    if (!addon_values_read(addon, &addon->arguments, 3, argv + 2, 0))
        return false;
    const kiln_datum *start = addon->arguments.datums, *end = start + 1, *prefix = start + 2;
    call->addon = addon;
    call->txn = addon_pointer(env, argv[0]);
    call->coll = addon_uint32(env, argv[1]);
    call->low = (kiln_slice){start->data, start->size};
    call->high = (kiln_slice){end->data, end->size};
    if (prefix->data != NULL && !prefix_apply(call, (kiln_slice){prefix->data, prefix->size}))
        return false;
    if (call->low.data != NULL && call->high.data != NULL &&
        slice_compare(call->low, call->high) > 0)
        call->high = call->low;
    return true;
}

static napi_value
js_range_count(napi_env env, napi_callback_info info)
{
    struct range_call call;
    uint64_t count = 0;

    if (!range_read(env, info, &call))
        return NULL;
    const kiln_status status =
        call.addon->lib.kiln_range_count(call.txn, call.coll, &call.low, &call.high, &count);
    return addon_count_result(call.addon, status, count);
}

/* Returns the number of keys, or nothing for a large range, whose keys are not read. */
static napi_value
js_range_delete(napi_env env, napi_callback_info info)
{
    struct range_call call;
    uint64_t count = 0;

    if (!range_read(env, info, &call))
        return NULL;
    const struct addon_library *lib = &call.addon->lib;
    kiln_status status = lib->kiln_range_estimate(call.txn, call.coll, call.low, call.high, &count);
    const bool is_counted = count <= COUNTED_KEYS;
    if (status == KILN_OK)
        status = lib->kiln_delete_range(call.txn, call.coll, &call.low, &call.high,
                                        is_counted ? &count : NULL);
    napi_value result = addon_count_result(call.addon, status, count);
    return is_counted ? result : NULL;
}

static napi_value
js_range_open(napi_env env, napi_callback_info info)
{
    struct range_call call;
    kiln_cursor *cursor = NULL;

    if (!range_read(env, info, &call))
        return NULL;
    const struct addon_library *lib = &call.addon->lib;
    kiln_status status = lib->kiln_cursor_open(call.txn, call.coll, 0, &cursor);
    if (status == KILN_OK)
        status = lib->kiln_cursor_bounds(cursor, call.low, call.high);
    if (addon_check(call.addon, status))
        return addon_address(env, cursor);
    lib->kiln_cursor_close(cursor);
    return NULL;
}

/* rangeNext(cursor, flags, wanted) fills the batch.  If the first entry is too large for that, the
 * result is a Buffer that has the bytes instead. */
static napi_value
js_range_next(napi_env env, napi_callback_info info)
{
    napi_value argv[3], buffer = NULL;
    const struct addon *addon = addon_enter(env, info, 3, argv);
    kiln_cursor *cursor = addon_pointer(env, argv[0]);
    const uint32_t flags = addon_uint32(env, argv[1]);
    auto move = (flags & ADDON_SCAN_REVERSE) != 0 ? addon->lib.kiln_cursor_prev_many
                                                  : addon->lib.kiln_cursor_next_many;
    struct batch *batch = (struct batch *)addon->outcome->bytes;
    kiln_entries entries = {.size = sizeof(entries),
                            .flags = (flags & ADDON_SCAN_KEYS) != 0 ? KILN_ENTRIES_KEYS : 0,
                            .bytes = batch->bytes,
                            .bytes_capacity = ADDON_POOLED_BYTES_MAX,
                            .offsets = batch->offsets,
                            .capacity = addon_uint32(env, argv[2])};

    assert(entries.capacity <= ENTRIES_MAX);
    kiln_status status = move(cursor, &entries);
    while (status == KILN_TRUNCATED) {
        entries.bytes_capacity = entries.bytes_needed;
        if (entries.bytes_capacity > UINT32_MAX)
            return addon_throw(addon, addon->error_of, KILN_TOOBIG,
                               "a value is too large for JavaScript", 0);
        if (napi_create_buffer(env, entries.bytes_capacity, &entries.bytes, &buffer) != napi_ok)
            return addon_no_memory(addon);
        status = move(cursor, &entries);
    }
    batch->count = status == KILN_OK ? entries.count : 0;
    return status == KILN_NOTFOUND || addon_check(addon, status) ? buffer : NULL;
}

static napi_value
js_range_close(napi_env env, napi_callback_info info)
{
    napi_value cursor;
    const struct addon *addon = addon_enter(env, info, 1, &cursor);

    addon->lib.kiln_cursor_close(addon_pointer(env, cursor));
    return NULL;
}

const struct addon_export addon_range_exports[] = {
    {"rangeCount", js_range_count}, {"rangeDelete", js_range_delete}, {"rangeOpen", js_range_open},
    {"rangeNext", js_range_next},   {"rangeClose", js_range_close},   {0}};
