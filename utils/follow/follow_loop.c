/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_loop.c -- the follower's loop.  Each round sends at most one piece, starts a
 * job if one is due, and reports the lag.  README.md has the invariants.
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "utils/base/kiln_terminal.h"
#include "utils/follow/follow_job.h"

#define ROUND_NS FOLLOW_SECOND
#define PAUSE_NS_MAX (60 * FOLLOW_SECOND) /* between idle pieces, failed jobs, and prunings */
#define STOP_NS (5 * FOLLOW_SECOND)       /* for the last pieces, after a signal */
#define SET_BACK_NS (5 * FOLLOW_SECOND)   /* a larger step back of the clock causes a base */
#define POLL_NS (9 * FOLLOW_SECOND / 2)   /* an idle follower looks for a claim every fifth round */
#define CLAIM_NS (8 * FOLLOW_SECOND)      /* a claim waits this long for a reply */
#define HOUR_NS (3600 * FOLLOW_SECOND)

enum {
    BUSY_BYTES = 1 << 20,         /* after a larger piece, the next round comes twice as soon */
    WEIGHT_BYTES_MIN = 256 << 20, /* less log than this never causes a base */
};

enum state {
    STARTING,  /* the store has not been read yet */
    REREADING, /* the store differs from `end`, and must be read again */
    CLAIMING,  /* `next` or the tip is this follower's claim; a running rival may still reply */
    UNPLACED,  /* the source does not continue at the tip, so the next base begins a chain */
    FOLLOWING, /* the source continues at the tip, as far as is known */
    STOPPED,   /* the same, and the tip is this follower's last piece */
};

struct loop {
    const struct utils_call *call;
    struct follow_source *source;
    struct follow_prefix prefix;
    struct follow_base job;
    uint64_t every_ns, interval_ns;

    enum state state, claimed_state; /* the latter follows CLAIMING */
    struct follow_end end;
    uint64_t weight_begun;    /* the part of the end's weight that the running base replaces */
    uint64_t base_ns, job_ns; /* when the newest and the running base began, by the wall clock */
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES]; /* only if the source has `secret_differs` */
    uint64_t manifest_number;                     /* of its base */

    struct ftk_buffer object; /* of `next`; not empty while its put has not succeeded */
    struct follow_piece next;

    uint64_t read_due_ns, idle_due_ns, poll_due_ns, claim_due_ns; /* monotonic, as all below */
    uint64_t job_due_ns, job_pause_ns, prune_due_ns, stop_ns;

    struct follow_status status;
    struct ftk_error error, job_error; /* of the last round, and the last job */
    char told[FTK_ERROR_TEXT_MAX];
};

/* Asserts the transition, and what holds in the new state. */
static void
state_set(struct loop *loop, enum state state)
{
    static const unsigned successors[] = {
        [STARTING] = 1 << CLAIMING | 1 << UNPLACED | 1 << FOLLOWING,
        [REREADING] = 1 << UNPLACED | 1 << FOLLOWING,
        [CLAIMING] = 1 << REREADING | 1 << UNPLACED | 1 << FOLLOWING,
        [UNPLACED] = 1 << REREADING | 1 << FOLLOWING,
        [FOLLOWING] = 1 << REREADING | 1 << UNPLACED | 1 << FOLLOWING | 1 << STOPPED,
        [STOPPED] = 0};
    const struct follow_piece *tip = &loop->end.tip;

    FTK_ASSERT(successors[loop->state] & 1u << state);
    FTK_ASSERT(state < FOLLOWING ||
               (tip->chain != 0 && follow_identity_equal(tip->identity, loop->source->identity)));
    FTK_ASSERT(state != CLAIMING || (tip->chain != 0 && !loop->job.thread.running));
    FTK_ASSERT(state != STOPPED || (tip->flags & FOLLOW_STOPPED));
    ftk_buffer_clear(&loop->object);
    loop->state = state;
    if (state != REREADING) /* until then, the source keeps its log from the known position */
        loop->status.positioned = state >= FOLLOWING;
}

static uint64_t
pause_grow(uint64_t pause_ns)
{
    return pause_ns == 0 ? ROUND_NS : 2 * pause_ns < PAUSE_NS_MAX ? 2 * pause_ns : PAUSE_NS_MAX;
}

static bool
is_restorable(const struct loop *loop)
{
    if (loop->source->read == NULL)
        return loop->end.base.number != 0;
    return loop->status.positioned && loop->end.base.first >= loop->end.tip.chain;
}

enum secret { SECRET_SAME, SECRET_CHANGED, SECRET_UNKNOWN };

/* A restore needs the secret of its base, which the operator may discard after a key change.  After
 * an error, the next call reads the manifest again. */
static enum secret
secret_compare(struct loop *loop)
{
    struct objects_reader *reader = NULL;
    char name[FOLLOW_NAME_BYTES];
    size_t size;

    if (loop->source->secret_differs == NULL)
        return SECRET_SAME;
    if (loop->manifest_number != loop->end.base.number &&
        objects_reader_open(loop->prefix.store, follow_base_name(name, &loop->end.base), &reader) ==
            FTK_OK &&
        objects_read(reader, loop->manifest, sizeof(loop->manifest), &size) == FTK_OK)
        loop->manifest_number = loop->end.base.number;
    objects_reader_close(reader);
    if (loop->manifest_number != loop->end.base.number)
        return SECRET_UNKNOWN;
    return loop->source->secret_differs(loop->source, loop->manifest) ? SECRET_CHANGED
                                                                      : SECRET_SAME;
}

/* The store has all log before this time.  README.md, invariant 9. */
static void
lag_note(struct loop *loop, uint64_t time_ns)
{
    if (time_ns != 0 && is_restorable(loop) && secret_compare(loop) == SECRET_SAME)
        loop->status.current_ns = loop->source->read != NULL ? time_ns : loop->end.base.time_ns;
}

/* ---- the store's state ----------------------------------------------------------------------- */

static void
gap_tell(struct loop *loop, const char *cause, const char *more)
{
    utils_complain(loop->call, "warning: gap in the backup: %s%s; taking a new base", cause, more);
    loop->status.gaps++;
    loop->job.canceled = true;
    loop->job_due_ns = 0;
}

static void
next_begin(struct loop *loop)
{
    const struct follow_end *end = &loop->end;

    FTK_ASSERT(loop->object.size == 0);
    loop->next = end->tip;
    loop->next.number++;
    loop->next.from = end->tip.to;
    loop->next.flags = follow_end_is_empty(end) ? 0 : FOLLOW_HAD_BASE;
    loop->next.log_bytes = 0;
    ftk_buffer_add(&loop->object, (uint8_t[FOLLOW_PIECE_HEADER]){0}, FOLLOW_PIECE_HEADER);
}

/* Read the end of the prefix, and take the state that the source is admitted to. */
static ftk_status
attach(struct loop *loop)
{
    const struct follow_entry before = loop->end.base;
    const bool was_restorable = is_restorable(loop);
    struct follow_catalog catalog = {0};
    struct follow_admission admission;
    char name[FOLLOW_NAME_BYTES];
    struct follow_end end;
    ftk_status rc;

    FTK_TRY(follow_prefix_read(&loop->prefix, &catalog));
    FTK_TRY(follow_end_read(&loop->prefix, &catalog, &end));
    FTK_TRY(follow_admit(loop->source, &loop->prefix, &end,
                         loop->state == REREADING ? &loop->end.tip : NULL, &admission));
    FTK_TRY(follow_prefix_mark(&loop->prefix));
    const bool is_damaged = end.base.number == before.number && end.base.bytes != before.bytes;

    if (is_damaged) /* it serves no restore */
        end.base = (struct follow_entry){0};
    if (end.base.number != before.number)
        loop->base_ns = end.base.time_ns;
    if (end.lost != 0 && admission.continues == (end.tip.chain != 0))
        gap_tell(loop, follow_piece_name(name, end.lost), " is missing or damaged");
    if (admission.claims)
        utils_complain(loop->call,
                       "note: the last follower did not stop; waiting %d seconds for it",
                       (int)(CLAIM_NS / FOLLOW_SECOND));
    loop->end = end;
    loop->manifest_number = loop->idle_due_ns = 0;
    loop->claimed_state =
        admission.continues && end.lost == 0 && !is_damaged ? FOLLOWING : UNPLACED;
    state_set(loop, admission.claims ? CLAIMING : loop->claimed_state);
    if (!is_restorable(loop) && (was_restorable || end.lost != 0))
        loop->status.current_ns = before.number != 0 ? before.time_ns : end.base.time_ns;
    lag_note(loop, loop->source->read != NULL ? end.tip.time_ns : end.base.time_ns);
out:
    ftk_free(catalog.bases);
    return rc;
}

/* Has another process stored the next piece?  A claim only asks for a piece in reply. */
static ftk_status
next_poll(struct loop *loop)
{
    struct follow_piece piece;
    const ftk_status rc = follow_piece_get(&loop->prefix, loop->end.tip.number + 1, NULL, &piece);

    if (rc == FTK_OK && (piece.flags & FOLLOW_CLAIM) && loop->state == FOLLOWING &&
        piece.place == loop->source->place && follow_position_equal(piece.to, loop->end.tip.to))
        loop->end.tip = piece;
    else if (rc == FTK_OK || rc == FTK_CORRUPT)
        state_set(loop, REREADING);
    else if (rc != FTK_NOTFOUND)
        return rc;
    loop->poll_due_ns = ftk_clock_ns() + POLL_NS;
    return FTK_OK;
}

/* ---- pieces ---------------------------------------------------------------------------------- */

/* Send the waiting base's log again if one piece holds it, so that the base needs no old piece. */
static void
log_repeat(struct loop *loop)
{
    const struct follow_position position = loop->job.entry.position;
    struct ftk_buffer object = {0}, unused;
    struct follow_read read = {.from = position, .to = position, .bytes = &object};

    ftk_buffer_add(&object, loop->object.bytes, FOLLOW_PIECE_HEADER);
    if (loop->source->read(loop->source, &read) == FTK_OK && !read.more && !object.failed &&
        read.to.order >= loop->next.to.order) {
        unused = loop->object;
        loop->object = object;
        object = unused;
        loop->next.from = read.from;
        loop->next.to = read.to;
        loop->next.flags |= FOLLOW_REPEATS;
    }
    ftk_buffer_release(&object);
}

/* Encrypted log does not shrink, and a follower of a busy writer has no time to spare. */
static bool
is_worth_compressing(const struct loop *loop)
{
    return loop->source->secret_differs == NULL && !(loop->next.flags & FOLLOW_PARTIAL) &&
           loop->next.log_bytes <= BUSY_BYTES * ((loop->interval_ns - 1) / FOLLOW_SECOND + 1);
}

/* Leaves `object` empty if there is nothing to store.  *time_out: the source had no more then. */
static ftk_status
piece_make(struct loop *loop, bool base_waits, uint64_t *time_out)
{
    const uint64_t time_ns = ftk_clock_wall_ns(), now_ns = ftk_clock_ns();
    const struct follow_piece *tip = &loop->end.tip;
    struct follow_source *source = loop->source;
    struct follow_piece *next = &loop->next;
    struct follow_read read = {.from = tip->to, .to = tip->to, .bytes = &loop->object};
    bool wanted = base_waits || loop->stop_ns != 0 || now_ns >= loop->idle_due_ns ||
                  (tip->flags & (FOLLOW_PARTIAL | FOLLOW_CLAIM)) != 0;
    ftk_status rc;

    if (loop->state == UNPLACED ? !base_waits : !wanted && now_ns < loop->read_due_ns)
        return FTK_OK;
    next_begin(loop);
    next->place = source->place;
    memcpy(next->identity, source->identity, sizeof(next->identity));
    FTK_TRY(ftk_buffer_status(&loop->object));
    if (loop->state == UNPLACED) { /* a chain begins with an empty piece */
        next->from = next->to = loop->job.entry.position;
        if (loop->job.is_as_restored) /* README.md, invariant 6 */
            next->from = (struct follow_position){0};
        next->chain = next->number;
        next->time_ns = 0;
        next->flags |= FOLLOW_PARTIAL;
    } else {
        FTK_TRY(source->read(source, &read));
        FTK_ASSERT(read.to.order >= read.from.order);
        FTK_TRY(ftk_buffer_status(&loop->object));
        next->to = read.to;
        next->time_ns = read.more ? tip->time_ns : time_ns;
        next->flags |= read.more ? FOLLOW_PARTIAL : loop->stop_ns != 0 ? FOLLOW_STOPPED : 0;
        *time_out = read.more ? 0 : time_ns;
        if (loop->interval_ns > ROUND_NS)
            loop->read_due_ns = now_ns + loop->interval_ns - ROUND_NS / 2;
        if (base_waits && !read.more && source->kind == FOLLOW_DIRECTORY &&
            loop->job.entry.position.order < tip->to.order)
            log_repeat(loop);
    }
    next->log_bytes = loop->object.size - FOLLOW_PIECE_HEADER;
    wanted |= read.more || next->log_bytes > 0 || !follow_position_equal(tip->to, next->to);
    if (wanted && source->will_send != NULL)
        source->will_send(source, (struct follow_position[]){tip->to, next->to});
    if (wanted)
        follow_piece_encode(next, is_worth_compressing(loop), &loop->object);
out:
    if (rc != FTK_OK || !wanted)
        ftk_buffer_clear(&loop->object);
    if (rc != FTK_GAP)
        return rc;
    gap_tell(loop, ftk_error_last()->text, "");
    state_set(loop, UNPLACED);
    return FTK_OK;
}

/* README.md, invariant 2: after an error the next round repeats the same bytes. */
static ftk_status
piece_put(struct loop *loop)
{
    const struct follow_piece *next = &loop->next;
    const uint64_t idle_ns = loop->interval_ns > PAUSE_NS_MAX ? loop->interval_ns : PAUSE_NS_MAX;
    char name[FOLLOW_NAME_BYTES];
    const ftk_status rc = objects_put_new(loop->prefix.store, follow_piece_name(name, next->number),
                                          ftk_buffer_span(&loop->object));

    FTK_ASSERT(next->number == loop->end.tip.number + 1);
    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    ftk_buffer_clear(&loop->object);
    if (rc == FTK_EXISTS) /* a claim, a rival's piece, or a late one of a killed follower */
        return next_poll(loop);
    /* A restore ends at the first piece after its target, so it must begin past a later one. */
    if (next->time_ns != 0 && next->time_ns + SET_BACK_NS < loop->end.tip.time_ns)
        loop->base_ns = loop->job_ns = 0;
    loop->end.tip = *next;
    loop->end.weight += next->log_bytes + FOLLOW_PIECE_WEIGHT;
    loop->poll_due_ns = ftk_clock_ns() + POLL_NS;
    /* One empty piece soon after the last commit makes the times just after it restorable. */
    loop->idle_due_ns = ftk_clock_ns() + (next->log_bytes > 0 ? 2 * loop->interval_ns : idle_ns);
    if (next->flags & FOLLOW_CLAIM)
        loop->claim_due_ns = ftk_clock_ns() + CLAIM_NS;
    else
        state_set(loop, next->flags & FOLLOW_STOPPED ? STOPPED : FOLLOWING);
    return FTK_OK;
}

/* README.md, invariant 4: store a claim, and then wait for a reply to it. */
static ftk_status
claim_run(struct loop *loop)
{
    const uint64_t now_ns = ftk_clock_ns();
    ftk_status rc;

    if (loop->claim_due_ns == 0) {
        ftk_buffer_clear(&loop->object);
        next_begin(loop);
        FTK_TRY(ftk_buffer_status(&loop->object));
        loop->next.flags |= FOLLOW_CLAIM | (loop->end.tip.flags & FOLLOW_PARTIAL);
        follow_piece_encode(&loop->next, false, &loop->object);
        rc = piece_put(loop);
        goto out;
    }
    FTK_TRY(next_poll(loop));
    if (loop->state == CLAIMING && now_ns >= loop->claim_due_ns)
        state_set(loop, loop->claimed_state);
out:
    return rc;
}

static ftk_status
log_send(struct loop *loop)
{
    const bool base_waits = loop->object.size == 0 && follow_job_waits(&loop->job);
    uint64_t time_ns = loop->object.size > 0 ? loop->next.time_ns : 0;
    ftk_status rc = FTK_OK;

    if (loop->object.size == 0)
        FTK_TRY(piece_make(loop, base_waits, &time_ns));
    const bool sends = loop->object.size > 0;

    if (sends)
        FTK_TRY(piece_put(loop));
    else if (loop->state == FOLLOWING && ftk_clock_ns() >= loop->poll_due_ns)
        FTK_TRY(next_poll(loop));
    if (loop->state < FOLLOWING || (loop->end.tip.flags & FOLLOW_CLAIM) ||
        (sends && loop->end.tip.number != loop->next.number))
        goto out;
    lag_note(loop, time_ns);
    if (base_waits) {
        loop->weight_begun = loop->end.weight;
        follow_job_answer(&loop->job, loop->end.tip.number);
    }
out:
    return rc;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void
base_tell(const struct loop *loop, const struct follow_entry *base)
{
    char name[FOLLOW_NAME_BYTES], time[FOLLOW_TIME_BYTES], bytes[FTK_NUMBER_TEXT_MAX];

    follow_time_text(time, base->time_ns);
    if (utils_given(loop->call, UTILS_JSON))
        (void)utils_json_print(loop->call,
                               json_pack("{ss ss so}", "base", follow_base_name(name, base), "time",
                                         time, "stream_bytes", ftk_json_count(base->bytes)));
    else
        printf("%s: stored base %" PRIu64 " of %s, %s\n", loop->call->arguments[1], base->number,
               time, ftk_bytes_text(bytes, base->bytes));
    fflush(stdout);
}

static void
job_finish(struct loop *loop)
{
    const struct follow_base *job = &loop->job;
    const uint64_t now_ns = ftk_clock_ns(), quarter_ns = job->keep_ns / 4;

    if (job->stored) {
        struct follow_end *end = &loop->end;

        end->base = job->entry;
        end->weight -= loop->weight_begun < end->weight ? loop->weight_begun : end->weight;
        loop->base_ns = loop->job_ns;
        if (loop->idle_due_ns > now_ns + 2 * loop->interval_ns)
            loop->idle_due_ns = now_ns + 2 * loop->interval_ns;
        lag_note(loop, loop->source->read != NULL ? end->tip.time_ns : end->base.time_ns);
        base_tell(loop, &job->entry);
    } else if (job->differs && (loop->state == FOLLOWING || loop->source->read == NULL) &&
               loop->state != REREADING) {
        state_set(loop, REREADING);
    }
    if (job->error.status == FTK_CANCELED)
        return;
    loop->job_error = job->error;
    loop->job_pause_ns = job->error.status == FTK_OK ? 0 : pause_grow(loop->job_pause_ns);
    if (loop->job_pause_ns != 0)
        loop->job_due_ns = now_ns + loop->job_pause_ns;
    loop->prune_due_ns =
        now_ns + (quarter_ns != 0 && quarter_ns < PAUSE_NS_MAX ? quarter_ns : PAUSE_NS_MAX);
}

/* A restore never replays much more log than the base's size, or a day's. */
static bool
base_is_due(struct loop *loop)
{
    const uint64_t now_ns = ftk_clock_wall_ns(), time_ns = loop->base_ns;

    if (!is_restorable(loop) || secret_compare(loop) == SECRET_CHANGED ||
        (loop->end.weight > WEIGHT_BYTES_MIN && loop->end.weight > loop->end.base.bytes))
        return true;
    return (now_ns > time_ns ? now_ns - time_ns : time_ns - now_ns) >= loop->every_ns;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static bool
is_final(const struct loop *loop, ftk_status status)
{
    if (status == FTK_BAD_SECRET) /* after a key change, the log still extends the last base */
        return !is_restorable(loop);
    return status == FTK_FOREIGN || status == FTK_UNSUPPORTED || status == FTK_VERSION ||
           (status == FTK_INVALID && loop->state == STARTING);
}

static ftk_status
status_report(struct loop *loop)
{
    const struct ftk_error *error = loop->error.status != FTK_OK ? &loop->error : &loop->job_error;
    const char *text = error->status != FTK_OK ? error->text : "";

    loop->status.has_own_base =
        loop->end.base.number != 0 &&
        follow_identity_equal(loop->end.base.identity, loop->source->identity);
    if (strcmp(text, loop->told) != 0 && loop->stop_ns == 0)
        utils_complain(loop->call, *text != 0 ? "warning: %s; retrying" : "%sworking again", text);
    snprintf(loop->told, sizeof(loop->told), "%s", text);
    loop->status.error = loop->told;
    loop->status.position = loop->end.tip.to;
    if (loop->state == CLAIMING) /* a copy that is refused must not be left with a hold */
        return FTK_OK;
    return loop->source->report(loop->source, &loop->status);
}

/* Returns only an error that ends the follower. */
static ftk_status
round_run(struct loop *loop)
{
    ftk_status rc = FTK_OK, reported;

    if (follow_job_reap(&loop->job))
        job_finish(loop);
    if (loop->state == CLAIMING)
        rc = claim_run(loop);
    if (rc == FTK_OK && loop->state <= REREADING)
        rc = attach(loop);
    if (rc == FTK_OK && loop->state >= UNPLACED && loop->source->read != NULL)
        rc = log_send(loop);
    if (is_final(loop, rc))
        return rc;
    if (is_final(loop, loop->job_error.status)) {
        ftk_error_set(&loop->job_error);
        return loop->job_error.status;
    }
    if (rc != FTK_OK && follow_job_waits(&loop->job)) /* a base that waits pins a checkpoint */
        loop->job.canceled = true;
    if (rc == FTK_OK && loop->error.status != FTK_OK && loop->job_pause_ns != 0)
        loop->job_due_ns = 0; /* the store is back, so a failed job need not wait */
    loop->error.status = rc;
    if (rc != FTK_OK)
        ftk_error_copy(&loop->error, rc);
    reported = status_report(loop);
    if (is_final(loop, reported))
        return reported;
    if (rc != FTK_OK || loop->state < UNPLACED || loop->job.thread.running || loop->stop_ns != 0 ||
        ftk_clock_ns() < loop->job_due_ns)
        return FTK_OK;
    loop->job_ns = ftk_clock_wall_ns();
    if (base_is_due(loop) || ftk_clock_ns() >= loop->prune_due_ns)
        rc = follow_job_start(&loop->job, &loop->prefix, &loop->end, base_is_due(loop));
    return rc;
}

static bool
is_behind(const struct loop *loop)
{
    return loop->error.status == FTK_OK &&
           (loop->state == REREADING ||
            (loop->state == FOLLOWING && (loop->end.tip.flags & (FOLLOW_PARTIAL | FOLLOW_CLAIM))));
}

static ftk_status
base_once(struct loop *loop)
{
    ftk_status rc;

    loop->source->read = NULL;
    loop->source->report = NULL;
    FTK_TRY(attach(loop));
    FTK_TRY(follow_job_start(&loop->job, &loop->prefix, &loop->end, true));
    ftk_thread_join(&loop->job.thread);
    job_finish(loop);
    rc = loop->job.error.status;
    if (rc != FTK_OK)
        ftk_error_set(&loop->job.error);
out:
    return rc;
}

/* Only a new base has the latest commits of a source without log.  A second signal ends it. */
static ftk_status
last_base_take(struct loop *loop)
{
    utils_complain(loop->call, "note: taking a last base; another signal stops at once");
    loop->job.canceled = true;
    ftk_thread_join(&loop->job.thread);
    if (follow_job_reap(&loop->job))
        job_finish(loop);
    if (loop->state != REREADING)
        state_set(loop, REREADING);
    utils_interrupt_forget();
    loop->stop_ns = 0;
    return base_once(loop);
}

static ftk_status
follow(struct loop *loop)
{
    enum secret secret;
    ftk_status rc = FTK_OK;

    while (!utils_interrupted()) {
        const uint64_t begun_ns = ftk_clock_ns(), number = loop->end.tip.number;
        uint64_t round_ns = loop->interval_ns < ROUND_NS ? loop->interval_ns : ROUND_NS;

        FTK_TRY(round_run(loop));
        if (loop->end.tip.number != number && loop->end.tip.log_bytes > BUSY_BYTES)
            round_ns /= 2;
        if (!is_behind(loop))
            follow_job_sleep(&loop->job, begun_ns + round_ns);
    }
    if (loop->source->read == NULL && is_restorable(loop)) {
        rc = last_base_take(loop);
        goto out;
    }
    if (loop->stop_ns == 0)
        loop->stop_ns = ftk_clock_ns() + STOP_NS;
    while (loop->state != STOPPED) {
        FTK_TRY(round_run(loop));
        if (loop->error.status != FTK_OK || ftk_clock_ns() >= loop->stop_ns ||
            (loop->state != REREADING && loop->state != FOLLOWING))
            break;
    }
    if (!is_restorable(loop))
        rc = FTK_FAIL(FTK_CANCELED, "stopped before a base of the present state was complete");
    else if (loop->error.status != FTK_OK || is_behind(loop))
        rc = FTK_FAIL(FTK_CANCELED, "stopped before the latest commits were sent");
    else if ((secret = secret_compare(loop)) == SECRET_UNKNOWN)
        rc = FTK_FAIL(FTK_CANCELED, "stopped while the newest base could not be read");
    else if (secret == SECRET_CHANGED)
        rc = FTK_FAIL(FTK_CANCELED, "stopped before a base with the new secret was complete; keep "
                                    "the old secret, and start again with the new one");
out:
    return rc;
}

/* ---- the command ----------------------------------------------------------------------------- */

static bool
duration_take(const struct utils_call *call, enum utils_option option, uint64_t *ns_inout)
{
    const struct ftk_number_rule rule =
        option == UTILS_INTERVAL
            ? (struct ftk_number_rule){FTK_NUMBER_AGE, 100, 3600000}
            : (struct ftk_number_rule){FTK_NUMBER_AGE, 1000, UINT64_C(36500) * 86400000};
    uint64_t ms = *ns_inout / 1000000;
    const bool good = utils_number(call, option, rule, &ms);

    *ns_inout = ms * 1000000;
    return good;
}

/* After a signal, a follower still has a few seconds for its last pieces. */
static bool
store_canceled(void *context)
{
    struct loop *loop = context;

    if (loop->stop_ns == 0 && utils_interrupted())
        loop->stop_ns = ftk_clock_ns() + (loop->status.positioned ? STOP_NS : 0);
    return loop->stop_ns != 0 && ftk_clock_ns() >= loop->stop_ns;
}

int
follow_run(const struct utils_call *call, struct follow_source *source)
{
    const bool follows = utils_given(call, UTILS_FOLLOW);
    struct loop loop = {
        .call = call, .source = source, .prefix.kind = source->kind, .interval_ns = ROUND_NS};
    const struct objects_options options = {.create = true,
                                            .stall_ms = follows ? 5000 : 0,
                                            .retry_ms = follows ? 1000 : 0,
                                            .canceled = store_canceled,
                                            .context = &loop};
    int result = UTILS_USAGE;
    ftk_status rc;

    memcpy(loop.prefix.identity, source->identity, sizeof(source->identity));
    loop.job.source = source;
    if (!duration_take(call, UTILS_KEEP, &loop.job.keep_ns) ||
        !duration_take(call, UTILS_INTERVAL, &loop.interval_ns))
        goto out;
    loop.every_ns = source->read != NULL ? 24 * HOUR_NS : HOUR_NS;
    if (loop.job.keep_ns != 0 && loop.job.keep_ns / 2 < loop.every_ns)
        loop.every_ns = loop.job.keep_ns / 2;
    if (!duration_take(call, UTILS_EVERY, &loop.every_ns))
        goto out;
    ftk_thread_expect_callbacks(); /* the client and libcurl need large stacks too */
    rc = follow_job_open(&loop.job, call->arguments[1]);
    if (rc == FTK_OK)
        rc = objects_open(call->arguments[1], &options, &loop.prefix.store);
    if (rc == FTK_OK)
        rc = follows ? follow(&loop) : base_once(&loop);
    result = rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, "not backed up");
    follow_job_close(&loop.job);
out:
    objects_close(loop.prefix.store);
    ftk_buffer_release(&loop.object);
    source->close(source);
    return result;
}
