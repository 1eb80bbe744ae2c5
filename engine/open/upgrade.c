/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/upgrade.c -- see engine/open/upgrade.h, which numbers the steps. */
#include "engine/open/upgrade.h"

#include <string.h>

#include "engine/open/format1.h"
#include "engine/open/log_place.h"
#include "engine/open/open.h"
#include "ftk/disk_memory.h"
#include "ftk/mem_limit.h"

/* The database of format 1. */
struct source {
    struct ftk_file *data;
    struct header header;
    struct rfl_log *log; /* NULL: it has none */
};

static ftk_status
remove_if_present(const kiln_db *db, const char *name)
{
    ftk_status rc = ftk_dir_remove(db->dir, name);

    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* `place` is as in a header: empty, relative to the database, or absolute. */
static struct rfl_options
old_log_options(const kiln_db *db, const struct header *old, const char *place)
{
    struct rfl_options options = {.disk = db->disk,
                                  .log = &db->log_to,
                                  .parent = *place == '/' ? NULL : db->dir,
                                  .dir = *place == 0 ? "rfl" : place,
                                  .segment_bytes = db->options.rfl_segment_bytes};

    memcpy(options.identity, old->identity, sizeof(options.identity));
    return options;
}

/* Format 1 records neither where its log is nor whether it was closed. */
static ftk_status
source_log_open(const kiln_db *db, struct source *source)
{
    struct rfl_options options = old_log_options(db, &source->header, "");
    ftk_status rc;

    if (db->options.rfl_dir != NULL) {
        options.parent = NULL;
        options.dir = db->rfl_path;
    }
    options.read_only = true;
    rc = rfl_open(&options, false, source->header.snapshot.lsn, &source->log);
    if (rc != FTK_NOTFOUND)
        return rc;
    if ((db->options.flags & KILN_WITHOUT_LOG) && (db->options.flags & KILN_ACCEPT_LOSS))
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT,
                    "no log in %.40s: name its directory (--rfl-dir), or give up the commits that "
                    "only it has (kiln recover --without-log --accept-loss)",
                    options.dir);
}

/* ---- step 1 ---------------------------------------------------------------------------------- */

/* A second handle, through which the new data file is written.  It has no directory yet. */
static ftk_status
target_new(const kiln_db *db, const struct source *source, kiln_db **target_out)
{
    struct db_environment environment = {
        .disk = db->disk, .manual = db->manual, .aio_kind = db->aio_kind, .model = source->data};
    kiln_options options = KILN_OPTIONS_INIT;
    ftk_status rc;

    options.flags = KILN_CREATE | KILN_NO_WARM | KILN_MANUAL_TASKS | KILN_NO_MONITOR |
                    (db->options.flags & (KILN_NO_DIRECT_IO | KILN_EXTERNAL_LOG)) |
                    (db->read_only ? KILN_MEMORY : 0U);
    options.page_bytes = source->header.page_bytes;
    options.io_depth = db->options.io_depth;
    options.recovery_ms = UINT64_MAX;
    options.rfl_dir = db->read_only ? NULL : db->options.rfl_dir;
    rc = db_new(db->path, &options, &environment, target_out);
    if (rc == FTK_OK)
        (*target_out)->replay_spares = db->replay_spares;
    return rc;
}

/* The statistics of the open include the replay of the old log. */
static ftk_status
target_fill(kiln_db *db, kiln_db *target, const struct source *source)
{
    ftk_status rc = upgrade_fill(db, target, &source->header, source->log);

    atomic_store(&db->recovered_txns, atomic_load(&target->recovered_txns));
    atomic_store(&db->recovered_ops, atomic_load(&target->recovered_ops));
    atomic_store(&db->recovery_ns, atomic_load(&target->recovery_ns));
    return rc;
}

/* On success `db` reads from a disk in memory.  It keeps its shared lock on the old database. */
static ftk_status
convert_in_memory(kiln_db *db, const struct source *source)
{
    const uint64_t asked = db->options.memory_bytes_max;
    struct ftk_disk *disk = NULL;
    kiln_db *target = NULL;
    ftk_status rc;

    FTK_TRY(ftk_disk_memory_open(asked != 0 ? asked : ftk_machine_usable_bytes() / 4, &disk));
    FTK_TRY(target_new(db, source, &target));
    target->disk = disk;
    FTK_TRY(ftk_dir_open(disk, db->path, &target->dir));
    FTK_TRY(db_lock(target));
    FTK_TRY(target_fill(db, target, source));
    FTK_TRY(ftk_dir_rename(target->dir, DATA_FILE_NEW, DATA_FILE));
    ftk_dir_close(db->dir);
    db->dir = target->dir;
    target->dir = NULL;
    db->disk = db->memory_disk = disk;
    disk = NULL;
    db->options.flags |= KILN_MEMORY | KILN_NO_WARM;
out:
    db_free(target);
    ftk_disk_memory_close(disk);
    if (rc == FTK_NOSPACE)
        rc = FTK_FAIL(FTK_NOMEM, "it is too large to convert in memory for a read-only open; open "
                                 "it for writing once (kiln recover)");
    return rc;
}

/* An empty data.kdb.new with the owner and the permissions of the old file. */
static ftk_status
new_file_make(const kiln_db *db, struct ftk_file *old)
{
    struct ftk_file *file = NULL;
    ftk_status rc;

    FTK_TRY(remove_if_present(db, DATA_FILE_NEW));
    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE_NEW, FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE, &file));
    ftk_file_rights_take(file, old);
out:
    ftk_file_close(file);
    return rc;
}

/* Step 1.  It frees `target`. */
static ftk_status
new_file_fill(kiln_db *db, kiln_db *target, ftk_status (*fill)(void *context, kiln_db *target),
              void *context)
{
    struct ftk_error why;
    ftk_status rc;

    target->dir = db->dir;
    target->lock_file = db->lock_file;
    FTK_TRY(new_file_make(db, target->model));
    FTK_TRY(fill(context, target));
    rc = close_note_put(target);
out:
    why = *ftk_error_last();
    db->replay_short = target->replay_short;
    target->dir = NULL;
    target->lock_file = NULL;
    db_free(target);
    if (rc != FTK_OK) /* release its space at once */
        (void)remove_if_present(db, DATA_FILE_NEW);
    ftk_error_set(&why);
    return rc;
}

struct conversion {
    kiln_db *db;
    const struct source *source;
};

static ftk_status
conversion_fill(void *context, kiln_db *target)
{
    const struct conversion *conversion = context;

    return target_fill(conversion->db, target, conversion->source);
}

static ftk_status
convert_on_disk(kiln_db *db, const struct source *source)
{
    kiln_db *target = NULL;
    ftk_status rc = target_new(db, source, &target);

    if (rc != FTK_OK)
        return rc;
    return new_file_fill(db, target, conversion_fill, &(struct conversion){db, source});
}

static ftk_status
named_header_read(const kiln_db *db, const char *name, struct header *header_out)
{
    struct ftk_file *file = NULL;
    bool whole;
    ftk_status rc = ftk_file_open_in(db->dir, name, FTK_OPEN_READ_ONLY, &file);

    if (rc == FTK_OK)
        rc = header_read(file, header_out, &whole);
    ftk_file_close(file);
    return rc;
}

/* A conversion that stopped between steps 1 and 2 has left a whole copy, which may be the plain one
 * of an encrypted database.  The close note shows that the file is kiln's own. */
static ftk_status
unused_copy_remove(kiln_db *db)
{
    uint8_t noted[sizeof(db->identity)];
    struct ftk_identity found;
    struct header copy, current;
    bool there = false;
    ftk_status rc;

    FTK_TRY(ftk_dir_identify(db->dir, DATA_FILE_NEW, &found));
    FTK_TRY(lock_read(db, CLOSE_NOTE_IDENTITY, noted, sizeof(noted), &there));
    FTK_TRY(named_header_read(db, DATA_FILE, &current));
    FTK_TRY(named_header_read(db, DATA_FILE_NEW, &copy));
    if (there && memcmp(noted, copy.identity, sizeof(noted)) == 0 &&
        memcmp(noted, current.identity, sizeof(noted)) != 0)
        rc = remove_if_present(db, DATA_FILE_NEW);
out:
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

/* The renames would replace the link, and so move the data to the disk of the directory. */
static ftk_status
link_refuse(const kiln_db *db)
{
    bool link;
    ftk_status rc = ftk_dir_is_link(db->dir, DATA_FILE, &link);

    if (rc != FTK_OK || !link)
        return rc;
    return FTK_FAIL(FTK_UNSUPPORTED,
                    DATA_FILE " is a symbolic link; move the directory to the disk of the link's "
                              "target, replace the link with that file, and open it there");
}

ftk_status
upgrade_replace(kiln_db *db, kiln_db *target, ftk_status (*fill)(void *context, kiln_db *target),
                void *context)
{
    ftk_status rc = link_refuse(db);

    if (rc != FTK_OK) {
        db_free(target);
        return rc;
    }
    rc = new_file_fill(db, target, fill, context);
    if (rc == FTK_OK && (rc = ftk_dir_rename(db->dir, DATA_FILE, DATA_FILE_REPLACED)) != FTK_OK) {
        const struct ftk_error why = *ftk_error_last();

        (void)unused_copy_remove(db);
        ftk_error_set(&why);
    }
    return rc;
}

static ftk_status
convert(kiln_db *db, struct source *source)
{
    ftk_status rc = db->read_only ? FTK_OK : link_refuse(db);
    struct ftk_error why;

    if (rc == FTK_OK && db_has_log(db))
        rc = source_log_open(db, source);
    if (rc == FTK_OK) {
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: converting from data format 1%s", db->path,
                db->read_only ? " in memory; an open for writing converts it permanently"
                              : "; a new log replaces the old one");
        rc = db->read_only ? convert_in_memory(db, source) : convert_on_disk(db, source);
    }
    if (rc == FTK_OK)
        return rc;
    why = *ftk_error_last();
    return FTK_FAIL(rc, "cannot convert from data format 1%s; the database is unchanged: %s",
                    rc == FTK_NOSPACE ? ", which needs space for a second copy" : "", why.text);
}

ftk_status
upgrade_begin(kiln_db *db, bool *pending_out)
{
    struct ftk_error refusal = *ftk_error_last();
    struct source source = {0};
    ftk_status rc;

    *pending_out = false;
    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE, FTK_OPEN_READ_ONLY, &source.data));
    rc = format1_header_read(source.data, &source.header);
    if (rc == FTK_VERSION)
        ftk_error_set(&refusal);
    if (rc != FTK_OK)
        goto out;
    FTK_TRY(db_log_kind_check(db, &source.header));
    FTK_TRY(convert(db, &source));
    ftk_file_close(db->data);
    db->data = NULL;
    ftk_iobufs_close(db->bufs);
    db->bufs = NULL;
out:
    (void)rfl_abandon(source.log);
    ftk_file_close(source.data);
    if (rc != FTK_OK || db->read_only)
        return rc;
    rc = ftk_dir_rename(db->dir, DATA_FILE, DATA_FILE_REPLACED);
    return rc != FTK_OK ? rc : upgrade_resume(db, pending_out);
}

/* ---- steps 3 to 6 ---------------------------------------------------------------------------- */

static ftk_status
headers_read(const kiln_db *db, struct header *old_out, struct header *new_out)
{
    struct ftk_file *old = NULL;
    ftk_status rc;

    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE_REPLACED, FTK_OPEN_READ_ONLY, &old));
    rc = format1_header_read(old, old_out);
    FTK_TRY(rc == FTK_VERSION ? named_header_read(db, DATA_FILE_REPLACED, old_out) : rc);
    rc = named_header_read(db, DATA_FILE, new_out);
out:
    ftk_file_close(old);
    return rc;
}

/* Step 4.  A log of another identity is the new one, which an earlier attempt has begun. */
static ftk_status
old_log_remove(kiln_db *db, const struct header *old, const struct header *current)
{
    struct rfl_options options = old_log_options(db, old, current->log_dir);
    struct rfl_removal removal = {0};
    ftk_status rc = log_fences_read(db, options.fences);

    if (rc != FTK_OK)
        return rc;
    rc = rfl_remove(&options, &removal);
    db->options.flags &= ~(uint32_t)(KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS);
    if (rc == FTK_OK || rc == FTK_NOTFOUND)
        db->options.flags |= KILN_WITHOUT_LOG;
    return rc == FTK_NOTFOUND || rc == FTK_FOREIGN ? FTK_OK : rc;
}

ftk_status
upgrade_resume(kiln_db *db, bool *pending_out)
{
    struct ftk_identity found;
    struct header old, current;
    ftk_status rc = ftk_dir_identify(db->dir, DATA_FILE_REPLACED, &found);

    *pending_out = false;
    if (rc == FTK_NOTFOUND)
        return db->read_only ? FTK_OK : unused_copy_remove(db);
    if (rc != FTK_OK)
        return rc;
    if (db->read_only)
        return FTK_FAIL(FTK_VERSION,
                        "%s: its conversion was interrupted; open it for writing once (kiln "
                        "recover)",
                        db->path);
    FTK_TRY(ftk_dir_sync(db->dir));
    rc = ftk_dir_identify(db->dir, DATA_FILE, &found);
    if (rc == FTK_NOTFOUND)
        rc = ftk_dir_rename(db->dir, DATA_FILE_NEW, DATA_FILE);
    if (rc != FTK_OK)
        goto out;
    FTK_TRY(ftk_dir_sync(db->dir));
    rc = headers_read(db, &old, &current);
    if (rc == FTK_VERSION || /* old files were put back: their log must stay */
        (rc == FTK_OK && memcmp(old.identity, current.identity, sizeof(old.identity)) == 0))
        rc = FTK_FAIL(FTK_VERSION,
                      "%s: " DATA_FILE_REPLACED " does not belong to this " DATA_FILE
                      "; move it away",
                      db->path);
    if (rc == FTK_OK && !(current.flags & HEADER_EXTERNAL_LOG))
        rc = old_log_remove(db, &old, &current);
    *pending_out = rc == FTK_OK;
out:
    return rc;
}

ftk_status
upgrade_data_exists(const kiln_db *db)
{
    struct ftk_identity found;
    ftk_status rc = ftk_dir_identify(db->dir, DATA_FILE, &found);
    struct ftk_error missing;

    if (rc != FTK_NOTFOUND)
        return rc;
    missing = *ftk_error_last();
    rc = ftk_dir_identify(db->dir, DATA_FILE_REPLACED, &found);
    if (rc == FTK_NOTFOUND)
        ftk_error_set(&missing);
    return rc;
}

ftk_status
upgrade_end(kiln_db *db)
{
    ftk_status rc = remove_if_present(db, DATA_FILE_REPLACED);

    return rc != FTK_OK ? rc : ftk_dir_sync(db->dir);
}

ftk_status
upgrade_settle(kiln_db *db)
{
    struct ftk_file *data = NULL;
    struct header old;
    bool pending;
    ftk_status rc = upgrade_resume(db, &pending);

    if (rc != FTK_OK || db->read_only)
        return rc;
    if (pending)
        return upgrade_end(db);
    rc = ftk_file_open_in(db->dir, DATA_FILE, FTK_OPEN_READ_ONLY, &data);
    if (rc == FTK_OK)
        rc = format1_header_read(data, &old);
    ftk_file_close(data);
    if (rc == FTK_OK)
        return remove_if_present(db, DATA_FILE_NEW);
    return rc == FTK_NOMEM || rc == FTK_IO ? rc : FTK_OK; /* it is not of format 1 */
}
