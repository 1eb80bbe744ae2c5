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
#include <inttypes.h>
#include <poll.h>
#include <sys/socket.h>

#include "batch/batch_sql_concurrent.h"
#include "client/client_presence.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_page.h"
#include "sql/sql_for_update.h"

enum {
    REPLY_MS = 10000,     /* a node that works replies every second */
    PROBE_MS = 1200,      /* of its silence, until the other nodes are asked for a new leader */
    FIRST_PROBE_MS = 200, /* likewise outside a transaction, where the line may be long unused */
    RESTARTS_MAX = 20,    /* attempts whose running time does not count toward the timeout */
    RETRY_NS = 10000000,
    VALUES_BYTES_MAX = 16 << 20,
    WORDS_BYTES_MAX = 2000 << 10, /* of the text and the values; 2 MiB less the rest */
    PIECE_BYTES = 1 << 20,        /* of input */
    OUTPUT_BYTES_MAX = 1 << 30,
    NUMBER_BYTES = 24,
    KEPT_BYTES_MAX = 16 << 10, /* of a buffer, between calls */
};

struct kiln_client_session {
    kiln_client *client;
    struct client_line line;
    struct client_presence presence;
    struct client_sql_session *partitioned; /* if it is set, the line has no connection */
    const struct client_rider *rider;       /* of the running COMMIT, or NULL */
    bool may_write, in_txn;
    bool by_savepoint; /* SAVEPOINT began the transaction, so RELEASE may commit it */
    bool has_lock;     /* the transaction writes, so other writers wait for its round trips */
    bool is_concurrent, is_immediate;
    bool may_defer;  /* the node has accepted a transaction that may write */
    bool owes_begin; /* the program's BEGIN travels with its next statement, to save a round trip */
    struct ftk_spin_poll spin;
    uint32_t wait_ms;
    struct client_session_state state;

    /* See client_sql_script.h. */
    bool is_script, is_stale;
    bool takes_many;
    uint32_t partition; /* the only one that it reads, or PARTITION_NONE */

    /* The current call. */
    const char *text;
    struct client_statement *statement; /* NULL: it is a public call */
    struct client_call call;
    struct ftk_buffer values, message;
    struct ftk_buffer script; /* the text with its preamble */
    bool has_paged;           /* the caller has had rows, so the statement must not run again */
    bool uses_input;          /* the values are too large for a word, and are sent ahead */
    bool writes, commits;     /* it may */
    bool needs_barrier;       /* it begins a transaction that reads without the writer lock */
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

static uint64_t
due_ms_of(const kiln_client_session *session)
{
    const struct client_statement *statement = session->statement;

    return statement != NULL && statement->due_ms != 0 ? statement->due_ms : UINT64_MAX;
}

/* From now on, the call may wait for `wait_ms`, but not past the time at which it is due. */
static void
deadline_renew(kiln_client_session *session, uint64_t wait_ms)
{
    const uint64_t deadline_ms = client__now_ms() + wait_ms, due_ms = due_ms_of(session);

    session->call.deadline_ms = deadline_ms < due_ms ? deadline_ms : due_ms;
}

/* ---- pages ---- */

static ftk_status
page_take(void *context, const kiln_reply *result)
{
    kiln_client_session *session = context;
    const struct client_statement *statement = session->statement;
    struct client_sql_page *page = NULL;
    ftk_status rc;

    if (statement == NULL || statement->take == NULL)
        return FTK_OK;
    session->has_paged = true;
    FTK_TRY(client_sql_page_of_result(result, (struct client_sql_page){0}, &page));
    FTK_TRY(statement->take(statement->context, page));
    deadline_renew(session, session->client->timeout_ms);
out:
    ftk_free(page);
    return rc;
}

/* Deliver the complete pages at the start of the stream of rows, and remove them. */
static ftk_status
pages_take(kiln_client_session *session, struct ftk_buffer *rows)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(rows)};
    size_t left = rows->size;
    ftk_status rc = ftk_buffer_status(rows);

    while (rc == FTK_OK && ftk_reader_u8(&reader) == BATCH_SQL_PAGE_MARK) {
        const struct ftk_span bytes = ftk_reader_span(&reader, ftk_reader_u32(&reader));
        kiln_reply *result = NULL;

        if (reader.failed)
            break;
        left = reader.left.size;
        if ((rc = client_reply_parse(bytes, &result)) == FTK_OK)
            rc = page_take(session, result);
        kiln_client_reply_free(result);
    }
    if (left < rows->size)
        memmove(rows->bytes, rows->bytes + rows->size - left, left);
    rows->size = left;
    return rc;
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
    const bool is_patient = session->has_begun && due_ms_of(session) == UINT64_MAX;
    const uint64_t due_ms =
        is_patient ? now_ms + session->client->timeout_ms : session->call.deadline_ms;
    struct client_job job = {
        .command = CLIENT_SQL,
        .partition = session->partition != PARTITION_NONE ? session->partition : 0,
        .part.writes = commits,
        .deadline_ms = due_ms < now_ms + REPLY_MS ? due_ms : now_ms + REPLY_MS,
        .patience_ms = session->in_txn || session->has_begun ? PROBE_MS : FIRST_PROBE_MS,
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
 * Send the message, and wait for its result.  That is usually one map.  A large result arrives as
 * two streams, of which the second is its beginning.  While a statement runs, the node sends an
 * empty part every second.  A statement that is due gets one more reply, because only the node can
 * say that its cancellation has left no doubt.
 */
static ftk_status
result_receive(kiln_client_session *session, bool is_statement)
{
    struct ftk_buffer streams[2] = {{0}};
    bool is_late = false;
    ftk_status rc;

    for (int64_t exit_status;;) {
        FTK_TRY(message_send(session, is_statement && session->commits));
        const kiln_reply *parts = session->reply->elements;
        size_t count = session->reply->count;

        if (session->reply->type == KILN_REPLY_MAP)
            goto out;
        session->has_begun = is_statement;
        if (session->attempts < RESTARTS_MAX)
            deadline_renew(session, session->client->timeout_ms);
        for (size_t i = 2; i + 1 < count; i += 2)
            ftk_buffer_add(&streams[parts[i].integer == 2], parts[i + 1].data, parts[i + 1].size);
        if (count < 2 || streams[0].size + streams[1].size > OUTPUT_BYTES_MAX)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the node's result is malformed"));
        FTK_TRY(pages_take(session, &streams[0]));
        if ((exit_status = parts[0].integer) == 0)
            ftk_buffer_add(&streams[1], streams[0].bytes, streams[0].size);
        if (exit_status >= 0)
            break;
        if (is_late)
            FTK_TRY(FTK_FAIL(FTK_TIMEOUT, "the node has not finished in time"));
        is_late = client__now_ms() >= due_ms_of(session);
        message_begin(session, 2, "KILN.SHELL",
                      is_late || ftk_interrupt_check() != FTK_OK ? "CANCEL" : "MORE");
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

static const char *
mode_of(const kiln_client_session *session)
{
    if (session->needs_barrier)
        return "BEGIN";
    return session->writes ? "WRITE" : "READ";
}

static int64_t
settings_of(const kiln_client_session *session)
{
    int64_t settings = session->state.settings;

    if (session->owes_begin)
        settings |= BATCH_SQL_BEGINS;
    if (session->is_concurrent && session->is_immediate && !session->in_txn)
        settings |= BATCH_SQL_IMMEDIATE;
    return settings;
}

static void
request_write(kiln_client_session *session)
{
    const size_t value_bytes = session->uses_input ? 0 : session->values.size;
    const struct resp_out out = message_begin(session, 11, "KILN.ONCE", session->presence.name);
    char name[PARTITION_NAME_BYTES];

    number_write(out, (int64_t)session->sequence);
    resp_text(out, "KILN.SESSION");
    if (session->partition != PARTITION_NONE)
        client__partition_name(&session->call, session->partition, 0, name);
    resp_text(out, session->partition != PARTITION_NONE ? name : session->client->database);
    resp_text(out, mode_of(session));
    number_write(out, settings_of(session));
    number_write(out, session->state.last_id);
    number_write(out, session->wait_ms);
    resp_text(out, session->text);
    resp_bulk(out, value_bytes > 0 ? session->values.bytes : (const uint8_t *)"", value_bytes);
}

/* The token after BEGIN; no keyword for any other statement. */
static struct sql_token
begin_mode(const char *text)
{
    const struct sql_token first = sql_token_at(text);

    return sql_token_is(first, "BEGIN") ? sql_token_after(first) : sql_token_at("?");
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
    struct ftk_error cause;
    kiln_reply *stored;

    ftk_error_copy(&cause, status);
    line_close(session); /* the fence needs the writer lock */
    call.id_client = client__text(session->presence.name);
    call.id_sequence = session->sequence;
    if (client__fence(&call, &stored) != FTK_OK)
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

/* A result has arrived.  Returns FTK_OK if it is the statement's outcome, even a failure. */
static ftk_status
result_check(kiln_client_session *session)
{
    const ftk_status status = result_status(session->reply);

    switch (status) {
    case FTK_GAP: return session->commits ? id_refusal_take(session) : FTK_OK;
    case FTK_IN_DOUBT: /* the fence may disprove the node's message */
        if (!session->commits)
            return FTK_OK;
        return commit_resolve(session,
                              FTK_FAIL(status, "the leader could not confirm it with a quorum"));
    case FTK_NOT_LEADER: /* a transaction cannot follow the leader */
        return session->in_txn ? FTK_OK : status;
    default: return FTK_OK;
    }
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
    if (session->call.map->partitioned && session->partition == PARTITION_NONE)
        FTK_TRY(FTK_FAIL(FTK_STATE,
                         "database %s was dropped and created again with partitions; connect again",
                         session->client->database));
    if (session->commits)
        FTK_TRY(line_check(session->line.connection));
    if (session->uses_input)
        FTK_TRY(input_send(session));
    request_write(session);
    rc = result_receive(session, true);
    if (rc == FTK_OK)
        rc = result_check(session);
    else if (session->commits && may_have_committed(session, rc))
        rc = commit_resolve(session, rc);
out:
    return rc;
}

/* An attempt has failed with this status. */
static bool
may_run_again(const kiln_client_session *session, ftk_status status)
{
    if (session->in_txn) /* the transaction has ended with its connection */
        return false;
    if (session->has_paged) /* the caller would get rows twice */
        return false;
    if (status == FTK_IN_DOUBT)
        return false;
    return client_is_unavailable(status) || session->call.outdated;
}

/* Outside a transaction, it follows the leader until the deadline. */
static ftk_status
attempts_run(kiln_client_session *session)
{
    const bool delays_writers = session->in_txn && session->has_lock && !session->commits;
    struct client_call *call = &session->call;
    struct ftk_error cause;
    ftk_status rc;

    *call = (struct client_call){.client = session->client,
                                 .stale = session->is_stale && !session->writes};
    deadline_renew(session, session->client->timeout_ms);
    session->line.spin = delays_writers ? &session->spin : NULL;
    for (session->attempts = 0; (rc = attempt_run(session)) != FTK_OK; session->attempts++) {
        ftk_error_copy(&cause, rc);
        line_close(session);
        if (!may_run_again(session, rc))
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
    else if (session->writes && number_of(session->reply, "in_transaction") == 1)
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
    session->uses_input = strlen(session->text) + bytes->size > WORDS_BYTES_MAX;
    rc = ftk_buffer_status(bytes);
out:
    return rc;
}

/* A statement begins a transaction that may write.  A concurrent one never has the writer lock. */
static void
begin_plan(kiln_client_session *session, const char *text)
{
    const struct sql_token mode = begin_mode(sql_head_of(text).first.text);

    if (session->client->is_concurrent)
        session->is_concurrent = !sql_token_is(mode, "EXCLUSIVE");
    else
        session->is_concurrent = sql_token_is(mode, "CONCURRENT");
    session->is_immediate = sql_token_is(mode, "IMMEDIATE");
    session->has_lock = session->is_immediate && !session->is_concurrent;
    session->needs_barrier = !session->has_lock;
}

static void
call_plan(kiln_client_session *session, const char *text)
{
    struct sql_token first = sql_token_at(text);
    size_t used;
    const kiln_sql_kind kind = kiln_sql_classify(text, &used);
    bool begins;

    while (sql_token_is(first, ";"))
        first = sql_token_after(first);
    session->text = text;
    if (session->owes_begin) /* the plan of the BEGIN holds */
        return;
    session->needs_barrier = false;
    if (session->in_txn) {
        const bool may_release = session->by_savepoint && sql_token_is(first, "RELEASE");

        session->has_lock |= session->writes && !session->is_concurrent && kind == KILN_SQL_WRITES;
        session->commits = session->writes && (kind == KILN_SQL_COMMIT || may_release);
        return;
    }
    session->by_savepoint = sql_token_is(first, "SAVEPOINT");
    begins = session->by_savepoint || kind == KILN_SQL_BEGIN;
    session->writes = session->may_write && (begins || kind == KILN_SQL_WRITES);
    session->commits = session->writes && !begins;
    session->is_concurrent = session->has_lock = false;
    if (session->writes && begins)
        begin_plan(session, text);
}

/* May the statement wait for the next one?  Only a plain BEGIN that cannot fail may. */
static bool
begin_defers(const kiln_client_session *session)
{
    static const char *const modes[] = {"DEFERRED", "IMMEDIATE", "CONCURRENT", NULL};
    const bool is_idle = !session->in_txn && !session->owes_begin;
    const bool cannot_fail = session->is_concurrent && session->may_defer;
    struct sql_token at;

    if (!is_idle || !cannot_fail || session->values.size > 0)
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
    batch_sql_number(out, "settings", session->state.settings);
    batch_sql_number(out, "changes", 0);
    batch_sql_number(out, "last_id", session->state.last_id);
    for (size_t i = 0; i < 3; i++)
        batch_sql_list_write(out, lists[i], 0, &(struct ftk_buffer){0});
    return out.buffer->failed ? ftk_buffer_status(out.buffer)
                              : client_reply_parse(ftk_buffer_span(out.buffer), &session->reply);
}

static ftk_status
partitioned_run(kiln_client_session *session, kiln_reply **reply_out)
{
    const struct client_sql_request request = {session->text, ftk_buffer_span(&session->values),
                                               session->is_script ? page_take : NULL, session,
                                               session->rider};
    const bool is_alone = !session->in_txn && !session->writes;
    kiln_client *client = session->client;
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    uint32_t pinned;
    ftk_status rc;

    if (is_alone && session->is_stale)
        options.flags |= KILN_CLIENT_STALE;
    if (is_alone && session->statement != NULL && session->statement->is_snapshot)
        options.flags |= KILN_CLIENT_SNAPSHOT;
    FTK_TRY(client__call_begin(client, &options, &session->call, &pinned));
    deadline_renew(session, session->wait_ms > client->timeout_ms && !session->is_script
                                ? session->wait_ms
                                : client->timeout_ms);
    session->call.is_patient = due_ms_of(session) == UINT64_MAX;
    session->call.row_wait_ms = session->wait_ms;
    rc = client_sql_session_run(session->partitioned, &session->call, &request, reply_out);
    client__map_release(&session->call);
out:
    return rc;
}

/* A workspace keeps its counters itself, and finds a compiled statement by its whole text. */
static ftk_status
preamble_add(kiln_client_session *session, const char **text_inout)
{
    struct batch_sql_script script = {.is_given = true};

    if (session->statement != NULL)
        script.flags = session->statement->flags | BATCH_SQL_PAGES;
    if (session->partitioned == NULL) {
        script.changes = session->state.changes;
        script.total_changes = session->state.total_changes;
    }
    batch_sql_script_write(&script, &session->script);
    ftk_buffer_add(&session->script, *text_inout, strlen(*text_inout) + 1);
    *text_inout = (const char *)session->script.bytes;
    return ftk_buffer_status(&session->script);
}

static void
state_take(kiln_client_session *session, const kiln_reply *reply)
{
    session->state.settings = number_of(reply, "settings") & ~(int64_t)BATCH_SQL_OF_REQUEST;
    session->state.last_id = number_of(reply, "last_id");
    session->takes_many = session->is_script && number_of(reply, "statements") >= 0;
    if (session->takes_many) {
        session->state.changes = number_of(reply, "last_changes");
        session->state.total_changes = number_of(reply, "total_changes");
    }
}

/* A call has failed without a result. */
static void
transaction_lose(kiln_client_session *session)
{
    session->owes_begin = session->in_txn = session->may_defer = false;
    line_close(session);
    if (session->partitioned != NULL)
        client_sql_session_rollback(session->partitioned);
}

static ftk_status
call_run(kiln_client_session *session, const char *text, const kiln_item *parameters, size_t count,
         kiln_reply **reply_out)
{
    bool defers = false;
    ftk_status rc;

    *reply_out = NULL;
    if ((rc = client__process_check(session->client)) != FTK_OK)
        return rc;
    client_presence_resume(&session->presence);
    session->has_paged = false;
    if (strlen(text) > KILN_SQL_UNTRUSTED_TEXT_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the statement exceeds the limit of %d bytes",
                         KILN_SQL_UNTRUSTED_TEXT_MAX));
    if (sql_for_update_is_mistaken(text))
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "a locking clause is misspelled or misplaced; write exactly %s after the "
                         "SELECT and before its semicolon, and its options in the same form",
                         SQL_FOR_UPDATE));
    if (session->is_script)
        FTK_TRY(preamble_add(session, &text));
    call_plan(session, text);
    FTK_TRY(values_encode(session, parameters, count));
    if (session->partitioned != NULL) {
        rc = partitioned_run(session, reply_out);
        goto out;
    }
    defers = begin_defers(session);
    FTK_TRY(defers ? begin_answer(session) : attempts_run(session));
    state_take(session, session->reply);
    rc = result_status(session->reply);
    *reply_out = session->reply;
    session->reply = NULL;
out:
    if (*reply_out == NULL) {
        transaction_lose(session);
    } else {
        session->owes_begin = defers;
        session->in_txn = !defers && number_of(*reply_out, "in_transaction") == 1;
        session->may_defer |= session->in_txn && session->writes;
    }
    FTK_ASSERT(!session->in_txn || session->partitioned != NULL ||
               session->line.connection != NULL);
    reply_set(session, NULL);
    if (session->message.capacity > KEPT_BYTES_MAX)
        ftk_buffer_release(&session->message);
    ftk_buffer_clear(&session->values);
    if (session->values.capacity > KEPT_BYTES_MAX)
        ftk_buffer_release(&session->values);
    ftk_buffer_release(&session->script);
    return rc;
}

kiln_status
kiln_client_session_sql(kiln_client_session *session, const char *text, const kiln_item *parameters,
                        size_t count, kiln_reply **reply_out)
{
    client__enter();
    return client__leave(call_run(session, text, parameters, count, reply_out));
}

ftk_status
client__session_call(kiln_client_session *session, struct client_statement *statement,
                     const kiln_item *parameters, size_t count, kiln_reply **reply_out)
{
    kiln_reply *reply = NULL;
    ftk_status rc;

    FTK_ASSERT(session->statement == NULL);
    session->statement = statement;
    rc = call_run(session, statement->text, parameters, count, &reply);
    statement->is_lost = reply == NULL || rc == FTK_NOT_LEADER;
    if (number_of(reply, "statements") > 0)
        statement->done_count = (size_t)number_of(reply, "statements");
    if (rc == FTK_CANCELED && client__now_ms() >= due_ms_of(session))
        rc = FTK_FAIL(FTK_TIMEOUT, "the statement has not finished in time, and was canceled");
    if (rc == FTK_OK)
        rc = page_take(session, reply);
    session->statement = NULL;
    *reply_out = reply;
    return rc;
}

ftk_status
client_session_commit_with(kiln_client_session *session, const struct client_rider *rider)
{
    kiln_reply *reply = NULL;

    FTK_ASSERT(session->partitioned != NULL);
    session->rider = rider;
    const ftk_status rc = kiln_client_session_sql(session, "COMMIT", NULL, 0, &reply);

    session->rider = NULL;
    kiln_client_reply_free(reply);
    return rc;
}

/* ---- the session ---- */

bool
client_session_in_transaction(const kiln_client_session *session)
{
    return session->in_txn || session->owes_begin;
}

bool
client_session_is_partitioned(const kiln_client_session *session)
{
    return session->partitioned != NULL;
}

bool
client_session_allow_writes(kiln_client_session *session, bool may_write)
{
    const bool before = session->may_write;

    session->may_write = may_write;
    return before;
}

bool
client_session_takes_many(const kiln_client_session *session)
{
    return session->in_txn && session->takes_many && !session->is_concurrent;
}

struct client_session_state
client_session_state(const kiln_client_session *session)
{
    return session->partitioned != NULL ? client_sql_session_state(session->partitioned)
                                        : session->state;
}

void
client_session_restore(kiln_client_session *session, struct client_session_state state)
{
    FTK_ASSERT(!session->in_txn);
    if (session->partitioned != NULL)
        client_sql_session_restore(session->partitioned, state);
    else
        session->state = state;
}

static ftk_status
session_open(kiln_client *client, const kiln_client_call *options,
             kiln_client_session **session_out)
{
    const bool may_write = (options->flags & KILN_CLIENT_WRITE) != 0;
    struct client_call call = {0};
    struct client_sql_session *partitioned = NULL;
    kiln_client_session *session;
    uint32_t pinned;
    ftk_status rc;

    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    call.deadline_ms = client__now_ms() + client->timeout_ms;
    FTK_TRY(client__map_take(&call, 0));
    if (client__is_local(client))
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED, "a SQL session needs the kiln:// address of a database"));
    if (pinned != PARTITION_NONE && (!call.map->partitioned || pinned >= call.map->partition_count))
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "database %s has no partition %" PRIu32, client->database,
                         pinned));
    if (call.map->partitioned && pinned == PARTITION_NONE)
        FTK_TRY(client_sql_session_open(may_write, &partitioned));
    FTK_TRY(FTK_NEW(&session));
    if ((session->partitioned = partitioned) != NULL)
        client_sql_session_renew(partitioned);
    partitioned = NULL;
    session->client = client;
    client_presence_open(&session->presence, client);
    session->state.settings = client->is_concurrent ? BATCH_SQL_CONCURRENT : 0;
    session->may_write = may_write;
    session->is_stale = call.stale;
    session->partition = pinned;
    session->wait_ms = options->timeout_ms != 0 ? options->timeout_ms : client->timeout_ms;
    client->references++;
    *session_out = session;
out:
    client_sql_session_close(partitioned);
    client__map_release(&call);
    return rc;
}

kiln_status
kiln_client_session_open(kiln_client *client, const kiln_client_call *given,
                         kiln_client_session **session_out)
{
    kiln_client_call options;
    ftk_status rc;

    client__enter();
    *session_out = NULL;
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    if ((options.flags & ~(uint32_t)KILN_CLIENT_WRITE) != 0 || options.names != NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a session takes only a timeout and KILN_CLIENT_WRITE"));
    options = (kiln_client_call){
        .size = sizeof(options), .flags = options.flags, .timeout_ms = options.timeout_ms};
    rc = session_open(client, &options, session_out);
out:
    return client__leave(rc);
}

ftk_status
client_session_open(kiln_client *client, const kiln_client_call *options,
                    kiln_client_session **session_out)
{
    ftk_status rc;

    *session_out = NULL;
    FTK_TRY(session_open(client, options, session_out));
    (*session_out)->is_script = true;
    (*session_out)->wait_ms = UINT32_MAX;
out:
    return rc;
}

void
kiln_client_session_close(kiln_client_session *session)
{
    if (session == NULL || session->client->forks != client__forks)
        return;
    client__enter();
    client_presence_close(&session->presence);
    transaction_lose(session);
    client_sql_session_close(session->partitioned);
    kiln_client_close(session->client);
    ftk_buffer_release(&session->values);
    ftk_buffer_release(&session->message);
    ftk_free(session);
    (void)client__leave(FTK_OK);
}
