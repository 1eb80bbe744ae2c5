/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_replay.c -- runs an open transaction again after a conflict.
 *
 * A program knows its transaction only by the results of the statements.  So if the same statements
 * give the same results on newer rows, the program would have sent them there too, and that run can
 * take the place of the first.  `SET n = n - 1 WHERE n > 0` returns "1 row" for any positive n, so
 * it is replayed.  With `RETURNING n` the result differs, and the conflict stands.
 *
 * That also holds on a newer schema.  Each statement gets the keys, the time and the random values of
 * its first run.
 *
 * A replay uses a spare workspace.  So the transaction stays as it was if the replay *diverges*.
 */
#include "client/sql/client_sql_workspace.h"
#include "ftk/checksum.h"
#include "protocol/partitions/partition_page.h"

enum { HISTORY_BYTES_MAX = 16 << 20, LAGS_MAX = 6 };

struct replay {
    struct client_sql_history *history;
    struct client_workspace **workspace; /* it points to the spare meanwhile */
    const struct client_workspace *original;
    ftk_status (*run)(void *context);
    void *context;
    uint32_t lags;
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
    return ftk_checksum(result->types.bytes, result->types.size, digest) + result->rows_sum;
}

static uint64_t
order_digest(ftk_status status, const struct workspace_result *result)
{
    return status == FTK_OK ? ftk_checksum(result->rows.bytes, result->rows.size, 0) : 0;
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

/* Values past the limit are drawn again, so a replay diverges only if they were returned. */
static void
draw_note(void *context, void *bytes, size_t size)
{
    struct ftk_buffer *draws = context;

    if (!(draws->failed |= draws->size + size > HISTORY_BYTES_MAX / 2))
        ftk_buffer_add(draws, bytes, size);
}

static void
draw_repeat(void *draws, void *bytes, size_t size)
{
    const struct ftk_span drawn = ftk_reader_span(draws, size);

    if (drawn.size == size)
        memcpy(bytes, drawn.bytes, size);
}

static ftk_status
pinned_run(struct client_workspace *workspace, const char *text, struct ftk_span values,
           int64_t now_ms, struct workspace_result *result)
{
    ftk_status rc;

    sql_clock_pin(workspace->sql, now_ms);
    rc = client_sql_statement_run(workspace, text, values, true, result);
    sql_clock_pin(workspace->sql, 0);
    sql_draws_watch(NULL, NULL);
    return rc;
}

ftk_status
client_sql_history_run(struct client_sql_history *history, struct client_workspace *workspace,
                       const char *text, struct ftk_span values, int64_t now_ms,
                       struct workspace_result *result)
{
    history->now_ms = now_ms;
    history->last_id = kiln_sql_last_id(workspace->sql);
    ftk_buffer_release(&history->draws);
    sql_draws_watch(draw_note, &history->draws);
    return pinned_run(workspace, text, values, history->now_ms, result);
}

bool
client_sql_is_repeatable(ftk_status status)
{
    return status == FTK_OK || status == FTK_EXISTS || status == FTK_CONSTRAINT ||
           status == FTK_INVALID;
}

void
client_sql_history_add(struct client_sql_history *history, struct client_workspace *workspace,
                       const char *text, struct ftk_span values, ftk_status status,
                       const struct workspace_result *result)
{
    struct ftk_buffer *statements = &history->statements;

    if (workspace->txn.handle == NULL && workspace->base == NULL)
        return;
    history->is_broken |=
        !client_sql_is_repeatable(status) || workspace->txn.has_defined ||
        (workspace->base == NULL && statements->size + values.size > HISTORY_BYTES_MAX);
    if (!history->is_broken) {
        ftk_buffer_u8(statements, workspace->txn.handle == NULL);
        partition_span_put(statements, (struct ftk_span){(const uint8_t *)text, strlen(text) + 1});
        partition_span_put(statements, values);
        partition_span_put(statements, ftk_buffer_span(&history->draws));
        ftk_buffer_u64(statements, (uint64_t)history->now_ms);
        ftk_buffer_u64(statements, (uint64_t)history->last_id);
        ftk_buffer_u64(statements, outcome_digest(workspace, status, result));
        ftk_buffer_u64(statements, order_digest(status, result));
    }
    ftk_buffer_release(&history->draws);
    if ((history->is_broken |= statements->failed))
        ftk_buffer_release(statements);
}

void
client_sql_history_release(struct client_sql_history *history)
{
    ftk_buffer_release(&history->statements);
    ftk_buffer_release(&history->draws);
    client_workspaces_free(history->spare);
    history->spare = NULL;
}

ftk_status
client_sql_history_repeat(const struct client_sql_history *history, struct client_workspace *own,
                          struct client_workspace *direct)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&history->statements)};
    struct workspace_result result = {.bytes_max = WORKSPACE_RESULT_BYTES_MAX,
                                      .is_resp2 = history->is_resp2};
    ftk_status rc = FTK_OK;

    FTK_REQUIRE(!history->is_broken);
    while (rc == FTK_OK && reader.left.size > 0) {
        const bool is_direct = ftk_reader_u8(&reader) != 0;
        const bool may_reorder = history->has_same_rows && !is_direct;
        struct client_workspace *workspace = is_direct ? direct : own;
        const char *text = (const char *)partition_span_get(&reader).bytes;
        const struct ftk_span values = partition_span_get(&reader);
        struct ftk_reader draws = {.left = partition_span_get(&reader)};
        const int64_t now_ms = (int64_t)ftk_reader_u64(&reader);
        const int64_t last_id = (int64_t)ftk_reader_u64(&reader);
        const uint64_t expected = ftk_reader_u64(&reader);
        const uint64_t order = ftk_reader_u64(&reader);

        rc = FTK_CHECK(!reader.failed);
        if (rc != FTK_OK || workspace == NULL)
            continue;
        sqlite3_set_last_insert_rowid(kiln_sql_sqlite(workspace->sql), last_id);
        sql_draws_watch(draw_repeat, &draws);
        rc = pinned_run(workspace, text, values, now_ms, &result);
        if (client_sql_is_repeatable(rc))
            rc = outcome_digest(workspace, rc, &result) == expected &&
                         (may_reorder || order_digest(rc, &result) == order) &&
                         !sqlite3_get_autocommit(kiln_sql_sqlite(workspace->sql))
                     ? FTK_OK
                     : FTK_STATE;
    }
    batch_sql_result_clear(&result);
    return rc;
}

static ftk_status
attempt_run(void *context)
{
    struct replay *replay = context;
    struct client_workspace *workspace = *replay->workspace;
    const struct client_workspace *original = replay->original;
    ftk_status rc;

    if (workspace->cluster != original->cluster || workspace->generation != original->generation)
        return FTK_STATE;
    if ((rc = client_sql_history_repeat(replay->history, workspace, NULL)) == FTK_OK) {
        rc = replay->run(replay->context);
        replay->has_run = rc != FTK_CONFLICT && rc != FTK_TIMEOUT; /* neither has an effect */
    }
    /* A map may lag behind the partitions for long. */
    return rc == FTK_CONFLICT && workspace->txn.has_old_schema && ++replay->lags > LAGS_MAX
               ? FTK_STATE
               : rc;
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
    struct replay replay = {history, workspace_inout, original, run, context, 0, false};
    const struct ftk_error error = *ftk_error_last();
    ftk_status rc;

    FTK_ASSERT(original->txn.handle != NULL);
    if (history->is_broken || original->txn.has_defined ||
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
