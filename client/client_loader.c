/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_loader.c -- bulk loads.
 *
 * Each partition has a *lane*: the part that is being filled, and a queue of full parts.  A part
 * that only adds records may be in flight together with other such parts.  Any other part is in
 * flight alone, which keeps the order of changes to one key or record.
 *
 * After a split, the parts of the old lane are divided again one by one.  The loader then empties
 * all lanes, and takes the new map.
 */
#include "client/client_claims.h"
#include "client/client_stream.h"
#include "ftk/mem.h"

enum {
    PART_BYTES = 256 << 10,
    PART_OPERATIONS = 2900,  /* their replies, of up to 22 bytes, fit a request id's 64 KiB */
    MEMORY_BYTES = 64 << 20, /* of all parts */
    LANE_DEPTH = 2,          /* parts in flight: one executes while another waits for a quorum */
    TURN_BYTES = 32 << 10,   /* added between turns of the exchange */
};

struct parcel {
    struct client_job job;
    struct parcel *next;
    size_t cost;
    bool ordered; /* it has operations other than ADD and LOAD */
    bool sent;
};

struct lane {
    struct parcel *filling, *first, *last;
};

struct kiln_client_loader {
    struct client_divider divider; /* first */
    struct client_call call;
    struct client_exchange exchange;
    uint64_t timeout_ms;
    uint64_t left_ms; /* when the loader's last call returned */
    struct lane *lanes;
    uint32_t lane_count;
    bool met_split; /* the map is obsolete */
    size_t filling_bytes, queued_bytes, turn_bytes;
    struct ftk_error error;
};

static void
parcel_free(struct parcel *parcel)
{
    if (parcel != NULL)
        client__job_release(&parcel->job);
    ftk_free(parcel);
}

static void
error_keep(kiln_client_loader *loader, ftk_status status)
{
    if (status != FTK_OK && (loader->error.status == FTK_OK || status == FTK_IN_DOUBT))
        ftk_error_copy(&loader->error, status);
}

/* ---- lanes ---- */

static void
lane_seal(kiln_client_loader *loader, struct lane *lane)
{
    struct parcel *parcel = lane->filling;

    if (parcel == NULL)
        return;
    lane->filling = NULL;
    *(lane->first != NULL ? &lane->last->next : &lane->first) = parcel;
    lane->last = parcel;
    parcel->cost = parcel->job.part.cost;
    loader->filling_bytes -= parcel->cost;
    loader->queued_bytes += parcel->cost;
}

/* A commit with claims blocks, so it waits until no request is in flight.  Returns false while the
 * part, whose job is done, still waits for that. */
static bool
claims_settle(kiln_client_loader *loader, struct parcel *parcel)
{
    if (!client__claims_wanted(parcel->job.reply) || loader->error.status != FTK_OK)
        return true;
    if (loader->exchange.pending > 0)
        return false;
    loader->call.deadline_ms = client__now_ms() + loader->timeout_ms;
    client__claims_commit(&loader->call, &parcel->job);
    return true;
}

/* Free the parts that are done, and send those whose turn it is. */
static void
lane_advance(kiln_client_loader *loader, struct lane *lane)
{
    size_t flying = 0;
    bool ordered = false;

    for (struct parcel **at = &lane->first, *parcel; (parcel = *at) != NULL;) {
        const kiln_reply *worst = NULL;
        bool is_done = parcel->job.done && claims_settle(loader, parcel);

        if (is_done && client__job_is_retired(&parcel->job)) {
            parcel->job.deadline_ms = client__now_ms() + loader->timeout_ms;
            error_keep(loader, client__job_redo(&loader->call, &parcel->job));
            loader->met_split = true;
        }
        if (is_done)
            client__reply_worst(&worst, parcel->job.reply);
        if (worst != NULL)
            error_keep(loader, client_reply_status(worst));
        if (is_done || (!parcel->sent && loader->error.status != FTK_OK)) {
            *at = parcel->next;
            loader->queued_bytes -= parcel->cost;
            parcel_free(parcel);
            continue;
        }
        ordered |= parcel->ordered;
        if (!parcel->sent && (flying == 0 || (flying < LANE_DEPTH && !ordered))) {
            parcel->sent = true;
            parcel->job.deadline_ms = client__now_ms() + loader->timeout_ms;
            client__exchange_add(&loader->exchange, &parcel->job);
        }
        flying++;
        lane->last = parcel;
        at = &parcel->next;
    }
}

/* A turn unlinks the jobs that are done, so only then may the lanes free them. */
static void
loader_turn(kiln_client_loader *loader, bool waits)
{
    client__exchange_turn(&loader->exchange, waits && loader->exchange.pending > 0);
    for (uint32_t p = 0; p < loader->lane_count; p++)
        lane_advance(loader, &loader->lanes[p]);
    loader->turn_bytes = 0;
}

static void
lanes_empty(kiln_client_loader *loader)
{
    for (uint32_t p = 0; p < loader->lane_count; p++)
        lane_seal(loader, &loader->lanes[p]);
    loader_turn(loader, false);
    while (loader->queued_bytes > 0)
        loader_turn(loader, true);
}

/* With many partitions, the parts that are being filled take half of the memory first. */
static void
memory_limit(kiln_client_loader *loader)
{
    size_t queued_max = (size_t)loader->lane_count * (LANE_DEPTH + 1) * PART_BYTES;

    if (loader->filling_bytes > MEMORY_BYTES / 2) {
        struct lane *fullest = NULL;

        for (struct lane *lane = loader->lanes; lane < loader->lanes + loader->lane_count; lane++)
            if (lane->filling != NULL &&
                (fullest == NULL || lane->filling->job.part.cost > fullest->filling->job.part.cost))
                fullest = lane;
        if (fullest != NULL)
            lane_seal(loader, fullest);
    }
    if (loader->turn_bytes >= TURN_BYTES)
        loader_turn(loader, false);
    while (loader->queued_bytes > queued_max || loader->queued_bytes > MEMORY_BYTES / 2)
        loader_turn(loader, true);
}

static ftk_status
piece_take(struct client_divider *divider, uint32_t partition,
           const struct batch_operation *operation, const struct ftk_span *words)
{
    kiln_client_loader *loader = (kiln_client_loader *)(void *)divider;
    size_t size = 0, cost;
    struct lane *lane;
    ftk_status rc;

    if (partition == CLIENT_ANY)
        partition = client__spread(divider, loader->call.client);
    lane = &loader->lanes[partition];
    for (size_t i = 1; i <= operation->arity; i++)
        size += words[i].size;
    if (lane->filling != NULL && (lane->filling->job.part.cost + size > PART_BYTES ||
                                  lane->filling->job.part.operations == PART_OPERATIONS))
        lane_seal(loader, lane);
    if (lane->filling == NULL)
        FTK_TRY(FTK_NEW(&lane->filling));
    cost = lane->filling->job.part.cost;
    (void)client__part_add(&lane->filling->job.part, operation, words, 0);
    lane->filling->job.partition = partition;
    lane->filling->ordered |= operation->scope == BATCH_BY_KEY || operation->scope == BATCH_BY_ID;
    loader->filling_bytes += lane->filling->job.part.cost - cost;
    loader->turn_bytes += lane->filling->job.part.cost - cost;
    memory_limit(loader);
    rc = loader->error.status;
out:
    return rc;
}

/* ---- the public calls ---- */

kiln_status
kiln_client_loader_open(kiln_client *client, const kiln_client_call *options,
                        kiln_client_loader **loader_out)
{
    kiln_client_loader *loader = NULL;
    uint64_t now_ms = client__now_ms();
    uint32_t pinned;
    ftk_status rc;

    client__enter();
    *loader_out = NULL;
    FTK_TRY(FTK_NEW(&loader));
    loader->exchange.call = &loader->call;
    FTK_TRY(client__call_begin(client, options, &loader->call, &pinned));
    loader->call.node = NULL;
    loader->timeout_ms = loader->call.deadline_ms - now_ms;
    FTK_TRY(client__map_take(&loader->call, 0));
    if (pinned != PARTITION_NONE && pinned >= loader->call.map->partition_count)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "there is no partition %u", (unsigned)pinned));
    FTK_TRY(FTK_NEW_ARRAY(&loader->lanes, loader->call.map->partition_count));
    loader->lane_count = loader->call.map->partition_count;
    loader->divider = (struct client_divider){.view = client__view(&loader->call),
                                              .pinned = loader->call.map->partitioned ? pinned : 0,
                                              .piece = piece_take};
    *loader_out = loader;
    loader = NULL;
out:
    kiln_client_loader_abort(loader);
    return client__leave(rc);
}

/* The time that the program spends elsewhere does not count against the requests. */
static ftk_status
loader_enter(kiln_client_loader *loader)
{
    uint64_t away_ms = client__now_ms() - loader->left_ms;

    client__enter();
    for (struct client_job *job = loader->exchange.first; away_ms > 0 && job != NULL;
         job = job->next)
        job->deadline_ms += away_ms;
    return client__process_check(loader->call.client);
}

/* After an error, wait for the requests in flight, so that nothing changes once it is returned. */
static kiln_status
loader_leave(kiln_client_loader *loader, ftk_status status)
{
    if (loader->error.status == FTK_OK)
        error_keep(loader, status);
    while (loader->error.status != FTK_OK && loader->queued_bytes > 0)
        loader_turn(loader, true);
    loader->left_ms = client__now_ms();
    if (loader->error.status != FTK_OK)
        ftk_error_set(&loader->error);
    return client__leave(loader->error.status);
}

/* The container, its partition key or a partition may be newer than the loader's map. */
static ftk_status
map_renew(kiln_client_loader *loader)
{
    struct client_call call = {.client = loader->call.client,
                               .deadline_ms = client__now_ms() + loader->timeout_ms};
    const struct partition_map *old = loader->call.map;
    struct lane *lanes;
    ftk_status rc;

    FTK_TRY(client__map_take(&call, 0));
    if (client__view(&call)->serial != loader->divider.view->serial)
        goto out;
    if (call.map->partition_count != loader->lane_count) {
        lanes_empty(loader);
        FTK_TRY(loader->error.status);
        FTK_TRY(FTK_NEW_ARRAY(&lanes, call.map->partition_count));
        ftk_free(loader->lanes);
        loader->lanes = lanes;
        loader->lane_count = call.map->partition_count;
    }
    loader->call.map = call.map;
    loader->divider.view = client__view(&loader->call);
    call.map = old;
out:
    loader->met_split = false;
    client__map_release(&call);
    return rc;
}

static ftk_status
operation_add(kiln_client_loader *loader, const struct batch_operation *operation,
              const struct ftk_span *words)
{
    ftk_status rc;

    if (!operation->writes || operation->scope > BATCH_BY_RECORDS)
        return FTK_FAIL(FTK_INVALID, "a loader takes only writes of keys and records");
    if (loader->met_split && (rc = map_renew(loader)) != FTK_OK)
        return rc;
    rc = client__divide(&loader->divider, operation, words);
    /* After any other error of a LOAD, some of its records may have been taken. */
    if ((rc == FTK_NOTFOUND || (operation->scope == BATCH_BY_JSON && client_map_may_cause(rc))) &&
        loader->error.status == FTK_OK && (rc = map_renew(loader)) == FTK_OK)
        rc = client__divide(&loader->divider, operation, words);
    return rc;
}

kiln_status
kiln_client_loader_add(kiln_client_loader *loader, const kiln_client_batch *batch)
{
    const struct batch_operation *operation;
    const struct ftk_span *words;
    size_t count;
    ftk_status rc = loader_enter(loader);

    if (rc != FTK_OK)
        return client__leave(rc);
    FTK_TRY(loader->error.status);
    FTK_TRY(client__batch_words(batch, &words, &count));
    for (size_t n = 0, index = 0; n < count; n += 1 + operation->arity, index++) {
        (void)client__operation(words + n, count - n, &operation);
        if ((rc = operation_add(loader, operation, words + n)) != FTK_OK)
            FTK_TRY(client__operation_failed(rc, index, operation));
    }
out:
    return loader_leave(loader, rc);
}

kiln_status
kiln_client_loader_flush(kiln_client_loader *loader)
{
    ftk_status rc = loader_enter(loader);

    if (rc != FTK_OK)
        return client__leave(rc);
    lanes_empty(loader);
    return loader_leave(loader, FTK_OK);
}

void
kiln_client_loader_close(kiln_client_loader *loader)
{
    if (loader != NULL && loader->error.status == FTK_OK)
        (void)kiln_client_loader_flush(loader);
    kiln_client_loader_abort(loader);
}

void
kiln_client_loader_abort(kiln_client_loader *loader)
{
    if (loader == NULL || (loader->call.map != NULL && loader->call.client->forks != client__forks))
        return;
    client__enter();
    client__exchange_release(&loader->exchange);
    for (uint32_t p = 0; p < loader->lane_count; p++) {
        lane_seal(loader, &loader->lanes[p]);
        for (struct parcel *parcel = loader->lanes[p].first, *next; parcel != NULL; parcel = next) {
            next = parcel->next;
            parcel_free(parcel);
        }
    }
    client__map_release(&loader->call);
    ftk_buffer_release(&loader->divider.scratch);
    ftk_free(loader->lanes);
    ftk_free(loader);
    (void)client__leave(FTK_OK);
}
