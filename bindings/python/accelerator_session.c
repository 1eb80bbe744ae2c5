/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Session: its lifetime, its mutex, and the callbacks that can cancel a statement.
 * accelerator_sql.h has the invariants, and kiln/_session.py the methods.
 */
#include "accelerator_sql.h"

#include <signal.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum {
    POLL_MS = 50,      /* between two looks for signals, each of which takes the GIL */
    POLL_STEPS = 8192, /* of SQLite's virtual machine between two callbacks (sql/api/sql_guard.c) */
    MISUSE = -1        /* for the method _error, in place of SQLite's result code */
};

static unsigned forks; /* between the process that loaded the module and this one */
static uint64_t thread_count;
static uintptr_t token_count;
static thread_local uint64_t own_serial;
static thread_local struct call *detached; /* this thread's call, while it is in the library */

uint64_t
thread_serial(void)
{
    if (own_serial == 0)
        own_serial = ++thread_count;
    return own_serial;
}

bool
greenlets_are_used(const struct state *state)
{
    PyObject *function =
        PyDict_GetItemWithError(PyModule_GetDict(state->threading), state->names[NAME_get_ident]);

    return function != NULL && !Py_IS_TYPE(function, &PyCFunction_Type);
}

static PyObject *
greenlet_id(const struct state *state)
{
    return CALL_METHOD(state, state->threading, get_ident, NULL);
}

/* Let the other greenlets run, as rule 8 of kiln/_handles.py says. */
static bool
greenlet_pause(void)
{
    static const double seconds = 0.001;
    PyObject *time = PyImport_ImportModule("time");
    bool ok = time != NULL && succeeded(PyObject_CallMethod(time, "sleep", "d", seconds));

    Py_XDECREF(time);
    return ok;
}

static void
fork_count(void)
{
    forks++;
}

static void
forks_watch(void)
{
    (void)pthread_atfork(NULL, NULL, fork_count);
}

bool
session_is_inherited(const struct session *session)
{
    return session->forks != forks;
}

bool
session_is_open(const struct session *session)
{
    return session->sql != NULL && !session->is_taken && !session_is_inherited(session);
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* `message` is moved.  None stands for the reason why the session is closed. */
static PyObject *
error_new(struct session *session, kiln_status status, PyObject *message, int code)
{
    PyObject *method = message != NULL
                           ? PyObject_GetAttr(&session->base, session->state->names[NAME__error])
                           : NULL;
    PyObject *error =
        method != NULL ? PyObject_CallFunction(method, "iOi", (int)status, message, code) : NULL;

    Py_XDECREF(method);
    Py_XDECREF(message);
    return error != NULL ? error : exception_take();
}

static bool
misuse_raise(struct session *session, const char *message)
{
    exception_raise(error_new(session, KILN_STATE,
                              message != NULL ? PyUnicode_FromString(message) : NONE, MISUSE));
    return false;
}

/* Returns 1 if the caller is inside one of the session's calls, 0 if not, or -1. */
static int
caller_is_holder(const struct session *session)
{
    if (session->holder != thread_serial() || session->greenlet == NULL)
        return session->holder == thread_serial();
    PyObject *holder = Py_NewRef(session->greenlet), *caller = greenlet_id(session->state);
    int is_holder = caller != NULL ? PyObject_RichCompareBool(caller, holder, Py_EQ) : -1;
    Py_XDECREF(caller);
    Py_DECREF(holder);
    return is_holder;
}

/* `refusal` is the message for a caller that holds the mutex already. */
static bool
session_lock(struct session *session, const char *refusal)
{
    uint64_t me = thread_serial();

    while (session->holder == me) {
        int is_holder = caller_is_holder(session);
        if (is_holder != 0)
            return is_holder > 0 && misuse_raise(session, refusal);
        if (!greenlet_pause())
            return false;
    }
    if (pthread_mutex_trylock(&session->mutex) != 0) {
        PyThreadState *saved = PyEval_SaveThread();
        pthread_mutex_lock(&session->mutex);
        PyEval_RestoreThread(saved);
    }
    assert(session->holder == 0 && session->greenlet == NULL);
    session->holder = me;
    return true;
}

static void
session_unlock(struct session *session)
{
    reference_set(&session->greenlet, NULL);
    session->holder = 0;
    pthread_mutex_unlock(&session->mutex);
}

bool
call_try(struct call *call, struct session *session)
{
    if (session_is_inherited(session) || pthread_mutex_trylock(&session->mutex) != 0)
        return false;
    *call = (struct call){.session = session};
    session->holder = thread_serial();
    return true;
}

bool
call_enter(struct call *call, struct session *session)
{
    if (!session_is_open(session))
        return misuse_raise(session, NULL);
    if (!session_lock(session, "cannot use a connection from inside one of its own calls"))
        return false;
    if (!session_is_open(session)) {
        session_unlock(session);
        return misuse_raise(session, NULL);
    }
    *call = (struct call){.session = session, .traces = session->traces};
    if (session->dropped != NULL)
        statements_collect(call);
    return true;
}

void
call_detach(struct call *call)
{
    assert(call->session->holder != 0 && call->thread_state == NULL);
    detached = call;
    call->thread_state = PyEval_SaveThread();
}

void
call_attach(struct call *call)
{
    PyEval_RestoreThread(call->thread_state);
    call->thread_state = NULL;
    detached = NULL;
}

bool
call_check(struct call *call, kiln_status status)
{
    bool failed = status != KILN_OK && status != KILN_NOTFOUND;

    if (status == CALL_CANCELED && call->status == KILN_OK) {
        call->status = KILN_CANCELED;
        call->code = SQLITE_INTERRUPT;
        call->message = PyUnicode_FromString("the statement was interrupted");
    } else if (failed && call->status == KILN_OK) {
        const char *message = lib.kiln_sql_error(call->session->sql);
        call->status = status;
        call->code = call->session->sql != NULL ? lib.kiln_sql_error_code(call->session->sql) : 0;
        call->message = PyUnicode_DecodeUTF8(message, (Py_ssize_t)strlen(message), "replace");
    }
    return !failed && call->cause == NULL;
}

PyObject *
call_failure_take(struct call *call)
{
    PyObject *cause = call->cause, *message = call->message;
    kiln_status status = call->status;
    bool cause_wins = cause != NULL && (call->cause_wins || status == KILN_OK ||
                                        !PyErr_GivenExceptionMatches(cause, PyExc_Exception));

    call->cause = call->message = NULL;
    call->status = KILN_OK;
    if (cause_wins || status == KILN_OK) {
        Py_XDECREF(message);
        return cause;
    }
    PyObject *error = error_new(call->session, status, message, call->code);
    if (cause != NULL && error != NULL && PyExceptionInstance_Check(error))
        PyException_SetCause(error, Py_NewRef(cause));
    Py_XDECREF(cause);
    return error;
}

static void
writer_note(struct session *session, bool has_written)
{
    uint64_t writer = !session->in_transaction ? 0
                      : has_written            ? session->holder
                                               : session->writer;

    if (session->writers != NULL && (writer != 0) != (session->writer != 0)) {
        PyObject *pending = exception_take();
        (void)(writer != 0 ? PySet_Add : PySet_Discard)(session->writers, &session->base);
        PyErr_Clear(); /* the set only improves the message of a deadlock, and the order of waits */
        exception_raise(pending);
    }
    session->writer = writer;
}

bool
call_leave(struct call *call)
{
    struct session *session = call->session;

    assert(session->holder != 0 && call->thread_state == NULL);
    if (session->dropped != NULL || session->cached_count > session->cache_max)
        statements_collect(call);
    session->in_transaction = session->sql != NULL && lib.kiln_sql_in_transaction(session->sql);
    if (session->sql != NULL)
        session->total_changes = lib.kiln_sql_total_changes(session->sql);
    writer_note(session, call->has_written);
    session_unlock(session);
    if (call->status == KILN_OK && call->cause == NULL)
        return PyErr_Occurred() == NULL;
    PyObject *pending = exception_take(), *failure = call_failure_take(call);
    if (pending != NULL)
        reference_set(&failure, pending);
    exception_raise(failure);
    return false;
}

/* ---- callbacks ------------------------------------------------------------------------------- */

struct call *
callback_enter(void)
{
    struct call *call = detached;

    assert(call != NULL);
    call_attach(call);
    if (!call->has_called_back && greenlets_are_used(call->session->state)) {
        call->session->greenlet = greenlet_id(call->session->state);
        if (call->session->greenlet == NULL)
            callback_fail(call, true);
    }
    call->has_called_back = true;
    return call;
}

void
callback_fail(struct call *call, bool wins)
{
    PyObject *error = exception_take();

    if (call->cause != NULL) {
        Py_XDECREF(error);
        return;
    }
    call->cause = error;
    call->cause_wins = wins;
}

static bool
only_interrupts(const struct state *state, int number)
{
    PyObject *handler = PyObject_CallFunction(state->imports[IMPORT_getsignal], "i", number);
    bool is_harmless = handler != NULL && (handler == state->imports[IMPORT_default_int_handler] ||
                                           !PyCallable_Check(handler));

    Py_XDECREF(handler);
    PyErr_Clear();
    return is_harmless;
}

/* A program's own handler may use the connection, so it must wait for the end of the call, as with
 * sqlite3.  Python's handler for Ctrl-C only raises KeyboardInterrupt, and need not wait. */
static bool
signals_check(const struct state *state)
{
    int number = 1;

    while (number < NSIG && only_interrupts(state, number))
        number++;
    if (number == NSIG)
        return PyErr_CheckSignals() == 0;
    if (!only_interrupts(state, SIGINT) || !PyOS_InterruptOccurred())
        return true;
    PyErr_SetNone(PyExc_KeyboardInterrupt);
    return false;
}

/* Returns whether the handler cancels the statement. */
static bool
progress_call(struct call *call)
{
    struct session *session = call->session;
    int cancels = 0;

    while (cancels == 0 && session->progress != NULL && session->steps >= session->progress_steps) {
        PyObject *handler = Py_NewRef(session->progress), *answer = PyObject_CallNoArgs(handler);
        session->steps -= session->progress_steps;
        cancels = answer != NULL ? PyObject_IsTrue(answer) : -1;
        Py_XDECREF(answer);
        Py_DECREF(handler);
    }
    if (cancels < 0)
        callback_fail(call, false);
    if (cancels != 0)
        session->steps = 0;
    return cancels != 0;
}

static bool
poll_is_due(struct session *session)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    uint64_t now_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
    if (now_ms - session->polled_ms < POLL_MS)
        return false;
    session->polled_ms = now_ms;
    return !session->is_dbapi || syscall(SYS_gettid) == getpid(); /* only that runs handlers */
}

bool
call_poll(struct call *call, int64_t steps)
{
    struct session *session = call->session;
    bool is_due = !call->is_fragile && poll_is_due(session), cancels = false;
    bool counts =
        !call->skips_progress && atomic_load_explicit(&session->has_progress, memory_order_relaxed);

    assert(call == detached);
    if (!is_due && !counts)
        return false;
    if (counts) {
        (void)callback_enter();
        session->steps += steps;
        cancels = progress_call(call);
    } else {
        call_attach(call);
    }
    if (is_due && !cancels) {
        cancels = session->is_dbapi ? !signals_check(session->state)
                                    : !succeeded(CALL_METHOD(session->state, session, _poll, NULL));
        if (cancels)
            callback_fail(call, true);
    }
    call_detach(call);
    return cancels;
}

bool
session_signals_check(struct session *session)
{
    /* `polled_ms` belongs to the holder of the mutex. */
    return session->holder != 0 || !poll_is_due(session) || signals_check(session->state);
}

static int
progress_callback(void *token, uint64_t done, uint64_t total)
{
    (void)done;
    (void)total;
    return detached != NULL && detached->session->token == (uintptr_t)token &&
           call_poll(detached, POLL_STEPS);
}

/* The main thread's interrupt callback.  `context` is the one for calls through ctypes. */
static int
interrupt_callback(void *context)
{
    int (*other)(void *);

    if (detached != NULL)
        return call_poll(detached, 0);
    memcpy(&other, &context, sizeof(other));
    return other(NULL);
}

static PyObject *
accelerator_interrupt_set(PyObject *module, PyObject *function)
{
    void *context;

    (void)module;
    if (!pointer_read(function, &context))
        return NULL;
    lib.kiln_interrupt_set(context != NULL ? interrupt_callback : NULL, context);
    return NONE;
}

/* ---- methods --------------------------------------------------------------------------------- */

static PyObject *
session_open(PyObject *self, PyObject *args)
{
    struct session *session = (struct session *)self;
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    struct call call;
    kiln_sql *sql = NULL;
    PyObject *db, *shared = NULL;
    void *state = NULL;

    if (!PyArg_ParseTuple(args, "OIIn|O", &db, &options.flags, &options.wait_ms,
                          &session->cache_max, &shared) ||
        !pointer_read(db, &session->db) || (shared != NULL && !pointer_read(shared, &state)))
        return NULL;
    if (lib.kiln_sql_open == NULL || session->sql != NULL || session->cache_max < 0 ||
        !call_try(&call, session))
        return PyErr_Format(PyExc_RuntimeError, "cannot open this session");
    options.progress = progress_callback;
    session->token = ++token_count;
    options.progress_context = (void *)session->token; /* NOLINT(performance-no-int-to-ptr) */
    session->is_plain = true;
    call_detach(&call);
    kiln_status status = lib.kiln_sql_open(session->db, &options, &sql);
    call_attach(&call);
    if (sql != NULL && state != NULL)
        lib.kiln_sql_state_join(state, sql);
    session->sql = sql;
    (void)call_check(&call, status);
    return call_leave(&call) ? NONE : NULL;
}

/* No cursor refers to one of its statements, and it has no transaction. */
static bool
session_is_idle(const struct session *session)
{
    if (session->in_transaction || session->dropped != NULL)
        return false;
    for (const struct statement *each = session->newest; each != NULL; each = each->older)
        if (each->is_used)
            return false;
    return true;
}

/* The cursors of the old session still refer to it, and so find it closed.  The GIL is held
 * throughout, so no call can begin on either session. */
static PyObject *
session_adopt(PyObject *self, PyObject *other)
{
    struct session *to = (struct session *)self, *from = (struct session *)other;

    if (!session_is_instance(other) || to->token != 0 || session_is_inherited(to))
        return PyErr_Format(PyExc_RuntimeError, "only a new session can adopt another");
    if (!session_is_open(from) || !from->is_plain || !session_is_idle(from))
        return PyBool_FromLong(false);
    if (pthread_mutex_trylock(&from->mutex) != 0)
        return PyBool_FromLong(false);
    assert(from->reader_count == 0 && from->total_changes == 0 && from->writer == 0);
    PyObject *empty = to->cache;
    to->db = from->db;
    to->sql = from->sql;
    to->token = from->token;
    to->cache = from->cache;
    to->newest = from->newest;
    to->oldest = from->oldest;
    to->cached_count = from->cached_count;
    to->cache_max = from->cache_max;
    to->is_plain = true;
    from->sql = NULL;
    from->progress = NULL;
    from->cache = empty;
    from->newest = from->oldest = NULL;
    from->cached_count = 0;
    pthread_mutex_unlock(&from->mutex);
    return PyBool_FromLong(true);
}

static PyObject *
session_close(PyObject *self, PyObject *unused)
{
    struct session *session = (struct session *)self;
    struct call call = {.session = session, .is_fragile = true};

    (void)unused;
    if (session_is_inherited(session))
        return NONE;
    if (!session_lock(session, "cannot close a connection from inside one of its own calls"))
        return NULL;
    kiln_sql *sql = session->sql;
    session->sql = NULL;
    session->progress = NULL;
    statements_forget(session);
    call_detach(&call);
    if (sql != NULL)
        lib.kiln_sql_close(sql);
    call_attach(&call);
    reference_set(&call.cause, NULL); /* of an unfinished window function */
    return call_leave(&call) ? NONE : NULL;
}

bool
session_use_txn(struct call *call, kiln_txn *txn)
{
    PyObject *pending = exception_take();
    bool was_fragile = call->is_fragile;

    call->is_fragile = true;
    call_detach(call);
    kiln_status status = lib.kiln_sql_use(call->session->sql, txn);
    call_attach(call);
    call->is_fragile = was_fragile;
    bool ok = call_check(call, status);
    exception_raise(pending);
    return ok;
}

static PyObject *
session_use(PyObject *self, PyObject *pointer)
{
    kiln_txn *txn = NULL;
    struct call call;

    if ((pointer != Py_None && !pointer_read(pointer, &txn)) ||
        !call_enter(&call, (struct session *)self))
        return NULL;
    (void)session_use_txn(&call, txn);
    return call_leave(&call) ? NONE : NULL;
}

static PyObject *
session_interrupt(PyObject *self, PyObject *unused)
{
    const struct session *session = (struct session *)self;

    (void)unused;
    if (session->sql != NULL && !session_is_inherited(session))
        lib.kiln_sql_interrupt(session->sql);
    return NONE;
}

static PyObject *
session_limit(PyObject *self, PyObject *args)
{
    struct call call;
    int category, limit;

    if (!PyArg_ParseTuple(args, "ii", &category, &limit) ||
        !call_enter(&call, (struct session *)self))
        return NULL;
    call.session->is_plain &= limit < 0;
    limit = lib.sqlite3_limit(lib.kiln_sql_sqlite(call.session->sql), category, limit);
    return call_leave(&call) ? PyLong_FromLong(limit) : NULL;
}

static PyObject *
session_config(PyObject *self, PyObject *args)
{
    struct call call;
    int option, value;

    if (!PyArg_ParseTuple(args, "ii", &option, &value) ||
        !call_enter(&call, (struct session *)self))
        return NULL;
    call.session->is_plain &= value < 0;
    call.is_fragile = true;
    call_detach(&call);
    const kiln_status status = lib.kiln_sql_config(call.session->sql, option, value, &value);
    call_attach(&call);
    (void)call_check(&call, status);
    return call_leave(&call) ? PyBool_FromLong(value) : NULL;
}

static PyObject *
session_set_progress(PyObject *self, PyObject *args)
{
    struct session *session = (struct session *)self;
    PyObject *kept, *handler;
    int steps;

    if (!PyArg_ParseTuple(args, "O!Oi", &PyDict_Type, &kept, &handler, &steps))
        return NULL;
    PyObject *old = Py_XNewRef(PyDict_GetItemWithError(kept, Py_None));
    if (PyDict_SetItem(kept, Py_None, handler) != 0) {
        Py_XDECREF(old);
        return NULL;
    }
    session->progress = handler != Py_None && steps > 0 ? handler : NULL;
    session->progress_steps = steps;
    session->steps = 0;
    atomic_store_explicit(&session->has_progress, session->progress != NULL, memory_order_relaxed);
    Py_XDECREF(old);
    return NONE;
}

static PyObject *
session_serve_dbapi(PyObject *self, PyObject *args)
{
    struct session *session = (struct session *)self;
    PyObject *writers;
    int checks_thread;

    if (!PyArg_ParseTuple(args, "O!pi", &PySet_Type, &writers, &checks_thread,
                          &session->detect_types))
        return NULL;
    reference_set(&session->writers, Py_NewRef(writers));
    session->thread = checks_thread ? thread_serial() : 0;
    session->is_dbapi = true;
    return NONE;
}

static PyObject *
session_get_is_open(PyObject *self, void *unused)
{
    const struct session *session = (struct session *)self;

    (void)unused;
    return PyBool_FromLong(session->sql != NULL && !session_is_inherited(session));
}

static PyObject *
session_get_holder(PyObject *self, void *unused)
{
    const struct session *session = (struct session *)self;

    (void)unused;
    if (session->holder == 0 || session_is_inherited(session))
        return NONE;
    int is_holder = caller_is_holder(session);
    return is_holder >= 0 ? PyUnicode_FromString(is_holder ? "self" : "other") : NULL;
}

static int
session_traverse(PyObject *self, visitproc visit, void *arg)
{
    Py_VISIT(((struct session *)self)->writers);
    Py_VISIT(Py_TYPE(self));
    return 0;
}

/* It does not close the kiln_sql, because the database may be gone.  The owner must do that. */
static void
session_dealloc(PyObject *self)
{
    struct session *session = (struct session *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    PyObject_GC_UnTrack(self);
    if (session->cache != NULL)
        statements_forget(session);
    Py_XDECREF(session->cache);
    Py_XDECREF(session->writers);
    Py_XDECREF(session->begins);
    Py_XDECREF(session->greenlet);
    PyObject_GC_Del(self);
    Py_DECREF(type);
}

bool
session_is_instance(PyObject *object)
{
    return state_of_type(Py_TYPE(object), session_dealloc) != NULL;
}

static PyObject *
session_new(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct session *session = (struct session *)PyType_GenericNew(type, args, keywords);

    if (session == NULL)
        return NULL;
    (void)pthread_once(&once, forks_watch);
    session->state = state_of_type(type, session_dealloc);
    session->forks = forks;
    pthread_mutex_init(&session->mutex, NULL);
    session->cache = PyDict_New();
    if (session->cache != NULL)
        return &session->base;
    Py_DECREF(&session->base);
    return NULL;
}

static PyMethodDef session_methods[] = {
    {"open", session_open, METH_VARARGS, NULL},
    {"adopt", session_adopt, METH_O, NULL},
    {"close", session_close, METH_NOARGS, NULL},
    {"use", session_use, METH_O, NULL},
    {"load", session_load, METH_VARARGS, NULL},
    {"query", METHOD(session_query), METH_FASTCALL, NULL},
    {"interrupt", session_interrupt, METH_NOARGS, NULL},
    {"limit", session_limit, METH_VARARGS, NULL},
    {"config", session_config, METH_VARARGS, NULL},
    {"copy_rows", session_copy_rows, METH_VARARGS, NULL},
    {"set_progress", session_set_progress, METH_VARARGS, NULL},
    {"serve_dbapi", session_serve_dbapi, METH_VARARGS, NULL},
    {"create_function", session_create_function, METH_VARARGS, NULL},
    {"create_collation", session_create_collation, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};

static PyMemberDef session_members[] = {
    {"in_transaction", T_BOOL, offsetof(struct session, in_transaction), READONLY, NULL},
    {"total_changes", T_LONGLONG, offsetof(struct session, total_changes), READONLY, NULL},
    {"is_taken", T_BOOL, offsetof(struct session, is_taken), 0, NULL},
    {"is_plain", T_BOOL, offsetof(struct session, is_plain), 0, NULL},
    {"traces", T_BOOL, offsetof(struct session, traces), 0, NULL},
    {"begins", T_OBJECT, offsetof(struct session, begins), 0, NULL},
    {NULL, 0, 0, 0, NULL},
};

static PyGetSetDef session_properties[] = {
    {"is_open", session_get_is_open, NULL, NULL, NULL},
    {"holder", session_get_holder, NULL, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL},
};

static PyType_Slot session_slots[] = {
    {Py_tp_new, (void *)session_new},
    {Py_tp_methods, session_methods},
    {Py_tp_members, session_members},
    {Py_tp_getset, session_properties},
    {Py_tp_traverse, (void *)session_traverse},
    {Py_tp_dealloc, (void *)session_dealloc},
    {0, NULL},
};

PyType_Spec session_spec = {
    .name = "kiln._accelerator.Session",
    .basicsize = sizeof(struct session),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    .slots = session_slots,
};

PyMethodDef session_functions[] = {
    {"interrupt_set", accelerator_interrupt_set, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
