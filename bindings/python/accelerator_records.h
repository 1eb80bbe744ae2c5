/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records as Python objects.  kiln_frontend.h describes their items and marks.
 * kiln/_dictionary.py decides which field and type a new or unusual value gets.
 */
#ifndef KILN_ACCELERATOR_RECORDS_H
#define KILN_ACCELERATOR_RECORDS_H

#include "accelerator_txn.h"

/* Items, a list of kiln_item. */
struct items {
    PyObject base;
    kiln_item *array;
    size_t count, capacity;
    PyObject *kept; /* a list of the objects that the items point into */
};

/* ---- accelerator_items.c ---- */

struct items *items_new(const struct state *state);
/* Convert the value to the item's type.  `value` is the text of a mark, or NULL. */
bool items_add(const struct state *state, struct items *items, kiln_item item, PyObject *value);
/* The value of an item that is no mark.  A group is empty. */
PyObject *item_value(const struct state *state, const kiln_item *item);

/* ---- accelerator_encode.c, accelerator_decode.c; inside a call of the transaction ---- */

/* A list of Items, one for each mapping of a list or tuple. */
PyObject *records_flatten(const struct state *state, kiln_txn *txn, PyObject *dictionary,
                          PyObject *mappings);
/* A Record.  With a NULL record it has only its id. */
PyObject *record_decode(const struct state *state, kiln_txn *txn, PyObject *dictionary,
                        const kiln_record *record, uint64_t id);
/* The transaction of a Dictionary. */
kiln_txn *dictionary_txn(const struct state *state, PyObject *dictionary);

#endif
