/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_backup.h -- back up a kiln database, archive its log, and restore it.
 * A part of kiln.h, which is the header to include.  kiln(3) has the conventions and common errors.
 *
 * A backup is a consistent copy of one checkpoint.  An incremental backup holds only the pages that
 * changed since an earlier backup.  The archive keeps old log segments, which allows point-in-time
 * recovery from a backup.
 *
 * A backup starts with a manifest, which describes it.  A database's history is its sequence of
 * commits.  Putting an older file-level copy back into service starts a second history, and a
 * restore never mixes two.
 *
 * Times are nanoseconds since 1970-01-01 UTC.  The guide is docs/operating/backing-up.md.
 */
#ifndef KILN_BACKUP_H
#define KILN_BACKUP_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- backup ---------------------------------------------------------------------------------- */

enum { /* kiln_backup_info.flags */
    KILN_BACKUP_INCREMENTAL = 1,
    KILN_BACKUP_COMPRESSED = 2,
    KILN_BACKUP_EXTERNAL_LOG = 4, /* the database has KILN_EXTERNAL_LOG, also when restored */
    KILN_BACKUP_ENCRYPTED = 8     /* like its database, with the secret that it had then */
};

/* The manifest of a backup.  It is all that a later incremental backup needs of this one. */
typedef struct kiln_backup_info {
    size_t size;
    uint32_t flags;
    uint32_t page_bytes;
    uint8_t identity[16];    /* of the database */
    uint64_t file_number;    /* identifies its history (docs/reference/backup.md); for
                                a checkpoint of data format 4, the inode number of data.kdb */
    uint64_t txn_id;         /* it holds what a transaction with this kiln_txn_id reads */
    uint64_t since_txn_id;   /* incremental: it holds the pages written after this transaction */
    uint64_t checkpoint_ns;  /* no commit in it is later */
    uint64_t begun_ns;       /* when the backup began */
    uint64_t database_bytes; /* of data.kdb, when it is restored */
    uint64_t used_bytes;     /* of these, the pages that a full backup holds */
    /* These two are known only at the end, so kiln_backup_info_read sets them to 0. */
    uint64_t saved_bytes;    /* of the pages that it holds */
    uint64_t stream_bytes;   /* of the backup itself */
    uint64_t log_position;   /* a restore from it needs the log from here on */
    uint64_t log_history;    /* identifies the log's history at log_position; 0: not known */
} kiln_backup_info;
static inline void kiln_backup_info_init(kiln_backup_info *info) { KILN_SIZED(info); }

enum { /* kiln_backup_options.flags */
    KILN_BACKUP_NO_CHECKPOINT = 1, /* back up the last checkpoint, without later commits */
    KILN_BACKUP_URGENT = 2         /* do not pause for commits */
};

typedef struct kiln_backup_options {
    size_t size;
    uint32_t flags;
    /* The destination: set exactly one of descriptor, path and write. */
    int descriptor;     /* blocking or not; neither synced nor closed; -1: none */
    const char *path;   /* a new file; its name is PATH.partial until it is complete and durable */
    /* Borrows the bytes until it returns.  Any status except KILN_OK ends the backup, which returns
     * that status. */
    kiln_status (*write)(void *context, const void *bytes, size_t size);
    /* Gets byte counts of pages, and returns nonzero to cancel.  The last call of a successful
     * backup has done == total, and its result is ignored.  May be NULL. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;      /* of both, which run on the caller's thread and may use the database */
    const kiln_backup_info *since; /* only pages that this backup lacks; NULL: a full backup */
    uint32_t compression;          /* 0: none; else the level of zlib, 1 (fast) to 9 */
    uint32_t threads;              /* compression threads, at most 64; 0: four */
    uint64_t bytes_per_second;     /* limits the reads of data.kdb; 0: no limit */
} kiln_backup_options;
#define KILN_BACKUP_OPTIONS_INIT {.size = sizeof(kiln_backup_options), .descriptor = -1}
static inline void kiln_backup_options_init(kiln_backup_options *options)
{
    KILN_SIZED(options);
    options->descriptor = -1;
}

/*
 * Write a backup while other threads and processes read and write.  The pages are read from
 * data.kdb, bypassing the cache, and each is verified.  None of them is reused until the call
 * returns.
 *
 * A database that is open for writing writes a checkpoint first, so the backup includes every
 * commit that returned before the call.  A replica of a cluster first catches up with its leader.
 * A secondary backs up the writer's last checkpoint.
 *
 * A backup whose reads delay log syncs, in this process or in the writer's, pauses for up to five
 * sixths of the time.  That protects the rate of KILN_FULL commits.
 *
 * After an error there is no output file.  Output that went to a descriptor or callback lacks its
 * end marker, so a restore refuses it.  info_inout receives the manifest, and may be NULL.
 *
 * Returns:
 *   KILN_EXISTS    The output file already exists.
 *   KILN_INUSE     Another backup is being written to that path.
 *   KILN_FOREIGN   since belongs to another database, another history or a later state.
 *   KILN_STATE     The database is open read-only, and its log has commits that data.kdb lacks.
 *   KILN_NOT_LEADER  No leader has confirmed that the replica has every commit.
 *   KILN_CORRUPT   The database is damaged.
 *   KILN_NOSPACE   The disk is full.  For an uncompressed full backup to a file, this is checked
 *                  first.
 *   KILN_INVALID   An option is invalid.
 *   KILN_CANCELED  The call was canceled.
 *
 * Other errors are those of kiln_checkpoint, or the status that write returned.
 */
KILN_API kiln_status kiln_backup(kiln_db *db, const kiln_backup_options *options,
                                 kiln_backup_info *info_inout);

#define KILN_BACKUP_MANIFEST_BYTES 4160

/*
 * Read a manifest from a backup file, or from the first bytes of a backup in memory.
 *
 * Only the first KILN_BACKUP_MANIFEST_BYTES (4160) are needed.  If you send backups elsewhere, keep
 * those bytes for the next incremental backup.
 *
 * Returns:
 *   KILN_NOTFOUND  The file does not exist.
 *   KILN_FOREIGN   The data is not a backup.
 *   KILN_VERSION   This library cannot read the backup's format.
 *   KILN_CORRUPT   The manifest is damaged.
 */
KILN_API kiln_status kiln_backup_info_read(const char *path, kiln_backup_info *info_inout);
KILN_API kiln_status kiln_backup_info_decode(const void *bytes, size_t size,
                                             kiln_backup_info *info_inout);

/* ---- the archive of the log ------------------------------------------------------------------ */

/*
 * Copy a log segment durably into a directory.  This is a ready-made archive callback for
 * kiln_options.
 *
 * The name of the copy includes the database's identity, so databases can share an archive.
 * Existing files are never modified.  If another history has used the name, a checksum of the
 * contents is added to it.
 *
 *  - `dir`: the archive_context: the directory's path, which must stay valid until kiln_close.  The
 *    directory is created if necessary.
 *  - `path`: the segment.
 *
 * Returns:
 *   KILN_EXISTS  The name with the checksum is also taken, by a file with different contents.
 *   KILN_FOREIGN, KILN_CORRUPT  path is not a valid segment.
 */
KILN_API kiln_status kiln_archive_to_dir(void *dir, const char *path);

/*
 * Archive every commit made so far.  The call ends the current segment, writes a checkpoint, and
 * waits until the archive callback has accepted the segment.  A restore can then reach any time or
 * transaction before the call.  The call takes the writer lock briefly, so the caller must not have
 * a write transaction open.
 *
 * Returns:
 *   KILN_STATE     The database was opened without an archive callback.
 *   KILN_IO        The callback refused a segment, or I/O failed.
 *   KILN_TIMEOUT   The writer lock was not granted in time.
 *   KILN_FAILED    The database refuses writes after a write error.
 *   KILN_READONLY  The database is open read-only.
 */
KILN_API kiln_status kiln_archive_now(kiln_db *db);

enum { /* kiln_prune_options.flags */
    KILN_PRUNE_DRY_RUN = 1 /* report and count, but delete nothing */
};

typedef struct kiln_prune_options {
    size_t size;
    uint32_t flags;
    const kiln_backup_info *backup; /* the oldest backup that you still want to roll forward */
    /* Gets the name of each deleted file, and returns nonzero to cancel.  May be NULL. */
    int (*removed)(void *context, const char *name);
    void *context;
} kiln_prune_options;
#define KILN_PRUNE_OPTIONS_INIT {.size = sizeof(kiln_prune_options)}
static inline void kiln_prune_options_init(kiln_prune_options *options) { KILN_SIZED(options); }

typedef struct kiln_prune_report {
    size_t size;
    uint64_t removed, kept; /* segments of that database; also after an error */
} kiln_prune_report;
static inline void kiln_prune_report_init(kiln_prune_report *report) { KILN_SIZED(report); }

/*
 * Delete the archived segments that no restore from a given backup or a later one needs, oldest
 * first.  Only the backup's manifest is read, so verify the backup first.  The database may keep
 * archiving meanwhile.  After an error or a crash, repeat the call.  report_inout may be NULL.
 *
 * These files are always kept:
 *  - the database's newest segment;
 *  - any file whose header does not identify it as a segment of that database;
 *  - the segments of a history that started after the backup, from an older copy of the database.
 *
 * Returns:
 *   KILN_NOTFOUND  The directory does not exist.
 *   KILN_INVALID   An option is invalid, dir is a live log directory, or the database uses
 *                  KILN_EXTERNAL_LOG.
 *   KILN_CANCELED  The callback returned nonzero.
 */
KILN_API kiln_status kiln_archive_prune(const char *dir, const kiln_prune_options *options,
                                        kiln_prune_report *report_inout);

/* ---- verify and restore ---------------------------------------------------------------------- */

enum { /* kiln_restore_options.target */
    KILN_RESTORE_LATEST = 0, /* all that backups and log have */
    KILN_RESTORE_TIME = 1,   /* up to the first commit that is later than target_value */
    KILN_RESTORE_TXN = 2     /* what a KILN_READ transaction with this kiln_txn_id saw */
};
enum { /* kiln_restore_options.flags */
    KILN_RESTORE_DRY_RUN = 1 /* read and verify everything, but create nothing */
};

typedef struct kiln_restore_options {
    size_t size;
    uint32_t flags;
    uint32_t target;
    uint64_t target_value;
    /* A full backup, then its incremental ones, oldest first.  A backup whose path is NULL comes
     * from `read`, or else from `descriptor`, which can supply only one. */
    const char *const *paths;
    size_t count;
    /* Returns up to buffer_size further bytes of backup number `index`; *read_out 0 is its end.
     * All manifests are read first, and then each backup in order.  Any status except KILN_OK ends
     * the restore, which returns that status. */
    kiln_status (*read)(void *context, size_t index, void *buffer, size_t buffer_size,
                        size_t *read_out);
    /* Gets byte counts of backups and log, as far as they are known, and returns nonzero to cancel.
     * The last call of a successful restore has done == total.  May be NULL. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;            /* of both, which run on the caller's thread */
    int descriptor;           /* -1: none */
    const char *archive_dir;  /* archived segments, in files named *.rfl; NULL: none */
    const char *lost_rfl_dir; /* the log of the lost database, which is only read; NULL: none */
    const char *rfl_dir;      /* the log of the new one, as in kiln_options; NULL: inside it */
    /* For encrypted backups, the secret of any one of them; otherwise NULL.  The new database has
     * that secret too. */
    const struct kiln_secret *secret;
} kiln_restore_options;
#define KILN_RESTORE_OPTIONS_INIT {.size = sizeof(kiln_restore_options), .descriptor = -1}
static inline void kiln_restore_options_init(kiln_restore_options *options)
{
    KILN_SIZED(options);
    options->descriptor = -1;
}

/* The call fills in what it knows, even after an error.  A time is 0 if the log has none, because
 * commits record their time only while the database archives. */
typedef struct kiln_restore_report {
    size_t size;
    uint64_t first_txn_id, first_ns; /* the earliest that can be reached: the last backup given */
    uint64_t last_txn_id, last_ns;   /* the latest, before any gap or damage in the log; a restore
                                        to a transaction looks no further than the next commit */
    uint64_t txn_id, txn_ns;         /* the last commit of the result */
    uint64_t commits, log_bytes;     /* that are replayed after the backups to get there */
    uint64_t database_bytes;         /* of data.kdb before that */
    uint64_t saved_bytes;            /* of the pages in the backups, which were verified */
    uint64_t other_histories;        /* not 0: the log also has histories that were not followed */
    uint64_t restored_segments;      /* in the archive, of databases restored from this one */
    /* The largest steps of the writer's clock, backwards and forwards, in the log that was read,
     * and the first commit after each.  0: there was none. */
    uint64_t clock_back_ns, clock_back_txn_id, clock_jump_ns, clock_jump_txn_id;
} kiln_restore_report;
static inline void kiln_restore_report_init(kiln_restore_report *report) { KILN_SIZED(report); }

/*
 * Create a database from backups and, optionally, the log.  The result is a new database with its
 * own identity and log.  Archiving is off, and it needs a full backup of its own.  Collection
 * numbers and record ids are preserved.  Transaction numbers continue above txn_id.
 *
 * Before creating anything, the call reads the log up to the target and checks the manifests, free
 * space and permissions.  The database appears only once it is complete.  An error leaves at most
 * directories.  Files left by a crash are replaced by the next restore or creation there, and
 * kiln_remove deletes them.
 *
 * Only log that descends from the last backup is replayed.  If there are several such histories,
 * the target selects its own.  KILN_RESTORE_LATEST follows the history of lost_rfl_dir, or else the
 * one that was opened last.
 *
 * An archive never contains the end of the log.  Only with lost_rfl_dir is the result known to
 * include the last commit.  Without it, check txn_ns in the report.  report_inout may be NULL.
 *
 * Returns:
 *   KILN_EXISTS      path already holds a database.
 *   KILN_NOTFOUND    A file is missing, or the target is before the last backup or not known to be
 *                    within the log.
 *   KILN_FOREIGN     A file is not a backup, or the backups or the log belong to different
 *                    databases or histories.  It is also returned if a log already exists where the
 *                    new one would go.
 *   KILN_INVALID     An option is invalid, or the chain of backups is out of order or incomplete.
 *   KILN_CORRUPT     A backup is truncated or damaged, the log has a gap or damage before the
 *                    target, or the log is known to continue past the files given.
 *   KILN_VERSION     This library cannot read a file's format.
 *   KILN_INUSE       Another process is using the destination.
 *   KILN_CANCELED    The progress callback returned nonzero.
 *   KILN_BAD_SECRET  The secret is wrong or missing.
 */
KILN_API kiln_status kiln_restore(const char *path, const kiln_restore_options *options,
                                  kiln_restore_report *report_inout);

/*
 * Verify backups without restoring them.  The call checks every checksum and the structure of every
 * page, and that no page is missing.  It also checks the log, if the options name one.  The chain
 * may start with an incremental backup.  The parameters and errors are those of kiln_restore.
 */
KILN_API kiln_status kiln_backup_verify(const kiln_restore_options *options,
                                        kiln_restore_report *report_inout);

#ifdef __cplusplus
}
#endif

#endif
