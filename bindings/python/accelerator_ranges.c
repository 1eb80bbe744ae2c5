/* SPDX-License-Identifier: Apache-2.0 */
/* Ranges of a collection or an index.  _range_start and _index_first are calls of the transaction,
 * and the others run inside one. */
#include "accelerator_records.h"

#include <stdlib.h>

enum { BATCH_BYTES = 96 << 10 }; /* malloc would map a larger buffer for each batch */

struct source {
    enum { NEXT, PREV, POINTS } kind;
    kiln_cursor *cursor;
    kiln_txn *txn; /* the rest is for POINTS, and to open a cursor */
    kiln_coll coll;
    kiln_slice low, high;
};

static kiln_status
source_read(const struct source *source, kiln_entries *entries)
{
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status;

    if (source->kind == NEXT)
        status = lib.kiln_cursor_next_many(source->cursor, entries);
    else if (source->kind == PREV)
        status = lib.kiln_cursor_prev_many(source->cursor, entries);
    else
        status =
            lib.kiln_range_split(source->txn, source->coll, &source->low, &source->high, entries);
    PyEval_RestoreThread(saved);
    return status;
}

static PyObject *
entries_list(const kiln_entries *entries)
{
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

/* Returns pairs, or keys with KILN_ENTRIES_KEYS.  At the end of the range there are none. */
static PyObject *
entries_read(PyObject *module, const struct source *source, Py_ssize_t capacity, uint32_t flags)
{
    const size_t offsets_size = (2 * (size_t)capacity + 1) * sizeof(size_t);
    kiln_entries entries = {.size = sizeof(entries),
                            .flags = flags,
                            .capacity = (size_t)capacity,
                            .bytes_needed = BATCH_BYTES};
    kiln_status status = KILN_TRUNCATED;
    PyObject *list = NULL;

    assert(capacity > 0 && capacity <= KILN_POINTS_MAX);
    while (status == KILN_TRUNCATED) {
        free(entries.offsets);
        entries.offsets = malloc(offsets_size + entries.bytes_needed);
        if (entries.offsets == NULL)
            return PyErr_NoMemory();
        entries.bytes = (char *)entries.offsets + offsets_size;
        entries.bytes_capacity = entries.bytes_needed;
        status = source_read(source, &entries);
    }
    if (status == KILN_NOTFOUND)
        list = PyList_New(0);
    else if (status_check(PyModule_GetState(module), status))
        list = entries_list(&entries);
    free(entries.offsets);
    return list;
}

/* `args` is (the pointer of a cursor, capacity, flags, reverse). */
static PyObject *
accelerator_cursor_entries(PyObject *module, PyObject *args)
{
    struct source source = {0};
    PyObject *pointer;
    Py_ssize_t capacity;
    unsigned flags;
    int reverse;

    if (!PyArg_ParseTuple(args, "OnIp", &pointer, &capacity, &flags, &reverse) ||
        !pointer_read(pointer, (void *)&source.cursor))
        return NULL;
    source.kind = reverse ? PREV : NEXT;
    return entries_read(module, &source, capacity, flags);
}

/* `args` is (the pointer of a transaction, coll, low, high, capacity). */
static PyObject *
accelerator_range_points(PyObject *module, PyObject *args)
{
    struct source source = {.kind = POINTS};
    PyObject *pointer, *low, *high;
    Py_ssize_t capacity;

    if (!PyArg_ParseTuple(args, "OIOOn", &pointer, &source.coll, &low, &high, &capacity) ||
        !pointer_read(pointer, (void *)&source.txn))
        return NULL;
    if (!slice_read(low, &source.low) || !slice_read(high, &source.high))
        return NULL;
    return entries_read(module, &source, capacity, 0);
}

/* `args` is (the pointer of a cursor, low, high). */
static PyObject *
accelerator_cursor_bounds(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    kiln_cursor *cursor;
    kiln_slice low, high;

    if (!arguments_check("bounds", count, 3, 3) || !pointer_read(args[0], (void *)&cursor))
        return NULL;
    if (!slice_read(args[1], &low) || !slice_read(args[2], &high))
        return NULL;
    const kiln_status status = lib.kiln_cursor_bounds(cursor, low, high);

    return status_check(PyModule_GetState(module), status) ? NONE : NULL;
}

/* Is there nothing after the last item that was read? */
static bool
source_is_at_end(const struct source *source)
{
    PyThreadState *saved = PyEval_SaveThread();
    const kiln_status status = source->kind == NEXT ? lib.kiln_cursor_next(source->cursor)
                                                    : lib.kiln_cursor_prev(source->cursor);

    PyEval_RestoreThread(saved);
    return status == KILN_NOTFOUND;
}

/* `source` has all but its cursor, which the caller closes. */
static PyObject *
start_read(PyObject *module, struct source *source, Py_ssize_t capacity, uint32_t flags)
{
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status =
        lib.kiln_cursor_open(source->txn, source->coll, KILN_CURSOR_SCAN, &source->cursor);

    PyEval_RestoreThread(saved);
    if (status == KILN_OK)
        status = lib.kiln_cursor_bounds(source->cursor, source->low, source->high);
    if (!status_check(PyModule_GetState(module), status))
        return NULL;
    PyObject *items = entries_read(module, source, capacity, flags);

    if (items == NULL)
        return NULL;
    const Py_ssize_t count = PyList_Size(items);

    return pair_new(items,
                    PyBool_FromLong(count == 0 || (count < capacity && source_is_at_end(source))));
}

/* `args` is (a Collection, low, high, capacity, flags, reverse).  Returns the first items of the
 * range, and whether they are all.  It keeps no cursor. */
static PyObject *
accelerator_range_start(PyObject *module, PyObject *args)
{
    PyObject *collection, *low, *high, *result = NULL;
    struct source source = {0};
    struct guard guard;
    Py_ssize_t capacity;
    unsigned flags;
    int reverse;

    if (!PyArg_ParseTuple(args, "OOOnIp", &collection, &low, &high, &capacity, &flags, &reverse))
        return NULL;
    if (!slice_read(low, &source.low) || !slice_read(high, &source.high))
        return NULL;
    if (guard_enter_collection(&guard, PyModule_GetState(module), collection, false)) {
        source.kind = reverse ? PREV : NEXT;
        source.txn = guard.txn;
        source.coll = ((struct collection *)collection)->coll;
        result = start_read(module, &source, capacity, flags);
        if (handle_is_open((PyObject *)guard.handle)) /* a finalizer may have forked */
            lib.kiln_cursor_close(source.cursor);
    }
    return guard_leave(&guard, result);
}

/* *id_out stays 0 if the range is empty. */
static kiln_status
first_read(kiln_txn *txn, kiln_index index, const struct items *equal, kiln_record *record,
           uint64_t *id_out)
{
    const kiln_index_range range = {
        .size = sizeof(range), .equal = equal->array, .equal_count = (uint32_t)equal->count};
    const kiln_index_entries entries = {
        .size = sizeof(entries), .capacity = 1, .ids = id_out, .records = &record};
    kiln_index_cursor *cursor = NULL;
    size_t count = 0;
    kiln_status status = lib.kiln_index_cursor_open_range(txn, index, &range, &cursor);

    if (status != KILN_OK)
        return status;
    status = lib.kiln_index_cursor_next_many(cursor, &entries, &count);
    lib.kiln_index_cursor_close(cursor);
    if (count == 0)
        *id_out = 0;
    return status == KILN_NOTFOUND ? KILN_OK : status;
}

static PyObject *
first_decode(const struct guard *guard, PyObject *index, const struct items *equal)
{
    const struct state *state = guard->state;
    kiln_record *record = guard_record(guard);
    uint64_t id = 0;
    uint32_t number;

    if (record == NULL || !attribute_read(state, index, NAME__number, &number))
        return NULL;
    PyThreadState *saved = PyEval_SaveThread();
    const kiln_status status = first_read(guard->txn, number, equal, record, &id);

    PyEval_RestoreThread(saved);
    if (!status_check(state, status))
        return NULL;
    if (id == 0)
        return NONE;
    PyObject *dictionary = PyObject_GetAttr(index, state->names[NAME__dictionary]);
    PyObject *result =
        dictionary != NULL ? record_decode(state, guard->txn, dictionary, record, id) : NULL;

    Py_XDECREF(dictionary);
    return result;
}

/* `args` is (an Index, the Items of its leading parts).  Returns a Record or None. */
static PyObject *
accelerator_index_first(PyObject *module, PyObject *args)
{
    const struct state *state = PyModule_GetState(module);
    struct items *equal;
    struct guard guard;
    PyObject *index;

    if (!PyArg_ParseTuple(args, "OO!", &index, state->types[TYPE_ITEMS], &equal))
        return NULL;
    const bool is_usable = guard_enter_of(&guard, state, index, false);

    return guard_leave(&guard, is_usable ? first_decode(&guard, index, equal) : NULL);
}

PyMethodDef range_functions[] = {
    {"_cursor_entries", accelerator_cursor_entries, METH_VARARGS, NULL},
    {"_cursor_bounds", METHOD(accelerator_cursor_bounds), METH_FASTCALL, NULL},
    {"_range_points", accelerator_range_points, METH_VARARGS, NULL},
    {"_range_start", accelerator_range_start, METH_VARARGS, NULL},
    {"_index_first", accelerator_index_first, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};
