/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_tampering.c -- deliberate changes to the files of an encrypted database.
 *
 * Unlike test_damages.c, this recomputes every checksum that needs no key.  Each change must be
 * detected, or leave every value as the last commit wrote it.
 */
#include "engine/backup/backup_internal.h"
#include "engine/page/value_page.h"
#include "rfl/rfl_format.h"
#include "tests/unit/engine/open/encryption_testing.h"

#define DATA "/db/data.kdb"
#define SEGMENT "/db/rfl/0000000000000001.rfl"
#define BACKUP "/backup"

enum { COUNT = 400, VERSIONS = 6, CHANGES = 10000, PAGE = 4096, LOGGED = 3, RECORDS_MAX = 64 };
enum way { BIT, SWAP, REPLAY, HEADER_BIT, LOG_BIT, LOG_HOLE, BACKUP_BIT, WAYS };

static const char *const way_names[WAYS] = {"page bit", "page swap", "old page",  "header bit",
                                            "log bit",  "log hole",  "backup bit"};

static struct sample {
    struct simdisk *disk, *older[VERSIONS];
    uint64_t pages, seed;
    uint64_t records[RECORDS_MAX]; /* offsets of those after the checkpoint, and their end */
    size_t record_count;
} sample;

static void
records_find(uint64_t lsn, uint64_t lsn_end)
{
    uint8_t header[RFL_RECORD_HEADER];

    for (; lsn < lsn_end; lsn += rfl__record_bytes(ftk_get_le32(header + RFL_RECORD_BODY_SIZE))) {
        REQUIRE(sample.record_count + 1 < RECORDS_MAX);
        sample.records[sample.record_count++] = RFL_BLOCK + lsn;
        REQUIRE(simdisk_peek(sample.disk, SEGMENT, RFL_BLOCK + lsn, header, sizeof(header)));
    }
    sample.records[sample.record_count] = RFL_BLOCK + lsn;
}

/* Each version replaces all pages, so their ids are used again.  The log has LOGGED more commits,
 * each of which writes its own key. */
static void
sample_make(void)
{
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = BACKUP};
    struct space_stats space;
    kiln_db *db;
    uint64_t lsn;

    sample.disk = simdisk_new(NULL);
    db = secret_open(sample.disk, KILN_CREATE | KILN_NO_WARM, &first_secret);
    for (uint64_t version = 0; version < VERSIONS; version++) {
        sample.older[version] = simdisk_clone(sample.disk, version);
        contents_put(db, COUNT, version + 1);
        OK(kiln_checkpoint(db));
    }
    OK(kiln_backup(db, &backup, NULL));
    space_stats(db->space, &space);
    sample.pages = space.pages_end;
    sample.seed = rfl__record_seed(db->identity);
    lsn = db->newest.lsn;
    for (char key[] = "0"; key[0] < '0' + LOGGED; key[0]++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        OK(engine_put(txn, engine_coll(txn, MARKER), key, MARKER MARKER MARKER MARKER MARKER));
        OK(kiln_txn_commit(txn));
    }
    records_find(lsn, db->newest.lsn);
    db_abandon(db);
}

static uint64_t
page_draw(struct ftk_random *random)
{
    const uint64_t first = HEADER_REGION_BYTES / PAGE;

    return (first + ftk_random_below(random, sample.pages - first)) * PAGE;
}

static void
bit_flip(struct ftk_random *random, uint8_t *bytes, size_t size)
{
    bytes[ftk_random_below(random, size)] ^= (uint8_t)(1 << ftk_random_below(random, 8));
}

static void
pages_change(struct simdisk *disk, enum way way, struct ftk_random *random)
{
    const uint64_t at = page_draw(random), other = page_draw(random);
    uint8_t page[PAGE], second[PAGE];

    REQUIRE(simdisk_peek(disk, DATA, at, page, PAGE));
    if (way == BIT) {
        bit_flip(random, page, PAGE);
    } else if (way == REPLAY) {
        (void)simdisk_peek(sample.older[ftk_random_below(random, VERSIONS)], DATA, at, page, PAGE);
    } else {
        REQUIRE(simdisk_peek(disk, DATA, other, second, PAGE));
        REQUIRE(simdisk_poke(disk, DATA, other, page, PAGE));
        memcpy(page, second, PAGE);
    }
    REQUIRE(simdisk_poke(disk, DATA, at, page, PAGE));
}

static void
header_change(struct simdisk *disk, struct ftk_random *random)
{
    const unsigned slot = (unsigned)ftk_random_below(random, HEADER_SLOTS);
    uint8_t block[HEADER_BLOCK_BYTES];

    REQUIRE(simdisk_peek(disk, DATA, header_block_offset(slot, 0), block, sizeof(block)));
    bit_flip(random, block, ftk_random_below(random, 2) ? HEADER_LOG_DIR : HEADER_CHECKSUM);
    ftk_put_le64(block + HEADER_CHECKSUM, ftk_checksum(block, HEADER_CHECKSUM, 0));
    for (unsigned copy = 0; copy < HEADER_COPIES; copy++)
        REQUIRE(simdisk_poke(disk, DATA, header_block_offset(slot, copy), block, sizeof(block)));
}

/* Removing the end of a log is a rollback, which cannot be detected.  So the last record stays. */
static void
log_change(struct simdisk *disk, enum way way, struct ftk_random *random)
{
    const size_t n = way == LOG_HOLE ? 0 : ftk_random_below(random, sample.record_count - 1);
    const uint64_t at = sample.records[n];
    const size_t size = sample.records[way == LOG_HOLE ? sample.record_count - 1 : n + 1] - at;
    uint8_t record[1024];

    REQUIRE(size < sizeof(record) / 2 && simdisk_peek(disk, SEGMENT, at, record, size));
    if (way == LOG_HOLE) {
        log_hole_write(record, size, at - RFL_BLOCK, sample.seed);
    } else {
        bit_flip(random, record + RFL_RECORD_LSN, size - RFL_RECORD_LSN);
        ftk_put_le64(record,
                     ftk_checksum(record + RFL_RECORD_LSN, size - RFL_RECORD_LSN, sample.seed));
    }
    REQUIRE(simdisk_poke(disk, SEGMENT, at, record, size));
}

/* False: the bit was in a checksum, so repairing those has undone the change. */
static bool
backup_change(struct simdisk *disk, struct ftk_random *random)
{
    static uint8_t bytes[1 << 20];
    uint64_t size, checksum;

    REQUIRE(simdisk_size(disk, BACKUP, &size) && size <= sizeof(bytes));
    REQUIRE(simdisk_peek(disk, BACKUP, 0, bytes, size));
    const uint64_t before = ftk_checksum(bytes, size, 0);

    bit_flip(random, bytes, ftk_random_below(random, 2) ? MANIFEST_HEADER + HEADER_LOG_DIR : size);
    ftk_put_le64(bytes + MANIFEST_HEADER + HEADER_CHECKSUM,
                 ftk_checksum(bytes + MANIFEST_HEADER, HEADER_CHECKSUM, 0));
    checksum = ftk_checksum(bytes, MANIFEST_CHECKSUM, 0);
    ftk_put_le64(bytes + MANIFEST_CHECKSUM, checksum);
    for (uint64_t at = MANIFEST_BYTES, end; at + FRAME_HEAD_BYTES <= size; at = end) {
        end = at + FRAME_HEAD_BYTES + ftk_get_le32(bytes + at) + FTK_CIPHER_TRAILER_BYTES;
        if (end > size)
            break;
        checksum = backup__frame_checksum(bytes + at, bytes + at + FRAME_HEAD_BYTES, checksum);
        ftk_put_le64(bytes + at + FRAME_CHECKSUM, checksum);
    }
    REQUIRE(simdisk_poke(disk, BACKUP, 0, bytes, size));
    return ftk_checksum(bytes, size, 0) != before;
}

static ftk_status
database_use(struct simdisk *disk)
{
    kiln_db *db = NULL;
    kiln_coll coll;
    kiln_slice value;
    ftk_status rc =
        secret_open_at(disk, "/db", KILN_OPEN_READONLY | KILN_NO_WARM, &first_secret, &db);

    if (rc != FTK_OK)
        return rc;
    rc = contents_verify(db, COUNT, VERSIONS);
    kiln_txn *txn = engine_begin(db, KILN_READ);
    for (char key = '0'; key < '0' + LOGGED && rc == FTK_OK; key++)
        if ((rc = kiln_coll_open(txn, MARKER, 0, &coll)) == FTK_OK)
            rc = kiln_get(txn, coll, &key, 1, &value);
    kiln_txn_abort(txn);
    db_abandon(db);
    return rc;
}

/* Returns whether it was detected. */
static bool
change_try(enum way way, uint64_t number, struct ftk_random *random)
{
    struct simdisk *disk = simdisk_clone(sample.disk, number);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const char *path = BACKUP;
    const kiln_restore_options verify = {
        .size = sizeof(verify), .paths = &path, .count = 1, .secret = &first_secret};
    kiln_restore_report report;
    ftk_status rc;

    if (way == BACKUP_BIT)
        while (!backup_change(disk, random))
            printf(" (a change of a checksum is repeated)");
    else if (way >= LOG_BIT)
        log_change(disk, way, random);
    else if (way == HEADER_BIT)
        header_change(disk, random);
    else
        pages_change(disk, way, random);
    rc = way == BACKUP_BIT ? backup_restore(NULL, &verify, &environment, &report)
                           : database_use(disk);
    REQUIRE_MSG(rc == FTK_OK || rc == FTK_CORRUPT ||
                    ((way == HEADER_BIT || way == BACKUP_BIT) &&
                     (rc == FTK_VERSION || rc == FTK_FOREIGN || rc == FTK_BAD_SECRET)),
                "change %llu, %s: %s", (unsigned long long)number, way_names[way],
                kiln_error_last()->text);
    simdisk_free(disk);
    return rc != FTK_OK;
}

/* Many fields do not affect what a reader sees, so only authentication can detect their change. */
static void
header_fields_try(void)
{
    for (size_t at = 0; at < HEADER_CHECKSUM; at += at < HEADER_LOG_DIR ? 4 : 64) {
        struct simdisk *disk = simdisk_clone(sample.disk, at);
        uint8_t block[HEADER_BLOCK_BYTES];

        for (unsigned i = 0; i < HEADER_SLOTS * HEADER_COPIES; i++) {
            const uint64_t offset = header_block_offset(i / HEADER_COPIES, i % HEADER_COPIES);

            REQUIRE(simdisk_peek(disk, DATA, offset, block, sizeof(block)));
            block[at] ^= 2;
            ftk_put_le64(block + HEADER_CHECKSUM, ftk_checksum(block, HEADER_CHECKSUM, 0));
            REQUIRE(simdisk_poke(disk, DATA, offset, block, sizeof(block)));
        }
        REQUIRE_MSG(database_use(disk) != FTK_OK, "a change of header byte %zu is accepted", at);
        simdisk_free(disk);
    }
}

static void
every_change_is_detected_or_harmless(void)
{
    struct ftk_random random = test_random();
    uint64_t tried[WAYS] = {0}, detected[WAYS] = {0};

    sample_make();
    REQUIRE_OK(database_use(sample.disk));
    header_fields_try();
    for (uint64_t number = 0; number < test_rounds(CHANGES); number++) {
        const enum way way = (enum way)(number % 4 != 3 ? number % 4 : HEADER_BIT + number / 4 % 4);

        tried[way]++;
        detected[way] += change_try(way, number, &random);
    }
    printf("\n%-10s %9s %9s\n", "change", "detected", "harmless");
    for (size_t way = 0; way < WAYS; way++) {
        printf("%-10s %9llu %9llu\n", way_names[way], (unsigned long long)detected[way],
               (unsigned long long)(tried[way] - detected[way]));
        CHECK(detected[way] > 0);
    }
    CHECK_EQ(detected[LOG_HOLE], tried[LOG_HOLE]);
    CHECK_EQ(detected[BACKUP_BIT], tried[BACKUP_BIT]);
    for (size_t i = 0; i < VERSIONS; i++)
        simdisk_free(sample.older[i]);
    simdisk_free(sample.disk);
}

/* Returns whether the read of the value detects a change. */
static bool
run_read_fails(struct simdisk *disk, const uint8_t *value, size_t size)
{
    kiln_db *db = NULL;
    kiln_coll coll;
    kiln_slice got;
    bool fails = false;

    if (secret_open_at(disk, "/db", KILN_OPEN_READONLY | KILN_NO_WARM, &first_secret, &db) !=
        FTK_OK)
        return false;
    kiln_txn *txn = engine_begin(db, KILN_READ);
    if (kiln_coll_open(txn, MARKER, 0, &coll) == KILN_OK) {
        fails = kiln_get(txn, coll, "k", 1, &got) == KILN_CORRUPT;
        REQUIRE(fails || (got.size == size && memcmp(got.data, value, size) == 0));
    }
    kiln_txn_abort(txn);
    db_abandon(db);
    return fails;
}

/* A value that fills its pages gets a run instead of a slab. */
static void
an_older_page_of_a_run_is_detected(void)
{
    enum { RUN_PAGES = 8 };
    static uint8_t value[RUN_PAGES * PAGE];
    const size_t size = (size_t)RUN_PAGES * value_page_bytes(PAGE);
    struct simdisk *disk = simdisk_new(NULL), *older[VERSIONS];
    kiln_db *db = secret_open(disk, KILN_CREATE | KILN_NO_WARM, &first_secret);
    struct space_stats space;
    uint8_t page[PAGE];
    unsigned detected = 0;

    for (uint64_t version = 0; version < VERSIONS; version++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        older[version] = simdisk_clone(disk, version);
        value_make(0, version, value, size);
        OK(kiln_put(txn, engine_coll(txn, MARKER), "k", 1, value, size, KILN_PUT_REPLACE));
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
    }
    space_stats(db->space, &space);
    db_abandon(db);
    for (size_t version = 0; version < VERSIONS; version++) {
        for (uint64_t at = HEADER_REGION_BYTES; at < space.pages_end * PAGE; at += PAGE) {
            struct simdisk *changed = simdisk_clone(disk, at);

            if (simdisk_peek(older[version], DATA, at, page, PAGE) &&
                simdisk_poke(changed, DATA, at, page, PAGE))
                detected += run_read_fails(changed, value, size);
            simdisk_free(changed);
        }
        simdisk_free(older[version]);
    }
    CHECK(detected >= RUN_PAGES);
    simdisk_free(disk);
}

TEST_MAIN("tampering", TEST(every_change_is_detected_or_harmless),
          TEST(an_older_page_of_a_run_is_detected))
