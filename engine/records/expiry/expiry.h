/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/expiry/expiry.h -- what the rest of the records layer must tell expiry. */
#ifndef ENGINE_EXPIRY_H
#define ENGINE_EXPIRY_H

#include "engine/records/store/records_state.h"

/* Before an index is dropped or made partial.  errors: FTK_STATE (expiry needs it). */
ftk_status expiry_index_release(struct records_txn *state, kiln_index index);
/* Remove a container's setting, if it has one. */
ftk_status expiry_remove(kiln_txn *txn, kiln_container container);
/* errors: FTK_CORRUPT (a row is malformed, or lacks its container or index). */
ftk_status expiry_check(struct records_txn *state);
/* After a rescue: remove the rows that fail that check, and report each. */
ftk_status expiry_mend(struct records_txn *state, const struct extension_mend_calls *calls);

#endif
