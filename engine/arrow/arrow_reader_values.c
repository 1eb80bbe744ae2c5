/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_reader_values.c -- converted rows as the parameters of an INSERT. */
#include <math.h>

#include "engine/arrow/arrow_reader_internal.h"

/* Append the JSON of a list or struct to values->json.  Its value gets the size, but no data yet,
 * because the buffer may still move. */
static ftk_status
json_append(struct arrow_values *values, kiln_txn *txn, const kiln_item *items, size_t count,
            kiln_item *value_out)
{
    struct ftk_buffer *json = &values->json;
    size_t size = 0, start = strlen("{\"");
    char *text;
    ftk_status rc;

    kiln_record_clear(&values->part);
    FTK_TRY(kiln_record_append(&values->part, items, count));
    do {
        text = (char *)ftk_buffer_reserve(json, size + 1);
        FTK_TRY(ftk_buffer_status(json));
        rc = kiln_record_to_json(txn, &values->part, 0, text, json->capacity - json->size, &size);
    } while (rc == FTK_TRUNCATED);
    FTK_TRY(rc);
    while (text[start] != '"') /* the object has one member */
        start += 1 + (text[start] == '\\');
    start += strlen("\":");
    FTK_ASSERT(text[start - 1] == ':' && text[size - 1] == '}');
    *value_out = (kiln_item){.type = KILN_TEXT, .data.size = size - 1 - start};
    memmove(text, text + start, value_out->data.size);
    json->size += value_out->data.size;
out:
    return rc;
}

/* The items of a record are in the order of the columns. */
static ftk_status
row_fill(struct arrow_values *values, const struct arrow_layout *layout, kiln_txn *txn,
         const kiln_record *record, kiln_item *row)
{
    size_t count = record->item_count, first = 0;
    kiln_item *items = (void *)ftk_buffer_reserve(&values->items, (count + 1) * sizeof(*items));
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&values->items));
    FTK_TRY(kiln_record_items_marked(record, items, count, &count));
    for (size_t i = 0; i < layout->column_count; i++) {
        const kiln_arrow_field *field = &layout->fields[i];
        size_t end = first;

        while (end < count && (items[end].depth > 0 || items[end].field == field->field))
            end++;
        row[i] = end > first ? items[first] : (kiln_item){0};
        if (end > first && (field->is_repeated || row[i].type == KILN_GROUP))
            FTK_TRY(json_append(values, txn, items + first, end - first, &row[i]));
        else if (row[i].type == KILN_DOUBLE && isnan(row[i].real))
            FTK_TRY(FTK_FAIL(FTK_CONSTRAINT,
                             "column '%.64s' (%s): SQL would store NaN as NULL; replace it with a "
                             "null",
                             field->name, field->arrow_type));
        first = end;
    }
    FTK_ASSERT(first == count);
out:
    return rc;
}

ftk_status
arrow__values_fill(struct arrow_values *values, const struct arrow_layout *layout, kiln_txn *txn,
                   const kiln_arrow_rows *rows)
{
    const size_t columns = layout->column_count, count = rows->count * columns;
    kiln_item *all = (void *)ftk_buffer_reserve(&values->values, (count + 1) * sizeof(*all));
    size_t at = 0;
    ftk_status rc;

    ftk_buffer_clear(&values->json);
    FTK_TRY(ftk_buffer_status(&values->values));
    if (columns < layout->root.child_count)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "column '$id': a table takes no record ids; leave it out"));
    for (size_t i = 0; i < columns; i++)
        if (layout->fields[i].field == 0)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the table has no column named %.64s",
                             layout->fields[i].name));
    for (size_t i = 0; i < rows->count; i++) {
        rc = row_fill(values, layout, txn, rows->records[i], all + i * columns);
        if (rc != FTK_OK)
            FTK_TRY(arrow__at_row(rc, rows->first + i));
    }
    for (size_t i = 0; i < count; i++) {
        if (all[i].type == KILN_TEXT && all[i].data.data == NULL) {
            all[i].data.data = values->json.bytes + at;
            at += all[i].data.size;
        }
    }
    FTK_ASSERT(at == values->json.size);
out:
    return rc;
}

void
arrow__values_release(struct arrow_values *values)
{
    ftk_buffer_release(&values->values);
    ftk_buffer_release(&values->items);
    ftk_buffer_release(&values->json);
    record_release(&values->part);
}
