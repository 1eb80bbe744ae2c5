/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/* engine/recovery/early.c -- the replay behind an open.  Rules: engine/recovery/early.h. */
#include "engine/recovery/early.h"

#include "engine/db/txn.h"
#include "engine/recovery/log_index.h"
#include "engine/recovery/recovery.h"

/* With less free space than so many times the log, the open waits: it may have to begin anew. */
enum { ROOM_LOGS = 4 };
/* Each takes a processor from the replay, a descriptor and up to 4 MiB. */
enum { LOOKUPS_MAX = 2 };
/* Pauses before a replay is tried again: they double, and are 20 s in all. */
enum { RETRY_MS_FIRST = 10, RETRY_MS_LAST = 10240 };

/* The mutex is held. */
static void
state_set(struct db_early *early, enum early_state state)
{
    static const uint8_t moves[] = {
        [EARLY_DONE] = 1u << EARLY_SERVING,
        [EARLY_SERVING] = 1u << EARLY_ENDING,
        [EARLY_ENDING] = 1u << EARLY_DONE | 1u << EARLY_FAILED,
        [EARLY_FAILED] = 0,
    };

    FTK_ASSERT((moves[early->state] >> state & 1) != 0);
    atomic_store(&early->state, state);
    ftk_cond_broadcast(&early->changed);
}

static bool
is_running(const struct db_early *early)
{
    return early->state == EARLY_SERVING || early->state == EARLY_ENDING;
}

/* Rule 4.  The mutex is held. */
static void
anchor_end_if_unused(struct db_early *early)
{
    if (is_running(early) || early->txns > 0 || early->anchor == NULL)
        return;
    txn_abort(early->anchor);
    early->anchor = NULL;
}

static void
index_close(struct db_early *early)
{
    log_index_close(early->index);
    rfl_reader_close(early->log_hold);
    early->index = NULL;
    early->log_hold = NULL;
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* Rule 3: what lookups need is given up. */
static void
serving_end(struct db_early *early)
{
    ftk_mutex_lock(&early->mutex);
    state_set(early, EARLY_ENDING);
    ftk_cond_broadcast(&early->lookup_ended); /* from here on nobody else waits for it */
    while (early->lookups > 0)
        ftk_cond_wait(&early->lookup_ended, &early->mutex);
    ftk_mutex_unlock(&early->mutex);
    index_close(early);
    txn_unpin(early->anchor);
}

/* The program runs beside the replay, and may take all memory or descriptors for a while.  A disk
 * may be full although it was said to have room: a quota, or somebody else has taken it. */
static ftk_status
replay_again(kiln_db *db, ftk_status rc)
{
    for (uint64_t ms = RETRY_MS_FIRST; !db->early.canceled && db->failed == FTK_OK; ms *= 2) {
        if (rc == FTK_NOSPACE && !db->replay_spares)
            db->replay_spares = true;
        else if (rc == FTK_NOMEM && ms <= RETRY_MS_LAST)
            ftk_clock_sleep_ns(ms * 1000000);
        else
            break;
        rc = recovery_run(db);
    }
    return rc;
}

static void
replay_behind(void *context)
{
    kiln_db *db = context;
    struct db_early *early = &db->early;
    uint64_t begin_ns = ftk_clock_ns();
    ftk_status rc;

    ftk_mutex_lock(&early->mutex); /* early_begin has it until the state is set */
    ftk_mutex_unlock(&early->mutex);
    ftk_log(&db->log_to, FTK_LOG_INFO, "%s: replaying the log in the background", db->path);
    rc = recovery_run(db);
    serving_end(early);
    rc = replay_again(db, rc);
    (void)txn_renew(early->anchor); /* that of an idle reader cannot fail */
    if (rc == FTK_OK) {
        early->open_end(db);
    } else {
        struct ftk_error why = *ftk_error_last();
        /* Any other status might be taken for an answer, or for a shortage that passes. */
        rc = FTK_FAIL_OS(rc == FTK_CORRUPT ? rc : FTK_FAILED, why.os_errno,
                         "the replay of the log failed: %.200s", why.text);
        ftk_error_copy(&early->error, rc);
        (void)db_fail(db, rc);
        db->recovery_ns = ftk_clock_ns() - begin_ns;
    }
    ftk_mutex_lock(&early->mutex);
    state_set(early, rc == FTK_OK ? EARLY_DONE : EARLY_FAILED);
    anchor_end_if_unused(early);
    ftk_mutex_unlock(&early->mutex);
}

/* ---- the open and the close ------------------------------------------------------------------ */

static bool
is_allowed(const kiln_db *db)
{
    return !db->manual && !db->read_only && !db->replay_spares && early_is_wanted(&db->options);
}

void
early_record_seen(void *context, const struct rfl_record *record)
{
    kiln_db *db = context;
    struct db_early *early = &db->early;

    if (!early->index_begun && is_allowed(db))
        (void)log_index_open(db->newest.lsn, &early->index);
    early->index_begun = true;
    if (early->index != NULL && !log_index_add(early->index, record))
        index_close(early);
}

bool
early_begin(kiln_db *db, void (*open_end)(kiln_db *db))
{
    struct db_early *early = &db->early;
    uint64_t log_bytes = rfl_lsn_end(db->log) - db->newest.lsn, free_bytes, total_bytes, txns, ops;
    bool begun;

    if (early->index == NULL || log_bytes < db->early_bytes_min ||
        ftk_dir_space(db->dir, &free_bytes, &total_bytes) != FTK_OK ||
        free_bytes / ROOM_LOGS < log_bytes ||
        rfl_reader_open(db->log, db->newest.lsn, &early->log_hold) != FTK_OK ||
        txn_begin_published(db, &early->anchor) != FTK_OK) {
        index_close(early);
        return false;
    }
    log_index_end(early->index, &txns, &ops);
    early->open_end = open_end;
    db->recovered_txns = txns;
    db->recovered_ops = ops;
    ftk_mutex_lock(&early->mutex);
    begun = ftk_thread_start(&early->thread, "kiln-recovery", replay_behind, db) == FTK_OK;
    if (begun)
        state_set(early, EARLY_SERVING);
    anchor_end_if_unused(early);
    ftk_mutex_unlock(&early->mutex);
    if (!begun)
        index_close(early);
    return begun;
}

void
early_end(kiln_db *db)
{
    atomic_store(&db->early.canceled, true);
    ftk_thread_join(&db->early.thread);
    index_close(&db->early);
}

/* ---- those who come meanwhile ---------------------------------------------------------------- */

/* Rule 5.  The mutex is held. */
static ftk_status
failure(const struct db_early *early)
{
    if (early->state != EARLY_FAILED)
        return FTK_OK;
    ftk_error_set(&early->error);
    return early->error.status;
}

/* It takes the mutex in DONE, too: then an anchor that nobody needs has ended. */
static ftk_status
replay_wait(kiln_db *db)
{
    struct db_early *early = &db->early;
    uint64_t since_ns;
    ftk_status rc = db_check_process(db);

    if (rc != FTK_OK)
        return rc;
    ftk_mutex_lock(&early->mutex);
    since_ns = is_running(early) ? ftk_clock_ns() : 0;
    while (is_running(early))
        ftk_cond_wait(&early->changed, &early->mutex);
    rc = failure(early);
    ftk_mutex_unlock(&early->mutex);
    if (since_ns != 0)
        ftk_stall_end(&db->stalls, FTK_STALL_REPLAY, since_ns);
    return rc;
}

static ftk_status
replay_enter(kiln_db *db, bool *early_out)
{
    struct db_early *early = &db->early;
    ftk_status rc;

    ftk_mutex_lock(&early->mutex);
    *early_out = is_running(early);
    early->txns += *early_out;
    rc = failure(early);
    ftk_mutex_unlock(&early->mutex);
    return rc;
}

static void
replay_leave(kiln_db *db)
{
    struct db_early *early = &db->early;

    ftk_mutex_lock(&early->mutex);
    FTK_ASSERT(early->txns > 0 && early->anchor != NULL);
    early->txns--;
    anchor_end_if_unused(early);
    ftk_mutex_unlock(&early->mutex);
}

bool
early_is_used(kiln_db *db)
{
    bool used;

    ftk_mutex_lock(&db->early.mutex);
    used = db->early.txns > 0;
    ftk_mutex_unlock(&db->early.mutex);
    return used;
}

bool
early_lookup_begin(kiln_db *db)
{
    struct db_early *early = &db->early;
    bool serving;

    if (db_check_process(db) != FTK_OK)
        return false;
    ftk_mutex_lock(&early->mutex);
    while (early->state == EARLY_SERVING && early->lookups == LOOKUPS_MAX)
        ftk_cond_wait(&early->lookup_ended, &early->mutex);
    serving = early->state == EARLY_SERVING;
    early->lookups += serving;
    ftk_mutex_unlock(&early->mutex);
    return serving;
}

void
early_lookup_end(kiln_db *db)
{
    struct db_early *early = &db->early;

    ftk_mutex_lock(&early->mutex);
    FTK_ASSERT(early->lookups > 0 && is_running(early));
    early->lookups--;
    ftk_cond_signal(&early->lookup_ended);
    ftk_mutex_unlock(&early->mutex);
}

const struct early_hooks early_replay_hooks = {.wait = replay_wait,
                                               .enter = replay_enter,
                                               .leave = replay_leave,
                                               .coll = early__coll,
                                               .values_free = early__values_free};
