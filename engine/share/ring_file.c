/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring_file.c -- creates data.kdb.ring, attaches to it, and removes it.
 *
 * A file that nobody has marked may be left from before a reboot.  So a guest marks it only after
 * it has seen another process's mark.  It then checks `admits`, while an owner that wants to remove
 * the file clears `admits` and then checks the marks.  One of the two sees the other.
 *
 * A new owner does not open a memory that is apart unless it has found a mark, so it cannot clear
 * `admits` there.  It sets RING_MARK_INHERITS instead, until it has joined or removed the ring.
 */
#include <errno.h>
#include <string.h>

#include "engine/open/durable_pin.h"
#include "engine/share/ring.h"
#include "ftk/clock.h"
#include "ftk/local_file.h"
#include "ftk/park.h"
#include "ftk/process.h"
#include "ftk/random.h"
#include "ftk/rights.h"
#include "ftk/shared_map.h"

static struct ring_label
label_make(const kiln_db *db)
{
    struct ring_label label = {
        .release = {KILN_VERSION_MAJOR, KILN_VERSION_MINOR, KILN_VERSION_PATCH},
        .layout = RING_LAYOUT,
        .data_inode = ftk_file_identity(db->data).inode};

    memcpy(label.magic, RING_MAGIC, sizeof(label.magic));
    return label;
}

static ftk_status
label_check(const struct ring *ring, const kiln_db *db)
{
    const struct ring_label own = label_make(db);
    struct ring_label label = {0};
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_size(ring->file, &size));
    if (size >= sizeof(label))
        FTK_TRY(ftk_file_read(ring->file, &label, sizeof(label), 0));
    if (memcmp(label.magic, own.magic, sizeof(own.magic)) != 0 ||
        label.data_inode != own.data_inode)
        rc = FTK_FAIL(FTK_NOTFOUND, "%s does not belong to this database", ring->file->path);
    else if (memcmp(&label, &own, sizeof(own)) != 0)
        rc = FTK_FAIL(FTK_VERSION,
                      "%.100s is shared by kiln %u.%u.%u (layout %u), but this is kiln %u.%u.%u "
                      "(layout %u): all its processes must use one release",
                      db->path, label.release[0], label.release[1], label.release[2], label.layout,
                      own.release[0], own.release[1], own.release[2], own.layout);
out:
    return rc;
}

/* A denied open is repeated, because the file may have got its rights just before the check. */
static ftk_status
file_open(struct ring *ring, const kiln_db *db)
{
    const unsigned flags = FTK_OPEN_LOCKABLE | (db->read_only ? FTK_OPEN_READ_ONLY : 0);
    uint64_t random;
    ftk_status rc;

    ftk_random_system(&random, sizeof(random));
    *ring = (struct ring){.path = db->path,
                          .keys = &db->keys,
                          .token = RING_TOKEN_MIN + (random >> 2),
                          .allocated = (1U << RING_FIRST_STEPS) - 1,
                          .process = ftk_process_id(),
                          .writable = !db->read_only};
    rc = ftk_file_open_in(db->dir, RING_FILE, flags, &ring->file);
    if (rc == FTK_OK || ftk_error_last()->os_errno != EACCES)
        return rc;
    if (ftk_rights_are_pending(db->dir, RING_FILE))
        return FTK_FAIL(FTK_NOTFOUND, "%s/" RING_FILE " is not in use", db->path);
    return ftk_file_open_in(db->dir, RING_FILE, flags, &ring->file);
}

bool
ring_is_attached_elsewhere(const struct ring *ring)
{
    return ftk_file_is_marked(ring->file, RING_TOKEN_MIN, INT64_MAX);
}

ftk_status
ring_files_remove(const kiln_db *db)
{
    static const char *const names[] = {RING_FILE, SPOOL_FILE, HANDOVER_FILE};

    ring_memory_remove(db);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const ftk_status rc = ftk_dir_remove(db->dir, names[i]);

        if (rc != FTK_OK && rc != FTK_NOTFOUND)
            return rc;
    }
    return FTK_OK;
}

static void
files_remove(const kiln_db *db)
{
    const struct ftk_error before = *ftk_error_last();

    (void)ring_files_remove(db);
    ftk_error_set(&before);
}

static ftk_status
locality_check(const kiln_db *db)
{
    const char *kind = ftk_dir_network_kind(db->dir);

    if (kind == NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "%.150s is on a network file system (%s), so processes cannot share it",
                    db->path, kind);
}

ftk_status
ring_create(struct ring *ring, kiln_db *db, uint64_t sequence, uint64_t lsn)
{
    const struct ring_label label = label_make(db);
    struct ftk_file *file = NULL;
    struct ring_shared *shared;
    ftk_status rc;

    FTK_TRY(locality_check(db));
    files_remove(db);
    FTK_TRY(ftk_file_open_in(db->dir, RING_FILE,
                             FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_PRIVATE, &file));
    ftk_file_rights_take(file, db->data);
    FTK_TRY(file_open(ring, db));
    FTK_TRY(ring_memory_create(ring, db, &label));
    ftk_file_allow_parking(ring->file, db->dir);
    shared = ring->shared;
    ring_lsn_set(ring, sequence, lsn);
    atomic_store(&shared->head, sequence);
    atomic_store(&shared->published, sequence);
    atomic_store(&shared->written, sequence);
out:
    if (rc != FTK_OK && file != NULL) {
        ring_detach(ring);
        files_remove(db);
    }
    ftk_file_close(file);
    return rc;
}

/* The kernel clears the marks of a dying process one after the other. */
static bool
guests_are_stranded(const kiln_db *db)
{
    for (unsigned i = 0; i < 10; i++) {
        if (!ftk_file_is_marked(db->data, ATTACHED_MARK, ATTACHED_MARK))
            return false;
        ftk_clock_sleep_ns(RING_POLL_NS);
    }
    return true;
}

ftk_status
ring_inherit(struct ring *ring, kiln_db *db)
{
    ftk_status rc = file_open(ring, db);

    if (rc == FTK_OK)
        rc = label_check(ring, db);
    if (rc == FTK_OK)
        rc = ftk_file_mark(ring->file, RING_MARK_INHERITS, true);
    if (rc == FTK_OK)
        rc = ring_memory_open(ring, db);
    /* Another release may have left it, or a process that sees another type of file system. */
    if ((rc == FTK_VERSION || rc == FTK_UNSUPPORTED) && !ring_is_attached_elsewhere(ring))
        rc = FTK_ANSWER(FTK_NOTFOUND, "no other process uses " RING_FILE);
    if (rc == FTK_OK &&
        (!ring_has_others(ring) || atomic_load(&ring->shared->published) == RING_RETIRED))
        rc = FTK_ANSWER(FTK_NOTFOUND, "no other process uses " RING_FILE);
    if (rc == FTK_NOTFOUND && guests_are_stranded(db)) /* they would miss this owner's commits */
        rc = ring_broken(ring);
    if (rc == FTK_NOTFOUND && ring->file != NULL)
        ring_retire(ring, db);
    if (rc == FTK_OK)
        rc = ftk_file_mark(ring->file, RING_MARK_INHERITS, false);
    if (rc == FTK_OK)
        ftk_file_allow_parking(ring->file, db->dir);
    else
        ring_detach(ring);
    return rc;
}

ftk_status
ring_admit(struct ring *ring)
{
    atomic_store(&ring->shared->admits, 1);
    return ftk_file_mark(ring->file, ring->token, true);
}

/* A new owner removes the name before it releases its mark, so the name is checked last. */
static bool
is_admitted(const struct ring *ring, const kiln_db *db)
{
    if (atomic_load(&ring->shared->admits) != 1)
        return false;
    if (ring->apart.file == NULL)
        return true;
    return !ftk_file_is_marked(ring->file, RING_MARK_INHERITS, RING_MARK_INHERITS) &&
           ring_is_named(ring, db);
}

ftk_status
ring_attach(struct ring *ring, kiln_db *db)
{
    ftk_status rc;

    FTK_TRY(file_open(ring, db));
    if (!ring_is_attached_elsewhere(ring))
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "%s is not in use", ring->file->path));
    FTK_TRY(locality_check(db));
    FTK_TRY(label_check(ring, db));
    FTK_TRY(ring_memory_open(ring, db));
    ftk_file_allow_parking(ring->file, db->dir);
    FTK_TRY(ftk_file_mark(ring->file, ring->token, true));
    if (!is_admitted(ring, db))
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "%s is being removed", ring->file->path));
    rc = ftk_file_mark(db->data, ATTACHED_MARK, true);
out:
    if (rc != FTK_OK)
        ring_detach(ring);
    return rc;
}

bool
ring_has_others(struct ring *ring)
{
    atomic_store(&ring->shared->admits, 0);
    if (!ring_is_attached_elsewhere(ring))
        return false;
    atomic_store(&ring->shared->admits, 1);
    return true;
}

void
ring_retire(struct ring *ring, kiln_db *db)
{
    if (ring->shared != NULL) {
        atomic_store(&ring->shared->admits, 0);
        atomic_store(&ring->shared->published, RING_RETIRED);
        ring_wake_all(ring);
    }
    files_remove(db);
}

void
ring_detach(struct ring *ring)
{
    ftk_shared_unmap(ring->shared, sizeof(*ring->shared));
    ftk_file_close(ring->file);
    ftk_shared_memory_close(&ring->apart); /* after the marks, which promise that it exists */
    ring->shared = NULL;
    ring->file = NULL;
}

bool
ring_is_alive(const struct ring *ring, uint64_t token)
{
    return token == ring->token || (token >= RING_TOKEN_MIN && token <= INT64_MAX &&
                                    ftk_file_is_marked(ring->file, token, token));
}

bool
ring_is_named(const struct ring *ring, const kiln_db *db)
{
    struct ftk_identity named;
    ftk_status rc = ftk_dir_identify(db->dir, RING_FILE, &named);

    return rc == FTK_OK ? ftk_identity_same(&named, &ring->file->identity) : rc != FTK_NOTFOUND;
}

ftk_status
ring_broken(const struct ring *ring)
{
    return FTK_FAIL(FTK_FAILED,
                    "%.130s: " RING_FILE " was damaged or removed; close the database in every "
                    "process, and open it again",
                    ring->path);
}
