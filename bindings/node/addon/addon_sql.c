/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_sql.c -- sessions and statements of libkiln-sql.
 *
 * Setting a property through Node-API costs more than reading a row.  So the values of many rows go
 * to JavaScript as the arguments of one call, which returns them as one array.  Even that call is a
 * large part of a lookup, so a single small row goes through the outcome instead.
 */
#include <stdlib.h>
#include <string.h>

#include "bindings/node/addon/addon.h"

enum {                   /* flags of `run`, in addition to those of a conversion */
       RUN_START = 8,    /* bind the values, and start a new run */
       RUN_ARRAY = 16,   /* the values are one array */
       RUN_RESET = 32,   /* end the run after these rows */
       RUN_DISCARD = 64, /* return no values */
       RUN_REFRESH = 128 /* the session has no transaction: see session_refresh */
};
enum { RUN_ARGUMENTS_MAX = 3 + 32, BATCH_VALUES_MAX = 2048, BATCH_BYTES_MAX = 1 << 20 };
enum { SMALL_TEXT_BYTES_MAX = 512 }; /* of a row; each of its strings may keep them all in memory */

struct statement {
    struct addon_link link; /* first */
    struct addon_session *session;
    kiln_sql_statement *compiled;
    char *names; /* of the columns that JavaScript knows, each with its zero byte */
    uint32_t width;
    bool is_unchecked; /* the run has not compared its columns with those */
};

/* ---- sessions ---- */

static bool
session_is_free(const struct addon_session *session)
{
    if (session->busy)
        addon_throw(session->addon, session->error_of, KILN_STATE,
                    "cannot run this SQL from inside another statement", SQLITE_MISUSE);
    return !session->busy;
}

struct addon_session *
addon_session_of(const struct addon *addon, napi_value address)
{
    struct addon_session *session = addon_pointer(addon->env, address);

    if (session == NULL)
        addon_throw(addon, addon->error_of, KILN_STATE, "the database is closed", 0);
    return session != NULL && session_is_free(session) ? session : NULL;
}

static napi_value
session_throw(const struct addon_session *session, kiln_status status)
{
    const struct addon_library *lib = &session->addon->lib;

    return addon_throw(session->addon, session->error_of, status, lib->kiln_sql_error(session->sql),
                       lib->kiln_sql_error_code(session->sql));
}

static int
is_terminated(void *env, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return addon_is_terminated(env);
}

/* Only a worker polls, because the statements of the main thread may run in libuv's pool. */
static napi_value
js_open(napi_env env, napi_callback_info info)
{
    napi_value argv[4];
    struct addon *addon = addon_enter(env, info, 4, argv);
    struct addon_session *session = calloc(1, sizeof(*session));
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;

    if (session == NULL)
        return addon_no_memory(addon);
    session->addon = addon;
    session->db = addon_pointer(env, argv[0]);
    session->statements = (struct addon_link){&session->statements, &session->statements};
    options.flags = addon_uint32(env, argv[1]);
    options.wait_ms = addon_uint32(env, argv[2]);
    options.progress = addon->is_in_worker ? is_terminated : NULL;
    options.progress_context = env;
    napi_create_reference(env, argv[3], 1, &session->error_of);
    kiln_status status = addon->lib.kiln_sql_open(session->db, &options, &session->sql);
    if (status != KILN_OK) {
        addon_throw(addon, session->error_of, status, addon->lib.kiln_sql_error(NULL),
                    SQLITE_CANTOPEN);
        napi_delete_reference(env, session->error_of);
        free(session);
        return NULL;
    }
    addon_link_add(&addon->sessions, &session->link);
    const napi_value result[] = {addon_address(env, session), addon_address(env, session->sql)};
    return addon_call(addon, addon->pack, 2, result);
}

static void
statement_free(struct statement *statement)
{
    free(statement->names);
    free(statement);
}

static void
session_close(struct addon_session *session)
{
    session->busy = true;
    session->addon->lib.kiln_sql_close(session->sql);
    for (struct addon_link *at = session->statements.next, *next; at != &session->statements;
         at = next) {
        next = at->next;
        statement_free((struct statement *)at);
    }
    napi_delete_reference(session->addon->env, session->error_of);
    addon_link_remove(&session->link);
    free(session);
}

void
addon_sessions_close(struct addon *addon)
{
    for (struct addon_link *at = addon->sessions.next, *next; at != &addon->sessions; at = next) {
        next = at->next;
        session_close((struct addon_session *)at);
    }
}

static napi_value
js_close(napi_env env, napi_callback_info info)
{
    napi_value address;
    const struct addon *addon = addon_enter(env, info, 1, &address);
    struct addon_session *session = addon_session_of(addon, address);

    if (session != NULL)
        session_close(session);
    return NULL;
}

static napi_value
js_use(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    const struct addon *addon = addon_enter(env, info, 2, argv);
    struct addon_session *session = addon_session_of(addon, argv[0]);

    if (session == NULL)
        return NULL;
    kiln_status status = addon->lib.kiln_sql_use(session->sql, addon_pointer(env, argv[1]));
    return status == KILN_OK ? NULL : session_throw(session, status);
}

/* A callback may ask this too. */
static napi_value
js_in_transaction(napi_env env, napi_callback_info info)
{
    napi_value address, result = NULL;
    const struct addon *addon = addon_enter(env, info, 1, &address);
    const struct addon_session *session = addon_pointer(env, address);

    napi_get_boolean(env, session != NULL && addon->lib.kiln_sql_in_transaction(session->sql),
                     &result);
    return result;
}

/* The text is a copy of its own, because a callback may make other calls of the addon. */
static napi_value
js_exec(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    const struct addon *addon = addon_enter(env, info, 2, argv);
    struct addon_session *session = addon_session_of(addon, argv[0]);
    struct addon_values text = {0};

    if (session != NULL && addon_values_read(addon, &text, 1, argv + 1, 0)) {
        session->busy = true;
        kiln_status status = addon->lib.kiln_sql_exec(session->sql, text.datums->data);
        session->busy = false;
        if (status != KILN_OK)
            session_throw(session, status);
    }
    addon_values_free(&text);
    return NULL;
}

/* The columns of a container without a definition are inferred from its records.  kiln_sql_use
 * checks them again, so a session without a transaction calls it after each commit. */
static kiln_status
session_refresh(struct addon_session *session)
{
    const struct addon_library *lib = &session->addon->lib;
    kiln_txn *txn = NULL;
    kiln_status status = KILN_OK;

    if (lib->kiln_txn_begin(session->db, KILN_READ, &txn) != KILN_OK)
        return KILN_OK; /* the statement will report it */
    if (lib->kiln_txn_id(txn) != session->refreshed_txn_id) {
        if (lib->kiln_sql_use(session->sql, txn) == KILN_OK)
            session->refreshed_txn_id = lib->kiln_txn_id(txn);
        status = lib->kiln_sql_use(session->sql, NULL);
    }
    lib->kiln_txn_abort(txn);
    return status;
}

/* ---- statements ---- */

static struct statement *
statement_of(const struct addon *addon, napi_value address)
{
    struct statement *statement = addon_pointer(addon->env, address);

    if (statement == NULL)
        addon_throw(addon, addon->error_of, KILN_STATE, "the statement has ended", 0);
    return statement != NULL && session_is_free(statement->session) ? statement : NULL;
}

/* An array of `count` texts that the library has about a statement. */
static napi_value
texts_list(const struct statement *statement, uint32_t count,
           const char *(*text_of)(const kiln_sql_statement *, uint32_t))
{
    napi_env env = statement->session->addon->env;
    napi_value list = NULL;

    napi_create_array(env, &list);
    for (uint32_t i = 0; i < count; i++)
        napi_set_element(env, list, i, addon_text(env, text_of(statement->compiled, i)));
    return list;
}

static napi_value
js_prepare(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    struct addon *addon = addon_enter(env, info, 2, argv);
    const struct addon_library *lib = &addon->lib;
    struct addon_session *session = addon_session_of(addon, argv[0]);
    kiln_sql_statement *compiled = NULL;

    if (session == NULL || !addon_values_read(addon, &addon->arguments, 1, argv + 1, 0))
        return NULL;
    const kiln_datum *text = addon->arguments.datums;
    kiln_status status =
        lib->kiln_sql_prepare(session->sql, text->data, text->size, NULL, &compiled);
    addon_values_trim(&addon->arguments);
    if (status != KILN_OK)
        return session_throw(session, status);
    if (compiled == NULL)
        return addon_throw(addon, session->error_of, KILN_INVALID, "the text must be one statement",
                           SQLITE_ERROR);
    struct statement *statement = calloc(1, sizeof(*statement));
    if (statement == NULL) {
        lib->kiln_sql_finalize(compiled);
        return addon_no_memory(addon);
    }
    statement->session = session;
    statement->compiled = compiled;
    statement->is_unchecked = true;
    addon_link_add(&session->statements, &statement->link);
    const napi_value result[] = {addon_address(env, statement), addon_address(env, compiled),
                                 addon_number(env, lib->kiln_sql_writes(compiled)),
                                 addon_number(env, lib->kiln_sql_column_count(compiled)),
                                 texts_list(statement, lib->kiln_sql_parameter_count(compiled),
                                            lib->kiln_sql_parameter_name)};
    return addon_call(addon, addon->pack, 5, result);
}

/* Ending a run may call the callback of an aggregate. */
static napi_value
js_finalize(napi_env env, napi_callback_info info)
{
    napi_value address;
    const struct addon *addon = addon_enter(env, info, 1, &address);
    struct statement *statement = statement_of(addon, address);

    if (statement == NULL)
        return NULL;
    statement->session->busy = true;
    addon->lib.kiln_sql_finalize(statement->compiled);
    statement->session->busy = false;
    addon_link_remove(&statement->link);
    statement_free(statement);
    return NULL;
}

static napi_value
js_columns(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    const struct addon *addon = addon_enter(env, info, 2, argv);
    const struct addon_library *lib = &addon->lib;
    const struct statement *statement = statement_of(addon, argv[0]);

    if (statement == NULL)
        return NULL;
    return texts_list(statement, lib->kiln_sql_column_count(statement->compiled),
                      addon_uint32(env, argv[1]) != 0 ? lib->kiln_sql_column_type
                                                      : lib->kiln_sql_column_name);
}

/* libkiln-sql does not tell where a column comes from, so SQLite compiles the query again. */
static napi_value
js_origins(napi_env env, napi_callback_info info)
{
    napi_value argv[2], list = NULL;
    struct addon *addon = addon_enter(env, info, 2, argv);
    const struct addon_library *lib = &addon->lib;
    const struct addon_session *session = addon_session_of(addon, argv[0]);
    sqlite3_stmt *query = NULL;

    if (session == NULL || !addon_values_read(addon, &addon->arguments, 1, argv + 1, 0))
        return NULL;
    if (lib->sqlite3_column_table_name == NULL)
        return addon_text(env, "SQLite was built without SQLITE_ENABLE_COLUMN_METADATA");
    sqlite3 *sqlite = lib->kiln_sql_sqlite(session->sql);
    if (lib->sqlite3_prepare_v2(sqlite, addon->arguments.datums->data, -1, &query, NULL) !=
        SQLITE_OK)
        return addon_text(env, lib->sqlite3_errmsg(sqlite));
    napi_create_array(env, &list);
    for (int i = 0; i < lib->sqlite3_column_count(query); i++) {
        const napi_value origin[] = {addon_text(env, lib->sqlite3_column_origin_name(query, i)),
                                     addon_text(env, lib->sqlite3_column_table_name(query, i)),
                                     addon_text(env, lib->sqlite3_column_database_name(query, i))};

        napi_set_element(env, list, (uint32_t)i, addon_call(addon, addon->pack, 3, origin));
    }
    lib->sqlite3_finalize(query);
    return list;
}

static const char *
column_name(const struct statement *statement, uint32_t index)
{
    const char *name =
        statement->session->addon->lib.kiln_sql_column_name(statement->compiled, index);

    return name != NULL ? name : "";
}

/* A change of the schema may change the columns of a run.  Returns true if it has. */
static bool
columns_update(struct statement *statement)
{
    uint32_t width = statement->session->addon->lib.kiln_sql_column_count(statement->compiled);
    const char *known = width == statement->width ? statement->names : NULL;
    size_t size = 1;

    statement->is_unchecked = false;
    for (uint32_t i = 0; i < width && known != NULL; i++)
        known = strcmp(known, column_name(statement, i)) == 0 ? known + strlen(known) + 1 : NULL;
    if (known != NULL)
        return false;
    for (uint32_t i = 0; i < width; i++)
        size += strlen(column_name(statement, i)) + 1;
    free(statement->names);
    statement->width = width;
    char *at = statement->names = malloc(size); /* without it, each run reports a change */
    for (uint32_t i = 0; i < width && at != NULL; i++)
        at = stpcpy(at, column_name(statement, i)) + 1;
    return true;
}

/* The values of some rows.  One row may be wider than `fixed`. */
struct batch {
    napi_value *values;
    size_t count, bytes;
    napi_value texts; /* of a small row, which is in `small` and not in `values` */
    kiln_datum small[ADDON_ROW_WIDTH_MAX];
    napi_value fixed[BATCH_VALUES_MAX];
};

static bool
row_add(const struct statement *statement, struct batch *batch, const kiln_datum *row,
        uint32_t flags)
{
    const struct addon *addon = statement->session->addon;

    if (statement->width > BATCH_VALUES_MAX &&
        (batch->values = calloc(statement->width, sizeof(napi_value))) == NULL) {
        addon_no_memory(addon);
        return false;
    }
    for (uint32_t i = 0; i < statement->width; i++) {
        batch->bytes += row[i].size;
        if ((batch->values[batch->count++] = addon_value(addon, &row[i], flags)) == NULL)
            return false;
    }
    return true;
}

/* Returns false if the row has bytes, a text that is not ASCII, or too much. */
static bool
small_row_add(const struct statement *statement, struct batch *batch, const kiln_datum *row)
{
    uint8_t texts[SMALL_TEXT_BYTES_MAX];
    size_t size = 0;

    if (statement->width > ADDON_ROW_WIDTH_MAX)
        return false;
    for (uint32_t i = 0; i < statement->width; i++) {
        if (row[i].type == KILN_BYTES || row[i].size > sizeof(texts) - size)
            return false;
        if (row[i].type == KILN_TEXT && row[i].size > 0) {
            memcpy(texts + size, row[i].data, row[i].size);
            size += row[i].size;
        }
        batch->small[i] = row[i];
    }
    return addon_is_ascii(texts, size) &&
           napi_create_string_latin1(statement->session->addon->env, (const char *)texts, size,
                                     &batch->texts) == napi_ok;
}

/* Returns false after an error.  The outcome is set last, because a callback may change it. */
static bool
rows_fetch(struct statement *statement, uint32_t flags, uint32_t rows_max, struct batch *batch)
{
    const struct addon_session *session = statement->session;
    const struct addon_library *lib = &session->addon->lib;
    bool has_new_columns = false, keeps = (flags & RUN_DISCARD) == 0;
    kiln_status status = KILN_OK;

    for (uint32_t count = 0; count < rows_max && status == KILN_OK; count++) {
        const kiln_datum *row = NULL;

        status = lib->kiln_sql_step(statement->compiled, keeps ? &row : NULL);
        if (status != KILN_OK && status != KILN_NOTFOUND)
            break;
        if (keeps && statement->is_unchecked)
            has_new_columns = columns_update(statement);
        if (status == KILN_OK && keeps && rows_max == 1 && small_row_add(statement, batch, row))
            break;
        if (status == KILN_OK && keeps && !row_add(statement, batch, row, flags))
            return false;
        if (batch->count + statement->width > BATCH_VALUES_MAX || batch->bytes > BATCH_BYTES_MAX)
            break;
    }
    if (status == KILN_OK && (flags & RUN_RESET) != 0 &&
        (status = lib->kiln_sql_reset(statement->compiled)) == KILN_OK)
        status = KILN_NOTFOUND;
    if (status != KILN_OK && status != KILN_NOTFOUND) {
        session_throw(session, status);
        return false;
    }
    struct addon_outcome *outcome = session->addon->outcome;
    outcome->done = status == KILN_NOTFOUND;
    outcome->row_width = batch->texts != NULL ? statement->width : 0;
    memcpy(outcome->row, batch->small, (size_t)outcome->row_width * sizeof(kiln_datum));
    outcome->has_new_columns = has_new_columns;
    outcome->changes = (double)lib->kiln_sql_changes(statement->compiled);
    outcome->exact_last_id = lib->kiln_sql_last_id(session->sql);
    outcome->last_id = (double)outcome->exact_last_id;
    return true;
}

static bool
run_start(struct statement *statement, uint32_t flags, size_t count, const napi_value *argv)
{
    struct addon *addon = statement->session->addon;
    struct addon_values *values = &addon->arguments;

    if (!((flags & RUN_ARRAY) != 0 ? addon_values_read_array(addon, values, argv[0], flags)
                                   : addon_values_read(addon, values, count, argv, flags)))
        return false;
    kiln_status status = (flags & RUN_REFRESH) != 0 ? session_refresh(statement->session) : KILN_OK;
    if (status == KILN_OK)
        status = addon->lib.kiln_sql_start(statement->compiled, values->datums, values->count);
    addon_values_trim(values);
    statement->is_unchecked = true;
    if (status != KILN_OK)
        session_throw(statement->session, status);
    return status == KILN_OK;
}

/* run(statement, flags, rowsMax, ...values).  After an error the run has ended. */
static napi_value
js_run(napi_env env, napi_callback_info info)
{
    napi_value argv[RUN_ARGUMENTS_MAX], result = NULL;
    size_t count = RUN_ARGUMENTS_MAX;
    void *data = NULL;
    struct batch batch;

    napi_get_cb_info(env, info, &count, argv, NULL, &data);
    const struct addon *addon = data;
    if (count < 3 || count > RUN_ARGUMENTS_MAX)
        return addon_throw(addon, addon->error_of, KILN_INVALID, "wrong number of arguments", 0);
    struct statement *statement = statement_of(addon, argv[0]);
    uint32_t flags = addon_uint32(env, argv[1]);
    if (statement == NULL)
        return NULL;
    batch.values = batch.fixed;
    batch.count = batch.bytes = 0;
    batch.texts = NULL;
    statement->session->busy = true;
    if (((flags & RUN_START) != 0 && !run_start(statement, flags, count - 3, argv + 3)) ||
        !rows_fetch(statement, flags, addon_uint32(env, argv[2]), &batch)) {
        (void)addon->lib.kiln_sql_reset(statement->compiled);
        free(statement->names); /* JavaScript has not seen a change of the columns */
        statement->names = NULL;
    } else if (batch.count > 0) {
        result = addon_call(addon, addon->pack, batch.count, batch.values);
    } else {
        result = batch.texts;
    }
    statement->session->busy = false;
    if (batch.values != batch.fixed)
        free((void *)batch.values);
    return result;
}

/* values(datums, count, flags): the result of a step that has run in libuv's pool. */
static napi_value
js_values(napi_env env, napi_callback_info info)
{
    napi_value argv[3], list = NULL;
    const struct addon *addon = addon_enter(env, info, 3, argv);
    const kiln_datum *datums = addon_pointer(env, argv[0]);
    uint32_t count = addon_uint32(env, argv[1]), flags = addon_uint32(env, argv[2]);

    napi_create_array(env, &list);
    for (uint32_t i = 0; i < count; i++)
        if (napi_set_element(env, list, i, addon_value(addon, &datums[i], flags)) != napi_ok)
            return NULL;
    return list;
}

static napi_value
js_reset(napi_env env, napi_callback_info info)
{
    napi_value address;
    const struct addon *addon = addon_enter(env, info, 1, &address);
    const struct statement *statement = statement_of(addon, address);

    if (statement == NULL)
        return NULL;
    statement->session->busy = true;
    kiln_status status = addon->lib.kiln_sql_reset(statement->compiled);
    statement->session->busy = false;
    return status == KILN_OK ? NULL : session_throw(statement->session, status);
}

const struct addon_export addon_sql_exports[] = {{"open", js_open},
                                                 {"close", js_close},
                                                 {"use", js_use},
                                                 {"inTransaction", js_in_transaction},
                                                 {"exec", js_exec},
                                                 {"prepare", js_prepare},
                                                 {"columns", js_columns},
                                                 {"origins", js_origins},
                                                 {"run", js_run},
                                                 {"values", js_values},
                                                 {"reset", js_reset},
                                                 {"finalize", js_finalize},
                                                 {0}};
