/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Python functions, aggregates and collations on a session's SQLite connection.  SQLite's user data
 * is the callable, which is borrowed from the session's owner (kiln/_dbapi_local.py).
 */
#include "accelerator_sql.h"

static PyObject *
object_of_value(sqlite3_value *value)
{
    const void *data;

    switch (lib.sqlite3_value_type(value)) {
    case SQLITE_INTEGER: return PyLong_FromLongLong(lib.sqlite3_value_int64(value));
    case SQLITE_FLOAT: return PyFloat_FromDouble(lib.sqlite3_value_double(value));
    case SQLITE_TEXT:
        data = lib.sqlite3_value_text(value);
        return data != NULL ? PyUnicode_DecodeUTF8(data, lib.sqlite3_value_bytes(value), NULL)
                            : PyErr_NoMemory();
    case SQLITE_BLOB:
        data = lib.sqlite3_value_blob(value);
        return data != NULL || lib.sqlite3_value_bytes(value) == 0
                   ? PyBytes_FromStringAndSize(data, lib.sqlite3_value_bytes(value))
                   : PyErr_NoMemory();
    default: return NONE;
    }
}

/* `function` is moved, and is NULL after an error. */
static PyObject *
function_apply(PyObject *function, int count, sqlite3_value **values)
{
    /* If the function is written in C, a signal's exception would come too late to stop a write. */
    PyObject *args = function != NULL && PyErr_CheckSignals() == 0 ? PyTuple_New(count) : NULL;

    for (int i = 0; args != NULL && i < count; i++) {
        PyObject *item = object_of_value(values[i]);
        if (item == NULL || PyTuple_SetItem(args, i, item) != 0)
            reference_set(&args, NULL);
    }
    PyObject *result = args != NULL ? PyObject_Call(function, args, NULL) : NULL;
    Py_XDECREF(args);
    Py_XDECREF(function);
    return result;
}

/* `result` is moved, and is NULL after an error. */
static bool
result_return(sqlite3_context *context, PyObject *result)
{
    PyObject *owner = NULL;
    kiln_datum datum = {0};
    bool ok = result != NULL && datum_of_object(result, &datum, &owner);

    if (!ok && PyErr_Occurred() == NULL)
        (void)type_error_raise("a SQL function cannot return a %U", result);
    if (ok && datum.type == KILN_INT)
        lib.sqlite3_result_int64(context, datum.integer);
    else if (ok && datum.type == KILN_DOUBLE)
        lib.sqlite3_result_double(context, datum.real);
    else if (ok && datum.type == KILN_TEXT)
        lib.sqlite3_result_text64(context, datum.data, datum.size, SQLITE_TRANSIENT, SQLITE_UTF8);
    else if (ok && datum.type == KILN_BYTES)
        lib.sqlite3_result_blob64(context, datum.data, datum.size, SQLITE_TRANSIENT);
    Py_XDECREF(owner);
    Py_XDECREF(result);
    return ok;
}

static void
callback_end(struct call *call, sqlite3_context *context, bool ok, const char *message)
{
    if (!ok) {
        callback_fail(call, false);
        lib.sqlite3_result_error(context, message, -1);
    }
    call_detach(call);
}

static void
function_call(sqlite3_context *context, int count, sqlite3_value **values)
{
    struct call *call = callback_enter();
    PyObject *function = Py_NewRef(lib.sqlite3_user_data(context));

    callback_end(call, context, result_return(context, function_apply(function, count, values)),
                 "user-defined function raised exception");
}

/* Call a method of the aggregate's instance, which is created at its first use. */
static PyObject *
aggregate_apply(const struct call *call, sqlite3_context *context, enum name method, int count,
                sqlite3_value **values)
{
    PyObject **instance = lib.sqlite3_aggregate_context(context, sizeof(PyObject *));

    if (instance == NULL)
        return PyErr_NoMemory();
    if (*instance == NULL)
        *instance = PyObject_CallNoArgs(lib.sqlite3_user_data(context));
    if (*instance == NULL)
        return NULL;
    return function_apply(PyObject_GetAttr(*instance, call->session->state->names[method]), count,
                          values);
}

static void
aggregate_step(sqlite3_context *context, int count, sqlite3_value **values)
{
    struct call *call = callback_enter();

    callback_end(call, context, succeeded(aggregate_apply(call, context, NAME_step, count, values)),
                 "user-defined aggregate's 'step' method raised error");
}

static void
aggregate_inverse(sqlite3_context *context, int count, sqlite3_value **values)
{
    struct call *call = callback_enter();

    callback_end(call, context,
                 succeeded(aggregate_apply(call, context, NAME_inverse, count, values)),
                 "user-defined aggregate's 'inverse' method raised error");
}

static void
aggregate_value(sqlite3_context *context)
{
    struct call *call = callback_enter();

    callback_end(call, context,
                 result_return(context, aggregate_apply(call, context, NAME_value, 0, NULL)),
                 "user-defined aggregate's 'value' method raised error");
}

/* As in the module sqlite3, an aggregate of no rows is NULL. */
static void
aggregate_finalize(sqlite3_context *context)
{
    PyObject **instance = lib.sqlite3_aggregate_context(context, 0);

    if (instance == NULL || *instance == NULL)
        return;
    struct call *call = callback_enter();
    PyObject *result = aggregate_apply(call, context, NAME_finalize, 0, NULL);
    reference_set(instance, NULL);
    callback_end(call, context, result_return(context, result),
                 "user-defined aggregate's 'finalize' method raised error");
}

static int
order_of(const struct state *state, PyObject *order)
{
    int is_greater = order != NULL ? PyObject_RichCompareBool(order, state->zero, Py_GT) : -1;

    return is_greater != 0 ? is_greater : -PyObject_RichCompareBool(order, state->zero, Py_LT);
}

/* SQLite cannot be told of an exception here, so that interrupts the statement. */
static int
collation_compare(void *function, int left_size, const void *left, int right_size,
                  const void *right)
{
    struct call *call = callback_enter();
    PyObject *first = call->cause == NULL ? PyUnicode_DecodeUTF8(left, left_size, NULL) : NULL;
    PyObject *second = first != NULL ? PyUnicode_DecodeUTF8(right, right_size, NULL) : NULL;
    PyObject *order =
        second != NULL ? PyObject_CallFunctionObjArgs(function, first, second, NULL) : NULL;
    int sign = order_of(call->session->state, order);

    Py_XDECREF(first);
    Py_XDECREF(second);
    Py_XDECREF(order);
    if (PyErr_Occurred() != NULL) {
        callback_fail(call, true);
        lib.kiln_sql_interrupt(call->session->sql);
    }
    sign = call->cause == NULL ? sign : 0;
    call_detach(call);
    return sign;
}

/* The callable is stored within the call, so that SQLite never has one that is not kept. */
static PyObject *
registration_end(struct call *call, int code, PyObject *kept, PyObject *key, PyObject *callable)
{
    PyObject *old = Py_XNewRef(PyDict_GetItemWithError(kept, key));

    if (code != SQLITE_OK)
        PyErr_Format(
            call->session->state->imports[IMPORT_OperationalError], "cannot register it: %s",
            code == SQLITE_MISUSE ? "the name or the number of arguments is invalid"
                                  : lib.sqlite3_errmsg(lib.kiln_sql_sqlite(call->session->sql)));
    else if (PyDict_SetItem(kept, key, callable) != 0)
        Py_INCREF(callable); /* out of memory: a leak is better than a dangling pointer */
    bool ok = call_leave(call);
    Py_XDECREF(old);
    return ok ? NONE : NULL;
}

PyObject *
session_create_function(PyObject *self, PyObject *args)
{
    PyObject *kept, *key, *callable;
    int count, is_deterministic, code;
    const char *kind, *name;
    struct call call;

    if (!PyArg_ParseTuple(args, "O!OsyipO", &PyDict_Type, &kept, &key, &kind, &name, &count,
                          &is_deterministic, &callable) ||
        !call_enter(&call, (struct session *)self))
        return NULL;
    call.session->is_plain = false;
    sqlite3 *sqlite = lib.kiln_sql_sqlite(call.session->sql);
    int flags = SQLITE_UTF8 | (is_deterministic ? SQLITE_DETERMINISTIC : 0);
    if (!results_read_ahead(&call, NULL)) /* SQLite replaces no function while a statement runs */
        return call_leave(&call) ? NONE : NULL;
    if (callable == Py_None)
        code = lib.sqlite3_create_function(sqlite, name, count, flags, NULL, NULL, NULL, NULL);
    else if (strcmp(kind, "function") == 0)
        code = lib.sqlite3_create_function(sqlite, name, count, flags, callable, function_call,
                                           NULL, NULL);
    else if (strcmp(kind, "aggregate") == 0)
        code = lib.sqlite3_create_function(sqlite, name, count, flags, callable, NULL,
                                           aggregate_step, aggregate_finalize);
    else
        code = lib.sqlite3_create_window_function(sqlite, name, count, flags, callable,
                                                  aggregate_step, aggregate_finalize,
                                                  aggregate_value, aggregate_inverse, NULL);
    return registration_end(&call, code, kept, key, callable);
}

PyObject *
session_create_collation(PyObject *self, PyObject *args)
{
    PyObject *kept, *key, *callable;
    const char *name;
    struct call call;

    if (!PyArg_ParseTuple(args, "O!OyO", &PyDict_Type, &kept, &key, &name, &callable) ||
        !call_enter(&call, (struct session *)self))
        return NULL;
    call.session->is_plain = false;
    if (!results_read_ahead(&call, NULL))
        return call_leave(&call) ? NONE : NULL;
    int code =
        lib.sqlite3_create_collation(lib.kiln_sql_sqlite(call.session->sql), name, SQLITE_UTF8,
                                     callable, callable != Py_None ? collation_compare : NULL);
    return registration_end(&call, code, kept, key, callable);
}
