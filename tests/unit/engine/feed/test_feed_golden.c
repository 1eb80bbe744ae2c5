/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/feed/test_feed_golden.c -- a stored feed, its log and a position stay valid.
 *
 * KILN_GOLDEN_MAKE=DIRECTORY writes the golden files; those of a release are never made again.
 */
#include <stdlib.h>
#include <zlib.h>

#include "tests/unit/engine/feed/feed_testing.h"

static const char *const paths[] = {"/db/data.kdb", "/db/rfl/0000000000000001.rfl", "/position"};
static uint8_t bytes[8 << 20];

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

/* The database has crashed, so its log has the last two commits. */
static void
golden_make(const char *directory)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    char position[FEED_POSITION_BYTES_MAX];
    kiln_record *record;
    kiln_txn *txn;

    sources_set(db, KILN_FEED_ON);
    kiln_feed *feed = reader_open(db, 0, NULL);

    (void)snprintf(position, FEED_POSITION_BYTES_MAX, "%s", kiln_feed_position(feed));
    kiln_feed_close(feed);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_feed_keep(txn, UINT64_MAX, 0));
    OK(kiln_put(txn, engine_coll(txn, "k"), "long", 4, bytes, 300000, 0));
    OK(kiln_record_new(&record));
    OK(kiln_record_int(record, 1, 7));
    OK(kiln_record_add(txn, container_of(txn, "r"), record, NULL));
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    sources_set(db, KILN_FEED_OLD);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_record_delete(txn, container_of(txn, "r"), 1));
    OK(kiln_txn_commit(txn));
    db_abandon(db);
    for (size_t i = 0; i < 3; i++) {
        gzFile out = golden_open(directory, paths[i], "wb9");
        uint64_t size = strlen(position);

        if (i < 2)
            REQUIRE(simdisk_size(disk, paths[i], &size) && size <= sizeof(bytes) &&
                    simdisk_peek(disk, paths[i], 0, bytes, size));
        REQUIRE(gzwrite(out, i < 2 ? bytes : (void *)position, (unsigned)size) == (int)size &&
                gzclose(out) == Z_OK);
    }
    simdisk_free(disk);
}

/* `bytes` has the position afterwards. */
static struct simdisk *
golden_load(const char *directory)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct ftk_disk *base = simdisk_disk(disk);

    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db"));
    REQUIRE_OK(base->ops->mkdir(base, NULL, "/db/rfl"));
    for (size_t i = 0; i < 3; i++) {
        gzFile in = golden_open(directory, paths[i], "rb");
        const int size = gzread(in, bytes, sizeof(bytes) - 1);
        struct ftk_file *file;

        REQUIRE(size > 0 && gzclose(in) == Z_OK);
        bytes[size] = 0;
        REQUIRE_OK(ftk_file_open(base, paths[i], FTK_OPEN_CREATE, &file));
        REQUIRE_OK(ftk_file_write(file, bytes, (size_t)size, 0));
        ftk_file_close(file);
    }
    return disk;
}

static void
the_golden_feed_continues_from_its_position(void)
{
    const char *source = getenv("KILN_SRC");
    const kiln_change *change;
    char directory[900];

    if (getenv("KILN_GOLDEN_MAKE") != NULL)
        golden_make(getenv("KILN_GOLDEN_MAKE"));
    (void)snprintf(directory, sizeof(directory), "%s/tests/golden/feed1", source ? source : ".");
    struct simdisk *disk = golden_load(directory);
    kiln_db *db = engine_open(disk, 0);
    kiln_feed *feed = reader_open(db, KILN_FEED_JSON, (const char *)bytes);

    OK(kiln_feed_next(feed, 0, &change));
    CHECK(change->type == KILN_CHANGE_PUT && change->value.size == 300000 && change->flags == 0);
    OK(kiln_feed_next(feed, 0, &change));
    CHECK_STR(change->value.data, "{\"$id\":1,\"n\":7}");
    kiln_feed *rest =
        reader_open(db, KILN_FEED_JSON | KILN_FEED_WITH_OLD, kiln_feed_position(feed));

    OK(kiln_feed_next(rest, 0, &change));
    CHECK_STR(change->old_value.data, "{\"$id\":1,\"n\":7}");
    STATUS(kiln_feed_next(rest, 0, &change), KILN_TIMEOUT);
    kiln_feed_close(rest);
    kiln_feed_close(feed);
    engine_end(disk, db);
}

/* The header has the version before the commit returns, so also after a crash. */
static void
a_feed_raises_the_data_format(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);

    CHECK(!atomic_load(&db->slabs.used));
    const uint64_t checkpoint = db->checkpoint;

    sources_set(db, KILN_FEED_ON);
    CHECK(atomic_load(&db->slabs.used) && db->checkpoint > checkpoint);
    engine_end(disk, db);
}

TEST_MAIN("feed_golden", TEST(the_golden_feed_continues_from_its_position),
          TEST(a_feed_raises_the_data_format))
