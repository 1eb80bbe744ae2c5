/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_statistics.h -- the table sqlite_stat1, which ANALYZE fills for programs to read.
 *
 * kiln's planner does not use it.  A session has it only if sql_has_file_defaults is true.  In any
 * other it is empty and ignores writes, so that a dump of a SQLite database still loads.  A
 * program's own connection reads the stored rows.
 */
#ifndef BINDINGS_SQL_STATISTICS_H
#define BINDINGS_SQL_STATISTICS_H

#include "sql/sql_schema_internal.h"

#define SQL_STAT1 "sqlite_stat1"

/* The columns of its listing.  The last one is the row's key. */
#define SQL_STAT1_COLUMNS "tbl, idx, stat, kiln$key HIDDEN"
enum sql_stat1_column { SQL_STAT1_TABLE, SQL_STAT1_INDEX, SQL_STAT1_STAT, SQL_STAT1_KEY };

kiln_status sql_statistics_fill(struct sql_scan *scan);
kiln_status sql_statistics_change(kiln_sql *sql, const kiln_datum *old, sqlite3_value **values);

/* Does the session have the table?  ANALYZE creates it. */
kiln_status sql_statistics_exist(kiln_sql *sql, bool *exists_out);
kiln_status sql_statistics_drop(kiln_sql *sql);
/* Deletes the rows that have this name in a column, whatever the session's settings. */
kiln_status sql_statistics_forget(kiln_sql *sql, enum sql_stat1_column column, const char *name);
/* Creates the table, and replaces the rows of `name`, or with NULL all.  `name` is the table of
 * `container` or one of its indexes; with container 0, it has no rows.  It needs a writer. */
kiln_status sql_statistics_gather(kiln_sql *sql, const char *name, kiln_container container);

#endif
