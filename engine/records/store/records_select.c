/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_select.c -- reads some fields of a large record.
 *
 * The directory of a split record says which parts have them.  A large record that is not split,
 * such as one with JSON marks, is read through a *window* that follows the headers of its top-level
 * items and jumps over unwanted payloads.  The window doubles while it makes no jump.
 */
#include "engine/records/store/records_select.h"

enum { WINDOW_BYTES_FIRST = 1024, WINDOW_BYTES_MAX = 1 << 20 };

bool
records_outline_empties(const struct records_txn *state, struct records_selection *selection,
                        kiln_field field, uint64_t bytes, bool is_first)
{
    const struct record_types *types = &state->dict->types;

    if (selection == NULL || selection->outlines == NULL || bytes <= RECORD_PART_UNIT ||
        field >= types->count || types->types[field] == 0 || types->bases[field] == KILN_GROUP ||
        (selection->measure != NULL && !is_first) ||
        !selection->outlines(selection->context, field))
        return false;
    selection->skipped = true;
    return true;
}

ftk_status
records_outline_put(struct kiln_record *record, kiln_field field, size_t *bytes_inout)
{
    ftk_status rc = record_body_room(record, *bytes_inout + 1 + FTK_VARINT_MAX);

    if (rc != FTK_OK)
        return rc;
    uint8_t *to = record->body + *bytes_inout;
    *to++ = (uint8_t)((field > RECORD_FIELD_DIRECT_MAX ? RECORD_FIELD_FOLLOWS : field) << 4);
    if (field > RECORD_FIELD_DIRECT_MAX)
        to = ftk_varint_put(to, field);
    *bytes_inout = (size_t)(to - record->body);
    return rc;
}

struct skim {
    struct records_txn *state;
    const struct dict_container *container;
    uint8_t key[8];
    uint64_t size;  /* of the value */
    uint64_t start; /* of the window in it */
    struct ftk_buffer window;
    struct kiln_record *record;
    size_t kept; /* bytes in record->body */
};

static ftk_status
malformed_fail(const struct skim *skim)
{
    return FTK_FAIL(FTK_CORRUPT, "container '%s', record %llu: malformed record",
                    skim->container->name, (unsigned long long)ftk_get_be64(skim->key));
}

static ftk_status
bytes_read(const struct skim *skim, uint64_t offset, uint8_t *to, size_t size)
{
    size_t read;
    ftk_status rc = kiln_value_read(skim->state->txn, skim->container->coll, skim->key,
                                    sizeof(skim->key), offset, to, size, &read);

    return rc == FTK_OK && read != size ? malformed_fail(skim) : rc;
}

/* Make the window hold the header at this offset.  *rest_out: the window from there on. */
static ftk_status
window_move(struct skim *skim, uint64_t at, struct ftk_span *rest_out)
{
    const uint64_t end = skim->start + skim->window.size;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(at >= skim->start && at < skim->size);
    if (at + RECORDS_ITEM_HEAD_BYTES > end && end < skim->size) {
        uint64_t size = at >= end + skim->window.size ? WINDOW_BYTES_FIRST : 2 * skim->window.size;

        size = size < WINDOW_BYTES_FIRST ? WINDOW_BYTES_FIRST : size;
        size = size < WINDOW_BYTES_MAX ? size : WINDOW_BYTES_MAX;
        size = size < skim->size - at ? size : skim->size - at;
        ftk_buffer_clear(&skim->window);
        ftk_buffer_reserve(&skim->window, (size_t)size);
        FTK_TRY(ftk_buffer_status(&skim->window));
        FTK_TRY(bytes_read(skim, at, skim->window.bytes, (size_t)size));
        skim->window.size = (size_t)size;
        skim->start = at;
    }
    *rest_out = (struct ftk_span){skim->window.bytes + (at - skim->start),
                                  skim->window.size - (size_t)(at - skim->start)};
out:
    return rc;
}

/* Append `size` bytes of the value from `at` on, where `rest` begins. */
static ftk_status
bytes_keep(struct skim *skim, uint64_t at, struct ftk_span rest, size_t size)
{
    const size_t present = size < rest.size ? size : rest.size;
    ftk_status rc;

    FTK_TRY(record_body_room(skim->record, skim->kept + size + 1));
    memcpy(skim->record->body + skim->kept, rest.bytes, present);
    if (present < size)
        FTK_TRY(bytes_read(skim, at + present, skim->record->body + skim->kept + present,
                           size - present));
    skim->kept += size;
out:
    return rc;
}

/* The bytes of the item that begins `rest`, with its header; 0: it is malformed.  *field_out: its
 * field, or that of a mark.  *value_out: its size, and KILN_MARK, KILN_GROUP or the type in its
 * box; else 0. */
static uint64_t
item_measure(struct ftk_span rest, kiln_field *field_out, kiln_datum *value_out)
{
    struct ftk_reader reader = {.left = rest};
    const uint8_t head = ftk_reader_u8(&reader);
    const uint64_t field =
        head >> 4 == RECORD_FIELD_FOLLOWS ? ftk_reader_varint(&reader) : (uint64_t)head >> 4;
    const uint64_t size =
        (head & 15) >= RECORD_LENGTH_FOLLOWS ? ftk_reader_varint(&reader) : (uint64_t)head & 15;
    const size_t head_bytes = rest.size - reader.left.size;

    *field_out = (kiln_field)field;
    *value_out = (kiln_datum){.type = field == 0 ? KILN_MARK : 0, .size = (uint32_t)size};
    if (field != 0 && (head & 15) == RECORD_LENGTH_GROUP) {
        const bool is_box = record_is_box(reader.left.bytes, reader.left.size);

        value_out->type = is_box ? reader.left.bytes[1] : KILN_GROUP;
        value_out->size -= is_box ? RECORD_BOX_BYTES : 0;
    }
    if (field == 0) {
        (void)ftk_reader_u8(&reader);
        *field_out = ftk_reader_u32(&reader);
    }
    return reader.failed || field > UINT32_MAX || size > RECORD_BYTES_MAX ? 0 : head_bytes + size;
}

void
records_outline_measure(const struct records_txn *state, struct records_selection *selection,
                        struct ftk_span item)
{
    const struct record_types *types = &state->dict->types;
    kiln_datum *measure = selection->measure;
    kiln_field field;

    if (measure == NULL || item_measure(item, &field, measure) == 0 || measure->type != 0 ||
        field >= types->count)
        return;
    measure->type = types->types[field] == KILN_ANY ? types->bases[field] : types->types[field];
}

/* Put the marks of the value and its wanted items, or its whole directory, into the body. */
static ftk_status
value_skim(struct skim *skim, struct records_selection *selection)
{
    struct record_stored stored = {0};
    struct ftk_span rest;
    kiln_slice body;
    uint64_t at;
    ftk_status rc;

    FTK_TRY(window_move(skim, 0, &rest));
    body = (kiln_slice){rest.bytes, rest.size};
    if (skim->size > RECORD_BYTES_MAX + RECORD_MARKS_BYTES_MAX || !record_marks_get(&body, &stored))
        FTK_TRY(malformed_fail(skim));
    at = stored.in_parts ? skim->size : rest.size - body.size;
    FTK_TRY(bytes_keep(skim, 0, rest, (size_t)at));
    const size_t marks_bytes = skim->kept;

    for (uint64_t size; at < skim->size; at += size) {
        kiln_field field;
        kiln_datum value;

        FTK_TRY(window_move(skim, at, &rest));
        size = item_measure(rest, &field, &value);
        if (size == 0 || size > skim->size - at)
            FTK_TRY(malformed_fail(skim));
        const bool is_first = skim->kept == marks_bytes;

        if (value.type < KILN_GROUP &&
            records_outline_empties(skim->state, selection, field, size, is_first)) {
            records_outline_measure(skim->state, selection, rest);
            FTK_TRY(records_outline_put(skim->record, field, &skim->kept));
        } else if (selection->wants(selection->context, field)) {
            FTK_TRY(bytes_keep(skim, at, rest, (size_t)size));
        } else {
            selection->skipped = true;
        }
    }
out:
    return rc;
}

/* The stored head of a record, or the wanted items of one that is not split. */
static ftk_status
head_select(struct skim *skim, uint64_t id, struct records_selection *selection)
{
    struct records_txn *state = skim->state;
    const struct record_gather *gather = records_gathered(state, skim->container);
    ftk_status rc = FTK_OK;

    if (selection->head.size > 0)
        return records_head_decode(state, skim->container, id, selection->head, skim->record);
    if (gather == NULL || id < ftk_get_be64(&gather->keys[0]))
        FTK_TRY(kiln_value_size(state->txn, skim->container->coll, skim->key, sizeof(skim->key),
                                &skim->size));
    if (skim->size <= RECORDS_SELECT_BYTES) {
        rc = records_read_head(state, skim->container, id, skim->record);
        goto out;
    }
    state->read_id = id;
    FTK_TRY(value_skim(skim, selection));
    rc = records_head_decode(state, skim->container, id,
                             (kiln_slice){skim->record->body, skim->kept}, skim->record);
out:
    return rc;
}

ftk_status
records_select(struct records_txn *state, const struct dict_container *container, uint64_t id,
               struct records_selection *selection, struct kiln_record *record)
{
    struct skim skim = {.state = state, .container = container, .record = record};
    ftk_status rc;

    FTK_ASSERT(id != 0);
    ftk_put_be64(skim.key, id);
    kiln_record_clear(record);
    FTK_TRY(head_select(&skim, id, selection));
    if (record->stored.in_parts)
        rc = records_parts_select(state, container, id, selection, record);
out:
    ftk_buffer_release(&skim.window);
    return rc;
}

struct field_list {
    const kiln_field *fields;
    uint32_t count;
};

/* Field 0 is a member that was stored before its field existed, so it may be a listed one. */
static bool
is_listed(const void *context, kiln_field field)
{
    const struct field_list *list = context;

    for (uint32_t i = 0; list->fields != NULL && i < list->count; i++)
        if (list->fields[i] == field)
            return true;
    return list->fields == NULL || field == 0;
}

kiln_status
kiln_record_get_fields(kiln_txn *txn, kiln_container container, uint64_t id,
                       const kiln_field *fields, uint32_t field_count, kiln_record *record)
{
    struct records_selection selection = {.wants = is_listed,
                                          .context = &(struct field_list){fields, field_count},
                                          .outlines = fields == NULL ? is_listed : NULL};
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    rc = id != 0 ? records_select(state, found, id, &selection, record)
                 : FTK_ANSWER(FTK_NOTFOUND, "record id 0 is invalid");
    if (rc == FTK_NOTFOUND)
        rc = records_absent_fail(found, id);
out:
    return extension_answer(txn, rc);
}

static bool
is_measured(const void *field, kiln_field other)
{
    return other == *(const kiln_field *)field;
}

kiln_status
kiln_record_measure(kiln_txn *txn, kiln_container container, uint64_t id, kiln_field field,
                    kiln_datum *measure_out)
{
    struct records_selection selection = {
        .wants = is_measured, .outlines = is_measured, .context = &field, .measure = measure_out};
    const struct dict_container *found;
    struct records_txn *state;
    struct kiln_record record;
    ftk_status rc;

    *measure_out = (kiln_datum){0};
    record_init(&record);
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    rc = id != 0 ? records_select(state, found, id, &selection, &record)
                 : records_absent_fail(found, id);
    FTK_TRY(rc == FTK_NOTFOUND ? records_absent_fail(found, id) : rc);
    for (uint32_t i = 0; i < record.item_count && measure_out->type == 0; i++)
        if (record.items[i].depth == 0 && record.items[i].field == field)
            *measure_out = (kiln_datum){record.items[i].type, record.items[i].bytes, {0}};
out:
    record_release(&record);
    return extension_answer(txn, rc);
}
