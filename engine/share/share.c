/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/share.c -- the two kinds of open, and the wait for a holder without a ring. */
#include "engine/share/share.h"

#include <errno.h>
#include <string.h>

#include "engine/monitor/monitor_client.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "engine/open/passing.h"
#include "engine/open/suspend.h"
#include "engine/share/guest.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/lease.h"
#include "ftk/shared_map.h"

enum {
    REFUSALS_MAX = 8,      /* a holder may have left just before its mark was looked for */
    PATIENCE_MS = 30000,   /* for an owner that is recovering, closing or in a long transaction */
    PATIENCE_MS_MIN = 500, /* if options.wait_ms is set */
    ASK_MS = 100,
    PAUSE_NS = 2000000,
    UNSHARED_FLAGS = KILN_MEMORY | KILN_EXTERNAL_LOG | KILN_SECONDARY | KILN_NO_MONITOR,
    REPAIR_FLAGS = KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS | KILN_LOG_MOVED,
};

static bool
admits_guests(const kiln_options *options)
{
    return !(options->flags & (UNSHARED_FLAGS | KILN_OPEN_READONLY));
}

static ftk_status
exclusive_open(const char *path, const kiln_options *options, kiln_db **db_out)
{
    const struct db_environment environment = {
        .aio_kind = FTK_AIO_LATER, .shares = admits_guests(options), .is_programs = true};

    return db_open(path, options, &environment, db_out);
}

ftk_status
share_open_auxiliary(const char *path, const kiln_options *options, kiln_db **db_out)
{
    const struct db_environment environment = {.aio_kind = FTK_AIO_LATER,
                                               .shares = admits_guests(options)};

    return db_open(path, options, &environment, db_out);
}

ftk_status
share_owner_close(kiln_db *db)
{
    ftk_status rc;

    db_monitor.pause(db);
    rc = db_close(db);
    if (rc == FTK_STATE)
        db_monitor.resume(db);
    return rc;
}

/* The mark tells a close to stop packing the file, and an owner without a ring to leave. */
static void
arrival_announce(struct ftk_dir *dir, struct share_patience *patience)
{
    if (patience->lock == NULL &&
        ftk_file_open_in(dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &patience->lock) ==
            FTK_OK)
        (void)ftk_file_mark(patience->lock, ARRIVAL_MARK, true);
}

void
share_patience_end(struct share_patience *patience)
{
    ftk_file_close(patience->lock);
    patience->lock = NULL;
}

static bool
holder_will_share(const struct share_patience *patience)
{
    return patience->lock != NULL && ftk_file_is_marked(patience->lock, SHARE_MARK, SHARE_MARK);
}

/* A holder with KILN_SHARED that has no space for a ring gives up the files instead. */
static bool
holder_takes_turns(const struct share_patience *patience, ftk_status answer)
{
    return answer == FTK_NOSPACE && patience->lock != NULL &&
           (ftk_file_is_marked(patience->lock, CLAIM_MARK_MIN, CLAIM_MARK_MAX) ||
            ftk_file_is_marked(patience->lock, PASSING_MARK, PASSING_MARK));
}

/* A long path loses its beginning, because the end of the message names the holder. */
static ftk_status
refusal(const struct ftk_error *in_use, const char *remedy)
{
    const size_t size = strlen(in_use->text), room = FTK_ERROR_TEXT_MAX - strlen(remedy) - 6;

    return FTK_FAIL_OS(FTK_INUSE, in_use->os_errno, "%s%s; %s", size > room ? "..." : "",
                       in_use->text + (size > room ? size - room : 0), remedy);
}

ftk_status
share_owner_await(struct ftk_dir *dir, const kiln_options *options, struct share_patience *patience)
{
    const struct ftk_error in_use = *ftk_error_last();
    const uint64_t asked_ms = options->wait_ms != 0 ? options->wait_ms : PATIENCE_MS;
    const uint64_t patience_ms = asked_ms > PATIENCE_MS_MIN ? asked_ms : PATIENCE_MS_MIN;
    const bool on_nfs = ftk_dir_is_on(dir, "NFS"); /* a claim is awaited there, like a lock */
    struct ftk_error answer;
    ftk_status rc;

    arrival_announce(dir, patience);
    rc = monitor_call.ask(dir, CONTROL_SHARE, ASK_MS);
    answer = *ftk_error_last();
    if (patience->since_ns == 0)
        patience->since_ns = ftk_clock_ns();
    if (rc != FTK_OK && rc != FTK_NOTFOUND && rc != FTK_TIMEOUT && answer.os_errno != EACCES &&
        holder_will_share(patience) && !holder_takes_turns(patience, rc)) {
        ftk_error_set(&answer);
        return rc;
    }
    if (rc != FTK_OK && answer.os_errno == EACCES && ++patience->refusals > REFUSALS_MAX)
        return refusal(&in_use, "a user without write permission can read it only if that "
                                "process has opened it with KILN_SHARED");
    if (rc != FTK_OK && !on_nfs && !holder_will_share(patience) &&
        ++patience->refusals > REFUSALS_MAX)
        return refusal(&in_use, "that open does not share it: it is read-only, a replica, or has "
                                "KILN_NO_MONITOR");
    if (ftk_clock_ns() - patience->since_ns > patience_ms * RING_MS)
        return refusal(&in_use, on_nfs ? "processes cannot share a database on NFS"
                                       : "it is stopped or in a long transaction; open it with "
                                         "KILN_SHARED there, so that others need not wait");
    if (rc != FTK_OK || patience->asked)
        ftk_clock_sleep_ns(PAUSE_NS);
    patience->asked = true;
    return ftk_interrupt_check();
}

static bool
holder_is_passing(const struct share_patience *patience)
{
    return patience->lock != NULL &&
           !ftk_file_is_marked(patience->lock, CLAIM_MARK_MIN, CLAIM_MARK_MAX) &&
           ftk_file_is_marked(patience->lock, PASSING_MARK, PASSING_MARK);
}

/* An application that restarts after a crash may find that a console is recovering its database.
 * The last attempt is for a holder that has left just before its mark was looked for. */
static ftk_status
open_after_passing(const char *path, const kiln_options *options, kiln_db **db_out)
{
    const uint64_t deadline_ns = ftk_clock_ns() + PATIENCE_MS * RING_MS;
    struct share_patience patience = {0};
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(ftk_disk_native(), path, &dir));
    FTK_TRY(ftk_file_open_in(dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &patience.lock));
    while (holder_is_passing(&patience) && ftk_clock_ns() < deadline_ns) {
        (void)ftk_file_mark(patience.lock, ARRIVAL_MARK, true);
        ftk_clock_sleep_ns(PAUSE_NS);
        FTK_TRY(ftk_interrupt_check());
    }
out:
    share_patience_end(&patience);
    ftk_dir_close(dir);
    return rc == FTK_CANCELED ? rc : exclusive_open(path, options, db_out);
}

ftk_status
share_open(const char *path, const kiln_options *options, kiln_db **db_out)
{
    const bool may_share = !(options->flags & (UNSHARED_FLAGS | REPAIR_FLAGS));
    struct ftk_error in_use;
    ftk_status rc;

    if (may_share && (options->flags & KILN_SHARED))
        return guest_open(path, options, db_out);
    rc = exclusive_open(path, options, db_out);
    if (rc == FTK_INUSE && may_share && !ftk_lease_refused() && !passing_is_own())
        rc = open_after_passing(path, options, db_out);
    if (rc != FTK_INUSE || !may_share || ftk_lease_refused())
        return rc;
    in_use = *ftk_error_last();
    return refusal(&in_use, "to use it from several processes, open it with KILN_SHARED");
}

ftk_status
share_close(kiln_db *db)
{
    return db->guest != NULL ? guest_close(db->guest) : share_owner_close(db);
}

const struct db_guest_ops db_guest = {.enter = guest_enter,
                                      .leave = guest_leave,
                                      .begin_write = guest_begin_write,
                                      .catch_up = guest_catch_up,
                                      .commit = guest_commit_deferred,
                                      .unlock = guest_unlock};
