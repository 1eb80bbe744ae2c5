/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_index.c -- a call that only creates an index in a replicated database.
 *
 * KILN.SQL is one transaction, so it would hold the writer lock during the build.  A session's
 * statement may take several, and builds in the background (sql/schema/sql_indexes.h).
 */
#include "client/sql/client_sql_script.h"
#include "client/sql/client_sql_workspace.h"
#include "sql/sql_classify.h"
#include "sql/sql_switches.h"

bool
client_sql_only_indexes(const char *text)
{
    size_t used;

    while (kiln_sql_classify(text, &used) != KILN_SQL_EMPTY && sql_switch_of(text) != 0)
        text += used;
    return sql_statement_indexes(text) && kiln_sql_classify(text + used, &used) == KILN_SQL_EMPTY;
}

struct indexing {
    kiln_client_session *session;
    uint64_t due_ms;
    bool packs;
    struct ftk_buffer text;
};

static ftk_status
statement_run(void *context, struct ftk_span text, struct resp_out out)
{
    struct indexing *indexing = context;
    struct client_statement statement = {.due_ms = indexing->due_ms};
    ftk_status rc;

    ftk_buffer_clear(&indexing->text);
    ftk_buffer_add(&indexing->text, text.bytes, text.size);
    ftk_buffer_u8(&indexing->text, 0);
    FTK_TRY(ftk_buffer_status(&indexing->text));
    statement.text = (const char *)indexing->text.bytes;
    FTK_TRY(client_session_run(indexing->session, &statement));
    rc = client_sql_result_write(&(struct workspace_result){.packs = indexing->packs}, 0, out);
out:
    return rc;
}

ftk_status
client_sql_index_run(struct client_call *call, struct ftk_span text, kiln_reply **reply_out)
{
    const kiln_client_call options = {.size = sizeof(options), .flags = KILN_CLIENT_WRITE};
    struct indexing indexing = {.due_ms = call->deadline_ms, .packs = batch_sql_packs(text)};
    struct ftk_buffer reply = {0};
    struct ftk_error error;
    ftk_status rc;

    FTK_TRY(client_session_open(call->client, &options, &indexing.session));
    FTK_TRY(batch_sql_each(text, statement_run, &indexing, (struct resp_out){&reply, true}));
    rc = client_reply_parse(ftk_buffer_span(&reply), reply_out);
out:
    error = *ftk_error_last();
    kiln_client_session_close(indexing.session);
    ftk_error_set(&error);
    ftk_buffer_release(&indexing.text);
    ftk_buffer_release(&reply);
    return rc;
}
