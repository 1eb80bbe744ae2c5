/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_snapshot.c -- see client_snapshot.h.
 *
 * 1. An attempt that fails closes all its connections, which ends its holds and pins.
 * 2. A node's pins end with its connection, so a lost connection is never opened again for a read.
 * 3. An export or a backup reads the schema after the pins, so it has every field that they use.
 *    If a change was prepared in between, the snapshot is taken again.  Other changes cannot
 *    invalidate a record.
 */
#include "client/client_snapshot.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/client_snapshot_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    WAIT_MS = 3000,      /* for a connection, and for a reply that needs no work */
    LEADER_MS = 1000,    /* for the cluster's leader, without which the snapshot proceeds */
    HOLD_MS_FIRST = 250, /* each hold that expires doubles the limit of the next */
    HOLD_MS_MAX = 4000,
    PAUSE_MS_FIRST = 4, /* the most between two attempts; it doubles */
    PAUSE_MS_MAX = 128,
    STALL_MS = 250,              /* see client_stall.c */
    PREFERRED_TIMEOUTS_MAX = 4,  /* after so many, only leaders are sources */
    FREEZE_PARTITIONS_MAX = 128, /* the list of decided parts grows with their square */
    SILENCE_MS = 1000,           /* after which a known leader is looked for again */
    UNPIN_MS = 200,
    SLOW_READ_MS = 100, /* after which the reads of one exchange get lanes */
    LANES_MAX = 8,      /* connections to one node */
    RENEW_MS = 10000,
    NS_PER_MS = 1000 * 1000,
};

/* ---- requests ---- */

static struct client_channel
channel_new(const struct client_snapshot *snapshot)
{
    return (struct client_channel){.client = snapshot->client, .wait_ms = WAIT_MS, .reached = true};
}

/* Any number of cursors may be open, so a connection counts in the pool only while it is in use. */
static void
node_park(kiln_client *client, struct snapshot_node *node, bool parks)
{
    const uint32_t change = parks ? UINT32_MAX : 1;

    if (node->channel.connection == NULL || node->is_parked == parks)
        return;
    node->is_parked = parks;
    ftk_mutex_lock(&client->mutex);
    client->busy += change;
    client->connections += change;
    client->nodes[node->channel.node].connections += change;
    ftk_mutex_unlock(&client->mutex);
}

/* Enclose every use of the channels in these.  No wait outlasts `call`, which may be NULL. */
static void
channels_enter(struct client_snapshot *snapshot, const struct client_call *call)
{
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        snapshot->nodes[i].channel.call = call;
        node_park(snapshot->client, &snapshot->nodes[i], false);
    }
}

static void
channels_leave(struct client_snapshot *snapshot)
{
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        snapshot->nodes[i].channel.call = NULL;
        node_park(snapshot->client, &snapshot->nodes[i], true);
    }
}

/* ---- the map and the schema ---- */

static ftk_status
state_of(const struct ftk_buffer *schema, struct partition_schema_state *state_out)
{
    return partition_schema_state_decode(ftk_buffer_span(schema), state_out);
}

static ftk_status
map_fetch(struct client_snapshot *snapshot)
{
    const char *database = snapshot->client->database;
    struct partition_schema_state state;
    const bool is_first_query = snapshot->use == CLIENT_SNAPSHOT_QUERY && snapshot->attempts == 0;
    ftk_status rc;

    snapshot->own.outdated = false;
    FTK_TRY(client__map_take(&snapshot->own, is_first_query ? CLIENT_SCHEMA_AGE_MS : 0));
    if (!snapshot->own.map->partitioned)
        FTK_TRY(FTK_FAIL(FTK_STATE, "%s is no longer partitioned", database));
    FTK_TRY(state_of(&snapshot->own.map->schema, &state));
    if (state.restoring || (state.pending.size > 0 && snapshot->use != CLIENT_SNAPSHOT_QUERY)) {
        snapshot->may_retry = !state.restoring;
        rc = FTK_FAIL(FTK_INUSE, "a %s of %s is in progress; try again when it has ended",
                      state.restoring ? "restore" : "schema change", database);
    }
out:
    return rc;
}

/* Keep the schema of this reply to KILN.DB MAP if it is at least *revision_inout. */
static ftk_status
schema_offer(struct client_snapshot *snapshot, const kiln_reply *reply, uint64_t *revision_inout,
             bool *found_inout)
{
    struct partition_schema_state before, state;
    struct partition_map map = {0};
    ftk_status rc;

    FTK_TRY(partition_map_decode(client_reply_span(reply), &map));
    if (map.generation != snapshot->map->generation)
        goto out;
    FTK_TRY(state_of(&snapshot->map->schema, &before));
    FTK_TRY(state_of(&map.schema, &state));
    if (state.prepared > before.prepared)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "an index was defined, a container was dropped, or a "
                                       "partition key was set meanwhile; try again"));
    if (state.revision < *revision_inout || state.revision < before.revision)
        goto out;
    *revision_inout = state.revision;
    *found_inout = true;
    ftk_buffer_clear(&snapshot->schema);
    ftk_buffer_add(&snapshot->schema, map.schema.bytes, map.schema.size);
    rc = ftk_buffer_status(&snapshot->schema);
out:
    partition_map_release(&map);
    return rc;
}

/* Any node's catalog may lag, so take the newest of the cluster's leader and the other nodes. */
/* errors: FTK_CONFLICT (the schema may not fit the pins). */
static ftk_status
schema_read(struct client_snapshot *snapshot)
{
    const struct client_words words = CLIENT_WORDS("KILN.DB", "MAP", snapshot->client->database);
    struct client_channel leader = channel_new(snapshot);
    uint64_t revision = 0;
    bool found = false;
    ftk_status rc = FTK_OK;

    if (client_leader_ask(&leader, words, KILN_REPLY_BYTES, true, LEADER_MS) == FTK_OK)
        FTK_TRY(schema_offer(snapshot, leader.reply, &revision, &found));
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        if (channel->connection != NULL &&
            client_channel_call(channel, words, KILN_REPLY_BYTES) == FTK_OK)
            FTK_TRY(schema_offer(snapshot, channel->reply, &revision, &found));
    }
    if (!found)
        rc = FTK_FAIL(FTK_IO, "no node has returned the schema of %s", snapshot->client->database);
out:
    client_channel_close(&leader);
    return rc;
}

/* ---- leaders and sources ---- */

static ftk_status
node_take(struct client_snapshot *snapshot, const char *address, uint32_t *index_out)
{
    struct snapshot_node *nodes = snapshot->nodes;

    for (*index_out = 0; *index_out < snapshot->node_count; ++*index_out)
        if (strcmp(nodes[*index_out].channel.address, address) == 0)
            return FTK_OK;
    FTK_ASSERT(snapshot->node_count < 2 * snapshot->map->partition_count);
    nodes[snapshot->node_count].channel = channel_new(snapshot);
    nodes[snapshot->node_count++].channel.reply_ms =
        (snapshot->attempts == 0 ? SILENCE_MS : WAIT_MS) + snapshot->hold_ms;
    return client_channel_aim(&nodes[*index_out].channel, address);
}

/* The address of the preferred source, or NULL. */
static const char *
preferred_address(const struct client_snapshot *snapshot, uint32_t partition)
{
    const struct partition_map *map = snapshot->map;
    uint32_t id = snapshot->preferred != NULL && snapshot->timeouts < PREFERRED_TIMEOUTS_MAX
                      ? snapshot->preferred(snapshot->context, partition)
                      : 0;

    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].id == id)
            return map->nodes[i].address;
    return NULL;
}

/* A copy that is down, has moved or lags is passed over, so that no writer waits for it. */
static bool
copy_has(const struct client_snapshot *snapshot, const char *address, const char *name,
         int64_t sequence)
{
    struct client_channel channel = channel_new(snapshot);
    char number[24];
    ftk_status rc;

    (void)snprintf(number, sizeof(number), "%" PRId64, sequence);
    channel.stale = true;
    rc = client_node_ask(&channel, address, CLIENT_WORDS("KILN.TXN", name, "AFTER", number),
                         KILN_REPLY_ARRAY);
    client_channel_close(&channel);
    return rc == FTK_OK;
}

/* The leader that has last answered the client, which another thread may have forgotten again. */
static ftk_status
leader_get(struct client_snapshot *snapshot, struct client_call *call, uint32_t partition,
           char address_out[NET_ADDRESS_MAX])
{
    kiln_client *client = snapshot->client;
    uint32_t node = ROUTE_NO_NODE;

    ftk_mutex_lock(&client->mutex);
    if (client__view(call)->serial == client->serial)
        node = client->groups[partition].leader;
    if (node != ROUTE_NO_NODE)
        memcpy(address_out, client->nodes[node].address, NET_ADDRESS_MAX);
    ftk_mutex_unlock(&client->mutex);
    snapshot->may_retry = node == ROUTE_NO_NODE;
    return node != ROUTE_NO_NODE
               ? FTK_OK
               : FTK_FAIL(FTK_TIMEOUT, "partition %" PRIu32 " has lost its leader", partition);
}

/* A source must have the commit `sequence`. */
static ftk_status
part_locate(struct client_snapshot *snapshot, struct client_call *call, uint32_t partition,
            int64_t sequence)
{
    struct snapshot_part *part = &snapshot->parts[partition];
    const char *preferred = preferred_address(snapshot, partition);
    char leader[NET_ADDRESS_MAX];
    ftk_status rc;

    client__partition_name(call, partition, 0, part->name);
    part->sequence = (uint64_t)sequence;
    FTK_TRY(leader_get(snapshot, call, partition, leader));
    FTK_TRY(node_take(snapshot, leader, &part->leader));
    part->source = part->leader;
    if (preferred != NULL && strcmp(preferred, leader) != 0 &&
        copy_has(snapshot, preferred, part->name, sequence))
        FTK_TRY(node_take(snapshot, preferred, &part->source));
    snapshot->nodes[part->leader].leads++;
    snapshot->nodes[part->source].serves++;
out:
    return rc;
}

/* A freeze finds out by itself whether these are still the leaders. */
static ftk_status
parts_recall(struct client_snapshot *snapshot, struct client_call *call)
{
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; rc == FTK_OK && n < snapshot->map->partition_count; n++)
        if (client_partitions_have(&snapshot->scope, n))
            rc = part_locate(snapshot, call, n, 0);
    return rc;
}

/* Only a leader answers a read that is not stale.  No hold finishes the committed parts of a sole
 * partition, so its request begins with SCHEMA, which waits for the locks of all earlier parts. */
static ftk_status
parts_locate(struct client_snapshot *snapshot, struct client_call *call)
{
    const struct ftk_span words[] = {client__text("SCHEMA"), client__text("TOKEN")};
    const bool is_sole = client_partitions_count(&snapshot->scope) == 1;
    const size_t word_count = is_sole ? 2 : 1;
    struct client_request *requests = NULL;
    bool stale = call->stale;
    uint32_t count = 0;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&requests, snapshot->map->partition_count));
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (client_partitions_have(&snapshot->scope, n))
            requests[count++] = (struct client_request){.command = CLIENT_TXN,
                                                        .partition = n,
                                                        .arguments = words + 2 - word_count,
                                                        .count = word_count};
    call->stale = false;
    rc = client_send(call, requests, count);
    call->stale = stale;
    snapshot->may_retry = call->outdated && call == &snapshot->own;
    for (uint32_t n = 0; n < count; n++) {
        const kiln_reply *token = requests[n].reply;

        if (rc == FTK_OK && token->count != word_count)
            rc = FTK_FAIL(FTK_CORRUPT, "a partition has sent no token");
        if (rc == FTK_OK)
            rc = part_locate(snapshot, call, requests[n].partition,
                             token->elements[word_count - 1].integer);
        kiln_client_reply_free(requests[n].reply);
    }
out:
    ftk_free(requests);
    return rc;
}

/* ---- taking a snapshot ---- */

static bool
may_freeze(const struct client_snapshot *snapshot)
{
    const uint32_t count = client_partitions_count(&snapshot->scope);

    if (snapshot->use == CLIENT_SNAPSHOT_BACKUP || snapshot->preferred != NULL)
        return false;
    return count > 1 && count <= FREEZE_PARTITIONS_MAX && !snapshot->has_old_node;
}

static void
pins_close(struct client_snapshot *snapshot)
{
    channels_enter(snapshot, NULL);
    while (snapshot->node_count > 0) {
        struct snapshot_node *node = &snapshot->nodes[--snapshot->node_count];

        client_channel_close(&node->channel);
        ftk_buffer_release(&node->decided);
    }
    ftk_free(snapshot->nodes);
    ftk_free(snapshot->parts);
    snapshot->nodes = NULL;
    snapshot->parts = NULL;
}

/* A connection returns to the pool without its pins.  An older node refuses UNPIN, so the reply is
 * awaited, unless a freeze has shown that there is none.  Then the next user skips it. */
static void
pins_return(struct client_snapshot *snapshot)
{
    kiln_client *client = snapshot->client;

    channels_enter(snapshot, NULL);
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        if (channel->connection == NULL)
            continue;
        client_channel_wait(channel, UNPIN_MS);
        client_channel_add(channel, CLIENT_WORDS("KILN.SNAPSHOT", "UNPIN"));
        (void)client_channel_flush(channel);
    }
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        if (channel->connection == NULL || channel->in_flight != 1)
            continue;
        if (may_freeze(snapshot))
            channel->connection->skips++;
        else if (client_channel_receive(channel, KILN_REPLY_STATUS) != FTK_OK)
            continue;
        ftk_mutex_lock(&client->mutex);
        client__connection_return(client, channel->connection,
                                  client->connections <= client->connections_max);
        ftk_mutex_unlock(&client->mutex);
        channel->connection = NULL;
    }
}

static ftk_status
guard_build(struct client_snapshot *snapshot, const struct client_call *call)
{
    struct partition_schema_state state;
    uint64_t stamp;
    ftk_status rc;

    FTK_TRY(state_of(&snapshot->map->schema, &state));
    FTK_TRY(partition_schema_stamp(&client__view(call)->schema, &stamp));
    ftk_put_le64(snapshot->guard, state.version);
    ftk_put_le64(snapshot->guard + 8, stamp);
out:
    return rc;
}

static bool
knows_leaders(const struct client_call *call)
{
    kiln_client *client = call->client;
    bool knows;

    ftk_mutex_lock(&client->mutex);
    knows = client__view(call)->serial == client->serial;
    for (uint32_t n = 0; knows && n < call->map->partition_count; n++)
        knows = client->groups[n].leader != ROUTE_NO_NODE;
    ftk_mutex_unlock(&client->mutex);
    return knows;
}

/* Only a snapshot of all partitions can be shared by all readers.  But a read must not wait for a
 * partition that it does not need, so it tries that only once, and only with known leaders. */
static void
scope_choose(struct client_snapshot *snapshot, bool is_hopeful)
{
    const uint32_t needed = client_partitions_count(&snapshot->needed);
    const uint32_t count = snapshot->map->partition_count;
    const bool prefers_all = snapshot->prefers_all || needed > 1;
    const bool shares = is_hopeful && prefers_all && count <= FREEZE_PARTITIONS_MAX;

    snapshot->scope = (struct client_partitions){0};
    for (uint32_t n = 0; n < count; n++)
        if (needed == 0 || shares || client_partitions_have(&snapshot->needed, n))
            client_partitions_add(&snapshot->scope, n);
}

static ftk_status
attempt(struct client_snapshot *snapshot, struct client_call *call)
{
    bool is_hopeful;
    ftk_status rc;

    snapshot->may_retry = false;
    if (call == &snapshot->own)
        FTK_TRY(map_fetch(snapshot));
    snapshot->map = call->map;
    /* An attempt that has only met an older node says nothing about the partitions. */
    is_hopeful = snapshot->attempts == (uint32_t)snapshot->has_old_node && knows_leaders(call);
    scope_choose(snapshot, is_hopeful);
    is_hopeful &= may_freeze(snapshot);
    FTK_TRY(guard_build(snapshot, call));
    FTK_TRY(FTK_NEW_ARRAY(&snapshot->parts, snapshot->map->partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&snapshot->nodes, 2 * (size_t)snapshot->map->partition_count));
    FTK_TRY(is_hopeful ? parts_recall(snapshot, call) : parts_locate(snapshot, call));
    channels_enter(snapshot, call);
    rc = client__rounds_run(snapshot, may_freeze(snapshot));
    snapshot->may_retry |= is_hopeful; /* the next attempt learns the cause from the partitions */
    if (rc == FTK_STATE) {
        call->outdated = true;
        snapshot->may_retry = call == &snapshot->own;
        rc = FTK_FAIL(FTK_CONFLICT, "the schema changed while the snapshot was taken; try again");
    }
    FTK_TRY(rc);
    snapshot->renew_ns = ftk_clock_ns() + (uint64_t)RENEW_MS * NS_PER_MS;
    snapshot->may_retry = true;
    if (snapshot->use != CLIENT_SNAPSHOT_QUERY)
        rc = schema_read(snapshot);
out:
    channels_leave(snapshot);
    return rc;
}

/* Wait for a random time, so that competing readers do not keep each other's holds incomplete.
 * A call that has waited for long treats its thread as client_stall.c describes. */
static ftk_status
attempts_pause(struct client_call *call, uint64_t begun_ms, uint64_t limit_ms)
{
    uint64_t random;

    if (call->stalls != NULL && client__now_ms() - begun_ms >= STALL_MS) {
        if (!call->stalled)
            call->stalls(call);
        call->stalled = true;
        call->deferred |= call->may_defer;
    }
    if (call->deferred)
        return FTK_TIMEOUT;
    ftk_random_system(&random, sizeof(random));
    ftk_clock_sleep_ns(random % (limit_ms * NS_PER_MS));
    return client_call_check(call);
}

static ftk_status
attempts_run(struct client_snapshot *snapshot, struct client_call *call)
{
    uint64_t begun_ms = client__now_ms(), pause_ms = PAUSE_MS_FIRST;
    struct ftk_error cause = {0};
    ftk_status rc;

    snapshot->hold_ms = HOLD_MS_FIRST;
    snapshot->attempts = snapshot->timeouts = 0;
    for (; (rc = attempt(snapshot, call)) != FTK_OK; snapshot->attempts++) {
        bool is_late = rc == FTK_TIMEOUT && client__now_ms() >= call->deadline_ms;

        if (!is_late || cause.status == FTK_OK) /* else the previous cause says more */
            ftk_error_copy(&cause, rc);
        pins_close(snapshot);
        if (!is_late && (!snapshot->may_retry || rc == FTK_CANCELED)) {
            ftk_error_set(&cause);
            break;
        }
        snapshot->timeouts += rc == FTK_TIMEOUT;
        if (rc == FTK_TIMEOUT && snapshot->hold_ms < HOLD_MS_MAX)
            snapshot->hold_ms *= 2;
        rc = attempts_pause(call, begun_ms, pause_ms);
        call->is_unserved |= rc == FTK_TIMEOUT;
        if (rc == FTK_TIMEOUT)
            return FTK_FAIL(rc, "cannot take a snapshot in time: %.220s", cause.text);
        if (rc != FTK_OK)
            break;
        pause_ms *= pause_ms < PAUSE_MS_MAX ? 2 : 1;
    }
    return rc;
}

ftk_status
client_snapshot_take(struct client_snapshot *snapshot, uint64_t patience_ms)
{
    client_snapshot_release(snapshot);
    snapshot->own = (struct client_call){.client = snapshot->client,
                                         .deadline_ms = client__now_ms() + patience_ms,
                                         .canceled = snapshot->canceled};
    return attempts_run(snapshot, &snapshot->own);
}

void
client_snapshot_share(struct client_snapshot *snapshot)
{
    FTK_ASSERT(client_snapshot_is_pinned(snapshot) && snapshot->use != CLIENT_SNAPSHOT_BACKUP);
    FTK_ASSERT(snapshot->client->shared == NULL && snapshot->map == snapshot->own.map);
    snapshot->client->shared = snapshot;
}

void
client_snapshot_release(struct client_snapshot *snapshot)
{
    const struct ftk_error error = *ftk_error_last();

    if (snapshot->client == NULL) /* it was never taken */
        return;
    if (snapshot->client->shared == snapshot)
        snapshot->client->shared = NULL;
    pins_return(snapshot);
    pins_close(snapshot);
    client__map_release(&snapshot->own);
    snapshot->map = NULL;
    ftk_buffer_release(&snapshot->schema);
    ftk_error_set(&error);
}

bool
client_snapshot_covers(const struct client_snapshot *snapshot,
                       const struct client_partitions *partitions)
{
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (client_partitions_have(partitions, n) && !client_partitions_have(&snapshot->scope, n))
            return false;
    return true;
}

static ftk_status
call_snapshot_take(struct client_call *call)
{
    struct client_snapshot *snapshot = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&snapshot));
    snapshot->client = call->client;
    snapshot->needed = call->reach;
    FTK_TRY(attempts_run(snapshot, call));
    call->snapshot = snapshot;
    snapshot = NULL;
out:
    ftk_free(snapshot); /* after an error it owns nothing */
    return rc;
}

ftk_status
client__snapshot_again(struct client_call *call)
{
    call->outdated = call->reads_again = true;
    return FTK_FAIL(FTK_CONFLICT, "the read needs a wider snapshot; try again");
}

ftk_status
client__snapshot_need(struct client_call *call, const struct client_partitions *partitions)
{
    if (!call->wants_snapshot || client__is_local(call->client))
        return FTK_OK;
    if (call->snapshot != NULL && client_snapshot_covers(call->snapshot, partitions))
        return FTK_OK;
    /* A call that outgrows several partitions takes all, instead of beginning again for each. */
    if (call->snapshot != NULL && client_partitions_count(&call->reach) > 1)
        partitions = NULL;
    for (uint32_t n = 0; n < call->map->partition_count; n++)
        if (client_partitions_have(partitions, n))
            client_partitions_add(&call->reach, n);
    if (call->snapshot != NULL || call->has_read)
        return client__snapshot_again(call);
    if (call->reads_again || client_partitions_count(&call->reach) > 1)
        return call_snapshot_take(call);
    call->has_read = true;
    return FTK_OK;
}

void
client__snapshot_end(struct client_call *call)
{
    struct client_snapshot *snapshot = call->snapshot;

    call->has_read = false;
    if (snapshot == NULL || call->shares_snapshot)
        return;
    call->snapshot = NULL;
    client_snapshot_release(snapshot);
    ftk_free(snapshot);
}

/* ---- using it ---- */

/* A node that fails has lost its pins, which matters only if one of them is still needed. */
static void
pins_renew(struct client_snapshot *snapshot)
{
    if (ftk_clock_ns() < snapshot->renew_ns)
        return;
    snapshot->renew_ns = ftk_clock_ns() + (uint64_t)RENEW_MS * NS_PER_MS;
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        client_channel_wait(channel, WAIT_MS + HOLD_MS_MAX);
        if (channel->connection != NULL)
            (void)client_channel_call(channel, CLIENT_WORDS("PING"), KILN_REPLY_NULL);
    }
}

void
client_snapshot_renew(struct client_snapshot *snapshot)
{
    channels_enter(snapshot, NULL);
    pins_renew(snapshot);
    channels_leave(snapshot);
}

const char *
client_snapshot_source(const struct client_snapshot *snapshot, uint32_t partition,
                       uint64_t *pin_out)
{
    const struct snapshot_node *node;

    FTK_ASSERT(client_snapshot_is_pinned(snapshot) && partition < snapshot->map->partition_count);
    node = &snapshot->nodes[snapshot->parts[partition].source];
    *pin_out = node->pin;
    return node->channel.address;
}

bool
client__snapshot_serves(const struct client_call *call, const struct client_job *job)
{
    const bool reads = job->command <= CLIENT_SQL && !job->part.writes;

    return call->snapshot != NULL && reads &&
           client_partitions_have(&call->snapshot->scope, job->partition);
}

/* End a job that its source has not served.  A call that has its own snapshot can begin again. */
static void
job_lose(struct client_exchange *exchange, struct client_job *job, ftk_status status)
{
    struct client_call *call = exchange->call;
    bool is_over = status == FTK_TIMEOUT || status == FTK_CANCELED;

    call->outdated |= !is_over && !call->shares_snapshot;
    client__job_end(exchange, job,
                    client__reply_error("%s %spartition %" PRIu32 ": %.200s",
                                        is_over ? ftk_status_name(status) : "CONFLICT",
                                        is_over ? "" : "the snapshot has lost ", job->partition,
                                        ftk_error_last()->text));
}

static ftk_status
job_send(struct client_exchange *exchange, struct client_channel *channel, struct client_job *job)
{
    ftk_status rc;

    FTK_TRY(client_call_check(exchange->call));
    if (channel->connection == NULL)
        return FTK_FAIL(FTK_IO, "the connection to %s has ended", channel->address);
    (void)client__job_prepare(exchange, job); /* a read needs no request id */
    client_channel_wait(channel, WAIT_MS + job->deadline_ms - job->route.start_ms);
    ftk_buffer_add(&channel->output, job->message.bytes, job->message.size);
    channel->in_flight++;
    rc = client_channel_flush(channel);
out:
    return rc;
}

/* Send the first job, from `job` on, that reads the pins of this node. */
static void
next_send(struct client_exchange *exchange, uint32_t index, struct client_job *job)
{
    const struct client_snapshot *snapshot = exchange->call->snapshot;
    struct snapshot_node *node = &snapshot->nodes[index];
    ftk_status rc;

    for (; job != NULL; job = job->next) {
        if (job->done || !client__snapshot_serves(exchange->call, job) ||
            snapshot->parts[job->partition].source != index)
            continue;
        if (exchange->reply_bytes_max != 0 && exchange->reply_bytes > exchange->reply_bytes_max)
            client__job_end(exchange, job, client__reply_too_big(exchange->reply_bytes_max));
        else if ((rc = job_send(exchange, &node->channel, job)) != FTK_OK)
            job_lose(exchange, job, rc);
        else
            break;
    }
    node->job = job;
}

static void
reply_receive(struct client_exchange *exchange, struct snapshot_node *node)
{
    struct client_channel *channel = &node->channel;
    ftk_status rc = client_channel_receive(channel, KILN_REPLY_NULL);

    if (channel->reply == NULL || client_channel_may_retry(channel)) {
        job_lose(exchange, node->job, rc);
        return;
    }
    exchange->call->outdated |= client__reply_is(channel->reply, "WRONGPARTITION");
    exchange->reply_bytes += channel->connection->reply_bytes;
    client__job_end(exchange, node->job, channel->reply);
    channel->reply = NULL;
}

/* Returns false, and leaves the partitions to the node, if it cannot have a further connection. */
static bool
lane_add(struct client_snapshot *snapshot, uint32_t index,
         const struct client_partitions *partitions)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    struct snapshot_node *lane = &snapshot->nodes[snapshot->node_count];
    ftk_status rc;

    FTK_ASSERT(snapshot->node_count < 2 * snapshot->map->partition_count);
    *lane = (struct snapshot_node){.channel = channel_new(snapshot), .is_spread = true};
    lane->channel.call = node->channel.call;
    FTK_TRY(client_channel_aim(&lane->channel, node->channel.address));
    FTK_TRY(client_channel_call(&lane->channel, CLIENT_WORDS("PING"), KILN_REPLY_NULL));
    FTK_TRY(client__pins_lend(snapshot, node, partitions, lane));
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (client_partitions_have(partitions, n))
            snapshot->parts[n].source = snapshot->node_count;
    snapshot->node_count++;
out:
    if (rc != FTK_OK)
        client_channel_close(&lane->channel);
    return rc == FTK_OK;
}

/* A node runs the reads of a connection one by one.  If they are slow, it pays to spread its
 * partitions over further connections, its *lanes*, which then count as nodes. */
static void
node_spread(struct client_exchange *exchange, uint32_t index)
{
    struct client_snapshot *snapshot = exchange->call->snapshot;
    struct snapshot_node *node = &snapshot->nodes[index];
    struct client_partitions lanes[LANES_MAX] = {0};
    uint32_t count = 0;

    node->is_spread = true;
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (client_partitions_have(&snapshot->scope, n) && snapshot->parts[n].source == index)
            client_partitions_add(&lanes[count++ % LANES_MAX], n);
    for (uint32_t i = 1; i < count && i < LANES_MAX && node->channel.connection != NULL; i++) {
        if (!lane_add(snapshot, index, &lanes[i]))
            break;
        next_send(exchange, snapshot->node_count - 1, exchange->first);
    }
}

static bool
is_worth_spreading(const struct snapshot_node *node, uint64_t begun_ms)
{
    return !node->is_spread && node->serves > 2 && client__now_ms() - begun_ms >= SLOW_READ_MS;
}

/* The nodes work at the same time, and each on one job, as a connection allows. */
void
client__snapshot_read(struct client_exchange *exchange)
{
    struct client_snapshot *snapshot = exchange->call->snapshot;
    const uint64_t begun_ms = client__now_ms();

    FTK_ASSERT(client_snapshot_is_pinned(snapshot) && snapshot->map == exchange->call->map);
    channels_enter(snapshot, exchange->call);
    pins_renew(snapshot);
    for (uint32_t i = 0; i < snapshot->node_count; i++)
        next_send(exchange, i, exchange->first);
    for (bool any = true; any;) {
        any = false;
        for (uint32_t i = 0; i < snapshot->node_count; i++) {
            struct snapshot_node *node = &snapshot->nodes[i];

            if (node->job == NULL)
                continue;
            reply_receive(exchange, node);
            if (is_worth_spreading(node, begun_ms))
                node_spread(exchange, i);
            next_send(exchange, i, node->job->next);
            any = true;
        }
    }
    channels_leave(snapshot);
}
