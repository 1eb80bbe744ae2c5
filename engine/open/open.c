/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/open.c -- open and close. */
#include "engine/open/open.h"
#include "engine/open/history.h"
#include "engine/open/log_place.h"

#include <stdlib.h>
#include <string.h>

#include "engine/compress/compress.h"
#include "engine/db/extension.h"
#include "engine/db/footprint.h"
#include "engine/db/receipts.h"
#include "engine/db/recovery_time.h"
#include "engine/db/txn.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/idle.h"
#include "engine/maintain/warm.h"
#include "engine/maintain/worker.h"
#include "engine/open/durable_pin.h"
#include "engine/open/first_write.h"
#include "engine/open/keys.h"
#include "engine/open/marked_pages.h"
#include "engine/open/monitor_door.h"
#include "engine/open/names.h"
#include "engine/open/open_internal.h"
#include "engine/open/secondary.h"
#include "engine/open/suspend.h"
#include "engine/open/upgrade.h"
#include "engine/page/node_scrub.h"
#include "engine/page/page_checksum.h"
#include "engine/recovery/early.h"
#include "engine/recovery/recovery.h"
#include "engine/tree/values/slab_census.h"
#include "engine/txn/commit_watch.h"
#include "engine/txn/db_share.h"
#include "engine/txn/presence.h"
#include "ftk/clock.h"
#include "ftk/dir_alias.h"
#include "ftk/disk_memory.h"
#include "ftk/fork.h"
#include "ftk/kernel_cache.h"
#include "ftk/lease.h"
#include "ftk/local_file.h"
#include "ftk/mem.h"
#include "ftk/origin.h"
#include "ftk/process.h"
#include "ftk/random.h"
#include "ftk/rights.h"
#include "ftk/shared_map.h"
#include "ftk/unlock.h"

enum {
    EARLY_BYTES_MIN = 8 << 20,
    CACHE_PAGES_MIN = 96, /* a transaction prepares some, holds some, cleans some */
};

static uint64_t
page_sum(const kiln_db *db, uint64_t page_id, const void *page)
{
    return page_checksum(page, db->page_bytes, page_id, db->salt);
}

bool
db_page_is_sealed(const kiln_db *db, uint64_t page_id, const void *page)
{
    return ftk_get_le64((const uint8_t *)page + PAGE_CHECKSUM) == page_sum(db, page_id, page);
}

static ftk_status
verify_page(void *context, uint64_t page_id, const void *memory)
{
    kiln_db *db = context;
    const uint8_t *page = memory;
    ftk_status rc;

    if (ftk_get_le64(page + PAGE_CHECKSUM) != page_sum(db, page_id, page))
        return FTK_FAIL(FTK_CORRUPT, "%s: page %llu fails its checksum", db->data->path,
                        (unsigned long long)page_id);
    if (node_birth(page) >= db_births(db)) /* it would pass for one of a later transaction */
        return FTK_FAIL(FTK_CORRUPT, "%s: page %llu has the invalid transaction number %llu",
                        db->data->path, (unsigned long long)page_id,
                        (unsigned long long)node_birth(page));
    rc = page_validate(page, db->node_bytes, page_id);
    if (rc != FTK_OK || page[PAGE_TYPE] != PAGE_INNER)
        return rc;
    for (uint32_t i = 0; i < node_count(page); i++)
        if (page_ref_id(node_child(page, i)) >= db->fast->pages_max)
            return FTK_FAIL(FTK_CORRUPT, "%s: page %llu has an invalid reference to page %llu",
                            db->data->path, (unsigned long long)page_id,
                            (unsigned long long)page_ref_id(node_child(page, i)));
    return FTK_OK;
}

static bool
seal_page(void *context, uint64_t page_id, void *memory, uint64_t limit)
{
    kiln_db *db = context;
    uint8_t *page = memory;

    if (node_birth(page) > limit)
        return false;
    /* It cannot change meanwhile. */
    FTK_ASSERT(page[PAGE_TYPE] == PAGE_SLAB || node_birth(page) <= atomic_load(&db->window.above));
    if (page[PAGE_TYPE] == PAGE_SLAB)
        slab_seal(&db->slabs, page_id, (struct node){page, db->node_bytes});
    else
        node_unused_clear((struct node){page, db->node_bytes});
    memset(page + db->node_bytes, 0, db->page_bytes - db->node_bytes);
    ftk_put_le64(page + PAGE_CHECKSUM, page_sum(db, page_id, page));
    return true;
}

static ftk_status
claims_heed(kiln_db *db)
{
    const char *path = db->lock_file->path;
    uint64_t mark;

    if (!mark_highest(db->lock_file, CLAIM_MARK_MIN, CLAIM_MARK_MAX, &mark))
        return FTK_OK;
    /* No process has the id 0.  On NFS and SMB, another reader's lock covers every mark. */
    if (ftk_file_is_marked(db->lock_file, CLAIM_MARK_MIN, CLAIM_MARK_MIN) ||
        (db->tenure != NULL && mark - CLAIM_MARK_MIN == ftk_process_id()))
        return FTK_OK;
    if (mark - CLAIM_MARK_MIN == ftk_process_id())
        return FTK_FAIL(FTK_INUSE, "lock of %s refused: already open in this process", path);
    return FTK_FAIL(FTK_INUSE, "lock of %s refused: in use by process %llu", path,
                    (unsigned long long)(mark - CLAIM_MARK_MIN));
}

static bool
is_tenure_on_nfs(const kiln_db *db)
{
    return db->tenure != NULL && ftk_dir_is_on(db->dir, "NFS");
}

/* A tenure's handle and its views have marks on the same files. */
ftk_status
db_file_lock(const kiln_db *db, struct ftk_file *file)
{
    return is_tenure_on_nfs(db) ? ftk_file_lock_among_marks(file)
                                : ftk_file_lock(file, !db->read_only);
}

/*
 * The file "lock" keeps others out.  It must still have its name once it is locked: who removed it
 * (or removes it while the database is open) would let another in beside us, so data.kdb is locked
 * too, when it is open.  The lease keeps out the processes that do not see these locks.
 */
ftk_status
db_lock(kiln_db *db)
{
    unsigned flags = FTK_OPEN_LOCKABLE | (db->read_only ? FTK_OPEN_READ_ONLY : FTK_OPEN_CREATE);
    struct ftk_identity named;
    bool ours = false;
    ftk_status rc = FTK_OK;

    if (!db->read_only && !ftk_dir_model_set(db->dir, DATA_FILE))
        (void)ftk_dir_model_set(db->dir, DATA_FILE_REPLACED);
    while (rc == FTK_OK && !ours) {
        rc = ftk_file_open_in(db->dir, "lock", flags, &db->lock_file);
        if (rc == FTK_NOTFOUND && db->read_only) /* nobody ever wrote here */
            return FTK_OK;
        if (rc == FTK_OK && db->may_share) /* others then wait for it, instead of giving up */
            (void)ftk_file_mark(db->lock_file, SHARE_MARK, true);
        if (rc == FTK_OK && db->handle != db)
            (void)ftk_file_mark(db->lock_file, PASSING_MARK, true);
        if (rc == FTK_OK)
            rc = db_file_lock(db, db->lock_file);
        if (rc != FTK_OK)
            break;
        rc = ftk_dir_identify(db->dir, "lock", &named);
        ours = rc == FTK_OK && ftk_identity_same(&named, &db->lock_file->identity);
        if (!ours && (rc == FTK_OK || rc == FTK_NOTFOUND)) {
            ftk_file_close(db->lock_file);
            db->lock_file = NULL;
            rc = FTK_OK;
        }
    }
    /* An owner on NFS could not serve the process that has claimed the database. */
    if (rc == FTK_OK && (db->handle == db || is_tenure_on_nfs(db)))
        rc = claims_heed(db);
    if (rc != FTK_OK)
        return rc;
    if (db->read_only)
        return ftk_lease_check(db->dir, "lock", db->lock_file);
    return ftk_lease_take(db->dir, "lock", db->lock_file);
}

static uint64_t
pages_in_use(void *context, uint64_t first)
{
    kiln_db *db = context;

    return db->space == NULL || first >= db->private_from ? 0 : space_live_bits(db->space, first);
}

/* Most of it stays zero, and in a region of its own that takes neither memory nor time. */
struct coll_tables {
    struct tree_walk walks[DB_WALKS];
    struct coll_usage usage[USAGE_SLOTS];
};

static ftk_status
coll_tables_open(kiln_db *db)
{
    struct coll_tables *tables;
    const ftk_status rc = ftk_region_reserve(sizeof(*tables), (void **)&tables);

    if (rc != FTK_OK)
        return rc;
    ftk_region_plain(tables, sizeof(*tables));
    db->walks = tables->walks;
    db->merger.usage = tables->usage;
    return FTK_OK;
}

ftk_status
db_cache_open(kiln_db *db)
{
    struct cache_options cache = {.file = db->overlay ? db->data_cached : db->data,
                                  .bufs = db->bufs,
                                  .log = &db->log_to,
                                  .stalls = &db->stalls,
                                  .page_bytes = db->page_bytes,
                                  .verify = verify_page,
                                  .seal = seal_page,
                                  .in_use = pages_in_use,
                                  .request = &db->handle->cache_request,
                                  .context = db};
    uint64_t size = 0;
    ftk_status rc;

    if (db->walks == NULL)
        FTK_TRY(coll_tables_open(db));
    FTK_TRY(ftk_file_size(db->data, &size));
    if (!db->read_only) /* a copy may have holes where there were zeros: no write is to fill one */
        FTK_TRY(ftk_file_allocate(db->data, 0, size));
    FTK_TRY(cache_open(&cache, &db->cache));
    atomic_store(&db->handle->cache_checked, true);
    db->fast = cache_fast(db->cache);
out:
    return rc;
}

ftk_status
db_checkpointer_open(kiln_db *db)
{
    struct checkpointer_options checkpointer = {
        .cache = db->cache,
        .hooks = &db->hooks,
        .log = &db->log_to,
        .dirty_bytes_max = db->options.dirty_bytes_max,
        .interval_ms = db->options.checkpoint_ms == UINT32_MAX ? 0 : db->options.checkpoint_ms,
        .thread = !db->manual && db_writes_pages(db)};

    checkpoint_hooks_init(db);
    return checkpointer_open(&checkpointer, &db->checkpointer);
}

/* Cache, space map and checkpointer over the open data file. */
ftk_status
db_storage_open(kiln_db *db, const struct header *header)
{
    struct space_options space = {.file = db->data,
                                  .page_bytes = db->page_bytes,
                                  .salt = db->salt,
                                  .pages_end = header->pages_end,
                                  .checkpoint = header->checkpoint,
                                  .map_hash = header->map_hash,
                                  .read_only = db->read_only};
    ftk_status rc;

    FTK_TRY(db_cache_open(db));
    space.cache = db->cache;
    rc = space_open(&space, &db->space);
    if (rc == FTK_CORRUPT && ftk_kernel_cache_use(db->data, false))
        rc = space_open(&space, &db->space);
    FTK_TRY(rc);
    space_set_durable(db->space, header->snapshot.id);
    FTK_TRY(db->read_only ? durable_guests_heed(db) : durable_marks_heed(db));
    FTK_TRY(db_checkpointer_open(db));
out:
    return rc;
}

void
db_header_adopt(kiln_db *db, const struct header *header)
{
    FTK_ASSERT(db->page_bytes == header->page_bytes);
    db->inline_max = db->page_bytes / 4 < KILN_KEY_MAX ? KILN_KEY_MAX : db->page_bytes / 4;
    db->checkpoint = header->checkpoint;
    atomic_store(&db->checkpoint_wall_ns, header->wall_ns);
    atomic_store(&db->commit_wall_ns, header->wall_ns);
    db->newest = header->snapshot;
    recovery_time_restart(db);
    db->coll_next = header->snapshot.coll_next;
    db->durable_id = header->snapshot.id;
    db->durable_coll_next = header->snapshot.coll_next;
    db->durable_root_mark = root_mark_of(&header->snapshot);
    atomic_store(&db->checkpoint_pin, header->snapshot.id);
    db->birth_next = header->snapshot.id + 1;
    atomic_store(&db->durable_lsn, header->snapshot.lsn);
    atomic_store(&db->events.checkpoint_id, header->snapshot.id);
    db->changed_id = header->snapshot.id;
    db_publish(db, &header->snapshot);
    db->compression.stored = (header->flags & HEADER_COMPRESSED) != 0;
    atomic_store(&db->compression.used, db->compression.stored);
    atomic_store(&db->slabs.used, (header->flags & HEADER_SLABS) != 0);
    atomic_store(&db->detached.used, (header->flags & HEADER_DETACHED) != 0);
    atomic_store(&db->slabs.tagged,
                 memcmp(header->identity + IDENTITY_TAG_AT, IDENTITY_TAG, IDENTITY_TAG_BYTES) == 0);
}

/*
 * Births of an earlier process that neither header nor log tell of: of pages that it wrote early,
 * for a transaction with savepoints or one that it aborted.  They must not be given again
 * (engine/txn/README.md, rule 3), and nobody knows how many there were: so go on at a distance that
 * meets the births of a page_ref by a chance of one in 2^24.
 */
static void
births_skip(kiln_db *db)
{
    uint32_t skip;

    ftk_random_system(&skip, sizeof(skip));
    db->birth_skip = skip & (UINT64_MAX >> PAGE_REF_ID_BITS);
    db->birth_next += db->birth_skip;
}

unsigned
db_data_flags(const kiln_db *db)
{
    return FTK_OPEN_LOCKABLE | (db->options.flags & KILN_NO_DIRECT_IO ? 0 : FTK_OPEN_DIRECT) |
           (db->read_only ? FTK_OPEN_READ_ONLY : 0);
}

void
db_storage_close(kiln_db *db)
{
    secondary_close(db);
    warm_end(db);
    checkpointer_close(db->checkpointer);
    db->checkpointer = NULL;
    txn_objects_free(db, DB_PLACES);
    slab_census_clear(db->slabs.census);
    if (db->space != NULL)
        space_grower_end(db->space);
    if (db->cache != NULL)
        cache_close(db->cache); /* its threads ask which pages are in use */
    db->cache = NULL;
    space_close(db->space);
    db->space = NULL;
}

/* Archiving that was asked for once holds for every later open, until it is given up. */
void
db_archiving_resolve(kiln_db *db, uint32_t header_flags)
{
    bool before = (header_flags & HEADER_ARCHIVING) != 0;

    if (db->options.flags & (KILN_EXTERNAL_LOG | KILN_NO_ARCHIVE))
        before = false;
    db->archived_before = before;
    db->archiving = before || (db->options.archive != NULL && db_has_log(db));
    if (before && db->options.archive == NULL && !db->read_only)
        ftk_log(&db->log_to, FTK_LOG_WARNING,
                "%s: archiving is enabled, but this open has no archive callback: log segments "
                "are kept",
                db->path);
}

/* The views and tenures of a handle that is open are not refused, because that would fail reads. */
ftk_status
db_cache_check(const kiln_db *db, uint32_t page_bytes)
{
    const uint64_t wanted = atomic_load(&db->handle->cache_request.bytes);
    const uint64_t bytes = wanted != 0 ? wanted : cache_limit();

    if (bytes / page_bytes < CACHE_PAGES_MIN && !atomic_load(&db->handle->cache_checked))
        return FTK_FAIL(
            FTK_INVALID,
            "%s has pages of %u bytes: a cache of %llu bytes is too small; the minimum is %u",
            db->path, page_bytes, (unsigned long long)bytes, CACHE_PAGES_MIN * page_bytes);
    return FTK_OK;
}

/* The database's directory, made if that was asked for: the one use of its path. */
ftk_status
db_dir_open(kiln_db *db)
{
    if (db->handle != db) /* the working directory may have changed since the guest's open */
        return ftk_dir_alias_open(db->handle->dir, &db->dir);
    if (db->options.flags & KILN_CREATE) {
        ftk_status rc = ftk_dir_make_withholding(db->disk, db->path, db->withheld);
        if (rc != FTK_OK && rc != FTK_EXISTS)
            return rc;
    }
    const ftk_status rc = ftk_dir_open(db->disk, db->path, &db->dir);

    if (rc != FTK_OK || db->read_only)
        return rc;
    ftk_dir_withhold(db->dir, db->withheld);
    return ftk_origin_find(db->dir, &db->presence.origin);
}

/* Somebody may have removed it before it was locked. */
static ftk_status
data_lock(kiln_db *db)
{
    struct ftk_identity named;
    ftk_status rc = db_file_lock(db, db->data);

    if (rc == FTK_OK)
        rc = ftk_dir_identify(db->dir, DATA_FILE, &named);
    if (rc == FTK_OK && !ftk_file_is(db->data, &named))
        rc = FTK_FAIL(FTK_INUSE, "%s: another caller has just put a different " DATA_FILE " there",
                      db->path);
    return rc;
}

static ftk_status
open_data(kiln_db *db)
{
    ftk_status rc = ftk_file_open_in(db->dir, DATA_FILE, db_data_flags(db), &db->data);

    if (rc == FTK_NOTFOUND && (db->options.flags & KILN_CREATE)) {
        db->options.flags &= ~(uint32_t)(KILN_LOG_MOVED | KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS);
        rc = db_make(db);
    } else if (rc == FTK_OK) {
        if (db->handle != db && db->handle->data != NULL &&
            !ftk_identity_same(&db->data->identity, &db->handle->data->identity))
            return db_replaced(db);
        rc = db->options.flags & KILN_EXCLUSIVE
                 ? FTK_FAIL(FTK_EXISTS, "a database already exists in %s", db->path)
                 : data_lock(db);
        if (rc == FTK_OK && !db->read_only)
            rc = creation_forget(db);
    }
    return rc;
}

/* Before anything is built on the header, it and its name are on the device (rule 6). */
static ftk_status
header_secure(kiln_db *db, const struct header *header, bool whole)
{
    bool settled = false;
    ftk_status rc = FTK_OK;

    if (db->read_only || db->defers_writes)
        return FTK_OK;
    FTK_TRY(db_names_sync(db));
    if (db->made)
        goto out;
    FTK_TRY(header_was_settled(db, &settled));
    if (settled && whole)
        goto out;
    FTK_TRY(close_note_weaken(db));
    rc = header_settle(db->data, &db->log_to, header);
out:
    return rc;
}

/* What this open says otherwise, every later one is told. */
static ftk_status
header_update(kiln_db *db, struct header *header)
{
    struct header before = *header;
    ftk_status rc;

    header->flags = db_header_flags(db);
    header->versions_behind = 0; /* before the log has an operation that an older build lacks */
    log_place_put(db, header);
    if (db->read_only || (header->flags == before.flags && before.versions_behind == 0 &&
                          strcmp(header->log_dir, before.log_dir) == 0))
        return FTK_OK;
    rc = close_note_weaken(db);
    return rc != FTK_OK ? rc : header_write(db->data, header);
}

static void
grower_begin(kiln_db *db)
{
    if (!db->manual && !db->read_only) /* a replay has the room of the first time, and no more */
        space_grow_ahead(db->space);
}

static void
upkeep_begin(kiln_db *db)
{
    if (db->tenure == NULL) /* its keeper decides, because it may own the files only briefly */
        warm_begin(db);
    worker_begin(db);
    idle_begin(db);
}

/* After the replay: start the threads that work ahead of the program. */
static void
db_open_end(kiln_db *db)
{
    grower_begin(db);
    upkeep_begin(db);
}

/* A log with commits contradicts the close note, and is replayed like any other. */
static ftk_status
log_claim(kiln_db *db)
{
    if (db->read_only || db->unnamed)
        return FTK_OK;
    if (db->log == NULL)
        return creation_note_end(db);
    if (!db->defers_writes)
        return log_fence(db, false);
    db->defers_writes = rfl_is_empty(db->log);
    return db->defers_writes ? FTK_OK : first_write_prepare(db);
}

/* The log, and what it has beyond the header.  From here on the log may grow. */
static ftk_status
open_log(kiln_db *db, struct header *header)
{
    uint64_t checkpoint = db->checkpoint;
    ftk_status rc;

    FTK_TRY(log_place_find(db, header));
    if (db_has_log(db))
        FTK_TRY(log_open(db, header));
    if (db_has_host(db))
        FTK_TRY(db_host.match(db));
    if (db->checkpoint == checkpoint)
        FTK_TRY(header_update(db, header));
    FTK_TRY(log_claim(db));
    if (db->log != NULL && early_begin(db, db_open_end))
        goto out;
    if (db->log != NULL)
        FTK_TRY(recovery_run(db));
    if (db->defers_writes)
        first_write_defer(db);
    grower_begin(db); /* before the host, whose thread writes at once */
    if (db->may_share)
        FTK_TRY(db_host.begin(db));
    upkeep_begin(db);
out:
    return rc;
}

ftk_status
db_buffers_open(kiln_db *db)
{
    struct ftk_iobufs_options bufs = FTK_IOBUFS_OPTIONS_INIT;

    bufs.disk = db->disk;
    bufs.aio_kind = db->aio_kind;
    bufs.aio = db->aio;
    bufs.count = db->options.io_depth;
    bufs.bytes_max = (uint64_t)db->options.io_depth << 20;
    return ftk_iobufs_open(&bufs, &db->bufs);
}

/* The close note is read without the lock: one that is being written fails its checksum. */
static void
secondary_note_read(kiln_db *db)
{
    bool closed = false;

    if (ftk_file_open_in(db->dir, "lock", FTK_OPEN_READ_ONLY, &db->lock_file) == FTK_OK)
        (void)log_was_closed(db, &closed);
    atomic_store(&db->checkpoint_has_all, closed);
    ftk_file_close(db->lock_file);
    db->lock_file = NULL;
}

/* It reads directly whatever the options say: the page cache may keep what a writer's direct write
 * has replaced. */
static ftk_status
open_secondary(kiln_db *db)
{
    struct header header;
    ftk_status rc;

    FTK_TRY(db_buffers_open(db));
    FTK_TRY(ftk_file_open_in(db->dir, DATA_FILE, db_data_flags(db) | FTK_OPEN_DIRECT, &db->data));
    FTK_TRY(durable_header_read(db->data, &header));
    FTK_TRY(db_keys_unlock(db, &header));
    FTK_TRY(db_cache_check(db, db->page_bytes));
    FTK_TRY(db_cache_open(db));
    FTK_TRY(secondary_open(db, &header));
    db->options.flags &= ~(uint32_t)KILN_EXTERNAL_LOG;
    db->options.flags |= header.flags & HEADER_EXTERNAL_LOG ? KILN_EXTERNAL_LOG : 0;
    db_header_adopt(db, &header);
    secondary_note_read(db);
    FTK_TRY(db_checkpointer_open(db));
    FTK_TRY(secondary_follow(db));
out:
    return rc;
}

/* A tenure begins with the kernel's cache.  A header from it counts if the close note or a dormant
 * owner names it. */
static ftk_status
header_find(kiln_db *db, struct header *header_out, bool *whole_out)
{
    const bool cached = db->tenure != NULL && ftk_kernel_cache_use(db->data, true);
    const ftk_status rc = header_read(db->data, header_out, whole_out);
    bool settled = false;

    if (rc == FTK_OK && *whole_out && db->tenure != NULL) {
        memcpy(db->identity, header_out->identity, sizeof(db->identity));
        db->checkpoint = header_out->checkpoint;
        db->lsn_vacated = db_host.vacated(db);
        (void)header_was_settled(db, &settled);
    }
    if (!cached || settled)
        return rc;
    (void)ftk_kernel_cache_use(db->data, false);
    return header_read(db->data, header_out, whole_out);
}

/* Before the open writes anything, a dormant owner must be able to tell that it is displaced. */
static ftk_status
guests_find(kiln_db *db)
{
    if (db->may_share)
        return db_host.find(db);
    if (db->read_only || !ftk_file_is_marked(db->data, SHARE_MARK, SHARE_MARK))
        return FTK_OK;
    return FTK_FAIL(FTK_INUSE,
                    "%s is shared by other processes, and this open cannot serve them: close "
                    "them first",
                    db->path);
}

static ftk_status
open_primary(kiln_db *db)
{
    struct header header;
    bool whole, upgrading;
    ftk_status rc;

    if (!(db->options.flags & KILN_CREATE)) /* no file is made in a directory that is no database */
        FTK_TRY(upgrade_data_exists(db));
    FTK_TRY(db_lock(db));
    FTK_TRY(upgrade_resume(db, &upgrading));
    FTK_TRY(db_buffers_open(db));
    FTK_TRY(open_data(db));
    rc = header_find(db, &header, &whole);
    if (rc == FTK_VERSION && db->options.secret == NULL) {
        if (!db->read_only)
            FTK_TRY(db_names_sync(db));
        FTK_TRY(upgrade_begin(db, &upgrading));
        FTK_TRY(db_buffers_open(db));
        FTK_TRY(open_data(db));
        rc = header_read(db->data, &header, &whole);
    }
    FTK_TRY(rc);
    FTK_TRY(db_keys_unlock(db, &header));
    FTK_TRY(db_log_kind_check(db, &header));
    db_archiving_resolve(db, header.flags);
    db_header_adopt(db, &header);
    FTK_TRY(db_cache_check(db, db->page_bytes));
    FTK_TRY(guests_find(db));
    db_names_find(db, &header);
    db->defers_writes = !upgrading && first_write_may_wait(db, &header, whole);
    FTK_TRY(header_secure(db, &header, whole));
    FTK_ASSERT(db->cache == NULL || (db->made && db->memory_disk != NULL));
    if (db->cache == NULL) /* a new database in memory has kept the storage of its creation */
        FTK_TRY(db_storage_open(db, &header));
    if (db->tenure != NULL)
        checkpointer_kernel_cache_use(db->checkpointer, true);
    if (!db->read_only)
        births_skip(db);
    compact_loose_load(db);
    history_begin(db, &header);
    FTK_TRY(open_log(db, &header));
    if (upgrading)
        rc = upgrade_end(db);
out:
    if (rc != FTK_OK && db->made) /* the next open makes it, from what is there */
        create_undo(db);
    if (rc != FTK_OK && (db->filling != NULL ? db->filling->begun : db->unnamed && db->claimed))
        filling_undo(db);
    return rc;
}

static ftk_status
open_all(kiln_db *db)
{
    ftk_status rc;

    if (db->options.flags & KILN_MEMORY) {
        FTK_TRY(ftk_disk_memory_open(db->options.memory_bytes_max, &db->memory_disk));
        db->disk = db->memory_disk;
    }
    FTK_TRY(db_dir_open(db));
    rc = db->options.flags & KILN_SECONDARY ? open_secondary(db) : open_primary(db);
out:
    return rc;
}

void
db_free(kiln_db *db)
{
    struct ftk_error first = *ftk_error_last();

    if (db == NULL)
        return;
    receipts_close(db);
    db_monitor.end(db);
    db_host.pause(db);
    idle_stop(db);
    worker_stop(db);
    early_end(db);
    idle_end(db);
    /* A checkpoint needs the log, and the log's archive function may ask for statistics of all. */
    checkpointer_stop(db->checkpointer);
    (void)rfl_abandon(db->log); /* only a database that has not failed closes its log */
    db_storage_close(db);
    db_host.end(db);
    cache_request_end(&db->cache_request);
    ftk_error_set(&first);
    ftk_file_close(db->data);
    ftk_file_close(db->data_cached);
    ftk_iobufs_close(db->bufs);
    ftk_file_close(db->lock_file);
    ftk_dir_close(db->dir);
    worker_release(db);
    ftk_disk_memory_close(db->memory_disk);
    if (db->extension != NULL)
        db_extension_records.db_end(db->extension);
    ftk_mutex_release(&db->queue_mutex);
    ftk_mutex_release(&db->publish_mutex);
    ftk_mutex_release(&db->error_mutex);
    ftk_mutex_release(&db->first_write_mutex);
    ftk_mutex_release(&db->slabs.mutex);
    compress_db_free(db);
    ftk_cond_release(&db->early.lookup_ended);
    ftk_mutex_release(&db->early.mutex);
    ftk_cond_release(&db->early.changed);
    if (db->walks != NULL)
        ftk_region_release(db->walks, sizeof(struct coll_tables));
    footprint_close(db);
    slab_census_close(db);
    window_release(db);
    commit_watch_release(&db->watch);
    ftk_cipher_close(db->keys.data);
    ftk_free(db->path);
    ftk_free(db->rfl_path);
    ftk_free(db->presence.origin);
    ftk_free(db);
}

/* Without the "/" and "/." at its end, which mkdir(2) takes ill. */
static ftk_status
path_trimmed(const char *path, char **trimmed_out)
{
    ftk_status rc = ftk_strdup(path, trimmed_out);

    if (rc != FTK_OK)
        return rc;
    for (size_t size = strlen(path); size > 1; size--) {
        const char *end = path + size - 1;
        if (*end != '/' && !(*end == '.' && end[-1] == '/'))
            break;
        (*trimmed_out)[size - 1] = '\0';
    }
    return FTK_OK;
}

ftk_status
db_new(const char *path, const kiln_options *options, const struct db_environment *environment,
       kiln_db **db_out)
{
    kiln_db *db = NULL;
    ftk_status rc;

    *db_out = NULL;
    if (options != NULL && (options->flags & KILN_MEMORY) && (path == NULL || *path == 0))
        path = "memory";
    if (path == NULL || *path == 0)
        return FTK_FAIL(FTK_INVALID, "no path");
    FTK_TRY(FTK_NEW(&db));
    ftk_mutex_init(&db->queue_mutex);
    ftk_mutex_init(&db->publish_mutex);
    ftk_mutex_init(&db->error_mutex);
    ftk_mutex_init(&db->first_write_mutex);
    ftk_mutex_init(&db->compression.mutex);
    ftk_mutex_init(&db->slabs.mutex);
    ftk_cond_init(&db->early.lookup_ended);
    ftk_mutex_init(&db->early.mutex);
    db->early.hooks = &early_replay_hooks;
    ftk_cond_init(&db->early.changed);
    window_init(db, in_place_copy);
    worker_init(db);
    commit_watch_init(&db->watch);
    db->forks = ftk_forks();
    db->handle = environment != NULL && environment->handle != NULL ? environment->handle : db;
    db->private_from = UINT64_MAX;
    db->disk = ftk_disk_native();
    if (environment != NULL) {
        db->disk = environment->disk != NULL ? environment->disk : db->disk;
        db->manual = environment->manual;
        db->unnamed = environment->unnamed;
        db->model = environment->model;
        db->withheld = environment->withheld;
        db->aio_kind = environment->aio_kind;
        db->aio = environment->aio;
        db->filling = environment->filling;
        db->early_bytes_min = environment->early_bytes_min;
        db->may_share = environment->shares;
        db->tenure = environment->tenure;
    }
    if (db->early_bytes_min == 0)
        db->early_bytes_min = EARLY_BYTES_MIN;
    db_options_resolve(db, options);
    if (db->handle != db && db->handle->data != NULL)
        db_keys_inherit(db, &db->handle->keys);
    else if (environment != NULL && environment->keys != NULL)
        db_keys_inherit(db, environment->keys);
    if (environment != NULL && environment->external_log) {
        db->options.flags |= KILN_EXTERNAL_LOG;
        db->sink = environment->sink;
    }
    FTK_TRY(db_options_check(&db->options));
    if (db->options.cache_bytes != 0 || (environment != NULL && environment->is_programs))
        FTK_TRY(cache_request_set(&db->cache_request, db->options.cache_bytes));
    FTK_TRY(footprint_open(db));
    FTK_TRY(slab_census_open(db));
    FTK_TRY(path_trimmed(path, &db->path));
    if (db->options.rfl_dir != NULL)
        FTK_TRY(path_trimmed(db->options.rfl_dir, &db->rfl_path));
    *db_out = db;
    db = NULL;
out:
    db_free(db);
    return rc;
}

ftk_status
db_open(const char *path, const kiln_options *options, const struct db_environment *environment,
        kiln_db **db_out)
{
    ftk_status rc = db_new(path, options, environment, db_out);

    if (rc == FTK_OK)
        rc = open_all(*db_out);
    if (rc == FTK_NOSPACE && *db_out != NULL && (*db_out)->replay_short) {
        db_free(*db_out);
        rc = db_new(path, options, environment, db_out);
        if (rc == FTK_OK) {
            (*db_out)->replay_spares = true;
            rc = open_all(*db_out);
        }
    }
    if (rc == FTK_OK)
        return rc;
    db_free(*db_out);
    *db_out = NULL;
    return rc;
}

ftk_status
db_close(kiln_db *db)
{
    ftk_status rc = db_check_caller(db);

    if (rc != FTK_OK)
        return rc;
    if (early_is_used(db))
        return FTK_FAIL(FTK_STATE, "transactions are still active");
    rc = early_wait(db); /* the replay's transactions count as open, too */
    worker_stop(db);     /* and so do those of tasks */
    idle_stop(db);
    db_host.pause(db);
    uint64_t open_txns = txn_open_count(db);
    if (open_txns > 0) {
        db_host.resume(db);
        worker_resume(db);
        idle_resume(db);
        return FTK_FAIL(FTK_STATE, "%llu transactions or checkpoints are still active",
                        (unsigned long long)open_txns);
    }
    bool has_guests = db_host.leave(db); /* their writers wait for this close */
    if (!has_guests)
        worker_catch_up(db);
    db_monitor.end(db);
    warm_end(db);
    if (!db->read_only && db->memory_disk == NULL && atomic_load(&db->failed) == FTK_OK) {
        db_host.admit(db); /* a reader that arrives does not wait for the checkpoint */
        rc = compact_at_close(db);
        has_guests = db_host.leave(db);
        const bool has_written = !db_is_unwritten(db), may_shrink = has_written && !has_guests;

        if (rc == FTK_OK && may_shrink && !compact_close_is_awaited(db))
            rc = log_shrink(db);
        if (rc == FTK_OK)
            warm_file_write(db);
        if (rc == FTK_OK && db->log != NULL && has_written) {
            rc = rfl_close(db->log);
            db->log = NULL;
            if (rc == FTK_OK)
                close_note_write(db);
        }
    } else if (!db->read_only && rc == FTK_OK) {
        rc = db_check_failed(db);
    }
    if (has_guests)
        ftk_lease_leave_to_domain(db->lock_file);
    db_free(db);
    return rc;
}

void
db_abandon(kiln_db *db)
{
    db_free(db);
}
