/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_command.c -- see client_command.h.  Its cursors are in sql/client_sql_cursor.c. */
#include "client/client_command.h"

#include "client/client_internal.h"

ftk_status
client_schema_fetch(kiln_client *client, const kiln_client_call *options,
                    struct ftk_buffer *schema_out, uint32_t *partitions_out)
{
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    ftk_buffer_clear(schema_out);
    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    FTK_TRY(client__map_take(&call, 0));
    ftk_buffer_add(schema_out, call.map->schema.bytes, call.map->schema.size);
    *partitions_out = call.map->partition_count;
    rc = call.map->partitioned ? ftk_buffer_status(schema_out)
                               : FTK_FAIL(FTK_STATE, "the database is no longer partitioned");
    client__map_release(&call);
out:
    return rc;
}
