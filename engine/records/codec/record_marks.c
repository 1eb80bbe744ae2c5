/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record_marks.c -- marks and boxed values (records_format.h, 3).
 *
 * A program builds a record without the dictionary, so its values have no boxes.  The store adds
 * them, in a copy.  A record that was read keeps its boxes, and can be stored again as it is.
 */
#include "engine/records/codec/record.h"
#include "engine/records/codec/record_utf8.h"

ftk_status
record_mark_append(struct kiln_record *record, int64_t kind, kiln_field field, kiln_slice text)
{
    uint8_t head[RECORD_MARK_HEAD_BYTES] = {(uint8_t)kind};

    if (kind < KILN_MARK_OPEN || kind > KILN_MARK_LITERAL)
        return FTK_FAIL(FTK_INVALID, "field %u: there is no mark of kind %lld", field,
                        (long long)kind);
    if (kind < KILN_MARK_KEY)
        text.size = 0;
    if (text.size > 0 && (text.data == NULL || record_utf8_check(text.data, text.size) < text.size))
        return FTK_FAIL(FTK_INVALID, "field %u: the text of a mark is NULL or not UTF-8", field);
    ftk_put_le32(head + 1, field);
    record->marked = true;
    return record_append_stored(record, (struct record_item){.type = KILN_MARK},
                                (struct ftk_span){head, sizeof(head)},
                                (struct ftk_span){text.data, text.size});
}

static bool
needs_box(const struct record_types *types, const struct record_item *item)
{
    FTK_ASSERT(item->field < types->count || item->field == 0);
    return item->field != 0 && types->types[item->field] == KILN_ANY && item->type != KILN_GROUP &&
           item->type != types->bases[item->field];
}

bool
record_item_is_storable(const struct record_types *types, const struct record_item *item)
{
    return item->boxed == needs_box(types, item);
}

ftk_status
record_storable_copy(struct kiln_record *to, const struct kiln_record *from,
                     const struct record_types *types)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(to != from && from->depth == 0);
    kiln_record_clear(to);
    to->marked = from->marked;
    for (uint32_t i = 0; i < from->item_count; i++) {
        struct record_item item = from->items[i];
        const uint8_t box[RECORD_BOX_BYTES] = {0, item.type};

        while (to->depth > item.depth)
            FTK_TRY(kiln_record_group_end(to));
        item.boxed = needs_box(types, &item);
        if (item.type == KILN_GROUP)
            FTK_TRY(kiln_record_group_begin(to, item.field));
        else
            FTK_TRY(record_append_stored(to, item, (struct ftk_span){box, item.boxed * sizeof(box)},
                                         (struct ftk_span){from->body + item.offset, item.bytes}));
    }
    while (to->depth > 0)
        FTK_TRY(kiln_record_group_end(to));
    FTK_ASSERT(to->item_count == from->item_count);
out:
    return rc;
}
