/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/names.c -- see engine/open/names.h. */
#include "engine/open/names.h"

#include "engine/open/log_place.h"
#include "ftk/checksum.h"
#include "ftk/origin.h"

/* 0: there is none, for example on a disk that is not the native one. */
static uint64_t
stamp_of(const kiln_db *db)
{
    const uint64_t parts[] = {ftk_name_stamp(db->dir, DATA_FILE), db->names.log_stamp,
                              db->names.parent_stamp, db->lock_file->identity.inode};

    if (parts[0] == 0 || parts[1] == 0 || parts[2] == 0)
        return 0;
    return ftk_checksum(parts, sizeof(parts), 0);
}

static bool
stamp_matches(kiln_db *db)
{
    const uint64_t stamp = stamp_of(db);
    uint8_t stored[sizeof(stamp)];
    bool is_stored, closed = false;

    (void)lock_read(db, NAMES_STAMP_AT, stored, sizeof(stored), &is_stored);
    if (stamp == 0 || !is_stored || ftk_get_le64(stored) != stamp)
        return false;
    return log_was_closed(db, &closed) == FTK_OK && closed;
}

void
db_names_find(kiln_db *db, const struct header *header)
{
    const bool log_is_usual = (header->flags & HEADER_LOG_PLACE) && header->log_dir[0] == '\0';

    if (db->read_only || !log_is_usual || (db->options.flags & KILN_LOG_MOVED))
        return;
    db->names.log_stamp = ftk_name_stamp(db->dir, LOG_DIR);
    db->names.parent_stamp = ftk_name_stamp(db->dir, "..");
    db->names.are_durable = stamp_matches(db);
}

ftk_status
db_names_sync(kiln_db *db)
{
    ftk_status rc = FTK_OK;

    if (db->names.are_durable)
        goto out;
    FTK_TRY(ftk_dir_sync_name(db->dir));
    FTK_TRY(ftk_dir_sync(db->dir));
out:
    return rc;
}

void
db_names_stamp(kiln_db *db)
{
    const uint64_t stamp = stamp_of(db);
    uint8_t bytes[sizeof(stamp)];

    ftk_put_le64(bytes, stamp);
    if (stamp != 0)
        (void)ftk_file_write(db->lock_file, bytes, sizeof(bytes), NAMES_STAMP_AT);
}
