/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/share.c -- decides whether an open becomes the owner or a guest. */
#include "engine/share/share.h"

#include <errno.h>
#include <string.h>

#include "engine/monitor/monitor_client.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "engine/share/guest.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/lease.h"

enum {
    REFUSALS_MAX = 8,      /* a holder may have left just before its mark was looked for */
    PATIENCE_MS = 30000,   /* for an owner that is recovering, closing or in a long transaction */
    PATIENCE_MS_MIN = 500, /* if options.wait_ms is set */
    ASK_MS = 100,
    PAUSE_NS = 2000000,
    UNSHARED_FLAGS = KILN_MEMORY | KILN_EXTERNAL_LOG | KILN_SECONDARY | KILN_NO_MONITOR,
    REPAIR_FLAGS = KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS | KILN_LOG_MOVED,
};

ftk_status
share_owner_open(const char *path, const kiln_options *options, kiln_db *handle, kiln_db **db_out)
{
    const struct db_environment environment = {
        .handle = handle, .shares = !(options->flags & (UNSHARED_FLAGS | KILN_OPEN_READONLY))};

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

static bool
holder_will_share(struct ftk_dir *dir)
{
    struct ftk_file *file = NULL;
    bool marked =
        ftk_file_open_in(dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &file) == FTK_OK &&
        ftk_file_is_marked(file, SHARE_MARK, SHARE_MARK);

    ftk_file_close(file);
    return marked;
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
    ftk_status rc = monitor_call.ask(dir, CONTROL_SHARE, ASK_MS);
    const struct ftk_error answer = *ftk_error_last();

    if (patience->since_ns == 0)
        patience->since_ns = ftk_clock_ns();
    if (rc != FTK_OK && rc != FTK_NOTFOUND && rc != FTK_TIMEOUT && answer.os_errno != EACCES &&
        holder_will_share(dir)) {
        ftk_error_set(&answer);
        return rc;
    }
    if (rc == FTK_UNSUPPORTED)
        return refusal(&in_use, "it runs an earlier release of kiln, which cannot share it");
    if (rc != FTK_OK && answer.os_errno == EACCES && ++patience->refusals > REFUSALS_MAX)
        return refusal(&in_use, "a user without write permission can read it only if that "
                                "process has opened it with KILN_SHARED");
    if (rc != FTK_OK && !holder_will_share(dir) && ++patience->refusals > REFUSALS_MAX)
        return refusal(&in_use, "that open does not share it: it is read-only, a replica, has "
                                "KILN_NO_MONITOR, or is of an earlier release");
    if (ftk_clock_ns() - patience->since_ns > patience_ms * RING_MS)
        return refusal(&in_use, "it is stopped or in a long transaction; open it with KILN_SHARED "
                                "there, so that others need not wait");
    if (rc != FTK_OK || patience->asked)
        ftk_clock_sleep_ns(PAUSE_NS);
    patience->asked = true;
    return ftk_interrupt_check();
}

static ftk_status
shared_open(const char *path, const kiln_options *options, kiln_db **db_out)
{
    struct share_patience patience = {0};
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    for (;;) {
        struct ftk_error in_use;

        rc = guest_open(path, options, db_out);
        if (rc == FTK_NOTFOUND && !(options->flags & KILN_OPEN_READONLY))
            rc = share_owner_open(path, options, NULL, db_out);
        if (rc != FTK_INUSE || ftk_lease_refused())
            break;
        in_use = *ftk_error_last();
        if (dir == NULL)
            FTK_TRY(ftk_dir_open(ftk_disk_native(), path, &dir));
        ftk_error_set(&in_use);
        FTK_TRY(share_owner_await(dir, options, &patience));
    }
out:
    ftk_dir_close(dir);
    return rc;
}

ftk_status
share_open(const char *path, const kiln_options *options, kiln_db **db_out)
{
    const bool may_share = !(options->flags & (UNSHARED_FLAGS | REPAIR_FLAGS));
    struct ftk_error in_use;
    ftk_status rc;

    if (may_share && (options->flags & KILN_SHARED))
        return shared_open(path, options, db_out);
    rc = share_owner_open(path, options, NULL, db_out);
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
