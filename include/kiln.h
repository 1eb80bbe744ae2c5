/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln.h -- kiln, a transactional embedded database engine.  The only header users include.
 *
 * Conventions
 *   - Every function that can fail returns a kiln_status; KILN_OK is 0.  kiln_error_last() tells
 *     the words and the place of the last error of the calling thread.
 *   - Texts, keys and values are pointer + length; nothing needs a terminating zero unless it says
 *     so ("path", "name").
 *   - Out-parameters come last and are set to NULL/0 first.
 *   - Handles (of databases, transactions, cursors, builders) and out-parameters must not be NULL
 *     where it does not say that they may: that is a fault of the program, not a status.
 *   - Options structs begin with their own size and have an initialiser: later versions add fields
 *     at the end, older programs go on working.  A size that is not set is KILN_INVALID.
 *   - Memory: *borrowed* = yours to read until the moment stated; *owned* = yours to free as
 *     stated.
 *   - The library prints nothing, never exits, and installs no signal handlers.
 *   - Of descriptors 0 to 2 those that are closed when it opens a file become /dev/null, open for
 *     reading, so that what the program prints there lands in no database.
 *   - A call that fails (memory, room, a read that the device refuses) has changed nothing, where
 *     it is not said otherwise, its transaction goes on, and the call may be made again.  Only
 *     damage that a change meets can end a transaction: KILN_CORRUPT from then on, but for a
 *     rollback to a savepoint and the abort.
 *   - A kiln_db may be used from any thread.  A kiln_txn and its cursors may be used from any
 *     thread, but by one at a time.
 *   - Fork: an open database stays with the process that opened it.  The child has neither its lock
 *     nor its threads; there the calls that begin, commit or abort a transaction, checkpoint or
 *     close give KILN_STATE (abort: nothing) and touch nothing, and other calls must not be made.
 *     The child may exit at any time, and may open databases of its own, whatever threads of the
 *     parent were doing at the fork; their cache has its parent's limit and begins empty.  Once
 *     the parent has closed the database or died, others may open it, whatever the child still
 *     holds.
 *   - Paths are looked up once, in kiln_open.  After it the program may change its working
 *     directory, and the directories may be moved.  Once its files are removed or replaced, commits
 *     fail with KILN_FOREIGN; it never touches other files.  Descriptors 0 to 2 are never used.
 */
#ifndef KILN_H
#define KILN_H

/* clang-format off */ /* laid out by hand */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

#define KILN_VERSION_MAJOR 0
#define KILN_VERSION_MINOR 5
#define KILN_VERSION_PATCH 0

#ifndef KILN_API
#define KILN_API __attribute__((visibility("default")))
#endif

/* What the functions kiln_*_init do, which are the initialisers of C++ too.  They are compiled into
 * the program, for only that knows how large its structs are; a binding sets the size itself. */
#define KILN_SIZED(pointer) \
    (memset((pointer), 0, sizeof(*(pointer))), (pointer)->size = sizeof(*(pointer)))

/* ---- status ---------------------------------------------------------------------------------- */

typedef enum kiln_status {
    KILN_OK = 0,
    KILN_NOTFOUND = 1,     /* no such key, collection, record, or no further item */
    KILN_EXISTS = 2,       /* insert-only put of a key that is there; unique index violated */
    KILN_INVALID = 3,      /* an argument is wrong; nothing was done */
    KILN_NOMEM = 4,        /* out of memory, address space or file descriptors */
    KILN_IO = 5,           /* the operating system reported an error */
    KILN_NOSPACE = 6,      /* disk full, or a limit of the file reached */
    KILN_CORRUPT = 7,      /* bytes on disk are not what was written */
    KILN_INUSE = 8,        /* another process has the database open; see KILN_SHARED */
    KILN_FOREIGN = 9,      /* not a kiln file, or of another database */
    KILN_VERSION = 10,     /* written by a version this one cannot read */
    KILN_READONLY = 11,    /* the database or transaction is read-only */
    KILN_TIMEOUT = 12,     /* the wait for the writer lock timed out */
    KILN_TOOBIG = 13,      /* key, value or record beyond its limit */
    KILN_STATE = 14,       /* call not legal now (ended transaction, unpositioned cursor, ...) */
    KILN_FAILED = 15,      /* a write error was final: close and reopen */
    KILN_CANCELED = 16,    /* a callback asked to stop */
    KILN_UNSUPPORTED = 17, /* not supported on this system */
    KILN_TRUNCATED = 18,   /* the caller's buffer is too small; the needed size is told */
    KILN_CONSTRAINT = 19,  /* a record lacks a required field, or has a wrong type */
    KILN_WOULDBLOCK = 20,  /* a transaction of the kind KILN_READ_NOWAIT would have to wait */
    KILN_CONFLICT = 21,    /* a value is not the expected one, or a read is out of date */
    KILN_NOT_LEADER = 22,  /* a replicated database takes writes on another node: kiln_cluster.h */
    KILN_IN_DOUBT = 23,    /* a shared or replicated commit may or may not take effect */
    KILN_BAD_SECRET = 24,  /* the key or passphrase is wrong or missing: kiln_encryption.h */
    KILN_GAP = 25,         /* the changes after a position are not all available: kiln_feed.h */
    KILN_INTERNAL = 26     /* a bug of kiln has ended a statement or request, without effect */
} kiln_status;

KILN_API const char *kiln_status_text(kiln_status status); /* static, never NULL */
KILN_API const char *kiln_status_name(kiln_status status); /* static, such as "NOSPACE" */

typedef struct kiln_error {
    kiln_status status;
    int os_errno;     /* 0 when the operating system was not involved */
    const char *file; /* source place where the error was born; static */
    int line;
    const char *text; /* what happened, to what, where */
} kiln_error;

/* The words of the call that has just failed in this thread, plain answers such as KILN_NOTFOUND
 * included.  Borrowed until the thread's next call, which may change them even when it succeeds. */
KILN_API const kiln_error *kiln_error_last(void);

KILN_API const char *kiln_version(void); /* "0.5.0" */

/* ---- database -------------------------------------------------------------------------------- */

typedef struct kiln_db kiln_db;
typedef struct kiln_txn kiln_txn;
typedef struct kiln_cursor kiln_cursor;

/*
 * What a commit has promised when it returns; readers see it from then on.  They never see one
 * whose promise, or that of a commit before it, does not hold yet: a lazy commit behind a full one
 * whose sync is under way returns, and is seen, with it.
 */
typedef enum kiln_durability {
    KILN_DURABILITY_DEFAULT = 0, /* of a transaction: the database's; of a database: full */
    KILN_FULL = 1,               /* on stable storage with all earlier ones; an empty one syncs */
    KILN_OS = 2,                 /* handed to the operating system: survives the process */
    KILN_LAZY = 3                /* flushed in the background within lazy_ms */
} kiln_durability;

typedef enum kiln_log_level {
    KILN_LOG_ERROR,
    KILN_LOG_WARNING,
    KILN_LOG_INFO,
    KILN_LOG_DEBUG
} kiln_log_level;

enum { /* kiln_options.flags */
    KILN_CREATE = 1,        /* create the database when it is missing */
    KILN_EXCLUSIVE = 2,     /* with KILN_CREATE: KILN_EXISTS when it is there */
    KILN_OPEN_READONLY = 4, /* nothing is written, not even a lock file; also on read-only media.
                               The database must have been closed cleanly, or its log is replayed
                               in memory */
    KILN_NO_DIRECT_IO = 8,  /* go through the page cache */
    KILN_EXTERNAL_LOG = 16, /* no log of its own: see kiln_txn_set_applied */
    KILN_NO_ARCHIVE = 32,   /* gives up archiving that an earlier open asked for (options.archive):
                               segments that are not archived are let go */
    KILN_LOG_MOVED = 64,    /* the log was moved to rfl_dir, which the database remembers from now
                               on; it must be all of the log: an older copy would lose commits.
                               Also for a log that is refused with KILN_FOREIGN (rfl_dir), to take
                               what it has */
    KILN_WITHOUT_LOG = 128, /* the log is missing: go on with a new one (read-only: with none) if
                               the database was closed cleanly, which loses nothing; else
                               KILN_CORRUPT.  KILN_EXISTS when the log is there.  With
                               KILN_LOG_MOVED the new one begins in rfl_dir, made when it is
                               missing */
    KILN_ACCEPT_LOSS = 256, /* open a log whose end is damaged (else KILN_CORRUPT), and lose the
                               commits there.  With KILN_WITHOUT_LOG: also when the database was
                               not closed cleanly; commits since the last checkpoint are lost */
    KILN_NO_WARM = 512,     /* what was in the cache when the database was closed is not read again
                               in the background, nor is it remembered what is there now: for a
                               program that is done soon */
    KILN_NO_COMPACT = 1024, /* neither kiln_close nor an idle database compacts the file */
    KILN_REPLAY_FIRST = 2048, /* kiln_open returns when the log is replayed, however long it is */
    KILN_SECONDARY = 4096,    /* read-only, beside the open that writes: see kiln_refresh */
    KILN_MEMORY = 8192,       /* a new database in this process's memory: see kiln_open */
    KILN_NO_MONITOR = 16384,  /* no status page and no socket: see kiln_report */
    KILN_MANUAL_TASKS = 32768, /* no thread builds indexes: the program calls kiln_tasks_step */
    KILN_SHARED = 65536 /* other processes may have it open too: see kiln_open */
};

struct kiln_event;  /* kiln_monitor.h */
struct kiln_secret; /* kiln_encryption.h */

typedef struct kiln_options {
    size_t size;                /* sizeof(kiln_options): set by the initialiser.  Of each options
                                   struct: one of an earlier header is filled up with defaults, one
                                   of a later header must be zero behind what this version knows
                                   (KILN_INVALID) */
    uint32_t flags;
    uint32_t page_bytes;        /* 4096..65536, a power of two; at creation only; 0: default */
    uint64_t cache_bytes;       /* the cache that it asks for (kiln_cache_limit); 0: default */
    kiln_durability durability; /* of commits that do not say otherwise */
    uint32_t lazy_ms;           /* bound of KILN_LAZY; default 100 */
    const char *rfl_dir;        /* where the roll-forward log of a new database lives; NULL:
                                   <path>/rfl.  The database remembers it: later opens need not say
                                   it, and another one is KILN_INVALID.  A copy of the database
                                   names the same log: KILN_INUSE while the other one is open, and
                                   KILN_FOREIGN when the other one has been written since
                                   this one was (KILN_LOG_MOVED, KILN_WITHOUT_LOG) */
    uint32_t rfl_segment_bytes; /* at least 2 MiB; a log begins with smaller ones.  By default they
                                   follow the size of the database, up to 64 MiB */
    uint64_t rfl_bytes_max;     /* a checkpoint starts when the log since the last one is this long;
                                   default 1 GiB, or less for a small database */
    uint64_t dirty_bytes_max;   /* ... or this much of the cache is dirty; default half the limit to
                                   three quarters, and writing only large values may do instead */
    uint32_t checkpoint_ms;     /* ... or this long after the first change; default 60000;
                                   0xffffffff: never.  With KILN_SECONDARY: how often it looks for
                                   a later checkpoint; default 250 */
    uint32_t io_depth;          /* I/O buffers under way; default 64 */
    uint32_t txn_timeout_ms;    /* default wait for the writer lock; default 0xffffffff: forever */
    /* Messages; may be NULL.  Called from any thread, with locks of kiln held: must not call kiln,
     * nor wait for a lock that is held around a call of kiln. */
    void (*log)(void *context, kiln_log_level level, const char *text);
    void *log_context;
    kiln_log_level log_level;
    /* Progress of recovery while kiln_open runs; return not 0 to cancel (KILN_CANCELED).  May use
     * other databases; this one is KILN_INUSE. */
    int (*progress)(void *context, uint64_t bytes_done, uint64_t bytes_total);
    void *progress_context;
    /*
     * Called for each full log segment that is no longer needed, oldest first: copy, link or move
     * it to where it is to stay, make that durable, return KILN_OK.  Any other status keeps the
     * segment; it is offered again after a later checkpoint, and so may one be that was taken just
     * before a crash.  The database remembers that it was asked to: opened without this function
     * it keeps all segments, until it is opened with one, or with KILN_NO_ARCHIVE.
     * kiln_archive_to_dir is such a function.
     * Called from any thread, in kiln_close too: there transactions, checkpoint, check and close of
     * this database are KILN_STATE.
     */
    kiln_status (*archive)(void *context, const char *path);
    void *archive_context;
    /*
     * Checkpoints start so that the open after a crash replays the log in about this time, by
     * kiln's estimate (kiln_stat.recovery_estimate_ns).  It is an aim: no writer is held up for it,
     * and a single transaction may take longer.  A short time is dear where changes are scattered
     * over many pages, for each checkpoint writes all of those.
     * 0: unless rfl_bytes_max is set, a checkpoint starts when the first get would wait a second or
     * the first change four (kiln_open), but not while it would write more than four times the
     * bytes of that log, not counting leaves that were read ahead for writers in key order.
     * UINT64_MAX: no aim.
     */
    uint64_t recovery_ms;
    uint64_t memory_bytes_max; /* KILN_MEMORY: of its pages; 4 MiB at least, of which 512 pages are
                                  kept for deletes; default: half of the machine's memory */
    /* While others have the database open, kiln_open tries again for so long before it answers
     * KILN_INUSE; 0xffffffff: forever.  Opens that wait are served in order of arrival;
     * an open with 0 does not queue, and may overtake them. */
    uint32_t wait_ms;
    /* Events, and the thresholds of three of them (0: never told): see kiln_event_kind.  `event`
     * may be NULL; it is bound by the same rules as `log`. */
    uint32_t slow_txn_ms;
    uint64_t reader_age_ms;
    uint64_t space_low_bytes;
    void (*event)(void *context, const struct kiln_event *event);
    void *event_context;
    /* The most threads that merge layers (kiln_settle), up to KILN_MERGE_THREADS_MAX.  They start
     * on demand.  Default: the processors that the process may use, at most 16. */
    uint64_t merge_threads;
    /* A new database is encrypted with it, and an encrypted one needs it.  For a database that is
     * not encrypted it must be NULL.  KILN_MEMORY ignores it, except for temporary files. */
    const struct kiln_secret *secret;
} kiln_options;

#define KILN_MERGE_THREADS_MAX 64

#define KILN_OPTIONS_INIT {.size = sizeof(kiln_options)}
static inline void kiln_options_init(kiln_options *options) { KILN_SIZED(options); }

/*
 * Open the database in directory `path`; recovery is part of opening.  options may be NULL.
 *
 * After a crash the log is read, verified and replayed.  Where it has 8 MiB or more, the replay
 * goes on in a thread behind the open.  Every transaction sees all that was committed all the same:
 * - These calls do not wait for the replay: the begin, renewal and end of transactions,
 *   kiln_coll_open unless it makes one, kiln_get, kiln_get_many, kiln_value_size, kiln_value_read,
 *   kiln_hold, kiln_release, kiln_stat_get.  Gets are served two at a time meanwhile, and each
 *   costs about a read of the device.
 * - A get waits before any error but that of an absent key; when the values that its transaction
 *   has got, with 32 bytes for each, come to 4 MiB, or one to a sixteenth of the cache; for more
 *   than 1,024 keys in a call; for a piece beyond the first 4 MiB of a value in the log; for a
 *   large value of which the log has only a change; and when more than 16 ranges of the collection
 *   were deleted since the key was put.  kiln_coll_open waits when the log renames a collection.
 *   A get also waits in a compressed collection, and when the log turns compression on or off.
 * - All others wait for it, with no timeout (KILN_STALL_REPLAY): changes, cursors, counts, records,
 *   kiln_txn_id, kiln_close.  Once a transaction has made such a call, the replay is done.
 * - If the replay fails, they and all later begins and gets return KILN_CORRUPT or KILN_FAILED with
 *   its words (kiln_txn_id: 0).  Close the database; nothing that was committed is lost by that.
 * The open replays by itself, and has the replay's errors, with KILN_REPLAY_FIRST,
 * KILN_OPEN_READONLY or options.progress; where the disk has less free than four times the log; and
 * where the log has more operations than 1 in 256 bytes of the cache limit (1 to 16 million).
 *
 * With KILN_MEMORY each open makes a database of its own that touches no file and is gone with its
 * close; `path` is its name in messages and may be NULL.  It has no log, so commits wait for
 * nothing, whatever their durability.  Its pages are in the cache like any others; those that the
 * cache cleans or evicts go to memory beside it.  Beyond options.memory_bytes_max changes are
 * KILN_NOSPACE, as on a full disk.  All else works as with any database.
 *
 * With KILN_SHARED any number of processes of one host read and write the database.  Each sees
 * every commit that has returned in another, and any of them may exit or be killed at any time.
 * Without the flag, the open returns KILN_INUSE if another process is writing the files.  Add
 * KILN_OPEN_READONLY for a process that only reads; it needs only read permission.  Open the
 * database after a fork, not before.  docs/reference/sharing.md has the details.
 *
 * A database of data format 1 is converted: permanently by an open for writing, which needs space
 * for a second copy, and in memory by KILN_OPEN_READONLY.  KILN_SECONDARY returns KILN_VERSION.
 *
 * After a clean close, the open usually leaves its syncs to the first write, which then has their
 * errors.  It does them itself if the database has an archive or guests, or its header must change.
 *
 * A missing log is KILN_CORRUPT, never a new one in silence: see KILN_WITHOUT_LOG.
 * errors: KILN_NOTFOUND (missing and no KILN_CREATE), KILN_INUSE, KILN_FOREIGN, KILN_VERSION,
 * KILN_CORRUPT, KILN_IO, KILN_NOSPACE, KILN_NOMEM, KILN_CANCELED, KILN_INVALID, KILN_EXISTS
 * (KILN_EXCLUSIVE; or a kiln_remove was interrupted there, and must end first), KILN_BAD_SECRET.
 */
KILN_API kiln_status kiln_open(const char *path, const kiln_options *options, kiln_db **db_out);

/*
 * Checkpoint, then close.  Every transaction must have ended, a commit, kiln_check, kiln_warm,
 * kiln_compact and kiln_checkpoint returned (KILN_STATE otherwise, the database stays open), and no
 * other call may be under way.  The handle is gone after any other status; an error means that the
 * last checkpoint was not written: what was committed is in the log and is recovered by the next
 * open.
 * The files are left in proportion to what is in use: below 256 KiB together for an empty database;
 * a log of up to 8 MiB or a quarter of the data, and two or three segments at most, unless it is
 * archived.  (While it is open, a database of one key takes about 1 MiB.)
 * When at least half of data.kdb is free, and that is 1 MiB or more, it is compacted as by
 * kiln_compact, unless KILN_NO_COMPACT.  At most 1 GiB is searched, and about
 * 128 MiB are moved; a later close continues.  After merges it may move twice this database's
 * part of the cache, from 512 MiB to 2 GiB, and search twice that.  It does so if that can shrink
 * the file by a sixteenth, and the merges of this open wrote at least as much as it would free.
 * After heavy random writes it may also fill the leaves and move up to 1 GiB; kiln(3) says when.
 * Only a failed write or sync in this is an error of the close.
 */
KILN_API kiln_status kiln_close(kiln_db *db);

/*
 * Remove the database in directory `path`, also a damaged one: data.kdb, what kiln has beside it,
 * and its log.  A log that does not lie in `path` itself (a link or a mount leads elsewhere) goes
 * only when rfl_dir names its directory, for a copy of the database has the same; else it stays,
 * which `log` is told, and so does one that a copy of the database has used last.  What is another
 * database's, and every other file, stays wherever it is, and so do the directories.  After an
 * error all is there, or no database is any more, and the next call removes the rest; until then
 * none can be made there.  options may be NULL; of them count `log`, rfl_dir, and of the flags:
 *   KILN_CREATE           another is to be made there next, with its log in rfl_dir as for
 *                         kiln_open: KILN_FOREIGN, and nothing is removed, when a log is there
 *                         that stays
 *   KILN_OPEN_READONLY    nothing is removed: could it be, as far as locks and names tell?
 * errors: KILN_NOTFOUND (there is none), KILN_INUSE (somebody has it open), KILN_FOREIGN (data.kdb
 * is not kiln's), KILN_VERSION (nor this version's), KILN_IO, KILN_NOMEM.
 */
KILN_API kiln_status kiln_remove(const char *path, const kiln_options *options);

/* Write a checkpoint of what is committed now and wait for it.  A shortage of memory, or a page
 * that must be read first and cannot be, is an error of this call alone: the next may succeed. */
KILN_API kiln_status kiln_checkpoint(kiln_db *db);

/*
 * Secondaries.  A database that is opened with KILN_SECONDARY is read-only, keeps nobody out and is
 * kept out by nobody: any number of them, in any processes of the machine, read while another open
 * writes, closes, crashes and comes back.  They need the right to read data.kdb and no other.
 *
 * A secondary does not read the log.  Its transactions see the writer's last checkpoint as of the
 * open or the last refresh, so they lack what was committed since: up to the writer's
 * checkpoint_ms of commits, or, behind a crash, those that wait for the next open for writing.
 * A thread refreshes every checkpoint_ms of the secondary's own options; kiln_refresh does it now,
 * and transactions that begin or are renewed behind it see what every kiln_checkpoint before it has
 * written.  What has not changed stays in the cache.
 *
 * The writer keeps the pages of each checkpoint that a secondary has, as it does for its own
 * readers.  They are used again when the secondary has refreshed with no transaction left on that
 * checkpoint, has closed or has died, and the writer has begun another checkpoint.  A writer that
 * opens meanwhile keeps the same pages, or all free ones if the secondary cannot read "lock".
 * Where the file system has no byte-range locks, or makes kiln's lock one of them (NFS), the open
 * is KILN_UNSUPPORTED or KILN_INUSE.  On NFS a secondary works with a writer that has KILN_SHARED.
 *
 * For other databases kiln_refresh does nothing.
 * errors, with which it stays where it was: KILN_NOMEM, KILN_IO, KILN_CORRUPT; KILN_TIMEOUT (a
 * thousand checkpoints in a row were written faster than they could be read); KILN_FOREIGN (the
 * database was removed, or another one is now at its path: close the secondary and open it again).
 */
KILN_API kiln_status kiln_refresh(kiln_db *db);

/* The directory of the roll-forward log, as a path from where kiln_open was called: a copy of the
 * database needs it too.  NULL with KILN_EXTERNAL_LOG or KILN_SECONDARY.  Borrowed until
 * kiln_close. */
KILN_API const char *kiln_rfl_dir(const kiln_db *db);

/*
 * The databases of a process share one cache.  Its limit is the largest kiln_options.cache_bytes of
 * those that are open, where 0 counts as the default.  That is a quarter of the smallest of the
 * machine's memory, the cgroup limits, RLIMIT_AS and RLIMIT_DATA.  An open with 0 inherits the
 * cache_bytes of the process's other opens of its directory, if there are any.
 *
 * This call replaces the default, and the cache_bytes of every open database.  So it is for the
 * program, and a library uses cache_bytes.  The cache shrinks as fast as pages can be cleaned.
 * Pages that are borrowed, or dirty in an open transaction, stay above the limit and fail no read.
 *
 * At least 4 MiB (KILN_INVALID), and to open a database 96 of its pages.  Count about 24 pages for
 * each transaction that writes.
 */
KILN_API kiln_status kiln_cache_limit(uint64_t bytes);

/*
 * Read the database into the cache, in the order of the file: up to `bytes`, or, with 0, as much as
 * there is free memory for.  First comes what was in the cache before the database was opened, then
 * the upper levels of the trees, then the rest; large values are left out.  Nothing is evicted: an
 * eighth of the cache stays free.  Returns when it is done; others use the database meanwhile.
 * progress may be NULL; done, total: bytes; not 0: cancel (KILN_CANCELED; what was read stays).  It
 * may do all that those of kiln_check may.  The last call has done == total, unless memory was not
 * enough.
 * errors: KILN_IO, KILN_CORRUPT (a page could not be read; others may be missing, too), KILN_NOMEM.
 */
KILN_API kiln_status kiln_warm(kiln_db *db, uint64_t bytes,
                               int (*progress)(void *context, uint64_t done, uint64_t total),
                               void *context);

/*
 * Merge the layers of every collection, so that each is a single tree again.
 *
 * A collection gets layers while it takes scattered writes beyond the cache.  They are merged in
 * the background, and settle once reads have lost what that costs.  This call does it now, for the
 * commits made so far.  Others may read and write meanwhile; the caller must have no write
 * transaction open.  The contents do not change, and a crash loses nothing.
 *
 * progress may be NULL.  It gets approximate bytes, and returns nonzero to cancel.
 * errors: KILN_READONLY, KILN_CANCELED, KILN_TIMEOUT (options.txn_timeout_ms), KILN_NOMEM,
 * KILN_NOSPACE, KILN_IO, KILN_CORRUPT, KILN_FAILED.  What was merged before an error stays merged.
 */
KILN_API kiln_status kiln_settle(kiln_db *db,
                                 int (*progress)(void *context, uint64_t done, uint64_t total),
                                 void *context);

/*
 * Give the free space of data.kdb back to the file system: all leaves are read and sparse ones are
 * filled, what lies at the end of the file is moved to the front, checkpoints are written, and the
 * file is cut.  Contents do not change, nothing is logged, and a crash at any moment loses nothing.
 * Returns when it is done; others read and write meanwhile.  It works in write transactions of
 * a megabyte at most, and of about sixteen pages while another writer waits, so the caller must
 * have none open; a large value is moved in one, whatever its size.
 * While others commit it works for about a fifth of the time.  It first frees the pages that large
 * deletes and drops have left to the background (kiln_delete_range).
 * Readers and secondaries get a second to go on to the newer state.  What they still see stays, as
 * do the gaps between large values on a full disk.  The file is truncated after those pages, and
 * the call returns KILN_OK.  The next write makes the file grow ahead of its pages again.
 * progress may be NULL; done, total: bytes in use, about; not 0: cancel (KILN_CANCELED).  It may do
 * all that those of kiln_check may.  The last call has done == total.  After an error what was
 * moved stays so, and the next call goes on.
 * errors: KILN_READONLY, KILN_STATE (another is under way), KILN_TIMEOUT (options.txn_timeout_ms),
 * KILN_NOMEM, KILN_NOSPACE, KILN_IO, KILN_CORRUPT, KILN_FAILED.
 */
KILN_API kiln_status kiln_compact(kiln_db *db,
                                  int (*progress)(void *context, uint64_t done, uint64_t total),
                                  void *context);

/*
 * Compact as kiln_compact does, and erase deleted data from all files of the database.
 *
 * After KILN_OK no file holds a key, value or name that was deleted, replaced or rolled back before
 * the call, and a crash does not bring one back.  Backups, archived log segments and blocks that
 * the file system or the device has released are out of reach (docs/reference/erasing.md).
 * It finishes the tasks that free dropped data, and compresses values again with new dictionaries.
 * Others read and write meanwhile, so the caller must have no transaction open.  After an error or
 * a crash the contents are intact, but deleted data may remain: call it again.
 * `progress` is as for kiln_compact.
 *
 * Returns:
 *   KILN_STATE        a reader, secondary or backup still has an older snapshot after 5 seconds
 *                     (15 if there are guests); a compaction is running; or the log is kept for an
 *                     archive, and this open has no archive callback
 *   KILN_UNSUPPORTED  the database is a replica, or has KILN_EXTERNAL_LOG
 *   the errors of kiln_compact and kiln_tasks_wait
 */
KILN_API kiln_status kiln_erase(kiln_db *db,
                                int (*progress)(void *context, uint64_t done, uint64_t total),
                                void *context);

/* ---- transactions ---------------------------------------------------------------------------- */

/*
 * KILN_READ_NOWAIT is a reader for the thread of an event loop: it never reads from the device and
 * never waits for it, for memory or for the replay of the log.  Its begin and each of its calls may
 * answer KILN_WOULDBLOCK instead, which changes nothing: a cursor that steps stays where it was.
 * But kiln_get_many may have called its function for some of the keys by then.  Nothing is fetched
 * because of it, so repeat the work in a KILN_READ on another thread.  It cannot be renewed
 * (KILN_STATE).  KILN_READ_STALE is KILN_READ, but on a replica (kiln_cluster.h) it may lag.
 *
 * KILN_CONCURRENT is a writer that runs concurrently with all others.  It reads the snapshot of its
 * begin, with its own writes, and keeps those private.  Only its commit takes the writer lock, to
 * check its reads and apply its writes.  It is serializable.
 * - Conflicts.  The commit returns KILN_CONFLICT, and stores nothing, if one of its reads would now
 *   have another result.  Run the transaction again, and after several conflicts as KILN_WRITE.
 *   A transaction that wrote nothing has no conflict, and takes no lock.
 * - Reads.  These are gets, also of absent keys, the ranges that cursors have passed over, counts,
 *   and the names of collections.  kiln_delete, kiln_delete_many, KILN_PUT_INSERT, KILN_PUT_UPDATE
 *   and the changes of a value read their key.  A savepoint's rollback forgets no read.
 *   kiln_range_estimate and kiln_range_split describe the snapshot, and are not checked.
 * - Blind writes read nothing: KILN_PUT_REPLACE, kiln_value_write, kiln_delete_blind,
 *   kiln_coll_clear, and kiln_delete_range without a count.  The last commit wins.  If their
 *   collection has been dropped, the commit returns KILN_NOTFOUND.
 * - It works on the keys of existing collections.  Records, indexes, queries, SQL, bulk builders,
 *   and creating, renaming, configuring or dropping a collection return KILN_UNSUPPORTED.
 * - Memory.  Values above 1 MiB, and those beyond the first 16 MiB, go to a temporary file, which
 *   is encrypted if the database is.  Each key that is read or written takes about 100 bytes more
 *   than its size.  Beyond 64 MiB in all, calls and the commit return KILN_TOOBIG.
 * - Values are borrowed as in KILN_WRITE.  kiln_txn_id is that of the snapshot.
 */
enum {
    KILN_READ = 0,
    KILN_WRITE = 1,
    KILN_READ_NOWAIT = 2,
    KILN_READ_STALE = 3,
    KILN_CONCURRENT = 4
};
/* After so many conflicts in a row, the bindings run a function under the writer lock instead. */
#define KILN_CONFLICTS_MAX 3

typedef struct kiln_txn_options {
    size_t size;
    uint32_t kind;              /* one of the above */
    kiln_durability durability; /* of this commit */
    uint32_t timeout_ms;        /* wait for the writer lock, with KILN_CONCURRENT at the commit;
                                   0xffffffff: the database's; 0: do not wait */
} kiln_txn_options;
#define KILN_TXN_OPTIONS_INIT {.size = sizeof(kiln_txn_options), .timeout_ms = 0xffffffffu}
static inline void kiln_txn_options_init(kiln_txn_options *options)
{
    KILN_SIZED(options);
    options->timeout_ms = 0xffffffffu;
}

/*
 * Begin a transaction.  Readers: any number, they see the newest commit and keep seeing it.  They
 * never take the writer lock, only brief mutexes.
 * KILN_WRITE: one at a time, and those that wait are served in order of arrival.  Among short
 * transactions, a running thread may go ahead of a waiter during the first millisecond of its wait,
 * and for half a millisecond more for each waiter before it.
 * errors: KILN_TIMEOUT, KILN_READONLY, KILN_FAILED, KILN_NOMEM, KILN_WOULDBLOCK.
 */
KILN_API kiln_status kiln_txn_begin(kiln_db *db, uint32_t kind, kiln_txn **txn_out);
KILN_API kiln_status kiln_txn_begin_with(kiln_db *db, const kiln_txn_options *options,
                                         kiln_txn **txn_out);

/*
 * Commit; returns when the promise of its durability holds.  The transaction is gone whatever the
 * status; its cursors are only to be closed.  KILN_FAILED: the log could not be written or synced,
 * and the outcome is known only after reopening.  KILN_IN_DOUBT: another process or node has the
 * commit, and it may still take effect.  Any other error means that nothing was committed,
 * KILN_IO too (a page could not be read, say): the next transaction may succeed.
 * It stays only where kiln_txn_abort would leave it too: inside a function that a call of this very
 * transaction calls (see "functions of the program"), and in the child of a fork.  There the commit
 * is KILN_STATE and does nothing.  So the place of the call tells, never the status: anywhere else
 * KILN_STATE (a bulk builder is at work) has ended the transaction like every other error.
 * A write transaction begins with the newest commit, which may still be waiting for its promise;
 * one that changes nothing returns when the promises of what it has read hold.
 * KILN_CONCURRENT also returns KILN_CONFLICT, and the errors of a writer's begin and of its puts.
 */
KILN_API kiln_status kiln_txn_commit(kiln_txn *txn);

/* Stands for a commit of kiln_txn_commit_async.  Only the library allocates one. */
typedef struct kiln_receipt {
    uint64_t term, sequence; /* on a replica, the commit's kiln_token (kiln_cluster.h); else 0 */
} kiln_receipt;

/*
 * Commit, but return once the writer lock is released.  The receipt gives the result later.
 *
 * One background thread finishes all such commits of a database, in the order of the calls, whether
 * the program waits or not.  They share syncs.  The next KILN_WRITE transaction sees the commit at
 * once.  Readers see it only when it has its durability, and at the latest when the receipt returns
 * KILN_OK.  A crash before that may lose it, together with all later commits.
 * The call waits while the unfinished commits have about 64 MiB of changed pages.  kiln_close
 * finishes them all.
 *
 * The transaction is gone as after kiln_txn_commit.  The caller owns the receipt, which stays valid
 * after kiln_close: free it with kiln_receipt_free.
 * errors, with which there is no receipt: those of kiln_txn_commit, such as KILN_NOSPACE.
 */
KILN_API kiln_status kiln_txn_commit_async(kiln_txn *txn, kiln_receipt **receipt_out);
/*
 * Get the result of a commit.  Any number of threads may call this, any number of times, also
 * during kiln_close.  timeout_ms 0: only check; 0xffffffff: forever.
 *
 * Returns:
 *   KILN_OK          the commit has its durability, and readers see it
 *   KILN_WOULDBLOCK  there is no result yet; the commit continues
 *   KILN_STATE       the caller is the child of a fork
 *   any other        what kiln_txn_commit would have returned: KILN_FAILED after a failed sync,
 *                    KILN_IN_DOUBT, or the reason why an owner or a leader has rejected the commit
 */
KILN_API kiln_status kiln_receipt_wait(kiln_receipt *receipt, uint32_t timeout_ms);
/* The commit continues if it has no result yet.  NULL is fine. */
KILN_API void kiln_receipt_free(kiln_receipt *receipt);
/*
 * Get a socket for an event loop, which serves all receipts of the database.  The caller closes it.
 *
 * It becomes readable when a receipt for which kiln_receipt_wait has returned KILN_WOULDBLOCK gets
 * its result.  Read and discard the bytes, and then check the receipts from the oldest on, until
 * one returns KILN_WOULDBLOCK.  After kiln_close a read returns 0.
 * errors: KILN_NOMEM, KILN_STATE (in the child of a fork).
 */
KILN_API kiln_status kiln_receipt_descriptor(kiln_db *db, int *descriptor_out);

/*
 * The last call that failed on this transaction or its cursors; or on this database, which includes
 * the beginning and the commit of its transactions.  For languages whose tasks move between
 * threads: there kiln_error_last may be another task's.  Borrowed until the calling thread asks
 * again (and kiln_txn_error until the transaction's next failing call or its end).
 */
KILN_API const kiln_error *kiln_txn_error(const kiln_txn *txn);
KILN_API const kiln_error *kiln_db_error(kiln_db *db);
/*
 * Functions of the program.  A function that a call of a transaction calls (each of kiln_get_many,
 * read of kiln_value_write, merge of kiln_merge) may read that transaction: gets, cursors, holds,
 * records.  Every other call of it is KILN_STATE and changes nothing: puts and deletes, collections
 * that are made, dropped or cleared, definitions, changes of records, reads of an index whose
 * changes are gathered, bulk builders (also their end and abort), savepoints and what ends them,
 * kiln_txn_set_applied, kiln_txn_renew, kiln_txn_commit (the transaction goes on); kiln_txn_abort
 * does nothing.
 * Other transactions and other databases may be used, as anywhere.  In the functions of kiln_check
 * everything may, but kiln_close is KILN_STATE.  See kiln_options for `log`, `progress`, `archive`.
 */

/* Drop all changes.  Never fails; NULL is fine. */
KILN_API void kiln_txn_abort(kiln_txn *txn);
/*
 * Abort, and then wait until the commits that a writer has read are confirmed: it may have begun
 * with one that can still fail.  Use it if the program acts on those reads.  A change that the data
 * refuses (KILN_EXISTS, KILN_NOTFOUND, KILN_CONFLICT, ...) waits in the same way by itself.
 * Any error means that the reads may be wrong: repeat the transaction.  NULL is fine.
 * errors: KILN_FAILED, KILN_TIMEOUT, KILN_NOT_LEADER, and the reason why that commit was rejected.
 */
KILN_API kiln_status kiln_txn_rollback(kiln_txn *txn);
/* Move a read transaction to the newest commit (cheaper than begin and abort, and next to nothing
 * while there is no newer one); its cursors go on from where they were, and what they have lent is
 * gone.  errors: KILN_STATE (a writer, KILN_READ_NOWAIT); with KILN_SHARED or on a replica also
 * those of a begin, after which it keeps its snapshot. */
KILN_API kiln_status kiln_txn_renew(kiln_txn *txn);
/*
 * Begin another read transaction on the snapshot of `txn`, so that threads can read it in parallel.
 *
 * The clone has the same kind and kiln_txn_id, and no cursors.  Either may be used, renewed,
 * cloned and ended without regard to the other.  The call uses `txn`, so no other thread may.
 * errors: KILN_STATE (`txn` is not a reader; the child of a fork), KILN_NOMEM.
 */
KILN_API kiln_status kiln_txn_clone(kiln_txn *txn, kiln_txn **clone_out);
/* A number that grows with every commit; of the snapshot that a read transaction reads.  That of a
 * write transaction is higher, and may grow until its commit.  A recovery gives its result a number
 * above those of all commits, which may be another one each time. */
KILN_API uint64_t kiln_txn_id(const kiln_txn *txn);

/*
 * Wait until the database has changed since the read transaction whose kiln_txn_id was `seen_id`.
 * The commit may come from any thread, process or replica; a secondary changes when it refreshes.
 * Merges and compactions are not changes, but a return does not prove that any key differs.  An id
 * above the newest means the newest.  timeout_ms 0: only check; 0xffffffff: forever.  While a
 * thread waits, kiln_close returns KILN_STATE.
 *
 * If descriptor_out is not NULL, the call does not wait.  It returns a descriptor that becomes
 * readable for poll(2) at that change, or when the database fails or is closed, and stays so.  It
 * has no data.  The caller closes it, at any time, and gets a new one for the next change.
 * errors: KILN_TIMEOUT, KILN_CANCELED, KILN_NOMEM, KILN_FAILED, and those of a read's begin.
 */
KILN_API kiln_status kiln_commit_wait(kiln_db *db, uint64_t seen_id, uint32_t timeout_ms,
                                      int *descriptor_out);

/*
 * Savepoints: nested transactions inside a write transaction, up to 524,288 deep (KILN_TOOBIG), as
 * many as one likes one after the other.  release keeps, rollback drops what was done since the
 * matching savepoint.  Cursors go on from their keys behind a rollback, as behind any change.  A
 * savepoint that fails is not set, and nothing has changed; release and rollback need no memory and
 * no I/O, and fail only with KILN_STATE and KILN_READONLY.  While one is open it costs the pages
 * that are changed under it, copied: 12 KiB for a put with pages of 4 KiB, until the transaction
 * ends.  A released savepoint costs nothing: not
 * even pages of the file.
 */
KILN_API kiln_status kiln_savepoint(kiln_txn *txn);
KILN_API kiln_status kiln_savepoint_release(kiln_txn *txn);
KILN_API kiln_status kiln_savepoint_rollback(kiln_txn *txn);

/* KILN_EXTERNAL_LOG: the owner's log position that this transaction brings the database to, stored
 * atomically with it; must not go down.  Where the database keeps its own log, set_applied is
 * KILN_STATE and applied gives 0. */
KILN_API kiln_status kiln_txn_set_applied(kiln_txn *txn, uint64_t index);
KILN_API kiln_status kiln_txn_applied(kiln_txn *txn, uint64_t *index_out);

/* ---- collections: named ordered trees of byte strings ---------------------------------------- */

#define KILN_KEY_MAX 1024            /* bytes, at least one; also for the smallest page */
#define KILN_VALUE_MAX 4294967295u   /* bytes */
#define KILN_COLLECTION_NAME_MAX 255 /* bytes, any but 0, at least one; the first is not 01 */

/*
 * Identifies a collection inside its database.  A number is given once: whatever becomes of the
 * collection, dropped, rolled back or aborted, no other one gets it, and calls with it are
 * KILN_NOTFOUND.  One exception: numbers that only aborted transactions took are forgotten when the
 * process is killed before the next checkpoint (kiln_close writes one).
 * So KILN_NOTFOUND of a get, a delete or a cursor's move also comes of a collection that is gone.
 * kiln_cursor_open and kiln_coll_count tell which it was: they return KILN_NOTFOUND only for
 * one that is gone.  There is no need to ask about a collection that this transaction has opened or
 * counted, unless it has dropped one, rolled back or been renewed since.
 * Records and indexes are kept in collections without a name for programs: whoever has the number
 * of one can read it, and every change by the calls below is KILN_INVALID.
 */
typedef uint32_t kiln_coll;

enum { KILN_COLL_CREATE = 1, KILN_COLL_EXCLUSIVE = 2 };

/* Find (or, in a write transaction with KILN_COLL_CREATE, make) a collection.  The identifier stays
 * valid in every transaction that can see the collection. */
KILN_API kiln_status kiln_coll_open(kiln_txn *txn, const char *name, uint32_t flags,
                                    kiln_coll *coll_out);
KILN_API kiln_status kiln_coll_drop(kiln_txn *txn, kiln_coll coll);
/* Remove every key.  This and a drop free many pages in the background, as kiln_delete_range. */
KILN_API kiln_status kiln_coll_clear(kiln_txn *txn, kiln_coll coll);
/*
 * The collections one after the other, in the order of their numbers: the first whose number is
 * above `after` (0 at the beginning, then what the last call gave), its name into buffer, with a
 * zero byte.  coll_out may be NULL.  Collections may be made and dropped meanwhile.
 * errors: KILN_NOTFOUND (there are no more), KILN_TRUNCATED.
 */
KILN_API kiln_status kiln_coll_next(kiln_txn *txn, kiln_coll after, char *buffer,
                                    size_t buffer_size, kiln_coll *coll_out);
/* The same by place, n = 0, 1, 2 ...: asked for in this order each answer takes the same time;
 * otherwise, or when the collections have changed, it counts from the first. */
KILN_API kiln_status kiln_coll_name(kiln_txn *txn, uint64_t n, char *buffer, size_t buffer_size,
                                    kiln_coll *coll_out);

typedef struct kiln_slice {
    const void *data;
    size_t size;
} kiln_slice;

enum { /* flags of puts */
    KILN_PUT_REPLACE = 0,
    KILN_PUT_INSERT = 1, /* KILN_EXISTS when the key is there */
    KILN_PUT_UPDATE = 2  /* KILN_NOTFOUND when it is not */
};

/*
 * The value of a key.  *value_out is borrowed.  A value of more than KILN_LENT_VALUE_MAX bytes
 * gives KILN_TOOBIG: read it with kiln_value_read.  Below, a value is
 * *large* when it and its key together exceed 1,024 bytes and a quarter of a page, and the value 22
 * bytes, else *small*.
 *
 * In a write transaction it is valid until the next call on the transaction or its end, and never
 * past a write to the same collection.  That next call may have it as its key, value or name, also
 * among those of a batch, and so may one have what cursors lend; but a function that the call calls
 * must not look at it.
 * In a read transaction it is valid until the transaction ends or is renewed, or until it is given
 * back, the oldest first, by a later kiln_get or kiln_hold.  The last small value and the last
 * large one stay in any case until the next of their kind is asked for.  What the last
 * KILN_LENT_MAX gets of small values and KILN_LENT_LARGE_MAX of large ones got stays, the large
 * ones up to KILN_LENT_BYTES_MAX together beside the last, as long as all readers of the process
 * together have not used up an eighth of the cache limit (kiln_cache_limit), or 2 GiB, with what is
 * borrowed and held; after that it takes up to KILN_LENT_MAX gets until more than the last stay
 * again.
 *
 * kiln_hold keeps a value that a read transaction has lent (kiln_get, kiln_get_many inside its
 * callback, the value of a cursor) until kiln_release with the same arguments, once for each hold,
 * or until the transaction ends or is renewed.  Each value that is held counts to the eighth, by
 * whole pages; a part of it may be held too.  When that is used up, what the transaction has lent
 * beside is given back for it, the last small value and the last large one excepted; KILN_NOMEM
 * when that does not do, memory is short, or one page is held and looked at 262,144 times:
 * nothing is held and nothing given back.  KILN_INVALID: it lies in no pages that are lent, or is
 * not held.  KILN_STATE: in a write transaction, where values are to be copied.  An empty value
 * needs neither call.  What is held when kiln_cache_limit lowers the limit stays.
 */
#define KILN_LENT_MAX 64
#define KILN_LENT_LARGE_MAX 16
#define KILN_LENT_BYTES_MAX 4194304
#define KILN_LENT_VALUE_MAX 16711680
KILN_API kiln_status kiln_get(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                              kiln_slice *value_out);
KILN_API kiln_status kiln_hold(kiln_txn *txn, const void *value, size_t value_size);
KILN_API kiln_status kiln_release(kiln_txn *txn, const void *value, size_t value_size);
/* In a collection larger than the cache, puts that replace may be applied together, later in the
 * transaction: before anything else is done with the collection, and at the latest by the commit.
 * An error that one meets then (KILN_IO, KILN_CORRUPT, KILN_NOMEM) is that of the call that applies
 * it, and after it none of them is lost.
 * Puts and deletes that go through a collection in order, up or down, also across transactions,
 * have its leaves read ahead, up to a sixteenth of the cache; so do up to sixteen such walks that
 * take turns in it. */
KILN_API kiln_status kiln_put(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                              const void *value, size_t value_size, uint32_t flags);
KILN_API kiln_status kiln_delete(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size);

/*
 * Batches: kiln sorts them, prefetches, and reads missing pages together, so that a batch costs far
 * less than its calls one by one.
 *
 * put_many: as count puts, in the order of their keys and, of equal keys, in that of the call (the
 *   last wins with KILN_PUT_REPLACE).  With INSERT or UPDATE it stops at the first that offends:
 *   *done_out (may be NULL) counts the puts before it.  They stay; to undo them go back to a
 *   savepoint.  After any other error (a full disk) so many puts stay, and nothing says which.
 * get_many: calls `each` once for every key in an order that kiln chooses, with value.data NULL
 *   when the key is absent; the value is borrowed during the call; a return other than 0 stops
 *   (KILN_CANCELED).
 */
KILN_API kiln_status kiln_put_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                   const kiln_slice *values, size_t count, uint32_t flags,
                                   size_t *done_out);
KILN_API kiln_status kiln_get_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                   size_t count,
                                   int (*each)(void *context, size_t index, kiln_slice value),
                                   void *context);
KILN_API kiln_status kiln_delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                      size_t count, uint64_t *deleted_out);
/*
 * Delete keys without finding out whether they exist.
 *
 * The contents afterwards are those after kiln_delete_many.  In a collection larger than the cache
 * it is much faster, because it reads no leaf for a key.  After an error some keys may be deleted.
 */
KILN_API kiln_status kiln_delete_blind(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                       size_t count);

/* Large values, in pieces.  *size_out: of the whole value. */
KILN_API kiln_status kiln_value_size(kiln_txn *txn, kiln_coll coll, const void *key,
                                     size_t key_size, uint64_t *size_out);
KILN_API kiln_status kiln_value_read(kiln_txn *txn, kiln_coll coll, const void *key,
                                     size_t key_size, uint64_t offset, void *buffer,
                                     size_t buffer_size, size_t *read_out);
/* Put a value of `size` bytes that `read` delivers in pieces (exactly size bytes in all; it returns
 * not 0 to give up: KILN_CANCELED, key unchanged). */
KILN_API kiln_status kiln_value_write(kiln_txn *txn, kiln_coll coll, const void *key,
                                      size_t key_size, uint64_t size,
                                      int (*read)(void *context, void *buffer, size_t buffer_size),
                                      void *context);

/* Number of keys (exact) in a collection, and an estimate of those in [low, high); NULL data: open
 * end.  It looks at the pages where the range begins and ends, and takes those between for as full:
 * over items of very different sizes it can be wrong by as much as these.
 * While a collection has layers (kiln_settle), the count may read all its keys, once in a
 * transaction.  Until a large deleted range is freed, it may read that.  The estimate is cheap. */
KILN_API kiln_status kiln_coll_count(kiln_txn *txn, kiln_coll coll, uint64_t *count_out);
KILN_API kiln_status kiln_range_estimate(kiln_txn *txn, kiln_coll coll, kiln_slice low,
                                         kiln_slice high, uint64_t *count_out);

/*
 * Bulk builder: fill an empty collection from keys in strictly ascending order, with pages at least
 * as full as puts leave them; it is not faster than puts in that order.  Until its end the
 * collection reads as empty, and changes of it, savepoints (also their release and rollback) and
 * the commit, which then aborts, are KILN_STATE.  KILN_INVALID: a key not above its predecessor.  A
 * builder outlives its transaction until it is ended or aborted.
 */
typedef struct kiln_bulk kiln_bulk;
KILN_API kiln_status kiln_bulk_begin(kiln_txn *txn, kiln_coll coll, kiln_bulk **bulk_out);
KILN_API kiln_status kiln_bulk_add(kiln_bulk *bulk, const void *key, size_t key_size,
                                   const void *value, size_t value_size);
KILN_API kiln_status kiln_bulk_end(kiln_bulk *bulk);   /* frees bulk whatever the status */
/* The collection is empty again.  An error (memory, I/O): the builder is as it was, and may be
 * aborted again, now or behind the end of its transaction, where that cannot fail. */
KILN_API kiln_status kiln_bulk_abort(kiln_bulk *bulk);

/* ---- cursors --------------------------------------------------------------------------------- */

enum { KILN_CURSOR_SCAN = 1 }; /* read ahead, far in a long scan, and do not flush the working set
                                  from the cache */

/* A cursor is freed when its transaction ends; closing it later is harmless, and every other call
 * is KILN_STATE.
 * It sees the transaction's own changes; after a change, a
 * rollback or a renewal it finds its place again by its key.  One that is at an item keeps a page
 * in the cache: as many as that has pages leave no room for others (KILN_NOMEM). */
KILN_API kiln_status kiln_cursor_open(kiln_txn *txn, kiln_coll coll, uint32_t flags,
                                      kiln_cursor **cursor_out);
KILN_API void kiln_cursor_close(kiln_cursor *cursor); /* NULL is fine */

/* Moves: KILN_NOTFOUND when there is no such item, the cursor is then unpositioned (next from there
 * gives the first, prev the last).  A next or prev that fails otherwise (memory, I/O, damage)
 * leaves the cursor where it was and may be made again; first, last and seeks leave it
 * unpositioned. */
KILN_API kiln_status kiln_cursor_first(kiln_cursor *cursor);
KILN_API kiln_status kiln_cursor_last(kiln_cursor *cursor);
KILN_API kiln_status kiln_cursor_next(kiln_cursor *cursor);
KILN_API kiln_status kiln_cursor_prev(kiln_cursor *cursor);
/* The first item with a key >= / the last with a key <= the one given. */
KILN_API kiln_status kiln_cursor_seek(kiln_cursor *cursor, const void *key, size_t key_size);
KILN_API kiln_status kiln_cursor_seek_before(kiln_cursor *cursor, const void *key, size_t key_size);
/* Bounds of all later moves: [low, high); NULL data: open end.  The cursor loses its position. */
KILN_API kiln_status kiln_cursor_bounds(kiln_cursor *cursor, kiln_slice low, kiln_slice high);
KILN_API kiln_status kiln_cursor_prefix(kiln_cursor *cursor, const void *prefix,
                                        size_t prefix_size);

/* Key and value of the present item; borrowed until the cursor's next call, unless that asks for
 * the same item again, or a write to the collection, a rollback or a renewal.  Either out may be
 * NULL.  KILN_STATE: it is on no item, or its item is gone. */
KILN_API kiln_status kiln_cursor_item(kiln_cursor *cursor, kiln_slice *key_out,
                                      kiln_slice *value_out);
/* next then gives the following one */
KILN_API kiln_status kiln_cursor_delete(kiln_cursor *cursor);

#ifdef __cplusplus
}
#endif

/* ---- further parts of the interface ---------------------------------------------------------- */

#include "kiln_collections.h" /* many entries in one call, ranges, changes of a value */

#include "kiln_records.h" /* records, their dictionary and indexes */

#include "kiln_edit.h" /* changes of single fields; versions, upserts, defaults */

#include "kiln_ranges.h" /* ranges of indexes, cursors in both directions, counts */

#include "kiln_query.h" /* queries: filter, order, select and group */

#include "kiln_keys.h" /* keys that sort as their values do */

#include "kiln_dictionary.h" /* what the dictionary holds, described */

#include "kiln_schema.h" /* index builds in the background, renames, the drop of a field */

#include "kiln_json.h" /* records as JSON and back */

#include "kiln_compression.h" /* compression of values and records */

#include "kiln_encryption.h" /* encryption at rest */

#include "kiln_backup.h" /* backup, archive and restore */

#include "kiln_rescue.h" /* a compact copy; what can be saved of a damaged database */

#include "kiln_monitor.h" /* check and statistics */

#include "kiln_runtime.h" /* interrupts and thread exit, for language runtimes */

#endif
