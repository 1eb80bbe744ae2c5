/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_successor.c -- a client that meets a cluster and its successor uses only the
 * successor (protocol/cluster_id.h).  It never tells a node, because a client is not trusted to.
 *
 * Each greeting names the node's cluster.  But the old hosts may answer first, and have a quorum.
 * So before it takes its first map, the client also asks its other seeds, unless the cluster that
 * has answered is connected to all of them.
 */
#include <stdio.h>

#include "client/client_internal.h"
#include "ftk/mem.h"

/* The least waits for a seed.  Each grows with the time of the first greeting. */
enum { CONNECT_MS = 50, REPLY_MS = 500 };

/* ---- greetings ---- */

static bool
id_parse(const char *info, uint8_t id_out[CLUSTER_ID_BYTES])
{
    static const char field[] = "\ncluster_id:", digits[] = "0123456789abcdef";
    const char *text = strstr(info, field);

    if (text == NULL || strspn(text += strlen(field), digits) < (size_t)2 * CLUSTER_ID_BYTES)
        return false;
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++, text += 2)
        id_out[i] =
            (uint8_t)((strchr(digits, text[0]) - digits) << 4 | (strchr(digits, text[1]) - digits));
    return true;
}

void
client__cluster_meet(kiln_client *client, struct client_connection *connection,
                     const kiln_reply *greeting)
{
    if (greeting->type != KILN_REPLY_BYTES || strstr(greeting->data, "\nkiln_version:") == NULL)
        return;
    client->doubts_cluster |= strstr(greeting->data, "\nunreachable_members:0\r") == NULL;
    if (!id_parse(greeting->data, connection->cluster_id))
        return;
    if (cluster_id_succeeds(client->cluster_id, connection->cluster_id)) {
        client->knows_successor = true;
        return;
    }
    if (cluster_id_succeeds(connection->cluster_id, client->cluster_id)) {
        client->knows_successor = client->view_expired = true;
        client->cluster_name[0] = 0;
    }
    memcpy(client->cluster_id, connection->cluster_id, CLUSTER_ID_BYTES);
}

ftk_status
client__cluster_check(kiln_client *client, const struct client_connection *connection)
{
    bool is_replaced;

    if (!client->knows_successor)
        return FTK_OK;
    ftk_mutex_lock(&client->mutex);
    is_replaced = cluster_id_succeeds(client->cluster_id, connection->cluster_id);
    ftk_mutex_unlock(&client->mutex);
    if (!is_replaced)
        return FTK_OK;
    return FTK_FAIL(FTK_IO, "%s belongs to a cluster that a recovery has replaced; stop that node",
                    connection->address);
}

/* ---- asking the seeds ---- */

static bool
map_has(const struct partition_map *map, const char *address)
{
    for (uint32_t i = 0; i < map->node_count; i++) {
        if (strcmp(map->nodes[i].address, address) == 0)
            return true;
    }
    return false;
}

/* May a seed lead to another cluster than that of `map`? */
static bool
has_doubt(kiln_client *client, const struct partition_map *map)
{
    bool doubts;

    ftk_mutex_lock(&client->mutex);
    doubts = client->doubts_cluster;
    for (uint32_t seed = 0; seed < client->seed_count; seed++)
        doubts |= !map_has(map, client->nodes[seed].address);
    ftk_mutex_unlock(&client->mutex);
    return doubts;
}

static bool
is_connected(const struct client_job *job)
{
    for (size_t i = 0; i < ROUTE_ATTEMPTS_MAX; i++) {
        if (job->connections[i] != NULL && net_stream_is_connected(&job->connections[i]->stream))
            return true;
    }
    return false;
}

/* Each seed gets one attempt, in jobs[seed]. */
static void
seeds_ask(struct client_call *call, struct client_job *jobs)
{
    kiln_client *client = call->client;
    struct client_exchange exchange = {.call = call};
    uint64_t start_ms = client__now_ms(), greeted_ms;

    ftk_mutex_lock(&client->mutex);
    greeted_ms = client->greeted_ms;
    ftk_mutex_unlock(&client->mutex);
    for (uint32_t seed = 0; seed < client->seed_count; seed++) {
        struct client_job *job = &jobs[seed];

        client__fetch_init(client, job, start_ms + CONNECT_MS + greeted_ms);
        job->single_node = seed;
        route_group_update(&job->single, &job->single_node, 1);
        client__exchange_add(&exchange, job);
        job->route.hint = ROUTE_NO_NODE;
    }
    while (exchange.pending > 0) {
        client__exchange_turn(&exchange, true);
        for (struct client_job *job = jobs; job < jobs + client->seed_count; job++) {
            if (!job->done && job->route.failures > 0)
                client__job_end(&exchange, job, NULL);
            else if (is_connected(job))
                job->deadline_ms = start_ms + REPLY_MS + 4 * greeted_ms;
        }
    }
    client__exchange_release(&exchange);
}

/* The map in a job's reply.  It is all zero if there is none. */
static struct partition_map
map_of(const struct client_job *job)
{
    struct partition_map map = {0};

    if (job->reply != NULL && job->reply->type == KILN_REPLY_BYTES)
        (void)partition_map_decode(client_reply_span(job->reply), &map);
    return map;
}

/* Exchange the replies if that of `other` is a successor's map. */
static void
newer_take(struct client_job *fetch, struct client_job *other)
{
    struct partition_map own = map_of(fetch), offer = map_of(other);
    kiln_reply *reply = fetch->reply;

    if (offer.node_count > 0 && cluster_prefix_succeeds(offer.cluster, own.cluster)) {
        fetch->reply = other->reply;
        other->reply = reply;
    }
    partition_map_release(&own);
    partition_map_release(&offer);
}

ftk_status
client__successor_seek(struct client_call *call, struct client_job *fetch)
{
    kiln_client *client = call->client;
    struct client_job *jobs = NULL;
    struct partition_map map;
    ftk_status rc = FTK_OK;

    if (client->has_sought || client->seed_count == 1)
        return FTK_OK;
    map = map_of(fetch);
    if (has_doubt(client, &map)) {
        FTK_TRY(FTK_NEW_ARRAY(&jobs, client->seed_count));
        seeds_ask(call, jobs);
    }
    for (uint32_t seed = 0; jobs != NULL && seed < client->seed_count; seed++) {
        newer_take(fetch, &jobs[seed]);
        client__job_release(&jobs[seed]);
    }
    client->has_sought = true;
out:
    partition_map_release(&map);
    ftk_free(jobs);
    return rc;
}
