/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A collection's operations on a single key, and its cursors.
 *
 * Each operation on a key is equivalent to a private method of Collection, its "fallback".  The
 * function handles only the common case: the key and the value are bytes, and the transaction is
 * usable.  It passes any other call to the fallback.  It passes any status other than KILN_OK to a
 * second method, the "handler".  So all conversions and error messages are in Python.
 *
 * call_guarded() and call_locked() mirror _guard() in kiln/_handles.py, on the same lock and
 * attributes.  Change them together.
 */
#include "accelerator.h"

enum operation { PUT, GET, DELETE, FIND, MOVE };

/* As in kiln/_collections.py.  The odd ones move towards smaller keys. */
enum move { FIRST, LAST, NEXT, PREV, SEEK, SEEK_BEFORE, MOVE_COUNT };

static const struct {
    enum name fallback, handler;
    bool writes;
} operations[] = {
    [PUT] = {NAME__put, NAME__check, true},       [GET] = {NAME__lookup, NAME__get_failed, false},
    [DELETE] = {NAME__discard, NAME__has, true},  [FIND] = {NAME__contains, NAME__has, false},
    [MOVE] = {NAME__refuse, NAME__arrive, false},
};

/* A method finds the module's state through this attribute, so it cannot be part of that state. */
static PyObject *child_name;

/*
 * TxnFields, the base class of TxnHandle.  It stores the attributes that every call needs, because
 * looking them up by name takes longer than a put.  Python code uses them as it does any attribute.
 */
enum field { ACQUIRE, RELEASE, BUSY, IS_TAKEN, CHANGES, FIELD_COUNT };

/* A ctypes pointer, and where it keeps its value.  That place is fixed for the object's life. */
struct pointer {
    PyObject *object; /* NULL until it is set */
    const void *address;
};

struct txn_fields {
    PyObject base;
    PyObject *fields[FIELD_COUNT];
    struct pointer pointer;
};

/* CursorFields, the base class of a cursor's handle. */
struct place {
    PyObject base;
    PyObject *handle;
    struct pointer pointer;
    PyObject *key; /* the one that the last move has returned; None at an end */
    char is_reverse;
};

struct call {
    const struct state *state;
    enum operation operation;
    enum move move;
    PyObject *collection;          /* borrowed; for MOVE it is the place */
    PyObject *key, *value, *flags; /* borrowed; only PUT has the last two */
    PyObject *thread;              /* owned: the caller's id */
    PyObject **fields;             /* those of the collection's TxnHandle */
    const struct pointer *pointer; /* likewise */
    kiln_txn *txn;                 /* NULL unless this call has set `busy` */
};

static void *
pointer_value(const struct pointer *pointer)
{
    void *value = NULL;

    if (pointer->object != NULL)
        memcpy(&value, pointer->address, sizeof(value));
    return value;
}

/* The attribute `pointer` of both types.  `offset` points to that of its struct pointer. */
static PyObject *
pointer_get(PyObject *self, void *offset)
{
    PyObject *object = ((struct pointer *)((char *)self + *(size_t *)offset))->object;

    return object != NULL ? Py_NewRef(object) : PyErr_Format(PyExc_AttributeError, "pointer");
}

static int
pointer_set(PyObject *self, PyObject *object, void *offset)
{
    struct pointer *pointer = (struct pointer *)((char *)self + *(size_t *)offset);
    Py_buffer view;
    void *value;

    if (object == NULL)
        object = Py_None; /* a deletion, which fails below */
    if (!pointer_read(object, &value) || PyObject_GetBuffer(object, &view, PyBUF_SIMPLE) != 0)
        return -1;
    pointer->address = view.buf;
    PyBuffer_Release(&view);
    reference_set(&pointer->object, Py_NewRef(object));
    return 0;
}

static bool
uint32_read(PyObject *object, uint32_t *number_out)
{
    *number_out = (uint32_t)PyLong_AsUnsignedLongMask(object);
    return *number_out != UINT32_MAX || PyErr_Occurred() == NULL;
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

/* threading.get_ident is looked up each time, because gevent replaces it. */
static PyObject *
thread_id(const struct state *state)
{
    PyObject *globals = PyModule_GetDict(state->threading);
    PyObject *function = Py_XNewRef(PyDict_GetItemWithError(globals, state->names[NAME_get_ident]));
    PyObject *id = function != NULL ? function_call(state, function)
                                    : CALL_METHOD(state, state->threading, get_ident, NULL);
    Py_XDECREF(function);
    return id;
}

/* Return the fields of a TxnHandle.  They are borrowed from it, and none is NULL. */
static PyObject **
fields_of(const struct state *state, PyObject *handle)
{
    bool ok = PyObject_TypeCheck(handle, (PyTypeObject *)state->types[TYPE_TXN_FIELDS]);
    for (size_t i = 0; ok && i < FIELD_COUNT; i++)
        ok = ((struct txn_fields *)handle)->fields[i] != NULL;
    if (ok)
        return ((struct txn_fields *)handle)->fields;
    PyErr_SetString(PyExc_TypeError, "expected an initialized TxnHandle");
    return NULL;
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
        status = lib.kiln_put(call->txn, coll, key, key_size, value, value_size, flags);
    else if (call->operation == GET)
        status = lib.kiln_get(call->txn, coll, key, key_size, &found);
    else if (call->operation == DELETE)
        status = lib.kiln_delete(call->txn, coll, key, key_size);
    else
        status = lib.kiln_value_size(call->txn, coll, key, key_size, &size);
    PyEval_RestoreThread(saved);

    if (status != KILN_OK)
        return call_handler(call, status);
    assert(found.data != NULL || found.size == 0);
    if (call->operation == GET)
        return PyBytes_FromStringAndSize(found.data, (Py_ssize_t)found.size);
    return Py_NewRef(call->operation == PUT ? Py_None : Py_True);
}

static PyObject *
pair_new(PyObject *key, PyObject *value)
{
    PyObject *pair = key != NULL && value != NULL ? PyTuple_New(2) : NULL;

    if (pair == NULL) {
        Py_XDECREF(key);
        Py_XDECREF(value);
        return NULL;
    }
    (void)PyTuple_SetItem(pair, 0, key);
    (void)PyTuple_SetItem(pair, 1, value);
    return pair;
}

static PyObject *
bytes_new(const void *data, size_t size)
{
    return PyBytes_FromStringAndSize(data, (Py_ssize_t)size);
}

static kiln_status
cursor_move(kiln_cursor *cursor, enum move move, const char *key, size_t key_size)
{
    switch (move) {
    case FIRST: return lib.kiln_cursor_first(cursor);
    case LAST: return lib.kiln_cursor_last(cursor);
    case NEXT: return lib.kiln_cursor_next(cursor);
    case PREV: return lib.kiln_cursor_prev(cursor);
    case SEEK: return lib.kiln_cursor_seek(cursor, key, key_size);
    default: return lib.kiln_cursor_seek_before(cursor, key, key_size);
    }
}

/* The handler deals with an end, with a value that is too large to borrow, and with the first
 * move after an end, which registers the place with its transaction. */
static PyObject *
call_cursor(const struct call *call)
{
    struct place *place = (struct place *)call->collection;
    kiln_slice key = {0}, value = {0};
    kiln_cursor *cursor = pointer_value(&place->pointer);
    Py_ssize_t size = 0;
    char *sought = NULL;

    if (call->key != NULL && PyBytes_AsStringAndSize(call->key, &sought, &size) != 0)
        return NULL;
    if (cursor == NULL)
        return call_handler(call, KILN_STATE);
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status = cursor_move(cursor, call->move, sought, (size_t)size);
    bool has_item = status == KILN_OK && lib.kiln_cursor_item(cursor, &key, &value) == KILN_OK;
    PyEval_RestoreThread(saved);

    place->is_reverse = (char)(call->move % 2);
    if (!has_item || place->key == Py_None)
        return call_handler(call, status);
    PyObject *pair = pair_new(bytes_new(key.data, key.size), bytes_new(value.data, value.size));
    if (pair != NULL)
        reference_set(&place->key, Py_NewRef(PyTuple_GetItem(pair, 0)));
    return pair;
}

/* No Python code runs between the check of the transaction and the setting of `busy`. */
static PyObject *
call_locked(struct call *call)
{
    PyObject **fields = call->fields;
    bool is_free = fields[BUSY] == call->state->zero && fields[IS_TAKEN] == Py_False;
    call->txn = is_free ? pointer_value(call->pointer) : NULL;
    if (call->txn == NULL)
        return call_fallback(call); /* raises StateError; the lock is reentrant */
    reference_set(&fields[BUSY], Py_NewRef(call->thread));
    if (operations[call->operation].writes) {
        PyObject *changes = PyNumber_Add(fields[CHANGES], call->state->one);
        if (changes == NULL)
            return NULL;
        reference_set(&fields[CHANGES], changes);
    }
    PyObject *result = call->operation == MOVE ? call_cursor(call) : call_engine(call);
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
    if (!succeeded(function_call(state, acquire)))
        return NULL;
    PyObject *result = call_locked(call);
    PyObject *type = NULL, *error = NULL, *traceback = NULL;
    if (result == NULL)
        PyErr_Fetch(&type, &error, &traceback);
    if (call->txn != NULL)
        reference_set(&call->fields[BUSY], Py_NewRef(state->zero));
    if (!succeeded(function_call(state, release))) {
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

/* `handle` is moved, and is NULL after an error. */
static PyObject *
call_with(struct call *call, PyObject *handle)
{
    PyObject *result = NULL;

    call->fields = handle != NULL ? fields_of(call->state, handle) : NULL;
    call->thread = call->fields != NULL ? thread_id(call->state) : NULL;
    if (call->thread != NULL) {
        call->pointer = &((struct txn_fields *)handle)->pointer;
        /* A fork in a signal handler replaces these fields during the call. */
        PyObject *acquire = Py_NewRef(call->fields[ACQUIRE]);
        PyObject *release = Py_NewRef(call->fields[RELEASE]);
        result = call_guarded(call, acquire, release);
        Py_DECREF(acquire);
        Py_DECREF(release);
    }
    Py_XDECREF(call->thread);
    Py_XDECREF(handle);
    return result;
}

/* `args` is (collection, key), and for PUT (collection, key, value, flags). */
static PyObject *
call_run(PyObject *module, enum operation operation, PyObject *const *args, Py_ssize_t count)
{
    const struct state *state = PyModule_GetState(module);
    assert(lib.kiln_put != NULL); /* bind_engine() has succeeded */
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
    return call_with(&call, PyObject_GetAttr(call.collection, state->names[NAME__handle]));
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

static void place_dealloc(PyObject *self);

/* `self` is a Cursor of kiln/_collections.py.  `key` may be NULL. */
static PyObject *
cursor_call(PyObject *self, enum move move, PyObject *key)
{
    PyObject *child = PyObject_GetAttr(self, child_name), *result = NULL;
    const struct place *place = (struct place *)child;
    const struct state *state = child != NULL ? state_of_type(Py_TYPE(child), place_dealloc) : NULL;

    if (state != NULL && place->handle != NULL) {
        struct call call = {
            .state = state, .operation = MOVE, .move = move, .collection = child, .key = key};
        result = call_with(&call, Py_NewRef(place->handle));
    } else if (child != NULL) {
        result = PyObject_CallMethod(self, "_closed", NULL);
    }
    Py_XDECREF(child);
    return result;
}

static PyObject *
cursor_forward(PyObject *self, PyObject *unused)
{
    (void)unused;
    return cursor_call(self, NEXT, NULL);
}

static PyObject *
cursor_backward(PyObject *self, PyObject *unused)
{
    (void)unused;
    return cursor_call(self, PREV, NULL);
}

/* `args` is (move), and for a seek (move, key). */
static PyObject *
cursor_go(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    long move = arguments_check("_move", count, 1, 2) ? PyLong_AsLong(args[0]) : -1;

    if (move < 0 || move >= MOVE_COUNT)
        return PyErr_Format(PyExc_TypeError, "expected a move, and a key for a seek");
    return cursor_call(self, (enum move)move, count == 2 ? args[1] : NULL);
}

static PyObject *
accelerator_cursor_methods(PyObject *module, PyObject *type)
{
    static PyMethodDef methods[] = {
        {"next", cursor_forward, METH_NOARGS, "next($self)\n--\n\nTo the following pair."},
        {"prev", cursor_backward, METH_NOARGS, "prev($self)\n--\n\nTo the preceding pair."},
        {"_move", METHOD(cursor_go), METH_FASTCALL, NULL},
        {NULL, NULL, 0, NULL},
    };

    (void)module;
    if (child_name == NULL)
        child_name = PyUnicode_InternFromString("_child");
    return child_name != NULL ? methods_add(type, methods) : NULL;
}

/* Take a filled kiln_entries, and return its pairs, or its keys if it has KILN_ENTRIES_KEYS. */
static PyObject *
accelerator_entries(PyObject *module, PyObject *pointer)
{
    const kiln_entries *entries;

    (void)module;
    if (!pointer_read(pointer, &entries))
        return NULL;
    const char *bytes = entries->bytes;
    PyObject *list = PyList_New((Py_ssize_t)entries->count);
    for (size_t i = 0; list != NULL && i < entries->count; i++) {
        const size_t *at = &entries->offsets[2 * i];
        PyObject *item = bytes_new(bytes + at[0], at[1] - at[0]);
        if ((entries->flags & KILN_ENTRIES_KEYS) == 0)
            item = pair_new(item, bytes_new(bytes + at[1], at[2] - at[1]));
        if (item == NULL || PyList_SetItem(list, (Py_ssize_t)i, item) != 0)
            reference_set(&list, NULL);
    }
    return list;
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
    Py_XDECREF(((struct txn_fields *)self)->pointer.object);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

static PyMemberDef txn_fields_members[] = {
    {"acquire", T_OBJECT_EX, offsetof(struct txn_fields, fields[ACQUIRE]), 0, NULL},
    {"release", T_OBJECT_EX, offsetof(struct txn_fields, fields[RELEASE]), 0, NULL},
    {"busy", T_OBJECT_EX, offsetof(struct txn_fields, fields[BUSY]), 0, NULL},
    {"is_taken", T_OBJECT_EX, offsetof(struct txn_fields, fields[IS_TAKEN]), 0, NULL},
    {"changes", T_OBJECT_EX, offsetof(struct txn_fields, fields[CHANGES]), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static size_t txn_fields_pointer_offset = offsetof(struct txn_fields, pointer);

static PyGetSetDef txn_fields_properties[] = {
    {"pointer", pointer_get, pointer_set, NULL, &txn_fields_pointer_offset},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyType_Slot txn_fields_slots[] = {
    {Py_tp_getset, txn_fields_properties},
    {Py_tp_members, txn_fields_members},
    {Py_tp_traverse, (void *)txn_fields_traverse},
    {Py_tp_dealloc, (void *)txn_fields_dealloc},
    {0, NULL},
};

PyType_Spec txn_fields_spec = {
    .name = "kiln._accelerator.TxnFields",
    .basicsize = sizeof(struct txn_fields),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = txn_fields_slots,
};

static int
place_traverse(PyObject *self, visitproc visit, void *arg)
{
    Py_VISIT(((struct place *)self)->handle);
    Py_VISIT(Py_TYPE(self));
    return 0;
}

static void
place_dealloc(PyObject *self)
{
    struct place *place = (struct place *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    PyObject_GC_UnTrack(self);
    Py_XDECREF(place->handle);
    Py_XDECREF(place->key);
    Py_XDECREF(place->pointer.object);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

static PyMemberDef place_members[] = {
    {"_handle", T_OBJECT_EX, offsetof(struct place, handle), 0, NULL},
    {"key", T_OBJECT_EX, offsetof(struct place, key), 0, NULL},
    {"is_reverse", T_BOOL, offsetof(struct place, is_reverse), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static size_t place_pointer_offset = offsetof(struct place, pointer);

static PyGetSetDef place_properties[] = {
    {"pointer", pointer_get, pointer_set, NULL, &place_pointer_offset},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyType_Slot place_slots[] = {
    {Py_tp_getset, place_properties},
    {Py_tp_members, place_members},
    {Py_tp_traverse, (void *)place_traverse},
    {Py_tp_dealloc, (void *)place_dealloc},
    {0, NULL},
};

PyType_Spec place_spec = {
    .name = "kiln._accelerator.CursorFields",
    .basicsize = sizeof(struct place),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = place_slots,
};

PyMethodDef key_functions[] = {
    {"_put", METHOD(accelerator_put), METH_FASTCALL, NULL},
    {"_lookup", METHOD(accelerator_lookup), METH_FASTCALL, NULL},
    {"_discard", METHOD(accelerator_discard), METH_FASTCALL, NULL},
    {"_contains", METHOD(accelerator_contains), METH_FASTCALL, NULL},
    {"cursor_methods", accelerator_cursor_methods, METH_O, NULL},
    {"entries", accelerator_entries, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
