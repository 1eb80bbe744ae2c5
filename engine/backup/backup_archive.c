/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_archive.c -- segments of the log go to a directory, and leave it again. */
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/db/txn.h"
#include "engine/open/log_place.h"
#include "engine/open/monitor_door.h"
#include "engine/recovery/early.h"
#include "engine/txn/db_share.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "ftk/rights.h"

enum { PART_BYTES = 1 << 20 };

static size_t
part_at(uint64_t at, uint64_t size)
{
    return size - at < PART_BYTES ? (size_t)(size - at) : PART_BYTES;
}

/* Zeros become holes: a segment that was ended early takes little room. */
static ftk_status
segment_copy(struct ftk_file *segment, uint64_t size, const char *path, uint8_t *memory)
{
    struct backup_file copy;
    ftk_status rc;

    FTK_TRY(backup__file_begin(segment->disk, path, segment, 0, &copy));
    (void)ftk_file_mark(copy.file, RFL_ARCHIVE_MARK, true); /* without it a restore errs safely */
    ftk_file_owner_take(copy.file, copy.dir, copy.partial, segment);
    for (uint64_t at = 0; at < size; at += PART_BYTES) {
        size_t part = part_at(at, size);
        FTK_TRY(ftk_file_read(segment, memory, part, at));
        copy.bytes = at;
        if (memory[0] != 0 || memcmp(memory, memory + 1, part - 1) != 0)
            FTK_TRY(backup__file_write(&copy, memory, part));
    }
    FTK_TRY(ftk_file_truncate(copy.file, size));
    rc = backup__file_end(&copy);
out:
    backup__file_release(&copy);
    return rc;
}

/* Does the file at `path` have the segment's bytes? */
static ftk_status
segment_compare(struct ftk_file *segment, uint64_t size, const char *path, uint8_t *memory,
                bool *same_out)
{
    struct ftk_file *copy = NULL;
    uint64_t copy_size;
    ftk_status rc;

    FTK_TRY(ftk_file_open(segment->disk, path, FTK_OPEN_READ_ONLY, &copy));
    FTK_TRY(ftk_file_size(copy, &copy_size));
    *same_out = copy_size == size;
    for (uint64_t at = 0; at < size && *same_out; at += PART_BYTES) {
        FTK_TRY(ftk_file_read(segment, memory, part_at(at, size), at));
        FTK_TRY(ftk_file_read(copy, memory + PART_BYTES, part_at(at, size), at));
        *same_out = memcmp(memory, memory + PART_BYTES, part_at(at, size)) == 0;
    }
out:
    ftk_file_close(copy);
    return rc;
}

/* Store the segment under this name, unless it is there already, as after a crash.
 * errors: FTK_EXISTS (the name has other bytes), and those of the files. */
static ftk_status
segment_store(struct ftk_file *segment, uint64_t size, struct ftk_dir *archive, const char *name,
              uint8_t *memory)
{
    char *path = NULL;
    bool same = false;
    ftk_status rc;

    FTK_TRY(ftk_path_join(archive->path, name, &path));
    rc = segment_copy(segment, size, path, memory);
    if (rc != FTK_EXISTS)
        goto out;
    FTK_TRY(segment_compare(segment, size, path, memory, &same));
    if (same) /* its bytes were durable before it had the name, which may not be */
        rc = ftk_dir_sync(archive);
    else
        rc = FTK_FAIL(FTK_EXISTS,
                      "%.190s already exists and differs from the segment: move it away", path);
out:
    ftk_free(path);
    return rc;
}

static ftk_status
segment_checksum(struct ftk_file *segment, uint64_t size, uint8_t *memory, uint64_t *checksum_out)
{
    ftk_status rc = FTK_OK;

    *checksum_out = 0;
    for (uint64_t at = 0; at < size; at += PART_BYTES) {
        FTK_TRY(ftk_file_read(segment, memory, part_at(at, size), at));
        *checksum_out = ftk_checksum(memory, part_at(at, size), *checksum_out);
    }
out:
    return rc;
}

ftk_status
backup_archive(struct ftk_disk *disk, const char *dir, const char *path)
{
    char name[RFL_ARCHIVE_NAME_BYTES];
    struct ftk_file *segment = NULL;
    struct ftk_dir *archive = NULL;
    uint8_t *memory = NULL;
    uint64_t size, checksum;
    ftk_status rc;

    if (dir == NULL || *dir == 0 || path == NULL)
        return FTK_FAIL(FTK_INVALID, "archiving needs a directory and a segment");
    FTK_TRY(ftk_file_open(disk, path, FTK_OPEN_READ_ONLY, &segment));
    rc = ftk_dir_make_like(disk, dir, segment);
    FTK_TRY(rc == FTK_EXISTS ? FTK_OK : rc);
    FTK_TRY(ftk_dir_open(disk, dir, &archive));
    FTK_TRY(ftk_dir_sync_name(archive));
    FTK_TRY(ftk_file_size(segment, &size));
    FTK_TRY(rfl_archive_name(segment, name));
    FTK_TRY(ftk_alloc((size_t)2 * PART_BYTES, (void **)&memory));
    rc = segment_store(segment, size, archive, name, memory);
    if (rc == FTK_EXISTS) { /* another history of the database has used this number */
        FTK_TRY(segment_checksum(segment, size, memory, &checksum));
        rfl_archive_name_extend(name, checksum);
        rc = segment_store(segment, size, archive, name, memory);
    }
out:
    ftk_free(memory);
    ftk_file_close(segment);
    ftk_dir_close(archive);
    return rc;
}

kiln_status
kiln_archive_to_dir(void *dir, const char *path)
{
    return backup_archive(ftk_disk_native(), dir, path);
}

kiln_status (*const db_archive_to_dir)(void *dir, const char *path) = kiln_archive_to_dir;

static ftk_status
prune_options_take(kiln_prune_options *options, kiln_backup_info *backup,
                   const kiln_prune_options *given)
{
    ftk_status rc = FTK_OK;

    kiln_prune_options_init(options);
    kiln_backup_info_init(backup);
    if (given != NULL)
        FTK_TRY(struct_options_read(given, "kiln_prune_options", options, sizeof(*options)));
    if (options->backup == NULL || (options->flags & ~(uint32_t)KILN_PRUNE_DRY_RUN) != 0)
        FTK_TRY(
            FTK_FAIL(FTK_INVALID, "no backup is specified, or unknown flags %#x", options->flags));
    FTK_TRY(struct_options_read(options->backup, "kiln_backup_info", backup, sizeof(*backup)));
    if (backup->flags & KILN_BACKUP_EXTERNAL_LOG)
        rc = FTK_FAIL(FTK_INVALID, "the backup is of a database that has no log of its own");
out:
    return rc;
}

ftk_status
backup_prune(struct ftk_disk *disk, const char *dir, const kiln_prune_options *given,
             kiln_prune_report *report_inout)
{
    struct rfl_prune_options prune = {.disk = disk, .dir = dir};
    struct rfl_pruned pruned = {0};
    kiln_prune_options options;
    kiln_prune_report report;
    kiln_backup_info backup;
    ftk_status rc = backup__struct_check(report_inout, "kiln_prune_report");

    if (rc != FTK_OK)
        return rc;
    if (dir == NULL || *dir == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "no archive is specified"));
    FTK_TRY(prune_options_take(&options, &backup, given));
    memcpy(prune.identity, backup.identity, sizeof(prune.identity));
    prune.lsn_start = backup.log_position;
    prune.salt_start = (uint32_t)backup.log_history;
    /* The checkpoint's time is the later one if the clock was once ahead. */
    prune.start_ns =
        backup.checkpoint_ns < backup.begun_ns ? backup.checkpoint_ns : backup.begun_ns;
    prune.dry_run = (options.flags & KILN_PRUNE_DRY_RUN) != 0;
    prune.removed = options.removed;
    prune.context = options.context;
    rc = rfl_archive_prune(&prune, &pruned);
out:
    report = (kiln_prune_report){sizeof(report), pruned.removed, pruned.kept};
    backup__struct_give(report_inout, &report, sizeof(report));
    return rc;
}

kiln_status
kiln_archive_prune(const char *dir, const kiln_prune_options *options,
                   kiln_prune_report *report_inout)
{
    return backup_prune(ftk_disk_native(), dir, options, report_inout);
}

/* A commit without changes, whose number and time show how far the log is complete. */
static ftk_status
mark_commit(kiln_db *db)
{
    kiln_txn *txn;
    ftk_status rc = txn_begin(db, KILN_WRITE, KILN_LAZY, UINT32_MAX, &txn);

    if (rc != FTK_OK)
        return rc;
    rc = txn_log_reserve(txn, log_op_bytes(OP_TIME, 0, 0));
    if (rc != FTK_OK) {
        txn_abort(txn);
        return rc;
    }
    txn_log_time(txn);
    return txn_commit(txn);
}

/* The archive function may have failed on another thread. */
static ftk_status
archive_wait(kiln_db *db, uint64_t lsn)
{
    ftk_status rc = rfl_archive_wait(db->log, lsn);
    struct ftk_error cause;

    ftk_mutex_lock(&db->error_mutex);
    cause = db->archive_error;
    ftk_mutex_unlock(&db->error_mutex);
    if (rc != FTK_IO || cause.status == FTK_OK || rfl_has_failed(db->log))
        return rc;
    return FTK_FAIL_OS(FTK_IO, cause.os_errno,
                       "a log segment was not archived, and is kept: %.200s", cause.text);
}

static ftk_status
archive_now(kiln_db *db)
{
    uint64_t lsn;
    ftk_status rc;

    FTK_TRY(early_wait(db));
    FTK_TRY(mark_commit(db));
    FTK_TRY(db_writer_lock(db, db->options.txn_timeout_ms));
    rc = rfl_segment_end(db->log, &lsn);
    if (rc == FTK_OK)
        txn_log_pass(db, lsn);
    else if (rfl_has_failed(db->log))
        (void)db_fail(db, rc);
    db_writer_unlock(db);
    if (rc != FTK_OK)
        goto out;
    FTK_TRY(db_checkpoint_interruptible(db, false));
    if (db_has_host(db)) /* the checkpoint may have kept the log for a guest; that retries */
        FTK_TRY(rfl_release(db->log, lsn));
    rc = archive_wait(db, lsn);
out:
    return rc;
}

kiln_status
kiln_archive_now(kiln_db *db)
{
    ftk_status rc = db_check_caller(db);

    if (db->guest != NULL)
        return db_guest_call.job(db, &(struct db_job){.kind = DB_JOB_ARCHIVE});
    if (rc == FTK_OK && db->read_only)
        rc = FTK_FAIL(FTK_READONLY, "the database is open read-only");
    if (rc == FTK_OK && (db->options.archive == NULL || db->log == NULL))
        rc = FTK_FAIL(FTK_STATE, "%s was opened without a log or an archive callback", db->path);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    rc = db_answer(db, archive_now(db));
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

const struct db_archive_ops db_archive = {.now = kiln_archive_now};
