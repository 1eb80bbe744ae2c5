/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/compress/test_compress.c -- what compression gains, and what it guarantees. */
#include <stdlib.h>

#include "engine/compress/compress.h"
#include "tests/unit/engine/compress/compress_fixture.h"

enum { SOME = 3000, LOAD = 30000 /* 7 MB */ };

static uint64_t
collections_count(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const uint64_t count = txn->catalog.keys / 2;

    kiln_txn_abort(txn);
    return count;
}

/* ---- loads and conversions ---- */

static void
a_load_compresses_itself_without_the_task(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);

    texts_commit(db, KILN_COMPRESS_ON, 0, LOAD);
    texts_expect_compressed(db, LOAD);
    engine_end(disk, db);
}

static void
a_bulk_builder_trains_and_the_close_converts_its_first_values(void)
{
    kiln_options options = engine_options(KILN_CREATE);
    uint8_t key[8], text[TEXT_BYTES];
    kiln_bulk *bulk;
    kiln_txn *txn;
    kiln_db *db;

    OK(kiln_open(test_path("db"), &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_ON));
    OK(kiln_bulk_begin(txn, texts_coll(txn), &bulk));
    STATUS(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_OFF), KILN_STATE);
    for (uint64_t i = 0; i < LOAD; i++) {
        engine_key(i, key);
        compress_text(i, text, sizeof(text));
        OK(kiln_bulk_add(bulk, key, sizeof(key), text, sizeof(text)));
    }
    OK(kiln_bulk_end(bulk));
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    options.flags = KILN_OPEN_READONLY;
    OK(kiln_open(test_path("db"), &options, &db));
    texts_expect_compressed(db, LOAD);
    OK(kiln_close(db));
}

static void
a_long_batch_is_compressed_in_slices_on_several_threads(void)
{
    static uint8_t keys[LOAD][8], texts[LOAD][TEXT_BYTES];
    static kiln_slice key_slices[LOAD], values[LOAD];
    const kiln_options options = engine_options(KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS);
    kiln_txn *txn;
    kiln_db *db;

    for (uint64_t i = 0; i < LOAD; i++) {
        engine_key(LOAD - 1 - i, keys[i]);
        compress_text(LOAD - 1 - i, texts[i], TEXT_BYTES);
        key_slices[i] = (kiln_slice){keys[i], sizeof(keys[i])};
        values[i] = (kiln_slice){texts[i], TEXT_BYTES};
    }
    OK(kiln_open(NULL, &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_ON));
    ftk_fault_arm(FTK_FAULT_THREAD, 2, 1); /* the caller then does that share */
    OK(kiln_put_many(txn, texts_coll(txn), key_slices, values, LOAD, KILN_PUT_INSERT, NULL));
    ftk_fault_disarm();
    OK(kiln_txn_commit(txn));
    texts_expect_compressed(db, LOAD);
    OK(kiln_close(db));
}

static void
a_conversion_leaves_full_pages_and_can_be_undone(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_compression_info sampled;
    kiln_coll_stat stat;

    texts_commit(db, KILN_COMPRESS_OFF, 0, LOAD);
    texts_commit(db, KILN_COMPRESS_ON, 0, 0);
    CHECK(texts_info(db, KILN_MEASURE_NONE).pending);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    texts_expect_compressed(db, LOAD);
    stat = engine_coll_stat(db, "texts");
    CHECK(stat.used_bytes > stat.leaf_pages * engine_stat(db).page_bytes / 10 * 9);
    sampled = texts_info(db, KILN_MEASURE_SAMPLE);
    CHECK(llabs((long long)sampled.stored_bytes - (long long)stat.value_bytes) < LOAD);
    texts_commit(db, KILN_COMPRESS_OFF, 0, 0);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK_EQ(engine_coll_stat(db, "texts").value_bytes, LOAD * TEXT_BYTES);
    CHECK_EQ(collections_count(db), 1);
    texts_expect(db, LOAD);
    engine_end(disk, db);
}

static void
a_conversion_ends_although_a_writer_outruns_it(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t count = SOME;
    bool more;

    texts_commit(db, KILN_COMPRESS_OFF, 0, count);
    for (uint32_t round = 0; round < 2; round++) {
        const uint32_t mode = round == 0 ? KILN_COMPRESS_ON : KILN_COMPRESS_OFF;
        const uint64_t steps_max = count / 500 + 4;
        uint64_t steps = 0;

        do {
            texts_commit(db, mode, count, count + 600);
            count += 600;
            OK(kiln_tasks_step(db, 500, &more));
        } while (texts_info(db, KILN_MEASURE_NONE).pending && ++steps < steps_max);
        CHECK(steps < steps_max);
    }
    texts_expect(db, count);
    engine_end(disk, db);
}

static void
unused_dictionaries_are_dropped(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t one;
    kiln_txn *txn, *reader;
    bool more;

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    one = texts_info(db, KILN_MEASURE_NONE).dictionary_bytes;
    reader = engine_begin(db, KILN_READ);
    for (unsigned i = 0; i < 9; i++) { /* more than there are numbers */
        texts_commit(db, KILN_COMPRESS_RETRAIN, 0, 0);
        OK(kiln_tasks_step(db, 10, &more));
        OK(kiln_tasks_step(db, 10, &more));
    }
    CHECK_EQ(texts_info(db, KILN_MEASURE_NONE).dictionary_bytes, 6 * one);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK_EQ(texts_info(db, KILN_MEASURE_NONE).dictionary_bytes, one);
    texts_expect_compressed(db, SOME);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_clear(txn, texts_coll(txn)));
    OK(kiln_txn_commit(txn));
    texts_commit(db, KILN_COMPRESS_RETRAIN, 0, 0);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK_EQ(texts_info(db, KILN_MEASURE_NONE).dictionary_bytes, 0);
    CHECK(is_text(text_get(reader, SOME - 1), SOME - 1));
    kiln_txn_abort(reader);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_drop(txn, texts_coll(txn)));
    OK(kiln_txn_commit(txn));
    CHECK_EQ(collections_count(db), 0);
    engine_end(disk, db);
}

static void
a_rollback_restores_the_mode(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn;

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_savepoint(txn));
    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_OFF));
    texts_put(txn, SOME, SOME + 1);
    OK(kiln_savepoint_rollback(txn));
    texts_put(txn, SOME, SOME + 1);
    OK(kiln_txn_commit(txn));
    texts_expect_compressed(db, SOME + 1);
    engine_end(disk, db);
}

static void
random_values_cost_one_byte_and_no_dictionary(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    uint8_t key[8], noise[TEXT_BYTES];
    kiln_compression_info info;

    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_ON));
    for (uint64_t i = 0; i < SOME; i++) {
        engine_key(i, key);
        compress_noise(ftk_random_at(1, i), noise, sizeof(noise));
        OK(kiln_put(txn, texts_coll(txn), key, sizeof(key), noise, sizeof(noise), 0));
    }
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    info = texts_info(db, KILN_MEASURE_ALL);
    CHECK_EQ(info.stored_bytes, info.plain_bytes + SOME);
    CHECK_EQ(info.dictionary_bytes, 0);
    engine_end(disk, db);
}

/* It is streamed, recompressed, patched, and made bare again. */
static void
the_longest_value_that_is_compressed(void)
{
    enum { SIZE = (16 << 20) - 1, AT = 12000000, PART = 200000 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint8_t *value = calloc(2, SIZE), *got = value + SIZE;
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const uint8_t *next = value;
    kiln_slice borrowed;
    size_t read;

    compress_noise(1, value, SIZE / 2);
    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_ON));
    OK(kiln_value_write(txn, texts_coll(txn), "k", 1, SIZE, compress_stream_read, (void *)&next));
    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_RETRAIN));
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK(texts_info(db, KILN_MEASURE_ALL).stored_bytes < SIZE / 2 + PART);
    txn = engine_begin(db, KILN_WRITE);
    compress_text(2, value + AT, PART);
    OK(kiln_value_overwrite(txn, texts_coll(txn), "k", 1, AT, &(kiln_slice){value + AT, PART}));
    OK(kiln_value_read(txn, texts_coll(txn), "k", 1, AT - 7, got, PART, &read));
    CHECK_MEM(got, value + AT - 7, PART);
    STATUS(kiln_get(txn, texts_coll(txn), "k", 1, &borrowed), KILN_TOOBIG);
    OK(kiln_coll_compress(txn, texts_coll(txn), KILN_COMPRESS_OFF));
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_value_read(txn, texts_coll(txn), "k", 1, 0, got, SIZE, &read));
    CHECK(read == SIZE && memcmp(got, value, SIZE) == 0);
    kiln_txn_abort(txn);
    free(value);
    engine_end(disk, db);
}

/* ---- borrowed values ---- */

static int
first_hold(void *context, size_t index, kiln_slice value)
{
    kiln_txn *txn = context;

    for (uint64_t i = 0; i < UINT64_C(2) * KILN_LENT_MAX; i++) /* these reuse the keys' memory */
        (void)text_get(txn, i);
    CHECK(is_text(value, 5));
    if (index == 0)
        OK(kiln_hold(txn, value.data, value.size));
    return 0;
}

static void
unpacked_values_stay_as_kiln_get_guarantees(void)
{
    static uint8_t large[9000];
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_slice values[KILN_LENT_MAX], held, item, again, keys[2];
    kiln_cursor *cursor;
    uint64_t heap;
    kiln_txn *txn;

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_put(txn, texts_coll(txn), "large", 5, large, sizeof(large), 0));
    OK(kiln_put(txn, texts_coll(txn), "link", 4, "\0\0\0\0\0\0\0\5", 8, 0));
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = engine_begin(db, KILN_READ);
    held = text_get(txn, 1000);
    OK(kiln_hold(txn, held.data, held.size));
    STATUS(kiln_hold(txn, held.data, held.size + 1), KILN_INVALID);
    OK(kiln_cursor_open(txn, texts_coll(txn), 0, &cursor));
    OK(kiln_cursor_first(cursor));
    OK(kiln_cursor_item(cursor, NULL, &item));
    OK(kiln_hold(txn, item.data, item.size));
    OK(kiln_cursor_item(cursor, NULL, &again));
    CHECK(again.data == item.data);
    OK(kiln_cursor_next(cursor));
    OK(kiln_cursor_item(cursor, NULL, &again));
    for (uint64_t i = 0; i < KILN_LENT_MAX; i++) { /* large ones do not displace small ones */
        values[i] = text_get(txn, i);
        OK(kiln_get(txn, texts_coll(txn), "large", 5, &keys[0]));
    }
    for (uint64_t i = 0; i < KILN_LENT_MAX; i++)
        CHECK(is_text(values[i], i));
    heap = ftk_mem_bytes();
    for (uint64_t i = 0; i < SOME; i++)
        (void)text_get(txn, i);
    CHECK(ftk_mem_bytes() < heap + 4096);
    CHECK_MEM(keys[0].data, large, sizeof(large));
    OK(kiln_get(txn, texts_coll(txn), "link", 4, &keys[0]));
    keys[1] = keys[0];
    OK(kiln_get_many(txn, texts_coll(txn), keys, 2, first_hold, txn));
    CHECK(is_text(held, 1000) && is_text(item, 0) && is_text(again, 1));
    OK(kiln_release(txn, held.data, held.size));
    STATUS(kiln_release(txn, held.data, held.size), KILN_INVALID);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

/* ---- containers ---- */

static uint64_t
rows_with_number(kiln_txn *txn, kiln_container container, kiln_field number)
{
    kiln_record_cursor *cursor;
    kiln_record *record;
    uint64_t id, count = 0;
    kiln_item item;

    OK(kiln_record_new(&record));
    OK(kiln_record_cursor_open(txn, container, 0, &cursor));
    while (kiln_record_cursor_next(cursor, &id, record) == KILN_OK)
        count +=
            kiln_record_find(record, number, 0, &item) == KILN_OK && item.integer == (int64_t)id;
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return count;
}

static void
a_container_compresses_its_records_and_their_parts(void)
{
    enum { FIELDS_OF_LARGE = 2000 };
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT, all = info;
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_container container;
    kiln_field number, body;
    uint8_t text[TEXT_BYTES];
    kiln_record *record;

    OK(kiln_container_define(txn, "rows", &container));
    OK(kiln_field_define(txn, "number", KILN_INT, &number));
    OK(kiln_field_define(txn, "body", KILN_BYTES, &body));
    OK(kiln_container_compress(txn, container, KILN_COMPRESS_ON));
    STATUS(kiln_container_compress(txn, container + 1, KILN_COMPRESS_ON), KILN_NOTFOUND);
    STATUS(kiln_container_compress(txn, container, 3), KILN_INVALID);
    OK(kiln_record_new(&record));
    for (uint64_t id = 1; id <= SOME; id++) {
        kiln_record_clear(record);
        OK(kiln_record_int(record, number, (int64_t)id));
        for (uint64_t n = 0; n < (id == 7 ? FIELDS_OF_LARGE : 1); n++) {
            compress_text(id + n, text, sizeof(text));
            OK(kiln_record_bytes(record, body, text, sizeof(text)));
        }
        OK(kiln_record_add(txn, container, record, &id));
    }
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_container_compression(txn, container, KILN_MEASURE_ALL, &info));
    CHECK(info.enabled && info.plain_bytes > (uint64_t)(SOME + FIELDS_OF_LARGE) * TEXT_BYTES);
    CHECK(info.stored_bytes < info.plain_bytes / 3);
    OK(kiln_coll_compression(txn, 0, KILN_MEASURE_ALL, &all));
    CHECK_MEM(&all, &info, sizeof(info));
    CHECK_EQ(rows_with_number(txn, container, number), SOME);
    OK(kiln_container_drop(txn, container));
    OK(kiln_coll_compression(txn, 0, KILN_MEASURE_ALL, &all));
    CHECK(!all.enabled && all.dictionary_bytes == 0);
    OK(kiln_txn_commit(txn));
    engine_end(disk, db);
}

/* ---- other openers ---- */

static void
guests_secondaries_and_copies_follow(void)
{
    kiln_options options = engine_options(KILN_CREATE | KILN_SHARED);
    kiln_db *owner, *guest, *other;
    kiln_txn *reader;

    OK(kiln_open(test_path("db"), &options, &owner));
    OK(kiln_open(test_path("db"), &options, &guest));
    texts_commit(guest, KILN_COMPRESS_OFF, 0, SOME);
    OK(kiln_checkpoint(owner));
    options.flags = KILN_SECONDARY;
    OK(kiln_open(test_path("db"), &options, &other));
    reader = engine_begin(other, KILN_READ);
    texts_commit(guest, KILN_COMPRESS_ON, 0, 0);
    for (uint64_t i = SOME; i < SOME + 20; i++) { /* such puts are usually deferred */
        kiln_txn *txn = engine_begin(guest, KILN_WRITE);

        texts_put(txn, i, i + 1);
        OK(kiln_txn_commit(txn));
    }
    OK(kiln_tasks_wait(guest, UINT32_MAX));
    texts_expect_compressed(guest, SOME + 20);
    OK(kiln_checkpoint(owner));
    OK(kiln_refresh(other));
    CHECK(is_text(text_get(reader, 1), 1));
    OK(kiln_txn_renew(reader));
    CHECK(is_text(text_get(reader, SOME), SOME));
    kiln_txn_abort(reader);
    OK(kiln_close(other));
    OK(kiln_copy(guest, test_path("copy"),
                 &(kiln_copy_options){.size = sizeof(kiln_copy_options), .page_bytes = 16384}));
    OK(kiln_close(guest));
    OK(kiln_close(owner));
    OK(kiln_open(test_path("copy"), NULL, &other));
    CHECK(other->compression.stored);
    texts_expect_compressed(other, SOME + 20);
    engine_check(other);
    OK(kiln_close(other));
}

/* ---- shortages ---- */

static ftk_status
short_of_memory(void *context)
{
    kiln_db *db = context;
    kiln_txn *txn = NULL;
    kiln_slice value;
    kiln_coll coll;
    bool more = true;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(kiln_coll_open(txn, "texts", 0, &coll));
    FTK_TRY(kiln_coll_compress(txn, coll, KILN_COMPRESS_RETRAIN));
    FTK_TRY(kiln_get(txn, coll, "\0\0\0\0\0\0\0\1", 8, &value));
    FTK_TRY(kiln_put(txn, coll, "\0\0\0\0\0\0\0\1", 8, value.data, value.size, 0));
    rc = kiln_txn_commit(txn);
    txn = NULL;
    while (rc == FTK_OK && more)
        rc = kiln_tasks_step(db, 100, &more);
out:
    ftk_fault_disarm();
    kiln_txn_abort(txn);
    CHECK(rc == FTK_OK || rc == FTK_NOMEM);
    texts_expect(db, 200);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    return rc;
}

static void
every_allocation_may_fail(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);

    texts_commit(db, KILN_COMPRESS_ON, 0, 200);
    CHECK(test_each_fault(FTK_FAULT_ALLOC, short_of_memory, db) > 20);
    engine_end(disk, db);
}

TEST_MAIN("compress", TEST(a_load_compresses_itself_without_the_task),
          TEST(a_bulk_builder_trains_and_the_close_converts_its_first_values),
          TEST(a_long_batch_is_compressed_in_slices_on_several_threads),
          TEST(a_conversion_leaves_full_pages_and_can_be_undone),
          TEST(a_conversion_ends_although_a_writer_outruns_it),
          TEST(unused_dictionaries_are_dropped), TEST(a_rollback_restores_the_mode),
          TEST(random_values_cost_one_byte_and_no_dictionary),
          TEST(the_longest_value_that_is_compressed),
          TEST(unpacked_values_stay_as_kiln_get_guarantees),
          TEST(a_container_compresses_its_records_and_their_parts),
          TEST(guests_secondaries_and_copies_follow), TEST(every_allocation_may_fail))
