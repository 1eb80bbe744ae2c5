/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_decided.h -- lists of the prepared parts that their homes have committed.
 *
 * An entry is the part's partition (4 bytes) and its serial (8).  An entry with the serial 0 names
 * a home instead, and says that the list has all that this home has committed.
 */
#ifndef BATCH_DECIDED_H
#define BATCH_DECIDED_H

#include "batch/batch.h"

/* Append the parts that this home has committed, and that may not be finished yet. */
ftk_status batch_decided_add(kiln_txn *txn, struct ftk_buffer *decided);
bool batch_is_decided(struct ftk_span decided, uint32_t partition, uint64_t serial);
/* Does the list have this part of `partition`, or not name its home? */
bool batch_may_be_decided(struct ftk_span decided, uint32_t partition, struct batch_pending part);

#endif
