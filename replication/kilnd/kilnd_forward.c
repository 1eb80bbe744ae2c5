/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/kilnd/kilnd_forward.c -- relays connections to the leader.
 *
 * A *relay* is a client's socket and a socket to the leader.  The net's callbacks must not call the
 * net, so they only buffer what arrives and mark the relay as ready for the next turn.  A socket is
 * not read while the opposite one has a backlog.
 */
#include "replication/kilnd/kilnd_forward.h"

#include <string.h>

#include "ftk/mem.h"

enum {
    BACKLOG_BYTES = 64 << 10,
    LEADER_WAIT_MS = 5000, /* a new connection waits this long for an election */
    RETRY_MS = 20,
};

struct side {
    struct relay *relay;
    struct kilnd_socket *socket; /* NULL: the leader is not dialed yet */
    struct ftk_buffer input;
    bool paused, ended;
};

struct relay {
    struct kilnd_forward *forward;
    struct relay *previous, *next; /* of all relays */
    struct relay *next_ready;
    bool ready, refused;
    struct side client, leader;
    uint32_t leader_id; /* that was dialed */
    uint64_t wait_end_ms;
};

struct kilnd_forward {
    struct host *host;
    struct kilnd_service clients, leaders;
    struct relay *all, *ready;
    uint32_t count, count_max;
    uint32_t leader_id; /* as of the last turn; 0: none */
};

static void
relay_mark(struct relay *relay)
{
    if (relay->ready)
        return;
    relay->ready = true;
    relay->next_ready = relay->forward->ready;
    relay->forward->ready = relay;
}

static void *
client_accept(void *context, struct kilnd_socket *socket, const char *address)
{
    struct kilnd_forward *forward = context;
    struct relay *relay = NULL;

    (void)address;
    if (FTK_NEW(&relay) != FTK_OK)
        return NULL;
    relay->forward = forward;
    relay->client = (struct side){.relay = relay, .socket = socket};
    relay->leader.relay = relay;
    relay->refused = ++forward->count > forward->count_max;
    relay->next = forward->all;
    if (relay->next != NULL)
        relay->next->previous = relay;
    forward->all = relay;
    relay_mark(relay);
    return &relay->client;
}

static void
side_receive(void *owner, struct ftk_span bytes)
{
    struct side *side = owner;

    ftk_buffer_add(&side->input, bytes.bytes, bytes.size);
    relay_mark(side->relay);
}

static void
side_drained(void *owner)
{
    relay_mark(((struct side *)owner)->relay);
}

static void
side_ended(void *owner, bool failed, const char *reason)
{
    struct side *side = owner;

    (void)failed;
    (void)reason;
    side->ended = true;
    relay_mark(side->relay);
}

/* The relay must not be in the ready list.  What its sockets have queued is still sent. */
static void
relay_close(struct relay *relay)
{
    struct kilnd_forward *forward = relay->forward;

    kilnd_socket_close(relay->client.socket, true);
    if (relay->leader.socket != NULL)
        kilnd_socket_close(relay->leader.socket, relay->client.ended);
    *(relay->previous != NULL ? &relay->previous->next : &forward->all) = relay->next;
    if (relay->next != NULL)
        relay->next->previous = relay->previous;
    forward->count--;
    ftk_buffer_release(&relay->client.input);
    ftk_buffer_release(&relay->leader.input);
    ftk_free(relay);
}

static void
relay_refuse(struct relay *relay, const char *error)
{
    kilnd_socket_send(relay->client.socket,
                      (struct ftk_span){(const uint8_t *)error, strlen(error)});
    relay_close(relay);
}

static void
relay_dial(struct relay *relay)
{
    struct kilnd_forward *forward = relay->forward;
    struct node_group_status status;
    const struct member *leader;

    node_group_status(forward->host->node, 1, &status);
    leader = members_find(status.members, forward->leader_id);
    if (leader == NULL)
        return;
    relay->leader_id = leader->id;
    relay->leader.socket = kilnd_net_dial(forward->host->net, leader->client_address,
                                          &forward->leaders, &relay->leader);
}

static void
side_pass(struct side *from, const struct side *to)
{
    bool pause = to->socket == NULL;

    if (to->socket != NULL && !from->input.failed) {
        if (from->input.size > 0)
            kilnd_socket_send(to->socket, ftk_buffer_span(&from->input));
        ftk_buffer_release(&from->input);
        pause = kilnd_socket_queued(to->socket) >= BACKLOG_BYTES;
    }
    from->ended |= from->input.failed;
    if (from->socket != NULL && !from->ended && pause != from->paused) {
        from->paused = pause;
        kilnd_socket_pause(from->socket, pause);
    }
}

static void
relay_turn(struct relay *relay, uint64_t now_ms)
{
    uint32_t leader_id = relay->forward->leader_id;

    if (relay->refused) {
        relay_refuse(relay, "-ERR max number of clients reached\r\n");
        return;
    }
    if (relay->wait_end_ms == 0)
        relay->wait_end_ms = now_ms + LEADER_WAIT_MS;
    if (relay->leader.socket == NULL)
        relay_dial(relay);
    side_pass(&relay->leader, &relay->client);
    side_pass(&relay->client, &relay->leader);
    if (relay->client.ended || relay->leader.ended ||
        (relay->leader.socket != NULL && leader_id != 0 && leader_id != relay->leader_id))
        relay_close(relay);
    else if (relay->leader.socket == NULL && now_ms >= relay->wait_end_ms)
        relay_refuse(relay, "-CLUSTERDOWN The cluster is down\r\n");
    else if (relay->leader.socket == NULL)
        relay_mark(relay);
}

uint64_t
kilnd_forward_turn(struct kilnd_forward *forward, uint64_t now_ms)
{
    uint32_t leader_id = node_leader(forward->host->node, 1);
    struct relay *next;

    if (leader_id != forward->leader_id) {
        forward->leader_id = leader_id;
        for (struct relay *relay = forward->all; relay != NULL; relay = relay->next)
            relay_mark(relay);
    }
    next = forward->ready;
    forward->ready = NULL;
    while (next != NULL) {
        struct relay *relay = next;

        next = relay->next_ready;
        relay->ready = false;
        relay_turn(relay, now_ms);
    }
    return forward->ready != NULL ? now_ms + RETRY_MS : UINT64_MAX;
}

ftk_status
kilnd_forward_open(struct host *host, const char *address, const struct kilnd_service *like,
                   uint32_t clients_max, bool *exposed_out, struct kilnd_forward **forward_out)
{
    struct kilnd_forward *forward;
    ftk_status rc;

    FTK_TRY(FTK_NEW(forward_out));
    forward = *forward_out;
    forward->host = host;
    forward->count_max = clients_max;
    forward->leaders = (struct kilnd_service){.receive = side_receive,
                                              .drained = side_drained,
                                              .ended = side_ended,
                                              .tls = like->tls,
                                              .tls_accepts = like->tls_accepts,
                                              .tls_required = like->tls_required};
    forward->clients = forward->leaders;
    forward->clients.context = forward;
    forward->clients.accept = client_accept;
    forward->clients.clients = true;
    rc = kilnd_net_listen(host->net, address, &forward->clients, exposed_out);
out:
    return rc;
}

void
kilnd_forward_stop(struct kilnd_forward *forward)
{
    struct relay *next = forward != NULL ? forward->all : NULL;

    while (next != NULL) {
        struct relay *relay = next;

        next = relay->next;
        relay_close(relay);
    }
}

void
kilnd_forward_free(struct kilnd_forward *forward)
{
    ftk_free(forward);
}
