/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/extension_owner.h -- for an extension: the database of a transaction. */
#ifndef ENGINE_EXTENSION_OWNER_H
#define ENGINE_EXTENSION_OWNER_H

#include "kiln.h"

/* The handle whose state extension_db returns.  In a guest, that is one of its views. */
kiln_db *extension_owner(const kiln_txn *txn);

#endif
