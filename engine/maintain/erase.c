/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/erase.c -- kiln_erase and kiln_vacuum: engine/maintain/README.md, "Erasing". */
#include "cache/cache_excerpts.h"
#include "engine/compress/compress.h"
#include "engine/db/early_hooks.h"
#include "engine/db/feed_hooks.h"
#include "engine/db/txn.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/detached_free.h"
#include "engine/maintain/merger.h"
#include "engine/maintain/pass.h"
#include "engine/maintain/repack.h"
#include "engine/space/space_wipe.h"
#include "engine/tree/tree_scrub.h"
#include "engine/txn/db_share.h"
#include "engine/txn/events.h"
#include "ftk/clock.h"
#include "internal/kiln_frontend.h"
#include "rfl/rfl_erase.h"
#include "rfl/rfl_hold.h"

enum {
    CATALOG = 0,           /* as the number of a collection */
    WIPE_BYTES = 64 << 20, /* under one hold of the writer lock */
    RECLAIMS_MAX = 16,     /* a reader that begins may show an older snapshot for a moment */
    NAP_MS = 10,
    HOLDERS_WAIT_MS = 5000,
    GUESTS_WAIT_MS = 15000, /* a busy guest keeps its view for up to ten seconds */
};

struct erasure {
    kiln_db *db;
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;
    bool keeps_unread;             /* the feed and a held log, which others have yet to read */
    const char *keeper;            /* the one of these that has deleted data; NULL: neither */
    uint64_t total;                /* bytes that were live at the beginning */
    uint64_t compacted, scrubbed;  /* of these; each counts for half of the work */
    struct tree_scrub_range range; /* of this step of the scrubbing */
};

static ftk_status
report(const struct erasure *erasure)
{
    const uint64_t total = erasure->total;
    const uint64_t scrubbed = erasure->scrubbed < total ? erasure->scrubbed : total - 1;
    const ftk_status rc = db_check_interrupted(erasure->db);

    if (rc == FTK_OK && erasure->progress != NULL &&
        erasure->progress(erasure->context, (erasure->compacted + scrubbed) / 2, total) != 0)
        return FTK_FAIL(FTK_CANCELED, "erasing was canceled by its progress callback");
    return rc;
}

static ftk_status
repack_poll(void *erasure, bool committed)
{
    (void)committed;
    return report(erasure);
}

static int
settle_progress(void *context, uint64_t done, uint64_t total)
{
    return done < total && report(context) != FTK_OK;
}

static int
compaction_progress(void *context, uint64_t done, uint64_t total)
{
    struct erasure *erasure = context;

    if (done <= total && total > 0)
        erasure->compacted = (uint64_t)((double)erasure->total * ((double)done / (double)total));
    return report(erasure) != FTK_OK;
}

/* ---- deleted data that is still reachable ---------------------------------------------------- */

static ftk_status
tasks_look(kiln_db *db, void *context, bool *done_out)
{
    uint64_t removals = 0, conversions = 0;
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(report(context));
    FTK_TRY(txn_begin(db, KILN_READ, KILN_DURABILITY_DEFAULT, 0, &txn));
    FTK_TRY(db_extension_records.removals_count(txn, &removals));
    FTK_TRY(extension_compress_tasks(txn, &conversions));
    *done_out = removals + conversions == 0;
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

static ftk_status
dictionary_replace(kiln_txn *txn, kiln_coll coll)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, coll, &tree));
    if (tree_is_compressed(tree))
        FTK_TRY(extension_compression(txn, &coll, 1, KILN_MEASURE_NONE, &info));
    if (info.enabled)
        rc = extension_compress(txn, coll, KILN_COMPRESS_RETRAIN);
out:
    return rc;
}

/* Also where there is no dictionary yet: a training that is in flight has older samples. */
static ftk_status
dictionaries_replace(kiln_db *db)
{
    kiln_coll coll = UINT32_MAX;
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(txn_begin(db, KILN_WRITE, KILN_DURABILITY_DEFAULT, UINT32_MAX, &txn));
    db->upkeep = true;
    while ((rc = coll_before(txn, coll, &coll)) == FTK_OK && coll != CATALOG)
        FTK_TRY(dictionary_replace(txn, coll));
    FTK_TRY(rc);
    rc = txn_commit(txn);
    txn = NULL;
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

static ftk_status
feed_erase(struct erasure *erasure)
{
    bool keeps_deleted;
    ftk_status rc;

    if (!erasure->keeps_unread)
        return feed_hooks.purge(erasure->db);
    FTK_TRY(feed_hooks.keeps_deleted(erasure->db, &keeps_deleted));
    if (keeps_deleted)
        erasure->keeper = "the change feed keeps for its readers";
out:
    return rc;
}

static kiln_status
relist_poll(void *erasure, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return report(erasure);
}

/* A reader looks first, so writers wait only if some list of columns changes. */
static ftk_status
columns_renew(struct erasure *erasure)
{
    kiln_txn *txn = NULL;
    bool differs = false;
    ftk_status rc;

    FTK_TRY(txn_begin(erasure->db, KILN_READ, KILN_DURABILITY_DEFAULT, 0, &txn));
    FTK_TRY(db_extension_records.relist(txn, &differs, relist_poll, erasure));
    if (!differs)
        goto out;
    txn_abort(txn);
    txn = NULL;
    FTK_TRY(txn_begin(erasure->db, KILN_WRITE, KILN_DURABILITY_DEFAULT, UINT32_MAX, &txn));
    FTK_TRY(db_extension_records.relist(txn, NULL, relist_poll, erasure));
    rc = txn_commit(txn);
    txn = NULL;
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

static ftk_status
contents_purge(struct erasure *erasure)
{
    kiln_db *db = erasure->db;
    ftk_status rc;

    /* A conversion that has begun may keep an old dictionary in use, so it ends first. */
    FTK_TRY(extension_tasks_await(db, UINT32_MAX, tasks_look, erasure));
    rc = columns_renew(erasure);
    FTK_TRY(rc == FTK_NOSPACE ? FTK_OK : rc); /* a full database needs the rest all the more */
    if (atomic_load(&db->compression.used)) {
        FTK_TRY(dictionaries_replace(db));
        FTK_TRY(extension_tasks_await(db, UINT32_MAX, tasks_look, erasure));
    }
    FTK_TRY(feed_erase(erasure));
    rc = merger_settle(db, settle_progress, erasure);
out:
    return rc;
}

/* ---- the log and the ring -------------------------------------------------------------------- */

/* The transaction only keeps the writers of all processes out. */
static ftk_status
log_restart(kiln_db *db, uint64_t *lsn_out)
{
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(txn_begin(db, KILN_WRITE, KILN_FULL, UINT32_MAX, &txn));
    FTK_TRY(db_has_host(db) ? db_host.erase(db) : db_host.discard(db));
    rc = ftk_dir_remove(db->dir, SPOOL_FILE); /* of a guest that was killed */
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    rc = rfl_erase_begin(db->log);
    *lsn_out = rfl_lsn_end(db->log);
    if (!rfl_has_failed(db->log)) /* else checkpoints would take the rest for a log to replay */
        txn_log_pass(db, *lsn_out);
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

static ftk_status
log_replace(struct erasure *erasure)
{
    kiln_db *db = erasure->db;
    uint64_t lsn = 0;
    ftk_status rc;

    FTK_TRY(log_restart(db, &lsn));
    FTK_TRY(db_checkpoint_interruptible(db, false));
    FTK_ASSERT(atomic_load(&db->durable_lsn) >= lsn);
    if (erasure->keeps_unread && !rfl_hold_await(db->log, lsn)) {
        erasure->keeper = "the log keeps until the continuous backup has sent it";
        goto out;
    }
    FTK_TRY(rfl_erase_end(db->log, lsn));
    rc = ftk_dir_sync(db->dir); /* for the spool, or a stale ring that the open has removed */
out:
    return rc != FTK_OK && rfl_has_failed(db->log) ? db_fail(db, rc) : rc;
}

/* ---- live pages ------------------------------------------------------------------------------ */

static ftk_status
step_find(struct pass *pass, kiln_txn *txn, const struct tree *tree)
{
    struct erasure *erasure = pass->context;
    uint64_t leaves = 0;
    const ftk_status rc = tree_scrub_find(txn, tree, &erasure->range, &pass->due, &leaves);

    erasure->scrubbed += leaves * erasure->db->page_bytes;
    return rc;
}

static ftk_status
step_apply(struct pass *pass, kiln_txn *txn, struct tree *tree)
{
    return tree_scrub_apply(txn, tree, &((struct erasure *)pass->context)->range);
}

/* A collection that is dropped during a step leaves `high` set.  That only shortens the next. */
static ftk_status
step_poll(struct pass *pass)
{
    struct erasure *erasure = pass->context;
    struct tree_move_key *low = &erasure->range.low, *high = &erasure->range.high;

    pass->ended = high->size == 0;
    FTK_ASSERT(pass->ended ||
               ftk_bytes_compare(high->bytes, high->size, low->bytes, low->size) > 0);
    *low = *high;
    high->size = 0;
    return report(erasure);
}

/* The catalog comes last, and has the names of dropped collections. */
static ftk_status
collections_scrub(struct erasure *erasure)
{
    return pass_run(&(struct pass){.db = erasure->db,
                                   .context = erasure,
                                   .next = &erasure->range.low,
                                   .all_parts = true,
                                   .find = step_find,
                                   .apply = step_apply,
                                   .poll = step_poll});
}

/* ---- dead and free pages --------------------------------------------------------------------- */

/* The checkpoint also finds which marks are gone. */
static ftk_status
dead_pages_free(kiln_db *db, uint64_t snapshot, bool *kept_out)
{
    ftk_status rc;

    FTK_TRY(db_checkpoint_interruptible(db, false));
    FTK_TRY(db_writer_lock(db, db->options.txn_timeout_ms));
    snapshots_reclaim(db, SIZE_MAX);
    *kept_out = space_keeps_dead(db->space, snapshot);
    db_writer_unlock(db);
out:
    return rc;
}

static struct cache_slot *
reader_before(kiln_db *db, uint64_t snapshot)
{
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        const uint64_t id = atomic_load(&slot->snapshot);

        if (id != 0 && id < snapshot)
            return slot;
    }
    return NULL;
}

static bool
is_marked_before(kiln_db *db, uint64_t snapshot)
{
    return snapshot > 1 && ftk_file_is_marked(db->data, 1, snapshot - 1);
}

/* Wait while a reader or a mark has an earlier snapshot.  The error names the one that stays. */
static ftk_status
holders_await(const struct erasure *erasure, uint64_t snapshot)
{
    kiln_db *db = erasure->db;
    char label[KILN_LABEL_MAX + 1];
    ftk_status rc = FTK_OK;

    for (uint32_t waited_ms = 0; rc == FTK_OK; waited_ms += NAP_MS) {
        const struct cache_slot *reader = reader_before(db, snapshot);
        const bool guests = reader == NULL && db_has_host(db) &&
                            ftk_file_is_marked(db->data, SHARE_MARK, SHARE_MARK);
        const bool overdue = db->manual || waited_ms >= (guests ? GUESTS_WAIT_MS : HOLDERS_WAIT_MS);

        if (reader == NULL && !is_marked_before(db, snapshot))
            break;
        if (overdue && reader == NULL)
            return FTK_FAIL(FTK_STATE,
                            "cannot erase deleted data, because a backup, a secondary or a "
                            "transaction of another process still reads it; try again after that");
        if (overdue) {
            holder_label_get(reader, label);
            return FTK_FAIL(
                FTK_STATE,
                "cannot erase deleted data, because a read transaction of thread %u%s%s "
                "still sees it; end that transaction and try again",
                atomic_load(&reader->thread), label[0] != '\0' ? ", labeled " : "", label);
        }
        ftk_clock_sleep_ns(NAP_MS * UINT64_C(1000000));
        rc = report(erasure);
    }
    return rc;
}

/* Called by the compaction, between filling and moving. */
static ftk_status
traces_free(void *context)
{
    struct erasure *erasure = context;
    kiln_db *db = erasure->db;
    bool kept;
    ftk_status rc;

    FTK_TRY(repack_traces(db, &(struct repack_options){.poll = repack_poll, .context = erasure}));
    FTK_TRY(collections_scrub(erasure));
    /* Other writers may have detached pages that the scrub had not reached. */
    FTK_TRY(detached_free_all(db, settle_progress, erasure));
    const uint64_t scrubbed = db_published_id(db);
    FTK_TRY(dead_pages_free(db, scrubbed, &kept));
    for (unsigned i = 0; kept && i < RECLAIMS_MAX; i++) {
        FTK_TRY(holders_await(erasure, scrubbed));
        FTK_TRY(dead_pages_free(db, scrubbed, &kept));
    }
    if (kept) /* nothing pins them, so snapshots_reclaim has lacked memory */
        rc = FTK_FAIL(FTK_NOMEM, "cannot erase deleted data: out of memory to free its pages");
out:
    return rc;
}

/* Phase 5.  The first checkpoint leaves little for the one that keeps the writers waiting. */
static ftk_status
wipe_step(kiln_db *db, uint64_t *page_inout)
{
    ftk_status rc;

    FTK_TRY(db_checkpoint_interruptible(db, false));
    FTK_TRY(db_writer_lock(db, db->options.txn_timeout_ms));
    rc = checkpointer_run(db->checkpointer, false);
    if (rc == FTK_OK) {
        rc = space_wipe(db->space, WIPE_BYTES, page_inout);
        if (rc == FTK_IO)
            rc = db_fail(db, rc);
    }
    db_writer_unlock(db);
out:
    return rc;
}

static ftk_status
free_pages_wipe(const struct erasure *erasure)
{
    kiln_db *db = erasure->db;
    ftk_status rc = FTK_OK;

    for (uint64_t page = 0; page != UINT64_MAX;) {
        FTK_TRY(report(erasure));
        FTK_TRY(wipe_step(db, &page));
    }
    /* Only a checkpoint may sync the file, because it must see every error of its own writes. */
    rc = db_checkpoint_interruptible(db, true);
out:
    return rc;
}

/* ---- the call -------------------------------------------------------------------------------- */

static ftk_status
erasure_run(struct erasure *erasure)
{
    const struct compact_options options = {.moved_bytes_max = UINT64_MAX,
                                            .seen_bytes_max = UINT64_MAX,
                                            .progress = compaction_progress,
                                            .context = erasure,
                                            .fills = true,
                                            .filled = traces_free};
    kiln_db *db = erasure->db;
    ftk_status rc;

    FTK_ASSERT(erasure->total > 0 && atomic_load(&db->compacting));
    FTK_TRY(contents_purge(erasure));
    if (db->log != NULL) {
        rfl_hold_refresh(db->log);
        FTK_TRY(log_replace(erasure));
    }
    FTK_TRY(compact_run_claimed(db, &options));
    FTK_TRY(free_pages_wipe(erasure));
    FTK_TRY(compact_log(db, &options));
    if (erasure->keeper != NULL)
        FTK_TRY(FTK_FAIL(FTK_STATE,
                         "VACUUM has returned the free space, but cannot erase deleted data that "
                         "%s; kiln compact --erase discards that too, and kiln compact only "
                         "returns space",
                         erasure->keeper));
    if (erasure->progress != NULL)
        (void)erasure->progress(erasure->context, erasure->total, erasure->total);
out:
    return rc;
}

/* A compaction that is running gets as much time to end as a reader does. */
static ftk_status
compaction_await(const struct erasure *erasure)
{
    ftk_status rc;

    for (uint32_t waited_ms = 0; (rc = compact_claim(erasure->db)) != FTK_OK; waited_ms += NAP_MS) {
        if (erasure->db->manual || waited_ms >= HOLDERS_WAIT_MS)
            break;
        ftk_clock_sleep_ns(NAP_MS * UINT64_C(1000000));
        FTK_TRY(report(erasure));
    }
out:
    return rc;
}

static ftk_status
erasable_check(kiln_db *db)
{
    if (db->sink != NULL || (db->options.flags & KILN_EXTERNAL_LOG) != 0)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "cannot erase deleted data of a replica, or of a database with an external "
                        "log, because that log keeps it; kiln_compact returns the free space");
    if (db->read_only)
        return db_write_refusal(db);
    if (db->archiving && db->options.archive == NULL)
        return FTK_FAIL(FTK_STATE, "cannot erase deleted data, because the log is kept for an "
                                   "archive; open the database with its archive callback");
    return FTK_OK;
}

static ftk_status
erasure_place(kiln_db *db, const struct db_job *job)
{
    struct erasure erasure = {.db = db,
                              .progress = job->progress,
                              .context = job->context,
                              .keeps_unread = job->kind == DB_JOB_VACUUM};
    struct space_stats space;
    ftk_status rc = db_check_caller(db);

    if (db->guest != NULL)
        return db_guest_call.job(db, job);
    if (rc == FTK_OK)
        rc = erasable_check(db);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    FTK_TRY(early_wait(db));
    space_stats(db->space, &space);
    erasure.total = space.pages_live * db->page_bytes;
    FTK_TRY(compaction_await(&erasure));
    rc = erasure_run(&erasure);
    cache_excerpts_clear(db->cache);
    compact_unclaim(db);
out:
    rc = db_answer(db, rc);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

kiln_status
kiln_erase(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
           void *context)
{
    return erasure_place(
        db, &(struct db_job){.kind = DB_JOB_ERASE, .progress = progress, .context = context});
}

kiln_status
kiln_vacuum(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
            void *context)
{
    return erasure_place(
        db, &(struct db_job){.kind = DB_JOB_VACUUM, .progress = progress, .context = context});
}
