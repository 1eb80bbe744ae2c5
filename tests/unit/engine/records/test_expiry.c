/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_expiry.c -- expiry: what is due, the clock guard, who deletes. */
#include <math.h>
#include <stdio.h>
#include <time.h>

#include "engine/maintain/timed.h"
#include "engine/open/open.h"
#include "engine/records/codec/expiry_format.h"
#include "engine/records/expiry/expiry_delegate.h"
#include "ftk/boot_clock.h"
#include "ftk/clock.h"
#include "internal/kiln_frontend.h"
#include "kiln_backup.h"
#include "tests/support/record_testing.h"
#include "tests/support/simdisk.h"

#define MINUTE INT64_C(60)
#define HOUR (60 * MINUTE)
#define DAY (24 * HOUR)
#define YEAR (365 * DAY)
#define START INT64_C(1772366400) /* 2026-03-01 12:00:00 UTC */
#define LONG_AGO INT64_C(1000000000)

/* ---- the clocks: the wall and the boot clock stand still until a test moves them ---- */

static _Atomic int64_t wall, uptime, boot;

static uint64_t
monotonic_ns(void *context)
{
    struct timespec now;

    (void)context;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static _Atomic bool racing; /* each reading of the system clock advances it by a second */

static uint64_t
wall_ns(void *context)
{
    (void)context;
    if (racing) {
        uptime++;
        wall++;
    }
    return (uint64_t)wall * 1000000000;
}

static void
sleep_ns(void *context, uint64_t ns)
{
    (void)context;
    nanosleep(&(struct timespec){(time_t)(ns / 1000000000), (long)(ns % 1000000000)}, NULL);
}

static struct ftk_boot_time
boot_time(void)
{
    return (struct ftk_boot_time){(uint64_t)boot, (uint64_t)uptime};
}

static void
pass(int64_t seconds)
{
    uptime += seconds;
    wall += seconds;
}

static void
reboot(int64_t downtime)
{
    boot++;
    uptime = 30;
    wall += downtime;
}

/* ---- a container with expiry ---- */

struct shop {
    kiln_db *db;
    kiln_container container;
    kiln_field at;
    kiln_index index;
};

static kiln_db *
open_with(uint32_t flags)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_NO_DIRECT_IO | flags;
    options.durability = KILN_LAZY;
    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static void
container_define(struct shop *shop, const char *name, kiln_type type, uint32_t part_flags,
                 uint64_t after)
{
    kiln_txn *txn = records_begin(shop->db, KILN_WRITE);
    kiln_index_part part = {.flags = part_flags};
    kiln_index_options options = {sizeof(options), name, 0, &part, 1, 0};

    OK(kiln_container_define(txn, name, &shop->container));
    OK(kiln_field_define(txn, name, type, &shop->at));
    part.field = shop->at;
    options.container = shop->container;
    OK(kiln_index_define(txn, &options, &shop->index));
    OK(kiln_container_expire(txn, shop->container, shop->at, after));
    OK(kiln_txn_commit(txn));
}

static struct shop
shop_open(uint32_t flags, kiln_type type, uint64_t after)
{
    static const struct ftk_clock_ops ops = {monotonic_ns, wall_ns, sleep_ns};
    struct shop shop;

    wall = START;
    uptime = 1000;
    boot = 1;
    ftk_clock_use(&ops, NULL);
    ftk_boot_clock_use(boot_time);
    shop.db = open_with(KILN_CREATE | flags);
    container_define(&shop, "sessions", type, 0, after);
    return shop;
}

/* Add records with these items each.  Returns the last id. */
static uint64_t
add_many(const struct shop *shop, int copies, const kiln_item *items, size_t count)
{
    kiln_txn *txn = records_begin(shop->db, KILN_WRITE);
    kiln_record *record;
    uint64_t id = 0;

    OK(kiln_record_new(&record));
    for (const kiln_item *item = items; item < items + count; item++) {
        kiln_item value = *item;

        value.field = shop->at;
        OK(kiln_record_append(record, &value, 1));
    }
    for (int i = 0; i < copies; i++) {
        id = 0;
        OK(kiln_record_add(txn, shop->container, record, &id));
    }
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    return id;
}

static uint64_t
add(const struct shop *shop, kiln_item item)
{
    return add_many(shop, 1, &item, 1);
}

static kiln_item
instant(int64_t seconds)
{
    return (kiln_item){.type = KILN_DATETIME, .integer = seconds * 1000000};
}

static uint64_t
count(const struct shop *shop)
{
    kiln_txn *txn = records_begin(shop->db, KILN_READ);
    uint64_t records;

    OK(kiln_container_count(txn, shop->container, &records));
    kiln_txn_abort(txn);
    return records;
}

/* Do all that is due, and count the rest. */
static uint64_t
left(const struct shop *shop)
{
    bool more = true;

    for (int i = 0; more; i++) {
        REQUIRE(i < 100000);
        OK(kiln_tasks_step(shop->db, 0, &more));
    }
    return count(shop);
}

static void
await_count(const struct shop *shop, uint64_t wanted)
{
    for (int i = 0; i < 3000 && count(shop) != wanted; i++)
        ftk_clock_sleep_ns(10000000);
    CHECK_EQ(count(shop), wanted);
}

static kiln_expiry_info
info_of(const struct shop *shop)
{
    kiln_txn *txn = records_begin(shop->db, KILN_READ);
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;

    OK(kiln_container_expiry(txn, shop->container, &info));
    kiln_txn_abort(txn);
    return info;
}

/* ---- what is due ---- */

static void
records_go_at_their_time(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, MINUTE);

    for (uint32_t flags = 0; flags <= KILN_DESCENDING; flags++) {
        add(&shop, instant(wall - MINUTE));
        add(&shop, instant(wall - MINUTE + 1));
        add_many(&shop, 3000, (kiln_item[]){instant(wall + YEAR), instant(wall), instant(wall - 1)},
                 3);
        add_many(&shop, 1, NULL, 0);
        CHECK_EQ(left(&shop), 3002);
        pass(1);
        CHECK_EQ(left(&shop), 3001);
        pass(MINUTE);
        CHECK_EQ(left(&shop), 1);
        container_define(&shop, flags == 0 ? "down" : "last", KILN_DATETIME, KILN_DESCENDING,
                         MINUTE);
    }
    records_close(shop.db);
}

static kiln_item
real(double value)
{
    return (kiln_item){.type = KILN_DOUBLE, .real = value};
}

static void
every_form_of_a_time_counts(void)
{
    const kiln_item due_in_a_minute[] = {instant(START + 60),
                                         {.type = KILN_INT, .integer = START + 60},
                                         real((double)START + 59.5),
                                         real(2461101.0 + 59.5 / DAY),
                                         text_item("2026-03-01 12:01:00"),
                                         text_item("2026-03-01T12:01Z"),
                                         text_item("2026-03-01 12:00:59.1234567"),
                                         text_item("2026-03-01T12:00:59.999999999Z"),
                                         text_item("2026-03-02T02:01:00+14:00"),
                                         text_item("2026-03-01 00:01:00-12:00")};
    const kiln_item never[] = {text_item(""),
                               text_item("1"),
                               text_item("2020-13-45"),
                               text_item("01/02/2020"),
                               {.type = KILN_BOOL, .integer = 0},
                               {.type = KILN_INT, .integer = INT64_MAX},
                               real(2461102.0)};
    const kiln_type types[] = {KILN_INT, KILN_DOUBLE, KILN_TEXT};
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_ANY, 0);

    for (size_t round = 0; round <= 3; round++) {
        uint64_t due = 0, stay = 0;

        for (size_t i = 0; i < sizeof(due_in_a_minute) / sizeof(kiln_item); i++)
            if (round == 0 || due_in_a_minute[i].type == types[round - 1])
                due += add(&shop, due_in_a_minute[i]) != 0;
        for (size_t i = 0; i < sizeof(never) / sizeof(kiln_item); i++)
            if (round == 0 || never[i].type == types[round - 1])
                stay += add(&shop, never[i]) != 0;
        wall = START + 59;
        CHECK_EQ(left(&shop), due + stay);
        wall = START + 60;
        CHECK_EQ(left(&shop), stay);
        if (round < 3)
            container_define(&shop, (const char *[]){"a", "b", "c"}[round], types[round], 0, 0);
    }
    records_close(shop.db);
}

static kiln_item
integer(int64_t value)
{
    return (kiln_item){.type = KILN_INT, .integer = value};
}

/* Add the items that a field of this type can hold, and return their number. */
static uint64_t
add_fitting(const struct shop *shop, kiln_type type, const kiln_item *items, size_t count)
{
    uint64_t added = 0;

    for (size_t i = 0; i < count; i++)
        if (type == KILN_ANY || items[i].type == type)
            added += add(shop, items[i]) != 0;
    return added;
}

static void
an_implausible_time_never_expires(void)
{
    const kiln_item kept[] = {integer(0),
                              integer(-1),
                              integer(INT64_MIN),
                              integer(2099),
                              integer(2027001),
                              integer(20991231),
                              integer(99999999),
                              real(0),
                              real(-1),
                              real(-HUGE_VAL),
                              real(2027001),
                              real(20991231),
                              text_item("0001-01-01T00:00:00Z"),
                              text_item("1900-01-01 00:00:00"),
                              text_item("1969-12-31 19:00:00"),
                              text_item("1970-01-01T00:00:00Z"),
                              text_item("1970-02-28 23:59:59"),
                              text_item("16000000000"),
                              text_item("1600000000 s"),
                              instant(59 * DAY - 1),
                              instant(0),
                              instant(-1),
                              instant(-62135596800)};
    const kiln_item due[] = {
        integer(1600000000000),  text_item("1600000000.5"), text_item("1600000000000"),
        integer(100000000),      real(100000000),           real(2441745),
        text_item("1901-01-01"), text_item("1969-12-30"),   text_item("1970-03-01"),
        instant(-2 * DAY),       instant(59 * DAY)};
    const kiln_type types[] = {KILN_ANY, KILN_INT, KILN_DOUBLE, KILN_TEXT, KILN_DATETIME};
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_ANY, 0);

    for (size_t round = 0; round < sizeof(types) / sizeof(*types); round++) {
        const char name[] = {(char)('a' + round), 0};
        uint64_t kept_count, due_count, counted[2];
        kiln_txn *txn;

        container_define(&shop, name, types[round], 0, DAY);
        kept_count = add_fitting(&shop, types[round], kept, sizeof(kept) / sizeof(*kept));
        due_count = add_fitting(&shop, types[round], due, sizeof(due) / sizeof(*due));
        txn = records_begin(shop.db, KILN_READ);
        OK(kiln_expiry_count(txn, shop.container, shop.at, DAY, &counted[0], &counted[1]));
        kiln_txn_abort(txn);
        CHECK_EQ(counted[0], due_count);
        CHECK_EQ(counted[1], kept_count);
        CHECK_EQ(left(&shop), kept_count);
    }
    records_close(shop.db);
}

static void
later_texts_do_not_hide_due_ones(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_TEXT, 0);

    add_many(&shop, 2000, (kiln_item[]){text_item("2020-13-45")}, 1);
    add_many(&shop, 2000, (kiln_item[]){text_item("2026-03-01 23:00:00")}, 1);
    add(&shop, text_item("2026-03-01T01:00:00"));
    add(&shop, text_item("2026-02-28"));
    CHECK_EQ(left(&shop), 4000);
    records_close(shop.db);
}

/* Times fall as ids rise, so the first deletes tell the two orders apart. */
static void
a_backlog_goes_in_the_order_of_ids(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);
    kiln_txn *txn;
    kiln_record *record;
    bool more;

    for (int age = 1; age <= 3; age++)
        add_many(&shop, 2000, (kiln_item[]){instant(START - age)}, 1);
    for (int i = 0; i < 3; i++)
        OK(kiln_tasks_step(shop.db, 100, &more));
    const uint64_t deleted = 6000 - count(&shop);

    REQUIRE(deleted >= 100 && deleted <= 300);
    OK(kiln_record_new(&record));
    txn = records_begin(shop.db, KILN_WRITE);
    CHECK_EQ(kiln_record_get(txn, shop.container, deleted, record), KILN_NOTFOUND);
    OK(kiln_record_get(txn, shop.container, deleted + 1, record));

    /* The run has listed these records already. */
    for (uint64_t id = deleted + 1; id <= 1500; id++)
        OK(kiln_record_delete(txn, shop.container, id));
    kiln_record_clear(record);
    OK(kiln_record_datetime(record, shop.at, instant(START + DAY).integer));
    OK(kiln_record_update(txn, shop.container, 1600, record));
    OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    CHECK_EQ(left(&shop), 1);
    records_close(shop.db);
}

static void
containers_take_turns(void)
{
    struct shop big = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0), small = big;
    bool more;

    container_define(&small, "small", KILN_DATETIME, 0, 0);
    add_many(&big, 1000, (kiln_item[]){instant(LONG_AGO)}, 1);
    add(&small, instant(LONG_AGO));
    for (int i = 0; i < 8; i++)
        OK(kiln_tasks_step(big.db, 10, &more));
    CHECK_EQ(count(&small), 0);
    CHECK(count(&big) >= 920 && count(&big) < 1000);
    records_close(big.db);
}

static void
a_delete_conflicts_with_an_earlier_reader(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);

    add(&shop, instant(wall + HOUR));
    for (int round = 0; round < 2; round++) { /* the first only stores the clock */
        kiln_txn *txn = records_begin(shop.db, KILN_READ);
        const uint64_t reader = kiln_txn_id(txn);

        kiln_txn_abort(txn);
        pass(HOUR / 2);
        CHECK_EQ(left(&shop), 1 - round);
        txn = records_begin(shop.db, KILN_WRITE);
        STATUS(kiln_txn_continues(txn, reader), round == 0 ? KILN_OK : KILN_CONFLICT);
        STATUS(kiln_txn_follows_expiry(txn, reader), KILN_OK);
        kiln_txn_abort(txn);
    }
    records_close(shop.db);
}

/* ---- the setting ---- */

static void
the_setting_needs_its_index(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, DAY);
    kiln_txn *txn = records_begin(shop.db, KILN_WRITE);
    kiln_field flag, other;

    OK(kiln_field_define(txn, "flag", KILN_BOOL, &flag));
    OK(kiln_field_define(txn, "other", KILN_INT, &other));
    index_on(txn, "second", shop.container, (kiln_field[]){flag, other}, 2, 0);
    index_on(txn, "over_all", 0, &other, 1, 0);
    STATUS(kiln_container_expire(txn, shop.container, flag, 0), KILN_INVALID);
    STATUS(kiln_container_expire(txn, shop.container, other, 0), KILN_STATE);
    STATUS(kiln_container_expire(txn, shop.container, 99, 0), KILN_NOTFOUND);
    STATUS(kiln_container_expire(txn, 99, shop.at, 0), KILN_NOTFOUND);
    STATUS(kiln_container_expire(txn, shop.container, shop.at, UINT64_MAX), KILN_INVALID);
    STATUS(kiln_index_drop(txn, shop.index), KILN_STATE);
    STATUS(kiln_field_drop(txn, shop.at), KILN_STATE);
    STATUS(kiln_index_restrict(txn, shop.index, &(kiln_index_test){other, .op = KILN_OP_EXISTS}, 1),
           KILN_STATE);

    const kiln_index next =
        index_on(txn, "next", shop.container, (kiln_field[]){shop.at, other}, 2, 0);

    OK(kiln_index_drop(txn, shop.index));
    OK(kiln_savepoint(txn));
    OK(kiln_container_expire(txn, shop.container, 0, 0));
    OK(kiln_index_drop(txn, next));
    OK(kiln_savepoint_rollback(txn));
    OK(kiln_txn_commit(txn));
    CHECK_EQ(info_of(&shop).index, next);
    CHECK_EQ(info_of(&shop).after_seconds, DAY);
    add(&shop, instant(LONG_AGO));
    CHECK_EQ(left(&shop), 0);

    txn = records_begin(shop.db, KILN_WRITE);
    OK(kiln_container_drop(txn, shop.container));
    OK(kiln_txn_commit(txn));
    shop.container = 0;
    CHECK_EQ(info_of(&shop).containers, 0);
    records_close(shop.db);
}

static void
delegated_expiry_only_lists(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);
    kiln_txn *txn = records_begin(shop.db, KILN_WRITE);
    uint64_t ids[8];
    size_t listed;
    bool due;

    OK(expiry_delegate(txn, shop.container, shop.at, 0));
    OK(kiln_txn_commit(txn));
    add_many(&shop, 2, (kiln_item[]){instant(LONG_AGO + 1), instant(LONG_AGO)}, 2);
    add(&shop, instant(wall + 1));
    CHECK_EQ(left(&shop), 3);
    txn = records_begin(shop.db, KILN_READ);
    OK(expiry_due_list(txn, shop.container, ids, 8, &listed));
    CHECK(listed == 2 && ids[0] == 1 && ids[1] == 2);
    for (uint64_t id = 1; id <= 4; id++) {
        OK(expiry_is_due(txn, shop.container, id, &due));
        CHECK_EQ(due, id <= 2);
    }
    kiln_txn_abort(txn);
    records_close(shop.db);
}

static void
a_bad_row_is_reported(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    kiln_rescue_result result = KILN_RESCUE_RESULT_INIT;
    uint8_t row[sizeof(struct expiry_clock_row)];
    kiln_coll coll;
    bool more;

    add(&shop, instant(LONG_AGO));
    memset(row, 0xff, sizeof(row));
    row[0] = EXPIRY_ROW_FORM;
    for (uint8_t number = 0; number < 2; number++) {
        kiln_txn *txn = records_begin(shop.db, KILN_WRITE);

        OK(kiln_expiry_accept_clock(txn));
        OK(coll_open_internal(txn, EXPIRY_COLLECTION, strlen(EXPIRY_COLLECTION), 0, &coll));
        OK(extension_put(txn, coll, (kiln_slice){(uint8_t[]){0, 0, 0, number}, 4},
                         (kiln_slice){row, number == 0 ? sizeof(row) : 14}, 0));
        OK(kiln_txn_commit(txn));
        STATUS(kiln_check(shop.db, &options), KILN_CORRUPT);
        STATUS(kiln_tasks_step(shop.db, 0, &more), KILN_CORRUPT);
        CHECK_EQ(count(&shop), 1);
    }
    OK(kiln_close(shop.db));
    OK(kiln_rescue(test_path("db"), test_path("rescued"), NULL, &result));
    CHECK_EQ(result.losses, 1);
    OK(kiln_open(test_path("rescued"), NULL, &shop.db));
    CHECK_EQ(info_of(&shop).containers, 0);
    records_close(shop.db);
    shop.db = open_with(KILN_MANUAL_TASKS);

    kiln_txn *txn = records_begin(shop.db, KILN_WRITE);

    OK(kiln_container_expire(txn, shop.container, 0, 0));
    OK(kiln_txn_commit(txn));
    records_close(shop.db);
}

static void
a_full_disk_is_emptied(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);
    struct simdisk *disk = simdisk_new(NULL);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_status status = KILN_OK;
    kiln_record *record;

    OK(kiln_close(shop.db));
    options.flags = KILN_CREATE;
    options.rfl_segment_bytes = 2 << 20;
    OK(db_open("/db", &options, &environment, &shop.db));
    container_define(&shop, "sessions", KILN_DATETIME, 0, 0);
    simdisk_capacity(disk, 20 << 20); /* enough for the log to have a spare segment */
    OK(kiln_record_new(&record));
    for (uint64_t n = 0; status == KILN_OK;) {
        static const char zeros[800];
        kiln_txn *txn = records_begin(shop.db, KILN_WRITE);
        kiln_field padding;

        OK(kiln_field_define(txn, "padding", KILN_BYTES, &padding));
        for (int i = 0; i < 100 && status == KILN_OK; i++) {
            kiln_record_clear(record);
            OK(kiln_record_bytes(record, padding, zeros, sizeof(zeros)));
            OK(kiln_record_datetime(record, shop.at,
                                    instant(wall + 1).integer + (int64_t)(n++ * 7919 % 1000003)));
            status = kiln_record_add(txn, shop.container, record, &(uint64_t){0});
        }
        if (status == KILN_OK)
            status = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
    }
    kiln_record_free(record);
    STATUS(status, KILN_NOSPACE);
    pass(HOUR);
    CHECK_EQ(left(&shop), 0);
    add(&shop, instant(wall + 1));
    records_close(shop.db);
    simdisk_free(disk);
}

/* ---- the clock guard ---- */

/* One record is due in each hour of ten days. */
static struct shop
hourly_open(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);

    for (int64_t hour = 1; hour <= 240; hour++)
        add(&shop, instant(START + hour * HOUR));
    return shop;
}

static void
a_jump_is_held_and_then_followed_slowly(void)
{
    struct shop shop = hourly_open();

    wall += 10 * YEAR;
    CHECK_EQ(left(&shop), 240);
    CHECK_EQ(info_of(&shop).lag_seconds, 10 * YEAR);
    pass(15 * MINUTE);
    CHECK_EQ(left(&shop), 240);
    pass(10 * MINUTE);
    CHECK_EQ(left(&shop), 230);
    wall += YEAR; /* another jump starts another hold */
    CHECK_EQ(left(&shop), 230);
    pass(15 * MINUTE);
    CHECK_EQ(left(&shop), 230);

    kiln_txn *txn = records_begin(shop.db, KILN_WRITE);

    OK(kiln_expiry_accept_clock(txn));
    OK(kiln_txn_commit(txn));
    CHECK_EQ(info_of(&shop).lag_seconds, 0);
    CHECK_EQ(left(&shop), 0);
    records_close(shop.db);
}

static bool
has_collection(const struct shop *shop)
{
    kiln_txn *txn = records_begin(shop->db, KILN_READ);
    const kiln_status status =
        coll_open_internal(txn, EXPIRY_COLLECTION, strlen(EXPIRY_COLLECTION), 0, &(kiln_coll){0});

    kiln_txn_abort(txn);
    return status == KILN_OK;
}

static void
expire_by(const struct shop *shop, kiln_field field)
{
    kiln_txn *txn = records_begin(shop->db, KILN_WRITE);

    OK(kiln_container_expire(txn, shop->container, field, 0));
    OK(kiln_txn_commit(txn));
}

/* A migration does that, and so does SQL when it renames or drops a column. */
static void
the_lag_survives_turning_expiry_off_and_on(void)
{
    struct shop shop = hourly_open();

    wall += DAY;
    expire_by(&shop, 0);
    pass(10 * MINUTE);
    CHECK_EQ(left(&shop), 240);
    expire_by(&shop, shop.at);
    CHECK_EQ(left(&shop), 240);
    CHECK_EQ(info_of(&shop).lag_seconds, DAY);
    expire_by(&shop, 0);
    pass(HOUR); /* the lag ends, and then nothing of expiry remains */
    CHECK_EQ(left(&shop), 240);
    CHECK(!has_collection(&shop));
    expire_by(&shop, shop.at);
    expire_by(&shop, 0);
    CHECK(!has_collection(&shop));
    records_close(shop.db);
}

/* Leadership alternates between a node whose clock is right and one that is five days ahead. */
static void
a_node_that_is_ahead_is_never_believed(void)
{
    struct shop shop = hourly_open();

    reboot(5 * DAY);
    CHECK_EQ(left(&shop), 240);
    pass(20 * MINUTE); /* it catches up by five hours */
    CHECK_EQ(left(&shop), 235);
    for (int round = 0; round < 2; round++) {
        reboot(-5 * DAY);
        CHECK_EQ(left(&shop), 235);
        reboot(5 * DAY);
        CHECK_EQ(left(&shop), 235);
    }
    records_close(shop.db);
}

static void
a_clock_that_returns_ends_the_hold(void)
{
    struct shop shop = hourly_open();
    const int64_t jumps[] = {YEAR, -START + DAY};

    for (int i = 0; i < 2; i++) {
        wall += jumps[i];
        CHECK_EQ(left(&shop), 240 - i);
        pass(10 * MINUTE);
        CHECK_EQ(left(&shop), 240 - i);
        wall -= jumps[i];
        pass(50 * MINUTE);
        CHECK_EQ(left(&shop), 239 - i);
        CHECK_EQ(info_of(&shop).lag_seconds, 0);
    }
    wall -= DAY; /* nothing goes before the system clock says so */
    pass(10 * MINUTE);
    add(&shop, instant(wall + 1));
    CHECK_EQ(left(&shop), 239);
    records_close(shop.db);
}

static void
the_guard_spans_opens_and_boots(void)
{
    struct shop shop = hourly_open();

    OK(kiln_close(shop.db));
    pass(DAY); /* the boot clock confirms it */
    shop.db = open_with(KILN_MANUAL_TASKS);
    CHECK_EQ(left(&shop), 216);
    pass(55 * MINUTE);
    CHECK_EQ(left(&shop), 216);
    reboot(5 * MINUTE); /* or a change of leader */
    CHECK_EQ(left(&shop), 215);
    reboot(12 * HOUR);
    CHECK_EQ(left(&shop), 215);
    pass(27 * MINUTE);
    CHECK_EQ(left(&shop), 203);
    CHECK_EQ(info_of(&shop).lag_seconds, 0);
    for (int i = 0; i < 2; i++) {
        reboot(10 * YEAR);
        uptime = 20 * YEAR;
        CHECK_EQ(left(&shop), 203);
    }
    records_close(shop.db);
}

static void
one_open_in_each_boot_keeps_up(void)
{
    struct shop shop = hourly_open();

    for (uint64_t day = 1; day <= 9; day++) {
        reboot(DAY);

        const uint64_t records = left(&shop);

        CHECK(records >= 240 - 24 * day && records <= 240 - 24 * (day - 1));
    }
    records_close(shop.db);
}

/* ---- who deletes ---- */

static void
the_thread_deletes_on_time(void)
{
    struct shop shop = shop_open(0, KILN_DATETIME, 0);

    for (int round = 0; round < 2; round++) {
        add_many(&shop, 3000, (kiln_item[]){instant(wall + 5)}, 1);
        if (round == 1) {
            OK(kiln_close(shop.db));
            shop.db = open_with(0);
        }
        CHECK_EQ(count(&shop), 3000);
        pass(5);
        await_count(&shop, 0);
    }
    records_close(shop.db);
}

static uint64_t
last_txn_id(const struct shop *shop)
{
    kiln_txn *txn = records_begin(shop->db, KILN_READ);
    const uint64_t id = kiln_txn_id(txn);

    kiln_txn_abort(txn);
    return id;
}

static void
a_steady_flow_causes_few_commits(void)
{
    struct shop shop = shop_open(0, KILN_DATETIME, 0);

    for (int i = 1; i <= 2000; i++)
        add(&shop, instant(wall + i));

    const uint64_t begun_ns = monotonic_ns(NULL), before = last_txn_id(&shop);

    racing = true;
    while (count(&shop) == 2000)
        ftk_clock_sleep_ns(100000000);
    ftk_clock_sleep_ns(300000000);

    const uint64_t commits = last_txn_id(&shop) - before;

    /* One commit in a period is normal; the rest allows for a slow machine. */
    CHECK(commits <= 4 * ((monotonic_ns(NULL) - begun_ns) / 1000000000 + 2));
    racing = false;
    records_close(shop.db);
}

/* Such a commit releases the writer lock, and is published only after its sync. */
static void
a_durable_commit_starts_the_timer(void)
{
    struct shop shop = shop_open(0, KILN_DATETIME, 0);
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;

    options.kind = KILN_WRITE;
    options.durability = KILN_FULL;
    for (int round = 0; round < 3; round++) {
        kiln_txn *txn = records_begin(shop.db, KILN_WRITE);

        OK(kiln_container_expire(txn, shop.container, 0, 0));
        OK(kiln_txn_commit(txn));
        add(&shop, instant(LONG_AGO));
        OK(kiln_close(shop.db));
        shop.db = open_with(0);
        OK(kiln_txn_begin_with(shop.db, &options, &txn));
        OK(kiln_container_expire(txn, shop.container, shop.at, 0));
        ftk_clock_sleep_ns(20000000); /* the thread queues for the lock */
        OK(kiln_txn_commit(txn));
        await_count(&shop, 0);
    }
    records_close(shop.db);
}

static void
a_short_open_deletes(void)
{
    struct shop shop = shop_open(0, KILN_DATETIME, 0);

    for (int shared = 0; shared < 2; shared++) {
        add_many(&shop, 100, (kiln_item[]){instant(wall + 5)}, 1);
        OK(kiln_close(shop.db));
        pass(5);
        OK(kiln_close(open_with(shared ? KILN_SHARED : 0)));
        shop.db = open_with(KILN_MANUAL_TASKS);
        CHECK_EQ(count(&shop), 0);
    }
    records_close(shop.db);
}

static void
a_restore_deletes_nothing(void)
{
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_options reading = KILN_OPTIONS_INIT;

    add_many(&shop, 100, (kiln_item[]){instant(wall + 5)}, 1);
    backup.path = test_path("backup");
    OK(kiln_backup(shop.db, &backup, NULL));
    records_close(shop.db);
    pass(5);
    restore.paths = &backup.path;
    restore.count = 1;
    OK(kiln_restore(test_path("restored"), &restore, NULL));
    reading.flags = KILN_OPEN_READONLY;
    OK(kiln_open(test_path("restored"), &reading, &shop.db));
    CHECK_EQ(count(&shop), 100);
    records_close(shop.db);
}

/* The build of an index has filled the disk.  Its retries must not set the pace of expiry. */
static void
a_blocked_task_does_not_block_expiry(void)
{
    static const char zeros[900];
    struct shop shop = shop_open(KILN_MANUAL_TASKS, KILN_DATETIME, 0);
    struct simdisk *disk = simdisk_new(NULL);
    const struct db_environment environment = {.disk = simdisk_disk(disk)};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_index_part part = {0};
    kiln_index_options index = {sizeof(index), "large", 0, &part, 1, KILN_BACKGROUND};
    kiln_record *record;

    OK(kiln_close(shop.db));
    options.flags = KILN_CREATE;
    options.rfl_segment_bytes = 2 << 20;
    OK(db_open("/db", &options, &environment, &shop.db));
    container_define(&shop, "sessions", KILN_DATETIME, 0, 0);
    add_many(&shop, 20000, (kiln_item[]){instant(wall + 1)}, 1);

    kiln_txn *txn = records_begin(shop.db, KILN_WRITE);

    OK(kiln_container_define(txn, "large", &index.container));
    OK(kiln_field_define(txn, "padding", KILN_BYTES, &part.field));
    OK(kiln_record_new(&record));
    OK(kiln_record_bytes(record, part.field, zeros, sizeof(zeros)));
    for (int i = 0; i < 20000; i++)
        OK(kiln_record_add(txn, index.container, record, &(uint64_t){0}));
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    OK(kiln_close(shop.db));
    OK(db_open("/db", &options, &environment, &shop.db));
    simdisk_capacity(disk, simdisk_used(disk) + (8 << 20));
    txn = records_begin(shop.db, KILN_WRITE);
    OK(kiln_index_define(txn, &index, &(kiln_index){0}));
    OK(kiln_txn_commit(txn));
    STATUS(kiln_tasks_wait(shop.db, UINT32_MAX), KILN_NOSPACE);
    pass(1);
    await_count(&shop, 0);
    simdisk_capacity(disk, 0);
    OK(kiln_close(shop.db));
    simdisk_free(disk);
}

/* The process was stopped for an hour in the middle of a look. */
static void
a_slow_look_does_not_stall_the_timer(void)
{
    const uint64_t second_ns = 1000000000, begun_ns = ftk_clock_ns() - HOUR * second_ns;
    const uint64_t next_ns = timed_next_ns(begun_ns);

    CHECK(next_ns <= ftk_clock_ns() + MINUTE * second_ns);
}

static void
a_guest_deletes_without_an_owner(void)
{
    struct shop shop = shop_open(KILN_SHARED, KILN_DATETIME, 0), other = shop;

    for (int64_t i = 1; i <= 3; i++)
        add(&shop, instant(wall + i));
    ftk_clock_sleep_ns(1000000000); /* the owner becomes dormant */
    pass(1);
    await_count(&shop, 2);
    other.db = open_with(KILN_SHARED);
    CHECK_EQ(count(&other), 2);
    OK(kiln_close(shop.db));
    pass(1);
    await_count(&other, 1);
    OK(kiln_close(other.db));
    other.db = open_with(KILN_SHARED); /* no ring exists */
    pass(1);
    ftk_clock_sleep_ns(1000000000);
    await_count(&other, 0);
    records_close(other.db);
}

/* The duty lists the record, and then waits for a writer that extends its life. */
static void
a_renewed_record_stays(void)
{
    struct shop shop = shop_open(0, KILN_DATETIME, 0);
    const uint64_t id = add(&shop, instant(wall + 1));
    kiln_record *record;

    add(&shop, instant(wall + 1));
    OK(kiln_tasks_wait(shop.db, UINT32_MAX));
    ftk_clock_sleep_ns(200000000);

    kiln_txn *txn = records_begin(shop.db, KILN_WRITE);

    pass(1);
    ftk_clock_sleep_ns(1500000000);
    OK(kiln_record_new(&record));
    OK(kiln_record_datetime(record, shop.at, instant(wall + DAY).integer));
    OK(kiln_record_update(txn, shop.container, id, record));
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    await_count(&shop, 1);
    records_close(shop.db);
}

TEST_MAIN("expiry", TEST(records_go_at_their_time), TEST(every_form_of_a_time_counts),
          TEST(an_implausible_time_never_expires), TEST(later_texts_do_not_hide_due_ones),
          TEST(containers_take_turns), TEST(a_delete_conflicts_with_an_earlier_reader),
          TEST(the_setting_needs_its_index), TEST(delegated_expiry_only_lists),
          TEST(a_bad_row_is_reported), TEST(a_full_disk_is_emptied),
          TEST(a_jump_is_held_and_then_followed_slowly),
          TEST(the_lag_survives_turning_expiry_off_and_on),
          TEST(a_node_that_is_ahead_is_never_believed), TEST(a_restore_deletes_nothing),
          TEST(a_blocked_task_does_not_block_expiry), TEST(a_slow_look_does_not_stall_the_timer),
          TEST(a_clock_that_returns_ends_the_hold), TEST(the_guard_spans_opens_and_boots),
          TEST(one_open_in_each_boot_keeps_up), TEST(the_thread_deletes_on_time),
          TEST(a_durable_commit_starts_the_timer), TEST(a_short_open_deletes),
          TEST(a_guest_deletes_without_an_owner), TEST(a_renewed_record_stays),
          TEST(a_backlog_goes_in_the_order_of_ids), TEST(a_steady_flow_causes_few_commits))
