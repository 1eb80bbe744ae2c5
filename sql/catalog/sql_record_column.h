/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_record_column.h -- the record id of a WITHOUT ROWID table.
 *
 * Such a table is declared to SQLite as WITHOUT ROWID too.  Otherwise the names rowid, oid and
 * _rowid_ would mean its record id in a subquery, and not the outer row.  Its primary key there is
 * the *record column*, a hidden last column with the record id.  So xUpdate gets the same arguments
 * as for any other table.
 */
#ifndef SQL_RECORD_COLUMN_H
#define SQL_RECORD_COLUMN_H

#include "sql/catalog/sql_null_tests.h"

/* Its number in the virtual table; -1: that has a rowid.  A client reads pages by the rowid. */
static inline int
sql_record_column(const struct sql_table *table)
{
    int number = (int)table->column_count;

    if (!table->without_rowid || table->imposed || sql_column_find(table, SQL_RECORD_COLUMN) >= 0)
        return -1;
    while (sql_null_tested(table, number) >= 0)
        number++;
    return number < SQL_COLUMNS_MAX ? number : -1;
}

#endif
