/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server.c -- the life of server and sessions, the turn, and the bound on what
 * all sessions hold together.
 *
 * A session moves only forward: OPEN to ENDING (server__end), either to CUT (server__cut), and any
 * to CLOSED (close_session).  Only `serve` and server_close close or free one.
 */
#include <stdio.h>

#include "ftk/mem.h"
#include "replication/server/server_internal.h"
#include "replication/server/server_shell.h"
#include "replication/server/server_cursors.h"
#include "replication/server/server_snapshot.h"
#include "replication/server/server_wait.h"

enum {
    /* A unit of work is a command or a KiB, about a microsecond; a visit with its send is 16.  Two
     * passes then stay well below the 10 ms that the loop may be held. */
    PASS_WORK = 3072,
    VISIT_WORK = 16,
    FREE_WORK_BYTES = 4 << 10, /* to free so many is a unit too */
    RETRY_MS = 5,
    SCRATCH_BYTES_MAX = 1 << 20,  /* the server's own buffers are not kept when they are larger */
    REPLY_BYTES_GUESS = 16 << 10, /* of a new session: 128 requests fill its window */
};

/* ---- lists ---- */

static void
link_init(struct link *link)
{
    link->previous = link->next = link;
}

static bool
link_is_alone(const struct link *link)
{
    return link->next == link;
}

static void
link_leave(struct link *link)
{
    link->previous->next = link->next;
    link->next->previous = link->previous;
    link_init(link);
}

static void
link_append(struct link *list, struct link *link)
{
    link_leave(link);
    *link = (struct link){list->previous, list};
    list->previous->next = link;
    list->previous = link;
}

static struct session *
session_of_turn(struct link *link)
{
    return (struct session *)(void *)link;
}

struct session *
server__session_after(struct server *server, struct session *session)
{
    struct link *link = session != NULL ? session->all.next : server->all.next;

    if (link == &server->all)
        return NULL;
    return (struct session *)(void *)((char *)link - offsetof(struct session, all));
}

void
server__ready(struct session *session)
{
    if (!session->is_ready)
        link_append(&session->server->ready, &session->turn);
    session->is_ready = true;
}

/* Without a look at any of them, so their is_ready stays false. */
static void
ready_all(struct server *server, struct link *list)
{
    if (link_is_alone(list))
        return;
    list->next->previous = server->ready.previous;
    server->ready.previous->next = list->next;
    list->previous->next = &server->ready;
    server->ready.previous = list->previous;
    link_init(list);
}

static void
walk_move(struct session *walker, struct session *to)
{
    struct session *from = walker->walk;

    walker->walk = to;
    if (to != NULL)
        to->walkers++;
    if (from != NULL && --from->walkers == 0 && from->state == SESSION_CLOSED)
        server__ready(from);
}

struct session *
server__walk(struct session *walker)
{
    walk_move(walker, server__session_after(walker->server, walker->walk));
    return walker->walk;
}

/* ---- what sessions hold ---- */

/* One that is cut counts no more: its buffers go in this turn, and the node bounds its calls. */
void
server__account(struct session *session)
{
    bool paused = session->state == SESSION_OPEN && session->paused;
    bool waiting = session->state == SESSION_OPEN && session->waiting;
    uint64_t bytes = 0;

    session->server->paused += (uint32_t)(paused - session->counted_paused);
    session->server->waiting += (uint32_t)(waiting - session->counted_waiting);
    session->counted_paused = paused;
    session->counted_waiting = waiting;
    if (session->state < SESSION_CUT) {
        bytes = session->input.capacity + resp_held_bytes(&session->parser) +
                session->transaction.commands.capacity + session->transaction.watched.capacity +
                session->stages.capacity + session->gathered.capacity + session->call_bytes +
                session->queued + server__forward_bytes(session);
        bytes += session->next != NULL ? session->next->bytes.capacity : 0;
        bytes += session->unfinished != NULL ? session->unfinished->bytes.capacity : 0;
        bytes += session->whole != NULL ? session->whole->bytes.capacity : 0;
    }
    FTK_ASSERT(session->server->held_bytes >= session->held_bytes);
    session->server->held_bytes += bytes - session->held_bytes;
    session->held_bytes = bytes;
}

void
server__cut(struct session *session, const char *reason)
{
    if (session->state >= SESSION_CUT)
        return;
    if (reason != NULL)
        ftk_log(session->server->options.log, FTK_LOG_WARNING, "client %s was disconnected: %s",
                session->address, reason);
    session->state = SESSION_CUT;
    server__account(session);
    server__ready(session);
}

void
server__end(struct session *session)
{
    if (session->state == SESSION_OPEN)
        session->state = SESSION_ENDING;
}

/* CLIENT NO-EVICT puts a session behind all others, but the bound holds for it too. */
static uint64_t
eviction_weight(const struct session *session)
{
    return session->no_evict ? session->held_bytes > 0 : 2 * session->held_bytes;
}

/* Rule 11.  Each round takes those within a factor of two of the largest, so there are few. */
static void
evict(struct server *server)
{
    uint64_t bytes_max = server->options.client_bytes_max;
    struct session *session = NULL;

    while (server->held_bytes > bytes_max) {
        uint64_t largest = 0;

        while ((session = server__session_after(server, session)) != NULL)
            if (eviction_weight(session) > largest)
                largest = eviction_weight(session);
        FTK_ASSERT(largest > 0);
        while ((session = server__session_after(server, session)) != NULL) {
            if (eviction_weight(session) > largest / 2 &&
                server->held_bytes > bytes_max - bytes_max / 8) {
                server->counts.evicted++;
                server__cut(session, "clients use too much memory, and it is among the largest");
            }
        }
    }
}

/* ---- sessions ---- */

struct session *
server_accept(struct server *server, void *socket, const char *address)
{
    struct session *session;

    if (ftk_zalloc(sizeof(*session) + server->groups * sizeof(session->groups[0]),
                   (void **)&session) != FTK_OK)
        return NULL;
    session->server = server;
    session->socket = socket;
    session->id = ++server->id_last;
    session->born_ms = server->options.host.now_ms(server->options.host.context);
    session->active_ms = session->taken_ms = session->born_ms;
    session->command_last = "NULL";
    session->busy_ms = UINT64_MAX;
    session->reply_bytes_guess = REPLY_BYTES_GUESS;
    snprintf(session->address, sizeof(session->address), "%s", address);
    link_init(&session->turn);
    link_init(&session->all);
    link_append(&server->all, &session->all);
    if (++server->clients + server->upstreams <= server->options.clients_max) {
        server->counts.connections++;
        return session;
    }
    server->counts.connections_refused++;
    ftk_buffer_clear(&server->reply);
    resp_error((struct resp_out){&server->reply, false}, "ERR max number of clients reached");
    server__reply(session, &server->reply);
    server__end(session);
    server__ready(session);
    return session;
}

void
session_receive(struct session *session, struct ftk_span bytes)
{
    struct server *server = session->server;

    FTK_ASSERT(session->state != SESSION_CLOSED);
    server->counts.input_bytes += bytes.size;
    if (session->state != SESSION_OPEN)
        return;
    if (session->input_offset >= session->input.size / 2) {
        ftk_buffer_consume(&session->input, session->input_offset);
        session->input_offset = 0;
    }
    ftk_buffer_add(&session->input, bytes.bytes, bytes.size);
    session->received_bytes += bytes.size;
    if (session->shell.host != NULL)
        server->options.host.shells->hear(session->shell.host);
    if (session->input.failed)
        server__cut(session, "out of memory for its input");
    server__account(session);
    server__ready(session);
}

void
session_drained(struct session *session)
{
    FTK_ASSERT(session->state != SESSION_CLOSED);
    server__ready(session);
}

void
session_wake(struct session *session)
{
    FTK_ASSERT(session->shell.host != NULL);
    server__ready(session);
}

void
session_ended(struct session *session, bool failed)
{
    FTK_ASSERT(session->state != SESSION_CLOSED);
    session->input_ended = true;
    if (failed)
        server__cut(session, NULL);
    server__ready(session);
}

static void
release_input(struct session *session)
{
    ftk_buffer_release(&session->input);
    session->input_offset = 0;
    resp_release(&session->parser);
    ftk_buffer_release(&session->gathered);
    session->giving = false;
    walk_move(session, NULL);
    server__shell_close(session);
    server__stream_abandon(session);
    server__hold_abandon(session);
    server__transaction_end(session);
}

static void
close_session(struct session *session, bool flush)
{
    struct server *server = session->server;

    FTK_ASSERT(session->state != SESSION_CLOSED && server->clients > 0);
    session->state = SESSION_CLOSED;
    server->work -= (int64_t)((session->call_bytes + session->queued) / FREE_WORK_BYTES);
    server->options.host.close(server->options.host.context, session->socket, flush);
    server->clients--;
    server__task_abandon(session);
    server__forward_login(session, (struct ftk_span){0}, (struct ftk_span){0});
    release_input(session);
    server__account(session);
}

static void
free_session(struct session *session)
{
    FTK_ASSERT(session->state == SESSION_CLOSED && session->first == NULL);
    FTK_ASSERT(session->held_bytes == 0 && session->call_bytes == 0 && session->walkers == 0);
    server__stages_drop(session);
    server__pins_close(session);
    server__cursor_close(session);
    link_leave(&session->turn);
    link_leave(&session->all);
    ftk_free(session->name);
    ftk_free(session->access);
    ftk_free(session->library);
    ftk_free(session->library_version);
    ftk_free(session);
}

/* ---- the turn ---- */

/* Rule 10. */
static void
watch_output(struct session *session)
{
    struct server *server = session->server;
    size_t queued = server->options.host.queued(server->options.host.context, session->socket);

    if (queued == 0 || queued < session->queued)
        session->taken_ms = server->now_ms;
    session->queued = queued;
    if (queued > 0 && server->now_ms - session->taken_ms >= server->options.stall_ms_max) {
        server->counts.stalled++;
        server__cut(session, "it does not read its replies");
    }
}

/* The stages of a shard are few and take its disk, so nobody may sit on one (rule 8). */
static void
watch_stages(struct session *session)
{
    struct server *server = session->server;

    if (session->stages.size == 0 || session->state != SESSION_OPEN)
        return;
    if (session->under_way > 0 || session->next != NULL || session->whole != NULL) {
        session->active_ms = server->now_ms;
    } else if (server->now_ms - session->active_ms >= server->options.stall_ms_max) {
        server->counts.stalled++;
        server__cut(session, "it stalled in the middle of a large request");
    }
}

/* Buffers that hold nothing are freed, and the socket is read only while there is room. */
static void
settle_input(struct session *session)
{
    struct server *server = session->server;
    size_t unparsed = session->input.size - session->input_offset;
    bool scarce = server->held_bytes > server->options.client_bytes_max / 2;
    bool pause = session->state == SESSION_OPEN &&
                 (unparsed >= (scarce ? 1 : SERVER_SHARE_BYTES) || session->busy_ms != UINT64_MAX);

    if (session->state != SESSION_OPEN) {
        release_input(session);
    } else if (unparsed == 0) {
        ftk_buffer_release(&session->input);
        session->input_offset = 0;
    }
    resp_trim(&session->parser);
    if (pause != session->paused && !session->input_ended) {
        session->paused = pause;
        server->options.host.pause(server->options.host.context, session->socket, pause);
    }
}

/* What waits for the node's `done` or for the host needs no list: those make it ready. */
static void
schedule(struct session *session, bool more)
{
    struct server *server = session->server;
    bool waits_briefly = session->waiting && !session->shell.running &&
                         server->now_ms - session->wait_ms < SERVER_TICK_MS;

    if (more)
        server__ready(session);
    else if (session->busy_ms != UINT64_MAX || waits_briefly || server__wants_more(session) ||
             server__forward_polls(session))
        link_append(&server->retrying, &session->turn);
    else if (session->queued > 0 || session->waiting || session->stages.size > 0 ||
             session->forwarded > 0 || server__may_have_gone(session))
        link_append(&server->ticking, &session->turn);
}

/* Commands first, for their replies go out in the same send; then again, if that has made room. */
static void
serve(struct session *session)
{
    bool more = false;

    if (session->state < SESSION_CUT)
        watch_output(session);
    if (session->state < SESSION_CUT) {
        bool had_room;

        server__reclaim(session);
        more = server__input(session);
        more |= server__forward_turn(session);
        had_room = server__has_room(session);
        more |= server__deliver(session);
        more |= !had_room && server__has_room(session);
        more |= server__review(session);
        watch_stages(session);
        server__probe(session);
    }
    if (session->state == SESSION_CUT)
        close_session(session, false);
    else if (session->state == SESSION_ENDING && session->first == NULL && session->queued == 0)
        close_session(session, true);
    link_leave(&session->turn);
    session->is_ready = false;
    if (session->state == SESSION_CLOSED) {
        server__calls_abandon(session);
        if (session->under_way == 0 && session->walkers == 0)
            free_session(session);
        return;
    }
    settle_input(session);
    server__account(session);
    schedule(session, more);
}

static void
pass_begin(struct server *server)
{
    const struct server_host *host = &server->options.host;

    server->pass++;
    server->work = PASS_WORK;
    server->latency.now_us =
        host->now_us != NULL ? host->now_us(host->context) : server->now_ms * 1000;
}

/* The requests that have arrived go to the node before its turn, so that they share an entry. */
static void
pass_of_input(struct server *server)
{
    pass_begin(server);
    for (struct link *link = server->ready.next; link != &server->ready && server->work > 0;
         link = link->next) {
        server->work--;
        server__input(session_of_turn(link));
        server__account(session_of_turn(link));
    }
}

/* Each session once at most; those for which the work does not suffice come first next time. */
static void
pass_of_output(struct server *server)
{
    struct link *last = server->ready.previous;
    bool ended = link_is_alone(&server->ready);

    pass_begin(server);
    while (!ended && server->work > 0) {
        ended = server->ready.next == last;
        server->work -= VISIT_WORK;
        serve(session_of_turn(server->ready.next));
    }
}

static void
learn_id(struct server *server)
{
    struct node_status status;

    node_status(server->options.node, &status);
    server->id = status.id;
    if (server->groups == 0)
        server->groups = status.groups;
}

static uint64_t
turn_node(struct server *server)
{
    uint64_t due_ms;

    server->submitted = false;
    due_ms = node_turn(server->options.node);
    if (server->id == 0)
        learn_id(server);
    return due_ms;
}

static void
trim_scratch(struct ftk_buffer *buffer)
{
    if (buffer->capacity > SCRATCH_BYTES_MAX)
        ftk_buffer_release(buffer);
}

/* Returns when one of them is next due. */
static uint64_t
drivers_turn(struct server *server)
{
    uint64_t schemas_ms = schema_driver_turn(&server->schemas, server->id, server->now_ms);
    uint64_t commits_ms = commit_driver_turn(&server->commits, server->id, server->now_ms);
    uint64_t splits_ms = split_driver_turn(&server->splits, server->id, server->now_ms);
    uint64_t due_ms = schemas_ms < commits_ms ? schemas_ms : commits_ms;

    server->submitted |= server->schemas.acted || server->commits.acted || server->splits.acted;
    server->schemas.acted = server->commits.acted = server->splits.acted = false;
    return splits_ms < due_ms ? splits_ms : due_ms;
}

uint64_t
server_turn(struct server *server)
{
    uint64_t due_ms, runs_due_ms, drivers_due_ms, holds_due_ms, waits_due_ms;

    server->now_ms = server->options.host.now_ms(server->options.host.context);
    ready_all(server, &server->retrying);
    if (server->now_ms >= server->tick_ms) {
        server->tick_ms = server->now_ms + SERVER_TICK_MS;
        ready_all(server, &server->ticking);
    }
    pass_of_input(server);
    due_ms = turn_node(server);
    server__users_watch(server);
    pass_of_output(server);
    evict(server);
    holds_due_ms = server__holds_turn(server);
    runs_due_ms = server__batches_start(server);
    runs_due_ms = holds_due_ms < runs_due_ms ? holds_due_ms : runs_due_ms;
    server__pins_turn(server);
    server__cursors_turn(server);
    server__streams_turn(server);
    drivers_due_ms = drivers_turn(server);
    runs_due_ms = drivers_due_ms < runs_due_ms ? drivers_due_ms : runs_due_ms;
    server__drops_submit(server);
    if (server->submitted)
        due_ms = turn_node(server);
    waits_due_ms = server__waits_turn(server);
    due_ms = waits_due_ms < due_ms ? waits_due_ms : due_ms;
    trim_scratch(&server->arguments);
    trim_scratch(&server->reply);
    trim_scratch(&server->output);

    if (!link_is_alone(&server->ready))
        return server->now_ms;
    if (!link_is_alone(&server->ticking) && server->tick_ms < due_ms)
        due_ms = server->tick_ms;
    if ((!link_is_alone(&server->retrying) || server->drops.size > 0) &&
        server->now_ms + RETRY_MS < due_ms)
        due_ms = server->now_ms + RETRY_MS;
    return runs_due_ms < due_ms ? runs_due_ms : due_ms;
}

/* ---- life ---- */

ftk_status
server_open(const struct server_options *options, struct server **server_out)
{
    struct server *server = NULL;
    char *password = NULL;
    ftk_status rc = FTK_OK;

    *server_out = NULL;
    if (options->password != NULL)
        FTK_TRY(ftk_strdup(options->password, &password));
    FTK_TRY(FTK_NEW(&server));
    server->options = *options;
    server->options.password = password;
    password = NULL;
    if (options->clients_max == 0)
        server->options.clients_max = 10000;
    if (options->client_bytes_max == 0)
        server->options.client_bytes_max = 256u << 20;
    if (options->stale_ms_max == 0)
        server->options.stale_ms_max = 5000;
    if (options->stall_ms_max == 0)
        server->options.stall_ms_max = 30000;
    ftk_random_seed(&server->random, options->seed);
    server->schemas = (struct schema_driver){.node = options->node,
                                             .log = options->log,
                                             .context = options->host.context,
                                             .database = options->host.database,
                                             .submit = options->host.submit};
    server->commits.options = server->splits.options = &server->options;
    server->now_ms = server->started_ms = options->host.now_ms(options->host.context);
    link_init(&server->all);
    link_init(&server->ready);
    link_init(&server->retrying);
    link_init(&server->ticking);
    learn_id(server);
    FTK_ASSERT(server->groups >= 1 && server->groups <= NODE_GROUPS_MAX);
    *server_out = server;
out:
    ftk_free(password);
    return rc;
}

void
server_close(struct server *server)
{
    struct session *session = NULL;

    if (server == NULL)
        return;
    while ((session = server__session_after(server, session)) != NULL)
        if (session->state != SESSION_CLOSED)
            close_session(session, session->state != SESSION_CUT);
    while ((session = server__session_after(server, NULL)) != NULL) {
        for (struct call *call = session->first; call != NULL; call = call->next)
            call->under_way = false; /* the node is closed, and has forgotten it */
        server__calls_abandon(session);
        free_session(session);
    }
    FTK_ASSERT(server->clients == 0 && server->held_bytes == 0);
    server__streams_close(server);
    server__holds_close(server);
    schema_driver_close(&server->schemas);
    commit_driver_close(&server->commits);
    split_driver_close(&server->splits);
    while (server->spare != NULL) {
        struct call *call = server->spare;

        server->spare = call->next;
        ftk_buffer_release(&call->bytes);
        ftk_free(call);
    }
    machine_reply_release(&server->drop.request.reply);
    ftk_buffer_release(&server->drop.bytes);
    ftk_buffer_release(&server->drops);
    ftk_buffer_release(&server->batch_queues);
    ftk_buffer_release(&server->waits);
    ftk_buffer_release(&server->arguments);
    ftk_buffer_release(&server->piece);
    ftk_buffer_release(&server->reply);
    ftk_buffer_release(&server->output);
    ftk_free((void *)(uintptr_t)server->options.password);
    ftk_free(server);
}
