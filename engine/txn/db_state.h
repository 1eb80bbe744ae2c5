/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/db_state.h -- the database: what is shared by its transactions.
 *
 * Lock order: engine/README.md.
 *
 * Three snapshots matter:
 *   newest     of the last commit; the next writer builds on it (writer lock; space mutex to set)
 *   published  newest one whose durability promise holds; readers get it (seqlock)
 *   durable    of the header on disk (space map pins it)
 */
#ifndef ENGINE_DB_STATE_H
#define ENGINE_DB_STATE_H

#include "cache/cache.h"
#include "cache/cache_limit.h"
#include "cache/checkpointer.h"
#include "engine/page/header.h"
#include "engine/page/page_format.h"
#include "engine/space/space.h"
#include "engine/txn/db_detached.h"
#include "engine/txn/slab_tail.h"
#include "engine/txn/usage.h"
#include "engine/txn/walk.h"
#include "engine/txn/window.h"
#include "engine/txn/writer_mode.h"
#include "ftk/disk_cipher.h"
#include "ftk/job.h"
#include "ftk/stall.h"
#include "ftk/thread.h"
#include "kiln.h"
#include "rfl/rfl.h"

#define DATA_FILE "data.kdb"

enum {
    DB_WRITER_PLACES = 8, /* the first of kiln_db.places */
    DB_PLACES = 64,
};

/* engine/db/txn_objects.c */
struct txn_place {
    _Atomic uint64_t turns;
    kiln_txn *txn; /* NULL until the first use */
    char gap[48];
};

struct db_published {
    _Atomic uint64_t sequence; /* odd while it changes */
    _Atomic uint64_t words[7];
};

/* Ends of the last commits that promised so much: whoever follows is visible after them. */
struct db_promise {
    uint64_t lsn_full; /* to be durable */
    uint64_t lsn_os;   /* to be written */
};

/* What an overlay needs to stay valid (engine/open/overlay.h, engine/share/guest_alone.h). */
struct db_hold {
    uint64_t checkpoint_mark, root_mark;
    bool released;  /* those marks are cleared */
    uint64_t fence; /* without a ring: the token of the last open for writing */
    const _Atomic uint64_t *_Atomic fence_mapped; /* that token in the file "lock"; may be NULL */
    /* If set, it decrements `open_txns` or the view's users in place of the caller. */
    uint64_t (*_Atomic use_end)(kiln_db *db, _Atomic uint64_t *count);
};

/* Keeps fields that different threads write out of one cache line. */
struct db_gap {
    char bytes[64];
};

/* A thread that waits for the writer lock: engine/txn/writer_queue.c. */
struct writer_wait {
    struct writer_wait *next;
    struct ftk_cond cond;
    uint64_t ticket;   /* queue_asked when it entered the queue */
    uint64_t due_ns;   /* from this time on, no other thread may overtake it */
    uint64_t first_ns; /* by this time it expects to be the first */
    uint64_t wake_ns;  /* its sleep ends by this time; 0: it is awake or has been signalled */
    uint32_t thread;
    uint32_t returns[2]; /* queue_returns when it last began to sleep */
    int processor;       /* where it ran last */
    _Atomic bool granted;
    bool worker; /* the thread for tasks */
    bool guest;  /* see db_writer_guest */
};

/* Who does the steps of tasks: engine/maintain/worker.h. */
struct db_worker {
    struct ftk_mutex mutex;
    struct ftk_cond changed;
    struct ftk_thread thread;
    _Atomic bool ending; /* changed under the mutex */
    bool running;        /* the thread has not decided to end */
    bool wanted;         /* there may be a task that it has not seen */
    bool busy;           /* a caller does a step */
    uint64_t errors;     /* of the thread's steps; the last one is `error` */
    struct ftk_error error;
    void *job;      /* the extension's, from step to step; set inside the writer's turn */
    bool job_stale; /* the job predates a change of leader; guarded by the writer lock */

    /* Timed duties: engine/maintain/timed.h. */
    struct ftk_job timer; /* opened under the mutex */
    _Atomic bool timed;   /* the last look has found a duty */
    bool was_timed;       /* the last step began with one */
    uint32_t timed_turn;  /* counts their steps */
};

/* The merging of layers: engine/tree/layers/layers_policy.c and engine/maintain/merger.h. */
struct db_merger {
    /* under the writer lock */
    uint64_t tick_bytes;  /* written to a collection between two runs of the policy */
    uint64_t page_visits; /* cache hits when the policy last looked at them */
    uint64_t stamps;
    uint64_t test_draws;
    struct prefix_filter *filters; /* of unique indexes: engine/tree/layers/prefix_filter.h */
    bool indebted; /* the write transaction has added to `owed`, so its commit calls `pace` */

    uint64_t test_seed;        /* layers_test_seed at the open */
    void (*wake)(kiln_db *db); /* a commit has added or merged layers */
    void (*pace)(kiln_db *db); /* without locks: wait while the merges are behind */
    struct ftk_mutex mutex;
    struct ftk_cond changed;
    struct ftk_job job, review;
    struct ftk_file *lock_file;  /* a secondary's, borrowed: see layers_request */
    bool begun, running, wanted; /* guarded by the mutex */
    _Atomic bool ending;         /* changed under the mutex */
    struct merge_pool *pool;     /* engine/maintain/merge_pool.h; NULL before the first step */
    _Atomic bool paces;          /* the thread is merging, so writers may wait for it */
    _Atomic uint64_t owed;       /* bytes to be merged before those writers continue */
    /* The outputs that the thread and a writer last built pieces for.  Each avoids the other's. */
    _Atomic uint64_t thread_stamp, writer_stamp;
    struct sorted_hold *sorted; /* unsorted layers as readers sorted them; guarded by the mutex */
    struct ftk_mutex sorting;   /* held by a reader that sorts one; taken before the mutex */
    _Atomic bool filters_stale; /* commits may have been undone, so `filters` must be dropped */
    _Atomic int64_t layers;
    _Atomic bool uncounted; /* the last count of `layers` has failed */
    _Atomic uint64_t merges, merged_bytes;
    struct coll_usage *usage; /* USAGE_SLOTS of them, in the region of kiln_db.walks */
};

/* What events and reports are made of: engine/txn/events.h. */
struct db_events {
    _Atomic uint64_t clock_ns; /* monotonic, as the monitor's thread noted it last; 0: none runs */
    _Atomic uint64_t checkpoint_id; /* the snapshot that data.kdb has */
    _Atomic uint64_t slow_told, slow_untold;
    /* The monitor's, kept here because an archive function may ask for a report while it ends. */
    uint64_t opened_wall_ns;         /* 0: there was no monitor */
    char program[16];                /* the name of the process then */
    _Atomic uint64_t wall_offset_ns; /* the wall clock minus the monotonic one */
};

/* What was in the cache is read again behind an open: engine/maintain/warm.h. */
struct db_warm {
    struct ftk_thread thread;
    _Atomic bool ending;
    _Atomic bool whole;  /* what is in the cache may take the place of what was there before */
    uint64_t written_ns; /* by a checkpoint; 0: there was none yet */
};

/* What has been committed since the last checkpoint began: engine/db/recovery_time.h. */
struct db_replay {
    uint64_t snapshot, lsn; /* of that checkpoint; guarded by the space mutex, as the sums */
    uint64_t ops;
    uint64_t pages_read;    /* of that checkpoint, and replaced */
    uint64_t pages_walked;  /* read ahead for walks */
    uint64_t spliced_bytes; /* of large values that short operations write anew */
    int64_t pages_made;
    bool records;        /* a commit of this open has used them; guarded by the writer's turn */
    _Atomic uint64_t ns; /* their replay takes so long, */
    _Atomic uint64_t before_ns; /* and that of commits whose checkpoint is not durable yet */
    _Atomic uint32_t due;
};

/* The waiters of kiln_commit_wait: engine/txn/commit_watch.h. */
struct db_watch {
    _Atomic uint32_t waiters; /* threads and descriptors */
    struct ftk_mutex mutex;   /* guards the next five */
    struct ftk_cond changed;
    uint64_t reached; /* the last change that a waiter was checked against */
    struct watch_socket *sockets;
    size_t socket_count, prune_count;
    struct ftk_thread thread; /* of a guest: engine/share/guest_watch.h */
    _Atomic bool serving, paused;
};

enum early_state { EARLY_DONE, EARLY_SERVING, EARLY_ENDING, EARLY_FAILED };

/* A replay behind the open: engine/recovery/early.h. */
struct db_early {
    const struct early_hooks *hooks;
    void (*open_end)(kiln_db *db); /* called by the replay's thread when it has succeeded */
    _Atomic enum early_state state;
    _Atomic bool canceled;
    bool index_begun;
    struct log_index *index;
    struct rfl_reader *log_hold;
    kiln_txn *anchor;
    struct ftk_thread thread;
    struct ftk_mutex mutex;
    struct ftk_cond changed, lookup_ended;
    uint64_t txns, lookups;
    struct ftk_error error; /* of EARLY_FAILED */
};

/* Encryption: engine/open/secret.h. */
struct db_keys {
    struct ftk_cipher *data;          /* the data key; NULL: the database is not encrypted */
    struct ftk_page_cipher pages;     /* of data.kdb, and of an overlay's own file */
    uint8_t envelope[ENVELOPE_BYTES]; /* for the next header; guarded by error_mutex */
};

/* Compression: engine/compress/compress.h. */
struct db_compression {
    _Atomic bool used;      /* headers get HEADER_COMPRESSED */
    bool stored;            /* the header on disk has it; guarded by the writer lock */
    struct ftk_mutex mutex; /* guards the list and its reference counts; no lock is taken inside */
    struct compress_dictionary *dictionaries; /* those that transaction objects have loaded */
    bool scanned;                             /* false: any collection may have work for the task */
    kiln_coll work_first, work_last; /* otherwise only these; 0: none.  The mutex guards all 3 */
};

/* engine/txn/presence.h */
struct db_presence {
    char *origin;        /* of the directory of a handle that may write; NULL: not known */
    uint64_t checked_ns; /* by the wall clock; guarded by the writer lock, as the next */
    uint64_t waived;     /* a ring's commits up to this sequence have been acknowledged already */
};

struct kiln_db {
    kiln_options options; /* resolved */
    struct cache_request cache_request;
    atomic_bool cache_checked; /* of a handle: db_cache_check has passed */
    char *path;
    char *rfl_path; /* how the log's directory was named: for messages */
    struct ftk_disk *disk;
    struct ftk_disk *memory_disk;           /* with KILN_MEMORY: the same, and the database's own */
    char log_place[HEADER_LOG_DIR_MAX + 1]; /* as in the header: see engine/open/log_place.h */
    struct ftk_dir *dir; /* all names of files are looked up in it: the path is used once */
    struct ftk_log log_to;
    struct ftk_stalls stalls;
    unsigned forks; /* ftk_forks() at the open */
    bool read_only;
    int denial;     /* the errno that has made it read-only; 0: none */
    bool archiving; /* log segments leave through an archive function alone: HEADER_ARCHIVING */
    bool archived_before;   /* the header said so at the open */
    bool manual;            /* no threads: simulation */
    bool unnamed;           /* it is none yet for anybody else: engine/open/open.h */
    bool claimed;           /* data.kdb.new is this creation's own */
    struct ftk_file *model; /* db_environment.model; looked at by the creation alone */
    uint32_t withheld;      /* db_environment.withheld */
    bool made;              /* by this open: it is a database when that succeeds */
    bool defers_writes;     /* its open may use first_write_defer (engine/open/first_write.h) */
    bool replay_spares;     /* with room, not with time: engine/recovery/recovery.c */
    bool replay_short;      /* one that did not has found the disk full */
    struct {                /* engine/open/names.h */
        uint64_t log_stamp, parent_stamp; /* of those directories at the open, or 0 */
        bool are_durable;
    } names;
    enum ftk_aio_kind aio_kind;
    struct ftk_aio *aio;
    uint64_t early_bytes_min; /* a shorter log is replayed by the open itself */

    _Atomic(struct db_binding *) binding; /* of kiln_thread_bind; NULL: not bound */
    _Atomic int cancel_socket;            /* its end of the cancel socket; 0: none */

    /* Sharing among processes: engine/txn/db_share.h. */
    kiln_db *handle;             /* that the program has; itself, unless it works for a guest */
    struct guest *guest;         /* of a guest's handle */
    _Atomic(struct host *) host; /* set under the writer lock, and kept until the close */
    struct tenure *tenure;       /* of an owner that works for a guest's handle; else NULL */
    uint64_t lsn_vacated;        /* of its open: see db_host_ops.vacated */
    bool may_share;              /* it was opened by kiln_open, and may get a host */
    bool overlay;                /* engine/open/overlay.h; it is `read_only` too */

    /* Not NULL: this must succeed before the database writes (engine/open/first_write.h). */
    _Atomic(ftk_status (*)(kiln_db *db)) first_write;
    struct ftk_mutex first_write_mutex;

    struct alone *alone; /* of a guest's handle: engine/share/guest_alone.h */
    struct db_hold hold;

    struct db_events events;
    struct monitor *monitor; /* engine/open/monitor_door.h; NULL: it has none */

    struct ftk_file *lock_file;
    struct ftk_file *data;
    struct ftk_file *data_cached; /* of an overlay: the same without direct I/O */
    uint64_t private_from;        /* an overlay's first id of its own pages; else UINT64_MAX */
    struct ftk_iobufs *bufs;
    struct cache *cache;
    const struct cache_fast *fast;
    struct space *space;
    struct rfl_log *log;
    struct db_sink *sink; /* in place of the log, if it is replicated: engine/txn/db_sink.h */
    struct rfl_log *restored_log; /* borrowed, while a restore or an overlay replays it */
    struct db_filling *filling;   /* of a restore: engine/open/open.h */
    struct checkpointer *checkpointer;
    struct checkpointer_hooks hooks;

    struct db_keys keys;
    uint32_t page_bytes;
    uint32_t node_bytes; /* of a page, without the trailer that encryption needs */
    uint32_t inline_max; /* key + value bytes kept in a leaf */
    uint8_t identity[16];
    uint64_t salt;

    struct db_gap gap_queue;

    /* The writer lock.  These fields change only under queue_mutex. */
    struct ftk_mutex queue_mutex;
    struct writer_wait *queue_first, *queue_last;
    _Atomic bool queue_busy;
    bool queue_unbidden;           /* the thread for tasks has the turn, or the guest */
    uint32_t queue_guest;          /* a thread; 0: none */
    _Atomic uint32_t queue_grants; /* times that it was acquired */
    int queue_processor;           /* where the last holder acquired it; -1: unknown */
    uint32_t queue_holders[2];     /* the last thread that acquired it, and the last other one */
    uint32_t queue_returns[2];     /* times that a thread acquired it while it was one of these */
    uint64_t queue_free_ns;        /* the waiters have not seen it free since */
    uint64_t queue_asked;          /* so often others have asked for it */
    uint32_t queue_dismissed;      /* this thread does not wait for the turn; 0: none */
    struct writer_mode queue_mode;
    struct db_gap gap_writer;

    /* under the writer lock */
    struct db_snapshot newest;
    void (*unlocked)(kiln_db *db); /* db_writer_unlock clears this, and calls it at its end */
    _Atomic uint64_t changed_id;   /* snapshot_number of the last commit other than upkeep */
    bool upkeep;                   /* the write transaction is a task step, merge or compaction */
    bool expires;                  /* it only deletes due records */
    uint64_t expired_id;           /* equals changed_id if that commit was such a one */
    uint64_t before_expired_id;    /* then: the last commit that was neither that nor upkeep */
    _Atomic uint64_t birth_next;   /* changed by the holder of the turn, read by any (db_births) */
    uint64_t clock_offset_ns; /* wall minus monotonic clock at the last timed commit; 0: none */
    uint64_t birth_skip;      /* from what an earlier process left to births of this one */
    struct db_promise promise;
    struct db_presence presence;
    uint32_t reclaim_in; /* so many pages may die before the snapshots are looked at again */
    uint32_t coll_next; /* number of the next collection: it only grows, also when transactions that
                           took numbers end without a commit */
    uint64_t halved;    /* leaves that were split in the middle since the open */
    bool appends_many;  /* the last transaction put many keys behind the last of a tree */
    uint64_t appended_bytes; /* of log, by such transactions in a row */
    struct tree_walk *walks; /* DB_WALKS of them; NULL until it has a cache */

    struct db_replay replay;
    struct ftk_mutex publish_mutex;
    struct db_gap gap_published;
    struct db_published published;
    struct window window;

    /* checkpointing: the checkpointer's thread only */
    uint64_t checkpoint;              /* number of the last header */
    uint64_t durable_id;              /* its snapshot */
    uint32_t durable_coll_next;       /* ... and number of the next collection */
    uint64_t durable_root_mark;       /* ... and root_mark_of it */
    uint64_t checkpoint_births;       /* when the running one began; 0: a writer was active */
    _Atomic bool wrote_early;         /* data.kdb may have live pages that its checkpoint lacks */
    struct db_snapshot checkpoint_of; /* snapshot of the one under way */
    struct db_history history;        /* of this open: engine/open/history.h */
    uint64_t checkpoint_pages_end, checkpoint_map_hash;
    _Atomic uint64_t durable_lsn;        /* of the last header */
    _Atomic uint64_t checkpoint_wall_ns; /* when it was written */
    _Atomic uint64_t commit_wall_ns;     /* no commit so far is later; the writer raises it */
    uint64_t checkpoint_of_wall_ns;      /* no commit in checkpoint_of is later */
    _Atomic bool checkpoint_has_all;     /* of a secondary: see kiln_stat */
    /* newest snapshot that a checkpoint has pinned; PIN_ALL: one is about to */
    _Atomic uint64_t checkpoint_pin;

    _Atomic uint64_t free_in_use; /* not 0: this page has shown that the space map is damaged */
    _Atomic int failed; /* ftk_status of the failure that made the database refuse writes */
    struct ftk_mutex error_mutex;
    struct ftk_error error;
    struct ftk_error call_error;    /* of the last call on the database that failed (error_mutex) */
    struct ftk_error archive_error; /* of the archive function's last call (error_mutex) */
    _Atomic uint64_t archive_failures; /* its calls that have failed in a row */

    /* Transaction objects: engine/db/txn_objects.c. */
    struct db_gap gap_idle;
    struct txn_place places[DB_PLACES];
    _Atomic(kiln_txn *) spare_txns[2]; /* an idle reader and an idle writer that have no place */

    struct db_early early;
    struct db_watch watch;
    _Atomic(struct receipts *) receipts; /* of a handle: engine/db/receipts.h; NULL until used */
    struct db_warm warm;
    struct db_compression compression;
    struct db_slabs slabs;
    struct db_detached detached;
    struct db_worker worker;
    struct db_merger merger;
    struct db_secondary *secondary; /* NULL but with KILN_SECONDARY: engine/open/secondary.h */
    struct db_footprint *footprint; /* engine/db/footprint.h */
    _Atomic bool compacting;        /* one at a time: engine/maintain/compact.c */

    void *extension; /* what the extension shares among transactions; NULL at first */

    struct db_gap gap_open;
    _Atomic uint64_t open_txns; /* and waiting calls; txn_open_count adds the other readers */
    struct db_gap gap_counts;
    _Atomic uint64_t commits, commits_full, aborts;
    _Atomic uint64_t recovered_txns, recovered_ops, recovery_ns;
};

/* It has a roll-forward log of its own, whether that is open yet or not. */
static inline bool
db_has_log(const kiln_db *db)
{
    return (db->options.flags & (KILN_EXTERNAL_LOG | KILN_MEMORY)) == 0;
}

/* It has a file for its dirty pages. */
static inline bool
db_writes_pages(const kiln_db *db)
{
    return !db->read_only || db->overlay;
}

/* What kiln_txn_id says of a snapshot. */
static inline uint64_t
snapshot_number(const struct db_snapshot *snapshot)
{
    return snapshot->sequence != 0 ? snapshot->sequence : snapshot->id;
}

/* The low bits of its id, and the page of its catalog's root: engine/open/marked_pages.h. */
static inline uint64_t
root_mark_of(const struct db_snapshot *snapshot)
{
    return (snapshot->id << PAGE_REF_ID_BITS | page_ref_id(snapshot->catalog_root)) & INT64_MAX;
}

/* Otherwise the writers merge layers themselves. */
static inline bool
db_merges_in_background(const kiln_db *db)
{
    return !db->manual && !db->read_only && !db->unnamed;
}

static inline struct rfl_log *
db_replayed_log(const kiln_db *db)
{
    return db->restored_log != NULL ? db->restored_log : db->log;
}

/* A device failed a write or sync, or what became of a commit is not known: remembered, and every
 * later write is refused. */
ftk_status db_fail(kiln_db *db, ftk_status status);
/* The same, but a shortage of memory (ftk_error_passes) is only returned. */
ftk_status db_fail_if_final(kiln_db *db, ftk_status status);
/* What a call of the public interface returns: an error's words are kept for kiln_db_error. */
ftk_status db_answer_error(kiln_db *db, ftk_status status);
static inline ftk_status
db_answer(kiln_db *db, ftk_status status)
{
    return FTK_LIKELY(status == FTK_OK) ? status : db_answer_error(db, status);
}

/* Of a struct of options or numbers that begins by its size: somebody has set it. */
static inline bool
struct_size_is_set(size_t size)
{
    return size >= sizeof(size) && size <= 65536;
}

/*
 * Options that begin by their size, of a program with this header, an earlier or a later one: into
 * `known`, which holds the defaults.  What lies behind it must be zero, for it asks for what this
 * version does not know.  errors: FTK_INVALID, also when nobody has set the size.
 */
ftk_status struct_options_read(const void *options, const char *name, void *known,
                               size_t known_size);

void db_answer_last(kiln_db *db, struct ftk_error *error_out);
/* FTK_FAILED with the words of the first failure, or FTK_OK. */
ftk_status db_check_failed(kiln_db *db);
/* FTK_STATE in a child forked since the open: its threads and its lock are the parent's. */
ftk_status db_check_process(const kiln_db *db);
/* FTK_READONLY, with the reason why the handle cannot write. */
ftk_status db_write_refusal(const kiln_db *db);

/* Add to a count that only the holder of the writer lock changes. */
static inline void
db_count_add(_Atomic uint64_t *count, uint64_t more)
{
    atomic_store_explicit(count, atomic_load_explicit(count, memory_order_relaxed) + more,
                          memory_order_relaxed);
}

/* Decrement a count of its users, and return the count before. */
static inline uint64_t
db_use_end(kiln_db *db, _Atomic uint64_t *count)
{
    uint64_t (*const end)(kiln_db *, _Atomic uint64_t *) = atomic_load(&db->hold.use_end);

    return FTK_LIKELY(end == NULL) ? atomic_fetch_sub(count, 1) : end(db, count);
}

void db_publish(kiln_db *db, const struct db_snapshot *snapshot);
void db_published_get(kiln_db *db, struct db_snapshot *snapshot_out);
uint64_t db_published_id(kiln_db *db);
static inline uint64_t
db_published_sequence(kiln_db *db)
{
    return atomic_load(&db->published.words[6]);
}

/* Free dead pages that no pinned snapshot reaches.  By the holder of the writer's turn. */
void snapshots_reclaim(kiln_db *db, size_t most); /* extents of dead pages */
/* At a commit: the more pages have died, the sooner that is done again. */
void snapshots_note_deaths(kiln_db *db, const struct space_extents *dead);

/* Births are given by the holder of the writer's turn; those of pages on disk are below the
 * next. */
static inline uint64_t
db_births(const kiln_db *db)
{
    return atomic_load_explicit(&db->birth_next, memory_order_relaxed);
}
static inline void
db_births_raise(kiln_db *db, uint64_t next)
{
    FTK_ASSERT(next > db_births(db));
    atomic_store_explicit(&db->birth_next, next, memory_order_relaxed);
}
static inline uint64_t
db_birth_take(kiln_db *db)
{
    uint64_t birth = db_births(db);

    db_births_raise(db, birth + 1);
    return birth;
}

/* FTK_CANCELED if the database is bound to a thread that is exiting (kiln_thread_bind). */
ftk_status db_check_canceled(kiln_db *db);
/* The same, and poll the calling thread's interrupt callback.  The caller holds no lock. */
ftk_status db_check_interrupted(kiln_db *db);
/* checkpointer_run, with a wait that db_check_interrupted can end. */
ftk_status db_checkpoint_interruptible(kiln_db *db, bool forced);

/* The open has deferred its preparations for writing, and nothing has needed them yet. */
static inline bool
db_is_unwritten(kiln_db *db)
{
    return atomic_load(&db->first_write) != NULL;
}

/* Each way to the writer lock calls this first, and so has its errors: those of a write or sync. */
static inline ftk_status
db_write_prepare(kiln_db *db)
{
    ftk_status (*const prepare)(kiln_db *db) = atomic_load(&db->first_write);

    return FTK_LIKELY(prepare == NULL) ? FTK_OK : prepare(db);
}

/* Writer queue.  timeout_ms 0xffffffff: forever.  errors: FTK_TIMEOUT, but not for one who has
 * nothing before him but the thread for tasks and the guest; FTK_CANCELED (dismissed, or
 * db_check_interrupted). */
ftk_status db_writer_lock(kiln_db *db, uint32_t timeout_ms);
/* The same without a timeout and without the interrupt callback, for a caller that holds locks. */
ftk_status db_writer_lock_inside(kiln_db *db);
/* For a thread of kiln's own.  errors: FTK_CANCELED, when `ending` is set and then it is woken. */
ftk_status db_writer_lock_background(kiln_db *db, const _Atomic bool *ending);
void db_writer_wake_worker(kiln_db *db);
uint64_t db_writer_asked(kiln_db *db); /* grows with each db_writer_lock */
void db_writer_unlock(kiln_db *db);
/* Whether a thread waits for the lock that the caller holds.  If so, it gets the lock next. */
bool db_writer_is_awaited(kiln_db *db);
/* This thread (ftk_thread_id; 0: none) works for another process, of which the program knows
 * nothing: neither times out because of the other. */
void db_writer_guest(kiln_db *db, uint32_t thread);
/* This thread (ftk_thread_id) gives up waiting for the turn, now and until the next call; 0: nobody
 * does.  A close that waits for it may be made by who has the turn. */
void db_writer_dismiss(kiln_db *db, uint32_t thread);

#endif
