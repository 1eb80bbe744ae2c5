/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/columns/columns_convert.c -- see columns_convert.h. */
#include "engine/records/columns/columns_convert.h"

#include <string.h>

#include "engine/records/json/json_literal.h"
#include "ftk/json_shape.h"
#include "kiln_expiry.h"

enum { TEXT_BYTES = 48 };

struct conversion {
    const struct column_change *changes;
    kiln_expiry_info expiry;
    struct kiln_record old, record;
    struct ftk_buffer items;
    size_t changed; /* values of that record */
};

/* The standard text is 2025-01-31T13:05:00.250000Z. */
static size_t
time_respell(char *text, size_t size, unsigned origin)
{
    char *clock = memchr(text, 'T', size);

    if (clock == NULL)
        return size;
    size -= size > 8 && memcmp(text + size - 8, ".000000Z", 8) == 0 ? 8 : 1;
    if (origin == KILN_ORIGIN_DATE && strncmp(clock, "T00:00:00", 9) == 0 &&
        clock + 9 == text + size)
        return (size_t)(clock - text);
    if (origin == KILN_ORIGIN_ISO_UTC)
        text[size++] = 'Z';
    else if (origin != KILN_ORIGIN_ISO)
        *clock = ' ';
    return size;
}

/* `literal` is how a document wrote the value, or NULL.  False: it has no such form. */
static bool
value_convert(const struct conversion *conversion, const kiln_item *literal, char text[TEXT_BYTES],
              kiln_item *item)
{
    const struct column_change *change = &conversion->changes[item->field];
    const kiln_type type = change->type == KILN_ANY ? KILN_TEXT : change->type;
    const bool is_typed = change->origin == KILN_ORIGIN_NONE ||
                          change->origin == KILN_ORIGIN_EMPTY; /* a program has written it */
    const bool forced = (change->flags & KILN_COLUMN_DECLARED) != 0;
    size_t size;

    if (type == KILN_DOUBLE && item->type == KILN_INT) {
        item->real = (double)item->integer;
        item->type = type;
        return forced || (item->real < 0x1p63 && (int64_t)item->real == item->integer);
    }
    if (type != KILN_TEXT || item->type == KILN_GROUP || item->type == KILN_BYTES ||
        (is_typed && !forced && literal == NULL) || (item->type == KILN_DOUBLE && !forced) ||
        kiln_item_to_text(item, text, TEXT_BYTES, &size) != KILN_OK)
        return false;
    if (item->type == KILN_DATETIME && change->origin != KILN_ORIGIN_LITERAL)
        size = time_respell(text, size, change->origin);
    const kiln_slice data = literal != NULL ? literal->data : (kiln_slice){text, size};

    /* Only a text that begins with YYYY-MM-DD expires. */
    if (item->field == conversion->expiry.field && item->depth == 0 && data.size > 0 &&
        (item->type != KILN_DATETIME || data.size < 10 || ((const char *)data.data)[4] != '-'))
        return change->type == KILN_ANY;
    item->data = data;
    item->type = type;
    return true;
}

/* Quoted empty cells are no values, unless their column turns out to be text. */
static bool
is_dropped(const struct column_change *change, const kiln_item *item)
{
    return change->origin == KILN_ORIGIN_EMPTY && item->type == KILN_TEXT && item->data.size == 0 &&
           change->type != KILN_TEXT;
}

/* A double that was given as an integer becomes that again.  Returns whether that makes its
 * literal unnecessary. */
static bool
integer_restore(struct conversion *conversion, kiln_slice literal, kiln_item *item)
{
    const struct ftk_text digits = {literal.data, literal.size};

    if (!json_literal_integer(digits, item))
        return false;
    conversion->changed++;
    return !ftk_json_number_needs_literal(digits);
}

/* An integer of a document, a frame or a program comes back as it was given. */
static ftk_status
integer_keep(struct conversion *conversion, const kiln_item *old)
{
    const struct column_change *change = &conversion->changes[old->field];
    char text[TEXT_BYTES];
    size_t size;

    if (old->type != KILN_INT || change->type != KILN_DOUBLE ||
        (change->origin != KILN_ORIGIN_TYPED && change->origin != KILN_ORIGIN_NONE) ||
        (change->flags & KILN_COLUMN_DECLARED) != 0)
        return FTK_OK;
    (void)kiln_item_to_text(old, text, sizeof(text), &size); /* a number fits */
    return record_mark_append(&conversion->record, KILN_MARK_LITERAL, old->field,
                              (kiln_slice){text, size});
}

/* From conversion->old to conversion->record. */
static ftk_status
record_convert(struct conversion *conversion, uint64_t id)
{
    size_t count = conversion->old.item_count;
    kiln_item *items = (void *)ftk_buffer_reserve(&conversion->items, (count + 1) * sizeof(*items));
    char text[TEXT_BYTES];
    unsigned types = 0;
    ftk_status rc;

    conversion->changed = 0;
    for (uint32_t i = 0; i < count; i++)
        types |= conversion->changes[record_item_owner(&conversion->old, i)].type;
    if (types == 0)
        return FTK_OK;
    FTK_TRY(ftk_buffer_status(&conversion->items));
    FTK_TRY(kiln_record_items_marked(&conversion->old, items, count, &count));
    kiln_record_clear(&conversion->record);
    for (size_t i = 0; i < count; i++) {
        kiln_item item = items[i];
        const bool spelled = i + 1 < count && items[i + 1].type == KILN_MARK &&
                             items[i + 1].integer == KILN_MARK_LITERAL;
        const struct column_change *change = &conversion->changes[item.field];

        if (item.depth > 0 && (change->flags & KILN_COLUMN_TOP) != 0)
            change = &conversion->changes[0]; /* which is none */
        if (is_dropped(change, &item)) {
            conversion->changed++;
            continue;
        }
        if (item.type == KILN_MARK && item.integer == KILN_MARK_NULL && spelled &&
            (change->type == KILN_TEXT || change->type == KILN_ANY))
            item.type = KILN_DATETIME; /* an empty string among dates */
        if (change->type == KILN_ANY
                ? item.type == KILN_DATETIME && spelled
                : change->type != 0 && item.type != KILN_MARK && item.type != change->type) {
            if (!value_convert(conversion, spelled ? &items[i + 1] : NULL, text, &item))
                FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "record %llu has a value of type %s that is no %s",
                                 (unsigned long long)id, dict_type_name((uint8_t)items[i].type),
                                 dict_type_name(change->type)));
            i += spelled &&
                 (item.type == KILN_TEXT ||
                  (item.type == KILN_DOUBLE && (change->flags & KILN_COLUMN_DECLARED) != 0));
            conversion->changed++;
        } else if (change->type == KILN_ANY && spelled) {
            i += integer_restore(conversion, items[i + 1].data, &item);
        }
        while (conversion->record.depth > item.depth)
            FTK_TRY(kiln_record_group_end(&conversion->record));
        item.depth = 0;
        FTK_TRY(item.type == KILN_GROUP ? kiln_record_group_begin(&conversion->record, item.field)
                                        : kiln_record_append(&conversion->record, &item, 1));
        if (!spelled && change->type != 0)
            FTK_TRY(integer_keep(conversion, &items[i]));
    }
    while (conversion->record.depth > 0)
        FTK_TRY(kiln_record_group_end(&conversion->record));
out:
    return rc;
}

ftk_status
columns_convert(kiln_txn *txn, kiln_container container, const struct column_change *changes)
{
    struct conversion conversion = {changes, .expiry = KILN_EXPIRY_INFO_INIT};
    kiln_record_cursor *cursor = NULL;
    const bool was_exempt = kiln_txn_exempt(txn, true); /* a new type fires no trigger */
    uint64_t id;
    ftk_status rc;

    record_init(&conversion.old);
    record_init(&conversion.record);
    FTK_TRY(kiln_container_expiry(txn, container, &conversion.expiry));
    FTK_TRY(kiln_container_defaults(txn, container, &conversion.old));
    FTK_TRY(record_convert(&conversion, 0));
    if (conversion.changed > 0)
        FTK_TRY(kiln_container_set_defaults(txn, container, &conversion.record));
    FTK_TRY(kiln_record_cursor_open(txn, container, 0, &cursor));
    while ((rc = kiln_record_cursor_next(cursor, &id, &conversion.old)) == FTK_OK) {
        FTK_TRY(record_convert(&conversion, id));
        if (conversion.changed > 0)
            FTK_TRY(kiln_record_update(txn, container, id, &conversion.record));
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    (void)kiln_txn_exempt(txn, was_exempt);
    kiln_record_cursor_close(cursor);
    record_release(&conversion.old);
    record_release(&conversion.record);
    ftk_buffer_release(&conversion.items);
    return rc;
}
