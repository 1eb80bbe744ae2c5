/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_paths.c -- how a client reaches a node whose announced address is of no use to it.
 *
 * A *seed* is an address in the client's URL.  It is an *alias* if no node announces it, as with a
 * forwarded port or a load balancer.  A new connection to an alias asks which node it has reached.
 * A *path* to a node is one of these, and a path that fails is followed by the next:
 *
 *   1. the alias that is known to lead to the node, if any;
 *   2. the address that the node announces;
 *   3. each alias, in case it leads to the node this time;
 *   4. each alias as a *relay*: the node there forwards requests to the leader.
 *
 * Without aliases, and once the announced address has worked, only the second path is used.
 */
#include <stdio.h>

#include "client/client_internal.h"

enum {
    DIAL_MS = 1000,   /* for a TCP connection, if there are other paths; it grows with each round */
    UNTRIED_MS = 400, /* for the first reply of an alias that may lead to any node */
    DIAL_DOUBLINGS_MAX = 3,
    MISSES_MAX = 8,   /* connections that a load balancer gives to other nodes, for one path */
    RELAY_MS = 60000, /* until the other paths are tried again */
};

/* The number of aliases.  *nth_out gets the seed that is the nth of them, if there is one. */
static uint32_t
aliases_count(const kiln_client *client, uint32_t nth, uint32_t *nth_out)
{
    uint32_t count = 0;

    for (uint32_t seed = 0; seed < client->seed_count; seed++)
        if (!client->nodes[seed].announced && count++ == nth)
            *nth_out = seed;
    return count;
}

static bool
relay_is_due(const kiln_client *client, const struct client_node *node)
{
    return !client->reaches_nodes && client__now_ms() < node->relay_ms + RELAY_MS;
}

bool
client__path_fits(const kiln_client *client, const struct client_connection *connection,
                  bool may_relay)
{
    return !connection->path.relays ||
           (may_relay && relay_is_due(client, &client->nodes[connection->node]));
}

static void
detour_choose(kiln_client *client, struct client_node *node, uint32_t aliases, bool may_relay,
              struct client_path *path)
{
    uint32_t count = 1 + (node->has_alias ? 1 : 0) + aliases * (client->reaches_nodes ? 1 : 2);
    uint32_t place, round;

    if (node->relay_ms != 0 && !relay_is_due(client, node)) {
        node->relay_ms = 0;
        node->paths_failed = 0;
    }
    path->number = node->paths_failed;
    place = path->number % count;
    round = path->number / count;
    path->until_ms =
        client__now_ms() +
        ((uint64_t)DIAL_MS << (round < DIAL_DOUBLINGS_MAX ? round : DIAL_DOUBLINGS_MAX));
    if (node->has_alias && place-- == 0) {
        path->dialed = node->alias;
    } else if (place > 0 && (place <= aliases || may_relay)) {
        (void)aliases_count(client, (place - 1) % aliases, &path->dialed);
        path->relays = place > aliases;
        if (path->relays && node->relay_ms == 0)
            node->relay_ms = client__now_ms();
    }
}

/* An alias that was never tried is the likeliest path, and its reply is of use for other nodes. */
static void
untried_prefer(const kiln_client *client, struct client_path *path)
{
    for (uint32_t seed = 0; seed < client->seed_count; seed++) {
        if (!client->nodes[seed].announced && !client->nodes[seed].dialed) {
            path->dialed = seed;
            path->number = UINT32_MAX; /* its failure is not one of the node's paths */
            path->relays = false;
            path->until_ms = client__now_ms() + UNTRIED_MS;
            return;
        }
    }
}

void
client__path_choose(kiln_client *client, struct client_connection *connection, bool may_relay)
{
    struct client_node *node = &client->nodes[connection->node];
    struct client_path *path = &connection->path;
    uint32_t unused, aliases = aliases_count(client, 0, &unused);

    connection->reply_bytes = 0;
    *path = (struct client_path){.dialed = connection->node, .found = ROUTE_NO_NODE};
    if (connection->node < client->seed_count) {
        path->asks = !node->announced;
    } else if (aliases > 0 && !node->reached) {
        detour_choose(client, node, aliases, may_relay, path);
        if (!node->has_alias && !client->reaches_nodes)
            untried_prefer(client, path);
        path->asks = !path->relays;
    }
    FTK_ASSERT(path->dialed == connection->node || path->dialed < client->seed_count);
    FTK_ASSERT(may_relay || !path->relays);
    client->nodes[path->dialed].dialed = true;
    memcpy(connection->address, client->nodes[path->dialed].address, NET_ADDRESS_MAX);
}

/* The value of a line "name:value" that is not the first.  Empty if there is none. */
static struct ftk_span
line_find(const kiln_reply *reply, const char *name)
{
    const char *at = reply->type == KILN_REPLY_BYTES ? strstr(reply->data, name) : NULL;

    at = at != NULL ? at + strlen(name) : "";
    return (struct ftk_span){(const uint8_t *)at, strcspn(at, "\r\n")};
}

/* With the mutex held.  An alias that has led to two nodes is a load balancer. */
static void
alias_learn(kiln_client *client, uint32_t seed, uint32_t found)
{
    struct client_node *alias = &client->nodes[seed], *node = &client->nodes[found];

    for (struct client_node *at = client->nodes; at < client->nodes + client->node_count; at++) {
        if (at != node && at->has_alias && at->alias == seed) {
            alias->balances = true;
            at->has_alias = false;
            at->paths_failed = 0;
        }
    }
    if (found == seed) {
        alias->announced = true;
    } else if (!alias->balances && !(node->has_alias && node->alias == seed)) {
        node->has_alias = true;
        node->alias = seed;
        node->paths_failed = 0;
    }
}

ftk_status
client__path_check(kiln_client *client, struct client_connection *connection,
                   const kiln_reply *reply)
{
    struct ftk_span address = line_find(reply, "\nclient_address:");
    struct ftk_span cluster = line_find(reply, "\ncluster:");
    struct client_path *path = &connection->path;
    char name[sizeof(client->cluster_name)];
    ftk_status rc = FTK_OK;

    snprintf(name, sizeof(name), "%.*s", (int)cluster.size, (const char *)cluster.bytes);
    ftk_mutex_lock(&client->mutex);
    if (path->dialed < client->seed_count) {
        uint32_t found = client__node(client, address);

        if (found != ROUTE_NO_NODE) {
            alias_learn(client, path->dialed, found);
            memcpy(client->cluster_name, name, sizeof(name));
        }
        if (connection->node != path->dialed && connection->node != found) {
            path->found = found;
            rc = FTK_FAIL(
                FTK_IO, "cannot reach the node that announces %.100s, and %.100s leads to another",
                client->nodes[connection->node].address, connection->address);
        }
    } else if (client->cluster_name[0] != 0 && strcmp(client->cluster_name, name) != 0) {
        rc = FTK_FAIL(FTK_IO, "%s is announced by a node, but leads to another cluster from here",
                      connection->address);
    }
    ftk_mutex_unlock(&client->mutex);
    return rc;
}

void
client__path_end(kiln_client *client, struct client_connection *connection, bool works)
{
    const struct client_path *path = &connection->path;
    struct client_node *node = &client->nodes[connection->node];

    if (works && path->dialed == connection->node &&
        (node->announced || connection->node >= client->seed_count))
        node->reached = client->reaches_nodes = true;
    if (works || path->number != node->paths_failed || path->until_ms == 0)
        return;
    if (path->found == ROUTE_NO_NODE || !client->nodes[path->dialed].balances ||
        ++node->misses % MISSES_MAX == 0)
        node->paths_failed++;
}

ftk_status
client__path_watch(struct client_connection *connection)
{
    uint64_t until_ms = connection->path.until_ms;
    /* An alias may lead to another node that is frozen, whose system still accepts connections. */
    bool may_be_astray =
        connection->path.dialed != connection->node && connection->reply_bytes == 0;

    if (connection->greetings == 0 || until_ms == 0 || client__now_ms() < until_ms ||
        (net_stream_is_connected(&connection->stream) && !may_be_astray))
        return FTK_OK;
    connection->has_failed = true;
    return FTK_FAIL(FTK_IO, "%s: timed out connecting", connection->address);
}
