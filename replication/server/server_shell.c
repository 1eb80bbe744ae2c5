/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_shell.c -- KILN.SHELL and KILN.SESSION: work for a session's shell.
 *
 * A command hands its request to the session's shell, and then runs again until the shell has a
 * reply.  The shell exists only while it has a request, input or a transaction.
 */
#include "replication/server/server_shell.h"

#include <stdio.h>

#include "replication/server/server_partitions.h"

enum { REPLY_MS = 1000 }; /* so that the client can distinguish a slow command from a dead node */

void
server__shell_close(struct session *session)
{
    if (session->shell.host != NULL)
        session->server->options.host.shells->close(session->shell.host);
    session->shell = (struct session_shell){0};
}

static void
reply_await(struct command *command)
{
    struct session *session = command->session;
    struct server *server = command->server;
    enum shell_state state;

    if (!session->waiting)
        session->wait_ms = server->now_ms;
    state = server->options.host.shells->reply(
        session->shell.host, server->now_ms - session->wait_ms >= REPLY_MS, command->out);
    command->again = session->waiting = state == SHELL_SILENT;
    session->shell.running = state <= SHELL_RUNNING;
    if (state == SHELL_IN_TXN)
        session->shell.in_txn = true;
    if (state == SHELL_ENDED)
        server__shell_close(session);
}

static void
barrier_done(struct node_request *request)
{
    struct call *call = (struct call *)(void *)request;

    call->session->progress.confirmed = request->outcome == NODE_DONE;
    server__own_call_end(call);
}

/* A linearizable read passes the node's read barrier.  Returns false if it waits or is answered. */
static bool
barrier_pass(struct command *command, uint32_t group)
{
    struct progress *progress = &command->session->progress;
    struct call *call;

    if (progress->accepted) {
        if (!progress->confirmed)
            resp_error(command->out, "TRYAGAIN The leader is changing");
        return progress->confirmed;
    }
    if ((call = server__own_call_begin(command, (struct ftk_buffer){0})) == NULL)
        return false;
    progress->accepted = command->again = call->silent = true;
    call->request = (struct node_request){
        .kind = NODE_READ, .group = group, .done = barrier_done, .client = command->session};
    if (node_submit(command->server->options.node, &call->request)) {
        command->server->submitted = true;
    } else {
        server__own_call_end(call);
        command->stepping = true;
    }
    return false;
}

/* Argument n names the database.  Returns false if the command waits or is answered. */
static bool
shell_prepare(struct command *command, size_t n, enum shell_kind kind, bool needs_barrier)
{
    const struct server_host *host = &command->server->options.host;
    struct session *session = command->session;
    struct session_shell *shell = &session->shell;
    const struct layout_database *partitioned;
    struct server_owner owner;
    uint32_t group;

    if (host->shells == NULL || shell->running) {
        resp_error(command->out, shell->running ? "STATE a command is still running"
                                                : "ERR this node runs no commands");
        return false;
    }
    if ((group = server__database_group(command, n)) == 0)
        return false;
    if (shell->host != NULL && shell->group != group) {
        resp_error(command->out, "STATE the connection is using another database");
        return false;
    }
    partitioned = layout_find_group(node_layout(command->server->options.node), group);
    if (kind != SHELL_READ && partitioned != NULL) {
        resp_error(command->out, "READONLY this command can only read a partition; write through "
                                 "the name of its database");
        return false;
    }
    if (shell->in_txn)
        return true;
    if (!server__database_serves(command, group, kind != SHELL_READ) ||
        (needs_barrier && !session->read_only && !barrier_pass(command, group)))
        return false;
    owner =
        server__owner(session, partitioned != NULL ? partitioned->id : group, kind != SHELL_READ);
    shell->group = group;
    if (shell->host == NULL &&
        host->shells->open(host->context, session, group, owner, &shell->host) != FTK_OK) {
        resp_error(command->out, "TRYAGAIN %s", ftk_error_last()->text);
        return false;
    }
    return true;
}

/* Rule 23: nothing else is to be sent or parsed before this command's reply. */
static bool
may_lend_socket(const struct command *command)
{
    const struct session *session = command->session;

    for (const struct call *call = session->first; call != NULL; call = call->next)
        if (!call->silent || call->under_way)
            return false;
    return !command->silent && session->queued == 0 && !session->input_ended && !session->paused &&
           session->input_offset == session->input.size;
}

/* Returns false if the command waits or is answered. */
static bool
sql_submit(struct command *command)
{
    struct session *session = command->session;
    struct ftk_span words[BATCH_SQL_REQUEST_WORDS];
    struct shell_request request = {0};
    struct batch_sql_request *sql = &request.sql;
    size_t size;

    for (size_t n = 0; n < BATCH_SQL_REQUEST_WORDS; n++)
        words[n] = command->arguments[1 + n].bytes;
    if (batch_sql_request_read(words, sql) != FTK_OK) {
        resp_error(command->out, "INVALID %s", ftk_error_last()->text);
        return false;
    }
    request.kind = sql->writes ? SHELL_WRITE : SHELL_READ;
    if ((sql->writes && !server__may(command, server__scope(sql->database), USERS_WRITE)) ||
        !shell_prepare(command, 1, request.kind, sql->needs_barrier))
        return false;
    size = command->head.client.size + sql->database.size + sql->text.size + sql->values.size;
    if (ftk_buffer_reserve(&request.bytes, size) == NULL) {
        resp_error(command->out, "NOMEM out of memory for the request");
        server__shell_close(session);
        return false;
    }
    sql->database = server__span_copy(&request.bytes, sql->database);
    sql->text = server__span_copy(&request.bytes, sql->text);
    sql->values = server__span_copy(&request.bytes, sql->values);
    sql->client = server__span_copy(&request.bytes, command->head.client);
    sql->sequence = command->head.sequence;
    sql->resp3 = command->out.resp3;
    request.socket = may_lend_socket(command) ? session->socket : NULL;
    session->shell.writes |= sql->writes;
    command->server->options.host.shells->submit(session->shell.host, request);
    return true;
}

void
server__shell_sql(struct command *command)
{
    if (command->session->waiting || sql_submit(command))
        reply_await(command);
}

void
server__shell_input(struct command *command)
{
    struct session *session = command->session;
    struct shell_request request = {.kind = SHELL_INPUT};
    const struct ftk_span piece = command->arguments[3].bytes;

    if (!session->waiting) {
        if (!shell_prepare(command, 2, SHELL_INPUT, false))
            return;
        ftk_buffer_add(&request.bytes, piece.bytes, piece.size);
        if (request.bytes.failed) {
            resp_error(command->out, "NOMEM out of memory for the request");
            ftk_buffer_release(&request.bytes);
            server__shell_close(session);
            return;
        }
        session->shell.writes = true;
        command->server->options.host.shells->submit(session->shell.host, request);
    }
    reply_await(command);
}

void
server__shell_refuse(struct command *command)
{
    resp_error(command->out, "ERR this node runs no command lines; " SHELL_UPGRADE_ADVICE);
}

bool
server__shell_database(const struct session *session, char name_out[CATALOG_NAME_MAX + 1])
{
    const struct node *node = session->server->options.node;
    const struct layout_database *partitioned =
        layout_find_group(node_layout(node), session->shell.group);
    struct ftk_reader reader = catalog_begin(node_catalog(node));
    const char *name = partitioned != NULL ? partitioned->name : NULL;
    struct catalog_database entry;

    while (name == NULL && catalog_next(&reader, &entry))
        if (entry.id == session->shell.group)
            name = entry.name;
    snprintf(name_out, CATALOG_NAME_MAX + 1, "%.*s", CATALOG_NAME_MAX, name != NULL ? name : "");
    return name != NULL;
}

/* The session may have become another user since the command began.  Returns false after writing
 * the error. */
static bool
may_continue(struct command *command)
{
    char name[CATALOG_NAME_MAX + 1];

    if (server__shell_database(command->session, name))
        return server__may(command, users_span(name), USERS_READ);
    resp_error(command->out, "NOTFOUND the database was dropped");
    return false;
}

void
server__shell_more(struct command *command)
{
    struct session *session = command->session;

    if (!session->shell.running)
        resp_error(command->out, "STATE no command is running");
    else if (session->waiting || may_continue(command))
        reply_await(command);
    else
        server__shell_close(session);
}

void
server__shell_cancel(struct command *command)
{
    if (command->session->shell.running)
        command->server->options.host.shells->cancel(command->session->shell.host);
    server__shell_more(command);
}
