/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_client.c -- kiln_client_load, by which the bindings call the loader. */
#include "client/client_command.h"
#include "internal/kiln_client_frontend.h"
#include "load/load.h"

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
frame_load(kiln_client *client, const kiln_client_call *options, kiln_client_loading *loading)
{
    const struct load_request request = {.options.frame = loading->reader, .creates = true};
    struct load_sink sink = {.name = loading->container,
                             .sql_options = KILN_SQL_OPTIONS_INIT,
                             .sql_settings = loading->settings,
                             .sql = loading->sql,
                             .sql_calls = loading->sql_calls,
                             .host = {txn_lend, txn_keep, txn_leave, loading->txn},
                             .client = client,
                             .call = KILN_CLIENT_CALL_INIT,
                             .is_atomic = true,
                             .target.is_strict = true};
    struct load *load = NULL;
    struct ftk_buffer message = {0};
    struct ftk_error error;
    ftk_status rc = FTK_OK;

    if (options != NULL)
        sink.call = *options;
    if (loading->txn == NULL)
        rc = load_sink_connect(&sink, false);
    if (rc == FTK_OK)
        rc = load_run(&request, &sink, &load);
    if (rc != FTK_OK)
        ftk_error_copy(&error, rc);
    const struct load_failure failure = rc == FTK_OK
                                            ? (struct load_failure){.committed = load_count(load)}
                                            : load_fail(load, rc, "", &message);

    loading->committed = failure.committed;
    loading->open = failure.open;
    load_sink_release(&sink);
    load_close(load);
    ftk_buffer_release(&message);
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
