/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turn mappings into items.
 *
 * A list of two or more values, without None or an inner list, is a repeated field.  Any other list,
 * a None, and a key that cannot be a name get marks.
 */
#include "accelerator_records.h"

#define OTHER_FIELD "(other)" /* of every key that cannot be a name */

struct encoder {
    const struct state *state;
    kiln_txn *txn;
    uint32_t container;
    PyObject *dictionary; /* borrowed */
    PyObject *known;      /* its dict from names to (field, type) */
    PyObject *batch;      /* the list of all Items so far */
    struct items *items;  /* borrowed: the last of them */
    bool has_hidden;      /* a local field has replaced a shared one, which items may have */
};

/* Where a value stands.  `nesting` counts both lists and dicts. */
struct level {
    uint32_t depth, nesting;
};

/* ---- lists ----------------------------------------------------------------------------------- */

static bool
is_list(PyObject *value)
{
    return PyList_Check(value) || PyTuple_Check(value);
}

/* A borrowed element, or NULL past the end.  Python code may change a list between two calls. */
static PyObject *
element_at(PyObject *list, Py_ssize_t index)
{
    if (PyList_Check(list))
        return index < PyList_Size(list) ? PyList_GetItem(list, index) : NULL;
    return index < PyTuple_Size(list) ? PyTuple_GetItem(list, index) : NULL;
}

static bool
is_repeated_field(PyObject *list)
{
    Py_ssize_t count = 0;

    for (PyObject *each; (each = element_at(list, count)) != NULL; count++)
        if (each == Py_None || is_list(each))
            return false;
    return count > 1;
}

/* NOLINTBEGIN(misc-no-recursion): KILN_JSON_DEPTH_MAX limits the depth */
/* Whether it has anything but lists and None. */
static bool
has_value(PyObject *given, uint32_t nesting)
{
    PyObject *each;

    if (!is_list(given) || nesting > KILN_JSON_DEPTH_MAX)
        return given != Py_None;
    for (Py_ssize_t i = 0; (each = element_at(given, i)) != NULL; i++)
        if (has_value(each, nesting + 1))
            return true;
    return false;
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* item->field stays 0 if the container has no field of this name. */
static bool
field_find(const struct encoder *encoder, PyObject *name, kiln_item *item)
{
    PyObject *known = PyDict_GetItemWithError(encoder->known, name);
    const char *bytes;

    if (known != NULL) {
        item->field = (kiln_field)PyLong_AsUnsignedLong(PyTuple_GetItem(known, 0));
        item->type = (kiln_type)PyLong_AsLong(PyTuple_GetItem(known, 1));
        return true;
    }
    PyObject *encoded = PyErr_Occurred() == NULL ? name_encode(encoder->state, name, &bytes) : NULL;

    if (encoded == NULL)
        return false;
    const kiln_status status = lib.kiln_container_field_find(encoder->txn, encoder->container,
                                                             bytes, &item->field, &item->type);

    Py_DECREF(encoded);
    if (status != KILN_OK) {
        item->field = 0;
        return status == KILN_NOTFOUND || status_check(encoder->state, status);
    }
    known = Py_BuildValue("Ii", item->field, (int)item->type);
    const bool ok = known != NULL && PyDict_SetItem(encoder->known, name, known) == 0;

    Py_XDECREF(known);
    return ok;
}

/* Whether a field can have the key as its name.  What is no text is refused later. */
static bool
name_check(PyObject *key, bool *is_name_out)
{
    Py_ssize_t size = 0;

    *is_name_out = true;
    if (!PyUnicode_Check(key))
        return true;
    const unsigned char *bytes = (const unsigned char *)PyUnicode_AsUTF8AndSize(key, &size);

    if (bytes == NULL)
        return false;
    *is_name_out = size > 0 && size <= KILN_NAME_MAX;
    for (Py_ssize_t i = 0; *is_name_out && i < size; i++)
        *is_name_out = bytes[i] >= ' ' && bytes[i] != 0x7f;
    return true;
}

static bool
is_plain_dict(const struct state *state, PyObject *value)
{
    const PyObject *type = (PyObject *)Py_TYPE(value);

    return PyDict_CheckExact(value) || type == state->imports[IMPORT_Group] ||
           type == state->imports[IMPORT_Record];
}

/* The type of a value that needs no decision; 0 for any other. */
static kiln_type
plain_type(const struct state *state, PyObject *value)
{
    int overflows = 0;

    if (PyUnicode_CheckExact(value))
        return KILN_TEXT;
    if (PyLong_CheckExact(value)) {
        (void)PyLong_AsLongLongAndOverflow(value, &overflows);
        return overflows == 0 ? KILN_INT : 0;
    }
    if (PyFloat_CheckExact(value))
        return KILN_DOUBLE;
    if (PyBool_Check(value))
        return KILN_BOOL;
    if (PyBytes_CheckExact(value))
        return KILN_BYTES;
    if ((PyObject *)Py_TYPE(value) == state->imports[IMPORT_datetime])
        return KILN_DATETIME;
    return is_plain_dict(state, value) ? KILN_GROUP : 0;
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool
mark_add(struct encoder *encoder, int kind, kiln_field field, uint32_t depth, PyObject *text)
{
    const kiln_item mark = {.field = field, .type = KILN_MARK, .depth = depth, .integer = kind};

    return items_add(encoder->state, encoder->items, mark, text);
}

/* Dictionary.field_for returns (field, type, the literal of a huge int or None, has_hidden). */
static bool
decided_add(struct encoder *encoder, PyObject *name, PyObject *value, kiln_item *item)
{
    PyObject *decision = PyObject_CallMethod(encoder->dictionary, "field_for", "OOOI", name, value,
                                             encoder->batch, item->depth);
    PyObject *literal;
    int type, has_hidden;

    if (decision == NULL)
        return false;
    bool ok = PyArg_ParseTuple(decision, "IiOp", &item->field, &type, &literal, &has_hidden);

    if (ok) {
        item->type = (kiln_type)type;
        encoder->has_hidden |= has_hidden;
        ok = items_add(encoder->state, encoder->items, *item, value);
    }
    if (ok && literal != Py_None)
        ok = mark_add(encoder, KILN_MARK_LITERAL, item->field, item->depth, literal);
    Py_DECREF(decision);
    return ok;
}

static bool
too_deep(const struct encoder *encoder, const char *what, int limit)
{
    PyErr_Format(encoder->state->imports[IMPORT_TooBigError], "%s are nested more than %d deep",
                 what, limit);
    return false;
}

static bool members_add(struct encoder *encoder, PyObject *mapping, struct level level);

static bool
value_add(struct encoder *encoder, PyObject *name, PyObject *value, struct level level)
{
    const kiln_type type = plain_type(encoder->state, value);
    kiln_item item = {.depth = level.depth};
    bool ok = field_find(encoder, name, &item);
    const bool takes_type = item.type == type || item.type == KILN_ANY;
    const bool fits = item.field != 0 && type != 0 && takes_type;

    item.type = type;
    if (ok)
        ok = fits ? items_add(encoder->state, encoder->items, item, value)
                  : decided_add(encoder, name, value, &item);
    if (!ok || item.type != KILN_GROUP)
        return ok;
    if (level.depth >= KILN_RECORD_DEPTH_MAX)
        return too_deep(encoder, "groups", KILN_RECORD_DEPTH_MAX);
    return members_add(encoder, value, (struct level){level.depth + 1, level.nesting + 1});
}

typedef bool adder(struct encoder *encoder, PyObject *name, PyObject *value, struct level level);

static bool
elements_add(struct encoder *encoder, PyObject *name, PyObject *list, struct level level,
             adder *add)
{
    PyObject *each;
    bool ok = true;

    level.nesting++;
    for (Py_ssize_t i = 0; ok && (each = Py_XNewRef(element_at(list, i))) != NULL; i++) {
        ok = add(encoder, name, each, level);
        Py_DECREF(each);
    }
    return ok;
}

static bool
marked_add(struct encoder *encoder, PyObject *name, PyObject *given, struct level level)
{
    if (given == Py_None)
        return mark_add(encoder, KILN_MARK_NULL, 0, level.depth, NULL);
    if (!is_list(given))
        return value_add(encoder, name, given, level);
    if (level.nesting >= KILN_JSON_DEPTH_MAX)
        return too_deep(encoder, "lists and dicts", KILN_JSON_DEPTH_MAX);
    return mark_add(encoder, KILN_MARK_OPEN, 0, level.depth, NULL) &&
           elements_add(encoder, name, given, level, marked_add) &&
           mark_add(encoder, KILN_MARK_CLOSE, 0, level.depth, NULL);
}

/* `name` is the key, or OTHER_FIELD.  The marks get the member's field, once it has one. */
static bool
marked_member_add(struct encoder *encoder, PyObject *key, PyObject *name, PyObject *given,
                  struct level level)
{
    const size_t first = encoder->items->count;
    const bool occurs = has_value(given, 0);
    kiln_item found = {0};

    if (name == key && !field_find(encoder, key, &found))
        return false;
    const bool has_field = name == key && (occurs || found.field != 0);

    if (!has_field && !mark_add(encoder, KILN_MARK_KEY, 0, level.depth, key))
        return false;
    if (!marked_add(encoder, name, given, level))
        return false;
    if (occurs && !field_find(encoder, name, &found))
        return false;
    for (size_t i = first; i < encoder->items->count; i++) {
        kiln_item *item = &encoder->items->array[i];

        if (item->type == KILN_MARK && item->depth == level.depth)
            item->field = found.field;
    }
    return true;
}

static bool
member_add(struct encoder *encoder, PyObject *key, PyObject *given, struct level level)
{
    bool is_name;

    if (!name_check(key, &is_name))
        return false;
    if (is_name && given != Py_None && !is_list(given))
        return value_add(encoder, key, given, level);
    if (is_name && given != Py_None && is_repeated_field(given))
        return elements_add(encoder, key, given, level, value_add);
    PyObject *name = is_name ? Py_NewRef(key) : PyUnicode_FromString(OTHER_FIELD);
    const bool ok = name != NULL && marked_member_add(encoder, key, name, given, level);

    Py_XDECREF(name);
    return ok;
}

static bool
members_add(struct encoder *encoder, PyObject *mapping, struct level level)
{
    PyObject *key, *given, *pairs = NULL;
    Py_ssize_t place = 0;
    bool ok = true;

    if (!is_plain_dict(encoder->state, mapping)) {
        pairs = PyObject_CallMethod(mapping, "items", NULL);
        if (pairs != NULL)
            reference_set(&pairs,
                          PyObject_CallFunctionObjArgs((PyObject *)&PyDict_Type, pairs, NULL));
        if ((mapping = pairs) == NULL)
            return false;
    }
    while (ok && PyDict_Next(mapping, &place, &key, &given)) {
        Py_INCREF(key); /* Python code may change the dict */
        Py_INCREF(given);
        ok = member_add(encoder, key, given, level);
        Py_DECREF(key);
        Py_DECREF(given);
    }
    Py_XDECREF(pairs);
    return ok;
}
/* NOLINTEND(misc-no-recursion) */

/* ---- records --------------------------------------------------------------------------------- */

static bool
encoder_begin(struct encoder *encoder, const struct state *state, kiln_txn *txn,
              PyObject *dictionary)
{
    *encoder = (struct encoder){.state = state, .txn = txn, .dictionary = dictionary};
    if (txn == NULL || !attribute_read(state, dictionary, NAME_container, &encoder->container))
        return false;
    encoder->known = PyObject_GetAttr(dictionary, state->names[NAME_known]);
    encoder->batch = encoder->known != NULL ? PyList_New(0) : NULL;
    return encoder->batch != NULL;
}

static bool
items_begin(struct encoder *encoder)
{
    encoder->items = items_new(encoder->state);
    const bool ok =
        encoder->items != NULL && PyList_Append(encoder->batch, (PyObject *)encoder->items) == 0;

    Py_XDECREF((PyObject *)encoder->items);
    return ok;
}

static PyObject *
encoder_end(struct encoder *encoder, bool ok)
{
    Py_XDECREF(encoder->known);
    if (!ok)
        Py_CLEAR(encoder->batch);
    return encoder->batch;
}

PyObject *
records_flatten(const struct state *state, kiln_txn *txn, PyObject *dictionary, PyObject *mappings)
{
    struct encoder encoder;
    bool ok = encoder_begin(&encoder, state, txn, dictionary);
    PyObject *each;

    for (Py_ssize_t i = 0; ok && (each = Py_XNewRef(element_at(mappings, i))) != NULL; i++) {
        ok = items_begin(&encoder) && members_add(&encoder, each, (struct level){0, 1});
        Py_DECREF(each);
        if (ok && encoder.has_hidden) { /* start again */
            encoder.has_hidden = false;
            ok = PyList_SetSlice(encoder.batch, 0, i + 1, NULL) == 0;
            i = -1;
        }
    }
    return encoder_end(&encoder, ok);
}

static PyObject *
accelerator_flatten(PyObject *module, PyObject *args)
{
    const struct state *state = PyModule_GetState(module);
    PyObject *dictionary, *mappings;

    if (!PyArg_ParseTuple(args, "OO!", &dictionary, &PyList_Type, &mappings))
        return NULL;
    return records_flatten(state, dictionary_txn(state, dictionary), dictionary, mappings);
}

/* `args` is (dictionary, name, a list of values).  Returns a list with one Items. */
static PyObject *
accelerator_occurrences(PyObject *module, PyObject *args)
{
    const struct state *state = PyModule_GetState(module);
    PyObject *dictionary, *name, *values;
    struct encoder encoder;

    if (!PyArg_ParseTuple(args, "OOO!", &dictionary, &name, &PyList_Type, &values))
        return NULL;
    const bool ok = encoder_begin(&encoder, state, dictionary_txn(state, dictionary), dictionary) &&
                    items_begin(&encoder) &&
                    elements_add(&encoder, name, values, (struct level){0, 0}, value_add);

    return encoder_end(&encoder, ok);
}

static PyObject *
accelerator_has_value(PyObject *module, PyObject *given)
{
    (void)module;
    return PyBool_FromLong(has_value(given, 0));
}

PyMethodDef encode_functions[] = {
    {"_flatten", accelerator_flatten, METH_VARARGS, NULL},
    {"_occurrences", accelerator_occurrences, METH_VARARGS, NULL},
    {"has_value", accelerator_has_value, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
