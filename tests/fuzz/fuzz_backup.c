/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_backup.c -- any changes of a backup, with its checksums put right.
 *
 * A small backup is taken apart into its manifest and its records.  The input changes them: for
 * each change one byte for where (manifest, beginning of the records, a page's head, anywhere), two
 * for the offset, one for the new byte.  Checksums of manifest, frames and the pages of trees are
 * then put right, and by the first byte the records claim to be deflated or are cut.  The backup is
 * verified, and where that passes restored twice over, which walks its trees: each must end with a
 * status.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "ftk/buffer.h"
#include "ftk/checksum.h"
#include "ftk/random.h"
#include "tests/support/simdisk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PAGE = 4096, PAGES_MAX = 64, RECORDS_AT = MANIFEST_BYTES + FRAME_HEAD_BYTES };

static struct ftk_buffer whole, empty; /* a full backup, and an incremental one without pages */
static struct backup_seal seal;
static size_t page_at[PAGES_MAX], page_count; /* of trees */
static uint64_t page_ids[PAGES_MAX];

static void
must(bool held)
{
    if (!held)
        abort();
}

static void
seed_random(void *context, void *memory, size_t size)
{
    (void)context;
    memset(memory, 'k', size);
}

static kiln_status
keep(void *context, const void *bytes, size_t size)
{
    ftk_buffer_add(context, bytes, size);
    return KILN_OK;
}

static void
pages_find(void)
{
    for (size_t at = RECORDS_AT; at + PAGE <= whole.size; at++) {
        const uint8_t *page = whole.bytes + at;
        for (uint64_t id = 18; id < 400 && page[PAGE_TYPE] - 1u < 2; id++) {
            if (ftk_get_le64(page) != ftk_checksum(page + 8, PAGE - 8, id ^ seal.salt))
                continue;
            page_at[page_count] = at;
            page_ids[page_count++] = id;
        }
    }
    must(page_count >= 4);
}

static void
make_whole(void)
{
    static const char value[5000];
    struct simdisk *disk = simdisk_new(NULL);
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = {sizeof(options), .flags = KILN_CREATE};
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_backup_info info = {.size = sizeof(info)};
    kiln_txn *txn;
    kiln_coll coll;
    kiln_db *db;

    ftk_random_system_use(seed_random, NULL);
    must(db_open("/db", &options, &environment, &db) == FTK_OK);
    must(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK);
    must(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll) == KILN_OK);
    for (uint8_t key = 0; key < 8; key++)
        must(kiln_put(txn, coll, &key, 1, value, key == 3 ? sizeof(value) : 900, 0) == KILN_OK);
    must(kiln_txn_commit(txn) == KILN_OK);
    backup.write = keep;
    backup.context = &whole;
    must(kiln_backup(db, &backup, &info) == KILN_OK);
    backup.context = &empty;
    backup.since = &info;
    must(kiln_backup(db, &backup, NULL) == KILN_OK);
    must(ftk_get_le32(whole.bytes + MANIFEST_BYTES) == whole.size - RECORDS_AT); /* one frame */
    seal = (struct backup_seal){PAGE, db->salt, false};
    must(kiln_close(db) == KILN_OK);
    simdisk_free(disk);
    pages_find();
}

/* Returns the size. */
static size_t
forge(uint8_t *bytes, const uint8_t *data, size_t size)
{
    uint8_t *head = bytes + MANIFEST_BYTES, *header = bytes + MANIFEST_HEADER;
    uint32_t stored = (uint32_t)(whole.size - RECORDS_AT);

    for (size_t i = 1; i + 4 <= size; i += 4) {
        size_t offset = ftk_get_le16(data + i + 1), page = page_at[data[i] / 8 % page_count];
        size_t places[8] = {offset % 200,         RECORDS_AT + offset % 100,
                            page - offset % 16,   page + offset % 64,
                            page + offset % 64,   page + PAGE - 1 - offset % 64,
                            page + offset % PAGE, RECORDS_AT + offset % stored};
        bytes[places[data[i] % 8]] = data[i + 3];
    }
    for (size_t i = 0; i < page_count; i++)
        backup__piece_seal(&(struct backup_piece){.first = page_ids[i]}, bytes + page_at[i], &seal);
    ftk_put_le64(header + HEADER_CHECKSUM, ftk_checksum(header, HEADER_CHECKSUM, 0));
    ftk_put_le64(bytes + MANIFEST_CHECKSUM, ftk_checksum(bytes, MANIFEST_CHECKSUM, 0));
    if (data[0] >= 0xf0) {
        stored = stored / 8 * (1 + data[0] % 8);
        ftk_put_le32(head + FRAME_STORED_BYTES, stored);
        ftk_put_le32(head + FRAME_PLAIN_BYTES, stored + (data[0] & 8));
    }
    ftk_put_le64(
        head + FRAME_CHECKSUM,
        backup__frame_checksum(head, bytes + RECORDS_AT, ftk_get_le64(bytes + MANIFEST_CHECKSUM)));
    return RECORDS_AT + stored;
}

static kiln_status
give(void *context, size_t index, void *buffer, size_t buffer_size, size_t *read_out)
{
    struct ftk_reader *reader = (struct ftk_reader *)context + index;

    *read_out = reader->left.size < buffer_size ? reader->left.size : buffer_size;
    ftk_reader_copy(reader, buffer, *read_out);
    return KILN_OK;
}

static ftk_status
chain_try(const char *path, struct ftk_span forged, size_t count)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.capacity = 64 << 20});
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    struct ftk_reader readers[2] = {{.left = forged}, {.left = ftk_buffer_span(&empty)}};
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    kiln_restore_report report;
    ftk_status rc;

    options.paths = (const char *[]){NULL, NULL};
    options.count = count;
    options.read = give;
    options.context = readers;
    rc = backup_restore(path, &options, &environment, &report);
    simdisk_free(disk);
    return rc;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ftk_span forged;
    uint8_t *bytes;

    if (whole.size == 0) {
        make_whole();
        must(chain_try("/new", ftk_buffer_span(&whole), 2) == FTK_OK);
    }
    if (size == 0)
        return 0;
    bytes = malloc(whole.size);
    must(bytes != NULL);
    memcpy(bytes, whole.bytes, whole.size);
    forged = (struct ftk_span){bytes, forge(bytes, data, size)};
    if (chain_try(NULL, forged, 1) == FTK_OK && data[0] % 8 == 0) /* a restore takes long */
        (void)chain_try("/new", forged, 1 + (data[0] < 0xc0));
    free(bytes);
    return 0;
}
