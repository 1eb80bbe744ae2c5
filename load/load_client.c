/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_client.c -- kiln_client_load, by which the bindings call the loader. */
#include "client/client_command.h"
#include "client/client_link.h"
#include "internal/kiln_client_frontend.h"
#include "load/load.h"

enum { ADDRESS_BYTES = NET_ADDRESS_MAX + PARTITION_NAME_BYTES + 16 };

static ftk_status
txn_lend(void *context, kiln_db **db_out, kiln_txn **txn_out)
{
    (void)db_out;
    *txn_out = context;
    return FTK_OK;
}

/* The caller ends the transaction, or its savepoint. */
static ftk_status
txn_keep(void *context, uint64_t count)
{
    (void)count;
    return kiln_records_flush(context);
}

static void
txn_leave(void *context)
{
    (void)context;
}

static ftk_status
cluster_open(struct load_sink *sink, struct load_route *route, struct client_channel *channel,
             char address[ADDRESS_BYTES])
{
    char member[NET_ADDRESS_MAX] = "";
    struct partition_name name = {.partition = PARTITION_NONE};
    struct partition_map map = {0};
    ftk_status rc;

    snprintf(name.database, sizeof(name.database), "%s", client_database(sink->client));
    client_link_init(route->link, channel, &name);
    (void)client_member(sink->client, 0, member);
    snprintf(address, ADDRESS_BYTES, "kiln://%s/%s", member, name.database);
    route->address = address;
    route->patience_ms = sink->call.timeout_ms != 0 ? sink->call.timeout_ms : CLIENT_LINK_RETRY_MS;
    rc = client_map_fetch(sink->client, &sink->call, &map);
    if (rc == FTK_OK || rc == FTK_STATE) /* the latter: it has no partitions */
        rc = rc == FTK_OK ? load_sink_partitions(sink, false) : load_sink_replicas(sink, route);
    partition_map_release(&map);
    return rc;
}

static ftk_status
frame_load(kiln_client *client, const kiln_client_call *options, kiln_client_loading *loading)
{
    const struct load_request request = {.options.frame = loading->reader, .creates = true};
    struct client_channel channel = {.client = client, .wait_ms = CLIENT_LINK_REPLY_MS};
    struct load_route route = {.link = &(struct client_link){0}, .line = -1, .creates = true};
    struct load_sink sink = {.name = loading->container,
                             .sql_options = KILN_SQL_OPTIONS_INIT,
                             .sql_settings = loading->settings,
                             .sql = loading->sql,
                             .sql_calls = loading->sql_calls,
                             .host = {txn_lend, txn_keep, txn_leave, loading->txn},
                             .client = client,
                             .call = KILN_CLIENT_CALL_INIT,
                             .target.is_strict = true};
    char address[ADDRESS_BYTES];
    struct load *load = NULL;
    struct ftk_error error;
    ftk_status rc = FTK_OK;

    if (options != NULL)
        sink.call = *options;
    if (loading->txn == NULL)
        rc = cluster_open(&sink, &route, &channel, address);
    if (rc == FTK_OK)
        rc = load_run(&request, &sink, &load);
    if (rc != FTK_OK)
        ftk_error_copy(&error, rc);
    const struct load_failure failure =
        rc == FTK_OK ? (struct load_failure){.committed = load_count(load)} : load_fail(load, rc);

    loading->committed = failure.committed;
    loading->open = failure.open;
    load_close(load);
    load_sink_release(&sink);
    client_channel_close(&channel);
    if (rc != FTK_OK)
        ftk_error_set(&error);
    return rc;
}

/* With a transaction, the error is that of kiln_error_last. */
kiln_status
kiln_client_load(kiln_client *client, const kiln_client_call *options, kiln_client_loading *loading)
{
    if (loading->txn != NULL)
        return frame_load(client, options, loading);
    client__enter();
    return client__leave(frame_load(client, options, loading));
}
