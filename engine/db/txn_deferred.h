/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/txn_deferred.h -- the steps of a deferred writer's get.  txn.h has its other calls. */
#ifndef ENGINE_TXN_DEFERRED_H
#define ENGINE_TXN_DEFERRED_H

#include "engine/db/txn.h"

/* Each returns false if the writer has to catch up instead. */

/* The key is valid, and the log has the collection's values as the program gives them. */
bool txn_deferred_can_get(kiln_txn *txn, kiln_coll coll, kiln_slice key);
/* Get a small value from the view's snapshot, as a copy.  Its data is NULL if it is absent. */
bool txn_deferred_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out);
/* Return a copy, which stays valid while the writer's next call catches up. */
bool txn_deferred_lend(kiln_txn *txn, kiln_slice value, kiln_slice *value_out);

#endif
