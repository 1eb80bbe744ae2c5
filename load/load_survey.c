/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_survey.c -- the files of a load, their readers, and the survey of them all. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/unpack.h"
#include "load/base/load_names.h"
#include "load/load_files.h"
#include "load/load_internal.h"
#include "load/source/input_members.h"

/* A smaller file is one transaction on replicas too. */
enum { YIELDING_FILE_BYTES = 1 << 20 };

/* Surveys are saved after so much work, which a kill then does not waste, or so much memory. */
enum { UNSAVED_MS_MAX = 2000, UNSAVED_INPUT_BYTES_MAX = 256 << 20, UNSAVED_BYTES_MAX = 4 << 20 };

/* ---- the list -------------------------------------------------------------------------------- */

struct load_stamp
load__stamp_of(const struct stat *info)
{
    const uint64_t second = 1000000000;

    return (struct load_stamp){
        (uint64_t)info->st_size,
        (uint64_t)info->st_mtim.tv_sec * second + (uint64_t)info->st_mtim.tv_nsec,
        (uint64_t)info->st_ctim.tv_sec * second + (uint64_t)info->st_ctim.tv_nsec, info->st_ino};
}

static bool
is_named(const char *path)
{
    return path != NULL && strcmp(path, "-") != 0;
}

/* /dev/stdin may be a regular file that has no name. */
static bool
is_lasting_file(const char *path)
{
    char *real = realpath(path, NULL);
    struct stat info;
    const bool lasting = real != NULL && stat(real, &info) == 0 && S_ISREG(info.st_mode);

    free(real);
    return lasting;
}

/* Several names may come from a pattern, which also matches the table's outdated files. */
static ftk_status
delta_check(struct load *load, const struct load_file *file)
{
    const size_t size = is_named(file->real) ? load_folder_size(file->real) : 0;

    if (size == 0 || (file > load->files && strncmp(file->real, file[-1].real, size) == 0) ||
        !load_is_in_delta_table(file->real))
        return FTK_OK;
    if (load->options.several)
        return FTK_FAIL(FTK_INVALID,
                        "%.120s: " FTK_DELTA_PROBLEM
                        "; export the table, or load each current file alone",
                        file->path);
    load__note(load, FTK_DELTA_PROBLEM ", and all rows of %s are loaded", file->path);
    return FTK_OK;
}

static ftk_status
file_add(void *context, const char *path)
{
    struct load *load = context;
    const size_t count = load->file_count;
    struct load_file *files = load->files;
    struct stat info;

    if ((count & (count - 1)) == 0) /* the capacity is the next power of two */
        files = realloc(load->files, (count > 0 ? 2 * count : 1) * sizeof(*files));
    if (files == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the list of files");
    load->files = files;
    load->file = &files[load->file_count++];
    *load->file = (struct load_file){.path = path != NULL ? strdup(path) : NULL};
    if (path != NULL && load->file->path == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the list of files");
    if (path != NULL && (load->options.several || (is_named(path) && is_lasting_file(path)))) {
        load->file->real = realpath(path, NULL);
        if (load->file->real == NULL || stat(path, &info) != 0)
            return FTK_FAIL(FTK_IO, "%s", strerror(errno));
        load->file->stamp = load__stamp_of(&info);
    }
    if (load->file->real != NULL)
        load->file->key = load_key_of(load->file->real);
    load->file = NULL;
    return delta_check(load, &files[count]);
}

static int
files_compare(const void *a, const void *b)
{
    const struct load_file *first = *(struct load_file *const *)a;
    const struct load_file *second = *(struct load_file *const *)b;
    const int order = memcmp(&first->key, &second->key, sizeof(first->key));

    return order != 0 ? order : (first > second) - (first < second);
}

struct load_file **
load__files_sort(const struct load *load)
{
    struct load_file **sorted = (struct load_file **)calloc(load->file_count, sizeof(void *));

    for (size_t i = 0; sorted != NULL && i < load->file_count; i++)
        sorted[i] = &load->files[i];
    if (sorted != NULL)
        qsort((void *)sorted, load->file_count, sizeof(void *), files_compare);
    return sorted;
}

/* Keep the first mention of each file, as patterns may overlap. */
static ftk_status
repeats_remove(struct load *load)
{
    struct load_file **sorted = load__files_sort(load);
    size_t kept = 0;

    if (sorted == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the list of files");
    for (size_t i = 1; i < load->file_count; i++) {
        if (memcmp(&sorted[i]->key, &sorted[i - 1]->key, sizeof(struct load_key)) == 0) {
            free(sorted[i]->real);
            sorted[i]->real = NULL;
        }
    }
    free((void *)sorted);
    for (size_t i = 0; i < load->file_count; i++) {
        if (load->files[i].real != NULL) {
            load->files[kept++] = load->files[i];
            continue;
        }
        if (kept == i)
            load__note(load, "a file that is named twice, such as %s, is loaded once",
                       load->files[i].path);
        free(load->files[i].path);
    }
    load->file_count = kept;
    return FTK_OK;
}

/* The caller may have chosen the load's transactions. */
static bool
may_yield(const struct load *load)
{
    const struct load_sink *sink = load->sink;

    if (sink->cluster == NULL || sink->stores_early || load->request.is_dry_run)
        return false;
    return load->request.batch == 0 && sink->outer == NULL && !sink->is_atomic;
}

/* One file needs marks only if it may take several transactions.  A pipe cannot have any. */
static bool
is_resumable_alone(const struct load *load)
{
    if (load->request.is_dry_run || load->files->real == NULL)
        return false;
    return load->request.batch != 0 || load->sink->stores_early || load->yields;
}

ftk_status
load__files_list(struct load *load)
{
    const struct load_request *request = &load->request;
    const char *path = request->path_count > 0 ? request->paths[0] : NULL;
    struct load_finder finder = {.found = file_add, .context = load};
    ftk_status rc = FTK_OK;

    load->resumable = load->options.several && !request->is_dry_run;
    if (!load->options.several) {
        FTK_TRY(file_add(load, path));
        load->yields = may_yield(load) && load->files->stamp.size > YIELDING_FILE_BYTES;
        load->resumable = is_resumable_alone(load);
        return rc;
    }
    load->yields = may_yield(load);
    FTK_TRY(load_files_find(&finder, request->paths, request->path_count));
    if (finder.ignored > 0)
        load__note(load, "%s is not taken for data (%" PRIu64 " in all); name a file to store it",
                   finder.first_ignored, finder.ignored);
    FTK_TRY(repeats_remove(load));
    rc = input_columns_new(&load->columns);
out:
    return rc;
}

/* ---- readers --------------------------------------------------------------------------------- */

/* A single file may grow while it is read, as a log does. */
ftk_status
load__file_check(const struct load *load)
{
    struct load_stamp now;
    struct stat info;

    if (!load->options.several)
        return FTK_OK;
    if (fstat(load->fd, &info) != 0)
        return FTK_FAIL(FTK_IO, "%s", strerror(errno));
    now = load__stamp_of(&info);
    if (now.size != load->file->stamp.size || now.modified_ns != load->file->stamp.modified_ns)
        return FTK_FAIL(FTK_IO, "the file has changed during the load");
    return FTK_OK;
}

ftk_status
load__reader_open(struct load *load)
{
    const char *path = load->file->path;
    struct load_input_options options = load->options;
    ftk_status rc;

    FTK_ASSERT(load->fd < 0 && load->reader == NULL);
    if (options.frame != NULL) {
        load->source = &input_frame_source;
        return load->source->open(-1, &options, (struct ftk_span){0}, &load->reader);
    }
    options.name = options.folders = path;
    options.origin = load__file_name(load->file);
    options.parts = &load->parts;
    options.content = load->remembers && !load->meter.storing ? &load->file->content : NULL;
    load->fd = is_named(path) ? open(path, O_RDONLY | O_CLOEXEC) : load->request.input;
    if (load->fd < 0 && !options.several) {
        ftk_buffer_printf(&load->failure, "%s: %s", is_named(path) ? path : "standard input",
                          strerror(errno));
        return FTK_FAIL(FTK_IO, "the input cannot be opened");
    }
    if (load->fd < 0)
        return FTK_FAIL(FTK_IO, "%s", strerror(errno));
    FTK_TRY(load__file_check(load));
    load->source = input_source_find(load->fd, path);
    if (load->source != &input_packed_source &&
        (options.names_source || input_path_has_columns(path)))
        load->source = &input_folders_source;
    rc = load->source->open(load->fd, &options, ftk_buffer_span(&load->file->memo), &load->reader);
out:
    return rc;
}

void
load__reader_close(struct load *load)
{
    if (load->reader != NULL)
        load->source->close(load->reader);
    if (load->fd >= 0 && is_named(load->file->path))
        close(load->fd);
    load->reader = NULL;
    load->fd = -1;
}

/* ---- the survey ------------------------------------------------------------------------------ */

void
load__survey_release(struct load_file *file)
{
    ftk_buffer_release(&file->columns);
    ftk_buffer_release(&file->memo);
    file->unsaved = false;
}

/* The mark of a file that awaits its verification must stay as it is. */
ftk_status
load__surveys_save(struct load *load, size_t count)
{
    struct load_file *const in_hand = load->file;
    struct load_mark_tail tail;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count; i++) {
        if (!load->files[i].unsaved || load->files[i].verifies)
            continue;
        load->file = &load->files[i];
        FTK_TRY(load__mark_check(load, load->file, &tail));
        FTK_TRY(load__mark_write(load, load->file));
        load__survey_release(load->file);
    }
    load->file = in_hand;
out:
    return rc;
}

/* A name of --fields that no file has is probably misspelled. */
static ftk_status
fields_check(const struct load *load, const struct input_columns *columns)
{
    char name[KILN_NAME_MAX + 1];
    kiln_type type;

    for (const char *list = load->parts.selects ? load->options.fields : NULL;
         load_fields_next(&list, name, &type);)
        if (name[0] != '$' && input_columns_find(columns, name, true) == NULL)
            return FTK_FAIL(FTK_INVALID,
                            "--fields: there is no column \"%.64s\"; if the first row of CSV is "
                            "data, add --no-header",
                            name);
    return FTK_OK;
}

static ftk_status
file_survey(struct load *load, struct load_file *file)
{
    struct input_columns *own = NULL;
    ftk_status rc;

    FTK_TRY(load__reader_open(load));
    load->parts.selects |= load->source == &input_arrow_source;
    if (!load->options.several && !load->remembers && !load->parts.selects)
        goto out;
    if (load->remembers && file->content.hash == 0 && is_named(file->real))
        file->content = input_content_read(file->real, 0); /* the plug-in has the other pass */
    FTK_TRY(input_columns_new(&own));
    FTK_TRY(load->source->describe(load->reader, own, &file->memo));
    input_columns_write(own, &file->columns);
    FTK_TRY(ftk_buffer_status(&file->columns));
    FTK_TRY(ftk_buffer_status(&file->memo));
    if (!load->options.several) {
        rc = fields_check(load, own);
        goto out;
    }
    FTK_TRY(input_columns_read(load->columns, ftk_buffer_span(&file->columns)));
    load__reader_close(load);
    if (load->request.is_dry_run)
        load__survey_release(file);
out:
    input_columns_free(own);
    return rc;
}

/* No transaction is open during a survey, so it keeps no writer waiting.  A short one that meets a
 * malformed file creates no database. */
static ftk_status
files_survey(struct load *load)
{
    uint64_t saved_ns = ftk_clock_ns(), input_bytes = 0, bytes = 0;
    ftk_status rc = FTK_OK;

    load__meter_begin(load, false);
    for (size_t i = 0; i < load->file_count; i++) {
        struct load_file *file = load->file = &load->files[i];

        if (!file->unsaved)
            continue;
        FTK_TRY(file_survey(load, file));
        load__meter_pass(load, file);
        input_bytes += file->stamp.size;
        bytes += file->columns.capacity + file->memo.capacity;
        if (!load->resumable || !load->options.several ||
            (bytes < UNSAVED_BYTES_MAX && input_bytes < UNSAVED_INPUT_BYTES_MAX &&
             ftk_clock_ns() - saved_ns < UNSAVED_MS_MAX * UINT64_C(1000000)))
            continue;
        FTK_TRY(load__begin(load));
        FTK_TRY(load__surveys_save(load, i + 1));
        FTK_TRY(load__commit(load));
        saved_ns = ftk_clock_ns();
        input_bytes = bytes = 0;
    }
out:
    load__meter_end(load);
    return rc;
}

ftk_status
load__survey(struct load *load)
{
    ftk_status rc;

    FTK_TRY(files_survey(load));
    load->file = load->options.several ? NULL : load->files;
    FTK_TRY(input_parts_check(&load->parts));
    if (load->options.several) {
        FTK_TRY(fields_check(load, load->columns));
        FTK_TRY(input_columns_check(load->columns, load->options.types));
        rc = input_columns_doubts_check(load->columns);
    }
out:
    return rc;
}
