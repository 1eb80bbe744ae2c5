/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_rows.c -- the public calls that read all rows of one operation, from one state.
 * The source is a cursor on one database or partition, or a merge of all partitions.
 */
#include <inttypes.h>

#include "batch/batch_query_rows.h"
#include "client/client_cursor.h"
#include "client/client_query.h"
#include "client/client_snapshot.h"
#include "ftk/mem.h"
#include "internal/kiln_client_frontend.h"

struct kiln_client_rows {
    struct client_call call; /* a merge keeps its map and its snapshot */
    uint64_t timeout_ms;
    char *node;
    struct ftk_span words[1 + BATCH_ARITY_MAX]; /* of the operation, in `bytes` */
    size_t count;
    struct ftk_buffer bytes;

    struct client_cursor cursor;
    struct client_merge *merge; /* NULL: the source is `cursor` */
    kiln_reply *first;          /* the open reads one page, so early errors are the open's */
    bool has_ended;
};

static ftk_status
operation_copy(kiln_client_rows *rows, const kiln_client_batch *batch)
{
    const struct batch_operation *operation = NULL;
    const struct ftk_span *words;
    const uint8_t *at;
    ftk_status rc;

    FTK_TRY(client__batch_words(batch, &words, &rows->count));
    if (rows->count > 0)
        FTK_TRY(client__operation(words, rows->count, &operation));
    if (operation == NULL || !(operation->flags & BATCH_LISTS) ||
        rows->count != 1 + operation->arity)
        return FTK_FAIL(FTK_INVALID, "to read rows, the batch must be one SCAN, SEARCH, ENTRIES, "
                                     "QUERY, KEYRANGE or KEYREVRANGE");
    for (size_t n = 0; n < rows->count; n++)
        ftk_buffer_add(&rows->bytes, words[n].bytes, words[n].size);
    FTK_TRY(ftk_buffer_status(&rows->bytes));
    at = rows->bytes.bytes;
    for (size_t n = 0; n < rows->count; at += words[n++].size)
        rows->words[n] = (struct ftk_span){at, words[n].size};
out:
    return rc;
}

/* ---- pages ---- */

static void
source_close(kiln_client_rows *rows)
{
    client_cursor_close(&rows->cursor, rows->call.client);
    client_merge_close(rows->merge);
    rows->merge = NULL;
    if (rows->call.outdated)
        client__map_expire(rows->call.client);
    client__map_release(&rows->call);
}

/* Make the last element of a batch's reply its root.  It takes the reply. */
static ftk_status
page_take(kiln_client_rows *rows, kiln_reply *reply, kiln_reply **page_out)
{
    rows->has_ended = !client_cursor_has_more(reply);
    if (reply->count == 0 ||
        client_reply_find(&reply->elements[reply->count - 1], "rows") == NULL) {
        kiln_client_reply_free(reply);
        return client_answer_malformed();
    }
    *reply = reply->elements[reply->count - 1];
    *page_out = reply;
    return FTK_OK;
}

static ftk_status
page_read(kiln_client_rows *rows, kiln_reply **page_out)
{
    struct ftk_buffer bytes = {0};
    const struct resp_out out = {&bytes, true};
    kiln_reply *reply;
    ftk_status rc;

    if (rows->merge == NULL) {
        FTK_TRY(client_cursor_next(&rows->cursor, &rows->call, &reply));
    } else {
        resp_array(out, 1);
        FTK_TRY(client_merge_page(rows->merge, out));
        FTK_TRY(ftk_buffer_status(&bytes));
        FTK_TRY(client_reply_parse(ftk_buffer_span(&bytes), &reply));
    }
    rc = page_take(rows, reply, page_out);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

/* ---- opening ---- */

/* With `is_routed`, the operation's own arguments have selected the partition. */
static ftk_status
cursor_open(kiln_client_rows *rows, uint32_t partition, bool is_routed)
{
    struct ftk_span words[1 + CLIENT_GUARD_WORDS + 1 + BATCH_ARITY_MAX] = {client__text("CURSOR")};
    struct client_request request = {
        .command = CLIENT_TXN, .partition = partition, .arguments = words, .count = 1};
    struct client_guard guard = {0};
    ftk_status rc;

    if (is_routed)
        client_query_guard(&client__view(&rows->call)->schema, rows->words, &guard);
    request.count += client_guard_words(&guard, words + request.count);
    memcpy(words + request.count, rows->words, rows->count * sizeof(*words));
    request.count += rows->count;
    if ((rc = client_cursor_open(&rows->cursor, &rows->call, &request)) == FTK_OK)
        return page_take(rows, request.reply, &rows->first);
    kiln_client_reply_free(request.reply);
    if (rc == FTK_INVALID && strstr(ftk_error_last()->text, "unknown operation 'CURSOR'") != NULL)
        return FTK_FAIL(FTK_VERSION, "the node runs kiln 0.4.0, which has no cursors; upgrade the "
                                     "nodes before their clients");
    return client_error_unnumber(rc, "operation ");
}

static ftk_status
source_try(kiln_client_rows *rows, uint32_t pinned)
{
    const struct partition_map *map = rows->call.map;
    uint32_t partition;
    ftk_status rc;

    if (pinned != PARTITION_NONE && pinned >= map->partition_count)
        return FTK_FAIL(FTK_INVALID, "there is no partition %" PRIu32, pinned);
    if (!map->partitioned || map->partition_count == 1)
        return cursor_open(rows, 0, false);
    if (pinned != PARTITION_NONE)
        return cursor_open(rows, pinned, false);
    if ((partition = client_query_partition(map, rows->words, rows->count)) != PARTITION_NONE)
        return cursor_open(rows, partition, true);
    FTK_TRY(client_merge_open(&rows->call, rows->words, rows->count, &rows->merge));
    rc = page_read(rows, &rows->first);
out:
    return rc;
}

/* An error that an old map may have caused is checked with a fresh one. */
static ftk_status
source_open(kiln_client_rows *rows, uint32_t pinned)
{
    struct client_call *call = &rows->call;
    ftk_status rc;

    FTK_TRY(client__map_take(call, UINT64_MAX));
    if (call->map->partitioned && pinned == PARTITION_NONE)
        FTK_TRY(client__map_take(call, CLIENT_SCHEMA_AGE_MS));
    for (uint32_t round = 0;; round++) {
        bool doubts_map = round == 0 && (call->map->partitioned || pinned != PARTITION_NONE);

        call->outdated = false;
        rc = source_try(rows, pinned);
        doubts_map = call->outdated || (doubts_map && client_map_may_cause(rc));
        if (rc == FTK_OK || !doubts_map || !client_round_wait(call, round))
            break;
        source_close(rows);
        FTK_TRY(client__map_take(call, 0));
    }
out:
    return rc;
}

static ftk_status
rows_open(kiln_client *client, const kiln_client_batch *batch, const kiln_client_call *given,
          struct arrow_out *arrow, kiln_client_rows **rows_out)
{
    kiln_client_rows *rows = NULL;
    kiln_client_call options;
    uint32_t pinned;
    ftk_status rc;

    *rows_out = NULL;
    FTK_TRY(client__process_check(client));
    FTK_TRY(FTK_NEW(&rows));
    client->references++;
    FTK_TRY(client__call_begin(client, given, &rows->call, &pinned));
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    FTK_TRY(operation_copy(rows, batch));
    rows->timeout_ms = options.timeout_ms != 0 ? options.timeout_ms : client->timeout_ms;
    if (rows->call.node != NULL)
        FTK_TRY(ftk_strdup(rows->call.node, &rows->node));
    rows->call.node = rows->node;
    rows->call.arrow = arrow;
    FTK_TRY(source_open(rows, pinned));
    if (rows->has_ended)
        source_close(rows);
    *rows_out = rows;
    rows = NULL;
out:
    kiln_client_rows_close(rows);
    return rc;
}

/* ---- the public calls ---- */

kiln_status
kiln_client_rows_open(kiln_client *client, const kiln_client_batch *batch,
                      const kiln_client_call *call, kiln_client_rows **rows_out)
{
    client__enter();
    return client__leave(rows_open(client, batch, call, NULL, rows_out));
}

kiln_status
kiln_client_rows_next(kiln_client_rows *rows, kiln_reply **page_out)
{
    ftk_status rc;

    client__enter();
    *page_out = NULL;
    FTK_TRY(client__process_check(rows->call.client));
    rows->call.deadline_ms = client__now_ms() + rows->timeout_ms;
    if (rows->first != NULL)
        *page_out = rows->first;
    else if (rows->has_ended)
        rc = FTK_FAIL(FTK_STATE, "the rows have ended");
    else
        rc = page_read(rows, page_out);
    rows->first = NULL;
    rows->has_ended |= rc != FTK_OK;
    if (rows->has_ended)
        source_close(rows);
out:
    return client__leave(rc);
}

void
kiln_client_rows_keep(kiln_client_rows *rows)
{
    if (rows->has_ended || rows->call.client->forks != client__forks)
        return;
    client__enter();
    rows->call.deadline_ms = client__now_ms() + rows->timeout_ms;
    client_cursor_keep(&rows->cursor, &rows->call);
    if (rows->call.snapshot != NULL)
        client_snapshot_renew(rows->call.snapshot);
    (void)client__leave(FTK_OK);
}

/* In a forked child, the snapshot and the client's mutex are the parent's. */
void
kiln_client_rows_close(kiln_client_rows *rows)
{
    if (rows == NULL || rows->call.client->forks != client__forks)
        return;
    client__enter();
    source_close(rows);
    kiln_client_reply_free(rows->first);
    kiln_client_close(rows->call.client);
    ftk_buffer_release(&rows->bytes);
    ftk_free(rows->node);
    ftk_free(rows);
    (void)client__leave(FTK_OK);
}

kiln_status
kiln_client_query_arrow(kiln_client *client, const kiln_client_batch *batch,
                        const kiln_client_call *call, void *result)
{
    kiln_client_rows *rows = NULL;
    kiln_reply *page = NULL;
    ftk_status rc;

    client__enter();
    FTK_TRY(rows_open(client, batch, call, result, &rows));
    do {
        kiln_client_reply_free(page);
        FTK_TRY(kiln_client_rows_next(rows, &page));
        FTK_TRY(batch_query_rows_take(client_reply_find(page, "rows"), result));
    } while (!rows->has_ended);
out:
    kiln_client_reply_free(page);
    kiln_client_rows_close(rows);
    return client__leave(rc);
}
