/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_session.c -- SQL whose transactions span calls.  For a partitioned
 * database, it only passes the calls to client_sql_transaction.c.
 *
 * Otherwise a session has a channel to the leader, which holds the transaction (KILN.SESSION).  A
 * node of release 0.2.0 lacks that command, and gets the same request as words of KILN.SHELL.
 *
 * Requests have no id.  So a request is sent again only if it cannot have committed, and never
 * inside a transaction, which ends with its connection.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>

#include "client/client_channel.h"
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_page.h"

enum {
    REPLY_MS = 10000, /* a node that works replies every second */
    VALUES_BYTES_MAX = 16 << 20,
    WORDS_BYTES_MAX =
        2000 << 10,        /* of the text and the values in hexadecimal; 2 MiB less the rest */
    PIECE_BYTES = 1 << 20, /* of input */
    OUTPUT_BYTES_MAX = 1 << 30,
    NUMBER_BYTES = 24,
    KEPT_BYTES_MAX = 16 << 10, /* of the values' buffer, between calls */
};

struct kiln_client_session {
    struct client_channel channel;
    struct client_sql_session *partitioned; /* if it is set, the channel has no connection */
    bool may_write, in_txn;
    bool by_savepoint; /* SAVEPOINT began the transaction, so RELEASE may commit it */
    bool has_lock;     /* the transaction writes, so other writers wait for its round trips */
    struct ftk_spin_poll spin;
    bool is_older; /* the connection's node lacks KILN.SESSION */
    uint32_t wait_ms;
    int64_t settings, last_id;

    /* The current call. */
    const char *text;
    struct ftk_buffer values;
    bool uses_input;      /* the values are too large for a word, and are sent ahead */
    bool writes, commits; /* it may */
    bool needs_barrier;   /* it begins a transaction that reads without the writer lock */
    kiln_reply *reply;
};

static int64_t
number_of(const kiln_reply *reply, const char *name)
{
    const kiln_reply *value = client_reply_find(reply, name);

    return value != NULL ? value->integer : -1;
}

/* ---- one attempt ---- */

/*
 * Send a request, and wait for its result.  That is usually one map.  A result that is large, or
 * that is of KILN.SHELL, arrives as two streams, of which the second is its beginning.  While a
 * statement runs, the node sends an empty part every second.  `reply_out` may be NULL.
 */
static ftk_status
result_receive(struct client_channel *channel, struct client_words words, bool *began_out,
               kiln_reply **reply_out)
{
    static const char *const more[] = {"KILN.SHELL", "MORE", NULL};
    static const char *const cancel[] = {"KILN.SHELL", "CANCEL", NULL};
    struct ftk_buffer streams[2] = {{0}};
    ftk_status rc;

    for (int64_t exit_status = -1; exit_status < 0;) {
        FTK_TRY(client_channel_call(channel, words, KILN_REPLY_NULL));
        const kiln_reply *parts = channel->reply->elements;
        size_t count = channel->reply->count;

        *began_out = true;
        if (channel->reply->type == KILN_REPLY_MAP && reply_out != NULL) {
            *reply_out = channel->reply;
            channel->reply = NULL;
            goto out;
        }
        for (size_t i = 2; i + 1 < count; i += 2)
            ftk_buffer_add(&streams[parts[i].integer == 2], parts[i + 1].data, parts[i + 1].size);
        if (count < 2 || streams[0].size + streams[1].size > OUTPUT_BYTES_MAX)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "%s has sent a malformed result", channel->address));
        if ((exit_status = parts[0].integer) == 0)
            ftk_buffer_add(&streams[1], streams[0].bytes, streams[0].size);
        if (exit_status < 0)
            words = (struct client_words){.texts = ftk_interrupt_check() == FTK_OK ? more : cancel};
    }
    FTK_TRY(ftk_buffer_status(&streams[0]));
    FTK_TRY(ftk_buffer_status(&streams[1]));
    if (reply_out != NULL)
        rc = client_reply_parse(ftk_buffer_span(&streams[1]), reply_out);
out:
    ftk_buffer_release(&streams[0]);
    ftk_buffer_release(&streams[1]);
    return rc;
}

static ftk_status
input_send(struct client_channel *channel, struct ftk_span input)
{
    struct client_words words = CLIENT_WORDS("KILN.SHELL", "INPUT", channel->client->database);
    ftk_status rc = FTK_OK;
    bool began;

    for (size_t at = 0; at < input.size && rc == FTK_OK; at += words.tail.size) {
        size_t left = input.size - at;

        words.tail = (struct ftk_span){input.bytes + at, left < PIECE_BYTES ? left : PIECE_BYTES};
        rc = result_receive(channel, words, &began, NULL);
    }
    return rc;
}

/* The words that both forms of a request have. */
struct request {
    char settings[NUMBER_BYTES], last_id[NUMBER_BYTES], wait_ms[NUMBER_BYTES];
    struct ftk_span values;
};

/* There the barrier is a request of its own: a linearizable read of nothing. */
static ftk_status
older_send(kiln_client_session *session, const struct request *request, bool *began_out)
{
    static const char digits[] = "0123456789abcdef";
    struct client_channel *channel = &session->channel;
    const char *database = channel->client->database;
    struct ftk_buffer hex = {0};
    ftk_status rc;
    bool began;

    for (size_t i = 0; i < 2 * request->values.size; i++)
        ftk_buffer_u8(&hex, (uint8_t)digits[request->values.bytes[i / 2] >> (i % 2 ? 0 : 4) & 15]);
    ftk_buffer_u8(&hex, 0);
    FTK_TRY(ftk_buffer_status(&hex));
    if (session->needs_barrier)
        FTK_TRY(result_receive(
            channel, CLIENT_WORDS("KILN.SHELL", "READ", database, "SQL", "0", "0", "0", "", ""),
            &began, NULL));
    rc = result_receive(channel,
                        CLIENT_WORDS("KILN.SHELL", session->writes ? "WRITE" : "READ", database,
                                     "SQL", request->settings, request->last_id, request->wait_ms,
                                     session->text, (const char *)hex.bytes),
                        began_out, &session->reply);
out:
    ftk_buffer_release(&hex);
    return rc;
}

static bool
is_refused_with(const struct client_channel *channel, const char *code)
{
    return channel->reply != NULL && client__reply_is(channel->reply, code);
}

static ftk_status
request_send(kiln_client_session *session, bool *began_out)
{
    struct client_channel *channel = &session->channel;
    const char *mode = session->needs_barrier ? "BEGIN" : session->writes ? "WRITE" : "READ";
    struct request request;
    struct client_words words =
        CLIENT_WORDS("KILN.SESSION", channel->client->database, mode, request.settings,
                     request.last_id, request.wait_ms, session->text);
    ftk_status rc;

    snprintf(request.settings, NUMBER_BYTES, "%" PRId64, session->settings);
    snprintf(request.last_id, NUMBER_BYTES, "%" PRId64, session->last_id);
    snprintf(request.wait_ms, NUMBER_BYTES, "%" PRIu32, session->wait_ms);
    request.values = session->uses_input || session->values.size == 0
                         ? client__text("")
                         : ftk_buffer_span(&session->values);
    words.tail = request.values;
    if (!session->is_older) {
        rc = result_receive(channel, words, began_out, &session->reply);
        if (rc == FTK_OK || *began_out || !is_refused_with(channel, "ERR"))
            return rc;
        session->is_older = true;
    }
    return older_send(session, &request, began_out);
}

/* A node refuses a session on a partitioned database, and the name may have become one's. */
static ftk_status
refusal_explain(kiln_client_session *session, const struct ftk_error *cause)
{
    kiln_client *client = session->channel.client;
    struct client_call call = {.client = client, .deadline_ms = client__now_ms() + REPLY_MS};
    bool is_partitioned = client__map_take(&call, 0) == FTK_OK && call.map->partitioned;

    client__map_release(&call);
    if (is_partitioned)
        return FTK_FAIL(FTK_STATE,
                        "database %s was dropped and created again with partitions; connect again",
                        client->database);
    if (session->is_older)
        return FTK_FAIL(FTK_UNSUPPORTED, "%s runs an earlier release, which has no SQL sessions",
                        session->channel.address);
    return FTK_FAIL(cause->status, "%s", cause->text);
}

/* On success session->reply is set, also if the statement has failed. */
static ftk_status
request_run(kiln_client_session *session)
{
    struct client_channel *channel = &session->channel;
    struct ftk_error cause;
    bool sent, began = false;
    ftk_status rc;

    kiln_client_reply_free(session->reply);
    session->reply = NULL;
    session->is_older &= channel->connection != NULL; /* the node may have been upgraded */
    rc = session->uses_input ? input_send(channel, ftk_buffer_span(&session->values)) : FTK_OK;
    sent = rc == FTK_OK;
    if (sent && (rc = request_send(session, &began)) == FTK_OK)
        return rc;
    ftk_error_copy(&cause, rc);
    if (session->commits && sent && (began || client_channel_is_in_doubt(channel))) {
        channel->outcome = ROUTE_ERROR;
        return FTK_FAIL(FTK_IN_DOUBT, "the commit may or may not take effect: %.200s", cause.text);
    }
    if (is_refused_with(channel, "INVALID"))
        return refusal_explain(session, &cause);
    if (session->in_txn)
        return FTK_FAIL(rc == FTK_IN_DOUBT ? FTK_NOT_LEADER : rc,
                        "the transaction is lost, and has no effect: %.200s", cause.text);
    return rc == FTK_IN_DOUBT ? FTK_FAIL(FTK_NOT_LEADER, "%s", cause.text) : rc;
}

static ftk_status
result_status(const kiln_reply *reply)
{
    const kiln_reply *message = client_reply_find(reply, "message");
    int64_t status = number_of(reply, "status");

    if (message == NULL || status < FTK_OK || status > FTK_IN_DOUBT)
        return FTK_FAIL(FTK_IN_DOUBT, "the node's result is malformed");
    return status == FTK_OK ? FTK_OK : FTK_FAIL((ftk_status)status, "%s", message->data);
}

/* Outside a transaction. */
static ftk_status
attempt(void *context)
{
    kiln_client_session *session = context;
    ftk_status rc;

    FTK_TRY(request_run(session));
    if (number_of(session->reply, "status") == FTK_NOT_LEADER) {
        session->channel.outcome = ROUTE_TRYAGAIN;
        rc = result_status(session->reply);
    }
out:
    return rc;
}

static bool
continues(void *context)
{
    (void)context;
    return ftk_interrupt_check() == FTK_OK;
}

/* ---- a call ---- */

static ftk_status
values_encode(kiln_client_session *session, const kiln_item *items, size_t count)
{
    struct ftk_buffer *bytes = &session->values;
    ftk_status rc;

    for (const kiln_item *item = items; item < items + count; item++) {
        kiln_datum datum = {.type = item->type};
        bool has_data = item->type == KILN_TEXT || item->type == KILN_BYTES;

        if (has_data)
            datum = (kiln_datum){item->type, (uint32_t)item->data.size, .data = item->data.data};
        else if (item->type == KILN_DOUBLE)
            datum.real = item->real;
        else if (item->type == KILN_INT || item->type == KILN_BOOL || item->type == KILN_DATETIME)
            datum.integer = item->integer;
        else if (item->type != 0)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a parameter must be text, bytes, a number, a bool, a "
                                          "date-time or NULL"));
        if (bytes->size + (has_data ? item->data.size : 0) > VALUES_BYTES_MAX)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the parameters exceed 16 MiB"));
        partition_datum_put(bytes, &datum);
    }
    session->uses_input = strlen(session->text) + 2 * bytes->size > WORDS_BYTES_MAX;
    rc = ftk_buffer_status(bytes);
out:
    return rc;
}

static void
call_plan(kiln_client_session *session, const char *text)
{
    struct sql_token first = sql_token_at(text);
    size_t used;
    kiln_sql_kind kind = kiln_sql_classify(text, &used);

    while (sql_token_is(first, ";"))
        first = sql_token_after(first);
    session->text = text;
    if (session->in_txn) {
        session->needs_barrier = false;
        session->has_lock |= session->writes && kind == KILN_SQL_WRITES;
        session->commits =
            session->writes &&
            (kind == KILN_SQL_COMMIT || (session->by_savepoint && sql_token_is(first, "RELEASE")));
        return;
    }
    session->by_savepoint = sql_token_is(first, "SAVEPOINT");
    bool begins = session->by_savepoint || kind == KILN_SQL_BEGIN;

    session->writes = session->may_write && (begins || kind == KILN_SQL_WRITES);
    session->commits = session->writes && !begins;
    session->needs_barrier =
        session->writes && begins && (session->by_savepoint || !sql_has_keyword(text, "IMMEDIATE"));
    session->has_lock = session->writes && begins && !session->needs_barrier;
}

/* A request on a connection that the node has closed would be in doubt for no reason. */
static ftk_status
connection_check(kiln_client_session *session)
{
    struct client_channel *channel = &session->channel;
    struct pollfd event = {.events = POLLRDHUP};

    event.fd = channel->connection != NULL ? channel->connection->stream.fd : -1;
    if (poll(&event, 1, 0) <= 0)
        return FTK_OK;
    client_channel_close(channel);
    if (!session->in_txn)
        return FTK_OK;
    return FTK_FAIL(FTK_IO, "the transaction is lost, and has no effect: %s closed the connection",
                    channel->address);
}

/* A forked child may have a copy of the socket, so a close alone would not end the transaction. */
static void
connection_end(struct client_channel *channel)
{
    if (channel->connection != NULL)
        (void)shutdown(channel->connection->stream.fd, SHUT_RDWR);
    client_channel_close(channel);
}

static ftk_status
partitioned_run(kiln_client_session *session, kiln_reply **reply_out)
{
    kiln_client *client = session->channel.client;
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    options.timeout_ms = session->wait_ms > client->timeout_ms ? session->wait_ms : 0;
    FTK_TRY(client__call_begin(client, &options, &call, &pinned));
    rc = client_sql_session_run(session->partitioned, &call, session->text,
                                ftk_buffer_span(&session->values), reply_out);
    client__map_release(&call);
out:
    return rc;
}

kiln_status
kiln_client_session_sql(kiln_client_session *session, const char *text, const kiln_item *parameters,
                        size_t count, kiln_reply **reply_out)
{
    struct client_channel *channel = &session->channel;
    ftk_status rc;

    client__enter();
    *reply_out = NULL;
    if ((rc = client__process_check(channel->client)) != FTK_OK)
        return client__leave(rc);
    call_plan(session, text);
    if (strlen(text) > KILN_SQL_UNTRUSTED_TEXT_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the statement exceeds the limit of %d bytes",
                         KILN_SQL_UNTRUSTED_TEXT_MAX));
    FTK_TRY(values_encode(session, parameters, count));
    if (session->partitioned != NULL) {
        rc = partitioned_run(session, reply_out);
        goto out;
    }
    if (session->commits || !session->in_txn)
        FTK_TRY(connection_check(session));
    channel->spin =
        session->in_txn && session->has_lock && !session->commits ? &session->spin : NULL;
    FTK_TRY(session->in_txn ? request_run(session)
                            : client_channel_run(channel, PARTITION_NONE,
                                                 channel->client->timeout_ms, attempt));
    session->settings = number_of(session->reply, "settings");
    session->last_id = number_of(session->reply, "last_id");
    rc = result_status(session->reply);
    *reply_out = session->reply;
    session->reply = NULL;
out:
    session->in_txn = *reply_out != NULL && number_of(*reply_out, "in_transaction") == 1;
    if (*reply_out == NULL)
        connection_end(channel);
    if (*reply_out == NULL && session->partitioned != NULL)
        client_sql_session_rollback(session->partitioned);
    FTK_ASSERT(!session->in_txn || session->partitioned != NULL || channel->connection != NULL);
    kiln_client_reply_free(session->reply);
    session->reply = NULL;
    ftk_buffer_clear(&session->values);
    if (session->values.capacity > KEPT_BYTES_MAX)
        ftk_buffer_release(&session->values);
    return client__leave(rc);
}

kiln_status
kiln_client_session_open(kiln_client *client, const kiln_client_call *given,
                         kiln_client_session **session_out)
{
    struct client_call call = {0};
    kiln_client_call options;
    struct client_sql_session *partitioned = NULL;
    kiln_client_session *session;
    uint32_t pinned;
    ftk_status rc;

    client__enter();
    *session_out = NULL;
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    if ((options.flags & ~(uint32_t)KILN_CLIENT_WRITE) != 0 || options.names != NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a session takes only a timeout and KILN_CLIENT_WRITE"));
    FTK_TRY(client__call_begin(client, NULL, &call, &pinned));
    FTK_TRY(client__map_take(&call, 0));
    if (client__is_local(client))
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED, "a SQL session needs the kiln:// address of a database"));
    if (call.map->partitioned)
        FTK_TRY(client_sql_session_open(options.flags != 0, &partitioned));
    FTK_TRY(FTK_NEW(&session));
    session->partitioned = partitioned;
    partitioned = NULL;
    session->channel = (struct client_channel){
        .client = client, .wait_ms = REPLY_MS, .continues = continues, .context = session};
    session->may_write = options.flags != 0;
    session->wait_ms = options.timeout_ms != 0 ? options.timeout_ms : client->timeout_ms;
    client->references++;
    *session_out = session;
out:
    client_sql_session_close(partitioned);
    client__map_release(&call);
    return client__leave(rc);
}

void
kiln_client_session_close(kiln_client_session *session)
{
    if (session == NULL || session->channel.client->forks != client__forks)
        return;
    client__enter();
    connection_end(&session->channel);
    client_sql_session_close(session->partitioned);
    kiln_client_close(session->channel.client);
    ftk_buffer_release(&session->values);
    ftk_free(session);
    (void)client__leave(FTK_OK);
}
