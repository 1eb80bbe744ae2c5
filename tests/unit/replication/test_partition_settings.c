/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_partition_settings.c -- feeds and expiry in single partitions. */
#include "batch/batch_sql.h"
#include "batch/schema_settings.h"
#include "batch/split.h"
#include "engine/feed/feed.h"
#include "kiln_expiry.h"
#include "tests/unit/replication/partition_shop.h"

#define TABLE "CONTAINER t LOCALFIELD t n int LOCALFIELD t at int INDEX t by_at at "

static char position[FEED_POSITION_BYTES_MAX];

/* The changes of `t` and `keys` after `from`, such as "i3 u3 d3 pa da ", or the name of the error.
 * `position` is then after them. */
static const char *
changes_after(kiln_db *db, const char *from)
{
    static char text[1 << 16];
    const kiln_feed_options options = {.size = sizeof(options),
                                       .containers = (const char *const[]){"t"},
                                       .container_count = 1,
                                       .collections = (const char *const[]){"keys"},
                                       .collection_count = 1,
                                       .position = from};
    const kiln_change *change;
    kiln_feed *feed;
    size_t size = 0;
    kiln_status rc = kiln_feed_open(db, &options, &feed);

    text[0] = 0;
    while (rc == KILN_OK && (rc = kiln_feed_next(feed, 0, &change)) == KILN_OK) {
        REQUIRE(size < sizeof(text) - 64);
        size += (size_t)sprintf(text + size, "%c%.0llu%.*s ", " iudpsr"[change->type],
                                (unsigned long long)change -> id, (int)change -> key.size,
                                change->key.size > 0 ? (const char *)change->key.data : "");
    }
    if (rc == KILN_TIMEOUT)
        snprintf(position, sizeof(position), "%s", kiln_feed_position(feed));
    kiln_feed_close(feed);
    return rc == KILN_TIMEOUT ? text : kiln_status_name(rc);
}

static const char *
changes(void)
{
    return changes_after(shop.partitions[0], position);
}

static void
feeds_open(void)
{
    shop_open(TABLE "FEED t ON KEYFEED keys ON");
    CHECK_STR(changes_after(shop.partitions[0], NULL), "");
}

static kiln_feed_info
feed_of(kiln_db *db)
{
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    CHECK_OK(kiln_feed_describe(txn, 1, 0, &info));
    kiln_txn_abort(txn);
    return info;
}

static bool
expire(void)
{
    bool more = false;

    CHECK_OK(batch_expire(&(struct batch){.partition_count = COUNT}, shop.partitions[0], &more));
    return more;
}

static void
every_partition_gets_the_settings(void)
{
    feeds_open();
    CHECK_OK(alter_on(1, "FEED t OFF"));
    CHECK_OK(alter("FEED t OLD FEEDKEEP 60 0 FEEDKEEP 0 70000000"));
    for (uint32_t p = 0; p < COUNT; p++) {
        const kiln_feed_info info = feed_of(shop.partitions[p]);

        CHECK(info.mode == KILN_FEED_OLD && info.sources == 2);
        CHECK(info.keep_seconds == 60 && info.keep_bytes == 70000000);
    }
    CHECK_STR(changes(), "GAP");
    CHECK_EQ(alter("FEED t PERHAPS"), FTK_INVALID);
    CHECK_EQ(alter("KEYFEED kiln.claims ON"), FTK_INVALID);
    CHECK_EQ(alter("FEED none ON"), FTK_NOTFOUND);
    CHECK_OK(alter("SQLSCHEMA TEXT t osetting/f1 0123456789abcdef")); /* a client cannot set one */
    CHECK_EQ(feed_of(shop.partitions[0]).mode, KILN_FEED_OLD);
    CHECK_OK(alter("DROPCONTAINER t CONTAINER t KEYFEED keys OFF"));
    CHECK(has(run(0, "PUT t 3 {}"), "*1") && !strstr(run(0, "SCHEMA"), "OLD"));
    shop_close();
}

static void
a_setting_has_its_documented_bytes(void)
{
    struct ftk_buffer next = {0};
    struct batch batch;

    shop_open(TABLE "FIELD x int");
    batch = batch_of("FEEDKEEP 60 0");
    REQUIRE_OK(schema_change_begin(&shop.state, &batch, 99, &next));
    CHECK(memmem(next.bytes, next.size, "\nosetting/l\x10\x3c\0\0\0\0\0\0\0\0\0\0\0\0\0\0", 28));
    ftk_buffer_release(&next);
    shop_close();
}

static void
a_prepared_part_is_recorded_once_when_it_commits(void)
{
    feeds_open();
    CHECK(has(run(0, "PUT t 3 {\"n\":1} PREPARE 1"), "*2"));
    CHECK(has(run(0, "PUT t 6 {\"n\":1} PREPARE 1"), "*2"));
    CHECK_STR(changes(), "");
    CHECK(has(run(0, "FINISH 1 2 ABORT"), "*1"));
    for (int i = 0; i < 2; i++)
        CHECK(has(run(0, "FINISH 1 1 COMMIT"), "*1"));
    CHECK_STR(changes(), "i3 ");
    shop_close();
}

static void
a_dropped_collection_keeps_its_feed(void)
{
    char wanted[64];

    feeds_open();
    CHECK(has(run(0, "KEYPUT keys %d v DROPCOLLECTION keys", key_in(0, 0)), "*2"));
    snprintf(wanted, sizeof(wanted), "p%d d%d ", key_in(0, 0), key_in(0, 0));
    CHECK_STR(changes(), wanted);
    shop_close();
}

/* No reader may see the concealed field, or miss the values that the commit reveals. */
static void
a_new_column_with_a_default_is_a_gap(void)
{
    struct ftk_buffer next = {0}, items = {0}, value = {0};
    struct batch batch;
    kiln_record *record;

    feeds_open();
    CHECK(has(run(0, "PUT t 3 {\"n\":1}"), "*1"));
    batch = batch_of("LOCALFIELD t c int SQLSCHEMA FILL t c value");
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_int(record, 99, 7));
    REQUIRE_OK(batch_sql_record_write(record, &items, &value));
    shop.arguments[batch.count - 1] = ftk_buffer_span(&value);
    REQUIRE_OK(schema_change_begin(&shop.state, &batch, ++shop.requests, &next));
    state_store(next);
    CHECK_OK(apply(ALL));
    CHECK_EQ(feed_of(shop.partitions[0]).mode, KILN_FEED_OFF);
    end(FTK_OK);
    CHECK_OK(apply(ALL));
    CHECK_EQ(feed_of(shop.partitions[0]).mode, KILN_FEED_ON);
    CHECK_STR(changes(), "GAP");
    kiln_record_free(record);
    ftk_buffer_release(&items);
    ftk_buffer_release(&value);
    shop_close();
}

/* ---- splits ---- */

static struct split_fill
split_begin(void)
{
    struct split_fill fill = {.from = shop.partitions[0], .id = 9, .share = {2 * COUNT, 0}};
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    REQUIRE_OK(kiln_open("successor", &options, &fill.to));
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){1, fill.id, false}));
    return fill;
}

static void
fill_run(struct split_fill *fill, enum split_progress wanted)
{
    if (wanted == SPLIT_COMPLETE)
        REQUIRE_OK(split_source_obey(fill->from, (struct split_order){2, fill->id, true}));
    for (int steps = 0; steps == 0 || fill->progress != wanted; steps++) {
        REQUIRE(steps < 30);
        REQUIRE_OK(split_fill_step(fill));
    }
    if (wanted == SPLIT_COMPLETE) {
        REQUIRE_OK(kiln_close(fill->from));
        CHECK_OK(kiln_check(shop.partitions[0] = fill->to, NULL));
    }
}

static void
a_successor_continues_the_feed_of_its_source(void)
{
    struct split_fill fill;

    feeds_open();
    CHECK(has(run(0, "PUT t 3 {\"n\":1} PUT t 6 {\"n\":1}"), "*2"));
    fill = split_begin();
    fill_run(&fill, SPLIT_FOLLOWS);
    CHECK_OK(alter("FEEDKEEP 600 0"));
    CHECK(has(run(0, "PUT t 6 {\"n\":2}"), "*1"));
    fill_run(&fill, SPLIT_FOLLOWS);
    CHECK(has(run(0, "DELETE t 3"), "*1"));
    fill_run(&fill, SPLIT_COMPLETE);
    CHECK(has(run(0, "PUT t 6 {\"n\":3}"), "*1"));
    CHECK_STR(changes(), "i3 i6 u6 d3 u6 ");
    CHECK_EQ(feed_of(fill.to).keep_seconds, 600);
    shop_close();
}

/* Writers wait while the source is sealed, so the feed is copied before that. */
static void
a_successor_follows_only_once_it_has_a_long_feed(void)
{
    static char value[100000];
    struct split_fill fill;
    kiln_coll coll;
    kiln_txn *txn;

    feeds_open();
    for (int i = 0; i < 140; i++) {
        REQUIRE_OK(kiln_txn_begin(shop.partitions[0], KILN_WRITE, &txn));
        REQUIRE_OK(kiln_coll_open(txn, "keys", 0, &coll));
        REQUIRE_OK(kiln_put(txn, coll, "k", 1, value, sizeof(value), 0));
        REQUIRE_OK(kiln_txn_commit(txn));
    }
    fill = split_begin();
    fill_run(&fill, SPLIT_FOLLOWS);
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){2, fill.id, true}));
    REQUIRE_OK(split_fill_step(&fill));
    CHECK_EQ(fill.progress, SPLIT_COMPLETE);
    fill_run(&fill, SPLIT_COMPLETE);
    CHECK_EQ(strlen(changes()), 140 * strlen("pk "));
    shop_close();
}

/* ---- expiry ---- */

static void
expiry_needs_an_index_and_no_global_one(void)
{
    shop_open(TABLE "LOCALFIELD t raw bytes INDEX t by_raw raw");
    CHECK_EQ(alter("EXPIRE t n 0"), FTK_STATE);
    CHECK_EQ(alter("EXPIRE t raw 0"), FTK_INVALID);
    CHECK_EQ(alter("EXPIRE t none 0"), FTK_NOTFOUND);
    CHECK_OK(alter("EXPIRE t at 5"));
    CHECK_EQ(alter("DROPINDEX by_at"), FTK_STATE);
    CHECK_OK(alter("DROPINDEX by_at INDEX t by_at at,n"));
    CHECK_EQ(begin("UNIQUE t once n"), FTK_UNSUPPORTED);
    CHECK_HAS(ftk_error_last()->text, "add the partition key");
    CHECK_OK(alter("PARTITIONKEY t n UNIQUE t once n"));
    CHECK_OK(alter("EXPIRE t  0 DROPINDEX by_at"));
    CHECK_OK(alter("CONTAINER u LOCALFIELD u at int UNIQUE u by_at at"));
    CHECK_EQ(alter("EXPIRE u at 0"), FTK_UNSUPPORTED);
    shop_close();
}

enum { PAST = 1000000000 }; /* in seconds since 1970 */

static void
expiry_obeys_locks_and_is_in_the_feed(void)
{
    feeds_open();
    CHECK(has(
        run(0, "PUT t 3 {\"at\":%d} PUT t 6 {\"at\":%d} PUT t 9 {\"at\":9000000000}", PAST, PAST),
        "*3"));
    CHECK(has(run(0, "PUT t 3 {\"at\":9000000000} PREPARE 1"), "*2"));
    CHECK(has(run(0, "FINISH 1 1 ABORT"), "*1"));
    CHECK_OK(alter("EXPIRE t at 0"));
    CHECK_OK(kiln_tasks_wait(shop.partitions[0], 60000)); /* the engine deletes nothing */
    CHECK_STR(changes(), "i3 i6 i9 ");
    CHECK(has(run(0, "PATCH t 3 {\"at\":9000000000} PREPARE 1"), "*2"));
    CHECK(!expire());
    CHECK(has(run(0, "FINISH 1 2 COMMIT"), "*1"));
    CHECK(!expire());
    CHECK_STR(changes(), "d6 u3 ");
    shop_close();
}

static void
expiry_reaches_the_successor_of_a_split(void)
{
    struct split_fill fill;
    bool more;

    shop_open(TABLE "EXPIRE t at 0");
    for (int id = COUNT; id <= 400 * COUNT; id += COUNT)
        CHECK(has(run(0, "PUT t %d {\"at\":%d}", id, PAST + id), "*1"));
    fill = split_begin();
    fill_run(&fill, SPLIT_FOLLOWS);
    CHECK(expire());
    REQUIRE_OK(split_source_obey(fill.from, (struct split_order){2, fill.id, true}));
    CHECK_EQ(batch_expire(&(struct batch){.partition_count = COUNT}, fill.from, &more),
             FTK_NOT_LEADER);
    fill_run(&fill, SPLIT_COMPLETE);
    CHECK(has(run(0, "COUNT t"), ":72\r"));
    CHECK(!expire());
    CHECK(has(run(0, "COUNT t"), ":0\r"));
    shop_close();
}

TEST_MAIN("partition_settings", TEST(every_partition_gets_the_settings),
          TEST(a_setting_has_its_documented_bytes),
          TEST(a_prepared_part_is_recorded_once_when_it_commits),
          TEST(a_dropped_collection_keeps_its_feed), TEST(a_new_column_with_a_default_is_a_gap),
          TEST(a_successor_continues_the_feed_of_its_source),
          TEST(a_successor_follows_only_once_it_has_a_long_feed),
          TEST(expiry_needs_an_index_and_no_global_one),
          TEST(expiry_obeys_locks_and_is_in_the_feed),
          TEST(expiry_reaches_the_successor_of_a_split))
