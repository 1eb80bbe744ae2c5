/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/space/test_engine_room.c -- a copy and a rescue know beforehand whether they
 * will fit.
 */
#include "tests/unit/engine/rescue/rescue_testing.h"

enum { MIB = 1 << 20 };

static unsigned warnings;

static void
warned(void *context, const char *text)
{
    (void)context;
    CHECK_HAS(text, "may not fit");
    warnings++;
}

static ftk_status
no_account(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out)
{
    (void)dir;
    *free_out = *total_out = 0;
    return FTK_OK;
}

static ftk_status
name_refuse(void *context, const char *name)
{
    (void)context;
    return strcmp(name, "rfl") == 0 ? FTK_OK : FTK_FAIL(FTK_EXISTS, "%s is left", name);
}

/* One key of `every` stays; the others are deleted again. */
static struct simdisk *
source_make(uint32_t count, size_t value_size, uint32_t every)
{
    static uint8_t value[20000];
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE | KILN_NO_COMPACT | KILN_NO_WARM);
    char key[200];

    for (int deleting = 0; deleting < 2; deleting++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = engine_coll(txn, "pairs");
        for (uint32_t i = 0; i < count; i++) {
            size_t size = (size_t)snprintf(key, sizeof(key), "%0150u", i);
            if (!deleting)
                OK(kiln_put(txn, coll, key, size, value, value_size, 0));
            else if (i % every != 0)
                OK(kiln_delete(txn, coll, key, size));
        }
        OK(kiln_txn_commit(txn));
    }
    OK(kiln_close(db));
    return disk;
}

enum outcome { REFUSED, RAN_OUT, MADE };

/* page_bytes 0: a rescue.  blind: the disk does not say what is free. */
static enum outcome
attempt(struct simdisk *source, uint32_t page_bytes, uint64_t free_bytes, bool blind)
{
    kiln_copy_options copy = {sizeof(copy), page_bytes, .warn = warned};
    kiln_rescue_options rescue = {sizeof(rescue), .warn = warned};
    struct simdisk *disk = simdisk_clone(source, 1);
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const struct ftk_disk_ops *honest = environment.disk->ops;
    struct ftk_disk_ops ops = *honest;
    kiln_db *db = engine_open(disk, KILN_OPEN_READONLY | KILN_NO_WARM);
    kiln_rescue_result result;
    struct ftk_identity made;
    enum outcome outcome = MADE;
    ftk_status rc;

    ops.dir_space = no_account;
    environment.disk->ops = blind ? &ops : honest;
    simdisk_capacity(disk, simdisk_used(disk) + free_bytes);
    warnings = 0;
    rc = page_bytes != 0 ? (ftk_status)kiln_copy(db, "/new", &copy)
                         : rescue_run("/db", "/new", &rescue, &environment, &result);
    environment.disk->ops = honest;
    if (rc != FTK_OK) {
        CHECK_STATUS(rc, FTK_NOSPACE);
        outcome = ops.identify(environment.disk, NULL, "/new", &made) == FTK_OK ? RAN_OUT : REFUSED;
    }
    if (outcome == RAN_OUT)
        CHECK_OK(test_dir_list(environment.disk, "/new", name_refuse, NULL));
    OK(kiln_close(db));
    simdisk_free(disk);
    return outcome;
}

/* pair_bytes: so much is sure to be too little. */
static void
sweep(struct simdisk *source, uint32_t page_bytes, uint64_t pair_bytes)
{
    enum outcome outcome = REFUSED;
    uint64_t free_bytes = MIB, refused = 0;

    for (; outcome != MADE; free_bytes += free_bytes / 3) {
        outcome = attempt(source, page_bytes, free_bytes, false);
        CHECK(outcome == REFUSED || free_bytes > pair_bytes);
        CHECK_MSG(outcome != RAN_OUT || warnings == 1, "%llu bytes, pages of %u",
                  (unsigned long long)free_bytes, page_bytes);
        refused = outcome == REFUSED ? free_bytes : refused;
    }
    CHECK_EQ(attempt(source, page_bytes, refused, true), RAN_OUT);
    CHECK_EQ(attempt(source, page_bytes, free_bytes, true), MADE);
}

static void
what_cannot_fit_is_refused_and_what_runs_out_was_warned_of(void)
{
    struct simdisk *small = source_make(8000, 600, 1), *large = source_make(300, 17000, 1);

    sweep(small, 4096, 8000 * 600);
    sweep(small, 0, 8000 * 600);
    sweep(large, 0, 300 * 17000);
    sweep(large, 65536, 300 * 17000);
    simdisk_free(small);
    simdisk_free(large);
}

static void
a_sparse_database_is_copied_into_less_than_it_takes(void)
{
    struct simdisk *source = source_make(30000, 800, 16);
    uint64_t file_bytes;

    REQUIRE(simdisk_size(source, DATA_PATH, &file_bytes) && file_bytes > 20 * MIB);
    CHECK_EQ(attempt(source, 4096, 16 * MIB, false), MADE);
    CHECK_EQ(warnings, 0);
    CHECK_EQ(attempt(source, 0, 8 * MIB, false), MADE);
    simdisk_free(source);
}

/* The count has walked it, and the losses are told once all the same. */
static void
what_is_damaged_needs_no_room(void)
{
    static struct rescued rescued;
    struct simdisk *disk = source_make(500, 19000, 1);
    kiln_db *db = engine_open(disk, KILN_OPEN_READONLY);
    struct listing listing;

    REQUIRE_OK(listing_read(db, &listing));
    OK(kiln_close(db));
    for (size_t i = 50; i < listing.count; i++)
        REQUIRE(simdisk_flip(disk, DATA_PATH, listing.pairs[i].run * PAGE_BYTES_DEFAULT, 1));
    simdisk_capacity(disk, simdisk_used(disk) + 8 * MIB);
    CHECK_OK(rescued_try(disk, &rescued));
    CHECK(rescued.result.keys == 50 && rescued.count == 450);
    listing_release(&listing);
    simdisk_free(disk);
}

TEST_MAIN("engine_room", TEST(what_cannot_fit_is_refused_and_what_runs_out_was_warned_of),
          TEST(a_sparse_database_is_copied_into_less_than_it_takes),
          TEST(what_is_damaged_needs_no_room))
