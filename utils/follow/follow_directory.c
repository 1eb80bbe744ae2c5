/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_directory.c -- a database in a directory, as a source.
 *
 * The follower never opens the database for writing.  It reads the log's files, and takes a base
 * through a secondary.  So the application can open, close or crash at any time.  Each call finds
 * the files by their path again, because the directory may have been replaced by a copy.
 */
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/backup/backup_format.h"
#include "engine/open/durable_pin.h"
#include "engine/open/format1.h"
#include "engine/open/log_place.h"
#include "engine/open/new_place.h"
#include "engine/open/open.h"
#include "ftk/boot_clock.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "rfl/rfl_hold.h"
#include "rfl/rfl_tail.h"
#include "utils/base/kiln_backup_options.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_terminal.h"
#include "utils/follow/follow_layout.h"
#include "utils/follow/follow_notes.h"

enum { CHECKPOINT_MS = 10000, CREATION_TENTHS = 300 };

/* A database's files at one moment. */
struct files {
    struct ftk_file *data;
    struct ftk_dir *log;
    struct header header;
};

struct directory {
    struct follow_source source;
    const struct utils_call *call;
    kiln_backup_options options;
    struct rfl_tail tail;
    struct ftk_file *hold_file; /* locked, so that there is one follower */
    struct rfl_hold hold;
    struct follow_position sent[2];   /* the receipt */
    uint8_t envelope[ENVELOPE_BYTES]; /* the encrypted data key, as of the last read */
};

static void
files_close(struct files *files)
{
    ftk_file_close(files->data);
    ftk_dir_close(files->log);
}

/* identity NULL: any database.  Close the files also after an error. */
static ftk_status
files_open(const char *path, const uint8_t *identity, bool wants_log, struct files *files)
{
    const char *log_dir = files->header.log_dir;
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    files->data = NULL;
    files->log = NULL;
    FTK_TRY(ftk_dir_open(ftk_disk_native(), path, &dir));
    FTK_TRY(ftk_file_open_in(dir, DATA_FILE, FTK_OPEN_READ_ONLY, &files->data));
    rc = durable_header_read(files->data, &files->header);
    if (rc != FTK_OK) {
        const struct ftk_error error = *ftk_error_last();

        if (format1_header_read(files->data, &files->header) == FTK_OK)
            FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                             "%.100s has data format 1; open it for writing once, "
                             "which upgrades it",
                             path));
        ftk_error_set(&error);
        if (rc == FTK_FOREIGN && identity != NULL) /* a copy that is being put back */
            rc = FTK_FAIL(FTK_CORRUPT, "%s", error.text);
        goto out;
    }
    if (identity != NULL && memcmp(identity, files->header.identity, 16) != 0)
        FTK_TRY(FTK_FAIL(FTK_FOREIGN, "%.100s is another database now; back it up to a new prefix",
                         path));
    if (wants_log && (files->header.flags & HEADER_EXTERNAL_LOG))
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                         "%.100s has no log of its own; for a replica, give its "
                         "kiln:// address",
                         path));
    if (wants_log)
        rc = ftk_dir_open_in(dir, *log_dir != 0 ? log_dir : LOG_DIR, &files->log);
out:
    ftk_dir_close(dir);
    return rc;
}

/* ---- bases ----------------------------------------------------------------------------------- */

struct taking {
    const struct directory *directory;
    struct follow_base *base;
    bool begun;
};

/* A database's oldest ancestor is the checkpoint that it was created with. */
static bool
is_as_restored(const uint8_t *manifest)
{
    struct header header;
    const struct db_history *history = &header.history;

    if (header_block_decode(manifest + MANIFEST_HEADER, &header) != FTK_OK ||
        follow_identity_equal(history->origin, (const uint8_t[16]){0}))
        return false;
    if (history->ancestor_count == 0 || history->ancestor_count < history->generation)
        return false;
    return history->ancestors[0].txn_id == header.snapshot.id;
}

static kiln_status
taking_write(void *context, const void *bytes, size_t size)
{
    struct taking *taking = context;
    kiln_backup_info info = {.size = sizeof(info)};
    ftk_status rc;

    if (!taking->begun) { /* the first write is the manifest */
        taking->begun = true;
        FTK_TRY(kiln_backup_info_decode(bytes, size, &info));
        if (memcmp(info.identity, taking->directory->source.identity, sizeof(info.identity)) != 0)
            FTK_TRY(FTK_FAIL(FTK_FOREIGN, "the database was replaced by another"));
        if (is_as_restored(bytes))
            follow_base_mark_as_restored(taking->base);
        FTK_TRY(follow_base_begin(taking->base,
                                  (struct follow_position){info.log_position, info.log_history},
                                  info.begun_ns, info.database_bytes));
    }
    rc = follow_base_write(taking->base, bytes, size);
out:
    return rc;
}

static int
taking_progress(void *context, uint64_t done, uint64_t total)
{
    const struct taking *taking = context;

    (void)done, (void)total;
    return follow_base_is_canceled(taking->base);
}

/* Any checkpoint will do, because the log continues it.  The request for a new one also makes the
 * owner read the hold. */
static ftk_status
secondary_open(const struct utils_call *call, kiln_db **db_out)
{
    kiln_owner *owner;

    if (kiln_owner_open(call->arguments[0], CHECKPOINT_MS, &owner) == KILN_OK)
        (void)kiln_owner_checkpoint(owner);
    kiln_owner_close(owner);
    return utils_open_at_once(call, KILN_SECONDARY, db_out);
}

static ftk_status
directory_base(struct follow_source *source, struct follow_base *base)
{
    const struct directory *directory = (struct directory *)source;
    const struct utils_call *call = directory->call;
    struct taking taking = {.directory = directory, .base = base};
    kiln_backup_options options = directory->options;
    struct ftk_error error;
    kiln_db *db = NULL;
    ftk_status rc = FTK_OK;

    options.write = taking_write;
    options.progress = taking_progress;
    options.context = &taking;
    if (source->read != NULL || utils_given(call, UTILS_STALE))
        options.flags |= KILN_BACKUP_NO_CHECKPOINT;
    if (source->read != NULL)
        FTK_TRY(secondary_open(call, &db));
    else if (utils_open_reading(call, &db) != UTILS_OK)
        FTK_TRY(FTK_FAIL(FTK_STATE, "the database cannot be opened"));
    rc = kiln_backup(db, &options, NULL);
    if (rc == FTK_STATE && !taking.begun && !(options.flags & KILN_BACKUP_NO_CHECKPOINT)) {
        (void)kiln_close(db); /* recent commits are only in the log, so a writer must recover */
        FTK_TRY(utils_open_at_once(call, KILN_SHARED, &db));
        rc = kiln_backup(db, &options, NULL);
    }
out:
    error = *ftk_error_last();
    (void)kiln_close(db); /* it has committed nothing */
    ftk_error_set(&error);
    return rc;
}

static bool
directory_secret_differs(const struct follow_source *source, const uint8_t *manifest)
{
    struct header header;

    return header_block_decode(manifest + MANIFEST_HEADER, &header) == FTK_OK &&
           memcmp(header.envelope, ((const struct directory *)source)->envelope, ENVELOPE_BYTES) !=
               0;
}

/* ---- the log and its hold -------------------------------------------------------------------- */

static ftk_status
directory_read(struct follow_source *source, struct follow_read *read)
{
    struct directory *directory = (struct directory *)source;
    struct rfl_tail *tail = &directory->tail;
    struct files files;
    ftk_status rc;

    if (tail->lsn != read->from.order || tail->salt != read->from.detail)
        tail->lsn_last = 0;
    tail->lsn = read->from.order;
    tail->salt = (uint32_t)read->from.detail;
    FTK_TRY(files_open(directory->call->arguments[0], source->identity, true, &files));
    memcpy(directory->envelope, files.header.envelope, ENVELOPE_BYTES);
    FTK_TRY(rfl_tail_read(tail, files.log, files.header.snapshot.lsn, FOLLOW_READ_BYTES,
                          read->bytes, &read->more));
    read->to = (struct follow_position){tail->lsn, tail->salt};
out:
    files_close(&files);
    return rc;
}

/* The piece is sent also if this fails.  The follower may then be refused after a gap. */
static void
directory_will_send(struct follow_source *source, const struct follow_position ends[2])
{
    struct directory *directory = (struct directory *)source;
    struct files files;

    if (follow_position_equal(directory->sent[1], ends[1]))
        return;
    if (files_open(directory->call->arguments[0], source->identity, true, &files) == FTK_OK &&
        follow_receipt_write(files.log, files.data, source->identity, ends) == FTK_OK)
        memcpy(directory->sent, ends, sizeof(directory->sent));
    files_close(&files);
}

/* A killed follower's piece may reach the store after its successor has noted a longer one. */
static bool
directory_has_sent(const struct follow_source *source, struct follow_position end, bool is_own)
{
    const struct follow_position *sent = ((const struct directory *)source)->sent;

    return follow_position_equal(sent[0], end) || follow_position_equal(sent[1], end) ||
           (is_own && sent[0].order < end.order && end.order < sent[1].order) ||
           (sent[0].detail == UINT64_MAX && sent[0].order == end.order);
}

/* Create the hold's file if it is missing, and lock it. */
static ftk_status
hold_lock(const struct files *files, struct ftk_file **file_inout)
{
    struct ftk_file *file = NULL;
    struct ftk_identity named;
    ftk_status rc;

    if (*file_inout != NULL && ftk_dir_identify(files->log, RFL_HOLD_NAME, &named) == FTK_OK &&
        ftk_identity_same(&named, &(*file_inout)->identity))
        return FTK_OK;
    rc = ftk_file_open_in(files->log, RFL_HOLD_NAME,
                          FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_LOCKABLE, &file);
    if (rc == FTK_OK) /* the application may run as another user */
        ftk_file_rights_take(file, files->data);
    else if (rc == FTK_EXISTS)
        rc = ftk_file_open_in(files->log, RFL_HOLD_NAME, FTK_OPEN_LOCKABLE, &file);
    if (rc == FTK_OK && (rc = ftk_file_lock(file, true)) == FTK_INUSE)
        rc = FTK_FAIL(FTK_INUSE, "kiln backup --follow is already running for this database");
    if (rc != FTK_OK) {
        ftk_file_close(file);
        return rc;
    }
    (void)ftk_file_mark(file, RFL_HOLD_MARK, true);
    ftk_file_close(*file_inout);
    *file_inout = file;
    return FTK_OK;
}

/* A start script learns from this that the commits of a restored database are safe. */
static void
origin_remove(struct directory *directory)
{
    struct ftk_dir *dir = NULL;

    if (!follow_identity_equal(directory->source.origin.holder, (const uint8_t[16]){0}) &&
        ftk_dir_open(ftk_disk_native(), directory->call->arguments[0], &dir) == FTK_OK &&
        ftk_dir_remove(dir, RESTORE_ORIGIN_FILE) == FTK_OK)
        directory->source.origin = (struct follow_origin){0};
    ftk_dir_close(dir);
}

static ftk_status
directory_report(struct follow_source *source, const struct follow_status *status)
{
    struct directory *directory = (struct directory *)source;
    struct rfl_hold *hold = &directory->hold;
    struct files files;
    ftk_status rc;

    if (status->positioned)
        hold->lsn = status->position.order;
    else if (status->gaps > 0 || *status->error == 0) /* otherwise the store was not reached yet */
        hold->lsn = 0;
    hold->gaps = status->gaps;
    if (status->current_ns != 0)
        hold->current_ns = status->current_ns;
    snprintf(hold->error, sizeof(hold->error), "%s", status->error);
    FTK_TRY(files_open(directory->call->arguments[0], source->identity, true, &files));
    FTK_TRY(hold_lock(&files, &directory->hold_file));
    rc = rfl_hold_write(directory->hold_file, source->identity, hold);
    if (status->has_own_base)
        origin_remove(directory);
out:
    files_close(&files);
    return rc;
}

static void
directory_close(struct follow_source *source)
{
    struct directory *directory = (struct directory *)source;
    struct ftk_file *file = directory->hold_file;
    uint64_t size;

    if (file != NULL && ftk_file_size(file, &size) == FTK_OK && size == 0) /* it was refused */
        (void)unlink(file->path);
    ftk_file_close(file);
    ftk_free(directory);
}

/* The target need not exist yet. */
static bool
is_inside(const char *target, const char *folder)
{
    char parent[PATH_MAX], path[PATH_MAX];
    const size_t size = strlen(folder);

    snprintf(parent, sizeof(parent), "%s", target);
    if (objects_is_url(target) ||
        (realpath(target, path) == NULL && realpath(dirname(parent), path) == NULL))
        return false;
    return strncmp(path, folder, size) == 0 && (path[size] == 0 || path[size] == '/');
}

static ftk_status
place_take(struct directory *directory)
{
    const struct utils_call *call = directory->call;
    char path[PATH_MAX];
    struct stat about;

    if (realpath(call->arguments[0], path) == NULL || stat(path, &about) != 0)
        return FTK_FAIL(FTK_IO, "cannot resolve the path: %s", strerror(errno));
    if (is_inside(call->arguments[1], path))
        return FTK_FAIL(FTK_INVALID, "the backup cannot lie inside the database's directory");
    /* A disk image has the same path and inode, but runs under another boot of a kernel. */
    const uint64_t place[] = {ftk_boot_time().id, about.st_dev, about.st_ino};

    directory->source.place = ftk_checksum(place, sizeof(place), 0) | 1;
    return FTK_OK;
}

static ftk_status
following_begin(struct directory *directory, const struct files *files)
{
    const struct utils_call *call = directory->call;
    struct rfl_hold before;
    kiln_db *db = NULL;
    bool running;
    ftk_status rc;

    /* A wrong secret shows now, and not at the next base. */
    FTK_TRY(utils_open_at_once(call, KILN_SECONDARY, &db));
    FTK_TRY(hold_lock(files, &directory->hold_file));
    snprintf(directory->hold.target, sizeof(directory->hold.target), "%s", call->arguments[1]);
    directory->hold.current_ns = ftk_clock_wall_ns();
    if (rfl_hold_read(files->log, files->header.identity, &before, &running) == FTK_OK &&
        strcmp(before.target, directory->hold.target) == 0) {
        directory->hold.lsn = before.lsn;
        directory->hold.current_ns = before.current_ns;
    }
    /* A follower of version 1 has left only its hold, which has no salt. */
    if (!follow_receipt_read(files->log, files->header.identity, directory->sent))
        directory->sent[0] = directory->sent[1] = (struct follow_position){before.lsn, UINT64_MAX};
out:
    if (db != NULL)
        (void)kiln_close(db); /* it has written nothing */
    return rc;
}

/* A follower may start a moment before the application creates the database. */
static void
creation_await(const struct utils_call *call)
{
    char path[PATH_MAX];

    snprintf(path, sizeof(path), "%s/" DATA_FILE, call->arguments[0]);
    for (int i = 0;
         i < CREATION_TENTHS && access(path, F_OK) != 0 && errno == ENOENT && !utils_interrupted();
         i++) {
        if (i == 0)
            utils_complain(call, "note: waiting up to %d seconds for a database in %s",
                           CREATION_TENTHS / 10, call->arguments[0]);
        ftk_clock_sleep_ns(FOLLOW_SECOND / 10);
    }
}

int
follow_directory_open(const struct utils_call *call, struct follow_source **source_out)
{
    const bool follows = utils_given(call, UTILS_FOLLOW);
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    uint64_t hold_bytes = UINT64_C(1) << 30;
    struct directory *directory = NULL;
    struct files files;
    int result;
    ftk_status rc;

    *source_out = NULL;
    if (!utils_backup_effort_take(call, &options) ||
        !utils_number(call, UTILS_HOLD, (struct ftk_number_rule){FTK_NUMBER_SIZE, 1, INT64_MAX},
                      &hold_bytes))
        return UTILS_USAGE;
    if (follows)
        creation_await(call);
    FTK_TRY(files_open(call->arguments[0], NULL, follows, &files));
    FTK_TRY(FTK_NEW(&directory));
    *directory = (struct directory){.source = {.kind = FOLLOW_DIRECTORY,
                                               .base = directory_base,
                                               .read = directory_read,
                                               .report = directory_report,
                                               .will_send = directory_will_send,
                                               .has_sent = directory_has_sent,
                                               .close = directory_close},
                                    .call = call,
                                    .options = options,
                                    .hold.bytes_max = hold_bytes};
    memcpy(directory->source.identity, files.header.identity, sizeof(files.header.identity));
    memcpy(directory->tail.identity, files.header.identity, sizeof(files.header.identity));
    FTK_TRY(place_take(directory));
    directory->source.sent = &directory->sent[1];
    follow_origin_read(call->arguments[0], files.header.history.origin, &directory->source.origin);
    memcpy(directory->envelope, files.header.envelope, ENVELOPE_BYTES);
    if (files.header.flags & HEADER_ENCRYPTED)
        directory->source.secret_differs = directory_secret_differs;
    if (follows)
        FTK_TRY(following_begin(directory, &files));
    *source_out = &directory->source;
out:
    result = rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, call->arguments[0]);
    files_close(&files);
    if (rc != FTK_OK && directory != NULL)
        directory_close(&directory->source);
    return result;
}

int
follow_directory_unfollow(const struct utils_call *call)
{
    struct ftk_file *file = NULL;
    struct files files;
    ftk_status rc;

    FTK_TRY(files_open(call->arguments[0], NULL, true, &files));
    FTK_TRY(hold_lock(&files, &file));
    FTK_TRY(ftk_dir_remove(files.log, RFL_HOLD_NAME));
    rc = ftk_dir_sync(files.log);
out:
    ftk_file_close(file);
    files_close(&files);
    return rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, call->arguments[0]);
}

json_t *
follow_directory_lag(const char *path)
{
    const uint64_t now_ns = ftk_clock_wall_ns();
    struct rfl_tail end = {0};
    struct rfl_hold hold;
    struct files files;
    json_t *lag = NULL;
    bool running, more;
    ftk_status rc;

    FTK_TRY(files_open(path, NULL, true, &files));
    FTK_TRY(rfl_hold_read(files.log, files.header.identity, &hold, &running));
    memcpy(end.identity, files.header.identity, sizeof(end.identity));
    end.lsn = files.header.snapshot.lsn;
    (void)rfl_tail_read(&end, files.log, 0, 0, NULL, &more); /* else the checkpoint is the end */
    lag = json_pack("{so so sf so so so}", "target", ftk_json_text(hold.target), "running",
                    ftk_json_count(running), "lag_seconds",
                    now_ns > hold.current_ns ? (double)(now_ns - hold.current_ns) / 1e9 : 0.0,
                    "lag_bytes", ftk_json_count(end.lsn > hold.lsn ? end.lsn - hold.lsn : 0),
                    "gaps", ftk_json_count(hold.gaps), "error", ftk_json_text(hold.error));
out:
    files_close(&files);
    return lag;
}
