/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_write.c -- runs statements in a workspace, and repeats a transaction after
 * a conflict. */
#include <stdio.h>

#include "batch/batch_sql_script.h"
#include "client/client_snapshot.h"
#include "client/sql/client_sql_locks.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "internal/kiln_frontend.h"
#include "internal/kiln_sql_frontend.h"
#include "sql/sql_switches.h"

enum { BACKOFF_US_MIN = 500, BACKOFF_DOUBLINGS = 7, STARVED_ATTEMPTS_MIN = 3, IDLE_MAX = 16 };

/* ---- one statement ---- */

static ftk_status
checked(struct client_workspace *workspace, struct workspace_result *result, kiln_status status)
{
    ftk_status rc = client_sql_status(&workspace->reading, workspace->sql, status);

    if (rc != FTK_OK && rc == (ftk_status)status) {
        result->code = kiln_sql_error_code(workspace->sql);
        snprintf(result->message, sizeof(result->message), "%s", kiln_sql_error(workspace->sql));
    }
    return rc;
}

static ftk_status
rows_take(struct client_workspace *workspace, kiln_sql_statement *statement,
          struct workspace_result *result)
{
    const kiln_datum *row;
    kiln_status status;
    ftk_status rc = FTK_OK;

    for (; (status = batch_sql_step(statement, &row)) == KILN_OK; result->row_count++) {
        const uint32_t width = kiln_sql_column_count(statement);
        const size_t size = result->rows.size;

        if (workspace->base == NULL)
            FTK_TRY(client_sql_row_check(row, width));
        batch_sql_row_write((struct resp_out){&result->rows, !result->is_resp2}, row, width,
                            result->packs);
        FTK_TRY(ftk_buffer_status(&result->rows));
        if (workspace->base != NULL) {
            result->rows_sum +=
                ftk_checksum(result->rows.bytes + size, result->rows.size - size, 0);
            FTK_TRY(workspace->base->charge(workspace->base, result->rows.size - size));
            workspace->base->result_bytes += result->rows.size - size;
        }
        if (result->rows.size > result->bytes_max * BATCH_SQL_GROWTH(result->packs))
            return batch_sql_too_big();
    }
    result->changes += kiln_sql_changes(statement);
    rc = checked(workspace, result, status == KILN_NOTFOUND ? KILN_OK : status);
out:
    return rc;
}

/* A name is NULL if memory is short. */
static void
column_add(struct workspace_result *result, const char *name, const char *type)
{
    result->columns.failed |= name == NULL;
    resp_text((struct resp_out){&result->columns, true}, name != NULL ? name : "");
    resp_text((struct resp_out){&result->types, true}, type != NULL ? type : "");
}

static void
columns_take(const kiln_sql_statement *statement, struct workspace_result *result)
{
    result->width = kiln_sql_column_count(statement);
    for (uint32_t i = 0; i < result->width; i++)
        column_add(result, kiln_sql_column_name(statement, i), kiln_sql_reply_type(statement, i));
}

ftk_status
client_sql_result_read(struct client_sql *sql, size_t bytes, struct workspace_result *result,
                       bool *more_out)
{
    const kiln_datum *row = NULL;
    ftk_status rc = FTK_OK;

    for (; result->rows.size < bytes; result->row_count++) {
        FTK_TRY(client_sql_row_next(sql, &row));
        if (row == NULL)
            break;
        FTK_TRY(client_sql_row_write(&result->rows, row,
                                     (size_t)sqlite3_column_count(sql->original), result->packs));
    }
    result->width = (uint64_t)sqlite3_column_count(sql->original);
    for (int i = 0; i < (int)result->width; i++)
        column_add(result, sqlite3_column_name(sql->original, i), client_sql_reply_type(sql, i));
out:
    *more_out = row != NULL;
    return rc;
}

ftk_status
client_sql_result_write(const struct workspace_result *result, int64_t last_id, struct resp_out out)
{
    resp_map(out, result->packs ? 5 : 4);
    if (result->packs)
        batch_sql_list_write(out, "types", result->width, &result->types);
    batch_sql_list_write(out, "columns", result->width, &result->columns);
    batch_sql_list_write(out, "rows", result->row_count, &result->rows);
    batch_sql_number(out, "changes", (int64_t)result->changes);
    batch_sql_number(out, "last_id", last_id);
    return out.buffer->size > BATCH_REPLY_MAX ? batch_sql_too_big() : ftk_buffer_status(out.buffer);
}

struct runs {
    struct client_workspace *workspace;
    kiln_sql_statement *statement;
    struct ftk_reader first, *values;
    bool repeats;
    struct workspace_result *result;
};

/* A trial continues after a violation, which a row that it lacks may have caused. */
static ftk_status
runs_take(void *context)
{
    const struct runs *runs = context;
    struct client_workspace *workspace = runs->workspace;
    ftk_status rc;

    batch_sql_result_clear(runs->result);
    *runs->values = runs->first;
    do {
        FTK_TRY(batch_sql_start(workspace->sql, runs->statement, runs->values));
        if (runs->repeats && runs->values->left.size > 0 &&
            kiln_sql_parameter_count(runs->statement) == 0)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the statement has more values than parameters"));
        rc = rows_take(workspace, runs->statement, runs->result);
        if (workspace->trial.noted.size == 0 || (rc != FTK_CONSTRAINT && rc != FTK_EXISTS))
            FTK_TRY(rc);
    } while (runs->repeats && runs->values->left.size > 0);
    columns_take(runs->statement, runs->result);
out:
    return rc;
}

ftk_status
client_sql_execute(struct client_workspace *workspace, struct ftk_span text,
                   struct ftk_reader *values, bool repeats, struct workspace_result *result)
{
    static const char *const changing[] = {"INSERT", "UPDATE", "DELETE", "REPLACE", "WITH", NULL};
    struct sql_token first = sql_token_at((const char *)text.bytes);
    struct workspace_txn *txn = &workspace->txn;
    const size_t values_bytes = values->left.size;
    const uint32_t flags = batch_sql_script_read(&text).flags;
    struct batch_sql_statement *cached = NULL;
    kiln_sql_statement *statement;
    uint64_t before = 0, after = 0;
    ftk_status rc;

    while (sql_token_is(first, ";"))
        first = sql_token_after(first);
    bool is_pragma = sql_token_is(first, "PRAGMA");

    batch_sql_result_clear(result);
    workspace->kept.statement++;
    rc = batch_sql_prepare(workspace->connection, text, &cached);
    FTK_TRY(cached != NULL ? checked(workspace, result, rc) : rc);
    if ((statement = cached->compiled) == NULL)
        goto out;
    kiln_sql_keep_instants(statement, false);
    if ((flags & BATCH_SQL_OUTERMOST) != 0)
        FTK_TRY(
            checked(workspace, result, batch_sql_outermost_prepare(workspace->sql, first.text)));
    txn->defines = (is_pragma || sql_token_defines(first)) && kiln_sql_writes(statement);
    txn->queries = !kiln_sql_writes(statement);
    txn->drops = sql_token_is(first, "DROP");
    if (txn->defines) {
        FTK_TRY(client_sql_may_define(workspace));
        FTK_TRY(kiln_dictionary_stamp(txn->handle, &before));
    }
    struct runs runs = {workspace, statement, *values, values, repeats, result};

    FTK_TRY(workspace->base == NULL && sql_token_among(first, changing) &&
                    kiln_sql_writes(statement)
                ? client_sql_prefetching(workspace, text, result, runs_take, &runs)
                : runs_take(&runs));
    if (txn->defines)
        txn->has_defined |=
            is_pragma || kiln_dictionary_stamp(txn->handle, &after) != KILN_OK || after != before;
    if (is_pragma) {
        rc = checked(workspace, result,
                     sql_switches_update(workspace->sql, first.text, &workspace->applied));
        workspace->is_stale |= rc != FTK_OK;
    }
out:
    batch_sql_finish(workspace->connection, cached, rc,
                     values_bytes + (txn->queries ? 0 : result->rows.size));
    if (workspace->base != NULL) {
        workspace->base->refund(workspace->base, workspace->base->result_bytes);
        workspace->base->result_bytes = 0;
    }
    txn->defines = false;
    txn->has_undone |= rc != FTK_OK || sql_token_is(first, "ROLLBACK");
    return rc;
}

ftk_status
client_sql_statement_run(struct client_workspace *workspace, const char *text,
                         struct ftk_span given, bool in_txn, struct workspace_result *result)
{
    struct ftk_reader values = {.left = given};
    struct sql_token *names = NULL;
    size_t count = 0;
    ftk_status rc;

    batch_sql_result_clear(result);
    result->packs = !result->is_resp2 && batch_sql_packs(client__text(text));
    if (!in_txn)
        FTK_TRY(client_sql_parameters_find(text, &names, &count));
    for (size_t i = 0; i < count; i++)
        (void)partition_datum_get(&values);
    if (values.left.size > 0 && !in_txn)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the statement has more values than parameters"));
    values = (struct ftk_reader){.left = given};
    rc = client_sql_execute(workspace, client__text(text), &values, true, result);
out:
    sqlite3_free(names);
    return rc;
}

ftk_status
client_sql_settle(struct client_workspace *workspace, struct workspace_result *result)
{
    return checked(workspace, result, sql_deferred_check(workspace->sql));
}

/* ---- attempts ---- */

ftk_status
client_sql_failure_check(struct client_workspace *workspace, ftk_status status)
{
    struct ftk_error cause;
    ftk_status rc = FTK_OK;

    if (status != FTK_EXISTS && !client_map_may_cause(status))
        return status;
    ftk_error_copy(&cause, status);
    if (workspace->txn.has_omitted)
        return client_workspace_conflict("a unique key");
    if (status == FTK_INVALID && workspace->survey_ms != 0 &&
        workspace->survey_ms < workspace->txn.begin_ms) {
        workspace->is_stale = true;
        if (workspace->txn.is_repeatable)
            return client_workspace_conflict("the columns of a table");
    }
    if (status == FTK_INVALID)
        rc = client_workspace_schema_check(workspace, workspace->txn.is_repeatable);
    /* Rows that were fetched at different times can violate a constraint that no one state does. */
    if (rc == FTK_OK &&
        (workspace->txn.is_repeatable || status == FTK_EXISTS || status == FTK_CONSTRAINT) &&
        (status != FTK_INVALID || workspace->reads.size > 0))
        rc = client_sql_reads_check(workspace);
    if (rc == FTK_CONFLICT)
        return rc;
    ftk_error_set(&cause);
    return status;
}

static ftk_status
starved(void)
{
    return FTK_FAIL(FTK_TIMEOUT, "the statement did not commit in time, because other "
                                 "transactions kept changing what it had read");
}

/*
 * The first repetition is immediate, because it may only lack the reads that were omitted.
 * The attempts end while there is still time for two, because a commit that meets the deadline is
 * in doubt.
 */
static ftk_status
back_off(struct client_workspace *workspace, uint32_t attempts, uint64_t spent_ms)
{
    kiln_client *client = workspace->reading.call->client;
    const uint64_t needed_ms = attempts >= STARVED_ATTEMPTS_MIN ? 2 * spent_ms / (attempts + 1) : 0;
    uint64_t us = (uint64_t)BACKOFF_US_MIN
                  << (attempts < BACKOFF_DOUBLINGS ? attempts : BACKOFF_DOUBLINGS);
    ftk_status rc;

    ftk_mutex_lock(&client->mutex);
    us = attempts > 0 ? ftk_random_below(&client->random, us) : 0;
    ftk_mutex_unlock(&client->mutex);
    ftk_clock_sleep_ns(us * 1000);
    rc = client_call_check(workspace->reading.call);
    if (rc == FTK_TIMEOUT || client__now_ms() + needed_ms > workspace->reading.call->deadline_ms)
        return starved();
    return rc;
}

ftk_status
client_sql_attempts(struct client_workspace *workspace, bool commits,
                    ftk_status (*run)(void *context), void *context)
{
    const uint64_t start_ms = client__now_ms();
    uint64_t spent_ms = 0; /* on attempts that have had a conflict */
    ftk_status rc;

    for (uint32_t attempts = 0;; attempts++) {
        if (commits)
            ftk_buffer_release(&workspace->kept.keys);
        /* Even this can meet a conflict, because it surveys the tables of some views. */
        rc = client_workspace_begin(workspace, commits ? UINT64_MAX : CLIENT_SCHEMA_AGE_MS);
        if (rc == FTK_OK) {
            workspace->txn.is_blind = commits && attempts == 0;
            workspace->txn.is_repeatable = true;
            rc = run(context);
            workspace->txn.is_repeatable = false;
        }
        if (rc != FTK_CONFLICT)
            break;
        client_workspace_end(workspace);
        spent_ms = client__now_ms() - start_ms;
        FTK_TRY(back_off(workspace, attempts, spent_ms));
    }
    /* If conflicts have used most of the time, they are the cause, and not the last request. */
    if (rc == FTK_TIMEOUT && 2 * spent_ms > client__now_ms() - start_ms)
        rc = starved();
out:
    return rc;
}

/* ---- the text of one call ---- */

struct script {
    struct client_workspace *workspace;
    struct client_locks locks;
    struct ftk_span text, all_values;
    struct ftk_reader values;
    struct workspace_result result;
    struct ftk_buffer bytes;
    kiln_reply *reply;
};

static ftk_status
statement_run(void *context, struct ftk_span text, struct resp_out out)
{
    struct script *script = context;
    struct workspace_result *result = &script->result;
    ftk_status rc = client_sql_execute(script->workspace, text, &script->values, false, result);

    if (rc != FTK_OK)
        return rc;
    return client_sql_result_write(result, kiln_sql_last_id(script->workspace->sql), out);
}

/* The reply is complete before the commit, so nothing can fail after it. */
static ftk_status
script_run(void *context)
{
    struct script *script = context;
    ftk_status rc;

    script->values = (struct ftk_reader){.left = script->all_values};
    ftk_buffer_clear(&script->bytes);
    kiln_client_reply_free(script->reply);
    script->reply = NULL;
    FTK_TRY(batch_sql_each(script->text, statement_run, script,
                           (struct resp_out){&script->bytes, true}));
    if (script->values.left.size > 0)
        return FTK_FAIL(FTK_INVALID, "there are more values than parameters");
    FTK_TRY(client_sql_settle(script->workspace, &script->result));
    FTK_TRY(client_reply_parse(ftk_buffer_span(&script->bytes), &script->reply));
    return client_sql_commit(script->workspace);
out:
    return client_sql_failure_check(script->workspace, rc);
}

void
client_workspace_prepare(struct client_workspace *workspace, bool only_reads)
{
    struct client_call *call = workspace->reading.call;
    const bool is_stale_read = only_reads && call->stale && !call->asks_snapshot;

    client__snapshot_end(call);
    call->shares_snapshot &= only_reads;
    if (!call->shares_snapshot)
        call->snapshot = NULL;
    workspace->skips_checks = call->shares_snapshot || is_stale_read;
    call->stale = call->may_defer = call->wants_snapshot = false;
    call->node = NULL;
}

static ftk_status
workspace_take(kiln_client *client, struct client_workspace **workspace_out)
{
    ftk_mutex_lock(&client->mutex);
    if ((*workspace_out = client->workspaces) != NULL) {
        client->workspaces = (*workspace_out)->next;
        (*workspace_out)->next = NULL;
    }
    ftk_mutex_unlock(&client->mutex);
    return *workspace_out != NULL ? FTK_OK : client_workspace_new(true, workspace_out);
}

static void
workspace_return(kiln_client *client, struct client_workspace *workspace)
{
    struct ftk_error error = *ftk_error_last();
    uint32_t idle = 0;

    client_workspace_end(workspace);
    ftk_mutex_lock(&client->mutex);
    for (const struct client_workspace *at = client->workspaces; at != NULL; at = at->next)
        idle++;
    if (idle < IDLE_MAX) {
        workspace->next = client->workspaces;
        client->workspaces = workspace;
        workspace = NULL;
    }
    ftk_mutex_unlock(&client->mutex);
    client_workspaces_free(workspace);
    ftk_error_set(&error);
}

ftk_status
client_sql_write(struct client_call *call, const struct ftk_span *arguments, size_t count,
                 kiln_reply **reply_out)
{
    struct script script = {.text = arguments[0], .result.bytes_max = BATCH_REPLY_MAX};
    struct ftk_buffer values = {0};
    ftk_status rc;

    if (count % 2 == 0)
        return FTK_FAIL(FTK_INVALID, "each parameter needs a type and a value");
    if (call->id_client.size > 0 && !call->needs_workspace)
        return FTK_FAIL(FTK_UNSUPPORTED, "SQL that writes to a partitioned database cannot have a "
                                         "request id; omit it, or use KILN.TXN");
    script.result.packs = batch_sql_packs(script.text);
    FTK_TRY(client_sql_values_encode(arguments + 1, count - 1, &values));
    script.all_values = ftk_buffer_span(&values);
    FTK_TRY(workspace_take(call->client, &script.workspace));
    script.workspace->reading = (struct client_reading){.call = call};
    client_workspace_prepare(script.workspace, call->needs_workspace);
    client_locks_init(script.workspace->kept.locks = &script.locks);
    rc = client_sql_attempts(script.workspace, true, script_run, &script);
    rc = client_locks_status(&script.locks, rc);
    (void)client_locks_release(script.workspace, false);
    client_locks_close(&script.locks);
    workspace_return(call->client, script.workspace);
    if (rc == FTK_OK) {
        *reply_out = script.reply;
        script.reply = NULL;
    }
out:
    kiln_client_reply_free(script.reply);
    batch_sql_result_clear(&script.result);
    ftk_buffer_release(&script.bytes);
    ftk_buffer_release(&values);
    return rc;
}
