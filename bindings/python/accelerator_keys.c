/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A collection's operations on a single key, and its cursors.
 *
 * A status other than KILN_OK goes to a method of the collection or the cursor, the "handler".
 */
#include "accelerator_txn.h"

enum operation { PUT, APPEND, SWAP, GET, DELETE, FIND, MOVE };

/* As in kiln/_collections.py.  The odd ones move towards smaller keys. */
enum move { FIRST, LAST, NEXT, PREV, SEEK, SEEK_BEFORE, MOVE_COUNT };

static const enum name handlers[] = {
    [GET] = NAME__get_failed, [DELETE] = NAME__has, [FIND] = NAME__has, [MOVE] = NAME__arrive};

/* A method finds the module's state through this attribute, so it cannot be part of that state. */
static PyObject *child_name;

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
    PyObject *collection; /* borrowed; for MOVE it is the place */
    PyObject *key;
    PyObject *value, *expected; /* bytes; or None for SWAP; or NULL */
    uint32_t flags;             /* of PUT */
    kiln_txn *txn;
};

static PyObject *
call_handler(const struct call *call, kiln_status status)
{
    PyObject *name = call->state->names[handlers[call->operation]];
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
    kiln_txn *txn = call->txn;
    kiln_slice key, value, expected;
    kiln_status status;
    uint64_t size = 0;
    uint32_t coll;

    assert(txn != NULL);
    if (!attribute_read(call->state, call->collection, NAME__coll, &coll) ||
        !slice_read(call->key, &key))
        return NULL;
    if (!slice_read(call->value, &value) || !slice_read(call->expected, &expected))
        return NULL;
    PyThreadState *saved = PyEval_SaveThread();

    switch (call->operation) {
    case PUT:
        status = lib.kiln_put(txn, coll, key.data, key.size, value.data, value.size, call->flags);
        break;
    case APPEND:
        status = lib.kiln_value_append(txn, coll, key.data, key.size, &value, &size);
        break;
    case SWAP:
        status = lib.kiln_compare_swap(txn, coll, key.data, key.size, &expected, &value);
        break;
    case GET: status = lib.kiln_get(txn, coll, key.data, key.size, &value); break;
    case DELETE: status = lib.kiln_delete(txn, coll, key.data, key.size); break;
    default: status = lib.kiln_value_size(txn, coll, key.data, key.size, &size); break;
    }
    PyEval_RestoreThread(saved);

    if (call->operation <= SWAP && !status_check(call->state, status))
        return NULL;
    if (status != KILN_OK)
        return call_handler(call, status);
    if (call->operation == APPEND)
        return PyLong_FromUnsignedLongLong(size);
    return call->operation == GET ? bytes_new(value.data, value.size) : Py_NewRef(Py_True);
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

/* Bytes that no other thread can change while the library reads them. */
static PyObject *
bytes_take(const struct state *state, PyObject *data)
{
    if (PyBytes_CheckExact(data))
        return Py_NewRef(data);
    return PyObject_CallFunctionObjArgs(state->imports[IMPORT_as_bytes], data, NULL);
}

static PyObject *
bytes_or_none_take(const struct state *state, PyObject *data)
{
    return data == Py_None ? NONE : bytes_take(state, data);
}

/* After the key, PUT has (value, flags), APPEND has (data), and SWAP has (expected, desired). */
static bool
values_take(struct call *call, PyObject *const *args)
{
    switch (call->operation) {
    case PUT: call->flags = (uint32_t)PyLong_AsUnsignedLong(args[1]); [[fallthrough]];
    case APPEND: call->value = bytes_take(call->state, args[0]); return call->value != NULL;
    case SWAP:
        call->expected = bytes_or_none_take(call->state, args[0]);
        call->value = call->expected != NULL ? bytes_or_none_take(call->state, args[1]) : NULL;
        return call->value != NULL;
    default: return true;
    }
}

/* `args` begins with (collection, key). */
static PyObject *
call_run(PyObject *module, enum operation operation, PyObject *const *args, Py_ssize_t count)
{
    static const Py_ssize_t counts[] = {
        [PUT] = 4, [APPEND] = 3, [SWAP] = 4, [GET] = 2, [DELETE] = 2, [FIND] = 2};
    const struct state *state = PyModule_GetState(module);
    const bool writes = operation != GET && operation != FIND;
    struct guard guard;

    if (!arguments_check("an operation", count, counts[operation], counts[operation]))
        return NULL;
    struct call call = {.state = state, .operation = operation, .collection = args[0]};

    if (guard_enter_of(&guard, state, args[0], writes))
        call.key = bytes_take(state, args[1]);
    call.txn = guard.txn;
    PyObject *result = call.key != NULL && values_take(&call, args + 2) ? call_engine(&call) : NULL;

    Py_XDECREF(call.key);
    Py_XDECREF(call.value);
    Py_XDECREF(call.expected);
    return guard_leave(&guard, result);
}

static PyObject *
accelerator_append(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_run(module, APPEND, args, count);
}

static PyObject *
accelerator_swap(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_run(module, SWAP, args, count);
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
        struct guard guard;
        const bool is_usable = guard_enter(&guard, state, Py_NewRef(place->handle), false);

        result = guard_leave(&guard, is_usable ? call_cursor(&call) : NULL);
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
    {"_append", METHOD(accelerator_append), METH_FASTCALL, NULL},
    {"_swap", METHOD(accelerator_swap), METH_FASTCALL, NULL},
    {"_lookup", METHOD(accelerator_lookup), METH_FASTCALL, NULL},
    {"_discard", METHOD(accelerator_discard), METH_FASTCALL, NULL},
    {"_contains", METHOD(accelerator_contains), METH_FASTCALL, NULL},
    {"cursor_methods", accelerator_cursor_methods, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
