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
    uint64_t began, floor; /* floor: the index that its answer must have, by what was told before */
    uint32_t tries, pieces_sent;
    bool busy, scripted, answered;
    bool doubt;    /* an earlier try may have taken effect */
    bool watching; /* its request is a read, whose keys the next one watches */
    int64_t results[SIM_COMMANDS];
    int64_t seen[SIM_GROUPS + 1][SIM_KEYS]; /* what it has last read, or put, there */
    int64_t expected[SIM_COMMANDS];         /* `seen` of its commands' keys, when it drew them */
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

/* ---- histories ---- */

static void
record_op(struct client *client, uint32_t key, struct linearizable_op op)
{
    if (key != SIM_KEY_EXPIRING)
        ftk_buffer_add(&client->sim->clients->histories[client->ask.group][key], &op, sizeof(op));
}

static void
record_key(struct client *client, uint32_t n, struct linearizable_op op)
{
    static const enum linearizable_kind kinds[] = {[SIM_GET] = LINEARIZABLE_READ,
                                                   [SIM_SET] = LINEARIZABLE_WRITE,
                                                   [SIM_DEL] = LINEARIZABLE_DELETE,
                                                   [SIM_INCR] = LINEARIZABLE_INCREMENT,
                                                   [SIM_SET_NX] = LINEARIZABLE_SWAP};
    const struct sim_command *command = &client->ask.commands[n];

    op.kind = kinds[command->verb];
    if (command->verb == SIM_SET && (client->ask.watched >> command->key & 1)) {
        op.kind = LINEARIZABLE_SWAP;
        op.expected = client->expected[n];
    }
    record_op(client, command->key, op);
}

/* A version stands for its value, since each value is written once. */
static void
record_item(struct client *client, uint32_t n, struct linearizable_op op)
{
    const struct sim_command *command = &client->ask.commands[n];
    enum sim_condition condition = client->ask.terms[n].condition;
    bool swaps = condition == SIM_IF_ABSENT || condition == SIM_IF_VERSION;
    uint32_t first = sim_first_item(command->key);

    op.kind = swaps ? LINEARIZABLE_SWAP : LINEARIZABLE_WRITE;
    op.value = command->verb == SIM_SET ? command->value : LINEARIZABLE_ABSENT;
    if (condition == SIM_IF_VERSION)
        op.expected = SIM_ITEM_VALUE(client->expected[n]);
    op.result = !client->answered || op.result != SIM_UNMET;
    if (command->verb == SIM_GET) {
        op.kind = LINEARIZABLE_READ;
        op.result = SIM_ITEM_VALUE(client->results[n]);
        record_op(client, command->key, op);
    } else if (command->verb == SIM_DROP) {
        for (uint32_t key = first; key < first + SIM_ITEMS; key++)
            record_op(client, key, op);
    } else if (command->verb < SIM_RANGE && (swaps || op.result == 1)) {
        record_op(client, command->key, op);
    }
}

static void
record(struct client *client)
{
    const struct sim_ask *ask = &client->ask;
    uint64_t end = client->answered ? ++client->sim->clients->clock : LINEARIZABLE_UNKNOWN;

    if (client->answered &&
        (client->results[0] == SIM_VOID || (ask->batch && client->results[0] == SIM_UNMET)))
        return;
    for (uint32_t n = 0; n < ask->count; n++) {
        struct linearizable_op op = {.client = ask->client,
                                     .begin = client->began,
                                     .end = end,
                                     .value = ask->commands[n].value,
                                     .expected = LINEARIZABLE_ABSENT,
                                     .result = client->results[n]};

        (ask->commands[n].key < SIM_KEY_ITEM ? record_key : record_item)(client, n, op);
    }
}

/* ---- answers ---- */

static void
remember(struct client *client)
{
    const struct sim_ask *ask = &client->ask;

    for (uint32_t n = 0; n < ask->count && client->results[0] != SIM_VOID; n++) {
        const struct sim_command *command = &ask->commands[n];
        int64_t result = client->results[ask->batch ? 0 : n];

        if (command->verb == SIM_GET)
            client->seen[ask->group][command->key] = result;
        else if (command->verb == SIM_SET && command->key >= SIM_KEY_ITEM && result != SIM_UNMET)
            client->seen[ask->group][command->key] = SIM_ITEM(result, command->value);
    }
}

/* Now and then a watch is held for long enough to see another leader. */
static uint64_t
think(struct client *client)
{
    struct sim *sim = client->sim;

    if (client->watching && sim_chance(sim, 8))
        return 1 + sim_below(sim, 3 * sim->plan.node.election_ms * SIM_MS);
    return sim_chance(sim, 2) ? 1 : 1 + sim_below(sim, 4 * sim->plan.think);
}

static void
finish(struct client *client, bool answered)
{
    struct sim *sim = client->sim;

    client->answered = answered;
    client->busy = false;
    client->watching &= answered;
    if (answered)
        remember(client);
    if (client->kind != NODE_READ_LOCAL && (answered || client->doubt))
        record(client);
    if (!client->scripted)
        sim_after(sim, think(client), on_idle, client, client->sequence);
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
    uint64_t least = client->floor;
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
        sim_model_check_write(sim, ask->group, ftk_buffer_span(&client->bytes), client->index,
                              client->results);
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
        sim_model_withdraw(client->sim, client->ask.group, ftk_buffer_span(&client->bytes));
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

        if (request->outcome == NODE_FAILED && !sim_host_disk_failed(host) &&
            host->short_until == 0)
            sim_fail(sim, "a read fails on the sound disk of h%u", host->number);
        client->targets[request->group] = leader != NULL ? leader->number : SIM_HOSTS;
        take_refusal(client, request->outcome);
        return;
    }
    if (request->kind == NODE_WRITE && host->answered[request->group] < request->index)
        host->answered[request->group] = request->index;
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

/* ---- asking ---- */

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

/* As the server does, which then says OOM. */
static bool
finds_no_room(struct client *client, struct sim_host *host)
{
    const struct sim_ask *ask = &client->ask;
    bool grows = false;

    for (const struct sim_command *at = ask->commands; at < ask->commands + ask->count; at++)
        grows |= at->verb == SIM_SET || at->verb == SIM_SET_NX || at->verb == SIM_INCR;
    if (!grows || !node_is_full(host->node, ask->group))
        return false;
    SIM_TRACE(host->sim, host, "has no room for client %u", ask->client);
    host->sim->counters[SIM_NO_ROOM]++;
    if (!host->sim->cramps || node_leader(host->node, ask->group) != host->id)
        sim_fail(host->sim, "h%u refuses a write for want of room, without cause", host->number);
    if (!host->sim->calm && sim_chance(host->sim, 2))
        client->tries = TRIES_MAX; /* it turns to something else */
    return true;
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
    sim_ask_encode(&ask, &client->bytes);
    *request = (struct node_request){.kind = client->kind, .group = ask.group, .done = on_done};
    request->bytes = ftk_buffer_span(&client->bytes);
    if (client->kind == NODE_READ_LOCAL) {
        request->index_min = sim_chance(sim, 4) ? 0 : client->tokens[ask.group];
        request->stale_ms_max = sim_chance(sim, 4) ? 1 + sim_below(sim, 500) : 0;
    }
    if (!sim_host_runs(host) || finds_no_room(client, host) || !node_submit(host->node, request)) {
        try_again(client);
        return;
    }
    SIM_TRACE(sim, host, "is asked by client %u: kind %d, group %u, verb %d, key %u", ask.client,
              (int)client->kind, ask.group, (int)ask.commands[0].verb, ask.commands[0].key);
    client->host = host;
    client->floor = sim->clients->told[ask.group];
    if (client->kind == NODE_READ_LOCAL)
        client->floor = host->answered[ask.group] > client->request.index_min
                            ? host->answered[ask.group]
                            : client->request.index_min;
    if (!client->doubt)
        client->began = ++sim->clients->clock;
    if (client->kind == NODE_WRITE)
        sim_model_offer(sim, &ask, request->bytes);
    sim_host_wake(host);
}

/* ---- what is asked ---- */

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
draw_item(struct client *client, uint32_t n, uint32_t key, bool reads)
{
    static const enum sim_verb looks[] = {SIM_GET, SIM_GET, SIM_RANGE, SIM_COUNT};
    struct sim *sim = client->sim;
    struct sim_ask *ask = &client->ask;
    struct sim_terms *terms = &ask->terms[n];
    enum sim_verb verb = sim_chance(sim, 3) ? SIM_DEL : SIM_SET;

    if (reads)
        verb = looks[sim_below(sim, 4)];
    else if (!ask->batch && sim_chance(sim, 20))
        verb = SIM_DROP;
    ask->commands[n] = (struct sim_command){verb, key, (int64_t)++sim->clients->values, 0};
    client->expected[n] = client->seen[ask->group][key];
    if ((verb == SIM_SET || verb == SIM_DEL) && sim_chance(sim, 1 + ask->count)) {
        terms->condition = (enum sim_condition)(SIM_IF_ABSENT + sim_below(sim, 3));
        terms->version = SIM_ITEM_VERSION(client->expected[n]);
    }
    if ((verb == SIM_RANGE || verb == SIM_COUNT) && sim_chance(sim, 2)) {
        terms->low = (uint8_t)sim_below(sim, 2 * SIM_ITEMS + 1);
        terms->high = (uint8_t)sim_below(sim, 2 * SIM_ITEMS + 1);
    }
    if (verb == SIM_RANGE) {
        terms->reverse = sim_chance(sim, 2);
        terms->limit = (uint8_t)sim_below(sim, SIM_ITEMS + 1);
    }
}

/* One command, a batch, or a transaction that may read what it has changed. */
static void
draw_ordered(struct client *client)
{
    enum { ALL = SIM_KEYS - SIM_KEY_ITEM };
    struct sim *sim = client->sim;
    struct sim_ask *ask = &client->ask;
    uint32_t first = sim_below(sim, ALL);
    bool writes = client->kind == NODE_WRITE;

    ask->batch = writes && sim_chance(sim, 4);
    if (ask->batch || sim_chance(sim, 4))
        ask->count = 1 + sim_below(sim, 4);
    for (uint32_t n = 0; n < ask->count; n++)
        draw_item(client, n, SIM_KEY_ITEM + (first + n) % ALL,
                  !writes || (n > 0 && !ask->batch && sim_chance(sim, 2)));
}

static void
draw_keys(struct client *client, uint32_t first, uint32_t count)
{
    struct sim_ask *ask = &client->ask;

    ask->count = count;
    for (uint32_t n = 0; n < count; n++) {
        uint32_t key = (first + n) % SIM_KEY_LARGE;

        ask->commands[n] = draw_command(
            client->sim, key, client->kind != NODE_WRITE || (n > 0 && sim_chance(client->sim, 3)));
        client->expected[n] = client->seen[ask->group][key];
    }
}

/* It watches the keys that it has just read, from that state on, and is mostly about them. */
static void
draw_watched(struct client *client)
{
    struct sim *sim = client->sim;
    struct sim_ask *ask = &client->ask;
    uint32_t watched = 0, first = ask->commands[0].key;

    for (uint32_t n = 0; n < ask->count; n++)
        watched |= 1u << ask->commands[n].key;
    *ask = (struct sim_ask){.group = ask->group, .watched = watched, .watch_index = client->index};
    client->kind = sim_chance(sim, 6) ? NODE_READ : NODE_WRITE;
    client->watching = false;
    first += sim_chance(sim, 4);
    draw_keys(client, first, 1 + sim_below(sim, 3));
}

static void
draw_ask(struct client *client)
{
    struct sim *sim = client->sim;
    struct sim_ask *ask = &client->ask;
    uint32_t draw = sim_below(sim, 10), key = sim_below(sim, SIM_KEY_LARGE);

    client->kind = draw < 5 ? NODE_WRITE : draw < 9 ? NODE_READ : NODE_READ_LOCAL;
    *ask = (struct sim_ask){.group = 1 + sim_below(sim, sim->plan.node.groups), .count = 1};
    if (sim_chance(sim, sim->plan.large)) {
        ask->commands[0] = draw_command(sim, SIM_KEY_LARGE, client->kind != NODE_WRITE);
    } else if (sim_chance(sim, sim->plan.ordered)) {
        draw_ordered(client);
    } else {
        client->watching = client->kind != NODE_WRITE && sim_chance(sim, sim->plan.watches);
        draw_keys(client, key, sim_chance(sim, 5) ? 2 + sim_below(sim, 2) : 1);
    }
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

    if (!sim->clients->running || client->busy || client->sequence != sequence)
        return;
    client->scripted = false;
    client->only = NULL;
    if (client->watching)
        draw_watched(client);
    else
        draw_ask(client);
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
    client->watching = false;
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

            sim->counters[SIM_HISTORIES] += count;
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
    for (struct client *client = sim->clients->at; client < sim->clients->at + SIM_CLIENTS;
         client++) {
        client->sim = sim;
        for (uint32_t group = 1; group <= SIM_GROUPS; group++)
            for (uint32_t key = 0; key < SIM_KEYS; key++)
                client->seen[group][key] = LINEARIZABLE_ABSENT;
    }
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
