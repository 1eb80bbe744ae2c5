/* SPDX-License-Identifier: Apache-2.0 */
/* A container's operations on a single record.  The first argument of each is a Container. */
#include "accelerator_records.h"

enum operation { GET, ADD, PUT, REPLACE, NEXT, PREV };

struct call {
    enum operation operation;
    struct guard guard;
    PyObject *container; /* borrowed */
    PyObject *dictionary;
    uint32_t number;
    kiln_record *record;
    kiln_record_cursor *cursor;
    uint64_t id, version;
};

/* Call call_leave in any case. */
static bool
call_enter(struct call *call, PyObject *module, PyObject *container)
{
    const struct state *state = PyModule_GetState(module);
    const bool writes = call->operation >= ADD && call->operation <= REPLACE;

    call->container = container;
    if (!guard_enter_of(&call->guard, state, container, writes))
        return false;
    if (!attribute_read(state, container, NAME__number, &call->number))
        return false;
    call->dictionary = PyObject_GetAttr(container, state->names[NAME__dictionary]);
    call->record = call->dictionary != NULL ? guard_record(&call->guard) : NULL;
    return call->record != NULL;
}

static PyObject *
call_leave(struct call *call, PyObject *result)
{
    Py_XDECREF(call->dictionary);
    return guard_leave(&call->guard, result);
}

/* Any operation may block on I/O, so each one releases the GIL. */
static kiln_status
call_engine(struct call *call)
{
    kiln_txn *txn = call->guard.txn;
    kiln_record *record = call->record;
    PyThreadState *saved = PyEval_SaveThread();
    kiln_status status;

    switch (call->operation) {
    case GET: status = lib.kiln_record_get(txn, call->number, call->id, record); break;
    case ADD: status = lib.kiln_record_add(txn, call->number, record, &call->id); break;
    case PUT: status = lib.kiln_record_upsert(txn, call->number, call->id, record, NULL); break;
    case REPLACE:
        status = lib.kiln_record_update_if(txn, call->number, call->id, record, &call->version);
        break;
    case NEXT: status = lib.kiln_record_cursor_next(call->cursor, &call->id, record); break;
    default: status = lib.kiln_record_cursor_prev(call->cursor, &call->id, record); break;
    }
    PyEval_RestoreThread(saved);
    return status;
}

/* Returns None if there is no record.  Container._has raises any other error. */
static PyObject *
call_read(struct call *call, bool is_whole)
{
    const kiln_status status = call_engine(call);

    if (status != KILN_OK)
        return succeeded(PyObject_CallMethod(call->container, "_has", "i", (int)status)) ? NONE
                                                                                         : NULL;
    return record_decode(call->guard.state, call->guard.txn, call->dictionary,
                         is_whole ? call->record : NULL, call->id);
}

/* `args` is (container, id).  No record has an id that is not positive, or has over 64 bits. */
static PyObject *
accelerator_get(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    struct call call = {.operation = GET};

    if (!arguments_check("get", count, 2, 2))
        return NULL;
    PyObject *id = call_enter(&call, module, args[0]) ? PyNumber_Index(args[1]) : NULL;

    if (id == NULL)
        return call_leave(&call, NULL);
    call.id = PyLong_AsUnsignedLongLong(id);
    Py_DECREF(id);
    if (PyErr_Occurred() != NULL) {
        PyErr_Clear();
        call.id = 0;
    }
    return call_leave(&call, call.id != 0 ? call_read(&call, true) : NONE);
}

/* `args` is (container, the pointer of a cursor, reverse, whole). */
static PyObject *
accelerator_step(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    const int reverse = arguments_check("step", count, 4, 4) ? PyObject_IsTrue(args[2]) : -1;
    struct call call = {.operation = reverse != 0 ? PREV : NEXT};

    if (reverse < 0)
        return NULL;
    if (!call_enter(&call, module, args[0]) || !pointer_read(args[1], (void *)&call.cursor))
        return call_leave(&call, NULL);
    return call_leave(&call, call_read(&call, args[3] == Py_True));
}

static bool
unsigned_read(const struct state *state, PyObject *value, uint64_t *number_out)
{
    *number_out = PyLong_AsUnsignedLongLong(value);
    if (PyErr_Occurred() == NULL)
        return true;
    PyErr_Clear();
    PyObject *number = PyObject_CallFunctionObjArgs(state->imports[IMPORT_unsigned], value, NULL);

    *number_out = number != NULL ? PyLong_AsUnsignedLongLong(number) : 0;
    return succeeded(number);
}

static bool
record_fill(const struct call *call, PyObject *values)
{
    const struct state *state = call->guard.state;
    PyObject *mappings = PyTuple_Pack(1, values), *batch = NULL;

    if (mappings != NULL)
        batch = records_flatten(state, call->guard.txn, call->dictionary, mappings);
    Py_XDECREF(mappings);
    if (batch == NULL)
        return false;
    const struct items *items = (struct items *)PyList_GetItem(batch, 0);
    const kiln_status status = lib.kiln_record_append(call->record, items->array, items->count);

    return succeeded(batch) && status_check(state, status);
}

/* `args` is (container, id, values, version).  Returns the id, or for REPLACE the version. */
static PyObject *
call_write(PyObject *module, enum operation operation, PyObject *const *args, Py_ssize_t count)
{
    const struct state *state = PyModule_GetState(module);
    struct call call = {.operation = operation};

    if (!arguments_check("write", count, 4, 4))
        return NULL;
    const bool is_ready = call_enter(&call, module, args[0]) &&
                          unsigned_read(state, args[1], &call.id) &&
                          unsigned_read(state, args[3], &call.version);

    if (!is_ready || !record_fill(&call, args[2]) || !status_check(state, call_engine(&call)))
        return call_leave(&call, NULL);
    return call_leave(&call,
                      PyLong_FromUnsignedLongLong(operation == REPLACE ? call.version : call.id));
}

static PyObject *
accelerator_add(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_write(module, ADD, args, count);
}

static PyObject *
accelerator_put(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_write(module, PUT, args, count);
}

static PyObject *
accelerator_replace(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    return call_write(module, REPLACE, args, count);
}

/* `args` is (items, the pointer of a record). */
static PyObject *
accelerator_fill(PyObject *module, PyObject *args)
{
    const struct state *state = PyModule_GetState(module);
    PyObject *pointer;
    struct items *items;
    kiln_record *record;

    if (!PyArg_ParseTuple(args, "O!O", state->types[TYPE_ITEMS], &items, &pointer) ||
        !pointer_read(pointer, (void *)&record))
        return NULL;
    lib.kiln_record_clear(record);
    return status_check(state, lib.kiln_record_append(record, items->array, items->count))
               ? Py_NewRef(pointer)
               : NULL;
}

/* ---- patches --------------------------------------------------------------------------------- */

/* What a kiln_edit points to. */
struct edit_parts {
    kiln_step path[KILN_RECORD_DEPTH_MAX + 1];
    kiln_item key;
};

/* `given` is an Edit of kiln/_records.py, from which the result borrows. */
static bool
edit_read(const struct state *state, PyObject *given, struct edit_parts *parts, kiln_edit *edit_out)
{
    const size_t steps_max = sizeof(parts->path) / sizeof(parts->path[0]);
    PyObject *steps, *values;

    *edit_out = (kiln_edit){.path = parts->path};
    if (!PyArg_ParseTuple(given, "IO!O", &edit_out->kind, &PyList_Type, &steps, &values))
        return false;
    if ((size_t)PyList_Size(steps) > steps_max) {
        PyErr_Format(state->imports[IMPORT_TooBigError], "a field path has more than %zu names",
                     steps_max);
        return false;
    }
    for (Py_ssize_t i = 0; i < PyList_Size(steps); i++) {
        kiln_step *step = &parts->path[edit_out->path_count++];

        if (!PyArg_ParseTuple(PyList_GetItem(steps, i), "II", &step->field, &step->nth))
            return false;
    }
    if (PyBytes_Check(values)) {
        parts->key = (kiln_item){.type = KILN_MARK, .integer = KILN_MARK_KEY};
        edit_out->items = &parts->key;
        edit_out->item_count = 1;
        return slice_read(values, &parts->key.data);
    }
    if ((PyObject *)Py_TYPE(values) == (PyObject *)state->types[TYPE_ITEMS]) {
        edit_out->items = ((struct items *)values)->array;
        edit_out->item_count = ((struct items *)values)->count;
    }
    return true;
}

/* `args` is (dictionary, id, a list of edits, version).  It runs inside a call of the transaction. */
static PyObject *
accelerator_patch(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    const struct state *state = PyModule_GetState(module);
    kiln_txn *txn = arguments_check("patch", count, 4, 4) ? dictionary_txn(state, args[0]) : NULL;
    uint32_t container;
    uint64_t id, version;

    if (txn == NULL || !attribute_read(state, args[0], NAME_container, &container))
        return NULL;
    if (!unsigned_read(state, args[1], &id) || !unsigned_read(state, args[3], &version))
        return NULL;
    const Py_ssize_t edit_count = PyList_Size(args[2]);

    if (edit_count < 0)
        return NULL;
    kiln_edit *edits = PyMem_Malloc((size_t)edit_count * sizeof(*edits));
    struct edit_parts *parts = PyMem_Malloc((size_t)edit_count * sizeof(*parts));
    bool ok = edits != NULL && parts != NULL;

    if (!ok)
        PyErr_NoMemory();
    for (Py_ssize_t i = 0; ok && i < edit_count; i++)
        ok = edit_read(state, PyList_GetItem(args[2], i), &parts[i], &edits[i]);
    if (ok) {
        PyThreadState *saved = PyEval_SaveThread();
        const kiln_status status =
            lib.kiln_record_patch(txn, container, id, edits, (size_t)edit_count, &version);

        PyEval_RestoreThread(saved);
        ok = status_check(state, status);
    }
    PyMem_Free(edits);
    PyMem_Free(parts);
    return ok ? PyLong_FromUnsignedLongLong(version) : NULL;
}

PyMethodDef container_functions[] = {
    {"_record_get", METHOD(accelerator_get), METH_FASTCALL, NULL},
    {"_record_step", METHOD(accelerator_step), METH_FASTCALL, NULL},
    {"_record_add", METHOD(accelerator_add), METH_FASTCALL, NULL},
    {"_record_put", METHOD(accelerator_put), METH_FASTCALL, NULL},
    {"_record_replace", METHOD(accelerator_replace), METH_FASTCALL, NULL},
    {"_record_patch", METHOD(accelerator_patch), METH_FASTCALL, NULL},
    {"fill_record", accelerator_fill, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};
