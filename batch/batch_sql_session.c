/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql_session.c -- see batch_sql_session.h. */
#include "batch/batch_sql_session.h"

#include <sqlite3.h>

#include "batch/batch_internal.h"
#include "batch/batch_sql.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "internal/kiln_sql_frontend.h"
#include "protocol/partitions/partition_page.h"
#include "protocol/resp/resp_parse.h"
#include "sql/sql_partitions.h"
#include "sql/sql_reuse.h"

enum { DATABASE, MODE, SETTINGS, LAST_ID, WAIT_MS, TEXT, VALUES };
enum { RESULT_BYTES_MAX = 256 << 20, WORDS_MAX = 1 << 20 };

static_assert(VALUES + 1 == BATCH_SQL_REQUEST_WORDS, "the words of a request");

struct run {
    struct batch_sql_session *session;
    const struct batch_sql_request *request;
    struct ftk_span text;                  /* of the current statement */
    struct batch_sql_statement *statement; /* may be NULL */
    struct workspace_result answer;        /* without a statement */
    uint64_t row_count, changes;
    uint64_t done_count; /* of the statements of a script's request */
    size_t result_bytes;
    bool sql_failed;   /* the connection has the error */
    kiln_txn *pending; /* SQL has finished it, and it is still to be committed */
    bool has_committed;
};

/* ---- requests ---- */

ftk_status
batch_sql_request_read(const struct ftk_span words[BATCH_SQL_REQUEST_WORDS],
                       struct batch_sql_request *request_out)
{
    bool reads = batch__is_word(words[MODE], "READ"), writes = batch__is_word(words[MODE], "WRITE");
    int64_t settings, last_id, wait_ms;

    *request_out = (struct batch_sql_request){0};
    if (!reads && !writes && !batch__is_word(words[MODE], "BEGIN"))
        return FTK_FAIL(FTK_INVALID, "the mode of a SQL session must be READ, WRITE or BEGIN");
    if (!batch__integer(words[SETTINGS], &settings) || !batch__integer(words[LAST_ID], &last_id) ||
        !batch__integer(words[WAIT_MS], &wait_ms) || (uint64_t)settings > UINT32_MAX ||
        (uint64_t)wait_ms > UINT32_MAX)
        return FTK_FAIL(FTK_INVALID, "the last id of a SQL session must be an integer, and its "
                                     "settings and wait must be from 0 to 4294967295");
    *request_out = (struct batch_sql_request){.database = words[DATABASE],
                                              .writes = !reads,
                                              .needs_barrier = !writes,
                                              .resp3 = true,
                                              .settings = (uint32_t)settings,
                                              .wait_ms = (uint32_t)wait_ms,
                                              .last_id = last_id,
                                              .text = words[TEXT],
                                              .values = words[VALUES]};
    request_out->script = batch_sql_script_read(&request_out->text);
    return FTK_OK;
}

bool
batch_sql_request_has_batch(const struct batch_sql_request *request)
{
    return batch__is_word(request->text, BATCH_SQL_OPERATIONS);
}

/* ---- a commit with a request id ---- */

static void head_write(const struct run *run, ftk_status status);

/* `status` is the statement's, because INSERT OR FAIL commits its earlier rows.  A reply that is
 * incomplete or too large is stored as OK. */
static ftk_status
pending_commit(struct run *run, ftk_status status, bool is_complete)
{
    struct batch_sql_session *session = run->session;
    const struct batch id = {.client = run->request->client,
                             .sequence = run->request->sequence,
                             .out.resp3 = run->request->resp3};
    struct ftk_buffer *reply = &session->head;
    struct ftk_error own;
    ftk_status rc;

    FTK_TRY(FTK_CHECK(id.client.size > 0 && session->writes && !session->has_emitted));
    if (status == FTK_CANCELED || status == FTK_TIMEOUT || status == FTK_NOMEM)
        FTK_TRY(status);
    if (status != FTK_OK)
        ftk_error_copy(&own, status);
    head_write(run, status);
    if (status == FTK_OK)
        ftk_buffer_add(reply, session->rows.bytes, session->rows.size);
    if (!is_complete || reply->size > BATCH_KEPT_REPLY_MAX || reply->failed ||
        session->rows.failed) {
        ftk_buffer_release(reply);
        resp_status((struct resp_out){reply, true}, "OK");
    }
    FTK_TRY(ftk_buffer_status(reply));
    FTK_TRY(batch__remember_first(&id, run->pending, reply));
    rc = kiln_txn_commit(run->pending);
    run->pending = NULL;
    run->has_committed = rc == FTK_OK;
    if (rc == FTK_OK && status != FTK_OK)
        ftk_error_set(&own);
out:
    kiln_txn_abort(run->pending);
    run->pending = NULL;
    ftk_buffer_clear(reply);
    session->connection->is_spent |= rc != FTK_OK;
    run->sql_failed &= rc == FTK_OK;
    return rc != FTK_OK ? rc : status;
}

/* A write outside a transaction has its result only after its last step, so it commits then. */
static kiln_status
commit_take(void *context, kiln_txn *txn)
{
    struct run *run = context;

    FTK_ASSERT(run->pending == NULL && run->statement != NULL);
    run->pending = txn;
    if (run->statement->kind == BATCH_SQL_ROWS && kiln_sql_writes(run->statement->compiled))
        return KILN_OK;
    return pending_commit(run, FTK_OK, kiln_sql_column_count(run->statement->compiled) == 0);
}

/* ---- the statement ---- */

static ftk_status
sql_status(struct run *run, kiln_status status)
{
    if (status == KILN_OK)
        return FTK_OK;
    if (run->statement == NULL)
        return FTK_FAIL(status, "out of memory for the statement");
    run->sql_failed = true;
    return FTK_FAIL(status, "%s", kiln_sql_error(run->session->connection->sql));
}

static int
is_canceled(void *context, uint64_t done, uint64_t total)
{
    const struct batch_sql_session *session = context;

    (void)done, (void)total;
    return *session->canceled;
}

static ftk_status
session_connect(struct batch_sql_session *session, const struct batch_sql_request *request)
{
    const struct batch_sql_script *script = &request->script;
    struct batch_sql_client client = session->client;
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    ftk_status rc;

    client.is_session &= !script->is_given;
    options.flags = request->writes ? 0 : KILN_SQL_READONLY;
    options.wait_ms = request->wait_ms;
    options.time_ms_max = session->time_ms_max;
    options.result_bytes_max = script->is_given ? 0 : RESULT_BYTES_MAX;
    options.progress = is_canceled;
    options.progress_context = session;
    session->writes = request->writes;
    FTK_TRY(batch_sql_connect(&client, options, request->settings & ~BATCH_SQL_OF_REQUEST,
                              &session->connection));
    sql_counters_set(
        session->connection->sql,
        (struct sql_counters){script->changes, script->total_changes, request->last_id});
out:
    return rc;
}

/* Emit the rows so far.  A page begins with a head of its own, so the client can use it at once. */
static ftk_status
rows_emit(struct run *run)
{
    struct batch_sql_session *session = run->session;

    if ((run->request->script.flags & BATCH_SQL_PAGES) != 0) {
        uint8_t mark[5] = {BATCH_SQL_PAGE_MARK};

        head_write(run, FTK_OK);
        if (session->head.failed)
            return ftk_buffer_status(&session->head);
        ftk_put_le32(mark + 1, (uint32_t)(session->head.size + session->rows.size));
        session->emit(session->context, (struct ftk_span){mark, sizeof(mark)});
        session->emit(session->context, ftk_buffer_span(&session->head));
        ftk_buffer_clear(&session->head);
        run->row_count = 0;
    }
    session->emit(session->context, ftk_buffer_span(&session->rows));
    session->has_emitted = true;
    ftk_buffer_clear(&session->rows);
    return FTK_OK;
}

static ftk_status
rows_write(struct run *run)
{
    struct batch_sql_session *session = run->session;
    kiln_sql_statement *compiled = run->statement->compiled;
    struct resp_out out = {&session->rows, run->request->resp3};
    const struct batch_sql_script *script = &run->request->script;
    const bool packs = out.resp3 && (script->is_given || batch_sql_packs(run->request->text));
    const kiln_datum *row;
    kiln_status status;

    kiln_sql_keep_instants(compiled, packs && (script->flags & BATCH_SQL_INSTANTS) != 0);
    while ((status = batch_sql_step(compiled, &row)) == KILN_OK) {
        size_t size = session->rows.size;

        run->row_count++;
        batch_sql_row_write(out, row, kiln_sql_column_count(compiled), packs);
        run->result_bytes += session->rows.size - size;
        if (session->rows.size >= BATCH_SQL_PART_BYTES && !session->rows.failed) {
            if (run->pending != NULL && (status = pending_commit(run, FTK_OK, false)) != KILN_OK)
                return status;
            if ((status = rows_emit(run)) != KILN_OK)
                return status;
        }
    }
    run->changes += kiln_sql_changes(compiled);
    return sql_status(run, status == KILN_NOTFOUND ? KILN_OK : status);
}

/* Inside a transaction, the statement is repeated while values remain. */
static ftk_status
sets_run(struct run *run)
{
    struct batch_sql_connection *connection = run->session->connection;
    kiln_sql_statement *compiled = run->statement->compiled;
    struct ftk_reader values = {.left = run->request->values};
    struct ftk_buffer typed = {0};
    ftk_status rc;

    if ((run->request->script.flags & BATCH_SQL_WORDS) != 0) {
        FTK_TRY(batch_sql_words_type(connection->sql, run->text, values.left, &typed));
        values.left = ftk_buffer_span(&typed);
    }
    if ((run->request->script.flags & BATCH_SQL_OUTERMOST) != 0)
        FTK_TRY(
            sql_status(run, batch_sql_outermost_prepare(connection->sql, run->statement->text)));
    for (bool is_first = true; is_first || values.left.size > 0; is_first = false) {
        FTK_TRY(batch_sql_start(connection->sql, compiled, &values));
        if (values.left.size > 0 &&
            (kiln_sql_parameter_count(compiled) == 0 || !kiln_sql_in_transaction(connection->sql)))
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the statement has more values than parameters"));
        if (*run->session->canceled)
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "the statement was interrupted"));
        if (is_first)
            FTK_TRY(sql_status(run, batch_sql_refresh(connection, run->statement)));
        FTK_TRY(rows_write(run));
    }
    rc = sql_status(run, batch_sql_settle(connection, run->statement));
out:
    ftk_buffer_release(&typed);
    return rc;
}

static ftk_status
sets_commit(struct run *run)
{
    kiln_sql *sql = run->session->connection->sql;
    ftk_status rc;

    sql_commit_divert(sql, run->request->client.size > 0 ? commit_take : NULL, run);
    rc = sets_run(run);
    sql_commit_divert(sql, NULL, NULL);
    if (rc != FTK_OK && run->has_committed) /* the client finds the stored reply */
        return FTK_IN_DOUBT;
    return run->pending != NULL ? pending_commit(run, rc, true) : rc;
}

static void
locks_set(struct batch_sql_session *session, bool locks)
{
    if (session->locks != locks && session->locks_note != NULL)
        session->locks_note(session->context, locks);
    session->locks = locks;
}

/* A write outside a transaction commits at once, so it does not count. */
static bool
will_lock(const struct batch_sql_session *session, const struct batch_sql_statement *statement)
{
    if (statement->commits || !session->writes || !kiln_sql_writes(statement->compiled))
        return session->locks && !statement->commits;
    return statement->kind == BATCH_SQL_CONTROL ||
           kiln_sql_in_transaction(session->connection->sql);
}

static ftk_status
statement_run(struct run *run)
{
    struct batch_sql_session *session = run->session;
    /* A series of INSERTs has its values in its texts, and would only flush the cache. */
    ftk_status rc = run->done_count > 0
                        ? batch_sql_compile(session->connection, run->text, &run->statement)
                        : batch_sql_prepare(session->connection, run->text, &run->statement);
    bool adds, locked = session->locks;

    if (rc != FTK_OK || run->statement->compiled == NULL)
        return sql_status(run, rc);
    locks_set(session, will_lock(session, run->statement));
    *session->adding = adds = session->writes && run->statement->adds;
    rc = adds && *session->full ? FTK_ANSWER(FTK_CANCELED, "the disks are full") : sets_commit(run);
    *session->adding = false;
    if (rc != FTK_OK || !kiln_sql_in_transaction(session->connection->sql))
        locks_set(session, locked && kiln_sql_in_transaction(session->connection->sql));
    if (rc != FTK_CANCELED || !adds || !*session->full)
        return rc;
    run->sql_failed = false;
    return FTK_FAIL(FTK_NOSPACE, "cannot add data, because the disks are nearly full (OOM); "
                                 "delete data or add disk space");
}

/* Such a statement has no rows and cannot commit, so another may follow it in the same request. */
static bool
may_precede(const struct run *run, const char *statement)
{
    return kiln_sql_in_transaction(run->session->connection->sql) &&
           sql_token_is(sql_token_at(statement), "INSERT") && run->request->values.size == 0;
}

/* A script's text may have several statements.  The first that fails ends the request. */
static ftk_status
statements_run(struct run *run)
{
    const struct ftk_span all = run->request->text;
    char *copy = NULL;
    size_t used, next;
    ftk_status rc;

    FTK_TRY(ftk_zalloc(all.size + 1, (void **)&copy));
    const char *at = memcpy(copy, all.bytes, all.size);

    (void)kiln_sql_classify(at, &used);
    for (; may_precede(run, at); at += used, used = next, run->done_count++) {
        if (kiln_sql_classify(at + used, &next) == KILN_SQL_EMPTY)
            break;
        run->text = (struct ftk_span){all.bytes + (at - copy), used};
        FTK_TRY(statement_run(run));
        if (kiln_sql_column_count(run->statement->compiled) > 0)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "only the last statement of a request may have rows"));
        batch_sql_finish(run->session->connection, run->statement, FTK_OK, 0);
        run->statement = NULL;
    }
    run->text = (struct ftk_span){all.bytes + (at - copy), all.size - (size_t)(at - copy)};
    FTK_TRY(statement_run(run));
    run->done_count++;
out:
    ftk_free(copy);
    return rc;
}

/* ---- a batch ---- */

/* `words` gets spans into the request.  `error` is scratch. */
static ftk_status
batch_read(struct ftk_span values, struct ftk_buffer *words, struct ftk_buffer *error,
           struct batch *batch)
{
    struct ftk_reader reader = {.left = values};
    ftk_status rc;

    while (reader.left.size > 0) {
        const kiln_datum word = partition_datum_get(&reader);

        if (reader.failed || word.type != KILN_BYTES || batch->count == WORDS_MAX)
            return FTK_FAIL(FTK_INVALID, "a batch has up to %d words of bytes", WORDS_MAX);
        ftk_buffer_add(words, &(struct ftk_span){word.data, word.size}, sizeof(struct ftk_span));
        batch->count++;
    }
    FTK_TRY(ftk_buffer_status(words));
    batch->arguments = (const void *)words->bytes;
    if (batch_check(batch, (struct resp_out){error, true}))
        goto out;
    FTK_TRY(ftk_buffer_status(error));
    rc = FTK_FAIL(FTK_INVALID, "%.*s", (int)(error->size - strlen("-\r\n")), error->bytes + 1);
out:
    return rc;
}

/* Parts cost round trips and copies, and the reply is complete anyway.  So a page has none. */
static void
replies_emit(struct batch_sql_session *session)
{
    enum { WHOLE_BYTES_MAX = 1 << 20 };

    if (session->rows.size <= WHOLE_BYTES_MAX || session->rows.failed)
        return;
    session->emit(session->context, ftk_buffer_span(&session->rows));
    session->has_emitted = true;
    ftk_buffer_release(&session->rows);
}

/* The result is one row, which has the reply of each operation. */
static ftk_status
batch_take(struct run *run)
{
    struct batch_sql_session *session = run->session;
    kiln_sql *sql = session->connection->sql;
    struct batch batch = {.session = &session->batches,
                          .sql_pool = session->client.pool,
                          .user = session->client.user,
                          .revoked = session->canceled,
                          .full = session->full};
    struct ftk_buffer words = {0};
    kiln_txn *txn;
    ftk_status rc;

    FTK_TRY(batch_read(run->request->values, &words, &session->rows, &batch));
    if ((rc = sql_txn_borrow(sql, batch.writes, &txn)) != FTK_OK)
        FTK_TRY(FTK_FAIL(rc, "%s", kiln_sql_error(sql)));
    session->batches.sql = sql;
    locks_set(session, session->locks || batch.writes);
    rc = batch__run_inside(&batch, session->client.db, txn,
                           (struct resp_out){&session->rows, run->request->resp3});
    FTK_TRY(sql_txn_return(sql, batch.writes, rc));
    run->row_count = 1;
    replies_emit(session);
out:
    ftk_buffer_release(&words);
    return rc;
}

static void
batches_end(struct batch_sql_session *session)
{
    kiln_temp_close(session->batches.upload);
    session->batches = (struct batch_session){0};
}

static ftk_status
statement_route(struct run *run)
{
    struct batch_sql_session *session = run->session;
    ftk_status rc = FTK_OK;
    const enum batch_sql_route route =
        session->router != NULL ? session->router(session, run->request, &run->answer, &rc)
                                : BATCH_SQL_ORDINARY;
    struct ftk_reader rows = {.left = ftk_buffer_span(&run->answer.rows)};

    if (route == BATCH_SQL_LOCKED)
        locks_set(session, true);
    if (route != BATCH_SQL_ANSWERED && batch_sql_request_has_batch(run->request))
        return batch_take(run);
    if (route != BATCH_SQL_ANSWERED)
        return run->request->script.is_given ? statements_run(run) : statement_run(run);
    run->row_count = run->answer.row_count;
    run->changes = run->answer.changes;
    for (; rc == FTK_OK && rows.left.size >= BATCH_SQL_PART_BYTES; session->has_emitted = true)
        session->emit(session->context, ftk_reader_span(&rows, BATCH_SQL_PART_BYTES));
    if (rc == FTK_OK)
        ftk_buffer_add(&session->rows, rows.left.bytes, rows.left.size);
    session->rows.failed |= run->answer.columns.failed || run->answer.types.failed;
    return rc;
}

/* ---- the reply ---- */

static void
columns_write(struct resp_out out, const char *name, const kiln_sql_statement *compiled,
              const char *(*text_of)(const kiln_sql_statement *, uint32_t))
{
    uint32_t width = compiled != NULL ? kiln_sql_column_count(compiled) : 0;

    resp_text(out, name);
    resp_array(out, width);
    for (uint32_t i = 0; i < width; i++) {
        const char *text = text_of(compiled, i);

        resp_text(out, text != NULL ? text : "");
    }
}

static void
script_state_write(const struct run *run, const kiln_sql *sql, struct resp_out out)
{
    const struct batch_sql_script *script = &run->request->script;

    batch_sql_number(out, "statements", (int64_t)run->done_count);
    batch_sql_number(out, "last_changes",
                     sql != NULL ? sql_counters_get(sql).changes : script->changes);
    batch_sql_number(out, "total_changes",
                     sql != NULL ? sql_counters_get(sql).total_changes : script->total_changes);
}

/* A client takes a timeout without a code for one of its own, when no node has served it. */
static int
error_code_of(const struct run *run, const kiln_sql *sql, ftk_status status)
{
    const int code = run->sql_failed ? kiln_sql_error_code(sql) : run->answer.code;

    return code == 0 && status == FTK_TIMEOUT ? SQLITE_BUSY : code;
}

/* The head is the reply up to its first row. */
static void
head_write(const struct run *run, ftk_status status)
{
    const struct batch_sql_connection *connection = run->session->connection;
    const kiln_sql *sql = connection != NULL ? connection->sql : NULL;
    const kiln_sql_statement *compiled =
        status == FTK_OK && run->statement != NULL ? run->statement->compiled : NULL;
    struct resp_out out = {&run->session->head, run->request->resp3};

    resp_map(out, run->request->script.is_given ? 13 : 10);
    batch_sql_number(out, "status", status);
    resp_text(out, "message");
    resp_text(out, run->sql_failed         ? kiln_sql_error(sql)
                   : run->answer.code != 0 ? run->answer.message
                   : status != FTK_OK      ? ftk_error_last()->text
                                           : "");
    batch_sql_number(out, "error_code", error_code_of(run, sql, status));
    batch_sql_number(out, "in_transaction",
                     sql != NULL && run->pending == NULL && kiln_sql_in_transaction(sql));
    batch_sql_number(out, "settings", sql != NULL ? connection->settings : run->request->settings);
    batch_sql_number(out, "changes", (int64_t)run->changes);
    batch_sql_number(out, "last_id", sql != NULL ? kiln_sql_last_id(sql) : run->request->last_id);
    if (run->request->script.is_given)
        script_state_write(run, sql, out);
    if (run->answer.width > 0) {
        batch_sql_list_write(out, "columns", run->answer.width, &run->answer.columns);
        batch_sql_list_write(out, "types", run->answer.width, &run->answer.types);
    } else {
        columns_write(out, "columns", compiled, kiln_sql_column_name);
        columns_write(out, "types", compiled, kiln_sql_reply_type);
    }
    resp_text(out, "rows");
    resp_array(out, status == FTK_OK ? run->row_count : 0);
}

/* A write keeps the rows that it has returned until its next run. */
static size_t
kept_bytes(const struct run *run)
{
    const kiln_sql_statement *compiled = run->statement != NULL ? run->statement->compiled : NULL;

    return run->request->values.size +
           (compiled != NULL && kiln_sql_writes(compiled) ? run->result_bytes : 0);
}

ftk_status
batch_sql_session_run(struct batch_sql_session *session, const struct batch_sql_request *request)
{
    struct run run = {.session = session, .request = request, .text = request->text};
    const uint64_t due_ms = ftk_clock_ns() / 1000000 + session->time_ms_max;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(session->connection == NULL || kiln_sql_in_transaction(session->connection->sql));
    if (session->connection != NULL && session->writes && !request->writes)
        return FTK_FAIL(FTK_STATE, "a write transaction takes only requests that may write");
    ftk_buffer_clear(&session->head);
    ftk_buffer_clear(&session->rows);
    session->has_emitted = false;
    if (session->connection == NULL)
        rc = session_connect(session, request);
    if (rc == FTK_OK)
        rc = statement_route(&run);
    FTK_ASSERT(run.pending == NULL);
    if (rc == FTK_TIMEOUT && session->time_ms_max != 0 && ftk_clock_ns() / 1000000 + 1 >= due_ms) {
        run.sql_failed = false;
        run.answer.code = 0;
        rc = FTK_FAIL(rc, "the statement exceeds the time limit of %u ms (--statement-timeout)",
                      session->time_ms_max);
    }
    session->was_interrupted = rc == FTK_CANCELED;
    head_write(&run, rc);
    batch_sql_result_clear(&run.answer);
    session->has_failed = rc != FTK_OK;
    if (session->has_failed)
        ftk_buffer_clear(&session->rows);
    batch_sql_finish(session->connection, run.statement, rc, kept_bytes(&run));
    if (session->connection != NULL && !kiln_sql_in_transaction(session->connection->sql)) {
        batches_end(session);
        batch_sql_disconnect(session->connection);
        session->connection = NULL;
    }
    if (session->rows.failed || session->head.failed)
        return FTK_FAIL(FTK_IN_DOUBT, "out of memory for the result");
    return FTK_OK;
}

void
batch_sql_session_end(struct batch_sql_session *session)
{
    locks_set(session, false);
    batches_end(session);
    batch_sql_disconnect(session->connection);
    session->connection = NULL;
    ftk_buffer_release(&session->head);
    ftk_buffer_release(&session->rows);
}
