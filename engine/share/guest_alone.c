/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_alone.c -- see engine/share/guest_alone.h. */
#include "engine/share/guest_alone.h"

#include "engine/open/log_place.h"
#include "engine/share/ownership.h"
#include "ftk/lease.h"

/* Every open for writing stores a new fencing token before its first commit. */
bool
guest_view_is_outdated(struct guest *guest, const struct view *view)
{
    uint64_t fence;

    return guest_fence_read(guest, &fence) != FTK_OK || fence != view->fence ||
           ftk_lease_holder_may_run(view->db->dir, "lock");
}

ftk_status
guest_fence_read(struct guest *guest, uint64_t *fence_out)
{
    kiln_db *handle = guest->handle;
    uint64_t fences[2];
    ftk_status rc = FTK_OK;

    if (handle->lock_file == NULL)
        rc = ftk_file_open_in(handle->dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE,
                              &handle->lock_file);
    if (rc == FTK_OK)
        ftk_file_refresh(handle->lock_file);
    if (rc == FTK_OK || rc == FTK_NOTFOUND)
        rc = log_fences_read(handle, fences);
    *fence_out = rc == FTK_OK ? fences[1] : 0;
    return rc;
}

bool
guest_alone_enter(struct guest *guest, kiln_db **db_out)
{
    (void)guest;
    *db_out = NULL;
    return false;
}

/* Without a ring.  errors: FTK_WOULDBLOCK (it has a ring now, or no valid view and may not build
 * one), FTK_INUSE, and those of an open. */
static ftk_status
enter_alone(struct guest *guest, bool builds, kiln_db **db_out)
{
    struct view *view;
    ftk_status rc = FTK_WOULDBLOCK;

    ftk_mutex_lock(&guest->mutex);
    view = atomic_load(&guest->current);
    if (atomic_load(&guest->attached))
        goto out;
    if (view == NULL || guest_view_is_outdated(guest, view)) {
        atomic_store(&guest->current, NULL);
        (void)guest_views_reap(guest);
        FTK_TRY(builds ? guest_view_replace(guest, false) : FTK_WOULDBLOCK);
    }
    view = atomic_load(&guest->current);
    atomic_fetch_add(&view->users, 1);
    *db_out = view->db;
    rc = FTK_OK;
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
        rc = FTK_WOULDBLOCK;
    if (rc == FTK_INUSE && !ftk_lease_refused() &&
        (rc = share_owner_await(guest->handle->dir, &guest->handle->options, patience)) == FTK_OK)
        rc = FTK_WOULDBLOCK;
    return rc;
}
