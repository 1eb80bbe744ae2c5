/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/streams_internal.h -- what the files of streams share.  Rules: rfl/README.md, "Streams". */
#ifndef RFL_STREAMS_INTERNAL_H
#define RFL_STREAMS_INTERNAL_H

#include "ftk/thread.h"
#include "rfl/streams_format.h"

/* ---- streams_anchor.c ---- */

struct rfl__anchor {
    struct ftk_dir *home;
    struct ftk_file *file; /* locked */
    struct rfl__slot slot; /* the newest */
    unsigned doubted;      /* the slot that is damaged, or else was written last */
    bool damaged;          /* one slot is */
    bool sure;             /* this open has written and synced both */
    bool begun;            /* the log may not be there yet, and has never been used */
};

/*
 * Read the anchor, or begin one where the directory has no trace of a log.  It is to be closed
 * whatever the status.  errors: FTK_CORRUPT, FTK_VERSION, FTK_INUSE, and those of the disk.
 */
ftk_status rfl__anchor_open(struct rfl__anchor *anchor, struct ftk_disk *disk, const char *dir);
/* The same for a reader: the anchor must exist, and its lock is shared. */
ftk_status rfl__anchor_read(struct rfl__anchor *anchor, struct ftk_disk *disk, const char *dir);
/* The log of a begun anchor is there: from now on it is missed. */
ftk_status rfl__anchor_establish(struct rfl__anchor *anchor);
/* Both slots say lsn_start, durably.  errors: FTK_IO. */
ftk_status rfl__anchor_write(struct rfl__anchor *anchor, uint64_t lsn_start);
void rfl__anchor_close(struct rfl__anchor *anchor);

/* ---- streams_index.c ---- */

/* Items of one size that come at the end and go at both ends: [head, head + count) are in use. */
struct rfl__row {
    void *items;
    size_t head, count, capacity;
};

struct rfl__range {
    uint64_t first, last;
};

struct rfl__stream {
    /* What is durable.  The writer changes it with the mutex, and reads it without. */
    struct rfl__range range;
    struct rfl__row marks; /* of the last marks.count entries: after replay, of all */
    struct rfl__row runs;  /* which cover these */
    uint8_t *state;        /* owned; NULL: there never was one */
    size_t state_size;
    uint64_t lsn_state; /* of its newest record */

    /* The writer's own: with the changes that are appended and not durable yet. */
    struct rfl__range planned;
    size_t entries_planned;
};

/* Where an entry is, and all of it but its bytes. */
struct rfl__place {
    uint64_t lsn, term;
    uint32_t size;
    uint8_t type;
};

/* A change on its way from the log into the index. */
struct rfl__step {
    uint64_t lsn;
    uint8_t *state; /* owned until the step is taken; NULL for an entry */
};

struct rfl__index {
    struct ftk_mutex mutex;
    struct rfl__stream *streams[RFL_STREAMS_MAX]; /* NULL: never written to */
    uint32_t stream_end;                          /* all from this one on are NULL */
};

void rfl__index_init(struct rfl__index *index);
void rfl__index_release(struct rfl__index *index);
/* The stream's range after the changes that are planned, and this one. */
struct rfl__range rfl__index_after(const struct rfl__index *index, const struct rfl_change *change);
/*
 * Get all memory that rfl__index_take needs for the change.  Without the mutex.
 * errors: FTK_INVALID (it cannot follow what is planned), FTK_NOMEM.
 */
ftk_status rfl__index_prepare(struct rfl__index *index, const struct rfl_change *change,
                              struct rfl__step *step_out);
/* The prepared change is in the log: the next one follows it. */
void rfl__index_plan(struct rfl__index *index, const struct rfl_change *change);
/* The oldest planned change is durable.  With the mutex. */
void rfl__index_take(struct rfl__index *index, const struct rfl_change *change,
                     const struct rfl__step *step);
/*
 * A record of the log, at open.  partial: records before the first one replayed have left the log.
 * errors: FTK_CORRUPT, FTK_NOMEM.
 */
ftk_status rfl__index_replay(struct rfl__index *index, const struct rfl_record *record,
                             bool partial, const char *dir);
/* After the last record: has every stream all of its entries?  errors: FTK_CORRUPT. */
ftk_status rfl__index_replayed(const struct rfl__index *index, const char *dir);
/* Of an entry of the stream's range.  By the writer, or with the mutex. */
struct rfl__place rfl__stream_place(const struct rfl__stream *stream, uint64_t entry_index);

/* ---- streams.c, streams_read.c ---- */

struct rfl_streams {
    struct rfl_log *log;
    struct rfl__index index;
    _Atomic uint64_t position;

    /* The writer's own. */
    struct rfl__anchor anchor;
    struct ftk_buffer steps; /* struct rfl__step of each change of the write under way */
    uint64_t checked_ns;     /* the coarse clock at the last rfl_presence_check */
    bool trim_wanted;        /* segments may be there that no stream needs */
    bool failed;
};

#endif
