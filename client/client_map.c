/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_map.c -- the nodes that a client knows, and its cached map. */
#include "client/client_internal.h"
#include "client/client_snapshot.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum { ROUNDS_MAX = 8, ROUND_PAUSE_NS = 10000000 };

uint32_t
client__node(kiln_client *client, struct ftk_span address)
{
    struct client_node node = {0};
    char host[NET_ADDRESS_MAX];
    uint32_t count = client->node_count;
    int port;

    if (address.size == 0 || address.size >= NET_ADDRESS_MAX)
        return ROUTE_NO_NODE;
    memcpy(node.address, address.bytes, address.size);
    for (uint32_t i = 0; i < count; i++)
        if (strcmp(client->nodes[i].address, node.address) == 0)
            return i;
    if (count == CLIENT_NODES_MAX || net_address_split(node.address, host, &port) != FTK_OK ||
        ftk_realloc((void **)&client->nodes, (count + 1) * sizeof(node)) != FTK_OK ||
        ftk_realloc((void **)&client->suspect_ms, (count + 1) * sizeof(uint64_t)) != FTK_OK)
        return ROUTE_NO_NODE;
    client->nodes[count] = node;
    client->suspect_ms[count] = 0;
    return client->node_count++;
}

/* With the mutex held. */
static void
view_release(struct client_view *view)
{
    if (view == NULL || --view->references > 0)
        return;
    partition_schema_release(&view->schema);
    partition_map_release(&view->map);
    ftk_free(view->copies);
    ftk_free(view);
}

static ftk_status
view_decode(const kiln_reply *reply, struct client_view *view)
{
    ftk_status rc;

    FTK_TRY(partition_map_decode(client_reply_span(reply), &view->map));
    FTK_TRY(partition_schema_decode(ftk_buffer_span(&view->map.schema), &view->schema));
    rc = FTK_NEW_ARRAY(&view->copies, view->map.partition_count * PARTITION_MAP_COPIES_MAX);
out:
    return rc;
}

/* Number the map's nodes.  `members` gets the seeds, and then the nodes that are not seeds. */
static ftk_status
nodes_learn(kiln_client *client, struct client_view *view, uint32_t *members, uint32_t *count_out)
{
    const struct partition_map *map = &view->map;
    uint32_t numbers[PARTITION_MAP_NODES_MAX], count = 0;

    for (; count < client->seed_count; count++) {
        members[count] = count;
        client->nodes[count].announced = false;
    }
    for (uint32_t i = 0; i < map->node_count; i++) {
        if ((numbers[i] = client__node(client, client__text(map->nodes[i].address))) ==
            ROUTE_NO_NODE)
            return FTK_FAIL(FTK_INVALID, "cannot use the address \"%s\" of the map",
                            map->nodes[i].address);
        client->nodes[numbers[i]].announced = true;
        if (numbers[i] >= client->seed_count)
            members[count++] = numbers[i];
    }
    for (size_t p = 0; p < map->partition_count; p++)
        for (size_t i = 0; i < map->partitions[p].count; i++)
            view->copies[p * PARTITION_MAP_COPIES_MAX + i] = numbers[map->partitions[p].at[i]];
    *count_out = count;
    return FTK_OK;
}

/* With the mutex held.  What the client knows of a source does not apply to its successors. */
static ftk_status
groups_split(kiln_client *client, const struct partition_map *map)
{
    const struct partition_map *old = &client->view->map;
    ftk_status rc =
        ftk_realloc((void **)&client->groups, map->partition_count * sizeof(*client->groups));

    FTK_ASSERT(map->partition_count >= old->partition_count);
    for (uint32_t p = 0; rc == FTK_OK && p < map->partition_count; p++)
        if (p >= old->partition_count ||
            partition_map_generation(map, p) != partition_map_generation(old, p))
            client->groups[p] = (struct route_group){0};
    return rc;
}

/* With the mutex held. */
static ftk_status
view_install(kiln_client *client, struct client_view *view, bool replaces)
{
    const struct partition_map *map = &view->map;
    struct route_group *groups = NULL;
    uint32_t *members = NULL, count = 0;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&members, client->seed_count + map->node_count));
    FTK_TRY(nodes_learn(client, view, members, &count));
    if (replaces) {
        FTK_TRY(FTK_NEW_ARRAY(&groups, map->partition_count));
        ftk_free(client->groups);
        client->groups = groups;
        client->serial++;
    } else if (map->slots != NULL) {
        FTK_ASSERT(client->view != NULL);
        FTK_TRY(groups_split(client, map));
    }
    for (size_t p = 0; p < map->partition_count; p++)
        route_group_update(&client->groups[p], view->copies + p * PARTITION_MAP_COPIES_MAX,
                           map->partitions[p].count);
    route_group_update(&client->cluster, members, count);
    ftk_free(client->members);
    client->members = members;
    members = NULL;
    view_release(client->view);
    view->serial = client->serial;
    view->references++;
    client->view = view;
out:
    ftk_free(members);
    return rc;
}

ftk_status
client__map_offer(kiln_client *client, const kiln_reply *reply)
{
    struct client_view *view = NULL;
    ftk_status rc = reply != NULL ? FTK_NEW(&view) : FTK_OK;

    if (view != NULL) {
        view->references = 1;
        rc = view_decode(reply, view);
    }
    ftk_mutex_lock(&client->mutex);
    if (reply == NULL) {
        view_release(client->view);
        client->view = NULL;
        client->serial++;
    } else if (view != NULL && rc == FTK_OK) {
        enum route_map verdict =
            route_map_check(client->view != NULL ? &client->view->map : NULL, &view->map);

        if (verdict != ROUTE_MAP_IGNORE)
            rc = view_install(client, view, verdict == ROUTE_MAP_REPLACE);
        client->view_ms = client__now_ms();
        client->view_expired = false;
    }
    view_release(view);
    ftk_mutex_unlock(&client->mutex);
    return rc;
}

void
client__fetch_init(const kiln_client *client, struct client_job *job, uint64_t deadline_ms)
{
    const struct ftk_span words[] = {client__text("KILN.DB"), client__text("MAP"),
                                     client__text(client->database)};

    *job = (struct client_job){
        .command = CLIENT_CLUSTER, .any_node = true, .deadline_ms = deadline_ms};
    client__part_words(&job->part, words, 3);
}

/* *is_overtaken_out: the client has met a successor meanwhile, so the reply may be the old one's. */
static ftk_status
map_ask(struct client_call *call, bool *is_overtaken_out)
{
    const bool knew_successor = call->client->knows_successor;
    struct client_job job;
    ftk_status rc;

    *is_overtaken_out = false;
    client__fetch_init(call->client, &job, call->deadline_ms);
    rc = client__job_run(call, &job);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        goto out;
    FTK_TRY(client__successor_seek(call, &job));
    if ((*is_overtaken_out = call->client->knows_successor != knew_successor))
        goto out;
    rc = client_reply_status(job.reply);
    if (rc == FTK_OK)
        rc = client__map_offer(call->client, job.reply);
    else
        (void)client__map_offer(call->client, NULL);
out:
    client__job_release(&job);
    return rc;
}

static ftk_status
map_fetch(struct client_call *call)
{
    bool is_overtaken;
    ftk_status rc = map_ask(call, &is_overtaken);

    return is_overtaken ? map_ask(call, &is_overtaken) : rc;
}

static struct client_view *
view_of(const struct client_call *call)
{
    return (struct client_view *)(uintptr_t)call->map; /* NOLINT(performance-no-int-to-ptr) */
}

static bool
view_take(struct client_call *call, uint64_t age_ms)
{
    kiln_client *client = call->client;

    ftk_mutex_lock(&client->mutex);
    if (call->shares_snapshot)
        call->map = call->snapshot->map;
    else if (client->view != NULL && !client->view_expired &&
             client__now_ms() - client->view_ms < age_ms)
        call->map = &client->view->map;
    if (call->map != NULL)
        view_of(call)->references++;
    ftk_mutex_unlock(&client->mutex);
    return call->map != NULL;
}

/* The map of every database in this process: one partition, on no node. */
static struct partition_map_copies local_copies;
static const struct client_view local_view = {
    .map = {.partition_count = 1, .partitions = &local_copies}};

/* A request finds out by itself that the database is missing, so an old map needs no check. */
static ftk_status
local_take(struct client_call *call, uint64_t age_ms)
{
    struct client_directory *directory = NULL;
    ftk_status rc = FTK_OK;
    kiln_db *db;

    if (call->client->path != NULL && age_ms != UINT64_MAX)
        rc = client__directory_use(call->client, call->deadline_ms, &directory, &db);
    client__directory_release(directory);
    call->map = rc == FTK_OK ? &local_view.map : NULL;
    return rc;
}

ftk_status
client__map_take(struct client_call *call, uint64_t age_ms)
{
    ftk_status rc = FTK_OK;

    if (client__is_local(call->client))
        return local_take(call, age_ms);
    client__map_release(call);
    while (rc == FTK_OK && !view_take(call, age_ms)) {
        rc = map_fetch(call);
        age_ms = UINT64_MAX;
    }
    if (rc != FTK_OK || call->planned_generation == 0)
        return rc;
    if (call->map->cluster != call->planned_cluster ||
        call->map->generation != call->planned_generation)
        return FTK_FAIL(FTK_CONFLICT,
                        "database %s was replaced during the transaction; roll back "
                        "and repeat it",
                        call->client->database);
    return FTK_OK;
}

void
client__map_release(struct client_call *call)
{
    client__snapshot_end(call);
    if (call->map == &local_view.map)
        call->map = NULL;
    if (call->map == NULL)
        return;
    ftk_mutex_lock(&call->client->mutex);
    view_release(view_of(call));
    ftk_mutex_unlock(&call->client->mutex);
    call->map = NULL;
}

ftk_status
client__successors(const struct client_call *call, struct partition_share share,
                   struct client_request model, struct ftk_buffer *requests,
                   struct ftk_buffer *shares)
{
    kiln_client *client = call->client;
    bool exists;

    model.reply = NULL;
    model.retired = false;
    ftk_mutex_lock(&client->mutex);
    exists = client__view(call)->serial == client->serial;
    for (uint32_t p = 0; exists && p < client->view->map.partition_count; p++) {
        const struct partition_share part = partition_map_share(&client->view->map, p);

        if (!partition_share_covers(share, part))
            continue;
        model.partition = p;
        model.generation = partition_map_generation(&client->view->map, p);
        ftk_buffer_add(requests, &model, sizeof(model));
        ftk_buffer_add(shares, &part, sizeof(part));
    }
    ftk_mutex_unlock(&client->mutex);
    if (!exists)
        return FTK_FAIL(FTK_NOTFOUND, "database %s was dropped", client->database);
    return requests->failed ? ftk_buffer_status(requests) : ftk_buffer_status(shares);
}

void
client__map_expire(kiln_client *client)
{
    ftk_mutex_lock(&client->mutex);
    client->view_expired = true;
    ftk_mutex_unlock(&client->mutex);
}

/* Does the client know of a split that the call's map lacks? */
static bool
is_outgrown(const struct client_call *call)
{
    kiln_client *client = call->client;
    bool outgrown;

    if (call->map == NULL || !call->map->partitioned)
        return false;
    if (call->shares_snapshot) /* every round has the snapshot's map */
        return false;
    ftk_mutex_lock(&client->mutex);
    outgrown =
        client->view != NULL && client->view->map.partition_count > call->map->partition_count;
    ftk_mutex_unlock(&client->mutex);
    return outgrown;
}

/* A split is no failure, so it never ends a call.  PARTITIONS_MAX bounds those rounds. */
bool
client_round_wait(const struct client_call *call, uint32_t round)
{
    if (is_outgrown(call))
        return true;
    if (round >= ROUNDS_MAX)
        return false;
    ftk_clock_sleep_ns((uint64_t)round * ROUND_PAUSE_NS); /* a node's map may lag */
    return true;
}
