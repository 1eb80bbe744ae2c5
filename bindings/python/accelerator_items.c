/* SPDX-License-Identifier: Apache-2.0 */
/* Items, and the conversion of single values between Python and kiln_item. */
#include "accelerator_records.h"

static void items_dealloc(PyObject *self);

static PyObject *
items_alloc(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    struct items *items = (struct items *)PyType_GenericNew(type, args, keywords);

    if (items != NULL && (items->kept = PyList_New(0)) == NULL)
        Py_CLEAR(items);
    return (PyObject *)items;
}

struct items *
items_new(const struct state *state)
{
    return (struct items *)items_alloc((PyTypeObject *)state->types[TYPE_ITEMS], NULL, NULL);
}

static PyObject *
import_call(const struct state *state, enum import function, PyObject *argument)
{
    return PyObject_CallFunctionObjArgs(state->imports[function], argument, NULL);
}

/* `convert` gives a plain int for any other value, or raises the error for it. */
static bool
integer_read(const struct state *state, PyObject *value, enum import convert, int64_t *integer_out)
{
    int overflows = 1;

    if (PyLong_Check(value))
        *integer_out = PyLong_AsLongLongAndOverflow(value, &overflows);
    if (overflows == 0)
        return true;
    PyObject *integer = import_call(state, convert, value);

    *integer_out = integer != NULL ? PyLong_AsLongLong(integer) : -1;
    return succeeded(integer) && PyErr_Occurred() == NULL;
}

static bool
data_read(const struct state *state, struct items *items, PyObject *value, kiln_item *item)
{
    Py_ssize_t size = 0;
    char *bytes = NULL;

    if (item->type != KILN_BYTES) {
        item->data.data = PyUnicode_AsUTF8AndSize(value, &size);
        item->data.size = (size_t)size;
        return item->data.data != NULL && PyList_Append(items->kept, value) == 0;
    }
    PyObject *copy =
        PyBytes_CheckExact(value) ? Py_NewRef(value) : import_call(state, IMPORT_as_bytes, value);
    const bool ok = copy != NULL && PyBytes_AsStringAndSize(copy, &bytes, &size) == 0 &&
                    PyList_Append(items->kept, copy) == 0;

    item->data = (kiln_slice){bytes, (size_t)size};
    Py_XDECREF(copy);
    return ok;
}

static bool
value_read(const struct state *state, struct items *items, PyObject *value, kiln_item *item)
{
    switch ((int)item->type) {
    case KILN_INT:
    case KILN_BOOL: return integer_read(state, value, IMPORT_signed, &item->integer);
    case KILN_DATETIME: return integer_read(state, value, IMPORT_microseconds, &item->integer);
    case KILN_DOUBLE:
        item->real = PyFloat_AsDouble(value);
        return item->real != -1 || PyErr_Occurred() == NULL;
    case KILN_TEXT:
    case KILN_BYTES:
    case KILN_MARK: return value == NULL || data_read(state, items, value, item);
    default: return true;
    }
}

bool
items_add(const struct state *state, struct items *items, kiln_item item, PyObject *value)
{
    if (!value_read(state, items, value, &item))
        return false;
    if (items->count == items->capacity) {
        const size_t capacity = 2 * items->capacity + 8;
        kiln_item *array = PyMem_Realloc(items->array, capacity * sizeof(*array));

        if (array == NULL)
            return PyErr_NoMemory() != NULL;
        items->array = array;
        items->capacity = capacity;
    }
    items->array[items->count++] = item;
    return true;
}

PyObject *
item_value(const struct state *state, const kiln_item *item)
{
    const Py_ssize_t size = (Py_ssize_t)item->data.size;

    switch (item->type) {
    case KILN_TEXT: return PyUnicode_DecodeUTF8(item->data.data, size, NULL);
    case KILN_INT: return PyLong_FromLongLong(item->integer);
    case KILN_DOUBLE: return PyFloat_FromDouble(item->real);
    case KILN_BOOL: return PyBool_FromLong(item->integer != 0);
    case KILN_BYTES: return PyBytes_FromStringAndSize(item->data.data, size);
    case KILN_DATETIME:
        return PyObject_CallFunction(state->imports[IMPORT_as_datetime], "L",
                                     (long long)item->integer);
    case KILN_GROUP: return PyObject_CallNoArgs(state->imports[IMPORT_Group]);
    default: return NONE;
    }
}

/* ---- methods --------------------------------------------------------------------------------- */

/* `args` is (field, type, value). */
static PyObject *
items_method_add(PyObject *self, PyObject *args)
{
    const struct state *state = state_of_type(Py_TYPE(self), items_dealloc);
    unsigned field, type;
    PyObject *value;

    if (!PyArg_ParseTuple(args, "IIO", &field, &type, &value))
        return NULL;
    const kiln_item item = {.field = field, .type = (kiln_type)type};

    return items_add(state, (struct items *)self, item, value) ? NONE : NULL;
}

/* The set of depths at which a field has values. */
static PyObject *
items_depths(PyObject *self, PyObject *number)
{
    const struct items *items = (struct items *)self;
    const unsigned long field = PyLong_AsUnsignedLong(number);
    PyObject *depths = PyErr_Occurred() == NULL ? PySet_New(NULL) : NULL;

    for (size_t i = 0; depths != NULL && i < items->count; i++) {
        if (items->array[i].field != field || items->array[i].type == KILN_MARK)
            continue;
        PyObject *depth = PyLong_FromUnsignedLong(items->array[i].depth);

        if (depth == NULL || PySet_Add(depths, depth) != 0)
            Py_CLEAR(depths);
        Py_XDECREF(depth);
    }
    return depths;
}

static PyObject *
items_address(PyObject *self, PyObject *unused)
{
    (void)unused;
    return PyLong_FromVoidPtr(((struct items *)self)->array);
}

static Py_ssize_t
items_length(PyObject *self)
{
    return (Py_ssize_t)((struct items *)self)->count;
}

static void
items_dealloc(PyObject *self)
{
    PyObject *type = (PyObject *)Py_TYPE(self);

    PyMem_Free(((struct items *)self)->array);
    Py_XDECREF(((struct items *)self)->kept);
    PyObject_Free(self);
    Py_DECREF(type);
}

static PyMethodDef methods[] = {
    {"add", items_method_add, METH_VARARGS, NULL},
    {"depths", items_depths, METH_O, NULL},
    {"address", items_address, METH_NOARGS, NULL},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot slots[] = {
    {Py_tp_new, (void *)items_alloc},
    {Py_tp_methods, methods},
    {Py_sq_length, (void *)items_length},
    {Py_tp_dealloc, (void *)items_dealloc},
    {0, NULL},
};

PyType_Spec items_spec = {
    .name = "kiln._accelerator.Items",
    .basicsize = sizeof(struct items),
    .flags = Py_TPFLAGS_DEFAULT,
    .slots = slots,
};
