/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql.c -- KILN.SQL: a batch whose operations are SQL statements.
 *
 * Its arguments are the text, and a type and a value for each parameter.  The SQL is untrusted.
 */
#include "batch/batch_sql.h"

#include <stdlib.h>
#include <string.h>

#include "batch/batch_cursor.h"
#include "batch/batch_internal.h"
#include "batch/batch_sql_connection.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "internal/kiln_sql_frontend.h"
#include "protocol/partitions/partition_page.h"
#include "sql/sql_classify.h"
#include "sql/sql_partitions.h"

enum { DOUBLE_TEXT_MAX = 40, FEW_VALUES = 32 };

/* A cursor keeps it while its last statement is suspended.  Each page sets `batch` and `step`. */
struct script {
    const struct batch *batch;
    struct batch_step *step;
    struct batch_sql_connection *connection;
    struct batch_sql_statement *suspended;
    size_t next; /* the argument with the type of the next parameter */
    struct ftk_buffer rows, values;
    bool packs;
};

/* A copy with a terminating zero, or NULL. */
static char *
text_copy(struct ftk_span text)
{
    return strndup(text.size > 0 ? (const char *)text.bytes : "", text.size);
}

bool
batch_sql_writes(struct ftk_span text)
{
    char *copy = text_copy(text);
    bool writes = copy == NULL || kiln_sql_text_writes(copy);

    free(copy);
    return writes;
}

ftk_status
batch_sql_too_big(void)
{
    return FTK_FAIL(FTK_TOOBIG,
                    "a reply is limited to %d bytes; select less, or read many rows in pages with "
                    "kiln_client_sql_open",
                    BATCH_REPLY_MAX);
}

static int
is_late(void *step, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return batch__time_check(step) != FTK_OK;
}

static int
script_is_late(void *context, uint64_t done, uint64_t total)
{
    const struct script *script = context;

    return script->step != NULL && is_late(script->step, done, total);
}

ftk_status
batch__sql_status(struct batch_step *step, const kiln_sql *sql, kiln_status status)
{
    if (status == KILN_CANCELED && is_late(step, 0, 0))
        return batch__time_check(step);
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(sql));
}

static ftk_status
connection_open(struct batch_step *step, kiln_sql_options options, uint64_t pages_version,
                struct batch_sql_connection **connection_out)
{
    /* A partition's tables also depend on its rules, which are not part of the schema. */
    const bool is_pooled = step->rules.count == 0 || pages_version != 0;
    const struct batch_sql_client client = {.pool = is_pooled ? step->batch->sql_pool : NULL,
                                            .db = step->db,
                                            .user = step->batch->user,
                                            .pages_version = pages_version};
    kiln_sql *sql;
    ftk_status rc;

    *connection_out = NULL;
    FTK_TRY(batch__time_check(step));
    FTK_TRY(batch_sql_connect(&client, options, 0, connection_out));
    sql = (*connection_out)->sql;
    if (step->rules.count > 0)
        sql_partition_use(sql, BATCH_RULES);
    rc = batch__sql_status(step, sql, kiln_sql_use(sql, step->txn));
out:
    return rc;
}

ftk_status
batch__sql_open(struct batch_step *step, struct batch_sql_connection **connection_out)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;

    options.flags = KILN_SQL_READONLY;
    options.result_bytes_max = 0;
    options.progress = is_late;
    options.progress_context = step;
    return connection_open(step, options, step->rules.version + 1, connection_out);
}

static ftk_status
sql_status(const struct script *script, kiln_status status)
{
    return batch__sql_status(script->step, script->connection->sql, status);
}

ftk_status
batch_sql_start(kiln_sql *sql, kiln_sql_statement *statement, struct ftk_reader *values)
{
    uint32_t count = kiln_sql_parameter_count(statement);
    kiln_datum few[FEW_VALUES], *datums = few;
    ftk_status rc;

    if (count > FEW_VALUES)
        FTK_TRY(FTK_NEW_ARRAY(&datums, count));
    for (uint32_t i = 0; i < count; i++)
        datums[i] = partition_datum_get(values);
    if (values->failed)
        rc = FTK_FAIL(FTK_INVALID, "the values of the parameters are truncated");
    else if ((rc = kiln_sql_start(statement, datums, count)) != KILN_OK)
        rc = FTK_FAIL(rc, "%s", kiln_sql_error(sql));
out:
    if (datums != few)
        ftk_free(datums);
    return rc;
}

ftk_status
batch_sql_value_read(struct ftk_span type, struct ftk_span value, kiln_datum *datum)
{
    char scratch[DOUBLE_TEXT_MAX * 10];
    bool is_int = batch__is_word(type, "INT");
    kiln_item item;
    ftk_status rc;

    *datum = (kiln_datum){0};
    if (batch__is_word(type, "NULL"))
        return FTK_OK;
    if (batch__is_word(type, "TEXT") || batch__is_word(type, "BYTES")) {
        *datum = (kiln_datum){batch__is_word(type, "TEXT") ? KILN_TEXT : KILN_BYTES,
                              (uint32_t)value.size, .data = value.bytes};
        return FTK_OK;
    }
    if (!is_int && !batch__is_word(type, "DOUBLE"))
        return FTK_FAIL(FTK_INVALID, "a type must be TEXT, INT, DOUBLE, BYTES or NULL");
    if (value.size >= sizeof(scratch))
        return FTK_FAIL(FTK_INVALID, "a number must be shorter than %zu bytes", sizeof(scratch));
    FTK_TRY(kiln_item_from_text(is_int ? KILN_INT : KILN_DOUBLE, (const char *)value.bytes,
                                value.size, scratch, &item));
    *datum = is_int ? (kiln_datum){KILN_INT, .integer = item.integer}
                    : (kiln_datum){KILN_DOUBLE, .real = item.real};
out:
    return rc;
}

static ftk_status
parameters_bind(struct script *script, kiln_sql_statement *statement)
{
    const struct ftk_span *arguments = script->batch->arguments;
    uint32_t count = kiln_sql_parameter_count(statement);
    ftk_status rc;

    ftk_buffer_clear(&script->values);
    for (uint32_t i = 0; i < count; i++, script->next += 2) {
        kiln_datum datum;

        if (script->next == script->batch->count)
            return FTK_FAIL(FTK_INVALID, "parameter %zu has no value", script->next / 2 + 1);
        FTK_TRY(batch_sql_value_read(arguments[script->next], arguments[script->next + 1], &datum));
        ftk_buffer_add(&script->values, &datum, sizeof(datum));
    }
    FTK_TRY(ftk_buffer_status(&script->values));
    rc = sql_status(script, kiln_sql_start(statement, (void *)script->values.bytes, count));
out:
    return rc;
}

void
batch_sql_double_write(struct resp_out out, double real)
{
    const kiln_item item = {.type = KILN_DOUBLE, .real = real};
    char text[DOUBLE_TEXT_MAX];
    size_t size = 0;

    (void)kiln_item_to_text(&item, text, sizeof(text), &size); /* any double fits */
    if (out.resp3)
        ftk_buffer_printf(out.buffer, ",%.*s\r\n", (int)size, text);
    else
        resp_bulk(out, text, size);
}

static void
value_write(struct resp_out out, const kiln_datum *value)
{
    if (value->type == KILN_INT)
        resp_integer(out, value->integer);
    else if (value->type == KILN_DOUBLE)
        batch_sql_double_write(out, value->real);
    else if (value->type == KILN_BYTES)
        resp_blob(out, (struct ftk_span){value->data, value->size});
    else if (value->type == KILN_TEXT)
        resp_bulk(out, value->data, value->size);
    else
        resp_null(out);
}

static bool
begins_with(struct ftk_span text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.bytes, prefix, strlen(prefix)) == 0;
}

struct ftk_span
batch_sql_within(struct ftk_span text, uint64_t *ms_inout)
{
    size_t at = strlen(BATCH_SQL_WITHIN);

    if (!begins_with(text, BATCH_SQL_WITHIN))
        return (struct ftk_span){0};
    for (*ms_inout = 0; at < text.size && *ms_inout <= UINT32_MAX; at++) {
        if (text.bytes[at] < '0' || text.bytes[at] > '9')
            break;
        *ms_inout = 10 * *ms_inout + (text.bytes[at] - '0');
    }
    return (struct ftk_span){text.bytes + at, text.size - at};
}

bool
batch_sql_is_paged(struct ftk_span text)
{
    return begins_with(batch_sql_within(text, &(uint64_t){0}), BATCH_SQL_PAGED);
}

bool
batch_sql_packs(struct ftk_span text)
{
    const uint8_t *end =
        begins_with(text, BATCH_SQL_WITHIN) ? memchr(text.bytes + 1, '/', text.size - 1) : NULL;

    if (end != NULL)
        text = (struct ftk_span){end + 1, text.size - (size_t)(end + 1 - text.bytes)};
    return begins_with(text, BATCH_SQL_PACKED);
}

/* The line with the size is written after the values, and then moved before them. */
static void
row_pack(struct resp_out out, const kiln_datum *row, uint32_t width)
{
    struct ftk_buffer *buffer = out.buffer;
    const size_t start = buffer->size;
    uint8_t line[sizeof("=18446744073709551615\r\n")];

    ftk_buffer_add(buffer, BATCH_SQL_PACKED_FORMAT, strlen(BATCH_SQL_PACKED_FORMAT));
    for (uint32_t i = 0; i < width; i++)
        partition_datum_put(buffer, &row[i]);
    const size_t size = buffer->size - start;

    resp_bulk_begin(out, size);
    if (buffer->failed)
        return;
    const size_t line_size = buffer->size - start - size;

    FTK_ASSERT(out.resp3 && line_size < sizeof(line));
    memcpy(line, buffer->bytes + start + size, line_size);
    line[0] = '=';
    memmove(buffer->bytes + start + line_size, buffer->bytes + start, size);
    memcpy(buffer->bytes + start, line, line_size);
    resp_bulk_end(out);
}

void
batch_sql_row_write(struct resp_out out, const kiln_datum *row, uint32_t width, bool packs)
{
    if (packs) {
        row_pack(out, row, width);
        return;
    }
    resp_array(out, width);
    for (uint32_t i = 0; i < width; i++)
        value_write(out, &row[i]);
}

kiln_status
batch_sql_step(kiln_sql_statement *statement, const kiln_datum **row_out)
{
    struct ftk_interrupt own;
    kiln_status status;

    if (kiln_sql_column_count(statement) > 0)
        return kiln_sql_step(statement, row_out);
    own = ftk_interrupt_set(NULL, NULL);
    ftk_interrupt_set(own.interrupted, own.context);
    status = kiln_sql_step(statement, row_out);
    ftk_interrupt_set(own.interrupted, own.context);
    return status;
}

/*
 * Write rows to script->rows until they have `bytes_max`.  `used` is the size of the reply so far,
 * and counts toward that limit.
 */
static ftk_status
rows_write(struct script *script, kiln_sql_statement *statement, size_t used, size_t bytes_max,
           uint64_t *count_out, bool *has_more_out)
{
    const struct resp_out out = {&script->rows, script->step->out.resp3};
    const kiln_datum *row;

    ftk_buffer_clear(&script->rows);
    *has_more_out = true;
    for (*count_out = 0; used + script->rows.size <= bytes_max; ++*count_out) {
        const kiln_status status = batch_sql_step(statement, &row);
        const size_t size = script->rows.size;

        *has_more_out = status == KILN_OK;
        if (status != KILN_OK)
            return status == KILN_NOTFOUND ? FTK_OK : sql_status(script, status);
        batch_sql_row_write(out, row, kiln_sql_column_count(statement), script->packs);
        if (script->rows.failed)
            return ftk_buffer_status(&script->rows);
        if (script->batch->cursor != NULL && script->rows.size - size > BATCH_REPLY_MAX)
            return FTK_FAIL(FTK_TOOBIG, "a row is limited to %d bytes; select less",
                            BATCH_REPLY_MAX);
    }
    return FTK_OK;
}

/* `has_more` is written only for a cursor. */
static void
result_write(const struct script *script, const kiln_sql_statement *statement, uint64_t count,
             bool has_more, struct resp_out out)
{
    resp_map(out, 4 + script->packs + (script->batch->cursor != NULL));
    if (script->batch->cursor != NULL)
        batch_sql_number(out, "more", has_more);
    if (script->packs) {
        resp_text(out, "types");
        resp_array(out, kiln_sql_column_count(statement));
        for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++) {
            const char *type = kiln_sql_reply_type(statement, i);
            resp_text(out, type != NULL ? type : "");
        }
    }
    resp_text(out, "columns");
    resp_array(out, kiln_sql_column_count(statement));
    for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
        resp_text(out, kiln_sql_column_name(statement, i));
    resp_text(out, "rows");
    resp_array(out, count);
    ftk_buffer_add(out.buffer, script->rows.bytes, script->rows.size);
    resp_text(out, "changes");
    resp_integer(out, (int64_t)kiln_sql_changes(statement));
    resp_text(out, "last_id");
    resp_integer(out, kiln_sql_last_id(script->connection->sql));
}

static bool
is_last(struct ftk_span statement)
{
    size_t used;

    return kiln_sql_classify((const char *)statement.bytes + statement.size, &used) ==
           KILN_SQL_EMPTY;
}

/* Write the whole result.  A cursor gets the rows of its last statement only, and of those as many
 * as fill a reply. */
static ftk_status
first_page_write(struct script *script, kiln_sql_statement *statement, struct ftk_span text,
                 struct resp_out out, bool *has_more_out)
{
    const bool is_cursor = script->batch->cursor != NULL;
    const bool discards = is_cursor && !is_last(text);
    uint64_t count;
    ftk_status rc;

    /* A gateway may print the reply of a partition, and RESP has no instants. */
    kiln_sql_keep_instants(statement, script->packs && script->step->rules.count == 0);
    do
        rc = rows_write(script, statement, is_cursor ? 0 : out.buffer->size, BATCH_REPLY_MAX,
                        &count, has_more_out);
    while (rc == FTK_OK && *has_more_out && discards);
    FTK_TRY(rc);
    if (discards) {
        ftk_buffer_clear(&script->rows);
        count = 0;
    }
    result_write(script, statement, count, *has_more_out, out);
    if (!is_cursor && (*has_more_out || out.buffer->size > BATCH_REPLY_MAX))
        rc = batch_sql_too_big();
out:
    return rc;
}

static ftk_status
statement_run(void *context, struct ftk_span text, struct resp_out out)
{
    struct script *script = context;
    struct batch_sql_statement *statement = NULL;
    size_t first = script->next, kept_bytes = 0;
    bool has_more = false;
    ftk_status rc;

    script->step->stop.adds = script->batch->writes && sql_statement_adds((const char *)text.bytes);
    FTK_TRY(batch__time_check(script->step));
    script->step->changed |= script->batch->writes;
    rc = batch_sql_prepare(script->connection, text, &statement);
    FTK_TRY(statement != NULL ? sql_status(script, rc)
                              : FTK_FAIL(rc, "out of memory for the statement"));
    FTK_TRY(parameters_bind(script, statement->compiled));
    FTK_TRY(sql_status(script, batch_sql_refresh(script->connection, statement)));
    FTK_TRY(first_page_write(script, statement->compiled, text, out, &has_more));
    if (has_more) {
        script->suspended = statement;
        statement = NULL;
        goto out;
    }
    kept_bytes = kiln_sql_writes(statement->compiled) ? script->rows.size : 0;
    rc = sql_status(script, batch_sql_settle(script->connection, statement));
out:
    for (size_t n = first; n < script->next; n++)
        kept_bytes += script->batch->arguments[n].size;
    batch_sql_finish(script->connection, statement, rc, kept_bytes);
    return rc;
}

ftk_status
batch_sql_each(struct ftk_span text,
               ftk_status (*run)(void *context, struct ftk_span statement, struct resp_out out),
               void *context, struct resp_out out)
{
    char *copy = text_copy(text);
    const char *at;
    size_t count = 0, used;
    ftk_status rc = FTK_OK;

    if (copy == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the SQL");
    if (strlen(copy) != text.size)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the SQL contains a zero byte"));
    for (at = copy; kiln_sql_classify(at, &used) != KILN_SQL_EMPTY; at += used)
        count++;
    resp_array(out, count);
    at = copy;
    for (size_t number = 1; number <= count; number++, at += used) {
        struct ftk_error cause;

        (void)kiln_sql_classify(at, &used);
        if ((rc = run(context, (struct ftk_span){(const uint8_t *)at, used}, out)) != FTK_OK) {
            ftk_error_copy(&cause, rc);
            FTK_TRY(FTK_FAIL(rc, "statement %zu: %.220s", number, cause.text));
        }
    }
    rc = ftk_buffer_status(out.buffer);
out:
    free(copy);
    return rc;
}

static void
script_free(void *context)
{
    struct script *script = context;

    if (script == NULL)
        return;
    script->step = NULL;
    batch_sql_finish(script->connection, script->suspended, FTK_OK, SIZE_MAX);
    batch_sql_disconnect(script->connection);
    ftk_buffer_release(&script->rows);
    ftk_buffer_release(&script->values);
    ftk_free(script);
}

ftk_status
batch__sql_run(const struct batch *batch, struct batch_step *step)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    struct batch_cursor *cursor = batch->cursor;
    struct script *script = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&script));
    *script = (struct script){.batch = batch, .step = step, .next = 1};
    script->packs = step->out.resp3 && batch_sql_packs(batch->arguments[0]);
    options.flags = batch->writes ? 0 : KILN_SQL_READONLY;
    /* A session counts 16 bytes for each value of a result. */
    options.result_bytes_max = cursor != NULL ? 0 : 4 * (uint64_t)BATCH_REPLY_MAX;
    options.progress = script_is_late;
    options.progress_context = script;
    FTK_TRY(connection_open(step, options, 0, &script->connection));
    FTK_TRY(batch_sql_each(batch->arguments[0], statement_run, script, step->out));
    if (script->next < batch->count)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "there are %zu parameters, but %zu values", script->next / 2,
                         batch->count / 2));
    if (script->suspended == NULL) {
        rc = sql_status(script, kiln_sql_use(script->connection->sql, NULL));
        goto out;
    }
    FTK_ASSERT(cursor != NULL && cursor->suspended.run == NULL);
    ftk_buffer_release(&script->rows);
    script->step = NULL;
    cursor->is_sql = true;
    (void)batch_sql_within(batch->arguments[0], &cursor->time_ms);
    cursor->suspended = (struct batch_suspended){script, script_free};
    script = NULL;
    batch__cursor_page_end(step, true);
out:
    script_free(script);
    return rc;
}

ftk_status
batch__sql_resume(struct batch_step *step)
{
    struct script *script = step->batch->cursor->suspended.run;
    kiln_sql_statement *statement = script->suspended->compiled;
    bool has_more = false;
    uint64_t count;
    ftk_status rc;

    script->batch = step->batch;
    script->step = step;
    FTK_TRY(rows_write(script, statement, 0, BATCH_CURSOR_PAGE_BYTES, &count, &has_more));
    result_write(script, statement, count, has_more, step->out);
    batch__cursor_page_end(step, has_more);
out:
    ftk_buffer_release(&script->rows);
    script->step = NULL;
    return rc;
}
