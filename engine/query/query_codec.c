/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_codec.c -- values as bytes: sort keys, rows for the sorter, and positions.
 *
 * A sort key uses the encodings of index keys, except that no text is truncated.  Rows exist only
 * in memory and in spill files.  Programs keep positions (docs/internals/format.md).
 */
#include "engine/query/query_internal.h"
#include "ftk/checksum.h"

enum { POSITION_FORM = 1 };

void
query_key_put(struct ftk_buffer *key, const struct query_column *column, const kiln_datum *value)
{
    size_t limit = 2 * (size_t)value->size + KEYCODE_TEXT_LIMIT_MIN;
    uint8_t *first = ftk_buffer_reserve(key, 2 + limit), *end;
    bool truncated = false;

    if (first == NULL)
        return;
    if (FTK_UNLIKELY(column->null_high)) { /* a byte in front puts null in its place */
        *first++ = (value->type == KILN_DATUM_NULL) != column->descending;
        key->size++;
    }
    if (column->type == KILN_DATUM_ID) /* no id is 0, so that can stand for null */
        end = keycode_number_put(first, value->type == 0 ? 0 : (uint64_t)value->integer);
    else if (column->type == KILN_ANY)
        end = keycode_any_put(first, value, limit, &truncated);
    else if (value->type == KILN_DATUM_NULL)
        end = keycode_missing_put(first, (kiln_type)column->type);
    else if (query_type_is_text(value->type))
        end = keycode_text_put(first, value->data, value->size, limit, &truncated);
    else if (value->type == KILN_DOUBLE)
        end = keycode_double_put(first, value->real);
    else if (value->type == KILN_BOOL)
        end = keycode_bool_put(first, value->integer != 0);
    else
        end = keycode_int_put(first, value->integer);
    FTK_ASSERT(!truncated);
    if (column->descending)
        keycode_invert(first, end);
    key->size += (size_t)(end - first);
}

/* The end of a text in a key; NULL if it has none. */
static const uint8_t *
text_end(const uint8_t *at, const uint8_t *end, uint8_t flip)
{
    if ((*at ^ flip) == 0)
        return at + 1;
    while (at < end && (*at ^ flip) != KEYCODE_END)
        at += (*at ^ flip) == KEYCODE_ESCAPE && at + 1 < end ? 2 : 1;
    return at < end ? at + 1 : NULL;
}

static const uint8_t *
id_end(const uint8_t *at, const uint8_t *end, uint8_t flip)
{
    uint8_t plain[KEYCODE_NUMBER_BYTES_MAX] = {0};
    const uint8_t *after;
    size_t size = 0;
    uint64_t id;

    for (; size < sizeof(plain) && at + size < end; size++)
        plain[size] = at[size] ^ flip;
    after = keycode_number_get(plain, plain + size, &id);
    return after != NULL ? at + (after - plain) : NULL;
}

bool
query_key_take(struct ftk_span *key_inout, const struct query_column *column,
               struct ftk_span *value_out)
{
    const uint8_t *at = key_inout->bytes, *end = at + key_inout->size, *after;
    uint8_t flip = column->descending ? 0xff : 0;
    struct keycode_part part;

    if (key_inout->size <= column->null_high)
        return false;
    at += column->null_high;
    if (query_type_is_text(column->type))
        after = text_end(at, end, flip);
    else if (column->type == KILN_ANY &&
             ((*at ^ flip) == KEYCODE_ANY_TEXT || (*at ^ flip) == KEYCODE_ANY_BYTES))
        after = at + 1 < end ? text_end(at + 1, end, flip) : NULL;
    else if (column->type == KILN_DATUM_ID)
        after = id_end(at, end, flip);
    else
        after = keycode_part_get(at, end, (kiln_type)column->type, column->descending, NULL, &part);
    if (after == NULL)
        return false;
    *value_out = (struct ftk_span){at, (size_t)(after - at)};
    *key_inout = (struct ftk_span){after, (size_t)(end - after)};
    return true;
}

void
query_datum_put(struct ftk_buffer *row, const kiln_datum *value)
{
    uint8_t *first = ftk_buffer_reserve(row, 1 + FTK_VARINT_MAX + (size_t)value->size), *to;

    if (first == NULL)
        return;
    *first = (uint8_t)value->type;
    to = first + 1;
    if (query_type_is_text(value->type)) {
        to = ftk_varint_put(to, value->size);
        memcpy(to, value->data, value->size);
        to += value->size;
    } else if (value->type == KILN_DATUM_LIST) {
        to = ftk_varint_put(to, value->size);
    } else if (value->type != KILN_DATUM_NULL) {
        ftk_put_le64(to, (uint64_t)value->integer);
        to += 8;
    }
    row->size += (size_t)(to - first);
    for (uint32_t i = 0; value->type == KILN_DATUM_LIST && i < value->size; i++)
        query_datum_put(row, &value->list[i]);
}

static void
scalar_get(struct ftk_reader *row, kiln_datum *value_out)
{
    *value_out = (kiln_datum){.type = ftk_reader_u8(row)};
    if (query_type_is_text(value_out->type)) {
        struct ftk_span text = ftk_reader_span(row, ftk_reader_varint(row));
        value_out->data = text.bytes;
        value_out->size = (uint32_t)text.size;
    } else if (value_out->type == KILN_DATUM_LIST) {
        value_out->size = (uint32_t)ftk_reader_varint(row);
    } else if (value_out->type != KILN_DATUM_NULL) {
        value_out->integer = (int64_t)ftk_reader_u64(row);
    }
}

ftk_status
query_datum_get(struct ftk_reader *row, struct query_arena *arena, kiln_datum *value_out)
{
    kiln_datum *list;
    ftk_status rc = FTK_OK;

    scalar_get(row, value_out);
    if (value_out->type == KILN_DATUM_LIST) {
        row->failed |= value_out->size > row->left.size;
        FTK_TRY(QUERY_NEW(arena, &list, row->failed ? 0 : value_out->size));
        for (uint32_t i = 0; i < value_out->size && !row->failed; i++)
            scalar_get(row, &list[i]);
        value_out->list = list;
    }
    if (row->failed)
        rc = FTK_FAIL(FTK_IO, "query: a row of the spill file is malformed");
out:
    return rc;
}

static uint32_t
position_checksum(const struct kiln_query *query, const uint8_t *position, size_t size)
{
    return (uint32_t)ftk_checksum(position + 4, size - 4, query->signature);
}

ftk_status
query_position_set(const struct kiln_query *query, struct ftk_span key, struct ftk_buffer *position)
{
    ftk_status rc;

    ftk_buffer_clear(position);
    ftk_buffer_u32(position, 0);
    ftk_buffer_u8(position, POSITION_FORM);
    ftk_buffer_add(position, key.bytes, key.size);
    FTK_TRY(ftk_buffer_status(position));
    ftk_put_le32(position->bytes, position_checksum(query, position->bytes, position->size));
out:
    return rc;
}

ftk_status
query_position_check(const struct kiln_query *query, kiln_slice position)
{
    const uint8_t *bytes = position.data;
    bool good = bytes != NULL && position.size >= QUERY_POSITION_HEAD &&
                bytes[4] == POSITION_FORM &&
                ftk_get_le32(bytes) == position_checksum(query, bytes, position.size);
    struct ftk_span key = {0}, value;

    if ((query->options.flags & KILN_QUERY_PAGED) == 0)
        return FTK_FAIL(FTK_INVALID, "query: a position needs the flag KILN_QUERY_PAGED");
    if (good)
        key = (struct ftk_span){bytes + QUERY_POSITION_HEAD, position.size - QUERY_POSITION_HEAD};
    for (uint32_t i = 0; i < query->order.count && good; i++)
        good = query_key_take(&key, &query->order.at[i], &value);
    if (!good || key.size != 0)
        return FTK_FAIL(FTK_INVALID,
                        "query: the position is damaged, or is of another container or order");
    return FTK_OK;
}
