/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_stage.c -- see client_stage.h.  batch/README.md has the protocol. */
#include "client/client_stage.h"

#include <stdio.h>

#include "batch/batch_stage.h"
#include "client/client_internal.h"
#include "client/client_stream.h"
#include "ftk/mem.h"

enum {
    PIECE_BYTES = 1 << 20,
    DIRECT_BYTES_MAX = 1 << 20, /* of a partition's reads that are not staged */
    REMOVAL_MS = 5000,
    STAGE_WORDS = 4,
};

struct stage {
    struct ftk_buffer bytes;
    size_t direct_cost;
    uint8_t place[8];
    char number[24]; /* the end of the last piece, which is finally the size */
    struct ftk_span words[STAGE_WORDS];
};

struct staging {
    struct client_divider divider; /* first */
    struct client_call *call;
    uint8_t name[BATCH_STAGE_NAME_BYTES];
    uint32_t partition_count;
    uint32_t home;                   /* the partition of the first write */
    struct stage *stages;            /* by partition */
    struct client_request *requests; /* one for each stage at most */
    struct ftk_buffer batch;         /* the spans of the words that commit */
    size_t size;                     /* of all stages */
};

ftk_status
client_stage_size_check(size_t size)
{
    if (size <= BATCH_STAGE_BYTES_MAX)
        return FTK_OK;
    return FTK_FAIL(FTK_TOOBIG, "its changes and the checks of its reads exceed %d MiB",
                    BATCH_STAGE_BYTES_MAX >> 20);
}

/* Reads stay in the batch while they fit, so a conflict is found before the stage runs.  The commit
 * itself must see the reads of keys, because it joins them with their claims. */
static ftk_status
operation_take(struct client_divider *divider, uint32_t partition,
               const struct batch_operation *operation, const struct ftk_span *words)
{
    struct staging *staging = (struct staging *)(void *)divider;
    const size_t count = 1 + operation->arity;
    struct stage *stage;
    size_t cost = 0;

    if (operation->id == BATCH_OP_ACROSS)
        return FTK_OK;
    FTK_ASSERT(partition != CLIENT_ALL && (operation->writes || staging->home == PARTITION_NONE));
    if (partition == CLIENT_ANY)
        partition = client__spread(divider, staging->call->client);
    if (operation->writes && staging->home == PARTITION_NONE)
        staging->home = partition;
    stage = &staging->stages[partition];
    for (size_t i = 0; i < count; i++)
        cost += CLIENT_WORD_BYTES + words[i].size;
    if (!operation->writes &&
        (operation->scope == BATCH_BY_KEY || stage->direct_cost + cost <= DIRECT_BYTES_MAX)) {
        stage->direct_cost += cost;
        ftk_buffer_add(&staging->batch, words, count * sizeof(*words));
        return ftk_buffer_status(&staging->batch);
    }
    for (size_t i = 0; i < count; i++) {
        ftk_buffer_u32(&stage->bytes, (uint32_t)words[i].size);
        ftk_buffer_add(&stage->bytes, words[i].bytes, words[i].size);
        staging->size += sizeof(uint32_t) + words[i].size;
    }
    return stage->bytes.failed ? ftk_buffer_status(&stage->bytes)
                               : client_stage_size_check(staging->size);
}

static ftk_status
stages_build(struct staging *staging, const struct ftk_span *words, size_t count)
{
    const struct ftk_span across = client__text("ACROSS");
    const struct batch_operation *operation;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&staging->stages, staging->partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&staging->requests, staging->partition_count));
    ftk_buffer_add(&staging->batch, &across, sizeof(across));
    for (size_t n = 0; n < count; n += 1 + operation->arity) {
        FTK_TRY(client__operation(words + n, count - n, &operation));
        FTK_TRY(client__divide(&staging->divider, operation, words + n));
    }
out:
    return rc;
}

static void
words_set(struct staging *staging, struct stage *stage, const char *name, struct ftk_span third,
          struct ftk_span fourth)
{
    stage->words[0] = client__text(name);
    stage->words[1] = (struct ftk_span){staging->name, sizeof(staging->name)};
    stage->words[2] = third;
    stage->words[3] = fourth;
}

/* Each of these requests may run twice, so it is sent like a read, without a request id. */
static ftk_status
requests_send(struct staging *staging, uint32_t count)
{
    ftk_status rc = client_send(staging->call, staging->requests, count);

    for (uint32_t i = 0; i < count; i++)
        kiln_client_reply_free(staging->requests[i].reply);
    if (rc == FTK_IN_DOUBT) /* the transaction itself has not begun */
        return FTK_FAIL(FTK_TIMEOUT, "the transaction could not be uploaded, and has no effect");
    if (rc == FTK_NOSPACE) /* also if it only deletes, because the upload would use the reserve */
        return FTK_FAIL(rc, "cannot upload a transaction of over 2 MiB in a partition, because the "
                            "disks are nearly full; delete at most 1,000 rows in each "
                            "transaction, or add disk space");
    return rc == FTK_OK ? rc : client_error_unnumber(rc, "operation ");
}

static ftk_status
stages_upload(struct staging *staging)
{
    ftk_status rc = FTK_OK;

    for (size_t offset = 0; rc == FTK_OK; offset += PIECE_BYTES) {
        uint32_t count = 0;

        for (uint32_t p = 0; p < staging->partition_count; p++) {
            struct stage *stage = &staging->stages[p];
            size_t end = stage->bytes.size;

            if (end <= offset)
                continue;
            end = end < offset + PIECE_BYTES ? end : offset + PIECE_BYTES;
            snprintf(stage->number, sizeof(stage->number), "%zu", end);
            words_set(staging, stage, "STAGE", client__text(stage->number),
                      (struct ftk_span){stage->bytes.bytes + offset, end - offset});
            staging->requests[count++] = (struct client_request){
                CLIENT_TXN, p, .arguments = stage->words, .count = STAGE_WORDS};
        }
        if (count == 0)
            break;
        rc = requests_send(staging, count);
    }
    return rc;
}

static ftk_status
stages_commit(struct staging *staging)
{
    const uint32_t first = staging->home != PARTITION_NONE ? staging->home : 0;
    kiln_reply *reply = NULL;
    ftk_status rc;

    for (uint32_t i = 0; i < staging->partition_count; i++) {
        const uint32_t p = (first + i) % staging->partition_count;
        struct stage *stage = &staging->stages[p];

        if (stage->bytes.size == 0)
            continue;
        ftk_put_le32(stage->place, p);
        ftk_put_le32(stage->place + 4, staging->partition_count);
        words_set(staging, stage, "STAGED", (struct ftk_span){stage->place, sizeof(stage->place)},
                  client__text(stage->number));
        ftk_buffer_add(&staging->batch, stage->words, sizeof(stage->words));
    }
    FTK_TRY(ftk_buffer_status(&staging->batch));
    rc = client_run(staging->call, CLIENT_RUN_TRANSACT, PARTITION_NONE,
                    (const void *)staging->batch.bytes,
                    staging->batch.size / sizeof(struct ftk_span), &reply);
    if (rc != FTK_OK)
        rc = client_error_unnumber(rc, "operation ");
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* A prepared part has its own copy, so this is safe after any outcome.  If it fails, the partition
 * removes the stage later. */
static void
stages_remove(struct staging *staging)
{
    const struct ftk_error error = *ftk_error_last();
    const uint64_t deadline_ms = client__now_ms() + REMOVAL_MS;
    struct client_call *given = staging->call;
    struct client_call call = {.client = given->client,
                               .deadline_ms = deadline_ms < given->deadline_ms ? deadline_ms
                                                                               : given->deadline_ms,
                               .canceled = given->canceled};
    uint32_t count = 0;

    if (client__map_take(&call, UINT64_MAX) == FTK_OK) {
        for (uint32_t p = 0; p < staging->partition_count && p < call.map->partition_count; p++) {
            struct stage *stage = &staging->stages[p];

            words_set(staging, stage, "UNSTAGE", (struct ftk_span){0}, (struct ftk_span){0});
            if (stage->bytes.size > 0)
                staging->requests[count++] =
                    (struct client_request){CLIENT_TXN, p, .arguments = stage->words, .count = 2};
        }
        staging->call = &call;
        (void)requests_send(staging, count);
        staging->call = given;
    }
    client__map_release(&call);
    ftk_error_set(&error);
}

ftk_status
client_stage_run(struct client_call *call, const struct ftk_span *words, size_t count)
{
    struct staging staging = {
        .divider = {.view = client__view(call), .pinned = PARTITION_NONE, .piece = operation_take},
        .call = call,
        .partition_count = call->map->partition_count,
        .home = PARTITION_NONE};
    ftk_status rc;

    FTK_ASSERT(call->map->partitioned);
    ftk_mutex_lock(&call->client->mutex);
    for (size_t at = 0; at < sizeof(staging.name); at += sizeof(uint64_t))
        ftk_put_le64(staging.name + at, ftk_random_next(&call->client->random));
    ftk_mutex_unlock(&call->client->mutex);
    FTK_TRY(stages_build(&staging, words, count));
    if ((rc = stages_upload(&staging)) == FTK_OK)
        rc = stages_commit(&staging);
    stages_remove(&staging);
out:
    for (uint32_t p = 0; staging.stages != NULL && p < staging.partition_count; p++)
        ftk_buffer_release(&staging.stages[p].bytes);
    ftk_free(staging.stages);
    ftk_free(staging.requests);
    ftk_buffer_release(&staging.batch);
    ftk_buffer_release(&staging.divider.scratch);
    return rc;
}
