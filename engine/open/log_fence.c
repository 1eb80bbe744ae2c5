/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/log_fence.c -- two copies of a database do not go on with one log.
 *
 * A copy of the database's directory may name the same log, with the same identity: one that lies
 * elsewhere, or is linked or mounted there.  Whichever writes first may have it; the other one
 * would find foreign commits in it, or miss some of its own.  So each open that writes
 * gives the log a new fencing token (a random number), and remembers it in the file "lock":
 *
 *   1. the log's token is on its device;
 *   2. the database remembers it, and the one to come;
 *   3. the log gets that.
 *
 * After a crash at any point the log has a token that the database remembers.  A copy remembers
 * what its original did when it was made: as soon as one of them writes, the log's token is one
 * that the other has never seen, and rfl_open refuses him before anything is read or changed.  A
 * lock file or a token that is missing refuses nobody.
 */
#include <string.h>

#include "engine/open/log_place.h"
#include "ftk/checksum.h"
#include "ftk/random.h"

ftk_status
log_fences_read(const kiln_db *db, uint64_t fences[2])
{
    uint8_t note[FENCE_NOTE_BYTES];
    bool there;
    ftk_status rc = lock_read(db, FENCE_NOTE_AT, note, sizeof(note), &there);

    fences[0] = fences[1] = 0;
    if (there &&
        ftk_get_le64(note + FENCE_NOTE_CHECKSUM) == ftk_checksum(note, FENCE_NOTE_CHECKSUM, 0)) {
        fences[0] = ftk_get_le64(note + FENCE_NOTE_BEFORE);
        fences[1] = ftk_get_le64(note + FENCE_NOTE_NEXT);
    }
    return rc;
}

/* In one write the close note is struck out: the log may grow from here on.  Of a database that is
 * still being made the note says so. */
static ftk_status
fences_write(kiln_db *db, uint64_t before, uint64_t next, bool making)
{
    uint8_t notes[FENCE_NOTE_AT + FENCE_NOTE_BYTES] = {0};
    uint8_t *note = notes + FENCE_NOTE_AT;

    ftk_put_le64(note + FENCE_NOTE_BEFORE, before);
    ftk_put_le64(note + FENCE_NOTE_NEXT, next);
    ftk_put_le64(note + FENCE_NOTE_CHECKSUM, ftk_checksum(note, FENCE_NOTE_CHECKSUM, 0));
    if (making)
        creation_note_encode(db, notes);
    return lock_write(db, notes, sizeof(notes));
}

ftk_status
log_fence(kiln_db *db, bool making)
{
    uint64_t before = rfl_fence(db->log), next;
    bool closed;
    ftk_status rc;

    FTK_ASSERT(!db->read_only && db->lock_file != NULL);
    (void)log_was_closed(db, &closed); /* a note that cannot be read only costs a sync */
    ftk_random_system(&next, sizeof(next));
    next |= 1; /* 0: none */
    if (next == before)
        next ^= 2;
    if (before == 0 || !closed) /* an open may have failed in 3.: it was read, and no more */
        FTK_TRY(rfl_fence_set(db->log, before));
    FTK_TRY(fences_write(db, before, next, making));
    FTK_TRY(rfl_fence_set(db->log, next));
out:
    return rc;
}
