/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/machine_items.c -- see machine_items.h. */
#include "replication/machine/machine_items.h"

#include "replication/machine/machine_internal.h"

enum { SPACE_BYTES = 8, COLLECTION_BYTES = 16 };

struct machine_value {
    struct view *view;
    struct value value;
    uint64_t offset;
};

struct scan {
    struct view view;
    struct head head;
    const struct ftk_span *collection;
    struct ftk_buffer name;
    ftk_status (*visit)(void *context, const struct machine_item *item);
    void *context;
};

ftk_status
machine_value_read(struct machine_value *value, void *bytes, size_t size)
{
    FTK_ASSERT(size <= value->value.bytes.size - value->offset);
    value__read(value->view, &value->value, value->offset, size, bytes);
    value->offset += size;
    return value->view->rc;
}

static bool
record_visit(struct scan *scan, struct ftk_span key, const struct record *record)
{
    struct machine_value value = {&scan->view, record->value, 0};
    struct machine_item item = {scan->collection, key, record->due_ms, record->value.bytes.size,
                                &value};

    if (scan->view.rc == FTK_OK && !record__is_due(record, scan->head.clock_ms))
        view__fail(&scan->view, scan->visit(scan->context, &item));
    return scan->view.rc == FTK_OK;
}

static bool
key_each(void *context, struct ftk_span stored, struct ftk_span bytes)
{
    struct scan *scan = context;
    struct record record;

    if (stored.size < KEY_PREFIX_BYTES || !record__decode(bytes, &record)) {
        view__damaged(&scan->view, TABLE_KEYS);
        return false;
    }
    ftk_buffer_clear(&scan->name);
    ftk_buffer_add(&scan->name, stored.bytes + KEY_PREFIX_BYTES,
                   machine__min(stored.size - KEY_PREFIX_BYTES, KEY_SHORT_MAX));
    ftk_buffer_add(&scan->name, record.tail.bytes, record.tail.size);
    view__fail(&scan->view, ftk_buffer_status(&scan->name));
    return record_visit(scan, ftk_buffer_span(&scan->name), &record);
}

static bool
item_each(void *context, struct ftk_span stored, struct ftk_span bytes)
{
    struct scan *scan = context;
    struct record record;

    if (stored.size < SPACE_BYTES || !record__decode(bytes, &record)) {
        view__damaged(&scan->view, TABLE_ITEMS);
        return false;
    }
    return record_visit(
        scan, (struct ftk_span){stored.bytes + SPACE_BYTES, stored.size - SPACE_BYTES}, &record);
}

static bool
collection_each(void *context, struct ftk_span name, struct ftk_span bytes)
{
    uint8_t low[SPACE_BYTES], high[SPACE_BYTES];
    struct store_range range = {{low, sizeof(low)}, {high, sizeof(high)}, .long_scan = true};
    struct scan *scan = context;

    if (bytes.size != COLLECTION_BYTES) {
        view__damaged(&scan->view, TABLE_COLLECTIONS);
        return false;
    }
    ftk_put_be64(low, ftk_get_le64(bytes.bytes));
    ftk_put_be64(high, ftk_get_le64(bytes.bytes) + 1);
    scan->collection = &name;
    table__scan(&scan->view, TABLE_ITEMS, &range, item_each, scan);
    scan->collection = NULL;
    return scan->view.rc == FTK_OK;
}

ftk_status
machine_items(struct machine *machine, uint32_t shard,
              ftk_status (*visit)(void *context, const struct machine_item *item), void *context)
{
    struct scan scan = {.visit = visit, .context = context};
    struct store_range all = {.long_scan = true};

    view__begin(&scan.view, machine->store, false);
    view__head_load(&scan.view, shard, &scan.head);
    table__scan(&scan.view, TABLE_KEYS, &all, key_each, &scan);
    table__scan(&scan.view, TABLE_COLLECTIONS, &all, collection_each, &scan);
    ftk_buffer_release(&scan.name);
    return view__abort(&scan.view);
}
