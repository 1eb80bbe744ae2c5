/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One statement of kiln.dbapi on a kiln:// address.
 *
 * The caller is inside Handle.call() of kiln/_client_handles.py, which keeps the session open.  A
 * signal handler may raise as soon as the call returns, so the state of the transaction is stored
 * here.  Python builds the exceptions.
 */
#include "accelerator_sql.h"

enum field { MESSAGE, ERROR_CODE, IN_TRANSACTION, CHANGES, LAST_ID, COLUMNS, TYPES, ROWS, FIELDS };

/* A missing one is empty. */
static void
fields_find(const kiln_reply *map, const kiln_reply *fields_out[FIELDS])
{
    static const char *const names[FIELDS] = {"message", "error_code", "in_transaction", "changes",
                                              "last_id", "columns",    "types",          "rows"};
    static const kiln_reply empty = {.data = ""};

    for (int field = 0; field < FIELDS; field++) {
        size_t size = strlen(names[field]);

        fields_out[field] = &empty;
        for (size_t i = 0; i + 1 < map->count; i += 2)
            if (map->elements[i].size == size && strcmp(map->elements[i].data, names[field]) == 0)
                fields_out[field] = &map->elements[i + 1];
    }
}

static PyObject *
value_convert(const kiln_reply *value)
{
    switch (value->type) {
    case KILN_REPLY_NULL: return NONE;
    case KILN_REPLY_INT: return PyLong_FromLongLong(value->integer);
    case KILN_REPLY_DOUBLE: return PyFloat_FromDouble(value->real);
    case KILN_REPLY_BLOB: return PyBytes_FromStringAndSize(value->data, (Py_ssize_t)value->size);
    default: return text_decode(value->data, value->size);
    }
}

static PyObject *
tuple_convert(const kiln_reply *array)
{
    PyObject *tuple = PyTuple_New((Py_ssize_t)array->count);

    for (size_t i = 0; tuple != NULL && i < array->count; i++) {
        PyObject *value = value_convert(&array->elements[i]);
        if (value == NULL || PyTuple_SetItem(tuple, (Py_ssize_t)i, value) != 0)
            reference_set(&tuple, NULL);
    }
    if (tuple != NULL && array->count > 0)
        PyObject_GC_UnTrack(tuple); /* its values cannot be part of a cycle */
    return tuple;
}

static PyObject *
rows_convert(const kiln_reply *rows)
{
    PyObject *list = PyList_New((Py_ssize_t)rows->count);

    for (size_t i = 0; list != NULL && i < rows->count; i++) {
        PyObject *row = tuple_convert(&rows->elements[i]);
        if (row == NULL || PyList_SetItem(list, (Py_ssize_t)i, row) != 0)
            reference_set(&list, NULL);
    }
    return list;
}

/* Without a reply, a transaction that was open is lost. */
static bool
state_store(const struct state *state, PyObject *session, const kiln_reply *const *fields)
{
    PyObject *const *names = state->names;
    PyObject *value = fields != NULL ? PyLong_FromLongLong(fields[LAST_ID]->integer)
                                     : PyObject_GetAttr(session, names[NAME_in_transaction]);
    bool ok = value != NULL;

    if (fields == NULL)
        ok = ok && PyObject_SetAttr(session, names[NAME__is_lost], value) == 0;
    else
        ok = ok &&
             PyObject_SetAttr(session, names[NAME_in_transaction],
                              fields[IN_TRANSACTION]->integer == 1 ? Py_True : Py_False) == 0 &&
             PyObject_SetAttr(session, names[NAME_last_id], value) == 0;
    Py_XDECREF(value);
    return ok;
}

static PyObject *
result_new(const struct state *state, PyObject *session, kiln_status status,
           const kiln_reply *reply)
{
    const kiln_reply *fields[FIELDS];

    if (reply != NULL)
        fields_find(reply, fields);
    if (!state_store(state, session, reply != NULL ? fields : NULL))
        return NULL;
    if (reply == NULL)
        return Py_BuildValue("i(si)", (int)status, "", 0);
    if (status != KILN_OK)
        return Py_BuildValue("i(NL)", (int)status, value_convert(fields[MESSAGE]),
                             (long long)fields[ERROR_CODE]->integer);
    return Py_BuildValue("i(NNNL)", (int)status, rows_convert(fields[ROWS]),
                         tuple_convert(fields[COLUMNS]), tuple_convert(fields[TYPES]),
                         (long long)fields[CHANGES]->integer);
}

/* The items borrow from the values, which have the base types and are in no other use. */
static bool
items_fill(PyObject *values, kiln_item *items)
{
    for (Py_ssize_t i = 0; i < Py_SIZE(values); i++) {
        PyObject *value = PyList_GetItem(values, i), *owner;
        kiln_datum datum;

        if (!is_base_type(Py_TYPE(value)) && !PyUnicode_Check(value))
            return type_error_raise("expected a converted parameter, not %U", value);
        if (!datum_of_object(value, &datum, &owner))
            return false;
        items[i] = (kiln_item){.type = datum.type};
        if (owner != NULL)
            items[i].data = (kiln_slice){datum.data, datum.size};
        else if (datum.type == KILN_DOUBLE)
            items[i].real = datum.real;
        else
            items[i].integer = datum.integer;
        assert(owner == NULL || owner == value);
        Py_XDECREF(owner);
    }
    return true;
}

/*
 * Take the kiln_client_session, the RemoteSession, the text as bytes, and the list of values that
 * parameters() has filled.  Return the status and a tuple: the rows, the columns' names and types,
 * and the count of changes.  After an error it is the message, which may be empty, and SQLite's
 * code.
 */
static PyObject *
accelerator_session_sql(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    kiln_client_session *session;
    PyObject *result = NULL;
    const char *text;

    if (!arguments_check("session_sql", count, 4, 4) || !pointer_read(args[0], &session) ||
        (text = PyBytes_AsString(args[2])) == NULL || PyList_Size(args[3]) < 0)
        return NULL;
    size_t value_count = (size_t)Py_SIZE(args[3]);
    kiln_item *items = PyMem_Malloc((value_count + 1) * sizeof(*items));
    if (items == NULL)
        return PyErr_NoMemory();
    if (items_fill(args[3], items)) {
        kiln_reply *reply = NULL;
        PyThreadState *saved = PyEval_SaveThread();
        kiln_status status = lib.kiln_client_session_sql(session, text, items, value_count, &reply);
        PyEval_RestoreThread(saved);
        result = result_new(PyModule_GetState(module), args[1], status, reply);
        lib.kiln_client_reply_free(reply);
    }
    PyMem_Free(items);
    return result;
}

/* Unlike threading.get_native_id(), it makes no system call. */
static PyObject *
accelerator_thread_serial(PyObject *module, PyObject *unused)
{
    (void)module, (void)unused;
    return PyLong_FromUnsignedLongLong(thread_serial());
}

PyMethodDef remote_functions[] = {
    {"thread_serial", accelerator_thread_serial, METH_NOARGS, NULL},
    {"session_sql", METHOD(accelerator_session_sql), METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};
