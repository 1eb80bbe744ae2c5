/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_sql_crash.c -- each step of a schema's life happens completely or not at all:
 * after a power cut at any moment, and when any allocation, of kiln or of SQLite, or a write fails.
 */
#include <errno.h>

#include "engine/open/open.h"
#include "tests/support/simdisk.h"
#include "tests/unit/sql/sql_testing.h"

static const char *const steps[] = {
    "CREATE TABLE t(id INTEGER PRIMARY KEY, s TEXT UNIQUE, n INT CHECK (n > 0))",
    ("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40) "
     "INSERT INTO t(s, n) SELECT 's' || i, i % 7 + 1 FROM n"),
    "CREATE INDEX by_n ON t(n DESC, s)",
    "ALTER TABLE t ADD g DOCUMENT DEFAULT '{\"x\":1}'",
    "ALTER TABLE t RENAME n TO m",
    "CREATE TABLE u AS SELECT s, m * 2 AS d FROM t",
    "ALTER TABLE u DROP d",
    "DROP INDEX by_n",
    "ALTER TABLE t RENAME TO v",
    "DROP TABLE u"};
enum { STEPS = sizeof(steps) / sizeof(*steps), STATE_BYTES = 8192 };

static char states[STEPS + 1][STATE_BYTES]; /* before each step, and after the last */
static size_t step;                         /* the one that is running */

static kiln_db *
database_open(struct simdisk *disk, kiln_sql **sql_out)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .rfl_segment_bytes = 2 << 20};
    kiln_db *db = NULL;

    REQUIRE_OK(db_open("db", &options, &environment, &db));
    REQUIRE_EQ(kiln_sql_open(db, NULL, sql_out), KILN_OK);
    return db;
}

/* The schema and all rows.  It may run inside another call of ask, before that has its answer. */
static const char *
state_of(kiln_sql *sql)
{
    static const char *const queries[] = {"SELECT name, sql FROM kiln_schema", "SELECT * FROM t",
                                          "SELECT * FROM u", "SELECT * FROM v",
                                          "SELECT id FROM t WHERE s > 's3' ORDER BY s"};
    static char state[STATE_BYTES];
    size_t used = 0;

    for (size_t i = 0; i < sizeof(queries) / sizeof(*queries); i++)
        used +=
            (size_t)snprintf(state + used, sizeof(state) - used, "%.1500s\n", ask(sql, queries[i]));
    return state;
}

static void
states_learn(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_sql *sql;
    kiln_db *db = database_open(disk, &sql);

    for (step = 0; step <= STEPS; step++) {
        (void)snprintf(states[step], STATE_BYTES, "%s", state_of(sql));
        if (step < STEPS)
            REQUIRE_STR(ask(sql, steps[step]), "");
    }
    kiln_sql_close(sql);
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
}

static void
power_cut(void *count, struct simdisk *disk, uint64_t number)
{
    struct simdisk *clone = simdisk_clone(disk, number);
    kiln_sql *sql;

    simdisk_crash(clone, test_seed() + number);
    kiln_db *db = database_open(clone, &sql);
    const char *state = state_of(sql);
    if (step == STEPS || strcmp(state, states[step + 1]) != 0)
        CHECK_STR(state, states[step]);
    kiln_sql_close(sql);
    db_abandon(db);
    simdisk_free(clone);
    ++*(uint64_t *)count;
}

static void
a_power_cut_leaves_whole_statements(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    uint64_t count = 0;
    kiln_sql *sql;
    kiln_db *db = database_open(disk, &sql);

    states_learn();
    simdisk_hook(disk, power_cut, &count);
    for (step = 0; step < STEPS;) {
        REQUIRE_EQ(kiln_sql_exec(sql, steps[step]), KILN_OK);
        if (++step % 4 == 0)
            REQUIRE_OK(kiln_checkpoint(db));
    }
    simdisk_hook(disk, NULL, NULL);
    kiln_sql_close(sql);
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
    printf("    %llu crash states\n", (unsigned long long)count);
    CHECK(count >= (uint64_t)2 * STEPS);
}

/* ---- faults ---------------------------------------------------------------------------------- */

static sqlite3_mem_methods sqlite_memory;
static uint64_t sqlite_countdown; /* the allocation that makes it 0 fails */

static void *
failing_malloc(int size)
{
    return sqlite_countdown > 0 && --sqlite_countdown == 0 ? NULL : sqlite_memory.xMalloc(size);
}

static void *
failing_realloc(void *memory, int size)
{
    return sqlite_countdown > 0 && --sqlite_countdown == 0 ? NULL
                                                           : sqlite_memory.xRealloc(memory, size);
}

/* Repeats each step with ever later failures, until it succeeds. */
static void
allocations_fail(bool in_sqlite, bool in_transaction, uint64_t every)
{
    struct ftk_random random = test_random();
    struct simdisk *disk = simdisk_new(NULL);
    uint64_t failures = 0;
    kiln_sql *sql;
    kiln_db *db = database_open(disk, &sql);

    for (step = 0; step < STEPS; step++) {
        kiln_status rc = KILN_NOMEM;
        for (uint64_t nth = 1; rc != KILN_OK; nth += test_step(&random, every)) {
            REQUIRE(nth < 100000);
            if (in_transaction)
                REQUIRE_STR(ask(sql, "BEGIN"), "");
            if (in_sqlite)
                sqlite_countdown = nth;
            else
                ftk_fault_arm(FTK_FAULT_ALLOC, nth, 1);
            rc = kiln_sql_exec(sql, steps[step]);
            bool met = in_sqlite ? sqlite_countdown == 0 : ftk_fault_hits(FTK_FAULT_ALLOC) > 0;
            sqlite_countdown = 0;
            ftk_fault_disarm();
            if (rc == KILN_OK && met && in_transaction) { /* it did without; try later ones */
                REQUIRE_STR(state_of(sql), states[step + 1]);
                REQUIRE_STR(ask(sql, "ROLLBACK"), "");
                rc = KILN_NOMEM;
            }
            failures += rc != KILN_OK;
            REQUIRE_MSG(rc == KILN_OK || rc == KILN_NOMEM, "%s: %s", steps[step],
                        kiln_sql_error(sql));
            CHECK(in_transaction || !kiln_sql_in_transaction(sql));
            if (kiln_sql_in_transaction(sql))
                REQUIRE_STR(ask(sql, "COMMIT"), "");
            REQUIRE_STR(state_of(sql), states[step + (rc == KILN_OK)]);
        }
    }
    kiln_sql_close(sql);
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
    printf("    %llu failed statements\n", (unsigned long long)failures);
    CHECK(failures > STEPS);
}

static void
a_failed_allocation_changes_nothing(void)
{
    sqlite3_shutdown();
    REQUIRE_EQ(sqlite3_config(SQLITE_CONFIG_GETMALLOC, &sqlite_memory), SQLITE_OK);
    sqlite3_mem_methods failing = sqlite_memory;
    failing.xMalloc = failing_malloc;
    failing.xRealloc = failing_realloc;
    REQUIRE_EQ(sqlite3_config(SQLITE_CONFIG_MALLOC, &failing), SQLITE_OK);
    states_learn();
    for (int in_transaction = 0; in_transaction < 2; in_transaction++) {
        allocations_fail(false, in_transaction, 10);
        allocations_fail(true, in_transaction, 200);
    }
}

static void
a_failed_commit_leaves_whole_statements(void)
{
    states_learn();
    for (step = 0; step < STEPS; step++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_sql *sql;
        kiln_db *db = database_open(disk, &sql);
        for (size_t i = 0; i < step; i++)
            REQUIRE_STR(ask(sql, steps[i]), "");
        simdisk_fail(disk, SIMDISK_WRITE, 1, UINT64_MAX, EIO);
        CHECK_EQ(kiln_sql_exec(sql, steps[step]), KILN_FAILED);
        CHECK(!kiln_sql_in_transaction(sql));
        kiln_sql_close(sql);
        db_abandon(db);
        simdisk_fail_clear(disk);
        power_cut(&(uint64_t){0}, disk, step);
        simdisk_free(disk);
    }
}

TEST_MAIN("sql_crash", TEST(a_power_cut_leaves_whole_statements),
          TEST(a_failed_allocation_changes_nothing), TEST(a_failed_commit_leaves_whole_statements))
