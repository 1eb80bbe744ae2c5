/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_index_use.h -- lets statements use expression indexes.
 *
 * The value of an indexed expression is a hidden column, its *key*.  SQLite offers a virtual table
 * only conditions on its columns, and calls of the functions that it overloads.  So a comparison of
 * such an expression gets a *hint*:
 *
 *     lower(v.mail) = ?      becomes      lower(v.mail) = ? AND kiln$key_HASH_0(v.mail, ?1)
 *
 * HASH is the *template* of the expression: its tree without the name of its first column.  The
 * digit is the operator.  SQLite resolves the column through views and subqueries, and offers the
 * call to its table.  If that table has a key with this template on this column, the hint becomes
 * a condition on the key.
 *
 * A hint is always true, and the comparison stays.  So a compiled text remains right after its
 * index has been dropped.  A hint must only follow from its comparison.
 */
#ifndef BINDINGS_SQL_INDEX_USE_H
#define BINDINGS_SQL_INDEX_USE_H

#include "sql/resolve/sql_origin.h"

/* For xBestIndex.  Makes the templates of the table's keys known to the session. */
void sql_templates_note(const struct sql_table *table);
/* Adds hints for the known templates.  With `sorts`, a query's ORDER BY also names keys instead of
 * their expressions, so it must be corrected again when an index is dropped. */
kiln_status sql_hints_add(struct sql_tracer *tracer, bool sorts);
/* The same for a stored view, which also returns keys instead of their expressions.  Such a view
 * must be created again when an index is dropped. */
kiln_status sql_index_view_correct(struct sql_tracer *tracer);
/* xFindFunction for hints. */
int sql_hint_find(const struct sql_table *table, const char *name,
                  void (**function_out)(sqlite3_context *, int, sqlite3_value **));
/* Makes a hint into a constraint on its key.  False: it is no hint, or the column has no such key. */
bool sql_hint_resolve(const struct sql_table *table, struct sqlite3_index_constraint *constraint);

#endif
