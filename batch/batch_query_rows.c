/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_query_rows.c -- see batch_query_rows.h. */
#include "batch/batch_query_rows.h"

#include <string.h>

#include "batch/batch_sql.h"
#include "engine/arrow/arrow_out.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_page.h"

enum { ROW_VALUES, ROW_RECORD };     /* the first byte of a packed row */
enum { PACKED_BYTES_MAX = 1 << 20 }; /* of a record */

bool
batch_query_packs(struct ftk_span *query)
{
    const size_t size = strlen(BATCH_QUERY_PACKED);

    if (query->size < size || memcmp(query->bytes, BATCH_QUERY_PACKED, size) != 0)
        return false;
    *query = (struct ftk_span){query->bytes + size, query->size - size};
    return true;
}

ftk_status
batch_query_value_write(struct ftk_buffer *row, const kiln_datum *value, size_t index, size_t width,
                        bool packs)
{
    ftk_status rc;

    FTK_REQUIRE(index < width);
    if (!packs) {
        ftk_buffer_u8(row, index == 0 ? '[' : ',');
        FTK_TRY(partition_datum_json(row, value));
        ftk_buffer_add(row, "]", index + 1 == width);
    } else {
        const bool is_list = value->type == KILN_DATUM_LIST;

        if (index == 0)
            ftk_buffer_u8(row, ROW_VALUES);
        ftk_buffer_varint(row, is_list ? value->size + UINT64_C(1) : 0);
        for (uint32_t i = 0; i < (is_list ? value->size : 1); i++) {
            const kiln_datum *scalar = is_list ? &value->list[i] : value;

            if (scalar->type == KILN_GROUP)
                FTK_TRY(partition_datum_json(row, scalar)); /* it has the refusal */
            partition_datum_put(row, scalar);
        }
    }
    rc = ftk_buffer_status(row);
out:
    return rc;
}

ftk_status
batch_query_record_pack(kiln_txn *txn, const kiln_record *record, uint64_t id,
                        struct ftk_buffer *items, struct ftk_buffer *row)
{
    size_t count = 0;
    kiln_item *all = (void *)items->bytes;
    ftk_status rc = kiln_record_items_marked(record, all, items->capacity / sizeof(*all), &count);

    FTK_REQUIRE(row->size == 0 && items->size == 0);
    if (rc == FTK_TRUNCATED) {
        all = (void *)ftk_buffer_reserve(items, count * sizeof(*all));
        FTK_TRY(ftk_buffer_status(items));
        rc = kiln_record_items_marked(record, all, count, &count);
    }
    FTK_TRY(rc);
    ftk_buffer_u8(row, ROW_RECORD);
    ftk_buffer_varint(row, id);
    ftk_buffer_varint(row, count);
    for (size_t i = 0; i < count && row->size <= PACKED_BYTES_MAX; i++) {
        char name[KILN_NAME_MAX + 1];

        /* A mark may have no field, or a dropped one. */
        if (all[i].field == 0 || kiln_field_name(txn, all[i].field, name, sizeof(name)) != KILN_OK)
            name[0] = 0;
        partition_span_put(row, (struct ftk_span){(const uint8_t *)name, strlen(name)});
    }
    batch_sql_items_write(count > 0 ? all : &(kiln_item){0}, count, row);
    rc = ftk_buffer_status(row);
    if (row->size > PACKED_BYTES_MAX)
        ftk_buffer_clear(row);
out:
    return rc;
}

struct taking {
    struct arrow_out *result;
    kiln_record *record;
    struct ftk_buffer heads; /* the names of a record's items, or the values of the columns */
    struct ftk_buffer items; /* those items, or the elements of lists */
};

static ftk_status
row_check(const struct taking *taking, const struct ftk_reader *row)
{
    return row->failed ? FTK_FAIL(FTK_CORRUPT, "a node has sent a malformed row")
                       : ftk_buffer_status(taking->items.failed ? &taking->items : &taking->heads);
}

static ftk_status
record_take(struct taking *taking, struct ftk_reader row)
{
    const uint64_t id = ftk_reader_varint(&row), count = ftk_reader_varint(&row);
    ftk_status rc;

    for (uint64_t i = 0; i < count && !row.failed; i++) {
        const struct ftk_span name = partition_span_get(&row);

        ftk_buffer_add(&taking->heads, &(kiln_slice){name.bytes, name.size}, sizeof(kiln_slice));
    }
    FTK_TRY(batch_sql_record_read(row.left, &taking->items, taking->record));
    row.failed |= taking->items.size / sizeof(kiln_item) != count;
    FTK_TRY(row_check(taking, &row));
    rc = arrow_out_document(taking->result, NULL, (const void *)taking->heads.bytes, taking->record,
                            id);
out:
    return rc;
}

static ftk_status
values_take(struct taking *taking, struct ftk_reader row)
{
    size_t width = 0;
    ftk_status rc;

    for (; row.left.size > 0 && !row.failed; width++) {
        const uint32_t count = (uint32_t)ftk_reader_varint(&row);
        const kiln_datum value = count == 0 ? partition_datum_get(&row)
                                            : (kiln_datum){KILN_DATUM_LIST, .size = count - 1};

        ftk_buffer_add(&taking->heads, &value, sizeof(value));
        for (uint32_t i = 1; i < count && !row.failed; i++)
            ftk_buffer_add(&taking->items, (kiln_datum[]){partition_datum_get(&row)},
                           sizeof(value));
    }
    row.failed |= width == 0 || width != arrow_out_width(taking->result);
    FTK_TRY(row_check(taking, &row));
    kiln_datum *values = (void *)taking->heads.bytes, *elements = (void *)taking->items.bytes;

    for (size_t i = 0; i < width; i++) {
        if (values[i].type == KILN_DATUM_LIST && values[i].size > 0) {
            values[i].list = elements;
            elements += values[i].size;
        }
    }
    rc = arrow_out_rows(taking->result, values, 1);
out:
    return rc;
}

ftk_status
batch_query_rows_take(const kiln_reply *rows, struct arrow_out *result)
{
    struct taking taking = {.result = result};
    ftk_status rc;

    FTK_TRY(kiln_record_new(&taking.record));
    for (size_t i = 0; i < rows->count; i++) {
        const kiln_reply *reply = &rows->elements[i];
        struct ftk_reader row = {.left = {(const uint8_t *)reply->data, reply->size}};
        const uint8_t form = ftk_reader_u8(&row);

        ftk_buffer_clear(&taking.heads);
        ftk_buffer_clear(&taking.items);
        if (reply->type != KILN_REPLY_NULL)
            FTK_TRY(form == ROW_VALUES ? values_take(&taking, row)
                    : form == ROW_RECORD
                        ? record_take(&taking, row)
                        : arrow_out_json(result, (kiln_slice){reply->data, reply->size}));
    }
out:
    kiln_record_free(taking.record);
    ftk_buffer_release(&taking.heads);
    ftk_buffer_release(&taking.items);
    return rc;
}
