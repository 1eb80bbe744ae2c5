/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_indexes.c -- counts and cursors over a range of an index.
 *
 * In the input, a range is three arrays (the equal values, the lower bound and the upper bound)
 * and a prefix or null.
 */
#include <assert.h>

#include "bindings/node/addon/addon_packed.h"

struct range_call {
    struct addon *addon;
    kiln_txn *txn;
    kiln_index_info index;
    kiln_index_range range;
    kiln_item equal[KILN_INDEX_PARTS_MAX], low[KILN_INDEX_PARTS_MAX], high[KILN_INDEX_PARTS_MAX];
    const struct cell *rest; /* of the input */
};

/* Convert the next array of the input, whose values belong to the parts from `first` on. */
static bool
values_convert(struct range_call *call, uint32_t first, kiln_item *items_out, uint32_t *count_out)
{
    const struct addon *addon = call->addon;
    const struct cell *value = call->rest + 1;

    *count_out = call->rest->size;
    call->rest = cell_next(call->rest);
    if ((uint64_t)first + *count_out > call->index.part_count)
        return addon_fail(addon, KILN_INVALID, "too many values: the index has %u parts",
                          call->index.part_count);
    for (uint32_t i = 0; i < *count_out; i++, value = cell_next(value)) {
        const kiln_field number = call->index.parts[first + i].field;
        kiln_field_info field = {.size = sizeof(field)};

        items_out[i] = (kiln_item){0};
        if (value->type == CELL_NULL)
            continue;
        if (!addon_check(addon, addon->lib.kiln_field_describe(call->txn, number, &field)) ||
            !addon_item_convert(addon, value, field.type, "field", field.name, &items_out[i]))
            return false;
    }
    return true;
}

/* The arguments are (txn, index, place, the flags of the range). */
static bool
range_read(napi_env env, napi_callback_info info, struct range_call *call)
{
    napi_value argv[4];
    struct addon *addon = addon_enter(env, info, 4, argv);
    kiln_index_range *range = &call->range;

    call->addon = addon;
    call->txn = addon_pointer(env, argv[0]);
    call->rest = addon_input(addon, argv[2]);
    call->index.size = sizeof(call->index);
    *range = (kiln_index_range){sizeof(*range), call->equal, call->low, call->high,
                                .flags = addon_uint32(env, argv[3])};
    const kiln_status status =
        addon->lib.kiln_index_describe(call->txn, addon_uint32(env, argv[1]), &call->index);
    if (!addon_check(addon, status) || !values_convert(call, 0, call->equal, &range->equal_count))
        return false;
    if (!values_convert(call, range->equal_count, call->low, &range->low_count) ||
        !values_convert(call, range->equal_count, call->high, &range->high_count))
        return false;
    range->prefix = cell_slice(call->rest);
    call->rest = cell_next(call->rest);
    return true;
}

static napi_value
js_index_count(napi_env env, napi_callback_info info)
{
    struct range_call call;
    uint64_t count = 0;

    if (!range_read(env, info, &call))
        return NULL;
    const kiln_status status =
        call.addon->lib.kiln_index_range_count(call.txn, call.index.index, &call.range, &count);
    return addon_count_result(call.addon, status, count);
}

/* The range is followed by a position to resume from, or by null. */
static napi_value
js_index_open(napi_env env, napi_callback_info info)
{
    struct range_call call;
    kiln_index_cursor *cursor = NULL;

    if (!range_read(env, info, &call))
        return NULL;
    const struct addon_library *lib = &call.addon->lib;
    kiln_status status =
        lib->kiln_index_cursor_open_range(call.txn, call.index.index, &call.range, &cursor);
    if (status == KILN_OK && call.rest->type != CELL_NULL)
        status = lib->kiln_index_cursor_resume(cursor, cell_bytes(call.rest), call.rest->size);
    if (addon_check(call.addon, status))
        return addon_address(env, cursor);
    lib->kiln_index_cursor_close(cursor);
    return NULL;
}

/* indexWidth(txn, index): the number of its parts */
static napi_value
js_index_width(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    struct addon *addon = addon_enter(env, info, 2, argv);
    kiln_index_info index = {.size = sizeof(index)};
    const kiln_status status = addon->lib.kiln_index_describe(addon_pointer(env, argv[0]),
                                                              addon_uint32(env, argv[1]), &index);

    return addon_count_result(addon, status, index.part_count);
}

/* An index has no contents of a group, so that is an empty object. */
static bool
values_pack(struct addon *addon, const kiln_item *values, uint32_t count)
{
    bool ok = addon_output_cell(addon, (struct cell){.type = CELL_ARRAY, .size = count});

    for (uint32_t i = 0; ok && i < count; i++)
        ok = values[i].type == KILN_GROUP ? addon_output_group(addon, NULL, 0)
                                          : addon_output_item(addon, &values[i]);
    return ok;
}

/* indexNext(txn, cursor, flags, wanted, width): for each entry, the output has its id, the array of
 * its values, and with ADDON_SCAN_RECORDS its record.  Errors are as for recordsNext. */
static napi_value
js_index_next(napi_env env, napi_callback_info info)
{
    napi_value argv[5];
    struct addon *addon = addon_enter(env, info, 5, argv);
    const struct addon_library *lib = &addon->lib;
    kiln_txn *txn = addon_pointer(env, argv[0]);
    kiln_index_cursor *cursor = addon_pointer(env, argv[1]);
    const uint32_t flags = addon_uint32(env, argv[2]), wanted = addon_uint32(env, argv[3]);
    const uint32_t width = addon_uint32(env, argv[4]);
    auto move = (flags & ADDON_SCAN_REVERSE) != 0 ? lib->kiln_index_cursor_prev
                                                  : lib->kiln_index_cursor_next;
    bool ok = addon_record_prepare(addon) && addon_output_begin(addon);

    assert(width <= KILN_INDEX_PARTS_MAX);
    for (uint32_t i = 0; ok && i < wanted && !addon_output_is_full(addon); i++) {
        kiln_item values[KILN_INDEX_PARTS_MAX];
        kiln_container container = 0;
        uint64_t id = 0;
        const kiln_status status = move(cursor, &id, &container, values, width);

        if (status == KILN_NOTFOUND || (status != KILN_OK && i > 0))
            break;
        ok = addon_check(addon, status) && addon_output_count(addon, id) &&
             values_pack(addon, values, width);
        if (ok && (flags & ADDON_SCAN_RECORDS) != 0)
            ok = addon_check(addon, lib->kiln_record_get(txn, container, id, addon->record)) &&
                 addon_decode_record(addon, txn);
    }
    return addon_output_end(addon, ok);
}

static napi_value
js_index_position(napi_env env, napi_callback_info info)
{
    napi_value cursor;
    const struct addon *addon = addon_enter(env, info, 1, &cursor);
    uint8_t position[KILN_INDEX_POSITION_MAX];
    size_t size = 0;
    const kiln_status status = addon->lib.kiln_index_cursor_position(
        addon_pointer(env, cursor), position, sizeof(position), &size);

    if (!addon_check(addon, status))
        return NULL;
    return addon_value(addon, &(kiln_datum){KILN_BYTES, (uint32_t)size, .data = position}, 0);
}

static napi_value
js_index_close(napi_env env, napi_callback_info info)
{
    napi_value cursor;
    const struct addon *addon = addon_enter(env, info, 1, &cursor);

    addon->lib.kiln_index_cursor_close(addon_pointer(env, cursor));
    return NULL;
}

const struct addon_export addon_index_exports[] = {{"indexCount", js_index_count},
                                                   {"indexOpen", js_index_open},
                                                   {"indexWidth", js_index_width},
                                                   {"indexNext", js_index_next},
                                                   {"indexPosition", js_index_position},
                                                   {"indexClose", js_index_close},
                                                   {0}};
