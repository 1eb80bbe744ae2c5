/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_rows.c -- the limits, errors and form of rows, whatever their source. */
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/interrupt.h"

int
client_sql_is_late(void *context, uint64_t done, uint64_t total)
{
    struct client_reading *reading = context;

    (void)done, (void)total;
    reading->interrupted = reading->interrupted || ftk_interrupt_check() != FTK_OK;
    return reading->interrupted || client_call_is_canceled(reading->call) ||
           client__now_ms() >= reading->call->deadline_ms;
}

kiln_sql_options
client_sql_options(struct client_reading *reading)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;

    options.flags = KILN_SQL_UNTRUSTED | KILN_SQL_SQLITE_TYPES | KILN_SQL_READONLY;
    options.memory_bytes_max = BATCH_SQL_MEMORY_MAX;
    options.progress = client_sql_is_late;
    options.progress_context = reading;
    return options;
}

ftk_status
client_sql_status(const struct client_reading *reading, const kiln_sql *session, kiln_status status)
{
    if (status == KILN_CANCELED && !reading->interrupted &&
        (client_call_is_canceled(reading->call) || client__now_ms() >= reading->call->deadline_ms))
        return FTK_FAIL(FTK_TIMEOUT, "the statement exceeds the time limit of its call");
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(session));
}

ftk_status
client_sql_value_write(struct ftk_buffer *rows, size_t start, const kiln_datum *value)
{
    batch_sql_value_write((struct resp_out){rows, true}, value);
    if (rows->size - start > BATCH_REPLY_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a row is limited to %d bytes; select less", BATCH_REPLY_MAX);
    return ftk_buffer_status(rows);
}

void
client_sql_column_write(struct resp_out out, const char *name)
{
    out.buffer->failed |= name == NULL;
    resp_text(out, name != NULL ? name : "");
}

ftk_status
client_sql_rows_end(struct resp_out out, const struct ftk_buffer *rows, uint64_t count)
{
    resp_text(out, "rows");
    resp_array(out, count);
    client_sql_append(out.buffer, rows);
    return ftk_buffer_status(out.buffer);
}
