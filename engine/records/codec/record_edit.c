/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record_edit.c -- records in memory: lists of items, copies, paths, edits.
 *
 * An edit finds its place, builds its values as a record of their own, takes the room that the
 * record will need, and only then moves bytes: so one that fails has changed nothing, and its
 * values may lie in the record.  Afterwards the body is the one that appends would have made.
 */
#include "engine/records/codec/record_edit.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "ftk/bytes.h"
#include "ftk/bytes_short.h"

enum { LENGTH_GROWTH_MAX = 4 }; /* the length of a group has 1 to 5 bytes */

/* ---- items and their bytes ------------------------------------------------------------------- */

uint32_t
record_item_after(const struct kiln_record *record, uint32_t item)
{
    uint8_t depth = record->items[item].depth;

    while (++item < record->item_count && record->items[item].depth > depth)
        continue;
    return item;
}

size_t
record_item_start(const struct kiln_record *record, uint32_t number)
{
    const struct record_item *item;
    size_t head_bytes = 1;

    if (number == record->item_count)
        return record->body_bytes;
    item = &record->items[number];
    if (item->field > RECORD_FIELD_DIRECT_MAX)
        head_bytes += ftk_varint_size(item->field);
    if (item->boxed)
        head_bytes += ftk_varint_size(item->bytes + RECORD_BOX_BYTES) + RECORD_BOX_BYTES;
    else if (item->type == KILN_GROUP || item->bytes > RECORD_LENGTH_DIRECT_MAX)
        head_bytes += ftk_varint_size(item->bytes);
    FTK_ASSERT(head_bytes <= item->offset);
    return item->offset - head_bytes;
}

kiln_slice
record_range_bytes(const struct kiln_record *record, uint32_t first, uint32_t end)
{
    size_t start = record_item_start(record, first);

    FTK_ASSERT(first < end && end <= record->item_count);
    return (kiln_slice){record->body + start, record_item_start(record, end) - start};
}

uint32_t
record_occurrences(const struct kiln_record *record, kiln_field field)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < record->item_count; i++)
        count += record->items[i].field == field && record->items[i].depth == 0;
    return count;
}

/* May items [first, end) lie so deep, and is there room for them and `bytes` more? */
static ftk_status
range_room(struct kiln_record *to, uint32_t depth, const struct kiln_record *from, uint32_t first,
           uint32_t end, size_t bytes)
{
    ftk_status rc;

    for (uint32_t i = first; i < end && depth > from->items[first].depth; i++) {
        const struct record_item *item = &from->items[i];
        if (depth + item->depth - from->items[first].depth + (item->type == KILN_GROUP) >
            KILN_RECORD_DEPTH_MAX)
            return FTK_FAIL(FTK_TOOBIG, "field %u: groups nest deeper than %d", item->field,
                            KILN_RECORD_DEPTH_MAX);
    }
    rc = record_body_room(to, to->body_bytes + bytes);
    return rc != FTK_OK ? rc : record_items_room(to, (size_t)to->item_count + (end - first));
}

ftk_status
record_append_range(struct kiln_record *to, const struct kiln_record *from, uint32_t first,
                    uint32_t end)
{
    size_t start = record_item_start(from, first), bytes;
    uint8_t depth;
    ftk_status rc;

    FTK_ASSERT(first <= end && end <= from->item_count);
    if (first == end)
        return FTK_OK;
    bytes = record_item_start(from, end) - start;
    depth = from->items[first].depth;
    FTK_TRY(range_room(to, to->depth, from, first, end, bytes));
    memcpy(to->body + to->body_bytes, from->body + start, bytes);
    for (uint32_t i = first; i < end; i++) {
        struct record_item item = from->items[i];
        item.depth = (uint8_t)(item.depth - depth + to->depth);
        item.offset = (uint32_t)(item.offset - start + to->body_bytes);
        to->items[to->item_count++] = item;
    }
    to->body_bytes += bytes;
    to->marked |= from->marked;
out:
    return rc;
}

/* ---- whole records --------------------------------------------------------------------------- */

static ftk_status
items_list(const struct kiln_record *record, bool marks, kiln_item *items_out, size_t capacity,
           size_t *count_out)
{
    if (count_out != NULL)
        *count_out = 0;
    if (record == NULL || count_out == NULL || (items_out == NULL && capacity > 0))
        return FTK_FAIL(FTK_INVALID, "record, items_out or count_out is NULL");
    *count_out = record->item_count;
    for (uint32_t i = 0; record->marked && !marks && i < record->item_count; i++)
        *count_out -= record->items[i].field == 0;
    if (capacity < *count_out)
        return FTK_FAIL(FTK_TRUNCATED, "the record has %zu items", *count_out);
    for (uint32_t i = 0; i < record->item_count; i++)
        if (marks || record->items[i].field != 0)
            record_item_value(record, &record->items[i], items_out++);
    return KILN_OK;
}

kiln_status
kiln_record_items(const kiln_record *record, kiln_item *items_out, size_t capacity,
                  size_t *count_out)
{
    return items_list(record, false, items_out, capacity, count_out);
}

kiln_status
kiln_record_items_marked(const kiln_record *record, kiln_item *items_out, size_t capacity,
                         size_t *count_out)
{
    return items_list(record, true, items_out, capacity, count_out);
}

static ftk_status
item_append(struct kiln_record *record, kiln_field field, const kiln_item *item)
{
    switch ((int)item->type) {
    case KILN_TEXT: return kiln_record_text(record, field, item->data.data, item->data.size);
    case KILN_BYTES: return kiln_record_bytes(record, field, item->data.data, item->data.size);
    case KILN_INT: return kiln_record_int(record, field, item->integer);
    case KILN_DATETIME: return kiln_record_datetime(record, field, item->integer);
    case KILN_BOOL: return kiln_record_bool(record, field, item->integer != 0);
    case KILN_DOUBLE: return kiln_record_double(record, field, item->real);
    case KILN_GROUP: return kiln_record_group_begin(record, field);
    case KILN_MARK: return record_mark_append(record, item->integer, item->field, item->data);
    default: return FTK_FAIL(FTK_INVALID, "field %u: there is no type %d", field, (int)item->type);
    }
}

static ftk_status
groups_end(struct kiln_record *record, uint32_t depth)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && record->depth > depth)
        rc = kiln_record_group_end(record);
    return rc;
}

/* Items of depth 0 that name no field get `field`.  After an error some of them are there. */
static ftk_status
items_append(struct kiln_record *record, const kiln_item *items, size_t count, kiln_field field)
{
    uint32_t base = record->depth;
    ftk_status rc = FTK_OK;

    for (const kiln_item *item = items; count > 0; item++, count--) {
        if (item->depth > record->depth - base)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "item %zu: depth is %u, but only %u groups are open",
                             (size_t)(item - items), item->depth, record->depth - base));
        FTK_TRY(groups_end(record, base + item->depth));
        FTK_TRY(
            item_append(record, item->field == 0 && item->depth == 0 ? field : item->field, item));
    }
    rc = groups_end(record, base);
out:
    return rc;
}

/* Would the data of one of them move when the body grows? */
static bool
items_lie_in(const struct kiln_record *record, const kiln_item *items, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (record_type_has_data(items[i].type) &&
            (uintptr_t)items[i].data.data - (uintptr_t)record->body < record->body_capacity)
            return true;
    return false;
}

kiln_status
kiln_record_append(kiln_record *record, const kiln_item *items, size_t count)
{
    struct kiln_record values;
    size_t body_bytes;
    uint32_t item_count, depth;
    ftk_status rc;

    if (record == NULL || (items == NULL && count > 0))
        return FTK_FAIL(FTK_INVALID, "record or items is NULL");
    if (items_lie_in(record, items, count)) {
        record_init(&values);
        rc = items_append(&values, items, count, 0);
        if (rc == FTK_OK)
            rc = record_append_range(record, &values, 0, values.item_count);
        record_release(&values);
        return rc;
    }
    body_bytes = record->body_bytes;
    item_count = record->item_count;
    depth = record->depth;
    rc = items_append(record, items, count, 0);
    if (rc != FTK_OK) {
        record->body_bytes = body_bytes;
        record->item_count = item_count;
        record->depth = depth;
    }
    return rc;
}

kiln_status
kiln_record_copy(kiln_record *to, const kiln_record *from)
{
    ftk_status rc;

    if (to == NULL || from == NULL)
        return FTK_FAIL(FTK_INVALID, "a record is NULL");
    if (to == from)
        return KILN_OK;
    FTK_TRY(record_body_room(to, from->body_bytes));
    FTK_TRY(record_items_room(to, from->item_count));
    if (from->item_count > 0) {
        memcpy(to->body, from->body, from->body_bytes);
        memcpy(to->items, from->items, from->item_count * sizeof(*to->items));
    }
    memcpy(to->open, from->open, from->depth * sizeof(*to->open));
    to->body_bytes = from->body_bytes;
    to->item_count = from->item_count;
    to->depth = from->depth;
    to->stored = from->stored;
    to->marked = from->marked;
out:
    return rc;
}

/* ---- paths ----------------------------------------------------------------------------------- */

/* Items [first, end) of a record, which may be none, and the groups around them. */
struct place {
    uint32_t groups[KILN_RECORD_DEPTH_MAX];
    uint32_t depth;
    uint32_t first, end;
    uint32_t steps; /* so many steps of the path were found */
};

static ftk_status
path_check(const kiln_step *path, uint32_t count, uint32_t least, bool every)
{
    if (count < least || count > KILN_RECORD_DEPTH_MAX + 1 || (path == NULL && count > 0))
        return FTK_FAIL(FTK_INVALID, "the path is NULL or has an invalid length of %u steps",
                        count);
    for (uint32_t i = 0; i < count; i++) {
        if (path[i].field == 0)
            return FTK_FAIL(FTK_INVALID, "step %u of the path: field number 0 is invalid", i);
        if (path[i].nth == KILN_EVERY && !(every && i == count - 1))
            return FTK_FAIL(FTK_INVALID, "step %u of the path cannot be KILN_EVERY", i);
    }
    return FTK_OK;
}

static ftk_status
step_fail(const kiln_step *step)
{
    return FTK_FAIL(FTK_NOTFOUND, "the record has no such occurrence of field %u", step->field);
}

/* The place is one item: go to what is in it. */
static ftk_status
place_enter(const struct kiln_record *record, struct place *place)
{
    const struct record_item *item = &record->items[place->first];

    if (item->type != KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "field %u is not a group", item->field);
    FTK_ASSERT(place->depth < KILN_RECORD_DEPTH_MAX && item->depth == place->depth);
    place->groups[place->depth++] = place->first++;
    return FTK_OK;
}

/* Follow the path.  Where a step names the occurrence behind the last one, the place is the end of
 * that step's group and place->steps is less than count; KILN_EVERY leads to the first, or to
 * an earlier mark of the field.  The place of an occurrence includes its literal. */
static ftk_status
place_find(const struct kiln_record *record, const kiln_step *path, uint32_t count,
           struct place *place)
{
    ftk_status rc = FTK_OK;

    place->depth = place->first = 0;
    place->end = record->item_count;
    for (place->steps = 0; place->steps < count; place->steps++) {
        const kiln_step *step = &path[place->steps];
        uint32_t nth = step->nth == KILN_EVERY ? 0 : step->nth, met = 0, last = 0;
        if (place->steps > 0)
            FTK_TRY(place_enter(record, place));
        for (uint32_t i = place->first; i < place->end && met <= nth; i++) {
            kiln_field field =
                step->nth == KILN_EVERY ? record_item_owner(record, i) : record->items[i].field;

            if (field == step->field && record->items[i].depth == place->depth) {
                last = i;
                met++;
            }
        }
        if (nth != KILN_LAST && met < nth)
            FTK_TRY(step_fail(step));
        if (met == 0 || met == nth) {
            place->first = place->end;
            break;
        }
        place->first = last;
        place->end = record_item_after(record, last);
        if (place->end < record->item_count && record->items[last].type != KILN_GROUP &&
            record_item_mark(record, place->end) == KILN_MARK_LITERAL)
            place->end++;
    }
out:
    return rc;
}

static ftk_status
place_of_item(const struct kiln_record *record, const kiln_step *path, uint32_t count,
              struct place *place)
{
    ftk_status rc;

    FTK_TRY(record_closed_check(record));
    FTK_TRY(path_check(path, count, 1, false));
    FTK_TRY(place_find(record, path, count, place));
    if (place->steps < count)
        rc = step_fail(&path[place->steps]);
out:
    return rc;
}

kiln_status
kiln_record_at(const kiln_record *record, const kiln_step *path, uint32_t path_count,
               kiln_item *item_out)
{
    struct place place;
    ftk_status rc;

    if (item_out == NULL)
        return FTK_FAIL(FTK_INVALID, "item_out is NULL");
    memset(item_out, 0, sizeof(*item_out));
    rc = place_of_item(record, path, path_count, &place);
    if (rc == FTK_OK)
        record_item_value(record, &record->items[place.first], item_out);
    return rc;
}

kiln_status
kiln_record_copy_field(kiln_record *to, const kiln_record *from, const kiln_step *path,
                       uint32_t path_count)
{
    struct place place;
    ftk_status rc;

    if (to == NULL)
        return FTK_FAIL(FTK_INVALID, "record is NULL");
    rc = place_of_item(from, path, path_count, &place);
    return rc != FTK_OK ? rc : record_append_range(to, from, place.first, place.end);
}

/* ---- moving bytes ---------------------------------------------------------------------------- */

/* The bytes from `from` on go to `to`, and with them the items from `item` on. */
static void
tail_move(struct kiln_record *record, size_t from, size_t to, uint32_t item)
{
    if (from == to)
        return;
    FTK_ASSERT(from <= record->body_bytes);
    FTK_ASSERT(record->body_bytes - from + to <= record->body_capacity);
    memmove(record->body + to, record->body + from, record->body_bytes - from);
    record->body_bytes = record->body_bytes - from + to;
    for (; item < record->item_count; item++)
        record->items[item].offset = (uint32_t)(record->items[item].offset - from + to);
}

/* The body had bytes_before, and has changed inside of the place's groups: write their lengths. */
static void
groups_resize(struct kiln_record *record, const struct place *place, size_t bytes_before)
{
    for (uint32_t d = place->depth; d-- > 0;) {
        struct record_item *group = &record->items[place->groups[d]];
        size_t at = group->offset - ftk_varint_size(group->bytes);
        group->bytes = (uint32_t)(group->bytes + record->body_bytes - bytes_before);
        tail_move(record, group->offset, at + ftk_varint_size(group->bytes), place->groups[d]);
        ftk_varint_put(record->body + at, group->bytes);
    }
}

/* The items of the place give way to those of `values`.  Room was made. */
static void
splice(struct kiln_record *record, const struct place *place, const struct kiln_record *values)
{
    size_t start = record_item_start(record, place->first), bytes_before = record->body_bytes;
    uint32_t behind = record->item_count - place->end;

    if (place->first == place->end && values->item_count == 0)
        return;
    FTK_ASSERT(place->first + values->item_count + behind <= record->item_capacity);
    tail_move(record, record_item_start(record, place->end), start + values->body_bytes,
              place->end);
    memmove(record->items + place->first + values->item_count, record->items + place->end,
            behind * sizeof(*record->items));
    record->item_count = place->first + values->item_count + behind;
    record->marked |= values->marked;
    if (values->body_bytes > 0)
        memcpy(record->body + start, values->body, values->body_bytes);
    for (uint32_t i = 0; i < values->item_count; i++) {
        struct record_item *item = &record->items[place->first + i];
        *item = values->items[i];
        item->depth = (uint8_t)(item->depth + place->depth);
        item->offset += (uint32_t)start;
    }
    groups_resize(record, place, bytes_before);
}

uint32_t
record_marks_end(const struct kiln_record *record, uint32_t first)
{
    const struct record_item *items = record->items;
    uint32_t end = first + 1;

    for (; items[first].field == 0 && end < record->item_count; end++) {
        if (items[end].field != 0 || items[end].depth != items[first].depth)
            break;
        if (record_item_mark(record, end) == KILN_MARK_KEY ||
            record_item_owner(record, end) != record_item_owner(record, first))
            break;
    }
    return end;
}

void
record_range_remove(struct kiln_record *record, uint32_t first, uint32_t end)
{
    struct place place = {.depth = record->items[first].depth, .first = first, .end = end};

    for (uint32_t depth = place.depth, at = first; depth > 0;)
        if (record->items[--at].depth < depth)
            place.groups[--depth] = at;
    splice(record, &place, &(const struct kiln_record){});
}

/* Remove the field from the place's group, from item `first` on, in one pass. */
static void
rest_remove(struct kiln_record *record, const struct place *place, kiln_field field, uint32_t first)
{
    size_t from = record_item_start(record, first), to = from, bytes_before = record->body_bytes;
    uint32_t kept = first, item = first;

    while (item < record->item_count && record->items[item].depth == place->depth) {
        uint32_t after = record_item_after(record, item);
        size_t bytes = record->items[item].offset + record->items[item].bytes - from;
        if (record_item_owner(record, item) != field) {
            memmove(record->body + to, record->body + from, bytes);
            for (; item < after; item++, kept++) {
                record->items[kept] = record->items[item];
                record->items[kept].offset -= (uint32_t)(from - to);
            }
            to += bytes;
        }
        from += bytes;
        item = after;
    }
    tail_move(record, from, to, item);
    memmove(record->items + kept, record->items + item,
            (record->item_count - item) * sizeof(*record->items));
    record->item_count -= item - kept;
    groups_resize(record, place, bytes_before);
}

/* ---- edits ----------------------------------------------------------------------------------- */

static bool
names_its_values(const kiln_edit *edit)
{
    return edit->kind == KILN_EDIT_SET || edit->kind == KILN_EDIT_INCREMENT;
}

/* Does it remove a member that has no field (kiln_frontend.h)? */
static bool
removes_key(const kiln_edit *edit)
{
    return edit->kind == KILN_EDIT_REMOVE && edit->item_count == 1 &&
           edit->items->type == KILN_MARK && edit->items->integer == KILN_MARK_KEY;
}

static ftk_status
edit_check(const kiln_edit *edit)
{
    bool every = edit->kind == KILN_EDIT_SET || edit->kind == KILN_EDIT_REMOVE;
    ftk_status rc;

    if (edit->kind < KILN_EDIT_SET || edit->kind > KILN_EDIT_INCREMENT)
        return FTK_FAIL(FTK_INVALID, "unknown edit kind %u", edit->kind);
    if (edit->reserved[0] != 0 || edit->reserved[1] != 0)
        return FTK_FAIL(FTK_INVALID, "an edit's reserved bytes are not zero");
    if (edit->item_count > 0 && (edit->items == NULL || edit->record != NULL))
        return FTK_FAIL(FTK_INVALID, "an edit's items are NULL, or it has both items and a record");
    if (removes_key(edit))
        return path_check(edit->path, edit->path_count, 0, false);
    if (edit->kind == KILN_EDIT_REMOVE && (edit->item_count > 0 || edit->record != NULL))
        return FTK_FAIL(FTK_INVALID, "a removal takes no values");
    if (edit->kind == KILN_EDIT_INCREMENT &&
        (edit->item_count != 1 || edit->items[0].type != KILN_INT))
        return FTK_FAIL(FTK_INVALID, "an increment needs exactly one item, of type KILN_INT");
    rc = path_check(edit->path, edit->path_count, edit->kind != KILN_EDIT_APPEND, every);
    return rc != FTK_OK || edit->record == NULL ? rc : record_closed_check(edit->record);
}

ftk_status
record_edits_check(const kiln_edit *edits, size_t count)
{
    ftk_status rc = FTK_OK;

    if (edits == NULL && count > 0)
        return FTK_FAIL(FTK_INVALID, "edits is NULL");
    for (size_t i = 0; i < count && rc == FTK_OK; i++)
        rc = edit_check(&edits[i]);
    return rc;
}

/* The edit's values inside of the groups that the place lacks. */
static ftk_status
values_build(const kiln_edit *edit, const struct place *place, struct kiln_record *values)
{
    uint32_t groups = edit->path_count - (edit->kind != KILN_EDIT_APPEND), depth;
    kiln_field field = names_its_values(edit) ? edit->path[groups].field : 0;
    ftk_status rc = FTK_OK;

    for (uint32_t s = place->steps; s < edit->path_count; s++) {
        if (s > place->steps && edit->path[s].nth != 0 && edit->path[s].nth < KILN_EVERY)
            FTK_TRY(step_fail(&edit->path[s]));
        if (s < groups)
            FTK_TRY(kiln_record_group_begin(values, edit->path[s].field));
    }
    depth = values->depth;
    if (edit->record != NULL)
        FTK_TRY(record_append_range(values, edit->record, 0, edit->record->item_count));
    else
        FTK_TRY(items_append(values, edit->items, edit->item_count, field));
    for (uint32_t i = depth; i < values->item_count && field != 0; i++)
        if (values->items[i].depth == depth && record_item_owner(values, i) != field)
            FTK_TRY(FTK_FAIL(FTK_INVALID,
                             "the path ends in field %u, but a value belongs to field %u", field,
                             record_item_owner(values, i)));
    rc = groups_end(values, 0);
out:
    return rc;
}

/* A load may have converted a counter to a double.  The sum is a double too, so that the column
 * keeps its type, and it has a literal if the counter had one. */
static ftk_status
double_sum_build(const struct kiln_record *record, const struct place *place,
                 struct kiln_record *values)
{
    const struct record_item *item = &record->items[place->first];
    const double real = record_item_double(record, item);
    char text[sizeof("-9223372036854775808")];
    int64_t sum;
    ftk_status rc;

    FTK_ASSERT(place->end - place->first <= 2);
    if (!(fabs(real) < 0x1p53) || real != (double)(int64_t)real)
        return FTK_FAIL(FTK_INVALID, "field %u is not an integer below 2^53", item->field);
    if (__builtin_add_overflow((int64_t)real, record_item_int(values, &values->items[0]), &sum) ||
        fabs((double)sum) >= 0x1p53)
        return FTK_FAIL(FTK_TOOBIG, "field %u: a sum of doubles must be below 2^53", item->field);
    const kiln_slice literal = {text, (size_t)snprintf(text, sizeof(text), "%lld", (long long)sum)};

    kiln_record_clear(values);
    rc = kiln_record_double(values, item->field, (double)sum);
    if (rc == FTK_OK && place->end - place->first == 2)
        rc = record_mark_append(values, KILN_MARK_LITERAL, item->field, literal);
    return rc;
}

/* `values` has what is to be added to the item, and gets the sum. */
static ftk_status
sum_build(const struct kiln_record *record, const struct place *place, struct kiln_record *values)
{
    const struct record_item *item = &record->items[place->first];
    int64_t sum;

    if (item->type == KILN_DOUBLE)
        return double_sum_build(record, place, values);
    if (item->type != KILN_INT)
        return FTK_FAIL(FTK_INVALID, "field %u is not of type KILN_INT", item->field);
    if (__builtin_add_overflow(record_item_int(record, item),
                               record_item_int(values, &values->items[0]), &sum))
        return FTK_FAIL(FTK_TOOBIG, "field %u: the sum would overflow 64 bits", item->field);
    kiln_record_clear(values);
    return kiln_record_int(values, item->field, sum);
}

/* The items that the edit replaces, or where it puts its values. */
static ftk_status
edit_place(const struct kiln_record *record, const kiln_edit *edit, struct place *place)
{
    ftk_status rc;

    FTK_TRY(place_find(record, edit->path, edit->path_count, place));
    if (place->steps < edit->path_count) {
        const kiln_step *step = &edit->path[place->steps];
        if (edit->kind == KILN_EDIT_INSERT ||
            (edit->kind == KILN_EDIT_REMOVE && step->nth != KILN_EVERY))
            rc = step_fail(step);
    } else if (edit->kind == KILN_EDIT_INSERT) {
        place->end = place->first;
    } else if (edit->kind == KILN_EDIT_APPEND) {
        if (edit->path_count > 0)
            rc = place_enter(record, place);
        place->first = place->end;
    }
out:
    return rc;
}

/* New values of one field go to the end of their group.  If the field is a marked array they go to
 * the end of that instead, and if it is null they replace the null. */
static void
place_join(const struct kiln_record *record, const struct kiln_record *values, struct place *place)
{
    const kiln_field field = record_item_owner(values, 0);
    const uint32_t first = place->depth > 0 ? place->groups[place->depth - 1] + 1 : 0;

    for (uint32_t i = 0; i < values->item_count; i++)
        if (field == 0 || (values->items[i].depth == 0 && record_item_owner(values, i) != field))
            return;
    for (uint32_t i = place->first; i-- > first;) {
        unsigned mark = record_item_mark(record, i);

        if (record->items[i].depth != place->depth || record_item_owner(record, i) != field)
            continue;
        if (mark == KILN_MARK_CLOSE || mark == KILN_MARK_NULL) {
            place->first = i;
            place->end = i + (mark == KILN_MARK_NULL);
        }
        return;
    }
}

enum { SMALL_DATA_BYTES = 256, SMALL_BODY_BYTES = 2 * SMALL_DATA_BYTES, SMALL_ITEMS = 2 };

/* Is it one short value at the top level?  That fits buffers on the stack, which never grow. */
static bool
edit_is_small(const kiln_edit *edit)
{
    return edit->item_count == 1 && edit->path_count == 1 && edit->items->type < KILN_GROUP &&
           (!record_type_has_data(edit->items->type) || edit->items->data.size <= SMALL_DATA_BYTES);
}

/* The only occurrence that a small edit replaces, in a record without marks; else NULL. */
static struct record_item *
sole_target(const struct kiln_record *record, const kiln_edit *edit)
{
    const kiln_field field = edit->path->field;
    struct record_item *found = NULL;

    if (edit->kind != KILN_EDIT_SET || edit->path->nth != KILN_EVERY || record->marked ||
        edit->items->depth != 0 || (edit->items->field != 0 && edit->items->field != field))
        return NULL;
    for (uint32_t i = 0; i < record->item_count; i++) {
        if (record->items[i].field != field || record->items[i].depth != 0)
            continue;
        if (found != NULL || record->items[i].type == KILN_GROUP)
            return NULL;
        found = &record->items[i];
    }
    return found;
}

/* Encodes the value at the end of the record, and moves it to the place of item `number`. */
static ftk_status
sole_replace(struct kiln_record *record, uint32_t number, const kiln_item *value)
{
    const size_t end = record->body_bytes, start = record_item_start(record, number);
    uint8_t encoded[SMALL_BODY_BYTES];
    ftk_status rc = item_append(record, record->items[number].field, value);

    if (rc != FTK_OK)
        return rc;
    const size_t bytes = record->body_bytes - end;
    struct record_item *old = &record->items[number], item = record->items[--record->item_count];
    FTK_ASSERT(bytes <= sizeof(encoded));
    ftk_short_copy(encoded, record->body + end, bytes);
    record->body_bytes = end;
    tail_move(record, old->offset + old->bytes, start + bytes, number + 1);
    ftk_short_copy(record->body + start, encoded, bytes);
    item.offset = (uint32_t)(item.offset - end + start);
    *old = item;
    return FTK_OK;
}

FTK_NOINLINE ftk_status
edit_splice(struct kiln_record *record, const kiln_edit *edit, bool small)
{
    uint8_t body[SMALL_BODY_BYTES];
    struct record_item items[SMALL_ITEMS];
    struct kiln_record values;
    struct place place;
    size_t old_bytes, new_bytes;
    bool replaces;
    ftk_status rc;

    FTK_ASSERT(record->depth == 0);
    record_init(&values);
    if (small) {
        values.body = body;
        values.body_capacity = sizeof(body);
        values.items = items;
        values.item_capacity = SMALL_ITEMS;
    }
    FTK_TRY(edit_place(record, edit, &place));
    if (edit->kind != KILN_EDIT_REMOVE)
        FTK_TRY(values_build(edit, &place, &values));
    replaces = place.first < place.end;
    if (edit->kind == KILN_EDIT_INCREMENT && replaces)
        FTK_TRY(sum_build(record, &place, &values));
    if (record->marked && !replaces && edit->kind != KILN_EDIT_INSERT && values.item_count > 0)
        place_join(record, &values, &place);
    old_bytes = record_item_start(record, place.end) - record_item_start(record, place.first);
    new_bytes = values.body_bytes + (size_t)place.depth * LENGTH_GROWTH_MAX;
    if (values.item_count > 0)
        FTK_TRY(range_room(record, place.depth, &values, 0, values.item_count,
                           new_bytes > old_bytes ? new_bytes - old_bytes : 0));
    splice(record, &place, &values);
    if (replaces && edit->path[place.depth].nth == KILN_EVERY)
        rest_remove(record, &place, edit->path[place.depth].field, place.first + values.item_count);
out:
    FTK_ASSERT(small == (values.body == body));
    if (!small)
        record_release(&values);
    return rc;
}

/* A record that lacks the group or the member stays as it is. */
static void
key_remove(struct kiln_record *record, const kiln_edit *edit)
{
    const kiln_slice wanted = edit->items->data;
    struct place place;

    if (place_find(record, edit->path, edit->path_count, &place) != FTK_OK)
        return;
    for (uint32_t i = place.first; i < place.end; i++) {
        if (record->items[i].depth != edit->path_count || record_item_owner(record, i) != 0 ||
            record_item_mark(record, i) != KILN_MARK_KEY)
            continue;
        const struct ftk_span key = record_mark_text(record, i);

        if (ftk_bytes_compare(key.bytes, key.size, wanted.data, wanted.size) == 0) {
            record_range_remove(record, i, record_marks_end(record, i));
            return;
        }
    }
}

ftk_status
record_edit_apply(struct kiln_record *record, const kiln_edit *edit)
{
    if (FTK_UNLIKELY(removes_key(edit))) {
        key_remove(record, edit);
        return FTK_OK;
    }
    const bool small = edit_is_small(edit);
    const struct record_item *target = small ? sole_target(record, edit) : NULL;

    if (target != NULL && record->item_count < RECORD_ITEMS_MAX &&
        record->body_bytes < RECORD_BYTES_MAX - SMALL_BODY_BYTES)
        return sole_replace(record, (uint32_t)(target - record->items), edit->items);
    return edit_splice(record, edit, small);
}

kiln_status
kiln_record_edit(kiln_record *record, const kiln_edit *edits, size_t count)
{
    struct kiln_record copy, before;
    ftk_status rc = record_closed_check(record);

    if (rc == FTK_OK)
        rc = record_edits_check(edits, count);
    if (rc != FTK_OK || count <= 1)
        return rc != FTK_OK || count == 0 ? rc : record_edit_apply(record, edits);
    record_init(&copy);
    FTK_TRY(kiln_record_copy(&copy, record));
    for (size_t i = 0; i < count; i++)
        FTK_TRY(record_edit_apply(&copy, &edits[i]));
    before = *record;
    *record = copy;
    copy = before;
out:
    record_release(&copy);
    return rc;
}

static kiln_status
edit_one(kiln_record *record, uint32_t kind, const kiln_step *path, uint32_t path_count,
         const kiln_item *value)
{
    const kiln_edit edit = {.kind = kind,
                            .path = path,
                            .path_count = path_count,
                            .items = value,
                            .item_count = kind != KILN_EDIT_REMOVE};

    return kiln_record_edit(record, &edit, 1);
}

kiln_status
kiln_record_set(kiln_record *record, const kiln_step *path, uint32_t path_count,
                const kiln_item *value)
{
    return edit_one(record, KILN_EDIT_SET, path, path_count, value);
}

kiln_status
kiln_record_insert(kiln_record *record, const kiln_step *path, uint32_t path_count,
                   const kiln_item *value)
{
    return edit_one(record, KILN_EDIT_INSERT, path, path_count, value);
}

kiln_status
kiln_record_remove(kiln_record *record, const kiln_step *path, uint32_t path_count)
{
    return edit_one(record, KILN_EDIT_REMOVE, path, path_count, NULL);
}
