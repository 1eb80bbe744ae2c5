/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_index_position.c -- any bytes are refused as a position, or divide the cursor's
 * range in two: next and prev from there give each of its entries once at most, and no other.
 * Input: a position without its checksum, which is made here.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/open/open.h"
#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "tests/support/simdisk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { RECORDS = 60, LOW = 20, HIGH = 39 }; /* a record's value is its id */

static struct simdisk *disk;
static kiln_db *db;
static kiln_txn *txn;
static kiln_index_cursor *cursor;

static void
require(bool held)
{
    if (!held)
        abort();
}

static void
database_end(void)
{
    kiln_index_cursor_close(cursor);
    kiln_txn_abort(txn);
    require(kiln_close(db) == KILN_OK);
    simdisk_free(disk);
}

static void
database_make(void)
{
    const kiln_item low = {.type = KILN_INT, .integer = LOW};
    const kiln_item high = {.type = KILN_INT, .integer = HIGH};
    kiln_index_range range = {sizeof(range), NULL, &low, &high, .low_count = 1, .high_count = 1};
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_index_part part = {0};
    kiln_index_options defined = {sizeof(defined), "by_id", 0, &part, 1, 0};
    struct db_environment environment = {.manual = true};
    kiln_record *record;
    kiln_index index;

    disk = simdisk_new(NULL);
    environment.disk = simdisk_disk(disk);
    require(db_open("/db", &options, &environment, &db) == FTK_OK);
    require(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK);
    require(kiln_field_define(txn, "id", KILN_INT, &part.field) == KILN_OK);
    require(kiln_container_define(txn, "all", &defined.container) == KILN_OK);
    require(kiln_index_define(txn, &defined, &index) == KILN_OK);
    require(kiln_record_new(&record) == KILN_OK);
    for (uint64_t id = 1; id <= RECORDS; id++) {
        kiln_record_clear(record);
        require(kiln_record_int(record, part.field, (int64_t)id) == KILN_OK);
        require(kiln_record_add(txn, defined.container, record, &id) == KILN_OK);
    }
    kiln_record_free(record);
    require(kiln_index_cursor_open_range(txn, index, &range, &cursor) == KILN_OK);
    require(atexit(database_end) == 0);
}

/* The entries from the position to one end of the range; their number. */
static size_t
half_walk(const uint8_t *position, size_t size, bool backward)
{
    uint64_t ids[RECORDS];
    kiln_index_entries entries = {sizeof(entries), RECORDS, .ids = ids};
    kiln_status rc;
    size_t count;

    require(kiln_index_cursor_resume(cursor, position, size) == KILN_OK);
    rc = backward ? kiln_index_cursor_prev_many(cursor, &entries, &count)
                  : kiln_index_cursor_next_many(cursor, &entries, &count);
    require(rc == (count > 0 ? KILN_OK : KILN_NOTFOUND) && count <= HIGH - LOW + 1);
    for (size_t i = 0; i < count; i++)
        require(ids[count - 1 - i] == (backward ? LOW + i : HIGH - i));
    return count;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *position = malloc(size + 4);
    kiln_status rc;

    if (cursor == NULL)
        database_make();
    require(position != NULL);
    ftk_put_le32(position, (uint32_t)ftk_checksum(data, size, 0));
    if (size > 0)
        memcpy(position + 4, data, size);
    rc = kiln_index_cursor_resume(cursor, position, size + 4);
    require(rc == KILN_OK || rc == KILN_INVALID);
    if (rc == KILN_OK) {
        size_t all = HIGH - LOW + 1;
        size_t count = half_walk(position, size + 4, false) + half_walk(position, size + 4, true);
        require(data[1] == 0 ? count == 2 * all
                             : count == all || (data[1] == 2 && count + 1 == all));
    }
    free(position);
    return 0;
}
