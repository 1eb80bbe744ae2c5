/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl.h -- the roll-forward log: append, group commit, segments, read back, archive.
 * Rules and lock order: rfl/README.md.  Bytes: rfl/rfl_format.h.
 *
 * An LSN is a byte position in the log since its creation.  A record occupies [lsn, lsn_end); the
 * next record begins at lsn_end (a multiple of 8).  Records may cross from one segment into the
 * next only as whole records: a segment's tail that is too small is padded by a filler.
 */
#ifndef RFL_RFL_H
#define RFL_RFL_H

#include "ftk/cipher.h"
#include "ftk/disk.h"
#include "ftk/log.h"
#include "ftk/stall.h"

struct rfl_log;    /* opaque: rfl_open to rfl_close */
struct rfl_reader; /* opaque: rfl_reader_open to rfl_reader_close */

#define RFL_BODY_MAX (1u << 20) /* largest body of one record; owners split larger ones */
#define RFL_SEGMENT_BYTES_DEFAULT (64u << 20)
#define RFL_SEGMENT_BYTES_MIN (2u << 20)    /* holds a record of RFL_BODY_MAX with headers */
#define RFL_SEGMENT_BYTES_SHORT (64u << 10) /* the least that rfl_shrink leaves */

enum rfl_durability {
    RFL_LAZY, /* flushed in the background within lazy_ms */
    RFL_OS,   /* handed to the operating system: survives the process, not the machine */
    RFL_FULL, /* on stable storage */
};

struct rfl_record;

struct rfl_options {
    struct ftk_disk *disk;
    const struct ftk_log *log;    /* messages; may be NULL */
    struct ftk_stalls *stalls;    /* may be NULL */
    const struct ftk_dir *parent; /* that `dir` is relative to; NULL: the working directory */
    const char *dir;              /* created when missing (one level); looked up at open alone */
    struct ftk_file *model;       /* new segments get its rights; outlives the log; may be NULL */
    struct ftk_cipher *cipher;    /* encrypts the records' bodies; outlives the log; may be NULL */
    uint8_t identity[16];         /* of the owner; a segment of another identity is FTK_FOREIGN */
    uint8_t origin[16];           /* of the owner that it was restored from, for new segments */
    uint64_t link_start;     /* with a cipher: the end of an owner's record up to lsn_start, or 0 */
    uint32_t salt_start;     /* rfl_salt_at(lsn_start), as remembered; 0: not known.  A log that
                                     has another salt there is FTK_FOREIGN */
    uint64_t lsn_end_known;  /* not 0: the last open has written nothing past this LSN */
    uint32_t segment_bytes;  /* of new segments; multiple of 4096 */
    uint32_t buffer_bytes;   /* of each of the two buffers in flight; default 2 MiB */
    uint32_t spare_segments; /* segments kept ready; default 2 */
    uint32_t lazy_ms;        /* default 100 */
    bool proportional;       /* segments follow the owner's size, up to segment_bytes: rfl_size.h */
    bool mapped;             /* with `background`: RFL_OS may use rfl/rfl_mapped.h */
    bool read_only;          /* no append, no repair; works on a read-only file system */
    bool background;         /* a thread prepares segments ahead and serves RFL_LAZY; false: the
                                   caller's threads do it (simulation) */
    bool names_later;        /* the owner makes the names durable before it appends or replays */
    bool allow_short;        /* a log that is missing, or ends before lsn_start, is begun anew at
                                   lsn_start: the owner has everything below elsewhere */
    bool accept_loss;        /* a log that ends before its watermark is opened as far as it goes */
    bool archiving;      /* an earlier open had an archive function: without one no segment leaves.
                         The owner remembers it */
    bool fill_always;    /* no record ends so near its segment's end that no filler fits: then the
                            loss of the newest segment is always noticed */
    bool may_be_covered; /* the open before had no archive: what it released is not offered */
    /*
     * Called with a full segment's path, absolute and as of now, before it leaves the log; FTK_OK
     * says that the archive has it on stable storage: as a copy, a link, or the file itself, moved
     * away.  A segment that is not there under its name any more counts as archived; one that is
     * refused stays and is offered again, and so may one be after a crash that was taken already.
     * In order, the oldest first.  May be NULL.  Runs without locks.
     */
    ftk_status (*archive)(void *context, const char *path, uint64_t lsn_begin, uint64_t lsn_end);
    void *archive_context;
    /*
     * Fencing tokens that the owner remembers (rfl_fence_set).  A log that has another one, because
     * a copy of the owner has used it since, is FTK_STATE, and nothing is changed.  0, 0: whoever
     * has used it.
     */
    uint64_t fences[2];
    bool *begun;     /* may be NULL; else set: a new log has got its name, though the open may have
                    failed after that */
    bool *tail_lost; /* may be NULL; else set if the log ends before its watermark */
    bool *is_short;  /* may be NULL; else set if the log ends before lsn_start */
    /* May be NULL.  While the open looks for the end it shows the owner's records from lsn_start
     * on, in order, each borrowed for the call.  If it succeeds, they are those of a reader. */
    void (*seen)(void *context, const struct rfl_record *record);
    void *seen_context;
};

struct rfl_stats {
    uint64_t appends, append_bytes; /* records and their bytes with headers */
    uint64_t flushes, flush_bytes;  /* writes to the operating system, padding included */
    uint64_t syncs, sync_ns;        /* fdatasync calls and time in them */
    uint64_t waiters_served;        /* commits made durable; / syncs = group size */
    uint64_t segments, segments_spare, bytes_on_disk;
    bool files_change;        /* one is being made or retired, and bytes_on_disk may lack it */
    uint64_t archive_waiting; /* released segments that the archive does not have yet */
    uint64_t prewrites;       /* pieces written with zeros ahead of use */
    uint64_t segments_raw;    /* segments taken into use with their space allocated only */
    uint64_t lsn_oldest, lsn_end, lsn_written, lsn_durable;
};

/*
 * Open a log, creating it when `create` is set and the directory holds none.  Finds the end of the
 * log by reading from `lsn_start` (the owner's checkpoint; 0 for a new log): the end is the first
 * record that fails its checksum or its LSN.  Every record carries the LSN known to be durable when
 * it was written: a bad record at P with a valid record behind it that says durable > P is damage,
 * reported as FTK_CORRUPT with segment and offset, never cut.  A log that ends before lsn_start is
 * FTK_CORRUPT too, unless `allow_short` (then it is begun anew at lsn_start).  So is a log that
 * ends before its watermark (rfl/README.md, invariant 16), unless `accept_loss`.
 *
 * Opened for writing, all records that the owner can read are durable when this returns, also those
 * of a process that died or that failed to sync them (rfl/README.md, invariant 10).
 *
 * The owner reads its records back (rfl_reader) before the first append.
 * errors: FTK_IO, FTK_CORRUPT, FTK_FOREIGN, FTK_VERSION, FTK_NOMEM, FTK_NOSPACE, FTK_NOTFOUND (no
 * log and no `create`), FTK_INUSE (somebody has the directory's log open; readers share it),
 * FTK_STATE (options.fences).
 */
ftk_status rfl_open(const struct rfl_options *options, bool create, uint64_t lsn_start,
                    struct rfl_log **log_out);

/*
 * Make ready what may be short for a new log: the directory, and the space of a first segment.  An
 * owner who has to change something of his own before rfl_open makes the log asks for it first.
 * errors: FTK_EXISTS (there is a log), and those of rfl_open.
 */
ftk_status rfl_make_room(const struct rfl_options *options);

/*
 * Remove the log of this owner; its directory stays, and the files there that are not a log's.  It
 * is his when no segment has another identity; where he does not know his own (zeros), when it has
 * one of his fencing tokens.
 */
struct rfl_removal {
    bool try;   /* nothing is removed: could it be? */
    bool begun; /* out: some of it is gone */
};
/*
 * errors: FTK_NOTFOUND (there is no such directory), FTK_FOREIGN (the log there is not his: it
 * stays), FTK_INUSE; after any other the next call removes the rest.
 */
ftk_status rfl_remove(const struct rfl_options *options, struct rfl_removal *removal);

/* Are there segments of a log in the directory, whoever's?  Nothing is changed. */
ftk_status rfl_is_in(struct ftk_dir *dir, bool *there_out);

/* Make the names of the directory and of its files durable.  An open does, unless `names_later`. */
ftk_status rfl_names_sync(struct rfl_log *log);
/* A writable log has no record of the owner after lsn_start. */
bool rfl_is_empty(struct rfl_log *log);

/* The log's fencing token, 0: none.  Set, before the first append: durable when this returns. */
uint64_t rfl_fence(const struct rfl_log *log);
ftk_status rfl_fence_set(struct rfl_log *log, uint64_t token);

/*
 * Before the close of a log that is released to its end: it is to keep segments of about `bytes`,
 * or up to twice that (README.md, invariant 15).  *lsn_out not 0: it goes on in a new segment, and
 * the old one leaves if the owner releases this LSN before the close.  No more is appended.
 * A shortage of space or memory leaves the log as it was, and is no error.  errors: FTK_IO.
 */
ftk_status rfl_shrink(struct rfl_log *log, uint64_t bytes, uint64_t *lsn_out);
/* Flush all (as RFL_FULL unless the log has failed), stop the thread, free.  NULL is fine. */
ftk_status rfl_close(struct rfl_log *log);
/* The same for an owner that has failed elsewhere: the log does not say that it was closed. */
ftk_status rfl_abandon(struct rfl_log *log);

/*
 * Append one record.  Copies the body (gathered from parts) into the open buffer; blocks when both
 * buffers are full, and for a few changes of metadata when the next segment is not there yet.
 * Not durable until rfl_commit(lsn_end).
 *
 * shapes: sum of sizes 1..RFL_BODY_MAX.  kind is the owner's (1..255), stream likewise.
 * errors: FTK_FAILED (an earlier write or sync failed: only rfl_close is legal), FTK_NOSPACE (no
 * room for a segment), FTK_NOMEM (no memory or descriptor for one), FTK_TOOBIG, FTK_IO and others
 * (its file could not be made, or a write or sync failed: rfl_has_failed tells).  No record was
 * added; unless the log has failed, later appends may succeed.
 * locks: the append lock; callers that need an order between records serialise themselves.
 */
struct rfl_part {
    const void *memory;
    size_t size;
};
ftk_status rfl_append(struct rfl_log *log, uint32_t stream, uint8_t kind,
                      const struct rfl_part *parts, size_t part_count, uint64_t *lsn_out,
                      uint64_t *lsn_end_out);
/*
 * The same for records that end work or free space (commit, abort, delete): they may begin to use
 * the last segment kept in reserve, so that on a full disk rfl_append fails first.
 */
ftk_status rfl_append_reserved(struct rfl_log *log, uint32_t stream, uint8_t kind,
                               const struct rfl_part *parts, size_t part_count, uint64_t *lsn_out,
                               uint64_t *lsn_end_out);

/*
 * Make the log up to `lsn_end` as durable as asked.  Group commit: the first caller that finds no
 * flush under way leads one for everybody; meanwhile others append into the other buffer and wait.
 * A failure of write or sync is final for the log (FTK_IO now, FTK_FAILED later); never retried.
 */
ftk_status rfl_commit(struct rfl_log *log, uint64_t lsn_end, enum rfl_durability durability);

/*
 * After any crash the log can be opened with lsn_start = lsn.  That takes less than a commit: of
 * the segments below lsn only the last is synced.  The others never are if rfl_release(lsn) follows
 * before anything else syncs them.  By one thread at a time.  errors: as rfl_commit.
 */
ftk_status rfl_anchor(struct rfl_log *log, uint64_t lsn);
/* Advice: what is appended now will be anchored and released soon, so for three seconds nothing is
 * written back or synced that no commit has asked for. */
void rfl_defer(struct rfl_log *log);
/* Advice: the owner has begun, or ended, the checkpoint that leads to such a release.  What is
 * deferred stays so meanwhile, for twelve seconds more at most, and until the next one has had time
 * to begin. */
void rfl_defer_hold(struct rfl_log *log, bool hold);

/*
 * The owner no longer needs records below lsn: whole segments below it are archived and recycled.
 * An owner that will open with lsn_start = lsn anchors the log there first.  A segment
 * that an archive function refuses stays, and is offered again at the next release.
 */
ftk_status rfl_release(struct rfl_log *log, uint64_t lsn);

/* Behind an append of this open: the open segment is filled up, and the log goes on in the next
 * one, at *lsn_end_out.  errors: as rfl_append. */
ftk_status rfl_segment_end(struct rfl_log *log, uint64_t *lsn_end_out);
/* Behind rfl_release(lsn): return when the archive has the segments below lsn, which are offered on
 * this thread unless the keeper has taken them.  errors: FTK_IO (one was refused), and those
 * of rfl_commit. */
ftk_status rfl_archive_wait(struct rfl_log *log, uint64_t lsn);

/* The salt of the record that ends at lsn, which is from lsn_start on.  With the LSN it names one
 * state among all histories of the owner (README.md, invariant 17).  0: not known. */
uint32_t rfl_salt_at(struct rfl_log *log, uint64_t lsn);

/* The log up to here has been handed to the operating system, perhaps in the mapped buffer. */
uint64_t rfl_lsn_written(struct rfl_log *log);
uint64_t rfl_lsn_durable(struct rfl_log *log); /* the device has the log below it */
uint64_t rfl_lsn_end(struct rfl_log *log);     /* of the last append */
bool rfl_has_failed(struct rfl_log *log);  /* a write or sync has: only rfl_close is legal */
void rfl_stats(struct rfl_log *log, struct rfl_stats *stats_out);

/* A record read back; body borrowed until the next call on the reader. */
struct rfl_record {
    uint64_t lsn;
    uint64_t lsn_end;
    uint32_t stream;
    uint8_t kind;
    const uint8_t *body;
    uint32_t body_size;
};

/*
 * Read records from lsn on, with large read-ahead (1 MiB and more per read).  The log may be open
 * and growing: records up to lsn_written can be read.  lsn must be a record's beginning.
 * rfl_reader_next: FTK_NOTFOUND at the end of the log; FTK_CORRUPT names segment and offset;
 * FTK_IO, FTK_NOMEM.
 */
ftk_status rfl_reader_open(struct rfl_log *log, uint64_t lsn, struct rfl_reader **reader_out);
ftk_status rfl_reader_next(struct rfl_reader *reader, struct rfl_record *record_out);
void rfl_reader_close(struct rfl_reader *reader);

#endif
