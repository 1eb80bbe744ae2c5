/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln._accelerator: the parts of the Python package that run for each statement, row or key.
 *
 * The module is not linked with kiln's libraries.  It receives the addresses that ctypes has
 * resolved, so both use the same engine.  Python code builds the exceptions, and converts the
 * rarer types.
 *
 * A function that returns false or NULL has set an exception, unless its comment says otherwise.
 * Any allocation may run a finalizer, and any finalizer may call this module again.
 */
#ifndef KILN_ACCELERATOR_H
#define KILN_ACCELERATOR_H

#include <pyconfig.h>
#ifndef Py_GIL_DISABLED           /* a free-threaded CPython has no stable ABI */
#define Py_LIMITED_API 0x030b0000 /* one binary for CPython 3.11 and later */
#endif
#include <Python.h>
#include <structmember.h>

#include <assert.h>
#include <sqlite3.h>
#include <stddef.h>
#include <string.h>

#include "internal/kiln_arrow.h"
#include "internal/kiln_client_frontend.h"
#include "internal/kiln_frontend.h"
#include "internal/kiln_sql_frontend.h"
#include "kiln.h"
#include "kiln_client.h"
#include "kiln_collections.h"
#include "kiln_edit.h"
#include "kiln_runtime.h"
#include "kiln_schema.h"
#include "kiln_sql.h"

/* clang-format off */
#define ENGINE_FUNCTIONS(X) \
    X(kiln_put) X(kiln_get) X(kiln_delete) X(kiln_value_size) X(kiln_txn_begin) X(kiln_txn_id) \
    X(kiln_txn_abort) X(kiln_cursor_first) X(kiln_cursor_last) X(kiln_cursor_next) \
    X(kiln_cursor_prev) X(kiln_cursor_seek) X(kiln_cursor_seek_before) X(kiln_cursor_item) \
    X(kiln_interrupt_set) X(kiln_error_last) X(kiln_arrow_out_calls) X(kiln_txn_begin_with) \
    X(kiln_coll_open) X(kiln_container_define) X(kiln_container_find) X(kiln_field_name) \
    X(kiln_container_field_find) X(kiln_record_new) X(kiln_record_free) X(kiln_record_clear) \
    X(kiln_record_append) X(kiln_record_items_marked) X(kiln_record_version) X(kiln_record_get) \
    X(kiln_record_add) X(kiln_record_upsert) X(kiln_record_update_if) X(kiln_record_patch) \
    X(kiln_record_cursor_next) \
    X(kiln_record_cursor_prev) X(kiln_value_append) X(kiln_compare_swap) X(kiln_range_split) \
    X(kiln_put_many) X(kiln_get_many_into) X(kiln_delete_many) X(kiln_delete_blind) \
    X(kiln_cursor_open) X(kiln_cursor_close) \
    X(kiln_cursor_bounds) X(kiln_cursor_next_many) X(kiln_cursor_prev_many) \
    X(kiln_index_cursor_open_range) X(kiln_index_cursor_next_many) X(kiln_index_cursor_close)
#define CLIENT_FUNCTIONS(X) \
    X(kiln_client_batch_new) X(kiln_client_batch_words) X(kiln_client_batch_free) \
    X(kiln_client_reply_free) X(kiln_client_sql_open) X(kiln_client_sql_next) \
    X(kiln_client_rows_open) X(kiln_client_rows_next) X(kiln_client_rows_close) \
    X(kiln_client_sql_close) X(kiln_client_session_sql)
#define SQL_FUNCTIONS(X) \
    X(kiln_sql_open) X(kiln_sql_close) X(kiln_sql_use) X(kiln_sql_error) X(kiln_sql_error_code) \
    X(kiln_sql_sqlite) X(kiln_sql_in_transaction) X(kiln_sql_last_id) X(kiln_sql_interrupt) \
    X(kiln_sql_classify) X(kiln_sql_prepare) X(kiln_sql_finalize) X(kiln_sql_writes) \
    X(kiln_sql_parameter_count) X(kiln_sql_parameter_name) X(kiln_sql_column_count) \
    X(kiln_sql_column_name) X(kiln_sql_column_type) X(kiln_sql_start) X(kiln_sql_next) \
    X(kiln_sql_reset) X(kiln_sql_changes) X(kiln_sql_step) X(kiln_sql_keep_instants) \
    X(kiln_sql_state_join) X(kiln_sql_verb_of) X(kiln_sql_shapes) \
    X(kiln_sql_total_changes) X(kiln_sql_config) \
    X(sqlite3_limit) X(sqlite3_errmsg) X(sqlite3_user_data) \
    X(sqlite3_aggregate_context) X(sqlite3_create_function) X(sqlite3_create_window_function) \
    X(sqlite3_create_collation) X(sqlite3_value_type) X(sqlite3_value_int64) \
    X(sqlite3_value_double) X(sqlite3_value_text) X(sqlite3_value_blob) X(sqlite3_value_bytes) \
    X(sqlite3_result_int64) X(sqlite3_result_double) X(sqlite3_result_text64) \
    X(sqlite3_result_blob64) X(sqlite3_result_error)

/* The attributes and methods that this module uses. */
#define NAMES(X) \
    X(refuse) X(tidy) X(end_leases) X(transactions) X(closing) X(pointer) X(RLock) X(_txn) \
    X(_number) X(_dictionary) X(container) X(known) X(names) X(id) X(version) \
    X(_handle) X(_get_failed) X(pause) X(_exit_writer) \
    X(_has) X(_arrive) X(get_ident) X(_error) X(_poll) X(_before_write) X(_arguments) \
    X(_current) X(_note) X(_autocommit) X(_execute_remote) X(_execute_many_remote) \
    X(_control_remote) X(_run_script) X(row_factory) X(text_factory) X(cursor) X(execute) X(executemany) \
    X(executescript) X(commit) X(rollback) X(step) X(inverse) X(value) X(finalize) X(__getitem__) \
    X(BEGIN) X(COMMIT) X(ROLLBACK) X(in_transaction) X(last_id) X(_is_lost) X(has_written) \
    X(_has_rows) \
    X(_session) X(_detect_types) X(_direct) X(_direct_prepare) X(_waiting) X(_lock) X(_request) \
    X(_conclude) X(_callbacks) X(error) X(plan) X(ended) X(close) X(acquire) X(release)

/* What the package supplies from Python: see kiln/_dictionary.py and kiln/_dbapi_cursor.py. */
#define IMPORTS(X) \
    X(check) X(as_name) X(as_bytes) X(as_datetime) X(microseconds) X(signed) X(unsigned) \
    X(c_void_p) X(datetime) X(TooBigError) X(Group) X(Record) X(Collection) \
    X(ProgrammingError) X(OperationalError) X(PrepareProtocol) X(Mapping) X(Row) \
    X(SqliteRow) X(adapt) X(adapters) X(converters) X(describe) X(float_text) X(stand_in) \
    X(RemoteSession) X(prepare_cached) X(getsignal) X(default_int_handler)

#define FUNCTION_MEMBER(name) typeof(name) *(name);
#define NAME_INDEX(name) NAME_##name,
#define IMPORT_INDEX(name) IMPORT_##name,
struct library {
    ENGINE_FUNCTIONS(FUNCTION_MEMBER) CLIENT_FUNCTIONS(FUNCTION_MEMBER)
    SQL_FUNCTIONS(FUNCTION_MEMBER)
};
enum name { NAMES(NAME_INDEX) NAME_COUNT };
enum import { IMPORTS(IMPORT_INDEX) IMPORT_COUNT };
/* clang-format on */

enum type {
    TYPE_TXN_FIELDS,
    TYPE_TRANSACTION,
    TYPE_COLLECTION,
    TYPE_PLACE,
    TYPE_ITEMS,
    TYPE_SESSION,
    TYPE_QUERY,
    TYPE_CURSOR,
    TYPE_EXPORT,
    TYPE_COUNT
};

struct state {
    PyObject *types[TYPE_COUNT];
    PyObject *names[NAME_COUNT];
    PyObject *imports[IMPORT_COUNT]; /* NULL until their module is imported */
    PyObject *minus_one, *zero, *one, *no_arguments;
    PyObject *threading, *connection_type;
};

/* A process has one engine, so all instances of the module share these. */
extern struct library lib;

#define METHOD(function) ((PyCFunction)(void (*)(void))(function))
#define NONE Py_NewRef(Py_None) /* in newer headers, Py_RETURN_NONE assumes that None is immortal */
#define CALL_METHOD(state, object, name, ...)                                                      \
    PyObject_CallMethodObjArgs((PyObject *)(object), (state)->names[NAME_##name], __VA_ARGS__)

/* Replace a reference.  `value` is moved, and may be NULL. */
static inline void
reference_set(PyObject **reference, PyObject *value)
{
    PyObject *old = *reference;
    *reference = value;
    Py_XDECREF(old);
}

/* Release the result of a call, and return whether there was one. */
static inline bool
succeeded(PyObject *result)
{
    Py_XDECREF(result);
    return result != NULL;
}

static inline PyObject *
bytes_new(const void *data, size_t size)
{
    return PyBytes_FromStringAndSize(data, (Py_ssize_t)size);
}

/* Both are moved, and may be NULL after an error. */
static inline PyObject *
pair_new(PyObject *key, PyObject *value)
{
    PyObject *pair = key != NULL && value != NULL ? PyTuple_New(2) : NULL;

    if (pair == NULL) {
        Py_XDECREF(key);
        Py_XDECREF(value);
        return NULL;
    }
    (void)PyTuple_SetItem(pair, 0, key);
    (void)PyTuple_SetItem(pair, 1, value);
    return pair;
}

/* Borrow the contents of bytes.  None and NULL give a slice without data. */
static inline bool
slice_read(PyObject *bytes, kiln_slice *slice_out)
{
    char *data = NULL;
    Py_ssize_t size = 0;

    if (bytes != NULL && bytes != Py_None && PyBytes_AsStringAndSize(bytes, &data, &size) != 0)
        return false;
    *slice_out = (kiln_slice){data, (size_t)size};
    return true;
}

/* ---- accelerator.c --------------------------------------------------------------------------- */

/* Copy the pointer that a ctypes object holds. */
bool pointer_read(PyObject *object, void *pointer_out);

bool arguments_check(const char *name, Py_ssize_t count, Py_ssize_t count_min,
                     Py_ssize_t count_max);

/* The parameters of a method.  The last `optional` ones may be omitted. */
struct signature {
    const char *method, *names[4]; /* NULL ends the names */
    Py_ssize_t positional, optional;
};

/* Sort the arguments of a METH_FASTCALL | METH_KEYWORDS call.  An omitted one is NULL. */
bool arguments_sort(const struct signature *signature, PyObject *const *args, Py_ssize_t count,
                    PyObject *keywords, PyObject *values_out[3]);

/* `format` has one %U, for the name of the object's type.  Returns false. */
bool type_error_raise(const char *format, PyObject *object);

/* The state of the module that has created `type` or one of its bases, which `dealloc` identifies.
 * NULL, with no exception, if `type` has no such base. */
struct state *state_of_type(PyTypeObject *type, destructor dealloc);

/* Set methods that are written in C on a class that is written in Python.  Returns None. */
PyObject *methods_add(PyObject *type, PyMethodDef *methods);

/* Take the current exception, with its traceback; and raise one, which is moved.  Both allow NULL. */
PyObject *exception_take(void);
void exception_raise(PyObject *exception);

/* ---- the other files ------------------------------------------------------------------------- */

extern PyType_Spec txn_fields_spec, place_spec, session_spec, query_spec, cursor_spec, export_spec;
extern PyMethodDef place_functions[], value_functions[], session_functions[],
    connection_functions[];
extern PyType_Spec items_spec, transaction_spec, collection_spec;
extern PyMethodDef transaction_functions[];
extern PyMethodDef encode_functions[], decode_functions[], container_functions[], range_functions[];
extern PyMethodDef client_functions[], remote_functions[], finalizer_functions[], batch_functions[];

#endif
