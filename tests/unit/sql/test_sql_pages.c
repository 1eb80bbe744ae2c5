/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_pages.c -- a LIMIT or OFFSET that is pushed down loses no row. */
#include "tests/unit/sql/sql_testing.h"

static kiln_db *db;
static kiln_sql *sql;

/* Ten rows share each `a`.  `b` descends. */
static void
start(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, NULL, &sql), KILN_OK);
    CHECK_STR(ask(sql, "CREATE TABLE t(k INTEGER PRIMARY KEY, a INT NOT NULL, b INT NOT NULL);"
                       "CREATE INDEX by_a ON t(a); WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 "
                       "FROM n WHERE i < 4999) INSERT INTO t SELECT i + 1, i / 10, -i FROM n"),
              "");
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static void
an_offset_may_end_among_ties(void)
{
    start();
    CHECK_STR(ask(sql, "SELECT k FROM t ORDER BY a, b LIMIT 3 OFFSET 1008"), "1002;1001;1020");
    CHECK_STR(ask(sql, "SELECT k FROM t ORDER BY a DESC, k LIMIT 2 OFFSET 1005"), "3996;3997");
    finish();
}

static void
a_limit_counts_only_the_rows_that_sqlite_accepts(void)
{
    start();
    CHECK_STR(ask(sql, "SELECT k FROM t WHERE k % 2000 = 1 ORDER BY b LIMIT 2"), "4001;2001");
    CHECK_STR(ask(sql, "SELECT k FROM t WHERE k % 2000 = 1 ORDER BY a, b LIMIT 2"), "1;2001");
    finish();
}

TEST_MAIN("sql_pages", TEST(an_offset_may_end_among_ties),
          TEST(a_limit_counts_only_the_rows_that_sqlite_accepts))
