/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_functions.c -- SQL functions and aggregates in JavaScript.
 *
 * Each has one callback, which gets an event, the number of a group, and the arguments.  JavaScript
 * keeps the accumulator of each group.  If a callback throws, its exception stays pending while the
 * statement fails, and so it reaches the statement's caller.
 */
#include <stdlib.h>

#include "bindings/node/addon/addon.h"

enum event { CALL, STEP, INVERSE, VALUE, FINAL, DISCARD };
enum kind { SCALAR, AGGREGATE, WINDOW };

struct function {
    struct addon *addon;
    napi_ref callback;
    uint32_t flags; /* of the conversions */
    uint64_t groups;
};

/* What SQLite passes to each of the functions below. */
struct invocation {
    sqlite3_context *context;
    int count;
    sqlite3_value **values;
};

/* SQLite's callbacks get no addon.  All loads use one SQLite, because they use one libkiln-sql. */
static _Atomic(__typeof__(sqlite3_user_data) *) user_data;

static napi_value
argument_convert(const struct function *function, sqlite3_value *value)
{
    const struct addon_library *lib = &function->addon->lib;
    kiln_datum datum = {0};

    switch (lib->sqlite3_value_type(value)) {
    case SQLITE_INTEGER:
        datum = (kiln_datum){KILN_INT, .integer = lib->sqlite3_value_int64(value)};
        break;
    case SQLITE_FLOAT:
        datum = (kiln_datum){KILN_DOUBLE, .real = lib->sqlite3_value_double(value)};
        break;
    case SQLITE_TEXT:
        datum = (kiln_datum){KILN_TEXT, .data = lib->sqlite3_value_text(value)};
        break;
    case SQLITE_BLOB:
        datum = (kiln_datum){KILN_BYTES, .data = lib->sqlite3_value_blob(value)};
        break;
    default: break;
    }
    if (datum.type == KILN_TEXT || datum.type == KILN_BYTES)
        datum.size = (uint32_t)lib->sqlite3_value_bytes(value);
    if (datum.size > 0 && datum.data == NULL)
        return addon_no_memory(function->addon);
    return addon_value(function->addon, &datum, function->flags);
}

static bool
result_set(const struct function *function, sqlite3_context *context, napi_value result)
{
    struct addon *addon = function->addon;
    const struct addon_library *lib = &addon->lib;
    const sqlite3_destructor_type copy = SQLITE_TRANSIENT; /* NOLINT(performance-no-int-to-ptr) */

    if (!addon_values_read(addon, &addon->arguments, 1, &result, function->flags))
        return false;
    const kiln_datum *datum = addon->arguments.datums;
    if (datum->type == KILN_DOUBLE)
        lib->sqlite3_result_double(context, datum->real);
    else if (datum->type == KILN_TEXT)
        lib->sqlite3_result_text64(context, datum->data, datum->size, copy, SQLITE_UTF8);
    else if (datum->type == KILN_BYTES)
        lib->sqlite3_result_blob64(context, datum->data, datum->size, copy);
    else if (datum->type != 0)
        lib->sqlite3_result_int64(context, datum->integer);
    addon_values_trim(&addon->arguments);
    return true;
}

static bool
callback_run(const struct function *function, enum event event, uint64_t group,
             const struct invocation *invocation)
{
    const struct addon *addon = function->addon;
    size_t count = 2 + (size_t)invocation->count;
    napi_value *argv = calloc(count, sizeof(napi_value)), result = NULL;
    bool ok = true;

    if (argv == NULL) {
        addon_no_memory(addon);
        return false;
    }
    argv[0] = addon_number(addon->env, event);
    argv[1] = addon_number(addon->env, (double)group);
    for (size_t i = 2; ok && i < count; i++)
        ok = (argv[i] = argument_convert(function, invocation->values[i - 2])) != NULL;
    if (ok)
        result = addon_call(addon, function->callback, count, argv);
    free((void *)argv);
    if (result == NULL || event == STEP || event == INVERSE || event == DISCARD)
        return result != NULL;
    return result_set(function, invocation->context, result);
}

/* After an exception, SQLite still ends each group.  JavaScript then only forgets the group. */
static void
invoke(enum event event, struct invocation invocation)
{
    struct function *function = atomic_load(&user_data)(invocation.context);
    const struct addon_library *lib = &function->addon->lib;
    napi_env env = function->addon->env;
    napi_handle_scope scope = NULL;
    napi_value exception = NULL;
    uint64_t none = 0, *group = &none;
    bool has_failed = false;

    if (event != CALL &&
        (group = lib->sqlite3_aggregate_context(invocation.context, sizeof(*group))) == NULL) {
        lib->sqlite3_result_error_nomem(invocation.context);
        return;
    }
    if (*group == 0)
        *group = ++function->groups;
    napi_open_handle_scope(env, &scope);
    napi_is_exception_pending(env, &has_failed);
    if (has_failed && event == FINAL) {
        napi_get_and_clear_last_exception(env, &exception);
        (void)callback_run(function, DISCARD, *group, &invocation);
        napi_throw(env, exception);
    }
    if (has_failed || !callback_run(function, event, *group, &invocation))
        lib->sqlite3_result_error(invocation.context, "a JavaScript function has failed", -1);
    napi_close_handle_scope(env, scope);
}

static void
on_call(sqlite3_context *context, int count, sqlite3_value **values)
{
    invoke(CALL, (struct invocation){context, count, values});
}

static void
on_step(sqlite3_context *context, int count, sqlite3_value **values)
{
    invoke(STEP, (struct invocation){context, count, values});
}

static void
on_inverse(sqlite3_context *context, int count, sqlite3_value **values)
{
    invoke(INVERSE, (struct invocation){context, count, values});
}

static void
on_value(sqlite3_context *context)
{
    invoke(VALUE, (struct invocation){.context = context});
}

static void
on_final(sqlite3_context *context)
{
    invoke(FINAL, (struct invocation){.context = context});
}

static void
function_free(void *context)
{
    struct function *function = context;

    napi_delete_reference(function->addon->env, function->callback);
    free(function);
}

/* define(session, name, kind, argumentCount, sqliteFlags, flags, callback) */
static napi_value
js_define(napi_env env, napi_callback_info info)
{
    napi_value argv[7];
    struct addon *addon = addon_enter(env, info, 7, argv);
    const struct addon_library *lib = &addon->lib;
    const struct addon_session *session = addon_session_of(addon, argv[0]);

    if (session == NULL || !addon_values_read(addon, &addon->arguments, 1, argv + 1, 0))
        return NULL;
    struct function *function = calloc(1, sizeof(*function));
    if (function == NULL)
        return addon_no_memory(addon);
    *function = (struct function){.addon = addon, .flags = addon_uint32(env, argv[5])};
    napi_create_reference(env, argv[6], 1, &function->callback);
    atomic_store(&user_data, lib->sqlite3_user_data);

    sqlite3 *sqlite = lib->kiln_sql_sqlite(session->sql);
    const char *name = addon->arguments.datums->data;
    enum kind kind = addon_uint32(env, argv[2]);
    int count = (int)addon_uint32(env, argv[3]);
    int flags = SQLITE_UTF8 | (int)addon_uint32(env, argv[4]);
    /* SQLite frees the function after an error too. */
    int code = kind == SCALAR
                   ? lib->sqlite3_create_function_v2(sqlite, name, count, flags, function, on_call,
                                                     NULL, NULL, function_free)
                   : lib->sqlite3_create_window_function(
                         sqlite, name, count, flags, function, on_step, on_final,
                         kind == WINDOW ? on_value : NULL, kind == WINDOW ? on_inverse : NULL,
                         function_free);
    if (code == SQLITE_OK)
        return NULL;
    return addon_throw(addon, session->error_of, KILN_INVALID,
                       code == SQLITE_MISUSE ? "the name of a function is limited to 255 bytes"
                                             : lib->sqlite3_errmsg(sqlite),
                       code);
}

const struct addon_export addon_function_exports[] = {{"define", js_define}, {0}};
