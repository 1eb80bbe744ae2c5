/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_forward.c -- forwards a session's calls to the leader (rule 18).
 *
 * A *forwarded* call holds RESP commands instead of a request, and the reply to the last of them is
 * its reply.  The *upstream* is the session's own connection to the leader's client port.  It has
 * no state but the user and the protocol, so it can be replaced between any two calls.
 * But one that has served a SQL session is *tied*.  Its end also ends the client's
 * connection, or the rest of a transaction would run outside it.
 *
 * The forwarded calls of a session are a list, in the order of their replies:
 *
 *     first            answering            unsent
 *     | refused ...    | sent ...           | not sent ...
 *
 * Refused calls are sent again once no call is in flight.  They fail if a later call succeeds.
 */
#include <string.h>

#include "ftk/mem.h"
#include "protocol/resp/resp_code.h"
#include "protocol/resp/resp_scan.h"
#include "replication/server/server_partitions.h"

enum {
    PATIENCE_MS = 5000, /* for a leader that accepts the call */
    DEPOSED_MS = 2000,  /* for a reply from a node that no longer leads */
    PAUSE_MS = 10,      /* between attempts */
    BACKLOG_BYTES = 256 << 10,
    LINE_BYTES_MAX = 4096, /* of an error */
};

struct forward {
    struct ftk_buffer login; /* the AUTH command, or empty */
    struct call *first, *last, *answering, *unsent;
    size_t unsent_offset;
    uint64_t progress_ms; /* when the list began, or a call last finished */
    uint32_t hint;        /* the member that a refusal has named; 0: none */
    uint32_t sql_group;   /* of the SQL session that it forwards; 0: none */

    void *socket; /* NULL: there is no upstream */
    uint32_t leader;
    bool resp3;
    uint64_t dial_ms;    /* the earliest time of the next attempt */
    uint64_t trusted_ms; /* when it last was the leader, or sent something */
    uint32_t greetings;  /* replies that must arrive before a call is sent */
    bool ended, paused, is_tied;
    struct ftk_buffer input;

    /* The reply that is arriving. */
    struct resp_scanner scanner;
    uint32_t replies; /* that `answering` has had */
    bool refused;     /* one of them is a refusal */
    bool is_line;     /* an error or an integer, which is collected in `line` */
    struct ftk_buffer line;
};

bool
server__forwards(const struct session *session)
{
    const struct server *server = session->server;

    return server->options.host.dial != NULL && !session->direct && server->id != 0 &&
           node_failure(server->options.node) == NULL;
}

bool
server_is_busy(const struct server *server)
{
    return server->under_way > 0;
}

size_t
server__forward_bytes(const struct session *session)
{
    const struct forward *forward = session->forward;

    return forward != NULL ? sizeof(*forward) + forward->login.capacity + forward->input.capacity
                           : 0;
}

bool
server__is_refusal(struct ftk_span reply)
{
    static const char *const codes[] = {"-MOVED", "-NOTLEADER", "-CLUSTERDOWN", "-TRYAGAIN"};

    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++)
        if (resp_code_is(reply, codes[i]))
            return true;
    return false;
}

/* ---- calls ---- */

void
server__forward(struct call *call, struct ftk_buffer commands, uint32_t count)
{
    struct session *session = call->session;
    struct forward *forward;

    ftk_buffer_release(&call->bytes);
    call->bytes = commands;
    if (commands.failed || (session->forward == NULL && FTK_NEW(&session->forward) != FTK_OK)) {
        server__cut(session, "out of memory for its request");
        return;
    }
    forward = session->forward;
    call->commands = count;
    call->under_way = true;
    session->alone |= call->alone;
    session->under_way++;
    session->forwarded++;
    session->server->under_way++;
    session->server->counts.forwarded++;
    session->wrote_elsewhere |= call->kind == CALL_WRITE;
    server__call_charge(call);
    if (forward->first == NULL)
        forward->progress_ms = session->server->now_ms;
    *(forward->first != NULL ? &forward->last->next_forwarded : &forward->first) = call;
    forward->last = call;
    if (forward->answering == NULL)
        forward->answering = call;
    if (forward->unsent == NULL)
        forward->unsent = call;
}

bool
server__forward_request(struct call *call)
{
    struct ftk_buffer commands = {0};
    size_t count = 1;

    if (call->kind == CALL_WATCH) {
        resp_array((struct resp_out){&commands, false}, 1);
        resp_text((struct resp_out){&commands, false}, "KILN.WATCH");
    } else if (call->kind != CALL_PIECE && !call->incomplete && !call->bytes.failed) {
        count = request_to_commands(ftk_buffer_span(&call->bytes), &commands);
    }
    if (count == 0 || commands.size == 0) {
        ftk_buffer_release(&commands);
        return false;
    }
    call->repeatable = call->kind != CALL_WRITE;
    server__forward(call, commands, (uint32_t)count);
    return true;
}

static void
command_forward(struct command *command, uint32_t group, bool repeatable)
{
    const struct resp_parser *parser = &command->session->parser;
    struct ftk_buffer commands = {0};
    struct resp_out out = {&commands, false};
    struct call *call = server__call_enqueued(command);

    if (call == NULL)
        return;
    resp_array(out, resp_count(parser));
    for (size_t n = 0; n < resp_count(parser); n++)
        resp_bulk(out, resp_bytes(parser, n).bytes, resp_bytes(parser, n).size);
    call->request.group = group;
    call->alone = true;
    call->repeatable = repeatable;
    server__forward(call, commands, 1);
}

/* An executed call must not be overtaken, so only the calls after the last one are forwarded. */
void
server__reclaim(struct session *session)
{
    const struct call *executed = NULL;
    bool forwards = session->state == SESSION_OPEN;

    if (!session->reclaims || session->reads + session->writes > 0)
        return;
    session->reclaims = false;
    for (const struct call *call = session->first; call != NULL; call = call->next)
        if (call->kind != CALL_REPLY && !call->reclaimed)
            executed = call;
    for (struct call *call = session->first; call != NULL; call = call->next) {
        if (call->reclaimed) {
            call->reclaimed = false;
            session->alone &= !call->alone;
            call->unworded = !forwards || executed != NULL || !server__forward_request(call);
            forwards &= !call->unworded || executed != NULL;
            if (call->unworded)
                server__call_conclude(call, true);
        }
        if (call == executed)
            executed = NULL;
    }
}

/* The first call ends with the reply that it has.  Without one, it gets this node's refusal. */
static void
first_finish(struct session *session, bool refused)
{
    struct forward *forward = session->forward;
    struct call *call = forward->first;

    forward->first = call->next_forwarded;
    if (forward->answering == call)
        forward->answering = forward->first;
    if (forward->unsent == call) {
        forward->unsent = forward->first;
        forward->unsent_offset = 0;
    }
    forward->progress_ms = session->server->now_ms;
    call->under_way = call->streaming = false;
    session->alone &= !call->alone;
    session->under_way--;
    session->forwarded--;
    session->server->under_way--;
    if (refused && call->request.reply.bytes.size == 0)
        resp_error((struct resp_out){&call->request.reply.bytes, call->resp3},
                   "CLUSTERDOWN This node cannot reach a leader");
    server__call_conclude(call, refused);
}

static void
all_refuse(struct session *session)
{
    while (session->forward->first != NULL)
        first_finish(session, true);
}

/* ---- commands of the server ---- */

static bool
sql_forward(struct command *command, const struct local_command *found)
{
    struct session *session = command->session;
    struct command named = *command; /* its argument 1 is the database */
    uint32_t group;

    named.arguments += found->run == server__shell_input;
    named.count = 2;
    if (session->forward != NULL && session->forward->is_tied)
        group = session->forward->sql_group;
    else if (session->shell.host != NULL || command->count == 2 || !server__forwards(session) ||
             !server__batch_is_elsewhere(&named, &group, &(bool){false}))
        return false;
    command_forward(command, group, false);
    if (session->forward != NULL)
        session->forward->sql_group = group;
    return true;
}

bool
server__forward_local(struct command *command, const struct local_command *found)
{
    const struct session *session = command->session;
    const struct server *server = command->server;
    bool repeatable = found->run == server__wait;
    uint32_t group = 1;

    if (found->run == server__shell_sql || found->run == server__shell_input ||
        found->run == server__shell_more || found->run == server__shell_cancel)
        return !session->waiting && sql_forward(command, found);
    if (!server__forwards(session) || session->waiting || session->progress.database != 0)
        return false;
    if (found->run == server__batch) {
        if (!server__batch_is_elsewhere(command, &group, &repeatable))
            return false;
    } else if ((!repeatable && found->run != server__db_create && found->run != server__db_drop &&
                found->run != server__db_alter) ||
               node_leader(server->options.node, 1) == server->id) {
        return false;
    }
    command_forward(command, group, repeatable);
    return true;
}

bool
server__shows_cluster_support(const struct local_command *found)
{
    return strncmp(found->name, "cluster", strlen("cluster")) == 0 ||
           found->run == server__readonly || found->run == server__readwrite ||
           strcmp(found->name, "asking") == 0;
}

bool
server__knows_writes(struct command *command)
{
    struct session *session = command->session;
    struct call *call;

    if (!session->wrote_elsewhere || !server__forwards(session) || command->in_transaction)
        return true;
    if (session->progress.accepted) {
        resp_error(command->out, "TRYAGAIN No leader has confirmed this connection's writes");
    } else if ((call = server__call(command, CALL_WATCH, (struct route){0})) != NULL) {
        call->alone = call->silent = call->wants_index = true;
        session->progress.accepted = command->again = command->stepping = true;
    }
    return false;
}

/* ---- the upstream ---- */

static void
upstream_close(struct session *session)
{
    const struct server_host *host = &session->server->options.host;
    struct forward *forward = session->forward;

    if (forward->is_tied)
        server__cut(session, NULL);
    if (forward->socket != NULL) {
        host->close(host->context, forward->socket, false);
        session->server->upstreams--;
    }
    ftk_buffer_release(&forward->input);
    ftk_buffer_release(&forward->line);
    *forward = (struct forward){.login = forward->login,
                                .first = forward->first,
                                .last = forward->last,
                                .answering = forward->first,
                                .unsent = forward->first,
                                .progress_ms = forward->progress_ms,
                                .hint = forward->hint,
                                .sql_group = forward->sql_group,
                                .dial_ms = forward->dial_ms};
}

/* Calls in flight are repeated if that is harmless.  Otherwise the session ends with UNKNOWN. */
static void
upstream_break(struct session *session)
{
    struct forward *forward = session->forward;
    struct call *doubtful = forward->answering;

    if (doubtful != NULL && doubtful->streaming)
        server__cut(session, "the rest of its reply cannot be read");
    while (doubtful != NULL && doubtful != forward->unsent && doubtful->repeatable)
        doubtful = doubtful->next_forwarded;
    if (doubtful != NULL && doubtful != forward->unsent) {
        session->server->counts.unknown++;
        doubtful->last = doubtful->unworded = true;
        server__end(session);
        all_refuse(session);
    }
    upstream_close(session);
}

struct ftk_span
server__login(const struct session *session)
{
    return session->forward != NULL ? ftk_buffer_span(&session->forward->login)
                                    : (struct ftk_span){0};
}

void
server__forward_login(struct session *session, struct ftk_span user, struct ftk_span password)
{
    struct resp_out out = {NULL, false};

    if (session->forward != NULL) {
        all_refuse(session);
        upstream_close(session);
        ftk_buffer_release(&session->forward->login);
        ftk_free(session->forward);
        session->forward = NULL;
    }
    if (session->server->options.host.dial == NULL || password.size == 0)
        return;
    if (FTK_NEW(&session->forward) == FTK_OK) {
        out.buffer = &session->forward->login;
        resp_array(out, 3);
        resp_text(out, "AUTH");
        resp_bulk(out, user.bytes, user.size);
        resp_bulk(out, password.bytes, password.size);
    }
    if (out.buffer == NULL || out.buffer->failed)
        server__cut(session, "out of memory for its password");
}

static const struct member *
leader_find(const struct session *session)
{
    const struct forward *forward = session->forward;
    uint32_t group = forward->first->request.group;
    struct node_group_status status;
    const struct member *leader;

    if (!node_has_group(session->server->options.node, group))
        group = 1;
    leader = server__group(session->server, group, &status);
    return forward->hint != 0 ? members_find(status.members, forward->hint) : leader;
}

/* READWRITE marks the upstream as direct, so that no call is forwarded twice. */
static void
upstream_dial(struct session *session, const struct member *leader)
{
    static const char hello[] = "HELLO 3\r\n", direct[] = "READWRITE\r\n";
    struct server *server = session->server;
    const struct server_host *host = &server->options.host;
    struct forward *forward = session->forward;

    forward->socket = host->dial(host->context, leader->client_address, session);
    forward->leader = leader->id;
    forward->resp3 = session->resp3;
    forward->dial_ms = server->now_ms + PAUSE_MS;
    forward->trusted_ms = server->now_ms;
    forward->greetings = 1u + (forward->login.size > 0) + session->resp3;
    server->upstreams++;
    if (forward->login.size > 0)
        host->send(host->context, forward->socket, ftk_buffer_span(&forward->login));
    if (session->resp3)
        host->send(host->context, forward->socket,
                   (struct ftk_span){(const uint8_t *)hello, strlen(hello)});
    host->send(host->context, forward->socket,
               (struct ftk_span){(const uint8_t *)direct, strlen(direct)});
}

static void
upstream_send(struct session *session)
{
    const struct server_host *host = &session->server->options.host;
    struct forward *forward = session->forward;
    struct ftk_buffer *batch = &session->server->output;

    ftk_buffer_clear(batch);
    while (forward->unsent != NULL && batch->size < BACKLOG_BYTES) {
        const struct ftk_buffer *bytes = &forward->unsent->bytes;
        size_t left = bytes->size - forward->unsent_offset;
        size_t size = left < BACKLOG_BYTES ? left : BACKLOG_BYTES;

        ftk_buffer_add(batch, bytes->bytes + forward->unsent_offset, size);
        forward->unsent_offset = size < left ? forward->unsent_offset + size : 0;
        if (size == left)
            forward->unsent = forward->unsent->next_forwarded;
    }
    session->server->work -= (int64_t)(batch->size >> 9);
    if (batch->failed)
        server__cut(session, "out of memory for its request");
    else
        host->send(host->context, forward->socket, ftk_buffer_span(batch));
}

/* ---- replies ---- */

static void
reply_replace(struct call *call, struct ftk_span reply)
{
    ftk_buffer_clear(&call->request.reply.bytes);
    ftk_buffer_add(&call->request.reply.bytes, reply.bytes, reply.size);
}

/* A node's catalog may lack a new database, and so the leader that NOTLEADER names. */
static void
hint_take(struct session *session, struct ftk_span line)
{
    static const char code[] = "-NOTLEADER ";
    struct node_group_status status;

    session->forward->hint = 0;
    if (session->forward->answering->request.group != 1 || line.size < sizeof(code) + 2 ||
        !resp_code_is(line, "-NOTLEADER"))
        return;
    node_group_status(session->server->options.node, 1, &status);
    for (size_t i = 0; i < status.members->count; i++) {
        const char *address = status.members->at[i].client_address;

        if (strlen(code) + strlen(address) + 2 == line.size &&
            memcmp(line.bytes + strlen(code), address, strlen(address)) == 0)
            session->forward->hint = status.members->at[i].id;
    }
}

/* The reply that has begun is a result, so earlier calls can no longer be repeated. */
static void
result_begin(struct session *session)
{
    struct forward *forward = session->forward;

    while (forward->first != forward->answering)
        first_finish(session, true);
    ftk_buffer_clear(&forward->first->request.reply.bytes);
    forward->hint = 0;
    forward->is_tied = forward->sql_group != 0;
}

static void
last_reply_end(struct session *session, struct ftk_span line)
{
    struct forward *forward = session->forward;
    struct call *call = forward->answering;
    int64_t index = -1;

    if (forward->refused && line.size > 0 && line.bytes[0] == '-') {
        forward->answering = call->next_forwarded;
        return;
    }
    if (line.size > 0) {
        result_begin(session);
        reply_replace(call, line);
    }
    if (line.size > 3 && line.bytes[0] == ':')
        (void)resp_number((struct ftk_span){line.bytes + 1, line.size - 3}, &index);
    call->request.index = (uint64_t)index;
    if (call->kind == CALL_WRITE && resp_code_is(line, "-UNKNOWN")) {
        call->last = true;
        server__end(session);
    }
    if (resp_code_is(line, "-CRASHED")) { /* the client gets it before its connection ends */
        forward->is_tied = false;
        call->last = true;
        server__end(session);
    }
    first_finish(session, call->kind == CALL_WATCH && index < 0);
    forward->ended |= call->last;
}

/* ERR means that the leader takes no connection, as when it has too many clients.  No call has been
 * sent yet, so that counts as a refusal. */
static void
greeting_end(struct session *session, struct ftk_span line)
{
    struct forward *forward = session->forward;
    bool is_busy = resp_code_is(line, "-ERR");

    forward->greetings--;
    if (line.size == 0 || line.bytes[0] != '-')
        return;
    forward->ended = true;
    for (struct call *call = forward->first; call != NULL; call = call->next_forwarded) {
        struct ftk_buffer *reply = &call->request.reply.bytes;

        ftk_buffer_clear(reply);
        if (is_busy)
            ftk_buffer_printf(reply, "-TRYAGAIN The leader refuses the connection: ");
        ftk_buffer_add(reply, line.bytes + is_busy, line.size - is_busy);
    }
    if (!is_busy && !server__is_refusal(line))
        all_refuse(session);
}

static void
reply_end(struct session *session)
{
    struct forward *forward = session->forward;
    struct ftk_span line = ftk_buffer_span(&forward->line);

    if (forward->greetings > 0) {
        greeting_end(session, line);
    } else {
        if (!forward->refused && server__is_refusal(line)) {
            forward->refused = true;
            reply_replace(forward->answering, line);
            hint_take(session, line);
        }
        if (++forward->replies == forward->answering->commands) {
            last_reply_end(session, line);
            forward->replies = 0;
            forward->refused = false;
        }
    }
    ftk_buffer_clear(&forward->line);
}

/* Take a reply, or a part of one.  Returns false if the upstream is of no further use. */
static bool
reply_take(struct session *session, struct ftk_span *input)
{
    struct forward *forward = session->forward;
    struct call *call = forward->greetings == 0 ? forward->answering : NULL;
    struct ftk_span taken = *input;
    bool is_last = call != NULL && forward->replies + 1 == call->commands;
    enum resp_scan scan;

    if (forward->greetings == 0 &&
        (call == NULL || (call == forward->unsent && (is_last || forward->unsent_offset == 0))))
        return false;
    if (forward->scanner.values == 0) {
        forward->is_line = input->bytes[0] == '-' || input->bytes[0] == ':';
        if (is_last && !forward->is_line) {
            result_begin(session);
            call->streaming = true;
        }
    }
    scan = resp_scan(&forward->scanner, input);
    taken.size -= input->size;
    if (forward->is_line) {
        ftk_buffer_add(&forward->line, taken.bytes, taken.size);
    } else if (is_last && !call->silent) {
        ftk_buffer_add(&call->request.reply.bytes, taken.bytes, taken.size);
        server__call_charge(call);
        if (call->request.reply.bytes.failed)
            server__cut(session, "out of memory for its reply");
    }
    if (scan == RESP_SCAN_BROKEN || forward->line.failed || forward->line.size > LINE_BYTES_MAX)
        return false;
    if (scan == RESP_SCAN_END)
        reply_end(session);
    return true;
}

/* The upstream is read only while the client takes its replies. */
static void
upstream_read(struct session *session)
{
    struct server *server = session->server;
    struct forward *forward = session->forward;
    struct ftk_span input = ftk_buffer_span(&forward->input);
    bool closed = forward->ended, pause = session->queued > server->options.client_bytes_max / 8;

    server->work -= (int64_t)(input.size >> 9);
    if (input.size > 0 || pause)
        forward->trusted_ms = server->now_ms;
    forward->ended = forward->input.failed;
    while (input.size > 0 && !forward->ended)
        forward->ended |= !reply_take(session, &input);
    ftk_buffer_release(&forward->input);
    pause |= session->queued > SERVER_STREAM_BYTES && !session->paused;
    if (closed || forward->ended) {
        upstream_break(session);
    } else if (pause != forward->paused) {
        forward->paused = pause;
        server->options.host.pause(server->options.host.context, forward->socket, pause);
    }
}

void
session_upstream_receive(struct session *session, struct ftk_span bytes)
{
    ftk_buffer_add(&session->forward->input, bytes.bytes, bytes.size);
    server__ready(session);
}

void
session_upstream_ended(struct session *session)
{
    session->forward->ended = true;
    server__ready(session);
}

/* ---- the turn ---- */

/* Give up, connect or send.  The list is not empty. */
static void
calls_advance(struct session *session)
{
    struct server *server = session->server;
    const struct server_host *host = &server->options.host;
    struct forward *forward = session->forward;
    const struct member *leader = leader_find(session);
    bool current =
        leader != NULL && leader->id == forward->leader && forward->resp3 == session->resp3;
    bool in_flight = forward->answering != forward->unsent || forward->unsent_offset > 0;

    if (current || forward->paused)
        forward->trusted_ms = server->now_ms;
    if (in_flight && server->now_ms - forward->trusted_ms >= DEPOSED_MS) {
        upstream_break(session);
    } else if (!in_flight && server->now_ms - forward->progress_ms >= PATIENCE_MS) {
        all_refuse(session);
        upstream_close(session);
    } else if (!in_flight && forward->socket != NULL &&
               (!current || forward->first != forward->answering)) {
        upstream_close(session);
    }
    if (forward->first == NULL || session->state >= SESSION_CUT)
        return;
    if (forward->socket == NULL) {
        if (leader != NULL && server->now_ms >= forward->dial_ms &&
            server->clients + server->upstreams < server->options.clients_max)
            upstream_dial(session, leader);
    } else if (forward->greetings == 0 && forward->unsent != NULL &&
               ((current && forward->first == forward->answering) || forward->unsent_offset > 0) &&
               host->queued(host->context, forward->socket) < BACKLOG_BYTES) {
        upstream_send(session);
    }
}

bool
server__forward_turn(struct session *session)
{
    struct forward *forward = session->forward;
    uint32_t before = session->forwarded;

    if (forward == NULL)
        return false;
    if (forward->socket != NULL)
        upstream_read(session);
    if (forward->first != NULL && session->state < SESSION_CUT)
        calls_advance(session);
    return session->forwarded < before;
}

bool
server__forward_polls(const struct session *session)
{
    const struct forward *forward = session->forward;

    return session->forwarded > 0 && (forward->socket == NULL || forward->unsent != NULL ||
                                      forward->answering == NULL || forward->paused);
}
