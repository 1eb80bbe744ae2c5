/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_index_ranges.c -- ranges, moves, positions, batches and counts
 * against a model.
 *
 * The model is a fixed list of records, of which some are in the database at a time.  Their order
 * in the index is learnt once, while all are there; whether one is in a range is judged from its
 * values alone.  A place is a number: 2 i + 1 at entry i, even ones are the gaps.
 */
#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "tests/support/record_testing.h"
#include "tests/unit/engine/engine_testing.h"

enum { PARTS = 4, ROWS = 300, BATCH = 150, NOWHERE = -1 };
/* 489 bytes of a text fit in a key of this index: texts are made to end all around that. */
enum { STEM_BYTES = 486, TEXT_MAX = STEM_BYTES + 8 };

struct tuple {
    kiln_item values[PARTS];
    uint8_t texts[PARTS][TEXT_MAX];
};

static struct model {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *txn;
    kiln_type types[PARTS];
    kiln_index_part parts[PARTS];
    kiln_container containers[2];
    kiln_index index;
    struct tuple rows[ROWS]; /* the id of a row is its number + 1 */
    bool present[ROWS];
    int order[ROWS]; /* rows in the order of the index */
    kiln_record *records[BATCH];
    kiln_index_cursor *cursor;
    kiln_index_range range;
    struct tuple low, high, prefix;
    int place;
    uint64_t failures;
} m;

static unsigned
draw(unsigned bound)
{
    return (unsigned)ftk_random_below(&m.random, bound);
}

static bool
is_text(kiln_type type)
{
    return type == KILN_TEXT || type == KILN_BYTES;
}

static kiln_container
container_of(int row)
{
    return m.containers[row % 5 == 0];
}

static void
value_draw(struct tuple *tuple, unsigned part)
{
    static const int64_t integers[] = {INT64_MIN, -300, -1, 0, 191, 192, 255, INT64_MAX};
    static const double reals[] = {-INFINITY, -1.5, -0.0, 0.0, 2.0, INFINITY, NAN};
    kiln_item *value = &tuple->values[part];
    size_t size = draw(2) ? 0 : STEM_BYTES + draw(4);
    const uint8_t letters[] = {0, 2, 'x', m.types[part] == KILN_TEXT ? 'y' : 0xff};

    *value = (kiln_item){.type = draw(8) == 0 ? 0 : m.types[part]};
    if (value->type == KILN_INT)
        value->integer = integers[draw(8)];
    if (value->type == KILN_DOUBLE)
        value->real = reals[draw(7)];
    if (!is_text(value->type))
        return;
    memset(tuple->texts[part], 'x', size);
    for (unsigned more = draw(size == 0 ? 3 : 5); more > 0; more--)
        tuple->texts[part][size++] = letters[draw(4)];
    value->data = (kiln_slice){tuple->texts[part], size};
}

static int
value_order(const kiln_item *a, const kiln_item *b)
{
    if (a->type == 0 || b->type == 0)
        return (a->type != 0) - (b->type != 0);
    if (is_text(a->type))
        return ftk_bytes_compare(a->data.data, a->data.size, b->data.data, b->data.size);
    if (a->type == KILN_INT)
        return (a->integer > b->integer) - (a->integer < b->integer);
    if (isnan(a->real) || isnan(b->real))
        return !!isnan(a->real) - !!isnan(b->real);
    return (a->real > b->real) - (a->real < b->real);
}

static int
values_order(const kiln_item *a, const kiln_item *b, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (value_order(&a[i], &b[i]) != 0)
            return value_order(&a[i], &b[i]);
    }
    return 0;
}

static bool
in_range(int row)
{
    const kiln_index_range *r = &m.range;
    const kiln_item *values = m.rows[row].values, *v = values + r->equal_count;

    if (!m.present[row] || values_order(values, r->equal, r->equal_count) != 0)
        return false;
    if (r->prefix.data != NULL && (v->type == 0 || v->data.size < r->prefix.size ||
                                   memcmp(v->data.data, r->prefix.data, r->prefix.size) != 0))
        return false;
    if (r->low_count > 0 &&
        values_order(v, r->low, r->low_count) < (r->flags & KILN_LOW_EXCLUSIVE ? 1 : 0))
        return false;
    if (r->high_count > 0 && r->low_count == 0 && v->type == 0)
        return false;
    return r->high_count == 0 ||
           values_order(v, r->high, r->high_count) < (r->flags & KILN_HIGH_EXCLUSIVE ? 0 : 1);
}

/* The row that a move gives, or NOWHERE. */
static int
model_move(bool backward)
{
    int i = backward ? (m.place == NOWHERE ? ROWS : m.place / 2) - 1 : (m.place + 1) / 2;

    for (; i >= 0 && i < ROWS; i += backward ? -1 : 1) {
        if (in_range(m.order[i])) {
            m.place = 2 * i + 1;
            return m.order[i];
        }
    }
    if (m.place != NOWHERE && m.place % 2 == 1)
        m.place += backward ? -1 : 1;
    return NOWHERE;
}

/* ---- the database ---------------------------------------------------------------------------- */

static void
row_toggle(int row)
{
    kiln_record *record = m.records[0];
    uint64_t id = (uint64_t)row + 1;

    m.present[row] = !m.present[row];
    if (!m.present[row]) {
        OK(kiln_record_delete(m.txn, container_of(row), id));
        return;
    }
    kiln_record_clear(record);
    for (unsigned p = 0; p < PARTS; p++) {
        const kiln_item *v = &m.rows[row].values[p];
        kiln_field field = m.parts[p].field;
        if (v->type == KILN_TEXT)
            OK(kiln_record_text(record, field, v->data.data, v->data.size));
        if (v->type == KILN_BYTES)
            OK(kiln_record_bytes(record, field, v->data.data, v->data.size));
        if (v->type == KILN_INT)
            OK(kiln_record_int(record, field, v->integer));
        if (v->type == KILN_DOUBLE)
            OK(kiln_record_double(record, field, v->real));
    }
    OK(kiln_record_add(m.txn, container_of(row), record, &id));
}

static void
index_draw(void)
{
    static const kiln_type types[PARTS] = {KILN_TEXT, KILN_INT, KILN_BYTES, KILN_DOUBLE};
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    unsigned turn = draw(PARTS), descending = draw(3) == 0 ? 15 * draw(2) : draw(16);

    for (unsigned p = 0; p < PARTS; p++) {
        m.types[p] = types[(p + turn) % PARTS];
        m.parts[p].flags = descending >> p & 1 ? KILN_DESCENDING : 0;
        OK(kiln_field_define(m.txn, (char[]){(char)('a' + p), 0}, m.types[p], &m.parts[p].field));
    }
    OK(kiln_container_define(m.txn, "one", &m.containers[0]));
    OK(kiln_container_define(m.txn, "two", &m.containers[1]));
    options.name = "all";
    options.parts = m.parts;
    options.part_count = PARTS;
    OK(kiln_index_define(m.txn, &options, &m.index));
}

static void
model_begin(void)
{
    uint64_t id;

    memset(&m, 0, sizeof(m));
    m.random = test_random();
    m.disk = simdisk_new(NULL);
    m.db = engine_open(m.disk, KILN_CREATE);
    m.txn = engine_begin(m.db, KILN_WRITE);
    for (unsigned i = 0; i < BATCH; i++)
        OK(kiln_record_new(&m.records[i]));
    index_draw();
    for (int row = 0; row < ROWS; row++) {
        unsigned shared = row == 0 ? 0 : draw(PARTS + 1); /* leading values, with another row */
        memcpy(m.rows[row].values, m.rows[draw((unsigned)row + 1) / 2].values,
               row == 0 ? 0 : shared * sizeof(kiln_item));
        for (unsigned p = shared; p < PARTS; p++)
            value_draw(&m.rows[row], p);
        while (values_order(m.rows[row].values, (kiln_item[PARTS]){{0}}, PARTS) == 0)
            value_draw(&m.rows[row], PARTS - 1); /* it would have no entry */
        row_toggle(row);
    }
    OK(kiln_index_cursor_open_range(m.txn, m.index, NULL, &m.cursor));
    for (int i = 0; i < ROWS; i++) {
        OK(kiln_index_cursor_next(m.cursor, &id, NULL, NULL, 0));
        m.order[i] = (int)id - 1;
    }
    kiln_index_range_init(&m.range);
    m.place = 2 * ROWS - 1;
}

static void
model_end(void)
{
    kiln_index_cursor_close(m.cursor);
    kiln_txn_abort(m.txn);
    for (unsigned i = 0; i < BATCH; i++)
        kiln_record_free(m.records[i]);
    engine_end(m.disk, m.db);
}

/* ---- calls that are refused memory or reads until they succeed ------------------------------- */

static enum { NO_FAULTS, ALLOCATIONS, READS } faults;

static void
fault_arm(uint64_t nth)
{
    if (faults == ALLOCATIONS)
        ftk_fault_arm(FTK_FAULT_ALLOC, nth, 1);
    if (faults == READS && nth < 8)
        simdisk_fail(m.disk, SIMDISK_READ, nth, UINT64_MAX, EIO);
}

static bool
fault_met(kiln_status rc)
{
    bool met = faults != NO_FAULTS && rc == (faults == READS ? KILN_IO : KILN_NOMEM);

    ftk_fault_disarm();
    simdisk_fail_clear(m.disk);
    m.failures += met;
    return met;
}

#define INSIST(rc, call)                                                                           \
    for (uint64_t nth = 1; fault_arm(nth), fault_met((rc) = (call));)                              \
    nth++

/* ---- steps ----------------------------------------------------------------------------------- */

/* Values of a row from `part` on, of which some are replaced by others. */
static const kiln_item *
bound_draw(struct tuple *bound, int row, uint32_t part, uint32_t *count_out)
{
    uint32_t most = 0;

    while (part + most < PARTS && m.parts[part + most].flags == m.parts[part].flags)
        most++;
    *count_out = draw(most + 1);
    memcpy(bound->values, m.rows[draw(2) ? row : (int)draw(ROWS)].values, sizeof(bound->values));
    if (*count_out > 0 && draw(2))
        value_draw(bound, part + draw(*count_out));
    return bound->values + part;
}

static void
step_aim(void)
{
    int row = (int)draw(ROWS);
    uint32_t part = draw(2) ? draw(2) : draw(PARTS + 1);
    kiln_status rc;

    kiln_index_range_init(&m.range);
    m.range.equal = m.rows[row].values;
    m.range.equal_count = part;
    m.range.flags = draw(4);
    if (part < PARTS && is_text(m.types[part]) && draw(3) == 0) {
        value_draw(&m.prefix, part);
        m.range.prefix = m.prefix.values[part].data;
    }
    if (m.range.prefix.data == NULL || draw(4) == 0) {
        m.range.low = bound_draw(&m.low, row, part, &m.range.low_count);
        m.range.high = bound_draw(&m.high, row, part, &m.range.high_count);
    }
    INSIST(rc, kiln_index_cursor_aim(m.cursor, &m.range));
    OK(rc);
    m.place = NOWHERE;
}

static void
entry_expect(int row, uint64_t id, kiln_container container, const kiln_item *values,
             uint32_t count)
{
    REQUIRE_EQ(id, row + 1);
    REQUIRE_EQ(container, container_of(row));
    REQUIRE_EQ(values_order(values, m.rows[row].values, count < PARTS ? count : PARTS), 0);
    if (count > PARTS)
        REQUIRE_EQ(values[PARTS].type, 0);
}

static void
step_move(unsigned way)
{
    static kiln_status (*const moves[])(kiln_index_cursor *, uint64_t *, kiln_container *,
                                        kiln_item *, uint32_t) = {
        kiln_index_cursor_next, kiln_index_cursor_prev, kiln_index_cursor_first,
        kiln_index_cursor_last};
    kiln_item values[PARTS + 1];
    uint32_t count = draw(PARTS + 2);
    kiln_container container;
    kiln_status rc;
    uint64_t id;
    int row;

    m.place = way >= 2 ? NOWHERE : m.place;
    row = model_move(way % 2 == 1);
    INSIST(rc, moves[way](m.cursor, &id, &container, values, count));
    REQUIRE_EQ(rc, row == NOWHERE ? KILN_NOTFOUND : KILN_OK);
    if (row != NOWHERE)
        entry_expect(row, id, container, values, count);
}

static void
record_expect(int row, const kiln_record *record)
{
    kiln_item value;

    for (unsigned p = 0; p < PARTS; p++) {
        if (kiln_record_find(record, m.parts[p].field, 0, &value) != KILN_OK)
            value.type = 0;
        REQUIRE_EQ(value_order(&value, &m.rows[row].values[p]), 0);
    }
}

static void
step_batch(void)
{
    static kiln_item values[BATCH * (PARTS + 1)];
    kiln_index_entries entries = KILN_INDEX_ENTRIES_INIT;
    kiln_container containers[BATCH];
    bool backward = draw(2);
    uint64_t ids[BATCH];
    size_t count, i = 0;
    kiln_status rc;

    entries.capacity = 1 + draw(draw(4) ? 8 : BATCH);
    entries.ids = ids;
    entries.containers = containers;
    entries.values = values;
    entries.value_count = draw(PARTS + 2);
    entries.records = draw(2) ? m.records : NULL;
    INSIST(rc, (backward ? kiln_index_cursor_prev_many
                         : kiln_index_cursor_next_many)(m.cursor, &entries, &count));
    REQUIRE_EQ(rc, count == 0 ? KILN_NOTFOUND : KILN_OK);
    for (int row; i < entries.capacity && (row = model_move(backward)) != NOWHERE; i++) {
        REQUIRE(i < count);
        entry_expect(row, ids[i], containers[i], values + i * entries.value_count,
                     entries.value_count);
        if (entries.records != NULL)
            record_expect(row, m.records[i]);
    }
    REQUIRE_EQ(count, i);
}

static void
step_seek(void)
{
    const kiln_item *values = m.rows[draw(ROWS)].values;
    uint32_t count = draw(PARTS + 1), flags = draw(2) ? KILN_SEEK_BEHIND : KILN_SEEK_BEFORE;
    kiln_status rc;

    m.place = NOWHERE;
    for (int i = 0; i < ROWS; i++) {
        if (values_order(m.rows[m.order[i]].values, values, count) != 0)
            continue;
        if (flags == KILN_SEEK_BEHIND || m.place == NOWHERE)
            m.place = 2 * i + (flags == KILN_SEEK_BEHIND ? 2 : 0);
    }
    INSIST(rc, kiln_index_cursor_seek(m.cursor, values, count, flags));
    OK(rc);
}

static void
step_count(void)
{
    uint64_t count, wanted = 0;
    kiln_status rc;

    for (int row = 0; row < ROWS; row++)
        wanted += in_range(row);
    INSIST(rc, kiln_index_range_count(m.txn, m.index, &m.range, &count));
    OK(rc);
    REQUIRE_EQ(count, wanted);
    INSIST(rc, kiln_index_range_estimate(m.txn, m.index, &m.range, &count));
    OK(rc);
    REQUIRE(count <= ROWS && (count > 0 || wanted == 0));
}

static bool
writes(void)
{
    return extension_txn_writes(m.txn);
}

/* Another cursor of another transaction goes on from the position, with nothing in the cache. */
static void
step_page(void)
{
    uint8_t position[KILN_INDEX_POSITION_MAX];
    kiln_status rc;
    size_t size;

    OK(kiln_index_cursor_position(m.cursor, position, sizeof(position), &size));
    OK(kiln_txn_commit(m.txn));
    STATUS(kiln_index_cursor_prev(m.cursor, NULL, NULL, NULL, 0), FTK_STATE);
    kiln_index_cursor_close(m.cursor);
    if (faults == READS) {
        OK(kiln_close(m.db));
        m.db = engine_open(m.disk, KILN_NO_WARM);
    }
    m.txn = engine_begin(m.db, draw(2) ? KILN_READ : KILN_WRITE);
    INSIST(rc, kiln_index_cursor_open_range(m.txn, m.index, &m.range, &m.cursor));
    OK(rc);
    OK(kiln_index_cursor_resume(m.cursor, position, size));
}

/* The entry at the place goes or comes, and others; for good, or until a rollback. */
static void
step_change(void)
{
    kiln_txn *reader = writes() ? NULL : m.txn;
    bool before[ROWS], undone = reader == NULL && draw(3) == 0;

    memcpy(before, m.present, sizeof(before));
    if (reader != NULL)
        m.txn = engine_begin(m.db, KILN_WRITE);
    if (undone)
        OK(kiln_savepoint(m.txn));
    if (m.place != NOWHERE && m.place < 2 * ROWS)
        row_toggle(m.order[m.place / 2]);
    for (unsigned n = draw(6); n > 0; n--)
        row_toggle((int)draw(ROWS));
    if (undone) {
        step_move(draw(2));
        OK(kiln_savepoint_rollback(m.txn));
        memcpy(m.present, before, sizeof(before));
    }
    if (reader != NULL) {
        OK(kiln_txn_commit(m.txn));
        m.txn = reader;
        OK(kiln_txn_renew(m.txn));
    }
}

/* Returns how many calls have met a fault. */
static uint64_t
models_run(uint64_t models, unsigned steps)
{
    uint64_t failures = 0;

    for (uint64_t round = 0; round < test_rounds(models); round++) {
        model_begin();
        for (unsigned step = 0; step < steps; step++) {
            unsigned kind = draw(40);
            if (kind < 18)
                step_move(draw(4) ? kind % 2 : 2 + kind % 2);
            else if (kind < 24)
                step_aim();
            else if (kind < 29)
                step_count();
            else if (kind < 33)
                step_batch();
            else if (kind < 36)
                step_seek();
            else if (kind < 39)
                step_change();
            else
                step_page();
        }
        failures += m.failures;
        model_end();
    }
    return failures;
}

static void
cursors_and_counts_agree_with_the_model(void)
{
    faults = NO_FAULTS;
    models_run(24, 1500);
}

static void
a_call_without_memory_changes_nothing(void)
{
    faults = ALLOCATIONS;
    CHECK(models_run(4, 600) > 0);
}

static void
a_call_whose_reads_fail_changes_nothing(void)
{
    faults = READS;
    CHECK(models_run(4, 600) > 0);
}

/* ---- arguments ------------------------------------------------------------------------------- */

static void
range_is_refused(kiln_index_range range)
{
    kiln_index_cursor *cursor;
    uint64_t count;

    STATUS(kiln_index_cursor_aim(m.cursor, &range), FTK_INVALID);
    STATUS(kiln_index_cursor_open_range(m.txn, m.index, &range, &cursor), FTK_INVALID);
    STATUS(kiln_index_range_count(m.txn, m.index, &range, &count), FTK_INVALID);
    STATUS(kiln_index_range_estimate(m.txn, m.index, &range, &count), FTK_INVALID);
    step_move(1); /* the cursor is as it was */
}

static void
wrong_ranges_are_refused(void)
{
    const size_t size = sizeof(kiln_index_range);
    const kiln_item none[PARTS + 1] = {{0}}, flag = {.type = KILN_BOOL};
    kiln_index_entries entries = KILN_INDEX_ENTRIES_INIT;
    size_t count;

    faults = NO_FAULTS;
    model_begin();
    range_is_refused((kiln_index_range){0});
    range_is_refused((kiln_index_range){size, .flags = 4});
    range_is_refused((kiln_index_range){size, .low_count = 1});
    range_is_refused((kiln_index_range){size, .high = &flag, .high_count = 1});
    range_is_refused((kiln_index_range){size, .high = none, .high_count = UINT32_MAX});
    range_is_refused((kiln_index_range){size, none, none, .equal_count = PARTS, .low_count = 1});
    range_is_refused((kiln_index_range){size, none, .equal_count = PARTS, .prefix = {"", 0}});
    range_is_refused((kiln_index_range){size, .prefix = {NULL, 1}});
    for (uint32_t p = 0; p < PARTS; p++) {
        if (!is_text(m.types[p]))
            range_is_refused((kiln_index_range){size, none, .equal_count = p, .prefix = {"a", 1}});
        if (p + 1 < PARTS && m.parts[p].flags != m.parts[p + 1].flags)
            range_is_refused(
                (kiln_index_range){size, none, none, .equal_count = p, .low_count = 2});
    }
    STATUS(kiln_index_cursor_seek(m.cursor, none, 1, 2), FTK_INVALID);
    STATUS(kiln_index_cursor_seek(m.cursor, none, PARTS + 1, 0), FTK_INVALID);
    STATUS(kiln_index_cursor_next_many(m.cursor, &entries, &count), FTK_INVALID);
    STATUS(kiln_index_cursor_next_many(m.cursor, NULL, &count), FTK_INVALID);
    entries.capacity = 2;
    entries.records = (kiln_record *[]){m.records[0], NULL};
    STATUS(kiln_index_cursor_prev_many(m.cursor, &entries, &count), FTK_INVALID);
    step_move(1);
    model_end();
}

static void
damaged_and_foreign_positions_are_refused(void)
{
    uint8_t position[KILN_INDEX_POSITION_MAX];
    kiln_index_cursor *other;
    size_t size, needed;

    faults = NO_FAULTS;
    model_begin();
    STATUS(kiln_index_cursor_position(m.cursor, NULL, 0, &needed), FTK_TRUNCATED);
    STATUS(kiln_index_cursor_position(m.cursor, position, needed - 1, &size), FTK_TRUNCATED);
    OK(kiln_index_cursor_position(m.cursor, position, needed, &size));
    for (size_t i = 0; i < size; i++) {
        STATUS(kiln_index_cursor_resume(m.cursor, position, i), FTK_INVALID);
        position[i] ^= 1;
        STATUS(kiln_index_cursor_resume(m.cursor, position, size), FTK_INVALID);
        position[i] ^= 1;
    }
    OK(kiln_index_cursor_open_range(m.txn, index_on(m.txn, "other", 0, &m.parts[0].field, 1, 0),
                                    NULL, &other));
    STATUS(kiln_index_cursor_resume(other, position, size), FTK_INVALID);
    CHECK_HAS(kiln_txn_error(m.txn)->text, "belongs to index");
    kiln_index_cursor_close(other);
    step_move(1);
    model_end();
}

/* As a program does that lists the distinct values of a part. */
static void
a_cursor_is_aimed_with_its_own_values(void)
{
    unsigned distinct = 1, met = 0;
    kiln_item value;

    model_begin();
    for (int i = 1; i < ROWS; i++)
        distinct += value_order(m.rows[m.order[i - 1]].values, m.rows[m.order[i]].values) != 0;
    OK(kiln_index_cursor_aim(m.cursor, NULL));
    for (; kiln_index_cursor_next(m.cursor, NULL, NULL, &value, 1) == KILN_OK; met++) {
        m.range.equal = &value;
        m.range.equal_count = 1;
        OK(kiln_index_cursor_aim(m.cursor, &m.range));
        OK(kiln_index_cursor_last(m.cursor, NULL, NULL, &value, 1));
        OK(kiln_index_cursor_aim(m.cursor, NULL));
        OK(kiln_index_cursor_seek(m.cursor, &value, 1, KILN_SEEK_BEHIND));
    }
    CHECK_EQ(met, distinct);
    model_end();
}

TEST_MAIN("index_ranges", TEST(cursors_and_counts_agree_with_the_model),
          TEST(a_call_without_memory_changes_nothing),
          TEST(a_call_whose_reads_fail_changes_nothing), TEST(wrong_ranges_are_refused),
          TEST(damaged_and_foreign_positions_are_refused),
          TEST(a_cursor_is_aimed_with_its_own_values))
