/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln.dbapi.Cursor, and how it executes statements.
 *
 * An adapter, an iterator or another thread may use the cursor while it executes.  So a method
 * works on a result of its own, and moves that into the cursor at its end.
 */
#include "accelerator_sql.h"

enum { SETS_MAX = 256 }; /* that executemany() converts before it runs them */

bool
cursor_check(struct cursor *cursor)
{
    if (cursor->is_closed || cursor->connection == NULL) {
        PyErr_SetString(cursor->state->imports[IMPORT_ProgrammingError],
                        cursor->is_closed ? "Cannot operate on a closed cursor."
                                          : "Base Cursor.__init__ not called.");
        return false;
    }
    return connection_check(cursor->state, cursor->connection, &cursor->session);
}

static bool
cursor_reset(struct cursor *cursor)
{
    if (!cursor_check(cursor))
        return false;
    if (cursor->result.session != NULL || cursor->result.rows != NULL)
        result_clear(&cursor->result);
    reference_set(&cursor->description, NULL);
    reference_set(&cursor->converters, NULL);
    reference_set(&cursor->described, NULL);
    reference_set(&cursor->exported, NULL);
    reference_set(&cursor->rowcount, Py_NewRef(cursor->state->minus_one));
    return true;
}

static bool
number_set(PyObject **member, long long number)
{
    reference_set(member, PyLong_FromLongLong(number));
    return *member != NULL;
}

/* ---- execute --------------------------------------------------------------------------------- */

static bool
execute_remote(struct cursor *cursor, PyObject *text, PyObject *given)
{
    PyObject *reply = remote_execute(cursor->state, cursor->connection, text, given);
    PyObject *rows, *described;
    long long rowcount, last_id;
    bool ok = reply == Py_None;

    if (reply != NULL && !ok &&
        PyArg_ParseTuple(reply, "O!OLL", &PyList_Type, &rows, &described, &rowcount, &last_id)) {
        struct result result = {.rows = Py_NewRef(rows), .has_bad_text = true};
        result_move(&cursor->result, &result);
        ok = cursor_describe(cursor, described) && number_set(&cursor->rowcount, rowcount) &&
             number_set(&cursor->lastrowid, last_id);
    }
    Py_XDECREF(reply);
    return ok;
}

static bool
statement_describe(const struct session *session, struct statement *statement)
{
    if (statement->described == NULL)
        statement->described =
            PyObject_CallFunction(session->state->imports[IMPORT_describe], "OOi", statement->names,
                                  statement->types, session->detect_types);
    return statement->described != NULL;
}

static bool
execute_bound(struct cursor *cursor, struct result *result, const struct parameters *parameters)
{
    struct statement *statement = result->statement;
    struct session *session = result->session;
    long long rowcount = -1, last_id = 0;
    struct call call;

    if (!write_prepare(session, statement) || !call_enter(&call, session))
        return false;
    if (run_prepare(&call, statement, true) &&
        statement_run(&call, statement, parameters, BATCH_ROWS_FIRST, result) &&
        statement_columns_update(statement, (session->detect_types & PARSE_DECLTYPES) != 0)) {
        last_id = lib.kiln_sql_last_id(session->sql);
        if (statement->verb == KILN_VERB_CHANGE)
            rowcount = (long long)lib.kiln_sql_changes(statement->compiled);
    }
    statement->result = NULL; /* it must stay ours until it is described */
    if (!call_leave(&call) || !run_note(cursor->connection, session, statement))
        return false;
    if (Py_SIZE(statement->names) > 0 &&
        !(statement_describe(session, statement) && cursor_describe(cursor, statement->described)))
        return false;
    result_move(&cursor->result, result);
    return number_set(&cursor->rowcount, rowcount) && number_set(&cursor->lastrowid, last_id);
}

static bool
execute_local(struct cursor *cursor, PyObject *text, PyObject *given)
{
    struct session *session = (struct session *)Py_NewRef(&cursor->session->base);
    struct result result = {.session = session};
    struct parameters parameters;
    bool ok = statement_acquire(session, NULL, text, &result.statement);
    struct statement *statement = result.statement;

    parameters_init(&parameters);
    ok = ok && (statement == NULL || transaction_prepare(session, statement)) &&
         parameters_add_dbapi(
             &parameters, cursor->state,
             statement != NULL ? statement->parameter_names : cursor->state->no_arguments, given) &&
         (statement == NULL || execute_bound(cursor, &result, &parameters));
    parameters_clear(&parameters);
    result_free(&result);
    return ok;
}

PyObject *
cursor_execute(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    struct cursor *cursor = (struct cursor *)self;

    if (!arguments_check("execute", count, 1, 2) || !cursor_reset(cursor))
        return NULL;
    PyObject *given = count == 2 ? args[1] : cursor->state->no_arguments;
    bool ok = cursor->session != NULL ? execute_local(cursor, args[0], given)
                                      : execute_remote(cursor, args[0], given);
    reference_set(&cursor->text, Py_NewRef(args[0]));
    return ok ? Py_NewRef(self) : NULL;
}

/* ---- executemany ----------------------------------------------------------------------------- */

static bool
sets_run(const struct result *result, const struct parameters *parameters, size_t set_count,
         uint64_t *changes_inout)
{
    struct call call;

    if (!write_prepare(result->session, result->statement) || !call_enter(&call, result->session))
        return false;
    if (run_prepare(&call, result->statement, true)) {
        call.is_fragile = result->session->in_transaction;
        assert(parameters->count ==
               set_count * (size_t)Py_SIZE(result->statement->parameter_names));
        (void)statement_run_many(&call, result->statement, parameters->values, set_count,
                                 changes_inout);
    }
    return call_leave(&call) && session_signals_check(result->session);
}

/* An iterator may read what the earlier sets have written, so only those of a list or a tuple are
 * converted ahead.  The sets before a bad one take effect. */
static bool
sets_iterate(const struct result *result, PyObject *iterator, bool is_list, uint64_t *changes_inout)
{
    const struct session *session = result->session;
    struct parameters parameters;
    bool has_more = true, ok = true;

    parameters_init(&parameters);
    while (ok && has_more) {
        size_t count = 0, count_max = is_list && session->in_transaction ? SETS_MAX : 1;
        while (has_more && count < count_max) {
            PyObject *given = PyIter_Next(iterator);
            has_more =
                given != NULL && parameters_add_dbapi(&parameters, session->state,
                                                      result->statement->parameter_names, given);
            count += has_more;
            Py_XDECREF(given);
        }
        PyObject *error = has_more ? NULL : exception_take();
        ok = count == 0 || sets_run(result, &parameters, count, changes_inout);
        if (ok && error != NULL) {
            exception_raise(error);
            ok = false;
        } else {
            Py_XDECREF(error);
        }
        parameters_truncate(&parameters, 0);
    }
    parameters_clear(&parameters);
    return ok;
}

static bool
execute_many_local(struct cursor *cursor, PyObject *text, PyObject *iterator, bool is_list)
{
    struct session *session = (struct session *)Py_NewRef(&cursor->session->base);
    struct result result = {.session = session};
    bool ok = statement_acquire(session, NULL, text, &result.statement);
    uint64_t changes = 0;

    if (ok && (result.statement == NULL || result.statement->kind != KILN_SQL_WRITES))
        ok = succeeded(PyErr_Format(cursor->state->imports[IMPORT_ProgrammingError],
                                    "executemany() can only execute DML statements."));
    ok = ok && transaction_prepare(session, result.statement);
    ok = ok && sets_iterate(&result, iterator, is_list, &changes);
    ok = ok && number_set(&cursor->rowcount,
                          result.statement->verb == KILN_VERB_CHANGE ? (long long)changes : -1);
    result_free(&result);
    return ok;
}

static PyObject *
cursor_executemany(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    struct cursor *cursor = (struct cursor *)self;
    PyObject *iterator =
        arguments_check("executemany", count, 2, 2) ? PyObject_GetIter(args[1]) : NULL;
    bool ok = iterator != NULL && cursor_reset(cursor);

    if (ok && cursor->session != NULL) {
        ok = execute_many_local(cursor, args[0], iterator,
                                PyList_CheckExact(args[1]) || PyTuple_CheckExact(args[1]));
    } else if (ok) {
        PyObject *rowcount = CALL_METHOD(cursor->state, cursor->connection, _execute_many_remote,
                                         args[0], iterator, NULL);
        ok = rowcount != NULL;
        if (ok)
            reference_set(&cursor->rowcount, rowcount);
    }
    Py_XDECREF(iterator);
    return ok ? Py_NewRef(self) : NULL;
}

static PyObject *
cursor_executescript(PyObject *self, PyObject *script)
{
    struct cursor *cursor = (struct cursor *)self;
    bool ok = cursor_check(cursor) &&
              succeeded(CALL_METHOD(cursor->state, cursor->connection, _run_script, script, NULL));

    return ok ? Py_NewRef(self) : NULL;
}

/* ---- Arrow (kiln/_dbapi_cursor.py) ----------------------------------------------------------- */

/* Take whether to compile the text again for its declared types.  Returns those, or None. */
static PyObject *
cursor_declared(PyObject *self, PyObject *compiles)
{
    struct cursor *cursor = (struct cursor *)self;

    if (!cursor_check(cursor))
        return NULL;
    if (cursor->session == NULL || cursor->text == NULL || compiles != Py_True)
        return NONE;
    PyObject *session = Py_NewRef(&cursor->session->base), *text = Py_NewRef(cursor->text);
    PyObject *types = statement_types((struct session *)session, text);
    Py_DECREF(session);
    Py_DECREF(text);
    return types;
}

static PyObject *
cursor_drain(PyObject *self, PyObject *export)
{
    struct cursor *cursor = (struct cursor *)self;

    return cursor_check(cursor) && result_export(&cursor->result, export) ? NONE : NULL;
}

/* ---- the type -------------------------------------------------------------------------------- */

static PyObject *
cursor_close(PyObject *self, PyObject *unused)
{
    struct cursor *cursor = (struct cursor *)self;

    (void)unused;
    if (cursor->connection != NULL &&
        !connection_check(cursor->state, cursor->connection, &cursor->session))
        return NULL;
    cursor->is_closed = true;
    result_clear(&cursor->result);
    return NONE;
}

static PyObject *
cursor_ignore(PyObject *self, PyObject *args)
{
    (void)self;
    (void)args;
    return NONE;
}

static int
cursor_traverse(PyObject *self, visitproc visit, void *arg)
{
    struct cursor *cursor = (struct cursor *)self;

    Py_VISIT(Py_TYPE(self));
    Py_VISIT(cursor->session);
    for (size_t i = 0; i < CURSOR_REFERENCE_COUNT; i++)
        Py_VISIT(cursor->references[i]);
    return result_traverse(&cursor->result, visit, arg);
}

static int
cursor_clear(PyObject *self)
{
    struct cursor *cursor = (struct cursor *)self;
    struct session *session = cursor->session;

    cursor->session = NULL;
    result_free(&cursor->result);
    Py_XDECREF((PyObject *)session);
    for (size_t i = 0; i < CURSOR_REFERENCE_COUNT; i++)
        reference_set(&cursor->references[i], NULL);
    return 0;
}

static void
cursor_dealloc(PyObject *self)
{
    PyObject *type = (PyObject *)Py_TYPE(self);

    PyObject_GC_UnTrack(self);
    if (((struct cursor *)self)->weak_references != NULL)
        PyObject_ClearWeakRefs(self);
    (void)cursor_clear(self);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

static PyObject *
cursor_new(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    struct state *state = state_of_type(type, cursor_dealloc);

    if (state->imports[IMPORT_COUNT - 1] == NULL)
        return PyErr_Format(PyExc_RuntimeError, "a cursor needs the module kiln.dbapi");
    PyObject *self = PyType_GenericNew(type, args, keywords);
    if (self != NULL)
        ((struct cursor *)self)->state = state;
    return self;
}

static void
cursor_connect(struct cursor *cursor, PyObject *connection)
{
    cursor->connection = Py_NewRef(connection);
    reference_set(&cursor->arraysize, Py_NewRef(cursor->state->one));
    reference_set(&cursor->rowcount, Py_NewRef(cursor->state->minus_one));
}

/* A running method borrows the connection, so that is never replaced. */
static int
cursor_set_connection(PyObject *self, PyObject *connection, void *unused)
{
    struct cursor *cursor = (struct cursor *)self;

    (void)unused;
    if (cursor->connection == NULL && connection != NULL)
        cursor_connect(cursor, connection);
    if (cursor->connection == connection)
        return 0;
    PyErr_SetString(cursor->state->imports[IMPORT_ProgrammingError],
                    "cannot move a cursor to another connection");
    return -1;
}

static PyObject *
cursor_get_connection(PyObject *self, void *unused)
{
    PyObject *connection = ((struct cursor *)self)->connection;

    (void)unused;
    return connection != NULL ? Py_NewRef(connection) : NONE;
}

static int
cursor_init(PyObject *self, PyObject *args, PyObject *keywords)
{
    static char connection_name[] = "connection", *names[] = {connection_name, NULL};
    PyObject *connection;

    if (!PyArg_ParseTupleAndKeywords(args, keywords, "O:Cursor", names, &connection))
        return -1;
    return cursor_set_connection(self, connection, NULL);
}

PyObject *
cursor_create(struct state *state, PyObject *connection, struct session *session)
{
    PyObject *self = PyType_GenericAlloc((PyTypeObject *)state->types[TYPE_CURSOR], 0);
    struct cursor *cursor = (struct cursor *)self;

    if (self == NULL)
        return NULL;
    cursor->state = state;
    cursor->session = (struct session *)Py_XNewRef((PyObject *)session);
    cursor_connect(cursor, connection);
    return self;
}

#define IGNORED "The DB-API requires it; it does nothing."

static PyMethodDef cursor_methods[] = {
    {"execute", METHOD(cursor_execute), METH_FASTCALL,
     "execute($self, sql, parameters=(), /)\n--\n\nRun one statement."},
    {"executemany", METHOD(cursor_executemany), METH_FASTCALL,
     "executemany($self, sql, sets, /)\n--\n\nRun a write for each set of parameters."},
    {"executescript", cursor_executescript, METH_O,
     "executescript($self, script, /)\n--\n\nCommit, and run several statements."},
    {"fetchone", cursor_fetchone, METH_NOARGS, "fetchone($self)\n--\n\nThe next row, or None."},
    {"fetchmany", METHOD(cursor_fetchmany), METH_VARARGS | METH_KEYWORDS,
     "fetchmany($self, size=None)\n--\n\nThe next `size` rows, by default `arraysize`."},
    {"fetchall", cursor_fetchall, METH_NOARGS, "fetchall($self)\n--\n\nThe remaining rows."},
    {"close", cursor_close, METH_NOARGS, "close($self)\n--\n\nDiscard the remaining rows."},
    {"_declared", cursor_declared, METH_O, NULL},
    {"_drain", cursor_drain, METH_O, NULL},
    {"setinputsizes", cursor_ignore, METH_O, "setinputsizes($self, sizes, /)\n--\n\n" IGNORED},
    {"setoutputsize", cursor_ignore, METH_VARARGS,
     "setoutputsize($self, size, column=None, /)\n--\n\n" IGNORED},
    {NULL, NULL, 0, NULL},
};

static PyMemberDef cursor_members[] = {
    {"description", T_OBJECT, offsetof(struct cursor, description), 0, NULL},
    {"row_factory", T_OBJECT, offsetof(struct cursor, row_factory), 0, NULL},
    {"rowcount", T_OBJECT, offsetof(struct cursor, rowcount), 0, NULL},
    {"lastrowid", T_OBJECT, offsetof(struct cursor, lastrowid), 0, NULL},
    {"arraysize", T_OBJECT, offsetof(struct cursor, arraysize), 0, NULL},
    {"_text", T_OBJECT, offsetof(struct cursor, text), READONLY, NULL},
    {"_described", T_OBJECT, offsetof(struct cursor, described), READONLY, NULL},
    {"_exported", T_OBJECT, offsetof(struct cursor, exported), 0, NULL},
    {"__dictoffset__", T_PYSSIZET, offsetof(struct cursor, dict), READONLY, NULL},
    {"__weaklistoffset__", T_PYSSIZET, offsetof(struct cursor, weak_references), READONLY, NULL},
    {NULL, 0, 0, 0, NULL},
};

static PyGetSetDef cursor_properties[] = {
    {"connection", cursor_get_connection, cursor_set_connection, NULL, NULL},
    {"__dict__", PyObject_GenericGetDict, PyObject_GenericSetDict, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL},
};

static char cursor_doc[] = "Cursor(connection)\n--\n\nAs sqlite3.Cursor.";

static PyType_Slot cursor_slots[] = {
    {Py_tp_doc, cursor_doc},
    {Py_tp_new, (void *)cursor_new},
    {Py_tp_init, (void *)cursor_init},
    {Py_tp_iter, (void *)PyObject_SelfIter},
    {Py_tp_iternext, (void *)cursor_next},
    {Py_tp_methods, cursor_methods},
    {Py_tp_members, cursor_members},
    {Py_tp_getset, cursor_properties},
    {Py_tp_traverse, (void *)cursor_traverse},
    {Py_tp_clear, (void *)cursor_clear},
    {Py_tp_dealloc, (void *)cursor_dealloc},
    {0, NULL},
};

PyType_Spec cursor_spec = {
    .name = "kiln.dbapi.Cursor",
    .basicsize = sizeof(struct cursor),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = cursor_slots,
};
