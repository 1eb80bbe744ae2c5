/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/activity.h -- the process's registry of its clients' open transactions.
 *
 * An *activity* is one client's work on one database: a SQL session or a batch.  It has a
 * transaction from activity_begin until an activity_finish that leaves none open.  The registry
 * also counts lock waits and the latency of sessions, and logs slow statements.
 *
 * 1. Only the loop opens, closes and visits activities, so the list needs no lock.
 * 2. One thread at a time works for an activity.  The engine reports that thread's state at the
 *    writer lock, so the registry never infers it from a statement.
 * 3. No id is used twice, so canceling a finished transaction cannot hit its client's next one.
 * 4. A statement leaves the registry only without its literals, comments and control characters.
 * 5. The registry's mutex is taken last, and nothing is called under it.
 *
 * Unless it says otherwise, a call accepts NULL for an activity, and then does nothing.
 */
#ifndef REPLICATION_ACTIVITY_H
#define REPLICATION_ACTIVITY_H

#include "engine/txn/writer_observer.h"
#include "ftk/buffer.h"
#include "ftk/log.h"
#include "replication/latency.h"

enum { ACTIVITY_TEXT_BYTES = 1024 }; /* of a statement, with the terminating zero */

struct activity; /* opaque: activity_open to activity_close */

enum activity_kind {
    ACTIVITY_SQL,        /* a session that takes the writer lock for its writes */
    ACTIVITY_CONCURRENT, /* a session in a concurrent transaction */
    ACTIVITY_BATCH,      /* KILN.TXN or KILN.SQL */
};

struct activity_client {
    char user[64], address[56], database[64];
    uint32_t group; /* whose writer lock it may take */
    bool is_queued; /* it waits for that lock from the start, without a thread */
    /* Stop the statement and roll the transaction back.  The loop calls it; it must not wait. */
    void (*cancel)(void *context);
    void *context;
};

/* Call before any database is open.  `log` is borrowed.  With slow_ms 0, no statement is slow. */
void activity_start(const struct ftk_log *log, uint64_t slow_ms);

/* ---- on the loop ---- */

/* NULL: the registry is not started, or out of memory.  The work then runs unlisted. */
struct activity *activity_open(const struct activity_client *client);
void activity_close(struct activity *activity); /* no thread may be attached to it */

struct activity_view {
    const struct activity_client *client; /* borrowed until the close */
    uint64_t id;
    enum activity_kind kind;
    enum writer_state lock;
    bool holds_rows, waits_for_row;
    uint64_t awaited;            /* the id of that row's holder, or 0 */
    bool runs;                   /* a statement; otherwise it is idle */
    uint64_t begun_ns, state_ns; /* when the transaction began; when `runs` last changed */
};

/* The next activity that has a transaction.  NULL stands before the first and after the last. */
struct activity *activity_next(struct activity *activity, struct activity_view *view_out);
/* Its current or last statement, as UTF-8.  `activity` is not NULL. */
void activity_statement(struct activity *activity, char text_out[ACTIVITY_TEXT_BYTES]);
void activity_cancel(struct activity *activity); /* not NULL */
void activity_info(struct ftk_buffer *text);     /* adds lines of INFO */
void activity_latency_add(struct latency_histogram *histogram_inout);

/* ---- on the thread that works for it ---- */

void activity_begin(struct activity *activity, enum activity_kind kind, struct ftk_span statement);
/* The statement has ended, if one runs.  `kind` may have changed, as by BEGIN CONCURRENT. */
void activity_finish(struct activity *activity, enum activity_kind kind, bool in_transaction);
/* From now on the calling thread locks and unlocks for this activity, or with NULL for none. */
void activity_attach(struct activity *activity);
/* The same for a thread that holds the lock, which passes to this activity. */
void activity_pass(struct activity *activity);

/* These three concern the calling thread's activity, if it has one.  The id is 0 otherwise. */
uint64_t activity_id(void);
void activity_rows_note(bool holds_rows);
void activity_row_wait_note(bool waits, uint64_t holder);

#endif
