/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handle of a transaction, and the guard of its calls: rule 3 of kiln/_handles.py.
 *
 * A handle gets its lock only when two calls meet, or Python code asks for it.  Until then a call
 * needs none: it names its thread as the *holder*.  A thread takes the lock only after another
 * thread's call as the holder has ended, and no call becomes the holder once the lock exists.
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
    struct txn_handle *handle; /* owned */
    PyObject *release;         /* owned: a fork in a signal handler drops the handle's */
    kiln_txn *txn;             /* NULL unless this call has set `busy` */
    bool is_holder;
};

bool handle_is_valid(const struct state *state, PyObject *object); /* else it raises TypeError */
bool handle_is_open(PyObject *handle);
bool handle_writes(PyObject *handle);
/* A new handle of that type, for a DbHandle.  It has begun a reader, or else it is ended. */
PyObject *handle_reader_new(PyTypeObject *type, PyObject *db);
/* After an error: end the handle, which is moved. */
void handle_abandon(PyObject *handle);
/* TxnHandle.end(): call `last` unless it is None, and abort whatever is still open. */
PyObject *handle_finish(const struct state *state, PyObject *handle, PyObject *last);

/* Lock the transaction, and set `busy`.  `handle` is moved, and is NULL after an error.
 * It raises StateError if the transaction has ended, or is in a call.  Call guard_leave in any case. */
bool guard_enter(struct guard *guard, const struct state *state, PyObject *handle, bool writes);
/* The same for the attribute `_handle` of an object. */
bool guard_enter_of(struct guard *guard, const struct state *state, PyObject *object, bool writes);
/* Returns `result`, which is moved, or NULL with an exception. */
PyObject *guard_leave(struct guard *guard, PyObject *result);
/* An empty record, which belongs to the handle. */
kiln_record *guard_record(const struct guard *guard);

/* CollectionFields, the base class of Collection.  Only a transaction creates one. */
struct collection {
    PyObject base;
    const struct state *state;
    PyObject *transaction, *handle, *name;
    kiln_coll coll;
};

/* As guard_enter.  It raises TypeError unless `object` is a collection. */
bool guard_enter_collection(struct guard *guard, const struct state *state, PyObject *object,
                            bool writes);
/* Bytes that no other thread can change while the library reads them. */
PyObject *bytes_take(const struct state *state, PyObject *data);

/* Raise the error of a call of the library, unless it has returned KILN_OK. */
bool status_check(const struct state *state, kiln_status status);
/* Read an attribute that is an unsigned integer of 32 bits. */
bool attribute_read(const struct state *state, PyObject *object, enum name name,
                    uint32_t *number_out);
/* The bytes of a name, as as_name() gives them.  Returns a reference that keeps them valid. */
PyObject *name_encode(const struct state *state, PyObject *name, const char **bytes_out);

#endif
