/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_concurrent.c -- a concurrent transaction on the leader of a database
 * without partitions.  client/sql/README.md has its rules, which the assertions cite.
 *
 * The workspace fetches from the snapshot of the session's connection, its *base*.  A query that
 * names no changed table is *direct*: it runs on the base, and copies nothing.
 */
#include "utils/kilnd/kilnd_concurrent.h"

#include "batch/batch_sql_session.h"
#include "client/sql/client_sql_locks.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "replication/server/activity.h"
#include "sql/sql_classify.h"

enum {
    BYTES_MAX = 256 << 20,
    NODE_BYTES_MAX = 1 << 30,
    SMALL_BYTES = 256 << 10, /* so much is never refused, and leaves a workspace that is kept */
};

/* It stays with its connection, so the next transaction finds its statements compiled. */
struct client_concurrent {
    struct workspace_base base;
    struct client_workspace *workspace; /* NULL before the first write */
    struct client_workspace direct;     /* it only stands for the base */
    struct client_call call;            /* without a client; it limits the wait for a lock */
    struct client_sql_history history;
    struct client_locks locks;

    enum { ORDINARY, OPEN, FAILED } state;
    struct ftk_error failure;
    char opener[SQL_NAME_BYTES]; /* the savepoint that has begun the transaction */
    bool has_opener, has_savepoints;
    bool is_counted;    /* in batch_sql_shared.workspaces */
    bool is_spent;      /* its workspace was large, and is not kept */
    bool names_changes; /* the running statement may read a changed table */
};

/* ---- memory ---- */

static atomic_uint_least64_t node_bytes;

static uint64_t
base_bytes_left(const struct workspace_base *base)
{
    const uint64_t others = node_bytes - base->bytes;
    uint64_t most = others < NODE_BYTES_MAX - SMALL_BYTES ? NODE_BYTES_MAX - others : SMALL_BYTES;

    most = most < BYTES_MAX ? most : BYTES_MAX;
    return most > base->bytes ? most - base->bytes : 0;
}

static void
base_bytes_add(struct workspace_base *base, uint64_t bytes)
{
    base->bytes += bytes;
    node_bytes += bytes;
}

static ftk_status
base_charge(struct workspace_base *base, uint64_t bytes)
{
    if (bytes > base_bytes_left(base))
        return FTK_FAIL(FTK_TOOBIG, "the concurrent transaction has reached its limit on memory");
    base_bytes_add(base, bytes);
    return FTK_OK;
}

static void
base_refund(struct workspace_base *base, uint64_t bytes)
{
    FTK_ASSERT(bytes <= base->bytes);
    base->bytes -= bytes;
    node_bytes -= bytes;
}

/* ---- noting changes ---- */

/* The commit repeats each change in its order, so a change feed gets what the statements would have
 * given it on the base.  The entries are marks, so a rollback to a savepoint removes them.  An
 * error here leaves a change out, but it also fails the transaction. */
static kiln_status
base_change_note(void *context, kiln_container container, uint64_t id, const kiln_record *record,
                 bool existed)
{
    struct client_workspace *workspace = context;
    struct ftk_buffer *entry = &workspace->bytes;
    uint8_t key[MARK_BYTES];
    ftk_status rc;

    ftk_buffer_clear(entry);
    ftk_buffer_u32(entry, container);
    ftk_buffer_u64(entry, id);
    ftk_buffer_u8(entry, existed);
    ftk_buffer_u8(entry, record != NULL);
    FTK_TRY(record != NULL ? batch_sql_record_write(record, &workspace->items, entry) : FTK_OK);
    FTK_TRY(ftk_buffer_status(entry));
    FTK_TRY(base_charge(workspace->base, MARK_BYTES + entry->size));
    rc = kiln_put(workspace->txn.handle, workspace->marks,
                  client_mark(MARK_JOURNAL, 0, ++workspace->txn.journaled, key), MARK_BYTES,
                  entry->bytes, entry->size, 0);
out:
    return rc;
}

/* ---- beginning and ending ---- */

static bool
has_workspace(const struct client_concurrent *txn)
{
    return txn->workspace != NULL && txn->workspace->txn.handle != NULL;
}

static ftk_status
base_status(struct client_concurrent *txn, kiln_status status)
{
    return client_sql_status(&txn->direct.reading, txn->direct.sql, status);
}

static void
locks_release(struct client_concurrent *txn)
{
    row_locks_writer_end(txn->locks.table, &txn->locks.writer);
    (void)client_locks_release(&txn->direct, false);
    client_locks_reset(&txn->locks);
    activity_rows_note(false);
}

/* The row locks last until here, so that the next holder sees the commit. */
static void
txn_end(struct client_concurrent *txn, bool closes)
{
    struct batch_step *step = &txn->base.step;

    locks_release(txn);
    if (txn->is_counted) {
        client_workspace_end(txn->workspace);
        ftk_buffer_release(&txn->workspace->kept.keys);
        txn->base.connection->shared->workspaces--;
    }
    if (closes || txn->base.bytes > SMALL_BYTES || txn->is_spent) {
        client_workspaces_free(txn->workspace);
        txn->workspace = NULL;
        ftk_buffer_release(&step->items);
        ftk_buffer_release(&step->text);
    }
    client_sql_history_release(&txn->history);
    base_refund(&txn->base, txn->base.bytes);
    step->txn = NULL;
    txn->base.shown = 0;
    txn->state = ORDINARY;
    txn->is_counted = txn->is_spent = txn->history.is_broken = false;
    if (!closes)
        return;
    client_locks_close(&txn->locks);
    kiln_record_free(step->records[0]);
    ftk_free(txn);
}

/* Unless it `ends`, it stays open and fails, so that its later statements cannot commit alone. */
static ftk_status
txn_fail(struct client_concurrent *txn, ftk_status status, bool ends)
{
    if (status == FTK_STATE || status == FTK_CONFLICT)
        status = client_workspace_conflict("rows that it has read");
    status = client_locks_status(&txn->locks, status);
    ftk_error_copy(&txn->failure, status);
    /* The first waits for the commits that were read, so that a repetition sees them. */
    if (kiln_sql_exec(txn->direct.sql, "ROLLBACK") != KILN_OK)
        (void)sqlite3_exec(kiln_sql_sqlite(txn->direct.sql), "ROLLBACK", NULL, NULL, NULL);
    if (!ends)
        (void)sqlite3_exec(kiln_sql_sqlite(txn->direct.sql), "BEGIN", NULL, NULL, NULL);
    txn_end(txn, false);
    txn->state = FAILED;
    ftk_error_set(&txn->failure);
    return status;
}

/* The last name of a statement. */
static const char *
savepoint_name(struct sql_token at, char name[SQL_NAME_BYTES])
{
    for (; at.kind != SQL_END && !sql_token_is(at, ";"); at = sql_token_after(at))
        (void)sql_token_name(at, name);
    return name;
}

/* If the statement begins a concurrent transaction, remove its mode, and return true. */
static bool
begin_take(const struct batch_sql_request *request, char *text, struct sql_token verb)
{
    const bool by_default = (request->settings & BATCH_SQL_CONCURRENT) != 0 && request->writes;
    const struct sql_token mode = sql_token_after(verb);

    if (!sql_token_is(verb, "BEGIN"))
        return by_default && sql_token_is(verb, "SAVEPOINT");
    if (!sql_token_is(mode, "CONCURRENT") && !(by_default && sql_token_is(mode, "IMMEDIATE")))
        return by_default && !sql_token_is(mode, "EXCLUSIVE");
    memcpy(text + (mode.text - text), "DEFERRED  ", mode.size);
    return true;
}

/* Give the connection its struct client_concurrent. */
static ftk_status
txn_take(struct batch_sql_session *session, struct client_concurrent **txn_out)
{
    struct batch_sql_connection *connection = session->connection;
    struct client_concurrent *txn;
    ftk_status rc;

    FTK_TRY(FTK_CHECK(connection->shared != NULL));
    if (connection->concurrent == NULL) {
        FTK_TRY(FTK_NEW(&connection->concurrent));
        client_locks_init(&connection->concurrent->locks);
    }
    connection->concurrent_end = txn_end;
    *txn_out = txn = connection->concurrent;
    txn->base.connection = txn->direct.connection = connection;
    txn->base.step.db = session->client.db;
    txn->base.step.stop.canceled = session->canceled;
    txn->base.charge = base_charge;
    txn->base.refund = base_refund;
    txn->base.change_note = base_change_note;
    txn->direct.base = &txn->base;
    txn->direct.sql = connection->sql;
    txn->direct.may_write = true;
    txn->direct.reading = (struct client_reading){&txn->call, .interrupted = true};
    txn->direct.kept.locks = &txn->locks;
    txn->locks.table = connection->shared->row_locks;
    txn->locks.waits_note = activity_row_wait_note;
    txn->locks.owner = activity_id() != 0 ? activity_id() : (uintptr_t)txn;
    if (txn->base.step.records[0] == NULL)
        FTK_TRY(kiln_record_new(&txn->base.step.records[0]));
    rc = FTK_CHECK(txn->base.bytes == 0 && !has_workspace(txn));
out:
    return rc;
}

static ftk_status
txn_begin(struct batch_sql_session *session, const struct batch_sql_request *request,
          struct sql_token verb, struct ftk_span values, struct workspace_result *result)
{
    struct client_concurrent *txn;
    ftk_status rc;

    if (kiln_sql_in_transaction(session->connection->sql))
        return FTK_FAIL(FTK_INVALID, "cannot start a transaction within a transaction");
    FTK_TRY(txn_take(session, &txn));
    txn->locks.txn.is_immediate = (request->settings & BATCH_SQL_IMMEDIATE) != 0;
    txn->history.is_resp2 = !request->resp3;
    if ((txn->has_savepoints = txn->has_opener = sql_token_is(verb, "SAVEPOINT")))
        (void)savepoint_name(verb, txn->opener);
    FTK_TRY(client_sql_statement_run(&txn->direct, verb.text, values, true, result));
    txn->state = request->writes ? OPEN : ORDINARY;
out:
    return rc;
}

static ftk_status
workspace_begin(struct client_concurrent *txn)
{
    char text[2 * SQL_NAME_BYTES + 16];
    struct client_workspace *workspace;
    ftk_status rc;

    if (txn->workspace == NULL)
        FTK_TRY(client_workspace_new(true, &txn->workspace));
    workspace = txn->workspace;
    workspace->base = &txn->base;
    workspace->reading = txn->direct.reading;
    workspace->kept.locks = &txn->locks;
    txn->base.connection->shared->workspaces += !txn->is_counted;
    txn->is_counted = true;
    FTK_TRY(client_workspace_begin_on_base(workspace));
    if (txn->has_opener)
        rc = client_sql_status(
            &workspace->reading, workspace->sql,
            kiln_sql_exec(workspace->sql,
                          sqlite3_snprintf(sizeof(text), text, "SAVEPOINT %Q", txn->opener)));
out:
    return rc;
}

static ftk_status
history_repeat(struct client_concurrent *txn, struct client_workspace *workspace)
{
    const struct sql_counters counters = sql_counters_get(txn->direct.sql);
    const ftk_status rc = client_sql_history_repeat(&txn->history, workspace, &txn->direct);

    sql_counters_set(txn->direct.sql, counters);
    return rc;
}

/* ---- the journal ---- */

static ftk_status
change_repeat(struct client_workspace *workspace, kiln_slice bytes)
{
    struct ftk_reader entry = {.left = {bytes.data, bytes.size}};
    const kiln_container container = ftk_reader_u32(&entry);
    const uint64_t id = ftk_reader_u64(&entry);
    const bool existed = ftk_reader_u8(&entry) != 0;
    kiln_record *record = ftk_reader_u8(&entry) != 0 ? workspace->records[0] : NULL;
    ftk_status rc = FTK_OK;

    FTK_REQUIRE(!entry.failed && (record != NULL || entry.left.size == 0));
    if (record != NULL)
        FTK_TRY(batch_sql_record_read(entry.left, &workspace->items, record));
    rc = client_sql_status(&workspace->reading, workspace->remote.base,
                           sql_base_store(workspace->sql, container, id, record, existed));
out:
    return rc;
}

static ftk_status
journal_repeat(struct client_workspace *workspace)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc, step;

    FTK_TRY(kiln_cursor_open(workspace->txn.handle, workspace->marks, 0, &cursor));
    FTK_TRY(kiln_cursor_prefix(cursor, &(uint8_t){MARK_JOURNAL}, 1));
    for (step = kiln_cursor_first(cursor); step == FTK_OK; step = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        FTK_TRY(change_repeat(workspace, value));
    }
    rc = step == FTK_NOTFOUND ? FTK_OK : step;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- locking ---- */

/* The journal needs the id of a new record to be free. */
static ftk_status
change_check(void *context, kiln_container container, uint64_t id)
{
    struct client_workspace *workspace = context;
    kiln_txn *base = workspace->base->step.txn;
    uint8_t key[MARK_BYTES];
    bool existed;
    const ftk_status rc =
        client_mark_find(workspace, client_mark(MARK_SEEN, container, id, key), &existed, NULL);

    if (rc != FTK_OK || existed)
        return rc;
    return kiln_record_get(base, container, id, workspace->records[0]) == KILN_NOTFOUND
               ? FTK_OK
               : FTK_ANSWER(FTK_CONFLICT, "another transaction has taken the id of a new row");
}

static bool
has_version(kiln_txn *txn, uint64_t expected)
{
    uint64_t version;

    return kiln_dictionary_version(txn, &version) == KILN_OK && version == expected;
}

/* Rule 2.  `copies`: the journal is all that the base needs from the workspace. */
static ftk_status
txn_lock(struct client_concurrent *txn, bool copies)
{
    struct client_workspace *workspace = txn->workspace;
    kiln_txn **base = &txn->base.step.txn;
    const uint64_t snapshot = kiln_txn_id(*base);
    ftk_status rc;

    FTK_TRY(base_status(txn, sql_base_lock(txn->direct.sql, base)));
    const bool is_current = kiln_txn_continues(*base, snapshot) == KILN_OK;
    const bool has_same_rows = has_workspace(txn) && has_version(*base, workspace->version) &&
                               (is_current || client_sql_checks_run(workspace) == FTK_OK);

    if (!has_workspace(txn)) {
        rc = is_current ? FTK_OK : history_repeat(txn, NULL);
    } else if (copies && has_same_rows && has_version(workspace->txn.handle, workspace->version) &&
               client_sql_changes_each(workspace, 0, change_check, workspace) == FTK_OK) {
        rc = is_current ? FTK_OK : history_repeat(txn, NULL);
        if (rc == FTK_OK)
            rc = journal_repeat(workspace);
    } else {
        const bool is_large = txn->base.bytes > SMALL_BYTES;

        base_refund(&txn->base, txn->base.bytes); /* the replay must not meet the limit again */
        txn->is_spent = is_large;
        workspace->txn.keys_used = 0;
        sql_keys_watch(txn->direct.sql, client_sql_key_choose, workspace);
        txn->history.has_same_rows = has_same_rows;
        rc = history_repeat(txn, &txn->direct);
        txn->history.has_same_rows = false;
        sql_keys_watch(txn->direct.sql, batch_sql_key_choose, txn->base.step.db);
    }
    txn->state = ORDINARY;
out:
    return rc;
}

/* ---- statements ---- */

static ftk_status
change_want(void *context, kiln_container container, uint64_t id)
{
    struct client_concurrent *txn = context;

    txn->names_changes = true;
    if (txn->base.shown >> container % 64 & 1) /* its rows are locked */
        return FTK_ANSWER(FTK_EXISTS, "the program has had values of this table");
    client_locks_want_change(txn->workspace, container, id);
    return FTK_OK;
}

static void
table_show(void *context, kiln_container container)
{
    struct client_concurrent *txn = context;

    if (has_workspace(txn) && (container == 0 || txn->workspace->txn.changed[container % 64] > 0) &&
        client_sql_changes_each(txn->workspace, container, change_want, txn) != FTK_OK)
        txn->names_changes = true;
    txn->base.shown |= container != 0 ? UINT64_C(1) << container % 64 : UINT64_MAX;
}

static ftk_status
snapshot_take(struct client_concurrent *txn)
{
    txn->locks.snapshot_clock = row_locks_clock(txn->locks.table);
    return base_status(txn, sql_base_read(txn->direct.sql, &txn->base.step.txn));
}

/* A row has changed before its lock was granted.  Replay the transaction on the newest snapshot. */
static ftk_status
snapshot_renew(struct client_concurrent *txn)
{
    const bool had_workspace = has_workspace(txn);
    ftk_status rc;

    if (had_workspace)
        client_workspace_end(txn->workspace);
    base_refund(&txn->base, txn->base.bytes - txn->history.statements.size);
    FTK_TRY(snapshot_take(txn));
    if (had_workspace)
        FTK_TRY(workspace_begin(txn));
    rc = history_repeat(txn, txn->workspace);
out:
    if (rc == FTK_OK || rc == FTK_CANCELED)
        return rc;
    return FTK_ANSWER(FTK_CONFLICT, "the transaction cannot be replayed on the newest rows");
}

static struct client_workspace *
place_of(struct client_concurrent *txn)
{
    return txn->names_changes ? txn->workspace : &txn->direct;
}

/* Take the wanted locks, and move to a snapshot that has their rows' newest state. */
static ftk_status
locks_take(struct client_concurrent *txn, bool *was_stale_out)
{
    const ftk_status rc = client_locks_take(place_of(txn), was_stale_out);

    return rc == FTK_OK && *was_stale_out ? snapshot_renew(txn) : rc;
}

static ftk_status
change_lock(void *context, kiln_container container, uint64_t id)
{
    client_locks_want_change(context, container, id);
    return FTK_OK;
}

/* The changes so far may need their locks now.  All do before FOR UPDATE, to keep their order. */
static ftk_status
statement_prepare(struct client_concurrent *txn, const char *text, bool queries)
{
    ftk_status rc = FTK_OK;

    txn->names_changes = !queries;
    if (!queries && !has_workspace(txn))
        FTK_TRY(workspace_begin(txn));
    if (has_workspace(txn) && strstr(text, SQL_FOR_UPDATE) != NULL)
        FTK_TRY(client_sql_changes_each(txn->workspace, 0, change_lock, txn->workspace));
    if ((queries || sql_contains(text, "RETURNING")) && !sql_token_is(sql_token_at(text), "PRAGMA"))
        sql_tables_named(txn->direct.sql, text, table_show, txn);
    rc = locks_take(txn, &(bool){false});
out:
    return rc;
}

/* Run the statement until its locks are held, and its rows are current. */
static ftk_status
statement_settle(struct client_concurrent *txn, const char *text, struct ftk_span values,
                 struct workspace_result *result, ftk_status *status_out)
{
    ftk_status rc = FTK_OK;

    for (bool repeats = true; repeats;) {
        struct client_workspace *place = place_of(txn);

        sql_counters_set(place->sql, sql_counters_get(txn->direct.sql));
        if ((*status_out = client_sql_locking_run(&txn->history, place, text, values, result)) !=
            FTK_OK)
            break;
        if (txn->locks.needs_fetches && !txn->names_changes) {
            txn->names_changes = true;
            FTK_TRY(has_workspace(txn) ? FTK_OK : workspace_begin(txn));
        } else if ((rc = locks_take(txn, &repeats)) == FTK_FAILED) {
            *status_out = rc;
            rc = FTK_OK;
            break;
        }
        FTK_TRY(rc);
    }
out:
    return rc;
}

/* *status_out is the statement's own.  After an error, the workspace is of no further use.
 * errors: FTK_UNSUPPORTED or FTK_TOOBIG (it needs the writer lock), and others. */
static ftk_status
statement_run(struct client_concurrent *txn, const char *text, struct ftk_span values, bool queries,
              struct workspace_result *result, ftk_status *status_out)
{
    const size_t history_bytes = txn->history.statements.size;
    struct client_locks *locks = &txn->locks;
    ftk_status rc;

    if (strlen(text) + values.size > base_bytes_left(&txn->base))
        return FTK_ANSWER(FTK_TOOBIG, "the statement is too large for a workspace");
    FTK_TRY(statement_prepare(txn, text, queries));
    FTK_TRY(statement_settle(txn, text, values, result, status_out));
    struct client_workspace *place = place_of(txn);

    if (*status_out == FTK_FAILED && queries && !locks->txn.has_failed) {
        batch_sql_result_clear(result);
        *status_out = client_locks_status(locks, FTK_FAILED);
        goto out;
    }
    if (!client_sql_is_repeatable(*status_out)) { /* only a direct one has left no trace */
        const bool ends = *status_out == FTK_FAILED || *status_out == FTK_TOOBIG;

        rc = ends || txn->names_changes ? *status_out : FTK_OK;
        goto out;
    }
    sql_counters_set(txn->direct.sql, sql_counters_get(place->sql));
    if (sqlite3_get_autocommit(kiln_sql_sqlite(place->sql))) { /* as for OR ROLLBACK */
        (void)txn_fail(txn, *status_out, true);
        goto out;
    }
    locks->txn.has_promised |= *status_out == FTK_OK && strstr(text, SQL_FOR_UPDATE) != NULL;
    client_sql_history_add(&txn->history, place, client_locks_text(locks, text), values,
                           *status_out, result);
    if (txn->history.is_broken)
        FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the transaction's statements"));
    base_bytes_add(&txn->base, txn->history.statements.size - history_bytes);
out:
    client_locks_statement_end(locks);
    activity_rows_note(locks->txn.held_count > 0);
    return rc;
}

/* ---- the commit ---- */

static ftk_status
change_admit(void *context, kiln_container container, uint64_t id)
{
    struct client_concurrent *txn = context;
    struct client_locks *locks = &txn->locks;
    const struct row_asker asker = {locks->owner, .now_ms = client__now_ms()};
    struct lock_wanted wanted = {{id, container, false}, .mode = ROW_WAIT};

    if (row_locks_admit(locks->table, &locks->writer, &asker, wanted.key))
        return FTK_OK;
    row_locks_writer_end(locks->table, &locks->writer); /* no lock may wait for one that waits */
    ftk_status rc = client_call_check(&txn->call);

    if (rc == FTK_OK)
        rc = client_locks_take_some(txn->workspace, &wanted, 1, &(bool){false});
    return rc == FTK_OK ? FTK_ANSWER(FTK_EXISTS, "the admission must begin again") : rc;
}

/* Wait until no other transaction holds the lock of a changed row. */
static ftk_status
changes_admit(struct client_concurrent *txn)
{
    ftk_status rc;

    if (!has_workspace(txn))
        return FTK_OK;
    do
        rc = client_sql_changes_each(txn->workspace, 0, change_admit, txn);
    while (rc == FTK_EXISTS);
    return rc;
}

/* Without changes, only the commit of an empty writer shows that this node has led until now. */
static ftk_status
locks_prove(struct client_concurrent *txn)
{
    const ftk_status rc = base_status(txn, sql_base_lock(txn->direct.sql, &txn->base.step.txn));

    if (rc == FTK_OK)
        txn->state = ORDINARY;
    return rc;
}

/* Does it change the schema or the connection, or check the whole database? */
static bool
needs_lock(struct sql_token verb)
{
    static const char *const verbs[] = {"CREATE", "DROP", "ALTER", "REINDEX", "ANALYZE", NULL};
    static const char *const lists[] = {"table_info", "table_xinfo", "index_list",
                                        "index_info", "index_xinfo", "foreign_key_list",
                                        NULL};
    struct sql_token name = sql_token_after(verb);

    if (!sql_token_is(verb, "PRAGMA"))
        return sql_token_among(verb, verbs) ||
               (sql_token_is(verb, "EXPLAIN") && sql_has_keyword(verb.text, "PRAGMA"));
    if (sql_token_is(sql_token_after(name), "."))
        name = sql_token_after(sql_token_after(name));
    return !sql_token_among(name, lists) &&
           (strpbrk(verb.text, "=(") != NULL || sql_contains(verb.text, "check"));
}

/* As in SQLite, a COMMIT that has timed out on a lock can be repeated. */
static enum batch_sql_route
failure_answer(struct client_concurrent *txn, ftk_status status, bool commits,
               ftk_status *status_out)
{
    const bool may_repeat = commits && txn->state == OPEN;

    row_locks_writer_end(txn->locks.table, &txn->locks.writer);
    if ((*status_out = client_locks_status(&txn->locks, status)) != FTK_TIMEOUT || !may_repeat)
        *status_out = txn_fail(txn, status, commits);
    return BATCH_SQL_ANSWERED;
}

static enum batch_sql_route
open_route(struct client_concurrent *txn, const char *text, struct sql_token verb,
           struct ftk_span values, struct workspace_result *result, ftk_status *status_out)
{
    static const char *const saving[] = {"SAVEPOINT", "RELEASE", "ROLLBACK", NULL};
    const kiln_sql_kind kind = kiln_sql_classify(text, &(size_t){0});
    const bool saves = sql_token_among(verb, saving);
    char name[SQL_NAME_BYTES];
    const bool names_opener = saves && txn->has_opener && !sql_token_is(verb, "ROLLBACK") &&
                              sqlite3_stricmp(savepoint_name(verb, name), txn->opener) == 0;
    const bool commits = kind == KILN_SQL_COMMIT || (names_opener && sql_token_is(verb, "RELEASE"));
    bool copies = commits || !txn->has_savepoints;
    ftk_status rc = FTK_OK;

    if (kind == KILN_SQL_EMPTY || kind == KILN_SQL_BEGIN || kind == KILN_SQL_ROLLBACK)
        return BATCH_SQL_ORDINARY;
    if (txn->state == FAILED) {
        ftk_error_set(&txn->failure);
        *status_out = txn_fail(txn, txn->failure.status, commits);
        (void)FTK_FAIL(*status_out, "an earlier error has undone the transaction: %.200s",
                       txn->failure.text);
        return BATCH_SQL_ANSWERED;
    }
    const bool has_changes = has_workspace(txn) && txn->workspace->txn.changes > 0;

    if (commits && !has_changes && !txn->locks.txn.has_promised)
        return BATCH_SQL_ORDINARY; /* rule 1 */
    if (txn->base.step.txn == NULL)
        rc = snapshot_take(txn);
    if (rc == FTK_OK && !commits && !names_opener && !needs_lock(verb)) {
        txn->has_savepoints |= saves;
        rc = statement_run(txn, text, values, kind == KILN_SQL_READS && !saves, result, status_out);
        if (rc == FTK_OK)
            return BATCH_SQL_ANSWERED;
        rc = rc == FTK_UNSUPPORTED || rc == FTK_TOOBIG ? FTK_OK : rc;
        copies = false;
    } else if (rc == FTK_OK && has_workspace(txn)) {
        /* As in SQLite, a violated deferred foreign key leaves the transaction open. */
        if ((*status_out = client_sql_settle(txn->workspace, result)) == FTK_CONSTRAINT && commits)
            return BATCH_SQL_ANSWERED;
        copies &= *status_out == FTK_OK;
    }
    batch_sql_result_clear(result);
    if (rc == FTK_OK)
        rc = changes_admit(txn);
    if (rc == FTK_OK)
        rc = commits && !has_changes ? locks_prove(txn) : txn_lock(txn, copies);
    return rc == FTK_OK ? BATCH_SQL_LOCKED : failure_answer(txn, rc, commits, status_out);
}

static struct client_call
call_of(const struct batch_sql_session *session, const struct batch_sql_request *request)
{
    return (struct client_call){.deadline_ms = client__now_ms() + request->wait_ms,
                                .canceled = session->canceled};
}

/*
 * A write outside a transaction runs under the writer lock, where it cannot wait for a row.  So
 * while any row is locked, it is first tried in a workspace, to take the locks that it will need.
 */
static enum batch_sql_route
alone_route(struct batch_sql_session *session, const struct batch_sql_request *request,
            const char *text, struct workspace_result *result, ftk_status *status_out)
{
    struct client_concurrent *txn;
    ftk_status rc, own;

    FTK_TRY(txn_take(session, &txn));
    if (row_locks_admit_all(txn->locks.table, &txn->locks.writer))
        goto out;
    const struct sql_counters counters = sql_counters_get(txn->direct.sql);

    txn->call = call_of(session, request);
    txn->has_opener = false;
    txn->base.shown = UINT64_MAX;
    FTK_TRY(base_status(txn, kiln_sql_exec(txn->direct.sql, "BEGIN")));
    if ((rc = snapshot_take(txn)) == FTK_OK)
        rc = statement_run(txn, text, request->values, false, result, &own);
    rc = rc == FTK_FAILED ? client_locks_status(&txn->locks, rc) : FTK_OK;
    const struct ftk_error error = *ftk_error_last();

    (void)sqlite3_exec(kiln_sql_sqlite(txn->direct.sql), "ROLLBACK", NULL, NULL, NULL);
    ftk_error_set(&error);
    sql_counters_set(txn->direct.sql, counters);
    batch_sql_result_clear(result);
    txn->state = ORDINARY;
out:
    *status_out = rc;
    return rc == FTK_OK ? BATCH_SQL_ORDINARY : BATCH_SQL_ANSWERED;
}

static bool
writes_alone(const struct batch_sql_request *request, const char *text)
{
    static const char *const verbs[] = {"INSERT", "UPDATE", "DELETE", "REPLACE", NULL};

    if ((request->settings & BATCH_SQL_CONCURRENT) == 0 || !request->writes)
        return false;
    return !request->script.is_given && sql_token_among(sql_token_verb(text), verbs);
}

bool
kilnd_concurrent_is_open(const struct batch_sql_session *session)
{
    return session->connection != NULL && session->connection->concurrent != NULL &&
           session->connection->concurrent->state != ORDINARY;
}

bool
kilnd_concurrent_holds_rows(const struct batch_sql_session *session)
{
    return kilnd_concurrent_is_open(session) &&
           session->connection->concurrent->locks.txn.held_count > 0;
}

enum batch_sql_route
kilnd_concurrent_route(struct batch_sql_session *session, const struct batch_sql_request *request,
                       struct workspace_result *result, ftk_status *status_out)
{
    struct batch_sql_connection *connection = session->connection;
    enum batch_sql_route route = BATCH_SQL_ANSWERED;
    struct sql_token verb;
    char *text;

    if ((request->settings & BATCH_SQL_BEGINS) != 0 &&
        (*status_out = txn_begin(session, request, sql_token_at("BEGIN"), (struct ftk_span){0},
                                 result)) != FTK_OK)
        return route;
    struct client_concurrent *txn = connection->concurrent;
    const bool is_open = kilnd_concurrent_is_open(session);

    if ((!is_open && kiln_sql_in_transaction(connection->sql)) || request->text.size == 0 ||
        memchr(request->text.bytes, 0, request->text.size) != NULL) /* the session refuses that */
        return BATCH_SQL_ORDINARY;
    FTK_ASSERT(!is_open || !session->locks); /* rule 3 */
    if ((*status_out = ftk_zalloc(request->text.size + 1, (void **)&text)) != FTK_OK)
        return route;
    memcpy(text, request->text.bytes, request->text.size);
    for (verb = sql_token_at(text); sql_token_is(verb, ";");)
        verb = sql_token_after(verb);
    result->bytes_max = WORKSPACE_RESULT_BYTES_MAX;
    result->is_resp2 = !request->resp3;
    if (is_open && batch_sql_request_has_batch(request)) {
        *status_out = FTK_FAIL(FTK_STATE, "a concurrent transaction takes only SQL");
    } else if (is_open && *session->full && sql_statement_adds(text)) {
        *status_out = FTK_FAIL(FTK_NOSPACE, BATCH_NO_ROOM);
    } else if (is_open) {
        txn->call = call_of(session, request);
        route = open_route(txn, text, verb, request->values, result, status_out);
    } else if (begin_take(request, text, verb)) {
        *status_out = txn_begin(session, request, verb, request->values, result);
    } else if (writes_alone(request, text)) {
        route = alone_route(session, request, text, result, status_out);
    } else {
        route = BATCH_SQL_ORDINARY;
    }
    ftk_free(text);
    return route;
}
