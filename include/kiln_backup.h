/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_backup.h -- backups of a database that is in use, the archive of its log, and the restore.
 * A part of kiln.h, which is the header to include and has the conventions.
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
    uint64_t since_txn_id;   /* incremental: it holds the pages that were made after this one */
    uint64_t checkpoint_ns;  /* no commit in it is later */
    uint64_t begun_ns;       /* when the backup began */
    uint64_t database_bytes; /* of data.kdb, when it is restored */
    uint64_t used_bytes;     /* of these, the pages that a full backup holds */
    /* These two are known at the end alone, so kiln_backup_info_read gives 0. */
    uint64_t saved_bytes;    /* of the pages that it holds */
    uint64_t stream_bytes;   /* of the backup itself */
    uint64_t log_position;   /* a restore from it needs the log from here on */
    uint64_t log_history;    /* identifies the log's history at log_position; 0: not known */
} kiln_backup_info;
static inline void kiln_backup_info_init(kiln_backup_info *info) { KILN_SIZED(info); }

enum { /* kiln_backup_options.flags */
    KILN_BACKUP_NO_CHECKPOINT = 1, /* of the last checkpoint, whatever was committed since */
    KILN_BACKUP_URGENT = 2         /* it never rests for commits, and may take all of the device */
};

typedef struct kiln_backup_options {
    size_t size;
    uint32_t flags;
    /* Where it goes: one of descriptor, path and write. */
    int descriptor;     /* blocking or not; neither synced nor closed; -1: none */
    const char *path;   /* a new file; it is called PATH.partial until it is whole and durable */
    /* Takes all the bytes, which are borrowed during the call; any status but KILN_OK ends the
     * backup, and is its answer. */
    kiln_status (*write)(void *context, const void *bytes, size_t size);
    /* done, total: bytes of pages; not 0: cancel (KILN_CANCELED).  The last call of a backup that
     * succeeds has done == total, and its answer is not looked at.  May be NULL. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;      /* of both, which run on the caller's thread and may use the database */
    const kiln_backup_info *since; /* only pages that this backup lacks; NULL: a full backup */
    uint32_t compression;          /* 0: none; else the level of zlib, 1 (fast) to 9 */
    uint32_t threads;              /* that compress, up to 64; 0: four */
    uint64_t bytes_per_second;     /* read from data.kdb at most; 0: no limit */
} kiln_backup_options;
#define KILN_BACKUP_OPTIONS_INIT {.size = sizeof(kiln_backup_options), .descriptor = -1}
static inline void kiln_backup_options_init(kiln_backup_options *options)
{
    KILN_SIZED(options);
    options->descriptor = -1;
}

/*
 * Write a backup while others read and write.  It is a checkpoint, read from data.kdb past the
 * cache; each page is verified on the way, and none of them is used again until the call returns.
 * A database that is open for writing writes a checkpoint first, so the backup has every commit
 * that returned before the call.  One that is open beside its writer (KILN_SECONDARY) gives the
 * writer's last checkpoint.  info_inout may be NULL.
 * Where its reads delay the syncs of the log, in this process or in the writer's, it rests for up
 * to five sixths of the time, so that commits with KILN_FULL keep most of their rate.
 * After an error there is no file at `path`, and what a descriptor or function got lacks the end
 * mark, so that it is refused when it is read.
 * errors: KILN_INVALID, KILN_EXISTS (path), KILN_INUSE (another backup is being written there),
 * KILN_FOREIGN (the database does not descend from `since`), KILN_STATE (opened
 * read-only, and its log has commits that data.kdb lacks), KILN_CORRUPT (the database is damaged),
 * KILN_NOSPACE (of a full backup to a file without compression: before it begins), KILN_IO,
 * KILN_NOMEM, KILN_CANCELED, and those of kiln_checkpoint.
 */
KILN_API kiln_status kiln_backup(kiln_db *db, const kiln_backup_options *options,
                                 kiln_backup_info *info_inout);

/*
 * The manifest of the backup in a file.  Only its first KILN_BACKUP_MANIFEST_BYTES are read, and
 * need be there: who sends backups elsewhere keeps so much for the next incremental one.
 * errors: KILN_NOTFOUND, KILN_FOREIGN (no backup), KILN_VERSION, KILN_CORRUPT, KILN_IO, KILN_NOMEM.
 */
#define KILN_BACKUP_MANIFEST_BYTES 4160
KILN_API kiln_status kiln_backup_info_read(const char *path, kiln_backup_info *info_inout);
/* The same from the first bytes of a backup, wherever they have come from. */
KILN_API kiln_status kiln_backup_info_decode(const void *bytes, size_t size,
                                             kiln_backup_info *info_inout);

/* ---- the archive of the log ------------------------------------------------------------------ */

/*
 * A function for kiln_options.archive, whose archive_context is then the path of a directory (a
 * text that lives until kiln_close; it is looked up at each call, and made if it is missing).
 * It copies the segment there and makes the copy durable.  The copy's name has the identity of the
 * database in it, so that databases may share an archive.  No file there is ever changed.
 * If another history of the database has used the name, a checksum of the contents is added to it.
 * errors: KILN_EXISTS (the file with that checksum in its name has other bytes),
 * KILN_FOREIGN, KILN_CORRUPT (path is no segment), KILN_NOSPACE, KILN_IO, KILN_NOMEM.
 */
KILN_API kiln_status kiln_archive_to_dir(void *dir, const char *path);

/*
 * Have everything archived that is committed: the present segment is ended, a checkpoint written,
 * and the archive function has taken the segment when this returns.  A restore can then reach every
 * time and every transaction before the call.  It takes the writer's turn for a moment, so the
 * caller must have no write transaction open.
 * errors: KILN_READONLY, KILN_STATE (opened without an archive function), KILN_IO (also: that
 * function refused a segment), KILN_TIMEOUT, KILN_NOSPACE, KILN_NOMEM, KILN_FAILED.
 */
KILN_API kiln_status kiln_archive_now(kiln_db *db);

enum { /* kiln_prune_options.flags */
    KILN_PRUNE_DRY_RUN = 1 /* all is told and counted, and nothing is removed */
};

typedef struct kiln_prune_options {
    size_t size;
    uint32_t flags;
    const kiln_backup_info *backup; /* the oldest one behind which log is still to be replayed */
    /* Told of each file that is removed; not 0: cancel (KILN_CANCELED).  May be NULL. */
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
 * Remove from the archive in directory `dir` the segments of the backup's database that no restore
 * from that backup or a later one reads, the oldest first.  Its newest segment always stays, and so
 * do the segments of a history that began after the backup from an older copy of the database, and
 * each file whose header does not show it to be that database's.  The database may archive
 * there meanwhile; after an error or a crash the call is simply made again.  Only the manifest is
 * looked at, so verify the backup first.  report_inout may be NULL.
 * errors: KILN_NOTFOUND, KILN_INVALID (also: dir is the directory of a log, or the database has
 * KILN_EXTERNAL_LOG), KILN_CANCELED, KILN_READONLY, KILN_IO, KILN_NOMEM.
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
    KILN_RESTORE_DRY_RUN = 1 /* everything is read and verified, and nothing is made */
};

typedef struct kiln_restore_options {
    size_t size;
    uint32_t flags;
    uint32_t target;
    uint64_t target_value;
    /* A full backup, then incremental ones, the oldest first.  A backup whose path is NULL comes
     * from `read`, or where that is NULL from `descriptor`, which serves one of them. */
    const char *const *paths;
    size_t count;
    /* The next bytes of backup number `index`, up to buffer_size; *read_out 0: it has no more.  The
     * manifests of all are read first, then one backup after the other.  Any status but KILN_OK
     * ends the call, and is its answer. */
    kiln_status (*read)(void *context, size_t index, void *buffer, size_t buffer_size,
                        size_t *read_out);
    /* done, total: bytes of backups and log, as far as they are known; not 0: cancel.  The last
     * call of one that succeeds has done == total.  May be NULL. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;            /* of both, which run on the caller's thread */
    int descriptor;           /* -1: none */
    const char *archive_dir;  /* archived segments, in files named *.rfl; NULL: none */
    const char *lost_rfl_dir; /* the log of the lost database, which is only read; NULL: none */
    const char *rfl_dir;      /* the log of the new one, as in kiln_options; NULL: inside it */
    /* Of encrypted backups: the secret of any one of them.  The new database has that one too. */
    const struct kiln_secret *secret;
} kiln_restore_options;
#define KILN_RESTORE_OPTIONS_INIT {.size = sizeof(kiln_restore_options), .descriptor = -1}
static inline void kiln_restore_options_init(kiln_restore_options *options)
{
    KILN_SIZED(options);
    options->descriptor = -1;
}

/* It is filled in as far as it is known when the call ends, also after an error.  A time is 0 where
 * the log has none: commits have their time in it while the database archives. */
typedef struct kiln_restore_report {
    size_t size;
    uint64_t first_txn_id, first_ns; /* the earliest that can be reached: the last backup given */
    uint64_t last_txn_id, last_ns;   /* the latest, before any gap or damage in the log; a restore
                                        to a transaction looks no further than the next commit */
    uint64_t txn_id, txn_ns;         /* the last commit of the result */
    uint64_t commits, log_bytes;     /* that are replayed behind the backups to get there */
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
 * Make a database in directory `path` from backups and log.  It is a new one: it has an identity
 * and a log of its own, does not archive until it is told to, and needs a full backup of its own.
 * Numbers of collections and records stay, and those of transactions go on above txn_id.
 * The log is read to the target, and manifests, space and rights are checked, before anything is
 * made.  There is a database only when it is whole: an error leaves no more than directories, and a
 * crash leaves what the next restore or creation there takes over and kiln_remove removes.
 * An archive never has the end of the log: only with lost_rfl_dir is the latest known to be the
 * last commit that there was.  Else look at the report's txn_ns.  report_inout may be NULL.
 * Only log that descends from the last backup is replayed.  Of several such histories a target
 * selects its own; the latest is that of lost_rfl_dir, or else the one that was opened last.
 * errors: KILN_EXISTS (a database is there), KILN_NOTFOUND (a file or directory is missing; or the
 * target is before the last backup, or not known to be within the log), KILN_FOREIGN (no backup;
 * backups of different databases or histories; a log of others alone; a lost log of another
 * history; a log is where the new one is to be),
 * KILN_INVALID (also: the chain is out of order or lacks a link), KILN_CORRUPT (a backup is cut or
 * damaged; the log has a gap or damage before the target, or is known to go on behind what was
 * given), KILN_VERSION, KILN_NOSPACE, KILN_INUSE, KILN_READONLY, KILN_IO, KILN_NOMEM,
 * KILN_CANCELED, KILN_BAD_SECRET.
 */
KILN_API kiln_status kiln_restore(const char *path, const kiln_restore_options *options,
                                  kiln_restore_report *report_inout);

/*
 * A dry run without a destination, whose chain may also begin with an incremental backup: every
 * checksum, the structure of every page, that no page is missing, and the log if one is named.
 * errors: those of kiln_restore.
 */
KILN_API kiln_status kiln_backup_verify(const kiln_restore_options *options,
                                        kiln_restore_report *report_inout);

#ifdef __cplusplus
}
#endif

#endif
