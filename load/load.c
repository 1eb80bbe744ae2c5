/* SPDX-License-Identifier: Apache-2.0 */
/* load/load.c -- see load.h.  It has the order of a load's steps. */
#include <inttypes.h>
#include <stdlib.h>

#include "ftk/mem.h"
#include "load/load_files.h"
#include "load/load_internal.h"

ftk_status
load_run(const struct load_request *request, struct load_sink *sink, struct load **load_out)
{
    struct load *load;
    ftk_status rc;

    *load_out = NULL;
    FTK_TRY(FTK_NEW(&load));
    *load_out = load;
    *load = (struct load){.request = *request,
                          .options = request->options,
                          .sink = sink,
                          .fd = -1,
                          .meter.percent = -1};
    sink->is_unfinished = load_mark_is_open;
    load->options.several = load_names_several(request->paths, request->path_count);
    load->options.batch = request->batch;
    load->options.progress = load__meter_show;
    load->options.context = load;
    rc = load__files_list(load);
    if (rc != FTK_OK && load->file == NULL)
        ftk_buffer_printf(&load->failure, "%s", ftk_error_last()->text);
    FTK_TRY(rc);
    FTK_TRY(load__resume(load));
    rc = load__rejects_open(load);
    if (rc != FTK_OK)
        ftk_buffer_printf(&load->failure, "%s", ftk_error_last()->text);
    FTK_TRY(rc);
    FTK_TRY(load__survey(load));
    FTK_TRY(load__store(load));
    load_sink_abort(sink);
    rc = load__rejects_finish(load);
out:
    return rc;
}

void
load_close(struct load *load)
{
    if (load == NULL)
        return;
    load__reader_close(load);
    load__rejects_close(load);
    for (size_t i = 0; i < load->file_count; i++) {
        free(load->files[i].path);
        free(load->files[i].real);
        load__survey_release(&load->files[i]);
    }
    free(load->files);
    input_columns_free(load->columns);
    input_parts_release(&load->parts);
    ftk_buffer_release(&load->report);
    ftk_buffer_release(&load->notes);
    ftk_buffer_release(&load->failure);
    ftk_buffer_release(&load->stretches);
    json_decref(load->report_json);
    load_gain_release(&load->gain);
    ftk_free(load);
}

uint64_t
load_count(const struct load *load)
{
    return (load->request.is_dry_run ? load->done : load->committed) - load_rejected(load).added;
}

static bool
is_bad_input(ftk_status status)
{
    return status == FTK_INVALID || status == FTK_TOOBIG || status == FTK_CONSTRAINT ||
           status == FTK_EXISTS || status == FTK_CORRUPT || status == FTK_UNSUPPORTED;
}

/* After a timeout a partition may be down, and a schema change would then delay the others. */
static bool
may_undo(ftk_status status)
{
    return is_bad_input(status) || status == FTK_NOTFOUND || status == FTK_CANCELED;
}

/* A violation of a unique index has the same status as a taken id. */
static const char *
advice(const struct load *load, ftk_status status)
{
    if (status == FTK_CONSTRAINT && (load->sink->needs & SQL_LOAD_PARENTS) != 0)
        return "; if a parent row is missing, load it first or add --no-foreign-keys";
    if (status != FTK_EXISTS || load->request.replaces)
        return "";
    if (load->sink->target.is_table && load->done > 0)
        return "; if an id or INTEGER PRIMARY KEY is taken, --replace replaces the stored row";
    if (load->has_ids)
        return "; if the id is taken, --new-ids adds the record, and --replace replaces the "
               "stored one";
    return "";
}

static const char *
remedy(const struct load *load, ftk_status status, uint64_t committed)
{
    if (!load->resumable || (!load->options.several && committed == 0) || status == FTK_CONFLICT)
        return "";
    if (!is_bad_input(status))
        return "; the same command continues the load";
    if (load_sink_has_failed(load->sink) && load->batch != 0)
        return "; some partitions are ahead, so keep the files as they are, remove the cause from "
               "the database, and repeat the command";
    if (load->options.several && load->file != NULL && !load->blames_no_file)
        return "; to continue, correct the file or leave it out, and repeat the command";
    return "; to continue, correct the input and repeat the command";
}

static const char *
blamed_path(const struct load *load, const char *database)
{
    const struct load_file *file = load->options.several ? load->file : load->files;
    /* Partitions report an error while the loader is ahead, possibly in a later file. */
    const bool is_late = load->sink->stores_early && load_sink_has_failed(load->sink);

    if (load->options.several && (is_late || load->blames_no_file))
        return database;
    return file != NULL && file->path != NULL ? file->path : database;
}

static void
rejects_describe(const struct load *load, struct ftk_buffer *message)
{
    const struct load_rejected rejected = load_rejected(load);

    if (rejected.is_over_limit)
        ftk_buffer_printf(message, "; more than %" PRIu64 " rows are refused (--max-rejects)",
                          load->request.rejects_max);
    if (rejected.count > 0 && !load->request.is_dry_run)
        ftk_buffer_printf(message, "; %s.part lists %" PRIu64 " refused rows so far",
                          load->request.rejects, rejected.count);
}

static struct load_failure
failure_settle(struct load *load, ftk_status status)
{
    struct load_failure failure = {.committed = load->committed};

    failure.open = load_sink_settle(load->sink, &failure.committed);
    failure.committed += load->earlier;
    if (load->sink->retyped.size > 0 && load->sink->count > 0)
        load__note(load, "the stored values of%s stay converted to this load's types",
                   (const char *)load->sink->retyped.bytes);
    const bool has_stopped = is_bad_input(status) && load->failure.size == 0;
    const struct load_rejected rejected = load_rejected(load);
    /* Partitions commit rows before the mark that counts them. */
    const uint64_t refused =
        load->rejected_earlier + (load->sink->stores_early ? rejected.added : rejected.committed);

    if (load->resumable && load->sink->db != NULL && has_stopped)
        load__stop_record(load);
    if (failure.committed == 0 && may_undo(status))
        load_sink_undo(load->sink);
    failure.committed -= refused < failure.committed ? refused : failure.committed;
    return failure;
}

struct load_failure
load_fail(struct load *load, ftk_status status, const char *database, struct ftk_buffer *message)
{
    struct ftk_error error;

    ftk_error_copy(&error, status);
    if (load == NULL) {
        ftk_buffer_printf(message, "%s: %s (%s)", database, error.text, kiln_status_name(status));
        return (struct load_failure){0};
    }
    const char *path = blamed_path(load, database), *first_advice = advice(load, status);
    const struct load_failure failure = failure_settle(load, status);

    if (load->failure.size > 0) {
        ftk_buffer_printf(message, "%s", (const char *)load->failure.bytes);
        return failure;
    }
    ftk_buffer_printf(message, "%s: %" PRIu64 " records are committed", path, failure.committed);
    if (failure.open > 0)
        ftk_buffer_printf(message, ", and any of the next %" PRIu64 " may be", failure.open);
    ftk_buffer_printf(message, ": %s%s", error.text, first_advice);
    rejects_describe(load, message);
    ftk_buffer_printf(message, "%s (%s)", remedy(load, status, failure.committed),
                      kiln_status_name(status));
    return failure;
}
