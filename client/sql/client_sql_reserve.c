/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_reserve.c -- lets transactions that change the same row take turns
 * (batch/batch_reserve.h).
 *
 * Reservations are advice, so every error here is ignored.  A cycle of waiting transactions has one
 * that asks for a lower row than it already has.  That one waits only briefly.
 */
#include <inttypes.h>
#include <stdio.h>

#include "batch/batch_reserve.h"
#include "client/sql/client_sql_workspace.h"
#include "ftk/clock.h"

enum {
    WAIT_MS = 10000,
    UNORDERED_WAIT_MS = 25,
    RELEASE_MS = 1000,
    PAUSE_US_MIN = 250, /* for each transaction ahead */
    PAUSE_US_MAX = BATCH_RESERVE_POLL_MS * 1000 / 5,
};

struct client_request
client_sql_reserve_build(struct client_workspace *workspace, const struct partition_map *map,
                         struct workspace_reserved row, const uint64_t *digest,
                         struct workspace_reserving *message)
{
    struct workspace_reservations *reservations = &workspace->kept.reservations;
    kiln_client *client = workspace->reading.call->client;

    ftk_mutex_lock(&client->mutex);
    while (reservations->session == 0)
        reservations->session = ftk_random_next(&client->random);
    ftk_mutex_unlock(&client->mutex);
    ftk_put_le64(message->owner, reservations->session);
    ftk_put_le64(message->owner + 8, reservations->transaction);
    ftk_put_le64(message->digest, digest != NULL ? *digest : 0);
    snprintf(message->id, sizeof(message->id), "%" PRIu64, row.id);
    message->words[0] = client__text("RESERVE");
    message->words[1] =
        client__text(partition_container_of(&workspace->schema, row.container)->name);
    message->words[2] = client__text(message->id);
    message->words[3] = (struct ftk_span){message->owner, sizeof(message->owner)};
    message->words[4] = (struct ftk_span){message->digest, digest != NULL ? sizeof(*digest) : 0};
    return (struct client_request){CLIENT_TXN, partition_map_of_id(map, row.id),
                                   .arguments = message->words, .count = WORKSPACE_RESERVE_WORDS};
}

/* A call that ends within `ms`, and leaves the statement half of its remaining time. */
static ftk_status
call_begin(const struct client_workspace *workspace, uint64_t ms, struct client_call *call)
{
    const struct client_call *outer = workspace->reading.call;
    const uint64_t now_ms = client__now_ms();
    const uint64_t half_ms = outer->deadline_ms > now_ms ? (outer->deadline_ms - now_ms) / 2 : 0;

    *call = (struct client_call){.client = outer->client,
                                 .deadline_ms = now_ms + (ms < half_ms ? ms : half_ms),
                                 .canceled = outer->canceled};
    return workspace->base != NULL ? FTK_OK : client__map_take(call, UINT64_MAX);
}

/* RESERVE, on the node itself.  It compares the newest record, not that of the snapshot. */
static int64_t
base_poll(struct client_workspace *workspace, struct workspace_reserved row, const uint64_t *digest,
          bool *is_stale_out)
{
    struct batch_reservations *queues = &workspace->base->connection->shared->reservations;
    struct batch_place asker = {workspace->kept.reservations.session, .id = row.id,
                                .since_ms = client__now_ms(), .container = row.container};
    uint32_t ahead = 0;

    if (digest == NULL)
        batch_reservations_leave(queues, &asker);
    else if (batch_reservations_poll(queues, &workspace->base->step, &asker, &ahead) != FTK_OK)
        return -1;
    else
        *is_stale_out = asker.digest != *digest;
    return ahead;
}

static void
rows_leave(struct client_workspace *workspace, const struct workspace_reserved *rows,
           uint32_t count)
{
    struct client_request requests[WORKSPACE_RESERVED_MAX];
    struct workspace_reserving messages[WORKSPACE_RESERVED_MAX];
    struct client_call call;

    FTK_ASSERT(count <= WORKSPACE_RESERVED_MAX);
    if (workspace->base != NULL) {
        while (count > 0)
            (void)base_poll(workspace, rows[--count], NULL, NULL);
        return;
    }
    if (call_begin(workspace, RELEASE_MS, &call) == FTK_OK) {
        for (uint32_t i = 0; i < count; i++)
            requests[i] =
                client_sql_reserve_build(workspace, call.map, rows[i], NULL, &messages[i]);
        (void)client_send(&call, requests, count);
        while (count > 0)
            kiln_client_reply_free(requests[--count].reply);
    }
    client__map_release(&call);
}

/* Returns the number of transactions ahead, or -1 after an error. */
static int64_t
queue_poll(struct client_workspace *workspace, struct client_call *call,
           struct workspace_reserved row, uint64_t digest, bool *is_stale_out)
{
    struct workspace_reserving message;
    struct client_request request =
        client_sql_reserve_build(workspace, call->map, row, &digest, &message);
    int64_t ahead = -1;

    if (client_send(call, &request, 1) == FTK_OK && request.reply->count == 1 &&
        request.reply->elements->count == 2) {
        ahead = request.reply->elements->elements[0].integer;
        *is_stale_out = request.reply->elements->elements[1].integer != 0;
    }
    kiln_client_reply_free(request.reply);
    return ahead;
}

/* The pauses grow while the queue stands still.  Returns true if the row is no longer current. */
static bool
row_reserve(struct client_workspace *workspace, struct workspace_reserved row, uint64_t digest,
            uint64_t wait_ms)
{
    struct workspace_reservations *reservations = &workspace->kept.reservations;
    const uint64_t until_ms = client__now_ms() + wait_ms;
    uint64_t paused_us = 0;
    struct client_call call;
    int64_t ahead = -1;
    bool is_stale = false;
    ftk_status rc = call_begin(workspace, WAIT_MS, &call);

    for (; rc == FTK_OK; rc = client_call_check(&call)) {
        const int64_t before = ahead;
        uint64_t us;

        ahead = workspace->base != NULL ? base_poll(workspace, row, &digest, &is_stale)
                                        : queue_poll(workspace, &call, row, digest, &is_stale);
        if (ahead <= 0 || client__now_ms() >= until_ms)
            break;
        paused_us = ahead == before ? paused_us : 0;
        us = (uint64_t)ahead * (PAUSE_US_MIN + paused_us / 8);
        us = us < PAUSE_US_MAX ? us : PAUSE_US_MAX;
        paused_us += us;
        ftk_clock_sleep_ns(us * 1000);
    }
    client__map_release(&call);
    if (ahead == 0)
        reservations->rows[reservations->count++] = row;
    else if (ahead > 0)
        rows_leave(workspace, &row, 1);
    return is_stale;
}

void
client_sql_reservation_want(struct client_workspace *workspace, kiln_container container,
                            uint64_t id)
{
    struct workspace_txn *txn = &workspace->txn;

    if (txn->wanted_count < WORKSPACE_WANTED_MAX)
        txn->wanted[txn->wanted_count] = (struct workspace_reserved){container, .id = id};
    txn->wanted_count += txn->wanted_count <= WORKSPACE_WANTED_MAX;
}

bool
client_sql_reserve(struct client_workspace *workspace)
{
    struct workspace_reservations *reservations = &workspace->kept.reservations;
    const struct workspace_txn *txn = &workspace->txn;
    const uint32_t count = txn->wanted_count <= WORKSPACE_WANTED_MAX ? txn->wanted_count : 0;
    bool is_stale = false;

    for (const struct workspace_reserved *row = txn->wanted; row < txn->wanted + count; row++) {
        bool is_wanted = false, is_ordered = true;
        uint8_t key[MARK_BYTES];
        uint64_t digest = 0;

        if (reservations->count == WORKSPACE_RESERVED_MAX)
            break;
        (void)client_mark_find(workspace, client_mark(MARK_SEEN, row->container, row->id, key),
                               &is_wanted, &digest);
        for (uint32_t i = 0; i < reservations->count; i++) {
            const struct workspace_reserved *held = &reservations->rows[i];

            is_wanted &= held->container != row->container || held->id != row->id;
            is_ordered &= held->container != row->container ? held->container < row->container
                                                            : held->id < row->id;
        }
        if (!is_wanted ||
            (workspace->base != NULL && !(workspace->base->shown >> row->container % 64 & 1)))
            continue;
        is_stale |= row_reserve(workspace, *row, digest, is_ordered ? WAIT_MS : UNORDERED_WAIT_MS);
    }
    return is_stale;
}

void
client_sql_reservation_note_write(struct client_workspace *workspace, kiln_container container,
                                  uint64_t id)
{
    struct workspace_reservations *reservations = &workspace->kept.reservations;

    for (uint32_t i = 0; i < reservations->count; i++)
        if (reservations->rows[i].id == id && reservations->rows[i].container == container)
            reservations->rows[i].is_written = true;
}

void
client_sql_reservations_release(struct client_workspace *workspace, bool has_committed)
{
    struct workspace_reservations *reservations = &workspace->kept.reservations;
    const struct ftk_error error = *ftk_error_last();
    uint32_t count = 0;

    for (uint32_t i = 0; i < reservations->count; i++)
        if (!has_committed || !reservations->rows[i].is_written)
            reservations->rows[count++] = reservations->rows[i];
    if (count > 0)
        rows_leave(workspace, reservations->rows, count);
    reservations->count = 0;
    ftk_error_set(&error);
}
