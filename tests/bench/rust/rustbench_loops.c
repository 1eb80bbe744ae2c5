/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rustbench_loops.c -- the C side of rustbench.rs, which has the same loops.
 *
 * Each takes `count` keys of KEY_BYTES, and returns a sum that the two sides must agree on.  No
 * c_NAME calls another, because rustbench.sh counts the instructions of each.
 */
#include <kiln.h>
#include <stdio.h>
#include <stdlib.h>

enum { KEY_BYTES = 16, VALUE_BYTES = 100, COMMIT_PUTS = 1000 };

void c_open(const char *path);
void c_close(void);
uint64_t c_puts(const uint8_t *keys, size_t count);
uint64_t c_gets(const uint8_t *keys, size_t count);
uint64_t c_writer_gets(const uint8_t *keys, size_t count);
uint64_t c_lone_gets(const uint8_t *keys, size_t count);
uint64_t c_scan(void);
uint64_t c_scan_back(void);
uint64_t c_ranges(const uint8_t *keys, size_t count, size_t length);

static kiln_db *db;
static kiln_coll coll;

static inline void
must(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "rustbench: %s\n", kiln_error_last()->text);
    exit(1);
}

static inline uint64_t
weight(kiln_slice bytes)
{
    return bytes.size + ((const uint8_t *)bytes.data)[0];
}

void
c_open(const char *path)
{
    const kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .durability = KILN_LAZY};
    kiln_txn *txn;

    must(kiln_open(path, &options, &db));
    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    must(kiln_coll_open(txn, "items", KILN_COLL_CREATE, &coll));
    must(kiln_txn_commit(txn));
}

void
c_close(void)
{
    must(kiln_close(db));
}

uint64_t
c_puts(const uint8_t *keys, size_t count)
{
    static const uint8_t value[VALUE_BYTES] = {1};
    kiln_txn *txn;

    for (size_t first = 0; first < count; first += COMMIT_PUTS) {
        must(kiln_txn_begin(db, KILN_WRITE, &txn));
        for (size_t i = first; i < count && i < first + COMMIT_PUTS; i++)
            must(kiln_put(txn, coll, keys + i * KEY_BYTES, KEY_BYTES, value, VALUE_BYTES, 0));
        must(kiln_txn_commit(txn));
    }
    return count;
}

static inline uint64_t
gets_sum(const uint8_t *keys, size_t count, uint32_t kind)
{
    uint64_t sum = 0;
    kiln_slice value;
    kiln_txn *txn;

    must(kiln_txn_begin(db, kind, &txn));
    for (size_t i = 0; i < count; i++) {
        must(kiln_get(txn, coll, keys + i * KEY_BYTES, KEY_BYTES, &value));
        sum += weight(value);
    }
    kiln_txn_abort(txn);
    return sum;
}

uint64_t
c_gets(const uint8_t *keys, size_t count)
{
    return gets_sum(keys, count, KILN_READ);
}

uint64_t
c_writer_gets(const uint8_t *keys, size_t count)
{
    return gets_sum(keys, count, KILN_WRITE);
}

uint64_t
c_lone_gets(const uint8_t *keys, size_t count)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < count; i++)
        sum += gets_sum(keys + i * KEY_BYTES, 1, KILN_READ);
    return sum;
}

static inline uint64_t
item_weight(kiln_cursor *cursor)
{
    kiln_slice key, value;

    must(kiln_cursor_item(cursor, &key, &value));
    return weight(key) + weight(value);
}

static inline uint64_t
scan_sum(bool forward)
{
    kiln_cursor *cursor;
    uint64_t sum = 0;
    kiln_txn *txn;

    must(kiln_txn_begin(db, KILN_READ, &txn));
    must(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
    while ((forward ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor)) == KILN_OK)
        sum += item_weight(cursor);
    kiln_txn_abort(txn);
    return sum;
}

uint64_t
c_scan(void)
{
    return scan_sum(true);
}

uint64_t
c_scan_back(void)
{
    return scan_sum(false);
}

/* A cursor for each range, with a seek, which is the fastest way to a lower bound. */
uint64_t
c_ranges(const uint8_t *keys, size_t count, size_t length)
{
    kiln_cursor *cursor;
    uint64_t sum = 0;
    kiln_txn *txn;

    must(kiln_txn_begin(db, KILN_READ, &txn));
    for (size_t i = 0; i < count; i++) {
        must(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
        must(kiln_cursor_seek(cursor, keys + i * KEY_BYTES, KEY_BYTES));
        sum += item_weight(cursor);
        for (size_t taken = 1; taken < length && kiln_cursor_next(cursor) == KILN_OK; taken++)
            sum += item_weight(cursor);
        kiln_cursor_close(cursor);
    }
    kiln_txn_abort(txn);
    return sum;
}
