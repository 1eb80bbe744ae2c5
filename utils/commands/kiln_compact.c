/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_compact.c -- kiln compact and kiln settle. */
#include <stdio.h>

#include "ftk/json.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_progress.h"

/* `work` is kiln_compact, kiln_erase or kiln_settle. */
static int
run_alone(const struct utils_call *call,
          kiln_status (*work)(kiln_db *, int (*)(void *, uint64_t, uint64_t), void *),
          kiln_stat *before_out, kiln_stat *after_out)
{
    struct utils_progress progress = utils_progress_begin(call, "bytes");
    struct utils_session session;
    kiln_status status;
    int result = utils_begin(call, KILN_WRITE, &session);

    if (result != UTILS_OK)
        return result;
    utils_txn_abort(&session); /* the steps need the writer's turn */
    status = kiln_stat_get(session.db, before_out);
    if (status == KILN_OK)
        status = work(session.db, utils_progress_show, &progress);
    utils_progress_end(&progress);
    if (status == KILN_OK)
        status = kiln_stat_get(session.db, after_out);
    return utils_end_with(call, &session, status);
}

int
utils_compact(const struct utils_call *call)
{
    kiln_stat before = {.size = sizeof(before)}, after = {.size = sizeof(after)};
    char one[FTK_NUMBER_TEXT_MAX], other[FTK_NUMBER_TEXT_MAX];
    const bool erases = utils_given(call, UTILS_ERASE); /* as a guest, if there is an owner */
    bool may_ask =
        !erases && (call->shell == NULL || !utils_given(call->shell->call, UTILS_READ_ONLY));
    kiln_status status = may_ask ? utils_compact_by_owner(call, &before, &after) : KILN_NOTFOUND;
    int result = UTILS_OK;

    if (status != KILN_OK && status != KILN_NOTFOUND)
        return utils_fail(call, status, call->arguments[0]);
    if (status == KILN_NOTFOUND)
        result = run_alone(call, erases ? kiln_erase : kiln_compact, &before, &after);
    if (result != UTILS_OK)
        return result;
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call, json_pack("{so so}", "file_bytes_before",
                                                ftk_json_count(before.file_bytes), "file_bytes",
                                                ftk_json_count(after.file_bytes)));
    printf("%s: from %s to %s%s\n", call->arguments[0], ftk_bytes_text(one, before.file_bytes),
           ftk_bytes_text(other, after.file_bytes), erases ? "; deleted data is erased" : "");
    return UTILS_OK;
}

int
utils_settle(const struct utils_call *call)
{
    kiln_stat before = {.size = sizeof(before)}, after = {.size = sizeof(after)};
    char bytes[FTK_NUMBER_TEXT_MAX];
    int result = run_alone(call, kiln_settle, &before, &after);

    if (result != UTILS_OK)
        return result;
    after.merged_bytes -= before.merged_bytes;
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call,
                                json_pack("{so so}", "layers_before", ftk_json_count(before.layers),
                                          "merged_bytes", ftk_json_count(after.merged_bytes)));
    printf("%s: merged %llu layers, which wrote %s\n", call->arguments[0],
           (unsigned long long)before.layers, ftk_bytes_text(bytes, after.merged_bytes));
    return UTILS_OK;
}
