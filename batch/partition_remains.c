/* SPDX-License-Identifier: Apache-2.0 */
/* batch/partition_remains.c -- see partition_remains.h. */
#include "batch/partition_remains.h"

#include <string.h>

#include "batch/schema_change.h"
#include "batch/split_internal.h"

static ftk_status
remains_read(kiln_txn *txn, kiln_coll coll, struct partition_remains *remains)
{
    kiln_slice row;
    ftk_status rc;

    FTK_TRY(batch_is_filled(txn, &remains->is_filled));
    FTK_TRY(batch_pending_list(txn, &remains->parts));
    FTK_TRY(batch_decided_add(txn, &remains->decided));
    FTK_TRY(kiln_get(txn, coll, BATCH_STATE_KEY, strlen(BATCH_STATE_KEY), &row));
    ftk_buffer_add(&remains->state, row.data, row.size);
    rc = ftk_buffer_status(&remains->state);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
partition_remains_take(kiln_db *db, struct partition_remains *remains)
{
    struct split_source source;
    kiln_txn *txn = NULL;
    kiln_coll coll;
    ftk_status rc;

    *remains = (struct partition_remains){0};
    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, KILN_COLL_CREATE, &coll));
    FTK_TRY(remains_read(txn, coll, remains));
    FTK_TRY(split__source_read(txn, coll, &source));
    remains->was_sealed = source.order.seals;
    if (source.order.epoch == 0)
        goto out;
    FTK_TRY(split__source_forget(txn, coll));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    return rc;
}

void
partition_remains_release(struct partition_remains *remains)
{
    ftk_buffer_release(&remains->state);
    ftk_buffer_release(&remains->parts);
    ftk_buffer_release(&remains->decided);
}
