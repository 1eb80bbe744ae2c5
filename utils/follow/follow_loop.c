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
#define HOUR_NS (3600 * FOLLOW_SECOND)

enum {
    BUSY_BYTES = 1 << 20,         /* after a larger piece, the next round comes twice as soon */
    PIECE_WEIGHT = 16 << 10,      /* a request costs a restore about as much as these bytes */
    WEIGHT_BYTES_MIN = 256 << 20, /* less log than this never causes a base */
};

struct loop {
    const struct utils_call *call;
    struct follow_source *source;
    struct follow_prefix prefix;
    struct follow_base job;
    uint64_t every_ns;

    bool attached, was_attached; /* `tip` and `base` were read from the store */
    bool collided;               /* another process has stored a piece since this one started */
    bool positioned;             /* the source continues at tip.to, as far as is known */
    struct follow_piece tip;     /* the newest piece; only its number if it is damaged */
    bool owns_tip;               /* this process stored it */
    struct follow_entry base;    /* the newest; number 0: there is none */
    uint64_t weight;             /* of the log after that base */
    uint64_t weight_begun;       /* the part of it that the running base replaces */
    uint64_t base_ns, job_ns;    /* when those bases began, by this process's wall clock */
    bool has_hole;               /* a piece of that log is missing */
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES]; /* only if the source has `secret_differs` */
    uint64_t manifest_number;                     /* of its base */

    struct ftk_buffer object; /* of `next`; not empty while its put has not succeeded */
    struct follow_piece next;
    bool hurries;

    uint64_t idle_due_ns, idle_pause_ns; /* monotonic, as all below */
    uint64_t job_due_ns, job_pause_ns, prune_due_ns, stop_ns;

    struct follow_status status;
    struct ftk_error error, job_error; /* of the last round, and the last job */
    char told[FTK_ERROR_TEXT_MAX];
};

static uint64_t
pause_grow(uint64_t pause_ns)
{
    return pause_ns == 0 ? ROUND_NS : 2 * pause_ns < PAUSE_NS_MAX ? 2 * pause_ns : PAUSE_NS_MAX;
}

static bool
is_restorable(const struct loop *loop)
{
    if (loop->source->read == NULL)
        return loop->base.number != 0;
    return loop->positioned && !loop->has_hole && loop->base.first >= loop->tip.chain;
}

/* ---- the store's state ----------------------------------------------------------------------- */

static ftk_status
piece_note(void *context, uint64_t number, uint64_t bytes)
{
    struct loop *loop = context;

    loop->has_hole |= number != loop->tip.number + 1;
    loop->tip.number = number;
    loop->weight += bytes + PIECE_WEIGHT;
    return FTK_OK;
}

static void
newest_base_note(struct loop *loop, const struct follow_catalog *catalog)
{
    const uint64_t before = loop->base.number;

    loop->base = catalog->count > 0 ? catalog->bases[catalog->count - 1] : (struct follow_entry){0};
    if (loop->base.number != before)
        loop->base_ns = loop->base.time_ns;
}

/* Is the tip so young that another follower, which did not stop, may still be running? */
static bool
tip_is_live(const struct loop *loop, uint64_t age_ns_max)
{
    const uint64_t now_ns = ftk_clock_wall_ns(), time_ns = loop->tip.time_ns;

    return !loop->owns_tip && !(loop->tip.flags & FOLLOW_STOPPED) &&
           (now_ns > time_ns ? now_ns - time_ns : time_ns - now_ns) < age_ns_max;
}

static void
gap_tell(struct loop *loop)
{
    utils_complain(loop->call, "warning: gap in the backup: %s; taking a new base",
                   ftk_error_last()->text);
    loop->positioned = false;
    loop->status.gaps++;
    loop->job.canceled = true;
    loop->job_due_ns = 0;
}

static ftk_status
attach(struct loop *loop)
{
    struct follow_catalog catalog = {0};
    uint64_t number;
    ftk_status rc;

    FTK_TRY(follow_prefix_claim(&loop->prefix));
    FTK_TRY(follow_bases_list(&loop->prefix, &catalog));
    newest_base_note(loop, &catalog);
    number = loop->base.first;
    loop->tip = (struct follow_piece){.number = number > 0 ? number - 1 : 0};
    loop->weight = 0;
    loop->has_hole = loop->owns_tip = loop->positioned = false;
    FTK_TRY(follow_pieces_list(&loop->prefix, number, 0, piece_note, loop));
    if (loop->tip.number > number)
        number = loop->tip.number;
    if (number != 0 && loop->source->read == NULL)
        FTK_TRY(FTK_FAIL(FTK_FOREIGN, "the prefix holds a continuous backup; add --follow, or use "
                                      "another prefix"));
    if (number != 0) {
        rc = follow_piece_get(&loop->prefix, number, NULL, &loop->tip);
        loop->tip.number = number;
        loop->positioned = rc == FTK_OK;
    }
    if (rc == FTK_CORRUPT || rc == FTK_NOTFOUND)
        gap_tell(loop);
    else if (rc != FTK_OK)
        goto out;
    if (loop->positioned && loop->tip.place != loop->source->place &&
        tip_is_live(loop, 2 * PAUSE_NS_MAX))
        FTK_TRY(follow_rival_refusal());
    if (is_restorable(loop))
        loop->status.current_ns = loop->source->read ? loop->tip.time_ns : loop->base.time_ns;
    loop->attached = loop->was_attached = true;
    rc = FTK_OK;
out:
    ftk_free(catalog.bases);
    return rc;
}

/* ---- pieces ---------------------------------------------------------------------------------- */

/* The source does not continue at the tip.  README.md, invariant 4. */
static ftk_status
gap_accept(struct loop *loop)
{
    if (!loop->owns_tip && (loop->collided || loop->tip.place != loop->source->place))
        return follow_rival_refusal();
    gap_tell(loop);
    if (tip_is_live(loop, 5 * ROUND_NS)) /* a running rival takes the next number meanwhile */
        loop->job_due_ns = ftk_clock_ns() + 2 * ROUND_NS;
    return FTK_OK;
}

/* Leaves `object` empty if there is nothing to store.  *time_out: the source had no more then. */
static ftk_status
piece_make(struct loop *loop, bool base_waits, uint64_t *time_out)
{
    const uint64_t time_ns = ftk_clock_wall_ns();
    struct follow_piece *next = &loop->next;
    struct follow_read read = {.from = loop->tip.to, .to = loop->tip.to, .bytes = &loop->object};
    bool wanted = base_waits;
    ftk_status rc;

    *next = (struct follow_piece){.number = loop->tip.number + 1, .place = loop->source->place};
    ftk_buffer_add(&loop->object, (uint8_t[FOLLOW_PIECE_HEADER]){0}, FOLLOW_PIECE_HEADER);
    if (loop->positioned) {
        FTK_TRY(loop->source->read(loop->source, &read));
        FTK_ASSERT(read.to.order >= read.from.order);
        next->chain = loop->tip.chain;
        next->time_ns = read.more ? loop->tip.time_ns : time_ns;
        next->flags = read.more ? FOLLOW_PARTIAL : loop->stop_ns != 0 ? FOLLOW_STOPPED : 0;
        wanted |= loop->object.size > FOLLOW_PIECE_HEADER || next->flags != 0 ||
                  (loop->tip.flags & FOLLOW_PARTIAL) != 0 ||
                  !follow_position_equal(read.from, read.to) || ftk_clock_ns() >= loop->idle_due_ns;
        *time_out = read.more ? 0 : time_ns;
    } else if (base_waits) { /* a chain begins with an empty piece */
        read.from = read.to = loop->job.entry.position;
        next->chain = next->number;
        next->flags = FOLLOW_PARTIAL;
    }
    next->from = read.from;
    next->to = read.to;
    FTK_TRY(ftk_buffer_status(&loop->object));
    if (wanted)
        follow_piece_encode(&loop->prefix, next, &loop->object);
out:
    if (rc != FTK_OK || !wanted)
        ftk_buffer_clear(&loop->object);
    return rc == FTK_GAP ? gap_accept(loop) : rc;
}

/* README.md, invariant 2: after an error the next round repeats the same bytes. */
static ftk_status
piece_put(struct loop *loop)
{
    const size_t size = loop->object.size;
    char name[FOLLOW_NAME_BYTES];
    const ftk_status rc =
        objects_put_new(loop->prefix.store, follow_piece_name(name, loop->next.number),
                        ftk_buffer_span(&loop->object));

    FTK_ASSERT(loop->next.number == loop->tip.number + 1);
    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    ftk_buffer_clear(&loop->object);
    if (rc == FTK_EXISTS) { /* a rival's, or a late one of a follower that was killed */
        loop->collided = true;
        loop->attached = false;
        return FTK_OK;
    }
    /* A restore ends at the first piece after its target, so it must begin past a later one. */
    if (loop->next.time_ns != 0 && loop->next.time_ns + SET_BACK_NS < loop->tip.time_ns)
        loop->base_ns = loop->job_ns = 0;
    loop->tip = loop->next;
    loop->owns_tip = loop->positioned = true;
    loop->weight += size + PIECE_WEIGHT;
    loop->hurries = size > BUSY_BYTES;
    loop->idle_pause_ns = size > FOLLOW_PIECE_HEADER ? 0 : pause_grow(loop->idle_pause_ns);
    loop->idle_due_ns = ftk_clock_ns() + loop->idle_pause_ns;
    return FTK_OK;
}

static ftk_status
log_send(struct loop *loop)
{
    const bool base_waits = loop->object.size == 0 && follow_job_waits(&loop->job);
    uint64_t time_ns = loop->object.size > 0 ? loop->next.time_ns : 0;
    ftk_status rc = FTK_OK;

    if (loop->object.size == 0)
        FTK_TRY(piece_make(loop, base_waits, &time_ns));
    if (loop->object.size > 0)
        FTK_TRY(piece_put(loop));
    if (!loop->attached || !loop->positioned)
        goto out;
    if (time_ns != 0 && is_restorable(loop))
        loop->status.current_ns = time_ns;
    if (base_waits) {
        loop->weight_begun = loop->weight;
        follow_job_answer(&loop->job, loop->tip.number);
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
        loop->base = job->entry;
        loop->base_ns = loop->job_ns;
        loop->weight -= loop->weight_begun < loop->weight ? loop->weight_begun : loop->weight;
        loop->has_hole = false;
        if (is_restorable(loop))
            loop->status.current_ns = loop->source->read ? loop->tip.time_ns : loop->base.time_ns;
        base_tell(loop, &job->entry);
    } else if (job->error.status == FTK_OK) {
        newest_base_note(loop, &job->catalog);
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

/* A restore needs the secret of its base, which the operator may discard after a key change.  After
 * an error, the next round reads the manifest again. */
static bool
secret_has_changed(struct loop *loop)
{
    struct objects_reader *reader = NULL;
    char name[FOLLOW_NAME_BYTES];
    size_t size;

    if (loop->source->secret_differs == NULL)
        return false;
    if (loop->manifest_number != loop->base.number &&
        objects_reader_open(loop->prefix.store, follow_base_name(name, &loop->base), &reader) ==
            FTK_OK &&
        objects_read(reader, loop->manifest, sizeof(loop->manifest), &size) == FTK_OK)
        loop->manifest_number = loop->base.number;
    objects_reader_close(reader);
    return loop->manifest_number == loop->base.number &&
           loop->source->secret_differs(loop->source, loop->manifest);
}

/* A restore never replays much more log than the base's size, or a day's. */
static bool
base_is_due(struct loop *loop)
{
    const uint64_t now_ns = ftk_clock_wall_ns(), time_ns = loop->base_ns;

    if (!is_restorable(loop) || secret_has_changed(loop) ||
        (loop->weight > WEIGHT_BYTES_MIN && loop->weight > loop->base.bytes))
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
           (status == FTK_INVALID && !loop->was_attached);
}

static ftk_status
status_report(struct loop *loop)
{
    const struct ftk_error *error = loop->error.status != FTK_OK ? &loop->error : &loop->job_error;
    const char *text = error->status != FTK_OK ? error->text : "";

    if (strcmp(text, loop->told) != 0 && loop->stop_ns == 0)
        utils_complain(loop->call, *text != 0 ? "warning: %s; retrying" : "%sworking again", text);
    snprintf(loop->told, sizeof(loop->told), "%s", text);
    loop->status.error = loop->told;
    loop->status.positioned = loop->positioned;
    loop->status.position = loop->tip.to;
    return loop->source->report(loop->source, &loop->status);
}

/* Returns only an error that ends the follower. */
static ftk_status
round_run(struct loop *loop)
{
    ftk_status rc = loop->attached ? FTK_OK : attach(loop), reported;

    if (follow_job_reap(&loop->job))
        job_finish(loop);
    if (rc == FTK_OK && loop->source->read != NULL)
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
    if (rc != FTK_OK || !loop->attached || loop->job.thread.running || loop->stop_ns != 0 ||
        ftk_clock_ns() < loop->job_due_ns)
        return FTK_OK;
    loop->job_ns = ftk_clock_wall_ns();
    if (base_is_due(loop) || ftk_clock_ns() >= loop->prune_due_ns)
        rc = follow_job_start(&loop->job, base_is_due(loop));
    return rc;
}

static bool
is_behind(const struct loop *loop)
{
    return loop->error.status == FTK_OK &&
           (!loop->attached || (loop->positioned && (loop->tip.flags & FOLLOW_PARTIAL)));
}

static ftk_status
follow(struct loop *loop)
{
    ftk_status rc = FTK_OK;

    while (!utils_interrupted()) {
        const uint64_t begun_ns = ftk_clock_ns();

        FTK_TRY(round_run(loop));
        if (!is_behind(loop))
            follow_job_sleep(&loop->job, begun_ns + (loop->hurries ? ROUND_NS / 2 : ROUND_NS));
    }
    if (loop->stop_ns == 0)
        loop->stop_ns = ftk_clock_ns() + STOP_NS;
    do
        FTK_TRY(round_run(loop));
    while (loop->error.status == FTK_OK && ftk_clock_ns() < loop->stop_ns &&
           (!loop->attached ||
            (loop->positioned && !(loop->owns_tip && (loop->tip.flags & FOLLOW_STOPPED)))));
    if (!is_restorable(loop))
        rc = FTK_FAIL(FTK_CANCELED, "stopped before a base of the present state was complete");
    else if (loop->error.status != FTK_OK || is_behind(loop))
        rc = FTK_FAIL(FTK_CANCELED, "stopped before the latest commits were sent");
out:
    return rc;
}

static ftk_status
base_once(struct loop *loop)
{
    ftk_status rc;

    loop->source->read = NULL;
    loop->source->report = NULL;
    FTK_TRY(attach(loop));
    FTK_TRY(follow_job_start(&loop->job, true));
    ftk_thread_join(&loop->job.thread);
    job_finish(loop);
    rc = loop->job.error.status;
    if (rc != FTK_OK)
        ftk_error_set(&loop->job.error);
out:
    return rc;
}

/* ---- the command ----------------------------------------------------------------------------- */

static bool
duration_take(const struct utils_call *call, enum utils_option option, uint64_t *ns_inout)
{
    const struct ftk_number_rule rule = {FTK_NUMBER_AGE, 1000, UINT64_C(36500) * 86400000};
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
        loop->stop_ns = ftk_clock_ns() + (loop->positioned ? STOP_NS : 0);
    return loop->stop_ns != 0 && ftk_clock_ns() >= loop->stop_ns;
}

int
follow_run(const struct utils_call *call, struct follow_source *source)
{
    const bool follows = utils_given(call, UTILS_FOLLOW);
    struct loop loop = {.call = call, .source = source, .prefix.kind = source->kind};
    const struct objects_options options = {.create = true,
                                            .stall_ms = follows ? 5000 : 0,
                                            .retry_ms = follows ? 1000 : 0,
                                            .canceled = store_canceled,
                                            .context = &loop};
    int result = UTILS_USAGE;
    ftk_status rc;

    memcpy(loop.prefix.identity, source->identity, sizeof(source->identity));
    loop.job.prefix = loop.prefix;
    loop.job.source = source;
    if (!duration_take(call, UTILS_KEEP, &loop.job.keep_ns))
        goto out;
    loop.every_ns = source->read != NULL ? 24 * HOUR_NS : HOUR_NS;
    if (loop.job.keep_ns != 0 && loop.job.keep_ns / 2 < loop.every_ns)
        loop.every_ns = loop.job.keep_ns / 2;
    if (!duration_take(call, UTILS_EVERY, &loop.every_ns))
        goto out;
    if (call->shell == NULL)
        utils_endings_catch();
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
