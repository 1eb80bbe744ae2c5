/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_null_tests.h -- lets an index serve NULLS LAST, and DESC NULLS FIRST.
 *
 * SQLite offers a virtual table only an order of plain columns.  A *null test* is a hidden column
 * whose value is `x IS NULL`, so that
 *
 *     ORDER BY x NULLS LAST      becomes      ORDER BY "kiln$null:x", x
 *
 * xBestIndex takes such a pair as one key.  The rows are the same if SQLite sorts them instead.
 *
 * Each column slows a write, so a table gets a null test only when a statement needs it.  They have
 * a bit each in sql_table.null_tests, and only SQLite sees them, after the table's own columns.
 */
#ifndef SQL_NULL_TESTS_H
#define SQL_NULL_TESTS_H

#include "sql/catalog/sql_catalog.h"

#define SQL_NULL_TEST_PREFIX "kiln$null:"

/* The column that the virtual table's column `number` tests; -1: that is no null test. */
static inline int
sql_null_tested(const struct sql_table *table, int number)
{
    uint64_t tests = number >= (int)table->column_count ? table->null_tests : 0;

    for (; tests != 0 && number > (int)table->column_count; number--)
        tests &= tests - 1;
    return tests != 0 && __builtin_ctzll(tests) < (int)table->column_count ? __builtin_ctzll(tests)
                                                                           : -1;
}

#endif
