/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_tasks.c -- kiln index status, kiln index wait: builds in the background.
 *
 * No single command has a thread for tasks, which its close would stop at once.  They go on in
 * `kiln index wait`, behind a drop, in a shell, and in the next program that opens the database.
 */
#include <string.h>

#include "ftk/clock.h"
#include "ftk/json.h"
#include "utils/kiln_command.h"
#include "utils/kiln_names.h"
#include "utils/kiln_progress.h"
#include "utils/kiln_terminal.h"
#include "utils/kiln_text.h"

/* ---- status ---------------------------------------------------------------------------------- */

struct status {
    const char *name; /* NULL: all */
    bool json;
    json_t *objects;
};

static int
status_each(void *context, const kiln_index_info *info)
{
    struct status *status = context;
    const char *state = utils_index_state_name(info->state);
    bool failed = info->state == KILN_INDEX_FAILED;

    if (status->name != NULL && strcmp(status->name, info->name) != 0)
        return 0;
    if (status->json) {
        ftk_json_append(&status->objects,
                        json_pack("{ss ss so so ss? so}", "name", info->name, "state", state,
                                  "records_done", ftk_json_count(info->records_done),
                                  "records_total", ftk_json_count(info->records_total), "failure",
                                  failed ? kiln_status_name(info->failure) : NULL, "reason",
                                  ftk_json_text(failed ? info->reason : NULL)));
        return 0;
    }
    utils_write_escaped(stdout, info->name, strlen(info->name));
    printf("\t%s", state);
    if (failed) {
        putchar('\t');
        utils_write_escaped(stdout, info->reason, strlen(info->reason));
    } else if (info->state != KILN_INDEX_READY) {
        printf("\t%" PRIu64 " of %" PRIu64 " records", info->records_done, info->records_total);
    }
    putchar('\n');
    return 0;
}

static ftk_status
status_write(kiln_txn *txn, struct status *status)
{
    kiln_index index;
    uint64_t tasks;
    ftk_status rc;

    if (status->name != NULL)
        FTK_TRY(kiln_index_find(txn, status->name, &index));
    FTK_TRY(kiln_tasks_count(txn, &tasks));
    FTK_TRY(kiln_index_each(txn, status_each, status));
    if (status->json && !ftk_json_print(stdout,
                                        json_pack("{sO so}", "indexes", status->objects, "tasks",
                                                  ftk_json_count(tasks)),
                                        JSON_COMPACT))
        rc = FTK_FAIL(FTK_NOMEM, "no memory for the output");
    else if (!status->json && status->name == NULL && tasks > 0)
        printf("tasks left: %" PRIu64 "\n", tasks);
out:
    return rc;
}

int
utils_index_status(const struct utils_call *call)
{
    struct status status = {.name = call->argument_count > 1 ? call->arguments[1] : NULL,
                            .json = utils_given(call, UTILS_JSON)};
    struct utils_session session;
    ftk_status rc;
    int result = utils_begin_database(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    status.objects = json_array();
    rc = status_write(session.txn, &status);
    if (rc != FTK_OK)
        result = utils_fail(call, rc, call->arguments[0]);
    json_decref(status.objects);
    return utils_end(call, &session, result);
}

/* ---- wait ------------------------------------------------------------------------------------ */

kiln_status
utils_tasks_wait(kiln_db *db, uint32_t timeout_ms)
{
    enum { SLICE_MS = 200 };
    uint64_t start_ns = ftk_clock_ns();
    kiln_status status;

    do {
        status = kiln_tasks_wait(db, timeout_ms < SLICE_MS ? timeout_ms : SLICE_MS);
        if (status == KILN_TIMEOUT && utils_interrupted())
            status = utils_interrupt_status();
    } while (status == KILN_TIMEOUT &&
             (timeout_ms == UINT32_MAX || (ftk_clock_ns() - start_ns) / 1000000 < timeout_ms));
    return status;
}

int
utils_index_wait(const struct utils_call *call)
{
    struct utils_progress progress = utils_progress_begin(call, "records");
    uint32_t timeout_ms = UINT32_MAX;
    struct utils_session session;
    kiln_status status = KILN_OK;
    kiln_index index = 0;
    int result = utils_begin_database(call, KILN_WRITE, &session);

    if (result != UTILS_OK)
        return result;
    if (utils_given(call, UTILS_TIMEOUT) && call->timeout_ms < UINT32_MAX)
        timeout_ms = (uint32_t)call->timeout_ms;
    if (call->argument_count > 1)
        status = kiln_index_find(session.txn, call->arguments[1], &index);
    utils_txn_abort(&session); /* the steps need the writer's turn */
    if (status == KILN_OK && index == 0)
        status = utils_tasks_wait(session.db, timeout_ms);
    else if (status == KILN_OK)
        status = kiln_index_wait(session.db, index, timeout_ms, utils_progress_show, &progress);
    utils_progress_end(&progress);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    return utils_end(call, &session, status == KILN_TIMEOUT ? UTILS_UNFINISHED : result);
}
