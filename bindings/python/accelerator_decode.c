/* SPDX-License-Identifier: Apache-2.0 */
/* Turn the items of a record into a Record. */
#include "accelerator_records.h"

enum { STACK_ITEMS = 64 };

/* Where the next item of a group goes. */
struct member {
    PyObject *group;
    PyObject *key;    /* from a mark, or NULL */
    PyObject *lists;  /* a list of the open lists, or NULL */
    kiln_field field; /* of the last item */
};

struct decoder {
    const struct state *state;
    kiln_txn *txn;
    PyObject *names; /* the dictionary's dict from fields to names */
    struct member members[KILN_RECORD_DEPTH_MAX + 2];
    uint32_t member_count;
};

static void
members_truncate(struct decoder *decoder, uint32_t count)
{
    while (decoder->member_count > count) {
        const struct member *member = &decoder->members[--decoder->member_count];

        Py_DECREF(member->group);
        Py_XDECREF(member->key);
        Py_XDECREF(member->lists);
    }
}

static PyObject *
name_of(const struct decoder *decoder, kiln_field field)
{
    char bytes[KILN_NAME_MAX + 1] = "";
    PyObject *number = PyLong_FromUnsignedLong(field);
    PyObject *name =
        number != NULL ? Py_XNewRef(PyDict_GetItemWithError(decoder->names, number)) : NULL;

    if (name == NULL && PyErr_Occurred() == NULL) {
        const kiln_status status =
            field != 0 ? lib.kiln_field_name(decoder->txn, field, bytes, sizeof(bytes)) : KILN_OK;

        if (status_check(decoder->state, status))
            name = PyUnicode_DecodeUTF8(bytes, (Py_ssize_t)strlen(bytes), "surrogateescape");
        if (name != NULL && PyDict_SetItem(decoder->names, number, name) != 0)
            Py_CLEAR(name);
    }
    Py_XDECREF(number);
    return name;
}

static bool
list_open(struct member *member, PyObject *list)
{
    if (member->lists == NULL)
        member->lists = PyList_New(0);
    return member->lists != NULL && PyList_Append(member->lists, list) == 0;
}

/* A name that recurs in its group makes a list of its values. */
static bool
named_take(struct member *member, PyObject *name, PyObject *value)
{
    PyObject *known = PyDict_GetItemWithError(member->group, name);
    const bool opens = PyList_CheckExact(value);

    if (known == NULL || known == Py_None)
        return PyDict_SetItem(member->group, name, value) == 0 &&
               (!opens || list_open(member, value));
    if (value == Py_None)
        return true;
    PyObject *list = PyList_CheckExact(known) ? Py_NewRef(known) : Py_BuildValue("[O]", known);
    const bool ok = list != NULL && PyDict_SetItem(member->group, name, list) == 0 &&
                    (opens ? list_open(member, list) : PyList_Append(list, value) == 0);

    Py_XDECREF(list);
    return ok;
}

static Py_ssize_t
open_count(const struct member *member)
{
    return member->lists != NULL ? PyList_Size(member->lists) : 0;
}

/* An empty list is one that a mark has opened. */
static bool
value_take(struct decoder *decoder, const kiln_item *item, PyObject *value)
{
    struct member *member = &decoder->members[item->depth];
    const Py_ssize_t count = open_count(member);

    if (count > 0)
        return PyList_Append(PyList_GetItem(member->lists, count - 1), value) == 0 &&
               (!PyList_CheckExact(value) || list_open(member, value));
    PyObject *name = member->key != NULL ? member->key : name_of(decoder, item->field);

    member->key = NULL;
    const bool ok = name != NULL && named_take(member, name, value);

    Py_XDECREF(name);
    return ok;
}

static bool
is_mark(const kiln_item *item, int kind)
{
    return item->type == KILN_MARK && item->integer == kind;
}

/* The literal of an integer beyond 64 bits takes the place of its double. */
static PyObject *
double_value(const kiln_item *item, const kiln_item *next)
{
    if (next == NULL || !is_mark(next, KILN_MARK_LITERAL))
        return PyFloat_FromDouble(item->real);
    const char *text = next->data.data;

    for (size_t i = next->data.size > 1 && text[0] == '-'; i < next->data.size; i++)
        if (text[i] < '0' || text[i] > '9')
            return PyFloat_FromDouble(item->real);
    return PyObject_CallFunction((PyObject *)&PyLong_Type, "N",
                                 PyUnicode_DecodeUTF8(text, (Py_ssize_t)next->data.size, NULL));
}

/* `next` is NULL for the last item. */
static bool
item_take(struct decoder *decoder, const kiln_item *item, const kiln_item *next)
{
    struct member *member = &decoder->members[item->depth];
    PyObject *value;

    assert(item->depth < decoder->member_count);
    if (is_mark(item, KILN_MARK_LITERAL))
        return true;
    /* An edit may have inserted other members between the elements of an array. */
    if (item->field != member->field || is_mark(item, KILN_MARK_KEY))
        reference_set(&member->lists, NULL);
    member->field = item->field;
    if (is_mark(item, KILN_MARK_CLOSE))
        return open_count(member) == 0 || PySequence_DelItem(member->lists, -1) == 0;
    if (is_mark(item, KILN_MARK_KEY)) {
        reference_set(&member->key,
                      PyUnicode_DecodeUTF8(item->data.data, (Py_ssize_t)item->data.size, NULL));
        return member->key != NULL;
    }
    if (item->type == KILN_MARK)
        value = is_mark(item, KILN_MARK_NULL) ? NONE : PyList_New(0);
    else if (item->type == KILN_DOUBLE)
        value = double_value(item, next);
    else
        value = item_value(decoder->state, item);
    const bool ok = value != NULL && value_take(decoder, item, value);

    if (ok && item->type == KILN_GROUP) {
        members_truncate(decoder, item->depth + 1);
        assert(decoder->member_count < sizeof(decoder->members) / sizeof(*decoder->members));
        decoder->members[decoder->member_count++] = (struct member){.group = Py_NewRef(value)};
    }
    Py_XDECREF(value);
    return ok;
}

static bool
items_take(struct decoder *decoder, const kiln_record *record)
{
    kiln_item few[STACK_ITEMS], *items = few;
    size_t count = 0;
    kiln_status status = lib.kiln_record_items_marked(record, items, STACK_ITEMS, &count);

    if (status == KILN_TRUNCATED) {
        if ((items = PyMem_New(kiln_item, count)) == NULL)
            return PyErr_NoMemory() != NULL;
        status = lib.kiln_record_items_marked(record, items, count, &count);
    }
    bool ok = status_check(decoder->state, status);

    for (size_t i = 0; ok && i < count; i++)
        ok = item_take(decoder, &items[i], i + 1 < count ? &items[i + 1] : NULL);
    if (items != few)
        PyMem_Free(items);
    return ok;
}

/* The class has the default, 0. */
static bool
number_set(const struct state *state, PyObject *record, enum name name, uint64_t number)
{
    if (number == 0)
        return true;
    PyObject *value = PyLong_FromUnsignedLongLong(number);
    const bool ok = value != NULL && PyObject_SetAttr(record, state->names[name], value) == 0;

    Py_XDECREF(value);
    return ok;
}

PyObject *
record_decode(const struct state *state, kiln_txn *txn, PyObject *dictionary,
              const kiln_record *record, uint64_t id)
{
    PyObject *result = txn != NULL ? PyObject_CallNoArgs(state->imports[IMPORT_Record]) : NULL;
    struct decoder decoder;

    if (result == NULL)
        return NULL;
    decoder.state = state;
    decoder.txn = txn;
    decoder.names = PyObject_GetAttr(dictionary, state->names[NAME_names]);
    decoder.members[0] = (struct member){.group = Py_NewRef(result)};
    decoder.member_count = 1;
    bool ok = decoder.names != NULL && number_set(state, result, NAME_id, id);

    if (ok && record != NULL)
        ok = number_set(state, result, NAME_version, lib.kiln_record_version(record)) &&
             items_take(&decoder, record);
    members_truncate(&decoder, 0);
    Py_XDECREF(decoder.names);
    if (!ok)
        Py_CLEAR(result);
    return result;
}

kiln_txn *
dictionary_txn(const struct state *state, PyObject *dictionary)
{
    PyObject *pointer = PyObject_GetAttr(dictionary, state->names[NAME__txn]);
    kiln_txn *txn = NULL;

    if (pointer != NULL && pointer_read(pointer, (void *)&txn) && txn == NULL)
        PyErr_SetString(PyExc_ValueError, "the transaction has ended");
    Py_XDECREF(pointer);
    return txn;
}

/* `args` is (dictionary, record, id). */
static PyObject *
accelerator_decode(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    const struct state *state = PyModule_GetState(module);
    const kiln_record *record;

    if (!arguments_check("decode", count, 3, 3) || !pointer_read(args[1], (void *)&record))
        return NULL;
    const uint64_t id = PyLong_AsUnsignedLongLong(args[2]);

    if (PyErr_Occurred() != NULL)
        return NULL;
    return record_decode(state, dictionary_txn(state, args[0]), args[0], record, id);
}

/* `args` is (an array of kiln_item without marks, count). */
static PyObject *
accelerator_item_values(PyObject *module, PyObject *args)
{
    Py_buffer view;
    Py_ssize_t count;

    if (!PyArg_ParseTuple(args, "y*n", &view, &count))
        return NULL;
    assert(count <= view.len / (Py_ssize_t)sizeof(kiln_item));
    PyObject *values = PyList_New(count);

    for (Py_ssize_t i = 0; values != NULL && i < count; i++) {
        PyObject *value = item_value(PyModule_GetState(module), (const kiln_item *)view.buf + i);

        if (value == NULL || PyList_SetItem(values, i, value) != 0)
            Py_CLEAR(values);
    }
    PyBuffer_Release(&view);
    return values;
}

PyMethodDef decode_functions[] = {
    {"decode_record", METHOD(accelerator_decode), METH_FASTCALL, NULL},
    {"item_values", accelerator_item_values, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};
