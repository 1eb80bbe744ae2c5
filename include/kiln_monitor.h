/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_monitor.h -- how a database is: its check and its statistics.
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
KILN_API void kiln_check_options_init(kiln_check_options *options);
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
} kiln_stat;

typedef enum kiln_checkpoint_state {
    KILN_CHECKPOINT_IDLE = 0,
    KILN_CHECKPOINT_WRITING = 1,
    KILN_CHECKPOINT_SYNCING = 2,
    KILN_CHECKPOINT_HEADER = 3
} kiln_checkpoint_state;

KILN_API void kiln_stat_init(kiln_stat *stat);
KILN_API kiln_status kiln_stat_get(kiln_db *db, kiln_stat *stat_inout);

typedef struct kiln_coll_stat {
    size_t size;
    uint64_t keys;
    uint32_t height;
    uint64_t leaf_pages, inner_pages, large_pages;
    uint64_t key_bytes, value_bytes; /* as the user gave them, large values included */
    uint64_t used_bytes;             /* of leaf and inner pages */
} kiln_coll_stat;
KILN_API void kiln_coll_stat_init(kiln_coll_stat *stat);
/* Shape of one tree; walks the whole tree. */
KILN_API kiln_status kiln_coll_stat_get(kiln_txn *txn, kiln_coll coll, kiln_coll_stat *stat_inout);

#ifdef __cplusplus
}
#endif

#endif
