/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/streams.h -- one roll-forward log as the logs of several consensus groups, so that one sync
 * commits for all.  Rules: rfl/README.md, "Streams".
 *
 * A stream is a row of entries with consecutive indexes, first..last (empty: last = first - 1, and
 * first is 1 in a new one), and a state: bytes of its owner, the newest of which are never lost.
 *
 * Threads: rfl_streams_write by one thread at a time.  The calls that only look may be made by any
 * number of others meanwhile.  rfl_streams_stats never waits for the device.
 */
#ifndef RFL_STREAMS_H
#define RFL_STREAMS_H

#include "ftk/buffer.h"
#include "ftk/cipher.h"
#include "ftk/disk.h"
#include "ftk/log.h"

struct rfl_streams; /* opaque: rfl_streams_open to rfl_streams_close */

#define RFL_STREAMS_MAX 1024u      /* streams are numbered from 0 */
#define RFL_ENTRY_MAX (768u << 10) /* bytes */
#define RFL_STATE_MAX (64u << 10)  /* bytes */

struct rfl_streams_options {
    struct ftk_disk *disk;
    const struct ftk_log *log; /* may be NULL */
    const char *dir;           /* made when it is missing (one level) */
    uint32_t segment_bytes;    /* as rfl_options; 0: the default */
    bool background;           /* as rfl_options */
    struct ftk_cipher *cipher; /* as rfl_options */
};

/*
 * Open the log, or begin one where there is none.  All that it holds is durable when this returns.
 * errors: those of rfl_open; damage is FTK_CORRUPT and never cut, and so are missing files.
 */
ftk_status rfl_streams_open(const struct rfl_streams_options *options,
                            struct rfl_streams **streams_out);
/* Open a log for reading; nothing is created or repaired.  errors: FTK_NOTFOUND, FTK_INUSE too. */
ftk_status rfl_streams_open_reading(const struct rfl_streams_options *options,
                                    struct rfl_streams **streams_out);
ftk_status rfl_streams_close(struct rfl_streams *streams); /* frees whatever the status; NULL too */

struct rfl_entry {
    uint64_t index, term;
    uint8_t type;          /* the owner's */
    struct ftk_span bytes; /* 0 to RFL_ENTRY_MAX */
};

enum rfl_change_kind {
    /* `entry`, with first <= index <= last + 1.  Entries from that index on are cut first. */
    RFL_APPEND,
    /* `state` replaces the state, and with it entries below `first` are released: old first <=
     * first <= last + 1.  Segments that no stream needs any more leave the log. */
    RFL_STATE,
    /* `state` replaces the state, and with it all entries go; the next one is `first`, any >= 1. */
    RFL_RESET,
};

struct rfl_change {
    enum rfl_change_kind kind;
    uint32_t stream;
    struct rfl_entry entry;
    struct ftk_span state;
    uint64_t first;
};

/*
 * Make the changes in order, and durable with one sync.  A crash leaves the streams as they were
 * after some number of the changes: each is atomic, and none overtakes another.
 *
 * *done_out: so many are made and durable; all of them with FTK_OK.
 * errors: FTK_NOSPACE and FTK_NOMEM pass, and the rest may be tried again; states may use the log's
 * reserve, so that a full log can be released.  After any other only rfl_streams_close is legal:
 * FTK_INVALID (the change at *done_out breaks its rule above, and is not written), FTK_IO (an open
 * may find more changes made than *done_out).
 */
ftk_status rfl_streams_write(struct rfl_streams *streams, const struct rfl_change *changes,
                             size_t count, size_t *done_out);

struct rfl_stream_info {
    uint64_t first, last;
    struct ftk_span state; /* empty: there never was one; borrowed until the next write */
};
struct rfl_stream_info rfl_stream_info(struct rfl_streams *streams, uint32_t stream);
/* An entry of first..last without a read: bytes.size is right, bytes.bytes is NULL. */
struct rfl_entry rfl_stream_describe(struct rfl_streams *streams, uint32_t stream, uint64_t index);

/*
 * Read the entries first..last of a stream in order; each is borrowed for the call of `each`, whose
 * status ends the reading unless it is FTK_OK.  Entries that a write changes meanwhile come as they
 * were or as they are.
 * errors: FTK_NOTFOUND (the next one is released, cut, or not written yet), FTK_CORRUPT, FTK_IO,
 * FTK_NOMEM.
 */
ftk_status rfl_stream_read(struct rfl_streams *streams, uint32_t stream, uint64_t first,
                           uint64_t last,
                           ftk_status (*each)(void *context, const struct rfl_entry *entry),
                           void *context);

struct rfl_streams_stats {
    /* The end of the last durable change, as an LSN.  It grows with every write, and no crash or
     * open makes it smaller than a value that was told. */
    uint64_t position;
    uint64_t disk_bytes; /* of all files */
    bool files_change;   /* disk_bytes may lack one that is being made or retired */
    uint64_t syncs, sync_ns;
};
struct rfl_streams_stats rfl_streams_stats(struct rfl_streams *streams);

#endif
