/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_requests.c -- takes the snapshot that the requests read. */
#include <inttypes.h>

#include "ftk/interrupt.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

ftk_status
utils_snapshot_take(const struct utils_call *call, struct client_snapshot *snapshot)
{
    const struct ftk_interrupt outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    ftk_status rc = client_snapshot_take(
        snapshot, utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : UTILS_PATIENCE_MS);

    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    return rc;
}

ftk_status
mirror__snapshot_take(struct mirror *mirror, enum client_snapshot_use use)
{
    ftk_status rc;

    mirror->snapshot = (struct client_snapshot){.client = mirror->to.client, .use = use};
    rc = utils_snapshot_take(mirror->call, &mirror->snapshot);
    if (client_snapshot_is_pinned(&mirror->snapshot)) {
        client_snapshot_share(&mirror->snapshot);
        mirror->to.options.flags |= KILN_CLIENT_SNAPSHOT;
    }
    return rc;
}

ftk_status
mirror__number_ask(struct mirror *mirror, uint64_t *number_out)
{
    kiln_reply *reply = NULL;
    ftk_status rc = mirror__split(mirror, &reply);

    *number_out = rc == FTK_OK ? (uint64_t)reply->elements[0].integer : 0;
    kiln_client_reply_free(reply);
    return rc;
}
