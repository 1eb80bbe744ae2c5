/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_batch.h -- new records that are prepared without the writer lock.
 *
 * A *plan* is what one transaction saw of a container: its dictionary, and the forms of its
 * collections.  A *batch* is prepared by a plan, and *linked* in a later transaction:
 *
 *     reset (the writer) -> add ... -> finish (any thread) -> link (the writer)
 *
 * Adding checks a record and derives its index keys.  Finishing sorts the keys, compresses, and
 * builds the log operations and leaves.  A record that needs the transaction, such as one with a
 * new column or an error, is only copied.  It and all later ones of its batch are *deferred*.
 *
 * Invariants
 * 1. Linking has the result and the errors of kiln_record_add for each record in turn.
 * 2. So preparing is only a guess.  Prepared work is used if the dictionary is still the plan's,
 *    and the ids follow the container's.  Otherwise the records take the ordinary path.
 * 3. The prepared records have ascending ids, which are all given or all generated.
 * 4. Only the writer's thread changes a plan, and preparing reads nothing that it changes.
 */
#ifndef ENGINE_RECORDS_BATCH_H
#define ENGINE_RECORDS_BATCH_H

#include "ftk/status.h"
#include "kiln.h"

struct records_plan;
struct records_batch;
struct records_scratch; /* one thread's memory.  It is NULL at first */

/* Create the plan, or replace it if it is outdated.  *id_out is the next id that this write
 * transaction would generate. */
ftk_status records_plan_renew(kiln_txn *txn, kiln_container container,
                              struct records_plan **plan_inout, uint64_t *id_out);
/* Create or empty a batch, which then holds the plan.  `first_id` is a guess.  `alone`: it will be
 * its transaction's only batch, so its keys are not sorted together with others. */
ftk_status records_batch_reset(struct records_batch **batch_inout, struct records_plan *plan,
                               uint64_t first_id, bool alone);
/* Copy a record.  Id 0 is generated.  errors: FTK_NOMEM, FTK_INVALID, FTK_STATE (an open group). */
ftk_status records_batch_add(struct records_batch *batch, const kiln_record *record, uint64_t id);
/* An estimate of the memory that it takes once it is finished. */
size_t records_batch_bytes(const struct records_batch *batch);
/* `first_id` is a better guess.  What lacks memory is left to the writer. */
void records_batch_finish(struct records_batch *batch, uint64_t first_id,
                          struct records_scratch **scratch_inout);

struct records_linked {
    uint64_t count;             /* of the added records, so an error concerns the next one */
    uint64_t prepared;          /* of those, the ones whose prepared work was used */
    uint64_t first_id, last_id; /* of those */
};
/* Once for each reset.  After an error the caller must undo the call, by a rollback or an abort. */
ftk_status records_batch_link(kiln_txn *txn, struct records_batch *batch,
                              struct records_scratch **scratch_inout,
                              struct records_linked *linked_out);
/* As kiln_records_flush.  *id_out is the higher id of two duplicates in this container, or 0. */
ftk_status records_batches_check(kiln_txn *txn, kiln_container container, uint64_t *id_out);

/* On the writer's thread.  Each accepts NULL. */
void records_plan_release(struct records_plan *plan);
void records_batch_free(struct records_batch *batch);
void records_scratch_free(struct records_scratch *scratch);

#endif
