/* SPDX-License-Identifier: Apache-2.0 */
/* How a cursor of kiln.dbapi returns its rows: converters, the text factory and the row factory. */
#include "accelerator_sql.h"

/* What applies to the rows of one call.  The references are owned, because a converter or a factory
 * may use the cursor. */
struct finish {
    struct cursor *cursor;
    PyObject *converters, *text_factory; /* NULL: none */
    bool has_bad_text;
};

/* `keys` has two names or fewer for each column, of which the first registered one applies. */
static PyObject *
converters_find(const struct state *state, PyObject *keys)
{
    PyObject *converters = PyTuple_New(Py_SIZE(keys));
    bool has_one = false;

    for (Py_ssize_t i = 0; converters != NULL && i < Py_SIZE(keys); i++) {
        PyObject *names = PyTuple_GetItem(keys, i), *converter = NULL;
        for (Py_ssize_t k = 0; converter == NULL && k < PyTuple_Size(names); k++)
            converter =
                PyDict_GetItem(state->imports[IMPORT_converters], PyTuple_GetItem(names, k));
        has_one |= converter != NULL && converter != Py_None;
        (void)PyTuple_SetItem(converters, i, Py_NewRef(converter != NULL ? converter : Py_None));
    }
    if (converters != NULL && !has_one)
        reference_set(&converters, NONE);
    return converters;
}

bool
cursor_describe(struct cursor *cursor, PyObject *described)
{
    PyObject *description = PyTuple_GetItem(described, 0), *keys = PyTuple_GetItem(described, 1);

    if (description == NULL || keys == NULL)
        return false;
    PyObject *converters = PyTuple_CheckExact(keys) ? converters_find(cursor->state, keys) : NONE;
    if (converters == NULL)
        return false;
    reference_set(&cursor->converters, converters);
    reference_set(&cursor->described, Py_NewRef(described));
    reference_set(&cursor->description, Py_NewRef(description));
    return true;
}

/* The value as SQLite would cast it to a blob. */
static PyObject *
bytes_of(const struct state *state, PyObject *value)
{
    if (PyBytes_Check(value))
        return Py_NewRef(value);
    if (PyFloat_Check(value))
        return PyObject_CallFunctionObjArgs(state->imports[IMPORT_float_text], value, NULL);
    PyObject *text = PyObject_Str(value);
    if (text != NULL)
        reference_set(&text, PyUnicode_AsEncodedString(text, "utf-8", "surrogateescape"));
    return text;
}

static PyObject *
text_check(const struct cursor *cursor, PyObject *text, Py_ssize_t column)
{
    if (PyUnicode_AsUTF8AndSize(text, NULL) != NULL)
        return Py_NewRef(text);
    PyErr_Clear();
    PyObject *name =
        cursor->description != NULL ? PySequence_GetItem(cursor->description, column) : NULL;
    if (name != NULL)
        reference_set(&name, PySequence_GetItem(name, 0));
    PyErr_Clear();
    PyErr_Format(cursor->state->imports[IMPORT_OperationalError],
                 "Could not decode to UTF-8 column '%S' with text %R",
                 name != NULL ? name : Py_None, text);
    Py_XDECREF(name);
    return NULL;
}

static PyObject *
value_convert(const struct finish *finish, PyObject *value, Py_ssize_t column)
{
    PyObject *function = Py_None;

    if (finish->converters != NULL && column < Py_SIZE(finish->converters))
        function = PyTuple_GetItem(finish->converters, column);
    bool has_converter = function != Py_None;
    if (value == Py_None || (!has_converter && !PyUnicode_CheckExact(value)))
        return Py_NewRef(value);
    if (!has_converter && finish->text_factory == NULL)
        return finish->has_bad_text ? text_check(finish->cursor, value, column) : Py_NewRef(value);
    PyObject *bytes = bytes_of(finish->cursor->state, value);
    if (bytes != NULL && has_converter && Py_SIZE(bytes) == 0)
        reference_set(&bytes, NONE);
    else if (bytes != NULL)
        reference_set(&bytes, PyObject_CallFunctionObjArgs(
                                  has_converter ? function : finish->text_factory, bytes, NULL));
    return bytes;
}

static PyObject *
values_convert(const struct finish *finish, PyObject *row)
{
    Py_ssize_t width = PyTuple_Size(row);
    PyObject *values = width >= 0 ? PyTuple_New(width) : NULL;

    for (Py_ssize_t i = 0; values != NULL && i < width; i++) {
        PyObject *value = value_convert(finish, PyTuple_GetItem(row, i), i);
        if (value == NULL || PyTuple_SetItem(values, i, value) != 0)
            reference_set(&values, NULL);
    }
    return values;
}

/* sqlite3.Row accepts only a cursor of its own module, from which it takes the description. */
static PyObject *
sqlite_row_new(struct cursor *cursor, PyObject *factory, PyObject *values)
{
    PyObject *const *imports = cursor->state->imports;
    PyObject *description = Py_NewRef(cursor->description != NULL ? cursor->description : Py_None);

    if (cursor->stand_in_for != description) {
        PyObject *stand_in =
            PyObject_CallFunctionObjArgs(imports[IMPORT_stand_in], description, NULL);
        reference_set(&cursor->stand_in, stand_in);
        reference_set(&cursor->stand_in_for, stand_in != NULL ? Py_NewRef(description) : NULL);
    }
    Py_DECREF(description);
    PyObject *args = cursor->stand_in != NULL ? PyTuple_Pack(2, cursor->stand_in, values) : NULL;
    if (args != NULL && (factory == imports[IMPORT_SqliteRow] || factory == imports[IMPORT_Row])) {
        newfunc create =
            (newfunc)PyType_GetSlot((PyTypeObject *)imports[IMPORT_SqliteRow], Py_tp_new);
        reference_set(&args, create((PyTypeObject *)imports[IMPORT_Row], args, NULL));
    } else if (args != NULL) {
        reference_set(&args, PyObject_Call(factory, args, NULL));
    }
    return args;
}

static bool
needs_stand_in(const struct state *state, PyObject *factory)
{
    PyTypeObject *type = (PyTypeObject *)factory;

    return factory == state->imports[IMPORT_Row] ||
           (PyType_Check(factory) &&
            PyType_IsSubtype(type, (PyTypeObject *)state->imports[IMPORT_SqliteRow]) &&
            !PyType_IsSubtype(type, (PyTypeObject *)state->imports[IMPORT_Row]));
}

/* `row` is moved. */
static PyObject *
row_finish(const struct finish *finish, PyObject *row)
{
    struct cursor *cursor = finish->cursor;

    if (finish->converters != NULL || finish->text_factory != NULL || finish->has_bad_text)
        reference_set(&row, values_convert(finish, row));
    if (row == NULL || cursor->row_factory == NULL || cursor->row_factory == Py_None)
        return row;
    PyObject *factory = Py_NewRef(cursor->row_factory);
    reference_set(&row, needs_stand_in(cursor->state, factory)
                            ? sqlite_row_new(cursor, factory, row)
                            : PyObject_CallFunctionObjArgs(factory, cursor, row, NULL));
    Py_DECREF(factory);
    return row;
}

static bool
finish_begin(struct finish *finish, struct cursor *cursor)
{
    *finish = (struct finish){.cursor = cursor};
    if (!cursor_check(cursor))
        return false;
    finish->text_factory =
        PyObject_GetAttr(cursor->connection, cursor->state->names[NAME_text_factory]);
    if (finish->text_factory == NULL)
        return false;
    if (finish->text_factory == (PyObject *)&PyUnicode_Type)
        reference_set(&finish->text_factory, NULL);
    finish->converters = cursor->converters != Py_None ? Py_XNewRef(cursor->converters) : NULL;
    return true;
}

static void
finish_end(const struct finish *finish)
{
    Py_XDECREF(finish->converters);
    Py_XDECREF(finish->text_factory);
}

/* Returns NULL, with no exception, at the end. */
static PyObject *
row_next(struct finish *finish)
{
    struct result *result = &finish->cursor->result;

    if (result_refill(result, 0) <= 0)
        return NULL;
    finish->has_bad_text = result->has_bad_text;
    return row_finish(finish, Py_NewRef(PyList_GetItem(result->rows, result->next++)));
}

PyObject *
cursor_next(PyObject *self)
{
    struct finish finish;
    PyObject *row = finish_begin(&finish, (struct cursor *)self) ? row_next(&finish) : NULL;

    finish_end(&finish);
    return row;
}

PyObject *
cursor_fetchone(PyObject *self, PyObject *unused)
{
    PyObject *row = cursor_next(self);

    (void)unused;
    return row != NULL || PyErr_Occurred() != NULL ? row : NONE;
}

/* All rows if `count` is negative. */
static PyObject *
rows_fetch(struct cursor *cursor, Py_ssize_t count)
{
    struct result *result = &cursor->result;
    struct finish finish;
    PyObject *rows = NULL;

    if (finish_begin(&finish, cursor)) {
        bool is_plain = count < 0 && finish.converters == NULL && finish.text_factory == NULL &&
                        !result->has_bad_text &&
                        (cursor->row_factory == NULL || cursor->row_factory == Py_None);
        rows = is_plain ? result_take(result) : PyList_New(0);
    }
    while (rows != NULL && Py_SIZE(rows) != count) {
        PyObject *row = row_next(&finish);
        if (row == NULL && PyErr_Occurred() == NULL)
            break;
        if (row == NULL || PyList_Append(rows, row) != 0)
            reference_set(&rows, NULL);
        Py_XDECREF(row);
    }
    finish_end(&finish);
    return rows;
}

PyObject *
cursor_fetchmany(PyObject *self, PyObject *args, PyObject *keywords)
{
    static char size_name[] = "size", *names[] = {size_name, NULL};
    struct cursor *cursor = (struct cursor *)self;
    PyObject *size = Py_None;

    if (!PyArg_ParseTupleAndKeywords(args, keywords, "|O:fetchmany", names, &size))
        return NULL;
    if (size == Py_None)
        size = cursor->arraysize != NULL ? cursor->arraysize : cursor->state->one;
    Py_INCREF(size);
    Py_ssize_t count = PyNumber_AsSsize_t(size, NULL);
    Py_DECREF(size);
    return count != -1 || PyErr_Occurred() == NULL ? rows_fetch(cursor, count) : NULL;
}

PyObject *
cursor_fetchall(PyObject *self, PyObject *unused)
{
    (void)unused;
    return rows_fetch((struct cursor *)self, -1);
}
