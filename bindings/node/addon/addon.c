/* SPDX-License-Identifier: Apache-2.0 */
/* bindings/node/addon/addon.c -- loading, errors, and the end of a thread that uses the addon. */
#include "bindings/node/addon/addon.h"

#include <dlfcn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REVISION = 6 }; /* of the calls; kiln_addon.js refuses another one */

struct addon *
addon_enter(napi_env env, napi_callback_info info, size_t count, napi_value *argv)
{
    void *addon = NULL;

    napi_get_cb_info(env, info, &count, argv, NULL, &addon);
    return addon;
}

void
addon_link_add(struct addon_link *head, struct addon_link *link)
{
    *link = (struct addon_link){head->next, head};
    head->next->previous = link;
    head->next = link;
}

void
addon_link_remove(struct addon_link *link)
{
    link->previous->next = link->next;
    link->next->previous = link->previous;
}

napi_value
addon_call(const struct addon *addon, napi_ref function, size_t count, const napi_value *argv)
{
    napi_value callee = NULL, undefined = NULL, result = NULL;

    napi_get_reference_value(addon->env, function, &callee);
    napi_get_undefined(addon->env, &undefined);
    return napi_call_function(addon->env, undefined, callee, count, argv, &result) == napi_ok
               ? result
               : NULL;
}

napi_value
addon_error(const struct addon *addon, napi_ref error_of, kiln_status status, const char *message,
            int code)
{
    const napi_value argv[] = {addon_number(addon->env, status), addon_text(addon->env, message),
                               addon_number(addon->env, code)};

    return addon_call(addon, error_of, 3, argv);
}

napi_value
addon_throw(const struct addon *addon, napi_ref error_of, kiln_status status, const char *message,
            int code)
{
    napi_value error = addon_error(addon, error_of, status, message, code);

    if (error != NULL)
        napi_throw(addon->env, error);
    return NULL;
}

napi_value
addon_no_memory(const struct addon *addon)
{
    return addon_throw(addon, addon->error_of, KILN_NOMEM, "out of memory", 0);
}

bool
addon_fail(const struct addon *addon, int status, const char *format, ...)
{
    char message[1024];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);
    if (status == ADDON_TYPE_ERROR)
        napi_throw_type_error(addon->env, NULL, message);
    else if (status == ADDON_RANGE_ERROR)
        napi_throw_range_error(addon->env, NULL, message);
    else
        addon_throw(addon, addon->error_of, (kiln_status)status, message, 0);
    return false;
}

void
addon_engine_throw(const struct addon *addon, kiln_status status)
{
    const kiln_error *error = addon->lib.kiln_error_last();
    const bool matches = error->status == status;

    addon_throw(addon, addon->error_of, status, matches ? error->text : NULL,
                matches ? error->os_errno : 0);
}

napi_value
addon_engine_result(struct addon *addon, kiln_status status, kiln_status no)
{
    napi_value result = NULL;

    if (status == no || addon_check(addon, status))
        napi_get_boolean(addon->env, status == KILN_OK, &result);
    addon_trim(addon);
    return result;
}

napi_value
addon_count_result(struct addon *addon, kiln_status status, uint64_t count)
{
    napi_value result = NULL;

    if (status != KILN_OK)
        addon_engine_throw(addon, status);
    else if (count <= UINT32_MAX)
        napi_create_uint32(addon->env, (uint32_t)count, &result);
    else if (count <= (uint64_t)ADDON_SAFE_INTEGER_MAX)
        result = addon_number(addon->env, (double)count);
    else
        napi_create_bigint_uint64(addon->env, count, &result);
    addon_trim(addon);
    return result;
}

/* Returns the name of a function that the library lacks, or NULL. */
static const char *
functions_find(struct addon_library *lib, void *file, const char *soname)
{
    const char *missing = NULL;

#define FIND(name) lib->name = (__typeof__(lib->name))dlsym(file, #name);
#define NEED(name) FIND(name) missing = lib->name == NULL ? #name : missing;
    if (strstr(soname, "-sql") != NULL) {
        ADDON_SQL_CALLS(NEED)
        ADDON_ORIGIN_CALLS(FIND)
    } else if (strstr(soname, "-client") != NULL) {
        ADDON_CLIENT_CALLS(NEED)
    } else {
        ADDON_ENGINE_CALLS(NEED)
    }
    return missing;
}

/* The library stays loaded until the process ends. */
static napi_value
js_link(napi_env env, napi_callback_info info)
{
    napi_value name;
    struct addon *addon = addon_enter(env, info, 1, &name);
    char soname[64] = "";

    napi_get_value_string_utf8(env, name, soname, sizeof(soname), NULL);
    void *file = dlopen(soname, RTLD_NOW | RTLD_NOLOAD);
    return addon_text(env, file != NULL ? functions_find(&addon->lib, file, soname) : soname);
}

static napi_value
js_setup(napi_env env, napi_callback_info info)
{
    napi_value argv[3], buffer = NULL;
    struct addon *addon = addon_enter(env, info, 3, argv);
    void *outcome = NULL;

    napi_create_reference(env, argv[0], 1, &addon->pack);
    napi_create_reference(env, argv[1], 1, &addon->error_of);
    napi_create_reference(env, argv[2], 1, &addon->map_of);
    napi_create_arraybuffer(env, sizeof(struct addon_outcome), &outcome, &buffer);
    napi_create_reference(env, buffer, 1, &addon->outcome_buffer);
    addon->outcome = outcome;
    return buffer;
}

/* Node-API refuses this call once the worker is being terminated. */
int
addon_is_terminated(void *env)
{
    napi_value undefined = NULL;
    bool result = false;

    napi_is_exception_pending(env, &result);
    napi_get_undefined(env, &undefined);
    return !result && napi_strict_equals(env, undefined, undefined, &result) != napi_ok;
}

/* A worker cannot end while it blocks in the library, as in a wait for its parent's writer lock. */
static napi_value
js_watch_termination(napi_env env, napi_callback_info info)
{
    struct addon *addon = addon_enter(env, info, 0, NULL);

    addon->is_in_worker = true;
    addon->lib.kiln_interrupt_set(addon_is_terminated, env);
    return NULL;
}

/* A terminated worker runs no more JavaScript.  Its databases close later, when its thread exits. */
static void
environment_end(void *context)
{
    struct addon *addon = context;
    const napi_ref references[] = {addon->pack, addon->error_of, addon->map_of,
                                   addon->outcome_buffer};
    napi_handle_scope scope = NULL;

    if (addon->is_in_worker)
        addon->lib.kiln_interrupt_set(NULL, NULL);
    napi_open_handle_scope(addon->env, &scope);
    addon_clients_close(addon);
    addon_sessions_close(addon);
    napi_close_handle_scope(addon->env, scope);
    for (size_t i = 0; i < sizeof(references) / sizeof(references[0]); i++)
        napi_delete_reference(addon->env, references[i]);
    addon_memory_free(addon);
    free(addon);
}

NAPI_MODULE_INIT()
{
    static const struct addon_export own[] = {
        {"link", js_link}, {"setup", js_setup}, {"watchTermination", js_watch_termination}, {0}};
    const struct addon_export *const lists[] = {own,
                                                addon_txn_exports,
                                                addon_key_exports,
                                                addon_range_exports,
                                                addon_key_format_exports,
                                                addon_record_exports,
                                                addon_index_exports,
                                                addon_packed_exports,
                                                addon_name_exports,
                                                addon_json_exports,
                                                addon_sql_exports,
                                                addon_function_exports,
                                                addon_client_exports,
                                                NULL};
    struct addon *addon = calloc(1, sizeof(*addon));

    if (addon == NULL) {
        napi_throw_error(env, NULL, "out of memory");
        return NULL;
    }
    addon->env = env;
    addon->sessions = (struct addon_link){&addon->sessions, &addon->sessions};
    addon->handles = (struct addon_link){&addon->handles, &addon->handles};
    addon->jobs = (struct addon_link){&addon->jobs, &addon->jobs};
    napi_add_env_cleanup_hook(env, environment_end, addon);
    for (size_t i = 0; lists[i] != NULL; i++) {
        for (const struct addon_export *each = lists[i]; each->name != NULL; each++) {
            napi_value function = NULL;

            napi_create_function(env, each->name, NAPI_AUTO_LENGTH, each->call, addon, &function);
            napi_set_named_property(env, exports, each->name, function);
        }
    }
    napi_set_named_property(env, exports, "revision", addon_number(env, REVISION));
    return exports;
}
