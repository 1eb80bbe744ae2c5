/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/open/test_encryption_golden.c -- an encrypted database of data format 8 and log
 * format 3, and its backup of format 3, which every later build must read.
 *
 * The database has a passphrase, and commits that only its log holds.  The backup was taken under a
 * key.  KILN_GOLDEN_MAKE=DIRECTORY writes them; those of a release are never made again.
 */
#include <zlib.h>

#include "engine/backup/backup.h"
#include "tests/unit/engine/open/encryption_testing.h"

enum { COUNT = 52, FILE_MAX = 64 << 20 };

static const kiln_secret passphrase = {.size = sizeof(passphrase), .passphrase = "golden"};
static const char *const paths[] = {"/db/data.kdb", "/db/rfl/0000000000000001.rfl", "/full.backup"};
static uint8_t bytes[FILE_MAX];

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

static void
golden_make(const char *directory)
{
    const kiln_backup_options backup = {
        .size = sizeof(backup), .descriptor = -1, .path = paths[2], .compression = 6};
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = secret_open(disk, KILN_CREATE, &first_secret);

    contents_put(db, COUNT, 1);
    OK(kiln_backup(db, &backup, NULL));
    OK(kiln_secret_change(db, &passphrase));
    contents_put(db, COUNT, 2);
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

    (void)snprintf(directory, sizeof(directory), "%s/tests/golden/encrypted1",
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
the_database_and_its_backup_can_be_read(void)
{
    const kiln_restore_options restore = {
        .size = sizeof(restore), .paths = &paths[2], .count = 1, .secret = &first_secret};
    struct db_environment environment = {.manual = true};
    const char *directory = getenv("KILN_GOLDEN_MAKE");
    kiln_restore_report report;
    struct simdisk *disk;

    if (directory != NULL)
        golden_make(directory);
    disk = golden_load();
    environment.disk = simdisk_disk(disk);
    contents_expect(disk, "/db", &passphrase, COUNT, 2);
    REQUIRE_OK(backup_restore("/restored", &restore, &environment, &report));
    contents_expect(disk, "/restored", &first_secret, COUNT, 1);
    simdisk_free(disk);
}

static uint32_t
version_at(struct simdisk *disk, const char *path, uint64_t offset)
{
    uint8_t version[4];

    REQUIRE(simdisk_peek(disk, path, offset, version, sizeof(version)));
    return ftk_get_le32(version);
}

/* Each of the three files has its version at offset 8. */
static void
only_an_encrypted_database_gets_the_new_versions(void)
{
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = paths[2]};

    for (uint32_t encrypted = 0; encrypted < 2; encrypted++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = secret_open(disk, KILN_CREATE, encrypted ? &first_secret : NULL);

        engine_without_slabs(db);
        contents_put(db, COUNT, 1);
        OK(kiln_backup(db, &backup, NULL));
        CHECK_EQ(version_at(disk, paths[0], 8), 7 + encrypted);
        CHECK_EQ(version_at(disk, paths[1], 8), 2 + encrypted);
        CHECK_EQ(version_at(disk, paths[2], 8), 2 + encrypted);
        engine_end(disk, db);
    }
}

TEST_MAIN("encryption_golden", TEST(the_database_and_its_backup_can_be_read),
          TEST(only_an_encrypted_database_gets_the_new_versions))
