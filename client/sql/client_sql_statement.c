/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_statement.c -- compiles and runs one statement in the client's SQLite. */
#include "client/client_snapshot.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "sql/catalog/sql_tags.h"
#include "sql/sql_switches.h"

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
    return client_sql_status(sql->reading, sql->session, status);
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

    if (text->failed || client_sql_is_late(sql->reading, 0, 0) ||
        sqlite3_prepare_v2(sql->sqlite, (char *)text->bytes, (int)text->size, &statement, NULL) !=
            SQLITE_OK ||
        client_sql_bind(statement, ftk_buffer_span(&sql->values)) != SQLITE_OK) {
        sqlite3_finalize(statement);
        return NULL;
    }
    return statement;
}

int
client_sql_statement_step(const struct client_sql *sql, sqlite3_stmt *statement)
{
    struct sql_clock clock = {.time = sql_clock_time_of(sql->now_ms)};

    sql_clock_enter(&clock);
    int code = sqlite3_step(statement);
    sql_clock_leave(&clock);
    return code;
}

ftk_status
client_sql_decline(const struct client_sql *sql, const char *cause)
{
    struct client_call *call = sql->reading->call;

    FTK_REQUIRE(!sql->returned);
    call->needs_workspace = true;
    return FTK_FAIL(FTK_TOOBIG, "a statement with %.64s cannot be read in pages", cause);
}

bool
client_sql_is_builtin(const char *name)
{
    return sqlite3_strlike("sqlite\\_%", name, '\\') == 0 ||
           sqlite3_strlike("pragma\\_%", name, '\\') == 0 || sqlite3_stricmp(name, "dbstat") == 0;
}

/* ---- compiling ---- */

static void
statements_drop(struct client_sql *sql)
{
    if (sql->running != sql->original)
        sqlite3_finalize(sql->running);
    sqlite3_finalize(sql->original);
    sql->running = sql->original = NULL;
    sqlite3_free(sql->corrected);
    sql->corrected = NULL;
}

/* A node's message for the same error may continue with the nearest name. */
static ftk_status
error_explain(struct client_sql *sql, const struct ftk_error *error)
{
    struct ftk_span words[CLIENT_STREAM_WORDS_MAX] = {client__text("SQLPAGE")};
    struct client_partitions first = {{1}};
    struct client_stream_options options = {.words = words,
                                            .count = CLIENT_STREAM_WORDS_MAX,
                                            .partitions = &first,
                                            .rows_expected = 1,
                                            .reads_schema = true};
    struct client_stream *stream = NULL;
    struct ftk_buffer surveys = {0};

    client_sql_surveys_write(sql, NULL, &surveys);
    words[1] = ftk_buffer_span(&surveys);
    words[3] = client__text(sql_token_is(sql_token_at(sql->text), "EXPLAIN") ? "" : "EXPLAIN ");
    words[5] = client__text(sql->text);
    if (client_stream_open(sql->reading, &options, &stream) != error->status ||
        strncmp(ftk_error_last()->text, error->text, strlen(error->text)) != 0)
        ftk_error_set(error);
    client_stream_close(stream);
    ftk_buffer_release(&surveys);
    return error->status;
}

static bool
has_double_quotes(const struct client_sql *sql)
{
    return sql->texts.size > 0 && memchr(sql->texts.bytes, '"', sql->texts.size) != NULL;
}

/* The statement is invalid.  This connection has kiln's dialect, so it may be valid in a session or
 * a view with SQLite's defaults.  Returns FTK_OK if another attempt may succeed. */
static ftk_status
error_resolve(struct client_sql *sql)
{
    bool changed = false;
    struct ftk_error error;
    ftk_status rc;

    ftk_error_copy(&error, FTK_INVALID);
    FTK_TRY(client_sql_tables_survey(sql, NULL, &changed));
    if (changed)
        goto out;
    if (has_double_quotes(sql))
        rc = client_sql_decline(sql, "a text in double quotes");
    else
        rc = error_explain(sql, &error);
out:
    return rc;
}

static bool
has_column(const struct remote_table *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (sqlite3_stricmp(table->columns[i].name, name) == 0)
            return true;
    return false;
}

/* Does the statement mention a field for which a table has no column left? */
static bool
may_name_omitted_column(const struct client_sql *sql)
{
    for (const struct remote_table *table = sql->tables; table != NULL; table = table->next) {
        const bool is_full = has_column(table, SQL_REST_COLUMN);

        for (uint32_t i = 0; is_full && i < sql->schema.field_count; i++) {
            const char *name = sql->schema.fields[i].name;

            if (client_sql_mentions(sql, name) && !has_column(table, name))
                return true;
        }
    }
    return false;
}

/* Tables are added as SQLite asks for them. */
static ftk_status
original_compile(struct client_sql *sql)
{
    for (;;) {
        ftk_status rc;

        sql->wanted[0] = 0;
        rc = checked(sql, sqlite3_prepare_v2(sql->sqlite, sql->text, -1, &sql->original, NULL));
        if (rc != FTK_OK && rc != FTK_INVALID)
            return rc;
        if (sql->wanted[0] == 0 && client_sql_may_misread_name(sql))
            return client_sql_decline(sql, "a rowid or a JSON path whose name is ambiguous");
        if (sql->wanted[0] == 0 && may_name_omitted_column(sql))
            return client_sql_decline(sql, "a column beyond the limit of a table");
        if (rc == FTK_OK)
            return rc;
        if (client_sql_mentions(sql, SQL_RECORD_COLUMN))
            return client_sql_decline(sql, SQL_RECORD_COLUMN);
        if (sqlite3_stricmp(sql->wanted, "kiln_search") == 0 &&
            !client_sql_schema_has(sql, "kiln_search"))
            return FTK_FAIL(FTK_UNSUPPORTED,
                            "kiln_search cannot rank the records of several partitions; use MATCH");
        if (client_sql_is_builtin(sql->wanted) && !client_sql_schema_has(sql, sql->wanted))
            return client_sql_decline(sql, sql->wanted);
        rc = sql->wanted[0] != 0 ? client_sql_table_add(sql, sql->wanted) : error_resolve(sql);
        if (rc != FTK_OK)
            return rc;
    }
}

/* A placeholder stands for a name that may be a table.  It only reports that SQLite needs it, so a
 * column with the name of a container costs no request. */
static int
placeholder_connect(sqlite3 *sqlite, void *context, int argc, const char *const *argv,
                    sqlite3_vtab **vtab_out, char **error_out)
{
    struct client_sql *sql = context;

    (void)sqlite, (void)argc, (void)vtab_out, (void)error_out;
    sqlite3_snprintf(sizeof(sql->wanted), sql->wanted, "%s", argv[0]);
    return SQLITE_ERROR;
}

/* A container whose name is taken has a colon and its number appended. */
static bool
may_be_table(const struct client_sql *sql, const char *name)
{
    const char *colon = strrchr(name, ':');
    char container[SQL_NAME_BYTES];

    if (sqlite3_stricmp(name, "kiln_each") == 0 || client_sql_lists_schema(name) ||
        sqlite3_stricmp(name, "kiln_search") == 0 || client_sql_is_builtin(name) ||
        client_sql_schema_has(sql, name))
        return true;
    if (colon != NULL)
        sqlite3_snprintf(sizeof(container), container, "%.*s", (int)(colon - name), name);
    return colon != NULL && client_sql_schema_has(sql, container);
}

/* Give each possible table a placeholder.  Those of SQLite's own tables keep it from answering
 * about this connection's empty database. */
static ftk_status
placeholders_add(struct client_sql *sql, const char *text)
{
    static const sqlite3_module placeholder = {.xConnect = placeholder_connect};
    char name[SQL_NAME_BYTES];

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (sql_token_name(at, name) && may_be_table(sql, name) &&
            sqlite3_create_module(sql->sqlite, name, &placeholder, sql) != SQLITE_OK)
            return FTK_FAIL(FTK_NOMEM, "out of memory for a table");
    return FTK_OK;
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

/* Set sql->corrected, and correct the views. */
static ftk_status
comparisons_correct(struct client_sql *sql, bool keeps_where)
{
    struct ftk_buffer columns = {0};
    bool any = false;
    ftk_status rc;

    sqlite3_free(sql->corrected);
    sql->corrected = NULL;
    for (const struct remote_table *table = sql->tables; table != NULL; table = table->next) {
        for (uint32_t i = 0; i < table->column_count; i++) {
            const struct remote_column *own = &table->columns[i];
            const struct sql_bare_column column = {table->name, own->name, table->declaration,
                                                   own->is_widened ? KILN_ANY : own->type,
                                                   own->lacks};

            any |= own->is_widened;
            any |= column.type == KILN_DATETIME || column.type == KILN_BOOL ||
                   column.type == KILN_GROUP;
            ftk_buffer_add(&columns, &column, sizeof(column));
        }
    }
    for (struct ftk_reader values = {.left = ftk_buffer_span(&sql->values)};
         values.left.size > 0 && !values.failed;) {
        const kiln_datum value = partition_datum_get(&values);

        sql_bare_parameter_note(sql->session, &value);
    }
    if ((rc = ftk_buffer_status(&columns)) == FTK_OK && any)
        rc = client_sql_status(
            sql->reading, sql->session,
            sql_bare_comparisons_correct(sql->session, (const void *)columns.bytes,
                                         columns.size / sizeof(struct sql_bare_column),
                                         (kiln_slice){sql->views.bytes, sql->views.size}, sql->text,
                                         keeps_where, &sql->corrected));
    if (sql->corrected != NULL)
        sql->hazards |= sql_text_hazards(sql->corrected, SQL_HAZARD_COLLATION);
    ftk_buffer_release(&columns);
    return rc;
}

static bool
has_one_widened_table(const struct client_sql *sql)
{
    const struct remote_table *table = sql->tables;

    if (table == NULL || table->next != NULL)
        return false;
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].is_widened)
            return true;
    return false;
}

/* Set sql->running.  The table is declared again, for the hidden columns of the aggregates. */
static ftk_status
running_compile(struct client_sql *sql, bool fully)
{
    const bool keeps_where = has_one_widened_table(sql);
    bool draws = false;
    ftk_status rc;

    FTK_TRY(comparisons_correct(sql, keeps_where));
    /* The rows of a split have no tags.  A partial aggregate would lose its column's collation. */
    if (!sql_tags_are_needed(sql->session))
        FTK_TRY(client_sql_split(sql, fully && (sql->tables == NULL || !sql->tables->collated)));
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
    if (keeps_where)
        FTK_TRY(comparisons_correct(sql, false));
    if (sql->corrected != NULL)
        FTK_TRY(
            checked(sql, sqlite3_prepare_v2(sql->sqlite, sql->corrected, -1, &sql->running, NULL)));
    if (sql->has_random)
        FTK_TRY(checked(sql, sql_draws_probe(sql->running, &sql->draw_probe, &draws)));
    if (draws)
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED, SQL_PROBE_REFUSAL));
    rc = checked(sql, client_sql_bind(sql->running, ftk_buffer_span(&sql->values)));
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

/* Only a query runs here.  No setting changes the result of one that compiles, so setting it does
 * nothing. */
static ftk_status
text_take(struct client_sql *sql, struct ftk_span text)
{
    static const char *const verbs[] = {"SELECT", "VALUES", NULL};
    struct sql_setting setting;
    ftk_status rc;

    FTK_TRY(ftk_zalloc(text.size + 1, (void **)&sql->text));
    memcpy(sql->text, text.bytes, text.size);
    FTK_TRY(client_sql_text_check(sql->text));
    if (kiln_sql_text_writes(sql->text))
        return FTK_FAIL(FTK_READONLY, "a statement that writes cannot be read in pages");
    if (sql_switch_of(sql->text) != 0 && sql_setting_read(sql->text, &setting) &&
        setting.is_plain) {
        ftk_free(sql->text);
        return ftk_strdup("PRAGMA recursive_triggers = OFF", &sql->text);
    }
    struct sql_token first = sql_token_at(sql->text);

    while (sql_token_is(first, ";") || sql_token_is(first, "EXPLAIN") ||
           sql_token_is(first, "QUERY") || sql_token_is(first, "PLAN"))
        first = sql_token_after(first);
    if (!sql_token_among(sql_token_verb(first.text), verbs))
        rc = client_sql_decline(sql, "a PRAGMA or another command");
out:
    return rc;
}

static ftk_status
connection_open(struct client_sql *sql, struct ftk_span text)
{
    kiln_sql_options options = client_sql_options(sql->reading);
    ftk_status rc;

    FTK_TRY(text_take(sql, text));
    if ((rc = sql_bare_redirect(sql->text)) != FTK_OK)
        return FTK_FAIL(rc, rc == FTK_NOMEM ? "out of memory for a statement"
                                            : "the statement is nested too deeply");
    if (sql_bare_connect(":memory:", &sql->sqlite) != KILN_OK)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a statement");
    FTK_TRY(client_sql_views_create(sql));
    if (sql_bare_guard(sql->sqlite, &options, &sql->session) != KILN_OK)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a statement");
    sql_bare_asker_set(sql->session, client_sql_stored_ask, sql);
    sql_counters_set(sql->session, sql->context.counters);
out:
    return rc;
}

/* The map may be a second old, and SQL's definitions exist only in the map. */
static ftk_status
schema_doubt(const struct client_sql *sql)
{
    struct client_reading *reading = sql->reading;
    const struct client_call *call = reading->call;
    struct partition_schema_state state;
    uint64_t stamp;
    ftk_status rc;

    FTK_TRY(partition_schema_state_decode(ftk_buffer_span(&call->map->schema), &state));
    FTK_TRY(partition_schema_stamp(&sql->schema, &stamp));
    ftk_put_le64(reading->schema, state.version);
    ftk_put_le64(reading->schema + 8, stamp);
    reading->doubts_schema =
        state.has_sql && !call->shares_snapshot && (!call->stale || call->wants_snapshot);
out:
    return rc;
}

ftk_status
client_sql_open(struct client_reading *reading, struct ftk_span text, struct ftk_reader *values,
                const struct client_sql_context *context, struct client_sql **sql_out)
{
    struct client_sql *sql = NULL;
    bool changed = false;
    ftk_status rc;

    *sql_out = NULL;
    FTK_TRY(FTK_NEW(&sql));
    sql->reading = reading;
    sql->context = context != NULL ? *context : (struct client_sql_context){0};
    sql->now_ms = (int64_t)(ftk_clock_wall_ns() / 1000000);
    reading->doubts_schema = false;
    if (!reading->call->map->partitioned) /* it was dropped, and created again */
        FTK_TRY(FTK_FAIL(FTK_STATE, "the database is no longer partitioned"));
    FTK_TRY(partition_schema_decode(ftk_buffer_span(&reading->call->map->schema), &sql->schema));
    FTK_TRY(schema_doubt(sql));
    FTK_TRY(connection_open(sql, text));
    FTK_TRY(client_sql_texts_examine(sql));
    if (sql->needs_catalog)
        FTK_TRY(client_sql_decline(sql, "INDEXED BY or a schema other than main"));
    for (size_t at = 0; at < sql->texts.size; at += strlen((char *)sql->texts.bytes + at) + 1)
        FTK_TRY(placeholders_add(sql, (char *)sql->texts.bytes + at));
    FTK_TRY(original_compile(sql));
    FTK_TRY(values_take(sql, values));
    FTK_TRY(running_compile(sql, true));
    FTK_TRY(client_sql_tables_survey(sql, partitions_asked(sql), &changed));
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
    sql_bare_free(sql->session);
    client_sql_scans_free(sql);
    client_sql_tables_free(sql);
    client_sql_split_clear(&sql->split);
    ftk_buffer_release(&sql->values);
    ftk_buffer_release(&sql->row);
    ftk_buffer_release(&sql->views);
    ftk_buffer_release(&sql->texts);
    ftk_free(sql->text);
    ftk_free(sql);
}

/* ---- running ---- */

/*
 * Two splits can fail where the plain rows would not, so the client then reads those:
 *   - SQLite's sum fails if it overflows at any point, which depends on the order of the rows;
 *   - an ORDER BY with LIMIT must be one request, which has a time limit.
 */
static bool
needs_rows(const struct client_sql *sql, ftk_status status)
{
    const struct client_call *call = sql->reading->call;

    if (sql->returned || call->outdated || call->needs_workspace)
        return false;
    return sql->split.kind == SPLIT_GROUPS
               ? status == FTK_INVALID
               : sql->split.kind == SPLIT_TOP && client_request_expired(call, status);
}

ftk_status
client_sql_step(struct client_sql *sql, bool *more_out)
{
    int code = client_sql_statement_step(sql, sql->running);
    ftk_status rc = checked(sql, code);

    if (rc == FTK_INVALID && sql->split.versioned && !sql->returned &&
        !sql->reading->call->outdated) { /* any other error recurs in the client */
        sql->mixed = true;
        FTK_TRY(compile_again(sql, true));
        code = client_sql_statement_step(sql, sql->running);
        rc = checked(sql, code);
    }
    if (needs_rows(sql, rc)) {
        FTK_TRY(compile_again(sql, false));
        code = client_sql_statement_step(sql, sql->running);
        rc = checked(sql, code);
    }
    if (rc == FTK_OK)
        rc = client_schema_confirm(sql->reading);
    sql->returned = true;
out:
    *more_out = code == SQLITE_ROW;
    return rc;
}

ftk_status
client_sql_pin(struct client_sql *sql)
{
    const bool is_routed = sql->split.kind != SPLIT_NONE;

    if (sql->tables == NULL)
        return FTK_OK;
    return client__snapshot_need(sql->reading->call, is_routed ? &sql->split.partitions : NULL);
}

ftk_status
client_sql_row_next(struct client_sql *sql, const kiln_datum **row_out)
{
    bool more = false;
    ftk_status rc = client_sql_step(sql, &more);

    *row_out = NULL;
    if (rc != FTK_OK || !more)
        return rc;
    const int count = sqlite3_column_count(sql->running);
    kiln_datum *row = (void *)ftk_buffer_reserve(&sql->row, (size_t)count * sizeof(*row));
    FTK_REQUIRE(count == sqlite3_column_count(sql->original));
    for (int i = 0; i < count; i++)
        if (row == NULL || !sql_datum_of_value(sqlite3_column_value(sql->running, i), &row[i]))
            return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
    *row_out = row;
    return FTK_OK;
}
