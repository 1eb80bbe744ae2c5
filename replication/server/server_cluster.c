/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_cluster.c -- the cluster as a client of Redis Cluster sees it: a
 * group's leader is the master of its slots, and the other members are replicas.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/server_internal.h"

struct endpoint
server__endpoint(const char *address)
{
    struct endpoint endpoint = {"", 0};
    const char *colon = strrchr(address, ':');
    int size = colon != NULL ? (int)(colon - address) : 0;
    int bracket = size >= 2 && address[0] == '[' && address[size - 1] == ']';

    snprintf(endpoint.host, sizeof(endpoint.host), "%.*s", size - 2 * bracket, address + bracket);
    if (colon != NULL)
        endpoint.port = (int)strtol(colon + 1, NULL, 10);
    return endpoint;
}

void
server__hex(const uint8_t bytes[MEMBERS_UUID_BYTES], char text[SERVER_ID_CHARACTERS + 1])
{
    for (size_t i = 0; i < MEMBERS_UUID_BYTES; i++)
        snprintf(text + 2 * i, 3, "%02x", bytes[i]);
}

/* Redis names a node by 40 hex digits: here those of its uuid, filled up with zeros. */
static const char *
node_name(const uint8_t uuid[MEMBERS_UUID_BYTES], char text[SERVER_ID_CHARACTERS + 1])
{
    server__hex(uuid, text);
    memset(text + (size_t)2 * MEMBERS_UUID_BYTES, '0',
           SERVER_ID_CHARACTERS - 2 * MEMBERS_UUID_BYTES);
    text[SERVER_ID_CHARACTERS] = 0;
    return text;
}

const char *
server__role_name(enum node_role role)
{
    return role == NODE_LEADER ? "leader" : role == NODE_CANDIDATE ? "candidate" : "follower";
}

bool
server__leads_any(const struct server *server)
{
    for (uint32_t group = 1; group <= server->groups; group++)
        if (server->id != 0 && node_leader(server->options.node, group) == server->id)
            return true;
    return false;
}

const struct member *
server__group(const struct server *server, uint32_t group, struct node_group_status *status_out)
{
    node_group_status(server->options.node, group, status_out);
    if (status_out->leader == 0 || node_failure(server->options.node) != NULL)
        return NULL;
    return members_find(status_out->members, status_out->leader);
}

static bool
is_reachable(const struct server *server, const struct node_group_status *status, uint32_t n)
{
    return status->members->at[n].id == server->id || status->progress[n].connected;
}

/* A node of a large cluster knows nothing about the members to which it needs no link. */
static bool
seems_alive(const struct server *server, const struct node_group_status *status, uint32_t n)
{
    return is_reachable(server, status, n) || status->progress[n].unneeded;
}

static uint64_t
offset_of(const struct server *server, const struct node_group_status *status, uint32_t n)
{
    return status->members->at[n].id == server->id ? status->durable : status->progress[n].match;
}

/* As server__group, but while no leader is known a member stands in for it.  Libraries replace all
 * that they know of the cluster by this answer, and some never recover from one without a master.
 * Here they get CLUSTERDOWN, and then MOVED. */
static const struct member *
master_of(const struct server *server, uint32_t group, struct node_group_status *status_out)
{
    const struct member *leader = server__group(server, group, status_out);

    if (leader == NULL && (leader = members_find(status_out->members, server->id)) != NULL)
        status_out->leader = server->id;
    return leader;
}

/* ---- CLUSTER SLOTS and SHARDS ---- */

static void
slots_node(struct resp_out out, const struct member *member)
{
    struct endpoint endpoint = server__endpoint(member->client_address);
    char name[SERVER_ID_CHARACTERS + 1];

    resp_array(out, 4);
    resp_text(out, endpoint.host);
    resp_integer(out, endpoint.port);
    resp_text(out, node_name(member->uuid, name));
    resp_map(out, 0);
}

/* Clients send reads to the replicas that are named here, so only those that can answer are. */
static bool
is_offered(const struct server *server, const struct node_group_status *status, uint32_t n)
{
    const struct member *member = &status->members->at[n];

    return member->id != status->leader && (member->voter || member->caught_up) &&
           is_reachable(server, status, n);
}

void
server__cluster_slots(struct command *command)
{
    const struct server *server = command->server;
    struct node_group_status status;
    uint32_t led = 0;

    for (uint32_t group = 1; group <= server->groups; group++)
        led += master_of(server, group, &status) != NULL;
    resp_array(command->out, led);
    for (uint32_t group = 1; group <= server->groups; group++) {
        const struct member *leader = master_of(server, group, &status);
        uint32_t replicas = 0;

        if (leader == NULL)
            continue;
        for (uint32_t n = 0; n < status.members->count; n++)
            replicas += is_offered(server, &status, n);
        resp_array(command->out, 3 + replicas);
        resp_integer(command->out, status.slot_first);
        resp_integer(command->out, status.slot_last);
        slots_node(command->out, leader);
        for (uint32_t n = 0; n < status.members->count; n++)
            if (is_offered(server, &status, n))
                slots_node(command->out, &status.members->at[n]);
    }
}

static void
shards_node(struct command *command, const struct node_group_status *status, uint32_t n)
{
    const struct member *member = &status->members->at[n];
    struct endpoint endpoint = server__endpoint(member->client_address);
    struct resp_out out = command->out;
    char name[SERVER_ID_CHARACTERS + 1];

    resp_map(out, 7);
    resp_text(out, "id");
    resp_text(out, node_name(member->uuid, name));
    resp_text(out, "port");
    resp_integer(out, endpoint.port);
    resp_text(out, "ip");
    resp_text(out, endpoint.host);
    resp_text(out, "endpoint");
    resp_text(out, endpoint.host);
    resp_text(out, "role");
    resp_text(out, member->id == status->leader ? "master" : "replica");
    resp_text(out, "replication-offset");
    resp_integer(out, (int64_t)offset_of(command->server, status, n));
    resp_text(out, "health");
    if (!seems_alive(command->server, status, n))
        resp_text(out, "fail");
    else
        resp_text(out, member->voter || member->caught_up ? "online" : "loading");
}

void
server__cluster_shards(struct command *command)
{
    uint32_t groups = command->server->id != 0 ? command->server->groups : 0;

    resp_array(command->out, groups);
    for (uint32_t group = 1; group <= groups; group++) {
        struct node_group_status status;

        master_of(command->server, group, &status);
        resp_map(command->out, 2);
        resp_text(command->out, "slots");
        resp_array(command->out, 2);
        resp_integer(command->out, status.slot_first);
        resp_integer(command->out, status.slot_last);
        resp_text(command->out, "nodes");
        resp_array(command->out, status.members->count);
        for (uint32_t n = 0; n < status.members->count; n++) /* the master comes first */
            if (status.members->at[n].id == status.leader)
                shards_node(command, &status, n);
        for (uint32_t n = 0; n < status.members->count; n++)
            if (status.members->at[n].id != status.leader)
                shards_node(command, &status, n);
    }
}

/* ---- CLUSTER NODES ---- */

static bool
leads_some(const struct server *server, uint32_t id)
{
    struct node_group_status status;

    for (uint32_t group = 1; group <= server->groups; group++)
        if (master_of(server, group, &status) != NULL && status.leader == id)
            return true;
    return false;
}

/* Without the end of the line.  A node that is no member is a master without slots. */
static void
nodes_line(const struct server *server, const struct member *member, bool reachable,
           struct ftk_buffer *text)
{
    struct node_group_status status;
    const struct member *leader = master_of(server, 1, &status);
    bool master = leader == NULL || leads_some(server, member->id);
    struct endpoint endpoint = server__endpoint(member->client_address);
    char name[SERVER_ID_CHARACTERS + 1], leader_name[SERVER_ID_CHARACTERS + 1];

    ftk_buffer_printf(
        text, "%s %s:%d@%d %s%s%s %s 0 0 %" PRIu64 " %s", node_name(member->uuid, name),
        endpoint.host, endpoint.port, server__endpoint(member->peer_address).port,
        member->id == server->id ? "myself," : "", master ? "master" : "slave",
        reachable ? "" : ",fail?", master ? "-" : node_name(leader->uuid, leader_name), status.term,
        reachable ? "connected" : "disconnected");
    for (uint32_t group = 1; group <= server->groups; group++)
        if (master_of(server, group, &status) != NULL && status.leader == member->id)
            ftk_buffer_printf(text, " %u-%u", status.slot_first, status.slot_last);
}

void
server__cluster_nodes(struct command *command)
{
    const struct server *server = command->server;
    struct node_group_status status;
    struct ftk_buffer text = {0};

    master_of(server, 1, &status);
    for (uint32_t n = 0; n < status.members->count; n++) {
        nodes_line(server, &status.members->at[n], seems_alive(server, &status, n), &text);
        ftk_buffer_u8(&text, '\n');
    }
    if (members_find(status.members, server->id) == NULL) {
        struct member self = {.id = server->id};
        struct node_status node;

        node_status(server->options.node, &node);
        memcpy(self.uuid, node.uuid, sizeof(self.uuid));
        snprintf(self.peer_address, sizeof(self.peer_address), "%s", node.peer_address);
        snprintf(self.client_address, sizeof(self.client_address), "%s", node.client_address);
        nodes_line(server, &self, true, &text);
        ftk_buffer_u8(&text, '\n');
    }
    server__text(command, &text, true);
}

void
server__cluster_replicas(struct command *command)
{
    const struct server *server = command->server;
    struct ftk_span asked = command->arguments[2].bytes;
    struct node_group_status status;
    const struct member *leader = master_of(server, 1, &status), *found = NULL;
    char name[SERVER_ID_CHARACTERS + 1];
    uint32_t replicas = 0;

    for (uint32_t n = 0; n < status.members->count; n++) {
        if (server__is(asked, node_name(status.members->at[n].uuid, name)))
            found = &status.members->at[n];
        replicas += !leads_some(server, status.members->at[n].id);
    }
    if (found == NULL) {
        resp_error(command->out, "ERR Unknown node %.*s", SERVER_QUOTE(asked));
        return;
    }
    if (leader != NULL && !leads_some(server, found->id)) {
        resp_error(command->out, "ERR The specified node is not a master");
        return;
    }
    resp_array(command->out, found == leader ? replicas : 0);
    for (uint32_t n = 0; n < status.members->count && found == leader; n++) {
        struct ftk_buffer text = {0};

        if (leads_some(server, status.members->at[n].id))
            continue;
        nodes_line(server, &status.members->at[n], seems_alive(server, &status, n), &text);
        server__text(command, &text, false);
    }
}

/* ---- the other subcommands ---- */

void
server__cluster_info(struct command *command)
{
    const struct server *server = command->server;
    struct node_group_status status;
    struct ftk_buffer text = {0};
    uint32_t assigned = server->id != 0 ? REQUEST_SLOTS : 0, served = 0, masters = 0;

    for (uint32_t group = 1; group <= server->groups; group++)
        if (server__group(server, group, &status) != NULL)
            served += status.slot_last - status.slot_first + 1;
    server__group(server, 1, &status);
    for (uint32_t n = 0; n < status.members->count; n++)
        masters += leads_some(server, status.members->at[n].id);
    ftk_buffer_printf(&text,
                      "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n"
                      "cluster_slots_pfail:0\r\ncluster_slots_fail:%u\r\ncluster_known_nodes:%u\r\n"
                      "cluster_size:%u\r\ncluster_current_epoch:%" PRIu64 "\r\n"
                      "cluster_my_epoch:%" PRIu64 "\r\n",
                      served == REQUEST_SLOTS ? "ok" : "fail", assigned, served, assigned - served,
                      status.members->count > 0 ? status.members->count : 1, masters, status.term,
                      status.term);
    server__text(command, &text, true);
}

void
server__cluster_myid(struct command *command)
{
    struct node_status status;
    char name[SERVER_ID_CHARACTERS + 1];

    node_status(command->server->options.node, &status);
    resp_text(command->out, node_name(status.uuid, name));
}

void
server__cluster_keyslot(struct command *command)
{
    resp_integer(command->out, request_slot(command->arguments[2].bytes));
}

static void
ask_about_slot(struct command *command, uint32_t slot)
{
    struct route route = {node_group_of_slot(command->server->options.node, slot), slot, false};
    struct call *call = server__call(command, CALL_READ, route);

    if (call != NULL) {
        call->whole_shard = true;
        request_add(&call->bytes, command->arguments, command->count);
    }
}

void
server__cluster_countkeysinslot(struct command *command)
{
    int64_t slot;

    if (!server__integer(command, 2, &slot))
        return;
    if (slot < 0 || slot >= REQUEST_SLOTS)
        resp_error(command->out, "ERR Invalid slot");
    else
        ask_about_slot(command, (uint32_t)slot);
}

void
server__cluster_getkeysinslot(struct command *command)
{
    int64_t slot, count;

    if (!server__integer(command, 2, &slot) || !server__integer(command, 3, &count))
        return;
    if (slot < 0 || slot >= REQUEST_SLOTS || count < 0)
        resp_error(command->out, "ERR Invalid slot or number of keys");
    else
        ask_about_slot(command, (uint32_t)slot);
}

/* ---- ROLE and WAIT ---- */

void
server__role(struct command *command)
{
    struct node_group_status status;
    const struct member *leader = server__group(command->server, 1, &status);
    struct endpoint endpoint = server__endpoint(leader != NULL ? leader->client_address : "?:0");
    struct resp_out out = command->out;
    char number[24];

    if (leader == NULL || leader->id != command->server->id) {
        resp_array(out, 5);
        resp_text(out, "slave");
        resp_text(out, endpoint.host);
        resp_integer(out, endpoint.port);
        resp_text(out, leader == NULL ? "connect" : status.fetching ? "sync" : "connected");
        resp_integer(out, (int64_t)status.durable);
        return;
    }
    resp_array(out, 3);
    resp_text(out, "master");
    resp_integer(out, (int64_t)status.last);
    resp_array(out, server__followers(&status, 0));
    for (uint32_t n = 0; n < status.members->count; n++) {
        if (status.members->at[n].id == status.leader || !status.progress[n].connected)
            continue;
        endpoint = server__endpoint(status.members->at[n].client_address);
        resp_array(out, 3);
        resp_text(out, endpoint.host);
        snprintf(number, sizeof(number), "%d", endpoint.port);
        resp_text(out, number);
        snprintf(number, sizeof(number), "%" PRIu64, status.progress[n].match);
        resp_text(out, number);
    }
}

uint32_t
server__followers(const struct node_group_status *status, uint64_t index)
{
    uint32_t count = 0;

    for (uint32_t n = 0; n < status->members->count; n++)
        count += status->members->at[n].id != status->leader && status->progress[n].connected &&
                 status->progress[n].match >= index;
    return count;
}

/* The followers that have all of the session's writes on their disks, in the group with fewest. */
static int64_t
acknowledged(const struct session *session)
{
    const struct server *server = session->server;
    uint32_t fewest = UINT32_MAX;

    for (uint32_t group = 1; group <= server->groups; group++) {
        struct node_group_status status;
        uint64_t written = session->groups[group - 1].written;
        bool leads = server__group(server, group, &status) != NULL && status.leader == server->id;
        uint32_t count = leads ? server__followers(&status, written) : 0;

        if ((leads || written > 0) && count < fewest)
            fewest = count;
    }
    return fewest < UINT32_MAX ? fewest : 0;
}

/* It is run again and again until it ends: with enough replicas, with its time, with the node's
 * lead, or when the client has said that it sends no more, for it may be gone. */
void
server__wait(struct command *command)
{
    struct session *session = command->session;
    uint64_t now_ms = command->server->now_ms;
    bool leads = server__leads_any(command->server);
    int64_t wanted, timeout_ms, count;

    if (!leads && !session->waiting) {
        resp_error(command->out,
                   "ERR WAIT cannot be used with replica instances. Please also note "
                   "that since Redis 4.0 if a replica is configured to be writable (which is not "
                   "the default) writes to replicas are just local and are not propagated.");
        return;
    }
    if (!server__integer(command, 1, &wanted))
        return;
    if (!resp_number(command->arguments[2].bytes, &timeout_ms) || timeout_ms < 0) {
        resp_error(command->out, "ERR timeout is %s",
                   timeout_ms < 0 ? "negative" : "not an integer or out of range");
        return;
    }
    if (!session->waiting)
        session->wait_ms = now_ms;
    count = acknowledged(session);
    command->again = session->waiting =
        count < wanted && leads && !command->in_transaction && !session->input_ended &&
        (timeout_ms == 0 || now_ms - session->wait_ms < (uint64_t)timeout_ms);
    if (!command->again)
        resp_integer(command->out, count);
}
