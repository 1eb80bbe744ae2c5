/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_foreign.c -- see engine/query/query_foreign.h. */
#include "engine/query/query_foreign.h"

#include <inttypes.h>
#include <stdio.h>

#include "engine/query/query_nan.h"
#include "engine/query/query_record.h"
#include "engine/records/search/index_range.h"
#include "ftk/datetime.h"
#include "internal/kiln_foreign_values.h"
#include "internal/kiln_frontend.h"

enum { INSTANT_BYTES_MIN = 17, INSTANT_BYTES_MAX = 26, INSTANT_BUFFER_BYTES = 80 };

/* Some of the foreign types, as the first bytes of their keys.  None: first > last. */
struct types {
    uint8_t first, last;
};

static const struct types no_types = {KEYCODE_ANY_GROUP, KEYCODE_ANY_BYTES};
static const struct types all_types = {KEYCODE_ANY_BOOL, KEYCODE_ANY_GROUP};

void
kiln_query_show(kiln_query *query, kiln_field field)
{
    const uint32_t number = field < query->root_count ? query->roots[field] : 0;
    struct query_slot *slot = &query->slots[number];

    FTK_ASSERT(query->indexes == NULL);
    if (slot->column != KILN_ANY || slot->is_shown)
        return;
    slot->is_shown = true;
    slot->next_shown = query->first_shown;
    query->first_shown = number;
}

bool
kiln_txn_has_older_replica(const kiln_txn *txn)
{
    return extension_may_have_older_replica(txn);
}

/* ---- twins ----------------------------------------------------------------------------------- */

/* The text of sql/sql_time.h.  Returns its size. */
static int
instant_write(int64_t instant, char text_out[INSTANT_BUFFER_BYTES])
{
    const int fraction = (int)((instant % 1000000 + 1000000) % 1000000);
    struct tm civil;

    ftk_utc_civil(instant / 1000000 - (instant % 1000000 < 0), &civil);
    const int year = civil.tm_year + 1900;

    if (year < 0 || year > 9999)
        return snprintf(text_out, INSTANT_BUFFER_BYTES, "%" PRId64, instant);
    const int size = snprintf(text_out, INSTANT_BUFFER_BYTES, "%04d-%02d-%02d %02d:%02d:%02d.%06d",
                              year, civil.tm_mon + 1, civil.tm_mday, civil.tm_hour, civil.tm_min,
                              civil.tm_sec, fraction);

    return fraction != 0 ? size : size - (int)strlen(".000000");
}

static ftk_status
instant_replace(struct kiln_query *query, struct query_cell *cell)
{
    const int64_t instant = (int64_t)query_payload_number(KILN_DATETIME, cell->at, cell->size);
    char *text;
    const ftk_status rc = query_arena_alloc(&query->twins, INSTANT_BUFFER_BYTES, (void **)&text);

    if (rc == FTK_OK)
        *cell = (struct query_cell){(const uint8_t *)text, (uint32_t)instant_write(instant, text),
                                    cell->count, KILN_TEXT};
    return rc;
}

/* Copy one top-level field of the current record.  Its marks stay, except for that of its key. */
static ftk_status
field_read(struct kiln_query *query, kiln_field field, struct kiln_record *record_out)
{
    struct kiln_record whole;
    kiln_item *items;
    size_t count = 0, kept = 0;
    bool is_inside = false, after_key = false;
    ftk_status rc;

    record_init(&whole);
    FTK_TRY(kiln_record_get_fields(query->txn, query->options.container, ftk_get_le64(query->id),
                                   &field, 1, &whole));
    FTK_TRY(QUERY_NEW(&query->twins, &items, whole.item_count + 1));
    FTK_TRY(kiln_record_items_marked(&whole, items, whole.item_count + 1, &count));
    for (size_t i = 0; i < count; i++) {
        if (items[i].depth == 0) {
            const int64_t mark = items[i].type == KILN_MARK ? items[i].integer : 0;

            after_key = mark == KILN_MARK_KEY || (after_key && mark == KILN_MARK_LITERAL);
            is_inside = items[i].field == field && !after_key;
        }
        if (is_inside)
            items[kept++] = items[i];
    }
    rc = kiln_record_append(record_out, items, kept);
out:
    record_release(&whole);
    return rc;
}

/* The field is written as a record, {"name":VALUE}, from which the value is then cut. */
static ftk_status
object_replace(struct kiln_query *query, kiln_field field, struct query_cell *cell)
{
    struct kiln_record record;
    size_t size = 0, start = 2;
    char *json = NULL;
    ftk_status rc;

    record_init(&record);
    FTK_TRY(field_read(query, field, &record));
    rc = kiln_record_to_json(query->txn, &record, 0, NULL, 0, &size);
    FTK_TRY(rc == FTK_TRUNCATED ? FTK_OK : rc);
    if (size > UINT32_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "query: the text of an object exceeds the limit of 4 GiB"));
    FTK_TRY(query_arena_alloc(&query->twins, size + 1, (void **)&json));
    FTK_TRY(kiln_record_to_json(query->txn, &record, 0, json, size + 1, &size));
    while (start < size && json[start] != '"')
        start += json[start] == '\\' ? 2 : 1;
    start += strlen("\":");
    if (start < size) /* a writer may have changed the record since its entry was read */
        *cell = (struct query_cell){(const uint8_t *)json + start, (uint32_t)(size - 1 - start),
                                    cell->count, KILN_TEXT};
out:
    extension_enter(query->txn); /* the public calls have left the records layer */
    record_release(&record);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

void
query_twins_make(struct kiln_query *query)
{
    static const uint8_t one[] = {1 << 1}; /* as a record stores it */

    query_arena_reset(&query->twins);
    for (uint32_t slot = query->first_shown; slot != 0; slot = query->slots[slot].next_shown) {
        struct query_cell *cell = &query->cells[slot];

        if (cell->count == 0 || query->twin_status != FTK_OK)
            continue;
        if (cell->type == KILN_BOOL)
            *cell = (struct query_cell){one, cell->size != 0, cell->count, KILN_INT};
        else if (cell->type == KILN_DATETIME)
            query->twin_status = instant_replace(query, cell);
        else if (cell->type == KILN_GROUP)
            query->twin_status = object_replace(query, query->slots[slot].field, cell);
    }
}

static bool
may_be_instant(const char *text, uint32_t size)
{
    if (size < INSTANT_BYTES_MIN || size > INSTANT_BYTES_MAX)
        return false;
    for (uint32_t i = 0; i < size; i++)
        if (text[i] == '\0' || strchr("0123456789-:. ", text[i]) == NULL)
            return false;
    return true;
}

/* The first byte of the key of the foreign value whose twin this may be; 0: there is none. */
static uint8_t
foreign_type_of(const kiln_datum *value)
{
    const char *text = value->data;

    switch (value->type) {
    case KILN_INT: return value->integer == 0 || value->integer == 1 ? KEYCODE_ANY_BOOL : 0;
    case KILN_DOUBLE: return value->real == 0 || value->real == 1 ? KEYCODE_ANY_BOOL : 0;
    case KILN_TEXT:
        if (value->size > 0 && (text[0] == '{' || text[0] == '[')) /* several objects */
            return KEYCODE_ANY_GROUP;
        return may_be_instant(text, value->size) ? KEYCODE_ANY_DATETIME : 0;
    default: return 0;
    }
}

bool
kiln_datum_may_be_twin(const kiln_datum *value)
{
    return foreign_type_of(value) != 0;
}

/* The foreign types whose twins may satisfy a condition.  A search of words takes only texts. */
static struct types
types_of(const struct query_cond *cond)
{
    const bool has_points = cond->op == KILN_OP_EQ || cond->op == KILN_OP_IN;
    struct types types = no_types;

    if (cond->needs_missing || cond->op == KILN_OP_EXISTS || cond->collation == KILN_WORDS)
        return no_types;
    if (!has_points || cond->collation != 0 || cond->test != TEST_VALUES)
        return all_types;
    for (uint32_t i = 0; i < cond->count; i++) {
        const uint8_t type = foreign_type_of(&cond->values[i]);

        if (type != 0 && type < types.first)
            types.first = type;
        if (type > types.last)
            types.last = type;
    }
    return types;
}

bool
query_cond_may_find_twin(const struct query_cond *cond)
{
    const struct types types = types_of(cond);

    return types.first <= types.last;
}

/* ---- the mark -------------------------------------------------------------------------------- */

/* SQL changes the dictionary whenever it marks a table. */
static ftk_status
mark_read(const struct kiln_query *query, bool *is_marked_out)
{
    static const char objects[] = "kiln.schema", mark[] = " strict";
    char key[sizeof("table/") + KILN_NAME_MAX];
    const size_t size = (size_t)snprintf(key, sizeof(key), "table/%s", query->container->name);
    struct extension_peek peek;
    kiln_coll coll;
    ftk_status rc;

    *is_marked_out = false;
    for (char *at = key; *at != '\0'; at++)
        if (*at >= 'A' && *at <= 'Z')
            *at += 'a' - 'A';
    FTK_TRY(coll_open_internal(query->txn, objects, strlen(objects), 0, &coll));
    FTK_TRY(extension_peek(query->txn, coll, (kiln_slice){key, size}, &peek));
    const char *value = peek.value.data;
    const size_t first_bytes = peek.value.size > 0 ? strnlen(value, peek.value.size) : 0;

    *is_marked_out = first_bytes > strlen(mark) &&
                     memcmp(value + first_bytes - strlen(mark), mark, strlen(mark)) == 0;
    extension_peek_end(query->txn, &peek);
out:
    return rc == FTK_NOTFOUND || rc == FTK_TOOBIG ? FTK_OK : rc;
}

ftk_status
query_foreign_parts_mark(struct kiln_query *query)
{
    bool is_marked = true;
    ftk_status rc = FTK_OK;

    if (query->first_shown != 0 && query->index_count > 0)
        rc = mark_read(query, &is_marked);
    query->may_have_foreign = !is_marked;
    for (uint32_t i = 0; i < query->index_count && !is_marked; i++) {
        struct query_index *index = &query->indexes[i];

        for (uint32_t p = 0; p < index->index->part_count; p++)
            index->foreign_parts |= (uint32_t)query->slots[index->slots[p]].is_shown << p;
    }
    return rc;
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* Has the part one of the types in an entry that begins with `prefix`? */
static ftk_status
types_find(struct kiln_query *query, struct query_index *index, uint32_t part,
           struct ftk_span prefix, struct types types, bool *found_out)
{
    kiln_slice entry;
    kiln_key key;
    ftk_status rc;

    FTK_ASSERT(index->index->parts[part].type == KILN_ANY);
    *found_out = false;
    if ((index->index->parts[part].flags & KILN_DESCENDING) != 0)
        types = (struct types){(uint8_t)~types.last, (uint8_t)~types.first};
    index_key_set(&key, prefix.size > 0 ? prefix.bytes : (const void *)"", prefix.size);
    key.data[key.size++] = types.first;
    FTK_TRY(query_cursor_open(query, &index->cursor, index->index->coll));
    index->cursor.stepping = false;
    FTK_TRY(kiln_cursor_seek(index->cursor.handle, key.data, key.size));
    FTK_TRY(kiln_cursor_item(index->cursor.handle, &entry, NULL));
    *found_out = entry.size > prefix.size && memcmp(entry.data, key.data, prefix.size) == 0 &&
                 ((const uint8_t *)entry.data)[prefix.size] <= types.last;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
any_type_find(struct kiln_query *query, struct query_index *index, uint32_t part,
              struct ftk_span prefix, bool *found_out)
{
    return types_find(query, index, part, prefix, all_types, found_out);
}

static bool
is_ordered_by(const struct kiln_query *query, uint32_t slot)
{
    for (uint32_t i = 0; i < query->scan_order.count; i++)
        if (query->scan_order.at[i].slot == slot)
            return true;
    return false;
}

/* The foreign types that would put entries of a part in the wrong place. */
static struct types
types_feared(const struct kiln_query *query, const struct query_range *range, bool has_bound,
             uint32_t part)
{
    if (part < range->fixed)
        return types_of(range->conds[part]);
    if (part == range->fixed && has_bound)
        return all_types;
    return is_ordered_by(query, range->index->slots[part]) ? all_types : no_types;
}

static ftk_status
part_search(struct kiln_query *query, const struct query_range *range, uint32_t part,
            struct types types, bool *found_out)
{
    struct query_later later = {any_type_find, range->index, part, QUERY_LATER_SEEKS_MAX};
    struct ftk_span last = {0};
    ftk_status rc = FTK_OK;

    *found_out = false;
    for (uint32_t i = 0; i < range->span_count && !*found_out; i++) {
        const struct query_span *span = &range->spans[i];

        if (ftk_bytes_compare(span->start.bytes, span->start.size, span->end.bytes,
                              span->end.size) >= 0)
            continue;
        if (part > range->fixed) {
            FTK_TRY(query_later_find(query, &later, span, found_out));
            continue;
        }
        const struct ftk_span prefix = {
            span->start.bytes, query_parts_measure(range->index->index, part, span->start)};

        FTK_ASSERT(prefix.size <= span->fixed_bytes && (prefix.size > 0 || part == 0));
        if (last.bytes == NULL ||
            ftk_bytes_compare(prefix.bytes, prefix.size, last.bytes, last.size) != 0)
            FTK_TRY(types_find(query, range->index, part, prefix, types, found_out));
        last = prefix;
    }
out:
    return rc;
}

ftk_status
query_foreign_range_search(struct kiln_query *query, struct query_range *range, bool has_bound,
                           uint32_t *parts_out)
{
    ftk_status rc = FTK_OK;

    *parts_out = 0;
    for (uint32_t left = range->index->foreign_parts & ~range->foreign;
         left != 0 && range->spans != NULL; left &= left - 1) {
        const uint32_t part = (uint32_t)__builtin_ctz(left);
        const struct types types = types_feared(query, range, has_bound, part);
        bool found = true;

        if (types.first > types.last)
            continue;
        range->was_searched = true;
        if (part <= range->fixed || query->scan_order.count > 1) /* else it gives no order anyway */
            FTK_TRY(part_search(query, range, part, types, &found));
        *parts_out |= (uint32_t)found << part;
    }
out:
    return rc;
}
