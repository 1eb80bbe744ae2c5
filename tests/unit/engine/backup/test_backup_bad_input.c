/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/backup/test_backup_bad_input.c -- damaged databases, backups and archives;
 * wrong requests.
 */
#include "engine/backup/backup_format.h"
#include "engine/open/durable_pin.h"
#include "ftk/clock.h"
#include "rfl/rfl_view.h"
#include "tests/support/backup_testing.h"

static struct shop shop;
static struct simdisk *sim;
static kiln_restore_report report;

static void
begin(const char *archive)
{
    sim = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    shop_begin(&shop, sim, "/db", archive, 0);
    shop_commit(&shop, 600);
}

static void
end(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(sim);
}

/* It is refused with these words, and leaves nothing. */
static void
refused(const kiln_restore_options *options, ftk_status status, const char *words)
{
    CHECK_STATUS(backup_restore("/new", options, &shop.environment, &report), status);
    CHECK_HAS(ftk_error_last()->text, words);
    CHECK(!shop_has_file(simdisk_disk(sim), "/new/data.kdb"));
    CHECK(!shop_has_file(simdisk_disk(sim), "/new/data.kdb.new"));
}

static uint64_t
restored(const kiln_restore_options *options)
{
    uint64_t digest;

    REQUIRE_OK(backup_restore("/new", options, &shop.environment, &report));
    digest = shop_digest_at(&shop.environment, "/new");
    REQUIRE_OK(db_remove("/new", &(kiln_options)KILN_OPTIONS_INIT, &shop.environment));
    return digest;
}

static void
file_cut(const char *path, uint64_t size)
{
    struct ftk_file *file;

    REQUIRE_OK(ftk_file_open(simdisk_disk(sim), path, 0, &file));
    REQUIRE_OK(ftk_file_truncate(file, size));
    ftk_file_close(file);
}

static void
each_damaged_page_fails_the_backup(void)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct durable_pin pin;

    begin(NULL);
    options.path = "/backup";
    REQUIRE_OK(kiln_checkpoint(shop.db));
    REQUIRE_OK(durable_pin_take(shop.db, &pin));
    for (uint64_t page = 18; page < pin.header.pages_end; page++) {
        if (!(space_live_bits(pin.space, page / 64 * 64) >> page % 64 & 1))
            continue;
        REQUIRE(simdisk_flip(sim, "/db/data.kdb", page * 4096, 4)); /* which no run leaves unused */
        REQUIRE_STATUS(kiln_backup(shop.db, &options, NULL), KILN_CORRUPT);
        REQUIRE(!shop_has_file(simdisk_disk(sim), "/backup"));
        REQUIRE(simdisk_flip(sim, "/db/data.kdb", page * 4096, 4));
    }
    durable_pin_release(&pin);
    REQUIRE_OK(kiln_backup(shop.db, &options, NULL));
    end();
}

/* As a lost write leaves it: a whole leaf with a right checksum, but of another birth. */
static void
stale_page_fails_the_backup(void)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct durable_pin pin;
    uint8_t page[4096];
    uint64_t id = 17;

    begin(NULL);
    shop_commit(&shop, 600);
    options.path = "/backup";
    REQUIRE_OK(kiln_checkpoint(shop.db));
    REQUIRE_OK(durable_pin_take(shop.db, &pin));
    do
        REQUIRE(simdisk_peek(sim, "/db/data.kdb", ++id * 4096, page, sizeof(page)));
    while (!(space_live_bits(pin.space, id / 64 * 64) >> id % 64 & 1) ||
           ftk_get_le64(page) != ftk_checksum(page + 8, 4088, id ^ shop.db->salt));
    durable_pin_release(&pin);
    ftk_put_le64(page + PAGE_BIRTH, ftk_get_le64(page + PAGE_BIRTH) - 1);
    ftk_put_le64(page, ftk_checksum(page + 8, 4088, id ^ shop.db->salt));
    REQUIRE(simdisk_poke(sim, "/db/data.kdb", id * 4096, page, sizeof(page)));
    CHECK_STATUS(kiln_backup(shop.db, &options, NULL), KILN_CORRUPT);
    end();
}

static void
flipped_cut_and_foreign_backups_are_refused(void)
{
    const char *path = "/plain";
    kiln_restore_options options = shop_chain(&path, 1);

    begin(NULL);
    for (uint32_t level = 0; level < 2; level++, path = "/packed") {
        uint64_t size = shop_backup(&shop, path, NULL, level).stream_bytes;
        for (int i = 0; i < 40; i++) {
            uint64_t at = 12 + shop_below(&shop, (i % 2 == 0 ? size : MANIFEST_BYTES + 100) - 12);
            REQUIRE(simdisk_flip(sim, path, at, 1u << i % 8));
            CHECK_STATUS(backup_restore(NULL, &options, &shop.environment, &report), FTK_CORRUPT);
            if (i < 4)
                refused(&options, FTK_CORRUPT, path);
            REQUIRE(simdisk_flip(sim, path, at, 1u << i % 8));
        }
        file_cut(path, size + 1);
        refused(&options, FTK_CORRUPT, "after the end marker");
        for (uint64_t cut = 1; cut < size - 8; cut *= 2) { /* 18: the last frame, exactly */
            file_cut(path, size - cut);
            refused(&options, FTK_CORRUPT, "is truncated");
        }
    }
    REQUIRE(simdisk_flip(sim, path, MANIFEST_VERSION, 6));
    file_cut(path, MANIFEST_BYTES);
    refused(&options, FTK_VERSION, "version 4");
    path = "/db/data.kdb";
    refused(&options, FTK_FOREIGN, "not a kiln backup");
    path = "/none";
    refused(&options, FTK_NOTFOUND, "/none");
    end();
}

#define CHAIN(...)                                                                                 \
    (kiln_restore_options[])                                                                       \
    {                                                                                              \
        shop_chain((const char *[]){__VA_ARGS__},                                                  \
                   sizeof((const char *[]){__VA_ARGS__}) / sizeof(const char *))                   \
    }

static void
chain_must_be_whole_and_in_order(void)
{
    static struct shop other;
    kiln_backup_info full, one;

    begin(NULL);
    full = shop_backup(&shop, "/full", NULL, 0);
    shop_commit(&shop, 8);
    one = shop_backup(&shop, "/one", &full, 0);
    CHECK(one.saved_bytes < full.saved_bytes * 2 / 3);
    CHECK_EQ(shop_backup(&shop, "/same", &one, 0).saved_bytes, 0);
    shop_commit(&shop, 20);
    shop_backup(&shop, "/two", &one, 0);
    shop_begin(&other, sim, "/other", NULL, 0);
    shop_backup(&other, "/foreign", NULL, 0);
    REQUIRE_OK(kiln_close(other.db));
    refused(CHAIN("/one", "/two"), FTK_INVALID, "a full backup must come first");
    refused(CHAIN("/full", "/two"), FTK_INVALID, "needs the backup of");
    refused(CHAIN("/full", "/one", "/two", "/one"), FTK_INVALID, "list the oldest backup first");
    refused(CHAIN("/full", "/full"), FTK_INVALID, "must be listed first");
    refused(CHAIN("/foreign", "/one"), FTK_FOREIGN, "different databases");
    CHECK_OK(backup_restore(NULL, CHAIN("/two"), &shop.environment, &report));
    CHECK_EQ(restored(CHAIN("/full", "/one", "/same", "/two")), shop_digest(&shop));
    CHECK_EQ(restored(CHAIN("/foreign")), 0);
    CHECK_STATUS(backup_restore("/db", CHAIN("/full"), &shop.environment, &report), FTK_EXISTS);
    simdisk_capacity(sim, simdisk_used(sim) + 100000);
    refused(CHAIN("/full"), FTK_NOSPACE, "needs at least");
    CHECK_EQ(report.saved_bytes, 0);
    CHECK_STATUS(kiln_backup(shop.db,
                             &(kiln_backup_options){sizeof(kiln_backup_options), .descriptor = -1,
                                                    .path = "/large"},
                             NULL),
                 KILN_NOSPACE);
    simdisk_capacity(sim, 0);
    end();
}

/* The disk goes back to an earlier moment, and the database then past the lost backup's number.
 * Both histories have one identity, as those of data format 4 do. */
static void
chain_across_two_histories_is_not_restored(void)
{
    struct simdisk *earlier;
    kiln_backup_info lost;
    static uint8_t bytes[4 << 20];
    struct ftk_file *file;

    begin(NULL);
    REQUIRE_OK(kiln_close(shop.db));
    earlier = simdisk_clone(sim, 1);
    shop_open(&shop);
    shop_commit(&shop, 100);
    lost = shop_backup(&shop, "/lost", NULL, 0);
    REQUIRE(lost.stream_bytes <= sizeof(bytes));
    REQUIRE(simdisk_peek(sim, "/lost", 0, bytes, (size_t)lost.stream_bytes));
    end();
    shop.sim = sim = earlier;
    shop.environment = shop_environment(sim);
    shop_open(&shop);
    shop.db->history.id = lost.file_number;
    shop.db->birth_next = lost.txn_id - 1;
    memset(&shop.model, 0, sizeof(shop.model)); /* so that nothing is deleted */
    for (int i = 0; i < 4; i++)
        shop_commit(&shop, i == 0 ? 100 : 6);
    REQUIRE_OK(ftk_file_open(simdisk_disk(sim), "/lost", FTK_OPEN_CREATE, &file));
    REQUIRE_OK(ftk_file_write(file, bytes, (size_t)lost.stream_bytes, 0));
    ftk_file_close(file);
    shop_backup(&shop, "/more", &lost, 0);
    refused(CHAIN("/lost", "/more"), FTK_CORRUPT, "page");
    end();
}

static void
segment_path(char path[100], unsigned number)
{
    int at = sprintf(path, "/archive/");

    for (size_t i = 0; i < sizeof(shop.db->identity); i++)
        at += sprintf(path + at, "%02x", shop.db->identity[i]);
    sprintf(path + at, "-%016x.rfl", number);
}

static void
gap_or_damage_in_the_archive_is_told(void)
{
    kiln_restore_options options = shop_chain((const char *[]){"/full"}, 1);
    uint64_t ids[3], digests[3];
    char path[100];

    begin("/archive");
    shop_backup(&shop, "/full", NULL, 0);
    for (int i = 0; i < 3; i++) {
        shop_commit(&shop, 50);
        ids[i] = shop_txn_id(&shop);
        digests[i] = shop_digest(&shop);
        REQUIRE_OK(kiln_archive_now(shop.db));
    }
    options.archive_dir = "/archive";
    CHECK_EQ(restored(&options), digests[2]);
    segment_path(path, 3);
    REQUIRE(simdisk_flip(sim, path, 5000, 1));
    refused(&options, FTK_CORRUPT, "damaged log record");
    file_cut(path, 100000);
    refused(&options, FTK_CORRUPT, "is truncated");
    REQUIRE(simdisk_flip(sim, path, 40, 1)); /* now nothing tells where it belongs */
    refused(&options, FTK_CORRUPT, "header fails its checksum");
    options.target = KILN_RESTORE_TXN;
    options.target_value = ids[1];
    CHECK_EQ(restored(&options), digests[1]);
    options.target = KILN_RESTORE_LATEST;
    options.target_value = 0;
    REQUIRE(simdisk_flip(sim, path, 40, 1));
    segment_path(path, 2);
    REQUIRE_OK(simdisk_disk(sim)->ops->remove(simdisk_disk(sim), NULL, path));
    refused(&options, FTK_CORRUPT, "segment 0000000000000002 is missing");
    CHECK(ids[0] <= report.last_txn_id && report.last_txn_id < ids[1]);
    options.target = KILN_RESTORE_TXN;
    options.target_value = ids[1];
    refused(&options, FTK_CORRUPT, "gap");
    options.target_value = report.last_txn_id;
    CHECK_EQ(restored(&options), digests[0]);
    segment_path(path, 1);
    REQUIRE_OK(simdisk_disk(sim)->ops->remove(simdisk_disk(sim), NULL, path));
    refused(&options, FTK_CORRUPT, "gap");
    end();
}

static void
file_rename(const char *from, const char *to)
{
    REQUIRE_OK(simdisk_disk(sim)->ops->rename(simdisk_disk(sim), NULL, from, to));
}

static void
log_that_is_known_to_go_on_is_refused(void)
{
    kiln_restore_options options = shop_chain((const char *[]){"/full"}, 1);
    char path[100], aside[120];
    struct ftk_file *file;
    uint64_t digest;

    begin("/archive");
    shop_backup(&shop, "/full", NULL, 0);
    shop_commit(&shop, 50);
    digest = shop_digest(&shop);
    REQUIRE_OK(kiln_archive_now(shop.db));
    shop_commit(&shop, 50);
    REQUIRE_OK(kiln_archive_now(shop.db));
    shop_backup(&shop, "/late", NULL, 0);
    options.archive_dir = "/archive";
    segment_path(path, 2);
    snprintf(aside, sizeof(aside), "%s.partial", path);
    file_rename(path, aside);
    refused(&options, FTK_CORRUPT, ".rfl.partial is skipped");
    options.target = KILN_RESTORE_TXN;
    options.target_value = report.last_txn_id;
    CHECK_EQ(restored(&options), digest);
    options = shop_chain((const char *[]){"/late"}, 1); /* it has all of that segment */
    options.archive_dir = "/archive";
    CHECK_EQ(restored(&options), shop_digest(&shop));

    options.paths = (const char *[]){"/full"}; /* the copy is under way */
    REQUIRE_OK(ftk_file_open(simdisk_disk(sim), aside, FTK_OPEN_LOCKABLE, &file));
    REQUIRE_OK(ftk_file_mark(file, RFL_ARCHIVE_MARK, true));
    CHECK_EQ(restored(&options), digest);
    ftk_file_close(file);
    file_rename(aside, "/2");

    REQUIRE_OK(simdisk_disk(sim)->ops->mkdir(simdisk_disk(sim), NULL, "/lost"));
    segment_path(path, 1);
    REQUIRE_OK(backup_archive(simdisk_disk(sim), "/lost", path)); /* all that is left of the log */
    options.lost_rfl_dir = "/lost";
    refused(&options, FTK_CORRUPT, "segment 0000000000000002 is missing");
    options.paths = (const char *[]){"/late"};
    refused(&options, FTK_CORRUPT, "newest segments are missing");
    end();
}

static ftk_status
archive_is_read_only(struct ftk_disk *disk, const char *path)
{
    (void)disk;
    return strcmp(path, "/archive") != 0 ? FTK_OK : FTK_FAIL(FTK_READONLY, "it is read-only");
}

static void
dry_run_knows_the_places_that_will_not_do(void)
{
    kiln_restore_options options = shop_chain((const char *[]){"/full"}, 1);
    const struct ftk_disk_ops *honest;
    struct ftk_disk_ops ops;

    begin("/archive");
    shop_backup(&shop, "/full", NULL, 0);
    REQUIRE_OK(kiln_archive_now(shop.db));
    ops = *(honest = simdisk_disk(sim)->ops);
    ops.dir_writable = archive_is_read_only;
    simdisk_disk(sim)->ops = &ops;
    options.flags = KILN_RESTORE_DRY_RUN;
    CHECK_STATUS(backup_restore("/archive", &options, &shop.environment, &report), FTK_READONLY);
    CHECK_STATUS(backup_restore("/archive/a/", &options, &shop.environment, &report), FTK_READONLY);
    options.rfl_dir = "/archive/log";
    refused(&options, FTK_READONLY, "read-only");
    options.rfl_dir = "/nowhere/log";
    refused(&options, FTK_NOTFOUND, "directory /nowhere does not exist");
    options.rfl_dir = "/new/log";
    options.flags = 0;
    CHECK_EQ(restored(&options), shop_digest(&shop));
    simdisk_disk(sim)->ops = honest;
    end();
}

static void
target_that_cannot_be_shown_is_refused(void)
{
    kiln_restore_options options = shop_chain((const char *[]){"/full"}, 1);
    static struct shop other;
    kiln_backup_info info;
    uint64_t between_ns;

    begin(NULL);
    info = shop_backup(&shop, "/full", NULL, 0);
    shop_commit(&shop, 12);
    between_ns = ftk_clock_wall_ns();
    db_abandon(shop.db); /* a close may let the segment go */
    shop.archive = "/archive";
    shop.options.archive = shop_archive;
    shop_open(&shop);
    shop_commit(&shop, 12);
    options.lost_rfl_dir = "/db/rfl";
    options.target = KILN_RESTORE_TIME;
    options.target_value = between_ns;
    refused(&options, FTK_NOTFOUND, "have no timestamps");
    options.target_value = info.checkpoint_ns - 1;
    refused(&options, FTK_NOTFOUND, "use an earlier backup");
    options.target = KILN_RESTORE_TXN;
    options.target_value = shop_txn_id(&shop) + 1;
    refused(&options, FTK_NOTFOUND, "provide more log");
    options.target_value--;
    options.flags = KILN_RESTORE_DRY_RUN;
    REQUIRE_OK(backup_restore("/dry", &options, &shop.environment, &report));
    CHECK(report.commits == 2 && !shop_has_file(simdisk_disk(sim), "/dry"));
    shop_begin(&other, sim, "/other", NULL, 0);
    REQUIRE_OK(kiln_close(other.db));
    options.archive_dir = "/other/rfl"; /* one that is shared, and has nothing of ours yet */
    CHECK_OK(backup_restore("/dry", &options, &shop.environment, &report));
    options.lost_rfl_dir = NULL;
    refused(&options, FTK_FOREIGN, "other databases only");
    options.archive_dir = NULL;
    options.lost_rfl_dir = "/other/rfl";
    refused(&options, FTK_FOREIGN, "other databases only");
    end();
}

static ftk_status
name_count(void *context, const char *name)
{
    *(unsigned *)context += strstr(name, ".rfl") != NULL;
    return FTK_OK;
}

static void
segment_is_archived_once_and_never_replaced(void)
{
    const char *segment = "/db/rfl/0000000000000001.rfl";
    struct ftk_dir *archive;
    unsigned files = 0;

    begin("/archive");
    REQUIRE_OK(backup_archive(simdisk_disk(sim), "/archive", segment));
    CHECK_OK(backup_archive(simdisk_disk(sim), "/archive", segment));
    CHECK_STATUS(backup_archive(simdisk_disk(sim), "/archive", "/db/data.kdb"), FTK_CORRUPT);
    CHECK_OK(kiln_archive_now(shop.db)); /* it has other bytes by then, so it gets another name */
    CHECK(!shop_has_file(simdisk_disk(sim), segment));
    REQUIRE_OK(ftk_dir_open(simdisk_disk(sim), "/archive", &archive));
    CHECK_OK(ftk_dir_list(archive, name_count, &files));
    CHECK_EQ(files, 2);
    ftk_dir_close(archive);
    end();
}

TEST_MAIN("backup_bad_input", TEST(each_damaged_page_fails_the_backup),
          TEST(stale_page_fails_the_backup), TEST(flipped_cut_and_foreign_backups_are_refused),
          TEST(chain_must_be_whole_and_in_order), TEST(chain_across_two_histories_is_not_restored),
          TEST(gap_or_damage_in_the_archive_is_told), TEST(target_that_cannot_be_shown_is_refused),
          TEST(log_that_is_known_to_go_on_is_refused),
          TEST(dry_run_knows_the_places_that_will_not_do),
          TEST(segment_is_archived_once_and_never_replaced))
