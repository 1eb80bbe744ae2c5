/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_data.c -- every kind of change works in a guest. */
#include "internal/kiln_frontend.h"
#include "tests/support/record_testing.h"
#include "tests/unit/engine/share/share_testing.h"

enum { OWNER, GUEST, OTHER, HANDLES };

static kiln_db *dbs[HANDLES];

static void
all_open(void)
{
    case_begin();
    dbs[OWNER] = open_owner();
    dbs[GUEST] = open_guest(0);
    dbs[OTHER] = open_guest(0);
}

static void
all_close(void)
{
    MUST(kiln_close(dbs[OTHER]));
    MUST(kiln_close(dbs[GUEST]));
    records_close(dbs[OWNER]);
}

static struct people
people_create(kiln_db *db)
{
    kiln_txn *txn = begin(db, KILN_WRITE);
    const struct people people = people_define(txn);

    MUST(kiln_txn_commit(txn));
    return people;
}

static void
commit_ids_mean_the_same_everywhere(void)
{
    uint64_t before = 0;

    all_open();
    for (unsigned i = 0; i < 9; i++) {
        kiln_txn *txn = begin(dbs[i % HANDLES], KILN_WRITE);
        uint64_t id;

        MUST(put_try(txn, 1, i + 1, 8));
        id = kiln_txn_id(txn);
        MUST(kiln_txn_commit(txn));
        CHECK(id > before);
        before = id;
        for (unsigned k = 0; k < HANDLES; k++) {
            txn = begin(dbs[k], KILN_READ);
            CHECK_EQ(kiln_txn_id(txn), id);
            CHECK_EQ(get(txn, 1), i + 1);
            kiln_txn_abort(txn);
        }
    }
    all_close();
}

static void
a_writer_learns_of_commits_since_its_read(void)
{
    all_open();
    for (unsigned i = 0; i < HANDLES * HANDLES; i++) {
        kiln_txn *txn = begin(dbs[i / HANDLES], KILN_READ);
        const uint64_t id = kiln_txn_id(txn);

        kiln_txn_abort(txn);
        txn = begin(dbs[i / HANDLES], KILN_WRITE);
        CHECK_OK(kiln_txn_continues(txn, id));
        kiln_txn_abort(txn);
        STORE(dbs[i % HANDLES], 1, i);
        txn = begin(dbs[i / HANDLES], KILN_WRITE);
        CHECK_STATUS(kiln_txn_continues(txn, id), KILN_CONFLICT);
        kiln_txn_abort(txn);
    }
    all_close();
}

static void
records_get_distinct_ids_and_index_entries(void)
{
    const kiln_item name = text_item("Lovelace");
    struct people people;

    all_open();
    people = people_create(dbs[GUEST]);
    for (unsigned i = 0; i < 30; i++) {
        kiln_txn *txn = begin(dbs[i % HANDLES], KILN_WRITE);

        CHECK_EQ(person_add(txn, &people, "Ada", "Lovelace", i), i + 1);
        if (i % 5 == 4)
            MUST(kiln_record_delete(txn, people.container, i + 1)); /* its id stays used */
        MUST(kiln_txn_commit(txn));
    }
    for (unsigned i = 0; i < HANDLES; i++) {
        kiln_txn *txn = begin(dbs[i], KILN_READ);
        uint64_t count;

        CHECK_EQ(index_ids(txn, people.index, &name, 1).count, 24);
        MUST(kiln_index_count(txn, people.index, &count));
        CHECK_EQ(count, 24);
        kiln_txn_abort(txn);
    }
    all_close();
}

static void
a_unique_index_holds_across_processes(void)
{
    struct people people;
    kiln_record *record;
    kiln_txn *txn;

    all_open();
    people = people_create(dbs[OWNER]);
    txn = begin(dbs[GUEST], KILN_WRITE);
    (void)index_on(txn, "by_age", people.container, &people.age, 1, KILN_UNIQUE);
    MUST(kiln_txn_commit(txn));
    MUST(kiln_record_new(&record));
    for (unsigned i = 0; i < HANDLES * HANDLES; i++) {
        uint64_t id = 0;

        txn = begin(dbs[i / HANDLES], KILN_WRITE);
        (void)person_add(txn, &people, "Ada", "Lovelace", i);
        MUST(kiln_txn_commit(txn));
        txn = begin(dbs[i % HANDLES], KILN_WRITE);
        person_fill(record, &people, "Dan", "Brown", i);
        MUST(kiln_record_add(txn, people.container, record, &id));
        CHECK_STATUS(kiln_txn_commit(txn), KILN_EXISTS);
    }
    kiln_record_free(record);
    all_close();
}

/* The aborted transaction has cached a dictionary, and taken numbers that the other one uses. */
static void
an_aborted_definition_leaves_no_trace(void)
{
    all_open();
    for (unsigned i = 0; i < HANDLES * HANDLES; i++) {
        kiln_txn *txn = begin(dbs[i / HANDLES], KILN_WRITE);
        char name[] = {'n', (char)('a' + i), 0};
        kiln_container container;
        kiln_field field, found;
        kiln_slice value;
        kiln_coll coll;
        kiln_type type;

        MUST(kiln_field_define(txn, "lost", KILN_INT, &field));
        MUST(kiln_container_define(txn, "lost", &container));
        MUST(kiln_coll_open(txn, "lost pairs", KILN_COLL_CREATE, &coll));
        kiln_txn_abort(txn);
        txn = begin(dbs[i % HANDLES], KILN_WRITE);
        MUST(kiln_coll_open(txn, name, KILN_COLL_CREATE, &coll));
        MUST(kiln_put(txn, coll, "k", 1, name, 2, 0));
        MUST(kiln_field_define(txn, name, KILN_TEXT, &field));
        MUST(kiln_txn_commit(txn));
        for (unsigned k = 0; k < HANDLES; k++) {
            txn = begin(dbs[k], KILN_READ);
            CHECK_STATUS(kiln_field_find(txn, "lost", &found, &type), KILN_NOTFOUND);
            MUST(kiln_field_find(txn, name, &found, &type));
            CHECK(found == field && type == KILN_TEXT);
            MUST(kiln_get(txn, coll, "k", 1, &value));
            CHECK_MEM(value.data, name, 2);
            kiln_txn_abort(txn);
        }
    }
    all_close();
}

static void
renames_and_drops_reach_every_process(void)
{
    struct people people;
    kiln_container container;
    kiln_index index;
    kiln_txn *txn;

    all_open();
    people = people_create(dbs[OTHER]);
    txn = begin(dbs[OWNER], KILN_WRITE);
    (void)person_add(txn, &people, "Ada", "Lovelace", 36);
    MUST(kiln_txn_commit(txn));
    txn = begin(dbs[GUEST], KILN_WRITE);
    MUST(kiln_container_rename(txn, people.container, "members"));
    MUST(kiln_index_drop(txn, people.index));
    MUST(kiln_txn_commit(txn));
    for (unsigned i = 0; i < HANDLES; i++) {
        txn = begin(dbs[i], KILN_WRITE);
        CHECK_STATUS(kiln_container_find(txn, "people", &container), KILN_NOTFOUND);
        CHECK_OK(kiln_container_find(txn, "members", &container));
        CHECK_STATUS(kiln_index_find(txn, "by_name", &index), KILN_NOTFOUND);
        (void)person_add(txn, &people, "Dan", "Brown", i);
        MUST(kiln_txn_commit(txn));
    }
    all_close();
}

static uint64_t
tasks_count(kiln_db *db)
{
    kiln_txn *txn = begin(db, KILN_READ);
    uint64_t count;

    MUST(kiln_tasks_count(txn, &count));
    kiln_txn_abort(txn);
    return count;
}

static void
index_build_check(kiln_db *db)
{
    enum { RECORDS = 5000, LATER = 50 };
    const struct people people = people_create(db);
    kiln_txn *txn = begin(db, KILN_WRITE);
    kiln_index index;
    uint64_t count;

    for (unsigned i = 0; i < RECORDS; i++)
        (void)person_add(txn, &people, "Ada", "Lovelace", i);
    MUST(kiln_txn_commit(txn));
    txn = begin(db, KILN_WRITE);
    index = index_on(txn, "by_age", people.container, &people.age, 1, KILN_BACKGROUND);
    MUST(kiln_txn_commit(txn));
    for (unsigned i = 0; i < LATER; i++) {
        txn = begin(db, KILN_WRITE);
        MUST(kiln_record_delete(txn, people.container, 1 + i * 97));
        (void)person_add(txn, &people, "Dan", "Brown", RECORDS + i);
        MUST(kiln_txn_commit(txn));
    }
    if (dbs[OWNER]->options.flags & KILN_MANUAL_TASKS) {
        CHECK(tasks_count(db) > 0);
        MUST(kiln_close(dbs[OWNER]));
    }
    AWAIT(tasks_count(db) == 0);
    txn = begin(db, KILN_READ);
    MUST(kiln_index_count(txn, index, &count));
    CHECK_EQ(count, RECORDS);
    kiln_txn_abort(txn);
}

static void
the_owner_builds_the_index_of_a_guest(void)
{
    all_open();
    index_build_check(dbs[GUEST]);
    all_close();
}

static void
a_guest_finishes_the_tasks_of_a_closed_owner(void)
{
    case_begin();
    dbs[OWNER] = open_with(KILN_SHARED | KILN_CREATE | KILN_MANUAL_TASKS);
    dbs[GUEST] = open_guest(0);
    index_build_check(dbs[GUEST]);
    MUST(kiln_close(dbs[GUEST]));
    files_check(1, 0);
}

static void
savepoints_span_large_values(void)
{
    all_open();
    for (uint64_t i = 1; i <= HANDLES; i++) {
        kiln_txn *txn = begin(dbs[i - 1], KILN_WRITE);

        MUST(put_try(txn, 1, i, 8));
        MUST(kiln_savepoint(txn));
        MUST(put_try(txn, 2, i, LARGE_BYTES));
        MUST(kiln_savepoint(txn));
        MUST(put_try(txn, 1, 99, LARGE_BYTES));
        MUST(put_try(txn, 3, 99, 8));
        MUST(kiln_savepoint_rollback(txn));
        MUST(put_try(txn, 4, i, 8));
        MUST(kiln_txn_commit(txn));
        for (unsigned k = 0; k < HANDLES; k++) {
            CHECK(load(dbs[k], 1) == i && load(dbs[k], 2) == i);
            CHECK(load(dbs[k], 3) == 0 && load(dbs[k], 4) == i);
        }
        CHECK(!file_exists(SPOOL_FILE));
    }
    all_close();
}

/* The sizes lie around the limits of a log record and of a commit in the ring. */
static void
values_of_every_size_pass_at_every_durability(void)
{
    static const size_t sizes[] = {5000, 500 << 10, 512 << 10, 1 << 20, 5 << 20};
    uint64_t number = 0;

    all_open();
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        for (unsigned k = 0; k < 6; k++) {
            MUST(store_try(dbs[k % 2], 1, ++number, sizes[i], (kiln_durability)(1 + k % 3)));
            for (unsigned reader = 0; reader < HANDLES; reader++)
                CHECK_EQ(load(dbs[reader], 1), number);
        }
    }
    all_close();
}

static void
an_aborted_large_transaction_leaves_nothing(void)
{
    all_open();
    for (unsigned i = 0; i < HANDLES; i++) {
        kiln_txn *txn = begin(dbs[i], KILN_WRITE);

        MUST(put_try(txn, 1, 99, LARGE_BYTES));
        kiln_txn_abort(txn);
        CHECK(!file_exists(SPOOL_FILE));
        MUST(kiln_checkpoint(dbs[OWNER]));
        MUST(store_try(dbs[(i + 1) % HANDLES], 2, i + 1, LARGE_BYTES, KILN_OS));
        for (unsigned k = 0; k < HANDLES; k++)
            CHECK(load(dbs[k], 1) == 0 && load(dbs[k], 2) == i + 1);
    }
    all_close();
}

enum { MANY = 24000 };

static void
many_check(kiln_txn *txn)
{
    for (uint64_t i = 0; i < MANY; i += 7)
        INSIST(get(txn, 10 + i) == i + 1);
}

static void
small_cache_body(void)
{
    kiln_options options = options_with(KILN_SHARED);
    kiln_db *writer, *reader;
    kiln_txn *txn;

    MUST(kiln_cache_limit(8 << 20));
    MUST(kiln_open(path, &options, &writer));
    reader = open_guest(KILN_OPEN_READONLY);
    txn = begin(writer, KILN_WRITE);
    for (uint64_t i = 0; i < MANY; i++)
        MUST(put_try(txn, 10 + i, i + 1, 1000));
    many_check(txn);
    MUST(kiln_txn_commit(txn));
    txn = begin(reader, KILN_READ);
    many_check(txn);
    kiln_txn_abort(txn);
    MUST(kiln_close(reader));
    MUST(kiln_close(writer));
}

static void
a_transaction_may_exceed_the_cache_of_a_guest(void)
{
    pid_t owner;

    case_begin();
    owner = owner_start();
    child_join(child_start(small_cache_body));
    child_kill(owner);
    files_check(10 + MANY - 1, MANY);
}

TEST_MAIN("share_data", TEST(commit_ids_mean_the_same_everywhere),
          TEST(a_writer_learns_of_commits_since_its_read),
          TEST(records_get_distinct_ids_and_index_entries),
          TEST(a_unique_index_holds_across_processes), TEST(an_aborted_definition_leaves_no_trace),
          TEST(renames_and_drops_reach_every_process), TEST(the_owner_builds_the_index_of_a_guest),
          TEST(a_guest_finishes_the_tasks_of_a_closed_owner), TEST(savepoints_span_large_values),
          TEST(values_of_every_size_pass_at_every_durability),
          TEST(an_aborted_large_transaction_leaves_nothing),
          TEST(a_transaction_may_exceed_the_cache_of_a_guest))
