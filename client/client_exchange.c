/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_exchange.c -- the event loop of a call.  It carries out the decisions of
 * partition_route.c for many jobs at once, on the calling thread.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>

#include "client/client_claims.h"
#include "client/client_cursor.h"
#include "client/client_snapshot.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"

enum { EAGER_BYTES_MAX = 2048, GREETED_MS_MAX = 125 };
enum {
    BUSY_MS = 2,        /* between requests for a connection or an id that other threads hold */
    FETCH_MS = 50,      /* between the background fetches of a client's map */
    REJECTIONS_MAX = 3, /* of the credentials, until a job fails */
    SOURCE_MS = 1000,   /* for the reply of a partition that is known to be split */
    NODE_LOAD_MAX = 8,  /* requests of one exchange at one node */
    LINE_MS = 1500, /* for a reply on a line, at least; a node that works sends one each second */
};

ftk_status
client_call_check(const struct client_call *call)
{
    if (client__now_ms() >= call->deadline_ms ||
        (call->client != NULL && call->client->interrupted) || client_call_is_canceled(call))
        return FTK_FAIL(FTK_TIMEOUT, "the call has timed out");
    return ftk_interrupt_check();
}

void
client__exchange_add(struct client_exchange *exchange, struct client_job *job)
{
    kiln_client *client = exchange->call->client;
    ftk_status rc = job->line != NULL ? FTK_OK : client__part_end(&job->part);

    job->next = NULL;
    *(exchange->first != NULL ? &exchange->last->next : &exchange->first) = job;
    exchange->last = job;
    exchange->pending += job != exchange->fetch && job != exchange->define;
    ftk_mutex_lock(&client->mutex);
    client__job_begin(exchange, job);
    client__stall_begin(exchange->call, job);
    ftk_mutex_unlock(&client->mutex);
    if (rc == FTK_OK && job->single_node == ROUTE_NO_NODE)
        rc = FTK_FAIL(FTK_INVALID, "the node must be an address such as 127.0.0.1:7379");
    if (rc != FTK_OK)
        client__job_end(exchange, job,
                        client__reply_error("%s %s", ftk_status_name(rc), ftk_error_last()->text));
    else if (client__is_local(client))
        client__job_end(exchange, job, client__local_job_run(exchange->call, job));
}

/* ---- attempts ---- */

/* With the mutex held.  Without a map, the members name a partition's leader. */
static struct route_group *
plain_group(kiln_client *client, struct client_job *job)
{
    if (job->single.count > 0)
        return &job->single;
    if (client->view != NULL && job->partition < client->view->map.partition_count)
        return &client->groups[job->partition];
    return &client->cluster;
}

/* With the mutex held.  The group is NULL if the job's database is gone. */
static struct route_view
view_of(const struct client_exchange *exchange, struct client_job *job)
{
    kiln_client *client = exchange->call->client;
    struct route_view view = {&client->cluster, client->suspect_ms, client__now_ms(),
                              client->hedge_ms};

    if (client__job_is_plain(job) || job->single.count > 0)
        view.group = plain_group(client, job);
    if (job->command != CLIENT_TXN && job->command != CLIENT_SQL)
        return view;
    /* A distant partition is not late yet, and probes would use up the open connections. */
    if (exchange->call->map->partitioned && client->greeted_ms <= GREETED_MS_MAX &&
        2 * client->greeted_ms > view.hedge_ms)
        view.hedge_ms = (uint32_t)(2 * client->greeted_ms);
    if (client__view(exchange->call)->serial != client->serial)
        view.group = NULL;
    else
        view.group = job->single.count > 0 ? &job->single : &client->groups[job->partition];
    return view;
}

static struct client_connection **
connection_at(struct client_job *job, uint32_t node)
{
    for (size_t i = 0; i < ROUTE_ATTEMPTS_MAX; i++)
        if (job->connections[i] != NULL ? job->connections[i]->node == node : node == ROUTE_NO_NODE)
            return &job->connections[i];
    FTK_ASSERT(false);
    return NULL;
}

void
client__attempt_end(struct client_exchange *exchange, struct client_job *job, uint32_t node,
                    bool keep)
{
    struct client_connection **at = connection_at(job, node);

    FTK_ASSERT(*at != NULL);
    if (client__job_is_plain(job))
        job->line->has_connected |= net_stream_is_connected(&(*at)->stream);
    if (!(*at)->is_probe && !job->is_bound) {
        exchange->node_loads.bytes[node]--;
        exchange->connections--;
    }
    if (job->line == NULL || *at != job->line->connection)
        client__connection_return(exchange->call->client, *at, keep);
    *at = NULL;
}

/* With the mutex held.  An exchange takes about as many connections as the pool can keep for all
 * nodes, so that a request to every partition reuses them. */
static bool
has_share(struct client_exchange *exchange, const struct client_job *job, uint32_t node)
{
    const kiln_client *client = exchange->call->client;
    struct ftk_buffer *loads = &exchange->node_loads;
    uint32_t half = client->connections_max / 2, share = half / client->cluster.count;

    while (loads->size <= node && !loads->failed)
        ftk_buffer_u8(loads, 0);
    if (loads->size <= node)
        return false;
    if (job == exchange->fetch || job == exchange->define)
        return true;
    if (share > NODE_LOAD_MAX)
        share = NODE_LOAD_MAX;
    return exchange->connections < half && (loads->bytes[node] == 0 || loads->bytes[node] < share);
}

static struct ftk_span
probe_of(struct client_exchange *exchange, const struct client_job *job)
{
    const struct client_call *call = exchange->call;

    if (job->command != CLIENT_TXN && job->command != CLIENT_SQL)
        return client__text("KILN.WATCH\r\n");
    if (call->map->partitioned)
        snprintf(exchange->probe, sizeof(exchange->probe),
                 "KILN.TXN %s.%" PRIu32 "@%" PRIu32 " TOKEN\r\n", call->client->database,
                 job->partition, job->generation);
    else
        snprintf(exchange->probe, sizeof(exchange->probe), "KILN.TXN %s TOKEN\r\n",
                 call->client->database);
    return client__text(exchange->probe);
}

static enum route_reply
reply_classify(const struct client_job *job, const struct client_connection *connection,
               const kiln_reply *reply, struct ftk_span *address_out)
{
    enum route_reply kind;

    *address_out = (struct ftk_span){0};
    if (reply == NULL)
        return connection->message.size > 0 ? ROUTE_UNSENT : ROUTE_LOST;
    if (reply->type != KILN_REPLY_ERROR)
        return ROUTE_RESULT;
    if (client__reply_is(reply, "NOAUTH")) /* it was signed out, so a new connection is due */
        return ROUTE_UNSENT;
    kind = route_classify(client_reply_span(reply), address_out);
    if (job->single.count == 0)
        return kind;
    *address_out = (struct ftk_span){0};
    return kind == ROUTE_STALEMAP ? ROUTE_ERROR : kind;
}

/* The requests of one call are alike, so the others may crash a node too.  A node reports only the
 * first of them that crashes, and the rest merely lose their connections. */
static void
crash_share(struct client_exchange *exchange, const struct client_job *crashed)
{
    for (struct client_job *job = exchange->first; job != NULL; job = job->next)
        job->met_crash |= job != crashed && job->command <= CLIENT_SQL;
}

/* With the mutex held.  The line keeps the connection that has the outcome. */
static void
line_note(kiln_client *client, struct client_line *line, struct client_connection *connection,
          enum route_reply kind)
{
    if (kind != ROUTE_RESULT && kind != ROUTE_ERROR) {
        line->failure = kind;
        return;
    }
    if (connection->is_probe)
        return;
    line->connection = connection;
    client__path_end(client, connection, true);
    if (!line->is_plain)
        client__connection_detach(client, connection);
}

/* The caller may learn that a request in doubt had no effect, and then quotes the job's cause: a
 * session through a fence, and a commit by aborting the part that the job has prepared. */
static bool
may_prove_no_effect(const struct client_job *job)
{
    return job->command <= CLIENT_SQL && (job->line != NULL || !client__job_writes(job));
}

/* An attempt has ended with a reply, or with the thread's last error. */
static void
attempt_report(struct client_exchange *exchange, struct client_job *job,
               struct client_connection *connection, ftk_status status, kiln_reply *reply)
{
    kiln_client *client = exchange->call->client;
    struct ftk_span address;
    enum route_reply kind = reply_classify(job, connection, reply, &address);
    enum route_verdict verdict = ROUTE_DONE;
    uint32_t node = connection->node, named;
    bool is_probe = connection->is_probe;
    bool is_outcome = !is_probe && (kind == ROUTE_RESULT || kind == ROUTE_ERROR);
    const bool has_crashed = client__reply_is(reply, "CRASHED");
    struct route_view view;

    /* A former leader still serves its readers, so this says nothing about who leads. */
    if (is_outcome && job->is_bound) {
        client__job_outcome(exchange, job, ROUTE_DONE, reply);
        return;
    }
    if (reply == NULL)
        snprintf(job->cause, sizeof(job->cause), "%s", ftk_error_last()->text);
    else if (kind == ROUTE_NOTLEADER && address.size > 0)
        snprintf(job->cause, sizeof(job->cause), "%s does not lead, and names %.*s as the leader",
                 connection->address, (int)(address.size < 80 ? address.size : 80), address.bytes);
    else if (kind == ROUTE_UNKNOWN && may_prove_no_effect(job))
        snprintf(job->cause, sizeof(job->cause), "%s could not confirm the request",
                 connection->address);
    else if (kind != ROUTE_RESULT)
        snprintf(job->cause, sizeof(job->cause), "%.70s: %.180s", connection->address, reply->data);
    if (has_crashed)
        crash_share(exchange, job);
    exchange->reply_bytes += reply != NULL ? connection->reply_bytes : 0;
    ftk_mutex_lock(&client->mutex);
    /* The write may have committed before the crash.  A session resolves that doubt itself. */
    job->route.in_doubt |=
        has_crashed && is_outcome && job->line == NULL && client__job_writes(job);
    named = client__node(client, address);
    view = view_of(exchange, job);
    if (is_outcome && exchange->call->cursor != NULL)
        client__cursor_adopt(exchange->call, job, reply);
    if (job->line != NULL)
        line_note(client, job->line, connection, kind);
    client__attempt_end(exchange, job, node, reply != NULL && kind != ROUTE_UNSENT && !has_crashed);
    if (view.group != NULL) {
        verdict = route_reply(&job->route, &view, node, kind, named);
    } else if (is_probe || kind != ROUTE_RESULT) { /* job_advance ends the job */
        job->route.in_doubt |=
            !is_probe && job->part.writes && (kind == ROUTE_LOST || kind == ROUTE_UNKNOWN);
        verdict = ROUTE_CONTINUE;
    }
    job->rejections += status == FTK_INVALID;
    if (job->rejections == REJECTIONS_MAX && view.group != NULL) {
        view.group->rejected_ms = view.now_ms;
        memcpy(client->rejection, job->cause, sizeof(job->cause));
    }
    ftk_mutex_unlock(&client->mutex);
    if (verdict == ROUTE_DONE || verdict == ROUTE_FENCE) {
        client__stall_end(exchange->call, job);
        client__job_outcome(exchange, job, verdict, reply);
        return;
    }
    kiln_client_reply_free(reply);
    if (verdict == ROUTE_IN_DOUBT || job->rejections == REJECTIONS_MAX)
        client__job_fail(exchange, job, client__reply_error("INVALID %s", job->cause));
}

void
client__attempt_fail(struct client_exchange *exchange, struct client_job *job,
                     struct client_connection *connection)
{
    attempt_report(exchange, job, connection, FTK_IO, NULL);
}

/* With the mutex held.  NULL: the attempt must wait. */
static struct client_connection *
attempt_begin(struct client_exchange *exchange, struct client_job *job,
              const struct route_view *view, struct route_step step)
{
    bool is_probe = step.action == ROUTE_PROBE;
    struct client_connection *connection = NULL;

    FTK_ASSERT(!client__snapshot_serves(exchange->call, job));
    if (is_probe || (has_share(exchange, job, step.node) && client__job_prepare(exchange, job)))
        connection = client__connection_take(exchange->call->client, step.node, is_probe);
    if (connection == NULL) { /* another copy may have a free connection */
        job->route.cursor++;
        job->route.hint = ROUTE_NO_NODE;
        return NULL;
    }
    *connection_at(job, ROUTE_NO_NODE) = connection;
    connection->takes_any_lag =
        exchange->call->client->takes_any_lag && job->route.failures >= view->group->count;
    if (!is_probe) {
        exchange->node_loads.bytes[step.node]++;
        exchange->connections++;
    }
    route_take(&job->route, view, step);
    return connection;
}

static void
attempt_cancel(struct client_exchange *exchange, struct client_job *job,
               const struct route_view *view, struct route_step step)
{
    const struct client_connection *connection = *connection_at(job, step.node);
    bool in_doubt = job->route.in_doubt;

    FTK_ASSERT(connection != NULL);
    route_take(&job->route, view, step);
    if (connection->message.size > 0)
        job->route.in_doubt = in_doubt;
    if (!connection->is_probe && job->line != NULL)
        snprintf(job->cause, sizeof(job->cause), "%s no longer leads", connection->address);
    client__attempt_end(exchange, job, step.node, false);
}

/* ---- jobs ---- */

static void
fetch_begin(struct client_exchange *exchange, const struct client_job *job)
{
    kiln_client *client = exchange->call->client;
    uint64_t now_ms = client__now_ms();
    bool due;

    if (exchange->fetch != NULL || job->any_node || exchange->call->map == NULL)
        return;
    ftk_mutex_lock(&client->mutex);
    if ((due = now_ms >= client->fetch_ms))
        client->fetch_ms = now_ms + FETCH_MS;
    ftk_mutex_unlock(&client->mutex);
    if (!due || FTK_NEW(&exchange->fetch) != FTK_OK)
        return;
    client__fetch_init(client, exchange->fetch, job->deadline_ms);
    client__exchange_add(exchange, exchange->fetch);
    exchange->fetch->route.hint = ROUTE_NO_NODE; /* any node, because the leader may be cut off */
}

/* The connection on which the job's own request waits for its reply; NULL: none. */
static const struct client_connection *
awaited_find(const struct client_job *job)
{
    for (size_t i = 0; i < ROUTE_ATTEMPTS_MAX; i++)
        if (job->connections[i] != NULL && !job->connections[i]->is_probe &&
            job->connections[i]->message.size == 0)
            return job->connections[i];
    return NULL;
}

/* job->cause is that of an attempt which has ended, and may only have led to the current one. */
static void
job_expire(struct client_exchange *exchange, struct client_job *job)
{
    struct client_call *call = exchange->call;
    const struct client_connection *awaited = awaited_find(job);
    char name[PARTITION_NAME_BYTES + 16];
    kiln_reply *error;

    call->is_unserved = true;
    if (job->command <= CLIENT_SQL && call->map->partitioned)
        snprintf(name, sizeof(name), "partition %s.%" PRIu32, call->client->database,
                 job->partition);
    else
        snprintf(name, sizeof(name), "database %s", call->client->database);
    if (awaited == NULL)
        error = client__reply_error("TIMEOUT no node served %s in time%s%s", name,
                                    job->cause[0] != 0 ? ": " : "", job->cause);
    else if (job->command == CLIENT_ALTER)
        error = client__reply_error(
            "TIMEOUT %s has not finished the schema change of %s in time; it needs every "
            "partition, and may still end, so check the schema or use a longer timeout",
            awaited->address, name);
    else
        error = client__reply_error("TIMEOUT no node served %s in time: %s has not replied%s%s",
                                    name, awaited->address,
                                    job->cause[0] != 0 ? "; before that, " : "", job->cause);
    client__job_fail(exchange, job, error);
}

/* A node forwards no request for a partition, and serves a stale read itself. */
static bool
may_relay(const struct client_exchange *exchange, const struct client_job *job)
{
    if (job->route.kind == ROUTE_STALE_READ || client__job_is_plain(job))
        return false;
    return job->command > CLIENT_SQL || !exchange->call->map->partitioned;
}

/* A small read need not wait for the replies to the greetings. */
static bool
is_eager(const struct client_exchange *exchange, const struct client_job *job)
{
    if (job->command != CLIENT_TXN || job->part.writes)
        return job->any_node;
    return !may_relay(exchange, job) && job->message.size <= EAGER_BYTES_MAX;
}

static void
attempt_send(struct client_exchange *exchange, struct client_job *job,
             struct client_connection *connection)
{
    const bool is_plain = client__job_is_plain(job);
    const bool is_stale = job->route.kind == ROUTE_STALE_READ && !is_plain;
    ftk_status rc;

    FTK_ASSERT(!is_plain || job->route.count == 1);
    if (is_plain)
        job->line->active_ms = client__now_ms();
    connection->is_eager = is_eager(exchange, job);
    rc = client__connection_begin(exchange->call->client, connection, is_stale,
                                  may_relay(exchange, job),
                                  connection->is_probe ? probe_of(exchange, job) : job->message);
    if (rc != FTK_OK)
        attempt_report(exchange, job, connection, rc, NULL);
}

static void
paths_watch(struct client_exchange *exchange, struct client_job *job)
{
    for (size_t i = 0; i < ROUTE_ATTEMPTS_MAX; i++)
        if (job->connections[i] != NULL && client__path_watch(job->connections[i]) != FTK_OK)
            client__attempt_fail(exchange, job, job->connections[i]);
}

/* With the mutex held.  The generation that has replaced the job's; 0: none, or a reply is due. */
static uint32_t
successor_of(const kiln_client *client, const struct client_job *job, const struct route_view *view)
{
    if (view->group == NULL || job->generation == 0 || client->view->map.slots == NULL ||
        client->view->map.slots->generations[job->partition] == job->generation)
        return 0;
    for (uint32_t i = 0; i < job->route.count; i++)
        if (!job->route.attempts[i].is_probe &&
            view->now_ms < job->route.attempts[i].start_ms + SOURCE_MS)
            return 0;
    return client->view->map.slots->generations[job->partition];
}

/* ---- the jobs of a line ---- */

static void
line_send(struct client_exchange *exchange, struct client_job *job)
{
    struct client_connection *connection = job->connections[0] = job->line->connection;
    kiln_reply *reply;
    ftk_status rc;

    FTK_ASSERT(job->route.count == 0 && connection->greetings == 0 && job->message.size > 0);
    job->is_bound = true;
    job->route.attempts[job->route.count++] =
        (struct route_attempt){connection->node, false, job->route.start_ms};
    connection->message = job->message;
    if ((rc = client__connection_step(exchange->call->client, connection, &reply)) != FTK_OK)
        attempt_report(exchange, job, connection, rc, NULL);
}

/* Returns false if the job must take no step now.  A relay watches the leader itself, and would
 * answer a probe for any node. */
static bool
line_advance(struct client_exchange *exchange, struct client_job *job)
{
    const struct client_connection *awaited = awaited_find(job);

    if (job->route.in_doubt || (job->is_bound && job->connections[0] == NULL))
        client__job_fail(exchange, job, client__reply_error("NOT_LEADER %s", job->cause));
    if (job->done)
        return false;
    if (job->line->is_plain)
        return job->route.count == 0;
    return awaited == NULL || !awaited->path.relays;
}

/* A session's statement may outlast the deadline, for as long as its node shows signs of life. */
static uint64_t
deadline_of(const struct client_job *job)
{
    if (job->line == NULL)
        return job->deadline_ms;
    if (job->line->is_plain)
        return job->route.count > 0 ? UINT64_MAX : job->deadline_ms;
    for (size_t i = 0; i < ROUTE_ATTEMPTS_MAX; i++) {
        const struct client_connection *connection = job->connections[i];

        if (connection == NULL || connection->is_probe || connection->greetings > 0)
            continue;
        if (job->line->active_ms + LINE_MS > job->deadline_ms)
            return job->line->active_ms + LINE_MS;
    }
    return job->deadline_ms;
}

/* A session asks the node to interrupt its statement, which keeps the transaction.  A channel
 * decides for itself, because a command may have to undo its work after an interrupt. */
static bool
may_cancel(const struct client_job *job)
{
    if (job->line == NULL)
        return true;
    if (job->line->is_plain || job->line->connection != NULL)
        return false;
    return awaited_find(job) == NULL && job->route.count + job->route.failures > 0;
}

/* ---- steps ---- */

/* After a crash, a write may still wait for its reply, or resolve its doubt with a fence. */
static bool
is_barred(const struct client_job *job)
{
    if (!job->met_crash || job->fenced != NULL)
        return false;
    return !client__job_writes(job) || awaited_find(job) == NULL;
}

static bool
has_too_many_bytes(const struct client_exchange *exchange)
{
    return exchange->reply_bytes_max != 0 && exchange->reply_bytes > exchange->reply_bytes_max;
}

static bool
is_over(struct client_call *call, struct client_job *job, uint64_t deadline_ms)
{
    if (client__now_ms() >= deadline_ms)
        return true;
    if (call->client->interrupted || client_call_is_canceled(call))
        return true;
    return client__stall_defers(call, job);
}

/* Have the nodes rejected another job's credentials since this one began?  Jobs take turns to
 * probe, so each would otherwise wait for rejections of its own. */
static bool
shares_rejection(const struct client_job *job, const struct route_group *group)
{
    if (group == NULL || job->route.count > 0)
        return false;
    return group->leader == ROUTE_NO_NODE && group->rejected_ms > job->route.start_ms;
}

/* Take the job's steps that are due.  Returns the time of its next one. */
static uint64_t
job_advance(struct client_exchange *exchange, struct client_job *job)
{
    kiln_client *client = exchange->call->client;
    struct route_step step = {ROUTE_SEND, 0, 0};
    uint64_t deadline_ms = deadline_of(job);

    if (!job->done && !job->any_node && has_too_many_bytes(exchange))
        client__job_end(exchange, job, client__reply_too_big(exchange->reply_bytes_max));
    if (!job->done && is_over(exchange->call, job, deadline_ms))
        job_expire(exchange, job);
    paths_watch(exchange, job);
    job->defining = job->defining && client__now_ms() < job->defining_ms;
    while (!job->done && !job->defining && step.action != ROUTE_WAIT) {
        struct client_connection *connection = NULL;
        struct route_view view;
        uint32_t successor;
        bool rejected;

        if (job->line != NULL && !line_advance(exchange, job))
            return deadline_ms;
        if (is_barred(job)) {
            client__job_withdraw(exchange, job);
            continue;
        }
        ftk_mutex_lock(&client->mutex);
        view = view_of(exchange, job);
        if ((successor = successor_of(client, job, &view)) != 0) {
            ftk_mutex_unlock(&client->mutex);
            client__job_follow(exchange, job, successor);
            continue;
        }
        if (view.group != NULL)
            step = route_next(&job->route, &view);
        if (view.group != NULL && step.action == ROUTE_CANCEL)
            attempt_cancel(exchange, job, &view, step);
        else if (view.group != NULL && step.action != ROUTE_WAIT &&
                 (connection = attempt_begin(exchange, job, &view, step)) == NULL)
            step = (struct route_step){ROUTE_WAIT, 0, view.now_ms + BUSY_MS};
        rejected = step.action == ROUTE_WAIT && shares_rejection(job, view.group);
        if (rejected)
            memcpy(job->cause, client->rejection, sizeof(job->cause));
        ftk_mutex_unlock(&client->mutex);
        if (rejected) {
            client__job_fail(exchange, job, client__reply_error("INVALID %s", job->cause));
        } else if (view.group == NULL) {
            exchange->call->outdated = true;
            client__job_fail(
                exchange, job,
                client__reply_error("NOTFOUND database %s was dropped", client->database));
        } else if (connection != NULL) {
            attempt_send(exchange, job, connection);
        }
    }
    if (!job->done && job->route.wants_map)
        fetch_begin(exchange, job);
    job->route.wants_map = false;
    if (job->done)
        return 0;
    return job->defining || step.until_ms > deadline_ms ? deadline_ms : step.until_ms;
}

/* An EXISTS means that another client has defined a field with another type, which may do. */
static void
define_end(struct client_exchange *exchange, const kiln_reply *reply)
{
    bool failed =
        reply == NULL || (reply->type == KILN_REPLY_ERROR && reply->status != KILN_EXISTS);

    for (struct client_job *job = exchange->first; job != NULL; job = job->next) {
        if (job->defining && failed && !job->done)
            client__job_fail(exchange, job,
                             reply != NULL ? client__reply_error("%s", reply->data) : NULL);
        job->defining = false;
    }
}

/* Unlink the jobs that are done.  Returns true if there were any. */
static bool
jobs_collect(struct client_exchange *exchange)
{
    struct client_job *fetch = exchange->fetch, *define = exchange->define;
    struct client_job **helpers[] = {&exchange->fetch, &exchange->define};
    bool any = false;

    if (define != NULL && define->done)
        define_end(exchange, define->reply);
    if (fetch != NULL && fetch->reply != NULL &&
        (fetch->reply->status == KILN_OK || fetch->reply->status == KILN_NOTFOUND))
        (void)client__map_offer(exchange->call->client,
                                fetch->reply->status == KILN_OK ? fetch->reply : NULL);
    for (struct client_job **at = &exchange->first; *at != NULL;) {
        any |= (*at)->done;
        if ((*at)->done) {
            *at = (*at)->next;
        } else {
            exchange->last = *at;
            at = &(*at)->next;
        }
    }
    for (size_t i = 0; i < 2; i++) {
        if (*helpers[i] != NULL && (*helpers[i])->done) {
            client__job_release(*helpers[i]);
            ftk_free(*helpers[i]);
            *helpers[i] = NULL;
        }
    }
    return any;
}

/* ---- the loop ---- */

struct owner {
    struct client_job *job;
    size_t index; /* of its connection */
};

static size_t
polls_build(struct client_exchange *exchange)
{
    ftk_buffer_clear(&exchange->polls);
    ftk_buffer_clear(&exchange->owners);
    for (struct client_job *job = exchange->first; job != NULL; job = job->next) {
        for (size_t i = 0; i < ROUTE_ATTEMPTS_MAX; i++) {
            const struct client_connection *connection = job->connections[i];

            if (connection == NULL)
                continue;
            ftk_buffer_add(&exchange->polls,
                           &(struct pollfd){connection->stream.fd, connection->stream.events, 0},
                           sizeof(struct pollfd));
            ftk_buffer_add(&exchange->owners, &(struct owner){job, i}, sizeof(struct owner));
        }
    }
    return exchange->polls.failed || exchange->owners.failed
               ? 0
               : exchange->polls.size / sizeof(struct pollfd);
}

static void
events_take(struct client_exchange *exchange, uint64_t until_ms)
{
    size_t count = polls_build(exchange);
    struct pollfd *polls = (void *)exchange->polls.bytes;
    const struct owner *owners = (void *)exchange->owners.bytes;
    uint64_t now_ms = client__now_ms(), wait_ms = until_ms > now_ms ? until_ms - now_ms : 0;
    const struct client_line *line = count == 1 ? owners->job->line : NULL;
    const int poll_ms = wait_ms < FETCH_MS ? (int)wait_ms : FETCH_MS;

    if ((line != NULL ? ftk_spin_poll(line->spin, polls, poll_ms) : poll(polls, count, poll_ms)) <=
        0)
        return;
    for (size_t i = 0; i < count; i++) {
        struct client_connection *connection = owners[i].job->connections[owners[i].index];
        struct client_line *own = owners[i].job->line;
        kiln_reply *reply;
        ftk_status rc;

        if (polls[i].revents == 0 || connection == NULL)
            continue;
        if (own != NULL && (own->is_plain || !connection->is_probe))
            own->active_ms = client__now_ms();
        rc = client__connection_step(exchange->call->client, connection, &reply);
        if (rc != FTK_OK || reply != NULL)
            attempt_report(exchange, owners[i].job, connection, rc, reply);
    }
}

void
client__exchange_turn(struct client_exchange *exchange, bool waits)
{
    uint64_t until_ms = waits ? UINT64_MAX : 0;

    /* The caller of a turn that does not wait may have been away, and replies precede timers. */
    if (!waits)
        events_take(exchange, 0);
    if (exchange->pending > 0 && !exchange->canceled && may_cancel(exchange->first))
        exchange->canceled = ftk_interrupt_check() != FTK_OK;
    for (struct client_job *job = exchange->first; job != NULL; job = job->next) {
        uint64_t due_ms;

        if (exchange->canceled && !job->done)
            client__job_fail(exchange, job,
                             client__reply_error("CANCELED the call was interrupted"));
        due_ms = job_advance(exchange, job);
        until_ms = due_ms < until_ms ? due_ms : until_ms;
    }
    if (!jobs_collect(exchange) && waits) {
        events_take(exchange, until_ms);
        (void)jobs_collect(exchange);
    }
}

/* A call begins again if it loses its pins, but not if its own request has crashed their node. */
static void
pins_read(struct client_exchange *exchange)
{
    struct client_call *call = exchange->call;
    const kiln_reply *crash = NULL;

    client__snapshot_read(exchange);
    for (const struct client_job *job = exchange->first; job != NULL; job = job->next)
        if (client__reply_is(job->reply, "CRASHED"))
            crash = job->reply;
    call->has_crashed |= crash != NULL;
    call->outdated &= !call->has_crashed;
    for (struct client_job *job = exchange->first; job != NULL && crash != NULL; job = job->next) {
        if (!client__reply_is(job->reply, "CONFLICT"))
            continue;
        kiln_client_reply_free(job->reply);
        job->reply = client__reply_error("%s", crash->data);
    }
}

/* A short call would otherwise always end before the map that it has asked for arrives. */
void
client__exchange_finish(struct client_exchange *exchange)
{
    if (exchange->call->snapshot != NULL)
        pins_read(exchange);
    while (exchange->pending > 0)
        client__exchange_turn(exchange, true);
    if (exchange->fetch != NULL)
        exchange->fetch->deadline_ms = client__now_ms() + exchange->call->client->hedge_ms;
    while (exchange->fetch != NULL)
        client__exchange_turn(exchange, true);
    client__exchange_release(exchange);
}

void
client__exchange_release(struct client_exchange *exchange)
{
    for (struct client_job *job = exchange->first; job != NULL; job = job->next)
        if (!job->done)
            client__job_end(exchange, job, NULL);
    (void)jobs_collect(exchange);
    ftk_buffer_release(&exchange->node_loads);
    ftk_buffer_release(&exchange->polls);
    ftk_buffer_release(&exchange->owners);
}

ftk_status
client__job_run(struct client_call *call, struct client_job *job)
{
    struct client_exchange exchange = {.call = call};

    client__exchange_add(&exchange, job);
    if (job->line != NULL && job->line->connection != NULL)
        line_send(&exchange, job);
    client__exchange_finish(&exchange);
    return client_reply_status(job->reply);
}

void
client__job_of_request(const struct client_call *call, const struct client_request *request,
                       struct client_job *job_out)
{
    const bool has_operations =
        request->writes && (request->command == CLIENT_TXN || request->command == CLIENT_ALTER);
    const struct batch_operation *operation;

    *job_out = (struct client_job){.command = request->command,
                                   .partition = request->partition,
                                   .generation = request->generation,
                                   .part = {.writes = request->writes},
                                   .deadline_ms = call->deadline_ms,
                                   .patience_ms = request->patience_ms};
    client__part_words(&job_out->part, request->arguments, request->count);
    for (size_t n = 0;
         has_operations && n < request->count &&
         client__operation(request->arguments + n, request->count - n, &operation) == FTK_OK;
         n += 1 + operation->arity)
        job_out->part.operations++;
}

ftk_status
client_send(struct client_call *call, struct client_request *requests, size_t count)
{
    struct client_exchange exchange = {.call = call};
    const kiln_reply *worst = NULL;
    struct client_job *jobs = NULL;
    bool backfills = false;
    ftk_status rc;

    if (count == 1 && client__is_local(call->client)) { /* it needs no encoding */
        requests->reply = client__local_run(call, requests, call->deadline_ms);
        if (requests->reply != NULL || requests->writes)
            client__reply_worst(&worst, requests->reply);
        return client_reply_status(worst != NULL ? worst : requests->reply);
    }
    for (size_t i = 0; i < count; i++)
        requests[i].reply = NULL;
    FTK_TRY(FTK_NEW_ARRAY(&jobs, count + 1));
    for (size_t i = 0; i < count; i++) {
        client__job_of_request(call, &requests[i], &jobs[i]);
        backfills |= client__defines_unique(&requests[i]);
        client__exchange_add(&exchange, &jobs[i]);
    }
    if (backfills || (call->is_patient && jobs->command == CLIENT_ALTER))
        client__change_await(&exchange, jobs, backfills);
    client__exchange_finish(&exchange);
    for (size_t i = 0; i < count; i++) {
        client__claims_commit(call, &jobs[i]);
        if (jobs[i].reply == NULL && !requests[i].writes)
            rc = client_reply_status(NULL);
        else
            client__reply_worst(&worst, jobs[i].reply);
        requests[i].retired = client__job_is_retired(&jobs[i]);
        requests[i].reply = jobs[i].reply;
        jobs[i].reply = NULL;
        client__job_release(&jobs[i]);
    }
    if (worst != NULL)
        rc = client_reply_status(worst);
out:
    ftk_free(jobs);
    return rc;
}
