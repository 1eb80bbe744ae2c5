/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_cursor.c -- see client_cursor.h. */
#include "client/client_cursor.h"

#include <poll.h>

#include "client/client_stream.h"

enum {
    POLL_MS = 50,    /* between checks of the call */
    KEEP_MS = 10000, /* between two KEEPs */
};

bool
client_cursor_has_more(const kiln_reply *reply)
{
    const kiln_reply *more;

    if (reply == NULL || reply->type != KILN_REPLY_ARRAY || reply->count == 0)
        return false;
    more = client_reply_find(&reply->elements[reply->count - 1], "more");
    return more != NULL && more->integer != 0;
}

/* ---- on a node ---- */

void
client__cursor_adopt(const struct client_call *call, struct client_job *job,
                     const kiln_reply *reply)
{
    struct client_cursor *cursor = call->cursor;

    if (job->command > CLIENT_SQL || !client_cursor_has_more(reply))
        return;
    FTK_ASSERT(cursor->line.connection == NULL && job->line == NULL);
    client__partition_name(call, job->partition, job->generation, cursor->name);
    cursor->used_ms = client__now_ms();
    job->line = &cursor->line;
}

/* The reset makes the node cancel the request and release the cursor. */
static void
connection_drop(struct client_cursor *cursor)
{
    if (cursor->line.connection == NULL)
        return;
    net_stream_abort(&cursor->line.connection->stream);
    client__connection_free(cursor->line.connection);
    cursor->line.connection = NULL;
}

/* The node has no cursor on the connection, so other requests can use it. */
static void
connection_return(struct client_cursor *cursor, kiln_client *client)
{
    ftk_mutex_lock(&client->mutex);
    client__connection_attach(client, cursor->line.connection);
    ftk_mutex_unlock(&client->mutex);
    cursor->line.connection = NULL;
}

static ftk_status
reply_await(struct client_connection *connection, const struct client_call *call,
            kiln_reply **reply_out)
{
    ftk_status rc;

    for (;;) {
        const size_t unsent = connection->message.size, received = connection->input.size;

        FTK_TRY(client__connection_step(call->client, connection, reply_out));
        if (*reply_out != NULL)
            break;
        FTK_TRY(client_call_check(call));
        if (connection->message.size == unsent && connection->input.size == received)
            (void)poll(&(struct pollfd){connection->stream.fd, connection->stream.events, 0}, 1,
                       POLL_MS);
    }
out:
    return rc;
}

/* The connection borrows `message`. */
static ftk_status
message_begin(struct client_cursor *cursor, const char *operation, struct ftk_buffer *message)
{
    const struct resp_out out = {message, false};

    resp_array(out, 3);
    resp_text(out, "KILN.TXN");
    resp_text(out, cursor->name);
    resp_text(out, operation);
    cursor->line.connection->message = ftk_buffer_span(message);
    return ftk_buffer_status(message);
}

/* An error reply is not an error of this function. */
static ftk_status
operation_send(struct client_cursor *cursor, const struct client_call *call, const char *operation,
               kiln_reply **reply_out)
{
    struct ftk_buffer message = {0};
    ftk_status rc;

    *reply_out = NULL;
    if (cursor->line.connection == NULL)
        return FTK_FAIL(FTK_IO, "the connection has ended");
    FTK_TRY(message_begin(cursor, operation, &message));
    FTK_TRY(reply_await(cursor->line.connection, call, reply_out));
    cursor->used_ms = client__now_ms();
out:
    if (rc != FTK_OK)
        connection_drop(cursor);
    ftk_buffer_release(&message);
    return rc;
}

/* Any other request would follow such a reply to another node. */
static bool
is_refusal(const kiln_reply *reply)
{
    struct ftk_span address;

    return reply->type == KILN_REPLY_ERROR &&
           (client__reply_is(reply, "WRONGPARTITION") ||
            route_classify(client_reply_span(reply), &address) != ROUTE_ERROR);
}

static ftk_status
remote_next(struct client_cursor *cursor, const struct client_call *call, kiln_reply **reply_out)
{
    static const char lost[] = "the cursor has lost its node; start the read again";
    const ftk_status rc = operation_send(cursor, call, "NEXT", reply_out);
    struct ftk_error cause;

    if (rc == FTK_IO || rc == FTK_INVALID) {
        ftk_error_copy(&cause, rc);
        return FTK_FAIL(FTK_CONFLICT, "%s: %.180s", lost, cause.text);
    }
    if (rc != FTK_OK)
        return rc;
    if (is_refusal(*reply_out))
        return FTK_FAIL(FTK_CONFLICT, "%s: %.180s", lost, (*reply_out)->data);
    if ((*reply_out)->type == KILN_REPLY_ARRAY && !client_cursor_has_more(*reply_out))
        connection_return(cursor, call->client);
    return client_reply_status(*reply_out);
}

/* It does not wait, because an event loop or a finalizer may close a cursor.  The next user of the
 * connection skips the reply. */
static void
remote_close(struct client_cursor *cursor, kiln_client *client)
{
    const struct ftk_error last = *ftk_error_last();
    struct client_connection *connection = cursor->line.connection;
    struct ftk_buffer message = {0};

    if (message_begin(cursor, "CLOSE", &message) == FTK_OK &&
        net_stream_write(&connection->stream, &connection->message) == FTK_OK &&
        connection->message.size == 0) {
        connection->skips++;
        connection_return(cursor, client);
    }
    connection_drop(cursor);
    ftk_buffer_release(&message);
    ftk_error_set(&last);
}

/* ---- in this process ---- */

static void
local_end(struct client_hold *hold)
{
    batch_cursor_close(&((struct client_cursor *)(void *)hold)->local);
}

static ftk_status
local_open(struct client_cursor *cursor, struct client_call *call, struct client_request *request)
{
    struct client_directory *entry = NULL;
    kiln_db *db = call->client->attached;
    ftk_status rc;

    if (db == NULL)
        FTK_TRY(client__directory_use(call->client, call->deadline_ms, &entry, &db));
    FTK_TRY(client_send(call, request, 1));
    if (cursor->local.txn == NULL)
        goto out;
    if (cursor->local.db != db)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "the database was replaced while the read began"));
    cursor->hold = (struct client_hold){.entry = entry, .end = local_end};
    cursor->is_held = true;
    if (entry != NULL)
        client__hold_add(&cursor->hold);
    client__hold_pause(&cursor->hold);
out:
    if (rc != FTK_OK)
        batch_cursor_close(&cursor->local);
    client__directory_release(entry);
    return rc;
}

static ftk_status
local_next(struct client_cursor *cursor, struct client_call *call, kiln_reply **reply_out)
{
    const struct ftk_span word = client__text("NEXT");
    struct client_request request = {.command = CLIENT_TXN, .arguments = &word, .count = 1};
    struct client_call own = *call;
    ftk_status rc;

    FTK_TRY(client__hold_use(&cursor->hold, call->client->path, call->deadline_ms));
    own.cursor = cursor;
    rc = client_send(&own, &request, 1);
    *reply_out = request.reply;
    client__hold_pause(&cursor->hold);
    client__directory_release(cursor->hold.entry);
out:
    return rc;
}

/* ---- either ---- */

ftk_status
client_cursor_open(struct client_cursor *cursor, struct client_call *call,
                   struct client_request *request)
{
    ftk_status rc;

    FTK_ASSERT(!cursor->is_held && cursor->line.connection == NULL);
    call->cursor = cursor;
    rc = client__is_local(call->client) ? local_open(cursor, call, request)
                                        : client_send(call, request, 1);
    call->cursor = NULL;
    return rc;
}

ftk_status
client_cursor_next(struct client_cursor *cursor, struct client_call *call, kiln_reply **reply_out)
{
    ftk_status rc;

    *reply_out = NULL;
    FTK_TRY(cursor->is_held ? local_next(cursor, call, reply_out)
                            : remote_next(cursor, call, reply_out));
    if ((*reply_out)->type != KILN_REPLY_ARRAY || (*reply_out)->count != 1)
        rc = FTK_FAIL(FTK_CORRUPT, "the page of a cursor does not have the expected form");
out:
    if (rc == FTK_OK)
        return rc;
    kiln_client_reply_free(*reply_out);
    *reply_out = NULL;
    return client_error_unnumber(rc, "operation ");
}

void
client_cursor_keep(struct client_cursor *cursor, const struct client_call *call)
{
    kiln_reply *reply = NULL;

    if (cursor->is_held)
        client__hold_pause(&cursor->hold);
    else if (cursor->line.connection != NULL && client__now_ms() >= cursor->used_ms + KEEP_MS)
        (void)operation_send(cursor, call, "KEEP", &reply);
    kiln_client_reply_free(reply);
}

void
client_cursor_close(struct client_cursor *cursor, kiln_client *client)
{
    if (cursor->is_held)
        client__hold_remove(&cursor->hold);
    else if (cursor->line.connection != NULL)
        remote_close(cursor, client);
    cursor->is_held = false;
}
