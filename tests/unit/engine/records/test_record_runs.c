/* SPDX-License-Identifier: Apache-2.0 */
/* Runs of added records (records_run.h).  The integrity check computes every index key again, by
 * the general path. */
#include <stdio.h>

#include "engine/db/extension.h"
#include "ftk/random.h"
#include "kiln_edit.h"
#include "tests/support/record_testing.h"

enum { RUN = 40 };

static struct {
    kiln_db *db;
    kiln_txn *txn;
    struct people people;
    kiln_record *record;
    struct ftk_random random;
} the;

static void
begin(void)
{
    the.db = records_open();
    the.txn = records_begin(the.db, KILN_WRITE);
    the.people = people_define(the.txn);
    the.random = test_random();
    OK(kiln_record_new(&the.record));
}

static void
end(void)
{
    OK(kiln_txn_commit(the.txn));
    kiln_record_free(the.record);
    records_close(the.db);
}

static kiln_status
add(uint64_t *id_inout)
{
    return kiln_record_add(the.txn, the.people.container, the.record, id_inout);
}

/* Leaves the.record as a record that the run takes.  Returns the last id. */
static uint64_t
run_start(void)
{
    uint64_t id = 0;

    person_fill(the.record, &the.people, "Ada", "Lovelace", 36);
    for (int i = 0; i < RUN; i++) {
        id = 0;
        OK(add(&id));
    }
    id = 0;
    CHECK(records_run_add(*extension_txn(the.txn).state, the.people.container, the.record, &id));
    return id;
}

static uint64_t
draw(uint64_t bound)
{
    return ftk_random_below(&the.random, bound);
}

/* Mostly one value, which is mostly short.  Some need escapes, and some are truncated in a key. */
static void
texts_append(kiln_field field)
{
    char text[700];

    for (uint64_t count = draw(20) == 0 ? draw(3) : 1; count > 0; count--) {
        const size_t size = draw(100) == 0 ? draw(sizeof(text)) : draw(20);

        for (size_t i = 0; i < size; i++)
            text[i] = (char)(draw(40) == 0 ? draw(5) : 'a' + draw(26));
        OK(kiln_record_text(the.record, field, text, size));
    }
}

static void
random_records_get_the_keys_of_the_general_path(void)
{
    uint64_t last = 0, count;

    begin();
    (void)index_on(the.txn, "by_age", the.people.container, &the.people.age, 1, 0);
    for (int i = 0; i < 60000; i++) {
        const uint64_t given = draw(10) == 0 ? last + 1 + draw(1000) : 0;
        const bool last_first = draw(2) == 0;
        uint64_t id = given;

        kiln_record_clear(the.record);
        texts_append(last_first ? the.people.last : the.people.first);
        if (draw(20) != 0)
            OK(kiln_record_int(the.record, the.people.age,
                               (int64_t)ftk_random_next(&the.random) >> draw(64)));
        texts_append(last_first ? the.people.first : the.people.last);
        OK(add(&id));
        REQUIRE_EQ(id, given != 0 ? given : last + 1);
        last = id;
        if (draw(3000) == 0) {
            OK(kiln_txn_commit(the.txn));
            the.txn = records_begin(the.db, KILN_WRITE);
        }
    }
    OK(kiln_container_count(the.txn, the.people.container, &count));
    CHECK_EQ(count, 60000);
    end();
}

static void
a_run_refuses_what_the_general_path_does(void)
{
    uint64_t id;

    begin();
    id = run_start();
    STATUS(add(&id), KILN_EXISTS);
    (void)run_start();
    person_fill(the.record, &the.people, "Ada", "Lovelace", -1);
    OK(kiln_record_text(the.record, the.people.age, "old", 3));
    STATUS(add(NULL), KILN_CONSTRAINT);
    (void)run_start();
    person_fill(the.record, &the.people, "Ada", "Lovelace", -1);
    OK(kiln_record_int(the.record, the.people.age + RECORDS_RUN_PLACES, 1));
    STATUS(add(NULL), KILN_CONSTRAINT);
    (void)run_start();
    OK(kiln_record_group_begin(the.record, the.people.age));
    STATUS(add(NULL), KILN_STATE);
    (void)run_start();
    STATUS(kiln_record_add(the.txn, the.people.container + 1, the.record, NULL), KILN_NOTFOUND);
    end();
}

/* The other field has the place of an indexed one. */
static void
fields_that_share_a_place_are_told_apart(void)
{
    kiln_field other = 0;
    char name[32];

    begin();
    for (int i = 0; other != the.people.last + RECORDS_RUN_PLACES; i++) {
        snprintf(name, sizeof(name), "field %d", i);
        OK(kiln_field_define(the.txn, name, KILN_TEXT, &other));
    }
    (void)run_start();
    for (int i = 0; i < RUN; i++) {
        person_fill(the.record, &the.people, "Ada", i % 2 == 0 ? "Byron" : NULL, 36);
        OK(kiln_record_text(the.record, other, "King", 4));
        OK(add(NULL));
    }
    end();
}

static void
a_definition_or_a_rollback_ends_a_run(void)
{
    kiln_index index;
    uint64_t id, next = 0, count;
    kiln_item item;

    begin();
    (void)run_start();
    index = index_on(the.txn, "by_age", the.people.container, &the.people.age, 1, 0);
    OK(kiln_record_delete(the.txn, the.people.container, 1));
    OK(add(NULL));
    id = run_start();
    OK(kiln_savepoint(the.txn));
    (void)run_start();
    OK(kiln_savepoint_rollback(the.txn));
    OK(add(&next));
    CHECK_EQ(next, id + RUN + 2); /* ids are not given twice */
    OK(kiln_index_count(the.txn, index, &count));
    CHECK_EQ(count, id);
    OK(kiln_container_set_defaults(the.txn, the.people.container, the.record));
    person_fill(the.record, &the.people, "Ada", "Byron", -1);
    for (int i = 0; i < RUN; i++) {
        id = 0;
        OK(add(&id));
    }
    OK(kiln_record_get(the.txn, the.people.container, id, the.record));
    OK(kiln_record_find(the.record, the.people.age, 0, &item));
    end();
}

static void
a_delete_ends_a_run(void)
{
    uint64_t id = 0;

    begin();
    (void)run_start();
    OK(kiln_txn_commit(the.txn));
    the.txn = records_begin(the.db, KILN_WRITE);
    (void)run_start();
    OK(kiln_record_delete(the.txn, the.people.container, 1));
    CHECK(!records_run_add(*extension_txn(the.txn).state, the.people.container, the.record, &id));
    end();
}

TEST_MAIN("record_runs", TEST(random_records_get_the_keys_of_the_general_path),
          TEST(a_run_refuses_what_the_general_path_does),
          TEST(fields_that_share_a_place_are_told_apart),
          TEST(a_definition_or_a_rollback_ends_a_run), TEST(a_delete_ends_a_run))
