/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_servers.c -- the RESP server of a host: its jobs and its clients. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "protocol/resp/resp_scan.h"
#include "protocol/resp/resp_write.h"
#include "replication/database/databases.h"
#include "replication/server/server.h"
#include "tests/sim/cluster/sim_partitioned.h"

#define RETRY (100 * SIM_MS) /* at most so long after a network partition a packet is sent again */

struct sim_server_job {
    struct node_job base; /* first */
    struct sim_server_job *next;
    struct sim_host *host;
    struct node_job *job;
    uint64_t doubt_at, polls;
};

/* It has at most one event, and is freed when it has neither that nor a session. */
struct sim_exchange {
    struct sim_caller caller; /* first */
    struct sim_exchange *next, **link;
    struct sim_message message; /* `done` NULL: it is canceled */
    struct session *session;
    struct ftk_buffer reply;
    struct resp_scanner scanner;
    bool has_event, sent;
};

static uint64_t
round_trip(struct sim *sim)
{
    return 1 + sim_below(sim, 2 * (sim->plan.net_delay + sim->plan.disk_delay));
}

/* ---- jobs ---- */

static void
on_job_done(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_host *host = &sim->hosts[tag % SIM_HOSTS_MAX];
    struct node_job *job = subject;

    if (host->life != tag / SIM_HOSTS_MAX || sim_host_puts_off(host, on_job_done, job, tag))
        return;
    job->done(job);
    sim_host_wake(host);
}

static uint64_t
tag_of(const struct sim_host *host)
{
    return host->life * SIM_HOSTS_MAX + host->number;
}

static void
job_run(struct node_job *base)
{
    struct sim_server_job *wrapper = (struct sim_server_job *)base;
    struct sim_host *host = wrapper->host;

    wrapper->job->run(wrapper->job);
    sim_after(host->sim, 1 + sim_below(host->sim, 100), on_job_done, wrapper->job, tag_of(host));
    ftk_free(wrapper);
}

static void
on_job_due(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_host *host = &sim->hosts[tag % SIM_HOSTS_MAX];
    struct sim_server_job *wrapper = subject, **place = &sim->partitioned->jobs;

    if (host->life != tag / SIM_HOSTS_MAX || sim_host_puts_off(host, on_job_due, subject, tag))
        return;
    while (*place != wrapper)
        place = &(*place)->next;
    *place = wrapper->next;
    wrapper->doubt_at = sim->now + (4 + sim_below(sim, 8)) * sim_election_time(sim);
    sim_job_run_now(host, &wrapper->base);
}

static ftk_status
host_submit(void *context, struct node_job *job)
{
    struct sim_server_job *wrapper = sim_new(sizeof(*wrapper));
    struct sim_host *host = context;
    struct sim *sim = host->sim;
    bool is_late = !sim->calm && sim_chance(sim, 50);

    *wrapper = (struct sim_server_job){
        .base.run = job_run, .next = sim->partitioned->jobs, .host = host, .job = job};
    sim->partitioned->jobs = wrapper;
    sim_after(sim, 1 + sim_below(sim, is_late ? 3 * sim_election_time(sim) : 100), on_job_due,
              wrapper, tag_of(host));
    return FTK_OK;
}

/* A commit waits for a quorum until its job is in doubt. */
bool
sim_server_pump(void *context)
{
    struct sim_host *host = context;
    struct node_job *current = sim_job_current(host->sim);
    struct sim_server_job *wrapper = (struct sim_server_job *)current;

    if (current == NULL || current->run != job_run || host->sim->now >= wrapper->doubt_at)
        return false;
    wrapper->polls++;
    return sim_job_pause(host, round_trip(host->sim) + 20 * wrapper->polls * wrapper->polls);
}

/* ---- exchanges ---- */

static void
exchange_free(struct sim_exchange *exchange)
{
    *exchange->link = exchange->next;
    if (exchange->next != NULL)
        exchange->next->link = exchange->link;
    ftk_buffer_release(&exchange->message.bytes);
    ftk_buffer_release(&exchange->reply);
    ftk_free(exchange);
}

static void
exchange_await(struct sim_exchange *exchange, uint64_t delay,
               void (*run)(struct sim *, void *, uint64_t))
{
    struct sim *sim = exchange->message.to->sim;

    if (!sim->calm && sim_chance(sim, 100))
        delay += sim_spread(&sim->random, SIM_MS, 8 * sim_election_time(sim));
    exchange->has_event = true;
    sim_after(sim, delay + 1 + sim_below(sim, sim->plan.net_delay), run, exchange, 0);
}

static bool
is_cut(const struct sim_exchange *exchange, bool outward)
{
    const struct sim_host *host = exchange->message.to;
    uint32_t place = exchange->message.place;

    return place != SIM_OUTSIDE && (outward ? sim_net_is_cut(host->sim, place, host->number)
                                            : sim_net_is_cut(host->sim, host->number, place));
}

static void
on_reply(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_exchange *exchange = subject;
    struct sim_message message = exchange->message;
    struct ftk_span reply = ftk_buffer_span(&exchange->reply);

    (void)tag;
    if (message.done != NULL && is_cut(exchange, false)) {
        exchange_await(exchange, sim_below(sim, RETRY), on_reply);
        return;
    }
    if (message.commands > 0 || (!sim->calm && sim_chance(sim, sim->plan.partitioned.resets)))
        reply.size = 0;
    if (message.done != NULL)
        message.done(message.context, message.to, reply, exchange->sent);
    exchange->has_event = false;
    exchange->message.done = NULL;
    if (exchange->session == NULL) {
        exchange_free(exchange);
    } else {
        session_ended(exchange->session, true);
        sim_database_wake(message.to);
    }
}

static void
on_request(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_exchange *exchange = subject;
    struct sim_host *host = exchange->message.to;

    (void)tag;
    if (is_cut(exchange, true) || !host->powered || host->paused_until > sim->now) {
        if (exchange->message.done == NULL && sim_chance(sim, 10))
            exchange_free(exchange);
        else
            exchange_await(exchange, sim_below(sim, RETRY), on_request);
        return;
    }
    if (host->server == NULL) {
        exchange_await(exchange, 0, on_reply);
        return;
    }
    exchange->has_event = false;
    exchange->sent = true;
    exchange->session = server_accept(host->server, exchange, "client:1");
    FTK_ASSERT(exchange->session != NULL);
    session_receive(exchange->session, ftk_buffer_span(&exchange->message.bytes));
    sim_host_wake(host);
}

/* Only the reply to the last command is kept. */
static void
exchange_receive(struct sim_caller *caller, struct ftk_span bytes)
{
    struct sim_exchange *exchange = (struct sim_exchange *)caller;

    while (bytes.size > 0) {
        const uint8_t *start = bytes.bytes;
        enum resp_scan scan = resp_scan(&exchange->scanner, &bytes);

        FTK_ASSERT(scan != RESP_SCAN_BROKEN && exchange->message.commands > 0);
        if (exchange->message.commands == 1)
            ftk_buffer_add(&exchange->reply, start, (size_t)(bytes.bytes - start));
        exchange->message.commands -= scan == RESP_SCAN_END;
    }
    if (exchange->message.commands == 0 && exchange->message.done != NULL && !exchange->has_event)
        exchange_await(exchange, 0, on_reply);
}

/* After a power cut, the client notices only much later. */
static void
exchange_closed(struct sim_caller *caller)
{
    struct sim_exchange *exchange = (struct sim_exchange *)caller;
    struct sim *sim = exchange->message.to->sim;

    exchange->session = NULL;
    if (exchange->has_event)
        return;
    if (exchange->message.done == NULL)
        exchange_free(exchange);
    else
        exchange_await(exchange, sim_chance(sim, 2) ? 0 : sim_below(sim, 2 * SIM_SECOND), on_reply);
}

struct sim_exchange *
sim_exchange_begin(struct sim *sim, struct sim_message message)
{
    struct sim_exchange *exchange = sim_new(sizeof(*exchange));

    exchange->caller = (struct sim_caller){exchange_receive, exchange_closed};
    exchange->message = message;
    exchange->link = &sim->partitioned->exchanges;
    exchange->next = *exchange->link;
    if (exchange->next != NULL)
        exchange->next->link = &exchange->next;
    *exchange->link = exchange;
    exchange_await(exchange, 0, on_request);
    return exchange;
}

void
sim_exchange_cancel(struct sim_exchange *exchange)
{
    exchange->message.done = NULL;
    if (!exchange->has_event)
        exchange_await(exchange, 0, on_reply); /* which closes the connection */
}

void
sim_exchanges_release(struct sim *sim)
{
    while (sim->partitioned->exchanges != NULL)
        exchange_free(sim->partitioned->exchanges);
}

/* ---- the rest of the server's host ---- */

static void
host_send(void *context, void *socket, struct ftk_span bytes)
{
    struct sim_caller *caller = socket;

    sim_mix(((struct sim_host *)context)->sim, sim_hash(bytes));
    caller->receive(caller, bytes);
}

static void
host_close(void *context, void *socket, bool flush)
{
    struct sim_caller *caller = socket;

    (void)context;
    (void)flush;
    caller->closed(caller);
}

static uint64_t
host_wall_us(void *context)
{
    (void)context;
    return ftk_clock_wall_ns() / 1000;
}

static size_t
host_queued(void *context, void *socket)
{
    (void)context;
    (void)socket;
    return 0;
}

static void
host_pause(void *context, void *socket, bool paused)
{
    (void)context;
    (void)socket;
    (void)paused;
}

static void
host_info(void *context, const char *section, struct ftk_buffer *text)
{
    (void)context;
    (void)section;
    (void)text;
}

static ftk_status
host_database(void *context, uint32_t id, kiln_db **db_out)
{
    return databases_acquire(((struct sim_host *)context)->databases, id, db_out);
}

ftk_status
sim_server_open(struct sim_host *host)
{
    struct server_options options = {.host = {.context = host,
                                              .now_ms = sim_host_now_ms,
                                              .wall_us = host_wall_us,
                                              .send = host_send,
                                              .queued = host_queued,
                                              .pause = host_pause,
                                              .close = host_close,
                                              .info = host_info,
                                              .database = host_database,
                                              .submit = host_submit,
                                              .databases = host->databases},
                                     .node = host->node,
                                     .log = &host->log,
                                     .seed = ftk_random_next(&host->sim->random)};

    return server_open(&options, &host->server);
}

/* A server expects every job that it has submitted to have run. */
void
sim_server_close(struct sim_host *host)
{
    for (struct sim_server_job **place = &host->sim->partitioned->jobs, *wrapper;
         (wrapper = *place) != NULL;) {
        if (wrapper->host != host) {
            place = &wrapper->next;
            continue;
        }
        *place = wrapper->next;
        job_run(&wrapper->base);
    }
    server_close(host->server);
    host->server = NULL;
}

uint64_t
sim_server_turn(struct sim_host *host)
{
    struct sim_partitioned *state = host->sim->partitioned;
    double began = state->timing ? sim_thread_seconds() : 0;
    uint64_t next_ms = server_turn(host->server);

    state->traffic[host->number].turns++;
    if (state->timing)
        state->traffic[host->number].turn_ns += (uint64_t)((sim_thread_seconds() - began) * 1e9);
    return next_ms;
}

/* ---- RESP ---- */

void
sim_command_add(struct ftk_buffer *bytes, const char *format, ...)
{
    struct resp_out out = {bytes, false};
    char text[512], *rest = text;
    va_list arguments;
    size_t count = 1;

    va_start(arguments, format);
    FTK_ASSERT(vsnprintf(text, sizeof(text), format, arguments) < (int)sizeof(text));
    va_end(arguments);
    for (const char *at = text; *at != '\0'; at++)
        count += *at == ' ';
    resp_array(out, count);
    while (rest != NULL)
        resp_text(out, strsep(&rest, " "));
}

static int64_t
decimal(struct ftk_span text)
{
    bool negative = text.size > 0 && text.bytes[0] == '-';
    uint64_t number = 0;

    for (size_t i = negative; i < text.size && text.bytes[i] >= '0' && text.bytes[i] <= '9'; i++)
        number = number * 10 + (uint64_t)(text.bytes[i] - '0');
    return (int64_t)(negative ? 0 - number : number);
}

struct sim_value
sim_value_next(struct ftk_span *reply)
{
    const uint8_t *end = memchr(reply->bytes, '\r', reply->size);
    struct ftk_reader reader = {.left = *reply};
    struct sim_value value = {.type = (char)ftk_reader_u8(&reader)};

    FTK_ASSERT(end != NULL);
    value.text = ftk_reader_span(&reader, (size_t)(end - reader.left.bytes));
    value.number = decimal(value.text);
    (void)ftk_reader_span(&reader, 2);
    if (value.type == '$' && value.number < 0) {
        value = (struct sim_value){.type = '$', .number = LINEARIZABLE_ABSENT};
    } else if (value.type == '$') {
        value.text = ftk_reader_span(&reader, (size_t)value.number);
        value.number = decimal(value.text);
        (void)ftk_reader_span(&reader, 2);
    }
    FTK_ASSERT(!reader.failed);
    *reply = reader.left;
    return value;
}

bool
sim_text_begins(struct ftk_span text, const char *start)
{
    return text.size >= strlen(start) && memcmp(text.bytes, start, strlen(start)) == 0;
}
