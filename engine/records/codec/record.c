/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record.c -- records in memory: append, walk, find; decode what was stored.
 *
 * Invariants:
 *   1. body[0..body_bytes) is well-formed (records_format.h, 3) whenever no group is open; an open
 *      group has its header and no length yet.
 *   2. items lists every item in order, a group before what is in it.
 *   3. A call that fails leaves the record as it was; record_decode leaves it empty.
 */
#include "engine/records/codec/record.h"

#include <string.h>

#include "engine/records/codec/record_utf8.h"
#include "ftk/bytes.h"
#include "ftk/bytes_short.h"
#include "ftk/mem.h"

enum { BODY_CAPACITY_FIRST = 256, ITEM_CAPACITY_FIRST = 16 };

void
record_init(struct kiln_record *record)
{
    memset(record, 0, sizeof(*record));
}

void
record_release(struct kiln_record *record)
{
    ftk_free(record->body);
    ftk_free(record->items);
    memset(record, 0, sizeof(*record));
}

kiln_status
kiln_record_new(kiln_record **record_out)
{
    if (record_out == NULL)
        return FTK_FAIL(FTK_INVALID, "record_out is NULL");
    *record_out = NULL;
    return FTK_NEW(record_out);
}

void
kiln_record_free(kiln_record *record)
{
    if (record != NULL) {
        record_release(record);
        ftk_free(record);
    }
}

/* Prefetch the start of the items and of the body.  A bulk load cycles through more records than
 * the processor's cache holds. */
static inline void
contents_prefetch(const struct kiln_record *record)
{
    enum { LINE_BYTES = 64 };

    if (record->item_capacity * sizeof(*record->items) > LINE_BYTES &&
        record->body_capacity > LINE_BYTES) {
        FTK_PREFETCH(record->items);
        FTK_PREFETCH((const uint8_t *)record->items + LINE_BYTES);
        FTK_PREFETCH(record->body);
        FTK_PREFETCH(record->body + LINE_BYTES);
    }
    if (record->item_count * sizeof(*record->items) > 2 * LINE_BYTES)
        FTK_PREFETCH((const uint8_t *)record->items + 2 * LINE_BYTES);
}

void
kiln_record_clear(kiln_record *record)
{
    if (record != NULL) {
        contents_prefetch(record);
        record->body_bytes = 0;
        record->item_count = 0;
        record->depth = 0;
        record->marked = false;
        record->stored = (struct record_stored){0};
    }
}

/* One store, because records_run.c soon loads these members as one word. */
static inline void
item_kind_set(struct record_item *item, kiln_field field, kiln_type type, uint32_t depth)
{
    static_assert(offsetof(struct record_item, depth) == 5, "the layout of that word");
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    const uint64_t word = field | (uint64_t)type << 32 | (uint64_t)(uint8_t)depth << 40;

    memcpy(item, &word, sizeof(word));
#else
    *item = (struct record_item){.field = field, .type = (uint8_t)type, .depth = (uint8_t)depth};
#endif
}

/* ---- room ------------------------------------------------------------------------------------ */

ftk_status
record_body_room(struct kiln_record *record, size_t body_bytes)
{
    size_t capacity = record->body_capacity != 0 ? record->body_capacity : BODY_CAPACITY_FIRST;
    void *body = record->body;
    ftk_status rc;

    if (body_bytes <= record->body_capacity)
        return FTK_OK;
    if (body_bytes > RECORD_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "record of %zu bytes; the limit is %u", body_bytes,
                        RECORD_BYTES_MAX);
    while (capacity < body_bytes)
        capacity *= 2;
    rc = ftk_realloc(&body, capacity);
    if (rc == FTK_OK) {
        record->body = body;
        record->body_capacity = capacity;
    }
    return rc;
}

ftk_status
record_items_room(struct kiln_record *record, size_t count)
{
    uint32_t capacity = record->item_capacity != 0 ? record->item_capacity : ITEM_CAPACITY_FIRST;
    void *items = record->items;
    ftk_status rc;

    if (count <= record->item_capacity)
        return FTK_OK;
    if (count > RECORD_ITEMS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the record exceeds the limit of %u fields", RECORD_ITEMS_MAX);
    while (capacity < count)
        capacity *= 2;
    rc = ftk_realloc(&items, capacity * sizeof(*record->items));
    if (rc == FTK_OK) {
        record->items = items;
        record->item_capacity = capacity;
    }
    return rc;
}

/* ---- append ---------------------------------------------------------------------------------- */

static uint8_t *
head_put(uint8_t *to, kiln_field field, unsigned length_code)
{
    if (field <= RECORD_FIELD_DIRECT_MAX) {
        *to = (uint8_t)(field << 4 | length_code);
        return to + 1;
    }
    *to = (uint8_t)(RECORD_FIELD_FOLLOWS << 4 | length_code);
    return ftk_varint_put(to + 1, field);
}

static ftk_status
append_refuse(const struct kiln_record *record, kiln_field field, const void *data,
              size_t data_bytes)
{
    if (record == NULL)
        return FTK_FAIL(FTK_INVALID, "record is NULL");
    if (field == 0)
        return FTK_FAIL(FTK_INVALID, "field number 0 is invalid");
    if (data == NULL && data_bytes > 0)
        return FTK_FAIL(FTK_INVALID, "field %u: data is NULL, but its size is %zu", field,
                        data_bytes);
    return FTK_FAIL(FTK_TOOBIG, "field %u: record of %zu bytes and %zu more; the limit is %u",
                    field, record->body_bytes, data_bytes, RECORD_BYTES_MAX);
}

static inline ftk_status
append(struct kiln_record *record, kiln_field field, kiln_type type, const void *data,
       size_t data_bytes)
{
    struct record_item *item;
    uint8_t *to;
    size_t bytes_max; /* of the body with it */
    ftk_status rc;

    if (FTK_UNLIKELY(record == NULL || field == 0 || (data == NULL && data_bytes > 0) ||
                     data_bytes > RECORD_BYTES_MAX - RECORD_ITEM_HEAD_MAX - record->body_bytes ||
                     record->body_bytes > RECORD_BYTES_MAX - RECORD_ITEM_HEAD_MAX))
        return append_refuse(record, field, data, data_bytes);
    bytes_max = record->body_bytes + RECORD_ITEM_HEAD_MAX + data_bytes;
    if (FTK_UNLIKELY(bytes_max > record->body_capacity)) {
        size_t at = (size_t)((uintptr_t)data - (uintptr_t)record->body); /* it may be an item's */
        bool own = record->body != NULL && at < record->body_bytes;
        rc = record_body_room(record, bytes_max);
        if (rc != FTK_OK)
            return rc;
        if (own)
            data = record->body + at;
    }
    if (FTK_UNLIKELY(record->item_count == record->item_capacity)) {
        rc = record_items_room(record, (size_t)record->item_count + 1);
        if (rc != FTK_OK)
            return rc;
    }
    to = record->body + record->body_bytes;
    if (data_bytes <= RECORD_LENGTH_DIRECT_MAX) {
        to = head_put(to, field, (unsigned)data_bytes);
    } else {
        to = head_put(to, field, RECORD_LENGTH_FOLLOWS);
        to = ftk_varint_put(to, data_bytes);
    }
    FTK_ASSERT((size_t)(to - record->body) + data_bytes <= record->body_capacity);
    item = &record->items[record->item_count++];
    item_kind_set(item, field, type, record->depth);
    item->offset = (uint32_t)(to - record->body);
    item->bytes = (uint32_t)data_bytes;
    ftk_short_copy(to, data, data_bytes);
    record->body_bytes = item->offset + data_bytes;
    return FTK_OK;
}

ftk_status
record_append_stored(struct kiln_record *record, struct record_item item, struct ftk_span prefix,
                     struct ftk_span data)
{
    const size_t bytes = prefix.size + data.size;
    const unsigned code = item.boxed                         ? RECORD_LENGTH_GROUP
                          : bytes > RECORD_LENGTH_DIRECT_MAX ? RECORD_LENGTH_FOLLOWS
                                                             : (unsigned)bytes;
    uint8_t *to;
    ftk_status rc;

    if (data.size > RECORD_BYTES_MAX)
        return append_refuse(record, UINT32_MAX, data.bytes, data.size);
    FTK_TRY(record_body_room(record, record->body_bytes + RECORD_ITEM_HEAD_MAX + bytes));
    FTK_TRY(record_items_room(record, (size_t)record->item_count + 1));
    to = head_put(record->body + record->body_bytes, item.field, code);
    if (code >= RECORD_LENGTH_FOLLOWS)
        to = ftk_varint_put(to, bytes);
    ftk_short_copy(to, prefix.bytes, prefix.size);
    ftk_short_copy(to + prefix.size, data.bytes, data.size);
    record->body_bytes = (size_t)(to - record->body) + bytes;
    item.depth = (uint8_t)record->depth;
    item.bytes = (uint32_t)(item.boxed ? data.size : bytes);
    item.offset = (uint32_t)record->body_bytes - item.bytes;
    record->items[record->item_count++] = item;
out:
    return rc;
}

/* The usual item has a head of one byte, and the record has space for it. */
static inline bool
takes_short(const struct kiln_record *record, kiln_field field)
{
    const size_t end_max = RECORD_ITEM_HEAD_MAX + RECORD_LENGTH_DIRECT_MAX;

    return record != NULL && field - 1 < RECORD_FIELD_DIRECT_MAX &&
           record->body_bytes + end_max <= record->body_capacity &&
           record->body_bytes + end_max <= RECORD_BYTES_MAX &&
           record->item_count < record->item_capacity;
}

/* After takes_short.  Returns the place of its payload. */
static inline uint8_t *
append_short(struct kiln_record *record, kiln_field field, kiln_type type, size_t data_bytes)
{
    const size_t at = record->body_bytes;
    uint8_t *to = record->body + at;
    struct record_item *item = &record->items[record->item_count++];

    item_kind_set(item, field, type, record->depth);
    item->offset = (uint32_t)at + 1;
    item->bytes = (uint32_t)data_bytes;
    record->body_bytes = at + 1 + data_bytes;
    return head_put(to, field, (unsigned)data_bytes);
}

FTK_NOINLINE ftk_status
append_text(struct kiln_record *record, kiln_field field, const char *text, size_t text_size)
{
    size_t good;

    if (FTK_LIKELY(text != NULL) && FTK_UNLIKELY(!record_utf8_is_ascii(text, text_size))) {
        good = record_utf8_check(text, text_size);
        if (good != text_size)
            return FTK_FAIL(FTK_INVALID, "field %u: invalid UTF-8 at byte %zu of the text", field,
                            good);
    }
    return append(record, field, KILN_TEXT, text, text_size);
}

kiln_status
kiln_record_text(kiln_record *record, kiln_field field, const char *text, size_t text_size)
{
    if (text_size - 4 <= RECORD_LENGTH_DIRECT_MAX - 4 && text != NULL &&
        takes_short(record, field)) {
        const struct ftk_quad quad = ftk_quad_get(text, text_size);

        if (((quad.words[0] | quad.words[1] | quad.words[2] | quad.words[3]) & 0x80808080) == 0) {
            ftk_quad_put(append_short(record, field, KILN_TEXT, text_size), quad, text_size);
            return KILN_OK;
        }
    }
    return append_text(record, field, text, text_size);
}

kiln_status
kiln_record_bytes(kiln_record *record, kiln_field field, const void *data, size_t data_size)
{
    return append(record, field, KILN_BYTES, data, data_size);
}

FTK_NOINLINE ftk_status
append_word(struct kiln_record *record, kiln_field field, kiln_type type, uint64_t word,
            size_t data_bytes)
{
    uint8_t data[8];

    ftk_put_le64(data, word);
    return append(record, field, type, data, data_bytes);
}

/* The payload is the word in little-endian order, without the zero bytes at its end. */
static inline ftk_status
append_number(struct kiln_record *record, kiln_field field, kiln_type type, uint64_t word)
{
    const size_t data_bytes = (71u - (unsigned)__builtin_clzll(word | 1)) / 8 - (word == 0);

    if (!takes_short(record, field))
        return append_word(record, field, type, word, data_bytes);
    ftk_put_le64(append_short(record, field, type, data_bytes), word);
    return FTK_OK;
}

static inline ftk_status
append_int(struct kiln_record *record, kiln_field field, kiln_type type, int64_t value)
{
    return append_number(record, field, type, (uint64_t)value << 1 ^ (value < 0 ? UINT64_MAX : 0));
}

kiln_status
kiln_record_int(kiln_record *record, kiln_field field, int64_t value)
{
    return append_int(record, field, KILN_INT, value);
}

kiln_status
kiln_record_datetime(kiln_record *record, kiln_field field, int64_t microseconds)
{
    return append_int(record, field, KILN_DATETIME, microseconds);
}

kiln_status
kiln_record_double(kiln_record *record, kiln_field field, double value)
{
    uint64_t bits;

    memcpy(&bits, &value, sizeof(bits));
    return append_number(record, field, KILN_DOUBLE, __builtin_bswap64(bits));
}

kiln_status
kiln_record_bool(kiln_record *record, kiln_field field, bool value)
{
    return append_number(record, field, KILN_BOOL, value);
}

kiln_status
kiln_record_group_begin(kiln_record *record, kiln_field field)
{
    uint32_t index;
    ftk_status rc;

    if (record == NULL)
        return FTK_FAIL(FTK_INVALID, "record is NULL");
    if (record->depth == KILN_RECORD_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "field %u: groups nest deeper than %d", field,
                        KILN_RECORD_DEPTH_MAX);
    rc = append(record, field, KILN_GROUP, NULL, 0);
    if (rc != FTK_OK)
        return rc;
    index = record->item_count - 1;
    FTK_ASSERT(record->items[index].offset == record->body_bytes); /* the header is the last */
    /* The header is there with length code 0 (append wrote no payload). */
    record->body[record->items[index].offset - 1 -
                 (field > RECORD_FIELD_DIRECT_MAX ? ftk_varint_size(field) : 0)] |=
        RECORD_LENGTH_GROUP;
    record->open[record->depth++] = index;
    return KILN_OK;
}

kiln_status
kiln_record_group_end(kiln_record *record)
{
    struct record_item *group;
    size_t length_bytes;
    uint8_t *first;
    ftk_status rc;

    if (record == NULL)
        return FTK_FAIL(FTK_INVALID, "record is NULL");
    if (record->depth == 0)
        return FTK_FAIL(FTK_STATE, "no group is open");
    FTK_ASSERT(record->open[record->depth - 1] < record->item_count);
    group = &record->items[record->open[record->depth - 1]];
    FTK_ASSERT(group->type == KILN_GROUP && group->offset <= record->body_bytes);
    group->bytes = (uint32_t)(record->body_bytes - group->offset);
    length_bytes = ftk_varint_size(group->bytes);
    rc = record_body_room(record, record->body_bytes + length_bytes);
    if (rc != FTK_OK)
        return rc;
    first = record->body + group->offset;
    memmove(first + length_bytes, first, group->bytes);
    ftk_varint_put(first, group->bytes);
    record->body_bytes += length_bytes;
    for (struct record_item *item = group; item < record->items + record->item_count; item++)
        item->offset += (uint32_t)length_bytes;
    record->depth--;
    return KILN_OK;
}

/* ---- values, walk ---------------------------------------------------------------------------- */

int64_t
record_item_int(const struct kiln_record *record, const struct record_item *item)
{
    const uint8_t *from = record->body + item->offset;
    uint64_t zigzag = 0;

    FTK_DEBUG_ASSERT(item->bytes <= 8 && item->offset + item->bytes <= record->body_bytes);
    for (uint32_t i = item->bytes; i-- > 0;)
        zigzag = zigzag << 8 | from[i];
    return (int64_t)(zigzag >> 1 ^ (0 - (zigzag & 1)));
}

double
record_item_double(const struct kiln_record *record, const struct record_item *item)
{
    const uint8_t *from = record->body + item->offset;
    uint64_t bits = 0;
    double value;

    FTK_DEBUG_ASSERT(item->bytes <= 8 && item->offset + item->bytes <= record->body_bytes);
    for (uint32_t i = 0; i < 8; i++)
        bits = bits << 8 | (i < item->bytes ? from[i] : 0);
    memcpy(&value, &bits, sizeof(value));
    return value;
}

static inline void
item_fill(const struct kiln_record *record, const struct record_item *item, kiln_item *item_out)
{
    *item_out = (kiln_item){0};
    item_out->field = item->field;
    item_out->type = (kiln_type)item->type;
    item_out->depth = item->depth;
    switch (item->type) {
    case KILN_TEXT:
    case KILN_BYTES:
        item_out->data.data = record->body + item->offset;
        item_out->data.size = item->bytes;
        break;
    case KILN_INT:
    case KILN_DATETIME: item_out->integer = record_item_int(record, item); break;
    case KILN_BOOL: item_out->integer = item->bytes; break;
    case KILN_DOUBLE: item_out->real = record_item_double(record, item); break;
    default: break;
    }
}

void
record_item_value(const struct kiln_record *record, const struct record_item *item,
                  kiln_item *item_out)
{
    item_fill(record, item, item_out);
    if (FTK_UNLIKELY(item->field == 0)) {
        uint32_t number = (uint32_t)(item - record->items);
        struct ftk_span text = record_mark_text(record, number);

        item_out->field = record_item_owner(record, number);
        item_out->integer = record_item_mark(record, number);
        item_out->data = (kiln_slice){text.bytes, text.size};
    }
}

void
kiln_walk_begin(kiln_walk *walk, const kiln_record *record)
{
    if (record != NULL)
        contents_prefetch(record);
    if (walk != NULL) {
        walk->record = record;
        walk->position = 0;
        walk->depth = 0;
    }
}

kiln_status
kiln_walk_next(kiln_walk *walk, kiln_item *item_out)
{
    const struct record_item *item;

    if (item_out != NULL)
        *item_out = (kiln_item){0};
    if (walk == NULL || item_out == NULL || walk->record == NULL)
        return FTK_FAIL(FTK_INVALID, "walk, its record or item_out is NULL");
    do {
        if (walk->position >= walk->record->item_count)
            return FTK_ANSWER(FTK_NOTFOUND, "no further item");
        item = &walk->record->items[walk->position++];
    } while (FTK_UNLIKELY(item->field == 0));
    item_fill(walk->record, item, item_out);
    walk->depth = item_out->depth;
    return KILN_OK;
}

kiln_status
kiln_record_find(const kiln_record *record, kiln_field field, uint32_t nth, kiln_item *item_out)
{
    const struct record_item *item;

    if (item_out != NULL)
        *item_out = (kiln_item){0};
    if (record == NULL || item_out == NULL)
        return FTK_FAIL(FTK_INVALID, "record or item_out is NULL");
    for (uint32_t i = 0; i < record->item_count && field != 0; i++) {
        item = &record->items[i];
        if (item->field == field && item->depth == 0 && nth-- == 0) {
            item_fill(record, item, item_out);
            return KILN_OK;
        }
    }
    return FTK_ANSWER(FTK_NOTFOUND, "the record has no such field");
}

/* ---- decode ---------------------------------------------------------------------------------- */

/* A varint in its shortest form, at most 32 bits. */
static const uint8_t *
number_get(const uint8_t *from, const uint8_t *end, uint32_t least, uint32_t *number_out)
{
    const uint8_t *after;
    uint64_t number;

    after = ftk_varint_get(from, end, &number);
    if (after == NULL || number > UINT32_MAX || number < least ||
        (after - from > 1 && after[-1] == 0))
        return NULL;
    *number_out = (uint32_t)number;
    return after;
}

/* The header of the item at `from`: field, payload size, group or not. */
static inline const uint8_t *
head_get(const uint8_t *from, const uint8_t *end, struct record_item *item, bool *group_out)
{
    unsigned field_code = *from >> 4;
    unsigned length_code = *from & 15;

    from++;
    item->field = field_code;
    if (field_code == 0 &&
        (length_code < RECORD_MARK_HEAD_BYTES || length_code == RECORD_LENGTH_GROUP))
        return NULL;
    if (field_code == RECORD_FIELD_FOLLOWS)
        from = number_get(from, end, RECORD_FIELD_FOLLOWS, &item->field);
    item->bytes = length_code;
    *group_out = length_code == RECORD_LENGTH_GROUP;
    if (from != NULL && length_code >= RECORD_LENGTH_FOLLOWS)
        from = number_get(from, end, *group_out ? 0 : RECORD_LENGTH_FOLLOWS, &item->bytes);
    if (from == NULL || item->bytes > (size_t)(end - from))
        return NULL;
    return from;
}

const uint8_t *
record_head_get(const uint8_t *from, const uint8_t *end, struct record_item *item, bool *group_out)
{
    return head_get(from, end, item, group_out);
}

/* Does the payload fit the type? */
FTK_INLINE bool
payload_is_good(const uint8_t *payload, uint32_t bytes, unsigned type, bool group)
{
    switch (type) {
    case KILN_TEXT:
    case KILN_BYTES: return !group;
    case KILN_INT:
    case KILN_DATETIME:
    case KILN_DOUBLE: return !group && bytes <= 8 && (bytes == 0 || payload[bytes - 1] != 0);
    case KILN_BOOL: return !group && (bytes == 0 || (bytes == 1 && payload[0] == 1));
    case KILN_GROUP: return group;
    default: return false;
    }
}

static ftk_status
decode_fail(struct kiln_record *record, size_t offset, const char *what, uint32_t field)
{
    kiln_record_clear(record);
    return FTK_FAIL(FTK_CORRUPT, "record body, byte %zu: %s (field %u)", offset, what, field);
}

bool
record_field_is_dropped(const struct record_types *types, uint32_t field)
{
    uint32_t low = 0, high = types->dropped_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (types->dropped[middle] < field)
            low = middle + 1;
        else
            high = middle;
    }
    return low < types->dropped_count && types->dropped[low] == field;
}

/* Take the items of dropped fields out of well-formed items, in place.  Returns what is left. */
static size_t
items_prune(uint8_t *items, size_t bytes, const struct record_types *types)
{
    uint8_t *to = items, *payload;
    struct record_item item;
    bool group;

    for (uint8_t *from = items; from < items + bytes; from = payload + item.bytes) {
        const uint8_t *behind = head_get(from, items + bytes, &item, &group);
        size_t head_bytes, left;

        FTK_ASSERT(behind != NULL && to <= from);
        head_bytes = (size_t)(behind - from);
        payload = from + head_bytes;
        if (record_field_is_dropped(types,
                                    item.field != 0 ? item.field : ftk_get_le32(payload + 1)))
            continue;
        group = group && !record_is_box(payload, item.bytes);
        left = group ? items_prune(payload, item.bytes, types) : item.bytes;
        memmove(to, from, head_bytes);
        to += head_bytes;
        if (group) /* its length ends the head, and has not grown */
            to = ftk_varint_put(to - ftk_varint_size(item.bytes), left);
        memmove(to, payload, left);
        to += left;
    }
    return (size_t)(to - items);
}

/*
 * Complete an item whose type is not that of its field: a mark, an occurrence of a KILN_ANY field,
 * or any item if there is no dictionary.  item->offset is that of its content.
 *
 * errors: FTK_NOTFOUND (its field is dropped), FTK_CORRUPT.
 */
FTK_NOINLINE ftk_status
unusual_decode(struct kiln_record *record, const struct record_types *types,
               struct record_item *item, bool group)
{
    const uint8_t *content = record->body + item->offset;
    const uint32_t field = item->field != 0 ? item->field : ftk_get_le32(content + 1);
    const unsigned type = types != NULL && field < types->count ? types->types[field] : 0;
    bool good;

    if (types != NULL && field != 0 && type == 0)
        return record_field_is_dropped(types, field)
                   ? FTK_ANSWER(FTK_NOTFOUND, "a dropped field")
                   : decode_fail(record, item->offset, "not in the dictionary", field);
    if (item->field == 0) {
        item->type = KILN_MARK;
        record->marked = true;
        good = content[0] >= KILN_MARK_OPEN && content[0] <= KILN_MARK_LITERAL &&
               (content[0] >= KILN_MARK_KEY || item->bytes == RECORD_MARK_HEAD_BYTES);
    } else if (types != NULL && type != KILN_ANY) {
        good = false;
    } else if (group && record_is_box(content, item->bytes)) {
        item->type = content[1];
        item->boxed = 1;
        item->offset += RECORD_BOX_BYTES;
        item->bytes -= RECORD_BOX_BYTES;
        good = payload_is_good(content + RECORD_BOX_BYTES, item->bytes, item->type, false);
    } else {
        item->type = group ? KILN_GROUP : types != NULL ? types->bases[field] : 0;
        good = types == NULL || payload_is_good(content, item->bytes, item->type, group);
    }
    return good ? FTK_OK
                : decode_fail(record, item->offset, "payload does not match the type", field);
}

/* The answer "not found" says that it has an item of a dropped field. */
static ftk_status
items_decode(struct kiln_record *record, const struct record_types *types, size_t body_bytes)
{
    const uint8_t *body = record->body;
    const uint8_t *from = body;
    const uint8_t *end = body_bytes == 0 ? body : body + body_bytes;
    const uint8_t *ends[KILN_RECORD_DEPTH_MAX + 1]; /* of the body, and of the open groups */
    struct record_item *item;
    uint32_t depth = 0;
    bool group;
    ftk_status rc;

    FTK_ASSERT(body_bytes <= record->body_capacity && body_bytes <= RECORD_BYTES_MAX);
    kiln_record_clear(record);
    if (body_bytes == 0) /* there may be no body at all */
        return FTK_OK;
    ends[0] = end;
    for (;;) {
        for (; from == end && depth > 0; depth--)
            end = ends[depth - 1];
        if (from == end)
            break;
        if (FTK_UNLIKELY(record->item_count == record->item_capacity)) {
            rc = record_items_room(record, (size_t)record->item_count + 1);
            if (rc != FTK_OK) {
                kiln_record_clear(record);
                return rc;
            }
        }
        item = &record->items[record->item_count];
        item->depth = (uint8_t)depth;
        item->boxed = item->reserved = 0;
        item->offset = (uint32_t)(from - body);
        from = head_get(from, end, item, &group);
        if (from == NULL)
            return decode_fail(record, item->offset, "malformed item", item->field);
        item->offset = (uint32_t)(from - body);
        item->type = types != NULL && item->field < types->count ? types->types[item->field] : 0;
        if (FTK_UNLIKELY(!payload_is_good(from, item->bytes, item->type, group))) {
            rc = unusual_decode(record, types, item, group);
            if (rc != FTK_OK)
                return rc;
            from = body + item->offset;
            group = item->type == KILN_GROUP;
        }
        record->item_count++;
        if (group) {
            if (depth == KILN_RECORD_DEPTH_MAX)
                return decode_fail(record, item->offset, "groups nest too deep", item->field);
            ends[++depth] = end = from + item->bytes;
        } else {
            from += item->bytes;
        }
    }
    FTK_ASSERT(from == body + body_bytes && depth == 0);
    record->body_bytes = body_bytes;
    return FTK_OK;
}

ftk_status
record_decode_in_place(struct kiln_record *record, const struct record_types *types,
                       size_t body_bytes)
{
    ftk_status rc = items_decode(record, types, body_bytes);

    if (FTK_LIKELY(rc != FTK_NOTFOUND))
        return rc;
    FTK_TRY(items_decode(record, NULL, body_bytes)); /* well-formed, and not nested too deep */
    FTK_TRY(items_decode(record, types, items_prune(record->body, body_bytes, types)));
    record->stored.pruned = true;
out:
    FTK_ASSERT(rc != FTK_NOTFOUND);
    return rc;
}

ftk_status
record_decode(struct kiln_record *record, const struct record_types *types, const void *body,
              size_t body_bytes)
{
    ftk_status rc;

    kiln_record_clear(record);
    rc = record_body_room(record, body_bytes);
    if (rc != FTK_OK)
        return rc;
    if (body_bytes > 0 && body != record->body)
        memmove(record->body, body, body_bytes);
    return record_decode_in_place(record, types, body_bytes);
}

ftk_status
record_check_texts(const struct kiln_record *record)
{
    const struct record_item *item;
    size_t good;

    for (uint32_t i = 0; i < record->item_count; i++) {
        size_t head = record->items[i].field == 0 ? RECORD_MARK_HEAD_BYTES : 0;

        item = &record->items[i];
        if (item->type != KILN_TEXT && item->type != KILN_MARK)
            continue;
        good = head + record_utf8_check(record->body + item->offset + head, item->bytes - head);
        if (good != item->bytes)
            return FTK_FAIL(FTK_CORRUPT, "record body, byte %zu: invalid UTF-8 (field %u)",
                            item->offset + good, item->field);
    }
    return FTK_OK;
}
