/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/expiry/expiry.h -- the part of expiry in a check and a rescue. */
#ifndef ENGINE_EXPIRY_H
#define ENGINE_EXPIRY_H

#include "engine/records/store/records_state.h"

/* errors: FTK_CORRUPT (a row is malformed, or lacks its container or index). */
ftk_status expiry_check(struct records_txn *state);
/* After a rescue: remove the rows that fail that check, and report each. */
ftk_status expiry_repair(struct records_txn *state, const struct extension_mend_calls *calls);

#endif
