/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_partition_fill.c -- filling a successor while its source changes. */
#include "batch/partition_copy.h"
#include "batch/split.h"
#include "tests/unit/replication/partition_shop.h"

enum { TEXT_BYTES = 4000, STEP_RECORDS = 256, FIRST_RECORDS = 8 * STEP_RECORDS };

static const struct partition_share HALF = {2 * COUNT, 0};

/* Records with an even number belong to the successor. */
static void
put(const char *container, unsigned number, unsigned value, int text_bytes)
{
    char text[TEXT_BYTES + 100];

    snprintf(text, sizeof(text), "PUT %s %u {\"n\":%u,\"t\":\"%0*d\"}", container, number * COUNT,
             value, text_bytes, 0);
    CU_ASSERT_FATAL(has(batch_reply(0, batch_of(text)), "*1"));
}

static struct split_fill
fill_open(void)
{
    struct split_fill fill = {.id = 9, .share = HALF};
    kiln_options options = KILN_OPTIONS_INIT;

    shop_open("CONTAINER a CONTAINER b FIELD n int FIELD t text");
    for (unsigned number = 1; number <= FIRST_RECORDS; number++)
        put("a", number, 0, TEXT_BYTES);
    fill.from = shop.partitions[0];
    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    REQUIRE_OK(kiln_open("successor", &options, &fill.to));
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){1, fill.id, false}));
    REQUIRE_OK(split_fill_step(&fill)); /* applies the schema */
    return fill;
}

/* A digest of the ids and values in a share. */
static uint64_t
digest_of(kiln_db *db, const char *name, struct partition_share share)
{
    kiln_record_cursor *cursor;
    kiln_container container;
    uint64_t id, digest = 0;
    kiln_record *record;
    kiln_field field;
    kiln_item item;
    kiln_txn *txn;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(kiln_container_find(txn, name, &container));
    REQUIRE_OK(kiln_field_find(txn, "n", &field, NULL));
    REQUIRE_OK(kiln_record_cursor_open(txn, container, 0, &cursor));
    while (kiln_record_cursor_next(cursor, &id, record) == KILN_OK) {
        REQUIRE_OK(kiln_record_find(record, field, 0, &item));
        if (partition_share_has_id(share, id))
            digest += ftk_random_at(id, (uint64_t)item.integer);
    }
    kiln_record_cursor_close(cursor);
    kiln_txn_abort(txn);
    kiln_record_free(record);
    return digest;
}

static void
fill_close(struct split_fill *fill)
{
    const struct partition_share all = {1, 0};

    CHECK_EQ(fill->progress, SPLIT_FOLLOWS);
    CHECK_EQ(digest_of(fill->to, "a", all), digest_of(fill->from, "a", HALF));
    CHECK_EQ(digest_of(fill->to, "b", all), digest_of(fill->from, "b", HALF));
    REQUIRE_OK(kiln_close(fill->to));
    shop_close();
}

static void
the_scan_overtakes_a_writer_that_appends_more_than_a_step(void)
{
    struct split_fill fill = fill_open();
    unsigned number = FIRST_RECORDS;

    for (int steps = 0; steps < 10 && fill.progress != SPLIT_FOLLOWS; steps++) {
        for (int i = 0; i < STEP_RECORDS * 3 / 2; i++)
            put("a", ++number, 1, TEXT_BYTES);
        REQUIRE_OK(split_fill_step(&fill));
    }
    fill_close(&fill);
}

static void
a_few_busy_records_never_keep_a_successor_from_pausing(void)
{
    struct split_fill fill = fill_open();

    for (unsigned steps = 0; steps < 10 && fill.progress != SPLIT_FOLLOWS; steps++) {
        for (unsigned i = 0; i < 2 * STEP_RECORDS; i++)
            put("a", 2 + i % 2 * 2, steps + i, TEXT_BYTES);
        put("b", 2, steps, 1);
        REQUIRE_OK(split_fill_step(&fill));
        CHECK(fill.progress != SPLIT_CATCHES_UP);
    }
    put("a", 2, 77, 1);
    put("b", 2, 77, 1);
    REQUIRE_OK(split_fill_step(&fill));
    fill_close(&fill);
}

static void
changes_on_both_sides_of_the_scan_arrive(void)
{
    struct ftk_random random = test_random();
    struct split_fill fill = fill_open();

    for (unsigned steps = 0; steps < 20 && fill.progress != SPLIT_FOLLOWS; steps++) {
        for (unsigned i = 0; i < (steps == 2 ? 6 * STEP_RECORDS : 60); i++) {
            const unsigned number = 1 + (unsigned)ftk_random_below(&random, FIRST_RECORDS);

            if (i % 4 == 0)
                (void)run(0, "DELETE a %u", number * COUNT);
            else
                put(i % 4 == 1 ? "b" : "a", number, steps + i, TEXT_BYTES);
        }
        REQUIRE_OK(split_fill_step(&fill));
        CHECK(steps != 2 || fill.progress == SPLIT_CATCHES_UP);
    }
    fill_close(&fill);
}

/* ---- an index whose build has failed ---- */

/* Build a unique index on two records of the successor's half.  Returns an empty database. */
static kiln_db *
build_open(bool duplicates)
{
    kiln_options options = KILN_OPTIONS_INIT;
    int key = 0, other;
    kiln_db *db;

    shop_open("CONTAINER a FIELD n int PARTITIONKEY a n");
    while (partition_of_integer(key, HALF.modulus) != HALF.remainder)
        key++;
    for (other = key + !duplicates; partition_of_integer(other, HALF.modulus) != HALF.remainder;)
        other++;
    CHECK(has(run(0, "ADD a {\"n\":%d} ADD a {\"n\":%d}", key, other), "*2"));
    CHECK_OK(alter("BUILDUNIQUE a once n"));
    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    REQUIRE_OK(kiln_open("copy", &options, &db));
    return db;
}

/* The copy takes the place of partition 0. */
static void
copy_install(kiln_db *copy)
{
    REQUIRE_OK(kiln_close(shop.partitions[0]));
    shop.partitions[0] = copy;
    REQUIRE_OK(kiln_tasks_wait(copy, 60000));
    CHECK_OK(kiln_check(copy, NULL));
}

static void
duplicates_close(kiln_db *copy)
{
    copy_install(copy);
    CHECK(has(run(0, "COUNT a"), ":2\r"));
    CHECK(has(run(0, "SCHEMA"), "failed") && has(run(0, "SCHEMA"), "have the same values"));
    CHECK_OK(alter("DROPINDEX once"));
    shop_close();
}

static ftk_status
fill_run(struct split_fill *fill, enum split_progress wanted)
{
    ftk_status rc = FTK_OK;

    for (int steps = 0; rc == FTK_OK && (steps == 0 || fill->progress != wanted); steps++) {
        REQUIRE(steps < 10);
        rc = split_fill_step(fill);
    }
    return rc;
}

static void
a_successor_inherits_a_failed_index(void)
{
    struct split_fill fill = {.id = 9, .share = HALF, .to = build_open(true)};

    fill.from = shop.partitions[0];
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){1, fill.id, false}));
    CHECK_EQ(fill_run(&fill, SPLIT_FOLLOWS), FTK_EXISTS); /* the build has not failed yet */
    CHECK_HAS(ftk_error_last()->text, "index 'once'");
    REQUIRE_OK(kiln_tasks_wait(fill.from, 60000));
    REQUIRE_OK(fill_run(&fill, SPLIT_FOLLOWS));
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){2, fill.id, true}));
    REQUIRE_OK(fill_run(&fill, SPLIT_COMPLETE));
    duplicates_close(fill.to);
}

static void
restore_into(kiln_db *db)
{
    struct partition_copy copy = {.from = shop.partitions[0], .to = db, .share = {COUNT, 0}};

    while (!copy.ended)
        REQUIRE_OK(partition_copy_step(&copy, ftk_buffer_span(&shop.bytes)));
}

static void
a_restored_partition_inherits_a_failed_index(void)
{
    kiln_db *copy = build_open(true);

    REQUIRE_OK(kiln_tasks_wait(shop.partitions[0], 60000));
    restore_into(copy);
    duplicates_close(copy);
}

static void
a_restored_partition_meets_the_duplicates_of_an_unfinished_build(void)
{
    kiln_db *copy = build_open(true);

    CHECK(has(run(0, "SCHEMA"), "building"));
    restore_into(copy);
    restore_into(copy); /* an interrupted copy starts again */
    duplicates_close(copy);
}

static void
a_restored_partition_completes_an_unfinished_build(void)
{
    kiln_db *copy = build_open(false);

    CHECK(has(run(0, "SCHEMA"), "building"));
    restore_into(copy);
    copy_install(copy);
    CHECK(has(run(0, "COUNT a"), ":2\r") && has(run(0, "SCHEMA"), "ready"));
    shop_close();
}

static void
a_unique_build_refuses_only_the_parts_that_write_its_container(void)
{
    kiln_db *unused = build_open(false);

    CHECK_OK(alter("CONTAINER b"));
    CHECK(has(run(0, "DELETE a %u PREPARE 1", 100 * COUNT), "building a unique index"));
    CHECK(has(run(0, "PUT b %u {} PREPARE 1", COUNT), "*2"));
    REQUIRE_OK(kiln_close(unused));
    shop_close();
}

TEST_MAIN("partition_fill", TEST(the_scan_overtakes_a_writer_that_appends_more_than_a_step),
          TEST(a_few_busy_records_never_keep_a_successor_from_pausing),
          TEST(changes_on_both_sides_of_the_scan_arrive), TEST(a_successor_inherits_a_failed_index),
          TEST(a_restored_partition_inherits_a_failed_index),
          TEST(a_restored_partition_meets_the_duplicates_of_an_unfinished_build),
          TEST(a_restored_partition_completes_an_unfinished_build),
          TEST(a_unique_build_refuses_only_the_parts_that_write_its_container))
