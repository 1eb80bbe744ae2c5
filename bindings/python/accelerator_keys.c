/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CollectionFields, the base class of Collection: its operations on a single key.
 *
 * If a get, a delete or a test does not return KILN_OK, a method of the collection gives the result.
 */
#include "accelerator_txn.h"

enum operation { PUT, APPEND, SWAP, DELETE, GET, FIND };

struct call {
    enum operation operation;
    PyObject *key, *value, *expected; /* NULL if the operation has none; SWAP allows None */
    uint32_t flags;                   /* of PUT */
};

bool
guard_enter_collection(struct guard *guard, const struct state *state, PyObject *object,
                       bool writes)
{
    const struct collection *collection = (struct collection *)object;

    if (PyObject_TypeCheck(object, (PyTypeObject *)state->types[TYPE_COLLECTION]))
        return guard_enter(guard, state, Py_NewRef(collection->handle), writes);
    (void)type_error_raise("expected a Collection, not %U", object);
    return guard_enter(guard, state, NULL, writes);
}

PyObject *
bytes_take(const struct state *state, PyObject *data)
{
    if (PyBytes_CheckExact(data))
        return Py_NewRef(data);
    return PyObject_CallFunctionObjArgs(state->imports[IMPORT_as_bytes], data, NULL);
}

/* ---- a call ---------------------------------------------------------------------------------- */

static PyObject *
call_fail(struct collection *self, const struct call *call, kiln_status status)
{
    PyObject *number, *result;

    if (call->operation < DELETE)
        return status_check(self->state, status) ? NONE : NULL;
    number = PyLong_FromLong(status);
    if (number == NULL)
        return NULL;
    if (call->operation == GET)
        result = CALL_METHOD(self->state, self, _get_failed, number, call->key, NULL);
    else
        result = CALL_METHOD(self->state, self, _has, number, NULL);
    Py_DECREF(number);
    return result;
}

/* Any operation may block on I/O, so each one releases the GIL. */
static PyObject *
call_engine(struct collection *self, kiln_txn *txn, const struct call *call)
{
    const kiln_coll coll = self->coll;
    kiln_slice key, value, expected;
    kiln_status status;
    uint64_t size = 0;

    assert(txn != NULL);
    if (!slice_read(call->key, &key) || !slice_read(call->value, &value) ||
        !slice_read(call->expected, &expected))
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

    if (status != KILN_OK)
        return call_fail(self, call, status);
    switch (call->operation) {
    case PUT:
    case SWAP: return NONE;
    case APPEND: return PyLong_FromUnsignedLongLong(size);
    case GET: return bytes_new(value.data, value.size);
    default: return Py_NewRef(Py_True);
    }
}

static bool
value_take(const struct state *state, enum operation operation, PyObject *value,
           PyObject **taken_out)
{
    if (value == NULL || (value == Py_None && operation == SWAP))
        return true;
    *taken_out = bytes_take(state, value);
    return *taken_out != NULL;
}

/* `given` has the program's objects, which are borrowed. */
static PyObject *
call_run(PyObject *object, struct call given)
{
    struct collection *self = (struct collection *)object;
    const struct state *state = self->state;
    struct call call = {.operation = given.operation, .flags = given.flags};
    PyObject *result = NULL;
    struct guard guard;

    if (guard_enter(&guard, state, Py_NewRef(self->handle), given.operation < GET))
        call.key = bytes_take(state, given.key);
    if (call.key != NULL && value_take(state, call.operation, given.expected, &call.expected) &&
        value_take(state, call.operation, given.value, &call.value))
        result = call_engine(self, guard.txn, &call);
    Py_XDECREF(call.key);
    Py_XDECREF(call.value);
    Py_XDECREF(call.expected);
    return guard_leave(&guard, result);
}

/* ---- the mapping ----------------------------------------------------------------------------- */

/* Raise KeyError if `result`, which is moved, is `absent`. */
static PyObject *
key_require(PyObject *result, PyObject *absent, PyObject *key)
{
    if (result != absent)
        return result;
    Py_DECREF(result);
    PyErr_SetObject(PyExc_KeyError, key);
    return NULL;
}

static PyObject *
collection_item(PyObject *self, PyObject *key)
{
    return key_require(call_run(self, (struct call){.operation = GET, .key = key}), Py_None, key);
}

/* `value` is NULL for `del`. */
static int
collection_assign(PyObject *self, PyObject *key, PyObject *value)
{
    const struct call call = {.operation = value != NULL ? PUT : DELETE,
                              .key = key,
                              .value = value,
                              .flags = KILN_PUT_REPLACE};

    return succeeded(key_require(call_run(self, call), Py_False, key)) ? 0 : -1;
}

static int
collection_contains(PyObject *self, PyObject *key)
{
    PyObject *result = call_run(self, (struct call){.operation = FIND, .key = key});
    const bool is_there = result == Py_True;

    return succeeded(result) ? is_there : -1;
}

/* ---- methods --------------------------------------------------------------------------------- */

static PyObject *
collection_get(PyObject *self, PyObject *const *args, Py_ssize_t count, PyObject *keywords)
{
    static const struct signature signature = {
        "get", {"key", "default"}, .positional = 2, .optional = 1};
    PyObject *values[3], *result;

    if (!arguments_sort(&signature, args, count, keywords, values))
        return NULL;
    result = call_run(self, (struct call){.operation = GET, .key = values[0]});
    if (result == Py_None && values[1] != NULL)
        reference_set(&result, Py_NewRef(values[1]));
    return result;
}

/* The parameters are the key, the expected value of a SWAP, and the new value. */
struct method {
    struct signature signature;
    enum operation operation;
    uint32_t flags;
};

static PyObject *
method_run(PyObject *self, const struct method *method, PyObject *const *args, Py_ssize_t count,
           PyObject *keywords)
{
    struct call call = {.operation = method->operation, .flags = method->flags};
    PyObject *values[3];

    if (!arguments_sort(&method->signature, args, count, keywords, values))
        return NULL;
    call.key = values[0];
    call.value = values[1];
    if (call.operation == SWAP) {
        call.expected = values[1];
        call.value = values[2];
    }
    return call_run(self, call);
}

#define METHOD_DEFINE(name, operation, flags, parameters, ...)                                     \
    static PyObject *collection_##name(PyObject *self, PyObject *const *args, Py_ssize_t count,    \
                                       PyObject *keywords)                                         \
    {                                                                                              \
        static const struct method method = {                                                      \
            {#name, {__VA_ARGS__}, parameters, 0}, operation, flags};                              \
        return method_run(self, &method, args, count, keywords);                                   \
    }

METHOD_DEFINE(insert, PUT, KILN_PUT_INSERT, 2, "key", "value")
METHOD_DEFINE(replace, PUT, KILN_PUT_UPDATE, 2, "key", "value")
METHOD_DEFINE(discard, DELETE, 0, 1, "key")
METHOD_DEFINE(append, APPEND, 0, 2, "key", "data")
METHOD_DEFINE(compare_swap, SWAP, 0, 3, "key", "expected", "desired")

/* ---- the type -------------------------------------------------------------------------------- */

static PyObject *
collection_txn(PyObject *object, void *unused)
{
    const struct collection *self = (struct collection *)object;

    (void)unused;
    return PyObject_GetAttr(self->handle, self->state->names[NAME_pointer]);
}

static int
collection_traverse(PyObject *self, visitproc visit, void *arg)
{
    Py_VISIT(((struct collection *)self)->transaction);
    Py_VISIT(((struct collection *)self)->handle);
    Py_VISIT(((struct collection *)self)->name);
    Py_VISIT(Py_TYPE(self));
    return 0;
}

static void
collection_dealloc(PyObject *object)
{
    struct collection *self = (struct collection *)object;
    PyObject *type = (PyObject *)Py_TYPE(object);

    PyObject_GC_UnTrack(object);
    Py_XDECREF(self->name);
    Py_XDECREF(self->handle);
    Py_XDECREF(self->transaction);
    PyObject_GC_Del(object);
    Py_DECREF(type);
}

#define METHOD_ENTRY(name, parameters, text)                                                       \
    {                                                                                              \
#name, METHOD(collection_##name), METH_FASTCALL | METH_KEYWORDS,                           \
            #name "($self, " parameters ")\n--\n\n" text                                           \
    }

static PyMethodDef methods[] = {
    METHOD_ENTRY(get, "key, default=None", "The value of a key, or `default`."),
    METHOD_ENTRY(insert, "key, value", "Put a key that is new: ExistsError if it is not."),
    METHOD_ENTRY(replace, "key, value", "Put a key that is there: NotFoundError if it is not."),
    METHOD_ENTRY(discard, "key", "Remove a key, and return whether it was there."),
    METHOD_ENTRY(append, "key, data", "Extend or create a value, and return its new size."),
    METHOD_ENTRY(compare_swap, "key, expected, desired",
                 "Set `desired` if the value is `expected`, else ConflictError; None is absent."),
    {NULL, NULL, 0, NULL},
};

static PyMemberDef members[] = {
    {"_transaction", T_OBJECT_EX, offsetof(struct collection, transaction), READONLY, NULL},
    {"_handle", T_OBJECT_EX, offsetof(struct collection, handle), READONLY, NULL},
    {"_coll", T_UINT, offsetof(struct collection, coll), READONLY, NULL},
    {"name", T_OBJECT_EX, offsetof(struct collection, name), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static PyGetSetDef properties[] = {
    {"_txn", collection_txn, NULL, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyType_Slot slots[] = {
    {Py_mp_subscript, (void *)collection_item},
    {Py_mp_ass_subscript, (void *)collection_assign},
    {Py_sq_contains, (void *)collection_contains},
    {Py_tp_getset, properties},
    {Py_tp_members, members},
    {Py_tp_methods, methods},
    {Py_tp_traverse, (void *)collection_traverse},
    {Py_tp_dealloc, (void *)collection_dealloc},
    {0, NULL},
};

PyType_Spec collection_spec = {
    .name = "kiln._accelerator.CollectionFields",
    .basicsize = sizeof(struct collection),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC |
             Py_TPFLAGS_DISALLOW_INSTANTIATION,
    .slots = slots,
};
