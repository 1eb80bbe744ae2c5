/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_sessions.c -- carries the requests and replies of a SQL session on a shell's
 * thread.
 *
 * A write transaction holds the writer lock across its round trips, so their latency limits the
 * throughput of the whole database.  The thread therefore borrows the client's socket
 * (kilnd_loan.h).  It sends each reply itself, and inside a transaction it receives the next
 * request itself.  While it holds the lock, it spins briefly for that request, as the client does
 * for the reply.  The server meanwhile waits for the end of the request that it has submitted.
 *
 *     client          loop                  thread
 *     BEGIN  -------> rights, leader -----> runs it
 *            <----------------------------- reply; it listens
 *     UPDATE -----------------------------> runs it
 *            <----------------------------- reply; it listens
 *     COMMIT -----------------------------> waits for the quorum
 *            <----------------------------- reply; the loop watches the socket again
 *
 * Everything else goes through the loop: any other command, a request that arrives in pieces or
 * after a pause, and a reply that is large or takes over a second.
 */
#include "utils/kilnd/kilnd_sessions.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>
#include <sys/eventfd.h>

#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "utils/kilnd/kilnd_concurrent.h"
#include "utils/kilnd/kilnd_shells_internal.h"

enum { STREAM_ROWS = 1, STREAM_HEAD = 2 };
enum {
    INPUT_BYTES_MAX = 17 << 20, /* 16 MiB of values, with their types and sizes */
    LISTEN_MS = 20,             /* for the next request; a closed shell keeps its lock so long */
    KEPT_BYTES_MAX = 32 << 10   /* of a buffer between requests */
};

/* ---- the next request of a transaction ---- */

static bool
is_named(struct ftk_span word, const char *name)
{
    return word.bytes != NULL && word.size == strlen(name) &&
           strncasecmp((const char *)word.bytes, name, word.size) == 0;
}

static bool
are_equal(struct ftk_span a, struct ftk_span b)
{
    return a.bytes != NULL && a.size == b.size && memcmp(a.bytes, b.bytes, a.size) == 0;
}

bool
kilnd_session_continues(const struct batch_sql_request *first, struct ftk_span bytes,
                        struct resp_parser *parser, struct batch_sql_request *request_out)
{
    const size_t start = first->client.size > 0 ? 3 : 0; /* after KILN.ONCE CLIENT SEQUENCE */
    const struct resp_limits limits = {.large_bytes = bytes.size,
                                       .piece_bytes = bytes.size,
                                       .command_bytes = 2 * bytes.size + 4096};
    struct ftk_span words[BATCH_SQL_REQUEST_WORDS];
    int64_t sequence = 0;

    if (parser->state == RESP_AT_END)
        resp_next(parser);
    else
        resp_release(parser);
    if (resp_parse(parser, &limits, &bytes) != RESP_COMMAND || bytes.size > 0 ||
        resp_count(parser) != start + 1 + BATCH_SQL_REQUEST_WORDS)
        return false;
    if (start > 0 && !(is_named(resp_bytes(parser, 0), "KILN.ONCE") &&
                       are_equal(resp_bytes(parser, 1), first->client) &&
                       resp_number(resp_bytes(parser, 2), &sequence) && sequence >= 0))
        return false;
    for (size_t n = 0; n < BATCH_SQL_REQUEST_WORDS; n++)
        words[n] = resp_bytes(parser, start + 1 + n);
    if (!is_named(resp_bytes(parser, start), "KILN.SESSION") ||
        batch_sql_request_read(words, request_out) != FTK_OK)
        return false;
    request_out->resp3 = first->resp3;
    request_out->client = first->client;
    request_out->sequence = (uint64_t)sequence;
    return request_out->writes == first->writes &&
           are_equal(request_out->database, first->database);
}

/* ---- one request ---- */

/* Values that are too large for a request arrive before it.  They wait in a temporary file, so that
 * they count toward the user's limit of those. */
ftk_status
kilnd__session_input_add(struct server_shell *shell, struct ftk_span bytes)
{
    const struct kilnd_shells *shells = shell->shells;
    ftk_status rc;

    if ((shell->input == NULL ? 0 : ftk_temp_size(shell->input)) + bytes.size > INPUT_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the values of a statement are limited to 16 MiB; if this is "
                                    "the input of a command, " SHELL_UPGRADE_ADVICE);
    if (shell->input == NULL)
        FTK_TRY(ftk_temp_open(shells->dir, shells->host->secret != NULL, &shell->input));
    rc = ftk_temp_write(shell->input, bytes.bytes, bytes.size, ftk_temp_size(shell->input));
out:
    if (rc == FTK_OK)
        return rc;
    return FTK_FAIL(rc, "the node cannot store the input: %.200s", ftk_error_last()->text);
}

static ftk_status
input_read(struct ftk_temp *input, struct ftk_buffer *values)
{
    const size_t size = (size_t)ftk_temp_size(input);

    if (ftk_buffer_reserve(values, size + 1) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the parameters");
    values->size = size;
    return ftk_temp_read(input, values->bytes, size, 0);
}

static void
rows_emit(void *shell, struct ftk_span rows)
{
    kilnd__shell_emit(shell, STREAM_ROWS, rows);
}

/* The loop may be holding commits back for this transaction's. */
static void
locks_note(void *context, bool locks)
{
    struct server_shell *shell = context;

    shell->locks = locks;
    if (!locks && shell->is_expected)
        eventfd_write(shell->shells->bell, 1);
}

/* One user's transactions must not lock the others out, so those get an eighth more. */
static ftk_status
transaction_count(struct server_shell *shell)
{
    struct kilnd_shells *shells = shell->shells;
    const uint64_t limit = shells->transactions_max;

    if (shell->in_sql_txn == (shell->sql.connection != NULL))
        return FTK_OK;
    shell->in_sql_txn = shell->sql.connection != NULL;
    FTK_ASSERT(shell->in_sql_txn || shells->transactions > 0);
    if (!shell->in_sql_txn)
        shells->transactions--;
    else if (++shells->transactions > limit + (shell->is_modest ? limit / 8 : 0))
        return FTK_FAIL(FTK_INUSE,
                        "cannot begin: the node has reached its limit of %" PRIu64
                        " open transactions (--transactions-max)",
                        limit);
    return FTK_OK;
}

void
kilnd__session_end(struct server_shell *shell)
{
    batch_sql_session_end(&shell->sql);
    shell->holds_rows = false;
    (void)transaction_count(shell);
}

static enum activity_kind
kind_of(const struct server_shell *shell)
{
    return kilnd_concurrent_is_open(&shell->sql) ? ACTIVITY_CONCURRENT : ACTIVITY_SQL;
}

static ftk_status
statement_run(struct server_shell *shell, const struct batch_sql_request *request)
{
    const struct shell_dismissal *dismissal;
    ftk_status rc;

    activity_begin(shell->activity, kind_of(shell), request->text);
    FTK_TRY(batch_sql_session_run(&shell->sql, request));
    if (shell->sql.was_interrupted && (dismissal = shell->dismissal) != NULL)
        FTK_TRY(FTK_FAIL(dismissal->status, "%s", dismissal->text));
    rc = transaction_count(shell);
out:
    if (rc != FTK_OK) /* before the client learns of it, and begins again */
        kilnd__session_end(shell);
    shell->holds_rows = kilnd_concurrent_holds_rows(&shell->sql);
    activity_finish(shell->activity, kind_of(shell), shell->sql.connection != NULL);
    return rc;
}

static ftk_status
first_run(struct server_shell *shell, struct batch_sql_request request)
{
    struct batch_sql_session *session = &shell->sql;
    struct ftk_buffer values = {0};
    ftk_status rc;

    session->client =
        (struct batch_sql_client){shell->shells->sql_pool, shell->db, shell->owner.user, true, 0};
    session->time_ms_max = (uint32_t)shell->shells->statement_ms_max;
    session->canceled = &shell->canceled;
    session->full = &shell->full;
    session->adding = &shell->adding;
    session->emit = rows_emit;
    session->locks_note = locks_note;
    session->router = kilnd_concurrent_route;
    session->context = shell;
    if (shell->input != NULL && request.values.size == 0) {
        FTK_TRY(input_read(shell->input, &values));
        request.values = ftk_buffer_span(&values);
    }
    rc = statement_run(shell, &request);
out:
    ftk_buffer_release(&values);
    ftk_temp_close(shell->input);
    shell->input = NULL;
    return rc;
}

/* ---- the borrowed socket ---- */

static void
answered_set(struct server_shell *shell, bool answered)
{
    ftk_mutex_lock(&shell->mutex);
    shell->answered = answered;
    ftk_mutex_unlock(&shell->mutex);
}

/* Send the reply, or leave it to the loop.  Returns true if the thread listens. */
static bool
reply_send(struct server_shell *shell)
{
    struct batch_sql_session *session = &shell->sql;
    bool listens = session->connection != NULL;

    answered_set(shell, true); /* from now on the loop sends no sign of life */
    if (kilnd_loan_send(&shell->loan, ftk_buffer_span(&session->head), listens))
        return listens;
    ftk_mutex_lock(&shell->mutex);
    FTK_ASSERT(shell->result.bytes == NULL && shell->output.size == 0);
    shell->answered = false;
    shell->result = session->head;
    ftk_mutex_unlock(&shell->mutex);
    session->head = (struct ftk_buffer){0};
    return false;
}

struct arrival {
    struct server_shell *shell;
    struct batch_sql_request request;
};

/* The server has checked the rights of the first request, and cancels the shell if they are
 * lost. */
static bool
request_accept(void *context, struct ftk_span bytes)
{
    struct arrival *arrival = context;
    struct server_shell *shell = arrival->shell;

    shell->heard_ns = ftk_clock_ns();
    return !shell->canceled && !shell->deposed && !shell->full &&
           kilnd_session_continues(&shell->request.sql, bytes, &shell->parser, &arrival->request);
}

static void
buffer_trim(struct ftk_buffer *buffer)
{
    if (buffer->capacity > KEPT_BYTES_MAX)
        ftk_buffer_release(buffer);
}

ftk_status
kilnd__session_serve(struct server_shell *shell, int *exit_status_out)
{
    struct batch_sql_session *session = &shell->sql;
    struct arrival next = {shell, shell->request.sql};
    ftk_status rc;

    FTK_TRY(first_run(shell, next.request));
    while (!session->has_emitted) {
        ftk_buffer_add(&session->head, session->rows.bytes, session->rows.size);
        if (session->head.failed)
            FTK_TRY(FTK_FAIL(FTK_IN_DOUBT, "out of memory for the result"));
        if (!reply_send(shell) ||
            !kilnd_loan_receive(&shell->loan, LISTEN_MS, session->locks ? &shell->spin : NULL,
                                request_accept, &next))
            goto out;
        FTK_ASSERT(session->connection != NULL);
        answered_set(shell, false);
        ftk_interrupt_set(kilnd__shell_is_canceled, shell); /* SQL may have removed it */
        FTK_TRY(statement_run(shell, &next.request));
    }
    kilnd__shell_emit(shell, STREAM_ROWS, ftk_buffer_span(&session->rows));
    kilnd__shell_emit(shell, STREAM_HEAD, ftk_buffer_span(&session->head));
    *exit_status_out = session->has_failed;
out:
    resp_release(&shell->parser);
    buffer_trim(&session->head);
    buffer_trim(&session->rows);
    return rc;
}
