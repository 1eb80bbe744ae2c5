/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_quotes.h -- gives "x" in a stored definition the same meaning in every session.
 *
 * In kiln's dialect, "x" is a name.  With SQLite's defaults, it is a text if no column has that
 * name.  SQLite applies the connection's rule when a statement uses a view or a trigger.  So a
 * session compiles a copy of the definition in which each such value has a form that both rules
 * read alike:
 *
 *     stored                  kiln's dialect          SQLite's defaults
 *     WHERE "kind" = "toy"    WHERE `kind` = `toy`    WHERE `kind` = 'toy'
 *
 * A *text_out is from sqlite3_malloc, or NULL if nothing changes.
 * The session must have a transaction.  errors: KILN_NOMEM, KILN_TOOBIG, those of loading a table.
 */
#ifndef SQL_QUOTES_H
#define SQL_QUOTES_H

#include "sql/resolve/sql_origin.h"

/* Makes the tree of a view or a trigger into its copy.  The results keep their names. */
kiln_status sql_quotes_correct(struct sql_tracer *tracer, const struct sql_object *object);

/* The statement of a new index with SQLite's defaults, in which each text has single quotes. */
kiln_status sql_quotes_of_index(kiln_sql *sql, const char *name, const char *text, char **text_out);

/* SQLite's ALTER TABLE gives single quotes to whatever it takes for a text.  `altered` is its
 * version of the object's statement.  The result has double quotes again where those were names. */
kiln_status sql_quotes_restore(kiln_sql *sql, const struct sql_object *object, const char *altered,
                               char **text_out);

#endif
