/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record_marks.c -- marks and boxed values (records_format.h, 3).
 *
 * A program builds a record without the dictionary, so its values have no boxes.  The store adds
 * them, in a copy.  A record that was read keeps its boxes, and can be stored again as it is.
 */
#include "engine/records/codec/record.h"
#include "engine/records/codec/record_utf8.h"
#include "ftk/decimal.h"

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
                     const struct record_types *types, bool keeps_marks)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(to != from && from->depth == 0);
    kiln_record_clear(to);
    to->marked = from->marked && keeps_marks;
    for (uint32_t i = 0; i < from->item_count; i++) {
        struct record_item item = from->items[i];
        const uint8_t box[RECORD_BOX_BYTES] = {0, item.type};

        while (to->depth > item.depth)
            FTK_TRY(kiln_record_group_end(to));
        item.boxed = needs_box(types, &item);
        if (item.type == KILN_GROUP)
            FTK_TRY(kiln_record_group_begin(to, item.field));
        else if (item.field != 0 || keeps_marks)
            FTK_TRY(record_append_stored(to, item, (struct ftk_span){box, item.boxed * sizeof(box)},
                                         (struct ftk_span){from->body + item.offset, item.bytes}));
    }
    while (to->depth > 0)
        FTK_TRY(kiln_record_group_end(to));
    FTK_ASSERT(to->item_count == from->item_count || !keeps_marks);
out:
    return rc;
}

/* Is the mark the digits of an integer that the double before it has rounded? */
static bool
literal_is_rounded(const struct kiln_record *record, uint32_t mark)
{
    const struct ftk_span text = record_mark_text(record, mark);
    double real;

    if (mark == 0 || record->items[mark - 1].type != KILN_DOUBLE)
        return false;
    real = record_item_double(record, &record->items[mark - 1]);
    return real != 0 &&
           !ftk_decimal_is_double((struct ftk_text){(const char *)text.bytes, text.size}, real);
}

/* Does the member that a KEY mark begins have a value? */
static bool
key_has_value(const struct kiln_record *record, uint32_t key)
{
    bool in_array = false;

    for (uint32_t i = key + 1; i < record->item_count; i++) {
        const unsigned mark = record_item_mark(record, i);

        if (mark == 0)
            return true;
        if (mark == KILN_MARK_CLOSE || (mark == KILN_MARK_NULL && !in_array))
            break;
        in_array |= mark == KILN_MARK_OPEN;
    }
    return false;
}

bool
record_fits_without_marks(const struct kiln_record *record)
{
    bool in_array[KILN_RECORD_DEPTH_MAX + 1] = {false}, fits = true;

    for (uint32_t i = 0; i < record->item_count && fits; i++) {
        const unsigned mark = record_item_mark(record, i);
        bool *inside = &in_array[record->items[i].depth];

        if (mark == KILN_MARK_OPEN || mark == KILN_MARK_CLOSE) {
            fits = mark == KILN_MARK_CLOSE || !*inside;
            *inside = mark == KILN_MARK_OPEN;
        } else if (mark == KILN_MARK_KEY) {
            fits = !key_has_value(record, i);
        } else if (mark == KILN_MARK_LITERAL) {
            fits = !literal_is_rounded(record, i);
        }
    }
    return fits;
}
