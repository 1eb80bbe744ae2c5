/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_transaction.c -- a session on a partitioned database.  Its transaction is
 * in its own workspace, so the nodes know only its locks before the commit. */
#include <stdio.h>

#include "client/sql/client_sql_locks.h"
#include "ftk/mem.h"

enum { RESULT_BYTES_MAX = WORKSPACE_RESULT_BYTES_MAX, PAGE_BYTES = 1 << 20 };

struct client_sql_session {
    struct client_workspace *workspace; /* a replay replaces it */
    struct client_sql_history history;
    struct client_locks locks;
    bool in_txn;
    bool by_savepoint;            /* SAVEPOINT began it, so RELEASE may commit it */
    struct ftk_buffer savepoints; /* their names, each in SQL_NAME_BYTES */

    /* The current call. */
    const struct client_sql_request *request;
    const char *text;
    uint32_t flags; /* of its preamble */
    struct sql_token verb;
    struct ftk_span values;
    struct ftk_buffer typed; /* the values, if the request has words */
    struct workspace_result result;
    bool has_paged;
    bool wants_snapshot; /* for a query outside a transaction; a workspace takes its own */
};

static ftk_status reply_build(struct client_sql_session *session, ftk_status status,
                              kiln_reply **reply_out);

ftk_status
client_sql_session_open(bool may_write, struct client_sql_session **session_out)
{
    ftk_status rc;

    FTK_TRY(FTK_NEW(session_out));
    (*session_out)->result.bytes_max = RESULT_BYTES_MAX;
    client_locks_init(&(*session_out)->locks);
    FTK_TRY(client_workspace_new(may_write, &(*session_out)->workspace));
    (*session_out)->workspace->kept.locks = &(*session_out)->locks;
out:
    return rc;
}

void
client_sql_session_renew(struct client_sql_session *session)
{
    session->locks.renews = true;
}

static void
transaction_end(struct client_sql_session *session)
{
    client_workspace_end(session->workspace);
    (void)client_locks_release(session->workspace, false);
    client_locks_reset(&session->locks);
    session->in_txn = session->by_savepoint = false;
    ftk_buffer_release(&session->history.statements);
    ftk_buffer_release(&session->savepoints);
}

void
client_sql_session_close(struct client_sql_session *session)
{
    if (session == NULL)
        return;
    client_locks_close(&session->locks); /* any that remain will expire */
    if (session->workspace != NULL)
        client_workspace_end(session->workspace);
    ftk_buffer_release(&session->savepoints);
    client_sql_history_release(&session->history);
    client_workspaces_free(session->workspace);
    ftk_free(session);
}

struct client_session_state
client_sql_session_state(const struct client_sql_session *session)
{
    const struct sql_counters *counters = &session->workspace->counters;

    return (struct client_session_state){session->workspace->settings, counters->changes,
                                         counters->total_changes, counters->last_id};
}

void
client_sql_session_restore(struct client_sql_session *session, struct client_session_state state)
{
    session->workspace->settings = (uint32_t)state.settings;
    session->workspace->counters =
        (struct sql_counters){state.changes, state.total_changes, state.last_id};
}

/* ---- statements ---- */

/* As in SQLite, a setting and the counters outlast a rollback. */
static void
state_keep(struct client_workspace *workspace)
{
    if (workspace->txn.handle == NULL)
        return;
    workspace->counters = sql_counters_get(workspace->sql);
    workspace->settings = workspace->applied;
}

/* SQLite ignores it inside a transaction.  The workspace is always in one, so it cannot tell. */
static bool
sets_foreign_keys(struct sql_token verb)
{
    struct sql_token name = sql_token_after(verb);

    if (sql_token_is(sql_token_after(name), "."))
        name = sql_token_after(sql_token_after(name));
    return sql_token_is(verb, "PRAGMA") && sql_token_names(name, "foreign_keys") &&
           (sql_token_is(sql_token_after(name), "=") || sql_token_is(sql_token_after(name), "("));
}

/* SQLite has ended its transaction, as for OR ROLLBACK or an interrupt. */
static bool
is_rolled_back(const struct client_sql_session *session)
{
    return sqlite3_get_autocommit(kiln_sql_sqlite(session->workspace->sql)) != 0;
}

/* Outside a transaction.  OR FAIL commits the rows before its error. */
static ftk_status
alone_run(void *context)
{
    struct client_sql_session *session = context;
    struct client_workspace *workspace = session->workspace;
    ftk_status status = client_sql_statement_run(workspace, session->text, session->values, false,
                                                 &session->result),
               rc;
    struct ftk_error cause;

    if (status != FTK_OK &&
        ((status != FTK_EXISTS && status != FTK_CONSTRAINT) || is_rolled_back(session)))
        return client_sql_failure_check(workspace, status);
    if (status != FTK_OK)
        ftk_error_copy(&cause, status);
    if ((rc = client_sql_settle(workspace, &session->result)) != FTK_OK)
        return client_sql_failure_check(workspace, rc);
    if ((rc = client_sql_commit(workspace)) != FTK_OK) {
        session->result.code = 0;
        sql_counters_set(workspace->sql, (struct sql_counters){0, workspace->counters.total_changes,
                                                               workspace->counters.last_id});
        return rc;
    }
    if (status != FTK_OK)
        ftk_error_set(&cause);
    return status;
}

/* INSERT ... VALUES returns only what the program has given. */
static bool
shows_rows(const struct client_sql_session *session)
{
    if (session->result.width == 0)
        return false;
    return !sql_token_is(session->verb, "INSERT") || sql_contains(session->text, "SELECT") ||
           sql_contains(session->text, "UPDATE");
}

static bool
is_for_update(const struct client_sql_session *session)
{
    return session->workspace->may_write && strstr(session->text, SQL_FOR_UPDATE) != NULL;
}

/* A statement with FOR UPDATE returns only rows that it has locked, in their newest state. */
static ftk_status
inside_run(void *context)
{
    struct client_sql_session *session = context;
    struct client_workspace *workspace = session->workspace;
    bool is_stale = false;
    ftk_status rc = client_sql_locking_run(&session->history, workspace, session->text,
                                           session->values, &session->result);

    if (rc != FTK_OK)
        return client_sql_failure_check(workspace, rc);
    if (is_for_update(session))
        rc = client_locks_take(workspace, &is_stale);
    if (rc != FTK_OK || is_stale)
        return rc != FTK_OK ? rc : client_workspace_conflict("rows that it has read");
    /* A first statement that has asked no partition may have read or changed the schema. */
    if (workspace->txn.is_repeatable && workspace->reads.size == 0 && workspace->txn.changes == 0)
        rc = client_workspace_schema_check(workspace, true);
    if (rc == FTK_OK && shows_rows(session))
        rc = client_sql_reads_confirm(workspace, false);
    return rc;
}

/* A query on rows, outside a transaction, is that of a cursor.  So it may read any amount.  The
 * workspace has the schema, so it answers a query about that with fewer requests. */
static bool
is_query(const struct client_sql_session *session, kiln_sql_kind kind)
{
    static const char *const verbs[] = {"SELECT", "WITH", "VALUES", "EXPLAIN", NULL};
    char name[SQL_NAME_BYTES];

    if (kind != KILN_SQL_READS || !sql_token_among(session->verb, verbs))
        return false;
    for (struct sql_token at = session->verb; at.kind != SQL_END; at = sql_token_after(at))
        if (at.text[0] != '\'' && sql_token_name(at, name) && client_sql_is_builtin(name))
            return false;
    return true;
}

/* Deliver the rows so far. */
static ftk_status
page_deliver(struct client_sql_session *session)
{
    kiln_reply *page = NULL;
    ftk_status rc;

    FTK_TRY(reply_build(session, FTK_OK, &page));
    session->has_paged = true;
    rc = session->request->page_take(session->request->context, page);
out:
    kiln_client_reply_free(page);
    return rc;
}

static ftk_status
query_try(struct client_sql_session *session)
{
    struct workspace_result *result = &session->result;
    struct ftk_reader values = {.left = session->values};
    const bool pages = (session->flags & BATCH_SQL_PAGES) != 0;
    struct client_sql *sql = NULL;
    bool more = false;
    ftk_status rc;

    batch_sql_result_clear(result);
    result->packs = batch_sql_packs(client__text(session->text));
    FTK_TRY(client_sql_open(&session->workspace->reading, client__text(session->text), &values,
                            &(struct client_sql_context){.counters = session->workspace->counters},
                            &sql));
    if (values.left.size > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the statement has more values than parameters"));
    const size_t bytes =
        pages ? PAGE_BYTES : (size_t)RESULT_BYTES_MAX * BATCH_SQL_GROWTH(result->packs);

    FTK_TRY(client_sql_result_read(sql, bytes, result, &more));
    if (more && pages)
        FTK_TRY(client_sql_pin(sql));
    while (more && pages) {
        FTK_TRY(page_deliver(session));
        FTK_TRY(client_sql_result_read(sql, bytes, result, &more));
    }
    if (more)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the result exceeds the limit of %d bytes; use LIMIT",
                         RESULT_BYTES_MAX));
out:
    client_sql_close(sql);
    return rc;
}

/* An error that an old map may have caused is checked with a fresh one. */
static ftk_status
query_run(struct client_sql_session *session)
{
    struct client_call *call = session->workspace->reading.call;
    uint32_t round = 0;
    ftk_status rc;

    FTK_TRY(client__map_take(call, CLIENT_SCHEMA_AGE_MS));
    do {
        rc = query_try(session);
        if (session->has_paged)
            break;
        call->outdated |= round == 0 && client_map_may_cause(rc) && !call->needs_workspace;
    } while (client_workspace_follow(session->workspace, round++, &rc));
out:
    return rc;
}

/* ---- transactions ---- */

static ftk_status
commit_replay(void *context)
{
    struct client_sql_session *session = context;
    ftk_status rc;

    batch_sql_result_clear(&session->result);
    rc = client_sql_settle(session->workspace, &session->result);
    return rc == FTK_OK ? client_sql_commit(session->workspace) : rc;
}

/* As in SQLite, a violated deferred foreign key leaves the transaction open. */
static ftk_status
commit_run(struct client_sql_session *session)
{
    ftk_status rc = FTK_OK;

    if (session->locks.txn.has_failed) {
        rc = FTK_FAILED;
    } else if (session->workspace->txn.handle != NULL) {
        rc = client_sql_settle(session->workspace, &session->result);
        if (rc == FTK_CONSTRAINT &&
            (rc = client_sql_failure_check(session->workspace, rc)) == FTK_CONSTRAINT)
            return rc;
        session->workspace->txn.rider = session->request->rider;
        if (rc == FTK_OK)
            rc = client_sql_commit(session->workspace);
        const bool may_replay = rc == FTK_CONFLICT && session->request->rider == NULL;

        if (may_replay &&
            client_sql_replay(&session->history, &session->workspace, commit_replay, session,
                              &rc) &&
            rc == FTK_CONSTRAINT)
            rc = client_workspace_conflict("a row that a foreign key needs");
    }
    rc = client_locks_status(&session->locks, rc);
    transaction_end(session);
    return rc;
}

/* The program has not seen this statement's result yet, so it gets the one from the end of a
 * replay.  Returns false if the transaction and the result are as before. */
static bool
statement_replay(struct client_sql_session *session, ftk_status *status_inout)
{
    struct workspace_result first = session->result;

    session->result = (struct workspace_result){.bytes_max = first.bytes_max};
    const bool replaces = client_sql_replay(&session->history, &session->workspace, inside_run,
                                            session, status_inout);

    batch_sql_result_clear(replaces ? &first : &session->result);
    if (!replaces)
        session->result = first;
    return replaces;
}

/* Take the statement's locks.  A replay on newer rows may want further ones. */
static ftk_status
statement_settle(struct client_sql_session *session, ftk_status status)
{
    bool is_stale = status == FTK_CONFLICT;

    do {
        if (status == FTK_OK)
            status = client_locks_take(session->workspace, &is_stale);
    } while (is_stale && statement_replay(session, &status) && status == FTK_OK);
    return status;
}

/* A write that fails for want of a lock has already changed the workspace. */
static ftk_status
statement_add(struct client_sql_session *session)
{
    struct client_locks *locks = &session->locks;
    const bool queries = kiln_sql_classify(session->text, &(size_t){0}) == KILN_SQL_READS;
    ftk_status rc;

    if (locks->txn.has_failed)
        return client_locks_status(locks, FTK_FAILED);
    if (session->workspace->txn.handle != NULL) {
        rc = inside_run(session);
    } else {
        client_sql_history_begin(&session->history, session->workspace);
        ftk_buffer_release(&session->workspace->kept.keys);
        rc = client_sql_attempts(session->workspace, false, inside_run, session);
    }
    if (session->workspace->txn.handle == NULL || is_rolled_back(session))
        goto out;
    rc = statement_settle(session, rc);
    if (!queries && (rc == FTK_FAILED || (rc == FTK_CONFLICT && is_for_update(session))))
        rc = client_locks_fail(locks, rc, true);
    if (rc == FTK_OK && is_for_update(session)) {
        locks->txn.has_promised = true;
        client_sql_pins_drop(session->workspace); /* the last holder may have changed other rows */
    }
    if (rc != FTK_FAILED)
        client_sql_history_add(&session->history, session->workspace,
                               client_locks_text(locks, session->text), session->values, rc,
                               &session->result);
out:
    client_locks_statement_end(locks);
    return client_locks_status(locks, rc);
}

/* The savepoint that the statement names: its number from 1, or 0 if there is none. */
static size_t
savepoint_find(const struct client_sql_session *session, char name[SQL_NAME_BYTES])
{
    size_t number = session->savepoints.size / SQL_NAME_BYTES;

    memset(name, 0, SQL_NAME_BYTES);
    for (struct sql_token at = session->verb; at.kind != SQL_END && !sql_token_is(at, ";");
         at = sql_token_after(at))
        (void)sql_token_name(at, name);
    while (number > 0 &&
           sqlite3_stricmp(name, (char *)session->savepoints.bytes + (number - 1) * SQL_NAME_BYTES))
        number--;
    return number;
}

static ftk_status
transaction_step(struct client_sql_session *session)
{
    bool saves = sql_token_is(session->verb, "SAVEPOINT");
    bool releases = sql_token_is(session->verb, "RELEASE");
    bool names =
        session->by_savepoint && (saves || releases || sql_token_is(session->verb, "ROLLBACK"));
    char name[SQL_NAME_BYTES];
    size_t number = names ? savepoint_find(session, name) : 0;
    ftk_status rc;

    if (releases && number == 1)
        return commit_run(session);
    if (saves && ftk_buffer_reserve(&session->savepoints, SQL_NAME_BYTES) == NULL)
        return ftk_buffer_status(&session->savepoints);
    rc = statement_add(session);
    state_keep(session->workspace);
    if (rc == FTK_OK && names && saves)
        ftk_buffer_add(&session->savepoints, name, SQL_NAME_BYTES);
    else if (rc == FTK_OK && number > 0)
        session->savepoints.size = (number - releases) * SQL_NAME_BYTES;
    if (rc != FTK_OK && ((session->by_savepoint && session->savepoints.size == 0) ||
                         (session->workspace->txn.handle != NULL && is_rolled_back(session))))
        transaction_end(session);
    return rc;
}

/* BEGIN, COMMIT and ROLLBACK do not reach SQLite, so this checks their words. */
static ftk_status
control_run(struct client_sql_session *session, kiln_sql_kind kind)
{
    static const char *const modes[] = {"DEFERRED", "CONCURRENT", "IMMEDIATE", "EXCLUSIVE", NULL};
    struct sql_token at = sql_token_after(session->verb);
    bool locks = sql_token_among(at, modes + 2);

    at = kind == KILN_SQL_BEGIN && sql_token_among(at, modes) ? sql_token_after(at) : at;
    if (sql_token_is(at, "TRANSACTION") && (at = sql_token_after(at)).kind != SQL_OTHER)
        at = at.kind != SQL_END ? sql_token_after(at) : at;
    while (sql_token_is(at, ";"))
        at = sql_token_after(at);
    if (at.kind != SQL_END)
        return FTK_FAIL(FTK_INVALID, "near \"%.20s\": syntax error", at.text);
    if (kind == KILN_SQL_BEGIN && session->in_txn)
        return FTK_FAIL(FTK_INVALID, "cannot start a transaction within a transaction");
    if (locks && !session->workspace->may_write)
        return FTK_FAIL(FTK_READONLY, "cannot write: the session is read-only");
    if (kind != KILN_SQL_BEGIN && !session->in_txn)
        return FTK_FAIL(FTK_INVALID, "cannot %s - no transaction is active",
                        kind == KILN_SQL_COMMIT ? "commit" : "rollback");
    if (kind == KILN_SQL_COMMIT)
        return commit_run(session);
    transaction_end(session);
    session->in_txn = kind == KILN_SQL_BEGIN;
    session->locks.txn.is_immediate = session->in_txn && locks;
    return FTK_OK;
}

static ftk_status
words_type(void *context)
{
    struct client_sql_session *session = context;

    ftk_buffer_clear(&session->typed);
    return batch_sql_words_type(session->workspace->sql, client__text(session->text),
                                session->request->values, &session->typed);
}

/* The workspace has the schema, with the transaction's own definitions. */
static ftk_status
values_type(struct client_sql_session *session)
{
    ftk_status rc;

    if (session->workspace->txn.handle != NULL) {
        rc = words_type(session);
    } else {
        rc = client_sql_attempts(session->workspace, false, words_type, session);
        client_workspace_end(session->workspace);
    }
    session->values = ftk_buffer_span(&session->typed);
    return rc;
}

static ftk_status
statement_route(struct client_sql_session *session)
{
    struct client_workspace *workspace = session->workspace;
    size_t used;
    kiln_sql_kind kind = kiln_sql_classify(session->text, &used);
    ftk_status rc;

    if (kind == KILN_SQL_EMPTY)
        return FTK_OK;
    if (kiln_sql_classify(session->text + used, &used) != KILN_SQL_EMPTY)
        return FTK_FAIL(FTK_INVALID, "the text has more than one statement");
    if (kind != KILN_SQL_READS && kind != KILN_SQL_WRITES)
        return control_run(session, kind);
    if ((session->flags & BATCH_SQL_WORDS) != 0 && (rc = values_type(session)) != FTK_OK)
        return rc;
    if (!session->in_txn && sql_token_is(session->verb, "SAVEPOINT"))
        session->in_txn = session->by_savepoint = true;
    if (session->in_txn && sets_foreign_keys(session->verb) &&
        (session->flags & BATCH_SQL_OUTERMOST) == 0)
        return FTK_OK;
    if (session->in_txn)
        return transaction_step(session);
    if (is_query(session, kind)) {
        workspace->reading.call->wants_snapshot = session->wants_snapshot;
        if ((rc = query_run(session)) == FTK_OK || !workspace->reading.call->needs_workspace)
            return rc;
    }
    client_workspace_prepare(workspace, kind == KILN_SQL_READS);
    rc = client_sql_attempts(workspace, true, alone_run, session);
    rc = client_locks_status(&session->locks, rc);
    workspace->skips_checks = false;
    state_keep(workspace);
    transaction_end(session);
    return rc;
}

/* ---- a call ---- */

/* A timeout has a code of SQLite only if other transactions have caused it. */
static int
code_of(const struct client_sql_session *session, ftk_status status)
{
    if (status == FTK_TIMEOUT)
        return session->workspace->reading.call->is_unserved ? 0 : SQLITE_BUSY;
    return status != FTK_OK && status != FTK_CONFLICT ? session->result.code : 0;
}

static void
reply_write(struct client_sql_session *session, ftk_status status, struct resp_out out)
{
    struct workspace_result *result = &session->result;
    int code = status != FTK_OK && status != FTK_CONFLICT ? result->code : 0;
    const int error_code = code_of(session, status); /* before the result is cleared */
    uint64_t changes = result->changes;

    resp_map(out, 9);
    batch_sql_number(out, "status", status);
    resp_text(out, "message");
    resp_text(out, code != 0 ? result->message : status != FTK_OK ? ftk_error_last()->text : "");
    if (status != FTK_OK)
        batch_sql_result_clear(result);
    batch_sql_number(out, "error_code", error_code);
    batch_sql_number(out, "in_transaction", session->in_txn);
    batch_sql_number(out, "changes", (int64_t)changes);
    batch_sql_number(out, "last_id", session->workspace->counters.last_id);
    batch_sql_list_write(out, "columns", result->width, &result->columns);
    batch_sql_list_write(out, "types", result->width, &result->types);
    batch_sql_list_write(out, "rows", result->row_count, &result->rows);
}

/* It clears the result. */
static ftk_status
reply_build(struct client_sql_session *session, ftk_status status, kiln_reply **reply_out)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    reply_write(session, status, (struct resp_out){&bytes, true});
    batch_sql_result_clear(&session->result);
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = client_reply_parse(ftk_buffer_span(&bytes), reply_out);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

ftk_status
client_sql_session_run(struct client_sql_session *session, struct client_call *call,
                       const struct client_sql_request *request, kiln_reply **reply_out)
{
    struct ftk_span text = client__text(request->text);
    ftk_status rc;

    session->workspace->reading = (struct client_reading){.call = call};
    session->request = request;
    session->text = request->text;
    session->flags = request->page_take != NULL ? batch_sql_script_read(&text).flags : 0;
    session->values = request->values;
    session->has_paged = false;
    session->wants_snapshot = call->wants_snapshot;
    call->wants_snapshot = false;
    for (session->verb = sql_token_at(session->text); sql_token_is(session->verb, ";");)
        session->verb = sql_token_after(session->verb);
    rc = statement_route(session);
    if (reply_build(session, rc, reply_out) != FTK_OK) {
        rc = FTK_FAIL(session->in_txn ? FTK_NOMEM : FTK_IN_DOUBT, "out of memory for the result");
        transaction_end(session);
    }
    FTK_ASSERT(session->in_txn || session->workspace->txn.handle == NULL);
    ftk_buffer_release(&session->typed);
    return rc;
}

void
client_sql_session_rollback(struct client_sql_session *session)
{
    transaction_end(session);
}
