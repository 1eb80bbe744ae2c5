/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/api/guest_testing.h -- helpers; two handles act as two processes. */
#ifndef TESTS_GUEST_TESTING_H
#define TESTS_GUEST_TESTING_H

#include "engine/share/ownership.h"
#include "tests/support/record_testing.h"

enum { PATIENCE_MS = 60000 };

/* An owner stays one until it closes, so that the roles do not depend on the machine's speed. */
static inline kiln_options
shared_options(uint32_t flags)
{
    kiln_options options = KILN_OPTIONS_INIT;

    ownership_pace_set(OWNERSHIP_STEADY);
    options.flags = flags | KILN_NO_WARM | KILN_NO_DIRECT_IO;
    options.durability = KILN_OS;
    options.checkpoint_ms = UINT32_MAX;
    options.rfl_segment_bytes = 2 << 20;
    return options;
}

static inline kiln_db *
db_open_with(const char *path, uint32_t flags)
{
    const kiln_options options = shared_options(flags);
    kiln_db *db = NULL;

    OK(kiln_open(path, &options, &db));
    return db;
}

static inline kiln_db *
guest_open_with(uint32_t flags)
{
    kiln_db *db = db_open_with(test_path("db"), KILN_SHARED | flags);

    REQUIRE(!ownership_is_held(db->guest));
    return db;
}

/* The counter is 0 before its first increment. */
static inline uint64_t
counter_get(kiln_txn *txn)
{
    uint64_t count = 0;
    kiln_slice value;
    kiln_coll coll;

    if (kiln_coll_open(txn, "counter", 0, &coll) == KILN_OK) {
        OK(kiln_get(txn, coll, "n", 1, &value));
        memcpy(&count, value.data, sizeof(count));
    }
    return count;
}

static inline uint64_t
counter_of(kiln_db *db)
{
    kiln_txn *txn = records_begin(db, KILN_READ);
    const uint64_t count = counter_get(txn);

    kiln_txn_abort(txn);
    return count;
}

static inline uint64_t
counter_increment(kiln_db *db)
{
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const uint64_t count = counter_get(txn) + 1;
    kiln_coll coll;

    OK(kiln_coll_open(txn, "counter", KILN_COLL_CREATE, &coll));
    OK(kiln_put(txn, coll, "n", 1, &count, sizeof(count), 0));
    OK(kiln_txn_commit(txn));
    return count;
}

static inline uint64_t
newest_id(kiln_db *db)
{
    kiln_txn *txn = records_begin(db, KILN_READ);
    const uint64_t id = kiln_txn_id(txn);

    kiln_txn_abort(txn);
    return id;
}

/* Leave free pages at the start of the file, so that a compaction has pages to move. */
static inline void
garbage_make(kiln_db *db)
{
    static const char value[1000] = "garbage";
    kiln_coll colls[2];
    kiln_txn *txn;

    for (int i = 0; i < 2; i++) {
        txn = records_begin(db, KILN_WRITE);
        OK(kiln_coll_open(txn, i == 0 ? "garbage" : "kept", KILN_COLL_CREATE, &colls[i]));
        for (uint32_t key = 0; key < (i == 0 ? 8000 : 100); key++)
            OK(kiln_put(txn, colls[i], &key, sizeof(key), value, sizeof(value), 0));
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
    }
    txn = records_begin(db, KILN_WRITE);
    OK(kiln_coll_drop(txn, colls[0]));
    OK(kiln_txn_commit(txn));
}

#endif
