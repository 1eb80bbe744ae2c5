/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_recover.c -- kiln recover: open what needs words to be opened. */
#include <stdio.h>

#include "ftk/json.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_secret.h"

/* KILN_NO_MONITOR keeps other processes out, and fails if any has the database open. */
static kiln_status
recover_open(const struct utils_call *call, uint32_t flags, kiln_db **db_out)
{
    kiln_options options = utils_open_options(
        call, flags | KILN_NO_MONITOR | (utils_given(call, UTILS_LOG_MOVED) ? KILN_LOG_MOVED : 0));
    kiln_status status =
        utils_secret_of_dir(call, call->arguments[0], UTILS_SECRET_OPENS, &options.secret);

    return status == KILN_OK ? kiln_open(call->arguments[0], &options, db_out) : status;
}

/* What the database has now, and what it may have lost. */
static int
tell(const struct utils_call *call, kiln_db *db, bool may_lack)
{
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_status status = kiln_stat_get(db, &stat);

    if (status != KILN_OK)
        return utils_fail(call, status, call->arguments[0]);
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(
            call, json_pack("{so so sb}", "txn_id", ftk_json_count(stat.txn_id), "recovered_txns",
                            ftk_json_count(stat.recovered_txns), "complete", !may_lack));
    printf("%s: at transaction %llu, %llu of them recovered from the log; %s\n", call->arguments[0],
           (unsigned long long)stat.txn_id, (unsigned long long)stat.recovered_txns,
           !may_lack ? "nothing is lost"
           : utils_given(call, UTILS_WITHOUT_LOG)
               ? "any commits that were only in the log are lost"
               : "the commits in the damaged end of the log are lost");
    return UTILS_OK;
}

int
utils_recover(const struct utils_call *call)
{
    uint32_t flags = utils_given(call, UTILS_WITHOUT_LOG) ? KILN_WITHOUT_LOG : 0;
    bool accepts = utils_given(call, UTILS_ACCEPT_LOSS);
    bool moved = utils_given(call, UTILS_LOG_MOVED);
    bool may_lack = false;
    kiln_db *db = NULL;
    kiln_status status, closed;
    int result = UTILS_OK;

    if (moved && call->values[UTILS_RFL_DIR] == NULL)
        return utils_usage_fault(call, "--log-moved needs --rfl-dir, the log's new location");
    status = recover_open(call, flags, &db);
    if (status == KILN_CORRUPT && accepts) { /* the first open shows whether there is a loss */
        may_lack = true;
        status = recover_open(call, flags | KILN_ACCEPT_LOSS, &db);
    }
    if (status != KILN_OK)
        return utils_fail(call, status, call->arguments[0]);
    result = tell(call, db, may_lack);
    closed = kiln_close(db);
    if (closed != KILN_OK && result == UTILS_OK)
        result = utils_fail(call, closed, "close");
    return result;
}
