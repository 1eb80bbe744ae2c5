/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_pool.c -- connections.  A node runs the batches of a connection one at a time, so
 * each attempt has a connection of its own, and returns it to the pool with its reply.
 */
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "protocol/resp/resp_parse.h"

enum {
    RESOLVE_MS = 1000,          /* between lookups of one host name */
    REFUSAL_MS = 3000,          /* see refusal_may_pass */
    REPLY_BYTES_MAX = 16 << 20, /* twice a node's limit */
    IDLE_BYTES_MAX = 64 << 10,  /* of input buffer that an idle connection keeps */
    NODE_PROBES_MAX = 2,        /* connections to a node beyond its limit for requests */
    NODE_MINOR_MIN = 4,         /* the oldest release of a node is 0.4.0 */
};

/* ---- the pool ---- */

void
client__connection_free(struct client_connection *connection)
{
    net_stream_close(&connection->stream);
    if (connection->output.bytes != NULL)
        OPENSSL_cleanse(connection->output.bytes, connection->output.capacity); /* the password */
    ftk_buffer_release(&connection->output);
    ftk_buffer_release(&connection->input);
    ftk_free(connection);
}

static void
connection_free(kiln_client *client, struct client_connection *connection)
{
    client->nodes[connection->node].connections--;
    client->connections--;
    client__connection_free(connection);
}

void
client__connection_detach(kiln_client *client, struct client_connection *connection)
{
    client->nodes[connection->node].connections--;
    client->connections--;
    client->busy--;
}

static uint32_t
node_connections_max(const kiln_client *client)
{
    uint32_t quarter = client->connections_max / 4;

    return quarter < CLIENT_NODE_CONNECTIONS_MAX ? quarter : CLIENT_NODE_CONNECTIONS_MAX;
}

void
client__connection_attach(kiln_client *client, struct client_connection *connection)
{
    const bool fits = client->connections < client->connections_max &&
                      client->nodes[connection->node].connections < node_connections_max(client);

    if (!fits) {
        client__connection_free(connection);
        return;
    }
    client->nodes[connection->node].connections++;
    client->connections++;
    client->busy++;
    client__connection_return(client, connection, true);
}

/* A quarter of all connections is reserved for probes, which free those to silent nodes. */
struct client_connection *
client__connection_take(kiln_client *client, uint32_t node, bool is_probe)
{
    uint32_t quarter = client->connections_max / 4, node_max = node_connections_max(client);
    struct client_connection **at = &client->idle, **oldest = NULL, *connection;

    if (client->busy >= client->connections_max - (is_probe ? 0 : quarter))
        return NULL;
    for (; *at != NULL && (*at)->node != node; at = &(*at)->next)
        oldest = at;
    if ((connection = *at) != NULL) {
        *at = connection->next;
    } else {
        if (client->nodes[node].connections >= node_max + (is_probe ? NODE_PROBES_MAX : 0) ||
            FTK_NEW(&connection) != FTK_OK)
            return NULL;
        if (client->connections == client->connections_max && oldest != NULL) {
            connection_free(client, *oldest);
            *oldest = NULL;
        }
        connection->stream.fd = -1;
        connection->node = node;
        client->nodes[node].connections++;
        client->connections++;
    }
    client->busy++;
    connection->is_probe = is_probe;
    connection->is_eager = false;
    return connection;
}

/* A connection that has reached another node than the wanted one is of use for that node. */
static bool
connection_reassign(kiln_client *client, struct client_connection *connection)
{
    uint32_t found = connection->path.found;

    if (found == ROUTE_NO_NODE || client->nodes[found].connections >= node_connections_max(client))
        return false;
    FTK_ASSERT(connection->greetings == 0 && connection->message.size > 0);
    client->nodes[connection->node].connections--;
    client->nodes[found].connections++;
    connection->node = found;
    connection->path.found = ROUTE_NO_NODE;
    connection->is_new = false;
    return true;
}

void
client__connection_return(kiln_client *client, struct client_connection *connection, bool keep)
{
    client->busy--;
    if (connection->greetings > 0) {
        client->nodes[connection->path.dialed].failures++;
        client->nodes[connection->path.dialed].resolved = false;
    }
    /* An attempt that is abandoned says nothing about its path, unless it never connected. */
    if (keep || (connection->is_new &&
                 (connection->has_failed || !net_stream_is_connected(&connection->stream))))
        client__path_end(client, connection, keep);
    keep = keep || connection_reassign(client, connection);
    if (!keep || connection->input.size > 0) {
        net_stream_abort(&connection->stream);
        connection_free(client, connection);
        return;
    }
    if (connection->input.capacity > IDLE_BYTES_MAX)
        ftk_buffer_release(&connection->input);
    connection->next = client->idle;
    client->idle = connection;
}

void
client__connections_close(kiln_client *client)
{
    while (client->idle != NULL) {
        struct client_connection *connection = client->idle;

        client->idle = connection->next;
        connection_free(client, connection);
    }
}

/* ---- connecting ---- */

/* A name is looked up again after a failure, and keeps its old addresses if that lookup fails. */
static ftk_status
endpoint_find(kiln_client *client, const struct client_connection *connection,
              union net_endpoint *endpoint_out)
{
    uint32_t dialed = connection->path.dialed;
    bool is_local = dialed == 0 && client->local[0] != 0;
    struct net_endpoints found = {0};
    struct client_node *node;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&client->mutex);
    node = &client->nodes[dialed];
    if (!node->resolved && client__now_ms() >= node->resolve_ms) {
        ftk_mutex_unlock(&client->mutex);
        rc = net_resolve(is_local ? client->local : connection->address, &found);
        ftk_mutex_lock(&client->mutex);
        node = &client->nodes[dialed];
        node->resolve_ms = client__now_ms() + RESOLVE_MS;
        node->resolved = rc == FTK_OK;
        if (rc == FTK_OK)
            node->endpoints = found;
    }
    found = node->endpoints;
    if (found.count > 0)
        *endpoint_out = found.at[node->failures % found.count];
    ftk_mutex_unlock(&client->mutex);
    if (found.count > 0)
        return FTK_OK;
    return rc != FTK_OK ? rc : FTK_FAIL(FTK_IO, "cannot resolve the host name");
}

/* After READONLY or READWRITE, a node names the leader instead of forwarding to it. */
static void
mode_write(struct client_connection *connection, bool read_only)
{
    ftk_buffer_printf(&connection->output, "%s\r\n", read_only ? "READONLY" : "READWRITE");
    connection->read_only = read_only;
}

static uint32_t
greetings_count(const struct client_connection *connection, bool has_password)
{
    return (has_password ? 5U : 3U) + !connection->path.relays + connection->path.asks;
}

/*
 * The message waits for these replies, because after a failed AUTH it would run as another user.
 * Every node accepts the first greeting, so an ERR for it means that the node takes no connection.
 */
static void
greeting_write(const struct net_credentials *credentials, struct client_connection *connection,
               bool read_only)
{
    struct resp_out out = {&connection->output, false};

    if (credentials->has_password) {
        ftk_buffer_printf(&connection->output, "PING\r\n");
        resp_array(out, credentials->user != NULL ? 3 : 2);
        resp_text(out, "AUTH");
        if (credentials->user != NULL)
            resp_text(out, credentials->user);
        resp_text(out, credentials->password);
    }
    ftk_buffer_printf(&connection->output, "HELLO 3\r\nTIME\r\nINFO server\r\n");
    if (!connection->path.relays)
        mode_write(connection, read_only);
    if (connection->path.asks)
        ftk_buffer_printf(&connection->output, "KILN.NODE\r\n");
    connection->greetings = greetings_count(connection, credentials->has_password);
    connection->is_new = true;
    connection->is_eager &= !credentials->has_password;
    connection->opened_ms = client__now_ms();
}

/* A node that has too many clients and one that requires TLS both refuse with ERR.  The second is
 * possible only for a client without TLS that no node has served yet, which soon gives up. */
static bool
refusal_may_pass(kiln_client *client, const struct client_connection *connection)
{
    struct client_node *node;
    bool may_pass;

    ftk_mutex_lock(&client->mutex);
    node = &client->nodes[connection->path.dialed];
    if (node->refused_ms == 0)
        node->refused_ms = client__now_ms();
    may_pass = client->credentials.tls != NULL || client->view_ms != 0 || client->reaches_nodes ||
               client__now_ms() < node->refused_ms + REFUSAL_MS;
    ftk_mutex_unlock(&client->mutex);
    return may_pass;
}

/* With the mutex held.  Of the greetings, only TIME has an array as its reply.  The sequences of
 * request ids follow that time (protocol/request_id.h). */
static void
time_take(kiln_client *client, const kiln_reply *reply)
{
    int64_t seconds, us;

    if (reply->type != KILN_REPLY_ARRAY || reply->count != 2)
        return;
    for (size_t i = 0; i < 2; i++)
        if (reply->elements[i].type != KILN_REPLY_BYTES || reply->elements[i].size == 0)
            return;
    if (resp_number(client_reply_span(&reply->elements[0]), &seconds) &&
        resp_number(client_reply_span(&reply->elements[1]), &us))
        client->epoch_us = (uint64_t)seconds * 1000000 + (uint64_t)us - ftk_clock_ns() / 1000;
}

/* The only check of a node's release, which the reply to INFO names. */
static bool
shows_old_release(const kiln_reply *reply)
{
    static const char field[] = "\nkiln_version:0.";
    const char *found = reply->type == KILN_REPLY_BYTES ? strstr(reply->data, field) : NULL;

    return found != NULL && strtol(found + strlen(field), NULL, 10) < NODE_MINOR_MIN;
}

static ftk_status
greeting_check(kiln_client *client, struct client_connection *connection, const kiln_reply *reply)
{
    const char *address = connection->address;
    const uint64_t took_ms = 1 + client__now_ms() - connection->opened_ms;
    bool has_password, has_user;
    uint32_t number;

    ftk_mutex_lock(&client->mutex);
    time_take(client, reply);
    client__cluster_meet(client, connection, reply);
    has_password = client->credentials.has_password;
    has_user = client->credentials.user != NULL;
    if (client->greeted_ms == 0 || took_ms < client->greeted_ms)
        client->greeted_ms = took_ms;
    ftk_mutex_unlock(&client->mutex);
    number = greetings_count(connection, has_password) - connection->greetings;
    if (client__reply_is(reply, "NOAUTH") && !has_password)
        return FTK_FAIL(FTK_INVALID,
                        "%s requires a password: see --user and --password-file, or KILN_PASSWORD "
                        "(NOAUTH)",
                        address);
    if (client__reply_is(reply, "NOTMEMBER"))
        return FTK_FAIL(FTK_IO, "%s: %s", address, reply->data);
    if (client__cluster_check(client, connection) != FTK_OK)
        return FTK_IO;
    if (shows_old_release(reply))
        return FTK_FAIL(FTK_INVALID,
                        "%s runs a release before 0.4.0; upgrade the nodes before their clients",
                        address);
    if (--connection->greetings == 0 && connection->path.asks)
        return client__path_check(client, connection, reply);
    if (reply->type != KILN_REPLY_ERROR || (number == 0 && client__reply_is(reply, "NOAUTH")))
        return FTK_OK;
    if (number == 0)
        return FTK_FAIL(refusal_may_pass(client, connection) ? FTK_IO : FTK_INVALID, "%s: %s",
                        address, reply->data);
    if (client__reply_is(reply, "TRYAGAIN") || client__reply_is(reply, "CLUSTERDOWN"))
        return FTK_FAIL(FTK_IO, "%s: %s", address, reply->data);
    if (client__reply_is(reply, "WRONGPASS"))
        return FTK_FAIL(FTK_INVALID, "%s rejected the %spassword", address,
                        has_user ? "user or the " : "");
    if (!client__reply_is(reply, "ERR"))
        return FTK_FAIL(FTK_INVALID, "%s: %s", address, reply->data);
    if (number == 1 && has_password && !has_user)
        return FTK_FAIL(FTK_INVALID,
                        "%s has no default password: give --user or KILN_USER, or no password if "
                        "the cluster has no users",
                        address);
    return FTK_FAIL(FTK_INVALID, "%s is not the client address of a kilnd: %.100s", address,
                    reply->data);
}

/* ---- an attempt ---- */

static ftk_status
failed(const struct client_connection *connection, ftk_status status)
{
    struct ftk_error cause;

    if (status == FTK_OK)
        return FTK_OK;
    ftk_error_copy(&cause, status);
    return FTK_FAIL(status, "%s: %.200s", connection->address, cause.text);
}

static bool
has_output(const struct client_connection *connection)
{
    return connection->preamble.size > 0 ||
           ((connection->greetings == 0 || connection->is_eager) && connection->message.size > 0);
}

static ftk_status
output_send(struct client_connection *connection)
{
    ftk_status rc = net_stream_write(&connection->stream, &connection->preamble);

    if (rc == FTK_OK && connection->preamble.size == 0 &&
        (connection->greetings == 0 || connection->is_eager))
        rc = net_stream_write(&connection->stream, &connection->message);
    return failed(connection, rc);
}

/* An idle connection may still await the reply to a cursor's CLOSE. */
static bool
is_alive(kiln_client *client, struct client_connection *connection)
{
    kiln_reply *reply = NULL;
    bool works;

    if (connection->stream.fd < 0 || client__cluster_check(client, connection) != FTK_OK)
        return false;
    if (connection->skips == 0)
        return net_stream_is_quiet(&connection->stream);
    works = client__connection_step(client, connection, &reply) == FTK_OK && reply == NULL;
    kiln_client_reply_free(reply);
    return works;
}

/* Close a connection that cannot carry the attempt, and choose a path if there is no connection. */
static void
path_prepare(kiln_client *client, struct client_connection *connection, bool may_relay)
{
    bool is_open = is_alive(client, connection);

    if (is_open && !connection->path.relays)
        return;
    ftk_mutex_lock(&client->mutex);
    is_open = is_open && client__path_fits(client, connection, may_relay);
    if (!is_open)
        client__path_choose(client, connection, may_relay);
    ftk_mutex_unlock(&client->mutex);
    if (is_open)
        return;
    net_stream_close(&connection->stream);
    memset(connection->cluster_id, 0, sizeof(connection->cluster_id));
    ftk_buffer_clear(&connection->input);
    connection->scanner = (struct resp_scanner){0};
    connection->scanned = connection->skips = 0;
}

/* Each connection uses the current contents of the files.  They are read into a copy of the
 * credentials, so that other threads need not wait. */
static ftk_status
connection_open(kiln_client *client, struct client_connection *connection, bool read_only)
{
    struct net_credentials *credentials = NULL;
    union net_endpoint endpoint;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&credentials));
    ftk_mutex_lock(&client->mutex);
    net_credentials_copy(credentials, &client->credentials);
    ftk_mutex_unlock(&client->mutex);
    if (net_credentials_refresh(credentials)) {
        ftk_mutex_lock(&client->mutex);
        net_credentials_copy(&client->credentials, credentials);
        ftk_mutex_unlock(&client->mutex);
    }
    greeting_write(credentials, connection, read_only);
    FTK_TRY(endpoint_find(client, connection, &endpoint));
    rc = net_stream_open(&connection->stream, &endpoint, credentials->tls, connection->address);
out:
    if (credentials != NULL)
        net_credentials_release(credentials);
    ftk_free(credentials);
    return rc;
}

ftk_status
client__connection_begin(kiln_client *client, struct client_connection *connection, bool read_only,
                         bool may_relay, struct ftk_span message)
{
    ftk_status rc;

    ftk_buffer_clear(&connection->output);
    connection->message = (struct ftk_span){0};
    path_prepare(client, connection, may_relay);
    connection->message = message;
    if (connection->stream.fd < 0) {
        /* Any node is the wanted one at a seed, so only other paths can fail their check. */
        connection->is_eager &= !connection->path.asks || connection->node < client->seed_count;
        FTK_TRY(failed(connection, connection_open(client, connection, read_only)));
    } else if (connection->read_only != read_only && !connection->path.relays) {
        mode_write(connection, read_only);
        connection->skips++;
    }
    if (read_only && connection->takes_any_lag) { /* a node of 0.4.0 refuses only this line */
        ftk_buffer_printf(&connection->output, "READONLY ANY\r\n");
        connection->skips++;
    }
    if (connection->is_probe) { /* its text is short-lived, so it is copied */
        size_t size = connection->output.size;

        ftk_buffer_add(&connection->output, message.bytes, message.size);
        connection->output.size = size;
        connection->message.bytes = connection->output.bytes + size;
    }
    FTK_TRY(ftk_buffer_status(&connection->output));
    connection->preamble = ftk_buffer_span(&connection->output);
    rc = output_send(connection);
out:
    connection->has_failed = rc != FTK_OK;
    return rc;
}

/* Take the next complete reply from the input, if there is one. */
static ftk_status
reply_take(struct client_connection *connection, kiln_reply **reply_out)
{
    struct ftk_buffer *input = &connection->input;
    struct ftk_span rest = {input->bytes + connection->scanned, input->size - connection->scanned};
    enum resp_scan scan = resp_scan(&connection->scanner, &rest);
    ftk_status rc = FTK_CORRUPT;

    *reply_out = NULL;
    connection->scanned = input->size - rest.size;
    if (scan == RESP_SCAN_MORE && input->size <= REPLY_BYTES_MAX)
        return FTK_OK;
    if (scan == RESP_SCAN_END)
        rc = client_reply_parse((struct ftk_span){input->bytes, connection->scanned}, reply_out);
    connection->reply_bytes = connection->scanned;
    ftk_buffer_consume(input, connection->scanned);
    connection->scanned = 0;
    if (rc == FTK_CORRUPT)
        return FTK_FAIL(FTK_INVALID, "%s is not the client address of a kilnd, or it requires TLS",
                        connection->address);
    return rc;
}

ftk_status
client__connection_step(kiln_client *client, struct client_connection *connection,
                        kiln_reply **reply_out)
{
    kiln_reply *reply = NULL;
    ftk_status rc;

    *reply_out = NULL;
    if (has_output(connection)) {
        FTK_TRY(client__cluster_check(client, connection));
        rc = output_send(connection);
        goto out;
    }
    FTK_TRY(failed(connection, net_stream_read(&connection->stream, &connection->input)));
    while (*reply_out == NULL && connection->input.size > 0) {
        FTK_TRY(reply_take(connection, &reply));
        if (reply == NULL)
            break;
        if (connection->greetings > 0) {
            rc = greeting_check(client, connection, reply);
            connection->is_new = connection->greetings > 0 || rc != FTK_OK;
        } else if (connection->skips > 0) {
            connection->skips--;
        } else {
            *reply_out = reply;
        }
        if (*reply_out == NULL)
            kiln_client_reply_free(reply);
        FTK_TRY(rc);
    }
    if (*reply_out == NULL && has_output(connection))
        rc = output_send(connection);
out:
    connection->has_failed = rc != FTK_OK;
    return rc;
}
