/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_survey.c -- the log is read before a restore makes anything: where does the
 * replay end, and how far could it go?  README.md, rule 7.
 */
#include <stdio.h>
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/txn/log_ops.h"

enum { PROGRESS_BYTES = 16 << 20 };

/* A clock that went back by more may have been far ahead, which must not prevent restores. */
#define CLOCK_BACK_NS_MAX (UINT64_C(7) * 86400 * 1000000000)

/* Of one branch of the log. */
struct survey {
    const struct backup_chain *chain;
    kiln_restore_report report;
    struct ftk_error error; /* FTK_OK: the branch reaches the target */
    bool to_end;
    uint64_t lsn;     /* behind the last commit that is known to be wanted */
    uint64_t commits; /* seen so far */
    uint64_t lsn_told;
    uint64_t time_ns;   /* of the last commit that had one */
    uint64_t backup_ns; /* the backup's time if it is after the target; otherwise 0 */
    uint64_t untimed_id; /* the last commit without a time before the target was passed */
    uint64_t again_id;  /* the last commit that follows a later one, and is not after the target */
    bool passed;        /* no later commit is wanted */
    bool stopped;       /* by commit_look, and not by an error */
};

/* Its number; its time, or 0; and the time that it would have had without a clock step, or 0. */
static ftk_status
commit_decode(const struct rfl_record *record, uint64_t *id_out, uint64_t *ns_out,
              uint64_t *expected_out)
{
    const uint8_t *end = record->body + record->body_size;
    const uint8_t *at = ftk_varint_get(record->body, end, id_out);

    *ns_out = *expected_out = 0;
    while (at != NULL && at < end) {
        struct log_operation op;
        at = log_op_decode(at, end, &op);
        if (op.op == OP_NUMBER) {
            *id_out = op.value_size;
        } else if (op.op == OP_TIME) {
            *expected_out = *ns_out;
            *ns_out = op.value_size;
        }
    }
    if (at != NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "log record at LSN %llu: unknown or malformed operation",
                    (unsigned long long)record->lsn);
}

static void
clock_check(struct survey *survey, uint64_t id, uint64_t ns, uint64_t expected_ns)
{
    kiln_restore_report *report = &survey->report;
    const uint64_t last_ns = survey->time_ns == 0 && survey->backup_ns >= ns + LOG_CLOCK_STEP_NS
                                 ? survey->backup_ns
                                 : survey->time_ns;
    const uint64_t floor_ns = expected_ns > last_ns ? expected_ns : last_ns;
    const uint64_t back_ns = ns < floor_ns ? floor_ns - ns : 0;
    const uint64_t jump_ns = expected_ns != 0 && ns > expected_ns ? ns - expected_ns : 0;

    if (ns == 0)
        return;
    survey->time_ns = ns;
    if (back_ns > report->clock_back_ns) {
        report->clock_back_ns = back_ns;
        report->clock_back_txn_id = id;
    }
    if (jump_ns >= LOG_CLOCK_STEP_NS && jump_ns > report->clock_jump_ns) {
        report->clock_jump_ns = jump_ns;
        report->clock_jump_txn_id = id;
    }
}

/* A commit without a time is wanted when a later one is. */
static void
commit_judge(struct survey *survey, uint64_t id, uint64_t ns, uint64_t lsn_end)
{
    const kiln_restore_options *options = survey->chain->options;
    kiln_restore_report *report = &survey->report;
    bool timed = options->target == KILN_RESTORE_TIME;

    if (timed && ns == 0) {
        survey->untimed_id = id;
        return;
    }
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

static bool
is_before_time(const struct survey *survey, uint64_t ns)
{
    const kiln_restore_options *options = survey->chain->options;

    return options->target == KILN_RESTORE_TIME && ns != 0 && ns <= options->target_value;
}

static ftk_status
record_look(void *context, const struct rfl_record *record)
{
    struct survey *survey = context;
    uint64_t id = 0, ns, expected_ns;
    ftk_status rc;

    if (record->lsn - survey->lsn_told >= PROGRESS_BYTES) {
        survey->lsn_told = record->lsn;
        FTK_TRY(backup__chain_progress(survey->chain, 0));
    }
    rc = FTK_OK;
    if (record->stream != 0 || record->kind != LOG_COMMIT)
        goto out;
    FTK_TRY(commit_decode(record, &id, &ns, &expected_ns));
    clock_check(survey, id, ns, expected_ns);
    survey->report.last_txn_id = id;
    survey->report.last_ns = ns;
    if (survey->passed && is_before_time(survey, ns))
        survey->again_id = id;
    if (!survey->passed)
        commit_judge(survey, id, ns, record->lsn_end);
    if (!survey->passed || survey->lsn == record->lsn_end)
        survey->commits++;
    survey->stopped = survey->passed && !survey->to_end;
    if (survey->stopped)
        rc = FTK_ANSWER(FTK_NOTFOUND, "the restore target was reached");
out:
    return rc;
}

static ftk_status
target_check(struct survey *survey)
{
    kiln_restore_report *report = &survey->report;

    if (survey->chain->options->target == KILN_RESTORE_LATEST)
        return FTK_OK;
    if (!survey->passed)
        return FTK_FAIL(FTK_NOTFOUND,
                        "the backups and log end at transaction %llu, and later commits before "
                        "the target may be missing: provide more log, or restore to the latest",
                        (unsigned long long)report->last_txn_id);
    if (survey->commits != report->commits) {
        report->last_txn_id = survey->untimed_id; /* the latest that the target may mean */
        report->last_ns = 0;
        return FTK_FAIL(FTK_NOTFOUND,
                        "the commits after transaction %llu, up to %llu, have no timestamps "
                        "because archiving was off: restore to a transaction",
                        (unsigned long long)report->txn_id, (unsigned long long)survey->untimed_id);
    }
    if (survey->again_id != 0)
        return FTK_FAIL(FTK_NOTFOUND,
                        "the writer's clock passed the target time and then went back, so that "
                        "time may mean transaction %llu or %llu: restore to one of them",
                        (unsigned long long)report->txn_id, (unsigned long long)survey->again_id);
    return FTK_OK;
}

/* Add the nearest state to the error about a gap or damage in the log.  A long cause loses its
 * middle, because its end has the segment's name and the problem. */
static ftk_status
damage_explain(const struct survey *survey)
{
    enum { HEAD = 60, TAIL = 120 };
    const char *text = ftk_error_last()->text;
    const size_t size = strlen(text);
    char cause[HEAD + sizeof("...") + TAIL];

    if (size < sizeof(cause))
        memcpy(cause, text, size + 1);
    else
        snprintf(cause, sizeof(cause), "%.*s...%.*s", HEAD, text, TAIL, text + size - TAIL);
    if (survey->report.commits == 0)
        return FTK_FAIL(FTK_CORRUPT, "%s; the backups alone give the nearest state", cause);
    return FTK_FAIL(FTK_CORRUPT, "%s; for the nearest state, restore to transaction %llu", cause,
                    (unsigned long long)survey->report.txn_id);
}

static void
branch_survey(struct survey *survey, struct rfl_view *view, size_t branch)
{
    const kiln_restore_options *options = survey->chain->options;
    const uint64_t start = survey->lsn;
    ftk_status rc = FTK_OK;

    if (view != NULL) {
        rfl_view_select(view, branch);
        rc = rfl_view_follow(view, record_look, survey);
    }
    survey->report.log_bytes = survey->lsn - start;
    /* No later commit has to show that a time is reached if the database's own log was read to its
     * end, or if the time is that of the last commit, to the microsecond in which it is printed. */
    if (options->target == KILN_RESTORE_TIME &&
        ((rc == FTK_OK && options->lost_rfl_dir != NULL) ||
         survey->report.last_ns / 1000 == options->target_value / 1000))
        survey->passed = true;
    if (survey->stopped || ((rc == FTK_CORRUPT || rc == FTK_FOREIGN) && survey->passed))
        rc = FTK_OK; /* everything that is wanted is intact */
    if (rc == FTK_OK)
        rc = target_check(survey);
    else if (rc == FTK_CORRUPT)
        rc = damage_explain(survey);
    if (rc != FTK_OK)
        ftk_error_copy(&survey->error, rc);
}

/* A time belongs to the branch with the last commit before it, and a number to the branch that has
 * it.  Otherwise the earlier branch is preferred, if it reaches the target. */
static bool
is_better(const struct survey *next, const struct survey *best)
{
    const kiln_restore_options *options = next->chain->options;

    if (options->target == KILN_RESTORE_TIME && next->report.txn_ns != best->report.txn_ns)
        return next->report.commits > 0 &&
               (best->report.commits == 0 || next->report.txn_ns > best->report.txn_ns);
    if (options->target == KILN_RESTORE_TXN && next->report.txn_id == options->target_value)
        return best->report.txn_id != options->target_value;
    return next->error.status == FTK_OK && best->error.status != FTK_OK &&
           (options->target == KILN_RESTORE_TIME || options->lost_rfl_dir == NULL);
}

/* An error that says nothing about the branch, such as a failed read or a cancellation. */
static bool
has_failed(const struct survey *survey)
{
    const ftk_status rc = survey->error.status;

    return rc != FTK_OK && rc != FTK_NOTFOUND && rc != FTK_CORRUPT && rc != FTK_FOREIGN;
}

/* README.md, rule 10.  *survey_inout is the state before the log.  The view is left on the branch
 * that was chosen. */
static ftk_status
branch_choose(struct survey *survey_inout, struct rfl_view *view, size_t branches)
{
    const struct survey start = *survey_inout;
    const kiln_restore_options *options = start.chain->options;
    struct survey *best = survey_inout;
    bool ambiguous = false;
    size_t chosen = 0;

    branch_survey(best, view, 0);
    for (size_t i = 1; i < branches && options->target != KILN_RESTORE_LATEST; i++) {
        struct survey next = start;

        if (has_failed(best))
            break;
        branch_survey(&next, view, i);
        ambiguous |= next.error.status == FTK_OK && best->error.status == FTK_OK &&
                     next.report.txn_id != best->report.txn_id;
        if (is_better(&next, best) || has_failed(&next)) {
            *best = next;
            chosen = i;
        }
    }
    if (view != NULL)
        rfl_view_select(view, chosen);
    if (best->error.status != FTK_OK) {
        ftk_error_set(&best->error);
        return best->error.status;
    }
    if (ambiguous && options->target == KILN_RESTORE_TXN && options->lost_rfl_dir == NULL &&
        best->report.txn_id != options->target_value)
        return FTK_FAIL(FTK_NOTFOUND,
                        "none of the log's %zu histories has a commit %llu: restore to the "
                        "number of an existing commit, or to a time",
                        branches, (unsigned long long)options->target_value);
    return FTK_OK;
}

/*
 * README.md, rule 11.  The target is before the backup's transaction or time.  A time can still be
 * valid: the backup's time is only an upper bound, and a commit that follows may be earlier.
 */
static ftk_status
early_check(const struct survey *survey, ftk_status status)
{
    const struct backup_in *last = &survey->chain->ins[survey->chain->options->count - 1];
    const uint64_t begun_ns = last->manifest.begun_ns;
    const bool set_back = survey->backup_ns > begun_ns;

    if (has_failed(survey) || (survey->report.commits > 0 &&
                               (!set_back || survey->backup_ns - begun_ns > CLOCK_BACK_NS_MAX)))
        return status;
    if (set_back)
        return FTK_FAIL(FTK_NOTFOUND,
                        "%.100s is newer than the restore target, because the clock was set back "
                        "before it was taken: use an earlier backup, or restore to a transaction",
                        last->name);
    return FTK_FAIL(FTK_NOTFOUND, "%s is newer than the restore target: use an earlier backup",
                    last->name);
}

static ftk_status
first_commit_look(void *context, const struct rfl_record *record)
{
    uint64_t *backup_id = context, id = 0, ns, expected_ns;
    ftk_status rc;

    if (record->stream != 0 || record->kind != LOG_COMMIT)
        return FTK_OK;
    rc = commit_decode(record, &id, &ns, &expected_ns);
    if (rc != FTK_OK)
        return rc;
    if (id > 0 && id <= *backup_id)
        *backup_id = id - 1;
    return FTK_ANSWER(FTK_NOTFOUND, "the first commit was found");
}

/* The kiln_txn_id of the backup's state.  In a shared database it may be lower than the number in
 * the header, and is one below that of the next commit.  The survey reports the log's errors. */
static uint64_t
backup_id_find(const struct backup_chain *chain, struct rfl_view *view, size_t branches)
{
    uint64_t id = backup__chain_header(chain)->snapshot.id;

    for (size_t i = 0; i < branches && chain->options->target == KILN_RESTORE_TXN; i++) {
        rfl_view_select(view, i);
        (void)rfl_view_follow(view, first_commit_look, &id);
    }
    return id;
}

ftk_status
backup__survey(const struct backup_chain *chain, struct rfl_view *view, bool to_end,
               kiln_restore_report *report_inout, uint64_t *lsn_out)
{
    const kiln_restore_options *options = chain->options;
    const struct header *header = backup__chain_header(chain);
    const bool timed = options->target == KILN_RESTORE_TIME;
    const uint64_t start = header->snapshot.lsn;
    const struct rfl_view_info log =
        view != NULL ? rfl_view_describe(view) : (struct rfl_view_info){0};
    const uint64_t first = timed ? header->wall_ns : backup_id_find(chain, view, log.branches);
    const bool early = options->target != KILN_RESTORE_LATEST && options->target_value < first;
    struct survey survey = {.chain = chain,
                            .report = *report_inout,
                            .to_end = to_end || timed, /* the clock may pass the time again */
                            .backup_ns = early && timed ? first : 0,
                            .lsn = start,
                            .lsn_told = start};
    ftk_status rc;

    if (options->target == KILN_RESTORE_TXN)
        survey.report.first_txn_id = survey.report.last_txn_id = survey.report.txn_id = first;
    survey.passed = options->target == KILN_RESTORE_TXN && options->target_value == first;
    rc = early && !timed ? FTK_OK : branch_choose(&survey, view, log.branches);
    if (early)
        rc = early_check(&survey, rc);
    *report_inout = survey.report;
    report_inout->other_histories = (log.branches > 0 ? log.branches - 1 : 0) + log.has_others;
    report_inout->restored_segments = log.restored_segments;
    *lsn_out = survey.lsn;
    return rc;
}
