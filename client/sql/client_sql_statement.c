/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_statement.c -- compiles and runs one statement in the client's SQLite. */
#include "batch/batch_sql.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

static int
is_late(void *context, uint64_t done, uint64_t total)
{
    const struct client_sql *sql = context;

    (void)done, (void)total;
    return client_call_is_canceled(sql->reading->call) ||
           ftk_clock_ns() / 1000000 >= sql->reading->call->deadline_ms;
}

static ftk_status
checked(struct client_sql *sql, int code)
{
    struct ftk_error failure = sql->failure;
    kiln_status status = sql_sqlite(sql->session, sql->sqlite, code);

    sql->failure.status = FTK_OK;
    if (status == KILN_OK)
        return FTK_OK;
    if (failure.status != FTK_OK)
        return FTK_FAIL(failure.status, "%s", failure.text);
    if (status == KILN_CANCELED)
        return FTK_FAIL(FTK_TIMEOUT, "the statement exceeds the time limit of its call");
    return FTK_FAIL(status, "%s", kiln_sql_error(sql->session));
}

int
client_sql_bind(sqlite3_stmt *statement, struct ftk_span values)
{
    struct ftk_reader reader = {.left = values};
    int code = SQLITE_OK;

    for (int i = 1; i <= sqlite3_bind_parameter_count(statement) && code == SQLITE_OK; i++) {
        kiln_datum value = partition_datum_get(&reader);

        code = sql_bind(statement, i, &value, SQLITE_TRANSIENT); /* NOLINT(*-int-to-ptr) */
    }
    return code;
}

sqlite3_stmt *
client_sql_try(struct client_sql *sql, const struct ftk_buffer *text)
{
    sqlite3_stmt *statement = NULL;

    if (text->failed || is_late(sql, 0, 0) ||
        sqlite3_prepare_v2(sql->sqlite, (char *)text->bytes, (int)text->size, &statement, NULL) !=
            SQLITE_OK ||
        client_sql_bind(statement, ftk_buffer_span(&sql->values)) != SQLITE_OK) {
        sqlite3_finalize(statement);
        return NULL;
    }
    return statement;
}

/* ---- compiling ---- */

static void
statements_drop(struct client_sql *sql)
{
    if (sql->running != sql->original)
        sqlite3_finalize(sql->running);
    sqlite3_finalize(sql->original);
    sql->running = sql->original = NULL;
}

/* What follows `start` in the last error; NULL if it begins otherwise. */
static const char *
error_subject(const char *start)
{
    const char *text = ftk_error_last()->text;

    return strncmp(text, start, strlen(start)) == 0 ? text + strlen(start) : NULL;
}

/* A partition's error also has the nearest name. */
static ftk_status
error_explain(struct client_sql *sql, ftk_status status)
{
    struct ftk_span words[CLIENT_STREAM_WORDS_MAX] = {client_text_span("SQLPAGE")};
    struct client_partitions first = {{1}};
    struct client_stream_options options = {
        .words = words, .count = CLIENT_STREAM_WORDS_MAX, .partitions = &first, .rows_expected = 1};
    struct client_stream *stream = NULL;
    struct ftk_buffer surveys = {0};
    struct ftk_error local;

    ftk_error_copy(&local, status);
    client_sql_surveys_write(sql, NULL, &surveys);
    words[1] = ftk_buffer_span(&surveys);
    words[3] = client_text_span(sql->text);
    if (client_stream_open(sql->reading, &options, &stream) != status ||
        error_subject(local.text) == NULL)
        ftk_error_set(&local);
    client_stream_close(stream);
    ftk_buffer_release(&surveys);
    return status;
}

/* SQLite reports a missing table with its qualifier, as in "main.t", but a container's name can
 * have dots too.  Any qualifier is valid for a kiln table. */
static const char *
qualifier_skip(const struct client_sql *sql, const char *name)
{
    const char *dot = strchr(name, '.');

    if (dot == NULL || client_sql_schema_has(sql, name, false))
        return name;
    return strncmp(name, "main.", 5) == 0 || client_sql_schema_has(sql, dot + 1, false) ? dot + 1
                                                                                        : name;
}

/* Returns FTK_OK if another attempt may succeed. */
static ftk_status
error_resolve(struct client_sql *sql, ftk_status status)
{
    const char *table = error_subject("no such table: "),
               *column = error_subject("no such column: ");
    const char *field = column != NULL ? strrchr(column, '.') : NULL;
    bool thorough =
        column != NULL && client_sql_schema_has(sql, field != NULL ? field + 1 : column, true);
    bool changed = false;
    struct ftk_error error;
    ftk_status rc;

    table = table != NULL ? qualifier_skip(sql, table) : NULL;
    if (table != NULL && client_sql_table_find(sql, table) == NULL)
        return client_sql_table_add(sql, table);
    ftk_error_copy(&error, status);
    FTK_TRY(client_sql_tables_survey(sql, SURVEY_SAMPLE, NULL, &changed));
    if (!changed && thorough)
        FTK_TRY(client_sql_tables_survey(sql, SURVEY_THOROUGH, NULL, &changed));
    if (changed)
        goto out;
    ftk_error_set(&error);
    rc = column != NULL ? error_explain(sql, status) : status;
out:
    return rc;
}

/* Tables are added as SQLite misses them. */
static ftk_status
original_compile(struct client_sql *sql)
{
    for (;;) {
        ftk_status rc =
            checked(sql, sqlite3_prepare_v2(sql->sqlite, sql->text, -1, &sql->original, NULL));

        if (rc != FTK_INVALID || (rc = error_resolve(sql, rc)) != FTK_OK)
            return rc;
    }
}

/* Does a list of one literal text follow? */
static bool
has_literal_argument(struct sql_token function)
{
    struct sql_token open = sql_token_after(function), argument = sql_token_after(open);

    return sql_token_is(open, "(") && argument.text[0] == '\'' &&
           sql_token_is(sql_token_after(argument), ")");
}

/*
 * Add the tables that SQLite would not report as missing:
 *   - the argument of table_info or table_xinfo, as a PRAGMA or as a function;
 *   - a container with the name of a built-in table.
 */
static ftk_status
tables_prepare(struct client_sql *sql)
{
    struct sql_token at = sql_token_at(sql->text);
    char name[SQL_NAME_BYTES];
    bool describes = false;
    ftk_status rc = FTK_OK;

    for (; at.kind != SQL_END && rc == FTK_OK; at = sql_token_after(at)) {
        if (!sql_token_name(at, name))
            continue;
        bool is_function = sqlite3_strlike("pragma_table_%info", name, 0) == 0;

        if (is_function && !has_literal_argument(at))
            return client_sql_tables_add_all(sql);
        describes |= is_function || sql_token_is(at, "PRAGMA");
        if ((describes || sqlite3_stricmp(name, "json_each") == 0 ||
             sqlite3_stricmp(name, "json_tree") == 0) &&
            client_sql_schema_has(sql, name, false) && client_sql_table_find(sql, name) == NULL)
            rc = client_sql_table_add(sql, name);
    }
    return rc;
}

static ftk_status
values_take(struct client_sql *sql, struct ftk_reader *values)
{
    int count = sqlite3_bind_parameter_count(sql->original);
    struct ftk_span first = values->left;

    for (int i = 0; i < count; i++) {
        if (values->left.size == 0)
            return FTK_FAIL(FTK_INVALID, "its parameter %d has no value", i + 1);
        (void)partition_datum_get(values);
    }
    ftk_buffer_add(&sql->values, first.bytes, first.size - values->left.size);
    return ftk_buffer_status(&sql->values);
}

/* Set sql->running.  The table is declared again, for the hidden columns of the aggregates. */
static ftk_status
running_compile(struct client_sql *sql, bool fully)
{
    ftk_status rc;

    FTK_TRY(client_sql_split(sql, fully));
    if (sql->split.partial_count > 0)
        FTK_TRY(client_sql_table_register(sql->tables));
    if (sql->split.kind != SPLIT_NONE)
        sql->running = client_sql_try(sql, &sql->split.final);
    sql->failure.status = FTK_OK;
    if (sql->running != NULL)
        goto out;
    if (sql->split.partial_count > 0)
        FTK_TRY(client_sql_table_register(sql->tables));
    client_sql_split_clear(&sql->split);
    sql->running = sql->original;
    rc = checked(sql, client_sql_bind(sql->original, ftk_buffer_span(&sql->values)));
out:
    return rc;
}

static ftk_status
compile_again(struct client_sql *sql, bool fully)
{
    ftk_status rc;

    statements_drop(sql);
    if (sql->split.partial_count > 0)
        FTK_TRY(client_sql_table_register(sql->tables));
    client_sql_split_clear(&sql->split);
    FTK_TRY(original_compile(sql));
    rc = running_compile(sql, fully);
out:
    return rc;
}

/* The split's partitions, unless they are all. */
static const struct client_partitions *
partitions_asked(const struct client_sql *sql)
{
    for (uint32_t i = 0; i < sql->reading->call->map->partition_count; i++)
        if (sql->split.kind != SPLIT_NONE && !client_partitions_have(&sql->split.partitions, i))
            return &sql->split.partitions;
    return NULL;
}

static ftk_status
connection_open(struct client_sql *sql, struct ftk_span text)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    ftk_status rc;

    FTK_TRY(ftk_zalloc(text.size + 1, (void **)&sql->text));
    memcpy(sql->text, text.bytes, text.size);
    FTK_TRY(client_sql_text_check(sql->text));
    if (kiln_sql_text_writes(sql->text))
        return FTK_FAIL(
            FTK_READONLY,
            "a client's SQL only reads a partitioned database; use the operations of KILN.TXN in a "
            "batch, such as ADD, PATCH, DELETE, CONTAINER and INDEX");
    options.memory_bytes_max = BATCH_SQL_MEMORY_MAX;
    options.progress = is_late;
    options.progress_context = sql;
    if (sql_bare_connect(":memory:", &sql->sqlite) != KILN_OK ||
        sql_bare_guard(sql->sqlite, &options, &sql->session) != KILN_OK)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for a statement");
out:
    return rc;
}

ftk_status
client_sql_open(struct client_reading *reading, struct ftk_span text, struct ftk_reader *values,
                struct client_sql **sql_out)
{
    struct client_sql *sql = NULL;
    bool changed = false;
    ftk_status rc;

    *sql_out = NULL;
    FTK_TRY(FTK_NEW(&sql));
    sql->reading = reading;
    FTK_TRY(connection_open(sql, text));
    FTK_TRY(tables_prepare(sql));
    FTK_TRY(original_compile(sql));
    FTK_TRY(values_take(sql, values));
    FTK_TRY(running_compile(sql, true));
    FTK_TRY(client_sql_tables_survey(sql, SURVEY_SAMPLE, partitions_asked(sql), &changed));
    if (changed)
        FTK_TRY(compile_again(sql, true));
    *sql_out = sql;
    sql = NULL;
out:
    client_sql_close(sql);
    return rc;
}

void
client_sql_close(struct client_sql *sql)
{
    if (sql == NULL)
        return;
    statements_drop(sql);
    sqlite3_close(sql->sqlite);
    sqlite3_free(sql->session);
    client_sql_scans_free(sql);
    client_sql_tables_free(sql);
    client_sql_split_clear(&sql->split);
    ftk_buffer_release(&sql->values);
    ftk_free(sql->text);
    ftk_free(sql);
}

/* ---- running ---- */

/* SQLite's sum fails if it overflows at any point, which depends on the order of the rows.  So a
 * partial sum that overflows is computed again from the rows, in the order of their ids. */
static ftk_status
step(struct client_sql *sql, bool *more_out)
{
    int code = sqlite3_step(sql->running);
    ftk_status rc = checked(sql, code);

    if (rc == FTK_INVALID && sql->split.kind == SPLIT_GROUPS && !sql->returned &&
        error_subject("integer overflow") != NULL) {
        FTK_TRY(compile_again(sql, false));
        code = sqlite3_step(sql->running);
        rc = checked(sql, code);
    }
    sql->returned = true;
out:
    *more_out = code == SQLITE_ROW;
    return rc;
}

static ftk_status
row_write(sqlite3_stmt *statement, struct resp_out out)
{
    int count = sqlite3_column_count(statement);

    resp_array(out, (uint64_t)count);
    for (int i = 0; i < count; i++) {
        kiln_datum value;

        if (!sql_datum_of_value(sqlite3_column_value(statement, i), &value))
            return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
        batch_sql_value_write(out, &value);
        if (out.buffer->size > CLIENT_SQL_REPLY_MAX)
            return client_sql_too_big();
    }
    return ftk_buffer_status(out.buffer);
}

ftk_status
client_sql_too_big(void)
{
    return FTK_FAIL(FTK_TOOBIG,
                    "a reply is limited to %d bytes; use LIMIT, or read the rows in "
                    "pages with kiln_client_sql_open",
                    CLIENT_SQL_REPLY_MAX);
}

ftk_status
client_sql_rows(struct client_sql *sql, size_t bytes, struct resp_out out, bool *more_out)
{
    struct ftk_buffer rows = {0};
    uint64_t count = 0;
    ftk_status rc;

    do {
        FTK_TRY(step(sql, more_out));
        if (*more_out)
            FTK_TRY(row_write(sql->running, (struct resp_out){&rows, true}));
        count += *more_out;
    } while (*more_out && rows.size < bytes);
    resp_text(out, "columns");
    resp_array(out, (uint64_t)sqlite3_column_count(sql->original));
    for (int i = 0; i < sqlite3_column_count(sql->original); i++) {
        const char *name = sqlite3_column_name(sql->original, i);

        out.buffer->failed |= name == NULL;
        resp_text(out, name != NULL ? name : "");
    }
    resp_text(out, "rows");
    resp_array(out, count);
    client_sql_append(out.buffer, &rows);
    rc = ftk_buffer_status(out.buffer);
out:
    ftk_buffer_release(&rows);
    return rc;
}
