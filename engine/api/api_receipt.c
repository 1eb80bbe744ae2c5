/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_receipt.c -- kiln.h: commits that can be awaited. */
#include "engine/api/api_runtime.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/db/receipts.h"

kiln_status
kiln_txn_commit_async(kiln_txn *txn, kiln_receipt **receipt_out)
{
    kiln_db *handle = txn->db->handle;
    ftk_status rc = db_check_process(handle);

    *receipt_out = NULL;
    if (rc != FTK_OK)
        return rc;
    rc = txn_check_idle(txn);
    if (rc != FTK_OK)
        return txn_answer(txn, rc); /* it is still there */
    if (atomic_load(&handle->binding) != NULL)
        binding_txn_remove(txn);
    if (txn_is_concurrent(txn))
        rc = concurrent_hooks.apply(&txn);
    return rc != FTK_OK ? rc : receipts_commit(handle, txn, receipt_out);
}

kiln_status
kiln_receipt_wait(kiln_receipt *receipt, uint32_t timeout_ms)
{
    return receipt_wait(receipt, timeout_ms);
}

void
kiln_receipt_free(kiln_receipt *receipt)
{
    receipt_free(receipt);
}

kiln_status
kiln_receipt_descriptor(kiln_db *db, int *descriptor_out)
{
    *descriptor_out = -1;
    return receipts_descriptor(db, descriptor_out);
}
