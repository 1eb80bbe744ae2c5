/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_dense.c -- batches that have many keys for one leaf, against a
 * model.
 */
#include <stdlib.h>

#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 30000, BATCH_MAX = 700, VALUE_MAX = 900, LONG_KEY = 200 };

/* A key's value is some bytes of the same number; 0: there is no such key. */
struct model {
    uint8_t value[KEYS];
    uint64_t count;
};

struct dense {
    uint32_t page_bytes, key_bytes, value_max;
    kiln_durability durability; /* with KILN_OS leaves are changed in place */
};

static struct simdisk *disk;
static kiln_db *db;
static kiln_txn *txn;
static kiln_coll coll;
static struct ftk_random ran;
static const struct dense *dense;
static struct model now, before, committed;

static uint32_t
below(uint32_t bound)
{
    return (uint32_t)ftk_random_below(&ran, bound);
}

/* Every third number is 256 greater, so that the distance of neighbours changes. */
static kiln_slice
key_of(uint32_t k, uint8_t *bytes)
{
    memset(bytes, 'k', dense->key_bytes);
    ftk_put_be64(bytes + dense->key_bytes - 8, (uint64_t)k * 256 + (k % 3 == 0 ? 255 : 0));
    return (kiln_slice){bytes, dense->key_bytes};
}

static kiln_slice
value_of(uint8_t value)
{
    static uint8_t bytes[256][VALUE_MAX];

    memset(bytes[value], value, sizeof bytes[value]);
    return (kiln_slice){bytes[value], value * dense->value_max / 255};
}

/* Some keys from one on, some of them twice, in any order. */
static void
put_dense(struct model *model)
{
    static uint8_t bytes[BATCH_MAX][LONG_KEY];
    kiln_slice keys[BATCH_MAX], values[BATCH_MAX];
    uint32_t numbers[BATCH_MAX], n = 0, wanted = 1 + below(BATCH_MAX), step = 1 + below(5);
    static uint32_t ended; /* the last batch; most go on from there, as on a walk */
    uint32_t k = below(3) > 0 ? ended % KEYS : below(KEYS);
    bool fresh = below(2) == 0, ascending = below(2) == 0;
    size_t done = 0;

    for (; n < wanted && k < KEYS; k += below(30) == 0 ? 0 : 1 + below(step)) {
        if (fresh && (model->value[k] != 0 || (n > 0 && numbers[n - 1] == k))) {
            k++;
            continue;
        }
        numbers[n++] = k;
    }
    ended = k;
    for (uint32_t i = n; i > 1 && !ascending; i--) {
        uint32_t other = below(i), swap = numbers[i - 1];
        numbers[i - 1] = numbers[other];
        numbers[other] = swap;
    }
    for (uint32_t i = 0; i < n; i++) {
        uint8_t value = (uint8_t)(1 + below(255));
        keys[i] = key_of(numbers[i], bytes[i]);
        values[i] = value_of(value);
        model->count += model->value[numbers[i]] == 0;
        model->value[numbers[i]] = value;
    }
    OK(kiln_put_many(txn, coll, keys, values, n, fresh ? KILN_PUT_INSERT : KILN_PUT_REPLACE,
                     &done));
    REQUIRE_EQ(done, n);
}

static void
delete_some(struct model *model)
{
    uint8_t bytes[LONG_KEY];

    for (uint32_t k = below(KEYS), end = k + below(1500); k < end && k < KEYS; k++) {
        kiln_slice key = key_of(k, bytes);
        if (model->value[k] == 0 || below(4) == 0)
            continue;
        OK(kiln_delete(txn, coll, key.data, key.size));
        model->value[k] = 0;
        model->count--;
    }
}

static void
expect(kiln_txn *reader, const struct model *model)
{
    kiln_cursor *cursor = NULL;
    uint8_t bytes[LONG_KEY];
    kiln_slice key, value;
    uint64_t found = 0;

    OK(kiln_coll_count(reader, coll, &found));
    REQUIRE_EQ(found, model->count);
    OK(kiln_cursor_open(reader, coll, 0, &cursor));
    for (uint32_t k = 0; k < KEYS; k++) {
        kiln_slice its = key_of(k, bytes), wanted = value_of(model->value[k]);
        if (model->value[k] == 0)
            continue;
        OK(found == model->count ? kiln_cursor_first(cursor) : kiln_cursor_next(cursor));
        found--;
        OK(kiln_cursor_item(cursor, &key, &value));
        REQUIRE_EQ(key.size, its.size);
        REQUIRE_MEM(key.data, its.data, its.size);
        REQUIRE_EQ(value.size, wanted.size);
        REQUIRE_MEM(value.data, wanted.data, wanted.size);
    }
    kiln_cursor_close(cursor);
}

/* A transaction with a savepoint now and then, and a reader that begins beside it. */
static void
step(void)
{
    kiln_txn *reader = NULL;

    atomic_store(&db->window.rest, 0); /* leaves are changed in place again behind a reader */
    txn = engine_begin(db, KILN_WRITE);
    now = committed;
    for (uint32_t i = 1 + below(4); i > 0; i--) {
        bool saves = below(5) == 0;
        before = now;
        if (saves)
            OK(kiln_savepoint(txn));
        if (below(6) == 0)
            delete_some(&now);
        else
            put_dense(&now);
        if (saves && below(2) == 0) {
            OK(kiln_savepoint_rollback(txn));
            now = before;
        }
        if (reader == NULL && below(8) == 0)
            reader = engine_begin(db, KILN_READ);
    }
    if (below(10) == 0) {
        kiln_txn_abort(txn);
        now = committed;
    } else {
        OK(kiln_txn_commit(txn));
    }
    if (reader != NULL) {
        expect(reader, &committed);
        kiln_txn_abort(reader);
    }
    committed = now;
}

static void
dense_batches_agree_with_a_model(void)
{
    static const struct dense all[] = {{4096, 8, 0, KILN_OS},
                                       {4096, 16, VALUE_MAX, KILN_OS},
                                       {4096, LONG_KEY, 0, KILN_FULL},
                                       {16384, 9, 60, KILN_FULL}};

    ran = test_random();
    for (unsigned i = 0; i < sizeof all / sizeof *all; i++) {
        kiln_options options = engine_options(KILN_CREATE);
        dense = &all[i];
        options.page_bytes = dense->page_bytes;
        options.durability = dense->durability;
        memset(&committed, 0, sizeof committed);
        disk = simdisk_new(NULL);
        REQUIRE_OK(engine_try_open(disk, &options, &db));
        txn = engine_begin(db, KILN_WRITE);
        coll = engine_coll(txn, "c");
        OK(kiln_txn_commit(txn));
        for (uint64_t n = 0; n < test_rounds(150); n++) {
            step();
            if (n % 50 == 49) {
                txn = engine_begin(db, KILN_READ);
                expect(txn, &committed);
                kiln_txn_abort(txn);
                engine_check(db);
            }
        }
        CHECK_EQ(atomic_load(&db->window.changes) > 0, dense->durability == KILN_OS);
        engine_end(disk, db);
    }
}

TEST_MAIN("engine_dense", TEST(dense_batches_agree_with_a_model))
