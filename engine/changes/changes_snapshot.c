/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_snapshot.c -- a backup stream that is read or written chunk by chunk.
 *
 * kiln_backup and kiln_restore run from start to end, so each runs on a thread of its own and
 * exchanges bytes with the owner through a bounded pipe.  Without threads (changes_place.manual)
 * the pipe holds the entire stream.
 */
#include "engine/backup/backup.h"
#include "engine/changes/changes_internal.h"
#include "engine/changes/changes_pin.h"
#include "engine/open/secret_held.h"
#include "ftk/mem.h"

enum { PIPE_BYTES = 1 << 20 };

struct pipe {
    bool manual;
    struct ftk_thread thread;
    struct ftk_mutex mutex;
    struct ftk_cond changed;
    struct ftk_buffer bytes;
    size_t at;              /* bytes before it have been read */
    bool ended;             /* either side has finished: reads drain the rest, writes fail */
    struct ftk_error error; /* of the backup or restore */
};

struct changes_export {
    struct pipe pipe;
    kiln_db *db;
    struct changes_pin *pin; /* NULL: the backup chooses its checkpoint */
    kiln_backup_options options;
};

struct changes_import {
    struct pipe pipe;
    struct changes_place place;
    char *path;
};

/* ---- the pipe ---- */

static void
pipe_init(struct pipe *pipe, bool manual)
{
    pipe->manual = manual;
    ftk_mutex_init(&pipe->mutex);
    ftk_cond_init(&pipe->changed);
}

static void
pipe_end(struct pipe *pipe, ftk_status status)
{
    ftk_mutex_lock(&pipe->mutex);
    pipe->ended = true;
    if (status != FTK_OK)
        ftk_error_copy(&pipe->error, status);
    ftk_cond_broadcast(&pipe->changed);
    ftk_mutex_unlock(&pipe->mutex);
}

/* Wait for the backup or restore, and return its status. */
static ftk_status
pipe_join(struct pipe *pipe)
{
    pipe_end(pipe, FTK_OK);
    ftk_thread_join(&pipe->thread);
    if (pipe->error.status != FTK_OK)
        ftk_error_set(&pipe->error);
    return pipe->error.status;
}

static void
pipe_release(struct pipe *pipe)
{
    pipe_end(pipe, FTK_OK);
    ftk_thread_join(&pipe->thread);
    ftk_buffer_release(&pipe->bytes);
    ftk_cond_release(&pipe->changed);
    ftk_mutex_release(&pipe->mutex);
}

static kiln_status
pipe_write(void *context, const void *bytes, size_t size)
{
    struct pipe *pipe = context;
    ftk_status rc;

    ftk_mutex_lock(&pipe->mutex);
    while (!pipe->manual && !pipe->ended && pipe->bytes.size >= PIPE_BYTES)
        ftk_cond_wait(&pipe->changed, &pipe->mutex);
    if (pipe->ended) {
        rc = FTK_ANSWER(FTK_CANCELED, "the snapshot's reader has stopped");
    } else {
        ftk_buffer_add(&pipe->bytes, bytes, size);
        rc = ftk_buffer_status(&pipe->bytes);
    }
    ftk_cond_broadcast(&pipe->changed);
    ftk_mutex_unlock(&pipe->mutex);
    return rc;
}

/* Returns the number of bytes read, which is 0 only at the end. */
static size_t
pipe_read(struct pipe *pipe, void *buffer, size_t size)
{
    ftk_mutex_lock(&pipe->mutex);
    while (!pipe->ended && pipe->bytes.size == 0)
        ftk_cond_wait(&pipe->changed, &pipe->mutex);
    if (size > pipe->bytes.size - pipe->at)
        size = pipe->bytes.size - pipe->at;
    if (size > 0)
        memcpy(buffer, pipe->bytes.bytes + pipe->at, size);
    pipe->at += size;
    if (pipe->at == pipe->bytes.size) {
        pipe->at = pipe->bytes.size = 0;
        ftk_cond_broadcast(&pipe->changed);
    }
    ftk_mutex_unlock(&pipe->mutex);
    return size;
}

/* ---- export ---- */

static int
export_has_ended(void *context, uint64_t done, uint64_t total)
{
    struct pipe *pipe = context;
    bool ended;

    (void)done;
    (void)total;
    ftk_mutex_lock(&pipe->mutex);
    ended = pipe->ended;
    ftk_mutex_unlock(&pipe->mutex);
    return ended;
}

static void
export_run(void *context)
{
    struct changes_export *export = context;

    pipe_end(&export->pipe, export->pin != NULL
                                ? changes__pin_backup(export->pin, &export->options)
                                : (ftk_status)kiln_backup(export->db, &export->options, NULL));
}

/* Of the pin, or if that is NULL of `db`. */
static ftk_status
export_open(kiln_db *db, struct changes_pin *pin, const kiln_backup_options *options,
            struct changes_export **export_out)
{
    struct changes_export *export = NULL;
    ftk_status rc;

    FTK_ASSERT((db == NULL) != (pin == NULL));
    *export_out = NULL;
    FTK_TRY(FTK_NEW(&export));
    export->db = pin != NULL ? changes__pin_share(pin) : db;
    export->pin = pin;
    export->options = *options;
    export->options.write = pipe_write;
    export->options.progress = export_has_ended;
    export->options.context = &export->pipe;
    pipe_init(&export->pipe, export->db->manual);
    if (export->pipe.manual)
        export_run(export);
    else
        FTK_TRY(ftk_thread_start(&export->pipe.thread, "kiln-export", export_run, export));
    *export_out = export;
    export = NULL;
out:
    changes_export_close(export);
    return rc;
}

ftk_status
changes_backup_open(kiln_db *db, const kiln_backup_options *options,
                    struct changes_export **export_out)
{
    return export_open(db, NULL, options, export_out);
}

ftk_status
changes_pin_backup_open(struct changes_pin *pin, const kiln_backup_options *options,
                        struct changes_export **export_out)
{
    return export_open(NULL, pin, options, export_out);
}

ftk_status
changes_export_open(struct changes *changes, struct changes_export **export_out)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    options.flags = KILN_BACKUP_NO_CHECKPOINT | KILN_BACKUP_URGENT; /* the owner sets the pace */
    return changes_backup_open(changes->db, &options, export_out);
}

ftk_status
changes_export_next(struct changes_export *export, size_t bytes, struct ftk_buffer *chunk,
                    bool *last_out)
{
    *last_out = false;
    if (ftk_buffer_reserve(chunk, bytes) == NULL)
        return ftk_buffer_status(chunk);
    while (bytes > 0 && !*last_out) {
        size_t size = pipe_read(&export->pipe, chunk->bytes + chunk->size, bytes);

        chunk->size += size;
        bytes -= size;
        *last_out = size == 0;
    }
    return *last_out ? pipe_join(&export->pipe) : FTK_OK;
}

void
changes_export_close(struct changes_export *export)
{
    if (export == NULL)
        return;
    pipe_release(&export->pipe);
    changes_pin_close(export->pin);
    ftk_free(export);
}

/* ---- import ---- */

static ftk_status
secret_replace(const char *path, const struct db_environment *environment, const kiln_secret *old,
               const kiln_secret *held)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;
    ftk_status rc;

    options.flags = KILN_NO_WARM | KILN_NO_COMPACT | KILN_MANUAL_TASKS;
    options.secret = old;
    rc = db_open(path, &options, environment, &db);
    if (rc != FTK_OK)
        return rc;
    rc = secret_held_renew(db, held);
    if (rc == FTK_OK)
        return db_close(db);
    db_abandon(db);
    return rc;
}

ftk_status
changes_restore(const char *path, const struct changes_place *place,
                const kiln_restore_options *options)
{
    struct db_environment environment = {
        .disk = place->disk, .manual = place->manual, .external_log = true};
    kiln_restore_options known = KILN_RESTORE_OPTIONS_INIT;
    kiln_restore_report report;
    ftk_status rc;

    FTK_TRY(struct_options_read(options, "kiln_restore_options", &known, sizeof(known)));
    if (known.secret != NULL && place->secret == NULL)
        FTK_TRY(FTK_ANSWER(FTK_BAD_SECRET, "a secret was given, but the node is not encrypted"));
    if (known.secret == NULL)
        known.secret = place->secret;
    FTK_TRY(backup_restore(path, &known, &environment, &report));
    if (known.secret != place->secret)
        rc = secret_replace(path, &environment, known.secret, place->secret);
out:
    return rc;
}

static kiln_status
import_read(void *context, size_t index, void *buffer, size_t size, size_t *read_out)
{
    (void)index;
    *read_out = pipe_read(context, buffer, size);
    return KILN_OK;
}

static void
import_run(void *context)
{
    struct changes_import *import = context;
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    const char *paths[] = {NULL};

    options.paths = paths;
    options.count = 1;
    options.read = import_read;
    options.context = &import->pipe;
    pipe_end(&import->pipe, changes_restore(import->path, &import->place, &options));
}

ftk_status
changes_import_open(const char *path, const struct changes_place *place,
                    struct changes_import **import_out)
{
    struct changes_import *import = NULL;
    ftk_status rc;

    *import_out = NULL;
    FTK_TRY(FTK_NEW(&import));
    import->place = *place;
    pipe_init(&import->pipe, place->manual);
    FTK_TRY(ftk_strdup(path, &import->path));
    if (!place->manual)
        FTK_TRY(ftk_thread_start(&import->pipe.thread, "kiln-import", import_run, import));
    *import_out = import;
    import = NULL;
out:
    changes_import_close(import);
    return rc;
}

ftk_status
changes_import_add(struct changes_import *import, struct ftk_span bytes)
{
    ftk_status rc = pipe_write(&import->pipe, bytes.bytes, bytes.size);

    return rc == FTK_CANCELED ? pipe_join(&import->pipe) : rc; /* the restore has the cause */
}

ftk_status
changes_import_end(struct changes_import *import)
{
    pipe_end(&import->pipe, FTK_OK);
    if (import->pipe.manual)
        import_run(import);
    return pipe_join(&import->pipe);
}

void
changes_import_close(struct changes_import *import)
{
    if (import == NULL)
        return;
    pipe_release(&import->pipe);
    ftk_free(import->path);
    ftk_free(import);
}

ftk_status
changes_copy(const char *path, const struct changes_place *place, kiln_db *source)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct changes_import *import = NULL;
    ftk_status rc;

    FTK_TRY(changes_import_open(path, place, &import));
    options.write = pipe_write;
    options.context = &import->pipe;
    rc = kiln_backup(source, &options, NULL);
    if (rc == FTK_OK || rc == FTK_CANCELED)
        rc = changes_import_end(import);
out:
    changes_import_close(import);
    return rc;
}
