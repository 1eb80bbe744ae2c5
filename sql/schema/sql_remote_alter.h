/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_remote_alter.h -- ALTER TABLE in a session whose records are in partitions. */
#ifndef SQL_REMOTE_ALTER_H
#define SQL_REMOTE_ALTER_H

#include "sql/catalog/sql_catalog.h"

/* Rename a column's field in the dictionary.  `name` NULL drops the column. */
kiln_status sql_remote_column_change(const struct sql_table *table, const struct sql_column *column,
                                     const char *name);
/* The new column `added` of `after` has a default or a constraint.  `table` is as it was before.
 * With -1, the statement has added only a constraint. */
kiln_status sql_remote_rows_conform(const struct sql_table *table, const struct sql_table *after,
                                    int added);

#endif
