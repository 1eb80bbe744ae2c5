/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/create.c -- creates a database: README.md, invariant 5. */
#include <string.h>

#include "engine/db/txn.h"
#include "engine/open/history.h"
#include "engine/open/keys.h"
#include "engine/open/log_place.h"
#include "engine/open/names.h"
#include "engine/open/new_place.h"
#include "engine/open/open_internal.h"
#include "ftk/random.h"

/*
 * The file "lock" may have been removed, so another process may be creating here too.  Only the
 * process that has data.kdb.new locked under that name renames it, and it keeps the lock.
 */
static ftk_status
creation_claim(kiln_db *db)
{
    struct ftk_identity named;
    ftk_status rc;

    FTK_TRY(
        ftk_file_open_in(db->dir, DATA_FILE_NEW, db_data_flags(db) | FTK_OPEN_CREATE, &db->data));
    FTK_TRY(db_file_lock(db, db->data));
    rc = ftk_dir_identify(db->dir, DATA_FILE_NEW, &named);
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && !ftk_identity_same(&named, &db->data->identity)))
        rc = FTK_FAIL(FTK_INUSE, "%s was created concurrently by another caller", db->path);
out:
    return rc;
}

/* The new file gets its name; one that has it already keeps it. */
static ftk_status
creation_end(kiln_db *db)
{
    size_t shown = strlen(db->data->path) - (strlen(DATA_FILE_NEW) - strlen(DATA_FILE));
    ftk_status rc = ftk_dir_rename(db->dir, DATA_FILE_NEW, DATA_FILE);

    if (rc == FTK_EXISTS)
        return FTK_FAIL(FTK_INUSE, "%s: another caller has just created a " DATA_FILE " there",
                        db->path);
    if (rc == FTK_OK)
        db->data->path[shown] = '\0'; /* messages name it as it is called now */
    return rc;
}

/*
 * Who the new database is: who it was to be, if a creation was interrupted here.  Only then is a
 * data.kdb.new that has anything in it one's own: each open for writing strikes the note out.
 */
static ftk_status
creation_take_up(kiln_db *db)
{
    uint8_t identity[sizeof(db->identity)];
    struct header left;
    uint64_t size;
    bool again, whole;
    ftk_status rc;

    FTK_TRY(creation_note_read(db, identity, &again));
    FTK_TRY(ftk_file_size(db->data, &size));
    if (!again && size > 0) {
        rc = FTK_FAIL(FTK_FOREIGN,
                      "%s is not left over from an interrupted creation: move it away, or "
                      "rename it to " DATA_FILE,
                      db->data->path);
        goto out;
    }
    if (!again) {
        ftk_random_system(identity, IDENTITY_TAG_AT);
        memcpy(identity + IDENTITY_TAG_AT, IDENTITY_TAG, IDENTITY_TAG_BYTES);
    }
    memcpy(db->identity, identity, sizeof(identity));
    if (size == 0)
        goto out;
    rc = header_read(db->data, &left, &whole);
    if (rc == FTK_OK)
        rc = log_unmake(db, &left);
    if (rc == FTK_FOREIGN || rc == FTK_CORRUPT) /* cut by a crash: it had no log yet */
        rc = FTK_OK;
out:
    return rc;
}

/* The new file gets its first checkpoint.  With `keeps_storage` the cache, the space map and the
 * checkpointer stay open, in the state that an open of that checkpoint gives them. */
static ftk_status
creation_begin(kiln_db *db, struct header *header, bool keeps_storage)
{
    ftk_status rc;

    memcpy(header->identity, db->identity, sizeof(header->identity));
    db_shape_set(db, header->identity, header->page_bytes);
    db_keys_put(db, header);
    db_archiving_resolve(db, 0);
    history_begin(db, header);
    FTK_TRY(creation_note_write(db));
    FTK_TRY(ftk_dir_sync(db->dir)); /* create_undo may have given the file this name just now */
    FTK_TRY(ftk_file_truncate(db->data, 0));
    FTK_TRY(ftk_file_sync(db->data)); /* an old header is gone before a page is another one */
    FTK_TRY(ftk_file_allocate(db->data, 0, HEADER_REGION_BYTES + 2u * header->page_bytes));
    if (db->filling != NULL) {
        db->filling->begun = true;
        FTK_TRY(db->filling->pages(db->filling->context, db, header));
    }
    db_header_adopt(db, header);
    FTK_TRY(db_storage_open(db, header));
    if (db->filling != NULL)
        FTK_TRY(db->filling->replay(db->filling->context, db));
    FTK_TRY(checkpointer_run_here(db->checkpointer, true));
    if (!keeps_storage)
        db_storage_close(db);
    if (db->filling != NULL)
        rc = db->filling->end(db->filling->context, db);
out:
    return rc;
}

/*
 * data.kdb.new gets its first checkpoint, then the log is created, and then the file is renamed.
 * An interrupted creation starts again with the same identity, which the log may already have.  An
 * unsuitable log directory is refused before any file exists.
 */
ftk_status
db_make(kiln_db *db)
{
    struct header header = {.page_bytes = db->options.page_bytes, .snapshot = {.coll_next = 1}};
    struct ftk_identity before;
    ftk_status rc;

    if (db->filling == NULL && ftk_dir_identify(db->dir, RESTORE_MARK_FILE, &before) == FTK_OK)
        return FTK_FAIL(FTK_STATE,
                        "cannot create a database in %.120s: a restore into it has not finished; "
                        "restore again, or delete the directory",
                        db->path);
    rc = db_cache_check(db, header.page_bytes);
    if (rc == FTK_OK)
        rc = db_removal_check(db);
    if (rc == FTK_OK)
        rc = db_keys_make(db);
    if (rc != FTK_OK)
        return rc;
    rc = ftk_dir_identify(db->dir, DATA_FILE_NEW, &before);
    if (rc == FTK_NOTFOUND)
        rc = log_place_is_free(db);
    if (rc == FTK_OK)
        rc = log_place_make(db, &header);
    if (rc != FTK_OK)
        return rc;
    FTK_TRY(creation_claim(db));
    FTK_TRY(creation_take_up(db));
    db->claimed = true;
    FTK_TRY(creation_begin(db, &header, db->memory_disk != NULL && db->filling == NULL));
    /* The log carries the identity: it must not outlive the file that has it, nor, where it lies
     * elsewhere, the directory that has the file. */
    FTK_TRY(db_names_sync(db));
    if (db_has_log(db))
        FTK_TRY(log_make(db));
    if (!db->unnamed)
        FTK_TRY(creation_end(db));
    db->made = true;
    ftk_log(&db->log_to, FTK_LOG_INFO, "%s: created with pages of %u bytes", db->path,
            db->options.page_bytes);
out:
    return rc;
}

/* The words of what failed stay. */
void
create_undo(kiln_db *db)
{
    struct ftk_error why = *ftk_error_last();
    struct ftk_identity named;

    if (ftk_dir_identify(db->dir, DATA_FILE, &named) == FTK_OK &&
        ftk_identity_same(&named, &db->data->identity) && creation_note_write(db) == FTK_OK)
        (void)ftk_dir_rename(db->dir, DATA_FILE, DATA_FILE_NEW);
    ftk_error_set(&why);
}

/* What a restore leaves is large, so it goes at once.  The words of what failed stay. */
void
filling_undo(kiln_db *db)
{
    struct ftk_error why = *ftk_error_last();

    db_storage_close(db);
    (void)rfl_abandon(db->log);
    db->log = NULL;
    ftk_file_close(db->data);
    db->data = NULL;
    db->replay_short = false; /* its backups cannot be read again */
    (void)db_remove_unmade(db);
    ftk_error_set(&why);
}

/* A creation was interrupted, and then somebody put a data.kdb there: it is not gone on with. */
ftk_status
creation_forget(kiln_db *db)
{
    uint8_t identity[sizeof(db->identity)];
    bool unmade;
    ftk_status rc = creation_note_read(db, identity, &unmade);

    if (rc == FTK_OK && unmade)
        rc = ftk_dir_remove(db->dir, DATA_FILE_NEW);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
db_create_data(kiln_db *db)
{
    struct header header = {.page_bytes = db->options.page_bytes};
    ftk_status rc;

    FTK_TRY(db_cache_check(db, header.page_bytes));
    FTK_TRY(db_keys_make(db));
    FTK_TRY(db_buffers_open(db));
    FTK_TRY(log_place_make(db, &header));
    FTK_TRY(creation_claim(db));
    FTK_TRY(creation_take_up(db));
    FTK_TRY(creation_begin(db, &header, false));
    rc = db_names_sync(db);
out:
    return rc;
}

/* Nothing has been logged, so the note of the creation may stay: the next open strikes it out. */
ftk_status
db_name(kiln_db *db)
{
    ftk_status rc;

    FTK_ASSERT(db->unnamed && txn_open_count(db) == 0);
    FTK_TRY(creation_end(db));
    FTK_TRY(ftk_dir_sync(db->dir));
    db->unnamed = false;
out:
    if (rc != FTK_OK)
        create_undo(db);
    return rc;
}

void
db_unmake(kiln_db *db)
{
    FTK_ASSERT(db->unnamed && txn_open_count(db) == 0);
    filling_undo(db);
    db_free(db);
}
