/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_sql_merge.h -- adds the SQL schema of an export to that of a database.
 *
 * SQL keeps one pair for each object in the collections kiln.sql and kiln.schema
 * (docs/reference/format.md).  Their values are not interpreted here.
 */
#ifndef UTILS_KILN_SQL_MERGE_H
#define UTILS_KILN_SQL_MERGE_H

#include "ftk/status.h"
#include "kiln.h"

struct utils_sql_merge {
    uint64_t stamp;  /* of the dictionary before the import; 0: it was empty */
    uint64_t hidden; /* views that had the name of a container then */
};

bool utils_coll_is_of_sql(const char *name);

/* Call them before and after the import.  errors: FTK_EXISTS (a table would hide a view). */
ftk_status utils_sql_merge_begin(kiln_txn *txn, struct utils_sql_merge *merge_out);
ftk_status utils_sql_merge_end(kiln_txn *txn, const struct utils_sql_merge *merge);

/* Store a pair in such a collection.  errors: FTK_EXISTS (another object has its name). */
ftk_status utils_sql_pair_merge(kiln_txn *txn, const char *collection, kiln_coll coll,
                                kiln_slice key, kiln_slice value);

#endif
