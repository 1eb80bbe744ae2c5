/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_reply.c -- KILN.SQL on a partitioned database: all rows in one reply. */
#include "client/client_query.h"
#include "client/sql/client_sql_workspace.h"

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

struct script {
    struct client_call *call;
    struct ftk_reader values;
};

static ftk_status
statement_run(void *context, struct ftk_span text, struct resp_out out)
{
    struct script *script = context;
    struct client_reading reading = {.call = script->call};
    struct client_sql *sql = NULL;
    struct workspace_result result = {0};
    bool more = false;
    ftk_status rc;

    FTK_TRY(client_sql_open(&reading, text, &script->values, NULL, &sql));
    FTK_TRY(client_sql_result_read(sql, BATCH_REPLY_MAX, &result, &more));
    rc = more ? batch_sql_too_big() : client_sql_result_write(&result, 0, out);
out:
    batch_sql_result_clear(&result);
    client_sql_close(sql);
    return rc;
}

ftk_status
client_query_sql(struct client_call *call, const struct ftk_span *arguments, size_t count,
                 struct resp_out out)
{
    struct script script = {.call = call};
    struct ftk_buffer values = {0};
    ftk_status rc;

    if (count % 2 == 0)
        return FTK_FAIL(FTK_INVALID, "each parameter needs a type and a value");
    FTK_TRY(client_sql_values_encode(arguments + 1, count - 1, &values));
    script.values.left = ftk_buffer_span(&values);
    FTK_TRY(batch_sql_each(arguments[0], statement_run, &script, out));
    if (script.values.left.size > 0)
        rc = FTK_FAIL(FTK_INVALID, "there are more values than parameters");
out:
    ftk_buffer_release(&values);
    return rc;
}
