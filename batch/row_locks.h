/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/row_locks.h -- the locks of SQL transactions on rows and unique values.
 *
 * A *table* has the locks of one database or partition, in the memory of its leader.  An *owner* is
 * a transaction.  Each key has a queue, first in, first out, whose first owner may *hold* the lock.
 * No call blocks: an owner that has to wait asks again.  A *writer* is a write transaction of the
 * engine, which may run the commits of several owners.
 *
 * 1. A key has at most one holder.
 * 2. A writer changes no row whose lock another owner holds, unless that lock is weak.
 * 3. A lock is granted only once the writers that were admitted to its row have ended.
 * 4. An owner keeps its strong locks, or loses all of them together with its *token*.  No token is
 *    used twice, so the token proves them.
 * 5. Only progress depends on time.
 *
 * A *weak* lock only delays: it yields after a second, and its request gives up.
 * Any thread may call these functions.
 */
#ifndef BATCH_ROW_LOCKS_H
#define BATCH_ROW_LOCKS_H

#include "ftk/buffer.h"

enum {
    ROW_LOCKS_LEASE_MS = 5000, /* of silence, after which an owner loses a lock that is wanted */
    ROW_LOCKS_WEAK_MS = 1000,
    ROW_LOCKS_PLACE_MS = 500, /* after which a waiter that has not asked loses its place */
    ROW_LOCKS_OWNER_MAX = 100000,
    ROW_LOCKS_TABLE_MAX = 400000,
    ROW_LOCKS_BUCKETS = 1024,
};

struct row_locks;

struct row_key {
    uint64_t item; /* the id of a record, or a hash of the value */
    uint32_t container;
    bool is_value;
};

enum row_mode {
    ROW_WAIT,   /* a strong lock */
    ROW_NOWAIT, /* likewise, but the owner does not join a queue */
    ROW_WEAK,
    ROW_MODES,
};

struct row_client {
    char user[64], address[56];
};

/* The owner of a request. */
struct row_asker {
    uint64_t id;    /* not 0 */
    uint64_t label; /* for the detection of deadlocks; its waiters get it */
    uint64_t now_ms;
    uint64_t clock;                  /* row_locks_clock, from before its snapshot */
    const struct row_client *client; /* may be NULL */
};

struct row_request {
    struct row_key key;
    enum row_mode mode;
    uint32_t patience_ms; /* with one holder, if that lock or this request is weak */
};

enum row_outcome {
    ROW_GRANTED,
    ROW_STALE, /* granted, but the snapshot may lack a commit of an earlier holder or writer */
    ROW_WAITS,
    ROW_BUSY, /* the request has ended without the lock */
    ROW_FULL, /* likewise, because of a limit or a lack of memory */
    ROW_OUTCOMES,
};

struct row_answer {
    enum row_outcome outcome;
    uint32_t ahead;         /* with ROW_WAITS: the owners before it in the queue */
    uint64_t holder, label; /* likewise; 0 if there is none, or either side is weak */
};

/* All zero at first.  The table links it from its first admission to row_locks_writer_end. */
struct row_writer {
    struct row_writer *next;
    uint64_t clock;
    uint64_t buckets[ROW_LOCKS_BUCKETS / 64];
};

/* `name` differs from that of the database's other tables, and its tokens follow it.  Without
 * leases, the caller ends a silent owner itself.  NULL: out of memory. */
struct row_locks *row_locks_new(uint64_t name, bool has_leases);
/* Add a reference, or release one.  NULL is fine. */
struct row_locks *row_locks_hold(struct row_locks *table);
void row_locks_release(struct row_locks *table);
/* The node no longer leads.  From now on, no token is valid.  NULL is fine. */
void row_locks_close(struct row_locks *table);
uint64_t row_locks_clock(struct row_locks *table);

/* An owner waits for one key at a time, so this ends its wait for any other. */
struct row_answer row_locks_ask(struct row_locks *table, const struct row_asker *asker,
                                const struct row_request *request);
/* Renew the owner's lease, and take its label.  Returns its token, or 0 if it has no locks. */
uint64_t row_locks_renew(struct row_locks *table, const struct row_asker *asker);
/* Release all of the owner's locks.  Returns the token that it had, or 0. */
uint64_t row_locks_leave(struct row_locks *table, uint64_t owner);
/* The owner's commit is this prepared part; the commit of that part releases its locks. */
void row_locks_part_note(struct row_locks *table, uint64_t owner, uint64_t serial);
void row_locks_part_leave(struct row_locks *table, uint64_t serial);

/* May the writer change the row for this owner?  Its id is 0 if it has no locks. */
bool row_locks_admit(struct row_locks *table, struct row_writer *writer,
                     const struct row_asker *asker, struct row_key key);
/* The same for all rows.  It is refused if any owner has a strong lock. */
bool row_locks_admit_all(struct row_locks *table, struct row_writer *writer);
/* Call it once new readers see the writer's commit, or it has aborted. */
void row_locks_writer_end(struct row_locks *table, struct row_writer *writer);

struct row_owner_view {
    uint64_t id, awaited; /* the holder for which it waits, or 0 */
    uint64_t begun_ms, heard_ms;
    uint32_t held;
    bool waits;
    struct row_client client;
};

/* Append a struct row_owner_view for each owner. */
void row_locks_list(struct row_locks *table, uint64_t now_ms, struct ftk_buffer *views);

#endif
