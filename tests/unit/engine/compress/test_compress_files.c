/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/compress/test_compress_files.c -- compression in the files: versions, the
 * golden database, recovery, backups, damage and rescue.
 *
 * KILN_GOLDEN_MAKE=DIRECTORY writes the golden files; those of a release are never made again.
 */
#include <stdlib.h>
#include <zlib.h>

#include "engine/backup/backup.h"
#include "engine/compress/compress_internal.h"
#include "engine/rescue/rescue.h"
#include "tests/unit/engine/compress/compress_fixture.h"

enum { SOME = 1500, LONG_BYTES = 150000, FILE_MAX = 64 << 20 };

static const char *const paths[] = {"/db/data.kdb", "/db/rfl/0000000000000001.rfl"};
static uint8_t bytes[FILE_MAX];

static kiln_db *
open_at(struct simdisk *disk, const char *path)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_options options = engine_options(0);
    kiln_db *db;

    REQUIRE_OK(db_open(path, &options, &environment, &db));
    return db;
}

/* Of the newer header. */
static uint32_t
version_of(struct simdisk *disk, const char *path)
{
    uint8_t slots[2][HEADER_CHECKPOINT + 8];

    REQUIRE(simdisk_peek(disk, path, 0, slots[0], sizeof(slots[0])));
    REQUIRE(simdisk_peek(disk, path, 16384, slots[1], sizeof(slots[1])));
    return ftk_get_le32(slots[ftk_get_le64(slots[1] + HEADER_CHECKPOINT) >
                              ftk_get_le64(slots[0] + HEADER_CHECKPOINT)] +
                        HEADER_VERSION);
}

static void
the_version_is_raised_before_the_log_has_a_compressed_value(void)
{
    const char *path = "/full.backup";
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = path};
    const kiln_restore_options restore = {.size = sizeof(restore), .paths = &path, .count = 1};
    struct simdisk *disk = simdisk_new(NULL);
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_restore_report report;

    texts_commit(db, KILN_COMPRESS_OFF, 0, SOME);
    db = engine_reopen(disk, db);
    CHECK_EQ(version_of(disk, paths[0]), FILE_VERSION_PLAIN);
    texts_commit(db, KILN_COMPRESS_ON, 0, 0);
    db_abandon(db);
    simdisk_crash_as(disk, SIMDISK_NONE, 0);
    CHECK_EQ(version_of(disk, paths[0]), FILE_VERSION_CODED);
    db = engine_open(disk, 0);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    db = engine_reopen(disk, db);
    CHECK_EQ(version_of(disk, paths[0]), FILE_VERSION_CODED);
    OK(kiln_backup(db, &backup, NULL));
    OK(kiln_close(db));
    REQUIRE_OK(backup_restore("/restored", &restore, &environment, &report));
    CHECK_EQ(version_of(disk, "/restored/data.kdb"), FILE_VERSION_CODED);
    db = open_at(disk, "/restored");
    texts_expect_compressed(db, SOME);
    engine_end(disk, db);
}

/* In the first round the checkpoint has the setting, and in the second only the log. */
static void
a_get_during_the_replay_returns_plain_bytes(void)
{
    for (unsigned round = 0; round < 2; round++) {
        struct simdisk *disk = simdisk_new(NULL);
        const struct db_environment environment = {.disk = simdisk_disk(disk),
                                                   .early_bytes_min = 1};
        const kiln_options options = engine_options(KILN_MANUAL_TASKS);
        kiln_db *db = engine_open(disk, KILN_CREATE);
        kiln_txn *txn;

        texts_commit(db, round == 0 ? KILN_COMPRESS_ON : KILN_COMPRESS_OFF, 0, SOME);
        OK(kiln_checkpoint(db));
        texts_commit(db, KILN_COMPRESS_ON, SOME, UINT64_C(20) * SOME);
        db_abandon(db);
        REQUIRE_OK(db_open("/db", &options, &environment, &db));
        txn = engine_begin(db, KILN_READ);
        CHECK(is_text(text_get(txn, SOME), SOME));
        kiln_txn_abort(txn);
        engine_end(disk, db);
    }
}

/* ---- the golden database ---- */

static gzFile
golden_open(const char *directory, const char *path, const char *mode)
{
    char name[1024];
    gzFile file;

    (void)snprintf(name, sizeof(name), "%s%s.gz", directory, strrchr(path, '/'));
    file = gzopen(name, mode);
    REQUIRE_MSG(file != NULL, "%s", name);
    return file;
}

/* It is half converted, has two dictionaries and a value of three pieces, and has crashed. */
static void
golden_make(const char *directory)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn;
    bool more;

    texts_commit(db, KILN_COMPRESS_OFF, 0, SOME);
    for (uint32_t round = 0; round < 2; round++) {
        texts_commit(db, KILN_COMPRESS_RETRAIN, 0, 0);
        OK(kiln_tasks_step(db, 1, &more));
        OK(kiln_tasks_step(db, round == 0 ? 900 : 300, &more));
        if (round == 0)
            OK(kiln_checkpoint(db));
    }
    txn = engine_begin(db, KILN_WRITE);
    compress_text(1, bytes, LONG_BYTES);
    OK(kiln_put(txn, texts_coll(txn), "long", 4, bytes, LONG_BYTES, 0));
    OK(engine_put(txn, texts_coll(txn), "short", "plain"));
    OK(kiln_coll_compress(txn, engine_coll(txn, "other"), KILN_COMPRESS_ON));
    OK(kiln_txn_commit(txn));
    db_abandon(db);
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        gzFile out = golden_open(directory, paths[i], "wb9");
        uint64_t size;

        REQUIRE(simdisk_size(disk, paths[i], &size) && size <= sizeof(bytes));
        REQUIRE(simdisk_peek(disk, paths[i], 0, bytes, size));
        REQUIRE(gzwrite(out, bytes, (unsigned)size) == (int)size && gzclose(out) == Z_OK);
    }
    simdisk_free(disk);
}

static struct simdisk *
golden_load(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct ftk_disk *base = simdisk_disk(disk);
    const char *source = getenv("KILN_SRC");
    char directory[900];

    (void)snprintf(directory, sizeof(directory), "%s/tests/golden/compressed1",
                   source != NULL ? source : ".");
    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db"));
    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db/rfl"));
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        gzFile in = golden_open(directory, paths[i], "rb");
        const int size = gzread(in, bytes, sizeof(bytes));
        struct ftk_file *file;

        REQUIRE(size > 0 && gzclose(in) == Z_OK);
        REQUIRE_OK(ftk_file_open(base, paths[i], FTK_OPEN_CREATE, &file));
        REQUIRE_OK(ftk_file_write(file, bytes, (size_t)size, 0));
        ftk_file_close(file);
    }
    return disk;
}

static void
the_golden_database_can_be_read_and_converted(void)
{
    const char *directory = getenv("KILN_GOLDEN_MAKE");
    struct simdisk *disk;
    kiln_db *db;

    if (directory != NULL)
        golden_make(directory);
    disk = golden_load();
    db = engine_open(disk, 0);
    compress_text(1, bytes, LONG_BYTES);
    for (unsigned round = 0; round < 2; round++) {
        kiln_txn *txn = engine_begin(db, KILN_READ);
        kiln_slice value;

        CHECK_EQ(texts_info(db, KILN_MEASURE_NONE).pending, round == 0);
        texts_expect(db, SOME);
        CHECK_VALUE(txn, texts_coll(txn), "short", "plain");
        OK(kiln_get(txn, texts_coll(txn), "long", 4, &value));
        CHECK(value.size == LONG_BYTES && memcmp(value.data, bytes, LONG_BYTES) == 0);
        kiln_txn_abort(txn);
        engine_check(db);
        OK(kiln_tasks_wait(db, UINT32_MAX));
    }
    engine_end(disk, db);
}

/* ---- damage ---- */

static void
stored_put(kiln_txn *txn, const char *key, const void *stored, size_t size)
{
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, texts_coll(txn), &tree));
    REQUIRE_OK(
        logged_put(txn, tree, (kiln_slice){key, strlen(key)}, (kiln_slice){stored, size}, 0));
}

static void
finding_count(void *context, const char *text)
{
    (void)text;
    (*(unsigned *)context)++;
}

static unsigned
findings_of(kiln_db *db)
{
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    unsigned count = 0;

    options.finding = finding_count;
    options.context = &count;
    STATUS(kiln_check(db, &options), KILN_CORRUPT);
    return count;
}

/* losses UINT64_MAX: any number but 0. */
static kiln_db *
rescued_open(struct simdisk *disk, uint64_t losses)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result;

    REQUIRE_OK(rescue_run("/db", "/new", &options, &environment, &result));
    CHECK(losses == UINT64_MAX ? result.losses > 0 : result.losses == losses);
    return open_at(disk, "/new");
}

static void
forged_values_are_reported_and_left_out_by_a_rescue(void)
{
    static const struct {
        const char *key, *stored;
        size_t size;
    } forged[] = {
        {"no tag", "", 0},
        {"plain with a size", "\x08x", 2},
        {"unknown dictionary", "\x7f...", 4},
        {"no block", "\x79", 1},
        {"bad block", "\x79\xff\xff\xff", 4},
        {"8 MiB in 8 bytes", "\x81\x80\x80\x20....", 8},
        {"pieces out of order", "\x89\x80\x20\2\0\0\0\1\0\0\0..", 13},
    };
    enum { FORGED = sizeof(forged) / sizeof(forged[0]) };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_slice value;
    kiln_txn *txn;
    uint64_t size;

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = engine_begin(db, KILN_WRITE);
    for (size_t i = 0; i < FORGED; i++) {
        stored_put(txn, forged[i].key, forged[i].stored, forged[i].size);
        STATUS(kiln_get(txn, texts_coll(txn), forged[i].key, strlen(forged[i].key), &value),
               KILN_CORRUPT);
    }
    STATUS(kiln_value_size(txn, texts_coll(txn), "8 MiB in 8 bytes", 16, &size), KILN_CORRUPT);
    OK(kiln_txn_commit(txn));
    CHECK_EQ(findings_of(db), FORGED);
    OK(kiln_close(db));
    db = rescued_open(disk, 1);
    texts_expect_compressed(db, SOME);
    engine_end(disk, db);
}

/* The file offset of a store's leaf, or of the dictionary that it names. */
static uint64_t
store_offset(kiln_db *db, uint32_t store, bool of_dictionary)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint8_t key[ROW_KEY_BYTES] = {[4] = METHOD_DICTIONARY};
    struct tree_look look = {0};
    struct tree *tree;
    uint64_t page;

    ftk_put_be32(key, texts_coll(txn));
    REQUIRE_OK(store_open(txn, store, false, &tree));
    REQUIRE_OK(tree_look(txn, tree, (kiln_slice){key, sizeof(key)}, &look));
    REQUIRE(look.large);
    page = of_dictionary ? page_get_le48(look.ref + LARGE_REF_PAGE) : page_ref_id(tree->root);
    kiln_txn_abort(txn);
    return page * db->page_bytes;
}

/* The bits of `lost` select the stores that are damaged. */
static void
stores_damage(unsigned lost, bool of_dictionary)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t offsets[COMPRESS_STORES];

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    db = engine_reopen(disk, db);
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        offsets[store] = store_offset(db, store, of_dictionary);
    OK(kiln_close(db));
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        REQUIRE(simdisk_flip(disk, paths[0], offsets[store] + 100, lost >> store & 1));
    db = engine_open(disk, KILN_OPEN_READONLY);
    CHECK(findings_of(db) > 0);
    if (lost != 3) {
        kiln_compression_info all = KILN_COMPRESSION_INFO_INIT;
        kiln_txn *txn = engine_begin(db, KILN_READ);

        OK(kiln_coll_compression(txn, 0, KILN_MEASURE_NONE, &all));
        CHECK(all.dictionary_bytes > 0);
        kiln_txn_abort(txn);
        texts_expect_compressed(db, SOME);
    }
    OK(kiln_close(db));
    db = rescued_open(disk, lost == 3);
    if (lost != 3)
        texts_expect_compressed(db, SOME);
    else
        CHECK_EQ(engine_coll_stat(db, "texts").keys, 0);
    engine_end(disk, db);
}

static void
one_copy_of_a_dictionary_or_state_is_enough(void)
{
    for (unsigned lost = 1; lost <= 3; lost++) {
        stores_damage(lost, true);
        stores_damage(lost, false);
    }
}

/* Two collections have dictionaries of the same number, and the whole catalog is lost. */
static void
values_without_a_collection_find_their_dictionary(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    uint64_t offset, texts = 0, numbers = 0;
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_slice value;

    OK(kiln_coll_compress(txn, engine_coll(txn, "numbers"), KILN_COMPRESS_ON));
    OK(engine_series(txn, engine_coll(txn, "numbers"), 0, SOME, 100));
    OK(kiln_txn_commit(txn));
    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    db = engine_reopen(disk, db);
    offset = page_ref_id(db->newest.catalog_root) * db->page_bytes;
    OK(kiln_close(db));
    REQUIRE(simdisk_flip(disk, paths[0], offset + 100, 1));
    db = rescued_open(disk, UINT64_MAX);
    txn = engine_begin(db, KILN_READ);
    for (kiln_coll coll = 0; kiln_coll_next(txn, coll, name, sizeof(name), &coll) == KILN_OK;) {
        if (kiln_get(txn, coll, "\0\0\0\0\0\0\0\7", 8, &value) != KILN_OK)
            continue;
        texts += is_text(value, 7);
        numbers += value.size == 100 && ftk_get_be64(value.data) == 7;
    }
    CHECK(texts == 1 && numbers == 1);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

TEST_MAIN("compress_files", TEST(the_version_is_raised_before_the_log_has_a_compressed_value),
          TEST(a_get_during_the_replay_returns_plain_bytes),
          TEST(the_golden_database_can_be_read_and_converted),
          TEST(forged_values_are_reported_and_left_out_by_a_rescue),
          TEST(one_copy_of_a_dictionary_or_state_is_enough),
          TEST(values_without_a_collection_find_their_dictionary))
