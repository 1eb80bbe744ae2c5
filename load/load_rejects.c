/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_rejects.c -- lists the refused rows of a load, for --rejects FILE.
 *
 * An unfinished load writes its list to FILE.part, and renames that to FILE after its last commit.
 * A refused row counts in its file's mark like a stored one, and its entry has that number.
 *
 * 1. An entry is durable before any commit passes its row.  So a kill loses no row.
 * 2. An entry past its file's mark is *pending*.  The next run removes it, and tries the row again.
 *    So no row is listed twice, and a row that was corrected is not listed.
 * 3. Partitions may have passed the row of a pending entry, and would not refuse it again.  There,
 *    the next run of the same file keeps the entry, and does not send the row.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "ftk/thread.h"
#include "load/load_files.h"
#include "load/load_internal.h"
#include "load/source/input_rejects.h"

#define HEADER_CAUSE "the header of the next rows"

/* A file or member whose rows have labels. */
struct origin {
    struct ftk_buffer name; /* with a zero byte */
    struct ftk_buffer header;
    bool is_csv;
    char unit[8]; /* such as "line" */
};

/* How far the list is written. */
struct extent {
    uint64_t size, count;
    uint64_t late;  /* of this run's entries, those that a node has refused */
    uint64_t added; /* by this run */
    size_t origin;  /* of the last entry, from 1; 0: the next one needs its header */
};

struct load_rejects {
    struct load_refusals calls;
    const struct load_request *request;
    struct ftk_buffer path, temporary; /* FILE.part, and its replacement */
    struct ftk_buffer label;           /* origin, row and line as varints, then the text */
    struct ftk_buffer json;
    struct ftk_buffer pending; /* uint64_t: the open file's rows that rule 3 keeps, descending */

    struct ftk_mutex mutex; /* for the rest */
    int fd;                 /* -1: nothing is written */
    struct ftk_buffer origins, text;
    struct extent now, before_commit, committed;
    uint64_t synced_size, late_counted;
    bool is_over_limit;
};

static const char *
text_of(const struct ftk_buffer *buffer)
{
    return (const char *)buffer->bytes;
}

static ftk_status
file_fail(const char *action, const char *path)
{
    const int cause = errno;
    const ftk_status status = ftk_status_of_errno(cause) == FTK_NOSPACE ? FTK_NOSPACE : FTK_IO;

    return FTK_FAIL_OS(status, cause, "--rejects: cannot %s %.150s", action, path);
}

static ftk_status
folder_sync(const char *path)
{
    const size_t size = load_folder_size(path);
    char *folder = size > 0 ? strndup(path, size) : strdup(".");
    const int fd = folder != NULL ? open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    const ftk_status rc =
        fd >= 0 && fsync(fd) == 0 ? FTK_OK : file_fail("sync the folder of", path);

    if (fd >= 0)
        close(fd);
    free(folder);
    return rc;
}

/* The rows are the user's data, so only the owner may read them. */
static ftk_status
file_open(const char *path, int *fd_out)
{
    const int fd = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    struct stat info;
    ftk_status rc = FTK_OK;

    if (fd < 0 || fstat(fd, &info) != 0)
        rc = file_fail("open", path);
    else if (!S_ISREG(info.st_mode) || info.st_uid != geteuid())
        rc = FTK_FAIL(FTK_STATE, "--rejects: %.150s is no regular file of this user", path);
    else if (flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
        rc = FTK_FAIL(FTK_CONFLICT, "--rejects: another load is writing %.150s", path);
    if (rc != FTK_OK && fd >= 0)
        close(fd);
    *fd_out = rc == FTK_OK ? fd : -1;
    return rc;
}

/* Write rejects->text at an offset. */
static ftk_status
text_write(const struct load_rejects *rejects, int fd, uint64_t offset)
{
    const struct ftk_buffer *text = &rejects->text;

    for (size_t done = 0; done < text->size && !text->failed;) {
        const ssize_t size =
            pwrite(fd, text->bytes + done, text->size - done, (off_t)(offset + done));

        if (size < 0)
            return file_fail("write", text_of(&rejects->path));
        done += (size_t)size;
    }
    return ftk_buffer_status(text);
}

/* ---- adding entries -------------------------------------------------------------------------- */

static size_t
origin_count(const struct load_rejects *rejects)
{
    return rejects->origins.size / sizeof(struct origin);
}

static struct origin *
origin_at(const struct load_rejects *rejects, size_t number)
{
    FTK_ASSERT(number >= 1 && number <= origin_count(rejects));
    return (struct origin *)(void *)rejects->origins.bytes + (number - 1);
}

static ftk_status
entry_append(struct load_rejects *rejects, size_t number, const struct input_reject *entry)
{
    const struct origin *origin = origin_at(rejects, number);
    const struct input_reject header = {.file = entry->file,
                                        .cause = {HEADER_CAUSE, strlen(HEADER_CAUSE)},
                                        .text = {text_of(&origin->header), origin->header.size}};
    struct extent *now = &rejects->now;

    ftk_buffer_clear(&rejects->text);
    if (now->size == 0)
        ftk_buffer_printf(&rejects->text, INPUT_REJECTS_HEAD);
    if (origin->is_csv && now->origin != number)
        input_reject_write(&rejects->text, &header);
    input_reject_write(&rejects->text, entry);
    const ftk_status rc = rejects->fd >= 0 ? text_write(rejects, rejects->fd, now->size) : FTK_OK;

    if (rc != FTK_OK) {
        (void)!ftruncate(rejects->fd, (off_t)now->size); /* the next run would do it too */
        return rc;
    }
    now->size += rejects->text.size;
    now->origin = number;
    now->count++;
    now->added++;
    return FTK_OK;
}

static ftk_status
row_add(struct load_rejects *rejects, struct ftk_span label, const struct ftk_error *error,
        bool is_late)
{
    struct ftk_reader reader = {.left = label};
    const uint64_t number = ftk_reader_varint(&reader);
    struct input_reject entry = {.cause = {error->text, strlen(error->text)}};
    ftk_status rc;

    entry.row = ftk_reader_varint(&reader);
    entry.line = ftk_reader_varint(&reader);
    entry.text = (struct ftk_text){(const char *)reader.left.bytes, reader.left.size};
    ftk_mutex_lock(&rejects->mutex);
    FTK_TRY(FTK_CHECK(!reader.failed && number >= 1 && number <= origin_count(rejects)));
    const struct origin *origin = origin_at(rejects, number);

    entry.file = (struct ftk_text){text_of(&origin->name), origin->name.size - 1};
    rejects->is_over_limit = rejects->now.count >= rejects->request->rejects_max;
    if (rejects->is_over_limit && is_late)
        FTK_TRY(FTK_FAIL(error->status, "%.100s: %s %" PRIu64 ": %s", entry.file.bytes,
                         origin->unit, entry.line, error->text));
    if (rejects->is_over_limit)
        FTK_TRY(FTK_FAIL(error->status, "%s", error->text));
    FTK_TRY(entry_append(rejects, number, &entry));
    rejects->now.late += is_late;
out:
    ftk_mutex_unlock(&rejects->mutex);
    return rc;
}

static ftk_status
late_add(void *rejects, struct ftk_span label, ftk_status status, const char *cause)
{
    struct ftk_error error = {.status = status};

    snprintf(error.text, sizeof(error.text), "%s", cause);
    return row_add(rejects, label, &error, true);
}

static ftk_status
list_sync(void *context)
{
    struct load_rejects *rejects = context;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&rejects->mutex);
    if (rejects->fd < 0 || rejects->synced_size == rejects->now.size)
        goto out;
    if (fdatasync(rejects->fd) != 0)
        FTK_TRY(file_fail("sync", text_of(&rejects->path)));
    rejects->synced_size = rejects->now.size;
out:
    ftk_mutex_unlock(&rejects->mutex);
    return rc;
}

/* Only replicas call it, on the loader's thread. */
static ftk_status
late_withdraw(void *context)
{
    struct load_rejects *rejects = context;

    if (rejects->now.size == rejects->before_commit.size)
        return FTK_OK;
    rejects->now = rejects->before_commit;
    rejects->synced_size = UINT64_MAX;
    if (ftruncate(rejects->fd, (off_t)rejects->now.size) != 0)
        return file_fail("truncate", text_of(&rejects->path));
    return FTK_OK;
}

/* ---- the loader's rows ----------------------------------------------------------------------- */

static bool
origin_is(const struct origin *origin, const struct load_input_row *row)
{
    if (origin->is_csv != row->is_csv || strcmp(text_of(&origin->name), row->origin) != 0)
        return false;
    return ftk_bytes_compare(origin->header.bytes, origin->header.size, row->header.bytes,
                             row->header.size) == 0;
}

static ftk_status
origin_add(struct load_rejects *rejects, const struct load_input_row *row, const char *unit)
{
    const char *last_word = strrchr(unit, ' '); /* an archive's unit begins with the member */
    struct origin origin = {.is_csv = row->is_csv};

    snprintf(origin.unit, sizeof(origin.unit), "%s", last_word != NULL ? last_word + 1 : unit);
    ftk_buffer_add(&origin.name, row->origin, strlen(row->origin) + 1);
    if (row->header.size > 0)
        ftk_buffer_add(&origin.header, row->header.bytes, row->header.size);
    ftk_mutex_lock(&rejects->mutex);
    rejects->origins.failed |= origin.name.failed || origin.header.failed;
    ftk_buffer_add(&rejects->origins, &origin, sizeof(origin));
    ftk_mutex_unlock(&rejects->mutex);
    if (rejects->origins.failed) {
        ftk_buffer_release(&origin.name);
        ftk_buffer_release(&origin.header);
    }
    return ftk_buffer_status(&rejects->origins);
}

ftk_status
load__rejects_label(struct load *load, const kiln_record *record, uint64_t id)
{
    struct load_rejects *rejects = load->rejects;
    struct ftk_buffer *label = &rejects->label;
    struct load_input_row row = {.origin = load__file_name(load->file)};
    const char *unit;
    const uint64_t line = load->source->place(load->reader, &unit);
    ftk_status rc = FTK_OK;

    if (load->source->row != NULL)
        load->source->row(load->reader, &row);
    if (row.text.bytes == NULL) { /* a row of Parquet or Arrow */
        FTK_ASSERT(record != NULL);
        ftk_buffer_clear(&rejects->json);
        FTK_TRY(load_record_json(&rejects->json, load->sink->txn, record, id));
        row.text = (struct ftk_text){text_of(&rejects->json), rejects->json.size};
    }
    while (row.header.size > 0 && strchr("\r\n", row.header.bytes[row.header.size - 1]) != NULL)
        row.header.size--;
    if (!row.is_csv)
        row.header.size = 0;
    if (origin_count(rejects) == 0 || !origin_is(origin_at(rejects, origin_count(rejects)), &row))
        FTK_TRY(origin_add(rejects, &row, unit));
    ftk_buffer_clear(label);
    ftk_buffer_varint(label, origin_count(rejects));
    ftk_buffer_varint(label, load->position.rows);
    ftk_buffer_varint(label, line);
    ftk_buffer_add(label, row.text.bytes, row.text.size);
    load->sink->label = ftk_buffer_span(label);
    rc = ftk_buffer_status(label);
out:
    return rc;
}

ftk_status
load__rejects_add(struct load *load, const kiln_record *record, uint64_t id, ftk_status status)
{
    struct ftk_error error;
    ftk_status rc;

    ftk_error_copy(&error, status);
    FTK_TRY(load__rejects_label(load, record, id));
    rc = row_add(load->rejects, load->sink->label, &error, false);
out:
    return rc;
}

bool
load__rejects_has_row(struct load *load)
{
    struct ftk_buffer *pending = &load->rejects->pending;
    uint64_t row;

    if (pending->size == 0)
        return false;
    memcpy(&row, pending->bytes + pending->size - sizeof(row), sizeof(row));
    if (row != load->position.rows)
        return false;
    pending->size -= sizeof(row);
    ftk_mutex_lock(&load->rejects->mutex);
    load->rejects->now.added++;
    ftk_mutex_unlock(&load->rejects->mutex);
    return true;
}

/* ---- commits --------------------------------------------------------------------------------- */

ftk_status
load__rejects_prepare(struct load *load)
{
    struct load_rejects *rejects = load->rejects;

    if (rejects == NULL)
        return FTK_OK;
    ftk_mutex_lock(&rejects->mutex);
    rejects->before_commit = rejects->now;
    ftk_mutex_unlock(&rejects->mutex);
    return list_sync(rejects);
}

void
load__rejects_commit(struct load *load)
{
    struct load_rejects *rejects = load->rejects;

    if (rejects == NULL)
        return;
    ftk_mutex_lock(&rejects->mutex);
    rejects->committed = rejects->now;
    ftk_mutex_unlock(&rejects->mutex);
    if (load->has_extent) /* the loader has counted those rows as stored */
        load->extent.after.count -= rejects->committed.late - rejects->late_counted;
    rejects->late_counted = rejects->committed.late;
}

struct load_rejected
load_rejected(const struct load *load)
{
    struct load_rejects *rejects = load->rejects;
    struct load_rejected rejected = {0};

    if (rejects == NULL)
        return rejected;
    ftk_mutex_lock(&rejects->mutex);
    rejected = (struct load_rejected){.count = rejects->now.count,
                                      .added = rejects->now.added,
                                      .committed = rejects->committed.added,
                                      .is_over_limit = rejects->is_over_limit};
    ftk_mutex_unlock(&rejects->mutex);
    return rejected;
}

/* ---- the entries of earlier runs ------------------------------------------------------------- */

/* The name of a member begins with that of its archive. */
static bool
is_of_file(const struct input_reject *entry, const struct load_file *file)
{
    const char *name = load__file_name(file);
    const size_t size = strlen(name);

    if (strncmp(entry->file.bytes, name, size) != 0)
        return false;
    return entry->file.bytes[size] == 0 || entry->file.bytes[size] == '/';
}

static ftk_status
list_read(struct load_rejects *rejects, struct input_rejects *list)
{
    (void)lseek(rejects->fd, 0, SEEK_SET); /* it is a regular file */
    return load_error_at(input_rejects_open(list, rejects->fd), "--rejects: %.150s",
                         text_of(&rejects->path));
}

static ftk_status
entry_count(struct load *load, const struct input_reject *entry, size_t *index_inout)
{
    for (size_t left = load->file_count; left > 0; left--) {
        struct load_file *file = &load->files[*index_inout];

        if (file->real != NULL && is_of_file(entry, file)) {
            const bool is_pending = entry->row > file->mark.position.rows;

            file->has_pending_rejects |= is_pending;
            load->rejects->now.count++;
            load->rejected_earlier += !is_pending;
            return FTK_OK;
        }
        *index_inout = (*index_inout + 1) % load->file_count;
    }
    return FTK_FAIL(FTK_STATE,
                    "--rejects: %.80s has rows of %.80s from an unfinished load; repeat that "
                    "command, or move the list away",
                    text_of(&load->rejects->path), entry->file.bytes);
}

/* Count the entries, and remove one that a kill has left incomplete. */
static ftk_status
list_adopt(struct load *load)
{
    struct load_rejects *rejects = load->rejects;
    struct input_rejects list = {0};
    struct input_reject entry;
    size_t index = 0;
    ftk_status rc;

    FTK_TRY(list_read(rejects, &list));
    while ((rc = input_rejects_next(&list, true, &entry)) == FTK_OK) {
        if (entry.row == 0)
            continue;
        FTK_TRY(entry_count(load, &entry, &index));
        rejects->now.size = list.at;
    }
    if (rc != FTK_NOTFOUND && rc != FTK_TRUNCATED)
        FTK_TRY(load_error_at(rc, "--rejects: %.150s", text_of(&rejects->path)));
    if (ftruncate(rejects->fd, (off_t)rejects->now.size) != 0)
        FTK_TRY(file_fail("truncate", text_of(&rejects->path)));
    rc = folder_sync(text_of(&rejects->path));
out:
    input_rejects_release(&list);
    return rc;
}

/* Replace the list with rejects->text, atomically. */
static ftk_status
list_replace(struct load_rejects *rejects)
{
    const char *path = text_of(&rejects->path), *temporary = text_of(&rejects->temporary);
    int fd = -1;
    ftk_status rc;

    (void)unlink(temporary); /* a kill may have left one */
    FTK_TRY(file_open(temporary, &fd));
    FTK_TRY(text_write(rejects, fd, 0));
    if (fdatasync(fd) != 0 || rename(temporary, path) != 0)
        FTK_TRY(file_fail("replace", path));
    close(rejects->fd);
    rejects->fd = fd;
    fd = -1;
    rejects->synced_size = rejects->now.size = rejects->text.size;
    rejects->now.origin = 0;
    rc = folder_sync(path);
out:
    if (fd >= 0) {
        close(fd);
        (void)unlink(temporary);
    }
    return rc;
}

static int
row_compare(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a < b) - (a > b);
}

/* Put the list into rejects->text, without the open file's pending entries unless it `keeps` them. */
static ftk_status
list_sift(struct load *load, bool keeps, uint64_t *count_out)
{
    struct load_rejects *rejects = load->rejects;
    struct ftk_buffer *text = &rejects->text;
    struct input_rejects list = {0};
    struct input_reject entry;
    size_t size = 0; /* of the text up to its last row */
    ftk_status rc;

    *count_out = 0;
    ftk_buffer_clear(text);
    ftk_buffer_printf(text, INPUT_REJECTS_HEAD);
    FTK_TRY(list_read(rejects, &list));
    while ((rc = input_rejects_next(&list, true, &entry)) == FTK_OK) {
        const bool is_pending = entry.row > load->position.rows && is_of_file(&entry, load->file);

        if (is_pending && !keeps)
            continue;
        if (is_pending)
            ftk_buffer_add(&rejects->pending, &entry.row, sizeof(entry.row));
        if (entry.row == 0 && size > 0) /* the header before it may have lost its rows */
            text->size = size;
        input_reject_write(text, &entry);
        size = entry.row != 0 ? text->size : size;
        *count_out += entry.row != 0;
    }
    text->size = size;
    if (rc == FTK_NOTFOUND)
        rc = ftk_buffer_status(&rejects->pending);
out:
    input_rejects_release(&list);
    return rc;
}

ftk_status
load__rejects_file_begin(struct load *load, bool is_same)
{
    struct load_rejects *rejects = load->rejects;
    const bool keeps = is_same && load->sink->stores_early;
    uint64_t count;
    ftk_status rc;

    if (rejects == NULL)
        return FTK_OK;
    ftk_buffer_clear(&rejects->pending);
    if (!load->file->has_pending_rejects)
        return FTK_OK;
    ftk_mutex_lock(&rejects->mutex);
    FTK_TRY(list_sift(load, keeps, &count));
    if (count < rejects->now.count)
        FTK_TRY(list_replace(rejects));
    rejects->now.count = count;
    if (rejects->pending.size > 0)
        qsort(rejects->pending.bytes, rejects->pending.size / sizeof(uint64_t), sizeof(uint64_t),
              row_compare);
out:
    ftk_mutex_unlock(&rejects->mutex);
    return rc;
}

/* ---- the list's life ------------------------------------------------------------------------- */

static bool
has_work(const struct load *load)
{
    for (size_t i = 0; i < load->file_count; i++)
        if (!load__is_done(&load->files[i]) || load->files[i].unsaved)
            return true;
    return false;
}

ftk_status
load__rejects_open(struct load *load)
{
    const char *name = load->request.rejects;
    struct load_rejects *rejects;
    struct stat info;
    ftk_status rc;

    if (name == NULL)
        return FTK_OK;
    FTK_TRY(FTK_NEW(&rejects));
    load->rejects = rejects;
    rejects->calls = (struct load_refusals){late_add, list_sync, late_withdraw, rejects};
    rejects->request = &load->request;
    rejects->fd = -1;
    ftk_mutex_init(&rejects->mutex);
    load->sink->refusals = &rejects->calls;
    ftk_buffer_printf(&rejects->path, "%s.part", name);
    ftk_buffer_printf(&rejects->temporary, "%s.part.tmp", name);
    FTK_TRY(ftk_buffer_status(&rejects->path));
    FTK_TRY(ftk_buffer_status(&rejects->temporary));
    const bool exists = lstat(name, &info) == 0;

    if (exists && has_work(load))
        FTK_TRY(FTK_FAIL(
            FTK_STATE, "--rejects: %.150s exists, and is never replaced; name another file", name));
    if (exists || load->request.is_dry_run)
        goto out;
    FTK_TRY(file_open(text_of(&rejects->path), &rejects->fd));
    if ((rc = list_adopt(load)) != FTK_OK) { /* it is not this load's */
        close(rejects->fd);
        rejects->fd = -1;
        rejects->now = (struct extent){0};
    }
out:
    return rc;
}

ftk_status
load__rejects_finish(struct load *load)
{
    struct load_rejects *rejects = load->rejects;
    const char *name = load->request.rejects;
    struct stat info;

    if (rejects == NULL || rejects->fd < 0 || rejects->now.count == 0)
        return FTK_OK;
    FTK_ASSERT(rejects->synced_size == rejects->now.size);
    if (lstat(name, &info) == 0)
        return FTK_FAIL(FTK_STATE, "--rejects: %.150s has appeared during the load", name);
    if (rename(text_of(&rejects->path), name) != 0)
        return file_fail("create", name);
    return folder_sync(name);
}

void
load__rejects_close(struct load *load)
{
    struct load_rejects *rejects = load->rejects;

    if (rejects == NULL)
        return;
    if (rejects->fd >= 0 && rejects->now.count == 0)
        (void)unlink(text_of(&rejects->path));
    if (rejects->fd >= 0)
        close(rejects->fd);
    for (size_t number = 1; number <= origin_count(rejects); number++) {
        ftk_buffer_release(&origin_at(rejects, number)->name);
        ftk_buffer_release(&origin_at(rejects, number)->header);
    }
    struct ftk_buffer *const buffers[] = {&rejects->path, &rejects->temporary, &rejects->label,
                                          &rejects->json, &rejects->pending,   &rejects->origins,
                                          &rejects->text};

    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        ftk_buffer_release(buffers[i]);
    ftk_mutex_release(&rejects->mutex);
    ftk_free(rejects);
    load->rejects = NULL;
}
