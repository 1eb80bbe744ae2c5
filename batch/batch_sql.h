/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql.h -- the values and limits of KILN.SQL, which the client shares. */
#ifndef BATCH_SQL_H
#define BATCH_SQL_H

#include "kiln_sql.h"
#include "protocol/resp/resp_write.h"

enum { BATCH_SQL_MEMORY_MAX = 64 << 20 }; /* kiln_sql_options.memory_bytes_max */
/* A continuation of SQLPAGE with an id, and the number of records in the next range. */
enum { BATCH_SQL_RANGE_AFTER = 'r' };

/* Parse the two arguments of a parameter.  Its bytes are borrowed.  errors: FTK_INVALID. */
ftk_status batch_sql_value_read(struct ftk_span type, struct ftk_span value, kiln_datum *datum);
void batch_sql_value_write(struct resp_out out, const kiln_datum *value);

#endif
