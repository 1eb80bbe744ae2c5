/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client's transactions, SQL and replies.
 *
 * The caller is inside Handle.call() of kiln/_client_handles.py, which keeps the client open.  A
 * call returns its status with its reply, and Python builds the exception.
 */
#include "accelerator_sql.h"
#include "client/sql/client_sql_page.h"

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
    typeof(kiln_client_transact) *function;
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
    PyObject *value = !ok ? NULL : reply != NULL ? reply_convert(reply, false, error_new) : NONE;
    lib.kiln_client_reply_free(reply);
    return Py_BuildValue("iN", (int)status, value);
}

/* Take the client; the operations; the kiln_client_call; and a ctypes pointer that receives the
 * cursor if the first page is not the last.  The caller must close the cursor. */
static PyObject *
accelerator_client_rows(PyObject *module, PyObject *args)
{
    kiln_client_batch *batch = NULL;
    kiln_client_rows *rows = NULL;
    kiln_reply *page = NULL;
    kiln_client_call call;
    PyObject *operations;
    kiln_client *client;
    Py_buffer out;

    (void)module;
    if (!PyArg_ParseTuple(args, "O&O!O&w*", pointer_convert, &client, &PyList_Type, &operations,
                          options_read, &call, &out))
        return NULL;
    assert(out.len == sizeof(void *));
    kiln_status status = lib.kiln_client_batch_new(&batch);
    bool ok = status != KILN_OK || batch_fill(batch, operations, &status);
    if (ok && status == KILN_OK) {
        PyThreadState *saved = PyEval_SaveThread();
        if ((status = lib.kiln_client_rows_open(client, batch, &call, &rows)) == KILN_OK)
            status = lib.kiln_client_rows_next(rows, &page);
        if (status == KILN_OK && page->elements[1].integer == 0) { /* `more` comes first */
            lib.kiln_client_rows_close(rows);
            rows = NULL;
        }
        PyEval_RestoreThread(saved);
    }
    lib.kiln_client_batch_free(batch);
    memcpy(out.buf, &rows, sizeof(void *));
    PyBuffer_Release(&out);
    PyObject *value = NULL;
    if (ok)
        value = page != NULL ? reply_convert(page, false, Py_None) : NONE;
    lib.kiln_client_reply_free(page);
    return Py_BuildValue("iN", (int)status, value);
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

static void
page_free(PyObject *capsule)
{
    lib.kiln_client_reply_free(PyCapsule_GetPointer(capsule, PAGE_CAPSULE));
}

/* The pair of the status and a typed page, which is moved and may be NULL.  The page is a tuple: its
 * capsule, names, types or None, whether another follows, and the changes and last id. */
static PyObject *
page_outcome_new(kiln_status status, kiln_reply *reply)
{
    const struct client_sql_page *page = (const void *)reply;
    PyObject *capsule = page != NULL ? PyCapsule_New(reply, PAGE_CAPSULE, page_free) : NULL;
    bool unused;

    if (capsule == NULL) {
        lib.kiln_client_reply_free(reply);
        return page != NULL ? NULL : Py_BuildValue("iO", (int)status, Py_None);
    }
    PyObject *names = row_of_data(page->names, (uint32_t)page->width, &unused);
    PyObject *types = names != NULL && page->types != NULL
                          ? row_of_data(page->types, (uint32_t)page->width, &unused)
                          : NONE;
    return Py_BuildValue("i(NNNiLL)", (int)status, capsule, names, types, page->has_more,
                         (long long)page->changes, (long long)page->last_id);
}

/* Take a page's capsule, and return its rows as a list of tuples. */
static PyObject *
accelerator_page_rows(PyObject *module, PyObject *capsule)
{
    const struct client_sql_page *page = PyCapsule_GetPointer(capsule, PAGE_CAPSULE);
    bool unused;

    (void)module;
    return page != NULL
               ? rows_of_data(page->values, page->row_count, (uint32_t)page->width, &unused)
               : NULL;
}

/* Take a ctypes pointer to a cursor. */
static PyObject *
accelerator_client_sql_next(PyObject *module, PyObject *pointer)
{
    kiln_client_cursor *cursor;
    kiln_reply *page;

    (void)module;
    if (!pointer_read(pointer, (void *)&cursor))
        return NULL;
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status = lib.kiln_client_sql_next(cursor, &page);
    PyEval_RestoreThread(saved);
    return page_outcome_new(status, page);
}

/* Take the client; the text; a tuple of values, and the function that converts them; the
 * kiln_client_call; and a ctypes pointer that receives the cursor if the first page is not the last.
 * The caller must close the cursor, also after an error. */
static PyObject *
accelerator_client_sql(PyObject *module, PyObject *args)
{
    PyObject *values, *convert, *outcome = NULL;
    kiln_client_call call;
    kiln_client *client;
    const char *text;
    Py_buffer out;

    (void)module;
    if (!PyArg_ParseTuple(args, "O&yO!OO&w*", pointer_convert, &client, &text, &PyTuple_Type,
                          &values, &convert, options_read, &call, &out))
        return NULL;
    assert(out.len == sizeof(void *));
    call.flags |= CLIENT_SQL_TYPED;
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
            status = lib.kiln_client_sql_next(cursor, &page);
        if (status == KILN_OK && !((const struct client_sql_page *)page)->has_more) {
            lib.kiln_client_sql_close(cursor);
            cursor = NULL;
        }
        PyEval_RestoreThread(saved);
        memcpy(out.buf, &cursor, sizeof(void *));
        outcome = page_outcome_new(status, page);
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
    {"client_rows", accelerator_client_rows, METH_VARARGS, NULL},
    {"client_sql", accelerator_client_sql, METH_VARARGS, NULL},
    {"client_sql_next", accelerator_client_sql_next, METH_O, NULL},
    {"page_rows", accelerator_page_rows, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
