/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_session.c -- SQL whose transactions span calls.  For a partitioned
 * database, it only passes the calls to client_sql_transaction.c.
 *
 * Otherwise the leader holds the transaction (KILN.SESSION), and each request is a job on the
 * session's line (client_internal.h).  A transaction ends with its connection.
 *
 * A commit stores its reply under its request id.  If that reply is lost, a fence with the same id
 * either returns it, or ensures that the commit never happens.  A statement outside a transaction
 * then runs again, with a new id.
 */
#include <poll.h>
#include <sys/socket.h>

#include "batch/batch_sql_concurrent.h"
#include "client/client_presence.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_page.h"

enum {
    REPLY_MS = 10000,     /* a node that works replies every second */
    PROBE_MS = 1200,      /* of its silence, until the other nodes are asked for a new leader */
    FIRST_PROBE_MS = 200, /* likewise outside a transaction, where the line may be long unused */
    RESTARTS_MAX = 20,    /* attempts whose running time does not count toward the timeout */
    RETRY_NS = 10000000,
    VALUES_BYTES_MAX = 16 << 20,
    WORDS_BYTES_MAX =
        2000 << 10,        /* of the text and the values in hexadecimal; 2 MiB less the rest */
    PIECE_BYTES = 1 << 20, /* of input */
    OUTPUT_BYTES_MAX = 1 << 30,
    NUMBER_BYTES = 24,
    KEPT_BYTES_MAX = 16 << 10, /* of a buffer, between calls */
};

/* The forms of a request.  A node refuses one that it lacks with ERR, and then gets the next. */
enum form { FORM_WITH_ID, FORM_0_3, FORM_0_2 };

struct kiln_client_session {
    kiln_client *client;
    struct client_line line;
    struct client_presence presence;
    struct client_sql_session *partitioned; /* if it is set, the line has no connection */
    bool may_write, in_txn;
    bool by_savepoint; /* SAVEPOINT began the transaction, so RELEASE may commit it */
    bool has_lock;     /* the transaction writes, so other writers wait for its round trips */
    bool is_concurrent;
    bool may_defer;  /* a node of this release has accepted a transaction that may write */
    bool owes_begin; /* the program's BEGIN travels with its next statement, to save a round trip */
    struct ftk_spin_poll spin;
    enum form form; /* of the line's node */
    uint32_t wait_ms;
    int64_t settings, last_id;

    /* The current call. */
    const char *text;
    struct client_call call;
    struct ftk_buffer values, message;
    bool uses_input;      /* the values are too large for a word, and are sent ahead */
    bool writes, commits; /* it may */
    bool needs_barrier;   /* it begins a transaction that reads without the writer lock */
    unsigned attempts;

    /* Its current attempt. */
    uint64_t sequence;
    bool has_begun; /* the node has sent a part of the result */
    kiln_reply *reply;
};

static int64_t
number_of(const kiln_reply *reply, const char *name)
{
    const kiln_reply *value = client_reply_find(reply, name);

    return value != NULL ? value->integer : -1;
}

static void
reply_set(kiln_client_session *session, kiln_reply *reply)
{
    kiln_client_reply_free(session->reply);
    session->reply = reply;
}

/* ---- the line ---- */

/* A forked child may have a copy of the socket, so a close alone would not end the transaction. */
static void
line_close(kiln_client_session *session)
{
    struct client_connection *connection = session->line.connection;

    if (connection != NULL) {
        (void)shutdown(connection->stream.fd, SHUT_RDWR);
        net_stream_abort(&connection->stream);
        client__connection_free(connection);
    }
    session->line = (struct client_line){0};
    session->form = FORM_WITH_ID;
}

/* A commit on a connection that the node has closed would be in doubt for no reason. */
static ftk_status
line_check(const struct client_connection *connection)
{
    if (connection == NULL ||
        poll(&(struct pollfd){connection->stream.fd, POLLRDHUP, 0}, 1, 0) <= 0)
        return FTK_OK;
    return FTK_FAIL(FTK_IO, "%s closed the connection", connection->address);
}

static struct resp_out
message_begin(kiln_client_session *session, size_t count, const char *first, const char *second)
{
    struct resp_out out = {&session->message, false};

    ftk_buffer_clear(out.buffer);
    resp_array(out, count);
    resp_text(out, first);
    resp_text(out, second);
    return out;
}

/* session->reply gets the reply, or the error. */
static ftk_status
message_send(kiln_client_session *session, bool commits)
{
    const uint64_t now_ms = session->line.active_ms = client__now_ms();
    const uint64_t due_ms =
        session->has_begun ? now_ms + session->client->timeout_ms : session->call.deadline_ms;
    struct client_job job = {.command = CLIENT_SQL,
                             .part.writes = commits,
                             .deadline_ms = due_ms < now_ms + REPLY_MS ? due_ms : now_ms + REPLY_MS,
                             .patience_ms =
                                 session->in_txn || session->has_begun ? PROBE_MS : FIRST_PROBE_MS,
                             .line = &session->line,
                             .message = ftk_buffer_span(&session->message)};
    ftk_status rc;

    FTK_TRY(
        FTK_CHECK(session->line.connection != NULL || !(session->in_txn || session->has_begun)));
    FTK_TRY(ftk_buffer_status(&session->message));
    rc = client__job_run(&session->call, &job);
    if (job.reply == NULL && commits)
        rc = FTK_FAIL(FTK_IN_DOUBT, "out of memory for a reply");
out:
    reply_set(session, job.reply);
    return rc;
}

/* ---- one attempt ---- */

/*
 * Send the message, and wait for its result.  That is usually one map.  A result that is large, or
 * that is of KILN.SHELL, arrives as two streams, of which the second is its beginning.  While a
 * statement runs, the node sends an empty part every second.
 */
static ftk_status
result_receive(kiln_client_session *session, bool is_statement)
{
    struct ftk_buffer streams[2] = {{0}};
    ftk_status rc;

    for (int64_t exit_status = -1; exit_status < 0;) {
        FTK_TRY(message_send(session, is_statement && session->commits));
        const kiln_reply *parts = session->reply->elements;
        size_t count = session->reply->count;

        if (session->reply->type == KILN_REPLY_MAP)
            goto out;
        session->has_begun = is_statement;
        if (session->attempts < RESTARTS_MAX)
            session->call.deadline_ms = client__now_ms() + session->client->timeout_ms;
        for (size_t i = 2; i + 1 < count; i += 2)
            ftk_buffer_add(&streams[parts[i].integer == 2], parts[i + 1].data, parts[i + 1].size);
        if (count < 2 || streams[0].size + streams[1].size > OUTPUT_BYTES_MAX)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the node's result is malformed"));
        if ((exit_status = parts[0].integer) == 0)
            ftk_buffer_add(&streams[1], streams[0].bytes, streams[0].size);
        if (exit_status < 0)
            message_begin(session, 2, "KILN.SHELL",
                          ftk_interrupt_check() == FTK_OK ? "MORE" : "CANCEL");
    }
    reply_set(session, NULL);
    FTK_TRY(ftk_buffer_status(&streams[0]));
    FTK_TRY(ftk_buffer_status(&streams[1]));
    if (is_statement)
        rc = client_reply_parse(ftk_buffer_span(&streams[1]), &session->reply);
out:
    ftk_buffer_release(&streams[0]);
    ftk_buffer_release(&streams[1]);
    return rc;
}

static ftk_status
input_send(kiln_client_session *session)
{
    ftk_status rc = FTK_OK;

    for (size_t at = 0; at < session->values.size && rc == FTK_OK; at += PIECE_BYTES) {
        struct resp_out out = message_begin(session, 4, "KILN.SHELL", "INPUT");
        size_t left = session->values.size - at;

        resp_text(out, session->client->database);
        resp_bulk(out, session->values.bytes + at, left < PIECE_BYTES ? left : PIECE_BYTES);
        rc = result_receive(session, false);
    }
    return rc;
}

/* Other writers wait for this, and snprintf is slow. */
static void
number_write(struct resp_out out, int64_t number)
{
    char text[NUMBER_BYTES], *end = text + NUMBER_BYTES, *at = end;

    for (uint64_t left = number < 0 ? -(uint64_t)number : (uint64_t)number; left > 0 || at == end;
         left /= 10)
        *--at = (char)('0' + left % 10);
    if (number < 0)
        *--at = '-';
    resp_bulk(out, at, (size_t)(end - at));
}

static void
request_write(kiln_client_session *session, const char *mode, const char *text, size_t value_bytes)
{
    const char *database = session->client->database;
    struct resp_out out;

    if (session->form == FORM_WITH_ID) {
        out = message_begin(session, 11, "KILN.ONCE", session->presence.name);
        number_write(out, (int64_t)session->sequence);
        resp_text(out, "KILN.SESSION");
        resp_text(out, database);
    } else if (session->form == FORM_0_3) {
        out = message_begin(session, 8, "KILN.SESSION", database);
    } else {
        out = message_begin(session, 9, "KILN.SHELL", mode);
        resp_text(out, database);
    }
    resp_text(out, session->form == FORM_0_2 ? "SQL" : mode);
    number_write(out, session->settings | (session->owes_begin ? BATCH_SQL_BEGINS : 0));
    number_write(out, session->last_id);
    number_write(out, session->wait_ms);
    resp_text(out, text);
    if (session->form != FORM_0_2) {
        resp_bulk(out, value_bytes > 0 ? session->values.bytes : (const uint8_t *)"", value_bytes);
        return;
    }
    ftk_buffer_printf(out.buffer, "$%zu\r\n", 2 * value_bytes);
    for (size_t i = 0; i < 2 * value_bytes; i++)
        ftk_buffer_u8(
            out.buffer,
            (uint8_t) "0123456789abcdef"[session->values.bytes[i / 2] >> (i % 2 ? 0 : 4) & 15]);
    ftk_buffer_add(out.buffer, "\r\n", 2);
}

/* The token after BEGIN; no keyword for any other statement. */
static struct sql_token
begin_mode(const char *text)
{
    const struct sql_token first = sql_token_at(text);

    return sql_token_is(first, "BEGIN") ? sql_token_after(first) : sql_token_at("?");
}

/* A node of an earlier release has no concurrent transactions, and locks instead. */
static ftk_status
request_send(kiln_client_session *session)
{
    const char *mode = session->writes ? "WRITE" : "READ", *text = session->text;
    ftk_status rc;

    if (session->form != FORM_WITH_ID && session->owes_begin)
        return FTK_FAIL(FTK_CONFLICT,
                        "the transaction is lost, and has no effect: the leader has changed");
    if (session->form != FORM_WITH_ID && sql_token_is(begin_mode(text), "CONCURRENT"))
        text = session->writes ? "BEGIN IMMEDIATE" : "BEGIN";
    if (session->needs_barrier && session->form == FORM_0_2) { /* a linearizable read of nothing */
        request_write(session, "READ", "", 0);
        FTK_TRY(result_receive(session, false));
    } else if (session->needs_barrier) {
        mode = "BEGIN";
    }
    request_write(session, mode, text, session->uses_input ? 0 : session->values.size);
    rc = result_receive(session, true);
out:
    return rc;
}

static ftk_status
result_status(const kiln_reply *reply)
{
    const kiln_reply *message = client_reply_find(reply, "message");
    int64_t status = number_of(reply, "status");

    if (message == NULL || status < FTK_OK || status > FTK_INTERNAL)
        return FTK_FAIL(FTK_IN_DOUBT, "the node's result is malformed");
    return status == FTK_OK ? FTK_OK : FTK_FAIL((ftk_status)status, "%s", message->data);
}

/* The leader has taken the id for a forgotten one.  An id is sent only once, so nothing has run. */
static ftk_status
id_refusal_take(kiln_client_session *session)
{
    client__sequence_raise(session->client,
                           client_reply_span(client_reply_find(session->reply, "message")));
    return FTK_FAIL(FTK_NOT_LEADER, "the leader has refused the request id as too old");
}

/* The attempt may have committed.  Returns FTK_OK with its reply if it has, and otherwise the
 * thread's last error, which has this status. */
static ftk_status
commit_resolve(kiln_client_session *session, ftk_status status)
{
    struct client_call call = session->call;
    const bool has_id = session->form == FORM_WITH_ID;
    struct ftk_error cause;
    kiln_reply *stored;

    ftk_error_copy(&cause, status);
    line_close(session); /* the fence needs the writer lock */
    call.id_client = client__text(session->presence.name);
    call.id_sequence = session->sequence;
    if (!has_id || client__fence(&call, &stored) != FTK_OK)
        return FTK_FAIL(FTK_IN_DOUBT, "the commit may or may not take effect: %.200s", cause.text);
    reply_set(session, stored);
    if (stored == NULL)
        return FTK_FAIL(status == FTK_IN_DOUBT ? FTK_NOT_LEADER : status, "%s", cause.text);
    if (stored->type != KILN_REPLY_MAP)
        return FTK_FAIL(FTK_IN_DOUBT,
                        "the statement has committed, but its large result is lost: %.150s",
                        cause.text);
    return FTK_OK;
}

static bool
may_have_committed(const kiln_client_session *session, ftk_status status)
{
    if (status == FTK_IN_DOUBT || client__reply_is(session->reply, "CRASHED"))
        return true;
    return session->has_begun && status != FTK_CANCELED;
}

/* With FTK_OK, session->reply is the result, also if the statement has failed.  Any other status
 * but FTK_IN_DOUBT means that nothing was committed. */
static ftk_status
attempt_run(kiln_client_session *session)
{
    ftk_status rc;

    session->sequence = client_presence_sequence(&session->presence);
    session->has_begun = session->call.outdated = false;
    FTK_TRY(client__map_take(&session->call, UINT64_MAX));
    if (session->call.map->partitioned)
        FTK_TRY(FTK_FAIL(FTK_STATE,
                         "database %s was dropped and created again with partitions; connect again",
                         session->client->database));
    if (session->commits)
        FTK_TRY(line_check(session->line.connection));
    if (session->uses_input)
        FTK_TRY(input_send(session));
    while ((rc = request_send(session)) != FTK_OK && !session->has_begun &&
           session->form != FORM_0_2 && client__reply_is(session->reply, "ERR")) {
        session->form++;
        session->line.lacks_ids = true;
    }
    if (rc == FTK_OK && session->commits && result_status(session->reply) == FTK_GAP)
        rc = id_refusal_take(session);
    else if (rc == FTK_OK &&
             ((rc = result_status(session->reply)) != FTK_IN_DOUBT || !session->commits))
        rc = rc == FTK_NOT_LEADER && !session->in_txn ? rc : FTK_OK;
    else if (session->commits && may_have_committed(session, rc))
        rc = commit_resolve(session, rc);
    else if (session->form == FORM_0_2 && client__reply_is(session->reply, "INVALID"))
        rc = FTK_FAIL(FTK_UNSUPPORTED,
                      "the leader runs an earlier release, which has no SQL sessions");
out:
    return rc;
}

/* Outside a transaction, it follows the leader until the deadline. */
static ftk_status
attempts_run(kiln_client_session *session)
{
    struct client_call *call = &session->call;
    struct ftk_error cause;
    ftk_status rc;

    *call = (struct client_call){.client = session->client,
                                 .deadline_ms = client__now_ms() + session->client->timeout_ms};
    session->line.spin =
        session->in_txn && session->has_lock && !session->commits ? &session->spin : NULL;
    for (session->attempts = 0; (rc = attempt_run(session)) != FTK_OK; session->attempts++) {
        ftk_error_copy(&cause, rc);
        line_close(session);
        if (session->in_txn || rc == FTK_IN_DOUBT ||
            !(rc == FTK_NOT_LEADER || rc == FTK_IO || rc == FTK_TIMEOUT || call->outdated))
            break;
        if (session->attempts > 0)
            ftk_clock_sleep_ns(RETRY_NS);
        if (client__now_ms() >= call->deadline_ms)
            break;
        FTK_TRY(client_call_check(call));
    }
    if (rc != FTK_OK)
        rc = FTK_FAIL(rc, "%s%.220s",
                      session->in_txn && rc != FTK_IN_DOUBT
                          ? "the transaction is lost, and has no effect: "
                          : "",
                      cause.text);
    else if (session->writes && session->form == FORM_WITH_ID &&
             number_of(session->reply, "in_transaction") == 1)
        rc = client_presence_pause(&session->presence, session->line.connection);
out:
    client__map_release(call);
    return rc;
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
    if (session->owes_begin) /* the plan of the BEGIN holds */
        return;
    if (session->in_txn) {
        session->needs_barrier = false;
        session->has_lock |= session->writes && !session->is_concurrent && kind == KILN_SQL_WRITES;
        session->commits =
            session->writes &&
            (kind == KILN_SQL_COMMIT || (session->by_savepoint && sql_token_is(first, "RELEASE")));
        return;
    }
    session->by_savepoint = sql_token_is(first, "SAVEPOINT");
    bool begins = session->by_savepoint || kind == KILN_SQL_BEGIN;

    session->writes = session->may_write && (begins || kind == KILN_SQL_WRITES);
    session->commits = session->writes && !begins;
    session->is_concurrent =
        session->writes && begins &&
        (session->client->is_concurrent ? !sql_has_keyword(text, "EXCLUSIVE")
                                        : sql_token_is(begin_mode(text), "CONCURRENT"));
    session->needs_barrier =
        session->writes && begins &&
        (session->by_savepoint || session->is_concurrent || !sql_has_keyword(text, "IMMEDIATE"));
    session->has_lock = session->writes && begins && !session->needs_barrier;
}

static bool
begin_defers(const kiln_client_session *session)
{
    static const char *const modes[] = {"DEFERRED", "IMMEDIATE", "CONCURRENT", NULL};
    struct sql_token at;

    if (session->in_txn || session->owes_begin || !session->is_concurrent || !session->may_defer ||
        session->values.size > 0)
        return false;
    at = begin_mode(session->text);
    return (sql_token_among(at, modes) ? sql_token_after(at) : at).kind == SQL_END;
}

/* The reply that a node gives to BEGIN. */
static ftk_status
begin_answer(kiln_client_session *session)
{
    static const char *const lists[] = {"columns", "types", "rows"};
    const struct resp_out out = {&session->message, true};

    ftk_buffer_clear(out.buffer);
    resp_map(out, 10);
    batch_sql_number(out, "status", FTK_OK);
    resp_text(out, "message");
    resp_text(out, "");
    batch_sql_number(out, "error_code", 0);
    batch_sql_number(out, "in_transaction", 1);
    batch_sql_number(out, "settings", session->settings);
    batch_sql_number(out, "changes", 0);
    batch_sql_number(out, "last_id", session->last_id);
    for (size_t i = 0; i < 3; i++)
        batch_sql_list_write(out, lists[i], 0, &(struct ftk_buffer){0});
    return out.buffer->failed ? ftk_buffer_status(out.buffer)
                              : client_reply_parse(ftk_buffer_span(out.buffer), &session->reply);
}

static ftk_status
partitioned_run(kiln_client_session *session, kiln_reply **reply_out)
{
    kiln_client *client = session->client;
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
    bool defers = false;
    ftk_status rc;

    client__enter();
    *reply_out = NULL;
    if ((rc = client__process_check(session->client)) != FTK_OK)
        return client__leave(rc);
    client_presence_resume(&session->presence);
    call_plan(session, text);
    if (strlen(text) > KILN_SQL_UNTRUSTED_TEXT_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the statement exceeds the limit of %d bytes",
                         KILN_SQL_UNTRUSTED_TEXT_MAX));
    FTK_TRY(values_encode(session, parameters, count));
    if (session->partitioned != NULL) {
        rc = partitioned_run(session, reply_out);
        goto out;
    }
    defers = begin_defers(session);
    FTK_TRY(defers ? begin_answer(session) : attempts_run(session));
    session->settings = number_of(session->reply, "settings") & ~(int64_t)BATCH_SQL_BEGINS;
    session->last_id = number_of(session->reply, "last_id");
    rc = result_status(session->reply);
    *reply_out = session->reply;
    session->reply = NULL;
out:
    session->owes_begin = *reply_out != NULL && defers;
    session->in_txn = *reply_out != NULL && !defers && number_of(*reply_out, "in_transaction") == 1;
    session->may_defer = *reply_out != NULL && session->form == FORM_WITH_ID &&
                         (session->may_defer || (session->in_txn && session->writes));
    if (*reply_out == NULL)
        line_close(session);
    if (*reply_out == NULL && session->partitioned != NULL)
        client_sql_session_rollback(session->partitioned);
    FTK_ASSERT(!session->in_txn || session->partitioned != NULL ||
               session->line.connection != NULL);
    reply_set(session, NULL);
    if (session->message.capacity > KEPT_BYTES_MAX)
        ftk_buffer_release(&session->message);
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
    session->client = client;
    client_presence_open(&session->presence, client);
    session->settings = client->is_concurrent ? BATCH_SQL_CONCURRENT : 0;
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
    if (session == NULL || session->client->forks != client__forks)
        return;
    client__enter();
    client_presence_close(&session->presence);
    line_close(session);
    client_sql_session_close(session->partitioned);
    kiln_client_close(session->client);
    ftk_buffer_release(&session->values);
    ftk_buffer_release(&session->message);
    ftk_free(session);
    (void)client__leave(FTK_OK);
}
