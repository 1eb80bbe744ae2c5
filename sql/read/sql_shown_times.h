/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_shown_times.h -- instants in a program's own connection.
 *
 * There an instant is the text that it shows, and has no collation.  The texts of the years 0 to
 * 9999 sort as their instants do.  A *far* instant, outside of those years, shows its count of
 * microseconds, which does not:
 *
 *     by time    -62198755200000000   2024-03-01 13:05:00   9999-12-31 ...   253402318799000000
 *     by text    -62198755200000000   2024-03-01 13:05:00   253402318799000000   9999-12-31 ...
 *
 * So a search finds all instants that may pass, and SQLite checks their texts.  Most columns have no
 * far instant.  If an index shows that, the column is marked.  Then the index also gives the order,
 * and an upper bound ends a search.  Each new snapshot checks the marks again.
 */
#ifndef SQL_SHOWN_TIMES_H
#define SQL_SHOWN_TIMES_H

#include "sql/sql_read_internal.h"

/* sql_condition_bind for <, <=, > and >=.  The result is wide enough for BINARY and for
 * SQL_TIME_COLLATION, and for an operand of any affinity. */
kiln_status sql_shown_range_bind(const struct sql_table *table,
                                 const struct sql_condition *condition, sqlite3_value *value,
                                 uint8_t *op_out, kiln_datum *datum_out);
/* For xBestIndex: marks the column if an index shows that it has no far instant.  Returns that. */
bool sql_far_times_exclude(struct sql_table *table, int column);
/* Before a statement reads: removes the marks that no longer hold.  If there is one, it expires all
 * statements, and returns true. */
bool sql_far_times_notice(kiln_sql *sql);

#endif
