/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client's transactions, SQL and replies.
 *
 * The caller is inside Handle.call() of kiln/_client_handles.py, which keeps the client open.  A
 * call returns its status with its reply, and Python builds the exception.
 */
#include "accelerator_sql.h"

/* ---- replies --------------------------------------------------------------------------------- */

static PyObject *reply_convert(const kiln_reply *reply, bool texts, PyObject *error_new);

/* The client library limits the depth of a reply. */
static PyObject *
elements_convert(const kiln_reply *reply, bool texts, PyObject *error_new) /* NOLINT(*recursion) */
{
    bool is_map = reply->type == KILN_REPLY_MAP;
    size_t count = is_map ? reply->count / 2 : reply->count;
    PyObject *all = is_map ? PyDict_New() : PyList_New((Py_ssize_t)count);

    for (size_t i = 0; all != NULL && i < count; i++) {
        PyObject *item = reply_convert(&reply->elements[is_map ? 2 * i + 1 : i], texts, error_new);
        PyObject *key = NULL;
        if (item != NULL && is_map)
            key = reply_convert(&reply->elements[2 * i], true, error_new);
        bool ok = is_map ? key != NULL && PyDict_SetItem(all, key, item) == 0
                         : item != NULL && PyList_SetItem(all, (Py_ssize_t)i, Py_NewRef(item)) == 0;
        Py_XDECREF(key);
        Py_XDECREF(item);
        if (!ok)
            reference_set(&all, NULL);
    }
    return all;
}

static PyObject *
reply_convert(const kiln_reply *reply, bool texts, PyObject *error_new) /* NOLINT(*recursion) */
{
    Py_ssize_t size = (Py_ssize_t)reply->size;

    switch (reply->type) {
    case KILN_REPLY_ARRAY:
    case KILN_REPLY_MAP: return elements_convert(reply, texts, error_new);
    case KILN_REPLY_NULL: return NONE;
    case KILN_REPLY_INT: return PyLong_FromLongLong(reply->integer);
    case KILN_REPLY_DOUBLE: return PyFloat_FromDouble(reply->real);
    case KILN_REPLY_ERROR:
        return PyObject_CallFunction(error_new, "iN", (int)reply->status,
                                     PyUnicode_DecodeUTF8(reply->data, size, "replace"));
    default:
        return texts && reply->type != KILN_REPLY_BLOB
                   ? text_decode(reply->data, reply->size)
                   : PyBytes_FromStringAndSize(reply->data, size);
    }
}

/* Take a pointer to a kiln_reply; whether to decode its strings, except SQL blobs; and a function
 * from a status and a message to an exception. */
static PyObject *
accelerator_reply(PyObject *module, PyObject *args)
{
    PyObject *pointer, *error_new;
    const kiln_reply *reply;
    int texts;

    (void)module;
    if (!PyArg_ParseTuple(args, "OpO", &pointer, &texts, &error_new) ||
        !pointer_read(pointer, &reply))
        return NULL;
    return reply != NULL ? reply_convert(reply, texts != 0, error_new) : NONE;
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* The pair of the status and the converted reply, which is moved and may be NULL. */
static PyObject *
outcome_new(kiln_status status, kiln_reply *reply, bool texts, PyObject *error_new)
{
    PyObject *value = reply != NULL ? reply_convert(reply, texts, error_new) : NONE;

    lib.kiln_client_reply_free(reply);
    return Py_BuildValue("iN", (int)status, value);
}

/* Copy a kiln_client_call from its ctypes struct. */
static int
options_read(PyObject *object, void *call_out)
{
    Py_buffer view;

    if (PyObject_GetBuffer(object, &view, PyBUF_SIMPLE) != 0)
        return 0;
    bool fits = view.len == sizeof(kiln_client_call);
    if (fits)
        memcpy(call_out, view.buf, sizeof(kiln_client_call));
    PyBuffer_Release(&view);
    return fits || type_error_raise("expected a kiln_client_call, not %U", object);
}

static int
pointer_convert(PyObject *object, void *pointer_out)
{
    return pointer_read(object, pointer_out);
}

/* `operations` is a list of lists of bytes.  No Python code runs here, so it cannot change. */
static bool
batch_fill(kiln_client_batch *batch, PyObject *operations, kiln_status *status_out)
{
    size_t count = 0, at = 0;

    for (Py_ssize_t i = 0; i < Py_SIZE(operations); i++) {
        Py_ssize_t size = PyList_Size(PyList_GetItem(operations, i));
        if (size < 0)
            return false;
        count += (size_t)size;
    }
    const char **words = PyMem_Calloc(count + 1, sizeof(*words));
    size_t *sizes = PyMem_Calloc(count + 1, sizeof(*sizes));
    bool ok = (words != NULL && sizes != NULL) || succeeded(PyErr_NoMemory());
    for (Py_ssize_t i = 0; ok && i < Py_SIZE(operations); i++) {
        PyObject *operation = PyList_GetItem(operations, i);
        for (Py_ssize_t k = 0; ok && k < Py_SIZE(operation); k++, at++) {
            PyObject *word = PyList_GetItem(operation, k);
            words[at] = PyBytes_AsString(word);
            ok = words[at] != NULL;
            sizes[at] = ok ? (size_t)Py_SIZE(word) : 0;
        }
    }
    if (ok)
        *status_out = lib.kiln_client_batch_words(batch, count, words, sizes);
    PyMem_Free((void *)words);
    PyMem_Free(sizes);
    return ok;
}

/* Take the client; kiln_client_transact or kiln_client_split; the operations; the kiln_client_call;
 * and the function that builds an exception. */
static PyObject *
accelerator_transact(PyObject *module, PyObject *args)
{
    __typeof__(kiln_client_transact) *function;
    kiln_client_batch *batch = NULL;
    PyObject *operations, *error_new;
    kiln_reply *reply = NULL;
    kiln_client_call call;
    kiln_client *client;

    (void)module;
    if (!PyArg_ParseTuple(args, "O&O&O!O&O", pointer_convert, &client, pointer_convert, &function,
                          &PyList_Type, &operations, options_read, &call, &error_new))
        return NULL;
    kiln_status status = lib.kiln_client_batch_new(&batch);
    bool ok = status != KILN_OK || batch_fill(batch, operations, &status);
    if (ok && status == KILN_OK) {
        PyThreadState *saved = PyEval_SaveThread();
        status = function(client, batch, &call, &reply);
        PyEval_RestoreThread(saved);
    }
    lib.kiln_client_batch_free(batch);
    return ok ? outcome_new(status, reply, false, error_new) : NULL;
}

/* `convert` returns a kiln_type and a value, for the types that are not built in.  The item borrows
 * from *owner_out. */
static bool
item_of_object(PyObject *object, PyObject *convert, kiln_item *item_out, PyObject **owner_out)
{
    PyObject *pair = NULL;
    kiln_datum datum;
    int type = -1;

    if (!is_base_type(Py_TYPE(object))) {
        pair = PyObject_CallFunctionObjArgs(convert, object, NULL);
        if (pair == NULL || !PyArg_ParseTuple(pair, "iO", &type, &object)) {
            Py_XDECREF(pair);
            return false;
        }
    }
    bool ok = datum_of_object(object, &datum, owner_out);
    Py_XDECREF(pair);
    *item_out = (kiln_item){.type = type >= 0 ? (uint32_t)type : datum.type};
    if (*owner_out != NULL)
        item_out->data = (kiln_slice){datum.data, datum.size};
    else if (datum.type == KILN_DOUBLE)
        item_out->real = datum.real;
    else
        item_out->integer = datum.integer;
    return ok;
}

static bool
page_has_more(const kiln_reply *page)
{
    for (size_t i = 0; i + 1 < page->count; i += 2) {
        if (strcmp(page->elements[i].data, "more") == 0)
            return page->elements[i + 1].integer != 0;
    }
    return false;
}

/* The GIL is released.  The cursor stays open only if it has more pages. */
static kiln_status
first_page_read(kiln_client_cursor **cursor_inout, kiln_reply **page_out)
{
    kiln_status status = lib.kiln_client_sql_next(*cursor_inout, page_out);

    if (status == KILN_OK && !page_has_more(*page_out)) {
        lib.kiln_client_sql_close(*cursor_inout);
        *cursor_inout = NULL;
    }
    return status;
}

/* Take the client; the text; a tuple of values, and the function that converts them; the
 * kiln_client_call; a ctypes pointer that receives the cursor; and the function that builds an
 * exception.  The reply is the first page.  The caller must close the cursor, also after an error. */
static PyObject *
accelerator_client_sql(PyObject *module, PyObject *args)
{
    PyObject *values, *convert, *error_new, *outcome = NULL;
    kiln_client_call call;
    kiln_client *client;
    const char *text;
    Py_buffer out;

    (void)module;
    if (!PyArg_ParseTuple(args, "O&yO!OO&w*O", pointer_convert, &client, &text, &PyTuple_Type,
                          &values, &convert, options_read, &call, &out, &error_new))
        return NULL;
    assert(out.len == sizeof(void *));
    size_t count = (size_t)Py_SIZE(values);
    kiln_item *items = PyMem_Calloc(count + 1, sizeof(*items));
    PyObject **owners = PyMem_Calloc(count + 1, sizeof(PyObject *));
    bool ok = (items != NULL && owners != NULL) || succeeded(PyErr_NoMemory());
    for (size_t i = 0; ok && i < count; i++)
        ok = item_of_object(PyTuple_GetItem(values, (Py_ssize_t)i), convert, &items[i], &owners[i]);
    if (ok) {
        kiln_client_cursor *cursor = NULL;
        kiln_reply *page = NULL;
        PyThreadState *saved = PyEval_SaveThread();
        kiln_status status = lib.kiln_client_sql_open(client, text, items, count, &call, &cursor);
        if (status == KILN_OK)
            status = first_page_read(&cursor, &page);
        PyEval_RestoreThread(saved);
        memcpy(out.buf, &cursor, sizeof(void *));
        outcome = outcome_new(status, page, true, error_new);
    }
    for (size_t i = 0; owners != NULL && i < count; i++)
        Py_XDECREF(owners[i]);
    PyMem_Free(items);
    PyMem_Free((void *)owners);
    PyBuffer_Release(&out);
    return outcome;
}

PyMethodDef client_functions[] = {
    {"reply", accelerator_reply, METH_VARARGS, NULL},
    {"transact", accelerator_transact, METH_VARARGS, NULL},
    {"client_sql", accelerator_client_sql, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};
