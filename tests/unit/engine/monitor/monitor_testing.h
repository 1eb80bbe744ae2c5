/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/monitor/monitor_testing.h -- what the tests of the monitor share: a database of
 * real files.
 */
#ifndef TESTS_MONITOR_TESTING_H
#define TESTS_MONITOR_TESTING_H

#include "engine/monitor/monitor_internal.h"
#include "ftk/clock.h"
#include "tests/unit/engine/engine_testing.h"

enum { PATIENCE_MS = 30000 };

/* Until the condition holds; the case ends when it does not in time. */
#define AWAIT(condition)                                                                           \
    for (uint64_t end_ns_ = ftk_clock_ns() + PATIENCE_MS * UINT64_C(1000000); !(condition);        \
         ftk_clock_sleep_ns(1000000))                                                              \
    REQUIRE_MSG(ftk_clock_ns() < end_ns_, "waited in vain for %s", #condition)

/* The monitor looks every 10 ms. */
static inline kiln_options
monitor_options(uint32_t flags)
{
    kiln_options options = engine_options(flags | KILN_CREATE | KILN_NO_WARM);

    options.durability = KILN_OS;
    options.checkpoint_ms = UINT32_MAX;
    options.reader_age_ms = 40;
    return options;
}

static inline kiln_db *
monitor_open(const char *path, uint32_t flags)
{
    kiln_options options = monitor_options(flags);
    kiln_db *db;

    OK(kiln_open(path, &options, &db));
    return db;
}

/* Into the collection "c". */
static inline void
monitor_put(kiln_db *db, const char *key, const void *value, size_t value_size)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_put(txn, engine_coll(txn, "c"), key, strlen(key), value, value_size, 0));
    OK(kiln_txn_commit(txn));
}

/* Until the monitor has begun so many more looks. */
static inline void
monitor_looks_pass(kiln_db *db, unsigned looks)
{
    for (unsigned i = 0; i < looks; i++) {
        uint64_t before_ns = atomic_load(&db->events.clock_ns);

        AWAIT(atomic_load(&db->events.clock_ns) != before_ns);
    }
}

#endif
