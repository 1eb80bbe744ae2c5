/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_reply.c -- KILN.SQL on a partitioned database: all rows in one reply. */
#include "batch/batch_sql.h"
#include "client/client_query.h"
#include "client/sql/client_sql_internal.h"

ftk_status
client_sql_values_encode(const struct ftk_span *words, size_t count, struct ftk_buffer *values)
{
    for (size_t i = 0; i < count; i += 2) {
        kiln_datum datum;
        ftk_status rc = batch_sql_value_read(words[i], words[i + 1], &datum);

        if (rc != FTK_OK)
            return rc;
        partition_datum_put(values, &datum);
    }
    return ftk_buffer_status(values);
}

static ftk_status
statement_run(struct client_call *call, struct ftk_span text, struct ftk_reader *values,
              struct resp_out out)
{
    struct client_reading reading = {.call = call};
    struct client_sql *sql = NULL;
    bool more = false;
    ftk_status rc;

    FTK_TRY(client_sql_open(&reading, text, values, &sql));
    resp_map(out, 4);
    FTK_TRY(client_sql_rows(sql, CLIENT_SQL_REPLY_MAX, out, &more));
    resp_text(out, "changes");
    resp_integer(out, 0);
    resp_text(out, "last_id");
    resp_integer(out, 0);
    if (more || out.buffer->size > CLIENT_SQL_REPLY_MAX)
        rc = client_sql_too_big();
out:
    client_sql_close(sql);
    return rc;
}

static ftk_status
statements_run(struct client_call *call, const char *text, struct ftk_reader values,
               struct resp_out out)
{
    size_t count = 0, used;

    for (const char *at = text; kiln_sql_classify(at, &used) != KILN_SQL_EMPTY; at += used)
        count++;
    resp_array(out, count);
    for (size_t number = 1; number <= count; number++, text += used) {
        struct ftk_error cause;
        ftk_status rc;

        (void)kiln_sql_classify(text, &used);
        rc = statement_run(call, (struct ftk_span){(const uint8_t *)text, used}, &values, out);
        if (rc != FTK_OK) {
            ftk_error_copy(&cause, rc);
            return FTK_FAIL(rc, "statement %zu: %.220s", number, cause.text);
        }
    }
    if (values.left.size > 0)
        return FTK_FAIL(FTK_INVALID, "there are more values than parameters");
    return FTK_OK;
}

ftk_status
client_query_sql(struct client_call *call, const struct ftk_span *arguments, size_t count,
                 struct resp_out out)
{
    struct ftk_buffer text = {0}, values = {0};
    ftk_status rc;

    if (count % 2 == 0)
        return FTK_FAIL(FTK_INVALID, "each parameter needs a type and a value");
    ftk_buffer_add(&text, arguments[0].bytes, arguments[0].size);
    ftk_buffer_u8(&text, 0);
    FTK_TRY(ftk_buffer_status(&text));
    if (strlen((char *)text.bytes) != arguments[0].size)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the SQL contains a zero byte"));
    FTK_TRY(client_sql_values_encode(arguments + 1, count - 1, &values));
    rc = statements_run(call, (char *)text.bytes,
                        (struct ftk_reader){.left = ftk_buffer_span(&values)}, out);
out:
    ftk_buffer_release(&text);
    ftk_buffer_release(&values);
    return rc;
}
