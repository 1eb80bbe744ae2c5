/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_alone.c -- see engine/share/guest_alone.h, which numbers the rules. */
#include "engine/share/guest_alone.h"

#include "cache/cache_portion.h"
#include "engine/open/log_place.h"
#include "engine/open/overlay.h"
#include "engine/share/ownership.h"
#include "ftk/lease.h"
#include "ftk/local_file.h"
#include "ftk/mem.h"
#include "ftk/shared_map.h"

enum { TOKEN_AT = FENCE_NOTE_AT + FENCE_NOTE_NEXT, MAPPED_BYTES = TOKEN_AT + sizeof(uint64_t) };
/* Only the keeper limits a cache that other processes need too (memory_part.h). */
enum { BRIEF_CACHE_PART = 16 };
static_assert(TOKEN_AT % sizeof(uint64_t) == 0, "the token is read with one load");

/* A reader may still load from the mapping of a replaced file, so each lasts until the close. */
struct lock_mapping {
    struct lock_mapping *next;
    struct ftk_identity identity;
    uint8_t *bytes;
};

struct alone {
    struct ftk_mutex marks; /* guards hold.released of each view, and changes of `brief` */
    _Atomic bool brief;

    /* Guarded by guest->mutex. */
    uint32_t reads;  /* while it is brief */
    bool unmappable; /* a mapping of "lock" could miss a copy-up */
    struct lock_mapping *mappings;
};

ftk_status
guest_alone_open(struct guest *guest)
{
    const ftk_status rc = FTK_NEW(&guest->handle->alone);

    if (rc == FTK_OK)
        ftk_mutex_init(&guest->handle->alone->marks);
    return rc;
}

void
guest_alone_free(struct guest *guest)
{
    struct alone *alone = guest->handle->alone;

    if (alone == NULL)
        return;
    while (alone->mappings != NULL) {
        struct lock_mapping *mapping = alone->mappings;

        alone->mappings = mapping->next;
        ftk_shared_unmap(mapping->bytes, MAPPED_BYTES);
        ftk_free(mapping);
    }
    ftk_mutex_lock(&alone->marks); /* the last reader may not have unlocked it yet */
    ftk_mutex_unlock(&alone->marks);
    ftk_mutex_release(&alone->marks);
    ftk_free(alone);
}

/* ---- the token ---- */

bool
guest_view_is_outdated(struct guest *guest, const struct view *view)
{
    kiln_db *db = view->db;
    struct ftk_identity named;
    uint64_t fences[2];
    const ftk_status rc = ftk_dir_identify(guest->handle->dir, "lock", &named);

    if (db->lock_file == NULL)
        return rc != FTK_NOTFOUND;
    if (rc == FTK_OK ? !ftk_file_is(db->lock_file, &named) : rc != FTK_NOTFOUND)
        return true;
    ftk_file_refresh(db->lock_file);
    return log_fences_read(db, fences) != FTK_OK || fences[1] != db->hold.fence ||
           ftk_lease_holder_may_run(db->dir, "lock");
}

static ftk_status
mapping_add(struct alone *alone, const kiln_db *db)
{
    struct lock_mapping *mapping = NULL;
    ftk_status rc;

    alone->unmappable = alone->unmappable || !ftk_file_copy_up(db->dir, "lock", db->lock_file);
    if (alone->unmappable)
        return FTK_ANSWER(FTK_UNSUPPORTED, "the lock file may still be copied up");
    FTK_TRY(FTK_NEW(&mapping));
    FTK_TRY(ftk_shared_map(db->dir, "lock", db->lock_file, MAPPED_BYTES, false,
                           (void **)&mapping->bytes));
    mapping->identity = db->lock_file->identity;
    mapping->next = alone->mappings;
    alone->mappings = mapping;
    mapping = NULL;
out:
    ftk_free(mapping);
    return rc;
}

/* Rule 4.  After a failure the readers continue with system calls. */
static void
token_map(struct alone *alone, kiln_db *db)
{
    bool has_mapping;

    /* With a token the file is long enough. */
    if (db->hold.fence == 0 || !ftk_file_is_local(db->dir, db->lock_file))
        return;
    has_mapping = alone->mappings != NULL &&
                  ftk_identity_same(&alone->mappings->identity, &db->lock_file->identity);
    if (!has_mapping && mapping_add(alone, db) != FTK_OK)
        return;
    FTK_ASSERT(alone->mappings != NULL);
    atomic_store(&db->hold.fence_mapped, (const void *)(alone->mappings->bytes + TOKEN_AT));
}

static bool
has_mapped_token(const kiln_db *db)
{
    const _Atomic uint64_t *mapped = atomic_load(&db->hold.fence_mapped);
    uint64_t stored;

    if (mapped == NULL)
        return false;
    stored = atomic_load(mapped);
    return ftk_get_le64((const uint8_t *)&stored) == db->hold.fence;
}

/* ---- the marks ---- */

bool
guest_is_brief(const struct guest *guest)
{
    return atomic_load(&guest->handle->alone->brief);
}

void
guest_brief_restart(struct guest *guest)
{
    FTK_ASSERT(guest_is_brief(guest));
    guest->handle->alone->reads = 0;
}

/* Rule 1.  The view may be closed as soon as the count is decremented. */
static uint64_t
use_end(kiln_db *db, _Atomic uint64_t *count)
{
    struct alone *alone = db->handle->alone;
    uint64_t before;

    ftk_mutex_lock(&alone->marks);
    /* A reader begins its transaction before it leaves `users`, and leaves under this mutex. */
    if (atomic_load(&alone->brief) &&
        atomic_load(&view_of(db)->users) + atomic_load(&db->open_txns) == 1)
        overlay_release(db);
    before = atomic_fetch_sub(count, 1);
    ftk_mutex_unlock(&alone->marks);
    return before;
}

/* Count the caller in the current view, which has its marks and is valid.  Otherwise drop the view,
 * and return NULL.  guest->mutex is held. */
static struct view *
current_use(struct guest *guest)
{
    struct alone *alone = guest->handle->alone;
    struct view *view = atomic_load(&guest->current);
    bool marked;

    if (view == NULL)
        return NULL;
    ftk_mutex_lock(&alone->marks);
    atomic_fetch_add(&view->users, 1);
    atomic_store(&view->db->hold.use_end, atomic_load(&alone->brief) ? use_end : NULL);
    marked = overlay_hold(view->db) == FTK_OK;
    ftk_mutex_unlock(&alone->marks);
    if (marked && !guest_view_is_outdated(guest, view)) /* rule 2 */
        return view;
    atomic_store(&guest->current, NULL);
    (void)db_use_end(view->db, &view->users);
    (void)guest_views_reap(guest);
    return NULL;
}

ftk_status
guest_brief_end(struct guest *guest)
{
    struct alone *alone = guest->handle->alone;
    struct view *view;
    ftk_status rc;

    if (!guest_is_brief(guest))
        return FTK_OK;
    rc = ftk_job_timer_ensure(&guest->keeper);
    if (rc != FTK_OK)
        return rc;
    ftk_mutex_lock(&alone->marks);
    atomic_store(&alone->brief, false);
    ftk_mutex_unlock(&alone->marks);
    view = current_use(guest);
    if (view != NULL)
        atomic_fetch_sub(&view->users, 1);
    guest_keeper_start(guest);
    return FTK_OK;
}

static bool
needs_keeper(struct guest *guest)
{
    const kiln_db *handle = guest->handle;
    const struct view *view = atomic_load(&guest->current);
    struct space_stats space;
    bool has_tasks;

    if (view == NULL || atomic_load(&guest->attached) || guest->tenures != NULL ||
        (handle->options.archive != NULL && !handle->read_only))
        return true;
    space_stats(view->db->space, &space);
    if (cache_limit_default() != 0 &&
        space.pages_live * view->db->page_bytes > cache_limit_default() / BRIEF_CACHE_PART)
        return true;
    ftk_mutex_lock(&guest->mutex);
    has_tasks = guest_tasks_lack_owner(guest);
    ftk_mutex_unlock(&guest->mutex);
    return has_tasks || atomic_load(&guest->timed);
}

ftk_status
guest_alone_begin(struct guest *guest)
{
    ftk_status rc;

    if (!needs_keeper(guest)) {
        atomic_store(&guest->handle->alone->brief, true);
        overlay_release(atomic_load(&guest->current)->db);
        return FTK_OK;
    }
    rc = ftk_job_timer_ensure(&guest->keeper);
    if (rc == FTK_OK)
        guest_keeper_start(guest);
    return rc;
}

/* ---- entering ---- */

/* guest->mutex is held. */
static bool
enter_checked(struct guest *guest, kiln_db **db_out)
{
    struct alone *alone = guest->handle->alone;
    struct view *view;

    if (atomic_load(&guest->attached))
        return false;
    if (guest_is_brief(guest) && ++alone->reads > BRIEF_READS) {
        alone->reads = 0;
        (void)guest_brief_end(guest);
    }
    view = current_use(guest);
    if (view == NULL)
        return false;
    if (!guest_is_brief(guest) && atomic_load(&view->db->hold.fence_mapped) == NULL)
        token_map(alone, view->db);
    *db_out = view->db;
    return true;
}

/* A check through another kind of file system may wait for its server. */
static bool
enter_if_prompt(struct guest *guest, kiln_db **db_out)
{
    const struct view *view;
    bool entered;

    if (!ftk_mutex_try_lock(&guest->mutex))
        return false;
    view = atomic_load(&guest->current);
    entered = view != NULL && view->db->lock_file != NULL &&
              ftk_file_is_local(view->db->dir, view->db->lock_file) && enter_checked(guest, db_out);
    ftk_mutex_unlock(&guest->mutex);
    return entered;
}

/* A view that follows a ring has no mapped token. */
bool
guest_alone_enter(struct guest *guest, kiln_db **db_out)
{
    struct view *view = atomic_load(&guest->current);

    if (view == NULL)
        return false;
    if (FTK_LIKELY(!guest_is_brief(guest))) {
        atomic_fetch_add(&view->users, 1);
        if (FTK_LIKELY(atomic_load(&guest->current) == view && has_mapped_token(view->db))) {
            *db_out = view->db;
            return true;
        }
        atomic_fetch_sub(&view->users, 1);
    }
    return enter_if_prompt(guest, db_out);
}

static ftk_status
again(void)
{
    return FTK_ANSWER(FTK_WOULDBLOCK, "another process has opened the database for writing");
}

/* errors: FTK_WOULDBLOCK (it has a ring now, or no valid view and may not build one), FTK_INUSE,
 * and those of an open. */
static ftk_status
enter_alone(struct guest *guest, bool builds, kiln_db **db_out)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&guest->mutex);
    if (enter_checked(guest, db_out))
        goto out;
    FTK_TRY(builds && !atomic_load(&guest->attached) ? guest_view_replace(guest, false) : again());
    FTK_ASSERT(!guest_is_brief(guest));
    atomic_fetch_add(&atomic_load(&guest->current)->users, 1);
    *db_out = atomic_load(&guest->current)->db;
out:
    ftk_mutex_unlock(&guest->mutex);
    return rc;
}

ftk_status
guest_alone_rejoin(struct guest *guest, struct share_patience *patience, kiln_db **db_out)
{
    ftk_status rc = enter_alone(guest, false, db_out);

    if (rc != FTK_WOULDBLOCK)
        return rc;
    rc = guest_attach(guest);
    if (rc == FTK_NOTFOUND && (rc = guest_recover(guest)) == FTK_OK && !ownership_is_held(guest))
        rc = enter_alone(guest, true, db_out);
    else if (rc == FTK_OK)
        rc = again();
    if (rc == FTK_INUSE && !ftk_lease_refused() &&
        (rc = share_owner_await(guest->handle->dir, &guest->handle->options, patience)) == FTK_OK)
        rc = again();
    return rc;
}
