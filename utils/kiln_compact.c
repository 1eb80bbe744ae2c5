/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_compact.c -- kiln compact: free pages go back to the file system. */
#include <stdio.h>

#include "utils/kiln_beside.h"

int
utils_compact(const struct utils_call *call)
{
    kiln_stat before = {.size = sizeof(before)}, after = {.size = sizeof(after)};
    struct utils_session session;
    kiln_status status;
    int result;

    if (utils_compact_by_owner(call, &result))
        return result;
    result = utils_begin(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    kiln_txn_abort(session.txn); /* the steps need the writer's turn */
    session.txn = NULL;
    status = kiln_stat_get(session.db, &before);
    if (status == KILN_OK)
        status = kiln_compact(session.db, NULL, NULL);
    if (status == KILN_OK)
        status = kiln_stat_get(session.db, &after);
    if (status == KILN_OK)
        printf("%s: from %llu to %llu bytes\n", call->arguments[0],
               (unsigned long long)before.file_bytes, (unsigned long long)after.file_bytes);
    else
        result = utils_fail(call, status, call->arguments[0]);
    return utils_end(call, &session, result);
}
