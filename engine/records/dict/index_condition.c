/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/dict/index_condition.c -- the meaning and bytes of an index's tests. */
#include "engine/records/dict/index_condition.h"

#include <string.h>

#include "ftk/bytes.h"

static_assert(KILN_OP_EQ == 1 && KILN_OP_GE == 6 && KILN_OP_EXISTS == 11 && KILN_OP_NOT == 34,
              "frozen");
static_assert(KILN_INDEX_TESTS_MAX == 64 && KILN_INDEX_TEST_TEXTS_MAX == 1024,
              "DICT_ROW_BYTES_MAX counts on them");

static bool
has_text(const kiln_index_test *test)
{
    return index_test_compares(test) &&
           (test->value.type == KILN_TEXT || test->value.type == KILN_BYTES);
}

/* ---- meaning --------------------------------------------------------------------------------- */

bool
index_test_accepts(const kiln_index_test *test, const kiln_datum *value)
{
    if (!index_test_compares(test))
        return test->op == KILN_OP_EXISTS;
    int order = keycode_any_compare(value, &test->value);

    switch (test->op) {
    case KILN_OP_EQ: return order == 0;
    case KILN_OP_NE: return order != 0;
    case KILN_OP_LT: return order < 0;
    case KILN_OP_LE: return order <= 0;
    case KILN_OP_GT: return order > 0;
    default: return order >= 0;
    }
}

bool
index_test_follows(const kiln_index_test *test, uint32_t op, const kiln_datum *operand)
{
    FTK_ASSERT(op >= KILN_OP_EQ && op <= KILN_OP_GE);
    if (op == KILN_OP_EQ || !index_test_compares(test))
        return index_test_accepts(test, operand);
    int order = keycode_any_compare(operand, &test->value);
    if (op == KILN_OP_NE)
        return test->op == KILN_OP_NE && order == 0;

    const bool below = op == KILN_OP_LT || op == KILN_OP_LE;
    const uint32_t open = below ? KILN_OP_LT : KILN_OP_GT, closed = below ? KILN_OP_LE : KILN_OP_GE;
    if (test->op != open && test->op != closed && test->op != KILN_OP_NE)
        return false;
    if (order == 0)
        return op == open || test->op == closed;
    return (order < 0) == below;
}

bool
index_tests_use(const kiln_index_test *tests, uint32_t count, kiln_field field)
{
    for (uint32_t t = 0; t < count; t++)
        if (tests[t].field == field)
            return true;
    return false;
}

/* ---- validation ------------------------------------------------------------------------------ */

static bool
is_well_formed(const kiln_index_test *test)
{
    if (!index_test_compares(test))
        return test->op == KILN_OP_EXISTS || test->op == KILN_OP_NOT;
    if (has_text(test))
        return test->value.data != NULL || test->value.size == 0;
    if (test->value.type == KILN_BOOL)
        return test->value.integer == 0 || test->value.integer == 1;
    return test->value.type >= KILN_TEXT && test->value.type < KILN_GROUP;
}

ftk_status
index_condition_check(const struct dict *dict, const struct dict_index *index)
{
    const kiln_index_test *tests = index->tests;
    const uint32_t count = index->test_count;
    bool fits = index->container != 0;
    ftk_status rc = FTK_OK;

    for (uint32_t p = 0; p < index->part_count; p++)
        fits = fits && !text_has_many_keys(index->parts[p].transform);
    if (!fits || (count > 0 && tests == NULL))
        return FTK_FAIL(FTK_INVALID,
                        "index '%.80s': the tests are NULL, or it is not an index over one "
                        "container without words or trigrams",
                        index->name);
    if (count > KILN_INDEX_TESTS_MAX ||
        index_tests_text_bytes(tests, count) > KILN_INDEX_TEST_TEXTS_MAX)
        return FTK_FAIL(FTK_TOOBIG,
                        "index '%.80s': a condition is limited to %d tests and %d bytes of texts",
                        index->name, KILN_INDEX_TESTS_MAX, KILN_INDEX_TEST_TEXTS_MAX);
    for (uint32_t t = 0; t < count && rc == FTK_OK; t++) {
        if (!is_well_formed(&tests[t]) || tests[t].or_next > (t + 1 < count))
            rc = FTK_FAIL(FTK_INVALID, "index '%.80s': test %u is malformed", index->name, t);
        else if (dict_field_name(dict, tests[t].field) == NULL)
            rc = FTK_FAIL(FTK_NOTFOUND, "index '%.80s': there is no field %u", index->name,
                          tests[t].field);
        else
            rc = dict_field_scope_check(dict, index->container, tests[t].field);
    }
    return rc;
}

bool
index_conditions_equal(const struct dict_index *a, const struct dict_index *b)
{
    bool equal = a->total == b->total && a->test_count == b->test_count;

    for (uint32_t t = 0; equal && t < a->test_count; t++) {
        const kiln_index_test *x = &a->tests[t], *y = &b->tests[t];

        equal = x->field == y->field && x->op == y->op && x->or_next == y->or_next &&
                (!index_test_compares(x) || keycode_any_compare(&x->value, &y->value) == 0);
    }
    return equal;
}

/* ---- copies and bytes ------------------------------------------------------------------------ */

size_t
index_tests_text_bytes(const kiln_index_test *tests, uint32_t count)
{
    size_t bytes = 0;

    for (uint32_t t = 0; t < count; t++)
        bytes += has_text(&tests[t]) ? tests[t].value.size : 0;
    return bytes;
}

void
index_tests_copy(const kiln_index_test *tests, uint32_t count, kiln_index_test *tests_out,
                 uint8_t *texts_out)
{
    for (uint32_t t = 0; t < count; t++) {
        tests_out[t] = tests[t];
        if (!has_text(&tests[t]))
            continue;
        if (tests[t].value.size > 0)
            memcpy(texts_out, tests[t].value.data, tests[t].value.size);
        tests_out[t].value.data = texts_out;
        texts_out += tests[t].value.size;
    }
}

uint8_t *
index_tests_put(uint8_t *to, const kiln_index_test *tests, uint32_t count)
{
    for (uint32_t t = 0; t < count; t++) {
        const kiln_datum *value = &tests[t].value;

        *to++ = (uint8_t)tests[t].op;
        *to++ = (uint8_t)tests[t].or_next;
        to = ftk_varint_put(to, tests[t].field);
        if (!index_test_compares(&tests[t]))
            continue;
        *to++ = (uint8_t)value->type;
        if (has_text(&tests[t])) {
            to = ftk_varint_put(to, value->size);
            if (value->size > 0)
                memcpy(to, value->data, value->size);
            to += value->size;
        } else {
            ftk_put_le64(to, (uint64_t)value->integer); /* of a double, its bits */
            to += 8;
        }
    }
    return to;
}

void
index_tests_get(struct ftk_reader *row, uint32_t count, kiln_index_test *tests_out)
{
    for (kiln_index_test *test = tests_out; test < tests_out + count; test++) {
        *test = (kiln_index_test){.op = ftk_reader_u8(row)};
        test->or_next = ftk_reader_u8(row);
        uint64_t field = ftk_reader_varint(row);
        test->field = field <= UINT32_MAX ? (kiln_field)field : 0;
        if (!index_test_compares(test))
            continue;
        test->value.type = ftk_reader_u8(row);
        if (has_text(test)) {
            struct ftk_span text = ftk_reader_span(row, ftk_reader_varint(row));
            test->value.data = text.bytes;
            test->value.size = (uint32_t)text.size;
        } else {
            test->value.integer = (int64_t)ftk_reader_u64(row);
        }
    }
}
