/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/codec/record_parts.c -- marks of a stored record, its directory, and its cuts. */
#include "engine/records/codec/record_parts.h"

#include <stdlib.h>

#include "engine/records/codec/record_edit.h"
#include "ftk/mem.h"

/* A varint in its shortest form, from 1 to `most`; 0: there is none such. */
static inline uint64_t
number_take(struct ftk_span *from, uint64_t most)
{
    const uint8_t *after;
    uint64_t number = 0;

    if (from->size == 0)
        return 0;
    if (FTK_LIKELY(from->bytes[0] < 0x80)) { /* below every `most` */
        from->size--;
        return *from->bytes++;
    }
    after = ftk_varint_get(from->bytes, from->bytes + from->size, &number);
    if (after == NULL || after[-1] == 0 || number > most)
        return 0;
    from->size -= (size_t)(after - from->bytes);
    from->bytes = after;
    return number;
}

/* ---- marks ----------------------------------------------------------------------------------- */

static bool
mark_take(struct ftk_span *from, uint8_t mark)
{
    if (from->size == 0 || from->bytes[0] != mark)
        return false;
    from->bytes++;
    from->size--;
    return true;
}

bool
record_marks_get(kiln_slice *value, struct record_stored *stored)
{
    struct ftk_span left = {value->data, value->size};

    *stored = (struct record_stored){0};
    if (mark_take(&left, RECORD_MARK_FILLS)) {
        stored->fills = (uint8_t)number_take(&left, DICT_FILLS_MAX);
        *value = (kiln_slice){left.bytes, left.size};
        return stored->fills != 0;
    }
    if (mark_take(&left, RECORD_MARK_VERSION)) {
        stored->version = number_take(&left, UINT64_MAX);
        if (stored->version == 0)
            return false;
    }
    stored->in_parts = mark_take(&left, RECORD_MARK_PARTS);
    *value = (kiln_slice){left.bytes, left.size};
    return !stored->in_parts || left.size > 0;
}

uint8_t *
record_marks_put(uint8_t *to, struct record_stored stored)
{
    if (stored.version != 0) {
        *to++ = RECORD_MARK_VERSION;
        to = ftk_varint_put(to, stored.version);
    }
    if (stored.in_parts)
        *to++ = RECORD_MARK_PARTS;
    if (stored.fills != 0) {
        FTK_ASSERT(stored.version == 0 && !stored.in_parts);
        *to++ = RECORD_MARK_FILLS;
        *to++ = stored.fills;
    }
    return to;
}

void
record_marks_begin(struct ftk_buffer *value, struct record_stored stored)
{
    uint8_t marks[RECORD_MARKS_BYTES_MAX];

    ftk_buffer_clear(value);
    ftk_buffer_add(value, marks, (size_t)(record_marks_put(marks, stored) - marks));
}

/* ---- runs of fields -------------------------------------------------------------------------- */

/* Each of the fields first..last occurs `count` times. */
struct run {
    uint64_t first, last, count;
};

/* *run is the one before, all zero at the beginning.  false: malformed. */
static inline bool
run_next(struct ftk_span *fields, struct run *run)
{
    uint64_t head = number_take(fields, (uint64_t)UINT32_MAX << 1 | 1), length = 1;

    run->count = 1;
    if ((head & 1) != 0) {
        length = number_take(fields, RECORD_ITEMS_MAX);
        run->count = number_take(fields, RECORD_ITEMS_MAX);
    }
    run->first = run->last + (head >> 1);
    run->last = run->first + length - 1;
    return head > 1 && length > 0 && run->count > 0 && run->last <= UINT32_MAX;
}

static int
field_order(const void *left, const void *right)
{
    uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;

    return a < b ? -1 : a > b;
}

/* How many of the ascending fields, from `at` on, are this one. */
static size_t
equals_count(const uint32_t *fields, size_t count, size_t at, uint64_t field)
{
    size_t end = at;

    while (end < count && fields[end] == field)
        end++;
    return end - at;
}

static void
runs_put(struct ftk_buffer *to, const uint32_t *fields, size_t count)
{
    uint64_t last = 0;

    for (size_t at = 0; at < count;) {
        uint64_t first = fields[at], length = 0;
        size_t each = equals_count(fields, count, at, first);
        for (; equals_count(fields, count, at, first + length) == each; at += each)
            length++;
        ftk_buffer_varint(to, (first - last) << 1 | (length > 1 || each > 1));
        if (length > 1 || each > 1) {
            ftk_buffer_varint(to, length);
            ftk_buffer_varint(to, each);
        }
        last = first + length - 1;
    }
}

/* ---- directory ------------------------------------------------------------------------------- */

bool
record_part_next(struct ftk_span *directory, struct record_part *part)
{
    struct ftk_span fields;
    struct run run = {0, 0, 0};
    uint64_t top = 0;

    part->entry.bytes = directory->bytes;
    part->number = number_take(directory, INT64_MAX);
    part->units = (uint32_t)number_take(directory, RECORD_BYTES_MAX / RECORD_PART_UNIT);
    part->items = (uint32_t)number_take(directory, RECORD_ITEMS_MAX);
    fields.size = (size_t)number_take(directory, RECORD_BYTES_MAX);
    fields.bytes = directory->bytes;
    if (part->number == 0 || part->units == 0 || fields.size == 0 || fields.size > directory->size)
        return false;
    directory->bytes += fields.size;
    directory->size -= fields.size;
    part->entry.size = (size_t)(directory->bytes - part->entry.bytes);
    part->fields = fields;
    while (fields.size > 0 && top <= part->items) {
        if (!run_next(&fields, &run))
            return false;
        top += (run.last - run.first + 1) * run.count;
    }
    return top <= part->items;
}

uint32_t
record_part_occurrences(const struct record_part *part, kiln_field field)
{
    struct ftk_span fields = part->fields;
    struct run run = {0, 0, 0};

    while (run.last < field && fields.size > 0 && run_next(&fields, &run))
        continue;
    return run.first <= field && field <= run.last ? (uint32_t)run.count : 0;
}

kiln_field
record_part_field(const struct record_part *part)
{
    struct ftk_span fields = part->fields;
    struct run run = {0, 0, 0};

    return run_next(&fields, &run) ? (kiln_field)run.first : 0;
}

bool
record_part_has(const struct record_part *part,
                bool (*matches)(const void *context, kiln_field field), const void *context)
{
    struct ftk_span fields = part->fields;
    struct run run = {0, 0, 0};

    while (fields.size > 0 && run_next(&fields, &run))
        for (uint64_t field = run.first; field <= run.last; field++)
            if (matches(context, (kiln_field)field))
                return true;
    return false;
}

/* Sums of these tell two lists of fields apart, in whatever order they are. */
static inline uint64_t
field_mix(uint64_t field)
{
    uint64_t mix = field * UINT64_C(0x9e3779b97f4a7c15);

    return (mix ^ mix >> 32) * UINT64_C(0xd6e8feb86659fd93);
}

bool
record_part_fits(const struct record_part *part, const uint8_t *bytes, size_t size)
{
    const uint8_t *from = bytes, *top_end = bytes, *end;
    struct ftk_span fields = part->fields;
    struct run run = {0, 0, 0};
    struct record_item item;
    uint64_t sum = 0, items = 0;
    bool group;

    if ((size + RECORD_PART_UNIT - 1) / RECORD_PART_UNIT != part->units)
        return false;
    for (end = bytes + size; from < end; items++) {
        bool top = from == top_end;
        from = record_head_get(from, top ? end : top_end, &item, &group);
        if (from == NULL)
            return false;
        if (top) {
            sum += field_mix(item.field);
            top_end = from + item.bytes;
        }
        from += group && !record_is_box(from, item.bytes) ? 0 : item.bytes;
    }
    while (items == part->items && fields.size > 0 && run_next(&fields, &run))
        for (uint64_t field = run.first; field <= run.last; field++)
            sum -= field_mix(field) * run.count;
    return items == part->items && sum == 0;
}

ftk_status
record_part_put(struct ftk_buffer *directory, uint64_t number, const struct kiln_record *record,
                uint32_t first, uint32_t end)
{
    size_t bytes = record_item_start(record, end) - record_item_start(record, first), count = 0;
    struct ftk_buffer runs = {0};
    uint32_t *fields = NULL;
    bool ascending = true;
    ftk_status rc;

    FTK_ASSERT(number != 0 && first < end && record->items[first].depth == 0);
    for (uint32_t i = first; i < end; i++)
        count += record->items[i].depth == 0;
    FTK_TRY(FTK_NEW_ARRAY(&fields, count));
    count = 0;
    for (uint32_t i = first; i < end; i = record_item_after(record, i)) {
        ascending &= count == 0 || fields[count - 1] <= record->items[i].field;
        fields[count++] = record->items[i].field;
    }
    if (!ascending)
        qsort(fields, count, sizeof(*fields), field_order);
    runs_put(&runs, fields, count);
    FTK_TRY(ftk_buffer_status(&runs));
    ftk_buffer_varint(directory, number);
    ftk_buffer_varint(directory, (bytes + RECORD_PART_UNIT - 1) / RECORD_PART_UNIT);
    ftk_buffer_varint(directory, end - first);
    ftk_buffer_varint(directory, runs.size);
    ftk_buffer_add(directory, runs.bytes, runs.size);
    rc = ftk_buffer_status(directory);
out:
    ftk_buffer_release(&runs);
    ftk_free(fields);
    return rc;
}

void
record_part_key(uint8_t key[RECORD_PART_KEY_BYTES], uint64_t id, uint64_t number)
{
    ftk_put_be64(key, id);
    ftk_put_be64(key + 8, number);
}

/* ---- cuts ------------------------------------------------------------------------------------ */

/* A part takes the items that fit its last page.  One of more than a quarter of a page has pages of
 * its own, so it also takes further ones while it would leave a quarter of them empty. */
uint32_t
record_part_end(const struct kiln_record *record, uint32_t first, size_t page_bytes,
                size_t spare_bytes)
{
    size_t start = record_item_start(record, first), mask = page_bytes - 1;
    uint32_t end = record_item_after(record, first);
    size_t bytes = record->items[first].offset + record->items[first].bytes - start;

    FTK_ASSERT((page_bytes & mask) == 0 && spare_bytes < page_bytes / 2);
    for (; end < record->item_count; end = record_item_after(record, end)) {
        size_t more = record->items[end].offset + record->items[end].bytes - start;
        size_t room = (bytes + spare_bytes + mask) & ~mask;
        bool wasteful = bytes > page_bytes / 4 && bytes + spare_bytes < room - room / 4;
        if (more + spare_bytes > RECORD_PART_PAGES_MAX * page_bytes ||
            (more + spare_bytes > room && !wasteful))
            break;
        bytes = more;
    }
    return end;
}
