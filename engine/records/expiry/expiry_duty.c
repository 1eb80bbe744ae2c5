/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/expiry/expiry_duty.c -- the timed duty that deletes due records.
 *
 * A step lists due records and fetches their pages in a reader, so that the writer lock is not held
 * for that.  The writer then checks each record again, because it may have changed.
 *
 * A backlog is listed in *runs*, which several steps delete in the order of their ids.  In the
 * order of their times, nearly every delete would copy a leaf, and a checkpoint would write it.
 *
 * Records may become due faster than a step commits.  So the thread passes over a container that it
 * has *finished*, until the timer's next period.  Only the first 64 settings have a bit for that.
 */
#include <string.h>

#include "engine/db/extension_timed.h"
#include "engine/records/expiry/expiry_internal.h"
#include "ftk/mem.h"

enum { LIST_MAX = 1024, RUN_MAX = 256 * 1024, DELETES_AT_ONCE = 16 };

struct expiry_run {
    kiln_container container;
    uint32_t turn;      /* of its last use */
    uint64_t reader_id; /* that has listed it */
    size_t count, done;
    uint64_t ids[RUN_MAX];
};

struct work {
    struct expiry_clock clock;
    uint64_t finished;        /* the settings to pass over; bit 0 is the first */
    uint64_t bit;             /* of the list's setting */
    kiln_container container; /* of the list */
    struct expiry_list list;
    uint64_t reader_id;
    size_t checked;          /* entries of the list, by the last writer */
    struct expiry_run **run; /* if the list is a part of that run; otherwise NULL */
};

static bool
may_exist(kiln_txn *read_txn)
{
    kiln_coll coll;

    return expiry_open(read_txn, 0, &coll) != FTK_NOTFOUND;
}

/* List the due records of the first container that has some, apart from the first `skipped`. */
static ftk_status
work_find(kiln_txn *txn, uint64_t skipped, struct work *work)
{
    struct expiry_setting setting = {0};
    ftk_status rc = FTK_OK;

    for (uint64_t i = 0; work->list.count == 0; i++) {
        FTK_TRY(expiry_setting_next(txn, &setting));
        work->container = setting.container;
        work->bit = i < 64 ? UINT64_C(1) << i : 0;
        if (i >= skipped && !setting.delegated && !(work->finished & work->bit))
            FTK_TRY(expiry__list(txn, &setting, expiry__now_us(&work->clock), &work->list));
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
look(kiln_txn *read_txn, enum timed_state *state_out)
{
    uint64_t id;
    struct work work = {.list = {.ids = &id, .capacity = 1}};
    ftk_status rc;

    FTK_TRY(expiry__clock_read(read_txn, &work.clock));
    if (!work.clock.stale)
        FTK_TRY(work_find(read_txn, 0, &work));
    *state_out = work.clock.stale || work.list.count > 0 ? TIMED_DUE : TIMED_WAITS;
out:
    return rc;
}

static void
run_end(struct expiry_run **run)
{
    ftk_free(*run);
    *run = NULL;
}

static ftk_status
run_begin(kiln_txn *txn, const struct work *work, struct expiry_run *run)
{
    struct expiry_list list = {.ids = run->ids, .capacity = RUN_MAX};
    struct expiry_setting setting;
    ftk_status rc;

    FTK_TRY(expiry_setting_get(txn, work->container, &setting));
    rc = expiry__list(txn, &setting, expiry__now_us(&work->clock), &list);
out:
    run->container = work->container;
    run->reader_id = work->reader_id;
    run->count = list.count;
    run->done = 0;
    return rc;
}

/* Replace a full list with the next part of a run.  One container has a run at a time, and loses it
 * when it misses its turn among `containers`.  A run is optional, so its errors are ignored. */
static void
run_use(kiln_txn *txn, uint32_t turn, uint64_t containers, struct work *work)
{
    struct records_txn *state;

    if (records_enter(txn, &state) != FTK_OK)
        return;
    struct expiry_run **slot = expiry_run_slot(state);

    if (*slot != NULL && turn - (*slot)->turn > containers)
        run_end(slot);
    if (*slot == NULL && work->list.count == LIST_MAX &&
        ftk_alloc(sizeof(**slot), (void **)slot) == FTK_OK && run_begin(txn, work, *slot) != FTK_OK)
        run_end(slot);
    struct expiry_run *run = *slot;

    if (run == NULL || run->container != work->container)
        return;
    if (work->list.count < LIST_MAX) {
        run_end(slot);
        return;
    }
    FTK_ASSERT(run->done < run->count);
    run->turn = turn;
    work->list.count = run->count - run->done < LIST_MAX ? run->count - run->done : LIST_MAX;
    memcpy(work->list.ids, run->ids + run->done, work->list.count * sizeof(*run->ids));
    work->reader_id = run->reader_id;
    work->run = slot;
}

/* The containers take turns, so that one with a long backlog does not delay the others. */
static ftk_status
work_prepare(kiln_db *db, uint32_t turn, struct work *work)
{
    kiln_txn *txn = NULL;
    uint64_t count;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_READ_STALE, &txn));
    work->reader_id = kiln_txn_id(txn);
    FTK_TRY(expiry__clock_read(txn, &work->clock));
    FTK_TRY(expiry_setting_count(txn, &count));
    if (count > 1)
        FTK_TRY(work_find(txn, turn % count, work));
    FTK_TRY(work_find(txn, 0, work));
    run_use(txn, turn, count, work);
    if (work->list.count > 0)
        rc = kiln_record_prefetch(txn, work->container, work->list.ids, work->list.count);
out:
    kiln_txn_abort(txn);
    return rc;
}

static ftk_status
records_expire(kiln_txn *txn, struct extension_step *step, struct work *work)
{
    const struct expiry_list *list = &work->list;
    struct expiry_setting setting;
    struct kiln_record record;
    size_t deleted = 0;
    bool due;
    ftk_status rc;

    record_init(&record);
    FTK_TRY(expiry_setting_get(txn, work->container, &setting));
    for (size_t i = 0, allowed = 0; i < list->count && !setting.delegated; i++, allowed--) {
        if (allowed == 0 && (allowed = extension_step_more(step, DELETES_AT_ONCE)) == 0)
            break;
        FTK_TRY(expiry__is_due(txn, &setting, expiry__now_us(&work->clock), list->ids[i], &record,
                               &due));
        if (due)
            FTK_TRY(kiln_record_delete(txn, work->container, list->ids[i]));
        deleted += due;
        work->checked = i + 1;
    }
    FTK_TRY(kiln_records_flush(txn));
    if (deleted > 0)
        extension_step_expires(step);
    else if (kiln_txn_continues(txn, work->reader_id) == KILN_OK) /* or it would never end */
        rc = FTK_FAIL(FTK_CORRUPT, "expiry: the index of container %u disagrees with record %llu",
                      work->container, (unsigned long long)list->ids[0]);
out:
    record_release(&record);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
clock_refresh(kiln_txn *txn, struct extension_step *step)
{
    struct expiry_clock clock;
    ftk_status rc = expiry__clock_read(txn, &clock);

    if (rc != FTK_OK || !clock.stale)
        return rc;
    if (clock.jumped && expiry__lag_seconds(&clock) > 0) {
        (void)FTK_FAIL(FTK_STATE,
                       "the system clock is %llu seconds later than expected, so expiry catches up "
                       "only gradually; if the clock is right, run kiln expire --accept-clock",
                       (unsigned long long)expiry__lag_seconds(&clock));
        extension_step_warn(step, ftk_error_last()->text);
    }
    return expiry__clock_update(txn, &clock);
}

/* The commit is as durable as the program's, because a reader of the feed may act on it. */
static ftk_status
work_commit(struct extension_step *step, struct work *work)
{
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(extension_step_write(step, true, &txn));
    FTK_TRY(clock_refresh(txn, step));
    if (work->list.count > 0)
        FTK_TRY(records_expire(txn, step, work));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    return rc;
}

/* The reserve of a full disk may suffice only for a small transaction. */
static ftk_status
step_do(kiln_db *db, struct extension_step *step, uint32_t turn, bool *worked_inout)
{
    uint64_t ids[LIST_MAX];
    uint64_t *finished = extension_step_finished(step);
    struct work work = {.finished = *finished, .list = {.ids = ids, .capacity = LIST_MAX}};
    ftk_status rc = work_prepare(db, turn, &work);
    const size_t listed = work.list.count;

    if (rc != FTK_OK)
        return rc;
    *worked_inout = listed > 0 || work.clock.stale;
    if (!*worked_inout)
        return FTK_OK;
    FTK_ASSERT(listed == 0 || !(work.finished & work.bit));
    while ((rc = work_commit(step, &work)) == FTK_NOSPACE && work.list.count > 1)
        work.list.count = (work.list.count + 3) / 4;
    if (rc == FTK_OK && listed > 0 && work.checked == listed && !work.list.was_full)
        *finished |= work.bit;
    if (work.run != NULL) {
        (*work.run)->done += work.checked;
        if (rc != FTK_OK || (*work.run)->done == (*work.run)->count)
            run_end(work.run);
    }
    return rc;
}

const struct timed_duty timed_expiry = {may_exist, look, step_do};
