/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/overlay.c -- see engine/open/overlay.h. */
#include "engine/open/overlay.h"

#include "cache/cache_file.h"
#include "engine/db/txn.h"
#include "engine/maintain/merger.h"
#include "engine/open/durable_pin.h"
#include "engine/open/keys.h"
#include "engine/open/log_place.h"
#include "engine/open/marked_pages.h"
#include "engine/open/open_internal.h"
#include "engine/recovery/recovery.h"
#include "engine/space/space_file.h"
#include "engine/txn/presence.h"
#include "ftk/iobuf_pause.h"
#include "ftk/kernel_cache.h"
#include "ftk/lease.h"
#include "ftk/local_file.h"
#include "ftk/temp_file.h"
#include "rfl/rfl_lazy.h"
#include "rfl/rfl_peek.h"
#include "rfl/rfl_tail.h"

/* Caches are keyed by snapshot id, and a reader may move from one overlay to the next. */
#define ID_GAP (UINT64_C(1) << 32)
enum {
    UNSHARED_ATTEMPTS = 8,
    IO_DEPTH = 16,            /* twice the threads of its pool */
    SCARCE_BYTES = 256 << 20, /* of free space */
};

/* The temporary directory has more free space than a disk that is nearly full. */
static bool
spills_elsewhere(const kiln_db *db)
{
    uint64_t free_bytes, temp_bytes, total;
    struct ftk_dir *temp = NULL;
    const bool elsewhere =
        ftk_dir_space(db->dir, &free_bytes, &total) == FTK_OK && free_bytes < SCARCE_BYTES &&
        ftk_dir_open(db->disk, ftk_temp_dir(), &temp) == FTK_OK &&
        ftk_dir_space(temp, &temp_bytes, &total) == FTK_OK && temp_bytes > free_bytes;

    ftk_dir_close(temp);
    return elsewhere;
}

static ftk_status
spill_open(void *context, struct ftk_file **file_out)
{
    const kiln_db *db = context;
    ftk_status rc = spills_elsewhere(db) ? ftk_temp_file_open(NULL, ftk_temp_dir(), file_out)
                                         : FTK_ANSWER(FTK_NOSPACE, "no temporary file yet");

    if (rc != FTK_OK)
        rc = ftk_temp_file_open(db->dir, ".", file_out);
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
    ftk_status rc;

    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE, flags | FTK_OPEN_DIRECT, &db->data));
    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE, FTK_OPEN_READ_ONLY, &db->data_cached));
    ftk_file_hint(db->data_cached, FTK_HINT_RANDOM, 0, 0);
    if (!ftk_file_is(db->handle->data, &db->data->identity) ||
        !ftk_file_is(db->handle->data, &db->data_cached->identity))
        rc = db_replaced(db);
out:
    return rc == FTK_NOTFOUND ? db_replaced(db) : rc;
}

/* ---- the marks ---- */

/* Without this mark a new owner keeps all free pages, so a failure only costs space. */
static void
root_mark(kiln_db *db, bool set)
{
    if (db->lock_file != NULL)
        (void)ftk_file_mark(db->lock_file, db->hold.root_mark, set);
}

void
overlay_release(kiln_db *db)
{
    const struct ftk_error before = *ftk_error_last();

    if (db->hold.released)
        return;
    db->hold.released = true;
    (void)ftk_file_mark(db->data, db->hold.checkpoint_mark, false);
    root_mark(db, false);
    ftk_error_set(&before);
}

ftk_status
overlay_hold(kiln_db *db)
{
    ftk_status rc;

    if (!db->hold.released)
        return FTK_OK;
    rc = ftk_file_mark(db->data, db->hold.checkpoint_mark, true);
    if (rc != FTK_OK)
        return rc;
    root_mark(db, true);
    db->hold.released = false;
    return FTK_OK;
}

/* ---- the open ---- */

/* The shared lock keeps writers out, so the header cannot change before it is marked. */
static bool
closed_map_read(kiln_db *db, const struct header *header)
{
    const struct space_options options = {.file = db->data_cached,
                                          .cache = db->cache,
                                          .page_bytes = db->page_bytes,
                                          .salt = db->salt,
                                          .pages_end = header->pages_end,
                                          .checkpoint = header->checkpoint,
                                          .map_hash = header->map_hash,
                                          .read_only = true};
    bool closed;

    db->checkpoint = header->checkpoint;
    if (header_was_settled(db, &closed) != FTK_OK || !closed ||
        space_open(&options, &db->space) != FTK_OK)
        return false;
    if (ftk_file_mark(db->data, header->snapshot.id, true) == FTK_OK)
        return true;
    space_close(db->space);
    db->space = NULL;
    return false;
}

static bool
announced_map_read(kiln_db *db, const _Atomic uint64_t *announced, struct header *header)
{
    if (announced == NULL || !ftk_kernel_cache_use(db->data, true))
        return false;
    if (durable_mark_with_map(db, db->data, UINT64_MAX, header, &db->space) == FTK_OK &&
        header->snapshot.id != atomic_load(announced)) {
        (void)ftk_file_mark(db->data, header->snapshot.id, false);
        space_close(db->space);
        db->space = NULL;
    }
    (void)ftk_kernel_cache_use(db->data, false);
    return db->space != NULL;
}

/* Nothing changes the view of a closed database, so no job has to spill its pages. */
static ftk_status
idle_checkpointer_open(kiln_db *db)
{
    const struct checkpointer_options options = {
        .cache = db->cache, .hooks = &db->hooks, .log = &db->log_to};

    checkpoint_hooks_init(db);
    return checkpointer_open(&options, &db->checkpointer);
}

static ftk_status
storage_open(kiln_db *db, const struct overlay_options *options, struct header *header,
             bool *closed_out)
{
    const uint64_t births = options->births;
    struct header own;
    ftk_status rc;

    *closed_out = false;
    FTK_TRY(db_buffers_open(db));
    FTK_TRY(files_open(db));
    FTK_TRY(durable_header_read(db->data_cached, header));
    FTK_TRY(db_log_kind_check(db, header));
    FTK_TRY(db_keys_unlock(db, header));
    FTK_TRY(db_cache_check(db, db->page_bytes));
    FTK_TRY(db_cache_open(db));
    *closed_out = db->lock_file != NULL && closed_map_read(db, header);
    if (!*closed_out && !announced_map_read(db, options->announced, header))
        FTK_TRY(durable_mark_with_map(db, db->data, UINT64_MAX, header, &db->space));
    db->hold.checkpoint_mark = header->snapshot.id;
    db->hold.root_mark = root_mark_of(&header->snapshot);
    FTK_TRY(space_detach(db->space, &db->private_from));
    cache_spill_from(db->cache, db->private_from, spill_open);
    own = *header;
    own.snapshot.id = (births > header->snapshot.id ? births : header->snapshot.id) + ID_GAP;
    db_header_adopt(db, &own);
    atomic_store(&db->events.checkpoint_id, header->snapshot.id);
    space_set_durable(db->space, own.snapshot.id);
    db->history = header->history;
    FTK_TRY(log_place_find(db, header));
    rc = *closed_out ? idle_checkpointer_open(db) : db_checkpointer_open(db);
out:
    return rc;
}

/* The token is read first, so a later open for writing cannot be missed. */
static ftk_status
lock_take(kiln_db *db)
{
    uint64_t fences[2];
    ftk_status rc;

    FTK_TRY(db_lock(db));
    if (db->lock_file != NULL)
        ftk_file_refresh(db->lock_file);
    FTK_TRY(log_fences_read(db, fences));
    db->hold.fence = fences[1];
out:
    return rc;
}

/* The close gives up the lock, and the marks that tell others to wait for it. */
static void
lock_file_reopen(kiln_db *db)
{
    ftk_file_close(db->lock_file);
    db->lock_file = NULL;
    if (ftk_file_open_in(db->dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &db->lock_file) ==
        FTK_OK)
        ftk_file_refresh(db->lock_file);
}

/* As a read-only open does, but it does not keep the log. */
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
    return rc;
}

static kiln_options
settings_of(kiln_options settings)
{
    settings.flags &= ~(uint32_t)(KILN_CREATE | KILN_EXCLUSIVE);
    settings.flags |= KILN_OPEN_READONLY | KILN_REPLAY_FIRST;
    settings.checkpoint_ms = UINT32_MAX;
    settings.archive = NULL;
    settings.io_depth = IO_DEPTH;
    settings.dirty_bytes_max = cache_limit() / 2; /* not the program's, and not less for others */
    return settings;
}

ftk_status
overlay_open(const struct overlay_options *options, kiln_db **db_out)
{
    const struct db_environment environment = {
        .aio_kind = FTK_AIO_THREADS, .handle = options->handle, .shares = true};
    const kiln_options settings = settings_of(options->handle->options);
    struct header header;
    kiln_db *db = NULL;
    bool closed;
    ftk_status rc;

    FTK_TRY(db_new(options->handle->path, &settings, &environment, &db));
    db->overlay = true;
    db->sink = options->sink;
    FTK_TRY(db_dir_open(db));
    if (options->alone)
        FTK_TRY(lock_take(db));
    FTK_TRY(storage_open(db, options, &header, &closed));
    if (options->alone) /* a dormant owner would resume without a new fencing token */
        FTK_TRY(durable_guests_heed(db));
    if (options->alone && !(closed && log_is_empty(db)))
        FTK_TRY(log_replay_all(db, &header));
    lock_file_reopen(db);
    root_mark(db, true);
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

/* ---- without its files ---- */

void
overlay_files_close(kiln_db *db)
{
    FTK_ASSERT(db->overlay && db->hold.released && cache_dirty_bytes(db->cache) == 0);
    FTK_ASSERT(atomic_load(&db->open_txns) == 0);
    cache_file_forget(db->cache);
    ftk_iobufs_pause(db->bufs);
    space_file_set(db->space, NULL);
    ftk_file_close(db->data);
    ftk_file_close(db->data_cached);
    ftk_file_close(db->lock_file);
    ftk_dir_close(db->dir);
    db->data = db->data_cached = db->lock_file = NULL;
    db->dir = NULL;
}

/* No writer has come if the lock file has the overlay's token, and still names its checkpoint. */
static ftk_status
unwritten_check(kiln_db *db)
{
    uint64_t fences[2];
    bool closed;
    ftk_status rc;

    FTK_TRY(log_fences_read(db, fences));
    FTK_TRY(header_was_settled(db, &closed));
    if (fences[1] != db->hold.fence || !closed)
        rc = FTK_FAIL(FTK_CONFLICT, "%s has been opened for writing", db->path);
out:
    return rc;
}

ftk_status
overlay_files_reopen(kiln_db *db)
{
    ftk_status rc;

    FTK_ASSERT(db->overlay && db->dir == NULL && db->hold.released);
    FTK_TRY(db_dir_open(db));
    FTK_TRY(db_lock(db));
    FTK_TRY(unwritten_check(db));
    FTK_TRY(files_open(db));
    FTK_TRY(durable_guests_heed(db));
    FTK_TRY(ftk_iobufs_resume(db->bufs, db->aio_kind));
    cache_file_set(db->cache, db->data_cached);
    space_file_set(db->space, db->data_cached);
    lock_file_reopen(db);
out:
    if (rc != FTK_OK)
        overlay_files_close(db);
    return rc;
}

/* ---- beside an owner that has no guests ---- */

static ftk_status
log_end_find(kiln_db *db, uint64_t *lsn_out)
{
    struct rfl_tail tail = {.lsn = db->newest.lsn};
    struct ftk_dir *dir = NULL;
    bool has_more;
    ftk_status rc;

    memcpy(tail.identity, db->identity, sizeof(tail.identity));
    FTK_TRY(log_place_open(db, &dir));
    FTK_TRY(rfl_tail_read(&tail, dir, tail.lsn, 0, NULL, &has_more));
    if (has_more)
        rc = FTK_FAIL(FTK_GAP, "its log is damaged after LSN %llu", (unsigned long long)tail.lsn);
out:
    *lsn_out = tail.lsn;
    ftk_dir_close(dir);
    return rc;
}

/* `*has_waited`: an earlier attempt has waited for the owner's lazy commits. */
static ftk_status
unshared_open(const char *path, const kiln_options *options, bool *has_waited, kiln_db **db_out)
{
    const struct db_environment environment = {.aio_kind = FTK_AIO_THREADS};
    const kiln_options settings = settings_of(*options);
    struct header header;
    kiln_db *db = NULL;
    uint64_t lsn_end;
    bool closed;
    ftk_status rc;

    FTK_TRY(db_new(path, &settings, &environment, &db));
    db->overlay = true;
    FTK_TRY(db_dir_open(db));
    FTK_TRY(storage_open(db, &(struct overlay_options){0}, &header, &closed));
    lock_file_reopen(db);
    root_mark(db, true);
    FTK_TRY(merger_recount(db));
    if (!*has_waited && db->lock_file != NULL)
        FTK_TRY(rfl_lazy_await(db->lock_file, LAZY_MARK_MIN, options->wait_ms));
    *has_waited = true;
    FTK_TRY(log_end_find(db, &lsn_end));
    FTK_TRY(overlay_replay(db, db->newest.lsn, lsn_end));
    *db_out = db;
    db = NULL;
out:
    db_free(db);
    return rc;
}

ftk_status
overlay_open_unshared(const char *path, const kiln_options *options, kiln_db **db_out)
{
    ftk_status rc = FTK_GAP;
    bool has_waited = false;

    *db_out = NULL;
    /* An attempt fails if the owner releases a segment meanwhile. */
    for (int n = 0; n < UNSHARED_ATTEMPTS && (rc == FTK_GAP || rc == FTK_CORRUPT); n++)
        rc = unshared_open(path, options, &has_waited, db_out);
    return rc;
}
