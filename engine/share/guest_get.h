/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_get.h -- kiln_get for a deferred writer; guest_write.c implements it. */
#ifndef ENGINE_GUEST_GET_H
#define ENGINE_GUEST_GET_H

#include "engine/db/txn.h"

/* value_out->data is NULL if the key is absent.  Returns false if the writer has to catch up, which
 * is also how an error gets reported. */
bool guest_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out);

#endif
