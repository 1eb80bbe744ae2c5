/* SPDX-License-Identifier: Apache-2.0 */
/* Conversions between Python's objects and the parameters and rows of SQL. */
#include "accelerator_sql.h"
#include "sql/sql_time.h"

/* ---- from Python ----------------------------------------------------------------------------- */

bool
is_base_type(const PyTypeObject *type)
{
    return type == &PyLong_Type || type == &PyUnicode_Type || type == &PyFloat_Type ||
           type == Py_TYPE(Py_None) || type == &PyBytes_Type || type == &PyBool_Type;
}

static bool
datum_of_integer(PyObject *object, kiln_datum *datum_out)
{
    int overflow;

    *datum_out = (kiln_datum){.type = KILN_INT};
    datum_out->integer = PyLong_AsLongLongAndOverflow(object, &overflow);
    if (overflow != 0)
        PyErr_Format(PyExc_OverflowError, "%S does not fit in a signed 64-bit integer", object);
    return overflow == 0;
}

/* `owner` is a str or bytes, and is moved. */
static bool
datum_of_string(PyObject *owner, uint32_t type, kiln_datum *datum_out, PyObject **owner_out)
{
    Py_ssize_t size = 0;
    const char *data = NULL;

    if (owner != NULL && type == KILN_TEXT) {
        data = PyUnicode_AsUTF8AndSize(owner, &size);
    } else if (owner != NULL) {
        data = PyBytes_AsString(owner);
        size = PyBytes_Size(owner);
    }
    if (data != NULL && size > UINT32_MAX)
        PyErr_Format(PyExc_OverflowError, "a value of %zd bytes exceeds the limit of 4 GiB", size);
    if (data == NULL || size > UINT32_MAX) {
        Py_XDECREF(owner);
        return false;
    }
    *datum_out = (kiln_datum){.type = type, .size = (uint32_t)size, .data = data};
    *owner_out = owner;
    return true;
}

bool
datum_of_object(PyObject *object, kiln_datum *datum_out, PyObject **owner_out)
{
    *owner_out = NULL;
    *datum_out = (kiln_datum){0};
    if (PyLong_CheckExact(object))
        return datum_of_integer(object, datum_out);
    if (object == Py_None)
        return true;
    if (PyUnicode_CheckExact(object) || PyUnicode_Check(object))
        return datum_of_string(Py_NewRef(object), KILN_TEXT, datum_out, owner_out);
    if (PyFloat_Check(object)) {
        *datum_out = (kiln_datum){.type = KILN_DOUBLE, .real = PyFloat_AsDouble(object)};
        return true;
    }
    if (PyLong_Check(object))
        return datum_of_integer(object, datum_out);
    /* Another thread could change any buffer except bytes, so that is copied. */
    return PyObject_CheckBuffer(object) &&
           datum_of_string(PyBytes_FromObject(object), KILN_BYTES, datum_out, owner_out);
}

void
parameters_init(struct parameters *parameters)
{
    parameters->values = parameters->inline_values;
    parameters->owners = parameters->inline_owners;
    parameters->count = 0;
    parameters->capacity = PARAMETERS_INLINE;
}

void
parameters_truncate(struct parameters *parameters, size_t count)
{
    while (parameters->count > count)
        Py_XDECREF(parameters->owners[--parameters->count]);
}

void
parameters_clear(struct parameters *parameters)
{
    parameters_truncate(parameters, 0);
    if (parameters->values != parameters->inline_values)
        PyMem_Free(parameters->values);
    parameters_init(parameters);
}

static bool
parameters_reserve(struct parameters *parameters, size_t count)
{
    if (count <= parameters->capacity - parameters->count)
        return true;
    size_t capacity = 4 * parameters->count + count;
    kiln_datum *values = PyMem_Malloc(capacity * (sizeof(kiln_datum) + sizeof(PyObject *)));
    if (values == NULL) {
        PyErr_NoMemory();
        return false;
    }
    PyObject **owners = (PyObject **)(values + capacity);
    memcpy(values, parameters->values, parameters->count * sizeof(kiln_datum));
    memcpy(owners, parameters->owners, parameters->count * sizeof(PyObject *));
    if (parameters->values != parameters->inline_values)
        PyMem_Free(parameters->values);
    parameters->values = values;
    parameters->owners = owners;
    parameters->capacity = capacity;
    return true;
}

/* As datum_of_object. */
static bool
parameter_add(struct parameters *parameters, PyObject *object)
{
    size_t at = parameters->count;

    assert(at < parameters->capacity);
    bool ok = datum_of_object(object, &parameters->values[at], &parameters->owners[at]);
    parameters->count += ok;
    return ok;
}

/* The keys of sqlite3.adapters are pairs of a type and a protocol.  There are usually two. */
static bool
base_type_has_adapter(const struct state *state)
{
    PyObject *key;

    for (Py_ssize_t at = 0; PyDict_Next(state->imports[IMPORT_adapters], &at, &key, NULL);) {
        if (!PyTuple_CheckExact(key) || Py_SIZE(key) == 0 ||
            is_base_type((PyTypeObject *)PyTuple_GetItem(key, 0)))
            return true;
    }
    return false;
}

static PyObject *
named_value(const struct state *state, PyObject *given, PyObject *name, Py_ssize_t index)
{
    PyObject *error = state->imports[IMPORT_ProgrammingError];

    if (name == Py_None)
        return PyErr_Format(error,
                            "Binding %zd has no name, but you supplied a dictionary (which has "
                            "only names).",
                            index + 1);
    PyObject *key = PyUnicode_Substring(name, 1, PY_SSIZE_T_MAX);
    PyObject *value = key != NULL ? PyObject_GetItem(given, key) : NULL;
    Py_XDECREF(key);
    if (value == NULL && PyErr_ExceptionMatches(PyExc_LookupError))
        PyErr_Format(error, "You did not supply a value for binding parameter %U.", name);
    return value;
}

/* Returns 1 for a mapping, 0 for a sequence of `count` values, or -1. */
static int
given_check(const struct state *state, PyObject *given, Py_ssize_t count)
{
    PyObject *error = state->imports[IMPORT_ProgrammingError];
    bool is_builtin = PyTuple_CheckExact(given) || PyList_CheckExact(given);

    if (!is_builtin && !PyTuple_Check(given)) {
        int is_mapping =
            PyDict_Check(given) ? 1 : PyObject_IsInstance(given, state->imports[IMPORT_Mapping]);
        if (is_mapping != 0)
            return is_mapping;
        if (!PyObject_HasAttr(given, state->names[NAME___getitem__])) {
            PyErr_SetString(error, "parameters are of unsupported type");
            return -1;
        }
    }
    Py_ssize_t given_count = is_builtin ? Py_SIZE(given) : PyObject_Size(given);
    if (given_count >= 0 && given_count != count)
        PyErr_Format(error,
                     "Incorrect number of bindings supplied. The current statement uses %zd, and "
                     "there are %zd supplied.",
                     count, given_count);
    return given_count == count ? 0 : -1;
}

static PyObject *
positional_value(PyObject *given, Py_ssize_t index)
{
    if (PyTuple_CheckExact(given))
        return Py_XNewRef(PyTuple_GetItem(given, index));
    if (PySequence_Check(given))
        return PySequence_GetItem(given, index);
    PyObject *key = PyLong_FromSsize_t(index);
    PyObject *value = key != NULL ? PyObject_GetItem(given, key) : NULL;
    Py_XDECREF(key);
    return value;
}

static void
unsupported_raise(const struct state *state, PyObject *value, Py_ssize_t index)
{
    PyObject *name = PyType_GetName(Py_TYPE(value));

    if (name != NULL)
        PyErr_Format(state->imports[IMPORT_ProgrammingError],
                     "Error binding parameter %zd: type '%U' is not supported", index + 1, name);
    Py_XDECREF(name);
}

bool
parameters_add_dbapi(struct parameters *parameters, const struct state *state, PyObject *names,
                     PyObject *given)
{
    Py_ssize_t count = Py_SIZE(names);
    size_t count_before = parameters->count;
    int is_mapping = given_check(state, given, count);
    bool ok = is_mapping >= 0 && parameters_reserve(parameters, (size_t)count);
    bool adapts_all = ok && count > 0 && base_type_has_adapter(state);

    for (Py_ssize_t i = 0; ok && i < count; i++) {
        PyObject *value = is_mapping ? named_value(state, given, PyTuple_GetItem(names, i), i)
                                     : positional_value(given, i);
        if (value != NULL && (adapts_all || !is_base_type(Py_TYPE(value))))
            reference_set(&value, PyObject_CallFunctionObjArgs(
                                      state->imports[IMPORT_adapt], value,
                                      state->imports[IMPORT_PrepareProtocol], value, NULL));
        ok = value != NULL && parameter_add(parameters, value);
        if (!ok && value != NULL && PyErr_Occurred() == NULL)
            unsupported_raise(state, value, i);
        Py_XDECREF(value);
    }
    if (!ok)
        parameters_truncate(parameters, count_before);
    return ok;
}

static bool
has_base_types(PyObject *given)
{
    bool ok = PyTuple_CheckExact(given);

    for (Py_ssize_t i = 0; ok && i < Py_SIZE(given); i++)
        ok = is_base_type(Py_TYPE(PyTuple_GetItem(given, i)));
    return ok;
}

/* `pair` is a kiln_type and a value, from the method _arguments. */
static bool
parameter_add_pair(struct parameters *parameters, PyObject *pair)
{
    PyObject *value;
    int type;

    if (pair == NULL || !PyArg_ParseTuple(pair, "iO", &type, &value) ||
        !parameter_add(parameters, value))
        return false;
    kiln_datum *datum = &parameters->values[parameters->count - 1];
    if (type == 0 || (type == KILN_DATETIME && datum->type == KILN_INT) ||
        (type == KILN_TEXT && datum->type == KILN_BYTES))
        datum->type = (uint32_t)type;
    return true;
}

bool
parameters_add_plain(struct parameters *parameters, struct session *session, PyObject *names,
                     PyObject *given)
{
    PyObject *values = PyList_CheckExact(given) ? PyList_AsTuple(given) : Py_NewRef(given);
    bool is_direct = values != NULL && has_base_types(values);

    if (values != NULL && !is_direct)
        reference_set(&values,
                      CALL_METHOD(session->state, session, _arguments, names, given, NULL));
    Py_ssize_t count = values != NULL ? PyTuple_Size(values) : -1;
    bool ok = count >= 0 && parameters_reserve(parameters, (size_t)count);
    for (Py_ssize_t i = 0; ok && i < count; i++)
        ok = (is_direct ? parameter_add : parameter_add_pair)(parameters,
                                                              PyTuple_GetItem(values, i));
    Py_XDECREF(values);
    return ok;
}

/* ---- to Python ------------------------------------------------------------------------------- */

PyObject *
text_decode(const char *text, size_t size)
{
    return PyUnicode_DecodeUTF8(text, (Py_ssize_t)size, "surrogateescape");
}

static PyObject *
object_of_datum(const kiln_datum *datum, bool *has_bad_text_inout)
{
    char time[SQL_TIME_BYTES];
    PyObject *text;

    switch (datum->type) {
    case KILN_DATETIME: return text_decode(time, sql_time_format(datum->integer, time));
    case KILN_INT: return PyLong_FromLongLong(datum->integer);
    case KILN_DOUBLE: return PyFloat_FromDouble(datum->real);
    case KILN_BYTES: return PyBytes_FromStringAndSize(datum->data, datum->size);
    case KILN_TEXT:
        text = PyUnicode_DecodeUTF8(datum->data, datum->size, NULL);
        if (text != NULL || !PyErr_ExceptionMatches(PyExc_UnicodeDecodeError))
            return text;
        PyErr_Clear();
        *has_bad_text_inout = true;
        return text_decode(datum->data, datum->size);
    default: return NONE;
    }
}

PyObject *
row_of_data(const kiln_datum *values, uint32_t width, bool *has_bad_text_inout)
{
    PyObject *row = PyTuple_New(width);

    if (row == NULL || width == 0)
        return row;
    PyObject_GC_UnTrack(row); /* its values cannot be part of a cycle */
    for (uint32_t i = 0; i < width; i++) {
        PyObject *value = object_of_datum(&values[i], has_bad_text_inout);
        if (value == NULL) {
            Py_DECREF(row);
            return NULL;
        }
        (void)PyTuple_SetItem(row, i, value);
    }
    return row;
}

PyObject *
rows_of_data(const kiln_datum *values, size_t row_count, uint32_t width, bool *has_bad_text_inout)
{
    PyObject *rows = PyList_New((Py_ssize_t)row_count);

    for (size_t i = 0; rows != NULL && i < row_count; i++) {
        PyObject *row = row_of_data(values + i * width, width, has_bad_text_inout);
        if (row == NULL || PyList_SetItem(rows, (Py_ssize_t)i, row) != 0)
            reference_set(&rows, NULL);
    }
    return rows;
}

bool
values_append(const struct state *state, PyObject *names, PyObject *given, PyObject *list,
              size_t *size_out)
{
    enum { VALUE_BYTES = 11 }; /* a type, and a number or a size */
    struct parameters parameters;

    *size_out = 0;
    parameters_init(&parameters);
    bool ok = parameters_add_dbapi(&parameters, state, names, given), unused;
    Py_ssize_t count_before = Py_SIZE(list);
    for (size_t i = 0; ok && i < parameters.count; i++) {
        PyObject *owner = parameters.owners[i];
        PyObject *value =
            owner != NULL ? Py_NewRef(owner) : object_of_datum(&parameters.values[i], &unused);
        ok = value != NULL && PyList_Append(list, value) == 0;
        *size_out += VALUE_BYTES + parameters.values[i].size;
        Py_XDECREF(value);
    }
    if (!ok && Py_SIZE(list) > count_before)
        (void)PyList_SetSlice(list, count_before, Py_SIZE(list), NULL);
    parameters_clear(&parameters);
    return ok;
}

/* Take the names of the parameters, one set of values, and a list.  Append the converted values to
 * the list, and return at least their size in a request.  After an error the list is as before. */
static PyObject *
accelerator_parameters(PyObject *module, PyObject *args)
{
    PyObject *names, *given, *list;
    size_t size;

    if (!PyArg_ParseTuple(args, "O!OO!", &PyTuple_Type, &names, &given, &PyList_Type, &list) ||
        !values_append(PyModule_GetState(module), names, given, list, &size))
        return NULL;
    return PyLong_FromSize_t(size);
}

PyMethodDef value_functions[] = {
    {"parameters", accelerator_parameters, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};
