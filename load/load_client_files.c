/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_client_files.c -- kiln_client_load_files, by which the bindings load paths. */
#include <string.h>

#include "client/client_command.h"
#include "internal/kiln_client_frontend.h"
#include "load/base/load_interrupt.h"
#include "load/load.h"
#include "load/load_options.h"
#include "load/source/kiln_plugin.h"

struct job {
    kiln_client_files *files;
    struct load_request request;
    struct load_sink sink;
    kiln_db *db; /* NULL: the client has a cluster */
    kiln_txn_options txn_options;
};

/* ---- options --------------------------------------------------------------------------------- */

static const char *
option_find(const void *context, const char *name)
{
    const kiln_client_files *files = context;
    const size_t size = strlen(name);

    for (size_t i = files->path_count; i < files->word_count; i++) {
        const char *word = files->words[i];

        if (strcspn(word, "=") == size && strncmp(word, name, size) == 0)
            return word + size + (word[size] == '=');
    }
    return NULL;
}

static bool
is_listed(const char *list, const char *name, size_t size)
{
    for (const char *at = list, *end; *at != 0; at = end + (*end != 0)) {
        end = strchrnul(at, ' ');
        if ((size_t)(end - at) == size && strncmp(at, name, size) == 0)
            return true;
    }
    return false;
}

static ftk_status
option_check(const char *word)
{
    const size_t size = strcspn(word, "=");
    const bool has_value = word[size] == '=';

    if (is_listed(LOAD_FLAGS, word, size))
        return has_value ? FTK_FAIL(FTK_INVALID, "the option %.*s takes no value", (int)size, word)
                         : FTK_OK;
    if (is_listed(LOAD_SETTINGS, word, size))
        return has_value ? FTK_OK : FTK_FAIL(FTK_INVALID, "the option %s needs a value", word);
    return FTK_FAIL(FTK_INVALID, "a load has no option %.*s", (int)size, word);
}

static ftk_status
progress_pass(void *context, const struct load_progress *progress)
{
    const kiln_client_files *files = context;

    if (files->progress(files->context, progress->is_storing, progress->bytes_done,
                        progress->bytes_total, progress->records) != 0)
        return FTK_FAIL(FTK_CANCELED, "interrupted");
    return FTK_OK;
}

static ftk_status
request_take(struct job *job)
{
    kiln_client_files *files = job->files;
    ftk_status rc = FTK_OK;

    if (files->path_count == 0 || files->path_count > INT32_MAX)
        return FTK_FAIL(FTK_INVALID, "a load needs a path");
    for (size_t i = files->path_count; i < files->word_count; i++)
        FTK_TRY(option_check(files->words[i]));
    job->request = (struct load_request){.paths = (char *const *)(uintptr_t)files->words,
                                         .path_count = (int)files->path_count,
                                         .creates = true,
                                         .advanced = files->progress != NULL ? progress_pass : NULL,
                                         .context = files};
    rc = load_options_take((struct load_option_values){option_find, files}, &job->request,
                           &job->sink);
out:
    return rc;
}

/* ---- a database in this process -------------------------------------------------------------- */

static ftk_status
txn_begin(void *context, kiln_db **db_out, kiln_txn **txn_out)
{
    const struct job *job = context;

    *db_out = job->db;
    return kiln_txn_begin_with(job->db, &job->txn_options, txn_out);
}

static void
txn_abort(void *context)
{
    kiln_txn_abort(((struct job *)context)->sink.txn);
}

static ftk_status
txn_commit(void *context, uint64_t count)
{
    const ftk_status rc = load_interrupt_status();

    (void)count;
    if (rc == FTK_OK)
        return kiln_txn_commit(((struct job *)context)->sink.txn);
    txn_abort(context);
    return rc;
}

/* ---- the load -------------------------------------------------------------------------------- */

static ftk_status
job_run(struct job *job, struct ftk_buffer *message)
{
    kiln_client_files *files = job->files;
    struct load *load = NULL;
    ftk_status rc = job->db != NULL ? FTK_OK : load_sink_connect(&job->sink, true);

    if (rc == FTK_OK)
        rc = load_run(&job->request, &job->sink, &load);
    if (rc == FTK_OK) {
        files->records = load_count(load);
        files->rejected = load_rejected(load).count;
        if (job->request.report != NULL)
            load_report_show(load);
        load_notes_show(load);
    } else {
        (void)load_fail(load, rc, files->container, message);
    }
    load_sink_release(&job->sink);
    load_close(load);
    load_plugin_idle_stop();
    return rc;
}

kiln_status
kiln_client_load_files(kiln_client *client, const kiln_client_call *options,
                       kiln_client_files *files)
{
    const char *pragmas = kiln_client_pragmas(client);
    struct job job = {.files = files,
                      .sink = {.name = files->container,
                               .sql_options = KILN_SQL_OPTIONS_INIT,
                               .host = {txn_begin, txn_commit, txn_abort, &job},
                               .client = client,
                               .call = *options},
                      .txn_options = {.size = sizeof(kiln_txn_options),
                                      .kind = KILN_WRITE,
                                      .timeout_ms = options->timeout_ms}};
    struct ftk_buffer message = {0}, settings = {0};
    FILE *notes = NULL;
    void *use = NULL;
    ftk_status rc = kiln_client_db_use(client, &job.txn_options.timeout_ms, &job.db, &use);

    if (rc != FTK_OK) {
        snprintf(files->text, sizeof(files->text), "%s", kiln_client_error()->text);
        return rc;
    }
    client__enter();
    ftk_buffer_printf(&settings, "%s", pragmas != NULL ? pragmas : "");
    FTK_TRY(ftk_buffer_status(&settings));
    job.sink.sql_settings = settings.size > 0 ? (const char *)settings.bytes : NULL;
    FTK_TRY(request_take(&job));
    memset(files->text, 0, sizeof(files->text));
    if ((notes = fmemopen(files->text, sizeof(files->text) - 1, "w")) == NULL)
        FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the notes"));
    job.request.messages = job.sink.messages = notes;
    job.request.report = job.request.is_dry_run ? notes : NULL;
    rc = job_run(&job, &message);
out:
    if (notes != NULL)
        (void)fclose(notes); /* those that do not fit are lost */
    if (rc != FTK_OK)
        snprintf(files->text, sizeof(files->text), "%s",
                 message.size > 0 ? (const char *)message.bytes : ftk_error_last()->text);
    ftk_buffer_release(&message);
    ftk_buffer_release(&settings);
    rc = client__leave(rc);
    kiln_client_db_release(use);
    return rc;
}
