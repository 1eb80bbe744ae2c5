/* SPDX-License-Identifier: Apache-2.0 */
/* A session's statements: their cache, their runs, and the results that buffer their rows. */
#include "accelerator_sql.h"

enum {
    START_STEPS = 16,     /* what a progress handler counts for the start of a run */
    FETCHED_MAX = 1 << 20 /* `fetched` stops here */
};

/* ---- the cache ------------------------------------------------------------------------------- */

static void
list_remove(struct session *session, struct statement *statement)
{
    *(statement->newer != NULL ? &statement->newer->older : &session->newest) = statement->older;
    *(statement->older != NULL ? &statement->older->newer : &session->oldest) = statement->newer;
}

static void
list_push(struct session *session, struct statement *statement)
{
    statement->newer = NULL;
    statement->older = session->newest;
    *(session->newest != NULL ? &session->newest->newer : &session->oldest) = statement;
    session->newest = statement;
}

static void
statement_free(struct statement *statement)
{
    Py_XDECREF(statement->text);
    Py_XDECREF(statement->parameter_names);
    Py_XDECREF(statement->names);
    Py_XDECREF(statement->types);
    Py_XDECREF(statement->described);
    PyMem_Free(statement);
}

static void
running_set(struct session *session, struct statement *statement, bool is_running)
{
    session->reader_count += (uint32_t)is_running - (uint32_t)statement->is_running;
    statement->is_running = is_running;
}

/* The caller is its user, or it has none. */
static void
statement_destroy(struct call *call, struct statement *statement)
{
    struct session *session = call->session;

    list_remove(session, statement);
    if (statement->is_cached) {
        (void)PyDict_DelItem(session->cache, statement->text);
        session->cached_count--;
    }
    running_set(session, statement, false);
    call_detach(call);
    lib.kiln_sql_finalize(statement->compiled);
    call_attach(call);
    statement_free(statement);
}

static void
statement_end(struct call *call, struct statement *statement)
{
    assert(statement->is_used && statement->result == NULL);
    if (!statement->is_cached) {
        statement_destroy(call, statement);
        return;
    }
    if (statement->is_running) {
        call_detach(call);
        (void)lib.kiln_sql_reset(statement->compiled);
        call_attach(call);
        running_set(call->session, statement, false);
    }
    statement->is_used = false;
}

static struct statement *
oldest_unused(const struct session *session)
{
    struct statement *statement = session->oldest;

    while (statement != NULL && statement->is_used)
        statement = statement->newer;
    return statement;
}

void
statements_collect(struct call *call)
{
    struct session *session = call->session;
    PyObject *pending = exception_take(), *cause = call->cause;

    for (;;) {
        struct statement *statement = session->dropped;
        if (statement != NULL) {
            session->dropped = statement->next_dropped;
            statement_end(call, statement);
            continue;
        }
        statement = session->cached_count > session->cache_max ? oldest_unused(session) : NULL;
        if (statement == NULL)
            break;
        statement_destroy(call, statement);
    }
    if (cause == NULL) /* nobody wants the result of an unfinished window function */
        reference_set(&call->cause, NULL);
    exception_raise(pending);
}

void
statements_forget(struct session *session)
{
    struct statement *statement, *unused = NULL;

    for (statement = session->dropped; statement != NULL; statement = statement->next_dropped)
        statement->is_used = false;
    for (statement = session->newest; statement != NULL; statement = statement->older) {
        statement->compiled = NULL;
        if (!statement->is_used) {
            statement->next_dropped = unused;
            unused = statement;
        }
    }
    session->newest = session->oldest = session->dropped = NULL;
    session->cached_count = session->reader_count = 0;
    PyDict_Clear(session->cache);
    while (unused != NULL) {
        statement = unused;
        unused = statement->next_dropped;
        statement_free(statement);
    }
}

void
statement_release(struct session *session, struct statement *statement)
{
    struct call call;

    if (statement == NULL)
        return;
    assert(statement->is_used);
    statement->result = NULL;
    if (statement->compiled == NULL) {
        statement_free(statement);
    } else if (statement->is_cached && !statement->is_running) {
        statement->is_used = false;
    } else {
        statement->next_dropped = session->dropped;
        session->dropped = statement;
        if (!session->is_taken && call_try(&call, session))
            (void)call_leave(&call);
    }
}

/* ---- compiling ------------------------------------------------------------------------------- */

/* A tuple of `count` texts.  `absent` stands for NULL, or is NULL for an empty text. */
static PyObject *
texts_new(const kiln_sql_statement *compiled, uint32_t count,
          const char *(*text_of)(const kiln_sql_statement *, uint32_t), PyObject *absent)
{
    PyObject *texts = PyTuple_New(count);

    for (uint32_t i = 0; texts != NULL && i < count; i++) {
        const char *text = text_of(compiled, i);
        PyObject *item = text != NULL     ? text_decode(text, strlen(text))
                         : absent != NULL ? Py_NewRef(absent)
                                          : text_decode("", 0);
        if (item == NULL || PyTuple_SetItem(texts, i, item) != 0)
            reference_set(&texts, NULL);
    }
    return texts;
}

/* `text` is an exact str.  Returns NULL, with no exception, if it has no statement. */
static struct statement *
statement_parse(const struct session *session, PyObject *text, size_t *size_out)
{
    PyObject *misuse =
        session->is_dbapi ? session->state->imports[IMPORT_ProgrammingError] : PyExc_ValueError;
    Py_ssize_t size;
    const char *bytes = PyUnicode_AsUTF8AndSize(text, &size);
    size_t rest;

    if (bytes == NULL)
        return NULL;
    if (strlen(bytes) != (size_t)size) {
        PyErr_SetString(misuse, "the query contains a null character");
        return NULL;
    }
    kiln_sql_kind kind = lib.kiln_sql_classify(bytes, size_out);
    if (kind == KILN_SQL_EMPTY)
        return NULL;
    if (lib.kiln_sql_classify(bytes + *size_out, &rest) != KILN_SQL_EMPTY) {
        PyErr_SetString(misuse, "You can only execute one statement at a time.");
        return NULL;
    }
    struct statement *statement = PyMem_Malloc(sizeof(*statement));
    if (statement == NULL)
        return (struct statement *)PyErr_NoMemory();
    *statement = (struct statement){.text = Py_NewRef(text),
                                    .kind = kind,
                                    .verb = lib.kiln_sql_verb_of(bytes),
                                    .is_used = true};
    return statement;
}

/* The next connection may adopt a plain session, and must find no trace of this one in it. */
static void
plainness_note(struct call *call, const struct statement *statement, const char *bytes)
{
    struct session *session = call->session;
    struct statement *earlier;

    session->is_plain &= statement->verb == KILN_VERB_QUERY || statement->verb == KILN_VERB_CONTROL;
    session->is_plain &= strcasestr(bytes, "fts3_tokenizer") == NULL; /* it registers one */
    if (strcasestr(bytes, "sqlite_stmt") == NULL)
        return;
    session->is_plain = false;
    while ((earlier = oldest_unused(session)) != NULL)
        statement_destroy(call, earlier);
}

/* It moves `statement`, and returns NULL after a failure. */
static struct statement *
statement_compile(struct call *call, struct statement *statement, size_t size)
{
    struct session *session = call->session;
    const char *bytes = PyUnicode_AsUTF8AndSize(statement->text, NULL);
    size_t used;

    plainness_note(call, statement, bytes);
    call_detach(call);
    kiln_status status =
        lib.kiln_sql_prepare(session->sql, bytes, size, &used, &statement->compiled);
    call_attach(call);
    list_push(session, statement);
    if (call_check(call, status) && statement->compiled != NULL) {
        statement->writes = lib.kiln_sql_writes(statement->compiled);
        statement->parameter_names =
            texts_new(statement->compiled, lib.kiln_sql_parameter_count(statement->compiled),
                      lib.kiln_sql_parameter_name, Py_None);
    }
    if (statement->parameter_names == NULL) {
        statement_destroy(call, statement);
        return NULL;
    }
    /* A pragma may take effect when it is compiled. */
    if (statement->verb == KILN_VERB_PRAGMA || session->cache_max == 0)
        return statement;
    PyObject *address = PyLong_FromVoidPtr(statement);
    statement->is_cached = address != NULL &&
                           PyDict_Contains(session->cache, statement->text) == 0 &&
                           PyDict_SetItem(session->cache, statement->text, address) == 0;
    session->cached_count += statement->is_cached;
    Py_XDECREF(address);
    PyErr_Clear(); /* it also runs without the cache */
    return statement;
}

struct statement *
statement_cached(struct session *session, PyObject *text)
{
    PyObject *address = PyDict_GetItemWithError(session->cache, text);
    struct statement *statement = address != NULL ? PyLong_AsVoidPtr(address) : NULL;

    if (statement == NULL || statement->is_used)
        return NULL;
    assert(statement->is_cached && !statement->is_running && statement->compiled != NULL);
    statement->is_used = true;
    if (session->newest != statement) {
        list_remove(session, statement);
        list_push(session, statement);
    }
    return statement;
}

bool
statement_acquire(struct session *session, struct call *call, PyObject *text,
                  struct statement **statement_out)
{
    struct call own;
    size_t size = 0;

    *statement_out = NULL;
    if (!PyUnicode_CheckExact(text)) { /* a subclass could run any code in the lookup */
        if (!PyUnicode_Check(text))
            return type_error_raise("the statement must be a str, not %U", text);
        PyObject *exact = PyUnicode_FromObject(text);
        bool ok = exact != NULL && statement_acquire(session, call, exact, statement_out);
        Py_XDECREF(exact);
        return ok;
    }
    *statement_out = statement_cached(session, text);
    if (*statement_out != NULL)
        return true;
    struct statement *statement = statement_parse(session, text, &size);
    if (statement == NULL)
        return PyErr_Occurred() == NULL;
    if (call != NULL) {
        *statement_out = statement_compile(call, statement, size);
        return *statement_out != NULL;
    }
    if (!call_enter(&own, session)) {
        statement_free(statement);
        return false;
    }
    /* It must not be compiled for the old snapshot of a short result. */
    if (results_read_ahead(&own, statement))
        *statement_out = statement_compile(&own, statement, size);
    else
        statement_free(statement);
    return call_leave(&own);
}

static bool
texts_equal(PyObject *texts, const kiln_sql_statement *compiled, uint32_t count,
            const char *(*text_of)(const kiln_sql_statement *, uint32_t))
{
    if (texts == NULL || Py_SIZE(texts) != count)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        const char *known = PyUnicode_AsUTF8AndSize(PyTuple_GetItem(texts, i), NULL);
        const char *text = text_of(compiled, i);
        if (known == NULL)
            PyErr_Clear();
        if (known == NULL || strcmp(known, text != NULL ? text : "") != 0)
            return false;
    }
    return true;
}

/* A change of the schema can change the columns of a cached statement. */
bool
statement_columns_update(struct statement *statement, bool with_types)
{
    const kiln_sql_statement *compiled = statement->compiled;
    uint32_t count = lib.kiln_sql_column_count(compiled), type_count = with_types ? count : 0;

    if (texts_equal(statement->names, compiled, count, lib.kiln_sql_column_name) &&
        texts_equal(statement->types, compiled, type_count, lib.kiln_sql_column_type))
        return true;
    reference_set(&statement->described, NULL);
    reference_set(&statement->types, NULL);
    reference_set(&statement->names, texts_new(compiled, count, lib.kiln_sql_column_name, NULL));
    if (statement->names != NULL)
        statement->types = texts_new(compiled, type_count, lib.kiln_sql_column_type, NULL);
    return statement->types != NULL;
}

/* ---- running --------------------------------------------------------------------------------- */

/* The GIL is released. */
static void
run_trace(struct call *call, const struct statement *statement, const kiln_datum *values,
          size_t count)
{
    bool has_bad_text = false;

    (void)callback_enter();
    PyObject *row = row_of_data(values, (uint32_t)count, &has_bad_text);
    if (row == NULL ||
        !succeeded(PyObject_CallMethod(&call->session->base, "_trace", "OO", statement->text, row)))
        callback_fail(call, true);
    Py_XDECREF(row);
    call_detach(call);
}

/* A statement keeps a copy of its parameters, which must not hold much memory after a close. */
static bool
has_large_value(const kiln_datum *values, size_t count)
{
    enum { KEPT_BYTES_MAX = 4096 };
    size_t bytes = 0;

    for (size_t i = 0; i < count; i++)
        if (values[i].type == KILN_TEXT || values[i].type == KILN_BYTES)
            bytes += values[i].size;
    return bytes > KEPT_BYTES_MAX;
}

/* The GIL is released.  A progress handler must also see the statements that are too short for the
 * library's callback. */
static kiln_status
run_start(struct call *call, const struct statement *statement, const kiln_datum *values,
          size_t count)
{
    if (call->traces)
        run_trace(call, statement, values, count);
    if (call->traces && call->cause != NULL)
        return CALL_CANCELED;
    if (atomic_load_explicit(&call->session->has_progress, memory_order_relaxed) &&
        call_poll(call, START_STEPS))
        return CALL_CANCELED;
    if (call->session->is_plain && has_large_value(values, count))
        call->session->is_plain = false;
    return lib.kiln_sql_start(statement->compiled, values, (uint32_t)count);
}

/* A write that fails for its values has taken the writer lock, and OR FAIL keeps its earlier rows. */
static void
write_note(struct call *call, const struct statement *statement, kiln_status status)
{
    call->has_written |= statement->writes && (status == KILN_OK || status == KILN_NOTFOUND ||
                                               status == KILN_EXISTS || status == KILN_CONSTRAINT ||
                                               status == KILN_INVALID || status == KILN_TOOBIG);
}

/* Returns the rows of a batch as a new list.  The run ends with a failure. */
static PyObject *
batch_convert(struct call *call, struct statement *statement, kiln_status status,
              const kiln_rows *batch, bool *has_bad_text_inout)
{
    uint32_t width = batch->count > 0 ? lib.kiln_sql_column_count(statement->compiled) : 0;
    PyObject *rows = call_check(call, status)
                         ? rows_of_data(batch->values, batch->count, width, has_bad_text_inout)
                         : NULL;

    running_set(call->session, statement, status == KILN_OK && !batch->last);
    if (statement->fetched < FETCHED_MAX)
        statement->fetched += batch->count;
    return rows;
}

/* `rows` is moved. */
static bool
result_append(struct result *result, PyObject *rows)
{
    if (result->rows == NULL || result->next == Py_SIZE(result->rows)) {
        result->next = 0;
        reference_set(&result->rows, rows);
        return true;
    }
    int code = PyList_SetSlice(result->rows, PY_SSIZE_T_MAX, PY_SSIZE_T_MAX, rows);
    Py_DECREF(rows);
    return code == 0;
}

/* Append the next rows to the statement's result.  Its user may release it meanwhile. */
static bool
statement_fetch(struct call *call, struct statement *statement, uint32_t row_max)
{
    bool has_bad_text = false;
    kiln_rows batch;

    assert(statement->is_running);
    call_detach(call);
    kiln_status status = lib.kiln_sql_next(statement->compiled, row_max, &batch);
    call_attach(call);
    PyObject *rows = batch_convert(call, statement, status, &batch, &has_bad_text);
    if (rows == NULL || statement->result == NULL)
        return succeeded(rows);
    statement->result->has_bad_text |= has_bad_text;
    statement->result->shapes = lib.kiln_sql_shapes(statement->compiled);
    return result_append(statement->result, rows);
}

bool
statement_run(struct call *call, struct statement *statement, const struct parameters *parameters,
              uint32_t row_max, struct result *result)
{
    bool takes_all = statement->writes || row_max == ALL_ROWS;
    kiln_rows batch = {0};

    assert(statement->is_used && result->rows == NULL && result->statement == statement);
    statement->result = result;
    statement->fetched = 0;
    call_detach(call);
    kiln_status status = run_start(call, statement, parameters->values, parameters->count);
    if (status == KILN_OK)
        status = lib.kiln_sql_next(statement->compiled, takes_all ? 0 : row_max, &batch);
    call_attach(call);
    write_note(call, statement, status);
    if (status == KILN_NOTFOUND)
        return call_check(call, status);
    result->rows = batch_convert(call, statement, status, &batch, &result->has_bad_text);
    result->shapes = lib.kiln_sql_shapes(statement->compiled);
    bool ok = result->rows != NULL;
    while (ok && takes_all && statement->is_running)
        ok = statement_fetch(call, statement, 0);
    return ok;
}

bool
statement_run_many(struct call *call, struct statement *statement, const kiln_datum *values,
                   size_t set_count, uint64_t *changes_inout)
{
    size_t width = (size_t)Py_SIZE(statement->parameter_names);
    kiln_status status = KILN_NOTFOUND;

    call_detach(call);
    for (size_t i = 0; i < set_count && status == KILN_NOTFOUND && call->cause == NULL; i++) {
        status = run_start(call, statement, values + i * width, width);
        while (status == KILN_OK)
            status = lib.kiln_sql_step(statement->compiled, NULL);
        if (status == KILN_NOTFOUND)
            *changes_inout += lib.kiln_sql_changes(statement->compiled);
        write_note(call, statement, status);
    }
    call_attach(call);
    return call_check(call, status);
}

bool
statement_run_unbound(struct call *call, struct statement *statement)
{
    const size_t count = (size_t)Py_SIZE(statement->parameter_names);
    kiln_datum *nulls = PyMem_Calloc(count + 1, sizeof(kiln_datum));
    uint64_t changes = 0;
    bool ok = nulls != NULL ? statement_run_many(call, statement, nulls, 1, &changes)
                            : succeeded(PyErr_NoMemory());

    PyMem_Free(nulls);
    return ok;
}

bool
text_run(struct call *call, PyObject *text)
{
    struct statement *statement;
    bool ok = statement_acquire(call->session, call, text, &statement) &&
              (statement == NULL || statement_run_unbound(call, statement));

    statement_release(call->session, statement);
    return ok;
}

/* ---- results --------------------------------------------------------------------------------- */

static void
result_detach(struct result *result)
{
    struct statement *statement = result->statement;

    result->statement = NULL;
    statement_release(result->session, statement);
}

/* Fetch a batch, and keep an error for the result's reader. */
static void
result_fetch(struct call *call, struct statement *statement, uint32_t row_max)
{
    PyObject *error = NULL;

    if (!statement_fetch(call, statement, row_max)) {
        PyObject *pending = exception_take();
        error = call_failure_take(call);
        if (pending != NULL)
            reference_set(&error, pending);
    }
    struct result *result = statement->result;
    if (result != NULL && (error != NULL || !statement->is_running)) {
        assert(result->error == NULL);
        result->error = Py_XNewRef(error);
        result_detach(result);
    }
    if (error != NULL && !PyErr_GivenExceptionMatches(error, PyExc_Exception) && result != NULL)
        exception_raise(Py_NewRef(error));
    Py_XDECREF(error);
}

static bool
has_changed(struct call *call)
{
    struct session *session = call->session;
    uint64_t id = 0, seen = session->seen_txn_id;
    kiln_txn *txn;

    call_detach(call);
    if (lib.kiln_txn_begin(session->db, KILN_READ, &txn) == KILN_OK) {
        id = lib.kiln_txn_id(txn);
        lib.kiln_txn_abort(txn);
    }
    call_attach(call);
    session->seen_txn_id = id;
    return id == 0 || id != seen;
}

static struct statement *
short_result_find(const struct session *session)
{
    struct statement *statement = session->newest;

    for (uint32_t left = session->reader_count; statement != NULL && left > 0;) {
        if (statement->is_running && statement->result != NULL &&
            statement->fetched < BATCH_ROWS_MAX)
            return statement;
        left -= statement->is_running;
        statement = statement->older;
    }
    return NULL;
}

/*
 * A cursor fetches few rows at first.  But an unfinished query keeps its snapshot for all statements
 * of the connection, and sees the connection's later writes.  A result that is shorter than
 * BATCH_ROWS_MAX is guaranteed to do neither, so it is finished before that could matter.
 */
bool
results_read_ahead(struct call *call, const struct statement *next)
{
    struct session *session = call->session;

    if (session->reader_count == 0 || !session->is_dbapi || short_result_find(session) == NULL)
        return true;
    const bool only_reads = next != NULL && next->verb == KILN_VERB_QUERY && !next->writes;

    if (only_reads && (session->in_transaction || !has_changed(call)))
        return true;
    for (struct statement *open; (open = short_result_find(session)) != NULL;) {
        uint32_t fetched = open->fetched;
        open->fetched = BATCH_ROWS_MAX; /* once is enough, also if large rows shorten the batch */
        result_fetch(call, open, BATCH_ROWS_MAX - fetched);
        if (PyErr_Occurred() != NULL)
            return false;
    }
    statements_collect(call);
    return true;
}

void
result_move(struct result *target, struct result *source)
{
    struct result old = *target;

    if (old.statement != NULL)
        old.statement->result = NULL;
    *target = *source;
    *source = (struct result){0};
    if (target->statement != NULL)
        target->statement->result = target;
    if (target->statement != NULL && !target->statement->is_running)
        result_detach(target);
    result_free(&old);
}

void
result_clear(struct result *result)
{
    PyObject *rows = result->rows, *error = result->error;

    result->rows = result->error = NULL;
    result->next = 0;
    result->has_bad_text = false;
    if (result->statement != NULL) {
        PyObject *session = Py_NewRef(&result->session->base);
        result_detach(result);
        Py_DECREF(session);
    }
    Py_XDECREF(rows);
    Py_XDECREF(error);
}

void
result_free(struct result *result)
{
    result_clear(result);
    PyObject *session = (PyObject *)result->session;
    result->session = NULL;
    Py_XDECREF(session);
}

int
result_traverse(const struct result *result, visitproc visit, void *arg)
{
    Py_VISIT(result->session);
    Py_VISIT(result->rows);
    Py_VISIT(result->error);
    return 0;
}

int
result_refill(struct result *result, uint32_t row_max)
{
    while (result->rows == NULL || result->next == Py_SIZE(result->rows)) {
        struct session *session = result->session;
        PyObject *error = result->error;
        struct call call;

        result->error = NULL;
        exception_raise(error);
        if (error != NULL || result->statement == NULL)
            return error != NULL ? -1 : 0;
        Py_INCREF(&session->base);
        bool ok = call_enter(&call, session);
        struct statement *statement = result->session == session ? result->statement : NULL;
        if (ok && statement != NULL && !statement->is_running) {
            result_detach(result);
        } else if (ok && statement != NULL) {
            uint32_t grown = 3 * statement->fetched + 1;
            result_fetch(&call, statement,
                         row_max != 0             ? row_max
                         : grown < BATCH_ROWS_MAX ? grown
                                                  : BATCH_ROWS_MAX);
        }
        if (ok && !call_leave(&call)) {
            reference_set(&result->error, NULL);
            ok = false;
        }
        Py_DECREF(&session->base);
        if (!ok)
            return -1;
    }
    return 1;
}

PyObject *
result_take(struct result *result)
{
    PyObject *rows = result->rows;
    Py_ssize_t next = result->next;

    result->rows = NULL;
    result->next = 0;
    if (rows == NULL)
        return PyList_New(0);
    if (next > 0)
        reference_set(&rows, PyList_GetSlice(rows, next, PY_SSIZE_T_MAX));
    return rows;
}

/* ---- Arrow ----------------------------------------------------------------------------------- */

PyObject *
statement_types(struct session *session, PyObject *text)
{
    struct statement *statement = NULL;
    PyObject *types = NULL;
    struct call call;

    if (!call_enter(&call, session))
        return NULL;
    if (statement_acquire(session, &call, text, &statement) && statement != NULL)
        types = texts_new(statement->compiled, lib.kiln_sql_column_count(statement->compiled),
                          lib.kiln_sql_column_type, NULL);
    statement_release(session, statement);
    if (!call_leave(&call))
        reference_set(&types, NULL);
    return types != NULL || PyErr_Occurred() != NULL ? types : NONE;
}

/* One call adds some batches, and creates no Python object for them. */
static bool
export_step(struct result *result, PyObject *export)
{
    enum { STEP_BATCHES = 64, BATCH_ROWS = 256 };
    kiln_status status = KILN_OK, added = KILN_OK;
    kiln_rows batch = {0};
    struct call call;

    if (!call_enter(&call, result->session))
        return false;
    struct statement *statement = result->statement;
    /* While this thread has waited, another one may have read ahead. */
    if (statement != NULL && statement->is_running && result->rows == NULL) {
        assert(lib.kiln_sql_column_count(statement->compiled) == export_width(export));
        statement->fetched = FETCHED_MAX;
        call_detach(&call);
        lib.kiln_sql_keep_instants(statement->compiled, true);
        for (int i = 0; i < STEP_BATCHES && status == KILN_OK && added == KILN_OK && !batch.last;
             i++) {
            status = lib.kiln_sql_next(statement->compiled, BATCH_ROWS, &batch);
            export_add_shapes(export, lib.kiln_sql_shapes(statement->compiled));
            added = export_add_data(export, batch.values, batch.count);
        }
        lib.kiln_sql_keep_instants(statement->compiled, false);
        call_attach(&call);
        running_set(call.session, statement, status == KILN_OK && !batch.last);
        if (call_check(&call, status))
            (void)export_check(export, added);
    }
    if (statement != NULL && !statement->is_running)
        result_detach(result);
    return call_leave(&call) && session_signals_check(result->session);
}

bool
result_export(struct result *result, PyObject *export)
{
    struct result own = {0}; /* a callback or another thread may use the cursor meanwhile */
    bool ok = true;

    result_move(&own, result);
    if (own.statement != NULL && (size_t)Py_SIZE(own.statement->names) != export_width(export))
        ok = succeeded(PyErr_Format(PyExc_ValueError, "the result has changed its columns"));
    while (ok && (own.rows != NULL || own.statement != NULL)) {
        PyObject *rows = result_take(&own);
        export_add_shapes(export, own.shapes);
        ok = rows != NULL && succeeded(export_add_tuples(export, rows)) &&
             (own.statement == NULL || export_step(&own, export));
        Py_XDECREF(rows);
    }
    if (ok && own.error != NULL) {
        exception_raise(Py_NewRef(own.error));
        ok = false;
    }
    result_free(&own);
    return ok;
}
