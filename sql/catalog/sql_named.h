/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_named.h -- columns that the dictionary resolves, without the container's list.
 *
 * A list may lack columns: it is incomplete after an upgrade, or it is full.  A name that SQLite
 * does not find in such a table is looked up among the fields, and the table's next version has it
 * as a hidden column.  The field may be another table's, so the records are first read up to one
 * that has it.
 *
 * A *partial* table has only those columns and the ones of an incomplete list, so loading it needs
 * no scan.  It serves statements that name all the columns that they use.  Any other statement
 * replaces it with a table from a scan.
 */
#ifndef SQL_NAMED_H
#define SQL_NAMED_H

#include "sql/catalog/sql_catalog.h"

/* May the statement in sql->naming use a partial version of this table? */
bool sql_named_suffices(const struct sql_table *table);

/* Before a statement is compiled or run: replace the partial tables that cannot serve it. */
kiln_status sql_named_expect(kiln_sql *sql, const char *text);

/* After a text was compiled with this status: returns whether a table was replaced, so that the
 * caller must compile it again. */
bool sql_named_resolve(kiln_sql *sql, const char *text, kiln_status status);

/* The fields of a name such as "a.b".  The path has count 0 if some part is no field. */
kiln_path sql_named_path(const struct sql_table *table, const char *name,
                         kiln_field fields[SQL_PATH_MAX]);

/* Might the table have columns that it has not loaded? */
bool sql_named_may_gain(const struct sql_table *table);

#endif
