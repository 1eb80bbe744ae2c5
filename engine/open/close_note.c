/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/close_note.c -- the file "lock" is not only locked: notes at its beginning outlive
 * the process.  (Behind them are the fencing tokens: engine/open/log_fence.c.)
 *
 * The close note names checkpoints, from the first to the last.
 * 1. While data.kdb has one of them, it has everything: its log held nothing more.  The note is
 *    struck out, durably, before the log can grow.
 * 2. If there is one alone, all copies of its header are on the device, too (engine/page/header.c).
 *    The note is weakened, durably, to one of several before a header is written in an open: an
 *    open that fails half way leaves copies that can be read and are not there.
 * The note of checkpoint 0 is that of a creation.
 */
#include <string.h>

#include "engine/open/log_place.h"
#include "engine/open/names.h"
#include "ftk/checksum.h"

ftk_status
lock_read(const kiln_db *db, uint64_t at, void *memory, size_t size, bool *there_out)
{
    uint64_t file_size = 0;
    ftk_status rc = FTK_OK;

    *there_out = false;
    if (db->lock_file == NULL)
        return rc;
    FTK_TRY(ftk_file_size(db->lock_file, &file_size));
    if (file_size < at + size)
        goto out;
    rc = ftk_file_read(db->lock_file, memory, size, at);
    *there_out = rc == FTK_OK;
out:
    return rc;
}

ftk_status
lock_write(kiln_db *db, const void *memory, size_t size)
{
    ftk_status rc = ftk_file_write(db->lock_file, memory, size, 0);

    return rc != FTK_OK ? rc : ftk_file_sync(db->lock_file);
}

static void
note_encode(const kiln_db *db, uint64_t first, uint64_t last, uint8_t note[CLOSE_NOTE_BYTES])
{
    memset(note, 0, CLOSE_NOTE_BYTES);
    memcpy(note + CLOSE_NOTE_MAGIC_AT, CLOSE_NOTE_MAGIC, sizeof(CLOSE_NOTE_MAGIC) - 1);
    memcpy(note + CLOSE_NOTE_IDENTITY, db->identity, sizeof(db->identity));
    ftk_put_le64(note + CLOSE_NOTE_FIRST, first);
    ftk_put_le64(note + CLOSE_NOTE_LAST, last);
    ftk_put_le64(note + CLOSE_NOTE_CHECKSUM, ftk_checksum(note, CLOSE_NOTE_CHECKSUM, 0));
}

/* 0, 0: there is no whole note of the database as it is. */
static ftk_status
note_read(kiln_db *db, uint64_t *first_out, uint64_t *last_out)
{
    uint8_t whole[CLOSE_NOTE_BYTES], found[CLOSE_NOTE_BYTES];
    uint64_t first, last;
    bool there;
    ftk_status rc = lock_read(db, 0, found, sizeof(found), &there);

    *first_out = *last_out = 0;
    if (!there)
        return rc;
    first = ftk_get_le64(found + CLOSE_NOTE_FIRST);
    last = ftk_get_le64(found + CLOSE_NOTE_LAST);
    note_encode(db, first, last, whole);
    if (memcmp(found, whole, sizeof(found)) == 0 && first <= db->checkpoint &&
        db->checkpoint <= last) {
        *first_out = first;
        *last_out = last;
    }
    return FTK_OK;
}

ftk_status
log_was_closed(kiln_db *db, bool *closed_out)
{
    uint64_t first, last;
    ftk_status rc = note_read(db, &first, &last);

    *closed_out = last != 0;
    return rc;
}

ftk_status
header_was_settled(kiln_db *db, bool *settled_out)
{
    uint64_t first, last;
    ftk_status rc = note_read(db, &first, &last);

    *settled_out = (last != 0 && first == last) || db->lsn_vacated != 0;
    return rc;
}

ftk_status
close_note_weaken(kiln_db *db)
{
    uint8_t note[CLOSE_NOTE_BYTES];
    uint64_t first, last;
    ftk_status rc = note_read(db, &first, &last);

    if (rc != FTK_OK || last == 0)
        return rc;
    /* The first stays: the header that was read need not be the one on the device.  log_replace
     * writes the next one, and another if it takes that back. */
    note_encode(db, first, db->checkpoint + 2, note);
    return lock_write(db, note, sizeof(note));
}

void
creation_note_encode(const kiln_db *db, uint8_t note[CLOSE_NOTE_BYTES])
{
    note_encode(db, 0, 0, note);
}

ftk_status
creation_note_write(kiln_db *db)
{
    uint8_t note[CLOSE_NOTE_BYTES];

    creation_note_encode(db, note);
    return lock_write(db, note, sizeof(note));
}

ftk_status
creation_note_end(kiln_db *db)
{
    uint8_t identity[16], none[CLOSE_NOTE_BYTES] = {0};
    bool there;
    ftk_status rc = creation_note_read(db, identity, &there);

    return there ? lock_write(db, none, sizeof(none)) : rc;
}

ftk_status
creation_note_read(kiln_db *db, uint8_t identity[16], bool *there_out)
{
    uint8_t note[CLOSE_NOTE_BYTES];
    ftk_status rc = lock_read(db, 0, note, sizeof(note), there_out);

    if (!*there_out)
        return rc;
    *there_out =
        memcmp(note, CLOSE_NOTE_MAGIC, sizeof(CLOSE_NOTE_MAGIC) - 1) == 0 &&
        ftk_get_le64(note + CLOSE_NOTE_LAST) == 0 &&
        ftk_get_le64(note + CLOSE_NOTE_CHECKSUM) == ftk_checksum(note, CLOSE_NOTE_CHECKSUM, 0);
    if (*there_out)
        memcpy(identity, note + CLOSE_NOTE_IDENTITY, 16);
    return rc;
}

ftk_status
close_note_put(kiln_db *db)
{
    uint8_t note[CLOSE_NOTE_BYTES];

    note_encode(db, db->checkpoint, db->checkpoint, note);
    return lock_write(db, note, sizeof(note));
}

void
close_note_write(kiln_db *db)
{
    struct ftk_error before = *ftk_error_last();

    db_names_stamp(db);
    if (close_note_put(db) != FTK_OK)
        ftk_log(&db->log_to, FTK_LOG_WARNING,
                "%s: closed, but cannot record the clean shutdown: %s", db->path,
                ftk_error_last()->text);
    ftk_error_set(&before);
}
