/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_vacuum.h -- VACUUM of kiln's tables, which is kiln_vacuum. */
#ifndef SQL_VACUUM_H
#define SQL_VACUUM_H

#include "sql/catalog/sql_catalog.h"
#include "sql/syntax/sql_tree.h"

/* Is the statement VACUUM or VACUUM main?  SQLite runs that of any other schema. */
bool sql_vacuum_is(const struct sql_head *head);
/* For any VACUUM that is prepared.  errors: KILN_INVALID (it is refused). */
kiln_status sql_vacuum_check(kiln_sql *sql, const struct sql_head *head);
/* Run a statement for which sql_vacuum_is is true. */
kiln_status sql_vacuum(kiln_sql *sql);

#endif
