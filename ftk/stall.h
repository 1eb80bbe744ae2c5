/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/stall.h -- who waits, for what, and how long: one table of counters for each database.
 *
 * 1. A wait is counted when it is over, where a thread blocks or does what takes long anyway: no
 *    clock is read on the way of a call that finds everything in memory.
 * 2. Waits do not contain each other: who times one times none of the calls that it consists of.
 * 3. Only threads of the program count.  What kiln's own threads wait for keeps nobody, unless
 *    somebody waits for them in turn, and that is counted.
 */
#ifndef FTK_STALL_H
#define FTK_STALL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "ftk/clock.h"
#include "ftk/log.h"

/*
 * The one table of causes: name, number, text.  Numbers are part of the public interface
 * (engine/api/api_status.c asserts that kiln.h shows the same).
 */
#define FTK_STALL_MAP(X)                                                                           \
    X(READ, 0, "reading pages that were not in the cache")                                         \
    X(MEMORY, 1, "cache full, evicting pages")                                                     \
    X(SPILL, 2, "large transaction writing pages out")                                             \
    X(GROWTH, 3, "growing the data file")                                                          \
    X(COMMIT, 4, "commit writing or syncing the log")                                              \
    X(LOG_ROOM, 5, "log full: next buffer or segment")                                             \
    X(THROTTLE, 6, "throttled for the checkpoint to keep up")                                      \
    X(WRITER, 7, "the writer lock")                                                                \
    X(RECLAIM, 8, "reclaiming pages of old snapshots")                                             \
    X(WINDOW, 9, "reader and writer contending for leaves")                                        \
    X(REPLAY, 10, "background log replay after open")

#define FTK_STALL_ENUM(name, number, text) FTK_STALL_##name = number,
enum ftk_stall { FTK_STALL_MAP(FTK_STALL_ENUM) FTK_STALL_COUNT };
#undef FTK_STALL_ENUM

#define FTK_STALL_NS 1000000u      /* a wait from here on is a stall */
#define FTK_STALL_LOG_NS 10000000u /* ... and from here on a message, FTK_LOG_DEBUG */

struct ftk_stall_counts {
    _Atomic uint64_t waits, wait_ns;              /* all that were timed */
    _Atomic uint64_t stalls, stall_ns, stall_max; /* of these, the long ones; the longest, ns */
};

struct ftk_stalls {
    const struct ftk_log *log; /* may be NULL */
    struct ftk_stall_counts causes[FTK_STALL_COUNT];
};

/* Static text and name (such as "READ") of a cause; NULL: there is no such one. */
const char *ftk_stall_text(unsigned cause);
const char *ftk_stall_name(unsigned cause);

/* A wait of so long is over.  stalls may be NULL.  Legal with any lock held, as ftk_log is. */
void ftk_stall_add(struct ftk_stalls *stalls, enum ftk_stall cause, uint64_t ns);

/* The same, of one that began at since_ns of ftk_clock_ns. */
static inline void
ftk_stall_end(struct ftk_stalls *stalls, enum ftk_stall cause, uint64_t since_ns)
{
    ftk_stall_add(stalls, cause, ftk_clock_ns() - since_ns);
}

/*
 * For what is short nearly always, a microsecond or less, and long at times: since_ns is of
 * ftk_clock_coarse_ns, which costs an eighth of a look at the exact clock.  What is shorter than
 * two of its steps, 2 to 20 ms, is not counted, nor among the waits.
 */
void ftk_stall_end_coarse(struct ftk_stalls *stalls, enum ftk_stall cause, uint64_t since_ns);

/* How long the calling thread has waited for each cause since it began, in all databases. */
void ftk_stall_of_thread(uint64_t waited_ns_out[FTK_STALL_COUNT]);

/* The calling thread is one of kiln's own from now on: rule 3. */
void ftk_stall_thread_is_own(void);
bool ftk_stall_is_own_thread(void);

#endif
