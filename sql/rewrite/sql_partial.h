/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_partial.h -- a partial index's WHERE, as a condition for the engine. */
#ifndef BINDINGS_SQL_PARTIAL_H
#define BINDINGS_SQL_PARTIAL_H

#include "sql/resolve/sql_origin.h"

struct sql_partial {
    kiln_index_test tests[KILN_INDEX_TESTS_MAX];
    bool total;     /* the index is to have the rows whose keys are all null, too */
    uint32_t count; /* 0: the index must hold all rows */
    uint32_t text_bytes;
    char texts[KILN_INDEX_TEST_TEXTS_MAX];
};

/* Decides which rows an index is to hold.  `text` is its CREATE INDEX statement, or NULL. */
kiln_status sql_partial_read(const struct sql_table *table, const char *text,
                             const kiln_index_options *index, struct sql_partial *partial_out);
/* Respells conditions that a partial index may serve, so that SQLite offers them to the virtual
 * table.  The tables must be loaded. */
kiln_status sql_partial_correct(struct sql_tracer *tracer);

#endif
