/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql.h -- the values and limits of KILN.SQL, which the client shares. */
#ifndef BATCH_SQL_H
#define BATCH_SQL_H

#include "batch/batch.h"
#include "kiln_sql.h"

enum { BATCH_SQL_MEMORY_MAX = 64 << 20 }; /* kiln_sql_options.memory_bytes_max */
/* A continuation of SQLPAGE with an id, and the number of records in the next range. */
enum { BATCH_SQL_RANGE_AFTER = 'r' };

/* Parse the two arguments of a parameter.  Its bytes are borrowed.  errors: FTK_INVALID. */
ftk_status batch_sql_value_read(struct ftk_span type, struct ftk_span value, kiln_datum *datum);
void batch_sql_value_write(struct resp_out out, const kiln_datum *value);
ftk_status batch_sql_too_big(void); /* the error of a reply above BATCH_REPLY_MAX */

/* Write the array of a text's results.  `run` writes that of one statement; its error ends the text
 * and gets the statement's number.  A statement is part of a string that ends with a zero. */
ftk_status batch_sql_each(struct ftk_span text,
                          ftk_status (*run)(void *context, struct ftk_span statement,
                                            struct resp_out out),
                          void *context, struct resp_out out);
/* Start a statement.  It takes its values from the front of `values`, which has them as
 * partition_datum_put writes them. */
ftk_status batch_sql_start(kiln_sql *sql, kiln_sql_statement *statement, struct ftk_reader *values);

#endif
