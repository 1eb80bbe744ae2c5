/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_index_unique_savepoints.c -- a conflict that was mended behind a
 * savepoint is back when that savepoint is rolled back, whatever was judged in between.
 *
 * Two records have the same values in a unique index; behind a savepoint the conflict goes away
 * and kiln_records_flush finds nothing; after the rollback the commit must refuse.
 */
#include <stdio.h>

#include "tests/support/record_testing.h"

enum { PAIRS_MANY = 45000 }; /* more conflicts than are remembered one by one */

struct pairs {
    kiln_db *db;
    kiln_txn *txn;
    struct people people;
    kiln_index unique;
    uint64_t second; /* the second records of the pairs: ids from here on */
    unsigned count;
};

static void
pairs_add(struct pairs *pairs, unsigned from, unsigned count)
{
    kiln_record *record;
    char text[120];

    OK(kiln_record_new(&record));
    pairs->count = count;
    for (unsigned i = 0; i < 2 * count; i++) {
        uint64_t id = 0;
        snprintf(text, sizeof text, "%090u", from + i % count);
        person_fill(record, &pairs->people, NULL, text, -1);
        OK(kiln_record_add(pairs->txn, pairs->people.container, record, &id));
        if (i == count)
            pairs->second = id;
    }
    kiln_record_free(record);
}

/* A committed dictionary; a transaction with so many conflicts, and a savepoint behind them. */
static struct pairs
pairs_begin(unsigned count)
{
    struct pairs pairs = {.db = records_open()};

    pairs.txn = records_begin(pairs.db, KILN_WRITE);
    pairs.people = people_define(pairs.txn);
    pairs.unique = index_on(pairs.txn, "unique last", pairs.people.container, &pairs.people.last, 1,
                            KILN_UNIQUE);
    OK(kiln_txn_commit(pairs.txn));
    pairs.txn = records_begin(pairs.db, KILN_WRITE);
    pairs_add(&pairs, 0, count);
    STATUS(kiln_records_flush(pairs.txn), FTK_EXISTS);
    OK(kiln_savepoint(pairs.txn));
    return pairs;
}

static void
pairs_mend(struct pairs *pairs)
{
    for (unsigned i = 0; i < pairs->count; i++)
        OK(kiln_record_delete(pairs->txn, pairs->people.container, pairs->second + i));
}

static void
pairs_refused(struct pairs *pairs)
{
    STATUS(kiln_txn_commit(pairs->txn), FTK_EXISTS);
    records_close(pairs->db);
}

static void
a_conflict_mended_and_judged_is_back_after_the_rollback(void)
{
    struct pairs pairs = pairs_begin(1);

    pairs_mend(&pairs);
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_refused(&pairs);
}

static void
so_it_is_when_an_inner_savepoint_was_released(void)
{
    struct pairs pairs = pairs_begin(3);

    OK(kiln_savepoint(pairs.txn));
    pairs_mend(&pairs);
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_release(pairs.txn));
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_refused(&pairs);
}

static void
so_it_is_when_it_was_mended_twice(void)
{
    struct pairs pairs = pairs_begin(3);

    for (int i = 0; i < 2; i++) {
        pairs_mend(&pairs);
        OK(kiln_records_flush(pairs.txn));
        OK(kiln_savepoint_rollback(pairs.txn));
        STATUS(kiln_records_flush(pairs.txn), FTK_EXISTS);
        OK(kiln_savepoint(pairs.txn));
    }
    pairs_refused(&pairs);
}

static void
so_it_is_when_the_index_was_dropped(void)
{
    struct pairs pairs = pairs_begin(1);

    OK(kiln_index_drop(pairs.txn, pairs.unique));
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_refused(&pairs);
}

static void
so_it_is_when_the_container_was_dropped(void)
{
    struct pairs pairs = pairs_begin(2);

    OK(kiln_container_drop(pairs.txn, pairs.people.container));
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_refused(&pairs);
}

static void
so_it_is_with_more_conflicts_than_are_remembered(void)
{
    struct pairs pairs = pairs_begin(PAIRS_MANY);

    pairs_mend(&pairs);
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_refused(&pairs);
}

/* One is suspect before the savepoint; those behind it push it out of what is remembered. */
static void
so_it_is_when_it_was_forgotten_for_others(void)
{
    struct pairs pairs = pairs_begin(1);

    pairs_mend(&pairs);
    pairs_add(&pairs, 1, PAIRS_MANY);
    STATUS(kiln_records_flush(pairs.txn), FTK_EXISTS);
    pairs_mend(&pairs);
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_refused(&pairs);
}

static void
what_is_mended_after_the_rollback_commits(void)
{
    struct pairs pairs = pairs_begin(3);

    pairs_mend(&pairs);
    OK(kiln_records_flush(pairs.txn));
    OK(kiln_savepoint_rollback(pairs.txn));
    pairs_mend(&pairs);
    OK(kiln_txn_commit(pairs.txn));
    records_close(pairs.db);
}

/* ---- record after record, each behind a savepoint -------------------------------------------- */

static uint64_t
heap_bytes(kiln_db *db)
{
    kiln_stat stat = {.size = sizeof stat};

    OK(kiln_stat_get(db, &stat));
    return stat.heap_bytes;
}

/* "Insert or ignore": what was refused leaves nothing to be looked at again. */
static void
a_refused_record_leaves_nothing_behind_its_rollback(void)
{
    struct pairs pairs = {.db = records_open()};
    uint64_t before = 0;

    pairs.txn = records_begin(pairs.db, KILN_WRITE);
    pairs.people = people_define(pairs.txn);
    (void)index_on(pairs.txn, "unique age", pairs.people.container, &pairs.people.age, 1,
                   KILN_UNIQUE);
    for (int64_t age = 0; age < 2000; age++)
        (void)person_add(pairs.txn, &pairs.people, NULL, NULL, age);
    for (int64_t age = 0; age < 2000; age++) {
        OK(kiln_savepoint(pairs.txn));
        (void)person_add(pairs.txn, &pairs.people, NULL, NULL, age);
        STATUS(kiln_records_flush(pairs.txn), FTK_EXISTS);
        OK(kiln_savepoint_rollback(pairs.txn));
        if (age == 10)
            before = heap_bytes(pairs.db);
    }
    CHECK_MSG(heap_bytes(pairs.db) < before + 16384, "%llu bytes became %llu",
              (unsigned long long)before, (unsigned long long)heap_bytes(pairs.db));
    OK(kiln_txn_commit(pairs.txn));
    records_close(pairs.db);
}

/* ---- any order of changes, savepoints and judgements ----------------------------------------- */

enum { MODEL_RECORDS = 6, MODEL_VALUES = 8, MODEL_DEPTH = 5 };

/* The ages of records 1 to MODEL_RECORDS now, and when each savepoint was set. */
struct model {
    int64_t ages[MODEL_DEPTH + 1][MODEL_RECORDS];
    unsigned depth;
};

static kiln_status
model_judge(const struct model *model)
{
    const int64_t *ages = model->ages[model->depth];

    for (unsigned i = 0; i < MODEL_RECORDS; i++)
        for (unsigned j = 0; j < i; j++)
            if (ages[i] == ages[j])
                return KILN_EXISTS;
    return KILN_OK;
}

static void
model_step(struct model *model, struct pairs *pairs, struct ftk_random *random)
{
    uint64_t what = ftk_random_below(random, 10), record;

    if (what < 5) {
        record = ftk_random_below(random, MODEL_RECORDS);
        model->ages[model->depth][record] = (int64_t)ftk_random_below(random, MODEL_VALUES);
        kiln_record *person;
        OK(kiln_record_new(&person));
        person_fill(person, &pairs->people, NULL, NULL, model->ages[model->depth][record]);
        OK(kiln_record_update(pairs->txn, pairs->people.container, record + 1, person));
        kiln_record_free(person);
    } else if (what < 7) {
        REQUIRE_EQ(kiln_records_flush(pairs->txn), model_judge(model));
    } else if (what < 8 && model->depth < MODEL_DEPTH) {
        OK(kiln_savepoint(pairs->txn));
        memcpy(model->ages[model->depth + 1], model->ages[model->depth], sizeof model->ages[0]);
        model->depth++;
    } else if (what < 9 && model->depth > 0) {
        OK(kiln_savepoint_rollback(pairs->txn));
        model->depth--;
    } else if (model->depth > 0) {
        OK(kiln_savepoint_release(pairs->txn));
        model->depth--;
        memcpy(model->ages[model->depth], model->ages[model->depth + 1], sizeof model->ages[0]);
    }
}

static void
every_judgement_is_that_of_what_is_there(void)
{
    struct pairs pairs = {.db = records_open()};
    struct ftk_random random = test_random();
    struct model model = {.depth = 0};

    pairs.txn = records_begin(pairs.db, KILN_WRITE);
    pairs.people = people_define(pairs.txn);
    (void)index_on(pairs.txn, "unique age", pairs.people.container, &pairs.people.age, 1,
                   KILN_UNIQUE);
    for (int64_t i = 0; i < MODEL_RECORDS; i++)
        (void)person_add(pairs.txn, &pairs.people, NULL, NULL, i);
    OK(kiln_txn_commit(pairs.txn));
    for (uint64_t round = 0; round < test_rounds(3000); round++) {
        for (int64_t i = 0; i < MODEL_RECORDS; i++)
            model.ages[0][i] = i;
        model.depth = 0;
        pairs.txn = records_begin(pairs.db, KILN_WRITE);
        for (uint64_t steps = 5 + ftk_random_below(&random, 40); steps > 0; steps--)
            model_step(&model, &pairs, &random);
        REQUIRE_EQ(kiln_records_flush(pairs.txn), model_judge(&model));
        kiln_txn_abort(pairs.txn);
    }
    records_close(pairs.db);
}

TEST_MAIN("index_unique_savepoints", TEST(a_conflict_mended_and_judged_is_back_after_the_rollback),
          TEST(so_it_is_when_an_inner_savepoint_was_released),
          TEST(so_it_is_when_it_was_mended_twice), TEST(so_it_is_when_the_index_was_dropped),
          TEST(so_it_is_when_the_container_was_dropped),
          TEST(so_it_is_with_more_conflicts_than_are_remembered),
          TEST(so_it_is_when_it_was_forgotten_for_others),
          TEST(what_is_mended_after_the_rollback_commits),
          TEST(a_refused_record_leaves_nothing_behind_its_rollback),
          TEST(every_judgement_is_that_of_what_is_there))
