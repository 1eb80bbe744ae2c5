/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A __del__ that does not lose the exception of a signal handler: see kiln/_finalizer.py.
 *
 * It is written in C because a handler can run on entry to a Python function, before any `try`.
 */
#include "accelerator.h"

/* A method has no access to the module's state. */
static PyObject *method_name;

static int
deferred_raise(void *exception)
{
    exception_raise(exception);
    return -1;
}

static PyObject *
finalizer_run(PyObject *self, PyObject *unused)
{
    PyObject *result = PyObject_CallMethodObjArgs(self, method_name, NULL);

    (void)unused;
    if (result != NULL)
        return result;
    PyObject *error = exception_take();
    PyObject *defers = PyObject_CallMethod(self, "_on_collect_error", "O", error);
    bool is_deferred = defers == Py_True && Py_AddPendingCall(deferred_raise, error) == 0;
    if (is_deferred)
        return defers;
    if (succeeded(defers))
        exception_raise(error);
    else
        Py_DECREF(error);
    return NULL;
}

static PyObject *
accelerator_finalizer_methods(PyObject *module, PyObject *type)
{
    static PyMethodDef methods[] = {{"__del__", finalizer_run, METH_NOARGS, NULL},
                                    {NULL, NULL, 0, NULL}};

    (void)module;
    if (method_name == NULL)
        method_name = PyUnicode_InternFromString("_on_collect");
    return method_name != NULL ? methods_add(type, methods) : NULL;
}

PyMethodDef finalizer_functions[] = {
    {"finalizer_methods", accelerator_finalizer_methods, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
