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
#include "internal/kiln_inference.h"
#include "kiln_client.h"
#include "kiln_runtime.h"
#include "kiln_sql.h"

/* The addon links with no library of kiln.  JavaScript chooses the files and loads each at its first
 * use, and the addon then finds these functions.  SQLite is the one that libkiln-sql uses. */
/* clang-format off */
#define ADDON_ENGINE_CALLS(X) \
    X(kiln_coll_open) X(kiln_column_adopt) X(kiln_compare_swap) X(kiln_container_define) \
    X(kiln_container_field_define) X(kiln_container_field_find) X(kiln_container_find) \
    X(kiln_counter_add) X(kiln_cursor_bounds) X(kiln_cursor_close) X(kiln_cursor_next_many) \
    X(kiln_cursor_open) X(kiln_cursor_prev_many) X(kiln_delete) X(kiln_delete_blind) \
    X(kiln_delete_many) X(kiln_delete_range) X(kiln_dictionary_stamp) X(kiln_error_last) \
    X(kiln_field_describe) X(kiln_field_name) X(kiln_get) X(kiln_get_many) \
    X(kiln_index_cursor_close) X(kiln_index_cursor_next) X(kiln_index_cursor_open_range) \
    X(kiln_index_cursor_position) X(kiln_index_cursor_prev) X(kiln_index_cursor_resume) \
    X(kiln_index_describe) X(kiln_index_find) X(kiln_index_range_count) X(kiln_interrupt_set) \
    X(kiln_item_from_text) X(kiln_key_bool) X(kiln_key_bytes) X(kiln_key_datetime) \
    X(kiln_key_double) X(kiln_key_int) X(kiln_key_prefix_end) X(kiln_key_read_bool) \
    X(kiln_key_read_bytes) X(kiln_key_read_datetime) X(kiln_key_read_double) X(kiln_key_read_int) \
    X(kiln_key_read_text) X(kiln_key_read_uint) X(kiln_key_text) X(kiln_key_uint) X(kiln_put) \
    X(kiln_put_many) X(kiln_range_count) X(kiln_range_estimate) X(kiln_record_add) \
    X(kiln_record_append) X(kiln_record_clear) X(kiln_record_cursor_close) \
    X(kiln_record_cursor_next) X(kiln_record_cursor_open) X(kiln_record_cursor_prev) \
    X(kiln_record_cursor_seek) X(kiln_record_delete_if) X(kiln_record_free) X(kiln_record_get) \
    X(kiln_record_items_marked) X(kiln_record_new) X(kiln_record_patch) X(kiln_record_update_if) \
    X(kiln_record_upsert) X(kiln_record_version) X(kiln_txn_abort) X(kiln_txn_begin) \
    X(kiln_txn_begin_with) X(kiln_txn_commit) X(kiln_txn_id) X(kiln_value_read) X(kiln_value_size)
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
    X(kiln_client_rows_close) X(kiln_client_sql_keep) X(kiln_client_load_files) \
    X(kiln_client_db_use) X(kiln_client_db_release)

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

enum { /* flags of a scan; kiln_scan.js has the same numbers */
       ADDON_SCAN_REVERSE = 1,
       ADDON_SCAN_KEYS = 2,   /* of a collection: no values */
       ADDON_SCAN_RECORDS = 4 /* of an index: the records too */
};

enum { ADDON_TYPE_ERROR = -1, ADDON_RANGE_ERROR = -2 }; /* in place of a status, for addon_fail */
static const int64_t ADDON_SAFE_INTEGER_MAX = (INT64_C(1) << 53) - 1;

/* Memory that grows, and may then move. */
struct addon_buffer {
    void *data;
    size_t size, capacity;
};

/* Copies of JavaScript values.  A text or bytes is followed by a zero byte. */
struct addon_values {
    kiln_datum *datums;
    uint32_t count, capacity;
    char *bytes;
    size_t bytes_size, bytes_capacity;
};

enum { ADDON_ROW_WIDTH_MAX = 64 };
enum {
    ADDON_POOLED_BYTES_MAX = (1 << 15) - 1
}; /* Node takes a Buffer up to this size from a pool */

/* Memory that JavaScript reads after a call, which is cheaper than returning an object. */
struct addon_outcome {
    double done, changes, last_id, has_new_columns;
    int64_t exact_last_id;
    double row_width;                    /* 0 unless `row` has the result */
    kiln_datum row[ADDON_ROW_WIDTH_MAX]; /* its texts are the result of the call, as one string */
    uint8_t bytes[1 << 16];              /* a value of `get`, a batch of keys, or packed output */
};

/* See addon_packed.h. */
struct addon_output {
    struct addon_buffer cells, texts;
    napi_value result; /* an array, once there is more to return than the texts */
    uint32_t external_count;
    size_t external_bytes;
};

enum { ADDON_FIELD_NAMES = 1024 };

/* See addon_names.c. */
struct addon_names {
    struct addon_buffer entries, bytes;
    uint32_t *buckets;
    size_t bucket_count;
    uint32_t epoch;
    struct addon_field_name {
        uint64_t stamp; /* kiln_dictionary_stamp; no two databases of a process have the same */
        kiln_field field;
        uint32_t name;
    } fields[ADDON_FIELD_NAMES];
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
    void *input;                   /* packed values, borrowed from JavaScript */
    size_t input_size;
    struct addon_output output;
    struct addon_names names;
    struct addon_buffer items, nodes, scratch, json; /* of the current call */
    kiln_record *record;                             /* of the current call, or NULL */
    bool has_met_mark;                         /* decoding sets it for any mark except a null */
    size_t record_bytes;                       /* roughly what the current call has put in it */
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
/* Throw an error with this status, or a TypeError or RangeError.  Returns false. */
[[gnu::format(printf, 3, 4)]] bool addon_fail(const struct addon *addon, int status,
                                              const char *format, ...);
/* Throw the error of the last call of kiln.h, which has returned this status. */
void addon_engine_throw(const struct addon *addon, kiln_status status);

static inline bool
addon_check(const struct addon *addon, kiln_status status)
{
    if (status != KILN_OK)
        addon_engine_throw(addon, status);
    return status == KILN_OK;
}

/* Is the worker of this napi_env being terminated?  Only its own thread may ask. */
int addon_is_terminated(void *env);
/* End a call of kiln.h: true for KILN_OK, and false for the status `no`.  Any other is thrown. */
napi_value addon_engine_result(struct addon *addon, kiln_status status, kiln_status no);
/* End a call of kiln.h with a count or an id: a number if that is exact, and otherwise a BigInt. */
napi_value addon_count_result(struct addon *addon, kiln_status status, uint64_t count);

/* ---- addon_memory.c ---- */

bool addon_buffer_grow(const struct addon *addon, struct addon_buffer *buffer, size_t size);

/* Append `size` undefined bytes.  Returns their address, or NULL after it has thrown. */
static inline void *
addon_buffer_add(const struct addon *addon, struct addon_buffer *buffer, size_t size)
{
    if (buffer->capacity - buffer->size <= size && !addon_buffer_grow(addon, buffer, size))
        return NULL;
    buffer->size += size;
    return (char *)buffer->data + (buffer->size - size);
}

/* The same, but they replace the contents. */
static inline void *
addon_buffer_renew(const struct addon *addon, struct addon_buffer *buffer, size_t size)
{
    buffer->size = 0;
    return addon_buffer_add(addon, buffer, size);
}

/* Create addon->record if it is NULL. */
bool addon_record_prepare(struct addon *addon);
/* At the end of a call, free the memory that only large values need. */
void addon_trim(struct addon *addon);
void addon_memory_free(struct addon *addon);

/* ---- addon_values.c ---- */

uint32_t addon_uint32(napi_env env, napi_value value);
uint64_t addon_uint64(napi_env env, napi_value value); /* of a number or a BigInt; otherwise 0 */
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
extern const struct addon_export addon_txn_exports[], addon_key_exports[], addon_range_exports[],
    addon_key_format_exports[], addon_record_exports[], addon_index_exports[],
    addon_packed_exports[], addon_name_exports[], addon_json_exports[], addon_sql_exports[],
    addon_function_exports[], addon_client_exports[];

/* The session with this address.  It throws if the session is busy. */
struct addon_session *addon_session_of(const struct addon *addon, napi_value address);
void addon_names_free(struct addon_names *names);
void addon_sessions_close(struct addon *addon);
void addon_clients_close(struct addon *addon);

#endif
