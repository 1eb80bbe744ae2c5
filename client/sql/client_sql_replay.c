/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_replay.c -- runs an open transaction again after a conflict.
 *
 * A program knows its transaction only by the results of the statements.  So if the same statements
 * give the same results on newer rows, the program would have sent them there too, and that run can
 * take the place of the first.  `SET n = n - 1 WHERE n > 0` returns "1 row" for any positive n, so
 * it is replayed.  With `RETURNING n` the result differs, and the conflict stands.
 *
 * A replay uses a spare workspace.  So the transaction stays as it was if the replay *diverges*.
 */
#include "client/sql/client_sql_write_internal.h"
#include "ftk/checksum.h"
#include "protocol/partitions/partition_page.h"

enum { HISTORY_BYTES_MAX = 16 << 20 };

struct replay {
    struct client_sql_history *history;
    struct client_workspace **workspace; /* it points to the spare meanwhile */
    const struct client_workspace *original;
    ftk_status (*run)(void *context);
    void *context;
    bool has_run; /* `run` has had an outcome */
};

static uint64_t
outcome_digest(struct client_workspace *workspace, ftk_status status,
               const struct workspace_result *result)
{
    const uint64_t numbers[] = {(uint64_t)status, status != FTK_OK ? (uint64_t)result->code : 0,
                                result->changes,
                                (uint64_t)sql_counters_get(workspace->sql).last_id};
    uint64_t digest = ftk_checksum(numbers, sizeof(numbers), 0);

    if (status != FTK_OK)
        return ftk_checksum(result->message, result->code != 0 ? strlen(result->message) : 0,
                            digest);
    digest = ftk_checksum(result->columns.bytes, result->columns.size, digest);
    digest = ftk_checksum(result->types.bytes, result->types.size, digest);
    return ftk_checksum(result->rows.bytes, result->rows.size, digest);
}

void
client_sql_history_begin(struct client_sql_history *history,
                         const struct client_workspace *workspace)
{
    ftk_buffer_release(&history->statements);
    history->counters = workspace->counters;
    history->settings = workspace->settings;
    history->is_broken = false;
}

void
client_sql_history_add(struct client_sql_history *history, struct client_workspace *workspace,
                       const char *text, struct ftk_span values, ftk_status status,
                       const struct workspace_result *result)
{
    struct ftk_buffer *statements = &history->statements;
    const bool is_repeatable = status == FTK_OK || status == FTK_EXISTS ||
                               status == FTK_CONSTRAINT || status == FTK_INVALID;

    if (workspace->txn.handle == NULL)
        return;
    history->is_broken |= !is_repeatable || workspace->txn.has_defined ||
                          statements->size + values.size > HISTORY_BYTES_MAX;
    if (!history->is_broken) {
        partition_span_put(statements, (struct ftk_span){(const uint8_t *)text, strlen(text) + 1});
        partition_span_put(statements, values);
        ftk_buffer_u64(statements, outcome_digest(workspace, status, result));
    }
    if ((history->is_broken |= statements->failed))
        ftk_buffer_release(statements);
}

void
client_sql_history_release(struct client_sql_history *history)
{
    ftk_buffer_release(&history->statements);
    client_workspaces_free(history->spare);
    history->spare = NULL;
}

/* errors: FTK_CONFLICT (try again), FTK_STATE (it has diverged). */
static ftk_status
statements_replay(struct replay *replay)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&replay->history->statements)};
    struct workspace_result result = {.bytes_max = WORKSPACE_RESULT_BYTES_MAX};
    struct client_workspace *workspace = *replay->workspace;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && reader.left.size > 0) {
        const char *text = (const char *)partition_span_get(&reader).bytes;
        const struct ftk_span values = partition_span_get(&reader);
        const uint64_t expected = ftk_reader_u64(&reader);

        FTK_ASSERT(!reader.failed);
        rc = client_sql_statement_run(workspace, text, values, true, &result);
        if (rc != FTK_CONFLICT)
            rc = outcome_digest(workspace, rc, &result) == expected &&
                         !sqlite3_get_autocommit(kiln_sql_sqlite(workspace->sql))
                     ? FTK_OK
                     : FTK_STATE;
    }
    client_sql_result_clear(&result);
    return rc;
}

static ftk_status
attempt_run(void *context)
{
    struct replay *replay = context;
    struct client_workspace *workspace = *replay->workspace;
    const struct client_workspace *original = replay->original;
    ftk_status rc;

    if (workspace->stamp != original->stamp || workspace->cluster != original->cluster ||
        workspace->generation != original->generation)
        return FTK_STATE;
    if ((rc = statements_replay(replay)) == FTK_OK) {
        rc = replay->run(replay->context);
        replay->has_run = rc != FTK_CONFLICT && rc != FTK_TIMEOUT; /* neither has an effect */
    }
    return rc == FTK_CONFLICT && workspace->txn.has_old_schema ? FTK_STATE : rc;
}

static void
kept_swap(struct client_workspace *a, struct client_workspace *b)
{
    const struct workspace_kept kept = a->kept;

    a->kept = b->kept;
    b->kept = kept;
}

bool
client_sql_replay(struct client_sql_history *history, struct client_workspace **workspace_inout,
                  ftk_status (*run)(void *context), void *context, ftk_status *status_out)
{
    struct client_workspace *original = *workspace_inout, *spare;
    struct replay replay = {history, workspace_inout, original, run, context, false};
    const struct ftk_error error = *ftk_error_last();
    ftk_status rc;

    FTK_ASSERT(original->txn.handle != NULL);
    if (history->is_broken || original->txn.has_old_schema || original->txn.has_defined ||
        (history->spare == NULL &&
         client_workspace_new(original->may_write, &history->spare) != FTK_OK)) {
        ftk_error_set(&error);
        return false;
    }
    *workspace_inout = spare = history->spare;
    spare->reading = original->reading;
    spare->counters = history->counters;
    spare->settings = history->settings;
    kept_swap(original, spare);
    rc = client_sql_attempts(spare, false, attempt_run, &replay);
    if (replay.has_run) {
        client_workspace_end(original);
        history->spare = original;
        *status_out = rc;
        return true;
    }
    client_workspace_end(spare);
    kept_swap(original, spare);
    *workspace_inout = original;
    history->is_broken = true;
    ftk_error_set(&error);
    return false;
}
