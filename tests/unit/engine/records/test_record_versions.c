/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_record_versions.c -- versions, compare-and-set, upserts, many
 * adds, defaults.
 */
#include "tests/unit/engine/records/edit_testing.h"

static struct {
    kiln_db *db;
    kiln_txn *txn;
    struct people people;
    kiln_container container;
    kiln_record *record;
} the;

static void
begin(void)
{
    the.db = records_open();
    the.txn = records_begin(the.db, KILN_WRITE);
    the.people = people_define(the.txn);
    the.container = the.people.container;
    the.record = record_of(NULL, 0);
}

static void
reopen(void)
{
    OK(kiln_txn_commit(the.txn));
    records_close(the.db);
    the.db = records_open();
    the.txn = records_begin(the.db, KILN_WRITE);
}

static void
end(void)
{
    OK(kiln_txn_commit(the.txn));
    records_close(the.db);
    kiln_record_free(the.record);
}

static const kiln_record *
person(const char *first, const char *last, int64_t age)
{
    person_fill(the.record, &the.people, first, last, age);
    return the.record;
}

static uint64_t
version_of(uint64_t id)
{
    OK(kiln_record_get(the.txn, the.container, id, the.record));
    return kiln_record_version(the.record);
}

/* -1: it has none. */
static int64_t
age_of(uint64_t id)
{
    kiln_item item;

    OK(kiln_record_get(the.txn, the.container, id, the.record));
    return kiln_record_find(the.record, the.people.age, 0, &item) == KILN_OK ? item.integer : -1;
}

static kiln_container_info
described(void)
{
    kiln_container_info info = {.size = sizeof info};

    OK(kiln_container_describe(the.txn, the.container, &info));
    return info;
}

static uint64_t
stored_bytes(uint64_t id)
{
    uint64_t bytes;
    uint8_t key[8];

    ftk_put_be64(key, id);
    OK(kiln_records_flush(the.txn));
    OK(kiln_value_size(the.txn, described().coll, key, sizeof key, &bytes));
    return bytes;
}

/* ---- versions -------------------------------------------------------------------------------- */

static void
versions_cost_nothing_until_they_are_asked_for(void)
{
    uint64_t version = 1, id, bytes;

    begin();
    id = person_add(the.txn, &the.people, "Ada", "King", 36);
    OK(kiln_record_update(the.txn, the.container, id, person("Ada", "King", 37)));
    bytes = the.record->body_bytes;
    CHECK(stored_bytes(id) == bytes && version_of(id) == 0 && described().flags == 0);
    STATUS(kiln_record_update_if(the.txn, the.container, id, the.record, &version), KILN_STATE);
    STATUS(kiln_record_delete_if(the.txn, the.container, id, 1), KILN_STATE);
    STATUS(kiln_record_restore(the.txn, the.container, 9, the.record, 1), KILN_STATE);
    OK(kiln_savepoint(the.txn));
    OK(kiln_container_keep_versions(the.txn, the.container, 0));
    OK(kiln_savepoint_rollback(the.txn));
    CHECK_EQ(version_of(id), 0);
    OK(kiln_container_keep_versions(the.txn, the.container, 0));
    CHECK(version_of(id) == 1 && described().flags == KILN_CONTAINER_VERSIONS);
    id = person_add(the.txn, &the.people, "Ada", "King", 36);
    CHECK(version_of(id) == 1 && stored_bytes(id) == bytes + 2);
    OK(kiln_record_update(the.txn, the.container, id, the.record));
    reopen();
    CHECK(version_of(id) == 2 && stored_bytes(id) == bytes + 2);
    end();
}

static void
a_stale_version_changes_nothing(void)
{
    kiln_item one = int_item(0, 1);
    kiln_step step;
    kiln_edit edit = {KILN_EDIT_INCREMENT, 1, &step, &one, 1, NULL, {0, 0}};
    uint64_t version = 1, stale = 1, id;

    begin();
    step = (kiln_step){the.people.age, 0};
    OK(kiln_container_keep_versions(the.txn, the.container, 0));
    id = person_add(the.txn, &the.people, "Ada", "King", 36);
    OK(kiln_record_patch(the.txn, the.container, id, &edit, 1, &version));
    OK(kiln_record_patch(the.txn, the.container, id, NULL, 0, &version));
    CHECK_EQ(version, 2);
    STATUS(kiln_record_patch(the.txn, the.container, id, &edit, 1, &stale), KILN_CONFLICT);
    CHECK_HAS(kiln_txn_error(the.txn)->text, "has version 2, not 1");
    STATUS(kiln_record_update_if(the.txn, the.container, id, the.record, &stale), KILN_CONFLICT);
    STATUS(kiln_record_delete_if(the.txn, the.container, id, stale), KILN_CONFLICT);
    CHECK(stale == 1 && age_of(id) == 37 && version_of(id) == 2);
    OK(kiln_record_update_if(the.txn, the.container, id, the.record, &version));
    OK(kiln_record_delete_if(the.txn, the.container, id, version));
    STATUS(kiln_record_delete_if(the.txn, the.container, id, version), KILN_NOTFOUND);
    OK(kiln_record_restore(the.txn, the.container, 50, the.record, UINT64_MAX));
    STATUS(kiln_record_update(the.txn, the.container, 50, the.record), KILN_NOSPACE);
    end();
}

static void
an_id_that_comes_again_has_a_new_version(void)
{
    uint64_t id;

    begin();
    OK(kiln_container_keep_versions(the.txn, the.container, 0));
    id = person_add(the.txn, &the.people, "Ada", "King", 36);
    OK(kiln_record_delete(the.txn, the.container, id));
    OK(kiln_record_upsert(the.txn, the.container, id, person("Ada", "King", 37), NULL));
    CHECK_EQ(version_of(id), 2);
    OK(kiln_record_delete(the.txn, the.container, id));
    reopen();
    CHECK_EQ(described().version_gone, 2);
    OK(kiln_record_add(the.txn, the.container, the.record, &id));
    CHECK_EQ(version_of(id), 3);
    CHECK_EQ(version_of(person_add(the.txn, &the.people, "Bob", "King", 1)), 1);
    OK(kiln_container_keep_versions(the.txn, the.container, 1));
    CHECK_EQ(described().version_gone, 2);
    OK(kiln_container_keep_versions(the.txn, the.container, 40));
    CHECK_EQ(described().version_gone, 40);
    end();
}

/* ---- upserts, many --------------------------------------------------------------------------- */

static void
an_upsert_finds_its_record_by_a_unique_index(void)
{
    static char name[3000];
    kiln_container other;
    kiln_index unique;
    uint64_t id, again;
    bool added;

    begin();
    memset(name, 'x', sizeof name - 1); /* longer than a key */
    unique = index_on(the.txn, "last", 0, &the.people.last, 1, KILN_UNIQUE);
    OK(kiln_container_define(the.txn, "other", &other));
    OK(kiln_record_upsert_by(the.txn, the.container, unique, person("A", name, 1), &id, &added));
    CHECK(added);
    OK(kiln_record_upsert_by(the.txn, the.container, unique, person("B", name, 2), &again, &added));
    CHECK(!added && again == id && age_of(id) == 2);
    STATUS(kiln_record_upsert_by(the.txn, other, unique, the.record, NULL, NULL), KILN_EXISTS);
    name[2500] = 'y';
    OK(kiln_record_upsert_by(the.txn, the.container, unique, person("C", name, 3), &again, &added));
    CHECK(added && again != id);
    CHECK_EQ(kiln_txn_error(the.txn)->status, KILN_EXISTS); /* still that of the last failure */
    again = person_add(the.txn, &the.people, "D", name, 4);
    STATUS(kiln_record_upsert_by(the.txn, the.container, unique, the.record, NULL, NULL),
           KILN_EXISTS);
    OK(kiln_record_delete(the.txn, the.container, again));
    STATUS(kiln_record_upsert_by(the.txn, the.container, the.people.index, the.record, NULL, NULL),
           KILN_INVALID);
    STATUS(kiln_record_upsert_by(the.txn, the.container, unique, person("E", NULL, 5), NULL, NULL),
           KILN_CONSTRAINT);
    STATUS(kiln_record_upsert(the.txn, the.container, 0, the.record, NULL), KILN_INVALID);
    end();
}

static void
many_are_added_up_to_the_first_that_fails(void)
{
    uint64_t ids[4] = {0, 7, 7, 0}, count;
    const kiln_record *records[4];
    size_t done;

    begin();
    records[0] = records[1] = records[2] = records[3] = person("Ada", "King", 36);
    STATUS(kiln_record_add_many(the.txn, the.container, records, 4, ids, &done), KILN_EXISTS);
    CHECK(done == 2 && ids[0] == 1 && ids[3] == 0);
    OK(kiln_record_add_many(the.txn, the.container, records, 4, NULL, &done));
    OK(kiln_index_count(the.txn, the.people.index, &count));
    CHECK(done == 4 && count == 6 && age_of(11) == 36);
    STATUS(kiln_record_add_many(the.txn, the.container, NULL, 1, NULL, NULL), KILN_INVALID);
    end();
}

/* ---- defaults -------------------------------------------------------------------------------- */

static void
defaults_apply_when_a_record_is_added(void)
{
    kiln_item nobody = text_item("Nobody");
    const kiln_record *one;
    uint64_t old, id;

    begin();
    old = person_add(the.txn, &the.people, "Old", "One", -1);
    OK(kiln_container_set_defaults(the.txn, the.container, person(NULL, "Nobody", 18)));
    (void)index_on(the.txn, "age", the.container, &the.people.age, 1, 0);
    reopen();
    CHECK(described().flags == KILN_CONTAINER_DEFAULTS && age_of(old) == -1);
    CHECK_EQ(age_of(person_add(the.txn, &the.people, "Ada", "King", 36)), 36);
    CHECK_EQ(the.record->item_count, 3);
    id = person_add(the.txn, &the.people, "Bob", NULL, -1);
    CHECK(age_of(id) == 18 && index_ids(the.txn, the.people.index, &nobody, 1).count == 1);
    one = person("Bob", NULL, -1);
    OK(kiln_record_upsert(the.txn, the.container, id, one, NULL));
    OK(kiln_record_upsert(the.txn, the.container, 20, one, NULL));
    OK(kiln_record_add_many(the.txn, the.container, &one, 1, NULL, NULL));
    OK(kiln_record_restore(the.txn, the.container, 30, one, 0));
    CHECK_EQ(one->item_count, 1);
    CHECK(age_of(id) == -1 && age_of(20) == 18 && age_of(21) == 18 && age_of(30) == -1);
    OK(kiln_container_defaults(the.txn, the.container, the.record));
    CHECK_EQ(the.record->item_count, 2);
    OK(kiln_container_set_defaults(the.txn, the.container, person(NULL, NULL, -1)));
    reopen();
    CHECK(described().flags == 0 && age_of(person_add(the.txn, &the.people, "C", "D", -1)) == -1);
    end();
}

/* An add that finds much gathered applies it, and gives back the transaction's buffers. */
static void
defaults_outlast_the_flush_that_an_add_begins_with(void)
{
    enum { BYTES = 30000, RECORDS = RECORDS_PENDING_BYTES_MAX / BYTES + 20 };

    begin();
    for (int c = 0; c < 2; c++) { /* the buffers of two containers are more than is kept */
        OK(kiln_container_define(the.txn, c == 0 ? "one" : "two", &the.container));
        OK(kiln_container_set_defaults(the.txn, the.container, person(NULL, NULL, 18)));
        kiln_record_clear(the.record);
        OK(kiln_record_text(the.record, the.people.last, model_pool(), BYTES));
        for (int i = 0; i < RECORDS; i++)
            OK(kiln_record_add(the.txn, the.container, the.record, NULL));
        for (uint64_t id = 1; id <= RECORDS; id++)
            REQUIRE_EQ(age_of(id), 18);
    }
    end();
}

static void
wrong_defaults_are_refused(void)
{
    begin();
    OK(kiln_record_int(the.record, the.people.last, 1));
    STATUS(kiln_container_set_defaults(the.txn, the.container, the.record), KILN_CONSTRAINT);
    kiln_record_clear(the.record);
    OK(kiln_record_text(the.record, the.people.last, model_pool(), KILN_DEFAULTS_BYTES_MAX - 3));
    OK(kiln_container_set_defaults(the.txn, the.container, the.record));
    OK(kiln_record_int(the.record, the.people.age, 0));
    STATUS(kiln_container_set_defaults(the.txn, the.container, the.record), KILN_TOOBIG);
    reopen();
    OK(kiln_container_drop(the.txn, the.container));
    reopen();
    end();
}

static void
settings_without_memory_change_nothing(void)
{
    uint32_t flags = 0;

    begin();
    for (uint64_t after = 1; flags != (KILN_CONTAINER_VERSIONS | KILN_CONTAINER_DEFAULTS);
         after++) {
        kiln_status rc;
        (void)person(NULL, "Nobody", 18);
        ftk_fault_arm(FTK_FAULT_ALLOC, after, UINT64_MAX);
        rc = flags == 0 ? kiln_container_keep_versions(the.txn, the.container, 0)
                        : kiln_container_set_defaults(the.txn, the.container, the.record);
        ftk_fault_disarm();
        REQUIRE(rc == KILN_OK || rc == KILN_NOMEM);
        REQUIRE((described().flags == flags) == (rc == KILN_NOMEM));
        flags = described().flags;
        after = rc == KILN_OK ? 0 : after;
    }
    reopen();
    CHECK_EQ(described().flags, flags);
    end();
}

TEST_MAIN("record_versions", TEST(versions_cost_nothing_until_they_are_asked_for),
          TEST(a_stale_version_changes_nothing), TEST(an_id_that_comes_again_has_a_new_version),
          TEST(an_upsert_finds_its_record_by_a_unique_index),
          TEST(many_are_added_up_to_the_first_that_fails),
          TEST(defaults_apply_when_a_record_is_added),
          TEST(defaults_outlast_the_flush_that_an_add_begins_with),
          TEST(wrong_defaults_are_refused), TEST(settings_without_memory_change_nothing))
