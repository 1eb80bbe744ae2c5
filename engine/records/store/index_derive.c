/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_derive.c -- applies the transforms of index parts to a scanned record.
 *
 * The scan moves from the record to a *view*: a list of items with the values of all slots.  A
 * derived slot has the keys that its transform makes of the values of its source slot.  To the rest
 * of the layer, the words of a text then look like the values of a repeated field.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/store/index_keys.h"
#include "ftk/mem.h"

/* Duplicates among fewer keys are left to the sort of the batch. */
enum { DISTINCT_FROM = 512 };

/* An item for the bytes from `offset` on. */
static inline ftk_status
item_add(struct index_scan *scan, struct record_item item, size_t offset, size_t size)
{
    struct kiln_record *view = &scan->view;
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(view->item_count == view->item_capacity))
        FTK_TRY(record_items_room(view, (size_t)view->item_count + 1));
    item.offset = (uint32_t)offset;
    item.bytes = (uint32_t)size;
    view->items[view->item_count++] = item;
out:
    return rc;
}

static int
item_order(const void *left, const void *right, void *bytes)
{
    const struct record_item *a = left, *b = right;

    if (a->type != b->type)
        return a->type - b->type;
    return ftk_bytes_compare((uint8_t *)bytes + a->offset, a->bytes, (uint8_t *)bytes + b->offset,
                             b->bytes);
}

/* Remove the duplicates among the items from `first` on. */
static void
items_distinct(struct index_scan *scan, uint32_t first)
{
    struct record_item *items = scan->view.items + first;
    uint32_t count = scan->view.item_count - first, kept = 1;

    qsort_r(items, count, sizeof(*items), item_order, scan->view_bytes.bytes);
    for (uint32_t i = 1; i < count; i++)
        if (item_order(&items[kept - 1], &items[i], scan->view_bytes.bytes) != 0)
            items[kept++] = items[i];
    scan->view.item_count = first + kept;
}

/* The words or trigrams of the folded text at `offset`.  It stops once the slot, which begins at
 * item `first`, has more than an index accepts. */
static ftk_status
pieces_add(struct index_scan *scan, const struct index_plan_derived *derived,
           struct record_item item, size_t offset, uint32_t first)
{
    const uint8_t *bytes = scan->view_bytes.bytes;
    struct ftk_span left = {bytes + offset, scan->view_bytes.size - offset}, piece;
    ftk_status rc = FTK_OK;

    while (scan->view.item_count - first < 2 * INDEX_COMBINATIONS_MAX &&
           derived->transform->key_next(&left, &piece)) {
        FTK_TRY(item_add(scan, item, (size_t)(piece.bytes - bytes), piece.size));
        if (FTK_UNLIKELY(scan->view.item_count - first == 2 * INDEX_COMBINATIONS_MAX)) {
            items_distinct(scan, first);
            if (scan->view.item_count - first > INDEX_COMBINATIONS_MAX)
                scan->view.item_count = first + 2 * INDEX_COMBINATIONS_MAX; /* it stays full */
        }
    }
out:
    return rc;
}

/* Append the values of a slot of the record to the view.  `derived` NULL: unchanged. */
static ftk_status
values_add(struct index_scan *scan, struct index_slot source,
           const struct index_plan_derived *derived, struct index_slot *slot_out)
{
    struct ftk_buffer *bytes = &scan->view_bytes;
    bool many = derived != NULL && text_has_many_keys(derived->transform);
    uint32_t first = scan->view.item_count, at = source.first;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < source.count; i++) {
        const struct record_item *item = &scan->record->items[at];
        struct ftk_span value = {scan->record->body + item->offset, item->bytes};
        bool transforms = derived != NULL && item->type == KILN_TEXT;
        size_t offset = bytes->size;

        if (transforms)
            text_key_append(derived->transform, value, bytes);
        else if (item->type != KILN_GROUP)
            ftk_buffer_add(bytes, value.bytes, value.size);
        FTK_TRY(ftk_buffer_status(bytes));
        if (bytes->size > UINT32_MAX)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the text keys of one record exceed the limit of 4 GiB"));
        FTK_TRY(many && transforms ? pieces_add(scan, derived, *item, offset, first)
                                   : item_add(scan, *item, offset, bytes->size - offset));
        at = i + 1 < source.count ? scan->next[at] : at;
    }
    if (many && scan->view.item_count - first > DISTINCT_FROM)
        items_distinct(scan, first);
    *slot_out =
        (struct index_slot){first, scan->view.item_count - 1, scan->view.item_count - first};
out:
    return rc;
}

ftk_status
index_scan_derive(struct index_scan *scan, const struct index_plan *plan)
{
    struct kiln_record *view = &scan->view;
    void *memory = scan->next;
    ftk_status rc;

    view->item_count = 0;
    ftk_buffer_clear(&scan->view_bytes);
    ftk_buffer_reserve(&scan->view_bytes, 1);
    FTK_TRY(ftk_buffer_status(&scan->view_bytes));
    for (const struct index_plan_derived *derived = plan->derived;
         derived < plan->derived + plan->derived_count; derived++)
        FTK_TRY(
            values_add(scan, scan->slots[derived->source], derived, &scan->slots[derived->slot]));
    for (uint32_t e = 1; e <= plan->edge_count; e++) {
        struct index_slot *slot = &scan->slots[plan->edges[e].slot];
        if (plan->edges[e].slot != 0)
            FTK_TRY(values_add(scan, *slot, NULL, slot));
    }
    if (view->item_count > scan->next_capacity) {
        FTK_TRY(ftk_realloc(&memory, view->item_capacity * sizeof(*scan->next)));
        scan->next = memory;
        scan->next_capacity = view->item_capacity;
    }
    for (uint32_t i = 0; i < view->item_count; i++)
        scan->next[i] = i + 1;
    view->body = scan->view_bytes.bytes;
    view->body_bytes = scan->view_bytes.size;
    scan->record = view;
    scan->repeats = true;
out:
    return rc;
}
