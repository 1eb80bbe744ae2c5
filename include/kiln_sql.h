/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_sql.h -- SQL on a kiln database, run by the system's SQLite.
 *
 * Link with -lkiln-sql, followed by -lkiln or -lkiln-cluster.  kiln.h has the conventions, with one
 * difference: kiln_sql_error, not kiln_error_last, returns the message of a failed call.
 * docs/reference/sql.md describes tables, types and transactions.
 *
 *      kiln_sql_open(db, NULL, &sql);
 *      kiln_sql_prepare(sql, text, strlen(text), NULL, &statement);
 *      kiln_sql_start(statement, values, value_count);
 *      while (kiln_sql_step(statement, &row) == KILN_OK) ...
 *      kiln_sql_finalize(statement);
 *      kiln_sql_close(sql);
 *
 * One thread at a time may use a session and its statements, except for kiln_sql_interrupt.  A
 * database may have any number of sessions.
 */
#ifndef KILN_SQL_H
#define KILN_SQL_H

#include "kiln.h"
#include "kiln_query.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

typedef struct kiln_sql kiln_sql;
typedef struct kiln_sql_statement kiln_sql_statement;
struct sqlite3;

#define KILN_SQL_TEXT_MAX 67108864           /* bytes of one statement */
#define KILN_SQL_UNTRUSTED_TEXT_MAX 1048576  /* ... with KILN_SQL_UNTRUSTED */

/* ---- sessions -------------------------------------------------------------------------------- */

enum { /* kiln_sql_options.flags */
    KILN_SQL_READONLY = 1, /* a statement that would change the database is KILN_READONLY */
    KILN_SQL_UNTRUSTED = 2, /* the SQL may be hostile.  Refuse ATTACH, VACUUM, temporary
                              objects, extensions, SQLite's own virtual tables except json_each and
                              json_tree, and pragmas that tune SQLite.  Lower
                              SQLite's limits on the size of a statement.  Set the three limits
                              below as well, and kiln_sql_heap_limit */
    KILN_SQL_SQLITE_TYPES = 4, /* has no effect; PRAGMA sqlite_defaults selects the dialect */
    KILN_SQL_STALE = 8 /* the session's readers are KILN_READ_STALE, so on a replica they may lag */
};

typedef struct kiln_sql_options {
    size_t size;
    uint32_t flags;
    kiln_durability durability; /* of commits */
    uint32_t wait_ms;           /* for the writer lock; 0xffffffff: the database's default */
    /* Limits for one run of a statement.  0 means none. */
    uint32_t time_ms_max;       /* from its first step, pauses included: KILN_TIMEOUT */
    uint64_t memory_bytes_max;  /* for each sort, grouping and hash join; one value may have a
                                   sixteenth of it.  Sorts and groups spill to temporary files;
                                   the others are KILN_TOOBIG.  At least 1 MiB */
    uint64_t result_bytes_max;  /* 16 for each value, plus its text or bytes: KILN_TOOBIG */
    /* May be NULL.  Called many times a second while a statement runs, with an estimate of the
     * records that the current scan has read and will read; both are 0 during other work.  A return
     * other than 0 stops the statement (KILN_CANCELED).  It must not use the session. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *progress_context;
} kiln_sql_options;
#define KILN_SQL_OPTIONS_INIT {.size = sizeof(kiln_sql_options), .wait_ms = 0xffffffffu}
static inline void kiln_sql_options_init(kiln_sql_options *options)
{
    KILN_SIZED(options);
    options->wait_ms = 0xffffffffu;
}

/*
 * Open a session.  `db` may be replicated, read-only or a secondary, and must stay open until the
 * session is closed.  An idle session holds no transaction.  `options` may be NULL.
 *
 * Returns KILN_INVALID for malformed options, and KILN_UNSUPPORTED for a SQLite before 3.38.
 */
KILN_API kiln_status kiln_sql_open(kiln_db *db, const kiln_sql_options *options,
                                   kiln_sql **sql_out);

/* Roll back an open transaction, finalize the remaining statements and free the session.  NULL is
 * fine. */
KILN_API void kiln_sql_close(kiln_sql *sql);

/*
 * Let the program's own SQLite connection read the containers of `db` as tables.  They compare as
 * native tables with the values that they show.  A write to one fails with SQLITE_READONLY; use
 * kiln_sql_open for that.  The program keeps using SQLite's API.  The connection owns the session,
 * which ends with sqlite3_close; kiln_sql_close does nothing.  Of the options, only
 * memory_bytes_max applies.  sql_out may be NULL.
 *
 * For an encrypted database it sets PRAGMA temp_store = MEMORY, which must stay.  It returns
 * KILN_STATE if that would drop temporary objects.
 */
KILN_API kiln_status kiln_sql_attach(struct sqlite3 *sqlite, kiln_db *db,
                                     const kiln_sql_options *options, kiln_sql **sql_out);

/*
 * Run the following statements inside the program's own transaction, a reader or a writer.  The
 * program may use it between statements.  Each statement stays atomic, and SAVEPOINT works; BEGIN,
 * COMMIT and ROLLBACK are refused.  Call again with NULL before the transaction ends.  That
 * releases the savepoints that SQL has left open.
 *
 * Returns KILN_STATE if SQL's own transaction is open, or a statement that writes is running.
 * The call with NULL checks the deferred foreign keys.  If one fails, it undoes the statements and
 * returns KILN_CONSTRAINT.
 */
KILN_API kiln_status kiln_sql_use(kiln_sql *sql, kiln_txn *txn);

/* The message of the last failed call on the session or its statements.  It is borrowed until the
 * next such call.  With NULL: of the calling thread's last failed open or attach. */
KILN_API const char *kiln_sql_error(const kiln_sql *sql);

/* SQLite's extended result code for that call, such as SQLITE_CONSTRAINT_FOREIGNKEY.  Ask before
 * the next call on the session. */
KILN_API int kiln_sql_error_code(const kiln_sql *sql);

/* The session's connection, for registering functions and collations and for setting limits.  Do
 * not run statements on it, close it, or replace its authorizer or progress handler. */
KILN_API struct sqlite3 *kiln_sql_sqlite(kiln_sql *sql);

/* Is a transaction open that BEGIN or SAVEPOINT has started? */
KILN_API bool kiln_sql_in_transaction(const kiln_sql *sql);

/* The INTEGER PRIMARY KEY, or else the record id, of the row that was inserted last. */
KILN_API int64_t kiln_sql_last_id(const kiln_sql *sql);

/*
 * Make the running statement return KILN_CANCELED soon.  Any thread or signal handler may call it.
 * It does not affect a run that starts later, and does not end a wait for the writer lock.  As in
 * SQLite, stopping a statement that writes may roll back the whole of SQL's own transaction.
 */
KILN_API void kiln_sql_interrupt(kiln_sql *sql);

/* Replace the option time_ms_max, for the runs that start later. */
KILN_API void kiln_sql_time_limit(kiln_sql *sql, uint32_t time_ms_max);

/* Limit the heap that SQLite and all sessions use in this process; 0 removes the limit.  A
 * statement that needs more is KILN_NOMEM.  It also applies to the program's own use of SQLite. */
KILN_API void kiln_sql_heap_limit(uint64_t bytes);

/* Does the text end with a complete statement and its semicolon?  For shells. */
KILN_API bool kiln_sql_complete(const char *text);

typedef enum kiln_sql_kind {
    KILN_SQL_EMPTY,   /* the text has only blanks, comments and semicolons */
    KILN_SQL_READS,   /* any statement that is none of the following */
    KILN_SQL_WRITES,  /* INSERT, REPLACE, UPDATE, DELETE, DROP, ALTER, CREATE without TEMP, or a
                         PRAGMA that sets user_version or application_id */
    KILN_SQL_BEGIN,
    KILN_SQL_COMMIT,
    KILN_SQL_ROLLBACK /* without TO */
} kiln_sql_kind;

/* Classify the first statement of a text by its keywords, without a database.  *used_out is set to
 * its length.  The statement is not validated, so only a read transaction or KILN_SQL_READONLY
 * guarantees that nothing is written. */
KILN_API kiln_sql_kind kiln_sql_classify(const char *text, size_t *used_out);

/* Is any statement of the text KILN_SQL_WRITES? */
KILN_API bool kiln_sql_text_writes(const char *text);

/* Run all statements of a text, discard their rows, and stop at the first error. */
KILN_API kiln_status kiln_sql_exec(kiln_sql *sql, const char *text);

/* ---- statements ------------------------------------------------------------------------------ */

/*
 * Compile the first statement of a text.  *used_out is set to its length, where the next one
 * begins.  If used_out is NULL, a second statement is KILN_INVALID.  If the text has only blanks
 * and comments, *statement_out is NULL.  A statement is compiled again when the schema has changed.
 * CREATE, DROP and ALTER are checked only when they run.
 *
 * Returns:
 *   KILN_INVALID  a syntax error, a refused statement, or an unknown table or column (the message
 *                 has the nearest name)
 *   KILN_TOOBIG   the statement is too long, too deep or has too many terms
 */
KILN_API kiln_status kiln_sql_prepare(kiln_sql *sql, const char *text, size_t text_size,
                                      size_t *used_out, kiln_sql_statement **statement_out);
KILN_API void kiln_sql_finalize(kiln_sql_statement *statement); /* NULL is fine */

/* Might the statement need the writer lock? */
KILN_API bool kiln_sql_writes(const kiln_sql_statement *statement);

/* Parameters and columns are numbered from 0.  A parameter's name includes its first character, as
 * in ":city", and is NULL for "?".  A column's type is the declared one, such as "DATETIME TEXT" or
 * "BOOLEAN", and NULL for an expression.  The texts are borrowed until the next step.  Columns can
 * change with the schema, so ask after the first step. */
KILN_API uint32_t kiln_sql_parameter_count(const kiln_sql_statement *statement);
KILN_API const char *kiln_sql_parameter_name(const kiln_sql_statement *statement, uint32_t index);
KILN_API uint32_t kiln_sql_column_count(const kiln_sql_statement *statement);
KILN_API const char *kiln_sql_column_name(const kiln_sql_statement *statement, uint32_t index);
KILN_API const char *kiln_sql_column_type(const kiln_sql_statement *statement, uint32_t index);

/*
 * End the current run, and bind all parameters for the next one.  The values are copied.  They are
 * null or of any kiln_type except KILN_GROUP; a date-time is bound as text.  A statement without
 * parameters can be stepped without this call.
 *
 * Returns KILN_INVALID for a wrong count or type.
 */
KILN_API kiln_status kiln_sql_start(kiln_sql_statement *statement, const kiln_datum *values,
                                    uint32_t value_count);

/*
 * Run the statement up to its next row.  The row has kiln_sql_column_count values, each null,
 * KILN_INT, KILN_DOUBLE, KILN_TEXT or KILN_BYTES.  It is borrowed until the next step, start or
 * reset.  row_out may be NULL.  After an error the statement has changed nothing (except with OR
 * FAIL), and the run has ended.
 *
 * Returns:
 *   KILN_NOTFOUND    the statement is done; this repeats until the next start or reset
 *   KILN_EXISTS      a unique index would be violated; the message has its name and the value
 *   KILN_CONSTRAINT  a value has the wrong type; NOT NULL, CHECK or a foreign key fails; or a
 *                    trigger raises an error
 *   KILN_CONFLICT    the transaction has read a snapshot and wants to write, but another writer has
 *                    committed since.  Roll back and repeat it, or use BEGIN IMMEDIATE
 *   KILN_INVALID     any other error in the statement
 *   KILN_TIMEOUT, KILN_CANCELED, KILN_TOOBIG, KILN_READONLY  see the options
 * and the errors of kiln_txn_begin and kiln_txn_commit.
 */
KILN_API kiln_status kiln_sql_step(kiln_sql_statement *statement, const kiln_datum **row_out);

/* The next 1 to row_max rows (0: 1,024), or fewer once they exceed 1 MiB.  rows_out->ids is NULL.
 * An error discards the rows of its batch.  Otherwise it is as kiln_sql_step. */
KILN_API kiln_status kiln_sql_next(kiln_sql_statement *statement, uint32_t row_max,
                                   kiln_rows *rows_out);

/* End the current run, which releases its snapshot.  The parameters stay bound.  A statement with
 * RETURNING has made all its changes in its first step. */
KILN_API kiln_status kiln_sql_reset(kiln_sql_statement *statement);

/* The rows that the last finished run inserted, updated or deleted. */
KILN_API uint64_t kiln_sql_changes(const kiln_sql_statement *statement);

#ifdef __cplusplus
}
#endif

#endif
