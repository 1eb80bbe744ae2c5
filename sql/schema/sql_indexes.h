/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_indexes.h -- lists the indexes that apply to a table. */
#ifndef BINDINGS_SQL_INDEXES_H
#define BINDINGS_SQL_INDEXES_H

#include "sql/sql_internal.h"

/* kiln_index_each for the indexes over the table and over all containers.  It stores no message. */
kiln_status sql_indexes_each(const struct sql_table *table,
                             int (*each)(void *context, const kiln_index_info *index),
                             void *context);

#endif
