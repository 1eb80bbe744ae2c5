/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_enforcer.c -- runs the writes of records that need SQL (internal/kiln_rules.h).
 *
 * Its session is private, and stays inside SQLite's BEGIN.  Each call lends it the transaction.
 * It sets no savepoint that outlasts a call, so the program's own savepoints are not disturbed.
 */
#include "sql/api/sql_enforcer.h"

#include "sql/sql_write_internal.h"

static kiln_status
enforcer_open(kiln_db *db, const kiln_rules_client *client, void **session_out)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    kiln_sql *sql;

    if (client != NULL) {
        options.flags = KILN_SQL_UNTRUSTED;
        options.memory_bytes_max = client->memory_bytes_max;
    }
    const kiln_status rc = kiln_sql_open(db, &options, &sql);

    *session_out = sql;
    if (rc != KILN_OK)
        return rc;
    sql->txn_state = SQL_TXN_EXTERNAL;
    if (client != NULL && client->partition != NULL) {
        sql_partition_use(sql, client->partition);
        sql_references_choose(sql, SQL_REFERENCES_OFF); /* see sql_source_partition_check */
    }
    return KILN_OK;
}

static void
enforcer_close(void *session)
{
    kiln_sql_close(session);
}

static void
enforcer_restart(void *session)
{
    sql_doubts_forget(session, true);
}

static kiln_status
call_begin(kiln_sql *sql, kiln_txn *txn)
{
    kiln_status rc;

    SQL_ASSERT(sql->txn == NULL && sql->depth == 0 && sql->mark_count == 0);
    sql->txn = txn;
    sql->status = KILN_OK;
    SQL_TRY(sql_refresh(sql));
    SQL_TRY(sql_external_begin(sql));
    SQL_TRY(sql_writing_begin(sql));
    SQL_TRY(sql_join(sql));
    sql->levels_covered = sql->level_count;
    sql->running = true;
out:
    return rc;
}

static kiln_status
call_end(kiln_sql *sql, kiln_status rc)
{
    SQL_ASSERT(sql->depth == 0 && sql->mark_count == 0 && !sql->guarded);
    sql_sequence_forget(sql); /* it is stored, or its row has failed */
    sql->running = false;
    sql->options.progress = NULL;
    sql->txn = NULL;
    return rc;
}

/* The session lacks the program's own functions and collations, for example. */
static kiln_status
failure_explain(kiln_sql *sql, kiln_status rc)
{
    char cause[SQL_MESSAGE_BYTES];

    if (rc != KILN_INVALID && rc != KILN_NOTFOUND)
        return rc;
    memcpy(cause, sql->message, sizeof(cause));
    return sql_fail(sql, KILN_CONSTRAINT,
                    "cannot apply the table's rules to a record: %.140s; write the row with SQL",
                    cause);
}

static kiln_status
row_prepare(struct sql_row *row, const kiln_row_write *write, bool **given_out)
{
    kiln_sql *sql = row->sql;
    struct sql_table *table = row->table = sql_table_of_container(sql, write->container);
    kiln_status rc;

    SQL_REQUIRE(sql, table != NULL);
    SQL_TRY(sql_rules_load(table));
    row->rules = table->rules;
    if (table->refusal != NULL)
        return sql_fail(sql, KILN_INVALID, "%s", table->refusal);
    if ((row->given = *given_out = sql_alloc(table->column_count * sizeof(bool))) == NULL)
        return sql_no_memory(sql);
    if (row->verb == SQL_INSERT) {
        row->id = write->id;
        row->claims_id = write->id != 0;
    } else {
        row->old_id = write->id;
        SQL_TRY(sql_record_take(sql, &row->old));
        SQL_KILN(sql, kiln_record_get(sql->txn, table->container, write->id, row->old));
    }
    if (row->verb != SQL_DELETE)
        SQL_TRY(sql_source_names(row, *given_out));
    if (sql->partition != NULL)
        rc = sql_source_partition_check(row);
out:
    return rc;
}

static kiln_status
row_write(kiln_sql *sql, kiln_row_write *write)
{
    static const enum sql_verb verbs[] = {[KILN_ROW_INSERT] = SQL_INSERT,
                                          [KILN_ROW_UPDATE] = SQL_UPDATE,
                                          [KILN_ROW_DELETE] = SQL_DELETE};
    struct sql_row row = {.sql = sql, .verb = verbs[write->verb]};
    kiln_record *source;
    bool *given = NULL;
    kiln_status rc;

    SQL_TRY(sql_record_take(sql, &source));
    if (write->record != NULL)
        SQL_KILN(sql, kiln_record_copy(source, write->record));
    row.source = source;
    SQL_TRY(row_prepare(&row, write, &given));
    SQL_TRY(sql_row_run(&row));
    if (row.verb == SQL_INSERT)
        write->id = row.id;
out:
    sql->writing->records_used = 0;
    sqlite3_free(given);
    return rc;
}

static kiln_status
enforcer_write(void *session, kiln_txn *txn, const kiln_rules_client *client, bool follows,
               kiln_row_write *write)
{
    kiln_sql *sql = session;
    struct sql_clock clock = {0};

    if (!follows)
        sql->epoch++;
    sql->options.progress = client->progress;
    sql->options.progress_context = client->progress_context;
    sql_clock_enter(&clock);
    kiln_status rc = call_begin(sql, txn);

    if (rc == KILN_OK)
        rc = row_write(sql, write);
    sql_clock_leave(&clock);
    return call_end(sql, failure_explain(sql, rc));
}

static kiln_status
enforcer_check(void *session, kiln_txn *txn)
{
    kiln_sql *sql = session;

    if (!sql_doubts_are_deferred(sql))
        return KILN_OK;
    sql->epoch++;
    kiln_status rc = call_begin(sql, txn);

    if (rc == KILN_OK)
        rc = sql_doubts_check(sql, true);
    return call_end(sql, rc);
}

static const char *
enforcer_error(const void *session)
{
    return kiln_sql_error(session);
}

const kiln_enforcer sql_enforcer = {enforcer_open,  enforcer_close, enforcer_restart,
                                    enforcer_write, enforcer_check, enforcer_error};
