/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_beside.c -- opens, the wait for the writer lock, and requests to the owner: see
 * utils/base/kiln_beside.h.
 */
#include "utils/base/kiln_beside.h"

#include "engine/open/overlay.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/status.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"

enum {
    ANSWER_MS = 5000,      /* for what an owner that runs answers at once */
    CHECKPOINT_MS = 60000, /* for the checkpoint that a reading command asks for */
    SETTLE_MS = 500,       /* for an owner that is opening or closing, and has no socket */
    SETTLE_PAUSE_NS = 10000000,
    BRIEFLY_MS = 1, /* with a wait_ms of 0, a shared open waits 30 seconds for a busy owner */
};

char *
utils_age_text(char buffer[FTK_NUMBER_TEXT_MAX], uint64_t wall_ns)
{
    uint64_t now_ns = ftk_clock_wall_ns();

    return ftk_seconds_text(buffer, now_ns > wall_ns ? (double)(now_ns - wall_ns) / 1e9 : 0);
}

/* ---- the owner ------------------------------------------------------------------------------- */

/* --timeout takes the place of timeout_ms. */
static kiln_status
owner_open(const struct utils_call *call, uint32_t timeout_ms, kiln_owner **owner_out)
{
    if (utils_given(call, UTILS_TIMEOUT))
        timeout_ms = (uint32_t)call->timeout_ms;
    return kiln_owner_open(call->arguments[0], timeout_ms, owner_out);
}

static kiln_status
owner_ask(const struct utils_call *call, uint32_t timeout_ms, kiln_status (*ask)(kiln_owner *owner))
{
    kiln_owner *owner;
    kiln_status status = owner_open(call, timeout_ms, &owner);

    if (status == KILN_OK)
        status = ask(owner);
    kiln_owner_close(owner);
    return status;
}

static kiln_status
owner_ping(kiln_owner *owner)
{
    return kiln_owner_report(owner, NULL, NULL);
}

static kiln_status
owner_sample(const struct utils_call *call, struct utils_sample *sample)
{
    kiln_owner *owner;
    kiln_status status = owner_open(call, ANSWER_MS, &owner);

    kiln_report_init(&sample->report);
    kiln_stat_init(&sample->stat);
    if (status == KILN_OK)
        status = kiln_owner_report(owner, &sample->report, &sample->stat);
    kiln_owner_close(owner);
    sample->fresh = status == KILN_OK;
    return status;
}

kiln_status
utils_sample_take(const struct utils_call *call, struct utils_sample *sample)
{
    if (!utils_given(call, UTILS_STALE) && owner_sample(call, sample) == KILN_OK)
        return KILN_OK;
    kiln_report_init(&sample->report);
    kiln_stat_init(&sample->stat);
    sample->fresh = false;
    return kiln_report_read(call->arguments[0], &sample->report, &sample->stat);
}

/* ---- opens ----------------------------------------------------------------------------------- */

/* How long a reading command waits for the commits of an owner that is stopped. */
static uint32_t
stopped_owner_ms(const struct utils_call *call)
{
    const uint64_t asked_ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms
                              : utils_given(call, UTILS_WAIT)  ? call->wait_ms
                                                               : CHECKPOINT_MS;

    return asked_ms > BRIEFLY_MS ? (uint32_t)asked_ms : BRIEFLY_MS;
}

kiln_options
utils_open_options(const struct utils_call *call, uint32_t flags)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_NO_WARM | KILN_REPLAY_FIRST | KILN_MANUAL_TASKS | flags;
    options.durability = call->durability;
    options.rfl_dir = call->values[UTILS_RFL_DIR];
    options.checkpoint_ms = UINT32_MAX; /* the close makes one; a secondary stays with its own */
    options.wait_ms = (uint32_t)call->wait_ms;
    if ((flags & KILN_SHARED) && utils_given(call, UTILS_WAIT) && call->wait_ms == 0)
        options.wait_ms = BRIEFLY_MS;
    if ((flags & KILN_SHARED) && (flags & KILN_OPEN_READONLY))
        options.txn_timeout_ms = stopped_owner_ms(call);
    else if (utils_given(call, UTILS_TIMEOUT))
        options.txn_timeout_ms = (uint32_t)call->timeout_ms;
    if ((flags & KILN_SHARED) && utils_given(call, UTILS_TIMEOUT) && !utils_given(call, UTILS_WAIT))
        options.wait_ms = (uint32_t)call->timeout_ms;
    return options;
}

static kiln_status
open_any_log(const char *path, const kiln_options *options, kiln_db **db_out)
{
    kiln_status status = kiln_open(path, options, db_out);
    struct ftk_error error = *ftk_error_last();
    kiln_options external = *options;

    if (status != KILN_INVALID)
        return status;
    external.flags &= ~(uint32_t)(KILN_CREATE | KILN_SHARED);
    external.flags |= KILN_EXTERNAL_LOG | KILN_OPEN_READONLY;
    status = kiln_open(path, &external, db_out);
    if (status == KILN_INVALID || status == KILN_NOTFOUND) {
        ftk_error_set(&error);
        return KILN_INVALID;
    }
    if (status != KILN_OK || (options->flags & KILN_OPEN_READONLY))
        return status;
    (void)kiln_close(*db_out); /* it has written nothing */
    *db_out = NULL;
    return FTK_ANSWER(
        FTK_INVALID,
        "it was created with an external log, like a cluster node's databases, so this "
        "command can only read it");
}

kiln_status
utils_open(const struct utils_call *call, const char *path, const kiln_options *options,
           kiln_db **db_out)
{
    kiln_options own = *options;
    kiln_status status = KILN_OK;

    *db_out = NULL;
    if ((own.flags & KILN_MEMORY) == 0)
        status = utils_secret_of_dir(
            call, path, own.flags & KILN_CREATE ? UTILS_SECRET_CREATES : UTILS_SECRET_OPENS,
            &own.secret);
    else if (utils_secret_given(call)) /* only its temporary files need one */
        status = utils_secret_random(&own.secret);
    return status == KILN_OK ? open_any_log(path, &own, db_out) : status;
}

kiln_status
utils_open_at_once(const struct utils_call *call, uint32_t flags, kiln_db **db_out)
{
    kiln_options options = utils_open_options(call, flags);

    options.wait_ms = flags & KILN_SHARED ? BRIEFLY_MS : 0;
    return utils_open(call, call->arguments[0], &options, db_out);
}

/*
 * A shared open keeps out programs that cannot share, such as those of earlier releases.  If the
 * database was closed cleanly, a secondary sees the same commits and keeps no program out, so it
 * replaces that open.  The refresh finds the checkpoint of a close that overlapped its open.
 */
static void
secondary_prefer(const struct utils_call *call, kiln_db **db_inout)
{
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_db *secondary = NULL, *spare;

    if (utils_open_at_once(call, KILN_SECONDARY, &secondary) != KILN_OK)
        return;
    spare = secondary;
    if (kiln_stat_get(secondary, &stat) == KILN_OK && stat.checkpoint_has_all &&
        kiln_refresh(secondary) == KILN_OK) {
        spare = *db_inout;
        *db_inout = secondary;
    }
    (void)kiln_close(spare); /* it has written nothing */
}

/* An owner that hangs shows it sooner by a report than by a checkpoint. */
static kiln_status
checkpoint_ask(const struct utils_call *call)
{
    struct utils_sample sample;
    kiln_status status = owner_sample(call, &sample);

    return status != KILN_OK ? status : owner_ask(call, CHECKPOINT_MS, kiln_owner_checkpoint);
}

/* The owner has not written a checkpoint, so this process replays the log for itself. */
static kiln_status
open_replayed(const struct utils_call *call, kiln_db **db_out)
{
    kiln_options options = utils_open_options(call, 0);
    kiln_status status =
        utils_secret_of_dir(call, call->arguments[0], UTILS_SECRET_OPENS, &options.secret);
    struct ftk_error cause;

    if (status != KILN_OK)
        return status;
    options.wait_ms = stopped_owner_ms(call);
    status = overlay_open_unshared(call->arguments[0], &options, db_out);
    if (status == KILN_OK || status == KILN_BAD_SECRET)
        return status;
    ftk_error_copy(&cause, status);
    return FTK_FAIL(status,
                    "the writing process gives no checkpoint, and its log cannot be read (%.120s); "
                    "--stale reads the last checkpoint",
                    cause.text);
}

/* `has_all`: the last checkpoint has every commit that the caller needs. */
static kiln_status
open_beside(const struct utils_call *call, bool has_all, kiln_db **db_out)
{
    kiln_options alone = utils_open_options(call, KILN_OPEN_READONLY);
    const kiln_status status =
        has_all ? utils_open_at_once(call, KILN_SECONDARY, db_out) : open_replayed(call, db_out);

    if (status == KILN_INUSE || status == KILN_UNSUPPORTED) /* not on this file system */
        return utils_open(call, call->arguments[0], &alone, db_out);
    return status;
}

/* Data format 1 and some file systems allow no shared open. */
static kiln_status
reader_open(const struct utils_call *call, kiln_db **db_out)
{
    kiln_status status = KILN_UNSUPPORTED;

    if (!utils_given(call, UTILS_STALE))
        status = utils_open_at_once(call, KILN_SHARED | KILN_OPEN_READONLY, db_out);
    if (status != KILN_OK && status != KILN_INUSE && status != KILN_BAD_SECRET)
        status = utils_open_at_once(call, KILN_OPEN_READONLY, db_out);
    if (status == KILN_OK)
        secondary_prefer(call, db_out);
    return status;
}

int
utils_open_reading(const struct utils_call *call, kiln_db **db_out)
{
    uint64_t settle_ms = call->wait_ms > SETTLE_MS ? call->wait_ms : SETTLE_MS;
    uint64_t deadline_ns = ftk_clock_ns() + settle_ms * 1000000;
    kiln_status status, asked = KILN_OK;

    while ((status = reader_open(call, db_out)) == KILN_INUSE && !utils_given(call, UTILS_STALE) &&
           (asked = checkpoint_ask(call)) == KILN_NOTFOUND && ftk_clock_ns() < deadline_ns)
        ftk_clock_sleep_ns(SETTLE_PAUSE_NS);
    if (status == KILN_INUSE)
        status = open_beside(call, asked == KILN_OK, db_out);
    return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
}

int
utils_open_reading_again(const struct utils_call *call, kiln_db **db_out)
{
    struct utils_call stale = *call;

    if (!utils_given(call, UTILS_STALE))
        (void)checkpoint_ask(call); /* without an answer the last one is read */
    stale.values[UTILS_STALE] = "";
    return utils_open_reading(&stale, db_out);
}

/* ---- the writer lock ------------------------------------------------------------------------- */

kiln_status
utils_writer_begin(const struct utils_call *call, kiln_db *db, kiln_txn **txn_out)
{
    const struct ftk_interrupt outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    const bool has_wait = call != NULL && utils_given(call, UTILS_WAIT);
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_status status;

    options.kind = KILN_WRITE;
    if (has_wait)
        options.timeout_ms = (uint32_t)call->wait_ms;
    status = kiln_txn_begin_with(db, &options, txn_out);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    if (status == KILN_TIMEOUT) {
        const struct ftk_error cause = *ftk_error_last(); /* it names the process */

        return FTK_FAIL(FTK_TIMEOUT, "%.220s; raise or omit %s", cause.text,
 has_wait ? "--wait" : "--timeout");
    }
    return status;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* A shell that has the database open, or a transaction in it, asks nobody. */
static bool
is_at_hand(const struct utils_call *call)
{
    if (call->mirror != NULL)
        return true;
    return call->shell != NULL && call->shell->db != NULL;
}

kiln_status
utils_compact_by_owner(const struct utils_call *call, kiln_stat *before_out, kiln_stat *after_out)
{
    struct utils_sample sample;
    kiln_status status = is_at_hand(call) ? KILN_NOTFOUND : owner_sample(call, &sample);

    if (status != KILN_OK)
        return status;
    *before_out = sample.stat;
    status = owner_ask(call, UINT32_MAX, kiln_owner_compact);
    if (status == KILN_OK)
        status = owner_sample(call, &sample);
    *after_out = sample.stat;
    return status;
}

/* A checkpoint may take long, so --wait limits only the wait for a sign of life. */
static kiln_status
checkpoint_by_owner(const struct utils_call *call)
{
    const uint32_t wait_ms = call->wait_ms > SETTLE_MS ? (uint32_t)call->wait_ms : SETTLE_MS;
    const kiln_status status =
        utils_given(call, UTILS_WAIT) ? owner_ask(call, wait_ms, owner_ping) : KILN_OK;

    return status != KILN_OK ? status : owner_ask(call, UINT32_MAX, kiln_owner_checkpoint);
}

int
utils_checkpoint(const struct utils_call *call)
{
    kiln_status status =
        is_at_hand(call) ? kiln_checkpoint(call->shell->db) : checkpoint_by_owner(call);
    struct utils_session session;
    int result;

    if (status != KILN_NOTFOUND)
        return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    utils_txn_abort(&session);
    return utils_end_with(call, &session, kiln_checkpoint(session.db));
}
