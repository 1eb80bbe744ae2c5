/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_monitor.h -- how a database is: its check, statistics and events, and what other processes
 * can see of it and ask of it while it is open.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_MONITOR_H
#define KILN_MONITOR_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- check, statistics ----------------------------------------------------------------------- */

/* Walk everything reachable from the newest commit: checksums, order, references, counts, space
 * map, and every index against its records.  `finding` is called for each fault; KILN_CORRUPT when
 * there was one. */
enum { /* kiln_check_options.flags */
    KILN_CHECK_PAGES = 1 /* without the comparison of records and indexes, which takes longest */
};
typedef struct kiln_check_options {
    size_t size;
    void (*finding)(void *context, const char *text);
    void *context;
    /* done, total: pages and then records, about; not 0: cancel.  The last call of a check that
     * went to its end has done == total, and its answer is not looked at. */
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *progress_context;
    uint32_t flags; /* any other is KILN_INVALID */
} kiln_check_options;
#define KILN_CHECK_OPTIONS_INIT {.size = sizeof(kiln_check_options)}
static inline void kiln_check_options_init(kiln_check_options *options) { KILN_SIZED(options); }
KILN_API kiln_status kiln_check(kiln_db *db, const kiln_check_options *options);

/* What a call waits for, or does beside its work, that may take long. */
typedef enum kiln_stall {
    KILN_STALL_READ = 0,     /* pages that were not in the cache */
    KILN_STALL_MEMORY = 1,   /* the cache is full: others are evicted, or must be written first */
    KILN_STALL_SPILL = 2,    /* a transaction larger than its share of the cache writes pages out */
    KILN_STALL_GROWTH = 3,   /* data.kdb is made longer */
    KILN_STALL_COMMIT = 4,   /* a commit writes or syncs the log, or waits for who does */
    KILN_STALL_LOG_ROOM = 5, /* the log's buffers are full, or its next segment begins */
    KILN_STALL_THROTTLE = 6, /* slowed, so that the checkpoint keeps up (also in throttle_ns) */
    KILN_STALL_WRITER = 7,   /* another write transaction */
    KILN_STALL_RECLAIM = 8,  /* pages of old snapshots become free */
    KILN_STALL_WINDOW = 9,   /* the writer and a reader or checkpoint come to the same leaves */
    KILN_STALL_REPLAY = 10   /* the replay behind kiln_open, or a get's search of its log */
} kiln_stall;
/* A few words; the name, such as "READ".  Static; NULL: there is no such cause, nor one behind. */
KILN_API const char *kiln_stall_text(uint32_t cause);
KILN_API const char *kiln_stall_name(uint32_t cause);

/* Since the open began, in threads of the program; a wait is counted when it is over.  Of KILN_OS
 * commits and of KILN_STALL_RECLAIM only those are that take two ticks of the system's clock. */
typedef struct kiln_stall_stat {
    uint64_t waits, wait_ns;
    uint64_t stalls, stall_ns, stall_max_ns; /* of these, those of 1 ms and more; the longest */
} kiln_stall_stat;
#define KILN_STALLS_MAX 16 /* room for causes to come */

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
    uint64_t io_depth[16]; /* bucket i: I/Os started with 2^i .. 2^(i+1)-1 under way */
    /* roll-forward log */
    uint64_t rfl_appends, rfl_bytes, rfl_flushes, rfl_flush_bytes, rfl_syncs, rfl_sync_ns;
    uint64_t rfl_disk_bytes, rfl_since_checkpoint_bytes;
    /* transactions */
    uint64_t commits, aborts, txn_id, readers, oldest_reader_txn_id;
    uint64_t pages_pending; /* dead, held by readers or the durable checkpoint; those let go since
                               are counted as free by the next transaction that needs pages */
    uint64_t in_place_changes; /* entries changed without copying their page */
    uint64_t in_place_returns; /* times that a reader or checkpoint made a writer copy after all */
    /* The time is that of the replay alone, and 0 until it has ended or failed.  Its own
     * transactions are among the commits and readers above, and recovery_estimate_ns lacks it. */
    uint64_t recovered_txns, recovered_ops, recovery_ns;
    uint64_t heap_bytes; /* that kiln has allocated in this process, beside its caches */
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
    /* With KILN_SECONDARY, 1: at the open nobody was writing and the database had been closed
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
} kiln_stat;

typedef enum kiln_checkpoint_state {
    KILN_CHECKPOINT_IDLE = 0,
    KILN_CHECKPOINT_WRITING = 1,
    KILN_CHECKPOINT_SYNCING = 2,
    KILN_CHECKPOINT_HEADER = 3
} kiln_checkpoint_state;

static inline void kiln_stat_init(kiln_stat *stat) { KILN_SIZED(stat); }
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
/* Shape of one tree; walks the whole tree. */
KILN_API kiln_status kiln_coll_stat_get(kiln_txn *txn, kiln_coll coll, kiln_coll_stat *stat_inout);

/* ---- events ---------------------------------------------------------------------------------- */

/*
 * What kiln_options.event is told; kiln_options.log gets the same in words, at the level named.
 * Calls may come from several threads at once, from kiln_open until kiln_close returns.  The
 * function must not call kiln nor wait for anybody who does; the thread named waits for it.
 *
 * "checkpoint" is the thread kiln-checkpoint.  "monitor" is kiln-monitor, which looks once a second
 * (at least four times in reader_age_ms, at most every 10 ms) and holds no lock; a database that is
 * open read-only has neither.
 */
typedef enum kiln_event_kind {
    /* txn_id; bytes: dirty now.  By checkpoint, without a lock.  KILN_LOG_DEBUG. */
    KILN_EVENT_CHECKPOINT_BEGIN = 1,
    /* One for each begin: status, txn_id; bytes: of pages written; ns.  Likewise; KILN_LOG_INFO. */
    KILN_EVENT_CHECKPOINT_END = 2,
    /* Writers were slowed since the last look; bytes: dirty now.  By monitor.  KILN_LOG_WARNING. */
    KILN_EVENT_THROTTLE_BEGIN = 3,
    /* Not for a second now, or the database is closed; ns: how long they slept since the begin.
     * By monitor.  KILN_LOG_INFO. */
    KILN_EVENT_THROTTLE_END = 4,
    /* The oldest reader has had its snapshot for reader_age_ms, and there is a newer one: txn_id,
     * thread, name (its label); ns: its age; bytes: of dead pages that are not free yet.  Once for
     * each snapshot.  By monitor.  KILN_LOG_WARNING. */
    KILN_EVENT_READER_OLD = 5,
    /* The archive function has taken a segment: name (its path); bytes: of log in it.  By the
     * thread that called that function, with the same locks.  KILN_LOG_INFO. */
    KILN_EVENT_ARCHIVED = 6,
    /* The file system of data.kdb or of the log has less than space_low_bytes free: name (the
     * directory), bytes (free).  Again only after it had an eighth more than that.  By monitor.
     * KILN_LOG_WARNING. */
    KILN_EVENT_SPACE_LOW = 7,
    /* The database refuses writes from now on: status.  Once, by any thread, with any lock of kiln
     * held.  KILN_LOG_ERROR. */
    KILN_EVENT_FAILED = 8,
    /* A write transaction took slow_txn_ms or more, from the call that began it to the end of its
     * commit or abort (status: KILN_CANCELED): txn_id, thread, name (its label), ns, wait_ns.  Ten
     * a second at most.  By the thread that ends it, when the next writer may go on, without a
     * lock.  KILN_LOG_WARNING. */
    KILN_EVENT_SLOW_TXN = 9,
    /* The archive function has refused a segment, which is kept and offered again after the next
     * checkpoint: status, name (its path); the text has the cause.  By the thread that called that
     * function, with the same locks.  KILN_LOG_WARNING. */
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
    const char *text; /* the words that the log gets */
    const char *name;
    uint64_t txn_id, bytes, ns;
    uint64_t thread; /* as ps(1) shows it */
    uint64_t untold; /* events of this kind that were left out since the last one */
    /* By kiln_stall: what the thread waited for meanwhile, also in other transactions.  All 0 when
     * the transaction ends in another thread than it began in. */
    uint64_t wait_ns[KILN_STALLS_MAX];
} kiln_event;

#define KILN_LABEL_MAX 31 /* bytes */
/* A name for the transaction, until its end, by which reports and events call it.  It is copied.
 * errors: KILN_INVALID (NULL, or too long). */
KILN_API kiln_status kiln_txn_label(kiln_txn *txn, const char *label);

/*
 * An inbox keeps messages and events until a thread of the program takes them, which is then bound
 * by no rule of `log` and `event`: for languages whose code must not run on kiln's threads, or
 * under its locks.  It keeps KILN_INBOX_MAX of them, with texts cut to 511 bytes; further ones are
 * lost, and added to `untold` of the next that finds room, whatever its kind.
 */
#define KILN_INBOX_MAX 256
typedef struct kiln_inbox kiln_inbox;
/* Make one, and set `log`, `event` and their contexts in the options so that they fill it.
 * errors: KILN_INVALID (the size of the options), KILN_NOMEM. */
KILN_API kiln_status kiln_inbox_new(kiln_options *options_inout, kiln_inbox **inbox_out);
/* The oldest, borrowed until the next take; for one thread at a time.  A message of `log` is an
 * event of kind 0 with its text and its level; any other has KILN_LOG_INFO.
 * errors: KILN_TIMEOUT (0xffffffff: never), KILN_NOTFOUND (the inbox is ended and empty). */
KILN_API kiln_status kiln_inbox_take(kiln_inbox *inbox, uint32_t timeout_ms,
                                     const kiln_event **event_out, kiln_log_level *level_out);
/* From any thread: no take waits any more. */
KILN_API void kiln_inbox_end(kiln_inbox *inbox);
/* When its databases are closed and no call with it is under way.  NULL is fine. */
KILN_API void kiln_inbox_free(kiln_inbox *inbox);

/* ---- reports --------------------------------------------------------------------------------- */

/*
 * The process that has a database open for writing is its *owner*.  Unless KILN_NO_MONITOR it keeps
 * a status page in the directory, at most about a second old, and answers on a socket there.  Who
 * may read data.kdb may read the page; who may also write it may use the socket.  Nothing depends
 * on either: where they cannot be made the log is warned and the open succeeds.
 */

/* What kiln_stat does not tell.  Times are nanoseconds since 1970; texts end with a zero byte. */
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
    char rfl_dir[1024]; /* kiln_rfl_dir, cut if it is longer */
    char archive_failure_text[256]; /* why the archive function's last call failed, or empty */
} kiln_report;
static inline void kiln_report_init(kiln_report *report) { KILN_SIZED(report); }

/* Of a database that this process has open.  In this and the next calls either of report_inout and
 * stat_inout may be NULL.  errors: KILN_INVALID. */
KILN_API kiln_status kiln_report_get(kiln_db *db, kiln_report *report_inout, kiln_stat *stat_inout);
/*
 * From the status page in directory `path`.  The owner does nothing for it, and may hang or be
 * dead.  Numbers that an earlier version does not publish are 0.
 * errors: KILN_NOTFOUND (there is no page), KILN_FOREIGN, KILN_VERSION, KILN_CORRUPT, KILN_IO,
 * KILN_NOMEM, KILN_INVALID.
 */
KILN_API kiln_status kiln_report_read(const char *path, kiln_report *report_inout,
                                      kiln_stat *stat_inout);

/* ---- requests to the owner ------------------------------------------------------------------- */

/*
 * The way to whoever owns the database in a directory when a call is made; it keeps no connection.
 * For one thread at a time.  Each call waits timeout_ms at most (0xffffffff: forever).
 * errors of all: KILN_NOTFOUND (no owner listens, or it went away before it answered), KILN_TIMEOUT
 * (the owner may still do it), KILN_IO (with os_errno EACCES: this user may not), KILN_VERSION,
 * KILN_FOREIGN, KILN_CORRUPT, KILN_NOMEM, KILN_INVALID; and those of the call in the owner, with
 * its words.
 */
typedef struct kiln_owner kiln_owner;
KILN_API kiln_status kiln_owner_open(const char *path, uint32_t timeout_ms, kiln_owner **owner_out);
KILN_API void kiln_owner_close(kiln_owner *owner); /* NULL is fine */

/* kiln_report_get, as of now. */
KILN_API kiln_status kiln_owner_report(kiln_owner *owner, kiln_report *report_inout,
                                       kiln_stat *stat_inout);
/* kiln_checkpoint: data.kdb then has all that was committed before the call. */
KILN_API kiln_status kiln_owner_checkpoint(kiln_owner *owner);
/* kiln_compact.  It stops when the caller gives up or dies, and when the owner calls kiln_close
 * (KILN_CANCELED; with KILN_SHARED the next owner is asked), even if that is refused.  No writer of
 * the owner times out because of it: the next one waits for a step, also with a timeout of 0. */
KILN_API kiln_status kiln_owner_compact(kiln_owner *owner);

#define KILN_OWNER_VALUE_MAX 4194304 /* bytes */
/* The value of a key at the newest commit; borrowed until the next call with `owner`.  When there
 * is no such key the call succeeds with value_out->data NULL.
 * errors: KILN_NOTFOUND also when there is no such collection; KILN_TOOBIG. */
KILN_API kiln_status kiln_owner_get(kiln_owner *owner, const char *collection, const void *key,
                                    size_t key_size, kiln_slice *value_out);

#ifdef __cplusplus
}
#endif

#endif
