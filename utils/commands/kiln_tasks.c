/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_tasks.c -- kiln index status, kiln index wait: builds in the background.
 *
 * No single command has a thread for tasks, which its close would stop at once.  They go on in
 * `kiln index wait`, behind a drop, in a shell, and in the next program that opens the database.
 * If the owner does not share the database, `kiln index wait` watches its checkpoints.
 */
#include <string.h>

#include "ftk/clock.h"
#include "ftk/json.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_names.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_terminal.h"
#include "load/base/kiln_text.h"
#include "utils/mirror/kiln_mirror.h"

/* ---- status ---------------------------------------------------------------------------------- */

struct status {
    const char *name; /* NULL: all */
    bool json;
    json_t *objects;
    struct utils_mirror *mirror;
};

static int
index_status_write(struct status *status, const kiln_index_info *info)
{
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
    load_write_escaped(stdout, info->name, strlen(info->name));
    printf("\t%s", state);
    if (failed) {
        putchar('\t');
        load_write_escaped(stdout, info->reason, strlen(info->reason));
    } else if (info->state != KILN_INDEX_READY) {
        printf("\t%" PRIu64 " of %" PRIu64 " records", info->records_done, info->records_total);
    }
    putchar('\n');
    return 0;
}

static int
status_each(void *context, const kiln_index_info *info)
{
    struct status *status = context;
    kiln_index_info own = *info;

    utils_mirror_index_state(status->mirror, &own);
    return index_status_write(status, &own);
}

static ftk_status
status_write(kiln_txn *txn, struct status *status)
{
    kiln_index index;
    uint64_t tasks;
    ftk_status rc;

    if (status->name != NULL)
        FTK_TRY(kiln_index_find(txn, status->name, &index));
    if (utils_mirror_is_replicated(status->mirror))
        FTK_TRY(utils_mirror_tasks_count(status->mirror, &tasks));
    else
        FTK_TRY(kiln_tasks_count(txn, &tasks));
    FTK_TRY(kiln_index_each(txn, status_each, status));
    if (status->json && !ftk_json_print(stdout,
                                        json_pack("{sO so}", "indexes", status->objects, "tasks",
                                                  ftk_json_count(tasks)),
                                        JSON_COMPACT))
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for the output");
    else if (!status->json && status->name == NULL && tasks > 0)
        printf("tasks left: %" PRIu64 "\n", tasks);
out:
    return rc;
}

int
utils_index_status(const struct utils_call *call)
{
    struct status status = {.name = call->argument_count > 1 ? call->arguments[1] : NULL,
                            .json = utils_given(call, UTILS_JSON),
                            .mirror = call->mirror};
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

struct wait {
    const struct utils_call *call;
    struct utils_progress progress;
    kiln_index index; /* 0: all tasks, or it has not been looked up yet */
    uint64_t start_ns;
};

/* UINT32_MAX: there is no limit. */
static uint32_t
left_ms(const struct wait *wait)
{
    uint64_t timeout_ms = wait->call->timeout_ms;
    uint64_t passed_ms = (ftk_clock_ns() - wait->start_ns) / 1000000;

    if (!utils_given(wait->call, UTILS_TIMEOUT) || timeout_ms >= UINT32_MAX)
        return UINT32_MAX;
    return passed_ms < timeout_ms ? (uint32_t)(timeout_ms - passed_ms) : 0;
}

/* errors: KILN_READONLY (there is work, which this open cannot do), and as kiln_index_wait. */
static ftk_status
wait_in(struct wait *wait, struct utils_session *session)
{
    ftk_status rc = FTK_OK;

    if (wait->call->argument_count == 1)
        return utils_tasks_wait(session->db, left_ms(wait));
    if (wait->index == 0) {
        rc = utils_txn_begin(session);
        if (rc == FTK_OK)
            rc = kiln_index_find(session->txn, wait->call->arguments[1], &wait->index);
        utils_txn_abort(session);
    }
    if (rc != FTK_OK)
        return rc;
    return kiln_index_wait(session->db, wait->index, left_ms(wait), utils_progress_show,
                           &wait->progress);
}

/* For writing, unless the owner does not share the database.  Reports errors. */
static int
wait_open(const struct utils_call *call, bool again, struct utils_session *session)
{
    kiln_status status = KILN_INUSE; /* a shell that only reads leaves the work to others */

    *session = (struct utils_session){.kind = KILN_READ};
    if (call->mirror != NULL || (call->shell != NULL && call->shell->writable)) {
        session->db = call->mirror != NULL ? call->mirror->db : call->shell->db;
        session->db_lent = true;
        return UTILS_OK;
    }
    if (call->shell == NULL)
        status = utils_open_at_once(call, KILN_SHARED, &session->db);
    if (status == KILN_INUSE)
        return (again ? utils_open_reading_again : utils_open_reading)(call, &session->db);
    return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
}

/* Each look costs the owner a checkpoint, so looks become rarer as the wait grows: a pause is a
 * quarter of the time so far, within these bounds. */
static ftk_status
wait_pause(const struct wait *wait)
{
    enum { SLICE_MS = 50, PAUSE_MS_MAX = 30000 };
    uint64_t pause_ms = (ftk_clock_ns() - wait->start_ns) / 1000000 / 4, slept_ms = 0;

    if (left_ms(wait) == 0)
        return FTK_FAIL(FTK_TIMEOUT,
                        "timed out; the process that has the database open continues the work");
    do {
        ftk_clock_sleep_ns(SLICE_MS * UINT64_C(1000000));
        slept_ms += SLICE_MS;
    } while (slept_ms < pause_ms && slept_ms < PAUSE_MS_MAX && left_ms(wait) > 0 &&
             !utils_interrupted());
    return utils_interrupt_status();
}

int
utils_index_wait(const struct utils_call *call)
{
    struct wait wait = {call, utils_progress_begin(call, "records"), 0, ftk_clock_ns()};
    struct utils_session session;
    ftk_status status = FTK_OK;
    int result = wait_open(call, false, &session);

    while (result == UTILS_OK && (status = wait_in(&wait, &session)) == FTK_READONLY &&
           !session.db_lent) {
        result = utils_end(call, &session, UTILS_OK); /* so that it holds none of their pages */
        if (result != UTILS_OK || (status = wait_pause(&wait)) != FTK_OK)
            break;
        result = wait_open(call, true, &session);
    }
    utils_progress_end(&wait.progress);
    if (result != UTILS_OK)
        return result;
    if (status != FTK_OK)
        result = utils_fail(call, status, call->arguments[0]);
    if (status == FTK_TIMEOUT)
        result = UTILS_UNFINISHED;
    return session.db != NULL ? utils_end(call, &session, result) : result;
}
