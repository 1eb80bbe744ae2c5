/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A collection's operations on many keys.  Each is a call of the transaction, and gets the
 * collection and lists of bytes that no other thread has.
 */
#include "accelerator_txn.h"

#include <stdlib.h>

enum operation { PUT, DELETE, DELETE_BLIND };

struct batch {
    struct guard guard;
    kiln_coll coll;
    kiln_slice *keys, *values; /* they borrow from the lists */
    size_t count;
};

static kiln_slice *
slices_new(PyObject *list, size_t count)
{
    kiln_slice *slices = malloc((count + 1) * sizeof(*slices));

    if (slices == NULL)
        return (kiln_slice *)PyErr_NoMemory();
    for (size_t i = 0; i < count; i++) {
        PyObject *item = PyList_GetItem(list, (Py_ssize_t)i);

        if (item == NULL || !slice_read(item, &slices[i])) {
            free(slices);
            return NULL;
        }
    }
    return slices;
}

/* Call batch_leave in any case. */
static bool
batch_enter(struct batch *batch, PyObject *module, PyObject *const *args, bool writes)
{
    if (!guard_enter_collection(&batch->guard, PyModule_GetState(module), args[0], writes))
        return false;
    const Py_ssize_t count = PyList_Size(args[1]);

    if (count < 0)
        return false;
    batch->coll = ((struct collection *)args[0])->coll;
    batch->count = (size_t)count;
    batch->keys = slices_new(args[1], batch->count);
    return batch->keys != NULL;
}

static PyObject *
batch_leave(struct batch *batch, PyObject *result)
{
    free(batch->keys);
    free(batch->values);
    return guard_leave(&batch->guard, result);
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* Returns the number of keys that DELETE has found. */
static PyObject *
batch_write(const struct batch *batch, enum operation operation)
{
    kiln_txn *txn = batch->guard.txn;
    PyThreadState *saved = PyEval_SaveThread();
    uint64_t deleted = 0;
    kiln_status status;

    if (operation == PUT)
        status = lib.kiln_put_many(txn, batch->coll, batch->keys, batch->values, batch->count,
                                   KILN_PUT_REPLACE, NULL);
    else if (operation == DELETE)
        status = lib.kiln_delete_many(txn, batch->coll, batch->keys, batch->count, &deleted);
    else
        status = lib.kiln_delete_blind(txn, batch->coll, batch->keys, batch->count);
    PyEval_RestoreThread(saved);
    return status_check(batch->guard.state, status) ? PyLong_FromUnsignedLongLong(deleted) : NULL;
}

/* `args` is (collection, keys, values). */
static PyObject *
accelerator_put_many(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    struct batch batch = {0};

    if (!arguments_check("_put_many", count, 3, 3))
        return NULL;
    if (batch_enter(&batch, module, args, true))
        batch.values = slices_new(args[2], batch.count);
    return batch_leave(&batch, batch.values != NULL ? batch_write(&batch, PUT) : NULL);
}

/* `args` is (collection, keys, is_blind). */
static PyObject *
accelerator_delete_many(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    struct batch batch = {0};

    if (!arguments_check("_delete_many", count, 3, 3))
        return NULL;
    if (!batch_enter(&batch, module, args, true))
        return batch_leave(&batch, NULL);
    return batch_leave(&batch, batch_write(&batch, args[2] == Py_True ? DELETE_BLIND : DELETE));
}

/* ---- reads ----------------------------------------------------------------------------------- */

static PyObject *
values_list(const kiln_values *values, size_t count)
{
    PyObject *list = PyList_New((Py_ssize_t)count);
    const char *bytes = values->bytes;

    for (size_t i = 0; list != NULL && i < count; i++) {
        const size_t *at = &values->offsets[2 * i];
        PyObject *item = at[0] == KILN_ABSENT ? NONE : bytes_new(bytes + at[0], at[1] - at[0]);

        if (item == NULL || PyList_SetItem(list, (Py_ssize_t)i, item) != 0)
            reference_set(&list, NULL);
    }
    return list;
}

static PyObject *
batch_read(const struct batch *batch, size_t bytes_expected)
{
    const size_t offsets_size = (2 * batch->count + 1) * sizeof(size_t);
    kiln_values values = {.size = sizeof(values), .bytes_needed = bytes_expected};
    kiln_status status = KILN_TRUNCATED;
    PyObject *result = NULL;

    while (status == KILN_TRUNCATED) {
        free(values.offsets);
        values.offsets = malloc(offsets_size + values.bytes_needed);
        if (values.offsets == NULL)
            return PyErr_NoMemory();
        values.bytes = (char *)values.offsets + offsets_size;
        values.bytes_capacity = values.bytes_needed;
        PyThreadState *saved = PyEval_SaveThread();

        status = lib.kiln_get_many_into(batch->guard.txn, batch->coll, batch->keys, batch->count,
                                        &values);
        PyEval_RestoreThread(saved);
    }
    if (status == KILN_TOOBIG)
        result = NONE;
    else if (status_check(batch->guard.state, status))
        result =
            pair_new(values_list(&values, batch->count), PyLong_FromSize_t(values.bytes_needed));
    free(values.offsets);
    return result;
}

/* `args` is (collection, keys, the expected bytes of their values).  Returns the values and their
 * bytes, or None if one of them is too large for a batch. */
static PyObject *
accelerator_get_many(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    struct batch batch = {0};

    if (!arguments_check("_get_many", count, 3, 3))
        return NULL;
    const size_t bytes_expected = PyLong_AsSize_t(args[2]);

    if (PyErr_Occurred() != NULL)
        return NULL;
    if (!batch_enter(&batch, module, args, false))
        return batch_leave(&batch, NULL);
    return batch_leave(&batch, batch_read(&batch, bytes_expected));
}

PyMethodDef batch_functions[] = {
    {"_put_many", METHOD(accelerator_put_many), METH_FASTCALL, NULL},
    {"_delete_many", METHOD(accelerator_delete_many), METH_FASTCALL, NULL},
    {"_get_many", METHOD(accelerator_get_many), METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};
