/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_gain.c -- see kiln_gain.h. */
#include "utils/base/kiln_gain.h"

#include "utils/base/kiln_terminal.h"

enum { SLICE_MS = 200 };

static kiln_status
pending_get(kiln_db *db, bool *pending_out)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn;
    kiln_status status = kiln_txn_begin(db, KILN_READ, &txn);

    if (status == KILN_OK) {
        status = kiln_coll_compression(txn, 0, KILN_MEASURE_NONE, &info);
        kiln_txn_abort(txn);
    }
    *pending_out = info.pending != 0;
    return status;
}

/* Other tasks, such as the build of an index, may remain. */
kiln_status
utils_compression_finish(const struct utils_session *session)
{
    kiln_status status = KILN_OK;
    bool pending = session->lent == NULL && session->mirror == NULL;

    FTK_ASSERT(session->txn == NULL);
    while (pending && (status = pending_get(session->db, &pending)) == KILN_OK && pending) {
        status = kiln_tasks_wait(session->db, SLICE_MS);
        if (status != KILN_TIMEOUT || (status = utils_interrupt_status()) != KILN_OK)
            break;
    }
    return status;
}

void
utils_compression_finish_or_warn(const struct utils_call *call, const struct utils_session *session)
{
    if (utils_compression_finish(session) != KILN_OK)
        utils_complain(call, "warning: all is stored, but not all is compressed yet: %s",
                       kiln_error_last()->text);
}
