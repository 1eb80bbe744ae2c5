/* SPDX-License-Identifier: Apache-2.0 */
/* Query: one run of a statement for Database.sql() and Transaction.sql(); loads and copies. */
#include "accelerator_sql.h"

enum { QUERY_BATCH_ROWS = 1024 };

struct query {
    PyObject base;
    struct result result;
    PyObject *columns, *types;
    long long changes, last_id;
};

static bool
query_run(struct call *call, struct query *query, struct result *result,
          const struct parameters *parameters, uint32_t row_max)
{
    struct statement *statement = result->statement;

    if (!statement_run(call, statement, parameters, row_max, result) ||
        !statement_columns_update(statement, true))
        return false;
    query->columns = Py_NewRef(statement->names);
    query->types = Py_NewRef(statement->types);
    query->changes = (long long)lib.kiln_sql_changes(statement->compiled);
    query->last_id = query->changes != 0 ? lib.kiln_sql_last_id(call->session->sql) : 0;
    return true;
}

static bool
query_start(struct query *query, struct result *result, const struct parameters *parameters,
            kiln_txn *txn)
{
    struct call call;

    if (!call_enter(&call, result->session))
        return false;
    call.skips_progress = true; /* kiln.dbapi runs only queries of its own here */
    if (txn == NULL) {
        (void)query_run(&call, query, result, parameters, QUERY_BATCH_ROWS);
        return call_leave(&call);
    }
    if (session_use_txn(&call, txn))
        (void)query_run(&call, query, result, parameters, ALL_ROWS);
    if (result->statement->is_running) { /* its rows could not be converted */
        statement_release(call.session, result->statement);
        result->statement = NULL;
        statements_collect(&call);
    }
    /* The first attempt may fail for a deferred foreign key, and still leave the transaction. */
    if (!session_use_txn(&call, NULL))
        (void)session_use_txn(&call, NULL);
    return call_leave(&call);
}

/* A text that is not cached must be compiled with the transaction's schema. */
static bool
statement_acquire_in(struct session *session, kiln_txn *txn, PyObject *text,
                     struct statement **statement_out)
{
    struct call call;

    *statement_out = PyUnicode_CheckExact(text) ? statement_cached(session, text) : NULL;
    if (*statement_out != NULL)
        return true;
    if (!call_enter(&call, session))
        return false;
    if (session_use_txn(&call, txn))
        (void)statement_acquire(session, &call, text, statement_out);
    (void)session_use_txn(&call, NULL);
    return call_leave(&call);
}

/* `args` is (text, parameters), or (text, parameters, txn). */
PyObject *
session_query(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    struct session *session = (struct session *)self;
    struct parameters parameters;
    kiln_txn *txn = NULL;

    if (!arguments_check("query", count, 2, 3) || (count == 3 && !pointer_read(args[2], &txn)))
        return NULL;
    PyObject *object = PyType_GenericAlloc((PyTypeObject *)session->state->types[TYPE_QUERY], 0);
    struct result result = {.session = (struct session *)Py_NewRef(self)};
    bool ok = object != NULL &&
              (txn != NULL ? statement_acquire_in(session, txn, args[0], &result.statement)
                           : statement_acquire(session, NULL, args[0], &result.statement));
    if (ok && result.statement == NULL)
        ok = succeeded(PyErr_Format(PyExc_ValueError, "the text contains no SQL statement"));
    parameters_init(&parameters);
    ok = ok &&
         parameters_add_plain(&parameters, session, result.statement->parameter_names, args[1]);
    ok = ok && query_start((struct query *)object, &result, &parameters, txn);
    parameters_clear(&parameters);
    if (ok)
        result_move(&((struct query *)object)->result, &result);
    else
        reference_set(&object, NULL);
    result_free(&result);
    return object;
}

/* The rows pass from one session to the other without becoming objects. */
static void
rows_copy(struct call *reading, struct statement *select, struct call *writing,
          struct statement *insert)
{
    kiln_status status = lib.kiln_sql_start(select->compiled, NULL, 0);
    uint64_t changes = 0;
    kiln_rows batch;

    assert(lib.kiln_sql_column_count(select->compiled) == Py_SIZE(insert->parameter_names));
    reading->skips_progress = writing->skips_progress = true;
    while (status == KILN_OK) {
        call_detach(reading);
        status = lib.kiln_sql_next(select->compiled, 0, &batch);
        call_attach(reading);
        if (status != KILN_OK || reading->cause != NULL)
            break;
        if (!statement_run_many(writing, insert, batch.values, batch.count, &changes))
            break;
    }
    (void)call_check(reading, status);
    call_detach(reading);
    (void)lib.kiln_sql_reset(select->compiled);
    call_attach(reading);
}

/* `args` is (query, target, insert). */
PyObject *
session_copy_rows(PyObject *self, PyObject *args)
{
    struct statement *select = NULL, *insert = NULL;
    PyObject *query_text, *target, *insert_text;
    struct call calls[2];

    if (!PyArg_ParseTuple(args, "UOU", &query_text, &target, &insert_text))
        return NULL;
    if (!session_is_instance(target) || target == self)
        return PyErr_Format(PyExc_TypeError, "the target must be another session");
    /* They are entered in the order of their addresses, so that two copies cannot deadlock. */
    const bool is_first = (uintptr_t)self < (uintptr_t)target;
    struct call *reading = &calls[!is_first], *writing = &calls[is_first];

    if (!call_enter(&calls[0], (struct session *)(is_first ? self : target)))
        return NULL;
    if (call_enter(&calls[1], (struct session *)(is_first ? target : self))) {
        if (statement_acquire(reading->session, reading, query_text, &select) && select != NULL &&
            statement_acquire(writing->session, writing, insert_text, &insert) && insert != NULL)
            rows_copy(reading, select, writing, insert);
        statement_release(reading->session, select);
        statement_release(writing->session, insert);
        (void)call_leave(&calls[1]);
    }
    return call_leave(&calls[0]) ? NONE : NULL;
}

/* The arguments are the addresses of kiln_client_load and of its kiln_client_loading. */
PyObject *
session_load(PyObject *self, PyObject *args)
{
    kiln_status (*load)(kiln_client *, const kiln_client_call *, kiln_client_loading *);
    PyObject *function_address, *loading_address;
    struct call call;

    if (!PyArg_ParseTuple(args, "OO", &function_address, &loading_address))
        return NULL;
    void *function = PyLong_AsVoidPtr(function_address);
    kiln_client_loading *loading = function != NULL ? PyLong_AsVoidPtr(loading_address) : NULL;
    if (loading == NULL || !call_enter(&call, (struct session *)self))
        return NULL;
    memcpy((void *)&load, (const void *)&function, sizeof(load));
    loading->sql = call.session->sql;
    call.session->is_plain = false;
    call_detach(&call);
    const kiln_status status = load(NULL, NULL, loading);
    call_attach(&call);
    if (call.cause != NULL)
        (void)call_check(&call, status); /* call_leave raises it */
    return call_leave(&call) ? PyLong_FromLong(status) : NULL;
}

static PyObject *
query_fetch(PyObject *self, PyObject *unused)
{
    struct result *result = &((struct query *)self)->result;

    (void)unused;
    return result_refill(result, QUERY_BATCH_ROWS) >= 0 ? result_take(result) : NULL;
}

static PyObject *
query_drain(PyObject *self, PyObject *export)
{
    return result_export(&((struct query *)self)->result, export) ? NONE : NULL;
}

static PyObject *
query_close(PyObject *self, PyObject *unused)
{
    (void)unused;
    result_clear(&((struct query *)self)->result);
    return NONE;
}

static PyObject *
query_get_done(PyObject *self, void *unused)
{
    const struct result *result = &((struct query *)self)->result;

    (void)unused;
    return PyBool_FromLong(result->statement == NULL && result->error == NULL);
}

static int
query_traverse(PyObject *self, visitproc visit, void *arg)
{
    Py_VISIT(Py_TYPE(self));
    return result_traverse(&((struct query *)self)->result, visit, arg);
}

static void
query_dealloc(PyObject *self)
{
    struct query *query = (struct query *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    PyObject_GC_UnTrack(self);
    result_free(&query->result);
    Py_XDECREF(query->columns);
    Py_XDECREF(query->types);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

static PyMethodDef query_methods[] = {
    {"fetch", query_fetch, METH_NOARGS, NULL},
    {"drain", query_drain, METH_O, NULL},
    {"close", query_close, METH_NOARGS, NULL},
    {NULL, NULL, 0, NULL},
};

static PyMemberDef query_members[] = {
    {"columns", T_OBJECT_EX, offsetof(struct query, columns), READONLY, NULL},
    {"types", T_OBJECT_EX, offsetof(struct query, types), READONLY, NULL},
    {"shapes", T_INT, offsetof(struct query, result.shapes), READONLY, NULL},
    {"changes", T_LONGLONG, offsetof(struct query, changes), READONLY, NULL},
    {"last_id", T_LONGLONG, offsetof(struct query, last_id), READONLY, NULL},
    {NULL, 0, 0, 0, NULL},
};

static PyGetSetDef query_properties[] = {
    {"done", query_get_done, NULL, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyType_Slot query_slots[] = {
    {Py_tp_methods, query_methods},         {Py_tp_members, query_members},
    {Py_tp_getset, query_properties},       {Py_tp_traverse, (void *)query_traverse},
    {Py_tp_dealloc, (void *)query_dealloc}, {0, NULL},
};

PyType_Spec query_spec = {
    .name = "kiln._accelerator.Query",
    .basicsize = sizeof(struct query),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC | Py_TPFLAGS_DISALLOW_INSTANTIATION,
    .slots = query_slots,
};
