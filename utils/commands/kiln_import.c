/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_import.c -- kiln import, for an export on standard input. */
#include <unistd.h>

#include "batch/export/export_read.h"
#include "load/base/load_interrupt.h"
#include "load/sink/load_sender.h"
#include "load/sink/load_spool.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_room.h"
#include "utils/base/kiln_streams.h"
#include "utils/base/kiln_terminal.h"
#include "utils/commands/kiln_export.h"

static ftk_status
import_advanced(void *progress, uint64_t done, uint64_t total)
{
    utils_progress_show(progress, done, total);
    return utils_interrupt_status();
}

/* false: reported. */
static bool
usage_is_good(const struct utils_call *call)
{
    if (isatty(STDIN_FILENO)) {
        utils_complain(call, "cannot read an export from a terminal: redirect standard input");
        return false;
    }
    if (utils_given(call, UTILS_ID_MAP) && !utils_given(call, UTILS_NEW_IDS)) {
        utils_complain(call, "--id-map needs --new-ids");
        return false;
    }
    if (utils_given(call, UTILS_NEW_IDS) && call->mirror == NULL) {
        utils_complain(call, "--new-ids needs a partitioned database");
        return false;
    }
    return true;
}

int
utils_export_import(const struct utils_call *call)
{
    struct utils_progress progress = utils_progress_begin(call, UTILS_EXPORT_UNIT);
    const struct export_reading reading = {false, import_advanced, &progress};
    struct utils_session session;
    uint64_t count = 0;
    ftk_status status = FTK_OK;
    int result;

    if (!usage_is_good(call))
        return UTILS_USAGE;
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    if (call->mirror == NULL)
        status = utils_room_check(call, session.db, (struct utils_need){.measure = export_measure});
    if (status == FTK_OK)
        status = export_read(session.txn, stdin, reading, &count);
    utils_progress_end(&progress);
    if (status == FTK_OK)
        status = utils_txn_commit(&session);
    if (status == FTK_OK)
        utils_compression_finish_or_warn(call, &session);
    if (status != FTK_OK && call->mirror != NULL && call->mirror->changed)
        result =
            utils_fail(call, status,
                       "the schema and any part of the data may have been imported; drop those "
                       "collections and containers before you import again");
    else if (status == FTK_FAILED && session.txn == NULL)
        result = utils_fail(call, status,
                            "the import is either complete or absent; the next open will show "
                            "which");
    else if (status == FTK_IN_DOUBT)
        result = utils_fail(call, status, "the import is either complete or absent");
    else if (status == FTK_EXISTS && call->mirror != NULL)
        result = utils_fail(call, status,
                            "nothing was imported; an import creates its tables, views and "
                            "collections itself, so the target must not have them");
    else if (status != FTK_OK)
        result = utils_fail(call, status, "nothing was imported");
    result = utils_end(call, &session, result);
    return result != UTILS_OK ? result : utils_change_answer(call, "count", count);
}

static void
upload_advanced(void *progress, uint64_t done_bytes, uint64_t total_bytes)
{
    utils_progress_show(progress, done_bytes, total_bytes);
}

/* The leader reads the export, in one transaction. */
int
utils_import_remote(const struct utils_call *call, const struct utils_cluster *cluster)
{
    struct utils_progress progress = utils_progress_begin(call, "bytes");
    struct load_spool spool = {.client = cluster->client,
                               .outer = cluster->outer,
                               .timeout_ms = cluster->timeout_ms,
                               .advanced = upload_advanced,
                               .context = &progress};
    const kiln_reply *count;
    kiln_reply *reply = NULL;
    int result;
    ftk_status rc;

    if (!usage_is_good(call))
        return UTILS_USAGE;
    load_interrupt_set(utils_interrupted);
    FTK_TRY(load_spool_upload(&spool, stdin));
    FTK_TRY(LOAD_SPOOL_ADD(&spool, load_text("IMPORT")));
    FTK_TRY(load_spool_commit(&spool, &reply));
    rc = load_array_check(reply, 1);
out:
    utils_progress_end(&progress);
    if (rc == FTK_OK) {
        count = &reply->elements[reply->count - 1];
        result = utils_change_answer(call, "count", (uint64_t)count->integer);
    } else {
        result = utils_fail(call, rc,
                            rc == FTK_IN_DOUBT ? "the import is either complete or absent"
                                               : "nothing was imported");
    }
    kiln_client_reply_free(reply);
    load_spool_release(&spool);
    return result;
}
