/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_backfill.c -- takes the claims of existing records to their owners, while the
 * schema change that adds their global index is pending (batch/batch_backfill.c).
 *
 * A *round* fetches a page of claims from each partition, and sends them to the owners.  The
 * records are frozen, so it needs no transaction and may be repeated.  Every round reaches every
 * partition, which tells them that the client is alive.  The outcome is the schema change's alone:
 * if a backfill stops, the partitions undo the change.
 */
#include <inttypes.h>
#include <stdio.h>

#include "client/client_claims.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_claim.h"

/* A round should end within the ten seconds after which the partitions undo the change, also if one
 * is down.  But it may just be slow, so each timeout gives the next round more time. */
enum { FETCH_MS = 2000, SEND_MS = 7000, MORE_MS = 1000, LOOK_MS = 20 };
enum { PATIENT_LOOK_MS = 250 }; /* if the call's own change needs no backfill */

struct backfill {
    struct client_call call;
    uint32_t index;
    uint64_t *from;                     /* by partition: the id of its next record; 0: it is done */
    char duplicate[FTK_ERROR_TEXT_MAX]; /* an owner's error; or empty */
    uint64_t timeouts;                  /* of its rounds */
    bool ended;
};

static uint64_t
step_deadline(const struct backfill *backfill, uint64_t step_ms)
{
    uint64_t ms = client__now_ms() + step_ms + backfill->timeouts * MORE_MS;

    return ms < backfill->call.deadline_ms ? ms : backfill->call.deadline_ms;
}

/* The reply's pair of the next id and the claims; NULL if it has none. */
static const kiln_reply *
page_of(const struct client_job *job)
{
    return job->reply->count == 1 && job->reply->elements->count == 2
               ? job->reply->elements->elements
               : NULL;
}

static ftk_status
pages_fetch(struct backfill *backfill, struct client_job *pages, struct client_claims *claims)
{
    struct client_exchange exchange = {.call = &backfill->call};
    uint32_t count = backfill->call.map->partition_count;
    char index[16], from[24];
    bool is_last = true;
    ftk_status rc = FTK_OK;

    snprintf(index, sizeof(index), "%" PRIu32, backfill->index);
    for (uint32_t p = 0; p < count; p++) {
        snprintf(from, sizeof(from), "%" PRIu64, backfill->from[p]);
        pages[p] =
            (struct client_job){.partition = p, .deadline_ms = step_deadline(backfill, FETCH_MS)};
        client__part_words(&pages[p].part,
                           (struct ftk_span[]){client__text("BACKFILL"), client__text(index),
                                               client__text(from),
                                               client__text(backfill->duplicate)},
                           4);
        client__exchange_add(&exchange, &pages[p]);
        is_last &= backfill->from[p] == 0;
    }
    client__exchange_finish(&exchange);
    for (uint32_t p = 0; p < count; p++) {
        FTK_TRY(client_reply_status(pages[p].reply));
        if (page_of(&pages[p]) == NULL)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the reply does not fit the batch"));
        FTK_TRY(client__claims_add(claims, &page_of(&pages[p])[1]));
    }
    backfill->ended = is_last || backfill->duplicate[0] != 0;
out:
    return rc;
}

static ftk_status
claims_send(struct backfill *backfill, struct client_claims *claims)
{
    struct client_exchange exchange = {.call = &backfill->call};
    uint32_t count = backfill->call.map->partition_count;
    ftk_status rc = FTK_OK;

    for (uint32_t p = 0; p < count; p++)
        if (claims->changes[p].size > 0)
            client__exchange_add(&exchange,
                                 client__claims_job(claims, p, step_deadline(backfill, SEND_MS)));
    client__exchange_finish(&exchange);
    for (uint32_t p = 0; p < count && rc == FTK_OK; p++)
        if (claims->changes[p].size > 0)
            rc = client_reply_status(claims->jobs[p].reply);
    if (rc == FTK_EXISTS)
        snprintf(backfill->duplicate, sizeof(backfill->duplicate), "%s", ftk_error_last()->text);
    return rc;
}

/* A partition's position advances only once the owners have all claims before it. */
static ftk_status
round_run(struct backfill *backfill)
{
    uint32_t count = backfill->call.map->partition_count;
    struct client_claims claims = {0};
    struct client_job *pages = NULL;
    ftk_status rc;

    FTK_TRY(client__claims_open(&claims, backfill->call.map));
    FTK_TRY(FTK_NEW_ARRAY(&pages, count));
    FTK_TRY(pages_fetch(backfill, pages, &claims));
    FTK_TRY(claims_send(backfill, &claims));
    for (uint32_t p = 0; p < count; p++)
        backfill->from[p] = (uint64_t)page_of(&pages[p])->integer;
out:
    for (uint32_t p = 0; pages != NULL && p < count; p++)
        client__job_release(&pages[p]);
    ftk_free(pages);
    client__claims_close(&claims);
    return rc;
}

/* The cluster undoes a pending change that cannot advance, so the wait ends. */
static void
deadline_renew(struct backfill *backfill, struct client_call *call, struct client_job *change)
{
    const uint64_t deadline_ms = client__now_ms() + call->client->timeout_ms;

    if (call->is_patient && deadline_ms > change->deadline_ms)
        call->deadline_ms = change->deadline_ms = deadline_ms;
    backfill->call.deadline_ms = change->deadline_ms;
}

static ftk_status
index_fill(struct backfill *backfill, struct client_exchange *exchange, struct client_job *change)
{
    ftk_status rc = FTK_OK;

    backfill->ended = false;
    for (uint32_t p = 0; p < backfill->call.map->partition_count; p++)
        backfill->from[p] = 1;
    while (!backfill->ended && !change->done && rc == FTK_OK) {
        rc = round_run(backfill);
        if (rc == FTK_OK)
            deadline_renew(backfill, exchange->call, change);
        backfill->timeouts += rc == FTK_TIMEOUT;
        rc = rc == FTK_EXISTS || rc == FTK_TIMEOUT ? FTK_OK : rc;
        client__exchange_turn(exchange, false);
    }
    return rc;
}

/* The pending change may be another client's, which `change` waits for.  Helping it is harmless.
 * *served_inout is the revision of the last one that needs no more help.  After an error, such as
 * that of a split partition, the next call begins again with a new map. */
static void
pending_serve(struct client_exchange *exchange, struct client_job *change, uint64_t *served_inout)
{
    struct backfill backfill = {.call = {.client = exchange->call->client,
                                         .deadline_ms = change->deadline_ms,
                                         .canceled = exchange->call->canceled}};
    struct partition_schema_state state;
    struct partition_schema pending = {0};
    ftk_status rc;

    backfill.call.deadline_ms = step_deadline(&backfill, FETCH_MS);
    FTK_TRY(client__map_take(&backfill.call, 0));
    FTK_TRY(partition_schema_state_decode(ftk_buffer_span(&backfill.call.map->schema), &state));
    if (state.pending.size == 0)
        goto out;
    deadline_renew(&backfill, exchange->call, change);
    if (state.revision == *served_inout)
        goto out;
    FTK_TRY(partition_schema_read(state.pending, &pending));
    FTK_TRY(FTK_NEW_ARRAY(&backfill.from, backfill.call.map->partition_count));
    for (uint32_t i = 0; i < pending.index_count && backfill.duplicate[0] == 0; i++) {
        backfill.index = pending.indexes[i].id;
        if (partition_index_needs_backfill(&client__view(&backfill.call)->schema, &pending,
                                           &pending.indexes[i]))
            FTK_TRY(index_fill(&backfill, exchange, change));
    }
    *served_inout = state.revision;
out:
    (void)rc;
    ftk_free(backfill.from);
    partition_schema_release(&pending);
    client__map_release(&backfill.call);
}

/* SQL's changes have internal operations, which client__operation refuses. */
bool
client__defines_unique(const struct client_request *request)
{
    const struct batch_operation *operation;

    for (size_t n = 0; request->command == CLIENT_ALTER && n < request->count &&
                       (operation = batch_operation_find(request->arguments[n])) != NULL;
         n += 1 + operation->arity)
        if (operation->id == BATCH_OP_UNIQUE)
            return true;
    return false;
}

void
client__change_await(struct client_exchange *exchange, struct client_job *change, bool backfills)
{
    const uint64_t pause_ms = backfills ? LOOK_MS : PATIENT_LOOK_MS;
    uint64_t look_ms = client__now_ms() + pause_ms, served = 0;

    while (!change->done) {
        client__exchange_turn(exchange, true);
        if (change->done || client__now_ms() < look_ms)
            continue;
        pending_serve(exchange, change, &served);
        look_ms = client__now_ms() + pause_ms;
    }
}
