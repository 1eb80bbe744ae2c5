/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_monitor.h -- integrity checks, statistics and events of a kiln database.
 * A part of kiln.h, which is the header to include.  kiln(3) has the conventions and common errors.
 */
#ifndef KILN_MONITOR_H
#define KILN_MONITOR_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- check, statistics ----------------------------------------------------------------------- */

enum { /* kiln_check_options.flags */
    KILN_CHECK_PAGES = 1 /* skip the comparison of records and indexes, which takes longest */
};
typedef struct kiln_check_options {
    size_t size;
    void (*finding)(void *context, const char *text);
    void *context;
    /* Gets approximate counts of pages and then records, and returns nonzero to cancel.  The last
     * call of a complete check has done == total, and its result is ignored. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *progress_context;
    uint32_t flags; /* any other is KILN_INVALID */
} kiln_check_options;
#define KILN_CHECK_OPTIONS_INIT {.size = sizeof(kiln_check_options)}
static inline void kiln_check_options_init(kiln_check_options *options) { KILN_SIZED(options); }

/*
 * Verify everything reachable from the newest commit: checksums, key order, page references,
 * counts, the space map, and every index against its records.  Other threads can read and write
 * meanwhile.  `finding` gets a message for each problem.  options may be NULL.
 *
 * Returns:
 *   KILN_CORRUPT   The check found a problem.
 *   KILN_CANCELED  The progress callback returned nonzero.
 *   KILN_INVALID   A flag is unknown.
 */
KILN_API kiln_status kiln_check(kiln_db *db, const kiln_check_options *options);

/* The causes for which a call may take long. */
typedef enum kiln_stall {
    KILN_STALL_READ = 0,     /* pages that were not in the cache */
    KILN_STALL_MEMORY = 1,   /* the cache is full: others are evicted, or must be written first */
    KILN_STALL_SPILL = 2,    /* a transaction larger than its share of the cache writes pages out */
    KILN_STALL_GROWTH = 3,   /* data.kdb is made longer */
    KILN_STALL_COMMIT = 4,   /* a commit writes or syncs the log, or waits for that */
    KILN_STALL_LOG_ROOM = 5, /* the log's buffers are full, or its next segment begins */
    KILN_STALL_THROTTLE = 6, /* slowed, so that the checkpoint keeps up (also in throttle_ns) */
    KILN_STALL_WRITER = 7,   /* another write transaction */
    KILN_STALL_RECLAIM = 8,  /* pages of old snapshots become free */
    KILN_STALL_WINDOW = 9,   /* the writer and a reader or checkpoint come to the same leaves */
    KILN_STALL_REPLAY = 10   /* the replay after kiln_open, or a get's search of its log */
} kiln_stall;

/* Return a short description of a cause of waiting, or its name, such as "READ".  The string is
 * static.  The result is NULL past the last cause. */
KILN_API const char *kiln_stall_text(uint32_t cause);
KILN_API const char *kiln_stall_name(uint32_t cause);

/*
 * The finished waits of the program's threads, since the open began.  For KILN_OS commits and
 * KILN_STALL_RECLAIM, only waits of at least two ticks of the system's clock count.  A wait of at
 * least 10 ms is logged at KILN_LOG_DEBUG.
 */
typedef struct kiln_stall_stat {
    uint64_t waits, wait_ns;
    uint64_t stalls, stall_ns, stall_max_ns; /* of these, those of 1 ms and more; the longest */
} kiln_stall_stat;
#define KILN_STALLS_MAX 16 /* allows for further causes */

typedef struct kiln_stat {
    size_t size; /* set by the caller: sizeof(kiln_stat) */
    /* geometry */
    uint32_t page_bytes;
    uint64_t file_bytes, file_pages_free; /* free: also those that the file has grown by ahead; the
                                             others are in use, or pages_pending */
    /* cache: of this database, and of the process */
    uint64_t cache_limit_bytes, cache_used_bytes, cache_process_bytes;
    uint64_t cache_dirty_bytes, cache_misses, cache_evictions;
    /* checkpoints */
    uint64_t checkpoints, checkpoint_bytes, checkpoint_ns; /* bytes and time in the writing phase */
    uint64_t checkpoint_last_bytes, checkpoint_last_ns, checkpoint_last_total_ns;
    uint32_t checkpoint_state;    /* kiln_checkpoint_state */
    uint64_t checkpoint_left_bytes; /* of the one running */
    uint64_t throttle_ns;         /* time writers were slowed */
    /* I/O through the buffer manager.  A single page that is missed is read without it: io_reads
     * and io_read_bytes leave it out, cache_misses has it. */
    uint64_t io_reads, io_read_bytes, io_writes, io_write_bytes, io_busy_ns;
    uint64_t io_out_of_order, io_waits, io_wait_ns, io_wait_max_ns;
    uint32_t io_pending, io_pending_max;
    uint64_t io_depth[16]; /* bucket i: I/Os started with 2^i .. 2^(i+1)-1 in flight */
    /* roll-forward log */
    uint64_t rfl_appends, rfl_bytes, rfl_flushes, rfl_flush_bytes, rfl_syncs, rfl_sync_ns;
    uint64_t rfl_disk_bytes, rfl_since_checkpoint_bytes;
    /* transactions */
    uint64_t commits, aborts, txn_id, readers, oldest_reader_txn_id;
    uint64_t pages_pending; /* dead, held by readers or the durable checkpoint; those released since
                               are counted as free by the next transaction that needs pages */
    uint64_t in_place_changes; /* entries changed without copying their page */
    uint64_t in_place_returns; /* times that a reader or checkpoint made a writer copy after all */
    /* The time is that of the replay alone, and 0 until it has ended or failed.  Its own
     * transactions are among the commits and readers above, and recovery_estimate_ns lacks it. */
    uint64_t recovered_txns, recovered_ops, recovery_ns;
    uint64_t heap_bytes; /* that kiln has allocated in this process, without its caches */
    /* Pages read ahead, which cache_misses does not count, and those of them that were used. */
    uint64_t cache_ahead, cache_ahead_used;
    kiln_stall_stat stalls[KILN_STALLS_MAX]; /* by kiln_stall */
    uint64_t recovery_estimate_ns;           /* of the replay after a crash now */
    /* Pages of trees that searches and cursors found in the cache.  What a batch has read for its
     * keys beforehand is among these and among cache_misses. */
    uint64_t cache_hits;
    /* When the last checkpoint was written (with KILN_SECONDARY: the one that is read), in
     * nanoseconds since 1970. */
    uint64_t checkpoint_wall_ns;
    /* Older checkpoints whose pages are kept for secondaries and backups, as the last checkpoint
     * found them, and the transaction of the oldest (0: none). */
    uint64_t checkpoints_held, checkpoint_held_txn_id;
    /* With KILN_SECONDARY, 1: at the open nobody had written since the database was closed
     * cleanly, so the checkpoint had every commit.  0 once a later one is read. */
    uint64_t checkpoint_has_all;
    uint64_t commits_full; /* those of `commits` that had KILN_FULL */
    /* Log segments that are due for the archive and not in it yet, and the calls of the archive
     * function that have failed since its last success (kiln_report.archive_failure_text). */
    uint64_t archive_waiting, archive_failures;
    /* The layers that all collections have now (kiln_settle); 0: everything is settled.  Then
     * the merges that have ended, and the bytes that merges wrote. */
    uint64_t layers, merges, merged_bytes;
    uint64_t encrypted; /* 1: it has a secret (kiln_encryption.h) */
    /* Once the data outgrows the cache, it keeps hot values without the rest of their pages.  The
     * part of cache_used_bytes that these *excerpts* take, and the part of cache_hits they gave. */
    uint64_t cache_excerpt_bytes, cache_excerpt_hits;
} kiln_stat;

typedef enum kiln_checkpoint_state {
    KILN_CHECKPOINT_IDLE = 0,
    KILN_CHECKPOINT_WRITING = 1,
    KILN_CHECKPOINT_SYNCING = 2,
    KILN_CHECKPOINT_HEADER = 3
} kiln_checkpoint_state;

static inline void kiln_stat_init(kiln_stat *stat) { KILN_SIZED(stat); }

/* Return a database's statistics since it was opened.  If `size` is not set, the result is
 * KILN_INVALID. */
KILN_API kiln_status kiln_stat_get(kiln_db *db, kiln_stat *stat_inout);

typedef struct kiln_coll_stat {
    size_t size;
    uint64_t keys;
    uint32_t height;
    uint64_t leaf_pages, inner_pages, large_pages;
    uint64_t key_bytes, value_bytes; /* as stored (compressed), large values included */
    uint64_t used_bytes;             /* of leaf and inner pages */
} kiln_coll_stat;
static inline void kiln_coll_stat_init(kiln_coll_stat *stat) { KILN_SIZED(stat); }

/*
 * Return the number of keys, height, pages and bytes of a collection.  The call traverses the
 * entire tree.
 *
 * Returns:
 *   KILN_INVALID  size is not set.
 */
KILN_API kiln_status kiln_coll_stat_get(kiln_txn *txn, kiln_coll coll, kiln_coll_stat *stat_inout);

/* ---- events ---------------------------------------------------------------------------------- */

/*
 * The event callback of kiln_options borrows a kiln_event until it returns.  The log callback
 * receives the same event as a message.  Both can be called from several threads at once, from
 * kiln_open until kiln_close returns.  They must not call kiln, or wait for a thread that does.
 *
 * Two of kiln's threads raise most events, and hold no lock while they do: kiln-checkpoint and
 * kiln-monitor.  The monitor polls once a second.  With a short reader_age_ms it polls four times
 * in that interval, but at most every 10 ms.  A read-only database has neither thread.  These are
 * the names that kiln's shared worker threads have during that work, so successive events may come
 * from different threads.
 */
typedef enum kiln_event_kind {
    /* A checkpoint of txn_id has started, with `bytes` dirty.  Raised by kiln-checkpoint, or by the
     * thread that closes or suspends the database.  KILN_LOG_DEBUG. */
    KILN_EVENT_CHECKPOINT_BEGIN = 1,
    /* It has ended: status, txn_id, the `bytes` written, and ns.  Raised like its begin.
     * KILN_LOG_INFO. */
    KILN_EVENT_CHECKPOINT_END = 2,
    /* Writers have been throttled since the last poll; `bytes` are dirty.  Raised by kiln-monitor.
     * KILN_LOG_WARNING. */
    KILN_EVENT_THROTTLE_BEGIN = 3,
    /* Writers have not been throttled for a second, or the database is closed.  ns is the total
     * time that they slept.  Raised by kiln-monitor.  KILN_LOG_INFO. */
    KILN_EVENT_THROTTLE_END = 4,
    /* The oldest reader has held its snapshot for reader_age_ms, and a newer commit exists: its
     * txn_id, thread, label in `name` and age in ns.  `bytes` of obsolete pages cannot be reused
     * yet.  Raised once per snapshot, by kiln-monitor.  KILN_LOG_WARNING. */
    KILN_EVENT_READER_OLD = 5,
    /* The archive callback has accepted the segment `name`, which holds `bytes` of log.  Raised by
     * the thread that ran the callback, with the same locks held.  KILN_LOG_INFO. */
    KILN_EVENT_ARCHIVED = 6,
    /* The file system of the directory `name`, of data.kdb or of the log, has only `bytes` free,
     * which is less than space_low_bytes.  It repeats only after free space has exceeded that by an
     * eighth.  Raised by kiln-monitor.  KILN_LOG_WARNING. */
    KILN_EVENT_SPACE_LOW = 7,
    /* The database refuses writes from now on: status.  Once, by any thread, with any lock of kiln
     * held.  KILN_LOG_ERROR. */
    KILN_EVENT_FAILED = 8,
    /* A write transaction took at least slow_txn_ms, from the call that began it to the end of its
     * commit or abort: txn_id, thread, its label in `name`, ns and wait_ns.  For an abort, status
     * is KILN_CANCELED.  At most ten are raised per second, by the thread that ends the
     * transaction, after it has released the writer lock.  KILN_LOG_WARNING. */
    KILN_EVENT_SLOW_TXN = 9,
    /* The archive callback has refused the segment `name` with `status`, and `text` gives the
     * cause.  The segment is kept, and offered again after the next checkpoint.  Raised like
     * KILN_EVENT_ARCHIVED.  KILN_LOG_WARNING. */
    KILN_EVENT_ARCHIVE_FAILED = 10,
    /* The leader of the replicated database `name` has changed (kiln_cluster.h).  status: KILN_OK
     * if this node leads, else KILN_NOT_LEADER; text: the leader's address, or empty if none.
     * Raised on the node's thread. */
    KILN_EVENT_LEADER = 11
} kiln_event_kind;

/* Borrowed during the call, with its texts.  What a kind does not name is 0 or empty. */
typedef struct kiln_event {
    size_t size;   /* of the library's struct: later versions add fields, and kinds */
    uint32_t kind; /* kiln_event_kind */
    kiln_status status;
    const char *text; /* the message that the log gets */
    const char *name;
    uint64_t txn_id, bytes, ns;
    uint64_t thread; /* as ps(1) shows it */
    uint64_t untold; /* events of this kind that were left out since the last one */
    /* By kiln_stall: what the thread waited for meanwhile, also in other transactions.  All 0 when
     * the transaction ends in another thread than it began in. */
    uint64_t wait_ns[KILN_STALLS_MAX];
} kiln_event;

#define KILN_LABEL_MAX 31 /* bytes */

/*
 * Give a transaction a label that identifies it in reports and events.  The label is copied, and
 * lasts until the transaction ends.
 *
 * Returns:
 *   KILN_INVALID  label is NULL or longer than KILN_LABEL_MAX (31) bytes.
 */
KILN_API kiln_status kiln_txn_label(kiln_txn *txn, const char *label);

/*
 * An *inbox* queues messages and events until one of the program's threads takes them.  That thread
 * is not bound by the rules for callbacks.  An inbox serves languages whose code must not run on
 * kiln's threads or under its locks.
 *
 * An inbox holds KILN_INBOX_MAX (256) entries, with texts truncated to 511 bytes.  When it is full,
 * new entries are dropped.  Their number is added to untold in the next entry that fits, whatever
 * its kind.
 */
#define KILN_INBOX_MAX 256
typedef struct kiln_inbox kiln_inbox;

/*
 * Create an inbox, which the caller frees with kiln_inbox_free.
 *
 *  - `options_inout`: the call sets log, event and their contexts so that they feed the inbox.
 *
 * Returns:
 *   KILN_INVALID  The size of the options is not set.
 */
KILN_API kiln_status kiln_inbox_new(kiln_options *options_inout, kiln_inbox **inbox_out);

/*
 * Remove and return the oldest entry, which is borrowed until the next take.  Only one thread may
 * take at a time.  A log message arrives as an event of kind 0 with its text.
 *
 *  - `timeout_ms`: the longest wait, or 0xffffffff for no limit.
 *  - `level_out`: receives the level of a log message, or KILN_LOG_INFO for an event.
 *
 * Returns:
 *   KILN_TIMEOUT   No entry arrived in time.
 *   KILN_NOTFOUND  The inbox has been ended and is empty.
 */
KILN_API kiln_status kiln_inbox_take(kiln_inbox *inbox, uint32_t timeout_ms,
                                     const kiln_event **event_out, kiln_log_level *level_out);

/* Stop current and future takes from waiting.  Any thread may call this. */
KILN_API void kiln_inbox_end(kiln_inbox *inbox);

/* Free an inbox.  Its databases must be closed, and no call on it may be running.  Freeing NULL
 * does nothing. */
KILN_API void kiln_inbox_free(kiln_inbox *inbox);

/* ---- reports --------------------------------------------------------------------------------- */

/*
 * The process that has a database open for writing is its owner.  Unless KILN_NO_MONITOR is set,
 * the owner publishes a status page in the database's directory and listens on a socket there.  The
 * page is at most about a second old.  With KILN_SHARED, the owner is the process that has written
 * last, and its socket exists only while a client connects.  A process that only reads publishes
 * nothing.
 *
 * Reading the page requires read permission on data.kdb.  Using the socket also requires write
 * permission.  If either cannot be created, the open logs a warning and succeeds.
 */

/* What kiln_stat lacks.  Times are nanoseconds since 1970, and texts are NUL-terminated.  Each call
 * that takes report_inout and stat_inout accepts NULL for either. */
typedef struct kiln_report {
    size_t size;      /* set by the caller: sizeof(kiln_report) */
    uint64_t time_ns; /* of this report.  A page is written only when something has changed */
    uint32_t alive;   /* 0: the page is of an owner that ended without closing the database */
    uint32_t pid;
    char program[16], version[16]; /* the name of the process; kiln_version of its library */
    uint64_t opened_ns;            /* 0: not known */
    uint64_t checkpoint_txn_id;    /* the state that data.kdb has */
    /* The reader of kiln_stat.oldest_reader_txn_id: when it began or was renewed last, up to a
     * second too early (0: not known), and in which thread.  All empty: there is none. */
    uint64_t reader_since_ns;
    uint32_t reader_thread;
    kiln_status failure; /* not KILN_OK: the database refuses writes, for failure_text */
    char reader_thread_name[16], reader_label[KILN_LABEL_MAX + 1];
    char failure_text[256];
    char rfl_dir[1024]; /* kiln_rfl_dir, truncated if it is longer */
    char archive_failure_text[256]; /* why the archive function's last call failed, or empty */
} kiln_report;
static inline void kiln_report_init(kiln_report *report) { KILN_SIZED(report); }

/*
 * Return the report and statistics of a database that this process has open.
 *
 * In a guest (KILN_SHARED), this call and kiln_stat_get return the owner's figures, with the cache
 * and heap of the calling process.  In a shared database their transaction numbers may be higher
 * than kiln_txn_id.
 *
 * Returns:
 *   KILN_INVALID  The size of a structure is not set.
 */
KILN_API kiln_status kiln_report_get(kiln_db *db, kiln_report *report_inout, kiln_stat *stat_inout);

/*
 * Read the report and statistics from the status page in a database's directory.  This needs no
 * help from the owner, which may be hung or dead.  The page is rewritten only when something
 * changes, so an idle owner's report has an old time.  Numbers that the owner's release does not
 * publish are 0.
 *
 * Returns:
 *   KILN_NOTFOUND  There is no status page.
 *   KILN_FOREIGN   The file is not a status page.
 *   KILN_VERSION   This library cannot read the page's format.
 *   KILN_INVALID   The size of a structure is not set.
 *   KILN_CORRUPT   The page is damaged.
 */
KILN_API kiln_status kiln_report_read(const char *path, kiln_report *report_inout,
                                      kiln_stat *stat_inout);

/* ---- requests to the owner ------------------------------------------------------------------- */

/*
 * These calls ask the owner to act, over its socket.  If the owner's own call fails, they return
 * its status and message.  They can also return:
 *   KILN_NOTFOUND  No owner is listening, or it exited before replying.  A stopped owner with
 *                  KILN_SHARED that has released the files counts as none after two seconds.
 *   KILN_TIMEOUT   The owner did not reply in time.  It may still carry out the request.
 *   KILN_IO        With an os_errno of EACCES, this user lacks permission.
 *   KILN_VERSION, KILN_FOREIGN, KILN_CORRUPT  The reply was not understood.
 *   KILN_INVALID   An argument is invalid.
 */
typedef struct kiln_owner kiln_owner;

/*
 * Create or free a handle for requests to the owner of the database in path.  The handle keeps no
 * connection, so each request goes to whichever process is the owner at that time.  Only one thread
 * may use it at a time.  Closing NULL does nothing.
 *
 *  - `timeout_ms`: the longest wait for each request, or 0xffffffff for no limit.
 */
KILN_API kiln_status kiln_owner_open(const char *path, uint32_t timeout_ms, kiln_owner **owner_out);
KILN_API void kiln_owner_close(kiln_owner *owner);

/* Have the owner call kiln_report_get, and return the result. */
KILN_API kiln_status kiln_owner_report(kiln_owner *owner, kiln_report *report_inout,
                                       kiln_stat *stat_inout);

/* Have the owner call kiln_checkpoint.  On success, data.kdb holds everything committed before the
 * request. */
KILN_API kiln_status kiln_owner_checkpoint(kiln_owner *owner);

/*
 * Have the owner call kiln_compact.  The compaction stops if the requester times out or dies.
 *
 * It never causes one of the owner's writers to time out.  A writer that is first in the queue
 * waits for the current step to end, even with a timeout of 0.
 *
 * Returns:
 *   KILN_CANCELED  The owner called kiln_close, even if that call was refused.  If the owner has
 *                  KILN_SHARED, the next owner is asked instead.
 */
KILN_API kiln_status kiln_owner_compact(kiln_owner *owner);

#define KILN_OWNER_VALUE_MAX 4194304 /* bytes */

/*
 * Look up a key in the owner's newest commit.  The value is borrowed until the next call on
 * `owner`.  For a missing key the call succeeds, and value_out->data is NULL.
 *
 * Returns:
 *   KILN_NOTFOUND  The collection does not exist, or there is no owner.
 *   KILN_TOOBIG    The value exceeds KILN_OWNER_VALUE_MAX (4 MiB).
 */
KILN_API kiln_status kiln_owner_get(kiln_owner *owner, const char *collection, const void *key,
                                    size_t key_size, kiln_slice *value_out);

#ifdef __cplusplus
}
#endif

#endif
