/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_survey.c -- the log is read before a restore makes anything: where does the
 * replay end, and how far could it go?  README.md, rule 7.
 */
#include "engine/backup/backup_internal.h"
#include "engine/txn/log_ops.h"

enum { PROGRESS_BYTES = 16 << 20 };

struct survey {
    const struct backup_chain *chain;
    kiln_restore_report *report;
    bool to_end;
    uint64_t lsn;     /* behind the last commit that is known to be wanted */
    uint64_t commits; /* seen so far */
    uint64_t lsn_told;
    bool passed;  /* no later commit is wanted */
    bool stopped; /* by commit_look, and not by an error */
};

/* Its number, and its time or 0. */
static ftk_status
commit_decode(const struct rfl_record *record, uint64_t *id_out, uint64_t *ns_out)
{
    const uint8_t *end = record->body + record->body_size;
    const uint8_t *at = ftk_varint_get(record->body, end, id_out);

    *ns_out = 0;
    while (at != NULL && at < end) {
        struct log_operation op;
        at = log_op_decode(at, end, &op);
        if (op.op == OP_NUMBER)
            *id_out = op.value_size;
        else if (op.op == OP_TIME)
            *ns_out = op.value_size;
    }
    if (at != NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "log record at LSN %llu: unknown or malformed operation",
                    (unsigned long long)record->lsn);
}

/* A commit without a time is wanted when a later one is. */
static void
commit_judge(struct survey *survey, uint64_t id, uint64_t ns, uint64_t lsn_end)
{
    const kiln_restore_options *options = survey->chain->options;
    kiln_restore_report *report = survey->report;
    bool timed = options->target == KILN_RESTORE_TIME;

    if (timed && ns == 0)
        return;
    if (options->target != KILN_RESTORE_LATEST && (timed ? ns : id) > options->target_value) {
        survey->passed = true;
        return;
    }
    survey->passed = options->target == KILN_RESTORE_TXN && id == options->target_value;
    survey->lsn = lsn_end;
    report->txn_id = id;
    report->txn_ns = ns;
    report->commits = survey->commits + 1;
}

static ftk_status
record_look(void *context, const struct rfl_record *record)
{
    struct survey *survey = context;
    uint64_t id = 0, ns;
    ftk_status rc;

    if (record->lsn - survey->lsn_told >= PROGRESS_BYTES) {
        survey->lsn_told = record->lsn;
        FTK_TRY(backup__chain_progress(survey->chain, 0));
    }
    rc = FTK_OK;
    if (record->stream != 0 || record->kind != LOG_COMMIT)
        goto out;
    FTK_TRY(commit_decode(record, &id, &ns));
    survey->report->last_txn_id = id;
    survey->report->last_ns = ns;
    if (!survey->passed)
        commit_judge(survey, id, ns, record->lsn_end);
    if (!survey->passed || survey->lsn == record->lsn_end)
        survey->commits++;
    survey->stopped = survey->passed && !survey->to_end;
    if (survey->stopped)
        rc = FTK_ANSWER(FTK_NOTFOUND, "no later commit is wanted");
out:
    return rc;
}

static ftk_status
target_check(const struct survey *survey)
{
    const kiln_restore_report *report = survey->report;

    if (survey->chain->options->target == KILN_RESTORE_LATEST)
        return FTK_OK;
    if (!survey->passed)
        return FTK_FAIL(FTK_NOTFOUND,
                        "backups and log end with transaction %llu, and nothing shows that none "
                        "came between it and the target: give more log, or restore to the latest",
                        (unsigned long long)report->last_txn_id);
    if (survey->commits != report->commits)
        return FTK_FAIL(FTK_NOTFOUND,
                        "the commits behind transaction %llu have no time, for the database did "
                        "not archive then: restore to a transaction",
                        (unsigned long long)report->txn_id);
    return FTK_OK;
}

ftk_status
backup__survey(const struct backup_chain *chain, struct rfl_view *view, bool to_end,
               kiln_restore_report *report_inout, uint64_t *lsn_out)
{
    const kiln_restore_options *options = chain->options;
    const struct header *header = backup__chain_header(chain);
    const uint64_t start = header->snapshot.lsn;
    const uint64_t first =
        options->target == KILN_RESTORE_TIME ? header->wall_ns : header->snapshot.id;
    struct survey survey = {
        .chain = chain, .report = report_inout, .to_end = to_end, .lsn = start, .lsn_told = start};
    ftk_status rc = FTK_OK;

    *lsn_out = start;
    if (options->target != KILN_RESTORE_LATEST && options->target_value < first)
        return FTK_FAIL(FTK_NOTFOUND, "%s is of a later state than the target: take an earlier one",
                        chain->ins[options->count - 1].name);
    /* Not so with a time: commits beside the checkpoint are earlier than its header. */
    survey.passed = options->target == KILN_RESTORE_TXN && options->target_value == first;
    if (view != NULL)
        rc = rfl_view_follow(view, record_look, &survey);
    report_inout->log_bytes = survey.lsn - start;
    *lsn_out = survey.lsn;
    if (survey.stopped || (rc == FTK_CORRUPT && survey.passed)) /* all that is wanted is whole */
        rc = FTK_OK;
    return rc != FTK_OK ? rc : target_check(&survey);
}
