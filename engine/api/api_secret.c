/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_secret.c -- kiln_encryption.h. */
#include "engine/db/txn.h"
#include "engine/open/keys.h"
#include "engine/txn/db_share.h"

kiln_status
kiln_secret_change(kiln_db *db, const kiln_secret *secret)
{
    uint8_t change[KEYS_CHANGE_BYTES];
    ftk_status rc = db_check_caller(db);

    if (rc == FTK_OK && secret == NULL)
        rc = FTK_FAIL(FTK_INVALID, "no new secret was given; kiln_copy can decrypt a database");
    if (rc == FTK_OK && db->read_only)
        rc = db_write_refusal(db);
    if (rc == FTK_OK && db->sink != NULL)
        rc = FTK_FAIL(FTK_STATE, "a replicated database has its node's key: change that instead");
    if (rc == FTK_OK)
        rc = db_keys_change_make(db, secret, change);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    if (db->guest != NULL)
        return db_guest_call.job(db, &(struct db_job){.kind = DB_JOB_SECRET, .change = change});
    atomic_fetch_add(&db->open_txns, 1);
    rc = db_answer(db, db_keys_change_apply(db, change));
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}
