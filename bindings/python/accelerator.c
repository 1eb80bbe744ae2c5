/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln._accelerator: a collection's operations on a single key, without ctypes.
 *
 * Each function is equivalent to a private method of Collection, its "fallback".  The function
 * handles only the common case: the key and the value are bytes, and the transaction is usable.
 * It passes any other call to the fallback.  It passes any status other than KILN_OK to a second
 * method, the "handler".  So all conversions and error messages are in Python.
 *
 * call_guarded() and call_locked() mirror _guard() in kiln/_handles.py, on the same lock and
 * attributes.  Change them together.
 *
 * The module is not linked with libkiln.  bind() receives the addresses that ctypes has resolved,
 * so both use the same engine.
 */
#define Py_LIMITED_API 0x030b0000 /* one binary for CPython 3.11 and later */
#include <Python.h>
#include <structmember.h>

#include <assert.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>

#include "kiln.h"

/* Increase it, here and in kiln/_accelerate.py, when either side needs a change in the other. */
#define INTERFACE_VERSION 1

/* The attributes and methods that this module uses. */
/* clang-format off */
#define NAMES(X) \
    X(_handle) X(_coll) X(_put) X(_lookup) X(_discard) X(_contains) X(_check) X(_get_failed) \
    X(_has) X(get_ident)
#define NAME_INDEX(name) NAME_##name,
#define NAME_TEXT(name) #name,
enum name { NAMES(NAME_INDEX) NAME_COUNT };
/* clang-format on */

enum operation { PUT, GET, DELETE, FIND };

static const struct {
    enum name fallback, handler;
    bool writes;
} operations[] = {
    [PUT] = {NAME__put, NAME__check, true},
    [GET] = {NAME__lookup, NAME__get_failed, false},
    [DELETE] = {NAME__discard, NAME__has, true},
    [FIND] = {NAME__contains, NAME__has, false},
};

/*
 * TxnFields, the base class of TxnHandle.  It stores the attributes that every call needs, because
 * looking them up by name takes longer than a put.  Python code uses them as it does any attribute.
 */
enum field { ACQUIRE, RELEASE, POINTER, BUSY, IS_TAKEN, CHANGES, FIELD_COUNT };

struct txn_fields {
    PyObject base;
    PyObject *fields[FIELD_COUNT];
};

struct state {
    PyObject *txn_fields_type;
    PyObject *names[NAME_COUNT];
    PyObject *zero, *one;
    PyObject *threading;
    __typeof__(kiln_put) *put;
    __typeof__(kiln_get) *get;
    __typeof__(kiln_delete) *remove;
    __typeof__(kiln_value_size) *value_size;
};

struct call {
    const struct state *state;
    enum operation operation;
    PyObject *collection, *key, *value, *flags; /* borrowed; only PUT has the last two */
    PyObject *thread;                           /* owned: the caller's id */
    PyObject **fields;                          /* those of the collection's TxnHandle */
    kiln_txn *txn;                              /* NULL unless this call has set `busy` */
};

/* Each function below sets an exception when it returns false or NULL. */

/* Copy the pointer that a ctypes object holds. */
static bool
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

static bool
uint32_read(PyObject *object, uint32_t *number_out)
{
    *number_out = (uint32_t)PyLong_AsUnsignedLongMask(object);
    return *number_out != UINT32_MAX || PyErr_Occurred() == NULL;
}

static bool
method_run(PyObject *method)
{
    PyObject *result = PyObject_CallNoArgs(method);
    Py_XDECREF(result);
    return result != NULL;
}

/* threading.get_ident is looked up each time, because gevent replaces it. */
static PyObject *
thread_id(const struct state *state)
{
    PyObject *globals = PyModule_GetDict(state->threading);
    PyObject *function = PyObject_GetItem(globals, state->names[NAME_get_ident]);
    PyObject *id = function == NULL ? NULL : PyObject_CallNoArgs(function);
    Py_XDECREF(function);
    return id;
}

/* Return the fields of a TxnHandle.  They are borrowed from it, and none is NULL. */
static PyObject **
fields_of(const struct state *state, PyObject *handle)
{
    bool ok = PyObject_TypeCheck(handle, (PyTypeObject *)state->txn_fields_type);
    for (size_t i = 0; ok && i < FIELD_COUNT; i++)
        ok = ((struct txn_fields *)handle)->fields[i] != NULL;
    if (ok)
        return ((struct txn_fields *)handle)->fields;
    PyErr_SetString(PyExc_TypeError, "expected an initialized TxnHandle");
    return NULL;
}

/* `value` is moved. */
static void
field_set(PyObject **field, PyObject *value)
{
    PyObject *old = *field;
    *field = value;
    Py_XDECREF(old);
}

static PyObject *
call_fallback(const struct call *call)
{
    PyObject *name = call->state->names[operations[call->operation].fallback];
    /* The first NULL ends the arguments. */
    return PyObject_CallMethodObjArgs(call->collection, name, call->key, call->value, call->flags,
                                      NULL);
}

static PyObject *
call_handler(const struct call *call, kiln_status status)
{
    PyObject *name = call->state->names[operations[call->operation].handler];
    PyObject *number = PyLong_FromLong(status);
    if (number == NULL)
        return NULL;
    PyObject *key = call->operation == GET ? call->key : NULL;
    PyObject *result = PyObject_CallMethodObjArgs(call->collection, name, number, key, NULL);
    Py_DECREF(number);
    return result;
}

/* Any operation may block on I/O, so each one releases the GIL. */
static PyObject *
call_engine(const struct call *call)
{
    const struct state *state = call->state;
    char *key = NULL, *value = NULL;
    Py_ssize_t key_size = 0, value_size = 0;
    uint32_t coll = 0, flags = 0;
    PyObject *number = PyObject_GetAttr(call->collection, state->names[NAME__coll]);
    bool ok = number != NULL && uint32_read(number, &coll) &&
              PyBytes_AsStringAndSize(call->key, &key, &key_size) == 0;
    Py_XDECREF(number);
    if (ok && call->operation == PUT)
        ok = uint32_read(call->flags, &flags) &&
             PyBytes_AsStringAndSize(call->value, &value, &value_size) == 0;
    if (!ok)
        return NULL;

    kiln_status status;
    kiln_slice found = {0};
    uint64_t size;
    assert(call->txn != NULL);
    PyThreadState *saved = PyEval_SaveThread();
    if (call->operation == PUT)
        status = state->put(call->txn, coll, key, key_size, value, value_size, flags);
    else if (call->operation == GET)
        status = state->get(call->txn, coll, key, key_size, &found);
    else if (call->operation == DELETE)
        status = state->remove(call->txn, coll, key, key_size);
    else
        status = state->value_size(call->txn, coll, key, key_size, &size);
    PyEval_RestoreThread(saved);

    if (status != KILN_OK)
        return call_handler(call, status);
    assert(found.data != NULL || found.size == 0);
    if (call->operation == GET)
        return PyBytes_FromStringAndSize(found.data, (Py_ssize_t)found.size);
    return Py_NewRef(call->operation == PUT ? Py_None : Py_True);
}

/* No Python code runs between the check of the transaction and the setting of `busy`. */
static PyObject *
call_locked(struct call *call)
{
    PyObject **fields = call->fields;
    bool is_free = fields[BUSY] == call->state->zero && fields[IS_TAKEN] == Py_False;
    if (is_free && !pointer_read(fields[POINTER], &call->txn))
        return NULL;
    if (call->txn == NULL)
        return call_fallback(call); /* raises StateError; the lock is reentrant */
    field_set(&fields[BUSY], Py_NewRef(call->thread));
    if (operations[call->operation].writes) {
        PyObject *changes = PyNumber_Add(fields[CHANGES], call->state->one);
        if (changes == NULL)
            return NULL;
        field_set(&fields[CHANGES], changes);
    }
    PyObject *result = call_engine(call);
    /* Run pending signal handlers now.  Under gevent the lock is written in Python, so their
     * exception would otherwise interrupt its release. */
    if (result != NULL && PyErr_CheckSignals() != 0)
        Py_CLEAR(result);
    return result;
}

static PyObject *
call_guarded(struct call *call, PyObject *acquire, PyObject *release)
{
    const struct state *state = call->state;
    if (!method_run(acquire))
        return NULL;
    PyObject *result = call_locked(call);
    PyObject *type = NULL, *error = NULL, *traceback = NULL;
    if (result == NULL)
        PyErr_Fetch(&type, &error, &traceback);
    if (call->txn != NULL)
        field_set(&call->fields[BUSY], Py_NewRef(state->zero));
    if (!method_run(release)) {
        /* As in a `with` statement, the later exception wins. */
        Py_CLEAR(result);
        Py_XDECREF(type);
        Py_XDECREF(error);
        Py_XDECREF(traceback);
    } else if (result == NULL) {
        PyErr_Restore(type, error, traceback);
    }
    return result;
}

/* `args` is (collection, key), and for PUT (collection, key, value, flags). */
static PyObject *
call_run(PyObject *module, enum operation operation, PyObject *const *args, Py_ssize_t count)
{
    const struct state *state = PyModule_GetState(module);
    assert(state->value_size != NULL); /* bind() has succeeded */
    Py_ssize_t expected = operation == PUT ? 4 : 2;
    if (count != expected)
        return PyErr_Format(PyExc_TypeError, "expected %zd arguments, not %zd", expected, count);
    struct call call = {
        .state = state, .operation = operation, .collection = args[0], .key = args[1]};
    if (operation == PUT) {
        call.value = args[2];
        call.flags = args[3];
    }
    if (!PyBytes_CheckExact(call.key) || (operation == PUT && !PyBytes_CheckExact(call.value)))
        return call_fallback(&call);

    PyObject *const *names = state->names;
    PyObject *result = NULL, *handle = PyObject_GetAttr(call.collection, names[NAME__handle]);
    if (handle != NULL && (call.fields = fields_of(state, handle)) &&
        (call.thread = thread_id(state))) {
        /* A fork in a signal handler replaces these fields during the call. */
        PyObject *acquire = Py_NewRef(call.fields[ACQUIRE]);
        PyObject *release = Py_NewRef(call.fields[RELEASE]);
        result = call_guarded(&call, acquire, release);
        Py_DECREF(acquire);
        Py_DECREF(release);
    }
    Py_XDECREF(call.thread);
    Py_XDECREF(handle);
    return result;
}

static PyObject *
accelerator_put(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_run(module, PUT, args, count);
}

static PyObject *
accelerator_lookup(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_run(module, GET, args, count);
}

static PyObject *
accelerator_discard(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_run(module, DELETE, args, count);
}

static PyObject *
accelerator_contains(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_run(module, FIND, args, count);
}

/* Take kiln_put, kiln_get, kiln_delete and kiln_value_size, as ctypes functions. */
static PyObject *
accelerator_bind(PyObject *module, PyObject *args)
{
    struct state *state = PyModule_GetState(module);
    PyObject *put, *get, *remove, *size;
    if (!PyArg_UnpackTuple(args, "bind", 4, 4, &put, &get, &remove, &size) ||
        !pointer_read(put, &state->put) || !pointer_read(get, &state->get) ||
        !pointer_read(remove, &state->remove) || !pointer_read(size, &state->value_size))
        return NULL;
    return Py_NewRef(Py_None); /* in newer headers, Py_RETURN_NONE assumes that None is immortal */
}

static int
txn_fields_traverse(PyObject *self, visitproc visit, void *arg)
{
    for (size_t i = 0; i < FIELD_COUNT; i++)
        Py_VISIT(((struct txn_fields *)self)->fields[i]);
    Py_VISIT(Py_TYPE(self));
    return 0;
}

static void
txn_fields_dealloc(PyObject *self)
{
    PyObject *type = (PyObject *)Py_TYPE(self);
    PyObject_GC_UnTrack(self);
    for (size_t i = 0; i < FIELD_COUNT; i++)
        Py_CLEAR(((struct txn_fields *)self)->fields[i]);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

static PyMemberDef txn_fields_members[] = {
    {"acquire", T_OBJECT_EX, offsetof(struct txn_fields, fields[ACQUIRE]), 0, NULL},
    {"release", T_OBJECT_EX, offsetof(struct txn_fields, fields[RELEASE]), 0, NULL},
    {"pointer", T_OBJECT_EX, offsetof(struct txn_fields, fields[POINTER]), 0, NULL},
    {"busy", T_OBJECT_EX, offsetof(struct txn_fields, fields[BUSY]), 0, NULL},
    {"is_taken", T_OBJECT_EX, offsetof(struct txn_fields, fields[IS_TAKEN]), 0, NULL},
    {"changes", T_OBJECT_EX, offsetof(struct txn_fields, fields[CHANGES]), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static PyType_Slot txn_fields_slots[] = {
    {Py_tp_members, txn_fields_members},
    {Py_tp_traverse, (void *)txn_fields_traverse},
    {Py_tp_dealloc, (void *)txn_fields_dealloc},
    {0, NULL},
};

static PyType_Spec txn_fields_spec = {
    .name = "kiln._accelerator.TxnFields",
    .basicsize = sizeof(struct txn_fields),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = txn_fields_slots,
};

static int
accelerator_exec(PyObject *module)
{
    static const char *const texts[] = {NAMES(NAME_TEXT)};
    struct state *state = PyModule_GetState(module);
    for (size_t i = 0; i < NAME_COUNT; i++) {
        if (!(state->names[i] = PyUnicode_InternFromString(texts[i])))
            return -1;
    }
    if (!(state->zero = PyLong_FromLong(0)) || !(state->one = PyLong_FromLong(1)) ||
        !(state->threading = PyImport_ImportModule("threading")) ||
        !(state->txn_fields_type = PyType_FromSpec(&txn_fields_spec)) ||
        PyModule_AddObjectRef(module, "TxnFields", state->txn_fields_type) != 0)
        return -1;
    return PyModule_AddIntMacro(module, INTERFACE_VERSION);
}

static int
accelerator_traverse(PyObject *module, visitproc visit, void *arg)
{
    const struct state *state = PyModule_GetState(module);
    Py_VISIT(state->threading);
    Py_VISIT(state->txn_fields_type);
    return 0;
}

static void
accelerator_free(void *module)
{
    struct state *state = PyModule_GetState(module);
    for (size_t i = 0; i < NAME_COUNT; i++)
        Py_CLEAR(state->names[i]);
    Py_CLEAR(state->zero);
    Py_CLEAR(state->one);
    Py_CLEAR(state->threading);
    Py_CLEAR(state->txn_fields_type);
}

static PyMethodDef methods[] = {
    {"bind", accelerator_bind, METH_VARARGS, NULL},
    {"_put", (PyCFunction)(void (*)(void))accelerator_put, METH_FASTCALL, NULL},
    {"_lookup", (PyCFunction)(void (*)(void))accelerator_lookup, METH_FASTCALL, NULL},
    {"_discard", (PyCFunction)(void (*)(void))accelerator_discard, METH_FASTCALL, NULL},
    {"_contains", (PyCFunction)(void (*)(void))accelerator_contains, METH_FASTCALL, NULL},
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
