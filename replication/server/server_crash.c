/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_crash.c -- see server_crash.h. */
#include "replication/server/server_crash.h"

#include "replication/server/server_internal.h"

static thread_local const void *volatile thread_work;

void
server_work_set(const void *work)
{
    thread_work = work;
}

const void *
server_work(void)
{
    return thread_work;
}

static bool
has_work(const struct session *session, const void *work)
{
    if (session->task != NULL && session->task->run == work)
        return true;
    return (const void *)session == work || (const void *)session->shell.host == work;
}

/* An error must not become a part of a reply that the host has only begun to get. */
static bool
is_between_replies(const struct session *session)
{
    if (session->first == NULL)
        return !session->giving;
    return session->first->under_way && !session->first->streaming;
}

const char *
server_crash_report(struct server *server, const void *work)
{
    static const char error[] =
        "-CRASHED internal error: the node crashed while it ran this request; do not repeat the "
        "request, because it may crash another node\r\n";
    const struct server_host *host = &server->options.host;
    struct session *session = NULL;
    const char *address = NULL;

    FTK_ASSERT(work != NULL);
    while ((session = server__session_after(server, session)) != NULL) {
        if (session->state >= SESSION_CUT || !has_work(session, work))
            continue;
        address = session->address;
        (void)server__deliver(session); /* the replies to its earlier commands */
        if (is_between_replies(session))
            host->send(host->context, session->socket,
                       (struct ftk_span){(const uint8_t *)error, sizeof(error) - 1});
    }
    return address;
}
