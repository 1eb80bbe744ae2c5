/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_cursors.c -- see server_cursors.h.
 *
 * Only a sort or a grouping makes a cursor large, and it spills beyond its budget.  That is 64 MiB
 * for SQL and for the first few queries, and SORT_BYTES for the others.  So the budgets of all open
 * cursors are at most (2 * 32 + 16) * 64 MiB + 496 * 2 MiB, which is under 6 GiB.
 */
#include "replication/server/server_cursors.h"

#include "ftk/mem.h"

enum {
    USER_CURSORS_MAX = 256, /* the node's limits are twice a user's */
    USER_SQL_CURSORS_MAX = 32,
    LARGE_SORTS_MAX = 16,
    SORT_BYTES = 2 << 20,
};

struct server_cursor {
    struct batch_cursor cursor;
    struct server_cursor *next; /* among the open ones */
    struct session *session;
    uint32_t group;
    uint64_t user, used_ms;
    bool is_listed;
    const char *loss; /* why the node has ended it; or NULL */
};

/* The session keeps its record, and so can report a loss. */
static void
cursor_release(struct server_cursor *own)
{
    struct server *server = own->session->server;
    struct server_cursor **link = &server->cursors;

    if (own->is_listed) {
        while (*link != own)
            link = &(*link)->next;
        *link = own->next;
        server->cursor_count--;
        own->is_listed = false;
    }
    batch_cursor_close(&own->cursor);
    if (own->cursor.db != NULL)
        (void)kiln_close(own->cursor.db); /* it only releases the handle */
    own->cursor.db = NULL;
}

void
server__cursor_close(struct session *session)
{
    if (session->cursor == NULL)
        return;
    cursor_release(session->cursor);
    ftk_free(session->cursor);
    session->cursor = NULL;
}

static bool
cursor_new(struct command *command, uint32_t group, const struct batch *batch)
{
    struct session *session = command->session;

    server__cursor_close(session);
    if (batch->snapshot != NULL) {
        resp_error(command->out, "STATE a connection that has pins cannot open a cursor");
        return false;
    }
    if (FTK_NEW(&session->cursor) != FTK_OK) {
        resp_error(command->out, "NOMEM out of memory for the cursor");
        return false;
    }
    session->cursor->session = session;
    session->cursor->group = group;
    session->cursor->user = server__owner(session, 0, false).user;
    if (command->server->cursor_count >= LARGE_SORTS_MAX)
        session->cursor->cursor.sort_bytes = SORT_BYTES;
    return true;
}

bool
server__cursor_lend(struct command *command, uint32_t group, struct batch *batch)
{
    const enum batch_cursor_use use = batch_cursor_use(batch);
    struct server_cursor *own;

    if (use == BATCH_CURSOR_UNUSED)
        return true;
    if (use == BATCH_CURSOR_OPENS && !cursor_new(command, group, batch))
        return false;
    own = command->session->cursor;
    if (own == NULL || own->group != group) {
        resp_error(command->out, "CONFLICT this connection has no cursor on that database");
        return false;
    }
    if (own->loss != NULL) {
        resp_error(command->out, "CONFLICT %s", own->loss);
        return false;
    }
    batch->cursor = &own->cursor;
    batch->snapshot = own->cursor.txn;
    return true;
}

/* Returns false after replacing the reply. */
static bool
cursor_fits(const struct server_cursor *own, struct resp_out reply)
{
    const size_t limit = own->cursor.is_sql ? USER_SQL_CURSORS_MAX : USER_CURSORS_MAX;
    const struct server *server = own->session->server;
    size_t all = 0, of_user = 0;

    for (const struct server_cursor *other = server->cursors; other != NULL; other = other->next) {
        if (other->cursor.is_sql != own->cursor.is_sql)
            continue;
        all++;
        of_user += other->user == own->user;
    }
    if (of_user < limit && all < 2 * limit)
        return true;
    ftk_buffer_release(reply.buffer);
    resp_error(reply,
               "INUSE cannot open a cursor: a node keeps %zu of this kind, and %zu for one user; "
               "close some, or read them to their end",
               2 * limit, limit);
    return false;
}

void
server__cursor_settle(struct session *session, struct resp_out reply)
{
    struct server_cursor *own = session->cursor;
    struct server *server = session->server;

    FTK_ASSERT(own != NULL && own->loss == NULL);
    own->used_ms = server->now_ms;
    if (own->cursor.txn == NULL || (!own->is_listed && !cursor_fits(own, reply))) {
        server__cursor_close(session);
    } else if (!own->is_listed) {
        own->is_listed = true;
        own->next = server->cursors;
        server->cursors = own;
        server->cursor_count++;
    }
}

void
server__cursors_turn(struct server *server)
{
    if (server->cursors == NULL || server->now_ms < server->cursors_watch_ms)
        return;
    server->cursors_watch_ms = server->now_ms + SERVER_TICK_MS;
    for (struct server_cursor *own = server->cursors, *next; own != NULL; own = next) {
        next = own->next;
        if (own->session->task != NULL)
            continue;
        if (server->now_ms >= own->used_ms + CURSOR_IDLE_MS)
            own->loss = CURSOR_IDLE_TEXT;
        else if (!node_has_group(server->options.node, own->group))
            own->loss = "the database of the cursor was dropped, or has left this node";
        if (own->loss != NULL)
            cursor_release(own);
    }
}
