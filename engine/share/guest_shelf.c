/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_shelf.c -- see engine/share/guest_shelf.h, which numbers the rules. */
#include "engine/share/guest_shelf.h"

#include <string.h>

#include "engine/open/log_place.h"
#include "engine/open/overlay.h"
#include "engine/share/guest_alone.h"
#include "ftk/checksum.h"
#include "ftk/local_file.h"
#include "ftk/mem.h"
#include "ftk/origin.h"
#include "ftk/shared_map.h"
#include "rfl/rfl_format.h"

enum { CACHE_BYTES_MAX = 2 << 20 };

/* Rule 4.  The result is never 0. */
static uint64_t
stamp_take(const struct ftk_dir *dir)
{
    struct ftk_identity home = {0};

    (void)ftk_dir_identify(dir, ".", &home);
    const uint64_t stamps[] = {home.device,
                               home.inode,
                               ftk_name_stamp(dir, DATA_FILE),
                               ftk_name_stamp(dir, "lock"),
                               ftk_name_stamp(dir, LOG_DIR),
                               ftk_name_stamp(dir, LOG_DIR "/" RFL_LOCK_NAME)};

    return ftk_checksum(stamps, sizeof(stamps), 0) | 1;
}

/* ---- shelving ---- */

static bool
handle_is_plain(const struct guest *guest)
{
    const kiln_db *handle = guest->handle;

    if (!guest_is_brief(guest) || guest->tenures != NULL || handle->lock_file == NULL)
        return false;
    if (handle->keys.data != NULL) /* no key and no decrypted page may outlast a close */
        return false;
    if (handle->denial != 0 || atomic_load(&handle->cache_request.bytes) != 0)
        return false; /* the next open may decide these differently */
    if (atomic_load(&handle->open_txns) > 0 || atomic_load(&handle->watch.serving))
        return false;
    return ftk_file_is_local(handle->dir, handle->lock_file);
}

static bool
view_is_plain(const struct view *view)
{
    kiln_db *db = view->db;
    struct cache_stats cache;

    if (view->next != NULL || atomic_load(&view->users) + atomic_load(&db->open_txns) > 0)
        return false;
    if (db->recovered_txns > 0 || db->hold.fence == 0 || db->log_place[0] != '\0')
        return false;
    cache_stats(db->cache, &cache);
    return cache.dirty_bytes == 0 && cache.used_bytes <= CACHE_BYTES_MAX;
}

/* Rule 4.  A later change of the files makes the stamp outdated, so it is taken only once. */
static bool
stamp_ensure(struct guest *guest, kiln_db *db)
{
    uint64_t stamp;
    bool closed;

    if (guest->shelf_stamp != 0)
        return true;
    stamp = stamp_take(db->dir);
    if (header_was_settled(db, &closed) != FTK_OK || !closed || !log_is_empty(db))
        return false;
    guest->shelf_stamp = stamp;
    return true;
}

/* Rule 1. */
static void
handle_release(struct guest *guest)
{
    kiln_db *handle = guest->handle;

    guest_files_close(handle);
    guest->claims = false;
    ftk_dir_close(handle->dir);
    handle->dir = NULL;
    ftk_free(handle->presence.origin);
    handle->presence.origin = NULL;
    cache_request_end(&handle->cache_request);
}

bool
guest_shelve(struct guest *guest)
{
    struct view *view = atomic_load(&guest->current);

    FTK_ASSERT(!guest->is_shelved);
    if (view == NULL || view != guest->views)
        return false;
    if (!handle_is_plain(guest) || !view_is_plain(view) || !stamp_ensure(guest, view->db))
        return false;
    FTK_ASSERT(!atomic_load(&guest->attached));
    /* An open job would keep the threads of the process alive.  Only a tenure ever merges. */
    ftk_job_close(&guest->keeper);
    ftk_job_close(&guest->handle->merger.job);
    ftk_job_close(&view->db->merger.job);
    overlay_files_close(view->db);
    handle_release(guest);
    guest->is_shelved = true;
    return true;
}

/* ---- unshelving ---- */

/* Rule 3.  Two copies of a database write their next checkpoints at different times. */
static bool
header_is_same(const kiln_db *db, const struct header *header)
{
    if (memcmp(header->identity, db->identity, sizeof(db->identity)) != 0)
        return false;
    return header->checkpoint == db->checkpoint &&
           header->wall_ns == atomic_load(&db->checkpoint_wall_ns);
}

/* Rule 2. */
static bool
handle_reopen(struct guest *guest, const kiln_db *db)
{
    kiln_db *handle = guest->handle;
    const struct cache_request *request = &handle->cache_request;
    struct ftk_identity ring;
    struct header header;

    if (cache_request_find(request->device, request->inode) != 0) /* an open would inherit it */
        return false;
    if (db_dir_open(handle) != FTK_OK || stamp_take(handle->dir) != guest->shelf_stamp)
        return false;
    if (guest_files_open(handle, &header) != FTK_OK || !handle_is_plain(guest))
        return false;
    return header_is_same(db, &header) &&
           ftk_dir_identify(handle->dir, RING_FILE, &ring) == FTK_NOTFOUND;
}

bool
guest_unshelve(struct guest *guest)
{
    kiln_db *handle = guest->handle, *db = atomic_load(&guest->current)->db;

    FTK_ASSERT(guest->is_shelved && handle->dir == NULL);
    if (!handle_reopen(guest, db) || overlay_files_reopen(db) != FTK_OK) {
        handle_release(guest);
        guest->shelf_stamp = 0; /* it matches no files, so the handle stays shelved */
        return false;
    }
    if (!handle->read_only &&
        !ftk_file_is_marked(handle->lock_file, CLAIM_MARK_MIN, CLAIM_MARK_MAX))
        guest_claim(guest);
    (void)cache_request_set(&handle->cache_request, 0); /* 0 is never too small */
    guest_keeper_open(guest);
    guest_brief_restart(guest);
    guest->is_shelved = false;
    return true;
}
