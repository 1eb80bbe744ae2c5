/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_fetch.h -- downloads a base and its log for a restorer.  Several threads
 * fetch the pieces ahead, because most are small and a request's latency would dominate.
 */
#ifndef UTILS_FOLLOW_FETCH_H
#define UTILS_FOLLOW_FETCH_H

#include "ftk/thread.h"
#include "utils/follow/follow_layout.h"

enum { FOLLOW_FETCH_THREADS = 16 };

struct follow_slot {
    struct follow_fetch *fetch;
    struct ftk_thread thread;
    uint64_t number; /* wanted; 0: none */
    bool ready;
    struct ftk_buffer log;
    struct follow_piece piece;
    struct ftk_error error;
};

/* Set the first group of members, and zero the others. */
struct follow_fetch {
    const struct follow_prefix *prefix;
    struct follow_entry base;
    uint64_t last;      /* fetch no later piece; 0: no limit */
    uint64_t target_ns; /* the log must be complete up to this time; 0: all that there is */
    bool cuts;          /* end the log before the first piece that may pass target_ns */
    bool is_lenient;    /* a bad piece only ends the log, because the restorer proves its target */
    bool has_later_base;
    bool may_fall_short; /* the log may end before target_ns, or without a target in a gap */

    uint64_t complete_ns;   /* the log that was returned has every commit before this time */
    bool met_gap;           /* a later chain follows it */
    bool gap_is_empty;      /* without target_ns: the later chains show no commit */
    struct ftk_error error; /* of follow_fetch_base or follow_fetch_log; FTK_OK: none */

    struct objects_reader *reader;
    struct follow_piece previous; /* number 0: no piece was returned yet */
    bool ended;
    struct ftk_mutex mutex; /* guards `closing`, and `number` and `ready` of the slots */
    struct ftk_cond changed;
    bool closing;
    struct follow_slot slots[FOLLOW_FETCH_THREADS]; /* by piece number modulo their count */
};

void follow_fetch_begin(struct follow_fetch *fetch);
void follow_fetch_end(struct follow_fetch *fetch);
/* Note that a later chain begins at this piece.  errors: the store's. */
ftk_status follow_fetch_gap_note(struct follow_fetch *fetch, uint64_t number);
/* Do the base and the log that was returned reach target_ns, or without one every known commit? */
bool follow_fetch_is_covered(const struct follow_fetch *fetch);
/* The `end` of the restored database's origin, once the restore has read its log. */
struct follow_position follow_fetch_reach(const struct follow_restore *restore);

#endif
