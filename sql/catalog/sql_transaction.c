/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_transaction.c -- maps SQLite's transaction to one kiln transaction.
 *
 * SQLite calls the methods below once for each table that has been written to, so every method
 * tolerates being repeated.  It calls none of them for a transaction that only reads.  Therefore
 * the first read inside BEGIN *joins* the transaction, by a write to kiln_schema that does nothing.
 *
 * SQLite's savepoint n is *level* n + 1, and level 0 is the start of the transaction.  A kiln
 * savepoint flushes buffered records, so it is set only when a write follows.  It then *covers* all
 * levels that have been opened since the previous write.
 */
#include "sql/sql_write_internal.h"

static kiln_sql *
session_of(sqlite3_vtab *vtab)
{
    return ((struct sql_vtab *)vtab)->sql;
}

/* What holds between the calls of SQLite. */
static void
state_assert(const kiln_sql *sql)
{
    const bool may_write = sql_may_write(sql);

    SQL_ASSERT(sql->txn != NULL || sql->txn_state == SQL_TXN_FREE ||
               sql->txn_state == SQL_TXN_EXTERNAL);
    SQL_ASSERT(sql->owns_sqlite || !sql_has_own_writer(sql));
    SQL_ASSERT(may_write || (sql->mark_count == 0 && !sql->guarded));
    SQL_ASSERT(sql_is_joined(sql) || sql->mark_count == 0);
}

static void
txn_set(kiln_sql *sql, kiln_txn *txn, enum sql_txn_state state)
{
    SQL_ASSERT(sql->txn_state != SQL_TXN_EXTERNAL);
    SQL_ASSERT(state == SQL_TXN_FREE || (state == SQL_TXN_WRITER && !sql_has_own_writer(sql)));
    sql->txn = txn;
    sql->txn_state = state;
    sql->read_count = 0;
    sql->epoch++;
}

kiln_status
sql_read(kiln_sql *sql)
{
    kiln_txn *reader;

    if (sql->txn != NULL)
        return KILN_OK;
    const uint32_t kind = (sql->options.flags & KILN_SQL_STALE) != 0 ? KILN_READ_STALE : KILN_READ;
    kiln_status rc = sql_kiln(sql, kiln_txn_begin(sql->db, kind, &reader));
    if (rc == KILN_OK)
        txn_set(sql, reader, SQL_TXN_FREE);
    return rc;
}

void
sql_idle(kiln_sql *sql)
{
    const bool is_unclaimed = sql_has_own_writer(sql) && !sql_is_joined(sql);

    if (sql->txn == NULL || sql->cursor_count > 0)
        return;
    if (sql->txn_state != SQL_TXN_FREE && !is_unclaimed)
        return;
    kiln_txn_abort(sql->txn);
    txn_set(sql, NULL, SQL_TXN_FREE);
}

/* Only a write makes SQLite call xBegin.  It also sets sqlite3_changes to 0. */
kiln_status
sql_join(kiln_sql *sql)
{
    static const char text[] = "DELETE FROM kiln_schema WHERE 0";

    if (sql_is_joined(sql))
        return KILN_OK;
    if (!sql->owns_sqlite || sql->upcalls->writing_begin(sql) != KILN_OK)
        return sql_run(sql, sql->sqlite, text);
    sqlite3_stmt **join = &sql->writing->join;
    int code = *join == NULL ? sqlite3_prepare_v2(sql->sqlite, text, -1, join, NULL) : SQLITE_OK;
    kiln_status rc = sql_sqlite(sql, sql->sqlite, code == SQLITE_OK ? sqlite3_step(*join) : code);
    sqlite3_reset(*join);
    return rc;
}

/*
 * SQLite is kept inside BEGIN during kiln_sql_use.  It then asks for a savepoint exactly for the
 * statements that can fail halfway.
 */
kiln_status
sql_external_begin(kiln_sql *sql)
{
    if (!sql_is_external(sql) || !sqlite3_get_autocommit(sql->sqlite))
        return KILN_OK;
    sql_join_move(sql, SQL_JOIN_APART, SQL_JOIN_BEGUN);
    sql->savepoint_count = 0;
    return sql_run(sql, sql->sqlite, "BEGIN");
}

bool
sql_enforces_references(const kiln_sql *sql)
{
    if (sql->settings.foreign_keys == SQL_REFERENCES_DEFAULT)
        return !sql->settings.sqlite_defaults;
    return sql->settings.foreign_keys == SQL_REFERENCES_ON;
}

/* SQLite's own flag answers the pragma, and applies to temporary and attached tables. */
void
sql_references_choose(kiln_sql *sql, enum sql_references choice)
{
    sql->settings.foreign_keys = choice;
    if (sql->owns_sqlite)
        sqlite3_db_config(sql->sqlite, SQLITE_DBCONFIG_ENABLE_FKEY,
                          (int)sql_enforces_references(sql), NULL);
}

/* The wait for the writer lock, within the statement's time limit. */
static uint32_t
wait_ms(const kiln_sql *sql)
{
    if (!sql->running || sql->deadline_ns == 0)
        return sql->options.wait_ms;
    uint64_t now = sql_now_ns();
    uint64_t left_ms = now < sql->deadline_ns ? (sql->deadline_ns - now) / 1000000 : 0;
    return left_ms < sql->options.wait_ms ? (uint32_t)left_ms : sql->options.wait_ms;
}

kiln_status
sql_read_note(kiln_sql *sql, kiln_container container)
{
    if (sql->txn_state != SQL_TXN_PINNED)
        return KILN_OK;
    for (uint32_t i = 0; i < sql->read_count; i++)
        if (sql->reads[i] == container)
            return KILN_OK;
    kiln_status rc =
        sql_grow(sql, &sql->reads, sizeof(*sql->reads), sql->read_count, &sql->read_capacity);
    if (rc == KILN_OK)
        sql->reads[sql->read_count++] = container;
    return rc;
}

/* Can the writer continue the pinned reader?  Expiry conflicts only in a table that was read. */
static kiln_status
reads_check(const kiln_sql *sql, kiln_txn *writer)
{
    const uint64_t reader_id = kiln_txn_id(sql->txn);
    kiln_status rc = kiln_txn_continues(writer, reader_id);

    SQL_ASSERT(sql->txn_state == SQL_TXN_PINNED);
    if (rc != KILN_CONFLICT)
        return rc;
    rc = kiln_txn_follows_expiry(writer, reader_id);
    for (uint32_t i = 0; i < sql->read_count && rc == KILN_OK; i++) {
        uint64_t seen, left;

        if (sql->reads[i] == 0 || kiln_container_count(sql->txn, sql->reads[i], &seen) != KILN_OK ||
            kiln_container_count(writer, sql->reads[i], &left) != KILN_OK || seen != left)
            rc = KILN_CONFLICT;
    }
    return rc;
}

kiln_status
sql_writer_begin(kiln_sql *sql)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_txn *writer;

    if (!sql->owns_sqlite)
        return sql_fail(sql, KILN_READONLY, SQL_ONLY_READS);
    if ((sql->options.flags & KILN_SQL_READONLY) != 0)
        return sql_fail(sql, KILN_READONLY, "cannot write: the session is read-only");
    if (sql_may_write(sql))
        return KILN_OK;
    options.kind = KILN_WRITE;
    options.durability = sql->options.durability;
    if (sql->settings.syncing == SQL_SYNCS_FULLY)
        options.durability = KILN_FULL;
    else if (sql->settings.syncing == SQL_SYNCS_RARELY && sql->settings.sqlite_defaults)
        options.durability = KILN_OS;
    options.timeout_ms = wait_ms(sql);
    kiln_status rc = sql_kiln(sql, kiln_txn_begin_with(sql->db, &options, &writer));
    if (rc != KILN_OK)
        return rc;
    if (sql->txn_state == SQL_TXN_PINNED)
        rc = sql_kiln(sql, reads_check(sql, writer));
    if (rc != KILN_OK) {
        kiln_txn_abort(writer);
        if (rc != KILN_CONFLICT)
            return rc;
        return sql_fail(sql, KILN_CONFLICT,
                        "cannot write: another writer has committed since this transaction's "
                        "first read; roll back and repeat it, or use BEGIN IMMEDIATE");
    }
    kiln_txn_abort(sql->txn); /* open cursors continue in the writer */
    txn_set(sql, writer, SQL_TXN_WRITER);
    (void)kiln_txn_confirm_defer(writer, true); /* an upsert meets duplicates, and succeeds */
    sql->rollback_status = KILN_OK;
    return KILN_OK;
}

kiln_status
sql_confirm(kiln_sql *sql, kiln_status status)
{
    if (!sql_may_write(sql))
        return status;
    if (sql_has_own_writer(sql))
        (void)kiln_txn_confirm_defer(sql->txn, false);
    kiln_status rc = kiln_txn_confirm(sql->txn, status);
    if (sql_has_own_writer(sql))
        (void)kiln_txn_confirm_defer(sql->txn, true);
    return rc == status ? rc : sql_kiln(sql, rc);
}

kiln_status
sql_writer_join(kiln_sql *sql)
{
    kiln_status rc;

    SQL_TRY(sql_join(sql));
    SQL_TRY(sql_writer_begin(sql));
    SQL_TRY(sql_sync(sql, NULL));
    rc = sql->upcalls->views_install(sql);
out:
    return rc;
}

/* ---- cursors --------------------------------------------------------------------------------- */

/* SQLITE_SCHEMA makes sqlite3_step compile the statement again and repeat it.  That is not enough
 * for a write with its parts, or for views, which cannot be replaced from here. */
static int
schema_check(sqlite3_vtab *vtab, bool depends)
{
    kiln_sql *sql = session_of(vtab);
    bool changed = false;
    int code = sql_report(vtab, sql_sync(sql, &changed));

    if (code != SQLITE_OK || !depends)
        return code;
    if (!sql->owns_sqlite && sql->depth == 0 && sql->upcalls->views_differ(sql))
        return sql_report(
            vtab, sql_fail(sql, KILN_STATE, "the stored views have changed; call kiln_refresh()"));
    if (changed && sql->owns_sqlite &&
        (sql_has_seen(sql, SQL_SEEN_VIEW) || sql->upcalls->is_writing(sql))) {
        sql->recompiles = true;
        return sql_report(vtab, sql_fail(sql, KILN_STATE, "the schema has changed"));
    }
    return changed ? SQLITE_SCHEMA : SQLITE_OK;
}

int
sql_cursor_begin(sqlite3_vtab *vtab)
{
    kiln_sql *sql = session_of(vtab);
    const struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    bool inside = !sql_is_external(sql) && !sqlite3_get_autocommit(sql->sqlite);

    if (sql_has_seen(sql, SQL_SEEN_ENCRYPTION) && sql->cursor_count == 0 &&
        sql_temp_store_check(sql) != KILN_OK)
        return sql_report(vtab, sql->status);
    /* The join fails on a read-only connection, where each statement then has its own snapshot. */
    if (inside && !sql_is_joined(sql))
        (void)sql_join(sql);
    int code = sql_report(vtab, sql_read(sql));
    if (code == SQLITE_OK && sql->cursor_count == 0)
        code = schema_check(vtab, table != NULL);
    if (code == SQLITE_OK && sql->cursor_count == 0 && sql->upcalls->far_times_notice(sql))
        code = SQLITE_SCHEMA;
    if (code != SQLITE_OK) {
        sql_idle(sql);
        return code;
    }
    if (!sql->owns_sqlite && sql->cursor_count == 0) /* a run begins */
        sql->tags = (struct sql_tags){0};
    if (inside && sql_is_joined(sql))
        sql_pin(sql, true);
    if (table != NULL && sql_read_note(sql, table->container) != KILN_OK)
        return sql_report(vtab, sql->status);
    sql->cursor_count++;
    return SQLITE_OK;
}

void
sql_cursor_end(kiln_sql *sql)
{
    SQL_ASSERT(sql->cursor_count > 0);
    if (--sql->cursor_count > 0)
        return;
    sql->statement_epoch++;
    if (sql->joins != NULL)
        sql->upcalls->joins_free(sql);
    sql_idle(sql);
    state_assert(sql);
}

/* ---- savepoints ------------------------------------------------------------------------------ */

kiln_status
sql_before_write(kiln_sql *sql)
{
    kiln_status rc = KILN_OK;

    if (!sql_may_write(sql))
        return sql_fail(sql, KILN_STATE, "the transaction has already ended");
    SQL_REQUIRE(sql, sql->owns_sqlite); /* invariant 15 */
    if (sql->txn_state == SQL_TXN_WRITER)
        sql->txn_state = SQL_TXN_CHANGED;
    /* The failure of a nested or guarded statement is undone with the row or statement around
     * it. */
    if (sql->levels_covered >= sql->level_count || sql->depth > 0 || sql->guarded)
        return KILN_OK;
    SQL_TRY(sql_sequence_save(sql));
    SQL_TRY(sql_grow(sql, &sql->marks, sizeof(*sql->marks), sql->mark_count, &sql->mark_capacity));
    SQL_KILN(sql, kiln_savepoint(sql->txn));
    sql->marks[sql->mark_count++] = sql->levels_covered;
    sql->levels_covered = sql->level_count;
out:
    return rc;
}

kiln_status
sql_guard_begin(kiln_sql *sql)
{
    kiln_status rc = sql_sequence_save(sql);

    SQL_REQUIRE(sql, !sql->guarded);
    if (rc == KILN_OK)
        rc = sql_kiln(sql, kiln_savepoint(sql->txn));
    sql->guarded = rc == KILN_OK;
    return rc;
}

static void
savepoint_rollback(kiln_sql *sql)
{
    (void)kiln_savepoint_rollback(sql->txn);
    sql_sequence_forget(sql);
    sql->epoch++;
}

/* A rollback of the whole transaction may have ended it already. */
void
sql_guard_end(kiln_sql *sql, bool keeps)
{
    if (sql->guarded && keeps)
        (void)kiln_savepoint_release(sql->txn);
    else if (sql->guarded)
        savepoint_rollback(sql);
    sql->guarded = false;
}

/* Releasing a savepoint and rolling back to one need no resources, and cannot fail here. */
static void
levels_release(kiln_sql *sql, uint32_t level)
{
    for (; sql->mark_count > 0 && sql->marks[sql->mark_count - 1] >= level; sql->mark_count--)
        (void)kiln_savepoint_release(sql->txn);
    if (sql->levels_covered > level)
        sql->levels_covered = level;
    if (sql->level_count > level)
        sql->level_count = level;
}

static void
levels_rollback(kiln_sql *sql, uint32_t level)
{
    while (sql->mark_count > 0 && sql->levels_covered > level) {
        SQL_ASSERT(!sql->guarded);
        savepoint_rollback(sql);
        sql->levels_covered = sql->marks[--sql->mark_count];
    }
    sql->level_count = level + 1;
}

int
sql_vtab_savepoint(sqlite3_vtab *vtab, int savepoint)
{
    kiln_sql *sql = session_of(vtab);

    if (sql->level_count < (uint32_t)savepoint + 2)
        sql->level_count = (uint32_t)savepoint + 2;
    return SQLITE_OK;
}

int
sql_vtab_release(sqlite3_vtab *vtab, int savepoint)
{
    levels_release(session_of(vtab), (uint32_t)(savepoint + 1));
    return SQLITE_OK;
}

int
sql_vtab_rollback_to(sqlite3_vtab *vtab, int savepoint)
{
    levels_rollback(session_of(vtab), (uint32_t)(savepoint + 1));
    return SQLITE_OK;
}

/* ---- begin and end --------------------------------------------------------------------------- */

static int
begin(sqlite3_vtab *vtab, bool writes)
{
    kiln_sql *sql = session_of(vtab);

    if (writes) {
        kiln_status rc = sql_writer_begin(sql);
        int code = sql_report(vtab, rc);
        if (rc == KILN_TIMEOUT)
            code = SQLITE_BUSY;
        if (code == SQLITE_OK)
            code = schema_check(vtab, true);
        if (code != SQLITE_OK) {
            if (sql_has_own_writer(sql) &&
                !sql_is_joined(sql)) { /* SQLite will not report a rollback */
                /* A reader compiles the statement again, so the new schema must be published. */
                rc = sql_kiln(sql, kiln_txn_rollback(sql->txn));
                txn_set(sql, NULL, SQL_TXN_FREE);
                sql->recompiles &= rc == KILN_OK;
                code = rc == KILN_OK ? code : sql_report(vtab, rc);
            }
            return code;
        }
    }
    if (!sql_is_joined(sql)) {
        bool autocommit = sqlite3_get_autocommit(sql->sqlite);
        const bool has_no_base = sql->join_state == SQL_JOIN_BEGUN;

        state_assert(sql);
        sql->join_state = SQL_JOIN_JOINED;
        sql->level_count = 1;
        sql->levels_covered = autocommit ? !sql_is_external(sql) : has_no_base;
        if (sql_is_external(sql) &&
            sql_enforces_references(sql)) /* a deferred key may fail at the end */
            sql->levels_covered = 0;
    }
    return SQLITE_OK;
}

int
sql_vtab_begin(sqlite3_vtab *vtab)
{
    return begin(vtab, ((struct sql_vtab *)vtab)->table != NULL);
}

int
sql_vtab_begin_writer(sqlite3_vtab *vtab)
{
    return begin(vtab, true);
}

/* The commit is here, because xCommit cannot fail. */
int
sql_vtab_sync(sqlite3_vtab *vtab)
{
    kiln_sql *sql = session_of(vtab);

    if (sql->doomed) /* the changes are still there, but must not be committed */
        return sql_report(
            vtab, sql_fail(sql, KILN_STATE, "an earlier error has rolled the transaction back"));
    kiln_status rc = sql->upcalls->doubts_settle(sql, true);
    if (rc == KILN_OK)
        rc = sql_sequence_save(sql);
    if (rc != KILN_OK)
        return sql_report(vtab, rc);
    levels_release(sql, 0);
    SQL_ASSERT(sql->mark_count == 0);
    if (!sql_has_own_writer(sql))
        return SQLITE_OK;
    rc = sql_kiln(sql, sql->commit != NULL && sql->txn_state == SQL_TXN_CHANGED
                           ? sql->commit(sql->commit_context, sql->txn)
                           : kiln_txn_commit(sql->txn));
    txn_set(sql, NULL, SQL_TXN_FREE);
    int code = sql_report(vtab, rc);
    return (code & 0xff) == SQLITE_BUSY ? SQLITE_ERROR : code; /* BUSY would invite a retry */
}

static int
transaction_end(kiln_sql *sql, bool keeps_doubts)
{
    sql_pin(sql, false);
    sql->join_state = SQL_JOIN_APART;
    sql->doomed = false;
    sql->level_count = sql->levels_covered = sql->mark_count = 0;
    sql->upcalls->doubts_forget(sql, !keeps_doubts);
    sql_idle(sql);
    state_assert(sql);
    return SQLITE_OK;
}

int
sql_vtab_commit(sqlite3_vtab *vtab)
{
    return transaction_end(session_of(vtab), false);
}

/* SQLite ends its whole transaction if a statement is interrupted, or fails with OR ROLLBACK.  In
 * the program's transaction, the earlier statements stay. */
int
sql_vtab_rollback(sqlite3_vtab *vtab)
{
    kiln_sql *sql = session_of(vtab);
    bool keeps = sql_is_external(sql) && (sql->running || sql->action == SQLITE_ROLLBACK);

    sql_guard_end(sql, false);
    sql_sequence_forget(sql);
    if (sql_is_external(sql)) {
        levels_rollback(sql, keeps);
        levels_release(sql, 0);
    } else if (sql_has_own_writer(sql)) {
        if (!sql->awaits_rollback || sql->status == KILN_CANCELED || sql->status == KILN_TIMEOUT)
            kiln_txn_abort(sql->txn);
        else if ((sql->rollback_status = kiln_txn_rollback(sql->txn)) != KILN_OK)
            sqlite3_snprintf(SQL_MESSAGE_BYTES, sql->rollback_message, "%s",
                             kiln_error_last()->text);
        txn_set(sql, NULL, SQL_TXN_FREE);
    }
    return transaction_end(sql, keeps);
}
