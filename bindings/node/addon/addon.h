/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon.h -- what the files of the Node addon share.
 *
 * Only the binding's JavaScript calls the addon, and kiln_addon.js declares each call.  A handle is
 * an address in a number, which its owner in JavaScript keeps valid (README.md, rules 1 and 2).
 *
 * A function that returns `bool` or a `napi_value` returns false or NULL after it has thrown.
 */
#ifndef KILN_NODE_ADDON_H
#define KILN_NODE_ADDON_H

#define NAPI_VERSION 10
#include <node_api.h>
#include <sqlite3.h>
#include <stdatomic.h>

#include "internal/kiln_client_frontend.h"
#include "internal/kiln_frontend.h"
#include "kiln_client.h"
#include "kiln_runtime.h"
#include "kiln_sql.h"

/* The addon links with no library of kiln.  JavaScript chooses the files and loads each at its first
 * use, and the addon then finds these functions.  SQLite is the one that libkiln-sql uses. */
/* clang-format off */
#define ADDON_ENGINE_CALLS(X) \
    X(kiln_delete) X(kiln_error_last) X(kiln_get) X(kiln_interrupt_set) X(kiln_put) \
    X(kiln_record_append) X(kiln_record_clear) X(kiln_record_items_marked) \
    X(kiln_txn_abort) X(kiln_txn_begin) X(kiln_txn_id) X(kiln_value_read) X(kiln_value_size)
#define ADDON_SQL_CALLS(X) \
    X(kiln_sql_changes) X(kiln_sql_close) X(kiln_sql_column_count) X(kiln_sql_column_name) \
    X(kiln_sql_column_type) X(kiln_sql_error) X(kiln_sql_error_code) X(kiln_sql_exec) \
    X(kiln_sql_finalize) X(kiln_sql_in_transaction) X(kiln_sql_last_id) X(kiln_sql_open) \
    X(kiln_sql_parameter_count) X(kiln_sql_parameter_name) X(kiln_sql_prepare) X(kiln_sql_reset) \
    X(kiln_sql_sqlite) X(kiln_sql_start) X(kiln_sql_step) X(kiln_sql_use) X(kiln_sql_writes) \
    X(sqlite3_aggregate_context) X(sqlite3_column_count) X(sqlite3_create_function_v2) \
    X(sqlite3_create_window_function) X(sqlite3_errmsg) X(sqlite3_finalize) X(sqlite3_prepare_v2) \
    X(sqlite3_result_blob64) X(sqlite3_result_double) X(sqlite3_result_error) \
    X(sqlite3_result_error_nomem) X(sqlite3_result_int64) X(sqlite3_result_text64) \
    X(sqlite3_user_data) X(sqlite3_value_blob) X(sqlite3_value_bytes) X(sqlite3_value_double) \
    X(sqlite3_value_int64) X(sqlite3_value_text) X(sqlite3_value_type)
/* A build of SQLite may lack these. */
#define ADDON_ORIGIN_CALLS(X) \
    X(sqlite3_column_database_name) X(sqlite3_column_origin_name) X(sqlite3_column_table_name)
#define ADDON_CLIENT_CALLS(X) \
    X(kiln_client_attach) X(kiln_client_batch_free) X(kiln_client_batch_new) \
    X(kiln_client_batch_words) X(kiln_client_close) X(kiln_client_create) X(kiln_client_drop) \
    X(kiln_client_error) X(kiln_client_loader_add) X(kiln_client_loader_abort) \
    X(kiln_client_loader_flush) X(kiln_client_loader_open) X(kiln_client_open) \
    X(kiln_client_partitions) X(kiln_client_reply_free) X(kiln_client_split) \
    X(kiln_client_sql_close) X(kiln_client_sql_next) X(kiln_client_sql_open) \
    X(kiln_client_transact) X(kiln_client_where) X(kiln_client_feed_close) \
    X(kiln_client_feed_position) X(kiln_client_watch_open) X(kiln_client_watch_page) \
    X(kiln_client_rows_open) X(kiln_client_rows_next) X(kiln_client_rows_keep) \
    X(kiln_client_rows_close) X(kiln_client_sql_keep) X(kiln_client_load_files)

struct addon_library {
#define ADDON_MEMBER(name) __typeof__(name) *(name);
    ADDON_ENGINE_CALLS(ADDON_MEMBER)
    ADDON_SQL_CALLS(ADDON_MEMBER)
    ADDON_ORIGIN_CALLS(ADDON_MEMBER)
    ADDON_CLIENT_CALLS(ADDON_MEMBER)
#undef ADDON_MEMBER
};
/* clang-format on */

enum {                         /* flags of a conversion; kiln_addon.js has the same numbers */
       ADDON_SAFE_NUMBERS = 1, /* an integer becomes a number if that is exact, not a BigInt */
       ADDON_ALL_NUMBERS = 2,  /* every integer becomes a number */
       ADDON_BIND_DOUBLES = 4  /* a whole number does not become an integer */
};

/* Copies of JavaScript values.  A text or bytes is followed by a zero byte. */
struct addon_values {
    kiln_datum *datums;
    uint32_t count, capacity;
    char *bytes;
    size_t bytes_size, bytes_capacity;
};

enum { ADDON_ROW_WIDTH_MAX = 64 };

/* Memory that JavaScript reads after a call, which is cheaper than returning an object. */
struct addon_outcome {
    double done, changes, last_id, has_new_columns;
    int64_t exact_last_id;
    double row_width;                    /* 0 unless `row` has the result */
    kiln_datum row[ADDON_ROW_WIDTH_MAX]; /* its texts are the result of the call, as one string */
    uint8_t bytes[4096];                 /* a small value of `get` */
};

/* A member of a circular list, or its head. */
struct addon_link {
    struct addon_link *next, *previous;
};

/* One for each load of the addon.  Other threads use only `lib`, `stopping` and `finished`. */
struct addon {
    napi_env env;
    struct addon_library lib;
    napi_ref pack, error_of, map_of, outcome_buffer;
    struct addon_outcome *outcome;
    struct addon_values arguments; /* of the current call; no JavaScript runs while they are used */
    struct addon_link sessions, handles, jobs; /* the newest first */
    napi_threadsafe_function finished;         /* delivers the result of a job */
    atomic_bool stopping;                      /* interrupts all jobs */
    bool is_in_worker;
};

struct addon_session {
    struct addon_link link; /* first */
    struct addon_link statements;
    struct addon *addon;
    kiln_db *db;
    kiln_sql *sql;
    napi_ref error_of;
    uint64_t refreshed_txn_id;
    bool busy; /* a call is in the library, and may be running a callback */
};

/* ---- addon.c ---- */

/* Fetch `count` arguments of a call.  Missing ones are undefined. */
struct addon *addon_enter(napi_env env, napi_callback_info info, size_t count, napi_value *argv);
void addon_link_add(struct addon_link *head, struct addon_link *link);
void addon_link_remove(struct addon_link *link);
napi_value addon_call(const struct addon *addon, napi_ref function, size_t count,
                      const napi_value *argv);
/* The result of error_of(status, message, code). */
napi_value addon_error(const struct addon *addon, napi_ref error_of, kiln_status status,
                       const char *message, int code);
/* Throw that error, unless a callback has thrown already.  Returns NULL. */
napi_value addon_throw(const struct addon *addon, napi_ref error_of, kiln_status status,
                       const char *message, int code);
napi_value addon_no_memory(const struct addon *addon);
/* Is the worker of this napi_env being terminated?  Only its own thread may ask. */
int addon_is_terminated(void *env);
/* End a call of kiln.h: true for KILN_OK, and false for the status `no`.  Any other is thrown. */
napi_value addon_engine_result(struct addon *addon, kiln_status status, kiln_status no);

/* ---- addon_values.c ---- */

uint32_t addon_uint32(napi_env env, napi_value value);
void *addon_pointer(napi_env env, napi_value value);
napi_value addon_address(napi_env env, const void *pointer);
napi_value addon_number(napi_env env, double number);
napi_value addon_text(napi_env env, const char *text); /* NULL becomes null */
bool addon_is_ascii(const uint8_t *bytes, size_t size);
napi_value addon_value(const struct addon *addon, const kiln_datum *datum, uint32_t flags);
kiln_item addon_item(const kiln_datum *datum);
/* Replace the contents of `values`. */
bool addon_values_read(const struct addon *addon, struct addon_values *values, size_t count,
                       const napi_value *argv, uint32_t flags);
bool addon_values_read_array(const struct addon *addon, struct addon_values *values,
                             napi_value array, uint32_t flags);
/* Free the memory of large values. */
void addon_values_trim(struct addon_values *values);
void addon_values_free(struct addon_values *values);

/* ---- the calls of each other file, each list ending with a NULL name ---- */

struct addon_export {
    const char *name;
    napi_callback call;
};
extern const struct addon_export addon_key_exports[], addon_record_exports[], addon_sql_exports[],
    addon_function_exports[], addon_client_exports[];

/* The session with this address.  It throws if the session is busy. */
struct addon_session *addon_session_of(const struct addon *addon, napi_value address);
void addon_sessions_close(struct addon *addon);
void addon_clients_close(struct addon *addon);

#endif
