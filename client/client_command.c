/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_command.c -- see client_command.h. */
#include "client/client_command.h"

#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/mem.h"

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

ftk_status
client_cursor_open(kiln_client *client, const char *text, const struct client_binder *binder,
                   const kiln_client_call *given, kiln_client_cursor **cursor_out)
{
    struct sql_token *names = NULL;
    kiln_item *items = NULL;
    kiln_client_call options;
    char name[SQL_NAME_BYTES];
    size_t count;
    ftk_status rc;

    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    options.size = sizeof(options);
    options.flags |= KILN_CLIENT_WRITE;
    FTK_TRY(client_sql_parameters_find(text, &names, &count));
    FTK_TRY(FTK_NEW_ARRAY(&items, count + 1));
    for (uint32_t i = 0; i < count; i++) {
        kiln_datum value;

        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)names[i].size, names[i].text);
        FTK_TRY(binder->parameter(binder->context, i, names[i].size > 0 ? name : NULL, &value));
        items[i].type = (kiln_type)value.type;
        if (value.type == KILN_TEXT || value.type == KILN_BYTES)
            items[i].data = (kiln_slice){value.data, value.size};
        else if (value.type == KILN_DOUBLE)
            items[i].real = value.real;
        else
            items[i].integer = value.integer;
    }
    rc = kiln_client_sql_open(client, text, items, count, &options, cursor_out);
out:
    sqlite3_free(names);
    ftk_free(items);
    return rc;
}
