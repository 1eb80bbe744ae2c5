/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_record_moves.c -- cursors of records in both directions, and many
 * records at once, against a model.  A place is a number: 2 n + 1 at id n, even ones are the gaps.
 */
#include <stdlib.h>

#include "tests/support/record_testing.h"
#include "tests/unit/engine/engine_testing.h"

enum { IDS = 600, MANY = 300, NOWHERE = -1, HUGE_BYTES = KILN_LENT_VALUE_MAX + 1 };

static struct {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *txn;
    struct people people;
    kiln_field data;
    kiln_record *records[MANY];
    kiln_record_cursor *cursor;
    bool present[IDS];
    int place;
} m;

static int
draw(int bound)
{
    return (int)ftk_random_below(&m.random, (uint64_t)bound);
}

static void
model_begin(void)
{
    memset(&m, 0, sizeof(m));
    m.random = test_random();
    m.disk = simdisk_new(NULL);
    m.db = engine_open(m.disk, KILN_CREATE);
    m.txn = engine_begin(m.db, KILN_WRITE);
    m.people = people_define(m.txn);
    OK(kiln_field_define(m.txn, "data", KILN_BYTES, &m.data));
    for (unsigned i = 0; i < MANY; i++)
        OK(kiln_record_new(&m.records[i]));
    OK(kiln_record_cursor_open(m.txn, m.people.container, 0, &m.cursor));
    m.place = NOWHERE;
}

static void
model_end(void)
{
    kiln_record_cursor_close(m.cursor);
    OK(kiln_txn_commit(m.txn));
    for (unsigned i = 0; i < MANY; i++)
        kiln_record_free(m.records[i]);
    engine_end(m.disk, m.db);
}

static void
record_put(uint64_t id, size_t data_size)
{
    void *data = calloc(1, data_size + 1);

    person_fill(m.records[0], &m.people, NULL, "somebody", (int64_t)(id % IDS));
    OK(kiln_record_bytes(m.records[0], m.data, data, data_size));
    OK(kiln_record_add(m.txn, m.people.container, m.records[0], &id));
    free(data);
}

static void
record_expect(const kiln_record *record, uint64_t id)
{
    kiln_item item;

    OK(kiln_record_find(record, m.people.age, 0, &item));
    REQUIRE_EQ(item.integer, id % IDS);
    OK(kiln_record_find(record, m.data, 0, &item));
}

static void
record_toggle(int id)
{
    m.present[id] = !m.present[id];
    if (m.present[id])
        record_put((uint64_t)id, draw(10) == 0 ? 9000 : 50);
    else
        OK(kiln_record_delete(m.txn, m.people.container, (uint64_t)id));
}

static void
step_move(int way)
{
    static kiln_status (*const moves[])(kiln_record_cursor *, uint64_t *, kiln_record *) = {
        kiln_record_cursor_next, kiln_record_cursor_prev, kiln_record_cursor_first,
        kiln_record_cursor_last};
    int place = way >= 2 ? NOWHERE : m.place, step = way % 2 ? -1 : 1;
    int id = step < 0 ? (place == NOWHERE ? IDS : place / 2) - 1 : (place + 1) / 2;
    kiln_status rc = KILN_NOMEM;
    kiln_record *record;
    uint64_t given;

    while (id >= 0 && id < IDS && !m.present[id])
        id += step;
    OK(kiln_record_new(&record)); /* it has to get memory */
    for (uint64_t nth = 1; rc == KILN_NOMEM; nth++) {
        ftk_fault_arm(FTK_FAULT_ALLOC, nth, 1);
        rc = moves[way](m.cursor, &given, record);
        ftk_fault_disarm();
    }
    if (id >= 0 && id < IDS) {
        OK(rc);
        REQUIRE_EQ(given, id);
        record_expect(record, given);
        m.place = 2 * id + 1;
    } else {
        REQUIRE(rc == KILN_NOTFOUND && given == 0);
        m.place = place != NOWHERE && place % 2 == 1 ? place + step : place;
    }
    kiln_record_free(record);
}

static void
step_many(int top)
{
    size_t count = (size_t)draw(draw(2) ? 4 : MANY);
    kiln_status rc = KILN_NOMEM;
    uint64_t ids[MANY];
    bool found[MANY], all = true;

    for (size_t i = 0; i < count; i++) {
        ids[i] = (uint64_t)draw(top + 2);
        kiln_record_free(m.records[i % 3]);
        OK(kiln_record_new(&m.records[i % 3]));
    }
    for (uint64_t nth = 1; rc == KILN_NOMEM; nth++) {
        ftk_fault_arm(FTK_FAULT_ALLOC, nth, 1);
        rc = kiln_record_get_many(m.txn, m.people.container, ids, count, m.records, found);
        ftk_fault_disarm();
    }
    OK(rc);
    for (size_t i = 0; i < count; i++) {
        REQUIRE_EQ(found[i], m.present[ids[i]]);
        all &= found[i];
        if (found[i])
            record_expect(m.records[i], ids[i]);
        else
            REQUIRE_EQ(m.records[i]->item_count, 0);
    }
    rc = kiln_record_get_many(m.txn, m.people.container, ids, count, m.records, NULL);
    REQUIRE(all ? rc == KILN_OK : rc == KILN_NOTFOUND && m.records[0]->item_count == 0);
}

static void
step_undone(int top)
{
    int id = 1 + draw(top);

    OK(kiln_savepoint(m.txn));
    record_toggle(id);
    step_move(draw(2));
    OK(kiln_savepoint_rollback(m.txn));
    m.present[id] = !m.present[id];
}

/* New records above all others are gathered; the deletion of the highest writes row 0. */
static void
moves_and_fetches_agree_with_the_model(void)
{
    for (uint64_t round = 0; round < test_rounds(5); round++) {
        model_begin();
        for (int top = 1; top < IDS - 2;) {
            int kind = draw(40), id = draw(top + 2), behind = draw(2);
            if (kind < 24) {
                step_move(draw(5) ? kind % 2 : 2 + kind % 2);
            } else if (kind < 31) {
                record_toggle(kind == 30 ? top : ++top);
            } else if (kind < 34) {
                record_toggle(1 + draw(top));
            } else if (kind < 38) {
                OK(kiln_record_cursor_seek(m.cursor, (uint64_t)id, (uint32_t)behind));
                m.place = 2 * (id + behind);
            } else if (kind < 39) {
                step_many(top);
            } else {
                step_undone(top);
            }
        }
        model_end();
    }
}

static void
the_highest_id_is_no_end_of_the_way_back(void)
{
    uint64_t id;

    model_begin();
    record_put(1, 0);
    record_put(UINT64_MAX, 0);
    for (unsigned gathered = 0; gathered < 2; gathered++) {
        OK(kiln_record_cursor_last(m.cursor, &id, NULL));
        STATUS(kiln_record_cursor_next(m.cursor, &id, NULL), FTK_NOTFOUND);
        STATUS(kiln_record_cursor_next(m.cursor, &id, NULL), FTK_NOTFOUND);
        OK(kiln_record_cursor_prev(m.cursor, &id, NULL));
        CHECK(id == UINT64_MAX);
        OK(kiln_record_cursor_prev(m.cursor, &id, NULL));
        CHECK_EQ(id, 1);
        OK(kiln_records_flush(m.txn));
    }
    STATUS(kiln_record_cursor_seek(m.cursor, 1, 2), FTK_INVALID);
    model_end();
}

static void
a_record_too_large_to_be_lent_comes_among_others(void)
{
    const uint64_t ids[] = {1, 2, 3};
    kiln_item item;

    model_begin();
    for (unsigned i = 0; i < 3; i++)
        record_put(ids[i], i == 1 ? HUGE_BYTES : 10);
    OK(kiln_records_flush(m.txn));
    OK(kiln_record_get_many(m.txn, m.people.container, ids, 3, m.records, NULL));
    for (unsigned i = 0; i < 3; i++)
        record_expect(m.records[i], ids[i]);
    OK(kiln_record_find(m.records[1], m.data, 0, &item));
    CHECK_EQ(item.data.size, HUGE_BYTES);
    STATUS(kiln_record_get_many(m.txn, m.people.container, NULL, 1, m.records, NULL), FTK_INVALID);
    STATUS(kiln_record_get_many(m.txn, 99, ids, 1, m.records, NULL), FTK_NOTFOUND);
    model_end();
}

TEST_MAIN("record_moves", TEST(moves_and_fetches_agree_with_the_model),
          TEST(the_highest_id_is_no_end_of_the_way_back),
          TEST(a_record_too_large_to_be_lent_comes_among_others))
