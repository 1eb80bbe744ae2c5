/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_wait.c -- kiln.h: kiln_commit_wait. */
#include "engine/db/txn.h"
#include "engine/share/guest_watch.h"
#include "engine/txn/commit_watch.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"

#define SLEEP_NS_MAX UINT64_C(3600000000000)

static ftk_status
published_get(kiln_db *db, uint64_t *number_out)
{
    struct db_snapshot snapshot;

    if (db->guest != NULL)
        return guest_published_get(db, number_out);
    db_published_get(db, &snapshot);
    *number_out = snapshot_number(&snapshot);
    return FTK_OK;
}

static ftk_status
descriptor_make(kiln_db *db, uint64_t seen, uint64_t published, int *descriptor_out)
{
    ftk_status rc;

    FTK_TRY(commit_watch_add(&db->watch, seen, descriptor_out));
    if (db->guest != NULL) {
        commit_watch_reach(&db->watch, published);
        rc = guest_watch_start(db);
    } else {
        commit_watch_update(db);
        rc = published > seen ? FTK_OK : db_check_failed(db);
    }
    if (rc != FTK_OK) {
        ftk_cancel_close(*descriptor_out);
        *descriptor_out = -1;
    }
out:
    return rc;
}

static ftk_status
sleep_once(kiln_db *db, uint64_t seen, uint64_t until_ns, bool *changed_out)
{
    uint64_t published;
    ftk_status rc;

    if (db->guest == NULL) {
        *changed_out = commit_watch_sleep(db, seen, until_ns);
        return *changed_out ? FTK_OK : db_check_failed(db);
    }
    guest_watch_sleep(db, seen, until_ns);
    rc = guest_published_get(db, &published);
    *changed_out = rc == FTK_OK && published > seen;
    return rc;
}

static ftk_status
change_await(kiln_db *db, uint64_t seen, uint32_t timeout_ms)
{
    const bool polls = ftk_interrupt_is_set() || atomic_load(&db->cancel_socket) != 0;
    const uint64_t deadline_ns =
        timeout_ms == UINT32_MAX ? UINT64_MAX : ftk_clock_ns() + timeout_ms * UINT64_C(1000000);

    for (uint64_t until_ns = 0;;) {
        bool changed;
        ftk_status rc = sleep_once(db, seen, until_ns, &changed);

        if (rc != FTK_OK || changed)
            return rc;
        if (ftk_clock_ns() >= deadline_ns)
            return FTK_ANSWER(FTK_TIMEOUT, "timed out waiting for a commit");
        rc = db_check_interrupted(db);
        if (rc != FTK_OK)
            return rc;
        until_ns = ftk_clock_ns() + (polls ? FTK_INTERRUPT_POLL_NS : SLEEP_NS_MAX);
        until_ns = until_ns < deadline_ns ? until_ns : deadline_ns;
    }
}

kiln_status
kiln_commit_wait(kiln_db *db, uint64_t seen_id, uint32_t timeout_ms, int *descriptor_out)
{
    uint64_t published;
    ftk_status rc = db_check_caller(db);

    if (descriptor_out != NULL)
        *descriptor_out = -1;
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    FTK_TRY(published_get(db, &published));
    if (seen_id > published) /* it would otherwise sleep through commits */
        seen_id = published;
    rc = descriptor_out != NULL ? descriptor_make(db, seen_id, published, descriptor_out)
                                : change_await(db, seen_id, timeout_ms);
out:
    rc = db_answer(db, rc);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}
