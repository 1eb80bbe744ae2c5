/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_counter.c -- advances the counter of a table's keys in partitions.
 *
 * The rows of a load do not take their keys from that counter (client/sql/client_sql_keys.c).
 * Without this step, an open connection would generate a lower key than those of the load.
 */
#include <inttypes.h>

#include "load/sink/sink_internal.h"
#include "protocol/partitions/partition_page.h"
#include "sql/sql_partitions.h"

static void
name_add(struct ftk_buffer *text, const char *before, const char *name)
{
    ftk_buffer_printf(text, "%s \"", before);
    for (; *name != '\0'; name++)
        ftk_buffer_add(text, *name == '"' ? "\"\"" : name, *name == '"' ? 2 : 1);
    ftk_buffer_u8(text, '"');
}

/* *highest_out is 0 if no row has a key that the counter could generate. */
static ftk_status
highest_fetch(const struct load_sink *sink, const char *column, int64_t *highest_out)
{
    struct ftk_buffer text = {0};
    kiln_reply *reply = NULL;
    const kiln_reply *rows;
    ftk_status rc;

    *highest_out = 0;
    name_add(&text, "SELECT", column);
    name_add(&text, " FROM", sink->name);
    name_add(&text, " WHERE", column);
    ftk_buffer_printf(&text, " BETWEEN 1 AND %" PRId64 " ORDER BY 1 DESC LIMIT 1",
                      (int64_t)PARTITION_KEYS_END - 1);
    ftk_buffer_u8(&text, 0);
    FTK_TRY(ftk_buffer_status(&text));
    FTK_TRY(kiln_client_sql(sink->client, (const char *)text.bytes, NULL, 0, &sink->call, &reply));
    FTK_TRY(load_array_check(reply, 1));
    rows = client_reply_find(reply->elements, "rows");
    if (rows != NULL && rows->count == 1 && rows->elements->count == 1)
        *highest_out = rows->elements->elements->integer;
out:
    kiln_client_reply_free(reply);
    ftk_buffer_release(&text);
    return rc;
}

ftk_status
sink__counter_advance(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;
    char number[LOAD_NUMBER_BYTES], least[LOAD_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    int64_t highest;
    ftk_status rc;

    if (cluster->counted[0] == '\0' || cluster->session != NULL) /* its SQL uses the counter */
        return FTK_OK;
    FTK_TRY(highest_fetch(sink, cluster->counted, &highest));
    if (highest == 0)
        goto out;
    /* Taking a number also ends a session's block that contains the key. */
    LOAD_ADD(&cluster->to, load_text("KEYRESERVE"), load_text(SQL_COUNTERS),
             load_number(number, sink->target.container), load_number(least, (uint64_t)highest),
             load_text("1"));
    rc = load_sender_transact(&cluster->to, &reply);
out:
    kiln_client_reply_free(reply);
    return rc;
}
