/* SPDX-License-Identifier: Apache-2.0 */
/* bindings/node/addon/addon_packed.c -- finds the packed input, and writes the packed output. */
#include "bindings/node/addon/addon_packed.h"

#include <assert.h>
#include <string.h>

enum {
    EXTERNAL_BYTES_MIN = 4096,
    SUBSTRING_BYTES_MAX = 512,
    TEXTS_BYTES_MAX = 1 << 16, /* a substring may keep the whole string from the collector */
    BATCH_BYTES = 1 << 15
};
enum { RESULT_TEXTS, RESULT_CELLS, RESULT_EXTERNALS }; /* the elements of a large result */

/* share(buffer): JavaScript keeps it alive until it shares another. */
static napi_value
js_share(napi_env env, napi_callback_info info)
{
    napi_value buffer;
    struct addon *addon = addon_enter(env, info, 1, &buffer);

    napi_get_arraybuffer_info(env, buffer, &addon->input, &addon->input_size);
    return NULL;
}

const struct cell *
addon_input(const struct addon *addon, napi_value place)
{
    const size_t offset = (size_t)addon_uint32(addon->env, place) * sizeof(uint64_t);

    assert(offset + sizeof(struct cell) <= addon->input_size);
    return (const struct cell *)((const char *)addon->input + offset);
}

bool
addon_output_begin(struct addon *addon)
{
    struct addon_output *output = &addon->output;

    addon_names_limit(addon);
    output->cells.size = 0;
    output->texts.size = 0;
    output->result = NULL;
    output->external_count = 0;
    output->external_bytes = 0;
    return addon_output_cell(addon, (struct cell){0}); /* the header */
}

bool
addon_output_cell(struct addon *addon, struct cell cell)
{
    struct cell *place = addon_buffer_add(addon, &addon->output.cells, sizeof(cell));

    if (place != NULL)
        *place = cell;
    return place != NULL;
}

bool
addon_output_count(struct addon *addon, uint64_t count)
{
    return addon_output_cell(addon, (struct cell){.type = CELL_COUNT, .integer = (int64_t)count});
}

bool
addon_output_group(struct addon *addon, const uint32_t *names, uint32_t count)
{
    const uint32_t layout = addon_name_number(addon, (kiln_slice){names, count * sizeof(*names)});

    return layout != 0 &&
           addon_output_cell(addon, (struct cell){.type = CELL_GROUP, .size = layout});
}

static bool
result_set(struct addon *addon, uint32_t index, napi_value value)
{
    napi_value *result = &addon->output.result;

    if (value == NULL)
        return false;
    if (*result == NULL)
        napi_create_array(addon->env, result);
    return napi_set_element(addon->env, *result, index, value) == napi_ok;
}

static bool
external_add(struct addon *addon, enum cell_type type, kiln_slice bytes)
{
    const kiln_datum datum = {(kiln_type)type, (uint32_t)bytes.size, .data = bytes.data};
    const uint32_t index = RESULT_EXTERNALS + addon->output.external_count++;

    addon->output.external_bytes += bytes.size;
    return result_set(addon, index, addon_value(addon, &datum, 0)) &&
           addon_output_cell(addon, (struct cell){.type = CELL_EXTERNAL});
}

static bool
is_substring(const struct addon *addon, kiln_slice text)
{
    return text.size <= SUBSTRING_BYTES_MAX && addon->output.texts.size < TEXTS_BYTES_MAX &&
           addon_is_ascii(text.data, text.size);
}

bool
addon_output_bytes(struct addon *addon, enum cell_type type, kiln_slice bytes)
{
    struct addon_buffer *buffer = &addon->output.cells;
    size_t size = cell_padded(bytes.size);

    assert(type == CELL_TEXT || type == CELL_BYTES || type == CELL_HUGE);
    if (type != CELL_HUGE && bytes.size >= EXTERNAL_BYTES_MIN)
        return external_add(addon, type, bytes);
    if (type == CELL_TEXT && is_substring(addon, bytes)) {
        type = CELL_SUBSTRING;
        buffer = &addon->output.texts;
        size = bytes.size;
    }
    if (!addon_output_cell(addon, (struct cell){.type = type, .size = (uint32_t)bytes.size}))
        return false;
    void *place = addon_buffer_add(addon, buffer, size);
    if (place != NULL && bytes.size > 0)
        memcpy(place, bytes.data, bytes.size);
    return place != NULL;
}

bool
addon_output_item(struct addon *addon, const kiln_item *item)
{
    struct cell cell = {.type = item->type};

    switch (item->type) {
    case KILN_TEXT:
    case KILN_BYTES: return addon_output_bytes(addon, cell.type, item->data);
    case KILN_INT:
    case KILN_DATETIME: cell.integer = item->integer; break;
    case KILN_DOUBLE: cell.real = item->real; break;
    case KILN_BOOL: cell.size = item->integer != 0; break;
    default: assert(item->type == 0);
    }
    return addon_output_cell(addon, cell);
}

bool
addon_output_is_full(const struct addon *addon)
{
    const struct addon_output *output = &addon->output;

    return output->cells.size + output->texts.size + output->external_bytes >= BATCH_BYTES;
}

/* The cells go to the outcome, or to a buffer of their own if they do not fit. */
static bool
cells_publish(struct addon *addon)
{
    const struct addon_buffer *cells = &addon->output.cells;
    const size_t words = cells->size / sizeof(uint64_t);
    void *place = addon->outcome->bytes;
    napi_value buffer = NULL;

    *(struct cell *)cells->data = (struct cell){addon->names.epoch, .real = (double)words};
    if (cells->size > sizeof(addon->outcome->bytes)) {
        if (napi_create_arraybuffer(addon->env, cells->size, &place, &buffer) != napi_ok)
            return addon_fail(addon, KILN_NOMEM, "out of memory");
        if (!result_set(addon, RESULT_CELLS, buffer))
            return false;
    }
    memcpy(place, cells->data, cells->size);
    return true;
}

napi_value
addon_output_end(struct addon *addon, bool ok)
{
    const struct addon_output *output = &addon->output;
    napi_value result = NULL;

    if (ok && cells_publish(addon)) {
        const char *texts = output->texts.size > 0 ? output->texts.data : "";

        napi_create_string_latin1(addon->env, texts, output->texts.size, &result);
        if (output->result != NULL)
            result = result_set(addon, RESULT_TEXTS, result) ? output->result : NULL;
    }
    addon->record_bytes = output->cells.size + output->external_bytes;
    addon_trim(addon);
    return result;
}

const struct addon_export addon_packed_exports[] = {{"share", js_share}, {0}};
