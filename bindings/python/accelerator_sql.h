/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQL in kiln._accelerator.
 *
 * A *session* wraps a kiln_sql, and caches its compiled *statements* by their text.  A *call* holds
 * a session's mutex.  A *result* buffers the rows of one run of a statement, as tuples.
 *
 * 1. Only the holder of the mutex calls libkiln-sql, except for kiln_sql_interrupt.  A second call
 *    on the holder's thread is refused, and one on another thread waits without the GIL.  Under
 *    gevent a callback may let another greenlet of that thread run, which waits in Python.
 * 2. The GIL protects all members below.  It is released during every library call that can wait or
 *    call back, so a callback always has to take it.
 * 3. Parameters are converted before a call, and exceptions are built after it.  So the program's
 *    adapters and signal handlers can use the connection.
 * 4. A statement has at most one user.  If the user releases it during a call, that call ends it.
 * 5. A session whose process has forked counts as closed in the child, and is never touched there.
 */
#ifndef KILN_ACCELERATOR_SQL_H
#define KILN_ACCELERATOR_SQL_H

#include "accelerator.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    BATCH_ROWS_FIRST = 2, /* enough to see the end of a result of one row */
    BATCH_ROWS_MAX = 256,
    ALL_ROWS = 0,
    PARAMETERS_INLINE = 32,
    PARSE_DECLTYPES = 1 /* of the module sqlite3 */
};

#define PAGE_CAPSULE "kiln.page" /* of a struct client_sql_page */

/* Not a status of the library: call_poll has canceled a statement before its start. */
#define CALL_CANCELED ((kiln_status)INT16_MAX)

struct session {
    PyObject base;
    struct state *state;
    kiln_db *db;
    kiln_sql *sql; /* NULL before the open and after the close */
    unsigned forks;
    pthread_mutex_t mutex;
    uint64_t holder;    /* the thread_serial() of the current call, or 0 */
    PyObject *greenlet; /* the id of that call's greenlet, from its first callback; or NULL */

    PyObject *cache;                   /* a dict from a text to the address of its statement */
    struct statement *newest, *oldest; /* all statements, by their last use */
    struct statement *dropped;         /* released during a call */
    Py_ssize_t cached_count, cache_max;
    uint32_t reader_count; /* statements that are between two batches of rows */
    uint64_t seen_txn_id;  /* the newest commit, at some time before those began */

    /* At the end of the last call, so that any thread can read them without a wait. */
    long long total_changes;
    bool in_transaction;

    bool is_taken; /* the database is being closed */
    bool is_dbapi;
    bool is_plain;   /* it has only run queries, and a new session would behave the same */
    uintptr_t token; /* the context of the progress callback of `sql` */

    /* Only for kiln.dbapi. */
    uint64_t thread;    /* the only one that may use it, or 0 */
    uint64_t writer;    /* the thread that has last written in the open transaction, or 0 */
    uint64_t announced; /* the thread that has last called the method _before_write, or 0 */
    PyObject *writers;  /* a set that contains the session while `writer` is not 0 */
    PyObject *begins;   /* the BEGIN that precedes a write, or None */
    int detect_types;
    bool traces;              /* the method _trace sees the start of each run */
    PyObject *progress;       /* borrowed from the session's owner; may be NULL */
    atomic_bool has_progress; /* read without the GIL */
    int64_t progress_steps, steps;
    uint64_t polled_ms;
};

struct statement {
    struct statement *newer, *older, *next_dropped;
    kiln_sql_statement *compiled; /* NULL once the session is closed */
    PyObject *text;
    PyObject *parameter_names; /* a tuple of str, each with its first character, or None */
    PyObject *names, *types;   /* of the columns in the last run: tuples of str */
    PyObject *described;       /* what the import `describe` returns for them, or NULL */
    struct result *result;     /* that reads it; may be NULL */
    kiln_sql_kind kind;
    kiln_sql_verb verb;
    uint32_t fetched; /* rows of this run, up to a limit */
    bool writes, is_cached, is_used, is_running;
};

struct result {
    struct session *session;     /* owned; may be NULL */
    struct statement *statement; /* while it has rows that are not in `rows` */
    PyObject *rows;              /* a list, or NULL; the rows before `next` have been returned */
    Py_ssize_t next;
    PyObject *error;   /* to raise after `rows` */
    bool has_bad_text; /* a str may have surrogates for invalid UTF-8 */
    int shapes;        /* the kiln_shapes that cover the rows so far */
};

struct call {
    struct session *session;
    PyThreadState *thread_state; /* while the GIL is released */
    bool has_written;
    bool has_called_back;
    bool traces;         /* that of the session, to read without the GIL */
    bool is_fragile;     /* to cancel it could roll back the program's earlier writes */
    bool skips_progress; /* the progress handler does not see it */
    /* The first failure. */
    kiln_status status;
    int code;
    PyObject *message;
    PyObject *cause; /* the exception of a callback */
    bool cause_wins; /* it is raised as it is */
};

/* Values for kiln_sql_start, with the objects whose bytes they borrow. */
struct parameters {
    kiln_datum *values;
    PyObject **owners;
    size_t count, capacity;
    kiln_datum inline_values[PARAMETERS_INLINE];
    PyObject *inline_owners[PARAMETERS_INLINE];
};

/* ---- accelerator_values.c -------------------------------------------------------------------- */

bool is_base_type(const PyTypeObject *type); /* None, bool, int, float, str or bytes */

void parameters_init(struct parameters *parameters);
void parameters_truncate(struct parameters *parameters, size_t count);
void parameters_clear(struct parameters *parameters); /* it can be used again */

/* Append one set of values.  After an error, `parameters` is as before. */
bool parameters_add_dbapi(struct parameters *parameters, const struct state *state, PyObject *names,
                          PyObject *given);
bool parameters_add_plain(struct parameters *parameters, struct session *session, PyObject *names,
                          PyObject *given);

/* Append one set of converted values to a list, for a node.  Their size is that in a request. */
bool values_append(const struct state *state, PyObject *names, PyObject *given, PyObject *list,
                   size_t *size_out);

/* Convert None, a number, a str or a buffer.  *owner_out is owned, and may be NULL.  For any other
 * type it returns false without an exception. */
bool datum_of_object(PyObject *object, kiln_datum *datum_out, PyObject **owner_out);

PyObject *row_of_data(const kiln_datum *values, uint32_t width, bool *has_bad_text_inout);
PyObject *rows_of_data(const kiln_datum *values, size_t row_count, uint32_t width,
                       bool *has_bad_text_inout);     /* a list */
PyObject *text_decode(const char *text, size_t size); /* with surrogates for invalid UTF-8 */

/* ---- accelerator_session.c ------------------------------------------------------------------- */

/* A number for the calling thread.  Unlike its id, it is never used again. */
uint64_t thread_serial(void);

/* Has gevent or eventlet replaced the threads of the module threading with greenlets? */
bool greenlets_are_used(const struct state *state);

bool session_is_instance(PyObject *object);
bool session_is_open(const struct session *session);
bool session_is_inherited(const struct session *session); /* invariant 5 */

/* After call_enter has succeeded, call_leave must follow.  That raises the call's failure, and
 * returns false if any exception is set. */
bool call_enter(struct call *call, struct session *session);
bool call_try(struct call *call, struct session *session); /* without a wait or an exception */
bool call_leave(struct call *call);

/* Release and take the GIL. */
void call_detach(struct call *call);
void call_attach(struct call *call);

/* Record a failure of the library or of a callback.  Returns false, with no exception, after one. */
bool call_check(struct call *call, kiln_status status);

/* As kiln_sql_use, with call_check.  It keeps a pending exception. */
bool session_use_txn(struct call *call, kiln_txn *txn);

/* Take the recorded failure as an exception.  This runs Python code. */
PyObject *call_failure_take(struct call *call);

/* The call that is inside the library on this thread, for a callback.  It takes the GIL, and
 * the callback ends with call_detach. */
struct call *callback_enter(void);

/* Move the current exception into the call.  With `wins`, the program gets it unchanged. */
void callback_fail(struct call *call, bool wins);

/* Account for steps of SQLite's virtual machine, and look for signals.  The GIL is released.
 * Returns whether to cancel. */
bool call_poll(struct call *call, int64_t steps);

/* Between two calls of one method: look for Ctrl-C, if that is due. */
bool session_signals_check(struct session *session);

/* ---- accelerator_statement.c ----------------------------------------------------------------- */

/* A statement for the caller alone.  *statement_out is NULL if the text has none.  `call` is the
 * caller's own, or NULL; with one, a failure may be recorded there instead of raised. */
bool statement_acquire(struct session *session, struct call *call, PyObject *text,
                       struct statement **statement_out);

/* Likewise, for an exact str.  NULL, with no exception, unless the cache has an unused one. */
struct statement *statement_cached(struct session *session, PyObject *text);

/* A finalizer may call it, on any thread and inside any call.  It keeps a pending exception. */
void statement_release(struct session *session, struct statement *statement);

void statements_collect(struct call *call);      /* end the dropped ones, and trim the cache */
void statements_forget(struct session *session); /* the close frees what they have compiled */

/* These are inside a call.  If they return false, a failure is recorded or an exception is set. */

/* Start a statement, and fetch `row_max` rows into an empty result; all of them if it writes. */
bool statement_run(struct call *call, struct statement *statement,
                   const struct parameters *parameters, uint32_t row_max, struct result *result);
bool statement_columns_update(struct statement *statement, bool with_types);

/* Run a statement with each of `set_count` sets of values, and discard its rows. */
bool statement_run_many(struct call *call, struct statement *statement, const kiln_datum *values,
                        size_t set_count, uint64_t *changes_inout);

/* These bind NULL to any parameters, and discard the rows. */
bool statement_run_unbound(struct call *call, struct statement *statement);
bool text_run(struct call *call, PyObject *text);

/* Before another statement: finish the short results that are open, if they could affect it.
 * With NULL, finish them in any case. */
bool results_read_ahead(struct call *call, const struct statement *next);

/* Replace `target` with `source`, whose statement is released unless it has more rows. */
void result_move(struct result *target, struct result *source);
void result_clear(struct result *result); /* it keeps the session */
void result_free(struct result *result);
int result_traverse(const struct result *result, visitproc visit, void *arg);

/* Make `rows` have a row at `next`.  Returns 1; 0 at the end; or -1.  With a `row_max` of 0, the
 * batches grow up to BATCH_ROWS_MAX. */
int result_refill(struct result *result, uint32_t row_max);

/* The buffered rows, as a new list.  The buffer is empty afterwards. */
PyObject *result_take(struct result *result);

/* Move all remaining rows into an Export.  The result is empty afterwards, also after an error. */
bool result_export(struct result *result, PyObject *export);

/* The declared types of a text's columns, as a tuple of str.  It does not run the statement. */
PyObject *statement_types(struct session *session, PyObject *text);

/* ---- accelerator_export.c -------------------------------------------------------------------- */

size_t export_width(PyObject *self);
/* It needs no GIL.  Pass its status to export_check, on the same thread. */
kiln_status export_add_data(PyObject *self, const kiln_datum *values, size_t row_count);
void export_add_shapes(PyObject *self, kiln_shapes shapes); /* needs no GIL */
bool export_check(PyObject *self, kiln_status status);
PyObject *export_add_tuples(PyObject *self, PyObject *rows);

/* ---- accelerator_functions.c, accelerator_query.c -------------------------------------------- */

PyObject *session_create_function(PyObject *self, PyObject *args);
PyObject *session_create_collation(PyObject *self, PyObject *args);
PyObject *session_copy_rows(PyObject *self, PyObject *args);
PyObject *session_load(PyObject *self, PyObject *args);
PyObject *session_query(PyObject *self, PyObject *const *args, Py_ssize_t count);

/* ---- accelerator_cursor.c, accelerator_connection.c ------------------------------------------ */

enum { CURSOR_REFERENCE_COUNT = 13 };

struct cursor {
    PyObject base;
    struct state *state;
    struct session *session; /* as connection_check sets it */
    struct result result;
    union { /* each may be NULL */
        struct {
            PyObject *connection, *description, *row_factory, *rowcount, *lastrowid, *arraysize;
            PyObject *converters; /* a tuple with a function or None for each column; or None */
            PyObject *stand_in, *stand_in_for;     /* the import's result, and its argument */
            PyObject *text, *described, *exported; /* of the last execute(), for Arrow */
            PyObject *dict;
        };
        PyObject *references[CURSOR_REFERENCE_COUNT];
    };
    PyObject *weak_references;
    bool is_closed;
};
static_assert(offsetof(struct cursor, dict) + sizeof(PyObject *) ==
                  offsetof(struct cursor, weak_references),
              "`references` covers the named ones");

PyObject *cursor_execute(PyObject *self, PyObject *const *args, Py_ssize_t count);
PyObject *cursor_create(struct state *state, PyObject *connection, struct session *session);

/* Check that the connection can be used, and open it again after a fork.  *session_inout is owned.
 * It is the session of an earlier check or NULL, and becomes NULL for a kiln:// address. */
bool connection_check(const struct state *state, PyObject *connection,
                      struct session **session_inout);

/* The steps around a statement of kiln.dbapi: before its parameters are converted, just before its
 * call, inside that, and after its success.  The first, and the third with `begins`, begin a
 * transaction for a write if the connection's mode says so. */
bool transaction_prepare(struct session *session, const struct statement *statement);
bool write_prepare(struct session *session, const struct statement *statement);
bool run_prepare(struct call *call, const struct statement *statement, bool begins);
bool run_note(PyObject *connection, const struct session *session,
              const struct statement *statement);

/* ---- accelerator_remote.c -------------------------------------------------------------------- */

/* Whether the connection is to a kiln:// address, and is still as this thread has last checked it.
 * It sets no exception. */
bool remote_is_checked(const struct state *state, PyObject *connection);

/* Returns None for an empty text, or (rows, described, rowcount, lastrowid). */
PyObject *remote_execute(const struct state *state, PyObject *connection, PyObject *text,
                         PyObject *given);

/* ---- accelerator_rows.c ---------------------------------------------------------------------- */

/* Set the description and the converters, from what the import `describe` has returned. */
bool cursor_describe(struct cursor *cursor, PyObject *described);

PyObject *cursor_next(PyObject *self);
PyObject *cursor_fetchone(PyObject *self, PyObject *unused);
PyObject *cursor_fetchmany(PyObject *self, PyObject *args, PyObject *keywords);
PyObject *cursor_fetchall(PyObject *self, PyObject *unused);
bool cursor_check(struct cursor *cursor);

#endif
