/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine.h -- the state machines of a node's shards, all in one store: apply,
 * read, export a snapshot, import one.  Rules: replication/machine/README.md.
 *
 * The same entries give the same state and the same replies on every replica, however they are cut
 * into calls.  No bytes of an entry are an error of the call: a malformed request gets an error as
 * its reply, and changes nothing.
 *
 * Threads: apply and import by one thread at a time; reads and exports by any others beside it.
 * Errors of all calls are the store's.  A call that fails has changed nothing and may be repeated.
 */
#ifndef REPLICATION_MACHINE_H
#define REPLICATION_MACHINE_H

#include "ftk/buffer.h"

struct store;
struct machine;        /* opaque: machine_open to machine_close */
struct machine_rest;   /* opaque: what is left of a large reply */
struct machine_export; /* opaque: a pinned snapshot of a shard */

#define MACHINE_NOTE_MAX (60u << 10)
#define MACHINE_CHUNK_MAX (1u << 20) /* bytes of a chunk of a snapshot */

/* Shards are numbered from 1.  The store stays the caller's.  Nothing is written. */
ftk_status machine_open(struct store *store, struct machine **machine_out);
void machine_close(struct machine *machine); /* NULL is fine */

/* Where a shard stands; all 0 for one that has never applied an entry. */
struct machine_position {
    uint64_t index, term; /* of the last entry */
    uint64_t clock_ms;    /* the highest time of any entry; keys that are due by it are hidden */
    uint64_t due_ms;      /* from when on a tick has work to do; 0: never */
    uint64_t keys, keys_expiring;
    uint64_t clients_retired; /* whose stored replies were evicted */
    uint64_t unfinished; /* of a database: so many last entries are of an open transaction */
};
/* The last note is added to *note_out, which may be NULL. */
ftk_status machine_position(struct machine *machine, uint32_t shard,
                            struct machine_position *position_out, struct ftk_buffer *note_out);

/* Add the last MACHINE_CATALOG entry, if there was one, to `catalog`. */
ftk_status machine_catalog(struct machine *machine, struct ftk_buffer *catalog);
/* From now on machine_apply fails with FTK_VERSION at an entry version, a kind of request or a
 * command that it does not know.  A later release may have given them a meaning. */
void machine_refuse_unknown(struct machine *machine);

/* A reply in RESP: `bytes`, and behind them, if it is large, what `rest` gives. */
struct machine_reply {
    struct ftk_buffer bytes;
    struct machine_rest *rest; /* owned; it may pin a snapshot of the store */
};
void machine_reply_release(struct machine_reply *reply); /* by any thread; it does not wait */
/* The memory that releasing it gives back, with its share of what replies have in common. */
size_t machine_reply_held_bytes(const struct machine_reply *reply);
/* Replace reply->bytes by the next part, some hundred KiB; reply->rest is NULL with the last.
 * After an error the bytes are empty, and the same part can be asked for again. */
ftk_status machine_reply_next(struct machine_reply *reply);

/* ---- apply ---- */

enum machine_entry_type {
    MACHINE_REQUESTS = 1, /* request_entry_begin and what follows it */
    MACHINE_EMPTY = 2,
    MACHINE_NOTE = 3,    /* bytes of the owner, kept with the position and in snapshots */
    MACHINE_CATALOG = 4, /* likewise, in shard 1: replication/catalog.h */
    MACHINE_CHANGES = 5, /* not for this machine: a database's (engine/changes/changes_format.h) */
};

struct machine_entry {
    uint32_t shard;
    enum machine_entry_type type;
    uint64_t index, term; /* index: one above the shard's position */
    struct ftk_span bytes;
    /* NULL, or an empty reply for each request of the entry.  They are empty after an error. */
    struct machine_reply **replies;
    size_t reply_count;
};
/* All of them in one transaction of the store.  A note above MACHINE_NOTE_MAX is not kept.
 * errors: FTK_INVALID (an index is not the next one). */
ftk_status machine_apply(struct machine *machine, const struct machine_entry *entries,
                         size_t count);

/* ---- read ---- */

struct machine_read {
    struct ftk_span request; /* one whose commands only read */
    struct machine_reply *reply;
};
/*
 * The first *count of them, on one snapshot, which is at *index_out.  It stops early, but not
 * before one is made, when they have been much work or their replies are large; *count then says
 * how many are made.  wall_ms decides nothing but how much is left of a time to live.  The replies
 * are empty after an error.
 */
ftk_status machine_read(struct machine *machine, uint32_t shard, uint64_t wall_ms,
                        const struct machine_read *reads, size_t *count, uint64_t *index_out);
/*
 * The same for a thread that must not wait, and has a fraction of a millisecond: all `count` of
 * them, or none.  errors: FTK_WOULDBLOCK (the store would wait, or they could be much work).
 */
ftk_status machine_read_nowait(struct machine *machine, uint32_t shard, uint64_t wall_ms,
                               const struct machine_read *reads, size_t count, uint64_t *index_out);

/* ---- snapshots ---- */

ftk_status machine_export_open(struct machine *machine, uint32_t shard,
                               struct machine_position *position_out,
                               struct machine_export **export_out);
/* Add the next chunk, of about bytes_aim and at most MACHINE_CHUNK_MAX bytes, to *chunk.  A chunk
 * follows only the one before it of the same export.  errors: FTK_STATE (behind the last). */
ftk_status machine_export_next(struct machine_export *export, size_t bytes_aim,
                               struct ftk_buffer *chunk, bool *last_out);
/* The next chunk is the one of this number, which an import with that bookmark expects; no wait.
 * errors: FTK_INVALID (the import is of another state, or the bookmark is malformed). */
ftk_status machine_export_seek(struct machine_export *export, uint64_t number,
                               struct ftk_span bookmark);
void machine_export_close(struct machine_export *export); /* NULL is fine; it does not wait */

/*
 * Chunks are gathered beside the shard, which goes on applying meanwhile, and put in its place in
 * one transaction.  begin throws away what an earlier import has left, also one before a crash.
 * errors: FTK_INVALID (chunk: it is malformed or not the next one; end: the last has not come).
 */
ftk_status machine_import_begin(struct machine *machine, uint32_t shard);
ftk_status machine_import_chunk(struct machine *machine, uint32_t shard, struct ftk_span chunk);
ftk_status machine_import_end(struct machine *machine, uint32_t shard);

struct machine_import {
    uint64_t chunks; /* that neither end nor begin has followed; 0: there is no import */
    uint64_t index;  /* of the snapshot */
    bool ended;      /* the last chunk is among them */
};
/* How far an import has come.  Its bookmark is added to *bookmark_out, which may be NULL. */
ftk_status machine_import_left(struct machine *machine, uint32_t shard,
                               struct machine_import *left_out, struct ftk_buffer *bookmark_out);

/* What was applied and imported before this call survives a crash.  Beside all other calls. */
ftk_status machine_checkpoint(struct machine *machine);

#endif
