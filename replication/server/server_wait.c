/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_wait.c -- see server_wait.h. */
#include "replication/server/server_wait.h"

/* The pause after a read that found no change.  It limits the reads that other commits cause. */
enum { PAUSE_MS = 3 };

struct replica {
    uint32_t group; /* 0: not looked up yet */
    bool exists;
    uint32_t leader;
    uint64_t applied;
};

static struct replica
replica_find(const struct server *server, uint32_t group)
{
    struct node_group_status status;

    if (!node_has_group(server->options.node, group))
        return (struct replica){.group = group};
    node_group_status(server->options.node, group, &status);
    return (struct replica){group, true, status.leader, status.applied.index};
}

void
server__wait_mark(struct server *server, struct server_wait *wait)
{
    const struct replica replica = replica_find(server, wait->call->request.group);

    wait->applied = replica.applied;
    wait->leader = replica.leader;
}

bool
server__wait_begin(struct server *server, struct server_wait *wait, uint32_t wait_ms)
{
    const uint64_t now_ms = server->options.host.now_ms(server->options.host.context);
    struct ftk_buffer *waits = &server->waits;

    if (wait->until_ms == 0)
        wait->until_ms = now_ms + wait_ms;
    else
        wait->due_ms = now_ms + PAUSE_MS;
    if (now_ms >= wait->until_ms || waits->size == SERVER_WAITS_MAX * sizeof(void *))
        return false;
    ftk_buffer_add(waits, &wait, sizeof(void *));
    if (!waits->failed)
        return true;
    waits->failed = false;
    return false;
}

/* A change of leader ends the wait, so that the client's next request finds the new one. */
uint64_t
server__waits_turn(struct server *server)
{
    struct server_wait **waits = (void *)server->waits.bytes;
    const size_t count = server->waits.size / sizeof(void *);
    struct replica replica = {0};
    uint64_t due_ms = UINT64_MAX;
    size_t kept = 0;

    for (size_t i = 0; i < count; i++) {
        struct server_wait *wait = waits[i];
        struct call *call = wait->call;
        uint64_t next_ms;

        FTK_ASSERT(call->under_way && call->session->task != NULL);
        if (call->request.group != replica.group)
            replica = replica_find(server, call->request.group);
        next_ms = replica.applied != wait->applied ? wait->due_ms : wait->until_ms;
        if (!replica.exists || replica.leader != wait->leader || call->session->task->canceled ||
            call->session->task->revoked ||
            (replica.applied == wait->applied && server->now_ms >= next_ms)) {
            wait->end(call);
        } else if (server->now_ms >= next_ms) {
            wait->run(call);
        } else {
            waits[kept++] = wait;
            due_ms = next_ms < due_ms ? next_ms : due_ms;
        }
    }
    FTK_ASSERT(server->waits.size == count * sizeof(void *)); /* no run has ended meanwhile */
    server->waits.size = kept * sizeof(void *);
    return due_ms;
}
