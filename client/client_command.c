/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_command.c -- see client_command.h. */
#include "client/client_command.h"

#include "client/client_channel.h"
#include "client/client_claims.h"
#include "client/client_stage.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/mem.h"

/* The members are asked in turn. */
bool
client_is_encrypted(kiln_client *client)
{
    enum { ASK_MS = 2000 };
    struct client_channel channel = {
        .client = client, .wait_ms = ASK_MS, .deadline_ms = client__now_ms() + ASK_MS};
    struct client_tour tour = {.channel = &channel};
    bool is_known = false, is_encrypted = true;

    while (!is_known && client_tour_next(&tour))
        is_known = client_node_ask(&channel, tour.address, CLIENT_WORDS("KILN.NODE"),
                                   KILN_REPLY_BYTES) == FTK_OK;
    if (is_known)
        is_encrypted = strstr(channel.reply->data, "\nencrypted:1") != NULL;
    client_channel_close(&channel);
    return is_encrypted;
}

void
client_any_lag_take(kiln_client *client)
{
    client->takes_any_lag = true;
}

ftk_status
client_map_fetch(kiln_client *client, const kiln_client_call *options,
                 struct partition_map *map_out)
{
    struct ftk_buffer bytes = {0};
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    *map_out = (struct partition_map){0};
    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    FTK_TRY(client__map_take(&call, 0));
    partition_map_encode(call.map, &bytes);
    rc = call.map->partitioned ? ftk_buffer_status(&bytes)
                               : FTK_FAIL(FTK_STATE, "the database is no longer partitioned");
    client__map_release(&call);
    FTK_TRY(rc);
    rc = partition_map_decode(ftk_buffer_span(&bytes), map_out);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static ftk_status
parts_run(kiln_client *client, const kiln_client_call *options, const struct partition_map *map,
          struct client_request *requests, size_t count,
          ftk_status (*send)(struct client_call *, struct client_request *, size_t))
{
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    FTK_TRY(client__map_take(&call, UINT64_MAX));
    for (struct client_request *request = requests; request < requests + count; request++) {
        request->command = CLIENT_TXN;
        request->writes = true;
        request->generation = partition_map_generation(map, request->partition);
        request->retired = call.map->partition_count != map->partition_count;
    }
    rc = call.map->partition_count == map->partition_count
             ? send(&call, requests, count)
             : FTK_FAIL(FTK_STATE, "the partitions of the database keep changing");
    if (call.outdated)
        client__map_expire(client);
    client__map_release(&call);
out:
    return rc;
}

ftk_status
client_parts_send(kiln_client *client, const kiln_client_call *options,
                  const struct partition_map *map, struct client_request *requests, size_t count)
{
    return parts_run(client, options, map, requests, count, client_send);
}

ftk_status
client_parts_commit(kiln_client *client, const kiln_client_call *options,
                    const struct partition_map *map, struct client_request *requests, size_t count)
{
    return parts_run(client, options, map, requests, count, client__claims_send);
}

ftk_status
client_staged_send(kiln_client *client, const kiln_client_batch *batch,
                   const kiln_client_call *options)
{
    enum { SPLITS_MAX = 4 };
    const struct ftk_span *words;
    struct client_call call;
    uint32_t pinned;
    size_t count;
    ftk_status rc;

    FTK_TRY(client__batch_words(batch, &words, &count));
    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    for (int splits = 0; splits <= SPLITS_MAX; splits++) {
        if ((rc = client__map_take(&call, UINT64_MAX)) == FTK_OK)
            rc = client_stage_run(&call, words, count);
        client__map_release(&call);
        if (rc != FTK_CONFLICT)
            break;
        client__map_expire(client);
    }
out:
    return rc;
}

ftk_status
client_schema_send(kiln_client *client, const kiln_client_batch *batch,
                   const kiln_client_call *options, kiln_reply **reply_out)
{
    struct client_request request = {.command = CLIENT_ALTER, .writes = true};
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    FTK_TRY(client__batch_words(batch, &request.arguments, &request.count));
    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    if ((rc = client__map_take(&call, 0)) == FTK_OK)
        rc = client_send(&call, &request, 1);
    client__map_release(&call);
    client__map_expire(client);
out:
    *reply_out = request.reply;
    return rc;
}

ftk_status
client_session_batch(kiln_client_session *session, const kiln_client_batch *batch, uint64_t due_ms,
                     kiln_reply **reply_out)
{
    struct client_statement statement = {.text = BATCH_SQL_OPERATIONS, .due_ms = due_ms};
    const struct ftk_span *words;
    const kiln_reply *rows;
    kiln_reply *result = NULL;
    kiln_item *items = NULL;
    size_t count;
    ftk_status rc;

    *reply_out = NULL;
    FTK_TRY(client__batch_words(batch, &words, &count));
    FTK_TRY(FTK_NEW_ARRAY(&items, count + 1));
    for (size_t n = 0; n < count; n++)
        items[n] = (kiln_item){.type = KILN_BYTES, .data = {words[n].bytes, words[n].size}};
    FTK_TRY(client__session_call(session, &statement, items, count, &result));
    rows = client_reply_find(result, "rows");
    if (rows == NULL || rows->count != 1) /* it has taken the text for a comment */
        FTK_TRY(FTK_FAIL(FTK_VERSION, "the leader runs kiln 0.4.0; use the kiln program of that "
                                      "release until the nodes are upgraded"));
    *result = rows->elements[0]; /* the whole tree is one allocation */
    *reply_out = result;
    result = NULL;
out:
    kiln_client_reply_free(result);
    ftk_free(items);
    return rc;
}

/* The survey of sql/sql_partitions.h. */
static void
survey_read(const kiln_reply *reply, struct ftk_buffer *fields, struct ftk_buffer *nested)
{
    if (reply->type != KILN_REPLY_ARRAY || reply->count != 1 || reply->elements->count != 2)
        return;
    for (struct ftk_reader reader = {.left = client_reply_span(&reply->elements->elements[1])};
         reader.left.size > 0 && !reader.failed;) {
        uint64_t numbers[5];

        for (size_t i = 0; i < 5; i++)
            numbers[i] = ftk_reader_varint(&reader);
        ftk_buffer_u32(numbers[1] == 0 ? fields : nested, (uint32_t)numbers[2]);
    }
}

/* SQL hides a container whose name differs from another's only in case, so INVALID is no error. */
ftk_status
client_fields_fetch(kiln_client *client, const kiln_client_call *options, const char *container,
                    struct ftk_buffer *fields, struct ftk_buffer *nested)
{
    const struct ftk_span words[] = {client__text("SQLTABLE"), client__text(container),
                                     client__text("FEW"), client__text("")};
    struct client_request *requests = NULL;
    struct client_call call;
    uint32_t pinned, count = 0;
    ftk_status rc;

    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    FTK_TRY(client__map_take(&call, 0));
    if ((rc = FTK_NEW_ARRAY(&requests, call.map->partition_count)) == FTK_OK) {
        for (; count < call.map->partition_count; count++)
            requests[count] =
                (struct client_request){CLIENT_TXN, count, .arguments = words, .count = 4};
        rc = client_send(&call, requests, count);
    }
    client__map_release(&call);
out:
    for (uint32_t i = 0; i < count; i++) {
        if (requests[i].reply != NULL)
            survey_read(requests[i].reply, fields, nested);
        kiln_client_reply_free(requests[i].reply);
    }
    ftk_free(requests);
    fields->failed |= nested->failed;
    return rc == FTK_OK || rc == FTK_INVALID ? ftk_buffer_status(fields) : rc;
}
