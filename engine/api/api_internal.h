/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_internal.h -- checks of arguments that several files of the folder make. */
#ifndef ENGINE_API_INTERNAL_H
#define ENGINE_API_INTERNAL_H

#include "engine/db/feed_hooks.h"
#include "engine/txn/txn_state.h"

/* What a program's write to a collection begins with, and what it returns through. */
ftk_status api_write_begin(kiln_txn *txn, kiln_coll coll, struct tree **tree_out);
kiln_status api_write_answer(kiln_txn *txn, ftk_status rc);
/* Run an operation on one key, which is not borrowed from a page.  The change feed records it. */
ftk_status api_key_change(kiln_txn *txn, struct tree *tree, kiln_slice key,
                          struct feed_operation operation);
/* errors: FTK_INVALID, FTK_TOOBIG. */
ftk_status api_key_check(const void *key, size_t size);
/* What the caller has set can be used; what the call answers is set to 0.  errors: FTK_INVALID. */
ftk_status api_entries_check(kiln_entries *entries);

#endif
