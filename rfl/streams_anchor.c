/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/streams_anchor.c -- the file that says whose the log is and where its replay begins.
 *
 * Rules S2 and S3 of README.md.  What a directory holds decides what an open does:
 *
 *   streams.anchor                   the log must be there
 *   streams.begun                    a creation was cut short: it goes on
 *   neither, and a file of a log     the anchor is missing: FTK_CORRUPT
 *   none of these                    a log is begun
 */
#include <string.h>

#include "ftk/random.h"
#include "rfl/rfl_internal.h"
#include "rfl/streams_internal.h"

struct names {
    bool anchor, begun;
    bool log; /* a segment, or the lock file that is made before the first one */
};

static ftk_status
name_seen(void *context, const char *name)
{
    struct names *names = context;
    uint64_t number;

    names->anchor |= strcmp(name, RFL_ANCHOR_NAME) == 0;
    names->begun |= strcmp(name, RFL_ANCHOR_NAME_BEGUN) == 0;
    names->log |=
        strcmp(name, RFL_LOCK_NAME) == 0 || rfl__name_parse(name, RFL_SEGMENT_SUFFIX, &number);
    return FTK_OK;
}

static ftk_status
home_open(struct ftk_disk *disk, const char *dir, struct ftk_dir **home_out)
{
    ftk_status rc = ftk_dir_open(disk, dir, home_out);

    if (rc != FTK_NOTFOUND)
        return rc;
    rc = disk->ops->mkdir(disk, NULL, dir);
    return rc != FTK_OK && rc != FTK_EXISTS ? rc : ftk_dir_open(disk, dir, home_out);
}

/* A slot that is damaged, or that the file is too short for, has the sequence 0. */
static ftk_status
slot_read(struct ftk_file *file, uint64_t file_size, unsigned number, struct rfl__slot *slot_out)
{
    uint64_t offset = (uint64_t)number * RFL_ANCHOR_SLOT_BYTES;
    uint8_t bytes[RFL_ANCHOR_SLOT_USED];
    ftk_status rc;

    memset(slot_out, 0, sizeof(*slot_out));
    if (file_size < offset + sizeof(bytes))
        return FTK_OK;
    rc = ftk_file_read(file, bytes, sizeof(bytes), offset);
    if (rc != FTK_OK)
        return rc;
    rc = rfl__slot_decode(bytes, file->path, slot_out);
    return rc == FTK_CORRUPT ? FTK_OK : rc;
}

static ftk_status
slots_read(struct rfl__anchor *anchor)
{
    struct rfl__slot slots[2];
    unsigned newer;
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_size(anchor->file, &size));
    FTK_TRY(slot_read(anchor->file, size, 0, &slots[0]));
    FTK_TRY(slot_read(anchor->file, size, 1, &slots[1]));
    newer = slots[1].sequence > slots[0].sequence;
    anchor->slot = slots[newer];
    anchor->damaged = slots[!newer].sequence == 0;
    anchor->doubted = anchor->damaged ? !newer : newer;
    if (!anchor->damaged &&
        memcmp(slots[0].identity, slots[1].identity, sizeof(slots[0].identity)) != 0)
        rc = FTK_FAIL(FTK_CORRUPT, "%s: the anchor slots belong to different logs",
                      anchor->file->path);
    else if (anchor->slot.sequence > INT64_MAX / 2) /* no log lives to write so many */
        rc = FTK_FAIL(FTK_CORRUPT, "%s: the anchor has invalid values", anchor->file->path);
out:
    return rc;
}

ftk_status
rfl__anchor_write(struct rfl__anchor *anchor, uint64_t lsn_start)
{
    uint8_t block[RFL_ANCHOR_SLOT_BYTES] = {0};
    struct ftk_error error;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(lsn_start >= anchor->slot.lsn_start);
    anchor->slot.lsn_start = lsn_start;
    for (unsigned turn = 0; turn < 2 && rc == FTK_OK; turn++) {
        anchor->slot.sequence++;
        rfl__slot_encode(&anchor->slot, block);
        rc = ftk_file_write(anchor->file, block, sizeof(block),
                            (anchor->doubted ^ turn) * sizeof(block));
        if (rc == FTK_OK)
            rc = ftk_file_sync(anchor->file);
    }
    anchor->sure = rc == FTK_OK;
    if (rc == FTK_OK) {
        anchor->doubted ^= 1;
        anchor->damaged = false;
        return FTK_OK;
    }
    ftk_error_copy(&error, rc);
    error.status = FTK_IO; /* whatever it was, it does not pass: invariant 7 */
    ftk_error_set(&error);
    return error.status;
}

/* The anchor is durable, with its name, before the log makes its first file. */
static ftk_status
anchor_begin(struct rfl__anchor *anchor, bool log_is_there)
{
    ftk_status rc;

    if (!log_is_there) {
        /* What a failed sync has left may be readable and not on the device: begin with nothing. */
        FTK_TRY(ftk_file_truncate(anchor->file, 0));
        FTK_TRY(ftk_file_allocate(anchor->file, 0, RFL_ANCHOR_BYTES));
        anchor->slot = (struct rfl__slot){0};
        ftk_random_system(anchor->slot.identity, sizeof(anchor->slot.identity));
        FTK_TRY(rfl__anchor_write(anchor, 0));
    }
    rc = ftk_dir_sync(anchor->home);
out:
    return rc;
}

ftk_status
rfl__anchor_open(struct rfl__anchor *anchor, struct ftk_disk *disk, const char *dir)
{
    struct names names = {0};
    ftk_status rc;

    *anchor = (struct rfl__anchor){0};
    FTK_TRY(home_open(disk, dir, &anchor->home));
    FTK_TRY(ftk_dir_list(anchor->home, name_seen, &names));
    if (names.log && !names.anchor && !names.begun)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "%s: a log exists, but " RFL_ANCHOR_NAME " is missing", dir));
    anchor->begun = !names.anchor;
    FTK_TRY(ftk_file_open_in(anchor->home, anchor->begun ? RFL_ANCHOR_NAME_BEGUN : RFL_ANCHOR_NAME,
                             FTK_OPEN_LOCKABLE | (anchor->begun ? FTK_OPEN_CREATE : 0),
                             &anchor->file));
    FTK_TRY(ftk_file_lock(anchor->file, true));
    if (anchor->begun) /* another process may have been faster until the lock was ours */
        FTK_TRY(ftk_dir_list(anchor->home, name_seen, &names));
    if (anchor->begun && names.anchor)
        FTK_TRY(FTK_FAIL(FTK_INUSE, "%s: another log was created here concurrently", dir));
    if (names.anchor || names.log) {
        FTK_TRY(slots_read(anchor));
        if (anchor->slot.sequence == 0)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "%s: both slots are damaged", anchor->file->path));
    }
    if (anchor->begun)
        rc = anchor_begin(anchor, names.log);
out:
    return rc;
}

ftk_status
rfl__anchor_read(struct rfl__anchor *anchor, struct ftk_disk *disk, const char *dir)
{
    ftk_status rc;

    *anchor = (struct rfl__anchor){0};
    FTK_TRY(ftk_dir_open(disk, dir, &anchor->home));
    FTK_TRY(ftk_file_open_in(anchor->home, RFL_ANCHOR_NAME, FTK_OPEN_LOCKABLE | FTK_OPEN_READ_ONLY,
                             &anchor->file));
    FTK_TRY(ftk_file_lock(anchor->file, false));
    FTK_TRY(slots_read(anchor));
    if (anchor->slot.sequence == 0)
        rc = FTK_FAIL(FTK_CORRUPT, "%s: both slots are damaged", anchor->file->path);
out:
    return rc;
}

ftk_status
rfl__anchor_establish(struct rfl__anchor *anchor)
{
    ftk_status rc;

    FTK_ASSERT(anchor->begun);
    FTK_TRY(ftk_dir_rename(anchor->home, RFL_ANCHOR_NAME_BEGUN, RFL_ANCHOR_NAME));
    FTK_TRY(ftk_dir_sync(anchor->home));
    anchor->begun = false;
out:
    return rc;
}

void
rfl__anchor_close(struct rfl__anchor *anchor)
{
    ftk_file_close(anchor->file);
    ftk_dir_close(anchor->home);
    *anchor = (struct rfl__anchor){0};
}
