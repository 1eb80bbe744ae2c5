/* SPDX-License-Identifier: Apache-2.0 */
/* The moves of a collection's cursor. */
#include "accelerator_txn.h"

/* The odd ones move towards smaller keys. */
enum move { FIRST, LAST, NEXT, PREV, SEEK, SEEK_BEFORE };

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

static void place_dealloc(PyObject *self);

static kiln_status
cursor_move(kiln_cursor *cursor, enum move move, kiln_slice key)
{
    switch (move) {
    case FIRST: return lib.kiln_cursor_first(cursor);
    case LAST: return lib.kiln_cursor_last(cursor);
    case NEXT: return lib.kiln_cursor_next(cursor);
    case PREV: return lib.kiln_cursor_prev(cursor);
    case SEEK: return lib.kiln_cursor_seek(cursor, key.data, key.size);
    default: return lib.kiln_cursor_seek_before(cursor, key.data, key.size);
    }
}

/* _Place._arrive deals with an end, with a value that is too large to borrow, and with the first
 * move after an end, which registers the place with its transaction. */
static PyObject *
place_arrive(const struct state *state, struct place *place, kiln_status status)
{
    PyObject *number = PyLong_FromLong(status);
    PyObject *result = number != NULL ? CALL_METHOD(state, place, _arrive, number, NULL) : NULL;

    Py_XDECREF(number);
    return result;
}

static PyObject *
place_move(const struct state *state, struct place *place, enum move move, PyObject *sought)
{
    kiln_cursor *cursor = pointer_value(&place->pointer);
    kiln_slice key, value = {0};

    if (!slice_read(sought, &key))
        return NULL;
    if (cursor == NULL)
        return place_arrive(state, place, KILN_STATE);
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status = cursor_move(cursor, move, key);
    bool has_item = status == KILN_OK && lib.kiln_cursor_item(cursor, &key, &value) == KILN_OK;
    PyEval_RestoreThread(saved);

    place->is_reverse = (char)(move % 2);
    if (!has_item || place->key == Py_None)
        return place_arrive(state, place, status);
    PyObject *pair = pair_new(bytes_new(key.data, key.size), bytes_new(value.data, value.size));
    if (pair != NULL)
        reference_set(&place->key, Py_NewRef(PyTuple_GetItem(pair, 0)));
    return pair;
}

/* `key` is NULL unless the move is a seek. */
static PyObject *
place_call(const struct state *state, struct place *place, enum move move, PyObject *key)
{
    PyObject *sought = key != NULL ? bytes_take(state, key) : NONE, *result = NULL;
    struct guard guard;

    if (sought == NULL)
        return NULL;
    if (guard_enter(&guard, state, Py_NewRef(place->handle), false))
        result = place_move(state, place, move, sought);
    Py_DECREF(sought);
    return guard_leave(&guard, result);
}

/* `self` is a Cursor of kiln/_collections.py. */
static PyObject *
cursor_call(PyObject *self, enum move move, PyObject *key)
{
    PyObject *child = PyObject_GetAttr(self, child_name), *result = NULL;
    struct place *place = (struct place *)child;
    const struct state *state = child != NULL ? state_of_type(Py_TYPE(child), place_dealloc) : NULL;

    if (state != NULL && place->handle != NULL)
        result = place_call(state, place, move, key);
    else if (child != NULL)
        result = PyObject_CallMethod(self, "_closed", NULL);
    Py_XDECREF(child);
    return result;
}

#define STEP_DEFINE(function, move)                                                                \
    static PyObject *function(PyObject *self, PyObject *unused)                                    \
    {                                                                                              \
        (void)unused;                                                                              \
        return cursor_call(self, move, NULL);                                                      \
    }

STEP_DEFINE(cursor_first, FIRST)
STEP_DEFINE(cursor_last, LAST)
STEP_DEFINE(cursor_next, NEXT)
STEP_DEFINE(cursor_prev, PREV)

static PyObject *
cursor_seek(PyObject *self, PyObject *const *args, Py_ssize_t count, PyObject *keywords)
{
    static const struct signature signature = {"seek", {"key"}, .positional = 1};
    PyObject *values[3];

    if (!arguments_sort(&signature, args, count, keywords, values))
        return NULL;
    return cursor_call(self, SEEK, values[0]);
}

static PyObject *
cursor_seek_before(PyObject *self, PyObject *const *args, Py_ssize_t count, PyObject *keywords)
{
    static const struct signature signature = {"seek_before", {"key"}, .positional = 1};
    PyObject *values[3];

    if (!arguments_sort(&signature, args, count, keywords, values))
        return NULL;
    return cursor_call(self, SEEK_BEFORE, values[0]);
}

static PyObject *
accelerator_cursor_methods(PyObject *module, PyObject *type)
{
    static PyMethodDef methods[] = {
        {"first", cursor_first, METH_NOARGS, "first($self)\n--\n\nTo the first pair of the range."},
        {"last", cursor_last, METH_NOARGS, "last($self)\n--\n\nTo the last pair of the range."},
        {"next", cursor_next, METH_NOARGS, "next($self)\n--\n\nTo the following pair."},
        {"prev", cursor_prev, METH_NOARGS, "prev($self)\n--\n\nTo the preceding pair."},
        {"seek", METHOD(cursor_seek), METH_FASTCALL | METH_KEYWORDS,
         "seek($self, key)\n--\n\nTo the first pair whose key is not below this one."},
        {"seek_before", METHOD(cursor_seek_before), METH_FASTCALL | METH_KEYWORDS,
         "seek_before($self, key)\n--\n\nTo the last pair whose key is not above this one."},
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

PyMethodDef place_functions[] = {
    {"cursor_methods", accelerator_cursor_methods, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
