/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_key_format.c -- encodes tuples as keys that sort like them (kiln_keys.h).
 *
 * A *part* is one byte: a kiln_type or PART_UINT, and perhaps PART_DESCENDING.  The input of each
 * call begins with the bytes of the parts.
 */
#include <assert.h>
#include <stdio.h>

#include "bindings/node/addon/addon_packed.h"

enum { PART_UINT = 0, PART_DESCENDING = 16 }; /* as in kiln_values.js */

static kiln_status
part_append(const struct addon_library *lib, kiln_key *key, uint32_t type, const kiln_item *item,
            uint32_t flags)
{
    switch (type) {
    case PART_UINT: return lib->kiln_key_uint(key, (uint64_t)item->integer, flags);
    case KILN_INT: return lib->kiln_key_int(key, item->integer, flags);
    case KILN_DOUBLE: return lib->kiln_key_double(key, item->real, flags);
    case KILN_BOOL: return lib->kiln_key_bool(key, item->integer != 0, flags);
    case KILN_DATETIME: return lib->kiln_key_datetime(key, item->integer, flags);
    case KILN_TEXT: return lib->kiln_key_text(key, item->data.data, item->data.size, flags);
    default: return lib->kiln_key_bytes(key, item->data.data, item->data.size, flags);
    }
}

/* keyEncode(place): an array of values follows the parts.  PART_UINT has the bits of an int. */
static napi_value
js_key_encode(napi_env env, napi_callback_info info)
{
    napi_value place;
    struct addon *addon = addon_enter(env, info, 1, &place);
    const struct cell *parts = addon_input(addon, place), *values = cell_next(parts);
    const struct cell *value = values + 1;
    bool ok = addon_output_begin(addon);
    kiln_key key;

    assert(values->size <= parts->size);
    key.size = 0;
    for (uint32_t i = 0; ok && i < values->size; i++, value = cell_next(value)) {
        const uint32_t part = (uint8_t)cell_bytes(parts)[i], type = part % PART_DESCENDING;
        const uint32_t flags = part >= PART_DESCENDING ? KILN_DESCENDING : 0;
        char number[16];
        kiln_item item;

        (void)snprintf(number, sizeof(number), "%u", i);
        ok = addon_item_convert(addon, value, type == PART_UINT ? KILN_INT : type, "part", number,
                                &item) &&
             addon_check(addon, part_append(&addon->lib, &key, type, &item, flags));
    }
    ok = ok && addon_output_bytes(addon, CELL_BYTES, (kiln_slice){key.data, key.size});
    return addon_output_end(addon, ok);
}

/* `bytes` has KILN_KEY_MAX bytes. */
static kiln_status
part_read(const struct addon_library *lib, kiln_slice *rest, uint32_t part, char *bytes,
          kiln_item *item_out)
{
    const uint32_t type = part % PART_DESCENDING;
    const uint32_t flags = part >= PART_DESCENDING ? KILN_DESCENDING : 0;
    size_t *size = &item_out->data.size;
    bool truth = false;
    kiln_status status;

    *item_out = (kiln_item){.type = type, .data.data = bytes};
    switch (type) {
    case PART_UINT: return lib->kiln_key_read_uint(rest, flags, (uint64_t *)&item_out->integer);
    case KILN_INT: return lib->kiln_key_read_int(rest, flags, &item_out->integer);
    case KILN_DOUBLE: return lib->kiln_key_read_double(rest, flags, &item_out->real);
    case KILN_DATETIME: return lib->kiln_key_read_datetime(rest, flags, &item_out->integer);
    case KILN_TEXT: return lib->kiln_key_read_text(rest, flags, bytes, KILN_KEY_MAX, size);
    case KILN_BYTES: return lib->kiln_key_read_bytes(rest, flags, bytes, KILN_KEY_MAX, size);
    default:
        status = lib->kiln_key_read_bool(rest, flags, &truth);
        item_out->integer = truth;
        return status;
    }
}

/* keyDecode(place): a key follows the parts.  The output has its values. */
static napi_value
js_key_decode(napi_env env, napi_callback_info info)
{
    napi_value place;
    struct addon *addon = addon_enter(env, info, 1, &place);
    const struct cell *parts = addon_input(addon, place);
    kiln_slice rest = cell_slice(cell_next(parts));
    bool ok = addon_output_begin(addon);

    for (uint32_t i = 0; ok && i < parts->size; i++) {
        const uint32_t part = (uint8_t)cell_bytes(parts)[i];
        char bytes[KILN_KEY_MAX];
        kiln_item item;

        ok = addon_check(addon, part_read(&addon->lib, &rest, part, bytes, &item));
        if (ok && part % PART_DESCENDING == PART_UINT)
            ok = addon_output_count(addon, (uint64_t)item.integer);
        else if (ok)
            ok = addon_output_item(addon, &item);
    }
    return addon_output_end(addon, ok);
}

const struct addon_export addon_key_format_exports[] = {
    {"keyEncode", js_key_encode}, {"keyDecode", js_key_decode}, {0}};
