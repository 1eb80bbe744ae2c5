/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_requests.c -- builds and runs batches. */
#include <inttypes.h>

#include "protocol/resp/resp_write.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"
#include "utils/snapshot/kiln_snapshot.h"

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
    if (mirror->snapshot == NULL) {
        (void)kiln_client_batch_words(mirror->batch, count, texts, sizes);
        return;
    }
    for (size_t i = 0; i < count; i++)
        resp_bulk((struct resp_out){&mirror->words, false}, texts[i], sizes[i]);
    mirror->word_count += count;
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

static ftk_status
pinned_run(struct mirror *mirror, kiln_reply **reply_out)
{
    ftk_status rc = ftk_buffer_status(&mirror->words);

    if (rc == FTK_OK)
        rc = utils_snapshot_read(mirror->snapshot, mirror->partition,
                                 ftk_buffer_span(&mirror->words), mirror->word_count, reply_out);
    ftk_buffer_clear(&mirror->words);
    mirror->word_count = 0;
    return rc;
}

static ftk_status
batch_run(struct mirror *mirror, bool splits, kiln_reply **reply_inout)
{
    ftk_status rc = utils_interrupt_status();

    kiln_client_reply_free(*reply_inout);
    *reply_inout = NULL;
    if (rc == FTK_OK && mirror->snapshot != NULL)
        rc = pinned_run(mirror, reply_inout);
    else if (rc == FTK_OK)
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
