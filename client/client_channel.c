/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_channel.c -- see client_channel.h. */
#include "client/client_channel.h"

#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>

#include "client/client_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    POLL_MS = 50,      /* between checks of a path's time limit */
    SOCKET_MS = 15000, /* of net_stream.h */
    SUSPECT_MS = 2000, /* for which a silent node is asked last */
    BRIEF_ROUNDS = 3,  /* of a tour; together they outlast an election with the default timeout */
};

static bool
is_late(const struct client_channel *channel)
{
    return channel->deadline_ms != 0 && client__now_ms() >= channel->deadline_ms;
}

/* ---- members ---- */

bool
client_member(kiln_client *client, size_t index, char address[NET_ADDRESS_MAX])
{
    bool exists;

    ftk_mutex_lock(&client->mutex);
    if ((exists = index < client->cluster.count))
        memcpy(address, client->nodes[client->members[index]].address, NET_ADDRESS_MAX);
    ftk_mutex_unlock(&client->mutex);
    return exists;
}

size_t
client_member_add(kiln_client *client, const char *address)
{
    uint32_t node, index = 0, count;

    ftk_mutex_lock(&client->mutex);
    node = client__node(client, client__text(address));
    count = client->cluster.count;
    while (index < count && client->members[index] != node)
        index++;
    if (node != ROUTE_NO_NODE && index == count &&
        ftk_realloc((void **)&client->members, (count + 1) * sizeof(node)) == FTK_OK) {
        client->members[count++] = node;
        route_group_update(&client->cluster, client->members, count);
    }
    if (index < count)
        client->nodes[node].announced = true;
    ftk_mutex_unlock(&client->mutex);
    return index < count ? index : SIZE_MAX;
}

/* With the mutex held.  SIZE_MAX: the round is over, and *suspects_out says whether one failed. */
static size_t
tour_choose(const struct client_tour *tour, size_t count, bool *suspects_out)
{
    const kiln_client *client = tour->channel->client;
    size_t next[2] = {SIZE_MAX, SIZE_MAX};

    for (size_t i = 0; i < count && i < sizeof(tour->visits); i++) {
        const bool is_suspect = client->suspect_ms[client->members[i]] > client__now_ms();

        *suspects_out |= is_suspect;
        if (tour->visits[i] <= tour->round && (next[is_suspect] == SIZE_MAX || i == tour->index))
            next[is_suspect] = i;
    }
    return next[next[0] == SIZE_MAX];
}

/* Only the time that silent members take counts, because the caller may work with one for long. */
static bool
tour_is_late(struct client_tour *tour)
{
    kiln_client *client = tour->channel->client;
    const uint64_t now_ms = client__now_ms();

    ftk_mutex_lock(&client->mutex);
    if (client->suspect_ms[tour->node] > now_ms)
        tour->silent_ms += now_ms - tour->asked_ms;
    ftk_mutex_unlock(&client->mutex);
    return tour->silent_ms >= client->timeout_ms || is_late(tour->channel);
}

bool
client_tour_next(struct client_tour *tour)
{
    kiln_client *client = tour->channel->client;
    bool suspects = false;
    size_t count, next;

    if (tour->asked_ms != 0 && tour_is_late(tour))
        return false;
    tour->asked_ms = client__now_ms();
    ftk_mutex_lock(&client->mutex);
    count = tour->count != 0 ? tour->count : client->cluster.count;
    FTK_ASSERT(count <= client->cluster.count);
    while ((next = tour_choose(tour, count, &suspects)) == SIZE_MAX && suspects && count > 1 &&
           tour->round < BRIEF_ROUNDS)
        tour->round++;
    if (next != SIZE_MAX)
        tour->node = client->members[next];
    ftk_mutex_unlock(&client->mutex);
    if (!client_member(client, next, tour->address))
        return false;
    tour->index = next;
    tour->visits[next] = (uint8_t)(tour->round + 1);
    tour->channel->silence_ms = count > 1 && tour->round < BRIEF_ROUNDS ? CLIENT_SILENCE_MS : 0;
    return true;
}

/* ---- the connection ---- */

/* `keep` returns it to the pool. */
static void
disconnect(struct client_channel *channel, bool keep)
{
    FTK_ASSERT(!keep || channel->in_flight == 0);
    if (channel->connection == NULL)
        return;
    ftk_mutex_lock(&channel->client->mutex);
    client__connection_return(channel->client, channel->connection, keep);
    ftk_mutex_unlock(&channel->client->mutex);
    channel->connection = NULL;
}

void
client_channel_close(struct client_channel *channel)
{
    disconnect(channel, false);
    ftk_buffer_release(&channel->output);
    channel->in_flight = 0;
    kiln_client_reply_free(channel->reply);
    channel->reply = NULL;
}

ftk_status
client_channel_aim(struct client_channel *channel, const char *address)
{
    kiln_client *client = channel->client;
    char copy[NET_ADDRESS_MAX], host[NET_ADDRESS_MAX];
    ftk_status rc = net_address_split(address, host, &(int){0});

    snprintf(copy, sizeof(copy), "%s", address); /* it may be part of the channel or its reply */
    client_channel_close(channel);
    channel->outcome = ROUTE_ERROR;
    if (rc != FTK_OK)
        return rc;
    memcpy(channel->address, copy, sizeof(copy));
    ftk_mutex_lock(&client->mutex);
    channel->node = client__node(client, client__text(copy));
    if (channel->node != ROUTE_NO_NODE)
        client->nodes[channel->node].reached |= channel->newcomer; /* so it has no other path */
    ftk_mutex_unlock(&client->mutex);
    if (channel->node == ROUTE_NO_NODE)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the address %s", copy);
    channel->outcome = ROUTE_RESULT;
    return FTK_OK;
}

static uint64_t
reply_ms(const struct client_channel *channel)
{
    return channel->reply_ms != 0 ? channel->reply_ms : channel->wait_ms;
}

/* A node with a slow disk may read nothing for longer than the socket's usual limit. */
void
client_channel_wait(struct client_channel *channel, uint64_t wait_ms)
{
    channel->reply_ms = wait_ms;
    if (channel->connection != NULL && wait_ms > SOCKET_MS)
        (void)setsockopt(channel->connection->stream.fd, IPPROTO_TCP, TCP_USER_TIMEOUT,
                         &(int){wait_ms < INT32_MAX ? (int)wait_ms : 0}, sizeof(int));
}

static ftk_status
pass_over(struct client_channel *channel)
{
    channel->passed_over = true;
    ftk_mutex_lock(&channel->client->mutex);
    channel->client->suspect_ms[channel->node] = client__now_ms() + SUSPECT_MS;
    ftk_mutex_unlock(&channel->client->mutex);
    return FTK_FAIL(FTK_IO, "%s: timed out waiting for a reply", channel->connection->address);
}

/* Drive the connection until its message is sent, or with `receives` until a reply has arrived. */
static ftk_status
drive(struct client_channel *channel, bool receives)
{
    struct client_connection *connection = channel->connection;
    const uint32_t greetings = connection->greetings;
    uint64_t since_ms = client__now_ms(), heard_ms = since_ms;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && (receives ? channel->reply == NULL : connection->message.size > 0)) {
        size_t left = connection->message.size, got = connection->input.size;
        struct pollfd event = {.fd = connection->stream.fd};
        uint64_t limit_ms;

        FTK_TRY(client__connection_step(channel->client, connection, &channel->reply));
        if (channel->reply != NULL && !receives)
            FTK_TRY(FTK_FAIL(FTK_IO, "%s has sent an unexpected reply", channel->address));
        if (channel->reply != NULL || connection->message.size != left ||
            connection->input.size != got) {
            since_ms = connection->greetings > 0 ? since_ms : client__now_ms();
            continue;
        }
        event.events = connection->stream.events;
        if (poll(&event, 1, POLL_MS) > 0) {
            heard_ms = client__now_ms();
            continue;
        }
        if (channel->call != NULL)
            FTK_TRY(client_call_check(channel->call));
        if (channel->silence_ms != 0 && greetings > 0 && connection->greetings == greetings &&
            client__now_ms() - heard_ms >= channel->silence_ms)
            FTK_TRY(pass_over(channel));
        rc = client__path_watch(connection);
        limit_ms = connection->greetings > 0 ? channel->wait_ms : reply_ms(channel);
        if (client__now_ms() - since_ms < limit_ms && !is_late(channel))
            continue;
        if (connection->greetings > 0)
            FTK_TRY(pass_over(channel));
        rc = FTK_FAIL(FTK_IO, "%s: timed out waiting for a reply", connection->address);
    }
out:
    return rc;
}

/* A newcomer has no users yet and gives its identity to anyone, so it may reject the greetings.
 * Only an ERR for the first one counts: it gives the reason why the node takes no connection. */
static ftk_status
newcomer_greet(struct client_channel *channel)
{
    struct client_connection *connection = channel->connection;
    const struct ftk_span message = connection->message;
    const uint32_t greetings = connection->greetings;
    ftk_status rc;

    connection->message.size = connection->greetings = 0;
    rc = drive(channel, true);
    if (rc == FTK_OK && client__reply_is(channel->reply, "ERR"))
        rc = FTK_FAIL(FTK_IO, "%s: %s", channel->address, channel->reply->data);
    kiln_client_reply_free(channel->reply);
    channel->reply = NULL;
    connection->message = message;
    if (rc == FTK_OK)
        connection->skips += greetings - 1;
    else
        connection->greetings = greetings;
    return rc;
}

/* Send the output on a connection from the pool, or on the node's next path. */
static ftk_status
dial(struct client_channel *channel)
{
    kiln_client *client = channel->client;
    struct client_connection *connection;
    ftk_status rc;

    ftk_mutex_lock(&client->mutex);
    connection = channel->connection = client__connection_take(client, channel->node, false);
    ftk_mutex_unlock(&client->mutex);
    if (connection == NULL)
        return FTK_FAIL(FTK_NOMEM, "%s: no connection is free", channel->address);
    FTK_TRY(client__connection_begin(client, connection, channel->stale, false,
                                     ftk_buffer_span(&channel->output)));
    if (channel->newcomer && connection->greetings > 0)
        FTK_TRY(newcomer_greet(channel));
    FTK_TRY(drive(channel, false));
    ftk_mutex_lock(&client->mutex);
    client__path_end(client, connection, true);
    ftk_mutex_unlock(&client->mutex);
    client_channel_wait(channel, channel->reply_ms);
out:
    channel->reached |= net_stream_is_connected(&connection->stream);
    return rc;
}

/* Try each path to the node once.  The error is that of its own address, if that was tried. */
static ftk_status
paths_try(struct client_channel *channel)
{
    kiln_client *client = channel->client;
    uint64_t until_ms = client__now_ms() + channel->wait_ms;
    uint32_t first = UINT32_MAX, paths = 2 + 2 * client->seed_count;
    struct ftk_error error = {0};
    ftk_status rc;

    channel->passed_over = false;
    while ((rc = dial(channel)) != FTK_OK && channel->connection != NULL) {
        struct client_path path = channel->connection->path;
        bool is_unsent = channel->connection->message.size == channel->output.size;

        if (error.status == FTK_OK || path.dialed == channel->node)
            ftk_error_copy(&error, rc);
        disconnect(channel, false);
        first = path.number < first ? path.number : first;
        if (!is_unsent || channel->passed_over || path.until_ms == 0 ||
            client__now_ms() >= until_ms || is_late(channel) ||
            (path.number != UINT32_MAX && path.number - first >= paths)) {
            ftk_error_set(&error);
            return error.status;
        }
    }
    return rc;
}

/* ---- commands ---- */

void
client_channel_add(struct client_channel *channel, struct client_words words)
{
    struct resp_out out = {&channel->output, false};
    size_t count = 0;

    while (words.texts[count] != NULL)
        count++;
    resp_array(out, count + (words.tail.bytes != NULL));
    for (size_t i = 0; i < count; i++)
        resp_text(out, words.texts[i]);
    if (words.tail.bytes != NULL)
        resp_bulk(out, words.tail.bytes, words.tail.size);
    channel->in_flight++;
}

static ftk_status
connection_end(struct client_channel *channel, ftk_status status, enum route_reply outcome)
{
    channel->outcome = status == FTK_IO || outcome == ROUTE_LOST ? outcome : ROUTE_ERROR;
    client_channel_close(channel);
    return status;
}

ftk_status
client_channel_flush(struct client_channel *channel)
{
    ftk_status rc = ftk_buffer_status(&channel->output);

    FTK_ASSERT(channel->address[0] != 0 && channel->node != ROUTE_NO_NODE);
    kiln_client_reply_free(channel->reply);
    channel->reply = NULL;
    if (rc == FTK_OK && channel->connection == NULL) {
        rc = paths_try(channel);
        channel->silence_ms = 0;
    } else if (rc == FTK_OK) {
        channel->connection->message = ftk_buffer_span(&channel->output);
        rc = drive(channel, false);
    }
    ftk_buffer_clear(&channel->output);
    /* Of several commands, the first may have arrived. */
    return rc == FTK_OK
               ? rc
               : connection_end(channel, rc, channel->in_flight > 1 ? ROUTE_LOST : ROUTE_UNSENT);
}

/* Set the outcome from the reply that has just arrived. */
static ftk_status
reply_check(struct client_channel *channel, kiln_reply_type type)
{
    const kiln_reply *reply = channel->reply;

    if (reply->type == KILN_REPLY_ERROR) {
        channel->outcome = route_classify(client_reply_span(reply), &(struct ftk_span){0});
        return FTK_FAIL(reply->status, "%s: %s", channel->address, reply->data);
    }
    channel->outcome = ROUTE_RESULT;
    if (type != KILN_REPLY_NULL && reply->type != type)
        return FTK_FAIL(FTK_INVALID, "%s has sent an unexpected reply", channel->address);
    return FTK_OK;
}

ftk_status
client_channel_receive(struct client_channel *channel, kiln_reply_type type)
{
    ftk_status rc;

    FTK_ASSERT(channel->in_flight > 0);
    if ((rc = client_channel_flush(channel)) != FTK_OK)
        return rc;
    if ((rc = drive(channel, true)) != FTK_OK)
        return connection_end(channel, rc, ROUTE_LOST);
    channel->in_flight--;
    return reply_check(channel, type);
}

ftk_status
client_channel_call(struct client_channel *channel, struct client_words words, kiln_reply_type type)
{
    FTK_ASSERT(channel->in_flight == 0);
    client_channel_add(channel, words);
    return client_channel_receive(channel, type);
}

ftk_status
client_node_ask(struct client_channel *channel, const char *address, struct client_words words,
                kiln_reply_type type)
{
    ftk_status rc = client_channel_aim(channel, address);

    if (rc == FTK_OK)
        rc = client_channel_call(channel, words, type);
    disconnect(channel, rc == FTK_OK && !channel->newcomer);
    return rc;
}

bool
client_channel_is_in_doubt(const struct client_channel *channel)
{
    return channel->outcome == ROUTE_LOST || channel->outcome == ROUTE_UNKNOWN ||
           client__reply_is(channel->reply, "CRASHED");
}

/* ---- a command that the exchange routes ---- */

/* One job on a plain line (client_internal.h), in an exchange of its own. */
struct routing {
    struct client_channel *channel;
    struct client_call call;
    struct client_exchange exchange;
    struct client_line line;
    struct client_job job;
    uint32_t member_count;
};

static void
routing_begin(struct routing *routing, const struct client_target *target)
{
    struct client_channel *channel = routing->channel;
    kiln_client *client = channel->client;
    struct client_job *job = &routing->job;

    routing->call =
        (struct client_call){client, .deadline_ms = client__now_ms() + channel->wait_ms};
    if (target->kind == CLIENT_TO_COPIES)
        (void)client__map_take(&routing->call, UINT64_MAX); /* the members serve without it */
    routing->exchange.call = &routing->call;
    routing->line.is_plain = true;
    routing->line.needs_leader = target->kind == CLIENT_TO_LEADER;
    job->command = CLIENT_CLUSTER;
    job->partition = target->kind == CLIENT_TO_COPIES ? target->partition : PARTITION_NONE;
    job->part.writes = target->only_once;
    job->line = &routing->line;
    job->message = ftk_buffer_span(&channel->output);
    job->deadline_ms = client__now_ms() + CLIENT_SILENCE_MS; /* so that there is one attempt */
    if (target->patience_ms > CLIENT_SILENCE_MS)
        job->deadline_ms = client__now_ms() + target->patience_ms;
    if (channel->deadline_ms != 0 && channel->deadline_ms < job->deadline_ms)
        job->deadline_ms = channel->deadline_ms;
    client__exchange_add(&routing->exchange, job);
    job->route.cursor = 0;
    if (channel->address[0] != 0)
        job->route.hint = channel->node;
    if (target->kind == CLIENT_TO_AIMED) {
        job->single_node = channel->node;
        route_group_update(&job->single, &job->single_node, 1);
    }
    ftk_mutex_lock(&client->mutex);
    routing->member_count = client->cluster.count;
    ftk_mutex_unlock(&client->mutex);
}

/* How long the node of an attempt may be silent. */
static uint64_t
silence_max_ms(const struct routing *routing, const struct client_connection *connection)
{
    const struct client_channel *channel = routing->channel;
    const struct route_state *route = &routing->job.route;
    const bool has_alternative = routing->member_count > 1 || route->failures > 0;
    /* It grows, so that a node that is only slow is reached in the end. */
    const uint64_t brief_ms = CLIENT_SILENCE_MS + (routing->line.active_ms - route->start_ms) / 4;

    if (connection->greetings == 0 && !connection->is_probe)
        return reply_ms(channel);
    if (connection->greetings == 0 || connection->reply_bytes > 0 || !has_alternative)
        return channel->wait_ms;
    return brief_ms < channel->wait_ms ? brief_ms : channel->wait_ms;
}

static void
attempt_watch(struct routing *routing)
{
    struct client_channel *channel = routing->channel;
    struct client_connection *connection = routing->job.connections[0];

    if (connection == NULL)
        return;
    if (client__now_ms() - routing->line.active_ms < silence_max_ms(routing, connection) &&
        !is_late(channel))
        return;
    channel->passed_over |= connection->greetings > 0;
    (void)FTK_FAIL(FTK_IO, "%s: timed out waiting for a reply", connection->address);
    client__attempt_fail(&routing->exchange, &routing->job, connection);
}

/* A wrong address must not take the whole patience.  A slow network gets wait_ms. */
static bool
is_unreachable(const struct routing *routing)
{
    const struct client_channel *channel = routing->channel;
    const struct route_state *route = &routing->job.route;

    if (channel->reached || route->failures < routing->member_count)
        return false;
    return !channel->passed_over || client__now_ms() >= route->start_ms + channel->wait_ms;
}

/* An attempt has failed.  May another follow? */
static bool
routing_continues(struct routing *routing)
{
    struct client_channel *channel = routing->channel;

    channel->reached |= routing->line.has_connected;
    channel->outcome = routing->line.failure;
    if (routing->job.rejections > 0 || is_unreachable(routing))
        return false;
    (void)FTK_FAIL(FTK_IO, "%s", routing->job.cause);
    return channel->continues == NULL || channel->continues(channel->context);
}

/* Returns once the job is done, or the channel has given it up. */
static ftk_status
routing_wait(struct routing *routing)
{
    const struct client_call *limit = routing->channel->call;
    const struct client_job *job = &routing->job;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && !job->done) {
        const uint32_t failures = job->route.failures;

        client__exchange_turn(&routing->exchange, true);
        attempt_watch(routing);
        if (job->done || (job->route.failures > failures && !routing_continues(routing)))
            break;
        if (limit != NULL)
            rc = client_call_check(limit);
    }
    return rc;
}

/* The job has ended without a node's outcome. */
static ftk_status
routing_fail(const struct routing *routing)
{
    struct client_channel *channel = routing->channel;
    const struct client_job *job = &routing->job;

    if (job->rejections > 0)
        return FTK_FAIL(FTK_INVALID, "%s", job->cause);
    if (job->route.failures == 0) {
        channel->outcome = ROUTE_UNSENT;
        return FTK_FAIL(FTK_IO, "timed out before a node could be asked");
    }
    channel->outcome = routing->line.failure;
    return FTK_FAIL(FTK_IO, "%s", job->cause);
}

/* The channel takes the connection that has the outcome, and the reply. */
static ftk_status
routing_take(struct routing *routing, kiln_reply_type type)
{
    struct client_channel *channel = routing->channel;

    channel->connection = routing->line.connection;
    channel->node = channel->connection->node;
    ftk_mutex_lock(&channel->client->mutex);
    memcpy(channel->address, channel->client->nodes[channel->node].address, NET_ADDRESS_MAX);
    ftk_mutex_unlock(&channel->client->mutex);
    client_channel_wait(channel, channel->reply_ms);
    channel->reply = routing->job.reply;
    routing->job.reply = NULL;
    return reply_check(channel, type);
}

ftk_status
client_channel_route(struct client_channel *channel, struct client_target target,
                     struct client_words words, kiln_reply_type type)
{
    struct routing routing = {.channel = channel};
    struct ftk_error cause;
    bool has_crashed;
    ftk_status rc;

    FTK_ASSERT(!target.only_once || target.kind == CLIENT_TO_LEADER);
    client_channel_close(channel);
    channel->passed_over = false;
    client_channel_add(channel, words);
    if ((rc = ftk_buffer_status(&channel->output)) != FTK_OK)
        return connection_end(channel, rc, ROUTE_ERROR);
    routing_begin(&routing, &target);
    rc = routing_wait(&routing);
    client__exchange_release(&routing.exchange);
    client__map_release(&routing.call);
    ftk_buffer_clear(&channel->output);
    channel->in_flight = 0;
    channel->reached |= routing.line.has_connected;
    channel->outcome = ROUTE_ERROR;
    if (routing.line.connection != NULL)
        rc = routing_take(&routing, type);
    else if (rc == FTK_OK)
        rc = routing_fail(&routing);
    has_crashed = client__reply_is(channel->reply, "CRASHED");
    client__job_release(&routing.job);
    if (rc != FTK_OK || !target.reserves)
        disconnect(channel, rc == FTK_OK);
    if (!target.only_once || !(routing.job.route.in_doubt || has_crashed))
        return rc;
    channel->outcome = ROUTE_ERROR;
    ftk_error_copy(&cause, rc);
    return FTK_FAIL(FTK_IN_DOUBT, "%.190s; the request may have run, so check before you repeat it",
                    cause.text);
}

ftk_status
client_leader_ask(struct client_channel *channel, struct client_words words, kiln_reply_type type,
                  bool repeatable, uint64_t patience_ms)
{
    const struct client_target leader = {CLIENT_TO_LEADER, patience_ms, .only_once = !repeatable};

    return client_channel_route(channel, leader, words, type);
}
