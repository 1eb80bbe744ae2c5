/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_fetch.c -- see utils/follow/follow_fetch.h. */
#include "utils/follow/follow_fetch.h"

#include "rfl/rfl_tail.h"
#include "utils/base/kiln_terminal.h"

/* A commit is read a little after its time, and a cluster's leader has another clock. */
#define LATE_NS (5 * FOLLOW_SECOND)
#define READ_NS (FOLLOW_SECOND / 10) /* a read ends about this long after its piece's time */

void
follow_fetch_begin(struct follow_fetch *fetch)
{
    ftk_mutex_init(&fetch->mutex);
    ftk_cond_init(&fetch->changed);
    fetch->ended = fetch->base.first == 0;
}

void
follow_fetch_end(struct follow_fetch *fetch)
{
    ftk_mutex_lock(&fetch->mutex);
    fetch->closing = true;
    ftk_cond_broadcast(&fetch->changed);
    ftk_mutex_unlock(&fetch->mutex);
    for (size_t i = 0; i < FOLLOW_FETCH_THREADS; i++) {
        ftk_thread_join(&fetch->slots[i].thread);
        ftk_buffer_release(&fetch->slots[i].log);
    }
    objects_reader_close(fetch->reader);
    ftk_cond_release(&fetch->changed);
    ftk_mutex_release(&fetch->mutex);
}

ftk_status
follow_fetch_base(struct follow_fetch *fetch, void *bytes_out, size_t capacity, size_t *size_out)
{
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc;

    *size_out = 0;
    FTK_TRY(utils_interrupt_status());
    if (fetch->reader == NULL)
        FTK_TRY(objects_reader_open(fetch->prefix->store, follow_base_name(name, &fetch->base),
                                    &fetch->reader));
    rc = objects_read(fetch->reader, bytes_out, capacity, size_out);
out:
    if (rc != FTK_OK)
        ftk_error_copy(&fetch->error, rc);
    return rc;
}

static void
slot_run(void *context)
{
    struct follow_slot *slot = context;
    struct follow_fetch *fetch = slot->fetch;

    ftk_mutex_lock(&fetch->mutex);
    while (!fetch->closing) {
        const uint64_t number = slot->number;

        if (slot->ready || number == 0) {
            ftk_cond_wait(&fetch->changed, &fetch->mutex);
            continue;
        }
        ftk_mutex_unlock(&fetch->mutex);
        slot->error.status = follow_piece_get(fetch->prefix, number, &slot->log, &slot->piece);
        if (slot->error.status != FTK_OK)
            ftk_error_copy(&slot->error, slot->error.status);
        ftk_mutex_lock(&fetch->mutex);
        slot->ready = true;
        ftk_cond_broadcast(&fetch->changed);
    }
    ftk_mutex_unlock(&fetch->mutex);
}

/* Wait for this piece.  The window ahead of it grows with the pieces read so far. */
static ftk_status
slot_await(struct follow_fetch *fetch, uint64_t number, struct follow_slot **slot_out)
{
    const uint64_t window = 2 + number - fetch->base.first;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&fetch->mutex);
    for (uint64_t i = 0; i < window && i < FOLLOW_FETCH_THREADS; i++) {
        struct follow_slot *slot = &fetch->slots[(number + i) % FOLLOW_FETCH_THREADS];

        if (slot->number == number + i || (fetch->last != 0 && number + i > fetch->last))
            continue;
        FTK_ASSERT(slot->number == 0 || (slot->ready && slot->number < number));
        slot->fetch = fetch;
        slot->number = number + i;
        slot->ready = false;
        if (!slot->thread.running)
            FTK_TRY(ftk_thread_start(&slot->thread, "follow-fetch", slot_run, slot));
    }
    ftk_cond_broadcast(&fetch->changed);
    *slot_out = &fetch->slots[number % FOLLOW_FETCH_THREADS];
    while (!(*slot_out)->ready)
        ftk_cond_wait(&fetch->changed, &fetch->mutex);
    rc = (*slot_out)->error.status;
    if (rc != FTK_OK)
        ftk_error_set(&(*slot_out)->error);
out:
    ftk_mutex_unlock(&fetch->mutex);
    return rc;
}

static ftk_status
piece_seen(void *context, uint64_t number, uint64_t bytes)
{
    (void)context, (void)number, (void)bytes;
    return FTK_ANSWER(FTK_EXISTS, "the log continues");
}

/* README.md, invariant 6.  A running follower may have stored the piece since it was asked for. */
static ftk_status
absence_check(const struct follow_fetch *fetch, uint64_t number)
{
    struct follow_piece piece;
    ftk_status rc = FTK_EXISTS;

    if (number > fetch->base.first)
        rc = follow_pieces_list(fetch->prefix, number + 1, FOLLOW_FETCH_THREADS, piece_seen, NULL);
    if (rc == FTK_EXISTS)
        rc = follow_piece_get(fetch->prefix, number, NULL, &piece);
    return rc == FTK_NOTFOUND ? FTK_CORRUPT : rc;
}

/* README.md, invariant 6.  A chain's first piece stands for the base that it was begun for. */
static bool
may_have_commits(const struct follow_piece *piece, struct ftk_span log)
{
    if (piece->number == piece->chain)
        return piece->from.order != 0;
    return !rfl_runs_are_internal(log);
}

ftk_status
follow_fetch_gap_note(struct follow_fetch *fetch, uint64_t number)
{
    struct ftk_buffer log = {0};
    struct follow_piece piece;
    ftk_status rc;

    fetch->met_gap = true;
    if (fetch->target_ns != 0 || fetch->prefix->kind != FOLLOW_DIRECTORY)
        return FTK_OK;
    do
        rc = follow_piece_get(fetch->prefix, number++, &log, &piece);
    while (rc == FTK_OK && !may_have_commits(&piece, ftk_buffer_span(&log)));
    ftk_buffer_release(&log);
    if (rc == FTK_OK)
        return rc;
    if (rc == FTK_NOTFOUND)
        rc = follow_pieces_list(fetch->prefix, number, 1, piece_seen, NULL);
    fetch->gap_is_empty = rc == FTK_OK;
    if (rc == FTK_EXISTS || rc == FTK_CORRUPT) /* a missing or damaged piece may have had commits */
        return FTK_OK;
    return rc;
}

bool
follow_fetch_is_covered(const struct follow_fetch *fetch)
{
    if (fetch->target_ns == 0)
        return !fetch->met_gap || fetch->gap_is_empty;
    return fetch->complete_ns / 1000 >= fetch->target_ns / 1000 ||
           (follow_base_is_current(fetch->prefix, &fetch->base) &&
            fetch->base.time_ns / 1000 == fetch->target_ns / 1000);
}

static bool
continues(const struct follow_piece *piece, const struct follow_piece *previous)
{
    if (piece->chain != previous->chain)
        return false;
    if (piece->flags & FOLLOW_REPEATS)
        return piece->from.order <= previous->to.order && previous->to.order <= piece->to.order;
    return follow_position_equal(piece->from, previous->to);
}

static bool
may_pass_target(const struct follow_fetch *fetch, const struct follow_slot *slot)
{
    if (slot->log.size == 0)
        return false;
    return (slot->piece.flags & FOLLOW_PARTIAL) != 0 ||
           slot->piece.time_ns + READ_NS > fetch->target_ns;
}

/* Sets `ended`, or returns the next piece's log. */
static ftk_status
piece_next(struct follow_fetch *fetch, struct ftk_span *bytes_out)
{
    const struct follow_piece *previous = &fetch->previous;
    const uint64_t number = previous->number != 0 ? previous->number + 1 : fetch->base.first;
    struct follow_slot *slot = NULL;
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc = slot_await(fetch, number, &slot);

    fetch->ended = true;
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? absence_check(fetch, number) : rc;
    if (previous->number != 0 && slot->piece.chain == number)
        return follow_fetch_gap_note(fetch, number);
    if (fetch->cuts && may_pass_target(fetch, slot))
        return FTK_OK;
    if (!follow_identity_equal(slot->piece.identity, fetch->base.identity) ||
        (previous->number != 0 && !continues(&slot->piece, previous)))
        return FTK_FAIL(FTK_CORRUPT, "the object %s does not continue the one before it",
                        follow_piece_name(name, number));
    fetch->previous = slot->piece;
    fetch->complete_ns = slot->piece.time_ns;
    fetch->ended = number == fetch->last ||
                   (fetch->target_ns != 0 && fetch->complete_ns > fetch->target_ns + LATE_NS);
    *bytes_out = ftk_buffer_span(&slot->log);
    return FTK_OK;
}

/* The latest time whose state the base and the log that was returned can give. */
static uint64_t
covered_ns(const struct follow_fetch *fetch)
{
    if (fetch->complete_ns != 0 && !follow_base_is_current(fetch->prefix, &fetch->base))
        return fetch->complete_ns;
    return fetch->complete_ns > fetch->base.time_ns ? fetch->complete_ns : fetch->base.time_ns;
}

/* The log has ended before the target.  `status` is FTK_CORRUPT if a bad piece has ended it. */
static ftk_status
shortfall_explain(const struct follow_fetch *fetch, ftk_status status)
{
    const bool has_backlog = (fetch->previous.flags & FOLLOW_PARTIAL) != 0;
    const struct ftk_error cause = *ftk_error_last();
    char time[FOLLOW_TIME_BYTES];

    follow_time_text(time, covered_ns(fetch));
    if (status == FTK_CORRUPT)
        return FTK_FAIL(status, "%.100s; the log before it reaches --to-time %s", cause.text, time);
    if (fetch->target_ns == 0)
        return FTK_FAIL(FTK_GAP,
                        "the backup has a gap after %s and no base after the gap, so later commits "
                        "are missing; --accept-loss gives the state before the gap",
                        time);
    if (fetch->met_gap || (fetch->has_later_base && has_backlog))
        return FTK_FAIL(FTK_GAP,
                        "the time lies in a gap of the backup, which begins at %s; --accept-loss "
                        "gives the state before the gap, and kiln backup info lists all periods",
                        time);
    return FTK_FAIL(FTK_NOTFOUND,
                    "the backup ends at %s, and later commits may be missing; --accept-loss gives "
                    "all that it has",
                    time);
}

ftk_status
follow_fetch_log(struct follow_fetch *fetch, struct ftk_span *bytes_out)
{
    ftk_status rc = FTK_OK;

    *bytes_out = (struct ftk_span){0};
    while (rc == FTK_OK && !fetch->ended && bytes_out->size == 0)
        if ((rc = utils_interrupt_status()) == FTK_OK)
            rc = piece_next(fetch, bytes_out);
    if (rc == FTK_CORRUPT &&
        (fetch->is_lenient || (fetch->target_ns != 0 && follow_fetch_is_covered(fetch))))
        rc = FTK_OK;
    if (bytes_out->size > 0 || fetch->base.first == 0)
        return rc;
    if (rc == FTK_OK && (fetch->may_fall_short || follow_fetch_is_covered(fetch)))
        return rc;
    if (rc == FTK_OK || rc == FTK_CORRUPT)
        rc = shortfall_explain(fetch, rc);
    ftk_error_copy(&fetch->error, rc);
    return rc;
}

struct follow_position
follow_fetch_reach(const struct follow_restore *restore)
{
    const struct follow_fetch *fetch = restore->fetch;

    if (restore->target != KILN_RESTORE_LATEST || fetch->cuts)
        return (struct follow_position){FOLLOW_ANY_END, 0};
    if (fetch->met_gap || fetch->base.first == 0)
        return (struct follow_position){FOLLOW_ANY_END, restore->newest_base};
    return fetch->previous.to;
}
