/* SPDX-License-Identifier: Apache-2.0 */
/* TxnFields, the base class of TxnHandle: its guard, and the begin and the end of a transaction. */
#include "accelerator_txn.h"

/* Those from CHILDREN on are created at their first use, because most transactions need none. */
enum field {
    DB,
    WRITE,
    LOCK,
    ACQUIRE,
    RELEASE,
    BUSY,
    IS_TAKEN,
    CHILDREN,
    LEASES,
    DROPPED,
    LOOPS,
    SCANS,
    FIELD_COUNT
};

struct txn_handle {
    PyObject base;
    PyObject *fields[FIELD_COUNT];
    struct pointer pointer;
    long long changes, changes_at_end;
    kiln_record *record; /* or NULL */
};

static void handle_dealloc(PyObject *self);

/* ---- helpers --------------------------------------------------------------------------------- */

void *
pointer_value(const struct pointer *pointer)
{
    void *value = NULL;

    if (pointer->object != NULL)
        memcpy(&value, pointer->address, sizeof(value));
    return value;
}

static void *
pointer_exchange(const struct pointer *pointer, void *value)
{
    void *old = pointer_value(pointer);

    memcpy(pointer->address, &value, sizeof(value));
    return old;
}

PyObject *
pointer_get(PyObject *self, void *offset)
{
    PyObject *object = ((struct pointer *)((char *)self + *(size_t *)offset))->object;

    return object != NULL ? Py_NewRef(object) : PyErr_Format(PyExc_AttributeError, "pointer");
}

int
pointer_set(PyObject *self, PyObject *object, void *offset)
{
    struct pointer *pointer = (struct pointer *)((char *)self + *(size_t *)offset);
    Py_buffer view;

    if (PyObject_GetBuffer(object != NULL ? object : Py_None, &view, PyBUF_WRITABLE) != 0)
        return -1;
    void *address = view.len == sizeof(void *) ? view.buf : NULL;

    PyBuffer_Release(&view);
    if (address == NULL) {
        PyErr_SetString(PyExc_TypeError, "expected a ctypes pointer");
        return -1;
    }
    pointer->address = address;
    reference_set(&pointer->object, Py_NewRef(object));
    return 0;
}

bool
status_check(const struct state *state, kiln_status status)
{
    return status == KILN_OK ||
           succeeded(PyObject_CallFunction(state->imports[IMPORT_check], "i", (int)status));
}

bool
attribute_read(const struct state *state, PyObject *object, enum name name, uint32_t *number_out)
{
    PyObject *number = PyObject_GetAttr(object, state->names[name]);

    *number_out = number != NULL ? (uint32_t)PyLong_AsUnsignedLongMask(number) : UINT32_MAX;
    Py_XDECREF(number);
    return *number_out != UINT32_MAX || PyErr_Occurred() == NULL;
}

PyObject *
name_encode(const struct state *state, PyObject *name, const char **bytes_out)
{
    Py_ssize_t size = 0;

    *bytes_out = PyUnicode_AsUTF8AndSize(name, &size);
    if (*bytes_out != NULL && strlen(*bytes_out) == (size_t)size)
        return Py_NewRef(name);
    PyErr_Clear();
    PyObject *encoded = PyObject_CallFunctionObjArgs(state->imports[IMPORT_as_name], name, NULL);

    *bytes_out = encoded != NULL ? PyBytes_AsString(encoded) : NULL;
    return encoded;
}

/* The methods of a lock are usually written in C, and a general call would double their cost. */
static PyObject *
function_call(const struct state *state, PyObject *function)
{
    int flags = Py_IS_TYPE(function, &PyCFunction_Type) ? PyCFunction_GetFlags(function) : 0;

    if (flags != METH_NOARGS && flags != (METH_VARARGS | METH_KEYWORDS))
        return PyObject_CallNoArgs(function);
    PyCFunction code = PyCFunction_GetFunction(function);
    PyObject *self = PyCFunction_GetSelf(function);
    if (flags == METH_NOARGS)
        return code(self, NULL);
    return ((PyCFunctionWithKeywords)(void (*)(void))code)(self, state->no_arguments, NULL);
}

/* The functions of `threading` are looked up each time, because gevent replaces them. */
static PyObject *
threading_call(const struct state *state, enum name name)
{
    PyObject *globals = PyModule_GetDict(state->threading);
    PyObject *function = Py_XNewRef(PyDict_GetItemWithError(globals, state->names[name]));
    PyObject *result = function != NULL
                           ? function_call(state, function)
                           : PyObject_CallMethodObjArgs(state->threading, state->names[name], NULL);

    Py_XDECREF(function);
    return result;
}

/* ---- the guard ------------------------------------------------------------------------------- */

/* Take the handle's lock.  Returns the id of the thread. */
static PyObject *
guard_lock(struct guard *guard, const struct state *state, PyObject *object)
{
    struct txn_handle *handle = (struct txn_handle *)object;

    *guard = (struct guard){.state = state};
    if (object == NULL)
        return NULL;
    if (!PyObject_TypeCheck(object, (PyTypeObject *)state->types[TYPE_TXN_FIELDS]) ||
        handle->pointer.object == NULL) {
        Py_DECREF(object);
        return PyErr_Format(PyExc_TypeError, "expected an initialized TxnHandle");
    }
    guard->handle = handle;
    PyObject *thread = threading_call(state, NAME_get_ident);
    PyObject *release = Py_NewRef(handle->fields[RELEASE]);

    guard->acquire = Py_NewRef(handle->fields[ACQUIRE]);
    if (thread != NULL && succeeded(function_call(state, guard->acquire))) {
        guard->release = release;
        return thread;
    }
    Py_DECREF(release);
    Py_XDECREF(thread);
    return NULL;
}

/* The method `refuse` of a handle raises the StateError that says why.  Returns false. */
static bool
refuse(const struct state *state, void *handle)
{
    Py_XDECREF(CALL_METHOD(state, handle, refuse, NULL));
    return false;
}

/* No Python code runs between the check of the transaction and the setting of `busy`. */
bool
guard_enter(struct guard *guard, const struct state *state, PyObject *handle, bool writes)
{
    PyObject *thread = guard_lock(guard, state, handle);

    if (thread == NULL)
        return false;
    PyObject **fields = guard->handle->fields;

    if (fields[BUSY] == state->zero && fields[IS_TAKEN] == Py_False)
        guard->txn = pointer_value(&guard->handle->pointer);
    if (guard->txn == NULL) {
        Py_DECREF(thread);
        return refuse(state, guard->handle);
    }
    reference_set(&fields[BUSY], thread);
    guard->handle->changes += writes;
    return true;
}

bool
guard_enter_of(struct guard *guard, const struct state *state, PyObject *object, bool writes)
{
    return guard_enter(guard, state, PyObject_GetAttr(object, state->names[NAME__handle]), writes);
}

PyObject *
guard_leave(struct guard *guard, PyObject *result)
{
    /* Run pending signal handlers now.  Under gevent the lock is written in Python, so their
     * exception would otherwise interrupt its release. */
    if (result != NULL && guard->txn != NULL && PyErr_CheckSignals() != 0)
        Py_CLEAR(result);
    PyObject *error = result == NULL ? exception_take() : NULL;

    if (guard->txn != NULL)
        reference_set(&guard->handle->fields[BUSY], Py_NewRef(guard->state->zero));
    if (guard->release != NULL && !succeeded(function_call(guard->state, guard->release))) {
        Py_CLEAR(result); /* as in a `with` statement, the later exception wins */
        Py_CLEAR(error);
    }
    Py_XDECREF(guard->acquire);
    Py_XDECREF(guard->release);
    Py_XDECREF((PyObject *)guard->handle);
    exception_raise(error);
    return result;
}

kiln_record *
guard_record(const struct guard *guard)
{
    struct txn_handle *handle = guard->handle;

    assert(guard->txn != NULL);
    if (handle->record == NULL && !status_check(guard->state, lib.kiln_record_new(&handle->record)))
        return NULL;
    lib.kiln_record_clear(handle->record);
    return handle->record;
}

/* ---- methods --------------------------------------------------------------------------------- */

static const struct state *
state_of(PyObject *handle)
{
    return state_of_type(Py_TYPE(handle), handle_dealloc);
}

static PyObject *
handle_create_lock(PyObject *self, PyObject *unused)
{
    const struct state *state = state_of(self);
    PyObject **fields = ((struct txn_handle *)self)->fields;
    PyObject *lock = threading_call(state, NAME_RLock);
    PyObject *acquire = lock != NULL ? PyObject_GetAttr(lock, state->names[NAME_acquire]) : NULL;
    PyObject *release = acquire != NULL ? PyObject_GetAttr(lock, state->names[NAME_release]) : NULL;

    (void)unused;
    if (release == NULL) {
        Py_XDECREF(acquire);
        Py_XDECREF(lock);
        return NULL;
    }
    reference_set(&fields[LOCK], lock);
    reference_set(&fields[ACQUIRE], acquire);
    reference_set(&fields[RELEASE], release);
    return NONE;
}

static size_t pointer_offset = offsetof(struct txn_handle, pointer);

/* `args` is (db, write). */
static int
handle_init(PyObject *self, PyObject *args, PyObject *keywords)
{
    const struct state *state = state_of(self);
    struct txn_handle *handle = (struct txn_handle *)self;
    PyObject *db, *write;

    (void)keywords;
    if (!PyArg_UnpackTuple(args, "TxnHandle", 2, 2, &db, &write) ||
        !succeeded(handle_create_lock(self, NULL)))
        return -1;
    reference_set(&handle->fields[DB], Py_NewRef(db));
    reference_set(&handle->fields[WRITE], Py_NewRef(write));
    reference_set(&handle->fields[BUSY], Py_NewRef(state->zero));
    reference_set(&handle->fields[IS_TAKEN], Py_NewRef(Py_False));
    handle->changes_at_end = -1;
    PyObject *pointer = PyObject_CallNoArgs(state->imports[IMPORT_c_void_p]);
    const int result = pointer != NULL ? pointer_set(self, pointer, &pointer_offset) : -1;

    Py_XDECREF(pointer);
    return result;
}

/* Add the handle to its database's transactions, or remove it. */
static bool
listing_change(const struct guard *guard, int (*change)(PyObject *set, PyObject *item))
{
    const struct state *state = guard->state;
    PyObject *set = PyObject_GetAttr(guard->handle->fields[DB], state->names[NAME_transactions]);
    const bool ok = set != NULL && change(set, (PyObject *)guard->handle) >= 0;

    Py_XDECREF(set);
    return ok;
}

/* *db_out is NULL if the database is closed, or is being closed. */
static bool
db_read(const struct guard *guard, kiln_db **db_out)
{
    PyObject *const *names = guard->state->names, *db = guard->handle->fields[DB];
    PyObject *closing = PyObject_GetAttr(db, names[NAME_closing]);
    PyObject *pointer = closing != NULL ? PyObject_GetAttr(db, names[NAME_pointer]) : NULL;
    const bool ok = pointer != NULL && pointer_read(pointer, (void *)db_out);

    if (closing != Py_False)
        *db_out = NULL;
    Py_XDECREF(closing);
    Py_XDECREF(pointer);
    return ok;
}

/* The handle is listed and busy before the library is called, so a close waits for it. */
static bool
txn_begin(struct guard *guard, PyObject *thread, const kiln_txn_options *options)
{
    struct txn_handle *handle = guard->handle;
    kiln_txn *txn = NULL;
    kiln_db *db;

    if (!db_read(guard, &db))
        return false;
    if (db == NULL)
        return refuse(guard->state, handle->fields[DB]);
    if (!listing_change(guard, PySet_Add))
        return false;
    reference_set(&handle->fields[BUSY], Py_NewRef(thread));
    PyThreadState *saved = PyEval_SaveThread();
    const kiln_status status = lib.kiln_txn_begin_with(db, options, &txn);

    PyEval_RestoreThread(saved);
    (void)pointer_exchange(&handle->pointer, txn);
    reference_set(&handle->fields[BUSY], Py_NewRef(guard->state->zero));
    return status_check(guard->state, status);
}

/* `args` is (kind, durability, timeout_ms).  After an error the caller ends the handle. */
static PyObject *
handle_begin(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kiln_txn_options options = {.size = sizeof(options)};
    struct guard guard;

    if (!arguments_check("begin", count, 3, 3))
        return NULL;
    options.kind = (typeof(options.kind))PyLong_AsLong(args[0]);
    options.durability = (kiln_durability)PyLong_AsLong(args[1]);
    options.timeout_ms = (uint32_t)PyLong_AsUnsignedLong(args[2]);
    if (PyErr_Occurred() != NULL)
        return NULL;
    PyObject *thread = guard_lock(&guard, state_of(self), Py_NewRef(self));
    const bool ok = thread != NULL && txn_begin(&guard, thread, &options);

    Py_XDECREF(thread);
    return guard_leave(&guard, ok ? NONE : NULL);
}

static bool
is_filled(PyObject *set)
{
    return set != NULL && PySet_Size(set) > 0;
}

/* Abort what `last` has left open.  An earlier exception gives way only to a later one. */
static PyObject *
txn_release(struct guard *guard, PyObject *result)
{
    struct txn_handle *handle = guard->handle;
    kiln_txn *txn = pointer_exchange(&handle->pointer, NULL);
    PyObject *error = exception_take();

    if (txn != NULL) {
        PyThreadState *saved = handle->fields[WRITE] == Py_False ? NULL : PyEval_SaveThread();

        lib.kiln_txn_abort(txn);
        if (saved != NULL)
            PyEval_RestoreThread(saved);
    }
    lib.kiln_record_free(handle->record);
    handle->record = NULL;
    const bool has_more = is_filled(handle->fields[CHILDREN]) || handle->fields[WRITE] != Py_False;

    if ((has_more && !succeeded(CALL_METHOD(guard->state, handle, tidy, NULL))) ||
        !listing_change(guard, PySet_Discard)) {
        Py_CLEAR(result);
        Py_CLEAR(error);
    }
    exception_raise(error);
    return result;
}

static PyObject *
txn_end(struct guard *guard, PyObject *last)
{
    struct txn_handle *handle = guard->handle;

    if (is_filled(handle->fields[LEASES]) &&
        !succeeded(CALL_METHOD(guard->state, handle, end_leases, NULL)))
        return NULL; /* the transaction stays open */
    if (pointer_value(&handle->pointer) != NULL)
        handle->changes_at_end = handle->changes;
    handle->changes++;
    return txn_release(guard, last != Py_None ? PyObject_CallNoArgs(last) : NONE);
}

/* `args` is (), or a function that commits or rolls back, or None. */
static PyObject *
handle_end(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    struct guard guard;
    PyObject *thread = guard_lock(&guard, state_of(self), Py_NewRef(self)), *result = NULL;

    if (thread == NULL)
        return guard_leave(&guard, NULL);
    PyObject **fields = guard.handle->fields;

    if (fields[BUSY] != guard.state->zero) {
        Py_DECREF(thread);
        (void)refuse(guard.state, self);
        return guard_leave(&guard, NULL);
    }
    reference_set(&fields[BUSY], thread);
    result = txn_end(&guard, count > 0 ? args[0] : Py_None);
    reference_set(&fields[BUSY], Py_NewRef(guard.state->zero));
    return guard_leave(&guard, result);
}

static PyObject *
handle_check(PyObject *self, PyObject *unused)
{
    struct guard guard;

    (void)unused;
    return guard_leave(&guard,
                       guard_enter(&guard, state_of(self), Py_NewRef(self), false) ? NONE : NULL);
}

enum definition { COLLECTION, CONTAINER };

/* `args` is (name, create).  Returns the number. */
static PyObject *
definition_open(PyObject *self, enum definition kind, PyObject *const *args, Py_ssize_t count)
{
    const struct state *state = state_of(self);
    const int creates = arguments_check("open", count, 2, 2) ? PyObject_IsTrue(args[1]) : -1;
    PyObject *encoded = NULL, *result = NULL;
    const char *name = NULL;
    struct guard guard;
    uint32_t number = 0;
    kiln_status status;

    if (creates < 0)
        return NULL;
    if (guard_enter(&guard, state, Py_NewRef(self), false))
        encoded = name_encode(state, args[0], &name);
    if (encoded != NULL) {
        PyThreadState *saved = PyEval_SaveThread();

        if (kind == COLLECTION)
            status = lib.kiln_coll_open(guard.txn, name, creates ? KILN_COLL_CREATE : 0, &number);
        else if (creates)
            status = lib.kiln_container_define(guard.txn, name, &number);
        else
            status = lib.kiln_container_find(guard.txn, name, &number);
        PyEval_RestoreThread(saved);
        result = status_check(state, status) ? PyLong_FromUnsignedLong(number) : NULL;
    }
    Py_XDECREF(encoded);
    return guard_leave(&guard, result);
}

static PyObject *
handle_collection(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return definition_open(self, COLLECTION, args, count);
}

static PyObject *
handle_container(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return definition_open(self, CONTAINER, args, count);
}

/* ---- the type -------------------------------------------------------------------------------- */

/* `closure` points to the field's number. */
static PyObject *
lazy_get(PyObject *self, void *closure)
{
    const enum field field = *(const enum field *)closure;
    PyObject **place = &((struct txn_handle *)self)->fields[field], *empty;

    if (*place != NULL)
        return Py_NewRef(*place);
    switch (field) {
    case CHILDREN:
    case LEASES: empty = PySet_New(NULL); break;
    case DROPPED: empty = PyList_New(0); break;
    default: empty = PyDict_New(); break;
    }
    if (empty == NULL)
        return NULL;
    if (*place == NULL) /* the allocation may have run a finalizer */
        *place = Py_NewRef(empty);
    Py_DECREF(empty);
    return Py_NewRef(*place);
}

static int
handle_traverse(PyObject *self, visitproc visit, void *arg)
{
    for (size_t i = 0; i < FIELD_COUNT; i++)
        Py_VISIT(((struct txn_handle *)self)->fields[i]);
    Py_VISIT(Py_TYPE(self));
    return 0;
}

static void
handle_dealloc(PyObject *self)
{
    struct txn_handle *handle = (struct txn_handle *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    PyObject_GC_UnTrack(self);
    for (size_t i = 0; i < FIELD_COUNT; i++)
        Py_CLEAR(handle->fields[i]);
    Py_XDECREF(handle->pointer.object);
    lib.kiln_record_free(handle->record);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

#define FIELD(name, field, flags)                                                                  \
    {                                                                                              \
        name, T_OBJECT_EX, offsetof(struct txn_handle, fields[field]), flags, NULL                 \
    }

static PyMemberDef members[] = {
    FIELD("db", DB, READONLY),
    FIELD("write", WRITE, READONLY),
    FIELD("lock", LOCK, READONLY),
    FIELD("acquire", ACQUIRE, READONLY),
    FIELD("release", RELEASE, READONLY),
    FIELD("busy", BUSY, 0),
    FIELD("is_taken", IS_TAKEN, 0),
    {"changes", T_LONGLONG, offsetof(struct txn_handle, changes), 0, NULL},
    {"changes_at_end", T_LONGLONG, offsetof(struct txn_handle, changes_at_end), READONLY, NULL},
    {NULL, 0, 0, 0, NULL},
};

static enum field lazy_fields[] = {CHILDREN, LEASES, DROPPED, LOOPS, SCANS};

static PyGetSetDef properties[] = {
    {"pointer", pointer_get, NULL, NULL, &pointer_offset},
    {"children", lazy_get, NULL, NULL, &lazy_fields[0]},
    {"leases", lazy_get, NULL, NULL, &lazy_fields[1]},
    {"dropped", lazy_get, NULL, NULL, &lazy_fields[2]},
    {"loops", lazy_get, NULL, NULL, &lazy_fields[3]},
    {"scans", lazy_get, NULL, NULL, &lazy_fields[4]},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyMethodDef methods[] = {
    {"create_lock", handle_create_lock, METH_NOARGS, NULL},
    {"begin", METHOD(handle_begin), METH_FASTCALL, NULL},
    {"end", METHOD(handle_end), METH_FASTCALL, NULL},
    {"check", handle_check, METH_NOARGS, NULL},
    {"collection", METHOD(handle_collection), METH_FASTCALL, NULL},
    {"container", METHOD(handle_container), METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot slots[] = {
    {Py_tp_init, (void *)handle_init},
    {Py_tp_getset, properties},
    {Py_tp_members, members},
    {Py_tp_methods, methods},
    {Py_tp_traverse, (void *)handle_traverse},
    {Py_tp_dealloc, (void *)handle_dealloc},
    {0, NULL},
};

PyType_Spec txn_fields_spec = {
    .name = "kiln._accelerator.TxnFields",
    .basicsize = sizeof(struct txn_handle),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = slots,
};
