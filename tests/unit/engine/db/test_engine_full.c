/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/db/test_engine_full.c -- a full disk is a clean error: what was acknowledged is
 * there, deletes work, and the load goes on when there is room again.
 */
#include <stdio.h>
#include <string.h>

#include "tests/unit/engine/db/full_testing.h"

static struct simdisk *disk;
static kiln_db *db;

static void
fill_empty_and_fill_again(uint64_t capacity)
{
    kiln_status why = KILN_OK;
    uint64_t full, again;

    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .capacity = capacity});
    db = engine_open(disk, KILN_CREATE);
    full = load_until_full(db, 0, &why);
    CHECK_EQ(why, KILN_NOSPACE);
    REQUIRE(full > 200);
    expect_keys(db, 0, full);
    CHECK_EQ(load_until_full(db, full, &why), full); /* still full, still alive */
    CHECK_EQ(why, KILN_NOSPACE);
    delete_keys(db, 0, full / 2);
    expect_keys(db, full / 2, full);
    again = load_until_full(db, full, &why);
    CHECK_EQ(why, KILN_NOSPACE);
    /* Of what was freed the reserve of 512 pages is taken first. */
    CHECK_MSG(again >= full + full / 4 || full < 8000,
              "%llu keys, half deleted, then only %llu more", (unsigned long long)full,
              (unsigned long long)(again - full));
    expect_keys(db, full / 2, again);
    db = engine_reopen(disk, db); /* a checkpoint fits, too */
    expect_keys(db, full / 2, again);
    simdisk_capacity(disk, 0);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    OK(engine_series(txn, engine_coll(txn, "c"), again, again + 20000, VALUE));
    OK(kiln_txn_commit(txn));
    expect_keys(db, full / 2, again + 20000);
    engine_end(disk, db);
}

static void
a_range_goes_on_a_full_disk_and_makes_room(void)
{
    uint8_t high[8];
    kiln_status why;
    uint64_t full;
    kiln_txn *txn;

    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .capacity = 24u << 20});
    db = engine_open(disk, KILN_CREATE);
    full = load_until_full(db, 0, &why);
    CHECK_EQ(why, KILN_NOSPACE);
    engine_key(full / 2, high);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_delete_range(txn, engine_coll(txn, "c"), NULL, &(kiln_slice){high, 8}, NULL));
    OK(kiln_txn_commit(txn));
    db_abandon(db);
    db = engine_open(disk, 0);
    expect_keys(db, full / 2, full);
    CHECK(load_until_full(db, full, &why) >= full + full / 4);
    engine_end(disk, db);
}

static void
deletes_work_on_a_full_disk_and_make_room(void)
{
    for (uint64_t mib = 8; mib <= 64; mib = mib * 3 / 2 + 1)
        fill_empty_and_fill_again(mib << 20);
}

/* No page becomes free before it commits: what it needs is what the puts have left to it.  Without
 * a log, whose last bytes would be another end of the disk. */
static void
one_transaction_deletes_from_many_leaves_of_a_full_disk(void)
{
    enum { LEAVES = 250, KEYS_EACH = 4 };
    kiln_status why = KILN_OK;
    kiln_coll coll = 0;
    uint64_t full;
    kiln_txn *txn;
    uint8_t key[8];

    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .capacity = 24u << 20});
    db = engine_open(disk, KILN_CREATE | KILN_EXTERNAL_LOG);
    full = load_until_full(db, 0, &why);
    CHECK_EQ(why, KILN_NOSPACE);
    REQUIRE(full > LEAVES * KEYS_EACH);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_open(txn, "c", 0, &coll));
    for (uint64_t leaf = 0; leaf < LEAVES; leaf++) {
        engine_key(leaf * KEYS_EACH, key);
        OK(kiln_delete(txn, coll, key, sizeof key));
    }
    OK(kiln_txn_commit(txn));
    engine_end(disk, db);
}

/* Whose transaction began with a delete has pages of the reserve prepared, and puts behind it. */
static void
puts_behind_a_delete_leave_the_reserve(void)
{
    static const uint32_t page_bytes[] = {4096, 16384, 65536};

    for (unsigned i = 0; i < sizeof page_bytes / sizeof page_bytes[0]; i++) {
        kiln_options options = engine_options(KILN_CREATE | KILN_EXTERNAL_LOG);
        kiln_status why = KILN_OK;
        kiln_stat stat = {.size = sizeof stat};
        uint64_t full, next, free_pages;
        options.page_bytes = page_bytes[i];
        disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(),
                                                     .capacity = (uint64_t)page_bytes[i] * 1200});
        REQUIRE_OK(engine_try_open(disk, &options, &db));
        next = full = load_until_full(db, 0, &why);
        OK(kiln_stat_get(db, &stat));
        free_pages = stat.file_pages_free;
        for (uint64_t round = 0; round < 20; round++) {
            kiln_txn *txn = engine_begin(db, KILN_WRITE);
            kiln_coll coll = 0;
            uint8_t key[8];
            OK(kiln_coll_open(txn, "c", 0, &coll));
            engine_key(round, key);
            OK(kiln_delete(txn, coll, key, sizeof key));
            for (why = KILN_OK; why == KILN_OK; next += why == KILN_OK)
                why = engine_series(txn, coll, next, next + 1, VALUE);
            CHECK_EQ(why, KILN_NOSPACE);
            OK(kiln_txn_commit(txn));
        }
        OK(kiln_checkpoint(db));
        OK(kiln_stat_get(db, &stat));
        CHECK_MSG(stat.file_pages_free + 100 > free_pages && next < full + 2000,
                  "pages of %u bytes: %llu were free, then %llu; %llu keys more", page_bytes[i],
                  (unsigned long long)free_pages, (unsigned long long)stat.file_pages_free,
                  (unsigned long long)(next - full));
        delete_keys(db, 20, full / 2);
        engine_end(disk, db);
    }
}

/* Key by key, and then collections with one key: small trees need fewer pages. */
static void
fill_to_the_last_page(void)
{
    kiln_status why;
    uint64_t next = load_until_full(db, 0, &why);

    for (unsigned refused = 0; refused < 7; refused += why != KILN_OK, next++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = 0;
        char name[32];
        snprintf(name, sizeof name, "small %llu", (unsigned long long)next);
        why = kiln_coll_open(txn, refused < 4 ? "c" : name, KILN_COLL_CREATE, &coll);
        if (why == KILN_OK)
            why = engine_series(txn, coll, next, next + 1, refused < 4 ? VALUE : 8);
        if (why == KILN_OK)
            why = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
    }
}

/* Its head and its parts go in a statement, and its version is noted. */
static void
a_record_in_parts_goes_on_a_full_disk(void)
{
    static const char text[1000];
    kiln_options options = engine_options(KILN_CREATE);
    kiln_container things;
    kiln_record *record;
    kiln_field field;
    kiln_txn *txn;

    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .capacity = 20u << 20});
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    OK(kiln_record_new(&record));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_define(txn, "text", KILN_TEXT, &field));
    OK(kiln_container_define(txn, "things", &things));
    OK(kiln_container_keep_versions(txn, things, 0));
    for (unsigned n = 0; n < 1000; n++)
        OK(kiln_record_text(record, field, text, sizeof text));
    OK(kiln_record_add(txn, things, record, NULL));
    OK(kiln_txn_commit(txn));
    fill_to_the_last_page();
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_record_delete(txn, things, 1));
    OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    engine_end(disk, db);
}

/* What removes something and has to note it is a delete, too: the highest id that was given, and
 * what is left of the dictionary. */
static void
records_and_their_containers_go_on_a_full_disk(void)
{
    static const uint32_t page_bytes[] = {4096, 16384, 65536};

    for (unsigned i = 0; i < 18; i++) {
        unsigned first = i / 6;
        kiln_options options = engine_options(KILN_CREATE | (i % 6 < 3 ? KILN_EXTERNAL_LOG : 0));
        kiln_index_options index = KILN_INDEX_OPTIONS_INIT;
        kiln_index_part part;
        kiln_container people = 0;
        kiln_index by_name = 0;
        kiln_record *record;
        kiln_field name = 0;
        uint64_t last = 0;
        kiln_txn *txn;

        options.page_bytes = page_bytes[i % 3];
        disk = simdisk_new(&(struct simdisk_options){
            .seed = test_seed(), .capacity = (uint64_t)options.page_bytes * 1200 + (16u << 20)});
        REQUIRE_OK(engine_try_open(disk, &options, &db));
        OK(kiln_record_new(&record));
        txn = engine_begin(db, KILN_WRITE);
        OK(kiln_field_define(txn, "name", KILN_TEXT, &name));
        OK(kiln_container_define(txn, "people", &people));
        part = (kiln_index_part){.field = name};
        index.name = "by name";
        index.container = people;
        index.parts = &part;
        index.part_count = 1;
        OK(kiln_index_define(txn, &index, &by_name));
        for (unsigned n = 0; n < 300; n++) {
            char text[16];
            snprintf(text, sizeof text, "%u", n);
            kiln_record_clear(record);
            OK(kiln_record_text(record, name, text, strlen(text)));
            OK(kiln_record_add(txn, people, record, (last = 0, &last)));
        }
        OK(kiln_txn_commit(txn));
        fill_to_the_last_page();
        txn = engine_begin(db, KILN_WRITE); /* nothing was given back before */
        if (first == 0)
            OK(kiln_record_delete(txn, people, last));
        else if (first == 1)
            OK(kiln_index_drop(txn, by_name));
        else
            OK(kiln_container_drop(txn, people));
        OK(kiln_txn_commit(txn));
        kiln_record_free(record);
        engine_end(disk, db);
    }
}

static void
crash_on_a_full_disk_loses_nothing(void)
{
    struct ftk_random random = test_random();

    for (unsigned i = 0; i < 20; i++) {
        uint64_t capacity = (UINT64_C(7) << 20) + ftk_random_below(&random, 24 << 20);
        kiln_status why = KILN_OK;
        uint64_t full;
        disk = simdisk_new(
            &(struct simdisk_options){.seed = ftk_random_next(&random), .capacity = capacity});
        db = engine_open(disk, KILN_CREATE);
        full = load_until_full(db, 0, &why);
        CHECK_EQ(why, KILN_NOSPACE);
        simdisk_crash(disk, ftk_random_next(&random));
        db_abandon(db);
        db = engine_open(disk, 0); /* on the disk as full as it was */
        expect_keys(db, 0, full);
        engine_check(db);
        delete_keys(db, 0, full / 2);
        engine_end(disk, db);
    }
}

/* Others fill the disk while the database is closed. */
static void
deletes_work_on_a_disk_that_was_full_before_the_open(void)
{
    enum { KEYS = 6000 };
    static const uint32_t page_bytes[] = {4096, 16384, 65536};

    for (unsigned i = 0; i < sizeof page_bytes / sizeof page_bytes[0]; i++) {
        kiln_options options = engine_options(KILN_CREATE);
        kiln_txn *txn;
        options.page_bytes = page_bytes[i];
        disk = simdisk_new(NULL);
        REQUIRE_OK(engine_try_open(disk, &options, &db));
        txn = engine_begin(db, KILN_WRITE);
        OK(engine_series(txn, engine_coll(txn, "c"), 0, KEYS, VALUE));
        OK(kiln_txn_commit(txn));
        for (unsigned again = 0; again < 3; again++) {
            OK(kiln_close(db));
            simdisk_capacity(disk, simdisk_used(disk));
            db = engine_open(disk, 0);
            delete_keys(db, again * KEYS / 3, (again + 1) * KEYS / 3);
            expect_keys(db, (again + 1) * KEYS / 3, KEYS);
        }
        engine_end(disk, db);
    }
}

/* The file has just been grown, and its writer does not know yet.  The first time there is room for
 * another piece; the second time a reader has all leaves returned that the writer has changed in
 * place. */
struct guest {
    uint64_t size, capacity;
    unsigned pieces;
};

static void
guest_hook(void *context, struct simdisk *hooked, uint64_t step)
{
    struct guest *guest = context;
    uint64_t now = 0;

    (void)step;
    REQUIRE(simdisk_size(hooked, "/db/data.kdb", &now));
    if (now <= guest->size)
        return;
    guest->size = now;
    guest->pieces++;
    if (guest->pieces > 2)
        return;
    guest->capacity += guest->pieces == 1 ? 1 << 20 : 5 << 18;
    simdisk_capacity(hooked, guest->capacity);
    if (guest->pieces == 2)
        engine_check(db);
}

/* Scattered free pages are what a full disk has left, and a writer has been promised some of them.
 * Then there is a little room: they are passed over. */
static void
readers_return_leaves_while_the_file_grows(void)
{
    enum { PART = 400, TOUCHED = 60 }; /* keys of six leaves; leaves changed in place */
    kiln_options options = engine_options(KILN_CREATE | KILN_EXTERNAL_LOG);
    struct guest guest = {.capacity = 320u << 20};
    kiln_stat stat = {.size = sizeof stat};
    kiln_status why;
    kiln_coll coll = 0;
    uint64_t size = 0, full, returns;
    kiln_txn *txn;
    uint8_t key[8];

    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .capacity = guest.capacity});
    options.page_bytes = 65536; /* a little room is a few pages */
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    full = load_until_full(db, 0, &why);
    CHECK_EQ(why, KILN_NOSPACE);
    for (uint64_t part = 0; part < full / PART; part++)
        delete_keys(db, part * PART, part * PART + PART / 3);
    OK(kiln_checkpoint(db));
    for (unsigned again = 0; again < 2;
         again++) { /* what the first one makes, the second changes */
        txn = engine_begin(db, KILN_WRITE);
        OK(kiln_coll_open(txn, "c", 0, &coll));
        for (uint64_t i = 0; i < TOUCHED; i++) {
            engine_key(i * PART + PART - 50, key);
            OK(kiln_put(txn, coll, key, sizeof key, "new", 3, 0));
        }
        if (again == 0)
            OK(kiln_txn_commit(txn));
    }
    OK(kiln_stat_get(db, &stat));
    returns = stat.in_place_returns;
    REQUIRE(simdisk_size(disk, "/db/data.kdb", &guest.size));
    simdisk_hook(disk, guest_hook, &guest);
    guest.capacity += 1 << 20;
    simdisk_capacity(disk, guest.capacity);
    why = engine_series(txn, coll, full, 2 * full, VALUE);
    REQUIRE(why == KILN_OK || why == KILN_NOSPACE);
    simdisk_hook(disk, NULL, NULL);
    OK(kiln_txn_commit(txn));
    OK(kiln_stat_get(db, &stat));
    CHECK_MSG(guest.pieces > 1 && stat.in_place_returns > returns, "%u pieces, %llu returns",
              guest.pieces, (unsigned long long)(stat.in_place_returns - returns));
    REQUIRE(simdisk_size(disk, "/db/data.kdb", &size));
    CHECK_EQ(size, stat.file_bytes); /* what is taken for the file's is in it */
    engine_check(db);
    engine_end(disk, db);
}

/* Anything at any time. */
static void
random_work_meets_the_end_of_the_disk(void)
{
    struct ftk_random random = test_random();
    unsigned full = 0;

    for (unsigned i = 0; i < test_rounds(40); i++) {
        struct world_options options = {.seed = ftk_random_next(&random),
                                        .keys = 4000,
                                        .shape = (enum world_keys)(i % WORLD_KEYS_SHAPES),
                                        .value_max = 900,
                                        .large_max = 300000,
                                        .large_one_in = 20,
                                        .ops_max = 40};
        struct world world;
        world_init(&world, &options);
        world.disk = simdisk_new(&(struct simdisk_options){
            .seed = options.seed, .capacity = (6u << 20) + ftk_random_below(&random, 24 << 20)});
        full += random_work(&world);
        simdisk_free(world.disk);
        world_release(&world);
    }
    CHECK_MSG(full > 10, "the disk was full %u times only", full);
}

/* Whatever the log gives back, somebody else takes. */
static void
log_that_was_never_synced_keeps_its_reserve(void)
{
    enum { KEYS = 20000 };
    kiln_options options = engine_options(KILN_CREATE);
    uint8_t key[500] = {0};

    options.durability = KILN_OS;
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    for (uint64_t i = 0; i < 2 * KEYS;) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = engine_coll(txn, "c");
        for (unsigned n = 0; n < PER_TXN; n++, i++) {
            engine_key(i % KEYS, key);
            OK(i < KEYS ? kiln_put(txn, coll, key, sizeof(key), "", 0, 0)
                        : kiln_delete(txn, coll, key, sizeof(key)));
        }
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
        if (i >= KEYS)
            simdisk_capacity(disk, simdisk_used(disk));
    }
    engine_end(disk, db);
}

TEST_MAIN("engine_full", TEST(deletes_work_on_a_full_disk_and_make_room),
          TEST(a_range_goes_on_a_full_disk_and_makes_room),
          TEST(one_transaction_deletes_from_many_leaves_of_a_full_disk),
          TEST(puts_behind_a_delete_leave_the_reserve), TEST(a_record_in_parts_goes_on_a_full_disk),
          TEST(records_and_their_containers_go_on_a_full_disk),
          TEST(crash_on_a_full_disk_loses_nothing),
          TEST(deletes_work_on_a_disk_that_was_full_before_the_open),
          TEST(readers_return_leaves_while_the_file_grows),
          TEST(random_work_meets_the_end_of_the_disk),
          TEST(log_that_was_never_synced_keeps_its_reserve))
