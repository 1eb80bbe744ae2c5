/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_client.c -- the calls of libkiln-client.
 *
 * A *job* is one call with copies of its arguments.  It runs at once, or on a thread of its own;
 * JavaScript limits their number.  libuv's pool would not do, because a call may wait for a commit
 * that needs that pool.
 *
 * The addon lists the clients, cursors, loaders and feeds that are open, and closes them if
 * JavaScript cannot.  The others are newer than their client, so they close first.
 */
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "bindings/node/addon/addon_packed.h"

enum operation {               /* its handle, and its values */
                 OPEN,         /* none; the target, the address of the options */
                 ATTACH,       /* none; the addresses of the database and of the options */
                 CLOSE,        /* any */
                 CREATE,       /* a client; partitions, copies */
                 DROP,         /* a client */
                 PARTITIONS,   /* a client */
                 WHERE,        /* a client; a key or null, an id */
                 TRANSACT,     /* a client; words */
                 SPLIT,        /* a client; words */
                 SQL_OPEN,     /* a client; the text, has it names?, any names, parameters */
                 SQL_NEXT,     /* a cursor */
                 LOADER_OPEN,  /* a client */
                 LOADER_ADD,   /* a loader; words */
                 LOADER_FLUSH, /* a loader */
                 WATCH_OPEN,   /* a client; flags, the position, names */
                 WATCH_PAGE,   /* a feed */
                 WATCH_STOP,   /* a feed, whose job it cancels */
                 ROWS_OPEN,    /* a client; words */
                 ROWS_NEXT,    /* rows */
                 KEEP,         /* a cursor or rows */
                 LOAD_FILES,   /* a client; a number, the count of paths, the container, words */
                 LOAD_POLL     /* none; that number, should the load stop? */
};
enum { SHORT_ARRAY_MAX = 64, PROGRESS_NUMBERS = 4 };
enum { STACK_BYTES = 8 << 20 }; /* SQLite's recursion needs as much as in a main thread */

struct handle {
    struct addon_link link; /* first */
    kiln_client *client;    /* one of these five */
    kiln_client_cursor *cursor;
    kiln_client_rows *rows;
    kiln_client_loader *loader;
    kiln_client_feed *feed;
};

struct job {
    struct addon_link link; /* first */
    struct addon *addon;
    enum operation operation;
    struct handle handle; /* a copy */
    kiln_client_call options;
    struct addon_values values;
    napi_ref callback;
    pthread_t thread;
    bool is_joined;
    atomic_bool is_stopped;
    _Atomic uint64_t progress[PROGRESS_NUMBERS]; /* of LOAD_FILES */

    kiln_status status;
    int os_errno;
    char *message;
    kiln_reply *reply;
    uint32_t count;
    kiln_client_files *files;
    struct handle opened;
};

/* ---- on any thread ---- */

static void
handle_close(const struct addon_library *lib, struct handle *handle)
{
    lib->kiln_client_sql_close(handle->cursor);
    lib->kiln_client_rows_close(handle->rows);
    lib->kiln_client_loader_abort(handle->loader);
    lib->kiln_client_feed_close(handle->feed);
    lib->kiln_client_close(handle->client);
    *handle = (struct handle){0};
}

static const kiln_reply *
entry_find(const kiln_reply *map, const char *name)
{
    static const kiln_reply absent = {.data = ""};

    for (size_t i = 0; i + 1 < map->count; i += 2)
        if (strcmp(map->elements[i].data, name) == 0)
            return &map->elements[i + 1];
    return &absent;
}

static void *
pointer_of(const kiln_datum *datum)
{
    return (void *)(uintptr_t)datum->integer; /* NOLINT(performance-no-int-to-ptr) */
}

static kiln_status
batch_run(struct job *job, kiln_client_batch **batch_out)
{
    const struct addon_library *lib = &job->addon->lib;
    size_t count = job->values.count;
    const char **words = malloc((count + 1) * (sizeof(char *) + sizeof(size_t)));

    if (words == NULL)
        return KILN_NOMEM;
    size_t *sizes = (size_t *)(words + count);
    for (size_t i = 0; i < count; i++) {
        words[i] = job->values.datums[i].data;
        sizes[i] = job->values.datums[i].size;
    }
    kiln_status status = lib->kiln_client_batch_new(batch_out);
    if (status == KILN_OK)
        status = lib->kiln_client_batch_words(*batch_out, count, words, sizes);
    free((void *)words);
    if (status != KILN_OK)
        return status;
    if (job->operation == LOADER_ADD)
        return lib->kiln_client_loader_add(job->handle.loader, *batch_out);
    if (job->operation == ROWS_OPEN) {
        status = lib->kiln_client_rows_open(job->handle.client, *batch_out, &job->options,
                                            &job->opened.rows);
        return status == KILN_OK ? lib->kiln_client_rows_next(job->opened.rows, &job->reply)
                                 : status;
    }
    return (job->operation == SPLIT ? lib->kiln_client_split : lib->kiln_client_transact)(
        job->handle.client, *batch_out, &job->options, &job->reply);
}

/* Read the first page, and keep the cursor only if there are more. */
static kiln_status
sql_open(struct job *job)
{
    const struct addon_library *lib = &job->addon->lib;
    const kiln_datum *text = job->values.datums, *given = text + 2;
    bool has_names = text[1].integer != 0;
    size_t count = (job->values.count - 2) / (has_names ? 2 : 1);
    kiln_item *items = malloc((count + 1) * (sizeof(kiln_item) + sizeof(char *)));

    if (items == NULL)
        return KILN_NOMEM;
    const char **names = (const char **)(items + count);
    for (size_t i = 0; i < count; i++) {
        names[i] = has_names ? given[i].data : NULL;
        items[i] = addon_item(&given[has_names ? count + i : i]);
    }
    job->options.names = has_names ? names : NULL;
    kiln_status status = lib->kiln_client_sql_open(job->handle.client, text->data, items, count,
                                                   &job->options, &job->opened.cursor);
    free(items);
    return status == KILN_OK ? lib->kiln_client_sql_next(job->opened.cursor, &job->reply) : status;
}

static kiln_status
watch_open(struct job *job)
{
    const kiln_datum *values = job->values.datums;
    size_t count = job->values.count - 2;
    const char **names = (const char **)malloc((count + 1) * sizeof(*names));

    if (names == NULL)
        return KILN_NOMEM;
    for (size_t i = 0; i < count; i++)
        names[i] = values[2 + i].data;
    kiln_status status = job->addon->lib.kiln_client_watch_open(
        job->handle.client, names, count, (uint32_t)values[0].integer, values[1].data,
        &job->options, &job->opened.feed);
    free((void *)names);
    return status;
}

static int
progress_keep(void *context, int is_storing, uint64_t bytes_done, uint64_t bytes_total,
              uint64_t records)
{
    const uint64_t numbers[PROGRESS_NUMBERS] = {is_storing != 0, bytes_done, bytes_total, records};
    struct job *job = context;

    for (size_t i = 0; i < PROGRESS_NUMBERS; i++)
        job->progress[i] = numbers[i];
    return atomic_load(&job->is_stopped);
}

static kiln_status
files_load(struct job *job)
{
    const kiln_datum *values = job->values.datums;
    const size_t count = job->values.count - 3;
    const char **words = (const char **)malloc((count + 1) * sizeof(*words));
    kiln_client_files *files = job->files = calloc(1, sizeof(*files));
    kiln_status status = KILN_NOMEM;

    if (words != NULL && files != NULL) {
        for (size_t i = 0; i < count; i++)
            words[i] = values[3 + i].data;
        files->container = values[2].data;
        files->words = words;
        files->path_count = (size_t)values[1].integer;
        files->word_count = count;
        files->progress = progress_keep;
        files->context = job;
        status = job->addon->lib.kiln_client_load_files(job->handle.client, &job->options, files);
        job->message = status != KILN_OK ? strdup(files->text) : NULL;
    }
    free((void *)words);
    return status;
}

static kiln_status
operation_run(struct job *job, kiln_client_batch **batch_out)
{
    const struct addon_library *lib = &job->addon->lib;
    const kiln_datum *values = job->values.datums;
    kiln_client *client = job->handle.client;

    switch (job->operation) {
    case OPEN:
        return lib->kiln_client_open(values[0].data, pointer_of(&values[1]), &job->opened.client);
    case ATTACH:
        return lib->kiln_client_attach(pointer_of(&values[0]), pointer_of(&values[1]),
                                       &job->opened.client);
    case CLOSE: handle_close(lib, &job->handle); return KILN_OK;
    case CREATE:
        return lib->kiln_client_create(client, (uint32_t)values[0].integer,
                                       (uint32_t)values[1].integer);
    case DROP: return lib->kiln_client_drop(client);
    case PARTITIONS: return lib->kiln_client_partitions(client, &job->count);
    case WHERE:
        return lib->kiln_client_where(client, values[0].data, values[0].size,
                                      (uint64_t)values[1].integer, &job->reply);
    case SQL_OPEN: return sql_open(job);
    case SQL_NEXT: return lib->kiln_client_sql_next(job->handle.cursor, &job->reply);
    case LOADER_OPEN:
        return lib->kiln_client_loader_open(client, &job->options, &job->opened.loader);
    case LOADER_FLUSH: return lib->kiln_client_loader_flush(job->handle.loader);
    case WATCH_OPEN: return watch_open(job);
    case WATCH_PAGE:
        return lib->kiln_client_watch_page(job->handle.feed, job->options.timeout_ms, NULL,
                                           &job->reply);
    case WATCH_STOP:
    case LOAD_POLL: return KILN_OK;
    case LOAD_FILES: return files_load(job);
    case ROWS_NEXT: return lib->kiln_client_rows_next(job->handle.rows, &job->reply);
    case KEEP:
        if (job->handle.rows != NULL)
            lib->kiln_client_rows_keep(job->handle.rows);
        else
            lib->kiln_client_sql_keep(job->handle.cursor);
        return KILN_OK;
    default: return batch_run(job, batch_out);
    }
}

static void
job_run(struct job *job)
{
    const struct addon_library *lib = &job->addon->lib;
    kiln_client_batch *batch = NULL;

    job->status = operation_run(job, &batch);
    if (job->status != KILN_OK && job->message == NULL &&
        lib->kiln_client_error()->status == job->status) {
        job->message = strdup(lib->kiln_client_error()->text);
        job->os_errno = lib->kiln_client_error()->os_errno;
    }
    lib->kiln_client_batch_free(batch);
    if (job->opened.cursor == NULL && job->opened.rows == NULL)
        return;
    if (job->status != KILN_OK || entry_find(job->reply, "more")->integer == 0)
        handle_close(lib, &job->opened);
}

static int
is_stopping(void *context)
{
    struct job *job = context;

    return atomic_load(&job->addon->stopping) || atomic_load(&job->is_stopped);
}

static void *
thread_main(void *context)
{
    struct job *job = context;

    pthread_setname_np(pthread_self(), "kiln-client");
    job->addon->lib.kiln_interrupt_set(is_stopping, job);
    job_run(job);
    napi_call_threadsafe_function(job->addon->finished, job, napi_tsfn_nonblocking);
    return NULL;
}

/* ---- results ---- */

static napi_value reply_convert(const struct addon *addon, const kiln_reply *reply, bool is_sql);

/* One call of JavaScript creates a short array faster than Node-API fills it. */
static napi_value
elements_convert(const struct addon *addon, const kiln_reply *reply, /* NOLINT(misc-no-recursion) */
                 bool is_sql)
{
    napi_value values[SHORT_ARRAY_MAX], list = NULL;
    size_t count = reply->count < SHORT_ARRAY_MAX ? reply->count : SHORT_ARRAY_MAX;

    for (size_t i = 0; i < count; i++)
        if ((values[i] = reply_convert(addon, &reply->elements[i], is_sql)) == NULL)
            return NULL;
    list = addon_call(addon, addon->pack, count, values);
    for (size_t i = count; list != NULL && i < reply->count; i++)
        if (napi_set_element(addon->env, list, (uint32_t)i,
                             reply_convert(addon, &reply->elements[i], is_sql)) != napi_ok)
            return NULL;
    return list;
}

/* With `is_sql`, KILN_REPLY_BYTES is a text.  The client limits the depth of a reply. */
static napi_value
reply_convert(const struct addon *addon, const kiln_reply *reply, /* NOLINT(misc-no-recursion) */
              bool is_sql)
{
    kiln_datum datum = {KILN_BYTES, (uint32_t)reply->size, .data = reply->data};
    napi_value list = NULL;

    switch (reply->type) {
    case KILN_REPLY_NULL: datum = (kiln_datum){0}; break;
    case KILN_REPLY_INT: datum = (kiln_datum){KILN_INT, .integer = reply->integer}; break;
    case KILN_REPLY_DOUBLE: datum = (kiln_datum){KILN_DOUBLE, .real = reply->real}; break;
    case KILN_REPLY_ERROR:
        return addon_error(addon, addon->error_of, reply->status, reply->data, 0);
    case KILN_REPLY_BLOB: break;
    case KILN_REPLY_ARRAY: return elements_convert(addon, reply, is_sql);
    case KILN_REPLY_MAP:
        list = elements_convert(addon, reply, is_sql);
        return list != NULL ? addon_call(addon, addon->map_of, 1, &list) : NULL;
    default: datum.type = is_sql ? KILN_TEXT : KILN_BYTES;
    }
    return addon_value(addon, &datum, 0);
}

/* The address of the handle that the job has opened, or 0. */
static napi_value
opened_adopt(struct job *job)
{
    struct handle *handle = NULL;

    if (memcmp(&job->opened, &(struct handle){0}, sizeof(struct handle)) != 0) {
        if ((handle = malloc(sizeof(*handle))) == NULL)
            return addon_no_memory(job->addon);
        *handle = job->opened;
        job->opened = (struct handle){0};
        addon_link_add(&job->addon->handles, &handle->link);
    }
    return addon_address(job->addon->env, handle);
}

static napi_value
page_convert(struct job *job)
{
    const struct addon *addon = job->addon;
    const kiln_reply *page = job->reply;
    napi_value parts[] = {reply_convert(addon, entry_find(page, "columns"), true),
                          reply_convert(addon, entry_find(page, "rows"), true),
                          addon_number(addon->env, (double)entry_find(page, "more")->integer),
                          addon_number(addon->env, (double)entry_find(page, "changes")->integer),
                          reply_convert(addon, entry_find(page, "last_id"), true),
                          NULL};

    if (parts[0] == NULL || parts[1] == NULL || (parts[5] = opened_adopt(job)) == NULL)
        return NULL;
    return addon_call(addon, addon->pack, 6, parts);
}

/* The rows, whether more follow, and the handle that has them. */
static napi_value
rows_convert(struct job *job)
{
    const struct addon *addon = job->addon;
    napi_value parts[] = {reply_convert(addon, entry_find(job->reply, "rows"), false),
                          addon_number(addon->env, (double)entry_find(job->reply, "more")->integer),
                          NULL};

    if (parts[0] == NULL || (parts[2] = opened_adopt(job)) == NULL)
        return NULL;
    return addon_call(addon, addon->pack, 3, parts);
}

static napi_value
progress_convert(const struct job *job)
{
    napi_value numbers[PROGRESS_NUMBERS];

    for (size_t i = 0; i < PROGRESS_NUMBERS; i++)
        numbers[i] = addon_number(job->addon->env, (double)job->progress[i]);
    return addon_call(job->addon, job->addon->pack, PROGRESS_NUMBERS, numbers);
}

/* The progress of the load that LOAD_POLL names, or nothing if that has no thread. */
static napi_value
load_poll(const struct job *poll)
{
    const struct addon *addon = poll->addon;
    const kiln_datum *values = poll->values.datums;

    for (struct addon_link *at = addon->jobs.next; at != &addon->jobs; at = at->next) {
        struct job *job = (struct job *)at;

        if (job->operation != LOAD_FILES || job->values.datums[0].integer != values[0].integer)
            continue;
        if (values[1].integer != 0)
            atomic_store(&job->is_stopped, true);
        return progress_convert(job);
    }
    return NULL;
}

static napi_value
loaded_convert(const struct job *job)
{
    const struct addon *addon = job->addon;
    napi_value parts[] = {addon_number(addon->env, (double)job->files->records),
                          addon_number(addon->env, (double)job->files->rejected),
                          addon_text(addon->env, job->files->text), progress_convert(job)};

    return parts[3] != NULL ? addon_call(addon, addon->pack, 4, parts) : NULL;
}

/* The reply of a split has the errors of its parts. */
static napi_value
job_result(struct job *job)
{
    const struct addon *addon = job->addon;

    if (job->status != KILN_OK && (job->operation != SPLIT || job->reply == NULL))
        return addon_throw(addon, addon->error_of, job->status, job->message, job->os_errno);
    if (job->operation == SQL_OPEN || job->operation == SQL_NEXT)
        return page_convert(job);
    if (job->operation == ROWS_OPEN || job->operation == ROWS_NEXT)
        return rows_convert(job);
    if (job->operation == WATCH_OPEN) {
        napi_value position =
            addon_text(addon->env, addon->lib.kiln_client_feed_position(job->opened.feed));
        napi_value parts[] = {opened_adopt(job), position};

        return parts[0] != NULL ? addon_call(addon, addon->pack, 2, parts) : NULL;
    }
    if (job->operation == LOAD_FILES)
        return loaded_convert(job);
    if (job->operation == LOAD_POLL)
        return load_poll(job);
    if (job->operation == PARTITIONS)
        return addon_number(addon->env, job->count);
    return job->reply != NULL ? reply_convert(addon, job->reply, false) : opened_adopt(job);
}

static void
job_free(struct job *job)
{
    const struct addon_library *lib = &job->addon->lib;

    handle_close(lib, &job->opened);
    lib->kiln_client_reply_free(job->reply);
    if (job->callback != NULL)
        napi_delete_reference(job->addon->env, job->callback);
    addon_values_free(&job->values);
    free(job->message);
    free(job->files);
    free(job);
}

/* ---- threads ---- */

static void
job_join(struct job *job)
{
    if (!job->is_joined)
        pthread_join(job->thread, NULL);
    job->is_joined = true;
}

/* Without `env` the thread is ending, and addon_clients_close frees the job. */
static void
job_deliver(napi_env env, napi_value unused, void *context, void *data)
{
    struct addon *addon = context;
    struct job *job = data;
    napi_value argv[2] = {NULL};

    (void)unused;
    if (env == NULL)
        return;
    job_join(job);
    addon_link_remove(&job->link);
    if (addon->jobs.next == &addon->jobs)
        napi_unref_threadsafe_function(env, addon->finished);
    argv[1] = job_result(job);
    napi_get_and_clear_last_exception(env, &argv[0]);
    if (argv[1] == NULL)
        argv[1] = argv[0];
    (void)addon_call(addon, job->callback, 2, argv);
    job_free(job);
}

static void
jobs_stop(void *context)
{
    struct addon *addon = context;

    atomic_store(&addon->stopping, true);
    for (struct addon_link *at = addon->jobs.next; at != &addon->jobs; at = at->next)
        job_join((struct job *)at);
}

/* A feed may wait for ever, so it is the one handle that closes during a call. */
static void
feed_stop(struct addon *addon, const kiln_client_feed *feed, bool joins)
{
    for (struct addon_link *at = addon->jobs.next; at != &addon->jobs; at = at->next) {
        struct job *job = (struct job *)at;

        if (job->operation != WATCH_PAGE || job->handle.feed != feed)
            continue;
        atomic_store(&job->is_stopped, true);
        if (joins)
            job_join(job);
    }
}

/* Cleanup hooks run in reverse order, so the threads end before Node closes `finished`. */
static bool
delivery_prepare(struct addon *addon)
{
    napi_env env = addon->env;

    if (addon->finished != NULL)
        return true;
    if (napi_create_threadsafe_function(env, NULL, NULL, addon_text(env, "kiln.Client"), 0, 1, NULL,
                                        NULL, addon, job_deliver, &addon->finished) != napi_ok)
        return false;
    napi_unref_threadsafe_function(env, addon->finished);
    napi_add_env_cleanup_hook(env, jobs_stop, addon);
    return true;
}

static bool
job_start(struct job *job, napi_value callback)
{
    struct addon *addon = job->addon;
    pthread_attr_t attributes;
    sigset_t all, before;

    if (!delivery_prepare(addon) || pthread_attr_init(&attributes) != 0)
        return false;
    napi_create_reference(addon->env, callback, 1, &job->callback);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = pthread_create(&job->thread, &attributes, thread_main, job);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
    if (error != 0)
        return false;
    addon_link_add(&addon->jobs, &job->link);
    napi_ref_threadsafe_function(addon->env, addon->finished);
    return true;
}

/* client(operation, handle, flags, timeoutMs, values, callback) */
static napi_value
js_client(napi_env env, napi_callback_info info)
{
    napi_value argv[6], result = NULL;
    struct addon *addon = addon_enter(env, info, 6, argv);
    struct handle *handle = addon_pointer(env, argv[1]);
    enum operation operation = addon_uint32(env, argv[0]);
    napi_valuetype type = napi_undefined;
    struct job *job = malloc(sizeof(*job));

    if (job == NULL)
        return addon_no_memory(addon);
    *job = (struct job){.addon = addon, .operation = operation, .options = KILN_CLIENT_CALL_INIT};
    job->options.flags = addon_uint32(env, argv[2]);
    job->options.timeout_ms = addon_uint32(env, argv[3]);
    if (handle != NULL)
        job->handle = *handle;
    napi_typeof(env, argv[5], &type);
    if (!addon_values_read_array(addon, &job->values, argv[4], 0)) {
        job_free(job);
        return NULL;
    }
    if (job->handle.feed != NULL && operation != WATCH_PAGE)
        feed_stop(addon, job->handle.feed, operation == CLOSE);
    /* A close cannot fail, so it runs here if it gets no thread. */
    if (type != napi_function || !job_start(job, argv[5])) {
        if (type != napi_function || operation == CLOSE) {
            job_run(job);
            result = job_result(job);
        } else {
            addon_throw(addon, addon->error_of, KILN_NOMEM, "cannot start a thread for the call",
                        0);
        }
        job_free(job);
    }
    if (operation == CLOSE && handle != NULL) {
        addon_link_remove(&handle->link);
        free(handle);
    }
    return result;
}

/* clientGet(handle, container, id, timeoutMs) reads a record of a database in this process, without
 * the detour through JSON.  The result is that of recordGet, or nothing if it cannot be tried. */
static napi_value
js_client_get(napi_env env, napi_callback_info info)
{
    napi_value argv[4], result = NULL;
    struct addon *addon = addon_enter(env, info, 4, argv);
    const struct addon_library *lib = &addon->lib;
    const struct handle *handle = addon_pointer(env, argv[0]);
    uint32_t timeout_ms = addon_uint32(env, argv[3]);
    kiln_container container = 0;
    kiln_db *db = NULL;
    kiln_txn *txn = NULL;
    void *use = NULL;

    if (!addon_values_read(addon, &addon->arguments, 1, &argv[1], 0))
        return NULL;
    kiln_status status = lib->kiln_client_db_use(handle->client, &timeout_ms, &db, &use);
    if (status == KILN_OK)
        status = db != NULL ? lib->kiln_txn_begin(db, KILN_READ, &txn) : KILN_UNSUPPORTED;
    if (status == KILN_OK)
        status = lib->kiln_container_find(txn, addon->arguments.datums[0].data, &container);
    addon->has_met_mark = false;
    if (status == KILN_OK)
        result = addon_record_result(addon, txn, container, addon_uint64(env, argv[2]));
    if (addon->has_met_mark) /* only the JSON of a record shows marks as a node does */
        result = NULL;
    if (txn != NULL)
        lib->kiln_txn_abort(txn);
    lib->kiln_client_db_release(use);
    return result;
}

static napi_value
js_clients_stop(napi_env env, napi_callback_info info)
{
    jobs_stop(addon_enter(env, info, 0, NULL));
    return NULL;
}

void
addon_clients_close(struct addon *addon)
{
    struct addon_link *next;

    for (struct addon_link *at = addon->jobs.next; at != &addon->jobs; at = next) {
        next = at->next;
        job_free((struct job *)at);
    }
    for (struct addon_link *at = addon->handles.next; at != &addon->handles; at = next) {
        next = at->next;
        handle_close(&addon->lib, (struct handle *)at);
        free(at);
    }
}

const struct addon_export addon_client_exports[] = {
    {"client", js_client}, {"clientGet", js_client_get}, {"clientsStop", js_clients_stop}, {0}};
