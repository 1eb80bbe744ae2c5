/* SPDX-License-Identifier: Apache-2.0 */
/* TxnFields, the base class of TxnHandle: its guard, and the begin and the end of a transaction. */
#include "accelerator_txn.h"

/* Those from LOCK on are created at their first use, because most transactions need none. */
enum field {
    DB,
    WRITE,
    BUSY,
    IS_TAKEN,
    HOLDER, /* the thread that is in a call without the lock, or NULL */
    LOCK,
    ACQUIRE,
    RELEASE,
    CHILDREN,
    LEASES,
    DROPPED,
    LOOPS,
    SCANS,
    FIELD_COUNT
};

struct txn_handle {
    PyObject base;
    const struct state *state;
    PyObject *fields[FIELD_COUNT];
    struct pointer pointer;
    kiln_txn *txn; /* where `pointer` keeps its value until Python asks for the ctypes object */
    long long changes, changes_at_end;
    kiln_record *record; /* or NULL */
};

static void handle_dealloc(PyObject *self);

/* ---- helpers --------------------------------------------------------------------------------- */

void *
pointer_value(const struct pointer *pointer)
{
    void *value = NULL;

    if (pointer->address != NULL)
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

bool
handle_is_valid(const struct state *state, PyObject *object)
{
    if (PyObject_TypeCheck(object, (PyTypeObject *)state->types[TYPE_TXN_FIELDS]))
        return true;
    PyErr_SetString(PyExc_TypeError, "expected a TxnHandle");
    return false;
}

bool
handle_is_open(PyObject *handle)
{
    return pointer_value(&((struct txn_handle *)handle)->pointer) != NULL;
}

bool
handle_writes(PyObject *handle)
{
    return ((struct txn_handle *)handle)->fields[WRITE] != Py_False;
}

/* ---- the guard ------------------------------------------------------------------------------- */

/* Any step may switch threads, so another one may have created a lock meanwhile. */
static bool
lock_create(struct txn_handle *handle)
{
    const struct state *state = handle->state;
    PyObject *lock = threading_call(state, NAME_RLock);
    PyObject *acquire = lock != NULL ? PyObject_GetAttr(lock, state->names[NAME_acquire]) : NULL;
    PyObject *release = acquire != NULL ? PyObject_GetAttr(lock, state->names[NAME_release]) : NULL;

    if (release != NULL && handle->fields[LOCK] == NULL) {
        handle->fields[LOCK] = Py_NewRef(lock);
        handle->fields[ACQUIRE] = Py_NewRef(acquire);
        handle->fields[RELEASE] = Py_NewRef(release);
    }
    Py_XDECREF(lock);
    Py_XDECREF(acquire);
    return succeeded(release);
}

/* Create the lock, and wait for another thread's call that began without it.  A fork in a signal
 * handler drops the lock again. */
static bool
lock_prepare(struct txn_handle *handle, PyObject *thread)
{
    PyObject **fields = handle->fields;
    bool ok = true;

    while (ok) {
        if (fields[LOCK] == NULL)
            ok = lock_create(handle);
        else if (fields[HOLDER] == NULL || PyObject_RichCompareBool(fields[HOLDER], thread, Py_EQ))
            return true;
        else
            ok = succeeded(CALL_METHOD(handle->state, handle, pause, NULL));
    }
    return false;
}

static bool
lock_acquire(struct guard *guard, PyObject *thread)
{
    PyObject **fields = guard->handle->fields;

    if (!lock_prepare(guard->handle, thread))
        return false;
    PyObject *acquire = Py_NewRef(fields[ACQUIRE]), *release = Py_NewRef(fields[RELEASE]);

    if (succeeded(function_call(guard->state, acquire)))
        guard->release = Py_NewRef(release);
    Py_DECREF(acquire);
    Py_DECREF(release);
    return guard->release != NULL;
}

/* Keep other threads out of the handle.  Returns the id of this one. */
static PyObject *
guard_lock(struct guard *guard, const struct state *state, PyObject *object)
{
    struct txn_handle *handle = (struct txn_handle *)object;

    *guard = (struct guard){.state = state};
    if (object == NULL)
        return NULL;
    if (!handle_is_valid(state, object)) {
        Py_DECREF(object);
        return NULL;
    }
    guard->handle = handle;
    PyObject *thread = threading_call(state, NAME_get_ident);

    if (thread == NULL)
        return NULL;
    guard->is_holder = handle->fields[LOCK] == NULL && handle->fields[HOLDER] == NULL;
    if (guard->is_holder)
        handle->fields[HOLDER] = Py_NewRef(thread);
    else if (!lock_acquire(guard, thread))
        Py_CLEAR(thread);
    return thread;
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
    if (guard->is_holder)
        Py_CLEAR(guard->handle->fields[HOLDER]);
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
    return ((struct txn_handle *)handle)->state;
}

static PyObject *
handle_forget_lock(PyObject *self, PyObject *unused)
{
    (void)unused;
    for (enum field field = HOLDER; field <= RELEASE; field++)
        Py_CLEAR(((struct txn_handle *)self)->fields[field]);
    return NONE;
}

static void
handle_fill(struct txn_handle *handle, const struct state *state, PyObject *db, PyObject *write)
{
    handle->state = state;
    handle->fields[DB] = Py_NewRef(db);
    handle->fields[WRITE] = Py_NewRef(write);
    handle->fields[BUSY] = Py_NewRef(state->zero);
    handle->fields[IS_TAKEN] = Py_NewRef(Py_False);
    handle->pointer.address = (void *)&handle->txn;
    handle->changes_at_end = -1;
}

static PyObject *
handle_create(PyTypeObject *type, PyObject *db, PyObject *write)
{
    const struct state *state = state_of_type(type, handle_dealloc);

    if (state == NULL)
        return PyErr_Format(PyExc_TypeError, "expected a subclass of TxnFields");
    PyObject *handle = PyType_GenericAlloc(type, 0);

    if (handle != NULL)
        handle_fill((struct txn_handle *)handle, state, db, write);
    return handle;
}

/* `args` is (db, write). */
static PyObject *
handle_new(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    PyObject *db, *write;

    (void)keywords;
    if (!PyArg_UnpackTuple(args, "TxnHandle", 2, 2, &db, &write))
        return NULL;
    return handle_create(type, db, write);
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

static bool
handle_start(PyObject *self, const kiln_txn_options *options)
{
    struct guard guard;
    PyObject *thread = guard_lock(&guard, state_of(self), Py_NewRef(self));
    const bool ok = thread != NULL && txn_begin(&guard, thread, options);

    Py_XDECREF(thread);
    return succeeded(guard_leave(&guard, ok ? NONE : NULL));
}

PyObject *
handle_reader_new(PyTypeObject *type, PyObject *db)
{
    const kiln_txn_options options = {.size = sizeof(options), .kind = KILN_READ};
    PyObject *handle = handle_create(type, db, Py_False);

    if (handle == NULL || handle_start(handle, &options))
        return handle;
    handle_abandon(handle);
    return NULL;
}

/* `args` is (kind, durability, timeout_ms).  After an error the caller ends the handle. */
static PyObject *
handle_begin(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kiln_txn_options options = {.size = sizeof(options)};

    if (!arguments_check("begin", count, 3, 3))
        return NULL;
    options.kind = (typeof(options.kind))PyLong_AsLong(args[0]);
    options.durability = (kiln_durability)PyLong_AsLong(args[1]);
    options.timeout_ms = (uint32_t)PyLong_AsUnsignedLong(args[2]);
    if (PyErr_Occurred() != NULL)
        return NULL;
    return handle_start(self, &options) ? NONE : NULL;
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

    bool is_tidy = !has_more || succeeded(CALL_METHOD(guard->state, handle, tidy, NULL));

    if (!is_tidy) { /* a signal's handler may have raised it */
        Py_CLEAR(result);
        reference_set(&error, exception_take());
        is_tidy = succeeded(CALL_METHOD(guard->state, handle, tidy, NULL));
    }
    if (!is_tidy || !listing_change(guard, PySet_Discard)) {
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

PyObject *
handle_finish(const struct state *state, PyObject *self, PyObject *last)
{
    struct guard guard;
    PyObject *thread = guard_lock(&guard, state, Py_NewRef(self)), *result = NULL;

    if (thread == NULL)
        return guard_leave(&guard, NULL);
    PyObject **fields = guard.handle->fields;

    if (fields[BUSY] != guard.state->zero) {
        Py_DECREF(thread);
        (void)refuse(guard.state, self);
        return guard_leave(&guard, NULL);
    }
    reference_set(&fields[BUSY], thread);
    result = txn_end(&guard, last);
    reference_set(&fields[BUSY], Py_NewRef(guard.state->zero));
    return guard_leave(&guard, result);
}

void
handle_abandon(PyObject *handle)
{
    PyObject *error = exception_take();

    if (succeeded(handle_finish(state_of(handle), handle, Py_None)))
        exception_raise(error);
    else
        Py_XDECREF(error);
    Py_DECREF(handle);
}

/* `args` is (writes, function, arguments, keywords). */
static PyObject *
handle_run(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    struct guard guard;

    if (!arguments_check("run", count, 4, 4))
        return NULL;
    if (!PyTuple_Check(args[2]) || !PyDict_Check(args[3]))
        return PyErr_Format(PyExc_TypeError, "expected a tuple and a dict");
    if (!guard_enter(&guard, state_of(self), Py_NewRef(self), args[0] == Py_True))
        return guard_leave(&guard, NULL);
    return guard_leave(&guard, PyObject_Call(args[1], args[2], args[3]));
}

/* `args` is (), or a function that commits or rolls back, or None. */
static PyObject *
handle_end(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return handle_finish(state_of(self), self, count > 0 ? args[0] : Py_None);
}

/* ---- the type -------------------------------------------------------------------------------- */

static PyObject *
lock_get(PyObject *self, void *unused)
{
    const struct state *state = state_of(self);
    struct txn_handle *handle = (struct txn_handle *)self;
    PyObject *thread = threading_call(state, NAME_get_ident);
    const bool ok = thread != NULL && lock_prepare(handle, thread);

    (void)unused;
    Py_XDECREF(thread);
    return ok ? Py_NewRef(handle->fields[LOCK]) : NULL;
}

static size_t pointer_offset = offsetof(struct txn_handle, pointer);

static PyObject *
txn_pointer_get(PyObject *self, void *offset)
{
    const struct state *state = state_of(self);
    struct txn_handle *handle = (struct txn_handle *)self;

    if (handle->pointer.object != NULL)
        return pointer_get(self, offset);
    PyObject *object = PyObject_CallNoArgs(state->imports[IMPORT_c_void_p]);
    bool ok = object != NULL;

    if (ok && handle->pointer.object == NULL) { /* the allocation may have run a finalizer */
        ok = pointer_set(self, object, offset) == 0;
        if (ok)
            (void)pointer_exchange(&handle->pointer, handle->txn);
    }
    Py_XDECREF(object);
    return ok ? pointer_get(self, offset) : NULL;
}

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
    FIELD("busy", BUSY, 0),
    FIELD("is_taken", IS_TAKEN, 0),
    {"changes", T_LONGLONG, offsetof(struct txn_handle, changes), 0, NULL},
    {"changes_at_end", T_LONGLONG, offsetof(struct txn_handle, changes_at_end), READONLY, NULL},
    {NULL, 0, 0, 0, NULL},
};

static enum field lazy_fields[] = {CHILDREN, LEASES, DROPPED, LOOPS, SCANS};

static PyGetSetDef properties[] = {
    {"pointer", txn_pointer_get, NULL, NULL, &pointer_offset},
    {"lock", lock_get, NULL, NULL, NULL},
    {"children", lazy_get, NULL, NULL, &lazy_fields[0]},
    {"leases", lazy_get, NULL, NULL, &lazy_fields[1]},
    {"dropped", lazy_get, NULL, NULL, &lazy_fields[2]},
    {"loops", lazy_get, NULL, NULL, &lazy_fields[3]},
    {"scans", lazy_get, NULL, NULL, &lazy_fields[4]},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyMethodDef methods[] = {
    {"forget_lock", handle_forget_lock, METH_NOARGS, NULL},
    {"begin", METHOD(handle_begin), METH_FASTCALL, NULL},
    {"run", METHOD(handle_run), METH_FASTCALL, NULL},
    {"end", METHOD(handle_end), METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static PyType_Slot slots[] = {
    {Py_tp_new, (void *)handle_new},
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
