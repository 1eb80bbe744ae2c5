/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_archive.c -- see engine/share/guest_archive.h. */
#include "engine/share/guest_archive.h"

#include <string.h>

#include "engine/open/durable_pin.h"
#include "engine/open/log_place.h"
#include "engine/share/ownership.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "rfl/rfl_format.h"

#define CHECK_NS (1000 * RING_MS) /* between two listings of the log's directory */

/* So many checks in a row find segments that wait, before the archiver acts. */
enum {
    CHECKS_VACANT = 3, /* a dormant owner with the callback acts at its first */
    CHECKS_OCCUPIED = 30,
};

static bool
is_archiver(const struct guest *guest)
{
    return guest->handle->options.archive != NULL && !guest->handle->read_only;
}

bool
guest_owner_archives(const struct guest *guest)
{
    return atomic_load(&guest->attached) && atomic_load(&guest->ring.shared->archives) != 0;
}

static bool
owner_stays(const struct guest *guest)
{
    return guest_has_owner(guest) && atomic_load(&guest->ring.shared->yields) == 0;
}

ftk_status
guest_archiver_install(struct guest *guest)
{
    ftk_status rc = guest_attach(guest);

    FTK_ASSERT(is_archiver(guest));
    if (rc == FTK_OK || rc == FTK_NOTFOUND)
        rc = ownership_acquire(guest);
    if (rc != FTK_OK || ownership_is_held(guest) ||
        (guest_has_owner(guest) && guest_owner_archives(guest)))
        return rc;
    if (owner_stays(guest))
        return FTK_FAIL(FTK_UNSUPPORTED, "the owner of %s has no archive callback",
                        guest->handle->path);
    if (atomic_load(&guest->attached))
        ownership_ask(guest);
    return FTK_FAIL(FTK_INUSE, "the owner of %s has not given way", guest->handle->path);
}

bool
guest_archiver_summon(struct guest *guest, bool wanted)
{
    const struct ftk_error before = *ftk_error_last();
    struct ftk_file *lock = guest->handle->lock_file;
    bool follows = lock != NULL && ftk_file_is_marked(lock, ARCHIVER_MARK, ARCHIVER_MARK);

    FTK_ASSERT(!is_archiver(guest));
    if (wanted && follows)
        (void)guest_attach(guest);
    follows = follows && !owner_stays(guest) && !guest->on_nfs;
    if (lock != NULL && ftk_file_mark(lock, ARCHIVE_WANTED_MARK, wanted && follows) != FTK_OK)
        follows = false;
    ftk_error_set(&before);
    return follows;
}

/* ---- the open ---- */

static bool
header_lacks_flag(const struct guest *guest)
{
    struct header header;

    return durable_header_read(guest->handle->data, &header) == FTK_OK &&
           !(header.flags & HEADER_ARCHIVING);
}

ftk_status
guest_archive_begin(struct guest *guest)
{
    const uint64_t deadline_ns = ftk_clock_ns() + ARCHIVER_WAIT_NS;
    kiln_db *handle = guest->handle;
    ftk_status rc = FTK_OK;

    if (!is_archiver(guest))
        return rc;
    if (handle->lock_file != NULL)
        (void)ftk_file_mark(handle->lock_file, ARCHIVER_MARK, true);
    while (header_lacks_flag(guest) && (rc = guest_archiver_install(guest)) == FTK_INUSE) {
        if (ftk_clock_ns() >= deadline_ns)
            return FTK_FAIL(FTK_TIMEOUT,
                            "cannot start archiving %.150s: the process that writes it is stopped "
                            "or in a long transaction",
                            handle->path);
        ftk_clock_sleep_ns(RING_POLL_NS / 4);
        if ((rc = ftk_interrupt_check()) != FTK_OK)
            return rc;
    }
    return rc == FTK_UNSUPPORTED ? FTK_OK : rc;
}

/* ---- the keeper ---- */

struct listing {
    uint64_t count;
    char newest[sizeof(((struct guest *)NULL)->archive.offered)];
};

/* The names have one length, so their order is that of the numbers. */
static ftk_status
segment_count(void *context, const char *name)
{
    struct listing *listing = context;
    const char *suffix = strrchr(name, '.');
    const size_t size = strlen(name);

    if (suffix == NULL || strcmp(suffix, RFL_SEGMENT_SUFFIX) != 0 ||
        strcmp(name, RFL_MAPPED_NAME) == 0 || size >= sizeof(listing->newest))
        return FTK_OK;
    listing->count++;
    if (strcmp(name, listing->newest) > 0)
        memcpy(listing->newest, name, size + 1);
    return FTK_OK;
}

/* Every segment but the newest is full.  After a failure the listing is empty or incomplete. */
static struct listing
segments_list(kiln_db *handle)
{
    struct listing listing = {0};
    struct ftk_dir *dir = NULL;
    struct header header;

    if (durable_header_read(handle->data, &header) == FTK_OK &&
        ftk_dir_open_in(handle->dir, *header.log_dir != 0 ? header.log_dir : LOG_DIR, &dir) ==
            FTK_OK)
        (void)ftk_dir_list(dir, segment_count, &listing);
    ftk_dir_close(dir);
    return listing;
}

/* A callback that fails is tried again only when the log has another segment. */
static bool
segments_wait(struct guest *guest)
{
    struct guest_archive *archive = &guest->archive;
    const bool occupied = guest_has_owner(guest);
    struct listing listing = {0};

    if (!occupied || !(guest_owner_archives(guest) || owner_stays(guest)))
        listing = segments_list(guest->handle);
    if (listing.count < 2 || strcmp(listing.newest, archive->offered) == 0) {
        archive->checks = 0;
        return false;
    }
    archive->checks++;
    if (occupied ? archive->checks < CHECKS_OCCUPIED
                 : archive->checks < CHECKS_VACANT && atomic_load(&guest->tenure) == NULL)
        return false;
    archive->checks = 0;
    memcpy(archive->offered, listing.newest, sizeof(archive->offered));
    return true;
}

/* The last checkpoint may have kept the log for a guest that was building a view. */
static void
segments_offer(struct guest *guest)
{
    struct tenure *tenure = ownership_write_begin(guest);

    if (tenure == NULL)
        return;
    (void)rfl_release(tenure->db->log, atomic_load(&tenure->db->durable_lsn));
    atomic_fetch_add(&tenure->ended, 1);
}

bool
guest_archive_review(struct guest *guest)
{
    struct guest_archive *archive = &guest->archive;
    struct ftk_file *lock = guest->handle->lock_file;
    const uint64_t now_ns = ftk_clock_ns();
    ftk_status rc;

    if (!is_archiver(guest))
        return false;
    if (archive->until_ns == 0 && now_ns >= archive->check_ns && !ownership_is_held(guest)) {
        archive->check_ns = now_ns + CHECK_NS - CHECK_NS / 8; /* the keeper's runs are not exact */
        (void)guest_attach(guest);
        if (segments_wait(guest))
            archive->until_ns = now_ns + ARCHIVER_WAIT_NS;
    }
    if (archive->until_ns == 0 &&
        (lock == NULL || !ftk_file_is_marked(lock, ARCHIVE_WANTED_MARK, ARCHIVE_WANTED_MARK)))
        return false;
    rc = guest_archiver_install(guest);
    if (rc == FTK_INUSE && (archive->until_ns == 0 || now_ns < archive->until_ns))
        return true;
    if (rc == FTK_OK && archive->until_ns != 0)
        segments_offer(guest);
    else if (rc != FTK_OK)
        archive->offered[0] = 0;
    archive->until_ns = 0;
    return false;
}
