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

#include <string.h>

#include "kiln_sql.h"
#include "sql/sql_time.h"

#define SQL_TIME_COLLATION "kiln_time"

/* ---- sql_lexer.c; syntax/sql_tree.h has the parser -------------------------------------------- */

enum sql_token_kind { SQL_END, SQL_WORD, SQL_QUOTED, SQL_OTHER };
struct sql_token {
    enum sql_token_kind kind;
    const char *text;
    size_t size;
};
bool sql_is_word_byte(char byte);
/* The first token at or after `at`, which is zero-terminated. */
struct sql_token sql_token_at(const char *at);
/* Does the text have these two or more characters anywhere, in any case?  It is faster than
 * strcasestr for a statement. */
bool sql_contains(const char *text, const char *word);
/* Has it a quoted name with a dot? */
bool sql_text_may_name_path(const char *text);

static inline bool
sql_is_digit(char byte)
{
    return byte >= '0' && byte <= '9';
}

static inline struct sql_token
sql_token_after(struct sql_token token)
{
    return sql_token_at(token.text + token.size);
}

/* Is it this unquoted keyword, or this punctuation? */
static inline bool
sql_token_is(struct sql_token token, const char *word)
{
    return token.size > 0 && (token.text[0] | 0x20) == (word[0] | 0x20) &&
           token.size == strlen(word) && sqlite3_strnicmp(token.text, word, (int)token.size) == 0;
}

static inline bool
sql_is_among(const char *name, const char *const *names)
{
    while (*names != NULL && sqlite3_stricmp(name, *names) != 0)
        names++;
    return *names != NULL;
}

/* Is it one of these keywords?  The list ends with NULL. */
bool sql_token_among(struct sql_token token, const char *const *words);
/* Can it be a name?  That is a quoted token, or a word that is no number or reserved keyword. */
bool sql_token_is_name(struct sql_token token);
/* Is it CREATE, DROP or ALTER? */
bool sql_token_defines(struct sql_token token);
/* The name without quotes.  False if the token is no name, or is too long for kiln. */
enum { SQL_NAME_BYTES = KILN_NAME_MAX + 16 };
bool sql_token_name(struct sql_token token, char name_out[SQL_NAME_BYTES]);
/* The same for a name of any length.  `name_out` has room for token.size + 1 bytes. */
void sql_token_unquote(struct sql_token token, char *name_out);
/* Is it this name, bare or quoted, in any case?  A text in single quotes counts. */
bool sql_token_names(struct sql_token token, const char *name);
/* Are both the same name?  One of size 0 is none. */
bool sql_tokens_name_alike(struct sql_token a, struct sql_token b);
bool sql_token_names_rowid(struct sql_token token);
bool sql_mentions(const char *text, const char *name);
/* The next token; after an opening parenthesis, the one that follows its partner. */
struct sql_token sql_token_skip(struct sql_token token);
/* The first keyword of a statement that is not part of a WITH clause. */
struct sql_token sql_token_verb(const char *text);
bool sql_has_keyword(const char *text, const char *word);
/* The semicolon that ends the first statement, or else the terminating zero. */
const char *sql_statement_end(const char *text);
/*
 * Visit the names that may be the unknown column of an invalid statement.  `offset` is that of
 * sqlite3_error_offset.  `field` is the last part of a nested name.  Returns true if any visit has.
 */
bool sql_blamed_each(const char *text, int offset,
                     bool (*visit)(void *context, const char *column, const char *field),
                     void *context);

/* ---- sql_spans.c ----------------------------------------------------------------------------- */

struct sql_span {
    const char *text, *end;
};
#define SQL_SPAN(span) (int)((span).end - (span).text), (span).text /* for "%.*s" */
/* Appends a name as a text in single quotes. */
void sql_literal_append(sqlite3_str *text, struct sql_token name);
/* The item that follows the "(" or "," at *at_inout, which moves to its end.  False at any
 * other. */
bool sql_list_next(struct sql_token *at_inout, struct sql_span *item_out);

/* ---- sql_hazards.c --------------------------------------------------------------------------- */

enum {
    /* A COLLATE in a subquery, an OR or a row value decides an IN or the comparison of a row value, but
     * sqlite3_vtab_collation reports that of the column. */
    SQL_HAZARD_COLLATION = 1,
    /* The ON of an outer join has <>, IS NOT, LIKE, GLOB or MATCH.  SQLite offers that to the outer
     * table too, whose rows must all stay. */
    SQL_HAZARD_OUTER_JOIN = 2,
    SQL_HAZARDS = 3,
    SQL_HAZARD_RANDOM =
        4, /* a random call; it needs a probe, and keeps no condition from a table */
    SQL_HAZARD_COLLATED_ROW_IN = 8, /* the next, with a COLLATE */
    SQL_HAZARD_ROW_IN = 16          /* `(a, b) IN` before a subquery or a table */
};
/* Those of the hazards `sought` that the text may have. */
uint32_t sql_text_hazards(const char *text, uint32_t sought);

/* ---- sql_random.c ---------------------------------------------------------------------------- */

/* They give another value each time; sql_django.c has some.  The list ends with NULL. */
extern const char *const sql_random_functions[];
#define SQL_DRAW_REMEDY                                                                            \
    "with a random value; draw the value once, with a parameter or a (SELECT ...) that uses no "   \
    "outer column"
#define SQL_DRAW_REFUSAL "cannot search the index on column %.64s " SQL_DRAW_REMEDY

/* ---- sql_draws.c ----------------------------------------------------------------------------- */

enum sql_probe { SQL_PROBE_NONE, SQL_PROBE_CHECKS, SQL_PROBE_OMITS };
/* What xBestIndex sets `omit` to, for a condition that it takes. */
bool sql_probe_omits(enum sql_probe probe, bool is_exact, bool has_index);
/* Does the statement draw an operand more or less often than it would with native tables?  Sets
 * *probe while SQLite compiles.  Returns a code of SQLite. */
int sql_draws_probe(sqlite3_stmt *statement, enum sql_probe *probe, bool *found_out);
#define SQL_PROBE_REFUSAL "cannot compare a column in this statement " SQL_DRAW_REMEDY

/* ---- sql_parameters.c ------------------------------------------------------------------------ */

enum { SQL_PARAMETERS_MAX = 65536 };
struct sql_parameters {
    struct sql_token *names; /* free them with sqlite3_free */
    size_t count, capacity;
    size_t first; /* of the current statement */
};
/* Extends a token to the whole parameter that it begins.  False if it begins none. */
bool sql_parameter_extend(struct sql_token *at);
/* *number_out counts from 1 in its statement.  It is 0 after an error, and for a parameter that
 * SQLite will refuse.  errors: as below. */
kiln_status sql_parameter_add(struct sql_parameters *list, struct sql_token name,
                              size_t *number_out);
/*
 * List the parameters of each of the text's statements in turn, as kiln_sql_prepare numbers them.
 * A parameter without a name has size 0.  Free the array with sqlite3_free, also after an error.
 *
 * errors: KILN_TOOBIG (there are more than SQL_PARAMETERS_MAX), KILN_NOMEM.
 */
kiln_status sql_parameters_find(const char *text, struct sql_token **names_out, size_t *count_out);
/* Appends one statement, with each parameter written as its number.  errors: as above. */
kiln_status sql_parameters_number(const char *text, sqlite3_str *copy, uint32_t *count_out);

/* ---- sql_clock.c ----------------------------------------------------------------------------- */

/* The 'now' of all statements that a thread steps between sql_clock_enter and sql_clock_leave. */
struct sql_clock {
    int64_t time; /* as SQLite counts it; 0: the first reading sets it */
    uint64_t readings;
    struct sql_clock *outer;
};
/* Makes a connection obey clocks.  False: the process has too many VFSs with their own time. */
bool sql_clock_install(sqlite3 *sqlite);
int64_t sql_clock_time_of(int64_t unix_ms);
void sql_clock_enter(struct sql_clock *clock);
void sql_clock_leave(struct sql_clock *clock);
/* Sets the 'now' of all that kiln_sql_step runs in the session.  0 ends that. */
void sql_clock_pin(kiln_sql *sql, int64_t unix_ms);
/* Grows whenever SQLite reads the thread's innermost clock. */
uint64_t sql_clock_readings(void);

/* ---- sql_triggers.c -------------------------------------------------------------------------- */

/* Compile a stored trigger without running it.  The session must be in a transaction.
 * errors: KILN_INVALID (the trigger would fail whenever it fires), with kiln_sql_error. */
kiln_status sql_trigger_check(kiln_sql *sql, const char *name);

/* ---- sql_errors.c, sql_values.c, sql_text.c -------------------------------------------------- */

/* Converts the result of a call on `sqlite`.  SQLITE_ROW and SQLITE_DONE are KILN_OK. */
kiln_status sql_sqlite(kiln_sql *sql, sqlite3 *sqlite, int code);
/* The value as it is; texts are borrowed.  False if memory is short. */
bool sql_datum_of_value(sqlite3_value *value, kiln_datum *datum_out);
/* The same, but a text that looks like a number becomes one. */
bool sql_number_of_value(sqlite3_value *value, kiln_datum *datum_out);
void sql_result(sqlite3_context *context, const kiln_datum *datum);
int sql_bind(sqlite3_stmt *statement, int number, const kiln_datum *datum,
             sqlite3_destructor_type lifetime);
/* xFindFunction, for MATCH and the hints of sql/read/sql_forms.h. */
int sql_vtab_find_function(sqlite3_vtab *vtab, int argc, const char *name,
                           void (**function_out)(sqlite3_context *, int, sqlite3_value **),
                           void **context_out);

#endif
