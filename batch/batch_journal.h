/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_journal.h -- the records that a partition's recent commits have written.
 *
 * A transaction that has scanned many records must show at its commit that the scan would still
 * give the same result.  With a *journal*, it examines only the records that were written since.
 *
 * A journal is in the memory of a partition's leader, and lasts for one term.  It *covers* the
 * commits after one sequence number, without a gap.  A commit that it has not seen, such as a
 * schema change, empties it.  A read that it does not cover is checked by a second scan, so the
 * loss of a journal costs only time.
 *
 * Any thread may call these functions.
 */
#ifndef BATCH_JOURNAL_H
#define BATCH_JOURNAL_H

#include "ftk/buffer.h"
#include "kiln.h"

struct batch_journal;

struct batch_write {
    uint64_t id;
    kiln_container container;
    uint32_t commit; /* set by the journal */
};

/* The state that a read has seen. */
struct batch_bookmark {
    uint64_t journal;  /* its name */
    uint64_t sequence; /* of the last commit */
};

/* `name` is not 0, and no other journal of the database has it.  NULL: out of memory. */
struct batch_journal *batch_journal_new(uint64_t name);
/* Add a reference, or release one.  NULL is fine. */
struct batch_journal *batch_journal_hold(struct batch_journal *journal);
void batch_journal_release(struct batch_journal *journal);

/* With the writer lock held, before the commit that follows commit `sequence`.  `writes` is an
 * array of struct batch_write. */
void batch_journal_add(struct batch_journal *journal, uint64_t sequence,
                       const struct ftk_buffer *writes);
/* A commit has failed, so another may get its sequence number. */
void batch_journal_clear(struct batch_journal *journal);

/* Keep the writes after commit `sequence` for a minute from now, unless they exceed a million. */
struct batch_bookmark batch_journal_keep(struct batch_journal *journal, uint64_t sequence);
/* Append the ids of a container that were written after the bookmark, up to commit `sequence`,
 * which is the newest.  Returns false if the journal does not cover those commits. */
bool batch_journal_list(struct batch_journal *journal, struct batch_bookmark bookmark,
                        uint64_t sequence, kiln_container container, struct ftk_buffer *ids);

#endif
