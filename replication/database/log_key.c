/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/database/log_key.c -- see log_key.h.
 *
 * The file has two equal slots, which are written and synced one after the other.  A slot is:
 *
 *   OFFSET SIZE FIELD
 *        0    8 checksum  XXH3 of the rest of the slot
 *        8    4 format    1
 *       12   96 envelope  engine/page/page_format.h
 *      108      zeros
 */
#include "replication/database/log_key.h"

#include <string.h>

#include "engine/open/secret_held.h"
#include "ftk/checksum.h"

#define LOG_ANCHOR "log/streams.anchor"

enum { FORMAT = 1, SLOT_FORMAT = 8, SLOT_ENVELOPE = 12, SLOT_BYTES = 4096, SLOTS = 2 };

struct key_file {
    struct ftk_dir *dir; /* NULL: the directory does not exist */
    uint8_t slots[SLOTS][SLOT_BYTES];
    bool valid[SLOTS];
    unsigned used; /* the slot that gave the key */
    bool fell_back;
};

static uint64_t
slot_checksum(const uint8_t *slot)
{
    return ftk_checksum(slot + SLOT_FORMAT, SLOT_BYTES - SLOT_FORMAT, 0);
}

static ftk_status
slots_read(struct key_file *keys)
{
    struct ftk_file *file = NULL;
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_open_in(keys->dir, LOG_KEY_FILE, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(ftk_file_size(file, &size));
    for (unsigned i = 0; i < SLOTS && size >= (i + 1) * (uint64_t)SLOT_BYTES; i++) {
        uint8_t *slot = keys->slots[i];

        FTK_TRY(ftk_file_read(file, slot, SLOT_BYTES, i * (uint64_t)SLOT_BYTES));
        keys->valid[i] = ftk_get_le64(slot) == slot_checksum(slot);
        if (keys->valid[i] && ftk_get_le32(slot + SLOT_FORMAT) != FORMAT)
            FTK_TRY(FTK_FAIL(FTK_VERSION, "%.150s has an unknown format", file->path));
    }
out:
    ftk_file_close(file);
    return rc;
}

/* A key is complete before the log is created.  So without a log, there never was one. */
static ftk_status
absence_check(const struct key_file *keys, bool has_file, bool has_secret)
{
    struct ftk_identity identity;
    ftk_status rc = ftk_dir_identify(keys->dir, LOG_ANCHOR, &identity);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    if (has_file)
        return FTK_FAIL(FTK_CORRUPT, "%.150s/" LOG_KEY_FILE " is damaged; replace this node",
                        keys->dir->path);
    if (has_secret)
        return FTK_FAIL(FTK_BAD_SECRET,
                        "a key was given, but the node in %.150s is not encrypted: it has "
                        "no " LOG_KEY_FILE,
                        keys->dir->path);
    return FTK_OK;
}

static ftk_status
key_load(struct key_file *keys, kiln_secret *secret, struct ftk_cipher **key_out)
{
    ftk_status rc = slots_read(keys);

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if (!keys->valid[0] && !keys->valid[1])
        return absence_check(keys, rc == FTK_OK, secret != NULL);
    rc = FTK_BAD_SECRET;
    for (unsigned i = 0; i < SLOTS && rc == FTK_BAD_SECRET; i++) {
        if (!keys->valid[i])
            continue;
        keys->used = i;
        rc = secret_envelope_open(secret, keys->slots[i] + SLOT_ENVELOPE, keys->dir->path,
                                  &keys->fell_back, key_out);
    }
    if (rc == FTK_OK && !keys->fell_back)
        secret_held_salt_adopt(secret, keys->slots[keys->used] + SLOT_ENVELOPE);
    return rc;
}

/* The slot that gave the key is written last.  Even unchanged slots are written, because after a
 * failed sync they may not be on the device. */
static ftk_status
slots_write(struct key_file *keys)
{
    uint8_t *slot = keys->slots[keys->used];
    struct ftk_file *file = NULL;
    ftk_status rc;

    FTK_TRY(ftk_file_open_in(keys->dir, LOG_KEY_FILE, FTK_OPEN_CREATE, &file));
    for (unsigned i = 1; i <= SLOTS; i++) {
        uint64_t offset = (keys->used + i) % SLOTS * (uint64_t)SLOT_BYTES;

        FTK_TRY(ftk_file_write(file, slot, SLOT_BYTES, offset));
        FTK_TRY(ftk_file_sync(file));
    }
    rc = ftk_dir_sync(keys->dir);
out:
    ftk_file_close(file);
    return rc;
}

static ftk_status
key_save(struct key_file *keys, const kiln_secret *secret, struct ftk_cipher **key_inout)
{
    uint8_t *slot = keys->slots[keys->used];
    ftk_status rc;

    if (*key_inout != NULL && !keys->fell_back)
        return slots_write(keys);
    if (*key_inout == NULL)
        FTK_TRY(ftk_cipher_open(NULL, key_inout));
    memset(slot, 0, SLOT_BYTES);
    ftk_put_le32(slot + SLOT_FORMAT, FORMAT);
    FTK_TRY(secret_envelope_make(secret, *key_inout, slot + SLOT_ENVELOPE));
    ftk_put_le64(slot, slot_checksum(slot));
    rc = slots_write(keys);
out:
    return rc;
}

ftk_status
log_key_read(struct ftk_disk *disk, const char *dir, kiln_secret *secret,
             struct ftk_cipher **key_out)
{
    struct key_file keys = {0};
    ftk_status rc = ftk_dir_open(disk, dir, &keys.dir);

    *key_out = NULL;
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    rc = key_load(&keys, secret, key_out);
    ftk_dir_close(keys.dir);
    return rc;
}

ftk_status
log_key_open(struct ftk_disk *disk, const char *dir, kiln_secret *secret,
             struct ftk_cipher **key_out)
{
    struct ftk_cipher *key = NULL;
    struct key_file keys = {0};
    ftk_status rc;

    *key_out = NULL;
    FTK_TRY(ftk_dir_open(disk, dir, &keys.dir));
    FTK_TRY(key_load(&keys, secret, &key));
    if (secret != NULL)
        FTK_TRY(key_save(&keys, secret, &key));
    *key_out = key;
    key = NULL;
out:
    ftk_cipher_close(key);
    ftk_dir_close(keys.dir);
    return rc;
}
