/* SPDX-License-Identifier: Apache-2.0 */
/* batch/split_internal.h -- the rows of a split's source, in BATCH_RULES
 * (docs/internals/format.md). */
#ifndef REPLICATION_SPLIT_INTERNAL_H
#define REPLICATION_SPLIT_INTERNAL_H

#include "batch/batch_internal.h"
#include "batch/split.h"

#define SPLIT_PROGRESS_KEY "fill" /* a successor has this row until it is filled */

enum { SPLIT_NOTE_KEY_BYTES = 12 };

struct split_source {
    struct split_order order; /* the last that it has obeyed; `seals`: it is sealed */
    uint64_t notes;           /* the number of the last row of notes; they begin at 1 */
};

/* `coll` is BATCH_RULES.  A partition that has never been a source gives all zero. */
ftk_status split__source_read(kiln_txn *txn, kiln_coll coll, struct split_source *source_out);
/* Remove the order and the notes, as if it had never been a source. */
ftk_status split__source_forget(kiln_txn *txn, kiln_coll coll);
const uint8_t *split__note_key(uint64_t number, uint8_t key_out[SPLIT_NOTE_KEY_BYTES]);
/* Returns false at the end of a row, or after failing the reader. */
bool split__note_next(struct ftk_reader *row, struct batch_note *note_out);

#endif
