/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_session.c -- the public calls on a session. */
#include "internal/kiln_sql_frontend.h"
#include "sql/api/sql_connection.h"
#include "sql/api/sql_enforcer.h"
#include "sql/api/sql_state.h"
#include "sql/resolve/sql_functions.h"
#include "sql/sql_write_internal.h"

/* Every program that can open a session gets the rules for its records too. */
__attribute__((constructor)) static void
enforcer_offer(void)
{
    kiln_enforcer_offer(&sql_enforcer);
}

kiln_status
kiln_sql_open(kiln_db *db, const kiln_sql_options *options, kiln_sql **sql_out)
{
    sqlite3 *sqlite = NULL;
    kiln_status rc;

    *sql_out = NULL;
    if (sql_sqlite_open(":memory:", kiln_temp_must_encrypt(), &sqlite) != SQLITE_OK)
        SQL_TRY(sql_open_fail(KILN_NOMEM, "out of memory"));
    SQL_TRY(sql_connect(sqlite, true, db, options, sql_out));
    sql_references_choose(*sql_out, SQL_REFERENCES_DEFAULT);
    rc = sql_guard(*sql_out);
    if (rc != KILN_OK)
        (void)sql_open_fail(rc, (*sql_out)->message);
out:
    if (rc != KILN_OK) {
        sqlite3_close(sqlite);
        *sql_out = NULL;
    }
    return rc;
}

kiln_status
kiln_sql_attach(struct sqlite3 *sqlite, kiln_db *db, const kiln_sql_options *options,
                kiln_sql **sql_out)
{
    kiln_sql *sql;
    kiln_status rc = sql_connect(sqlite, false, db, options, &sql);

    if (sql_out != NULL)
        *sql_out = rc == KILN_OK ? sql : NULL;
    return rc;
}

void
kiln_sql_close(kiln_sql *sql)
{
    if (sql == NULL || !sql->owns_sqlite)
        return;
    while (sql->statements != NULL)
        kiln_sql_finalize(sql->statements);
    (void)kiln_sql_use(sql, NULL);
    sql_functions_forget(sql);
    kiln_sql_state_release(sql->state);
    sqlite3_close(sql->sqlite); /* this frees the session */
}

kiln_status
kiln_sql_use(kiln_sql *sql, kiln_txn *txn)
{
    kiln_status rc = KILN_OK;

    sql->status = KILN_OK;
    if (sql_is_external(sql)) {
        if (sql->state != NULL)
            sql_state_leave(sql);
        rc = sql_deferred_check(sql);
        rc = rc == KILN_OK ? rc : sql_confirm(sql, rc);
        sql_doubts_forget(sql, true);
        if (!sqlite3_get_autocommit(sql->sqlite) && rc == KILN_OK)
            rc = sql_run(sql, sql->sqlite, "COMMIT");
        else if (!sqlite3_get_autocommit(sql->sqlite))
            (void)sqlite3_exec(sql->sqlite, "ROLLBACK", NULL, NULL, NULL);
        if (!sqlite3_get_autocommit(sql->sqlite))
            return rc;
        sql->txn_state = SQL_TXN_FREE;
        sql_join_move(sql, SQL_JOIN_BEGUN, SQL_JOIN_APART);
        sql->txn = NULL;
        SQL_TRY(rc); /* a deferred foreign key has failed, and the statements are undone */
    } else if (txn != NULL && (sql_is_joined(sql) || !sqlite3_get_autocommit(sql->sqlite))) {
        SQL_TRY(sql_fail(sql, KILN_STATE, "the session has a transaction of its own"));
    }
    sql->epoch++;
    if (txn == NULL)
        goto out;
    kiln_txn_abort(sql->txn); /* the reader of an open statement */
    sql->txn = txn;
    sql->txn_state = SQL_TXN_EXTERNAL;
    SQL_TRY(sql_refresh(sql));
    rc = sql_external_begin(sql);
out:
    return rc;
}

const char *
kiln_sql_error(const kiln_sql *sql)
{
    return sql != NULL ? sql->message : sql_open_message();
}

int
kiln_sql_error_code(const kiln_sql *sql)
{
    if (sql->code != 0)
        return sql->code;
    switch (sql->status) {
    case KILN_NOMEM: return SQLITE_NOMEM;
    case KILN_NOSPACE: return SQLITE_FULL;
    case KILN_IO: return SQLITE_IOERR;
    case KILN_CORRUPT: return SQLITE_CORRUPT;
    case KILN_CANCELED: return SQLITE_INTERRUPT;
    case KILN_TIMEOUT: return SQLITE_BUSY;
    default: return sql_code(sql->status);
    }
}

struct sqlite3 *
kiln_sql_sqlite(kiln_sql *sql)
{
    atomic_store(&sql->functions.may_change, true);
    return sql->sqlite;
}

bool
kiln_sql_in_transaction(const kiln_sql *sql)
{
    return !sql_is_external(sql) && !sqlite3_get_autocommit(sql->sqlite);
}

int64_t
kiln_sql_last_id(const kiln_sql *sql)
{
    return sqlite3_last_insert_rowid(sql->sqlite);
}

int64_t
kiln_sql_total_changes(const kiln_sql *sql)
{
    return sql->total_changes;
}

kiln_status
kiln_sql_config(kiln_sql *sql, int option, int value, int *value_out)
{
    kiln_status rc;

    *value_out = 0;
    if (option == SQLITE_DBCONFIG_ENABLE_FKEY && value >= 0) {
        if (kiln_sql_in_transaction(sql) && value == 0)
            SQL_TRY(sql_deferred_check(sql));
        sql_references_choose(sql, value ? SQL_REFERENCES_ON : SQL_REFERENCES_OFF);
    }
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_db_config(sql->sqlite, option, value, value_out));
out:
    return rc;
}

void
kiln_sql_interrupt(kiln_sql *sql)
{
    atomic_store_explicit(&sql->interrupted, true, memory_order_relaxed);
}

void
kiln_sql_time_limit(kiln_sql *sql, uint32_t time_ms_max)
{
    sql->options.time_ms_max = time_ms_max;
}

bool
kiln_sql_complete(const char *text)
{
    return sqlite3_complete(text) == 1;
}

kiln_status
kiln_sql_exec(kiln_sql *sql, const char *text)
{
    size_t size = strlen(text), used = 0;
    kiln_status rc = KILN_OK;

    for (; size > 0 && rc == KILN_OK; text += used, size -= used) {
        kiln_sql_statement *statement;
        rc = kiln_sql_prepare(sql, text, size, &used, &statement);
        if (statement == NULL)
            break;
        while (rc == KILN_OK)
            rc = kiln_sql_step(statement, NULL);
        rc = rc == KILN_NOTFOUND ? KILN_OK : rc;
        kiln_sql_finalize(statement);
    }
    return rc;
}
