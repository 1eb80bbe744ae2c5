/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_record_parts.c -- the value of a stored record: any bytes are refused, or are
 * marks and a directory that can be searched; a body that is cut fits the entries made for it.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/codec/record_parts.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
require(bool held)
{
    if (!held)
        abort();
}

/* What follows an entry stands in for the bytes of its part. */
static void
directory_try(struct ftk_span directory)
{
    struct record_part part;

    while (directory.size > 0 && record_part_next(&directory, &part)) {
        uint64_t top = record_part_occurrences(&part, UINT32_MAX);
        for (kiln_field field = 1; field < 40; field++)
            top += record_part_occurrences(&part, field);
        require(top <= part.items && part.entry.bytes + part.entry.size == directory.bytes);
        (void)record_part_fits(&part, directory.bytes, directory.size);
    }
}

/* With pages of 16 bytes. */
static void
body_try(const struct kiln_record *record)
{
    struct ftk_buffer entry = {0};
    struct record_part part;

    for (uint32_t first = 0, end; first < record->item_count; first = end) {
        kiln_field field = record->items[first].field;
        struct ftk_span directory;
        uint32_t count = 0;
        kiln_slice bytes;
        end = record_part_end(record, first, 16, 2);
        bytes = record_range_bytes(record, first, end);
        ftk_buffer_clear(&entry);
        require(record_part_put(&entry, 1, record, first, end) == FTK_OK);
        directory = ftk_buffer_span(&entry);
        require(record_part_next(&directory, &part) && directory.size == 0);
        require(record_part_fits(&part, bytes.data, bytes.size));
        require(!record_part_fits(&part, bytes.data, bytes.size - 1));
        for (uint32_t i = first; i < end; i = record_item_after(record, i))
            count += record->items[i].field == field;
        require(record_part_occurrences(&part, field) == count);
    }
    ftk_buffer_release(&entry);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t marks[RECORD_MARKS_BYTES_MAX];
    kiln_slice value = {data, size};
    struct record_stored stored;
    struct kiln_record record;
    size_t marks_bytes;

    if (!record_marks_get(&value, &stored))
        return 0;
    marks_bytes = (size_t)(record_marks_put(marks, stored) - marks);
    require(marks_bytes == size - value.size &&
            (marks_bytes == 0 || memcmp(marks, data, marks_bytes) == 0));
    record_init(&record);
    if (stored.in_parts)
        directory_try((struct ftk_span){value.data, value.size});
    else if (record_decode(&record, NULL, value.data, value.size) == FTK_OK && !record.marked)
        body_try(&record); /* a record with JSON marks is never split */
    record_release(&record);
    return 0;
}
