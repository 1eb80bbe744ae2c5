/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_common.h -- helpers that this folder shares with the client library. */
#ifndef BINDINGS_SQL_COMMON_H
#define BINDINGS_SQL_COMMON_H

#ifdef KILN_SQL_EXTENSION
#include <sqlite3ext.h>
SQLITE_EXTENSION_INIT3
#else
#include <sqlite3.h>
#endif

#include "kiln_sql.h"

#define SQL_TIME_COLLATION "kiln_time"
enum { SQL_TIME_BYTES = 48 };

/* ---- sql_lexer.c: only finds keywords and names; SQLite parses ------------------------------- */

enum sql_token_kind { SQL_END, SQL_WORD, SQL_QUOTED, SQL_OTHER };
struct sql_token {
    enum sql_token_kind kind;
    const char *text;
    size_t size;
};
bool sql_is_word_byte(char byte);
/* The first token at or after `at`, which is zero-terminated. */
struct sql_token sql_token_at(const char *at);
struct sql_token sql_token_after(struct sql_token token);
/* Is it this unquoted keyword, or this punctuation? */
bool sql_token_is(struct sql_token token, const char *word);
/* Is it CREATE, DROP or ALTER? */
bool sql_token_defines(struct sql_token token);
/* The name without quotes.  False if the token is no name, or is too long for kiln. */
enum { SQL_NAME_BYTES = KILN_NAME_MAX + 16 };
bool sql_token_name(struct sql_token token, char name_out[SQL_NAME_BYTES]);
bool sql_has_keyword(const char *text, const char *word);
bool sql_has_conflict_clause(const char *text);
/* The semicolon that ends the first statement, or else the terminating zero. */
const char *sql_statement_end(const char *text);
/*
 * Visit the names that may be the unknown column of an invalid statement.  `offset` is that of
 * sqlite3_error_offset.  `field` is the last part of a nested name.  Returns true if any visit has.
 */
bool sql_blamed_each(const char *text, int offset,
                     bool (*visit)(void *context, const char *column, const char *field),
                     void *context);

/* ---- sql_parameters.c ------------------------------------------------------------------------ */

enum { SQL_PARAMETERS_MAX = 65536 };
/*
 * List the parameters of each of the text's statements in turn, as kiln_sql_prepare numbers them.
 * A parameter without a name has size 0.  Free the array with sqlite3_free, also after an error.
 *
 * errors: KILN_TOOBIG (there are more than SQL_PARAMETERS_MAX), KILN_NOMEM.
 */
kiln_status sql_parameters_find(const char *text, struct sql_token **names_out, size_t *count_out);

/* ---- sql_errors.c, sql_values.c, sql_text.c ---------------------------------------------------- */

/* Converts the result of a call on `sqlite`.  SQLITE_ROW and SQLITE_DONE are KILN_OK. */
kiln_status sql_sqlite(kiln_sql *sql, sqlite3 *sqlite, int code);
/* The text that a date-time has in SQL.  Returns its size. */
size_t sql_time_format(int64_t time, char text_out[SQL_TIME_BYTES]);
/* The value as it is; texts are borrowed.  False if memory is short. */
bool sql_datum_of_value(sqlite3_value *value, kiln_datum *datum_out);
/* The same, but a text that looks like a number becomes one. */
bool sql_number_of_value(sqlite3_value *value, kiln_datum *datum_out);
void sql_result(sqlite3_context *context, const kiln_datum *datum);
int sql_bind(sqlite3_stmt *statement, int number, const kiln_datum *datum,
             sqlite3_destructor_type lifetime);
/* xFindFunction, for MATCH. */
int sql_vtab_find_function(sqlite3_vtab *vtab, int argc, const char *name,
                           void (**function_out)(sqlite3_context *, int, sqlite3_value **),
                           void **context_out);

#endif
