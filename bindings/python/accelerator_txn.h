/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handle of a transaction, and the guard of its calls: rule 3 of kiln/_handles.py.
 * _guard() there takes the same steps for the methods that are written in Python.
 */
#ifndef KILN_ACCELERATOR_TXN_H
#define KILN_ACCELERATOR_TXN_H

#include "accelerator.h"

/* A ctypes pointer, and where it keeps its value.  That place is fixed for the object's life. */
struct pointer {
    PyObject *object; /* NULL until it is set */
    void *address;
};

void *pointer_value(const struct pointer *pointer);
/* An attribute that is a struct pointer.  `offset` points to its offset in the object. */
PyObject *pointer_get(PyObject *self, void *offset);
int pointer_set(PyObject *self, PyObject *object, void *offset);

struct guard {
    const struct state *state;
    struct txn_handle *handle;   /* owned */
    PyObject *acquire, *release; /* owned: a fork in a signal handler replaces the handle's */
    kiln_txn *txn;               /* NULL unless this call has set `busy` */
};

/* Lock the transaction, and set `busy`.  `handle` is moved, and is NULL after an error.
 * It raises StateError if the transaction has ended, or is in a call.  Call guard_leave in any case. */
bool guard_enter(struct guard *guard, const struct state *state, PyObject *handle, bool writes);
/* The same for the attribute `_handle` of an object. */
bool guard_enter_of(struct guard *guard, const struct state *state, PyObject *object, bool writes);
/* Returns `result`, which is moved, or NULL with an exception. */
PyObject *guard_leave(struct guard *guard, PyObject *result);
/* An empty record, which belongs to the handle. */
kiln_record *guard_record(const struct guard *guard);

/* Raise the error of a call of the library, unless it has returned KILN_OK. */
bool status_check(const struct state *state, kiln_status status);
/* Read an attribute that is an unsigned integer of 32 bits. */
bool attribute_read(const struct state *state, PyObject *object, enum name name,
                    uint32_t *number_out);
/* The bytes of a name, as as_name() gives them.  Returns a reference that keeps them valid. */
PyObject *name_encode(const struct state *state, PyObject *name, const char **bytes_out);

#endif
