/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_feed.c -- any bytes as a position, and as the payload of two rows of a feed.
 * They are refused, or every change can be returned.
 */
#include <stdlib.h>

#include "engine/feed/feed_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static kiln_db *db;
static char start[FEED_POSITION_BYTES_MAX];

static void
require(bool held)
{
    if (!held)
        abort();
}

static void
database_close(void)
{
    require(kiln_close(db) == KILN_OK);
}

/* With `position` NULL it sets `start`. */
static kiln_status
page_try(kiln_txn *txn, uint32_t flags, const char *position)
{
    const char *const names[] = {"r", "k"};
    const kiln_feed_options options = {sizeof(options), flags, 0, names, 1, names + 1, 1, position};
    char text[FEED_POSITION_BYTES_MAX];
    struct feed_page page = {0};
    kiln_change change;
    kiln_status rc =
        feed_page_read(txn, &(struct feed_request){.options = &options, .bytes_max = 4096}, &page);

    for (size_t i = 0; rc == KILN_OK && i < page.count; i++) {
        rc = feed_page_change(&page, i, &change, NULL);
        require(change.key.size <= KILN_KEY_MAX);
    }
    if (rc == KILN_OK)
        require(feed_page_position(&page, page.count, position ? text : start) < sizeof(text));
    feed_page_release(&page);
    return rc;
}

static void
database_make(void)
{
    const kiln_options options = {.size = sizeof(options),
                                  .flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS |
                                           KILN_NO_MONITOR};
    uint32_t number;
    kiln_txn *txn;

    require(kiln_open(NULL, &options, &db) == KILN_OK && atexit(database_close) == 0);
    require(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK);
    require(kiln_field_define(txn, "n", KILN_INT, &number) == KILN_OK);
    require(kiln_container_define(txn, "r", &number) == KILN_OK);
    require(kiln_container_feed(txn, number, KILN_FEED_OLD) == KILN_OK);
    require(kiln_coll_open(txn, "k", KILN_COLL_CREATE, &number) == KILN_OK);
    require(kiln_coll_feed(txn, number, KILN_FEED_OLD) == KILN_OK);
    require(kiln_txn_commit(txn) == KILN_OK && kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK);
    require(page_try(txn, 0, NULL) == KILN_OK);
    kiln_txn_abort(txn);
}

static void
row_add(kiln_txn *txn, uint8_t flags, const uint8_t *payload, size_t size)
{
    static uint8_t bytes[FEED_ROW_HEADER_BYTES + 4096];
    struct feed_rows rows;
    kiln_coll coll;

    require(feed_locate(txn, &coll, NULL) == FTK_OK && feed_rows_open(txn, coll, &rows) == FTK_OK);
    require(feed_rows_last(&rows) == FTK_OK);
    feed_rows_close(&rows);
    rows.row.flags = flags;
    feed_header_put(bytes, &rows.row);
    memcpy(bytes + FEED_ROW_HEADER_BYTES, payload, size);
    size += FEED_ROW_HEADER_BYTES;
    require(feed_row_put(txn, coll, rows.row.end + size, (kiln_slice){bytes, size}, false) ==
            FTK_OK);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char text[4097] = "";
    kiln_status rc;
    kiln_txn *txn;

    if (size == 0 || size >= sizeof(text))
        return 0;
    if (db == NULL)
        database_make();
    require(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK);
    rc = page_try(txn, 0, memcpy(text, data, size));
    require(rc == KILN_INVALID || rc == KILN_GAP || rc == KILN_OK);
    row_add(txn, FEED_ROW_CONTINUED, data + 1, (size - 1) / 2);
    row_add(txn, FEED_ROW_LAST, data + (size + 1) / 2, size / 2);
    rc = page_try(txn, data[0] & (KILN_FEED_WITH_OLD | KILN_FEED_JSON), start);
    require(rc == KILN_OK || rc == KILN_CORRUPT || rc == KILN_GAP);
    kiln_txn_abort(txn);
    return 0;
}
