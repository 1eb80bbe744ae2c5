/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/recovery_batch.h -- puts and deletes of a replay, gathered and applied many at a
 * time.
 */
#ifndef ENGINE_RECOVERY_BATCH_H
#define ENGINE_RECOVERY_BATCH_H

#include "engine/txn/db_state.h"
#include "engine/txn/log_ops.h"

struct recovery_batch;

/* log_bytes: what is going to be replayed, at most.  errors: FTK_NOMEM. */
ftk_status recovery_batch_open(kiln_db *db, uint64_t log_bytes, struct recovery_batch **batch_out);
void recovery_batch_close(struct recovery_batch *batch); /* NULL is fine; nothing may be gathered */

/*
 * One more put or delete of the replay's transaction.  Others may be applied meanwhile, on another
 * thread: until the next recovery_batch_apply nobody else uses the transaction.  errors: those of
 * tree_put_many and tree_delete, perhaps of an earlier one; FTK_CORRUPT: a key to delete is absent.
 */
ftk_status recovery_batch_add(struct recovery_batch *batch, kiln_txn *txn,
                              const struct log_operation *op);
/* What is gathered are puts into one collection, and this is one more, above the last. */
bool recovery_batch_ascends(const struct recovery_batch *batch, const struct log_operation *op);
/* A large value of so many bytes is going to be written: the transaction is the caller's until he
 * adds the put of its reference, which is gathered like any other. */
ftk_status recovery_batch_large_begin(struct recovery_batch *batch, kiln_txn *txn, uint64_t bytes);
ftk_status recovery_batch_large_add(struct recovery_batch *batch, kiln_txn *txn, kiln_coll coll,
                                    kiln_slice key, const uint8_t *ref);
/* All are in their trees when it returns, and the transaction is the caller's.  After an error it
 * is only to be aborted. */
ftk_status recovery_batch_apply(struct recovery_batch *batch, kiln_txn *txn);
/* What is gathered counts no more: the transaction is going to be aborted. */
void recovery_batch_forget(struct recovery_batch *batch);

#endif
