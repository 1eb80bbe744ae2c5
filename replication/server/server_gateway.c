/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_gateway.c -- see server_gateway.h. */
#include "replication/server/server_gateway.h"

#include <stdio.h>
#include <strings.h>

#include "replication/server/server_partitions.h"

static bool
wants_snapshot(const struct session *session)
{
    return session->snapshots_on || (!session->snapshots_off && !session->read_only);
}

static void
request_end(struct gateway_request *request)
{
    server__task_end(request->call);
}

/* Copy the command, which must outlive the session's input.  NULL: out of memory. */
static struct gateway_request *
request_build(const struct command *command, const char *address, struct ftk_buffer *bytes)
{
    struct ftk_span name = command->arguments[0].bytes, database = command->arguments[1].bytes;
    struct ftk_span login = server__login(command->session);
    size_t count = command->count - 2;
    size_t head = sizeof(struct gateway_request) + count * sizeof(struct ftk_span);
    size_t size = head + strlen(address) + database.size + login.size + command->head.client.size;
    struct gateway_request *request;

    for (size_t n = 0; n < count; n++)
        size += command->arguments[2 + n].bytes.size;
    if ((request = (void *)ftk_buffer_reserve(bytes, size)) == NULL)
        return NULL;
    bytes->size = head;
    *request = (struct gateway_request){
        .generation = server__partitioned(command->server, database)->id,
        .sequence = command->head.sequence,
        .is_sql = name.size == 8 && strncasecmp((const char *)name.bytes, "KILN.SQL", 8) == 0,
        .stale = command->session->read_only,
        .snapshot = wants_snapshot(command->session),
        .count = count,
        .end = request_end};
    request->task.kind = TASK_GATEWAY;
    request->task.owner = server__owner(command->session, request->generation, false);
    snprintf(request->task.database, sizeof(request->task.database), "%.*s",
             SERVER_QUOTE(database));
    request->address = server__span_copy(bytes, users_span(address));
    request->database = server__span_copy(bytes, database);
    request->login = server__span_copy(bytes, login);
    request->client = server__span_copy(bytes, command->head.client);
    for (size_t n = 0; n < count; n++)
        request->arguments[n] = server__span_copy(bytes, command->arguments[2 + n].bytes);
    return request;
}

void
server__snapshot_mode(struct command *command)
{
    command->session->snapshots_on = server__is(command->arguments[1].bytes, "on");
    command->session->snapshots_off = !command->session->snapshots_on;
    server__ok(command);
}

/* The partitions check the right to write, because they get the same user. */
bool
server__gateway(struct command *command)
{
    struct server *server = command->server;
    const struct server_host *host = &server->options.host;
    struct gateway_request *request;
    struct node_group_status status;
    struct ftk_buffer bytes = {0};
    const struct member *self;
    struct call *call = NULL;

    if (host->gateway == NULL || server__partitioned(server, command->arguments[1].bytes) == NULL)
        return false;
    if (!server__may(command, command->arguments[1].bytes, USERS_READ))
        return true;
    node_group_status(server->options.node, 1, &status);
    self = members_find(status.members, server->id);
    if (self == NULL || node_failure(server->options.node) != NULL)
        resp_error(command->out, "CLUSTERDOWN This node is not a working member of a cluster");
    else if ((request = request_build(command, self->client_address, &bytes)) == NULL)
        resp_error(command->out, "NOMEM out of memory for the batch");
    else
        call = server__task_begin(command, &request->task, bytes);
    if (call == NULL) {
        ftk_buffer_release(&bytes);
        return true;
    }
    request->call = call;
    request->task.activity = server__task_activity(command, 0);
    request->out = (struct resp_out){&call->request.reply.bytes, call->resp3};
    if (host->gateway(host->context, request) != FTK_OK) {
        resp_error(request->out, "TRYAGAIN %s", ftk_error_last()->text);
        request_end(request);
    }
    return true;
}
