/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_witness.h -- lets a load in a cluster find out whether its records are still stored.
 *
 * A *witness* is the id of a record and a hash of its JSON.  The transaction that stores records of
 * a file also notes one of them, so no kill can leave records without a witness.  A row keeps the
 * witnesses of the first and of the latest transactions.
 */
#ifndef BATCH_WITNESS_H
#define BATCH_WITNESS_H

#include "ftk/buffer.h"
#include "kiln.h"

enum { BATCH_WITNESS_BYTES = 16, BATCH_WITNESSES_MAX = 8 };

struct batch_witness {
    uint64_t id, hash;
};

uint64_t batch_witness_hash(struct ftk_span json);
struct batch_witness batch_witness_read(struct ftk_reader *row);

/* Add a record to the row `key` of a collection.  With id 0 it is the one with the highest id.  A
 * missing record adds nothing. */
ftk_status batch_witness_store(kiln_txn *txn, kiln_container container, uint64_t id, kiln_coll coll,
                               struct ftk_span key);

#endif
