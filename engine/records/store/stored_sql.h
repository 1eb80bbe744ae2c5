/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/stored_sql.h -- the words of a stored SQL statement, for the parts of
 * the engine that work without the SQL library.  SQLite has already accepted the statement.
 */
#ifndef ENGINE_STORED_SQL_H
#define ENGINE_STORED_SQL_H

#include "kiln.h"

struct stored_sql {
    const char *at, *end;
    char text[KILN_NAME_MAX + 2]; /* of the last one, without quotes; truncated if it is longer */
    bool quoted;
    int depth, commas; /* before it: open parentheses, and commas inside the outermost ones */
};

/* Advance to the next word or quoted text, past comments and punctuation. */
bool stored_sql_next(struct stored_sql *tokens);
bool stored_sql_is_keyword(const struct stored_sql *tokens, const char *keyword);
/* For a token of a declared type: is it ARRAY, or the brackets of TEXT[]?  CREATE TABLE AS quotes a
 * whole type, so this and the next also accept a quoted text with that end. */
bool stored_sql_is_array(const struct stored_sql *tokens);
bool stored_sql_is_maybe_array(const struct stored_sql *tokens); /* the MAYBE of MAYBE ARRAY */
/* In a row of kiln.schema, advance to the statement.  The names are borrowed from the row.
 * False: the row is malformed. */
bool stored_sql_object(struct stored_sql *tokens, const char **name_out, const char **table_out);
bool stored_sql_names_match(const char *a, const char *b);

#endif
