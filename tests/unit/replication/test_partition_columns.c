/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_partition_columns.c -- filling, renaming and dropping columns. */
#include "batch/batch_sql.h"
#include "batch/partition_copy.h"
#include "batch/schema_columns.h"
#include "batch/split.h"
#include "tests/unit/replication/partition_shop.h"

enum { MANY = 40000 }; /* more than one call of schema_apply fills */

static void
records_add(unsigned count)
{
    kiln_record *record;
    kiln_txn *txn;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_int(record, 1, 0));
    REQUIRE_OK(kiln_txn_begin(shop.partitions[0], KILN_WRITE, &txn));
    for (uint64_t id = COUNT; id <= (uint64_t)count * COUNT; id += COUNT)
        REQUIRE_OK(kiln_record_add(txn, 1, record, &(uint64_t){id}));
    REQUIRE_OK(kiln_txn_commit(txn));
    kiln_record_free(record);
}

static void
table_open(unsigned count)
{
    shop_open("CONTAINER t LOCALFIELD t n int");
    records_add(count);
}

/* Begin to add the column c, with the fill 7. */
static void
fill_begin(void)
{
    struct batch batch = batch_of("LOCALFIELD t c int SQLSCHEMA FILL t c value");
    struct ftk_buffer next = {0}, items = {0}, value = {0};
    kiln_record *record;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_int(record, 99, 7));
    REQUIRE_OK(batch_sql_record_write(record, &items, &value));
    shop.arguments[batch.count - 1] = ftk_buffer_span(&value);
    REQUIRE_OK(schema_change_begin(&shop.state, &batch, ++shop.requests, &next));
    state_store(next);
    kiln_record_free(record);
    ftk_buffer_release(&items);
    ftk_buffer_release(&value);
}

/* The records that lack the fill in the column c. */
static uint64_t
unfilled_count(kiln_db *db)
{
    kiln_record_cursor *cursor;
    uint64_t id, count = 0, all = 0;
    kiln_record *record;
    kiln_field field;
    kiln_item item;
    kiln_txn *txn;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(kiln_container_field_find(txn, 1, "c", &field, NULL));
    REQUIRE_OK(kiln_record_cursor_open(txn, 1, 0, &cursor));
    for (; kiln_record_cursor_next(cursor, &id, record) == KILN_OK; all++)
        count += kiln_record_find(record, field, 0, &item) != KILN_OK || item.integer != 7 ||
                 kiln_record_find(record, field, 1, &item) == KILN_OK;
    CHECK(all > 0);
    kiln_record_cursor_close(cursor);
    kiln_txn_abort(txn);
    kiln_record_free(record);
    return count;
}

static kiln_db *
database_new(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    REQUIRE_OK(kiln_open("copy", &options, &db));
    return db;
}

static void
batches_run_during_a_fill_and_do_not_see_it(void)
{
    table_open(MANY);
    fill_begin();
    CHECK_EQ(apply(ALL), FTK_INUSE);
    CHECK(has(run(0, "GET t 3"), "\"n\":0}"));
    CHECK(has(run(0, "EXPECT t 3 {\"$id\":3,\"n\":0} PUT t 3 {\"n\":1} DELETE t 6"), "*3"));
    CHECK(has(run(0, "ADD t {\"$id\":6} PATCH t 9 {\"n\":2} PUT t %d {}", MANY * COUNT), "*3"));
    REQUIRE_OK(apply(ALL));
    CHECK(has(run(0, "ADD t {\"n\":3}"), "*1"));
    end(FTK_OK);
    REQUIRE_OK(apply(ALL));
    CHECK_EQ(unfilled_count(shop.partitions[0]), 0);
    CHECK(has(run(0, "ADD t {\"n\":4}"), "*1")); /* a batch gets no defaults */
    CHECK_EQ(unfilled_count(shop.partitions[0]), 1);
    shop_close();
}

/* The caller releases the reply to SQLREAD without conditions. */
static struct ftk_buffer
records_read(void)
{
    struct batch batch = batch_of("SQLREAD t  filter  TOKEN");
    struct ftk_buffer reply = {0};

    batch.count--;
    shop.arguments[3] = (struct ftk_span){(const uint8_t *)"", 1};
    CHECK(has(batch_reply(0, batch), "*1\r\n$"));
    ftk_buffer_add(&reply, shop.reply.bytes, shop.reply.size);
    return reply;
}

static void
a_fill_changes_nothing_that_a_transaction_has_read(void)
{
    table_open(5);
    struct ftk_buffer before = records_read();

    fill_begin();
    REQUIRE_OK(apply(ALL));
    struct ftk_buffer during = records_read();

    CHECK_EQ(ftk_bytes_compare(before.bytes, before.size, during.bytes, during.size), 0);
    ftk_buffer_release(&before);
    ftk_buffer_release(&during);
    shop_close();
}

static void
an_undone_fill_leaves_nothing(void)
{
    table_open(5);
    fill_begin();
    REQUIRE_OK(apply(ALL));
    end(FTK_TIMEOUT);
    REQUIRE_OK(apply(ALL));
    CHECK(has(run(0, "ADD t {\"n\":4} SCAN t 1 99"), "\"n\":4}"));
    CHECK(strstr((const char *)shop.reply.bytes, ":7") == NULL);
    REQUIRE_OK(alter("LOCALFIELD t c int"));
    CHECK_EQ(unfilled_count(shop.partitions[0]), 6);
    shop_close();
}

static void
a_copy_that_missed_the_pending_state_fills_at_the_commit(void)
{
    table_open(3000);
    fill_begin();
    end(FTK_OK);
    REQUIRE_OK(apply(ALL));
    CHECK_EQ(unfilled_count(shop.partitions[0]), 0);
    shop_close();
}

static void
a_commit_waits_for_prepared_parts(void)
{
    for (int renames = 0; renames < 2; renames++) {
        table_open(5);
        if (renames)
            REQUIRE_OK(begin("SQLSCHEMA FIELD  1 m"));
        else
            fill_begin();
        REQUIRE_OK(apply(ALL));
        CHECK(has(run(0, "PUT t 3 {\"n\":1} PREPARE 1"), "*2"));
        end(FTK_OK);
        CHECK_EQ(apply(ALL), FTK_INUSE);
        CHECK(has(run(0, "FINISH 1 1 COMMIT"), "*1"));
        REQUIRE_OK(apply(ALL));
        CHECK(has(run(0, "GET t 3"), renames ? "\"m\":1}" : "\"n\":1,\"c\":7}"));
        shop_close();
    }
}

static void
a_successor_copies_records_that_its_source_has_not_filled(void)
{
    struct split_fill fill = {.id = 9, .share = {2 * COUNT, 0}, .to = database_new()};

    table_open(MANY);
    fill.from = shop.partitions[0];
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){1, fill.id, false}));
    fill_begin();
    CHECK_EQ(apply(ALL), FTK_INUSE);
    for (int steps = 0; steps < 20 && fill.progress != SPLIT_FOLLOWS; steps++)
        REQUIRE_OK(split_fill_step(&fill));
    REQUIRE_OK(apply(ALL));
    end(FTK_OK);
    REQUIRE_OK(apply(ALL));
    REQUIRE_OK(split_fill_step(&fill));
    CHECK_EQ(unfilled_count(fill.to), 0);
    REQUIRE_OK(kiln_close(fill.to));
    shop_close();
}

static void
a_backup_from_during_a_fill_restores_without_it(void)
{
    struct partition_copy copy = {.share = {COUNT, 0}, .to = database_new()};

    table_open(5);
    copy.from = shop.partitions[0];
    fill_begin();
    REQUIRE_OK(apply(ALL));
    end(FTK_TIMEOUT);
    REQUIRE_OK(partition_copy_step(&copy, ftk_buffer_span(&shop.bytes)));
    CHECK(copy.ended);
    REQUIRE_OK(kiln_close(copy.from));
    shop.partitions[0] = copy.to;
    CHECK(has(run(0, "GET t 3"), "\"n\":0}"));
    shop_close();
}

static void
a_partition_may_skip_renames_and_drops(void)
{
    shop_open("CONTAINER t LOCALFIELD t a int LOCALFIELD t b int LOCALFIELD t c int CONTAINER u");
    CHECK(has(run(0, "PUT t 3 {\"a\":1,\"b\":2,\"c\":3}"), "*1"));
    REQUIRE_OK(begin("SQLSCHEMA FIELD  3  SQLSCHEMA FIELD  1 b SQLSCHEMA FIELD  2 a"));
    end(FTK_OK);
    REQUIRE_OK(begin("SQLSCHEMA TABLE  1 u SQLSCHEMA TABLE  2 t LOCALFIELD u c text"));
    end(FTK_OK);
    REQUIRE_OK(apply(ALL));
    CHECK(has(run(0, "GET u 3"), "3,\"b\":1,\"a\":2}"));
    shop_close();
}

static void
invalid_actions_are_refused(void)
{
    shop_open("CONTAINER t LOCALFIELD t k int LOCALFIELD t i int FIELD s int CONTAINER u "
              "PARTITIONKEY t k INDEX t by_i i");
    CHECK_EQ(begin("SQLSCHEMA FIELD  1  CONTAINER t"), FTK_INVALID);
    CHECK_EQ(begin("SQLSCHEMA FIELD  2  CONTAINER t"), FTK_INVALID);
    CHECK_EQ(begin("SQLSCHEMA FIELD  3 x"), FTK_NOTFOUND);
    CHECK_EQ(begin("SQLSCHEMA FIELD  1 i"), FTK_EXISTS);
    CHECK_EQ(begin("SQLSCHEMA TABLE  1 u"), FTK_EXISTS);
    CHECK_EQ(begin("SQLSCHEMA FILL t k x"), FTK_INVALID);
    CHECK_EQ(begin("LOCALFIELD t c int SQLSCHEMA FILL t c x"), FTK_INVALID);
    REQUIRE_OK(begin("SQLSCHEMA TEXT t ocolumn/fill/4 x"));
    CHECK_EQ(shop.state.revision, shop.state.version);
    CHECK(memmem(shop.bytes.bytes, shop.bytes.size, "ocolumn", 7) == NULL);
    shop_close();
}

/* Nodes, backups and maps hold these bytes, and a client of release 0.2.0 reads them. */
static void
the_schema_keeps_its_format(void)
{
    static const char golden[] = "\x01\x02\x01\x02\x00"
                                 "t\0\x01\x00\x00"
                                 "m\0\x01\x01\x02"
                                 "c\0\x02\x01\x02"
                                 "\x00\x00\x02"
                                 "\x01\x0e"
                                 "ocolumn/fill/2"
                                 "\x0c\x01\x63\x02\x00\x07\0\0\0\0\0\0\0"
                                 "\x01\x0f"
                                 "ocolumn/table/1"
                                 "\x08\x04\0\0\0\0\0\0\0";

    table_open(1);
    fill_begin();
    end(FTK_OK);
    REQUIRE_OK(alter("SQLSCHEMA FIELD  1 m"));
    CHECK_EQ(shop.bytes.bytes[0], 2);
    CHECK_EQ(ftk_bytes_compare(shop.state.current.bytes, shop.state.current.size,
                               (const uint8_t *)golden, sizeof(golden) - 1),
             0);
    shop_close();
}

TEST_MAIN("partition_columns", TEST(batches_run_during_a_fill_and_do_not_see_it),
          TEST(a_fill_changes_nothing_that_a_transaction_has_read),
          TEST(an_undone_fill_leaves_nothing),
          TEST(a_copy_that_missed_the_pending_state_fills_at_the_commit),
          TEST(a_commit_waits_for_prepared_parts),
          TEST(a_successor_copies_records_that_its_source_has_not_filled),
          TEST(a_backup_from_during_a_fill_restores_without_it),
          TEST(a_partition_may_skip_renames_and_drops), TEST(invalid_actions_are_refused),
          TEST(the_schema_keeps_its_format))
