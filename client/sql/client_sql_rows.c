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

    options.flags = KILN_SQL_UNTRUSTED | KILN_SQL_READONLY;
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
client_sql_row_check(const kiln_datum *row, size_t width)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < width; i++)
        bytes += sizeof(*row) + row[i].size;
    if (bytes > BATCH_REPLY_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a row is limited to %d bytes; select less", BATCH_REPLY_MAX);
    return FTK_OK;
}

ftk_status
client_sql_row_write(struct ftk_buffer *rows, const kiln_datum *row, size_t width, bool packs)
{
    ftk_status rc = client_sql_row_check(row, width);

    if (rc == FTK_OK)
        batch_sql_row_write((struct resp_out){rows, true}, row, (uint32_t)width, packs);
    return rc == FTK_OK ? ftk_buffer_status(rows) : rc;
}
