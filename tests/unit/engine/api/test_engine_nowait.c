/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/api/test_engine_nowait.c -- KILN_READ_NOWAIT: whatever the cache holds, each
 * call gives the answer of an ordinary reader or KILN_WOULDBLOCK, and the device is not asked.
 */
#include "tests/support/record_testing.h"

#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 6000, RECORDS = 2000, LARGE_EVERY = 20, LARGE_BYTES = 30000, STEPS = 200 };

static struct simdisk *disk;
static uint8_t bytes[LARGE_BYTES];

static size_t
value_size(uint64_t i)
{
    return i % LARGE_EVERY == 0 ? LARGE_BYTES : 40;
}

static void
make(void)
{
    kiln_container container;
    kiln_record *record;
    kiln_field field;
    kiln_db *db;
    kiln_txn *txn;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    for (uint64_t i = 0; i < KEYS; i++) {
        uint8_t key[8];

        engine_key(i, key);
        memset(bytes, (int)(i & 255), value_size(i));
        OK(kiln_put(txn, engine_coll(txn, "series"), key, sizeof key, bytes, value_size(i), 0));
    }
    OK(kiln_field_define(txn, "number", KILN_INT, &field));
    OK(kiln_container_define(txn, "things", &container));
    (void)index_on(txn, "by number", container, &field, 1, 0);
    OK(kiln_record_new(&record));
    for (int64_t i = 0; i < RECORDS; i++) {
        kiln_record_clear(record);
        OK(kiln_record_int(record, field, i * 7919 % RECORDS));
        OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    }
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
}

/* ---- calls: each returns the first status that is not KILN_OK, and checks what it gets ---- */

static void
value_check(uint64_t i, kiln_slice value)
{
    REQUIRE_EQ(value.size, value_size(i));
    REQUIRE_EQ(((const uint8_t *)value.data)[value.size - 1], i & 255);
}

static kiln_status
call_get(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    kiln_slice value;
    uint8_t key[8];
    kiln_status rc;

    engine_key(i, key);
    rc = kiln_get(txn, coll, key, sizeof key, &value);
    if (rc == KILN_OK)
        value_check(i, value);
    return rc;
}

static kiln_status
call_read(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    uint8_t key[8];
    size_t count;

    engine_key(i - i % LARGE_EVERY, key);
    return kiln_value_read(txn, coll, key, sizeof key, i, bytes, 5000, &count);
}

static int
each_value(void *context, size_t index, kiln_slice value)
{
    value_check((*(const uint64_t *)context + 25 * index) % KEYS, value);
    return 0;
}

static kiln_status
call_get_many(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    uint8_t keys[20][8];
    kiln_slice slices[20];

    for (size_t n = 0; n < 20; n++) {
        engine_key((i + 25 * n) % KEYS, keys[n]);
        slices[n] = (kiln_slice){keys[n], 8};
    }
    return kiln_get_many(txn, coll, slices, 20, each_value, &i);
}

static kiln_status
call_scan(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    bool forward = i < KEYS / 2;
    kiln_cursor *cursor;
    kiln_slice key, value;
    uint8_t first[8];
    kiln_status rc;

    OK(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
    engine_key(i, first);
    rc = kiln_cursor_seek(cursor, first, sizeof first);
    for (unsigned n = 0; n < STEPS && rc == KILN_OK; n++) {
        rc = kiln_cursor_item(cursor, &key, &value);
        if (rc != KILN_OK)
            break;
        value_check(forward ? i + n : i - n, value);
        rc = forward ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor);
    }
    kiln_cursor_close(cursor);
    return rc;
}

static kiln_status
call_estimate(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    uint8_t low[8], high[8];
    uint64_t count;

    engine_key(i / 2, low);
    engine_key(i, high);
    return kiln_range_estimate(txn, coll, (kiln_slice){low, 8}, (kiln_slice){high, 8}, &count);
}

static kiln_status
call_stat(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    kiln_coll_stat stat = {.size = sizeof stat};

    return i % 8 == 0 ? kiln_coll_stat_get(txn, coll, &stat) : KILN_OK;
}

static kiln_status
call_records(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    kiln_index_cursor *cursor = NULL;
    kiln_container container;
    kiln_record *record;
    kiln_index index;
    uint64_t id;
    kiln_status rc = kiln_index_find(txn, "by number", &index);

    (void)coll;
    OK(kiln_record_new(&record));
    if (rc == KILN_OK)
        rc = kiln_index_cursor_open(txn, index, NULL, 0, &cursor);
    for (uint64_t n = 0; n < i % STEPS && rc == KILN_OK; n++) {
        rc = kiln_index_cursor_next(cursor, &id, &container, NULL, 0);
        if (rc == KILN_OK)
            rc = kiln_record_get(txn, container, id, record);
    }
    kiln_index_cursor_close(cursor);
    kiln_record_free(record);
    return rc;
}

static kiln_status (*const calls[])(kiln_txn *txn, kiln_coll coll, uint64_t i) = {
    call_get, call_read, call_get_many, call_scan, call_estimate, call_stat, call_records};
enum { CALLS = sizeof calls / sizeof calls[0] };

static kiln_status
call_as(kiln_db *db, uint32_t kind, unsigned call, uint64_t i)
{
    kiln_txn *txn = engine_begin(db, kind);
    uint64_t reads = simdisk_count(disk, SIMDISK_READ);
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(txn, "series", 0, &coll);

    if (rc == KILN_OK)
        rc = calls[call](txn, coll, i);
    kiln_txn_abort(txn);
    if (kind == KILN_READ_NOWAIT)
        REQUIRE_EQ(simdisk_count(disk, SIMDISK_READ), reads);
    return rc;
}

/* All leaves come into the cache, and no large value. */
static void
leaves_read(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);

    for (uint64_t i = 1; i < KEYS; i += 2)
        OK(call_get(txn, engine_coll(txn, "series"), i));
    kiln_txn_abort(txn);
}

/* ---- tests ---- */

static void
each_call_answers_or_declines_without_the_device(void)
{
    unsigned declined[CALLS] = {0};
    struct ftk_random random;

    make();
    ftk_random_seed(&random, test_seed());
    for (unsigned life = 0; life < 40 * CALLS; life++) {
        kiln_db *db = engine_open(disk, KILN_OPEN_READONLY);

        if (life % 3 == 0)
            leaves_read(db);
        for (unsigned n = 0; n < 4; n++) {
            unsigned call = n == 0 ? life % CALLS : (unsigned)ftk_random_below(&random, CALLS);
            uint64_t i = ftk_random_below(&random, KEYS);
            kiln_status rc = call_as(db, KILN_READ_NOWAIT, call, i);

            REQUIRE(rc == KILN_OK || rc == KILN_WOULDBLOCK);
            declined[call] += rc == KILN_WOULDBLOCK && n > 0;
            OK(call_as(db, KILN_READ, call, i));
            OK(call_as(db, KILN_READ_NOWAIT, call, i));
        }
        OK(kiln_close(db)); /* it asserts that no page is pinned */
    }
    for (unsigned call = 0; call < CALLS; call++)
        CHECK(declined[call] > 0);
    simdisk_free(disk);
}

/* The writer changes its leaves in place, since nobody was reading. */
static void
a_leaf_that_a_writer_has_is_declined_and_the_others_are_read(void)
{
    kiln_txn *writer, *reader;
    kiln_coll coll;
    kiln_db *db;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    writer = engine_begin(db, KILN_WRITE);
    coll = engine_coll(writer, "one");
    OK(engine_put(writer, coll, "k", "old"));
    OK(engine_put(writer, engine_coll(writer, "other"), "k", "other"));
    OK(kiln_txn_commit(writer));
    OK(kiln_txn_begin_with(
        db, &(kiln_txn_options){sizeof(kiln_txn_options), KILN_WRITE, KILN_LAZY, 0}, &writer));
    OK(engine_put(writer, coll, "k", "new"));
    REQUIRE_EQ(window_state(&db->window), WINDOW_OPEN);
    reader = engine_begin(db, KILN_READ_NOWAIT);
    STATUS(kiln_get(reader, coll, "k", 1, &(kiln_slice){0}), KILN_WOULDBLOCK);
    CHECK_VALUE(reader, engine_coll(reader, "other"), "k", "other");
    OK(kiln_txn_commit(writer));
    CHECK_VALUE(reader, coll, "k", "old");
    STATUS(kiln_txn_renew(reader), KILN_STATE);
    STATUS(engine_put(reader, coll, "k", "v"), KILN_READONLY);
    OK(kiln_txn_commit(reader));
    OK(kiln_close(db));
    simdisk_free(disk);
}

static kiln_txn *late_reader;
static kiln_coll late_coll;

static void
read_in_the_commit(void *context, struct simdisk *hooked, uint64_t step)
{
    kiln_db *db = context;

    (void)hooked;
    (void)step;
    if (window_state(&db->window) != WINDOW_COMMITTING || late_reader == NULL)
        return;
    CHECK_VALUE(late_reader, late_coll, "k", "old");
    kiln_txn_abort(late_reader);
    late_reader = NULL;
}

/* It began beside one window, and first reads while the commit of a later one writes the log. */
static void
a_later_commit_at_the_device_is_not_waited_for(void)
{
    const kiln_txn_options options = {sizeof(options), KILN_WRITE, KILN_OS, 0};
    kiln_txn *writer;
    kiln_db *db;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    writer = engine_begin(db, KILN_WRITE);
    late_coll = engine_coll(writer, "one");
    OK(engine_put(writer, late_coll, "k", "old"));
    OK(kiln_txn_commit(writer));
    OK(kiln_txn_begin_with(db, &options, &writer));
    OK(engine_put(writer, late_coll, "k", "new"));
    REQUIRE_EQ(window_state(&db->window), WINDOW_OPEN);
    late_reader = engine_begin(db, KILN_READ_NOWAIT);
    OK(kiln_txn_commit(writer));
    simdisk_hook(disk, read_in_the_commit, db);
    for (int n = 0; n < 1000 && late_reader != NULL; n++) {
        OK(kiln_txn_begin_with(db, &options, &writer));
        OK(engine_put(writer, late_coll, "k", n % 2 ? "odd" : "any"));
        OK(kiln_txn_commit(writer));
    }
    simdisk_hook(disk, NULL, NULL);
    REQUIRE(late_reader == NULL);
    OK(kiln_close(db));
    simdisk_free(disk);
}

TEST_MAIN("engine_nowait", TEST(each_call_answers_or_declines_without_the_device),
          TEST(a_leaf_that_a_writer_has_is_declined_and_the_others_are_read),
          TEST(a_later_commit_at_the_device_is_not_waited_for))
