/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/recovery/test_engine_long_replay.c -- a log so long that its puts are applied
 * by a thread while the replay reads on (engine/recovery/recovery_batch.c): against a model, and
 * with calls refused in either thread.
 */
#include <stdlib.h>

#include "ftk/mem.h"
#include "tests/unit/engine/engine_testing.h"

enum {
    COLLS = 20,
    KEYS = 30000,
    VALUE_BYTES = 1000,
    TXNS = 1000,
    PUTS = 90, /* a transaction: 90 MB in all, where a set has 24 */
};

static uint32_t versions[KEYS]; /* 0: the key is not there */

static kiln_db *
open_long(uint32_t flags)
{
    kiln_options options = engine_options(flags);
    kiln_db *db = NULL;

    options.durability = KILN_OS;
    options.checkpoint_ms = UINT32_MAX;
    OK(kiln_cache_limit(UINT64_C(320) << 20)); /* also of the later opens */
    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static void
colls_open(kiln_txn *txn, kiln_coll colls[COLLS])
{
    char name[16];

    for (unsigned i = 0; i < COLLS; i++) {
        snprintf(name, sizeof name, "c%u", i);
        colls[i] = engine_coll(txn, name);
    }
}

/* Few transactions do more than put, for that waits until all before it is applied: each 400th
 * deletes between its puts and takes some back. */
static void
changes_make(kiln_db *db, uint32_t number, struct ftk_random *random)
{
    static uint8_t value[VALUE_BYTES];
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll colls[COLLS];

    colls_open(txn, colls);
    for (uint32_t i = 0; i < PUTS; i++) {
        uint32_t key = (uint32_t)ftk_random_below(random, KEYS);
        memcpy(value, &number, sizeof number);
        memcpy(value + 4, &key, sizeof key);
        if (number % 400 == 0 && i == PUTS / 2) {
            OK(kiln_savepoint(txn));
            OK(kiln_put(txn, colls[key % COLLS], &key, sizeof key, "taken back", 10, 0));
            OK(kiln_savepoint_rollback(txn));
        }
        if (number % 400 == 0 && i % 40 == 0 && versions[key] > 0) {
            OK(kiln_delete(txn, colls[key % COLLS], &key, sizeof key));
            versions[key] = 0;
            continue;
        }
        OK(kiln_put(txn, colls[key % COLLS], &key, sizeof key, value, sizeof value, 0));
        versions[key] = number;
    }
    OK(kiln_txn_commit(txn));
}

static void
changes_expect(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_coll colls[COLLS];
    unsigned wrong = 0;

    colls_open(txn, colls);
    for (uint32_t key = 0; key < KEYS; key++) {
        kiln_slice value;
        kiln_status rc = kiln_get(txn, colls[key % COLLS], &key, sizeof key, &value);
        if (versions[key] == 0)
            wrong += rc != KILN_NOTFOUND;
        else
            wrong += rc != KILN_OK || value.size != VALUE_BYTES ||
                     memcmp(value.data, &versions[key], 4) != 0 ||
                     memcmp((const uint8_t *)value.data + 4, &key, 4) != 0;
    }
    CHECK_EQ(wrong, 0);
    kiln_txn_abort(txn);
}

static void
a_long_log_brings_back_all_whatever_is_refused_meanwhile(void)
{
    struct ftk_random random = test_random();
    kiln_db *db = open_long(KILN_CREATE), *none = NULL;
    kiln_options options = engine_options(0);
    kiln_stat stat = {.size = sizeof stat};
    unsigned refused = 0;
    uint64_t calls = 0;

    for (uint32_t number = 1; number <= TXNS; number++)
        changes_make(db, number, &random);
    db_abandon(db);
    for (unsigned i = 0; i < 20; i++) { /* first none, then one in one of the threads */
        if (i > 0 && i < 6)
            ftk_fault_arm(FTK_FAULT_THREAD, i, 1);
        else
            ftk_fault_arm(FTK_FAULT_ALLOC, i == 0 ? UINT64_MAX : ftk_random_below(&random, calls),
                          1);
        kiln_status rc = kiln_open(test_path("db"), &options, &none);
        if (i == 0)
            calls = ftk_fault_calls(FTK_FAULT_ALLOC);
        ftk_fault_disarm();
        if (rc == KILN_OK) {
            changes_expect(none);
            db_abandon(none);
        } else {
            CHECK_EQ(rc, KILN_NOMEM);
            refused++;
        }
    }
    printf("%u opens refused; ", refused);
    db = open_long(0);
    OK(kiln_stat_get(db, &stat));
    CHECK(stat.recovered_ops > TXNS * (PUTS - 5));
    changes_expect(db);
    engine_check(db);
    OK(kiln_close(db));
}

TEST_MAIN("engine_long_replay", TEST(a_long_log_brings_back_all_whatever_is_refused_meanwhile))
