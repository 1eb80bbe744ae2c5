/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_internal.h -- what the files of rfl/ share.  Rules and lock order: rfl/README.md.
 *
 *   rfl_format.c      bytes
 *   rfl_segment.c     files: make, pre-write, activate, retire
 *   rfl_size.c        the size of new segments; shrinking
 *   rfl_scan.c        sequential reading of records, shared by open and readers
 *   rfl_open.c        open, find the end, close
 *   rfl_append.c      records into the buffers
 *   rfl_flush.c       write, sync, group commit
 *   rfl_watermark.c   the durable position, recorded outside the segments
 *   rfl_background.c  the two threads; release and archive
 *   rfl_salt.c        the salt at an LSN
 *   rfl_reader.c      records back
 *   rfl_check.c       what holds at any time
 */
#ifndef RFL_RFL_INTERNAL_H
#define RFL_RFL_INTERNAL_H

#include <stdatomic.h>
#include <string.h>

#include "ftk/buffer.h"
#include "ftk/job.h"
#include "rfl/rfl.h"
#include "rfl/rfl_format.h"

/* Two of them, and what the owner reads, should stay in a core's second-level cache. */
#define RFL_BUFFER_BYTES_DEFAULT (2u << 20)
#define RFL_BUFFER_BYTES_MIN ((1u << 20) + (64u << 10)) /* RFL_BODY_MAX, headers, a tail block */
#define RFL_SPARE_SEGMENTS_DEFAULT 2u
#define RFL_LAZY_MS_DEFAULT 100u
#define RFL_HELD_LAZY_NS 500000000u /* the longest with a hold: a follower sees only written log */
/* The smallest usual segment.  Each next one doubles it, up to rfl__bytes_max. */
#define RFL_SEGMENT_BYTES_FIRST (4u << 20)
/* Segments ready beyond the open one that, on a full disk, only rfl_append_reserved may use. */
#define RFL_RESERVE_SEGMENTS 1u
/* A sync over pre-written blocks saves 70 to 140 us, and pre-writing takes up to 2 us for each KiB.
 * So it is done behind so many syncs in a row of no more than so many bytes, a piece at a time.
 * The pieces of an open double up to RFL_PREWRITE_BYTES, so that a quiet writer wastes little. */
#define RFL_PREWRITE_DOUBLINGS 6u
#define RFL_PREWRITE_SYNCS 16u
#define RFL_PREWRITE_SYNC_BYTES (32u << 10)
#define RFL_PREWRITE_BYTES (1u << 20)
/* Changes that pile up in the operating system before it is asked to write them back. */
#define RFL_WRITEBACK_BYTES (4u << 20)
/* rfl_defer holds so long, and for so many segments: each keeps a descriptor and the system's
 * memory, and the next RFL_FULL commit waits for them all. */
#define RFL_DEFER_NS 3000000000u
#define RFL_DEFER_SEGMENTS 24u
/* longer at most, should checkpoints hang or fail */
#define RFL_DEFER_HOLD_NS UINT64_C(12000000000)
#define RFL_DEFER_GRACE_NS 1000000000u      /* from the end of one checkpoint to the next */
#define RFL_TIGHT_BYTES (UINT64_C(4) << 30) /* free on the disk: a few steps of a growing file */
/* The syncs that make a segment wait behind the owner's checkpoint, up to 1.6 s (measured).  So a
 * deferred stream has as many made ahead as it fills in that time, unless the disk is tight. */
#define RFL_LEAD_NS 1600000000u
#define RFL_LEAD_SEGMENTS 16u

/* One segment in use, from the oldest kept to the one prepared behind the open one. */
struct rfl__segment {
    struct rfl__segment *next;
    uint64_t number;
    uint64_t lsn_begin;           /* of the record area */
    uint64_t lsn_records;         /* first record */
    uint64_t lsn_end;             /* of the record area */
    uint64_t bytes;               /* of the file */
    struct ftk_identity identity; /* of the file: no other one is touched under its name */
    struct ftk_file *file;        /* open from activation until synced to its end; else NULL */
    bool dirty;                   /* written since its last sync */
    bool raw;                     /* its blocks were not all written once */
    bool covered;                 /* released and never synced: README.md, invariant 14 */
    bool leaving;                 /* being archived and recycled: no new readers */
    bool archived;                /* the archive has it; set by the holder of `recycling` */
    bool erased;                  /* it is never recycled: README.md, invariant 18 */
    uint32_t users;               /* threads that use `file` without the mutex: it is not closed */
    uint32_t readers;
    char *path; /* the directory's and its name: for messages; the name is rfl__file_name */
    const struct ftk_dir *dir; /* of a view (rfl_view.c): where it lies; NULL: in the log's own */
};

/* A file without a place in the log. */
struct rfl__spare {
    struct rfl__spare *next;
    uint64_t bytes;
    struct ftk_identity identity; /* of the file, as in rfl__segment */
    bool prewritten; /* named .spare; else raw: space is allocated, named .new, nothing is synced */
    char *path;
};

/*
 * A buffer holds the log bytes [lsn_base, lsn_base + used) of one segment; lsn_base is a multiple
 * of RFL_BLOCK.  lsn_end is the end of its last record: lsn_base + used, or the end of the segment
 * after a filler.
 */
struct rfl__buffer {
    uint8_t *memory;
    struct rfl__segment *segment;
    uint64_t lsn_base;
    uint64_t used;
    uint64_t lsn_end;
    uint64_t zero_from, zero_to; /* of the memory: zeros when it was last padded */
};

/* A thread waiting for a sync; on that thread's stack.  See rfl_flush.c. */
struct rfl__waiter {
    struct rfl__waiter *next;
    uint64_t lsn_end;
    struct ftk_mutex mutex; /* guards `state` and its signal; innermost lock */
    struct ftk_cond cond;
    enum { RFL__WAITING, RFL__SERVED, RFL__LEAD } state;
    bool failed;
};

/* Records have this salt up to this LSN. */
struct rfl__salt_end {
    uint64_t lsn;
    uint32_t salt;
};

/* rfl/rfl_mapped.h */
struct rfl__mapped {
    uint8_t *memory;      /* NULL: appends copy nothing */
    uint64_t lsn_omitted; /* the end of the last bytes that were not copied */
    bool allowed, exists;
    bool changing;       /* slot: a thread creates or removes the file; wait for `prepared` */
    uint32_t commits;    /* that have written, since since_ns */
    uint64_t since_ns;   /* while the file exists: when lsn_tended last changed */
    uint64_t lsn_tended; /* lsn_end at the flusher's last turn */
    uint64_t due_ns;     /* its next turn; 0: there is none */
    uint8_t *image;      /* for scans; NULL while the log is open for writing */
};

struct rfl_log {
    /* Constant after open. */
    struct ftk_disk *disk;
    const struct ftk_log *messages;
    struct ftk_stalls *stalls;
    struct ftk_dir *home;       /* all names of files are looked up in it */
    char *home_origin;          /* ftk/origin.h; NULL if the log is read-only */
    struct ftk_file *model;     /* rfl_options.model */
    struct ftk_file *lock_file; /* keeps others out; NULL: none, on read-only media */
    uint64_t fence;             /* the token in that file, 0: none; changed at open alone */
    char *dir;                  /* how it was named: for messages */
    uint8_t identity[16];
    uint8_t origin[16];
    struct ftk_buffer salt_ends; /* of struct rfl__salt_end: what the open found */
    uint64_t lsn_start;
    uint64_t seed;
    struct ftk_cipher *cipher; /* rfl_options.cipher */
    uint64_t link_start;       /* likewise */
    uint64_t segment_bytes;
    uint64_t buffer_bytes;
    uint64_t stream_bytes; /* the flusher begins to write when the buffer holds as much */
    uint64_t filler_bytes; /* that records leave at the end of a segment */
    uint32_t spare_segments;
    uint64_t lazy_ns;
    bool proportional;
    bool read_only, names_later;
    bool background;
    bool may_be_covered;
    bool archiving; /* segments leave through `archive` alone; without it none does */
    ftk_status (*archive)(void *context, const char *path, uint64_t lsn_begin, uint64_t lsn_end);
    void *archive_context;

    struct ftk_mutex mutex; /* the append lock: guards everything below */

    /* Segments: oldest .. active .. last. */
    struct rfl__segment *oldest;
    struct rfl__segment *last;
    struct rfl__spare *spares;
    uint32_t spare_count;
    uint32_t segments_begun;   /* since the open */
    uint64_t file_number_next; /* for names of spares; above every number seen */
    uint64_t owner_bytes;      /* of rfl_owner_bytes_set */
    uint64_t switch_ns;        /* when the last segment ended; 0: none has */
    uint64_t pace_bytes;       /* a segment of this size lasts long enough to prepare the next */
    uint64_t kept_bytes;       /* of rfl_shrink; 0: the close keeps segments as they are */
    bool preparing;            /* slot: one thread makes segments and raw spares */
    bool recycling;            /* slot: one thread retires segments */
    struct ftk_cond prepared;  /* broadcast when the slot `preparing` is free again */
    struct ftk_cond recycled;  /* the same for `recycling`, and a segment has left */
    uint64_t lsn_release;      /* the owner needs nothing below */
    uint64_t lsn_anchor;       /* of the last rfl_anchor that synced one segment alone */
    bool released;             /* rfl_release was called since open */

    struct { /* README.md, invariant 19 */
        _Atomic bool exists;
        bool running; /* its follower is */
        uint64_t lsn, bytes_max;
        uint64_t lsn_yielded; /* it keeps no segment below */
    } hold;

    /* Appending. */
    struct rfl__buffer buffers[2];
    unsigned active;
    uint32_t salt; /* of the last record; of all records of this open once it has begun */
    struct rfl__salt_end inherited; /* where this open's epoch record is, and the salt before it */
    bool epoch_begun;               /* this open has written its epoch record */
    bool tail_unclean;  /* bytes behind lsn_end may hold old records: write the tail block first */
    bool stream_wanted; /* the flusher has been told */

    /* Flushing. */
    bool writing;         /* slot: one write to the files under way */
    bool syncing;         /* slot: one sync under way, handed from leader to leader */
    struct ftk_cond turn; /* broadcast when the slot `writing` is free again */
    uint32_t turn_waiters;
    struct rfl__waiter *waiters_first; /* for a sync, in order of arrival */
    struct rfl__waiter *waiters_last;
    uint32_t waiter_count;
    /* For gather() of rfl_flush.c. */
    uint32_t committers;   /* threads seen committing around the last sync */
    uint32_t gather_skip;  /* syncs to come that do not gather */
    uint32_t gather_vain;  /* times in a row that nobody came */
    uint64_t sync_ns_mean; /* moving mean of a sync's time */
    /* For the decision to pre-write. */
    uint64_t syncs_small;    /* led for RFL_FULL commits, in a row */
    uint64_t lsn_prewritten; /* the last piece ends here */
    bool hurry;              /* a switch found no next segment: two are kept behind the active */
    bool failed;
    struct ftk_error error; /* why */

    _Atomic uint64_t lsn_end;     /* of the last append */
    _Atomic uint64_t lsn_kept;    /* in the segments or in the mapped buffer */
    _Atomic uint64_t lsn_written; /* in the segments */
    _Atomic uint64_t lsn_durable; /* on stable storage, or covered by the owner */

    struct rfl__mapped mapped;

    /* The watermark: README.md, invariant 16. */
    uint64_t lsn_owned;             /* end of the owner's last record */
    uint64_t lsn_watermark;         /* as last read or written */
    uint64_t lsn_watermark_due;     /* what it should be */
    bool watermark_writing;         /* slot: one write at a time, so that it only rises */
    uint64_t watermark_spent_ns;    /* the leaders' budget of writes is used up to this time */
    uint64_t watermark_sync_ns;     /* when it is to be synced; 0: it is unchanged */
    uint64_t watermark_deadline_ns; /* when the flusher next writes or syncs it; 0: never */

    /* Background work. */
    struct ftk_job flusher, keeper;
    bool stop;
    bool suspended; /* rfl_suspend.h */
    uint64_t stamp; /* of the open segment, at the suspension: ftk/origin.h */
    struct { /* rfl_lazy.h */
        struct ftk_file *file; /* NULL: no marks are shown */
        uint64_t first, set;   /* `set` has a bit for each mark */
        unsigned period;
    } lazy_marks;
    uint64_t lazy_deadline_ns; /* 0: nothing lazy is waiting */
    uint64_t defer_ns;         /* until then: rfl_defer */
    /* or until then, while lsn_deferred is not durable: rfl_defer_hold */
    uint64_t hold_ns;
    uint64_t lsn_defer_begin; /* the end, at its first call since it last ran out */
    uint64_t lsn_deferred;    /* the end, at its last call */
    uint32_t lead;            /* segments wanted behind the active one until then */
    bool keeper_wanted;
    uint64_t lsn_prepare;   /* the keeper is to prepare segments when lsn_end reaches it */
    bool prepare_wanted;    /* the keeper has been told */
    bool no_space;          /* the last attempt to prepare a segment met a full disk */
    bool shortage_told;     /* the keeper's own: it has warned that it can prepare no segment */
    uint64_t lsn_writeback; /* the operating system was asked to write back all below */
    bool writeback_wanted;

    struct rfl_stats stats; /* counters only */
};

/* ---- rfl_segment.c ---- */

struct rfl__found { /* what a directory holds */
    struct rfl__segment *oldest;
    struct rfl__segment *last;
    struct rfl__spare *spares;
    uint32_t spare_count;
    uint64_t file_number_next;
};

/* The last part of a path of ours, which a directory knows. */
static inline const char *
rfl__file_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

/*
 * Open a file of the log.  A file that is to be changed must be the one that stood under this name
 * when the log made or found it: FTK_FOREIGN, and nothing is touched, when another has taken its
 * place.  identity NULL: it is about to become known.
 */
ftk_status rfl__file_open(const struct rfl_log *log, const char *path, unsigned flags,
                          const struct ftk_identity *identity, struct ftk_file **file_out);
ftk_status rfl__file_remove(const struct rfl_log *log, const char *path,
                            const struct ftk_identity *identity);
/* Does this name still stand for the file that it stood for?  FTK_FOREIGN when it does not. */
ftk_status rfl__file_check(const struct rfl_log *log, const char *path,
                           const struct ftk_identity *wanted);

/* rfl/rfl_open.c: without its directory; and with whatever it has. */
ftk_status rfl__log_new(const struct rfl_options *options, struct rfl_log **log_out);
void rfl__log_free(struct rfl_log *log);

uint64_t rfl__offset(const struct rfl__segment *segment, uint64_t lsn);
ftk_status rfl__name_path(const char *dir, uint64_t number, const char *suffix, char **path_out);
/* Number of a name with this suffix; false when it is not one. */
bool rfl__name_parse(const char *name, const char *suffix, uint64_t *number_out);
void rfl__segment_free(struct rfl__segment *segment); /* closes its file; NULL is fine */
void rfl__spare_free(struct rfl__spare *spare);
/* Open the log's directory, keep others out, read the fencing token (rfl_home.c). */
ftk_status rfl__home_open(struct rfl_log *log, const struct rfl_options *options, bool create);
/* Is the directory still this log's?  Before each use of a name in it.  errors: FTK_FOREIGN. */
ftk_status rfl__home_check(const struct rfl_log *log);
/* The identity that a file of the log keeps when it is written or renamed (ftk/local_file.h). */
struct ftk_identity rfl__home_identity(const struct rfl_log *log, const struct ftk_file *file);
/* errors: FTK_STATE. */
ftk_status rfl__fence_check(const struct rfl_log *log, const struct rfl_options *options);
/* List the directory, read every segment's header, check that the chain is whole from the segment
 * that holds lsn_start on.  Fills the log's lists.  errors: see rfl_open; FTK_NOTFOUND: no log. */
ftk_status rfl__segments_load(struct rfl_log *log, uint64_t lsn_start);
/* What may be short for the very first segment of a log, or of one begun anew: its file, with its
 * space.  Then the segment.  Not locked: open only. */
ftk_status rfl__segment_first_room(struct rfl_log *log);
ftk_status rfl__segment_create_first(struct rfl_log *log, uint64_t number, uint64_t lsn_start);
/* Turn segments behind `tail` into spares, newest first. */
ftk_status rfl__segments_cut(struct rfl_log *log, struct rfl__segment *tail);
/*
 * With the mutex, which is dropped meanwhile: make sure that a segment is there behind the active
 * one and `ready` files in all are (spares included).  errors: any, and the log is as it
 * was, unless a write or sync failed: then the log has (`failed`).
 */
ftk_status rfl__segments_prepare(struct rfl_log *log, uint32_t ready);
uint32_t rfl__segments_ready(const struct rfl_log *log);
/* A log that has a segment to release gets its reserve now, if the disk has room for it.  Not
 * locked.  errors: the log has failed. */
ftk_status rfl__reserve_make(struct rfl_log *log);
/* Space that is taken may be missed, and what is given back be gone at once.  Not locked. */
bool rfl__disk_is_tight(const struct rfl_log *log);
/* Take one segment off the log for good: a spare when it serves, else removed.  Not locked. */
ftk_status rfl__segment_retire(struct rfl_log *log, struct rfl__segment *segment);
/* At close: raw spares are of no use to the next open, and of the others no more are likely to be
 * than this one has used. */
void rfl__spares_trim(struct rfl_log *log);
/* With the slot `preparing` and the mutex, which is dropped meanwhile: remove all spares, and let a
 * new file become the last segment. */
ftk_status rfl__segment_add_unused(struct rfl_log *log);
/* With the slot `preparing` and the mutex, which is dropped meanwhile: a new file of so many bytes
 * becomes the last segment.  A close has no other thread, and needs no slot. */
ftk_status rfl__segment_add_sized(struct rfl_log *log, uint64_t bytes);
/* Likewise: one spare of about so many bytes remains, or none below RFL_SEGMENT_BYTES_PAIRED. */
void rfl__spares_fit(struct rfl_log *log, uint64_t bytes);
/* Sync the log's directory.  A failure is final.  Not locked. */
ftk_status rfl__dir_sync(struct rfl_log *log);

/* The stored size of an owner's body. */
static inline uint64_t
rfl__body_bytes(const struct rfl_log *log, uint64_t size)
{
    return log->cipher != NULL ? size + RFL_CIPHER_BYTES : size;
}

/* ---- rfl_size.c ---- */

/* The size of a new log's segment.  Not locked. */
uint64_t rfl__bytes_first(const struct rfl_log *log);
/* With the mutex: the size up to which segments double, and that of a segment created now. */
uint64_t rfl__bytes_max(const struct rfl_log *log);
uint64_t rfl__bytes_wanted(const struct rfl_log *log);
/* With the mutex: the open segment ends, with so many bytes of records. */
void rfl__pace_note(struct rfl_log *log, uint64_t bytes);

/* ---- rfl_scan.c ---- */

/* Sequential reading.  One thread. */
struct rfl__scan {
    const struct rfl_log *log;
    struct ftk_file *file;
    struct rfl__segment *segment; /* borrowed */
    uint8_t *memory;
    uint64_t capacity;
    uint64_t read_bytes; /* of the next read at least */
    uint64_t lsn_have;   /* memory holds [lsn_have, lsn_have_end) of the segment */
    uint64_t lsn_have_end;
    uint64_t lsn;         /* of the next record */
    uint64_t lsn_limit;   /* nothing at or above is read as a record */
    uint64_t lsn_passed;  /* encrypted log: the end of the owner's last record, or the start */
    uint32_t salt;        /* of the record before */
    uint32_t salt_before; /* of the record before that one; 0: not known */
    struct ftk_buffer *salt_ends; /* NULL, or gets an entry for the first record and each epoch */
    struct ftk_buffer *mapped_lsns; /* NULL, or gets those of the records from the mapped buffer */
    bool salt_known;
    bool closed; /* the record before says: log closed */
    bool filled; /* it is a filler: the log goes on in the next segment */
};

ftk_status rfl__scan_init(struct rfl__scan *scan, const struct rfl_log *log);
void rfl__scan_release(struct rfl__scan *scan);
ftk_status rfl__scan_enter(struct rfl__scan *scan, struct rfl__segment *segment, uint64_t lsn);
/*
 * The next record within the segment, internal ones included; *verdict_out RFL__GOOD with header
 * and body (borrowed until the next call), RFL__MORE at the segment's end, RFL__BAD: no record of
 * this log's chain at scan->lsn.  errors: FTK_IO.
 */
ftk_status rfl__scan_next(struct rfl__scan *scan, enum rfl__verdict *verdict_out,
                          struct rfl__record_header *header_out, const uint8_t **body_out);
/* The record that rfl__scan_next has just given, as its owner sees it. */
static inline struct rfl_record
rfl__scan_record(const struct rfl__scan *scan, const struct rfl__record_header *header,
                 const uint8_t *body)
{
    return (struct rfl_record){.lsn = header->lsn,
                               .lsn_end = scan->lsn,
                               .stream = header->stream,
                               .kind = header->kind,
                               .body = body,
                               .body_size = header->body_size};
}
/*
 * Is there behind the bad record at lsn_bad a record that says that more than lsn_bad was durable?
 * From `scan`'s place, at most bytes_max further in this segment.
 */
ftk_status rfl__scan_claims(struct rfl__scan *scan, uint64_t lsn_bad, uint64_t bytes_max,
                            bool *damaged_out);

/* Are there zeros where a record's header would be? */
ftk_status rfl__scan_blank(struct rfl__scan *scan, bool *blank_out);

/* ---- rfl_reader.c ---- */

/* Where the records of the segment begin that holds lsn, and those of the oldest.  Not locked. */
uint64_t rfl__segment_begin(struct rfl_log *log, uint64_t lsn, uint64_t *lsn_oldest_out);
/*
 * Read written bytes of the log from lsn on, as far as its segment goes: *size_out of them, none
 * when that segment has left.  Not locked.  errors: FTK_IO, FTK_CORRUPT, FTK_NOMEM.
 */
ftk_status rfl__bytes_read(struct rfl_log *log, uint64_t lsn, void *memory, size_t size,
                           size_t *size_out);

/* ---- rfl_salt.c ---- */

/* At the end of the search for the log's end: see rfl_options.salt_start.  errors: FTK_FOREIGN,
 * FTK_NOMEM. */
ftk_status rfl__salt_check(struct rfl_log *log, uint64_t lsn_start, uint32_t salt_start);

/* ---- rfl_check.c ---- */

/* With the mutex: assert the log's invariants.  True, so that FTK_DEBUG_ASSERT can call it. */
bool rfl__check(const struct rfl_log *log);

/* ---- rfl_append.c ---- */

/* The record that says that the log was closed; flushed by the caller. */
ftk_status rfl__append_close(struct rfl_log *log);
/* The same at the beginning of the next segment, which is there. */
ftk_status rfl__append_close_in_next(struct rfl_log *log);
/* With the mutex, dropped meanwhile: end segments with fillers until this one is the active one. */
ftk_status rfl__append_skip_to(struct rfl_log *log, const struct rfl__segment *segment);

/* ---- rfl_flush.c ---- */

ftk_status rfl__failed(struct rfl_log *log); /* with the mutex: FTK_FAILED and why */
void rfl__fail(struct rfl_log *log);         /* with the mutex: this thread's last error is final */
/* With the mutex, dropped meanwhile: write what the active buffer holds. */
ftk_status rfl__write(struct rfl_log *log);
/* Without the mutex: lsn_end on stable storage, whatever else is waiting too.  asked: an owner's
 * RFL_FULL commit wants it. */
ftk_status rfl__sync(struct rfl_log *log, uint64_t lsn_end, bool asked);

/* ---- rfl_watermark.c ---- */

/* Read the watermark of a log that is not open; 0 if it has none or it cannot be read.  seed: of
 * the log's records.  errors: FTK_NOMEM. */
ftk_status rfl__watermark_peek(const struct ftk_dir *dir, uint64_t seed, uint64_t *lsn_out);
/* The next three are for the open.  `lower` is durable when it returns. */
ftk_status rfl__watermark_load(struct rfl_log *log);
ftk_status rfl__watermark_lower(struct rfl_log *log, uint64_t lsn);
/* The log ends at lsn_end: FTK_CORRUPT if that is below the watermark, unless accept_loss. */
ftk_status rfl__watermark_check(struct rfl_log *log, uint64_t lsn_end, bool accept_loss);
/* With the mutex, dropped meanwhile: the open or the leader of a sync records how far the log is
 * synced; the flusher writes and syncs what is due, and leaves a failure in log->error. */
ftk_status rfl__watermark_raise(struct rfl_log *log, uint64_t lsn_synced);
void rfl__watermark_sync(struct rfl_log *log);

/* ---- rfl_hold.c; both with the mutex ---- */

/* Does the follower still need this segment, and may it keep it?  Later ones then stay too. */
bool rfl__hold_keeps(const struct rfl_log *log, const struct rfl__segment *segment);
/* The segments below lsn must leave now.  A running follower gets a few seconds to copy them,
 * during which the mutex is dropped. */
void rfl__hold_yield(struct rfl_log *log, uint64_t lsn);

/* ---- rfl_background.c ---- */

ftk_status rfl__threads_start(struct rfl_log *log);
void rfl__threads_stop(struct rfl_log *log);
/* Archive and recycle what the owner has released. */
void rfl__recycle(struct rfl_log *log);
/* With the mutex, dropped meanwhile: return when each segment below lsn has left, or must stay. */
void rfl__recycle_wait(struct rfl_log *log, uint64_t lsn);
/* The flusher leaves the log in the system's memory for now.  With the mutex. */
bool rfl__is_deferred(const struct rfl_log *log);
void rfl__flusher_wake(struct rfl_log *log); /* with the mutex; so the others */
void rfl__keeper_wake(struct rfl_log *log);  /* to release */
void rfl__prepare_wake(struct rfl_log *log); /* to prepare ahead */

#endif
