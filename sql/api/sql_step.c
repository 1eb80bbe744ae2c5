/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_step.c -- runs a statement. */
#include "internal/kiln_sql_frontend.h"
#include "sql/api/sql_state.h"
#include "sql/api/sql_statement.h"
#include "sql/catalog/sql_named.h"
#include "sql/schema/sql_ddl.h"
#include "sql/sql_pooled.h"

enum { BATCH_ROWS_DEFAULT = 1024, BATCH_BYTES_MAX = 1 << 20, COMPILES_MAX = 50 };

kiln_status
kiln_sql_reset(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    bool running = statement->state == RUNNING;

    if (statement->state == RUNNING_DIRECT)
        sql_direct_end(statement->direct);
    statement->state = READY;
    sql->status = KILN_OK;
    return running ? sql_sqlite(sql, sql->sqlite, sqlite3_reset(statement->compiled)) : KILN_OK;
}

/* After a failure the statement is as it was. */
static kiln_status
statement_recompile(kiln_sql_statement *statement)
{
    kiln_sql_statement before = *statement;

    statement->query = (struct sql_prepared){0};
    statement->direct = NULL;
    kiln_status rc = sql_statement_compile(statement);
    if (rc != KILN_OK && statement->write == before.write) {
        sql_prepared_free(&statement->query);
        *statement = before;
        return rc;
    }
    sql_prepared_free(&before.query);
    sql_direct_free(before.direct);
    return rc;
}

/* Most programs bind numbers for booleans, and do not pay for their conversion. */
static kiln_status
conversions_compile(kiln_sql_statement *statement, const kiln_datum *values)
{
    int64_t number;

    for (uint32_t i = 0; i < statement->parameter_count; i++)
        statement->converts |= values[i].type == KILN_TEXT &&
                               sql_boolean_parse(values[i].data, values[i].size, &number);
    return statement->converts ? statement_recompile(statement) : KILN_OK;
}

kiln_status
kiln_sql_start(kiln_sql_statement *statement, const kiln_datum *values, uint32_t value_count)
{
    kiln_sql *sql = statement->sql;
    struct sql_arena *arena = &statement->parameters;
    kiln_status rc = KILN_OK;

    if (value_count != statement->parameter_count)
        return sql_fail(sql, KILN_INVALID, "the statement has %u parameters, but %u were given",
                        statement->parameter_count, value_count);
    SQL_TRY(kiln_sql_reset(statement));
    statement->bound = false;
    if (statement->may_convert)
        SQL_TRY(conversions_compile(statement, values));
    sql_arena_reset(arena);
    if (value_count > 0 &&
        (statement->arguments = sql_arena_take(arena, value_count * sizeof(*values))) == NULL)
        SQL_TRY(sql_no_memory(sql));
    for (uint32_t i = 0; i < value_count; i++) {
        kiln_datum value = values[i];
        if (value.type > KILN_DATETIME)
            SQL_TRY(sql_fail(sql, KILN_INVALID, "parameter %u has the invalid type %u", i + 1,
                             value.type));
        if (!sql_arena_keep(arena, &value))
            SQL_TRY(sql_no_memory(sql));
        statement->arguments[i] = value;
        if (statement->write != NULL || statement->kind == DDL ||
            (statement->direct != NULL && sql_size_is_allowed(sql, value.size)))
            continue;
        int code = sql_bind(statement->compiled, (int)i + 1, &value, SQLITE_STATIC);
        if (code != SQLITE_OK)
            SQL_TRY(sql_sqlite(sql, sql->sqlite, code));
    }
    statement->bound = true;
out:
    return rc;
}

/* For a run that was expected to be direct, or whose statement is new. */
static kiln_status
arguments_bind(const kiln_sql_statement *statement)
{
    int code = SQLITE_OK;

    for (uint32_t i = 0; i < statement->parameter_count && code == SQLITE_OK; i++)
        code = sql_bind(statement->compiled, (int)i + 1, &statement->arguments[i], SQLITE_STATIC);
    return sql_sqlite(statement->sql, statement->sql->sqlite, code);
}

static bool
is_outdated(const kiln_sql_statement *statement)
{
    const kiln_sql *sql = statement->sql;

    if (statement->query.is_flat && sql_has_native_names(sql))
        return true; /* a temporary table may hide one of its views now */
    return statement->generation != sql->generation || statement->outgrowths != sql->outgrowths;
}

/* SQLite would compile the corrected text again, but the corrections depend on the schema and on
 * the sizes of the tables too. */
static kiln_status
query_renew(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    kiln_status rc;

    SQL_TRY(sql_refresh(sql));
    sql->cursor_count++; /* the run reads the snapshot that it is compiled on */
    rc = statement_recompile(statement);
    if (rc == KILN_OK && statement->may_convert)
        rc = conversions_compile(statement, statement->arguments);
    sql->cursor_count--;
    kiln_status bound = arguments_bind(statement);
    rc = rc == KILN_OK ? bound : rc;
out:
    return rc;
}

/* Must the statement be checked against the schema before any method of a table is called? */
static bool
needs_schema_check(const kiln_sql *sql, const kiln_sql_statement *statement)
{
    if (sql_is_external(sql) || sql->join_state == SQL_JOIN_DEFINED)
        return true; /* a definition may have been rolled back */
    if (sql_has_seen(sql, SQL_SEEN_VIEW) || statement->query.is_corrected)
        return true;
    return sql_has_seen(sql, SQL_SEEN_TEMP) &&
           !sql->stamp_known; /* a temporary table may now hide a name */
}

static kiln_status
run_begin(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    uint64_t time_ns = (uint64_t)sql->options.time_ms_max * 1000000;
    kiln_status rc = KILN_OK;

    if (!statement->bound)
        return sql_fail(sql, KILN_INVALID, "the statement has %u parameters, but none were given",
                        statement->parameter_count);
    if (sql_is_external(sql) && statement->kind > SETTING)
        return sql_fail(sql, KILN_STATE,
                        "the program's own transaction is in use; BEGIN, COMMIT "
                        "and ROLLBACK are not available, but SAVEPOINT is");
    if ((sql->options.flags & KILN_SQL_READONLY) != 0 && statement->kind == BEGIN_IMMEDIATE)
        return sql_writer_begin(sql);
    if (sql->state != NULL)
        SQL_TRY(sql_state_apply(sql));
    if (sql->doomed && !sqlite3_get_autocommit(sql->sqlite))
        SQL_TRY(sql_run(sql, sql->sqlite, "ROLLBACK"));
    sql->doomed = false;
    atomic_store_explicit(&sql->interrupted, false, memory_order_relaxed);
    statement->deadline_ns = time_ns != 0 ? sql_now_ns() + time_ns : 0;
    statement->result_bytes = statement->changes = 0;
    statement->shapes = KILN_SHAPES_NONE;
    statement->tags = (struct sql_tags){0};
    if (sql_is_external(sql)) { /* the program may have changed anything */
        sql->epoch += (sql->options.flags & SQL_SOLE_WRITER) == 0;
        SQL_TRY(sql_external_begin(sql));
    }
    if (sql->has_partial_tables && (statement->kind == PLAIN || statement->kind == DDL))
        SQL_TRY(sql_named_expect(sql, statement->text));
    if (statement->kind == PLAIN && needs_schema_check(sql, statement)) {
        SQL_TRY(sql_read(sql));
        SQL_TRY(sql_sync(sql, NULL));
        SQL_TRY(sql_views_install(sql));
    }
    if (sql->has_outgrown_plans && sql->cursor_count == 0 && sql->depth == 0) {
        sql_statements_expire(sql);
        sql->outgrowths++;
    }
    if (statement->is_query && is_outdated(statement))
        SQL_TRY(query_renew(statement));
    bool commits = statement->head.verb == HEAD_COMMIT;
    if (statement->names_savepoint)
        SQL_TRY(sql_savepoint_prepare(statement, &commits));
    if (commits)
        rc = sql_deferred_check(sql); /* as in SQLite, a failure leaves the transaction open */
out:
    return rc;
}

static int
ddl_interrupted(void *sql)
{
    return sql_poll(sql, 0, 0) != KILN_OK;
}

/* Building an index polls the thread's interrupt callback, which a trusted caller may own. */
static kiln_status
ddl_step(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    bool untrusted = (sql->options.flags & KILN_SQL_UNTRUSTED) != 0 && sql->remote == NULL;

    if (untrusted)
        kiln_interrupt_set(ddl_interrupted, sql);
    kiln_status rc =
        sql_head_defines(&statement->head)
            ? sql_ddl(sql, statement->text, statement->arguments, statement->parameter_count)
            : sql_reindex_or_analyze(sql, &statement->head);
    if (untrusted)
        kiln_interrupt_set(NULL, NULL);
    if (rc == KILN_CANCELED && sql_poll(sql, 0, 0) == KILN_TIMEOUT)
        rc = KILN_TIMEOUT;
    return rc;
}

/* SQLite has run the BEGIN. */
static kiln_status
begin_finish(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    kiln_status rc = KILN_OK;

    sql_join_move(sql, SQL_JOIN_APART, SQL_JOIN_BEGUN);
    sql->savepoint_count = 0;
    if (statement->kind == BEGIN_IMMEDIATE) {
        SQL_TRY(sql_join(sql));
        rc = sql_writer_begin(sql);
        /* Without write permission it acts as BEGIN, as in SQLite.  Frameworks use it for reads. */
        if (rc == KILN_READONLY && kiln_error_last()->os_errno != 0)
            rc = sql->status = KILN_OK;
        else if (rc == KILN_OK)
            rc = sql_sync(sql, NULL);
    }
out:
    if (rc != KILN_OK)
        (void)sqlite3_exec(sql->sqlite, "ROLLBACK", NULL, NULL, NULL);
    return rc;
}

static kiln_status
run_end(kiln_sql_statement *statement, int code, bool was_joined)
{
    kiln_sql *sql = statement->sql;
    kiln_status rc = code == SQLITE_DONE ? KILN_OK : sql_sqlite(sql, sql->sqlite, code);

    sqlite3_reset(statement->compiled);
    /* After a RELEASE whose commit has failed, SQLite stays inside an empty transaction. */
    if (rc != KILN_OK && statement->names_savepoint && was_joined && !sql_is_joined(sql))
        (void)sqlite3_exec(sql->sqlite, "ROLLBACK", NULL, NULL, NULL);
    if (rc == KILN_OK && statement->names_savepoint)
        sql_savepoint_note(statement);
    if (rc == KILN_OK && (statement->kind == BEGIN || statement->kind == BEGIN_IMMEDIATE))
        rc = begin_finish(statement);
    if (rc == KILN_INVALID) /* it may have been compiled again */
        sql_suggest(sql, statement->text);
    return rc;
}

static kiln_status
write_run(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    kiln_status rc = KILN_OK;

    sql->recompiles = true;
    for (int i = 0; i < COMPILES_MAX && sql->recompiles; i++) {
        sql->recompiles = false;
        if (statement->write->generation != sql->generation) {
            sql->stepped = NULL;
            SQL_TRY(sql_statement_compile(statement));
        }
        statement->write->arguments = statement->arguments;
        rc = sql_write_execute(statement->write);
    }
    statement->changes = rc == KILN_OK ? statement->write->changes : 0;
    statement->returned = 0;
    if (rc == KILN_INVALID)
        sql_suggest(sql, statement->text);
out:
    return rc;
}

static bool
returned_next(kiln_sql_statement *statement)
{
    SQL_ASSERT(statement->write != NULL);
    statement->state = RETURNING;
    statement->returned += kiln_sql_column_count(statement);
    return statement->returned > 0 && statement->returned <= statement->write->rows.count;
}

/* The first step may find that the views have changed. */
static int
compiled_step(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;

    for (int i = 1;; i++) {
        sql->recompiles = false;
        int code = sql_step(sql, statement->compiled);
        if (!sql->recompiles || i == COMPILES_MAX || sql_refresh(sql) != KILN_OK)
            return code;
        sqlite3_reset(statement->compiled);
        sql->reported = false;
    }
}

static kiln_status
direct_step(kiln_sql_statement *statement)
{
    kiln_status rc = sql_direct_next(statement->direct);

    statement->sql->running = false;
    if (rc != KILN_OK) {
        sql_direct_end(statement->direct);
        statement->state = FINISHED;
    }
    return rc;
}

/* SQLite's first step has compiled the statement again if its table was replaced. */
static void
direct_renew(kiln_sql_statement *statement)
{
    if (statement->direct == NULL || !sql_direct_is_stale(statement->direct))
        return;
    sql_direct_free(statement->direct);
    statement->direct = sql_statement_direct_new(statement);
}

static kiln_status
row_step(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    bool first = statement->state == READY, joined = sql_is_joined(sql);
    int code = SQLITE_DONE;
    kiln_status rc = KILN_OK;

    if (statement->state == RETURNING && returned_next(statement))
        return KILN_OK;
    sql->status = KILN_OK;
    if (statement->state == RETURNING)
        goto out;
    if (first) {
        SQL_TRY(run_begin(statement));
        bool direct =
            statement->direct != NULL && sql_direct_begin(statement->direct, statement->arguments);
        if (!direct && statement->direct != NULL)
            SQL_TRY(arguments_bind(statement));
        statement->state = direct ? RUNNING_DIRECT : RUNNING;
        if (!direct) /* its first step may compile it again */
            sql->naming = statement->text;
        sql->status = KILN_OK;
    }
    sql->deadline_ns = statement->deadline_ns;
    sql->running = true;
    sql->stepped = statement->compiled;
    if (statement->state == RUNNING_DIRECT)
        return direct_step(statement);
    if (statement->kind == DDL) {
        rc = ddl_step(statement);
    } else if (statement->kind == SETTING) {
        rc = sql_pragma_set(sql, &statement->head);
    } else if (statement->write != NULL) {
        rc = write_run(statement);
        code = rc == KILN_OK && returned_next(statement) ? SQLITE_ROW : SQLITE_DONE;
    } else if ((code = compiled_step(statement)) != SQLITE_ROW) {
        rc = run_end(statement, code, joined);
    }
    sql->running = false;
    if (first) {
        sql->naming = NULL;
        sql_idle(sql);
    }
    if (first && rc == KILN_OK)
        direct_renew(statement);
    if (first && rc == KILN_OK && statement->changes_state)
        rc = sql_state_note(sql, &statement->head);
    if (code == SQLITE_ROW && rc == KILN_OK)
        return KILN_OK;
out:
    statement->state = FINISHED;
    if (rc != KILN_OK)
        sql_idle(sql);
    if (sqlite3_get_autocommit(sql->sqlite))
        sql_join_move(sql, SQL_JOIN_BEGUN, SQL_JOIN_APART);
    if (rc == KILN_NOTFOUND) /* something that the statement needs has been dropped */
        return KILN_INVALID;
    return rc == KILN_OK ? KILN_NOTFOUND : rc;
}

/* Only a write has nested statements, which need its clock.  It may also end the transaction, or
 * handle errors of the program's. */
static kiln_status
change_step(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    struct sql_clock clock = {.time = sql->pinned_time};
    const bool awaited = sql->awaits_rollback;
    const bool defers = sql_is_external(sql) && !kiln_txn_confirm_defer(sql->txn, true);

    sql->awaits_rollback = true;
    sql->rollback_status = KILN_OK;
    sql_clock_enter(&clock);
    kiln_status rc = row_step(statement);
    sql_clock_leave(&clock);
    sql->awaits_rollback = awaited;
    if (defers)
        (void)kiln_txn_confirm_defer(sql->txn, false);
    if (sql->rollback_status != KILN_OK &&
        (statement->kind == END || (rc != KILN_OK && rc != KILN_NOTFOUND)))
        return sql_fail(sql, sql->rollback_status, "%s", sql->rollback_message);
    return rc;
}

/* KILN_OK: there is a row. */
static kiln_status
row_next(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;

    if (statement->state == FINISHED)
        return KILN_NOTFOUND;
    const uint8_t outer_shapes = sql->shapes; /* a callback may step another statement */
    const struct sql_tags outer_tags = sql->tags;

    sql->shapes = KILN_SHAPES_NONE;
    sql->tags = statement->tags;
    kiln_status rc = statement->write == NULL && statement->kind == PLAIN && sql->pinned_time == 0
                         ? row_step(statement)
                         : change_step(statement);
    statement->shapes |= sql->shapes;
    sql->shapes = outer_shapes;
    statement->tags = sql->tags;
    sql->tags = outer_tags;
    return rc == KILN_OK || rc == KILN_NOTFOUND ? rc : sql_confirm(sql, rc);
}

static void
run_abort(kiln_sql_statement *statement)
{
    if (statement->state == RUNNING_DIRECT)
        sql_direct_end(statement->direct);
    sqlite3_reset(statement->compiled);
    statement->state = FINISHED;
}

/* Appends the current row to statement->values, after `count` values. */
static kiln_status
row_read(kiln_sql_statement *statement, uint32_t count, uint32_t width, bool keep)
{
    kiln_sql *sql = statement->sql;
    uint64_t bytes_max = sql->options.result_bytes_max;
    bool direct = statement->state == RUNNING_DIRECT;
    kiln_status rc;

    SQL_TRY(sql_grow(sql, (void *)&statement->values, sizeof(kiln_datum), count + width,
                     &statement->value_capacity));
    if (statement->state == RETURNING) { /* the write has checked the limit */
        memcpy(statement->values + count,
               statement->write->rows.values + statement->returned - width,
               width * sizeof(kiln_datum));
        return KILN_OK;
    }
    if (direct)
        SQL_TRY(sql_direct_read(statement->direct, keep ? &statement->batch : NULL,
                                statement->keeps_instants, statement->values + count));
    for (uint32_t i = 0; i < width; i++) {
        kiln_datum *value = &statement->values[count + i];
        if (!direct &&
            (!sql_datum_of_value(sqlite3_column_value(statement->compiled, (int)i), value) ||
             (keep && !sql_arena_keep(&statement->batch, value))))
            SQL_TRY(sql_no_memory(sql));
        statement->result_bytes += sizeof(*value) + value->size;
    }
    if (bytes_max != 0 && statement->result_bytes > bytes_max)
        rc = sql_fail(sql, KILN_TOOBIG, "the result exceeds the limit of %llu bytes; use LIMIT",
                      (unsigned long long)bytes_max);
out:
    if (rc != KILN_OK)
        run_abort(statement);
    return rc;
}

kiln_status
kiln_sql_step(kiln_sql_statement *statement, const kiln_datum **row_out)
{
    kiln_status rc = row_next(statement);

    if (row_out == NULL)
        return rc;
    if (rc == KILN_OK)
        rc = row_read(statement, 0, kiln_sql_column_count(statement), false);
    *row_out = rc == KILN_OK ? statement->values : NULL;
    return rc;
}

kiln_status
kiln_sql_next(kiln_sql_statement *statement, uint32_t row_max, kiln_rows *rows_out)
{
    uint32_t count = 0, width = 0;
    uint64_t bytes_first = 0;
    kiln_status rc;

    *rows_out = (kiln_rows){0};
    row_max = row_max != 0 ? row_max : BATCH_ROWS_DEFAULT;
    sql_arena_reset(&statement->batch);
    do {
        rc = row_next(statement);
        if (rc == KILN_NOTFOUND && count > 0)
            break;
        SQL_TRY(rc);
        if (count == 0) {
            width = kiln_sql_column_count(statement);
            bytes_first = statement->result_bytes;
        }
        SQL_TRY(row_read(statement, count * width, width, true));
    } while (++count < row_max && statement->result_bytes - bytes_first <= BATCH_BYTES_MAX);
    *rows_out = (kiln_rows){.values = statement->values, .count = count, .last = rc != KILN_OK};
    rc = KILN_OK;
out:
    return rc;
}
