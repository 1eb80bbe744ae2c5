/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Export: a result for Arrow (engine/arrow/arrow_out.h).
 *
 * kiln/_export.py fills it on one thread, and shares it only after finish().  Its streams refer to
 * no Python object, so a consumer may read and release them on any thread, without the GIL.
 */
#include "accelerator_sql.h"
#include "client/sql/client_sql_page.h"
#include "engine/arrow/arrow_out.h"

#define STREAM_CAPSULE "arrow_array_stream"

enum { CONTAINER_STEP_RECORDS = 65536 }; /* between two checks for a signal */

struct export
{
    PyObject base;
    struct arrow_out *result;
    PyObject *error_new; /* from a status and a message to an exception */
    size_t width;
};

static const struct arrow_out_calls *arrow;

/* The failure is this thread's last one. */
bool
export_check(PyObject *self, kiln_status status)
{
    if (status == KILN_OK)
        return true;
    const char *text = lib.kiln_error_last()->text;
    exception_raise(
        PyObject_CallFunction(((struct export *)self)->error_new, "iN", (int)status,
                              PyUnicode_DecodeUTF8(text, (Py_ssize_t)strlen(text), "replace")));
    return false;
}

/* Take the function that builds an exception. */
static PyObject *
export_new(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    PyObject *error_new;

    (void)keywords;
    if (!PyArg_ParseTuple(args, "O", &error_new))
        return NULL;
    PyObject *self = PyType_GenericAlloc(type, 0);
    if (self == NULL)
        return NULL;
    arrow = lib.kiln_arrow_out_calls();
    struct export *export = (struct export *)self;
    export->error_new = Py_NewRef(error_new);
    if (!export_check(self, arrow->new (&(struct arrow_out_options){0}, &export->result)))
        reference_set(&self, NULL);
    return self;
}

static void
export_dealloc(PyObject *self)
{
    struct export *export = (struct export *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    arrow->release(export->result);
    Py_XDECREF(export->error_new);
    PyObject_Free(self);
    Py_DECREF(type);
}

/* ---- columns and types ----------------------------------------------------------------------- */

/* Take a tuple of names, and one of declared types or None. */
static PyObject *
export_columns(PyObject *self, PyObject *args)
{
    struct export *export = (struct export *)self;
    PyObject *names, *types;

    if (!PyArg_ParseTuple(args, "O!O", &PyTuple_Type, &names, &types))
        return NULL;
    size_t count = export->width = (size_t)Py_SIZE(names);
    const char **texts = PyMem_Calloc(2 * count + 1, sizeof(*texts));
    bool ok = texts != NULL || succeeded(PyErr_NoMemory());
    for (size_t i = 0; ok && i < (types != Py_None ? 2 * count : count); i++) {
        PyObject *text = i < count ? PyTuple_GetItem(names, (Py_ssize_t)i)
                                   : PyTuple_GetItem(types, (Py_ssize_t)(i - count));
        ok = text != NULL && (texts[i] = PyUnicode_AsUTF8AndSize(text, NULL)) != NULL;
    }
    ok = ok && export_check(self, arrow->columns(export->result, texts,
                                                 types != Py_None ? texts + count : NULL, count));
    PyMem_Free((void *)texts);
    return ok ? NONE : NULL;
}

static PyObject *
bytes_pass(PyObject *self, PyObject *bytes, typeof(arrow_out_json) *function)
{
    const char *data = PyBytes_AsString(bytes);

    if (data == NULL)
        return NULL;
    kiln_slice slice = {data, (size_t)Py_SIZE(bytes)};
    return export_check(self, function(((struct export *)self)->result, slice)) ? NONE : NULL;
}

static PyObject *
export_remember(PyObject *self, PyObject *types)
{
    return bytes_pass(self, types, arrow->remember);
}

/* Take a statement and the name of a container. */
static PyObject *
export_is_named(PyObject *self, PyObject *args)
{
    const char *statement, *name;

    (void)self;
    if (!PyArg_ParseTuple(args, "sy", &statement, &name))
        return NULL;
    return PyBool_FromLong(arrow->names(statement, (kiln_slice){name, strlen(name)}));
}

/* Take a ctypes pointer; the container's name or the SQL; and whether the pointer is a transaction.
 * Otherwise it is a database. */
static PyObject *
export_recall(PyObject *self, PyObject *args)
{
    kiln_status status = KILN_OK;
    PyObject *object;
    const char *source;
    kiln_txn *own = NULL;
    void *pointer;
    int is_txn;

    if (!PyArg_ParseTuple(args, "Osp", &object, &source, &is_txn) ||
        !pointer_read(object, (void *)&pointer))
        return NULL;
    PyThreadState *saved = PyEval_SaveThread();
    if (!is_txn)
        status = lib.kiln_txn_begin(pointer, KILN_READ, &own);
    if (status == KILN_OK)
        status = arrow->recall(((struct export *)self)->result, is_txn ? pointer : own, source);
    if (own != NULL)
        lib.kiln_txn_abort(own);
    PyEval_RestoreThread(saved);
    return export_check(self, status) ? NONE : NULL;
}

/* ---- rows ------------------------------------------------------------------------------------ */

size_t
export_width(PyObject *self)
{
    return ((struct export *)self)->width;
}

void
export_add_shapes(PyObject *self, kiln_shapes shapes)
{
    arrow->shapes(((struct export *)self)->result, shapes);
}

static PyObject *
export_shapes(PyObject *self, PyObject *args)
{
    int shapes;

    if (!PyArg_ParseTuple(args, "i", &shapes))
        return NULL;
    export_add_shapes(self, shapes & KILN_SHAPES_BOTH);
    return NONE;
}

kiln_status
export_add_data(PyObject *self, const kiln_datum *values, size_t row_count)
{
    return arrow->rows(((struct export *)self)->result, values, row_count);
}

/* A text with surrogates gets its invalid bytes back, which the library refuses by its column. */
static bool
value_read(PyObject *value, kiln_datum *datum_out, PyObject **owner_out)
{
    if (datum_of_object(value, datum_out, owner_out))
        return true;
    if (!PyUnicode_Check(value))
        return PyErr_Occurred() == NULL && type_error_raise("%U is no SQL value", value);
    PyErr_Clear();
    *owner_out = PyUnicode_AsEncodedString(value, "utf-8", "surrogateescape");
    if (*owner_out != NULL)
        *datum_out = (kiln_datum){KILN_TEXT, (uint32_t)Py_SIZE(*owner_out),
                                  .data = PyBytes_AsString(*owner_out)};
    return *owner_out != NULL;
}

PyObject *
export_add_tuples(PyObject *self, PyObject *rows)
{
    size_t width = ((struct export *)self)->width;
    kiln_datum *values = PyMem_Calloc(width + 1, sizeof(*values));
    PyObject **owners = PyMem_Calloc(width + 1, sizeof(PyObject *));
    bool ok = (values != NULL && owners != NULL) || succeeded(PyErr_NoMemory());

    for (Py_ssize_t row = 0; ok && row < PyList_Size(rows); row++) {
        for (size_t i = 0; ok && i < width; i++) {
            PyObject *value = PyTuple_GetItem(PyList_GetItem(rows, row), (Py_ssize_t)i);
            ok = value != NULL && value_read(value, &values[i], &owners[i]);
        }
        ok = ok && export_check(self, export_add_data(self, values, 1));
        for (size_t i = 0; i < width; i++)
            reference_set(&owners[i], NULL);
    }
    PyMem_Free(values);
    PyMem_Free((void *)owners);
    return ok && PyErr_Occurred() == NULL ? NONE : NULL;
}

static PyObject *
export_add_page(PyObject *self, PyObject *capsule)
{
    const struct client_sql_page *page = PyCapsule_GetPointer(capsule, PAGE_CAPSULE);

    if (page != NULL && page->width != export_width(self))
        return PyErr_Format(PyExc_ValueError, "the result has changed its columns");
    for (size_t i = 0; page != NULL && page->types != NULL && i < page->width; i++)
        if (page->types[i].type == KILN_TEXT)
            export_add_shapes(self, kiln_shapes_of_type(page->types[i].data));
    return page != NULL && export_check(self, export_add_data(self, page->values, page->row_count))
               ? NONE
               : NULL;
}

static PyObject *
export_address(PyObject *self, PyObject *unused)
{
    (void)unused;
    return PyLong_FromVoidPtr(((struct export *)self)->result);
}

static PyObject *
export_add_json(PyObject *self, PyObject *text)
{
    return bytes_pass(self, text, arrow->json);
}

/* Take a ctypes pointer to a transaction, a container's number, and the first id.  Returns the id
 * to continue with, or 0. */
static PyObject *
export_add_records(PyObject *self, PyObject *args)
{
    unsigned long long first;
    PyObject *pointer;
    unsigned container;
    kiln_txn *txn;

    if (!PyArg_ParseTuple(args, "OIK", &pointer, &container, &first) ||
        !pointer_read(pointer, (void *)&txn))
        return NULL;
    uint64_t id = first;
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status = arrow->container(((struct export *)self)->result, txn, container,
                                          CONTAINER_STEP_RECORDS, &id);
    PyEval_RestoreThread(saved);
    return export_check(self, status) ? PyLong_FromUnsignedLongLong(id) : NULL;
}

/* ---- streams --------------------------------------------------------------------------------- */

static PyObject *
export_finish(PyObject *self, PyObject *unused)
{
    (void)unused;
    return export_check(self, arrow->finish(((struct export *)self)->result)) ? NONE : NULL;
}

static void
stream_free(struct ArrowArrayStream *stream)
{
    if (stream->release != NULL) /* otherwise a consumer has moved it out */
        stream->release(stream);
    PyMem_Free(stream);
}

static void
capsule_free(PyObject *capsule)
{
    stream_free(PyCapsule_GetPointer(capsule, STREAM_CAPSULE));
}

static PyObject *
export_stream(PyObject *self, PyObject *unused)
{
    struct ArrowArrayStream *stream = PyMem_Calloc(1, sizeof(*stream));
    PyObject *capsule = NULL;

    (void)unused;
    if (stream == NULL)
        return PyErr_NoMemory();
    if (export_check(self, arrow->stream(((struct export *)self)->result, stream)))
        capsule = PyCapsule_New(stream, STREAM_CAPSULE, capsule_free);
    if (capsule == NULL)
        stream_free(stream);
    return capsule;
}

static PyMethodDef export_methods[] = {
    {"columns", export_columns, METH_VARARGS, NULL},
    {"remember", export_remember, METH_O, NULL},
    {"is_named", export_is_named, METH_VARARGS, NULL},
    {"recall", export_recall, METH_VARARGS, NULL},
    {"add_shapes", export_shapes, METH_VARARGS, NULL},
    {"add_tuples", export_add_tuples, METH_O, NULL},
    {"add_page", export_add_page, METH_O, NULL},
    {"address", export_address, METH_NOARGS, NULL},
    {"add_json", export_add_json, METH_O, NULL},
    {"add_records", export_add_records, METH_VARARGS, NULL},
    {"finish", export_finish, METH_NOARGS, NULL},
    {"stream", export_stream, METH_NOARGS, NULL},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot export_slots[] = {
    {Py_tp_new, (void *)export_new},
    {Py_tp_methods, export_methods},
    {Py_tp_dealloc, (void *)export_dealloc},
    {0, NULL},
};

PyType_Spec export_spec = {
    .name = "kiln._accelerator.Export",
    .basicsize = sizeof(struct export),
    .flags = Py_TPFLAGS_DEFAULT,
    .slots = export_slots,
};
