/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_hidden.h -- keeps hidden columns from taking names that mean something else.
 *
 * A table with an INTEGER PRIMARY KEY has these names as hidden columns, its *aliases*, because a
 * key of 0 or below is no record id.  SQLite resolves a hidden column like a declared one.  A real
 * rowid ranks lower: it yields to a declared column of any table in its scope, and it counts only
 * if no other table there has a rowid.  So with docs(oid) and notes(id INTEGER PRIMARY KEY),
 *
 *     SELECT oid FROM docs, notes      becomes      SELECT docs.oid FROM docs, notes
 *
 * A WITHOUT ROWID table needs no correction, because its virtual table has no rowid either.
 * Neither does a program's own connection, which writes nothing: there the rowid is the key itself.
 *
 * A *path* such as "doc.a" is a hidden column for every name that begins with a JSON column's.  It
 * yields to a declared column of its scope, and to a result that does not itself use that name.
 * If an outer query has the name, either may be meant, so the statement is refused.
 */
#ifndef SQL_HIDDEN_H
#define SQL_HIDDEN_H

#include "sql/resolve/sql_origin.h"

/* errors: KILN_INVALID (a name is ambiguous); those of sql_origins_of_source. */
kiln_status sql_hidden_correct(struct sql_tracer *tracer);

#endif
