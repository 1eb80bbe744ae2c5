/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition_page.c -- pages, and the values in their rows. */
#include "protocol/partitions/partition_page.h"

void
partition_span_put(struct ftk_buffer *bytes, struct ftk_span span)
{
    ftk_buffer_varint(bytes, span.size);
    ftk_buffer_add(bytes, span.bytes, span.size);
}

struct ftk_span
partition_span_get(struct ftk_reader *reader)
{
    return ftk_reader_span(reader, ftk_reader_varint(reader));
}

ftk_status
partition_page_decode(struct ftk_span bytes, struct partition_page *page_out)
{
    struct ftk_reader reader = {.left = bytes};

    page_out->next = partition_span_get(&reader);
    page_out->head = partition_span_get(&reader);
    page_out->index = (struct ftk_reader){.left = partition_span_get(&reader)};
    page_out->rows = reader;
    return reader.failed ? FTK_FAIL(FTK_CORRUPT, "a partition's page is truncated") : FTK_OK;
}

ftk_status
partition_page_row(struct partition_page *page, struct ftk_span *key_out, struct ftk_span *row_out)
{
    *key_out = *row_out = (struct ftk_span){0};
    if (page->index.left.size == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "no further row");
    *key_out = partition_span_get(&page->index);
    *row_out = ftk_reader_span(&page->rows, ftk_reader_varint(&page->index));
    if (page->index.failed || page->rows.failed)
        return FTK_FAIL(FTK_CORRUPT, "a partition's page is truncated");
    return FTK_OK;
}

void
partition_datum_put(struct ftk_buffer *bytes, const kiln_datum *datum)
{
    uint64_t bits = (uint64_t)datum->integer;

    ftk_buffer_u8(bytes, (uint8_t)datum->type);
    if (datum->type == KILN_TEXT || datum->type == KILN_BYTES)
        partition_span_put(bytes, (struct ftk_span){datum->data, datum->size});
    else if (datum->type == KILN_DOUBLE)
        ftk_buffer_u64(bytes, bits);
    else if (datum->type != KILN_DATUM_NULL)
        ftk_buffer_varint(bytes, bits << 1 ^ -(bits >> 63)); /* zigzag */
}

kiln_datum
partition_datum_get(struct ftk_reader *reader)
{
    kiln_datum datum = {.type = ftk_reader_u8(reader)};

    if (datum.type == KILN_TEXT || datum.type == KILN_BYTES) {
        struct ftk_span span = partition_span_get(reader);

        datum.data = span.bytes;
        datum.size = (uint32_t)span.size;
    } else if (datum.type == KILN_DOUBLE) {
        datum.integer = (int64_t)ftk_reader_u64(reader);
    } else if (datum.type != KILN_DATUM_NULL) {
        uint64_t zigzag = ftk_reader_varint(reader);

        datum.integer = (int64_t)(zigzag >> 1 ^ -(zigzag & 1));
    }
    reader->failed |= datum.type > KILN_GROUP;
    return reader->failed ? (kiln_datum){0} : datum;
}

static ftk_status
scalar_json(struct ftk_buffer *text, const kiln_datum *datum)
{
    kiln_item item = {.type = (kiln_type)datum->type};
    size_t size = 64 + 6 * (size_t)datum->size; /* if every byte is escaped */
    char *end = (char *)ftk_buffer_reserve(text, size);
    ftk_status rc;

    if (datum->type == KILN_GROUP)
        return FTK_FAIL(FTK_INVALID,
                        "a selected value is a group; name its members, or omit \"select\"");
    if (datum->type == KILN_TEXT || datum->type == KILN_BYTES)
        item.data = (kiln_slice){datum->data, datum->size};
    else if (datum->type == KILN_DOUBLE)
        item.real = datum->real;
    else
        item.integer = datum->integer;
    FTK_TRY(ftk_buffer_status(text));
    FTK_TRY(kiln_item_to_json(&item, end, size, &size));
    text->size += size;
out:
    return rc;
}

ftk_status
partition_datum_json(struct ftk_buffer *text, const kiln_datum *datum)
{
    ftk_status rc;

    if (datum->type != KILN_DATUM_LIST)
        return scalar_json(text, datum);
    ftk_buffer_u8(text, '[');
    for (uint32_t i = 0; i < datum->size; i++) {
        if (i > 0)
            ftk_buffer_u8(text, ',');
        FTK_TRY(scalar_json(text, &datum->list[i]));
    }
    ftk_buffer_u8(text, ']');
    rc = ftk_buffer_status(text);
out:
    return rc;
}

struct ftk_span
partition_id_key(uint64_t id, uint8_t key_out[8])
{
    for (int i = 0; i < 8; i++)
        key_out[i] = (uint8_t)(id >> (56 - 8 * i));
    return (struct ftk_span){key_out, 8};
}

uint64_t
partition_key_id(struct ftk_span key)
{
    uint64_t id = 0;

    for (size_t i = 0; i < 8 && key.size == 8; i++)
        id = id << 8 | key.bytes[i];
    return id;
}
