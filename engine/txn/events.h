/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/events.h -- what the program is told of its database, and who has a snapshot.
 *
 * 1. An event is told by the thread that meets it, to the event function and in words to the log.
 *    Nothing is allocated, queued or locked for it.
 * 2. A reader reads no clock: it copies the time that the monitor's thread has noted last.
 * 3. A writer reads the clock only where the program has asked for slow transactions.
 */
#ifndef ENGINE_EVENTS_H
#define ENGINE_EVENTS_H

#include "engine/txn/db_state.h"
#include "ftk/process.h"

/* `event` has its kind and its numbers; size and text are set here. */
void event_tell(kiln_db *db, kiln_event *event, enum ftk_log_level level, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* ---- holders of snapshots ---- */

/* The calling thread has the slot from now on.  Noted before the snapshot is pinned, so that who
 * sees the pin does not see the time of an earlier holder. */
static inline void
holder_note(const kiln_db *db, struct cache_slot *slot)
{
    uint64_t now_ns = atomic_load_explicit(&db->events.clock_ns, memory_order_relaxed);

    atomic_store_explicit(&slot->since_ns, now_ns, memory_order_relaxed);
    atomic_store_explicit(&slot->thread, ftk_thread_id(), memory_order_relaxed);
}

static inline void
holder_begin(const kiln_db *db, struct cache_slot *slot)
{
    holder_note(db, slot);
    atomic_store_explicit(&slot->label[0], 0, memory_order_relaxed);
}

/* At most KILN_LABEL_MAX bytes.  One that is read while it is written may be a mixture. */
void holder_label_set(struct cache_slot *slot, const char *label);
void holder_label_get(const struct cache_slot *slot, char label_out[KILN_LABEL_MAX + 1]);

/* ---- slow transactions ---- */

/* A write transaction from before its wait for the turn. */
struct txn_timing {
    uint64_t begin_ns; /* 0: it is not timed */
    uint64_t id;
    uint32_t thread;
    uint64_t waited_ns[FTK_STALL_COUNT]; /* by that thread, until then */
    char label[KILN_LABEL_MAX + 1];
};

void txn_timing_begin(struct txn_timing *timing_out);
/* It has ended with this status; FTK_CANCELED: by an abort. */
void txn_timing_end(kiln_db *db, const struct txn_timing *timing, ftk_status status);

#endif
