/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring_memory.c -- the memory of a ring: data.kdb.ring itself, or a file in /dev/shm.
 *
 * Where ftk/shared_map.h forbids mapping data.kdb.ring, the ring is *apart*.  That file then has
 * only a ring_pointer, and the marks.  A process that cannot reach the memory sets
 * RING_MARK_WANTS_MEMORY, and every attached process checks that mark regularly.
 *
 * A copy or a snapshot of the directory has the same pointer, while the original may be in use.  So
 * a process opens the memory only if another one has marked the file that points to it.
 */
#include <string.h>

#include "engine/share/ring.h"
#include "ftk/clock.h"
#include "ftk/park.h"
#include "ftk/shared_map.h"

#define HANDOVER_NS (5000 * RING_MS) /* an owner without KILN_SHARED answers within two seconds */
enum { HANDOVERS_MAX = 16 };         /* in one call */

struct ftk_file *
ring_memory(const struct ring *ring)
{
    return ring->apart.file != NULL ? ring->apart.file : ring->file;
}

static ftk_status
memory_map(struct ring *ring, const kiln_db *db)
{
    const bool is_apart = ring->apart.file != NULL;
    const ftk_status rc =
        ftk_shared_map(is_apart ? NULL : db->dir, RING_FILE, ring_memory(ring),
                       sizeof(*ring->shared), ring->writable, (void **)&ring->shared);

    if (rc == FTK_OK && is_apart)
        ftk_file_allow_parking_by_path(ring->apart.file, db->dir);
    return rc;
}

/* ring_space_ensure allocates the later steps. */
ftk_status
ring_memory_create(struct ring *ring, kiln_db *db, const struct ring_label *label)
{
    const size_t first_bytes =
        offsetof(struct ring_shared, bytes) + (size_t)RING_FIRST_STEPS * RING_STEP_BYTES;
    ftk_status rc;

    if (!ftk_file_overwrites_in_place(ring->file)) {
        FTK_TRY(ftk_shared_memory_create(&ring->apart, db->data));
        if (!ftk_file_overwrites_in_place(ring->apart.file))
            FTK_TRY(FTK_FAIL(FTK_NOSPACE, "sharing on this file system needs a tmpfs at /dev/shm"));
        const struct ring_pointer pointer = {*label, ring->apart.address};

        FTK_TRY(ftk_file_write(ring->file, &pointer, sizeof(pointer), 0));
    }
    FTK_TRY(ftk_file_allocate(ring_memory(ring), 0, first_bytes));
    FTK_TRY(ftk_file_truncate(ring_memory(ring), sizeof(*ring->shared)));
    FTK_TRY(memory_map(ring, db));
    ring->shared->label = *label;
out:
    return rc;
}

static ftk_status
unused(const struct ring *ring)
{
    return FTK_FAIL(FTK_NOTFOUND, "%s is not in use", ring->file->path);
}

static ftk_status
handover_await(struct ring *ring, const kiln_db *db)
{
    const uint64_t deadline_ns = ftk_clock_ns() + HANDOVER_NS;
    ftk_status rc;

    FTK_TRY(ftk_file_mark(ring->file, RING_MARK_WANTS_MEMORY, true));
    while (ring_is_attached_elsewhere(ring)) {
        if (ftk_clock_ns() >= deadline_ns)
            FTK_TRY(FTK_FAIL(FTK_TIMEOUT,
                             "cannot join %.80s: its processes use another /dev/shm, and none has "
                             "answered in 5 seconds; give all of them the same /dev/shm",
                             ring->path));
        rc = ftk_shared_memory_fetch(&ring->apart, ring->writable, db->dir, HANDOVER_FILE);
        if (rc != FTK_NOTFOUND)
            goto out;
        ftk_clock_sleep_ns(RING_POLL_NS);
    }
    rc = unused(ring);
out:
    (void)ftk_file_mark(ring->file, RING_MARK_WANTS_MEMORY, false);
    return rc;
}

static ftk_status
apart_open(struct ring *ring, const kiln_db *db, uint64_t *size_out)
{
    struct ring_pointer pointer;
    struct ring_label label;
    ftk_status rc;

    if (!ring_is_attached_elsewhere(ring))
        return unused(ring);
    FTK_TRY(ftk_file_read(ring->file, &pointer, sizeof(pointer), 0));
    ring->apart.address = pointer.address;
    rc = ftk_shared_memory_open(&ring->apart, ring->writable);
    FTK_TRY(rc == FTK_NOTFOUND ? handover_await(ring, db) : rc);
    FTK_TRY(ftk_file_read(ring->apart.file, &label, sizeof(label), 0));
    if (memcmp(&label, &pointer.label, sizeof(label)) != 0)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "%s names the memory of another ring", ring->file->path));
    rc = ftk_file_size(ring->apart.file, size_out);
out:
    return rc;
}

ftk_status
ring_memory_open(struct ring *ring, const kiln_db *db)
{
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_size(ring->file, &size));
    if (size == sizeof(struct ring_pointer))
        FTK_TRY(apart_open(ring, db, &size));
    if (size < sizeof(struct ring_shared))
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "%s is truncated", ring->file->path));
    rc = memory_map(ring, db);
out:
    return rc;
}

void
ring_memory_remove(const kiln_db *db)
{
    struct ring_pointer pointer;
    struct ftk_file *file;
    uint64_t size = 0;

    if (db->disk != ftk_disk_native())
        return;
    if (ftk_file_open_in(db->dir, RING_FILE, FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &file) !=
        FTK_OK)
        return;
    (void)ftk_file_size(file, &size);
    if (size == sizeof(pointer) && ftk_file_read(file, &pointer, sizeof(pointer), 0) == FTK_OK)
        ftk_shared_memory_remove(&pointer.address);
    ftk_file_close(file);
}

bool
ring_memory_is_wanted(const struct ring *ring)
{
    return ring->apart.file != NULL &&
           ftk_file_is_marked(ring->file, RING_MARK_WANTS_MEMORY, RING_MARK_WANTS_MEMORY);
}

void
ring_memory_offer(const struct ring *ring, const kiln_db *db)
{
    for (unsigned i = 0; i < HANDOVERS_MAX && ring_memory_is_wanted(ring); i++) {
        if (!ftk_shared_memory_offer(&ring->apart, db->dir, HANDOVER_FILE))
            return;
    }
}
