/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/index_condition.h -- the condition of a partial index.
 *
 * kiln_frontend.h defines *condition*, *clause* and *test*.  Values are compared in the order of
 * KILN_ANY whatever the type of their field, so widening a field does not change a condition.
 */
#ifndef ENGINE_INDEX_CONDITION_H
#define ENGINE_INDEX_CONDITION_H

#include "engine/records/dict/dict.h"
#include "ftk/buffer.h"

static inline bool
index_test_compares(const kiln_index_test *test)
{
    return test->op >= KILN_OP_EQ && test->op <= KILN_OP_GE;
}

/* Does a record pass the test if its field has this value? */
bool index_test_accepts(const kiln_index_test *test, const kiln_datum *value);
/* Does it accept every value for which `value op operand` is true?  op: KILN_OP_EQ to
 * KILN_OP_GE. */
bool index_test_follows(const kiln_index_test *test, uint32_t op, const kiln_datum *operand);
bool index_tests_use(const kiln_index_test *tests, uint32_t count, kiln_field field);

/* Validate a total index and its tests.  errors: as kiln_index_restrict. */
ftk_status index_condition_check(const struct dict *dict, const struct dict_index *index);
bool index_conditions_equal(const struct dict_index *a, const struct dict_index *b);

/* A copy has its texts and bytes in `texts_out`, which needs index_tests_text_bytes. */
size_t index_tests_text_bytes(const kiln_index_test *tests, uint32_t count);
void index_tests_copy(const kiln_index_test *tests, uint32_t count, kiln_index_test *tests_out,
                      uint8_t *texts_out);

/* The tests in an index row (records_format.h, 2).  Those that are read borrow from the row, and
 * are not validated. */
uint8_t *index_tests_put(uint8_t *to, const kiln_index_test *tests, uint32_t count);
void index_tests_get(struct ftk_reader *row, uint32_t count, kiln_index_test *tests_out);

#endif
