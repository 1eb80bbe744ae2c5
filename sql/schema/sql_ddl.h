/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_ddl.h -- runs DDL and pragmas. */
#ifndef SQL_DDL_H
#define SQL_DDL_H

#include "sql/sql_schema_internal.h"

/* Runs `change` atomically in a writer, as a statement of its own. */
kiln_status sql_atomically(kiln_sql *sql, kiln_status (*change)(void *context), void *context);
/* Changes the dictionary if its stamp is still `stamp_before`. */
kiln_status sql_dictionary_touch(kiln_sql *sql, uint64_t stamp_before);
/* errors: KILN_INVALID (a table, view or index has this name, or it is reserved). */
kiln_status sql_name_check(kiln_sql *sql, const char *name);
/* Runs one CREATE, DROP or ALTER statement, atomically.  The arguments are for CREATE TABLE AS. */
kiln_status sql_ddl(kiln_sql *sql, const char *text, const kiln_datum *arguments, uint32_t count);
/* `tree` is that of sql_tree_parse_definition for the text. */
kiln_status sql_alter(struct sql_table *current, const char *text, const struct sql_tree *tree);
kiln_status sql_reindex_or_analyze(kiln_sql *sql, const struct sql_head *head);

/* ---- sql_settings.c -------------------------------------------------------------------------- */

/* A CREATE TABLE statement without the constraints that stand for settings, such as CONSTRAINT
 * compressed.  *text_out is NULL if it has none. */
kiln_status sql_settings_take(kiln_sql *sql, const struct sql_tree *tree, char **text_out);
/* Gives a new table the settings of its original statement. */
kiln_status sql_settings_apply(const struct sql_table *table, const struct sql_tree *tree);
/* Runs an ALTER TABLE, if it adds or drops such a constraint. */
kiln_status sql_settings_alter(struct sql_table *table, const struct sql_tree *tree,
                               bool *done_out);
/* Adds the table's settings to a CREATE TABLE statement from sqlite3_malloc. */
kiln_status sql_settings_show(const struct sql_table *table, char **text_inout);

/* ---- sql_listing.c, sql_pragma.c ------------------------------------------------------------- */

kiln_status sql_listings_register(kiln_sql *sql);
/* Translates a PRAGMA about kiln's tables.  It may replace *text_inout with a query, and then
 * `head` is no longer valid.  *sets_out: sql_pragma_set must run it. */
kiln_status sql_pragma_route(kiln_sql *sql, const struct sql_head *head, char **text_inout,
                             bool *sets_out);
kiln_status sql_pragma_set(kiln_sql *sql, const struct sql_head *head);
/* Does the statement store a value in the database? */
bool sql_pragma_writes(const struct sql_head *head);
/* Do SQLite's defaults also apply to syncing, sqlite_stat1 and the pragmas about files?  A node's
 * clients must not lower its durability, or check its files. */
bool sql_has_file_defaults(const kiln_sql *sql);

#endif
