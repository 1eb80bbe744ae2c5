/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/codec/record_fills.c -- see record_fills.h. */
#include "engine/records/codec/record_fills.h"

#include <string.h>

static const struct dict_fill_entry *
entries_of(kiln_slice row)
{
    return (const void *)((const struct dict_fills_row *)row.data + 1);
}

/* The bytes that precede the items. */
static size_t
head_bytes(size_t count)
{
    return sizeof(struct dict_fills_row) + count * sizeof(struct dict_fill_entry);
}

/* The items of fill `first` and all later ones. */
static kiln_slice
items_from(kiln_slice row, uint8_t first)
{
    const uint8_t count = record_fills_count(row);

    if (first >= count)
        return (kiln_slice){0};
    const size_t start = head_bytes(count) + ftk_get_le16(entries_of(row)[first].offset);

    FTK_ASSERT(start < row.size);
    return (kiln_slice){(const uint8_t *)row.data + start, row.size - start};
}

uint8_t
record_fills_count(kiln_slice row)
{
    return row.size > 0 ? ((const struct dict_fills_row *)row.data)->count : 0;
}

bool
record_fills_are_valid(kiln_slice row)
{
    const struct dict_fills_row *head = row.data;
    uint64_t last_id = 1;

    if (row.size < sizeof(*head) || row.size > DICT_FILLS_ROW_BYTES_MAX)
        return false;
    if (head->form != DICT_ROW_FORM || head->count == 0 || head->count > DICT_FILLS_MAX)
        return false;
    if (row.size <= head_bytes(head->count))
        return false;
    const uint8_t *items = (const uint8_t *)row.data + head_bytes(head->count);
    const uint8_t *at = items, *end = (const uint8_t *)row.data + row.size;

    for (uint8_t i = 0; i < head->count; i++) {
        const struct dict_fill_entry *entry = &entries_of(row)[i];
        struct record_item item;
        bool is_group;

        if (ftk_get_le64(entry->last_id) < last_id)
            return false;
        if (at == end || ftk_get_le16(entry->offset) != at - items)
            return false;
        at = record_head_get(at, end, &item, &is_group);
        if (at == NULL || item.field == 0)
            return false;
        at += item.bytes;
        last_id = ftk_get_le64(entry->last_id);
    }
    return at == end;
}

uint64_t
record_fills_last_id(kiln_slice row)
{
    const uint8_t count = record_fills_count(row);

    return count > 0 ? ftk_get_le64(entries_of(row)[count - 1].last_id) : 0;
}

kiln_slice
record_fills_lacked(kiln_slice row, uint64_t id, uint8_t included)
{
    const uint8_t count = record_fills_count(row);
    uint8_t first = included;

    while (first < count && ftk_get_le64(entries_of(row)[first].last_id) < id)
        first++;
    return items_from(row, first);
}

bool
record_fills_have_field(kiln_slice row, kiln_field field)
{
    for (uint8_t i = 0; i < record_fills_count(row); i++) {
        const kiln_slice items = items_from(row, i);
        const uint8_t *at = items.data;
        struct record_item item;
        bool is_group;

        if (record_head_get(at, at + items.size, &item, &is_group) != NULL && item.field == field)
            return true;
    }
    return false;
}

size_t
record_fills_add(kiln_slice row, uint64_t last_id, kiln_slice item,
                 uint8_t row_out[DICT_FILLS_ROW_BYTES_MAX])
{
    const uint8_t count = record_fills_count(row);
    const kiln_slice items = items_from(row, 0);
    const size_t size = head_bytes(count + 1) + items.size + item.size;
    struct dict_fill_entry *entry = (void *)(row_out + head_bytes(count));

    FTK_ASSERT(last_id >= record_fills_last_id(row)); /* rule 1 */
    if (count == DICT_FILLS_MAX || size > DICT_FILLS_ROW_BYTES_MAX)
        return 0;
    if (count > 0) {
        memcpy(row_out, row.data, head_bytes(count));
        memcpy(entry + 1, items.data, items.size);
    }
    *(struct dict_fills_row *)row_out = (struct dict_fills_row){DICT_ROW_FORM, count + 1};
    ftk_put_le64(entry->last_id, last_id);
    ftk_put_le16(entry->offset, (uint16_t)items.size);
    memcpy(row_out + size - item.size, item.data, item.size);
    FTK_ASSERT(record_fills_are_valid((kiln_slice){row_out, size}));
    return size;
}

ftk_status
record_fills_append(struct kiln_record *record, kiln_slice body, kiln_slice lacked,
                    kiln_slice *filled_out)
{
    const size_t size = body.size + lacked.size;
    ftk_status rc;

    FTK_ASSERT(lacked.size > 0);
    kiln_record_clear(record);
    FTK_TRY(record_body_room(record, body.size)); /* a body in the record has that room */
    if (body.size > 0)
        memmove(record->body, body.data, body.size);
    FTK_TRY(record_body_room(record, size));
    memcpy(record->body + body.size, lacked.data, lacked.size);
    *filled_out = (kiln_slice){record->body, size};
out:
    return rc;
}
