/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/feed/test_feed.c -- what a reader of the change feed gets, and when a gap. */
#include <stdlib.h>

#include "engine/share/ownership.h"
#include "ftk/clock.h"
#include "tests/unit/engine/feed/feed_testing.h"

typedef char position_text[FEED_POSITION_BYTES_MAX];

static kiln_db *
open_at(const char *name, uint32_t flags)
{
    kiln_options options = engine_options(flags | KILN_NO_WARM | KILN_NO_DIRECT_IO);
    kiln_db *db = NULL;

    options.durability = KILN_OS;
    OK(kiln_open(test_path(name), &options, &db));
    return db;
}

static kiln_db *
sources_open(uint32_t flags, uint32_t mode)
{
    kiln_db *db = open_at("db", KILN_CREATE | flags);

    sources_set(db, mode);
    return db;
}

static void
put_commit(kiln_db *db, const char *key, const char *value)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_put(txn, engine_coll(txn, "k"), key, value));
    OK(kiln_txn_commit(txn));
}

static void
series_commit(kiln_db *db, const char *name, uint64_t count, uint32_t size)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, name), 0, count, size));
    OK(kiln_txn_commit(txn));
}

static void
keep_commit(kiln_db *db, uint64_t seconds, uint64_t bytes)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_feed_keep(txn, seconds, bytes));
    OK(kiln_txn_commit(txn));
}

static uint64_t
number_add(kiln_txn *txn, const char *container, int64_t number)
{
    kiln_record *record;
    kiln_field field;
    uint64_t id = 0;

    OK(kiln_field_find(txn, "n", &field, NULL));
    OK(kiln_record_new(&record));
    OK(kiln_record_int(record, field, number));
    OK(kiln_record_add(txn, container_of(txn, container), record, &id));
    kiln_record_free(record);
    return id;
}

static void
position_now(kiln_db *db, position_text position)
{
    kiln_feed *feed = reader_open(db, 0, NULL);

    (void)snprintf(position, FEED_POSITION_BYTES_MAX, "%s", kiln_feed_position(feed));
    kiln_feed_close(feed);
}

/* All that follows, as words: the type, key=old>new, and "." where a commit ends; or an error. */
static const char *
changes_after(kiln_db *db, uint32_t flags, const char *position)
{
    static const char letters[] = " IUDPSR";
    static char text[400];
    const kiln_feed_options options = sources_options(flags | KILN_FEED_JSON, position);
    const kiln_change *change;
    kiln_feed *feed;
    size_t size = 0;
    kiln_status rc = kiln_feed_open(db, &options, &feed);

    while (rc == KILN_OK && (rc = kiln_feed_next(feed, 0, &change)) == KILN_OK && size < 300)
        size += (size_t)snprintf(
            text + size, 100, "%c%.*s=%.*s>%.*s%s ", letters[change->type], (int)change->key.size,
            change->key.size > 0 ? (const char *)change->key.data : "", (int)change->old_value.size,
            change->old_value.size > 0 ? (const char *)change->old_value.data : "",
            (int)change->value.size, change->value.size > 0 ? (const char *)change->value.data : "",
            change->flags & KILN_CHANGE_LAST ? "." : "");
    (void)snprintf(text + size, 10, "%s",
                   rc == KILN_TIMEOUT ? ""
                   : rc == KILN_GAP   ? "gap"
                                      : "error");
    kiln_feed_close(feed);
    return text;
}

static void
changes_come_in_order_with_commit_ends(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_OLD);
    kiln_feed *feed = reader_open(db, 0, NULL);
    const uint64_t before_ns = ftk_clock_wall_ns();
    const kiln_change *change;
    position_text start;
    kiln_item item;
    kiln_txn *txn;

    (void)snprintf(start, FEED_POSITION_BYTES_MAX, "%s", kiln_feed_position(feed));
    put_commit(db, "a", "1");
    txn = engine_begin(db, KILN_WRITE);
    OK(engine_put(txn, engine_coll(txn, "k"), "a", "2"));
    OK(kiln_record_delete(txn, container_of(txn, "r"), number_add(txn, "r", 7)));
    OK(kiln_coll_feed(txn, engine_coll(txn, "other"), KILN_FEED_ON));
    OK(engine_put(txn, engine_coll(txn, "other"), "x", "y"));
    STATUS(kiln_feed_next(feed, 0, &change), KILN_OK);
    STATUS(kiln_feed_next(feed, 1, &change), KILN_TIMEOUT);
    OK(kiln_txn_commit(txn));
    CHECK_STR(changes_after(db, KILN_FEED_WITH_OLD, start),
              "Pa=>1. Pa=1>2 I=>{\"$id\":1,\"n\":7} D={\"$id\":1,\"n\":7}>. ");
    CHECK_STR(changes_after(db, KILN_FEED_SNAPSHOT, NULL), "Pa=>2 R=>. ");
    OK(kiln_feed_next(feed, 0, &change));
    CHECK(change->time_ns >= before_ns && change->old_value.data == NULL);
    OK(kiln_feed_next(feed, 0, &change));
    OK(kiln_record_find(change->record, 1, 0, &item));
    CHECK(item.integer == 7 && change->id == 1 && strcmp(change->container, "r") == 0);
    CHECK_HAS(changes_after(db, 0, kiln_feed_position(feed)), "Pa=>2 I");
    OK(kiln_feed_next(feed, 0, &change));
    CHECK_STR(changes_after(db, 0, kiln_feed_position(feed)), "");
    CHECK(info_of(db).changes == 5 && info_of(db).sources == 3);
    kiln_feed_close(feed);
    engine_check(db);
    OK(kiln_close(db));
}

static void
huge_commit_ends_at_the_last_change_of_the_reader(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    kiln_feed *feed = reader_open(db, 0, NULL);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_change *change;
    position_text start;

    (void)snprintf(start, FEED_POSITION_BYTES_MAX, "%s", kiln_feed_position(feed));
    OK(kiln_coll_feed(txn, engine_coll(txn, "other"), KILN_FEED_ON));
    OK(engine_series(txn, engine_coll(txn, "k"), 0, 2000, 500));
    OK(engine_series(txn, engine_coll(txn, "other"), 0, 2000, 500));
    CHECK(txn->writer.feed.capacity < 300000);
    OK(kiln_txn_commit(txn));
    for (uint64_t i = 0; i < 2000; i++) {
        REQUIRE_STR(kiln_feed_position(feed), start);
        OK(kiln_feed_next(feed, 0, &change));
        REQUIRE(ftk_get_be64(change->key.data) == i && change->flags == (i == 1999));
    }
    (void)snprintf(start, FEED_POSITION_BYTES_MAX, "%s", kiln_feed_position(feed));
    series_commit(db, "other", 1, 8);
    STATUS(kiln_feed_next(feed, 0, &change), KILN_TIMEOUT);
    CHECK(strcmp(start, kiln_feed_position(feed)) != 0);
    kiln_feed_close(feed);
    OK(kiln_close(db));
}

/* SQL sets a savepoint for each statement, so every flush happens in the scope of one. */
static void
savepoints_do_not_grow_the_buffer(void)
{
    enum { COUNT = 6000 };
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    kiln_feed *feed = reader_open(db, 0, NULL);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, "k");
    const kiln_change *change;

    for (uint64_t i = 0; i < COUNT; i++) {
        if (i == COUNT / 2) /* it stays until the commit */
            OK(kiln_savepoint(txn));
        OK(kiln_savepoint(txn));
        OK(engine_series(txn, coll, i, i + 1, 500));
        if (i % 100 == 0) { /* the rollback needs the bytes that two flushes have moved */
            OK(kiln_savepoint(txn));
            OK(engine_series(txn, coll, COUNT, COUNT + 600, 500));
            OK(kiln_savepoint_rollback(txn));
        }
        OK(kiln_savepoint_release(txn));
    }
    CHECK(txn->writer.feed.capacity < 700000);
    OK(kiln_txn_commit(txn));
    for (uint64_t i = 0; i < COUNT; i++) {
        OK(kiln_feed_next(feed, 0, &change));
        REQUIRE(ftk_get_be64(change->key.data) == i && change->flags == (i == COUNT - 1));
    }
    kiln_feed_close(feed);
    OK(kiln_close(db));
}

static void
bad_arguments_are_refused(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    kiln_feed_options options = sources_options(KILN_FEED_WITH_OLD, NULL);
    kiln_txn *txn = engine_begin(db, KILN_READ);
    position_text position;
    kiln_feed *feed;

    STATUS(kiln_coll_feed(txn, engine_coll(txn, "k"), KILN_FEED_OFF), KILN_READONLY);
    STATUS(kiln_feed_keep(txn, 1, 1), KILN_READONLY);
    kiln_txn_abort(txn);
    txn = engine_begin(db, KILN_WRITE);
    STATUS(kiln_coll_feed(txn, engine_coll(txn, "k"), 3), KILN_INVALID);
    STATUS(kiln_container_feed(txn, 99, KILN_FEED_ON), KILN_NOTFOUND);
    kiln_txn_abort(txn);
    STATUS(kiln_feed_open(db, &options, &feed), KILN_STATE);
    position_now(db, position);
    position[20] ^= 1;
    options = sources_options(0, position);
    STATUS(kiln_feed_open(db, &options, &feed), KILN_INVALID);
    feed = reader_open(db, KILN_FEED_SNAPSHOT, NULL);
    (void)snprintf(position, FEED_POSITION_BYTES_MAX, "%s", kiln_feed_position(feed));
    kiln_feed_close(feed);
    options.container_count = 0;
    STATUS(kiln_feed_open(db, &options, &feed), KILN_INVALID);
    options.position = NULL;
    options.collections = (const char *[]){"none"};
    STATUS(kiln_feed_open(db, &options, &feed), KILN_NOTFOUND);
    options.collections = (const char *[]){NULL};
    STATUS(kiln_feed_open(db, &options, &feed), KILN_INVALID);
    options.collection_count = 0;
    STATUS(kiln_feed_open(db, &options, &feed), KILN_INVALID);
    OK(kiln_close(db));
}

static void
source_that_was_off_or_replaced_is_a_gap(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    position_text position;
    kiln_txn *txn;

    position_now(db, position);
    put_commit(db, "a", "1");
    sources_set(db, KILN_FEED_OLD);
    CHECK_STR(changes_after(db, 0, position), "Pa=>1. ");
    CHECK_STR(changes_after(db, KILN_FEED_WITH_OLD, position), "gap");
    sources_set(db, KILN_FEED_OFF);
    CHECK_STR(changes_after(db, 0, position), "error");
    sources_set(db, KILN_FEED_ON);
    CHECK_STR(changes_after(db, 0, position), "gap");
    for (int kind = 0; kind < 2; kind++) {
        txn = engine_begin(db, KILN_WRITE);
        OK(kind == 0 ? kiln_coll_feed(txn, engine_coll(txn, "next"), KILN_FEED_ON)
                     : kiln_container_feed(txn, container_of(txn, "next"), KILN_FEED_ON));
        OK(kiln_txn_commit(txn));
        position_now(db, position);
        txn = engine_begin(db, KILN_WRITE);
        OK(kind == 0 ? kiln_coll_drop(txn, engine_coll(txn, "k"))
                     : kiln_container_drop(txn, container_of(txn, "r")));
        OK(kind == 0 ? kiln_coll_rename(txn, engine_coll(txn, "next"), "k")
                     : kiln_container_rename(txn, container_of(txn, "next"), "r"));
        OK(kiln_txn_commit(txn));
        CHECK_STR(changes_after(db, 0, position), "gap");
        CHECK_EQ(info_of(db).sources, 2);
    }
    engine_check(db);
    OK(kiln_close(db));
}

static void
changed_field_is_reported_and_its_sweep_is_not(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    position_text position;

    position_now(db, position);
    (void)number_add(txn, "r", 7);
    OK(kiln_field_rename(txn, 1, "m"));
    OK(kiln_txn_commit(txn));
    CHECK_STR(changes_after(db, 0, position), "I=>{\"$id\":1,\"m\":7} S=>. ");
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_drop(txn, 1));
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK_STR(changes_after(db, 0, position), "I=>{\"$id\":1} S=>. S=>. ");
    OK(kiln_close(db));
}

static void
another_history_is_a_gap(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON), *copy, *other;
    position_text common, later;

    position_now(db, common);
    OK(kiln_checkpoint(db));
    OK(kiln_copy(db, test_path("copy"), NULL));
    put_commit(db, "a", "1");
    position_now(db, later);
    copy = open_at("copy", 0);
    CHECK(atomic_load(&copy->slabs.used));
    CHECK_STR(changes_after(copy, 0, later), "gap");
    other = open_at("db", KILN_SECONDARY); /* it only lags */
    CHECK_STR(changes_after(other, 0, later), "");
    OK(kiln_close(other));
    other = open_at("other", KILN_CREATE);
    put_commit(copy, "a", "2"); /* its feed has the same length again */
    CHECK_STR(changes_after(copy, 0, later), "gap");
    CHECK_STR(changes_after(copy, 0, common), "Pa=>2. ");
    sources_set(other, KILN_FEED_ON);
    CHECK_STR(changes_after(other, 0, common), "gap");
    OK(kiln_close(other));
    OK(kiln_close(copy));
    OK(kiln_close(db));
}

static void
size_limit_trims_and_a_late_reader_gets_a_gap(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    kiln_feed *feed = reader_open(db, 0, NULL);
    const kiln_change *change;
    position_text start;

    position_now(db, start);
    keep_commit(db, 0, 4000);
    for (int i = 0; i < 300; i++) {
        series_commit(db, "k", i == 100 ? 1000 : 1, 200); /* one commit exceeds the limit */
        for (int n = i == 100 ? 1000 : 1; n > 0; n--)
            OK(kiln_feed_next(feed, 0, &change));
        CHECK(i == 100 || i == 101 || info_of(db).bytes <= 4500);
    }
    CHECK(info_of(db).bytes > 3500 && info_of(db).keep_seconds == 86400);
    CHECK_STR(changes_after(db, 0, start), "gap");
    kiln_feed_close(feed);
    engine_check(db);
    OK(kiln_close(db));
}

static uint64_t fake_ns;

static uint64_t
fake_read(void *context)
{
    (void)context;
    return fake_ns;
}

static void
fake_sleep(void *context, uint64_t ns)
{
    (void)context;
    fake_ns += ns;
}

static void
age_limit_trims_also_without_writers(void)
{
    static const struct ftk_clock_ops clock = {fake_read, fake_read, fake_sleep};
    position_text positions[40];
    struct simdisk *disk;
    bool more = true;

    fake_ns = UINT64_C(1000000000000);
    ftk_clock_use(&clock, NULL);
    disk = simdisk_new(&(struct simdisk_options){0});
    kiln_db *db = engine_open(disk, KILN_CREATE);

    sources_set(db, KILN_FEED_ON);
    keep_commit(db, 100, 0);
    for (int i = 0; i < 40; i++) {
        fake_ns += i < 30 ? 1000000000 : i == 39 ? UINT64_C(88000000000) : 0;
        put_commit(db, "a", "1");
        position_now(db, positions[i]);
    }
    CHECK_EQ(info_of(db).changes, 22); /* those of the seconds 19 to 30, and the last */
    CHECK_STR(changes_after(db, 0, positions[16]), "gap");
    CHECK_HAS(changes_after(db, 0, positions[17]), "Pa=>1. ");
    fake_ns += UINT64_C(100000000000);
    while (more)
        OK(kiln_tasks_step(db, 100, &more));
    CHECK_EQ(info_of(db).bytes, 0);
    put_commit(db, "b", "2");
    CHECK_STR(changes_after(db, 0, positions[39]), "Pb=>2. ");
    engine_end(disk, db);
    ftk_clock_use(NULL, NULL);
}

static void
guests_record_and_read(void)
{
    ownership_pace_set(OWNERSHIP_STEADY);
    kiln_db *owner = open_at("db", KILN_CREATE | KILN_SHARED), *guest = open_at("db", KILN_SHARED);
    position_text position;

    put_commit(guest, "before", "0");
    sources_set(guest, KILN_FEED_ON);
    position_now(owner, position);
    put_commit(owner, "a", "1");
    put_commit(guest, "b", "2"); /* its view lags, so the put would be deferred */
    put_commit(owner, "c", "3");
    CHECK_STR(changes_after(guest, 0, position), "Pa=>1. Pb=>2. Pc=>3. ");
    CHECK_STR(changes_after(owner, 0, position), "Pa=>1. Pb=>2. Pc=>3. ");
    OK(kiln_close(guest));
    OK(kiln_close(owner));
}

static bool
file_has(const char *path, const char *text)
{
    static char bytes[8 << 20];
    FILE *file = fopen(path, "rb");
    const size_t size = fread(bytes, 1, sizeof(bytes), file);

    CHECK(fclose(file) == 0 && size < sizeof(bytes));
    return memmem(bytes, size, text, strlen(text)) != NULL;
}

static void
erasing_empties_the_feed(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_OLD);
    position_text before, after;

    position_now(db, before);
    put_commit(db, "a", "a secret value");
    put_commit(db, "a", "public");
    position_now(db, after);
    OK(kiln_erase(db, NULL, NULL));
    CHECK(!file_has(test_path("db/data.kdb"), "a secret value"));
    put_commit(db, "b", "2");
    CHECK_STR(changes_after(db, 0, before), "gap");
    CHECK_STR(changes_after(db, 0, after), "Pb=>2. ");
    OK(kiln_close(db));
}

static void
finding_count(void *context, const char *text)
{
    *(int *)context += strstr(text, "change feed") != NULL;
}

static void
damaged_feed_is_found_and_a_rescue_makes_it_a_gap(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON);
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    position_text position;
    int findings = 0;
    uint8_t key[8];
    kiln_coll coll;

    keep_commit(db, 77, 0);
    position_now(db, position);
    put_commit(db, "a", "1");
    const uint64_t end = info_of(db).bytes + 24; /* the floor is still the first one */

    put_commit(db, "b", "2");
    OK(kiln_close(db));
    OK(kiln_rescue(test_path("db"), test_path("intact"), NULL, NULL));
    db = open_at("intact", 0);
    CHECK_STR(changes_after(db, 0, position), "Pa=>1. Pb=>2. ");
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    engine_key(end, key);
    OK(coll_open_internal(txn, FEED_COLLECTION, strlen(FEED_COLLECTION), 0, &coll));
    OK(extension_delete(txn, coll, (kiln_slice){key, 8}));
    OK(kiln_txn_commit(txn));
    CHECK_STR(changes_after(db, 0, position), "error");
    options.finding = finding_count;
    options.context = &findings;
    STATUS(kiln_check(db, &options), KILN_CORRUPT);
    CHECK_EQ(findings, 1);
    OK(kiln_close(db));
    OK(kiln_rescue(test_path("intact"), test_path("rescued"), NULL, NULL));
    db = open_at("rescued", 0);
    CHECK_STR(changes_after(db, 0, position), "gap");
    CHECK(info_of(db).sources == 2 && info_of(db).keep_seconds == 77);
    position_now(db, position);
    put_commit(db, "c", "3");
    CHECK_STR(changes_after(db, 0, position), "Pc=>3. ");
    engine_check(db);
    OK(kiln_close(db));
}

static void
full_disk_still_takes_deletes_and_a_lower_limit(void)
{
    struct simdisk *disk;
    uint64_t count = 0, deleted;
    uint8_t key[8];
    kiln_txn *txn;

    disk = simdisk_new(&(struct simdisk_options){.capacity = 24 << 20});
    kiln_db *db = engine_open(disk, KILN_CREATE);

    sources_set(db, KILN_FEED_ON);
    for (kiln_status rc = KILN_OK; rc == KILN_OK; count += rc == KILN_OK ? 50 : 0) {
        txn = engine_begin(db, KILN_WRITE);
        rc = engine_series(txn, engine_coll(txn, "k"), count, count + 50, 500);
        if (rc == KILN_OK)
            rc = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
        REQUIRE(rc == KILN_OK || rc == KILN_NOSPACE);
    }
    CHECK_EQ(info_of(db).changes, count);
    txn = engine_begin(db, KILN_WRITE);
    engine_key(1000, key);
    OK(kiln_delete_range(txn, engine_coll(txn, "k"), NULL, &(kiln_slice){key, 8}, &deleted));
    OK(kiln_txn_commit(txn));
    CHECK_EQ(info_of(db).changes, count + 1000);
    keep_commit(db, 0, 100000);
    OK(kiln_checkpoint(db));
    series_commit(db, "k", 2000, 500);
    engine_end(disk, db);
}

static void
copied_feed_keeps_positions(void)
{
    kiln_db *db = sources_open(0, KILN_FEED_ON), *next = open_at("next", KILN_CREATE);
    position_text position;
    int rounds = 0;

    series_commit(next, "takes a number", 1, 8);
    sources_set(next, KILN_FEED_OFF);
    series_commit(db, "k", 1000, 500);
    for (bool done = false; !done; rounds++) {
        if (rounds == 2) { /* the original trims what the copy has */
            keep_commit(db, 0, 1000);
            position_now(db, position);
            put_commit(db, "a", "1");
        }
        kiln_txn *from = engine_begin(db, KILN_READ), *to = engine_begin(next, KILN_WRITE);

        OK(feed_copy(from, to, 1, &done));
        if (done)
            OK(feed_adopt(from, to));
        OK(kiln_txn_commit(to));
        kiln_txn_abort(from);
        engine_check(next);
    }
    put_commit(next, "b", "2");
    CHECK_STR(changes_after(next, 0, position), "Pa=>1. Pb=>2. ");
    CHECK(info_of(next).keep_bytes == 1000 && info_of(next).sources == 2);
    OK(kiln_close(next));
    OK(kiln_close(db));
}

TEST_MAIN("feed", TEST(changes_come_in_order_with_commit_ends),
          TEST(huge_commit_ends_at_the_last_change_of_the_reader), TEST(bad_arguments_are_refused),
          TEST(savepoints_do_not_grow_the_buffer), TEST(source_that_was_off_or_replaced_is_a_gap),
          TEST(changed_field_is_reported_and_its_sweep_is_not), TEST(another_history_is_a_gap),
          TEST(size_limit_trims_and_a_late_reader_gets_a_gap),
          TEST(age_limit_trims_also_without_writers), TEST(guests_record_and_read),
          TEST(erasing_empties_the_feed), TEST(damaged_feed_is_found_and_a_rescue_makes_it_a_gap),
          TEST(full_disk_still_takes_deletes_and_a_lower_limit), TEST(copied_feed_keeps_positions))
