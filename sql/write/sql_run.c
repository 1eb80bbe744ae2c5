/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_run.c -- runs a compiled INSERT, UPDATE or DELETE to its end. */
#include "sql/sql_write_internal.h"

bool
sql_is_writing(const kiln_sql *sql)
{
    return sql->writing != NULL && sql->writing->running != NULL;
}

kiln_status
sql_write_bind(const struct sql_write *write, sqlite3_stmt *part)
{
    uint32_t count = part != NULL ? (uint32_t)sqlite3_bind_parameter_count(part) : 0;
    int code = SQLITE_OK;

    for (uint32_t i = 0; i < count && i < write->parameter_count && code == SQLITE_OK; i++)
        code = sql_bind(part, (int)i + 1, &write->arguments[i], SQLITE_STATIC);
    return sql_sqlite(write->sql, write->sql->sqlite, code);
}

kiln_status
sql_write_limit_check(const struct sql_write *write)
{
    kiln_sql *sql = write->sql;
    uint64_t limit = sql->options.result_bytes_max != 0 ? sql->options.result_bytes_max
                                                        : sql->options.memory_bytes_max;

    if (limit == 0 || write->rows.bytes <= limit)
        return KILN_OK;
    return sql_fail(sql, KILN_TOOBIG, "the result exceeds the limit of %llu bytes; use LIMIT",
                    (unsigned long long)limit);
}

kiln_status
sql_write_return(struct sql_write *write, sqlite3_stmt *statement)
{
    kiln_sql *sql = write->sql;
    kiln_status rc;

    for (int i = 0; i < sqlite3_data_count(statement); i++) {
        kiln_datum value;
        SQL_TRY(sql_datum_of_value(sqlite3_column_value(statement, i), &value)
                    ? sql_rows_add(sql, &write->rows, &value, 1)
                    : sql_no_memory(sql));
    }
    rc = sql_write_limit_check(write);
out:
    return rc;
}

/* A reset would commit the statement's changes, whereas an interrupt undoes them. */
static void
main_abort(struct sql_write *write)
{
    sqlite3_interrupt(write->sql->sqlite);
    (void)sqlite3_step(write->main);
}

static kiln_status
main_run(struct sql_write *write)
{
    kiln_sql *sql = write->sql;
    kiln_status rc;
    int code;

    SQL_TRY(sql_write_bind(write, write->main));
    SQL_TRY(sql_write_bind(write, write->returning));
    while ((code = sql_step(sql, write->main)) == SQLITE_ROW) {
        if (sql->depth == 0 && (rc = sql_write_return(write, write->main)) != KILN_OK) {
            main_abort(write);
            break;
        }
    }
    if (rc == KILN_OK)
        rc = sql_sqlite(sql, sql->sqlite, code);
    sqlite3_reset(write->main);
out:
    return rc;
}

static kiln_status
run_end(struct sql_write *write, kiln_status rc)
{
    kiln_sql *sql = write->sql;
    struct sql_writing *writing = sql->writing;

    if (write->returning != NULL)
        sqlite3_reset(write->returning);
    sql_assignment_end(&write->again);
    for (uint32_t i = 0; i < write->upsert_count; i++)
        sql_assignment_end(&write->upserts[i]);
    if (write->joins)
        sql_buckets_free(&write->updated);
    if (writing->moves.key_count != 0 && write->outer == NULL)
        sql_buckets_free(&writing->moves);
    if (rc == KILN_OK && writing->halt_status != KILN_OK)
        rc = sql_violation(sql, writing->halt_code, SQLITE_FAIL, "%s", writing->halt_message);
    writing->halt_status = KILN_OK;
    return rc;
}

static kiln_status
run(struct sql_write *write, int mode, bool is_direct)
{
    kiln_sql *sql = write->sql;
    struct sql_writing *writing = sql->writing;
    kiln_status rc;

    SQL_REQUIRE(sql, write->generation == sql->generation);
    write->mode = write->verb == SQL_DELETE ? 0 : mode != 0 ? mode : write->conflict;
    write->row_writes = writing->row_writes;
    write->changes = 0;
    write->has_sequence = false;
    sql_rows_clear(&write->rows);
    write->outer = writing->running;
    writing->running = write;
    const bool is_outermost = sql->copies.copier == SQL_COPIER_NONE;

    if (is_outermost)
        sql->copies.copier = SQL_COPIER_WRITE;
    if (!is_direct || !sql_direct_write_run(write, &rc)) {
        sql->stepped = is_direct ? write->main : sql->stepped;
        rc = main_run(write);
    }
    rc = run_end(write, rc);
    writing->running = write->outer;
    if (is_outermost)
        sql_copies_free(&sql->copies);
    if (write->table == NULL && write->writes)
        write->changes = (uint64_t)sqlite3_changes64(sql->sqlite);
    if (write->writes && !sql->recompiles) {
        sql->changes = rc == KILN_OK || sql->action == SQLITE_FAIL ? (int64_t)write->changes : 0;
        sql->total_changes += sql->changes;
    }
    return rc;
}

kiln_status
sql_write_run(struct sql_write *write, int mode)
{
    return run(write, mode, false);
}

/* Takes the writer lock, as xBegin would. */
static kiln_status
writer_join(const struct sql_write *write)
{
    kiln_sql *sql = write->sql;
    kiln_status rc = sql_writer_join(sql);

    sql->recompiles = rc == KILN_OK && write->generation != sql->generation;
    return sql->recompiles ? sql_fail(sql, KILN_STATE, "the schema has changed") : rc;
}

/* Inside BEGIN, SQLite's savepoint for a statement has ended before its foreign keys are checked.
 * One guard for the statement is also cheaper than one for each row that fires a trigger. */
static kiln_status
statement_guard(struct sql_write *write)
{
    kiln_sql *sql = write->sql;
    bool references = sql_enforces_references(sql), needed = write->to_view;
    kiln_status rc = KILN_OK;

    if (write->single || sqlite3_get_autocommit(sql->sqlite) || sql->guarded)
        return KILN_OK;
    if (write->table != NULL)
        needed = write->table->rules->triggers != NULL || write->returning_reads;
    if (!needed && (write->table == NULL || !references))
        return KILN_OK;
    SQL_TRY(writer_join(write));
    if (!needed)
        SQL_TRY(sql_references_involve(write, &needed));
    if (needed) {
        SQL_TRY(sql_before_write(sql));
        rc = sql_guard_begin(sql);
    }
out:
    return rc;
}

kiln_status
sql_write_execute(struct sql_write *write)
{
    kiln_sql *sql = write->sql;
    bool nested = sql->guarded || sql->depth > 0;     /* in a function of the program */
    bool is_direct = sql_direct_write_applies(write); /* then one row guards itself */
    kiln_status rc = KILN_OK;

    if (!nested)
        sql_temp_triggers_forget(sql);
    if (!is_direct)
        rc = statement_guard(write);
    else if (!sql_is_joined(sql) || !sql_may_write(sql))
        rc = writer_join(write);
    sql->stepped = is_direct ? NULL : write->main;
    if (rc == KILN_OK)
        rc = run(write, 0, is_direct);
    if (nested)
        return rc;
    sql->stepped = NULL;
    if ((rc == KILN_OK || sql->action == SQLITE_FAIL) && sql->guarded) {
        kiln_status settled = sql_doubts_settle(sql, false);
        rc = settled != KILN_OK ? settled : rc;
    }
    sql_guard_end(sql, rc == KILN_OK || sql->action == SQLITE_FAIL);
    sql_doubts_forget(sql, false);
    if (rc != KILN_OK && sql->action != SQLITE_FAIL && !sql->recompiles)
        sql->changes = 0;
    if (rc != KILN_OK && sql->action == SQLITE_ROLLBACK && !sqlite3_get_autocommit(sql->sqlite)) {
        sql->running = false; /* nothing may interrupt this */
        (void)sqlite3_exec(sql->sqlite, "ROLLBACK", NULL, NULL, NULL);
    }
    return rc;
}
