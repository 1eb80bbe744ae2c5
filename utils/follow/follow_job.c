/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_job.c -- see utils/follow/follow_job.h. */
#include "utils/follow/follow_job.h"

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "utils/base/kiln_terminal.h"

#define POLL_NS (FOLLOW_SECOND / 10)

enum { PRUNE_PIECES = 1000, AUDIT_PIECES = 990 }; /* listed at a time: one request */

bool
follow_base_is_canceled(const struct follow_base *base)
{
    return base->canceled || utils_interrupted();
}

static ftk_status
cancel_check(const struct follow_base *job)
{
    return follow_base_is_canceled(job) ? FTK_FAIL(FTK_CANCELED, "interrupted") : FTK_OK;
}

/* ---- a base ---------------------------------------------------------------------------------- */

/* The loop may have sent log past the base's position, for example of a long transaction. */
static ftk_status
first_piece_find(struct follow_base *job)
{
    struct follow_entry *entry = &job->entry;
    struct follow_piece piece;
    ftk_status rc;

    ftk_mutex_lock(&job->mutex);
    job->waits = true;
    ftk_cond_broadcast(&job->changed);
    while (job->waits && !follow_base_is_canceled(job))
        (void)ftk_cond_wait_until(&job->changed, &job->mutex, ftk_clock_ns() + POLL_NS);
    job->waits = false;
    entry->first = job->answer;
    ftk_mutex_unlock(&job->mutex);
    FTK_TRY(cancel_check(job));
    if (follow_base_newest(&job->catalog).first > entry->first)
        FTK_TRY(follow_rival_refusal()); /* it has pruned the numbers that this follower uses */
    for (;; entry->first--) {
        FTK_TRY(follow_piece_get(&job->prefix, entry->first, NULL, &piece));
        if (piece.from.order < entry->position.order ||
            follow_position_equal(piece.from, entry->position))
            break;
        if (piece.number == piece.chain)
            FTK_TRY(FTK_FAIL(FTK_STATE, "the base is older than the log that was sent"));
    }
out:
    return rc;
}

void
follow_base_mark_as_restored(struct follow_base *base)
{
    base->is_as_restored = true;
}

ftk_status
follow_base_begin(struct follow_base *base, struct follow_position position, uint64_t time_ns,
                  uint64_t bytes)
{
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc;

    FTK_ASSERT(base->writer == NULL);
    base->entry = (struct follow_entry){.number = follow_base_newest(&base->catalog).number + 1,
                                        .time_ns = time_ns,
                                        .position = position,
                                        .kind = base->source->kind};
    memcpy(base->entry.identity, base->source->identity, sizeof(base->entry.identity));
    if (base->source->read != NULL)
        FTK_TRY(first_piece_find(base));
    FTK_TRY(objects_writer_open(base->prefix.store, follow_base_name(name, &base->entry),
                                &base->writer));
    objects_writer_expect(base->writer, bytes);
out:
    if (rc != FTK_OK)
        ftk_error_copy(&base->error, rc);
    return rc;
}

ftk_status
follow_base_write(struct follow_base *base, const void *bytes, size_t size)
{
    ftk_status rc;

    FTK_ASSERT(base->writer != NULL);
    FTK_TRY(cancel_check(base));
    FTK_TRY(objects_write(base->writer, bytes, size));
    base->entry.bytes += size;
out:
    if (rc != FTK_OK) /* the engine replaces the message of a callback */
        ftk_error_copy(&base->error, rc);
    return rc;
}

static ftk_status
base_take(struct follow_base *job)
{
    ftk_status rc;

    FTK_TRY(job->source->base(job->source, job));
    FTK_ASSERT(job->writer != NULL);
    FTK_TRY(cancel_check(job));
    FTK_TRY(objects_writer_finish(job->writer));
    job->stored = true;
out:
    /* The close may fail to abort the upload.  MinIO lists it only under its complete name. */
    if (job->writer != NULL && !job->stored)
        follow_base_name(job->unfinished, &job->entry);
    objects_writer_close(job->writer);
    job->writer = NULL;
    return rc;
}

/* ---- the audit ------------------------------------------------------------------------------- */

static ftk_status
piece_audit(void *context, uint64_t number, uint64_t bytes)
{
    struct follow_base *job = context;

    (void)bytes;
    job->audited += number == job->audited + 1;
    return FTK_OK;
}

/* README.md, invariant 9.  Each job lists the next page of the newest base's log. */
static ftk_status
audit(struct follow_base *job)
{
    const struct follow_entry base = follow_base_newest(&job->catalog);
    uint64_t last = job->expected.tip.number;
    ftk_status rc;

    job->differs =
        base.number != job->expected.base.number || base.bytes != job->expected.base.bytes;
    if (job->differs || base.first == 0 || base.first > last)
        return FTK_OK;
    if (job->audited < base.first || job->audited >= last)
        job->audited = base.first - 1;
    if (last > job->audited + AUDIT_PIECES)
        last = job->audited + AUDIT_PIECES;
    rc = follow_pieces_list(&job->prefix, job->audited + 1, last - job->audited, piece_audit, job);
    job->differs = rc == FTK_OK && job->audited < last;
    if (job->audited == job->expected.tip.number) /* the next audit begins at the base again */
        job->audited = 0;
    return rc;
}

/* ---- pruning --------------------------------------------------------------------------------- */

struct pruning {
    struct follow_base *job;
    uint64_t first_kept, next;
};

static ftk_status
piece_prune(void *context, uint64_t number, uint64_t bytes)
{
    struct pruning *pruning = context;
    char name[FOLLOW_NAME_BYTES];

    (void)bytes;
    if (number >= pruning->first_kept)
        return FTK_ANSWER(FTK_EXISTS, "the remaining pieces are needed");
    if (follow_base_is_canceled(pruning->job))
        return cancel_check(pruning->job);
    pruning->next = number + 1;
    return objects_delete(pruning->job->prefix.store, follow_piece_name(name, number));
}

/* README.md, invariant 5. */
static ftk_status
prune(struct follow_base *job)
{
    const struct follow_entry *bases = job->catalog.bases;
    const uint64_t now_ns = ftk_clock_wall_ns();
    const uint64_t since_ns = now_ns > job->keep_ns ? now_ns - job->keep_ns : 0;
    const struct follow_entry *needed = follow_base_at(&job->catalog, since_ns);
    struct pruning pruning = {.job = job, .first_kept = UINT64_MAX, .next = 1};
    char name[FOLLOW_NAME_BYTES];
    size_t i = 0;
    ftk_status rc = FTK_OK;

    for (; needed != NULL && &bases[i] < needed &&
           (bases[i].time_ns <= since_ns || bases[i].time_ns > now_ns);
         i++)
        FTK_TRY(objects_delete(job->prefix.store, follow_base_name(name, &bases[i])));
    for (; i < job->catalog.count; i++)
        if (bases[i].first != 0 && bases[i].first < pruning.first_kept)
            pruning.first_kept = bases[i].first;
    for (uint64_t first = 0; pruning.first_kept != UINT64_MAX && first != pruning.next;) {
        first = pruning.next;
        FTK_TRY(follow_pieces_list(&job->prefix, first, PRUNE_PIECES, piece_prune, &pruning));
    }
out:
    return rc == FTK_EXISTS ? FTK_OK : rc;
}

/* ---- the thread ------------------------------------------------------------------------------ */

static void
job_run(void *context)
{
    struct follow_base *job = context;
    ftk_status rc;

    FTK_TRY(follow_prefix_mark(&job->prefix)); /* an age rule may have deleted the marker */
    FTK_TRY(follow_bases_list(&job->prefix, &job->catalog));
    /* Only an outage is worth another attempt: a refusal means that a right is missing. */
    if (job->unfinished[0] != 0 && job->source->report != NULL &&
        objects_discard_unfinished(job->prefix.store, job->unfinished) != FTK_IO)
        job->unfinished[0] = 0;
    if (job->takes_base) {
        FTK_TRY(base_take(job));
        FTK_TRY(follow_bases_list(&job->prefix, &job->catalog));
    } else {
        FTK_TRY(audit(job));
    }
    if (job->keep_ns != 0 && !job->differs)
        rc = prune(job);
out:
    if (rc != FTK_OK && job->error.status == FTK_OK)
        ftk_error_copy(&job->error, rc);
    ftk_mutex_lock(&job->mutex);
    job->ended = true;
    ftk_cond_broadcast(&job->changed);
    ftk_mutex_unlock(&job->mutex);
}

static bool
store_canceled(void *context)
{
    return follow_base_is_canceled(context);
}

ftk_status
follow_job_open(struct follow_base *job, const char *target)
{
    const struct objects_options options = {
        .create = true, .resume_ms = FOLLOW_RESUME_MS, .canceled = store_canceled, .context = job};

    strcpy(job->unfinished, "bases/"); /* of a follower that was killed */
    ftk_mutex_init(&job->mutex);
    ftk_cond_init(&job->changed);
    return objects_open(target, &options, &job->prefix.store);
}

void
follow_job_close(struct follow_base *job)
{
    job->canceled = true;
    ftk_thread_join(&job->thread);
    objects_close(job->prefix.store);
    ftk_free(job->catalog.bases);
    ftk_cond_release(&job->changed);
    ftk_mutex_release(&job->mutex);
}

ftk_status
follow_job_start(struct follow_base *job, const struct follow_prefix *prefix,
                 const struct follow_end *expected, bool takes_base)
{
    FTK_ASSERT(!job->thread.running && !job->waits && !job->ended);
    job->takes_base = takes_base;
    job->is_as_restored = false;
    job->prefix.kind = prefix->kind;
    memcpy(job->prefix.identity, prefix->identity, sizeof(prefix->identity));
    job->expected = *expected;
    job->stored = job->differs = false;
    job->canceled = false;
    job->error.status = FTK_OK;
    return ftk_thread_start(&job->thread, "follow-base", job_run, job);
}

bool
follow_job_waits(struct follow_base *job)
{
    ftk_mutex_lock(&job->mutex);
    const bool waits = job->waits && !job->canceled;
    ftk_mutex_unlock(&job->mutex);
    return waits;
}

void
follow_job_answer(struct follow_base *job, uint64_t newest_piece)
{
    FTK_ASSERT(newest_piece != 0);
    ftk_mutex_lock(&job->mutex);
    job->answer = newest_piece;
    job->waits = false;
    ftk_cond_broadcast(&job->changed);
    ftk_mutex_unlock(&job->mutex);
}

bool
follow_job_reap(struct follow_base *job)
{
    ftk_mutex_lock(&job->mutex);
    const bool ended = job->ended;
    job->ended = false;
    ftk_mutex_unlock(&job->mutex);
    if (ended)
        ftk_thread_join(&job->thread);
    return ended;
}

void
follow_job_sleep(struct follow_base *job, uint64_t deadline_ns)
{
    uint64_t now_ns;

    ftk_mutex_lock(&job->mutex);
    while (!(job->waits && !job->canceled) && !job->ended && !utils_interrupted() &&
           (now_ns = ftk_clock_ns()) < deadline_ns)
        (void)ftk_cond_wait_until(&job->changed, &job->mutex,
                                  deadline_ns - now_ns < POLL_NS ? deadline_ns : now_ns + POLL_NS);
    ftk_mutex_unlock(&job->mutex);
}
