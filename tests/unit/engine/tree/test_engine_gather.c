/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_gather.c -- single puts here and there in a tree larger than
 * the cache are gathered, and nobody can tell: whatever comes between finds them.
 */
#include <stdlib.h>

#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 120000, VALUE = 100 };

static kiln_db *db;
static uint32_t model[KEYS], before[KEYS]; /* what is in each value; 0: as it was loaded */
static uint64_t last;                      /* put */

static void
begin(void)
{
    kiln_options options = engine_options(KILN_CREATE | KILN_NO_DIRECT_IO);
    kiln_txn *txn;

    OK(kiln_cache_limit(4u << 20));
    options.durability = KILN_OS;
    OK(kiln_open(test_path("db"), &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    OK(engine_series(txn, engine_coll(txn, "c"), 0, KEYS, VALUE));
    OK(kiln_txn_commit(txn));
    memset(model, 0, sizeof model);
}

static void
put_one(kiln_txn *txn, kiln_coll coll, uint64_t n, uint32_t value)
{
    uint8_t key[8], bytes[VALUE] = {0};

    engine_key(n, key);
    ftk_put_le32(bytes, value);
    OK(kiln_put(txn, coll, key, sizeof key, bytes, sizeof bytes, 0));
    model[n] = value;
    last = n;
}

static void
check_one(kiln_txn *txn, kiln_coll coll, uint64_t n)
{
    uint8_t key[8];
    kiln_slice value;

    engine_key(n, key);
    kiln_status rc = kiln_get(txn, coll, key, sizeof key, &value);
    if (model[n] == UINT32_MAX) {
        STATUS(rc, KILN_NOTFOUND);
    } else if (model[n] != 0) {
        OK(rc);
        CHECK_EQ(ftk_get_le32(value.data), model[n]);
    }
}

/* What comes between puts: each sees all of them. */
static void
interrupt(kiln_txn *txn, kiln_coll coll, struct ftk_random *random)
{
    uint64_t n = ftk_random_below(random, KEYS), count = 0, there = 0;
    kiln_cursor *cursor = NULL;
    uint8_t key[8];

    engine_key(n, key);
    switch (ftk_random_below(random, 6)) {
    case 0: check_one(txn, coll, last); break;
    case 1:
        STATUS(kiln_delete(txn, coll, key, sizeof key),
               model[n] == UINT32_MAX ? KILN_NOTFOUND : KILN_OK);
        model[n] = UINT32_MAX;
        break;
    case 2:
        for (uint64_t i = 0; i < KEYS; i++)
            there += model[i] != UINT32_MAX;
        OK(kiln_coll_count(txn, coll, &count));
        CHECK_EQ(count, there);
        break;
    case 3:
        OK(kiln_cursor_open(txn, coll, 0, &cursor));
        put_one(txn, coll, n, 77);
        OK(kiln_cursor_seek(cursor, key, sizeof key));
        kiln_cursor_close(cursor);
        break;
    case 4:
        memcpy(before, model, sizeof model);
        OK(kiln_savepoint(txn));
        for (unsigned i = 0; i < 50; i++)
            put_one(txn, coll, ftk_random_below(random, KEYS), 5);
        OK(kiln_savepoint_rollback(txn));
        memcpy(model, before, sizeof model);
        break;
    case 5:
        STATUS(kiln_put(txn, coll, key, sizeof key, "x", 1, KILN_PUT_INSERT),
               model[n] == UINT32_MAX ? KILN_OK : KILN_EXISTS);
        if (model[n] == UINT32_MAX)
            put_one(txn, coll, n, 9);
        break;
    }
}

static void
nobody_can_tell(void)
{
    static uint32_t committed[KEYS];
    struct ftk_random random = test_random();
    uint32_t number = 100;
    bool gathered = false;

    begin();
    for (uint64_t round = 0; round < test_rounds(30); round++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = engine_coll(txn, "c");
        uint64_t puts = 1 + ftk_random_below(&random, 3000);
        memcpy(committed, model, sizeof model);
        for (uint64_t i = 0; i < puts; i++) {
            put_one(txn, coll, ftk_random_below(&random, KEYS), number++);
            gathered |= txn->writer.gathered != NULL;
            if (ftk_random_below(&random, 400) == 0)
                interrupt(txn, coll, &random);
        }
        if (ftk_random_below(&random, 4) == 0) {
            kiln_txn_abort(txn);
            memcpy(model, committed, sizeof model);
        } else {
            OK(kiln_txn_commit(txn));
        }
        txn = engine_begin(db, KILN_READ);
        for (unsigned i = 0; i < 300; i++)
            check_one(txn, coll, ftk_random_below(&random, KEYS));
        kiln_txn_abort(txn);
    }
    CHECK(gathered);
    kiln_txn *txn = engine_begin(db, KILN_READ);
    for (uint64_t i = 0; i < KEYS; i++)
        check_one(txn, engine_coll(txn, "c"), i);
    kiln_txn_abort(txn);
    engine_check(db);
    OK(kiln_close(db));
}

/* The value of another collection is given up behind a look at the puts. */
struct source {
    kiln_txn *txn;
    kiln_coll coll;
};

static int
look_and_give_up(void *context, void *buffer, size_t size)
{
    const struct source *source = context;

    (void)buffer;
    (void)size;
    check_one(source->txn, source->coll, 7);
    return 1;
}

static void
what_is_taken_back_takes_no_puts_along(void)
{
    struct ftk_random random = test_random();
    kiln_options options = engine_options(KILN_NO_DIRECT_IO);
    struct source source;
    kiln_coll other;

    begin();
    for (unsigned round = 0; round < 3; round++) {
        source.txn = engine_begin(db, KILN_WRITE);
        source.coll = engine_coll(source.txn, "c");
        other = engine_coll(source.txn, "d");
        for (uint32_t i = 0; i < 400; i++)
            put_one(source.txn, source.coll, ftk_random_below(&random, KEYS), 1 + i);
        STATUS(kiln_value_write(source.txn, other, "large", 5, 3 << 20, look_and_give_up, &source),
               KILN_CANCELED);
        for (uint32_t i = 0; i < 100; i++) { /* in turns */
            put_one(source.txn, source.coll, ftk_random_below(&random, KEYS), 1000 + i);
            OK(kiln_put(source.txn, other, &i, sizeof i, "x", 1, 0));
        }
        OK(kiln_txn_commit(source.txn));
    }
    db_abandon(db); /* what is not in the log is lost */
    OK(kiln_open(test_path("db"), &options, &db));
    source.txn = engine_begin(db, KILN_READ);
    for (uint64_t i = 0; i < KEYS; i++)
        check_one(source.txn, source.coll, i);
    kiln_txn_abort(source.txn);
    engine_check(db);
    OK(kiln_close(db));
}

TEST_MAIN("engine_gather", TEST(nobody_can_tell), TEST(what_is_taken_back_takes_no_puts_along))
