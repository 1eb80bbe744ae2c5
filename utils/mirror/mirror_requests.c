/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_requests.c -- builds and runs batches. */
#include <inttypes.h>

#include "ftk/interrupt.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

enum { WORDS_MAX = 8 };

void
mirror__add(struct mirror *mirror, const struct ftk_span *words, size_t count)
{
    const char *texts[WORDS_MAX];
    size_t sizes[WORDS_MAX];

    FTK_ASSERT(count <= WORDS_MAX);
    for (size_t i = 0; i < count; i++) {
        texts[i] = words[i].size > 0 ? (const char *)words[i].bytes : "";
        sizes[i] = words[i].size;
    }
    (void)kiln_client_batch_words(mirror->batch, count, texts, sizes);
}

struct ftk_span
mirror__number(char text[MIRROR_NUMBER_BYTES], uint64_t number)
{
    snprintf(text, MIRROR_NUMBER_BYTES, "%" PRIu64, number);
    return mirror__text(text);
}

ftk_status
mirror__plain(ftk_status status)
{
    struct ftk_error error;
    const char *rest;

    if (status == FTK_OK)
        return status;
    ftk_error_copy(&error, status);
    rest = strncmp(error.text, "operation ", 10) == 0 ? strstr(error.text, "): ") : NULL;
    if (status == FTK_IN_DOUBT)
        return FTK_FAIL(status, "%.200s; the change may or may not have been made", error.text);
    return rest != NULL ? FTK_FAIL(status, "%s", rest + 3) : status;
}

ftk_status
utils_snapshot_take(const struct utils_call *call, struct client_snapshot *snapshot)
{
    const struct ftk_interrupt outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    ftk_status rc = client_snapshot_take(
        snapshot, utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : UTILS_PATIENCE_MS);

    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    if (rc == FTK_OK && !client_snapshot_is_pinned(snapshot))
        fprintf(stderr,
                "warning: the node %s runs an earlier release, so the partitions are not read at "
                "one instant; stop the writers, or upgrade every node\n",
                snapshot->older);
    return rc;
}

ftk_status
mirror__snapshot_take(struct mirror *mirror, enum client_snapshot_use use)
{
    ftk_status rc;

    mirror->snapshot = (struct client_snapshot){.client = mirror->client, .use = use};
    rc = utils_snapshot_take(mirror->call, &mirror->snapshot);
    if (client_snapshot_is_pinned(&mirror->snapshot)) {
        client_snapshot_share(&mirror->snapshot);
        mirror->options.flags |= KILN_CLIENT_SNAPSHOT;
    }
    return rc;
}

static ftk_status
batch_run(struct mirror *mirror, bool splits, kiln_reply **reply_inout)
{
    ftk_status rc = utils_interrupt_status();

    kiln_client_reply_free(*reply_inout);
    *reply_inout = NULL;
    if (rc == FTK_OK)
        rc = (splits ? kiln_client_split : kiln_client_transact)(mirror->client, mirror->batch,
                                                                 &mirror->options, reply_inout);
    kiln_client_batch_clear(mirror->batch);
    return rc != FTK_OK ? mirror__plain(rc) : mirror__array_check(*reply_inout, 1);
}

ftk_status
mirror__split(struct mirror *mirror, kiln_reply **reply_inout)
{
    return batch_run(mirror, true, reply_inout);
}

ftk_status
mirror__transact(struct mirror *mirror, kiln_reply **reply_inout)
{
    return batch_run(mirror, false, reply_inout);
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

bool
mirror__page_shrinks(ftk_status status, uint64_t *rows_inout)
{
    if (status != FTK_TOOBIG || *rows_inout == 1)
        return false;
    *rows_inout = (*rows_inout + 7) / 8;
    return true;
}

ftk_status
mirror__array_check(const kiln_reply *reply, size_t count)
{
    if (reply->type == KILN_REPLY_ARRAY && reply->count >= count)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "the node's reply is malformed");
}
