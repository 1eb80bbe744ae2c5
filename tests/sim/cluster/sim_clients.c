/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_clients.c -- clients, and the histories of what they were told.
 *
 * A client stands beside each node and reaches it across any partition, as the users of a deposed
 * leader do.  It has one request under way.  An operation begins when a node first takes it and
 * ends when one answers it, so that its interval is as narrow, and the check as sharp, as can be.
 */
#include <inttypes.h>
#include <string.h>

#include "tests/sim/cluster/simulator.h"

#define TRIES_MAX 40

struct client {
    struct node_request request; /* first, so that `done` finds the client */
    struct sim *sim;
    struct sim_ask ask;
    enum node_request_kind kind;
    struct ftk_buffer bytes, reply;
    struct sim_host *host; /* which has its request; or NULL */
    struct sim_host *only; /* of a script */
    uint32_t targets[SIM_GROUPS + 1];
    uint64_t tokens[SIM_GROUPS + 1];
    uint64_t sequence, index;
    uint64_t began, floor; /* floor: what anybody had been told by then is not above this index */
    uint32_t tries, pieces_sent;
    bool busy, scripted, answered;
    bool doubt; /* an earlier try may have taken effect */
    int64_t results[SIM_COMMANDS];
};

struct sim_clients {
    struct client at[SIM_CLIENTS];
    bool running;
    uint64_t clock, values, stages;
    uint64_t told[SIM_GROUPS + 1];
    struct ftk_buffer histories[SIM_GROUPS + 1][SIM_KEYS];
};

static void on_try(struct sim *sim, void *subject, uint64_t tag);
static void on_idle(struct sim *sim, void *subject, uint64_t tag);

static void
record(struct client *client)
{
    static const enum linearizable_kind kinds[] = {[SIM_GET] = LINEARIZABLE_READ,
                                                   [SIM_SET] = LINEARIZABLE_WRITE,
                                                   [SIM_DEL] = LINEARIZABLE_DELETE,
                                                   [SIM_INCR] = LINEARIZABLE_INCREMENT,
                                                   [SIM_SET_NX] = LINEARIZABLE_SWAP};
    struct sim_clients *clients = client->sim->clients;
    uint64_t end = client->answered ? ++clients->clock : LINEARIZABLE_UNKNOWN;

    for (uint32_t i = 0; i < client->ask.count; i++) {
        const struct sim_command *command = &client->ask.commands[i];
        struct linearizable_op op = {
            kinds[command->verb], client->ask.client,  client->began,     end,
            command->value,       LINEARIZABLE_ABSENT, client->results[i]};

        if (command->key != SIM_KEY_EXPIRING)
            ftk_buffer_add(&clients->histories[client->ask.group][command->key], &op, sizeof(op));
    }
}

static void
finish(struct client *client, bool answered)
{
    struct sim *sim = client->sim;

    client->answered = answered;
    client->busy = false;
    if (client->kind != NODE_READ_LOCAL && (answered || client->doubt))
        record(client);
    if (!client->scripted)
        sim_after(sim, sim_chance(sim, 2) ? 1 : 1 + sim_below(sim, 4 * sim->plan.think), on_idle,
                  client, client->sequence);
}

static void
try_again(struct client *client)
{
    struct sim *sim = client->sim;

    client->pieces_sent = 0;
    if (++client->tries >= TRIES_MAX || client->only != NULL ||
        (client->doubt && (client->ask.sequence == 0 || (!sim->calm && sim_chance(sim, 30)))))
        finish(client, false);
    else
        sim_after(sim, sim_spread(&sim->random, 100, client->tries * 20 * SIM_MS), on_try, client,
                  0);
}

static bool
sends_pieces(const struct client *client)
{
    return client->pieces_sent < client->ask.pieces;
}

static void
take_answer(struct client *client)
{
    struct sim *sim = client->sim;
    const struct sim_ask *ask = &client->ask;
    uint64_t least = client->kind == NODE_READ_LOCAL ? client->request.index_min : client->floor;
    struct ftk_span reply = ftk_buffer_span(&client->reply);

    sim_mix(sim, sim_hash(reply));
    if (!sim_ask_decode(ask, reply, client->results))
        sim_fail(sim, "client %u gets the reply '%.*s'", ask->client,
                 (int)(reply.size < 200 ? reply.size : 200), (const char *)reply.bytes);
    if (client->index < least + (client->kind == NODE_WRITE))
        sim_fail(sim,
                 "client %u is answered at index %" PRIu64 " of group %u, after %" PRIu64
                 " was told",
                 ask->client, client->index, ask->group, least);
    if (client->kind == NODE_WRITE)
        sim_model_check_write(sim, ftk_buffer_span(&client->bytes), client->index, client->results);
    else
        sim_model_check_read(sim, ask, client->index, client->results);
    client->tokens[ask->group] = client->index;
    if (sim->clients->told[ask->group] < client->index)
        sim->clients->told[ask->group] = client->index;
    if (client->results[0] == SIM_REFUSED) {
        try_again(client);
        return;
    }
    sim->counters[client->kind == NODE_WRITE  ? SIM_WRITES
                  : client->kind == NODE_READ ? SIM_READS
                                              : SIM_LOCAL_READS]++;
    sim->counters[SIM_STAGED] += ask->pieces > 0;
    finish(client, true);
}

static void
take_refusal(struct client *client, enum node_outcome outcome)
{
    machine_reply_release(&client->request.reply);
    if (client->kind == NODE_WRITE && outcome == NODE_UNKNOWN) {
        client->sim->counters[SIM_UNKNOWN]++;
        client->doubt |= !sends_pieces(client);
    } else if (client->kind == NODE_WRITE) {
        sim_model_withdraw(client->sim, ftk_buffer_span(&client->bytes));
    }
    try_again(client);
}

static void
on_done(struct node_request *request)
{
    struct client *client = (struct client *)request;
    struct sim *sim = client->sim;
    struct sim_host *host = client->host;

    FTK_ASSERT(host != NULL);
    client->host = NULL;
    SIM_TRACE(sim, host, "answers client %u: outcome %d, index %" PRIu64, client->ask.client,
              (int)request->outcome, request->index);
    if (request->outcome != NODE_DONE) {
        uint32_t id = node_leader(host->node, request->group);
        struct sim_host *leader = id != 0 ? sim_host_of(sim, id) : NULL;

        if (request->outcome == NODE_FAILED && !host->bad_disk && !host->full &&
            host->short_until == 0)
            sim_fail(sim, "a read fails on the sound disk of h%u", host->number);
        client->targets[request->group] = leader != NULL ? leader->number : SIM_HOSTS;
        take_refusal(client, request->outcome);
        return;
    }
    if (request->kind != NODE_READ_MORE)
        client->index = request->index;
    ftk_buffer_add(&client->reply, request->reply.bytes.bytes, request->reply.bytes.size);
    if (request->reply.rest != NULL) {
        request->kind = NODE_READ_MORE;
        if (node_submit(host->node, request))
            client->host = host;
        else
            take_refusal(client, NODE_UNKNOWN);
        return;
    }
    machine_reply_release(&request->reply);
    if (!sends_pieces(client)) {
        take_answer(client);
        return;
    }
    client->pieces_sent++;
    sim_after(sim, 1, on_try, client, 0);
}

static bool
is_open(const struct sim_host *host)
{
    return sim_host_runs(host) && !host->lost;
}

/* Any node that takes itself for the leader, rightly or not; or NULL. */
static struct sim_host *
some_leader(struct sim *sim, uint32_t group)
{
    struct sim_host *leader = NULL;
    uint32_t seen = 0;

    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        if (sim_host_runs(host) && host->id != 0 && node_leader(host->node, group) == host->id &&
            sim_chance(sim, ++seen))
            leader = host;
    return leader;
}

static struct sim_host *
choose_host(struct client *client)
{
    struct sim *sim = client->sim;
    uint32_t *target = &client->targets[client->ask.group], number = sim_below(sim, SIM_HOSTS);
    struct sim_host *host = client->only;

    if (host == NULL && client->kind != NODE_READ_LOCAL && sim_chance(sim, 2))
        host = some_leader(sim, client->ask.group);
    if (host != NULL)
        return host;
    if (client->kind != NODE_READ_LOCAL && *target < SIM_HOSTS && !sim_chance(sim, 8) &&
        is_open(&sim->hosts[*target]))
        return &sim->hosts[*target];
    for (uint32_t i = 0; i < SIM_HOSTS && !is_open(&sim->hosts[number]); i++)
        number = (number + 1) % SIM_HOSTS;
    if (client->kind != NODE_READ_LOCAL)
        *target = number;
    return &sim->hosts[number];
}

static void
on_try(struct sim *sim, void *subject, uint64_t tag)
{
    struct client *client = subject;
    struct sim_host *host = choose_host(client);
    struct sim_ask ask = client->ask;
    struct node_request *request = &client->request;

    (void)tag;
    if (ask.pieces > 0 && client->pieces_sent == 0)
        ask.stage = client->ask.stage = ++sim->clients->stages;
    if (sends_pieces(client)) {
        ask.count = 0;
        ask.piece = client->pieces_sent;
    }
    ftk_buffer_clear(&client->bytes);
    ftk_buffer_clear(&client->reply);
    sim_ask_encode(sim, &ask, &client->bytes);
    *request = (struct node_request){.kind = client->kind, .group = ask.group, .done = on_done};
    request->bytes = ftk_buffer_span(&client->bytes);
    if (client->kind == NODE_READ_LOCAL) {
        request->index_min = sim_chance(sim, 4) ? 0 : client->tokens[ask.group];
        request->stale_ms_max = sim_chance(sim, 4) ? 1 + sim_below(sim, 500) : 0;
    }
    if (!sim_host_runs(host) || !node_submit(host->node, request)) {
        try_again(client);
        return;
    }
    SIM_TRACE(sim, host, "is asked by client %u: kind %d, group %u, verb %d, key %u", ask.client,
              (int)client->kind, ask.group, (int)ask.commands[0].verb, ask.commands[0].key);
    client->host = host;
    client->floor = sim->clients->told[ask.group];
    if (!client->doubt)
        client->began = ++sim->clients->clock;
    if (client->kind == NODE_WRITE)
        sim_model_offer(sim, &ask, request->bytes);
    sim_host_wake(host);
}

/* Each value is written once, and no row of increments leads from one to another. */
static struct sim_command
draw_command(struct sim *sim, uint32_t key, bool reads)
{
    static const enum sim_verb verbs[] = {SIM_SET,  SIM_SET, SIM_INCR,  SIM_INCR,
                                          SIM_INCR, SIM_DEL, SIM_SET_NX};
    struct sim_command command = {SIM_GET, key, 1, 0};

    if (!reads)
        command.verb = key == SIM_KEY_LARGE ? SIM_SET
                       : key == 0           ? SIM_INCR
                                            : verbs[sim_below(sim, 7)];
    if (command.verb == SIM_SET || command.verb == SIM_SET_NX) {
        command.value = (int64_t)(++sim->clients->values * 1000000 + sim_below(sim, 1000));
        if (key == SIM_KEY_EXPIRING)
            command.ttl_ms = (uint32_t)sim_spread(&sim->random, 1, 2000);
    }
    return command;
}

static void
begin(struct client *client, bool identified)
{
    struct sim_ask *ask = &client->ask;

    client->sequence++;
    ask->client = (uint32_t)(client - client->sim->clients->at);
    ask->sequence = client->kind == NODE_WRITE && identified ? client->sequence : 0;
    if (client->kind == NODE_WRITE && ask->commands[0].key == SIM_KEY_LARGE)
        ask->pieces = sim_large_pieces(ask->commands[0].value);
    client->busy = true;
    client->doubt = client->answered = false;
    client->tries = client->pieces_sent = 0;
    on_try(client->sim, client, 0);
}

static void
on_idle(struct sim *sim, void *subject, uint64_t sequence)
{
    struct client *client = subject;
    uint32_t draw = sim_below(sim, 10), key = sim_below(sim, SIM_KEY_LARGE);
    struct sim_ask *ask = &client->ask;

    if (!sim->clients->running || client->busy || client->sequence != sequence)
        return;
    client->kind = draw < 5 ? NODE_WRITE : draw < 9 ? NODE_READ : NODE_READ_LOCAL;
    client->scripted = false;
    client->only = NULL;
    *ask = (struct sim_ask){.group = 1 + sim_below(sim, sim->plan.node.groups), .count = 1};
    if (sim_chance(sim, sim->plan.large)) {
        ask->commands[0] = draw_command(sim, SIM_KEY_LARGE, client->kind != NODE_WRITE);
    } else {
        if (sim_chance(sim, 5))
            ask->count = 2 + sim_below(sim, 2);
        for (uint32_t i = 0; i < ask->count; i++)
            ask->commands[i] = draw_command(sim, (key + i) % SIM_KEY_LARGE,
                                            client->kind != NODE_WRITE || (i > 0 && draw < 2));
    }
    begin(client, !sim_chance(sim, 3));
}

void
sim_client_do(struct sim *sim, uint32_t number, struct sim_host *host, uint32_t group,
              struct sim_command command)
{
    struct client *client = &sim->clients->at[number];

    FTK_ASSERT(!client->busy);
    client->kind = command.verb == SIM_GET ? NODE_READ : NODE_WRITE;
    client->scripted = true;
    client->only = host;
    client->ask = (struct sim_ask){.group = group, .count = 1, .commands = {command}};
    begin(client, true);
}

bool
sim_client_result(struct sim *sim, uint32_t number, int64_t *result_out)
{
    *result_out = sim->clients->at[number].results[0];
    return sim->clients->at[number].answered;
}

void
sim_clients_cut_off(struct sim_host *host)
{
    for (uint32_t i = 0; i < SIM_CLIENTS; i++) {
        struct client *client = &host->sim->clients->at[i];

        if (client->host == host) {
            client->host = NULL;
            take_refusal(client, NODE_UNKNOWN);
        }
    }
}

void
sim_clients_start(struct sim *sim)
{
    sim->clients->running = true;
    for (uint32_t i = 0; i < sim->plan.clients; i++)
        sim_after(sim, 1 + sim_below(sim, sim->plan.think), on_idle, &sim->clients->at[i],
                  sim->clients->at[i].sequence);
}

void
sim_clients_stop(struct sim *sim)
{
    sim->clients->running = false;
}

bool
sim_clients_idle(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_CLIENTS; i++)
        if (sim->clients->at[i].busy)
            return false;
    return true;
}

void
sim_clients_check(struct sim *sim)
{
    struct ftk_buffer report = {0};

    for (uint32_t group = 1; group <= sim->plan.node.groups; group++) {
        for (uint32_t key = 0; key < SIM_KEYS && !sim_failed(sim); key++) {
            const struct ftk_buffer *history = &sim->clients->histories[group][key];
            size_t count = history->size / sizeof(struct linearizable_op);

            if (linearizable_check((const void *)history->bytes, count, 0, &report) !=
                LINEARIZABLE_YES)
                sim_fail(sim, "key %u of group %u: %s", key, group, (const char *)report.bytes);
        }
    }
    ftk_buffer_release(&report);
}

void
sim_clients_open(struct sim *sim)
{
    sim->clients = sim_new(sizeof(*sim->clients));
    for (uint32_t i = 0; i < SIM_CLIENTS; i++)
        sim->clients->at[i].sim = sim;
}

void
sim_clients_close(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_CLIENTS; i++) {
        ftk_buffer_release(&sim->clients->at[i].bytes);
        ftk_buffer_release(&sim->clients->at[i].reply);
    }
    for (uint32_t group = 0; group <= SIM_GROUPS; group++)
        for (uint32_t key = 0; key < SIM_KEYS; key++)
            ftk_buffer_release(&sim->clients->histories[group][key]);
    ftk_free(sim->clients);
}
