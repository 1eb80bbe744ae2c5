/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_for_update.c -- runs a program's statement, and finds the locks that it
 * wants.  For FOR UPDATE, it first runs the probe (sql/sql_for_update.h).
 *
 * The probe of SKIP LOCKED leaves no reads behind, because the rows that it skips are about to
 * change.  So the commit checks only the rows that were taken, and a replay takes the same ones.
 */
#include "client/sql/client_sql_locks.h"
#include "ftk/clock.h"

enum { SPARE_ROWS = 16, SPARE_GROWTH = 8, MISSES_MAX = 16 };

struct probe {
    struct client_workspace *workspace;
    struct sql_for_update plan;
    struct ftk_span values;

    /* Its result.  The arrays have plan.count elements for each row. */
    struct ftk_buffer rowids, wanted;
    size_t row_count;
    int64_t limit; /* with SKIP LOCKED: the rows to lock, or -1 */
};

/* ---- the probe ---- */

static ftk_status
row_take(struct probe *probe, const kiln_datum *rowids)
{
    struct client_workspace *workspace = probe->workspace;
    const struct workspace_base *base = workspace->base;
    kiln_txn *txn = workspace->txn.handle != NULL ? workspace->txn.handle : base->step.txn;
    kiln_record *scratch = base != NULL ? base->step.records[0] : workspace->records[0];
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < probe->plan.count; i++) {
        const bool has_row = rowids[i].type == KILN_INT;
        struct lock_wanted wanted = {.mode = workspace->kept.locks->probe_mode,
                                     .is_promised = true};
        uint8_t mark[MARK_BYTES];

        if (has_row) {
            wanted.key.container = probe->plan.containers[i];
            FTK_TRY(sql_for_update_id(&probe->plan, i, rowids[i].integer, txn, scratch,
                                      &wanted.key.item));
        }
        if (has_row && base == NULL)
            FTK_TRY(client_mark_find(
                workspace, client_mark(MARK_SEEN, wanted.key.container, wanted.key.item, mark),
                &wanted.has_digest, &wanted.digest));
        if (base == NULL && !wanted.has_digest) /* the transaction has inserted it */
            wanted.key.container = 0;
        ftk_buffer_add(&probe->wanted, &wanted, sizeof(wanted));
        ftk_buffer_add(&probe->rowids, &rowids[i], sizeof(rowids[i]));
    }
    probe->row_count++;
    probe->wanted.failed |= probe->rowids.failed;
    rc = ftk_buffer_status(&probe->wanted);
out:
    return rc;
}

/* errors: FTK_NOTFOUND (SQLite refuses the probe), and those of a query. */
static ftk_status
probe_run(struct probe *probe, uint64_t spare_rows)
{
    struct client_workspace *workspace = probe->workspace;
    char *text = sql_for_update_probe(&probe->plan, spare_rows);
    struct batch_sql_statement *statement = NULL;
    struct ftk_reader values = {.left = probe->values};
    const kiln_datum *row;
    kiln_status status;
    ftk_status rc;

    ftk_buffer_clear(&probe->rowids);
    ftk_buffer_clear(&probe->wanted);
    probe->row_count = 0;
    if (text == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the statement");
    workspace->txn.queries = true;
    status = batch_sql_prepare(workspace->connection, client__text(text), &statement);
    FTK_TRY(status == KILN_INVALID
                ? FTK_NOTFOUND
                : client_sql_status(&workspace->reading, workspace->sql, status));
    FTK_TRY(batch_sql_start(workspace->sql, statement->compiled, &values));
    while ((status = batch_sql_step(statement->compiled, &row)) == KILN_OK) {
        row += kiln_sql_column_count(statement->compiled) - probe->plan.count;
        probe->limit = row[-1].type == KILN_DOUBLE ? (int64_t)row[-1].real : row[-1].integer;
        FTK_TRY(row_take(probe, row));
    }
    if (status != KILN_NOTFOUND)
        rc = client_sql_status(&workspace->reading, workspace->sql, status);
out:
    batch_sql_finish(workspace->connection, statement, rc, probe->values.size);
    sqlite3_free(text);
    return rc;
}

/* The same on the current rows, after which the workspace has neither them nor their reads. */
static ftk_status
probe_peek(struct probe *probe, uint64_t spare_rows)
{
    struct client_workspace *workspace = probe->workspace;
    struct workspace_base *base = workspace->base;
    const size_t reads = workspace->reads.size, rows = workspace->rows.size;
    const size_t filters = workspace->filters.size;
    const uint64_t fetched = workspace->txn.fetched_bytes, charged = base != NULL ? base->bytes : 0;
    struct ftk_error cause;
    ftk_status rc, undone;

    if (workspace->txn.handle == NULL)
        return probe_run(probe, spare_rows);
    if ((rc = kiln_savepoint(workspace->txn.handle)) != FTK_OK)
        return rc;
    workspace->skips_checks = true;
    rc = probe_run(probe, spare_rows);
    workspace->skips_checks = false;
    cause = *ftk_error_last();
    if ((undone = kiln_savepoint_rollback(workspace->txn.handle)) != FTK_OK)
        return undone;
    workspace->reads.size = reads;
    workspace->rows.size = rows;
    workspace->filters.size = filters;
    workspace->txn.fetched_bytes = fetched;
    if (base != NULL)
        base->refund(base, base->bytes - charged);
    ftk_error_set(&cause);
    return rc;
}

/* ---- SKIP LOCKED ---- */

/* A row that has changed since the probe was locked meanwhile, so it is skipped too. */
static ftk_status
row_try(struct probe *probe, size_t row, bool *is_taken_out)
{
    struct client_locks *locks = probe->workspace->kept.locks;
    struct lock_wanted *wanted = (struct lock_wanted *)(void *)probe->wanted.bytes;
    bool is_busy = false;
    ftk_status rc = FTK_OK;

    wanted += row * probe->plan.count;
    *is_taken_out = true;
    for (uint32_t i = 0; i < probe->plan.count && *is_taken_out; i++) {
        if (wanted[i].key.container != 0)
            FTK_TRY(client_locks_take_some(probe->workspace, &wanted[i], 1, &is_busy));
        *is_taken_out = !is_busy && !wanted[i].is_changed;
        locks->is_touched |= *is_taken_out && wanted[i].is_touched;
    }
out:
    return rc;
}

static ftk_status
rows_skip(struct probe *probe)
{
    struct client_locks *locks = probe->workspace->kept.locks;
    const size_t row_bytes = probe->plan.count * sizeof(kiln_datum);
    size_t taken = 0;
    ftk_status rc;

    for (uint64_t spare = SPARE_ROWS;; spare *= SPARE_GROWTH) {
        FTK_TRY(probe_peek(probe, spare));
        const uint64_t limit = (uint64_t)probe->limit;

        taken = 0;
        for (size_t row = 0; row < probe->row_count && taken < limit; row++) {
            bool is_taken;

            FTK_TRY(row_try(probe, row, &is_taken));
            if (is_taken)
                memmove(probe->rowids.bytes + taken++ * row_bytes,
                        probe->rowids.bytes + row * row_bytes, row_bytes);
        }
        if (taken == limit || probe->limit < 0 || probe->row_count < limit + spare)
            break;
    }
    client_sql_pins_drop(probe->workspace);
    locks->restricted = sql_for_update_restrict(&probe->plan, (void *)probe->rowids.bytes, taken);
    if (locks->restricted == NULL)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for the statement");
out:
    return rc;
}

/* ---- a statement ---- */

static ftk_status
rows_want(struct probe *probe)
{
    struct client_locks *locks = probe->workspace->kept.locks;

    locks->purpose = LOCKS_PROBE;
    locks->probe_container = probe->plan.containers[0];
    const ftk_status rc = probe_run(probe, 0);
    const struct lock_wanted *wanted = (const void *)probe->wanted.bytes;

    for (size_t i = 0; rc == FTK_OK && i < probe->wanted.size / sizeof(*wanted); i++)
        if (wanted[i].key.container != 0)
            client_locks_want(locks, wanted[i]);
    return rc;
}

/* errors: FTK_NOTFOUND (the statement has no probe). */
static ftk_status
for_update_find(struct client_workspace *workspace, const char *text, struct ftk_span values)
{
    struct client_locks *locks = workspace->kept.locks;
    struct probe probe = {workspace, .values = values};
    struct batch_sql_statement *statement = NULL;
    struct ftk_span bare = client__text(text);

    (void)batch_sql_script_read(&bare);
    ftk_status rc = batch_sql_prepare(workspace->connection, bare, &statement); /* loads tables */

    batch_sql_finish(workspace->connection, statement, rc, 0);
    if (rc != FTK_OK)
        return FTK_OK; /* its run reports the error */
    sql_for_update_plan(workspace->sql, text, &probe.plan);
    locks->probe_mode = probe.plan.mode == SQL_LOCK_NOWAIT ? ROW_NOWAIT : ROW_WAIT;
    if (probe.plan.count == 0) {
        rc = FTK_NOTFOUND;
    } else if (probe.plan.mode == SQL_LOCK_SKIPS) {
        locks->probe_mode = ROW_NOWAIT;
        if ((rc = rows_skip(&probe)) == FTK_NOTFOUND)
            locks->probe_mode = ROW_WAIT;
    } else {
        rc = rows_want(&probe);
    }
    sql_for_update_release(&probe.plan);
    ftk_buffer_release(&probe.rowids);
    ftk_buffer_release(&probe.wanted);
    return rc;
}

/* Without a probe, the result may come from any row that the transaction has fetched. */
static void
fetched_want(const struct client_workspace *workspace)
{
    const struct workspace_read *reads = (const void *)workspace->reads.bytes;
    const struct workspace_row *rows = (const void *)workspace->rows.bytes;
    struct client_locks *locks = workspace->kept.locks;

    for (size_t i = 0; i < workspace->reads.size / sizeof(*reads); i++)
        for (uint32_t n = 0; n < reads[i].row_count; n++)
            client_locks_want(locks, (struct lock_wanted){{rows[reads[i].row_first + n].id,
                                                           reads[i].container, false},
                                                          locks->probe_mode,
                                                          .is_promised = true});
}

/* A sql_miss_watcher.  In partitions, the fetch locks the value instead. */
static bool
miss_note(void *context, kiln_container container, const struct sql_filter *filter, uint32_t mask)
{
    struct client_locks *locks = context;
    struct lock_wanted wanted;
    struct row_key key;

    if (client_locks_value_key(container, filter, mask, &key) &&
        client_locks_on_missing(locks, key, false, &wanted))
        client_locks_want(locks, wanted);
    return ++locks->misses < MISSES_MAX;
}

static void
purpose_choose(struct client_locks *locks, const char *text, bool is_for_update)
{
    static const char *const finding[] = {"UPDATE", "DELETE", NULL};
    const struct sql_token verb = sql_token_verb(text);
    const bool queries = sql_token_is(verb, "SELECT");

    locks->finds_target = sql_token_among(verb, finding) && !sql_contains(text, "SELECT") &&
                          (sql_token_is(verb, "DELETE") || !sql_contains(text, "FROM"));
    if (!queries)
        locks->purpose = LOCKS_WRITE;
    else if (locks->txn.is_immediate && !is_for_update)
        locks->purpose = LOCKS_READ;
    else
        locks->purpose = LOCKS_NOTHING;
}

ftk_status
client_sql_locking_run(struct client_sql_history *history, struct client_workspace *workspace,
                       const char *text, struct ftk_span values, struct workspace_result *result)
{
    struct client_locks *locks = workspace->kept.locks;
    const int64_t now_ms = (int64_t)(ftk_clock_wall_ns() / 1000000);
    const bool is_for_update = strstr(text, SQL_FOR_UPDATE) != NULL;
    ftk_status rc = FTK_OK;

    if (!workspace->may_write)
        return client_sql_history_run(history, workspace, text, values, now_ms, result);
    ftk_buffer_release(&locks->wanted);
    batch_sql_result_clear(result);
    locks->misses = 0;
    if (is_for_update && locks->restricted == NULL) {
        sql_misses_watch(workspace->base != NULL ? miss_note : NULL, locks);
        sql_clock_pin(workspace->sql, now_ms);
        rc = for_update_find(workspace, text, values);
        sql_clock_pin(workspace->sql, 0);
    }
    locks->needs_fetches = rc == FTK_NOTFOUND;
    FTK_TRY(locks->needs_fetches ? FTK_OK : rc);
    purpose_choose(locks, text, is_for_update);
    sql_misses_watch(workspace->base != NULL && locks->purpose == LOCKS_READ ? miss_note : NULL,
                     locks);
    FTK_TRY(client_sql_history_run(history, workspace, client_locks_text(locks, text), values,
                                   now_ms, result));
    if (locks->needs_fetches)
        fetched_want(workspace);
out:
    sql_misses_watch(NULL, NULL);
    locks->purpose = LOCKS_NOTHING;
    locks->finds_target = false;
    return rc;
}

const char *
client_locks_text(const struct client_locks *locks, const char *text)
{
    return locks->restricted != NULL ? locks->restricted : text;
}

void
client_locks_statement_end(struct client_locks *locks)
{
    sqlite3_free(locks->restricted);
    locks->restricted = NULL;
    locks->is_touched = locks->needs_fetches = false;
    ftk_buffer_release(&locks->wanted);
}
