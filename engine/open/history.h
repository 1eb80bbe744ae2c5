/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/history.h -- which checkpoints a checkpoint descends from.
 *
 * A database that is put back from a copy or a file system snapshot cannot notice it, and uses the
 * same transaction numbers again for other contents.  So every open for writing begins a new
 * *history*: a random identity that all its checkpoints carry.  Its parent is the history of the
 * checkpoint that it opened.
 *
 *     A: 10 -- 20 -- 30                a copy is made at 20, and put back after 30
 *              `-- B: 25 -- 40         ancestors of B: (A, 20)
 *
 * Checkpoint 40 of B descends from 10 and 20 of A, but not from 30.
 *
 * 1. The header lists the newest ancestors, so a backup's manifest has them too.
 * 2. When that list is full, its older half moves to HISTORY_FILE.  The file is a hint: each entry
 *    is checksummed together with its child, so a stale or damaged one proves nothing.
 * 3. Checkpoints written before data format 5 have history 0.
 */
#ifndef ENGINE_HISTORY_H
#define ENGINE_HISTORY_H

#include "engine/txn/db_state.h"

#define HISTORY_FILE "data.kdb.history"

enum history_relation {
    HISTORY_ANCESTOR, /* the same checkpoint, or one that it descends from */
    HISTORY_OTHER,    /* a later checkpoint, or one of another branch */
    HISTORY_UNKNOWN,  /* not among the ancestors that are remembered, and there were older ones */
};

/* Begin the history of this open, as a child of the header's.  No header is written.
 * A read-only open keeps the header's.  So does one that follows a dormant owner, because the files
 * have been open ever since. */
void history_begin(kiln_db *db, const struct header *header);

/*
 * How is the checkpoint `earlier` related to the one in `header`?
 * dir is the database's directory, or NULL to use the header alone.
 * errors: FTK_NOMEM, FTK_IO; none without dir.
 */
ftk_status history_relate(const struct ftk_dir *dir, const struct header *header,
                          struct history_point earlier, enum history_relation *relation_out);

#endif
