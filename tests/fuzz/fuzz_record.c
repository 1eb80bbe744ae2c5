/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_record.c -- record bodies: any bytes are refused, or are the only form of a
 * record (append gives the same bytes again).
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/codec/record.h"
#include "engine/records/codec/record_utf8.h"
#include "engine/records/store/records_state.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define EACH_TYPE \
    0, KILN_TEXT, KILN_INT, KILN_DOUBLE, KILN_BOOL, KILN_BYTES, KILN_DATETIME, KILN_GROUP
#define WIDENED 0, KILN_ANY, KILN_ANY, KILN_ANY, KILN_ANY, KILN_ANY, KILN_ANY, KILN_ANY

static const uint8_t type_table[] = {EACH_TYPE, WIDENED, EACH_TYPE};
static const uint8_t base_table[] = {EACH_TYPE, EACH_TYPE, EACH_TYPE};
static const struct record_types types = {type_table, sizeof type_table, NULL, 0, base_table};
/* The same with fields that were dropped, whose items are left out. */
static const uint8_t fewer_table[] = {0, KILN_TEXT, 0, 0, KILN_BOOL, 0, KILN_DATETIME, KILN_GROUP};
static const uint32_t dropped[] = {2, 3, 5, 9, 15, 23};
static const struct record_types fewer = {fewer_table, sizeof fewer_table, dropped, 6, base_table};

static void
require(bool held)
{
    if (!held)
        abort();
}

/* A value of a field's base type may have a box, which the store drops. */
static void
append_again(const struct kiln_record *record, const struct record_types *dictionary)
{
    kiln_item *items = calloc(record->item_count + 1, sizeof(*items));
    const struct kiln_record *wanted = record;
    struct kiln_record again, boxed, unboxed;
    size_t count;

    record_init(&again);
    record_init(&boxed);
    record_init(&unboxed);
    require(items != NULL);
    require(kiln_record_items_marked(record, items, record->item_count, &count) == KILN_OK);
    require(kiln_record_append(&again, items, count) == KILN_OK);
    require(record_storable_copy(&boxed, &again, dictionary) == FTK_OK);
    for (uint32_t i = 0; i < record->item_count && wanted == record; i++)
        wanted = record_item_is_storable(dictionary, &record->items[i]) ? record : &unboxed;
    require(record_storable_copy(&unboxed, record, dictionary) == FTK_OK);
    require(boxed.body_bytes == wanted->body_bytes);
    require(boxed.body_bytes == 0 || memcmp(boxed.body, wanted->body, boxed.body_bytes) == 0);
    record_release(&again);
    record_release(&boxed);
    record_release(&unboxed);
    free(items);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct kiln_record record;
    ftk_status rc;

    record_init(&record);
    rc = record_decode(&record, NULL, data, size);
    require(rc == FTK_OK || rc == FTK_CORRUPT);
    for (int i = 0; i < 2; i++) {
        rc = record_decode(&record, i == 0 ? &types : &fewer, data, size);
        require(rc == FTK_OK || rc == FTK_CORRUPT);
        require(rc != FTK_OK || record.stored.pruned == (record.body_bytes < size));
        if (rc == FTK_OK && record_check_texts(&record) == FTK_OK)
            append_again(&record, i == 0 ? &types : &fewer);
    }
    record_release(&record);
    return 0;
}
