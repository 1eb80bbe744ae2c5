/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_secret.c -- kiln_encryption.h. */
#include "engine/txn/db_state.h"

kiln_status
kiln_secret_change(kiln_db *db, const kiln_secret *secret)
{
    (void)secret;
    return db_answer(db, FTK_FAIL(FTK_STATE, "%s is not encrypted", db->path));
}
