/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_records.c -- fills and reads flat records.
 *
 * A *flat* record has only texts, bytes, numbers and booleans, and no groups or marks.  It passes as
 * one array, with the number of a field and its value in turn.  kiln_records.js converts the others.
 */
#include "bindings/node/addon/addon.h"

enum { ITEMS_MAX = 64 }; /* as in kiln_records.js */

/* fill(record, pairs) */
static napi_value
js_fill(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    struct addon *addon = addon_enter(env, info, 2, argv);
    kiln_record *record = addon_pointer(env, argv[0]);
    kiln_item items[ITEMS_MAX];

    if (!addon_values_read_array(addon, &addon->arguments, argv[1], ADDON_BIND_DOUBLES))
        return NULL;
    size_t count = addon->arguments.count / 2;
    if (count > ITEMS_MAX)
        return addon_throw(addon, addon->error_of, KILN_INVALID, "too many fields", 0);
    for (size_t i = 0; i < count; i++) {
        items[i] = addon_item(&addon->arguments.datums[2 * i + 1]);
        items[i].field = (kiln_field)addon->arguments.datums[2 * i].real;
    }
    addon->lib.kiln_record_clear(record);
    return addon_engine_result(addon, addon->lib.kiln_record_append(record, items, count), KILN_OK);
}

/* fields(record, flags): undefined unless it is flat and has at most ITEMS_MAX items. */
static napi_value
js_fields(napi_env env, napi_callback_info info)
{
    napi_value argv[2], pairs[2 * ITEMS_MAX];
    const struct addon *addon = addon_enter(env, info, 2, argv);
    uint32_t flags = addon_uint32(env, argv[1]);
    kiln_item items[ITEMS_MAX];
    size_t count = 0;

    if (addon->lib.kiln_record_items_marked(addon_pointer(env, argv[0]), items, ITEMS_MAX,
                                            &count) != KILN_OK)
        return NULL;
    for (size_t i = 0; i < count; i++)
        if (items[i].type < KILN_TEXT || items[i].type > KILN_BYTES)
            return NULL;
    for (size_t i = 0; i < count; i++) {
        const kiln_item *item = &items[i];
        kiln_datum datum = {item->type, .integer = item->integer};

        if (item->type == KILN_DOUBLE)
            datum.real = item->real;
        else if (item->type == KILN_TEXT || item->type == KILN_BYTES)
            datum = (kiln_datum){item->type, (uint32_t)item->data.size, .data = item->data.data};
        pairs[2 * i] = addon_number(env, item->field);
        if ((pairs[2 * i + 1] = addon_value(addon, &datum, flags)) == NULL)
            return NULL;
    }
    return addon_call(addon, addon->pack, 2 * count, pairs);
}

const struct addon_export addon_record_exports[] = {{"fill", js_fill}, {"fields", js_fields}, {0}};
