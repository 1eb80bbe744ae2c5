/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_records.c -- the calls on the records of a container, and their cursors.
 *
 * JavaScript has checked the ids and versions.  `place` is that of a call's packed input.
 */
#include <assert.h>

#include "bindings/node/addon/addon_packed.h"

/* ---- writes: each is (txn, container, place, id, version, microseconds) ---- */

struct write {
    struct encoder encoder;
    const struct cell *input;
    uint64_t id, version;
};

static struct addon *
write_read(napi_env env, napi_callback_info info, struct write *write_out)
{
    napi_value argv[6];
    struct addon *addon = addon_enter(env, info, 6, argv);

    *write_out = (struct write){.encoder = {addon, addon_pointer(env, argv[0]),
                                            .container = addon_uint32(env, argv[1]),
                                            .has_microseconds = addon_uint32(env, argv[5]) != 0},
                                .input = addon_input(addon, argv[2]),
                                .id = addon_uint64(env, argv[3]),
                                .version = addon_uint64(env, argv[4])};
    return addon;
}

static bool
record_fill(struct write *write)
{
    struct encoder *encoder = &write->encoder;
    struct addon *addon = encoder->addon;

    do {
        if (!addon_encode_begin(encoder) || !addon_encode_record(encoder, write->input))
            return false;
    } while (encoder->has_hidden);
    if (!addon_record_prepare(addon))
        return false;
    addon->lib.kiln_record_clear(addon->record);
    addon->record_bytes =
        (size_t)((const char *)cell_next(write->input) - (const char *)write->input);
    return addon_check(addon, addon->lib.kiln_record_append(addon->record, addon->items.data,
                                                            addon->items.size / sizeof(kiln_item)));
}

static napi_value
js_record_add(napi_env env, napi_callback_info info)
{
    struct write write;
    struct addon *addon = write_read(env, info, &write);

    if (!record_fill(&write))
        return NULL;
    const kiln_status status = addon->lib.kiln_record_add(
        write.encoder.txn, write.encoder.container, addon->record, &write.id);
    return addon_count_result(addon, status, write.id);
}

static napi_value
js_record_update(napi_env env, napi_callback_info info)
{
    struct write write;
    struct addon *addon = write_read(env, info, &write);

    if (!record_fill(&write))
        return NULL;
    const kiln_status status = addon->lib.kiln_record_update_if(
        write.encoder.txn, write.encoder.container, write.id, addon->record, &write.version);
    return addon_count_result(addon, status, write.version);
}

/* Returns 1 if it has added the record, and otherwise 0. */
static napi_value
js_record_upsert(napi_env env, napi_callback_info info)
{
    struct write write;
    struct addon *addon = write_read(env, info, &write);
    bool is_added = false;

    if (!record_fill(&write))
        return NULL;
    const kiln_status status = addon->lib.kiln_record_upsert(
        write.encoder.txn, write.encoder.container, write.id, addon->record, &is_added);
    return addon_count_result(addon, status, is_added);
}

/* ---- patches ---- */

/* In the input, an edit is three values: its kind, its path and its value.  The path is an array in
 * which each name is followed by its position, or by null. */
struct given_edit {
    const struct cell *path, *value;
    const struct cell *name; /* of the last step; NULL in an empty path */
    bool has_position;       /* in the last step */
};

static bool
amount_add(struct encoder *encoder, const struct given_edit *given)
{
    struct addon *addon = encoder->addon;
    kiln_item field;

    if (!addon_encode_field(encoder, given->name, KILN_INT, &field))
        return false;
    const kiln_type type =
        field.type == KILN_DOUBLE || field.type == KILN_ANY ? KILN_INT : field.type;
    kiln_item *item = addon_buffer_add(addon, &addon->items, sizeof(*item));
    return item != NULL &&
           addon_item_convert(addon, given->value, type, "field", cell_bytes(given->name), item);
}

static bool
edit_items_add(struct encoder *encoder, uint32_t kind, const struct given_edit *given)
{
    switch (kind) {
    case KILN_EDIT_REMOVE: return true;
    case KILN_EDIT_INCREMENT: return amount_add(encoder, given);
    case KILN_EDIT_SET:
        if (!given->has_position)
            return addon_encode_member(encoder, given->name, given->value, 0);
        return addon_encode_occurrences(encoder, given->name, given->value, 0);
    default: return addon_encode_record(encoder, given->value);
    }
}

/* A name without a field may still have a null or an array without values.  The removal then has
 * the name as a KEY mark, and its path names the group.  With an unknown group it gets neither. */
static bool
key_removal_add(struct encoder *encoder, const struct given_edit *given, kiln_edit *edit)
{
    struct addon *addon = encoder->addon;
    kiln_item field, *key;

    for (const struct cell *at = given->path + 1; at != given->name;
         at = cell_next(cell_next(at))) {
        const struct cell *nth = cell_next(at);

        if (!addon_encode_field(encoder, at, 0, &field))
            return false;
        if (field.field == 0) {
            addon->nodes.size -= edit->path_count * sizeof(kiln_step);
            edit->path_count = 0;
            return true;
        }
        kiln_step *step = addon_buffer_add(addon, &addon->nodes, sizeof(*step));

        if (step == NULL)
            return false;
        *step = (kiln_step){field.field, nth->type == CELL_NULL ? 0 : (uint32_t)nth->real};
        edit->path_count++;
    }
    if ((key = addon_buffer_add(addon, &addon->items, sizeof(*key))) == NULL)
        return false;
    *key =
        (kiln_item){.type = KILN_MARK, .integer = KILN_MARK_KEY, .data = cell_slice(given->name)};
    edit->item_count = 1;
    return true;
}

/* A set or a removal whose last step has no position means all occurrences. */
static bool
edit_path_add(struct encoder *encoder, const struct given_edit *given, kiln_edit *edit)
{
    struct addon *addon = encoder->addon;
    const bool defines = edit->kind != KILN_EDIT_REMOVE && edit->kind != KILN_EDIT_INSERT;
    const bool replaces = edit->kind == KILN_EDIT_REMOVE || edit->kind == KILN_EDIT_SET;
    const bool is_every = replaces && !given->has_position;
    const struct cell *name = given->path + 1;
    kiln_item field;

    if (is_every && !defines) {
        if (!addon_encode_field(encoder, given->name, 0, &field))
            return false;
        if (field.field == 0)
            return key_removal_add(encoder, given, edit);
    }
    for (; edit->path_count < given->path->size / 2; edit->path_count++) {
        const struct cell *nth = cell_next(name);
        kiln_step *step = addon_buffer_add(addon, &addon->nodes, sizeof(*step));

        if (step == NULL || !addon_encode_field(encoder, name, defines ? KILN_GROUP : 0, &field))
            return false;
        if (field.field == 0)
            return addon_fail(addon, KILN_NOTFOUND, "no such field: %s", cell_bytes(name));
        *step = (kiln_step){field.field, nth->type == CELL_NULL ? 0 : (uint32_t)nth->real};
        if (is_every && name == given->name)
            step->nth = KILN_EVERY;
        name = cell_next(nth);
    }
    return true;
}

/* The edit gets only its counts, because the items and steps may still move. */
static bool
edit_encode(struct encoder *encoder, const struct cell *kind, kiln_edit *edit_out)
{
    struct given_edit given = {.path = cell_next(kind), .value = cell_next(cell_next(kind))};
    const size_t size_before = encoder->addon->items.size;

    for (const struct cell *at = given.path + 1; at != given.value; at = cell_next(cell_next(at))) {
        given.name = at;
        given.has_position = cell_next(at)->type != CELL_NULL;
    }
    *edit_out = (kiln_edit){.kind = (uint32_t)kind->real};
    assert(given.name != NULL || edit_out->kind == KILN_EDIT_APPEND);
    if (edit_out->kind == KILN_EDIT_SET && !addon_has_value(given.value))
        edit_out->kind = KILN_EDIT_REMOVE;
    if (!edit_items_add(encoder, edit_out->kind, &given))
        return false;
    edit_out->item_count = (encoder->addon->items.size - size_before) / sizeof(kiln_item);
    return edit_path_add(encoder, &given, edit_out);
}

static bool
edits_encode(struct encoder *encoder, const struct cell *list, kiln_edit *edits, size_t *count_out)
{
    const struct cell *kind = list + 1;

    *count_out = 0;
    encoder->addon->nodes.size = 0;
    if (!addon_encode_begin(encoder))
        return false;
    for (uint32_t i = 0; i < list->size; i++) {
        kiln_edit *edit = &edits[*count_out];

        if (!edit_encode(encoder, kind, edit))
            return false;
        if (edit->kind != KILN_EDIT_REMOVE || edit->path_count + edit->item_count > 0)
            ++*count_out;
        kind = cell_next(cell_next(cell_next(kind)));
    }
    return true;
}

static napi_value
js_record_patch(napi_env env, napi_callback_info info)
{
    struct write write;
    struct addon *addon = write_read(env, info, &write);
    kiln_edit *edits =
        addon_buffer_renew(addon, &addon->scratch, write.input->size * sizeof(*edits));
    size_t count = 0, item_count = 0, step_count = 0;

    do {
        if (edits == NULL || !edits_encode(&write.encoder, write.input, edits, &count))
            return NULL;
    } while (write.encoder.has_hidden);
    for (kiln_edit *edit = edits; edit < edits + count; edit++) {
        if (edit->item_count > 0)
            edit->items = (const kiln_item *)addon->items.data + item_count;
        if (edit->path_count > 0)
            edit->path = (const kiln_step *)addon->nodes.data + step_count;
        item_count += edit->item_count;
        step_count += edit->path_count;
    }
    const kiln_status status = addon->lib.kiln_record_patch(
        write.encoder.txn, write.encoder.container, write.id, edits, count, &write.version);
    return addon_count_result(addon, status, write.version);
}

/* ---- the others ---- */

/* recordDelete(txn, container, id, version) */
static napi_value
js_record_delete(napi_env env, napi_callback_info info)
{
    napi_value argv[4];
    struct addon *addon = addon_enter(env, info, 4, argv);
    const kiln_status status =
        addon->lib.kiln_record_delete_if(addon_pointer(env, argv[0]), addon_uint32(env, argv[1]),
                                         addon_uint64(env, argv[2]), addon_uint64(env, argv[3]));

    return addon_engine_result(addon, status, KILN_NOTFOUND);
}

/* recordGet(txn, container, id) */
static napi_value
js_record_get(napi_env env, napi_callback_info info)
{
    napi_value argv[3];
    struct addon *addon = addon_enter(env, info, 3, argv);

    return addon_record_result(addon, addon_pointer(env, argv[0]), addon_uint32(env, argv[1]),
                               addon_uint64(env, argv[2]));
}

napi_value
addon_record_result(struct addon *addon, kiln_txn *txn, kiln_container container, uint64_t id)
{
    if (!addon_record_prepare(addon) || !addon_output_begin(addon))
        return NULL;
    const kiln_status status = addon->lib.kiln_record_get(txn, container, id, addon->record);
    if (status == KILN_NOTFOUND)
        return addon_output_end(addon, true);
    const bool ok = addon_check(addon, status) &&
                    addon_output_count(addon, addon->lib.kiln_record_version(addon->record)) &&
                    addon_decode_record(addon, txn);
    return addon_output_end(addon, ok);
}

/* recordsOpen(txn, container, flags, from) */
static napi_value
js_records_open(napi_env env, napi_callback_info info)
{
    napi_value argv[4];
    struct addon *addon = addon_enter(env, info, 4, argv);
    const bool is_reverse = (addon_uint32(env, argv[2]) & ADDON_SCAN_REVERSE) != 0;
    kiln_record_cursor *cursor = NULL;
    napi_valuetype from = napi_undefined;
    kiln_status status = addon->lib.kiln_record_cursor_open(addon_pointer(env, argv[0]),
                                                            addon_uint32(env, argv[1]), 0, &cursor);

    napi_typeof(env, argv[3], &from);
    if (status == KILN_OK && from != napi_undefined)
        status = addon->lib.kiln_record_cursor_seek(
            cursor, addon_uint64(env, argv[3]), is_reverse ? KILN_SEEK_BEHIND : KILN_SEEK_BEFORE);
    if (addon_check(addon, status))
        return addon_address(env, cursor);
    addon->lib.kiln_record_cursor_close(cursor);
    return NULL;
}

/* recordsNext(txn, cursor, flags, wanted): the output has ids and records in turn.  After the first
 * record, an error only ends the batch, and the next call meets it again. */
static napi_value
js_records_next(napi_env env, napi_callback_info info)
{
    napi_value argv[4];
    struct addon *addon = addon_enter(env, info, 4, argv);
    kiln_txn *txn = addon_pointer(env, argv[0]);
    kiln_record_cursor *cursor = addon_pointer(env, argv[1]);
    const bool is_reverse = (addon_uint32(env, argv[2]) & ADDON_SCAN_REVERSE) != 0;
    const uint32_t wanted = addon_uint32(env, argv[3]);
    auto move =
        is_reverse ? addon->lib.kiln_record_cursor_prev : addon->lib.kiln_record_cursor_next;
    bool ok = addon_record_prepare(addon) && addon_output_begin(addon);

    for (uint32_t i = 0; ok && i < wanted && !addon_output_is_full(addon); i++) {
        uint64_t id = 0;
        const kiln_status status = move(cursor, &id, addon->record);

        if (status == KILN_NOTFOUND || (status != KILN_OK && i > 0))
            break;
        ok = addon_check(addon, status) && addon_output_count(addon, id) &&
             addon_decode_record(addon, txn);
    }
    return addon_output_end(addon, ok);
}

static napi_value
js_records_close(napi_env env, napi_callback_info info)
{
    napi_value cursor;
    const struct addon *addon = addon_enter(env, info, 1, &cursor);

    addon->lib.kiln_record_cursor_close(addon_pointer(env, cursor));
    return NULL;
}

const struct addon_export addon_record_exports[] = {
    {"recordAdd", js_record_add},       {"recordUpdate", js_record_update},
    {"recordUpsert", js_record_upsert}, {"recordPatch", js_record_patch},
    {"recordDelete", js_record_delete}, {"recordGet", js_record_get},
    {"recordsOpen", js_records_open},   {"recordsNext", js_records_next},
    {"recordsClose", js_records_close}, {0}};
