/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn: a transaction writes its pages early on advice, and only while it appends. */
#include "engine/txn/txn_spill.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 200000, VALUE_BYTES = 100, SOME_BYTES = 10 << 20, ALL_BYTES = KEYS * VALUE_BYTES };

static void
keys_put(kiln_txn *txn, kiln_coll coll, uint64_t stride)
{
    uint8_t key[8], value[VALUE_BYTES];

    memset(value, 'a', sizeof(value));
    for (uint64_t i = 0; i < KEYS; i++) {
        ftk_put_be64(key, i * stride % KEYS);
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
    }
}

/* Returns the dirty bytes after the puts. */
static uint64_t
load(bool advises, uint64_t stride)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, "c");
    uint8_t key[8];
    uint64_t dirty;
    kiln_slice value;

    if (advises)
        txn_spill_early(txn);
    keys_put(txn, coll, stride);
    dirty = engine_stat(db).cache_dirty_bytes;
    ftk_put_be64(key, 0);
    OK(kiln_put(txn, coll, key, sizeof(key), "b", 1, 0)); /* into a leaf that is written */
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));

    db = engine_open(disk, 0);
    txn = engine_begin(db, KILN_READ);
    for (uint64_t i = 0; i < KEYS; i += 97) {
        ftk_put_be64(key, i);
        OK(kiln_get(txn, coll, key, sizeof(key), &value));
        CHECK_EQ(value.size, i == 0 ? 1 : VALUE_BYTES);
    }
    kiln_txn_abort(txn);
    engine_end(disk, db);
    return dirty;
}

static void
only_advised_appends_are_written_early(void)
{
    CHECK(load(true, 1) < SOME_BYTES);
    CHECK(load(false, 1) > ALL_BYTES);
    CHECK(load(true, 7919) > ALL_BYTES);
}

TEST_MAIN("engine_spill_early", TEST(only_advised_appends_are_written_early))
