/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/open.h -- a database opened and closed, and the parts that do it. */
#ifndef ENGINE_OPEN_H
#define ENGINE_OPEN_H

#include "engine/txn/db_state.h"

#define DATA_FILE_NEW "data.kdb.new"
#define DATA_FILE_REMOVED "data.kdb.removed"

/* A restore is a creation that does not begin empty: its steps in data.kdb.new, in order. */
struct db_filling {
    /* The file has nothing yet.  Writes checkpoint 1, and completes its header. */
    ftk_status (*pages)(void *context, kiln_db *db, struct header *header_inout);
    ftk_status (*replay)(void *context, kiln_db *db); /* it is open, without a log */
    ftk_status (*end)(void *context, kiln_db *db);    /* it is closed, behind a checkpoint */
    void *context;
    bool begun; /* out: `pages` was called, and after an error the file was removed */
};

/* How tests open a database: on a disk of theirs, without threads. */
struct db_environment {
    struct ftk_disk *disk; /* NULL: the operating system's */
    bool manual;           /* no threads; checkpoints run in the writer */
    enum ftk_aio_kind aio_kind;
    struct ftk_aio *aio;        /* an I/O queue that other databases use too; may be NULL */
    uint64_t early_bytes_min;   /* of a log that is replayed behind the open; 0: the default */
    struct db_filling *filling; /* NULL: a new database is empty */
    bool unnamed; /* one that is made stays a creation that was interrupted, until db_name */
    struct ftk_file *model; /* the data file that a new one replaces; may be NULL */
    uint32_t withheld;      /* rights that its new files and directories lack: ftk/rights.h */
    bool shares;            /* other processes may become its guests */
    kiln_db *handle;        /* the guest that it works for, whose directory it uses; may be NULL */
    struct tenure *tenure;  /* of an owner that works for `handle` */
    bool is_programs; /* the program's: without cache_bytes it asks for the default */
    bool external_log;      /* as KILN_EXTERNAL_LOG, whatever the options say */
    struct db_sink *sink;   /* with external_log: it is replicated; may be NULL */
    const struct db_keys *keys; /* used in place of options.secret; may be NULL */
};
ftk_status db_open(const char *path, const kiln_options *options,
                   const struct db_environment *environment, kiln_db **db_out);
/* kiln_archive_to_dir, which engine/backup defines. */
extern kiln_status (*const db_archive_to_dir)(void *dir, const char *path);
/* Its parts: a database that is nowhere yet, its options checked; the file "lock" in db->dir locked
 * (FTK_INUSE); and whatever it has freed, but the words of what failed before. */
ftk_status db_new(const char *path, const kiln_options *options,
                  const struct db_environment *environment, kiln_db **db_out);
ftk_status db_dir_open(kiln_db *db);
ftk_status db_lock(kiln_db *db);
void db_free(kiln_db *db);
ftk_status db_close(kiln_db *db);
/* Give up as a crash would: nothing is written. */
void db_abandon(kiln_db *db);
/* Of an unnamed one without a transaction: its last checkpoint becomes the database of its
 * directory, durably; after an error it is unnamed still.  Or it is freed, and its files are
 * removed. */
ftk_status db_name(kiln_db *db);
void db_unmake(kiln_db *db);
/* Of a locked database without a data file: write data.kdb.new with db->filling, durably, and
 * create no log.  The filling sets header->snapshot. */
ftk_status db_create_data(kiln_db *db);
/* Has a page that was read from this place the right checksum? */
bool db_page_is_sealed(const kiln_db *db, uint64_t page_id, const void *page);

/* KILN_EXTERNAL_LOG must be given exactly when the database was created with it. */
static inline ftk_status
db_log_kind_check(const kiln_db *db, const struct header *header)
{
    if (!(header->flags & HEADER_EXTERNAL_LOG) == !(db->options.flags & KILN_EXTERNAL_LOG))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "%s was created with%s an external log", db->path,
                    header->flags & HEADER_EXTERNAL_LOG ? "" : "out");
}

/* engine/open/remove.c: kiln_remove; and, in a directory that is locked and has no database, has
 * none been interrupted there?  FTK_EXISTS. */
ftk_status db_removal_check(const kiln_db *db);
/* What a creation that holds the lock has made, and has closed again, is removed. */
ftk_status db_remove_unmade(kiln_db *db);
ftk_status db_remove(const char *path, const kiln_options *options,
                     const struct db_environment *environment);

/* engine/open/checkpoint.c */
void checkpoint_hooks_init(kiln_db *db);
/* HEADER_* of this database's headers from now on. */
uint32_t db_header_flags(const kiln_db *db);

#endif
