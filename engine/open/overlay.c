/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/overlay.c -- see engine/open/overlay.h. */
#include "engine/open/overlay.h"

#include "engine/db/txn.h"
#include "engine/maintain/merger.h"
#include "engine/open/durable_pin.h"
#include "engine/open/keys.h"
#include "engine/open/log_place.h"
#include "engine/open/marked_pages.h"
#include "engine/open/open_internal.h"
#include "engine/recovery/recovery.h"
#include "ftk/temp_file.h"
#include "rfl/rfl_peek.h"

/* Caches are keyed by snapshot id, and a reader may move from one overlay to the next. */
#define ID_GAP (UINT64_C(1) << 32)
enum { IO_DEPTH = 16 }; /* twice the threads of its pool */

static ftk_status
spill_open(void *context, struct ftk_file **file_out)
{
    const kiln_db *db = context;
    ftk_status rc = ftk_temp_file_open(db->dir, ".", file_out);

    if (rc != FTK_OK)
        rc = ftk_temp_file_open(NULL, ftk_temp_dir(), file_out);
    if (rc == FTK_OK)
        (*file_out)->pages = db->data->pages;
    return rc;
}

static ftk_status
files_open(kiln_db *db)
{
    const unsigned flags = FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE;
    const struct ftk_identity *wanted = &db->handle->data->identity;
    ftk_status rc;

    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE, flags | FTK_OPEN_DIRECT, &db->data));
    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE, FTK_OPEN_READ_ONLY, &db->data_cached));
    ftk_file_hint(db->data_cached, FTK_HINT_RANDOM, 0, 0);
    if (!ftk_identity_same(&db->data->identity, wanted) ||
        !ftk_identity_same(&db->data_cached->identity, wanted))
        rc = db_replaced(db);
out:
    return rc == FTK_NOTFOUND ? db_replaced(db) : rc;
}

/* Without this mark a new owner keeps all free pages, so a failure only costs space. */
static void
root_mark(kiln_db *db, const struct db_snapshot *snapshot)
{
    if (ftk_file_open_in(db->dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &db->lock_file) ==
        FTK_OK)
        (void)ftk_file_mark(db->lock_file, root_mark_of(snapshot), true);
}

static ftk_status
storage_open(kiln_db *db, uint64_t births, struct header *header)
{
    struct header own;
    ftk_status rc;

    FTK_TRY(db_buffers_open(db));
    FTK_TRY(files_open(db));
    FTK_TRY(durable_header_read(db->data_cached, header));
    FTK_TRY(db_log_kind_check(db, header));
    FTK_TRY(db_keys_unlock(db, header));
    FTK_TRY(db_cache_check(db, db->page_bytes));
    FTK_TRY(db_cache_open(db));
    FTK_TRY(durable_mark_with_map(db, db->data, UINT64_MAX, header, &db->space));
    FTK_TRY(space_detach(db->space, &db->private_from));
    cache_spill_from(db->cache, db->private_from, spill_open);
    own = *header;
    own.snapshot.id = (births > header->snapshot.id ? births : header->snapshot.id) + ID_GAP;
    db_header_adopt(db, &own);
    atomic_store(&db->events.checkpoint_id, header->snapshot.id);
    space_set_durable(db->space, own.snapshot.id);
    db->history = header->history;
    FTK_TRY(log_place_find(db, header));
    rc = db_checkpointer_open(db);
out:
    return rc;
}

/* As a read-only open does, but it keeps neither the log nor the lock. */
static ftk_status
log_replay_all(kiln_db *db, const struct header *header)
{
    ftk_status rc = log_open(db, header);

    db->restored_log = db->log;
    db->log = NULL;
    if (rc == FTK_OK && db->restored_log != NULL)
        rc = recovery_run(db);
    (void)rfl_abandon(db->restored_log);
    db->restored_log = NULL;
    ftk_file_close(db->lock_file);
    db->lock_file = NULL;
    return rc;
}

ftk_status
overlay_open(const struct overlay_options *options, kiln_db **db_out)
{
    const struct db_environment environment = {
        .aio_kind = FTK_AIO_THREADS, .handle = options->handle, .shares = true};
    kiln_options settings = options->handle->options;
    struct header header;
    kiln_db *db = NULL;
    ftk_status rc;

    settings.flags &= ~(uint32_t)(KILN_CREATE | KILN_EXCLUSIVE);
    settings.flags |= KILN_OPEN_READONLY | KILN_REPLAY_FIRST;
    settings.checkpoint_ms = UINT32_MAX;
    settings.archive = NULL;
    settings.io_depth = IO_DEPTH;
    FTK_TRY(db_new(options->handle->path, &settings, &environment, &db));
    db->overlay = true;
    db->sink = options->sink;
    FTK_TRY(db_dir_open(db));
    if (options->alone)
        FTK_TRY(db_lock(db));
    FTK_TRY(storage_open(db, options->births, &header));
    if (options->alone) /* a dormant owner would resume without a new fencing token */
        FTK_TRY(durable_guests_heed(db));
    if (options->alone)
        FTK_TRY(log_replay_all(db, &header));
    root_mark(db, &header.snapshot);
    FTK_TRY(merger_recount(db));
    *db_out = db;
    db = NULL;
out:
    db_free(db);
    return rc;
}

ftk_status
overlay_replay(kiln_db *db, uint64_t lsn_start, uint64_t lsn_end)
{
    struct ftk_dir *dir = NULL;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(db->overlay && db->restored_log == NULL);
    if (lsn_start >= lsn_end)
        return FTK_OK;
    if (lsn_start < db->newest.lsn)
        return FTK_FAIL(FTK_CORRUPT, "%s: its log position has moved backward", db->path);
    FTK_TRY(log_place_open(db, &dir));
    FTK_TRY(rfl_peek_open(dir, db->identity, db->keys.data, lsn_start, lsn_end, &db->restored_log));
    txn_log_pass(db, lsn_start);
    rc = recovery_run(db);
out:
    rfl_peek_close(db->restored_log);
    db->restored_log = NULL;
    ftk_dir_close(dir);
    return rc;
}
