/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_fill.h -- gives a partition's records the value of a new column, while batches run.
 *
 * Preparing the schema change *conceals* the column's field: it defines it under a temporary name,
 * and makes the fill (partition_columns.h) a default of the container.  Then short transactions
 * pass over the records.  The partition has prepared the change once they have reached the end.
 *
 *     records:  1 . . . . . . . next . . . . . . . . last
 *               all have it     have it if written since it was defined
 *
 * The commit only renames the field and removes the default.  An undo drops the field.
 */
#ifndef BATCH_SCHEMA_FILL_H
#define BATCH_SCHEMA_FILL_H

#include "batch/batch.h"
#include "protocol/partitions/partition_columns.h"

#define BATCH_FILL_KEY "column fill" /* of the row with the position; it is absent at the end */
/* While fields are concealed, the first rule has this number.  Its key is the last of them. */
#define BATCH_FILL_RULE UINT32_MAX
/* With a number, the name of a definition until its change commits. */
#define SCHEMA_TEMPORARY_NAME "kiln.pending."

/* Is this field of `to` new, with a fill, in a container that `from` has? */
bool schema_fill_is_new(const struct partition_schema *from, const struct partition_schema *to,
                        const struct partition_field *field);
/* The last such field; 0: there is none. */
uint32_t schema_fill_last(const struct partition_schema *from, const struct partition_schema *to);
/* errors: FTK_INVALID (it is no record of one field without members). */
ftk_status schema_fill_check(struct ftk_span fill);

/* ---- for schema_apply.c ---- */

/* Begin to fill a field of `schema`, which the transaction has just defined. */
ftk_status schema_fill_begin(kiln_txn *txn, const struct partition_schema *schema,
                             const struct partition_field *field);
/* Fill some more records.  *more_out: another step is needed. */
ftk_status schema_fill_step(kiln_txn *txn, bool *more_out);
/* With `completes`, fill all remaining records.  Then remove the defaults and the position. */
ftk_status schema_fill_end(kiln_txn *txn, bool completes);

/* ---- for batches; they do nothing unless the partition has concealed fields ---- */

/* Remove the concealed fields from step->records[0], which a client is about to see. */
ftk_status batch_fill_conceal(struct batch_step *step);
/* Remove them from a survey, which has nodes of struct sql_survey_node. */
struct sql_survey;
void batch_fill_survey_conceal(const struct batch_step *step, struct sql_survey *survey);
/* Add them to step->records[0], which is about to replace a record of step->container. */
ftk_status batch_fill_keep(struct batch_step *step);

/* ---- for copies between partitions ---- */

/* Give a record of `from` the concealed fields of `to` in place of its own. */
ftk_status schema_fill_copy(kiln_txn *from, kiln_txn *to, kiln_container container,
                            kiln_record *record, kiln_record *scratch);

#endif
