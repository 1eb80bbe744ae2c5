/* SPDX-License-Identifier: Apache-2.0 */
/* The module kiln._accelerator: its state, and the addresses of the libraries' functions. */
#include "accelerator.h"

/* Increase it, here and in kiln/_accelerate.py, when either side needs a change in the other. */
#define INTERFACE_VERSION 9

#define NAME_TEXT(name) #name,
#define FUNCTION_ENTRY(name) {#name, offsetof(struct library, name)},

struct function_entry {
    const char *name;
    size_t offset;
};

struct library lib;

bool
pointer_read(PyObject *object, void *pointer_out)
{
    Py_buffer view;
    if (PyObject_GetBuffer(object, &view, PyBUF_SIMPLE) != 0)
        return false;
    bool is_pointer = view.len == sizeof(void *);
    if (is_pointer)
        memcpy(pointer_out, view.buf, sizeof(void *));
    PyBuffer_Release(&view);
    if (!is_pointer)
        PyErr_SetString(PyExc_TypeError, "expected a ctypes pointer");
    return is_pointer;
}

bool
arguments_check(const char *name, Py_ssize_t count, Py_ssize_t count_min, Py_ssize_t count_max)
{
    if (count >= count_min && count <= count_max)
        return true;
    PyErr_Format(PyExc_TypeError, "%s() takes %s %zd arguments, not %zd", name,
                 count < count_min ? "at least" : "at most",
                 count < count_min ? count_min : count_max, count);
    return false;
}

static bool
keyword_sort(const struct signature *signature, PyObject *name, PyObject *value, PyObject **values)
{
    for (size_t i = 0; signature->names[i] != NULL; i++) {
        if (values[i] == NULL && PyUnicode_CompareWithASCIIString(name, signature->names[i]) == 0) {
            values[i] = value;
            return true;
        }
    }
    PyErr_Format(PyExc_TypeError, "%s() got an unexpected or repeated argument %R",
                 signature->method, name);
    return false;
}

bool
arguments_sort(const struct signature *signature, PyObject *const *args, Py_ssize_t count,
               PyObject *keywords, PyObject *values_out[3])
{
    const Py_ssize_t named = keywords != NULL ? PyTuple_Size(keywords) : 0;

    if (!arguments_check(signature->method, count, 0, signature->positional))
        return false;
    for (Py_ssize_t i = 0; i < 3; i++)
        values_out[i] = i < count ? args[i] : NULL;
    for (Py_ssize_t i = 0; i < named; i++)
        if (!keyword_sort(signature, PyTuple_GetItem(keywords, i), args[count + i], values_out))
            return false;
    for (Py_ssize_t i = 0; signature->names[i + signature->optional] != NULL; i++) {
        if (values_out[i] == NULL) {
            PyErr_Format(PyExc_TypeError, "%s() needs the argument '%s'", signature->method,
                         signature->names[i]);
            return false;
        }
    }
    return true;
}

bool
type_error_raise(const char *format, PyObject *object)
{
    PyObject *name = PyType_GetName(Py_TYPE(object));

    if (name != NULL)
        PyErr_Format(PyExc_TypeError, format, name);
    Py_XDECREF(name);
    return false;
}

struct state *
state_of_type(PyTypeObject *type, destructor dealloc)
{
    while (type != NULL && PyType_GetSlot(type, Py_tp_dealloc) != (void *)dealloc)
        type = PyType_GetSlot(type, Py_tp_base);
    return type != NULL ? PyType_GetModuleState(type) : NULL;
}

PyObject *
methods_add(PyObject *type, PyMethodDef *methods)
{
    bool ok = PyType_Check(type) || type_error_raise("expected a class, not %U", type);

    for (PyMethodDef *method = methods; ok && method->ml_name != NULL; method++) {
        PyObject *descriptor = PyDescr_NewMethod((PyTypeObject *)type, method);
        ok = descriptor != NULL && PyObject_SetAttrString(type, method->ml_name, descriptor) == 0;
        Py_XDECREF(descriptor);
    }
    return ok ? NONE : NULL;
}

PyObject *
exception_take(void)
{
    PyObject *type, *exception, *traceback;

    if (PyErr_Occurred() == NULL)
        return NULL;
    PyErr_Fetch(&type, &exception, &traceback);
    PyErr_NormalizeException(&type, &exception, &traceback);
    if (traceback != NULL)
        (void)PyException_SetTraceback(exception, traceback);
    Py_XDECREF(type);
    Py_XDECREF(traceback);
    return exception;
}

void
exception_raise(PyObject *exception)
{
    if (exception == NULL)
        return;
    PyObject *type = (PyObject *)Py_TYPE(exception);
    PyObject *traceback =
        PyExceptionInstance_Check(exception) ? PyException_GetTraceback(exception) : NULL;
    if (traceback != NULL) { /* it has been raised before, and keeps its context */
        PyErr_Restore(Py_NewRef(type), exception, traceback);
        return;
    }
    PyErr_SetObject(type, exception);
    Py_DECREF(exception);
}

/* `resolve` returns the ctypes function of a name.  `lib` changes only if all are found. */
static PyObject *
functions_bind(PyObject *resolve, const struct function_entry *entries)
{
    void *addresses[sizeof(lib) / sizeof(void *)] = {0};

    for (size_t i = 0; entries[i].name != NULL; i++) {
        PyObject *function = PyObject_CallFunction(resolve, "s", entries[i].name);
        bool ok = function != NULL && pointer_read(function, &addresses[i]);
        Py_XDECREF(function);
        if (!ok)
            return NULL;
    }
    for (size_t i = 0; entries[i].name != NULL; i++)
        memcpy((char *)&lib + entries[i].offset, &addresses[i], sizeof(void *));
    return NONE;
}

static PyObject *
accelerator_bind_engine(PyObject *module, PyObject *resolve)
{
    static const struct function_entry entries[] = {ENGINE_FUNCTIONS(FUNCTION_ENTRY){NULL, 0}};

    (void)module;
    return functions_bind(resolve, entries);
}

static PyObject *
accelerator_bind_sql(PyObject *module, PyObject *resolve)
{
    static const struct function_entry entries[] = {SQL_FUNCTIONS(FUNCTION_ENTRY){NULL, 0}};

    (void)module;
    return functions_bind(resolve, entries);
}

static PyObject *
accelerator_bind_client(PyObject *module, PyObject *resolve)
{
    static const struct function_entry entries[] = {CLIENT_FUNCTIONS(FUNCTION_ENTRY){NULL, 0}};

    (void)module;
    return functions_bind(resolve, entries);
}

/* Take those of IMPORTS that a dict has. */
static PyObject *
accelerator_bind_imports(PyObject *module, PyObject *imports)
{
    static const char *const texts[] = {IMPORTS(NAME_TEXT)};
    struct state *state = PyModule_GetState(module);

    for (size_t i = 0; i < IMPORT_COUNT; i++) {
        PyObject *value = PyDict_GetItemString(imports, texts[i]);
        if (value != NULL)
            reference_set(&state->imports[i], Py_NewRef(value));
    }
    return NONE;
}

static int
accelerator_exec(PyObject *module)
{
    static const char *const texts[] = {NAMES(NAME_TEXT)};
    static PyType_Spec *const specs[TYPE_COUNT] = {[TYPE_TXN_FIELDS] = &txn_fields_spec,
                                                   [TYPE_TRANSACTION] = &transaction_spec,
                                                   [TYPE_COLLECTION] = &collection_spec,
                                                   [TYPE_PLACE] = &place_spec,
                                                   [TYPE_SESSION] = &session_spec,
                                                   [TYPE_QUERY] = &query_spec,
                                                   [TYPE_CURSOR] = &cursor_spec,
                                                   [TYPE_EXPORT] = &export_spec,
                                                   [TYPE_ITEMS] = &items_spec};
    static PyMethodDef *const functions[] = {
        place_functions,     batch_functions,  transaction_functions, value_functions,
        client_functions,    remote_functions, session_functions,     finalizer_functions,
        encode_functions,    decode_functions, container_functions,   range_functions,
        connection_functions};
    struct state *state = PyModule_GetState(module);

    for (size_t i = 0; i < NAME_COUNT; i++) {
        state->names[i] = PyUnicode_InternFromString(texts[i]);
        if (state->names[i] == NULL)
            return -1;
    }
    for (size_t i = 0; i < TYPE_COUNT; i++) {
        state->types[i] = PyType_FromModuleAndSpec(module, specs[i], NULL);
        if (state->types[i] == NULL ||
            PyModule_AddType(module, (PyTypeObject *)state->types[i]) != 0)
            return -1;
    }
    state->minus_one = PyLong_FromLong(-1);
    state->zero = PyLong_FromLong(0);
    state->one = PyLong_FromLong(1);
    state->no_arguments = PyTuple_New(0);
    state->threading = PyImport_ImportModule("threading");
    if (state->threading == NULL)
        return -1;
    for (size_t i = 0; i < sizeof(functions) / sizeof(*functions); i++)
        if (PyModule_AddFunctions(module, functions[i]) != 0)
            return -1;
    return PyModule_AddIntMacro(module, INTERFACE_VERSION);
}

static int
accelerator_traverse(PyObject *module, visitproc visit, void *arg)
{
    const struct state *state = PyModule_GetState(module);

    Py_VISIT(state->threading);
    Py_VISIT(state->connection_type);
    for (size_t i = 0; i < TYPE_COUNT; i++)
        Py_VISIT(state->types[i]);
    for (size_t i = 0; i < IMPORT_COUNT; i++)
        Py_VISIT(state->imports[i]);
    return 0;
}

static void
accelerator_free(void *module)
{
    struct state *state = PyModule_GetState(module);

    for (size_t i = 0; i < NAME_COUNT; i++)
        reference_set(&state->names[i], NULL);
    for (size_t i = 0; i < TYPE_COUNT; i++)
        reference_set(&state->types[i], NULL);
    for (size_t i = 0; i < IMPORT_COUNT; i++)
        reference_set(&state->imports[i], NULL);
    reference_set(&state->minus_one, NULL);
    reference_set(&state->zero, NULL);
    reference_set(&state->one, NULL);
    reference_set(&state->no_arguments, NULL);
    reference_set(&state->threading, NULL);
    reference_set(&state->connection_type, NULL);
}

static PyMethodDef methods[] = {
    {"bind_engine", accelerator_bind_engine, METH_O, NULL},
    {"bind_sql", accelerator_bind_sql, METH_O, NULL},
    {"bind_client", accelerator_bind_client, METH_O, NULL},
    {"bind_imports", accelerator_bind_imports, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};

static PyModuleDef_Slot slots[] = {{Py_mod_exec, (void *)accelerator_exec}, {0, NULL}};

static PyModuleDef definition = {
    .m_base = PyModuleDef_HEAD_INIT,
    .m_name = "kiln._accelerator",
    .m_methods = methods,
    .m_slots = slots,
    .m_size = sizeof(struct state),
    .m_traverse = accelerator_traverse,
    .m_free = accelerator_free,
};

PyMODINIT_FUNC PyInit__accelerator(void);

PyMODINIT_FUNC
PyInit__accelerator(void)
{
    return PyModuleDef_Init(&definition);
}
