/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest.c -- the open and the close of a handle with KILN_SHARED.
 *
 * The open becomes the owner only if the files must change before they can be read: to create,
 * convert or recover the database, or to store an option in its header.
 */
#include "engine/share/guest.h"

#include <errno.h>

#include "engine/monitor/monitor_client.h"
#include "engine/open/durable_pin.h"
#include "engine/open/keys.h"
#include "engine/open/log_place.h"
#include "engine/open/open.h"
#include "engine/share/guest_alone.h"
#include "engine/share/guest_archive.h"
#include "engine/share/guest_shelf.h"
#include "engine/share/guest_wait.h"
#include "engine/share/ownership.h"
#include "ftk/lease.h"
#include "ftk/mem.h"
#include "ftk/park.h"
#include "ftk/process.h"
#include "ftk/shared_map.h"

enum {
    LONG_LOG_BYTES = 16 << 10, /* an open that has replayed more asks for a checkpoint */
    WAKE_MS = 50,              /* for the owner to confirm that it serves this guest */
};

/* ---- the files ---- */

static bool
is_denied(void)
{
    const int err = ftk_error_last()->os_errno;

    return err == EACCES || err == EPERM || err == EROFS;
}

/* A process without write permission reads, as it would with SQLite. */
static void
read_only_become(kiln_db *handle)
{
    handle->read_only = true;
    handle->denial = ftk_error_last()->os_errno;
    handle->options.flags =
        (handle->options.flags & ~(uint32_t)KILN_CREATE) | (uint32_t)KILN_OPEN_READONLY;
}

void
guest_files_close(kiln_db *handle)
{
    ftk_file_close(handle->data);
    ftk_file_close(handle->lock_file);
    handle->data = handle->lock_file = NULL;
}

static ftk_status
lock_open(kiln_db *handle)
{
    const ftk_status rc = ftk_file_open_in(
        handle->dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &handle->lock_file);

    if (rc == FTK_OK)
        ftk_file_allow_parking(handle->lock_file, handle->dir);
    return rc;
}

/* The mark comes first: from then on every new owner has a ring. */
ftk_status
guest_files_open(kiln_db *handle, struct header *header_out)
{
    const unsigned flags = FTK_OPEN_LOCKABLE | (handle->read_only ? FTK_OPEN_READ_ONLY : 0);
    ftk_status rc = ftk_file_open_in(handle->dir, DATA_FILE, flags, &handle->data);

    if (rc != FTK_OK && !handle->read_only && is_denied()) {
        read_only_become(handle);
        return guest_files_open(handle, header_out);
    }
    FTK_TRY(rc);
    ftk_file_allow_parking(handle->data, handle->dir);
    FTK_TRY(ftk_file_mark(handle->data, SHARE_MARK, true));
    FTK_TRY(durable_header_read(handle->data, header_out));
    if (handle->options.flags & KILN_EXCLUSIVE)
        FTK_TRY(FTK_FAIL(FTK_EXISTS, "a database already exists in %s", handle->path));
    FTK_TRY(db_keys_unlock(handle, header_out));
    rc = lock_open(handle);
    if (rc == FTK_NOTFOUND || (rc != FTK_OK && is_denied()))
        rc = FTK_OK;
out:
    if (rc != FTK_OK)
        guest_files_close(handle);
    return rc;
}

bool
guest_has_company(const struct guest *guest)
{
    struct ftk_file *data = guest->handle->data;

    return data != NULL && ftk_file_is_marked(data, SHARE_MARK, SHARE_MARK);
}

/* A failure only admits an open without KILN_SHARED, which then serves this handle. */
void
guest_claim(struct guest *guest)
{
    struct ftk_file *lock = guest->handle->lock_file;

    if (!guest->claims && lock != NULL)
        guest->claims = ftk_file_mark(lock, CLAIM_MARK_MIN + ftk_process_id(), true) == FTK_OK;
}

/* ---- the ring ---- */

/* An owner without KILN_SHARED has no thread for guests until one arrives (host_thread.c).
 * One that does not reply now finds this guest's commits later. */
static ftk_status
owner_wake(struct guest *guest)
{
    const struct ring_shared *shared = guest->ring.shared;
    ftk_status rc = FTK_OK;

    if (guest->ring.writable && atomic_load(&shared->owner) != 0 &&
        atomic_load(&shared->yields) == 0)
        rc = monitor_call.ask(guest->handle->dir, CONTROL_SHARE, WAKE_MS);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

ftk_status
guest_attach(struct guest *guest)
{
    bool is_new;
    ftk_status rc = FTK_OK;

    if (atomic_load(&guest->attached))
        return rc;
    ftk_mutex_lock(&guest->mutex);
    is_new = !atomic_load(&guest->attached);
    if (is_new && (rc = guest_brief_end(guest)) == FTK_OK &&
        (rc = ring_attach(&guest->ring, guest->handle)) == FTK_OK) {
        atomic_store(&guest->current, NULL); /* its sequences are not those of the ring */
        atomic_store(&guest->attached, true);
    }
    ftk_mutex_unlock(&guest->mutex);
    return rc == FTK_OK && is_new ? owner_wake(guest) : rc;
}

void
guest_owner_note(struct guest *guest, kiln_db *owner)
{
    const struct ftk_error before = *ftk_error_last();

    guest->has_owned = true;
    if (guest->handle->data == NULL) /* it is being opened */
        return;
    if (db_has_host(owner))
        (void)guest_attach(guest);
    ftk_error_set(&before);
}

void
guest_detach(struct guest *guest)
{
    guest_views_free(guest);
    if (guest->ring.shared != NULL)
        (void)ftk_file_mark(guest->handle->data, ATTACHED_MARK, false);
    atomic_store(&guest->attached, false);
    ring_detach(&guest->ring);
}

/* ---- what needs an owner ---- */

static bool
header_must_change(const kiln_db *handle, const struct header *header)
{
    const kiln_options *options = &handle->options;

    if (options->rfl_dir != NULL && !(header->flags & HEADER_LOG_PLACE))
        return true;
    return header->flags & HEADER_ARCHIVING ? (options->flags & KILN_NO_ARCHIVE) != 0
                                            : options->archive != NULL;
}

/* An outdated header does not match the close note, so a doubt only leads to a recovery. */
static bool
is_closed(struct guest *guest, bool *must_change_out)
{
    kiln_db *handle = guest->handle;
    struct header header;
    bool closed = false;

    *must_change_out = false;
    ftk_mutex_lock(&guest->mutex);
    if (handle->lock_file != NULL)
        ftk_file_refresh(handle->lock_file);
    if (durable_header_read(handle->data, &header) == FTK_OK) {
        handle->checkpoint = header.checkpoint;
        *must_change_out = header_must_change(handle, &header);
        (void)log_was_closed(handle, &closed);
    }
    ftk_mutex_unlock(&guest->mutex);
    return closed;
}

ftk_status
guest_recover(struct guest *guest)
{
    bool must_change;
    ftk_status rc;

    if (guest->handle->read_only || is_closed(guest, &must_change))
        return FTK_OK;
    rc = ownership_acquire(guest);
    return rc == FTK_INUSE || rc == FTK_CANCELED ? rc : FTK_OK;
}

/* ---- the open ---- */

static void
guest_free(kiln_db *handle)
{
    struct guest *guest = handle != NULL ? handle->guest : NULL;

    if (guest != NULL) {
        const struct ftk_error before = *ftk_error_last();

        ftk_job_stop(&guest->keeper);
        ownership_free(guest);
        ftk_job_close(&guest->keeper);
        guest_detach(guest);
        guest_alone_free(guest);
        ftk_mutex_release(&guest->mutex);
        ftk_mutex_release(&guest->takeover);
        ftk_free(guest);
        ftk_error_set(&before);
    }
    db_free(handle);
}

static ftk_status
guest_new(kiln_db *handle)
{
    ftk_status rc = FTK_NEW(&handle->guest);
    struct guest *guest = handle->guest;

    if (rc != FTK_OK)
        return rc;
    guest->handle = handle;
    ftk_mutex_init(&guest->takeover);
    ftk_mutex_init(&guest->mutex);
    guest_keeper_open(guest);
    return guest_alone_open(guest);
}

/* The owner's open creates or converts data.kdb, or says why it cannot be used. */
static ftk_status
open_as_founder(struct guest *guest)
{
    kiln_db *handle = guest->handle, *owner;
    struct header header;
    ftk_status rc;

    FTK_TRY(ownership_acquire(guest));
    owner = atomic_load(&guest->tenure)->db;
    handle->options.flags &= ~(uint32_t)KILN_EXCLUSIVE;
    ftk_cipher_close(handle->keys.data);
    handle->keys.data = NULL;
    db_keys_inherit(handle, &owner->keys);
    FTK_TRY(guest_files_open(handle, &header));
    guest_owner_note(guest, owner);
    guest_claim(guest);
out:
    return rc;
}

static ftk_status
first_view_build(struct guest *guest)
{
    const struct view *view;
    ftk_status rc;

    ftk_mutex_lock(&guest->mutex);
    rc = guest_view_replace(guest, false);
    view = atomic_load(&guest->current);
    ftk_mutex_unlock(&guest->mutex);
    if (rc == FTK_OK && guest->ring.writable && atomic_load(&guest->attached) &&
        view->replayed_bytes > LONG_LOG_BYTES) {
        atomic_store(&guest->ring.shared->checkpoint_wanted, 1);
        ring_call_owner(&guest->ring);
    }
    return rc;
}

/* An owner on NFS could not serve a read-only handle, so this keeps owners out unless one has a
 * claim.  Another reader's lock covers every mark, also that of process 0. */
static void
later_writers_exclude(struct ftk_file *lock)
{
    if (!ftk_file_is_marked(lock, CLAIM_MARK_MIN, CLAIM_MARK_MAX) ||
        ftk_file_is_marked(lock, CLAIM_MARK_MIN, CLAIM_MARK_MIN))
        (void)ftk_file_lock(lock, false); /* the view's own lock reports a refusal */
}

/* No process has a ring. */
static ftk_status
open_first(struct guest *guest)
{
    kiln_db *handle = guest->handle;
    bool must_change;
    ftk_status rc;

    if (handle->read_only && guest->on_nfs && handle->lock_file != NULL)
        later_writers_exclude(handle->lock_file);
    if (handle->read_only)
        return first_view_build(guest);
    if (is_closed(guest, &must_change) && !must_change) {
        rc = first_view_build(guest);
        if (rc == FTK_OK && !ftk_file_is_marked(handle->lock_file, CLAIM_MARK_MIN, CLAIM_MARK_MAX))
            guest_claim(guest);
        if (rc == FTK_OK || rc == FTK_INUSE || rc == FTK_CANCELED)
            return rc;
    }
    rc = ownership_acquire(guest);
    if (rc == FTK_OK && handle->lock_file == NULL)
        FTK_TRY(lock_open(handle));
    if (rc == FTK_OK)
        guest_claim(guest);
    if (rc != FTK_OK && is_denied())
        read_only_become(handle);
    if (rc != FTK_OK && (handle->read_only || (rc == FTK_NOSPACE && !must_change)))
        rc = first_view_build(guest);
out:
    return rc;
}

static ftk_status
open_attached(struct guest *guest)
{
    bool must_change = false;

    guest_lease_defend(guest);
    if (guest->ring.writable && !guest_has_owner(guest)) {
        (void)is_closed(guest, &must_change);
        if (must_change)
            ownership_ask(guest);
        if (must_change || guest_has_legacy(guest))
            (void)ownership_acquire(guest); /* the keeper, or the first write, tries again */
    }
    return ownership_is_held(guest) ? FTK_OK : first_view_build(guest);
}

/* errors: FTK_INUSE (the holder of the lock has no ring yet), and those of kiln_open. */
static ftk_status
open_once(struct guest *guest)
{
    kiln_db *handle = guest->handle;
    const kiln_secret *secret = handle->options.secret;
    struct header header;
    ftk_status rc = handle->data != NULL ? FTK_OK : guest_files_open(handle, &header);

    if (rc != FTK_OK && handle->options.secret != secret) /* the owner's open would lack it */
        return rc;
    if (rc != FTK_OK)
        return handle->read_only || rc == FTK_BAD_SECRET || rc == FTK_EXISTS || rc == FTK_NOMEM
                   ? rc
                   : open_as_founder(guest);
    rc = guest_attach(guest);
    return rc == FTK_OK ? open_attached(guest) : rc == FTK_NOTFOUND ? open_first(guest) : rc;
}

/* Later views and tenures use the options again, when the program's pointers may be gone. */
static ftk_status
options_keep(struct guest *guest)
{
    kiln_db *handle = guest->handle;
    const struct tenure *tenure = atomic_load(&guest->tenure);
    const kiln_db *db = tenure != NULL ? tenure->db : atomic_load(&guest->current)->db;

    handle->options.flags &= ~(uint32_t)(KILN_CREATE | KILN_EXCLUSIVE);
    handle->options.rfl_dir = NULL;
    handle->options.progress = NULL;
    return handle->rfl_path == NULL ? ftk_strdup(db->rfl_path, &handle->rfl_path) : FTK_OK;
}

ftk_status
guest_open(const char *path, const kiln_options *options, kiln_db **handle_out)
{
    const struct db_environment exclusive = {.shares = true, .is_programs = true};
    struct share_patience patience = {0};
    kiln_db *handle = NULL;
    bool mandatory;
    ftk_status rc;

    FTK_TRY(db_new(path, options, &(struct db_environment){.is_programs = true}, &handle));
    handle->options.cache_bytes = 0; /* its views and tenures make no request of their own */
    FTK_TRY(guest_new(handle));
    FTK_TRY(db_dir_open(handle));
    handle->guest->on_nfs = ftk_dir_is_on(handle->dir, "NFS");
    /* Under mandatory locks a handle and its tenure would block each other's I/O.  So such a handle
     * could only read, and the caller waits for a holder by repeating the whole open. */
    mandatory = !handle->read_only && ftk_dir_is_on(handle->dir, "SMB");
    if (mandatory && db_open(path, options, &exclusive, handle_out) == FTK_OK)
        goto out;
    while ((rc = open_once(handle->guest)) == FTK_INUSE && !ftk_lease_refused() && !mandatory)
        FTK_TRY(share_owner_await(handle->dir, options, &patience));
    FTK_TRY(rc);
    FTK_TRY(options_keep(handle->guest));
    FTK_TRY(guest_archive_begin(handle->guest));
    FTK_TRY(guest_alone_begin(handle->guest));
    *handle_out = handle;
    handle = NULL;
out:
    share_patience_end(&patience);
    guest_free(handle);
    return rc;
}

/* ---- the close ---- */

static uint64_t
views_in_use(struct guest *guest)
{
    struct view *current;
    uint64_t count;

    ftk_mutex_lock(&guest->mutex);
    count = guest_views_reap(guest);
    current = atomic_load(&guest->current);
    if (current != NULL)
        count += atomic_load(&current->users) + atomic_load(&current->db->open_txns);
    ftk_mutex_unlock(&guest->mutex);
    return count;
}

/* The lock keeps out an owner that has found the ring, and has not marked it yet. */
static void
ring_remove(struct guest *guest)
{
    kiln_db *handle = guest->handle;

    if (handle->lock_file != NULL && ftk_file_lock(handle->lock_file, true) == FTK_OK &&
        ring_is_named(&guest->ring, handle) && !ring_has_others(&guest->ring))
        ring_retire(&guest->ring, handle);
}

/* The processes that stay may be unable to write, or may be closing too. */
static bool
has_commits_at_risk(const struct guest *guest)
{
    const struct ring_shared *shared = guest->ring.shared;

    return guest_has_legacy(guest) &&
           atomic_load(&shared->durable) < atomic_load(&shared->published);
}

/* The last process leaves the files as an owner's close does.  If it has only read, it writes them
 * only to finish the work of an owner that has not closed them. */
static void
last_tidy(struct guest *guest)
{
    const struct ftk_error before = *ftk_error_last();
    bool must_change;

    if (atomic_load(&guest->attached)
            ? !guest->ring.writable ||
                  (ring_is_attached_elsewhere(&guest->ring) && !has_commits_at_risk(guest))
            : !guest->has_owned || is_closed(guest, &must_change))
        return;
    if (guest->has_owned || guest->window.since_ns != 0 || guest_has_legacy(guest) ||
        !is_closed(guest, &must_change))
        (void)ownership_acquire(guest);
    else
        ring_remove(guest);
    ftk_error_set(&before);
}

/* An owner's close does some due work, so that it is done even if every process is short. */
static void
timed_finish(struct guest *guest)
{
    const struct ftk_error before = *ftk_error_last();

    if ((!atomic_load(&guest->attached) || !ring_is_attached_elsewhere(&guest->ring)) &&
        guest_timed_lacks_owner(guest))
        (void)ownership_acquire(guest);
    ftk_error_set(&before);
}

ftk_status
guest_close(struct guest *guest)
{
    ftk_status rc = FTK_OK;

    if (guest->is_shelved) {
        guest_free(guest->handle);
        return rc;
    }
    ftk_job_stop(&guest->keeper);
    if (views_in_use(guest) + ownership_users(guest) + atomic_load(&guest->handle->open_txns) > 0) {
        guest_keeper_start(guest);
        return FTK_FAIL(FTK_STATE, "transactions are still active");
    }
    ownership_settle(guest);
    if (!ownership_is_held(guest))
        rc = guest_sync(guest);
    if (rc == FTK_OK && !ownership_is_held(guest))
        timed_finish(guest);
    if (rc == FTK_OK && !ownership_is_held(guest))
        last_tidy(guest);
    if (ownership_is_held(guest))
        rc = ownership_close(guest);
    if (rc == FTK_STATE)
        guest_keeper_start(guest);
    else
        guest_free(guest->handle);
    return rc;
}
