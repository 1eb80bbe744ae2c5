/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/remove.c -- a database is removed.
 *
 * 1. Who removes it has all locked that an open for writing locks: nobody has it open, and nobody
 *    opens it or makes another there meanwhile.
 * 2. data.kdb says where its log is, and so goes last; but first it gets another name, and there is
 *    no database any more that somebody could open without its log.  A removal that was interrupted
 *    is ended by the next one, which finds it under that name, and by nobody else: who makes
 *    another database there is refused until then, for what he says of a log means his own.
 * 3. A copy has the same identity, and may name the same log: so one that does not lie in the
 *    database's own directory goes only when the program names it.  Another database's log stays,
 *    wherever it is, and so does every file that is not kiln's.
 */
#include <string.h>

#include "engine/maintain/warm.h"
#include "engine/open/format1.h"
#include "engine/open/history.h"
#include "engine/open/log_place.h"
#include "engine/open/monitor_door.h"
#include "engine/open/new_place.h"
#include "engine/open/open.h"
#include "engine/open/upgrade.h"
#include "engine/txn/db_share.h"
#include "ftk/mem.h"
#include "rfl/rfl.h"

/* Format 1 does not record where its log is.  Without a page size, log_remove takes the option. */
static ftk_status
format1_claim(struct ftk_file *file, struct header *header)
{
    struct ftk_error refusal = *ftk_error_last();
    ftk_status rc = format1_header_read(file, header);

    if (rc == FTK_VERSION)
        ftk_error_set(&refusal);
    header->page_bytes = 0;
    return rc;
}

/* Locked while it is open, and what it says of its log; nothing, when its headers cannot be
 * read. */
static ftk_status
data_claim(const kiln_db *db, const char *name, struct ftk_file **file_out, struct header *header)
{
    unsigned flags = FTK_OPEN_LOCKABLE | FTK_OPEN_READ_ONLY;
    bool whole;
    ftk_status rc;

    *file_out = NULL;
    FTK_TRY(ftk_file_open_in(db->dir, name, flags, file_out));
    FTK_TRY(ftk_file_lock(*file_out, true));
    if (ftk_file_is_marked(*file_out, 0, INT64_MAX))
        FTK_TRY(FTK_FAIL(FTK_INUSE, "%s is in use by a reader", (*file_out)->path));
    rc = header_read(*file_out, header, &whole);
    if (rc == FTK_VERSION)
        rc = format1_claim(*file_out, header);
    if (rc == FTK_CORRUPT) {
        *header = (struct header){0};
        rc = FTK_OK;
    }
out:
    return rc;
}

/* data_claim found nothing of kiln's: no file, or somebody's of that name. */
static bool
is_nothing(ftk_status rc)
{
    return rc == FTK_NOTFOUND || rc == FTK_FOREIGN || rc == FTK_INVALID;
}

/* The files that nothing depends on. */
static ftk_status
hints_remove(const kiln_db *db)
{
    static const char *const names[] = {WARM_FILE, HISTORY_FILE, STATUS_FILE, CONTROL_FILE};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        ftk_status rc = ftk_dir_remove(db->dir, names[i]);
        if (rc != FTK_OK && rc != FTK_NOTFOUND)
            return rc;
    }
    return db_host.discard(db);
}

/* The log, then what else there is, and the file that says where the log is. */
static ftk_status
rest_remove(kiln_db *db, const struct header *header, const char *name, struct rfl_removal *removal)
{
    ftk_status rc = log_remove(db, header, removal);

    if (rc == FTK_FOREIGN) {
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: a log was not removed: %s", db->path,
                ftk_error_last()->text);
        rc = FTK_OK;
    }
    if (rc != FTK_OK)
        return rc;
    rc = hints_remove(db);
    return rc == FTK_OK ? ftk_dir_remove(db->dir, name) : rc;
}

ftk_status
db_removal_check(const kiln_db *db)
{
    struct ftk_file *file;
    struct header header;
    ftk_status rc = data_claim(db, DATA_FILE_REMOVED, &file, &header);

    ftk_file_close(file);
    if (rc == FTK_OK)
        return FTK_FAIL(FTK_EXISTS,
                        "%s: a removal was interrupted; complete it first with kiln_remove or "
                        "gigatest --overwrite",
                        db->path);
    return is_nothing(rc) ? FTK_OK : rc;
}

/* What an interrupted removal has left beside a data.kdb, which somebody has put back since, means
 * nothing any more. */
static ftk_status
left_over_remove(const kiln_db *db, const struct header *header)
{
    struct ftk_identity data, left;
    struct ftk_file *file = NULL;
    struct header before;
    bool known;
    ftk_status rc = ftk_dir_identify(db->dir, DATA_FILE_REMOVED, &left);

    if (rc == FTK_NOTFOUND)
        return FTK_OK;
    if (rc == FTK_OK)
        rc = ftk_dir_identify(db->dir, DATA_FILE, &data);
    if (rc != FTK_OK)
        return rc;
    if (!ftk_identity_same(&data, &left)) {
        rc = data_claim(db, DATA_FILE_REMOVED, &file, &before);
        known = rc == FTK_OK && memcmp(before.identity, header->identity, 16) == 0;
        if (known && !db->read_only)
            rc = ftk_dir_remove(db->dir, DATA_FILE_REMOVED);
        ftk_file_close(file);
        if (known || (rc != FTK_OK && !is_nothing(rc)))
            return rc;
    }
    return FTK_FAIL(FTK_FOREIGN,
                    "%s/" DATA_FILE_REMOVED
                    " is not left over from an interrupted removal: move it away",
                    db->path);
}

/* Another database is to be made there: where its log goes there is none that stays. */
static ftk_status
next_place_check(kiln_db *db, const struct header *header, bool log_stays)
{
    struct ftk_identity place, next;
    ftk_status rc = log_place_is_free(db);

    if (rc != FTK_FOREIGN || log_stays || (header->flags & HEADER_EXTERNAL_LOG))
        return rc;
    if (log_place_identify(db, &place) == FTK_OK && log_place_next(db, &next) == FTK_OK &&
        ftk_identity_same(&place, &next))
        return FTK_OK;
    return log_place_is_free(db); /* with its words */
}

/* All of it is there, and is to be called so again.  The words of what failed stay. */
static void
removal_undo(const kiln_db *db)
{
    struct ftk_error why = *ftk_error_last();

    if (ftk_dir_rename(db->dir, DATA_FILE_REMOVED, DATA_FILE) == FTK_OK)
        (void)ftk_dir_sync(db->dir);
    ftk_error_set(&why);
}

/* data_claim of a data.kdb.new, which may have no header yet. */
static ftk_status
unmade_claim(kiln_db *db, struct ftk_file **file_out, struct header *header)
{
    bool there;
    ftk_status rc = data_claim(db, DATA_FILE_NEW, file_out, header);

    if (rc != FTK_FOREIGN && (rc != FTK_OK || header->page_bytes != 0))
        return rc;
    *header = (struct header){0};
    return creation_note_read(db, header->identity, &there);
}

/* `name` is data.kdb, what an interrupted removal has left of it, or a creation. */
static ftk_status
data_remove(kiln_db *db, const char *name)
{
    bool whole = strcmp(name, DATA_FILE) == 0, unmade = strcmp(name, DATA_FILE_NEW) == 0;
    struct rfl_removal removal = {.try = true};
    struct ftk_file *file;
    struct header header;
    ftk_status rc;

    FTK_TRY(unmade ? unmade_claim(db, &file, &header) : data_claim(db, name, &file, &header));
    if (whole)
        FTK_TRY(left_over_remove(db, &header));
    rc = log_remove(db, &header, &removal);
    if (rc != FTK_OK && rc != FTK_FOREIGN)
        goto out;
    rc = db->options.flags & KILN_CREATE ? next_place_check(db, &header, rc != FTK_OK) : FTK_OK;
    if (rc != FTK_OK || db->read_only)
        goto out;
    if (whole)
        FTK_TRY(ftk_dir_rename(db->dir, DATA_FILE, DATA_FILE_REMOVED));
    rc = ftk_dir_sync(db->dir); /* the one before may have been interrupted here */
    removal.try = false;
    if (rc == FTK_OK)
        rc = rest_remove(db, &header, whole ? DATA_FILE_REMOVED : name, &removal);
    if (rc != FTK_OK && !removal.begun && whole)
        removal_undo(db);
out:
    ftk_file_close(file);
    return rc;
}

/* A database, or what an interrupted removal or creation has left of one, and not somebody's file
 * of that name.  (The note of a creation is known once the database is locked.) */
static ftk_status
find(kiln_db *db, const char **name_out)
{
    uint8_t identity[sizeof(db->identity)];
    struct ftk_identity found;
    struct ftk_file *file;
    struct header header;
    bool unmade = true;
    ftk_status rc = upgrade_data_exists(db);

    *name_out = DATA_FILE;
    if (rc != FTK_NOTFOUND)
        return rc;
    *name_out = DATA_FILE_REMOVED;
    rc = data_claim(db, DATA_FILE_REMOVED, &file, &header);
    ftk_file_close(file);
    if (!is_nothing(rc))
        return rc;
    *name_out = DATA_FILE_NEW;
    rc = ftk_dir_identify(db->dir, DATA_FILE_NEW, &found);
    if (rc == FTK_OK && db->lock_file != NULL)
        rc = creation_note_read(db, identity, &unmade);
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && !unmade))
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no database in %s", db->path);
    return rc;
}

/* "lock" remembers whose log it was: it goes after the rest. */
static ftk_status
lock_remove(kiln_db *db)
{
    ftk_status rc;

    FTK_TRY(ftk_dir_sync(db->dir));
    FTK_TRY(ftk_dir_remove(db->dir, "lock"));
    rc = ftk_dir_sync(db->dir);
out:
    return rc;
}

ftk_status
db_remove_unmade(kiln_db *db)
{
    ftk_status rc;

    db->options.flags &= ~(uint32_t)KILN_CREATE;
    rc = data_remove(db, DATA_FILE_NEW);
    return rc != FTK_OK ? rc : lock_remove(db);
}

static ftk_status
remove_all(kiln_db *db)
{
    static const char *const of_restore[] = {RESTORE_ORIGIN_FILE, RESTORE_MARK_FILE};
    struct ftk_identity found;
    const char *name;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(db->disk, db->path, &db->dir));
    FTK_TRY(find(db, &name)); /* where none is no file is made */
    FTK_TRY(db_lock(db));
    FTK_TRY(upgrade_settle(db));
    FTK_TRY(find(db, &name)); /* nobody changes it from here on */
    FTK_TRY(data_remove(db, name));
    for (size_t i = 0; i < sizeof(of_restore) / sizeof(*of_restore) && !db->read_only; i++)
        if (ftk_dir_identify(db->dir, of_restore[i], &found) == FTK_OK)
            FTK_TRY(ftk_dir_remove(db->dir, of_restore[i]));
    if (!db->read_only)
        rc = lock_remove(db);
out:
    return rc;
}

ftk_status
db_remove(const char *path, const kiln_options *options, const struct db_environment *environment)
{
    kiln_options asked = KILN_OPTIONS_INIT; /* of those given some count */
    kiln_db *db = NULL;
    ftk_status rc;

    asked.flags = options->flags & KILN_OPEN_READONLY;
    asked.rfl_dir = options->rfl_dir;
    asked.log = options->log;
    asked.log_context = options->log_context;
    asked.log_level = options->log_level;
    rc = db_new(path, &asked, environment, &db);
    if (rc != FTK_OK)
        return rc;
    db->options.flags = options->flags;
    rc = remove_all(db);
    db_free(db);
    return rc;
}
