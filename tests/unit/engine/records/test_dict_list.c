/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_dict_list.c -- the dictionary is listed and described. */
#include <stdio.h>

#include "tests/support/record_testing.h"

struct seen {
    kiln_txn *txn;
    uint32_t numbers[128], count, stop_at;
    kiln_container drop;
};

static int
container_seen(void *context, const kiln_container_info *info)
{
    struct seen *seen = context;
    kiln_container found;

    OK(kiln_container_find(seen->txn, info->name, &found));
    CHECK_EQ(found, info->container);
    if (seen->drop != 0) {
        OK(kiln_container_drop(seen->txn, seen->drop));
        OK(kiln_container_define(seen->txn, "late", &found));
        seen->drop = 0;
    }
    seen->numbers[seen->count++] = info->container;
    return seen->count == seen->stop_at;
}

static int
field_seen(void *context, const kiln_field_info *info)
{
    struct seen *seen = context;

    CHECK_EQ(info->type, strcmp(info->name, "age") == 0 ? KILN_INT : KILN_TEXT);
    seen->numbers[seen->count++] = info->field;
    return 0;
}

static int
index_seen(void *context, const kiln_index_info *info)
{
    struct seen *seen = context;

    seen->numbers[seen->count++] = info->index;
    return 0;
}

static void
containers_come_in_order_and_may_be_dropped_meanwhile(void)
{
    kiln_db *db = records_open();
    struct seen seen = {.txn = records_begin(db, KILN_WRITE), .drop = 50};
    kiln_container container;
    char name[16];

    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof(name), "c%d", i);
        OK(kiln_container_define(seen.txn, name, &container));
    }
    OK(kiln_container_each(seen.txn, container_seen, &seen));
    REQUIRE_EQ(seen.count, 99);
    for (uint32_t i = 0; i < 99; i++)
        CHECK_EQ(seen.numbers[i], i < 49 ? i + 1 : i + 2);
    seen.count = 0;
    seen.stop_at = 3;
    STATUS(kiln_container_each(seen.txn, container_seen, &seen), KILN_CANCELED);
    CHECK_EQ(kiln_txn_error(seen.txn)->status, KILN_CANCELED);
    CHECK_EQ(seen.count, 3);
    STATUS(kiln_container_each(seen.txn, NULL, NULL), KILN_INVALID);
    STATUS(kiln_container_name(seen.txn, 1, name, 2), KILN_TRUNCATED);
    STATUS(kiln_container_name(seen.txn, 50, name, sizeof(name)), KILN_NOTFOUND);
    OK(kiln_container_name(seen.txn, 1, name, 3));
    CHECK_STR(name, "c0");
    OK(kiln_txn_commit(seen.txn));
    records_close(db);
}

static void
description_of_an_index_defines_it_again(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    kiln_field path[2];
    kiln_index_part parts[2] = {{.field = people.age, .flags = KILN_REQUIRED},
                                {people.last, path, 2, KILN_DESCENDING, {0}}};
    kiln_index_options options = {sizeof(options), "deep", 0, parts, 2, KILN_UNIQUE};
    kiln_index_info info = {0};
    kiln_index index, again;

    OK(kiln_field_define(txn, "outer", KILN_GROUP, &path[0]));
    OK(kiln_field_define(txn, "inner", KILN_GROUP, &path[1]));
    OK(kiln_index_define(txn, &options, &index));
    STATUS(kiln_index_describe(txn, index, &info), KILN_INVALID);
    info.size = sizeof(info);
    STATUS(kiln_index_describe(txn, index + 1, &info), KILN_NOTFOUND);
    OK(kiln_index_describe(txn, index, &info));
    options = (kiln_index_options){sizeof(options), info.name,       info.container,
                                   info.parts,      info.part_count, info.flags};
    OK(kiln_index_define(txn, &options, &again));
    CHECK_EQ(again, index);
    OK(kiln_index_name(txn, people.index, info.name, sizeof(info.name)));
    CHECK_STR(info.name, "by_name");
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static ftk_status
list_with_faults(void *context)
{
    struct seen seen = {0};
    ftk_status rc = kiln_txn_begin(context, KILN_READ, &seen.txn);

    if (rc == FTK_OK)
        rc = kiln_field_each(seen.txn, field_seen, &seen);
    if (rc == FTK_OK)
        rc = kiln_index_each(seen.txn, index_seen, &seen);
    CHECK(rc == FTK_NOMEM || (rc == FTK_OK && seen.count == 4));
    kiln_txn_abort(seen.txn);
    return rc;
}

static void
refused_memory_is_an_error_of_the_listing(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);

    people_define(txn);
    OK(kiln_txn_commit(txn));
    test_each_fault(FTK_FAULT_ALLOC, list_with_faults, db);
    records_close(db);
}

static uint64_t
id_last(kiln_txn *txn, const struct people *people)
{
    uint64_t id;

    OK(kiln_container_id_last(txn, people->container, &id));
    return id;
}

static void
reserved_ids_are_not_given_out(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    uint64_t count;

    CHECK_EQ(id_last(txn, &people), 0);
    person_add(txn, &people, "a", "b", 1);
    CHECK_EQ(id_last(txn, &people), 1);
    OK(kiln_container_id_reserve(txn, people.container, 40));
    OK(kiln_container_id_reserve(txn, people.container, 30));
    CHECK_EQ(id_last(txn, &people), 40);
    OK(kiln_txn_commit(txn));
    records_close(db);
    db = records_open();
    txn = records_begin(db, KILN_WRITE);
    CHECK_EQ(id_last(txn, &people), 40);
    CHECK_EQ(person_add(txn, &people, "c", "d", 2), 41);
    OK(kiln_container_count(txn, people.container, &count));
    CHECK_EQ(count, 2);
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static void
init_functions_make_descriptions_ready(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    kiln_container_info container;
    kiln_field_info field;
    kiln_index_info index;

    (void)people_define(txn);
    (void)index_on(txn, "one", 1, (kiln_field[]){1}, 1, 0);
    kiln_container_info_init(memset(&container, 0xff, sizeof(container)));
    kiln_field_info_init(memset(&field, 0xff, sizeof(field)));
    kiln_index_info_init(memset(&index, 0xff, sizeof(index)));
    CHECK(container.version_gone == 0 && field.name[0] == 0 && index.reason[0] == 0);
    OK(kiln_container_describe(txn, 1, &container));
    OK(kiln_field_describe(txn, 1, &field));
    OK(kiln_index_describe(txn, 1, &index));
    CHECK(container.size == sizeof(container) && field.size == sizeof(field));
    CHECK_EQ(index.size, sizeof(index));
    kiln_txn_abort(txn);
    records_close(db);
}

TEST_MAIN("dict_list", TEST(init_functions_make_descriptions_ready),
          TEST(containers_come_in_order_and_may_be_dropped_meanwhile),
          TEST(description_of_an_index_defines_it_again),
          TEST(refused_memory_is_an_error_of_the_listing), TEST(reserved_ids_are_not_given_out))
