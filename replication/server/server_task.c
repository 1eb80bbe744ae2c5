/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_task.c -- see server_task.h. */
#include "replication/server/server_task.h"

#include <string.h>

#include "ftk/checksum.h"
#include "replication/server/server_internal.h"

enum {
    /* Of each kind, also of closed sessions.  So the gateway cannot crowd out the batches that it
     * sends. */
    TASK_BYTES_MAX = 64 << 20,
    OWNER_BYTES = 4 << 20, /* that an owner may have even so, up to twice that limit in all */
    PROBE_MS = 500,        /* a reply that comes sooner shows by itself that the client has gone */
    DOUBTED_MAX = 4,       /* sessions of a user whose work continues though they may have gone */
};

struct server_owner
server__owner(const struct session *session, uint32_t database, bool writes)
{
    const char *name = server__user_name(session);

    return (struct server_owner){ftk_checksum(name, strlen(name), 0) | 1, database, writes};
}

static bool
task_fits(struct server *server, const struct server_task *task)
{
    uint64_t all = server->task_bytes[task->kind] + task->bytes, own = task->bytes;
    struct session *session = NULL;

    if (all <= TASK_BYTES_MAX || all > 2 * (uint64_t)TASK_BYTES_MAX)
        return all <= TASK_BYTES_MAX;
    while (own <= OWNER_BYTES && (session = server__session_after(server, session)) != NULL) {
        const struct server_task *other = session->task;

        if (other != NULL && other->kind == task->kind &&
            server_owner_equals(other->owner, task->owner))
            own += other->bytes;
    }
    server->work -= server->clients / 16;
    return own <= OWNER_BYTES;
}

struct call *
server__task_begin(struct command *command, struct server_task *task, struct ftk_buffer bytes)
{
    struct call *call = NULL;

    FTK_ASSERT(command->session->task == NULL && task->owner.user != 0);
    task->bytes = bytes.capacity;
    task->run = task;
    if (task_fits(command->server, task))
        call = server__own_call_begin(command, bytes);
    else
        resp_error(command->out, "TRYAGAIN Too many batches are waiting");
    if (call != NULL) {
        command->session->task = task;
        command->server->task_bytes[task->kind] += task->bytes;
    }
    return call;
}

void
server__task_end(struct call *call)
{
    struct session *session = call->session;
    const struct server_task *task = session->task;

    FTK_ASSERT(task != NULL && session->server->task_bytes[task->kind] >= task->bytes);
    session->server->task_bytes[task->kind] -= task->bytes;
    activity_close(task->activity);
    session->task = NULL;
    server__own_call_end(call);
}

static void
task_cancel(struct session *session)
{
    if (session->task != NULL)
        session->task->canceled = true;
}

void
server__task_abandon(struct session *session)
{
    task_cancel(session);
    if (session->doubted != NULL) {
        FTK_ASSERT(*session->doubted > 0);
        --*session->doubted;
        session->doubted = NULL;
    }
}

void
server_interrupt(struct server *server)
{
    struct session *session = NULL;

    while (server != NULL && (session = server__session_after(server, session)) != NULL)
        task_cancel(session);
}

/* A forwarded batch is canceled in turn by the leader, when this node closes the upstream. */
bool
server__may_have_gone(const struct session *session)
{
    return session->input_ended && session->server->options.host.probe != NULL &&
           (session->task != NULL || (session->forwarded > 0 && session->alone));
}

/* Returns false if the user has too many other sessions that may have gone. */
static bool
doubt_admit(struct session *session)
{
    struct server *server = session->server;
    uint8_t *count =
        &server->doubted[server__owner(session, 0, false).user % sizeof(server->doubted)];

    if (session->doubted == NULL && *count < DOUBTED_MAX) {
        session->doubted = count;
        ++*count;
    }
    return session->doubted != NULL;
}

void
server__probe(struct session *session)
{
    const struct server_host *host = &session->server->options.host;
    enum server_presence presence;

    if (!server__may_have_gone(session) || session->server->now_ms < session->active_ms + PROBE_MS)
        return;
    presence = host->probe(host->context, session->socket);
    if (presence == SERVER_PRESENT || (presence == SERVER_UNKNOWABLE && doubt_admit(session)))
        return;
    if (presence == SERVER_UNKNOWABLE && session->task != NULL)
        task_cancel(session); /* a client that still reads gets the outcome */
    else
        server__cut(session, NULL);
}
