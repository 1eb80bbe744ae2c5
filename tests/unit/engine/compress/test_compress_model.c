/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/compress/test_compress_model.c -- every call on a collection agrees with an
 * array, while compression is turned on and off, the task runs in tiny steps, and the machine
 * crashes.
 */
#include <stdlib.h>

#include "tests/support/compress_testing.h"
#include "tests/support/forced_encryption.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 300, BATCH = 24, PIECE = 65536, VALUE_MAX = 4 * PIECE, VALUES_MAX = 40000 };

struct contents {
    kiln_slice values[KEYS]; /* NULL data: absent */
    bool on;
};

static struct model {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *txn;
    kiln_coll coll;
    struct contents now;
    void *memory[VALUES_MAX]; /* of every value of this round */
    size_t memory_count;
    uint8_t keys[KEYS][KILN_KEY_MAX];
    uint8_t buffer[4 * VALUE_MAX];
} m;

static size_t
below(size_t bound)
{
    return (size_t)ftk_random_below(&m.random, bound);
}

/* They ascend with i.  Some have the greatest size, and the last is the greatest key of all. */
static kiln_slice
key_of(size_t i)
{
    memset(m.keys[i], 0xff, KILN_KEY_MAX);
    if (i < KEYS - 1)
        ftk_put_be32(m.keys[i], (uint32_t)i);
    return (kiln_slice){m.keys[i], i % 50 == 49 ? KILN_KEY_MAX : 4 + i % 3};
}

static uint8_t *
memory_new(size_t size)
{
    REQUIRE(m.memory_count < VALUES_MAX);
    return m.memory[m.memory_count++] = calloc(1, size + 1);
}

static kiln_slice
value_new(void)
{
    static const size_t edges[] = {2, 1020, 1020, 4090, PIECE, 2 * (size_t)PIECE};
    const size_t kind = below(60), content = below(8);
    const size_t size = kind == 0  ? below(VALUE_MAX)
                        : kind < 7 ? edges[kind - 1] - 2 + below(5)
                                   : below(400);
    uint8_t *bytes = memory_new(size);

    if (content > 1)
        compress_text(ftk_random_next(&m.random), bytes, size);
    if (content == 1 || content == 2)
        compress_noise(ftk_random_next(&m.random), bytes, content == 1 ? size : size / 2);
    return (kiln_slice){bytes, size};
}

static void
value_expect(size_t i, kiln_slice got)
{
    const kiln_slice wanted = m.now.values[i];

    REQUIRE_EQ(got.data != NULL, wanted.data != NULL);
    REQUIRE_EQ(got.size, wanted.size);
    REQUIRE_MSG(got.data == NULL || wanted.data == NULL ||
                    memcmp(got.data, wanted.data, got.size) == 0,
                "key %zu", i);
}

/* ---- reads ---- */

static void
point_reads(size_t i)
{
    const kiln_slice key = key_of(i), wanted = m.now.values[i];
    const kiln_status found = wanted.data != NULL ? KILN_OK : KILN_NOTFOUND;
    const size_t offset = below(wanted.size + 2), most = below(wanted.size + 2);
    const size_t left = offset < wanted.size ? wanted.size - offset : 0;
    kiln_slice got;
    uint64_t size;
    size_t read;

    STATUS(kiln_get(m.txn, m.coll, key.data, key.size, &got), found);
    value_expect(i, got);
    STATUS(kiln_value_size(m.txn, m.coll, key.data, key.size, &size), found);
    REQUIRE_EQ(size, wanted.size);
    STATUS(kiln_value_read(m.txn, m.coll, key.data, key.size, offset, m.buffer, most, &read),
           found);
    REQUIRE_EQ(read, left < most ? left : most);
    if (read > 0)
        REQUIRE_MEM(m.buffer, (const uint8_t *)wanted.data + offset, read);
}

static int
each_expect(void *context, size_t index, kiln_slice value)
{
    point_reads(below(KEYS));
    value_expect(*(size_t *)context + index, value);
    return 0;
}

static void
batch_reads(void)
{
    size_t first = below(KEYS - BATCH + 1);
    kiln_slice keys[BATCH];

    for (size_t i = 0; i < BATCH; i++)
        keys[i] = key_of(first + i);
    OK(kiln_get_many(m.txn, m.coll, keys, BATCH, each_expect, &first));
}

static size_t
present_from(size_t i)
{
    while (i < KEYS && m.now.values[i].data == NULL)
        i++;
    return i;
}

static void
scan(void)
{
    size_t offsets[2 * BATCH + 1], i = present_from(0);
    kiln_entries entries = {sizeof(entries), .bytes = m.buffer, .offsets = offsets,
                            .capacity = BATCH};
    kiln_cursor *cursor;
    kiln_slice key, value;
    kiln_status rc;

    OK(kiln_cursor_open(m.txn, m.coll, 0, &cursor));
    while (kiln_cursor_next(cursor) == KILN_OK) {
        REQUIRE(i < KEYS);
        OK(kiln_cursor_item(cursor, &key, &value));
        REQUIRE_MEM(key.data, key_of(i).data, key.size);
        value_expect(i, value);
        i = present_from(i + 1);
        entries.bytes_capacity = below(3000);
        rc = kiln_cursor_next_many(cursor, &entries);
        if (rc == KILN_NOTFOUND)
            break;
        if (rc == KILN_TRUNCATED)
            REQUIRE_EQ(entries.bytes_needed, key_of(i).size + m.now.values[i].size);
        for (size_t n = 0; n < entries.count; n++, i = present_from(i + 1))
            value_expect(i, (kiln_slice){m.buffer + offsets[2 * n + 1],
                                         offsets[2 * n + 2] - offsets[2 * n + 1]});
    }
    REQUIRE_EQ(i, KEYS);
    kiln_cursor_close(cursor);
}

static kiln_compression_info
all_verify(void)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    uint64_t bytes = 0;

    m.txn = engine_begin(m.db, KILN_READ);
    scan();
    batch_reads();
    for (size_t i = 0; i < KEYS; i++)
        bytes += m.now.values[i].size;
    OK(kiln_coll_compression(m.txn, m.coll, KILN_MEASURE_ALL, &info));
    REQUIRE_EQ(info.plain_bytes, bytes);
    REQUIRE_EQ(info.enabled, m.now.on);
    kiln_txn_abort(m.txn);
    return info;
}

/* ---- writes ---- */

static void
put_one(size_t i)
{
    const kiln_slice key = key_of(i), value = value_new();
    const uint32_t flags = (uint32_t)below(4);
    const bool present = m.now.values[i].data != NULL;
    const uint8_t *next = value.data;
    kiln_status wanted = KILN_OK;

    if (flags == (present ? KILN_PUT_INSERT : KILN_PUT_UPDATE))
        wanted = present ? KILN_EXISTS : KILN_NOTFOUND;
    if (flags == 3)
        OK(kiln_value_write(m.txn, m.coll, key.data, key.size, value.size, compress_stream_read,
                            (void *)&next));
    else
        STATUS(kiln_put(m.txn, m.coll, key.data, key.size, value.data, value.size, flags), wanted);
    if (wanted == KILN_OK)
        m.now.values[i] = value;
}

/* The keys are passed in descending order, and an insert stops at the lowest that is present. */
static void
put_batch(void)
{
    const size_t first = below(KEYS - BATCH + 1);
    const uint32_t flags = below(3) == 0 ? KILN_PUT_INSERT : KILN_PUT_REPLACE;
    kiln_slice keys[BATCH], values[BATCH];
    size_t wanted = BATCH, done;

    for (size_t i = 0; i < BATCH; i++) {
        keys[i] = key_of(first + BATCH - 1 - i);
        values[i] = value_new();
    }
    if (flags == KILN_PUT_INSERT && present_from(first) < first + BATCH)
        wanted = present_from(first) - first;
    STATUS(kiln_put_many(m.txn, m.coll, keys, values, BATCH, flags, &done),
           wanted == BATCH ? KILN_OK : KILN_EXISTS);
    REQUIRE_EQ(done, wanted);
    for (size_t i = 0; i < done; i++)
        m.now.values[first + i] = values[BATCH - 1 - i];
}

static void
splice_one(size_t i)
{
    const kiln_slice key = key_of(i), bytes = value_new(), old = m.now.values[i];
    const bool appends = old.data == NULL || below(2) == 0;
    const size_t offset = appends ? old.size : below(old.size + 1);
    const size_t size = offset + bytes.size > old.size ? offset + bytes.size : old.size;
    uint8_t *result;
    uint64_t told = size;

    if (size > sizeof(m.buffer) / 2)
        return;
    if (appends)
        OK(kiln_value_append(m.txn, m.coll, key.data, key.size, &bytes, &told));
    else
        OK(kiln_value_overwrite(m.txn, m.coll, key.data, key.size, offset, &bytes));
    REQUIRE_EQ(told, size);
    result = memory_new(size);
    if (old.data != NULL)
        memcpy(result, old.data, old.size);
    memcpy(result + offset, bytes.data, bytes.size);
    m.now.values[i] = (kiln_slice){result, size};
    STATUS(kiln_value_overwrite(m.txn, m.coll, key.data, key.size, size + 1, &bytes), KILN_INVALID);
}

/* The new value is another key's, borrowed inside the callback. */
static int
merge_from_other(void *context, kiln_slice *value)
{
    const size_t i = *(size_t *)context, other = below(KEYS);
    const kiln_slice key = key_of(other);

    value_expect(i, *value);
    (void)kiln_get(m.txn, m.coll, key.data, key.size, value);
    m.now.values[i] = m.now.values[other];
    return 0;
}

static void
swap_one(size_t i)
{
    const kiln_slice key = key_of(i), desired = value_new(), old = m.now.values[i];
    kiln_slice borrowed;

    if (old.size > 0) {
        memcpy(m.buffer, old.data, old.size);
        m.buffer[below(old.size)] ^= 1;
        STATUS(kiln_compare_swap(m.txn, m.coll, key.data, key.size,
                                 &(kiln_slice){m.buffer, old.size}, &desired),
               KILN_CONFLICT);
    }
    (void)kiln_get(m.txn, m.coll, key.data, key.size, &borrowed);
    OK(kiln_compare_swap(m.txn, m.coll, key.data, key.size, &borrowed, &desired));
    m.now.values[i] = desired;
}

static void
range_delete(size_t i)
{
    const size_t end = below(20) == 0 ? KEYS : i + below(8);
    const kiln_slice low = key_of(i), high = end < KEYS ? key_of(end) : (kiln_slice){NULL, 0};

    OK(kiln_delete_range(m.txn, m.coll, &low, &high, NULL));
    for (; i < end && i < KEYS; i++)
        m.now.values[i] = (kiln_slice){NULL, 0};
}

static void
bulk_refill(void)
{
    kiln_bulk *bulk;

    OK(kiln_coll_clear(m.txn, m.coll));
    memset(m.now.values, 0, sizeof(m.now.values));
    OK(kiln_bulk_begin(m.txn, m.coll, &bulk));
    for (size_t i = below(2) * KEYS; i < KEYS; i += 1 + below(3)) {
        const kiln_slice key = key_of(i), value = m.now.values[i] = value_new();

        OK(kiln_bulk_add(bulk, key.data, key.size, value.data, value.size));
    }
    OK(kiln_bulk_end(bulk));
}

static void
operate(void)
{
    size_t i = below(KEYS);
    const size_t choice = below(200);

    if (choice < 50) {
        put_one(i);
    } else if (choice < 70) {
        put_batch();
    } else if (choice < 110) {
        splice_one(i);
    } else if (choice < 125) {
        swap_one(i);
    } else if (choice < 140) {
        OK(kiln_merge(m.txn, m.coll, key_of(i).data, key_of(i).size, merge_from_other, &i));
    } else if (choice < 150) {
        range_delete(i);
    } else if (choice < 154) {
        const uint32_t mode = (uint32_t)below(3);

        OK(kiln_coll_compress(m.txn, m.coll, mode));
        m.now.on = mode != KILN_COMPRESS_OFF;
    } else if (choice < 155) {
        bulk_refill();
    } else if (choice < 160) {
        batch_reads();
    }
    point_reads(i);
}

static void
transact(void)
{
    const struct contents before = m.now;
    struct contents saved;

    m.txn = engine_begin(m.db, KILN_WRITE);
    for (size_t n = below(6); n > 0; n--)
        operate();
    if (below(4) == 0) {
        saved = m.now;
        OK(kiln_savepoint(m.txn));
        for (size_t n = below(10); n > 0; n--)
            operate();
        OK(kiln_savepoint_rollback(m.txn));
        m.now = saved;
        operate();
    }
    if (below(8) == 0) {
        scan();
        kiln_txn_abort(m.txn);
        m.now = before;
    } else {
        OK(kiln_txn_commit(m.txn));
    }
}

static void
crash(void)
{
    struct simdisk *after = simdisk_clone(m.disk, ftk_random_next(&m.random));

    OK(kiln_close(m.db));
    simdisk_free(m.disk);
    m.disk = after;
    simdisk_crash(m.disk, ftk_random_next(&m.random));
    m.db = engine_open(m.disk, 0);
}

static void
round_run(void)
{
    kiln_compression_info info;
    bool more;

    m.now = (struct contents){0};
    m.disk = simdisk_new(NULL);
    m.db = engine_open(m.disk, KILN_CREATE);
    m.txn = engine_begin(m.db, KILN_WRITE);
    m.coll = engine_coll(m.txn, "values");
    OK(kiln_txn_commit(m.txn));
    for (unsigned n = 1; n <= 200; n++) {
        transact();
        for (size_t steps = below(3); steps > 0; steps--)
            OK(kiln_tasks_step(m.db, 1 + (uint32_t)below(30), &more));
        if (below(40) == 0)
            crash();
        if (n % 10 == 0)
            (void)all_verify();
        if (n % 50 == 0)
            engine_check(m.db);
    }
    OK(kiln_tasks_wait(m.db, UINT32_MAX));
    info = all_verify();
    CHECK(!info.pending);
    if (!m.now.on)
        CHECK(info.stored_bytes == info.plain_bytes && info.dictionary_bytes == 0);
    engine_end(m.disk, m.db);
    while (m.memory_count > 0)
        free(m.memory[--m.memory_count]);
}

static void
any_calls_during_any_conversion(void)
{
    for (uint64_t round = 0; round < test_rounds(6); round++) {
        m.random = test_random();
        (void)test_encryption_choose(round);
        (void)test_layers_choose(round, test_seed());
        round_run();
    }
    test_encryption_reset();
    test_layers_reset();
}

TEST_MAIN("compress_model", TEST(any_calls_during_any_conversion))
