/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/index_runs.h -- merges the keys of an index build on several threads.
 *
 * A *run* has the sorted keys of some records.  A *piece* has the keys of all runs in one range.
 * Threads sort and prepare the pieces, and the writer applies them in key order.
 *
 * Invariants
 * 1. A record's keys are all in one run, so no key is in two.
 * 2. The runs do not change while a piece is in flight.
 * 3. Unless `may_conflict` is set, no two keys of a unique index have the same values.
 */
#ifndef ENGINE_INDEX_RUNS_H
#define ENGINE_INDEX_RUNS_H

#include "engine/records/store/records_state.h"

/* Tasks in flight, and so threads.  Each has a few MiB, so this bounds a build's memory. */
enum { INDEX_BUILD_TASKS_MAX = 16 };

/* The caller sets the first four members, and zeroes the others. */
struct index_runs {
    struct records_txn *state;
    const struct dict_index *index;
    uint32_t flags; /* of all keys: 0 if the index starts empty, or INDEX_CHANGE_DELETE */
    size_t bytes_max;

    struct ftk_buffer list; /* struct index_batch */
    size_t bytes;
    bool may_conflict;
    uint32_t last_bytes;
    uint8_t last[KILN_KEY_MAX]; /* the last key that was applied to a unique index */
};

/* Any thread: make a run of the keys.  The caller releases it, also after an error. */
ftk_status index_run_make(const struct index_batch *keys, struct index_sorter *sorter,
                          struct index_batch *run_out);
/* How many tasks to keep in flight for so many threads. */
uint32_t index_runs_window(const struct index_runs *runs, uint32_t threads);

/* After an error of the next two, the caller must undo the build. */

/* Move a run into the list, which is applied when it reaches bytes_max. */
ftk_status index_runs_add(struct index_runs *runs, struct index_batch *run);
/* Apply the remaining runs.  errors: FTK_EXISTS (a duplicate in a unique index). */
ftk_status index_runs_finish(struct index_runs *runs);
void index_runs_release(struct index_runs *runs);

#endif
