/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_words.h -- gives a type to values that a user has typed as words of a command line.
 *
 * A word that is spelled as a number may mean that number, or a text such as a postal code.  The
 * places of its parameter in the statement decide, as they do in PostgreSQL:
 *
 *     WHERE price * count < ?     10      the number 10
 *     WHERE zip = ?               007     the text '007'
 *     SET untyped = ?             10      the number, which prints as it was typed
 *     SET untyped = ?             007     refused
 *     WHERE untyped = ?           10      the number, or the text if only that is stored there
 */
#ifndef SQL_WORDS_H
#define SQL_WORDS_H

#include "kiln_sql.h"

/*
 * Turn the words for the parameters of one statement into numbers where they mean numbers.
 *
 * `words` begins with that of parameter 1, and may have more or fewer than the statement needs.
 * Each has the type KILN_TEXT and a terminating zero.
 *
 * errors: KILN_INVALID (a word may mean either); those of reading the schema.
 */
kiln_status sql_words_type(kiln_sql *sql, kiln_slice text, kiln_datum *words, size_t count);
/* The same for one word that is compared with a column. */
kiln_status sql_word_type_for(kiln_sql *sql, const char *table, const char *column,
                              kiln_datum *word);

#endif
