/* SPDX-License-Identifier: Apache-2.0 */
/* TransactionFields, the base class of Transaction: `with`, and the opening of collections. */
#include "accelerator_txn.h"

struct transaction {
    PyObject base;
    const struct state *state;
    PyObject *database, *handle;
};

static void transaction_dealloc(PyObject *object);

static PyObject *
transaction_create(PyTypeObject *type, PyObject *database, PyObject *handle)
{
    const struct state *state = state_of_type(type, transaction_dealloc);

    if (state == NULL)
        return PyErr_Format(PyExc_TypeError, "expected a subclass of TransactionFields");
    struct transaction *self = (struct transaction *)PyType_GenericAlloc(type, 0);

    if (self == NULL)
        return NULL;
    self->state = state;
    self->database = Py_NewRef(database);
    self->handle = Py_NewRef(handle);
    return (PyObject *)self;
}

/* `args` is (database, handle). */
static PyObject *
transaction_new(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    PyObject *database, *handle;

    (void)keywords;
    if (!PyArg_UnpackTuple(args, "Transaction", 2, 2, &database, &handle) ||
        !handle_is_valid(state_of_type(type, transaction_dealloc), handle))
        return NULL;
    return transaction_create(type, database, handle);
}

/* `args` is (a Database, its DbHandle, the class of the transaction, that of its handle). */
static PyObject *
accelerator_reader_begin(PyObject *module, PyObject *const *args, Py_ssize_t count)
{
    (void)module;
    if (!arguments_check("_reader_begin", count, 4, 4))
        return NULL;
    if (!PyType_Check(args[2]) || !PyType_Check(args[3]))
        return PyErr_Format(PyExc_TypeError, "expected two classes");
    PyObject *handle = handle_reader_new((PyTypeObject *)args[3], args[1]);

    if (handle == NULL)
        return NULL;
    PyObject *transaction = transaction_create((PyTypeObject *)args[2], args[0], handle);

    if (transaction != NULL)
        Py_DECREF(handle);
    else
        handle_abandon(handle);
    return transaction;
}

/* ---- its life -------------------------------------------------------------------------------- */

static PyObject *
transaction_enter(PyObject *object, PyObject *unused)
{
    const struct transaction *self = (struct transaction *)object;
    struct guard guard;
    const bool is_usable = guard_enter(&guard, self->state, Py_NewRef(self->handle), false);

    (void)unused;
    return guard_leave(&guard, is_usable ? Py_NewRef(object) : NULL);
}

static PyObject *
transaction_exit(PyObject *object, PyObject *const *args, Py_ssize_t count)
{
    const struct transaction *self = (struct transaction *)object;

    if (!arguments_check("__exit__", count, 1, 3))
        return NULL;
    if (handle_writes(self->handle))
        return CALL_METHOD(self->state, object, _exit_writer, args[0], NULL);
    return handle_finish(self->state, self->handle, Py_None);
}

static PyObject *
transaction_collect(PyObject *object, PyObject *unused)
{
    const struct transaction *self = (struct transaction *)object;

    (void)unused;
    return handle_is_open(self->handle) ? handle_finish(self->state, self->handle, Py_None) : NONE;
}

/* ---- definitions ----------------------------------------------------------------------------- */

enum definition { COLLECTION, CONTAINER };

/* `create` is NULL if it was omitted. */
static bool
definition_open(const struct transaction *self, enum definition kind, PyObject *name,
                PyObject *create, uint32_t *number_out)
{
    const int creates = create != NULL ? PyObject_IsTrue(create) : 0;
    PyObject *encoded = NULL;
    const char *bytes = NULL;
    struct guard guard;
    kiln_status status;

    if (creates < 0)
        return false;
    if (guard_enter(&guard, self->state, Py_NewRef(self->handle), false))
        encoded = name_encode(self->state, name, &bytes);
    if (encoded == NULL)
        return succeeded(guard_leave(&guard, NULL));
    PyThreadState *saved = PyEval_SaveThread();

    if (kind == COLLECTION)
        status = lib.kiln_coll_open(guard.txn, bytes, creates ? KILN_COLL_CREATE : 0, number_out);
    else if (creates)
        status = lib.kiln_container_define(guard.txn, bytes, number_out);
    else
        status = lib.kiln_container_find(guard.txn, bytes, number_out);
    PyEval_RestoreThread(saved);
    const bool ok = status_check(self->state, status);

    Py_DECREF(encoded);
    return succeeded(guard_leave(&guard, ok ? NONE : NULL));
}

static PyObject *
transaction_collection(PyObject *object, PyObject *const *args, Py_ssize_t count,
                       PyObject *keywords)
{
    static const struct signature signature = {
        "collection", {"name", "create"}, .positional = 1, .optional = 1};
    const struct transaction *self = (struct transaction *)object;
    PyTypeObject *type = (PyTypeObject *)self->state->imports[IMPORT_Collection];
    PyObject *values[3];
    kiln_coll coll = 0;

    if (!arguments_sort(&signature, args, count, keywords, values) ||
        !definition_open(self, COLLECTION, values[0], values[1], &coll))
        return NULL;
    struct collection *collection = (struct collection *)PyType_GenericAlloc(type, 0);

    if (collection == NULL)
        return NULL;
    collection->state = self->state;
    collection->transaction = Py_NewRef(object);
    collection->handle = Py_NewRef(self->handle);
    collection->name = Py_NewRef(values[0]);
    collection->coll = coll;
    return (PyObject *)collection;
}

/* `args` is (name, create).  Returns the number. */
static PyObject *
transaction_container(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kiln_container number = 0;

    if (!arguments_check("_container_open", count, 2, 2) ||
        !definition_open((struct transaction *)self, CONTAINER, args[0], args[1], &number))
        return NULL;
    return PyLong_FromUnsignedLong(number);
}

/* ---- the type -------------------------------------------------------------------------------- */

static PyObject *
transaction_txn(PyObject *object, void *unused)
{
    const struct transaction *self = (struct transaction *)object;

    (void)unused;
    return PyObject_GetAttr(self->handle, self->state->names[NAME_pointer]);
}

static int
transaction_traverse(PyObject *self, visitproc visit, void *arg)
{
    Py_VISIT(((struct transaction *)self)->database);
    Py_VISIT(((struct transaction *)self)->handle);
    Py_VISIT(Py_TYPE(self));
    return 0;
}

static void
transaction_dealloc(PyObject *object)
{
    struct transaction *self = (struct transaction *)object;
    PyObject *type = (PyObject *)Py_TYPE(object);

    PyObject_GC_UnTrack(object);
    Py_DECREF(self->handle);
    Py_DECREF(self->database);
    PyObject_GC_Del(object);
    Py_DECREF(type);
}

static PyMethodDef methods[] = {
    {"__enter__", transaction_enter, METH_NOARGS, NULL},
    {"__exit__", METHOD(transaction_exit), METH_FASTCALL, NULL},
    {"__del__", transaction_collect, METH_NOARGS, NULL},
    {"collection", METHOD(transaction_collection), METH_FASTCALL | METH_KEYWORDS,
     "collection($self, name, *, create=False)\n--\n\n"
     "The collection of this name.  If it is missing: NotFoundError, unless `create` is set."},
    {"_container_open", METHOD(transaction_container), METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static PyMemberDef members[] = {
    {"database", T_OBJECT_EX, offsetof(struct transaction, database), READONLY, NULL},
    {"_handle", T_OBJECT_EX, offsetof(struct transaction, handle), READONLY, NULL},
    {NULL, 0, 0, 0, NULL},
};

static PyGetSetDef properties[] = {
    {"_txn", transaction_txn, NULL, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyType_Slot slots[] = {
    {Py_tp_new, (void *)transaction_new},
    {Py_tp_getset, properties},
    {Py_tp_members, members},
    {Py_tp_methods, methods},
    {Py_tp_traverse, (void *)transaction_traverse},
    {Py_tp_dealloc, (void *)transaction_dealloc},
    {0, NULL},
};

PyType_Spec transaction_spec = {
    .name = "kiln._accelerator.TransactionFields",
    .basicsize = sizeof(struct transaction),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = slots,
};

PyMethodDef transaction_functions[] = {
    {"_reader_begin", METHOD(accelerator_reader_begin), METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};
